//! Recovers a log whose damaged records are also in the remote tier (R07).
//!
//! Recovery cannot consult the tier, so `remote-copy-checkpoint` has the prefix that the tier was last
//! known to have. A log that is damaged below there continues after that prefix. If it ended at the
//! damage, a sole replica would abandon the tier's records and all later ones.

use std::path::Path;

use protocol::{LeaderEpoch, Offset};
use replication::time::Now;

use super::{Log, Prefix};
use crate::checkpoint::{self, REMOTE_COPY, REMOTE_LOG};
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::segment::{Segment, remove_if_exists};

impl<D: Disk> Log<D> {
    /// Reads `remote-log-checkpoint` and `remote-copy-checkpoint`, if they are intact.
    pub(super) fn load_tier_checkpoints(&mut self) -> Result<(Option<Prefix>, Option<Prefix>)> {
        let read = |name| match self.is_tiered {
            true => checkpoint::read_json::<Prefix>(&self.disk, &self.dir.join(name)),
            false => Ok(None),
        };
        let (stored, copied) = (read(REMOTE_LOG)?, read(REMOTE_COPY)?);
        self.copied_below = copied.as_ref().map(Prefix::offset).unwrap_or_default();
        Ok((stored, copied))
    }

    /// Durably removes the checkpoint if it covers `offset`.
    pub(super) fn forget_copied(&mut self, offset: Offset) -> Result<()> {
        if self.copied_below > offset {
            remove_if_exists(&self.disk, &self.dir.join(REMOTE_COPY))?;
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
            self.copied_below = Offset::ZERO;
        }
        Ok(())
    }

    /// Whether the tier has records that a log ending at `end` would lose.
    pub(super) fn is_copied_beyond(&self, end: Offset) -> bool {
        self.copied_below > end.max(self.log_start_offset)
    }

    /// Sets aside the segments of the `copied` prefix. The log must then be loaded again.
    pub(super) fn skip_copied(&mut self, mut copied: Prefix, now: Now) -> Result<()> {
        let (first, dir) = (copied.offset(), self.dir.display());
        tracing::warn!(%dir, "the log is damaged; the tier serves the records below offset {first}");
        let found = self.segments.binary_search_by_key(&first, Segment::base_offset);
        if found.is_err() {
            Segment::create(&self.disk, &self.dir, first, now.wall_clock_ms)?;
        }
        for segment in &self.segments[..found.unwrap_or_else(|at| at)] {
            self.keep_as_stray(segment.base_offset(), now)?;
        }
        self.segments.clear();
        self.has_lost_segments = true;
        copied.log_start_offset = copied.log_start_offset.max(self.log_start_offset.get());
        self.snapshots.insert(first);
        copied.write(&self.disk, &self.dir)
    }
}

impl Prefix {
    /// Durably records that the tier has this prefix of the log in `dir`.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write_as_copied(&self, disk: &DynDisk, dir: &Path) -> Result<()> {
        checkpoint::write_json(disk, dir, REMOTE_COPY, self)
    }
}

/// Removes the checkpoint if it is beyond `tiered_end`, and returns the prefix for a newer one, if any.
/// Call [`Prefix::write_as_copied`] and then [`set_copied`], with no truncation in between.
///
/// # Errors
/// Returns an error on storage failure.
pub fn plan_copied(
    log: &mut Log,
    (stable, tiered_end): (Offset, Offset),
    now: Now,
) -> Result<Option<Prefix>> {
    log.check_not_interrupted()?;
    log.forget_copied(tiered_end)?;
    // Above the recovery point, damage is an ordinary result of a power loss.
    let limit = tiered_end.min(stable).min(log.recovery_point);
    let end = log.segments[log.segment_at(limit)].base_offset();
    let is_newer = end > log.copied_below.max(log.log_start_offset);
    is_newer.then(|| log.prefix(end, now)).transpose()
}

/// Notes that the checkpoint may have `prefix`. Even a failed write can have replaced the file.
pub fn set_copied(log: &mut Log, prefix: &Prefix) {
    log.copied_below = prefix.offset();
}

/// The epoch of the record at `offset`, if the checkpoint covers it.
///
/// # Errors
/// Returns an error on storage failure.
pub fn copied_epoch_at(log: &Log, offset: Offset) -> Result<Option<LeaderEpoch>> {
    let copied = checkpoint::read_json::<Prefix>(&log.disk, &log.dir.join(REMOTE_COPY))?;
    let Some(copied) = copied.filter(|copied| offset < copied.offset()) else { return Ok(None) };
    Ok(copied.epochs().into_iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| epoch))
}

/// Whether loading has dropped flushed records before the last segment. The tier may lack them.
pub fn has_lost_segments(log: &Log) -> bool {
    log.has_lost_segments
}
