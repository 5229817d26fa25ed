//! Tests for group request routing, shard loading, high watermark waits and leadership loss.

use std::time::Duration;

use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest, FetchRequest,
    HeartbeatRequest, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use protocol::{ErrorCode, TopicPartition, Uuid};

use crate::core::replica_manager::{ProduceEntry, ProduceOutcome};
use crate::handlers::testing::{Inbox, TestBroker, keyed_batch, log_end, response_of};

const COMMIT_VERSION: i16 = 8;
const FETCH_VERSION: i16 = 8;

/// An offset commit from a client that is not a group member.
fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                committed_leader_epoch: -1,
                committed_metadata: Some("m".into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn fetch(groups: &[&str]) -> OffsetFetchRequest {
    let groups = groups.iter().map(|group| OffsetFetchRequestGroup {
        group_id: (*group).into(),
        topics: Some(vec![OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0],
            ..Default::default()
        }]),
        ..Default::default()
    });
    OffsetFetchRequest { groups: groups.collect(), ..Default::default() }
}

/// The committed offset, or the error of each group.
fn offsets(broker: &TestBroker, groups: &[&str]) -> Vec<Result<i64, i16>> {
    let response = broker.call(FETCH_VERSION, fetch(groups));
    let of = |group: &protocol::messages::offset_fetch_response::OffsetFetchResponseGroup| {
        if group.error_code != 0 {
            return Err(group.error_code);
        }
        Ok(group.topics[0].partitions[0].committed_offset)
    };
    response.groups.iter().map(of).collect()
}

fn commit_error(inbox: &Inbox) -> i16 {
    let response = response_of::<OffsetCommitRequest>(inbox, COMMIT_VERSION);
    response.topics[0].partitions[0].error_code
}

/// Sends a follower fetch from broker 2 at `offset` of partition 0.
pub(super) fn follower_at(broker: &TestBroker, offset: i64) {
    let topics = vec![FetchTopic {
        topic: "__consumer_offsets".into(),
        partitions: vec![FetchPartition {
            partition: 0,
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }],
        ..Default::default()
    }];
    broker.send(12, FetchRequest { replica_id: 2, topics, ..Default::default() });
}

/// A broker with topic `t` and the given placement of `__consumer_offsets`.
pub(super) fn broker(placement: &[(i32, &[i32])]) -> (TestBroker, Uuid) {
    let broker = TestBroker::new();
    broker.add_topic("t", 8, &[(1, &[1])]);
    let id = broker.add_topic("__consumer_offsets", 7, placement);
    broker.core.on_tick();
    (broker, id)
}

#[test]
fn committed_offset_survives_leader_change() {
    let (broker, id) = broker(&[(1, &[1])]);
    assert_eq!(commit_error(&broker.send(COMMIT_VERSION, commit("g", 41))), 0);
    assert_eq!(offsets(&broker, &["g"]), [Ok(41)]);
    let end = log_end(&broker, "__consumer_offsets", 0);
    broker.elect(id, 0, 2);
    let lost = Err(ErrorCode::NotCoordinator.code());
    assert_eq!(offsets(&broker, &["g"]), [lost]);
    broker.elect(id, 0, 1);
    assert_eq!(offsets(&broker, &["g"]), [Err(ErrorCode::CoordinatorLoadInProgress.code())]);
    // As in Kafka, heartbeats succeed during loading so that members keep their coordinator.
    let heartbeat = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    assert_eq!(broker.call(4, heartbeat).error_code, 0);
    let loading = broker.call(4, ListGroupsRequest::default());
    assert_eq!(loading.error_code, ErrorCode::CoordinatorLoadInProgress.code());
    for _ in 0..3 {
        broker.core.on_tick();
    }
    assert_eq!(offsets(&broker, &["g"]), [Ok(41)], "loaded from the log");
    assert_eq!(log_end(&broker, "__consumer_offsets", 0), end, "loading writes nothing");
}

#[test]
fn t13_a_load_restarts_if_the_cleaner_removes_a_tombstone_ahead_of_it() {
    let (broker, id) = broker(&[(1, &[1])]);
    broker.set_config(2, "__consumer_offsets", "cleanup.policy", "compact");
    broker.set_config(2, "__consumer_offsets", "min.cleanable.dirty.ratio", "0");
    broker.set_config(2, "__consumer_offsets", "delete.retention.ms", "0");
    let name = TopicPartition::new("__consumer_offsets", 0);
    let partition = broker.core.replicas.partition(&name, id).unwrap();
    let roll = || assert!(partition.lock().log.roll(broker.core.host.clock.now()).unwrap());
    let clean = || {
        broker.clock.advance(60_000);
        (0..100).for_each(|_| _ = broker.core.replicas.on_cleaner_tick());
    };
    assert_eq!(commit_error(&broker.send(COMMIT_VERSION, commit("g", 41))), 0);
    roll();
    broker.call(2, DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() });
    roll();
    assert_eq!(commit_error(&broker.send(COMMIT_VERSION, commit("other", 7))), 0);
    broker.elect(id, 0, 2);
    broker.elect(id, 0, 1);
    // A tick replays one segment, which here has the offset but not its tombstone.
    broker.core.groups.on_tick();
    clean();
    roll();
    clean();
    assert!(partition.lock().log.removal_offset().get() > 0, "the tombstone remains");
    (0..6).for_each(|_| _ = broker.core.groups.on_tick());
    assert_eq!(offsets(&broker, &["g", "other"]), [Ok(-1), Ok(7)]);
}

#[test]
fn commit_is_acknowledged_and_visible_only_once_replicated() {
    let (broker, _) = broker(&[(1, &[1, 2])]);
    let committing = broker.send(COMMIT_VERSION, commit("g", 41));
    let end = log_end(&broker, "__consumer_offsets", 0);
    assert!(end > 0, "the record is in the log");
    assert!(committing.take().is_none(), "acknowledged before replication");
    let reading = broker.send(FETCH_VERSION, fetch(&["g"]));
    assert!(reading.take().is_none(), "returned an offset that a failover could lose");
    follower_at(&broker, end);
    assert_eq!(commit_error(&committing), 0);
    let read = response_of::<OffsetFetchRequest>(&reading, FETCH_VERSION);
    assert_eq!(read.groups[0].topics[0].partitions[0].committed_offset, 41);
}

#[test]
fn leadership_loss_fails_pending_commit() {
    let (broker, id) = broker(&[(1, &[1, 2])]);
    let committing = broker.send(COMMIT_VERSION, commit("g", 41));
    assert!(committing.take().is_none());
    broker.elect(id, 0, 2);
    assert_eq!(commit_error(&committing), ErrorCode::NotCoordinator.code());
}

#[test]
fn multi_group_requests_are_split_and_merged_in_order() {
    let (broker, _) = broker(&[(1, &[1]), (2, &[2]), (1, &[1])]);
    let named = |requested: i32| {
        let mut names = (0..100).map(|at| format!("g{at}"));
        names.find(|name| broker.core.groups.partition_of(name) == Some(requested)).unwrap()
    };
    let names = [named(0), named(1), named(2)];
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (name, expected) in names.iter().zip([0, ErrorCode::NotCoordinator.code(), 0]) {
        assert_eq!(commit_error(&broker.send(COMMIT_VERSION, commit(name, 5))), expected);
    }
    let not_coordinator = Err(ErrorCode::NotCoordinator.code());
    assert_eq!(offsets(&broker, &names), [Ok(5), not_coordinator, Ok(5)]);
    assert!(offsets(&broker, &[]).is_empty());

    let request = DescribeGroupsRequest {
        groups: names.iter().map(|name| (*name).to_owned()).collect(),
        include_authorized_operations: true,
        ..Default::default()
    };
    let described = broker.call(5, request).groups;
    let result: Vec<(&str, i16)> =
        described.iter().map(|group| (group.group_id.as_str(), group.error_code)).collect();
    assert_eq!(result, [(names[0], 0), (names[1], 16), (names[2], 0)]);
    assert_eq!(described[0].authorized_operations, 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11);
    assert_eq!(described[1].authorized_operations, i32::MIN);

    let mut listed: Vec<String> = broker
        .call(4, ListGroupsRequest::default())
        .groups
        .into_iter()
        .map(|group| group.group_id)
        .collect();
    listed.sort_unstable();
    let mut own = vec![names[0].to_owned(), names[2].to_owned()];
    own.sort_unstable();
    assert_eq!(listed, own, "the groups of this broker's partitions");
}

/// Matches Kafka 4.4.0.
#[test]
fn duplicate_group_is_deleted_once() {
    let (broker, _) = broker(&[(1, &[1])]);
    assert_eq!(commit_error(&broker.send(COMMIT_VERSION, commit("g", 5))), 0);
    let names = ["g", "h", "g"].map(str::to_owned).to_vec();
    let response =
        broker.call(2, DeleteGroupsRequest { groups_names: names, ..Default::default() });
    let result: Vec<(&str, i16)> =
        response.results.iter().map(|r| (r.group_id.as_str(), r.error_code)).collect();
    assert_eq!(result, [("g", 0), ("h", ErrorCode::GroupIdNotFound.code())]);
}

#[test]
fn no_coordinator_without_offsets_topic() {
    let broker = TestBroker::new();
    assert_eq!(broker.core.groups.partition_of("g"), None);
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    assert_eq!(broker.call(4, request).error_code, ErrorCode::NotCoordinator.code());
    let listed = broker.call(4, ListGroupsRequest::default());
    assert_eq!((listed.error_code, listed.groups.len()), (0, 0));
}

#[test]
fn corrupt_record_leaves_partition_without_coordinator() {
    let (broker, id) = broker(&[(1, &[1])]);
    let bad = keyed_batch(&[(b"\x00\x01\x00", Some(b"x"))]);
    let entry = ProduceEntry {
        partition: TopicPartition::new("__consumer_offsets", 0),
        topic_id: id,
        records: bad,
        guard: None,
        must_be_verified: false,
    };
    let written = |outcomes: Vec<ProduceOutcome>| assert_eq!(outcomes[0].error, ErrorCode::None);
    broker.core.replicas.append(1, Duration::ZERO, 9, vec![entry], Box::new(written));
    broker.elect(id, 0, 2);
    broker.elect(id, 0, 1);
    for _ in 0..3 {
        broker.core.on_tick();
    }
    assert_eq!(offsets(&broker, &["g"]), [Err(ErrorCode::NotCoordinator.code())]);
}

/// As in Kafka, values are clamped to the broker's bounds.
#[test]
fn dynamic_group_config_applies_at_next_heartbeat() {
    let (broker, _) = broker(&[(1, &[1])]);
    let heartbeat = |member_epoch: i32| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: "m".to_owned(),
            member_epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let response = broker.call(1, request);
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        (response.member_epoch, response.heartbeat_interval_ms)
    };
    let (epoch, interval) = heartbeat(0);
    assert_eq!(interval, 5000);
    for (set, effective) in [("7000", 7000), ("15001", 15_000)] {
        broker.set_config(32, "g", "consumer.heartbeat.interval.ms", set);
        assert_eq!(heartbeat(epoch).1, effective);
    }
}

#[test]
fn tick_does_not_block_on_busy_shard() {
    let (broker, _) = broker(&[(1, &[1])]);
    broker.core.on_tick();
    let mut next = None;
    broker.core.groups.while_busy(0, || next = broker.core.groups.on_tick());
    assert!(next.is_some(), "another tick is scheduled");
}
