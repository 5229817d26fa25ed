//! Log loading and crash recovery.
//!
//! After a clean shutdown the files are trusted. Otherwise every segment that extends past the
//! recovery point is validated. The log is truncated at the first invalid batch, later segments are
//! deleted, indexes are rebuilt, and the epoch cache and producer state are reconciled with the
//! remaining batches (T12). A tiered log is always validated in full, because the tier would spread the
//! damage of its files (R07). A broker with a tier rebuilds the indexes of its other logs too, because
//! they may have lost the files that say that they are tiered.

use std::marker::PhantomData;
use std::ops::Range;
use std::path::{Path, PathBuf};

use protocol::records::BatchView;
use protocol::{LeaderEpoch, Offset, TopicPartition};
use replication::LeaderEpochCache;
use replication::producer_state::ProducerStateManager;
use replication::time::Now;

use super::epoch_checkpoint::EpochCheckpoint;
use super::flush::PendingSync;
use super::recover_dir::{DirContents, recover_dir};
use super::{Log, Prefix, epoch_entries};
use crate::batches;
use crate::checkpoint;
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::files;
use crate::segment::{IndexLimits, Segment, remove_if_exists};

/// Parameters for [`Log::open`].
#[derive(Clone, Debug)]
pub struct OpenLog<'a, D> {
    /// The file system.
    pub disk: &'a D,
    /// The partition directory, `<log dir>/<topic>-<partition>`. Created if missing.
    pub dir: PathBuf,
    /// The partition.
    pub topic_partition: TopicPartition,
    /// The log's configuration.
    pub config: LogConfig,
    /// From `log-start-offset-checkpoint`; 0 when it has none.
    pub log_start_offset: Offset,
    /// From `recovery-point-offset-checkpoint`; 0 when it has none.
    pub recovery_point: Offset,
    /// From `replication-offset-checkpoint`; 0 when it has none.
    pub high_watermark: Offset,
    /// From `cleaner-offset-checkpoint`; `None` when it has none.
    pub cleaner_offset: Option<Offset>,
    /// Whether the log directory had a clean shutdown marker.
    pub clean_shutdown: bool,
}

impl<'a> OpenLog<'a, DynDisk> {
    /// The parameters of a log that starts at `start` and has no other checkpoints.
    pub(super) fn at(
        disk: &'a DynDisk,
        dir: PathBuf,
        (topic_partition, config): (TopicPartition, LogConfig),
        start: Offset,
    ) -> Self {
        OpenLog {
            disk,
            dir,
            topic_partition,
            config,
            log_start_offset: start,
            recovery_point: start,
            high_watermark: start,
            cleaner_offset: None,
            clean_shutdown: false,
        }
    }
}

/// What is known about a log before its files are read.
#[derive(Clone, Copy)]
struct Startup {
    is_clean: bool,
    has_tier: bool,
}

impl<D: Disk> Log<D> {
    /// A log that has no segment yet.
    pub(super) fn unloaded(open: OpenLog<'_, D>) -> Log<D> {
        let mut producers = ProducerStateManager::new(open.config.producer_id_expiration);
        producers.clear(Offset::ZERO);
        Log {
            removal: None,
            topic_id: None,
            epochs: LeaderEpochCache::new(),
            disk: DynDisk::new(open.disk.clone()),
            dir: open.dir,
            topic_partition: open.topic_partition,
            config: open.config,
            segments: Vec::with_capacity(1),
            log_start_offset: open.log_start_offset,
            tiered_below: None,
            is_tiered: false,
            checkpointed_start: open.log_start_offset,
            may_become_tiered: false,
            copied_below: Offset::ZERO,
            has_lost_segments: false,
            gap: None,
            rules: replication::Rules::HIGHWATER,
            recovery_point: open.recovery_point,
            producers,
            high_watermark: open.high_watermark,
            snapshots: Default::default(),
            deleted: Default::default(),
            unflushed_since: None,
            dir_version: 1,
            synced_dir_version: 0,
            was_empty: true,
            truncations: 0,
            cleaner_offset: open.cleaner_offset,
            swaps: 0,
            epoch_checkpoint: EpochCheckpoint::new(Vec::new()),
            pending_sync: None,
            defers_flushes: false,
            flush_target: Offset::ZERO,
            interrupted: false,
            disk_type: PhantomData,
        }
    }

    /// Opens a log, recovering or creating it as needed. A new partition directory is durable only
    /// after [`crate::LogDir::sync_dir`].
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn open(open: OpenLog<'_, D>, now: Now) -> Result<Log<D>> {
        let is_new = ensure_dir(open.disk, &open.dir)?;
        Log::load(open, is_new, false, now)
    }

    /// Like [`Log::open`], but creates no directory. If the broker `has_tier`, the log may be tiered
    /// although no file says so.
    pub(crate) fn open_existing(open: OpenLog<'_, D>, has_tier: bool, now: Now) -> Result<Log<D>> {
        Log::load(open, false, has_tier, now)
    }

    fn load(open: OpenLog<'_, D>, is_new: bool, has_tier: bool, now: Now) -> Result<Log<D>> {
        let mut clean_shutdown = open.clean_shutdown;
        let mut log = Log::unloaded(open);
        let disk = &log.disk.clone();
        let (mut stored_offset, mut deleted_indexes) = (None, Vec::new());
        if is_new {
            let start = log.log_start_offset;
            log.segments.push(Segment::create_first(disk, &log.dir, start, now.wall_clock_ms)?);
        } else {
            let mut found = recover_dir(disk, &log.dir)?;
            deleted_indexes = std::mem::take(&mut found.deleted_indexes);
            clean_shutdown &= !found.is_tiered;
            let startup = Startup { is_clean: clean_shutdown, has_tier };
            stored_offset = log.load_files(found, startup, now)?;
        }
        log.reconcile_offsets(clean_shutdown, now)?;
        let end = log.log_end_offset();
        log.epoch_checkpoint.on_loaded(log.log_start_offset);
        log.epochs.trim_to(log.log_start_offset, end);
        if log.log_start_offset == end && log.last_deleted_epoch().is_none() {
            // The checkpoint may predate the last deleted records. A follower that fetched with
            // its older epoch would get a diverging epoch, and truncate committed offsets.
            log.epochs.clear();
        }
        complete_epochs(&mut log)?;
        let first = Some(log.segments[0].base_offset());
        if log.is_tiered && (stored_offset != first || log.tiered_below != first) {
            log.store_prefix(now)?;
        }
        if !log.epoch_checkpoint.is_recoverable(&log.epochs, log.recovery_point) {
            log.write_epochs_below(end)?;
        }
        for path in deleted_indexes {
            remove_if_exists(disk, &path)?;
        }
        log.drop_stray_snapshots()?;
        log.assert_nothing_beyond_end();
        log.reload_producers(now)?;
        if (!clean_shutdown || !log.deleted.is_empty()) && !is_new && !log.is_unused() {
            // Make the deletions durable. Otherwise a later crash could restore segments and
            // snapshots whose offsets have since been reused.
            disk.sync_dir(&log.dir).at("sync", &log.dir)?;
            log.synced_dir_version = log.dir_version;
        } else if !clean_shutdown || (log.is_unused() && log.topic_id.is_none()) {
            // `partition.metadata` (I01) and the first segment must be durable before any records.
            // If only later segments survived a crash, the loss would look like retention.
            log.pending_sync = Some(PendingSync::default());
        } else if log.dir_version == 1 && log.segments.iter().all(Segment::is_synced) {
            // The clean shutdown synced the directory, and loading has created nothing in it.
            log.synced_dir_version = log.dir_version;
        }
        Ok(log)
    }

    /// Returns the offset in `remote-log-checkpoint`, if that is intact.
    fn load_files(
        &mut self,
        found: DirContents,
        startup: Startup,
        now: Now,
    ) -> Result<Option<Offset>> {
        let (disk, dir) = (&self.disk, &self.dir);
        let epochs = match checkpoint::read_leader_epochs(disk, dir) {
            Err(LogError::CorruptFile { .. }) if found.is_tiered => Vec::new(),
            Ok(read) if !read.is_empty() && checkpoint::are_epochs_torn(disk, dir)? => Vec::new(),
            read => read?,
        };
        let read_prefix = |name| match found.is_tiered {
            true => checkpoint::read_json::<Prefix>(disk, &dir.join(name)),
            false => Ok(None),
        };
        let stored = read_prefix(checkpoint::REMOTE_LOG)?;
        let copied = read_prefix(checkpoint::REMOTE_COPY)?;
        self.copied_below = copied.as_ref().map(Prefix::offset).unwrap_or_default();
        let stored_offset = stored.as_ref().map(Prefix::offset);
        self.epochs = LeaderEpochCache::from_entries(epoch_entries(epochs.clone()));
        self.epoch_checkpoint = EpochCheckpoint::new(epochs);
        self.removal = super::Removal::read(disk, dir)?;
        self.topic_id = checkpoint::read_topic_id(disk, dir)?;
        self.was_empty = found.snapshots.is_empty();
        self.snapshots = found.snapshots.into_iter().collect();
        self.is_tiered = found.is_tiered;
        if found.is_replaced {
            self.recovery_point = Offset(i64::MAX);
        }
        let mut bases = found.segments;
        if let Some(expected) = stored_offset.or(found.markers.last().copied())
            && bases.first().is_none_or(|first| *first > expected && !found.markers.contains(first))
        {
            tracing::warn!(dir = %dir.display(), "the local segment at offset {expected} is missing");
            // Only committed records may be below the local log. Otherwise it ends at the damage.
            // A marker alone is no evidence of that: retention in 0.4.0 removes it last.
            let committed = self.high_watermark.max(self.copied_below).max(self.log_start_offset);
            if bases.first().is_none_or(|first| stored.is_some() && *first > committed) {
                bases.insert(
                    0,
                    Segment::create(disk, dir, expected, now.wall_clock_ms)?.base_offset(),
                );
            }
            self.has_lost_segments |= bases[0] > expected.max(self.log_start_offset);
        }
        // A tiered log can lose every file that says so, and its missing segments are then in the tier.
        let is_untiered = !self.is_tiered && (found.is_marked_untiered || !startup.has_tier);
        if is_untiered && !found.has_deleted_files {
            self.fill_lost_start(&mut bases, now)?;
        }
        let bases = self.load_markers(found.markers, bases)?;
        let first = bases.first().copied().unwrap_or_default();
        self.load_prefix(stored.as_ref(), first)?;
        self.drop_partial_prefix(stored_offset, first)?;
        let is_loaded = self.load_segments(bases, startup, now)?;
        let Some(copied) = copied.filter(|_| !is_loaded) else { return Ok(stored_offset) };
        self.skip_copied(copied, now)?;
        self.load_files(recover_dir(&self.disk, &self.dir)?, startup, now)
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
                self.check_for_gap(at)?;
            } else if !self.recover_segment(at, &mut state, now)? {
                if self.is_copied_beyond(self.segments[at].next_offset()) {
                    return Ok(false);
                }
                self.keep_as_strays(at + 1..self.segments.len(), now)?;
                self.delete_segments(at + 1..self.segments.len(), now)?;
            }
            at += 1;
        }
        if let Some(last) = self.segments.last_mut()
            && last.load_tail()? > 0
            && last.next_offset() == last.base_offset()
        {
            // The index points at a torn batch, so it does not show where the others end.
            self.recover_segment(self.segments.len() - 1, &mut state, now)?;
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
        if next.is_some_and(|next| next <= self.log_start_offset) {
            return Ok(false);
        }
        if self.is_tiered || !startup.has_tier || !has_records {
            return Ok(self.is_tiered);
        }
        // The log may well be untiered, so this must only rebuild indexes, and never truncate it.
        Ok(self.gap_after(at)?.is_none() && self.segments[at].is_valid()?)
    }

    /// Keeps segments that damage has cut off as `.stray` files, if they were flushed or the log is
    /// tiered. They may be the last copy of their records.
    pub(super) fn keep_as_strays(&self, range: Range<usize>, now: Now) -> Result<()> {
        for segment in &self.segments[range] {
            let was_flushed = segment.base_offset() < self.recovery_point;
            if (self.is_tiered || was_flushed) && segment.size_bytes() > 0 {
                let extension = format!("log.{}.stray", now.wall_clock_ms);
                let (path, stray) = (segment.path(files::LOG), segment.path(&extension));
                tracing::warn!(path = %stray.display(), "setting aside a segment of a damaged log");
                self.disk.rename(&path, &stray).at("rename", &path)?;
            }
        }
        Ok(())
    }

    /// Recovers one segment. Returns false if later segments must be discarded. `state` carries
    /// producer state between consecutive segments.
    ///
    /// A segment can lose its tail at a batch boundary while its successor survives, so a gap
    /// counts as data loss. Ranges that may have been cleaned, and so were flushed, are exempt.
    fn recover_segment(
        &mut self,
        at: usize,
        state: &mut Option<ProducerStateManager>,
        now: Now,
    ) -> Result<bool> {
        let base = self.segments[at].base_offset();
        let mut producers = match state.take() {
            Some(producers) if producers.map_end_offset() == base => producers,
            _ => self.producers_at(base, now)?,
        };
        let limits = IndexLimits {
            interval_bytes: self.config.index_interval_bytes,
            max_bytes: self.config.segment_index_bytes,
        };
        let mut epochs = std::mem::take(&mut self.epochs);
        let segment = &mut self.segments[at];
        let path = segment.path(files::LOG);
        let truncated_bytes = segment.recover(limits, &mut |view: &BatchView<'_>| {
            reconcile_epoch(&mut epochs, view);
            let batch = batches::producer_batch(view, view.base_offset());
            let batch = batch.map_err(|error| LogError::CorruptFile {
                path: path.clone(),
                position: 0,
                reason: error.to_string(),
            })?;
            let ended = batch.and_then(|batch| producers.update(&batch));
            Ok(ended.as_ref().and_then(batches::aborted))
        });
        self.epochs = epochs;
        let truncated_bytes = truncated_bytes?;
        let next = self.segments.get(at + 1).map(Segment::base_offset);
        let end = self.segments[at].next_offset();
        let follows = |next| end == next || (end < next && self.may_be_compacted_below(next));
        let keep_next = truncated_bytes == 0 && next.is_none_or(follows);
        let segment = &mut self.segments[at];
        if let Some(next) = next.filter(|_| keep_next) {
            segment.set_next_offset(next);
        }
        producers.set_map_end_offset(segment.next_offset());
        if next.is_some() {
            segment.seal()?;
        }
        *state = Some(producers);
        Ok(keep_next)
    }

    /// Ensures that the log start offset, recovery point and cleaner offset are within the log.
    fn reconcile_offsets(&mut self, clean: bool, now: Now) -> Result<()> {
        let end = self.segments.last().map(Segment::next_offset);
        let start = self.log_start_offset;
        if end.is_none_or(|end| end < start) {
            // All remaining data is below the log start offset and cannot be read.
            let retired = self.segments.len();
            for at in 0..retired {
                self.retire_segment(at, now)?;
            }
            let segment = Segment::create(&self.disk, &self.dir, start, now.wall_clock_ms)?;
            self.segments.push(segment);
            self.segments.drain(..retired);
            self.remove_marker()?;
        }
        let end = self.log_end_offset();
        self.recovery_point = if clean { end } else { self.recovery_point.min(end) };
        self.cleaner_offset = self.cleaner_offset.filter(|cleaned| *cleaned <= end);
        Ok(())
    }

    /// Keeps the snapshots at segment base offsets and the newest at or below the log end. A
    /// snapshot below the first segment is worse than none, because it misses the deleted segments'
    /// updates.
    fn drop_stray_snapshots(&mut self) -> Result<()> {
        let end = self.log_end_offset();
        let newest = self.snapshots.range(..=end).next_back().copied();
        let bases: Vec<Offset> = self.segment_base_offsets().collect();
        self.remove_snapshots(|offset| {
            offset < bases[0]
                || offset > end
                || (bases.binary_search(&offset).is_err() && Some(offset) != newest)
        })
    }
}

/// Reads the epochs of the first local batches if the cache lacks them. A crash can undo a deletion of
/// records and keep that of their epochs. Such records would survive a truncation (T03), and match no
/// remote segment (R03). After the loss of the whole checkpoint, a follower would truncate to its high
/// watermark (T01).
///
/// # Errors
/// Returns an error on storage failure.
pub fn complete_epochs<D: Disk>(log: &mut Log<D>) -> Result<()> {
    let known = log.epochs.earliest().map_or(log.log_end_offset(), |it| it.start_offset);
    if known <= log.local_log_start_offset() {
        return Ok(());
    }
    log.check_not_interrupted()?;
    let mut epochs = LeaderEpochCache::new();
    log.for_each_batch(log.segments[0].base_offset(), known, |_, _, header| {
        let epoch = header.partition_leader_epoch();
        if epoch > LeaderEpoch::NONE || !log.epochs.is_empty() {
            epochs.assign(epoch.max(LeaderEpoch(0)), header.base_offset());
        }
        Ok(true)
    })?;
    for entry in log.epochs.entries() {
        epochs.assign(entry.epoch, entry.start_offset);
    }
    epochs.truncate_from_start(log.log_start_offset);
    log.epochs = epochs;
    Ok(())
}

/// Corrects the epoch cache wherever it disagrees with a recovered batch.
fn reconcile_epoch(epochs: &mut LeaderEpochCache, view: &BatchView<'_>) {
    let (epoch, base) = (view.partition_leader_epoch(), view.base_offset());
    if epoch > LeaderEpoch::NONE && epochs.epoch_at(base) != Some(epoch) {
        epochs.truncate_from_end(base);
        epochs.assign(epoch, base);
    }
}

/// Creates the partition directory if needed. Returns true if it was created.
fn ensure_dir(disk: &impl Disk, dir: &Path) -> Result<bool> {
    let is_new = !disk.exists(dir).at("stat", dir)?;
    if is_new {
        disk.create_dir_all(dir).at("create", dir)?;
    }
    Ok(is_new)
}
