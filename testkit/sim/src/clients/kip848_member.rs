//! A consumer group member using the KIP-848 protocol.
//!
//! It joins with a client-generated id, revokes partitions before acknowledging the revocation,
//! fetches the committed offsets of new partitions, then commits increasing offsets with its member
//! epoch. When fenced, it releases all partitions and rejoins. After a lost response it sends a
//! full heartbeat, unless its [`HeartbeatRetry`] says otherwise.
//!
//! After a commit with an unknown outcome it rejoins under a new member id, which the group
//! invariants rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitResponse,
    OffsetFetchResponse,
};
use protocol::{ErrorCode, NodeId, ResponseBody, TopicId};
use replication::time::Instant;
use testkit_checker::invariants::GroupEvent;
use testkit_client::CoordinatorType;

use super::requests::{self, Caller};
use super::{Effect, Ownership, REQUEST_TIMEOUT};

const HEARTBEAT_VERSION: i16 = 1;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const LEAVE_EPOCH: i32 = -1;
const LEAVE_STATIC_EPOCH: i32 = -2;

/// Configuration of a simulated group member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kip848MemberSettings {
    /// `group.id`.
    pub group: String,
    /// The subscribed topic.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: i32,
    /// `group.instance.id`, for a static member.
    pub instance_id: Option<String>,
    /// The group's session timeout, as configured on the coordinator.
    pub session_timeout: Duration,
    /// Time the coordinator allows for revoking partitions.
    pub rebalance_timeout: Duration,
    /// Delay between requests.
    pub interval: Duration,
    /// Time the member actually takes to revoke partitions.
    pub revocation: Duration,
}

/// How a member retries a heartbeat within its session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HeartbeatRetry {
    pub(crate) timeout: Duration,
    /// Whether the retry carries every field, as the Java client's does. librdkafka's does not.
    pub(crate) is_full: bool,
}

/// The request in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
enum InFlight {
    Nothing,
    Coordinator,
    Heartbeat,
    Leave,
    Commit(BTreeMap<i32, i64>),
    /// Holds the offsets already acknowledged when the request was sent.
    Fetch(BTreeMap<i32, i64>),
}

/// A simulated KIP-848 group member.
#[derive(Debug)]
pub struct SimKip848Member {
    id: u32,
    settings: Kip848MemberSettings,
    /// Without it, a heartbeat times out after the session has expired in a random run.
    pub(super) retry: Option<HeartbeatRetry>,
    topic_id: TopicId,
    nodes: Vec<NodeId>,
    next_node: usize,
    coordinator: Option<NodeId>,
    /// Number of member ids used so far.
    incarnations: u32,
    member_id: String,
    /// Member epoch; 0 until the member has joined.
    epoch: i32,
    /// The assignment most recently received from the coordinator.
    assigned: BTreeSet<i32>,
    /// Owned partitions and their last committed offsets (`None` until fetched).
    owned: BTreeMap<i32, Option<i64>>,
    /// When the revocation in progress completes.
    revoked_at: Option<Instant>,
    /// The owned partitions differ from those last reported.
    owned_changed: bool,
    /// A response was lost, so the next heartbeat must carry every field.
    needs_full_heartbeat: bool,
    in_flight: InFlight,
    sent_at: Instant,
    request_count: u64,
    commits: u64,
    quiesced: bool,
    /// The epoch to send in the final heartbeat, if the member is leaving.
    leaving: Option<i32>,
    last_error: ErrorCode,
}

impl fmt::Display for SimKip848Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owned: Vec<_> = self.owned.keys().collect();
        write!(
            f,
            "KIP-848 member {:?} epoch {} owns {owned:?} of {:?}, coordinator {:?}, in flight {:?}, \
             last error {}",
            self.member_id,
            self.epoch,
            self.assigned,
            self.coordinator,
            self.in_flight,
            self.last_error.kafka_name()
        )
    }
}

impl SimKip848Member {
    pub(super) fn new(
        id: u32,
        nodes: &[NodeId],
        topic_id: TopicId,
        settings: Kip848MemberSettings,
    ) -> Self {
        let mut made = Self {
            id,
            settings,
            retry: None,
            topic_id,
            nodes: nodes.to_vec(),
            next_node: id as usize,
            coordinator: None,
            incarnations: 0,
            member_id: String::new(),
            epoch: 0,
            assigned: BTreeSet::new(),
            owned: BTreeMap::new(),
            revoked_at: None,
            owned_changed: false,
            needs_full_heartbeat: false,
            in_flight: InFlight::Nothing,
            sent_at: Instant::ZERO,
            request_count: 0,
            commits: 0,
            quiesced: false,
            leaving: None,
            last_error: ErrorCode::None,
        };
        made.reset_identity();
        made
    }

    /// The member epoch and owned partitions, once reconciliation is complete.
    pub fn assignment(&self) -> Option<(i32, Vec<i32>)> {
        let is_settled =
            self.epoch > 0 && !self.owned_changed && self.owned.keys().eq(&self.assigned);
        is_settled.then(|| (self.epoch, self.owned.keys().copied().collect()))
    }

    /// Number of acknowledged offset commits, counted per partition.
    pub fn commits(&self) -> u64 {
        self.commits
    }

    /// Whether the member has a `group.instance.id`.
    pub fn is_static(&self) -> bool {
        self.settings.instance_id.is_some()
    }

    /// Whether the member still owns partitions that are no longer assigned to it.
    pub fn is_revoking(&self) -> bool {
        self.owned.keys().any(|partition| !self.assigned.contains(partition))
    }

    pub(super) fn group(&self) -> &str {
        &self.settings.group
    }

    pub(super) fn share(&self) -> Ownership {
        Ownership { assignment: self.assignment(), partitions: self.settings.partitions }
    }

    /// Stops sending requests and no longer counts as part of the group.
    pub(super) fn hang(&mut self) {
        self.quiesced = true;
        self.leaving = Some(LEAVE_EPOCH);
    }

    /// Stops sending requests but keeps the assignment.
    pub(super) fn quiesce(&mut self) {
        self.quiesced = true;
    }

    /// Leaves the group with the next request and then stops. Only a static member can leave
    /// `temporarily`.
    pub(super) fn leave(&mut self, temporarily: bool) {
        let is_static = temporarily && self.settings.instance_id.is_some();
        self.leaving = Some(if is_static { LEAVE_STATIC_EPOCH } else { LEAVE_EPOCH });
    }

    pub(super) fn has_left(&self) -> bool {
        self.leaving.is_some() && self.quiesced
    }

    /// `acknowledged` returns the latest acknowledged offset commit of a partition.
    pub(super) fn on_wake(
        &mut self,
        acknowledged: &dyn Fn(i32) -> i64,
        now: Instant,
    ) -> Vec<Effect> {
        if self.in_flight != InFlight::Nothing || self.quiesced {
            return Vec::new();
        }
        self.sent_at = now;
        if let Some(epoch) = self.leaving {
            return self.send_leave(epoch);
        }
        let Some(coordinator) = self.coordinator else {
            self.in_flight = InFlight::Coordinator;
            let to = self.nodes[self.next_node % self.nodes.len()];
            self.next_node += 1;
            return vec![requests::find(to, CoordinatorType::Group, &self.settings.group)];
        };
        if self.epoch == 0 {
            return vec![self.heartbeat(coordinator)];
        }
        if self.is_revoking() {
            let at = *self.revoked_at.get_or_insert(now + self.settings.revocation);
            if at <= now {
                self.revoked_at = None;
                self.owned.retain(|partition, _| self.assigned.contains(partition));
                self.owned_changed = true;
                return vec![self.holds(None), self.heartbeat(coordinator)];
            }
        }
        self.request_count += 1;
        if self.owned_changed
            || self.needs_full_heartbeat
            || self.owned.is_empty()
            || self.request_count.is_multiple_of(3)
        {
            return vec![self.heartbeat(coordinator)];
        }
        if self.owned.values().any(Option::is_none) || self.request_count.is_multiple_of(7) {
            let at_least = self.owned.keys().map(|at| (*at, acknowledged(*at))).collect();
            self.in_flight = InFlight::Fetch(at_least);
            let partitions = self.owned.keys().copied();
            return vec![requests::fetch(coordinator, self.caller(), partitions, true)];
        }
        let known = self.owned.iter();
        let next: BTreeMap<i32, i64> =
            known.map(|(partition, last)| (*partition, last.unwrap_or(-1) + 1)).collect();
        let request = requests::commit(coordinator, self.caller(), &next);
        self.in_flight = InFlight::Commit(next);
        vec![request]
    }

    /// Whether a heartbeat can time out while its session is alive.
    pub(crate) fn retries_heartbeats(&self) -> bool {
        self.retry.is_some()
    }

    pub(super) fn on_response(&mut self, reply: Option<ResponseBody>, now: Instant) -> Vec<Effect> {
        let responder = self.coordinator;
        let is_heartbeat = self.in_flight == InFlight::Heartbeat;
        self.last_error = ErrorCode::None;
        let mut effects = self.handle_response(reply, now.since(self.sent_at));
        if self.quiesced {
            return effects;
        }
        let is_good = is_heartbeat && self.last_error == ErrorCode::None;
        effects.push(self.holds(responder.filter(|_| is_good)));
        effects.push(Effect::Sleep(if self.epoch > 0 {
            self.settings.interval
        } else {
            RETRY_BACKOFF
        }));
        effects
    }

    fn handle_response(&mut self, reply: Option<ResponseBody>, waited: Duration) -> Vec<Effect> {
        let in_flight = std::mem::replace(&mut self.in_flight, InFlight::Nothing);
        match (in_flight, reply) {
            (InFlight::Coordinator, Some(ResponseBody::FindCoordinator(response))) => {
                self.coordinator = requests::found(&response);
                Vec::new()
            }
            (InFlight::Heartbeat, Some(ResponseBody::ConsumerGroupHeartbeat(response))) => {
                self.on_heartbeat(response)
            }
            (InFlight::Commit(offsets), Some(ResponseBody::OffsetCommit(response))) => {
                self.on_committed(&offsets, &response)
            }
            (InFlight::Fetch(at_least), Some(ResponseBody::OffsetFetch(response))) => {
                self.on_fetched(&at_least, &response)
            }
            (InFlight::Leave, _) => {
                self.quiesced = true;
                Vec::new()
            }
            (InFlight::Heartbeat, None)
                if self.retry.is_some_and(|retry| !retry.is_full && waited >= retry.timeout) =>
            {
                self.last_error = ErrorCode::RequestTimedOut;
                self.coordinator = None;
                Vec::new()
            }
            (in_flight, _) => {
                self.last_error = ErrorCode::NetworkException;
                self.coordinator = None;
                self.needs_full_heartbeat = true;
                if let InFlight::Commit(_) = in_flight {
                    self.reset_identity();
                }
                Vec::new()
            }
        }
    }

    fn caller(&self) -> Caller<'_> {
        Caller {
            group: &self.settings.group,
            topic: &self.settings.topic,
            member_id: &self.member_id,
            instance_id: self.settings.instance_id.as_deref(),
            epoch: self.epoch,
        }
    }

    fn holds(&self, responder: Option<NodeId>) -> Effect {
        Effect::Holds {
            partitions: self.owned.keys().copied().collect(),
            responder,
            sent_at: self.sent_at,
            lease: self.settings.session_timeout.min(self.settings.rebalance_timeout),
        }
    }

    fn heartbeat(&mut self, to: NodeId) -> Effect {
        self.in_flight = InFlight::Heartbeat;
        let joins = self.epoch == 0;
        let all = joins || self.needs_full_heartbeat;
        let owned = TopicPartitions {
            topic_id: self.topic_id,
            partitions: self.owned.keys().copied().collect(),
            ..TopicPartitions::default()
        };
        let owned = if self.owned.is_empty() { Vec::new() } else { vec![owned] };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.settings.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.settings.instance_id.clone(),
            rebalance_timeout_ms: if all {
                self.settings.rebalance_timeout.as_millis() as i32
            } else {
                -1
            },
            subscribed_topic_names: all.then(|| vec![self.settings.topic.clone()]),
            topic_partitions: (all || self.owned_changed).then_some(owned),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        Effect::Send {
            to,
            version: HEARTBEAT_VERSION,
            body: request.into(),
            timeout: self.retry.map_or(REQUEST_TIMEOUT * 2, |retry| retry.timeout),
        }
    }

    fn on_heartbeat(&mut self, response: ConsumerGroupHeartbeatResponse) -> Vec<Effect> {
        let error = ErrorCode::from_code(response.error_code);
        if error != ErrorCode::None {
            self.on_error(error);
            return Vec::new();
        }
        let (member, epoch) = (self.member_id.clone(), response.member_epoch);
        let joins = self.epoch == 0;
        self.epoch = epoch;
        self.owned_changed = false;
        self.needs_full_heartbeat = false;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics
                .filter(|topic| topic.topic_id == self.topic_id)
                .flat_map(|topic| topic.partitions)
                .collect();
        }
        // Revocation must complete before new partitions are taken.
        if !self.is_revoking() {
            let new = self.assigned.iter().filter(|partition| !self.owned.contains_key(partition));
            let new: Vec<i32> = new.copied().collect();
            self.owned_changed = !new.is_empty();
            self.owned.extend(new.into_iter().map(|partition| (partition, None)));
        }
        vec![Effect::Group(GroupEvent::Epoch { member, epoch, joins })]
    }

    /// Releases all partitions and makes one best-effort attempt to notify the coordinator.
    fn send_leave(&mut self, epoch: i32) -> Vec<Effect> {
        self.owned.clear();
        let Some(to) = self.coordinator.filter(|_| self.epoch > 0) else {
            self.quiesced = true;
            return vec![self.holds(None)];
        };
        self.in_flight = InFlight::Leave;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.settings.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: epoch,
            instance_id: self.settings.instance_id.clone(),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let (version, timeout) = (HEARTBEAT_VERSION, REQUEST_TIMEOUT * 2);
        vec![self.holds(None), Effect::Send { to, version, body: request.into(), timeout }]
    }

    fn on_fetched(
        &mut self,
        at_least: &BTreeMap<i32, i64>,
        response: &OffsetFetchResponse,
    ) -> Vec<Effect> {
        requests::fetched(&mut self.owned, at_least, self.coordinator, response).unwrap_or_else(
            |error| {
                self.on_error(error);
                Vec::new()
            },
        )
    }

    fn on_committed(
        &mut self,
        offsets: &BTreeMap<i32, i64>,
        response: &OffsetCommitResponse,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        for (partition, error) in requests::committed(response) {
            match error {
                ErrorCode::None => {
                    let offset = offsets.get(&partition).copied().unwrap_or(-1);
                    self.owned.insert(partition, Some(offset));
                    self.commits += 1;
                    effects.push(Effect::Group(GroupEvent::Committed { partition, offset }));
                }
                // After these errors, the commit may still have been written.
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                    self.reset_identity();
                    self.on_error(error);
                }
                error => self.on_error(error),
            }
        }
        effects
    }

    fn on_error(&mut self, error: ErrorCode) {
        self.last_error = error;
        match error {
            // These are retriable. A stale epoch is refreshed by the next heartbeat.
            ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::UnreleasedInstanceId => {}
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
                self.needs_full_heartbeat = true;
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => self.rejoin(),
            _ => self.reset_identity(),
        }
    }

    /// Releases all partitions and rejoins with epoch 0.
    fn rejoin(&mut self) {
        self.epoch = 0;
        self.assigned.clear();
        self.owned.clear();
        self.revoked_at = None;
        self.owned_changed = false;
    }

    fn reset_identity(&mut self) {
        self.rejoin();
        self.incarnations += 1;
        self.member_id = format!("subscriber-{}-{}", self.id, self.incarnations);
    }
}
