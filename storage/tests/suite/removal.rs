//! The removal offset (T13), and other ways in which a compacted log could forget a deletion.

use std::path::Path;

use protocol::{LeaderEpoch, Offset};
use storage::cleaner::OffsetMap;
use storage::memory::Crash;
use storage::{Disk, DiskFile, OpenMode};

use crate::cleaner::{cleaned, compacted, of_producer, offsets, plain, roll_and_commit, tombstone};
use crate::cleaner_harness::{EPOCH, Harness};
use crate::common::{DIR, LogBuilder, now};

/// Lets every delete horizon pass, and makes the log dirty.
fn expire(harness: &mut Harness) {
    harness.clock_ms += 2_000;
    harness.write(&plain(&[99]));
    roll_and_commit(harness);
}

fn expire_and_clean(harness: &mut Harness) {
    expire(harness);
    harness.clean(100).expect("cleans");
    harness.check();
}

#[test]
fn only_an_expired_tombstone_raises_the_removal_offset() {
    let mut harness = cleaned(&[plain(&[1]), tombstone(1), tombstone(2), plain(&[3])]);
    assert_eq!(harness.log.removal_offset(), Offset::ZERO);
    // A follower receives the new value instead of the second tombstone.
    harness.write(&plain(&[2]));
    expire_and_clean(&mut harness);
    assert_eq!(offsets(&harness), [3, 4, 5]);
    assert_eq!(harness.log.removal_offset(), Offset(2));
    expire_and_clean(&mut harness);
    assert_eq!(harness.log.removal_offset(), Offset(2));
}

#[test]
fn a_marker_removed_below_the_removal_offset_still_raises_it() {
    let mut harness = Harness::new(compacted());
    // The first batch of an epoch keeps its marker.
    harness.write(&plain(&[0]));
    for key in [1, 2] {
        harness.write(&of_producer(&[key], 1, true));
        harness.end_transaction(1, true);
    }
    harness.write(&tombstone(3));
    expire_and_clean(&mut harness);
    expire_and_clean(&mut harness);
    assert_eq!(harness.log.removal_offset(), Offset(6));
    harness.write(&plain(&[1]));
    // One cleaning removes the record, and the next sets the marker's delete horizon.
    expire_and_clean(&mut harness);
    expire_and_clean(&mut harness);
    assert_eq!(harness.log.removal_offset(), Offset(6));
    expire_and_clean(&mut harness);
    assert!(!offsets(&harness).contains(&2));
    assert_eq!(harness.log.removal_offset(), Offset(7));
}

#[test]
fn nothing_is_removed_that_would_restart_a_follower() {
    let mut harness = cleaned(&[tombstone(1), tombstone(2), tombstone(3)]);
    for (follower, left, removal_offset) in [(0, 3, 0), (2, 1, 2), (1, 1, 2), (2, 1, 2), (3, 0, 3)]
    {
        expire(&mut harness);
        let mut cleaning = harness.begin().expect("begins").expect("dirty");
        cleaning.retain_for_follower(Offset(follower));
        let mut map = OffsetMap::new(2400, 0.9, [3, 4]);
        while harness.step(&mut cleaning, &mut map).expect("cleans") {}
        assert_eq!(offsets(&harness).iter().filter(|offset| **offset < 3).count(), left);
        assert_eq!(harness.log.removal_offset(), Offset(removal_offset));
    }
}

#[test]
fn no_crash_keeps_a_removal_without_its_offset() {
    for crash in [Crash::KeepAll, Crash::LoseUnsynced] {
        for changes in 0.. {
            let mut harness = cleaned(&[plain(&[1]), tombstone(1), plain(&[2])]);
            expire(&mut harness);
            harness.log.flush().expect("flushed");
            harness.disk.fail_after(changes);
            let result = harness.clean(100);
            harness.crash(crash);
            let is_removed = !offsets(&harness).contains(&1);
            assert!(!is_removed || harness.log.removal_offset() == Offset(2), "after {changes}");
            if result.is_ok() {
                assert!(is_removed);
                break;
            }
        }
    }
}

#[test]
fn an_adopted_removal_offset_covers_only_what_was_copied_in_its_epoch() {
    let mut harness = Harness::new(compacted());
    let adopted = harness.log.begin_adoption(LeaderEpoch(EPOCH), Offset(50));
    adopted.write().expect("written");
    harness.log.complete_adoption(&adopted);
    harness.write(&plain(&[1, 2, 3]));
    harness.crash(Crash::KeepAll);
    assert_eq!(harness.log.removal_offset(), Offset(3));
    // An unclean election makes this replica the leader before it has copied the rest.
    crate::common::append_records(&mut harness.log, 4, 0, EPOCH + 1);
    assert_eq!(harness.log.removal_offset(), Offset(3));
}

/// A stale high watermark makes recovery start from an old producer snapshot.
#[test]
fn a_snapshot_does_not_reopen_a_transaction_whose_marker_was_removed() {
    let mut harness = Harness::new(compacted());
    let distinct = |keys: std::ops::Range<u8>| plain(&keys.collect::<Vec<_>>());
    // Both segments stay too large to be merged, so the snapshot between them survives.
    harness.write(&distinct(10..22));
    harness.write(&of_producer(&[1], 1, true));
    harness.write(&plain(&[2]));
    roll_and_commit(&mut harness);
    let snapshot = harness.model.end;
    harness.end_transaction(1, true);
    harness.write(&distinct(30..42));
    harness.write(&plain(&[1]));
    for _ in 0..4 {
        harness.log.remove_expired_producers(now(i64::MAX / 2));
        expire(&mut harness);
        harness.clean(100).expect("cleans");
    }
    assert_eq!(harness.log.removal_offset(), Offset(snapshot + 1));
    assert!(harness.log.segment_base_offsets().any(|base| base == Offset(snapshot)));
    harness.write(&of_producer(&[3], 2, true));
    harness.end_transaction(2, true);
    roll_and_commit(&mut harness);
    harness.high_watermark = snapshot;
    harness.crash(Crash::KeepAll);
    harness.commit_to(i64::MAX);
    assert_eq!(harness.log.first_unstable_offset(), None);
}

/// Cuts the segment that starts at `base` after its first `bytes`.
fn shorten(harness: &Harness, base: i64, bytes: u64) {
    let path = Path::new(DIR).join(format!("{base:020}.log"));
    harness
        .disk
        .open(&path, OpenMode::ReadWrite)
        .and_then(|file| file.set_len(bytes))
        .expect("cut");
}

/// The records that replace the lost ones were never compacted here. If they counted as clean, a
/// tombstone among them would expire without deleting the value before it.
#[test]
fn the_cleaner_offset_does_not_outlive_the_records_lost_in_recovery() {
    let mut harness = cleaned(&[plain(&[1]), plain(&[2]), plain(&[3])]);
    shorten(&harness, 0, 10);
    harness.flushed = 0;
    storage::internal::disown_manifest(&harness.disk, Path::new(DIR)).expect("removed");
    harness.log = harness.try_reopen(&harness.disk).expect("opens");
    assert_eq!(harness.log.log_end_offset(), Offset::ZERO);
    assert_eq!(harness.log.cleaner_offset(), None);
}

/// With `log.cleanup.policy=compact`, a log is known to be compacted while it is recovered.
#[test]
fn a_lost_segment_tail_is_not_mistaken_for_compaction() {
    let mut harness = Harness::new(compacted());
    harness.write(&plain(&[1]));
    let first_batch = harness.log.size_bytes();
    harness.write(&tombstone(1));
    harness.log.roll(now(harness.clock_ms)).expect("rolls");
    harness.write(&plain(&[2]));
    shorten(&harness, 0, first_batch);
    let log = LogBuilder::new(&harness.disk, Path::new(DIR), compacted()).open();
    assert_eq!(log.log_end_offset(), Offset(1));
}
