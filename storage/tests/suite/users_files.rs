//! Files that Highwater did not write survive every removal, whatever their names.

use std::path::{Path, PathBuf};

use protocol::{NodeId, Offset, TopicPartition, Uuid};
use storage::internal::{Tier, create_copy, replace_with_copy};
use storage::memory::SimDisk;
use storage::moves::recover_moves;
use storage::own_files::wipe_log_dir;
use storage::{Disk, DiskFile, DynDisk, Identity, LoadOptions, LoadedLogs, LogDir, OpenMode};

use crate::common::{DIR, append_records, now, partition, read_all, small};
use crate::tiered::{self, copy_all, list, sample, writer};

const ID: Uuid = Uuid([7; 16]);
const MINE: &[u8] = b"a user's file";
const DIRECTORIES: [&str; 12] = [
    "do-not-delete",
    "backup-1",
    "photos-2024",
    "x-stray",
    "x-1.old-delete",
    "t-0.bad-future",
    "u-0.bad-moved",
    "t-00",
    "t-+0",
    "Copy of t-0",
    "t-0.bak",
    "notes.tmp",
];
const PARTITION_FILES: [&str; 13] = [
    "notes.txt",
    "notes.tmp",
    "notes.deleted",
    "notes.cleaned",
    "notes.index.deleted",
    "drafts.tmp/notes.txt",
    "manifest",
    "log-manifest.bak",
    "1.log",
    "00000000000000000000.log.bak",
    "00000000000000000000.txt.tmp",
    "copy/00000000000000000000.log",
    "copy/notes.txt",
];

fn put(disk: &SimDisk, path: &Path) {
    disk.create_dir_all(path.parent().unwrap()).unwrap();
    disk.open(path, OpenMode::Create).unwrap().write_at(&[MINE], 0).unwrap();
}

/// The files below `dir`, relative to it.
fn files_in(disk: &SimDisk, dir: &Path) -> Vec<(PathBuf, bool)> {
    let mut files = Vec::new();
    for entry in disk.list(dir).unwrap() {
        let (name, path) = (Path::new(&entry.name), dir.join(&entry.name));
        if entry.is_dir {
            let inner = files_in(disk, &path).into_iter();
            files.extend(inner.map(|(path, is_mine)| (name.join(path), is_mine)));
        } else {
            let bytes = disk.open(&path, OpenMode::Read).unwrap().read_all().unwrap();
            files.push((name.to_owned(), bytes == MINE));
        }
    }
    files
}

fn mine_in(disk: &SimDisk, dir: &Path) -> Vec<(PathBuf, bool)> {
    files_in(disk, dir).into_iter().filter(|(_, is_mine)| *is_mine).collect()
}

fn start(disk: &SimDisk) -> (LogDir, LoadedLogs) {
    let identity = Identity { cluster_id: "a-cluster".into(), node_id: NodeId(3) };
    let shared = DynDisk::new(disk.clone());
    let dir = LogDir::open(&shared, Path::new("/data"), &identity, ID).unwrap();
    assert!(recover_moves(&shared, &[Some(&dir)]).failed.is_empty());
    let loaded = dir.load(LoadOptions { config_of: &|_| small(), threads: 1 }, now(1)).unwrap();
    (dir, loaded)
}

#[test]
fn directories_in_a_log_directory_are_never_touched() {
    let (disk, root) = (SimDisk::new(), Path::new("/data"));
    for name in DIRECTORIES {
        put(&disk, &root.join(name).join("notes.tmp"));
    }
    put(&disk, &root.join("Copy of t-0/00000000000000000000.log"));
    put(&disk, &root.join("draft.tmp"));
    disk.create_dir_all(&root.join("empty-1")).unwrap();
    let before = (disk.list(root).unwrap(), files_in(&disk, root));

    let (dir, _) = start(&disk);
    append_records(&mut dir.create_log(&partition(), ID, small(), now(1)).unwrap(), 3, 5, 1);
    drop(dir);
    let (dir, loaded) = start(&disk);
    assert_eq!(Vec::from_iter(loaded.logs.iter().map(|log| log.topic_partition())), [&partition()]);
    drop((dir, loaded));
    wipe_log_dir(&disk, root).unwrap();
    assert_eq!((disk.list(root).unwrap(), files_in(&disk, root)), before);
}

#[test]
fn a_checkpointed_partition_that_lost_all_its_files_is_still_loaded() {
    let disk = SimDisk::new();
    let emptied = TopicPartition::new("emptied", 0);
    start(&disk).0.write_recovery_points(&[(emptied.clone(), Offset(3))].into()).unwrap();
    disk.create_dir_all(Path::new("/data/emptied-0")).unwrap();
    assert_eq!(start(&disk).1.logs[0].topic_partition(), &emptied);
}

#[test]
fn files_in_a_partition_survive_its_recovery_its_replacement_and_its_deletion() {
    let (disk, dir) = (SimDisk::new(), Path::new(DIR));
    let mut kept = Vec::new();
    // The second deletion finds the first name taken.
    for _ in 0..2 {
        let written = read_all(&sample(&disk), Offset::ZERO);
        PARTITION_FILES.iter().for_each(|name| put(&disk, &dir.join(name)));
        let mine = mine_in(&disk, dir);
        assert_eq!(mine.len(), PARTITION_FILES.len());

        let mut log = tiered::open(&disk);
        assert_eq!((read_all(&log, Offset::ZERO), &mine_in(&disk, dir)), (written, &mine));

        let (shared, of) = (DynDisk::new(disk.clone()), (partition(), small()));
        let mut copy = create_copy(&shared, dir, of, Offset::ZERO, now(2)).unwrap();
        tiered::fill(&mut copy, 1, 3);
        replace_with_copy(&mut log, copy).and_then(|()| log.repair(now(2))).unwrap();
        assert_eq!((log.log_end_offset(), &mine_in(&disk, dir)), (Offset(5), &mine));

        let deleted = log.rename_to_deleted().unwrap();
        log.remove().unwrap();
        let extension = if kept.is_empty() { "kept" } else { "2.kept" };
        kept.push(deleted.with_added_extension(extension));
        assert!(kept.iter().all(|dir| files_in(&disk, dir) == mine));
        assert_eq!(disk.list(Path::new("/data")).unwrap().len(), kept.len());
    }
}

// macOS has no such names.
#[cfg(target_os = "linux")]
#[test]
fn a_name_that_is_not_utf8_is_kept() {
    use std::os::unix::ffi::OsStrExt;

    let root = tempfile::tempdir().unwrap();
    let (dir, name) = (root.path().join("t-0"), std::ffi::OsStr::from_bytes(b"caf\xe9"));
    std::fs::create_dir(&dir).unwrap();
    std::fs::write(dir.join(name), MINE).unwrap();
    storage::remove_partition_dir(&storage::RealDisk, &dir).unwrap();
    assert_eq!(std::fs::read(root.path().join("t-0.kept").join(name)).unwrap(), MINE);
}

#[test]
fn files_in_the_tier_survive_retention_and_the_deletion_of_their_topic() {
    let (disk, remote) = (SimDisk::new(), SimDisk::new());
    let mut log = sample(&disk);
    copy_all(&remote, &mut log, 2).unwrap();
    let tier = Tier { disk: DynDisk::new(remote.clone()), root: "/tier".into() };
    let topic = tier.topic_dir("t", ID);
    let segments = remote.list(&topic.join("0")).unwrap().into_iter();
    let segments = Vec::from_iter(segments.filter(|entry| entry.is_dir));
    let mut names = Vec::from_iter(segments.iter().map(|dir| format!("0/{}/notes.tmp", dir.name)));
    names.extend(
        ["notes.txt", "old/1.log", "0/notes.tmp", "0/2024-10-31/notes.txt", "0/2024-10-31.tmp/a"]
            .map(String::from),
    );
    names.iter().for_each(|name| put(&remote, &topic.join(name)));

    let start = log.segment_base_offsets().nth(1).unwrap();
    list(&remote).claim_and_delete(writer(3), start, |_, _| {}).unwrap();
    assert_eq!(list(&remote).segment_count(), segments.len() - 1);
    assert_eq!(mine_in(&remote, &topic).len(), names.len());

    assert!(tier.delete_topic(&topic).unwrap());
    let kept = files_in(&remote, &topic.with_added_extension("kept"));
    assert!(kept.len() == names.len() && kept.iter().all(|(_, is_mine)| *is_mine), "{kept:?}");
    assert!(!tier.delete_topic(&topic).unwrap());
}
