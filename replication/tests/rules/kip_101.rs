//! KIP-101: truncation by leader epoch. T01, T02, T07, T12, H01, E02.

use proptest::prelude::*;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset};
use replication::truncation::FetchResponseStep;
use replication::{EpochEndOffset, EpochEntry, LeaderEpochCache, RoleChange};

use crate::support::{Cluster, TestLog};

fn entry(epoch: i32, start: i64) -> EpochEntry {
    EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset(start) }
}

pub fn cache(entries: &[(i32, i64)]) -> LeaderEpochCache {
    LeaderEpochCache::from_entries(entries.iter().map(|(epoch, start)| entry(*epoch, *start)))
}

fn end(epoch: i32, offset: i64) -> EpochEndOffset {
    EpochEndOffset { epoch: LeaderEpoch(epoch), end_offset: Offset(offset) }
}

#[test]
fn t01_a_restarted_follower_keeps_acknowledged_records_as_leader() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[10, 11]);
    cluster.fetch(2);
    cluster.fetch(2);
    assert_eq!((cluster.high_watermark(1), cluster.high_watermark(2)), (2, 0));
    cluster.restart(2, 0);
    assert_eq!(cluster.log_end(2), 2, "a restart does not truncate");
    cluster.controller.elect(2);
    cluster.publish(2);
    assert_eq!(cluster.node(2).state.leader_epoch_start(), Some(Offset(2)));
    let values: Vec<u32> = cluster.node(2).log.records.iter().map(|r| r.value).collect();
    assert_eq!(values, [10, 11]);

    cluster.restart(1, 2);
    cluster.publish(1);
    assert_eq!(cluster.fetch(1), FetchResponseStep::Append, "nothing diverges");
    assert_eq!(cluster.node(1).log.runs(), [(1, 2)]);
    assert_eq!(cluster.high_watermark(2), 2);
}

#[test]
fn t02_the_old_leader_truncates_below_its_watermark_after_an_unclean_election() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[10]);
    cluster.catch_up(2);
    cluster.controller.isr = vec![1];
    cluster.controller.partition_epoch += 1;
    cluster.publish(1);
    cluster.advance_time(std::time::Duration::from_secs(31));
    cluster.produce(1, &[11]);
    assert_eq!(cluster.high_watermark(1), 2, "the ISR is the leader alone");
    cluster.restart(2, 1);
    cluster.controller.elect(2);
    assert_eq!(cluster.controller.isr, [2]);
    assert_eq!(cluster.controller.recovery, replication::LeaderRecoveryState::Recovering);
    cluster.publish(2);
    cluster.produce(2, &[12]);
    cluster.restart(1, 2);
    cluster.publish(1);
    let FetchResponseStep::Truncate(truncation) = cluster.fetch(1) else {
        panic!("expected divergence");
    };
    assert_eq!(truncation.to, Offset(1));
    assert!(truncation.complete && truncation.below_high_watermark);
    cluster.catch_up(1);
    assert_eq!(cluster.node(1).log.runs(), [(1, 1), (2, 1)]);
    assert_eq!(cluster.node(1).log.records, cluster.node(2).log.records);
    cluster.settle(2);
    assert_eq!(
        cluster.controller.recovery,
        replication::LeaderRecoveryState::Recovered,
        "the leader's first ISR change reports its recovery"
    );
}

#[test]
fn t07_a_new_epoch_with_the_same_leader_restarts_the_fetcher_and_truncates() {
    let mut cluster = Cluster::new(3, 1);
    for _ in 0..4 {
        cluster.controller.elect(1);
    }
    cluster.publish_all();
    cluster.produce(1, &[1, 2]);
    cluster.catch_up(2);
    cluster.catch_up(3);
    // Node 2 gets three records of epoch 5 that the others never see; it misses epoch 6 (node 3).
    cluster.produce(1, &[3, 4, 5]);
    cluster.catch_up(2);
    cluster.node_mut(1).log.truncate_to(2);
    cluster.controller.elect(3);
    cluster.publish(3);
    cluster.publish(1);
    cluster.produce(3, &[60, 61]);
    cluster.catch_up(1);
    cluster.controller.elect(1);
    cluster.publish(1);
    assert_eq!(
        cluster.publish(2),
        RoleChange::Follower { restart_fetcher: true },
        "the leader is the same node, the epoch is not"
    );
    assert!(matches!(cluster.fetch(2), FetchResponseStep::Truncate(_)));
    cluster.catch_up(2);
    assert_eq!(cluster.node(2).log.records, cluster.node(1).log.records);
    assert_eq!(cluster.node(2).log.runs(), [(5, 2), (6, 2)]);
    assert_eq!(
        cluster.publish(2),
        RoleChange::Follower { restart_fetcher: false },
        "a repeated update does not restart the fetcher"
    );
}

#[test]
fn t07_a_leader_that_skipped_epochs_resets_follower_offsets() {
    // Node 1 writes in epoch 1 and misses epoch 2, in which node 2 leads without the record and
    // node 3 truncates it. Node 1 leads again in epoch 3.
    let mut cluster = Cluster::new(3, 1);
    cluster.produce(1, &[7]);
    cluster.fetch(3);
    cluster.fetch(3);
    let known = |cluster: &Cluster| {
        cluster.node(1).state.follower(NodeId(3)).map(|follower| follower.log_end.offset)
    };
    assert_eq!(known(&cluster), Some(Offset(1)));
    cluster.controller.elect(2);
    cluster.publish(2);
    cluster.publish(3);
    cluster.fetch(3);
    assert_eq!(cluster.log_end(3), 0);
    cluster.controller.fence(2);
    assert_eq!((cluster.controller.leader, cluster.controller.leader_epoch), (1, 3));
    cluster.publish(1);
    assert_eq!(known(&cluster), Some(Offset::NONE));
    assert_eq!(cluster.high_watermark(1), 0, "ISR member 3 no longer has the record");
    cluster.publish(3);
    cluster.catch_up(3);
    assert_eq!(cluster.high_watermark(1), 1);
}

#[test]
fn t07_a_re_elected_leader_keeps_follower_offsets() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[7, 8]);
    cluster.catch_up(2);
    cluster.controller.elect(1);
    cluster.publish(1);
    let follower = cluster.node(1).state.follower(NodeId(2)).expect("a replica");
    assert_eq!(follower.log_end.offset, Offset(2));
}

#[test]
fn h01_a_followers_high_watermark_is_one_round_trip_behind() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce(1, &[1]);
    cluster.fetch(3);
    cluster.fetch(3);
    let mut seen = vec![(cluster.high_watermark(1), cluster.high_watermark(2))];
    for _ in 0..3 {
        cluster.fetch(2);
        seen.push((cluster.high_watermark(1), cluster.high_watermark(2)));
    }
    assert_eq!(seen, [(0, 0), (0, 0), (1, 0), (1, 1)]);
}

#[test]
fn e02_epoch_end_offset_table() {
    let mut epochs = cache(&[(2, 0), (4, 10), (7, 25)]);
    let query =
        |epochs: &LeaderEpochCache, epoch| epochs.end_offset_for(LeaderEpoch(epoch), Offset(40));
    for (requested, expected) in [
        (-1, end(-1, -1)),
        (7, end(7, 40)),
        (4, end(4, 25)),
        (3, end(2, 10)),
        (1, end(1, 0)),
        (9, end(-1, -1)),
    ] {
        assert_eq!(query(&epochs, requested), expected, "epoch {requested}");
    }
    assert_eq!(query(&LeaderEpochCache::new(), 0), EpochEndOffset::UNDEFINED);
    assert!(epochs.truncate_from_start(Offset(12)));
    assert_eq!(epochs.entries(), [entry(4, 12), entry(7, 25)]);
    assert_eq!(query(&epochs, 2), end(2, 12));
}

#[test]
fn inv_i9_an_assigned_epoch_replaces_conflicting_entries() {
    let mut epochs = cache(&[(1, 0), (2, 10)]);
    assert!(!epochs.assign(LeaderEpoch(2), Offset(12)), "a later batch of the epoch");
    assert!(epochs.assign(LeaderEpoch(3), Offset(10)), "epoch 2 was never written to");
    assert_eq!(epochs.entries(), [entry(1, 0), entry(3, 10)]);
    assert!(epochs.assign(LeaderEpoch(2), Offset(5)));
    assert_eq!(epochs.entries(), [entry(1, 0), entry(2, 5)]);
    assert_eq!(epochs.epoch_at(Offset(4)), Some(LeaderEpoch(1)));
    assert_eq!(epochs.epoch_at(Offset(5)), Some(LeaderEpoch(2)));
    assert_eq!(epochs.previous_epoch(LeaderEpoch(2)), Some(LeaderEpoch(1)));
    assert_eq!(epochs.previous_epoch(LeaderEpoch(1)), None);
}

#[test]
fn t12_truncating_at_the_log_end_drops_an_empty_epoch() {
    let mut epochs = cache(&[(1, 0), (3, 10)]);
    assert!(epochs.truncate_from_end(Offset(10)), "KAFKA-10706");
    assert_eq!(epochs.entries(), [entry(1, 0)]);
    assert!(!epochs.truncate_from_end(Offset(10)));
}

#[test]
fn t12_a_loaded_cache_is_trimmed_to_the_recovered_log() {
    let mut lost_tail = cache(&[(1, 0), (2, 10), (3, 20)]);
    assert!(lost_tail.trim_to(Offset(0), Offset(12)));
    assert_eq!(lost_tail.entries(), [entry(1, 0), entry(2, 10)]);

    let mut stale_entry = cache(&[(1, 0), (2, 10), (3, 20)]);
    assert!(stale_entry.trim_to(Offset(0), Offset(20)));
    assert_eq!(stale_entry.entries(), [entry(1, 0), entry(2, 10)]);

    let mut deleted_head = cache(&[(1, 0), (2, 10)]);
    assert!(deleted_head.trim_to(Offset(15), Offset(20)));
    assert_eq!(deleted_head.entries(), [entry(2, 15)]);

    let mut nothing_left = cache(&[(1, 0), (2, 10)]);
    assert!(nothing_left.trim_to(Offset(0), Offset(0)));
    assert!(nothing_left.is_empty());

    let mut valid = cache(&[(1, 0), (2, 10)]);
    assert!(!valid.trim_to(Offset(0), Offset(20)));
}

#[test]
fn t12_a_corrupt_checkpoint_yields_a_valid_cache() {
    let damaged = cache(&[(4, 10), (-3, 5), (2, 0), (3, 12), (2, 4), (6, -1)]);
    assert_eq!(damaged.entries(), [entry(2, 0), entry(4, 10)]);
}

#[test]
fn t01_a_leader_records_its_epoch_start_before_serving_requests() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1, 2, 3]);
    cluster.catch_up(2);
    cluster.controller.elect(2);
    cluster.publish(2);
    assert_eq!(cluster.node(2).log.epochs.latest(), Some(entry(2, 3)));
    let result = cluster.node(2).log.epochs.end_offset_for(LeaderEpoch(1), Offset(3));
    assert_eq!(result, end(1, 3));
}

#[test]
fn inv_i10_stale_metadata_is_ignored() {
    let mut cluster = Cluster::new(2, 1);
    let old = cluster.controller.clone();
    cluster.controller.elect(2);
    cluster.publish_all();
    cluster.controller = old;
    assert_eq!(cluster.publish(1), RoleChange::Stale);
    assert_eq!(cluster.node(1).state.leader(), NodeId(2));
    let request = cluster.request(1);
    assert_eq!(cluster.serve(&request).error, ErrorCode::None);
}

#[test]
fn t12_divergence_is_detected_immediately_after_a_restart() {
    let mut cluster = Cluster::new(2, 1);
    cluster.open(1, TestLog::of(&[(1, 10), (2, 2)]), Some(0));
    cluster.controller.leader_epoch = 2;
    cluster.controller.elect(1);
    cluster.publish(1);
    cluster.open(2, TestLog::of(&[(1, 10), (2, 8)]), Some(0));
    cluster.publish(2);
    let reply = cluster.serve(&cluster.request(2));
    assert_eq!(reply.diverging, Some(end(2, 12)), "the leader lost the tail of epoch 2");
}

/// Computes the end of an epoch (E02) from the records, without the cache.
fn end_by_definition(log: &TestLog, requested: i32) -> EpochEndOffset {
    let records =
        || (log.start..log.end()).filter_map(|offset| Some((offset, log.at(offset)?.epoch)));
    let latest = records().next_back().map(|(_, epoch)| epoch);
    if requested == -1 || latest.is_none_or(|latest| latest < requested) {
        return EpochEndOffset::UNDEFINED;
    }
    let floor = records().map(|(_, epoch)| epoch).rfind(|epoch| *epoch <= requested);
    let above = records().find(|(_, epoch)| *epoch > requested).map(|(offset, _)| offset);
    end(floor.unwrap_or(requested), above.unwrap_or(log.end()))
}

proptest! {
    #[test]
    fn e02_the_cache_agrees_with_the_records(
        runs in prop::collection::vec((1..4i32, 1..5i64), 1..8),
        truncation in 0..30i64,
        start in 0..30i64,
        requested in -1..30i32,
    ) {
        let mut epoch = 0;
        let runs: Vec<(i32, i64)> = runs
            .into_iter()
            .map(|(step, count)| {
                epoch += step;
                (epoch, count)
            })
            .collect();
        let mut log = TestLog::of(&runs);
        log.truncate_to(truncation.max(1));
        log.raise_start(start.min(log.end() - 1));
        let found = log.epochs.end_offset_for(LeaderEpoch(requested), Offset(log.end()));
        prop_assert_eq!(found, end_by_definition(&log, requested));
        let before = log.epochs.clone();
        log.recover();
        prop_assert_eq!(log.epochs, before, "recovery does not change a valid cache (T12)");
    }

    #[test]
    fn inv_i9_epochs_and_start_offsets_are_strictly_increasing(
        steps in prop::collection::vec((0..4u8, 0..12i32, 0..30i64), 0..40),
    ) {
        let mut epochs = LeaderEpochCache::new();
        for (what, epoch, offset) in steps {
            match what {
                0 | 1 => drop(epochs.assign(LeaderEpoch(epoch), Offset(offset))),
                2 => drop(epochs.truncate_from_end(Offset(offset))),
                _ => drop(epochs.truncate_from_start(Offset(offset))),
            }
            prop_assert!(
                epochs.entries().windows(2).all(|pair| {
                    pair[0].epoch < pair[1].epoch && pair[0].start_offset < pair[1].start_offset
                }),
                "{:?}",
                epochs.entries()
            );
        }
    }
}

#[test]
fn e02_requires_leadership_and_a_matching_epoch() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1, 2]);
    let query = |id, current| {
        let node = cluster.node(id);
        node.state
            .end_offset_for_leader_epoch(
                LeaderEpoch(current),
                LeaderEpoch(1),
                &node.log.epochs,
                &node.log.facts(),
            )
            .map_err(|error| error.code())
    };
    assert_eq!(query(1, 1), Ok(end(1, 2)));
    assert_eq!(query(1, -1), Ok(end(1, 2)));
    assert_eq!(query(1, 0), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(query(1, 2), Err(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(query(2, 1), Err(ErrorCode::NotLeaderOrFollower));
}
