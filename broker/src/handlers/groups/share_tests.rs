//! Tests for share groups on a broker that is also their share coordinator and partition leader.

use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, ShareFetchRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use protocol::records::ProducerStamp;
use protocol::{ErrorCode, Uuid};

use super::tests::{broker, follower_at};
use crate::core::details::CoordinatorView;
use crate::core::internal_topics::GROUP_TOPIC;
use crate::handlers::testing::{
    NOW_MS, TestBroker, batch, log_end, produce, response_of, topic_id,
};

const GROUP_RESOURCE: i32 = 32;

/// A broker with ten records in `t`, and the id of `__consumer_offsets`, which has these replicas.
fn share_broker(replicas: &[i32]) -> (TestBroker, Uuid) {
    let (broker, id) = broker(&[(1, replicas)]);
    broker.add_share_state_topic(9, &[(1, &[1])]);
    broker.set_config(GROUP_RESOURCE, "g", "share.assignment.interval.ms", "0");
    broker.call(9, produce(1, "t", &[(0, batch(&[NOW_MS; 10], ProducerStamp::NONE))]));
    settle(&broker);
    (broker, id)
}

/// Runs enough ticks to load every shard.
fn settle(broker: &TestBroker) {
    for _ in 0..3 {
        broker.core.on_tick();
    }
}

fn heartbeat(member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    }
}

fn alter(start_offset: i64) -> AlterShareGroupOffsetsRequest {
    let partitions =
        vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
    let topic_name = "t".into();
    let topics =
        vec![AlterShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() }];
    AlterShareGroupOffsetsRequest { group_id: "g".into(), topics, ..Default::default() }
}

fn start_offsets(broker: &TestBroker) -> Vec<i64> {
    broker.core.share_states().iter().map(|(_, state)| state.start_offset.0).collect()
}

/// Opens a session that stays open, and returns the first offset and delivery count it acquires.
fn first_acquired(broker: &TestBroker, member: &str) -> Result<(i64, i16), i16> {
    let partitions = vec![FetchPartition::default()];
    let request = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        max_wait_ms: 1000,
        min_bytes: 1,
        max_records: 100,
        topics: vec![FetchTopic { topic_id: topic_id(8), partitions, ..Default::default() }],
        ..Default::default()
    };
    let inbox = broker.send(1, request);
    settle(broker);
    let response = response_of::<ShareFetchRequest>(&inbox, 1);
    let partition = &response.responses[0].partitions[0];
    let first = partition.acquired_records.first().ok_or(partition.error_code)?;
    Ok((first.first_offset, first.delivery_count))
}

#[test]
fn a_share_group_survives_a_coordinator_change() {
    let (broker, id) = share_broker(&[1]);
    assert_eq!(broker.call(1, heartbeat(0)).member_epoch, 2);
    assert_eq!(broker.call(1, heartbeat(2)).member_epoch, 3);
    let states = broker.core.share_states();
    broker.elect(id, 0, 2);
    assert_eq!(broker.call(1, heartbeat(3)).error_code, ErrorCode::NotCoordinator.code());
    broker.elect(id, 0, 1);
    settle(&broker);
    assert_eq!(broker.call(1, heartbeat(3)).member_epoch, 3);
    assert_eq!((states.len(), broker.core.share_states()), (1, states));

    let group_ids = vec!["nosuch".into(), "g".into()];
    let described = broker.call(1, ShareGroupDescribeRequest { group_ids, ..Default::default() });
    assert_eq!(described.groups[0].error_code, ErrorCode::GroupIdNotFound.code());
    assert_eq!(described.groups[1].members[0].assignment.topic_partitions[0].partitions, [0]);
    let view = &CoordinatorView::of(&broker.core).shards[0].groups[0];
    assert!(view.is_share);
    assert_eq!(view.members[0].assignment, Some(vec![("t".into(), 0)]));
    let groups = &broker.core.groups;
    assert_eq!((groups.stats().groups[&("share", "Stable")], groups.share_rebalances()), (1, 2));
}

#[test]
fn state_is_initialized_only_after_the_record_is_committed() {
    let (broker, _) = share_broker(&[1, 2]);
    broker.send(1, heartbeat(0));
    settle(&broker);
    assert!(start_offsets(&broker).is_empty());
    follower_at(&broker, log_end(&broker, GROUP_TOPIC, 0));
    assert_eq!(start_offsets(&broker), [-1]);
}

#[test]
fn an_alteration_that_is_not_committed_fails_and_changes_nothing() {
    let (broker, id) = share_broker(&[1, 2]);
    let timed_out = broker.send(0, alter(4));
    broker.clock.advance(5000);
    settle(&broker);
    let response = response_of::<AlterShareGroupOffsetsRequest>(&timed_out, 0);
    let error = response.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::CoordinatorNotAvailable.code());
    let deposed = broker.send(0, alter(4));
    broker.elect(id, 0, 2);
    let response = response_of::<AlterShareGroupOffsetsRequest>(&deposed, 0);
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
    assert!(start_offsets(&broker).is_empty());
}

#[test]
fn a_long_queue_of_alterations_does_not_overflow_the_stack() {
    let (broker, _) = broker(&[(1, &[1])]);
    // They queue behind the first, which waits for the state topic.
    let inboxes: Vec<_> = (0..1000).map(|offset| broker.send(0, alter(offset))).collect();
    broker.add_share_state_topic(9, &[(1, &[1])]);
    settle(&broker);
    broker.clock.advance(500);
    settle(&broker);
    for inbox in &inboxes {
        let response = response_of::<AlterShareGroupOffsetsRequest>(inbox, 0);
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }
    assert_eq!(start_offsets(&broker), [999]);
}

#[test]
fn the_leader_does_not_serve_cached_state_after_an_alteration_or_a_deletion() {
    let (broker, _) = share_broker(&[1]);
    broker.call(0, alter(6));
    assert_eq!(first_acquired(&broker, "a"), Ok((6, 1)));
    broker.call(0, alter(2));
    assert_eq!(first_acquired(&broker, "b"), Ok((2, 1)));

    let delete = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(broker.call(2, delete).results[0].error_code, 0);
    assert!(start_offsets(&broker).is_empty());
    broker.set_config(GROUP_RESOURCE, "g", "share.auto.offset.reset", "earliest");
    assert_eq!(broker.call(1, heartbeat(0)).member_epoch, 2);
    assert_eq!(first_acquired(&broker, "c"), Ok((0, 1)));
}
