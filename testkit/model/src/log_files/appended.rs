//! Reads a log repeatedly, and decodes only what was appended since the last read.
//!
//! Each read compares the files with the bytes that were decoded before. It therefore notices
//! truncation, compaction and damage, and can continue on another replica.

use anyhow::{Context, Result};
use storage::{Disk, DiskFile, OpenMode};
use testkit_client::intact_batches;

use super::{ReplicaFiles, is_segment};
use crate::Record;

/// The part of a log that has been decoded.
#[derive(Debug, Default)]
pub(crate) struct LogCursor {
    from: i64,
    segments: Vec<Decoded>,
}

/// The intact batches of one segment.
#[derive(Debug, Default)]
struct Decoded {
    bytes: Vec<u8>,
    /// The offset after the last of them.
    end: Option<i64>,
}

/// The records that a [`LogCursor`] has not returned before.
#[derive(Debug)]
pub(crate) struct Appended {
    /// Whether they replace the earlier records instead of following them.
    pub(crate) is_whole_log: bool,
    pub(crate) records: Vec<Record>,
}

impl LogCursor {
    pub(crate) fn size_bytes(&self) -> usize {
        self.segments.iter().map(|segment| segment.bytes.len()).sum()
    }
}

impl ReplicaFiles {
    /// Reads the new data records at or after offset `from`, and gives up at `limit` of them. After
    /// an error, or at the limit, the cursor starts over.
    pub(crate) fn read_appended(
        &self,
        cursor: &mut LogCursor,
        from: i64,
        limit: usize,
    ) -> Result<Appended> {
        let earlier = std::mem::take(cursor);
        let known = if earlier.from == from { earlier.segments } else { Vec::new() };
        let mut files = self.numbered_files()?;
        files.retain(|(_, path)| is_segment(path));
        let files = &files[files.iter().rposition(|(base, _)| *base <= from).unwrap_or(0)..];
        if files.len() < known.len() {
            return self.read_appended(cursor, from, limit);
        }
        let mut appended = Appended { is_whole_log: known.is_empty(), records: Vec::new() };
        let (mut segments, unread) = (Vec::new(), Decoded::default());
        for (index, (base, path)) in files.iter().enumerate() {
            let bytes = self.disk.open(path, OpenMode::Read).and_then(|file| file.read_all());
            let mut bytes = bytes.with_context(|| format!("cannot read {}", path.display()))?;
            let decoded = known.get(index).unwrap_or(&unread);
            let Some(rest) = bytes.strip_prefix(decoded.bytes.as_slice()) else {
                return self.read_appended(cursor, from, limit);
            };
            let (mut batches, _) = intact_batches(rest, *base);
            // As in a read of the whole file, a batch that overlaps the previous one is damage.
            if batches.first().is_some_and(|first| Some(first.base_offset().get()) < decoded.end) {
                batches.clear();
            }
            if !batches.is_empty() && index + 1 < known.len() {
                return self.read_appended(cursor, from, limit);
            }
            let room = limit - appended.records.len();
            appended.records.extend(Self::last_records(&batches, from, room)?);
            if appended.records.len() == limit {
                return Ok(appended);
            }
            let added: usize = batches.iter().map(|batch| batch.as_bytes().len()).sum();
            let end = batches.last().map(|last| last.next_offset().get()).or(decoded.end);
            bytes.truncate(decoded.bytes.len() + added);
            segments.push(Decoded { bytes, end });
        }
        *cursor = LogCursor { from, segments };
        Ok(appended)
    }
}
