//! A single-partition cluster driven step by step. Every message is a value that a test can delay
//! or drop. The harness follows the host contract in the crate docs.

mod controller;
mod log;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicPartition};
use replication::partition::FetchReader;
use replication::trace::{Event, Why};
use replication::truncation::{
    FetchOutcome, FetchPoint, FetchResponseStep, FollowerLog, OutOfRangeRecovery,
    decide_truncation, on_fetch_response,
};
use replication::{
    AlterPartitionResponse, BrokerMetadata, BrokerStatus, Effects, EpochEndOffset, FetchIsolation,
    FollowerFetch, Instant, IsrProposal, PartitionSettings, PartitionState, RoleChange,
};

pub use controller::Controller;
pub use log::{Record, TestLog};

pub fn seconds(seconds: u64) -> Instant {
    Instant(Duration::from_secs(seconds))
}

pub fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// One node's copy of the broker metadata.
#[derive(Clone, Debug, Default)]
pub struct MetadataCache {
    pub local_epoch: i64,
    pub brokers: BTreeMap<i32, BrokerStatus>,
}

impl BrokerMetadata for MetadataCache {
    fn broker(&self, id: NodeId) -> Option<BrokerStatus> {
        self.brokers.get(&id.get()).copied()
    }
    fn local_epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.local_epoch)
    }
}

#[derive(Clone, Debug)]
pub struct Node {
    pub state: PartitionState,
    pub log: TestLog,
    pub metadata: MetadataCache,
    /// Proposals not yet sent to the controller.
    pub outbox: Vec<IsrProposal>,
    pub events: Vec<Event>,
    /// Whether the fetcher is running.
    pub fetching: bool,
}

impl Node {
    fn fetch_point(&self) -> FetchPoint {
        FetchPoint {
            fetch_offset: Offset(self.log.end()),
            leader_epoch: self.state.leader_epoch(),
            last_fetched_epoch: self.log.epochs.latest_epoch().unwrap_or(LeaderEpoch::NONE),
        }
    }
}

#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub replica: i32,
    pub to: i32,
    pub point: FetchPoint,
    pub log_start: Offset,
    pub broker_epoch: BrokerEpoch,
}

#[derive(Clone, Debug)]
pub struct FetchReply {
    pub error: ErrorCode,
    pub diverging: Option<EpochEndOffset>,
    pub records: Vec<Record>,
    pub high_watermark: Offset,
    pub log_start: Offset,
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub nodes: BTreeMap<i32, Node>,
    pub controller: Controller,
    pub settings: PartitionSettings,
    pub now: Instant,
}

impl Cluster {
    /// Nodes 1 to `count` with empty logs, all in the ISR, node 1 leading at epoch 1.
    pub fn new(count: i32, min_isr: usize) -> Self {
        let settings =
            PartitionSettings { min_insync_replicas: min_isr, ..PartitionSettings::default() };
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            controller: Controller::new(count),
            settings,
            now: seconds(100),
        };
        for id in 1..=count {
            cluster.open(id, TestLog::default(), None);
        }
        cluster.publish_all();
        cluster
    }

    /// Starts node `id` with the given log and high watermark checkpoint.
    pub fn open(&mut self, id: i32, mut log: TestLog, checkpoint: Option<i64>) {
        log.recover();
        let state = PartitionState::new(
            NodeId(id),
            partition(),
            self.settings,
            &log.facts(),
            checkpoint.map(Offset),
        );
        let node = Node {
            state,
            log,
            metadata: MetadataCache::default(),
            outbox: Vec::new(),
            events: Vec::new(),
            fetching: false,
        };
        self.nodes.insert(id, node);
    }

    /// Restarts node `id` with its existing log and the given high watermark checkpoint.
    pub fn restart(&mut self, id: i32, checkpoint: i64) {
        let log = self.node(id).log.clone();
        self.open(id, log, Some(checkpoint));
    }

    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }

    pub fn node_mut(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the cluster")
    }

    pub fn high_watermark(&self, id: i32) -> i64 {
        self.node(id).state.high_watermark().offset.get()
    }

    pub fn log_end(&self, id: i32) -> i64 {
        self.node(id).log.end()
    }

    /// Delivers the controller's current metadata to node `id`.
    pub fn publish(&mut self, id: i32) -> RoleChange {
        let registration = self.controller.registration();
        let brokers = self.controller.brokers.clone();
        let now = self.now;
        let node = self.node_mut(id);
        node.metadata.local_epoch = brokers[&id].epoch.get();
        node.metadata.brokers = brokers;
        let facts = node.log.facts();
        let (change, effects) =
            node.state.on_metadata_change(&registration, &facts, &node.metadata, now);
        match change {
            RoleChange::Leader { .. } | RoleChange::NotReplica => node.fetching = false,
            RoleChange::Follower { restart_fetcher: true } => {
                node.fetching = registration.leader != NodeId::NONE;
            }
            _ => {}
        }
        self.perform(id, effects);
        change
    }

    pub fn publish_all(&mut self) {
        let ids: Vec<i32> = self.nodes.keys().copied().collect();
        for id in ids {
            self.publish(id);
        }
    }

    pub fn perform(&mut self, id: i32, effects: Effects) {
        let node = self.node_mut(id);
        if let Some(entry) = effects.assign_epoch {
            node.log.epochs.assign(entry.epoch, entry.start_offset);
        }
        if let Some(start) = effects.raise_log_start {
            node.log.raise_start(start.get());
        }
        node.outbox.extend(effects.propose);
        node.outbox.extend(effects.propose_again);
        node.events.extend(effects.events);
    }

    /// Appends records of `values` at the leader `id`.
    pub fn produce(&mut self, id: i32, values: &[u32]) {
        let now = self.now;
        let node = self.node_mut(id);
        assert!(node.state.is_leader(), "node {id} does not lead");
        let epoch = node.state.leader_epoch().get();
        for value in values {
            node.log.append(Record { epoch, value: *value });
        }
        let facts = node.log.facts();
        let effects = node.state.on_leader_append(&facts, &node.metadata, now);
        self.perform(id, effects);
    }

    /// Builds the next fetch request of follower `id`.
    pub fn request(&self, id: i32) -> FetchRequest {
        let node = self.node(id);
        FetchRequest {
            replica: id,
            to: node.state.leader().get(),
            point: node.fetch_point(),
            log_start: Offset(node.log.start),
            broker_epoch: BrokerEpoch(node.metadata.local_epoch),
        }
    }

    /// Serves a fetch on the leader, in the order required by the crate docs.
    pub fn serve(&mut self, request: &FetchRequest) -> FetchReply {
        let at = self.now;
        let node = self.node_mut(request.to);
        let rejected = |error: replication::PartitionError| FetchReply {
            error: error.code(),
            diverging: None,
            records: Vec::new(),
            high_watermark: Offset::NONE,
            log_start: Offset::NONE,
        };
        let reader = FetchReader::Replica(NodeId(request.replica));
        if let Err(error) = node.state.check_fetch(reader, request.point.leader_epoch) {
            return rejected(error);
        }
        let facts = node.log.facts();
        let offset = request.point.fetch_offset;
        let high_watermark = node.state.high_watermark().offset;
        let reply = |diverging, records| FetchReply {
            error: ErrorCode::None,
            diverging,
            records,
            high_watermark,
            log_start: facts.log_start,
        };
        match node.state.check_fetch_offset(
            &node.log.epochs,
            &facts,
            Some(request.point.last_fetched_epoch),
            offset,
        ) {
            Err(error) => return rejected(error),
            Ok(Some(diverging)) => return reply(Some(diverging), Vec::new()),
            Ok(None) => {}
        }
        let limit = node.state.last_fetchable_offset(FetchIsolation::LogEnd, &facts);
        let records = node.log.read(offset.get(), limit.offset.get());
        let fetch = FollowerFetch {
            fetch_offset: offset.into(),
            log_start_offset: request.log_start,
            leader_log_end: facts.log_end.offset,
            broker_epoch: request.broker_epoch,
            at,
        };
        let result =
            node.state.on_follower_fetch(NodeId(request.replica), &fetch, &facts, &node.metadata);
        match result {
            Err(error) => rejected(error),
            Ok(effects) => {
                self.perform(request.to, effects);
                reply(None, records)
            }
        }
    }

    /// Applies a fetch response on the follower.
    pub fn apply(&mut self, request: &FetchRequest, reply: &FetchReply) -> FetchResponseStep {
        let id = request.replica;
        let node = self.node_mut(id);
        let current = node.fetching.then(|| node.fetch_point());
        let log = FollowerLog {
            epochs: &node.log.epochs,
            log_end: Offset(node.log.end()),
            high_watermark: node.state.high_watermark().offset,
        };
        let result = FetchOutcome { error: reply.error, diverging: reply.diverging };
        let truncation = |diverging| Ok::<_, Infallible>(decide_truncation(diverging, &log));
        let Ok(step) = on_fetch_response(request.point, current, &result, truncation);
        let mut effects = Effects::default();
        match step {
            FetchResponseStep::Drop | FetchResponseStep::BackOff => {}
            FetchResponseStep::StopUntilMetadata => node.fetching = false,
            FetchResponseStep::Truncate(truncation) => {
                node.log.truncate_to(truncation.to.get());
                effects = node.state.on_truncated(&node.log.facts(), Why::CommonEpochEnd);
            }
            FetchResponseStep::ResolveOutOfRange => {
                let leader = request.to;
                self.resolve_out_of_range(id, leader);
            }
            FetchResponseStep::Append => {
                for record in &reply.records {
                    node.log.append(*record);
                }
                effects = node
                    .state
                    .on_fetch_response(
                        request.point.leader_epoch,
                        reply.high_watermark,
                        reply.log_start,
                        &node.log.facts(),
                    )
                    .expect("a current response");
            }
        }
        self.perform(id, effects);
        step
    }

    fn resolve_out_of_range(&mut self, id: i32, leader: i32) {
        let leader_log = self.node(leader).log.clone();
        let node = self.node_mut(id);
        let log_end = Offset(node.log.end());
        let mut step = OutOfRangeRecovery::FIRST;
        loop {
            step = match step {
                OutOfRangeRecovery::QueryLatest => {
                    OutOfRangeRecovery::on_leader_latest(Offset(leader_log.end()), log_end)
                }
                OutOfRangeRecovery::QueryEarliest => {
                    OutOfRangeRecovery::on_leader_earliest(Offset(leader_log.start), log_end)
                }
                OutOfRangeRecovery::TruncateTo(to) => {
                    node.log.truncate_to(to.get());
                    break;
                }
                OutOfRangeRecovery::StartAt(start) => {
                    node.log.start_at(start.get());
                    break;
                }
                OutOfRangeRecovery::FetchFrom(_) => break,
                other => panic!("unknown step {other:?}"),
            };
        }
        let effects = node.state.on_truncated(&node.log.facts(), Why::BelowLeaderLogStart);
        self.perform(id, effects);
    }

    /// Runs one fetch round trip between follower `id` and the leader in its metadata.
    pub fn fetch(&mut self, id: i32) -> FetchResponseStep {
        let request = self.request(id);
        let reply = self.serve(&request);
        self.apply(&request, &reply)
    }

    /// Fetches often enough for the follower to catch up.
    pub fn catch_up(&mut self, id: i32) {
        for _ in 0..20 {
            self.fetch(id);
        }
    }

    /// Delivers `response` to the leader `id` for the proposal it sent.
    pub fn respond(&mut self, id: i32, sent: &IsrProposal, response: &AlterPartitionResponse) {
        let now = self.now;
        let node = self.node_mut(id);
        let facts = node.log.facts();
        let effects =
            node.state.on_alter_partition_response(sent, response, &facts, &node.metadata, now);
        self.perform(id, effects);
    }

    /// Sends all proposals of node `id` to the controller and delivers the responses.
    pub fn settle(&mut self, id: i32) {
        for proposal in std::mem::take(&mut self.node_mut(id).outbox) {
            let response = self.controller.alter_partition(id, &proposal);
            self.respond(id, &proposal, &response);
        }
    }

    /// Runs the leader's lag check.
    pub fn check_lag(&mut self, id: i32) {
        let now = self.now;
        let node = self.node_mut(id);
        let facts = node.log.facts();
        let effects = node.state.maybe_shrink_isr(&facts, &node.metadata, now);
        self.perform(id, effects);
    }

    /// Makes `id` lag until the leader removes it from the ISR.
    pub fn shrink_away(&mut self, leader: i32, id: i32) {
        let value = 90_000 + id as u32;
        self.produce(leader, &[value]);
        let others: Vec<i32> =
            self.nodes.keys().copied().filter(|other| *other != leader && *other != id).collect();
        self.now = self.now + Duration::from_secs(31);
        for other in others {
            self.catch_up(other);
        }
        self.check_lag(leader);
        self.settle(leader);
    }

    /// Advances the clock.
    pub fn advance_time(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }
}
