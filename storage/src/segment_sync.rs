//! Makes a segment durable, and describes what is then in its files.

use std::sync::{Arc, Weak};

use crate::dyn_disk::DynFile;
use crate::error::Result;
use crate::file_sync::{Checksum, FileSync, Unsynced, Written};
use crate::files;
use crate::manifest::SegmentEntry;
use crate::segment::Segment;

impl Segment {
    /// Syncs the segment's files, but not the directory.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.persist_indexes()?;
        self.log_sync().run(&self.disk)?;
        self.index_syncs().try_for_each(|index| index.run(&self.disk))?;
        self.unsynced = self.unsynced_from_end(None);
        Ok(())
    }

    /// Plans the sync of the log file. Pass it to [`Segment::on_synced`] once it has run.
    pub(crate) fn log_sync(&self) -> FileSync {
        let next = self.unsynced_from_end(self.log.if_open().as_ref());
        let first = self.unsynced.clone();
        self.file_sync(files::LOG, Written::Batches { file: self.log.clone(), first, next })
    }

    /// Plans the syncs of the index files.
    pub(crate) fn index_syncs(&self) -> impl Iterator<Item = FileSync> {
        self.extensions().filter_map(|extension| {
            let checksum = match extension {
                files::INDEX => self.offset_index.file().checksum(),
                files::TIME_INDEX => self.time_index.file().checksum(),
                files::TXN_INDEX => self.txn_index.checksum(),
                _ => return None,
            };
            Some(self.file_sync(extension, Written::Bytes(checksum)))
        })
    }

    /// Plans the sync of the producer snapshot at the base offset. Loading detects a lost write.
    pub(crate) fn snapshot_sync(&self) -> FileSync {
        self.file_sync(files::SNAPSHOT, Written::Bytes(Checksum::default()))
    }

    fn file_sync(&self, extension: &str, written: Written) -> FileSync {
        let (path, version) = (self.path(extension), Arc::downgrade(&self.version));
        FileSync { base_offset: self.base_offset, version, path, written }
    }

    pub(crate) fn on_synced(&mut self, sync: &FileSync) {
        if let Written::Batches { next, .. } = &sync.written
            && self.has_version(&sync.version)
            && next.position > self.unsynced.position
        {
            self.unsynced = next.clone();
        }
    }

    pub(crate) fn has_version(&self, version: &Weak<()>) -> bool {
        std::ptr::eq(version.as_ptr(), Arc::as_ptr(&self.version))
    }

    /// The batches that will follow the current end, given the log `file` if it is open.
    pub(crate) fn unsynced_from_end(&self, file: Option<&Arc<DynFile>>) -> Unsynced {
        let witness = file.map(Arc::downgrade).unwrap_or_default();
        Unsynced { position: self.size_bytes, offset: self.next_offset, witness }
    }

    /// Whether a sync would read back more than `bytes`.
    pub(crate) fn reads_back_over(&self, bytes: u64) -> bool {
        self.disk.reads_back()
            && self.size_bytes - self.unsynced.position > bytes
            && !self.log.if_open().is_some_and(|file| self.unsynced.is_witnessed_by(&file))
    }

    /// Describes the batches, and the index entries that have been written.
    pub(crate) fn entry(&self) -> SegmentEntry {
        let (offsets, times) = (self.offset_index.file(), self.time_index.file());
        let indexes = [offsets.checksum(), times.checksum(), self.txn_index.checksum()];
        SegmentEntry {
            base_offset: self.base_offset,
            end_offset: self.next_offset,
            size_bytes: self.size_bytes,
            checksum: self.checksum,
            largest_timestamp_ms: self.largest.timestamp_ms,
            indexes: indexes.map(|checksum| checksum.summary()),
            is_damaged: false,
        }
    }

    /// Reads the indexes of a segment that has just been opened, for [`Segment::entry`].
    pub(crate) fn read_index_checksums(&mut self) -> Result<()> {
        self.offset_index.file_mut().read_checksum().map_err(self.failed("read", files::INDEX))?;
        self.time_index.file_mut().read_checksum().map_err(self.failed("read", files::TIME_INDEX))
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.listed.is_some_and(|entry| entry.is_damaged)
    }
}
