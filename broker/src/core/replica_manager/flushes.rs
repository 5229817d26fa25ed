//! Delays acknowledgements until the flush that `flush.messages` requires has completed.
//!
//! The append returns at once and queues the flush. As in Kafka, the leader then neither advances
//! the high watermark on its own nor responds until the records are durable.

use protocol::Offset;
use replication::partition::Wake;
use replication::time::{Instant, Now};
use storage::LogError;

use super::ReplicaManager;
use crate::core::log_manager::LogManager;
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition, Replica};

impl Replica {
    /// The offset up to which `flush.messages` allows records to be acknowledged.
    pub(super) fn acknowledgeable_end(&self) -> Offset {
        if self.log.is_flush_owed() { self.log.recovery_point() } else { Offset(i64::MAX) }
    }
}

impl ReplicaManager {
    /// Runs the flushes that acknowledgements are waiting for, blocking on disk I/O. Returns when
    /// to call again, if that is needed without another request.
    pub fn on_flush_tick(&self) -> Option<Instant> {
        self.with_logs(LogManager::on_flush_tick)
    }

    /// Wakes the requests that waited for a flush.
    pub(super) fn on_flushed(&self, partition: &Partition) {
        let (metadata, now) = (self.metadata(), self.now());
        let advanced = advance_to_flushed(&mut partition.lock(), &metadata, now);
        match advanced {
            Ok(deferred) => {
                let wake = Wake::ALL;
                self.apply_deferred(partition, deferred.then(DeferredEffects::waking(wake)));
            }
            Err(error) => self.on_storage_failure(partition, &error),
        }
    }
}

/// Applies the appends that the flush covered. Later ones wait for the next flush.
fn advance_to_flushed(
    replica: &mut Replica,
    metadata: &MetadataCache,
    now: Now,
) -> Result<DeferredEffects, LogError> {
    let (mut facts, flushed) = (replica.facts(), replica.acknowledgeable_end());
    if !replica.state.is_leader() || flushed <= replica.state.high_watermark().offset {
        return Ok(DeferredEffects::default());
    }
    if flushed < facts.log_end.offset {
        facts.log_end = replica.log.offset_metadata(flushed)?;
    }
    let effects = replica.state.on_leader_append(&facts, metadata, now.monotonic);
    replica.apply_effects(effects)
}
