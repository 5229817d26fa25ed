//! Rereads the logs in the background, to find damage before a second replica has any (D03).
//!
//! A routine pass is slow. A log that has failed a read is a *suspect*, and is read at once.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use protocol::{Offset, TopicPartition};
use replication::time::{Instant, Now};
use storage::LogError;
use storage::internal::{Scrub, Verdict, damage, scrub_manifest};

use super::{LogEvent, LogManager};
use crate::core::partition::Partition;

/// A routine pass reads this much in each interval, which is 4 MiB a second.
const ROUTINE_STEP: (u64, Duration) = (1 << 20, Duration::from_millis(250));
const SUSPECT_STEP: (u64, Duration) = (8 << 20, Duration::from_millis(1));
/// What opening a segment's files counts as, so that thousands of small logs are paced too.
const SEGMENT_COST_BYTES: u64 = 32 << 10;
const FIRST_PASS_DELAY: Duration = Duration::from_secs(3);
/// The shortest time between the starts of two routine passes.
const PASS_INTERVAL: Duration = Duration::from_secs(20);
/// Bounds the work that an error can cause if no damage explains it.
const SUSPECT_PAUSE: Duration = Duration::from_secs(1);

/// A pass over some logs.
#[derive(Debug)]
struct Pass {
    remaining: VecDeque<TopicPartition>,
    /// The current segment of the first log.
    scrub: Option<Scrub>,
    /// The offset from which that log's segments remain.
    offset: Offset,
    next_step: Instant,
    next_pass: Instant,
}

impl Pass {
    fn starting_at(at: Instant) -> Self {
        let remaining = VecDeque::new();
        Self { remaining, scrub: None, offset: Offset::ZERO, next_step: at, next_pass: at }
    }

    fn deadline(&self) -> Instant {
        if self.remaining.is_empty() { self.next_pass } else { self.next_step }
    }
}

#[derive(Debug)]
pub(super) struct Scrubber {
    routine: Pass,
    suspects: Pass,
}

impl Scrubber {
    pub(super) fn new(now: Instant) -> Self {
        let routine = Pass::starting_at(now + FIRST_PASS_DELAY);
        Self { routine, suspects: Pass::starting_at(now) }
    }
}

impl LogManager {
    /// Has the partition's log read soon, unless it is known to be damaged. It must not be locked.
    pub(crate) fn suspect(&self, partition: &Partition) {
        if self.repairs_damage()
            && damage(&partition.lock().log).is_none()
            && self.suspects.lock().insert(partition.id().topic_partition.clone())
        {
            self.wake_maintenance_by(self.now().monotonic);
        }
    }

    /// Runs the steps that are due, and returns the deadline for the next call.
    pub(crate) fn on_scrub_tick(&self, now: Now, events: &mut Vec<LogEvent>) -> Option<Instant> {
        let mut scrubber = self.scrubber.try_lock().filter(|_| self.repairs_damage())?;
        let Scrubber { routine, suspects } = &mut *scrubber;
        let is_due = |pass: &Pass| pass.remaining.is_empty() && pass.next_pass <= now.monotonic;
        if is_due(routine) {
            routine.remaining.extend(self.partitions.read().keys().cloned());
            routine.next_pass = now.monotonic + PASS_INTERVAL;
        }
        if is_due(suspects) {
            suspects.remaining.extend(std::mem::take::<BTreeSet<_>>(&mut self.suspects.lock()));
        }
        if !suspects.remaining.is_empty() {
            self.scrub_step(suspects, SUSPECT_STEP, now, events);
            suspects.next_pass = now.monotonic + SUSPECT_PAUSE;
        }
        self.scrub_step(routine, ROUTINE_STEP, now, events);
        let has_suspects = !suspects.remaining.is_empty() || !self.suspects.lock().is_empty();
        has_suspects.then(|| suspects.deadline()).into_iter().chain([routine.deadline()]).min()
    }

    fn scrub_step(
        &self,
        pass: &mut Pass,
        (mut budget_bytes, interval): (u64, Duration),
        now: Now,
        events: &mut Vec<LogEvent>,
    ) {
        if pass.remaining.is_empty() || pass.next_step > now.monotonic {
            return;
        }
        pass.next_step = now.monotonic + interval;
        while let Some(name) = pass.remaining.front().filter(|_| budget_bytes > 0) {
            // The files of a new partition stay locked until its whole batch is synced.
            let partition = self.online(name).filter(|found| found.lock().log.size_bytes() > 0);
            let has_more = partition.is_some_and(|partition| {
                self.scrub_segment(&partition, pass, &mut budget_bytes, events).unwrap_or_else(
                    |error| {
                        self.on_storage_failure(&partition, &error, events);
                        false
                    },
                )
            });
            if !has_more {
                pass.remaining.pop_front();
                (pass.scrub, pass.offset) = (None, Offset::ZERO);
            }
        }
    }

    /// Continues with the partition's current or next segment. Returns false if there is none.
    fn scrub_segment(
        &self,
        partition: &Arc<Partition>,
        pass: &mut Pass,
        budget_bytes: &mut u64,
        events: &mut Vec<LogEvent>,
    ) -> Result<bool, LogError> {
        let files = partition.lock_files();
        let mut replica = partition.lock();
        if partition.is_removed() || replica.state.is_offline() {
            return Ok(false);
        }
        pass.scrub.take_if(|scrub| !scrub.is_current(&replica.log));
        let Some(mut scrub) = pass.scrub.take().or_else(|| Scrub::begin(&replica.log, pass.offset))
        else {
            if scrub_manifest(&mut replica.untracked().log)? {
                replica.note_change();
            }
            return Ok(false);
        };
        drop(replica);
        let Some(verdict) = scrub.step(budget_bytes)? else {
            pass.scrub = Some(scrub);
            return Ok(true);
        };
        pass.offset = scrub.next_offset();
        *budget_bytes = budget_bytes.saturating_sub(SEGMENT_COST_BYTES);
        if verdict != Verdict::Intact {
            scrub.apply(&verdict, &mut partition.lock().log, self.now())?;
            drop(files);
            self.uncleanable.lock().remove(partition.id());
            if self.note_damage(partition) {
                events.push(LogEvent::Damaged(partition.clone()));
            }
        }
        Ok(true)
    }
}
