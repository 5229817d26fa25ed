//! The remote tier that the nodes share, and each node's faults in reaching it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use broker::internal::{RemoteStorageFault, set_remote_disk, set_remote_storage_fault};
use protocol::{LeaderEpoch, NodeId, Offset, TopicIdPartition};
use replication::LeaderEpochCache;
use storage::DynDisk;
use testkit_checker::invariants::BatchEntry;

use super::disk::SimDisk;
use super::file_loss::Original;
use super::violations::TierCoverage;
use super::world::Simulation;

/// The store's directory on its disk.
pub(super) const TIER_DIR: &str = "/tier";

/// The tier of a cluster with `remote.log.storage.system.enable`. It outlives every node.
#[derive(Debug, Default)]
pub(super) struct SimTier {
    pub(super) disk: SimDisk,
    faults: BTreeMap<NodeId, RemoteStorageFault>,
    /// The offset of each node's metadata when its topic configurations were last observed.
    pub(super) metadata_offsets: BTreeMap<NodeId, Offset>,
    /// The store's sync count when it was last read in full.
    pub(super) checked_syncs: u64,
    /// A response in this step may stem from a deletion that the checker has not seen.
    pub(super) is_reread_due: bool,
    /// The remote segments that a fault has damaged, by directory.
    pub(super) damaged: BTreeMap<PathBuf, Original>,
    /// The batches of damaged local segments, which the tier may not have yet, and those that were
    /// deleted before a restore.
    pub(super) unreadable: Vec<BatchEntry>,
    /// Each replica's leader epochs when it last had those of its remote records.
    pub(super) epochs: BTreeMap<(NodeId, TopicIdPartition), LeaderEpochCache>,
    /// The replicas whose `remote-log-checkpoint` is damaged, or may describe a lost segment.
    pub(super) lost_checkpoints: Vec<(NodeId, TopicIdPartition)>,
    /// Every batch that a local log has had, by its epoch and end offset.
    pub(super) written: BTreeMap<TopicIdPartition, BTreeMap<(LeaderEpoch, Offset), BatchEntry>>,
    /// The most that any node's wall clock has been behind the clients'.
    pub(super) clock_lag_ms: i64,
    pub(super) coverage: TierCoverage,
}

impl SimTier {
    pub(super) fn on_append(&mut self, partition: &TopicIdPartition, batches: &[BatchEntry]) {
        let written = self.written.entry(partition.clone()).or_default();
        for batch in batches {
            let is_new = written.insert((batch.epoch, batch.next), batch.clone()).is_none();
            let is_untimed = batch.records.iter().any(|record| record.timestamp_ms < 0);
            self.coverage.untimed_batches += u64::from(is_new && is_untimed);
        }
    }

    /// The batch of this epoch at `offset`.
    pub(super) fn batch_at(
        &self,
        partition: &TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Option<&BatchEntry> {
        let (_, batch) = self.written.get(partition)?.range((epoch, offset + 1)..).next()?;
        Some(batch).filter(|batch| batch.epoch == epoch && batch.base <= offset)
    }

    /// Whether a fault has damaged a segment with this batch.
    pub(super) fn is_damaged(&self, batch: &BatchEntry) -> bool {
        let remote = self.damaged.values().flat_map(|original| &original.batches);
        remote.chain(&self.unreadable).any(|damaged| damaged == batch)
    }
}

impl Simulation {
    /// Makes the tier slow or unavailable for one node, also after its restarts. The default value ends
    /// the fault. Has no effect in a cluster without tiered storage.
    pub(crate) fn set_remote_storage_fault(&mut self, node: NodeId, fault: RemoteStorageFault) {
        let Some(tier) = &mut self.tier else { return };
        tier.faults.insert(node, fault);
        if let Some(process) = self.process(node) {
            set_remote_storage_fault(&process.broker, fault);
        }
    }

    /// A node's current fault.
    pub(crate) fn remote_storage_fault(&self, node: NodeId) -> RemoteStorageFault {
        self.tier.as_ref().and_then(|tier| tier.faults.get(&node)).copied().unwrap_or_default()
    }

    /// Gives a process that has just started the store and its fault.
    pub(super) fn connect_tier(&mut self, id: NodeId) {
        if let (Some(tier), Some(process)) = (&self.tier, self.nodes[&id].running()) {
            set_remote_disk(&process.broker, DynDisk::new(tier.disk.clone()));
            set_remote_storage_fault(&process.broker, self.remote_storage_fault(id));
        }
    }
}
