//! Share groups (KIP-932) on three brokers, with third-party clients and Kafka's tools.

mod franz_go;
mod java_consumer;
mod tools;

use testkit::real::ClusterBuilder;

use crate::support::{Presets, cluster};

const STATE_TOPIC: &str = "__share_group_state";

/// Assigns partitions within a second, and has one coordinator of each kind.
fn quick_cluster() -> ClusterBuilder {
    cluster()
        .fast_groups()
        .set("offsets.topic.num.partitions", 1)
        .set("transaction.state.log.num.partitions", 1)
        .set("share.coordinator.state.topic.num.partitions", 1)
        .set("group.share.min.heartbeat.interval.ms", 300)
        .set("group.share.heartbeat.interval.ms", 300)
        .set("group.share.assignment.interval.ms", 0)
        .set("group.share.min.record.lock.duration.ms", 1000)
}
