//! Copies a compacted or damaged log again, beside the old one, and then replaces it (T13, D03).
//!
//! Until then the old log is the replica: it is reported to the controller, leads if it is elected,
//! and survives a restart. Only the fetcher sees the copy, and only in the leader epoch that the copy
//! continues from. A new leader therefore gets its first fetch from the end of the old log, and its
//! response decides whether the copy is still needed.

use std::sync::Arc;

use bytes::Bytes;
use fetcher::{LeaderData, ReplicaError, ReplicaLog};
use protocol::{LeaderEpoch, Offset};
use replication::internal::{CopyProgress, CopySource, Reusable};
use replication::partition::PartitionRegistration;
use replication::time::Now;
use replication::trace::{Event, Why};
use replication::{LogFacts, LogOffsetMetadata};
use storage::internal::{
    create_copy, damage, flush_copy, is_copy_intact, keep_damaged_files, replace_with_copy,
};
use storage::{AdoptedRemoval, FlushScope, Log, LogError};

use super::ReplicaManager;
use super::remote::apply_tiering;
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::{DeferredEffects, FilesGuard, LogCopy, Partition};

/// How often a copy is truncated in search of an offset at which no transaction is open.
const MAX_TRANSACTION_TRUNCATIONS: usize = 16;

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// The offsets of the copy that continues from the leader of `leader_epoch`, if there is one. A copy
/// that has failed to replace the log is not active, because a fetch from its end could join the ISR.
pub(super) fn active_copy(partition: &Partition, leader_epoch: LeaderEpoch) -> Option<ReplicaLog> {
    let copy = partition.copy();
    let LogCopy { log, progress } = copy.as_deref()?;
    if progress.source().leader_epoch != leader_epoch
        || progress.is_reached_by(log.log_end_offset())
    {
        return None;
    }
    Some(ReplicaLog {
        log_start_offset: log.log_start_offset(),
        log_end_offset: log.log_end_offset(),
        high_watermark: log.log_end_offset(),
        latest_epoch: log.latest_epoch(),
    })
}

/// Makes every other replica copy the log of this unclean leader, unless it is empty. Write the
/// result with the files lock held.
pub(super) fn raise_removal_offset(
    log: &mut Log,
    registration: &PartitionRegistration,
) -> Option<AdoptedRemoval> {
    let end = Some(log.log_end_offset()).filter(|end| *end > Offset::ZERO)?;
    let removal = log.begin_adoption(registration.leader_epoch, end);
    log.complete_adoption(&removal);
    Some(removal)
}

impl ReplicaManager {
    /// Continues the partition's copy from `source` as far as that is safe, or begins one.
    pub(super) fn begin_copy(
        &self,
        partition: &Arc<Partition>,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.change_copy(partition, source.leader_epoch, |slot| {
            let is_reused =
                slot.as_mut().map_or(Ok(false), |copy| keep_reusable(copy, source, self.now()))?;
            let copy = match slot.take().filter(|_| is_reused) {
                Some(copy) => slot.insert(copy),
                None => slot.insert(self.create_copy(partition, source)?),
            };
            let removal_offset = source.compaction.removal_offset.max(copy.log.removal_offset());
            let adopted = copy.log.begin_adoption(source.leader_epoch, removal_offset);
            adopted.write()?;
            copy.log.complete_adoption(&adopted);
            copy.progress.continue_from(source.clone(), copy.log.log_end_offset());
            Ok(())
        })
    }

    fn create_copy(
        &self,
        partition: &Partition,
        source: &CopySource,
    ) -> Result<Box<LogCopy>, LogError> {
        let (name, start) = (&partition.id().topic_partition, source.log_start_offset);
        let replica = partition.lock();
        let (dir, config) = (replica.log.dir().to_path_buf(), replica.log.config().clone());
        let has_records = !is_empty(&replica.log);
        let (cause, rule) =
            if damage(&replica.log).is_some() { ("damage", "D03") } else { ("compaction", "T13") };
        drop(replica);
        let mut log =
            create_copy(self.logs.disk(), &dir, (name.clone(), config), start, self.now())?;
        storage::internal::keep_manifest_under(&mut log, self.logs.rules());
        if has_records {
            tracing::info!(
                target: EVENT_LOGGER, node = %self.config.node,
                "{name}: copying the log again after {cause}, from offset {start} ({rule})"
            );
        }
        Ok(Box::new(LogCopy { log, progress: CopyProgress::new(source.clone()) }))
    }

    /// Appends the leader's records to the active copy.
    pub(super) fn append_to_copy(
        &self,
        partition: &Arc<Partition>,
        data: &LeaderData,
        bytes: &Bytes,
    ) -> Result<(), ReplicaError> {
        self.change_copy(partition, data.leader_epoch, |slot| {
            let LogCopy { log, progress } = slot.as_deref_mut().ok_or_else(|| {
                ReplicaError::NotNow("the new copy of the log has been removed".to_owned())
            })?;
            if data.fetch_offset != log.log_end_offset() {
                let log_end_offset = log.log_end_offset();
                return Err(ReplicaError::UnexpectedOffset { log_end_offset }.into());
            }
            progress.on_high_watermark(data.high_watermark);
            if !bytes.is_empty() {
                self.append_confirmed(log, data, bytes)?;
                self.counts.replication_bytes_in.add(bytes.len() as u64);
                self.record_fetched_from_leader(partition, bytes.len());
            }
            log.on_high_watermark(log.log_end_offset());
            log.increment_log_start(data.log_start_offset.min(log.log_end_offset()))?;
            // Maintenance does not flush the copy's rolled segments.
            if log.has_unflushed_segments() {
                log.flush()?;
            }
            Ok(())
        })
    }

    /// Removes the partition's copy, so that fetching returns to the log.
    pub(super) fn remove_copy(&self, partition: &Partition, leader_epoch: LeaderEpoch) {
        if partition.copy().is_some() {
            self.logs.blocking(|| {
                let files = partition.lock_files();
                if partition.lock().follows(leader_epoch) {
                    files.remove_copy();
                }
            });
        }
    }

    /// Runs `change` without the partition lock, and replaces the log if that completes the copy.
    pub(super) fn change_copy(
        &self,
        partition: &Arc<Partition>,
        leader_epoch: LeaderEpoch,
        change: impl FnOnce(&mut Option<Box<LogCopy>>) -> Result<(), CopyError>,
    ) -> Result<(), ReplicaError> {
        let mut deferred = DeferredEffects::default();
        let is_damaged = || damage(&partition.lock().log).is_some();
        let was_damaged = is_damaged();
        let changed = self.logs.blocking(|| {
            let files = partition.lock_files();
            if partition.is_removed() || !partition.lock().follows(leader_epoch) {
                return Err(ReplicaError::NotFollower.into());
            }
            let taken = partition.copy().take();
            let mut slot = taken.filter(|copy| is_copy_intact(&copy.log));
            let changed = change(&mut slot)
                .and_then(|()| self.replace_if_complete(&files, &mut slot, &mut deferred));
            *partition.copy() = slot;
            changed
        });
        self.apply_deferred(partition, deferred);
        if was_damaged && !is_damaged() {
            self.logs.note_repair(partition);
            apply_tiering(self, partition);
        }
        changed.map_err(|error| match error {
            CopyError::Log(error) => self.replica_error(partition, error),
            CopyError::Replica(error) => error,
        })
    }

    /// Makes the copy the log, if it is complete. `deferred` is set even if a later step fails.
    fn replace_if_complete(
        &self,
        files: &FilesGuard<'_>,
        slot: &mut Option<Box<LogCopy>>,
        deferred: &mut DeferredEffects,
    ) -> Result<(), CopyError> {
        let partition = files.partition();
        let Some(LogCopy { log, progress }) = slot.as_deref_mut() else { return Ok(()) };
        let (start, end) = (log.local_log_start_offset(), log.log_end_offset());
        if !progress.is_complete(end, is_dispensable(&partition.lock().log, log)) {
            return Ok(());
        }
        let &CopySource { leader_epoch, high_watermark, .. } = progress.source();
        flush_copy(log, high_watermark)?;
        files.flush(FlushScope::Pending)?;
        let checkpoints = self.logs.lock_checkpoints();
        let mut replica = partition.lock();
        let copy =
            slot.take_if(|_| replica.follows(leader_epoch)).ok_or(ReplicaError::NotFollower)?;
        let (name, from) = (&partition.id().topic_partition, replica.log.log_end_offset());
        // A transaction can outlive the segments that retention deleted.
        let is_unused = from == start
            && replica.log.size_bytes() == 0
            && replica.log.first_unstable_offset().is_none();
        keep_damaged_files(&replica.log, self.now())?;
        replace_with_copy(&mut replica.log, copy.log)?;
        // To the replication rules, the log has been emptied and has then received the copy.
        let (why, log_end) = (Why::BelowLeaderLogStart, LogOffsetMetadata::message_only(start));
        let emptied = LogFacts { log_start: start, log_end, first_unstable: None };
        let mut effects = replica.state.on_truncated(&emptied, why);
        // A tiered log keeps the records below `start`, so it has only lost a tail.
        let kept = if replica.log.log_start_offset() < start { from.min(start) } else { from };
        if !is_unused {
            let partition = name.clone();
            effects
                .events
                .insert(0, Event::TruncatedFully { partition, from: kept, to: start, why });
        }
        if kept < from {
            let (partition, why) = (name.clone(), Why::CommonEpochEnd);
            let event = Event::Truncated { partition, from, to: kept, complete: true, why };
            effects.events.insert(0, event);
        }
        effects.events.extend((start < end).then(|| Event::AppendedAsFollower {
            partition: name.clone(),
            base_offset: start,
            log_end: end,
            leader_epoch,
            why: Why::FetchedFromLeader,
        }));
        let facts = replica.facts();
        let fetched =
            replica.state.on_fetch_response(leader_epoch, high_watermark, facts.log_start, &facts);
        *deferred = replica.apply_effects(effects.then(fetched.unwrap_or_default()))?;
        let high_watermark = replica.state.high_watermark().offset;
        replica.log.on_high_watermark(high_watermark);
        drop(replica);
        self.logs.commit_copy(partition, checkpoints)?;
        let repaired = files.repair(self.now())?;
        *deferred = std::mem::take(deferred).then(repaired);
        Ok(())
    }
}

fn is_empty(log: &Log) -> bool {
    log.log_start_offset() == log.log_end_offset()
}

/// Whether `log` has no record that an incomplete `copy` lacks. The start offset of a damaged log is no
/// evidence of that, so the leader must have deleted all its offsets. Such a log must not wait for the
/// leader's response either, because the first fetch from the copy can already join the ISR.
fn is_dispensable(log: &Log, copy: &Log) -> bool {
    match damage(log) {
        Some(_) => log.log_end_offset() <= copy.log_start_offset(),
        None => is_empty(log),
    }
}

/// Truncates `copy` to the part that can continue from `source`. Returns false if there is none.
fn keep_reusable(copy: &mut LogCopy, source: &CopySource, now: Now) -> Result<bool, LogError> {
    let LogCopy { log, progress } = copy;
    let (mut end, must_be_closed) = match progress.reusable(source, log.log_end_offset()) {
        Reusable::Nothing => return Ok(false),
        Reusable::Below(end) => (end, false),
        Reusable::ClosedBelow(end) => (end, true),
    };
    for _ in 0..MAX_TRANSACTION_TRUNCATIONS {
        if end < source.log_start_offset.max(log.log_start_offset()) {
            break;
        }
        log.truncate_to(end, now)?;
        log.on_high_watermark(log.log_end_offset());
        match log.first_unstable_offset().filter(|_| must_be_closed) {
            // Another transaction can be open where this one begins.
            Some(first) => end = first,
            None => return Ok(log.log_end_offset() >= source.log_start_offset),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use protocol::messages::fetch_response::PartitionData;
    use protocol::records::{BatchBuilder, EndTransactionMarker, ProducerStamp};
    use protocol::{ProducerEpoch, ProducerId, TopicPartition};
    use replication::LeaderEpochCache;
    use replication::internal::CompactionReport;
    use replication::time::Instant;
    use storage::memory::SimDisk;
    use storage::{DynDisk, LogConfig};

    use super::*;

    const NOW: Now = Now { monotonic: Instant::ZERO, wall_clock_ms: 0 };

    fn source(epoch: i32) -> CopySource {
        let mut epochs = LeaderEpochCache::new();
        epochs.assign(LeaderEpoch(0), Offset::ZERO);
        epochs.assign(LeaderEpoch(epoch), Offset(100));
        let mut data =
            PartitionData { high_watermark: 100, log_start_offset: 0, ..Default::default() };
        CompactionReport::new(Offset(50), Some(Offset(90)), &epochs).write(&mut data);
        CopySource::of(LeaderEpoch(epoch), &data)
    }

    /// A copy with one batch per character: a producer's data in lower case, its marker in upper case.
    fn copy_of(batches: &str) -> LogCopy {
        let (disk, name) = (DynDisk::new(SimDisk::new()), TopicPartition::new("t", 0));
        let of = (name, LogConfig::default());
        let mut log = create_copy(&disk, "/t-0".as_ref(), of, Offset::ZERO, NOW).unwrap();
        for (offset, batch) in (0..).map(Offset).zip(batches.bytes()) {
            let (id, epoch) = (ProducerId(batch.to_ascii_lowercase().into()), ProducerEpoch(0));
            let bytes = if batch.is_ascii_uppercase() {
                let marker = EndTransactionMarker { commit: true, coordinator_epoch: 0 };
                marker.build(offset, LeaderEpoch(0), 0, (id, epoch))
            } else {
                let mut builder = BatchBuilder::new(offset)
                    .leader_epoch(LeaderEpoch(0))
                    .producer(ProducerStamp { id, epoch, base_sequence: 0 })
                    .transactional();
                builder.append(0, Some(b"key"), Some(b"value"), []).unwrap();
                builder.build()
            };
            log.append_as_follower(&bytes.unwrap(), LeaderEpoch(1), NOW).unwrap();
        }
        LogCopy { log, progress: CopyProgress::new(source(1)) }
    }

    #[test]
    fn t13_a_new_leader_continues_a_copy_only_from_where_no_transaction_is_open() {
        for (batches, epoch, end) in
            [("aAbB", 2, 4), ("aAb", 2, 2), ("aAbcBdC", 2, 2), ("aAbcBdC", 1, 7)]
        {
            let mut copy = copy_of(batches);
            assert!(keep_reusable(&mut copy, &source(epoch), NOW).unwrap());
            assert_eq!(copy.log.log_end_offset(), Offset(end), "{batches}");
        }
    }
}
