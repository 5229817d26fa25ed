//! Formats nodes, offsets and times for the lab's sentences.

use protocol::ErrorCode;

/// "1", "1 and 2" or "1, 2 and 3".
pub(crate) fn and_list(items: &[i32]) -> String {
    let items: Vec<String> = items.iter().map(i32::to_string).collect();
    match items.split_last() {
        Some((last, rest @ [_, ..])) => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

/// "broker 1" or "brokers 1 and 2".
pub(crate) fn brokers(ids: &[i32]) -> String {
    format!("{} {}", plural(ids.len(), "broker", "brokers"), and_list(ids))
}

/// "{1, 2}", in ascending order.
pub(crate) fn set(ids: &[i32]) -> String {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    format!("{{{}}}", ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", "))
}

/// "offset 3" or "offsets 3 to 5". `end` is exclusive.
pub(crate) fn offsets(from: i64, end: i64) -> String {
    match end.saturating_sub(1) {
        last if last > from => format!("offsets {from} to {last}"),
        _ => format!("offset {from}"),
    }
}

/// "1 record" or "2 records".
pub(crate) fn count(number: i64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

pub(crate) fn plural(number: usize, one: &'static str, many: &'static str) -> &'static str {
    if number == 1 { one } else { many }
}

/// Whole seconds, rounded up like a countdown, or milliseconds below one second.
pub(crate) fn duration(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{} s", ms.div_ceil(1000)) }
}

pub(crate) fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().into_iter().flat_map(char::to_uppercase).chain(chars).collect()
}

/// At most `max` characters, the last of which is an ellipsis if any were removed.
pub(crate) fn shortened(text: &str, max: usize) -> String {
    if text.chars().nth(max).is_none() {
        return text.to_owned();
    }
    text.chars().take(max - 1).chain(['…']).collect()
}

pub(crate) fn acks_name(acks: i16) -> &'static str {
    match acks {
        0 => "acks=0",
        1 => "acks=1",
        _ => "acks=all",
    }
}

pub(crate) fn error_name(code: i16) -> &'static str {
    ErrorCode::from_code(code).kafka_name()
}

/// What a produce error means for the records.
pub(crate) fn produce_error_meaning(code: i16) -> &'static str {
    match ErrorCode::from_code(code) {
        ErrorCode::NotEnoughReplicas => {
            "the ISR is smaller than min.insync.replicas, so nothing was written"
        }
        ErrorCode::NotEnoughReplicasAfterAppend => {
            "the ISR shrank below min.insync.replicas after the write, which stays in the log"
        }
        ErrorCode::RequestTimedOut => "the write was not committed in time, but may be later",
        ErrorCode::NotLeaderOrFollower => "the broker is not the leader",
        ErrorCode::NetworkException => "the connection closed, so the outcome is unknown",
        ErrorCode::KafkaStorageError => "the broker's log directory has failed",
        _ => "the write was not acknowledged",
    }
}
