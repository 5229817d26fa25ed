//! The rules for missing records.

use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use scenarios::output::{
    Difference, Violation, ViolationKind, count, is_fatal_produce_error, listed,
};
use testkit::model::journal::{Applied, Delivery, Event, ProgramChange};

use super::history::{Attempt, Call, History, Part, event};
use super::sources::{Source, offsets};
use super::{Cause, MAX_TRIED_RECORDS, Match, rewind, share};

const WEAK_ACKS: &str = "The producer does not wait for replication";

type Rule = fn(&Missing<'_, '_>) -> Option<Match>;

/// The rules that also explain why a program that is still running will never write a record.
const SKIP_RULES: [Rule; 4] =
    [reused_sequence, acknowledged, share::never_delivered_again, reset_to_latest];

/// One missing record.
pub(super) struct Missing<'h, 'a> {
    pub(super) history: &'h History<'a>,
    /// All missing records.
    pub(super) violation: &'h Violation,
    difference: &'h Difference,
    pub(super) source: Option<&'h Source>,
    /// The attempts to write it, without those that account for a copy that was read.
    pub(super) attempts: Vec<Attempt<'a>>,
}

pub(super) fn explain(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let rules: [Rule; 4] =
        [failed_transaction, commit_before_output, failed_send, done_before_acknowledged];
    first_match(history, violation, &[&SKIP_RULES[..], &rules].concat())
}

pub(super) fn explain_skipped(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let skipped_transaction: Rule = |missing| {
        let found = failed_transaction(missing)?;
        let is_stall = found.cause == Cause::AbortWithoutRedo
            && missing.covering_commit().is_none()
            && rewind::is_pending(missing.history, missing.source);
        (!is_stall).then_some(found)
    };
    first_match(history, violation, &[&SKIP_RULES[..], &[skipped_transaction]].concat())
}

/// The cause that 0.5.0 named for a stall during a rewind. `--accept` still takes its id.
pub(super) fn former_cause(history: &History<'_>, violation: &Violation) -> Option<Cause> {
    Some(first_match(history, violation, &[failed_transaction])?.cause)
}

fn first_match(history: &History<'_>, violation: &Violation, rules: &[Rule]) -> Option<Match> {
    let mut all: Vec<Missing<'_, '_>> = (violation.records.iter())
        .map(|difference| {
            let mut attempts = history.attempts(&difference.record).to_vec();
            attempts.retain(|attempt| !difference.found.contains(&attempt.location()));
            Missing {
                history,
                violation,
                difference,
                source: history.source(&difference.record),
                attempts,
            }
        })
        .collect();
    // A program with wrong state writes other records instead of the missing ones.
    let violations = &history.recording.comparison.violations;
    if violations.iter().any(|it| it.kind == ViolationKind::Unexpected) {
        all.retain(|missing| !missing.attempts.is_empty());
    }
    all.sort_by_key(|it| {
        (it.attempts.first().map_or(Duration::MAX, |it| it.call.started()), it.source)
    });
    all.iter().take(MAX_TRIED_RECORDS).find_map(|it| rules.iter().find_map(|rule| rule(it)))
}

impl<'a> Missing<'_, 'a> {
    pub(super) fn name(&self) -> String {
        self.history.name(&self.difference.record)
    }

    /// A sentence on the extent of the loss.
    pub(super) fn total(&self) -> String {
        match self.violation.copies() {
            1 => "The record is missing from the output.".to_owned(),
            copies => format!("In all, {copies} records are missing from the output."),
        }
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = usize> {
        self.attempts.iter().map(|attempt| attempt.call.position)
    }

    fn covering_commit(&self) -> Option<Part<'a>> {
        self.history.commit_past(self.source?)
    }

    /// The input offsets before `end`, in the same partition, whose output is missing.
    fn skipped_before(&self, end: Part<'_>) -> Vec<i64> {
        let sources =
            self.violation.records.iter().filter_map(|it| self.history.source(&it.record));
        sources.filter(|it| it.is_in(end) && it.offset < end.offset()).map(|it| it.offset).collect()
    }
}

/// The broker took the record's batch for a retry of another.
fn reused_sequence(missing: &Missing<'_, '_>) -> Option<Match> {
    let Attempt { batch, call, .. } = *missing.attempts.last()?;
    let sequence = batch.partition.sequence.filter(|_| batch.is_acknowledged())?;
    let earlier = missing.history.parts(ApiKey::Produce).find(|it| {
        it.call.position < call.position
            && it.has_partition_of(batch)
            && it.call.has_producer_of(call)
            && (it.partition.sequence, it.partition.applied) == (Some(sequence), true)
            && it.offset() == batch.offset()
            && it.partition.records != batch.partition.records
    })?;
    Some(Match {
        cause: Cause::SequenceReused,
        title: "The client reuses a sequence number",
        text: format!(
            "The producer sent {} to {batch} with sequence {sequence}, which it had used for other \
             records in a Produce that {}. The broker acknowledged the batch as a duplicate, and did \
             not append it. {}",
            missing.name(),
            earlier.call.outcome(),
            missing.total()
        ),
        remedy: Some(match earlier.partition.records.iter().all(|record| record.key.is_some()) {
            true => "This is a bug in the client library.",
            false => {
                "This is a bug in the client library. If it chooses a new partition when it retries, \
                 give each record a key or a partition."
            }
        }),
        evidence: vec![earlier.call.position, call.position],
    })
}

/// The producer took the record for written.
fn acknowledged(missing: &Missing<'_, '_>) -> Option<Match> {
    let attempt = missing
        .attempts
        .iter()
        .rfind(|it| it.batch.is_done() && it.call.transactional_id.is_none())?;
    let (record, total, Attempt { batch, call, offset }) =
        (missing.name(), missing.total(), *attempt);
    let broker = call.broker();
    let text = match call.acks {
        Some(0) if offset < 0 => format!(
            "The producer sent {record} to {batch} with acks=0, so it never learned that {broker} \
             did not append it. {total}"
        ),
        Some(0) => format!(
            "The producer sent {record} to {batch} with acks=0. It was appended on {broker}, but \
             the final leader does not have it. {total}"
        ),
        Some(1) => format!(
            "With acks=1, {broker} acknowledged {record} at offset {offset} of {batch} without \
             waiting for a follower to copy it. The final leader does not have it. {total}"
        ),
        _ => {
            return Some(Match {
                cause: Cause::AcknowledgedWriteLost,
                title: "The cluster loses acknowledged records",
                text: format!(
                    "With acks=all, {broker} acknowledged {record} for {batch}, but the final \
                     leader does not have it. {total}"
                ),
                remedy: Some(
                    "Check the topic's settings: use 3 replicas, min.insync.replicas=2 and \
                     unclean.leader.election.enable=false. Surviving a power loss of several brokers \
                     also takes flush.messages=1.",
                ),
                evidence: vec![call.position],
            });
        }
    };
    Some(Match {
        cause: Cause::WeakAcks,
        title: WEAK_ACKS,
        text,
        remedy: Some("Set acks=all."),
        evidence: vec![call.position],
    })
}

fn reset_to_latest(missing: &Missing<'_, '_>) -> Option<Match> {
    let Missing { history, source, .. } = missing;
    history.parts(ApiKey::ListOffsets).find_map(|end| {
        let is_past =
            source.map_or(end.offset() > 0, |it| it.is_in(end) && end.offset() > it.offset);
        let fetch = history
            .parts(ApiKey::Fetch)
            .find(|it| it.has_partition_of(end) && it.call.started() >= end.call.ended())?;
        let lookups = history.parts(ApiKey::OffsetFetch).chain(history.parts(ApiKey::Fetch));
        let lookup = lookups
            .filter(|it| it.has_partition_of(end) && it.call.ended() <= end.call.started())
            .max_by_key(|it| it.call.ended())?;
        let reason = match lookup.error() {
            Some(ErrorCode::OffsetOutOfRange) => {
                format!("Offset {} of {end} was out of range", lookup.offset())
            }
            None if lookup.call.api == ApiKey::OffsetFetch && lookup.offset() < 0 => {
                format!("Group {} had no committed offset for {end}", lookup.group())
            }
            _ => return None,
        };
        let is_read_later = |it: &Part<'_>| {
            it.has_partition_of(end)
                && it.offset() < end.offset()
                && it.call.position > end.call.position
        };
        // Without a source, only a jump in a run that had already begun is known to skip input.
        let is_relevant =
            source.is_some() || history.interruptions.iter().any(|it| it.at < end.call.started());
        if !is_past
            || !is_relevant
            || fetch.offset() != end.offset()
            || history.deliveries(None).iter().any(is_read_later)
        {
            return None;
        }
        let skipped = match missing.skipped_before(end) {
            skipped if skipped.is_empty() => missing.total(),
            skipped => format!("The output for {} was never written.", offsets(skipped)),
        };
        // The runs without faults have read such input.
        let is_early = source.is_some_and(|source| history.precedes_program(source));
        let remedy = if is_early && lookup.error().is_none() {
            "The consumer normally starts at the earliest offset, so auto.offset.reset is not the \
             cause. Look for a seek to the end, or for a bug in the client library."
        } else {
            "Unless it is set already, set auto.offset.reset=earliest."
        };
        Some(Match {
            cause: Cause::ResetToLatest,
            title: "The consumer skips to the end of its input",
            text: format!(
                "{reason}, so the consumer reset its position to offset {}. {skipped}",
                end.offset()
            ),
            remedy: Some(remedy),
            evidence: vec![lookup.call.position, end.call.position, fetch.call.position],
        })
    })
}

/// The record's transaction did not commit, and its work was not repeated.
fn failed_transaction(missing: &Missing<'_, '_>) -> Option<Match> {
    let Missing { history, source, .. } = *missing;
    let delivery = history.deliveries(source).last().copied();
    let (last, record) = (missing.attempts.last(), missing.name());
    let is_failure = |end: &Call<'_>| end.commit == Some(false) || end.applied == Applied::No;
    let (member, ending) = match last {
        Some(it) if it.call.transactional_id.is_none() || history.is_committed(it.call) => {
            return None;
        }
        Some(Attempt { call, .. }) => {
            let ends = history.transaction(*call).filter(|it| it.commit.is_some());
            (*call, history.ending(*call).or(ends.last()))
        }
        // The transaction may have failed before the record was sent.
        None => {
            let since =
                delivery.filter(|_| source.is_some()).map_or(Duration::ZERO, |it| it.call.ended());
            let mut endings = history.requests(ApiKey::EndTxn).filter(|end| end.started() >= since);
            let end = endings.rfind(|end| end.commit == Some(false))?;
            (end, Some(end))
        }
    };
    let id = member.transactional_id.as_deref().unwrap_or("?");
    let subject = match last {
        Some(_) => format!("Transaction {id}, which held {record},"),
        None => format!("Transaction {id}"),
    };
    let mut own = history.transaction(member).filter(|it| it.started() >= member.started());
    let is_error = |it: &Call<'_>| !it.errors.is_empty() && history.recording.is_new_failure(*it);
    let failure = own.find(|it| it.commit.is_none() && is_error(it));
    let reason = failure.map(|it| format!(" after its {} {}", it.api.name(), it.outcome()));
    let reason = reason.unwrap_or_default();
    let fate = match ending {
        Some(end) if end.commit == Some(false) => format!("was aborted{reason}"),
        Some(end) => format!("did not commit: its EndTxn {}", end.outcome()),
        None => format!("never committed{reason}"),
    };
    let mut evidence = vec![member.position];
    evidence.extend(ending.into_iter().chain(failure).map(|call| call.position));
    let commit = missing.covering_commit();
    evidence.extend(commit.map(|commit| commit.call.position));
    let interruption = history.interruption_after(member.started());

    let outside = match source {
        Some(_) => commit,
        None => interruption.and_then(|it| history.commit_before(None, it.at)),
    };
    if let Some(commit) = outside.filter(|it| it.call.api == ApiKey::OffsetCommit) {
        let text = format!(
            "Group {} committed offset {} of {commit} with OffsetCommit, outside the transaction. \
             {subject} {fate}, but the offset stayed. {}",
            commit.group(),
            commit.offset(),
            missing.total()
        );
        evidence.push(commit.call.position);
        evidence.extend(interruption.map(|it| it.position));
        return Some(offsets_outside_transaction(text, evidence));
    }
    let failed_at = ending.filter(is_failure).map_or(member.started(), Call::started);
    // A restart from the last commit would have repeated the work.
    let is_restarted =
        interruption.is_some_and(|it| commit.is_none_or(|commit| commit.call.started() > it.at));
    let is_shared = delivery.is_some_and(|it| it.call.session_epoch.is_some());
    if is_restarted || is_shared || history.redelivery(source, failed_at).is_some() {
        return None;
    }
    let (title, sequel, remedy) = match delivery {
        Some(delivery) => {
            evidence.push(delivery.call.position);
            let input = source
                .map_or("its input".to_owned(), |it| format!("offset {} of {delivery}", it.offset));
            let commit = commit.map(|it| {
                format!(", and group {} went on to commit offset {}", it.group(), it.offset())
            });
            (
                "The consumer is not rewound after an abort",
                format!("The consumer did not fetch {input} again{}", commit.unwrap_or_default()),
                "After an abort, seek to the committed offsets before you poll again.",
            )
        }
        None => (
            "A failed transaction is not repeated",
            format!("The program did not send {record} again, and did not exit with an error"),
            "After an abort, send the transaction's records again, or exit with an error.",
        ),
    };
    let text = format!("{subject} {fate}. {sequel}. {}", missing.total());
    Some(Match { cause: Cause::AbortWithoutRedo, title, text, remedy: Some(remedy), evidence })
}

pub(super) fn offsets_outside_transaction(text: String, evidence: Vec<usize>) -> Match {
    Match {
        cause: Cause::OffsetsOutsideTransaction,
        title: "Offsets are committed outside the transaction",
        text,
        remedy: Some(
            "Commit offsets only with the producer's sendOffsetsToTransaction, and set \
             enable.auto.commit=false.",
        ),
        evidence,
    }
}

fn commit_before_output(missing: &Missing<'_, '_>) -> Option<Match> {
    let Missing { history, source, .. } = *missing;
    let last = missing.attempts.last();
    let commit = match source {
        Some(_) => missing.covering_commit()?,
        None => {
            let since = last.map_or(Duration::ZERO, |it| it.call.started());
            history.commit_before(None, history.interruption_after(since)?.at)?
        }
    };
    let interruption = history.interruption_after(commit.call.started());
    let was_premature = match last {
        Some(last) => commit.call.started() < last.call.ended(),
        None => producer_failure(history).is_none(),
    };
    // Otherwise the program knew of the failure, and ignored it.
    if !was_premature && interruption.is_none() {
        return None;
    }
    let (group, offset) = (commit.group(), commit.offset());
    let skipped = missing.skipped_before(commit);
    let mut evidence: Vec<usize> = missing.positions().chain([commit.call.position]).collect();
    let mut text = format!("Group {group} committed offset {offset} of {commit}");
    let records = if source.is_some() { skipped.len() } else { missing.violation.copies() };
    let subject = if records == 1 { "it was" } else { "they were" };
    if source.is_none() {
        let records = listed(missing.violation.records.iter().map(|it| history.name(&it.record)));
        text += &format!(" while no broker had acknowledged {records}.");
    } else if history.deliveries(source).is_empty() {
        text += &format!(", although it had never fetched {}.", offsets(skipped));
    } else {
        text += &format!(" before the output for {} was acknowledged.", offsets(skipped));
    }
    if let Some(last) = last.filter(|it| it.batch.partition.error.is_some()) {
        text += &format!(" The Produce to {} {}.", last.batch, last.call.outcome());
    }
    let mut earlier = history.recording.journal[..commit.call.position].iter().rev();
    let last_change = earlier.find_map(|it| match it.event {
        Event::Program { change, .. }
            if it.sender.instance == commit.call.entry.sender.instance =>
        {
            Some(change)
        }
        _ => None,
    });
    if last_change == Some(ProgramChange::Stopped) {
        text += " That commit was part of the shutdown after SIGTERM.";
    }
    evidence.extend(interruption.map(|it| it.position));
    text += &match interruption {
        Some(it) => format!(" After {}, {subject} never written.", event(it)),
        None => format!(" {}", missing.total()),
    };
    let resumed = history.parts(ApiKey::OffsetFetch).find(|it| {
        it.has_partition_of(commit)
            && it.call.position > commit.call.position
            && it.offset() >= offset
    });
    // Without a source, only a restart from this commit shows that it skipped the record.
    if source.is_none() && resumed.is_none() {
        return None;
    }
    evidence.extend(resumed.map(|it| it.call.position));
    Some(premature_commit(text, evidence))
}

pub(super) fn premature_commit(text: String, evidence: Vec<usize>) -> Match {
    Match {
        cause: Cause::CommitBeforeOutput,
        title: "Offsets are committed before the output is written",
        text,
        remedy: Some(
            "Commit after flushing, and only if every send succeeded. If the client commits \
             automatically, turn that off.",
        ),
        evidence,
    }
}

/// The last failure that can keep a producer from sending a record at all.
fn producer_failure<'a>(history: &History<'a>) -> Option<Call<'a>> {
    history.calls.iter().copied().rfind(|call| match call.api {
        _ if call.succeeded() || call.delivery == Delivery::NotExpected => false,
        _ if history.recording.is_usual(*call) => false,
        ApiKey::Produce | ApiKey::InitProducerId => true,
        ApiKey::Metadata | ApiKey::ApiVersions => !call.faults.is_empty(),
        _ => false,
    })
}

/// The last attempt failed, and the program carried on as if it had not.
fn failed_send(missing: &Missing<'_, '_>) -> Option<Match> {
    let (history, record) = (missing.history, missing.name());
    let mut evidence: Vec<usize> = missing.positions().collect();
    let (title, failure, failed) = match missing.attempts[..] {
        [] => {
            let call = producer_failure(history)?;
            evidence.push(call.position);
            let text = format!(
                "The producer's {} {}, and {record} never reached a broker",
                call.api.name(),
                call.outcome()
            );
            ("A failed send goes unnoticed", text, call)
        }
        [.., last] if last.batch.is_acknowledged() => return None,
        [.., Attempt { batch, call, .. }] => match batch.partition.error.as_deref() {
            Some(error) if is_fatal_produce_error(error) => {
                let text = format!(
                    "The Produce of {record} to {batch} failed with {error}, which clients do not retry"
                );
                ("A Produce error is ignored", text, call)
            }
            _ => {
                let text = match missing.attempts.len() {
                    1 => format!(
                        "The Produce of {record} to {batch} {}, and was not retried",
                        call.outcome()
                    ),
                    attempts => format!(
                        "The producer gave up on {record} for {batch} after {}, the last of which {}",
                        count(attempts, "attempt"),
                        call.outcome()
                    ),
                };
                ("The producer gives up silently", text, call)
            }
        },
    };
    let commit = missing.covering_commit();
    let reaction = match commit {
        Some(commit) => format!(
            "Group {} still committed offset {} of {commit}",
            commit.group(),
            commit.offset()
        ),
        None if history.interruption_after(failed.started()).is_some() => return None,
        None => "The program did not exit with an error".to_owned(),
    };
    evidence.extend(commit.map(|commit| commit.call.position));
    let overtaker = missing.attempts.last().and_then(|it| overtaker(history, it.batch));
    evidence.extend(overtaker.map(|it| it.call.position));
    Some(Match {
        cause: Cause::FailedSendIgnored,
        title,
        text: format!("{failure}. {reaction}. {}", missing.total()),
        remedy: Some(match overtaker {
            Some(_) => {
                "Check the result of every send. If the program does, the client library took the \
                 acknowledgement of a later batch for that of this one, which is a bug in it. \
                 max.in.flight.requests.per.connection=1 avoids that."
            }
            None => {
                "Check the result of every send; flushing does not report failures in most clients. \
                 If one fails, exit with an error before you commit its input."
            }
        }),
        evidence,
    })
}

/// The later batch of an idempotent producer that a broker accepted although `failed` was to be retried.
fn overtaker<'a>(history: &History<'a>, failed: Part<'a>) -> Option<Part<'a>> {
    let is_retriable = !failed.partition.error.as_deref().is_some_and(is_fatal_produce_error);
    let sequence =
        failed.partition.sequence.filter(|_| is_retriable && !failed.partition.applied)?;
    history.parts(ApiKey::Produce).find(|it| {
        it.has_partition_of(failed)
            && it.call.has_producer_of(failed.call)
            && it.partition.sequence > Some(sequence)
            && it.is_acknowledged()
    })
}

/// A service that does not consume lost the record in a crash, and did not take it up again.
fn done_before_acknowledged(missing: &Missing<'_, '_>) -> Option<Match> {
    let (history, last) = (missing.history, missing.attempts.last());
    let since = last.map_or(Duration::ZERO, |it| it.call.started());
    let interruption =
        history.interruption_after(since).filter(|it| it.change != ProgramChange::Frozen)?;
    if !history.deliveries(None).is_empty() || last.is_some_and(|it| it.batch.is_acknowledged()) {
        return None;
    }
    let (record, event) = (missing.name(), event(interruption));
    let promise = match history.recording.comparison.expectation.acked {
        true => format!(
            "The workload has an acknowledgement for {record}, but no broker had acknowledged it"
        ),
        false => format!("No broker had acknowledged {record}"),
    };
    Some(Match {
        cause: Cause::DoneBeforeAcknowledged,
        title: "A record is treated as done before it is written",
        text: format!("{promise} before {event}. It was not sent afterwards. {}", missing.total()),
        remedy: Some(
            "Respond to a request, or mark a row of an outbox as sent, only after the broker has \
             acknowledged its record.",
        ),
        evidence: missing.positions().chain([interruption.position]).collect(),
    })
}

/// A producer with acks=0 cannot wait for a send, check it or make it idempotent, so that setting is
/// the one cause of what `found` would blame on those.
pub(super) fn without_acks(
    history: &History<'_>,
    violation: &Violation,
    found: Option<&Match>,
) -> Option<Match> {
    use Cause::{
        AcceptBeforeOutput, CommitBeforeOutput, DoneBeforeAcknowledged, FailedSendIgnored, Resend,
        RetryWithoutIdempotence,
    };
    let causes = [
        AcceptBeforeOutput,
        CommitBeforeOutput,
        DoneBeforeAcknowledged,
        FailedSendIgnored,
        Resend,
        RetryWithoutIdempotence,
    ];
    let topic = history.output.as_ref().unwrap_or(&violation.records.first()?.record.topic);
    let write = history.parts(ApiKey::Produce).find(|it| it.partition.topic == *topic)?.call;
    let is_explained = matches!(violation.kind, ViolationKind::Lost | ViolationKind::Reordered)
        && found.is_none_or(|it| causes.contains(&it.cause));
    (is_explained && write.acks == Some(0)).then(|| Match {
        cause: Cause::WeakAcks,
        title: WEAK_ACKS,
        text: format!(
            "The producer writes to {topic} with acks=0, so it never learns whether a broker has a record: {}.",
            violation.describe(history.quotes_records)
        ),
        remedy: Some("Set acks=all."),
        evidence: found.map_or(vec![write.position], |it| it.evidence.clone()),
    })
}
