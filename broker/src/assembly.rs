//! Builds a node's state machines from its [`BrokerConfig`].
//!
//! The real host and the simulator both start their nodes here, so a key means the same in each.
//! They supply only what no key determines: the disk, the links, the ids and the randomness.

use std::sync::Arc;

use controller::config::ConfigError;
use controller::node::{ControllerEndpoint, NodeConfig};
use controller::quorum::QuorumConfig;
use controller::state::ControllerConfig;
use controller::voters::VoterEndpoint;
use fetcher::FetcherConfig;
use protocol::{BrokerEpoch, Uuid};

use crate::config::{BrokerConfig, Endpoint};
use crate::core::host::Host;
use crate::core::lifecycle::{AdvertisedListener, BrokerLifecycle, LifecycleConfig};
use crate::core::log_manager::{OpenReplicas, StartupError, previous_broker_epoch};
use crate::core::replica_manager::{ReplicaManager, ReplicaManagerConfig};
use crate::core::{Broker, HandlerConfig};

/// Recovers the logs and returns a broker that has yet to register as `incarnation`.
///
/// # Errors
/// The log directories cannot be used.
pub fn open_broker(
    config: &BrokerConfig,
    cluster_id: &str,
    host: Host,
    logs: OpenReplicas<'_>,
    advertised: Vec<Endpoint>,
    incarnation: Uuid,
    seed: u64,
) -> Result<Arc<Broker>, StartupError> {
    let previous_broker_epoch = previous_broker_epoch(&logs.dirs);
    let replicas = ReplicaManager::open(logs, replica_manager_config(config, seed), host.clone())?;
    let listeners = advertised.into_iter().map(|endpoint| AdvertisedListener {
        name: endpoint.listener,
        host: endpoint.host,
        port: endpoint.port,
        security_protocol: endpoint.protocol.code(),
    });
    let is_intact = replicas.logs().are_logs_intact();
    let lifecycle = LifecycleConfig {
        node: config.node_id,
        cluster_id: cluster_id.to_owned(),
        incarnation,
        listeners: listeners.collect(),
        rack: config.rack.clone(),
        log_dirs: replicas.logs().online_dirs(),
        dir_failure_timeout: config.log.dir_failure_timeout,
        heartbeat_interval: config.liveness.heartbeat_interval,
        session_timeout: config.liveness.session_timeout,
        previous_broker_epoch: if is_intact { previous_broker_epoch } else { BrokerEpoch::NONE },
        intact_incarnations: replicas.logs().begin_incarnation(incarnation, is_intact),
    };
    let lifecycle = BrokerLifecycle::new(lifecycle, host.clone());
    Ok(Broker::new(cluster_id.to_owned(), handler_config(config), host, replicas, lifecycle))
}

fn replica_manager_config(config: &BrokerConfig, seed: u64) -> ReplicaManagerConfig {
    ReplicaManagerConfig {
        replication_quota_window: config.replication_quota_window,
        node: config.node_id,
        replica_lag_time_max: config.replication.lag_time_max,
        fetch_max_bytes: config.fetch.max_bytes,
        high_watermark_checkpoint_interval: config.replication.high_watermark_checkpoint_interval,
        recovery_point_checkpoint_interval: config.log.recovery_point_checkpoint_interval,
        log_start_checkpoint_interval: config.log.start_offset_checkpoint_interval,
        retention_check_interval: config.log.retention_check_interval,
        rack_aware_selector: config
            .replication
            .selector_class
            .as_deref()
            .is_some_and(|class| class.ends_with("RackAwareReplicaSelector")),
        static_configs: Arc::new(config.properties.clone()),
        fetch_session_slots: config.fetch.session_cache_slots,
        seed,
    }
}

fn handler_config(config: &BrokerConfig) -> HandlerConfig {
    HandlerConfig {
        auto_create_topics: config.topics.auto_create,
        num_partitions: config.topics.partitions,
        default_replication_factor: config.topics.replication_factor,
        offsets_topic_partitions: config.topics.offsets_partitions,
        offsets_topic_replication_factor: config.topics.offsets_replication_factor,
        transaction_topic_partitions: config.topics.transaction_state_partitions,
        transaction_topic_replication_factor: config.topics.transaction_state_replication_factor,
        max_request_partitions: config.fetch.max_partitions_per_page,
        quota_window: config.quota_window,
        groups: config.groups.clone(),
        transactions: config.transactions.clone(),
        request_timeout: config.liveness.request_timeout,
    }
}

/// The settings of the broker's replica fetchers.
pub fn fetcher_config(config: &BrokerConfig) -> FetcherConfig {
    FetcherConfig {
        replica_id: config.node_id,
        max_wait: config.replication.fetch_wait_max,
        min_bytes: config.replication.fetch_min_bytes,
        response_max_bytes: config.replication.fetch_response_max_bytes,
        partition_max_bytes: config.replication.fetch_max_bytes,
        backoff: config.replication.fetch_backoff,
    }
}

/// The settings of the node's controller. `directory_id` is that of the metadata log's directory.
///
/// # Errors
/// A value that only the controller reads is invalid.
pub fn controller_config(
    config: &BrokerConfig,
    cluster_id: &str,
    directory_id: Uuid,
    seed: u64,
) -> Result<NodeConfig, ConfigError> {
    let quorum = QuorumConfig { seed, directory_id, ..quorum_config(config) };
    let state =
        ControllerConfig::from_properties(cluster_id, config.node_id, seed, &config.properties)?;
    let listener = config.listeners.controller.first().map_or("", |own| &own.listener);
    let endpoints = config.quorum.voters.iter().map(|voter| ControllerEndpoint {
        node_id: voter.id,
        endpoint: VoterEndpoint {
            listener: listener.to_owned(),
            host: voter.address.host.clone(),
            port: voter.address.port,
        },
    });
    Ok(NodeConfig {
        snapshot_bytes: config.quorum.snapshot_after_bytes,
        endpoints: endpoints.collect(),
        ..NodeConfig::new(quorum, state)
    })
}

pub(crate) fn quorum_config(config: &BrokerConfig) -> QuorumConfig {
    let voters = config.quorum.voters.iter().map(|voter| voter.id);
    QuorumConfig {
        election_timeout: config.quorum.election_timeout,
        fetch_timeout: config.quorum.fetch_timeout,
        is_dynamic: !config.quorum.bootstrap_servers.is_empty(),
        ..QuorumConfig::new(config.node_id, voters.collect())
    }
}
