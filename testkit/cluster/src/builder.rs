//! A fluent interface to [`ClusterSpec`] for tests.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use testkit_model::{BackendKind, ClusterSetup, Preset};

use crate::{Cluster, ClusterSpec, Encryption, NodeId, Quorum, RunMode};

/// Configures and starts a [`Cluster`]. Created by [`Cluster::builder`].
#[derive(Clone, Debug, Default)]
pub struct ClusterBuilder {
    spec: ClusterSpec,
}

impl ClusterBuilder {
    /// Applies a description that the simulator can also run, with its short default timeouts and
    /// Kafka's default `min.insync.replicas`.
    #[must_use]
    pub fn setup(mut self, setup: &ClusterSetup) -> Self {
        if setup.racks || !setup.rack_names.is_empty() {
            let entry = |node| Some(format!("{node}={}", setup.rack_of(node)?));
            self.spec.racks = setup.topology().node_ids().into_iter().filter_map(entry).collect();
        }
        for (key, value) in testkit_model::internal::rule_settings(setup) {
            self = self.set(key, value);
        }
        for (key, value) in setup.properties(BackendKind::Real) {
            self = self.set(key, value);
        }
        self.spec.listed = setup.lists_ids().then(|| setup.topology());
        self = self.brokers(setup.brokers).log_dirs(setup.log_dirs).with_kafka_min_isr();
        match (setup.dedicated_controllers(), setup.initial_voters) {
            (0, None) => self,
            (0, Some(voters)) => self.first_voters(voters),
            (controllers, _) => self.controllers(controllers),
        }
    }

    /// Leaves `min.insync.replicas` at Kafka's default, as on a node that `serve` runs.
    #[doc(hidden)]
    #[must_use]
    pub fn with_kafka_min_isr(mut self) -> Self {
        self.spec.has_kafka_min_isr = true;
        self
    }

    /// Sets the number of brokers. The default is 3. Without a preset, each is also a controller.
    #[must_use]
    pub fn brokers(mut self, brokers: i32) -> Self {
        self.spec.brokers = brokers;
        self
    }

    /// Applies a preset; see [`ClusterSpec::apply_preset`]. [`ClusterBuilder::set`] overrides its
    /// configuration, in either order.
    ///
    /// ```
    /// use testkit_cluster::Cluster;
    /// use testkit_model::Preset;
    ///
    /// let cluster = Cluster::builder().preset(Preset::Fast).in_one_process().start()?;
    /// assert_eq!(cluster.nodes(), [1, 2, 3, 3000]);
    /// # anyhow::Ok(())
    /// ```
    #[must_use]
    pub fn preset(mut self, preset: Preset) -> Self {
        self.spec.apply_preset(preset);
        self
    }

    /// Runs the quorum on `count` dedicated controllers, with ids from 3000, instead of on the
    /// brokers.
    #[must_use]
    pub fn controllers(mut self, count: i32) -> Self {
        self.spec.quorum = Quorum::Dedicated { controllers: count };
        self
    }

    /// Uses a dynamic quorum (KIP-853). The first `count` nodes start as voters, and the others can
    /// be added at run time.
    #[must_use]
    pub fn first_voters(mut self, count: i32) -> Self {
        self.spec.quorum = Quorum::Dynamic { initial_voters: count };
        self
    }

    /// Sets the first broker's client port; see [`ClusterSpec::first_port`]. With `None`, the default,
    /// free ports are reserved.
    #[must_use]
    pub fn first_port(mut self, port: Option<u16>) -> Self {
        self.spec.first_port = port;
        self
    }

    /// Sets a configuration key on every node.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.spec.settings.insert(key.into(), value.to_string());
        self
    }

    /// Sets a configuration key on one node, overriding [`ClusterBuilder::set`].
    #[must_use]
    pub fn set_on(mut self, node: NodeId, key: &str, value: impl ToString) -> Self {
        self.spec.node_settings.entry(node).or_default().insert(key.into(), value.to_string());
        self
    }

    /// Runs each node as a child process of this `highwater` binary. By default the binary is
    /// located with [`crate::find_binary`].
    #[must_use]
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.spec.mode = RunMode::Processes(Some(path.into()));
        self
    }

    /// Runs all nodes in this process, so no binary is needed. [`crate::NodeThread`] describes how
    /// they are killed and frozen.
    #[must_use]
    pub fn in_one_process(mut self) -> Self {
        self.spec.mode = RunMode::RuntimePerNode;
        self
    }

    /// Sets the number of log directories per node. With more than one, the metadata log gets a
    /// separate directory, so the node survives the failure of any one of them.
    #[must_use]
    pub fn log_dirs(mut self, log_dirs: usize) -> Self {
        self.spec.log_dirs = log_dirs;
        self
    }

    /// Puts each node in a network namespace for packet-level partitions. Requires Linux and root;
    /// [`ClusterBuilder::with_faults`] is portable and supports more faults.
    #[must_use]
    pub fn with_network_namespaces(mut self, enabled: bool) -> Self {
        self.spec.network_namespaces = enabled;
        self
    }

    /// Routes traffic between nodes through the fault [`crate::Proxy`].
    #[must_use]
    pub fn with_faults(mut self, enabled: bool) -> Self {
        self.spec.fault_proxy = enabled;
        self
    }

    /// Enables each node's metrics endpoint; see [`Cluster::metrics`].
    #[must_use]
    pub fn with_metrics(mut self, enabled: bool) -> Self {
        self.spec.metrics = enabled;
        self
    }

    /// Enables TLS between nodes and adds a TLS listener for clients.
    #[must_use]
    pub fn encrypted(mut self, encryption: Encryption) -> Self {
        self.spec.encryption = Some(encryption);
        self
    }

    /// Starts each process under a wrapper command. The binary and its arguments are appended.
    #[must_use]
    pub fn under(mut self, command: &[&str]) -> Self {
        self.spec.wrapper = command.iter().map(|word| (*word).to_owned()).collect();
        self
    }

    /// Sets the timeout for startup, waits and client requests. The default is 60 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.spec.timeout = timeout;
        self
    }

    /// Starts the nodes and waits until each sees all brokers as live.
    ///
    /// # Errors
    /// The options conflict or a node fails to start.
    pub fn start(self) -> Result<Cluster> {
        self.spec.start()
    }
}
