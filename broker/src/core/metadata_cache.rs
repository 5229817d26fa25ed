//! The broker's view of cluster metadata: an immutable snapshot, replaced atomically.

use std::sync::Arc;

use controller::{BrokerImage, ClusterImage, PartitionImage};
use protocol::{BrokerEpoch, NodeId, Offset, TopicId};
use replication::isr::LeaderRecoveryState;
use replication::partition::{BrokerMetadata, BrokerStatus, PartitionRegistration};

/// The metadata image and this broker's epoch in it.
#[derive(Clone, Debug)]
pub struct MetadataCache {
    /// All topics, brokers and configs.
    pub image: ClusterImage,
    /// The epoch of this broker's own registration; [`BrokerEpoch::NONE`] before it is known.
    pub local_epoch: BrokerEpoch,
}

impl MetadataCache {
    /// The cache before any metadata has been applied.
    pub fn empty() -> MetadataCache {
        MetadataCache { image: ClusterImage::default(), local_epoch: BrokerEpoch::NONE }
    }

    /// The offset of the last applied metadata record.
    pub fn offset(&self) -> Offset {
        self.image.offset()
    }

    /// The host and port of a live broker's listener.
    pub fn endpoint(&self, broker: NodeId, listener: &str) -> Option<(Arc<str>, u16)> {
        let broker = self.alive(broker)?;
        let found = broker.listener(listener)?;
        Some((found.host.clone(), found.port))
    }

    /// A broker that is registered and not fenced.
    pub fn alive(&self, broker: NodeId) -> Option<&Arc<BrokerImage>> {
        self.image.broker(broker).filter(|broker| !broker.fenced)
    }

    /// Whether a replica is offline for clients of `listener`: its broker is not alive or lacks
    /// that listener, or its log directory has failed (C08).
    pub fn is_offline(&self, replica: NodeId, image: &PartitionImage, listener: &str) -> bool {
        self.endpoint(replica, listener).is_none() || !self.image.has_online_replica(replica, image)
    }

    /// Looks up a partition in the form that the `replication` crate uses.
    pub fn registration(&self, topic: TopicId, partition: i32) -> Option<PartitionRegistration> {
        self.image.partition(topic, partition).map(|image| registration(image))
    }
}

impl BrokerMetadata for MetadataCache {
    fn broker(&self, id: NodeId) -> Option<BrokerStatus> {
        self.image.broker(id).map(|broker| BrokerStatus {
            epoch: broker.epoch,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
        })
    }

    fn local_epoch(&self) -> BrokerEpoch {
        self.local_epoch
    }
}

/// Converts a partition image to the form that the `replication` crate uses.
pub fn registration(image: &PartitionImage) -> PartitionRegistration {
    PartitionRegistration {
        leader: image.leader,
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: image.replicas.clone(),
        adding_replicas: image.adding_replicas.clone(),
        isr: image.isr.clone(),
        leader_recovery_state: match image.leader_recovery_state {
            controller::LeaderRecoveryState::Recovered => LeaderRecoveryState::Recovered,
            controller::LeaderRecoveryState::Recovering => LeaderRecoveryState::Recovering,
        },
        deletions: image.deletions,
    }
}
