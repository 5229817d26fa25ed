//! Describes a message in a few words, and field by field.

use super::types::{ArrowState, Tone};
use crate::recording::messages::{Api, Endpoint, Fetched, Message, Part};
use crate::text::{acks_name, capitalized, count, error_name, offsets, set};

pub(super) fn api_name(api: Api) -> &'static str {
    match api {
        Api::Produce => "Produce",
        Api::Fetch => "Fetch",
        Api::AlterPartition => "AlterPartition",
        Api::BrokerHeartbeat => "BrokerHeartbeat",
        Api::Metadata => "Metadata",
        Api::EndTxn => "EndTxn",
        Api::WriteTxnMarkers => "WriteTxnMarkers",
        Api::JoinGroup => "JoinGroup",
        Api::OffsetCommit => "OffsetCommit",
    }
}

fn error_of(part: &Part) -> Option<i16> {
    let code = match part {
        Part::ProduceResponse { error, .. } | Part::FetchResponse(Fetched { error, .. }) => *error,
        Part::JoinResponse { error, .. } => *error,
        Part::AlterPartition { error, .. } | Part::OffsetCommit { error, .. } => (*error)?,
        _ => 0,
    };
    Some(code).filter(|code| *code != 0)
}

/// How many partitions a fetch of the lab's own consumer lists, if that is all there is to see.
fn listed_partitions(message: &Message, part: Option<&Part>) -> Option<usize> {
    let (fetch, is_response) = (message.fetch?, message.is_response);
    let reader = if is_response { &message.to } else { &message.from };
    let listed = if is_response { fetch.returned_partitions } else { fetch.listed_partitions };
    let has_records = matches!(part, Some(Part::FetchResponse(Fetched { records: Some(_), .. })));
    let is_own = matches!(reader, Endpoint::Client(client) if client.is_own());
    (is_own && listed != 1 && !has_records).then_some(listed)
}

pub(super) fn label(message: &Message, part: Option<&Part>) -> String {
    if let Some(failure) = message.failure.or(part.and_then(error_of).map(error_name)) {
        return failure.to_owned();
    }
    if let Some(listed) = listed_partitions(message, part) {
        let kind = if message.is_response { "Response" } else { "Fetch" };
        return format!("{kind} lists {}", count(listed as i64, "partition"));
    }
    match part {
        Some(Part::ProduceRequest { acks: Some(acks), sequence, .. }) => {
            let sequence = sequence.map_or(String::new(), |it| format!(" #{it}"));
            format!("Produce{sequence}, {}", acks_name(*acks))
        }
        Some(Part::ProduceResponse { acks: Some(0), .. }) => "No response (acks=0)".to_owned(),
        Some(Part::ProduceResponse { written: Some((from, end)), .. }) => {
            format!("Ack {}", offsets(*from, *end))
        }
        // The epoch matters while the follower's last record is from an earlier leader.
        Some(Part::FetchRequest { offset, last_epoch: Some(last @ 0..), leader_epoch })
            if *leader_epoch != Some(*last) =>
        {
            format!("Fetch from offset {offset}, last epoch {last}")
        }
        Some(Part::FetchRequest { offset, .. }) => format!("Fetch from offset {offset}"),
        Some(Part::FetchResponse(fetched)) => {
            match (fetched.diverging, fetched.records, fetched.high_watermark) {
                (Some((epoch, end)), ..) => format!("Diverged: epoch {epoch} ends at {end}"),
                (_, Some((from, end)), _) => capitalized(&offsets(from, end)),
                (.., Some(high_watermark)) => format!("No records, HW {high_watermark}"),
                _ => "No records".to_owned(),
            }
        }
        Some(Part::AlterPartition { isr, error: None }) => format!("Propose ISR {}", set(isr)),
        Some(Part::AlterPartition { isr, .. }) => format!("ISR {} confirmed", set(isr)),
        Some(Part::JoinRequest) => "Join the group".to_owned(),
        Some(Part::JoinResponse { generation, .. }) => format!("Joined generation {generation}"),
        Some(Part::OffsetCommit { offset, error: None, generation }) => match generation {
            0.. => format!("Commit offset {offset}, generation {generation}"),
            _ => format!("Commit offset {offset}"),
        },
        Some(Part::OffsetCommit { offset, .. }) => format!("Offset {offset} saved"),
        _ => match (message.api, message.is_response) {
            (Api::Fetch, false) => "Fetch, same offset",
            (Api::Fetch, true) => "Nothing new",
            (Api::Metadata, _) => "Metadata update",
            (Api::BrokerHeartbeat, _) => "Heartbeat",
            (Api::EndTxn, false) => "End transaction",
            (Api::WriteTxnMarkers, false) => "Write markers",
            (_, true) => "Done",
            (api, false) => api_name(api),
        }
        .to_owned(),
    }
}

pub(super) fn tone(message: &Message, part: Option<&Part>, state: ArrowState) -> Tone {
    let has_failed = message.failure.is_some() || part.and_then(error_of).is_some();
    match (state, part) {
        _ if has_failed || state == ArrowState::Dropped => Tone::Danger,
        (ArrowState::Held, _)
        | (ArrowState::Parked, Some(Part::ProduceRequest { .. }))
        | (_, Some(Part::FetchResponse(Fetched { diverging: Some(_), .. }))) => Tone::Waiting,
        (_, Some(Part::ProduceResponse { .. })) => Tone::Ok,
        _ => Tone::Info,
    }
}

pub(super) fn fields(message: &Message, part: Option<&Part>) -> Vec<(&'static str, String)> {
    let mut fields = Vec::new();
    let mut add =
        |name: &'static str, value: Option<String>| fields.extend(value.map(|it| (name, it)));
    let number = |value: Option<i64>| value.filter(|value| *value >= 0).map(|it| it.to_string());
    let range = |range: Option<(i64, i64)>| range.map(|(from, end)| offsets(from, end));
    add("error", message.failure.or(part.and_then(error_of).map(error_name)).map(String::from));
    match part {
        Some(Part::ProduceRequest { acks, records, sequence }) => {
            add("acks", acks.map(|acks| acks_name(acks).trim_start_matches("acks=").to_owned()));
            add("records", number(*records));
            add("sequence", number(sequence.map(i64::from)));
        }
        Some(Part::ProduceResponse { written, .. }) => add("records", range(*written)),
        Some(Part::FetchRequest { offset, last_epoch, leader_epoch }) => {
            add("fetch offset", number(Some(*offset)));
            add("last fetched epoch", number(last_epoch.map(i64::from)));
            add("current leader epoch", number(leader_epoch.map(i64::from)));
        }
        Some(Part::FetchResponse(fetched)) => {
            add("records", range(fetched.records));
            add("high watermark", number(fetched.high_watermark));
            add("last stable offset", number(fetched.last_stable));
            add(
                "diverging epoch",
                fetched.diverging.map(|(epoch, end)| format!("{epoch}, ends at {end}")),
            );
        }
        Some(Part::AlterPartition { isr, .. }) => add("ISR", Some(set(isr))),
        Some(Part::JoinResponse { generation, .. }) => {
            add("generation", number(Some((*generation).into())));
        }
        Some(Part::OffsetCommit { offset, generation, .. }) => {
            add("offset", number(Some(*offset)));
            add("generation", number(Some((*generation).into())));
        }
        Some(Part::JoinRequest) | None => {}
    }
    match message.fetch {
        Some(fetch) if message.is_response => {
            add("returned", Some(count(fetch.returned_partitions as i64, "partition")));
            add("completed because", fetch.completion.map(|reason| reason.text().to_owned()));
        }
        Some(fetch) => {
            let session = match (fetch.session_id, fetch.session_epoch) {
                (_, 0) => "new".to_owned(),
                (0, _) | (_, -1) => "none".to_owned(),
                (id, epoch) => format!("{id}, epoch {epoch}"),
            };
            add("session", Some(session));
            add("listed", Some(count(fetch.listed_partitions as i64, "partition")));
            add("min bytes", number(Some(fetch.min_bytes.into())));
            add("max wait", Some(format!("{} ms", fetch.max_wait_ms)));
            add("isolation", fetch.read_committed.then(|| "read_committed".to_owned()));
        }
        None => {}
    }
    fields
}
