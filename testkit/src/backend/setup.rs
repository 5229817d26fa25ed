//! Starts each backend from a [`ClusterSetup`].

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};

use super::SimBackend;
#[cfg(feature = "host")]
use super::{RealBackend, rack_of};
use crate::invariants::FaultModel;
use crate::model::ClusterSetup;
#[cfg(feature = "host")]
use crate::real::{Cluster, ClusterBuilder, KafkaCluster};
use crate::sim::{NodeSettings, SimConfig, Simulation};

/// Short timeouts, so that a scenario finishes in seconds.
pub(super) const SHORT_TIMEOUTS: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "1500"),
    ("broker.heartbeat.interval.ms", "200"),
    ("replica.lag.time.max.ms", "2000"),
    ("replica.fetch.wait.max.ms", "200"),
    ("replica.fetch.backoff.ms", "50"),
    ("replica.high.watermark.checkpoint.interval.ms", "200"),
    ("controller.quorum.election.timeout.ms", "300"),
    ("controller.quorum.fetch.timeout.ms", "600"),
];
/// Enables fetching from the replica in the consumer's rack.
pub(super) const RACK_AWARE: &[(&str, &str)] =
    &[("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector")];
/// The replication factors that keep groups and transactions from working on fewer than three
/// brokers.
const INTERNAL_TOPIC_KEYS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

impl SimBackend {
    /// Starts a simulated cluster whose invariant checker allows for the faults in `model`.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn from_setup(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<Self> {
        let config = Self::config_for(setup, model, seed)?;
        Self::on(Simulation::with_controllers(config, setup.dedicated_controllers())?)
    }

    /// The simulator's configuration for `setup`, apart from its dedicated controllers.
    ///
    /// # Errors
    /// Fails if a timeout is not a number.
    pub fn config_for(setup: &ClusterSetup, model: FaultModel, seed: u64) -> Result<SimConfig> {
        let mut config = SimConfig::new(seed);
        config.nodes = setup.brokers;
        config.settings.log_dirs = setup.log_dirs;
        config.settings.racks = setup.racks;
        config.model = model;
        for (key, value) in setup.settings() {
            config = configure(config, key, value)?;
        }
        Ok(config)
    }
}

#[cfg(feature = "host")]
impl RealBackend<Cluster> {
    /// Starts a Highwater cluster. `builder` selects how the nodes are run.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn from_setup(setup: &ClusterSetup, builder: ClusterBuilder) -> Result<Self> {
        let mut builder = builder.brokers(setup.brokers).log_dirs(setup.log_dirs);
        if setup.dedicated_controllers() > 0 {
            builder = builder.controllers(setup.dedicated_controllers());
        }
        for (key, value) in real_settings(setup) {
            builder = builder.set(key, value);
        }
        for node in setup.broker_ids().filter(|_| setup.racks) {
            builder = builder.set_on(node, "broker.rack", rack_of(node));
        }
        Self::from_builder(builder)
    }
}

#[cfg(feature = "host")]
impl RealBackend<KafkaCluster> {
    /// Starts an Apache Kafka cluster, with one log directory per broker.
    ///
    /// # Errors
    /// Fails if Kafka or Java is not installed, or the cluster does not start.
    pub fn kafka_from_setup(setup: &ClusterSetup) -> Result<Self> {
        let mut settings: Vec<(&str, &str)> = real_settings(setup).into_iter().collect();
        settings.retain(|(key, _)| !key.starts_with("highwater."));
        Ok(Self::on(KafkaCluster::start_with_controllers(
            &KafkaCluster::script()?,
            setup.brokers,
            setup.dedicated_controllers(),
            setup.racks,
            &settings,
        )?))
    }
}

/// Applies one configuration key to every simulated node.
pub(super) fn configure(mut config: SimConfig, key: &str, value: &str) -> Result<SimConfig> {
    if let Some(timeout) = timeout_of(&mut config.settings, key) {
        let millis = value.parse().with_context(|| format!("invalid {key} {value:?}"))?;
        *timeout = Duration::from_millis(millis);
    }
    Ok(config.set(key, value))
}

/// The field through which the simulator applies a timeout, instead of reading its key.
fn timeout_of<'a>(settings: &'a mut NodeSettings, key: &str) -> Option<&'a mut Duration> {
    Some(match key {
        "broker.session.timeout.ms" => &mut settings.session_timeout,
        "broker.heartbeat.interval.ms" => &mut settings.heartbeat_interval,
        "replica.lag.time.max.ms" => &mut settings.replica_lag_time_max,
        "replica.fetch.wait.max.ms" => &mut settings.replica_fetch_wait_max,
        "replica.fetch.backoff.ms" => &mut settings.replica_fetch_backoff,
        "replica.high.watermark.checkpoint.interval.ms" => {
            &mut settings.high_watermark_checkpoint_interval
        }
        "controller.quorum.election.timeout.ms" => &mut settings.quorum_election_timeout,
        "controller.quorum.fetch.timeout.ms" => &mut settings.quorum_fetch_timeout,
        _ => return None,
    })
}

/// The configuration of every node of a Highwater or Kafka cluster.
pub fn real_settings(setup: &ClusterSetup) -> BTreeMap<&str, &str> {
    let mut settings: BTreeMap<&str, &str> = SHORT_TIMEOUTS.iter().copied().collect();
    if setup.racks {
        settings.extend(RACK_AWARE.iter().copied());
    }
    if setup.brokers < 3 {
        let factor = if setup.brokers == 1 { "1" } else { "2" };
        settings.extend(INTERNAL_TOPIC_KEYS.map(|key| (key, factor)));
    }
    settings.extend(setup.settings());
    settings
}
