//! Partition access for coordinators: reading during load, appending and pruning as the leader, and
//! watching the high watermark.
//!
//! These calls run under a shard lock. Their side effects (wakeups, trace events, ISR proposals,
//! directory failures) are collected in [`CoordinatorEffects`] and applied after it is released.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::partition::Wake;
use replication::time::Now;
use storage::internal::may_be_damage;
use storage::{LeaderAppend, LeaderAppendOptions, LogError};

use super::ReplicaManager;
use super::append::log_error_code;
use crate::core::log_manager::RETRY_BACKOFF;
use crate::core::partition::{DeferredEffects, Partition};

/// Called when a partition's high watermark or role changes.
pub type ProgressWatcher = Box<dyn Fn(&TopicPartition) + Send + Sync>;

/// Side effects to apply once the coordinator's lock is released.
#[must_use]
#[derive(Debug, Default)]
pub struct CoordinatorEffects {
    deferred: DeferredEffects,
    failure: Option<LogError>,
}

impl CoordinatorEffects {
    fn then(&mut self, deferred: DeferredEffects) {
        self.deferred = std::mem::take(&mut self.deferred).then(deferred);
    }

    /// The backoff before retrying, if the operation ran out of file descriptors or needs a segment
    /// file that is missing or damaged.
    pub fn pause(&self) -> Option<Duration> {
        let failure = self.failure.as_ref();
        let is_temporary = |error: &LogError| !error.is_storage_failure() || may_be_damage(error);
        failure.is_some_and(is_temporary).then_some(RETRY_BACKOFF)
    }

    /// Maps a log error to its code, recording it if it is a storage failure.
    fn refuse(&mut self, error: LogError) -> ErrorCode {
        let code = log_error_code(&error);
        if error.is_file_error() {
            self.failure = Some(error);
        }
        code
    }
}

impl ReplicaManager {
    /// Appends a batch as the leader in `epoch` and returns its base offset.
    ///
    /// # Errors
    /// The error that an acks=all producer would get.
    pub fn append_for_coordinator(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        batch: &Bytes,
        now: Now,
        effects: &mut CoordinatorEffects,
    ) -> Result<Offset, ErrorCode> {
        let metadata = self.metadata();
        let mut replica = partition.lock();
        if replica.state.leader_epoch() != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        replica.state.check_produce(-1).map_err(|error| error.code())?;
        let options = LeaderAppendOptions::COORDINATOR;
        let appended = match replica.log.append_as_leader(batch, epoch, options, now) {
            Ok(LeaderAppend::Appended(info)) => info,
            // Only batches of idempotent producers are ever duplicates.
            Ok(LeaderAppend::Duplicate(_)) => return Err(ErrorCode::UnknownServerError),
            Err(error) => return Err(effects.refuse(error)),
        };
        partition.counts().on_appended(appended.record_count, appended.size_bytes);
        let wakeups = self
            .notify_followers(partition, &mut replica, &appended, &metadata, now)
            .map_err(|error| effects.refuse(error))?;
        effects.then(wakeups);
        Ok(appended.base_offset)
    }

    /// Raises the log start offset to `offset` as the leader in `epoch`, and returns by how much.
    /// Followers learn it from their next fetch, and retention then deletes the segments below it.
    pub(crate) fn prune_for_coordinator(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        offset: Offset,
        effects: &mut CoordinatorEffects,
    ) -> Result<u64, ErrorCode> {
        let mut replica = partition.lock();
        if replica.state.leader_epoch() != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (facts, before) = (replica.facts(), replica.log.log_start_offset());
        let target = replica.state.delete_records_target(offset, &facts);
        let target = target.map_err(|error| error.code())?;
        if replica.log.increment_log_start(target).map_err(|error| effects.refuse(error))? {
            effects.then(DeferredEffects::waking(Wake { fetch: true, ..Wake::NONE }));
        }
        Ok(replica.log.log_start_offset().get().abs_diff(before.get()))
    }

    /// Applies deferred side effects. The caller must hold no lock.
    pub fn apply_coordinator_effects(&self, partition: &Partition, effects: CoordinatorEffects) {
        self.apply_deferred(partition, effects.deferred);
        if let Some(error) = effects.failure {
            self.on_storage_failure(partition, &error);
        }
    }

    /// Reads about `max_bytes` of whole batches, starting at `from` or the log start offset,
    /// whichever is higher. Returns no bytes at the log end.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` unless this broker leads in `epoch`, or a log error.
    pub fn read_for_coordinator(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        effects: &mut CoordinatorEffects,
    ) -> Result<Bytes, ErrorCode> {
        let replica = partition.lock();
        if !replica.state.is_leader() || replica.state.leader_epoch() != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let from = from.max(replica.log.log_start_offset());
        let read = replica.log.read(from, max_bytes, replica.log.log_end(), true);
        let path = replica.log.dir().to_owned();
        drop(replica);
        let found = read.map_err(|error| effects.refuse(error))?;
        // This must fail the log directory (C08), or the broker would stay leader with no
        // coordinator.
        let failed = |source| LogError::Storage { path, action: "read", source };
        found.records.read().map_err(|source| effects.refuse(failed(source)))
    }

    /// The high watermark, as long as this broker leads in `epoch`. Records that still await a
    /// flush do not count.
    pub fn high_watermark_of(&self, partition: &Partition, epoch: LeaderEpoch) -> Option<Offset> {
        let replica = partition.lock();
        let leads = replica.state.is_leader() && replica.state.leader_epoch() == epoch;
        leads.then(|| replica.state.high_watermark().offset.min(replica.acknowledgeable_end()))
    }

    /// Registers the one watcher of `topic`. It is called with no lock held.
    pub fn watch_progress(&self, topic: &str, watcher: ProgressWatcher) {
        self.progress.write().push((topic.into(), Arc::new(super::Watcher(watcher))));
    }

    /// Notifies the topic's watcher, if any.
    pub(super) fn notify_progress(&self, partition: &TopicPartition) {
        let watcher = {
            let watchers = self.progress.read();
            let found = watchers.iter().find(|(topic, _)| partition.topic == *topic);
            found.map(|(_, watcher)| watcher.clone())
        };
        if let Some(watcher) = watcher {
            (watcher.0)(partition);
        }
    }
}
