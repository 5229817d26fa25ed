//! Recovery of the quorum's files from a torn write at every byte, and detection of corruption.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use controller::quorum::{
    FileQuorumStorage, HardState, LogEntry, MemoryQuorumStorage, QuorumError, QuorumSnapshot,
    QuorumStorage,
};
use proptest::prelude::*;

fn entry(index: u64, term: u64, data: &str) -> LogEntry {
    LogEntry { index, term, data: Bytes::copy_from_slice(data.as_bytes()) }
}

fn open(dir: &Path) -> FileQuorumStorage {
    FileQuorumStorage::open(dir).expect("opens")
}

fn all(storage: &impl QuorumStorage) -> Vec<LogEntry> {
    let (low, high) = (storage.first_index(), storage.last_index() + 1);
    storage.entries(low, high, u64::MAX).expect("readable")
}

/// A hard state and a log of three frames: entries 1-2, 3 and 4-5.
fn three_frames(dir: &Path) -> FileQuorumStorage {
    let mut storage = open(dir);
    storage.set_hard_state(HardState { term: 2, vote: 1, commit: 0 }).expect("written");
    for frame in [
        vec![entry(1, 1, ""), entry(2, 1, "two")],
        vec![entry(3, 2, "three")],
        vec![entry(4, 2, "four"), entry(5, 2, "five")],
    ] {
        storage.append(&frame).expect("written");
        storage.sync().expect("synced");
    }
    storage
}

fn log_file(dir: &Path) -> PathBuf {
    dir.join(format!("{:020}.log", 1))
}

#[test]
fn a_reopened_storage_holds_what_was_synced() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let written = all(&three_frames(dir.path()));
    let storage = open(dir.path());
    assert_eq!(all(&storage), written);
    assert_eq!(storage.hard_state(), HardState { term: 2, vote: 1, commit: 0 });
    assert_eq!((storage.term(0), storage.term(2), storage.term(3)), (Some(0), Some(1), Some(2)));
    assert_eq!(storage.term(6), None);
}

#[test]
fn users_files_are_neither_read_nor_removed() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let written = all(&three_frames(dir.path()));
    let names = ["notes.tmp", "2.log", "2024.log", "1-1.checkpoint", "2-1.checkpoint"];
    let paths = names.map(|name| dir.path().join(name));
    paths.iter().for_each(|path| fs::write(path, "mine").expect("written"));
    assert_eq!(all(&open(dir.path())), written);
    assert!(paths.iter().all(|path| fs::read(path).expect("kept") == b"mine"));
}

#[test]
fn torn_write_loses_exactly_the_last_append() {
    let dir = tempfile::tempdir().expect("temporary directory");
    drop(three_frames(dir.path()));
    let whole = fs::read(log_file(dir.path())).expect("readable");
    let last_frame = 8 + 12 + 2 * 12 + "fourfive".len();
    for torn in 1..=last_frame {
        // The missing bytes are absent, or zero if the file was extended first.
        for zeros in [0, torn] {
            let mut bytes = whole[..whole.len() - torn].to_vec();
            bytes.resize(bytes.len() + zeros, 0);
            if bytes == whole {
                continue;
            }
            fs::write(log_file(dir.path()), &bytes).expect("written");
            // A frame that was never synced is not in this file.
            fs::remove_file(dir.path().join("progress")).expect("removed");
            let mut storage = open(dir.path());
            assert_eq!(storage.last_index(), 3, "torn by {torn}, {zeros} zeros");
            assert_eq!(storage.may_have_lost_entries(), (torn, zeros) != (last_frame, 0));
            storage.append(&[entry(4, 3, "again")]).expect("written");
            storage.sync().expect("synced");
            drop(storage);
            assert_eq!(all(&open(dir.path()))[3], entry(4, 3, "again"));
        }
    }
}

#[test]
fn q08_no_damage_to_one_file_goes_unnoticed() {
    let write = |dir: &Path| {
        let mut storage = three_frames(dir);
        let data = Bytes::from_static(b"state");
        storage.create_snapshot(&QuorumSnapshot { index: 2, term: 1, data }).expect("written");
        let older = Vec::from_iter(fs::read_dir(dir).unwrap().flatten().map(|it| it.path()));
        let older = Vec::from_iter(older.into_iter().map(|path| (fs::read(&path).unwrap(), path)));
        storage.set_hard_state(HardState { term: 3, vote: 2, commit: 2 }).expect("written");
        storage.append(&[entry(6, 3, "six")]).and_then(|()| storage.sync()).expect("written");
        (older, storage.hard_state())
    };
    let dir = tempfile::tempdir().expect("temporary directory");
    let (mut older, hard_state) = write(dir.path());
    // Once that file has been deleted, the directory counts as a copy.
    older.sort_by_key(|(_, path)| path.ends_with("progress"));
    assert_eq!(older.len(), 4);
    let intact = Vec::from_iter(older.iter().map(|(_, path)| (path, fs::read(path).unwrap())));
    for ((path, whole), (older, _)) in intact.iter().zip(&older) {
        let mut damaged = vec![None, Some(vec![0; whole.len()]), Some(older.clone())];
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at % 8);
            damaged.extend([Some(flipped), Some(whole[..at].to_vec())]);
        }
        for bytes in damaged {
            intact.iter().for_each(|(path, whole)| fs::write(path, whole).unwrap());
            bytes.as_ref().map_or_else(|| fs::remove_file(path), |it| fs::write(path, it)).unwrap();
            match FileQuorumStorage::open(dir.path()) {
                Ok(storage) => {
                    let found = (storage.last_index(), storage.hard_state());
                    assert_eq!(found, (6, hard_state), "{path:?}: {bytes:?}");
                }
                Err(error) => assert!(matches!(error, QuorumError::Corrupt { .. }), "{error}"),
            }
        }
    }
}

#[test]
fn corruption_before_last_frame_is_reported_with_file_name() {
    let dir = tempfile::tempdir().expect("temporary directory");
    drop(three_frames(dir.path()));
    let whole = fs::read(log_file(dir.path())).expect("readable");
    let last_frame = 8 + 12 + 2 * 12 + "fourfive".len();
    for at in 0..whole.len() - last_frame {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(log_file(dir.path()), &bytes).expect("written");
        let error = FileQuorumStorage::open(dir.path()).expect_err("damaged");
        assert!(matches!(error, QuorumError::Corrupt { .. }), "byte {at}: {error}");
        assert!(error.to_string().contains(".log"), "{error}");
        let after = fs::read(log_file(dir.path())).expect("readable");
        assert_eq!(after, bytes, "a corrupt log is not truncated");
    }
}

#[test]
fn a_lost_or_damaged_vote_is_an_error() {
    // A member that loses its vote could vote twice (Q01).
    let dir = tempfile::tempdir().expect("temporary directory");
    drop(three_frames(dir.path()));
    let path = dir.path().join("hard-state");
    let whole = fs::read(&path).expect("readable");
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        fs::write(&path, &bytes).expect("written");
        assert!(FileQuorumStorage::open(dir.path()).is_err(), "byte {at}");
    }
    fs::remove_file(&path).expect("removed");
    assert!(FileQuorumStorage::open(dir.path()).is_err(), "missing hard state");
}

#[test]
fn a_log_that_ends_before_what_was_committed_is_an_error() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut storage = three_frames(dir.path());
    storage.set_hard_state(HardState { term: 2, vote: 1, commit: 5 }).expect("written");
    drop(storage);
    let whole = fs::read(log_file(dir.path())).expect("readable");
    fs::write(log_file(dir.path()), &whole[..whole.len() - 1]).expect("written");
    assert!(FileQuorumStorage::open(dir.path()).is_err());
}

#[test]
fn a_missing_log_file_between_others_is_an_error() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut storage = FileQuorumStorage::open_with_segment_bytes(dir.path(), 32).expect("opens");
    storage.set_hard_state(HardState { term: 1, vote: 1, commit: 0 }).expect("written");
    for index in 1..=6 {
        storage.append(&[entry(index, 1, "some decision")]).expect("written");
        storage.sync().expect("synced");
    }
    drop(storage);
    fs::remove_file(dir.path().join(format!("{:020}.log", 3))).expect("removed");
    let error = FileQuorumStorage::open(dir.path()).expect_err("missing segment");
    assert!(error.to_string().contains("missing"), "{error}");
}

#[test]
fn a_damaged_snapshot_is_an_error() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut storage = three_frames(dir.path());
    let snapshot = QuorumSnapshot { index: 4, term: 2, data: Bytes::from_static(b"state") };
    storage.create_snapshot(&snapshot).expect("written");
    drop(storage);
    assert_eq!(open(dir.path()).snapshot().expect("readable"), Some(snapshot));
    let path = dir.path().join(format!("{:020}-{:010}.checkpoint", 4, 2));
    let whole = fs::read(&path).expect("readable");
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(&path, &bytes).expect("written");
        assert!(FileQuorumStorage::open(dir.path()).is_err(), "byte {at}");
    }
}

#[test]
fn a_crash_while_a_leaders_snapshot_is_installed_leaves_the_old_or_the_new_state() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut storage = three_frames(dir.path());
    let snapshot = QuorumSnapshot { index: 9, term: 3, data: Bytes::from_static(b"state") };
    storage.install_snapshot(&snapshot).expect("written");
    let after = dir.path().join(format!("{:020}-{:010}.checkpoint", 9, 3));
    let checkpoint = fs::read(&after).expect("readable");
    drop(storage);

    // Crash after the rename, before the old log was removed.
    let other = tempfile::tempdir().expect("temporary directory");
    drop(three_frames(other.path()));
    fs::write(other.path().join(after.file_name().expect("a name")), &checkpoint).expect("written");
    let mut storage = open(other.path());
    assert_eq!((storage.first_index(), storage.last_index()), (10, 9));
    assert_eq!(storage.term(9), Some(3));
    storage.append(&[entry(10, 3, "next")]).expect("written");
    storage.sync().expect("synced");
    drop(storage);
    assert_eq!(all(&open(other.path())), [entry(10, 3, "next")]);

    // Crash before the rename.
    let other = tempfile::tempdir().expect("temporary directory");
    drop(three_frames(other.path()));
    let half = other.path().join(format!("{:020}-{:010}.checkpoint.tmp", 9, 3));
    fs::write(half, &checkpoint[..10]).expect("written");
    assert_eq!(open(other.path()).last_index(), 5);
}

#[test]
fn compaction_removes_old_files_and_keeps_the_entries_it_must() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut storage = FileQuorumStorage::open_with_segment_bytes(dir.path(), 64).expect("opens");
    storage.set_hard_state(HardState { term: 1, vote: 1, commit: 0 }).expect("written");
    for index in 1..=40 {
        storage.append(&[entry(index, 1, "some decision")]).expect("written");
        storage.sync().expect("synced");
    }
    let files = || fs::read_dir(dir.path()).expect("readable").count();
    let before = files();
    let snapshot = QuorumSnapshot { index: 38, term: 1, data: Bytes::from_static(b"state") };
    storage.create_snapshot(&snapshot).expect("written");
    storage.compact(35).expect("compacted");
    assert!(files() < before / 3, "{} files of {before}", files());
    assert_eq!((storage.first_index(), storage.last_index()), (35, 40));
    drop(storage);
    let storage = open(dir.path());
    assert!(storage.first_index() <= 39 && storage.last_index() == 40);
    assert_eq!(storage.term(storage.first_index() - 1), Some(1));
    assert_eq!(all(&storage).last(), Some(&entry(40, 1, "some decision")));
}

/// A storage operation.
#[derive(Clone, Debug)]
enum Operation {
    /// Appends `count` entries in a higher epoch, overwriting the last `back`.
    Append {
        back: u64,
        count: u64,
    },
    Snapshot {
        behind: u64,
        keep: u64,
    },
    Install {
        ahead: u64,
    },
    Vote,
    Reopen,
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let operation = prop_oneof![
        6 => (0u64..4, 1u64..5).prop_map(|(back, count)| Operation::Append { back, count }),
        2 => (0u64..4, 0u64..4).prop_map(|(behind, keep)| Operation::Snapshot { behind, keep }),
        1 => (1u64..4).prop_map(|ahead| Operation::Install { ahead }),
        1 => Just(Operation::Vote),
        2 => Just(Operation::Reopen),
    ];
    prop::collection::vec(operation, 1..40)
}

/// Applies `operation` to `storage`, with positions relative to `model`.
fn perform(
    operation: &Operation,
    term: u64,
    storage: &mut impl QuorumStorage,
    model: &MemoryQuorumStorage,
) {
    let last = model.last_index();
    let base = model.snapshot_position().0;
    match operation {
        Operation::Append { back, count } => {
            let first = (last + 1).saturating_sub(*back).max(base + 1);
            let entries: Vec<_> =
                (first..first + count).map(|index| entry(index, term, "data")).collect();
            storage.append(&entries).expect("written");
            storage.sync().expect("synced");
        }
        Operation::Snapshot { behind, keep } => {
            let index = last.saturating_sub(*behind);
            if index > base {
                let at = model.term(index).expect("kept");
                let data = Bytes::from_static(b"state");
                storage.create_snapshot(&QuorumSnapshot { index, term: at, data }).expect("kept");
                storage.compact((index + 1).saturating_sub(*keep).max(1)).expect("compacted");
            }
        }
        Operation::Install { ahead } => {
            let data = Bytes::from_static(b"theirs");
            let snapshot = QuorumSnapshot { index: last + ahead, term, data };
            storage.install_snapshot(&snapshot).expect("installed");
        }
        Operation::Vote => {
            storage.set_hard_state(HardState { term, vote: 1, commit: 0 }).expect("written");
        }
        Operation::Reopen => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn file_storage_matches_memory_model(operations in operations(), segment in 20u64..200) {
        let dir = tempfile::tempdir().expect("temporary directory");
        let reopen = || {
            FileQuorumStorage::open_with_segment_bytes(dir.path(), segment).expect("opens")
        };
        let mut files = Some(reopen());
        let mut memory = MemoryQuorumStorage::default();
        let first = HardState { term: 1, vote: 1, commit: 0 };
        files.as_mut().expect("open").set_hard_state(first).expect("written");
        memory.set_hard_state(first).expect("written");
        for (step, operation) in operations.iter().enumerate() {
            let model = memory.clone();
            let term = step as u64 + 2;
            perform(operation, term, files.as_mut().expect("open"), &model);
            perform(operation, term, &mut memory, &model);
            if matches!(operation, Operation::Reopen) {
                drop(files.take());
                files = Some(reopen());
            }
            let storage = files.as_ref().expect("open");
            prop_assert_eq!(storage.last_index(), memory.last_index());
            prop_assert_eq!(storage.hard_state(), memory.hard_state());
            prop_assert_eq!(storage.snapshot().expect("readable"), memory.snapshot().expect("there"));
            let low = storage.first_index().max(memory.first_index());
            prop_assert!(storage.first_index() <= storage.snapshot_position().0 + 1);
            let high = memory.last_index() + 1;
            prop_assert_eq!(
                storage.entries(low, high, u64::MAX).expect("readable"),
                memory.entries(low, high, u64::MAX).expect("there")
            );
            for index in low - 1..high {
                prop_assert_eq!(storage.term(index), memory.term(index), "epoch of {}", index);
            }
        }
    }
}
