//! A running cluster: its addresses, node lifecycle and fault injection. Replica inspection is in
//! `topics.rs`, and polling in `waits.rs`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::messages::MetadataResponse;
use testkit_client::Client;

use crate::plan::{NodeLayout, Plan};
use crate::remote::RemoteServer;
use crate::{
    ClusterBuilder, FaultId, FaultKind, Faults, LinkFilter, Mesh, Message, NetworkNamespaces,
    NodeState, Plane, Supervisor,
};

/// A `node.id`. Brokers are numbered from 1.
pub type NodeId = i32;

/// A running cluster. Dropping it kills its nodes and removes its temporary directory.
#[derive(Debug)]
pub struct Cluster {
    /// Set if the nodes run on other hosts. The supervisor then starts none.
    pub(crate) remote: Option<RemoteServer>,
    pub(crate) supervisor: Supervisor,
    pub(crate) mesh: Option<Mesh>,
    pub(crate) engine: testkit_model::Engine,
    /// Set once shutdown has begun. It ends the actions that are in progress.
    pub(crate) is_closing: bool,
    /// Dropped last, so that namespaces, files and port reservations outlive the nodes.
    pub(crate) plan: Plan,
}

impl Cluster {
    /// Returns a builder that defaults to three nodes with Kafka's default configuration.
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
        Ok(&self.supervisor.spec(node)?.settings)
    }

    /// The node's client port.
    pub fn port(&self, node: NodeId) -> u16 {
        self.layout(node).client_port
    }

    /// The port of a node's controller.
    pub fn controller_port(&self, node: NodeId) -> u16 {
        self.plan.node(node).map_or(0, |node| node.controller_port)
    }

    fn layout(&self, node: NodeId) -> &NodeLayout {
        self.plan.node(node).unwrap_or_else(|| panic!("no node {node} in this cluster"))
    }

    /// The running brokers, including frozen ones.
    pub(crate) fn running_brokers(&self) -> Vec<NodeId> {
        let mut nodes = self.supervisor.running();
        nodes.retain(|node| self.layout(*node).is_broker);
        nodes
    }

    /// The client addresses of the brokers that are running and not frozen.
    pub(crate) fn responsive_brokers(&self) -> BTreeMap<NodeId, String> {
        let mut addresses = BTreeMap::new();
        for node in self.plan.brokers().filter(|node| self.state(node.id) == NodeState::Runs) {
            addresses.insert(node.id, node.client_address());
        }
        addresses
    }

    /// Whether the cluster supports network partitions.
    pub fn can_cut(&self) -> bool {
        self.plan.namespaces.is_some() || self.mesh.is_some()
    }

    /// Partitions two nodes from each other on one plane, until [`Cluster::heal`].
    ///
    /// # Errors
    /// The cluster has neither a fault proxy nor network namespaces.
    pub fn cut(&mut self, one: NodeId, other: NodeId, plane: Plane) -> Result<()> {
        if self.mesh.is_some() {
            return self.faults()?.cut_both_ways(one, other, Some(plane)).map(|_| ());
        }
        let endpoint = |node| match plane {
            Plane::Data => (node, self.port(node)),
            Plane::Control => (node, self.controller_port(node)),
        };
        let (one, other) = (endpoint(one), endpoint(other));
        let namespaces = self
            .plan
            .namespaces
            .as_mut()
            .context("network partitions require `with_faults(true)`")?;
        namespaces.cut(one, other)
    }

    /// Removes all network and client faults, and delivers held messages.
    ///
    /// # Errors
    /// A namespace routing rule cannot be removed.
    pub fn heal(&mut self) -> Result<()> {
        self.remove_all_faults().map(drop)
    }

    /// Like [`Cluster::heal`], and returns the number of proxy and client faults that it removed.
    pub(crate) fn remove_all_faults(&mut self) -> Result<usize> {
        let removed = self.mesh.as_ref().map_or(Ok(0), |mesh| mesh.faults().remove_all())?;
        self.plan.namespaces.as_mut().map_or(Ok(()), NetworkNamespaces::heal)?;
        Ok(removed)
    }

    /// The handle for injecting network faults.
    ///
    /// # Errors
    /// The cluster was built without [`ClusterBuilder::with_faults`].
    pub fn faults(&self) -> Result<&Faults> {
        let mesh = self.mesh.as_ref();
        mesh.map(Mesh::faults).context("this cluster was built without `with_faults(true)`")
    }

    /// Blocks traffic in one direction, on both planes.
    ///
    /// # Errors
    /// See [`Cluster::faults`].
    pub fn cut_one_way(&self, from: NodeId, to: NodeId) -> Result<FaultId> {
        self.faults()?.add(LinkFilter::between(from, to), FaultKind::Cut)
    }

    /// Adds latency from one node to another, with an optional bandwidth limit per connection.
    ///
    /// # Errors
    /// See [`Faults::add`].
    pub fn slow(
        &self,
        from: NodeId,
        to: NodeId,
        latency: Duration,
        bytes_per_second: Option<u64>,
    ) -> Result<FaultId> {
        self.faults()?
            .add(LinkFilter::between(from, to), FaultKind::Slow { latency, bytes_per_second })
    }

    /// Holds matching messages until [`Cluster::release`], [`Cluster::discard`] or
    /// [`Cluster::heal`].
    ///
    /// # Errors
    /// See [`Faults::add`].
    pub fn hold(&self, message: Message, filter: LinkFilter) -> Result<FaultId> {
        self.faults()?.add(filter, FaultKind::Hold(message))
    }

    /// Drops matching messages until the fault is removed.
    ///
    /// # Errors
    /// See [`Faults::add`].
    pub fn drop_messages(&self, message: Message, filter: LinkFilter) -> Result<FaultId> {
        self.faults()?.add(filter, FaultKind::Drop(message))
    }

    /// The number of messages that a fault currently holds.
    ///
    /// # Errors
    /// The fault is not active.
    pub fn held(&self, fault: FaultId) -> Result<u64> {
        Ok(self
            .faults()?
            .get(fault)
            .with_context(|| format!("no active fault has id {fault}"))?
            .held)
    }

    /// Removes a fault and delivers its held messages in order.
    ///
    /// # Errors
    /// The fault is not active.
    pub fn release(&self, fault: FaultId) -> Result<()> {
        self.remove_fault(fault, false)
    }

    /// Removes a fault and discards its held messages.
    ///
    /// # Errors
    /// The fault is not active.
    pub fn discard(&self, fault: FaultId) -> Result<()> {
        self.remove_fault(fault, true)
    }

    pub(crate) fn remove_fault(&self, fault: FaultId, discard: bool) -> Result<()> {
        let removed = self.faults()?.remove_any(fault, discard)?;
        removed.map(drop).with_context(|| format!("no active fault has id {fault}"))
    }

    /// Fails the log directory at index `dir` of `log.dirs`; see [`Supervisor::fail_disk`].
    ///
    /// # Errors
    /// The directory does not exist or has already failed.
    pub fn fail_disk(&mut self, node: NodeId, dir: usize) -> Result<()> {
        let dir = self.log_dir(node, dir)?;
        self.supervisor.fail_disk(node, &dir)
    }

    pub(crate) fn log_dir(&self, node: NodeId, index: usize) -> Result<PathBuf> {
        let dirs = self.supervisor.log_dirs(node)?;
        dirs.get(index).cloned().with_context(|| {
            format!(
                "index {index} is out of range: the log directories of node {node} are {dirs:?}"
            )
        })
    }

    /// Repairs a node's failed, slow or full disk. The node uses offline log directories again after
    /// its next start.
    ///
    /// # Errors
    /// A directory cannot be moved back.
    pub fn repair_disk(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.repair_disk(node).map(|_| ())
    }

    /// The index in `log.dirs` of the directory that contains a replica.
    ///
    /// # Errors
    /// The node has no such replica.
    pub fn log_dir_of(&self, node: NodeId, topic: &str, partition: i32) -> Result<usize> {
        let dirs = self.supervisor.log_dirs(node)?;
        let name = format!("{topic}-{partition}");
        let found = dirs.iter().position(|dir| Supervisor::files_of(dir).join(&name).is_dir());
        found.with_context(|| format!("node {node} has no log of {name}"))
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
        match &self.remote {
            Some(remote) => remote.nodes.state(node),
            None => self.supervisor.state(node),
        }
    }

    /// Starts a node without waiting for it to become ready.
    ///
    /// # Errors
    /// The node is already running or cannot be started.
    pub fn start(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.start(node)
    }

    /// Crashes a node.
    ///
    /// # Errors
    /// The node is not running.
    pub fn kill(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.kill(node)
    }

    /// Performs a controlled shutdown, which moves leadership off the node first.
    ///
    /// # Errors
    /// The node is not running or does not stop cleanly.
    pub fn stop(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.stop(node, self.plan.spec.timeout)
    }

    /// Suspends a node. Its sockets stay open but it does not respond.
    ///
    /// # Errors
    /// The node is not running.
    pub fn freeze(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.freeze(node)
    }

    /// Resumes a frozen node.
    ///
    /// # Errors
    /// The node is not frozen.
    pub fn thaw(&mut self, node: NodeId) -> Result<()> {
        self.supervisor.thaw(node)
    }

    /// Connects a test client to a broker.
    pub fn client(&self, node: NodeId) -> Result<Client> {
        Client::connect(&self.address(node), self.plan.spec.timeout)
    }

    /// Connects a client that client faults do not affect.
    pub(crate) fn internal_client(&self, node: NodeId) -> Result<Client> {
        self.client(node).map(Client::internal)
    }

    /// The node's client address, as `host:port`.
    pub fn address(&self, node: NodeId) -> String {
        self.layout(node).client_address()
    }

    /// Fetches metadata from the first broker that responds.
    pub fn metadata(&self) -> Result<MetadataResponse> {
        let mut last = None;
        for node in self.responsive_brokers().into_keys() {
            match self.internal_client(node).and_then(|mut client| client.metadata()) {
                Ok(metadata) => return Ok(metadata),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no broker is running")))
    }
}
