//! Tests of the responses that batching postpones.

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use protocol::records::ProducerStamp;
use protocol::{ErrorCode, Records};

use crate::handlers::testing::{Inbox, NOW_MS, TestBroker, batch, produce, response_of, topic_id};

const VERSION: i16 = 15;
const CONSUMER: i32 = -1;
const FOLLOWER: i32 = 2;

fn leader() -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1, FOLLOWER])]);
    broker.core.replicas.batch_follower_fetches(Box::new(|| ()));
    broker
}

fn append(broker: &TestBroker) -> Inbox {
    broker.send(12, produce(-1, "t", &[(0, batch(&[NOW_MS], ProducerStamp::NONE))]))
}

fn fetch(broker: &TestBroker, replica_id: i32, fetch_offset: i64) -> Inbox {
    let partition_max_bytes = 1 << 20;
    let wanted = FetchPartition { fetch_offset, partition_max_bytes, ..Default::default() };
    let topic =
        FetchTopic { topic_id: topic_id(1), partitions: vec![wanted], ..Default::default() };
    let request = FetchRequest {
        replica_state: ReplicaState { replica_id, ..ReplicaState::default() },
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: i32::MAX,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    broker.send(VERSION, request)
}

/// The error code and the number of batches in the response.
fn fetched(inbox: &Inbox) -> (i16, usize) {
    let response = response_of::<FetchRequest>(inbox, VERSION);
    let partition = &response.responses[0].partitions[0];
    let bytes = partition.records.as_ref().map_or(0, Records::len);
    (partition.error_code, bytes / batch(&[NOW_MS], ProducerStamp::NONE).len())
}

#[test]
fn a_delayed_follower_fetch_returns_the_appends_up_to_its_completion() {
    let broker = leader();
    let follower = fetch(&broker, FOLLOWER, 0);
    let _producers = [append(&broker), append(&broker)];
    assert!(follower.is_empty());
    broker.core.replicas.complete_ready_fetches();
    assert_eq!(fetched(&follower), (0, 2));
}

#[test]
fn producers_and_consumers_do_not_wait_for_the_fetch_that_commits_their_records() {
    let broker = leader();
    let consumer = fetch(&broker, CONSUMER, 0);
    let (first, second) = (append(&broker), append(&broker));
    assert_eq!(fetched(&fetch(&broker, FOLLOWER, 0)), (0, 2), "this fetch commits nothing");

    let follower = fetch(&broker, FOLLOWER, 1);
    assert!(!first.is_empty() && second.is_empty() && follower.is_empty());
    assert_eq!(fetched(&consumer), (0, 1));
    let _third = append(&broker);
    broker.core.replicas.complete_ready_fetches();
    assert_eq!(fetched(&follower), (0, 2));
}

#[test]
fn a_leader_that_is_deposed_meanwhile_returns_no_records() {
    let broker = leader();
    let follower = fetch(&broker, FOLLOWER, 0);
    let _producer = append(&broker);
    broker.elect(topic_id(1), 0, FOLLOWER);
    broker.core.replicas.complete_ready_fetches();
    assert_eq!(fetched(&follower), (ErrorCode::NotLeaderOrFollower.code(), 0));
}

#[test]
fn h01_a_fetch_with_records_on_arrival_reports_the_high_watermark_from_before_it() {
    let broker = leader();
    let _producers = [append(&broker), append(&broker)];
    let follower = fetch(&broker, FOLLOWER, 1);
    assert!(follower.is_empty());
    broker.core.replicas.complete_ready_fetches();
    let response = response_of::<FetchRequest>(&follower, VERSION);
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.high_watermark, partition.last_stable_offset), (0, 0));
}
