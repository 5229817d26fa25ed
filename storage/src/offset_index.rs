//! `<base>.index`: a sparse map from offset to file position. Each 8-byte entry holds an offset
//! relative to the segment base (u32) and a batch position (u32).
//!
//! The offset is the *last* one of the batch at that position, so a lookup never returns a position
//! after the batch that contains the target.

use std::io;

use protocol::Offset;

use crate::index_file::{IndexFile, IndexReader};
use crate::segment_path::SegmentPath;

/// Bytes of one entry.
pub(crate) const ENTRY_BYTES: usize = 8;

#[derive(Debug)]
pub(crate) struct OffsetIndex {
    base_offset: Offset,
    entries: IndexFile<ENTRY_BYTES>,
}

/// An offset and its batch's file position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OffsetPosition {
    pub(crate) offset: Offset,
    pub(crate) position: u32,
}

impl OffsetIndex {
    /// Opens an index and checks its last entries against a log file of `log_bytes`. Returns `None`
    /// if it is missing or invalid and must be rebuilt.
    pub(crate) fn open(path: SegmentPath, log_bytes: u64) -> io::Result<Option<Self>> {
        let base_offset = path.base_offset;
        let Some(entries) = IndexFile::open(path, log_bytes)? else {
            return Ok(None);
        };
        let index = Self { base_offset, entries };
        let mut reader = index.entries.read()?;
        let Some(last) = reader.last()? else {
            drop(reader);
            return Ok(Some(index));
        };
        let last = decode(base_offset, last);
        if u64::from(last.position) >= log_bytes {
            return Ok(None);
        }
        // Kafka preallocates indexes, so an unclean shutdown leaves trailing zeros.
        let count = index.entries.count();
        if count > 1
            && let Some(before) = reader.get(count - 2)?
        {
            let before = decode(base_offset, before);
            if before.offset >= last.offset || before.position >= last.position {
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

    pub(crate) fn append(&mut self, offset: Offset, position: u32) -> io::Result<()> {
        let relative = u32::try_from(offset.distance_from(self.base_offset))
            .map_err(|_| io::Error::other("offset does not fit the segment"))?;
        let mut entry = [0; ENTRY_BYTES];
        entry[..4].copy_from_slice(&relative.to_be_bytes());
        entry[4..].copy_from_slice(&position.to_be_bytes());
        self.entries.append(entry)
    }

    /// Returns a reader for the lookups of one read.
    pub(crate) fn reader(&self) -> OffsetReader<'_> {
        OffsetReader { index: self, opened: None }
    }

    pub(crate) fn last(&self) -> io::Result<Option<OffsetPosition>> {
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

    pub(crate) fn is_full(&self, max_bytes: usize) -> bool {
        self.entries.count() >= max_bytes / ENTRY_BYTES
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

/// Looks up offsets and positions. A sealed index is opened on first use and closed on drop.
pub(crate) struct OffsetReader<'a> {
    index: &'a OffsetIndex,
    opened: Option<IndexReader<'a, ENTRY_BYTES>>,
}

impl<'a> OffsetReader<'a> {
    /// The last entry at or below `offset`, or the start of the segment.
    pub(crate) fn lookup(&mut self, offset: Offset) -> io::Result<OffsetPosition> {
        let base_offset = self.index.base_offset;
        let start = OffsetPosition { offset: base_offset, position: 0 };
        let entries = self.entries()?;
        let count =
            entries.partition_point(|entry| decode(base_offset, *entry).offset <= offset)?;
        match count.checked_sub(1) {
            None => Ok(start),
            Some(at) => Ok(entries.get(at)?.map_or(start, |entry| decode(base_offset, entry))),
        }
    }

    /// The offset of the first entry at or after `position`: an upper bound for a read that ends
    /// there.
    pub(crate) fn first_offset_at_or_after(&mut self, position: u64) -> io::Result<Option<Offset>> {
        let base_offset = self.index.base_offset;
        let entries = self.entries()?;
        let at = entries
            .partition_point(|entry| u64::from(decode(base_offset, *entry).position) < position)?;
        Ok(entries.get(at)?.map(|entry| decode(base_offset, entry).offset))
    }

    fn entries(&mut self) -> io::Result<&mut IndexReader<'a, ENTRY_BYTES>> {
        let opened = match self.opened.take() {
            Some(opened) => opened,
            None => self.index.entries.read()?,
        };
        Ok(self.opened.insert(opened))
    }
}

fn decode(base_offset: Offset, entry: [u8; ENTRY_BYTES]) -> OffsetPosition {
    let [a, b, c, d, e, f, g, h] = entry;
    OffsetPosition {
        offset: base_offset + i64::from(u32::from_be_bytes([a, b, c, d])),
        position: u32::from_be_bytes([e, f, g, h]),
    }
}
