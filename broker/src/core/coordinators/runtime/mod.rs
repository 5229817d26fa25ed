//! The coordinator runtime: runs one [`Shard`] for each partition of an internal topic that this
//! broker leads.
//!
//! The runtime loads a shard on election, appends its records, notifies it as the high watermark
//! passes them, and unloads it when leadership is lost. Each input runs under the shard's lock,
//! which is taken before the partition's, so records are appended in decision order. Responses and
//! other outgoing calls are deferred until that lock is released.

mod context;
mod loader;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock};
use protocol::{ErrorCode, LeaderEpoch, NodeId, TopicPartition};
use replication::time::Instant;

use crate::core::host::Host;
use crate::core::internal_topics::partition_of;
use crate::core::partition::Partition;
use crate::core::replica_manager::ReplicaManager;
pub(super) use context::{Context, single_record_batch};
use context::{Deferred, ShardState};
pub(super) use loader::LogEntry;

/// Delay before a tick retries a shard that was locked.
const BUSY_BACKOFF: Duration = Duration::from_millis(10);

/// A coordinator's state machine for one partition of its topic.
pub(super) trait Shard: Sized {
    /// The internal topic that stores the state.
    const TOPIC: &'static str;
    /// The coordinator's name in log messages.
    const NAME: &'static str;
    /// Whether the shard stays loaded when this broker remains leader in a new epoch.
    const SURVIVES_EPOCH_BUMP: bool;
    /// Whether loaded records must be committed before the shard serves requests.
    const AWAITS_COMMIT_AFTER_LOAD: bool;
    /// Whether a tick skips a locked shard instead of waiting for it.
    const TICK_SKIPS_BUSY: bool;
    /// Whether transaction markers in the log are replayed.
    const REPLAYS_MARKERS: bool;

    /// The cluster metadata that accompanies each input.
    type Metadata;
    type Response;
    /// A result that waits for the high watermark.
    type Uncommitted;
    /// Work for the coordinator to do once the shard is unlocked.
    type Effects: Default;

    /// Whether the topic of that name belongs to the coordinator. If not, it gets no shards.
    fn owns_topic(_metadata: &Self::Metadata) -> bool {
        true
    }
    /// Applies one log entry during loading. An error abandons the load.
    fn replay(&mut self, entry: LogEntry) -> Result<(), String>;
    /// Called when the shard becomes active.
    fn on_loaded(&mut self, context: &mut Context<'_, Self>);
    /// Runs the timers of an active shard.
    fn on_tick(&mut self, context: &mut Context<'_, Self>);
    /// Receives the items that the high watermark has passed, in offset order.
    fn on_committed(&mut self, items: Vec<Self::Uncommitted>, context: &mut Context<'_, Self>);
    /// Fails all outstanding requests, including those in `items`.
    fn on_unloaded(&mut self, items: Vec<Self::Uncommitted>, context: &mut Context<'_, Self>);
    /// When the next timer is due.
    fn next_deadline(&self) -> Option<Instant>;
}

/// A shard and the partition that stores it.
pub(super) struct ShardHandle<S: Shard> {
    pub(super) partition: Arc<Partition>,
    /// The leader epoch in which loading began.
    pub(super) initial_epoch: LeaderEpoch,
    inner: Mutex<(S, ShardState<S>)>,
}

impl<S: Shard> ShardHandle<S> {
    /// Reads an active shard, or returns the error that a request would get.
    pub(super) fn read<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, ErrorCode> {
        let (shard, state) = &*self.inner.lock();
        state.check_active().map(|()| read(shard))
    }

    /// Runs `other` with the shard locked.
    #[cfg(test)]
    pub(super) fn while_busy(&self, other: impl FnOnce()) {
        let _inner = self.inner.lock();
        other();
    }
}

/// The shards of one coordinator, by partition index.
pub(super) struct Runtime<S: Shard> {
    replicas: Arc<ReplicaManager>,
    host: Host,
    /// Bytes read per tick while loading.
    load_bytes: usize,
    /// How long an item may wait for the high watermark.
    commit_timeout: Duration,
    shards: RwLock<BTreeMap<i32, Arc<ShardHandle<S>>>>,
}

impl<S: Shard> Runtime<S> {
    pub(super) fn new(
        replicas: Arc<ReplicaManager>,
        host: Host,
        load_bytes: usize,
        commit_timeout: Duration,
    ) -> Self {
        Self { replicas, host, load_bytes, commit_timeout, shards: RwLock::default() }
    }

    pub(super) fn get(&self, index: i32) -> Option<Arc<ShardHandle<S>>> {
        self.shards.read().get(&index).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<ShardHandle<S>>> {
        self.shards.read().values().cloned().collect()
    }

    pub(super) fn partitions(&self) -> Vec<i32> {
        self.shards.read().keys().copied().collect()
    }

    /// Drops every shard without responding to its pending requests.
    pub(super) fn clear(&self) {
        let shards = std::mem::take(&mut *self.shards.write());
        drop(shards);
    }

    /// The partition that stores `key`, and its leader. `None` until the topic exists.
    pub(super) fn locate(&self, key: &str) -> Option<(i32, NodeId)> {
        let metadata = self.replicas.metadata();
        let topic = metadata.image.topic_by_name(S::TOPIC)?;
        let index = partition_of(key, i32::try_from(topic.partitions.len()).ok()?)?;
        Some((index, topic.partitions.get(&index)?.leader))
    }

    /// Creates and unloads shards to match partition leadership. Loading happens on later ticks.
    /// Returns the effects of the shards that stay loaded.
    pub(super) fn on_metadata<F: Fn() -> S + Send + 'static>(
        &self,
        metadata: &S::Metadata,
        constructor: impl Fn(i32, LeaderEpoch) -> F,
    ) -> Vec<(Arc<ShardHandle<S>>, S::Effects)> {
        let mut led = self.led_partitions();
        if !led.is_empty() && !S::owns_topic(metadata) {
            led.clear();
        }
        let (mut kept, mut lost) = (Vec::new(), Vec::new());
        let mut shards = self.shards.write();
        shards.retain(|index, handle| {
            let leadership = led.get(index).filter(|(partition, epoch)| {
                Arc::ptr_eq(partition, &handle.partition)
                    && (S::SURVIVES_EPOCH_BUMP || *epoch == handle.initial_epoch)
            });
            match leadership {
                Some((_, epoch)) => kept.push((handle.clone(), *epoch)),
                None => lost.push(handle.clone()),
            }
            leadership.is_some()
        });
        for (index, (partition, epoch)) in led {
            shards.entry(index).or_insert_with(|| {
                let new_shard = constructor(index, epoch);
                let inner = Mutex::new((new_shard(), ShardState::new(epoch, Box::new(new_shard))));
                Arc::new(ShardHandle { partition, initial_epoch: epoch, inner })
            });
        }
        drop(shards);
        for handle in lost {
            self.run(&handle, metadata, |shard, context| context.unload(shard));
        }
        let bumped = kept.into_iter().filter(|_| S::SURVIVES_EPOCH_BUMP).map(|(handle, epoch)| {
            let effects = self.run(&handle, metadata, |_, context| context.bump_epoch(epoch));
            (handle, effects)
        });
        bumped.collect()
    }

    /// Requests an immediate tick if there are any shards, so that new ones start loading.
    pub(super) fn request_tick(&self) {
        if !self.shards.read().is_empty() {
            (self.host.wake_by)(self.host.clock.now().monotonic);
        }
    }

    /// Advances loading and timers on every shard. Returns the deadline for the next call.
    pub(super) fn on_tick(
        &self,
        metadata: &S::Metadata,
        on_effects: impl Fn(&Arc<ShardHandle<S>>, S::Effects),
    ) -> Option<Instant> {
        let mut next = None;
        for handle in self.all() {
            let locked = if S::TICK_SKIPS_BUSY {
                handle.inner.try_lock()
            } else {
                Some(handle.inner.lock())
            };
            let deadline = if let Some(locked) = locked {
                let deferred =
                    self.step(&handle, locked, metadata, |shard, context| context.tick(shard));
                let deadline = deferred.next_tick;
                on_effects(&handle, self.complete(&handle, deferred));
                deadline
            } else {
                Some(self.host.clock.now().monotonic + BUSY_BACKOFF)
            };
            next = next.into_iter().chain(deadline).min();
        }
        next
    }

    /// Runs `input` under the shard's lock, then sends the responses that are ready.
    pub(super) fn run(
        &self,
        handle: &ShardHandle<S>,
        metadata: &S::Metadata,
        input: impl FnOnce(&mut S, &mut Context<'_, S>),
    ) -> S::Effects {
        let deferred = self.step(handle, handle.inner.lock(), metadata, input);
        if let Some(at) = deferred.next_tick {
            (self.host.wake_by)(at);
        }
        self.complete(handle, deferred)
    }

    fn step(
        &self,
        handle: &ShardHandle<S>,
        mut locked: MutexGuard<'_, (S, ShardState<S>)>,
        metadata: &S::Metadata,
        input: impl FnOnce(&mut S, &mut Context<'_, S>),
    ) -> Deferred<S> {
        let (shard, state) = &mut *locked;
        let mut context = Context::new(self, &handle.partition, state, metadata);
        input(shard, &mut context);
        context.finish(shard)
    }

    /// Performs the deferred work. The shard must be unlocked, because this may re-enter it.
    fn complete(&self, handle: &ShardHandle<S>, deferred: Deferred<S>) -> S::Effects {
        self.replicas.apply_coordinator_effects(&handle.partition, deferred.log_effects);
        for (reply, response) in deferred.responses {
            reply(response);
        }
        deferred.effects
    }

    /// The partitions of the topic that this broker leads, with their leader epochs.
    fn led_partitions(&self) -> BTreeMap<i32, (Arc<Partition>, LeaderEpoch)> {
        let metadata = self.replicas.metadata();
        let mut led = BTreeMap::new();
        let Some(topic) = metadata.image.topic_by_name(S::TOPIC) else { return led };
        for (index, image) in &topic.partitions {
            if image.leader != self.replicas.node() {
                continue;
            }
            let name = TopicPartition::new(S::TOPIC, *index);
            let Ok(partition) = self.replicas.partition(&name, topic.id) else { continue };
            let replica = partition.lock();
            if replica.state.is_leader() {
                led.insert(*index, (partition.clone(), replica.state.leader_epoch()));
            }
        }
        led
    }
}
