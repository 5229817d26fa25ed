//! A log segment: a file of batches, named by its base offset, and its three indexes.
//!
//! Batches are in offset order, every index entry points to a batch in the file, and `next_offset`
//! follows the last batch. A batch is indexed once more than `index.interval.bytes` have been
//! written since the previous entry, which yields exactly Kafka's entries.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use protocol::Offset;
use protocol::records::BatchHeader;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError, Result, is_out_of_descriptors};
use crate::file_cache::CachedFile;
use crate::file_sync::Unsynced;
use crate::files;
use crate::manifest::SegmentEntry;
use crate::offset_index::{OffsetIndex, OffsetReader};
use crate::recent::{BatchLocation, RecentBatches};
use crate::scan::HeaderScan;
use crate::segment_path::SegmentPath;
use crate::slice::LogSlice;
use crate::time_index::{TimeIndex, TimestampOffset};
use crate::txn_index::{AbortedTransaction, TxnIndex};
use crate::validation::batch_checksum;

/// Index density and size limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexLimits {
    pub(crate) interval_bytes: u32,
    pub(crate) max_bytes: usize,
}

/// The batch metadata needed for indexing and rolling.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchSummary {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp_ms: i64,
    pub(crate) size_bytes: usize,
    /// See [`batch_checksum`].
    pub(crate) checksum: u32,
}

impl From<&BatchHeader> for BatchSummary {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            max_timestamp_ms: header.max_timestamp(),
            size_bytes: header.size_in_bytes(),
            checksum: batch_checksum(header),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) disk: DynDisk,
    pub(crate) dir: Arc<Path>,
    pub(crate) base_offset: Offset,
    /// `.cleaned` or `.swap` during cleaning; empty for a live segment.
    pub(crate) suffix: &'static str,
    /// Opened by [`Segment::log_file`].
    pub(crate) log: CachedFile,
    pub(crate) size_bytes: u64,
    pub(crate) next_offset: Offset,
    /// The sum of [`batch_checksum`] over the batches. Unknown in a log that keeps no manifest.
    pub(crate) checksum: u32,
    /// The manifest's entry for the leading batches, if it has or had one.
    pub(crate) listed: Option<SegmentEntry>,
    pub(crate) offset_index: OffsetIndex,
    pub(crate) time_index: TimeIndex,
    pub(crate) txn_index: TxnIndex,
    pub(crate) bytes_since_index: u64,
    pub(crate) largest: TimestampOffset,
    /// Largest timestamp of the first batch, from which `segment.ms` counts.
    pub(crate) first_timestamp_ms: Option<i64>,
    pub(crate) recent: RecentBatches,
    /// Wall-clock time of creation or opening, used for `segment.ms` if batches have no timestamps.
    pub(crate) created_ms: i64,
    /// The same, or the time of the last append if there has been one.
    pub(crate) modified_ms: i64,
    /// The log file and indexes are durable and final.
    pub(crate) synced: bool,
    pub(crate) unsynced: Unsynced,
    /// Dropped before the segment is truncated, and with the segment. Work that runs without the
    /// log's lock holds a weak reference, to learn that the files have changed.
    pub(crate) version: Arc<()>,
}

impl Segment {
    /// Creates an empty segment, truncating any existing files.
    pub(crate) fn create(
        disk: &DynDisk,
        dir: &Path,
        base_offset: Offset,
        now_ms: i64,
    ) -> Result<Self> {
        Self::create_as(disk, dir, base_offset, now_ms, "")
    }

    /// Creates an empty segment whose file names end in `suffix`, so it is not yet part of the log.
    pub(crate) fn create_as(
        disk: &DynDisk,
        dir: &Path,
        base_offset: Offset,
        now_ms: i64,
        suffix: &'static str,
    ) -> Result<Self> {
        let mut segment = Self::without_files(disk, dir, base_offset, now_ms, suffix);
        remove_if_exists(disk, &segment.path(files::TXN_INDEX))?;
        if let Err(error) = segment.persist_indexes().and_then(|()| segment.create_log_file()) {
            // A leftover empty segment would define the log end after a clean shutdown.
            for extension in [files::LOG, files::INDEX, files::TIME_INDEX] {
                remove_if_exists(disk, &segment.path(extension))?;
            }
            return Err(error);
        }
        Ok(segment)
    }

    /// Creates the first segment in an empty directory. Its indexes get their files on first use.
    pub(crate) fn create_first(
        disk: &DynDisk,
        dir: &Path,
        base_offset: Offset,
        now_ms: i64,
    ) -> Result<Self> {
        let mut segment = Self::without_files(disk, dir, base_offset, now_ms, "");
        segment.create_log_file().map(|()| segment)
    }

    fn without_files(
        disk: &DynDisk,
        dir: &Path,
        base_offset: Offset,
        now_ms: i64,
        suffix: &'static str,
    ) -> Self {
        let shared_dir: Arc<Path> = dir.into();
        let file_path = |extension| {
            let (disk, dir) = (disk.clone(), Arc::clone(&shared_dir));
            SegmentPath { disk, dir, base_offset, extension, suffix }
        };
        Self {
            log: CachedFile::default(),
            size_bytes: 0,
            next_offset: base_offset,
            checksum: 0,
            listed: None,
            offset_index: OffsetIndex::absent(file_path(files::INDEX)),
            time_index: TimeIndex::absent(file_path(files::TIME_INDEX)),
            txn_index: TxnIndex::absent(file_path(files::TXN_INDEX)),
            bytes_since_index: 0,
            largest: TimestampOffset { timestamp_ms: -1, offset: base_offset },
            first_timestamp_ms: None,
            recent: RecentBatches::default(),
            created_ms: now_ms,
            modified_ms: now_ms,
            synced: false,
            unsynced: Unsynced::default(),
            version: Arc::default(),
            disk: disk.clone(),
            dir: shared_dir,
            base_offset,
            suffix,
        }
    }

    pub(crate) fn create_log_file(&mut self) -> Result<()> {
        let created = self.disk.open(&self.path(files::LOG), OpenMode::Truncate);
        let file = created.map_err(self.failed("create", files::LOG))?;
        self.log = CachedFile::new(file, self.disk.cache());
        Ok(())
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// The exclusive end offset. Only an upper bound for a sealed segment opened without a scan.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    pub(crate) fn set_next_offset(&mut self, next_offset: Offset) {
        self.next_offset = next_offset;
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The largest timestamp (-1 if none) and the last offset of its batch.
    pub(crate) fn largest_timestamp(&self) -> TimestampOffset {
        self.largest
    }

    /// The timestamp used for retention: the largest one, or else the modification time.
    pub(crate) fn retention_timestamp_ms(&self) -> i64 {
        if self.largest.timestamp_ms >= 0 { self.largest.timestamp_ms } else { self.modified_ms }
    }

    pub(crate) fn path(&self, extension: &str) -> PathBuf {
        self.dir.join(files::file_name(self.base_offset, extension) + self.suffix)
    }

    /// Returns an `io::Error` mapper that builds the path only on failure.
    pub(crate) fn failed(
        &self,
        action: &'static str,
        extension: &str,
    ) -> impl FnOnce(io::Error) -> LogError {
        move |source| LogError::Storage { path: self.path(extension), action, source }
    }

    /// Updates paths after the partition directory is renamed.
    pub(crate) fn set_dir(&mut self, dir: &Arc<Path>) {
        self.dir = Arc::clone(dir);
        self.update_index_paths();
    }

    /// Propagates the directory and suffix to the indexes.
    fn update_index_paths(&mut self) {
        let paths = [
            self.offset_index.file_mut().path_mut(),
            self.time_index.file_mut().path_mut(),
            self.txn_index.path_mut(),
        ];
        for file_path in paths {
            file_path.dir = Arc::clone(&self.dir);
            file_path.suffix = self.suffix;
        }
    }

    /// Appends batches. `parts` holds their bytes in order and may be split anywhere.
    pub(crate) fn append(
        &mut self,
        parts: &[&[u8]],
        batches: &[BatchSummary],
        limits: IndexLimits,
    ) -> Result<()> {
        let file = self.log_file()?;
        if self.unsynced.position == self.size_bytes {
            self.unsynced = self.unsynced_from_end(Some(&file));
        }
        let written = file.write_at(parts, self.size_bytes);
        written.map_err(self.failed("append to", files::LOG))?;
        self.synced = false;
        for batch in batches {
            self.track_batch(batch, limits)?;
        }
        Ok(())
    }

    /// Updates the indexes and end position for a batch already written at the end of the file.
    pub(crate) fn track_batch(&mut self, batch: &BatchSummary, limits: IndexLimits) -> Result<()> {
        let position = u32::try_from(self.size_bytes).map_err(|_| self.too_large())?;
        if batch.max_timestamp_ms > self.largest.timestamp_ms {
            self.largest =
                TimestampOffset { timestamp_ms: batch.max_timestamp_ms, offset: batch.last_offset };
        }
        if self.bytes_since_index > u64::from(limits.interval_bytes) {
            let indexed = self.index_batch(batch.last_offset, position, limits);
            match indexed {
                Ok(()) => self.bytes_since_index = 0,
                // The batches are already written and a sparser index is valid, so index the next
                // batch.
                Err(error) if is_out_of_descriptors(&error) => {}
                Err(error) => return Err(self.failed("append to", files::INDEX)(error)),
            }
        }
        if self.size_bytes == 0 {
            self.first_timestamp_ms = Some(batch.max_timestamp_ms);
        }
        self.recent.push(BatchLocation {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            position,
            size_bytes: u32::try_from(batch.size_bytes).map_err(|_| self.too_large())?,
        });
        self.checksum = self.checksum.wrapping_add(batch.checksum);
        self.size_bytes += batch.size_bytes as u64;
        self.bytes_since_index += batch.size_bytes as u64;
        self.next_offset = batch.last_offset.next();
        Ok(())
    }

    fn index_batch(&mut self, last: Offset, position: u32, limits: IndexLimits) -> io::Result<()> {
        // A multi-batch append can fill an index. Its remaining batches are not indexed.
        if !self.offset_index.is_full(limits.max_bytes) {
            self.offset_index.append(last, position)?;
        }
        if !self.time_index.is_full(limits.max_bytes) {
            self.time_index.maybe_append(self.largest.timestamp_ms, self.largest.offset)?;
        }
        Ok(())
    }

    fn too_large(&self) -> LogError {
        LogError::CorruptFile {
            path: self.path(files::LOG),
            position: self.size_bytes,
            reason: "a segment cannot be larger than 4 GiB".into(),
        }
    }

    /// Opens or creates the file for [`Segment::append_aborted`].
    pub(crate) fn open_txn_index(&mut self) -> Result<DynFile> {
        let path = self.path(files::TXN_INDEX);
        self.txn_index.open_or_create().at("open", &path)
    }

    pub(crate) fn append_aborted(
        &mut self,
        file: &DynFile,
        txn: &AbortedTransaction,
    ) -> Result<()> {
        self.txn_index.append(file, txn).map_err(self.failed("append to", files::TXN_INDEX))
    }

    pub(crate) fn txn_index(&self) -> &TxnIndex {
        &self.txn_index
    }

    /// Whether `batch` needs a new segment because of size, age, a full index or offset overflow.
    pub(crate) fn should_roll(&self, batch: &BatchSummary, rules: &RollRules) -> bool {
        let waited_ms = match self.first_timestamp_ms {
            Some(first) if first >= 0 => batch.max_timestamp_ms.saturating_sub(first),
            _ => rules.now_ms.saturating_sub(self.created_ms),
        };
        let relative = batch.last_offset.distance_from(self.base_offset);
        self.size_bytes + batch.size_bytes as u64 > u64::from(rules.segment_bytes)
            || (self.size_bytes > 0 && waited_ms > rules.segment_ms)
            || self.offset_index.is_full(rules.index.max_bytes)
            || self.time_index.is_full(rules.index.max_bytes)
            || relative > i64::from(i32::MAX)
    }

    /// The batch that holds `offset`, or the first one after it; `None` when there is none.
    pub(crate) fn locate(&self, offset: Offset) -> Result<Option<BatchLocation>> {
        self.locate_by(&mut self.offset_index.reader(), offset)
    }

    /// Like [`Segment::locate`], with a reusable reader of this segment's offset index.
    pub(crate) fn locate_by(
        &self,
        index: &mut OffsetReader<'_>,
        offset: Offset,
    ) -> Result<Option<BatchLocation>> {
        if let Some(found) = self.recent.find(offset) {
            return Ok(Some(found));
        }
        if offset >= self.next_offset {
            return Ok(None);
        }
        let start = index.lookup(offset).map_err(self.failed("read", files::INDEX))?;
        let start = u64::from(start.position);
        let wrong_entry = || self.corrupt(start, "the offset index does not match the batches");
        if start > 0 && start >= self.size_bytes {
            return Err(wrong_entry());
        }
        let mut scan = self.headers_from(start)?;
        while let Some((position, header)) = self.next_header(&mut scan)? {
            if position > 0 && position == start && header.base_offset() > offset {
                return Err(wrong_entry());
            }
            if header.last_offset() >= offset {
                return Ok(Some(BatchLocation {
                    base_offset: header.base_offset(),
                    last_offset: header.last_offset(),
                    position: position as u32,
                    size_bytes: header.size_in_bytes() as u32,
                }));
            }
        }
        Ok(None)
    }

    pub(crate) fn headers_from(&self, position: u64) -> Result<HeaderScan<Arc<DynFile>>> {
        Ok(HeaderScan::new(self.log_file()?, position, self.size_bytes))
    }

    /// The next header in already validated data, where an invalid batch means corruption.
    pub(crate) fn next_header(
        &self,
        scan: &mut HeaderScan<Arc<DynFile>>,
    ) -> Result<Option<(u64, BatchHeader)>> {
        scan.next_valid(|| self.path(files::LOG))
    }

    /// A lazy view of the bytes `[position, position + len)`.
    pub(crate) fn slice(&self, position: u64, len: usize) -> Result<LogSlice<DynFile>> {
        Ok(LogSlice::new(self.log_file()?, position, len, Arc::clone(&self.dir)))
    }

    /// Reads one batch.
    pub(crate) fn read_batch(&self, position: u64, size_bytes: usize) -> Result<Bytes> {
        let path = self.path(files::LOG);
        let mut bytes = vec![0; size_bytes];
        if self.log_file()?.read_at(&mut bytes, position).at("read", &path)? != size_bytes {
            let reason = "unexpected end of file".to_string();
            return Err(LogError::CorruptFile { path, position, reason });
        }
        Ok(bytes.into())
    }

    /// An exclusive upper bound on the offsets before `position`.
    pub(crate) fn offset_bound_at(
        &self,
        index: &mut OffsetReader<'_>,
        position: u64,
    ) -> Result<Option<Offset>> {
        if position >= self.size_bytes {
            return Ok(None);
        }
        let bound = index.first_offset_at_or_after(position);
        bound.map_err(self.failed("read", files::INDEX))
    }

    /// Whether the log file and indexes are empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.size_bytes == 0 && self.index_bytes() == [0, 0]
    }

    /// Sizes of the offset index and the time index.
    pub(crate) fn index_bytes(&self) -> [usize; 2] {
        [self.offset_index.size_bytes(), self.time_index.size_bytes()]
    }

    /// Seals the segment, completing its index files and freeing their in-memory copies.
    pub(crate) fn seal(&mut self) -> Result<()> {
        self.synced = false;
        self.finish_indexes()?;
        let path = self.path(files::INDEX);
        self.offset_index.file_mut().seal().at("write", &path)?;
        self.time_index.file_mut().seal().at("write", &path)?;
        self.recent.clear();
        Ok(())
    }

    /// Adds the final time index entry and writes all buffered entries.
    pub(crate) fn finish_indexes(&mut self) -> Result<()> {
        let path = self.path(files::TIME_INDEX);
        let largest = self.largest;
        self.time_index.maybe_append(largest.timestamp_ms, largest.offset).at("write", &path)?;
        self.persist_indexes()
    }

    /// Writes the index entries that are only in memory, and creates the files if necessary.
    pub(crate) fn persist_indexes(&mut self) -> Result<()> {
        self.offset_index.file_mut().persist().map_err(self.failed("write", files::INDEX))?;
        self.time_index.file_mut().persist().map_err(self.failed("write", files::TIME_INDEX))
    }

    /// The log file, which stays open while the result is held.
    pub(crate) fn log_file(&self) -> Result<Arc<DynFile>> {
        let open = || self.log_path().reopen();
        self.log.get(self.disk.cache(), open).map_err(self.failed("open", files::LOG))
    }

    pub(crate) fn log_path(&self) -> SegmentPath {
        SegmentPath {
            disk: self.disk.clone(),
            dir: Arc::clone(&self.dir),
            base_offset: self.base_offset,
            extension: files::LOG,
            suffix: self.suffix,
        }
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.synced
    }

    pub(crate) fn mark_synced(&mut self) {
        self.synced = true;
    }

    /// Changes the files' suffix, renaming the log file first as Kafka does.
    pub(crate) fn rename_suffix(&mut self, suffix: &'static str) -> Result<()> {
        let from: Vec<PathBuf> = self.extensions().map(|extension| self.path(extension)).collect();
        self.suffix = suffix;
        let to: Vec<PathBuf> = self.extensions().map(|extension| self.path(extension)).collect();
        for (from, to) in from.iter().zip(&to) {
            self.disk.rename(from, to).at("rename", from)?;
        }
        self.update_index_paths();
        Ok(())
    }

    /// Removes the files.
    pub(crate) fn remove_files(&self) -> Result<()> {
        for extension in self.extensions() {
            remove_if_exists(&self.disk, &self.path(extension))?;
        }
        Ok(())
    }

    /// The extensions of the segment's existing files.
    pub(crate) fn extensions(&self) -> impl Iterator<Item = &'static str> {
        let files = [
            (files::LOG, true),
            (files::INDEX, self.offset_index.file().has_file()),
            (files::TIME_INDEX, self.time_index.file().has_file()),
            (files::TXN_INDEX, !self.txn_index.is_absent()),
        ];
        files.into_iter().filter_map(|(extension, exists)| exists.then_some(extension))
    }

    /// Renames the files to `.deleted` and returns the new paths. Slices stay readable (F08).
    pub(crate) fn mark_deleted(&self) -> Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        for extension in self.extensions() {
            let path = self.path(extension);
            let mut name = path.clone().into_os_string();
            name.push(".");
            name.push(files::DELETED);
            let target = PathBuf::from(name);
            match self.disk.rename(&path, &target) {
                Ok(()) => renamed.push(target),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error).at("rename", &path),
            }
        }
        Ok(renamed)
    }
}

/// The thresholds for rolling a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollRules {
    pub(crate) segment_bytes: u32,
    /// `segment.ms` less this segment's jitter.
    pub(crate) segment_ms: i64,
    pub(crate) index: IndexLimits,
    pub(crate) now_ms: i64,
}

/// Removes a file. Returns false if it did not exist.
pub(crate) fn remove_if_exists(disk: &impl Disk, path: &Path) -> Result<bool> {
    match disk.remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).at("remove", path),
    }
}
