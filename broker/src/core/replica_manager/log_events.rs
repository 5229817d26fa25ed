//! Calls into the log manager, and the replica manager's reaction to the events they report.

use std::io;
use std::path::Path;
use std::sync::Arc;

use replication::time::Instant;
use storage::LogError;

use super::ReplicaManager;
use crate::core::log_manager::{LogEvent, LogManager};
use crate::core::partition::{DeferredEffects, Partition};

impl ReplicaManager {
    /// Runs one step of the log cleaner if it is due, and returns the deadline for the next call.
    /// Blocks on disk I/O; meant for one caller at a time.
    pub fn on_cleaner_tick(&self) -> Instant {
        self.with_logs(|logs, events| logs.on_cleaner_tick(&self.metadata(), events))
    }

    /// Writes `replication-offset-checkpoint` in every online log directory (H12).
    pub fn checkpoint_high_watermarks(&self) {
        self.with_logs(LogManager::checkpoint_high_watermarks);
    }

    /// Reports that a segment in `partition_dir` could not be read while a response was being sent.
    /// Like any other read error, this takes its log directory offline (F08).
    pub fn on_read_error(&self, partition_dir: &Path, error: &io::Error) {
        self.with_logs(|logs, events| logs.on_read_error(partition_dir, error, events));
    }

    /// Reports an I/O error on a partition's log. The partition must not be locked.
    pub(super) fn on_storage_failure(&self, partition: &Partition, error: &LogError) {
        self.with_logs(|logs, events| logs.on_storage_failure(partition, error, events));
    }

    /// Calls the log manager, then handles its events once it has released its locks.
    pub(super) fn with_logs<T>(
        &self,
        call: impl FnOnce(&LogManager, &mut Vec<LogEvent>) -> T,
    ) -> T {
        let mut events = Vec::new();
        let result = call(&self.logs, &mut events);
        self.on_log_events(events);
        result
    }

    fn on_log_events(&self, events: Vec<LogEvent>) {
        for event in events {
            match event {
                LogEvent::DirFailed(partitions) => self.on_dir_failed(partitions),
                LogEvent::Damaged(partition) => self.on_damaged(&partition),
                LogEvent::Moved(id, dir) => self.assign(id, dir),
                LogEvent::Flushed(partition) => self.on_flushed(&partition),
                LogEvent::Repaired(partition, deferred) => {
                    self.apply_deferred(&partition, deferred)
                }
            }
        }
    }

    /// Stops replicating the partitions of a failed directory and fails their delayed requests.
    fn on_dir_failed(&self, partitions: Vec<Arc<Partition>>) {
        let stop = partitions.iter().map(|partition| partition.id().clone()).collect();
        self.host.fetchers.change(stop, Vec::new());
        for partition in partitions {
            let effects = partition.lock().state.mark_offline();
            partition.mark_removed();
            let deferred = DeferredEffects {
                wake: effects.wake,
                events: effects.events,
                ..DeferredEffects::default()
            };
            self.apply_deferred(&partition, deferred);
        }
        // On the next tick the broker lifecycle reports the failure to the controller.
        (self.host.wake_by)(self.now().monotonic);
    }
}
