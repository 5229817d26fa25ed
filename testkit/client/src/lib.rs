//! A plain Kafka client for tests: one blocking connection, one request at a time, every field in
//! the caller's hands. It hides nothing: errors come back as the broker sent them.

mod committed;
#[cfg(feature = "host")]
mod connection;
#[cfg(feature = "host")]
pub mod group;
#[cfg(feature = "host")]
pub mod producer;
#[cfg(feature = "host")]
mod secure;

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use protocol::records::{BatchBuilder, Batches, ReadBuffer, ReadLimits};
use protocol::{Offset, Records};

pub use committed::Aborted;
#[cfg(feature = "host")]
pub use connection::Client;
#[cfg(feature = "host")]
pub use secure::ClientTls;

/// How long a controller may take over what it is asked.
const ADMIN_TIMEOUT_MS: i32 = 5000;
/// A record as a reader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadRecord {
    /// Its place in the partition.
    pub offset: i64,
    /// The key, if it has one.
    pub key: Option<Vec<u8>>,
    /// The value; `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// Unpacks batches, leaving out records below `from`; returns the offset after the last batch.
pub fn read_batches(bytes: Bytes, from: i64, records: &mut Vec<ReadRecord>) -> Result<i64> {
    read_committed_batches(bytes, from, &mut Aborted::new(None), records)
}

/// The same without the records of aborted transactions.
#[doc(hidden)]
pub fn read_committed_batches(
    bytes: Bytes,
    from: i64,
    aborted: &mut Aborted,
    records: &mut Vec<ReadRecord>,
) -> Result<i64> {
    let mut next = from;
    let mut buffer = ReadBuffer::default();
    for batch in Batches::new(bytes) {
        let batch = batch?;
        let view = batch.view();
        view.check_crc()?;
        let header = view.header();
        if !aborted.covers(&view) && !view.is_control() {
            for record in view.records(&mut buffer, ReadLimits::default().batch_bytes)? {
                let record = record?;
                if record.offset.get() >= from {
                    records.push(ReadRecord {
                        offset: record.offset.get(),
                        key: record.key.map(<[u8]>::to_vec),
                        value: record.value.map(<[u8]>::to_vec),
                    });
                }
            }
        }
        next = header.last_offset().get() + 1;
    }
    Ok(next)
}

/// One batch with a record for each value, stamped with the real clock.
pub fn batch_of(values: &[&[u8]]) -> Result<Bytes> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let mut builder = BatchBuilder::new(Offset::ZERO);
    for value in values {
        builder.append(now.as_millis() as i64, None, Some(value), [])?;
    }
    Ok(builder.build()?)
}

/// A produce request with one batch for one partition by name.
pub fn produce_request(
    topic: &str,
    partition: i32,
    acks: i16,
    batch: Bytes,
    timeout: Duration,
) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: timeout.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(Records::Bytes(batch)),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A consumer's question for an offset of one partition: -1 latest, -2 earliest, else by time.
pub fn list_offsets_request(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    timestamp: i64,
) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition,
                current_leader_epoch,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A consumer's question for where a leader epoch ends in one partition.
pub fn epoch_end_request(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    leader_epoch: i32,
) -> OffsetForLeaderEpochRequest {
    OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic {
            topic: topic.into(),
            partitions: vec![OffsetForLeaderPartition {
                partition,
                current_leader_epoch,
                leader_epoch,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Asks for an election in one partition: of a kind (0 the preferred leader, 1 unclean).
pub fn elect_leaders_request(
    topic: &str,
    partition: i32,
    election_type: i8,
) -> ElectLeadersRequest {
    ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions {
            topic: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        }]),
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    }
}

/// Asks for other replicas of one partition.
pub fn reassignment_request(
    topic: &str,
    partition: i32,
    replicas: &[i32],
) -> AlterPartitionReassignmentsRequest {
    AlterPartitionReassignmentsRequest {
        timeout_ms: ADMIN_TIMEOUT_MS,
        topics: vec![ReassignableTopic {
            name: topic.into(),
            partitions: vec![ReassignablePartition {
                partition_index: partition,
                replicas: Some(replicas.to_vec()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A consumer's fetch of one partition by name: no session, no wait, 8 MiB at most.
pub fn fetch_request(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 8 << 20,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: offset,
                partition_max_bytes: 8 << 20,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The rack of `node` in a test cluster that gives each node its own rack.
pub fn rack_of(node: i32) -> String {
    format!("r{node}")
}
