//! Explains why a member is not following the quorum, for its log and for health checks.

use protocol::types::{NodeId, Uuid};
use raft::StateRole;
use raft::eraftpb::Message;
use replication::time::Now;

use super::QuorumNode;
use super::inbound::is_from_leader;
use super::recovery::Standing;
use crate::control_proto::RaftSender;
use crate::quorum::{QuorumStorage, node_ids};

/// What a member is waiting for. Voters are listed by node id.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuorumWait {
    /// Its log is empty, and these voters have not said whether theirs is.
    Formation(Vec<i32>),
    /// It may have lost its log, and needs to hear from more of these voters.
    Recovery(Vec<i32>),
    /// It has yet to replicate up to this offset.
    CatchUp(u64),
    /// These voters have no leader that it can reach.
    Leader(Vec<i32>),
    /// The quorum knows this node id with a directory id other than this one (Q06).
    Replacement(NodeId, Uuid),
    /// It is not a member of the dynamic quorum. This is the only wait that is not a fault.
    Membership,
    /// Every voter's log is empty, and this one, the lowest, has yet to hear from all the others.
    FirstLeader(i32),
}

impl std::fmt::Display for QuorumWait {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Formation(voters) => write!(
                f,
                "waiting for voters {voters:?} to form a new cluster or to provide the metadata log. \
                 Start them, with an empty directory if their data is lost"
            ),
            Self::FirstLeader(voter) => write!(
                f,
                "waiting for voter {voter} to reach the other voters and lead the new cluster"
            ),
            Self::Recovery(voters) => write!(
                f,
                "waiting for voters {voters:?}: the local metadata log was empty or incomplete, and \
                 they may hold committed entries that the other voters lack. Start them, with an \
                 empty directory if their data is lost"
            ),
            Self::CatchUp(offset) => {
                write!(f, "waiting to replicate the metadata log up to offset {offset}")
            }
            Self::Leader(voters) => write!(
                f,
                "waiting for a quorum leader; a majority of voters {voters:?} must be running and \
                 reachable"
            ),
            Self::Replacement(node, directory) => write!(
                f,
                "waiting to rejoin the quorum, which knows node {node} by a directory id other than \
                 {directory}; run kafka-metadata-quorum.sh remove-controller with the old id, then \
                 add-controller"
            ),
            Self::Membership => write!(
                f,
                "waiting to be added to the quorum with kafka-metadata-quorum.sh add-controller"
            ),
        }
    }
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// What this member is waiting for, or `None` if it leads or follows a leader.
    pub fn waiting_for(&self, now: Now) -> Option<QuorumWait> {
        let (me, directory_id) = (self.config.node_id, self.config.directory_id);
        let has_leader = self.has_live_leader();
        if !has_leader && (self.is_replaced || !self.members.set.admits(me, directory_id)) {
            return Some(QuorumWait::Replacement(me, directory_id));
        }
        if !has_leader && !self.members.is_local_voter() {
            return Some(QuorumWait::Membership);
        }
        let mut peers = self.members.peers();
        match (&self.standing, self.floor()) {
            (Standing::Recovering(recovery), None) if !peers.is_empty() => {
                peers.retain(|peer| !recovery.reports.contains_key(peer));
                return Some(QuorumWait::Recovery(node_ids(peers)));
            }
            (_, Some((_, offset))) if has_leader => return Some(QuorumWait::CatchUp(offset)),
            (Standing::Blank, _) if !peers.is_empty() => return self.formation_wait(now),
            _ => {}
        }
        let leads = self.raw.raft.state == StateRole::Leader;
        if !has_leader || leads && !self.has_lease(now) {
            peers.push(self.members.me);
            peers.sort_unstable();
            return Some(QuorumWait::Leader(node_ids(peers)));
        }
        let (offset, since) = self.leader_log_end?;
        let is_stalled = now.monotonic.since(since) >= self.config.fetch_timeout;
        (!leads && is_stalled && self.position().1 < offset).then_some(QuorumWait::CatchUp(offset))
    }

    /// Whether this member leads, or has heard from a leader within the fetch timeout.
    pub(super) fn has_live_leader(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            || raft.leader_id != 0 && raft.election_elapsed < self.config.lease_ticks()
    }

    /// Keeps the oldest unreached log end of the leader. Heartbeats alone do not show that a member
    /// is replicating.
    pub(super) fn note_leader_log_end(
        &mut self,
        message: &Message,
        sender: Option<&RaftSender>,
        now: Now,
    ) {
        if !is_from_leader(message) || message.term < self.term() {
            return;
        }
        self.is_replaced = false;
        let (end, own) = (sender.map_or(0, |sender| sender.last_index), self.position().1);
        if self.leader_log_end.is_none_or(|(known, _)| known <= own || known > end) {
            self.leader_log_end = Some((end, now.monotonic));
        }
    }
}
