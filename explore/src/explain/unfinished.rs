//! Describes open transactions, failed checks, and runs that match no rule.

use std::time::Duration;

use protocol::ApiKey;
use scenarios::output::{Violation, ViolationKind};

use super::history::{Call, History, event};
use super::{Cause, MAX_TRIED_RECORDS, Match};

pub(crate) fn describe(call: Call<'_>) -> String {
    format!("{} to {} {}", call.api.name(), call.broker(), call.outcome())
}

pub(super) fn sentence(history: &History<'_>, violation: &Violation) -> String {
    let phrase = violation.describe(history.quotes_records);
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
    let failure =
        history.transaction(*last).filter(|it| history.recording.is_new_failure(*it)).last();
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
        remedy: Some(match history.transaction(*last).any(|call| call.commit.is_some()) {
            true => {
                "The program tried to end it. Retry that or exit with an error; if the call never \
                 returns, that is a bug in the client library."
            }
            false => "Abort the transaction on every error path, or exit with an error.",
        }),
        evidence: calls.into_iter().flatten().map(|call| call.position).collect(),
    })
}

/// The journal does not show effects outside Kafka, so this gives the facts that usually matter.
pub(super) fn failed_check(history: &History<'_>, violation: &Violation) -> Match {
    let (facts, evidence) = consumer_facts(history);
    Match {
        cause: Cause::CheckFailed,
        title: "The check fails",
        text: format!("{}{facts}", sentence(history, violation)),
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
    let mut text = sentence(history, violation);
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
    let mut text = sentence(history, violation) + &facts;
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
