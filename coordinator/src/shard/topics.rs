//! A shard's view of the cluster metadata.

use protocol::Uuid;

/// Topic metadata and group configs. The host implements this over its metadata image.
pub trait Topics {
    /// The id of the topic with this name.
    fn topic_id(&self, name: &str) -> Option<Uuid>;
    /// The name of the topic with this id.
    fn topic_name(&self, id: Uuid) -> Option<String>;
    /// The topic's partition count.
    fn partition_count(&self, name: &str) -> Option<i32>;
    /// The racks of the partition's replicas, in any order. Replicas without a rack are omitted.
    fn racks(&self, name: &str, partition: i32) -> Vec<String>;
    /// The names of all topics.
    fn names(&self) -> Vec<String>;
    /// Increases whenever topics or partitions are added or removed.
    fn version(&self) -> u64;
    /// A config set on the group itself (resource type GROUP).
    fn group_config(&self, group: &str, key: &str) -> Option<String>;
}
