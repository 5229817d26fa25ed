//! Operator mistakes and hardware losses that replace stored data: wiping a disk or a directory,
//! and restoring an older copy. Also stalls a disk's syncs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::NodeId;
use storage::Disk;
use storage::memory::Crash;

use super::disk::SimDisk;
use super::node::SimNode;
use super::quorum_storage::SimQuorumStorage;
use super::world::Simulation;

/// A copy of a node's log directories, made by [`Simulation::back_up`].
#[derive(Clone, Debug)]
pub struct Backup(pub(crate) SimDisk);

impl Simulation {
    /// Replaces a stopped node's log directories with empty ones, which get new directory ids. Its
    /// metadata log is kept.
    ///
    /// # Errors
    /// If the node is running.
    pub fn wipe_disk(&mut self, id: NodeId) -> Result<()> {
        self.stopped(id)?.disk.replace();
        Ok(())
    }

    /// Like [`Simulation::wipe_disk`], but also deletes the node's metadata log and votes.
    ///
    /// # Errors
    /// If the node is running.
    pub fn wipe_node(&mut self, id: NodeId) -> Result<()> {
        let node = self.stopped(id)?;
        node.disk.replace();
        node.quorum_storage = SimQuorumStorage::new();
        node.formatted_after = node.incarnation;
        Ok(())
    }

    /// Deletes one directory of a stopped node: a [`log_dir`](crate::log_dir), or a partition's
    /// directory in one.
    ///
    /// # Errors
    /// If the node is running or the directory does not exist.
    pub fn delete_dir(&mut self, id: NodeId, dir: &Path) -> Result<()> {
        let disk = &self.stopped(id)?.disk;
        delete_tree(disk, dir).with_context(|| format!("cannot delete {}", dir.display()))?;
        Ok(disk.sync_dir(dir.parent().unwrap_or(dir))?)
    }

    /// Copies a node's log directories. If the node is running, this is like a volume snapshot: the
    /// copy has no clean shutdown marker.
    pub fn back_up(&self, id: NodeId) -> Backup {
        Backup(self.node(id).disk.after_crash(Crash::KeepAll))
    }

    /// Replaces a stopped node's log directories with a copy.
    ///
    /// # Errors
    /// If the node is running.
    pub fn restore(&mut self, id: NodeId, backup: &Backup) -> Result<()> {
        let node = self.stopped(id)?;
        node.disk = backup.0.after_crash(Crash::KeepAll);
        Ok(())
    }

    /// Makes every sync of a node's log directories take `latency`. Zero ends the fault.
    pub fn stall_syncs(&mut self, id: NodeId, latency: Duration) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.sync_latency = latency;
            node.is_stalled |= !latency.is_zero();
            node.syncs_seen = node.disk.syncs();
        }
    }

    fn stopped(&mut self, id: NodeId) -> Result<&mut SimNode> {
        let node = self.nodes.get_mut(&id).context("no such node")?;
        ensure!(node.running.is_none(), "node {id} is running; stop it before changing its disk");
        Ok(node)
    }
}

impl SimNode {
    /// Returns and resets the time that disk operations have taken.
    pub(super) fn take_disk_latency(&mut self) -> Duration {
        self.is_stalled = !self.sync_latency.is_zero();
        let syncs = self.disk.syncs();
        let new_syncs = syncs.saturating_sub(std::mem::replace(&mut self.syncs_seen, syncs));
        self.disk.take_spent() + self.sync_latency * new_syncs as u32
    }
}

pub(super) fn delete_tree(disk: &SimDisk, dir: &Path) -> std::io::Result<()> {
    for entry in disk.list(dir)? {
        let path = dir.join(entry.name);
        if entry.is_dir { delete_tree(disk, &path) } else { disk.remove_file(&path) }?;
    }
    disk.remove_dir(dir)
}
