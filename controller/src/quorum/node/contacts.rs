//! The leader's tracking of its peers, for the leader lease (Q03), leadership transfer (Q02) and
//! DescribeQuorum.

use std::collections::BTreeSet;

use protocol::types::{NodeId, Uuid};
use raft::StateRole;
use replication::time::{Instant, Now};

use super::QuorumNode;
use crate::quorum::{QuorumStorage, node_id, raft_id};

/// The leader's view of one member's replication progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterProgress {
    /// The member's node id.
    pub node_id: NodeId,
    /// Its metadata log directory id, or zero if not tracked.
    pub directory_id: Uuid,
    /// Whether it is a non-voting learner.
    pub is_observer: bool,
    /// The last offset known to be in its log; -1 when not known.
    pub last: i64,
    /// Wall-clock time of its last message, or -1.
    pub last_contact_ms: i64,
    /// Wall-clock time when it was last caught up, or -1.
    pub last_caught_up_ms: i64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Contact {
    pub(super) directory_id: Uuid,
    at: Instant,
    at_ms: i64,
    caught_up_ms: i64,
}

impl<S: QuorumStorage> QuorumNode<S> {
    pub(super) fn note_contact(&mut self, from: u64, directory_id: Uuid, now: Now) {
        let last_index = self.raw.raft.raft_log.last_index();
        let matched = self.raw.raft.prs().get(from).map_or(0, |progress| progress.matched);
        let before = self.contacts.get(&from).map_or(-1, |contact| contact.caught_up_ms);
        let caught_up_ms = if matched == last_index { now.wall_clock_ms } else { before };
        let (at, at_ms) = (now.monotonic, now.wall_clock_ms);
        let contact = Contact { directory_id, at, at_ms, caught_up_ms };
        self.contacts.insert(from, contact);
    }

    /// Whether this leader had contact with a majority within the fetch timeout (Q03). If so, no
    /// other leader can have been elected unless voters restarted. A sole voter always holds the
    /// lease.
    pub fn has_lease(&self, now: Now) -> bool {
        if self.raw.raft.state != StateRole::Leader {
            return false;
        }
        let fresh = |at: Instant| now.monotonic.since(at) < self.config.fetch_timeout;
        let received = self
            .contacts
            .iter()
            .filter(|(id, contact)| fresh(contact.at) && self.members.votes(**id));
        let received = received.count() + usize::from(self.members.votes(self.raw.raft.id));
        fresh(self.leader_since) || received >= self.members.majority()
    }

    /// On the leader, transfers leadership to the most up-to-date responsive voter not in
    /// `excluded`. Proposals are rejected until the transfer completes or one fetch timeout passes.
    pub fn resign(&mut self, excluded: &BTreeSet<NodeId>, now: Now) -> Option<NodeId> {
        if self.raw.raft.state != StateRole::Leader {
            return None;
        }
        let fresh = |contact: &Contact| now.monotonic.since(contact.at) < self.config.fetch_timeout;
        let progress = self.raw.raft.prs();
        let successor = self
            .contacts
            .iter()
            .filter(|(id, contact)| {
                let is_lost = node_id(**id).is_none_or(|id| excluded.contains(&id));
                fresh(contact) && self.members.votes(**id) && !is_lost
            })
            .map(|(id, _)| (progress.get(*id).map_or(0, |progress| progress.matched), *id))
            .max_by_key(|(matched, id)| (*matched, std::cmp::Reverse(*id)))?
            .1;
        self.raw.transfer_leader(successor);
        self.after_input(now);
        node_id(successor)
    }

    /// Each member's progress, ordered by id. Only the leader knows the progress of its peers.
    pub fn voters(&self, now: Now) -> Vec<VoterProgress> {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader;
        let describe = |voter: &NodeId| {
            let id = raft_id(*voter);
            if id == raft.id {
                let last = raft.raft_log.last_index() as i64;
                let ms = now.wall_clock_ms;
                return VoterProgress {
                    node_id: *voter,
                    directory_id: self.members.directory_of(id),
                    is_observer: !self.members.votes(id),
                    last,
                    last_contact_ms: ms,
                    last_caught_up_ms: ms,
                };
            }
            let contact = self.contacts.get(&id).filter(|_| leads);
            let matched = raft.prs().get(id).map(|progress| progress.matched as i64);
            VoterProgress {
                node_id: *voter,
                directory_id: self.members.directory_of(id),
                is_observer: !self.members.votes(id),
                last: matched.filter(|_| contact.is_some()).unwrap_or(-1),
                last_contact_ms: contact.map_or(-1, |contact| contact.at_ms),
                last_caught_up_ms: contact.map_or(-1, |contact| contact.caught_up_ms),
            }
        };
        if self.members.set.is_empty() {
            return self.config.voters.iter().map(describe).collect();
        }
        self.members.set.members().map(|member| describe(&member.node_id)).collect()
    }
}
