//! The bytes of records in a local replica, where [`super::RecordView`] has only excerpts.

use std::ops::Range;

use protocol::records::{BatchView, Batches, ReadBuffer, TimestampType};
use protocol::{Offset, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

use super::{MAX_ENTRIES, MAX_RECORD_BYTES};
use crate::core::Broker;
use crate::core::journal::Data;
use crate::core::partition::Partition;
use crate::internal::{RemoteBatches, read_remote};

/// A record, and what the header of its batch says about it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordContents {
    /// Its offset.
    pub offset: i64,
    /// The leader epoch of its batch.
    pub epoch: i32,
    /// Unix time, or -1.
    pub timestamp_ms: i64,
    /// Whether the leader set the timestamp, and not the producer.
    pub is_append_time: bool,
    /// The codec of its batch, as `compression.type` names it.
    pub compression: String,
    /// The producer id, or -1.
    pub producer_id: i64,
    /// The producer epoch, or -1.
    pub producer_epoch: i16,
    /// Its sequence number, or -1.
    pub sequence: i32,
    /// Whether it is a control record, such as a transaction marker.
    pub is_control: bool,
    /// Its key.
    pub key: Option<Data>,
    /// Its value; `None` for a tombstone.
    pub value: Option<Data>,
    /// The names and values of its first [`MAX_ENTRIES`] headers.
    pub headers: Vec<(Data, Option<Data>)>,
    /// The number of all its headers.
    pub header_count: usize,
}

/// Reads the records that the local replica has at `offsets`, including uncommitted ones and those in
/// the remote tier. It stops early at anything unreadable.
pub fn read_contents(
    broker: &Broker,
    name: &TopicPartition,
    offsets: Range<i64>,
) -> Vec<RecordContents> {
    let mut found = Vec::new();
    if let Ok(partition) = broker.replicas.partition(name, Uuid::ZERO) {
        let _ = read_into(&mut found, broker, &partition, offsets);
    }
    found
}

fn read_into(
    found: &mut Vec<RecordContents>,
    broker: &Broker,
    partition: &Partition,
    mut offsets: Range<i64>,
) -> Option<()> {
    while !offsets.is_empty() {
        let offset = Offset(offsets.start);
        let local = {
            let log = &partition.lock().log;
            let is_remote =
                (log.log_start_offset()..log.local_log_start_offset()).contains(&offset);
            (!is_remote).then(|| log.read(offset, 1, log.log_end(), true))
        };
        let bytes = match local {
            Some(read) => read.ok()?.records.read().ok()?,
            None => match read_remote(broker, partition, offset, &broker.metadata().image).ok()? {
                RemoteBatches::Found(bytes) => bytes,
                RemoteBatches::DeletedBelow(_) => return None,
            },
        };
        let batch = Batches::new(bytes).next()?.ok()?;
        add(found, &batch.view(), &offsets)?;
        let next = batch.view().header().next_offset().get();
        offsets.start = Some(next).filter(|next| *next > offsets.start)?;
    }
    Some(())
}

fn add(found: &mut Vec<RecordContents>, batch: &BatchView<'_>, offsets: &Range<i64>) -> Option<()> {
    batch.check_crc().ok()?;
    let (header, mut buffer) = (batch.header(), ReadBuffer::default());
    for record in batch.records(&mut buffer, MAX_RECORD_BYTES).ok()? {
        let record = record.ok().filter(|record| record.offset.get() < offsets.end)?;
        if record.offset.get() < offsets.start {
            continue;
        }
        let (header_count, headers) = (record.headers.len(), record.headers.take(MAX_ENTRIES));
        found.push(RecordContents {
            offset: record.offset.get(),
            epoch: header.partition_leader_epoch().get(),
            timestamp_ms: record.timestamp,
            is_append_time: header.timestamp_type() == TimestampType::LogAppendTime,
            compression: header.compression().ok()?.name().to_owned(),
            producer_id: header.producer_id().get(),
            producer_epoch: header.producer_epoch().get(),
            sequence: record.sequence,
            is_control: header.is_control(),
            key: record.key.map(Data::from),
            value: record.value.map(Data::from),
            headers: headers.map(|it| (it.key.into(), it.value.map(Data::from))).collect(),
            header_count,
        });
    }
    Some(())
}
