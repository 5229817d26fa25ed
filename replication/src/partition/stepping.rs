//! What a caller needs to take a partition through every order of events, without a clock.

use protocol::{NodeId, PartitionEpoch};

use super::{PartitionState, Role};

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
