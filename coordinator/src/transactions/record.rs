//! Encoding and decoding of `__transaction_state` records.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::messages::transaction_log_value::PartitionsSchema;
use protocol::messages::{TransactionLogKey, TransactionLogValue};
use protocol::{ProducerEpoch, ProducerId};

use super::transaction::{Transaction, TransactionState};
use crate::record::{RecordError, decode_value, prefixed, split};

/// The only known record type.
const KEY_NUMBER: i16 = 0;
/// The version that has the fields of KIP-890.
const VALUE_VERSION: i16 = 1;
/// The first transaction version that bumps the epoch after every transaction.
pub(super) const EPOCH_BUMP_VERSION: i16 = 2;

/// Encodes a record, or a tombstone if `transaction` is `None`.
///
/// # Errors
/// If a string is too long to encode.
pub(super) fn encode(
    id: &str,
    transaction: Option<&Transaction>,
) -> Result<(Bytes, Option<Bytes>), RecordError> {
    let key = TransactionLogKey { transactional_id: id.to_owned() };
    let key = prefixed(KEY_NUMBER, &key, 0)?;
    let value = transaction.map(|found| prefixed(VALUE_VERSION, &value_of(found), VALUE_VERSION));
    Ok((key, value.transpose()?))
}

fn value_of(transaction: &Transaction) -> TransactionLogValue {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &transaction.partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topics = topics.into_iter().map(|(topic, partition_ids)| PartitionsSchema {
        topic: topic.to_owned(),
        partition_ids,
        ..PartitionsSchema::default()
    });
    TransactionLogValue {
        producer_id: transaction.producer_id.get(),
        previous_producer_id: transaction.previous_producer_id.get(),
        next_producer_id: transaction.next_producer_id.get(),
        producer_epoch: transaction.producer_epoch.get(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.to_i8(),
        transaction_partitions: (transaction.state != TransactionState::Empty)
            .then(|| topics.collect()),
        transaction_last_update_timestamp_ms: transaction.last_update_ms,
        transaction_start_timestamp_ms: transaction.start_ms,
        client_transaction_version: if transaction.raises_epoch { EPOCH_BUMP_VERSION } else { 0 },
        ..TransactionLogValue::default()
    }
}

/// Decodes a transactional id and its state (`None` for a tombstone). Returns `None` for unknown
/// record types.
///
/// # Errors
/// If the record is malformed.
pub(super) fn decode(
    key: Bytes,
    value: Option<Bytes>,
) -> Result<Option<(String, Option<Transaction>)>, RecordError> {
    let (number, key) = split(key)?;
    if number != KEY_NUMBER {
        return Ok(None);
    }
    let key: TransactionLogKey = protocol::Message::from_bytes(key, 0)?;
    let Some(value) = value else {
        return Ok(Some((key.transactional_id, None)));
    };
    let value: TransactionLogValue = decode_value(value)?;
    let state = TransactionState::from_i8(value.transaction_status)
        .ok_or(RecordError::UnknownState(value.transaction_status))?;
    let partitions = value.transaction_partitions.unwrap_or_default().into_iter();
    let partitions: BTreeSet<_> = partitions
        .flat_map(|topic| topic.partition_ids.into_iter().map(move |at| (topic.topic.clone(), at)))
        .collect();
    let transaction = Transaction {
        producer_id: ProducerId(value.producer_id),
        previous_producer_id: ProducerId(value.previous_producer_id),
        next_producer_id: ProducerId(value.next_producer_id),
        producer_epoch: ProducerEpoch(value.producer_epoch),
        last_producer_epoch: ProducerEpoch::NONE,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        start_ms: value.transaction_start_timestamp_ms,
        last_update_ms: value.transaction_last_update_timestamp_ms,
        raises_epoch: value.client_transaction_version >= EPOCH_BUMP_VERSION,
    };
    Ok(Some((key.transactional_id, Some(transaction))))
}
