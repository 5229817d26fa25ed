//! The words for requests and errors. Text that a client chose is quoted and shortened.

use protocol::ApiKey;

use crate::journal::history::{Call, error_named};
use crate::journal::{Applied, CoordinatorKind, Data, Delivery, Event, Partition};
use crate::text::{count, quote};

/// Further partitions or values are only counted.
const MAX_LISTED: usize = 3;

pub(super) fn duration(us: u64) -> String {
    match us / 1_000_000 {
        0..10 => format!("{:.1} s", us as f64 / 1e6),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

/// "a", "a and b" or "a, b, c and 2 more".
pub(super) fn listed(items: impl Iterator<Item = String>, total: usize) -> String {
    let mut shown: Vec<String> = items.take(MAX_LISTED).collect();
    if total > shown.len() {
        shown.push(format!("{} more", total - shown.len()));
    }
    match shown.split_last() {
        Some((last, rest @ [_, ..])) => format!("{} and {last}", rest.join(", ")),
        _ => shown.concat(),
    }
}

pub(super) fn name(partition: &Partition) -> String {
    format!("{}-{}", quote(&partition.topic), partition.partition)
}

/// "offset 3" or "offsets 3 to 5". `end` is exclusive.
pub(super) fn offsets(from: i64, end: Option<i64>) -> String {
    match end.map(|end| end.saturating_sub(1)) {
        Some(last) if last > from => format!("offsets {from} to {last}"),
        _ => format!("offset {from}"),
    }
}

/// A value in double quotes, or in single quotes if it contains double ones, as JSON does.
fn value(data: &Data) -> String {
    let text = data.to_string();
    match text.strip_prefix('"').and_then(|rest| rest.rsplit_once('"')) {
        Some((inner, ellipsis)) if inner.contains('"') => {
            format!("'{}'{ellipsis}", inner.replace("\\\"", "\""))
        }
        _ => text,
    }
}

/// The values of a small batch, or the number of its records.
pub(super) fn records(batch: &Partition) -> String {
    let values = batch.records.iter().filter_map(|record| record.value.as_ref());
    match batch.record_count {
        0 => "a batch".to_owned(),
        total if total <= MAX_LISTED && values.clone().count() == total => {
            listed(values.map(value), total)
        }
        total => count(total, "record"),
    }
}

pub(super) fn group(request: Call<'_>) -> String {
    format!("group {}", quote(request.group.as_deref().unwrap_or_default()))
}

/// "offset 4 of orders-0", for each partition that has an offset and no error.
pub(super) fn positions(request: Call<'_>) -> Option<String> {
    let stored = request.partitions.iter().filter(|it| it.error.is_none());
    let stored = stored.filter_map(|it| Some((it.offset.filter(|offset| *offset >= 0)?, it)));
    let total = stored.clone().count();
    let phrases = stored.map(|(offset, it)| format!("offset {offset} of {}", name(it)));
    (total > 0).then(|| listed(phrases, total))
}

pub(super) fn assignment(request: Call<'_>) -> String {
    let assigned = || request.assignment.iter().flatten();
    let total: usize = assigned().map(|it| it.partitions.len()).sum();
    let names = assigned().flat_map(|it| {
        it.partitions.iter().map(move |index| format!("{}-{index}", quote(&it.topic)))
    });
    let names = if total == 0 { "no partitions".to_owned() } else { listed(names, total) };
    let counter = if request.api == ApiKey::SyncGroup { "generation" } else { "member epoch" };
    let generation = request.generation.map(|it| format!(" ({counter} {it})"));
    format!("Was assigned {names} in {}{}", group(request), generation.unwrap_or_default())
}

/// "Produce to orders-0" or "EndTxn (commit)".
pub(super) fn subject(request: Call<'_>) -> String {
    let api = request.api.name().to_owned();
    let has_error = |it: &Partition| it.error.is_some() || it.acknowledge_error.is_some();
    let has_errors = request.partitions.iter().any(has_error);
    let named = request.partitions.iter().filter(|it| has_error(it) || !has_errors);
    let names = listed(named.clone().map(name), named.clone().count());
    match (request.api, request.commit) {
        (ApiKey::Produce, _) if !names.is_empty() => format!("{api} to {names}"),
        (ApiKey::ShareFetch, _) if has_errors && named.clone().all(|it| it.error.is_none()) => {
            format!("Acknowledging records of {names} in a {api}")
        }
        (ApiKey::Fetch | ApiKey::ShareFetch, _) if !names.is_empty() => {
            format!("{api} from {names}")
        }
        (ApiKey::ShareAcknowledge, _) if !names.is_empty() => format!("{api} for {names}"),
        (_, Some(true)) => format!("{api} (commit)"),
        (_, Some(false)) => format!("{api} (abort)"),
        _ if request.group.is_some() => format!("{api} for {}", group(request)),
        _ => api,
    }
}

/// Why the client is waiting after a failed request.
pub(super) fn cause(request: Call<'_>) -> String {
    match request.errors.first().filter(|_| request.delivery == Delivery::Delivered) {
        Some(error) => format!("{} failed with {}", subject(request), quote(error)),
        None => format!("{} got no response", subject(request)),
    }
}

pub(super) fn failure(request: Call<'_>) -> String {
    let (cause, broker) = (cause(request), request.broker());
    let mut text = match request.delivery {
        Delivery::Closed => format!("{cause}: {broker} closed the connection"),
        Delivery::BrokerStopped => format!("{cause}: {broker} stopped"),
        Delivery::ClientGone => format!("{cause}: the client disconnected from {broker} first"),
        _ => match request.errors.first().and_then(|error| meaning(error)) {
            Some(meaning) => format!("{cause} on {broker}: {meaning}"),
            None => format!("{cause} on {broker}"),
        },
    };
    text += &injected(request);
    let was_applied = request
        .partitions
        .iter()
        .any(|it| it.applied && (!request.acknowledged(it) || it.acknowledge_error.is_some()));
    match request.api {
        ApiKey::Produce if was_applied => text += ". The broker had appended the records",
        ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit if was_applied => {
            text += ". The offsets were stored"
        }
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge if was_applied => {
            text += ". The acknowledgements were applied"
        }
        ApiKey::EndTxn if request.applied == Applied::Yes => text += ". It took effect",
        _ => {}
    }
    text
}

/// " (injected fault: delay)", or nothing.
pub(super) fn injected(request: Call<'_>) -> String {
    let fault = request.faults.last();
    fault.map(|it| format!(" (injected fault: {})", quote(&it.action))).unwrap_or_default()
}

fn meaning(error: &str) -> Option<&'static str> {
    use protocol::ErrorCode::*;
    Some(match error_named(error)? {
        NotLeaderOrFollower => "it is not the leader",
        FencedLeaderEpoch => "the client's leader epoch is out of date",
        NotEnoughReplicas | NotEnoughReplicasAfterAppend => {
            "the ISR is smaller than min.insync.replicas"
        }
        RequestTimedOut | NetworkException => "the outcome is unknown",
        NotCoordinator => "it is not the coordinator",
        OffsetOutOfRange => "the log does not have that offset",
        UnknownMemberId => "the client is no longer a member of the group",
        IllegalGeneration | FencedMemberEpoch | StaleMemberEpoch => {
            "the group has rebalanced since"
        }
        ProducerFenced | InvalidProducerEpoch => "the producer's epoch is out of date",
        OutOfOrderSequenceNumber => "an earlier batch is missing",
        InvalidRecordState => "the client no longer holds these records",
        ShareSessionNotFound => "the broker does not have the client's share session",
        _ => return Option::None,
    })
}

/// The sentence for a step or a coordinator's move.
pub(super) fn of_event(event: &Event) -> String {
    match event {
        Event::CoordinatorMoved { kind, key, from, to } => {
            let noun = if *kind == CoordinatorKind::Group { "group" } else { "transactional id" };
            format!("The coordinator of {noun} {} moved from broker {from} to {to}", quote(key))
        }
        _ => event.to_string().replacen("step", "Step", 1),
    }
}
