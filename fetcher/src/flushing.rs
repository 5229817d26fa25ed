//! Withholds a partition from fetches while its log is being flushed for `flush.messages` or for its
//! manifest (I02), or while it is starting from the remote tier (R04).
//!
//! The next fetch acknowledges the appended records and the log start offset, so it must wait for the
//! flush. The other partitions keep replicating, with short fetches so that this one can rejoin soon.

use std::time::Duration;

use replication::fetch_session::PartitionKey;
use replication::time::Instant;

use crate::access::ReplicaAccess;
use crate::core::FetcherCore;

const MIN_RECHECK: Duration = Duration::from_millis(1);
const MAX_RECHECK: Duration = Duration::from_millis(50);

impl FetcherCore {
    /// Withholds the partition if it is being flushed. Call this before resuming it.
    pub(crate) fn await_flush(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        now: Instant,
    ) {
        if self.partitions.get(key).is_some_and(|state| access.is_flushing(&state.partition)) {
            self.flushing.insert(key.clone(), now);
            self.flush_check_at = Some(now + MIN_RECHECK);
        }
    }

    /// Resumes the partitions whose flush has completed, and schedules the next check. The interval
    /// grows with the age of the newest flush, so that a slow disk does not cause a busy loop.
    pub(crate) fn resume_flushed(&mut self, access: &dyn ReplicaAccess, now: Instant) {
        for (key, since) in std::mem::take(&mut self.flushing) {
            if self.partitions.get(&key).is_some_and(|state| access.is_flushing(&state.partition)) {
                self.flushing.insert(key, since);
            } else {
                self.sync_session(&key);
            }
        }
        let newest = self.flushing.values().max();
        self.flush_check_at =
            newest.map(|since| now + (now.since(*since) / 2).clamp(MIN_RECHECK, MAX_RECHECK));
    }
}
