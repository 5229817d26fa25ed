//! Logs in a process that has no file descriptor left: at any point of a history one cannot be had, and the
//! history goes on as if nothing had been. Nothing is written twice, and nothing that was written is lost.

use std::path::Path;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset};
use storage::cleaner::{CleaningStep, OffsetMap};
use storage::memory::{Crash, SimDisk};
use storage::{
    AbortedTransaction, LeaderAppend, LeaderAppendOptions, Log, LogConfig, LogError, Result,
};

use crate::common::{
    DIR, Given, batch, epochs, marker, now, producer_batch, read_all, records, small,
};

type MemLog = Log<SimDisk>;

/// One thing that is done to a log; it may be asked for again until it is done.
enum Step {
    Append(Bytes, i32),
    Follow(i32, i64),
    BecomeLeader(i32),
    Truncate(i64),
    StartOver(i64),
    MoveStart(i64),
    Flush,
    Roll,
    Retain(i64),
    Clean,
}

fn take(log: &mut MemLog, step: &Step) -> Result<()> {
    match step {
        Step::Append(bytes, epoch) => {
            let options = LeaderAppendOptions::CLIENT;
            match log.append_as_leader(bytes, LeaderEpoch(*epoch), options, now(2_000))? {
                LeaderAppend::Appended(_) => Ok(()),
                LeaderAppend::Duplicate(_) => panic!("a refused batch was written"),
            }
        }
        Step::Follow(epoch, base) => {
            let bytes = crate::common::batch_at(*base, *epoch, &[base * 10, base * 10 + 1]);
            log.append_as_follower(&bytes, LeaderEpoch(*epoch), now(2_000)).map(|_| ())
        }
        Step::BecomeLeader(epoch) => log.assign_leader_epoch(LeaderEpoch(*epoch)),
        Step::Truncate(to) => log.truncate_to(Offset(*to), now(2_000)).map(|_| ()),
        Step::StartOver(at) => log.truncate_fully_and_start_at(Offset(*at), None, now(2_000)),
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
        let goes_on = match cleaning.step(&mut map, 500)? {
            CleaningStep::Worked(_) => true,
            CleaningStep::Install => log.install_cleaned(&mut cleaning, now(2_000))?,
            CleaningStep::Done => !log.complete_cleaning(&cleaning)?,
        };
        if !goes_on {
            return Ok(());
        }
    }
}

fn written() -> Vec<Step> {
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

fn followed() -> Vec<Step> {
    let mut steps: Vec<Step> = (0..14).map(|at| Step::Follow(1 + at as i32 / 5, at * 2)).collect();
    steps.extend([Step::Truncate(13), Step::Follow(6, 12), Step::Follow(6, 14), Step::Truncate(3)]);
    steps.extend([Step::Follow(7, 2), Step::StartOver(100)]);
    steps.extend((50..60).map(|at| Step::Follow(8, at * 2)));
    steps
}

fn compacted() -> Vec<Step> {
    let mut steps: Vec<Step> = (0..16).map(|at| Step::Append(batch(&[at, at + 1]), 1)).collect();
    steps.extend([Step::Clean, Step::Append(batch(&[90]), 1), Step::Roll, Step::Clean]);
    steps
}

#[derive(PartialEq, Debug)]
struct Seen {
    start: Offset,
    end: Offset,
    bytes: Vec<u8>,
    records: Vec<(i64, i64)>,
    epochs: Vec<(i32, i64)>,
    aborted: Vec<AbortedTransaction>,
    producers: usize,
}

fn see(log: &MemLog) -> Seen {
    let (start, end) = (log.log_start_offset(), log.log_end_offset());
    let mut bytes = read_all(log, start);
    let records = records(&bytes);
    if log.config().compact {
        // A second cleaning leaves fewer batches without records.
        bytes.clear();
    }
    Seen {
        start,
        end,
        bytes,
        records,
        epochs: epochs(log),
        aborted: log.aborted_transactions(start, end).expect("read"),
        producers: log.producers().active_producers().count(),
    }
}

/// Plays `steps`, asking again for what was refused; gives how often it was.
fn play(log: &mut MemLog, steps: &[Step]) -> usize {
    let mut refused = 0;
    for step in steps {
        while let Err(error) = take(log, step) {
            assert!(error.is_out_of_descriptors(), "{error}");
            assert!(!error.is_storage_failure(), "the disk is not to blame: {error}");
            refused += 1;
            while log.is_interrupted() {
                check_refuses_everything(log);
                let _still_none = log.mend(now(2_000));
            }
        }
    }
    refused
}

/// Its segments may have other names by now than it knows: a look at one would seem to find the disk at fault.
fn check_refuses_everything(log: &mut MemLog) {
    let (start, end) = (log.log_start_offset(), log.log_end());
    let answers = [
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
    for (what, refused) in answers {
        let is_refused = refused.as_ref().is_some_and(LogError::is_out_of_descriptors);
        assert!(is_refused, "{what} of an interrupted log: {refused:?}");
    }
}

fn check_every_point(config: &LogConfig, steps: &[Step]) {
    let dir = Path::new(DIR);
    let disk = SimDisk::unordered();
    let mut log = Given::new(&disk, dir, config.clone()).open();
    let before = disk.descriptors();
    assert_eq!(play(&mut log, steps), 0);
    let expected = see(&log);
    let needed = disk.descriptors() - before;
    let mut refused = 0;
    for at in 0..needed {
        for times in [1, 4] {
            let disk = SimDisk::unordered();
            let mut log = Given::new(&disk, dir, config.clone()).open();
            disk.run_out_of_descriptors(at, times);
            refused += play(&mut log, steps);
            disk.run_out_of_descriptors(0, 0);
            assert_eq!(see(&log), expected, "none left at {at}, {times} times");
            let mut killed = Given::new(&disk, dir, config.clone());
            (killed.start, killed.recovery_point) = (expected.start.0, log.recovery_point().0);
            killed.cleaner_offset = log.cleaner_offset();
            let copy = disk.after_crash(Crash::KeepAll);
            killed.disk = &copy;
            let killed = killed.open();
            assert_eq!(see(&killed).records, expected.records, "killed after {at}, {times} times");
            log.close().expect("closed");
            let mut again = Given::new(&disk, dir, config.clone()).clean();
            again.start = expected.start.0;
            assert_eq!(
                see(&again.open()).records,
                expected.records,
                "stopped after {at}, {times} times"
            );
        }
    }
    assert!(refused > 0);
}

#[test]
fn what_a_leader_is_refused_for_want_of_a_descriptor_can_be_asked_again() {
    check_every_point(&small(), &written());
}

#[test]
fn with_a_flush_for_every_message_too() {
    check_every_point(&LogConfig { flush_messages: 1, ..small() }, &written());
}

#[test]
fn a_truncation_that_stopped_half_way_for_want_of_a_descriptor_is_mended() {
    check_every_point(&small(), &followed());
}

#[test]
fn a_cleaning_that_stopped_half_way_for_want_of_a_descriptor_is_mended() {
    let config = LogConfig { compact: true, delete: false, ..small() };
    check_every_point(&config, &compacted());
}

#[test]
fn names_that_change_during_a_flush_are_synced_by_the_next_one() {
    let disk = SimDisk::unordered();
    let mut log = Given::new(&disk, Path::new(DIR), small()).open();
    take(&mut log, &Step::Append(batch(&[1]), 1)).expect("appended");
    let ticket = log.begin_flush().expect("begun").expect("something to flush");
    ticket.sync().expect("synced");
    log.roll(now(2_000)).expect("rolled");
    log.complete_flush(&ticket);
    take(&mut log, &Step::Append(batch(&[2]), 1)).expect("appended");
    log.flush().expect("flushed");
    let mut given = Given::new(&disk, Path::new(DIR), small());
    given.recovery_point = log.recovery_point().0;
    let after = disk.after_crash(Crash::LoseUnsynced);
    given.disk = &after;
    assert_eq!(given.open().log_end_offset(), Offset(2), "both batches were flushed");
}
