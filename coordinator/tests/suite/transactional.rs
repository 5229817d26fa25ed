//! Visibility and deletion of transactional offsets (KIP-98, KIP-447).

use crate::common::{Harness, harness};
use coordinator::{Record, Shard};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, OffsetCommitKey, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
};
use protocol::{ErrorCode, Offset, ProducerId};

fn commit(producer: i64, offset: i64) -> TxnOffsetCommitRequest {
    TxnOffsetCommitRequest {
        transactional_id: "tx".into(),
        group_id: "g".into(),
        producer_id: producer,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: "t1".into(),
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

fn error_of(harness: &mut Harness, request: TxnOffsetCommitRequest) -> i16 {
    harness.call(3, request).topics[0].partitions[0].error_code
}

/// The offset of the group, or the error of its partition.
fn offset(harness: &mut Harness, require_stable: bool) -> Result<i64, i16> {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "t1".into(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        }],
        require_stable,
        ..Default::default()
    };
    let found = harness.call(8, request).groups.remove(0).topics.remove(0).partitions.remove(0);
    if found.error_code == 0 { Ok(found.committed_offset) } else { Err(found.error_code) }
}

fn end(harness: &mut Harness, producer: i64, commit: bool) {
    let at = Offset(i64::try_from(harness.log.len()).unwrap());
    harness.shard.handle_marker(ProducerId(producer), commit, at);
}

#[test]
fn commit_marker_makes_the_offset_visible() {
    let mut harness = harness();
    assert_eq!(error_of(&mut harness, commit(5, 70)), 0);
    assert_eq!(offset(&mut harness, false), Ok(-1));
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    assert_eq!(offset(&mut harness, true), Err(unstable));
    end(&mut harness, 6, true);
    assert_eq!(offset(&mut harness, true), Err(unstable));
    end(&mut harness, 5, true);
    assert_eq!(offset(&mut harness, true), Ok(70));
}

#[test]
fn abort_marker_discards_the_offset() {
    let mut harness = harness();
    error_of(&mut harness, commit(5, 70));
    end(&mut harness, 5, true);
    error_of(&mut harness, commit(5, 80));
    end(&mut harness, 5, false);
    assert_eq!(offset(&mut harness, true), Ok(70));
}

#[test]
fn later_non_transactional_commit_wins() {
    let mut harness = harness();
    error_of(&mut harness, commit(5, 70));
    let plain = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t1".into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: 90,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    harness.call(8, plain);
    end(&mut harness, 5, true);
    assert_eq!(offset(&mut harness, true), Ok(90));
}

#[test]
fn replay_restores_transactional_offsets() {
    let mut harness = harness();
    error_of(&mut harness, commit(5, 70));
    error_of(&mut harness, commit(6, 80));
    let mut shard = Shard::new(harness.config.clone(), 9);
    for (at, (record, _)) in (0..).zip(&harness.log) {
        assert!(matches!(record, Record::OffsetCommit(..)));
        shard.replay_transactional(ProducerId(5 + at), record, Offset(at));
    }
    shard.handle_marker(ProducerId(6), false, Offset(2));
    shard.handle_marker(ProducerId(5), true, Offset(3));
    let output = shard.handle_loaded(&harness.topics, harness.now());
    harness.shard = shard;
    harness.apply_output(output);
    assert_eq!(offset(&mut harness, true), Ok(70));
}

/// KIP-447.
#[test]
fn unknown_member_is_rejected_and_memberless_commit_is_accepted() {
    let mut harness = harness();
    let of_generation = TxnOffsetCommitRequest {
        generation_id_or_member_epoch: 3,
        member_id: "m".into(),
        ..commit(5, 70)
    };
    let error = error_of(&mut harness, of_generation.clone());
    assert_eq!(error, ErrorCode::IllegalGeneration.code());
    error_of(&mut harness, commit(5, 70));
    end(&mut harness, 5, true);
    let error = error_of(&mut harness, of_generation);
    assert_eq!(error, ErrorCode::UnknownMemberId.code());
    assert_eq!(error_of(&mut harness, commit(5, 71)), 0);
}

#[test]
fn pending_offset_creates_the_group() {
    let mut harness = harness();
    error_of(&mut harness, commit(5, 70));
    let listed = |harness: &mut Harness| harness.call(4, ListGroupsRequest::default()).groups.len();
    assert_eq!(listed(&mut harness), 1);
    end(&mut harness, 5, false);
    assert_eq!(listed(&mut harness), 1);
}

#[test]
fn commit_marker_does_not_restore_deleted_offsets() {
    for deletes_group in [true, false] {
        let mut harness = harness();
        error_of(&mut harness, commit(5, 70));
        error_of(&mut harness, commit(6, 80));
        let error_code = if deletes_group {
            let request =
                DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
            harness.call(2, request).results[0].error_code
        } else {
            let partitions = vec![OffsetDeleteRequestPartition::default()];
            let topic = OffsetDeleteRequestTopic { name: "t1".into(), partitions };
            let topics = vec![topic];
            let request = OffsetDeleteRequest { group_id: "g".into(), topics };
            harness.call(0, request).topics[0].partitions[0].error_code
        };
        assert_eq!(error_code, 0);
        assert_eq!(offset(&mut harness, true), Ok(-1), "no offset may remain pending");
        end(&mut harness, 5, true);
        end(&mut harness, 6, true);
        assert_eq!(offset(&mut harness, true), Ok(-1));
    }
}

/// Quadratic behavior here would block the shard's other groups for minutes.
#[test]
fn one_request_deletes_30_000_groups_with_pending_offsets() {
    let mut harness = harness();
    error_of(&mut harness, commit(5, 70));
    let Record::OffsetCommit(key, value) = harness.log[0].0.clone() else { panic!("an offset") };
    let groups_names: Vec<String> = (0..30_000).map(|at| format!("g{at}")).collect();
    for group in &groups_names {
        let key = OffsetCommitKey { group: group.clone(), ..key.clone() };
        let record = Record::OffsetCommit(key, value.clone());
        harness.shard.replay_transactional(ProducerId(5), &record, Offset(1));
    }
    let response = harness.call(2, DeleteGroupsRequest { groups_names, ..Default::default() });
    assert!(response.results.iter().all(|result| result.error_code == 0));
    // The remaining group's offset is still pending.
    end(&mut harness, 5, true);
    assert_eq!(offset(&mut harness, true), Ok(70));
}
