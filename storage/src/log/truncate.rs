//! Truncating a diverged follower (T01-T05), resetting a log to a new offset (T11), and advancing
//! the log start offset for DeleteRecords and retention (I02).
//!
//! A truncation must be durable before the next append. Otherwise a crash could restore truncated
//! batches below records synced afterwards. The `_unsynced` methods leave that as a pending sync,
//! which can run without the partition lock (`flush.rs`). Callers must first lower the checkpoints
//! with [`crate::LogDir::lower_checkpoints`].

use protocol::Offset;
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;

use super::manifest_state::Withdrawal;
use super::{FlushScope, Log, Prefix, snapshot_path};
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::segment::{Segment, remove_if_exists};
use crate::segment_recover::PrefixCopy;

impl<D: Disk> Log<D> {
    /// Removes all records at or above `target`. Returns true if any were removed. A batch that
    /// straddles `target` is removed entirely, so the log may end below it.
    ///
    /// If `target` is below the first segment, the log is emptied and restarts there, or at its log
    /// start offset if that is lower.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn truncate_to(&mut self, target: Offset, now: Now) -> Result<bool> {
        let is_truncated = self.truncate_unsynced(target, None, now)?;
        self.flush_now(FlushScope::Pending).map(|()| is_truncated)
    }

    /// Like [`Log::truncate_to`], but leaves a pending sync. `copy` is the finished result of
    /// [`Log::prefix_copy`] for the same target, with no truncation or swap since.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn truncate_unsynced(
        &mut self,
        target: Offset,
        copy: Option<PrefixCopy>,
        now: Now,
    ) -> Result<bool> {
        let is_truncated = self.run_interruptible(|log| log.truncate_tail(target, copy, now))?;
        if is_truncated {
            self.assert_truncated(target);
        }
        Ok(is_truncated)
    }

    /// The copy that truncating to `target` needs because a reader is using the segment (F08).
    /// Running it first, without the partition lock, keeps the truncation itself short.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn prefix_copy(&self, target: Offset) -> Result<Option<PrefixCopy>> {
        self.check_not_interrupted()?;
        if !(self.segments[0].base_offset()..self.log_end_offset()).contains(&target) {
            return Ok(None);
        }
        let segment = &self.segments[self.segment_at(target)];
        let first_dropped = segment.locate(target).map_err(LogError::escalate)?;
        Ok(first_dropped.and_then(|batch| segment.prefix_copy(u64::from(batch.position))))
    }

    /// The first offset that truncating to `target` would remove: the base offset of a straddling
    /// batch, or else `target`.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn truncation_point(&self, target: Offset) -> Result<Offset> {
        self.check_not_interrupted()?;
        if !(self.segments[0].base_offset()..self.log_end_offset()).contains(&target) {
            return Ok(target);
        }
        let segment = &self.segments[self.segment_at(target)];
        let first_dropped =
            segment.up_to_damage(segment.locate(target)).map_err(LogError::escalate)?;
        Ok(first_dropped.map_or(target, |batch| target.min(batch.base_offset)))
    }

    fn truncate_tail(
        &mut self,
        target: Offset,
        copy: Option<PrefixCopy>,
        now: Now,
    ) -> Result<bool> {
        let end = self.log_end_offset();
        if target >= end {
            // An empty epoch started here may conflict with the new leader's epochs.
            self.epochs.truncate_from_end(end);
            return Ok(false);
        }
        if target < self.segments[0].base_offset() {
            // Starting above records in the remote tier would drop them from the log.
            self.reset_to(target.min(self.log_start_offset), None, now)?;
            return Ok(true);
        }
        self.withdraw(Withdrawal::From(self.truncation_point(target)?))?;
        self.forget_copied(target)?;
        self.begin_truncation();
        let keep = self.segment_at(target);
        self.delete_segments(keep + 1..self.segments.len(), now)?;
        let new_end = self.active_mut().truncate_to(target, copy)?;
        self.log_start_offset = self.log_start_offset.min(new_end);
        self.recovery_point = self.recovery_point.min(new_end);
        self.sparse_below = self.sparse_below.min(new_end);
        self.cleaner_offset = self.cleaner_offset.map(|cleaned| cleaned.min(new_end));
        self.remove_snapshots(|offset| offset > new_end)?;
        // The injected bug (KAFKA-10706) keeps entries that may conflict with the new leader's.
        if !bugs::is_active(HistoricalBug::EpochsOutliveTruncation) {
            self.epochs.truncate_from_end(new_end);
        }
        self.reload_producers(now)?;
        Ok(true)
    }

    /// Invalidates flushes and cleanings in progress, and records the pending sync.
    fn begin_truncation(&mut self) {
        self.truncations += 1;
        self.dir_version += 1;
        self.flush_target = Offset::ZERO;
        self.pending_sync.get_or_insert_default().is_truncated = true;
    }

    /// Empties the log and restarts it at `start`. Pass `log_start_offset` if the next batch
    /// straddles the log start offset (T11).
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        log_start_offset: Option<Offset>,
        now: Now,
    ) -> Result<()> {
        self.truncate_fully_unsynced(start, log_start_offset, now)?;
        self.flush_now(FlushScope::Pending)
    }

    /// Like [`Log::truncate_fully_and_start_at`], but leaves a pending sync.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn truncate_fully_unsynced(
        &mut self,
        start: Offset,
        log_start_offset: Option<Offset>,
        now: Now,
    ) -> Result<()> {
        self.run_interruptible(|log| log.reset_to(start, log_start_offset, now))
    }

    fn reset_to(
        &mut self,
        start: Offset,
        log_start_offset: Option<Offset>,
        now: Now,
    ) -> Result<()> {
        if self.size_bytes() > 0 || self.has_damage {
            self.withdraw(Withdrawal::All(start))?;
        }
        if self.is_tiered {
            self.forget_copied(Offset::ZERO)?;
            Prefix::empty(start).write_checkpoint(&self.disk, &self.dir)?;
        }
        self.begin_truncation();
        let retired = self.segments.len();
        for at in 0..retired {
            self.retire_segment(at, now)?;
        }
        self.remove_snapshots(|_| true)?;
        self.remove_marker()?;
        let segment = Segment::create(&self.disk, &self.dir, start, now.wall_clock_ms)?;
        self.segments.push(segment);
        self.segments.drain(..retired);
        self.epochs.clear();
        self.producers.clear(start);
        self.sparse_below = Offset::ZERO;
        self.log_start_offset = log_start_offset.unwrap_or(start);
        // The pending sync raises it to `start`. Until then a crash can restore the old segments.
        self.recovery_point = self.recovery_point.min(start);
        self.cleaner_offset = self.cleaner_offset.map(|cleaned| cleaned.min(start));
        Ok(())
    }

    /// Advances the log start offset to `new_start`. Returns true if it moved. The next retention
    /// pass deletes the segments below it. The caller checks that it does not exceed the high
    /// watermark (I02).
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] above the log end offset, or a storage failure.
    pub fn increment_log_start(&mut self, new_start: Offset) -> Result<bool> {
        if new_start > self.log_end_offset() {
            return Err(LogError::OffsetOutOfRange {
                requested: new_start,
                log_start_offset: self.log_start_offset,
                log_end_offset: self.log_end_offset(),
            });
        }
        if new_start <= self.log_start_offset {
            return Ok(false);
        }
        self.log_start_offset = new_start;
        self.epoch_checkpoint.on_log_start(&self.epochs, new_start);
        self.epochs.truncate_from_start(new_start);
        self.producers.on_log_start(new_start);
        Ok(true)
    }

    /// Deletes the producer snapshots whose offset satisfies `is_stale`.
    pub(super) fn remove_snapshots(&mut self, is_stale: impl Fn(Offset) -> bool) -> Result<()> {
        let stale: Vec<Offset> =
            self.snapshots.iter().copied().filter(|offset| is_stale(*offset)).collect();
        for offset in stale {
            remove_if_exists(&self.disk, &snapshot_path(&self.dir, offset))?;
            self.snapshots.remove(&offset);
            self.dir_version += 1;
        }
        Ok(())
    }
}
