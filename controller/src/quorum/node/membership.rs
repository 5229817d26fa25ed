//! Dynamic quorum membership (Q06, KIP-853). A change is a log entry that takes effect when
//! committed and applied, as the `raft` crate requires. The caller must serialize changes.
//!
//! A removed node stops receiving entries and may miss its own removal. It eventually campaigns,
//! loses the pre-vote while a leader exists (Q04), and receives the current voter set in reply.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::types::{NodeId, Uuid};
use raft::StateRole;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, EntryType, Message,
};
use replication::time::Now;

use super::inbound::is_vote_request;
use super::{Committed, QuorumNode};
use crate::quorum::{HardState, QuorumError, QuorumStorage, codec, node_id, raft_id};
use crate::records::{changes_voters, decode_batch};
use crate::voters::VoterSet;

/// Read size for the startup log scan.
const SCAN_BYTES: u64 = 1024 * 1024;

/// The leader's view of the learner's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchUp {
    /// The last offset known to be in its log; 0 for none.
    pub matched: u64,
    /// The last offset in the leader's log.
    pub last: u64,
}

/// A lower bound on the commit index, inferred from the log. A voter change is proposed only after
/// the previous one commits, so the second-to-last change is committed. The stored commit index may
/// be older, and reverting to a stale voter set could let this member elect itself.
pub(super) fn committed_by_changes<S: QuorumStorage>(storage: &S) -> Result<u64, QuorumError> {
    let (mut earlier, mut latest) = (0, 0);
    let end = storage.last_index() + 1;
    let mut next = storage.first_index().max(storage.snapshot_position().0 + 1);
    while next < end {
        let entries = storage.entries(next, end, SCAN_BYTES)?;
        for entry in entries.iter().filter(|entry| changes_voters(&entry.data)) {
            (earlier, latest) = (latest, entry.index);
        }
        next = entries.last().map_or(end, |entry| entry.index + 1);
    }
    Ok(earlier)
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// The applied voter set. Empty until the log contains one.
    pub fn voter_set(&self) -> &VoterSet {
        &self.members.set
    }

    /// Whether `node` is currently a voter.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.members.votes(raft_id(node))
    }

    /// Whether this node is a voter. False if the voter with its id has a different directory id.
    pub fn has_vote(&self) -> bool {
        self.members.is_local_voter()
    }

    /// The learner's progress, if there is a learner and this member is the leader.
    pub fn catch_up(&self) -> Option<CatchUp> {
        let learner = raft_id(self.members.set.learner()?.node_id);
        let raft = &self.raw.raft;
        let progress = raft.prs().get(learner).filter(|_| raft.state == StateRole::Leader)?;
        Some(CatchUp { matched: progress.matched, last: raft.raft_log.last_index() })
    }

    /// The directory id in the last message from `voter`.
    pub fn directory_of(&self, voter: NodeId) -> Option<Uuid> {
        if voter == self.config.node_id {
            return Some(self.config.directory_id);
        }
        let contact = self.contacts.get(&raft_id(voter))?;
        Some(contact.directory_id).filter(|id| *id != Uuid::ZERO)
    }

    /// Transfers leadership after this leader's removal has committed. The successor must know of
    /// the commit, or it might still need the removed node's vote.
    pub fn maybe_leave(&mut self, now: Now) {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader && raft.lead_transferee.is_none();
        if !leads || self.members.votes(raft.id) {
            return;
        }
        let index = self.members.index;
        let mut unaware = BTreeSet::new();
        for voter in self.members.set.voters() {
            let progress = raft.prs().get(raft_id(voter.node_id));
            if progress.is_none_or(|progress| progress.committed_index < index) {
                unaware.insert(voter.node_id);
            }
        }
        self.resign(&unaware, now);
    }

    /// Marks the entry just appended as a configuration change. Proposing it with that type would
    /// make `raft` parse it in its own encoding.
    pub(super) fn mark_conf_change(&mut self) {
        let raft = &mut self.raw.raft;
        raft.pending_conf_index = raft.raft_log.last_index();
        if let Some(entry) = raft.r.raft_log.unstable.entries.last_mut() {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
        }
    }

    /// Applies voter changes among newly committed entries and returns whether there were any.
    pub(super) fn apply_voter_changes(
        &mut self,
        newly_committed: &[Committed],
    ) -> Result<bool, QuorumError> {
        let mut has_changed = false;
        for committed in newly_committed {
            let Committed::Entry(entry) = committed else { continue };
            if !changes_voters(&entry.data) {
                continue;
            }
            let records = decode_batch(&entry.data).map_err(|error| {
                QuorumError::Diverged(format!(
                    "invalid voters record at offset {}: {error}",
                    entry.index
                ))
            })?;
            if let Some(set) = VoterSet::from_records(&records) {
                has_changed |= self.adopt(set, entry.index)?;
            }
        }
        if has_changed {
            self.persist_commit_index()?;
        }
        Ok(has_changed)
    }

    /// Persists the commit index, normally written only with a vote, so that a restarted member
    /// does not need votes from removed nodes.
    fn persist_commit_index(&mut self) -> Result<(), QuorumError> {
        let index = self.members.index;
        let storage = &mut self.raw.raft.mut_store().inner;
        let stored = storage.hard_state();
        if stored.commit < index {
            storage.set_hard_state(HardState { commit: index, ..stored })?;
        }
        Ok(())
    }

    /// Activates `set` as of `index`, unless a newer set is known.
    pub(super) fn adopt(&mut self, set: VoterSet, index: u64) -> Result<bool, QuorumError> {
        if index <= self.members.index || set.voters().next().is_none() {
            return Ok(false);
        }
        let target = self.members.conf_state(&set);
        let current = self.raw.raft.prs().conf().to_conf_state();
        for change in steps(&current, &target) {
            let mut step = ConfChangeV2::default();
            step.set_changes(vec![change].into());
            self.raw.apply_conf_change(&step)?;
        }
        (self.members.set, self.members.index) = (set, index);
        Ok(true)
    }

    /// Queues a notice for a non-voter that requests votes.
    pub(super) fn note_non_voter(&mut self, message: &Message, directory_id: Uuid) {
        let members = &self.members;
        let is_member = members.votes(message.from) && members.admits(message.from, directory_id);
        if is_vote_request(message) && !members.set.is_empty() && !is_member {
            self.non_voters_to_notify.insert(message.from);
        }
    }

    /// Sends the current voter set to non-voters that requested votes.
    pub(super) fn notify_non_voters(&mut self, send: &mut dyn FnMut(NodeId, Bytes)) {
        for to in std::mem::take(&mut self.non_voters_to_notify) {
            if let Some(node) = node_id(to) {
                send(node, codec::encode_not_a_voter(&self.members, to, self.raw.raft.term));
            }
        }
    }

    /// Handles a notice that this node is not a voter. The commit index is unchanged.
    pub(super) fn on_not_a_voter(
        &mut self,
        set: VoterSet,
        index: u64,
        now: Now,
    ) -> Result<(), QuorumError> {
        let me = self.config.node_id;
        let votes = set.get(me).is_some_and(|member| !member.is_observer);
        if votes && set.admits(me, self.config.directory_id) {
            return Ok(());
        }
        if self.raw.raft.state != StateRole::Leader && self.adopt(set, index)? {
            tracing::warn!(offset = index, "this controller is no longer a voter");
            self.has_new_voters = true;
            // Abort any campaign in progress.
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, 0);
            self.after_input(now);
        }
        Ok(())
    }
}

/// The single-node changes from one configuration to another, additions first.
fn steps(current: &ConfState, target: &ConfState) -> Vec<ConfChangeSingle> {
    let change = |id: u64, kind: ConfChangeType| {
        let mut change = ConfChangeSingle { node_id: id, ..Default::default() };
        change.set_change_type(kind);
        change
    };
    let is_in = |state: &ConfState, id: &u64| {
        state.get_voters().contains(id) || state.get_learners().contains(id)
    };
    let voters = target.get_voters().iter().filter(|id| !current.get_voters().contains(id));
    let observers = target.get_learners().iter().filter(|id| !current.get_learners().contains(id));
    let before = current.get_voters().iter().chain(current.get_learners());
    voters
        .map(|id| change(*id, ConfChangeType::AddNode))
        .chain(observers.map(|id| change(*id, ConfChangeType::AddLearnerNode)))
        .chain(
            before
                .filter(|id| !is_in(target, id))
                .map(|id| change(*id, ConfChangeType::RemoveNode)),
        )
        .collect()
}
