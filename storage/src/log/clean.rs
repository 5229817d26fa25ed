//! Computes a log's cleanable range and swaps in cleaned segments.
//!
//! The cleaner processes sealed segments below the last stable offset, up to the first one younger
//! than `min.compaction.lag.ms`. Keys are unique below [`Log::cleaner_offset`].
//!
//! The swap follows Kafka's protocol: sync the new `.cleaned` files, rename them to `.swap`, rename
//! the old files to `.deleted`, then drop the `.swap` suffix. The directory is synced between the
//! rename steps so that `recover_dir.rs` can interpret any crash state. Slices of the old files
//! stay readable (F08). A segment that lacks a tombstone or marker first checkpoints the new removal
//! offset (T13). The syncs belong to a [`Swap`], so they can run without the partition lock.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::{LeaderEpoch, Offset, ProducerId};
use replication::bugs::HistoricalBug;
use replication::time::Now;

use super::damage::damage;
use super::manifest_state::{ManifestWrite, complete_manifest};
use super::{Log, Removal};
use crate::cleaner::{CleanedSegment, Cleaning, LastRecord, Source};
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::manifest::SegmentEntry;
use crate::scan::Step;
use crate::segment::Segment;

/// A log's cleanable range and size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cleanable {
    /// The first offset that has never been cleaned.
    pub first_dirty: Offset,
    /// The first offset that must not be cleaned.
    pub first_uncleanable: Offset,
    /// Bytes of the segments that begin below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes from `first_dirty` to `first_uncleanable`.
    pub dirty_bytes: u64,
    /// How far the oldest dirty record is past `max.compaction.lag.ms`, or 0.
    pub overdue_ms: i64,
}

impl Cleanable {
    /// The dirty fraction of the cleanable bytes.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 { 0.0 } else { self.dirty_bytes as f64 / total as f64 }
    }

    /// Whether the log exceeds `min.cleanable.dirty.ratio` or its maximum compaction lag.
    pub fn is_due(&self, min_dirty_ratio: f64) -> bool {
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || self.dirty_ratio() > min_dirty_ratio)
    }
}

/// A segment swap that is waiting for a directory sync. Until it ends, the log may be appended to
/// and read, but not truncated, renamed or subjected to retention.
#[derive(Debug)]
pub struct Swap {
    disk: DynDisk,
    dir: PathBuf,
    phase: SwapPhase,
}

/// The renames that the next sync makes durable.
#[derive(Debug)]
enum SwapPhase {
    /// Nothing is renamed yet. The sync writes the new removal offset, and lists the new segment.
    Announced(Box<CleanedSegment>, Option<Box<ManifestWrite>>),
    /// The new segment has the `.swap` suffix.
    Staged(Box<CleanedSegment>),
    /// The old segments are `.deleted`, and the new one with this base offset serves reads.
    Replaced(Offset),
    /// The new segment has its final name.
    Renamed,
}

impl SwapPhase {
    fn staged(mut cleaned: Box<CleanedSegment>) -> Result<Self> {
        cleaned.segment.rename_suffix(".swap")?;
        Ok(Self::Staged(cleaned))
    }
}

impl Swap {
    /// Syncs the partition directory. Pass the result to [`Log::continue_swap`].
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync(&self) -> Result<()> {
        match &self.phase {
            SwapPhase::Announced(cleaned, manifest) => {
                cleaned.removal.map_or(Ok(()), |removal| removal.write(&self.disk, &self.dir))?;
                manifest.as_ref().map_or(Ok(()), |manifest| manifest.run())
            }
            _ => self.disk.sync_dir(&self.dir).at("sync", &self.dir),
        }
    }
}

impl<D: Disk> Log<D> {
    /// Returns the cleanable range, or `None` if the log is not compacted.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn cleanable(&self, last_stable_offset: Offset, now: Now) -> Result<Option<Cleanable>> {
        self.check_not_interrupted()?;
        if !self.config.compact || damage(self).is_some() {
            return Ok(None);
        }
        let valid = self.log_start_offset..=self.log_end_offset();
        let first_dirty =
            self.cleaner_offset.filter(|at| valid.contains(at)).unwrap_or(self.log_start_offset);
        let active = self.segments.len() - 1;
        let from = self.segment_at(first_dirty);
        let dirty = &self.segments[from..active.max(from)];
        let mut bound = last_stable_offset;
        if self.config.min_compaction_lag_ms > 0 {
            let newest = now.wall_clock_ms.saturating_sub(self.config.min_compaction_lag_ms);
            let young = dirty.iter().find(|segment| segment.retention_timestamp_ms() > newest);
            bound = young.map_or(bound, |segment| bound.min(segment.base_offset()));
        }
        let end = self.segment_at(bound).min(active);
        let first_uncleanable = self.segments[end].base_offset().max(first_dirty);
        let sizes = |range: Range<usize>| -> u64 {
            self.segments.get(range).unwrap_or_default().iter().map(Segment::size_bytes).sum()
        };
        let clean = self.segments.partition_point(|segment| segment.base_offset() < first_dirty);
        Ok(Some(Cleanable {
            first_dirty,
            first_uncleanable,
            clean_bytes: sizes(0..clean),
            dirty_bytes: sizes(from..end),
            overdue_ms: self.overdue_ms(dirty, now)?,
        }))
    }

    fn overdue_ms(&self, dirty: &[Segment], now: Now) -> Result<i64> {
        let allowed = self.config.max_compaction_lag_ms.max(0);
        if allowed == i64::MAX {
            return Ok(0);
        }
        let mut oldest = i64::MAX;
        for segment in dirty {
            let first = segment.headers_from(0)?.next();
            let first = first.map_err(segment.failed("read", crate::files::LOG))?;
            if let Step::Batch(_, header) = first
                && header.max_timestamp() > 0
            {
                oldest = oldest.min(header.max_timestamp());
            }
        }
        Ok(now.wall_clock_ms.saturating_sub(allowed).saturating_sub(oldest).max(0))
    }

    /// Plans a cleaning of `cleanable`. [`Cleaning::step`] then does the work without the log's
    /// lock.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn begin_cleaning(&mut self, cleanable: &Cleanable, now: Now) -> Result<Cleaning<D>> {
        let flush = self.begin_flush()?;
        let active = self.segments.len() - 1;
        let end = cleanable.first_uncleanable;
        let sources: Vec<Source> = self.segments[..active]
            .iter()
            .zip(&self.segments[1..])
            .take_while(|(segment, _)| segment.base_offset() < end)
            .map(|(segment, next)| Source {
                base_offset: segment.base_offset(),
                end_offset: next.base_offset(),
                file: segment.log.clone(),
                path: segment.log_path(),
                version: Arc::downgrade(&segment.version),
                size_bytes: segment.size_bytes(),
                checksum: self.manifest.is_enabled.then_some(segment.checksum),
                index_bytes: segment.index_bytes(),
                modified_ms: segment.modified_ms,
            })
            .collect();
        let first = self.segments[0].base_offset();
        let mut aborted = self.aborted_transactions(first, end)?;
        aborted.dedup();
        let last_records = self.last_records(end, now)?;
        Ok(Cleaning::new(crate::cleaner::Plan {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            segment_bytes: self.config.segment_bytes.into(),
            limits: self.index_limits(),
            delete_retention_ms: self.config.delete_retention_ms,
            now_ms: now.wall_clock_ms,
            truncations: self.truncations,
            sources,
            first_dirty: cleanable.first_dirty,
            removal: Removal {
                epoch: self.latest_epoch().unwrap_or(LeaderEpoch::NONE),
                offset: self.removal_offset(),
            },
            removal_limit: end,
            keeps_epoch_starts: !self.rules.has(HistoricalBug::CompactionDropsEpochStart),
            last_records,
            aborted,
            flush,
        }))
    }

    /// Finds each active producer's last batch below `end`. Later batches may still be truncated,
    /// and producer state would then be rebuilt from this one. The current state keeps only recent
    /// batches, so this reconstructs the state at `end`.
    fn last_records(&mut self, end: Offset, now: Now) -> Result<BTreeMap<ProducerId, LastRecord>> {
        let state_at_end = self.producers_at(end, now)?;
        let active = self.producers.active_producers();
        let entries = active.filter_map(|producer| state_at_end.entry(producer.producer_id));
        let last_records = entries.map(|entry| {
            let last_data_offset = entry.last_batch().map(|batch| batch.last_offset);
            let producer_epoch = entry.producer_epoch;
            (entry.producer_id, LastRecord { last_data_offset, producer_epoch })
        });
        Ok(last_records.collect())
    }

    /// Swaps in the segment announced by [`CleaningStep::Install`](crate::cleaner::CleaningStep).
    /// If the source segments have changed, returns false and leaves the log untouched; the
    /// cleaning must then stop.
    ///
    /// # Errors
    /// A storage failure leaves the log unusable.
    pub fn install_cleaned(&mut self, cleaning: &mut Cleaning<D>, now: Now) -> Result<bool> {
        let mut next = self.begin_swap(cleaning)?;
        let is_accepted = next.is_some();
        while let Some(swap) = next {
            let synced = swap.sync();
            next = self.continue_swap(swap, synced, cleaning, now)?;
        }
        Ok(is_accepted)
    }

    /// The first step of [`Log::install_cleaned`]. Returns `None` if the source segments have
    /// changed.
    ///
    /// # Errors
    /// A storage failure leaves the log unusable.
    pub fn begin_swap(&mut self, cleaning: &mut Cleaning<D>) -> Result<Option<Swap>> {
        if let Some(ticket) = cleaning.flushed() {
            self.complete_flush(&ticket);
        }
        let Some(cleaned) = cleaning.take_cleaned() else {
            return Ok(None);
        };
        self.run_interruptible(|log| {
            if !log.is_being_cleaned_by(cleaning) || log.range_of(&cleaned.sources).is_none() {
                return cleaned.segment.remove_files().map(|()| None);
            }
            let end_offset = cleaned.sources.last().map_or(Offset::ZERO, |last| last.end_offset);
            log.sparse_below = log.sparse_below.max(end_offset);
            log.manifest.swap = Some(SegmentEntry { end_offset, ..cleaned.segment.entry() });
            let mut manifest = log.manifest(&[]);
            manifest.removal = cleaned.removal.map(Removal::pair).or(manifest.removal);
            let phase = match log.prepare_manifest(manifest) {
                None if cleaned.removal.is_none() => SwapPhase::staged(Box::new(cleaned))?,
                manifest => SwapPhase::Announced(Box::new(cleaned), manifest.map(Box::new)),
            };
            Ok(Some(Swap { disk: log.disk.clone(), dir: log.dir.clone(), phase }))
        })
    }

    /// Performs the renames that follow [`Swap::sync`], whose result is `synced`. Returns `None`
    /// once the swap has ended.
    ///
    /// # Errors
    /// A storage failure leaves the log unusable.
    pub fn continue_swap(
        &mut self,
        swap: Swap,
        synced: Result<()>,
        cleaning: &mut Cleaning<D>,
        now: Now,
    ) -> Result<Option<Swap>> {
        self.run_interruptible(|log| {
            synced?;
            let phase = match swap.phase {
                SwapPhase::Announced(cleaned, manifest) => {
                    manifest.inspect(|manifest| complete_manifest(log, manifest));
                    Some(SwapPhase::staged(cleaned)?)
                }
                SwapPhase::Staged(cleaned) => log.replace_sources(*cleaned, now)?,
                SwapPhase::Replaced(base_offset) => {
                    let at = log.segment_at(base_offset);
                    log.segments[at].rename_suffix("")?;
                    Some(SwapPhase::Renamed)
                }
                SwapPhase::Renamed => {
                    cleaning.installed();
                    None
                }
            };
            Ok(phase.map(|phase| Swap { disk: swap.disk, dir: swap.dir, phase }))
        })
    }

    fn replace_sources(&mut self, cleaned: CleanedSegment, now: Now) -> Result<Option<SwapPhase>> {
        self.manifest.swap = None;
        let Some(range) = self.range_of(&cleaned.sources) else {
            // The next `begin_swap` finds no cleaned segment, which ends the cleaning.
            self.dir_version += 1;
            return cleaned.segment.remove_files().map(|()| None);
        };
        let mut segment = cleaned.segment;
        let base_offset = segment.base_offset();
        for at in range.clone() {
            self.retire_segment(at, now)?;
        }
        segment.set_next_offset(self.segments[range.end].base_offset());
        let replaced: Vec<Offset> =
            self.segments[range.clone()].iter().skip(1).map(Segment::base_offset).collect();
        self.segments.splice(range, [segment]);
        self.swaps += 1;
        self.removal = cleaned.removal.or(self.removal);
        self.remove_snapshots(|offset| replaced.contains(&offset))?;
        Ok(Some(SwapPhase::Replaced(base_offset)))
    }

    /// The index range of the source segments, if all are present and unchanged.
    fn range_of(&self, sources: &[Source]) -> Option<Range<usize>> {
        let first = sources.first()?;
        let start = self.segment_at(first.base_offset);
        let range = start..start + sources.len();
        // The active segment is never cleaned.
        let current =
            self.segments.get(range.clone()).filter(|_| range.end < self.segments.len())?;
        let same = current.iter().zip(sources).all(|(segment, source)| {
            segment.base_offset() == source.base_offset
                && segment.size_bytes() == source.size_bytes
                && segment.has_version(&source.version)
        });
        (same && self.segments[range.end].base_offset() == sources.last()?.end_offset)
            .then_some(range)
    }

    /// Whether `cleaning` is still valid. Any truncation invalidates it.
    pub fn is_being_cleaned_by(&self, cleaning: &Cleaning<D>) -> bool {
        cleaning.truncations() == self.truncations
    }

    /// Advances the cleaner offset after a finished cleaning. Returns false if the log was
    /// truncated in the meantime. The caller writes the checkpoint.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn complete_cleaning(&mut self, cleaning: &Cleaning<D>) -> Result<bool> {
        self.check_not_interrupted()?;
        if cleaning.truncations() != self.truncations {
            return Ok(false);
        }
        self.cleaner_offset = Some(cleaning.end_offset());
        Ok(true)
    }
}
