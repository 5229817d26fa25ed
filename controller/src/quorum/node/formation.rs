//! The first election of a cluster (Q08).
//!
//! A majority of empty voters is either a new cluster or one that lost most of its disks. A
//! candidate with an empty log therefore holds back its pre-votes until every voter has granted
//! one, which shows that none has a log. If some stay silent it proceeds after a grace period, with
//! a new log id that makes an absent voter refuse to overwrite its own log.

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
    /// Since when the grants have made a majority.
    majority_since: Option<Instant>,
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
        if formation.grants.len() + 1 < self.members.majority() {
            formation.majority_since = None;
        }
        formation.grants.insert(grant.from, (grant, at));
        if formation.grants.len() + 1 < self.members.majority() {
            return Vec::new();
        }
        let waited = at.since(*formation.majority_since.get_or_insert(at));
        let mut absent = self.members.peers();
        absent.retain(|peer| !formation.grants.contains_key(peer));
        let is_overdue = waited >= self.config.formation_grace();
        // The lowest voter leads first, whichever order the nodes started in.
        let is_lowest = formation.grants.keys().all(|peer| *peer > self.raw.raft.id);
        if absent.is_empty() && (is_lowest || is_overdue) {
            self.log_id = 0;
        } else if is_overdue {
            let (node, absent) = (self.config.node_id, node_ids(absent));
            tracing::warn!(%node, "forming a new cluster without voters {absent:?}, which do not respond");
            self.log_id = (self.config.draw_id(now) >> 32) as u32 % MAX_LOG_ID + 1;
        } else {
            return Vec::new();
        }
        std::mem::take(&mut self.formation).grants.into_values().map(|(grant, _)| grant).collect()
    }
}
