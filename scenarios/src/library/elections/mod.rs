//! Partition leader election and eligible leader replicas.

pub(super) mod eligible_leader;
pub(super) mod last_known_leader;
pub(super) mod last_replica_standing;
pub(super) mod preferred_leader;
pub(super) mod unclean_disabled;
