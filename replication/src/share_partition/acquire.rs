//! Acquiring records from the batches that a share fetch has read.

use std::ops::Range;

use protocol::Offset;

use super::in_flight::{Lock, Run, State};
use super::{AcquireMode, AcquireRequest, AcquiredRange, LogBatch, LogRead, SharePartition};
use crate::bugs::{self, HistoricalBug};
use crate::time::Instant;

/// One call of [`SharePartition::acquire`].
struct Acquisition {
    lock: Lock,
    mode: AcquireMode,
    batch_size: i64,
    /// The records still wanted. Batch-optimized mode can take it below zero.
    remaining: i64,
    ranges: Vec<AcquiredRange>,
}

impl Acquisition {
    /// The most records that can be taken from one batch.
    fn batch_limit(&self) -> i64 {
        match self.mode {
            AcquireMode::BatchOptimized => i64::MAX,
            AcquireMode::RecordLimit => self.remaining,
        }
    }

    fn can_take(&self, run: &Run) -> bool {
        run.is_acquirable()
            || (bugs::is_active(HistoricalBug::ShareAcquiresHeldRecords)
                && run.lock().is_some_and(|lock| lock.member != self.lock.member))
    }
}

fn offsets_of(batch: &LogBatch) -> Range<i64> {
    batch.first_offset.get()..batch.last_offset.get().saturating_add(1)
}

impl SharePartition {
    /// The lowest offset that can be acquired. `None` if that would exceed the lock limit.
    pub fn next_fetch_offset(&self) -> Option<Offset> {
        let offset = self.in_flight.end_of_prefix(self.start, |run| !run.is_acquirable());
        (offset < self.end() || self.free_locks() > 0).then_some(Offset(offset))
    }

    fn free_locks(&self) -> i64 {
        let limit = i64::try_from(self.limits.max_record_locks).unwrap_or(i64::MAX);
        limit - (self.end() - self.window_start())
    }

    /// Acquires available records from `read`, and skips the offsets for which it shows that there
    /// is nothing to deliver.
    pub fn acquire(
        &mut self,
        request: &AcquireRequest,
        read: &LogRead<'_>,
        now: Instant,
    ) -> Vec<AcquiredRange> {
        self.skip_deleted(read.log_start.get());
        let mut next = read.fetch_offset.max(read.log_start).get();
        let first = read.batches.first().map_or(read.readable_end, |batch| batch.first_offset);
        self.skip(next..first.get());
        // At the lock limit, only records that are already in flight can be acquired.
        let (wanted, end) = match self.free_locks() {
            free @ 1.. => (free, i64::MAX),
            _ => (self.end() - next, self.end()),
        };
        let deadline = now + self.limits.lock_duration;
        let mut acquisition = Acquisition {
            lock: Lock { member: request.member.clone(), deadline },
            mode: request.mode,
            batch_size: i64::from(request.batch_size.max(1)),
            remaining: wanted.min(request.max_records.into()),
            ranges: Vec::new(),
        };
        next = first.get();
        let is_contiguous = |a: &LogBatch, b: &LogBatch| {
            a.is_deliverable && b.is_deliverable && offsets_of(a).end == b.first_offset.get()
        };
        for batches in read.batches.chunk_by(is_contiguous) {
            let from = batches[0].first_offset.get().min(end);
            let to = offsets_of(&batches[batches.len() - 1]).end.min(end);
            if !batches[0].is_deliverable {
                self.skip(next..to);
            } else {
                self.skip(next..from);
                if !self.acquire_contiguous(&mut acquisition, batches, from..to) {
                    break;
                }
            }
            next = to;
        }
        acquisition.ranges
    }

    /// Gives up everything below the log start offset, even if it is acquired.
    fn skip_deleted(&mut self, log_start: i64) {
        let deleted = self.window_start()..log_start;
        self.in_flight.remove(deleted.clone());
        self.skip(deleted);
    }

    /// Archives `offsets`, except those that are acquired or pending. Those are skipped by a later
    /// read if they become available.
    fn skip(&mut self, offsets: Range<i64>) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if self.in_flight.overlapping(offsets.clone()).any(Run::is_acquirable) {
            let runs = self.in_flight.isolate(offsets.clone());
            runs.filter(|run| run.is_acquirable()).for_each(|run| run.change(State::Skipped));
        }
        for unread in self.in_flight.unread(offsets) {
            let mut run = Run::new(unread, State::Available, 0);
            run.change(State::Skipped);
            self.in_flight.insert(run);
        }
    }

    /// Acquires from `offsets`, which `batches` cover without a gap. Returns whether it reached
    /// their end.
    fn acquire_contiguous(
        &mut self,
        acquisition: &mut Acquisition,
        batches: &[LogBatch],
        offsets: Range<i64>,
    ) -> bool {
        let mut next = offsets.start.max(self.start);
        while next < offsets.end && acquisition.remaining > 0 {
            let run = self.in_flight.overlapping(next..offsets.end).next();
            next = match run.map(|run| (run.offsets.start, run.batch.clone())) {
                Some((first, batch)) if first <= next => {
                    let end = batch.end.min(offsets.end);
                    self.acquire_in_flight(acquisition, next..end, batch.end - batch.start);
                    end
                }
                later => {
                    let end = later.map_or(offsets.end, |(first, _)| first);
                    self.acquire_new(acquisition, batches, next..end)
                }
            };
        }
        next >= offsets.end
    }

    /// Puts the first of the `unread` offsets in flight, and returns where they end.
    fn acquire_new(
        &mut self,
        acquisition: &mut Acquisition,
        batches: &[LogBatch],
        unread: Range<i64>,
    ) -> i64 {
        let wanted_end = unread.start.saturating_add(acquisition.remaining);
        let mut first = unread.start;
        let mut end = first;
        let skipped = batches.partition_point(|batch| offsets_of(batch).end <= unread.start);
        for batch in &batches[skipped..] {
            end = offsets_of(batch).end.min(unread.end);
            let is_last = end >= wanted_end.min(unread.end);
            let is_full = acquisition.mode == AcquireMode::BatchOptimized
                && end - first >= acquisition.batch_size;
            if is_last || is_full {
                self.in_flight.insert(Run::new(first..end, State::Available, 0));
                let count = (end - first).min(acquisition.batch_limit());
                self.take(acquisition, first..first + count, false);
                first = end;
            }
            if is_last {
                break;
            }
        }
        end
    }

    /// Acquires the available `offsets` of one in-flight batch.
    ///
    /// One bad record can make a consumer fail its whole batch. From half the delivery limit on,
    /// each attempt therefore delivers half as many records and nothing else, and the last attempt
    /// delivers a record alone.
    fn acquire_in_flight(
        &mut self,
        acquisition: &mut Acquisition,
        offsets: Range<i64>,
        batch_len: i64,
    ) {
        let limit = i32::from(self.limits.delivery_count_limit);
        let threshold = ((limit + 1) / 2).max(2);
        let runs = self.in_flight.overlapping(offsets.clone());
        let available: Vec<(Range<i64>, i32)> = runs
            .filter(|run| acquisition.can_take(run))
            .map(|run| (run.offsets.clone(), run.delivery_count.into()))
            .collect();
        let is_throttled = available.iter().any(|(_, count)| *count >= threshold);
        if is_throttled && !acquisition.ranges.is_empty() {
            acquisition.remaining = 0;
            return;
        }
        let mut most = acquisition.batch_limit();
        let (mut taken, mut is_halved) = (0, false);
        for (run, count) in available {
            if limit > 2 && count == limit - 1 {
                most = most.min(1);
            } else if count >= threshold && !std::mem::replace(&mut is_halved, true) {
                let halved = (batch_len >> (count - threshold + 1).min(63)).max(1);
                // Kafka ignores a size that the records before this run have already reached.
                if halved > taken {
                    most = most.min(halved);
                }
            }
            if taken >= most {
                break;
            }
            let first = run.start.max(offsets.start);
            let len = (run.end.min(offsets.end) - first).min(most - taken);
            self.take(acquisition, first..first + len, taken > 0);
            taken += len;
        }
        if is_throttled {
            acquisition.remaining = 0;
        }
    }

    /// Locks `offsets`, which are in one run. `may_merge` lets them extend the previous range.
    fn take(&mut self, acquisition: &mut Acquisition, offsets: Range<i64>, may_merge: bool) {
        for run in self.in_flight.isolate(offsets) {
            run.state = State::Acquired(acquisition.lock.clone());
            run.delivery_count = run.delivery_count.saturating_add(1);
            acquisition.remaining -= run.len();
            let range = AcquiredRange {
                first_offset: Offset(run.offsets.start),
                last_offset: Offset(run.offsets.end - 1),
                delivery_count: run.delivery_count,
            };
            match acquisition.ranges.last_mut() {
                Some(last)
                    if may_merge
                        && last.last_offset.next() == range.first_offset
                        && last.delivery_count == range.delivery_count =>
                {
                    last.last_offset = range.last_offset;
                }
                _ => acquisition.ranges.push(range),
            }
        }
    }
}
