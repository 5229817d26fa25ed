//! The cache of open log files: its bound, and the slices that outlive their files (F08).

use std::path::Path;
use std::sync::Arc;

use protocol::{Offset, Records};
use storage::memory::SimDisk;
use storage::{Disk, FileCache, Log, LogConfig, RealDisk};

use crate::common::{
    LogBuilder, append_records, begin_cleaning, finish_cleaning, now, read_all, records, small,
};

/// `count` logs with 30 batches each, in several segments.
fn logs<D: Disk>(disk: &D, root: &Path, count: usize, cache: &Arc<FileCache>) -> Vec<Log<D>> {
    let open = |number| {
        let dir = root.join(format!("t-{number}"));
        LogBuilder::new(disk, &dir, small()).cached(cache).open()
    };
    let mut logs: Vec<Log<D>> = (0..count).map(open).collect();
    for at in 0..30 {
        for (log, number) in logs.iter_mut().zip(0..) {
            append_records(log, 1, number * 100 + at, 0);
        }
    }
    assert!(logs[0].segment_count() > 2);
    logs
}

fn first_segment<D: Disk>(log: &Log<D>) -> Records {
    log.read(Offset(0), usize::MAX, log.log_end(), true).expect("read").records
}

#[test]
#[cfg(target_os = "linux")]
fn open_files_stay_within_the_capacity_even_while_every_log_is_read() {
    use crate::descriptors::descriptors_in;

    let (root, cache) = (tempfile::tempdir().expect("temporary directory"), FileCache::new(8));
    let mut logs = logs(&RealDisk, root.path(), 40, &cache);
    assert_eq!(descriptors_in(root.path()), 8);

    let response: Vec<Records> = logs.iter().map(first_segment).collect();
    assert_eq!(descriptors_in(root.path()), 9, "those in use, and the last one that was copied");
    assert_eq!(response.iter().filter(|it| matches!(it, Records::File(_))).count(), 8);
    for (read, number) in response.iter().zip(0..) {
        assert_eq!(
            records(&read.read().expect("read"))[..2],
            [(0, number * 100), (1, number * 100 + 1)]
        );
    }
    drop(response);
    assert!(matches!(first_segment(&logs[39]), Records::File(_)), "zero-copy reads resume");

    let tickets: Vec<_> = logs.iter_mut().map(|log| log.begin_flush().expect("begun")).collect();
    assert_eq!(descriptors_in(root.path()), 8, "with {} flushes in progress", tickets.len());
}

#[test]
fn a_slice_survives_eviction_truncation_and_deletion() {
    let (root, cache) = (tempfile::tempdir().expect("temporary directory"), FileCache::new(2));
    let mut logs = logs(&RealDisk, root.path(), 3, &cache);
    let slice = first_segment(&logs[0]);
    assert!(matches!(slice, Records::File(_)));
    let bytes = slice.read().expect("read");
    read_all(&logs[1], Offset(0));
    cache.close_idle();

    logs[0].truncate_to(Offset(1), now(3_000)).expect("truncated");
    cache.close_idle();
    append_records(&mut logs[0], 5, 7_000, 1);
    assert_eq!(records(&read_all(&logs[0], Offset(0)))[..2], [(0, 0), (1, 7_000)]);
    assert_eq!(slice.read().expect("read"), bytes);

    logs.remove(0).remove().expect("removed");
    assert_eq!(slice.read().expect("read"), bytes);
}

#[test]
fn a_closed_file_is_found_after_its_directory_is_renamed() {
    let cache = FileCache::new(4);
    let mut logs = logs(&SimDisk::unordered(), Path::new("/data"), 1, &cache);
    let bytes = read_all(&logs[0], Offset(0));
    cache.close_idle();
    logs[0].rename_to_deleted().expect("renamed");
    assert_eq!(read_all(&logs[0], Offset(0)), bytes);
}

#[test]
fn idle_files_are_closed_when_descriptors_run_out() {
    let (disk, cache) = (SimDisk::unordered(), FileCache::new(100));
    let mut logs = logs(&disk, Path::new("/data"), 2, &cache);
    disk.run_out_of_descriptors(0, 1);
    assert!(logs[0].roll(now(3_000)).expect("the second attempt succeeds"));
    let opens = disk.opens();
    logs[1].read(Offset(29), 1, logs[1].log_end(), true).expect("read");
    assert_eq!(disk.opens(), opens + 1, "the other log's file was closed");
}

/// A compacted log with two batches in each sealed segment, all of one key.
fn compacted<D: Disk>(disk: &D, dir: &Path, segments: i64, cache: &Arc<FileCache>) -> Log<D> {
    let config = LogConfig { compact: true, retention_ms: -1, ..small() };
    let mut log = LogBuilder::new(disk, dir, config).cached(cache).open();
    for at in 0..segments {
        append_records(&mut log, 1, at, 0);
        append_records(&mut log, 1, at, 0);
        log.roll(now(2_000)).expect("rolled");
    }
    log
}

#[test]
#[cfg(target_os = "linux")]
fn a_cleaning_and_its_flush_stay_within_the_capacity() {
    use crate::descriptors::descriptors_in;

    let (root, cache) = (tempfile::tempdir().expect("temporary directory"), FileCache::new(4));
    let mut log = compacted(&storage::TemporaryDisk::default(), root.path(), 30, &cache);
    let mut cleaning = begin_cleaning(&mut log).expect("begun");
    read_all(&log, Offset(0));
    let check = || assert!(descriptors_in(root.path()) <= 4, "{}", descriptors_in(root.path()));
    assert!(finish_cleaning(&mut log, &mut cleaning, check).expect("cleaned"));
    assert_eq!(records(&read_all(&log, Offset(0))), [(59, 29)]);
}

#[test]
fn a_cleaning_or_flush_whose_closed_files_change_ends_without_an_error() {
    let changes: [fn(&mut Log<SimDisk>); 3] = [
        |log| assert!(log.truncate_to(Offset(3), now(2_000)).expect("truncated")),
        |log| log.truncate_fully_and_start_at(Offset(0), None, now(2_000)).expect("emptied"),
        |log| {
            log.increment_log_start(Offset(4)).expect("advanced");
            assert_eq!(log.delete_old_segments(Offset(8), now(2_000)).expect("deleted"), 2);
        },
    ];
    for change in changes {
        let cache = FileCache::new(1);
        let mut log = compacted(&SimDisk::unordered(), Path::new("/data/t-0"), 4, &cache);
        let mut cleaning = begin_cleaning(&mut log).expect("begun");
        change(&mut log);
        let expected = read_all(&log, log.log_start_offset());
        assert!(!finish_cleaning(&mut log, &mut cleaning, || cache.close_idle()).expect("aborted"));
        cleaning.abandon().expect("abandoned");
        assert_eq!(read_all(&log, log.log_start_offset()), expected);
    }
}
