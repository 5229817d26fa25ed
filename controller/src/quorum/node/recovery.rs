//! Recovery of a voter that lost its log (Q08).
//!
//! Raft assumes that a voter remembers its votes and the entries it acknowledged. A voter with empty
//! storage cannot tell whether it ever had any. So when it learns that another member has a log, it
//! stops participating and polls the other voters, until the responders overlap every majority
//! that it can have been part of. It then adopts their highest epoch, without a vote in it, and
//! takes their most recent log position as its *floor*. It replicates again, but votes only for a
//! candidate at or above the floor, and does not campaign until its own log has reached it.
//!
//! A voter whose storage reports that it may have lost entries recovers in the same way, and keeps its log.
//!
//! A poll is a pre-vote request for epoch 1 and an empty log, which every member with a log rejects.
//! A release that does not know polls therefore still responds, though without its log position.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::types::NodeId;
use raft::eraftpb::{Message, MessageType};
use replication::time::{Instant, Now};

use super::QuorumNode;
use super::inbound::{is_from_leader, is_vote_request};
use crate::control_proto::RaftSender;
use crate::quorum::stored_vote::StoredVote;
use crate::quorum::{HardState, QuorumError, QuorumStorage, codec};

/// The epoch and offset of a log's last entry. Tuples order as Raft compares logs.
type Position = (u64, u64);

/// Whether a member's storage can be trusted to hold everything it promised.
#[derive(Debug)]
pub(super) enum Standing {
    /// It can.
    Intact,
    /// The storage is empty, and no member is known to have a log.
    Blank,
    /// The member may have lost votes and entries.
    Recovering(Recovery),
}

impl Standing {
    pub(super) fn at_startup(vote: StoredVote, last_index: u64, poll_id: u64) -> Self {
        if vote.is_recovering {
            Standing::Recovering(Recovery::new(poll_id))
        } else if last_index == 0 && vote.candidate == 0 {
            Standing::Blank
        } else {
            Standing::Intact
        }
    }
}

/// The progress of a recovery.
#[derive(Debug)]
pub(super) struct Recovery {
    /// Echoed by responses, so that one from before the loss is not mistaken for current.
    poll_id: u64,
    next_poll: Instant,
    /// Each peer's latest response.
    pub(super) reports: BTreeMap<u64, Report>,
    /// Whether the leader of a dynamic quorum has addressed this member. That settles the floor:
    /// directory ids already keep a replaced disk from counting as the old voter (Q06).
    has_dynamic_leader: bool,
}

impl Recovery {
    fn new(poll_id: u64) -> Self {
        let reports = BTreeMap::new();
        Self { poll_id, next_poll: Instant::ZERO, reports, has_dynamic_leader: false }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    position: Position,
    is_recovering: bool,
}

impl Report {
    fn of(message: &Message, sender: Option<&RaftSender>) -> Self {
        match sender {
            Some(sender) => Self {
                position: (sender.last_term, sender.last_index),
                is_recovering: sender.is_recovering,
            },
            None => Self { position: (message.commit_term, message.commit), is_recovering: false },
        }
    }
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// Whether this member may lack votes or entries that it once acknowledged.
    pub fn is_recovering(&self) -> bool {
        matches!(self.standing, Standing::Recovering(_))
    }

    /// The end of the durable log.
    pub(super) fn position(&self) -> Position {
        let index = self.storage().last_index();
        (self.storage().term(index).unwrap_or(0), index)
    }

    /// The position that covers everything this member can have acknowledged, once it is known.
    pub(super) fn floor(&self) -> Option<Position> {
        let Standing::Recovering(recovery) = &self.standing else { return None };
        let peers = self.members.peers();
        let reports = || peers.iter().filter_map(|peer| recovery.reports.get(peer));
        let intact = reports().filter(|report| !report.is_recovering).count();
        let best = recovery.reports.values().map(|report| report.position).max()?;
        // If too many voters are recovering, the best surviving log is all that there is, unless an
        // operator can still restore a better one.
        let have_all_reported = !peers.is_empty() && reports().count() == peers.len();
        let is_known = recovery.has_dynamic_leader
            || intact + self.members.majority() > peers.len() + 1
            || have_all_reported && best.1 >= self.storage().set_aside_index();
        is_known.then_some(best)
    }

    /// Begins a recovery if the storage may have lost entries. A sole voter has nobody to recover from.
    pub(super) fn recover_if_in_doubt(&mut self, now: Now) -> Result<(), QuorumError> {
        let is_alone = self.members.is_local_voter() && self.members.peers().is_empty();
        if self.storage().may_have_lost_entries() && !is_alone {
            let node = self.config.node_id;
            tracing::warn!(%node, "the metadata log may have lost entries; polling the other voters");
            self.begin_recovery(now);
            self.persist_standing()?;
        }
        Ok(())
    }

    pub(super) fn begin_recovery(&mut self, now: Now) {
        if !self.is_recovering() {
            self.standing = Standing::Recovering(Recovery::new(self.config.draw_id(now)));
            let term = self.term();
            self.raw.raft.become_follower(term, 0);
        }
    }

    /// Applies the recovery rules to a message, and returns whether `raft` may see it.
    pub(super) fn screen_for_recovery(
        &mut self,
        message: &Message,
        sender: Option<&RaftSender>,
        now: Now,
    ) -> bool {
        let peer_has_log = is_from_leader(message)
            || sender.map_or(message.index.max(message.commit), |sender| sender.last_index) > 0;
        if matches!(self.standing, Standing::Blank) && peer_has_log {
            let (node, peer) = (self.config.node_id, codec::name(message.from));
            tracing::info!(%node, "the metadata log is empty but {peer} has one; recovering it");
            self.begin_recovery(now);
        }
        let poll_id = sender.map_or(0, |sender| sender.poll_id);
        if poll_id != 0 && is_vote_request(message) {
            self.polls.insert(message.from, poll_id);
            return false;
        }
        let had_floor = self.floor().is_some();
        let (may_change, term) = (self.members.may_change(), self.term());
        let Standing::Recovering(recovery) = &mut self.standing else { return poll_id == 0 };
        let is_report = match sender {
            Some(_) => poll_id == recovery.poll_id,
            None => message.get_msg_type() == MessageType::MsgRequestPreVoteResponse,
        };
        let is_decisive =
            !had_floor && may_change && is_from_leader(message) && message.term >= term;
        if is_report || is_decisive {
            recovery.reports.insert(message.from, Report::of(message, sender));
            recovery.has_dynamic_leader |= is_decisive;
            if !had_floor {
                self.abstain_through(message.term);
            }
        }
        match self.floor() {
            Some(floor) if is_vote_request(message) => (message.log_term, message.index) >= floor,
            Some(_) => is_from_leader(message),
            None => false,
        }
    }

    /// Gives up the vote in every epoch up to `term`, where it may have been cast already.
    fn abstain_through(&mut self, term: u64) {
        let raft = &mut self.raw.raft;
        if term > raft.term {
            raft.become_follower(term, 0);
        }
        if raft.vote == 0 {
            raft.vote = raft.id;
        }
    }

    /// Ends a recovery whose floor is durable, and sends polls and responses to polls. The log and
    /// the epoch must have been persisted.
    pub(super) fn advance_recovery(
        &mut self,
        now: Now,
        send: &mut dyn FnMut(NodeId, Bytes),
    ) -> Result<(), QuorumError> {
        let floor = self.floor();
        if floor.is_some_and(|floor| self.position() >= floor) {
            let (node, offset) = (self.config.node_id, self.position().1);
            tracing::info!(%node, offset, "recovered the metadata log");
            self.standing = Standing::Intact;
            self.persist_standing()?;
        }
        let mut outgoing = Vec::new();
        for (to, poll_id) in std::mem::take(&mut self.polls) {
            outgoing.push((
                MessageType::MsgRequestPreVoteResponse,
                to,
                self.term().max(1),
                poll_id,
            ));
        }
        // Without a leader the floor may be out of reach, if its holder has since lost its log too.
        let needs_reports = floor.is_none() || !self.has_live_leader();
        if let Standing::Recovering(recovery) = &mut self.standing
            && needs_reports
            && now.monotonic >= recovery.next_poll
        {
            recovery.next_poll = now.monotonic + self.config.tick_interval();
            let poll = |to| (MessageType::MsgRequestPreVote, to, 1, recovery.poll_id);
            outgoing.extend(self.members.peers().into_iter().map(poll));
        }
        for (msg_type, to, term, poll_id) in outgoing {
            let reject = msg_type == MessageType::MsgRequestPreVoteResponse;
            let from = self.members.me;
            let message = Message { msg_type, from, to, term, reject, ..Default::default() };
            let sender = RaftSender { poll_id, ..self.sender() };
            if let Some((to, bytes)) = codec::encode(message, &self.members, sender) {
                send(to, bytes);
            }
        }
        Ok(())
    }

    /// The value of [`HardState::vote`] for a vote for `candidate`.
    pub(super) fn stored_vote(&self, candidate: u64) -> u64 {
        StoredVote { candidate, log_id: self.log_id, is_recovering: self.is_recovering() }.encode()
    }

    /// Persists the standing and the log id if they have changed.
    fn persist_standing(&mut self) -> Result<(), QuorumError> {
        let stored = self.storage().hard_state();
        let vote = self.stored_vote(StoredVote::decode(stored.vote).candidate);
        if vote != stored.vote {
            self.raw.raft.mut_store().inner.set_hard_state(HardState { vote, ..stored })?;
        }
        Ok(())
    }
}
