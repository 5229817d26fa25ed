//! The group coordinator: routes requests to the shards of the `__consumer_offsets` partitions that
//! this broker leads.
//!
//! The group protocols are implemented in the `coordinator` crate. The coordinator runtime handles
//! loading, appending and locking.

mod shard;
mod share;
mod topics;
mod transactional;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use controller::ImageDelta;
use coordinator::{Caller, Session, ShardConfig, reject_request, validate_request};
use parking_lot::Mutex;
use protocol::records::Codec;
use protocol::{ErrorCode, LeaderEpoch, RequestBody, ResponseBody, TopicPartition};
use replication::time::Instant;
use security::acl::Access;

use super::runtime::{Context, Runtime, ShardHandle};
use crate::core::details::ShardView;
use crate::core::host::Host;
use crate::core::internal_topics::GROUP_TOPIC;
use crate::core::replica_manager::ReplicaManager;
use shard::GroupShard;
use share::ShareGroups;
use topics::TopicsView;
pub(crate) use transactional::GroupMarker;
pub use transactional::Verified;

/// Broker settings for this coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Settings of the state machine.
    pub shard: ShardConfig,
    /// `offsets.commit.timeout.ms`: how long a response waits for its records to be committed.
    pub commit_timeout: Duration,
    /// `offsets.load.buffer.size`: bytes per read while loading a partition.
    pub load_bytes: usize,
    /// `offsets.topic.compression.codec`.
    pub compression: Codec,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            shard: ShardConfig::default(),
            commit_timeout: Duration::from_secs(5),
            load_bytes: 5 * 1024 * 1024,
            compression: Codec::default(),
        }
    }
}

/// Receives the coordinator's response. Called once, from any thread.
pub type GroupReply = Box<dyn FnOnce(ResponseBody) + Send>;

/// A snapshot of the group coordinator, for metrics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupStats {
    /// Partitions that are serving requests.
    pub active: u64,
    /// Partitions that are loading or failed to load.
    pub loading: u64,
    /// Groups by type (`classic`, `consumer`, `share`) and state, as ListGroups names them.
    pub groups: BTreeMap<(&'static str, &'static str), u64>,
}

/// The partition count and topics version that the shards were last notified of.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct TopicsSeen {
    partitions: usize,
    version: u64,
}

/// The group coordinator of this broker.
pub struct GroupCoordinator {
    replicas: Arc<ReplicaManager>,
    config: GroupConfig,
    seed: u64,
    runtime: Runtime<GroupShard>,
    seen: Mutex<TopicsSeen>,
    this: Weak<Self>,
    share: OnceLock<ShareGroups>,
    share_rebalances: Arc<AtomicU64>,
}

impl fmt::Debug for GroupCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let led: Vec<i32> = self.runtime.partitions();
        f.debug_struct("GroupCoordinator").field("partitions", &led).finish_non_exhaustive()
    }
}

impl GroupCoordinator {
    /// Creates a coordinator with no shards. Member ids are derived from `seed`.
    pub fn new(
        replicas: Arc<ReplicaManager>,
        host: Host,
        config: GroupConfig,
        seed: u64,
    ) -> Arc<Self> {
        let coordinator = Arc::new_cyclic(|this| Self {
            runtime: Runtime::new(replicas.clone(), host, config.load_bytes, config.commit_timeout),
            replicas,
            config,
            seed,
            seen: Mutex::default(),
            this: this.clone(),
            share: OnceLock::new(),
            share_rebalances: Arc::default(),
        });
        let weak = Arc::downgrade(&coordinator);
        let watcher = Box::new(move |partition: &TopicPartition| {
            if let Some(coordinator) = weak.upgrade() {
                coordinator.on_progress(partition.partition);
            }
        });
        coordinator.replicas.watch_progress(GROUP_TOPIC, watcher);
        coordinator
    }

    /// Drops all groups without responding to their pending requests.
    pub(crate) fn drop_pending_requests(&self) {
        self.runtime.clear();
    }

    /// The partition that stores `group`, or `None` until the topic exists.
    pub fn partition_of(&self, group: &str) -> Option<i32> {
        self.runtime.locate(group).map(|(index, _)| index)
    }

    /// The partitions that have a shard on this broker.
    pub fn partitions(&self) -> Vec<i32> {
        self.runtime.partitions()
    }

    /// Counts partitions by load state, and groups by type and state.
    pub fn stats(&self) -> GroupStats {
        let mut stats = GroupStats::default();
        for handle in self.runtime.all() {
            let states = handle.read(|shard| shard.machine.group_states().collect::<Vec<_>>());
            let Ok(states) = states else {
                stats.loading += 1;
                continue;
            };
            stats.active += 1;
            for state in states {
                *stats.groups.entry(state).or_default() += 1;
            }
        }
        stats
    }

    /// Each local group that has committed an offset for `name`, with that offset.
    pub(crate) fn committed_offsets(&self, name: &TopicPartition) -> Vec<(String, i64)> {
        let read =
            |shard: &GroupShard| shard.machine.committed_offsets(&name.topic, name.partition);
        self.runtime.all().iter().filter_map(|handle| handle.read(read).ok()).flatten().collect()
    }

    /// The groups of each active shard.
    pub(crate) fn shard_views(&self) -> Vec<ShardView> {
        let topics = self.topics();
        let views = self.runtime.all().into_iter().filter_map(|handle| {
            Some(ShardView {
                partition: handle.partition.id().topic_partition.partition,
                leader_epoch: handle.initial_epoch.get(),
                groups: handle.read(|shard| shard.machine.group_views(&topics).collect()).ok()?,
            })
        });
        views.collect()
    }

    /// Handles a request whose groups are all stored in `partition`. ListGroups covers every group
    /// in it.
    pub fn request(
        &self,
        partition: Option<i32>,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        reply: GroupReply,
    ) {
        self.request_as(None, partition, caller, version, request, reply);
    }

    /// Like [`Self::request`]. If the request makes the group resolve its regular expressions, they
    /// match only the topics that `access` may describe.
    pub(crate) fn request_as(
        &self,
        access: Option<Access>,
        partition: Option<i32>,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        reply: GroupReply,
    ) {
        if let Some(rejection) = self.validate(version, &request) {
            return reply(rejection);
        }
        let topics = TopicsView { access, ..self.topics() };
        self.submit((partition, topics), caller, version, request, None, reply);
    }

    /// The response to an invalid request, whichever broker is its group's coordinator.
    pub(crate) fn validate(&self, version: i16, request: &RequestBody) -> Option<ResponseBody> {
        validate_request(&self.config.shard, &self.topics(), version, request)
    }

    fn submit(
        &self,
        (partition, topics): (Option<i32>, TopicsView),
        caller: &Caller,
        version: i16,
        request: RequestBody,
        verified: Option<Verified>,
        reply: GroupReply,
    ) {
        let Some(handle) = partition.and_then(|index| self.runtime.get(index)) else {
            if let Some(response) = reject_request(version, &request, ErrorCode::NotCoordinator) {
                reply(response);
            }
            return;
        };
        self.run(&handle, &topics, |shard, context| {
            shard.on_request(caller, version, request, verified, reply, context);
        });
    }

    /// Ends the selected sessions of a group now, and returns their member ids.
    pub(super) fn expire_sessions(
        &self,
        group: &str,
        is_selected: &dyn Fn(&Session) -> bool,
    ) -> Result<Vec<String>, ErrorCode> {
        let mut result = Err(ErrorCode::NotCoordinator);
        if let Some(handle) = self.partition_of(group).and_then(|index| self.runtime.get(index)) {
            self.run(&handle, &self.topics(), |shard, context| {
                result = shard.expire_sessions(group, is_selected, context);
            });
        }
        result
    }

    /// Creates and unloads shards to match partition leadership. Call this after the replica
    /// manager has applied the same metadata.
    pub fn on_metadata(&self, delta: &ImageDelta) {
        let committed = self.runtime.on_metadata(&self.topics(), |index, epoch| {
            let (config, seed) = (self.config.clone(), self.seed_of(index, epoch));
            let share = self.share.get().map(|share| share.config.clone()).unwrap_or_default();
            let rebalances = self.share_rebalances.clone();
            let rules = self.replicas.logs().rules();
            move || GroupShard::new(&config, share.clone(), rules, seed, rebalances.clone())
        });
        for (handle, operations) in committed {
            self.perform(&handle, operations);
        }
        if self.have_topics_changed(delta) {
            for handle in self.runtime.all() {
                self.run(&handle, &self.topics(), GroupShard::on_topics_changed);
            }
        }
        self.runtime.request_tick();
    }

    /// Advances loading and runs due timers. Returns the deadline for the next call.
    pub fn on_tick(&self) -> Option<Instant> {
        self.runtime.on_tick(&self.topics(), |handle, operations| self.perform(handle, operations))
    }

    /// Runs `input` under the shard's lock, then performs the operations that have been committed.
    fn run(
        &self,
        handle: &Arc<ShardHandle<GroupShard>>,
        topics: &TopicsView,
        input: impl FnOnce(&mut GroupShard, &mut Context<'_, GroupShard>),
    ) {
        self.perform(handle, self.runtime.run(handle, topics, input));
    }

    fn on_progress(&self, partition: i32) {
        if let Some(handle) = self.runtime.get(partition) {
            // Every input ends by checking the high watermark.
            self.run(&handle, &self.topics(), |_, _| {});
        }
    }

    /// Runs `other` with the partition's shard locked.
    #[cfg(test)]
    pub(crate) fn while_busy(&self, partition: i32, other: impl FnOnce()) {
        self.runtime.get(partition).expect("a local shard").while_busy(other);
    }

    /// Whether topics or partitions were created or deleted. If so, bumps the topics version.
    fn have_topics_changed(&self, delta: &ImageDelta) -> bool {
        if delta.changed_partitions.is_empty() && delta.deleted_topics.is_empty() {
            return false;
        }
        let metadata = self.replicas.metadata();
        let partitions = metadata.image.partition_count();
        let mut seen = self.seen.lock();
        let changed = !delta.created_topics.is_empty()
            || !delta.deleted_topics.is_empty()
            || seen.partitions != partitions;
        if changed {
            *seen = TopicsSeen { partitions, version: seen.version + 1 };
        }
        changed
    }

    fn topics(&self) -> TopicsView {
        TopicsView {
            node: self.replicas.node(),
            metadata: self.replicas.metadata(),
            version: self.seen.lock().version,
            access: None,
        }
    }

    /// An independent seed for each partition and epoch, so that new member ids cannot collide with
    /// those that an earlier leader with the same seed wrote to the log.
    fn seed_of(&self, index: i32, epoch: LeaderEpoch) -> u64 {
        let key = (u64::from(index.unsigned_abs()) << 32) | u64::from(epoch.get().unsigned_abs());
        mix(self.seed ^ mix(key))
    }
}

/// The finalizer of MurmurHash3: spreads every input bit over the whole word.
fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let word = (word ^ (word >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    word ^ (word >> 33)
}
