//! Requests a broker's own offsets for its replicas. ListOffsets with the debugging replica id gives
//! the log's bounds, and Fetch gives the high watermark and the last stable offset.

use std::collections::BTreeMap;

use anyhow::Result;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{FetchRequest, ListOffsetsRequest};
use testkit_client::Client;

const CONSUMER: i32 = -1;
const DEBUGGING_REPLICA: i32 = -2;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LIST_OFFSETS_VERSION: i16 = 8;
const FETCH_VERSION: i16 = 12;

/// A topic name and a partition index.
pub(super) type PartitionKey = (String, i32);
type ByPartition<T> = BTreeMap<PartitionKey, T>;

/// What one broker reported. A partition for which it returned an error is missing.
#[derive(Default)]
pub(super) struct Offsets {
    pub(super) starts: ByPartition<i64>,
    pub(super) local_starts: ByPartition<i64>,
    pub(super) ends: ByPartition<i64>,
    /// The high watermark and the last stable offset.
    pub(super) committed: ByPartition<(i64, i64)>,
    /// The log start offsets that it returns to consumers, as only a serving leader does.
    pub(super) led: ByPartition<i64>,
}

impl Offsets {
    /// `keys` must be sorted.
    pub(super) fn query(client: &mut Client, keys: &[PartitionKey]) -> Result<Self> {
        if keys.is_empty() {
            return Ok(Self::default());
        }
        let led = list_offsets(client, keys, CONSUMER, EARLIEST)?;
        // The log start comes second, so that its moving in between does not look like tiering.
        let local_starts = list_offsets(client, keys, DEBUGGING_REPLICA, EARLIEST_LOCAL)?;
        let starts = list_offsets(client, keys, DEBUGGING_REPLICA, EARLIEST)?;
        let ends = list_offsets(client, keys, DEBUGGING_REPLICA, LATEST)?;
        // A fetch at the log end returns no data. If the log was truncated meanwhile, retry at its
        // start.
        let mut committed = fetch(client, &ends)?;
        let mut missed = starts.clone();
        missed.retain(|key, _| !committed.contains_key(key));
        if !missed.is_empty() {
            committed.extend(fetch(client, &missed)?);
        }
        Ok(Self { starts, local_starts, ends, committed, led })
    }
}

fn list_offsets(
    client: &mut Client,
    keys: &[PartitionKey],
    replica_id: i32,
    timestamp: i64,
) -> Result<ByPartition<i64>> {
    let partition = |key: &PartitionKey| ListOffsetsPartition {
        partition_index: key.1,
        current_leader_epoch: -1,
        timestamp,
        ..Default::default()
    };
    let topics = keys.chunk_by(|one, next| one.0 == next.0).map(|keys| ListOffsetsTopic {
        name: keys[0].0.clone(),
        partitions: keys.iter().map(partition).collect(),
        ..Default::default()
    });
    let request = ListOffsetsRequest { replica_id, topics: topics.collect(), ..Default::default() };
    let mut offsets = BTreeMap::new();
    for topic in client.call(LIST_OFFSETS_VERSION, request)?.topics {
        for partition in topic.partitions.into_iter().filter(|entry| entry.error_code == 0) {
            offsets.insert((topic.name.clone(), partition.partition_index), partition.offset);
        }
    }
    Ok(offsets)
}

fn fetch(client: &mut Client, offsets: &ByPartition<i64>) -> Result<ByPartition<(i64, i64)>> {
    let partition = |(key, offset): &(&PartitionKey, &i64)| FetchPartition {
        partition: key.1,
        fetch_offset: **offset,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let offsets = Vec::from_iter(offsets);
    let topics = offsets.chunk_by(|one, next| one.0.0 == next.0.0).map(|offsets| FetchTopic {
        topic: offsets[0].0.0.clone(),
        partitions: offsets.iter().map(partition).collect(),
        ..Default::default()
    });
    let request = FetchRequest {
        max_wait_ms: 0,
        max_bytes: 1,
        topics: topics.collect(),
        ..Default::default()
    };
    let mut committed = BTreeMap::new();
    for topic in client.call(FETCH_VERSION, request)?.responses {
        for partition in topic.partitions.into_iter().filter(|entry| entry.error_code == 0) {
            let key = (topic.topic.clone(), partition.partition_index);
            committed.insert(key, (partition.high_watermark, partition.last_stable_offset));
        }
    }
    Ok(committed)
}
