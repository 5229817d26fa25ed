//! Broker registration, fencing, shutdown and disk failure.

pub(super) mod controlled_shutdown;
pub(super) mod fast_restart;
pub(super) mod fenced_until_caught_up;
pub(super) mod last_replica_shutdown;
pub(super) mod log_dir_failure;
pub(super) mod zombie_leader;
