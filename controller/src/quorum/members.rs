//! A node's view of quorum membership: the voter set from its log, or the configured voters until
//! the log has one.
//!
//! A non-voter always lists itself as a learner, because the `raft` crate looks up its own progress
//! in every role.

use protocol::types::{NodeId, Uuid};
use raft::eraftpb::ConfState;

use super::{QuorumConfig, node_id, raft_id};
use crate::voters::VoterSet;

/// Known quorum members. Plain `u64` ids are Raft ids.
#[derive(Debug)]
pub(super) struct Members {
    pub(super) me: u64,
    pub(super) directory_id: Uuid,
    pub(super) is_dynamic: bool,
    initial_voters: Vec<u64>,
    /// The active voter set. Empty until the log contains one.
    pub(super) set: VoterSet,
    /// Offset at which `set` took effect, or of a later snapshot; 0 if none.
    pub(super) index: u64,
}

impl Members {
    pub(super) fn new(config: &QuorumConfig, set: VoterSet, index: u64) -> Self {
        Self {
            me: raft_id(config.node_id),
            directory_id: config.directory_id,
            is_dynamic: config.is_dynamic,
            initial_voters: config.voters.iter().map(|voter| raft_id(*voter)).collect(),
            set,
            index,
        }
    }

    /// Whether `id` is a voter.
    pub(super) fn votes(&self, id: u64) -> bool {
        if self.set.is_empty() {
            return self.initial_voters.contains(&id);
        }
        let member = node_id(id).and_then(|id| self.set.get(id));
        member.is_some_and(|member| !member.is_observer)
    }

    /// Whether this node's id and directory both match a voter. Required to become leader.
    pub(super) fn is_local_voter(&self) -> bool {
        let directory_matches =
            node_id(self.me).is_some_and(|id| self.set.admits(id, self.directory_id));
        directory_matches && self.votes(self.me)
    }

    /// The voters other than this node.
    pub(super) fn peers(&self) -> Vec<u64> {
        let mut voters = self.conf_state(&self.set).voters;
        voters.retain(|voter| *voter != self.me);
        voters
    }

    /// The size of a majority.
    pub(super) fn majority(&self) -> usize {
        let count =
            if self.set.is_empty() { self.initial_voters.len() } else { self.set.voters().count() };
        count / 2 + 1
    }

    /// The directory id to address messages for `id` to. Zero matches any.
    pub(super) fn directory_of(&self, id: u64) -> Uuid {
        let member = node_id(id).and_then(|id| self.set.get(id));
        member.map_or(Uuid::ZERO, |member| member.directory_id)
    }

    /// Whether to accept messages from this id. In a dynamic quorum, a lagging node must accept
    /// members it does not know yet.
    pub(super) fn accepts_from(&self, from: u64) -> bool {
        let is_peer = from != self.me && node_id(from).is_some();
        is_peer && (self.may_change() || self.initial_voters.contains(&from))
    }

    /// Whether the configuration or the log makes this a dynamic quorum.
    pub(super) fn may_change(&self) -> bool {
        self.is_dynamic || !self.set.is_empty()
    }

    /// Whether votes and acknowledgements from this sender count. A node with a replaced disk is a
    /// different voter (Q06).
    pub(super) fn admits(&self, from: u64, directory_id: Uuid) -> bool {
        node_id(from).is_some_and(|id: NodeId| self.set.admits(id, directory_id))
    }

    /// Converts `set`, or the initial voters if it is empty, to a Raft configuration.
    pub(super) fn conf_state(&self, set: &VoterSet) -> ConfState {
        let mut state = ConfState::default();
        if set.is_empty() {
            state.set_voters(self.initial_voters.clone());
        } else {
            state.set_voters(set.voters().map(|voter| raft_id(voter.node_id)).collect());
            let observers = set.members().filter(|member| member.is_observer);
            state.set_learners(observers.map(|member| raft_id(member.node_id)).collect());
        }
        let is_listed = state.voters.contains(&self.me) || state.learners.contains(&self.me);
        if !state.voters.is_empty() && !is_listed {
            state.mut_learners().push(self.me);
        }
        state
    }
}
