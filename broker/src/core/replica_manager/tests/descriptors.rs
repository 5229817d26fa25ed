//! Tests that a replica gets no role until its partition directory would survive a power loss.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use controller::ImageDelta;
use protocol::{NodeId, TopicId, TopicPartition, Uuid};
use storage::{DirEntry, Disk, DynDisk, Identity, OpenMode, RealDisk, RealFile};

use crate::core::log_manager::{OpenReplicas, open_dirs};
use crate::core::replica_manager::ReplicaManager;
use crate::handlers::testing::TestBroker;

/// A real disk whose directory syncs can be made to fail with EMFILE.
#[derive(Clone, Debug, Default)]
struct ExhaustibleDisk {
    is_exhausted: Arc<AtomicBool>,
}

impl Disk for ExhaustibleDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        RealDisk.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if self.is_exhausted.load(Ordering::Relaxed) {
            // EMFILE
            return Err(io::Error::from_raw_os_error(24));
        }
        RealDisk.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }
}

struct Fixture {
    broker: TestBroker,
    disk: ExhaustibleDisk,
    dir: tempfile::TempDir,
    replicas: Arc<ReplicaManager>,
}

impl Fixture {
    /// A replica manager with no topics.
    fn new() -> Fixture {
        let (broker, disk) = (TestBroker::new(), ExhaustibleDisk::default());
        let dir = tempfile::tempdir().expect("a temporary directory");
        let replicas = open(&broker, &disk, dir.path());
        Fixture { broker, disk, dir, replicas }
    }

    fn crash_and_restart(self) -> Fixture {
        let Fixture { broker, disk, dir, replicas } = self;
        // Releases the directory lock.
        drop(replicas);
        let replicas = open(&broker, &disk, dir.path());
        Fixture { broker, disk, dir, replicas }
    }

    fn set_exhausted(&self, is_exhausted: bool) {
        self.disk.is_exhausted.store(is_exhausted, Ordering::Relaxed);
    }

    /// Applies the current metadata as if partition 0 of `topic` had just changed.
    fn apply(&self, topic: TopicId) {
        let changed_partitions = [(topic, 0)].into();
        let delta = ImageDelta { changed_partitions, ..ImageDelta::default() };
        self.replicas.apply_metadata(self.broker.core.replicas.metadata().image.clone(), &delta);
    }

    fn is_leader(&self, topic: &str) -> bool {
        let found = self.replicas.partition(&TopicPartition::new(topic, 0), Uuid::ZERO);
        found.is_ok_and(|found| found.lock().state.is_leader())
    }
}

fn open(broker: &TestBroker, disk: &ExhaustibleDisk, dir: &Path) -> Arc<ReplicaManager> {
    let identity = Identity { cluster_id: "test-cluster".into(), node_id: NodeId(1) };
    let disk = &DynDisk::new(disk.clone());
    let dirs = open_dirs(disk, &[dir.into()], &identity, || Uuid([9; 16])).expect("opened");
    let open = OpenReplicas { disk, dirs, recovery_threads: 1 };
    let known = &broker.core.replicas;
    ReplicaManager::open(open, known.config.clone(), known.host.clone()).expect("loaded")
}

#[test]
fn new_replica_gets_no_role_until_its_directory_is_durable() {
    let fixture = Fixture::new();
    let topic = fixture.broker.add_topic("t", 1, &[(1, &[1])]);
    fixture.set_exhausted(true);
    fixture.apply(topic);
    assert!(!fixture.is_leader("t"), "its log would not survive a power loss");
    fixture.apply(topic);
    fixture.replicas.on_tick();
    assert!(!fixture.is_leader("t"), "the directory is still not synced");
    assert!(!fixture.replicas.logs().has_dir_failed(fixture.dir.path()));
    fixture.set_exhausted(false);
    fixture.replicas.on_tick();
    assert!(fixture.is_leader("t"), "retried without new metadata");
}

#[test]
fn recovered_replica_gets_no_role_until_its_directory_is_durable() {
    let fixture = Fixture::new();
    let topic = fixture.broker.add_topic("t", 1, &[(1, &[1])]);
    fixture.set_exhausted(true);
    fixture.apply(topic);
    fixture.set_exhausted(false);
    let fixture = fixture.crash_and_restart();
    fixture.set_exhausted(true);
    fixture.apply(topic);
    assert!(!fixture.is_leader("t"));
    fixture.set_exhausted(false);
    fixture.replicas.on_tick();
    assert!(fixture.is_leader("t"));
}
