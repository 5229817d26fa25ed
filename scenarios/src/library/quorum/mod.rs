//! The controller quorum.

pub(super) mod durable_vote;
pub(super) mod voter_changes;
