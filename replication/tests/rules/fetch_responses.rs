//! Stale fetch responses (T10) and out-of-range offsets (T11, I02).

use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset};
use replication::truncation::{FetchResponseStep, OutOfRangeRecovery};

use crate::support::{Cluster, TestLog};

#[test]
fn t10_a_response_for_a_stale_offset_is_discarded() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &(0..100).collect::<Vec<_>>());
    cluster.catch_up(2);
    cluster.produce(1, &[100, 101, 102, 103]);
    let early = cluster.request(2);
    let late = cluster.serve(&early);
    assert_eq!(late.records.len(), 4);
    cluster.node_mut(2).log.truncate_to(97);
    assert_eq!(cluster.apply(&early, &late), FetchResponseStep::Drop);
    assert_eq!(cluster.log_end(2), 97);
    cluster.catch_up(2);
    assert_eq!(cluster.log_end(2), 104);
    assert_eq!(
        cluster.apply(&early, &late),
        FetchResponseStep::Drop,
        "still stale after catching up"
    );
    assert_eq!(cluster.node(2).log.records, cluster.node(1).log.records);
}

#[test]
fn t10_a_response_from_a_previous_epoch_is_discarded() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce(1, &[1, 2]);
    cluster.catch_up(2);
    cluster.produce(1, &[3]);
    let early = cluster.request(2);
    let late = cluster.serve(&early);
    cluster.controller.elect(3);
    cluster.publish(2);
    assert_eq!(cluster.request(2).point.fetch_offset, early.point.fetch_offset);
    assert_eq!(cluster.apply(&early, &late), FetchResponseStep::Drop);
    assert_eq!(cluster.log_end(2), 2);
}

#[test]
fn t10_a_response_is_discarded_after_truncation_and_regrowth_to_the_same_offset() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1]);
    cluster.controller.isr = vec![2];
    cluster.controller.elect(2);
    cluster.publish_all();
    cluster.produce(2, &[2]);
    let early = cluster.request(1);
    let late = cluster.serve(&early);
    assert!(late.diverging.is_some());
    cluster.catch_up(1);
    assert_eq!((cluster.log_end(1), cluster.high_watermark(1)), (1, 1));
    let point = cluster.request(1).point;
    assert_eq!((point.fetch_offset, point.leader_epoch), (early.point.fetch_offset, 2.into()));
    assert_eq!(cluster.apply(&early, &late), FetchResponseStep::Drop);
    assert_eq!(cluster.log_end(1), 1, "the committed record stays");
}

#[test]
fn t10_a_response_is_discarded_after_becoming_leader() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1]);
    let early = cluster.request(2);
    let late = cluster.serve(&early);
    cluster.controller.elect(2);
    cluster.publish(2);
    assert_eq!(cluster.apply(&early, &late), FetchResponseStep::Drop);
    assert_eq!(cluster.log_end(2), 0);
    let node = cluster.node_mut(2);
    let facts = node.log.facts();
    let rejected = node.state.on_fetch_response(LeaderEpoch(1), Offset(1), Offset(0), &facts);
    assert_eq!(rejected.map_err(|e| e.code()).err(), Some(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn t11_a_follower_below_the_leaders_log_start_restarts_there() {
    let mut cluster = Cluster::new(2, 1);
    cluster.controller.isr = vec![1];
    cluster.open(1, TestLog::of(&[(1, 20)]), Some(20));
    cluster.open(2, TestLog::of(&[(1, 5)]), Some(5));
    cluster.node_mut(1).log.raise_start(15);
    cluster.controller.elect(1);
    cluster.publish_all();
    assert_eq!(cluster.fetch(2), FetchResponseStep::ResolveOutOfRange);
    let node = cluster.node(2);
    assert_eq!((node.log.start, node.log.end()), (15, 15));
    assert_eq!(cluster.high_watermark(2), 15, "raised from 5 to the new log start");
    assert!(cluster.node(2).log.epochs.is_empty());
    cluster.catch_up(2);
    assert_eq!(cluster.log_end(2), 20);
    assert_eq!(cluster.high_watermark(2), 20);
}

#[test]
fn t11_a_follower_beyond_the_leaders_log_end_truncates_to_it() {
    let mut cluster = Cluster::new(2, 1);
    cluster.controller.isr = vec![1];
    cluster.open(1, TestLog::of(&[(1, 20)]), Some(20));
    cluster.open(2, TestLog::of(&[(1, 30)]), Some(20));
    cluster.node_mut(2).log.epochs.clear();
    cluster.controller.elect(1);
    cluster.publish_all();
    assert_eq!(cluster.fetch(2), FetchResponseStep::ResolveOutOfRange);
    assert_eq!(cluster.log_end(2), 20);
    assert_eq!(cluster.fetch(2), FetchResponseStep::Append);
}

#[test]
fn t11_out_of_range_recovery_steps() {
    let latest = |leader, own| OutOfRangeRecovery::on_leader_latest(Offset(leader), Offset(own));
    let earliest =
        |leader, own| OutOfRangeRecovery::on_leader_earliest(Offset(leader), Offset(own));
    assert_eq!(latest(20, 30), OutOfRangeRecovery::TruncateTo(Offset(20)));
    assert_eq!(latest(30, 30), OutOfRangeRecovery::QueryEarliest);
    assert_eq!(latest(40, 30), OutOfRangeRecovery::QueryEarliest);
    assert_eq!(earliest(35, 30), OutOfRangeRecovery::StartAt(Offset(35)));
    assert_eq!(earliest(30, 30), OutOfRangeRecovery::FetchFrom(Offset(30)));
    assert_eq!(earliest(10, 30), OutOfRangeRecovery::FetchFrom(Offset(30)));
}

#[test]
fn h11_an_offset_beyond_the_leaders_end_is_never_counted() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1]);
    let request = cluster.request(2);
    let node = cluster.node_mut(1);
    let facts = node.log.facts();
    let fetch = replication::FollowerFetch {
        fetch_offset: Offset(5).into(),
        log_start_offset: Offset(0),
        leader_log_end: Offset(1),
        broker_epoch: request.broker_epoch,
        at: crate::support::seconds(200),
    };
    let result = node.state.on_follower_fetch(NodeId(2), &fetch, &facts, &node.metadata);
    assert_eq!(result.map_err(|e| e.code()).err(), Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(cluster.high_watermark(1), 0);
}
