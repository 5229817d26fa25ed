//! Files that Highwater did not write survive every removal, whatever their names.

use std::path::{Path, PathBuf};

use protocol::{BrokerEpoch, NodeId, Offset, TopicPartition, Uuid};
use storage::internal::{Tier, create_copy, load_logs, replace_with_copy};
use storage::memory::SimDisk;
use storage::moves::recover_moves;
use storage::own_files::wipe_log_dirs;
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
    wipe_log_dirs(&disk, &["/data".into()]).unwrap();
    assert_eq!((disk.list(root).unwrap(), files_in(&disk, root)), before);
}

const SEGMENT: &str = "00000000000000000000.log";

/// The names and bytes of the files in a directory of `/data`.
fn contents(disk: &SimDisk, name: &str) -> Vec<(String, Vec<u8>)> {
    let dir = Path::new("/data").join(name);
    let read = |name: &str| disk.open(&dir.join(name), OpenMode::Read).unwrap().read_all().unwrap();
    disk.list(&dir).unwrap().iter().map(|entry| (entry.name.clone(), read(&entry.name))).collect()
}

/// Copies the selected files of `t-0`, and damages the copy of the segment.
fn copy_damaged(disk: &SimDisk, to: &str, is_selected: fn(&str) -> bool) {
    let dir = Path::new("/data").join(to);
    disk.create_dir_all(&dir).unwrap();
    for (name, mut bytes) in contents(disk, "t-0").into_iter().filter(|(name, _)| is_selected(name))
    {
        if name == SEGMENT {
            bytes[70] ^= 1;
        }
        disk.open(&dir.join(name), OpenMode::Create).unwrap().write_at(&[&bytes], 0).unwrap();
    }
}

/// A disk whose broker was killed with three records in `t-0`.
fn disk_with_log(is_checkpointed: bool) -> SimDisk {
    let disk = SimDisk::new();
    let (dir, _) = start(&disk);
    let mut log = dir.create_log(&partition(), ID, small(), now(1)).unwrap();
    append_records(&mut log, 3, 5, 1);
    log.flush().unwrap();
    if is_checkpointed {
        dir.write_recovery_points(&[(partition(), Offset(3))].into()).unwrap();
    }
    disk
}

#[test]
fn directories_with_files_of_a_log_are_unchanged_by_starts_and_wipes() {
    let (disk, root) = (disk_with_log(true), Path::new("/data"));
    copy_damaged(&disk, "evidence-1", |name| name == SEGMENT);
    copy_damaged(&disk, "backup-1", |_| true);
    for name in ["a.jpg", "00000000000000000001.log", "00000000000000000007.index"] {
        put(&disk, &root.join("photos-2024").join(name));
    }
    let users = || ["evidence-1", "backup-1", "photos-2024"].map(|name| contents(&disk, name));
    let before = users();

    assert_eq!(start(&disk).1.logs.len(), 1);
    assert_eq!(users(), before);
    for _ in 0..2 {
        wipe_log_dirs(&disk, &["/data".into()]).unwrap();
        assert!(!disk.exists(&root.join("t-0")).unwrap());
    }
    assert!(start(&disk).1.logs.is_empty());
    assert_eq!(users(), before);
}

#[test]
fn a_copy_outlives_the_deletion_of_its_topic() {
    let disk = disk_with_log(true);
    copy_damaged(&disk, "backup-1", |_| true);
    let before = contents(&disk, "backup-1");
    let (dir, mut loaded) = start(&disk);
    loaded.logs.pop().unwrap().rename_to_deleted().unwrap();
    let stop = |dir: LogDir| dir.shut_down([].into_iter(), &[].into(), BrokerEpoch(5)).unwrap();
    stop(dir);
    stop(start(&disk).0);
    wipe_log_dirs(&disk, &["/data".into()]).unwrap();
    assert_eq!(contents(&disk, "backup-1"), before);
}

#[test]
fn another_log_directory_shows_which_directory_is_a_copy_and_which_was_moved() {
    let disk = disk_with_log(true);
    let (shared, paths) = (DynDisk::new(disk.clone()), ["/data".into(), PathBuf::from("/other")]);
    let identity = Identity { cluster_id: "a-cluster".into(), node_id: NodeId(3) };
    let load = || {
        let dir = LogDir::open(&shared, &paths[1], &identity, Uuid([9; 16])).unwrap();
        let options = LoadOptions { config_of: &|_| small(), threads: 1 };
        let loaded = load_logs(&dir, options, &paths, false, Default::default(), now(1)).unwrap();
        (dir, loaded)
    };
    drop(load());
    copy_damaged(&disk, "/other/backup-1", |_| true);
    let before = contents(&disk, "/other/backup-1");
    let (dir, loaded) = load();
    assert!(loaded.logs.is_empty());
    dir.shut_down([].into_iter(), &[].into(), BrokerEpoch(5)).unwrap();
    drop(dir);
    storage::checkpoint::write_offsets(
        &disk,
        &paths[1],
        storage::checkpoint::RECOVERY_POINTS,
        &[].into(),
    )
    .unwrap();

    disk.rename(Path::new("/data/t-0"), Path::new("/other/t-0")).unwrap();
    let ends = Vec::from_iter(load().1.logs.iter().map(|log| log.log_end_offset()));
    assert_eq!(ends, [Offset(3)]);
    disk.rename(Path::new("/other/t-0"), Path::new("/data/t-0")).unwrap();
    wipe_log_dirs(&disk, &paths).unwrap();
    assert_eq!(contents(&disk, "/other/backup-1"), before);
    assert_eq!(disk.list(&paths[0]).unwrap(), []);
}

#[test]
fn the_metadata_decides_between_a_replica_and_its_copy_if_no_checkpoint_lists_either() {
    let disk = disk_with_log(false);
    copy_damaged(&disk, "backup-1", |_| true);
    let before = contents(&disk, "backup-1");
    let error = wipe_log_dirs(&disk, &["/data".into()]).unwrap_err().to_string();
    assert!(error.contains("backup-1") && error.contains("same topic id"), "{error}");
    let log = start(&disk).0.create_log(&partition(), ID, small(), now(2)).unwrap();
    assert_eq!((log.log_end_offset(), contents(&disk, "backup-1")), (Offset(3), before));
}

#[test]
fn a_replica_that_no_checkpoint_lists_yet_is_recovered_and_wiped() {
    let disk = disk_with_log(false);
    let other = TopicPartition::new("u", 0);
    start(&disk).0.create_log(&other, Uuid([8; 16]), small(), now(1)).unwrap();
    let ends = Vec::from_iter(start(&disk).1.logs.iter().map(|log| log.log_end_offset()));
    assert_eq!(ends, [Offset(3), Offset(0)]);
    wipe_log_dirs(&disk, &["/data".into()]).unwrap();
    assert_eq!(disk.list(Path::new("/data")).unwrap(), []);
}

#[test]
fn a_new_partition_takes_the_name_of_a_users_directory_and_none_of_its_files() {
    let disk = disk_with_log(true);
    copy_damaged(&disk, "evidence-1", |name| name == SEGMENT);
    copy_damaged(&disk, "backup-1", |_| true);
    let (dir, _) = start(&disk);
    for topic in ["evidence", "backup"] {
        let name = TopicPartition::new(topic, 1);
        let before = contents(&disk, &name.to_string());
        let log = dir.create_log(&name, Uuid([8; 16]), small(), now(2)).unwrap();
        assert_eq!(
            (log.log_end_offset(), contents(&disk, &format!("{name}.kept"))),
            (Offset(0), before)
        );
    }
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
