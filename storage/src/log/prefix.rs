//! What a tiered log knows about the records below its first segment, and how that survives the loss
//! of a file (R07).
//!
//! An ordinary log starts at its first segment. A tiered one must not: a lost file would raise its log
//! start offset, and a leader would delete the tier. Its start is in `remote-log-checkpoint`, which is
//! written before any first segment is deleted, and which repeats the earlier epochs and the producer
//! snapshot.

use std::path::Path;

use protocol::{LeaderEpoch, Offset};
use replication::LeaderEpochCache;
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;
use serde::{Deserialize, Serialize};

use super::producers::read_snapshot;
use super::tiered::marker_path;
use super::{Log, epoch_entries, snapshot_path};
use crate::checkpoint::{self, REMOTE_LOG, UNTIERED};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::files;
use crate::segment::remove_if_exists;

/// What a log needs to know about the records below an offset in order to continue without them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Prefix {
    pub(super) log_start_offset: i64,
    offset: i64,
    epochs: Vec<(i32, i64)>,
    pub(super) producer_snapshot: Vec<u8>,
}

impl Prefix {
    /// The prefix of a log that starts at `offset`.
    pub(super) fn empty(Offset(offset): Offset) -> Self {
        Self { log_start_offset: offset, offset, epochs: Vec::new(), producer_snapshot: Vec::new() }
    }

    /// The offset of the first record after the prefix.
    pub fn offset(&self) -> Offset {
        Offset(self.offset)
    }

    pub(super) fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect()
    }

    /// Durably makes this offset the local log start of the log in `dir`.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write(&self, disk: &DynDisk, dir: &Path) -> Result<()> {
        self.write_snapshot(disk, dir)?;
        self.write_checkpoint(disk, dir)?;
        let marker = marker_path(dir, self.offset());
        disk.open(&marker, OpenMode::Create).at("create", &marker)?;
        // The caller keeps its segments after a failure, and may yet truncate them.
        disk.sync_dir(dir).at("sync", dir).inspect_err(|_| drop(disk.remove_file(&marker)))
    }

    pub(super) fn write_checkpoint(&self, disk: &DynDisk, dir: &Path) -> Result<()> {
        checkpoint::write_json(disk, dir, REMOTE_LOG, self)
    }

    fn write_snapshot(&self, disk: &DynDisk, dir: &Path) -> Result<()> {
        let name = files::file_name(self.offset(), files::SNAPSHOT);
        checkpoint::write_atomically(disk, dir, &name, &self.producer_snapshot)
    }
}

impl<D: Disk> Log<D> {
    /// The prefix below `offset`, which must be in the local log and committed.
    pub(super) fn prefix(&mut self, offset: Offset, now: Now) -> Result<Prefix> {
        // Opening the new log drops the epochs that start beyond its end.
        let epochs = self.epochs.entries().iter();
        Ok(Prefix {
            log_start_offset: self.log_start_offset.get(),
            offset: offset.get(),
            epochs: epochs.map(|entry| (entry.epoch.get(), entry.start_offset.get())).collect(),
            producer_snapshot: self.producers_at(offset, now)?.encode_snapshot(),
        })
    }

    /// Sets the start of a log whose first segment is at `first`, and restores what its other files
    /// have lost of the `stored` prefix.
    pub(super) fn load_prefix(&mut self, stored: Option<&Prefix>, first: Offset) -> Result<()> {
        let earliest = self.epochs.earliest().map(|entry| entry.start_offset);
        let by_epochs = earliest.filter(|start| *start < first);
        let mut recorded = stored.map(|prefix| Offset(prefix.log_start_offset));
        if bugs::is_active(HistoricalBug::TieredLogStartInferred) {
            recorded = by_epochs.or(Some(first)); // Bug (R07): the epochs may be lost or rebuilt.
        }
        let start = if self.is_tiered { recorded.unwrap_or_default().min(first) } else { first };
        self.log_start_offset = self.log_start_offset.max(start);
        let Some(stored) = stored else { return Ok(()) };
        // Without the epochs of lost first segments, an earlier epoch would seem to cover them.
        let is_continued = stored.offset() >= first || by_epochs.is_some();
        if self.log_start_offset < first && is_continued {
            let end = stored.offset().min(first);
            let remote = epoch_entries(stored.epochs()).filter(|entry| entry.start_offset < end);
            let local = self.epochs.entries().iter().filter(|entry| entry.start_offset >= end);
            self.epochs = LeaderEpochCache::from_entries(remote.chain(local.copied()));
        }
        if stored.offset() == first
            && !stored.producer_snapshot.is_empty()
            && read_snapshot(&self.disk, &snapshot_path(&self.dir, first))?.is_err()
        {
            stored.write_snapshot(&self.disk, &self.dir)?;
            self.snapshots.insert(first);
        }
        Ok(())
    }

    /// Forgets the epochs below the first segment unless the whole prefix is known, so that it is read
    /// back from the tier. The epoch checkpoint can lack the epochs of lost segments above the recovery point.
    pub(super) fn drop_partial_prefix(
        &mut self,
        stored: Option<Offset>,
        first: Offset,
    ) -> Result<()> {
        let has_epochs =
            stored.max(self.tiered_below) >= Some(first) || self.recovery_point >= first;
        // Without its checkpoint, the log may have gone back to a start below its epochs.
        let has_start = stored.is_some() || self.epochs.epoch_at(self.log_start_offset).is_some();
        if self.log_start_offset < first
            && !(has_epochs
                && has_start
                && read_snapshot(&self.disk, &snapshot_path(&self.dir, first))?.is_ok())
        {
            self.epochs.clear();
        }
        Ok(())
    }

    /// Writes the checkpoint and the marker for the first segment.
    pub(super) fn store_prefix(&mut self, now: Now) -> Result<()> {
        let first = self.segments[0].base_offset();
        if first == Offset::ZERO {
            // A new partition thus needs no sync of its own.
            let path = self.dir.join(REMOTE_LOG);
            let text = checkpoint::encode_json(&Prefix::empty(first)).at("write", &path)?;
            let file = self.disk.open(&path, OpenMode::Truncate).at("create", &path)?;
            file.write_at(&[text.as_bytes()], 0).at("write", &path)?;
            self.dir_version += 1;
        } else {
            self.prefix(first, now)?.write(&self.disk, &self.dir)?;
            self.snapshots.insert(first);
            self.tiered_below = Some(first);
        }
        Ok(())
    }
}

/// Makes `log` a tiered log for good. One that `is_just_loaded` may have been one before, and have lost
/// the files that say so. It goes back to its checkpointed start, until the tier shows the true one.
///
/// # Errors
/// Returns an error on storage failure.
pub fn mark_tiered(log: &mut Log, is_just_loaded: bool, now: Now) -> Result<()> {
    if is_just_loaded {
        log.log_start_offset = log.log_start_offset.min(log.checkpointed_start);
    }
    log.check_not_interrupted()?;
    // The directory is synced before any segment is deleted.
    remove_if_exists(&log.disk, &log.dir.join(UNTIERED))?;
    log.store_prefix(now)?;
    (log.is_tiered, log.manifest.awaits_tiering) = (true, false);
    Ok(())
}

/// Notes that the topic is not tiered. The log start offset is checkpointed from now on, so that
/// [`mark_tiered`] finds it if tiering is turned on while the broker is down. A log that has never been
/// tiered gets the file `untiered`, so that the next start can tell that a first segment is lost.
///
/// # Errors
/// Returns an error on storage failure.
pub fn mark_untiered(log: &mut Log) -> Result<()> {
    log.manifest.awaits_tiering = false;
    if !std::mem::replace(&mut log.may_become_tiered, true) && !log.is_tiered {
        let path = log.dir.join(UNTIERED);
        log.disk.open(&path, OpenMode::Create).at("create", &path)?;
    }
    log.forget_copied(Offset::ZERO)
}

/// Whether [`mark_tiered`] has been called on this log, or it has started from the tier.
pub fn is_tiered(log: &Log) -> bool {
    log.is_tiered
}

/// The local log start offset, if the log has lost the epochs of all records below it.
pub fn lost_prefix<D: Disk>(log: &Log<D>) -> Option<Offset> {
    let first = log.is_tiered.then(|| log.local_log_start_offset())?;
    (log.log_start_offset < first && log.epochs.epoch_at(first - 1).is_none()).then_some(first)
}

/// Whether `epoch` ends somewhere in a [`lost_prefix`], so that the log cannot check for divergence.
pub fn is_epoch_lost(log: &Log, epoch: LeaderEpoch) -> bool {
    lost_prefix(log).is_some()
        && epoch != LeaderEpoch::NONE
        && log.epochs.earliest().is_none_or(|earliest| epoch < earliest.epoch)
}

/// Replaces a [`lost_prefix`] with one from the tier. The log then needs [`Log::repair`], which
/// rebuilds its producer state and transaction indexes.
///
/// # Errors
/// Returns an error on storage failure.
pub fn adopt_prefix(log: &mut Log, prefix: &Prefix) -> Result<()> {
    log.check_not_interrupted()?;
    log.remove_snapshots(|offset| offset > prefix.offset())?;
    prefix.write(&log.disk, &log.dir)?;
    log.interrupted = true;
    Ok(())
}
