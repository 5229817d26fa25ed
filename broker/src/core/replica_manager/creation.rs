//! Creates and removes local replicas as the metadata requires.
//!
//! While a log directory is offline, a missing log may be in it. An empty replacement could then be
//! elected leader in place of the original, so creation is restricted (C08, KAFKA-16234).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::image::directory_id;
use controller::internal::must_report_missing;
use controller::{ClusterImage, PartitionImage};
use protocol::{BrokerEpoch, TopicId, TopicIdPartition, TopicPartition};
use replication::partition::Wake;
use replication::time::{Instant, Now};
use replication::trace::{Event, Why};

use super::ReplicaManager;
use super::metadata::FetcherChanges;
use crate::core::log_manager::{CreateError, DirSizes, RETRY_BACKOFF, Slot};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition};
use crate::core::settings::TopicSettings;

/// The metadata before a change and after it.
#[derive(Clone, Copy)]
pub(super) struct Images<'a> {
    pub(super) previous: &'a MetadataCache,
    pub(super) now: &'a Arc<MetadataCache>,
}

/// What the creations of one metadata update share.
#[derive(Default)]
pub(super) struct CreationBatch {
    settings: BTreeMap<TopicId, Arc<TopicSettings>>,
    dir_sizes: DirSizes,
}

/// Maximum replica creations retried per tick.
const MAX_RETRIES_PER_TICK: usize = 100;

impl ReplicaManager {
    /// Removes the log of a topic of the same name that was deleted while this broker was down
    /// (I01).
    pub(super) fn remove_namesake(&self, id: &TopicIdPartition, now: Now) {
        if let Some(Slot::Online(known)) = self.logs.get(&id.topic_partition)
            && known.id().topic_id != id.topic_id
        {
            self.remove_unassigned(known.id(), now);
        }
    }

    /// Returns the local partition, creating its log if necessary. Call
    /// [`ReplicaManager::remove_namesake`] first.
    pub(super) fn replica_for(
        &self,
        images: Images<'_>,
        id: &TopicIdPartition,
        image: &PartitionImage,
        batch: &mut CreationBatch,
        now: Now,
    ) -> Result<Arc<Partition>, CreateError> {
        match self.logs.get(&id.topic_partition) {
            Some(Slot::Online(partition)) => return Ok(partition),
            // Never recreate an offline replica in another directory (C08, KAFKA-16234).
            Some(Slot::Offline(topic_id)) if topic_id == id.topic_id => {
                return Err(CreateError::Offline);
            }
            Some(Slot::Offline(_)) | None => {}
        }
        if !self.may_create(images, id, image) {
            self.mark_lost(id, image, now);
            return Err(CreateError::Offline);
        }
        self.check_letter_case(&images.now.image, id, image, now)?;
        let assigned = image.directory_of(self.config.node);
        let topic = &id.topic_partition.topic;
        let resolve = || Arc::new(self.settings_reader(images.now).topic(topic));
        let settings = batch.settings.entry(id.topic_id).or_insert_with(resolve).clone();
        let sizes = &mut batch.dir_sizes;
        let created = self.with_logs(|logs, events| {
            logs.create_replica(settings, id, assigned, sizes, now, events)
        });
        if let Err(CreateError::Offline) = &created {
            self.assign_lost(id.clone(), image);
        }
        created
    }

    /// Retries replica creations that ran out of file descriptors. Returns the deadline for the
    /// next call.
    pub(super) fn retry_creations(&self, now: Now) -> Option<Instant> {
        // Yield to a metadata update in progress.
        let mut pending_creations = self.pending_creations.try_lock()?;
        if pending_creations.is_empty() {
            return None;
        }
        let metadata = self.metadata();
        // An empty previous image makes these replicas count as new, as they did on the first
        // attempt.
        let previous =
            MetadataCache { image: ClusterImage::default(), local_epoch: metadata.local_epoch };
        let images = Images { previous: &previous, now: &metadata };
        let wanted: Vec<_> = pending_creations.iter().take(MAX_RETRIES_PER_TICK).copied().collect();
        pending_creations.retain(|one| !wanted.contains(one));
        let mut changes = FetcherChanges::default();
        let left = self.apply_partitions(images, &wanted, &mut changes, now);
        let pause = if left.is_empty() { Duration::ZERO } else { RETRY_BACKOFF };
        pending_creations.extend(left);
        let again = (!pending_creations.is_empty()).then_some(now.monotonic + pause);
        if !changes.stop.is_empty() || !changes.start.is_empty() {
            self.host.fetchers.change(changes.stop, changes.start);
        }
        again
    }

    pub(super) fn remove_replica(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        changes: &mut FetcherChanges,
        now: Now,
    ) {
        let Some(removed) = self.logs.remove(partition, topic_id) else { return };
        changes.stop.push(removed.id().clone());
        self.discard(&removed, now);
    }

    /// Discards the log of a removed partition and completes the requests delayed on it.
    fn discard(&self, removed: &Partition, now: Now) {
        self.with_logs(|logs, events| logs.discard(removed, now, events));
        self.apply_deferred(removed, DeferredEffects::waking(Wake::ALL));
    }

    /// Sets aside the logs of replicas that were deleted or reassigned while the broker was down.
    /// Call this once metadata has caught up. Topics are matched by id, never by name alone (I01,
    /// KAFKA-14616).
    pub fn remove_strays(&self) {
        let metadata = self.metadata();
        for partition in self.online_partitions() {
            if !self.is_assigned(&metadata.image, partition.id()) {
                self.remove_unassigned(partition.id(), self.now());
            }
        }
    }

    /// Whether the metadata gives this broker a replica of the partition with this topic id. A user's
    /// copy of a partition's directory has that id too, but another name.
    pub(super) fn is_assigned(&self, cluster: &ClusterImage, id: &TopicIdPartition) -> bool {
        let image = cluster.partition(id.topic_id, id.topic_partition.partition);
        image.is_some_and(|image| image.replicas.contains(&self.config.node))
            && cluster.topic_name(id.topic_id) == Some(&id.topic_partition.topic)
    }

    /// Removes one replica and stops its fetcher.
    pub(super) fn remove_unassigned(&self, id: &TopicIdPartition, now: Now) {
        let mut changes = FetcherChanges::default();
        self.remove_replica(&id.topic_partition, id.topic_id, &mut changes, now);
        if !changes.stop.is_empty() {
            self.host.fetchers.change(changes.stop, Vec::new());
        }
    }

    /// Whether it is safe to create an empty log for this replica.
    ///
    /// | directory in the metadata | create |
    /// |---|---|
    /// | online on this broker | yes |
    /// | any, if no directory is offline | yes: it was removed from the configuration |
    /// | another id, lost or migrating | no |
    /// | unassigned, and the replica is new to this broker | yes |
    /// | unassigned, and no election can depend on the replica | yes |
    /// | unassigned, and the replica is in the ISR or ELR, or has no leader | no: it was created before a restart and never reported |
    pub(super) fn may_create(
        &self,
        images: Images<'_>,
        id: &TopicIdPartition,
        image: &PartitionImage,
    ) -> bool {
        let node = self.config.node;
        let assigned = image.directory_of(node);
        if !self.logs.may_be_offline(assigned) {
            return true;
        }
        let index = id.topic_partition.partition;
        let earlier = images.previous.image.partition(id.topic_id, index);
        // The first update after startup cannot distinguish new replicas from existing ones.
        let is_new = images.previous.local_epoch != BrokerEpoch::NONE
            && earlier.is_none_or(|earlier| !earlier.replicas.contains(&node));
        assigned == directory_id::UNASSIGNED && (is_new || !must_report_missing(image, node))
    }

    /// Marks a replica offline because its log may be in a failed directory, and reports it as
    /// lost.
    pub(super) fn mark_lost(&self, id: &TopicIdPartition, image: &PartitionImage, now: Now) {
        let name = id.topic_partition.clone();
        let event = Event::ReplicaOffline {
            partition: name.clone(),
            leader_epoch: image.leader_epoch,
            why: Why::LogDirectoryFailed,
        };
        self.host.trace.emit(now, self.config.node, event);
        self.logs.insert_offline(id);
        self.assign_lost(id.clone(), image);
    }

    /// Where recovery found two logs with one name, keeps the one with the current topic id (I01).
    /// If both have it, keeps the one in the assigned directory, or else the longer one (C08).
    pub(super) fn resolve_duplicates(
        &self,
        metadata: &MetadataCache,
        changes: &mut FetcherChanges,
        now: Now,
    ) {
        for second in self.logs.take_duplicates() {
            let name = second.id().topic_partition.clone();
            let Some(Slot::Online(first)) = self.logs.get(&name) else { continue };
            let rank = |log: &Partition| {
                let image = metadata.image.partition(log.id().topic_id, name.partition)?;
                let is_assigned =
                    image.directory_of(self.config.node) == self.logs.dir_id(log.dir());
                Some((is_assigned, log.lock().log.log_end_offset()))
            };
            tracing::warn!(partition = %name, "found two logs with the same name; setting the stale one aside");
            if rank(&second) <= rank(&first) {
                self.discard(&second, now);
                continue;
            }
            self.remove_replica(&name, first.id().topic_id, changes, now);
            self.logs.insert(second);
        }
    }
}
