//! Adapts the metadata cache to the group coordinator's `Topics` trait.

use std::sync::Arc;

use controller::{ConfigCatalogue, ConfigResource, ConfigResourceType};
use coordinator::Topics;
use protocol::{NodeId, Uuid};
use security::acl::{Access, Operation, ResourceType};

use crate::core::metadata_cache::MetadataCache;
use crate::core::settings::dynamic_value;

/// A snapshot of topic metadata.
pub(super) struct TopicsView {
    pub(super) node: NodeId,
    pub(super) metadata: Arc<MetadataCache>,
    /// Incremented when topics or partitions are created or deleted.
    pub(super) version: u64,
    /// The permissions of the requesting member, which limit what regular expressions match.
    pub(super) access: Option<Access>,
}

impl Topics for TopicsView {
    fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.metadata.image.topic_id(name)
    }

    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.metadata.image.topic_name(id).map(|name| name.to_string())
    }

    fn partition_count(&self, name: &str) -> Option<i32> {
        let topic = self.metadata.image.topic_by_name(name)?;
        i32::try_from(topic.partitions.len()).ok()
    }

    fn racks(&self, name: &str, partition: i32) -> Vec<String> {
        let image = &self.metadata.image;
        let found = image.topic_by_name(name).and_then(|topic| topic.partitions.get(&partition));
        let replicas = found.map(|partition| partition.replicas.as_slice()).unwrap_or_default();
        let rack_of = |id: &NodeId| image.broker(*id)?.rack.as_deref().map(str::to_owned);
        replicas.iter().filter_map(rack_of).collect()
    }

    fn names(&self) -> Vec<String> {
        let names = self.metadata.image.topics_by_name().map(|topic| topic.name.to_string());
        let access = self.access.as_ref();
        let is_visible = |name: &String| {
            access.is_none_or(|one| one.allows(Operation::Describe, ResourceType::Topic, name))
        };
        names.filter(is_visible).collect()
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn group_config(&self, group: &str, key: &str) -> Option<String> {
        let resource = ConfigResource { kind: ConfigResourceType::Group, name: group.into() };
        let image = &self.metadata.image;
        image.configs(&resource).and_then(|configs| configs.get(key)).cloned().or_else(|| {
            // The coordinator knows only the static default.
            let fallback = ConfigCatalogue::group().get(key)?.fallbacks.first()?;
            dynamic_value(image, self.node, fallback.key).map(str::to_owned)
        })
    }
}
