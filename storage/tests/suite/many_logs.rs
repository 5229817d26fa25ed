//! Hundreds of logs are created and closed with a few syncs, and survive a crash at any point.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use protocol::{BrokerEpoch, NodeId, Offset, TopicPartition, Uuid};
use storage::checkpoint::{PARTITION_METADATA, PartitionOffsets, read_topic_id};
use storage::memory::{Crash, SimDisk};
use storage::{
    DynDisk, FileCache, FlushScope, FlushTicket, Identity, LoadOptions, Log, LogDir, RealDisk,
    Result, TemporaryDisk,
};

use crate::common::{append_records, epochs, now, read_all, records, small};

const LOGS: usize = 256;
const ID: Uuid = Uuid([7; 16]);

fn load(disk: &SimDisk) -> (LogDir, Vec<Log>) {
    let disk = DynDisk::new(disk.clone()).with_cache(FileCache::new(16));
    let identity = Identity { cluster_id: "a-cluster".into(), node_id: NodeId(3) };
    let dir = LogDir::open(&disk, Path::new("/data"), &identity, ID).expect("opens");
    let loaded = dir.load(LoadOptions { config_of: &|_| small(), threads: 1 }, now(1));
    (dir, loaded.expect("loads").logs)
}

/// New logs with their pending syncs.
fn begin_creating(dir: &LogDir, topic: &str) -> Vec<(Log, FlushTicket)> {
    let create = |index| {
        let name = TopicPartition::new(topic, index);
        let mut log = dir.create_log_unsynced(&name, ID, small(), now(1)).expect("created");
        let ticket = log.begin_flush_of(FlushScope::Pending).expect("begun").expect("pending");
        (log, ticket)
    };
    (0..).take(LOGS).map(create).collect()
}

fn sync(dir: &LogDir, begun: &[(Log, FlushTicket)]) -> Result<()> {
    let tickets: Vec<_> = begun.iter().map(|(_, ticket)| ticket).collect();
    FlushTicket::sync_all(&tickets, &[dir], 1).into_iter().collect()
}

/// Logs with two unflushed records in epoch 4.
fn written(disk: &SimDisk) -> (LogDir, Vec<Log>) {
    let (dir, _) = load(disk);
    let begun = begin_creating(&dir, "t");
    sync(&dir, &begun).expect("synced");
    let write = |(mut log, ticket): (Log, FlushTicket)| {
        log.complete_flush(&ticket);
        append_records(&mut log, 2, 10, 4);
        log
    };
    let logs = begun.into_iter().map(write).collect();
    (dir, logs)
}

fn shut_down(dir: &LogDir, logs: &mut [Log]) -> Result<()> {
    dir.shut_down(logs.iter_mut(), &PartitionOffsets::new(), BrokerEpoch(5))
}

fn assert_complete(logs: &[Log]) {
    assert_eq!(logs.len(), LOGS);
    for log in logs {
        assert_eq!(records(&read_all(log, Offset(0))), [(0, 10), (1, 11)]);
        assert_eq!((log.topic_id(), epochs(log)), (Some(ID), vec![(4, 0)]));
    }
}

/// Runs `attempt`, which returns whether it succeeded, with a disk that dies after ever more
/// changes: in strides, and then bisecting towards the last one.
fn crash_throughout(attempt: impl Fn(u64) -> bool) {
    const STRIDE: u64 = 199;
    let mut strides = (0..).map(|stride| stride * STRIDE);
    let enough = strides.find(|changes| attempt(*changes)).expect("succeeds in the end");
    assert!(enough > 2 * LOGS as u64, "only {enough} changes");
    let near_the_end: Vec<u64> = (enough - STRIDE..enough).collect();
    assert!(near_the_end.partition_point(|changes| !attempt(*changes)) > 0);
}

#[test]
fn creation_takes_two_syncs() {
    let disk = SimDisk::unordered();
    let (dir, _) = load(&disk);
    let begun = begin_creating(&dir, "t");
    let before = disk.syncs();
    sync(&dir, &begun).expect("synced");
    assert_eq!(disk.syncs() - before, 2);
    let (_, logs) = load(&disk.after_crash(Crash::LoseUnsynced));
    assert_eq!(logs.iter().filter(|log| log.topic_id() == Some(ID)).count(), LOGS);
}

#[test]
fn a_crash_during_creation_leaves_no_torn_topic_id() {
    crash_throughout(|changes| {
        let disk = SimDisk::unordered();
        let (dir, _) = load(&disk);
        let begun = begin_creating(&dir, "t");
        disk.fail_after(changes);
        let is_synced = sync(&dir, &begun).is_ok();
        let (_, logs) = load(&disk.after_crash(Crash::Torn(changes)));
        let named = logs.iter().filter(|log| log.topic_id() == Some(ID)).count();
        assert!(!is_synced || named == LOGS, "{named} topic ids after {changes} changes");
        is_synced
    });
}

#[test]
fn after_a_failed_tree_sync_each_log_is_synced_alone() {
    let disk = SimDisk::unordered();
    let (dir, _) = load(&disk);
    let begun = begin_creating(&dir, "t");
    disk.fail_dir(Path::new("/data/t-9"));
    let tickets: Vec<_> = begun.iter().map(|(_, ticket)| ticket).collect();
    let results = FlushTicket::sync_all(&tickets, &[&dir], 1);
    let failed: Vec<usize> = (0..LOGS).filter(|at| results[*at].is_err()).collect();
    assert_eq!(failed, [9]);
    let (_, logs) = load(&disk.after_crash(Crash::LoseUnsynced));
    assert_eq!(logs.iter().filter(|log| log.topic_id() == Some(ID)).count(), LOGS - 1);

    // The error may have belonged to any log, and is not reported to the next shared sync.
    let later = begin_creating(&dir, "u");
    let before = disk.syncs();
    sync(&dir, &later).expect("synced");
    assert!(disk.syncs() - before >= LOGS as u64);
}

#[test]
fn shutdown_shares_its_syncs_and_skips_unchanged_logs() {
    // The marker takes this many, and so does the checkpoint of the new recovery points.
    const PER_FILE: u64 = 2;
    let disk = SimDisk::unordered();
    let (dir, mut logs) = written(&disk);
    let before = disk.syncs();
    shut_down(&dir, &mut logs).expect("stops");
    // The third shared sync is for the markers of first manifests.
    assert_eq!(disk.syncs() - before, 3 + 2 * PER_FILE);

    let disk = disk.after_crash(Crash::LoseUnsynced);
    let (dir, mut logs) = load(&disk);
    assert!(dir.clean_shutdown().is_some());
    assert_complete(&logs);
    let before = disk.syncs();
    shut_down(&dir, &mut logs).expect("stops");
    assert_eq!(disk.syncs() - before, PER_FILE);
}

#[test]
fn a_shutdown_is_clean_only_once_every_log_is_durable() {
    crash_throughout(|changes| {
        let disk = SimDisk::unordered();
        let (dir, mut logs) = written(&disk);
        disk.fail_after(changes);
        let is_stopped = shut_down(&dir, &mut logs).is_ok();
        let (dir, logs) = load(&disk.after_crash(Crash::Torn(changes)));
        assert!(!is_stopped || dir.clean_shutdown().is_some());
        if dir.clean_shutdown().is_some() {
            assert_complete(&logs);
        }
        is_stopped
    });
}

#[test]
fn only_on_a_temporary_disk_do_the_logs_of_a_topic_share_their_topic_id_file() {
    for (disk, files) in
        [(DynDisk::new(TemporaryDisk::default()), 2), (DynDisk::new(RealDisk), LOGS)]
    {
        let root = tempfile::tempdir().expect("a directory");
        let identity = Identity { cluster_id: "a-cluster".into(), node_id: NodeId(3) };
        let dir = LogDir::open(&disk, root.path(), &identity, ID).expect("opens");
        let topics = [("a", ID), ("b", Uuid([8; 16]))].into_iter().cycle();
        let names: Vec<_> = (0..)
            .zip(topics)
            .take(LOGS)
            .map(|(at, (t, id))| (TopicPartition::new(t, at), id))
            .collect();
        let begin = |(name, id): &(TopicPartition, Uuid)| {
            let mut log = dir.create_log_unsynced(name, *id, small(), now(1)).expect("created");
            let ticket = log.begin_flush_of(FlushScope::Pending).expect("begun").expect("pending");
            (log, ticket)
        };
        sync(&dir, &names.iter().map(begin).collect::<Vec<_>>()).expect("synced");
        let mut inodes = BTreeSet::new();
        for (name, id) in names {
            let path = root.path().join(name.to_string());
            assert_eq!(read_topic_id(&disk, &path).expect("readable"), Some(id), "{name}");
            inodes.insert(path.join(PARTITION_METADATA).metadata().expect("exists").ino());
        }
        assert_eq!(inodes.len(), files);
    }
}
