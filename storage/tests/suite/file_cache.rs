//! The cache of open log files: its bound, and the slices that outlive their files (F08).

use std::path::Path;
use std::sync::Arc;

use protocol::{Offset, Records};
use storage::memory::SimDisk;
use storage::{Disk, FileCache, Log, RealDisk};

use crate::common::{LogBuilder, append_records, now, read_all, records, small};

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
