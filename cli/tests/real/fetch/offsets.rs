//! ListOffsets by timestamp and with special timestamps (F07). The `compare` tests cover every
//! version against Kafka; these cases need specially built records.

use protocol::Offset;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::records::BatchBuilder;
use testkit::client::Client;

use super::one_node;
use crate::support::{TIMEOUT, permit};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const INVALID_REQUEST: i16 = 42;
const UNSUPPORTED_VERSION: i16 = 35;

fn query(partition_index: i32, timestamp: i64) -> ListOffsetsPartition {
    ListOffsetsPartition {
        partition_index,
        current_leader_epoch: -1,
        timestamp,
        ..ListOffsetsPartition::default()
    }
}

/// Returns the error code, offset, timestamp and epoch for each query, in order.
fn list(
    client: &mut Client,
    version: i16,
    topic: &str,
    partitions: Vec<ListOffsetsPartition>,
) -> Vec<(i16, i64, i64, i32)> {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.into(),
            partitions,
            ..ListOffsetsTopic::default()
        }],
        ..ListOffsetsRequest::default()
    };
    let response = client.call(version, request).expect("a response");
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|result| (result.error_code, result.offset, result.timestamp, result.leader_epoch))
        .collect()
}

fn list_one(client: &mut Client, version: i16, topic: &str, time: i64) -> (i16, i64, i64, i32) {
    list(client, version, topic, vec![query(0, time)])[0]
}

/// Produces one batch whose records have these timestamps.
fn produce_at(client: &mut Client, topic: &str, times: &[i64]) {
    let mut builder = BatchBuilder::new(Offset::ZERO);
    for time in times {
        builder.append(*time, None, Some(b"value"), []).expect("room");
    }
    let batch = builder.build().expect("a batch");
    let response = client.produce(topic, 0, -1, batch, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 0);
}

#[test]
fn f07_timestamp_lookups_return_the_first_matching_record() {
    let _permit = permit::shared();
    let (_cluster, mut client, _) = one_node("times", 1, &[("log.retention.ms", "-1")]);
    // An empty log starts and ends at 0 and has no newest record.
    assert_eq!(list_one(&mut client, 7, "times", LATEST), (0, 0, -1, 0));
    assert_eq!(list_one(&mut client, 7, "times", EARLIEST), (0, 0, -1, 0));
    assert_eq!(list_one(&mut client, 7, "times", MAX_TIMESTAMP), (0, -1, -1, -1));
    // Offsets 0 to 2, 3 to 5 and 6 to 7. The maximum timestamp occurs in two batches.
    produce_at(&mut client, "times", &[100, 300, 200]);
    produce_at(&mut client, "times", &[150, 500, 400]);
    produce_at(&mut client, "times", &[500, 120]);
    for version in 7..=11 {
        let mut at = |time| list_one(&mut client, version, "times", time);
        assert_eq!(at(MAX_TIMESTAMP), (0, 4, 500, 0), "version {version}");
        assert_eq!(at(LATEST), (0, 8, -1, 0));
        assert_eq!(at(EARLIEST), (0, 0, -1, 0));
        // The first record at or after a time, inside its batch; nothing after the newest.
        for (time, offset, result) in
            [(0, 0, 100), (100, 0, 100), (101, 1, 300), (300, 1, 300), (301, 4, 500), (500, 4, 500)]
        {
            assert_eq!(at(time), (0, offset, result, 0), "version {version}, time {time}");
        }
        assert_eq!(at(501), (0, -1, -1, -1), "version {version}");
    }
    // The response has no epoch before version 4.
    assert_eq!(list_one(&mut client, 3, "times", LATEST), (0, 8, -1, -1));
}

#[test]
fn f07_unsupported_special_timestamps_and_duplicate_partitions_are_rejected() {
    let _permit = permit::shared();
    let (_cluster, mut client, _) = one_node("special", 2, &[]);
    // The first version that supports each special timestamp, as measured on Kafka 4.4.0.
    for (time, first) in [(-3, 7), (-4, 8), (-5, 9), (-6, 11), (-7, 99), (i64::MIN, 99)] {
        for version in 1..=11 {
            let result = list_one(&mut client, version, "special", time);
            let expected = if version >= first { 0 } else { UNSUPPORTED_VERSION };
            assert_eq!(result.0, expected, "time {time} in version {version}");
            if expected != 0 {
                assert_eq!((result.1, result.2, result.3), (-1, -1, -1), "time {time}");
            }
        }
    }
    for version in 1..=11 {
        let twice = vec![query(0, LATEST), query(1, LATEST), query(0, EARLIEST)];
        let result = list(&mut client, version, "special", twice);
        let errors: Vec<i16> = result.iter().map(|result| result.0).collect();
        assert_eq!(
            errors.iter().filter(|error| **error == INVALID_REQUEST).count(),
            errors.len() - 1
        );
        assert!(errors.contains(&0), "the non-duplicate partition must succeed: {result:?}");
    }
}
