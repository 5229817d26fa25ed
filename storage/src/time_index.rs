//! `<base>.timeindex`: a sparse map from timestamp to offset. Each 12-byte entry holds the largest
//! timestamp so far (i64, milliseconds) and the last offset of its batch, relative to the segment
//! base (u32). No record up to that offset has a larger timestamp.
//!
//! In a sealed or closed segment, the last entry is the true maximum. Retention and timestamp
//! lookups rely on this.

use std::io;

use protocol::Offset;

use crate::index_file::IndexFile;
use crate::segment_path::SegmentPath;

/// Bytes of one entry.
pub(crate) const ENTRY_BYTES: usize = 12;

#[derive(Debug)]
pub(crate) struct TimeIndex {
    base_offset: Offset,
    entries: IndexFile<ENTRY_BYTES>,
}

/// A timestamp in milliseconds and the offset it was reached at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp_ms: i64,
    pub(crate) offset: Offset,
}

impl TimeIndex {
    /// Opens the index of a log file of `log_bytes`. Returns `None` if it is missing or has an invalid
    /// tail and must be rebuilt.
    pub(crate) fn open(path: SegmentPath, log_bytes: u64) -> io::Result<Option<Self>> {
        let base_offset = path.base_offset;
        let Some(entries) = IndexFile::open(path, log_bytes)? else {
            return Ok(None);
        };
        let index = Self { base_offset, entries };
        let count = index.entries.count();
        let mut reader = index.entries.read()?;
        if count > 1
            && let (Some(before), Some(last)) = (reader.get(count - 2)?, reader.last()?)
        {
            let (before, last) = (decode(base_offset, before), decode(base_offset, last));
            if before.timestamp_ms >= last.timestamp_ms || before.offset >= last.offset {
                return Ok(None);
            }
        }
        drop(reader);
        Ok(Some(index))
    }

    pub(crate) fn create(path: SegmentPath) -> io::Result<Self> {
        Ok(Self { base_offset: path.base_offset, entries: IndexFile::create(path)? })
    }

    pub(crate) fn absent(path: SegmentPath) -> Self {
        Self { base_offset: path.base_offset, entries: IndexFile::absent(path) }
    }

    /// Adds an entry if its timestamp exceeds the last entry's.
    pub(crate) fn maybe_append(&mut self, timestamp_ms: i64, offset: Offset) -> io::Result<()> {
        if self.last()?.map_or(-1, |last| last.timestamp_ms) >= timestamp_ms {
            return Ok(());
        }
        let relative = u32::try_from(offset.distance_from(self.base_offset))
            .map_err(|_| io::Error::other("offset does not fit the segment"))?;
        let mut entry = [0; ENTRY_BYTES];
        entry[..8].copy_from_slice(&timestamp_ms.to_be_bytes());
        entry[8..].copy_from_slice(&relative.to_be_bytes());
        self.entries.append(entry)
    }

    /// The last entry at or below `timestamp_ms`, or the start of the segment.
    pub(crate) fn lookup(&self, timestamp_ms: i64) -> io::Result<TimestampOffset> {
        let start = TimestampOffset { timestamp_ms: -1, offset: self.base_offset };
        let base_offset = self.base_offset;
        self.entries.verify()?;
        let mut entries = self.entries.read()?;
        let count = entries
            .partition_point(|entry| decode(base_offset, *entry).timestamp_ms <= timestamp_ms)?;
        match count.checked_sub(1) {
            None => Ok(start),
            Some(at) => Ok(entries.get(at)?.map_or(start, |entry| decode(base_offset, entry))),
        }
    }

    pub(crate) fn last(&self) -> io::Result<Option<TimestampOffset>> {
        Ok(self.entries.read()?.last()?.map(|entry| decode(self.base_offset, entry)))
    }

    /// Drops the entries at and above `offset`.
    pub(crate) fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let base_offset = self.base_offset;
        let keep = self
            .entries
            .read()?
            .partition_point(|entry| decode(base_offset, *entry).offset < offset)?;
        self.entries.truncate(keep)
    }

    /// One slot is kept for the entry that sealing adds.
    pub(crate) fn is_full(&self, max_bytes: usize) -> bool {
        self.entries.count() + 1 >= max_bytes / ENTRY_BYTES
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.entries.count() * ENTRY_BYTES
    }

    pub(crate) fn file(&self) -> &IndexFile<ENTRY_BYTES> {
        &self.entries
    }

    pub(crate) fn file_mut(&mut self) -> &mut IndexFile<ENTRY_BYTES> {
        &mut self.entries
    }
}

fn decode(base_offset: Offset, entry: [u8; ENTRY_BYTES]) -> TimestampOffset {
    let [a, b, c, d, e, f, g, h, i, j, k, l] = entry;
    TimestampOffset {
        timestamp_ms: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
        offset: base_offset + i64::from(u32::from_be_bytes([i, j, k, l])),
    }
}
