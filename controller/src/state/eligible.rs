//! Enables and disables eligible leader replicas (ELR; C06, KIP-966). [`super::partition_change`]
//! maintains each partition's ELR.
//!
//! ELR is safe only if controllers and leaders agree on `min.insync.replicas`. While it is enabled,
//! the cluster-wide default must be set and per-broker overrides are forbidden. Changing the value
//! bumps the partition epochs, so a leader must learn of it before it can change an ISR (H13).

use protocol::ErrorCode;
use protocol::types::TopicId;
use replication::bugs::HistoricalBug;

use super::{ApiError, ControllerState};
use crate::config::{ConfigResource, ConfigResourceType};
pub(super) use crate::image::former_elr::MIN_INSYNC_REPLICAS;
use crate::image::{PartitionImage, TopicImage};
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
        // Until now, a leader may have used its own value.
        self.on_min_isr_changed(&default);
    }

    /// Sets or deletes the `min.insync.replicas` of a topic, a broker or the cluster.
    pub(super) fn set_min_isr(&mut self, resource: &ConfigResource, value: Option<String>) {
        if self.rules.has(HistoricalBug::MinIsrChangeStrandsPartition) {
            // An offline partition has no candidate left.
            for (topic, index) in self.partitions_using(resource, has_elr_state) {
                self.emit(clear_elr_record(topic, index));
            }
        }
        self.emit(min_isr_record(resource, value));
        self.on_min_isr_changed(resource);
    }

    /// Clears the ELRs of partitions that can now commit, and fences the ISR changes that leaders
    /// decide under the previous value. Other ELRs stay valid, because nothing commits without them.
    fn on_min_isr_changed(&mut self, resource: &ConfigResource) {
        for (topic, index) in self.partitions_using(resource, PartitionImage::has_leader) {
            // If the ELR has just been cleared, there is nothing to evaluate.
            let is_changed = !self.rules.has(HistoricalBug::MinIsrChangeStrandsPartition)
                && self.reevaluate(topic, index);
            // Without the bump, a leader can commit without a replica that the controller makes eligible.
            if !is_changed && !self.rules.has(HistoricalBug::StaleMinIsrShrink) {
                self.bump_partition_epoch(topic, index);
            }
        }
    }

    /// The selected partitions that may take their `min.insync.replicas` from `resource`.
    fn partitions_using(
        &self,
        resource: &ConfigResource,
        is_selected: fn(&PartitionImage) -> bool,
    ) -> Vec<(TopicId, i32)> {
        let uses_resource = |topic: &TopicImage| {
            resource.kind != ConfigResourceType::Topic || resource.name == topic.name
        };
        let partitions = self.image.partitions();
        partitions
            .filter(|(topic, _, partition)| is_selected(partition) && uses_resource(topic))
            .map(|(topic, index, _)| (topic.id, index))
            .collect()
    }

    /// Clears all ELRs. Without the feature, a leaderless partition waits for the last member of its
    /// ISR (C03). An eligible replica becomes that member, preferably the last leader. If there is none,
    /// the comparison of logs continues (C09).
    pub(super) fn disable_elr(&mut self) {
        let affected = self.image.partitions().filter(|(_, _, partition)| has_elr_state(partition));
        let changes: Vec<PartitionChange> = affected
            .map(|(topic, index, partition)| {
                let (cleared, elr) =
                    (clear_elr_record(topic.id, index), &partition.eligible_leader_replicas);
                let member = partition.last_known_elr.iter().chain(elr).find(|id| elr.contains(id));
                match member {
                    // The ELR stays until the partition next changes.
                    _ if self.rules.has(HistoricalBug::ElrDowngradeStrandsPartition) => {
                        PartitionChange { eligible_leader_replicas: None, ..cleared }
                    }
                    _ if !partition.isr.is_empty() => cleared,
                    Some(id) => PartitionChange { isr: Some(NodeList::of(&[*id])), ..cleared },
                    None => PartitionChange { last_known_elr: None, ..cleared },
                }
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
