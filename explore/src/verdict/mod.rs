//! Turns the recording of a run into a failure and warnings. Everything here is pure.
//!
//! | file | responsibility |
//! |---|---|
//! | `signature.rs` | whether two failures are the same, and their ids |
//! | `life.rs` | queries on one start of an instance |
//! | `process.rs` | the checks behind `crashed`, `gave-up`, `shutdown-hangs` and `busy-loop` |
//! | `protocol.rs` | the checks behind `protocol` |

mod life;
mod process;
mod protocol;
mod signature;

use std::collections::BTreeSet;
use std::time::Duration;

use scenarios::file::printable;
use scenarios::internal::SHUTDOWN_HANGS;
use scenarios::output::{Expectation, Violation, ViolationKind};
use testkit::model::internal::{ApiKey, Call, ClientHistory, MAIN_SERVICE, program_calls};
use testkit::model::journal::has_failed;

use self::life::Life;
pub(crate) use self::signature::Signature;
use crate::accept::Accepted;
use crate::explain::{Cause, Explanation, Recording, request_outcome};

/// A run without faults is shorter, so this fraction of a limit there makes a busy loop usual.
const USUAL_MARGIN: u64 = 3;

type Check = fn(&Life<'_>) -> Option<Sign>;

/// Findings store these names in `usual_warnings`, so they must not change.
const CHECKS: [(&str, Cause, Check); 11] = [
    ("crash", Cause::Crashed, process::crash),
    ("error-exit", Cause::GaveUp, process::error_exit),
    ("abandoned-write", Cause::GaveUp, process::abandoned_write),
    (SHUTDOWN_HANGS, Cause::ShutdownHangs, process::hung_shutdown),
    ("request-storm", Cause::BusyLoop, process::storm),
    ("busy-core", Cause::BusyLoop, process::busy_core),
    ("revoked-partition", Cause::Protocol, protocol::revoked_partition),
    ("commit-ahead", Cause::Protocol, protocol::commit_ahead),
    ("offset-reset", Cause::Protocol, protocol::offset_reset),
    ("reused-sequence", Cause::Protocol, protocol::reused_sequence),
    ("missing-heartbeats", Cause::Protocol, protocol::missing_heartbeats),
];

/// What a check has seen.
struct Sign {
    at: Duration,
    title: &'static str,
    /// A predicate for the instance, and perhaps further sentences. It quotes no record.
    text: String,
    remedy: &'static str,
    evidence: Vec<usize>,
}

/// One thing that is wrong with a run.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) signature: Signature,
    pub(crate) explanation: Explanation,
    /// The entries of `--accept` that name another cause in the same run.
    pub(crate) also_accepted: Vec<String>,
}

impl Problem {
    fn new(explanation: Explanation, recording: &Recording) -> Self {
        let signature = Signature::of(&explanation, recording);
        Self { signature, explanation, also_accepted: Vec::new() }
    }
}

#[derive(Debug)]
pub(crate) struct Verdict {
    /// Why the output is wrong, if it is.
    pub(crate) failure: Option<Problem>,
    /// At most one with each id, but a `gave-up` for each last failed request, and each `protocol`.
    pub(crate) warnings: Vec<Problem>,
}

impl Verdict {
    /// Judges a run whose first fault took effect at `since`.
    pub(crate) fn of(recording: &Recording, accepted: &Accepted, since: Duration) -> Self {
        let (failure, mut warnings) = (failure(recording, accepted), Vec::<Problem>::new());
        let explained = failure.as_ref().map_or(&[][..], |failure| &failure.explanation.evidence);
        let usual = &recording.comparison.expectation.usual_warnings;
        check(
            recording,
            1,
            |life, (name, cause), Sign { at, title, text, remedy, mut evidence }| {
                let service = &life.lifetime.service;
                let is_usual = usual.get(service).is_some_and(|names| names.contains(name));
                let is_explained = evidence.iter().all(|position| explained.contains(position));
                if is_usual || at < since || (is_explained && !evidence.is_empty()) {
                    return;
                }
                evidence.sort_unstable();
                evidence.dedup();
                let text = printable(&format!("{} {text}", life.subject()));
                let explanation = Explanation {
                    kind: ViolationKind::Behavior,
                    cause,
                    service: (service != MAIN_SERVICE).then(|| service.clone()),
                    title: title.to_owned(),
                    text_without_records: text.clone(),
                    text,
                    remedy: Some(remedy.to_owned()),
                    evidence,
                    former_cause: None,
                };
                let warning = Problem::new(explanation, recording);
                let own = &warning.signature;
                let mut others = warnings.iter().map(|other| &other.signature);
                if others.all(|other| !own.matches(other) || own.has_other_reason(other)) {
                    warnings.push(warning);
                }
            },
        );
        Self { failure, warnings }
    }
}

/// Adds the errors, the unread topics and the warnings of a run without faults to what is usual.
pub(crate) fn learn(expectation: &mut Expectation, recording: &Recording) {
    let failed = program_calls(&recording.journal).filter(|call| has_failed(call));
    expectation.usual_errors.extend(failed.map(request_outcome));
    let topics = |call: Call<'_>| Vec::from_iter(call.parts().map(|part| part.id().0));
    let used = BTreeSet::from_iter(program_calls(&recording.journal).flat_map(topics));
    let writes =
        recording.journal.iter().filter_map(Call::of).filter(|call| call.api == ApiKey::Produce);
    expectation.unread_topics.extend(writes.flat_map(topics).filter(|topic| !used.contains(topic)));
    check(recording, USUAL_MARGIN, |life, (name, _), _| {
        let usual = expectation.usual_warnings.entry(life.lifetime.service.clone());
        usual.or_default().insert(name.to_owned());
    });
}

/// The warnings that a search cannot give, one phrase each.
pub(crate) fn not_checked(expectation: &Expectation) -> Vec<String> {
    let mut phrases = Vec::new();
    for (service, usual) in &expectation.usual_warnings {
        let owner = if service == MAIN_SERVICE { String::new() } else { format!(" of {service}") };
        phrases.extend(CHECKS.iter().filter(|(name, ..)| usual.contains(*name)).map(
            |(name, id, _)| {
                format!(
                    "the warning {id} ({name}){owner}, since runs without faults come close to it"
                )
            },
        ));
    }
    phrases.extend(cfg!(not(target_os = "linux")).then(|| "a busy core, which needs Linux".into()));
    phrases
}

/// Applies every check to every instance, with limits that are divided by `margin`.
fn check(
    recording: &Recording,
    margin: u64,
    mut on_sign: impl FnMut(&Life<'_>, (&str, Cause), Sign),
) {
    let clients = ClientHistory::of(&recording.journal);
    for lifetime in &recording.lifetimes {
        let life = Life::new(recording, &clients, lifetime, margin);
        // The checks of the protocol also conclude from the absence of requests.
        let is_possible = |cause: Cause| cause != Cause::Protocol || recording.dropped_entries == 0;
        for (name, cause, check) in CHECKS.into_iter().filter(|(_, cause, _)| is_possible(*cause)) {
            check(&life).into_iter().for_each(|sign| on_sign(&life, (name, cause), sign));
        }
    }
}

/// Explains a run by a cause that is not accepted, if the rest of its wrong output shows one.
fn failure(recording: &Recording, accepted: &Accepted) -> Option<Problem> {
    let mut rest = recording.comparison.violations.clone();
    let (first, mut explained) = recording.explain_among(&rest)?;
    let mut first = Problem::new(first, recording);
    let own = accepted.naming(&first);
    while !own.is_empty()
        && let Some((next, blamed)) = recording.explain_among(remove(&mut rest, &explained))
    {
        let next = Problem::new(next, recording);
        let (entries, Signature { kind, cause, service, .. }) =
            (accepted.naming(&next), &next.signature);
        // A milder violation without a cause of its own is taken for a consequence.
        let is_separate =
            cause.is_known() || *kind < first.signature.kind || *service != first.signature.service;
        if entries.is_empty() && is_separate {
            return Some(Problem { also_accepted: [own, first.also_accepted].concat(), ..next });
        }
        first.also_accepted.extend(entries);
        explained = blamed;
    }
    Some(first)
}

/// Removes what has been explained, and a failed check or workload, which any wrong output can cause.
fn remove<'a>(violations: &'a mut Vec<Violation>, explained: &Violation) -> &'a [Violation] {
    let ids = BTreeSet::from_iter(explained.records.iter().map(|difference| &difference.record));
    violations.retain_mut(|violation| {
        if violation.kind == explained.kind {
            violation.records.retain(|difference| !ids.contains(&difference.record));
            return !violation.records.is_empty();
        }
        !matches!(violation.kind, ViolationKind::CheckFailed | ViolationKind::WorkloadFailed)
    });
    violations
}
