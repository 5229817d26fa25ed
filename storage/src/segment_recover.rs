//! Segment loading, recovery and truncation.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::Offset;
use protocol::records::BatchView;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError, Result};
use crate::file_cache::CachedFile;
use crate::file_sync::Unsynced;
use crate::files;
use crate::log_dir::note_lost_writes;
use crate::offset_index::OffsetIndex;
use crate::recent::BatchLocation;
use crate::scan::{BatchScan, HeaderScan, Step};
use crate::segment::{BatchSummary, IndexLimits, Segment};
use crate::segment_path::SegmentPath;
use crate::time_index::{TimeIndex, TimestampOffset};
use crate::txn_index::{AbortedTransaction, TxnIndex};
use crate::validation::batch_checksum;

/// A segment as found on disk.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) segment: Segment,
    /// An index was missing or corrupt, so [`Segment::recover`] must rebuild it.
    pub(crate) needs_recovery: bool,
}

/// Called for each recovered batch. Returns the transaction that the batch aborts, if any.
pub(crate) type OnBatch<'a> =
    &'a mut dyn FnMut(&BatchView<'_>) -> Result<Option<AbortedTransaction>>;

/// Whether the bytes from `position` on are what a kill leaves of an append: the start of one batch, up to
/// the end of a page. Any other invalid bytes show damage or a power loss (C09).
fn is_interrupted_write(log: &impl DiskFile, position: u64) -> io::Result<bool> {
    const PAGE_BYTES: u64 = 4096;
    let (size_bytes, mut prefix) = (log.len()?, [0; 12]);
    if !size_bytes.is_multiple_of(PAGE_BYTES) {
        return Ok(false);
    }
    // A batch starts with its base offset, and the length of the rest.
    let read = log.read_at(&mut prefix, position)?;
    let [.., a, b, c, d] = prefix;
    let batch_end = position + prefix.len() as u64 + u64::from(u32::from_be_bytes([a, b, c, d]));
    Ok(read < prefix.len() || batch_end > size_bytes)
}

impl Segment {
    /// Opens the files of a segment. `next_offset` stays at the base until it is scanned or set.
    pub(crate) fn open(disk: &DynDisk, dir: &Path, base: Offset, now_ms: i64) -> Result<Opened> {
        let shared_dir: Arc<Path> = dir.into();
        let file_path = |extension| {
            let (disk, dir) = (disk.clone(), Arc::clone(&shared_dir));
            SegmentPath { disk, dir, base_offset: base, extension, suffix: "" }
        };
        let log_path = file_path(files::LOG).path();
        let log = file_path(files::LOG).open().at("open", &log_path)?;
        let size_bytes = log.len().at("read", &log_path)?;
        if size_bytes > u64::from(u32::MAX) {
            let reason = "a segment cannot be larger than 4 GiB".to_string();
            return Err(LogError::CorruptFile { path: log_path, position: size_bytes, reason });
        }
        let index_path = file_path(files::INDEX).path();
        let offset_index =
            OffsetIndex::open(file_path(files::INDEX), size_bytes).at("read", &index_path)?;
        let time_path = file_path(files::TIME_INDEX).path();
        let time_index =
            TimeIndex::open(file_path(files::TIME_INDEX), size_bytes).at("read", &time_path)?;
        let txn_path = file_path(files::TXN_INDEX).path();
        let txn_index = TxnIndex::open(file_path(files::TXN_INDEX)).at("read", &txn_path)?;
        let last = match &time_index {
            Some(index) => index.last().at("read", &time_path)?,
            None => None,
        };
        // A non-empty segment always has a final time index entry.
        let needs_recovery = offset_index.is_none()
            || time_index.is_none()
            || txn_index.is_none()
            || (size_bytes > 0 && last.is_none());
        let offset_index = match offset_index {
            Some(index) => index,
            None => OffsetIndex::create(file_path(files::INDEX)).at("create", &index_path)?,
        };
        let time_index = match time_index {
            Some(index) => index,
            None => TimeIndex::create(file_path(files::TIME_INDEX)).at("create", &time_path)?,
        };
        let segment = Segment {
            disk: disk.clone(),
            dir: shared_dir.clone(),
            base_offset: base,
            suffix: "",
            log: CachedFile::new(log, disk.cache()),
            size_bytes,
            next_offset: base,
            checksum: 0,
            listed: None,
            offset_index,
            time_index,
            txn_index: txn_index.unwrap_or_else(|| TxnIndex::absent(file_path(files::TXN_INDEX))),
            bytes_since_index: 0,
            largest: last.unwrap_or(TimestampOffset { timestamp_ms: -1, offset: base }),
            first_timestamp_ms: None,
            recent: Default::default(),
            created_ms: now_ms,
            modified_ms: now_ms,
            synced: !needs_recovery,
            unsynced: Unsynced { position: size_bytes, ..Unsynced::default() },
            version: Arc::default(),
        };
        Ok(Opened { segment, needs_recovery })
    }

    /// The end of the last whole batch. The scan starts at the last index entry, unless that batch is torn.
    pub(crate) fn stored_end(&self) -> Result<Offset> {
        let (log, path) = (self.log_file()?, self.path(files::LOG));
        let start = self.offset_index.last().at("read", &self.path(files::INDEX))?;
        let start = start.map_or(0, |entry| u64::from(entry.position));
        let mut end = self.base_offset;
        for start in [start, 0] {
            let mut scan = HeaderScan::new(&*log, start, self.size_bytes);
            while let Step::Batch(_, header) = scan.next().at("read", &path)? {
                end = header.next_offset();
            }
            if end > self.base_offset {
                break;
            }
        }
        Ok(end)
    }

    /// Prepares the segment for appends by scanning from the last index entry for its end offset
    /// and largest timestamp. Truncates a trailing partial batch and returns the bytes removed.
    pub(crate) fn load_tail(&mut self) -> Result<u64> {
        let log = self.log_file()?;
        let index_path = self.path(files::INDEX);
        self.offset_index.file_mut().make_resident().at("read", &index_path)?;
        self.time_index.file_mut().make_resident().at("read", &index_path)?;
        let start = self.offset_index.last().at("read", &index_path)?;
        let start = start.map_or(0, |entry| u64::from(entry.position));
        self.next_offset = self.base_offset;
        self.recent.clear();
        self.largest = self
            .time_index
            .last()
            .at("read", &index_path)?
            .unwrap_or(TimestampOffset { timestamp_ms: -1, offset: self.base_offset });
        let log_path = self.path(files::LOG);
        let mut scan = HeaderScan::new(&*log, start, self.size_bytes);
        let end = loop {
            match scan.next().at("read", &log_path)? {
                Step::Batch(position, header) => {
                    let batch = BatchSummary::from(&header);
                    if batch.max_timestamp_ms > self.largest.timestamp_ms {
                        self.largest = TimestampOffset {
                            timestamp_ms: batch.max_timestamp_ms,
                            offset: batch.last_offset,
                        };
                    }
                    self.next_offset = batch.last_offset.next();
                    self.recent.push(BatchLocation {
                        base_offset: batch.base_offset,
                        last_offset: batch.last_offset,
                        position: position as u32,
                        size_bytes: batch.size_bytes as u32,
                    });
                }
                Step::End => break self.size_bytes,
                Step::Invalid(position, reason) => {
                    tracing::warn!(path = %log_path.display(), position, reason, "truncating invalid segment tail");
                    break position;
                }
            }
        };
        let truncated_bytes = self.size_bytes - end;
        if truncated_bytes > 0 {
            self.set_end(end)?;
            self.shrink_to(end);
        }
        self.bytes_since_index = end - start.min(end);
        self.first_timestamp_ms = match self.headers_from(0)?.next().at("read", &log_path)? {
            Step::Batch(_, header) => Some(header.max_timestamp()),
            _ => None,
        };
        Ok(truncated_bytes)
    }

    /// Whether [`Segment::recover`] would keep every batch.
    pub(crate) fn is_valid(&self) -> Result<bool> {
        let (log, path) = (self.log_file()?, self.path(files::LOG));
        let (mut scan, mut end) = (BatchScan::new(&*log, 0, self.size_bytes), self.base_offset);
        loop {
            match scan.next().at("read", &path)? {
                Step::Batch(_, view) if self.offset_error(&view, end).is_none() => {
                    end = view.header().next_offset();
                }
                step => return Ok(matches!(step, Step::End)),
            }
        }
    }

    /// Validates every batch, truncates at the first invalid one and rebuilds the indexes. Offsets
    /// must increase from the base offset. Returns the bytes removed.
    pub(crate) fn recover(&mut self, limits: IndexLimits, on_batch: OnBatch<'_>) -> Result<u64> {
        let log_path = self.path(files::LOG);
        let log = self.log_file()?;
        let file_bytes = log.len().at("read", &log_path)?;
        self.reset_indexes()?;
        (self.size_bytes, self.checksum) = (0, 0);
        self.next_offset = self.base_offset;
        self.unsynced = self.unsynced_from_end(Some(&log));
        let (mut scan, mut reread_at) = (BatchScan::new(&*log, 0, file_bytes), None);
        loop {
            let (position, reason) = match scan.next().at("read", &log_path)? {
                Step::Batch(position, view) => match self.offset_error(&view, self.next_offset) {
                    None => {
                        let aborted = on_batch(&view)?;
                        self.track_batch(&BatchSummary::from(view.header()), limits)?;
                        if let Some(txn) = aborted {
                            let file = self.open_txn_index()?;
                            self.append_aborted(&file, &txn)?;
                        }
                        continue;
                    }
                    Some(reason) => (position, reason),
                },
                Step::End => break,
                Step::Invalid(position, reason) => (position, reason),
            };
            // One corrupt read must not truncate an intact file.
            if reread_at.replace(position) != Some(position) {
                scan = BatchScan::new(&*log, position, file_bytes);
                continue;
            }
            tracing::warn!(path = %log_path.display(), position, reason, "truncating log at invalid batch");
            break;
        }
        let truncated_bytes = file_bytes - self.size_bytes;
        if truncated_bytes > 0 {
            self.set_end(self.size_bytes)?;
        }
        self.finish_indexes()?;
        self.synced = false;
        Ok(truncated_bytes)
    }

    /// Truncates and syncs the file. If a later crash undid the truncation, the invalid bytes would
    /// follow flushed batches that recovery no longer checks.
    pub(crate) fn set_end(&self, end: u64) -> Result<()> {
        let path = self.path(files::LOG);
        let log = self.log_file()?;
        if !is_interrupted_write(&*log, end).at("read", &path)? {
            note_lost_writes(&self.disk, &self.dir)?;
        }
        log.set_len(end).at("truncate", &path)?;
        log.sync_data().at("sync", &path)
    }

    fn offset_error(&self, view: &BatchView<'_>, at_least: Offset) -> Option<String> {
        let relative = view.last_offset().distance_from(self.base_offset);
        if view.base_offset() < at_least {
            return Some(format!("base offset {} is below {at_least}", view.base_offset()));
        }
        (relative > i64::from(i32::MAX))
            .then(|| format!("last offset {} is too far from the base", view.last_offset()))
    }

    fn reset_indexes(&mut self) -> Result<()> {
        self.offset_index.file_mut().clear().map_err(self.failed("truncate", files::INDEX))?;
        self.time_index.file_mut().clear().map_err(self.failed("truncate", files::TIME_INDEX))?;
        self.txn_index = TxnIndex::absent(self.txn_index.path_mut().clone());
        crate::segment::remove_if_exists(&self.disk, &self.path(files::TXN_INDEX))?;
        self.bytes_since_index = 0;
        self.largest = TimestampOffset { timestamp_ms: -1, offset: self.base_offset };
        self.first_timestamp_ms = None;
        self.recent.clear();
        Ok(())
    }

    /// Removes every batch that ends at or above `offset`. Returns the new end offset: `offset`, or
    /// the base offset of a straddling batch.
    pub(crate) fn truncate_to(
        &mut self,
        offset: Offset,
        copy: Option<PrefixCopy>,
    ) -> Result<Offset> {
        self.version = Arc::default();
        self.listed.take_if(|entry| entry.end_offset > offset);
        let Some(first_dropped) = self.locate(offset)? else {
            self.load_tail()?;
            self.next_offset = offset;
            return Ok(offset);
        };
        let end = offset.min(first_dropped.base_offset);
        self.checksum = self.checksum_before(u64::from(first_dropped.position))?;
        let index_path = self.path(files::INDEX);
        self.offset_index.truncate_to(end).at("truncate", &index_path)?;
        self.time_index.truncate_to(end).at("truncate", &index_path)?;
        self.txn_index.truncate_to(end).at("truncate", &self.path(files::TXN_INDEX))?;
        self.truncate_file(u64::from(first_dropped.position), copy)?;
        self.load_tail()?;
        self.next_offset = end;
        Ok(end)
    }

    /// The checksum of the batches before `position`.
    fn checksum_before(&self, position: u64) -> Result<u32> {
        let (mut later, mut checksum) = (self.headers_from(position)?, self.checksum);
        while let Some((_, header)) = self.next_header(&mut later)? {
            checksum = checksum.wrapping_sub(batch_checksum(&header));
        }
        Ok(checksum)
    }

    /// Truncates the log file, or replaces it with a copy of its prefix if a reader holds a slice.
    fn truncate_file(&mut self, position: u64, copy: Option<PrefixCopy>) -> Result<()> {
        let path = self.path(files::LOG);
        let copy = copy.filter(|copy| copy.len_bytes == position && copy.target == path);
        if let Some(mut copy) = copy.or_else(|| self.prefix_copy(position)) {
            let file = copy.finish()?;
            self.disk.rename(&copy.temporary, &path).at("rename", &copy.temporary)?;
            self.log = CachedFile::new(file, self.disk.cache());
        } else {
            self.log_file()?.set_len(position).at("truncate", &path)?;
        }
        self.shrink_to(position);
        Ok(())
    }

    fn shrink_to(&mut self, size_bytes: u64) {
        self.size_bytes = size_bytes;
        self.unsynced.position = self.unsynced.position.min(size_bytes);
        self.synced = false;
    }

    /// Plans a copy of the first `len_bytes`. Returns `None` if no reader holds a slice.
    pub(crate) fn prefix_copy(&self, len_bytes: u64) -> Option<PrefixCopy> {
        self.log.if_in_use().map(|source| PrefixCopy {
            disk: self.disk.clone(),
            source,
            len_bytes,
            // Recovery discards `.tmp` files. The `.cleaned` name may be in use by the log cleaner.
            temporary: self.path(&format!("{}.{}", files::LOG, files::TEMPORARY)),
            target: self.path(files::LOG),
            finished: None,
        })
    }
}

/// A copy of the part of a segment that a truncation retains. It replaces the file, so that the
/// bytes of a reader's slice do not change (F08).
#[derive(Debug)]
pub struct PrefixCopy {
    disk: DynDisk,
    source: DynFile,
    len_bytes: u64,
    temporary: PathBuf,
    target: PathBuf,
    finished: Option<DynFile>,
}

impl PrefixCopy {
    /// Writes and syncs the copy.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn run(&mut self) -> Result<()> {
        self.finish().map(drop)
    }

    fn finish(&mut self) -> Result<DynFile> {
        const COPY_BYTES: u64 = 1 << 20;
        if let Some(copy) = &self.finished {
            return Ok(copy.clone());
        }
        let temporary = &self.temporary;
        let copy = self.disk.open(temporary, OpenMode::Truncate).at("create", temporary)?;
        let mut position = 0;
        while position < self.len_bytes {
            let mut bytes = vec![0; (self.len_bytes - position).min(COPY_BYTES) as usize];
            if self.source.read_at(&mut bytes, position).at("read", &self.target)? != bytes.len() {
                let error = io::Error::from(io::ErrorKind::UnexpectedEof);
                return Err(error).at("read", &self.target);
            }
            copy.write_at(&[&bytes], position).at("write", temporary)?;
            position += bytes.len() as u64;
        }
        copy.sync_data().at("sync", temporary)?;
        Ok(self.finished.insert(copy).clone())
    }
}
