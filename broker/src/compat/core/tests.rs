//! The generic handles share state with the broker behind them.

use std::sync::Arc;

use protocol::{TopicPartition, Uuid};
use storage::{Log, RealDisk};

use crate::core::BrokerCore;
use crate::handlers::testing::TestBroker;

#[test]
fn partition_handles_keep_their_identity_and_write_changes_back() {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1])]);
    let core = BrokerCore::<RealDisk>::wrap(broker.core.clone());
    let name = TopicPartition::new("t", 0);
    let partition = core.replicas.partition(&name, Uuid::ZERO).unwrap();
    assert!(Arc::ptr_eq(&partition, &core.replicas.online_partitions()[0]));

    let changes = partition.changes();
    assert_eq!(Log::<RealDisk>::topic_partition(&partition.lock().log), &name);
    assert_eq!(partition.changes(), changes, "reading is not a change");

    let _effects = partition.lock().state.mark_offline();
    assert_eq!(partition.changes(), changes + 1);
    assert!(broker.core.replicas.online_partitions()[0].lock().state.is_offline());
}
