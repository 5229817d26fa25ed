//! Tests of changes to `min.insync.replicas` on a leader.

use controller::records::{Config, MetadataRecord, NodeList, PartitionChange};
use protocol::records::ProducerStamp;
use protocol::{Offset, Uuid};

use crate::handlers::testing::{TestBroker, batch, produce};

const TOPIC_RESOURCE: i32 = 2;

fn change(topic: Uuid, leader: Option<i32>, isr: i32) -> MetadataRecord {
    let (topic_id, isr) = (Some(topic.into()), Some(NodeList { nodes: vec![isr] }));
    PartitionChange { topic_id, leader, isr, ..Default::default() }.into()
}

fn min_isr(value: &str) -> MetadataRecord {
    let config = Config {
        resource_type: TOPIC_RESOURCE,
        resource_name: "t".to_owned(),
        key: "min.insync.replicas".to_owned(),
        value: Some(value.to_owned()),
    };
    config.into()
}

/// The high watermark of a leader with one uncommitted record, after one metadata update.
fn high_watermark_after(update: fn(Uuid) -> Vec<MetadataRecord>) -> Offset {
    let broker = TestBroker::new();
    let topic = broker.add_topic("t", 1, &[(1, &[1, 2])]);
    broker.apply(&[min_isr("2"), change(topic, None, 1)]);
    broker.call(9, produce(1, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
    broker.apply(&update(topic));
    let partition = broker.core.replicas.online_partitions().remove(0);
    partition.lock().state.high_watermark().offset
}

#[test]
fn h06_a_lower_minimum_commits_records_unless_the_same_update_deposes_the_leader() {
    assert_eq!(high_watermark_after(|_| vec![min_isr("1")]), Offset(1));
    let deposed = high_watermark_after(|topic| vec![change(topic, Some(2), 2), min_isr("1")]);
    assert_eq!(deposed, Offset::ZERO);
}
