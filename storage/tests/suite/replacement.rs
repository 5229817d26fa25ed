//! A new copy replaces a log whole or not at all (T13).

use std::path::Path;

use protocol::{LeaderEpoch, Offset};
use storage::internal::{create_copy, replace_with_copy};
use storage::memory::{Crash, SimDisk};
use storage::{Disk, DynDisk, Log};

use crate::common::{DIR, LogBuilder, batch_at, now, partition, read_all, small};

/// Everything that a replacement changes.
fn contents(log: &Log) -> (Vec<u8>, Option<LeaderEpoch>, Offset) {
    (read_all(log, Offset::ZERO), log.latest_epoch(), log.removal_offset())
}

fn fill(log: &mut Log, epoch: i32, records: i64) {
    for base in 0..records {
        let batch = batch_at(base, epoch, &[base]);
        log.append_as_follower(&batch, LeaderEpoch(epoch), now(2_000)).expect("appends");
    }
    let adopted = log.begin_adoption(LeaderEpoch(epoch), Offset(epoch.into()));
    adopted.write().expect("writes");
    log.complete_adoption(&adopted);
    log.flush().expect("flushes");
}

fn open(disk: &SimDisk) -> Log {
    LogBuilder::new(disk, Path::new(DIR), small()).open().cast()
}

/// A log of four segments, and a complete copy of three.
fn log_and_copy(disk: &SimDisk) -> (Log, Log) {
    let mut log = open(disk);
    disk.sync_dir(Path::new("/")).and_then(|()| disk.sync_dir(log.parent_dir())).expect("syncs");
    fill(&mut log, 1, 40);
    let (shared, of) = (DynDisk::new(disk.clone()), (partition(), small()));
    let mut copy = create_copy(&shared, log.dir(), of, Offset::ZERO, now(2_000)).expect("creates");
    fill(&mut copy, 2, 25);
    (log, copy)
}

#[test]
fn a_crash_leaves_the_old_log_or_the_new_one() {
    let torn = (0..4).map(Crash::Torn);
    for crash in [Crash::KeepAll, Crash::LoseUnsynced].into_iter().chain(torn) {
        for changes in 0.. {
            let disk = SimDisk::unordered();
            let (mut log, copy) = log_and_copy(&disk);
            let (old, new) = (contents(&log), contents(&copy));
            disk.fail_after(changes);
            let result = replace_with_copy(&mut log, copy).and_then(|()| log.repair(now(2_000)));
            let disk = disk.after_crash(crash);
            let found = contents(&open(&disk));
            assert!(found == new || (found == old && result.is_err()), "{crash:?} at {changes}");
            assert!(disk.list(Path::new(DIR)).expect("lists").iter().all(|entry| !entry.is_dir));
            if result.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_replacement_that_runs_out_of_descriptors_is_finished_by_the_next_repair() {
    for after in 0.. {
        let disk = SimDisk::new();
        let (mut log, copy) = log_and_copy(&disk);
        let new = contents(&copy);
        replace_with_copy(&mut log, copy).expect("replaces");
        disk.run_out_of_descriptors(after, 1);
        if log.repair(now(2_000)).is_ok() {
            assert!(after > 5, "the repair needs more descriptors than that");
            break;
        }
        log.repair(now(2_000)).expect("repairs");
        assert!(contents(&log) == new, "after {after} descriptors");
    }
}
