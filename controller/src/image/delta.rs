//! The difference between two images, so that brokers can apply metadata incrementally.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::types::{NodeId, TopicId};

use super::{ClusterImage, TopicImage};
use crate::collections::insert_all;
use crate::config::ConfigResource;

/// The keys that changed between two images. Look up new values in the later image. Changes to
/// ACLs and credentials are not listed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ImageDelta {
    /// Newly created topics.
    pub created_topics: BTreeSet<TopicId>,
    /// Deleted topics, with their final state.
    pub deleted_topics: BTreeMap<TopicId, Arc<TopicImage>>,
    /// Partitions of existing topics that are new or changed.
    pub changed_partitions: BTreeSet<(TopicId, i32)>,
    /// Brokers that were added, changed or removed.
    pub changed_brokers: BTreeSet<NodeId>,
    /// Resources whose configs changed, including deleted topics.
    pub changed_configs: BTreeSet<ConfigResource>,
    /// Whether a finalized feature changed.
    pub features_changed: bool,
    /// Whether a client quota changed.
    pub quotas_changed: bool,
    /// Whether the quorum's voters changed.
    pub voters_changed: bool,
}

impl ImageDelta {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == ImageDelta::default()
    }

    /// Computes a delta by comparing images. Used when a broker receives a snapshot.
    pub fn between(before: &ClusterImage, after: &ClusterImage) -> ImageDelta {
        let mut delta = ImageDelta::default();
        for (id, topic) in before.topics.iter() {
            if !after.topics.contains_key(id) {
                delta.deleted_topics.insert(*id, Arc::clone(topic));
            }
        }
        for (id, topic) in after.topics.iter() {
            let earlier = before.topics.get(id);
            if earlier.is_none() {
                delta.created_topics.insert(*id);
            }
            for (index, partition) in &topic.partitions {
                let same = earlier.and_then(|topic| topic.partitions.get(index));
                if same.is_none_or(|earlier| earlier != partition) {
                    delta.changed_partitions.insert((*id, *index));
                }
            }
        }
        delta.changed_brokers = differing_keys(before.brokers.iter(), after.brokers.iter());
        delta.changed_configs = differing_keys(before.configs.iter(), after.configs.iter());
        delta.features_changed = before.features != after.features;
        delta.quotas_changed = before.quotas != after.quotas;
        delta.voters_changed = before.voters != after.voters;
        delta
    }
}

fn differing_keys<'a, K: Ord + Clone + 'a, V: PartialEq + 'a>(
    before: impl Iterator<Item = (&'a K, &'a V)>,
    after: impl Iterator<Item = (&'a K, &'a V)>,
) -> BTreeSet<K> {
    let (before, after): (BTreeMap<_, _>, BTreeMap<_, _>) = (insert_all(before), insert_all(after));
    let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let gone = before.iter().filter(|(key, _)| !after.contains_key(*key));
    insert_all(changed.chain(gone).map(|(key, _)| K::clone(key)))
}
