//! Files that are lost, shortened or from another run, in the remote tier and beside it (R02 to R07).

use std::io;
use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset, TopicIdPartition, Uuid};
use storage::disk::{DirEntry, DiskFile, OpenMode};
use storage::internal::{self, Listing, RemoteError, RemoteRecords, Retention, Tier};
use storage::memory::{Crash, SimDisk};
use storage::{Disk, DynDisk, Log};

use crate::common::{
    DIR, LogBuilder, append, append_records, now, partition, producer_batch, small,
};
use crate::tiered::{
    Result, abort, copy_all, copy_next, delete_local, diverged, fill, list, list_after, open,
    sample, state, tiered_end, verify, writer,
};

#[derive(Clone, Copy, Debug)]
enum Damage {
    Remove,
    Empty,
    Halve,
    /// A text file then ends in another number.
    DropTwoBytes,
}

const DAMAGES: [Damage; 4] = [Damage::Remove, Damage::Empty, Damage::Halve, Damage::DropTwoBytes];

/// A copy of `disk` in which one file is damaged.
fn damaged(disk: &SimDisk, path: &Path, damage: Damage) -> SimDisk {
    let disk = disk.after_crash(Crash::KeepAll);
    let file = disk.open(path, OpenMode::ReadWrite).unwrap();
    let bytes = file.len().unwrap();
    let done = match damage {
        Damage::Remove => disk.remove_file(path),
        Damage::Empty => file.set_len(0),
        Damage::Halve => file.set_len(bytes / 2),
        Damage::DropTwoBytes => file.set_len(bytes.saturating_sub(2)),
    };
    done.unwrap();
    disk
}

fn paths(disk: &SimDisk, dir: impl AsRef<Path>, suffix: &str) -> Vec<PathBuf> {
    disk.files(dir.as_ref(), suffix).into_iter().map(|(path, _)| path).collect()
}

fn segment_dir(tier: &SimDisk, at: usize) -> PathBuf {
    paths(tier, "/tier", ".log")[at].parent().unwrap().to_owned()
}

/// Names in the tier are stored data, so a test that reads one also pins it.
fn names(tier: &SimDisk, suffix: &str) -> Vec<String> {
    let name = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().into_owned();
    paths(tier, "/tier", suffix).iter().map(name).collect()
}

/// Gives every entry another writer or, for `None`, the layout of version 0.4.0.
fn rewrite_as(tier: &SimDisk, writer: Option<i64>) {
    for manifest in paths(tier, "/tier", "manifest").iter().filter(|_| writer.is_none()) {
        tier.remove_file(manifest).unwrap();
    }
    let dir = segment_dir(tier, 0).parent().unwrap().to_owned();
    for entry in tier.list(&dir).unwrap() {
        let (stem, rest) = entry.name.rsplit_once("-1").unwrap();
        let writer = writer.map(|id| format!("-{id}")).unwrap_or_default();
        tier.rename(&dir.join(&entry.name), &dir.join(format!("{stem}{writer}{rest}"))).unwrap();
    }
}

/// A copied log whose first segment has two epochs and an aborted transaction.
fn copied() -> (SimDisk, SimDisk, Log) {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = open(&disk);
    append(&mut log, &producer_batch(9, 0, 5, true), 1);
    fill(&mut log, 1, 1);
    abort(&mut log, 9, 2);
    fill(&mut log, 13, 2);
    copy_all(&tier, &mut log, 2).unwrap();
    (tier, disk, log)
}

fn bases(log: &Log) -> Vec<Offset> {
    log.segment_base_offsets().collect()
}

fn read_committed(listing: &Listing, log: &Log, from: Offset) -> Result<RemoteRecords> {
    let end = *bases(log).last().unwrap();
    listing.select(log.epochs(), from, end).read(usize::MAX, end, Some(&[]), now(0))
}

/// Opens the log as after a clean shutdown at `end`.
fn restart(disk: &SimDisk, end: Offset) -> Log {
    let mut builder = LogBuilder::new(disk, Path::new(DIR), small());
    (builder.recovery_point, builder.clean) = (end.get(), true);
    builder.high_watermark = end;
    let mut log: Log = builder.open().cast();
    log.on_high_watermark(end);
    log
}

#[test]
fn r02_a_damaged_remote_file_gives_an_error_or_the_right_records_and_is_copied_again() {
    for is_released in [false, true] {
        let (intact, _, mut log) = copied();
        if is_released {
            rewrite_as(&intact, None);
        }
        let expected = read_committed(&list(&intact), &log, Offset::ZERO).unwrap();
        assert_eq!(expected.aborted.len(), 1);
        let is_right =
            |read: RemoteRecords| read.bytes == expected.bytes && read.aborted == expected.aborted;
        for path in paths(&intact, segment_dir(&intact, 0), "") {
            for damage in DAMAGES {
                let case = format!("{damage:?} {path:?}");
                let (tier, end) = (damaged(&intact, &path, damage), bases(&log)[1]);
                let read = read_committed(&list(&tier), &log, Offset::ZERO).map(is_right);
                let listing = list(&tier);
                let is_verified = verify(&listing, &log, end).is_ok();
                assert!(read.unwrap_or(!is_verified), "{case}");
                let is_needed = path.extension().is_some_and(|of| of == "log" || of == "txnindex");
                assert!(!(is_needed && is_verified), "{case}");
                assert_eq!(
                    listing.select_local(&log).to_copy(false).is_none(),
                    is_verified,
                    "{case}"
                );
                assert_eq!(copy_next(&listing, &mut log, 2).unwrap(), !is_verified, "{case}");
                let listing = list_after(&tier, Some(&listing)).unwrap();
                verify(&listing, &log, end).expect(&case);
                assert!(is_right(read_committed(&listing, &log, Offset::ZERO).expect(&case)));
            }
        }
    }
}

#[test]
fn r02_a_changed_remote_byte_is_neither_served_nor_taken_for_a_copy() {
    let (tier, _, log) = copied();
    tier.flip_bit(&paths(&tier, "/tier", ".log")[0], 70, 1).unwrap();
    assert!(matches!(verify(&list(&tier), &log, bases(&log)[1]), Err(RemoteError::Damaged(_))));
    assert!(read_committed(&list(&tier), &log, Offset::ZERO).is_err());
}

/// A tier from a lost run, whose last leader had epoch 9, and a log with the same epochs.
fn restored(lost_writer: Option<i64>) -> (SimDisk, SimDisk, Log) {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let (mut lost, mut log) = (open(&SimDisk::new()), open(&disk));
    append_records(&mut lost, 5, 1, 1);
    fill(&mut lost, 8, 1);
    copy_all(&tier, &mut lost, 9).unwrap();
    rewrite_as(&tier, lost_writer);
    fill(&mut log, 9, 1);
    (tier, disk, log)
}

#[test]
fn r03_the_segments_of_a_lost_run_are_neither_used_nor_deleted() {
    let (tier, disk, mut log) = restored(Some(2));
    let (before, foreign) = (state(&tier, &log), paths(&tier, "/tier", ".log"));
    assert_eq!((tiered_end(&tier, &log), list(&tier).fenced_by(LeaderEpoch(1))), (Offset(0), None));
    copy_all(&tier, &mut log, 1).and_then(|()| delete_local(&tier, &disk, &mut log)).unwrap();
    assert_eq!(state(&tier, &log), before);
    list(&tier).claim_and_delete(writer(10), log.log_end_offset(), |_, _| {}).unwrap();
    assert_eq!(paths(&tier, "/tier", ".log"), foreign);
}

#[test]
fn r03_a_released_segment_with_other_records_is_no_copy() {
    let (tier, disk, mut log) = restored(None);
    assert!(matches!(delete_local(&tier, &disk, &mut log), Err(RemoteError::Different(_))));
}

#[test]
fn r06_a_missing_segment_fails_only_its_own_reads_and_expires_in_its_turn() {
    for lost in 0..2 {
        let (tier, _, log) = copied();
        let bases = bases(&log);
        let newest_ms =
            list(&tier).select(log.epochs(), bases[0], bases[lost + 1]).timestamp_ms().unwrap();
        storage::remove_partition_dir(&tier, &segment_dir(&tier, lost)).unwrap();
        let listing = list(&tier);
        for (at, base) in bases[..3].iter().enumerate() {
            assert_eq!(read_committed(&listing, &log, *base).is_err(), at == lost);
        }
        let remote = listing.select(log.epochs(), bases[0], bases[3]);
        let find = |wanted| remote.find_by_timestamp(Some(wanted), None, now(0));
        assert!(find(newest_ms).is_err());
        assert_eq!(find(newest_ms + 1).unwrap().unwrap().offset, bases[lost + 1]);
        let start_at = |wall_clock_ms| {
            let at = replication::time::Now { wall_clock_ms, ..now(0) };
            remote.retained_start(Retention { ms: 0, bytes: -1 }, (&remote.sizes(at), 0), at)
        };
        assert_eq!(start_at(newest_ms).0, bases[lost]);
        assert_eq!(start_at(newest_ms + 1), (bases[lost + 1], "retention.ms"));
    }
}

/// Timestamps need not rise, so those of the next segment say nothing about a missing one.
#[test]
fn r06_a_segment_that_was_missing_when_the_next_was_copied_ages_from_that_copy() {
    let (tier, _, mut log) = copied();
    let (bases, end) = (bases(&log), log.log_end_offset());
    for _ in 0..2 {
        storage::remove_partition_dir(&tier, &segment_dir(&tier, 0)).unwrap();
    }
    let upload = internal::upload(&mut log, bases[1], end, now(0)).unwrap().unwrap();
    let listing = list(&tier);
    listing.commit(&listing.copy(&upload, writer(2), None, now(5_000)).unwrap()).unwrap();
    let listing = list(&tier);
    let remote = listing.select(log.epochs(), bases[0], bases[2]);
    let starts = [now(5_000), now(5_001)].map(|at| {
        remote.retained_start(Retention { ms: 0, bytes: -1 }, (&remote.sizes(at), 0), at).0
    });
    assert_eq!(starts, [bases[0], bases[2]]);
}

#[derive(Clone, Debug)]
struct ReadOnly(SimDisk);

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnly {
    type File = <SimDisk as Disk>::File;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File> {
        if mode == OpenMode::Read { self.0.open(path, mode) } else { refuse() }
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.list(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }
    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse()
    }
    fn remove_file(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
}

#[test]
fn r08_a_read_only_tier_serves_every_kind_of_read() {
    let (tier, _, log) = copied();
    let tier = Tier { disk: DynDisk::new(ReadOnly(tier)), root: "/tier".into() };
    let id = TopicIdPartition { topic_id: Uuid([7; 16]), topic_partition: partition() };
    let (listing, end) = (tier.list(&id, None, &|_| true, now(0)).unwrap(), bases(&log)[2]);
    assert_eq!(read_committed(&listing, &log, Offset::ZERO).unwrap().aborted.len(), 1);
    let found =
        listing.select(log.epochs(), Offset::ZERO, end).find_by_timestamp(None, None, now(0));
    assert_eq!(found.unwrap().unwrap().offset, end - 1);
    assert_eq!(listing.prefix(LeaderEpoch(2), end, now(0)).unwrap().offset(), end);
}

/// A closed log with records only in the tier, in both tiers, and only on its disk. A transaction
/// begins among the first and is aborted among the last.
fn stopped() -> (SimDisk, SimDisk, Log) {
    let (tier, disk) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    copy_all(&tier, &mut log, 2).and_then(|()| delete_local(&tier, &disk, &mut log)).unwrap();
    fill(&mut log, 8, 3);
    log.roll(now(2_000)).unwrap();
    abort(&mut log, 9, 3);
    fill(&mut log, 1, 3);
    copy_all(&tier, &mut log, 3).unwrap();
    log.close().unwrap();
    (tier, disk, log)
}

#[track_caller]
fn assert_same(tier: &SimDisk, reopened: &Log, log: &Log, case: &str) {
    let aborted = |log: &Log| log.aborted_transactions(Offset::ZERO, log.log_end_offset()).unwrap();
    assert_eq!(
        (reopened.log_start_offset(), aborted(reopened)),
        (Offset::ZERO, aborted(log)),
        "{case}"
    );
    assert_eq!(state(tier, reopened), state(tier, log), "{case}");
}

#[test]
fn r07_without_a_manifest_no_damaged_file_raises_the_log_start_or_leaves_a_gap() {
    let (tier, intact, log) = stopped();
    internal::disown_manifest(&intact, Path::new(DIR)).unwrap();
    let (end, segments) = (log.log_end_offset(), paths(&intact, DIR, ".log"));
    for path in paths(&intact, DIR, "") {
        for damage in DAMAGES {
            let (case, disk) = (format!("{damage:?} {path:?}"), damaged(&intact, &path, damage));
            drop(restart(&disk, end));
            let reopened = restart(&disk, end);
            match (segments.iter().position(|segment| *segment == path), damage) {
                (None, _) | (Some(0), Damage::Remove) => assert_same(&tier, &reopened, &log, &case),
                (Some(at), _) => {
                    assert_eq!(reopened.log_start_offset(), Offset::ZERO, "{case}");
                    assert!(
                        reopened.log_end_offset() < *bases(&log).get(at + 1).unwrap_or(&end),
                        "{case}"
                    );
                    assert_eq!(
                        paths(&disk, DIR, ".stray").len(),
                        segments.len() - at - 1,
                        "{case}"
                    );
                }
            }
        }
    }
}

/// Records that the tier has all closed segments.
fn record_copied(disk: &SimDisk, log: &mut Log) {
    let end = log.log_end_offset();
    let prefix = internal::plan_copied(log, (end, end), now(2_000)).unwrap().unwrap();
    prefix.write_as_copied(&DynDisk::new(disk.clone()), Path::new(DIR)).unwrap();
    internal::set_copied(log, &prefix);
}

#[test]
fn r07_damage_to_copied_segments_loses_no_record() {
    let (tier, intact, mut log) = stopped();
    record_copied(&intact, &mut log);
    let (end, segments) = (log.log_end_offset(), paths(&intact, DIR, ".log"));
    for path in &segments[..segments.len() - 1] {
        for damage in DAMAGES {
            let (case, disk) = (format!("{damage:?} {path:?}"), damaged(&intact, path, damage));
            assert!(internal::has_lost_segments(&restart(&disk, end)), "{case}");
            assert_same(&tier, &restart(&disk, end), &log, &case);
        }
    }
    segments.iter().for_each(|path| intact.remove_file(path).unwrap());
    let damage = internal::damage(&restart(&intact, end));
    assert_eq!(damage, bases(&log).pop().map(|active| active..end));
}

#[test]
fn r07_the_copy_checkpoint_has_the_epochs_of_copied_records_only() {
    let (_, disk, mut log) = stopped();
    record_copied(&disk, &mut log);
    let offsets = [bases(&log)[0] - 1, log.log_end_offset() - 1];
    let epochs = offsets.map(|offset| internal::copied_epoch_at(&log, offset).unwrap());
    assert_eq!(epochs, [Some(LeaderEpoch(2)), None]);
    let (tier, disk, mut log) = copied();
    delete_local(&tier, &disk, &mut log).unwrap();
    record_copied(&disk, &mut log);
    assert_eq!(internal::copied_epoch_at(&log, Offset::ZERO).unwrap(), Some(LeaderEpoch(1)));
}

#[test]
fn r07_a_truncation_of_copied_segments_is_not_taken_for_damage() {
    for is_full in [false, true] {
        let (_, disk, closed) = stopped();
        let mut log = restart(&disk, closed.log_end_offset());
        record_copied(&disk, &mut log);
        let end = if is_full { Offset::ZERO } else { bases(&log)[0] };
        log.truncate_to(end, now(2_000)).unwrap();
        assert_eq!(restart(&disk, end).log_end_offset(), end);
    }
}

#[test]
fn r07_a_log_that_has_only_its_segments_left_reads_the_rest_from_the_tier() {
    let (tier, disk, log) = stopped();
    let segments = paths(&disk, DIR, ".log");
    for path in paths(&disk, DIR, "").iter().filter(|path| !segments.contains(path)) {
        disk.remove_file(path).unwrap();
    }
    // With a recovery point, only a broker that has a tier would not take the remote records for lost (D02).
    let mut reopened = restart(&disk, Offset::ZERO);
    reopened.on_high_watermark(log.log_end_offset());
    internal::mark_tiered(&mut reopened, true, now(2_000)).unwrap();
    let (listing, offset) = (list(&tier), internal::lost_prefix(&reopened).unwrap());
    let prefix = listing.prefix(listing.only_epoch_at(offset - 1).unwrap(), offset, now(2_000));
    internal::adopt_prefix(&mut reopened, &prefix.unwrap()).unwrap();
    reopened.repair(now(2_000)).unwrap();
    assert_same(&tier, &reopened, &log, "");
}

#[test]
fn r07_lost_epochs_are_not_guessed_where_the_tier_has_two_histories() {
    let tier = SimDisk::new();
    let (_, mut new, _) = diverged(&tier);
    copy_all(&tier, &mut new, 2).unwrap();
    let epochs = [24, 25].map(|offset| list(&tier).only_epoch_at(Offset(offset)));
    assert_eq!(epochs, [Some(LeaderEpoch(1)), None]);
    let mut local = new.epochs().clone();
    local.truncate_from_start(Offset(26));
    let found = list(&tier).select(&local, Offset(25), new.log_end_offset()).lost_epoch(now(0));
    assert_eq!(found, Some(LeaderEpoch(2)));
}

#[test]
fn r07_lost_epochs_are_those_of_a_copy_that_the_logs_own_leader_made() {
    let tier = SimDisk::new();
    let (_, mut new, _) = diverged(&tier);
    copy_all(&tier, &mut new, 4).unwrap();
    list(&tier).claim_and_delete(writer(4), Offset::ZERO, |_, _| {}).unwrap();
    let found = [3, 4].map(|epoch| {
        let mut local = replication::LeaderEpochCache::new();
        local.assign(LeaderEpoch(epoch), Offset(26));
        list(&tier).select(&local, Offset(25), Offset(27)).lost_epoch(now(0))
    });
    assert_eq!(found, [None, Some(LeaderEpoch(2))]);
}

#[test]
fn r05_a_claim_is_withdrawn_only_for_the_history_that_was_copied_again() {
    let tier = SimDisk::new();
    let (mut old, mut new) = (open(&SimDisk::new()), open(&SimDisk::new()));
    fill(&mut old, 9, 1);
    fill(&mut new, 18, 2);
    copy_all(&tier, &mut old, 1).unwrap();
    let end = tiered_end(&tier, &old);
    list(&tier).claim_and_delete(writer(2), end, |_, _| {}).unwrap();
    copy_all(&tier, &mut new, 2).unwrap();
    let listing = list(&tier);
    listing.withdraw_claims(writer(2), &listing.select_local(&new)).unwrap();
    storage::remove_partition_dir(&tier, &segment_dir(&tier, 0)).unwrap();
    let read = |log| read_committed(&list(&tier), log, Offset::ZERO);
    assert!(matches!(read(&old), Err(RemoteError::DeletedBelow(start)) if start == end));
    assert!(matches!(read(&new), Err(RemoteError::Missing(..))));
    let mut later = open(&SimDisk::new());
    fill(&mut later, 1, 2);
    fill(&mut later, 9, 3);
    assert!(matches!(
        read_committed(&list(&tier), &later, Offset::ZERO),
        Err(RemoteError::Missing(..))
    ));
    let truncating = list(&tier).prefix(LeaderEpoch(1), end, now(0));
    assert!(matches!(truncating, Err(RemoteError::DeletedBelow(_))));
}

#[test]
fn r05_a_log_without_its_epochs_applies_no_claim_to_segments_of_later_epochs() {
    let (tier, mut log) = (SimDisk::new(), open(&SimDisk::new()));
    fill(&mut log, 9, 2);
    copy_all(&tier, &mut log, 2).unwrap();
    let end = tiered_end(&tier, &log);
    list(&tier).claim_and_delete(writer(1), end, |_, _| {}).unwrap();
    let (listing, lost) = (list(&tier), replication::LeaderEpochCache::new());
    let remote = listing.select(&lost, Offset::ZERO, end);
    let (keep_all, sizes) = (Retention { ms: -1, bytes: -1 }, remote.sizes(now(0)));
    assert_eq!(remote.retained_start(keep_all, (&sizes, 0), now(0)).0, Offset::ZERO);
}

#[test]
fn r03_a_segment_that_is_copied_again_under_its_name_stays_readable() {
    let (tier, _, mut log) = copied();
    let known = list(&tier);
    storage::remove_partition_dir(&tier, &segment_dir(&tier, 1)).unwrap();
    // The new copy has a shorter epoch checkpoint.
    let from = bases(&log)[1];
    log.increment_log_start(from).unwrap();
    assert!(copy_next(&list(&tier), &mut log, 2).unwrap());
    assert!(read_committed(&known, &log, from).is_err());
    read_committed(&list_after(&tier, Some(&known)).unwrap(), &log, from).unwrap();
}

#[test]
fn r07_rebuilt_epochs_do_not_raise_the_log_start_after_a_second_loss() {
    let (_, disk, log) = stopped();
    disk.remove_file(&Path::new(DIR).join("leader-epoch-checkpoint")).unwrap();
    for _ in 0..2 {
        disk.remove_file(&Path::new(DIR).join("remote-log-checkpoint")).unwrap();
        let mut reopened = restart(&disk, log.log_end_offset());
        assert_eq!(reopened.log_start_offset(), Offset::ZERO);
        reopened.close().unwrap();
    }
}

#[test]
fn t12_an_untiered_log_rebuilds_a_lost_epoch_checkpoint_too() {
    let disk = SimDisk::new();
    let mut log = sample(&disk);
    log.close().unwrap();
    disk.remove_file(&Path::new(DIR).join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(restart(&disk, log.log_end_offset()).epochs().entries(), log.epochs().entries());
}

#[test]
fn r05_a_claim_is_withdrawn_as_far_as_its_records_have_been_copied_again() {
    let (tier, _, mut log) = copied();
    list(&tier).claim_and_delete(writer(2), tiered_end(&tier, &log), |_, _| {}).unwrap();
    assert!(copy_next(&list(&tier), &mut log, 2).unwrap());
    let listing = list(&tier);
    listing.withdraw_claims(writer(2), &listing.select_local(&log)).unwrap();
    let (claimed, copied) = (*bases(&log).last().unwrap(), bases(&log)[1]);
    assert_eq!(names(&tier, ".leader"), [format!("2-{claimed}-1-{copied}-2.leader")]);
    storage::remove_partition_dir(&tier, &segment_dir(&tier, 0)).unwrap();
    let read = |from| read_committed(&list(&tier), &log, from);
    assert!(matches!(read(Offset::ZERO), Err(RemoteError::Missing(..))));
    assert!(matches!(read(bases(&log)[1]), Err(RemoteError::DeletedBelow(_))));
}

#[test]
fn r01_a_follower_copies_what_the_leader_requests_until_the_next_epoch() {
    let (tier, mut log) = (SimDisk::new(), open(&SimDisk::new()));
    fill(&mut log, 18, 1);
    list(&tier).open_tier(false, || true).unwrap();
    list(&tier).claim_and_delete(writer(1), Offset::ZERO, |_, _| {}).unwrap();
    assert!(copy_next(&list(&tier), &mut log, 1).unwrap());
    let (bases, listing) = (bases(&log), list(&tier));
    let to_copy = || list(&tier).select_local(&log).to_copy(false);
    assert_eq!(to_copy(), None);
    listing.request_copies(writer(1), &listing.select(log.epochs(), bases[0], bases[2])).unwrap();
    assert_eq!(names(&tier, ".missing"), [format!("1-{}-1.missing", bases[2])]);
    assert_eq!(to_copy(), Some(bases[1]..bases[2]));
    list(&tier).claim_and_delete(writer(2), bases[0], |_, _| {}).unwrap();
    assert_eq!(to_copy(), None);
}

#[test]
fn t12_an_untiered_log_without_its_epochs_survives_damage_to_any_other_file() {
    let intact = SimDisk::new();
    let mut log = open(&intact);
    (1..=4).for_each(|epoch| fill(&mut log, 5, epoch));
    log.close().unwrap();
    intact.remove_file(&Path::new(DIR).join("leader-epoch-checkpoint")).unwrap();
    for path in paths(&intact, DIR, "") {
        for damage in DAMAGES {
            let reopened = restart(&damaged(&intact, &path, damage), log.log_end_offset());
            let end =
                internal::damage(&reopened).map_or(reopened.log_end_offset(), |gap| gap.start);
            for offset in (reopened.log_start_offset().get()..end.get()).map(Offset) {
                let [found, expected] = [&reopened, &log].map(|log| log.epochs().epoch_at(offset));
                assert_eq!(found, expected, "{damage:?} {path:?} at {offset}");
            }
        }
    }
}

#[test]
fn r07_lost_first_segments_do_not_pass_for_committed_ones() {
    let (_, disk, log) = stopped();
    internal::disown_manifest(&disk, Path::new(DIR)).unwrap();
    disk.remove_file(&paths(&disk, DIR, ".log")[0]).unwrap();
    let reopened = LogBuilder::new(&disk, Path::new(DIR), small()).open();
    assert_eq!(reopened.log_end_offset(), log.local_log_start_offset());
    assert_eq!(paths(&disk, DIR, ".stray").len(), bases(&log).len() - 1);
}

#[test]
fn t12_a_torn_last_batch_with_an_index_entry_loses_no_earlier_one() {
    let (disk, config) =
        (SimDisk::new(), storage::LogConfig { index_interval_bytes: 1, ..Default::default() });
    let mut log: Log = LogBuilder::new(&disk, Path::new(DIR), config).open().cast();
    fill(&mut log, 2, 1);
    let kept = log.log_end_offset();
    fill(&mut log, 1, 1);
    log.close().unwrap();
    internal::disown_manifest(&disk, Path::new(DIR)).unwrap();
    let disk = damaged(&disk, &paths(&disk, DIR, ".log")[0], Damage::DropTwoBytes);
    let flushed = restart(&disk.after_crash(Crash::KeepAll), log.log_end_offset());
    assert_eq!(internal::damage(&flushed), Some(Offset::ZERO..log.log_end_offset()));
    assert_eq!(restart(&disk, kept).log_end_offset(), kept);
}
