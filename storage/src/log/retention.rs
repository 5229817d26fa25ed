//! Retention and log deletion. The oldest segments are deleted by age, by total size, or once below
//! the log start offset, and only if they are below the high watermark.
//!
//! A deleted segment's files are renamed to `.deleted`, then removed after `file.delete.delay.ms`.
//! Existing slices stay readable even after that (F08).

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::{Offset, Uuid};
use replication::time::{Instant, Now};

use super::manifest_state::Withdrawal;
use super::{FlushScope, Log, Retention};
use crate::disk::Disk;
use crate::error::{IoContext, Result};
use crate::files;
use crate::own_files::remove_partition_dir;
use crate::segment::{Segment, remove_if_exists};

/// Files awaiting delayed removal.
#[derive(Debug)]
pub(crate) struct DeletedFiles {
    due: Instant,
    paths: Vec<PathBuf>,
}

impl<D: Disk> Log<D> {
    /// Deletes leading segments that breach time or size retention or are entirely below the log
    /// start offset, then advances that offset. Returns the number deleted.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn delete_old_segments(&mut self, high_watermark: Offset, now: Now) -> Result<usize> {
        let Some(first) = plan_retention(self, high_watermark, now)? else { return Ok(0) };
        self.delete_below(first, high_watermark, now)
    }

    /// Deletes the segments below the one at `first`, and returns their number.
    fn delete_below(&mut self, first: Offset, high_watermark: Offset, now: Now) -> Result<usize> {
        let expired = self.segment_at(first);
        self.withdraw(Withdrawal::Below(first))?;
        if self.is_tiered {
            let mut prefix = self.prefix(first, now)?;
            prefix.log_start_offset = first.get();
            prefix.write(&self.disk, &self.dir)?;
            self.delete_prefix(&prefix, now)?;
        } else {
            self.delete_segments(0..expired, now)?;
        }
        self.assert_kept_uncommitted(high_watermark);
        self.increment_log_start(first)?;
        self.remove_snapshots(|offset| offset < first)?;
        Ok(expired)
    }

    /// The number of leading segments eligible for deletion, among those that end at or below `limit`.
    pub(super) fn count_expired(&self, retention: Retention, limit: Offset, now: Now) -> usize {
        let segments = self.segments.iter().enumerate().map_while(|(at, segment)| {
            let next = self.segments.get(at + 1).map(Segment::base_offset);
            let is_kept = next.unwrap_or(segment.next_offset()) > limit
                || (next.is_none() && segment.size_bytes() == 0);
            let below_start = next.is_some_and(|next| next <= self.log_start_offset);
            // A migration does not know the age of a lost segment.
            let is_lost = segment.is_damaged() && segment.largest_timestamp().timestamp_ms < 0;
            let aged = self.segments.get(at + 1).filter(|_| is_lost).unwrap_or(segment);
            (!is_kept).then(|| (segment.size_bytes(), aged.retention_timestamp_ms(), below_start))
        });
        retention.count_expired(segments, self.size_bytes(), now)
    }

    /// Drops segments from the log; their files are renamed and queued for removal.
    pub(super) fn delete_segments(&mut self, range: Range<usize>, now: Now) -> Result<()> {
        for at in range.clone() {
            self.retire_segment(at, now)?;
        }
        self.segments.drain(range);
        Ok(())
    }

    /// Renames a segment's files and schedules their removal. The caller removes it from
    /// `segments`.
    pub(super) fn retire_segment(&mut self, at: usize, now: Now) -> Result<()> {
        let paths = self.segments[at].mark_deleted()?;
        let due = now.monotonic + self.config.file_delete_delay;
        self.deleted.push_back(DeletedFiles { due, paths });
        self.dir_version += 1;
        Ok(())
    }

    /// Removes the files whose delay has elapsed and returns their number.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn remove_deleted_files(&mut self, now: Instant) -> Result<usize> {
        if self.next_file_removal().is_some_and(|due| due <= now) && self.has_unflushed_epochs() {
            self.flush_now(FlushScope::Rolled)?;
        }
        let mut removed = 0;
        for path in self.take_deleted_files(now) {
            removed += usize::from(remove_if_exists(&self.disk, &path)?);
        }
        Ok(removed)
    }

    /// Returns the files whose delay has elapsed, for the caller to remove. Unlinking a large file
    /// is too slow for the partition lock.
    ///
    /// Flush the log's metadata first. Otherwise the next start can take the segments for lost ones.
    pub fn take_deleted_files(&mut self, now: Instant) -> Vec<PathBuf> {
        let due = self.deleted.iter().take_while(|files| files.due <= now).count();
        self.deleted.drain(..due).flat_map(|files| files.paths).collect()
    }

    /// When [`Log::remove_deleted_files`] is next due.
    pub fn next_file_removal(&self) -> Option<Instant> {
        self.deleted.front().map(|files| files.due)
    }

    /// Starts deleting the log by renaming its directory to `topic-partition.<unique>-delete`, and
    /// returns the new path. Startup removes any such directory. A counter is added if an earlier
    /// deletion still occupies the name. The log and its slices stay readable.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn rename_to_deleted(&mut self) -> Result<PathBuf> {
        self.rename_dir(files::DELETE_SUFFIX)
    }

    /// Closes the log, renames its directory to `topic-partition.<unique>-stray` and returns the
    /// new path. Startup neither loads nor removes it. [`crate::LogDir::create_log`] restores it if
    /// the replica is assigned here again.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn rename_to_stray(&mut self) -> Result<PathBuf> {
        match self.close() {
            // Descriptor exhaustion is harmless here: a restored log always runs crash recovery.
            Err(error) if !error.is_out_of_descriptors() => Err(error),
            _ => self.rename_dir(files::STRAY_SUFFIX),
        }
    }

    /// Like [`Log::rename_to_deleted`] or [`Log::rename_to_stray`], but syncs nothing. Call
    /// [`crate::LogDir::sync_dir`] before creating another log of the same name.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn rename_unsynced(&mut self, is_stray: bool) -> Result<PathBuf> {
        self.move_dir(if is_stray { files::STRAY_SUFFIX } else { files::DELETE_SUFFIX })
    }

    fn rename_dir(&mut self, suffix: &str) -> Result<PathBuf> {
        let target = self.move_dir(suffix)?;
        match self.disk.sync_dir(self.parent_dir()).at("sync", self.parent_dir()) {
            // Only real failures are fatal. Without the sync, a crash can at worst undo the rename,
            // and startup then detects a stray log (I01).
            Err(error) if !error.is_out_of_descriptors() => Err(error),
            _ => Ok(target),
        }
    }

    fn move_dir(&mut self, suffix: &str) -> Result<PathBuf> {
        let parent = self.parent_dir().to_path_buf();
        let unique = files::topic_id_hex(self.topic_id.unwrap_or(Uuid::ZERO));
        let target_of = |unique: &str| {
            parent.join(files::retired_dir_name(&self.topic_partition, unique, suffix))
        };
        let mut target = target_of(&unique);
        let mut attempt = 0;
        while self.disk.exists(&target).at("stat", &target)? {
            attempt += 1;
            target = target_of(&format!("{unique}.{attempt}"));
        }
        // A flush in progress refers to the old path.
        self.cancel_writes();
        self.truncations += 1;
        self.disk.rename(&self.dir, &target).at("rename", &self.dir)?;
        self.continue_in(&target);
        Ok(target)
    }

    /// Updates every path after the partition directory has become `target`.
    pub(super) fn continue_in(&mut self, target: &Path) {
        for waiting in &mut self.deleted {
            for path in &mut waiting.paths {
                if let Some(name) = path.file_name() {
                    *path = target.join(name);
                }
            }
        }
        let dir: Arc<Path> = target.into();
        for segment in &mut self.segments {
            segment.set_dir(&dir);
        }
        self.dir = target.to_path_buf();
    }

    /// Finishes deleting the log by removing its directory.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn remove(self) -> Result<()> {
        remove_partition_dir(&self.disk, &self.dir)
    }
}

/// The first step of [`Log::delete_old_segments`]. Returns the base offset of the first segment to keep,
/// unless that is the first one. Withdraw the others from the manifest, and call [`apply_retention`].
///
/// # Errors
/// Returns an error on storage failure.
pub fn plan_retention<D: Disk>(
    log: &mut Log<D>,
    high_watermark: Offset,
    now: Now,
) -> Result<Option<Offset>> {
    log.check_not_interrupted()?;
    // Records that are only in the remote tier must expire first (R06).
    let has_remote = log.is_tiered && log.log_start_offset < log.local_log_start_offset();
    let applies = log.config.delete && !has_remote;
    let limit = |value: i64| if applies { value } else { -1 };
    let (ms, bytes) = (limit(log.config.retention_ms), limit(log.config.retention_bytes));
    let expired = log.count_expired(Retention { ms, bytes }, high_watermark, now);
    if expired == 0 {
        return Ok(None);
    }
    if expired == log.segments.len() {
        // A log always needs an active segment, so roll before deleting the current one.
        log.roll(now)?;
    }
    Ok(Some(log.segments[expired].base_offset()))
}

/// The last step of [`Log::delete_old_segments`], with no truncation or swap since the first.
///
/// # Errors
/// Returns an error on storage failure.
pub fn apply_retention(
    log: &mut Log,
    first: Offset,
    high_watermark: Offset,
    now: Now,
) -> Result<usize> {
    log.delete_below(first, high_watermark, now)
}
