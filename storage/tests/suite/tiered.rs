//! Logs with records in the remote tier, and the tier itself, with a crash at every step (R01 to R06).

use std::path::Path;

use protocol::records::BatchBuilder;
use protocol::{LeaderEpoch, Offset, ProducerId, TopicIdPartition, Uuid};
use storage::internal::{
    self, Listing, RemoteError, Retention, Tier, Writer, replace_with_copy, restore_copy,
};
use storage::memory::{Crash, SimDisk};
use storage::{Disk, DynDisk, FlushScope, LeaderAppendOptions, Log};

use crate::common::{
    DIR, LogBuilder, append, append_records, epochs, marker, now, partition, producer_batch,
    read_all, records, small,
};

pub type Result<T> = std::result::Result<T, RemoteError>;

const NOTHING: Retention = Retention { ms: -1, bytes: 0 };

pub fn crashes() -> impl Iterator<Item = Crash> {
    [Crash::KeepAll, Crash::LoseUnsynced].into_iter().chain((0..4).map(Crash::Torn))
}

pub fn open(disk: &SimDisk) -> Log {
    let log: Log = LogBuilder::new(disk, Path::new(DIR), small()).open().cast();
    disk.sync_dir(Path::new("/")).and_then(|()| disk.sync_dir(log.parent_dir())).unwrap();
    log
}

/// Adds batches of five records, four of which fill a segment.
pub fn fill(log: &mut Log, batches: i64, epoch: i32) {
    for _ in 0..batches {
        append_records(log, 5, 1_000 + log.log_end_offset().get(), epoch);
    }
    log.on_high_watermark(log.log_end_offset());
    log.flush().unwrap();
}

pub fn abort(log: &mut Log, producer: i64, epoch: i32) {
    let options = LeaderAppendOptions::COORDINATOR;
    log.append_as_leader(&marker(producer, false), LeaderEpoch(epoch), options, now(1)).unwrap();
}

/// A log of two epochs, whose first segment has an idempotent batch and an open transaction.
pub fn sample(disk: &SimDisk) -> Log {
    let mut log = open(disk);
    append(&mut log, &producer_batch(7, 0, 2, false), 1);
    append(&mut log, &producer_batch(9, 0, 3, true), 1);
    fill(&mut log, 5, 1);
    fill(&mut log, 8, 2);
    log
}

pub fn list(tier: &SimDisk) -> Listing {
    try_list(tier).unwrap()
}

fn try_list(tier: &SimDisk) -> Result<Listing> {
    list_after(tier, None)
}

/// The metadata knows only writer 1.
pub fn list_after(tier: &SimDisk, known: Option<&Listing>) -> Result<Listing> {
    let id = TopicIdPartition { topic_id: Uuid([7; 16]), topic_partition: partition() };
    let tier = Tier { disk: DynDisk::new(tier.clone()), root: "/tier".into() };
    Ok(tier.list(&id, known, &|writer| writer == 1, now(0))?)
}

pub fn writer(epoch: i32) -> Writer {
    Writer { id: 1, epoch: LeaderEpoch(epoch) }
}

pub fn tiered_end(tier: &SimDisk, log: &Log) -> Offset {
    list(tier).select_local(log).intact_end()
}

/// Copies every closed segment that the tier lacks.
pub fn copy_all(tier: &SimDisk, log: &mut Log, epoch: i32) -> Result<()> {
    loop {
        let listing = try_list(tier)?;
        listing.open_tier(false, || true)?;
        listing.claim_and_delete(writer(epoch), log.log_start_offset(), |_, _| {})?;
        if !copy_next(&listing, log, epoch)? {
            return Ok(listing.sync()?);
        }
    }
}

pub fn copy_next(listing: &Listing, log: &mut Log, epoch: i32) -> Result<bool> {
    let next = listing.select_local(log).intact_end();
    let earlier_ms = listing.select(log.epochs(), log.log_start_offset(), next).timestamp_ms();
    let Some(upload) = internal::upload(log, next, log.log_end_offset(), now(2_000))? else {
        return Ok(false);
    };
    listing.commit(&listing.copy(&upload, writer(epoch), earlier_ms, now(2_000))?).map(|()| true)
}

pub fn verify(listing: &Listing, log: &Log, end: Offset) -> Result<()> {
    let remote = listing.select(log.epochs(), log.local_log_start_offset(), end);
    remote.verify(|digest| digest.step(log), now(2_000))
}

/// Deletes every closed segment that is in the tier.
pub fn delete_local(tier: &SimDisk, disk: &SimDisk, log: &mut Log) -> Result<()> {
    let limits = (log.segment_base_offsets().last().unwrap(), tiered_end(tier, log));
    let prefix =
        internal::expire_local(log, NOTHING, limits, now(2_000))?.expect("a copied segment");
    verify(&list(tier), log, prefix.offset())?;
    prefix.write(&DynDisk::new(disk.clone()), log.dir())?;
    Ok(internal::delete_local(log, &prefix, now(2_000))?)
}

/// The log's bytes, from both tiers.
fn read_both(tier: &SimDisk, log: &Log) -> Vec<u8> {
    let (mut bytes, local_start) = (Vec::new(), log.local_log_start_offset());
    let mut next = log.log_start_offset();
    while next < local_start {
        let read = list(tier)
            .select(log.epochs(), next, local_start)
            .read(usize::MAX, local_start, None, now(0))
            .unwrap();
        next = Offset(records(&read.bytes).last().unwrap().0 + 1);
        bytes.extend_from_slice(&read.bytes);
    }
    [bytes, read_all(log, local_start)].concat()
}

/// Everything that a log knows about its records, wherever they are.
pub fn state(tier: &SimDisk, log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let producers = log.producers().encode_snapshot();
    let open = log.first_unstable_offset();
    (log.log_start_offset(), epochs(log), open, producers, read_both(tier, log))
}

#[test]
fn r02_a_crash_during_local_deletion_keeps_the_records_epochs_and_producers() {
    for crash in crashes() {
        for changes in 0.. {
            let (tier, disk) = (SimDisk::new(), SimDisk::unordered());
            let mut log = sample(&disk);
            let before = state(&tier, &log);
            copy_all(&tier, &mut log, 2).unwrap();
            disk.fail_after(changes);
            let result = delete_local(&tier, &disk, &mut log);
            let reopened = open(&disk.after_crash(crash));
            assert_eq!(state(&tier, &reopened), before, "{crash:?} at {changes}");
            if result.is_ok() {
                assert_eq!(reopened.segment_count(), 1);
                assert!(reopened.read(Offset::ZERO, 1, reopened.log_end(), true).is_err());
                break;
            }
        }
    }
}

#[test]
fn r01_a_crash_during_a_copy_leaves_only_whole_segments_and_the_next_leader_finishes() {
    for crash in crashes() {
        for changes in 0.. {
            let (tier, disk) = (SimDisk::unordered(), SimDisk::new());
            let mut log = sample(&disk);
            let before = state(&tier, &log);
            tier.fail_after(changes);
            let result = copy_all(&tier, &mut log, 2);
            let tier = tier.after_crash(crash);
            if result.is_err() {
                copy_all(&tier, &mut log, 3).unwrap();
            }
            delete_local(&tier, &disk, &mut log).unwrap();
            assert_eq!(log.segment_count(), 1);
            assert_eq!(state(&tier, &log), before, "{crash:?} at {changes}");
            let files = tier.files(Path::new("/tier"), ".log");
            assert_eq!(files.len(), 3, "{crash:?} at {changes}");
            if result.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn t12_records_whose_deletion_a_crash_has_undone_get_their_epochs_back() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    let before = state(&tier, &log);
    log.increment_log_start(Offset(42)).unwrap();
    log.begin_flush_of(FlushScope::Rolled).unwrap().expect("the epochs").sync().unwrap();
    let crashed = disk.after_crash(Crash::KeepAll);
    internal::disown_manifest(&crashed, Path::new(DIR)).unwrap();
    let mut builder = LogBuilder::new(&crashed, Path::new(DIR), small());
    builder.recovery_point = log.log_end_offset().get();
    let mut log: Log = builder.open().cast();
    assert_eq!((log.log_start_offset(), epochs(&log)), (Offset::ZERO, vec![(1, 0), (2, 30)]));
    copy_all(&tier, &mut log, 2).and_then(|()| delete_local(&tier, &crashed, &mut log)).unwrap();
    assert_eq!(state(&tier, &log), before);
}

#[test]
fn r01_a_corrupt_segment_is_not_copied() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    disk.flip_bit(&Path::new(DIR).join("00000000000000000000.log"), 400, 1).unwrap();
    let error = copy_all(&tier, &mut log, 2).unwrap_err().to_string();
    assert!(error.contains("the local segment at offset 0 is invalid"), "{error}");
    assert_eq!(tiered_end(&tier, &log), Offset::ZERO);
}

/// Two logs that share 25 records. The first has copied all of its own, and aborted its transaction
/// just after those.
pub fn diverged(tier: &SimDisk) -> (Log, Log, SimDisk) {
    let (disk, other) = (SimDisk::new(), SimDisk::new());
    let [mut old, mut new] = [open(&disk), open(&other)].map(|mut log| {
        append(&mut log, &producer_batch(9, 0, 5, true), 1);
        fill(&mut log, 4, 1);
        log
    });
    abort(&mut old, 9, 1);
    fill(&mut old, 10, 1);
    copy_all(tier, &mut old, 1).unwrap();
    fill(&mut new, 10, 2);
    (old, new, other)
}

#[test]
fn r03_only_the_common_part_of_an_abandoned_segment_belongs_to_the_log() {
    let tier = SimDisk::new();
    let (old, mut new, disk) = diverged(&tier);
    assert!(!old.segment_base_offsets().any(|base| base == Offset(25)), "no segment ends there");
    assert_eq!(tiered_end(&tier, &new), Offset(25));
    let before = state(&tier, &new);
    copy_all(&tier, &mut new, 2).unwrap();
    delete_local(&tier, &disk, &mut new).unwrap();
    assert_eq!(state(&tier, &new), before);
    let listing = list(&tier);
    let aborted = |log: &Log| {
        let remote = listing.select(log.epochs(), Offset::ZERO, Offset(40));
        remote.read(1, Offset(40), Some(&[]), now(0)).unwrap().aborted.len()
    };
    assert_eq!((aborted(&old), aborted(&new)), (1, 0));
    let find = |timestamp| {
        let remote = listing.select(new.epochs(), Offset::ZERO, Offset(25));
        remote.find_by_timestamp(timestamp, None, now(0)).unwrap().map(|found| found.offset.get())
    };
    assert_eq!([find(Some(1_022)), find(Some(1_026)), find(None)], [Some(22), None, Some(24)]);
}

#[test]
fn r04_a_follower_restores_the_state_in_the_middle_of_a_segment() {
    let tier = SimDisk::new();
    diverged(&tier);
    for (offset, open_transaction) in [(25, Some(Offset::ZERO)), (31, None)] {
        let prefix = list(&tier).prefix(LeaderEpoch(1), Offset(offset), now(2_000));
        let (prefix, disk) = (prefix.unwrap(), SimDisk::new());
        let mut log = open(&disk);
        let (shared, of) = (DynDisk::new(disk.clone()), (partition(), small()));
        let copy = restore_copy(&shared, log.dir(), of, (Offset::ZERO, &prefix), now(2_000));
        replace_with_copy(&mut log, copy.unwrap()).and_then(|()| log.repair(now(2_000))).unwrap();
        for log in [log, open(&disk.after_crash(Crash::LoseUnsynced))] {
            assert_eq!((log.log_start_offset().get(), log.log_end_offset().get()), (0, offset));
            assert_eq!(
                (epochs(&log), log.first_unstable_offset()),
                (vec![(1, 0)], open_transaction)
            );
            assert!(log.producers().entry(ProducerId(9)).is_some());
        }
    }
    let other_history = list(&tier).prefix(LeaderEpoch(2), Offset(30), now(2_000));
    assert!(matches!(other_history, Err(RemoteError::Missing(..))));
}

#[test]
fn r05_a_leader_fences_earlier_ones_and_explains_only_what_it_has_deleted() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    let bases: Vec<Offset> = log.segment_base_offsets().collect();
    copy_all(&tier, &mut log, 2).unwrap();
    let stale = list(&tier);
    let upload = internal::upload(&mut log, Offset::ZERO, bases[3], now(0)).unwrap().unwrap();
    let interrupted = stale.copy(&upload, writer(1), None, now(0)).unwrap();
    list(&tier).claim_and_delete(writer(3), bases[1] + 1, |_, _| {}).unwrap();
    assert!(stale.commit(&interrupted).is_err(), "the new leader has removed the copy");
    assert_eq!(
        [2, 3].map(|epoch| list(&tier).fenced_by(LeaderEpoch(epoch)).is_some()),
        [true, false]
    );
    // The next leader's log start offset is behind.
    list(&tier).claim_and_delete(writer(4), Offset::ZERO, |_, _| {}).unwrap();
    let read =
        |from| list(&tier).select(log.epochs(), from, bases[3]).read(1, bases[3], None, now(0));
    assert!(
        matches!(read(Offset::ZERO), Err(RemoteError::DeletedBelow(start)) if start == bases[1])
    );
    let (lost, _) = tier.files(Path::new("/tier"), ".log").pop().unwrap();
    storage::remove_partition_dir(&tier, lost.parent().unwrap()).unwrap();
    assert!(matches!(read(bases[2]), Err(RemoteError::Missing(from, _)) if from == bases[2]));
}

/// KAFKA-20732, where the new leader's segments also overlap those of the old one.
#[test]
fn r06_size_retention_counts_each_record_once() {
    let tier = SimDisk::new();
    let disk = SimDisk::new();
    let (mut old, mut new) = (open(&SimDisk::new()), open(&disk));
    fill(&mut old, 9, 1);
    copy_all(&tier, &mut old, 1).unwrap();
    fill(&mut new, 2, 1);
    new.roll(now(2_000)).unwrap();
    fill(&mut new, 7, 1);
    fill(&mut new, 8, 2);
    copy_all(&tier, &mut new, 2).unwrap();
    let after_first = read_all(&new, Offset(20)).len() as u64;
    // The records from 30 on stay in both tiers.
    let prefix = internal::expire_local(&mut new, NOTHING, (Offset(30), Offset(30)), now(2_000));
    internal::delete_local(&mut new, &prefix.unwrap().unwrap(), now(2_000)).unwrap();
    let listing = list(&tier);
    let remote = listing.select(new.epochs(), Offset::ZERO, new.local_log_start_offset());
    let start = |bytes: u64| {
        let retention = Retention { ms: -1, bytes: bytes as i64 };
        let local_bytes = listing.local_bytes(&new, now(0)).unwrap();
        remote.retained_start(retention, (&remote.sizes(now(0)), local_bytes), now(0)).0
    };
    assert_eq!([start(after_first + 1), start(after_first)], [Offset::ZERO, Offset(20)]);
}

#[test]
fn a_log_that_is_truncated_below_its_local_start_forgets_the_tier() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    copy_all(&tier, &mut log, 2).and_then(|()| delete_local(&tier, &disk, &mut log)).unwrap();
    log.truncate_to(Offset(10), now(2_000)).unwrap();
    assert_eq!(log.log_end_offset(), Offset::ZERO, "the records below 10 would be dropped");
    assert!(disk.files(Path::new(DIR), ".tiered").is_empty());
}

#[test]
fn r06_ordinary_retention_waits_for_the_remote_records_and_then_survives_a_crash() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    copy_all(&tier, &mut log, 2).and_then(|()| delete_local(&tier, &disk, &mut log)).unwrap();
    let end = log.log_end_offset();
    assert_eq!(log.delete_old_segments(end, now(1 << 40)).unwrap(), 0);
    log.increment_log_start(log.local_log_start_offset()).unwrap();
    assert_eq!(log.delete_old_segments(end, now(1 << 40)).unwrap(), 1);
    for crash in crashes() {
        assert_eq!(open(&disk.after_crash(crash)).log_start_offset(), end, "{crash:?}");
    }
}

#[test]
fn r06_records_without_timestamps_age_from_their_append_and_their_copy() {
    let (tier, mut log) = (SimDisk::new(), open(&SimDisk::new()));
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(-1, None, Some(b"value"), []).unwrap();
    let options = LeaderAppendOptions::CLIENT;
    log.append_as_leader(&batch.build().unwrap(), LeaderEpoch(1), options, now(1_500)).unwrap();
    log.roll(now(1_500)).and_then(|_| log.flush()).unwrap();
    copy_all(&tier, &mut log, 1).unwrap();
    let (retention, end) = (Retention { ms: 1_000, bytes: -1 }, tiered_end(&tier, &log));
    let expires = |ms| internal::expire_local(&mut log, retention, (end, end), now(ms)).unwrap();
    assert_eq!([2_500, 2_501].map(expires).map(|prefix| prefix.is_some()), [false, true]);
    let listing = list(&tier);
    let remote = listing.select_local(&log);
    let start = |ms| remote.retained_start(retention, (&remote.sizes(now(ms)), 0), now(ms)).0;
    assert_eq!([3_000, 3_001].map(start), [Offset(0), Offset(1)]);
}
