//! Tests that indexes hold no file descriptors, are opened rarely, and remain readable after
//! renames (F08).

use std::path::Path;

use protocol::{Offset, Records};
use storage::memory::SimDisk;
use storage::{Log, LogConfig, RealDisk};

use crate::common::{
    DIR, LogBuilder, append, append_records, batch, now, read_all, small, temporary,
};

/// Counts this process's open file descriptors for paths under `dir`.
#[cfg(target_os = "linux")]
pub fn descriptors_in(dir: &Path) -> usize {
    let entries = std::fs::read_dir("/proc/self/fd").expect("list /proc/self/fd");
    entries
        .filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok())
        .filter(|target| target.starts_with(dir))
        .count()
}

/// One segment with an index entry per batch.
fn dense() -> LogConfig {
    LogConfig { index_interval_bytes: 0, ..LogConfig::default() }
}

#[test]
#[cfg(target_os = "linux")]
fn without_a_cache_a_segment_holds_one_descriptor() {
    use protocol::LeaderEpoch;
    use storage::LeaderAppendOptions;

    use crate::common::{marker, producer_batch};

    let root = tempfile::tempdir().expect("temporary directory");
    let mut logs: Vec<Log<RealDisk>> = Vec::new();
    for number in 0..40 {
        let dir = root.path().join(format!("t-{number}"));
        logs.push(LogBuilder::new(&RealDisk, &dir, dense()).open());
    }
    assert_eq!(descriptors_in(root.path()), 40, "new");
    for log in &mut logs {
        for at in 0..600 {
            append_records(log, 1, at, 0);
        }
        append(log, &producer_batch(7, 0, 2, true), 0);
        let options = LeaderAppendOptions::COORDINATOR;
        log.append_as_leader(&marker(7, false), LeaderEpoch(0), options, now(2_000)).expect("ends");
        assert_eq!(
            log.aborted_transactions(Offset(0), log.log_end_offset()).expect("read").len(),
            1
        );
        log.flush().expect("flushed");
    }
    assert_eq!(descriptors_in(root.path()), 40, "with entries written, and an aborted transaction");
    for log in &mut logs {
        log.close().expect("closed");
    }
    assert_eq!(descriptors_in(root.path()), 40, "closed");
    drop(logs);
    assert_eq!(descriptors_in(root.path()), 0);
    let dir = root.path().join("t-3");
    let log = LogBuilder::new(&RealDisk, &dir, dense()).clean().open();
    assert_eq!(descriptors_in(root.path()), 1, "opened again");
    assert_eq!(log.find_by_timestamp(300).expect("read").expect("exists").offset, Offset(300));
    assert_eq!(descriptors_in(root.path()), 1);
}

#[test]
fn active_index_is_opened_only_to_write_buffered_entries() {
    let disk = SimDisk::unordered();
    let mut log = LogBuilder::new(&disk, Path::new(DIR), dense()).open();
    append_records(&mut log, 1, 0, 0);
    let before = disk.opens();
    for at in 1..500 {
        append_records(&mut log, 1, at, 0);
        log.read(Offset(at / 2), 10, log.log_end(), true).expect("read");
        log.find_by_timestamp(at / 2).expect("read");
    }
    assert_eq!(disk.opens(), before);
    for at in 500..1_500 {
        append_records(&mut log, 1, at, 0);
    }
    // Two indexes, of which 512 entries are written at a time.
    assert_eq!(disk.opens(), before + 2 * 2);
}

#[test]
fn a_sealed_index_is_opened_once_for_a_read() {
    let disk = SimDisk::unordered();
    let mut log = LogBuilder::new(&disk, Path::new(DIR), dense()).open();
    for at in 0..3_000 {
        append_records(&mut log, 1, at, 0);
    }
    log.roll(now(1)).expect("rolled");
    append_records(&mut log, 1, 3_000, 0);
    let before = disk.opens();
    let read = log.read(Offset(1_234), 1_000, log.log_end(), true).expect("read");
    assert_eq!(read.start.offset, Offset(1_234));
    assert_eq!(disk.opens(), before + 1);
}

/// For each offset, returns its position, read upper bound and timestamp lookup result.
fn lookups(log: &Log<RealDisk>, end: i64) -> Vec<(u32, Offset, Offset)> {
    (0..end)
        .map(|at| {
            let found = log.read(Offset(at), 700, log.log_end(), true).expect("read");
            let by_time = log.find_by_timestamp(at * 10).expect("read").expect("exists");
            let Records::File(slice) = &found.records else { panic!("a slice") };
            assert!(!slice.is_empty());
            (found.start.position, found.upper_bound_offset, by_time.offset)
        })
        .collect()
}

#[test]
fn sealed_index_lookups_match_in_memory_lookups() {
    let (_root, _, mut log) = temporary(dense());
    for at in 0..2_100 {
        append(&mut log, &batch(&[at * 10]), 0);
    }
    // The last batch's bound is the log end, also once another segment follows.
    let in_memory = lookups(&log, 2_100);
    log.roll(now(1)).expect("rolled");
    assert_eq!(lookups(&log, 2_100), in_memory);
    for (at, found) in in_memory.iter().enumerate().skip(1) {
        assert!(found.0 > in_memory[at - 1].0, "batch positions increase");
        assert_eq!(found.2, Offset(at as i64));
    }
}

#[test]
fn lookups_survive_directory_rename() {
    let (_root, dir, mut log) = temporary(small());
    for at in 0..100 {
        append(&mut log, &batch(&[at * 10]), 0);
    }
    assert!(log.segment_count() > 3);
    let (before, bytes) = (lookups(&log, 100), read_all(&log, Offset(0)));
    let target = log.rename_to_deleted().expect("renamed");
    assert!(!dir.exists() && target.exists());
    assert_eq!(lookups(&log, 100), before);
    assert_eq!(read_all(&log, Offset(0)), bytes);
    // Truncation, flush and roll use the new path too.
    log.truncate_to(Offset(50), now(1)).expect("truncated");
    log.roll(now(1)).expect("rolled");
    append_records(&mut log, 1, 2_000, 0);
    log.flush().expect("flushed");
    assert_eq!(lookups(&log, 49), before[..49]);
}
