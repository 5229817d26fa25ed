//! A share group member (KIP-932).
//!
//! Unlike the other clients it has several requests in flight: one to the group coordinator, one for
//! metadata, and one in each share session. As in Kafka's Java client, the member id never changes,
//! and sessions continue while the coordinator is unavailable.

mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ApiKey, ErrorCode, LeaderEpoch, NodeId, ResponseBody, TopicId, TopicIdPartition};
use replication::time::Instant;
use testkit_client::{CoordinatorType, metadata_request};

use super::{Client, Effect, LeaderView, METADATA_VERSION, REQUEST_TIMEOUT, requests};
use crate::network::MessageKind;
use crate::random::SimRandom;
use crate::world::{Simulation, WorldEvent};
use session::{Application, Session};

const HEARTBEAT_VERSION: i16 = 1;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const LEAVE_EPOCH: i32 = -1;

/// A topic id and a partition index.
type PartitionKey = (TopicId, i32);

/// Configuration of a simulated share consumer. Each `_one_in` field is the rarity of a choice, and 0
/// means never. By default it accepts every record at once.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareConsumerConfig {
    /// `group.id`.
    pub group: String,
    /// The subscribed topics.
    pub topics: Vec<String>,
    /// Whether `share.acquire.mode` is `record_limit` rather than `batch_optimized`.
    pub record_limit: bool,
    /// `max.poll.records`.
    pub max_records: i32,
    /// `fetch.max.wait.ms`.
    pub max_wait: Duration,
    /// `metadata.max.age.ms`.
    pub metadata_max_age: Duration,
    /// The longest time that it normally takes to process a response.
    pub processing: Duration,
    /// The time that it takes instead when it stalls, which may exceed the lock duration.
    pub stall: Duration,
    /// Responses after which it stalls.
    pub stall_one_in: u64,
    /// Requests that are a ShareAcknowledge although they could be a ShareFetch.
    pub separate_one_in: u64,
    /// Records that it releases.
    pub release_one_in: u64,
    /// Records that it rejects.
    pub reject_one_in: u64,
    /// Requests in which it renews some locks.
    pub renew_one_in: u64,
    /// Records that it keeps for a later request.
    pub keep_one_in: u64,
    /// Records that it never acknowledges.
    pub forget_one_in: u64,
}

impl ShareConsumerConfig {
    /// A member of `group` that subscribes to `topics`.
    pub fn new(group: &str, topics: &[&str]) -> Self {
        Self {
            group: group.to_owned(),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            record_limit: false,
            max_records: 500,
            max_wait: Duration::from_millis(300),
            metadata_max_age: Duration::from_secs(3),
            processing: Duration::from_millis(20),
            stall: Duration::ZERO,
            stall_one_in: 0,
            separate_one_in: 0,
            release_one_in: 0,
            reject_one_in: 0,
            renew_one_in: 0,
            keep_one_in: 0,
            forget_one_in: 0,
        }
    }
}

/// When a sequence of requests sends its next one; `None` while one is in flight.
type Due = Option<Instant>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Running,
    /// It sends its last acknowledgements, closes its sessions and leaves the group.
    Closing,
    Stopped,
}

/// A simulated share consumer.
#[derive(Debug)]
pub(crate) struct SimShareConsumer {
    application: Application,
    phase: Phase,
    nodes: Vec<NodeId>,
    next_node: usize,
    coordinator: Option<NodeId>,
    /// Member epoch; 0 until the member has joined.
    epoch: i32,
    /// A heartbeat failed, so the next one must carry the subscription.
    needs_full_heartbeat: bool,
    heartbeat_due: Due,
    metadata_due: Due,
    /// The earliest timer that is set.
    wakes_at: Option<Instant>,
    leaders: BTreeMap<PartitionKey, LeaderView>,
    assigned: BTreeSet<PartitionKey>,
    sessions: BTreeMap<NodeId, Session>,
}

impl fmt::Display for SimShareConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Application { member_id, config, last_error, .. } = &self.application;
        write!(
            f,
            "{member_id} of {} is {:?} in epoch {} with {} partitions, last error {}",
            config.group,
            self.phase,
            self.epoch,
            self.assigned.len(),
            last_error.kafka_name()
        )
    }
}

impl SimShareConsumer {
    /// Accepts every record promptly from now on.
    pub(super) fn quiesce(&mut self) {
        let ShareConsumerConfig { group, topics, record_limit, .. } = &self.application.config;
        let plain = ShareConsumerConfig::new(group, &[]);
        self.application.config =
            ShareConsumerConfig { topics: topics.clone(), record_limit: *record_limit, ..plain };
    }

    pub(super) fn leave(&mut self) {
        if self.phase == Phase::Running {
            self.phase = Phase::Closing;
        }
    }

    pub(super) fn hang(&mut self) {
        self.phase = Phase::Stopped;
    }

    pub(super) fn has_left(&self) -> bool {
        self.phase == Phase::Stopped
    }

    /// Sends every request that is due, and sets a timer for the next one.
    pub(super) fn on_wake(&mut self, now: Instant) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.phase == Phase::Stopped {
            return effects;
        }
        self.poll_sessions(now, &mut effects);
        if self.phase == Phase::Closing && self.sessions.is_empty() {
            self.phase = Phase::Stopped;
            effects.extend(self.coordinator.map(|to| self.heartbeat(to, LEAVE_EPOCH)));
            return effects;
        }
        if self.heartbeat_due.take_if(|due| *due <= now).is_some() {
            effects.push(match self.coordinator {
                Some(to) => self.heartbeat(to, self.epoch),
                None => {
                    let to = self.any_node();
                    requests::find(to, CoordinatorType::Group, &self.application.config.group)
                }
            });
        }
        if self.metadata_due.take_if(|due| *due <= now).is_some() {
            let topics = Vec::from_iter(self.application.config.topics.iter().map(String::as_str));
            let body = metadata_request(Some(&topics)).into();
            let (to, version) = (self.any_node(), METADATA_VERSION);
            effects.push(Effect::Send { to, version, body, timeout: REQUEST_TIMEOUT });
        }
        let sessions = self.sessions.values().map(|session| session.due);
        let next = sessions.chain([self.heartbeat_due, self.metadata_due]).flatten().min();
        self.wakes_at.take_if(|at| *at <= now);
        if let Some(next) = next.filter(|next| self.wakes_at.is_none_or(|at| *next < at)) {
            self.wakes_at = Some(next);
            effects.push(Effect::Sleep(next.0.saturating_sub(now.0)));
        }
        effects
    }

    fn any_node(&mut self) -> NodeId {
        self.next_node += 1;
        self.nodes[self.next_node % self.nodes.len()]
    }

    fn poll_sessions(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut wanted: BTreeMap<NodeId, BTreeSet<PartitionKey>> = BTreeMap::new();
        for key in self.assigned.iter().filter(|_| self.phase == Phase::Running) {
            match self.leaders.get(key).and_then(LeaderView::leader) {
                Some(leader) => _ = wanted.entry(leader).or_default().insert(*key),
                None => self.metadata_due = self.metadata_due.map(|at| at.min(now + RETRY_BACKOFF)),
            }
        }
        for node in wanted.keys() {
            self.sessions.entry(*node).or_insert_with(|| Session::new(*node, now));
        }
        self.sessions.retain(|node, session| {
            if session.due.take_if(|due| *due <= now).is_none() {
                return true;
            }
            let wanted = wanted.remove(node).unwrap_or_default();
            session.request(wanted, &mut self.application).map(|it| effects.push(it)).is_some()
        });
    }

    fn heartbeat(&self, to: NodeId, member_epoch: i32) -> Effect {
        let Application { member_id, config, .. } = &self.application;
        let is_full = member_epoch == 0 || self.needs_full_heartbeat;
        let request = ShareGroupHeartbeatRequest {
            group_id: config.group.clone(),
            member_id: member_id.clone(),
            member_epoch,
            subscribed_topic_names: is_full.then(|| config.topics.clone()),
            ..ShareGroupHeartbeatRequest::default()
        };
        let (version, timeout) = (HEARTBEAT_VERSION, REQUEST_TIMEOUT);
        Effect::Send { to, version, body: request.into(), timeout }
    }

    /// Handles the response of `kind` from a node, or the failure of its request.
    pub(super) fn on_response(
        &mut self,
        (from, kind): (NodeId, MessageKind),
        reply: Option<ResponseBody>,
        now: Instant,
    ) -> Vec<Effect> {
        match (kind, reply) {
            (MessageKind::Response(ApiKey::ShareFetch | ApiKey::ShareAcknowledge), reply) => {
                let session = self.sessions.get_mut(&from);
                let moved = session.map(|it| it.on_response(reply, now, &mut self.application));
                for (key, leader, epoch) in moved.into_iter().flatten() {
                    self.on_leader_lost(key, leader, epoch);
                }
            }
            (MessageKind::Response(ApiKey::Metadata), reply) => {
                self.metadata_due = Some(now + self.application.config.metadata_max_age);
                if let Some(ResponseBody::Metadata(response)) = reply {
                    self.leaders.values_mut().for_each(|view| _ = view.learn(&response));
                }
            }
            (_, Some(ResponseBody::FindCoordinator(response))) => {
                self.coordinator = requests::found(&response);
                let backoff = self.coordinator.map_or(RETRY_BACKOFF, |_| Duration::ZERO);
                self.heartbeat_due = Some(now + backoff);
            }
            (_, Some(ResponseBody::ShareGroupHeartbeat(response))) => {
                self.heartbeat_due = Some(now + self.on_heartbeat(response));
            }
            _ => {
                (self.coordinator, self.needs_full_heartbeat) = (None, true);
                self.heartbeat_due = Some(now + RETRY_BACKOFF);
            }
        }
        self.on_wake(now)
    }

    /// Follows the leader in an error response if it is newer, and otherwise requests metadata.
    fn on_leader_lost(&mut self, key: PartitionKey, leader: NodeId, epoch: LeaderEpoch) {
        let Some(view) = self.leaders.get_mut(&key) else { return };
        if epoch > view.epoch && self.nodes.contains(&leader) {
            (view.leader, view.epoch) = (Some(leader), epoch);
        } else {
            view.forget();
        }
    }

    /// Returns the time until the next heartbeat.
    fn on_heartbeat(&mut self, response: ShareGroupHeartbeatResponse) -> Duration {
        let error = ErrorCode::from_code(response.error_code);
        self.needs_full_heartbeat = error != ErrorCode::None;
        match error {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                if let Some(assignment) = response.assignment {
                    self.assigned.clear();
                    for topic in assignment.topic_partitions {
                        self.assigned
                            .extend(topic.partitions.iter().map(|at| (topic.topic_id, *at)));
                    }
                }
                return Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64);
            }
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                self.epoch = 0;
                self.assigned.clear();
            }
            _ => {}
        }
        self.application.last_error = error;
        RETRY_BACKOFF
    }
}

impl Simulation {
    /// Starts a share consumer and returns its client id. Its topics must exist, and its group is
    /// checked only after [`Simulation::create_share_group`].
    pub fn add_share_consumer(&mut self, config: ShareConsumerConfig) -> u32 {
        let (id, now) = (self.clients.len() as u32 + 1, self.now());
        let view = |partition: TopicIdPartition| {
            let key = (partition.topic_id, partition.topic_partition.partition);
            (key, LeaderView::new(partition, &self.node_ids, 0))
        };
        let partitions = config.topics.iter().flat_map(|topic| self.partition_ids(topic));
        let brokers = self.nodes.values().filter(|node| node.is_broker());
        let consumer = SimShareConsumer {
            phase: Phase::Running,
            nodes: brokers.map(|node| node.id).collect(),
            next_node: id as usize,
            coordinator: None,
            epoch: 0,
            needs_full_heartbeat: false,
            heartbeat_due: Some(now),
            metadata_due: Some(now),
            wakes_at: Some(now),
            leaders: partitions.map(view).collect(),
            assigned: BTreeSet::new(),
            sessions: BTreeMap::new(),
            application: Application {
                member_id: format!("member-{id}"),
                random: SimRandom::new(self.setup.seed ^ u64::from(id) << 40),
                config,
                last_error: ErrorCode::None,
            },
        };
        self.clients.insert(id, Client::ShareConsumer(Box::new(consumer)));
        self.schedule(now, WorldEvent::ClientTimer { client: id });
        id
    }

    /// Kills a share consumer. Unlike [`Simulation::hang`], this closes its connections.
    pub fn crash_share_consumer(&mut self, id: u32) {
        self.hang(id);
        self.close_share_connections(id);
    }
}
