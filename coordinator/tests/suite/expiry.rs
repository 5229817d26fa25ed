//! Offset expiration in non-empty groups (KIP-211). With either protocol, only offsets of
//! unsubscribed topics expire.

use std::time::Duration;

use crate::common::Harness;
use bytes::Bytes;
use coordinator::ShardConfig;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest,
};

const GROUP: &str = "g";
const MINUTE_MS: u64 = 60_000;

fn harness() -> Harness {
    let minutes = |count: u64| Duration::from_millis(count * MINUTE_MS);
    let mut harness = Harness::new(ShardConfig {
        initial_rebalance_delay: Duration::ZERO,
        consumer_session_timeout: minutes(30),
        consumer_max_session_timeout: minutes(30),
        offsets_retention: minutes(600),
        offsets_retention_check_interval: minutes(60),
        ..ShardConfig::default()
    });
    harness.topics.create("t2", 2, 1);
    harness
}

/// Commits both topics as this member.
fn commit(harness: &mut Harness, member_id: &str, epoch: i32) {
    let topic = |name: &str| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: vec![OffsetCommitRequestPartition {
            committed_offset: 5,
            ..Default::default()
        }],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: GROUP.into(),
        member_id: member_id.into(),
        generation_id_or_member_epoch: epoch,
        topics: vec![topic("t1"), topic("t2")],
        ..Default::default()
    };
    let response = harness.call(9, request);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.clone().count() == 2 && partitions.clone().all(|p| p.error_code == 0));
}

fn topics_with_offsets(harness: &mut Harness) -> Vec<String> {
    let group =
        OffsetFetchRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response = harness.call(9, request);
    response.groups[0].topics.iter().map(|topic| topic.name.clone()).collect()
}

/// Heartbeats every ten minutes for eleven hours, which exceeds the retention.
fn outlast_retention(harness: &mut Harness, mut heartbeat: impl FnMut(&mut Harness)) {
    for _ in 0..66 {
        harness.advance_ms(10 * MINUTE_MS);
        heartbeat(harness);
    }
}

/// The topics whose offsets outlive the retention in a classic group with an active member.
fn retained_by_classic_group(protocol_type: &str, metadata: &'static [u8]) -> Vec<String> {
    let mut harness = harness();
    let metadata = Bytes::from_static(metadata);
    let mut join = JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 1_800_000,
        rebalance_timeout_ms: 1000,
        protocol_type: protocol_type.into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata,
            ..Default::default()
        }],
        ..Default::default()
    };
    join.member_id = harness.call(9, join.clone()).member_id;
    let token = harness.send(9, join.clone());
    harness.advance_ms(10);
    let joined =
        harness.take::<JoinGroupRequest>(9, token).expect("the only member joins immediately");
    let (member, generation) = (joined.member_id, joined.generation_id);
    let assignment = SyncGroupRequestAssignment { member_id: member.clone(), ..Default::default() };
    let sync = SyncGroupRequest {
        group_id: GROUP.into(),
        generation_id: generation,
        member_id: member.clone(),
        assignments: vec![assignment],
        ..Default::default()
    };
    assert_eq!(harness.call(4, sync).error_code, 0);
    commit(&mut harness, &member, generation);
    outlast_retention(&mut harness, |harness| {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: member.clone(),
            ..Default::default()
        };
        assert_eq!(harness.call(4, request).error_code, 0);
    });
    topics_with_offsets(&mut harness)
}

#[test]
fn classic_group_expires_only_unsubscribed_topics() {
    // A subscription to t1 in version 0.
    let metadata = b"\0\0\0\0\0\x01\0\x02t1\xff\xff\xff\xff";
    assert_eq!(retained_by_classic_group("consumer", metadata), ["t1"]);
}

#[test]
fn classic_group_with_unknown_subscriptions_expires_nothing() {
    assert_eq!(retained_by_classic_group("connect", b"anything"), ["t1", "t2"]);
    assert_eq!(retained_by_classic_group("consumer", b"?"), ["t1", "t2"]);
}

#[test]
fn consumer_group_expires_only_unsubscribed_topics() {
    let mut harness = harness();
    let first = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec!["t1".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let epoch = harness.call(1, first).member_epoch;
    commit(&mut harness, "m", epoch);
    outlast_retention(&mut harness, |harness| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "m".into(),
            member_epoch: epoch,
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        assert_eq!(harness.call(1, request).error_code, 0);
    });
    assert_eq!(topics_with_offsets(&mut harness), ["t1"]);
}
