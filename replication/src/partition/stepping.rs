//! What a caller needs to take a partition through every order of events, without a clock.

use std::collections::BTreeMap;

use protocol::{LeaderEpoch, NodeId, Offset, PartitionEpoch};

use super::{Deletions, LeaderState, PartitionSettings, PartitionState, Role};
use crate::isr::IsrState;
use crate::replica_state::ReplicaState;

/// Makes the leader treat `follower` as if `replica.lag.time.max.ms` had passed since its last fetch.
pub fn expire_follower(state: &mut PartitionState, follower: NodeId) {
    if let Role::Leader(leader) = &mut state.role
        && let Some(follower) = leader.followers.get_mut(&follower)
    {
        (follower.last_fetch_time, follower.last_caught_up_time) = (None, None);
    }
}

/// Makes a follower accept any partition epoch next. That changes nothing if metadata arrives in order.
pub fn forget_partition_epoch(state: &mut PartitionState) {
    if !state.is_leader() {
        state.partition_epoch = PartitionEpoch(0);
    }
}

/// All of a [`PartitionState`] that a later decision can depend on.
#[allow(missing_docs)]
pub struct StateParts<'a> {
    pub node: NodeId,
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub is_offline: bool,
    pub leadership: Option<LeaderParts<'a>>,
}

/// What only a leader's decisions depend on.
#[allow(missing_docs)]
pub struct LeaderParts<'a> {
    pub settings: PartitionSettings,
    pub partition_epoch: PartitionEpoch,
    pub replicas: &'a [NodeId],
    pub epoch_start: Offset,
    pub leading_since: LeaderEpoch,
    pub isr: &'a IsrState,
    pub followers: &'a BTreeMap<NodeId, ReplicaState>,
    pub deletions: Option<Deletions>,
    pub pending_deletion: Option<Offset>,
}

/// Names every field, so that a new one must be passed on or left out with a reason.
pub fn state_parts(state: &PartitionState) -> StateParts<'_> {
    let &PartitionState {
        node,
        topic_partition: _, // It only labels events.
        settings,
        rules: _, // They never change.
        ref role,
        leader,
        leader_epoch,
        partition_epoch,
        ref replicas,
        adding_replicas: _, // Only a metric uses them.
        high_watermark,
        deletions,               // A follower uses them only to serve consumers.
        is_log_start_doubted: _, // The model has no damaged logs.
    } = state;
    let leadership = match *role {
        Role::Leader(LeaderState {
            epoch_start,
            leading_since,
            ref isr,
            ref followers,
            pending_deletion,
        }) => Some(LeaderParts {
            settings,
            partition_epoch,
            replicas,
            epoch_start,
            leading_since,
            isr,
            followers,
            deletions,
            pending_deletion,
        }),
        Role::Follower | Role::Offline => None,
    };
    let (high_watermark, is_offline) = (high_watermark.offset, state.is_offline());
    StateParts { node, leader, leader_epoch, high_watermark, is_offline, leadership }
}
