//! A range of one replica's log in the remote tier, and the reads that span its segments.

use bytes::Bytes;
use protocol::records::first_batch;
use protocol::{LeaderEpoch, Offset};
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;
use replication::{EpochEntry, LeaderEpochCache};

use super::Listing;
use super::RemoteError::{self, Damaged};
use crate::error::Result;
use crate::log::{Digest, Log, Prefix, RemoteSegment, TimestampAndOffset};
use crate::txn_index::AbortedTransaction;

/// The offsets `[from, to)` of a log, and what the tier has of them.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    pub(super) from: Offset,
    pub(super) to: Offset,
    pub(super) source: Source<'a>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    Segment(&'a RemoteSegment),
    /// A leader has deleted the records (R05).
    Deleted,
    /// They are lost, or have not been copied yet. `next` is the segment that follows them.
    Missing {
        next: Option<&'a RemoteSegment>,
    },
}

impl Span<'_> {
    pub(super) fn is_intact(&self) -> bool {
        matches!(self.source, Source::Segment(segment) if !segment.is_damaged())
    }

    /// A bound on the timestamps of the records, if one is known.
    pub(super) fn timestamp_ms(&self) -> Option<i64> {
        match self.source {
            Source::Segment(segment) => Some(segment.manifest.timestamp_ms),
            Source::Deleted => Some(i64::MIN),
            Source::Missing { next } => next?.manifest.earlier_timestamp_ms,
        }
    }

    fn may_reach(&self, timestamp_ms: i64) -> bool {
        self.timestamp_ms().is_none_or(|largest| largest >= timestamp_ms)
    }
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

/// The offsets `[from, to)` of a replica's log, as far as the tier has them.
///
/// A read fails with a [`RemoteError`] if a segment that it needs is deleted, missing or damaged.
#[derive(Debug)]
pub struct RemoteLog<'a> {
    pub(super) listing: &'a Listing,
    pub(super) epochs: &'a LeaderEpochCache,
    pub(super) from: Offset,
    pub(super) to: Offset,
}

impl Listing {
    /// The offsets `[from, to)` of a log with these epochs that reaches at least to `to`.
    pub fn select<'a>(
        &'a self,
        epochs: &'a LeaderEpochCache,
        from: Offset,
        to: Offset,
    ) -> RemoteLog<'a> {
        RemoteLog { listing: self, epochs, from, to }
    }

    /// The offsets that `log` has on its own disk.
    pub fn select_local<'a>(&'a self, log: &'a Log) -> RemoteLog<'a> {
        self.select(log.epochs(), log.local_log_start_offset(), log.log_end_offset())
    }

    /// The epochs and producer state at `offset`, in a log whose record just below it is from `epoch`.
    pub fn prefix(
        &self,
        epoch: LeaderEpoch,
        offset: Offset,
        now: Now,
    ) -> Result<Prefix, RemoteError> {
        let last = offset - 1;
        let epochs = LeaderEpochCache::from_entries([EpochEntry { epoch, start_offset: last }]);
        let log = self.select(&epochs, last, offset);
        log.segment(&log.span_at(last))?.prefix(offset, now).map_err(Damaged)
    }

    /// The size of the local records, whether or not the tier has them too (R06).
    pub fn local_bytes(&self, log: &Log, now: Now) -> Result<u64> {
        let mut bytes = log.bytes_from(log.local_log_start_offset())?;
        if bugs::is_active(HistoricalBug::RemoteSizeCountedTwice) {
            // Bug (KAFKA-20732): records within retention are deleted.
            bytes += self.select_local(log).sizes(now).iter().map(|(_, size)| size).sum::<u64>();
        }
        Ok(bytes)
    }
}

impl<'a> RemoteLog<'a> {
    /// The spans of the range, in order. Each costs one binary search.
    pub(super) fn spans(&self) -> impl Iterator<Item = Span<'a>> {
        let at = |offset| (offset < self.to).then(|| self.span_at(offset));
        std::iter::successors(at(self.from), move |span| at(span.to))
    }

    fn segment(&self, span: &Span<'a>) -> Result<&'a RemoteSegment, RemoteError> {
        match (span.source, self.listing.unreadable_in(span)) {
            (Source::Segment(segment), _) => Ok(segment),
            (Source::Deleted, _) => Err(RemoteError::DeletedBelow(span.to)),
            (_, Some(cause)) => Err(RemoteError::Unreadable(cause.to_string())),
            (_, None) => Err(RemoteError::Missing(span.from, span.to)),
        }
    }

    /// The epoch of the range's first record, which the log has lost (R07). Any segment that shares a
    /// later epoch with the log has its earlier ones too.
    pub fn lost_epoch(&self, now: Now) -> Option<LeaderEpoch> {
        let epoch_in = |segment: &RemoteSegment| {
            segment.access(now, |log| Ok(log.epochs().epoch_at(self.from))).ok()?
        };
        let shared = self.copies().find_map(|(segment, _)| epoch_in(segment));
        shared
            .or_else(|| self.listing.only_epoch_at(self.from))
            .or_else(|| self.listing.own_leaders_epoch_at(self.from, self.epochs))
    }

    /// The end of the last segment, if there is one.
    pub fn end(&self) -> Option<Offset> {
        let stored = self.spans().filter(|span| matches!(span.source, Source::Segment(_)));
        stored.last().map(|last| last.to)
    }

    /// A bound on the timestamps of the range, if one is known.
    pub fn timestamp_ms(&self) -> Option<i64> {
        self.spans().try_fold(-1, |largest, span| Some(span.timestamp_ms()?.max(largest)))
    }

    /// Fails if a segment is missing, or has been found damaged and still is.
    pub fn check(&self, now: Now) -> Result<(), RemoteError> {
        let kept = self.spans().filter(|span| !matches!(span.source, Source::Deleted));
        kept.filter(|span| !span.is_intact())
            .try_for_each(|span| self.segment(&span)?.verify(now).map_err(Damaged))
    }

    /// Checks every copy of the range, and that the local log has the same records (R02). `local`
    /// calls [`Digest::step`] with that log.
    pub fn verify(
        &self,
        local: impl Fn(&mut Digest) -> Result<()>,
        now: Now,
    ) -> Result<(), RemoteError> {
        self.check(now)?;
        for (segment, range) in self.copies() {
            segment.verify(now).map_err(Damaged)?;
            let remote = segment.access(now, |log| Digest::of(range, |digest| digest.step(&log)));
            let digests = remote.map_err(Damaged)?.zip(Digest::of(range, &local)?);
            // Bugs (R03): equal offsets or epochs pass for equal records.
            let is_trusted = bugs::is_active(HistoricalBug::RemoteEpochsTrusted)
                || bugs::is_active(HistoricalBug::RemoteEpochsIgnored);
            if digests.is_some_and(|(remote, local)| remote != local) && !is_trusted {
                return Err(RemoteError::Different(segment.dir.clone()));
            }
        }
        Ok(())
    }

    /// Reads from the start of the range, below `bound`: up to `max_bytes`, but at least one batch.
    /// For `read_committed`, `local` has the aborted transactions whose marker is in the local log.
    pub fn read(
        &self,
        max_bytes: usize,
        bound: Offset,
        local: Option<&[AbortedTransaction]>,
        now: Now,
    ) -> Result<RemoteRecords, RemoteError> {
        // Only a segment that was once compacted can have no record in its span.
        for span in self.spans().take_while(|span| span.from < bound) {
            let read = self.segment(&span)?.read((span.from, bound.min(span.to)), max_bytes, now);
            let (bytes, upper_bound_offset) = read.map_err(Damaged)?;
            if !bytes.is_empty() {
                let aborted = local.map(|local| self.aborted(upper_bound_offset, local, now));
                let aborted = aborted.transpose()?.unwrap_or_default();
                return Ok(RemoteRecords { bytes, upper_bound_offset, aborted });
            }
        }
        Ok(RemoteRecords::default())
    }

    /// The aborted transactions that begin below `bound`. Their markers can be in later segments.
    fn aborted(
        &self,
        bound: Offset,
        local: &[AbortedTransaction],
        now: Now,
    ) -> Result<Vec<AbortedTransaction>, RemoteError> {
        let mut aborted =
            Vec::from_iter(local.iter().filter(|txn| txn.last_offset >= self.to).copied());
        for span in self.spans() {
            let segment = self.segment(&span)?;
            let ended = segment.aborted(now).map_err(Damaged)?.into_iter();
            aborted.extend(ended.filter(|txn| (span.from..span.to).contains(&txn.last_offset)));
            if span.to == segment.end && segment.manifest.last_stable_offset >= bound.get() {
                break;
            }
        }
        aborted.retain(|txn| txn.first_offset < bound);
        aborted.sort_by_key(|txn| (txn.first_offset, txn.producer_id));
        Ok(aborted)
    }

    /// Whether a record of the range can have a timestamp of at least `timestamp_ms`.
    pub fn may_reach(&self, timestamp_ms: i64) -> bool {
        self.spans().any(|span| !span.is_intact() || span.may_reach(timestamp_ms))
    }

    /// The first record whose timestamp is at least `timestamp_ms`. With `None`, the first with the
    /// largest timestamp. `local` is the result for the records after the range.
    pub fn find_by_timestamp(
        &self,
        timestamp_ms: Option<i64>,
        local: Option<TimestampAndOffset>,
        now: Now,
    ) -> Result<Option<TimestampAndOffset>, RemoteError> {
        let find = |span| {
            self.segment(&span)?.find(timestamp_ms, (span.from, span.to), now).map_err(Damaged)
        };
        if let Some(wanted) = timestamp_ms {
            let candidates = self.spans().filter(|span| span.may_reach(wanted));
            let found = candidates.map(find).find_map(Result::transpose).transpose()?;
            return Ok(found.or(local));
        }
        Vec::from_iter(self.spans()).into_iter().rev().try_fold(local, |best, span| {
            let largest = best.map_or(0, |best| best.timestamp_ms);
            if !span.may_reach(largest) {
                return Ok(best);
            }
            Ok(find(span)?.filter(|found| found.timestamp_ms >= largest).or(best))
        })
    }

    /// Each span with its size. An unknown size counts as 0, which makes retention keep more.
    pub fn sizes(&self, now: Now) -> Vec<(Span<'a>, u64)> {
        let size = |Span { from, to, source }: Span<'_>| match source {
            Source::Segment(whole) if (from, to) == (whole.base, whole.end) => {
                whole.manifest.size_bytes
            }
            Source::Segment(segment) => {
                let part =
                    segment.access(now, |log| Ok(log.bytes_from(from)? - log.bytes_from(to)?));
                part.unwrap_or(0)
            }
            _ => 0,
        };
        self.spans().map(|span| (span, size(span))).collect()
    }
}
