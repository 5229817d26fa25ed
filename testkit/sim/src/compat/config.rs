//! The released description of a simulation, which converts to and from [`SimSetup`].

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Result;
use replication::bugs::Bug;
use testkit_checker::invariants::FaultModel;
use testkit_model::{BackendKind, ClusterSetup};

use crate::{NetworkConfig, SimSetup, Simulation};

pub(crate) type SettingsCache = OnceLock<NodeSettings>;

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
    /// The timeout of requests between nodes, on top of any time a fetch allows the leader to wait.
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

impl NodeSettings {
    fn timeouts(&mut self) -> [(&'static str, &mut Duration); 9] {
        [
            ("broker.session.timeout.ms", &mut self.session_timeout),
            ("broker.heartbeat.interval.ms", &mut self.heartbeat_interval),
            ("replica.lag.time.max.ms", &mut self.replica_lag_time_max),
            ("replica.fetch.wait.max.ms", &mut self.replica_fetch_wait_max),
            ("replica.fetch.backoff.ms", &mut self.replica_fetch_backoff),
            (
                "replica.high.watermark.checkpoint.interval.ms",
                &mut self.high_watermark_checkpoint_interval,
            ),
            ("controller.quorum.election.timeout.ms", &mut self.quorum_election_timeout),
            ("controller.quorum.fetch.timeout.ms", &mut self.quorum_fetch_timeout),
            ("controller.quorum.request.timeout.ms", &mut self.answer_timeout),
        ]
    }

    fn of(setup: &SimSetup) -> Self {
        let (cluster, zero) = (&setup.cluster, Duration::ZERO);
        let properties = cluster.settings().into_iter();
        let mut settings = Self {
            session_timeout: zero,
            heartbeat_interval: zero,
            replica_lag_time_max: zero,
            replica_fetch_wait_max: zero,
            replica_fetch_backoff: zero,
            high_watermark_checkpoint_interval: zero,
            quorum_election_timeout: zero,
            quorum_fetch_timeout: zero,
            answer_timeout: zero,
            snapshots: setup.snapshots,
            log_dirs: cluster.log_dirs,
            racks: cluster.racks,
            first_voters: cluster.initial_voters.unwrap_or(0),
            properties: properties.map(|(key, value)| (key.into(), value.into())).collect(),
        };
        let resolved = cluster.properties(BackendKind::Simulated);
        let defaults = ClusterSetup::default();
        let defaults = defaults.properties(BackendKind::Simulated);
        for (key, timeout) in settings.timeouts() {
            // An invalid value is reported when the simulation starts.
            let millis = resolved[key].parse().or_else(|_| defaults[key].parse());
            *timeout = Duration::from_millis(millis.unwrap_or_default());
        }
        settings
    }
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self::of(&SimSetup::new(0))
    }
}

/// The released form of [`SimSetup`].
#[derive(Clone, Debug)]
pub struct SimConfig {
    /// Number of brokers.
    pub nodes: i32,
    /// See [`SimSetup::seed`].
    pub seed: u64,
    /// See [`SimSetup::network`].
    pub network: NetworkConfig,
    /// The nodes' configuration. A timeout that differs from its default overrides its property.
    pub settings: NodeSettings,
    /// See [`SimSetup::model`].
    pub model: FaultModel,
    /// See [`SimSetup::late_ends`].
    pub late_ends: bool,
    /// See [`SimSetup::bugs`].
    pub bugs: Vec<Bug>,
}

impl SimConfig {
    /// See [`SimSetup::new`].
    pub fn new(seed: u64) -> Self {
        Self::from(&SimSetup::new(seed))
    }

    /// See [`SimSetup::set`].
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.settings.properties.insert(key.into(), value.to_string());
        self
    }
}

/// Leaves out the dedicated controllers, and the bugs that [`Bug`] cannot name.
impl From<&SimSetup> for SimConfig {
    fn from(setup: &SimSetup) -> Self {
        let bugs = Bug::ALL.iter().copied().filter(|bug| setup.bugs.contains(&(*bug).into()));
        Self {
            nodes: setup.cluster.brokers,
            seed: setup.seed,
            network: setup.network,
            settings: NodeSettings::of(setup),
            model: setup.model,
            late_ends: setup.late_ends,
            bugs: bugs.collect(),
        }
    }
}

impl From<SimConfig> for SimSetup {
    fn from(config: SimConfig) -> Self {
        let (mut settings, mut defaults) = (config.settings, NodeSettings::default());
        let mut cluster = ClusterSetup::with_brokers(config.nodes);
        (cluster.log_dirs, cluster.racks) = (settings.log_dirs, settings.racks);
        cluster.initial_voters = Some(settings.first_voters.min(config.nodes)).filter(|n| *n > 0);
        for (key, value) in &settings.properties {
            cluster = cluster.set(key, value);
        }
        let millis = |timeout: Duration| timeout.as_millis().min(i32::MAX as u128);
        if settings.answer_timeout != defaults.answer_timeout {
            let socket_timeout = settings.answer_timeout.max(settings.replica_fetch_wait_max);
            cluster = cluster
                .set("replica.socket.timeout.ms", millis(socket_timeout))
                .set("request.timeout.ms", millis(settings.answer_timeout.saturating_mul(4)));
        }
        for ((key, timeout), (_, default)) in
            settings.timeouts().into_iter().zip(defaults.timeouts())
        {
            if timeout != default {
                cluster = cluster.set(key, millis(*timeout));
            }
        }
        Self {
            cluster,
            seed: config.seed,
            network: config.network,
            model: config.model,
            late_ends: config.late_ends,
            full_check: false,
            bugs: config.bugs.into_iter().map(Into::into).collect(),
            snapshots: settings.snapshots,
        }
    }
}

#[doc(hidden)]
impl Simulation {
    pub fn new(config: SimConfig) -> Result<Self> {
        Self::with_controllers(config, 0)
    }

    pub fn with_controllers(config: SimConfig, controllers: i32) -> Result<Self> {
        let mut setup = SimSetup::from(config);
        setup.cluster.controllers = Some(controllers);
        setup.start()
    }

    pub fn settings(&self) -> &NodeSettings {
        self.released.get_or_init(|| NodeSettings::of(self.setup()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_fields_and_properties_reach_the_nodes() -> Result<()> {
        let mut config = SimConfig::new(1)
            .set("replica.fetch.backoff.ms", 7)
            .set("broker.session.timeout.ms", 5000);
        assert_eq!(config.settings.session_timeout, Duration::from_millis(1800));
        config.settings.session_timeout = Duration::from_secs(60);
        (config.nodes, config.settings.log_dirs) = (2, 2);
        let simulation = Simulation::with_controllers(config, 1)?;
        assert_eq!(simulation.node_ids().len(), 3);
        assert_eq!(simulation.config().log.dirs.len(), 2);
        assert_eq!(simulation.config().liveness.session_timeout, Duration::from_secs(60));
        assert_eq!(simulation.settings().replica_fetch_backoff, Duration::from_millis(7));
        Ok(())
    }
}
