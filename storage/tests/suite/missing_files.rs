//! A segment file that is deleted from outside fails only the operations that need it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::{LeaderEpoch, Offset};
use storage::internal::missing_file;
use storage::memory::SimDisk;
use storage::{Disk, FileCache, LeaderAppendOptions, Log, LogConfig, Result};

use crate::common::{
    DIR, LogBuilder, append, append_records, begin_cleaning, finish_cleaning, marker, now,
    producer_batch, read_all, records, small,
};

struct Fixture {
    disk: SimDisk,
    cache: Arc<FileCache>,
    log: Log<SimDisk>,
}

impl Fixture {
    /// Segments at 0, 10, 20 and 30, where only the last is empty. Timestamps equal offsets.
    fn new() -> Self {
        let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
        let config = LogConfig { compact: true, retention_ms: -1, ..small() };
        let mut log = LogBuilder::new(&disk, Path::new(DIR), config).cached(&cache).open();
        for at in 0..30 {
            append_records(&mut log, 1, at, 0);
            if at % 10 == 9 {
                log.roll(now(2_000)).expect("rolled");
            }
        }
        assert_eq!(log.segment_count(), 4);
        Self { disk, cache, log }
    }

    fn delete(&self, base_offset: i64, extension: &str) -> PathBuf {
        let path = Path::new(DIR).join(format!("{base_offset:020}.{extension}"));
        self.cache.close_idle();
        self.disk.remove_file(&path).expect("deleted");
        path
    }

    fn first_at(&self, offset: i64) -> Result<i64> {
        let read = self.log.read(Offset(offset), 1, self.log.log_end(), true)?;
        Ok(records(&read.records.read().expect("read"))[0].0)
    }
}

#[track_caller]
fn assert_missing<T: std::fmt::Debug>(result: Result<T>, path: &Path) {
    let error = result.expect_err("the file is needed");
    assert!(error.is_file_error() && !error.is_storage_failure(), "{error}");
    assert_eq!(missing_file(&error), Some(path));
}

#[test]
fn a_missing_log_file_fails_its_readers_and_nothing_else() {
    let mut it = Fixture::new();
    let path = it.delete(10, "log");
    for offset in 10..20 {
        assert_missing(it.first_at(offset), &path);
        assert_missing(it.log.find_by_timestamp(offset), &path);
    }
    it.log.on_high_watermark(Offset(30));
    let mut cleaning = begin_cleaning(&mut it.log).expect("begun");
    assert_missing(finish_cleaning(&mut it.log, &mut cleaning, || ()), &path);
    cleaning.abandon().expect("abandoned");

    append_records(&mut it.log, 1, 30, 0);
    for offset in (0..10).chain(20..=30) {
        assert_eq!(it.first_at(offset).expect("read"), offset);
    }
    it.log.close().expect("closed");
    it.log.increment_log_start(Offset(20)).expect("advanced");
    assert_eq!(it.log.delete_old_segments(Offset(31), now(2_000)).expect("deleted"), 2);
    assert_eq!(records(&read_all(&it.log, Offset(20))).len(), 11);
}

#[test]
fn appends_continue_after_the_active_segment_is_deleted() {
    let mut it = Fixture::new();
    it.delete(30, "log");
    append_records(&mut it.log, 1, 30, 0);
    assert_eq!(it.first_at(30).expect("an empty segment is recreated"), 30);
    let path = it.delete(30, "log");
    append_records(&mut it.log, 1, 31, 0);
    assert_missing(it.first_at(30), &path);
    assert_eq!(it.first_at(31).expect("read"), 31);
    it.log.close().expect("closed");
}

#[test]
fn lookups_do_without_offset_and_time_indexes() {
    let mut it = Fixture::new();
    for (base_offset, extension) in
        [(0, "index"), (10, "timeindex"), (30, "index"), (30, "timeindex")]
    {
        it.delete(base_offset, extension);
    }
    for at in 30..40 {
        append_records(&mut it.log, 1, at, 0);
    }
    it.log.roll(now(2_000)).expect("rolled");
    it.log.close().expect("closed");
    assert_eq!(it.disk.files(Path::new(DIR), "30.index").len(), 1, "written from memory");
    for at in 0..40 {
        assert_eq!(it.first_at(at).expect("read"), at);
        assert_eq!(it.log.find_by_timestamp(at).expect("read").expect("found").offset, Offset(at));
    }
}

#[test]
fn a_missing_transaction_index_does_not_pass_for_an_empty_one() {
    let mut it = Fixture::new();
    append(&mut it.log, &producer_batch(7, 0, 2, true), 0);
    let options = LeaderAppendOptions::COORDINATOR;
    it.log.append_as_leader(&marker(7, false), LeaderEpoch(0), options, now(2_000)).expect("ends");
    let path = it.delete(30, "txnindex");
    assert_missing(it.log.aborted_transactions(Offset(30), Offset(33)), &path);
}

#[test]
fn a_missing_directory_or_an_unfinished_truncation_is_a_storage_failure() {
    let mut it = Fixture::new();
    it.delete(10, "log");
    let prepared =
        [it.log.truncation_point(Offset(15)).err(), it.log.prefix_copy(Offset(15)).err()];
    assert!(prepared.iter().all(|error| error.as_ref().is_some_and(|it| it.is_storage_failure())));
    let error = it.log.truncate_to(Offset(15), now(2_000)).expect_err("the file is needed");
    assert!(error.is_storage_failure(), "{error}");

    let it = Fixture::new();
    it.cache.close_idle();
    storage::remove_partition_dir(&it.disk, Path::new(DIR)).expect("removed");
    assert!(it.first_at(5).expect_err("no directory").is_storage_failure());
}
