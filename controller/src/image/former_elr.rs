//! Tracks the replicas that had every committed record until they shut down uncleanly (C09).
//!
//! Nothing commits below `min.insync.replicas`. A replica that leaves the ISR and the ELR meanwhile
//! therefore stays complete, unless it has lost unsynced data. No record names these replicas. Every
//! image derives them from the partition changes, so they survive a controller failover.

use protocol::types::{NodeId, TopicId};

use super::{ClusterImage, PartitionImage};
use crate::collections::SharedMap;
use crate::config::ConfigResource;
use crate::records::{MetadataRecord, NodeList, PartitionChange};

pub(crate) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

fn members(partition: &PartitionImage) -> impl Iterator<Item = NodeId> {
    partition.isr.iter().chain(&partition.eligible_leader_replicas).copied()
}

impl ClusterImage {
    /// The replicas that have left the ISR and the ELR since the ISR was last large enough to commit.
    pub(crate) fn former_elr(&self, topic: TopicId, index: i32) -> &[NodeId] {
        self.former_elr.get(&(topic, index)).map_or(&[], Vec::as_slice)
    }

    /// Call this after a change, with the partition's `previous` state.
    pub(super) fn update_former_elr(&mut self, key: (TopicId, i32), previous: &PartitionImage) {
        let Some(partition) = self.partition(key.0, key.1) else { return };
        let mut former = Vec::new();
        if self.is_under_min_isr(key) {
            let known = self.former_elr(key.0, key.1);
            let has_left = |id: &NodeId| {
                (known.contains(id) || members(previous).any(|it| it == *id))
                    && members(partition).all(|it| it != *id)
            };
            former.extend(partition.replicas.iter().copied().filter(has_left));
        }
        if former.is_empty() {
            self.former_elr.remove_mut(&key);
        } else {
            self.former_elr.insert_mut(key, former);
        }
    }

    /// Forgets the former ELRs of one topic, or of all.
    pub(super) fn clear_former_elr(&mut self, topic: Option<TopicId>) {
        let Some(topic) = topic else {
            self.former_elr = SharedMap::default();
            return;
        };
        let keys =
            self.former_elr.range((topic, i32::MIN)..=(topic, i32::MAX)).map(|(key, _)| *key);
        for key in Vec::from_iter(keys) {
            self.former_elr.remove_mut(&key);
        }
    }

    /// Forgets the former ELRs of the partitions that a lower `min.insync.replicas` lets commit.
    pub(super) fn clear_former_elr_at_min_isr(&mut self) {
        let keys = self.former_elr.keys().copied().filter(|key| !self.is_under_min_isr(*key));
        for key in Vec::from_iter(keys) {
            self.former_elr.remove_mut(&key);
        }
    }

    fn is_under_min_isr(&self, (topic, index): (TopicId, i32)) -> bool {
        self.partition(topic, index).is_some_and(|partition| {
            partition.isr.len() < self.min_isr(topic).min(partition.replicas.len())
        })
    }

    /// The topic's `min.insync.replicas`, or 0 without the ELR feature. That feature guarantees a
    /// cluster-wide default.
    fn min_isr(&self, topic: TopicId) -> usize {
        let own = self.topic_name(topic).map(|name| ConfigResource::topic(name.clone()));
        let mut layers = own.into_iter().chain([ConfigResource::default_broker()]);
        let value = layers.find_map(|it| self.configs(&it)?.get(MIN_INSYNC_REPLICAS));
        let value = value.filter(|_| self.features.contains_key(crate::state::ELR_FEATURE));
        value.and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    /// Writes the record of a partition to `records`. If it has a former ELR, that is the record of
    /// its predecessor with a larger ELR, and the change that must follow the configs is returned.
    pub(super) fn write_partition(
        &self,
        (topic, index): (TopicId, i32),
        partition: &PartitionImage,
        records: &mut Vec<MetadataRecord>,
    ) -> Option<PartitionChange> {
        let (mut record, former) =
            (partition.to_record(topic, index), self.former_elr(topic, index));
        let change = (!former.is_empty()).then(|| {
            record.eligible_leader_replicas.extend(former.iter().map(|id| id.get()));
            record.partition_epoch -= 1;
            PartitionChange {
                topic_id: Some(topic.into()),
                partition: index,
                eligible_leader_replicas: Some(NodeList::of(&partition.eligible_leader_replicas)),
                ..Default::default()
            }
        });
        records.push(record.into());
        change
    }
}
