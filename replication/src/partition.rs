//! The replication state of one partition on one node: role, epochs, ISR and high watermark.
//!
//! The state holds no log data. Callers pass in [`LogFacts`] and the epoch cache under the
//! partition lock and apply the returned [`Effects`]; the crate docs give the required order.
//! Metadata that would lower the leader epoch or partition epoch is ignored (INV-I10).
//!
//! The submodules cover the leader role, the follower role, ISR changes, record deletion and request
//! validation.

mod admission;
mod deletion;
mod effects;
pub(crate) mod follower;
mod inspection;
mod isr_change;
mod leader;
pub(crate) mod metadata;
pub(crate) mod stepping;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition};

pub use admission::{AckStatus, FetchIsolation, FetchReader};
pub use deletion::Deletions;
pub use effects::{Effects, HighWatermarkMove, Wake};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::partition::*;

use crate::high_watermark::{effective_min_isr, from_checkpoint};
use crate::isr::{IsrState, LeaderRecoveryState};
use crate::log_offset::LogOffsetMetadata;
use crate::replica_state::ReplicaState;
use crate::rules::Rules;
use crate::time::Instant;
use crate::trace::{Event, Why};

/// A snapshot of the log's offsets, read under the partition lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogFacts {
    /// Offset of the first record that may be read.
    pub log_start: Offset,
    /// The log end offset (exclusive) and its position.
    pub log_end: LogOffsetMetadata,
    /// The first offset of the oldest transaction that is open or whose marker is not committed.
    pub first_unstable: Option<LogOffsetMetadata>,
}

/// The state of a registered broker in the cluster metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerStatus {
    /// The epoch of its registration.
    pub epoch: BrokerEpoch,
    /// Whether it is fenced.
    pub fenced: bool,
    /// Whether it is in controlled shutdown.
    pub in_controlled_shutdown: bool,
}

/// Broker lookups in this node's current metadata.
pub trait BrokerMetadata {
    /// A broker's status; `None` when it is not registered.
    fn broker(&self, id: NodeId) -> Option<BrokerStatus>;
    /// The epoch of this node's own registration.
    fn local_epoch(&self) -> BrokerEpoch;
}

/// The configuration that affects replication decisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionSettings {
    /// `min.insync.replicas` of the topic.
    pub min_insync_replicas: usize,
    /// `replica.lag.time.max.ms` of the broker.
    pub replica_lag_time_max: Duration,
}

impl Default for PartitionSettings {
    /// Kafka's defaults: 1 and 30 s.
    fn default() -> Self {
        Self { min_insync_replicas: 1, replica_lag_time_max: Duration::from_secs(30) }
    }
}

/// A partition as the controller's records describe it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionRegistration {
    /// The leader; [`NodeId::NONE`] when there is none.
    pub leader: NodeId,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition's epoch.
    pub partition_epoch: PartitionEpoch,
    /// All replicas, those being added or removed included.
    pub replicas: Vec<NodeId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// Whether the leader was elected uncleanly and has not recovered.
    pub leader_recovery_state: LeaderRecoveryState,
    /// The committed deletions; `None` if the controller does not record them (I02).
    pub deletions: Option<Deletions>,
}

/// The effect of a metadata update on this node's role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleChange {
    /// The update is older than the local state and was ignored.
    Stale,
    /// This node is the leader.
    Leader {
        /// The node was not the leader before, so its fetcher must stop.
        newly: bool,
        /// The leader epoch increased. Its start offset must be in the epoch cache before any
        /// request is served.
        new_epoch: bool,
    },
    /// This node is a follower.
    Follower {
        /// The fetcher must restart with the new epoch, even if the leader is unchanged (T07). If
        /// there is no leader, it only stops.
        restart_fetcher: bool,
    },
    /// This node is no longer a replica. The host stops fetching and removes the log.
    NotReplica,
    /// The log directory is offline. The metadata is recorded but has no other effect.
    Offline,
}

#[derive(Clone, Debug)]
enum Role {
    Leader(LeaderState),
    Follower,
    Offline,
}

#[derive(Clone, Debug)]
struct LeaderState {
    /// The log end offset when this epoch began (H05, H02).
    epoch_start: Offset,
    /// The first epoch of this node's uninterrupted leadership.
    leading_since: LeaderEpoch,
    isr: IsrState,
    followers: BTreeMap<NodeId, ReplicaState>,
    /// The highest offset that this leader is to delete below, until the controller has it (I02).
    pending_deletion: Option<Offset>,
}

/// The replication state of one partition on one node.
#[derive(Clone, Debug)]
pub struct PartitionState {
    node: NodeId,
    topic_partition: TopicPartition,
    settings: PartitionSettings,
    pub(crate) rules: Rules,
    role: Role,
    leader: NodeId,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    replicas: Vec<NodeId>,
    adding_replicas: Vec<NodeId>,
    high_watermark: LogOffsetMetadata,
    deletions: Option<Deletions>,
    /// Whether the log is damaged, so that its start offset is no evidence of a deletion (D03).
    is_log_start_doubted: bool,
}

impl PartitionState {
    /// Creates the state for a newly opened log, as a follower with no leader. The high watermark
    /// starts at `checkpoint` (0 if missing), clamped to the log's range (H12).
    pub fn new(
        node: NodeId,
        topic_partition: TopicPartition,
        settings: PartitionSettings,
        log: &LogFacts,
        checkpoint: Option<Offset>,
    ) -> Self {
        let high_watermark = from_checkpoint(checkpoint, log.log_start, log.log_end.offset);
        Self {
            node,
            topic_partition,
            settings,
            rules: Rules::HIGHWATER,
            role: Role::Follower,
            leader: NodeId::NONE,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            replicas: Vec::new(),
            adding_replicas: Vec::new(),
            high_watermark: LogOffsetMetadata::message_only(high_watermark),
            deletions: None,
            is_log_start_doubted: false,
        }
    }

    /// Applies a metadata update unless it is stale (INV-I10). A new leader's effects include its
    /// epoch cache entry; a new follower's effects wake all delayed operations.
    ///
    /// # Panics
    /// If the log needs the restart that [`Self::prepare_log_restart`] asks for.
    pub fn on_metadata_change(
        &mut self,
        registration: &PartitionRegistration,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> (RoleChange, Effects) {
        if self.is_stale(registration) {
            return (RoleChange::Stale, Effects::default());
        }
        if matches!(self.role, Role::Offline) {
            self.apply_registration(registration);
            return (RoleChange::Offline, Effects::default());
        }
        if !registration.replicas.contains(&self.node) {
            let (_, effects) = self.become_follower(registration);
            return (RoleChange::NotReplica, effects);
        }
        if registration.leader != self.node {
            return self.become_follower(registration);
        }
        let deleted = self.apply_deletions(registration, log);
        let log = &LogFacts { log_start: deleted.raise_log_start.unwrap_or(log.log_start), ..*log };
        let (role, effects) = self.become_leader(registration, log, brokers, now);
        if let RoleChange::Leader { newly: true, .. } = role {
            self.adopt_own_deletion(log);
        }
        (role, deleted.then(effects).then(self.propose_deletion(log, brokers)))
    }

    fn is_stale(&self, registration: &PartitionRegistration) -> bool {
        registration.partition_epoch < self.partition_epoch
            || registration.leader_epoch < self.leader_epoch
    }

    /// Handles a log directory failure (C08). All later requests fail with `KAFKA_STORAGE_ERROR`.
    pub fn mark_offline(&mut self) -> Effects {
        self.role = Role::Offline;
        Effects {
            wake: Wake::ALL,
            events: vec![Event::ReplicaOffline {
                partition: self.topic_partition.clone(),
                leader_epoch: self.leader_epoch,
                why: Why::LogDirectoryFailed,
            }],
            ..Effects::default()
        }
    }

    /// Applies a configuration change. The caller must then re-evaluate the high watermark.
    pub fn set_settings(&mut self, settings: PartitionSettings) {
        self.settings = settings;
    }

    fn apply_registration(&mut self, registration: &PartitionRegistration) {
        self.leader = registration.leader;
        self.leader_epoch = registration.leader_epoch;
        self.partition_epoch = registration.partition_epoch;
        self.replicas.clone_from(&registration.replicas);
        self.adding_replicas.clone_from(&registration.adding_replicas);
        self.deletions = self.deletions_in(registration);
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// The active configuration.
    pub fn settings(&self) -> PartitionSettings {
        self.settings
    }

    /// Whether this node is the leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether the log directory has failed.
    pub fn is_offline(&self) -> bool {
        matches!(self.role, Role::Offline)
    }

    /// The leader; [`NodeId::NONE`] when there is none.
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// The leader epoch; [`LeaderEpoch::NONE`] before the first metadata update.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// The partition epoch; -1 before the first metadata update.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// All replicas.
    pub fn replicas(&self) -> &[NodeId] {
        &self.replicas
    }

    /// The local high watermark. All records below it are committed.
    pub fn high_watermark(&self) -> LogOffsetMetadata {
        self.high_watermark
    }

    /// Adds the physical position, which only the log can look up, to a message-only high
    /// watermark. Does nothing if the high watermark has moved in the meantime.
    pub fn set_high_watermark_position(&mut self, position: LogOffsetMetadata) {
        if position.offset == self.high_watermark.offset && self.high_watermark.is_message_only() {
            self.high_watermark = position;
        }
    }

    /// The start offset of the current leader epoch; `None` on a follower.
    pub fn leader_epoch_start(&self) -> Option<Offset> {
        self.leader_state().map(|leader| leader.epoch_start)
    }

    /// The ISR with its pending change; `None` on a follower.
    pub fn isr(&self) -> Option<&IsrState> {
        self.leader_state().map(|leader| &leader.isr)
    }

    /// The leader's state for `replica`; `None` on a follower or for an unknown replica.
    pub fn follower(&self, replica: NodeId) -> Option<&ReplicaState> {
        self.leader_state().and_then(|leader| leader.followers.get(&replica))
    }

    /// The leader's state for each follower, ordered by id; empty on a follower.
    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &ReplicaState)> {
        self.leader_state()
            .into_iter()
            .flat_map(|leader| leader.followers.iter().map(|(id, state)| (*id, state)))
    }

    /// `min.insync.replicas`, capped at the number of replicas (H06).
    pub fn effective_min_isr(&self) -> usize {
        effective_min_isr(self.settings.min_insync_replicas, self.replicas.len())
    }

    /// Whether the confirmed ISR is under the effective min.insync.replicas; false on a follower.
    pub fn is_under_min_isr(&self) -> bool {
        self.isr().is_some_and(|isr| isr.effective().len() < self.effective_min_isr())
    }

    /// Whether the confirmed ISR is exactly the effective min.insync.replicas; false on a follower.
    pub fn is_at_min_isr(&self) -> bool {
        self.isr().is_some_and(|isr| isr.effective().len() == self.effective_min_isr())
    }

    /// Whether the ISR is smaller than the replica set, excluding replicas that a reassignment is
    /// adding (C07). False on a follower.
    pub fn is_under_replicated(&self) -> bool {
        let wanted = self.replicas.iter().filter(|id| !self.adding_replicas.contains(id)).count();
        self.isr().is_some_and(|isr| isr.effective().len() < wanted)
    }

    fn leader_state(&self) -> Option<&LeaderState> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower | Role::Offline => None,
        }
    }
}
