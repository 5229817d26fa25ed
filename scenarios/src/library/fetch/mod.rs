//! Fetch sessions, delayed fetches, offset lookup and follower reads.

pub(super) mod early_completion;
pub(super) mod leader_dies;
pub(super) mod list_offsets;
pub(super) mod pipelining;
pub(super) mod session_errors;
pub(super) mod session_lifecycle;
pub(super) mod truncated_during_sendfile;
