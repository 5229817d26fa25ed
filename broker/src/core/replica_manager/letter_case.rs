//! Keeps partitions whose names differ only in case out of each other's directories.
//!
//! On a case-insensitive volume, `orders-0` and `Orders-0` are one directory. The controller
//! refuses such a topic once this broker has registered, but the metadata may already have both.
//! The replica that has a log here keeps it, and the other one stays offline.

use controller::image::directory_id;
use controller::{ClusterImage, PartitionImage};
use protocol::{TopicIdPartition, TopicPartition};
use replication::time::Now;

use super::ReplicaManager;
use crate::core::log_manager::{CreateError, Slot};

impl ReplicaManager {
    /// Checks that a log can be created for `id`. Otherwise takes the replica offline, and reports
    /// it as lost so that it leaves the ISR.
    pub(super) fn check_letter_case(
        &self,
        cluster: &ClusterImage,
        id: &TopicIdPartition,
        image: &PartitionImage,
        now: Now,
    ) -> Result<(), CreateError> {
        if !self.logs.has_case_insensitive_dir() {
            return Ok(());
        }
        let name = &id.topic_partition;
        let Some(other) = self.assigned_in_other_case(cluster, name, now)? else { return Ok(()) };
        tracing::error!(
            partition = %name,
            "replica is offline: its name differs from {other} only in case, and this broker has a \
             log directory on a case-insensitive volume. Delete topic {}, or move log.dirs to a \
             case-sensitive volume and restart",
            name.topic
        );
        self.logs.insert_offline(id);
        if image.directory_of(self.config.node) != directory_id::LOST {
            self.assign(id.clone(), directory_id::LOST);
        }
        Err(CreateError::Offline)
    }

    /// Finds a local log whose name differs from `name` only in case. One that no longer belongs to
    /// this broker is removed instead, like the log of a recreated topic (I01).
    fn assigned_in_other_case(
        &self,
        cluster: &ClusterImage,
        name: &TopicPartition,
        now: Now,
    ) -> Result<Option<TopicPartition>, CreateError> {
        // The table also covers a log that has neither name on disk, because it is moving.
        let topics = cluster.topics_in_other_case(&name.topic);
        let others: Vec<TopicPartition> =
            topics.map(|topic| TopicPartition::new(topic.name.clone(), name.partition)).collect();
        loop {
            let is_online =
                |it: &&TopicPartition| matches!(self.logs.get(it), Some(Slot::Online(_)));
            let other = match others.iter().find(is_online) {
                Some(other) => Some(other.clone()),
                None => {
                    self.with_logs(|logs, events| logs.partition_in_other_case(name, events))?
                }
            };
            match other.as_ref().and_then(|other| self.logs.get(other)) {
                Some(Slot::Online(log)) if !self.is_assigned(cluster, log.id()) => {
                    self.remove_unassigned(log.id(), now);
                }
                _ => return Ok(other),
            }
        }
    }
}
