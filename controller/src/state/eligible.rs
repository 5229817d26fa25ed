//! Enables and disables eligible leader replicas (ELR; C06, KIP-966). [`super::partition_change`]
//! maintains each partition's ELR.
//!
//! ELR is safe only if controllers and leaders agree on `min.insync.replicas`. While it is enabled,
//! the cluster-wide default must be set and per-broker overrides are forbidden. Changing the value
//! for a topic or the cluster clears the affected ELRs.

use protocol::ErrorCode;
use protocol::types::TopicId;

use super::{ApiError, ControllerState};
use crate::config::{ConfigResource, ConfigResourceType};
use crate::image::PartitionImage;
pub(super) use crate::image::former_elr::MIN_INSYNC_REPLICAS;
use crate::records::{Config, NodeList, PartitionChange};

/// The feature's name.
pub(crate) const ELR_FEATURE: &str = "eligible.leader.replicas.version";

impl ControllerState {
    /// Whether the ELR feature is enabled.
    pub(super) fn is_elr_enabled(&self) -> bool {
        self.image.features().get(ELR_FEATURE).is_some_and(|level| *level > 0)
    }

    /// Sets a missing cluster-wide `min.insync.replicas` from the controller's static config and
    /// removes per-broker overrides. Must precede the feature record.
    pub(super) fn prepare_for_elr(&mut self) {
        let default = ConfigResource::default_broker();
        if !self.image.configs(&default).is_some_and(|set| set.contains_key(MIN_INSYNC_REPLICAS)) {
            let value = self.config.properties.get(MIN_INSYNC_REPLICAS).map(|text| text.trim());
            let value = value.unwrap_or("1").to_owned();
            self.emit(min_isr_record(&default, Some(value)));
        }
        let own = self.image.config_resources().filter(|(resource, configs)| {
            resource.kind == ConfigResourceType::Broker
                && !resource.name.is_empty()
                && configs.contains_key(MIN_INSYNC_REPLICAS)
        });
        let own: Vec<ConfigResource> = own.map(|(resource, _)| resource.clone()).collect();
        for resource in own {
            self.emit(min_isr_record(&resource, None));
        }
    }

    /// Sets the cluster-wide `min.insync.replicas`.
    pub(super) fn set_default_min_isr(&mut self, value: &str) {
        let default = ConfigResource::default_broker();
        self.clear_elr(&default);
        self.emit(min_isr_record(&default, Some(value.to_owned())));
    }

    /// Clears all ELRs. An empty ISR is reset to the last leader, as it would be without the
    /// feature (C03). Kafka leaves both unchanged until the partition next changes. A recovery
    /// that is comparing logs continues (C09).
    pub(super) fn disable_elr(&mut self) {
        let affected = self.image.partitions().filter(|(_, _, partition)| has_elr_state(partition));
        let changes: Vec<PartitionChange> = affected
            .map(|(topic, index, partition)| {
                let mut last = partition.last_known_elr.clone();
                last.retain(|node| partition.replicas.contains(node));
                if last.len() > 1 || last.iter().any(|id| self.image.may_lead(*id, partition)) {
                    return PartitionChange {
                        last_known_elr: None,
                        ..clear_elr_record(topic.id, index)
                    };
                }
                let is_without = !partition.has_leader() && partition.isr.is_empty();
                let isr = is_without.then(|| NodeList::of(&last));
                PartitionChange { isr, ..clear_elr_record(topic.id, index) }
            })
            .collect();
        for change in changes {
            self.emit(change);
        }
    }

    /// Checks that setting or deleting `min.insync.replicas` is compatible with ELR.
    pub(super) fn check_min_isr_change(
        &self,
        resource: &ConfigResource,
        value: Option<&str>,
    ) -> Result<(), ApiError> {
        if !self.is_elr_enabled() || resource.kind != ConfigResourceType::Broker {
            return Ok(());
        }
        let rejected = |text: &str| Err(ApiError::new(ErrorCode::InvalidConfig, text));
        match value {
            _ if !resource.name.is_empty() => {
                rejected("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
            }
            None => rejected(
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            ),
            Some(_) => Ok(()),
        }
    }

    /// Clears the ELRs invalidated by a change to `min.insync.replicas` on `resource`.
    pub(super) fn clear_elr(&mut self, resource: &ConfigResource) {
        let is_affected = |topic: &str| match resource.kind {
            ConfigResourceType::Topic => *resource.name == *topic,
            _ => true,
        };
        let partitions = self
            .image
            .partitions()
            .filter(|(topic, _, partition)| has_elr_state(partition) && is_affected(&topic.name));
        let changes: Vec<PartitionChange> =
            partitions.map(|(topic, index, _)| clear_elr_record(topic.id, index)).collect();
        for change in changes {
            self.emit(change);
        }
    }
}

/// Whether the partition has an ELR or a last known leader.
fn has_elr_state(partition: &PartitionImage) -> bool {
    !partition.eligible_leader_replicas.is_empty() || !partition.last_known_elr.is_empty()
}

fn clear_elr_record(topic: TopicId, index: i32) -> PartitionChange {
    PartitionChange {
        topic_id: Some(topic.into()),
        partition: index,
        eligible_leader_replicas: Some(NodeList::default()),
        last_known_elr: Some(NodeList::default()),
        ..Default::default()
    }
}

fn min_isr_record(resource: &ConfigResource, value: Option<String>) -> Config {
    Config {
        resource_type: i32::from(resource.kind.code()),
        resource_name: resource.name.to_string(),
        key: MIN_INSYNC_REPLICAS.to_owned(),
        value,
    }
}
