//! A simulated node: the production broker and controller, plus a disk and quorum storage that
//! survive restarts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use broker::config::Roles;
use broker::core::coordinators::groups::GroupConfig;
use broker::core::coordinators::transactions::TransactionSettings;
use broker::core::host::{ClientIdentity, ControllerReply, Host, NoCertificates};
use broker::core::lifecycle::{AdvertisedListener, BrokerLifecycle, LifecycleConfig};
use broker::core::log_manager::{OpenReplicas, open_dirs, previous_broker_epoch};
use broker::core::replica_manager::{ReplicaManager, ReplicaManagerConfig};
use broker::core::{Broker, BrokerCore, HandlerConfig};
use bytes::Bytes;
use controller::ClusterImage;
use controller::node::{
    ControllerEndpoint, ControllerNode, NodeConfig, NodeSink, Reply, ReplyToken,
};
use controller::quorum::QuorumConfig;
use controller::records::MetadataRecord;
use controller::state::ControllerConfig;
use controller::voters::VoterEndpoint;
use coordinator::ShardConfig;
use coordinator::transactions::TransactionConfig;
use fetcher::FetcherConfig;
use protocol::{LeaderEpoch, NodeId, Offset, RequestBody, Uuid};
use replication::time::{Instant, Now};
use replication::trace::Event;
use storage::{DynDisk, Identity};
use testkit_client::rack_of;

use super::clock::SimClock;
use super::disk::{CrashKind, SimDisk};
use super::disk_jobs::DiskJobs;
use super::links::{Connections, Outbox, SimFetchers, SimTrace};
use super::network::{Address, Envelope, Kind};
use super::quorum_storage::SimQuorumStorage;

/// Name of the simulated brokers' only listener.
pub const LISTENER: &str = "PLAINTEXT";
/// The id of every simulated cluster.
pub const CLUSTER_ID: &str = "simulated-cluster-0001";

/// Timeouts and configuration shared by all nodes.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max: Duration,
    /// `replica.fetch.wait.max.ms`.
    pub replica_fetch_wait_max: Duration,
    /// `replica.fetch.backoff.ms`.
    pub replica_fetch_backoff: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval: Duration,
    /// `controller.quorum.election.timeout.ms`.
    pub quorum_election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub quorum_fetch_timeout: Duration,
    /// Request timeout between nodes, on top of any time a fetch allows the leader to wait.
    pub answer_timeout: Duration,
    /// Batches between metadata snapshots, and batches retained before a snapshot. Small values
    /// force lagging nodes to catch up from a snapshot.
    pub snapshots: Option<(u64, u64)>,
    /// Log directories per broker.
    pub log_dirs: usize,
    /// Give each node its own rack ([`testkit_client::rack_of`]) and enable follower fetching
    /// (KIP-392).
    pub racks: bool,
    /// Nodes 1 to n are the initial voters of a dynamic quorum (KIP-853). With 0, all nodes form a
    /// static quorum.
    pub first_voters: i32,
    /// Server properties for every node: topic defaults and controller settings.
    pub properties: BTreeMap<String, String>,
}

impl Default for NodeSettings {
    /// Kafka's timeouts, scaled down: every virtual second costs CPU time in heartbeats.
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_millis(1800),
            heartbeat_interval: Duration::from_millis(400),
            replica_lag_time_max: Duration::from_millis(3000),
            replica_fetch_wait_max: Duration::from_millis(300),
            replica_fetch_backoff: Duration::from_millis(100),
            high_watermark_checkpoint_interval: Duration::from_millis(1000),
            quorum_election_timeout: Duration::from_millis(400),
            quorum_fetch_timeout: Duration::from_millis(800),
            answer_timeout: Duration::from_millis(1500),
            snapshots: None,
            log_dirs: 1,
            racks: false,
            first_voters: 0,
            properties: BTreeMap::new(),
        }
    }
}

/// A controller request that the broker is waiting for.
pub(super) struct PendingCall {
    pub(super) client: Option<ClientIdentity>,
    pub(super) version: i16,
    pub(super) request: RequestBody,
    pub(super) deadline: Instant,
    pub(super) reply: ControllerReply,
}

/// Selects the controller to send requests to.
#[derive(Debug)]
pub(super) struct Route {
    nodes: Vec<NodeId>,
    leader: Option<(NodeId, i32)>,
    next: usize,
}

impl Route {
    pub(super) fn target(&self) -> NodeId {
        match self.leader {
            Some((leader, _)) => leader,
            None => self.nodes[self.next % self.nodes.len()],
        }
    }

    pub(super) fn learn(&mut self, leader: NodeId, epoch: i32) {
        if self.leader.is_none_or(|(_, known)| epoch >= known) {
            self.leader = Some((leader, epoch));
        }
    }

    pub(super) fn move_on(&mut self, from: NodeId) {
        if self.leader.is_some_and(|(leader, _)| leader == from) {
            self.leader = None;
        }
        let at = self.nodes.iter().position(|node| *node == from).unwrap_or(0);
        self.next = at + 1;
    }
}

/// A metadata read that is waiting for new records.
pub(super) struct ParkedRead {
    pub(super) rpc: u64,
    pub(super) from: Offset,
    pub(super) until: Instant,
}

/// A node's running process.
pub struct RunningNode {
    /// Incarnation number: 1 for the first start, incremented by each restart.
    pub life: u32,
    /// The broker.
    pub broker: Arc<Broker>,
    /// The same broker behind its released, disk-generic type.
    #[doc(hidden)]
    pub core: Arc<BrokerCore<SimDisk>>,
    /// The controller.
    pub controller: ControllerNode<SimQuorumStorage>,
    /// The replica fetchers.
    pub fetchers: Arc<SimFetchers>,
    pub(super) outbox: Outbox,
    pub(super) connections: Connections,
    /// The metadata that the broker has read.
    pub(super) image: ClusterImage,
    pub(super) route: Route,
    pub(super) reading: Option<u64>,
    pub(super) read_again_at: Instant,
    pub(super) calls: BTreeMap<u64, PendingCall>,
    /// Callbacks of requests to other brokers, by RPC id.
    pub(super) peer_calls: BTreeMap<u64, ControllerReply>,
    /// Controller requests to send or retry, with their due times.
    pub(super) call_queue: Vec<(Instant, u64)>,
    /// When the broker's next tick is due.
    pub(super) core_wake: Instant,
    /// The earliest deadline of the broker, fetchers, controller requests and metadata reader.
    pub(super) broker_wake: Instant,
    /// When the node's timer fires.
    pub(super) timer: Option<Instant>,
    /// Caller and RPC id of each request the controller is handling.
    pub(super) serving: BTreeMap<u64, (Address, u64)>,
    pub(super) parked_reads: Vec<ParkedRead>,
    /// Kafka requests received before the broker caught up: sender, RPC id, version and body.
    pub(super) unserved: Vec<(Address, u64, i16, RequestBody)>,
    /// Set once a stalled disk has moved flushes and maintenance out of the tick.
    pub(super) disk_jobs: Option<DiskJobs>,
    pub(super) stopping: bool,
    /// Set once the broker has closed: the deadline for the process to exit.
    pub(super) closed_by: Option<Instant>,
}

/// A running or stopped node.
pub struct SimNode {
    /// The node id.
    pub id: NodeId,
    /// The disk holding the log directories.
    pub disk: SimDisk,
    /// The node's clocks.
    pub clock: SimClock,
    pub(super) roles: Roles,
    pub(super) quorum_storage: SimQuorumStorage,
    pub(super) incarnation: u32,
    /// The last incarnation before the metadata directory was formatted.
    pub(super) formatted_after: u32,
    pub(super) running: Option<RunningNode>,
    pub(super) frozen: bool,
    /// The node is blocked on disk I/O until this time.
    pub(super) busy_until: Instant,
    /// The time that each sync takes, and the number of syncs already accounted for.
    pub(super) sync_latency: Duration,
    pub(super) syncs_seen: u64,
    /// Syncs are slow, or the node is still blocked on one that was.
    pub(super) is_stalled: bool,
    /// A scheduled crash, and the number of log cleaner mutations left before it.
    pub(super) cleaner_crash: Option<(CrashKind, u64)>,
    /// Events received while frozen.
    pub(super) backlog: Vec<super::world::NodeEvent>,
}

impl std::fmt::Debug for SimNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimNode")
            .field("id", &self.id)
            .field("lives", &self.incarnation)
            .finish_non_exhaustive()
    }
}

/// The path of the log directory with zero-based index `at`.
pub fn log_dir(at: usize) -> PathBuf {
    match at {
        0 => PathBuf::from("/data"),
        _ => PathBuf::from(format!("/data{at}")),
    }
}

fn uuid_of(node: NodeId, life: u32, what: u8) -> Uuid {
    let mut bytes = [0x51; 16];
    bytes[0] = what;
    bytes[4..8].copy_from_slice(&node.get().to_be_bytes());
    bytes[8..12].copy_from_slice(&life.to_be_bytes());
    Uuid(bytes)
}

impl SimNode {
    pub(super) fn new(id: NodeId, roles: Roles, clock: SimClock) -> Self {
        Self {
            id,
            roles,
            disk: SimDisk::new(),
            clock,
            quorum_storage: SimQuorumStorage::new(),
            incarnation: 0,
            formatted_after: 0,
            running: None,
            frozen: false,
            busy_until: Instant::ZERO,
            sync_latency: Duration::ZERO,
            syncs_seen: 0,
            is_stalled: false,
            cleaner_crash: None,
            backlog: Vec::new(),
        }
    }

    /// The node's process, if it is running.
    pub fn running(&self) -> Option<&RunningNode> {
        self.running.as_ref()
    }

    /// The voter's directory id, which is also the original id of the first log directory.
    pub fn directory_id(&self) -> Uuid {
        uuid_of(self.id, self.formatted_after, 0xd1)
    }

    /// Whether the node is running and not frozen.
    pub fn is_responsive(&self) -> bool {
        self.running.is_some() && !self.frozen
    }

    pub(super) fn start(
        &mut self,
        settings: &NodeSettings,
        nodes: &[NodeId],
        seed: u64,
        trace: &SimTrace,
    ) -> Result<()> {
        self.incarnation += 1;
        let life = self.incarnation;
        let now = self.clock.read();
        let outbox = Outbox::default();
        let mut fetching = FetcherConfig::new(self.id);
        fetching.max_wait = settings.replica_fetch_wait_max;
        fetching.backoff = settings.replica_fetch_backoff;
        let fetchers = SimFetchers::new(fetching, self.clock.clone(), outbox.clone());
        let wake = outbox.clone();
        let host = Host {
            clock: Arc::new(self.clock.clone()),
            controller: Arc::new(outbox.clone()),
            peers: Arc::new(outbox.clone()),
            fetchers: fetchers.clone(),
            certificates: Arc::new(NoCertificates),
            trace: Arc::new(trace.clone()),
            wake_by: Arc::new(move |at| wake.push(super::links::Action::WakeBy(at))),
        };
        let broker = self.open_broker(settings, host, seed)?;
        fetchers.set_access(&broker.replicas);
        let controller = self.open_controller(settings, nodes, seed, now)?;
        self.running = Some(RunningNode {
            life,
            core: BrokerCore::wrap(broker.clone()),
            broker,
            controller,
            fetchers,
            outbox,
            connections: Connections::default(),
            image: ClusterImage::default(),
            route: Route {
                nodes: nodes.to_vec(),
                leader: None,
                next: self.id.get().unsigned_abs() as usize,
            },
            reading: None,
            read_again_at: now.monotonic,
            calls: BTreeMap::new(),
            peer_calls: BTreeMap::new(),
            call_queue: Vec::new(),
            core_wake: now.monotonic,
            broker_wake: if self.roles.broker { now.monotonic } else { Instant(Duration::MAX) },
            timer: None,
            serving: BTreeMap::new(),
            parked_reads: Vec::new(),
            unserved: Vec::new(),
            disk_jobs: None,
            stopping: false,
            closed_by: None,
        });
        Ok(())
    }

    fn open_broker(&self, settings: &NodeSettings, host: Host, seed: u64) -> Result<Arc<Broker>> {
        let dirs: Vec<PathBuf> = (0..settings.log_dirs).map(log_dir).collect();
        let config = ReplicaManagerConfig {
            replication_quota_window: Default::default(),
            node: self.id,
            replica_lag_time_max: settings.replica_lag_time_max,
            fetch_max_bytes: 50 << 20,
            high_watermark_checkpoint_interval: settings.high_watermark_checkpoint_interval,
            recovery_point_checkpoint_interval: Duration::from_secs(60),
            log_start_checkpoint_interval: Duration::from_secs(60),
            retention_check_interval: Duration::from_secs(300),
            rack_aware_selector: settings.racks,
            static_configs: Arc::new(settings.properties.clone()),
            fetch_session_slots: 1000,
            seed: seed
                ^ (u64::from(self.incarnation) << 32)
                ^ u64::from(self.id.get().unsigned_abs()),
        };
        let identity = Identity { cluster_id: CLUSTER_ID.into(), node_id: self.id };
        let disk = DynDisk::new(self.disk.clone());
        let mut at = 0;
        let dirs = open_dirs(&disk, &dirs, &identity, || {
            at += 1;
            // A directory that is formatted again gets a new id.
            uuid_of(self.id, self.incarnation - 1, 0xd0 + at)
        })?;
        let previous_broker_epoch = previous_broker_epoch(&dirs);
        let open = OpenReplicas { disk: &disk, dirs, recovery_threads: 1 };
        let replicas = ReplicaManager::open(open, config, host.clone())
            .with_context(|| format!("node {} failed to open its log directories", self.id))?;
        let lifecycle = LifecycleConfig {
            node: self.id,
            cluster_id: CLUSTER_ID.into(),
            incarnation: uuid_of(self.id, self.incarnation, 0x1c),
            listeners: vec![AdvertisedListener {
                name: LISTENER.into(),
                host: format!("node{}", self.id),
                port: 9092,
                security_protocol: 0,
            }],
            rack: settings.racks.then(|| rack_of(self.id.get())),
            log_dirs: replicas.logs().online_dirs(),
            dir_failure_timeout: settings.session_timeout * 4,
            heartbeat_interval: settings.heartbeat_interval,
            session_timeout: settings.session_timeout,
            previous_broker_epoch: replicas.logs().confirm_clean_shutdown(previous_broker_epoch),
        };
        let lifecycle = BrokerLifecycle::new(lifecycle, host.clone());
        Ok(Broker::new(CLUSTER_ID.into(), handler_config(settings), host, replicas, lifecycle))
    }

    fn open_controller(
        &self,
        settings: &NodeSettings,
        nodes: &[NodeId],
        seed: u64,
        now: Now,
    ) -> Result<ControllerNode<SimQuorumStorage>> {
        let is_dynamic = settings.first_voters > 0;
        let is_first = |id: &&NodeId| !is_dynamic || id.get() <= settings.first_voters;
        let voters: Vec<NodeId> = nodes.iter().filter(is_first).copied().collect();
        // A future voter starts with an empty voter set.
        let knows = voters.contains(&self.id);
        let mut quorum = QuorumConfig::new(self.id, if knows { voters } else { Vec::new() });
        // A broker-only node has a controller that never runs, and only an observer may lack voters.
        quorum.is_dynamic = is_dynamic || !self.roles.controller;
        quorum.directory_id = if is_dynamic { self.directory_id() } else { Uuid::ZERO };
        quorum.election_timeout = settings.quorum_election_timeout;
        quorum.fetch_timeout = settings.quorum_fetch_timeout;
        quorum.seed = seed;
        let state = ControllerConfig::from_properties(
            CLUSTER_ID,
            self.id,
            seed,
            &controller_properties(settings),
        )?;
        let mut config = NodeConfig::new(quorum, state);
        config.endpoints = nodes.iter().map(|id| controller_endpoint(*id)).collect();
        if let Some((batches, kept)) = settings.snapshots {
            (config.snapshot_batches, config.kept_batches) = (batches, kept);
        }
        ControllerNode::new(config, self.quorum_storage.clone(), now)
            .with_context(|| format!("node {} failed to start its controller", self.id))
    }
}

/// A nominal controller endpoint. Messages are routed by node id.
pub(super) fn controller_endpoint(id: NodeId) -> ControllerEndpoint {
    let endpoint =
        VoterEndpoint { listener: "CONTROLLER".into(), host: format!("node{id}"), port: 9093 };
    ControllerEndpoint { node_id: id, endpoint }
}

fn controller_properties(settings: &NodeSettings) -> BTreeMap<String, String> {
    let mut properties = settings.properties.clone();
    let millis = settings.session_timeout.as_millis().to_string();
    properties.insert("broker.session.timeout.ms".into(), millis);
    properties
}

/// Group timeouts short enough for rebalances to finish within a run.
fn group_config() -> GroupConfig {
    let shard = ShardConfig {
        initial_rebalance_delay: Duration::from_millis(300),
        min_session_timeout: Duration::from_millis(500),
        consumer_session_timeout: Duration::from_millis(1500),
        consumer_min_session_timeout: Duration::from_millis(500),
        consumer_heartbeat_interval: Duration::from_millis(300),
        consumer_min_heartbeat_interval: Duration::from_millis(100),
        consumer_assignment_interval: Duration::from_millis(200),
        ..ShardConfig::default()
    };
    GroupConfig { shard, ..GroupConfig::default() }
}

/// Checks for timed-out transactions often enough to abort them within a run.
fn transaction_settings() -> TransactionSettings {
    let shard = TransactionConfig {
        abort_interval: Duration::from_secs(1),
        ..TransactionConfig::default()
    };
    TransactionSettings { shard, ..TransactionSettings::default() }
}

fn handler_config(settings: &NodeSettings) -> HandlerConfig {
    HandlerConfig {
        auto_create_topics: false,
        num_partitions: 1,
        default_replication_factor: 3,
        offsets_topic_partitions: 1,
        offsets_topic_replication_factor: 3,
        transaction_topic_partitions: 1,
        transaction_topic_replication_factor: 3,
        max_request_partitions: 2000,
        quota_window: Default::default(),
        groups: group_config(),
        transactions: transaction_settings(),
        request_timeout: settings.answer_timeout * 4,
    }
}

/// The outputs of one controller drain, in order.
#[derive(Default)]
pub(super) struct ControllerEffects {
    pub(super) messages: Vec<(NodeId, Bytes)>,
    pub(super) replies: Vec<(ReplyToken, Reply)>,
    pub(super) committed: Vec<(Offset, LeaderEpoch, Vec<MetadataRecord>)>,
    /// Trace events by batch offset. `None` holds those not derived from a batch.
    pub(super) events: BTreeMap<Option<Offset>, Vec<Event>>,
}

impl NodeSink for ControllerEffects {
    fn send(&mut self, to: NodeId, message: Bytes) {
        self.messages.push((to, message));
    }

    fn reply(&mut self, token: ReplyToken, reply: Reply) {
        self.replies.push((token, reply));
    }

    fn committed(&mut self, offset: Offset, epoch: LeaderEpoch, records: &[MetadataRecord]) {
        self.committed.push((offset, epoch, records.to_vec()));
    }

    fn replaced(&mut self, _image: &ClusterImage) {}

    fn events(&mut self, offset: Option<Offset>, _leads: bool, events: Vec<Event>) {
        self.events.entry(offset).or_default().extend(events);
    }

    fn wants_events(&self) -> bool {
        true
    }
}

pub(super) fn raft_envelope(from: NodeId, to: NodeId, message: Bytes) -> Envelope {
    Envelope {
        from: Address::Node(from),
        to: Address::Node(to),
        kind: Kind::Raft,
        payload: super::network::Payload::Raft(message),
    }
}

/// Pending requests hold references to the broker, which would leak it and its directory locks.
impl Drop for RunningNode {
    fn drop(&mut self) {
        self.broker.drop_pending_requests();
        drop(self.outbox.take());
    }
}
