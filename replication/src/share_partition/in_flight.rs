//! In-flight records as runs of offsets with one state, so that no cost depends on a range's length.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::RecordState;
use crate::time::Instant;

/// An acquisition lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lock {
    pub(super) member: Arc<str>,
    pub(super) deadline: Instant,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    Available,
    Acquired(Lock),
    Acknowledged,
    Archived,
    /// Archived because the log has nothing to deliver there. Acknowledging it is no error, since
    /// a member may have held it before it was deleted.
    Skipped,
}

impl State {
    pub(super) fn is_finished(&self) -> bool {
        matches!(self, State::Acknowledged | State::Archived | State::Skipped)
    }

    pub(super) fn record_state(&self) -> RecordState {
        match self {
            State::Available => RecordState::Available,
            State::Acquired(_) => RecordState::Acquired,
            State::Acknowledged => RecordState::Acknowledged,
            State::Archived | State::Skipped => RecordState::Archived,
        }
    }
}

/// Marks a state that is not committed yet.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    /// Whether the write in flight has it.
    pub(super) is_sent: bool,
    /// The lock to restore if the write fails. Set only for acknowledgements.
    pub(super) rollback: Option<Lock>,
}

/// Consecutive offsets with the same state.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) offsets: Range<i64>,
    pub(super) state: State,
    pub(super) delivery_count: i16,
    pub(super) pending: Option<Pending>,
    /// The offsets that were first acquired together with these: Kafka's *in-flight batch*. It is
    /// the unit of redelivery and of throttling.
    pub(super) batch: Range<i64>,
    /// Whether parts of `batch` have been handled separately, which changes Kafka's error messages.
    pub(super) is_per_offset: bool,
}

impl Run {
    pub(super) fn new(offsets: Range<i64>, state: State, delivery_count: i16) -> Self {
        let batch = offsets.clone();
        Self { offsets, state, delivery_count, pending: None, batch, is_per_offset: false }
    }

    pub(super) fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        match &self.state {
            State::Acquired(lock) => Some(lock),
            _ => None,
        }
    }

    pub(super) fn is_acquirable(&self) -> bool {
        self.state == State::Available && self.pending.is_none()
    }

    pub(super) fn is_committed_finished(&self) -> bool {
        self.state.is_finished() && self.pending.is_none()
    }

    /// Begins a change that is written until it succeeds.
    pub(super) fn change(&mut self, state: State) {
        self.state = state;
        self.pending = Some(Pending { is_sent: false, rollback: None });
    }
}

/// Disjoint runs by first offset. An offset between two runs has not been read since the state was
/// loaded.
#[derive(Clone, Debug, Default)]
pub(super) struct InFlight(BTreeMap<i64, Run>);

impl InFlight {
    /// Adds a run that overlaps no other.
    pub(super) fn insert(&mut self, run: Run) {
        assert!(!run.offsets.is_empty() && self.overlapping(run.offsets.clone()).next().is_none());
        self.0.insert(run.offsets.start, run);
    }

    pub(super) fn remove(&mut self, offsets: Range<i64>) {
        let keys: Vec<i64> = self.isolate(offsets).map(|run| run.offsets.start).collect();
        for key in keys {
            self.0.remove(&key);
        }
    }

    pub(super) fn end(&self) -> Option<i64> {
        self.0.last_key_value().map(|(_, run)| run.offsets.end)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Run> {
        self.0.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.0.values_mut()
    }

    /// The last run that begins at or before `offset`.
    pub(super) fn floor(&self, offset: i64) -> Option<&Run> {
        self.0.range(..=offset).next_back().map(|(_, run)| run)
    }

    /// The runs that have any of `offsets`.
    pub(super) fn overlapping(&self, offsets: Range<i64>) -> impl Iterator<Item = &Run> {
        let first = self.floor(offsets.start).filter(|run| run.offsets.end > offsets.start);
        let from = first.map_or(offsets.start, |run| run.offsets.start);
        let to = if offsets.is_empty() { from } else { offsets.end };
        self.0.range(from..to).map(|(_, run)| run)
    }

    /// Splits the runs at both ends of `offsets`, and returns those inside.
    pub(super) fn isolate(&mut self, offsets: Range<i64>) -> impl Iterator<Item = &mut Run> {
        if !offsets.is_empty() {
            self.split(offsets.start);
            self.split(offsets.end);
        }
        self.0.range_mut(offsets.start..offsets.end.max(offsets.start)).map(|(_, run)| run)
    }

    fn split(&mut self, at: i64) {
        let Some((_, run)) = self.0.range_mut(..at).next_back() else { return };
        if run.offsets.end > at {
            run.is_per_offset = true;
            let upper = Run { offsets: at..run.offsets.end, ..run.clone() };
            run.offsets.end = at;
            self.0.insert(at, upper);
        }
    }

    /// The parts of `offsets` that no run has.
    pub(super) fn unread(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let mut parts = Vec::new();
        let mut next = offsets.start;
        for run in self.overlapping(offsets.clone()) {
            parts.push(next..run.offsets.start);
            next = run.offsets.end;
        }
        parts.push(next..offsets.end);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// The first offset from `offset` on that is unread, or whose run fails `predicate`.
    pub(super) fn end_of_prefix(&self, mut offset: i64, predicate: impl Fn(&Run) -> bool) -> i64 {
        for run in self.overlapping(offset..i64::MAX) {
            if run.offsets.start > offset || !predicate(run) {
                break;
            }
            offset = run.offsets.end;
        }
        offset
    }
}
