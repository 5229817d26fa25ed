//! Tracks what `leader-epoch-checkpoint` holds, and orders writes made without the log's lock.
//!
//! The file is written by flushes, not by appends. It must be correct below the recovery point;
//! above it, recovery rebuilds the epochs from the batches (T12). Epochs without a batch are left
//! out, because startup would discard them. A log whose records are all deleted instead has one entry
//! for the last of them, just below its start offset (C09).

use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use protocol::{LeaderEpoch, Offset};
use replication::LeaderEpochCache;

use crate::checkpoint;
use crate::dyn_disk::DynDisk;
use crate::error::Result;

type Entries = Vec<(LeaderEpoch, Offset)>;

#[derive(Debug)]
pub(super) struct EpochCheckpoint {
    /// The file's contents, or `None` if a write of unknown outcome may have replaced them.
    durable: Option<Entries>,
    /// The version of the most recently prepared write.
    version: u64,
    /// The version in the file. Held while writing.
    written: Arc<Mutex<u64>>,
    /// The epoch and offset of the last record that was deleted from the start of the log.
    last_deleted: Option<(LeaderEpoch, Offset)>,
}

/// A prepared write of the file.
#[derive(Debug)]
pub(super) struct EpochWrite {
    entries: Entries,
    version: u64,
    written: Arc<Mutex<u64>>,
}

impl EpochCheckpoint {
    pub(super) fn new(on_disk: Entries) -> Self {
        let last_deleted = on_disk.first().copied().filter(|_| on_disk.len() == 1);
        Self { durable: Some(on_disk), version: 0, written: Arc::default(), last_deleted }
    }

    /// The state of a log whose manifest has `entries`, which the file repeats if it `is_current`.
    pub(super) fn from_manifest(entries: Entries, is_current: bool) -> Self {
        Self { durable: is_current.then(|| entries.clone()), ..Self::new(entries) }
    }

    /// The state for a copy of the log, whose file holds `on_disk`.
    pub(super) fn of_copy(&self, on_disk: Entries) -> Self {
        Self { last_deleted: self.last_deleted, ..Self::new(on_disk) }
    }

    /// Takes the last deleted record from the file. Other entries below `log_start` say nothing about
    /// it, because they can predate a truncation.
    pub(super) fn on_loaded(&mut self, log_start: Offset) {
        let is_last = |offset: Offset| offset >= Offset::ZERO && offset == log_start - 1;
        self.last_deleted.take_if(|(_, offset)| !is_last(*offset));
    }

    /// Call this before `epochs` forgets the records below `log_start`.
    pub(super) fn on_log_start(&mut self, epochs: &LeaderEpochCache, log_start: Offset) {
        let offset = Offset(log_start.get() - 1);
        self.last_deleted = epochs.epoch_at(offset).map(|epoch| (epoch, offset));
    }

    /// The entry for the record before `end`, if that is the last deleted one.
    pub(super) fn deleted_before(&self, end: Offset) -> Option<(LeaderEpoch, Offset)> {
        self.last_deleted.filter(|(_, offset)| *offset + 1 == end)
    }

    /// What the file should hold for a log that ends at `end`.
    pub(super) fn entries_below(
        &self,
        epochs: &LeaderEpochCache,
        end: Offset,
    ) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        let is_unused = epochs.earliest().is_none_or(|entry| entry.start_offset >= end);
        let used = epochs.entries().iter().filter(move |entry| entry.start_offset < end);
        let deleted = self.deleted_before(end).filter(|_| is_unused);
        used.map(|entry| (entry.epoch, entry.start_offset)).chain(deleted)
    }

    /// Whether the file holds exactly the epochs that start below `end`.
    pub(super) fn is_current(&self, epochs: &LeaderEpochCache, end: Offset) -> bool {
        self.durable
            .as_ref()
            .is_some_and(|known| known.iter().copied().eq(self.entries_below(epochs, end)))
    }

    /// Prepares a write of the epochs that start below `end`, unless the file has them already.
    pub(super) fn prepare(&mut self, epochs: &LeaderEpochCache, end: Offset) -> Option<EpochWrite> {
        if self.is_current(epochs, end) {
            return None;
        }
        let entries = self.entries_below(epochs, end).collect();
        self.durable = None;
        self.version += 1;
        Some(EpochWrite { entries, version: self.version, written: self.written.clone() })
    }

    /// Records that `write` has run.
    pub(super) fn complete(&mut self, write: &EpochWrite) {
        if write.version == self.version {
            self.durable = Some(write.entries.clone());
        }
    }

    /// Cancels all prepared writes, because their directory may soon belong to another log.
    pub(super) fn cancel_writes(&mut self) {
        *std::mem::take(&mut self.written).lock() = u64::MAX;
        self.version += 1;
    }

    /// Whether the file lacks only epochs that start at or above `recovery_point`.
    pub(super) fn is_recoverable(&self, epochs: &LeaderEpochCache, recovery_point: Offset) -> bool {
        let mut entries = epochs.entries().iter().map(|entry| (entry.epoch, entry.start_offset));
        self.durable.as_ref().is_some_and(|durable| {
            durable.iter().all(|known| entries.next() == Some(*known))
                && entries.all(|(_, start_offset)| start_offset >= recovery_point)
        })
    }
}

impl EpochWrite {
    /// Replaces the file and syncs `dir`. Returns false, having done neither, if this write has
    /// been superseded or cancelled.
    pub(super) fn run(&self, disk: &DynDisk, dir: &Path) -> Result<bool> {
        let Some(_writing) = self.begin() else { return Ok(false) };
        checkpoint::write_leader_epochs(disk, dir, &self.entries).map(|()| true)
    }

    /// Claims the file until the guard is dropped, unless this write has been superseded or
    /// cancelled.
    pub(super) fn begin(&self) -> Option<MutexGuard<'_, u64>> {
        let mut written = self.written.lock();
        if *written > self.version {
            return None;
        }
        *written = self.version;
        Some(written)
    }

    pub(super) fn text(&self) -> String {
        checkpoint::epoch_offsets_text(&self.entries)
    }
}
