//! Makes polling consumers members of a classic group, and commits their positions.

use std::collections::BTreeMap;

use anyhow::Context;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, SyncGroupRequest,
};
use protocol::{ApiKey, ErrorCode, RequestBody};
use testkit_client::consumer_protocol;

use super::coordinators::Key;
use super::requests::{REQUEST_TIMEOUT, expect_error};
use super::{Run, outcome};
use crate::action::{CommitOffsets, JoinGroup};
use crate::driver::{Pending, Request};
use crate::error::{Error, Result};
use crate::text::{list, quote};
use crate::{NodeId, Outcome};

/// Nothing sends heartbeats between actions, so this is the longest that Kafka allows by default.
const SESSION_TIMEOUT_MS: i32 = 1_800_000;
/// Shorter than [`REQUEST_TIMEOUT`], so that the coordinator responds first.
const REBALANCE_TIMEOUT_MS: i32 = 10_000;

/// What a consumer believes about its membership. The coordinator may have removed it since.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) topic: String,
    pub(super) group: String,
    pub(super) partitions: Vec<i32>,
    pub(super) id: String,
    generation: i32,
    /// Whether `expire-member` has silenced it. It takes no part in a rebalance until it joins.
    pub(super) is_expired: bool,
}

impl Member {
    /// The user data differs in each generation, so that every join starts a rebalance.
    fn join_request(&self) -> JoinGroupRequest {
        let user_data = self.generation.to_be_bytes().to_vec().into();
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "roundrobin".into(),
                metadata: consumer_protocol::subscription(&self.topic, Some(user_data)),
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

/// Deals the partitions out in the order of member ids. Only the group leader is sent the members.
fn assign(topic: &str, count: i32, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let mut ids: Vec<&String> = joined.members.iter().map(|it| &it.member_id).collect();
    ids.sort_unstable();
    let assignments = (0..).zip(&ids).map(|(first, id)| SyncGroupRequestAssignment {
        member_id: (*id).clone(),
        assignment: consumer_protocol::assignment(
            topic,
            (first..count).step_by(ids.len()).collect(),
        ),
        ..Default::default()
    });
    assignments.collect()
}

fn succeeded(api: ApiKey, member: &Member, code: i16) -> Result<()> {
    let (error, name) = (ErrorCode::from_code(code), quote(&member.name));
    match error {
        ErrorCode::None => Ok(()),
        _ => Err(Error::wrong_state(format!("{} of {name} failed with {error}", api.name()))),
    }
}

impl Run<'_> {
    pub(super) fn join_group(&mut self, join: &JoinGroup) -> Result<Outcome> {
        let JoinGroup { topic, group, consumer } = join;
        let snapshot = self.existing(topic, 0)?;
        let topics = snapshot.topics.iter().filter(|it| it.name == *topic);
        let count = topics.map(|it| it.partitions.len() as i32).sum();
        let mut others = self.engine.injected().consumers.members(group);
        if let Some(other) = others.iter().find(|it| it.topic != *topic) {
            let (group, other) = (quote(group), &other.topic);
            let message = format!("group {group} reads {other}; use one group for each topic");
            return Err(Error::wrong_state(message).at("topic"));
        }
        let known = others.extract_if(.., |it| it.name == *consumer).next();
        let joining = known.unwrap_or_else(|| Member {
            name: consumer.clone(),
            topic: topic.clone(),
            group: group.clone(),
            ..Member::default()
        });
        let node = self.group_coordinator(group)?;
        let mut joined = self.rebalance(node, joining, others)?;
        // The others get their partitions at once if the group leader has synchronized first.
        joined.sort_by_key(|(member, response)| member.id != response.leader);
        for (member, response) in &mut joined {
            let request = SyncGroupRequest {
                group_id: group.clone(),
                generation_id: member.generation,
                member_id: member.id.clone(),
                assignments: assign(topic, count, response),
                ..Default::default()
            };
            let synced = self.call_as(member, node, 3, request)?;
            succeeded(ApiKey::SyncGroup, member, synced.error_code)?;
            member.partitions = consumer_protocol::assigned(&synced.assignment);
        }
        let committed =
            self.until_served(Key::Group(group), |run, node| run.offsets_on(node, group))?;
        let (mut generation, mut owners) = (0, BTreeMap::new());
        for (member, _) in joined {
            generation = member.generation;
            owners.insert(quote(&member.name), list(&member.partitions));
            self.engine.injected().consumers.assign(member, &committed);
        }
        let owners: Vec<_> = owners.iter().map(|(name, own)| format!("{name} has {own}")).collect();
        let summary = format!("generation {generation}: {}", owners.join(", "));
        Ok(Outcome { node: Some(node), ..outcome(summary) })
    }

    /// Joins `joining`, and rejoins those `others` that the coordinator has not removed.
    fn rebalance(
        &mut self,
        node: NodeId,
        mut joining: Member,
        others: Vec<Member>,
    ) -> Result<Vec<(Member, JoinGroupResponse)>> {
        if joining.id.is_empty() || self.heartbeat(&joining, node)? == ErrorCode::UnknownMemberId {
            joining.id.clear();
            let response = self.call_as(&joining, node, 5, joining.join_request())?;
            if response.error_code != ErrorCode::MemberIdRequired.code() {
                succeeded(ApiKey::JoinGroup, &joining, response.error_code)?;
            }
            joining.id = response.member_id;
        }
        let mut sent = vec![(self.send_as(&joining, node, 5, joining.join_request())?, joining)];
        for member in others.into_iter().filter(|member| !member.is_expired) {
            let error = self.wait_until("the rebalance to start", REQUEST_TIMEOUT, |run| {
                let error = run.heartbeat(&member, node)?;
                Ok(if error.is_none() { Err("the group is stable".to_owned()) } else { Ok(error) })
            })?;
            if error != ErrorCode::UnknownMemberId {
                sent.push((self.send_as(&member, node, 5, member.join_request())?, member));
            }
        }
        let joined = sent.into_iter().map(|(pending, member)| {
            let response = self.response_to::<JoinGroupRequest>(pending)?;
            succeeded(ApiKey::JoinGroup, &member, response.error_code)?;
            Ok((
                Member { generation: response.generation_id, is_expired: false, ..member },
                response,
            ))
        });
        joined.collect()
    }

    fn heartbeat(&mut self, member: &Member, node: NodeId) -> Result<ErrorCode> {
        let request = HeartbeatRequest {
            group_id: member.group.clone(),
            generation_id: member.generation,
            member_id: member.id.clone(),
            ..Default::default()
        };
        Ok(ErrorCode::from_code(self.call_as(member, node, 3, request)?.error_code))
    }

    pub(super) fn commit_offsets(&mut self, commit: &CommitOffsets) -> Result<Outcome> {
        let name = quote(&commit.consumer);
        let found = self.engine.injected().consumers.progress(&commit.consumer, &commit.topic);
        let Some((member, positions)) = found else {
            let message = format!("consumer {name} is in no group; use join-group first");
            return Err(Error::wrong_state(message).at("consumer"));
        };
        if positions.is_empty() {
            let message = format!("consumer {name} has no position to commit; poll first");
            return Err(Error::wrong_state(message).at("consumer"));
        }
        let partitions = positions.iter().map(|(index, offset)| OffsetCommitRequestPartition {
            partition_index: *index,
            committed_offset: *offset,
            ..Default::default()
        });
        let (name, partitions) = (member.topic.clone(), partitions.collect());
        let request = OffsetCommitRequest {
            group_id: member.group.clone(),
            generation_id_or_member_epoch: member.generation,
            member_id: member.id.clone(),
            topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        let node = self.group_coordinator(&member.group)?;
        let response = self.call_as(&member, node, 8, request)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let code = results.find(|it| it.error_code != 0).map_or(0, |it| it.error_code);
        let offsets: Vec<i64> = positions.into_values().collect();
        let summary = format!("committed {} in generation {}", list(&offsets), member.generation);
        let done = Outcome { offset: offsets.first().copied(), ..outcome(summary) };
        Ok(Outcome { node: Some(node), ..expect_error(&commit.error, code)?.unwrap_or(done) })
    }

    /// Waits until the group has a coordinator that has loaded it.
    pub(super) fn group_coordinator(&mut self, group: &str) -> Result<NodeId> {
        let (key, timeout) = (Key::Group(group), self.driver.timeout());
        self.create_internal_topic(key)?;
        self.wait_until(&key.coordinator(), timeout, |run| {
            let found = run.at_coordinator(key, |run, node| {
                Ok(run.offsets_on(node, group)?.map(|_| Some(node)))
            })?;
            Ok(found.and_then(|node| node.ok_or_else(|| "it does not exist yet".to_owned())))
        })
    }

    fn send_as(
        &mut self,
        member: &Member,
        node: NodeId,
        version: i16,
        body: impl Into<RequestBody>,
    ) -> Result<Pending> {
        let body = body.into();
        let request = Request { node, is_client: true, version, body, timeout: REQUEST_TIMEOUT };
        Ok(self.driver.send_as(&member.name, request)?)
    }

    fn response_to<R: protocol::Request>(
        &mut self,
        pending: Pending,
    ) -> anyhow::Result<R::Response> {
        Ok(self.driver.receive(pending)?.context("the broker sent no response")?.try_into()?)
    }

    fn call_as<R: protocol::Request>(
        &mut self,
        member: &Member,
        node: NodeId,
        version: i16,
        request: R,
    ) -> Result<R::Response> {
        let pending = self.send_as(member, node, version, request)?;
        Ok(self.response_to::<R>(pending)?)
    }
}
