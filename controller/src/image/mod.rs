//! Cluster state built from metadata records. The active controller makes decisions from it and
//! brokers serve Metadata requests from it.
//!
//! An image is copy-on-write: clones are cheap and independent. Topics, configs, quotas, ACLs and
//! credentials are in persistent maps, so changing one does not copy the others.
//!
//! Records from a correct controller always apply. An inconsistent record, such as one from a
//! corrupt disk, returns an [`ApplyError`] and never panics.

mod apply;
mod broker;
mod delta;
pub mod directory_id;
pub(crate) mod former_elr;
pub mod quota;
mod security;
mod similar_names;
mod snapshot;
mod topic;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::security::acl::AclSet;
use protocol::types::{LeaderEpoch, NodeId, Offset, ProducerId, TopicId};

use self::security::UserCredentials;
use crate::collections::SharedMap;
#[allow(deprecated)]
use crate::compat::ReleasedMaps;
use crate::config::ConfigResource;
use crate::voters::VoterSet;
use quota::{QuotaEntity, QuotaLimits, QuotaValues};
use similar_names::SimilarNames;

pub use self::security::ScramCredentials;
pub use apply::ApplyError;
pub use broker::{BrokerImage, BrokerListener, CASE_INSENSITIVE_FEATURE, SupportedFeature};
pub use delta::ImageDelta;
pub use quota::ClientQuotas;
pub use topic::{LeaderRecoveryState, PartitionImage, TopicImage};

/// The configs of one resource: key to value.
pub type ConfigMap = BTreeMap<String, String>;

/// The state of the cluster at one metadata log offset.
#[derive(Clone, PartialEq)]
pub struct ClusterImage {
    pub(crate) cluster_id: Arc<str>,
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) brokers: Arc<BTreeMap<NodeId, Arc<BrokerImage>>>,
    pub(crate) topics: SharedMap<TopicId, Arc<TopicImage>>,
    pub(crate) topic_ids: SharedMap<Arc<str>, TopicId>,
    pub(crate) similar_names: SimilarNames,
    /// The number of partitions of all topics.
    partition_count: usize,
    /// See [`former_elr`]. Most partitions have no entry.
    former_elr: SharedMap<(TopicId, i32), Vec<NodeId>>,
    pub(crate) configs: SharedMap<ConfigResource, Arc<ConfigMap>>,
    pub(crate) features: Arc<BTreeMap<String, i16>>,
    pub(crate) quotas: SharedMap<QuotaEntity, QuotaValues>,
    /// The same quotas by their key, such as `producer_byte_rate`.
    quota_limits: SharedMap<String, QuotaLimits>,
    pub(crate) acls: Arc<AclSet>,
    pub(crate) credentials: SharedMap<String, UserCredentials>,
    #[allow(deprecated)]
    pub(crate) released: ReleasedMaps,
    pub(crate) next_producer_id: ProducerId,
    pub(crate) voters: Arc<VoterSet>,
    /// Controllers that have left the quorum and have not been unregistered.
    pub(crate) former_voters: Arc<BTreeSet<NodeId>>,
}

impl std::fmt::Debug for ClusterImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let configs =
            self.configs.iter().map(|(of, configs)| (of, crate::config::Redacted(configs)));
        f.debug_struct("ClusterImage")
            .field("cluster_id", &self.cluster_id)
            .field("offset", &self.offset)
            .field("epoch", &self.epoch)
            .field("brokers", &self.brokers)
            .field("topics", &self.topics().collect::<Vec<_>>())
            .field("configs", &configs.collect::<Vec<_>>())
            .field("features", &self.features)
            .field("quotas", &self.quotas.iter().collect::<Vec<_>>())
            .field("acls", &self.acls)
            .field("credentials", &self.credentials.iter().collect::<Vec<_>>())
            .field("next_producer_id", &self.next_producer_id)
            .field("voters", &self.voters)
            .finish_non_exhaustive()
    }
}

impl Default for ClusterImage {
    /// The image before the first record.
    fn default() -> Self {
        ClusterImage {
            cluster_id: Arc::from(""),
            offset: Offset::NONE,
            epoch: LeaderEpoch::NONE,
            brokers: Arc::default(),
            topics: SharedMap::default(),
            topic_ids: SharedMap::default(),
            similar_names: SimilarNames::default(),
            partition_count: 0,
            former_elr: SharedMap::default(),
            configs: SharedMap::default(),
            features: Arc::default(),
            quotas: SharedMap::default(),
            quota_limits: SharedMap::default(),
            acls: Arc::default(),
            credentials: SharedMap::default(),
            #[allow(deprecated)]
            released: ReleasedMaps::default(),
            next_producer_id: ProducerId(0),
            voters: Arc::default(),
            former_voters: Arc::default(),
        }
    }
}

impl ClusterImage {
    /// The cluster's id; empty before the first record.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The offset of the last batch applied; -1 before the first.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The quorum epoch of the last batch applied.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// A registered broker, fenced or not.
    pub fn broker(&self, id: NodeId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id)
    }

    /// All registered brokers, by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values()
    }

    /// Whether `id` is registered, not fenced and not shutting down.
    pub fn is_active(&self, id: NodeId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// Whether `node` is active and its replica's log directory is online, as leadership and ISR
    /// membership require (INV-I11, C08).
    pub fn may_lead(&self, node: NodeId, partition: &PartitionImage) -> bool {
        self.is_active(node) && self.has_online_replica(node, partition)
    }

    /// Whether the replica's log directory on `node` is online, regardless of fencing. False for an
    /// unregistered broker.
    pub fn has_online_replica(&self, node: NodeId, partition: &PartitionImage) -> bool {
        let directory = partition.directory_of(node);
        self.broker(node).is_some_and(|broker| broker.has_online_dir(directory))
    }

    /// The replicas that cannot take part in the comparison of logs, if the partition waits for one (C09).
    pub fn awaited_for_comparison(&self, partition: &PartitionImage) -> Vec<NodeId> {
        let is_awaited =
            |id: &NodeId| partition.needs_comparison() && !self.may_lead(*id, partition);
        partition.replicas.iter().copied().filter(is_awaited).collect()
    }

    /// All topics, by id.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// All topics, by name.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_ids.values().filter_map(|id| self.topics.get(id))
    }

    /// A topic by its id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    /// A topic by its name.
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// The id of the topic with this name.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    /// The name of the topic with this id.
    pub fn topic_name(&self, id: TopicId) -> Option<&Arc<str>> {
        self.topics.get(&id).map(|topic| &topic.name)
    }

    /// The topics whose names differ from `name` only in case.
    pub fn topics_in_other_case<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.similar_names.in_other_case(name).filter_map(|other| self.topic_by_name(other))
    }

    /// The number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// One partition.
    pub fn partition(&self, topic: TopicId, partition: i32) -> Option<&Arc<PartitionImage>> {
        self.topics.get(&topic)?.partitions.get(&partition)
    }

    /// Every partition with its topic, by topic id and index.
    pub fn partitions(
        &self,
    ) -> impl Iterator<Item = (&Arc<TopicImage>, i32, &Arc<PartitionImage>)> {
        self.topics.values().flat_map(|topic| {
            topic.partitions.iter().map(move |(index, partition)| (topic, *index, partition))
        })
    }

    /// The dynamic configs of a resource; `None` when it has none.
    pub fn configs(&self, resource: &ConfigResource) -> Option<&ConfigMap> {
        self.configs.get(resource).map(|configs| &**configs)
    }

    /// Every resource that has dynamic configs.
    pub fn config_resources(&self) -> impl Iterator<Item = (&ConfigResource, &ConfigMap)> {
        self.configs.iter().map(|(resource, configs)| (resource, &**configs))
    }

    /// The finalized features and their levels.
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// The quotas of users, client ids and addresses.
    pub fn client_quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &QuotaValues)> {
        self.quotas.iter()
    }

    /// The limits of the quota type `key`, such as `producer_byte_rate`. Takes constant time.
    pub fn quota_limits(&self, key: &str) -> QuotaLimits {
        self.quota_limits.get(key).cloned().unwrap_or_default()
    }

    /// The quorum's voter set. Empty for a static quorum.
    pub fn voters(&self) -> &Arc<VoterSet> {
        &self.voters
    }

    /// The lowest unallocated producer id.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }
}
