//! Feeds the invariant checker with each committed metadata batch.

use anyhow::{Result, ensure};
use controller::config::ConfigLayers;
use controller::records::{MetadataRecord, encode_batch};
use controller::{ClusterImage, ConfigResource, ImageDelta, LeaderRecoveryState, TopicImage};
use protocol::{LeaderEpoch, NodeId, Offset, TopicIdPartition, TopicPartition};
use replication::trace::{Event, TraceSink};
use testkit_checker::invariants::{BrokerFacts, ClusterFacts, PartitionFacts};

use crate::world::Simulation;

impl Simulation {
    /// Handles a metadata batch applied by a controller. Only the first controller to apply it
    /// emits its trace events.
    pub(crate) fn on_committed(
        &mut self,
        id: NodeId,
        offset: Offset,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
        events: Vec<Event>,
    ) -> Result<()> {
        self.checker.on_committed_metadata(id, offset, hash(epoch, &encode_batch(records)));
        if offset <= self.cluster.offset() {
            return Ok(());
        }
        let before = self.cluster.clone();
        self.cluster.apply_batch(offset, epoch, records, &mut ImageDelta::default())?;
        let now = self.nodes[&id].clock.read();
        for event in events {
            self.trace.emit(now, id, event);
        }
        if self.observer.awaits_unclean_election && has_unclean_leader(&self.cluster) {
            self.observer.awaits_unclean_election = false;
            self.checker.allow_unclean_elections();
        }
        self.observe_unclean_elections();
        // The delta that `apply_batch` reports is part of the code under test.
        self.observe_metadata(&ImageDelta::between(&before, &self.cluster))
    }

    fn observe_metadata(&mut self, delta: &ImageDelta) -> Result<()> {
        let image = &self.cluster;
        let changes_only_partitions = delta.changed_brokers.is_empty()
            && delta.changed_configs.is_empty()
            && delta.deleted_topics.is_empty();
        if !changes_only_partitions {
            self.checker.on_cluster(cluster_facts(image));
            return Ok(());
        }
        let topics = image.topics();
        let changed = topics.flat_map(|topic| {
            let own = delta.changed_partitions.range((topic.id, 0)..=(topic.id, i32::MAX));
            topic_facts(image, topic, own.map(|(_, index)| *index))
        });
        self.checker.on_partitions(changed.collect());
        if !self.setup.full_check {
            return Ok(());
        }
        let all = cluster_facts(image);
        ensure!(
            all == *self.checker.cluster_facts(),
            "the metadata changed at offset {}, but only the full check noticed",
            image.offset()
        );
        self.confirm_by_full_check(|checker| checker.on_cluster(all))
    }
}

fn hash(epoch: LeaderEpoch, bytes: &[u8]) -> u64 {
    let start = 0xcbf2_9ce4_8422_2325 ^ u64::from(epoch.get().unsigned_abs());
    bytes
        .iter()
        .fold(start, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// Whether a leader was just elected from outside its ISR and ELR.
fn has_unclean_leader(image: &ClusterImage) -> bool {
    let mut states = image.partitions().map(|(.., partition)| partition.leader_recovery_state);
    states.any(|state| state == LeaderRecoveryState::Recovering)
}

fn cluster_facts(image: &ClusterImage) -> ClusterFacts {
    let brokers = image.brokers().map(|broker| {
        let facts = BrokerFacts {
            epoch: broker.epoch,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
        };
        (broker.id, facts)
    });
    let partitions = image
        .topics()
        .flat_map(|topic| topic_facts(image, topic, topic.partitions.keys().copied()));
    ClusterFacts { brokers: brokers.collect(), partitions: partitions.collect() }
}

/// The facts of the topic's partitions with these indexes.
fn topic_facts(
    image: &ClusterImage,
    topic: &TopicImage,
    indexes: impl Iterator<Item = i32>,
) -> impl Iterator<Item = (TopicIdPartition, PartitionFacts)> {
    let mut topic_min_isr = None;
    indexes.map(move |index| {
        let partition = &topic.partitions[&index];
        let min_isr = *topic_min_isr.get_or_insert_with(|| min_isr(image, &topic.name));
        let id = TopicIdPartition {
            topic_id: topic.id,
            topic_partition: TopicPartition::new(topic.name.clone(), index),
        };
        (id, super::facts::partition_facts(partition, min_isr))
    })
}

/// The topic's `min.insync.replicas` in the metadata, falling back to the cluster default.
fn min_isr(image: &ClusterImage, topic: &str) -> usize {
    let default = image.configs(&ConfigResource::default_broker());
    let layers = ConfigLayers { dynamic_default: default, ..ConfigLayers::default() };
    let value =
        layers.topic_value("min.insync.replicas", image.configs(&ConfigResource::topic(topic)));
    value.and_then(|value| value.as_i64()).and_then(|value| value.try_into().ok()).unwrap_or(1)
}
