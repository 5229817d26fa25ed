//! The transaction coordinator's host inside the broker: the shards of the partitions of
//! `__transaction_state` that this broker leads, the markers that they send, and the questions that leaders
//! of other partitions ask them.
//!
//! | file | what it does |
//! |---|---|
//! | `hosted.rs` | one partition and its shard |
//! | `markers.rs` | markers to the leaders of their partitions; what a leader does with them |
//! | `asking.rs` | whether a partition is in a transaction, asked of whoever coordinates it (KIP-890) |
//!
//! What transactions do is decided in the crate `coordinator`; this only feeds it. The lock of a shard comes
//! before that of its partition, and nothing is called out to with a shard's lock held.

mod asking;
mod hosted;
mod markers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coordinator::transactions::{
    ListFilter, Transaction, TransactionConfig, TransactionListing, TransactionShard, TxnAnswer,
    TxnRequest,
};
use parking_lot::RwLock;
use protocol::{ErrorCode, LeaderEpoch, NodeId, TopicPartition};
use replication::time::Instant;
use storage::Disk;

use crate::core::groups::GroupCoordinator;
use crate::core::host::Host;
use crate::core::internal_topics::{TRANSACTION_TOPIC, partition_of};
use crate::core::lifecycle::BrokerLifecycle;
use crate::core::producer_ids::ProducerIds;
use crate::core::replicas::{Partition, ReplicaManager};
pub use asking::VerdictReply;
use hosted::{Afterwards, Hosted, Surroundings};

/// The feature that says how producers end transactions (KIP-890).
const TRANSACTION_VERSION: &str = "transaction.version";

/// What of the broker's configuration the host of the coordinator obeys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// What the coordinator itself obeys.
    pub shard: TransactionConfig,
    /// `transaction.state.log.load.buffer.size`: how much of a partition is read at once when it is loaded.
    pub load_bytes: usize,
    /// How long an answer waits for its record to be committed, and a marker for its answer.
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

/// Takes the answer of the coordinator. Called once, from any thread.
pub type TransactionReply = Box<dyn FnOnce(TxnAnswer) + Send>;

/// Who else of this broker the coordinator needs.
pub struct Neighbours<D: Disk> {
    /// The partitions.
    pub replicas: Arc<ReplicaManager<D>>,
    /// The groups, which keep offsets committed in transactions.
    pub groups: Arc<GroupCoordinator<D>>,
    /// Producer ids.
    pub producer_ids: Arc<ProducerIds>,
    /// This broker's registration.
    pub lifecycle: Arc<BrokerLifecycle>,
}

/// The transaction coordinator of this broker.
pub struct TransactionCoordinator<D: Disk> {
    neighbours: Neighbours<D>,
    host: Host,
    settings: TransactionSettings,
    shards: RwLock<BTreeMap<i32, Arc<Hosted<D>>>>,
}

impl<D: Disk> fmt::Debug for TransactionCoordinator<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let led: Vec<i32> = self.shards.read().keys().copied().collect();
        f.debug_struct("TransactionCoordinator").field("partitions", &led).finish_non_exhaustive()
    }
}

impl<D: Disk> TransactionCoordinator<D> {
    /// A coordinator of no partition.
    pub fn new(neighbours: Neighbours<D>, host: Host, settings: TransactionSettings) -> Arc<Self> {
        let replicas = neighbours.replicas.clone();
        let coordinator = Arc::new(Self { neighbours, host, settings, shards: RwLock::default() });
        let weak = Arc::downgrade(&coordinator);
        let watcher = Box::new(move |partition: &TopicPartition| {
            if let Some(coordinator) = weak.upgrade() {
                coordinator.on_progress(partition.partition);
            }
        });
        replicas.watch_progress(TRANSACTION_TOPIC, watcher);
        coordinator
    }

    /// Drops all transactions with everybody who waits, without an answer.
    pub(super) fn forget_waiting(&self) {
        let shards = std::mem::take(&mut *self.shards.write());
        drop(shards);
    }

    /// What it obeys.
    pub fn settings(&self) -> &TransactionSettings {
        &self.settings
    }

    /// Takes a request about a transactional id.
    pub fn request(self: &Arc<Self>, id: &str, request: TxnRequest, reply: TransactionReply) {
        let Some(hosted) = self.hosted(id) else {
            return reply(TxnAnswer::refuse(&request, ErrorCode::NotCoordinator));
        };
        self.with(&hosted, |around| hosted.on_request(id, request, reply, around));
    }

    /// What is known of an id.
    ///
    /// # Errors
    /// When another broker coordinates it, or this one does not know yet.
    pub fn describe(&self, id: &str) -> Result<Option<Transaction>, ErrorCode> {
        self.hosted(id).ok_or(ErrorCode::NotCoordinator)?.describe(id)
    }

    /// The transactions of all partitions that this broker leads.
    ///
    /// # Errors
    /// While one of them is being loaded.
    pub fn list(&self, filter: &ListFilter) -> Result<Vec<TransactionListing>, ErrorCode> {
        let now_ms = self.host.clock.now().wall_clock_ms;
        let mut all = Vec::new();
        for hosted in self.all() {
            match hosted.list(filter, now_ms) {
                Ok(some) => all.extend(some),
                // Lost meanwhile: somebody else's to list.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }

    /// The replica manager has applied metadata: shards come and go with the leadership of their
    /// partitions. A new epoch is a new shard.
    pub fn on_metadata(self: &Arc<Self>) {
        let led = self.led();
        let mut lost = Vec::new();
        {
            let mut shards = self.shards.write();
            shards.retain(|index, hosted| {
                let kept = led.get(index).is_some_and(|(at, epoch)| hosted.is_of(at, *epoch));
                if !kept {
                    lost.push(hosted.clone());
                }
                kept
            });
            for (index, (partition, epoch)) in led {
                shards.entry(index).or_insert_with(|| {
                    let shard = TransactionShard::new(self.settings.shard.clone());
                    Arc::new(Hosted::new(partition, epoch, shard))
                });
            }
        }
        for hosted in lost {
            let afterwards = hosted.on_lost();
            self.after(&hosted, afterwards);
        }
        if !self.shards.read().is_empty() {
            (self.host.wake_by)(self.host.clock.now().monotonic);
        }
    }

    /// Goes on loading, and does what is due; gives the instant by which to be called again.
    pub fn on_tick(self: &Arc<Self>) -> Option<Instant> {
        let mut next = None;
        for hosted in self.all() {
            let afterwards = hosted.on_tick(self.surroundings());
            next = next.into_iter().chain(afterwards.next).min();
            self.after(&hosted, afterwards);
        }
        next
    }

    fn on_progress(self: &Arc<Self>, partition: i32) {
        let hosted = self.shards.read().get(&partition).cloned();
        if let Some(hosted) = hosted {
            self.with(&hosted, |around| hosted.on_progress(around));
        }
    }

    fn all(&self) -> Vec<Arc<Hosted<D>>> {
        self.shards.read().values().cloned().collect()
    }

    fn hosted(&self, id: &str) -> Option<Arc<Hosted<D>>> {
        let (index, _) = self.place_of(id)?;
        self.shards.read().get(&index).cloned()
    }

    /// The partition of the topic that keeps an id, and its leader; nothing while there is no topic.
    fn place_of(&self, id: &str) -> Option<(i32, NodeId)> {
        let directory = self.neighbours.replicas.directory();
        let topic = directory.image.topic_by_name(TRANSACTION_TOPIC)?;
        let index = partition_of(id, i32::try_from(topic.partitions.len()).ok()?)?;
        Some((index, topic.partitions.get(&index)?.leader))
    }

    /// The partitions of the topic that this broker leads, and in which epoch.
    fn led(&self) -> BTreeMap<i32, (Arc<Partition<D>>, LeaderEpoch)> {
        let replicas = &self.neighbours.replicas;
        let directory = replicas.directory();
        let Some(topic) = directory.image.topic_by_name(TRANSACTION_TOPIC) else {
            return BTreeMap::new();
        };
        let mut led = BTreeMap::new();
        for (index, image) in &topic.partitions {
            if image.leader != replicas.node() {
                continue;
            }
            let name = TopicPartition::new(TRANSACTION_TOPIC, *index);
            let Ok(partition) = replicas.partition(&name, topic.id) else { continue };
            let replica = partition.lock();
            let epoch = replica.state.is_leader().then(|| replica.state.leader_epoch());
            drop(replica);
            if let Some(epoch) = epoch {
                led.insert(*index, (partition, epoch));
            }
        }
        led
    }

    /// Gives a shard an input and then, with its lock free, does what is left to do.
    fn with(
        self: &Arc<Self>,
        hosted: &Arc<Hosted<D>>,
        input: impl FnOnce(Surroundings<'_, D>) -> Afterwards,
    ) {
        let afterwards = input(self.surroundings());
        if let Some(at) = afterwards.next {
            (self.host.wake_by)(at);
        }
        self.after(hosted, afterwards);
    }

    fn after(self: &Arc<Self>, hosted: &Arc<Hosted<D>>, mut afterwards: Afterwards) {
        hosted.settle(&self.neighbours.replicas, &mut afterwards);
        for (reply, answer) in afterwards.replies {
            reply(answer);
        }
        for wants in afterwards.wants_id {
            let (coordinator, hosted) = (self.clone(), hosted.clone());
            let on_id = Box::new(move |given| {
                coordinator.with(&hosted, |around| hosted.on_producer_id(wants, given, around));
            });
            let (node, epoch) =
                (self.neighbours.replicas.node(), self.neighbours.lifecycle.epoch());
            self.neighbours.producer_ids.next(node, epoch, on_id);
        }
        if !afterwards.markers.is_empty() {
            self.send_markers(hosted, afterwards.epoch, afterwards.markers);
        }
    }

    fn surroundings(&self) -> Surroundings<'_, D> {
        let directory = self.neighbours.replicas.directory();
        Surroundings {
            version: directory.image.features().get(TRANSACTION_VERSION).copied().unwrap_or(0),
            replicas: &self.neighbours.replicas,
            settings: &self.settings,
            now: self.host.clock.now(),
        }
    }
}
