//! Performs the requested moves, as part of log maintenance.
//!
//! A move copies the log in steps, limited by `replica.alter.log.dirs.io.max.bytes.per.second`,
//! switches to the copy, and reports the new directory to the controller. The old files are removed
//! once the metadata names that directory. Until then they show, after a restart, that a log
//! missing from the source has moved.
//!
//! An I/O error while copying, such as a full destination, only cancels the move.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::ConfigResource;
use controller::image::directory_id;
use protocol::{BrokerEpoch, TopicPartition};
use replication::time::Instant;
use storage::moves::{MovedLog, remove_source};
use storage::{LogDir, LogError, LogMove};

use super::id_of;
use crate::core::log_manager::{LogEvent, LogManager, RETRY_BACKOFF, Slot};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::Partition;

const RATE_KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The most that one step copies, so that other maintenance runs in between.
const STEP_BYTES: u64 = 8 << 20;
/// How often the mover checks for metadata that it is waiting for.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Bounds the unthrottled copying around the last sync, during which the log cannot be flushed.
const CATCH_UP_STEPS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Mover {
    jobs: BTreeMap<TopicPartition, Job>,
    /// Completed moves whose old files remain.
    pub(super) moved: Vec<MovedLog>,
    /// When the throttle allows the next step.
    next_step: Option<Instant>,
    next_report: Option<Instant>,
    is_stopped: bool,
}

#[derive(Debug)]
struct Job {
    partition: Arc<Partition>,
    from: usize,
    to: usize,
    destination: Arc<LogDir>,
    copy: LogMove,
}

impl Job {
    fn is_switched(&self) -> bool {
        self.partition.dir() == self.to
    }

    /// Copies what was appended since the last step.
    fn catch_up(&mut self) -> Result<(), LogError> {
        for _ in 0..CATCH_UP_STEPS {
            self.partition.lock().log.plan_move(&mut self.copy);
            if self.copy.copy(STEP_BYTES)? < STEP_BYTES {
                break;
            }
        }
        Ok(())
    }
}

impl LogManager {
    /// Advances the moves, blocking on disk I/O. Returns when to call again, if any is unfinished.
    pub(crate) fn on_move_tick(
        &self,
        metadata: &MetadataCache,
        events: &mut Vec<LogEvent>,
    ) -> Option<Instant> {
        let mut mover = self.moves.mover.lock();
        if mover.is_stopped {
            return None;
        }
        let is_waiting = self.update_jobs(&mut mover);
        if mover.jobs.is_empty() && mover.moved.is_empty() && !is_waiting {
            return None;
        }
        let now = self.now().monotonic;
        if mover.next_step.is_none_or(|at| at <= now) {
            mover.next_step = Some(now + self.step(&mut mover, metadata, events));
        }
        if mover.next_report.is_none_or(|at| at <= now) {
            mover.next_report = Some(now + POLL_INTERVAL);
            mover.moved.retain(|moved| !self.settle(moved, metadata, events));
        }
        mover.next_step.min(mover.next_report)
    }

    /// Waits for the current step and starts no other. Unfinished moves resume after a restart.
    pub(crate) fn stop_moves(&self) {
        self.moves.mover.lock().is_stopped = true;
    }

    /// Starts and cancels jobs to match the requests. Returns whether a request has to wait.
    fn update_jobs(&self, mover: &mut Mover) -> bool {
        self.moves.requests.lock().retain(|_, request| request.is_pending());
        let requests = self.moves.requests.lock().clone();
        if requests.is_empty() && mover.jobs.is_empty() {
            return false;
        }
        let dirs = self.open_dirs();
        mover.jobs.retain(|name, job| {
            let is_wanted = requests.get(name).is_some_and(|it| it.is_for(&job.partition, job.to));
            let is_kept = job.is_switched() || (is_wanted && dirs.contains_key(&job.to));
            if !is_kept {
                tracing::info!(partition = %name, "cancelled the move to another log directory");
                self.remove_copy(job);
            }
            is_kept
        });
        let mut is_waiting = false;
        for (name, request) in requests {
            let Some(destination) = dirs.get(&request.dir).cloned() else {
                self.forget_request(&request.partition, request.dir);
                continue;
            };
            let partition = request.partition;
            if mover.jobs.contains_key(&name) {
                continue;
            }
            // A replica is durable once the metadata has confirmed that it belongs here.
            if !partition.is_durable() || mover.moved.iter().any(|moved| moved.partition == name) {
                is_waiting = true;
                continue;
            }
            tracing::info!(
                partition = %name, to = %destination.path().display(),
                "moving the replica to another log directory"
            );
            let mut copy = partition.lock().log.begin_move(&destination);
            // The empty directory makes a restart resume the move. The first step repeats any error.
            let _ = copy.copy(0);
            let (from, to) = (partition.dir(), request.dir);
            mover.jobs.insert(name, Job { partition, from, to, destination, copy });
        }
        is_waiting
    }

    fn forget_request(&self, partition: &Arc<Partition>, dir: usize) {
        self.moves.requests.lock().retain(|_, request| !request.is_for(partition, dir));
    }

    fn remove_copy(&self, job: &Job) {
        if let Err(error) = storage::remove_partition_dir(&self.disk, job.copy.future_dir()) {
            tracing::warn!(%error, "failed to remove the copy of a cancelled move");
        }
    }

    /// Runs one step of the first job. Returns the pause before the next.
    fn step(
        &self,
        mover: &mut Mover,
        metadata: &MetadataCache,
        events: &mut Vec<LogEvent>,
    ) -> Duration {
        let Some((name, mut job)) = mover.jobs.pop_first() else { return POLL_INTERVAL };
        let pause = match self.advance(&mut job, self.move_rate(metadata), events) {
            Ok(pause) => pause,
            Err(error) if error.is_out_of_descriptors() => {
                self.on_descriptors_exhausted(&error);
                Some(RETRY_BACKOFF)
            }
            Err(error) if job.is_switched() => {
                self.on_storage_failure(&job.partition, &error, events);
                None
            }
            Err(error) => {
                if !job.partition.is_removed() {
                    tracing::error!(
                        partition = %name, %error,
                        "cannot move the replica; it stays in its log directory"
                    );
                }
                self.forget_request(&job.partition, job.to);
                self.remove_copy(&job);
                None
            }
        };
        if pause.is_some() {
            mover.jobs.insert(name, job);
        } else if job.is_switched() {
            mover.moved.push(job.copy.moved().clone());
            mover.next_report = None;
        }
        pause.unwrap_or_default()
    }

    /// Returns the pause before the job's next step, or `None` if it has finished.
    fn advance(
        &self,
        job: &mut Job,
        bytes_per_second: u64,
        events: &mut Vec<LogEvent>,
    ) -> Result<Option<Duration>, LogError> {
        let partition = job.partition.clone();
        if !job.is_switched() {
            job.destination.check_name(&partition.id().topic_partition)?;
            let files = partition.lock_files();
            let progress = partition.lock().log.plan_move(&mut job.copy);
            let mut requests = self.moves.requests.lock();
            let request = requests.get_mut(&partition.id().topic_partition);
            if let Some(request) = request.filter(|request| request.is_for(&partition, job.to)) {
                request.progress = progress;
            }
            drop(requests);
            if !progress.is_caught_up {
                let copied = job.copy.copy((bytes_per_second / 10).clamp(1, STEP_BYTES))?;
                return Ok(Some(Duration::from_secs_f64(copied as f64 / bytes_per_second as f64)));
            }
            // Flushes need not wait while the bulk of the copy is synced.
            drop(files);
            job.copy.sync()?;
        }
        let _files = partition.lock_files();
        if !job.is_switched() && (partition.is_removed() || !self.switch(job)?) {
            return Ok(Some(Duration::ZERO));
        }
        self.finish(job, events).map(|()| None)
    }

    /// Continues the log in its copy. The caller holds the partition's files, so no flush promises
    /// records that the copy has not synced.
    fn switch(&self, job: &mut Job) -> Result<bool, LogError> {
        job.catch_up()?;
        job.copy.sync()?;
        // A checkpoint written before the switch would drop the adopted entries.
        let _checkpoints = self.lock_checkpoints();
        job.destination.adopt_checkpoints(&job.copy)?;
        job.catch_up()?;
        let mut replica = job.partition.lock();
        let is_switched = replica.log.switch_to(&mut job.copy)?;
        if is_switched {
            job.partition.set_dir(job.to);
        }
        Ok(is_switched)
    }

    /// Makes the switch durable and gives the copy the partition's name.
    fn finish(&self, job: &Job, events: &mut Vec<LogEvent>) -> Result<(), LogError> {
        let (partition, name) = (&job.partition, &job.partition.id().topic_partition);
        if !self.open_dirs().contains_key(&job.to) && self.is_online(partition) {
            // The destination failed just before the switch, so this replica was not among its own.
            self.insert_offline(partition.id());
            events.push(LogEvent::DirFailed(vec![partition.clone()]));
            return Ok(());
        }
        match job.copy.sync_switch() {
            Err(error) if error.is_out_of_descriptors() => return Err(error),
            Err(error) => self.on_dir_error(job.from, &error, name, events),
            Ok(()) => {}
        }
        if !partition.is_removed() {
            partition.lock().log.finish_move()?;
            job.destination.sync_dir()?;
            let dir = job.destination.path().display();
            tracing::info!(partition = %name, %dir, "moved the replica to another log directory");
        }
        Ok(())
    }

    /// Reports a moved replica's directory until the metadata has it, then removes the old files.
    /// Returns whether nothing is left to do.
    fn settle(
        &self,
        moved: &MovedLog,
        metadata: &MetadataCache,
        events: &mut Vec<LogEvent>,
    ) -> bool {
        if metadata.local_epoch == BrokerEpoch::NONE {
            return false;
        }
        let node = self.config.node;
        let image = metadata.image.partition(moved.topic_id, moved.partition.partition);
        let slot = self.get(&moved.partition);
        if let Some(image) = image.filter(|image| image.replicas.contains(&node)) {
            let dir = match &slot {
                Some(Slot::Online(partition)) => self.dir_id(partition.dir()),
                Some(Slot::Offline(_)) if self.may_be_offline(moved.destination) => {
                    moved.destination
                }
                Some(Slot::Offline(_)) => directory_id::LOST,
                None => return false,
            };
            if image.directory_of(node) != dir {
                events.push(LogEvent::Moved(id_of(moved), dir));
                return false;
            }
            if matches!(slot, Some(Slot::Offline(_))) {
                // The old files may be all that remains of the replica.
                return true;
            }
        }
        match remove_source(&self.disk, &moved.path) {
            Err(error) if error.is_out_of_descriptors() => return false,
            Err(error) => {
                tracing::warn!(%error, "failed to remove the old files of a moved replica")
            }
            Ok(()) => {}
        }
        true
    }

    /// The throttle in bytes per second. Like the replication throttles, it is only dynamic.
    fn move_rate(&self, metadata: &MetadataCache) -> u64 {
        let resources =
            [ConfigResource::broker(self.config.node), ConfigResource::default_broker()];
        let text = resources.iter().find_map(|of| metadata.image.configs(of)?.get(RATE_KEY));
        text.and_then(|text| text.trim().parse::<u64>().ok()).map_or(u64::MAX, |rate| rate.max(1))
    }
}
