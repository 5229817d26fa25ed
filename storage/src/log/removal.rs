//! The removal offset, which bounds the tombstones and transaction markers that this log lacks (T13).
//!
//! Compaction eventually removes both. A replica that has the records before them and continues from
//! this log would then keep a deleted key, or misread a transaction. The removal offset identifies
//! those replicas. It is durable before the removal is, and every removal raises it, so an unchanged
//! value shows that nothing was removed in between.

use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset};

use super::Log;
use crate::checkpoint;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::Result;

/// The entry in `removal-offset-checkpoint`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Removal {
    /// The latest leader epoch that `offset` applies to. A later epoch starts below `offset` only
    /// after an unclean election, and nothing has been removed from it.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

impl Removal {
    pub(super) fn new(epoch: i32, offset: i64) -> Self {
        Self { epoch: LeaderEpoch(epoch), offset: Offset(offset) }
    }

    pub(super) fn pair(self) -> (i32, i64) {
        (self.epoch.get(), self.offset.get())
    }

    pub(super) fn read(disk: &DynDisk, dir: &Path) -> Result<Option<Removal>> {
        let entries = checkpoint::read_epoch_offsets(disk, dir, checkpoint::REMOVAL_OFFSET)?;
        Ok(entries.last().map(|&(epoch, offset)| Removal { epoch, offset }))
    }

    pub(super) fn write(self, disk: &DynDisk, dir: &Path) -> Result<()> {
        let entry = [(self.epoch, self.offset)];
        checkpoint::write_epoch_offsets(disk, dir, checkpoint::REMOVAL_OFFSET, &entry)
    }
}

/// A leader's removal offset, which a follower adopts before it copies that leader's log.
#[derive(Debug)]
pub struct AdoptedRemoval {
    disk: DynDisk,
    dir: PathBuf,
    removal: Removal,
}

impl AdoptedRemoval {
    /// Writes the checkpoint, without the partition lock. Call [`Log::complete_adoption`] next.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn write(&self) -> Result<()> {
        self.removal.write(&self.disk, &self.dir)
    }
}

impl<D: Disk> Log<D> {
    /// No tombstone or transaction marker at or above this offset has been removed for its age,
    /// by this replica or by one that it copied. Never above the log end offset.
    pub fn removal_offset(&self) -> Offset {
        let Some(Removal { epoch, offset }) = self.removal else { return Offset::ZERO };
        let later = self.epochs.entries().iter().rev().take_while(|entry| entry.epoch > epoch);
        offset.min(later.last().map_or(self.log_end_offset(), |first| first.start_offset))
    }

    /// Prepares to copy the log of the leader of `epoch`, whose removal offset is `offset`.
    pub fn begin_adoption(&self, epoch: LeaderEpoch, offset: Offset) -> AdoptedRemoval {
        let removal = Removal { epoch, offset };
        AdoptedRemoval { disk: self.disk.clone(), dir: self.dir.clone(), removal }
    }

    /// Applies a removal offset once it has been written.
    pub fn complete_adoption(&mut self, adopted: &AdoptedRemoval) {
        self.removal = Some(adopted.removal);
        // Invalidate any cleaning or move in progress, which would write the old value.
        self.truncations += 1;
    }
}
