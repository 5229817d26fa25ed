//! Tests of which errors take a log directory offline.

use std::fs;
use std::io;
use std::sync::Arc;

use controller::image::directory_id;
use controller::records::{Partition as PartitionRecord, PartitionChange, RemoveTopic, Topic};
use protocol::{RequestBody, TopicPartition, Uuid};
use storage::LogError;

use crate::core::partition::Partition;
use crate::handlers::testing::{TestBroker, topic_id};

fn failure(error: io::Error) -> LogError {
    LogError::Storage { path: "t-0".into(), action: "open", source: error }
}

fn partition(broker: &TestBroker, topic: &str) -> Arc<Partition> {
    broker.core.replicas.partition(&TopicPartition::new(topic, 0), Uuid::ZERO).expect("online")
}

#[test]
fn error_on_a_removed_partition_does_not_fail_its_directory() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(1, &[1])]);
    broker.add_topic("other", 2, &[(1, &[1])]);
    let (removed, replicas) = (partition(&broker, "t"), &broker.core.replicas);
    broker.apply(&[RemoveTopic { topic_id: Some(id.into()) }.into()]);
    replicas.on_storage_failure(&removed, &failure(io::ErrorKind::NotFound.into()));
    assert!(!replicas.logs().has_dir_failed(broker.dir.path()));
    let other = partition(&broker, "other");
    replicas.on_storage_failure(&other, &failure(io::ErrorKind::NotFound.into()));
    assert!(
        replicas.logs().has_dir_failed(broker.dir.path()),
        "an error on a live partition fails the directory"
    );
}

#[test]
fn descriptor_exhaustion_does_not_fail_a_directory() {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1])]);
    let (found, replicas) = (partition(&broker, "t"), &broker.core.replicas);
    // EMFILE and ENFILE.
    for code in [24, 23] {
        let error = io::Error::from_raw_os_error(code);
        replicas.on_read_error(&broker.dir.path().join("t-0"), &error);
        replicas.on_storage_failure(&found, &failure(error));
    }
    assert!(!replicas.logs().has_dir_failed(broker.dir.path()));
}

/// A heartbeat reports only the directory, not the replicas in it (KIP-858).
#[test]
fn replica_is_reported_lost_if_its_directory_fails_during_a_metadata_update() {
    let broker = TestBroker::new();
    let of = |topic: Uuid, replicas: Vec<i32>| PartitionRecord {
        topic_id: Some(topic.into()),
        directories: vec![directory_id::UNASSIGNED.into()],
        isr: replicas.clone(),
        leader: 1,
        leader_epoch: 5,
        replicas,
        ..PartitionRecord::default()
    };
    let named =
        |name: &str, id: u8| Topic { name: name.into(), topic_id: Some(topic_id(id).into()) };
    broker.apply(&[named("t", 1).into(), of(topic_id(1), vec![1]).into()]);
    assert!(broker.core.replicas.partition(&TopicPartition::new("t", 0), Uuid::ZERO).is_ok());
    broker.core.replicas.assignments.lock().take(10, broker.core.host.clock.now().monotonic).ok();
    broker.core.replicas.assignments.lock().on_response();

    let path = broker.dir.path().to_path_buf();
    fs::rename(&path, path.with_extension("away")).expect("renamed");
    fs::write(&path, "not a directory").expect("written");
    broker.apply(&[
        PartitionChange {
            topic_id: Some(topic_id(1).into()),
            leader: Some(1),
            ..PartitionChange::default()
        }
        .into(),
        named("u", 2).into(),
        of(topic_id(2), vec![1]).into(),
    ]);
    fs::remove_file(&path).expect("removed");
    fs::rename(path.with_extension("away"), &path).expect("renamed");
    assert!(broker.core.replicas.logs().has_dir_failed(&path));
    broker.calls();
    broker.core.replicas.on_tick();
    let reported: Vec<_> = broker
        .calls()
        .into_iter()
        .filter_map(|call| match call.request {
            RequestBody::AssignReplicasToDirs(request) => Some(request.directories),
            _ => None,
        })
        .flatten()
        .collect();
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert_eq!((reported[0].id, reported[0].topics.len()), (directory_id::LOST, 2));
}
