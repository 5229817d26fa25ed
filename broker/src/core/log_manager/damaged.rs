//! The replicas whose logs are damaged, until they are repaired (D03).

use std::sync::Arc;

use replication::bugs::HistoricalBug;
use storage::internal::{ACCEPT_LOSS, damage};

use super::LogManager;
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::Partition;

impl LogManager {
    /// Whether damage to a file affects only its replica, which is then repaired.
    pub(crate) fn repairs_damage(&self) -> bool {
        !self.rules().has(HistoricalBug::DamageNotRepaired)
    }

    /// Records and logs the damage of a partition that is not locked. Returns false if it has none, or
    /// was already known to have some.
    pub(crate) fn note_damage(&self, partition: &Arc<Partition>) -> bool {
        let replica = partition.lock();
        let Some(offsets) = damage(&replica.log) else { return false };
        let file = replica.log.dir().join(ACCEPT_LOSS);
        drop(replica);
        let known = self.damaged.lock().insert(partition.id().clone(), Arc::downgrade(partition));
        if known.is_some_and(|known| known.as_ptr() == Arc::as_ptr(partition)) {
            return false;
        }
        tracing::error!(
            partition = %partition.id().topic_partition,
            "the log may lack records between offsets {} and {}, and will be copied again from an intact \
             replica. If there is none, reads of the lost records fail with KAFKA_STORAGE_ERROR: restore \
             the file and restart the broker, or give the records up by creating {} before the restart",
            offsets.start, offsets.end, file.display()
        );
        true
    }

    /// Records that a new copy has replaced the partition's damaged log.
    pub(crate) fn note_repair(&self, partition: &Partition) {
        self.counts.log_repairs.add(1);
        self.uncleanable.lock().remove(partition.id());
        tracing::info!(
            target: EVENT_LOGGER, node = %self.config.node,
            "{}: repaired the damaged log with a copy of the leader's (D03)",
            partition.id().topic_partition
        );
    }

    /// The online partitions whose logs are damaged.
    pub(crate) fn damaged_partitions(&self) -> Vec<Arc<Partition>> {
        let mut found = Vec::new();
        self.damaged.lock().retain(|_, partition| {
            let is_damaged =
                |known: &Arc<Partition>| !known.is_removed() && damage(&known.lock().log).is_some();
            partition.upgrade().filter(is_damaged).map(|damaged| found.push(damaged)).is_some()
        });
        found
    }
}
