//! Leader epochs in client requests.

pub(super) mod fencing;
pub(super) mod leader_hints;
