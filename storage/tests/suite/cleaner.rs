//! Tests for individual log compaction rules.

use std::path::Path;

use protocol::records::{BatchBuilder, BatchViews, Compression, TimestampType};
use protocol::{LeaderEpoch, Offset, ProducerId};
use storage::cleaner::{CleaningStep, OffsetMap};
use storage::memory::{Crash, SimDisk};
use storage::{
    BatchTimestamp, Disk, DiskFile, LeaderAppend, LeaderAppendOptions, LogConfig, LogError,
    OpenMode,
};

use crate::cleaner_harness::{Harness, Write, names};
use crate::common::{DIR, LogBuilder, now, read_all, records, small};

pub fn compacted() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 100,
        compact: true,
        delete: false,
        delete_retention_ms: 1_000,
        ..small()
    }
}

pub fn plain(keys: &[u8]) -> Write {
    let records = keys.iter().map(|key| (*key, true)).collect();
    Write { records, compression: Compression::None, producer: 0, transactional: false }
}

pub fn tombstone(key: u8) -> Write {
    Write { records: vec![(key, false)], ..plain(&[]) }
}

pub fn of_producer(keys: &[u8], producer: i64, transactional: bool) -> Write {
    Write { producer, transactional, ..plain(keys) }
}

/// Rolls the log and advances the high watermark, making every record cleanable.
pub fn roll_and_commit(harness: &mut Harness) {
    harness.log.roll(now(harness.clock_ms)).expect("rolls");
    harness.commit_to(i64::MAX);
}

pub fn offsets(harness: &Harness) -> Vec<i64> {
    let bytes = read_all(&harness.log, Offset(0));
    records(&bytes).into_iter().map(|(offset, _)| offset).collect()
}

pub fn cleaned(writes: &[Write]) -> Harness {
    let mut harness = Harness::new(compacted());
    for write in writes {
        harness.write(write);
    }
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    harness
}

#[test]
fn retains_latest_value_at_original_offset() {
    let harness = cleaned(&[plain(&[1, 2, 3]), plain(&[1, 2]), plain(&[4, 1])]);
    assert_eq!(offsets(&harness), [2, 4, 5, 6]);
    assert_eq!(harness.checkpoint, Some(Offset(7)));
    assert_eq!(harness.log.log_end_offset(), Offset(7));
}

#[test]
fn a_batch_that_loses_records_keeps_its_offsets_codec_and_headers() {
    for compression in [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ] {
        let batch = Write { compression, ..of_producer(&[1, 2, 3, 2], 1, false) };
        let harness = cleaned(&[batch, plain(&[1]), plain(&[9])]);
        assert_eq!(offsets(&harness), [2, 3, 4, 5]);
        let bytes = read_all(&harness.log, Offset(0));
        let first = BatchViews::new(&bytes).next().expect("one").expect("complete batch");
        assert_eq!((first.base_offset().0, first.last_offset().0), (0, 3));
        assert_eq!(first.compression(), Ok(compression));
        assert_eq!((first.producer_id(), first.base_sequence()), (ProducerId(1), 0));
        assert_eq!(first.last_sequence(), 3);
        assert_eq!(first.partition_leader_epoch().0, 1);
    }
}

#[test]
fn skips_active_segment_and_unstable_records() {
    let mut harness = Harness::new(compacted());
    harness.write(&plain(&[1]));
    harness.write(&plain(&[1]));
    harness.commit_to(i64::MAX);
    harness.clean(100).expect("nothing to clean");
    assert_eq!(offsets(&harness), [0, 1], "all records are in the active segment");
    roll_and_commit(&mut harness);
    harness.write(&of_producer(&[1], 1, true));
    harness.write(&plain(&[1]));
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    assert_eq!(offsets(&harness), [1, 2, 3], "the transaction is open, and 3 lies above it");
    harness.end_transaction(1, true);
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    assert_eq!(offsets(&harness).first(), Some(&3));
}

/// A delete horizon makes a batch larger, which moves the end of its segment.
#[test]
fn high_watermark_from_before_a_cleaning_still_covers_its_segment() {
    let mut harness = Harness::new(compacted());
    harness.write(&tombstone(1));
    harness.write(&plain(&[2]));
    let high_watermark = harness.log.log_end();
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    let committed = read_all(&harness.log, Offset(1));
    harness.write(&plain(&[3]));
    let read = harness.log.read(Offset(1), 1 << 20, high_watermark, true).expect("reads");
    assert_eq!(read.records.read().expect("has bytes"), committed);
}

#[test]
fn tombstone_deletes_key_and_expires_at_delete_horizon() {
    let mut harness = cleaned(&[plain(&[1, 2]), tombstone(1)]);
    assert_eq!(offsets(&harness), [1, 2]);
    let horizon = |harness: &Harness| {
        let bytes = read_all(&harness.log, Offset(2));
        let batch = BatchViews::new(&bytes).next().expect("one").expect("complete batch");
        batch.delete_horizon()
    };
    let due = horizon(&harness).expect("the first cleaning sets it");
    assert_eq!(due, harness.clock_ms + 1_000);
    for (wait, expected) in [(999, vec![1, 2, 3]), (1, vec![1, 3, 4])] {
        harness.clock_ms += wait;
        harness.write(&plain(&[3]));
        // Undo the clock advance from `write`.
        harness.clock_ms -= 7;
        roll_and_commit(&mut harness);
        harness.clean(100).expect("cleans");
        harness.check();
        let mut found = offsets(&harness);
        found.retain(|offset| expected.contains(offset) || *offset == 2);
        if wait == 999 {
            assert_eq!(horizon(&harness), Some(due), "later cleanings keep the horizon");
            assert!(found.contains(&2));
        } else {
            assert!(!found.contains(&2), "{found:?}");
        }
    }
}

#[test]
fn removes_keyless_records_and_retains_those_beyond_the_map() {
    let harness = cleaned(&[plain(&[255, 1]), plain(&[2])]);
    assert_eq!(offsets(&harness), [1, 2]);
    // A map for one key takes many rounds.
    let mut harness = Harness::new(compacted());
    for key in [1, 255, 2, 1, 3, 2] {
        harness.write(&plain(&[key]));
    }
    roll_and_commit(&mut harness);
    let mut last = Offset(0);
    while harness.checkpoint != Some(Offset(6)) {
        harness.clean(2).expect("cleans");
        harness.check();
        let reached = harness.checkpoint.expect("a round is done");
        assert!(reached > last, "every round makes progress");
        last = reached;
    }
    assert_eq!(offsets(&harness), [3, 4, 5]);
}

#[test]
fn removes_aborted_records_then_expired_marker() {
    let mut harness = Harness::new(compacted());
    harness.write(&plain(&[1]));
    harness.write(&of_producer(&[1, 2], 1, true));
    harness.end_transaction(1, false);
    harness.write(&of_producer(&[5], 1, true));
    harness.end_transaction(1, true);
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    assert_eq!(offsets(&harness), [0, 3, 4, 5], "markers count as records here");
    let aborted = |harness: &Harness| {
        let end = harness.log.log_end_offset();
        harness.log.aborted_transactions(Offset(0), end).expect("searched").len()
    };
    assert_eq!(aborted(&harness), 1, "the first round saw its batches");
    for (wait, left) in [(0, vec![0, 3, 4, 5, 6]), (2_000, vec![0, 4, 5, 6, 7])] {
        harness.clock_ms += wait;
        harness.write(&plain(&[9]));
        roll_and_commit(&mut harness);
        harness.clean(100).expect("cleans");
        harness.check();
        assert_eq!(aborted(&harness), 0, "the index entry is removed");
        let found = offsets(&harness);
        assert_eq!(found.contains(&3), left.contains(&3), "{found:?}");
    }
}

#[test]
fn epochs_first_batch_and_producers_last_batch_are_retained_empty() {
    let mut harness = Harness::new(compacted());
    for _ in 0..3 {
        harness.write(&of_producer(&[1], 1, false));
    }
    harness.write(&plain(&[1]));
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    let bytes = read_all(&harness.log, Offset(0));
    let batches = BatchViews::new(&bytes).map(|batch| batch.expect("complete batch"));
    let kept = batches.map(|batch| (batch.base_offset().0, batch.count(), batch.base_sequence()));
    assert_eq!(kept.collect::<Vec<_>>(), [(0, 0, 0), (2, 0, 2), (3, 1, -1)]);
    for crash in [Crash::KeepAll, Crash::LoseUnsynced] {
        harness.log.flush().expect("flushed");
        harness.flushed = harness.log.recovery_point().0;
        harness.crash(crash);
        harness.check();
    }
    // A fetch in the offset gap gets the empty batch and advances past it.
    let info = harness.log.read(Offset(1), 1, harness.log.log_end(), true).expect("reads");
    let got = info.records.read().expect("reads");
    assert_eq!(
        BatchViews::new(&got).next().expect("one").expect("complete batch").next_offset().0,
        3
    );
}

#[test]
fn merges_small_segments_and_preserves_end_offsets() {
    let mut harness = Harness::new(compacted());
    for _ in 0..30 {
        harness.write(&plain(&[1, 2]));
    }
    roll_and_commit(&mut harness);
    let before = harness.log.segment_count();
    assert!(before > 5);
    harness.clean(100).expect("cleans");
    harness.check();
    assert_eq!(offsets(&harness), [58, 59]);
    harness.write(&plain(&[1, 2]));
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    assert_eq!(harness.log.segment_count(), 2, "one cleaned and one active segment");
    assert_eq!(offsets(&harness), [60, 61]);
}

#[test]
fn dirty_ratio_and_compaction_lags_control_cleaning() {
    let mut harness = Harness::new(compacted());
    harness.write(&plain(&[1, 2]));
    roll_and_commit(&mut harness);
    let cleanable = |harness: &Harness| {
        let cleanable = harness.log.cleanable(harness.last_stable_offset(), now(harness.clock_ms));
        cleanable.expect("cleanable range").expect("compacted")
    };
    assert_eq!(cleanable(&harness).dirty_ratio(), 1.0);
    assert!(cleanable(&harness).is_due(0.99) && !cleanable(&harness).is_due(1.0));
    harness.clean(100).expect("cleans");
    assert_eq!(cleanable(&harness).dirty_ratio(), 0.0);
    assert!(!cleanable(&harness).is_due(0.0));
    harness.write(&plain(&[1, 2]));
    roll_and_commit(&mut harness);
    assert_eq!(cleanable(&harness).dirty_ratio(), 0.5);

    harness.config.min_compaction_lag_ms = 100;
    harness.log.set_config(harness.config.clone());
    assert_eq!(cleanable(&harness).dirty_bytes, 0, "too young");
    harness.clock_ms += 110;
    assert!(cleanable(&harness).dirty_bytes > 0);

    harness.config.max_compaction_lag_ms = 200;
    harness.log.set_config(harness.config.clone());
    assert!(!cleanable(&harness).is_due(0.9));
    harness.clock_ms += 200;
    assert!(cleanable(&harness).is_due(0.9), "overdue");
    // The maximum lag also forces a roll.
    harness.write(&plain(&[1]));
    harness.clock_ms += 300;
    let before = harness.log.segment_count();
    harness.write(&plain(&[1]));
    assert_eq!(harness.log.segment_count(), before + 1);

    harness.config.compact = false;
    harness.log.set_config(harness.config.clone());
    assert_eq!(harness.log.cleanable(Offset(9), now(0)).expect("cleanable range"), None);
}

#[test]
fn f08_a_reader_keeps_the_old_bytes_of_a_segment_that_is_cleaned() {
    let mut harness = Harness::new(compacted());
    for _ in 0..5 {
        harness.write(&plain(&[1, 2]));
    }
    roll_and_commit(&mut harness);
    let info = harness.log.read(Offset(0), 10_000, harness.log.log_end(), true).expect("reads");
    let before = read_all(&harness.log, Offset(0));
    harness.clean(100).expect("cleans");
    harness.log.remove_deleted_files(now(i64::MAX / 4).monotonic).expect("removed");
    assert_eq!(&info.records.read().expect("reads")[..], &before[..]);
    assert_ne!(read_all(&harness.log, Offset(0)), before);
}

#[test]
fn truncation_aborts_cleaning_without_leftover_files() {
    for steps in 0..12 {
        let mut harness = Harness::new(compacted());
        for _ in 0..10 {
            harness.write(&plain(&[1, 2]));
        }
        roll_and_commit(&mut harness);
        harness.write(&plain(&[1]));
        let mut map = OffsetMap::new(2_400, 0.9, [0, 0]);
        let mut cleaning = harness.begin().expect("begins").expect("dirty");
        for _ in 0..steps {
            if !harness.step(&mut cleaning, &mut map).expect("works") {
                break;
            }
        }
        harness.truncate(20);
        while harness.step(&mut cleaning, &mut map).expect("works") {}
        cleaning.abandon().expect("removed");
        harness.check();
        let stray = |name: &String| name.ends_with(".cleaned") || name.ends_with(".swap");
        assert!(!names(&harness.disk).iter().any(stray));
    }
}

#[test]
fn corrupt_segment_is_reported_and_log_is_unchanged() {
    let mut harness = Harness::new(compacted());
    for _ in 0..10 {
        harness.write(&plain(&[1, 2]));
    }
    roll_and_commit(&mut harness);
    // Damage before the flush would be a lost write.
    harness.log.flush().expect("flushed");
    let path = Path::new(DIR).join("00000000000000000000.log");
    let file = harness.disk.open(&path, OpenMode::ReadWrite).expect("exists");
    file.write_at(&[b"x"], 80).expect("damaged");
    let before = read_all(&harness.log, Offset(0));
    let mut map = OffsetMap::new(2_400, 0.9, [0, 0]);
    let mut cleaning = harness.begin().expect("begins").expect("dirty");
    let error = loop {
        match cleaning.step(&mut map, 100) {
            Ok(CleaningStep::Worked(_)) => {}
            Ok(other) => panic!("{other:?}"),
            Err(error) => break error,
        }
    };
    let LogError::CorruptFile { path: reported, position: 0, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!(*reported, path);
    cleaning.abandon().expect("removed");
    assert_eq!(read_all(&harness.log, Offset(0)), before);
}

#[test]
fn follower_replicates_and_recovers_cleaned_log() {
    let mut harness = mixed_workload();
    harness.clean(100).expect("cleans");
    let disk = SimDisk::unordered();
    let mut config = LogConfig { segment_bytes: 400, ..compacted() };
    let mut follower = LogBuilder::new(&disk, Path::new(DIR), config.clone()).open();
    let mut fetches = 0;
    while follower.log_end_offset() < harness.log.log_end_offset() {
        let from = follower.log_end_offset();
        let info = harness.log.read(from, 200, harness.log.log_end(), true).expect("reads");
        let bytes = info.records.read().expect("reads");
        let appended = follower.append_as_follower(&bytes, LeaderEpoch(1), now(1));
        assert!(appended.expect("appended").is_some(), "no progress at {from}");
        fetches += 1;
    }
    assert!(fetches > 3 && follower.segment_count() > 2);
    let all = read_all(&harness.log, Offset(0));
    assert_eq!(read_all(&follower, Offset(0)), all);
    follower.flush().expect("flushed");
    let end = follower.log_end_offset();
    drop(follower);
    // The topic's configs are not known when a broker opens its logs.
    config.compact = false;
    for crash in [Crash::KeepAll, Crash::LoseUnsynced, Crash::Torn(5)] {
        let log = LogBuilder::new(&disk.after_crash(crash), Path::new(DIR), config.clone()).open();
        assert_eq!(log.log_end_offset(), end);
        assert_eq!(read_all(&log, Offset(0)), all);
    }
}

#[test]
fn cleaning_preserves_log_append_time() {
    let mut harness = Harness::new(compacted());
    let options = LeaderAppendOptions {
        timestamp: BatchTimestamp::LogAppendTime,
        ..LeaderAppendOptions::CLIENT
    };
    for (at, compression) in [(5_000, Compression::Gzip), (6_000, Compression::None)] {
        let mut builder = BatchBuilder::new(Offset(0)).compression(compression);
        for (key, timestamp) in [("a", 1), ("b", at), ("c", 99_000)] {
            // Only key `b` appears in both batches.
            let key = if key == "b" { "b".to_owned() } else { format!("{key}{at}") };
            builder.append(timestamp, Some(key.as_bytes()), Some(b"v"), []).expect("fits");
        }
        let batch = builder.build().expect("builds");
        let appended = harness.log.append_as_leader(&batch, LeaderEpoch(1), options, now(at));
        assert!(matches!(appended, Ok(LeaderAppend::Appended(_))));
    }
    harness.model.end = harness.log.log_end_offset().0;
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    let bytes = read_all(&harness.log, Offset(0));
    let first = BatchViews::new(&bytes).next().expect("one").expect("complete batch");
    assert_eq!((first.count(), first.compression()), (2, Ok(Compression::Gzip)));
    assert_eq!(first.timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!(first.max_timestamp(), 5_000);
    assert_eq!(
        records(&bytes),
        [(0, 5_000), (2, 5_000), (3, 6_000), (4, 6_000), (5, 6_000)],
        "every record has its batch's time"
    );
    let found = |time| {
        let found = harness.log.find_by_timestamp(time).expect("searched");
        found.map(|found| (found.offset.0, found.timestamp_ms))
    };
    assert_eq!(found(4_000), Some((0, 5_000)));
    assert_eq!(found(5_001), Some((3, 6_000)));
    assert_eq!(found(6_001), None);
}

/// A log whose cleaning merges segments, drops a transaction, and empties and rewrites batches.
pub fn mixed_workload() -> Harness {
    let mut harness = Harness::new(compacted());
    for round in 0..6 {
        harness.write(&plain(&[1, 2, 3]));
        harness.write(&of_producer(&[1, 4], 1, true));
        harness.end_transaction(1, round % 2 == 0);
        harness.write(&Write { compression: Compression::Lz4, ..plain(&[5, 2, 6, 5]) });
        harness.write(&tombstone(3));
    }
    roll_and_commit(&mut harness);
    harness
}

#[test]
fn crash_at_any_cleaning_step_preserves_data() {
    let mut changes = 0;
    loop {
        let crashes = [Crash::KeepAll, Crash::LoseUnsynced];
        let torn = (0..6).map(|seed| Crash::Torn(seed * 7_919 + changes));
        let mut finished = false;
        for crash in crashes.into_iter().chain(torn) {
            let mut harness = mixed_workload();
            harness.log.flush().expect("flushed");
            harness.flushed = harness.log.recovery_point().0;
            harness.disk.fail_after(changes);
            finished = harness.clean(100).is_ok();
            harness.crash(crash);
            harness.check();
            let stray = |name: &String| {
                [".cleaned", ".swap", ".deleted"].iter().any(|suffix| name.ends_with(suffix))
            };
            assert!(!names(&harness.disk).iter().any(stray), "after {changes} changes");
            harness.clean(100).expect("cleaning resumes");
            harness.check();
        }
        if finished {
            break;
        }
        changes += 1;
    }
    assert!(changes > 40, "the cleaning made {changes} changes");
}

#[test]
fn crash_at_any_swap_recovery_step_preserves_data() {
    let mut checked = 0;
    for changes in 0..120 {
        let mut harness = mixed_workload();
        harness.log.flush().expect("flushed");
        harness.flushed = harness.log.recovery_point().0;
        harness.disk.fail_after(changes);
        if harness.clean(100).is_ok() {
            break;
        }
        let first = harness.disk.after_crash(Crash::KeepAll);
        if !names(&first).iter().any(|name| name.ends_with(".log.swap")) {
            continue;
        }
        for again in 0.. {
            let disk = first.after_crash(Crash::KeepAll);
            disk.fail_after(again);
            let opened = harness.try_reopen(&disk).is_ok();
            for seed in 0..6 {
                let disk = disk.after_crash(Crash::Torn(seed));
                harness.log = harness.try_reopen(&disk).expect("the log opens");
                harness.after_reopening(Crash::LoseUnsynced);
                harness.check();
                checked += 1;
            }
            if opened {
                break;
            }
        }
    }
    assert!(checked > 100, "{checked}");
}

#[test]
fn checkpoint_survives_restart_and_is_ignored_beyond_log_end() {
    let mut harness = mixed_workload();
    harness.clean(100).expect("cleans");
    let end = harness.log.log_end_offset();
    assert_eq!(harness.checkpoint, Some(end));
    harness.crash(Crash::KeepAll);
    let reported = |harness: &Harness| {
        let last_stable = harness.last_stable_offset();
        let cleanable =
            harness.log.cleanable(last_stable, now(harness.clock_ms)).expect("cleanable range");
        cleanable.expect("compacted").first_dirty
    };
    assert_eq!(reported(&harness), end);
    harness.checkpoint = Some(end + 10);
    harness.crash(Crash::KeepAll);
    assert_eq!(reported(&harness), Offset(0));
}

#[test]
fn retains_producers_last_cleanable_batch_despite_later_writes() {
    let mut harness = Harness::new(compacted());
    harness.write(&of_producer(&[1], 1, false));
    harness.write(&plain(&[1]));
    roll_and_commit(&mut harness);
    // Write more batches than producer state keeps. The crash loses the snapshot, and the
    // truncation removes these batches.
    for _ in 0..6 {
        harness.write(&of_producer(&[2], 1, false));
    }
    harness.clean(100).expect("cleans");
    harness.crash(Crash::LoseUnsynced);
    harness.truncate(2);
    harness.check();
    let known = harness.log.producers().entry(ProducerId(1)).map(|entry| entry.last_sequence());
    assert_eq!(known, Some(0));
}

#[test]
fn x03_unreplicated_marker_stays_unstable_after_truncation_or_restart() {
    for restart in [false, true] {
        let mut harness = Harness::new(compacted());
        harness.write(&of_producer(&[1], 1, true));
        harness.commit_to(i64::MAX);
        harness.end_transaction(1, true);
        // The snapshot written by this roll has no open transaction.
        harness.log.roll(now(harness.clock_ms)).expect("rolls");
        harness.write(&plain(&[1]));
        if restart {
            harness.crash(Crash::KeepAll);
        } else {
            harness.truncate(2);
        }
        assert_eq!(harness.last_stable_offset(), Offset(0), "restart: {restart}");
        harness.commit_to(i64::MAX);
        assert_eq!(harness.last_stable_offset(), harness.log.log_end_offset());
    }
}

#[test]
fn abort_in_clean_section_does_not_affect_later_transactions() {
    let mut harness = Harness::new(compacted());
    harness.write(&plain(&[1]));
    harness.write(&of_producer(&[2], 1, true));
    harness.end_transaction(1, false);
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.write(&of_producer(&[1], 1, true));
    harness.end_transaction(1, true);
    roll_and_commit(&mut harness);
    harness.clean(100).expect("cleans");
    harness.check();
    assert!(!offsets(&harness).contains(&0), "the committed value supersedes the first");
}
