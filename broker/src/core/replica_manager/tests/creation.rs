//! Tests of creating many replicas in one metadata update.

use std::sync::Arc;

use controller::image::directory_id;
use controller::records::{MetadataRecord, Partition, Topic};

use crate::handlers::testing::{TestBroker, topic_id};

const TOPIC_RESOURCE: i32 = 2;

/// The records of a topic whose replicas have no log directory yet.
pub(super) fn unassigned_topic(name: &str, id: u8, partitions: i32) -> Vec<MetadataRecord> {
    let topic = Topic { name: name.into(), topic_id: Some(topic_id(id).into()) };
    let partitions = (0..partitions).map(|partition| Partition {
        topic_id: Some(topic_id(id).into()),
        partition,
        replicas: vec![1],
        directories: vec![directory_id::UNASSIGNED.into()],
        isr: vec![1],
        leader: 1,
        ..Partition::default()
    });
    std::iter::once(topic.into()).chain(partitions.map(MetadataRecord::from)).collect()
}

#[test]
fn each_new_log_goes_to_the_directory_with_the_fewest_partitions() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::with_log_dirs(&["a", "b", "c"].map(|name| root.path().join(name)));
    broker.add_topic("a", 1, &[(1, &[1]), (1, &[1])]);
    broker.apply(&[unassigned_topic("b", 2, 3), unassigned_topic("c", 3, 2)].concat());
    broker.apply(&unassigned_topic("d", 4, 3));
    let partitions = broker.core.replicas.online_partitions();
    let dirs: Vec<usize> = partitions.iter().map(|partition| partition.dir()).collect();
    assert_eq!(dirs, [0, 0, 1, 2, 1, 2, 0, 1, 2, 0]);
}

#[test]
fn settings_are_resolved_once_per_topic() {
    let broker = TestBroker::new();
    broker.apply(&[unassigned_topic("a", 1, 2), unassigned_topic("b", 2, 2)].concat());
    let retention_by_topic = || {
        let partitions = broker.core.replicas.online_partitions();
        let retention = partitions.chunks(2).map(|topic| {
            assert!(Arc::ptr_eq(&topic[0].settings(), &topic[1].settings()));
            topic[0].settings().log.retention_ms
        });
        retention.collect::<Vec<_>>()
    };
    let default = retention_by_topic()[0];
    broker.set_config(TOPIC_RESOURCE, "b", "retention.ms", "1234");
    assert_eq!(retention_by_topic(), [default, 1234]);
}
