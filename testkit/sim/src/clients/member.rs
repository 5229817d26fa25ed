//! A consumer group member using the classic protocol.
//!
//! It finds the coordinator, joins, syncs (computing the assignment if it is the group leader),
//! fetches its committed offsets, then commits increasing offsets between heartbeats.
//!
//! After a commit with an unknown outcome it rejoins under a new member id, which the group
//! invariants rely on.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitResponse,
    OffsetFetchResponse, SyncGroupRequest, SyncGroupResponse,
};
use protocol::{ErrorCode, NodeId, RequestBody, ResponseBody};
use replication::time::Instant;
use testkit_checker::invariants::GroupEvent;
use testkit_client::{CoordinatorType, consumer_protocol};

use super::requests::{self, Caller};
use super::{Effect, Ownership, REQUEST_TIMEOUT};

const JOIN_VERSION: i16 = 9;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const LEAVE_VERSION: i16 = 5;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Configuration of a simulated group member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberSettings {
    /// `group.id`.
    pub group: String,
    /// The subscribed topic.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: i32,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// How long a rebalance waits for this member to rejoin.
    pub rebalance_timeout: Duration,
    /// Delay between requests.
    pub interval: Duration,
    /// Format of the subscription and assignment payloads.
    pub language: EmbeddedProtocol,
}

/// Format of the payloads that classic group members exchange through JoinGroup and SyncGroup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum EmbeddedProtocol {
    /// A private format that the coordinator cannot parse.
    #[default]
    Opaque,
    /// The consumer protocol (eager, `range`), which allows the group to upgrade to KIP-848.
    Consumer,
}

impl EmbeddedProtocol {
    /// Protocol type and protocol name.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            EmbeddedProtocol::Opaque => ("sim", "in-turn"),
            EmbeddedProtocol::Consumer => ("consumer", "range"),
        }
    }
}

/// The request in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
enum InFlight {
    Nothing,
    Coordinator,
    Join,
    Sync,
    Heartbeat,
    Leave,
    Commit(BTreeMap<i32, i64>),
    /// Holds the offsets already acknowledged when the request was sent.
    Fetch(BTreeMap<i32, i64>),
}

/// A simulated classic group member.
#[derive(Debug)]
pub struct SimMember {
    settings: MemberSettings,
    nodes: Vec<NodeId>,
    next_node: usize,
    coordinator: Option<NodeId>,
    member_id: String,
    generation: i32,
    /// The member has joined and received its assignment.
    is_stable: bool,
    /// Owned partitions and their last committed offsets (`None` until fetched).
    owned: BTreeMap<i32, Option<i64>>,
    in_flight: InFlight,
    request_count: u64,
    commits: u64,
    quiesced: bool,
    leaving: bool,
    last_error: ErrorCode,
    /// When the in-flight request was sent.
    sent_at: Instant,
}

impl fmt::Display for SimMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owned: Vec<_> = self.owned.keys().collect();
        write!(
            f,
            "member {:?} generation {} owns {owned:?}, stable {}, coordinator {:?}, in flight {:?}, \
             last error {}",
            self.member_id,
            self.generation,
            self.is_stable,
            self.coordinator,
            self.in_flight,
            self.last_error.kafka_name()
        )
    }
}

impl SimMember {
    pub(super) fn new(nodes: &[NodeId], first: usize, settings: MemberSettings) -> Self {
        Self {
            settings,
            nodes: nodes.to_vec(),
            next_node: first,
            coordinator: None,
            member_id: String::new(),
            generation: -1,
            is_stable: false,
            owned: BTreeMap::new(),
            in_flight: InFlight::Nothing,
            request_count: 0,
            commits: 0,
            quiesced: false,
            leaving: false,
            last_error: ErrorCode::None,
            sent_at: Instant::ZERO,
        }
    }

    /// The generation and assigned partitions, or `None` during a rebalance.
    pub fn assignment(&self) -> Option<(i32, Vec<i32>)> {
        self.is_stable.then(|| (self.generation, self.owned.keys().copied().collect()))
    }

    pub(super) fn share(&self) -> Ownership {
        Ownership { assignment: self.assignment(), partitions: self.settings.partitions }
    }

    /// Makes the next request a LeaveGroup, after which the member stops.
    pub(super) fn leave(&mut self) {
        self.leaving = true;
    }

    /// Whether the member has left or is hung.
    pub(super) fn has_left(&self) -> bool {
        self.leaving && self.quiesced
    }

    /// Number of acknowledged offset commits, counted per partition.
    pub fn commits(&self) -> u64 {
        self.commits
    }

    /// Stops sending requests and no longer counts as part of the group.
    pub(super) fn hang(&mut self) {
        self.quiesced = true;
        self.leaving = true;
    }

    /// Stops sending requests but keeps the assignment.
    pub(super) fn quiesce(&mut self) {
        self.quiesced = true;
    }

    /// The member's group id.
    pub(super) fn group(&self) -> &str {
        &self.settings.group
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
        if self.leaving {
            return self.send_leave();
        }
        let Some(coordinator) = self.coordinator else {
            return vec![self.find()];
        };
        if !self.is_stable {
            return vec![self.join(coordinator)];
        }
        self.request_count += 1;
        if self.owned.values().any(Option::is_none) || self.request_count.is_multiple_of(7) {
            return vec![self.fetch(coordinator, acknowledged)];
        }
        if self.request_count.is_multiple_of(3) || self.owned.is_empty() {
            return vec![self.heartbeat(coordinator)];
        }
        vec![self.commit(coordinator)]
    }

    pub(super) fn on_response(&mut self, reply: Option<ResponseBody>) -> Vec<Effect> {
        let responder = self.coordinator;
        let keeps_session =
            matches!(self.in_flight, InFlight::Join | InFlight::Sync | InFlight::Heartbeat);
        self.last_error = ErrorCode::None;
        let mut effects = self.handle_response(reply);
        let is_good = keeps_session && self.last_error == ErrorCode::None;
        effects.insert(
            0,
            Effect::Holds {
                partitions: self.assignment().map(|(_, own)| own).unwrap_or_default(),
                responder: responder.filter(|_| is_good),
                sent_at: self.sent_at,
                lease: self.settings.session_timeout.min(self.settings.rebalance_timeout),
            },
        );
        effects
    }

    fn handle_response(&mut self, reply: Option<ResponseBody>) -> Vec<Effect> {
        let in_flight = std::mem::replace(&mut self.in_flight, InFlight::Nothing);
        let mut effects = match (in_flight, reply) {
            (InFlight::Coordinator, Some(ResponseBody::FindCoordinator(response))) => {
                self.coordinator = requests::found(&response);
                Vec::new()
            }
            (InFlight::Join, Some(ResponseBody::JoinGroup(response))) => {
                return self.on_joined(response);
            }
            (InFlight::Sync, Some(ResponseBody::SyncGroup(response))) => self.on_synced(response),
            (InFlight::Heartbeat, Some(ResponseBody::Heartbeat(response))) => {
                self.on_error(ErrorCode::from_code(response.error_code));
                Vec::new()
            }
            (InFlight::Commit(offsets), Some(ResponseBody::OffsetCommit(response))) => {
                self.on_committed(&offsets, &response)
            }
            (InFlight::Fetch(at_least), Some(ResponseBody::OffsetFetch(response))) => {
                self.on_fetched(&at_least, &response)
            }
            (InFlight::Leave, _) => {
                self.quiesced = true;
                return Vec::new();
            }
            (InFlight::Commit(_), _) => {
                self.last_error = ErrorCode::NetworkException;
                self.reset_identity();
                self.coordinator = None;
                Vec::new()
            }
            _ => {
                self.last_error = ErrorCode::NetworkException;
                self.coordinator = None;
                Vec::new()
            }
        };
        effects.push(Effect::Sleep(if self.is_stable {
            self.settings.interval
        } else {
            RETRY_BACKOFF
        }));
        effects
    }

    fn send(&self, to: NodeId, version: i16, body: RequestBody, timeout: Duration) -> Effect {
        Effect::Send { to, version, body, timeout }
    }

    fn find(&mut self) -> Effect {
        self.in_flight = InFlight::Coordinator;
        let to = self.nodes[self.next_node % self.nodes.len()];
        self.next_node += 1;
        requests::find(to, CoordinatorType::Group, &self.settings.group)
    }

    fn caller(&self) -> Caller<'_> {
        Caller {
            group: &self.settings.group,
            topic: &self.settings.topic,
            member_id: &self.member_id,
            instance_id: None,
            epoch: self.generation,
        }
    }

    /// Releases all partitions and makes one best-effort attempt to notify the coordinator.
    fn send_leave(&mut self) -> Vec<Effect> {
        self.is_stable = false;
        self.owned.clear();
        let Some(coordinator) = self.coordinator.filter(|_| !self.member_id.is_empty()) else {
            self.quiesced = true;
            return vec![self.holds_nothing()];
        };
        self.in_flight = InFlight::Leave;
        let identity =
            MemberIdentity { member_id: self.member_id.clone(), ..MemberIdentity::default() };
        let request = LeaveGroupRequest {
            group_id: self.settings.group.clone(),
            members: vec![identity],
            ..LeaveGroupRequest::default()
        };
        vec![
            self.holds_nothing(),
            self.send(coordinator, LEAVE_VERSION, request.into(), REQUEST_TIMEOUT),
        ]
    }

    fn holds_nothing(&self) -> Effect {
        Effect::Holds {
            partitions: Vec::new(),
            responder: None,
            sent_at: self.sent_at,
            lease: Duration::ZERO,
        }
    }

    fn join(&mut self, to: NodeId) -> Effect {
        self.in_flight = InFlight::Join;
        let (protocol_type, protocol) = self.settings.language.names();
        let request = JoinGroupRequest {
            group_id: self.settings.group.clone(),
            session_timeout_ms: self.settings.session_timeout.as_millis() as i32,
            rebalance_timeout_ms: self.settings.rebalance_timeout.as_millis() as i32,
            member_id: self.member_id.clone(),
            protocol_type: protocol_type.into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: protocol.into(),
                metadata: match self.settings.language {
                    EmbeddedProtocol::Opaque => Bytes::new(),
                    EmbeddedProtocol::Consumer => {
                        consumer_protocol::subscription(&self.settings.topic, None)
                    }
                },
                ..JoinGroupRequestProtocol::default()
            }],
            ..JoinGroupRequest::default()
        };
        let timeout = REQUEST_TIMEOUT + self.settings.rebalance_timeout * 2;
        self.send(to, JOIN_VERSION, request.into(), timeout)
    }

    fn on_joined(&mut self, response: JoinGroupResponse) -> Vec<Effect> {
        let error = ErrorCode::from_code(response.error_code);
        if error == ErrorCode::MemberIdRequired {
            self.member_id = response.member_id;
            return vec![Effect::Sleep(Duration::ZERO)];
        }
        let Some(coordinator) = self.coordinator.filter(|_| error == ErrorCode::None) else {
            self.on_error(error);
            return vec![Effect::Sleep(RETRY_BACKOFF)];
        };
        self.member_id = response.member_id.clone();
        self.generation = response.generation_id;
        let joined =
            GroupEvent::Joined { member: self.member_id.clone(), generation: self.generation };
        vec![Effect::Group(joined), self.sync(coordinator, &response)]
    }

    fn sync(&mut self, to: NodeId, joined: &JoinGroupResponse) -> Effect {
        self.in_flight = InFlight::Sync;
        let members = &joined.members;
        let (protocol_type, protocol) = self.settings.language.names();
        let share = |at: usize| -> Bytes {
            let own = (0..self.settings.partitions)
                .filter(|partition| *partition as usize % members.len() == at);
            match self.settings.language {
                EmbeddedProtocol::Opaque => own.map(|partition| partition as u8).collect(),
                EmbeddedProtocol::Consumer => {
                    consumer_protocol::assignment(&self.settings.topic, own.collect())
                }
            }
        };
        let assignments =
            members.iter().enumerate().map(|(at, member)| SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: share(at),
                ..SyncGroupRequestAssignment::default()
            });
        let request = SyncGroupRequest {
            group_id: self.settings.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            protocol_type: Some(protocol_type.into()),
            protocol_name: Some(protocol.into()),
            // Only the group leader receives the member list, so this is empty for the others.
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        };
        let timeout = REQUEST_TIMEOUT + self.settings.rebalance_timeout;
        self.send(to, SYNC_VERSION, request.into(), timeout)
    }

    fn on_synced(&mut self, response: SyncGroupResponse) -> Vec<Effect> {
        let error = ErrorCode::from_code(response.error_code);
        if error != ErrorCode::None {
            self.on_error(error);
            return Vec::new();
        }
        self.is_stable = true;
        let partitions: Vec<i32> = match self.settings.language {
            EmbeddedProtocol::Opaque => {
                response.assignment.iter().map(|at| i32::from(*at)).collect()
            }
            EmbeddedProtocol::Consumer => consumer_protocol::assigned(&response.assignment),
        };
        self.owned = partitions.iter().map(|partition| (*partition, None)).collect();
        if self.settings.language == EmbeddedProtocol::Consumer {
            // A protocol migration can restart generation numbers, so ownership is checked by
            // leases instead (INV-G4).
            return Vec::new();
        }
        let (member, generation) = (self.member_id.clone(), self.generation);
        vec![Effect::Group(GroupEvent::Assigned { member, generation, partitions })]
    }

    fn heartbeat(&mut self, to: NodeId) -> Effect {
        self.in_flight = InFlight::Heartbeat;
        let request = HeartbeatRequest {
            group_id: self.settings.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            ..HeartbeatRequest::default()
        };
        self.send(to, HEARTBEAT_VERSION, request.into(), REQUEST_TIMEOUT)
    }

    fn fetch(&mut self, to: NodeId, acknowledged: &dyn Fn(i32) -> i64) -> Effect {
        let partitions = self.owned.keys();
        let at_least = partitions.map(|partition| (*partition, acknowledged(*partition)));
        self.in_flight = InFlight::Fetch(at_least.collect());
        requests::fetch(to, self.caller(), self.owned.keys().copied(), false)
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

    fn commit(&mut self, to: NodeId) -> Effect {
        let next: BTreeMap<i32, i64> = self
            .owned
            .iter()
            .map(|(partition, last)| (*partition, last.unwrap_or(-1) + 1))
            .collect();
        let request = requests::commit(to, self.caller(), &next);
        self.in_flight = InFlight::Commit(next);
        request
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
                error => self.on_commit_error(error),
            }
        }
        effects
    }

    /// Handles a commit error. After a coordinator error, the commit may still have been written.
    fn on_commit_error(&mut self, error: ErrorCode) {
        if matches!(error, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            self.reset_identity();
        }
        self.on_error(error);
    }

    fn on_error(&mut self, error: ErrorCode) {
        if error != ErrorCode::None {
            self.last_error = error;
        }
        match error {
            ErrorCode::None => {}
            ErrorCode::CoordinatorLoadInProgress => {}
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
            }
            ErrorCode::UnknownMemberId => self.reset_identity(),
            _ => self.is_stable = false,
        }
    }

    fn reset_identity(&mut self) {
        self.member_id.clear();
        self.generation = -1;
        self.is_stable = false;
        self.owned.clear();
    }
}
