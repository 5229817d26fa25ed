//! A running cluster: its nodes and their addresses. Actions are in `driver.rs`, waits in
//! `waits.rs` and snapshots in `observe`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};
use protocol::messages::MetadataResponse;
use testkit_client::Client;

use crate::observe::first_metadata;
use crate::plan::{NodeLayout, Plan};
use crate::{ClusterBuilder, FaultId, Faults, Mesh, NetworkNamespaces, NodeState, Supervisor};

/// A `node.id`. Brokers are numbered from 1.
pub type NodeId = i32;

/// A running cluster. Dropping it kills its nodes and removes its temporary directory.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) supervisor: Supervisor,
    pub(crate) mesh: Option<Mesh>,
    pub(crate) engine: testkit_model::Engine,
    /// Set once shutdown has begun. It ends the actions that are in progress.
    pub(crate) is_closing: bool,
    /// Dropped last, so that namespaces, files and port reservations outlive the nodes.
    pub(crate) plan: Plan,
}

impl Cluster {
    /// Returns a builder that defaults to three nodes with Kafka's default configuration, except that
    /// `min.insync.replicas` is 2 with three or more brokers.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder::default()
    }

    /// The node's first log directory.
    pub fn data_dir(&self, node: NodeId) -> PathBuf {
        self.plan.node_dir(node).join("data")
    }

    /// The node's output across all restarts.
    pub fn output(&self, node: NodeId) -> String {
        self.supervisor.output(node)
    }

    /// The configuration that a node is started with.
    ///
    /// # Errors
    /// The node does not exist.
    pub fn settings(&self, node: NodeId) -> Result<&BTreeMap<String, String>> {
        Ok(&self.supervisor.launch_of(node)?.settings)
    }

    /// The node's client port.
    pub fn port(&self, node: NodeId) -> u16 {
        self.layout(node).client_port
    }

    /// The port of a node's controller.
    pub fn controller_port(&self, node: NodeId) -> u16 {
        self.plan.node(node).map_or(0, |node| node.controller_port)
    }

    pub(crate) fn layout(&self, node: NodeId) -> &NodeLayout {
        self.plan.node(node).unwrap_or_else(|| panic!("no node {node} in this cluster"))
    }

    /// The client addresses of the brokers that are running and not frozen.
    pub(crate) fn responsive_brokers(&self) -> BTreeMap<NodeId, String> {
        let mut addresses = BTreeMap::new();
        for node in self.plan.brokers().filter(|node| self.state(node.id) == NodeState::Runs) {
            addresses.insert(node.id, node.client_address());
        }
        addresses
    }

    /// Removes all network and client faults, and returns the number of those that had an id.
    pub(crate) fn remove_all_faults(&mut self) -> Result<usize> {
        let removed = self.mesh.as_ref().map_or(Ok(0), |mesh| mesh.faults().remove_all())?;
        self.plan.namespaces.as_mut().map_or(Ok(()), NetworkNamespaces::heal)?;
        Ok(removed)
    }

    /// The active network faults, and the connections that pass the fault proxy.
    ///
    /// # Errors
    /// The cluster was built without [`ClusterBuilder::with_faults`].
    pub fn faults(&self) -> Result<&Faults> {
        let mesh = self.mesh.as_ref();
        mesh.map(Mesh::faults).context("this cluster was built without `with_faults(true)`")
    }

    pub(crate) fn remove_fault(&self, fault: FaultId, discard: bool) -> Result<()> {
        let removed = self.faults()?.remove_any(fault, discard)?;
        removed.map(drop).with_context(|| format!("no active fault has id {fault}"))
    }

    pub(crate) fn log_dir(&self, node: NodeId, index: usize) -> Result<PathBuf> {
        self.supervisor.log_dir(node, index)
    }

    /// The value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.plan.brokers().map(NodeLayout::client_address).collect();
        addresses.join(",")
    }

    /// The `bootstrap.servers` value for TLS clients. Usable only if the cluster is encrypted.
    pub fn ssl_bootstrap(&self) -> String {
        let addresses = self.plan.brokers().map(|node| node.address(node.ssl_port));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// The ids of all nodes, running or not.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.supervisor.nodes()
    }

    /// The process id of a node that is running as a child process.
    pub fn pid(&self, node: NodeId) -> Option<u32> {
        self.supervisor.pid(node)
    }

    /// The node's lifecycle state.
    pub fn state(&self, node: NodeId) -> NodeState {
        self.supervisor.state(node)
    }

    /// Connects a test client to a broker.
    pub fn client(&self, node: NodeId) -> Result<Client> {
        Client::connect(&self.address(node), self.plan.spec.timeout)
    }

    /// The node's client address, as `host:port`.
    pub fn address(&self, node: NodeId) -> String {
        self.layout(node).client_address()
    }

    /// Fetches metadata from the first broker that responds.
    pub fn metadata(&self) -> Result<MetadataResponse> {
        first_metadata(&self.responsive_brokers(), self.plan.spec.timeout)
    }
}
