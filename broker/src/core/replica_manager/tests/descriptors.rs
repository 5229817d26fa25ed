//! Tests that a replica gets no role until its partition directory would survive a power loss.

use std::path::Path;
use std::sync::Arc;

use controller::ImageDelta;
use protocol::{NodeId, TopicId, TopicPartition, Uuid};
use storage::memory::SimDisk;
use storage::{DynDisk, Identity};

use crate::core::log_manager::{OpenReplicas, open_dirs};
use crate::core::replica_manager::ReplicaManager;
use crate::handlers::testing::TestBroker;

const LOG_DIR: &str = "/data";

struct Fixture {
    broker: TestBroker,
    disk: SimDisk,
    replicas: Arc<ReplicaManager>,
}

impl Fixture {
    /// A replica manager with no topics.
    fn new() -> Fixture {
        let (broker, disk) = (TestBroker::new(), SimDisk::default());
        let replicas = open(&broker, &disk);
        Fixture { broker, disk, replicas }
    }

    fn crash_and_restart(self) -> Fixture {
        let Fixture { broker, disk, replicas } = self;
        // Releases the directory lock.
        drop(replicas);
        let replicas = open(&broker, &disk);
        Fixture { broker, disk, replicas }
    }

    fn set_exhausted(&self, is_exhausted: bool) {
        self.disk.refuse_dir_syncs(is_exhausted);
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

fn open(broker: &TestBroker, disk: &SimDisk) -> Arc<ReplicaManager> {
    let identity = Identity { cluster_id: "test-cluster".into(), node_id: NodeId(1) };
    let disk = &DynDisk::new(disk.clone());
    let dirs = open_dirs(disk, &[LOG_DIR.into()], &identity, || Uuid([9; 16])).expect("opened");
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
    assert!(!fixture.replicas.logs().has_dir_failed(Path::new(LOG_DIR)));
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
