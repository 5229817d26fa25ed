//! The groups that a broker coordinates.

pub use coordinator::{GroupView, MemberView};
use serde::{Deserialize, Serialize};

use crate::core::Broker;
use crate::core::internal_topics::GROUP_TOPIC;

/// One broker's group coordinator.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CoordinatorView {
    /// The number of partitions of `__consumer_offsets`, or 0 before it exists.
    pub partition_count: usize,
    /// Those that the broker leads and has loaded.
    pub shards: Vec<ShardView>,
}

/// The groups in one partition of `__consumer_offsets`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardView {
    /// The partition index.
    pub partition: i32,
    /// The leader epoch in which it was loaded. A replaced coordinator has a lower one.
    pub leader_epoch: i32,
    /// The groups, sorted by id.
    pub groups: Vec<GroupView>,
}

impl CoordinatorView {
    /// The broker's groups. It reads memory only, and never changes a simulated run.
    pub fn of(broker: &Broker) -> Self {
        let metadata = broker.metadata();
        let topic = metadata.image.topic_by_name(GROUP_TOPIC);
        let partition_count = topic.map_or(0, |topic| topic.partitions.len());
        Self { partition_count, shards: broker.groups.shard_views() }
    }
}
