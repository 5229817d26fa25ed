//! ISR expansion and shrinking.

pub(super) mod alter_partition_errors;
pub(super) mod idle_follower;
pub(super) mod ineligible_replica;
pub(super) mod join_at_epoch_start;
pub(super) mod network_partition;
pub(super) mod pending_expansion;
pub(super) mod shrink_completes_produce;
pub(super) mod stale_broker_epoch;
