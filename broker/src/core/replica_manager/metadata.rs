//! Applies committed metadata to local replicas: role changes, configs, creation and deletion. A
//! recreated topic's old logs are removed before its new ones are created (I01).
//!
//! The metadata cache is updated before any partition, so a decision never sees metadata older than
//! the record that triggered it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::{ClusterImage, ConfigResourceType, ImageDelta};
use protocol::{BrokerEpoch, LeaderEpoch, NodeId, TopicId, TopicIdPartition, TopicPartition};
use replication::internal::{apply_metadata, reconsider_high_watermark, requires_new_copies};
use replication::partition::{PartitionRegistration, RoleChange};
use replication::time::Now;
use storage::internal::damage;

use super::ReplicaManager;
use super::creation::{CreationBatch, Images};
use super::log_copy::raise_removal_offset;
use super::remote::apply_tiering;
use crate::core::host::FollowedPartition;
use crate::core::log_manager::CreateError;
use crate::core::metadata_cache::{MetadataCache, registration};
use crate::core::partition::Partition;
use crate::core::settings::{SettingsReader, TierSettings, broker_layers, milliseconds};

/// Partitions to stop and start fetching.
#[derive(Default)]
pub(super) struct FetcherChanges {
    pub(super) stop: Vec<TopicIdPartition>,
    pub(super) start: Vec<FollowedPartition>,
}

impl ReplicaManager {
    /// Applies a committed metadata image. `delta` holds the changes since the last call.
    pub fn apply_metadata(&self, image: ClusterImage, delta: &ImageDelta) {
        let local_epoch =
            image.broker(self.config.node).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        let metadata = Arc::new(MetadataCache { image, local_epoch });
        let previous = std::mem::replace(&mut *self.metadata.write(), metadata.clone());
        let now = self.now();
        // Held throughout, to exclude creation retries during maintenance.
        let mut pending_creations = self.pending_creations.lock();
        let mut changes = FetcherChanges::default();
        self.resolve_duplicates(&metadata, &mut changes, now);
        for (topic_id, topic) in &delta.deleted_topics {
            for index in topic.partitions.keys() {
                let partition = TopicPartition::new(topic.name.clone(), *index);
                self.remove_replica(&partition, *topic_id, &mut changes, now);
            }
        }
        self.remote.iter().for_each(|remote| remote.delete_topics(delta));
        let mut reconfigured = Vec::new();
        if !delta.changed_configs.is_empty() {
            // Apply configs first: a role enables retention, which must use the topic's own
            // settings.
            self.apply_throttles(&metadata);
            reconfigured = self.apply_configs(&metadata, delta);
        }
        let images = Images { previous: &previous, now: &metadata };
        let affected = self.affected(&metadata, delta);
        pending_creations.extend(self.apply_partitions(images, &affected, &mut changes, now));
        for partition in &reconfigured {
            partition.lock().state.set_settings(partition.settings().partition);
            self.reconsider_high_watermark(&metadata, partition, now);
        }
        if !delta.changed_brokers.is_empty() {
            self.on_brokers_changed(&metadata, now);
        }
        self.restart_fetchers_of_moved_leaders(&metadata, delta, &mut changes);
        if !changes.stop.is_empty() || !changes.start.is_empty() {
            self.host.fetchers.change(changes.stop, changes.start);
        }
    }

    /// The changed partitions that have, or had, a replica here.
    fn affected(&self, metadata: &MetadataCache, delta: &ImageDelta) -> Vec<(TopicId, i32)> {
        let mut affected = Vec::new();
        for (topic_id, index) in &delta.changed_partitions {
            let Some(image) = metadata.image.partition(*topic_id, *index) else {
                continue;
            };
            let here = image.replicas.contains(&self.config.node);
            let known = metadata.image.topic_name(*topic_id).is_some_and(|name| {
                let partition = TopicPartition::new(name.clone(), *index);
                self.logs.get(&partition).is_some()
            });
            if here || known {
                affected.push((*topic_id, *index));
            }
        }
        affected
    }

    /// Creates all logs and then assigns roles, so that one sync per log directory makes every new
    /// partition directory durable before it is written to.
    ///
    /// Returns the partitions left without a role because creating, syncing or restarting a log ran
    /// out of file descriptors.
    pub(super) fn apply_partitions(
        &self,
        images: Images<'_>,
        affected: &[(TopicId, i32)],
        changes: &mut FetcherChanges,
        now: Now,
    ) -> Vec<(TopicId, i32)> {
        let metadata = images.now;
        let mut here = Vec::with_capacity(affected.len());
        let mut pending_creations = Vec::new();
        let mut assigned = Vec::with_capacity(affected.len());
        for (topic_id, index) in affected {
            let Some(topic) = metadata.image.topic(*topic_id) else {
                continue;
            };
            let Some(image) = topic.partitions.get(index) else {
                continue;
            };
            let id = TopicIdPartition {
                topic_id: *topic_id,
                topic_partition: TopicPartition::new(topic.name.clone(), *index),
            };
            if !image.replicas.contains(&self.config.node) {
                self.remove_replica(&id.topic_partition, *topic_id, changes, now);
                continue;
            }
            self.remove_namesake(&id, now);
            assigned.push((id, image));
        }
        // Removals come first, so that they share the sync that precedes the first creation.
        let mut batch = CreationBatch::default();
        for (id, image) in assigned {
            match self.replica_for(images, &id, image, &mut batch, now) {
                Ok(partition) => here.push((partition, image)),
                Err(CreateError::Offline) => {}
                Err(CreateError::NoDescriptor) => {
                    pending_creations.push((id.topic_id, id.topic_partition.partition))
                }
            }
        }
        let partitions = here.iter().map(|(partition, _)| partition);
        self.with_logs(|logs, events| logs.sync_dirs(partitions, events));
        // Followers must not be charged for the time that the disk took.
        let now = self.now();
        for (partition, image) in here {
            if !self.logs.is_online(&partition) {
                // The log directory failed after the lookup. A heartbeat reports only the
                // directory, and the controller may not know yet that this replica is in it.
                self.assign_lost(partition.id().clone(), image);
                continue;
            }
            if !partition.is_durable() {
                pending_creations
                    .push((partition.id().topic_id, partition.id().topic_partition.partition));
                continue;
            }
            if !self.change_role(metadata, &partition, &registration(image), changes, now) {
                let id = partition.id();
                if self.logs.is_online(&partition) {
                    pending_creations.push((id.topic_id, id.topic_partition.partition));
                }
                continue;
            }
            self.check_assignment(&partition, image);
            apply_tiering(self, &partition);
        }
        pending_creations
    }

    /// Returns false if the replica has no role, because its log could not be restarted (I02).
    fn change_role(
        &self,
        metadata: &Arc<MetadataCache>,
        partition: &Arc<Partition>,
        registration: &PartitionRegistration,
        changes: &mut FetcherChanges,
        now: Now,
    ) -> bool {
        let id = partition.id().clone();
        let is_unclean = partition.settings().log.compact
            && requires_new_copies(&partition.lock().state, registration);
        if !self.restart_log_if_deleted(partition, registration) {
            changes.stop.push(id);
            return false;
        }
        let files = is_unclean.then(|| partition.lock_files());
        let mut replica = partition.lock();
        let facts = replica.facts();
        if replica.state.prepare_log_restart(registration, &facts).is_some() {
            // The fetcher has truncated the log since the check above.
            changes.stop.push(id);
            return false;
        }
        let raised = is_unclean.then(|| raise_removal_offset(&mut replica.log, registration));
        let is_damaged = damage(&replica.log).is_some();
        replica.state.set_log_start_doubted(is_damaged);
        let (facts, update) = (replica.facts(), (registration, partition.settings().partition));
        let (role, effects) =
            apply_metadata(&mut replica.state, update, &facts, metadata.as_ref(), now.monotonic);
        if let RoleChange::Leader { newly: true, .. } = role {
            // A new leader must stop fetching (T10).
            changes.stop.push(id.clone());
        }
        if let RoleChange::Follower { restart_fetcher: true } = role {
            changes.stop.push(id.clone());
            if registration.leader != NodeId::NONE {
                changes.start.push(FollowedPartition {
                    partition: id,
                    leader: registration.leader,
                    leader_epoch: registration.leader_epoch,
                });
            }
        }
        let raises_log_start = effects.raise_log_start.is_some();
        let deferred = replica.apply_effects(effects);
        if raises_log_start {
            self.flush_log_start(partition, &replica);
        }
        drop(replica);
        let written = raised.flatten().map_or(Ok(()), |removal| removal.write());
        drop(files);
        match deferred {
            Ok(deferred) => self.apply_deferred(partition, deferred),
            Err(error) => self.on_storage_failure(partition, &error),
        }
        if let Err(error) = written {
            self.on_storage_failure(partition, &error);
        }
        true
    }

    /// Restarts fetching from leaders whose registration changed, since their address may differ.
    fn restart_fetchers_of_moved_leaders(
        &self,
        metadata: &MetadataCache,
        delta: &ImageDelta,
        changes: &mut FetcherChanges,
    ) {
        if delta.changed_brokers.is_empty() {
            return;
        }
        let mut handled = BTreeSet::new();
        handled
            .extend(changes.stop.iter().chain(changes.start.iter().map(|f| &f.partition)).cloned());
        for partition in self.online_partitions() {
            if handled.contains(partition.id()) {
                continue;
            }
            let (leader, leader_epoch) = {
                let replica = partition.lock();
                (replica.state.leader(), replica.state.leader_epoch())
            };
            if leader == self.config.node
                || leader_epoch == LeaderEpoch::NONE
                || !delta.changed_brokers.contains(&leader)
                || metadata.alive(leader).is_none()
            {
                continue;
            }
            changes.stop.push(partition.id().clone());
            changes.start.push(FollowedPartition {
                partition: partition.id().clone(),
                leader,
                leader_epoch,
            });
        }
    }

    pub(super) fn settings_reader<'a>(&'a self, metadata: &'a MetadataCache) -> SettingsReader<'a> {
        SettingsReader::new(
            &metadata.image,
            self.config.node,
            &self.config.static_configs,
            self.config.replica_lag_time_max,
        )
    }

    /// The topic's current settings, or `None` if the partition has been removed.
    pub(super) fn tier_settings(&self, partition: &Partition) -> Option<TierSettings> {
        let metadata = self.metadata();
        let topic = metadata.image.topic_name(partition.id().topic_id)?;
        (!partition.is_removed()).then(|| self.settings_reader(&metadata).tier(topic))
    }

    /// The value of a broker's dynamic timeout.
    pub(super) fn dynamic_timeout(&self, key: &str) -> std::time::Duration {
        let metadata = self.metadata();
        let layers = broker_layers(&metadata.image, self.config.node, self.static_configs());
        milliseconds(layers.broker_value(key).and_then(|value| value.as_i64()).unwrap_or_default())
    }

    /// Returns the affected partitions, whose replication state still has the previous settings.
    fn apply_configs(&self, metadata: &MetadataCache, delta: &ImageDelta) -> Vec<Arc<Partition>> {
        let all = delta.changed_configs.iter().any(|r| r.kind == ConfigResourceType::Broker);
        let topics = delta.changed_configs.iter().filter(|r| r.kind == ConfigResourceType::Topic);
        let affected = match all {
            true => self.online_partitions(),
            false => topics.flat_map(|topic| self.logs.online_partitions_of(&topic.name)).collect(),
        };
        let reader = self.settings_reader(metadata);
        let mut resolved = BTreeMap::new();
        for partition in &affected {
            let topic = &partition.id().topic_partition.topic;
            let resolve = || Arc::new(reader.topic(topic));
            partition.set_settings(resolved.entry(topic.clone()).or_insert_with(resolve).clone());
            apply_tiering(self, partition);
        }
        affected
    }

    /// Fencing or unfencing a broker can move both the high and the low watermark.
    fn on_brokers_changed(&self, metadata: &Arc<MetadataCache>, now: Now) {
        for partition in self.online_partitions() {
            self.reconsider_high_watermark(metadata, &partition, now);
        }
    }

    fn reconsider_high_watermark(
        &self,
        metadata: &Arc<MetadataCache>,
        partition: &Arc<Partition>,
        now: Now,
    ) {
        let mut replica = partition.lock();
        if !replica.state.is_leader() {
            return;
        }
        let facts = replica.facts();
        let effects =
            reconsider_high_watermark(&mut replica.state, &facts, metadata.as_ref(), now.monotonic);
        let deferred = replica.apply_effects(effects);
        drop(replica);
        match deferred {
            Ok(mut deferred) => {
                deferred.wake.delete_records = true;
                self.apply_deferred(partition, deferred);
            }
            Err(error) => self.on_storage_failure(partition, &error),
        }
    }
}
