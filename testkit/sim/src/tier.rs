//! The remote tier that the nodes share, and each node's faults in reaching it.

use std::collections::BTreeMap;

use broker::internal::{RemoteStorageFault, set_remote_disk, set_remote_storage_fault};
use protocol::{NodeId, Offset};
use storage::DynDisk;

use super::disk::SimDisk;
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
    pub(super) coverage: TierCoverage,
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
