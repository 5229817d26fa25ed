//! Adopts a log that has no manifest, by inferring what it should contain from the files that exist.
//!
//! That is a log of an earlier release, one that has lost its manifest, or one under Kafka's
//! rules. Segments that extend past the recovery point are validated after a crash. The log is truncated
//! at the first invalid batch, and the epoch cache is reconciled with the rest (T12). The other segments
//! are read once, for the first manifest. Under Kafka's rules they are trusted, unless the log may be
//! tiered (R07).

use std::ops::Range;

use protocol::{LeaderEpoch, Offset};
use replication::LeaderEpochCache;
use replication::producer_state::ProducerStateManager;
use replication::time::Now;

use super::epoch_checkpoint::EpochCheckpoint;
use super::open::{Loaded, Startup};
use super::recover_dir::{DirContents, recover_dir};
use super::{Log, Prefix, Removal, epoch_entries};
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::manifest::{Doubt, SegmentEntry};
use crate::scan::BatchScan;
use crate::segment::Segment;
use crate::validation::Sum;
use crate::{checkpoint, files};

impl<D: Disk> Log<D> {
    pub(super) fn migrate(
        &mut self,
        found: DirContents,
        startup: Startup,
        now: Now,
    ) -> Result<Loaded> {
        self.is_tiered = found.is_tiered;
        self.load_unchecked_files()?;
        let (stored, copied) = self.load_tier_checkpoints()?;
        let stored_offset = stored.as_ref().map(Prefix::offset);
        self.was_empty = self.snapshots.is_empty();
        let mut bases = found.segments;
        if let Some(expected) = stored_offset.or(found.markers.last().copied())
            && bases.first().is_none_or(|first| *first > expected && !found.markers.contains(first))
        {
            self.fill_lost_local_start(&mut bases, expected, stored.is_some(), now)?;
        }
        // A tiered log can lose every file that says so, and its missing segments are then in the tier.
        let is_untiered = !self.is_tiered && (found.is_marked_untiered || !startup.has_tier);
        self.manifest.awaits_tiering = !self.is_tiered && !is_untiered;
        if is_untiered && !found.has_deleted_files {
            self.fill_lost_start(&mut bases, now)?;
        }
        if startup.is_clean && self.manifest.is_enabled {
            self.close_invalid_segment(&mut bases, now)?;
        }
        let bases = self.load_markers(found.markers, bases)?;
        let first = bases.first().copied().unwrap_or_default();
        self.load_prefix(stored.as_ref(), first)?;
        self.drop_partial_prefix(stored_offset, first)?;
        let is_loaded = self.load_segments(bases, startup, now)?;
        if let Some(copied) = copied.filter(|_| !is_loaded) {
            self.skip_copied(copied, now)?;
            return self.migrate(recover_dir(&self.disk, &self.dir)?, startup, now);
        }
        Ok(Loaded { stored_offset, is_unchanged: true })
    }

    /// Reads the leader epochs, the removal offset and the topic id.
    fn load_unchecked_files(&mut self) -> Result<()> {
        let (disk, dir) = (&self.disk, &self.dir);
        let can_repair = self.manifest.is_enabled;
        let epochs = match checkpoint::read_leader_epochs(disk, dir) {
            Err(LogError::CorruptFile { .. }) if can_repair || self.is_tiered => Vec::new(),
            Ok(read) if !read.is_empty() && checkpoint::are_epochs_torn(disk, dir)? => Vec::new(),
            read => read?,
        };
        self.epochs = LeaderEpochCache::from_entries(epoch_entries(epochs.clone()));
        self.epoch_checkpoint = EpochCheckpoint::new(epochs);
        match Removal::read(disk, dir) {
            Err(LogError::CorruptFile { .. }) if can_repair => {
                self.manifest.doubt = Doubt::Contradicted
            }
            read => self.removal = read?,
        }
        self.topic_id = match checkpoint::read_topic_id(disk, dir) {
            Err(LogError::CorruptFile { .. }) if can_repair => None,
            read => read?,
        };
        Ok(())
    }

    /// Handles a tiered log whose local segments should start at `expected`, but start later.
    fn fill_lost_local_start(
        &mut self,
        bases: &mut Vec<Offset>,
        expected: Offset,
        has_checkpoint: bool,
        now: Now,
    ) -> Result<()> {
        tracing::warn!(dir = %self.dir.display(), "the local segment at offset {expected} is missing");
        // Only committed records may be below the local log. Otherwise it ends at the damage.
        // A marker alone is no evidence of that: retention in 0.4.0 removes it last.
        let committed = self.high_watermark.max(self.copied_below).max(self.log_start_offset);
        if bases.first().is_none_or(|first| has_checkpoint && *first > committed) {
            Segment::create(&self.disk, &self.dir, expected, now.wall_clock_ms)?;
            bases.insert(0, expected);
        }
        self.has_lost_segments |= bases[0] > expected.max(self.log_start_offset);
        Ok(())
    }

    /// Creates an empty segment in place of lost first ones, so that they are a gap. Otherwise the log
    /// start offset would rise, and the followers of this replica would delete their copies.
    ///
    /// The leader epochs show where the log started, unless it has `.deleted` files. Those are removed
    /// only after the epochs have been checkpointed. A log with flushed records and no epochs has lost
    /// them too, so nothing but the checkpointed log start offset shows that any record was deleted.
    fn fill_lost_start(&self, bases: &mut Vec<Offset>, now: Now) -> Result<()> {
        let Some(&first) = bases.first() else { return Ok(()) };
        let start = match self.epochs.earliest() {
            Some(earliest) => earliest.start_offset.max(self.log_start_offset),
            None if self.manifest.is_enabled && first < self.recovery_point => {
                self.log_start_offset
            }
            None => return Ok(()),
        };
        // A log whose records are all deleted keeps an entry for the last of them, until it flushes a new one.
        let was_emptied = start == first - 1 && self.recovery_point == first;
        let was_flushed = first <= self.recovery_point;
        if start < first && was_flushed && !was_emptied {
            Segment::create(&self.disk, &self.dir, start, now.wall_clock_ms)?;
            bases.insert(0, start);
        }
        Ok(())
    }

    /// Starts a new segment at the recovery point if the last one has an invalid batch below it. After a
    /// clean shutdown that is damage, which must not be truncated like a torn write.
    fn close_invalid_segment(&self, bases: &mut Vec<Offset>, now: Now) -> Result<()> {
        let Some(&base) = bases.last() else { return Ok(()) };
        let segment = Segment::open(&self.disk, &self.dir, base, now.wall_clock_ms)?.segment;
        let (file, mut sum) = (segment.log_file()?, Sum::default());
        let read = sum.extend(BatchScan::new(&*file, 0, segment.size_bytes()), u64::MAX);
        let possible_ends = sum.end_offset.unwrap_or(base).next()..base + i64::from(i32::MAX);
        if read.map_err(segment.failed("read", files::LOG))?.is_err()
            && possible_ends.contains(&self.recovery_point)
        {
            Segment::create(&self.disk, &self.dir, self.recovery_point, now.wall_clock_ms)?;
            bases.push(self.recovery_point);
        }
        Ok(())
    }

    /// Returns false, and discards no segment, if the log is damaged where the tier has its records.
    fn load_segments(&mut self, bases: Vec<Offset>, startup: Startup, now: Now) -> Result<bool> {
        let mut recover = Vec::with_capacity(bases.len());
        for base in &bases {
            let opened = Segment::open(&self.disk, &self.dir, *base, now.wall_clock_ms)?;
            self.was_empty &= *base == Offset::ZERO && opened.segment.is_empty();
            self.segments.push(opened.segment);
            recover.push(opened.needs_recovery);
        }
        for (segment, next) in self.segments.iter_mut().zip(bases.iter().skip(1)) {
            segment.set_next_offset(*next);
        }
        for (at, recover) in recover.iter_mut().enumerate() {
            *recover = *recover || self.must_validate(at, startup)?;
        }
        let mut state = None;
        let mut at = 0;
        let checkpointed = self.epochs.clone();
        while at < self.segments.len() {
            if !recover[at] {
                if at > 0 && recover[at - 1] {
                    // Epochs that were rebuilt from earlier segments would seem to cover this one.
                    self.epochs = checkpointed.clone();
                }
                self.check_trusted(at)?;
            } else if !self.validate_segment(at, &mut state, now)? {
                if self.is_copied_beyond(self.segments[at].next_offset()) {
                    return Ok(false);
                }
                for later in &self.segments[at + 1..] {
                    self.keep_as_stray(later.base_offset(), now)?;
                }
                self.delete_segments(at + 1..self.segments.len(), now)?;
            }
            at += 1;
        }
        if let Some(last) = self.segments.last_mut()
            && last.load_tail()? > 0
            && last.next_offset() == last.base_offset()
        {
            // The index points at a torn batch, so it does not show where the others end.
            self.validate_segment(self.segments.len() - 1, &mut state, now)?;
            self.active_mut().load_tail()?;
        }
        let end = self.segments.last().map(Segment::next_offset);
        Ok(!self.is_copied_beyond(end.unwrap_or_default()))
    }

    /// Whether the segment at this index cannot be trusted, although its indexes are well-formed.
    fn must_validate(&self, at: usize, startup: Startup) -> Result<bool> {
        let next = self.segments.get(at + 1).map(Segment::base_offset);
        let has_records = self.segments[at].size_bytes() > 0;
        // A flush skips the active segment's indexes, even if that segment rolls immediately afterwards.
        // So the segment with the last flushed batch counts too.
        let is_flushed =
            |next| next < self.recovery_point || (next == self.recovery_point && !has_records);
        if !startup.is_clean && !next.is_some_and(is_flushed) {
            return Ok(true);
        }
        let is_deleted = next.is_some_and(|next| next <= self.log_start_offset);
        if !is_deleted && self.is_tiered || (self.manifest.is_enabled && next.is_none()) {
            return Ok(self.is_tiered || has_records);
        }
        // This must only rebuild indexes, and never truncate the log.
        let rebuilds = self.manifest.is_enabled || (startup.has_tier && !is_deleted);
        Ok(rebuilds
            && has_records
            && self.gap_after(at)?.is_none()
            && self.segments[at].is_valid()?)
    }

    /// Marks a segment that is not validated as damaged if it is short, or could not be rebuilt.
    fn check_trusted(&mut self, at: usize) -> Result<()> {
        let is_invalid = self.manifest.is_enabled && self.segments[at].size_bytes() > 0;
        let problem = match self.gap_after(at)? {
            Some(gap) => format!("the batches end at offset {}", gap.start),
            None if is_invalid => "a batch is invalid".to_owned(),
            None => return Ok(()),
        };
        // The entry has no batches, so that any intact file for these offsets satisfies it.
        let entry = self.segments[at].entry();
        self.mark_damaged(at, SegmentEntry { size_bytes: 0, ..entry }, &problem);
        Ok(())
    }

    /// Validates one segment. Returns false if later segments must be discarded.
    ///
    /// A segment can lose its tail at a batch boundary while its successor survives, so a gap
    /// counts as data loss. Ranges that may have been cleaned, and so were flushed, are exempt.
    fn validate_segment(
        &mut self,
        at: usize,
        state: &mut Option<ProducerStateManager>,
        now: Now,
    ) -> Result<bool> {
        let truncated_bytes = self.rebuild_segment(at, state, reconcile_epoch, now)?;
        let next = self.segments.get(at + 1).map(Segment::base_offset);
        let end = self.segments[at].next_offset();
        let is_explained =
            |next| next <= self.log_start_offset || self.may_be_compacted_below(next);
        let follows = |next| end == next || (end < next && is_explained(next));
        let keep_next = truncated_bytes == 0 && next.is_none_or(follows);
        if let Some(next) = next.filter(|next| keep_next && end < *next) {
            self.segments[at].set_next_offset(next);
            self.sparse_below = self.sparse_below.max(next);
        }
        if next.is_some() {
            self.segments[at].seal()?;
        }
        Ok(keep_next)
    }

    /// Whether compaction can explain a gap that ends at `next`. Kafka's cleaner leaves such gaps,
    /// although Highwater's does not.
    fn may_be_compacted_below(&self, next: Offset) -> bool {
        (self.config.compact && next <= self.recovery_point)
            || self.cleaner_offset.is_some_and(|cleaned| next <= cleaned)
    }

    /// The offsets that are missing after the segment at this index.
    fn gap_after(&self, at: usize) -> Result<Option<Range<Offset>>> {
        let Some(next) = self.segments.get(at + 1).map(Segment::base_offset) else {
            return Ok(None);
        };
        if next <= self.log_start_offset || self.may_be_compacted_below(next) {
            return Ok(None);
        }
        let end = self.segments[at].stored_end()?;
        Ok((end < next).then_some(end..next))
    }
}

/// Corrects the epoch cache wherever it disagrees with a recovered batch.
fn reconcile_epoch(epochs: &mut LeaderEpochCache, epoch: LeaderEpoch, base: Offset) {
    if epoch > LeaderEpoch::NONE && epochs.epoch_at(base) != Some(epoch) {
        epochs.truncate_from_end(base);
        epochs.assign(epoch, base);
    }
}
