//! Tests of the log cleaner on logs recovered at startup.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::records::{BatchBuilder, BatchViews, ReadBuffer};
use protocol::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, RequestBody, TopicIdPartition,
    TopicPartition, Uuid,
};
use replication::isr::LeaderRecoveryState;
use replication::partition::PartitionRegistration;
use replication::time::{Instant, Now};
use replication::trace::NoTrace;
use storage::{
    DirEntry, Disk, DynDisk, Identity, LeaderAppendOptions, LogConfig, LogDir, OpenMode, RealDisk,
    RealFile,
};

use crate::core::host::{
    Clock, ControllerLink, ControllerReply, FetcherLink, FollowedPartition, Host, NoCertificates,
    NoPeers,
};
use crate::core::log_manager::{OpenReplicas, open_dirs};
use crate::core::replica_manager::{ReplicaManager, ReplicaManagerConfig};

const WALL_MS: i64 = 1_700_000_000_000;

#[derive(Clone, Default)]
struct TestClock(Arc<Mutex<Duration>>);

impl Clock for TestClock {
    fn now(&self) -> Now {
        let passed = *self.0.lock();
        let wall_clock_ms = WALL_MS + i64::try_from(passed.as_millis()).unwrap_or(0);
        Now { monotonic: Instant(passed), wall_clock_ms }
    }
}

struct NullLink;

impl ControllerLink for NullLink {
    fn call(
        &self,
        _client: Option<crate::core::host::ClientIdentity>,
        _: i16,
        _: RequestBody,
        _: Duration,
        _: ControllerReply,
    ) {
    }
}

impl FetcherLink for NullLink {
    fn change(&self, _: Vec<TopicIdPartition>, _: Vec<FollowedPartition>) {}
}

/// Has no descriptor for a cleaned segment in a directory that contains [`EXHAUSTED`].
#[derive(Clone, Debug)]
struct ExhaustibleDisk;

const EXHAUSTED: &str = "exhausted";

macro_rules! forward {
    ($(fn $name:ident($($path:ident),*) -> $output:ty;)*) => {
        $(fn $name(&self, $($path: &Path),*) -> io::Result<$output> { RealDisk.$name($($path),*) })*
    };
}

impl Disk for ExhaustibleDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        let is_cleaned = path.extension().is_some_and(|extension| extension == "cleaned");
        if is_cleaned && path.with_file_name(EXHAUSTED).exists() {
            return Err(rustix::io::Errno::MFILE.into());
        }
        RealDisk.open(path, mode)
    }

    forward! {
        fn rename(from, to) -> ();
        fn remove_file(path) -> ();
        fn remove_dir(path) -> ();
        fn list(dir) -> Vec<DirEntry>;
        fn create_dir_all(dir) -> ();
        fn sync_dir(dir) -> ();
        fn exists(path) -> bool;
    }
}

fn identity() -> Identity {
    Identity { cluster_id: "cleaning".into(), node_id: NodeId(1) }
}

fn batch(keys: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    for key in keys {
        builder.append(WALL_MS, Some(key.as_bytes()), Some(b"value"), []).expect("fits");
    }
    builder.build().expect("builds")
}

/// Writes the logs of topic `t`: a closed segment with duplicate keys and an active segment, both
/// below the high watermark.
fn write_logs(root: &Path, partitions: i32) {
    let now = TestClock::default().now();
    let dir = LogDir::open(&RealDisk, root, &identity(), Uuid([9; 16])).expect("ours");
    let mut logs = Vec::new();
    for at in 0..partitions {
        let partition = TopicPartition::new("t", at);
        let created = dir.create_log(&partition, Uuid([7; 16]), LogConfig::default(), now);
        let mut log = created.expect("made");
        for roll in [true, false] {
            for _ in 0..20 {
                let options = LeaderAppendOptions::CLIENT;
                let batch = batch(&["a", "b", "c"]);
                log.append_as_leader(&batch, LeaderEpoch(0), options, now).expect("appended");
            }
            if roll {
                log.roll(now).expect("rolls");
            }
        }
        logs.push(log);
    }
    let ends =
        logs.iter().map(|log| (log.topic_partition().clone(), log.log_end_offset())).collect();
    dir.shut_down(logs.iter_mut(), &ends, BrokerEpoch(1)).expect("stops");
}

struct Fixture {
    clock: TestClock,
    replicas: Arc<ReplicaManager>,
    root: tempfile::TempDir,
}

fn fixture_without_metadata(
    partitions: i32,
    configs: &[(&str, &str)],
    damage: impl FnOnce(&Path),
) -> Fixture {
    let root = tempfile::tempdir().expect("a temporary directory");
    write_logs(root.path(), partitions);
    damage(root.path());
    let clock = TestClock::default();
    let link = Arc::new(NullLink);
    let host = Host {
        clock: Arc::new(clock.clone()),
        controller: link.clone(),
        peers: Arc::new(NoPeers),
        fetchers: link,
        certificates: Arc::new(NoCertificates),
        trace: Arc::new(NoTrace),
        wake_by: Arc::new(|_| {}),
    };
    let defaults = [("log.cleanup.policy", "compact"), ("log.cleaner.io.buffer.size", "300")];
    let configs = defaults.iter().chain(configs);
    let hour = Duration::from_secs(3600);
    let config = ReplicaManagerConfig {
        replication_quota_window: Default::default(),
        node: NodeId(1),
        replica_lag_time_max: hour,
        fetch_max_bytes: 1 << 20,
        high_watermark_checkpoint_interval: hour,
        recovery_point_checkpoint_interval: hour,
        log_start_checkpoint_interval: hour,
        retention_check_interval: hour,
        rack_aware_selector: false,
        static_configs: Arc::new(
            configs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        ),
        fetch_session_slots: 1,
        seed: 1,
    };
    let paths = [root.path().to_path_buf()];
    let disk = DynDisk::new(ExhaustibleDisk);
    let dirs = open_dirs(&disk, &paths, &identity(), || Uuid([9; 16])).expect("ours");
    let open = OpenReplicas { disk: &disk, dirs, recovery_threads: 1 };
    let replicas = ReplicaManager::open(open, config, host).expect("opens");
    Fixture { clock, replicas, root }
}

/// A fixture whose replicas have been made followers.
fn fixture(partitions: i32, configs: &[(&str, &str)], damage: impl FnOnce(&Path)) -> Fixture {
    let fixture = fixture_without_metadata(partitions, configs, damage);
    for partition in fixture.replicas.online_partitions() {
        let registration = PartitionRegistration {
            leader: NodeId(2),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: vec![NodeId(1), NodeId(2)],
            adding_replicas: Vec::new(),
            isr: vec![NodeId(1), NodeId(2)],
            leader_recovery_state: LeaderRecoveryState::Recovered,
            deletions: None,
        };
        let (metadata, now) = (fixture.replicas.metadata(), fixture.clock.now().monotonic);
        let mut replica = partition.lock();
        let facts = replica.facts();
        let _effects =
            replica.state.on_metadata_change(&registration, &facts, metadata.as_ref(), now);
    }
    fixture
}

impl Fixture {
    /// Ticks until the cleaner is idle and returns the number of ticks.
    fn tick_until_idle(&self) -> usize {
        for ticks in 1..10_000 {
            if self.replicas.on_cleaner_tick() > self.clock.now().monotonic {
                return ticks;
            }
        }
        panic!("the cleaner never became idle");
    }

    fn offsets(&self, partition: i32) -> Vec<i64> {
        let found = self.replicas.partition(&TopicPartition::new("t", partition), Uuid::ZERO);
        let found = found.expect("online");
        let replica = found.lock();
        let mut offsets = Vec::new();
        let mut next = Offset(0);
        while next < replica.log.log_end_offset() {
            let info = replica.log.read(next, 1 << 20, replica.log.log_end(), true);
            let bytes = info.expect("reads").records.read().expect("reads");
            for view in BatchViews::new(&bytes) {
                let view = view.expect("whole");
                next = view.next_offset();
                let mut buffer = ReadBuffer::new();
                let records = view.records(&mut buffer, 1 << 20).expect("readable");
                offsets.extend(records.map(|record| record.expect("sound").offset.0));
            }
        }
        offsets
    }

    fn checkpoint(&self) -> String {
        self.entries_of("cleaner-offset-checkpoint")
    }

    /// The lines of a checkpoint after its header and its checksum.
    fn entries_of(&self, name: &str) -> String {
        let text = fs::read_to_string(self.root.path().join(name)).unwrap_or_default();
        text.split_inclusive('\n').skip(3).collect()
    }
}

/// The offsets that survive cleaning: the last of each key in the closed segment, and the whole
/// active segment.
fn cleaned() -> Vec<i64> {
    (57..120).collect()
}

#[test]
fn dirty_logs_are_cleaned_incrementally_and_checkpointed() {
    let fixture = fixture(3, &[], |_| {});
    assert!(fixture.tick_until_idle() > 20, "each step is small");
    for partition in 0..3 {
        assert_eq!(fixture.offsets(partition), cleaned());
    }
    assert_eq!(fixture.checkpoint(), "t 0 60\nt 1 60\nt 2 60\n");
    assert_eq!(fixture.tick_until_idle(), 1, "nothing is dirty any more");
    // The next scan is due after log.cleaner.backoff.ms.
    let now = fixture.clock.now().monotonic;
    assert_eq!(fixture.replicas.on_cleaner_tick(), now + Duration::from_secs(15));
}

#[test]
fn cleaner_runs_concurrent_jobs_and_respects_the_dirty_ratio() {
    let threads = [("log.cleaner.threads", "2"), ("log.cleaner.backoff.ms", "7")];
    let fixture = fixture(2, &threads, |_| {});
    fixture.tick_until_idle();
    assert_eq!((fixture.offsets(0), fixture.offsets(1)), (cleaned(), cleaned()));
    let lazy = self::fixture(1, &[("log.cleaner.min.cleanable.ratio", "1.0")], |_| {});
    lazy.tick_until_idle();
    assert_eq!(lazy.offsets(0).len(), 120);
}

#[test]
fn log_cleaner_enable_turns_it_off() {
    let fixture = fixture(1, &[("log.cleaner.enable", "false")], |_| {});
    assert_eq!(fixture.tick_until_idle(), 1);
    assert_eq!(fixture.offsets(0).len(), 120);
    assert_eq!(fixture.checkpoint(), "");
}

#[test]
fn cleaner_settings_change_at_run_time() {
    let fixture = fixture(1, &[("log.cleaner.threads", "0")], |_| {});
    let records =
        [("log.cleaner.threads", "1"), ("log.cleaner.backoff.ms", "7")].map(|(key, value)| {
            let (key, value) = (key.to_owned(), Some(value.to_owned()));
            controller::records::Config { resource_type: 4, key, value, ..Default::default() }
                .into()
        });
    let (mut image, mut delta) = (controller::ClusterImage::default(), Default::default());
    image.apply_batch(Offset::ZERO, LeaderEpoch(1), &records, &mut delta).expect("applied");
    fixture.replicas.apply_metadata(image, &delta);
    fixture.tick_until_idle();
    assert_eq!(fixture.offsets(0), cleaned());
    let now = fixture.clock.now().monotonic;
    assert_eq!(fixture.replicas.on_cleaner_tick(), now + Duration::from_millis(7));
}

#[test]
fn the_throttle_spreads_the_work_over_time() {
    let fixture = fixture(1, &[("log.cleaner.io.max.bytes.per.second", "1000")], |_| {});
    let mut ticks = 0;
    while fixture.offsets(0).len() == 120 {
        let next = fixture.replicas.on_cleaner_tick();
        *fixture.clock.0.lock() = next.0;
        ticks += 1;
        assert!(ticks < 10_000);
    }
    // The closed segment is read twice; it has more than 2 KB.
    let took = fixture.clock.now().monotonic.0;
    assert!(took > Duration::from_secs(4), "{took:?}");
    assert!(took < Duration::from_secs(12), "{took:?}");
}

#[test]
fn corrupt_log_is_skipped_and_stays_online() {
    let fixture = fixture(2, &[], |root| {
        let path = root.join("t-0").join("00000000000000000000.log");
        let mut bytes = fs::read(&path).expect("there");
        bytes[200] ^= 1;
        fs::write(&path, bytes).expect("written");
    });
    fixture.tick_until_idle();
    assert_eq!(fixture.offsets(1), cleaned());
    let corrupt = fixture.replicas.online_partitions()[0].clone();
    let damage = storage::internal::damage(&corrupt.lock().log);
    assert_eq!(damage.map(|offsets| offsets.start), Some(Offset::ZERO));
    assert_eq!(fixture.replicas.online_partitions().len(), 2);
    assert_eq!(fixture.checkpoint(), "t 1 60\n");
}

#[test]
fn checkpoints_are_lowered_before_truncation() {
    let fixture = fixture(2, &[], |_| {});
    fixture.tick_until_idle();
    assert_eq!(fixture.checkpoint(), "t 0 60\nt 1 60\n");
    let recovery_points = || fixture.entries_of("recovery-point-offset-checkpoint");
    assert_eq!(recovery_points(), "t 0 120\nt 1 120\n");
    let partition = fixture.replicas.online_partitions()[0].clone();
    drop(fixture.replicas.logs.lower_checkpoints(&partition, Offset(91)).expect("written"));
    assert_eq!(recovery_points(), "t 0 90\nt 1 120\n", "truncation removes whole batches");
    assert_eq!(fixture.checkpoint(), "t 0 60\nt 1 60\n");
    drop(fixture.replicas.logs.lower_checkpoints(&partition, Offset(30)).expect("written"));
    assert_eq!(recovery_points(), "t 0 30\nt 1 120\n");
    assert_eq!(fixture.checkpoint(), "t 0 30\nt 1 60\n");
}

/// Topic configs arrive with the metadata, and they might specify unlimited retention.
#[test]
fn retention_and_compaction_wait_for_metadata() {
    let configs = [("log.cleanup.policy", "compact,delete"), ("log.retention.ms", "1")];
    let fixture = fixture_without_metadata(1, &configs, |_| {});
    *fixture.clock.0.lock() += Duration::from_secs(7200);
    fixture.replicas.on_tick();
    fixture.tick_until_idle();
    assert_eq!(fixture.offsets(0), (0..120).collect::<Vec<i64>>());
}

#[test]
fn shutdown_during_cleaning_leaves_intact_logs_and_no_temporary_files() {
    for ticks in [1, 5, 20, 30, 40] {
        let fixture = fixture(1, &[], |_| {});
        for _ in 0..ticks {
            fixture.replicas.on_cleaner_tick();
        }
        fixture.replicas.shut_down(protocol::BrokerEpoch::NONE);
        let later = fixture.replicas.on_cleaner_tick();
        assert!(later > fixture.clock.now().monotonic, "the cleaner has stopped");
        let names = fs::read_dir(fixture.root.path().join("t-0")).expect("listed");
        for name in names {
            let name = name.expect("listed").file_name().into_string().expect("text");
            assert!(!name.ends_with(".cleaned") && !name.ends_with(".swap"), "{name}");
        }
        assert_eq!(fixture.offsets(0).last(), Some(&119));
    }
}

#[test]
fn a_log_whose_cleaning_keeps_failing_goes_last_and_is_retried() {
    let fixture = fixture(3, &[], |_| {});
    let marker = fixture.root.path().join("t-0").join(EXHAUSTED);
    fs::write(&marker, "").expect("written");
    let clean_and_back_off = || {
        fixture.tick_until_idle();
        *fixture.clock.0.lock() += Duration::from_secs(15);
    };
    clean_and_back_off();
    clean_and_back_off();
    assert_eq!(fixture.checkpoint(), "t 1 60\nt 2 60\n");
    fs::remove_file(&marker).expect("removed");
    clean_and_back_off();
    assert_eq!(fixture.offsets(0), cleaned());
}
