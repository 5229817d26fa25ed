//! The checks on whether a client keeps to the protocol. A broker enforces none of this.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use testkit::model::internal::{Call, ClientHistory, Group, Member, Part, Silence, program_calls};
use testkit::model::journal::Entry;

use super::{Life, Sign};

const LIBRARY: &str = "Unless the program does this itself, it is a bug in the client library.";
/// One fetch can be on its way while a partition is revoked, so this many must follow.
const STALE_FETCHES: usize = 2;

fn sign(title: &'static str, text: String, calls: &[Call<'_>]) -> Option<Sign> {
    let (at, evidence) = (calls.last()?.ended(), calls.iter().map(|call| call.position).collect());
    Some(Sign { at, title, text, remedy: LIBRARY, evidence })
}

fn is_commit(part: &Part<'_>) -> bool {
    part.call.is_commit() && part.partition.applied
}

/// The members that the sender of a fetch may be, with their groups.
fn members<'h>(history: &'h ClientHistory, call: Call<'_>) -> Vec<(&'h Group, &'h Member)> {
    let groups = history.groups().values().filter(|group| !group.is_share);
    let all = groups.flat_map(|group| group.members.values().map(move |member| (group, member)));
    let Entry { client_id, sender, .. } = call.entry;
    let is_sender = |(_, member): &(&Group, &Member)| {
        Some(&member.client_id) == client_id.as_ref() && member.instance == sender.instance
    };
    all.filter(is_sender).collect()
}

/// Whether a member knew, before it sent this part, that the partition is not its own. Under a
/// cooperative protocol, it may use one that it is to give up until another member has got that.
fn has_given_up(group: &Group, member: &Member, part: Part<'_>) -> bool {
    let is_settled =
        |member: &Member| member.is_current && member.assigned_at < part.call.started();
    let has_successor =
        group.members.values().any(|other| is_settled(other) && other.owns(&part.id()));
    has_successor && is_settled(member) && member.assignment.is_some() && !member.owns(&part.id())
}

pub(super) fn revoked_partition(life: &Life<'_>) -> Option<Sign> {
    let mut stale_fetches: BTreeMap<_, usize> = BTreeMap::new();
    life.replay(|history, call| {
        let is_stale = |part: &Part<'_>| {
            if is_commit(part) {
                let group = history.groups().get(part.group());
                let member = group.and_then(|group| group.members.get(call.member.as_ref()?));
                return group
                    .zip(member)
                    .is_some_and(|(group, member)| has_given_up(group, member, *part));
            } else if call.api != ApiKey::Fetch || part.offsets().is_empty() {
                return false;
            }
            let mut members = members(history, call);
            members.retain(|(group, _)| group.topics.contains(&part.partition.topic));
            let is_stale = !members.is_empty()
                && members.iter().all(|(group, member)| has_given_up(group, member, *part));
            let fetches = stale_fetches.entry(part.id()).or_default();
            *fetches = if is_stale { *fetches + 1 } else { 0 };
            *fetches >= STALE_FETCHES
        };
        let part = call.parts().find(is_stale)?;
        let verb = if is_commit(&part) { "committed an offset of" } else { "went on fetching" };
        let text = format!("{verb} {part}, which it had given up and another member had received.");
        sign("The consumer uses a partition that it has given up", text, &[call])
    })
}

pub(super) fn commit_ahead(life: &Life<'_>) -> Option<Sign> {
    let (mut ends, mut fetched) = (BTreeMap::new(), BTreeSet::new());
    for part in program_calls(&life.recording.journal).flat_map(Call::parts) {
        let Part { call, partition } = part;
        let end: &mut i64 = ends.entry(part.id()).or_default();
        if matches!(call.api, ApiKey::Fetch | ApiKey::OffsetFetch | ApiKey::ListOffsets) {
            let delivered = partition.end_offset.filter(|_| part.is_acknowledged());
            *end = (*end).max(delivered.unwrap_or(part.offset()));
            fetched.extend((call.api == ApiKey::Fetch).then(|| part.id()));
        } else if is_commit(&part)
            && part.offset() > *end
            && fetched.contains(&part.id())
            && life.owns(call.entry)
        {
            let text = format!(
                "committed offset {} of {part}, although it had been sent only the records below \
                 offset {end}. The group would skip those in between.",
                part.offset()
            );
            return sign("The consumer commits beyond what it was sent", text, &[call]);
        }
    }
    None
}

/// A jump right after an assignment may be the program's own seek, so it must follow a failure.
pub(super) fn offset_reset(life: &Life<'_>) -> Option<Sign> {
    let (mut failure, mut out_of_range) = (None, BTreeMap::new());
    let (mut lookups, mut positions) = (BTreeMap::new(), BTreeMap::new());
    life.replay(|history, call| {
        failure = failure.filter(|_| call.assignment.is_none());
        failure = life.recording.is_new_failure(call).then_some(call).or(failure);
        for part in call.parts() {
            let (id, offset) = (part.id(), part.offset());
            if part.error() == Some(ErrorCode::OffsetOutOfRange) {
                out_of_range.insert(id, offset);
            } else if call.api == ApiKey::ListOffsets && part.is_acknowledged() {
                let owner = members(history, call).into_iter().find(|(_, member)| member.owns(&id));
                let committed = owner.and_then(|(group, _)| group.offsets.get(&id).copied());
                lookups.extend(failure.zip(committed).map(|known| ((id, offset), (call, known))));
            } else if call.api == ApiKey::Fetch && part.is_acknowledged() && offset >= 0 {
                let last = positions.insert(id.clone(), offset..=part.offsets().end.max(offset));
                let lookup = lookups.remove(&(id.clone(), offset));
                lookups.retain(|(other, _), (lookup, _)| {
                    *other != id || lookup.ended() > call.started()
                });
                let Some((lookup, (failure, committed))) = lookup else { continue };
                // Every client resets a position that a truncation has removed.
                let rejected = out_of_range.get(&id).copied();
                let is_valid = match offset < committed {
                    true => part.partition.high_watermark >= rejected.max(Some(committed)),
                    false => offset > committed && rejected.is_none(),
                };
                if is_valid && !last.is_some_and(|last| last.contains(&offset)) {
                    let text = format!(
                        "reset its position in {part} to offset {offset}, although its committed \
                         offset {committed} was valid. Before that, its {} {}.",
                        failure.api.name(),
                        failure.outcome()
                    );
                    return sign(
                        "The consumer resets a valid offset",
                        text,
                        &[failure, lookup, call],
                    );
                }
            }
        }
        None
    })
}

/// The sequence of a batch that was rejected is free again.
pub(super) fn reused_sequence(life: &Life<'_>) -> Option<Sign> {
    let mut appended: BTreeMap<_, Part<'_>> = BTreeMap::new();
    for batch @ Part { call, partition } in life.parts() {
        let Some(sequence) = partition.sequence else { continue };
        let key = (call.producer_id, call.producer_epoch, batch.id(), sequence);
        let differs = |earlier: &&Part<'_>| {
            let mut pairs = earlier.partition.records.iter().zip(&partition.records);
            earlier.partition.record_count != partition.record_count || pairs.any(|(a, b)| a != b)
        };
        if let Some(earlier) = appended.get(&key).filter(differs) {
            let text = format!(
                "sent other records to {batch} with sequence {sequence} than in a Produce that was \
                 appended, and {}. A broker drops such a batch as a duplicate, or rejects it.",
                earlier.call.outcome()
            );
            return sign("The producer reuses a sequence number", text, &[earlier.call, call]);
        }
        appended.extend(partition.applied.then_some((key, batch)));
    }
    None
}

pub(super) fn missing_heartbeats(life: &Life<'_>) -> Option<Sign> {
    let stop = life.stopped_at().unwrap_or(Duration::MAX);
    let calls = life.calls.iter().copied().filter(|call| call.started() < stop);
    let Silence { group, contact, fetch, limit, exceeded_at } =
        Silence::of(calls, life.was_frozen())?;
    let text = format!(
        "went on fetching for more than {} s after its last heartbeat, and did not leave group {group}.",
        limit.as_secs(),
    );
    let sign = sign("The consumer stops its heartbeats", text, &[contact, fetch]);
    sign.map(|sign| Sign { at: exceeded_at, ..sign })
}
