//! The share partition's rules (W01, W02), with the responses that Kafka 4.4.0 gives.

use std::time::Duration;

use protocol::{ErrorCode, Offset};
use replication::Instant;
use replication::share_partition::{
    AcknowledgementBatch, AcquireMode, AcquireRequest, Completion, LogBatch, LogRead, RecordState,
    ShareError, ShareLimits, SharePartition, StateChange, StoredRange,
};

use AcquireMode::{BatchOptimized, RecordLimit};
use RecordState::{Acknowledged, Archived, Available};

pub(crate) const GAP: i8 = 0;
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;

const BILLION: i64 = 1_000_000_000;
const THREE_BATCHES: &[(i64, i64)] = &[(0, 2), (3, 5), (6, 9)];

/// A share partition with its log and clock.
pub(crate) struct Leader {
    pub(crate) partition: SharePartition,
    pub(crate) log: Vec<LogBatch>,
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    pub(crate) now: Instant,
}

pub(crate) fn acknowledgement(first: i64, last: i64, types: &[i8]) -> AcknowledgementBatch {
    AcknowledgementBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        types: types.to_vec(),
    }
}

pub(crate) fn stored(first: i64, last: i64, state: RecordState, count: i16) -> StoredRange {
    StoredRange {
        first_offset: Offset(first),
        last_offset: Offset(last),
        state,
        delivery_count: count,
    }
}

impl Leader {
    pub(crate) fn new(batches: &[(i64, i64)]) -> Self {
        let batch = |&(first, last): &(i64, i64)| LogBatch {
            first_offset: Offset(first),
            last_offset: Offset(last),
            is_deliverable: true,
        };
        Self {
            partition: SharePartition::new(Offset::ZERO, &[], ShareLimits::default()),
            log: batches.iter().map(batch).collect(),
            log_start: 0,
            log_end: batches.last().map_or(0, |(_, last)| last + 1),
            now: Instant::ZERO,
        }
    }

    fn with(mut self, change: impl FnOnce(&mut ShareLimits)) -> Self {
        let mut limits = ShareLimits::default();
        change(&mut limits);
        self.partition.set_limits(limits);
        self
    }

    /// Reads at most `max_batches` batches, and returns the first offset, last offset and delivery
    /// count of each acquired range.
    pub(crate) fn acquire(
        &mut self,
        request: &AcquireRequest,
        max_batches: usize,
    ) -> Vec<(i64, i64, i16)> {
        let Some(fetch_offset) = self.partition.next_fetch_offset() else { return Vec::new() };
        let from = fetch_offset.max(Offset(self.log_start));
        let batches = &self.log[self.log.partition_point(|batch| batch.last_offset < from)..];
        let read = LogRead {
            fetch_offset,
            log_start: Offset(self.log_start),
            readable_end: Offset(self.log_end),
            batches: &batches[..batches.len().min(max_batches)],
        };
        let acquired = self.partition.acquire(request, &read, self.now).into_iter();
        acquired
            .map(|it| (it.first_offset.get(), it.last_offset.get(), it.delivery_count))
            .collect()
    }

    fn fetch_as(&mut self, member: &str, mode: AcquireMode, max: i32, size: i32) -> String {
        let request =
            AcquireRequest { member: member.into(), mode, max_records: max, batch_size: size };
        let acquired = self.acquire(&request, usize::MAX).into_iter();
        let ranges = acquired.map(|(first, last, count)| format!("{first}-{last}x{count}"));
        ranges.collect::<Vec<_>>().join(" ")
    }

    fn fetch(&mut self, member: &str) -> String {
        self.fetch_as(member, BatchOptimized, 500, 500)
    }

    fn try_acknowledge(
        &mut self,
        member: &str,
        (first, last): (i64, i64),
        types: &[i8],
    ) -> Result<Completion, ShareError> {
        self.partition.acknowledge(member, &[acknowledgement(first, last, types)], self.now)
    }

    /// Acknowledges as member `a`, and commits the change.
    fn acknowledge(&mut self, offsets: (i64, i64), types: &[i8]) -> StateChange {
        assert_eq!(self.try_acknowledge("a", offsets, types), Ok(Completion::AfterWrite));
        self.commit()
    }

    fn commit(&mut self) -> StateChange {
        let change = self.partition.begin_write().expect("a pending change");
        self.partition.end_write(true);
        change
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        self.partition.expire_locks(self.now);
    }

    fn start(&self) -> i64 {
        self.partition.start_offset().get()
    }
}

#[test]
fn w01_max_records_and_batch_size_shape_the_acquired_ranges() {
    let cases = [
        (BatchOptimized, 1, 500, ["0-2x1", "3-5x1", "6-9x1"]),
        (BatchOptimized, 4, 500, ["0-5x1", "6-9x1", ""]),
        (BatchOptimized, 500, 2, ["0-2x1 3-5x1 6-9x1", "", ""]),
        (BatchOptimized, 500, 4, ["0-5x1 6-9x1", "", ""]),
        (BatchOptimized, 500, i32::MIN, ["0-2x1 3-5x1 6-9x1", "", ""]),
        (BatchOptimized, 0, 500, ["", "", "0-9x1"]),
        (RecordLimit, 1, 500, ["0-0x1", "1-1x1", "2-2x1 3-9x1"]),
        (RecordLimit, 4, 500, ["0-3x1", "4-5x1 6-7x1", "8-9x1"]),
        (RecordLimit, 7, 2, ["0-6x1", "7-9x1", ""]),
    ];
    for (mode, max, size, expected) in cases {
        let mut leader = Leader::new(THREE_BATCHES);
        let first = leader.fetch_as("a", mode, max, size);
        let second = leader.fetch_as("b", mode, max, size);
        assert_eq!([first, second, leader.fetch("c")], expected, "{mode:?} {max} {size}");
    }
}

#[test]
fn w01_each_acknowledgement_type_applies_to_its_offset() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch("a");
    let change =
        leader.acknowledge((0, 6), &[ACCEPT, ACCEPT, RELEASE, REJECT, GAP, RENEW, RELEASE]);
    let ranges = [(0, 1, Acknowledged), (2, 2, Available), (3, 4, Archived), (6, 6, Available)];
    assert_eq!(change.ranges, ranges.map(|(first, last, state)| stored(first, last, state, 1)));
    assert_eq!((change.start_offset, change.delivery_complete_count), (Offset(0), 4));
    assert_eq!((leader.start(), leader.partition.delivery_complete_count()), (2, 2));
    assert_eq!(leader.fetch("b"), "2-2x2 6-6x2");
    let counts = leader.partition.take_counts();
    assert_eq!((counts.accepted, counts.released, counts.rejected, counts.renewed), (2, 2, 1, 1));
}

#[test]
fn w01_an_invalid_acknowledgement_changes_nothing() {
    let mut leader = Leader::new(THREE_BATCHES).with(|limits| limits.renew_enabled = false);
    let (state, request) = (ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest);
    assert_eq!(leader.try_acknowledge("a", (0, 0), &[ACCEPT]).unwrap_err().code, state);
    leader.fetch_as("a", BatchOptimized, 1, 1);
    leader.fetch_as("b", BatchOptimized, 1, 1);
    leader.fetch_as("a", RecordLimit, 2, 1);
    let cases: [(i64, i64, &[i8], ErrorCode, &str); 11] = [
        (3, 5, &[ACCEPT], state, "not the owner of batch record"),
        (7, 8, &[ACCEPT], state, "The offset is not acquired"),
        (1, 2, &[ACCEPT], state, "The offset is not acquired"),
        (6, 6, &[RENEW], state, "not enabled for the group"),
        (10, 12, &[ACCEPT], request, "first offset in request is past"),
        (6, i64::MAX, &[ACCEPT], request, "last offset in request is past"),
        (i64::MIN, i64::MAX, &[ACCEPT, ACCEPT], request, ""),
        (7, 6, &[ACCEPT], request, ""),
        (6, 7, &[], request, ""),
        (6, 7, &[5], request, ""),
        (6, 7, &[ACCEPT, -1], request, ""),
    ];
    let before: Vec<_> = leader.partition.in_flight().collect();
    for (first, last, types, code, text) in cases {
        let batches = [acknowledgement(0, 1, &[ACCEPT]), acknowledgement(first, last, types)];
        let error = leader.partition.acknowledge("a", &batches, leader.now).unwrap_err();
        assert_eq!(error.code, code, "{first}-{last}");
        assert!(error.message.unwrap_or_default().contains(text), "{first}-{last}");
        assert_eq!(leader.partition.in_flight().collect::<Vec<_>>(), before);
    }
    leader.acknowledge((0, 2), &[ACCEPT]);
    assert_eq!(leader.try_acknowledge("b", (0, 2), &[REJECT]), Ok(Completion::Immediate));
}

#[test]
fn w01_a_lock_expires_unless_it_is_renewed() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch("a");
    leader.wait(29);
    assert_eq!(leader.try_acknowledge("a", (3, 5), &[RENEW]), Ok(Completion::Immediate));
    assert_eq!(leader.partition.begin_write(), None);
    leader.wait(1);
    leader.commit();
    assert_eq!(leader.fetch("b"), "0-2x2 6-9x2");
    assert_eq!(leader.partition.next_expiry(), Some(Instant(Duration::from_secs(59))));
    assert_eq!(leader.partition.take_counts().expired, 7);
}

#[test]
fn w01_redelivery_is_throttled_and_ends_at_the_limit() {
    let mut leader = Leader::new(&[(0, 3), (4, 4)]);
    let mut deliveries = Vec::new();
    while leader.start() < 2 {
        deliveries.push(leader.fetch_as("a", BatchOptimized, 500, 4));
        leader.wait(30);
        leader.commit();
    }
    let whole = ["0-3x1 4-4x1", "0-3x2 4-4x2", "0-3x3 4-4x3"];
    assert_eq!(deliveries, [&whole[..], &["0-1x4", "0-0x5", "1-1x5"]].concat());
    assert_eq!(leader.partition.take_counts().archived_at_limit, 2);

    let mut leader = Leader::new(THREE_BATCHES).with(|limits| limits.delivery_count_limit = 2);
    for expected in ["0-9x1", "0-9x2"] {
        assert_eq!(leader.fetch("a"), expected);
        leader.acknowledge((0, 9), &[RELEASE]);
    }
    assert_eq!(leader.start(), 10);
}

#[test]
fn w01_a_closed_session_counts_as_a_delivery() {
    let mut leader = Leader::new(THREE_BATCHES).with(|limits| limits.delivery_count_limit = 2);
    assert_eq!(leader.fetch_as("a", RecordLimit, 4, 1), "0-3x1");
    assert_eq!(leader.fetch("b"), "4-5x1 6-9x1");
    leader.partition.release_member("a");
    assert_eq!(leader.commit().ranges, [stored(0, 3, Available, 1)]);
    assert_eq!(leader.fetch("c"), "0-3x2");
    leader.partition.release_member("c");
    assert_eq!(leader.commit().ranges, [stored(0, 3, Archived, 2)]);
}

#[test]
fn w01_the_lock_limit_counts_from_the_start_offset() {
    let batches = [(0, 59), (60, 119), (120, 179)];
    let mut leader = Leader::new(&batches).with(|limits| limits.max_record_locks = 100);
    assert_eq!(leader.fetch("a"), "0-119x1");
    leader.acknowledge((2, 119), &[ACCEPT]);
    assert_eq!(leader.partition.next_fetch_offset(), None);
    leader.acknowledge((0, 1), &[RELEASE]);
    assert_eq!(leader.fetch("a"), "0-1x2");
    leader.acknowledge((0, 1), &[ACCEPT]);
    assert_eq!(leader.fetch_as("a", RecordLimit, 500, 500), "120-179x1");
}

#[test]
fn w01_aborted_batches_and_gaps_are_archived_without_delivery() {
    let far = 5 * BILLION;
    let mut leader = Leader::new(&[(BILLION, BILLION), (far, far + 1), (far + 2, far + 2)]);
    leader.log[1].is_deliverable = false;
    leader.log_end = far + 10;
    assert_eq!(leader.fetch("a"), format!("{BILLION}-{BILLION}x1 {0}-{0}x1", far + 2));
    assert_eq!(leader.commit().start_offset, Offset(BILLION));
    let change = leader.acknowledge((BILLION, far + 2), &[ACCEPT]);
    assert_eq!((change.start_offset, change.delivery_complete_count), (Offset(far + 3), 0));
    assert_eq!(leader.fetch("a"), "");
    leader.commit();
    assert_eq!(leader.start(), far + 10);
}

#[test]
fn w01_compaction_inside_an_in_flight_batch_does_not_block_the_start_offset() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch("a");
    leader.acknowledge((0, 9), &[RELEASE]);
    leader.log = Leader::new(&[(3, 5)]).log;
    assert_eq!(leader.fetch("a"), "3-5x2");
    leader.acknowledge((3, 5), &[ACCEPT]);
    assert_eq!(leader.fetch("a"), "");
    leader.commit();
    assert_eq!(leader.start(), 10);
}

#[test]
fn w01_offsets_that_the_stored_state_omits_are_delivered_or_skipped() {
    let mut leader = Leader::new(&[(0, 5), (10, 12), (20, 21)]);
    let ranges = [(1, 1, Archived), (4, 4, Available), (11, 20, Acknowledged)];
    let ranges = ranges.map(|(first, last, state)| stored(first, last, state, 1));
    leader.partition = SharePartition::new(Offset(1), &ranges, ShareLimits::default());
    assert_eq!(leader.start(), 2);
    assert_eq!(leader.fetch("a"), "2-3x1 4-4x2 5-5x1 10-10x1 21-21x1");
    leader.acknowledge((2, 10), &[ACCEPT]);
    assert_eq!(leader.start(), 21);
}

#[test]
fn extreme_stored_offsets_do_not_overflow() {
    let ranges = [stored(-5, 3, Available, i16::MAX), stored(2, i64::MAX, Archived, -1)];
    let mut leader = Leader::new(THREE_BATCHES);
    leader.partition = SharePartition::new(Offset::ZERO, &ranges, ShareLimits::default());
    assert_eq!(leader.fetch("a"), format!("0-0x{}", i16::MAX));
    assert_eq!(leader.acknowledge((0, 0), &[RELEASE]).delivery_complete_count, i32::MAX);
    leader.partition = SharePartition::new(Offset(i64::MAX), &[], ShareLimits::default());
    assert_eq!(leader.fetch("a"), "");
}

#[test]
fn w01_the_log_start_offset_passes_in_flight_records() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch_as("a", BatchOptimized, 6, 500);
    leader.acknowledge((0, 0), &[RELEASE]);
    leader.log_start = 4;
    assert_eq!(leader.fetch("b"), "6-9x1");
    assert_eq!(leader.partition.begin_write().unwrap().start_offset, Offset(4));
    // The next leader can have a lower log start offset, so this needs a committed write too.
    assert_eq!(leader.try_acknowledge("a", (1, 3), &[ACCEPT]), Ok(Completion::AfterWrite));
    leader.partition.end_write(false);
    leader.acknowledge((1, 5), &[ACCEPT]);
    assert_eq!(leader.start(), 6);
}

#[test]
fn w02_a_change_takes_effect_when_its_write_is_committed() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch("a");
    leader.try_acknowledge("a", (0, 1), &[ACCEPT, RELEASE]).unwrap();
    leader.partition.begin_write().unwrap();
    leader.try_acknowledge("a", (2, 2), &[RELEASE]).unwrap();
    leader.try_acknowledge("a", (3, 9), &[RELEASE]).unwrap();
    assert_eq!(leader.partition.begin_write(), None);
    assert_eq!((leader.fetch("b").as_str(), leader.start()), ("", 0));
    leader.partition.end_write(true);
    assert_eq!((leader.fetch("b").as_str(), leader.start()), ("1-1x2", 1));
    assert_eq!(leader.commit().ranges, [stored(2, 9, Available, 1)]);
}

#[test]
fn w02_a_failed_write_returns_records_to_their_holder_and_repeats_an_expiry() {
    let mut leader = Leader::new(THREE_BATCHES);
    leader.fetch_as("b", BatchOptimized, 1, 1);
    leader.wait(10);
    leader.fetch("a");
    leader.wait(20);
    leader.try_acknowledge("a", (3, 9), &[ACCEPT]).unwrap();
    leader.partition.begin_write().unwrap();
    leader.partition.end_write(false);
    assert_eq!(leader.fetch("c"), "");
    assert_eq!(leader.partition.next_expiry(), Some(Instant(Duration::from_secs(40))));
    let change = leader.acknowledge((3, 9), &[REJECT]);
    assert_eq!(change.ranges, [stored(0, 2, Available, 1), stored(3, 9, Archived, 1)]);
}
