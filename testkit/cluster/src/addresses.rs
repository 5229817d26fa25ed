//! Moves the client listeners of a broker to other ports, for `change-address`.
//!
//! Its controller, its metrics and its listener behind the fault proxy stay where they are.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use testkit_model::{Error, ErrorKind};

use crate::external::has_port;
use crate::mesh::LISTENER as PROXIED_LISTENER;
use crate::plan::NodeLayout;
use crate::ports::{BLOCK_PORTS, PortLease};
use crate::{Cluster, NodeId};

const ADVERTISED: &str = "advertised.listeners";

/// What a cluster remembers about the brokers that have moved.
#[derive(Debug, Default)]
pub(crate) struct AddressChanges {
    originals: BTreeMap<NodeId, NodeLayout>,
    /// Kept while the cluster runs, so that no other cluster listens on an old address.
    leases: Vec<PortLease>,
    unused_ports: Vec<u16>,
}

impl AddressChanges {
    fn next_port(&mut self) -> Result<u16> {
        if self.unused_ports.is_empty() {
            let lease = PortLease::acquire(BLOCK_PORTS)?;
            self.unused_ports.extend((lease.first..).take(BLOCK_PORTS));
            self.leases.push(lease);
        }
        Ok(self.unused_ports.remove(0))
    }

    fn with_new_ports(&mut self, mut layout: NodeLayout) -> Result<NodeLayout> {
        (layout.client_port, layout.ssl_port) = (self.next_port()?, self.next_port()?);
        // The engine waits until the brokers report the new port of the listener that it uses.
        layout.supervisor_port = self.next_port()?;
        if let Some(external) = &mut layout.external {
            let (old, new) = (external.bound.port(), self.next_port()?);
            external.bound.set_port(new);
            external.advertised = replace_ports(&external.advertised, &[(old, new)]);
        }
        Ok(layout)
    }
}

fn client_ports(layout: &NodeLayout) -> impl Iterator<Item = u16> {
    let external = layout.external.as_ref().map(|external| external.bound.port());
    [layout.client_port, layout.ssl_port, layout.supervisor_port].into_iter().chain(external)
}

/// Replaces old ports with new ones in a list of addresses. The fault proxy's port is ephemeral, so
/// it can equal one that the layout assigns but nothing binds.
fn replace_ports(addresses: &str, changes: &[(u16, u16)]) -> String {
    let replace = |address: &str| {
        let is_movable = !address.starts_with(PROXIED_LISTENER);
        let (rest, port) = address.rsplit_once(':').filter(|_| is_movable)?;
        let (_, new) = changes.iter().find(|(old, _)| port.parse() == Ok(*old))?;
        Some(format!("{rest}:{new}"))
    };
    let replaced = addresses.split(',').map(|it| replace(it).unwrap_or_else(|| it.to_owned()));
    replaced.collect::<Vec<_>>().join(",")
}

impl Cluster {
    /// Rejects `change-address` if the user has chosen the ports that clients connect to.
    pub(crate) fn check_movable(&self) -> Result<(), Error> {
        let spec = &self.plan.spec;
        let mut settings = spec.node_settings.values().chain([&spec.settings]);
        let cause = if spec.remote.is_some() {
            "the nodes are on other hosts"
        } else if spec.advertised.iter().any(|entry| has_port(entry)) {
            "--advertise fixes their ports"
        } else if settings.any(|it| it.contains_key(ADVERTISED) || it.contains_key("listeners")) {
            "the configuration sets their listeners"
        } else {
            return Ok(());
        };
        let remedy = "use a cluster that chooses its own addresses";
        let message = format!("cannot change the address of brokers: {cause}; {remedy}");
        Err(Error::new(ErrorKind::Unsupported, message))
    }

    /// See [`testkit_model::Driver::change_address`].
    pub(crate) fn change_address(&mut self, node: NodeId, restore: bool) -> Result<String> {
        let unknown = || format!("no node {node} in this cluster");
        let layout = self.plan.nodes.iter_mut().find(|it| it.id == node).with_context(unknown)?;
        let launch = self.supervisor.specs.get_mut(&node).with_context(unknown)?;
        let moves = &mut self.plan.moves;
        let original = moves.originals.entry(node).or_insert_with(|| layout.clone()).clone();
        let moved = if restore { original } else { moves.with_new_ports(layout.clone())? };
        let changes: Vec<_> = client_ports(layout).zip(client_ports(&moved)).collect();
        for key in ["listeners", ADVERTISED] {
            if let Some(addresses) = launch.settings.get_mut(key) {
                *addresses = replace_ports(addresses, &changes);
            }
        }
        self.supervisor.released_specs.take();
        *layout = moved;
        Ok(layout.advertised_address())
    }
}
