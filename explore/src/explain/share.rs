//! The rules for records that a share group delivered too often, or will not deliver again.

use protocol::ApiKey;
use scenarios::output::End;
use testkit::model::journal::{SharePartition, ShareRecord, ShareState};

use super::history::{Call, History, Redelivery, event};
use super::lost::Missing;
use super::sources::{Source, offsets};
use super::{Cause, Match};

/// An input record, and what its group has done with it.
#[derive(Clone, Copy)]
struct Delivered<'h> {
    partition: &'h SharePartition,
    offset: i64,
    record: &'h ShareRecord,
}

impl Delivered<'_> {
    fn is_at(self, source: &Source) -> bool {
        let (_, topic, index) = self.partition;
        (topic, *index, self.offset) == (&source.topic, source.partition, source.offset)
    }
}

fn delivered<'h>(history: &'h History<'_>) -> impl Iterator<Item = Delivered<'h>> {
    history.clients.shares().partitions().iter().flat_map(|(partition, records)| {
        records.iter().map(move |(offset, record)| Delivered { partition, offset: *offset, record })
    })
}

/// The group is done with the input of a missing record, or has skipped it.
pub(super) fn never_delivered_again(missing: &Missing<'_, '_>) -> Option<Match> {
    let Missing { history, source, violation, .. } = *missing;
    let Some(source) = source else { return untraced(missing) };
    let Some(input) = delivered(history).find(|it| it.is_at(source)) else {
        return started_at_latest(missing, source);
    };
    // The sentence also names the other missing records that the same request decided.
    let request =
        |it: Delivered<'_>| (it.record.state, it.record.acknowledged_at, it.record.delivery_count);
    let sources: Vec<&Source> =
        violation.records.iter().filter_map(|it| history.source(&it.record)).collect();
    let alike = delivered(history).filter(|it| {
        it.partition == input.partition
            && request(*it) == request(input)
            && sources.iter().any(|source| it.is_at(source))
    });
    let alike: Vec<i64> = alike.map(|it| it.offset).collect();
    let (_, topic, index) = input.partition;
    let output = if alike.len() == 1 { "its output" } else { "their output" };
    describe(missing, input, &format!("{} of {topic}-{index}", offsets(alike)), output)
}

/// Without the input behind the record, a cause needs the group to be done with all of its input.
fn untraced(missing: &Missing<'_, '_>) -> Option<Match> {
    let all = || delivered(missing.history);
    let has_no_other_input = missing.history.requests(ApiKey::Fetch).next().is_none();
    let is_finished = missing.history.recording.comparison.end == End::Finished;
    if !has_no_other_input || !is_finished || all().any(|it| it.record.is_in_flight()) {
        return None;
    }
    let output = format!("the output {}", missing.name());
    let dropped =
        all().find(|it| matches!(it.record.state, ShareState::Archived | ShareState::Rejected));
    if let Some(input) = dropped {
        let (_, topic, index) = input.partition;
        return describe(
            missing,
            input,
            &format!("offset {} of {topic}-{index}", input.offset),
            &output,
        );
    }
    let last = all().max_by_key(|it| it.record.acknowledged_at)?;
    describe(missing, last, "all of its input", &output)
}

fn describe(
    missing: &Missing<'_, '_>,
    input: Delivered<'_>,
    records: &str,
    output: &str,
) -> Option<Match> {
    let (Delivered { partition: (group, ..), record, .. }, history) = (input, missing.history);
    let (cause, title, mut text, remedy) = match record.state {
        ShareState::Accepted => (
            Cause::AcceptBeforeOutput,
            "Records are accepted before their output is written",
            format!(
                "Share group {group} accepted {records} before {output} was acknowledged, and never delivers an accepted record again."
            ),
            "Accept a record only after its sends have succeeded, and release it otherwise. With \
             implicit acknowledgement, the next poll, a commit and close all accept.",
        ),
        ShareState::Rejected => (
            Cause::RecordRejected,
            "Records are rejected although they can be processed",
            format!(
                "Share group {group} rejected {records} before {output} was acknowledged, and never delivers a rejected record again."
            ),
            "Release a record after a failure that may pass. Reject only what can never be \
             processed, and write that to a dead-letter topic first.",
        ),
        ShareState::Archived => (
            Cause::DeliveryLimit,
            "Records are archived at the delivery limit",
            format!(
                "Share group {group} archived {records} at its limit of {} deliveries, none of \
                 which was accepted, before {output} was acknowledged.",
                record.delivery_count
            ),
            "Each release, crash and expired lock uses up a delivery. Retry for longer before you \
             release a record, write it to a dead-letter topic on its last delivery, or raise \
             share.delivery.count.limit.",
        ),
        _ => return None,
    };
    let mut evidence: Vec<usize> = missing.positions().chain([record.delivered_at]).collect();
    evidence.extend(record.acknowledged_at);
    let delivered_at = history.recording.journal[record.delivered_at].at();
    match missing.attempts.last() {
        Some(last) if last.call.transactional_id.is_some() && last.batch.is_acknowledged() => {
            text += &format!(" The transaction that wrote to {} did not commit.", last.batch);
        }
        Some(last) => text += &format!(" The Produce to {} {}.", last.batch, last.call.outcome()),
        None => {}
    }
    let interruption = history.interruption_after(delivered_at);
    if let Some(interruption) = interruption.filter(|_| cause == Cause::AcceptBeforeOutput) {
        text += &format!(" After {}, the output was never written.", event(interruption));
        evidence.push(interruption.position);
    }
    text += &format!(" {}", missing.total());
    Some(Match { cause, title, text, remedy: Some(remedy), evidence })
}

fn started_at_latest(missing: &Missing<'_, '_>, source: &Source) -> Option<Match> {
    let history = missing.history;
    let first =
        history.parts(ApiKey::ShareFetch).find(|it| source.is_in(*it) && it.is_acknowledged())?;
    let calls = history.recording.journal.iter().filter_map(Call::of);
    let input =
        calls.filter(|it| !it.entry.is_from_program() && it.ended() <= first.call.started());
    input.flat_map(Call::parts).find(|it| source.is_in(*it) && it.offsets().end > source.offset)?;
    let has_earlier = |it: Delivered<'_>| {
        it.is_at(&Source { offset: it.offset, ..source.clone() }) && it.offset < source.offset
    };
    (first.call.share_config?.starts_at_latest && !delivered(history).any(has_earlier)).then(|| Match {
        cause: Cause::ResetToLatest,
        title: "The share group skips to the end of its input",
        text: format!(
            "Share group {} starts at the latest offset, and first fetched {first} after offset {} \
             was written. {}",
            first.group(),
            source.offset,
            missing.total()
        ),
        remedy: Some("Set share.auto.offset.reset=earliest on the group."),
        evidence: vec![first.call.position],
    })
}

/// `result` is a clause on what the second delivery led to.
pub(super) fn redelivered(redelivery: &Redelivery<'_>, result: &str) -> Option<Match> {
    let Redelivery { first, second } = redelivery;
    second.call.session_epoch.map(|_| Match {
        cause: Cause::ShareRedelivery,
        title: "A share group delivers records again",
        text: format!("Share group {} delivered {redelivery} again, {result}.", second.group()),
        remedy: Some(
            "A share group delivers at least once, and a transaction cannot include its \
             acknowledgements. Make the processing idempotent, or use a consumer group with transactions.",
        ),
        evidence: vec![first.call.position, second.call.position],
    })
}
