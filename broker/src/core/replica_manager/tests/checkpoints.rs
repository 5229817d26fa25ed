//! Tests of the periodic high watermark checkpoint.

use std::sync::atomic::Ordering;

use controller::records::RemoveTopic;
use protocol::records::ProducerStamp;
use storage::{RealDisk, checkpoint};

use crate::handlers::testing::{TestBroker, batch, produce};

/// The test broker's checkpoint interval.
const HOUR_MS: u64 = 3_600_000;
const TOPIC_RESOURCE: i32 = 2;

/// Lets the checkpoint come due and returns its offsets, sorted by partition.
fn next_checkpoint(broker: &TestBroker) -> Vec<i64> {
    broker.clock.advance(HOUR_MS);
    broker.core.replicas.on_tick();
    let offsets =
        checkpoint::read_offsets(&RealDisk, broker.dir.path(), checkpoint::HIGH_WATERMARKS);
    offsets.unwrap().values().map(|offset| offset.get()).collect()
}

#[test]
fn h12_high_watermarks_are_collected_only_after_a_change() {
    let broker = TestBroker::new();
    let first = broker.add_topic("a", 1, &[(1, &[1])]);
    broker.add_topic("b", 2, &[(1, &[1])]);
    // Retention would change the partition again.
    broker.set_config(TOPIC_RESOURCE, "a", "retention.ms", "-1");
    assert_eq!(next_checkpoint(&broker), [0, 0]);
    let idle = broker.core.replicas.online_partitions().remove(1);
    let visits_until = |expected: &[i64]| {
        idle.visits.store(0, Ordering::Relaxed);
        assert_eq!(next_checkpoint(&broker), expected);
        idle.visits.load(Ordering::Relaxed)
    };
    // The other periodic tasks visit every partition either way.
    next_checkpoint(&broker);
    let unchanged = visits_until(&[0, 0]);
    broker.call(9, produce(1, "a", &[(0, batch(&[1, 2], ProducerStamp::NONE))]));
    assert_eq!(visits_until(&[2, 0]), unchanged + 1);
    assert_eq!(visits_until(&[2, 0]), unchanged);
    broker.apply(&[RemoveTopic { topic_id: Some(first.into()) }.into()]);
    assert_eq!(next_checkpoint(&broker), [0]);
}
