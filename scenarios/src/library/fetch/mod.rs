//! Fetch sessions, pipelining and responses in flight.

pub(super) mod pipelining;
pub(super) mod session_lifecycle;
pub(super) mod truncated_during_sendfile;
