//! Moves between log directories: under concurrent changes, and with a crash at every step.

use std::path::Path;

use protocol::{NodeId, Offset, TopicPartition, Uuid};
use storage::memory::{Crash, SimDisk};
use storage::moves::{RecoveredMoves, recover_moves, remove_source};
use storage::{DynDisk, Identity, LoadOptions, Log, LogDir, LogMove, Result};

use crate::common::{
    append, append_records, epochs, marker, now, partition, producer_batch, read_all, small,
};
use crate::tiered::{copy_all, delete_local};

const TOPIC_ID: Uuid = Uuid([7; 16]);

fn open_dirs(disk: &SimDisk) -> [LogDir; 2] {
    let identity = Identity { cluster_id: "cluster".into(), node_id: NodeId(1) };
    let disk = DynDisk::new(disk.clone());
    [("/a", 1), ("/b", 2)].map(|(path, id)| {
        LogDir::open(&disk, Path::new(path), &identity, Uuid([id; 16])).expect("opens")
    })
}

/// A flushed log in `/a` with several segments, two epochs and an aborted transaction.
fn source_log(disk: &SimDisk) -> ([LogDir; 2], Log) {
    let dirs = open_dirs(disk);
    let mut log = dirs[0].create_log(&partition(), TOPIC_ID, small(), now(1)).expect("created");
    dirs[0].sync_dir().expect("synced");
    append(&mut log, &producer_batch(9, 0, 2, true), 1);
    let options = storage::LeaderAppendOptions::COORDINATOR;
    log.append_as_leader(&marker(9, false), protocol::LeaderEpoch(1), options, now(1))
        .expect("aborted");
    for round in 0..6 {
        append_records(&mut log, 8, round * 10, 2);
    }
    log.flush().expect("flushed");
    (dirs, log)
}

/// Restarts with the directories for which `online` is set.
fn restart(disk: &SimDisk, online: [bool; 2]) -> (RecoveredMoves, Vec<Log>) {
    let dirs = open_dirs(disk);
    let dirs: Vec<_> = dirs.iter().zip(online).map(|(dir, online)| online.then_some(dir)).collect();
    let moves = recover_moves(&DynDisk::new(disk.clone()), &dirs);
    assert!(moves.failed.is_empty(), "{moves:?}");
    let config_of = |_: &TopicPartition| small();
    let load = |dir: &LogDir| dir.load(LoadOptions { config_of: &config_of, threads: 1 }, now(1));
    (moves, dirs.into_iter().flatten().flat_map(|dir| load(dir).expect("loads").logs).collect())
}

fn catch_up(log: &Log, copy: &mut LogMove) -> Result<()> {
    while !log.plan_move(copy).is_caught_up {
        copy.copy(700)?;
    }
    copy.copy(u64::MAX)?;
    copy.sync()
}

/// The log's bytes that a process kill and a power loss must keep.
#[derive(Default)]
struct Promised {
    written: Vec<u8>,
    flushed: Vec<u8>,
}

impl Promised {
    fn write(&mut self, log: &mut Log, flush: bool) -> Result<()> {
        let end = log.log_end_offset().get();
        let batch = crate::common::batch_at(end, 3, &[100; 12]);
        log.append_as_follower(&batch, protocol::LeaderEpoch(3), now(1))?;
        self.written.extend_from_slice(&batch);
        if flush {
            log.flush()?;
            self.flushed.clone_from(&self.written);
        }
        Ok(())
    }
}

fn move_while_writing(
    disk: &SimDisk,
    to: &LogDir,
    log: &mut Log,
    kept: &mut Promised,
) -> Result<()> {
    let mut copy = log.begin_move(to);
    catch_up(log, &mut copy)?;
    kept.write(log, true)?;
    assert!(!log.switch_to(&mut copy)?, "the copy lacks flushed records");
    catch_up(log, &mut copy)?;
    to.adopt_checkpoints(&copy)?;
    kept.write(log, false)?;
    kept.write(log, false)?;
    assert!(log.switch_to(&mut copy)?);
    kept.write(log, false)?;
    copy.sync_switch()?;
    kept.write(log, true)?;
    log.finish_move()?;
    to.sync_dir()?;
    kept.write(log, true)?;
    remove_source(&DynDisk::new(disk.clone()), &copy.moved().path)
}

#[test]
fn a_crash_at_any_step_leaves_one_log_with_every_promised_record() {
    for steps in 0.. {
        let disk = SimDisk::new();
        let ([_, to], mut log) = source_log(&disk);
        let written = read_all(&log, Offset::ZERO);
        let mut kept = Promised { flushed: written.clone(), written };
        disk.fail_after(steps);
        let result = move_while_writing(&disk, &to, &mut log, &mut kept);
        disk.end_failing();
        let torn = (0..3).map(|seed| Crash::Torn(steps * 3 + seed));
        for crash in [Crash::KeepAll, Crash::LoseUnsynced].into_iter().chain(torn) {
            let (_, logs) = restart(&disk.after_crash(crash), [true; 2]);
            let [found] = &logs[..] else { panic!("{} logs, {crash:?} at {steps}", logs.len()) };
            let promised = if crash == Crash::KeepAll { &kept.written } else { &kept.flushed };
            assert!(read_all(found, Offset::ZERO).starts_with(promised), "{crash:?} at {steps}");
            assert_eq!(found.topic_id(), Some(TOPIC_ID));
            assert_eq!(epochs(found)[..2], [(1, 0), (2, 3)]);
        }
        if result.is_ok() {
            assert_eq!(log.dir(), Path::new("/b/t-0"));
            assert_eq!(disk.files(Path::new("/a"), ".log"), []);
            assert_eq!(log.aborted_transactions(Offset::ZERO, Offset(3)).expect("read").len(), 1);
            return assert_eq!(read_all(&log, Offset::ZERO), kept.written);
        }
    }
}

#[test]
fn a_moved_log_keeps_its_records_in_the_remote_tier() {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let ([_, to], mut log) = source_log(&disk);
    let mut copy = log.begin_move(&to);
    catch_up(&log, &mut copy).expect("copied");
    copy_all(&tier, &mut log, 2).and_then(|()| delete_local(&tier, &disk, &mut log)).unwrap();
    assert!(!log.switch_to(&mut copy).expect("checked"), "the copy's marker is not durable");
    catch_up(&log, &mut copy).expect("copied again");
    assert!(log.switch_to(&mut copy).expect("switched"));
    copy.sync_switch().expect("synced");
    let (_, logs) = restart(&disk.after_crash(Crash::LoseUnsynced), [true; 2]);
    let starts = (logs[0].log_start_offset(), logs[0].local_log_start_offset());
    assert_eq!((logs[0].dir(), starts), (Path::new("/b/t-0"), (Offset(0), Offset(43))));
}

#[test]
fn copy_follows_truncation_and_retention() {
    let disk = SimDisk::new();
    let ([_, to], mut log) = source_log(&disk);
    let mut copy = log.begin_move(&to);
    catch_up(&log, &mut copy).expect("copied");
    log.truncate_to(Offset(35), now(1)).expect("truncated");
    for round in 0..4 {
        append_records(&mut log, 8, 900 + round, 4);
    }
    assert!(!log.switch_to(&mut copy).expect("checked"), "the copy has truncated records");
    catch_up(&log, &mut copy).expect("copied again");
    let start = log.segment_base_offsets().nth(1).expect("two segments");
    log.increment_log_start(start).expect("raised");
    assert_eq!(log.delete_old_segments(start, now(1)).expect("deleted"), 1);
    let expected = read_all(&log, start);
    assert!(log.switch_to(&mut copy).expect("switched"));
    let (_, logs) = restart(&disk.after_crash(Crash::KeepAll), [true; 2]);
    assert_eq!((logs[0].dir(), logs[0].log_start_offset()), (Path::new("/b/t-0"), start));
    assert_eq!(read_all(&logs[0], start), expected);
}

#[test]
fn a_stale_or_partial_log_is_not_loaded_while_the_other_directory_is_offline() {
    let disk = SimDisk::new();
    let ([_, to], mut log) = source_log(&disk);
    let mut copy = log.begin_move(&to);
    catch_up(&log, &mut copy).expect("copied");
    let crashed = || disk.after_crash(Crash::KeepAll);
    assert!(restart(&crashed(), [false, true]).1.is_empty());
    assert_eq!(restart(&crashed(), [true, true]).0.restart, [(partition(), 1)]);

    assert!(log.switch_to(&mut copy).expect("switched"));
    let (moves, logs) = restart(&crashed(), [true, false]);
    assert!(logs.is_empty());
    assert_eq!(
        (moves.moved[0].topic_id, moves.moved[0].destination),
        (TOPIC_ID, to.directory_id())
    );

    let replaced = crashed();
    storage::remove_partition_dir(&replaced, copy.future_dir()).expect("removed");
    let (_, logs) = restart(&replaced, [true, true]);
    assert_eq!(
        (logs[0].dir(), logs[0].log_end_offset()),
        (Path::new("/a/t-0"), log.log_end_offset())
    );
}

#[test]
fn the_removal_offset_moves_with_the_log() -> Result<()> {
    let disk = SimDisk::unordered();
    let (dirs, mut log) = source_log(&disk);
    let adopted = log.begin_adoption(protocol::LeaderEpoch(3), Offset(7));
    adopted.write()?;
    log.complete_adoption(&adopted);
    move_while_writing(&disk, &dirs[1], &mut log, &mut Promised::default())?;
    let (_, logs) = restart(&disk.after_crash(Crash::LoseUnsynced), [true, true]);
    assert_eq!((logs[0].parent_dir(), logs[0].removal_offset()), (Path::new("/b"), Offset(7)));
    Ok(())
}

#[test]
fn a_corrupt_read_ends_the_move() {
    let disk = SimDisk::new();
    let (dirs, log) = source_log(&disk);
    let (segment, bytes) = disk.files(Path::new("/a"), ".log").remove(0);
    disk.flip_bit(&segment, bytes.len() - 1, 0).expect("flipped");
    let copied = catch_up(&log, &mut log.begin_move(&dirs[1]));
    assert!(matches!(copied, Err(storage::LogError::CorruptFile { .. })), "{copied:?}");
}
