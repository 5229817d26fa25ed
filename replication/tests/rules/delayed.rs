//! Completion of delayed Fetch (F02, F04), Produce (H06, H07) and DeleteRecords (I02) requests.

use protocol::ErrorCode;
use protocol::types::{LeaderEpoch, Offset};
use replication::delayed_fetch::PartitionStatus::{self, Missing, Readable, Rejected};
use replication::delayed_fetch::{ParkedPartition, ReadableEnd, try_complete};
use replication::delayed_produce::{Settlement, ack_status, settle_delete_records};
use replication::trace::FetchCompletion;
use replication::{AckStatus, LogOffsetMetadata, PartitionError};

fn position(offset: i64, segment: i64, position: u32) -> LogOffsetMetadata {
    LogOffsetMetadata::new(Offset(offset), Offset(segment), position)
}

fn parked(start: LogOffsetMetadata) -> ParkedPartition {
    ParkedPartition { start: Some(start), max_bytes: 1000, last_fetched_epoch: LeaderEpoch(-1) }
}

fn end(end: LogOffsetMetadata) -> ReadableEnd {
    ReadableEnd { end, epoch_end: None, is_throttled: false }
}

fn wake(min_bytes: i32, parked: ParkedPartition, now: PartitionStatus) -> Option<FetchCompletion> {
    try_complete(min_bytes, [(parked, now)])
}

#[test]
fn f04_a_to_e_an_unreadable_partition_wakes_the_fetch() {
    let (requested, current) = (LeaderEpoch(1), LeaderEpoch(2));
    for (status, expected) in [
        (Rejected(PartitionError::NotLeaderOrFollower), FetchCompletion::NotLeader),
        (Missing, FetchCompletion::ReplicaRemoved),
        (Rejected(PartitionError::StorageOffline), FetchCompletion::StorageOffline),
        (
            Rejected(PartitionError::FencedLeaderEpoch { requested, current }),
            FetchCompletion::EpochChanged,
        ),
        (
            Rejected(PartitionError::UnknownLeaderEpoch { requested, current }),
            FetchCompletion::EpochChanged,
        ),
    ] {
        assert_eq!(wake(1, parked(position(5, 0, 50)), status), Some(expected));
    }
}

#[test]
fn f04_f_a_truncation_below_the_offset_or_a_roll_with_data_wakes_it() {
    let at_five = parked(position(5, 0, 50));
    assert_eq!(
        wake(1, at_five, Readable(end(position(4, 0, 40)))),
        Some(FetchCompletion::Truncated)
    );
    assert_eq!(
        wake(500, at_five, Readable(end(position(6, 6, 0)))),
        Some(FetchCompletion::SegmentRolled)
    );
}

/// Kafka 4.4.0 also delays a `read_committed` fetch inside the first batch of an open transaction.
#[test]
fn f04_f_an_offset_within_the_first_batch_that_may_not_be_read_waits() {
    assert_eq!(wake(1, parked(position(5, 0, 40)), Readable(end(position(4, 0, 40)))), None);
}

#[test]
fn f04_f_nothing_to_read_right_after_a_roll_does_not_wake_it() {
    // The watermark lies at the end of the old segment, the fetch at the start of the new one.
    let after_roll = parked(position(6, 6, 0));
    assert_eq!(wake(1, after_roll, Readable(end(position(6, 0, 60)))), None);
    let before_roll = parked(position(6, 0, 60));
    assert_eq!(wake(1, before_roll, Readable(end(position(6, 6, 0)))), None);
}

#[test]
fn f02_g_bytes_are_summed_up_to_each_partitions_limit() {
    let start = parked(position(0, 0, 0));
    let now = Readable(end(position(9, 0, 5000)));
    assert_eq!(wake(1000, start, now), Some(FetchCompletion::EnoughBytes));
    assert_eq!(wake(1001, start, now), None, "capped at the partition's max_bytes");
    let two = [(start, now), (start, now)];
    assert_eq!(try_complete(2000, two), Some(FetchCompletion::EnoughBytes));
    assert_eq!(try_complete(2001, two), None);
    let throttled = Readable(ReadableEnd { is_throttled: true, ..end(position(9, 0, 5000)) });
    assert_eq!(wake(1, start, throttled), None);
    let nowhere = ParkedPartition { start: None, ..start };
    assert_eq!(wake(1, nowhere, now), None);
    assert_eq!(try_complete(0, [(nowhere, now)]), Some(FetchCompletion::EnoughBytes));
}

#[test]
fn f04_h_divergence_wakes_the_fetch() {
    let follower =
        ParkedPartition { last_fetched_epoch: LeaderEpoch(3), ..parked(position(5, 0, 50)) };
    let with = |epoch: i32, offset: i64| {
        let epoch_end = Some((LeaderEpoch(epoch), Offset(offset)));
        wake(1, follower, Readable(ReadableEnd { epoch_end, ..end(position(5, 0, 50)) }))
    };
    assert_eq!(with(3, 5), None);
    assert_eq!(with(3, 4), Some(FetchCompletion::Diverging));
    assert_eq!(with(2, 5), Some(FetchCompletion::Diverging));
    assert_eq!(with(-1, -1), Some(FetchCompletion::Diverging));
    let consumer = ParkedPartition { last_fetched_epoch: LeaderEpoch(-1), ..follower };
    let epoch_end = Some((LeaderEpoch(2), Offset(1)));
    let now = Readable(ReadableEnd { epoch_end, ..end(position(5, 0, 50)) });
    assert_eq!(wake(1, consumer, now), None, "no last epoch, no comparison");
}

fn status(high_watermark: i64, maximal_isr: usize) -> Settlement {
    ack_status(Offset(10), Offset(high_watermark), maximal_isr, 2).into()
}

#[test]
fn h07_a_produce_settles_once_it_is_committed() {
    assert_eq!(status(9, 3), Settlement::Pending);
    assert_eq!(status(9, 1), Settlement::Pending, "the ISR size matters only after the commit");
    assert_eq!(status(10, 2).error(), ErrorCode::None);
    assert_eq!(status(10, 1).error(), ErrorCode::NotEnoughReplicasAfterAppend);
}

#[test]
fn h07_a_result_is_final_and_a_pending_partition_times_out() {
    let leadership_lost = || AckStatus::Failed(PartitionError::NotLeaderOrFollower).into();
    let (mut slow, mut committed) = (Settlement::Pending, Settlement::Pending);
    assert!(!slow.advance(|| status(9, 2)));
    assert!(committed.advance(|| status(10, 2)));
    assert_eq!(slow.error(), ErrorCode::RequestTimedOut);
    assert!(slow.advance(leadership_lost) && committed.advance(leadership_lost));
    assert_eq!(slow.error(), ErrorCode::NotLeaderOrFollower);
    assert_eq!(committed.error(), ErrorCode::None);
}

#[test]
fn i02_a_delete_settles_when_the_slowest_live_replica_has_it() {
    assert_eq!(settle_delete_records(Offset(50), Ok(Offset(49))), Settlement::Pending);
    assert_eq!(settle_delete_records(Offset(50), Ok(Offset(50))), Settlement::Settled(0));
    assert_eq!(settle_delete_records(Offset(50), Err(6)), Settlement::Settled(6));
}
