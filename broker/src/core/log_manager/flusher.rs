//! Flushes logs without their partition locks, and queues the flushes that `flush.messages`
//! or a new log start offset requires. Appends made during one flush share the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::TopicIdPartition;
use replication::time::Instant;
use storage::internal::{Withdrawal, complete_manifest, plan_withdrawal};
use storage::{FlushScope, FlushTicket, LogError};

use super::{LogEvent, LogManager, RETRY_BACKOFF};
use crate::core::partition::{FilesGuard, Partition, Task};

/// The partitions whose acknowledgements are waiting for a flush.
pub(super) type FlushQueue = BTreeMap<TopicIdPartition, Arc<Partition>>;

impl FilesGuard<'_> {
    /// Flushes the log, holding the partition lock only before and after the syncs.
    pub(crate) fn flush(&self, scope: FlushScope) -> Result<(), LogError> {
        let ticket = self.partition().lock().untracked().log.begin_flush_of(scope)?;
        if let Some(ticket) = ticket {
            ticket.sync()?;
            self.partition().lock().untracked().log.complete_flush(&ticket);
        }
        // The flush may have met a deadline.
        self.partition().enqueue(Task::Files);
        Ok(())
    }

    /// Removes records from the manifest, before they are removed from the log (D01).
    pub(crate) fn withdraw(&self, withdrawal: Withdrawal) -> Result<(), LogError> {
        let write = plan_withdrawal(&mut self.partition().lock().untracked().log, withdrawal);
        if let Some(write) = write {
            // If the records stay after all, maintenance lists them again.
            self.partition().enqueue(Task::Files);
            write.run()?;
            complete_manifest(&mut self.partition().lock().untracked().log, &write);
        }
        Ok(())
    }
}

impl LogManager {
    /// Queues a flush, which ends with [`LogEvent::Flushed`]. The partition may be locked.
    pub(crate) fn request_flush(&self, partition: &Arc<Partition>) {
        self.flush_queue.lock().insert(partition.id().clone(), partition.clone());
        match self.workers() {
            Some(workers) => workers.wake_flusher(),
            None => (self.host.wake_by)(self.now().monotonic),
        }
    }

    /// Runs the queued flushes. Returns when to retry any that ran out of file descriptors.
    pub(crate) fn on_flush_tick(&self, events: &mut Vec<LogEvent>) -> Option<Instant> {
        let queued = std::mem::take(&mut *self.flush_queue.lock());
        let mut retry_at = None;
        let flush = |files: &FilesGuard<'_>| {
            let has_records = files.partition().lock().log.is_flush_owed();
            files.flush(if has_records { FlushScope::All } else { FlushScope::Manifest })
        };
        for (partition, flushed) in self.on_files_of(queued.into_values().collect(), &flush) {
            let Err(error) = flushed else {
                events.push(LogEvent::Flushed(partition));
                continue;
            };
            self.on_storage_failure(&partition, &error, events);
            if error.is_out_of_descriptors() {
                self.flush_queue.lock().entry(partition.id().clone()).or_insert(partition);
                retry_at = Some(self.now().monotonic + RETRY_BACKOFF);
            }
        }
        retry_at
    }

    /// Runs the pending syncs of `partitions` together, which thousands of new logs need. Removed
    /// partitions are skipped and left out of the result.
    pub(super) fn flush_pending(
        &self,
        mut partitions: Vec<Arc<Partition>>,
    ) -> Vec<(Arc<Partition>, Result<(), LogError>)> {
        // Shutdown also takes many files locks, in the order of their names.
        partitions.sort_by(|a, b| a.id().topic_partition.cmp(&b.id().topic_partition));
        partitions.dedup_by(|a, b| Arc::ptr_eq(a, b));
        let _files: Vec<_> = partitions.iter().map(|partition| partition.lock_files()).collect();
        let (mut results, mut begun) = (Vec::new(), Vec::new());
        for partition in partitions.iter().filter(|partition| !partition.is_removed()) {
            let ticket = partition.lock().untracked().log.begin_flush_of(FlushScope::Pending);
            match ticket {
                Ok(Some(ticket)) => begun.push((partition, ticket)),
                ended => results.push((partition.clone(), ended.map(drop))),
            }
        }
        let tickets: Vec<_> = begun.iter().map(|(_, ticket)| ticket).collect();
        let dirs = self.open_dirs();
        let dirs: Vec<_> = dirs.values().map(Arc::as_ref).collect();
        let synced = FlushTicket::sync_all(&tickets, &dirs, self.threads());
        for ((partition, ticket), synced) in begun.into_iter().zip(synced) {
            if synced.is_ok() {
                partition.lock().untracked().log.complete_flush(&ticket);
                partition.enqueue(Task::Files);
            }
            results.push((partition.clone(), synced));
        }
        results
    }

    /// Runs `work` on the files of each partition, concurrently if the host has threads. Removed
    /// partitions are skipped and left out of the result.
    pub(super) fn on_files_of<T: Send>(
        &self,
        partitions: Vec<Arc<Partition>>,
        work: &(dyn Fn(&FilesGuard<'_>) -> T + Sync),
    ) -> Vec<(Arc<Partition>, T)> {
        let done = storage::map_in_parallel(partitions, self.threads(), |partition| {
            let files = partition.lock_files();
            let result = (!partition.is_removed()).then(|| work(&files));
            drop(files);
            Some((partition, result?))
        });
        done.into_iter().flatten().collect()
    }
}
