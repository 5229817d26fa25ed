//! The adapters that keep released paths working.
#![allow(deprecated)]

use protocol::{ErrorCode, LeaderEpoch, Offset};
use replication::LogOffsetMetadata;
use replication::delayed_fetch::{
    FetchPartitionFault, FetchWake, ParkedPartition, ReadableEnd, partition_bytes, wake_reason,
};
use replication::delayed_produce::{ProducePartitionNow, Settlement, SettlementTable, settle};
use replication::producer_state::last_stable_offset;
use replication::truncation::{FetchAnswer, FetchAnswerStep, FollowerLog, on_fetch_answer};

use crate::producer::{data, manager};
use crate::support::Cluster;

fn leader(high_watermark: i64, maximal_isr: usize) -> ProducePartitionNow {
    ProducePartitionNow::Leader {
        high_watermark: Offset(high_watermark),
        maximal_isr,
        min_insync_replicas: 2,
    }
}

#[test]
fn h07_a_produce_settles_by_high_watermark_isr_and_leadership() {
    assert_eq!(settle(Offset(10), &leader(9, 3)), Settlement::Pending);
    assert_eq!(
        settle(Offset(10), &leader(9, 1)),
        Settlement::Pending,
        "the ISR size matters only after the commit"
    );
    assert_eq!(settle(Offset(10), &leader(10, 2)), Settlement::Settled(0));
    assert_eq!(settle(Offset(10), &leader(10, 1)), Settlement::Settled(20));
    assert_eq!(settle(Offset(10), &ProducePartitionNow::NotLeader), Settlement::Settled(6));
    let gone = ProducePartitionNow::Unavailable { error_code: 56 };
    assert_eq!(settle(Offset(10), &gone), Settlement::Settled(56));
}

#[test]
fn h07_a_settled_partition_stays_settled_and_the_rest_times_out() {
    let mut table = SettlementTable::new();
    table.push_pending("a", Offset(10));
    table.push_settled("b", 19);
    table.push_pending("c", Offset(5));
    assert_eq!(table.pending().copied().collect::<Vec<_>>(), ["a", "c"]);
    let mut requested = Vec::new();
    let done = table.advance(Some(&"c"), |key, required| {
        requested.push(*key);
        settle(required, &leader(7, 2))
    });
    assert!(!done);
    assert_eq!(requested, ["c"]);
    assert!(!table.advance(None, |_, required| settle(required, &leader(9, 2))));
    let result: Vec<_> = table.clone().into_errors().collect();
    assert_eq!(result, [("a", 7), ("b", 19), ("c", 0)]);
    assert!(table.advance(None, |_, _| Settlement::Settled(6)));
    let result: Vec<_> = table.into_errors().collect();
    assert_eq!(result, [("a", 6), ("b", 19), ("c", 0)], "c settled before leadership was lost");
}

#[test]
fn producer_state_adapters() {
    let mut state = manager();
    state.update(&data(1, 0, 0, 0, 5));
    assert_eq!(state.snapshot_due(), Some(Offset(5)));
    state.on_snapshot_written(Offset(5));
    assert_eq!(state.snapshot_due(), None);
    assert_eq!(state.truncate_and_reload(Offset(0), Offset(5), None, 0), Offset(5));
    assert_eq!(state.truncate_and_reload(Offset(0), Offset(3), None, 0), Offset(0));
    assert_eq!(last_stable_offset(Some(Offset(4)), Offset(9), Offset(6)), Offset(6));
}

#[test]
fn fetch_response_adapter() {
    let cluster = Cluster::new(2, 1);
    let (point, epochs) = (cluster.request(2).point, &cluster.node(2).log.epochs);
    let log = FollowerLog { epochs, log_end: Offset(0), high_watermark: Offset(0) };
    let outcome = FetchAnswer { error: ErrorCode::None, diverging: None };
    assert_eq!(on_fetch_answer(point, Some(point), &outcome, &log), FetchAnswerStep::Append);
    assert_eq!(on_fetch_answer(point, None, &outcome, &log), FetchAnswerStep::Drop);
}

#[test]
fn the_released_delayed_fetch_functions_keep_their_reasons() {
    use FetchPartitionFault as Fault;
    let at = |offset, segment, position| {
        LogOffsetMetadata::new(Offset(offset), Offset(segment), position)
    };
    let parked = ParkedPartition {
        start: Some(at(5, 0, 50)),
        max_bytes: 30,
        last_fetched_epoch: LeaderEpoch(3),
    };
    let up_to = |end, epoch_end| Ok(ReadableEnd { end, epoch_end, is_throttled: false });
    for (now, expected) in [
        (Err(Fault::NotLeader), FetchWake::NotLeader),
        (Err(Fault::NotReplica), FetchWake::NotReplica),
        (Err(Fault::UnknownPartition), FetchWake::UnknownPartition),
        (Err(Fault::StorageOffline), FetchWake::StorageOffline),
        (Err(Fault::EpochMismatch), FetchWake::EpochMismatch),
        (up_to(at(4, 0, 40), None), FetchWake::Truncated),
        (up_to(at(6, 6, 0), None), FetchWake::OlderSegment),
        (up_to(at(5, 0, 50), Some((LeaderEpoch(3), Offset(4)))), FetchWake::Diverging),
    ] {
        assert_eq!(partition_bytes(&parked, &now), Err(expected));
        assert_eq!(wake_reason(1, [(&parked, now)]), Some(expected));
    }
    let two = [(&parked, up_to(at(9, 0, 90), None)); 2];
    assert_eq!([wake_reason(60, two), wake_reason(61, two)], [Some(FetchWake::EnoughBytes), None]);
}
