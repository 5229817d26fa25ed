//! The delivery state of one partition for one share group, on the partition's leader (KIP-932).
//!
//! Every offset below the *start offset* is finished, and none from the *end offset* on has been
//! delivered. The records between them are *in flight*, and change state as in rule W01.
//!
//! # Contract with the host
//!
//! Acquiring and renewing take effect at once and are not stored. Every other change is *pending*
//! until the share coordinator has committed it: its records cannot be acquired, and the start
//! offset does not pass them. The host sends the result of [`SharePartition::begin_write`] and then
//! calls [`SharePartition::end_write`]. Changes made in between go into the next write.

mod acknowledge;
mod acquire;
mod in_flight;
mod types;

use std::time::Duration;

use protocol::Offset;

use crate::time::Instant;
use in_flight::{InFlight, Run, State};
pub use types::{
    AcknowledgementBatch, AcquireMode, AcquireRequest, AcquiredRange, Completion, InFlightRange,
    LogBatch, LogRead, RecordState, ShareCounts, ShareError, StateChange, StoredRange,
};

/// The group settings that a share partition applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareLimits {
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`: the distance from the start offset at which no new
    /// records are acquired.
    pub max_record_locks: usize,
    /// `share.renew.acknowledge.enable`.
    pub renew_enabled: bool,
}

impl Default for ShareLimits {
    fn default() -> Self {
        Self {
            lock_duration: Duration::from_secs(30),
            delivery_count_limit: 5,
            max_record_locks: 2000,
            renew_enabled: true,
        }
    }
}

/// The start offset and in-flight records of a share partition.
#[derive(Clone, Debug)]
pub struct SharePartition {
    start: i64,
    in_flight: InFlight,
    limits: ShareLimits,
    is_writing: bool,
    counts: ShareCounts,
}

impl SharePartition {
    /// Restores the share coordinator's state. Offsets that `stored` omits were never finished or
    /// released, so they are acquired like new ones.
    pub fn new(start_offset: Offset, stored: &[StoredRange], limits: ShareLimits) -> Self {
        let mut partition = Self {
            start: start_offset.get().max(0),
            in_flight: InFlight::default(),
            limits,
            is_writing: false,
            counts: ShareCounts::default(),
        };
        for range in stored {
            let first = range.first_offset.get().max(partition.end());
            let end = range.last_offset.get().saturating_add(1);
            let state = match range.state {
                RecordState::Available | RecordState::Acquired => State::Available,
                RecordState::Acknowledged => State::Acknowledged,
                RecordState::Archived => State::Archived,
            };
            if first < end {
                partition.in_flight.insert(Run::new(
                    first..end,
                    state,
                    range.delivery_count.max(0),
                ));
            }
        }
        partition.advance_start();
        partition
    }

    /// Applies changed settings. Existing locks keep their deadlines.
    pub fn set_limits(&mut self, limits: ShareLimits) {
        self.limits = limits;
    }

    /// The lowest offset that is not finished.
    pub fn start_offset(&self) -> Offset {
        Offset(self.start)
    }

    /// The offset after the last in-flight record.
    pub fn end_offset(&self) -> Offset {
        Offset(self.end())
    }

    fn end(&self) -> i64 {
        self.in_flight.end().unwrap_or(self.start)
    }

    /// The in-flight records, in order.
    pub fn in_flight(&self) -> impl Iterator<Item = InFlightRange> {
        self.in_flight.iter().map(|run| InFlightRange {
            first_offset: Offset(run.offsets.start),
            last_offset: Offset(run.offsets.end - 1),
            state: run.state.record_state(),
            holder: run.lock().map(|lock| lock.member.clone()),
            delivery_count: run.delivery_count,
            is_pending: run.pending.is_some(),
        })
    }

    /// The number of finished offsets above the start offset, which the lag excludes.
    pub fn delivery_complete_count(&self) -> i64 {
        self.finished_from(self.start)
    }

    fn finished_from(&self, offset: i64) -> i64 {
        let runs = self.in_flight.overlapping(offset..i64::MAX);
        runs.filter(|run| run.state.is_finished()).map(Run::len).sum()
    }

    /// Returns the counts since the last call.
    pub fn take_counts(&mut self) -> ShareCounts {
        std::mem::take(&mut self.counts)
    }

    /// When the first lock expires.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.in_flight.iter().filter_map(Run::lock).map(|lock| lock.deadline).min()
    }

    /// Takes back the records whose locks have expired. The delivery counts as an attempt.
    pub fn expire_locks(&mut self, now: Instant) {
        for run in self.in_flight.iter_mut() {
            if run.lock().is_some_and(|lock| lock.deadline <= now) {
                self.counts.expired += run.len().unsigned_abs();
                let state = after_failed_delivery(run, &self.limits, &mut self.counts);
                run.change(state);
            }
        }
    }

    /// Takes back the records of a member whose session has ended. The delivery counts as an
    /// attempt, so a record that crashes its consumers is archived eventually.
    pub fn release_member(&mut self, member: &str) {
        for run in self.in_flight.iter_mut() {
            if run.lock().is_some_and(|lock| *lock.member == *member) {
                run.change(after_failed_delivery(run, &self.limits, &mut self.counts));
            }
        }
    }

    /// Whether no record is acquired and nothing is pending, so that a reload would lose nothing.
    pub fn is_idle(&self) -> bool {
        !self.is_writing
            && self.in_flight.iter().all(|run| run.lock().is_none() && run.pending.is_none())
    }

    /// The next write: all pending changes. `None` if there are none, or a write is in flight.
    pub fn begin_write(&mut self) -> Option<StateChange> {
        if self.is_writing || self.in_flight.iter().all(|run| run.pending.is_none()) {
            return None;
        }
        self.is_writing = true;
        // As in Kafka, the start offset is the one from before these changes, unless the count
        // could then not express the lag.
        let mut start = self.window_start();
        if i32::try_from(self.finished_from(start)).is_err() {
            start = self.in_flight.end_of_prefix(start, |run| run.state.is_finished());
        }
        let mut ranges: Vec<StoredRange> = Vec::new();
        for run in self.in_flight.iter_mut() {
            let Some(pending) = &mut run.pending else { continue };
            pending.is_sent = true;
            if run.offsets.start < start {
                continue;
            }
            let range = StoredRange {
                first_offset: Offset(run.offsets.start),
                last_offset: Offset(run.offsets.end - 1),
                state: run.state.record_state(),
                delivery_count: run.delivery_count,
            };
            match ranges.last_mut() {
                Some(last)
                    if last.last_offset.next() == range.first_offset
                        && (last.state, last.delivery_count)
                            == (range.state, range.delivery_count) =>
                {
                    last.last_offset = range.last_offset;
                }
                _ => ranges.push(range),
            }
        }
        let delivery_complete_count = i32::try_from(self.finished_from(start)).unwrap_or(i32::MAX);
        Some(StateChange { start_offset: Offset(start), delivery_complete_count, ranges })
    }

    /// Ends the write in flight. If it failed, acknowledged records return to their holders, and
    /// the other changes stay pending for the next write.
    pub fn end_write(&mut self, is_committed: bool) {
        self.is_writing = false;
        for run in self.in_flight.iter_mut() {
            match run.pending.take_if(|pending| pending.is_sent) {
                Some(pending) if !is_committed => match pending.rollback {
                    Some(lock) => run.state = State::Acquired(lock),
                    None => run.change(run.state.clone()),
                },
                _ => {}
            }
        }
        self.advance_start();
    }

    fn advance_start(&mut self) {
        self.start = self.in_flight.end_of_prefix(self.start, Run::is_committed_finished);
        self.in_flight.remove(0..self.start);
    }

    /// The start offset once the pending skips are committed. They hold no record, so they do not
    /// count against the lock limit.
    fn window_start(&self) -> i64 {
        self.in_flight.end_of_prefix(self.start, |run| {
            run.state == State::Skipped || run.is_committed_finished()
        })
    }
}

/// The state of records that were released, or whose lock or session ended.
fn after_failed_delivery(run: &Run, limits: &ShareLimits, counts: &mut ShareCounts) -> State {
    if run.delivery_count < limits.delivery_count_limit {
        return State::Available;
    }
    counts.archived_at_limit += run.len().unsigned_abs();
    State::Archived
}
