//! The share coordinator: routes requests to the shards of the `__share_group_state` partitions
//! that this broker leads. Group coordinators and share partitions reach it, on whichever broker,
//! through the [`Persister`].
//!
//! The rules are implemented in `coordinator::share_state`. The coordinator runtime handles
//! loading, appending and locking.

mod persister;
mod shard;
pub(crate) mod wire;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use controller::{ConfigResource, ImageDelta};
use coordinator::share_state::{SharePartitionKey, StateRequest, StateResult, StateSummary};
use protocol::{ErrorCode, TopicPartition};
use replication::time::Instant;

use super::runtime::Runtime;
use crate::core::Broker;
use crate::core::host::Host;
use crate::core::internal_topics::{SHARE_STATE_TOPIC, has_share_state_configs};
use crate::core::replica_manager::ReplicaManager;
use crate::core::share_settings::ShareCoordinatorSettings;
pub(crate) use persister::Persister;
use shard::StateShard;

/// Receives the result for one share partition. Called once, from any thread.
pub(crate) type StateReply = Box<dyn FnOnce(StateResult) + Send>;

/// The share coordinator's metrics. The counters are cumulative since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareCoordinatorStats {
    pub(crate) loading_partitions: usize,
    pub(crate) active_partitions: usize,
    /// The share partitions that have committed state in the active partitions.
    pub(crate) share_partitions: usize,
    /// Snapshots, updates and tombstones.
    pub(crate) records_written: u64,
    pub(crate) records_pruned: u64,
}

/// What all shards share.
struct Shared {
    /// The source of metadata. A shard reads it under its lock, because a snapshot taken earlier
    /// could lack a topic that the shard already has state for.
    replicas: Arc<ReplicaManager>,
    settings: ShareCoordinatorSettings,
    records_written: AtomicU64,
    records_pruned: AtomicU64,
}

/// The share coordinator of this broker.
pub(crate) struct ShareCoordinator {
    shared: Shared,
    runtime: Runtime<StateShard>,
}

impl fmt::Debug for ShareCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let led = self.runtime.partitions();
        f.debug_struct("ShareCoordinator").field("partitions", &led).finish_non_exhaustive()
    }
}

impl ShareCoordinator {
    /// Creates a coordinator with no shards.
    pub(crate) fn new(
        replicas: &Arc<ReplicaManager>,
        host: Host,
        settings: ShareCoordinatorSettings,
    ) -> Arc<Self> {
        let runtime =
            Runtime::new(replicas.clone(), host, settings.load_bytes, settings.write_timeout);
        let shared = Shared {
            replicas: replicas.clone(),
            settings,
            records_written: AtomicU64::new(0),
            records_pruned: AtomicU64::new(0),
        };
        let coordinator = Arc::new(Self { shared, runtime });
        let weak = Arc::downgrade(&coordinator);
        let watcher = Box::new(move |partition: &TopicPartition| {
            if let Some(coordinator) = weak.upgrade()
                && let Some(handle) = coordinator.runtime.get(partition.partition)
            {
                // Every input ends by checking the high watermark.
                coordinator.runtime.run(&handle, &coordinator.shared, |_, _| {});
            }
        });
        replicas.watch_progress(SHARE_STATE_TOPIC, watcher);
        coordinator
    }

    /// Handles a request for a share partition that this broker coordinates.
    pub(crate) fn request(
        &self,
        key: &SharePartitionKey,
        request: &StateRequest,
        reply: StateReply,
    ) {
        let located = self.runtime.locate(&key.to_string());
        let Some(handle) = located.and_then(|(index, _)| self.runtime.get(index)) else {
            return reply(Err(ErrorCode::NotCoordinator.into()));
        };
        self.runtime.run(&handle, &self.shared, |shard, context| {
            shard.on_request(key, request, reply, context);
        });
    }

    /// Creates and unloads shards to match partition leadership, and deletes the state of deleted
    /// topics. Call this after the replica manager has applied new metadata.
    pub(crate) fn on_metadata(&self, delta: &ImageDelta) {
        self.warn_about_foreign_topic(delta);
        let updates_per_snapshot = self.shared.settings.updates_per_snapshot;
        self.runtime
            .on_metadata(&self.shared, |_, _| move || StateShard::new(updates_per_snapshot));
        if !delta.deleted_topics.is_empty() {
            for handle in self.runtime.all() {
                self.runtime.run(&handle, &self.shared, StateShard::delete_orphans);
            }
        }
        self.runtime.request_tick();
    }

    /// Advances loading and runs due timers. Returns the deadline for the next call.
    pub(crate) fn on_tick(&self) -> Option<Instant> {
        self.runtime.on_tick(&self.shared, |_, ()| {})
    }

    /// Drops all state without responding to the pending requests.
    pub(crate) fn drop_pending_requests(&self) {
        self.runtime.clear();
    }

    pub(crate) fn stats(&self) -> ShareCoordinatorStats {
        let mut stats = ShareCoordinatorStats {
            records_written: self.shared.records_written.load(Ordering::Relaxed),
            records_pruned: self.shared.records_pruned.load(Ordering::Relaxed),
            ..ShareCoordinatorStats::default()
        };
        for handle in self.runtime.all() {
            match handle.read(|shard| shard.machine.committed().len()) {
                Ok(count) => {
                    stats.active_partitions += 1;
                    stats.share_partitions += count;
                }
                Err(ErrorCode::CoordinatorLoadInProgress) => stats.loading_partitions += 1,
                Err(_) => {}
            }
        }
        stats
    }

    fn warn_about_foreign_topic(&self, delta: &ImageDelta) {
        let image = &self.shared.replicas.metadata().image;
        let Some(id) = image.topic_id(SHARE_STATE_TOPIC) else { return };
        let has_changed = delta.created_topics.contains(&id)
            || delta.changed_configs.contains(&ConfigResource::topic(SHARE_STATE_TOPIC));
        if has_changed && !has_share_state_configs(image) {
            tracing::warn!(
                "share groups are unavailable, because the topic {SHARE_STATE_TOPIC} does not set \
                 cleanup.policy=delete and retention.ms=-1; set both if it holds the state of \
                 share groups, and otherwise move its records to another topic and delete it"
            );
        }
    }
}

impl Broker {
    /// The committed state of the share partitions that this broker coordinates. The leader epoch
    /// is -1 until a leader has read the state in its current state epoch.
    #[doc(hidden)]
    pub fn share_states(&self) -> Vec<(SharePartitionKey, StateSummary)> {
        let mut states = Vec::new();
        for handle in self.share_state.runtime.all() {
            // A shard that is not active has no committed state to show.
            let _ = handle.read(|shard| {
                states.extend(shard.machine.committed().map(|(key, state)| (key.clone(), state)));
            });
        }
        states
    }
}
