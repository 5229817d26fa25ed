//! Tests of replication throttling (KIP-73). The clock is frozen, so recorded bytes never expire.

use std::time::Duration;

use controller::records::{NodeList, PartitionChange};
use fetcher::{LeaderData, ReplicaAccess};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use protocol::messages::{FetchRequest, ProduceResponse};
use protocol::records::ProducerStamp;
use protocol::{LeaderEpoch, Offset, Records, TopicIdPartition, TopicPartition, Uuid};

use crate::handlers::testing::{NOW_MS, TestBroker, batch, produce, topic_id};

const BROKER: i32 = 4;
const TOPIC: i32 = 2;

fn fetched(broker: &TestBroker, follower: i32, partition: i32) -> usize {
    let wanted = FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        replica_directory_id: Uuid::ZERO,
        ..FetchPartition::default()
    };
    let request = FetchRequest {
        replica_state: ReplicaState { replica_id: follower, ..ReplicaState::default() },
        max_bytes: i32::MAX,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic_id: topic_id(1),
            partitions: vec![wanted],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let response = broker.call(15, request);
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    response.responses[0].partitions[0].records.as_ref().map_or(0, Records::len)
}

#[test]
fn leader_throttles_only_out_of_sync_followers() {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1, 2]), (1, &[1, 2]), (1, &[1, 2])]);
    let records = batch(&[NOW_MS; 100], ProducerStamp::NONE);
    for partition in 0..3 {
        let _: ProduceResponse = broker.call(12, produce(1, "t", &[(partition, records.clone())]));
    }
    let shrunk = |partition| PartitionChange {
        topic_id: Some(topic_id(1).into()),
        partition,
        isr: Some(NodeList { nodes: vec![1] }),
        ..PartitionChange::default()
    };
    broker.apply(&[shrunk(0).into(), shrunk(1).into()]);
    broker.set_config(BROKER, "1", "leader.replication.throttled.rate", "10");
    assert!(fetched(&broker, 2, 0) > 0, "no partition is throttled");
    broker.set_config(TOPIC, "t", "leader.replication.throttled.replicas", "0:1,1:2,2:1");
    assert!(fetched(&broker, 2, 0) > 0, "nothing was counted yet");
    assert_eq!(fetched(&broker, 2, 0), 0);
    assert!(fetched(&broker, 2, 1) > 0, "partition 1 is throttled only on broker 2");
    assert!(fetched(&broker, 2, 2) > 0, "the follower is in the ISR");
    broker.set_config(BROKER, "1", "leader.replication.throttled.rate", "1000000000");
    assert!(fetched(&broker, 2, 0) > 0);
}

#[test]
fn follower_pauses_in_proportion_to_the_bytes_fetched() {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(2, &[1, 2])]);
    let records = batch(&[NOW_MS; 100], ProducerStamp::NONE);
    let size = records.len() as u64;
    broker.set_config(BROKER, "", "follower.replication.throttled.rate", "100");
    let id =
        TopicIdPartition { topic_id: topic_id(1), topic_partition: TopicPartition::new("t", 0) };
    let append = |offset| {
        let data = LeaderData {
            leader_epoch: LeaderEpoch(5),
            fetch_offset: Offset(offset),
            records: Records::from(records.clone()),
            high_watermark: Offset(0),
            log_start_offset: Offset(0),
        };
        broker.core.replicas.append_from_leader(&id, data).map(|_| ())
    };
    append(0).expect("appended");
    assert_eq!(broker.core.replicas.hold(&id), Duration::ZERO, "the partition is not throttled");
    broker.set_config(TOPIC, "t", "follower.replication.throttled.replicas", "*");
    broker.core.replicas.record_fetched_from_leader(
        &broker.core.replicas.partition(&id.topic_partition, id.topic_id).expect("online"),
        size as usize,
    );
    let hold = broker.core.replicas.hold(&id);
    assert_eq!(hold, Duration::from_millis(size * 10 - 1000));
}
