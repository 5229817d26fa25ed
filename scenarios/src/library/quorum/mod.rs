//! The controller quorum.

pub(super) mod durable_vote;
pub(super) mod leadership_transfer;
pub(super) mod lost_majority;
pub(super) mod pending_isr_change;
pub(super) mod pre_vote;
pub(super) mod uncommitted_metadata;
pub(super) mod voter_changes;
