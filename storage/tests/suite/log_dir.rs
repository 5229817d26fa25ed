//! Log directories: formatting, ownership, loading, checkpoints.

use std::path::Path;

use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition, Uuid};
use storage::checkpoint::{self, PartitionOffsets};
use storage::internal::load_logs;
use storage::memory::{Crash, SimDisk};
use storage::{
    Disk, Identity, LeaderAppendOptions, LoadOptions, Log, LogConfig, LogDir, LogDirError,
    OpenMode, RealDisk, choose_dir,
};

use crate::common::{
    DIR, LogBuilder, append, append_records, batch, now, producer_batch, read_all, small,
};
use crate::tiered::{abort, fill};

fn identity() -> Identity {
    Identity { cluster_id: "a-cluster".into(), node_id: NodeId(3) }
}

const ID: Uuid = Uuid([7; 16]);

fn open(root: &Path) -> Result<LogDir<RealDisk>, LogDirError> {
    LogDir::open(&RealDisk, root, &identity(), ID)
}

fn options(config_of: &(dyn Fn(&TopicPartition) -> LogConfig + Sync)) -> LoadOptions<'_> {
    LoadOptions { config_of, threads: 1 }
}

#[test]
fn empty_directory_is_formatted_and_locked() {
    let root = tempfile::tempdir().expect("temporary directory");
    let dir = open(root.path()).expect("formatted");
    assert_eq!(dir.directory_id(), ID);
    assert_eq!(dir.clean_shutdown(), None);
    let second = open(root.path());
    assert!(matches!(second, Err(LogDirError::Locked { .. })), "{second:?}");
    drop(dir);
    let again = LogDir::open(&RealDisk, root.path(), &identity(), Uuid([9; 16])).expect("opens");
    assert_eq!(again.directory_id(), ID, "the directory id is assigned only once");
}

#[test]
fn r07_a_broker_with_a_tier_rebuilds_the_indexes_of_an_unmarked_log_and_truncates_nothing() {
    let (disk, name) = (SimDisk::new(), TopicPartition::new("t", 0));
    let open = || LogDir::open(&disk, Path::new("/data"), &identity(), ID).expect("opens").cast();
    let dir: LogDir = open();
    let mut log = dir.create_log(&name, ID, small(), now(1)).expect("created");
    append(&mut log, &producer_batch(9, 0, 5, true), 1);
    abort(&mut log, 9, 1);
    fill(&mut log, 10, 1);
    let end = log.log_end_offset();
    dir.shut_down([&mut log].into_iter(), &[(name, end)].into(), BrokerEpoch(1)).expect("closed");
    let (index, entries) = disk.files(log.dir(), ".txnindex").remove(0);
    let (segment, bytes) = disk.files(log.dir(), ".log").remove(1);
    drop((log, dir));
    disk.open(&index, OpenMode::Truncate).expect("emptied");
    disk.flip_bit(&segment, bytes.len() - 1, 0).expect("flipped");

    let loaded = load_logs(&open(), options(&|_| small()), &[], true, Default::default(), now(2))
        .expect("loads");
    assert_eq!(loaded.logs[0].log_end_offset(), end);
    assert_eq!(disk.files(Path::new("/data"), ".txnindex"), [(index, entries)]);
}

#[test]
fn rejects_unformatted_directory_that_holds_data() {
    for file in [
        "orders-0/00000000000000000000.log",
        ".orders-0/partition.metadata",
        "__cluster_metadata-0/hard-state",
        "data/meta.properties",
        checkpoint::CLEAN_SHUTDOWN,
        checkpoint::HIGH_WATERMARKS,
    ] {
        let root = tempfile::tempdir().expect("temporary directory");
        let (path, name) = (root.path().join(file), file.split('/').next().unwrap());
        std::fs::create_dir_all(path.parent().unwrap()).expect("created");
        std::fs::write(path, "").expect("created");
        let rejected = open(root.path());
        assert!(
            matches!(&rejected, Err(LogDirError::NotFormatted { found, .. }) if found == name),
            "{rejected:?}"
        );
    }
}

#[test]
fn stray_files_in_a_new_directory_are_left_alone() {
    let root = tempfile::tempdir().expect("temporary directory");
    let files = [".gitkeep", ".DS_Store", "README.md"];
    for name in files {
        std::fs::write(root.path().join(name), "kept").expect("written");
    }
    for name in ["lost+found", ".snapshot"] {
        std::fs::create_dir(root.path().join(name)).expect("created");
    }
    let dir = open(root.path()).expect("formatted");
    assert!(dir.load(options(&|_| small()), now(1)).expect("loads").logs.is_empty());
    for name in files {
        assert_eq!(std::fs::read_to_string(root.path().join(name)).expect("read"), "kept");
    }
}

#[test]
fn load_restores_log_start_offsets_and_high_watermarks() {
    let root = tempfile::tempdir().expect("temporary directory");
    let dir = open(root.path()).expect("formatted");
    let config_of = |_: &TopicPartition| small();
    let mut loaded = dir.load(options(&config_of), now(1)).expect("loads");
    assert!(loaded.logs.is_empty());
    let mut high_watermarks = PartitionOffsets::new();
    for partition in [TopicPartition::new("with-dash", 0), TopicPartition::new("t", 12)] {
        let mut log = dir.create_log(&partition, ID, small(), now(1)).expect("created");
        append_records(&mut log, 9, 5, 1);
        log.increment_log_start(Offset(4)).expect("moves");
        high_watermarks.insert(partition, Offset(8));
        loaded.logs.push(log);
    }
    dir.shut_down(loaded.logs.iter_mut(), &high_watermarks, BrokerEpoch(5)).expect("stops");
    drop((dir, loaded));
    let deleted = format!("t-3.{:032x}.1-delete", 255);
    std::fs::create_dir(root.path().join(&deleted)).expect("created");
    std::fs::write(root.path().join(&deleted).join("00000000000000000000.log"), "x")
        .expect("created");
    std::fs::create_dir(root.path().join("notes")).expect("created");

    let dir = open(root.path()).expect("opens");
    let loaded = dir.load(options(&config_of), now(1)).expect("loads");
    assert_eq!(loaded.high_watermarks, high_watermarks);
    assert_eq!(loaded.removed, [deleted.as_str()]);
    assert_eq!(loaded.left_alone, ["notes"]);
    assert!(!root.path().join(deleted).exists());
    for log in &loaded.logs {
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(4), Offset(9)));
        assert_eq!((log.topic_id(), log.recovery_point()), (Some(ID), Offset(9)));
    }
    assert_eq!(loaded.logs.len(), 2);
}

#[test]
fn i01_rejects_directory_with_different_topic_id() {
    let root = tempfile::tempdir().expect("temporary directory");
    let dir = open(root.path()).expect("formatted");
    let partition = TopicPartition::new("t", 0);
    dir.create_log(&partition, ID, small(), now(1)).expect("created");
    let other = dir.create_log(&partition, Uuid([8; 16]), small(), now(1));
    assert!(matches!(other, Err(LogDirError::Log(_))), "{other:?}");
}

#[test]
fn checkpoints_use_kafka_format_and_detect_corruption() {
    let root = tempfile::tempdir().expect("temporary directory");
    let offsets: PartitionOffsets =
        [(TopicPartition::new("a", 1), Offset(5)), (TopicPartition::new("b", 0), Offset(0))].into();
    checkpoint::write_offsets(&RealDisk, root.path(), "x", &offsets).expect("written");
    let text = std::fs::read_to_string(root.path().join("x")).expect("read");
    assert_eq!(text, "0\n2\na 1 5\nb 0 0\n");
    assert_eq!(checkpoint::read_offsets(&RealDisk, root.path(), "x").expect("read"), offsets);
    for damaged in ["1\n0\n", "0\n2\na 1 5\n", "0\n1\na one 5\n", "0\n", "0\n1\na 1 5 6\n"] {
        std::fs::write(root.path().join("x"), damaged).expect("written");
        let error = checkpoint::read_offsets(&RealDisk, root.path(), "x").expect_err("damaged");
        assert!(error.is_storage_failure(), "{damaged:?}: {error}");
    }
    RealDisk.open(&root.path().join("x"), OpenMode::Truncate).expect("emptied");
    assert!(checkpoint::read_offsets(&RealDisk, root.path(), "x").expect("read").is_empty());
}

#[test]
fn chooses_directory_with_fewest_partitions() {
    assert_eq!(choose_dir(&[3, 1, 1]), Some(1));
    assert_eq!(choose_dir(&[]), None);
}

#[test]
fn closing_unused_log_needs_no_sync() {
    let disk = SimDisk::unordered();
    let mut log = LogBuilder::new(&disk, Path::new(DIR), small()).open();
    disk.fail_after(0);
    log.close().expect("nothing to make durable");
    // The same holds for a log that is still empty after a kill.
    let killed = disk.after_crash(Crash::KeepAll);
    let mut again = LogBuilder::new(&killed, Path::new(DIR), small()).open();
    killed.fail_after(0);
    again.close().expect("nothing to make durable");
    // Startup finds the same log whichever empty files survive a power loss.
    for crash in (0..20).map(Crash::Torn).chain([Crash::LoseUnsynced, Crash::KeepAll]) {
        let log = LogBuilder::new(&disk.after_crash(crash), Path::new(DIR), small()).clean().open();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(0)));
    }
}

#[test]
fn closing_log_truncated_to_empty_is_durable() {
    let disk = SimDisk::unordered();
    let mut log = LogBuilder::new(&disk, Path::new(DIR), small()).open();
    append_records(&mut log, 9, 5, 1);
    log.truncate_to(Offset(0), now(2)).expect("truncated");
    log.close().expect("closes");
    let log = LogBuilder::new(&disk.after_crash(Crash::LoseUnsynced), Path::new(DIR), small())
        .clean()
        .open();
    assert_eq!(log.log_end_offset(), Offset(0));
    append_records(&mut { log }, 3, 5, 1);
}

#[test]
fn repeated_deletions_use_distinct_directories() {
    let root = tempfile::tempdir().expect("temporary directory");
    let dir = open(root.path()).expect("formatted");
    let partition = TopicPartition::new("t", 0);
    let mut removed = Vec::new();
    for _ in 0..3 {
        let mut log = dir.create_log(&partition, ID, small(), now(1)).expect("created");
        append_records(&mut log, 3, 5, 1);
        removed.push(log.rename_to_deleted().expect("renamed"));
    }
    removed.sort();
    removed.dedup();
    assert_eq!(removed.len(), 3, "{removed:?}");
    let config_of = |_: &TopicPartition| small();
    let loaded = dir.load(options(&config_of), now(2)).expect("loads");
    assert!(loaded.logs.is_empty() && removed.iter().all(|path| !path.exists()));
}

/// The deleted topic survives only as checkpoint entries.
#[test]
fn recreated_topic_ignores_stale_checkpoints() {
    let root = tempfile::tempdir().expect("temporary directory");
    let names = [TopicPartition::new("t", 0), TopicPartition::new("t", 1)];
    let dir = open(root.path()).expect("formatted");
    let offsets = names.iter().map(|name| (name.clone(), Offset(7))).collect();
    for name in &names {
        let mut log = dir.create_log(name, ID, small(), now(1)).expect("created");
        append_records(&mut log, 9, 5, 1);
        log.increment_log_start(Offset(7)).expect("moved");
        dir.write_log_start_offsets(&offsets).expect("written");
        dir.write_recovery_points(&offsets).expect("written");
        dir.write_high_watermarks(&offsets).expect("written");
        log.rename_to_deleted().expect("renamed");
    }
    let mut log = dir.create_log(&names[0], Uuid([8; 16]), small(), now(2)).expect("created");
    append_records(&mut log, 3, 5, 1);
    let before = read_all(&log, Offset(0));
    drop((log, dir));

    let dir = open(root.path()).expect("after a crash");
    let config_of = |_: &TopicPartition| small();
    let loaded = dir.load(options(&config_of), now(3)).expect("loads");
    assert_eq!(read_all(&loaded.logs[0], Offset(0)), before);
    assert!(loaded.high_watermarks.is_empty(), "stale high watermarks are removed");
}

/// A log whose topic is unknown is kept, as the broker may have joined the wrong cluster (I01).
#[test]
fn stray_log_is_skipped_on_load_and_restored_only_for_its_topic_id() {
    let root = tempfile::tempdir().expect("temporary directory");
    let dir = open(root.path()).expect("formatted");
    let partition = TopicPartition::new("t", 0);
    let mut log = dir.create_log(&partition, ID, small(), now(1)).expect("created");
    append_records(&mut log, 9, 5, 1);
    let before = read_all(&log, Offset(0));
    let stray = log.rename_to_stray().expect("renamed to stray");
    drop(log);
    let config_of = |_: &TopicPartition| small();
    let loaded = dir.load(options(&config_of), now(2)).expect("loads");
    let name = stray.file_name().and_then(|name| name.to_str()).expect("a name");
    assert!(loaded.logs.is_empty() && name.ends_with("-stray"));
    assert_eq!(loaded.left_alone, [name]);

    let other = dir.create_log(&partition, Uuid([8; 16]), small(), now(3));
    let mut other = other.expect("another topic of that name");
    assert_eq!(other.log_end_offset(), Offset(0));
    other.rename_to_deleted().expect("gone");
    assert!(dir.holds(&partition, ID) && !dir.holds(&partition, Uuid([8; 16])));
    let log = dir.create_log(&partition, ID, small(), now(4)).expect("restored");
    assert_eq!((read_all(&log, Offset(0)), log.topic_id()), (before, Some(ID)));
    assert!(!stray.exists());
}

#[test]
fn d01_a_stray_that_is_restored_under_kafkas_rules_loses_its_manifest() {
    let (disk, partition) = (SimDisk::new(), TopicPartition::new("t", 0));
    let dir: LogDir = open_in_memory(&disk).cast();
    let mut log = dir.create_log(&partition, ID, small(), now(1)).expect("created");
    log.close().and_then(|()| log.rename_to_stray()).expect("renamed");
    let markers = || disk.files(Path::new("/data"), "log-manifest-0.tmp").len();
    assert_eq!(markers(), 1);
    let rules = replication::Rules::KAFKA;
    storage::internal::load_logs(&dir, options(&|_| small()), &[], false, rules, now(2))
        .expect("loads");
    dir.create_log(&partition, ID, small(), now(3)).expect("restored");
    assert_eq!(markers(), 0);
}

fn open_in_memory(disk: &SimDisk) -> LogDir<SimDisk> {
    LogDir::open(disk, Path::new("/data"), &identity(), ID).expect("opens")
}

#[test]
fn many_new_partitions_share_the_sync_of_their_directory() {
    let disk = SimDisk::unordered();
    let dir = open_in_memory(&disk);
    let before = disk.syncs();
    let mut logs = Vec::new();
    for number in 0..100 {
        let partition = TopicPartition::new("t", number);
        logs.push(dir.create_log(&partition, ID, small(), now(1)).expect("created"));
    }
    dir.sync_dir().expect("synced");
    // One sync per `partition.metadata`, plus one for the log directory.
    assert_eq!(disk.syncs() - before, 101);
    let (leading, following) = logs.split_at_mut(50);
    for log in leading {
        log.assign_leader_epoch(LeaderEpoch(0)).expect("assigned");
        log.sync_dir().expect("synced");
    }
    // One sync per partition directory. The epoch checkpoint waits for the first batch.
    assert_eq!(disk.syncs() - before, 151);
    for log in following {
        log.sync_dir().expect("synced");
    }
    assert_eq!(disk.syncs() - before, 201);
    let found = open_in_memory(&disk.after_crash(Crash::LoseUnsynced));
    let config_of = |_: &TopicPartition| small();
    let loaded = found.load(options(&config_of), now(1)).expect("loads");
    assert_eq!(loaded.logs.len(), 100);
    assert!(loaded.logs.iter().all(|log| log.topic_id() == Some(ID)));
}

#[test]
fn log_dir_loads_after_crash_at_any_step_of_partition_creation() {
    let create = |dir: &LogDir<SimDisk>, number| -> Result<(), LogDirError> {
        let mut log = dir.create_log(&TopicPartition::new("t", number), ID, small(), now(1))?;
        dir.sync_dir()?;
        log.assign_leader_epoch(LeaderEpoch(0))?;
        log.sync_dir()?;
        log.append_as_leader(&batch(&[5]), LeaderEpoch(0), LeaderAppendOptions::CLIENT, now(1))?;
        Ok(log.flush()?)
    };
    let mut changes = 0;
    loop {
        let disk = SimDisk::unordered();
        let dir = open_in_memory(&disk);
        create(&dir, 0).expect("created");
        disk.fail_after(changes);
        let completed = create(&dir, 1).is_ok();
        for seed in 0..20 {
            let kind = if seed == 0 { Crash::LoseUnsynced } else { Crash::Torn(seed) };
            let found = open_in_memory(&disk.after_crash(kind));
            let config_of = |_: &TopicPartition| small();
            let loaded = found.load(options(&config_of), now(1)).expect("loads");
            for log in &loaded.logs {
                // A log with records must have a topic id (I01).
                let has_topic_id = log.topic_id() == Some(ID);
                assert!(has_topic_id || log.log_end_offset() == Offset(0), "{changes} {seed}");
            }
            let ends: Vec<Offset> = loaded.logs.iter().map(Log::log_end_offset).collect();
            assert_eq!(ends[0], Offset(1));
            assert!(!completed || ends == [Offset(1), Offset(1)], "{changes} {seed}: {ends:?}");
        }
        if completed {
            assert!(changes > 10, "{changes}");
            return;
        }
        changes += 1;
    }
}
