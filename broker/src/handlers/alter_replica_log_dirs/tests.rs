//! Tests for moves between two log directories. `storage` tests a crash at every step.

use std::fs;
use std::path::{Path, PathBuf};

use controller::records::{PartitionChange, RemoveTopic};
use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use protocol::records::ProducerStamp;
use protocol::{ErrorCode, Offset, RequestBody, TopicPartition, Uuid};

use crate::handlers::testing::{TestBroker, batch, log_end, produce, topic_id};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const BROKER_RESOURCE: i32 = 4;
const SECOND_DIR_ID: Uuid = Uuid([10; 16]);

/// A broker that leads `t-0`, which has three records and starts in the first of three directories.
struct Fixture {
    broker: TestBroker,
    dirs: [PathBuf; 3],
    root: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Fixture {
        let root = tempfile::tempdir().unwrap();
        let fixture = Fixture::start(root);
        fixture.write(3);
        fixture
    }

    fn start(root: tempfile::TempDir) -> Fixture {
        let dirs = ["a", "b", "c"].map(|name| root.path().join(name));
        let broker = TestBroker::with_log_dirs(&dirs);
        broker.add_topic("t", 1, &[(1, &[1]), (2, &[2])]);
        Fixture { broker, dirs, root }
    }

    /// Kills the broker, runs `meanwhile` and starts it with metadata that names the first directory.
    fn restart(self, meanwhile: impl FnOnce(&[PathBuf; 3])) -> Fixture {
        self.broker.core.drop_pending_requests();
        drop(self.broker);
        meanwhile(&self.dirs);
        Fixture::start(self.root)
    }

    fn write(&self, records: usize) -> ErrorCode {
        let request = produce(1, "t", &[(0, batch(&vec![1; records], ProducerStamp::NONE))]);
        let response = self.broker.call(9, request);
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
    }

    fn request(&self, topic: &str, partition: i32, dir: &Path) -> ErrorCode {
        let topic = AlterReplicaLogDirTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let path = dir.display().to_string();
        let dirs = vec![AlterReplicaLogDir { path, topics: vec![topic], ..Default::default() }];
        let response =
            self.broker.call(2, AlterReplicaLogDirsRequest { dirs, ..Default::default() });
        ErrorCode::from_code(response.results[0].partitions[0].error_code)
    }

    fn move_to(&self, dir: usize) {
        assert_eq!(self.request("t", 0, &self.dirs[dir]), ErrorCode::None);
    }

    fn run(&self, seconds: u64) {
        for _ in 0..seconds * 4 {
            self.broker.clock.advance(250);
            self.broker.core.on_tick();
        }
    }

    /// The directory, future flag and offset lag of each log in DescribeLogDirs.
    fn described(&self) -> Vec<(usize, bool, i64)> {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let results = self.broker.call(4, request).results.into_iter().enumerate();
        let logs = results.flat_map(|(at, dir)| {
            let partitions = dir.topics.into_iter().flat_map(|topic| topic.partitions);
            partitions.map(move |log| (at, log.is_future_key, log.offset_lag))
        });
        logs.collect()
    }

    /// The subdirectories of each log directory, without the ids in their names.
    fn on_disk(&self) -> [String; 3] {
        self.dirs.each_ref().map(|dir| {
            let paths = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
            let names = paths.filter(|path| path.is_dir()).map(|path| {
                let name = path.file_name().unwrap().to_str().unwrap();
                name.split_once('.').map_or(name, |(_, rest)| &rest[33..]).to_owned()
            });
            names.collect::<Vec<_>>().join(" ")
        })
    }

    /// The directories that the broker has reported to the controller.
    fn reported(&self) -> Vec<Uuid> {
        let calls = self.broker.calls().into_iter().filter_map(|call| match call.request {
            RequestBody::AssignReplicasToDirs(request) => Some(request.directories),
            _ => None,
        });
        calls.flatten().map(|dir| dir.id).collect()
    }

    fn confirm(&self, dir: Uuid) {
        let directories = Some(controller::records::IdList { ids: vec![dir.into()] });
        let topic_id = Some(topic_id(1).into());
        self.broker
            .apply(&[PartitionChange { topic_id, directories, ..Default::default() }.into()]);
    }
}

#[test]
fn replica_moves_and_its_old_files_stay_until_the_controller_knows() {
    let fixture = Fixture::new();
    fixture.move_to(1);
    assert_eq!(fixture.described(), [(0, false, 0), (1, true, 3)]);
    fixture.run(2);
    assert_eq!(fixture.described(), [(1, false, 0)]);
    assert_eq!(fixture.on_disk(), ["moved", "t-0", ""]);
    assert_eq!(fixture.reported(), [SECOND_DIR_ID]);
    assert_eq!(fixture.write(1), ErrorCode::None);
    fixture.confirm(SECOND_DIR_ID);
    fixture.run(1);
    assert_eq!(fixture.on_disk(), ["", "t-0", ""]);
    let fixture = fixture.restart(|_| {});
    assert_eq!((fixture.described(), log_end(&fixture.broker, "t", 0)), (vec![(1, false, 0)], 4));
}

#[test]
fn log_start_offset_moves_with_the_log() {
    let fixture = Fixture::new();
    let name = TopicPartition::new("t", 0);
    let partition = |of: &Fixture| of.broker.core.replicas.partition(&name, Uuid::ZERO).unwrap();
    partition(&fixture).lock().log.increment_log_start(Offset(2)).unwrap();
    fixture.move_to(1);
    fixture.run(1);
    let fixture = fixture.restart(|_| {});
    let partition = partition(&fixture);
    assert_eq!((partition.dir(), partition.lock().log.log_start_offset()), (1, Offset(2)));
}

#[test]
fn throttled_move_can_be_redirected_cancelled_or_outlived_by_a_restart() {
    let fixture = Fixture::new();
    fixture.broker.set_config(BROKER_RESOURCE, "1", RATE, "1");
    for (dir, expected) in [
        (1, ["t-0", "future", ""]),
        (0, ["t-0", "", ""]),
        (1, ["t-0", "future", ""]),
        (2, ["t-0", "", "future"]),
    ] {
        fixture.move_to(dir);
        fixture.run(3);
        assert_eq!(fixture.on_disk(), expected);
    }
    let fixture = fixture.restart(|_| {});
    fixture.run(2);
    assert_eq!((fixture.described(), log_end(&fixture.broker, "t", 0)), (vec![(2, false, 0)], 3));
}

#[test]
fn deleting_the_topic_removes_the_copy() {
    let fixture = Fixture::new();
    fixture.broker.set_config(BROKER_RESOURCE, "", RATE, "1");
    fixture.move_to(1);
    fixture.run(1);
    fixture.broker.apply(&[RemoveTopic { topic_id: Some(topic_id(1).into()) }.into()]);
    fixture.run(1);
    assert_eq!(fixture.on_disk(), ["delete", "", ""]);
}

fn break_dir(dir: &Path) {
    fs::rename(dir, dir.with_extension("away")).unwrap();
    fs::write(dir, "not a directory").unwrap();
}

#[test]
fn failing_destination_cancels_the_move() {
    let fixture = Fixture::new();
    break_dir(&fixture.dirs[1]);
    fixture.move_to(1);
    fixture.run(1);
    assert_eq!((fixture.described(), fixture.write(1)), (vec![(0, false, 0)], ErrorCode::None));
}

#[test]
fn c08_no_empty_log_replaces_one_that_moved_to_an_offline_directory() {
    let fixture = Fixture::new();
    fixture.move_to(1);
    fixture.run(1);
    let fixture = fixture.restart(|dirs| break_dir(&dirs[1]));
    fixture.run(1);
    assert_eq!(fixture.write(1), ErrorCode::KafkaStorageError);
    assert_eq!(fixture.reported(), [SECOND_DIR_ID]);
    assert_eq!(fixture.request("t", 0, &fixture.dirs[1]), ErrorCode::KafkaStorageError);
    let fixture = fixture.restart(|dirs| {
        fs::remove_file(&dirs[1]).unwrap();
        fs::rename(dirs[1].with_extension("away"), &dirs[1]).unwrap();
    });
    assert_eq!(log_end(&fixture.broker, "t", 0), 3);
}

#[test]
fn invalid_requests_get_kafkas_errors_and_a_later_replica_uses_the_requested_directory() {
    let fixture = Fixture::new();
    let third = &fixture.dirs[2];
    assert_eq!(fixture.request("t", 0, Path::new("/nowhere")), ErrorCode::LogDirNotFound);
    assert_eq!(fixture.request(&"t".repeat(220), 0, third), ErrorCode::InvalidTopicException);
    assert_eq!(fixture.request("t", 1, third), ErrorCode::ReplicaNotAvailable);
    assert_eq!(fixture.request("u", 0, third), ErrorCode::UnknownTopicOrPartition);
    fixture.broker.add_topic("u", 2, &[(1, &[1])]);
    assert_eq!(fixture.on_disk(), ["t-0", "", "u-0"]);
}
