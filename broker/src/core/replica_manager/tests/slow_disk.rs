//! Tests that no sync blocks requests or timers. Every sync waits until another thread has ticked
//! the replica manager, locked every partition and produced to an unrelated topic.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use controller::ImageDelta;
use controller::records::RemoveTopic;
use fetcher::{LeaderData, ReplicaAccess};
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, Records, TopicPartition, Uuid};
use storage::memory::{Crash, SimDisk, SimFile};
use storage::{DirEntry, Disk, DiskFile, DynDisk, Identity, OpenMode, checkpoint};

use crate::core::host::Clock;
use crate::core::log_manager::{DiskWorkers, OpenReplicas, open_dirs};
use crate::core::partition::Partition;
use crate::core::replica_manager::{ProduceEntry, ReplicaManager};
use crate::handlers::testing::{TestBroker, keyed_batch};

const LOG_DIR: &str = "/data";
const TOPIC_RESOURCE: i32 = 2;
/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Gate {
    replicas: OnceLock<Weak<ReplicaManager>>,
    /// Whether the test is in a call that the real host makes on a thread that may block.
    may_block: AtomicBool,
    syncs: AtomicUsize,
}

impl Gate {
    fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.may_block.swap(true, SeqCst);
        let result = work();
        self.may_block.store(before, SeqCst);
        result
    }

    fn on_sync(&self) {
        let Some(replicas) = self.replicas.get().and_then(Weak::upgrade) else { return };
        assert!(self.may_block.swap(false, SeqCst), "a request or timer synced");
        let (done, finished) = mpsc::channel();
        std::thread::spawn(move || {
            replicas.on_tick();
            replicas.logs().describe_dirs();
            replicas.logs().uncleanable();
            replicas.logs().open_log_files();
            done.send(produce(&replicas, "unrelated", -1).try_recv())
        });
        let produced = finished.recv_timeout(TIMEOUT).expect("the sync holds a shared lock");
        assert_eq!(produced, Ok(ErrorCode::None));
        self.syncs.fetch_add(1, SeqCst);
        self.may_block.store(true, SeqCst);
    }
}

impl DiskWorkers for Arc<Gate> {
    fn wake_flusher(&self) {}

    fn wake_maintenance(&self) {}

    fn threads(&self) -> usize {
        1
    }

    fn block(&self, work: &mut dyn FnMut()) {
        self.blocking(work);
    }
}

/// A disk or file whose syncs pass through a [`Gate`].
#[derive(Clone, Debug)]
struct Gated<T>(T, Arc<Gate>);

macro_rules! forward {
    ($(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(fn $name(&self, $($arg: $type),*) -> $output { self.0.$name($($arg),*) })*
    };
}

impl Disk for Gated<SimDisk> {
    type File = Gated<SimFile>;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File> {
        Ok(Gated(self.0.open(path, mode)?, self.1.clone()))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.1.on_sync();
        self.0.sync_dir(dir)
    }

    forward! {
        fn rename(from: &Path, to: &Path) -> io::Result<()>;
        fn remove_file(path: &Path) -> io::Result<()>;
        fn remove_dir(path: &Path) -> io::Result<()>;
        fn list(dir: &Path) -> io::Result<Vec<DirEntry>>;
        fn create_dir_all(dir: &Path) -> io::Result<()>;
        fn exists(path: &Path) -> io::Result<bool>;
    }
}

impl DiskFile for Gated<SimFile> {
    fn sync_data(&self) -> io::Result<()> {
        self.1.on_sync();
        self.0.sync_data()
    }

    forward! {
        fn read_at(buffer: &mut [u8], position: u64) -> io::Result<usize>;
        fn write_at(parts: &[&[u8]], position: u64) -> io::Result<()>;
        fn len() -> io::Result<u64>;
        fn set_len(len: u64) -> io::Result<()>;
        fn try_lock() -> io::Result<bool>;
        fn as_std() -> Option<&fs::File>;
    }
}

fn record() -> Bytes {
    keyed_batch(&[(b"key", Some(b"value"))])
}

fn produce(replicas: &Arc<ReplicaManager>, topic: &str, acks: i16) -> mpsc::Receiver<ErrorCode> {
    let entry = ProduceEntry {
        partition: TopicPartition::new(topic, 0),
        topic_id: Uuid::ZERO,
        records: record(),
        guard: None,
        must_be_verified: false,
    };
    let (respond, response) = mpsc::channel();
    let reply = Box::new(move |outcomes: Vec<crate::core::replica_manager::ProduceOutcome>| {
        let _ = respond.send(outcomes[0].error);
    });
    drop(replicas.append(acks, TIMEOUT, 12, vec![entry], reply));
    response
}

fn open(broker: &TestBroker, disk: &DynDisk) -> Arc<ReplicaManager> {
    let identity = Identity { cluster_id: "test-cluster".into(), node_id: NodeId(1) };
    let dirs = open_dirs(disk, &[LOG_DIR.into()], &identity, || Uuid([9; 16])).expect("opened");
    let open = OpenReplicas { disk, dirs, recovery_threads: 1 };
    let known = &broker.core.replicas;
    ReplicaManager::open(open, known.config.clone(), known.host.clone()).expect("loaded")
}

struct Fixture {
    /// The source of metadata and time.
    broker: TestBroker,
    disk: SimDisk,
    gate: Arc<Gate>,
    replicas: Arc<ReplicaManager>,
}

impl Fixture {
    /// A replica manager with partition `t-0`, which `leader` leads.
    fn new(leader: i32, configs: &[(&str, &str)]) -> Fixture {
        let (broker, disk, gate) =
            (TestBroker::new(), SimDisk::unordered(), Arc::<Gate>::default());
        let replicas = open(&broker, &DynDisk::new(Gated(disk.clone(), gate.clone())));
        replicas.logs().set_workers(Box::new(gate.clone()));
        let fixture = Fixture { broker, disk, gate, replicas };
        fixture.broker.add_topic("unrelated", 1, &[(1, &[1])]);
        fixture.apply_metadata();
        fixture.gate.replicas.set(Arc::downgrade(&fixture.replicas)).expect("set once");
        let replicas: &[i32] = if leader == 1 { &[1] } else { &[leader, 1] };
        fixture.broker.add_topic("t", 2, &[(leader, replicas)]);
        for (key, value) in configs {
            fixture.broker.set_config(TOPIC_RESOURCE, "t", key, value);
        }
        assert!(fixture.syncs_of(|| fixture.apply_metadata()) > 0);
        fixture
    }

    fn apply_metadata(&self) {
        let image = self.broker.core.metadata().image.clone();
        let delta = ImageDelta::between(&self.replicas.metadata().image, &image);
        self.gate.blocking(|| self.replicas.apply_metadata(image, &delta));
    }

    fn syncs_of<T>(&self, work: impl FnOnce() -> T) -> usize {
        let before = self.gate.syncs.load(SeqCst);
        work();
        self.gate.syncs.load(SeqCst) - before
    }

    /// Advances the clock and runs maintenance until it is idle. Returns the number of syncs.
    fn maintain_after(&self, seconds: u64) -> usize {
        let clock = &self.broker.clock;
        clock.run(seconds * 1000);
        clock.now();
        clock.run(0);
        self.replicas.on_tick();
        let tick = || self.gate.blocking(|| self.replicas.on_maintenance_tick());
        self.syncs_of(|| while tick() <= clock.now().monotonic {})
    }

    fn flush(&self) -> usize {
        self.syncs_of(|| self.gate.blocking(|| self.replicas.on_flush_tick()))
    }

    fn partition(&self) -> Arc<Partition> {
        self.replicas.partition(&TopicPartition::new("t", 0), Uuid::ZERO).expect("online")
    }

    /// Produces `count` records to `t-0`, each in a segment of its own.
    fn produce_segments(&self, count: usize) {
        for _ in 0..count {
            assert_eq!(produce(&self.replicas, "t", -1).try_recv(), Ok(ErrorCode::None));
            self.partition().lock().log.roll(self.broker.clock.now()).expect("rolled");
        }
    }

    fn epoch(&self) -> LeaderEpoch {
        self.partition().lock().state.leader_epoch()
    }

    fn follow(&self, offset: i64) {
        let mut batch = record().to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&self.epoch().get().to_be_bytes());
        let data = LeaderData {
            leader_epoch: self.epoch(),
            fetch_offset: Offset(offset),
            records: Records::Bytes(batch.into()),
            high_watermark: Offset(offset),
            log_start_offset: Offset::ZERO,
        };
        self.replicas.append_from_leader(self.partition().id(), data).expect("appended");
    }

    fn log_end_after_restart(&self, disk: SimDisk) -> Offset {
        let restarted = open(&self.broker, &DynDisk::new(disk));
        restarted.log_end_offset(&TopicPartition::new("t", 0)).expect("recovered")
    }

    fn log_end_after_power_loss(&self) -> Offset {
        self.log_end_after_restart(self.disk.after_crash(Crash::LoseUnsynced))
    }
}

#[test]
fn crash_does_not_rescan_rolled_segments() {
    let fixture = Fixture::new(1, &[]);
    fixture.produce_segments(20);
    assert!(fixture.maintain_after(1) > 20);
    let disk = fixture.disk.after_crash(Crash::LoseUnsynced);
    let points = checkpoint::read_offsets(&disk, Path::new(LOG_DIR), checkpoint::RECOVERY_POINTS);
    assert_eq!(points.expect("read")[&TopicPartition::new("t", 0)], Offset(20));
    // A scan would truncate the log at the first damaged batch.
    for base in 0..19 {
        let path = PathBuf::from(format!("{LOG_DIR}/t-0/{base:020}.log"));
        let file = disk.open(&path, OpenMode::ReadWrite).expect("flushed");
        file.write_at(&[b"damage"], 62).expect("written");
    }
    assert_eq!(fixture.log_end_after_restart(disk), Offset(20));
}

#[test]
fn flush_messages_delays_only_the_response_and_the_high_watermark() {
    let fixture = Fixture::new(1, &[("flush.messages", "1")]);
    let responses = [1, -1].map(|acks| produce(&fixture.replicas, "t", acks));
    assert!(responses.iter().all(|response| response.try_recv().is_err()));
    assert_eq!(fixture.partition().lock().state.high_watermark().offset, Offset(0));
    assert!(fixture.flush() > 0);
    assert_eq!(responses.map(|response| response.try_recv()), [Ok(ErrorCode::None); 2]);
    assert_eq!(fixture.partition().lock().state.high_watermark().offset, Offset(2));
    assert_eq!(fixture.log_end_after_power_loss(), Offset(2));
}

#[test]
fn follower_flushes_and_truncates_without_shared_locks() {
    let fixture = Fixture::new(2, &[("flush.messages", "1")]);
    let partition = fixture.partition();
    (0..3).for_each(|offset| fixture.follow(offset));
    assert!(fixture.replicas.is_flushing(partition.id()));
    assert!(fixture.flush() > 0);
    assert!(!fixture.replicas.is_flushing(partition.id()));
    // The truncation must lower these checkpoints, and copy the segment for this reader.
    assert!(fixture.maintain_after(3600) > 0);
    let end = partition.lock().log.log_end();
    let reader = partition.lock().log.read(Offset(0), 1000, end, true).expect("located");
    fixture.replicas.truncate_to(partition.id(), fixture.epoch(), Offset(1)).expect("truncated");
    assert_eq!(reader.records.read().expect("read").len(), 3 * record().len());
    assert_eq!(fixture.log_end_after_power_loss(), Offset(1));
    let reset =
        fixture.replicas.truncate_fully_and_start_at(partition.id(), fixture.epoch(), Offset(9));
    reset.expect("truncated");
    assert_eq!(fixture.log_end_after_power_loss(), Offset(9));
}

#[test]
fn flush_ms_retention_and_deletion_sync_without_shared_locks() {
    let fixture = Fixture::new(1, &[("flush.ms", "500")]);
    fixture.produce_segments(3);
    assert_eq!(produce(&fixture.replicas, "t", 1).try_recv(), Ok(ErrorCode::None));
    let below = vec![(TopicPartition::new("t", 0), Offset(2))];
    let delete = || drop(fixture.replicas.delete_records(TIMEOUT, below, Box::new(drop)));
    assert_eq!(fixture.syncs_of(delete), 0);
    fixture.broker.commit_deletions(&fixture.replicas);
    assert_eq!(fixture.syncs_of(|| fixture.apply_metadata()), 0);
    assert!(fixture.maintain_after(3600) > 0);
    assert_eq!(fixture.partition().lock().log.segment_count(), 2);
    assert_eq!(fixture.log_end_after_power_loss(), Offset(4));
    let topic_id = Some(fixture.partition().id().topic_id.into());
    fixture.broker.apply(&[RemoveTopic { topic_id }.into()]);
    assert_eq!(fixture.syncs_of(|| fixture.apply_metadata()), 0);
    assert!(fixture.maintain_after(3600) > 0);
    let entries = fixture.disk.after_crash(Crash::LoseUnsynced).list(Path::new(LOG_DIR));
    assert!(entries.expect("listed").iter().all(|entry| !entry.name.starts_with("t-0")));
}

#[test]
fn cleaner_swaps_segments_without_shared_locks() {
    let fixture = Fixture::new(1, &[("cleanup.policy", "compact")]);
    fixture.produce_segments(3);
    let tick = || fixture.gate.blocking(|| fixture.replicas.on_cleaner_tick());
    assert!(fixture.syncs_of(|| while tick() <= fixture.broker.clock.now().monotonic {}) > 0);
    assert_eq!(fixture.partition().lock().log.swaps(), 1);
    assert_eq!(fixture.log_end_after_power_loss(), Offset(3));
}
