//! Idempotent and transactional producers.

pub(super) mod follower_state;
pub(super) mod read_committed;
pub(super) mod sequence_validation;
pub(super) mod state_after_failover;
