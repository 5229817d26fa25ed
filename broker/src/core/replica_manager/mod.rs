//! The replica manager: produce, fetch, role changes and ISR maintenance for local partitions. It
//! owns the purgatories and fetch sessions, and leaves files to the [`LogManager`].
//!
//! Start reading at `append.rs` (produce), `fetch/mod.rs` (fetch), `follower.rs` (replication) or
//! `metadata.rs` (roles).
//!
//! Lock order: fetch session, partition, purgatory shard. The partition table is locked only to
//! look up or change entries. Response callbacks, the controller and the trace sink are called with
//! none of these held.

mod append;
mod assignments;
mod coordinator_io;
mod creation;
mod delayed;
mod delete_records;
mod details;
mod fetch;
mod flushes;
mod follower;
mod isr;
mod letter_case;
mod lifecycle;
mod log_copy;
mod log_events;
mod markers;
mod metadata;
mod offsets;
mod outbox;
mod read_error;
pub(crate) mod remote;
mod repair;
mod request_trace;
pub(crate) mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod throttle;
mod verification;
pub(crate) mod view;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use protocol::{ErrorCode, NodeId, TopicId, TopicPartition, Uuid};
use replication::fetch_session::FetchSessionCache;
use replication::isr::IsrProposal;
use replication::partition::Wake;
use replication::purgatory::{Completed, DelayedOperation, Purgatory, Watch, WatchHandle};
use replication::quota::QuotaWindow;
use replication::time::{Instant, Now};
use replication::trace::FetchCompletion;

use crate::core::counts::ReplicaCounts;
use crate::core::host::Host;
use crate::core::log_manager::{LogManager, Periodic, Slot};
use crate::core::metadata_cache::MetadataCache;
use crate::core::partition::{DeferredEffects, Partition};
use crate::core::settings::StaticConfigs;

pub use append::{ProduceEntry, ProduceOutcome, ProduceReply};
pub use coordinator_io::{CoordinatorEffects, ProgressWatcher};
pub use delayed::DelayedRequest;
pub use delete_records::{DeleteRecordsOutcome, DeleteRecordsReply};
pub(crate) use fetch::{
    DelayedRead, FetchKey, FollowerReports, SharePosition, ShareReadLimits, error_result,
};
pub use fetch::{FetchParams, FetchReply, FetchResult};
pub use markers::{MarkerEntry, MarkersWritten};
pub use offsets::{EpochEndResult, OffsetQuery, OffsetResult, special};

use outbox::Outbox;
pub(crate) use request_trace::RequestTrace;
use throttle::Throttles;

use delayed::{DelayedDeleteRecords, DelayedProduce};
use fetch::WaitingFetch;

/// Broker settings for the replica manager and its log manager.
#[derive(Clone)]
pub struct ReplicaManagerConfig {
    /// This broker's id.
    pub node: NodeId,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max: Duration,
    /// `fetch.max.bytes`: the size limit for a Fetch response.
    pub fetch_max_bytes: i32,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval: Duration,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub log_start_checkpoint_interval: Duration,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// Whether `replica.selector.class` is the rack-aware selector (KIP-392).
    pub rack_aware_selector: bool,
    /// The static broker configs, which dynamic configs override.
    pub static_configs: Arc<StaticConfigs>,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_session_slots: usize,
    /// `replication.quota.window.num` and `replication.quota.window.size.seconds`.
    pub replication_quota_window: QuotaWindow,
    /// Seeds fetch session ids, group member ids and the cleaner's hash.
    pub seed: u64,
}

impl std::fmt::Debug for ReplicaManagerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaManagerConfig")
            .field("node", &self.node)
            .field("static_configs", &controller::config::Redacted(&self.static_configs))
            .finish_non_exhaustive()
    }
}

/// See [`ProgressWatcher`].
struct Watcher(ProgressWatcher);

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Watcher")
    }
}

/// Serves and replicates this broker's partitions.
#[derive(Debug)]
pub struct ReplicaManager {
    config: ReplicaManagerConfig,
    host: Host,
    logs: LogManager,
    metadata: RwLock<Arc<MetadataCache>>,
    produces: Purgatory<DelayedProduce>,
    fetches: Purgatory<WaitingFetch>,
    /// The next sequence number of a delayed fetch or a share fetch.
    delayed_fetches: AtomicU64,
    ready_fetches: fetch::ReadyFetches,
    deletions: Purgatory<DelayedDeleteRecords>,
    sessions: FetchSessionCache,
    pub(crate) remote: Option<remote::RemoteLogManager>,
    /// Progress watchers, by topic.
    progress: RwLock<Vec<(Arc<str>, Arc<Watcher>)>>,
    /// ISR changes to be proposed.
    alter_partition: Mutex<Outbox<IsrProposal>>,
    /// Directory assignments to report to the controller.
    assignments: Mutex<Outbox<Uuid>>,
    /// When to check the ISRs for lagging followers.
    isr_check: Mutex<Periodic>,
    /// Replicas without a role because creating or syncing their logs ran out of file descriptors.
    /// Held while assigning roles, and taken before any other lock.
    pending_creations: Mutex<BTreeSet<(TopicId, i32)>>,
    throttles: Arc<Throttles>,
    counts: Arc<ReplicaCounts>,
    /// Makes incremental fetches take the path of sessionless ones, as a reference for tests.
    #[cfg(test)]
    pub(crate) reads_all_partitions: std::sync::atomic::AtomicBool,
}

/// A snapshot of a purgatory, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PurgatoryStats {
    /// Currently delayed requests.
    pub delayed: usize,
    /// Watch list entries, including those not yet purged.
    pub watched: usize,
    /// Completed requests.
    pub completed: Completed,
}

impl PurgatoryStats {
    fn of<O: DelayedOperation>(purgatory: &Purgatory<O>) -> Self {
        Self {
            delayed: purgatory.delayed(),
            watched: purgatory.watched(),
            completed: purgatory.completed(),
        }
    }
}

/// The reason a partition lookup failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LookupError {
    /// `UNKNOWN_TOPIC_OR_PARTITION`: the metadata has no such topic name or partition.
    UnknownName,
    /// `UNKNOWN_TOPIC_ID`: no topic has this id.
    UnknownId,
    /// `INCONSISTENT_TOPIC_ID`: the topic with this name has a different id.
    OtherId,
    /// `NOT_LEADER_OR_FOLLOWER`: the partition has no replica on this broker.
    NotReplica,
    /// `KAFKA_STORAGE_ERROR`: the partition's log directory has failed.
    Offline,
}

impl LookupError {
    /// Kafka's error code.
    pub fn code(self) -> ErrorCode {
        match self {
            LookupError::UnknownName => ErrorCode::UnknownTopicOrPartition,
            LookupError::UnknownId => ErrorCode::UnknownTopicId,
            LookupError::OtherId => ErrorCode::InconsistentTopicId,
            LookupError::NotReplica => ErrorCode::NotLeaderOrFollower,
            LookupError::Offline => ErrorCode::KafkaStorageError,
        }
    }

    /// Whether the partition is absent from the metadata.
    fn is_unknown(self) -> bool {
        matches!(self, LookupError::UnknownName | LookupError::UnknownId)
    }
}

impl ReplicaManager {
    /// This broker's id.
    pub fn node(&self) -> NodeId {
        self.config.node
    }

    /// This broker's random seed.
    pub fn seed(&self) -> u64 {
        self.config.seed
    }

    /// The current metadata snapshot.
    pub fn metadata(&self) -> Arc<MetadataCache> {
        self.metadata.read().clone()
    }

    /// The fetch sessions.
    pub fn sessions(&self) -> &FetchSessionCache {
        &self.sessions
    }

    /// Looks up an online partition by name. A non-zero `topic_id` must also match.
    pub fn partition(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<Arc<Partition>, LookupError> {
        match self.logs.get(partition) {
            Some(Slot::Online(found)) if topic_id.is_zero() || found.id().topic_id == topic_id => {
                return Ok(found);
            }
            Some(Slot::Online(_)) => return Err(LookupError::OtherId),
            Some(Slot::Offline(_)) => return Err(LookupError::Offline),
            None => {}
        }
        let metadata = self.metadata();
        let Some(topic) = metadata.image.topic_by_name(&partition.topic) else {
            return Err(if topic_id.is_zero() {
                LookupError::UnknownName
            } else {
                LookupError::UnknownId
            });
        };
        if !topic_id.is_zero() && topic.id != topic_id {
            return Err(LookupError::OtherId);
        }
        if topic.partitions.contains_key(&partition.partition) {
            Err(LookupError::NotReplica)
        } else {
            Err(LookupError::UnknownName)
        }
    }

    /// The partitions in online log directories, sorted by name.
    pub fn online_partitions(&self) -> Vec<Arc<Partition>> {
        self.logs.online_partitions()
    }

    /// The log manager.
    pub fn logs(&self) -> &LogManager {
        &self.logs
    }

    /// The statistics of each purgatory, under its Kafka name.
    pub fn purgatories(&self) -> [(&'static str, PurgatoryStats); 3] {
        [
            ("Produce", PurgatoryStats::of(&self.produces)),
            ("Fetch", PurgatoryStats::of(&self.fetches)),
            ("DeleteRecords", PurgatoryStats::of(&self.deletions)),
        ]
    }

    /// The counters behind the metrics. Visits every partition, to count the fetches that skipped it.
    pub fn counts(&self) -> &ReplicaCounts {
        self.online_partitions().iter().for_each(|partition| partition.count_skipped_fetches());
        &self.counts
    }

    fn now(&self) -> Now {
        self.host.clock.now()
    }

    /// Emits trace events, queues ISR proposals and wakes delayed requests. The partition must be
    /// unlocked.
    fn apply_deferred(&self, partition: &Partition, deferred: DeferredEffects) {
        if deferred.is_empty() {
            return;
        }
        if !deferred.events.is_empty() {
            let now = self.now();
            for event in deferred.events {
                self.host.trace.emit(now, self.config.node, event);
            }
        }
        if let Some(proposal) = deferred.propose {
            self.enqueue_proposal(partition.id().clone(), proposal, false);
        }
        if let Some(proposal) = deferred.propose_again {
            self.enqueue_proposal(partition.id().clone(), proposal, true);
        }
        self.wake(partition, deferred.wake);
    }

    /// Completes the delayed requests that a change to `partition` has satisfied: fetches after an
    /// append, and acks=all requests after the high watermark has advanced.
    fn wake(&self, partition: &Partition, wake: Wake) {
        let name = &partition.id().topic_partition;
        if wake.produce {
            for produce in self.produces.check(name) {
                self.complete_produce(produce);
            }
            self.notify_progress(name);
        }
        if wake.fetch {
            self.wake_fetches(partition);
        }
        if wake.delete_records {
            for deletion in self.deletions.check(name) {
                self.complete_delete_records(deletion);
            }
        }
    }

    /// Completes delayed requests that have timed out. Returns the next deadline.
    pub fn expire(&self, now: Now) -> Option<Instant> {
        for produce in self.produces.expire(now.monotonic) {
            self.complete_produce(produce);
        }
        for fetch in self.fetches.expire(now.monotonic) {
            self.complete_fetch(fetch, Some(FetchCompletion::MaxWaitElapsed));
        }
        for deletion in self.deletions.expire(now.monotonic) {
            self.complete_delete_records(deletion);
        }
        let deadlines = [
            self.produces.next_deadline(),
            self.fetches.next_deadline(),
            self.deletions.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Adds an operation to a purgatory and schedules its timeout. Returns the operation as `Err`
    /// if it is already satisfied.
    fn park<O: DelayedOperation>(
        &self,
        purgatory: &Purgatory<O>,
        operation: O,
        keys: &[O::Key],
        deadline: Instant,
    ) -> Result<WatchHandle<O>, O> {
        match purgatory.watch_checked(operation, keys, deadline) {
            Watch::Satisfied(operation) => Err(operation),
            Watch::Parked(handle) => {
                (self.host.wake_by)(deadline);
                Ok(handle)
            }
        }
    }

    /// The static broker configs, which dynamic configs override.
    pub fn static_configs(&self) -> &StaticConfigs {
        &self.config.static_configs
    }
}
