//! The fetchers' access to local replicas: appending the leader's records, adopting its high
//! watermark and log start offset, and truncating on divergence (T03, T04, T08, T11, T13).
//!
//! Writes are rejected once the partition no longer follows the fetcher's leader epoch (T10).
//!
//! A truncation blocks its fetcher until it is durable, but holds the partition lock only for the
//! in-memory change. Appends never wait for a sync.

use std::sync::Arc;
use std::time::Duration;

use fetcher::{LeaderData, PartitionFailure, ReplicaAccess, ReplicaError, ReplicaLog};
use protocol::{LeaderEpoch, Offset, TopicIdPartition};
use replication::EpochEndOffset;
use replication::bugs::HistoricalBug;
use replication::internal::{CopySource, LocalLogStart};
use replication::partition::{PartitionRegistration, Wake};
use replication::trace::{Event, Why};
use replication::truncation::{FollowerLog, Truncation, decide_truncation};
use storage::internal::{Withdrawal, confirmed_bytes, is_manifest_owed, may_be_damage};
use storage::{AppendInfo, FlushScope, Log, LogError};

use super::ReplicaManager;
use super::log_copy::active_copy;
use super::remote::restore;
use crate::core::partition::{DeferredEffects, Partition, Replica};

/// What a truncation removes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// The records from the offset on, because of this rule.
    Tail(Why),
    /// All records. The log restarts at the offset.
    All,
}

impl ReplicaManager {
    fn followed(&self, partition: &TopicIdPartition) -> Result<Arc<Partition>, ReplicaError> {
        self.partition(&partition.topic_partition, partition.topic_id)
            .map_err(|_| ReplicaError::NotFollower)
    }

    /// Converts a log error for the fetcher, taking the directory offline on a storage failure.
    pub(super) fn replica_error(&self, partition: &Partition, error: LogError) -> ReplicaError {
        if error.is_out_of_descriptors() || (may_be_damage(&error) && self.logs.repairs_damage()) {
            self.on_storage_failure(partition, &error);
            return ReplicaError::NotNow(error.to_string());
        }
        if error.is_storage_failure() {
            self.on_storage_failure(partition, &error);
            return ReplicaError::Storage(error.to_string());
        }
        match error {
            LogError::UnexpectedAppendOffset { log_end_offset, .. } => {
                ReplicaError::UnexpectedOffset { log_end_offset }
            }
            LogError::CorruptBatch(reason) | LogError::InvalidRecord(reason) => {
                ReplicaError::Corrupt(reason)
            }
            other => ReplicaError::Other(other.to_string()),
        }
    }

    /// Truncates if the replica still follows `leader_epoch`, and applies the effects.
    fn truncate(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        removal: Removal,
    ) -> Result<(), ReplicaError> {
        let found = self.followed(partition)?;
        if self.needs_repair(&found.lock()) {
            return self.begin_repair(&found, None);
        } else if active_copy(&found, leader_epoch).is_some() {
            // The offset refers to the copy, not to the log.
            self.remove_copy(&found, leader_epoch);
            return Ok(());
        }
        let mut deferred = DeferredEffects::default();
        let truncate = || self.truncate_files(&found, leader_epoch, offset, removal, &mut deferred);
        let truncated = self.logs.blocking(truncate);
        self.apply_deferred(&found, deferred);
        truncated.unwrap_or_else(|error| Err(self.replica_error(&found, error)))
    }

    /// Empties the log of a replica that is about to lead, if all its records are deleted and it ends
    /// below the deleted offset (I02). Returns false if that has failed.
    pub(super) fn restart_log_if_deleted(
        &self,
        partition: &Partition,
        registration: &PartitionRegistration,
    ) -> bool {
        let mut replica = partition.lock();
        let facts = replica.facts();
        let Some(start) = replica.state.prepare_log_restart(registration, &facts) else {
            return true;
        };
        drop(replica);
        let (epoch, mut deferred) = (registration.leader_epoch, DeferredEffects::default());
        let restarted = self.truncate_files(partition, epoch, start, Removal::All, &mut deferred);
        self.apply_deferred(partition, deferred);
        let restarted = restarted.inspect_err(|error| self.on_storage_failure(partition, error));
        matches!(restarted, Ok(Ok(())))
    }

    /// Lowers the checkpoints, truncates and syncs. `deferred` is set even if the sync fails. The
    /// inner error means that the role has changed.
    fn truncate_files(
        &self,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        removal: Removal,
        deferred: &mut DeferredEffects,
    ) -> Result<Result<(), ReplicaError>, LogError> {
        let files = partition.lock_files();
        let _checkpoints = self.logs.lower_checkpoints(partition, offset)?;
        let withdrawal = match removal {
            Removal::All => Withdrawal::All(offset),
            Removal::Tail(_) => Withdrawal::From(partition.lock().log.truncation_point(offset)?),
        };
        files.withdraw(withdrawal)?;
        let mut replica = partition.lock();
        let mut copy =
            if removal == Removal::All { None } else { replica.log.prefix_copy(offset)? };
        if let Some(copy) = &mut copy {
            drop(replica);
            copy.run()?;
            replica = partition.lock();
        }
        if !replica.follows(leader_epoch) {
            return Ok(Err(ReplicaError::NotFollower));
        }
        let (name, from) = (partition.id().topic_partition.clone(), replica.log.log_end_offset());
        let (why, event) = match removal {
            Removal::Tail(why) => {
                replica.log.truncate_unsynced(offset, copy, self.now())?;
                let (to, complete) = (replica.log.log_end_offset(), why == Why::CommonEpochEnd);
                (why, Event::Truncated { partition: name, from, to, complete, why })
            }
            Removal::All => {
                replica.log.truncate_fully_unsynced(offset, None, self.now())?;
                let why = Why::BelowLeaderLogStart;
                (why, Event::TruncatedFully { partition: name, from, to: offset, why })
            }
        };
        let facts = replica.facts();
        let effects = replica.state.on_truncated(&facts, why);
        *deferred = replica.apply_effects(effects)?;
        deferred.events.insert(0, event);
        drop(replica);
        files.flush(FlushScope::Pending).map(Ok)
    }

    /// Appends the leader's batches, up to one whose offsets or epoch are in doubt (D02).
    pub(super) fn append_confirmed(
        &self,
        log: &mut Log,
        data: &LeaderData,
        bytes: &bytes::Bytes,
    ) -> Result<Option<AppendInfo>, LogError> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let len = match self.logs.repairs_damage() {
            true => confirmed_bytes(log, bytes, data.leader_epoch, data.high_watermark)?,
            false => bytes.len(),
        };
        log.append_as_follower(&bytes.slice(..len), data.leader_epoch, self.now())
    }

    fn append_locked(
        &self,
        replica: &mut Replica,
        data: &LeaderData,
        bytes: &bytes::Bytes,
    ) -> Result<Option<(Offset, Offset)>, LogError> {
        let info = self.append_confirmed(&mut replica.log, data, bytes)?;
        Ok(info.map(|info| (info.base_offset, info.last_offset.next())))
    }
}

/// Whether the next fetch would acknowledge something that must be durable first.
fn is_flush_owed(log: &Log) -> bool {
    log.is_flush_owed() || is_manifest_owed(log)
}

fn log_of(replica: &Replica) -> ReplicaLog {
    ReplicaLog {
        log_start_offset: replica.log.log_start_offset(),
        log_end_offset: replica.log.log_end_offset(),
        high_watermark: replica.state.high_watermark().offset,
        latest_epoch: replica.log.latest_epoch(),
    }
}

impl ReplicaAccess for ReplicaManager {
    fn rules(&self) -> replication::Rules {
        self.logs.rules()
    }

    fn log(&self, partition: &TopicIdPartition) -> Result<ReplicaLog, ReplicaError> {
        let found = self.followed(partition)?;
        let replica = found.lock();
        let copy = active_copy(&found, replica.state.leader_epoch());
        if copy.is_some() || !self.needs_repair(&replica) {
            return Ok(copy.unwrap_or_else(|| log_of(&replica)));
        }
        drop(replica);
        self.begin_repair(&found, None)?;
        self.log(partition)
    }

    fn decide_truncation(
        &self,
        partition: &TopicIdPartition,
        diverging: EpochEndOffset,
    ) -> Result<Truncation, ReplicaError> {
        let found = self.followed(partition)?;
        let replica = found.lock();
        let log = FollowerLog {
            epochs: replica.log.epochs(),
            log_end: replica.log.log_end_offset(),
            high_watermark: replica.state.high_watermark().offset,
        };
        let truncation = decide_truncation(diverging, &log);
        if truncation.below_high_watermark {
            tracing::warn!(
                partition = %partition.topic_partition,
                to = %truncation.to,
                high_watermark = %log.high_watermark,
                "truncating below the high watermark; this is expected only after an unclean leader election (T02)"
            );
        }
        Ok(truncation)
    }

    fn truncate_to(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.truncate_with_reason(partition, leader_epoch, offset, Why::CommonEpochEnd)
    }

    fn truncate_with_reason(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        why: Why,
    ) -> Result<(), ReplicaError> {
        let first = self.followed(partition)?.lock().log.segment_base_offsets().next();
        let source = CopySource::unbounded(leader_epoch, first.unwrap_or(offset), Offset::ZERO);
        self.truncate_or_copy(partition, offset, why, &source)
    }

    fn truncate_or_copy(
        &self,
        partition: &TopicIdPartition,
        offset: Offset,
        why: Why,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        let found = self.followed(partition)?;
        let replica = found.lock();
        if self.needs_repair(&replica) {
            drop(replica);
            return self.begin_repair(&found, None);
        }
        // After an unclean election, the lost records may be the ones for which compaction has
        // removed earlier values, here or on the replica that this one copied (T13).
        let loses_committed = offset < replica.state.high_watermark().offset;
        let is_incomplete = replica.log.cleaner_offset().is_some_and(|clean| offset < clean)
            || (loses_committed && replica.log.config().compact)
            || source.requires_copy_at(offset, replica.log.removal_offset());
        let is_incomplete =
            is_incomplete && !self.rules().has(HistoricalBug::UncoordinatedCompaction);
        let keeps_records = replica.log.segment_base_offsets().next() < Some(offset);
        let log_start = replica.log.log_start_offset();
        let is_tiered = log_start < offset && offset < replica.log.local_log_start_offset();
        let previous_epoch = replica.log.epochs().epoch_at(offset - 1).filter(|_| is_tiered);
        drop(replica);
        if let Some(previous_epoch) = previous_epoch {
            // The records that both logs have are only in the tier, and so is their producer state.
            let local = LocalLogStart { offset, previous_epoch };
            if restore(self, &found, source.leader_epoch, log_start, local)? {
                return Ok(());
            }
            return self.truncate(partition, source.leader_epoch, log_start, Removal::All);
        }
        if is_incomplete && keeps_records && active_copy(&found, source.leader_epoch).is_none() {
            return self.begin_copy(&found, source);
        }
        self.truncate(partition, source.leader_epoch, offset, Removal::Tail(why))
    }

    fn truncate_fully_and_start_at(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        let found = self.followed(partition)?;
        if self.needs_repair(&found.lock()) {
            return self.begin_repair(&found, Some(offset));
        }
        self.truncate(partition, leader_epoch, offset, Removal::All)
    }

    fn restart_copy(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        log_start_offset: Offset,
        removal_offset: Offset,
    ) -> Result<(), ReplicaError> {
        let found = self.followed(partition)?;
        self.remove_copy(&found, leader_epoch);
        let source = CopySource::unbounded(leader_epoch, log_start_offset, removal_offset);
        self.begin_copy(&found, &source)
    }

    fn copy_from(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.begin_copy(&self.followed(partition)?, source)
    }

    fn start_from_tier(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
        local: LocalLogStart,
    ) -> Result<(), ReplicaError> {
        let found = self.followed(partition)?;
        let is_stored = restore(self, &found, source.leader_epoch, source.log_start_offset, local)?;
        // The leader is about to raise its log start offset.
        is_stored.then_some(()).ok_or(ReplicaError::NotNow("the remote segment is deleted".into()))
    }

    fn append_from_leader(
        &self,
        partition: &TopicIdPartition,
        data: LeaderData,
    ) -> Result<ReplicaLog, ReplicaError> {
        let found = self.followed(partition)?;
        let bytes =
            data.records.read().map_err(|error| ReplicaError::Corrupt(error.to_string()))?;
        if active_copy(&found, data.leader_epoch).is_some() {
            self.append_to_copy(&found, &data, &bytes)?;
            return self.log(partition);
        }
        let mut replica = found.lock();
        if !replica.follows(data.leader_epoch) {
            return Err(ReplicaError::NotFollower);
        }
        let log_end_offset = replica.log.log_end_offset();
        if data.fetch_offset != log_end_offset || self.needs_repair(&replica) {
            return Err(ReplicaError::UnexpectedOffset { log_end_offset });
        }
        let appended = self.append_locked(&mut replica, &data, &bytes);
        let done = appended.and_then(|appended| {
            let facts = replica.facts();
            // A new leader's high watermark can be stale, but only committed records leave the local log.
            let high_watermark = data.high_watermark.max(replica.log.local_log_start_offset());
            let effects = replica.state.on_fetch_response(
                data.leader_epoch,
                high_watermark,
                data.log_start_offset,
                &facts,
            );
            // The role was checked under the same lock, so this cannot fail.
            let effects = effects.unwrap_or_default();
            Ok((appended, replica.apply_effects(effects)?))
        });
        let log = log_of(&replica);
        if is_flush_owed(&replica.log) {
            self.logs.request_flush(&found);
        }
        drop(replica);
        let (appended, mut deferred) = match done {
            Ok(done) => done,
            Err(LogError::UnexpectedAppendOffset { .. })
                if log.log_start_offset == log_end_offset =>
            {
                // The leader's batch overlaps deleted records of an abandoned history (T11).
                self.truncate(partition, data.leader_epoch, log_end_offset, Removal::All)?;
                return Err(ReplicaError::UnexpectedOffset { log_end_offset });
            }
            Err(error) => return Err(self.replica_error(&found, error)),
        };
        if let Some((base_offset, log_end)) = appended {
            self.counts.replication_bytes_in.add(bytes.len() as u64);
            self.record_fetched_from_leader(&found, bytes.len());
            let event = Event::AppendedAsFollower {
                partition: partition.topic_partition.clone(),
                base_offset,
                log_end,
                leader_epoch: data.leader_epoch,
                why: Why::FetchedFromLeader,
            };
            deferred.events.insert(0, event);
            // A consumer or debugging replica may be fetching from this follower.
            deferred.wake = deferred.wake.or(Wake { fetch: true, ..Wake::NONE });
        }
        self.apply_deferred(&found, deferred);
        if log.log_end_offset >= data.high_watermark {
            // The log has caught up without the copy that an earlier leader required.
            self.remove_copy(&found, data.leader_epoch);
        }
        Ok(log)
    }

    fn hold(&self, partition: &TopicIdPartition) -> Duration {
        self.followed(partition).map_or(Duration::ZERO, |found| self.follower_throttle_time(&found))
    }

    fn is_flushing(&self, partition: &TopicIdPartition) -> bool {
        self.followed(partition).is_ok_and(|found| is_flush_owed(&found.lock().log))
            || self.remote.as_ref().is_some_and(|remote| remote.is_restoring(partition))
    }

    fn log_start_moves(&self) -> Option<u64> {
        Some(self.logs.log_start_moves())
    }

    fn trace(&self, event: Event) {
        self.host.trace.emit(self.now(), self.config.node, event);
    }

    fn on_partition_failed(&self, partition: &TopicIdPartition, failure: &PartitionFailure) {
        let error_code = match failure {
            PartitionFailure::Fenced(_) => protocol::ErrorCode::FencedLeaderEpoch.code(),
            PartitionFailure::Replica(_) => protocol::ErrorCode::UnknownServerError.code(),
        };
        if let Ok(found) = self.followed(partition) {
            let event = Event::FetchStopped {
                partition: partition.topic_partition.clone(),
                error_code,
                why: Why::EpochMismatch,
            };
            let deferred = DeferredEffects { events: vec![event], ..DeferredEffects::default() };
            self.apply_deferred(&found, deferred);
        }
    }
}
