//! Reassignment, topic recreation and record deletion.

pub(super) mod delete_records;
pub(super) mod delete_records_failover;
pub(super) mod reassignment;
pub(super) mod recreation;
