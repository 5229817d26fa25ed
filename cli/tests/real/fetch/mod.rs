//! Fetch, ListOffsets, OffsetForLeaderEpoch and DeleteRecords against real nodes, rule by rule,
//! with raw requests that ordinary clients never send.

mod epochs;
mod failing_disk;
mod isolation;
mod limits;
mod long_polling;
mod offsets;
mod partition_changes;
mod quotas;
mod request_log;
mod session_contents;
mod sessions;
mod slow_readers;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::records::Batches;
use protocol::{Records, Uuid};
use testkit::client::Client;
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::cluster;

/// The `max_wait_ms` of a fetch that must not expire. It exceeds the client's timeout.
const FOREVER_MS: i32 = 120_000;
const NOT_LEADER: i16 = 6;
/// The last Fetch version with topic names.
const BY_NAME: i16 = 12;
/// The latest Fetch version, which uses topic ids.
const BY_ID: i16 = 18;

/// A topic's name and id, so that one request works in every version.
#[derive(Clone, Debug)]
struct Topic {
    name: String,
    id: Uuid,
}

impl Topic {
    fn of(client: &mut Client, name: &str) -> Topic {
        Topic { name: name.into(), id: client.topic_id(name).expect("a topic") }
    }

    fn with(&self, partitions: Vec<FetchPartition>) -> FetchTopic {
        FetchTopic {
            topic: self.name.clone(),
            topic_id: self.id,
            partitions,
            ..FetchTopic::default()
        }
    }
}

/// Starts a single node with one topic.
fn one_node(topic: &str, partitions: usize, settings: &[(&str, &str)]) -> (Cluster, Client, Topic) {
    let mut builder = cluster().brokers(1);
    for (key, value) in settings {
        builder = builder.set(key, value);
    }
    let mut cluster = builder.start().expect("a node");
    cluster
        .perform(&Action::create_topic(topic, &vec![&[1][..]; partitions], &[]))
        .expect("a topic");
    wait_until_led(&mut cluster, topic, partitions);
    let mut client = cluster.client(1).expect("a client");
    let named = Topic::of(&mut client, topic);
    (cluster, client, named)
}

/// Waits until node 1 serves the partitions as leader, which can be later than its metadata shows.
fn wait_until_led(cluster: &mut Cluster, topic: &str, partitions: usize) {
    cluster
        .wait_for("node 1 to become leader", |cluster| {
            let mut client = cluster.client(1)?;
            for partition in 0..partitions as i32 {
                let error = client.list_offset(topic, partition, -1)?.0;
                if error != 0 {
                    return Ok(Err(format!("error {error} of partition {partition}")));
                }
            }
            Ok(Ok(()))
        })
        .expect("a leader");
}

/// A fetch partition without a size limit.
fn part(partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: i32::MAX,
        ..FetchPartition::default()
    }
}

/// A consumer fetch without a session, wait time or size limit.
fn fetch(topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest { min_bytes: 1, max_bytes: i32::MAX, topics, ..FetchRequest::default() }
}

fn bytes_of(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, Records::len)
}

/// The index, error code and record bytes of each partition, in response order.
fn rows(response: &FetchResponse) -> Vec<(i32, i16, usize)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|data| (data.partition_index, data.error_code, bytes_of(data))).collect()
}

/// The first and last offset of every batch. Each must be complete and have a valid CRC.
fn batches_of(data: &PartitionData) -> Vec<(i64, i64)> {
    let bytes =
        data.records.as_ref().map_or_else(Bytes::new, |records| records.read().expect("bytes"));
    let batches = Batches::new(bytes).map(|batch| {
        let batch = batch.expect("a whole batch");
        let view = batch.view();
        view.check_crc().expect("the right checksum");
        (view.header().base_offset().get(), view.header().last_offset().get())
    });
    batches.collect()
}

/// The only partition of a response without a top-level error.
fn only(response: FetchResponse) -> PartitionData {
    assert_eq!(response.error_code, 0);
    let mut all: Vec<_> =
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect();
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}
