//! Tests of topics whose names differ only in case, on volumes with and without case.

use std::io;
use std::path::{Path, PathBuf};

use controller::image::{CASE_INSENSITIVE_FEATURE, directory_id};
use controller::records::RemoveTopic;
use protocol::{RequestBody, TopicPartition, Uuid};
use storage::{DirEntry, Disk, DynDisk, OpenMode, RealDisk, RealFile};

use super::creation::unassigned_topic;
use crate::core::replica_manager::LookupError;
use crate::handlers::testing::{TestBroker, keyed_batch, produce, topic_id};

/// Real files that, below `self.0`, keep the case of their names but are found in any case.
#[derive(Clone, Debug)]
struct CaseInsensitiveDisk(PathBuf);

impl CaseInsensitiveDisk {
    fn resolve(&self, path: &Path) -> PathBuf {
        let Ok(names) = path.strip_prefix(&self.0) else { return path.to_owned() };
        names.iter().fold(self.0.clone(), |dir, name| {
            let entries = RealDisk.list(&dir).unwrap_or_default();
            let found = entries.iter().find(|entry| name.eq_ignore_ascii_case(&entry.name));
            dir.join(found.map_or(name, |entry| entry.name.as_ref()))
        })
    }
}

impl Disk for CaseInsensitiveDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        RealDisk.open(&self.resolve(path), mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(&self.resolve(from), &self.resolve(to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(&self.resolve(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir(&self.resolve(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(&self.resolve(dir))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(&self.resolve(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(&self.resolve(dir))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(&self.resolve(path))
    }
}

/// Starts a broker whose first log directory is case-insensitive.
fn start(log_dirs: &[PathBuf]) -> TestBroker {
    TestBroker::on_disk(DynDisk::new(CaseInsensitiveDisk(log_dirs[0].clone())), log_dirs)
}

fn add(broker: &TestBroker, topic: &str, id: u8) {
    broker.add_topic(topic, id, &[(1, &[1])]);
}

fn append(broker: &TestBroker, topic: &str) {
    broker.call(9, produce(1, topic, &[(0, keyed_batch(&[(b"k", Some(b"v"))]))]));
}

/// The log end offset of the topic's only partition, or `None` if it is offline.
fn log_end(broker: &TestBroker, topic: &str) -> Option<i64> {
    assert!(broker.core.replicas.logs().offline_dirs().is_empty());
    match broker.core.replicas.partition(&TopicPartition::new(topic, 0), Uuid::ZERO) {
        Ok(partition) => Some(partition.lock().log.log_end_offset().get()),
        Err(LookupError::Offline) => None,
        Err(other) => panic!("{other:?}"),
    }
}

fn registers_case_insensitive_dir(broker: &TestBroker) -> bool {
    broker.core.on_tick();
    let registration = broker.calls().into_iter().find_map(|call| match call.request {
        RequestBody::BrokerRegistration(request) => Some(request),
        _ => None,
    });
    registration.unwrap().features.iter().any(|feature| feature.name == CASE_INSENSITIVE_FEATURE)
}

#[test]
fn only_a_broker_on_a_case_insensitive_volume_registers_it() {
    let root = tempfile::tempdir().unwrap();
    assert!(registers_case_insensitive_dir(&start(&[root.path().to_owned()])));
    let dir = tempfile::tempdir().unwrap();
    let has_case =
        std::fs::write(dir.path().join("a"), "").is_ok() && !dir.path().join("A").exists();
    assert_eq!(registers_case_insensitive_dir(&TestBroker::new()), !has_case);
}

#[test]
fn the_replica_with_a_log_keeps_it_across_restarts_and_the_other_is_offline() {
    let root = tempfile::tempdir().unwrap();
    let dirs = [root.path().to_owned()];
    let broker = start(&dirs);
    add(&broker, "orders", 1);
    append(&broker, "orders");
    add(&broker, "Orders", 2);
    assert_eq!((log_end(&broker, "orders"), log_end(&broker, "Orders")), (Some(1), None));
    broker.core.replicas.on_tick();
    let RequestBody::AssignReplicasToDirs(report) = broker.one_call().request else { panic!() };
    let lost = &report.directories[0];
    assert_eq!((lost.id, lost.topics[0].topic_id), (directory_id::LOST, topic_id(2)));
    drop(broker);

    let broker = start(&dirs);
    broker.apply(&[unassigned_topic("Orders", 2, 1), unassigned_topic("orders", 1, 1)].concat());
    assert_eq!((log_end(&broker, "orders"), log_end(&broker, "Orders")), (Some(1), None));
    broker.apply(&[RemoveTopic { topic_id: Some(topic_id(2).into()) }.into()]);
    assert_eq!(log_end(&broker, "orders"), Some(1));
    assert!(root.path().join("orders-0").exists());
}

/// Neither log has a topic id on disk yet, so only the names tell them apart.
#[test]
fn topics_from_one_batch_do_not_share_a_log() {
    let root = tempfile::tempdir().unwrap();
    let broker = start(&[root.path().to_owned()]);
    broker.apply(&[unassigned_topic("orders", 1, 1), unassigned_topic("Orders", 2, 1)].concat());
    assert_eq!((log_end(&broker, "orders"), log_end(&broker, "Orders")), (Some(0), None));
}

#[test]
fn a_topic_that_was_deleted_while_the_broker_was_down_frees_the_name() {
    let root = tempfile::tempdir().unwrap();
    let dirs = [root.path().to_owned()];
    let broker = start(&dirs);
    add(&broker, "orders", 1);
    append(&broker, "orders");
    drop(broker);
    let broker = start(&dirs);
    add(&broker, "Orders", 2);
    assert_eq!(log_end(&broker, "Orders"), Some(0));
    let entries = RealDisk.list(root.path()).unwrap();
    assert!(entries.iter().any(|entry| entry.name.ends_with("-stray")), "{entries:?}");
}

#[test]
fn a_topic_cannot_take_the_directory_of_the_metadata_log() {
    let root = tempfile::tempdir().unwrap();
    let broker = start(&[root.path().to_owned()]);
    let metadata_log = root.path().join(storage::METADATA_DIR);
    std::fs::create_dir(&metadata_log).unwrap();
    add(&broker, "__Cluster_Metadata", 1);
    assert_eq!(log_end(&broker, "__Cluster_Metadata"), None);
    assert_eq!(RealDisk.list(&metadata_log).unwrap(), []);
}

#[test]
fn a_move_into_the_directory_of_another_topic_is_cancelled() {
    let root = tempfile::tempdir().unwrap();
    let dirs = ["insensitive", "other"].map(|name| root.path().join(name));
    let broker = TestBroker::with_log_dirs(&dirs);
    broker.apply(&unassigned_topic("orders", 1, 1));
    drop(broker);
    let other = TestBroker::with_log_dirs(&dirs[1..]);
    other.apply(&unassigned_topic("Orders", 2, 1));
    drop(other);

    let broker = start(&dirs);
    broker.apply(&[unassigned_topic("orders", 1, 1), unassigned_topic("Orders", 2, 1)].concat());
    let (replicas, name) = (&broker.core.replicas, TopicPartition::new("Orders", 0));
    let partition = replicas.partition(&name, Uuid::ZERO).unwrap();
    replicas.logs().request_move(partition.clone(), 0);
    for _ in 0..3 {
        replicas.logs().on_move_tick(&replicas.metadata(), &mut Vec::new());
        broker.clock.advance(1000);
    }
    assert!(replicas.logs().future_replicas().is_empty());
    assert_eq!((partition.dir(), log_end(&broker, "orders")), (1, Some(0)));
}
