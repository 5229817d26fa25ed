//! Packet-level network partitions using Linux network namespaces.
//!
//! Each node has its own namespace, connected to the others and to this process through a router
//! namespace. A partition is a blackhole rule in the router.
//!
//! Node `n` has the address `10.A.B.(4n+2)`. A and B are derived from the process id and a counter,
//! to keep concurrent clusters apart.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};

use crate::{Cluster, NodeId, Plane};

/// Makes namespace names and subnets unique within this process.
static NEXT_ID: AtomicU32 = AtomicU32::new(0);

/// One cluster's network namespaces, removed on drop. Requires Linux, root and iproute2.
#[derive(Debug)]
pub struct NetworkNamespaces {
    tag: String,
    subnet: (u32, u32),
    nodes: Vec<NodeId>,
    cuts: Vec<String>,
}

/// Runs `ip`, and fails with its standard error if it does not succeed.
fn ip(arguments: &str) -> Result<Output> {
    ensure!(cfg!(target_os = "linux"), "network namespaces require Linux; use the fault proxy");
    let output = Command::new("ip")
        .args(arguments.split_whitespace())
        .output()
        .context("cannot run `ip`; install iproute2")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {arguments}: {}", stderr.trim());
    Ok(output)
}

impl NetworkNamespaces {
    /// The reason why namespaces are unavailable on this machine, or `None` if they work.
    pub fn missing() -> Option<String> {
        let trial =
            format!("hwt{}c{}", std::process::id(), NEXT_ID.fetch_add(1, Ordering::Relaxed));
        let tried =
            ip(&format!("netns add {trial}")).and_then(|_| ip(&format!("netns del {trial}")));
        tried.err().map(|error| format!("{error:#}"))
    }

    /// Creates a fully connected network for these nodes.
    ///
    /// # Errors
    /// Namespaces are unavailable. Anything already created is removed.
    pub fn make(nodes: &[NodeId]) -> Result<NetworkNamespaces> {
        ensure!(
            nodes.iter().all(|node| (1..=60).contains(node)),
            "node ids must be between 1 and 60"
        );
        let (process, count) = (std::process::id(), NEXT_ID.fetch_add(1, Ordering::Relaxed));
        let namespaces = NetworkNamespaces {
            tag: format!("hw{process}c{count}"),
            subnet: (64 + process % 64, (process / 64 + count) % 256),
            nodes: nodes.to_vec(),
            cuts: Vec::new(),
        };
        namespaces.set_up()?;
        Ok(namespaces)
    }

    fn set_up(&self) -> Result<()> {
        let (router, net) = (self.router(), self.net());
        ip(&format!("netns add {router}"))?;
        ip(&format!("-n {router} link set lo up"))?;
        let forwarding = "echo 1 > /proc/sys/net/ipv4/ip_forward";
        let forward = Command::new("ip")
            .args(["netns", "exec", &router, "sh", "-c", forwarding])
            .status()
            .context("cannot run `ip`; install iproute2")?;
        ensure!(forward.success(), "cannot enable IP forwarding in the router: {forward}");
        // The first /30 connects this process to the router.
        let outside = self.outside();
        ip(&format!("link add {outside} type veth peer name host netns {router}"))?;
        ip(&format!("addr add {net}.1/30 dev {outside}"))?;
        ip(&format!("link set {outside} up"))?;
        ip(&format!("-n {router} addr add {net}.2/30 dev host"))?;
        ip(&format!("-n {router} link set host up"))?;
        ip(&format!("route add {net}.0/24 via {net}.2"))?;
        for node in &self.nodes {
            self.add_node(*node)?;
        }
        Ok(())
    }

    fn add_node(&self, node: NodeId) -> Result<()> {
        let (router, namespace, net) = (self.router(), self.namespace(node), self.net());
        let (gateway, own) = (4 * node + 1, 4 * node + 2);
        ip(&format!("netns add {namespace}"))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {router} link add n{node} type veth peer name eth0 netns {namespace}"))?;
        ip(&format!("-n {router} addr add {net}.{gateway}/30 dev n{node}"))?;
        ip(&format!("-n {router} link set n{node} up"))?;
        ip(&format!("-n {namespace} addr add {net}.{own}/30 dev eth0"))?;
        ip(&format!("-n {namespace} link set eth0 up"))?;
        ip(&format!("-n {namespace} route add default via {net}.{gateway}"))?;
        Ok(())
    }

    fn router(&self) -> String {
        format!("{}r", self.tag)
    }

    fn namespace(&self, node: NodeId) -> String {
        format!("{}n{node}", self.tag)
    }

    /// The interface on this process's side. Interface names are limited to 15 characters.
    fn outside(&self) -> String {
        format!("hwo{}x{}", self.subnet.0, self.subnet.1)
    }

    fn net(&self) -> String {
        format!("10.{}.{}", self.subnet.0, self.subnet.1)
    }

    /// The node's address.
    pub fn address(&self, node: NodeId) -> String {
        format!("{}.{}", self.net(), 4 * node + 2)
    }

    /// The wrapper command that runs a program in the node's namespace.
    pub fn command(&self, node: NodeId) -> Vec<String> {
        ["ip", "netns", "exec", &self.namespace(node)].map(str::to_owned).to_vec()
    }

    /// Drops all packets between two nodes on connections to the given ports, in both directions.
    ///
    /// # Errors
    /// A routing rule cannot be added.
    pub fn cut(&mut self, one: (NodeId, u16), other: (NodeId, u16)) -> Result<()> {
        for ((from, from_port), (to, to_port)) in [(one, other), (other, one)] {
            for ports in [format!("dport {to_port}"), format!("sport {from_port}")] {
                let (from, to) = (self.address(from), self.address(to));
                let rule = format!("from {from} to {to} ipproto tcp {ports} blackhole");
                ip(&format!("-n {} rule add {rule}", self.router()))?;
                self.cuts.push(rule);
            }
        }
        Ok(())
    }

    /// Removes all partitions.
    ///
    /// # Errors
    /// A routing rule cannot be removed.
    pub fn heal(&mut self) -> Result<()> {
        for rule in std::mem::take(&mut self.cuts) {
            ip(&format!("-n {} rule del {rule}", self.router()))?;
        }
        Ok(())
    }
}

impl Cluster {
    /// Whether the cluster supports network partitions.
    pub fn can_cut(&self) -> bool {
        self.plan.namespaces.is_some() || self.mesh.is_some()
    }

    /// Partitions two nodes from each other on one plane, until `Action::Heal`. Unlike
    /// `Action::Cut`, this also works with network namespaces, whose rules have no fault ids.
    ///
    /// # Errors
    /// The cluster has neither a fault proxy nor network namespaces.
    pub fn cut(&mut self, one: NodeId, other: NodeId, plane: Plane) -> Result<()> {
        if self.mesh.is_some() {
            return self.faults()?.cut_both_ways(one, other, Some(plane)).map(drop);
        }
        let endpoint = |node| match plane {
            Plane::Data => (node, self.port(node)),
            Plane::Control => (node, self.controller_port(node)),
        };
        let (one, other) = (endpoint(one), endpoint(other));
        let namespaces = self.plan.namespaces.as_mut();
        namespaces.context("network partitions require `with_faults(true)`")?.cut(one, other)
    }
}

impl Drop for NetworkNamespaces {
    fn drop(&mut self) {
        // Errors mean that the object was never created, or was removed with the router.
        for namespace in self.nodes.iter().map(|node| self.namespace(*node)).chain([self.router()])
        {
            let _ = ip(&format!("netns del {namespace}"));
        }
        let _ = ip(&format!("link del {}", self.outside()));
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root and iproute2"]
    fn a_partition_blocks_only_its_ports_until_healed() {
        let mut namespaces = NetworkNamespaces::make(&[1, 2]).unwrap();
        let is_reachable = |namespaces: &NetworkNamespaces, port: u16| {
            let reach = format!(
                "timeout 1 bash -c 'exec 3<>/dev/tcp/{}/{port}' 2>&1 | grep -q refused && echo 1",
                namespaces.address(2)
            );
            let mut command = namespaces.command(1);
            command.extend(["bash".to_owned(), "-c".to_owned(), reach]);
            let output = Command::new(&command[0]).args(&command[1..]).output().unwrap();
            String::from_utf8_lossy(&output.stdout).trim() == "1"
        };
        // Nothing listens, so a connection that gets through is refused and a blocked one times
        // out.
        assert!(is_reachable(&namespaces, 7001) && is_reachable(&namespaces, 7002));
        namespaces.cut((1, 7001), (2, 7001)).unwrap();
        assert!(!is_reachable(&namespaces, 7001), "the blocked port is reachable");
        assert!(is_reachable(&namespaces, 7002), "an unrelated port is unreachable");
        namespaces.heal().unwrap();
        assert!(is_reachable(&namespaces, 7001));
    }
}
