//! Repairs a damaged follower with a new copy of its leader's log (D03).
//!
//! It never fetches from the end of the damaged log, because that would keep it in the ISR. The copy is
//! made like that of a compacted log (`log_copy.rs`), so the old log stays until the leader has
//! supplied all committed records.
//!
//! The copy takes nothing from the damaged log, not even its start offset: a log that has lost its first
//! segment can look as if those records had been deleted.

use std::sync::Arc;

use fetcher::ReplicaError;
use protocol::{NodeId, Offset};
use replication::bugs::HistoricalBug;
use replication::internal::CopySource;
use storage::internal::damage;

use super::ReplicaManager;
use crate::core::host::FollowedPartition;
use crate::core::partition::{Partition, Replica};

impl ReplicaManager {
    pub(super) fn needs_repair(&self, replica: &Replica) -> bool {
        damage(&replica.log).is_some()
            && !self.logs.rules().has(HistoricalBug::LostLogStaysEligible)
    }

    /// Begins a copy, in place of any earlier one. Unless the leader has reported its log start offset, the
    /// copy starts at 0. A leader that starts later then responds with `OFFSET_OUT_OF_RANGE` (T11).
    pub(super) fn begin_repair(
        &self,
        partition: &Arc<Partition>,
        leader_start: Option<Offset>,
    ) -> Result<(), ReplicaError> {
        let (metadata, id) = (self.metadata(), partition.id());
        let image = metadata.image.partition(id.topic_id, id.topic_partition.partition);
        // The copy ends at a high watermark that can be stale, so no election may depend on it.
        if image.is_none_or(|image| image.relies_on(self.config.node)) {
            return Err(ReplicaError::NotNow("the damaged replica is still eligible".to_owned()));
        }
        let leader_epoch = partition.lock().state.leader_epoch();
        self.remove_copy(partition, leader_epoch);
        let start = leader_start.unwrap_or(Offset::ZERO);
        self.begin_copy(partition, &CopySource::unknown(leader_epoch, start))
    }

    /// Reacts to new damage: the heartbeat reports it, and the fetcher turns to a copy.
    pub(super) fn on_damaged(&self, partition: &Partition) {
        // No role changes meanwhile.
        let _metadata = self.pending_creations.lock();
        let replica = partition.lock();
        let (leader, leader_epoch) = (replica.state.leader(), replica.state.leader_epoch());
        let is_fetching = replica.follows(leader_epoch) && leader != NodeId::NONE;
        drop(replica);
        if is_fetching && !partition.is_removed() {
            let id = partition.id().clone();
            let followed = FollowedPartition { partition: id.clone(), leader, leader_epoch };
            self.host.fetchers.change(vec![id], vec![followed]);
        }
        (self.host.wake_by)(self.now().monotonic);
    }
}
