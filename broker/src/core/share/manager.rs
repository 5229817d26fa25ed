//! The cache of this broker's share partitions, and the calls that share requests make on it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use controller::ImageDelta;
use parking_lot::{Mutex, RwLock};
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicIdPartition};
use replication::bugs::{self, HistoricalBug};
use replication::share_partition::{
    AcknowledgementBatch, AcquireRequest, AcquiredRange, Completion, LogRead, ShareCounts,
    ShareError, ShareLimits, SharePartition,
};
use replication::time::Instant;

use super::SharePartitionKey;
use super::handle::{AcknowledgeReply, Entry, Phase, SharePartitionHandle, Steps, not_leader};
use crate::core::coordinators::share_state::Persister;
use crate::core::host::Host;
use crate::core::replica_manager::ReplicaManager;
use crate::core::scheduler::Scheduler;
use crate::core::share_settings::{ShareSettings, share_groups_enabled};

type Watcher = dyn Fn(&SharePartitionKey) + Send + Sync;

/// The share partitions that this broker leads. Callers must hold no lock.
pub struct ShareManager {
    pub(super) host: Host,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) persister: Arc<Persister>,
    pub(super) settings: Arc<ShareSettings>,
    partitions: Mutex<BTreeMap<SharePartitionKey, Arc<SharePartitionHandle>>>,
    timers: Scheduler,
    watcher: RwLock<Option<Arc<Watcher>>>,
    pub(super) counts: Mutex<ShareCounts>,
}

impl fmt::Debug for ShareManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareManager").field("partitions", &self.partitions.lock().len()).finish()
    }
}

fn key_of(group: &str, id: &TopicIdPartition) -> SharePartitionKey {
    let partition = id.topic_partition.partition;
    SharePartitionKey { group: group.into(), topic_id: id.topic_id, partition }
}

impl ShareManager {
    pub(crate) fn new(
        host: Host,
        replicas: Arc<ReplicaManager>,
        persister: Arc<Persister>,
        settings: Arc<ShareSettings>,
    ) -> Arc<Self> {
        Arc::new(Self {
            timers: Scheduler::new(host.clone()),
            host,
            replicas,
            persister,
            settings,
            partitions: Mutex::default(),
            watcher: RwLock::default(),
            counts: Mutex::default(),
        })
    }

    /// Sets the callback for when [`SharePartitionHandle::next_fetch`] may end a wait.
    pub(crate) fn watch(&self, watcher: Box<Watcher>) {
        *self.watcher.write() = Some(watcher.into());
    }

    /// Returns a share partition, which may still be loading. `new_member` is a member that has just
    /// added it to its session, and waits until the cached state is known to be current (W04).
    pub(crate) fn partition(
        self: &Arc<Self>,
        group: &str,
        id: &TopicIdPartition,
        new_member: Option<&str>,
    ) -> Result<Arc<SharePartitionHandle>, ShareError> {
        let leader_epoch = self.led_epoch(id)?;
        let key = key_of(group, id);
        let now = self.host.clock.now().monotonic;
        let mut partitions = self.partitions.lock();
        if let Some(cached) = partitions.get(&key).filter(|it| it.leader_epoch() >= leader_epoch) {
            let mut entry = cached.entry.lock();
            if !entry.is_dropped() {
                entry.on_fetch(new_member, now);
                let needs_check = entry.needs_check();
                drop(entry);
                let cached = cached.clone();
                drop(partitions);
                if needs_check {
                    self.update(&cached, |_, _| ());
                }
                return Ok(cached);
            }
        }
        let handle = Arc::new(SharePartitionHandle::new(key.clone(), id.clone(), leader_epoch));
        handle.entry.lock().on_fetch(new_member, now);
        let replaced = partitions.insert(key, handle.clone());
        drop(partitions);
        if let Some(replaced) = replaced {
            self.update(&replaced, |entry, _| entry.drop_with(not_leader()));
        }
        self.update(&handle, |entry, _| self.apply_metadata(&handle, entry));
        Ok(handle)
    }

    fn led_epoch(&self, id: &TopicIdPartition) -> Result<LeaderEpoch, ErrorCode> {
        let found = self.replicas.partition(&id.topic_partition, id.topic_id);
        let partition = found.map_err(|error| error.code())?;
        let replica = partition.lock();
        replica.state.check_current_leader_epoch(LeaderEpoch::NONE, true).map_err(|e| e.code())?;
        Ok(replica.state.leader_epoch())
    }

    /// Acquires the records of `read` that are still available.
    pub(crate) fn acquire(
        self: &Arc<Self>,
        handle: &Arc<SharePartitionHandle>,
        request: &AcquireRequest,
        read: &LogRead<'_>,
    ) -> Vec<AcquiredRange> {
        self.update(handle, |entry, now| {
            let may_serve = entry.may_serve(&request.member);
            let partition = entry.partition().filter(|_| may_serve);
            partition.map(|partition| partition.acquire(request, read, now)).unwrap_or_default()
        })
    }

    /// Applies a member's acknowledgements. `reply` receives `Ok` once they are committed (W02).
    pub(crate) fn acknowledge(
        self: &Arc<Self>,
        group: &str,
        member: &str,
        id: &TopicIdPartition,
        batches: &[AcknowledgementBatch],
        reply: AcknowledgeReply,
    ) {
        let Some(handle) = self.partitions.lock().get(&key_of(group, id)).cloned() else {
            let message = "This broker has not loaded the share partition. Fetch from it first.";
            return reply(Err(ShareError::new(ErrorCode::UnknownTopicOrPartition, message)));
        };
        let completed = self.update(&handle, |entry, now| {
            let result = match &mut entry.phase {
                Phase::Active { partition, .. } => partition.acknowledge(member, batches, now),
                // Nothing is acquired yet, so the error is that of an empty share partition.
                Phase::Loading => SharePartition::new(Offset::ZERO, &[], ShareLimits::default())
                    .acknowledge(member, batches, now),
                Phase::Dropped(error) => Err(error.clone()),
            };
            if result == Ok(Completion::AfterWrite)
                && !bugs::is_active(HistoricalBug::ShareAckBeforeCommit)
            {
                entry.unwritten.push(reply);
                return None;
            }
            Some((reply, result))
        });
        if let Some((reply, result)) = completed {
            reply(result.map(drop));
        }
    }

    /// Releases the records of a member whose session has ended.
    pub(crate) fn release(self: &Arc<Self>, group: &str, member: &str) {
        for handle in self.handles_of(group) {
            self.update(&handle, |entry, _| entry.partition().map(|it| it.release_member(member)));
        }
    }

    /// Drops the group's share partitions as soon as their changes are stored (W04).
    pub(crate) fn on_last_session_closed(self: &Arc<Self>, group: &str) {
        for handle in self.handles_of(group) {
            self.update(&handle, |entry, _| entry.is_abandoned = true);
        }
    }

    fn handles_of(&self, group: &str) -> Vec<Arc<SharePartitionHandle>> {
        let first =
            SharePartitionKey { group: group.into(), topic_id: TopicId::ZERO, partition: i32::MIN };
        let partitions = self.partitions.lock();
        let of_group = partitions.range(first..).take_while(|(key, _)| *key.group == *group);
        of_group.map(|(_, handle)| handle.clone()).collect()
    }

    pub(super) fn handles(&self) -> Vec<Arc<SharePartitionHandle>> {
        self.partitions.lock().values().cloned().collect()
    }

    /// Follows changes of leadership, topics, features and group configs.
    pub(crate) fn on_metadata(self: &Arc<Self>, delta: &ImageDelta) {
        let affects_all = delta.features_changed || !delta.changed_configs.is_empty();
        if !affects_all && delta.changed_partitions.is_empty() && delta.deleted_topics.is_empty() {
            return;
        }
        for handle in self.handles() {
            let key = handle.key();
            if affects_all
                || delta.deleted_topics.contains_key(&key.topic_id)
                || delta.changed_partitions.contains(&(key.topic_id, key.partition))
            {
                self.update(&handle, |entry, _| self.apply_metadata(&handle, entry));
            }
        }
    }

    /// Reads the image under the share partition's lock, so that an older one is never applied last.
    fn apply_metadata(&self, handle: &SharePartitionHandle, entry: &mut Entry) {
        let (key, metadata) = (handle.key(), self.replicas.metadata());
        let Some(partition) = metadata.image.partition(key.topic_id, key.partition) else {
            return entry.drop_with(ErrorCode::UnknownTopicOrPartition.into());
        };
        if partition.leader_epoch > handle.leader_epoch() || !share_groups_enabled(&metadata.image)
        {
            return entry.drop_with(not_leader());
        }
        let settings = self.settings.group(&metadata.image, &key.group);
        let mut limits = ShareLimits::default();
        limits.lock_duration = settings.record_lock_duration;
        limits.delivery_count_limit = settings.delivery_count_limit;
        limits.max_record_locks = settings.max_record_locks;
        limits.renew_enabled = settings.renew_enabled;
        entry.set_limits(limits);
        // Another isolation level can make records readable.
        entry.wake();
    }

    /// Expires locks and retries writes. Returns the deadline for the next call.
    pub(crate) fn on_tick(&self) -> Option<Instant> {
        self.timers.on_tick()
    }

    /// Drops all share partitions and callbacks without responding.
    pub(crate) fn drop_pending_requests(&self) {
        let partitions = std::mem::take(&mut *self.partitions.lock());
        for handle in partitions.into_values() {
            let mut entry = handle.entry.lock();
            entry.phase = Phase::Dropped(not_leader());
            let replies = std::mem::take(&mut entry.unwritten);
            drop(entry);
            drop(replies);
        }
        self.timers.clear();
        let watcher = self.watcher.write().take();
        drop(watcher);
    }

    /// Changes a share partition under its lock, and then does everything that follows from that.
    pub(super) fn update<R>(
        self: &Arc<Self>,
        handle: &Arc<SharePartitionHandle>,
        change: impl FnOnce(&mut Entry, Instant) -> R,
    ) -> R {
        let now = self.host.clock.now().monotonic;
        let mut entry = handle.entry.lock();
        let before = entry.next_fetch_offset();
        let result = change(&mut entry, now);
        if entry.next_fetch_offset().is_some_and(|after| before.is_none_or(|before| after < before))
        {
            entry.wake();
        }
        let steps = entry.next_steps(now);
        drop(entry);
        self.perform(handle, steps, now);
        result
    }

    fn perform(self: &Arc<Self>, handle: &Arc<SharePartitionHandle>, steps: Steps, now: Instant) {
        if steps.counts != ShareCounts::default() {
            *self.counts.lock() += steps.counts;
        }
        if steps.remove {
            let mut partitions = self.partitions.lock();
            if partitions.get(handle.key()).is_some_and(|cached| Arc::ptr_eq(cached, handle)) {
                partitions.remove(handle.key());
            }
        }
        for (reply, error) in steps.failed {
            reply(Err(error));
        }
        if let Some(deadline) = steps.timer {
            let (manager, handle) = (Arc::downgrade(self), Arc::downgrade(handle));
            self.timers.after(deadline.since(now), move || {
                if let (Some(manager), Some(handle)) = (manager.upgrade(), handle.upgrade()) {
                    manager.update(&handle, |entry, now| entry.on_timer(deadline, now));
                }
            });
        }
        if let Some(write) = steps.write {
            self.write_state(handle, write);
        }
        if steps.read {
            self.read_state(handle);
        }
        let watcher = steps.wake.then(|| self.watcher.read().clone()).flatten();
        if let Some(watcher) = watcher {
            watcher(handle.key());
        }
    }
}
