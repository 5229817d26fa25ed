//! Whether a fault that was hit has tested anything. On a busy machine, a signal or a rebalance can
//! come after the program has finished the work that it was meant to interrupt.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use scenarios::output::{Comparison, MAX_READ_RECORDS, Observation, ViolationKind};
use testkit::model::internal::{Call, ClientHistory, Part, deliveries, is_change, program_calls};
use testkit::model::journal::{Entry, Event, ProgramChange};
use testkit::model::snapshot::{Snapshot, State};

use super::{Category, Fault, Moment, Plan, Step};
use crate::input::{HIDDEN, Irregularity};

/// The errors from which a member learns of a rebalance.
const REBALANCE_ERRORS: [ErrorCode; 5] = [
    ErrorCode::RebalanceInProgress,
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::StaleMemberEpoch,
];

impl Plan {
    /// If it puts the input into transactions, the plan that only shifts the input's offsets.
    pub(crate) fn with_shifted_input(&self) -> Option<Self> {
        let [fault @ Fault { moment: Moment::Input(topic, irregularity), .. }] = &self.faults[..]
        else {
            return None;
        };
        let moment = Moment::Input(topic.clone(), Irregularity::LogStart);
        (*irregularity != Irregularity::LogStart && self.flow.is_none())
            .then(|| Self::of([Fault { moment, ..fault.clone() }]))
    }

    /// Why a run says nothing about any of its faults, as a phrase.
    pub(crate) fn untested(&self, run: &Observation, result: &Comparison) -> Option<&'static str> {
        let is_correct = result.violations.is_empty() && !self.faults.is_empty();
        if is_correct && run.workload.as_ref().is_some_and(|workload| !workload.passed) {
            Some(match self.flow {
                Some(_) => "overlapping faults, since the workload failed during them",
                None => "a long outage, since the workload failed during it",
            })
        } else if is_correct
            && result.expectation.acked
            && run.acked.is_empty()
            && run.check.is_none()
        {
            Some("loss, since the workload acknowledged no record")
        } else if self.faults.iter().any(|fault| matches!(fault.moment, Moment::Input(..)))
            && may_hold_offsets(run, result, self.flow.is_some())
        {
            Some("irregular input, since values changed, as they would if they held its offsets")
        } else {
            None
        }
    }
}

impl Fault {
    /// What it has not tested, as a phrase. `hit` is when its request arrived, and `end` is the
    /// cluster after the run.
    pub(crate) fn untested(
        &self,
        journal: &[Entry],
        hit: Duration,
        end: Option<&Snapshot>,
    ) -> Option<&'static str> {
        let is_down =
            || end.is_some_and(|end| end.nodes.iter().any(|node| node.state == State::Down));
        if !self.has_signaled(journal) {
            Some("a signal, since its target had already exited")
        } else if !self.has_second_instance_worked(journal) {
            Some("a second instance, since it did no work while the first one ran")
        } else if self.effect.is_lasting && !is_down() {
            Some("a broker that stays down, since a partition needed it")
        } else if self.kind.is_none() {
            None
        } else {
            self.missed_work(journal, hit)
        }
    }

    /// Describes a SIGTERM or a rebalance that came while no records were in progress.
    fn missed_work(&self, journal: &[Entry], hit: Duration) -> Option<&'static str> {
        let own =
            || Vec::from_iter(entries_of(journal, self.effect.fault.service.as_ref()).cloned());
        match self.category {
            Category::Deployment => {
                let own = own();
                let at = own.iter().find(|entry| is_change(entry, ProgramChange::Stopped))?.at();
                let has_work = is_waiting(&own, at, is_work)
                    || lacks_output(&own, at).unwrap_or_else(|| is_uncommitted(&own, at));
                (!has_work).then_some("SIGTERM, since it came when no records were in progress")
            }
            // A commit that is held keeps the member from hearing of the rebalance, which is the test.
            Category::Scaling if self.effect.fault.group.is_some() => None,
            Category::Rebalance | Category::Scaling => {
                let own = own();
                let is_held = |call: Call<'_>| is_work(call) || !call.faults.is_empty();
                let has_work = |at| is_waiting(&own, at, is_held) || is_uncommitted(&own, at);
                (!self.rebalance_time(&own, hit).is_some_and(has_work)).then_some(
                    "a rebalance, since the consumer noticed none while records were in progress",
                )
            }
            _ => None,
        }
    }

    /// The name of the instance that it starts.
    fn second_instance(&self) -> Option<&String> {
        self.effect.steps.iter().find_map(|step| match step {
            Step::StartCommand { name } => Some(name),
            _ => None,
        })
    }

    /// When a member other than the second instance first learned of a rebalance.
    fn rebalance_time(&self, journal: &[Entry], since: Duration) -> Option<Duration> {
        let second = self.second_instance();
        let is_second =
            |call: Call<'_>| second.is_some() && call.entry.sender.instance.as_ref() == second;
        let shows_rebalance = |call: &Call<'_>| {
            let is_news = call.api == ApiKey::JoinGroup
                || call.assignment.is_some()
                || REBALANCE_ERRORS.into_iter().any(|error| call.has_error(error));
            is_news && call.started() >= since && !is_second(*call)
        };
        program_calls(journal).filter(shows_rebalance).map(Call::started).min()
    }

    /// Whether each instance that it crashes, replaces or freezes was running.
    fn has_signaled(&self, journal: &[Entry]) -> bool {
        let own = self.effect.fault.service.as_ref();
        self.effect.steps.iter().all(|step| {
            let (wanted, service) = match step {
                Step::KillCommand => (ProgramChange::Killed, own),
                Step::FreezeCommand => (ProgramChange::Frozen, own),
                Step::TerminateCommand { name, .. } if name.is_none() || name.as_ref() == own => {
                    (ProgramChange::Stopped, own)
                }
                Step::KillNamed { name } => (ProgramChange::Killed, Some(name)),
                Step::FreezeNamed { name } => (ProgramChange::Frozen, Some(name)),
                _ => return true,
            };
            let mut entries = entries_of(journal, service);
            let mut has = |wanted| entries.any(|entry| is_change(entry, wanted));
            // Every service gets SIGTERM in the end, but is not started again.
            let is_replaced = matches!(step, Step::TerminateCommand { replace: true, .. });
            has(wanted) && (!is_replaced || has(ProgramChange::Started))
        })
    }

    /// Whether the instance that it starts, if any, turned to a group or a partition before an
    /// earlier one of its service ended or resumed. One that waits for a lock has not taken over.
    pub(super) fn has_second_instance_worked(&self, journal: &[Entry]) -> bool {
        let Some(name) = self.second_instance() else { return true };
        let is_second = |it: &Entry| it.sender.instance.as_ref() == Some(name);
        let mut entries = journal.iter().skip_while(|it| !is_second(it));
        let service = entries.next().map(|it| &it.sender.service);
        let is_end = |it: &&Entry| {
            matches!(it.event, Event::Program { .. })
                && Some(&it.sender.service) == service
                && !is_second(it)
        };
        let end = entries.find(is_end).map_or(Duration::MAX, Entry::at);
        let mut calls = program_calls(journal).filter(|it| is_second(it.entry));
        calls.any(|it| it.started() < end && it.is_for_group_or_partition())
    }
}

/// The entries of a service, or of the whole program.
fn entries_of<'a>(
    journal: &'a [Entry],
    service: Option<&String>,
) -> impl Iterator<Item = &'a Entry> {
    journal
        .iter()
        .filter(move |entry| service.is_none() || entry.sender.service.as_ref() == service)
}

/// Whether the only wrong thing is that records have other values, none of them from hidden input.
/// Other faults `may_repeat` such records.
fn may_hold_offsets(run: &Observation, result: &Comparison, may_repeat: bool) -> bool {
    let (mut missing, mut unexpected) = (0, 0);
    for violation in &result.violations {
        match violation.kind {
            ViolationKind::Lost | ViolationKind::NoProgress => missing += violation.copies(),
            ViolationKind::Unexpected => unexpected += violation.copies(),
            ViolationKind::CheckFailed => {}
            _ => return false,
        }
    }
    let is_hidden = |value| String::from_utf8_lossy(value).to_lowercase().contains(HIDDEN);
    let mut values = run.records.iter().filter_map(|record| record.value.as_deref());
    missing > 0
        && (unexpected == missing || (may_repeat && unexpected > missing))
        && !values.any(is_hidden)
}

fn until(journal: &[Entry], at: Duration) -> &[Entry] {
    &journal[..journal.iter().take_while(|entry| entry.at() <= at).count()]
}

/// Whether the program was waiting for the response to a request of this kind.
fn is_waiting(journal: &[Entry], at: Duration, is_wanted: fn(Call<'_>) -> bool) -> bool {
    program_calls(journal)
        .any(|call| is_wanted(call) && (call.started()..=call.ended()).contains(&at))
}

/// Whether it is a write, a commit or an acknowledgement.
fn is_work(call: Call<'_>) -> bool {
    call.is_write() || call.partitions.iter().any(|part| !part.acknowledgements.is_empty())
}

/// Whether the program had records that its group would deliver again.
fn is_uncommitted(journal: &[Entry], at: Duration) -> bool {
    let (earlier, history) = (until(journal, at), ClientHistory::of(until(journal, at)));
    let is_committed = |part: Part<'_>| {
        let mut offsets =
            history.groups().values().filter_map(|group| group.offsets.get(&part.id()));
        offsets.any(|offset| *offset >= part.offsets().end)
    };
    let mut shared = history.shares().partitions().values().flat_map(|records| records.values());
    deliveries(program_calls(earlier))
        .any(|part| part.call.api == ApiKey::Fetch && !is_committed(part))
        || shared.any(|record| record.is_in_flight())
}

/// Whether the program had fetched a larger share of its input than it had written of its output.
/// Returns `None` if it writes nothing to Kafka.
fn lacks_output(journal: &[Entry], at: Duration) -> Option<bool> {
    let read = |journal| {
        let offsets = deliveries(program_calls(journal))
            .flat_map(|part| part.offsets().map(move |offset| (part.id(), offset)));
        BTreeSet::from_iter(offsets.take(MAX_READ_RECORDS)).len()
    };
    let written = |journal| {
        let batches = program_calls(journal).flat_map(Call::parts).filter(|part| part.is_done());
        HashSet::<_>::from_iter(batches.flat_map(|part| &part.partition.records)).len()
    };
    let (earlier, output) = (until(journal, at), written(journal));
    (output > 0).then(|| written(earlier) * read(journal) < read(earlier) * output)
}
