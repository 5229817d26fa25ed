//! Steps that inspect partition and replica state, or wait for it to change.

use anyhow::{Context, Result, ensure};
use testkit::backend::{Capability, Node, PartitionView, Process, ReplicaView};

use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    /// Returns the partition metadata of another topic.
    pub fn partition_of(&mut self, topic: &str) -> Result<PartitionView> {
        self.backend().partition(topic)
    }

    /// Returns the partition's state in the cluster metadata.
    pub fn partition(&mut self) -> Result<PartitionView> {
        self.backend().partition(TOPIC)
    }

    /// Returns the local state of `node`'s replica.
    pub fn replica(&mut self, node: Node) -> Result<ReplicaView> {
        self.backend().replica(node, TOPIC).with_context(|| format!("b{node}"))
    }

    /// Consumes from the leader up to the high watermark. Returns offsets and values.
    pub fn read_all(&mut self) -> Result<Vec<(i64, String)>> {
        self.backend().read_all(TOPIC)
    }

    /// Returns the offsets and values in `node`'s log, including uncommitted records.
    pub fn read_replica(&mut self, node: Node) -> Result<Vec<(i64, String)>> {
        self.backend().read_replica(node, TOPIC)
    }

    /// Waits until both the cluster metadata and `node` itself report it as the leader.
    pub fn until_leader(&mut self, node: Node) -> Result<()> {
        self.until_backend(&format!("b{node} is the leader"), |backend| {
            backend.partition(TOPIC).is_ok_and(|view| view.leader == node)
                && backend.replica(node, TOPIC).is_ok_and(|view| view.leads)
        })
    }

    /// Waits until the partition has no leader.
    pub fn until_leaderless(&mut self) -> Result<()> {
        self.until_backend("the partition has no leader", |backend| {
            backend.partition(TOPIC).is_ok_and(|view| view.leader == -1)
        })
    }

    /// Waits until the ISR has exactly these members, in any order.
    pub fn until_isr(&mut self, isr: &[Node]) -> Result<()> {
        let mut expected = isr.to_vec();
        expected.sort_unstable();
        self.until_backend(&format!("the ISR is {expected:?}"), move |backend| {
            backend.partition(TOPIC).is_ok_and(|view| view.isr == expected)
        })
    }

    /// Waits until `node`'s log end offset equals `offset`.
    pub fn until_log_end(&mut self, node: Node, offset: i64) -> Result<()> {
        self.until_backend(&format!("b{node}'s log end offset is {offset}"), move |backend| {
            backend.replica(node, TOPIC).is_ok_and(|view| view.log_end == offset)
        })
    }

    /// Waits until `node`'s high watermark equals `offset`.
    pub fn until_high_watermark(&mut self, node: Node, offset: i64) -> Result<()> {
        self.until_backend(&format!("b{node}'s high watermark is {offset}"), move |backend| {
            backend.replica(node, TOPIC).is_ok_and(|view| view.high_watermark == offset)
        })
    }

    /// Waits until a running node has removed its replica.
    pub fn until_gone(&mut self, node: Node) -> Result<()> {
        self.until_backend(&format!("b{node} has removed its replica"), move |backend| {
            backend.process(node) == Process::Runs && backend.replica(node, TOPIC).is_err()
        })
    }

    /// Waits until `node` reports these eligible leader replicas and this last known leader (C06).
    pub fn until_eligible(
        &mut self,
        node: Node,
        eligible: &[Node],
        last_known: &[Node],
    ) -> Result<()> {
        let what = format!("b{node} reports ELR {eligible:?}, last known leader {last_known:?}");
        self.until_backend(&what, |backend| {
            backend.describe_partition(node, TOPIC).is_ok_and(|partition| {
                partition.eligible == eligible && partition.last_known == last_known
            })
        })
    }

    /// Waits until a restarted node has loaded its replica.
    pub fn until_back(&mut self, node: Node) -> Result<()> {
        self.until_backend(&format!("b{node} has loaded its replica"), |backend| {
            backend.replica(node, TOPIC).is_ok()
        })
    }

    /// Waits until `node`, which must be running, is a follower.
    pub fn until_follower(&mut self, node: Node) -> Result<()> {
        ensure!(self.backend().process(node) == Process::Runs, "b{node} is not running");
        self.until_backend(&format!("b{node} is a follower"), |backend| {
            backend.replica(node, TOPIC).is_ok_and(|view| !view.leads)
        })
    }

    /// Waits until `node` has `count` delayed fetches. Does nothing outside the simulator.
    pub fn until_waiting(&mut self, node: Node, count: usize) -> Result<()> {
        if !self.can(Capability::ExactMoments) {
            return Ok(());
        }
        self.until_backend(&format!("the delayed fetch count is {count} on b{node}"), |backend| {
            backend.waiting_fetches(node) == Some(count)
        })
    }
}
