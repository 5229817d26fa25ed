//! Converts an image to and from the shortest record sequence that recreates it.

use protocol::types::{LeaderEpoch, Offset, ProducerId};

use super::{ApplyError, ClusterImage, ImageDelta};
use crate::records::{
    ClusterBoot, Config, FeatureLevel, FormerVoter, MetadataRecord, MetadataSnapshot, ProducerIds,
    Topic,
};
use crate::voters::VoterSet;

impl ClusterImage {
    /// Records that recreate this image, except for the offset and voters, which a snapshot stores
    /// separately.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !self.cluster_id.is_empty() {
            records.push(ClusterBoot { cluster_id: self.cluster_id.to_string() }.into());
        }
        for (name, level) in self.features.iter() {
            records.push(FeatureLevel { name: name.clone(), level: i32::from(*level) }.into());
        }
        records.extend(self.brokers.values().map(|broker| broker.to_record().into()));
        for id in self.former_voters.iter() {
            records.push(FormerVoter { node_id: id.get(), registered: true }.into());
        }
        let mut changes = Vec::new();
        for topic in self.topics.values() {
            let record = Topic { name: topic.name.to_string(), topic_id: Some(topic.id.into()) };
            records.push(record.into());
            for (index, partition) in &topic.partitions {
                changes.extend(self.write_partition((topic.id, *index), partition, &mut records));
            }
        }
        for (resource, configs) in self.configs.iter() {
            records.extend(configs.iter().map(|(key, value)| {
                let record = Config {
                    resource_type: i32::from(resource.kind.code()),
                    resource_name: resource.name.to_string(),
                    key: key.clone(),
                    value: Some(value.clone()),
                };
                record.into()
            }));
        }
        records.extend(changes.into_iter().map(MetadataRecord::from));
        for (entity, quotas) in self.quotas.iter() {
            let quotas = quotas.iter();
            records.extend(quotas.map(|(key, value)| entity.record(key, Some(*value)).into()));
        }
        self.write_security_records(&mut records);
        if self.next_producer_id > ProducerId(0) {
            let next_producer_id = self.next_producer_id.get();
            let block = ProducerIds { broker_id: -1, broker_epoch: -1, next_producer_id };
            records.push(block.into());
        }
        records
    }

    /// The image as a snapshot, with its offset and epoch.
    pub fn to_snapshot(&self) -> MetadataSnapshot {
        MetadataSnapshot {
            offset: self.offset.get(),
            epoch: self.epoch.get(),
            records: self.to_records(),
            voters: (!self.voters.is_empty()).then(|| self.voters.to_record()),
        }
    }

    /// Restores an image from a snapshot.
    pub fn from_snapshot(snapshot: &MetadataSnapshot) -> Result<Self, ApplyError> {
        let mut image = ClusterImage::default();
        let mut delta = ImageDelta::default();
        for record in &snapshot.records {
            image.apply(record, &mut delta)?;
        }
        if let Some(voters) = &snapshot.voters {
            image.voters = VoterSet::from_record(voters).into();
        }
        image.offset = Offset(snapshot.offset);
        image.epoch = LeaderEpoch(snapshot.epoch);
        Ok(image)
    }
}
