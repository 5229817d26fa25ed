//! Validates a produced batch and prepares it for the append (P04, X01).
//!
//! The checks run in Kafka's order: exactly one complete format 2 batch (a partial trailing batch
//! is dropped), zstd only from Produce v7, base offset 0, size, checksum, counts, no control batch,
//! a sequence if there is a producer id, then each record.
//!
//! Deliberate difference from Kafka 4.4.0: offset deltas that are not consecutive from 0 are always
//! rejected with `INVALID_RECORD`. Kafka appends such a batch if it is uncompressed and returns
//! `UNKNOWN_SERVER_ERROR` otherwise.
//!
//! A batch for a compacted topic may decompress to at most 64 MiB, or `max.message.bytes` if that is
//! larger, because the log cleaner holds a whole batch in memory. Kafka has no such limit.
//!
//! Only the header is modified, so records are copied only if `compression.type` requires another
//! codec.

use bytes::{Bytes, BytesMut};
use thiserror::Error;

use super::builder::BuildError;
use super::compression::{Codec, ReadBuffer};
use super::error::{BatchError, RecordProblem};
use super::header::{
    BATCH_HEADER_BYTES, BatchHeader, Compression, NO_TIMESTAMP, TimestampType, at,
};
use super::recompress::recompress;
use super::view::{Batch, BatchView, Batches};
use super::walk::{ReadLimits, RecordFacts, WalkSummary};
use crate::{ErrorCode, LeaderEpoch, Offset};

/// Produce requests below this version may not carry zstd (KIP-110).
const FIRST_ZSTD_PRODUCE_VERSION: i16 = 7;
/// Limit on the listed record errors, since a batch may hold millions of records.
const MAX_LISTED_RECORD_ERRORS: usize = 1000;
/// Limit on the decompressed records of one batch for a compacted topic.
const MAX_COMPACTED_BATCH_BYTES: usize = 64 * 1024 * 1024;

/// The topic and request settings used for validation. The defaults are Kafka's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProduceRules {
    /// The version of the produce request.
    pub produce_version: i16,
    /// The leader's clock in milliseconds since 1970.
    pub now: i64,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how much older than `now` a record may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how much newer than `now` a record may be.
    pub timestamp_after_max_ms: i64,
    /// Whether `cleanup.policy` contains `compact`, so that every record needs a key.
    pub compacted: bool,
    /// `max.message.bytes`, for the whole batch as stored.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes` for each record, and a bound for all of a batch.
    pub limits: ReadLimits,
    /// `compression.type`; `None` keeps the producer's.
    pub compression: Option<Codec>,
}

impl Default for ProduceRules {
    fn default() -> Self {
        Self {
            produce_version: i16::MAX,
            now: 0,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compacted: false,
            max_message_bytes: 1_048_588,
            limits: ReadLimits::default(),
            compression: None,
        }
    }
}

/// The reason a produced batch is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClientBatchError {
    /// The batch is malformed.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The request has no complete batch.
    #[error("the request holds no whole record batch for the partition")]
    NoBatch,
    /// The request has more than one batch.
    #[error("the request holds more than one record batch for the partition")]
    SeveralBatches,
    /// Zstandard in a request of a version that does not know it.
    #[error("zstd requires Produce version {FIRST_ZSTD_PRODUCE_VERSION} or later, not {version}")]
    ZstdTooOld {
        /// The request's version.
        version: i16,
    },
    /// The base offset is not 0.
    #[error("base offset is {found}, clients must send 0")]
    BaseOffset {
        /// The header's base offset.
        found: i64,
    },
    /// The batch exceeds `max.message.bytes`, before or after recompression.
    #[error("record batch of {size_bytes} bytes is larger than the allowed {max_bytes}")]
    TooLarge {
        /// The whole batch or, if recompression was abandoned, the part written until then.
        size_bytes: usize,
        /// The topic's limit.
        max_bytes: usize,
    },
    /// The header's count is not positive, or not that of its offsets.
    #[error(
        "record count {count} must be positive and one more than last offset delta {last_offset_delta}"
    )]
    Count {
        /// The header's count.
        count: i32,
        /// The header's last offset delta.
        last_offset_delta: i32,
    },
    /// The control bit is set.
    #[error("clients may not write control records")]
    Control,
    /// A producer id without a sequence (rule X01).
    #[error("base sequence {base_sequence} with producer id {producer_id}")]
    Sequence {
        /// The header's sequence.
        base_sequence: i32,
        /// The header's producer id.
        producer_id: i64,
    },
    /// Invalid records, which fail the whole batch.
    #[error("{count} records of the batch are invalid; the first error is: {}", first_message(.errors))]
    Records {
        /// `INVALID_TIMESTAMP` if any record has a bad timestamp, otherwise `INVALID_RECORD`.
        code: ErrorCode,
        /// The first of them, by index.
        errors: Vec<RecordError>,
        /// The total number of invalid records.
        count: u64,
    },
    /// Recompression failed.
    #[error("cannot recompress the batch: {0}")]
    Recompress(BuildError),
}

/// An entry in the record errors of a Produce response (KIP-467).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// The record's index in its batch.
    pub batch_index: i32,
    /// The reason for the rejection.
    pub message: String,
}

fn first_message(errors: &[RecordError]) -> &str {
    errors.first().map_or("", |error| &error.message)
}

impl ClientBatchError {
    /// The partition's error code in the response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            ClientBatchError::Batch(error) => error.error_code(),
            ClientBatchError::ZstdTooOld { .. } => ErrorCode::UnsupportedCompressionType,
            ClientBatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            ClientBatchError::Records { code, .. } => *code,
            ClientBatchError::NoBatch
            | ClientBatchError::SeveralBatches
            | ClientBatchError::BaseOffset { .. }
            | ClientBatchError::Count { .. }
            | ClientBatchError::Control
            | ClientBatchError::Sequence { .. }
            | ClientBatchError::Recompress(_) => ErrorCode::InvalidRecord,
        }
    }

    /// The individual record errors, if any.
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            ClientBatchError::Records { errors, .. } => errors,
            _ => &[],
        }
    }
}

/// A batch ready to append. The append assigns its base offset and leader epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ValidatedBatch {
    header: BatchHeader,
    // The batch with its original header; `header` holds the modified one.
    bytes: Bytes,
    changed: bool,
    offset_delta_of_max_timestamp: i32,
    log_append_time: Option<i64>,
}

impl ValidatedBatch {
    /// The header to be stored: count, timestamps, producer and all.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Offset delta of the first record with the largest timestamp.
    pub fn offset_delta_of_max_timestamp(&self) -> i32 {
        self.offset_delta_of_max_timestamp
    }

    /// The append time for the response, or `None` if the topic uses `CreateTime`.
    pub fn log_append_time(&self) -> Option<i64> {
        self.log_append_time
    }

    /// Whether anything under the CRC differs from what the client sent.
    pub fn is_changed(&self) -> bool {
        self.changed
    }

    /// The batch with its original header, for callers that patch the header themselves.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The records as stored, without the header.
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(BATCH_HEADER_BYTES..)
    }

    /// The header's bytes for an append at `base_offset`, to be written before [`Self::payload`].
    pub fn header_bytes(
        &self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> [u8; BATCH_HEADER_BYTES] {
        let mut header = self.header;
        header.base_offset = base_offset.0;
        header.partition_leader_epoch = leader_epoch.0;
        let mut bytes = [0; BATCH_HEADER_BYTES];
        header.write(&mut bytes);
        bytes
    }

    /// The whole batch for an append at `base_offset`. Copies the records only when their buffer is
    /// shared.
    pub fn into_bytes(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Bytes {
        let header = self.header_bytes(base_offset, leader_epoch);
        let mut bytes =
            self.bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(shared.as_ref()));
        bytes[..BATCH_HEADER_BYTES].copy_from_slice(&header);
        bytes.freeze()
    }
}

/// Validates the records produced to one partition.
pub fn validate_client_batch(
    bytes: &Bytes,
    rules: &ProduceRules,
    buffer: &mut ReadBuffer,
) -> Result<ValidatedBatch, ClientBatchError> {
    let batch = single_batch(bytes, rules)?;
    check_header(&batch, rules)?;
    let compression = batch.compression()?;
    let summary = check_records(&batch.view(), rules, buffer)?;
    Ok(match rules.compression {
        Some(codec) if codec.compression != compression => {
            let max_bytes = rules.max_message_bytes;
            let batch = recompress(&batch, summary.records_bytes, codec, max_bytes, buffer)?;
            ValidatedBatch { changed: true, ..stamp(batch, rules, &summary) }
        }
        _ => stamp(batch, rules, &summary),
    })
}

/// Extracts the only batch, dropping a partial batch after it.
fn single_batch(bytes: &Bytes, rules: &ProduceRules) -> Result<Batch, ClientBatchError> {
    let mut batches = Batches::new(bytes.clone());
    let batch = batches.next().ok_or(ClientBatchError::NoBatch)??;
    if rules.produce_version < FIRST_ZSTD_PRODUCE_VERSION
        && batch.compression() == Ok(Compression::Zstd)
    {
        return Err(ClientBatchError::ZstdTooOld { version: rules.produce_version });
    }
    match batches.next() {
        None => Ok(batch),
        // Whatever its format is, it is a second one.
        Some(Ok(_) | Err(BatchError::OldMagic { .. })) => Err(ClientBatchError::SeveralBatches),
        Some(Err(error)) => Err(error.into()),
    }
}

fn check_header(batch: &Batch, rules: &ProduceRules) -> Result<(), ClientBatchError> {
    let header: &BatchHeader = batch;
    if header.base_offset != 0 {
        return Err(ClientBatchError::BaseOffset { found: header.base_offset });
    }
    let (size_bytes, max_bytes) = (header.size_in_bytes(), rules.max_message_bytes);
    if size_bytes > max_bytes {
        return Err(ClientBatchError::TooLarge { size_bytes, max_bytes });
    }
    batch.view().check_crc()?;
    let (count, last_offset_delta) = (header.count, header.last_offset_delta);
    if count <= 0 || i64::from(last_offset_delta) + 1 != i64::from(count) {
        return Err(ClientBatchError::Count { count, last_offset_delta });
    }
    if header.is_control() {
        return Err(ClientBatchError::Control);
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(ClientBatchError::Sequence {
            base_sequence: header.base_sequence,
            producer_id: header.producer_id,
        });
    }
    Ok(())
}

/// Checks each record's structure, offset delta, key and timestamp in one pass.
fn check_records(
    batch: &BatchView<'_>,
    rules: &ProduceRules,
    buffer: &mut ReadBuffer,
) -> Result<WalkSummary, ClientBatchError> {
    let batch_type = batch.timestamp_type();
    let (mut errors, mut count, mut code) = (Vec::new(), 0u64, ErrorCode::InvalidRecord);
    let mut limits = rules.limits;
    if rules.compacted {
        let max_bytes = MAX_COMPACTED_BATCH_BYTES.max(rules.max_message_bytes);
        limits.batch_bytes = limits.batch_bytes.min(max_bytes);
    }
    let summary = batch.walk(buffer, limits, |record| {
        if record.offset_delta != record.index {
            let (found, expected) = (record.offset_delta, record.index);
            return Err(RecordProblem::OffsetDelta { found, expected });
        }
        if let Some((record_code, message)) = record_error(&record, batch_type, rules) {
            count += 1;
            if record_code == ErrorCode::InvalidTimestamp {
                code = record_code;
            }
            if errors.len() < MAX_LISTED_RECORD_ERRORS {
                errors.push(RecordError { batch_index: record.index, message });
            }
        }
        Ok(())
    })?;
    if count == 0 { Ok(summary) } else { Err(ClientBatchError::Records { code, errors, count }) }
}

/// Returns a record's error, if any. A missing key takes precedence over a bad timestamp.
#[inline]
fn record_error(
    record: &RecordFacts,
    batch_type: TimestampType,
    rules: &ProduceRules,
) -> Option<(ErrorCode, String)> {
    if rules.compacted && !record.has_key {
        let message = "a compacted topic does not accept records without a key".to_owned();
        return Some((ErrorCode::InvalidRecord, message));
    }
    let timestamp = record.timestamp;
    if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        let age = i128::from(rules.now) - i128::from(timestamp);
        let (before, after) = (rules.timestamp_before_max_ms, rules.timestamp_after_max_ms);
        if age <= i128::from(before) && -age <= i128::from(after) {
            return None;
        }
        let (earliest, latest) =
            (rules.now.saturating_sub(before), rules.now.saturating_add(after));
        let message = format!("timestamp {timestamp} is not between {earliest} and {latest}");
        Some((ErrorCode::InvalidTimestamp, message))
    } else if batch_type == TimestampType::LogAppendTime {
        let message = "producers may not set the log-append-time attribute".to_owned();
        Some((ErrorCode::InvalidTimestamp, message))
    } else {
        None
    }
}

/// Corrects timestamp type and max timestamp, and the CRC with them.
fn stamp(batch: Batch, rules: &ProduceRules, summary: &WalkSummary) -> ValidatedBatch {
    let mut header: BatchHeader = *batch;
    let log_append_time = append_time(rules);
    header.max_timestamp = log_append_time.unwrap_or(summary.max_timestamp);
    header.attributes = header.attributes.with_timestamp_type(rules.timestamp_type);
    let changed = header != *batch;
    let bytes = batch.into_bytes();
    if changed {
        let mut fixed = [0; BATCH_HEADER_BYTES];
        header.write(&mut fixed);
        let crc = crc32c::crc32c(&fixed[at::ATTRIBUTES..]);
        header.crc = crc32c::crc32c_append(crc, &bytes[BATCH_HEADER_BYTES..]);
    }
    let offset_delta_of_max_timestamp = max_timestamp_delta(rules, summary);
    ValidatedBatch { header, bytes, changed, offset_delta_of_max_timestamp, log_append_time }
}

fn append_time(rules: &ProduceRules) -> Option<i64> {
    (rules.timestamp_type == TimestampType::LogAppendTime).then_some(rules.now)
}

fn max_timestamp_delta(rules: &ProduceRules, summary: &WalkSummary) -> i32 {
    match rules.timestamp_type {
        TimestampType::CreateTime => summary.offset_delta_of_max_timestamp,
        // All records of the batch have the append time; the first of them stands for it.
        TimestampType::LogAppendTime => 0,
    }
}
