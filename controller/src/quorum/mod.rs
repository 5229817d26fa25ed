//! The metadata quorum: a replicated log built on the `raft` crate. Messages and time go in,
//! effects come out. Entries are opaque, except for voter changes.
//!
//! Safety depends on the order within [`QuorumNode::drain`]:
//! 1. Send the leader's messages, which promise nothing about its own disk.
//! 2. Persist the vote and new entries ([`QuorumStorage`]).
//! 3. Send responses to peers, so that a vote is durable before it is sent (Q01).
//! 4. Return committed entries, once each and in order (INV-I13).
//!
//! The module implements elections (Q01), leadership transfer (Q02), check-quorum with a leader
//! lease (Q03), pre-vote (Q04), membership changes (Q06, in `node/membership.rs`) and the recovery
//! of a voter that lost its log (Q08, in `node/recovery.rs`).
//!
//! An offset is a Raft index and an epoch is a Raft term. The first entry has offset 1; offset 0
//! denotes the empty snapshot.

mod codec;
#[cfg(feature = "host")]
mod file;
mod members;
mod node;
mod storage;
mod stored_vote;
mod timing;

pub use codec::is_granted_vote;
#[cfg(feature = "host")]
pub(crate) use file::create_private_dir;
#[cfg(feature = "host")]
pub(crate) use file::formats::INITIAL_USERS;
#[cfg(feature = "host")]
pub use file::formats::is_metadata_file;
#[cfg(feature = "host")]
pub(crate) use file::open::salvage;
#[cfg(feature = "host")]
pub(crate) use file::static_voters::{
    HOW_TO_CHANGE_VOTERS, check_voters, list_voters, record_voters,
};
#[cfg(feature = "host")]
pub use file::{FileQuorumStorage, static_voters::stored_voters, write_hook::WriteHook};
pub(crate) use node::MAX_PROPOSAL_BYTES;
pub use node::{
    CatchUp, Committed, ProposeError, QuorumNode, QuorumRole, QuorumStatus, QuorumUpdate,
    QuorumWait, VoterProgress,
};
pub use storage::{HardState, LogEntry, MemoryQuorumStorage, QuorumSnapshot, QuorumStorage};
pub use timing::QuorumConfig;

use protocol::types::NodeId;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::quorum::*;

/// A quorum error. All variants except [`QuorumError::BadMessage`] are fatal: a member must not
/// vote or acknowledge entries with unreliable storage.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// The storage could not be read or written.
    #[error("I/O error on the metadata log at {path}: {source}")]
    Io {
        /// The file or directory.
        path: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// Stored data is inconsistent in a way that a torn write cannot explain.
    #[error("the metadata log at {path} is corrupt: {reason}")]
    Corrupt {
        /// The file or directory.
        path: String,
        /// A description of the corruption and its position.
        reason: String,
    },
    /// A peer's message is invalid or misaddressed. It can safely be dropped.
    #[error("invalid Raft message: {0}")]
    BadMessage(String),
    /// A peer's log conflicts with locally committed entries (INV-I13).
    #[error("the local committed log has diverged from the quorum: {0}")]
    Diverged(String),
    /// The voters or timeouts are invalid.
    #[error("invalid quorum configuration: {0}")]
    Config(String),
    /// The `raft` crate rejected an already validated input.
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
}

impl QuorumError {
    /// Whether the member can continue after this error.
    pub fn is_recoverable(&self) -> bool {
        matches!(self, QuorumError::BadMessage(_))
    }
}

/// Converts a node id to a Raft id. Node ids start at 0 and Raft ids at 1.
pub(crate) fn raft_id(node: NodeId) -> u64 {
    u64::from(node.get().unsigned_abs()) + 1
}

/// Converts a Raft id to a node id. `None` for 0 (no node) and out-of-range values.
pub(crate) fn node_id(raft_id: u64) -> Option<NodeId> {
    raft_id.checked_sub(1).and_then(|id| i32::try_from(id).ok()).map(NodeId)
}

/// Converts Raft ids to node ids for a message to the operator, who never sees Raft ids.
pub(crate) fn node_ids(raft_ids: Vec<u64>) -> Vec<i32> {
    raft_ids.into_iter().filter_map(node_id).map(NodeId::get).collect()
}
