//! The transaction coordinator: routes requests to the shards of the `__transaction_state`
//! partitions that this broker leads, sends their markers, and verifies transactions for partition
//! leaders.
//!
//! The transaction protocol is implemented in the `coordinator` crate. The coordinator runtime
//! handles loading, appending and locking.

mod markers;
mod shard;
mod verification;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coordinator::transactions::{
    ListFilter, Transaction, TransactionConfig, TransactionListing, TxnRequest, TxnResponse,
};
use protocol::{ErrorCode, TopicPartition};
use replication::time::Instant;

use super::runtime::{Context, Runtime, ShardHandle};
use crate::core::coordinators::groups::GroupCoordinator;
use crate::core::host::Host;
use crate::core::internal_topics::TRANSACTION_TOPIC;
use crate::core::lifecycle::BrokerLifecycle;
use crate::core::producer_ids::ProducerIds;
use crate::core::replica_manager::ReplicaManager;
use shard::{TxnEffects, TxnShard};
pub use verification::VerificationReply;

/// The feature that selects the transaction protocol (KIP-890).
const TRANSACTION_VERSION: &str = "transaction.version";

/// Broker settings for this coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// Settings of the state machine.
    pub shard: TransactionConfig,
    /// `transaction.state.log.load.buffer.size`: bytes per read while loading a partition.
    pub load_bytes: usize,
    /// How long to wait for a state record or a marker to be committed.
    pub commit_timeout: Duration,
    /// `transaction.partition.verification.enable`.
    pub verifies: bool,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            shard: TransactionConfig::default(),
            load_bytes: 5 * 1024 * 1024,
            commit_timeout: Duration::from_secs(5),
            verifies: true,
        }
    }
}

/// Receives the coordinator's response. Called once, from any thread.
pub type TransactionReply = Box<dyn FnOnce(TxnResponse) + Send>;

/// The broker components that the transaction coordinator uses.
pub struct Dependencies {
    /// The replica manager.
    pub replicas: Arc<ReplicaManager>,
    /// The group coordinator, which stores transactional offsets.
    pub groups: Arc<GroupCoordinator>,
    /// Producer ids.
    pub producer_ids: Arc<ProducerIds>,
    /// This broker's registration.
    pub lifecycle: Arc<BrokerLifecycle>,
}

/// The transaction coordinator of this broker.
pub struct TransactionCoordinator {
    dependencies: Dependencies,
    host: Host,
    settings: TransactionSettings,
    runtime: Runtime<TxnShard>,
}

impl fmt::Debug for TransactionCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let led: Vec<i32> = self.runtime.partitions();
        f.debug_struct("TransactionCoordinator").field("partitions", &led).finish_non_exhaustive()
    }
}

impl TransactionCoordinator {
    /// Creates a coordinator with no shards.
    pub fn new(dependencies: Dependencies, host: Host, settings: TransactionSettings) -> Arc<Self> {
        let replicas = dependencies.replicas.clone();
        let runtime = Runtime::new(
            replicas.clone(),
            host.clone(),
            settings.load_bytes,
            settings.commit_timeout,
        );
        let coordinator = Arc::new(Self { dependencies, host, settings, runtime });
        let weak = Arc::downgrade(&coordinator);
        let watcher = Box::new(move |partition: &TopicPartition| {
            if let Some(coordinator) = weak.upgrade() {
                coordinator.on_progress(partition.partition);
            }
        });
        replicas.watch_progress(TRANSACTION_TOPIC, watcher);
        coordinator
    }

    /// Drops all transactions without responding to their pending requests.
    pub(crate) fn drop_pending_requests(&self) {
        self.runtime.clear();
    }

    /// The coordinator's settings.
    pub fn settings(&self) -> &TransactionSettings {
        &self.settings
    }

    /// Handles a request for a transactional id.
    pub fn request(self: &Arc<Self>, id: &str, request: TxnRequest, reply: TransactionReply) {
        let Some(handle) = self.shard_for(id) else {
            return reply(TxnResponse::reject(&request, ErrorCode::NotCoordinator));
        };
        self.run(&handle, |shard, context| shard.on_request(id, request, reply, context));
    }

    /// Times a transaction out now. Returns whether that started an abort.
    pub(super) fn expire(self: &Arc<Self>, id: &str) -> Result<bool, ErrorCode> {
        let mut result = Err(ErrorCode::NotCoordinator);
        if let Some(handle) = self.shard_for(id) {
            self.run(&handle, |shard, context| result = shard.expire(id, context));
        }
        result
    }

    /// The state of a transactional id, if it exists.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` or `COORDINATOR_LOAD_IN_PROGRESS`.
    pub fn describe(&self, id: &str) -> Result<Option<Transaction>, ErrorCode> {
        self.shard_for(id)
            .ok_or(ErrorCode::NotCoordinator)?
            .read(|shard| shard.machine.describe(id).cloned())
    }

    /// The transactions of all partitions that this broker leads.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while any of them is loading.
    pub fn list(&self, filter: &ListFilter) -> Result<Vec<TransactionListing>, ErrorCode> {
        let now_ms = self.host.clock.now().wall_clock_ms;
        let mut all = Vec::new();
        for handle in self.runtime.all() {
            match handle.read(|shard| shard.machine.list(filter, now_ms)) {
                Ok(some) => all.extend(some),
                // Leadership has moved, so the new coordinator lists these.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }

    /// Creates and unloads shards to match partition leadership; a new epoch reloads the shard.
    /// Call this after the replica manager has applied new metadata.
    pub fn on_metadata(self: &Arc<Self>) {
        self.runtime.on_metadata(&self.transaction_version(), |_, _| {
            let config = self.settings.shard.clone();
            move || TxnShard::new(config.clone())
        });
        self.runtime.request_tick();
    }

    /// Advances loading and runs due timers. Returns the deadline for the next call.
    pub fn on_tick(self: &Arc<Self>) -> Option<Instant> {
        let version = self.transaction_version();
        self.runtime.on_tick(&version, |handle, effects| self.apply_effects(handle, effects))
    }

    fn on_progress(self: &Arc<Self>, partition: i32) {
        if let Some(handle) = self.runtime.get(partition) {
            // Every input ends by checking the high watermark.
            self.run(&handle, |_, _| {});
        }
    }

    fn shard_for(&self, id: &str) -> Option<Arc<ShardHandle<TxnShard>>> {
        self.runtime.get(self.runtime.locate(id)?.0)
    }

    fn transaction_version(&self) -> i16 {
        let metadata = self.dependencies.replicas.metadata();
        metadata.image.features().get(TRANSACTION_VERSION).copied().unwrap_or(0)
    }

    /// Runs one input on a shard, then sends the requests that it produced.
    fn run(
        self: &Arc<Self>,
        handle: &Arc<ShardHandle<TxnShard>>,
        input: impl FnOnce(&mut TxnShard, &mut Context<'_, TxnShard>),
    ) {
        let effects = self.runtime.run(handle, &self.transaction_version(), input);
        self.apply_effects(handle, effects);
    }

    fn apply_effects(self: &Arc<Self>, handle: &Arc<ShardHandle<TxnShard>>, effects: TxnEffects) {
        let Dependencies { replicas, lifecycle, producer_ids, .. } = &self.dependencies;
        for request in effects.id_requests {
            let (coordinator, handle) = (self.clone(), handle.clone());
            let on_id = Box::new(move |result| {
                coordinator
                    .run(&handle, |shard, context| shard.on_producer_id(request, result, context));
            });
            producer_ids.next(replicas.node(), lifecycle.epoch(), on_id);
        }
        if !effects.markers.is_empty() {
            self.send_markers(handle, handle.initial_epoch, effects.markers);
        }
    }
}
