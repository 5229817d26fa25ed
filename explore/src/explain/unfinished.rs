//! Describes open transactions, stalls, failed checks, and runs that match no rule.

use std::time::Duration;

use protocol::ApiKey;
use scenarios::output::{End, Violation, ViolationKind, count};
use testkit::model::journal::{Applied, Entry, Event, ProgramChange};

use super::history::{Call, History, event};
use super::{Cause, MAX_TRIED_RECORDS, Match, has_failed};

/// This many aborts after the last commit explain a lack of progress.
const MIN_REPEATED_ABORTS: usize = 3;

fn describe(call: Call<'_>) -> String {
    format!("{} to {} {}", call.api.name(), call.broker(), call.outcome())
}

fn sentence(violation: &Violation) -> String {
    let phrase = violation.to_string();
    let mut letters = phrase.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).chain(['.']).collect()
}

pub(super) fn open_transaction(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let id = violation.detail.split(", ").next()?;
    let open = &history.clients.transactions().latest(id)?.id;
    let is_part =
        |call: &&Call<'_>| history.clients.transaction(**call).is_some_and(|it| it.id == *open);
    let last = history.calls.iter().rfind(is_part)?;
    let mut produces = history.transaction(*last).filter(|it| it.api == ApiKey::Produce);
    let written = produces.find_map(|call| call.parts().find(|it| it.partition.applied));
    let failure = history.transaction(*last).filter(|it| has_failed(it)).last();
    let mut text = format!("Transaction {id} was neither committed nor aborted");
    text += &failure.map_or(".".to_owned(), |it| format!(" after its {}.", describe(it)));
    if let Some(batch) = written {
        text += &format!(
            " Until it times out, read_committed consumers of {batch} stop at offset {}.",
            batch.offset()
        );
    }
    let calls = [written.map(|it| it.call), failure, Some(*last)];
    Some(Match {
        cause: Cause::OpenTransaction,
        title: "A transaction is left open",
        text,
        remedy: Some("Abort the transaction on every error path, or exit with an error."),
        evidence: calls.into_iter().flatten().map(|call| call.position).collect(),
    })
}

pub(super) fn no_progress(history: &History<'_>, violation: &Violation) -> Match {
    let failure = history.calls.iter().copied().rfind(|call| has_failed(call));
    let mut evidence: Vec<usize> = failure.iter().map(|call| call.position).collect();
    let mut text = sentence(violation);
    if let Some(failure) = failure {
        let is_same =
            |it: &Call<'_>| it.errors == failure.errors && it.delivery == failure.delivery;
        text += &match history.requests(failure.api).filter(is_same).count() {
            1 => format!(" The last failure: {}.", describe(failure)),
            times => format!(" The last failure, seen {times} times: {}.", describe(failure)),
        };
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
    // Whatever follows SIGTERM is the shutdown, not the stall.
    let journal = &history.recording.journal;
    let stopped = journal.iter().rfind(|entry| {
        matches!(entry.event, Event::Program { change: ProgramChange::Stopped, .. })
    });
    let until = stopped.or(journal.last()).map_or(Duration::ZERO, Entry::at);
    let is_work = |call: &&Call<'_>| match call.api {
        _ if has_failed(call) => true,
        _ if call.is_fetch() => !call.is_empty_poll(),
        ApiKey::FindCoordinator | ApiKey::Heartbeat => false,
        _ => !call.is_lookup() && !call.is_member_heartbeat(),
    };
    if let Some(last) = history.calls.iter().filter(is_work).rfind(|it| it.started() <= until) {
        evidence.push(last.position);
        text += &format!(
            " Apart from routine polling, its last request was {}, {} s before the run ended.",
            last.api.name(),
            (until - last.started()).as_secs()
        );
    }
    Match {
        cause: Cause::Stall,
        title: "The program does not recover",
        text,
        remedy: Some(
            "Retry after this failure, or exit with an error so that the program is restarted. If a \
             framework stops a task by design, watch for that and restart the task.",
        ),
        evidence,
    }
}

/// The journal does not show effects outside Kafka, so this gives the facts that usually matter.
pub(super) fn failed_check(history: &History<'_>, violation: &Violation) -> Match {
    let (facts, evidence) = consumer_facts(history);
    Match {
        cause: Cause::CheckFailed,
        title: "The check fails",
        text: format!("{}{facts}", sentence(violation)),
        remedy: history.deliveries(None).first().map(|it| match it.call.session_epoch {
            Some(_) => "If effects are repeated, make them idempotent, because a share group delivers at \
                 least once. If they are missing, accept records only after them.",
            None => "If effects are repeated, make them idempotent, or store the offset with them in one \
                 transaction. If they are missing, commit offsets only after them, and restore any \
                 state in memory after a restart or a rebalance.",
        }),
        evidence,
    }
}

pub(super) fn failed_workload(history: &History<'_>, violation: &Violation) -> Match {
    let mut text = sentence(violation);
    let interruption = history.interruptions.first();
    let failure = history.calls.iter().find(|it| !it.faults.is_empty() && !it.succeeded());
    text.extend(interruption.map(|it| format!(" A service {}.", it.change)));
    text.extend(failure.map(|it| format!(" The service's {}.", describe(*it))));
    Match {
        cause: Cause::WorkloadFailed,
        title: "The workload fails",
        text,
        remedy: Some(
            "If a request may fail while a service is down or its write fails, let the workload \
             retry or skip it, and append only the successful ones to $HIGHWATER_ACKED.",
        ),
        evidence: interruption
            .map(|it| it.position)
            .into_iter()
            .chain(failure.map(|it| it.position))
            .collect(),
    }
}

/// Sentences on the commit before the first interruption, and on input that was fetched twice.
fn consumer_facts(history: &History<'_>) -> (String, Vec<usize>) {
    let (mut text, mut evidence) = (String::new(), Vec::new());
    if let Some(interruption) = history.interruptions.first() {
        evidence.push(interruption.position);
        // The commit of another service would say nothing about this one.
        let service = &history.recording.journal[interruption.position].sender.service;
        let commit = history.commit_before(None, interruption.at);
        if let Some(commit) = commit.filter(|it| it.call.entry.sender.service == *service) {
            let (group, offset) = (commit.group(), commit.offset());
            text += &format!(
                " Before {}, group {group} last committed offset {offset} of {commit}.",
                event(*interruption)
            );
            evidence.push(commit.call.position);
        }
    }
    if let Some(redelivery) = history.redelivery(None, Duration::ZERO) {
        text += &format!(" The consumer fetched {redelivery} twice.");
        evidence.extend([redelivery.first.call.position, redelivery.second.call.position]);
    }
    (text, evidence)
}

pub(super) fn unexplained(history: &History<'_>, violation: &Violation) -> Match {
    let (facts, mut evidence) = consumer_facts(history);
    let mut text = sentence(violation) + &facts;
    if let Some(failure) = history.calls.iter().find(|it| !it.faults.is_empty() && !it.succeeded())
    {
        text += &format!(" Its {}.", describe(*failure));
        evidence.push(failure.position);
    }
    text += &match history.recording.dropped_entries {
        0 => " The requests do not show the cause.".to_owned(),
        dropped => format!(" The journal lacks {dropped} entries, so no cause was derived."),
    };
    let records = violation.records.iter().take(MAX_TRIED_RECORDS);
    evidence.extend(records.flat_map(|it| history.attempts(&it.record)).map(|it| it.call.position));
    let title = match violation.kind {
        ViolationKind::Lost => "Records are lost",
        ViolationKind::Duplicated => "Records are duplicated",
        ViolationKind::Reordered => "Records are reordered",
        ViolationKind::Unexpected => "The output has unexpected records",
        _ => "The program does not finish its work",
    };
    Match { cause: Cause::Unexplained(violation.kind), title, text, remedy: None, evidence }
}
