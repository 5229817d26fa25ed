//! The declarative description of a cluster, shared by `highwater up` and [`crate::ClusterBuilder`].

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use broker::config::Redacted;
use testkit_model::Preset;

use crate::control::ControlToken;
use crate::plan::Plan;
use crate::{Cluster, Encryption, NodeId};

/// Kafka configuration keys and their values.
pub(crate) type Settings = BTreeMap<String, String>;

/// The topology, ports, storage and configuration of a cluster.
///
/// The default suits tests: three combined broker and controller nodes with Kafka's default
/// configuration, running as child processes on free ports in a temporary directory. With three or
/// more brokers, `min.insync.replicas` is 2 unless `settings` has it.
///
/// ```
/// use testkit_cluster::{ClusterSpec, Quorum, RunMode};
///
/// let mut spec = ClusterSpec::default();
/// spec.brokers = 1;
/// spec.quorum = Quorum::Dedicated { controllers: 1 };
/// spec.mode = RunMode::RuntimePerNode;
/// let cluster = spec.start()?;
/// assert_eq!(cluster.nodes(), [1, 3000]);
/// # anyhow::Ok(())
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct ClusterSpec {
    /// Number of brokers. Their ids start at 1.
    pub brokers: i32,
    /// The nodes that form the metadata quorum.
    pub quorum: Quorum,
    /// Nodes with listed ids. They replace those of `brokers` and `quorum`.
    pub(crate) listed: Option<testkit_model::Topology>,
    /// The way nodes are run.
    pub mode: RunMode,
    /// The first broker's client port, or `None` to reserve free ports.
    ///
    /// Each node takes two consecutive ports, for its broker and its controller. With the fault
    /// proxy, one replication port per broker follows those of the last node.
    pub first_port: Option<u16>,
    /// Whether every node serves Prometheus metrics.
    pub metrics: bool,
    /// Whether `metrics` is only `up`'s default, which a cluster with authentication or an authorizer
    /// turns off. The endpoint takes no credentials, and names every topic.
    pub metrics_by_default: bool,
    /// The first node's metrics port. With `None`, metrics ports follow the cluster's other ports.
    pub first_metrics_port: Option<u16>,
    /// A persistent directory that gets a `node<id>` subdirectory per node. With `None`, a temporary
    /// directory is created and removed with the cluster. With tiered storage, its `remote-storage`
    /// subdirectory is the default `rsm.config.dir`.
    pub data_dir: Option<PathBuf>,
    /// Log directories per node. With more than one, the metadata log gets its own directory.
    pub log_dirs: usize,
    /// Rack names for the brokers in turn, and again for the dedicated controllers. `ID=NAME` names
    /// one node's rack.
    pub racks: Vec<String>,
    /// Default replication factor of user and internal topics. `None` keeps Kafka's defaults.
    pub replication_factor: Option<i32>,
    /// Whether `min.insync.replicas` has Kafka's default with any number of brokers.
    pub(crate) has_kafka_min_isr: bool,
    /// Configuration for every node. Overrides the generated configuration.
    pub settings: BTreeMap<String, String>,
    /// Configuration for individual nodes. Overrides `settings`.
    pub node_settings: BTreeMap<NodeId, BTreeMap<String, String>>,
    /// Whether traffic between nodes passes through the fault [`crate::Proxy`].
    pub fault_proxy: bool,
    /// Whether each node gets a network namespace; see [`crate::NetworkNamespaces`].
    pub network_namespaces: bool,
    /// Certificates for TLS between nodes and on an additional client listener.
    pub encryption: Option<Encryption>,
    /// A command that wraps each child process. The binary and its arguments are appended.
    pub wrapper: Vec<String>,
    /// Timeout for startup and for the cluster's `wait_for_*` methods.
    pub timeout: Duration,
    /// The token that the [control API](crate::control) requires, if the API is served. With `None`,
    /// a cluster with authentication or an authorizer generates one.
    pub control_token: Option<ControlToken>,
    /// The interface of the client and metrics ports. Links between nodes stay on loopback.
    pub bind: IpAddr,
    /// The addresses at which clients reach the brokers, if they differ from the bound ones: one
    /// `host:port` per broker, or a single host that has the same ports.
    pub advertised: Vec<String>,
    /// The address at which [`crate::foreground::run`] waits for [remote nodes](crate::remote),
    /// instead of starting its own. `data_dir` may then hold their log directories, mounted at
    /// `node<id>/data`.
    pub remote: Option<String>,
}

/// Membership of the metadata quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Quorum {
    /// The first brokers are also controllers. An existing data directory keeps its voters.
    Combined {
        /// Upper limit on the number of controllers.
        max_controllers: i32,
    },
    /// Controllers are separate nodes with ids from 3000.
    Dedicated {
        /// Number of controllers.
        controllers: i32,
    },
    /// Every broker is also a controller, and voters can be added and removed (KIP-853).
    Dynamic {
        /// Number of nodes, counted from the first, that start as voters.
        initial_voters: i32,
    },
}

/// The way a cluster's nodes are run.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RunMode {
    /// One child process per node, using this `highwater` binary or else [`crate::find_binary`].
    Processes(Option<PathBuf>),
    /// In this process, with one single-worker runtime per node; see [`crate::NodeThread`].
    RuntimePerNode,
    /// In this process, on one runtime that uses every core. Nodes cannot be killed or frozen.
    SharedRuntime,
}

impl std::fmt::Debug for ClusterSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let node_settings = self.node_settings.iter().map(|(id, own)| (id, Redacted(own)));
        f.debug_struct("ClusterSpec")
            .field("brokers", &self.brokers)
            .field("quorum", &self.quorum)
            .field("mode", &self.mode)
            .field("first_port", &self.first_port)
            .field("data_dir", &self.data_dir)
            .field("settings", &Redacted(&self.settings))
            .field("node_settings", &node_settings.collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            brokers: 3,
            quorum: Quorum::Combined { max_controllers: i32::MAX },
            listed: None,
            mode: RunMode::Processes(None),
            first_port: None,
            metrics: false,
            metrics_by_default: false,
            first_metrics_port: None,
            data_dir: None,
            log_dirs: 1,
            racks: Vec::new(),
            replication_factor: None,
            has_kafka_min_isr: false,
            settings: Settings::new(),
            node_settings: BTreeMap::new(),
            fault_proxy: false,
            network_namespaces: false,
            encryption: None,
            wrapper: Vec::new(),
            timeout: Duration::from_secs(60),
            control_token: None,
            bind: Ipv4Addr::LOCALHOST.into(),
            advertised: Vec::new(),
            remote: None,
        }
    }
}

impl ClusterSpec {
    /// Adds a preset's configuration to `settings`, keeping the keys that are already set, and
    /// replaces a [`Quorum::Combined`] with the preset's dedicated controllers.
    ///
    /// ```
    /// use testkit_cluster::{ClusterSpec, Quorum};
    /// use testkit_model::Preset;
    ///
    /// let mut spec = ClusterSpec::default();
    /// spec.settings.insert("broker.session.timeout.ms".into(), "2000".into());
    /// spec.apply_preset(Preset::Fast);
    /// assert_eq!(spec.settings["broker.session.timeout.ms"], "2000");
    /// assert_eq!(spec.quorum, Quorum::Dedicated { controllers: 1 });
    /// ```
    pub fn apply_preset(&mut self, preset: Preset) {
        for (key, value) in preset.settings() {
            self.settings.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
        }
        if matches!(self.quorum, Quorum::Combined { .. }) {
            self.quorum = Quorum::Dedicated { controllers: preset.dedicated_controllers() };
        }
    }

    /// The `min.insync.replicas` that replaces Kafka's default with this many brokers.
    pub(crate) fn default_min_isr(&self, brokers: usize) -> Option<i32> {
        testkit_model::internal::default_min_isr(brokers).filter(|_| !self.has_kafka_min_isr)
    }

    /// Starts the cluster and waits until every broker sees all brokers as live.
    ///
    /// # Errors
    /// The options conflict, the data directory has another topology, or a node fails to start.
    pub fn start(&self) -> Result<Cluster> {
        ensure!(self.remote.is_none(), "remote nodes need `foreground::run`");
        let mut plan = Plan::new(self)?;
        plan.add_supervisor_listener()?;
        let mut cluster = plan.launch()?;
        cluster.wait_until_all_live()?;
        cluster.update_stored_min_isr()?;
        Ok(cluster)
    }
}
