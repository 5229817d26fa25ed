//! Injects file descriptor exhaustion at every point of a workload. After retries, the log must
//! match a fault-free run, with nothing duplicated or lost.

use std::path::Path;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset};
use storage::cleaner::{CleaningStep, OffsetMap};
use storage::memory::{Crash, SimDisk};
use storage::{
    AbortedTransaction, FileCache, LeaderAppend, LeaderAppendOptions, Log, LogConfig, LogError,
    Result,
};

use crate::common::{
    DIR, LogBuilder, batch, epochs, marker, now, producer_batch, read_all, records, small,
};

type MemLog = Log<SimDisk>;

/// A log operation that can be retried until it succeeds.
enum Step {
    Append(Bytes, i32),
    Follow(i32, i64),
    BecomeLeader(i32),
    Truncate(i64),
    Reset(i64),
    MoveStart(i64),
    Flush,
    Roll,
    Retain(i64),
    Clean,
}

fn apply(log: &mut MemLog, step: &Step) -> Result<()> {
    match step {
        Step::Append(bytes, epoch) => {
            let options = LeaderAppendOptions::CLIENT;
            match log.append_as_leader(bytes, LeaderEpoch(*epoch), options, now(2_000))? {
                LeaderAppend::Appended(_) => Ok(()),
                LeaderAppend::Duplicate(_) => panic!("a failed append wrote its batch"),
            }
        }
        Step::Follow(epoch, base) => {
            let bytes = crate::common::batch_at(*base, *epoch, &[base * 10, base * 10 + 1]);
            log.append_as_follower(&bytes, LeaderEpoch(*epoch), now(2_000)).map(|_| ())
        }
        Step::BecomeLeader(epoch) => log.assign_leader_epoch(LeaderEpoch(*epoch)),
        Step::Truncate(to) => log.truncate_to(Offset(*to), now(2_000)).map(|_| ()),
        Step::Reset(at) => log.truncate_fully_and_start_at(Offset(*at), None, now(2_000)),
        Step::MoveStart(to) => log.increment_log_start(Offset(*to)).map(|_| ()),
        Step::Flush => log.flush(),
        Step::Roll => log.roll(now(2_000)).map(|_| ()),
        Step::Retain(high_watermark) => {
            log.delete_old_segments(Offset(*high_watermark), now(2_000)).map(|_| ())
        }
        Step::Clean => clean(log),
    }
}

fn clean(log: &mut MemLog) -> Result<()> {
    let end = log.log_end_offset();
    let mut map = OffsetMap::new(2_400, 0.9, [3, 4]);
    let Some(cleanable) = log.cleanable(end, now(2_000))? else { return Ok(()) };
    let mut cleaning = log.begin_cleaning(&cleanable, now(2_000))?;
    loop {
        let has_more = match cleaning.step(&mut map, 500)? {
            CleaningStep::Worked(_) => true,
            CleaningStep::Install => log.install_cleaned(&mut cleaning, now(2_000))?,
            CleaningStep::Done => !log.complete_cleaning(&cleaning)?,
        };
        if !has_more {
            return Ok(());
        }
    }
}

fn leader_steps() -> Vec<Step> {
    let plain = |at: i64| Step::Append(batch(&[at, at + 1, at + 2]), 1);
    let mut steps = vec![Step::BecomeLeader(1)];
    steps.extend((0..12).map(|at| plain(at * 10)));
    steps.extend([
        Step::Append(producer_batch(7, 0, 3, true), 1),
        Step::Append(marker(7, false), 1),
        Step::Append(producer_batch(7, 3, 2, true), 1),
        Step::Flush,
        Step::BecomeLeader(4),
        Step::Append(marker(7, true), 4),
        Step::MoveStart(8),
        Step::Retain(30),
        Step::Roll,
    ]);
    steps.extend((20..26).map(|at| Step::Append(batch(&[at * 10]), 4)));
    steps
}

fn follower_steps() -> Vec<Step> {
    let mut steps: Vec<Step> = (0..14).map(|at| Step::Follow(1 + at as i32 / 5, at * 2)).collect();
    steps.extend([Step::Truncate(13), Step::Follow(6, 12), Step::Follow(6, 14), Step::Truncate(3)]);
    steps.extend([Step::Follow(7, 2), Step::Reset(100)]);
    steps.extend((50..60).map(|at| Step::Follow(8, at * 2)));
    steps
}

fn compaction_steps() -> Vec<Step> {
    let mut steps: Vec<Step> = (0..16).map(|at| Step::Append(batch(&[at, at + 1]), 1)).collect();
    steps.extend([Step::Clean, Step::Append(batch(&[90]), 1), Step::Roll, Step::Clean]);
    steps
}

#[derive(PartialEq, Debug)]
struct Snapshot {
    start: Offset,
    end: Offset,
    bytes: Vec<u8>,
    records: Vec<(i64, i64)>,
    epochs: Vec<(i32, i64)>,
    aborted: Vec<AbortedTransaction>,
    producers: usize,
}

fn snapshot(log: &MemLog) -> Snapshot {
    let (start, end) = (log.log_start_offset(), log.log_end_offset());
    let mut bytes = read_all(log, start);
    let records = records(&bytes);
    if log.config().compact {
        // A second cleaning leaves fewer batches without records.
        bytes.clear();
    }
    Snapshot {
        start,
        end,
        bytes,
        records,
        epochs: epochs(log),
        aborted: log.aborted_transactions(start, end).expect("read"),
        producers: log.producers().active_producers().count(),
    }
}

/// Runs `steps` with retries and returns the number of failures.
fn run(log: &mut MemLog, steps: &[Step], cache: &FileCache) -> usize {
    let mut rejected = 0;
    for step in steps {
        cache.close_idle();
        while let Err(error) = apply(log, step) {
            assert!(error.is_out_of_descriptors(), "{error}");
            assert!(!error.is_storage_failure(), "must not count as a storage failure: {error}");
            rejected += 1;
            while log.is_interrupted() {
                check_rejects_operations(log);
                let _may_fail = log.repair(now(2_000));
            }
        }
    }
    rejected
}

/// An interrupted log may have stale segment paths, and using one would look like a disk failure.
fn check_rejects_operations(log: &mut MemLog) {
    let (start, end) = (log.log_start_offset(), log.log_end());
    let errors = [
        ("read", log.read(start, 1, end, true).err()),
        ("offset_metadata", log.offset_metadata(start).err()),
        ("aborted_transactions", log.aborted_transactions(start, end.offset).err()),
        ("find_by_timestamp", log.find_by_timestamp(0).err()),
        ("max_timestamp", log.max_timestamp().err()),
        ("cleanable", log.cleanable(end.offset, now(2_000)).err()),
        ("delete_old_segments", log.delete_old_segments(end.offset, now(2_000)).err()),
        ("flush", log.flush().err()),
        ("roll", log.roll(now(2_000)).err()),
    ];
    for (operation, rejected) in errors {
        let is_rejected = rejected.as_ref().is_some_and(LogError::is_out_of_descriptors);
        assert!(is_rejected, "{operation} of an interrupted log: {rejected:?}");
    }
}

fn check_every_point(config: &LogConfig, steps: &[Step]) {
    check_every_point_with(config, steps, false, [1, 4]);
    // Every step has to open the log files again, and a disk with a cache tries twice.
    check_every_point_with(config, steps, true, [2, 5]);
}

fn check_every_point_with(config: &LogConfig, steps: &[Step], is_cached: bool, failures: [u64; 2]) {
    let (dir, cache) = (Path::new(DIR), FileCache::new(1));
    let open = |disk| {
        let cache = is_cached.then(|| cache.clone());
        LogBuilder { cache, ..LogBuilder::new(&disk, dir, config.clone()) }.open()
    };
    let disk = SimDisk::unordered();
    let mut log = open(disk.clone());
    let before = disk.descriptors();
    assert_eq!(run(&mut log, steps, &cache), 0);
    let needed = disk.descriptors() - before;
    let expected = snapshot(&log);
    let mut rejected = 0;
    for at in 0..needed {
        for times in failures {
            let disk = SimDisk::unordered();
            let mut log = open(disk.clone());
            disk.run_out_of_descriptors(at, times);
            rejected += run(&mut log, steps, &cache);
            disk.run_out_of_descriptors(0, 0);
            assert_eq!(snapshot(&log), expected, "EMFILE at open {at}, {times} times");
            let mut killed = LogBuilder::new(&disk, dir, config.clone());
            (killed.start, killed.recovery_point) = (expected.start.0, log.recovery_point().0);
            killed.cleaner_offset = log.cleaner_offset();
            let copy = disk.after_crash(Crash::KeepAll);
            killed.disk = &copy;
            let killed = killed.open();
            assert_eq!(
                snapshot(&killed).records,
                expected.records,
                "killed after {at}, {times} times"
            );
            log.close().expect("closed");
            let mut again = LogBuilder::new(&disk, dir, config.clone()).clean();
            again.start = expected.start.0;
            assert_eq!(
                snapshot(&again.open()).records,
                expected.records,
                "stopped after {at}, {times} times"
            );
        }
    }
    assert!(rejected > 0);
}

#[test]
fn leader_operations_can_be_retried() {
    check_every_point(&small(), &leader_steps());
}

#[test]
fn leader_operations_can_be_retried_with_flush_per_message() {
    check_every_point(&LogConfig { flush_messages: 1, ..small() }, &leader_steps());
}

#[test]
fn interrupted_truncation_is_repaired() {
    check_every_point(&small(), &follower_steps());
}

#[test]
fn interrupted_cleaning_is_repaired() {
    let config = LogConfig { compact: true, delete: false, ..small() };
    check_every_point(&config, &compaction_steps());
}

#[test]
fn directory_changes_during_flush_are_synced_by_next_flush() {
    let disk = SimDisk::unordered();
    let mut log = LogBuilder::new(&disk, Path::new(DIR), small()).open();
    apply(&mut log, &Step::Append(batch(&[1]), 1)).expect("appended");
    let ticket = log.begin_flush().expect("begun").expect("something to flush");
    ticket.sync().expect("synced");
    log.roll(now(2_000)).expect("rolled");
    log.complete_flush(&ticket);
    apply(&mut log, &Step::Append(batch(&[2]), 1)).expect("appended");
    log.flush().expect("flushed");
    let mut builder = LogBuilder::new(&disk, Path::new(DIR), small());
    builder.recovery_point = log.recovery_point().0;
    let after = disk.after_crash(Crash::LoseUnsynced);
    builder.disk = &after;
    assert_eq!(builder.open().log_end_offset(), Offset(2), "both batches were flushed");
}
