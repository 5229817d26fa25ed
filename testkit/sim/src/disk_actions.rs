//! The disk faults that real clusters have too, with the same names and meaning.

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::NodeId;
use replication::trace::Event;

use super::disk::CrashKind;
use super::node::SimNode;
use super::settle::Woken;
use super::world::Simulation;

impl Simulation {
    /// Cuts a node's power: crashes it, unless it is already down, and discards all its unsynced
    /// writes. [`Simulation::crash`] with [`CrashKind::LoseUnsynced`] keeps a random part of them.
    ///
    /// ```
    /// use testkit_sim::SimSetup;
    ///
    /// let mut cluster = SimSetup::new(7).start()?;
    /// let node = cluster.node_ids()[0];
    /// cluster.power_loss(node)?;
    /// cluster.start(node)?;
    /// # anyhow::Ok(())
    /// ```
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn power_loss(&mut self, id: NodeId) -> Result<()> {
        if self.existing(id)?.running().is_some() {
            self.end_process(id)?;
            self.emit_fault(id, |why| Event::NodeCrashed {
                crashed: id,
                loses_unsynced: true,
                why,
            });
        }
        let node = self.node(id);
        node.disk.discard_unsynced_writes();
        node.quorum_storage.discard_unsynced_writes();
        Ok(())
    }

    /// Replaces a node's disk with an empty, healthy one: crashes the node, unless it is already
    /// down, ends its disk faults, and deletes its logs and its metadata log.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn wipe(&mut self, id: NodeId) -> Result<()> {
        if self.existing(id)?.running().is_some() {
            self.crash(id, CrashKind::KeepPageCache)?;
        }
        self.wipe_node(id)?;
        self.repair_disk(id)
    }

    /// Delays each sync of a node's log directories, until [`Simulation::repair_disk`]. A
    /// dedicated controller is instead blocked for `latency` after each write to its metadata log.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn slow_disk(&mut self, id: NodeId, latency: Duration) -> Result<()> {
        let node = self.existing(id)?;
        if !node.is_broker() {
            node.quorum_storage.set_latency(latency);
        }
        self.stall_syncs(id, latency);
        self.reschedule_disk_jobs(id)
    }

    /// Makes every write that grows one of a node's files fail, until [`Simulation::repair_disk`].
    /// The node exits when all its log directories are offline, or it cannot write its metadata log.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn full_disk(&mut self, id: NodeId) -> Result<()> {
        let node = self.existing(id)?;
        node.disk.set_full(true);
        node.quorum_storage.set_full(true);
        Ok(())
    }

    /// Ends all disk faults of a node. An offline log directory stays offline until it restarts.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn repair_disk(&mut self, id: NodeId) -> Result<()> {
        let node = self.existing(id)?;
        node.disk.heal();
        node.quorum_storage.set_full(false);
        self.slow_disk(id, Duration::ZERO)
    }

    /// Blocks a node for the time that its writes to the metadata log have taken.
    pub(super) fn wait_for_metadata_log(&mut self, id: NodeId) {
        let now = self.now();
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let spent = node.quorum_storage.take_spent();
        if !spent.is_zero() {
            node.busy_until = node.busy_until.max(now + spent);
        }
    }

    /// Applies a new sync latency to the background jobs at once.
    fn reschedule_disk_jobs(&mut self, id: NodeId) -> Result<()> {
        let (now, node) = (self.now(), self.node(id));
        let deadline = now + node.sync_latency;
        let can_run = node.is_responsive() && node.busy_until <= now;
        let Some(process) = self.process(id).filter(|process| process.closed_by.is_none()) else {
            return Ok(());
        };
        if let Some(jobs) = &mut process.disk_jobs {
            jobs.complete_by(deadline);
        }
        process.core_wake = now;
        if can_run { self.settle(id, Woken::BOTH) } else { Ok(()) }
    }

    fn existing(&self, id: NodeId) -> Result<&SimNode> {
        self.nodes.get(&id).with_context(|| format!("no node {id} in this cluster"))
    }
}
