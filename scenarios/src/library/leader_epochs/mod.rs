//! Leader epochs in client requests.

pub(super) mod consumer_detects_truncation;
pub(super) mod end_offsets;
pub(super) mod fencing;
pub(super) mod leader_hints;
