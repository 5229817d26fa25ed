//! The first election of a cluster (Q08).
//!
//! A majority of empty voters is either a new cluster or one that lost most of its disks. A
//! candidate with an empty log therefore holds back its pre-votes until every voter has granted
//! one, which shows that none has a log. No timeout ends that wait, because a silent voter may have
//! the only copy of the metadata.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use replication::time::{Instant, Now};

use super::{QuorumNode, QuorumWait};
use crate::quorum::stored_vote::MAX_LOG_ID;
use crate::quorum::{QuorumConfig, QuorumStorage, node_ids};

/// The pre-votes that a candidate with an empty log has received.
#[derive(Debug, Default)]
pub(super) struct Formation {
    /// Each peer's latest grant and its arrival time.
    pub(super) grants: BTreeMap<u64, (Message, Instant)>,
}

impl Formation {
    /// Whether a grant that arrived at `received` still shows that its sender is there. Campaigns
    /// are at most two election timeouts apart, so a live peer renews its grant.
    fn is_current(received: Instant, config: &QuorumConfig, now: Instant) -> bool {
        now.since(received) < config.election_timeout * 3
    }
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// Whether `message` is a pre-vote for this member's empty log.
    pub(super) fn is_formation_grant(&self, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgRequestPreVoteResponse
            && !message.reject
            && self.raw.raft.state == StateRole::PreCandidate
            && self.raw.raft.raft_log.last_index() == 0
    }

    /// What keeps this member from forming the cluster, if it has peers.
    pub(super) fn formation_wait(&self, now: Now) -> Option<QuorumWait> {
        let has_granted = |peer: &u64| {
            let grant = self.formation.grants.get(peer);
            grant.is_some_and(|(_, at)| Formation::is_current(*at, &self.config, now.monotonic))
        };
        let (granted, absent): (Vec<u64>, Vec<u64>) =
            self.members.peers().into_iter().partition(has_granted);
        if absent.is_empty() {
            node_ids(granted).into_iter().min().map(QuorumWait::FirstLeader)
        } else {
            Some(QuorumWait::Formation(node_ids(absent)))
        }
    }

    /// Holds back a grant. Returns all of them once the cluster may be formed.
    pub(super) fn on_formation_grant(&mut self, grant: Message, now: Now) -> Vec<Message> {
        let (formation, at) = (&mut self.formation, now.monotonic);
        formation.grants.retain(|_, (_, since)| Formation::is_current(*since, &self.config, at));
        formation.grants.insert(grant.from, (grant, at));
        let peers = self.members.peers();
        let have_all_granted = peers.iter().all(|peer| formation.grants.contains_key(peer));
        // The lowest voter leads first, whichever order the nodes started in.
        let is_lowest = peers.iter().all(|peer| *peer > self.raw.raft.id);
        if !have_all_granted || !is_lowest {
            return Vec::new();
        }
        // If a disk of an earlier cluster returns, the id keeps its log from being overwritten.
        self.log_id = (self.config.draw_id(now) >> 32) as u32 % MAX_LOG_ID + 1;
        std::mem::take(&mut self.formation).grants.into_values().map(|(grant, _)| grant).collect()
    }
}
