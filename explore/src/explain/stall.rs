//! Describes a program that makes no progress. The journal shows what it did last, but never why.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::ApiKey;
use scenarios::output::{End, Violation, count};
use testkit::model::internal::{PartitionId, is_change};
use testkit::model::journal::{Applied, Entry, Partition, ProgramChange};

use super::history::{Call, History, Part};
use super::unfinished::{describe, sentence};
use super::{Cause, Match, Recording, has_failed};

/// This many aborts after the last commit explain a lack of progress.
const MIN_REPEATED_ABORTS: usize = 3;
/// The same for fetches of one offset.
const MIN_REPEATED_FETCHES: u64 = 10;
/// A stall names this many of the last APIs.
const SHOWN_APIS: usize = 5;

/// Whatever follows the last SIGTERM is the shutdown.
pub(super) fn shutdown_time(journal: &[Entry]) -> Duration {
    let stop = (journal.iter().rev())
        .take_while(|entry| !is_change(entry, ProgramChange::Started))
        .find(|entry| is_change(entry, ProgramChange::Stopped));
    stop.or(journal.last()).map_or(Duration::ZERO, Entry::at)
}

pub(super) fn no_progress(history: &History<'_>, violation: &Violation) -> Match {
    let (recording, until) = (history.recording, shutdown_time(&history.recording.journal));
    let calls = &history.calls[..history.calls.partition_point(|call| call.started() <= until)];
    let failure = calls.iter().copied().rfind(|call| recording.is_new_failure(*call));
    let mut evidence: Vec<usize> = failure.iter().map(|call| call.position).collect();
    let mut text = sentence(history, violation);
    if let Some(failure) = failure {
        let is_same =
            |it: &Call<'_>| it.errors == failure.errors && it.delivery == failure.delivery;
        text += &match history.requests(failure.api).filter(is_same).count() {
            1 => format!(" The last failed request: {}.", describe(failure)),
            times => {
                format!(" The last failed request, seen {times} times: {}.", describe(failure))
            }
        };
    }
    if let Some(abandoned) = failure.and_then(|last| abandoned_before(last, calls, recording)) {
        text += &format!(" Before that, {}, and was not sent again.", describe(abandoned));
        evidence.push(abandoned.position);
    }
    if history.recording.comparison.end == End::KeptFailing {
        let is_exit = |change| matches!(change, ProgramChange::Exited { .. });
        let exits = history.interruptions.iter().filter(|it| is_exit(it.change));
        evidence.extend(exits.clone().map(|it| it.position));
        text += &format!(
            " The program exited with an error {}, and was not restarted again.",
            count(exits.count(), "time")
        );
        return Match {
            cause: Cause::CrashLoop,
            title: "The program fails after every restart",
            text,
            remedy: Some(
                "Look in the program's output for the error that a restart does not clear.",
            ),
            evidence,
        };
    }
    let ends = history.requests(ApiKey::EndTxn).rev().filter(|it| it.applied == Applied::Yes);
    let aborts: Vec<Call<'_>> = ends.take_while(|it| it.commit == Some(false)).collect();
    if aborts.len() >= MIN_REPEATED_ABORTS {
        evidence.extend(aborts.iter().take(MIN_REPEATED_ABORTS).map(|it| it.position));
        text += &format!(" Its last {} transactions were all aborted.", aborts.len());
        return Match {
            cause: Cause::Stall,
            title: "The program aborts every transaction",
            text,
            remedy: Some("Look for state that an abort does not reset, or exit with an error."),
            evidence,
        };
    }
    let since = failure.map_or(Duration::ZERO, Call::started);
    let (earlier, later) = calls.split_at(calls.partition_point(|call| call.started() <= since));
    text += &sequel(later);
    if let Some((fetch, times, end)) = repeated_fetch(calls) {
        let offset = fetch.offset();
        text += &format!(
            " It fetched offset {offset} of {fetch} {times} times, although it could read up to offset {end}."
        );
        evidence.push(fetch.call.position);
    }
    let is_work = |call: &&Call<'_>| match call.api {
        _ if has_failed(call) => recording.is_new_failure(**call),
        _ if call.is_fetch() => !call.is_empty_poll(),
        ApiKey::FindCoordinator | ApiKey::Heartbeat => false,
        _ => !call.is_lookup() && !call.is_member_heartbeat(),
    };
    if let Some(last) = calls.iter().rfind(is_work) {
        evidence.push(last.position);
        text += &format!(
            " Apart from routine polling, its last request was {}, {} s before the run ended.",
            last.api.name(),
            (until - last.started()).as_secs()
        );
    }
    // An instance that was crashed had no chance to retry.
    let remedy = Some(match failure.filter(|_| history.interruption_after(since).is_none()) {
        Some(failure) if is_failed_retry(failure, earlier) => {
            "The client has already retried. Exit with an error when it gives up or keeps failing, \
             so that the program is restarted."
        }
        Some(failure) if later.iter().all(|call| call.api != failure.api) => {
            "The request was not sent again. Retry it, or exit with an error so that the program is \
             restarted. If a framework stops a task by design, watch for that and restart the task."
        }
        _ => {
            "Look in the program's output for why it stopped. Exiting with an error when it makes no \
             progress gets it restarted."
        }
    });
    Match { cause: Cause::Stall, title: "The program does not recover", text, remedy, evidence }
}

/// The failed request that a client never repeated, if `last` is only the lookup that followed.
fn abandoned_before<'a>(
    last: Call<'a>,
    calls: &[Call<'a>],
    recording: &Recording,
) -> Option<Call<'a>> {
    let is_lookup = |call: Call<'_>| call.is_lookup() || call.api == ApiKey::FindCoordinator;
    let mut failures = calls.iter().copied().filter(|call| recording.is_new_failure(*call));
    let failure = failures.rfind(|call| !is_lookup(*call) && !call.is_leave())?;
    let is_retry = |call: &Call<'_>| {
        call.api == failure.api && call.times().next_back() > Some(failure.ended())
    };
    (is_lookup(last) && !calls.iter().any(is_retry)).then_some(failure)
}

/// The last fetch of a partition that never got past an offset, the number of those fetches, and the
/// end of what the consumer could read.
fn repeated_fetch<'a>(calls: &[Call<'a>]) -> Option<(Part<'a>, u64, i64)> {
    let mut last: BTreeMap<PartitionId, (Part<'a>, u64, i64)> = BTreeMap::new();
    let fetches = calls.iter().filter(|call| call.api == ApiKey::Fetch && call.succeeded());
    for fetch in fetches.flat_map(|call| call.parts()).filter(|fetch| fetch.offset() >= 0) {
        let earlier =
            last.get(&fetch.id()).filter(|(earlier, ..)| earlier.offset() == fetch.offset());
        let (times, end) = earlier.map_or((0, 0), |(_, times, end)| (*times, *end));
        let Partition { high_watermark, last_stable_offset, .. } = *fetch.partition;
        let readable = if fetch.call.read_committed == Some(true) {
            last_stable_offset
        } else {
            high_watermark
        };
        last.insert(fetch.id(), (fetch, times + 1 + fetch.call.repeats, readable.unwrap_or(end)));
    }
    last.into_values()
        .find(|(fetch, times, end)| *times >= MIN_REPEATED_FETCHES && fetch.offset() < *end)
}

/// Whether the same request had failed just before.
fn is_failed_retry(failure: Call<'_>, earlier: &[Call<'_>]) -> bool {
    let is_failed_part = |part: Part<'_>| failure.parts().any(|other| part.has_partition_of(other));
    let is_same = |call: &&Call<'_>| {
        call.api == failure.api
            && call.ended() < failure.started()
            && (failure.partitions.is_empty() || call.parts().any(is_failed_part))
    };
    earlier.iter().rfind(is_same).is_some_and(|call| has_failed(call))
}

/// Sentences on the last of these requests. The journal folds idle polls, so it cannot show that there were none.
fn sequel(calls: &[Call<'_>]) -> String {
    let mut apis: Vec<&str> = Vec::new();
    let is_routine =
        |call: &Call<'_>| call.api == ApiKey::ApiVersions || call.is_idle() || call.is_empty_poll();
    for call in calls.iter().rev().filter(|call| !is_routine(call)) {
        if apis.len() < SHOWN_APIS && !apis.contains(&call.api.name()) {
            apis.insert(0, call.api.name());
        }
    }
    let mut text = String::new();
    text.extend((!apis.is_empty()).then(|| format!(" Its last requests: {}.", apis.join(", "))));
    let is_assigned = |call: &Call<'_>| {
        call.succeeded() && call.assignment.as_ref().is_some_and(|all| !all.is_empty())
    };
    let has_records = |call: &Call<'_>| call.is_fetch() && !call.is_empty_poll();
    if calls.iter().rposition(is_assigned).is_some_and(|at| !calls[at..].iter().any(has_records)) {
        text += " It joined its group, but never fetched a record afterwards.";
    }
    text
}
