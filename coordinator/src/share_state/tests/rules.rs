//! One test for each rule of the share coordinator.

use super::*;

#[test]
fn errors_come_in_kafkas_order_and_write_nothing() {
    let mut fixture = Fixture::new(500);
    fixture.run(0, &[initialize(5, 0), read(3)]);
    let cases = [
        (-1, StateRequest::ReadSummary, ErrorCode::InvalidRequest),
        (0, initialize(-1, 0), ErrorCode::InvalidRequest),
        (0, read(-1), ErrorCode::InvalidRequest),
        (0, write((-1, 2), 0, 0, &[]), ErrorCode::InvalidRequest),
        (1, read(3), ErrorCode::InvalidRequest),
        (1, write((5, 3), 0, 0, &[]), ErrorCode::InvalidRequest),
        (0, read(2), ErrorCode::FencedLeaderEpoch),
        (0, write((4, 2), 0, 0, &[]), ErrorCode::FencedLeaderEpoch),
        (0, write((4, 3), 0, 0, &[]), ErrorCode::FencedStateEpoch),
        (0, initialize(4, 0), ErrorCode::FencedStateEpoch),
        (0, write((5, 3), 0, 0, &[]), ErrorCode::UnknownTopicOrPartition),
        (1, StateRequest::Delete { state_epoch: None }, ErrorCode::UnknownTopicOrPartition),
    ];
    for (partition, request, expected) in cases {
        let result = fixture.shard.handle_request(&key(partition), &request, false, NOW_MS);
        assert_eq!(result.map_err(|error| error.code), Err(expected), "{request:?}");
    }
}

#[test]
fn a_late_write_neither_reopens_records_nor_lowers_the_start_offset() {
    let mut fixture = Fixture::new(500);
    fixture
        .run(0, &[initialize(1, 0), read(0), write((1, 0), 5, 2, &[(6, 6, 2, 1), (8, 8, 4, 1)])]);
    fixture.run(0, &[write((1, 0), 0, 0, &[(0, 9, 0, 3)])]);
    let expected = [(5, 5, 0, 3), (6, 6, 2, 1), (7, 7, 0, 3), (8, 8, 4, 1), (9, 9, 0, 3)];
    assert_eq!(fixture.call(0, &read(0)), Ok(state(1, 5, &expected)));
    let summary = StateSummary {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start_offset: Offset(5),
        delivery_complete_count: 2,
    };
    assert_eq!(fixture.call(0, &StateRequest::ReadSummary), Ok(StateResponse::Summary(summary)));
}

#[test]
fn a_late_initialization_or_deletion_changes_nothing() {
    let mut fixture = Fixture::new(500);
    fixture.run(0, &[initialize(4, 0), write((4, 0), 9, 0, &[])]);
    fixture.run(0, &[initialize(4, 0), StateRequest::Delete { state_epoch: Some(3) }]);
    assert_eq!(fixture.call(0, &read(0)), Ok(state(4, 9, &[])));
    fixture.run(0, &[initialize(5, 2)]);
    assert_eq!(fixture.call(0, &read(0)), Ok(state(5, 2, &[])));
    fixture.run(0, &[StateRequest::Delete { state_epoch: Some(5) }]);
    let summary = fixture.call(0, &StateRequest::ReadSummary);
    assert_eq!(summary, Ok(StateResponse::Summary(StateSummary::UNINITIALIZED)));
}

#[test]
fn batches_may_span_all_offsets_or_none() {
    let mut fixture = Fixture::new(500);
    let ranges = [(i64::MIN, i64::MAX, 0, 1), (i64::MAX, i64::MAX, 2, 1), (9, 3, 4, 1)];
    fixture.run(0, &[initialize(1, -1), write((1, 0), -1, 0, &ranges)]);
    let expected = [(0, i64::MAX - 1, 0, 1), (i64::MAX, i64::MAX, 2, 1)];
    assert_eq!(fixture.call(0, &read(0)), Ok(state(1, -1, &expected)));
}

#[test]
fn only_committed_snapshots_and_tombstones_allow_pruning() {
    let mut fixture = Fixture::new(0);
    fixture.run(0, &[initialize(1, 0)]);
    fixture.run(1, &[initialize(1, 0)]);
    fixture.commit_all();
    fixture.run(0, &[write((1, 0), 5, 0, &[])]);
    fixture.run(1, &[StateRequest::Delete { state_epoch: None }]);
    fixture.append(fixture.shard.tombstones(|_| false));
    let mut offsets = vec![fixture.shard.prune_offset().get()];
    for last in 2..=4 {
        fixture.shard.handle_committed(Offset(last));
        offsets.push(fixture.shard.prune_offset().get());
    }
    assert_eq!(offsets, [0, 1, 2, 5]);
}

#[test]
fn cold_snapshots_release_the_log_and_then_stop() {
    let mut fixture = Fixture::new(500);
    fixture.run(0, &[initialize(1, 0)]);
    fixture.run(1, &[initialize(1, 0), write((1, 0), 5, 0, &[])]);
    assert!(fixture.shard.cold_snapshots(COLD, NOW_MS + 1).is_empty());
    assert_eq!([fixture.snapshot_cold(), fixture.snapshot_cold()], [2, 0]);
    fixture.commit_all();
    assert_eq!(fixture.shard.prune_offset(), Offset(3));
    assert!(fixture.load(0..5).cold_snapshots(COLD, i64::MAX).is_empty());
}

#[test]
fn keys_are_parsed_as_in_kafka() {
    let id = Uuid([1; 16]);
    let parse = |text: String| SharePartitionKey::parse(&text).map(|key| key.to_string());
    assert_eq!(parse(format!("a:b:{id}:3")), Some(format!("a:b:{id}:3")));
    assert_eq!(parse(format!("g:{id}==:+03:")), Some(format!("g:{id}:3")));
    for text in [format!(" :{id}:0"), format!("{id}:0"), format!("g:{id}:x"), "g:t:0".into()] {
        assert_eq!(parse(text), None);
    }
}
