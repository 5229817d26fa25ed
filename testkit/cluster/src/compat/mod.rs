//! Hidden aliases and adapters that keep released names working.

mod faults;
mod node_spec;
mod proxy;
mod real_cluster;
mod views;
mod waits;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;

use crate::spec::Settings;
use crate::{Cluster, ClusterBuilder, ClusterView, FaultId, Mesh, NodeId, NodeState, Supervisor};

pub(crate) mod root {
    #[doc(hidden)]
    pub use super::node_spec::NodeSpec;
    #[doc(hidden)]
    pub use super::proxy::{Fault, FaultKind, FaultKind as Harm, Message};
    #[doc(hidden)]
    pub use super::real_cluster::RealCluster;
    #[doc(hidden)]
    pub use super::views::{ClusterView, PartitionView, ReplicaView, snapshot};
    #[doc(hidden)]
    pub use crate::{
        LinkFilter as Way, MAX_LATENCY as LONGEST_LATENCY, NetworkNamespaces as Links,
        RealCluster as OnSockets, Supervisor as Crew, free_port_range as free_row,
        snapshot as look,
    };
}

pub(crate) mod metrics {
    #[doc(hidden)]
    pub use crate::metrics::HttpResponse as HttpAnswer;
}

#[doc(hidden)]
impl ClusterBuilder {
    pub fn patience(self, timeout: Duration) -> Self {
        self.timeout(timeout)
    }

    pub fn with_links(self, enabled: bool) -> Self {
        self.with_network_namespaces(enabled)
    }
}

#[doc(hidden)]
impl Cluster {
    pub fn data_folder(&self, node: NodeId) -> PathBuf {
        self.data_dir(node)
    }

    pub fn look(&self) -> ClusterView {
        self.view()
    }

    pub fn lose(&self, fault: FaultId) -> Result<()> {
        self.discard(fault)
    }

    pub fn mend_disk(&mut self, node: NodeId) -> Result<()> {
        self.repair_disk(node)
    }
}

#[doc(hidden)]
impl Supervisor {
    pub fn find_ended(&mut self) -> Result<Vec<NodeId>> {
        self.reap_exited()
    }

    pub fn mend_disk(&mut self, node: NodeId) -> Result<usize> {
        self.repair_disk(node)
    }

    pub fn is_taken_away(dir: &Path) -> bool {
        Self::is_disk_failed(dir)
    }
}

#[doc(hidden)]
impl NodeState {
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

#[doc(hidden)]
impl Mesh {
    pub fn lay(
        nodes: &mut BTreeMap<NodeId, Settings>,
        ports: &BTreeMap<NodeId, u16>,
    ) -> Result<Mesh> {
        Self::install(nodes, ports)
    }
}
