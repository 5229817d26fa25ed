//! Members of share groups, which keep a share session between actions.

use std::time::Duration;

use anyhow::Context;
use broker::core::internal_topics::SHARE_STATE_TOPIC;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::read_share_group_state_summary_request as summary;
use protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{
    DescribeShareGroupOffsetsRequest, ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareGroupHeartbeatRequest, fetch_response,
};
use protocol::{ErrorCode, Uuid};

use super::consume::{decode, expect_values};
use super::coordinators::{Key, check_code};
use super::requests::{REQUEST_TIMEOUT, expect, expect_error};
use super::state::Observed;
use super::{Run, outcome};
use crate::action::{AcknowledgeType, ShareAcknowledge, ShareFetch};
use crate::driver::{Pending, Request};
use crate::error::{Error, Result};
use crate::text::{count, list, quote};
use crate::{NodeId, Outcome, Record, Snapshot, Target};

/// The first version with `renew` and acquire modes.
const VERSION: i16 = 2;
const RECORD_LIMIT_MODE: i8 = 1;
/// The Java consumer's defaults.
const MAX_RECORDS: u64 = 500;
const MAX_WAIT_MS: u64 = 500;

/// A partition as one share group reads it.
pub(super) struct SharePartition {
    /// The key that selects its share coordinator.
    pub(super) key: String,
    group: String,
    topic_id: Uuid,
    index: i32,
}

/// A member and its share session.
#[derive(Debug)]
pub(super) struct Member {
    id: String,
    /// The topic that it subscribes to.
    topic_id: Uuid,
    /// The broker that it last fetched from.
    node: NodeId,
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    /// The only partition in the session.
    index: i32,
    /// The broker ends the session when this closes.
    connection: Option<Pending>,
}

/// The acquired records, and their delivery counts. A batch can hold other members' records too.
fn acquired(data: &PartitionData) -> anyhow::Result<(Vec<Record>, Vec<i16>)> {
    let Some(first) = data.acquired_records.first() else { return Ok(Default::default()) };
    let read =
        fetch_response::PartitionData { records: Some(data.records.clone()), ..Default::default() };
    let mut records = Vec::new();
    decode(&read, first.first_offset, &mut records)?;
    let with_count = |record: Record| {
        let mut ranges = data.acquired_records.iter();
        let range =
            ranges.find(|it| (it.first_offset..=it.last_offset).contains(&record.offset))?;
        Some((record, range.delivery_count))
    };
    Ok(records.into_iter().filter_map(with_count).unzip())
}

impl Run<'_> {
    pub(super) fn share_partition(
        &mut self,
        group: &str,
        topic: &str,
        index: i32,
    ) -> Result<SharePartition> {
        self.existing(topic, index)?;
        let topic_id = self.wait_until(&format!("the id of topic {topic}"), self.lag(), |run| {
            let mut brokers = run.reachable_brokers()?.into_iter();
            let found = brokers.find_map(|node| run.topic_id(node, topic).ok());
            Ok(found.ok_or_else(|| "no broker knows the topic".to_owned()))
        })?;
        let key = format!("{group}:{}:{index}", topic_id.to_base64());
        Ok(SharePartition { key, group: group.to_owned(), topic_id, index })
    }

    /// Checks that `node` serves the state of a share partition.
    pub(super) fn has_loaded(&mut self, node: NodeId, of: &SharePartition) -> Result<Observed<()>> {
        let partitions = vec![summary::PartitionData { partition: of.index, ..Default::default() }];
        let topic_id = of.topic_id;
        let request = ReadShareGroupStateSummaryRequest {
            group_id: of.group.clone(),
            topics: vec![summary::ReadStateSummaryData {
                topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let results = observed!(self.try_call(node, 0, request)).results;
        let first = results.iter().flat_map(|topic| &topic.partitions).next();
        check_code(node, first.context("the response has no partition")?.error_code)
    }

    /// The lag that a share group reports for `topic` or all of its topics. `None` if `group` has no
    /// share partition.
    pub(super) fn share_lag(
        &mut self,
        group: &str,
        topic: Option<&str>,
        snapshot: &Snapshot,
    ) -> Result<Observed<Option<u64>>> {
        if snapshot.partition(SHARE_STATE_TOPIC, 0).is_none() {
            return Ok(Ok(None));
        }
        let (group_id, topics) = (group.to_owned(), None);
        let groups =
            vec![DescribeShareGroupOffsetsRequestGroup { group_id, topics, ..Default::default() }];
        let request = DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
        self.at_coordinator(Key::Group(group), |run, node| {
            let found = observed!(run.try_call(node, 1, request.clone())).groups.pop();
            let found = found.filter(|it| it.error_code != ErrorCode::GroupIdNotFound.code());
            let mut found = found.unwrap_or_default();
            observed!(check_code(node, found.error_code)?);
            if found.topics.is_empty() {
                return Ok(Ok(None));
            }
            found.topics.retain(|it| topic.is_none_or(|topic| it.topic_name == topic));
            if found.topics.is_empty() {
                return Ok(Err("the share group does not read the topic".to_owned()));
            }
            let mut lag = 0;
            for topic in found.topics {
                for reported in topic.partitions {
                    observed!(check_code(node, reported.error_code)?);
                    let (name, index) = (&topic.topic_name, reported.partition_index);
                    let seen = snapshot.partition(name, index);
                    let end = seen.and_then(|it| it.replica(it.leader)?.high_watermark);
                    match u64::try_from(reported.lag) {
                        Ok(records) => lag += records,
                        Err(_) if end == Some(0) => {}
                        Err(_) => return Ok(Err(format!("no member has fetched {name}-{index}"))),
                    }
                }
            }
            Ok(Ok(Some(lag)))
        })
    }

    pub(super) fn share_fetch(&mut self, fetch: &ShareFetch) -> Result<Outcome> {
        let shared = self.share_partition(&fetch.group, &fetch.topic, fetch.partition)?;
        let node = self.recipient(&fetch.node, &fetch.topic, fetch.partition)?;
        let key = (fetch.group.clone(), fetch.consumer.clone());
        let known = self.engine.injected().share_members.remove(&key);
        let mut member = match known.filter(|it| it.topic_id == shared.topic_id) {
            Some(member) if member.node == node => member,
            Some(member) => Member { node, session: None, ..member },
            None => self.join_share_group(fetch, shared.topic_id, node)?,
        };
        let (topic_id, index) = (shared.topic_id, shared.index);
        let session = member.session.get_or_insert(Session { epoch: 0, index, connection: None });
        let previous = std::mem::replace(&mut session.index, index);
        let forgotten =
            ForgottenTopic { topic_id, partitions: vec![previous], ..Default::default() };
        let partitions = vec![FetchPartition { partition_index: index, ..Default::default() }];
        let max_records = fetch.max_records.unwrap_or(MAX_RECORDS) as i32;
        let max_wait_ms = fetch.max_wait_ms.unwrap_or(MAX_WAIT_MS);
        let request = ShareFetchRequest {
            group_id: Some(shared.group),
            member_id: Some(member.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: max_wait_ms as i32,
            min_bytes: 1,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT_MODE,
            topics: vec![FetchTopic { topic_id, partitions, ..Default::default() }],
            forgotten_topics_data: (previous != index).then_some(forgotten).into_iter().collect(),
            ..Default::default()
        };
        let wait = Duration::from_millis(max_wait_ms);
        let response = self.in_session(key, member, wait, request, |it| it.error_code);
        let data = response.map(|it| it.responses.into_iter().flat_map(|it| it.partitions).next());
        let code = match &data {
            Ok(data) => data.as_ref().map_or(0, |it| it.error_code),
            Err(code) => *code,
        };
        if let Some(failed) = expect_error(&fetch.error, code)? {
            return Ok(Outcome { node: Some(node), ..failed });
        }
        let (records, counts) = acquired(&data.ok().flatten().unwrap_or_default())?;
        expect_values(&fetch.values, &records)?;
        expect("delivery_counts", fetch.delivery_counts.as_deref().map(list), list(&counts))?;
        let offset = records.first().map(|record| record.offset);
        let mut summary = format!("acquired {}", count(records.len(), "record"));
        if let Some((offset, most)) = offset.zip(counts.iter().max()) {
            let bound = if counts.iter().all(|it| it == most) { "" } else { "up to " };
            summary += &format!(" from offset {offset}, delivery count {bound}{most}");
        }
        Ok(Outcome { node: Some(node), offset, records: Some(records), ..outcome(summary) })
    }

    pub(super) fn share_acknowledge(&mut self, acknowledge: &ShareAcknowledge) -> Result<Outcome> {
        let ShareAcknowledge { topic, partition, group, consumer, offsets, .. } = acknowledge;
        let key = (group.clone(), consumer.clone());
        let unknown = || {
            let (name, group) = (quote(consumer), quote(group));
            let message = format!("consumer {name} is not in group {group}; use share-fetch first");
            Error::wrong_state(message).at("consumer")
        };
        let last = self.engine.injected().share_members.get(&key).ok_or_else(unknown)?.node;
        let topic_id = self.share_partition(group, topic, *partition)?.topic_id;
        let target = acknowledge.node.clone().unwrap_or(Target::Node(last));
        let node = self.resolve(&target)?;
        let member = self.engine.injected().share_members.remove(&key).ok_or_else(unknown)?;
        // A request to another broker must leave the member's session, and so its records, alone.
        let (member, kept) = if node == last {
            (member, None)
        } else {
            (Member { id: member.id.clone(), node, session: None, ..member }, Some(member))
        };
        let batches =
            offsets.chunk_by(|one, next| one + 1 == *next).map(|run| AcknowledgementBatch {
                first_offset: run[0],
                last_offset: run[run.len() - 1],
                acknowledge_types: vec![acknowledge.acknowledge_type as i8],
                ..Default::default()
            });
        let partitions = vec![AcknowledgePartition {
            partition_index: *partition,
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }];
        let request = ShareAcknowledgeRequest {
            group_id: Some(group.clone()),
            member_id: Some(member.id.clone()),
            // Only a fetch can open a session, so without one this gets SHARE_SESSION_NOT_FOUND.
            share_session_epoch: member.session.as_ref().map_or(1, |it| it.epoch),
            is_renew_ack: acknowledge.acknowledge_type == AcknowledgeType::Renew,
            topics: vec![AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response =
            self.in_session(key.clone(), member, Duration::ZERO, request, |it| it.error_code);
        self.engine.injected().share_members.extend(kept.map(|member| (key, member)));
        let code = match response {
            Ok(response) => {
                let first = response.responses.iter().flat_map(|it| &it.partitions).next();
                first.context("the response has no partition")?.error_code
            }
            Err(code) => code,
        };
        let done = outcome(format!("acknowledged {}", count(offsets.len(), "record")));
        Ok(Outcome { node: Some(node), ..expect_error(&acknowledge.error, code)?.unwrap_or(done) })
    }

    /// Sends heartbeats until the member has partitions, which the group assigns once the share
    /// coordinator has initialized them.
    fn join_share_group(
        &mut self,
        fetch: &ShareFetch,
        topic_id: Uuid,
        node: NodeId,
    ) -> Result<Member> {
        let mut request = ShareGroupHeartbeatRequest {
            group_id: fetch.group.clone(),
            member_id: member_id(&fetch.consumer),
            subscribed_topic_names: Some(vec![fetch.topic.clone()]),
            ..Default::default()
        };
        let what = format!("an assignment in share group {}", quote(&fetch.group));
        self.wait_until(&what, self.driver.timeout(), |run| {
            let coordinator = run.group_coordinator(&fetch.group)?;
            let response = observed!(run.try_call(coordinator, 1, request.clone()));
            let checked = check_code(coordinator, response.error_code).map_err(|error| {
                let cause = response.error_message.as_deref().unwrap_or_default();
                Error::wrong_state(format!("{}: {}", error.message, quote(cause))).at("group")
            });
            observed!(checked?);
            request.member_epoch = response.member_epoch;
            let mut topics = response.assignment.iter().flat_map(|it| &it.topic_partitions);
            let found = topics.find(|it| it.topic_id == topic_id && !it.partitions.is_empty());
            Ok(found.map(drop).ok_or_else(|| "the member has no partition".to_owned()))
        })?;
        Ok(Member { id: request.member_id, topic_id, node, session: None })
    }

    /// Sends a request on the member's connection, and stores the member again. An error of the
    /// whole request ends the session, and its code is returned.
    fn in_session<R: protocol::Request>(
        &mut self,
        key: (String, String),
        mut member: Member,
        wait: Duration,
        request: R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, i16> {
        let (node, body, timeout) = (member.node, request.into(), wait + REQUEST_TIMEOUT);
        let request = Request { node, is_client: true, version: VERSION, body, timeout };
        let exchange = || -> anyhow::Result<R::Response> {
            let pending = match member.session.as_ref().and_then(|it| it.connection.as_ref()) {
                Some(connection) => self.driver.send_behind(connection, request)?,
                None => self.driver.send_as(&key.1, request)?,
            };
            if let Some(session) = &mut member.session {
                session.connection = self.driver.keep_connection(&pending);
                session.epoch += 1;
            }
            Ok(self.driver.receive(pending)?.context("the broker sent no response")?.try_into()?)
        };
        let response = match exchange() {
            Ok(response) if error_code(&response) == 0 => Ok(response),
            Ok(response) => Err(error_code(&response)),
            Err(_) => Err(ErrorCode::NetworkException.code()),
        };
        member.session.take_if(|_| response.is_err());
        self.engine.injected().share_members.insert(key, member);
        response
    }
}

/// A member id has at most 36 characters. Deriving it from the name keeps simulations
/// deterministic.
fn member_id(name: &str) -> String {
    let hash =
        name.bytes().fold(1_u128, |hash, byte| hash.wrapping_mul(257).wrapping_add(byte.into()));
    Uuid(hash.to_le_bytes()).to_base64()
}
