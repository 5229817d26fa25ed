//! Reassignment, topic recreation and record deletion.

pub(super) mod recreation;
