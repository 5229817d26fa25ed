//! Consumers that keep their positions and their fetch session between `poll` actions.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use protocol::ApiKey;
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use testkit_client::{CLIENT_ID, fetch_request};

use super::consume::{decode, expect_values};
use super::coordinators::Offsets;
use super::members::Member;
use super::requests::{REQUEST_TIMEOUT, expect, expect_error};
use super::topics::log_start;
use super::{Run, outcome};
use crate::action::{FETCH_BY_NAME, Poll};
use crate::driver::{Pending, Request};
use crate::error::{Error, Result};
use crate::text::count;
use crate::{FetchSummary, NodeId, Outcome, Record};

/// Kafka's default `fetch.max.wait.ms`.
const DEFAULT_MAX_WAIT_MS: u64 = 500;

/// The next offset to fetch, by partition.
pub(super) type Positions = BTreeMap<i32, i64>;

/// The consumers, by name and topic, and the poll that `await-poll` completes.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    known: BTreeMap<(Option<String>, String), Consumer>,
    pending: Option<InFlight>,
}

#[derive(Debug, Default)]
struct Consumer {
    positions: Positions,
    /// Unset while a request is in flight, so that any failure leads to a full request.
    session: Option<Session>,
    member: Option<Member>,
}

#[derive(Debug)]
struct Session {
    node: NodeId,
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// The positions that the broker has cached.
    cached: Positions,
    /// The leader epoch that the broker has cached with them.
    leader_epoch: Option<i32>,
}

/// A Fetch request whose response has not been read.
#[derive(Debug)]
struct InFlight {
    poll: Poll,
    node: NodeId,
    positions: Positions,
    session_epoch: i32,
    requested_partitions: usize,
    sent_at: Duration,
    pending: Pending,
}

impl Consumers {
    /// Returns `None` if no poll is pending.
    pub(super) fn has_response(&self, driver: &mut dyn crate::Driver) -> Option<bool> {
        self.pending.as_ref().map(|sent| driver.has_response(&sent.pending))
    }

    pub(super) fn has_pending(&self) -> bool {
        self.pending.is_some()
    }

    fn of(&mut self, poll: &Poll) -> &mut Consumer {
        self.known.entry((poll.consumer.clone(), poll.topic.clone())).or_default()
    }

    /// The consumers that have joined a group.
    pub(super) fn members(&self, group: &str) -> Vec<Member> {
        let members = self.known.values().filter_map(|consumer| consumer.member.as_ref());
        members.filter(|member| member.group == group).cloned().collect()
    }

    /// Notes that the coordinator has removed the member with this id.
    pub(super) fn expire(&mut self, id: &str) {
        let members = self.known.values_mut().filter_map(|consumer| consumer.member.as_mut());
        members.for_each(|member| member.is_expired |= member.id == id);
    }

    /// Restarts a consumer at the committed offsets of the partitions that a rebalance gave it.
    pub(super) fn assign(&mut self, member: Member, committed: &Offsets) {
        let offset = |index: &i32| Some((*index, *committed.get(&(member.topic.clone(), *index))?));
        let positions = member.partitions.iter().filter_map(offset).collect();
        let key = (Some(member.name.clone()), member.topic.clone());
        self.known.insert(key, Consumer { positions, session: None, member: Some(member) });
    }

    /// A consumer's membership and positions, if it has joined a group.
    pub(super) fn progress(&self, name: &str, topic: &str) -> Option<(Member, Positions)> {
        let consumer = self.known.get(&(Some(name.to_owned()), topic.to_owned()))?;
        Some((consumer.member.clone()?, consumer.positions.clone()))
    }

    /// Forgets the positions in a topic that was deleted.
    pub(super) fn forget(&mut self, topic: &str) {
        self.known.retain(|(_, known), _| known != topic);
    }
}

/// An incremental request lists only the positions that differ from the session's.
fn request_for(poll: &Poll, positions: &Positions, session: Option<&Session>) -> FetchRequest {
    let mut request = fetch_request(&poll.topic, 0, 0);
    request.max_wait_ms = poll.max_wait_ms.unwrap_or(DEFAULT_MAX_WAIT_MS) as i32;
    request.min_bytes = poll.min_bytes.unwrap_or(1);
    request.isolation_level = i8::from(poll.read_committed);
    (request.session_id, request.session_epoch) = match session {
        Some(session) => (session.id, session.epoch),
        None => (0, if poll.session { 0 } else { -1 }),
    };
    let listed = &mut request.topics[0].partitions;
    let current_leader_epoch = poll.leader_epoch.unwrap_or(-1);
    let template = FetchPartition { current_leader_epoch, ..listed.remove(0) };
    let current = session.filter(|session| session.leader_epoch == poll.leader_epoch);
    for (&partition, &fetch_offset) in positions {
        if current.is_none_or(|session| session.cached.get(&partition) != Some(&fetch_offset)) {
            listed.push(FetchPartition { partition, fetch_offset, ..template.clone() });
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let cached = session.into_iter().flat_map(|session| session.cached.keys().copied());
    let partitions: Vec<i32> = cached.filter(|index| !positions.contains_key(index)).collect();
    if !partitions.is_empty() {
        let topic = poll.topic.clone();
        let forgotten = ForgottenTopic { topic, partitions, ..ForgottenTopic::default() };
        request.forgotten_topics_data.push(forgotten);
    }
    request
}

impl Run<'_> {
    pub(super) fn send_poll(&mut self, poll: &Poll) -> Result<Outcome> {
        if poll.pending && self.engine.injected().consumers.pending.is_some() {
            let message = "another poll is pending; complete it with await-poll first";
            return Err(Error::wrong_state(message).at("pending"));
        }
        let node = self.recipient(&poll.node, &poll.topic, 0)?;
        let snapshot = self.existing(&poll.topic, 0)?;
        let topics = snapshot.topics.iter().filter(|topic| topic.name == poll.topic);
        let led = topics.flat_map(|topic| &topic.partitions).filter(|it| it.leader == node);
        let mut positions: Positions = led.map(|it| (it.partition, log_start(it, node))).collect();
        if positions.is_empty() {
            positions.insert(0, 0);
        }
        let (session, client_id) = {
            let mut injected = self.engine.injected();
            let consumer = injected.consumers.of(poll);
            let member = consumer.member.as_ref();
            positions.retain(|index, _| member.is_none_or(|it| it.partitions.contains(index)));
            let client_id = member.map_or(CLIENT_ID, |it| &it.name).to_owned();
            for (partition, offset) in &mut positions {
                *offset = consumer.positions.get(partition).copied().unwrap_or(*offset);
            }
            (consumer.session.take().filter(|it| poll.session && it.node == node), client_id)
        };
        let request = request_for(poll, &positions, session.as_ref());
        let version = self.negotiate(node, ApiKey::Fetch, FETCH_BY_NAME);
        let sent = InFlight {
            poll: poll.clone(),
            node,
            positions,
            session_epoch: request.session_epoch,
            requested_partitions: request.topics.iter().map(|it| it.partitions.len()).sum(),
            sent_at: self.driver.now(),
            pending: self.driver.send_as(
                &client_id,
                Request {
                    node,
                    is_client: true,
                    version,
                    timeout: Duration::from_millis(request.max_wait_ms as u64) + REQUEST_TIMEOUT,
                    body: request.into(),
                },
            )?,
        };
        if !poll.pending {
            return self.complete_poll(sent);
        }
        self.engine.injected().consumers.pending = Some(sent);
        Ok(Outcome { node: Some(node), ..outcome(format!("node {node}: the response is pending")) })
    }

    pub(super) fn await_poll(&mut self) -> Result<Outcome> {
        let sent = self.engine.injected().consumers.pending.take();
        let message = "no poll is pending; send one with `pending: true` first";
        self.complete_poll(sent.ok_or_else(|| Error::wrong_state(message))?)
    }

    fn complete_poll(&mut self, sent: InFlight) -> Result<Outcome> {
        let InFlight { poll, node, positions, pending, .. } = sent;
        let response = self.driver.receive(pending)?.context("the broker sent no response")?;
        let response = FetchResponse::try_from(response).map_err(anyhow::Error::from)?;
        let mut returned: Vec<_> =
            response.responses.iter().flat_map(|it| &it.partitions).collect();
        returned.sort_by_key(|data| data.partition_index);
        let fetch = FetchSummary {
            requested_partitions: sent.requested_partitions,
            returned_partitions: returned.len(),
            waited_ms: self.driver.now().saturating_sub(sent.sent_at).as_millis() as u64,
        };
        let mut injected = self.engine.injected();
        let consumer = injected.consumers.of(&poll);
        let mut codes = returned.iter().map(|data| data.error_code).chain([response.error_code]);
        let code = codes.find(|code| *code != 0).unwrap_or(0);
        for data in returned.iter().filter(|it| it.error_code == ErrorCode::OffsetOutOfRange.code())
        {
            consumer.positions.remove(&data.partition_index);
        }
        let has_session = response.error_code == 0 && response.session_id != 0;
        consumer.session = has_session.then(|| Session {
            node,
            id: response.session_id,
            epoch: sent.session_epoch.checked_add(1).unwrap_or(1),
            cached: positions.clone(),
            leader_epoch: poll.leader_epoch,
        });
        let failed = expect_error(&poll.error, code)?;
        expect("requested_partitions", poll.requested_partitions, fetch.requested_partitions)?;
        expect("returned_partitions", poll.returned_partitions, fetch.returned_partitions)?;
        if let Some(failed) = failed {
            return Ok(Outcome { node: Some(node), fetch: Some(fetch), ..failed });
        }
        let mut records: Vec<Record> = Vec::new();
        for data in returned {
            let Some(from) = positions.get(&data.partition_index) else { continue };
            consumer.positions.insert(data.partition_index, decode(data, *from, &mut records)?);
        }
        expect_values(&poll.values, &records)?;
        let summary = format!(
            "{} after {} ms; {} in the request, {} in the response",
            count(records.len(), "record"),
            fetch.waited_ms,
            count(fetch.requested_partitions, "partition"),
            fetch.returned_partitions
        );
        let (node, fetch) = (Some(node), Some(fetch));
        Ok(Outcome { node, fetch, records: Some(records), ..outcome(summary) })
    }
}
