//! Record-exact timestamp lookup for ListOffsets (F07). The time index gives a starting point, a
//! header scan finds the batch, and its records give the offset.

use protocol::records::{BatchView, ReadBuffer, ReadLimits};
use protocol::{LeaderEpoch, Offset};

use super::Log;
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::files;
use crate::segment::Segment;

/// The result of a timestamp lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampAndOffset {
    /// The record's timestamp in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Its offset.
    pub offset: Offset,
    /// The leader epoch of its batch.
    pub leader_epoch: LeaderEpoch,
}

impl<D: Disk> Log<D> {
    /// The first record at or after the log start whose timestamp is at or above `timestamp_ms`.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn find_by_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimestampAndOffset>> {
        self.check_not_interrupted()?;
        for segment in &self.segments {
            if segment.largest_timestamp().timestamp_ms < timestamp_ms {
                continue;
            }
            if let Some(found) = segment.find_by_timestamp(timestamp_ms, self.log_start_offset)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The first record with the log's largest timestamp (ListOffsets `MAX_TIMESTAMP`).
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>> {
        self.check_not_interrupted()?;
        let newest = self.segments.iter().map(|segment| segment.largest_timestamp().timestamp_ms);
        let Some(newest) = newest.max().filter(|newest| *newest >= 0) else {
            return Ok(None);
        };
        let holder =
            self.segments.iter().find(|segment| segment.largest_timestamp().timestamp_ms == newest);
        match holder {
            Some(segment) => segment.find_by_timestamp(newest, Offset::ZERO),
            None => Ok(None),
        }
    }
}

impl Segment {
    /// The first record at or above both `timestamp_ms` and `from`.
    fn find_by_timestamp(
        &self,
        timestamp_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampAndOffset>> {
        if self.is_damaged() && from < self.next_offset() {
            return Err(self.corrupt(0, "the segment lacks records"));
        }
        // Records up to the preceding index entry are too old, so scan from that entry's batch.
        let older = self.time_index.lookup(timestamp_ms.saturating_sub(1));
        let older = older.map_err(self.failed("read", files::TIME_INDEX))?;
        let Some(start) = self.locate(older.offset.max(from))? else { return Ok(None) };
        let mut scan = self.headers_from(u64::from(start.position))?;
        while let Some((position, header)) = self.next_header(&mut scan)? {
            if header.max_timestamp() < timestamp_ms || header.last_offset() < from {
                continue;
            }
            let bytes = self.read_batch(position, header.size_in_bytes())?;
            let corrupt = |error: protocol::records::BatchError| LogError::CorruptFile {
                path: self.path(files::LOG),
                position,
                reason: error.to_string(),
            };
            let view = BatchView::parse(&bytes).map_err(corrupt)?;
            // A walk takes constant memory, however large the records are once decompressed.
            let mut found = None;
            let walked = view.walk(&mut ReadBuffer::new(), ReadLimits::default(), |record| {
                let offset =
                    Offset(header.base_offset().0.wrapping_add(record.offset_delta.into()));
                if found.is_none() && record.timestamp >= timestamp_ms && offset >= from {
                    let leader_epoch = header.partition_leader_epoch();
                    found = Some(TimestampAndOffset {
                        timestamp_ms: record.timestamp,
                        offset,
                        leader_epoch,
                    });
                }
                Ok(())
            });
            if found.is_some() {
                return Ok(found);
            }
            walked.map_err(corrupt)?;
        }
        Ok(None)
    }
}
