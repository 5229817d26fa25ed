//! Finds the key, headers and value of one record, as `lab/web/api.d.ts` declares them.
//!
//! A record is identified by its topic's generation, its offset and its leader epoch. The offset
//! alone is not enough: after a truncation, another record can have it.

use std::fmt::Write;

use broker::core::details::RecordContents;
use broker::core::journal::Data;
use parking_lot::Mutex;
use serde::Serialize;

use crate::LiveCluster;
use crate::error::{Error, Result};
use crate::recording::Recording;
use crate::request::{Request, required};

const NO_EPOCH: &str = "The leader epoch of this record is not known, so it may be confused with \
    another record at the same offset.";
const NOT_RECORDED: &str = "The contents of this record are not in the recording, which leaves \
    out internal topics and the oldest records.";
const TOPIC_DELETED: &str = "The topic has been deleted, and this record with it.";
const NOT_IN_A_LOG: &str = "No running broker has this record now. It was truncated, compacted or \
    deleted, or its replicas are unavailable.";

#[derive(Debug, Default, Serialize)]
pub(crate) struct RecordDetail {
    contents: Option<Contents>,
    unavailable: Option<&'static str>,
    excerpt: Option<String>,
}

#[derive(Debug, Serialize)]
struct Contents {
    /// This and the producer id are text, because JavaScript would round 64 bits.
    timestamp_ms: Option<String>,
    timestamp_type: &'static str,
    compression: String,
    producer_id: Option<String>,
    producer_epoch: Option<i16>,
    sequence: Option<i32>,
    control: bool,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(Bytes, Option<Bytes>)>,
    header_count: usize,
}

#[derive(Debug, Serialize)]
struct Bytes {
    encoding: &'static str,
    data: String,
    shown_bytes: usize,
    size_bytes: usize,
}

/// The simulator records each record as it is appended. A live `cluster` is read on demand.
pub(crate) fn find(
    recording: &Mutex<Recording>,
    cluster: Option<&mut dyn LiveCluster>,
    request: &Request,
) -> Result<RecordDetail> {
    let (offset, recording) = (required(request.offset, "offset")?, recording.lock());
    let (at_us, name) = (recording.clamp(request.cursor_us()?), request.view.partition.as_deref());
    let history = recording.select(name, at_us).map(|index| &recording.partitions[index]);
    let history = history.filter(|it| name.is_none_or(|name| it.name.to_string() == name));
    let history = history.ok_or_else(|| Error::invalid("The partition does not exist then."))?;
    let Some(epoch) = request.epoch else { return Ok(RecordDetail::without(NO_EPOCH, None)) };
    let generation = history.decided.at(at_us).map_or(0, |decided| decided.generation);
    let known = history.records.get(&(generation, offset, epoch));
    if let Some(contents) = known.and_then(|record| record.contents.as_deref()) {
        return Ok(RecordDetail::of(contents));
    }
    let excerpt = known.and_then(|record| record.value.clone());
    let Some(cluster) = cluster else { return Ok(RecordDetail::without(NOT_RECORDED, excerpt)) };
    if history.decided.last().is_none_or(|now| now.generation != generation) {
        return Ok(RecordDetail::without(TOPIC_DELETED, excerpt));
    }
    let partition = history.name.clone();
    drop(recording);
    let copies = cluster.read_record(&partition, offset);
    let found = copies.iter().find(|copy| (copy.offset, copy.epoch) == (offset, epoch));
    Ok(found.map_or_else(|| RecordDetail::without(NOT_IN_A_LOG, excerpt), RecordDetail::of))
}

impl RecordDetail {
    fn without(reason: &'static str, excerpt: Option<String>) -> Self {
        Self { contents: None, unavailable: Some(reason), excerpt }
    }

    fn of(record: &RecordContents) -> Self {
        let has_producer = record.producer_id >= 0;
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| (Bytes::of(name), value.as_ref().map(Bytes::of)));
        let contents = Contents {
            timestamp_ms: (record.timestamp_ms != -1).then(|| record.timestamp_ms.to_string()),
            timestamp_type: if record.is_append_time { "LogAppendTime" } else { "CreateTime" },
            compression: record.compression.clone(),
            producer_id: has_producer.then(|| record.producer_id.to_string()),
            producer_epoch: has_producer.then_some(record.producer_epoch),
            sequence: (record.sequence >= 0).then_some(record.sequence),
            control: record.is_control,
            key: record.key.as_ref().map(Bytes::of),
            value: record.value.as_ref().map(Bytes::of),
            headers: headers.collect(),
            header_count: record.header_count,
        };
        Self { contents: Some(contents), ..Self::default() }
    }
}

impl Bytes {
    /// Text is UTF-8 without control characters, other than tabs and line breaks.
    fn of(data: &Data) -> Self {
        let (bytes, size_bytes) = (data.bytes(), data.size());
        let text = match str::from_utf8(bytes) {
            // The size limit has split the last character.
            Err(error) if error.error_len().is_none() && !data.is_whole() => {
                str::from_utf8(&bytes[..error.valid_up_to()]).ok()
            }
            decoded => decoded.ok(),
        };
        let is_binary = |it: char| it.is_control() && !matches!(it, '\t' | '\n' | '\r');
        if let Some(text) = text.filter(|text| !text.contains(is_binary)) {
            let (data, shown_bytes) = (text.to_owned(), text.len());
            return Self { encoding: "text", data, shown_bytes, size_bytes };
        }
        let mut data = String::new();
        for byte in bytes {
            let _ = write!(data, "{}{byte:02x}", if data.is_empty() { "" } else { " " });
        }
        Self { encoding: "hex", data, shown_bytes: bytes.len(), size_bytes }
    }
}
