//! Log reads. A read resolves positions and returns a file slice without touching the records.
//!
//! It starts at the batch that contains the offset (F05) and stops at the high watermark, last
//! stable offset or log end. On request, the first batch may exceed the size limit (F01).

use protocol::{Offset, Records};
use replication::LogOffsetMetadata;

use super::Log;
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::offset_index::OffsetReader;
use crate::recent::BatchLocation;
use crate::txn_index::AbortedTransaction;

/// The result of [`Log::read`].
#[derive(Clone, Debug)]
pub struct FetchDataInfo {
    /// The requested offset and the position of its batch.
    pub start: LogOffsetMetadata,
    /// Batches starting with the one that contains the offset. The last may be partial.
    pub records: Records,
    /// The first batch exceeds the size limit and `min_one_batch` was not set.
    pub first_batch_incomplete: bool,
    /// No record in `records` is at or above this offset; bounds the aborted transactions to send.
    pub upper_bound_offset: Offset,
}

impl FetchDataInfo {
    fn empty(start: LogOffsetMetadata) -> Self {
        Self {
            start,
            records: Records::empty(),
            first_batch_incomplete: false,
            upper_bound_offset: start.offset,
        }
    }
}

/// A read's first batch, with the index reader kept for further lookups.
struct Located<'a> {
    at: usize,
    batch: BatchLocation,
    index: OffsetReader<'a>,
}

impl<D: Disk> Log<D> {
    /// Reads from `offset` at most `max_bytes`, below `upper_bound`; with `min_one_batch` at least
    /// one batch, whatever its size. Empty when `offset` is at or above `upper_bound`.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] outside the local log; a storage failure.
    pub fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        upper_bound: LogOffsetMetadata,
        min_one_batch: bool,
    ) -> Result<FetchDataInfo> {
        self.check_range(offset)?;
        self.check_not_interrupted()?;
        let end = self.log_end();
        if offset == end.offset {
            return Ok(FetchDataInfo::empty(end));
        }
        if offset == upper_bound.offset && !upper_bound.is_message_only() {
            return Ok(FetchDataInfo::empty(upper_bound));
        }
        if offset >= upper_bound.offset {
            return Ok(FetchDataInfo::empty(self.offset_metadata(offset)?));
        }
        let bound = if upper_bound.offset >= end.offset {
            end
        } else if upper_bound.is_message_only() {
            self.offset_metadata(upper_bound.offset)?
        } else {
            upper_bound
        };
        match self.locate(offset)? {
            None => Ok(FetchDataInfo::empty(end)),
            Some(found) => self.slice_from(found, offset, bound, max_bytes, min_one_batch),
        }
    }

    fn slice_from(
        &self,
        located: Located<'_>,
        offset: Offset,
        bound: LogOffsetMetadata,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<FetchDataInfo> {
        let Located { at, batch: found, mut index } = located;
        let segment = &self.segments[at];
        let start = LogOffsetMetadata::new(offset, segment.base_offset(), found.position);
        let limit = match bound.segment_base_offset.cmp(&segment.base_offset()) {
            std::cmp::Ordering::Less => u64::from(found.position),
            // The cleaner can move the end of a segment after the bound's position was recorded.
            std::cmp::Ordering::Equal if bound.offset < segment.next_offset() => {
                u64::from(bound.position).min(segment.size_bytes())
            }
            _ => segment.size_bytes(),
        };
        let readable = limit.saturating_sub(u64::from(found.position));
        if readable == 0 {
            return Ok(FetchDataInfo::empty(start));
        }
        let first_batch = found.size_bytes as usize;
        let size_limit = if min_one_batch { max_bytes.max(first_batch) } else { max_bytes };
        let mut len = usize::try_from(readable).unwrap_or(usize::MAX).min(size_limit);
        if segment.is_damaged() && len >= first_batch {
            len = self.valid_len(segment, (offset, found), len)?;
        }
        let records = if len == 0 {
            Records::empty()
        } else {
            segment.slice(u64::from(found.position), len)?.into_records(&self.disk)
        };
        Ok(FetchDataInfo {
            start,
            first_batch_incomplete: size_limit < first_batch,
            upper_bound_offset: segment
                .offset_bound_at(&mut index, u64::from(found.position) + len as u64)?
                .filter(|_| !segment.is_damaged())
                .unwrap_or(segment.next_offset()),
            records,
        })
    }

    /// Returns the aborted transactions that overlap `[offset, upper_bound)`, sorted by first
    /// offset. A `read_committed` consumer skips their records (F03).
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn aborted_transactions(
        &self,
        offset: Offset,
        upper_bound: Offset,
    ) -> Result<Vec<AbortedTransaction>> {
        self.check_not_interrupted()?;
        let mut found = Vec::new();
        for segment in &self.segments[self.segment_at(offset)..] {
            let index = segment.txn_index();
            let listed = segment.listed.filter(|entry| entry.is_damaged);
            if listed.is_some_and(|entry| entry.indexes[2] != index.checksum().summary()) {
                return Err(segment.corrupt(0, "the transaction index cannot be rebuilt"));
            }
            let search = index.search(offset, upper_bound);
            let search = search.map_err(segment.failed("read", crate::files::TXN_INDEX))?;
            found.extend(search.found);
            if search.complete {
                break;
            }
        }
        found.sort_by_key(|txn| (txn.first_offset, txn.producer_id));
        Ok(found)
    }

    /// Returns the position of the batch that contains `offset`, or of the next batch.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] outside the local log, or a storage
    /// failure.
    pub fn offset_metadata(&self, offset: Offset) -> Result<LogOffsetMetadata> {
        self.check_not_interrupted()?;
        self.check_range(offset)?;
        let end = self.log_end();
        if offset == end.offset {
            return Ok(end);
        }
        let segment = &self.segments[self.segment_at(offset)];
        if segment.is_damaged() && segment.up_to_damage(segment.locate(offset))?.is_none() {
            // As the bound of a read, this lets it reach all valid batches.
            let position = u32::try_from(segment.size_bytes()).unwrap_or(u32::MAX);
            return Ok(LogOffsetMetadata::new(offset, segment.base_offset(), position));
        }
        Ok(match self.locate(offset)? {
            None => end,
            Some(found) => {
                let base = self.segments[found.at].base_offset();
                LogOffsetMetadata::new(offset, base, found.batch.position)
            }
        })
    }

    fn check_range(&self, offset: Offset) -> Result<()> {
        let log_end_offset = self.log_end_offset();
        if offset < self.local_log_start_offset() || offset > log_end_offset {
            return Err(LogError::OffsetOutOfRange {
                requested: offset,
                log_start_offset: self.log_start_offset,
                log_end_offset,
            });
        }
        Ok(())
    }

    /// The segment and the batch that holds `offset`, or the first one after it (F05).
    fn locate(&self, offset: Offset) -> Result<Option<Located<'_>>> {
        for (at, segment) in self.segments.iter().enumerate().skip(self.segment_at(offset)) {
            let mut index = segment.offset_index.reader();
            if let Some(batch) = segment.locate_by(&mut index, offset)? {
                return Ok(Some(Located { at, batch, index }));
            } else if segment.is_damaged() {
                return Err(segment.corrupt(segment.size_bytes(), "the segment lacks records"));
            }
        }
        Ok(None)
    }
}
