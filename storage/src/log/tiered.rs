//! A log whose oldest records are only in the remote tier (R01, R02).
//!
//! Its log start offset is below its first segment, and its epoch cache still covers the whole log.
//! An empty file `<base offset>.tiered` names that segment. Creating it commits the deletion of the
//! earlier segments.
//!
//! A remote segment is such a log too, with one segment. So is the empty log with which a follower
//! starts from the tier.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use protocol::{FileRegion, Offset, TopicPartition};
use replication::time::Now;

use super::recover_dir::SEGMENT_FILES;
use super::{Log, OpenLog, Prefix, Startup};
use crate::checkpoint;
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError, Result};
use crate::files;
use crate::own_files::{copy_layout, remove_own_dir};
use crate::segment::{Segment, remove_if_exists};
use crate::slice::LogSlice;

const COPY_BYTES: usize = 1 << 20;

/// Limits on the age and size of a log. A negative one does not apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// The age of a segment's newest record.
    pub ms: i64,
    /// The size of all segments.
    pub bytes: i64,
}

impl Retention {
    /// Counts the leading segments, given by size and timestamp, that breach a limit in a log of
    /// `total_bytes`. Those that are `is_deleted` count in any case.
    pub(crate) fn count_expired(
        self,
        segments: impl Iterator<Item = (u64, i64, bool)>,
        total_bytes: u64,
        now: Now,
    ) -> usize {
        let limit_bytes = u64::try_from(self.bytes).ok();
        let mut excess_bytes = limit_bytes.map_or(0, |limit| total_bytes.saturating_sub(limit));
        let is_expired = |&(size_bytes, timestamp_ms, is_deleted): &(u64, i64, bool)| {
            let too_old = self.ms >= 0 && now.wall_clock_ms.saturating_sub(timestamp_ms) > self.ms;
            let over_size = excess_bytes > 0 && excess_bytes >= size_bytes;
            excess_bytes = excess_bytes.saturating_sub(size_bytes);
            is_deleted || too_old || over_size
        };
        segments.take_while(is_expired).count()
    }
}

impl Prefix {
    /// Creates a log that continues with `batches`, in place of anything in its directory. Recovery
    /// validates them and builds their indexes.
    pub(crate) fn create_log(
        &self,
        open: OpenLog<'_, DynDisk>,
        batches: Option<&LogSlice<DynFile>>,
        now: Now,
    ) -> Result<Log> {
        let (disk, dir) = (open.disk, &open.dir);
        remove_own_dir(disk, dir, copy_layout)?;
        // Only a segment for the shared tier starts with batches. A replica's log is private.
        let created =
            if batches.is_some() { disk.create_dir(dir) } else { disk.create_dir_all(dir) };
        created.at("create", dir)?;
        checkpoint::write_leader_epochs(disk, dir, &self.epochs())?;
        let path = dir.join(files::file_name(self.offset(), files::LOG));
        let file = disk.open(&path, OpenMode::Truncate).at("create", &path)?;
        if let Some(batches) = batches {
            for at in (0..batches.len()).step_by(COPY_BYTES) {
                let part = batches.narrow(at..batches.len().min(at + COPY_BYTES)).read();
                file.write_at(&[&part.at("copy", &path)?], at as u64).at("write", &path)?;
            }
        }
        file.sync_data().at("sync", &path)?;
        self.write(disk, dir)?;
        // A remote segment has a manifest of another kind.
        let startup = Startup::new(batches.is_none());
        Log::open_existing(OpenLog { recovery_point: self.offset(), ..open }, startup, now)
    }
}

/// A closed segment that is to be copied to the tier. It needs no lock on its log.
#[derive(Debug)]
pub struct Upload {
    pub(crate) prefix: Prefix,
    pub(crate) end: Offset,
    partition: TopicPartition,
    config: LogConfig,
    batches: LogSlice<DynFile>,
    /// The size and, if it is known, the checksum of the batches as they were written.
    expected: (u64, Option<u32>),
    version: Weak<()>,
}

impl Upload {
    /// Writes the remote segment. Fails if a batch is corrupt, because the other replicas would
    /// delete their intact copies.
    pub(crate) fn write(&self, disk: &DynDisk, dir: PathBuf, now: Now) -> Result<()> {
        let open = OpenLog::at(disk, dir, (self.partition.clone(), self.config.clone()), Offset(0));
        let mut log = self.prefix.create_log(open, Some(&self.batches), now)?;
        let (size_bytes, checksum) = self.expected;
        if log.size_bytes() != size_bytes
            || checksum.is_some_and(|sum| sum != log.active().checksum)
        {
            let (base, at) = (self.prefix.offset(), log.log_end_offset());
            let reason = format!("the local segment at offset {base} is invalid from offset {at}");
            return Err(LogError::CorruptBatch(reason));
        }
        if self.version.strong_count() == 0 {
            return Err(io::Error::other("the local segment is gone")).at("copy to", &log.dir);
        }
        log.close()
    }
}

pub(super) fn marker_path(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(files::file_name(offset, files::TIERED))
}

impl<D: Disk> Log<D> {
    /// The first offset that [`Log::read`] serves. Earlier records are only in the remote tier.
    pub fn local_log_start_offset(&self) -> Offset {
        self.log_start_offset.max(self.segments[0].base_offset())
    }

    /// Applies the markers found at startup, and returns the base offsets of the segments to load.
    pub(super) fn load_markers(
        &mut self,
        markers: Vec<Offset>,
        mut bases: Vec<Offset>,
    ) -> Result<Vec<Offset>> {
        self.tiered_below = markers.iter().copied().filter(|it| bases.contains(it)).max();
        if let Some(first) = self.tiered_below {
            // A killed process may have left the marker unsynced.
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
            for base in bases.drain(..bases.partition_point(|base| *base < first)) {
                for extension in SEGMENT_FILES {
                    let path = self.dir.join(files::file_name(base, extension));
                    remove_if_exists(&self.disk, &path)?;
                }
            }
        }
        for stale in markers.into_iter().filter(|it| Some(*it) != self.tiered_below) {
            remove_if_exists(&self.disk, &marker_path(&self.dir, stale))?;
        }
        Ok(bases)
    }

    /// Removes the marker, once its segment is gone.
    pub(super) fn remove_marker(&mut self) -> Result<()> {
        let Some(offset) = self.tiered_below.take() else { return Ok(()) };
        remove_if_exists(&self.disk, &marker_path(&self.dir, offset)).map(drop)
    }

    /// Deletes the segments of a prefix that has been written.
    pub(super) fn delete_prefix(&mut self, prefix: &Prefix, now: Now) -> Result<()> {
        let first = prefix.offset();
        self.remove_marker()?;
        (self.tiered_below, self.is_tiered) = (Some(first), true);
        self.snapshots.insert(first);
        self.delete_segments(0..self.segment_at(first), now)?;
        self.remove_snapshots(|offset| offset < first)
    }

    /// The bytes of the batches from `offset` on.
    pub(crate) fn bytes_from(&self, offset: Offset) -> Result<u64> {
        let start = self.offset_metadata(offset)?;
        let later = &self.segments[self.segment_at(start.segment_base_offset)..];
        Ok(later.iter().map(|it| it.size_bytes()).sum::<u64>() - u64::from(start.position))
    }
}

/// The closed segment that has `offset`, if it ends at or below the last stable offset.
///
/// # Errors
/// Returns an error on storage failure.
pub fn upload(log: &mut Log, offset: Offset, stable: Offset, now: Now) -> Result<Option<Upload>> {
    log.check_not_interrupted()?;
    let at = log.segment_at(offset);
    let Some(end) = log.segments.get(at + 1).map(Segment::base_offset).filter(|end| *end <= stable)
    else {
        return Ok(None);
    };
    let prefix = log.prefix(log.segments[at].base_offset(), now)?;
    let segment = &log.segments[at];
    let written = segment.listed.filter(|entry| entry.is_damaged).unwrap_or(segment.entry());
    Ok(Some(Upload {
        expected: (written.size_bytes, log.manifest.is_enabled.then_some(written.checksum)),
        prefix,
        end,
        partition: log.topic_partition.clone(),
        config: log.config.clone(),
        batches: segment.slice(0, segment.size_bytes() as usize)?,
        version: Arc::downgrade(&segment.version),
    }))
}

/// The prefix to which local retention lets the log shrink, given that the tier has the records
/// below `tiered_end`. Rolls an expired active segment, so that it can be copied. Call
/// [`Prefix::write`] and then [`delete_local`], with no truncation in between.
///
/// # Errors
/// Returns an error on storage failure.
pub fn expire_local(
    log: &mut Log,
    retention: Retention,
    (stable, tiered_end): (Offset, Offset),
    now: Now,
) -> Result<Option<Prefix>> {
    log.check_not_interrupted()?;
    let expired = log.count_expired(retention, stable, now);
    // The epoch checkpoint is known to be right only below the recovery point (T12).
    let limit = tiered_end.min(log.recovery_point);
    let ends = log.segment_base_offsets().skip(1).take(expired);
    let count = ends.take_while(|end| *end <= limit).count();
    if count + 1 == expired && expired == log.segments.len() {
        log.roll(now)?;
    }
    (count > 0).then(|| log.prefix(log.segments[count].base_offset(), now)).transpose()
}

/// Deletes the segments of a prefix that has been written, and keeps the log start offset.
///
/// # Errors
/// Returns an error on storage failure.
pub fn delete_local(log: &mut Log, prefix: &Prefix, now: Now) -> Result<()> {
    log.delete_prefix(prefix, now)
}
