//! The checks on how an instance ends, and on what it spends its time on.

use std::time::Duration;

use protocol::ApiKey;
use scenarios::internal::Fate;
use scenarios::output::{Comparison, count};
use testkit::model::internal::{BatchState, Call, FailedBatch};
use testkit::model::journal::{Event, ProgramChange};

use super::{Life, Sign};
use crate::explain::describe;

/// A storm is this many requests or connections within [`STORM_TIME`]. Load can only slow one down.
const STORM_REQUESTS: u64 = 1000;
const STORM_CONNECTIONS: u64 = 250;
const STORM_TIME: Duration = Duration::from_secs(5);
/// Further repeats of an idle request are not looked at.
const MAX_REPEATS: usize = 100_000;
/// The CPU time without a pause or progress that is a busy loop.
const BUSY_MS: u64 = 3000;
/// A process that waits for a processor never pauses, so it must also have had this share of one.
const MIN_BUSY_SHARE: f64 = 0.2;

/// A sign about the end of an instance.
fn ending(life: &Life<'_>, title: &'static str, text: &str, remedy: &'static str) -> Sign {
    let failure = life.last_failure();
    let cause = failure.map(|call| format!(" Its last failed request: {}.", describe(call)));
    let (text, mut evidence) = (format!("{text}.{}", cause.unwrap_or_default()), life.end());
    evidence.extend(failure.map(|call| call.position));
    Sign { at: life.lifetime.until, title, text, remedy, evidence }
}

pub(super) fn crash(life: &Life<'_>) -> Option<Sign> {
    let text = match life.lifetime.fate {
        Fate::Signal(signal) => format!("died of signal {signal}, which Highwater did not send"),
        Fate::Panic => "died of a panic".to_owned(),
        _ => return None,
    };
    let remedy = "The program's output, which a replay prints, may show where it crashed.";
    Some(ending(life, "The program crashes", &text, remedy))
}

pub(super) fn error_exit(life: &Life<'_>) -> Option<Sign> {
    let Fate::Error(status) = life.lifetime.fate else { return None };
    life.last_failure().filter(|last| life.is_brief(*last))?;
    let text = format!("exited with status {status}, although every fault was brief and retriable");
    let remedy = "Retry such a failure, or let the client retry it for longer. If the program exits \
                  by design, accept this warning.";
    Some(ending(life, "The program exits after a brief fault", &text, remedy))
}

pub(super) fn abandoned_write(life: &Life<'_>) -> Option<Sign> {
    let Comparison { expectation, missing, .. } = &life.recording.comparison;
    // The program can send a record again with another timestamp or header.
    let is_complete = *missing == 0 && !expectation.acked && !expectation.records.is_empty();
    let is_abandoned = |failed: &&FailedBatch| {
        let (topic, _) = &failed.partition;
        let is_checked =
            expectation.records.contains_key(topic) || expectation.topics.contains(topic);
        // An instance that was crashed or replaced may have been about to retry.
        let is_interrupted = life.clients.interruptions().any(|interruption| {
            interruption.position > failed.position
                && !matches!(interruption.change, ProgramChange::Exited { .. })
        });
        is_checked
            && !is_complete
            && !failed.is_resent
            && failed.batch.state == BatchState::Rejected
            && !is_interrupted
    };
    life.clients.failed_batches().filter(is_abandoned).find_map(|failed| {
        let is_failed = |call: &Call<'_>| call.position == failed.position;
        // A transaction is repeated as a whole, perhaps with other records.
        let call = life
            .failures()
            .find(is_failed)
            .filter(|call| call.transactional_id.is_none() && life.is_brief(*call))?;
        let ((topic, index), records) =
            (&failed.partition, count(failed.batch.record_count, "record"));
        Some(Sign {
            at: call.ended(),
            title: "The program abandons a write after a brief fault",
            text: format!(
                "never sent {records} for {topic}-{index} again after its {}, although every fault \
                 was brief and retriable.",
                describe(call)
            ),
            remedy: "Let the producer retry for longer than a leader election takes.",
            evidence: vec![call.position],
        })
    })
}

pub(super) fn hung_shutdown(life: &Life<'_>) -> Option<Sign> {
    let text =
        "needed SIGKILL, although the cluster had been healthy for the 10 s of its grace period";
    let remedy = "Look for what its shutdown waits for, and give that wait a timeout.";
    (life.lifetime.fate == Fate::Hung)
        .then(|| ending(life, "The program does not shut down", text, remedy))
}

pub(super) fn storm(life: &Life<'_>) -> Option<Sign> {
    let journal = &life.recording.journal;
    let requests = life
        .calls
        .iter()
        .flat_map(|call| call.times().take(MAX_REPEATS).map(|at| (at, call.position)));
    let connections = journal.iter().enumerate().filter(|(_, entry)| {
        entry.event == Event::Connected && entry.is_from_program() && life.owns(entry)
    });
    let connections = connections.map(|(position, entry)| (entry.at(), position)).collect();
    let kinds: [(Vec<_>, u64, &str); 2] = [
        (requests.collect(), STORM_REQUESTS, "requests"),
        (connections, STORM_CONNECTIONS, "connections"),
    ];
    kinds.into_iter().find_map(|(mut events, limit, noun)| {
        events.sort_unstable();
        events.windows((limit / life.margin) as usize).find_map(|window| {
            let [(from, first), .., (until, last)] = *window else { return None };
            (until - from <= STORM_TIME && !life.has_progress(from, until)).then(|| Sign {
                at: until,
                title: "The program sends a storm of requests",
                text: format!(
                    "made {limit} {noun} in {:.1} s without progress.{}",
                    (until - from).as_secs_f64(),
                    Call::of(&journal[last]).map_or(String::new(), |call| format!(
                        " The last: {}.",
                        call.entry.without_records().event
                    ))
                ),
                remedy: "Wait before each retry, and for longer after each failure.",
                evidence: vec![first, last],
            })
        })
    })
}

/// What precedes the first request for records, or with records, may be the start-up.
pub(super) fn busy_core(life: &Life<'_>) -> Option<Sign> {
    let is_work =
        |call: &&Call<'_>| matches!(call.api, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch);
    let started_up = life.calls.iter().filter(is_work).map(|call| call.started()).min()?;
    let periods = life.lifetime.busy_periods.iter();
    let periods =
        periods.map(|period| &period[period.partition_point(|(at, _)| *at < started_up)..]);
    let stretches = periods.flat_map(|period| period.chunk_by(|a, b| !life.has_progress(a.0, b.0)));
    stretches.into_iter().find_map(|stretch| {
        let [(from, before_ms), .., (until, after_ms)] = *stretch else { return None };
        let used_ms = after_ms.saturating_sub(before_ms);
        let is_cause = |call: &&Call<'_>| {
            call.started() <= until
                && (!call.faults.is_empty() || life.recording.is_new_failure(**call))
        };
        let share = Duration::from_millis(used_ms).div_duration_f64(until - from);
        (used_ms >= BUSY_MS / life.margin && share >= MIN_BUSY_SHARE).then(|| Sign {
            at: until,
            title: "The program keeps a core busy",
            text: format!(
                "used {:.1} s of CPU time without a pause and without progress.",
                used_ms as f64 / 1000.0
            ),
            remedy: "Look for a loop that polls or retries without waiting.",
            evidence: life.calls.iter().rfind(is_cause).iter().map(|call| call.position).collect(),
        })
    })
}
