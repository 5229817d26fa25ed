//! Periodic log maintenance: checkpoints, flushes, retention, repairs and delayed file deletion.

use std::path::PathBuf;
use std::time::Duration;

use replication::time::{Instant, Now};

use super::{LogEvent, LogManager, LogManagerConfig, RETRY_BACKOFF};

/// The interval at which ticks rescan the partitions for newly due flushes and deletions.
const FILE_SCAN_INTERVAL: Duration = Duration::from_millis(100);

/// The timer of a periodic task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Periodic {
    every: Duration,
    pub(crate) next: Instant,
}

impl Periodic {
    pub(crate) fn new(every: Duration, now: Instant) -> Self {
        Self { every, next: now + every }
    }

    pub(crate) fn is_due(&mut self, now: Instant) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now + self.every;
        }
        due
    }
}

/// The deadlines of all maintenance tasks.
pub(super) struct Schedule {
    high_watermarks: Periodic,
    recovery_points: Periodic,
    log_starts: Periodic,
    retention: Periodic,
    /// When the partitions were last scanned. `files_due` is the earliest deadline that scan found.
    files_scanned_at: Instant,
    files_due: Option<Instant>,
    /// Directories of deleted partitions, with their removal times.
    removals: Vec<(Instant, PathBuf)>,
}

impl std::fmt::Debug for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Schedule").field("removals", &self.removals.len()).finish_non_exhaustive()
    }
}

impl Schedule {
    pub(super) fn new(config: &LogManagerConfig, now: Instant) -> Self {
        Self {
            high_watermarks: Periodic::new(config.high_watermark_checkpoint_interval, now),
            recovery_points: Periodic::new(config.recovery_point_checkpoint_interval, now),
            log_starts: Periodic::new(config.log_start_checkpoint_interval, now),
            retention: Periodic::new(config.retention_check_interval, now),
            files_scanned_at: now,
            files_due: Some(now),
            removals: Vec::new(),
        }
    }

    pub(super) fn remove_later(&mut self, path: PathBuf, at: Instant) {
        self.removals.push((at, path));
    }

    fn next(&self) -> Instant {
        let periodic =
            [self.high_watermarks, self.recovery_points, self.log_starts, self.retention];
        let jobs = periodic.iter().map(|job| job.next);
        let removals = self.removals.iter().map(|(at, _)| *at);
        jobs.chain(removals).chain(self.files_due).min().unwrap_or(self.retention.next)
    }
}

/// The tasks due in one tick.
struct Due {
    high_watermarks: bool,
    recovery_points: bool,
    log_starts: bool,
    retention: bool,
    removals: Vec<PathBuf>,
}

impl LogManager {
    /// Runs the tasks that are due.
    pub(crate) fn on_tick(&self, now: Now, events: &mut Vec<LogEvent>) {
        let due = self.take_due(now.monotonic);
        if due.high_watermarks {
            self.checkpoint_high_watermarks(events);
        }
        if due.recovery_points {
            self.checkpoint_recovery_points(events);
        }
        if due.log_starts {
            self.checkpoint_log_starts(events);
        }
        if due.retention {
            self.delete_old_segments(now, events);
        }
        self.maintain_files_if_due(now, events);
        for path in due.removals {
            match storage::remove_partition_dir(&self.disk, &path) {
                Err(error) if error.is_out_of_descriptors() => {
                    self.on_descriptors_exhausted(&error);
                    let again = now.monotonic + RETRY_BACKOFF;
                    self.schedule.lock().remove_later(path, again);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to remove a deleted partition's directory");
                }
                Ok(()) => {}
            }
        }
    }

    /// When [`LogManager::on_tick`] next has work to do.
    pub(crate) fn next_deadline(&self) -> Instant {
        self.schedule.lock().next()
    }

    fn take_due(&self, now: Instant) -> Due {
        let mut schedule = self.schedule.lock();
        let (ready, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut schedule.removals).into_iter().partition(|(at, _)| *at <= now);
        schedule.removals = later;
        Due {
            high_watermarks: schedule.high_watermarks.is_due(now),
            recovery_points: schedule.recovery_points.is_due(now),
            log_starts: schedule.log_starts.is_due(now),
            retention: schedule.retention.is_due(now),
            removals: ready.into_iter().map(|(_, path)| path).collect(),
        }
    }

    /// Rate-limits the scan of all partitions, because every fetch timeout causes a tick.
    fn maintain_files_if_due(&self, now: Now, events: &mut Vec<LogEvent>) {
        {
            let schedule = self.schedule.lock();
            let is_due = schedule.files_due.is_some_and(|due| now.monotonic >= due);
            if !is_due && now.monotonic < schedule.files_scanned_at + FILE_SCAN_INTERVAL {
                return;
            }
        }
        let next = self.maintain_files(now, events);
        let mut schedule = self.schedule.lock();
        (schedule.files_scanned_at, schedule.files_due) = (now.monotonic, next);
    }

    /// Repairs interrupted logs, flushes according to `flush.ms`, and removes `.deleted` files that
    /// are due.
    fn maintain_files(&self, now: Now, events: &mut Vec<LogEvent>) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        for partition in self.online_partitions() {
            let mut locked = partition.lock();
            if locked.log.is_interrupted() {
                let repaired = locked.repair(now);
                drop(locked);
                match repaired {
                    Ok(deferred) => events.push(LogEvent::Repaired(partition, deferred)),
                    Err(error) => {
                        self.on_storage_failure(&partition, &error, events);
                        next = Some(now.monotonic + RETRY_BACKOFF).into_iter().chain(next).min();
                    }
                }
                continue;
            }
            let replica = locked.untracked();
            let maintained = replica
                .log
                .maybe_flush(now)
                .and_then(|_| replica.log.remove_deleted_files(now.monotonic));
            let wanted = [replica.log.next_flush(), replica.log.next_file_removal()];
            drop(locked);
            if let Err(error) = maintained {
                self.on_storage_failure(&partition, &error, events);
                if error.is_out_of_descriptors() {
                    next = Some(now.monotonic + RETRY_BACKOFF).into_iter().chain(next).min();
                }
                continue;
            }
            next = wanted.into_iter().flatten().chain(next).min();
        }
        next
    }

    fn delete_old_segments(&self, now: Now, events: &mut Vec<LogEvent>) {
        for partition in self.online_partitions() {
            let mut locked = partition.lock();
            if !locked.has_role() {
                continue;
            }
            let replica = locked.untracked();
            let high_watermark = replica.state.high_watermark().offset;
            replica.log.remove_expired_producers(now);
            let before = replica.log.log_start_offset();
            let deleted = replica.log.delete_old_segments(high_watermark, now);
            let start = replica.log.log_start_offset();
            if start != before || deleted.is_err() {
                locked.note_change();
            }
            drop(locked);
            match deleted {
                Ok(0) => {}
                Ok(count) => {
                    tracing::info!(
                        partition = %partition.id().topic_partition, count, %start,
                        "old segments deleted"
                    );
                }
                Err(error) => self.on_storage_failure(&partition, &error, events),
            }
        }
    }
}
