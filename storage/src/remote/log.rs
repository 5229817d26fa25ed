//! The remote segments that belong to one replica's history (R03), and the reads and retention that
//! span them.

use std::sync::Arc;

use bytes::Bytes;
use protocol::records::first_batch;
use protocol::{LeaderEpoch, Offset};
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;
use replication::{EpochEntry, LeaderEpochCache, LogOffsetMetadata};

use super::Listing;
use crate::error::{IoContext, Result};
use crate::log::{Log, Prefix, RemoteSegment, Retention, TimestampAndOffset};
use crate::txn_index::AbortedTransaction;

/// The offsets `[from, to)` of a segment.
#[derive(Debug)]
struct Span {
    segment: Arc<RemoteSegment>,
    from: Offset,
    to: Offset,
}

/// Whether the tier has all of a range of offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coverage {
    /// It does.
    Complete,
    /// It has those from this offset on. A leader has deleted earlier ones (R05).
    DeletedBelow(Offset),
    /// It lacks this offset, which no leader has deleted.
    Missing(Offset),
}

/// The result of [`RemoteLog::read`].
#[derive(Clone, Debug, Default)]
pub struct RemoteRecords {
    /// Batches starting with the one that contains the offset. The last may be partial.
    pub bytes: Bytes,
    /// No record in `bytes` is at or above this offset.
    pub upper_bound_offset: Offset,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<AbortedTransaction>,
}

impl RemoteRecords {
    /// How many of the bytes fit `max_bytes`. The first batch always does (F01).
    pub fn len_within(&self, max_bytes: usize) -> usize {
        let first = first_batch(&self.bytes).ok().flatten();
        self.bytes.len().min(first.map_or(0, |it| it.header().size_in_bytes()).max(max_bytes))
    }
}

/// A range of a replica's log, as far as the tier has it.
#[derive(Debug)]
pub struct RemoteLog {
    /// Ascending and disjoint.
    spans: Vec<Span>,
    from: Offset,
    to: Offset,
    deleted_below: Offset,
}

impl Listing {
    /// The offsets `[from, to)` of a log with these epochs that reaches at least to `to`.
    pub fn select(&self, epochs: &LeaderEpochCache, from: Offset, to: Offset) -> RemoteLog {
        let mut spans: Vec<Span> = Vec::new();
        for segment in self.segments.values().filter(|it| it.end > from && it.base < to) {
            let from = spans.last().map_or(from, |last| last.to).max(segment.base);
            let to = segment.common_end(epochs, to).min(to);
            spans.extend((from < to).then(|| Span { segment: segment.clone(), from, to }));
        }
        // A segment that could not be read must not pass for a deleted one.
        let claims = self.leaders().map(|(_, offset)| offset).filter(|_| !self.is_partial);
        let deleted_below = claims.max().unwrap_or_default();
        RemoteLog { spans, from, to, deleted_below }
    }

    /// The part of a log whose record just below `offset` is from `epoch`, for [`RemoteLog::prefix`].
    pub fn select_last(&self, epoch: LeaderEpoch, offset: Offset) -> RemoteLog {
        let epochs =
            LeaderEpochCache::from_entries([EpochEntry { epoch, start_offset: offset - 1 }]);
        self.select(&epochs, offset - 1, offset)
    }
}

impl RemoteLog {
    /// The end of the unbroken run of records from `offset`, which is `offset` if there is none.
    pub fn end_from(&self, offset: Offset) -> Offset {
        self.spans.iter().fold(offset, |end, it| if it.from <= end { it.to.max(end) } else { end })
    }

    /// The end of the last segment, if there is one.
    pub fn end(&self) -> Option<Offset> {
        self.spans.last().map(|last| last.to)
    }

    /// Whether the tier has the offsets of the range that are below `end`.
    pub fn coverage(&self, end: Offset) -> Coverage {
        let (mut next, mut coverage) = (self.from, Coverage::Complete);
        let spans = self.spans.iter().map(|span| (span.from, span.to));
        for (from, to) in spans.take_while(|(from, _)| *from < end).chain([(end, end)]) {
            if from > next && from > self.deleted_below {
                return Coverage::Missing(next.max(self.deleted_below));
            } else if from > next {
                coverage = Coverage::DeletedBelow(from);
            }
            next = to;
        }
        coverage
    }

    /// Reads from the start of the range, below `bound`: up to `max_bytes`, but at least one batch.
    /// `local` are the aborted transactions whose marker is in the local log.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn read(
        &self,
        max_bytes: usize,
        bound: Offset,
        local: &[AbortedTransaction],
        now: Now,
    ) -> Result<RemoteRecords> {
        // Only a segment that was once compacted can have no record in its span.
        for span in self.spans.iter().take_while(|span| span.from < bound) {
            let (log, bound) = (span.segment.open(now)?, bound.min(span.to));
            let data =
                log.read(span.from, max_bytes, LogOffsetMetadata::message_only(bound), true)?;
            if data.records.is_empty() {
                continue;
            }
            let upper_bound_offset = data.upper_bound_offset.min(bound);
            let remote = self.spans.iter().flat_map(|Span { segment, from, to }| {
                segment.aborted.iter().filter(|it| (*from..*to).contains(&it.last_offset))
            });
            let all = remote.chain(local.iter().filter(|it| it.last_offset >= self.to));
            let overlapping = all.filter(|it| it.first_offset < upper_bound_offset);
            let mut aborted: Vec<_> = overlapping.copied().collect();
            aborted.sort_by_key(|txn| (txn.first_offset, txn.producer_id));
            let bytes = data.records.read().at("read", log.dir())?;
            return Ok(RemoteRecords { bytes, upper_bound_offset, aborted });
        }
        Ok(RemoteRecords::default())
    }

    /// Whether a record of the range can have a timestamp of at least `timestamp_ms`.
    pub fn may_reach(&self, timestamp_ms: i64) -> bool {
        self.end_from(self.from) < self.to
            || self.spans.iter().any(|span| span.segment.timestamp_ms >= timestamp_ms)
    }

    /// The first record whose timestamp is at least `timestamp_ms`. With `None`, the first with the
    /// largest timestamp. `local` is the result for the records after the range.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn find_by_timestamp(
        &self,
        timestamp_ms: Option<i64>,
        local: Option<TimestampAndOffset>,
        now: Now,
    ) -> Result<Option<TimestampAndOffset>> {
        let find = |span: &Span| span.segment.find(timestamp_ms, (span.from, span.to), now);
        if let Some(wanted) = timestamp_ms {
            let candidates = self.spans.iter().filter(|span| span.segment.timestamp_ms >= wanted);
            let found = candidates.map(find).find_map(Result::transpose).transpose()?;
            return Ok(found.or(local));
        }
        self.spans.iter().rev().try_fold(local, |best, span| {
            let largest = best.map_or(0, |best| best.timestamp_ms);
            if span.segment.timestamp_ms < largest {
                return Ok(best);
            }
            Ok(find(span)?.filter(|found| found.timestamp_ms >= largest).or(best))
        })
    }

    /// The epochs and producer state at the end of the range, if the tier has the record before it.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn prefix(&self, now: Now) -> Result<Option<Prefix>> {
        let last = self.spans.last().filter(|last| last.to == self.to);
        last.map(|last| last.segment.prefix(last.to, now)).transpose()
    }

    /// The bytes of `log` that are not in the tier. Counting all its local segments would count most
    /// of them twice, and delete records that are within retention (R06).
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn untiered_bytes(&self, log: &Log) -> Result<u64> {
        if bugs::is_active(HistoricalBug::RemoteSizeCountedTwice) {
            return Ok(log.size_bytes()); // Bug (KAFKA-20732).
        }
        log.bytes_from(self.end().unwrap_or(self.from).max(log.local_log_start_offset()))
    }

    /// The log start offset that `retention` allows. It passes only records that are in the tier.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn retained_start(
        &self,
        retention: Retention,
        untiered_bytes: u64,
        now: Now,
    ) -> Result<Offset> {
        let size = |Span { segment, from, to }: &Span| {
            if retention.bytes < 0 || (*from, *to) == (segment.base, segment.end) {
                return Ok(segment.size_bytes);
            }
            let log = segment.open(now)?;
            Ok(log.bytes_from(*from)? - log.bytes_from(*to)?)
        };
        let sizes: Vec<u64> = self.spans.iter().map(size).collect::<Result<_>>()?;
        let total_bytes = untiered_bytes + sizes.iter().sum::<u64>();
        let end = self.end_from(self.from);
        let unbroken = self.spans.iter().zip(sizes).take_while(|(span, _)| span.to <= end);
        let segments = unbroken.map(|(span, size)| (size, span.segment.timestamp_ms, false));
        let count = retention.count_expired(segments, total_bytes, now);
        Ok(self.spans[..count].last().map_or(self.from, |last| last.to))
    }
}
