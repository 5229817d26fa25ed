//! Schedules and throttles log compaction.
//!
//! Among the eligible logs (`min.cleanable.dirty.ratio`, `max.compaction.lag.ms`), the dirtiest
//! goes first, and up to `log.cleaner.threads` are cleaned in rotation. Every replica cleans its
//! own log, up to the last stable offset. A tick runs one bounded step of each job, and does not
//! hold the partition lock while copying or syncing. The next tick is due when
//! `log.cleaner.io.max.bytes.per.second` allows, or after `log.cleaner.backoff.ms` when idle.
//!
//! A replica keeps expired tombstones and markers for as long as a follower on a live broker may
//! need them (T13).
//!
//! A log with a corrupt or missing file is reported once and skipped until restart, but keeps
//! serving requests. Only an I/O failure takes its directory offline (C08). After any other failure,
//! the log goes last, so that it cannot keep the others from being cleaned.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use controller::ConfigCatalogue;
use controller::config::{ConfigLayers, ConfigValue};
use protocol::{NodeId, Offset, TopicIdPartition};
use replication::time::{Instant, Now};
use storage::cleaner::{Cleaning, CleaningStep, OffsetMap};
use storage::internal::missing_file;
use storage::{Cleanable, LogError};

use super::{LogEvent, LogManager, Slot};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{FilesGuard, Partition, Replica};
use crate::core::settings::broker_layers;

/// How often a disabled cleaner rereads its settings.
const DISABLED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The current `log.cleaner.*` settings.
#[derive(Clone, Copy, PartialEq, Debug)]
struct CleanerSettings {
    enabled: bool,
    threads: usize,
    /// Offset map memory, shared by all jobs.
    map_bytes: usize,
    load_factor: f64,
    step_bytes: u64,
    bytes_per_second: f64,
    backoff: Duration,
}

impl CleanerSettings {
    fn read(layers: &ConfigLayers<'_>) -> Self {
        let value = |key: &str| -> Option<ConfigValue> {
            let def = ConfigCatalogue::broker().get(key)?;
            let text = layers.broker_config(def).value?;
            def.kind.parse(def.name, &text).ok().or(def.default_value())
        };
        let number = |key: &str, default: u64| {
            let set = value(key).and_then(|value| value.as_i64());
            set.map_or(default, |number| u64::try_from(number).unwrap_or(0))
        };
        let fraction = |key: &str, default: f64| {
            value(key).and_then(|value| value.as_f64()).unwrap_or(default)
        };
        let size =
            |key: &str, default: u64| usize::try_from(number(key, default)).unwrap_or(usize::MAX);
        Self {
            enabled: value("log.cleaner.enable").and_then(|value| value.as_bool()).unwrap_or(true),
            threads: size("log.cleaner.threads", 1),
            map_bytes: size("log.cleaner.dedupe.buffer.size", 128 << 20),
            load_factor: fraction("log.cleaner.io.buffer.load.factor", 0.9),
            step_bytes: number("log.cleaner.io.buffer.size", 512 << 10).max(1),
            bytes_per_second: fraction("log.cleaner.io.max.bytes.per.second", f64::MAX),
            backoff: Duration::from_millis(number("log.cleaner.backoff.ms", 15_000)),
        }
    }

    /// The minimum time that processing `bytes` must take under the I/O limit.
    fn pause(&self, bytes: u64) -> Duration {
        let seconds = bytes as f64 / self.bytes_per_second.max(1.0);
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::from_secs(3600))
    }
}

/// One log that is being cleaned.
#[derive(Debug)]
struct Job {
    partition: Arc<Partition>,
    cleaning: Cleaning,
    map: OffsetMap,
    began: Instant,
}

/// The result of one step of a job.
enum Outcome {
    Worked(u64),
    Finished,
    /// Abandoned because file descriptors are exhausted.
    Retry,
}

/// The cleaner of one broker.
#[derive(Debug)]
pub(super) struct Cleaner {
    jobs: Vec<Job>,
    next: Instant,
    /// When to scan for cleanable logs again.
    next_scan: Instant,
    /// The followers that each log was waiting for in the last scan.
    awaited: BTreeSet<(TopicIdPartition, NodeId)>,
    /// The logs whose latest cleaning failed, with the time of that failure.
    failed: BTreeMap<TopicIdPartition, Instant>,
    stopped: bool,
}

impl Default for Cleaner {
    fn default() -> Self {
        Self {
            jobs: Vec::new(),
            next: Instant::ZERO,
            next_scan: Instant::ZERO,
            awaited: BTreeSet::new(),
            failed: BTreeMap::new(),
            stopped: false,
        }
    }
}

impl LogManager {
    /// Runs one step of each job if due, blocking on disk I/O. Returns the deadline for the next
    /// call.
    pub(crate) fn on_cleaner_tick(
        &self,
        metadata: &MetadataCache,
        events: &mut Vec<LogEvent>,
    ) -> Instant {
        let now = self.now();
        let mut cleaner = self.cleaner.lock();
        if cleaner.stopped {
            return now.monotonic + DISABLED_POLL_INTERVAL;
        }
        if now.monotonic < cleaner.next {
            return cleaner.next;
        }
        let settings = self.cleaner_settings(metadata);
        let threads = if settings.enabled { settings.threads } else { 0 };
        while cleaner.jobs.len() > threads {
            cleaner.jobs.pop().into_iter().for_each(abandon);
        }
        if threads == 0 {
            cleaner.next = now.monotonic + DISABLED_POLL_INTERVAL;
            return cleaner.next;
        }
        while cleaner.jobs.len() < threads && now.monotonic >= cleaner.next_scan {
            match self.begin_job(&mut cleaner, &settings, metadata, now, events) {
                Some(job) => cleaner.jobs.push(job),
                None => cleaner.next_scan = now.monotonic + settings.backoff,
            }
        }
        let mut worked = 0;
        for mut job in std::mem::take(&mut cleaner.jobs) {
            // A follower can return, or this replica become the leader, during a long cleaning.
            if let Some((_, log_end)) =
                slowest_follower(job.partition.id(), &job.partition.lock(), metadata)
            {
                job.cleaning.retain_for_follower(log_end);
            }
            match self.step_job(&mut job, &settings, now, events) {
                Outcome::Worked(bytes) => {
                    worked += bytes;
                    cleaner.jobs.push(job);
                }
                Outcome::Finished => {
                    cleaner.failed.remove(job.partition.id());
                    abandon(job);
                    cleaner.next_scan = now.monotonic;
                }
                Outcome::Retry => {
                    cleaner.failed.insert(job.partition.id().clone(), now.monotonic);
                    abandon(job);
                    cleaner.next_scan = now.monotonic + settings.backoff;
                }
            }
        }
        let rest = if cleaner.jobs.is_empty() {
            cleaner.next_scan
        } else {
            now.monotonic + settings.pause(worked)
        };
        cleaner.next = rest;
        rest
    }

    /// The damaged logs that the cleaner skips, each with its log directory index.
    pub fn uncleanable(&self) -> Vec<(usize, TopicIdPartition)> {
        let uncleanable: Vec<TopicIdPartition> = self.uncleanable.lock().iter().cloned().collect();
        let here = uncleanable.into_iter().filter_map(|id| {
            let Slot::Online(partition) = self.get(&id.topic_partition)? else { return None };
            (*partition.id() == id).then(|| (partition.dir(), id))
        });
        here.collect()
    }

    /// Stops the cleaner and abandons its jobs, leaving the logs intact.
    pub(crate) fn stop_cleaner(&self) {
        let mut cleaner = self.cleaner.lock();
        cleaner.stopped = true;
        cleaner.jobs.drain(..).for_each(abandon);
    }

    fn cleaner_settings(&self, metadata: &MetadataCache) -> CleanerSettings {
        let static_configs = &self.config.static_configs;
        CleanerSettings::read(&broker_layers(&metadata.image, self.config.node, static_configs))
    }

    /// Starts cleaning the dirtiest eligible log.
    fn begin_job(
        &self,
        cleaner: &mut Cleaner,
        settings: &CleanerSettings,
        metadata: &MetadataCache,
        now: Now,
        events: &mut Vec<LogEvent>,
    ) -> Option<Job> {
        let (partition, cleanable) = self.dirtiest(cleaner, metadata, now, events)?;
        let cleaning = {
            let mut replica = partition.lock();
            replica.log.begin_cleaning(&cleanable, now)
        };
        match cleaning {
            Ok(cleaning) => {
                // After a crash, a truncation must still see that it undercuts this cleaning (T13).
                self.checkpoint_high_watermarks(events);
                let seed = [self.config.seed, cleanable.first_dirty.0.unsigned_abs()];
                let bytes = settings.map_bytes / settings.threads.max(1);
                let map = OffsetMap::new(bytes, settings.load_factor, seed);
                Some(Job { partition, cleaning, map, began: now.monotonic })
            }
            Err(error) => {
                cleaner.failed.insert(partition.id().clone(), now.monotonic);
                self.on_cleaning_failed(&partition, &error, events);
                None
            }
        }
    }

    fn dirtiest(
        &self,
        cleaner: &mut Cleaner,
        metadata: &MetadataCache,
        now: Now,
        events: &mut Vec<LogEvent>,
    ) -> Option<(Arc<Partition>, Cleanable)> {
        let mut best: Option<(Arc<Partition>, Cleanable)> = None;
        let (mut dirtiest, mut most_overdue_ms) = (0.0_f64, 0);
        let mut awaited = BTreeSet::new();
        cleaner.failed.retain(|id, _| self.has_log(&id.topic_partition, id.topic_id));
        let priority = |partition: &Partition, cleanable: &Cleanable| {
            (Reverse(cleaner.failed.get(partition.id()).copied()), cleanable.dirty_ratio())
        };
        for partition in self.online_partitions() {
            let id = partition.id();
            let busy = cleaner.jobs.iter().any(|job| job.partition.id() == id)
                || self.is_moving(&partition);
            let settings = partition.settings();
            if busy || !settings.log.compact || self.uncleanable.lock().contains(id) {
                continue;
            }
            let cleanable = {
                let replica = partition.lock();
                if !replica.has_role() || replica.log.is_interrupted() {
                    continue;
                }
                let cleanable = replica.log.cleanable(last_stable_offset(&replica), now);
                if let Ok(Some(cleanable)) = &cleanable
                    && let Some((follower, log_end)) = slowest_follower(id, &replica, metadata)
                    && log_end < cleanable.first_uncleanable
                {
                    awaited.insert((id.clone(), follower));
                }
                cleanable
            };
            match cleanable {
                Ok(Some(cleanable)) => {
                    dirtiest = dirtiest.max(cleanable.dirty_ratio());
                    most_overdue_ms = most_overdue_ms.max(cleanable.overdue_ms);
                    let more = best.as_ref().is_none_or(|(other, its)| {
                        priority(&partition, &cleanable) > priority(other, its)
                    });
                    if more && cleanable.is_due(settings.log.min_cleanable_dirty_ratio) {
                        best = Some((partition, cleanable));
                    }
                }
                Ok(None) => {}
                Err(error) => self.on_cleaning_failed(&partition, &error, events),
            }
        }
        for (id, follower) in awaited.difference(&cleaner.awaited) {
            tracing::info!(
                partition = %id.topic_partition, %follower,
                "keeping any expired tombstones and transaction markers until the follower has caught up; \
                 if it cannot, stop its broker or reassign the partition (T13)"
            );
        }
        self.counts.logs_awaiting_followers.set(awaited.len() as u64);
        cleaner.awaited = awaited;
        let counts = &self.counts.cleaner;
        counts.max_dirty_percent.set((dirtiest * 100.0) as u64);
        counts.max_compaction_delay_ms.set(most_overdue_ms.unsigned_abs());
        counts.last_run_ms.set(now.monotonic.0.as_millis() as u64);
        best
    }

    fn step_job(
        &self,
        job: &mut Job,
        settings: &CleanerSettings,
        now: Now,
        events: &mut Vec<LogEvent>,
    ) -> Outcome {
        let partition = &job.partition;
        let files = partition.lock_files();
        if !self.is_online(partition)
            || !partition.settings().log.compact
            || self.is_moving(partition)
        {
            return Outcome::Finished;
        }
        // Checking first means that no error is put down to a change of the log. A failed sync is
        // reported only once, so it must not be dropped.
        let is_valid = partition.lock().log.is_being_cleaned_by(&job.cleaning);
        let step = is_valid.then(|| job.cleaning.step(&mut job.map, settings.step_bytes));
        let done = match step.transpose() {
            Ok(None) => Ok(false),
            Ok(Some(CleaningStep::Worked(bytes))) => return Outcome::Worked(bytes),
            Ok(Some(CleaningStep::Install)) => match install(&files, &mut job.cleaning, now) {
                Ok(true) => return Outcome::Worked(0),
                not_installed => not_installed,
            },
            Ok(Some(CleaningStep::Done)) => partition.lock().log.complete_cleaning(&job.cleaning),
            Err(error) => Err(error),
        };
        drop(files);
        match done {
            Ok(true) => {
                self.checkpoint_cleaner_offsets(events);
                let (stats, end) = (job.cleaning.stats(), job.cleaning.end_offset());
                let took = now.monotonic.since(job.began);
                let counts = &self.counts.cleaner;
                counts.cleaned.add(1);
                counts.last_clean_ms.set(took.as_millis() as u64);
                let recopied = stats.written_bytes * 100 / stats.read_bytes.max(1);
                counts.recopy_percent.set(recopied);
                tracing::info!(
                    partition = %partition.id().topic_partition, %end, ?stats, ?took, "log cleaned"
                );
            }
            Ok(false) => {
                let name = &partition.id().topic_partition;
                tracing::info!(partition = %name, "cleaning aborted because the log changed");
            }
            Err(error) if error.is_out_of_descriptors() => {
                self.on_storage_failure(partition, &error, events);
                return Outcome::Retry;
            }
            Err(error) => self.on_cleaning_failed(partition, &error, events),
        }
        Outcome::Finished
    }

    fn on_cleaning_failed(
        &self,
        partition: &Partition,
        error: &LogError,
        events: &mut Vec<LogEvent>,
    ) {
        if partition.is_removed() {
            // The partition directory may have been renamed or deleted during cleaning.
            return;
        }
        if matches!(error, LogError::CorruptFile { .. }) || missing_file(error).is_some() {
            let name = &partition.id().topic_partition;
            tracing::error!(partition = %name, %error, "log is corrupt; marking it uncleanable");
            self.uncleanable.lock().insert(partition.id().clone());
            self.suspect(partition);
        } else {
            self.on_storage_failure(partition, error, events);
        }
    }
}

/// Swaps in the cleaned segment. Returns false if its sources have changed.
fn install(files: &FilesGuard<'_>, cleaning: &mut Cleaning, now: Now) -> Result<bool, LogError> {
    let partition = files.partition();
    let mut next = partition.lock().log.begin_swap(cleaning)?;
    let is_accepted = next.is_some();
    while let Some(swap) = next {
        let synced = swap.sync();
        next = partition.lock().log.continue_swap(swap, synced, cleaning, now)?;
    }
    Ok(is_accepted)
}

/// The follower that limits removals, and the lowest offset at which it may be.
fn slowest_follower(
    id: &TopicIdPartition,
    replica: &Replica,
    metadata: &MetadataCache,
) -> Option<(NodeId, Offset)> {
    let image = metadata.image.partition(id.topic_id, id.topic_partition.partition)?;
    let live_epoch = |node| metadata.alive(node).map(|broker| broker.epoch);
    let is_live =
        |node| live_epoch(node).is_some() && metadata.image.has_online_replica(node, image);
    let unseen = replication::internal::unseen_replica(&replica.state, &image.isr, is_live);
    let slowest = || replication::removal::slowest_follower(&replica.state, live_epoch);
    unseen.map(|node| (node, Offset::ZERO)).or_else(slowest)
}

fn last_stable_offset(replica: &Replica) -> Offset {
    let high_watermark = replica.state.high_watermark().offset;
    replica.log.first_unstable_offset().map_or(high_watermark, |first| first.min(high_watermark))
}

fn abandon(job: Job) {
    let name = job.partition.id().topic_partition.clone();
    if let Err(error) = job.cleaning.abandon() {
        tracing::warn!(partition = %name, %error, "failed to remove a temporary cleaner file");
    }
}
