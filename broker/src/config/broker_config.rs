//! The typed configuration of a node, grouped by component. Each field names its Kafka key.
//!
//! A field for a key that the catalogue marks as having no effect is parsed but unused.
//!
//! Topic defaults such as `log.retention.ms` are not fields. They are resolved from
//! [`BrokerConfig::properties`] by [`controller::config::ConfigLayers`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller::config::Redacted;
use protocol::NodeId;
use replication::quota::QuotaWindow;

#[cfg(feature = "host")]
use super::authentication::{self, AuthenticationConfig};
use super::endpoint::{Endpoint, HostAndPort, Voter};
use super::listeners::ListenersConfig;
use super::network::{self, ListenerAddress, NetworkSettings, buffer_bytes};
use super::observability::{self, ObservabilityConfig};
use super::reader::Reader;
#[cfg(feature = "host")]
use super::report::ConfigErrors;
use super::roles::{self, Roles};
use crate::core::coordinators::groups::GroupConfig;
use crate::core::coordinators::transactions::TransactionSettings;

/// The metadata quorum, `controller.quorum.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// `controller.quorum.voters`.
    pub voters: Vec<Voter>,
    /// `controller.quorum.bootstrap.servers`, which brokers use to discover controllers. On a
    /// controller it makes the quorum dynamic (KIP-853), and `voters` lists only the initial
    /// voters.
    pub bootstrap_servers: Vec<HostAndPort>,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`: time without leader contact before an election.
    pub fetch_timeout: Duration,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max: Duration,
    /// `controller.quorum.append.linger.ms`.
    pub append_linger: Duration,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff: Duration,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_after_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`.
    pub snapshot_interval: Duration,
    /// `metadata.max.idle.interval.ms`.
    pub max_idle_interval: Duration,
}

/// Broker heartbeats, sessions, shutdown and leader rebalancing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LivenessConfig {
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`: time without a heartbeat before a broker is fenced.
    pub session_timeout: Duration,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout: Duration,
    /// `controlled.shutdown.enable`.
    pub controlled_shutdown: bool,
    /// `request.timeout.ms`: for requests between nodes.
    pub request_timeout: Duration,
    /// `auto.leader.rebalance.enable`.
    pub auto_leader_rebalance: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub leader_imbalance_check_interval: Duration,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_election_interval: Duration,
}

/// Replication settings, `replica.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `num.replica.fetchers`, for each leader.
    pub fetchers: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max: Duration,
    /// `replica.fetch.min.bytes`.
    pub fetch_min_bytes: i32,
    /// `replica.fetch.max.bytes`, for each partition.
    pub fetch_max_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub fetch_response_max_bytes: i32,
    /// `replica.fetch.wait.max.ms`.
    pub fetch_wait_max: Duration,
    /// `replica.fetch.backoff.ms`.
    pub fetch_backoff: Duration,
    /// `replica.socket.timeout.ms`.
    pub socket_timeout: Duration,
    /// `replica.socket.receive.buffer.bytes` if set; otherwise the OS default applies.
    pub socket_receive_buffer_bytes: Option<usize>,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval: Duration,
    /// `replica.selector.class`. `None` means consumers always read from the leader.
    pub selector_class: Option<String>,
}

/// Fetch handling and purgatories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchConfig {
    /// `fetch.max.bytes`: the size limit of a fetch response.
    pub max_bytes: i32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub session_cache_slots: usize,
    /// `fetch.purgatory.purge.interval.requests`.
    pub purge_interval_requests: usize,
    /// `producer.purgatory.purge.interval.requests`.
    pub produce_purge_interval_requests: usize,
    /// `delete.records.purgatory.purge.interval.requests`.
    pub delete_records_purge_interval_requests: usize,
    /// `max.request.partition.size.limit`: partitions in one DescribeTopicPartitions page.
    pub max_partitions_per_page: i32,
}

/// Node-wide log settings. Per-topic settings are topic configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `log.dirs`, or `log.dir` where that is not set.
    pub dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, or the first of the log directories.
    pub metadata_dir: PathBuf,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `log.initial.task.delay.ms`.
    pub initial_task_delay: Duration,
    /// `log.flush.scheduler.interval.ms`.
    pub flush_scheduler_interval: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval: Duration,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub start_offset_checkpoint_interval: Duration,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads_per_dir: usize,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration: Duration,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_id_expiration_check_interval: Duration,
    /// `log.dir.failure.timeout.ms`.
    pub dir_failure_timeout: Duration,
}

/// Defaults for new topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicCreationConfig {
    /// `auto.create.topics.enable`.
    pub auto_create: bool,
    /// `delete.topic.enable`.
    pub delete_enabled: bool,
    /// `num.partitions`.
    pub partitions: i32,
    /// `default.replication.factor`.
    pub replication_factor: i16,
    /// `offsets.topic.num.partitions`.
    pub offsets_partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub offsets_replication_factor: i16,
    /// `transaction.state.log.num.partitions`.
    pub transaction_state_partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub transaction_state_replication_factor: i16,
}

/// The configuration of one node.
#[derive(Clone, PartialEq, Eq)]
pub struct BrokerConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// `process.roles`.
    pub roles: Roles,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The listeners.
    pub listeners: ListenersConfig,
    /// The metadata quorum.
    pub quorum: QuorumConfig,
    /// Heartbeats, sessions, shutdown.
    pub liveness: LivenessConfig,
    /// Replication.
    pub replication: ReplicationConfig,
    /// Fetch handling and purgatories.
    pub fetch: FetchConfig,
    /// Log directories and maintenance.
    pub log: LogConfig,
    /// Defaults for new topics.
    pub topics: TopicCreationConfig,
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub quota_window: QuotaWindow,
    /// `replication.quota.window.num` and `replication.quota.window.size.seconds`.
    pub replication_quota_window: QuotaWindow,
    /// The group coordinator.
    pub groups: GroupConfig,
    /// The transaction coordinator.
    pub transactions: TransactionSettings,
    /// Sockets.
    pub network: NetworkSettings,
    /// Read it with [`BrokerConfig::observability`].
    pub seeing: ObservabilityConfig,
    /// `highwater.kernel.tls.enable`: whether listeners use kernel TLS when it is available.
    pub kernel_tls: bool,
    /// `num.network.threads`.
    pub network_threads: usize,
    /// `num.io.threads`.
    pub io_threads: usize,
    /// The merged raw settings: the static layer for DescribeConfigs and topic defaults.
    pub properties: BTreeMap<String, String>,
}

impl fmt::Debug for BrokerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerConfig")
            .field("node_id", &self.node_id)
            .field("roles", &self.roles)
            .field("rack", &self.rack)
            .field("listeners", &self.listeners)
            .field("quorum", &self.quorum)
            .field("liveness", &self.liveness)
            .field("replication", &self.replication)
            .field("fetch", &self.fetch)
            .field("log", &self.log)
            .field("topics", &self.topics)
            .field("quota_window", &self.quota_window)
            .field("replication_quota_window", &self.replication_quota_window)
            .field("groups", &self.groups)
            .field("transactions", &self.transactions)
            .field("network", &self.network)
            .field("observability", self.observability())
            .field("kernel_tls", &self.kernel_tls)
            .field("network_threads", &self.network_threads)
            .field("io_threads", &self.io_threads)
            .field("properties", &Redacted(&self.properties))
            .finish()
    }
}

impl BrokerConfig {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        properties: BTreeMap<String, String>,
    ) -> BrokerConfig {
        let roles = roles::read(reader);
        BrokerConfig {
            node_id: read_node_id(reader),
            roles,
            rack: reader.text("broker.rack"),
            listeners: ListenersConfig::read(reader, roles),
            quorum: read_quorum(reader),
            liveness: read_liveness(reader),
            replication: read_replication(reader),
            fetch: read_fetch(reader),
            log: read_log(reader),
            topics: read_topics(reader),
            replication_quota_window: QuotaWindow {
                samples: reader.int("replication.quota.window.num").unsigned_abs(),
                length: reader.seconds("replication.quota.window.size.seconds"),
            },
            quota_window: QuotaWindow {
                samples: reader.int("quota.window.num").unsigned_abs(),
                length: reader.seconds("quota.window.size.seconds"),
            },
            groups: super::groups::read(reader),
            transactions: super::transactions::read(reader),
            network: network::read(reader),
            seeing: observability::read(reader),
            kernel_tls: reader.flag("highwater.kernel.tls.enable"),
            network_threads: reader.size("num.network.threads"),
            io_threads: reader.size("num.io.threads"),
            properties,
        }
    }

    /// Metrics, the request log and the trace file.
    pub fn observability(&self) -> &ObservabilityConfig {
        &self.seeing
    }

    /// `queued.max.request.bytes`, or `None` for no limit.
    pub fn queued_max_request_bytes(&self) -> Option<usize> {
        let bytes = Reader::new(&self.properties).optional_size("queued.max.request.bytes");
        bytes.filter(|bytes| *bytes > 0)
    }

    /// Reads the authentication settings. Fails only if a file has changed since validation.
    #[cfg(feature = "host")]
    pub(crate) fn authentication(&self) -> Result<AuthenticationConfig, ConfigErrors> {
        let mut reader = Reader::new(&self.properties);
        reader.errors.clear();
        let config = authentication::read(&mut reader, &self.listeners);
        if reader.errors.is_empty() { Ok(config) } else { Err(ConfigErrors(reader.errors)) }
    }

    /// The bind addresses of the broker's listeners.
    pub fn listener_addresses(&self) -> Vec<ListenerAddress> {
        let several = self.listeners.broker.len() > 1;
        let address = |endpoint: &Endpoint| ListenerAddress {
            name: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            is_protected: several && endpoint.listener == self.listeners.inter_broker_name,
        };
        self.listeners.broker.iter().map(address).collect()
    }
}

fn read_node_id(reader: &mut Reader<'_>) -> NodeId {
    let node_id = reader.int("node.id");
    let broker_id = reader.int("broker.id");
    if reader.is_set("broker.id") && broker_id != node_id {
        reader.conflict(format!(
            "node.id ({node_id}) and broker.id ({broker_id}) must be equal if both are set"
        ));
    }
    NodeId(node_id)
}

fn read_quorum(reader: &mut Reader<'_>) -> QuorumConfig {
    let mut voters = Vec::new();
    for text in reader.list("controller.quorum.voters") {
        match Voter::parse(&text) {
            Some(voter) => voters.push(voter),
            None => {
                reader.reject("controller.quorum.voters", text, "each voter must be id@host:port")
            }
        }
    }
    let mut bootstrap_servers = Vec::new();
    for text in reader.list("controller.quorum.bootstrap.servers") {
        match HostAndPort::parse(&text).filter(|address| !address.host.is_empty()) {
            Some(address) => bootstrap_servers.push(address),
            None => reader.reject(
                "controller.quorum.bootstrap.servers",
                text,
                "each server must be host:port",
            ),
        }
    }
    QuorumConfig {
        voters,
        bootstrap_servers,
        election_timeout: reader.millis("controller.quorum.election.timeout.ms"),
        fetch_timeout: reader.millis("controller.quorum.fetch.timeout.ms"),
        election_backoff_max: reader.millis("controller.quorum.election.backoff.max.ms"),
        append_linger: reader.millis("controller.quorum.append.linger.ms"),
        request_timeout: reader.millis("controller.quorum.request.timeout.ms"),
        retry_backoff: reader.millis("controller.quorum.retry.backoff.ms"),
        snapshot_after_bytes: reader.size("metadata.log.max.record.bytes.between.snapshots") as u64,
        snapshot_interval: reader.millis("metadata.log.max.snapshot.interval.ms"),
        max_idle_interval: reader.millis("metadata.max.idle.interval.ms"),
    }
}

fn read_liveness(reader: &mut Reader<'_>) -> LivenessConfig {
    LivenessConfig {
        heartbeat_interval: reader.millis("broker.heartbeat.interval.ms"),
        session_timeout: reader.millis("broker.session.timeout.ms"),
        registration_timeout: reader.millis("initial.broker.registration.timeout.ms"),
        controlled_shutdown: reader.flag("controlled.shutdown.enable"),
        request_timeout: reader.millis("request.timeout.ms"),
        auto_leader_rebalance: reader.flag("auto.leader.rebalance.enable"),
        leader_imbalance_check_interval: reader.seconds("leader.imbalance.check.interval.seconds"),
        unclean_election_interval: reader.millis("unclean.leader.election.interval.ms"),
    }
}

fn read_replication(reader: &mut Reader<'_>) -> ReplicationConfig {
    ReplicationConfig {
        fetchers: reader.size("num.replica.fetchers"),
        lag_time_max: reader.millis("replica.lag.time.max.ms"),
        fetch_min_bytes: reader.int("replica.fetch.min.bytes"),
        fetch_max_bytes: reader.int("replica.fetch.max.bytes"),
        fetch_response_max_bytes: reader.int("replica.fetch.response.max.bytes"),
        fetch_wait_max: reader.millis("replica.fetch.wait.max.ms"),
        fetch_backoff: reader.millis("replica.fetch.backoff.ms"),
        socket_timeout: reader.millis("replica.socket.timeout.ms"),
        socket_receive_buffer_bytes: buffer_bytes(reader, "replica.socket.receive.buffer.bytes"),
        high_watermark_checkpoint_interval: reader
            .millis("replica.high.watermark.checkpoint.interval.ms"),
        selector_class: reader.text("replica.selector.class"),
    }
}

fn read_fetch(reader: &mut Reader<'_>) -> FetchConfig {
    FetchConfig {
        max_bytes: reader.int("fetch.max.bytes"),
        session_cache_slots: reader.size("max.incremental.fetch.session.cache.slots"),
        purge_interval_requests: reader.size("fetch.purgatory.purge.interval.requests"),
        produce_purge_interval_requests: reader.size("producer.purgatory.purge.interval.requests"),
        delete_records_purge_interval_requests: reader
            .size("delete.records.purgatory.purge.interval.requests"),
        max_partitions_per_page: reader.int("max.request.partition.size.limit"),
    }
}

fn read_log(reader: &mut Reader<'_>) -> LogConfig {
    let set = reader.list("log.dirs");
    let fallback = reader.list("log.dir");
    let mut dirs: Vec<PathBuf> = Vec::new();
    for dir in if reader.is_set("log.dirs") { set } else { fallback } {
        // As in Kafka, a directory that is listed twice counts once.
        let dir = PathBuf::from(dir);
        if !dirs.iter().any(|known| is_same_dir(known, &dir)) {
            dirs.push(dir);
        }
    }
    let metadata_dir = reader.text("metadata.log.dir").map(PathBuf::from);
    let metadata_dir = metadata_dir
        .map(|dir| dirs.iter().find(|known| is_same_dir(known, &dir)).cloned().unwrap_or(dir));
    LogConfig {
        metadata_dir: metadata_dir.or_else(|| dirs.first().cloned()).unwrap_or_default(),
        dirs,
        retention_check_interval: reader.millis("log.retention.check.interval.ms"),
        initial_task_delay: reader.millis("log.initial.task.delay.ms"),
        flush_scheduler_interval: reader.millis("log.flush.scheduler.interval.ms"),
        recovery_point_checkpoint_interval: reader
            .millis("log.flush.offset.checkpoint.interval.ms"),
        start_offset_checkpoint_interval: reader
            .millis("log.flush.start.offset.checkpoint.interval.ms"),
        recovery_threads_per_dir: reader.size("num.recovery.threads.per.data.dir"),
        producer_id_expiration: reader.millis("producer.id.expiration.ms"),
        producer_id_expiration_check_interval: reader
            .millis("producer.id.expiration.check.interval.ms"),
        dir_failure_timeout: reader.millis("log.dir.failure.timeout.ms"),
    }
}

fn is_same_dir(first: &Path, second: &Path) -> bool {
    let resolved = |dir: &Path| dir.canonicalize().or_else(|_| std::path::absolute(dir)).ok();
    first == second || resolved(first).is_some_and(|first| Some(first) == resolved(second))
}

fn read_topics(reader: &mut Reader<'_>) -> TopicCreationConfig {
    let factor = |number: i32| i16::try_from(number).unwrap_or(i16::MAX);
    TopicCreationConfig {
        auto_create: reader.flag("auto.create.topics.enable"),
        delete_enabled: reader.flag("delete.topic.enable"),
        partitions: reader.int("num.partitions"),
        replication_factor: factor(reader.int("default.replication.factor")),
        offsets_partitions: reader.int("offsets.topic.num.partitions"),
        offsets_replication_factor: factor(reader.int("offsets.topic.replication.factor")),
        transaction_state_partitions: reader.int("transaction.state.log.num.partitions"),
        transaction_state_replication_factor: factor(
            reader.int("transaction.state.log.replication.factor"),
        ),
    }
}
