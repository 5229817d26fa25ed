//! Tests for the visibility of transactional offset commits.

use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{AddOffsetsToTxnRequest, OffsetFetchRequest, TxnOffsetCommitRequest};
use protocol::{ErrorCode, Uuid};

use super::{TX, broker, end, start, state, with_topics};
use crate::core::internal_topics::GROUP_TOPIC;
use crate::handlers::testing::{TestBroker, log_end};

fn with_groups() -> (TestBroker, Uuid) {
    add_groups(broker(1))
}

/// Adds `__consumer_offsets`, led by broker 1, and initializes the producer.
fn add_groups(broker: TestBroker) -> (TestBroker, Uuid) {
    let id = broker.add_topic(GROUP_TOPIC, 3, &[(1, &[1])]);
    broker.core.on_tick();
    broker.core.on_tick();
    drop(broker.calls());
    start(&broker);
    (broker, id)
}

fn add_offsets(broker: &TestBroker) -> i16 {
    let request = AddOffsetsToTxnRequest {
        transactional_id: TX.into(),
        producer_id: 5000,
        producer_epoch: 0,
        group_id: "g".into(),
        ..AddOffsetsToTxnRequest::default()
    };
    broker.call(3, request).error_code
}

fn commit(offset: i64, epoch: i16) -> TxnOffsetCommitRequest {
    TxnOffsetCommitRequest {
        transactional_id: TX.into(),
        group_id: "g".into(),
        producer_id: 5000,
        producer_epoch: epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The error of a commit.
fn committed(broker: &TestBroker, version: i16, request: TxnOffsetCommitRequest) -> ErrorCode {
    let response = broker.call(version, request);
    ErrorCode::from_code(response.topics[0].partitions[0].error_code)
}

/// Fetches the group's offset with `require_stable`.
fn stable(broker: &TestBroker) -> Result<i64, ErrorCode> {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "t".into(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        }],
        require_stable: true,
        ..Default::default()
    };
    let mut response = broker.call(8, request);
    let found = response.groups.remove(0).topics.remove(0).partitions.remove(0);
    match ErrorCode::from_code(found.error_code) {
        ErrorCode::None => Ok(found.committed_offset),
        error => Err(error),
    }
}

#[test]
fn offsets_become_visible_on_commit() {
    let (broker, _) = with_groups();
    assert_eq!(committed(&broker, 3, commit(7, 0)), ErrorCode::InvalidTxnState);
    assert_eq!(committed(&broker, 4, commit(7, 0)), ErrorCode::TransactionAbortable);
    assert_eq!(add_offsets(&broker), 0);
    assert_eq!(committed(&broker, 3, commit(7, 0)), ErrorCode::None);
    assert_eq!(stable(&broker), Err(ErrorCode::UnstableOffsetCommit));
    assert_eq!(end(&broker, 3, 0, true).error_code, 0);
    assert_eq!(stable(&broker), Ok(7));
    assert_eq!((state(&broker).as_str(), log_end(&broker, GROUP_TOPIC, 0)), ("CompleteCommit", 2));
    // A late offset commit must not start a new transaction.
    assert_eq!(committed(&broker, 3, commit(9, 0)), ErrorCode::InvalidTxnState);
}

/// KIP-890.
#[test]
fn v5_adds_partition_and_pending_offsets_survive_reload() {
    let (broker, id) = with_groups();
    assert_eq!(committed(&broker, 5, commit(7, 0)), ErrorCode::None);
    let reload = |broker: &TestBroker| {
        broker.elect(id, 0, 2);
        broker.elect(id, 0, 1);
        for _ in 0..3 {
            broker.core.on_tick();
        }
    };
    reload(&broker);
    assert_eq!(stable(&broker), Err(ErrorCode::UnstableOffsetCommit));
    assert_eq!(end(&broker, 5, 0, false).producer_epoch, 1);
    assert_eq!(stable(&broker), Ok(-1));
    assert_eq!(committed(&broker, 5, commit(8, 1)), ErrorCode::None);
    assert_eq!(end(&broker, 5, 1, true).error_code, 0);
    reload(&broker);
    assert_eq!(stable(&broker), Ok(8));
}

/// KIP-890.
#[test]
fn offsets_are_added_with_verification_disabled() {
    let (broker, _) = add_groups(with_topics(TestBroker::unverified(), 1));
    assert_eq!(committed(&broker, 5, commit(7, 0)), ErrorCode::None);
    assert_eq!(state(&broker), "Ongoing");
    assert_eq!(end(&broker, 5, 0, true).error_code, 0);
    assert_eq!(stable(&broker), Ok(7));
}
