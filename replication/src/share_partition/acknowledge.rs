//! Validating and applying a member's acknowledgements, all or none, with Kafka's error messages.

use std::ops::Range;

use protocol::ErrorCode;

use super::in_flight::{Pending, Run, State};
use super::{AcknowledgementBatch, Completion, ShareError, SharePartition, after_failed_delivery};
use crate::time::Instant;

const NOT_IN_FLIGHT: &str =
    "Batch record not found. The request batch offsets are not found in the cache.";
const FIRST_PAST_END: &str =
    "Batch record not found. The first offset in request is past acquired records.";
const LAST_PAST_END: &str =
    "Batch record not found. The last offset in request is past acquired records.";
const BATCH_NOT_ACQUIRED: &str =
    "The batch cannot be acknowledged. The batch is not in the acquired state.";
const OFFSET_NOT_ACQUIRED: &str = "The offset cannot be acknowledged. The offset is not acquired.";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AcknowledgeType {
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl AcknowledgeType {
    fn from_id(id: i8) -> Option<Self> {
        let all = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
        all.get(usize::try_from(id).ok()?).copied()
    }
}

/// Valid acknowledgements of one type.
struct Acknowledgement {
    offsets: Range<i64>,
    kind: AcknowledgeType,
    is_per_offset: bool,
}

fn invalid_state(message: &str) -> ShareError {
    ShareError::new(ErrorCode::InvalidRecordState, message)
}

fn invalid_request(message: &str) -> ShareError {
    ShareError::new(ErrorCode::InvalidRequest, message)
}

impl SharePartition {
    /// Applies `batches`, which are in ascending order. Offsets below the start offset are ignored.
    ///
    /// # Errors
    /// The first problem, such as a record that `member` does not hold. Nothing is changed then.
    pub fn acknowledge(
        &mut self,
        member: &str,
        batches: &[AcknowledgementBatch],
        now: Instant,
    ) -> Result<Completion, ShareError> {
        let mut valid = Vec::new();
        for batch in batches {
            self.validate(member, batch, &mut valid)?;
        }
        let mut completion = Completion::Immediate;
        for acknowledgement in valid {
            if self.apply(&acknowledgement, now) {
                completion = Completion::AfterWrite;
            }
        }
        Ok(completion)
    }

    fn validate(
        &self,
        member: &str,
        batch: &AcknowledgementBatch,
        valid: &mut Vec<Acknowledgement>,
    ) -> Result<(), ShareError> {
        let (first, last) = (batch.first_offset.get(), batch.last_offset.get());
        let types: Option<Vec<_>> =
            batch.types.iter().copied().map(AcknowledgeType::from_id).collect();
        let len = i128::from(last) - i128::from(first) + 1;
        let types = types
            .filter(|types| len > 0 && (types.len() == 1 || types.len() as i128 == len))
            .ok_or(ErrorCode::InvalidRequest)?;
        if last < self.start {
            return Ok(());
        }
        let from = first.max(self.start);
        self.in_flight.floor(from).ok_or_else(|| invalid_state(NOT_IN_FLIGHT))?;
        let end = self.in_flight.floor(last).map_or(from, |run| run.offsets.end);
        if last >= end {
            return Err(invalid_request(if from >= end { FIRST_PAST_END } else { LAST_PAST_END }));
        }
        let offsets = from..last + 1;
        let is_repeated = valid.last().is_some_and(|previous| previous.offsets.end > from);
        if is_repeated || !self.in_flight.unread(offsets.clone()).is_empty() {
            return Err(invalid_state(OFFSET_NOT_ACQUIRED));
        }
        self.in_flight.overlapping(offsets).try_for_each(|run| check_holder(run, member))?;
        if !self.limits.renew_enabled && types.contains(&AcknowledgeType::Renew) {
            return Err(invalid_state("Renewing acquisition locks is not enabled for the group."));
        }
        let is_per_offset = types.len() > 1;
        let mut next = first;
        for same in types.chunk_by(|a, b| a == b) {
            let end = if is_per_offset { next + same.len() as i64 } else { last + 1 };
            valid.push(Acknowledgement {
                offsets: next.max(from)..end,
                kind: same[0],
                is_per_offset,
            });
            next = end;
        }
        Ok(())
    }

    /// Returns whether the acknowledgement depends on the next write.
    fn apply(&mut self, acknowledgement: &Acknowledgement, now: Instant) -> bool {
        let mut needs_write = false;
        for run in self.in_flight.isolate(acknowledgement.offsets.clone()) {
            let len = run.len().unsigned_abs();
            run.is_per_offset |= acknowledgement.is_per_offset;
            let State::Acquired(lock) = &mut run.state else {
                // A new leader can still have these records if the skip is not committed.
                if run.pending.is_some() {
                    run.change(State::Skipped);
                    needs_write = true;
                }
                continue;
            };
            let rollback = Some(lock.clone());
            run.state = match acknowledgement.kind {
                AcknowledgeType::Renew => {
                    self.counts.renewed += len;
                    lock.deadline = now + self.limits.lock_duration;
                    continue;
                }
                AcknowledgeType::Accept => {
                    self.counts.accepted += len;
                    State::Acknowledged
                }
                AcknowledgeType::Release => {
                    self.counts.released += len;
                    after_failed_delivery(run, &self.limits, &mut self.counts)
                }
                AcknowledgeType::Reject => {
                    self.counts.rejected += len;
                    State::Archived
                }
                AcknowledgeType::Gap => State::Archived,
            };
            run.pending = Some(Pending { is_sent: false, rollback });
            needs_write = true;
        }
        needs_write
    }
}

fn check_holder(run: &Run, member: &str) -> Result<(), ShareError> {
    Err(invalid_state(match (&run.state, run.is_per_offset) {
        (State::Skipped, _) => return Ok(()),
        (State::Acquired(lock), _) if *lock.member == *member => return Ok(()),
        (State::Acquired(_), false) => "Member is not the owner of batch record",
        (State::Acquired(_), true) => "Member is not the owner of offset",
        (_, false) => BATCH_NOT_ACQUIRED,
        (_, true) => OFFSET_NOT_ACQUIRED,
    }))
}
