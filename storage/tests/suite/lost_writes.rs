//! The recovery point never passes a failed write, even if the disk forgets the error because the
//! file was closed.

use std::path::Path;
use std::sync::Arc;

use protocol::{LeaderEpoch, NodeId, Offset, Uuid};
use storage::internal::{fail_writeback, mark_temporary};
use storage::memory::SimDisk;
use storage::{Disk, DynDisk, FileCache, Identity, LeaderAppendOptions, Log, LogConfig, LogDir};

use crate::common::{
    DIR, LogBuilder, append, append_records, begin_cleaning, finish_cleaning, marker, now,
    producer_batch, small,
};

/// A log whose first record is durable, followed by five that are not.
fn written(disk: &impl Disk, cache: &Arc<FileCache>, config: LogConfig) -> Log {
    let mut log = LogBuilder::new(disk, Path::new(DIR), config).cached(cache).open().cast();
    append_records(&mut log, 1, 0, 0);
    log.flush().expect("flushed");
    for at in 1..6 {
        append_records(&mut log, 1, at, 0);
    }
    log
}

fn fail(disk: &SimDisk, extension: &str) -> String {
    let name = format!("{:020}.{extension}", 0);
    fail_writeback(disk, &Path::new(DIR).join(&name)).expect("exists");
    name
}

#[track_caller]
fn assert_flush_fails(log: &mut Log, name: &str) {
    let before = log.recovery_point();
    let error = log.flush().expect_err(name);
    assert!(error.is_storage_failure() && error.to_string().contains(name), "{error}");
    assert_eq!(log.recovery_point(), before);
}

#[test]
fn a_flush_detects_a_lost_batch() {
    let afterwards: [fn(&mut Log); 3] = [
        |_| (),
        |log| drop(append_records(log, 1, 6, 0)),
        |log| assert!(log.roll(now(2_000)).expect("rolled")),
    ];
    for (is_closed, then) in [true, false].into_iter().flat_map(|it| afterwards.map(|f| (it, f))) {
        let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
        let mut log = written(&disk, &cache, small());
        let name = fail(&disk, "log");
        if is_closed {
            cache.close_idle();
        }
        then(&mut log);
        assert_flush_fails(&mut log, &name);
    }
}

#[test]
fn a_file_may_be_closed_at_any_point_of_a_flush() {
    let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
    let mut log = written(&disk, &cache, small());
    let ticket = log.begin_flush().expect("begun").expect("unsynced");
    fail(&disk, "log");
    cache.close_idle();
    assert!(ticket.sync().expect_err("lost").is_storage_failure());

    let disk = SimDisk::unordered();
    let mut log = written(&disk, &cache, small());
    let ticket = log.begin_flush().expect("begun").expect("unsynced");
    ticket.sync().expect("synced");
    append_records(&mut log, 1, 6, 0);
    let name = fail(&disk, "log");
    cache.close_idle();
    append_records(&mut log, 1, 7, 0);
    log.complete_flush(&ticket);
    assert_flush_fails(&mut log, &name);
}

#[test]
fn a_flush_detects_a_write_lost_after_recovery() {
    let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
    drop(written(&disk, &cache, small()));
    let mut log = LogBuilder::new(&disk, Path::new(DIR), small()).cached(&cache).open().cast();
    let name = fail(&disk, "log");
    cache.close_idle();
    assert_flush_fails(&mut log, &name);
}

#[test]
fn a_flush_detects_lost_index_entries() {
    for extension in ["index", "timeindex", "txnindex"] {
        let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
        let mut log = written(&disk, &cache, small());
        append(&mut log, &producer_batch(7, 0, 2, true), 0);
        let options = LeaderAppendOptions::COORDINATOR;
        log.append_as_leader(&marker(7, false), LeaderEpoch(0), options, now(2_000)).expect("ends");
        log.roll(now(2_000)).expect("rolled");
        assert_flush_fails(&mut log, &fail(&disk, extension));
    }
}

#[test]
fn a_cleaned_segment_with_a_lost_write_is_not_installed() {
    let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
    let config = LogConfig { compact: true, ..LogConfig::default() };
    let mut log = written(&disk, &cache, config);
    // One batch that fills the cleaner's write buffer, so that it is written before the last step.
    let mut large = protocol::records::BatchBuilder::new(Offset(0));
    large.append(6, Some(b"large"), Some(&vec![1; 300_000]), []).expect("fits");
    append(&mut log, &large.build().expect("builds"), 0);
    log.roll(now(2_000)).expect("rolled");
    let mut cleaning = begin_cleaning(&mut log).expect("begun");
    let cleaned = Path::new(DIR).join(format!("{:020}.log.cleaned", 0));
    let lose_writes = || {
        let _may_not_exist = fail_writeback(&disk, &cleaned);
        cache.close_idle();
    };
    let error = finish_cleaning(&mut log, &mut cleaning, lose_writes).expect_err("lost");
    assert!(error.is_storage_failure() && log.swaps() == 0, "{error}");
}

#[test]
fn closing_a_file_with_many_unsynced_bytes_makes_a_flush_due() {
    for is_temporary in [false, true] {
        let (disk, cache) = (SimDisk::unordered(), FileCache::new(8));
        let erased = DynDisk::new(disk.clone());
        let erased = if is_temporary { mark_temporary(erased) } else { erased };
        let mut log = written(&erased, &cache, LogConfig::default());
        for _ in 0..2 {
            append_records(&mut log, 20_000, 0, 0);
        }
        assert!(!log.maybe_flush(now(3_000)).expect("the file is open"));
        let syncs = disk.syncs();
        cache.close_idle();
        append_records(&mut log, 1, 0, 0);
        assert_eq!(disk.syncs(), syncs, "closing and appending never sync");
        assert_eq!(log.maybe_flush(now(3_000)).expect("nothing is lost"), !is_temporary);
        append_records(&mut log, 1, 0, 0);
        assert!(!log.maybe_flush(now(3_000)).expect("not due again"));
    }
}

#[test]
fn a_move_detects_a_write_lost_in_its_copy() {
    let disk = SimDisk::unordered();
    let cached = DynDisk::new(disk.clone()).with_cache(FileCache::new(8));
    let identity = Identity { cluster_id: "cluster".into(), node_id: NodeId(1) };
    let to = LogDir::open(&cached, Path::new("/to"), &identity, Uuid([2; 16])).expect("opens");
    let mut log = written(&disk, &FileCache::new(8), small());
    let mut copy = log.begin_move(&to);
    for is_lost in [false, false, true] {
        append_records(&mut log, 1, 6, 0);
        log.plan_move(&mut copy);
        copy.copy(u64::MAX).expect("copied");
        if is_lost {
            let path = copy.future_dir().join(format!("{:020}.log", 0));
            fail_writeback(&disk, &path).expect("exists");
        }
        assert_eq!(copy.sync().is_err(), is_lost);
    }
}
