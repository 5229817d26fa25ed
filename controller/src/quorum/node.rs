//! One quorum member: `raft::RawNode` with its timers, storage and message validation.
//!
//! This wrapper schedules elections (quickly after startup, then on the normal timeout, with
//! pre-vote: Q04), tracks the leader lease (Q03) and filters messages that are unsafe to pass to
//! `raft` (`inbound.rs`). [`QuorumNode::drain`] processes all ready work in a fixed order.

mod contacts;
mod divergence;
mod formation;
mod inbound;
mod log;
mod membership;
mod recovery;
mod slow_disk;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::types::NodeId;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole};
use replication::time::{Instant, Now};

use super::members::Members;
use super::storage::{RaftStorage, from_raft_entry};
use super::stored_vote::StoredVote;
use super::{
    HardState, LogEntry, QuorumConfig, QuorumError, QuorumSnapshot, QuorumStorage, codec, node_id,
    raft_id,
};
use crate::records;
use crate::voters::VoterSet;

use contacts::Contact;
pub use contacts::VoterProgress;
use formation::Formation;
pub use membership::CatchUp;
use recovery::Standing;
pub use waiting::QuorumWait;

/// Maximum proposal size. The caller must split anything larger.
pub(crate) const MAX_PROPOSAL_BYTES: usize = 16 * 1024 * 1024;
/// Maximum missed ticks to replay. After a pause, the node must process its queued messages before
/// concluding that the leader is gone.
const MAX_CATCH_UP_TICKS: u128 = 2;
/// Maximum unacknowledged append messages per peer.
const MAX_INFLIGHT_APPENDS: usize = 64;

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRole {
    /// Follows a leader, or waits for one.
    Follower,
    /// Collects pre-votes (KIP-996), without persisting anything.
    Prospective,
    /// Collects votes in a new epoch.
    Candidate,
    /// Leads the current epoch.
    Leader,
}

/// A member's role and log position. Compare two values to detect a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    /// This member's role.
    pub role: QuorumRole,
    /// The node's current quorum epoch.
    pub epoch: i32,
    /// The leader of that epoch, if known.
    pub leader: Option<NodeId>,
    /// The last committed offset; 0 for none.
    pub committed: u64,
    /// The last offset in its log; 0 for none.
    pub last: u64,
    /// Whether this is the leader and an entry of its own epoch has committed. Only then does it
    /// know the complete committed state (Q01).
    pub is_settled_leader: bool,
}

/// A newly committed item. Items are returned in log order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committed {
    /// The next entry.
    Entry(LogEntry),
    /// A snapshot from the leader that replaces all earlier state.
    Snapshot(QuorumSnapshot),
}

/// The result of one [`QuorumNode::drain`].
#[derive(Debug, Default)]
pub struct QuorumUpdate {
    /// Newly committed items, each returned once per [`QuorumNode`] instance.
    pub committed: Vec<Committed>,
    /// Whether the voter set changed. If so, drain again: messages to new members are withheld
    /// until the host has their addresses.
    pub has_new_voters: bool,
}

/// A rejected proposal. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader, or is transferring leadership.
    #[error("not the leader of the metadata quorum")]
    NotLeader,
    /// Voters change one at a time, and only after the leader has committed in its own epoch (Q06).
    #[error("another voter change may be in progress")]
    ChangePending,
    /// The proposal exceeds the maximum entry size.
    #[error("a proposal of {0} bytes exceeds the entry size limit")]
    TooLarge(usize),
}

/// One quorum member. Every input must eventually be followed by [`QuorumNode::drain`].
pub struct QuorumNode<S: QuorumStorage> {
    raw: RawNode<RaftStorage<S>>,
    config: QuorumConfig,
    members: Members,
    has_new_voters: bool,
    /// Non-voters that requested votes.
    non_voters_to_notify: BTreeSet<u64>,
    last_tick: Instant,
    /// Time of the next startup campaign and the attempts so far. `None` once a leader is known.
    startup: Option<(Instant, u32)>,
    /// When the current campaign times out.
    campaign_deadline: Option<Instant>,
    /// Term and role after the previous input.
    seen: (u64, StateRole),
    /// Campaigns in the current epoch; an input to timeout randomization.
    round: u64,
    leader_since: Instant,
    contacts: BTreeMap<u64, Contact>,
    /// Send time of the snapshot in flight to each peer.
    snapshots_sent: BTreeMap<u64, Instant>,
    standing: Standing,
    formation: Formation,
    /// The ids of recovering peers' polls that await a response.
    polls: BTreeMap<u64, u64>,
    /// Drawn by the first leader of several voters. Zero if a sole voter or an earlier release began the log.
    log_id: u32,
    /// Whether the log's contents prove that an entry has committed.
    has_proven_commit: bool,
    /// Whether the last leader to make contact expected another directory id.
    is_replaced: bool,
    /// A log end that the leader reported, and when.
    leader_log_end: Option<(u64, Instant)>,
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// Restores a member from `storage`.
    ///
    /// # Errors
    /// [`QuorumError::Config`] for invalid voters, or [`QuorumError::Corrupt`] if the stored commit
    /// index is beyond the log end.
    pub fn new(config: QuorumConfig, storage: S, now: Now) -> Result<Self, QuorumError> {
        let config = config.checked()?;
        let last_index = storage.last_index();
        let stored = storage.hard_state();
        if stored.commit > last_index {
            return Err(QuorumError::Corrupt {
                path: "quorum storage".to_owned(),
                reason: format!(
                    "commit index is {} but the log ends at {last_index}",
                    stored.commit
                ),
            });
        }
        let applied = storage.snapshot_position().0;
        let named = match storage.snapshot()? {
            Some(snapshot) => voters_of(&snapshot)?,
            None => VoterSet::default(),
        };
        let members = Members::new(&config, named, applied);
        let raft_config = raft::Config {
            id: raft_id(config.node_id),
            election_tick: config.lease_ticks(),
            heartbeat_tick: config.heartbeat_ticks(),
            applied,
            max_size_per_msg: config.max_message_bytes,
            max_inflight_msgs: MAX_INFLIGHT_APPENDS,
            check_quorum: true,
            pre_vote: true,
            min_election_tick: config.lease_ticks(),
            max_election_tick: config.max_election_ticks(),
            ..Default::default()
        };
        let logger = slog::Logger::root(WarningsToTracing, slog::o!());
        let conf_state = members.conf_state(&members.set);
        let committed = membership::committed_by_changes(&storage)?;
        let storage = RaftStorage { inner: storage, conf_state, committed };
        let raw = RawNode::new(&raft_config, storage, &logger)?;
        let first_try = now.monotonic + config.startup_delay(last_index == 0);
        let seen = (raw.raft.term, raw.raft.state);
        let vote = StoredVote::decode(stored.vote);
        let standing = Standing::at_startup(vote, last_index, config.draw_id(now));
        let mut node = Self {
            raw,
            config,
            members,
            has_new_voters: false,
            non_voters_to_notify: BTreeSet::new(),
            last_tick: now.monotonic,
            startup: Some((first_try, 0)),
            campaign_deadline: None,
            seen,
            round: 0,
            leader_since: now.monotonic,
            contacts: BTreeMap::new(),
            snapshots_sent: BTreeMap::new(),
            standing,
            formation: Formation::default(),
            polls: BTreeMap::new(),
            log_id: vote.log_id,
            has_proven_commit: false,
            is_replaced: false,
            leader_log_end: None,
        };
        node.recover_if_in_doubt(now)?;
        node.after_input(now);
        Ok(node)
    }

    /// Runs timers. Call at [`QuorumNode::next_wakeup`]; extra calls are harmless.
    pub fn tick(&mut self, now: Now) {
        let interval = self.config.tick_interval();
        let due = now.monotonic.since(self.last_tick).as_micros() / interval.as_micros().max(1);
        if due > MAX_CATCH_UP_TICKS {
            self.last_tick = now.monotonic;
        } else {
            self.last_tick = self.last_tick + interval * due as u32;
        }
        let ticks = due.min(MAX_CATCH_UP_TICKS);
        if self.may_campaign() || self.raw.raft.state == StateRole::Leader {
            for _ in 0..ticks {
                self.raw.tick();
                self.after_input(now);
            }
        } else {
            // This member cannot campaign, but its vote may count: a non-voter can have been promoted
            // without knowing. So it must still expire a silent leader's lease.
            self.raw.raft.election_elapsed += ticks as usize;
        }
        self.maybe_campaign(now);
        self.expire_snapshot_transfers(now);
    }

    /// When [`QuorumNode::tick`] is due next.
    pub fn next_wakeup(&self) -> Instant {
        let tick = self.last_tick + self.config.tick_interval();
        let early = self.startup.map(|(at, _)| at).filter(|_| self.may_campaign_early());
        early.into_iter().chain(self.campaign_deadline).fold(tick, Instant::min)
    }

    /// Appends non-empty `data` on the leader and returns its offset. The proposal is committed
    /// when [`QuorumNode::drain`] returns that entry with the current epoch. A different entry at
    /// that offset means it was lost; a snapshot covering the offset leaves it unconfirmed.
    pub fn propose(&mut self, data: Bytes, now: Now) -> Result<u64, ProposeError> {
        assert!(!data.is_empty(), "empty entries are reserved for new leaders");
        if data.len() > MAX_PROPOSAL_BYTES {
            return Err(ProposeError::TooLarge(data.len()));
        }
        if !self.can_propose() {
            return Err(ProposeError::NotLeader);
        }
        let changes_voters = records::changes_voters(&data);
        let raft = &self.raw.raft;
        if changes_voters && (raft.has_pending_conf() || !raft.commit_to_current_term()) {
            return Err(ProposeError::ChangePending);
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw.raft.id;
        let entry = Entry { data, ..Default::default() };
        message.set_entries(vec![entry].into());
        self.raw.raft.step(message).map_err(|_| ProposeError::NotLeader)?;
        if changes_voters {
            self.mark_conf_change();
        }
        self.after_input(now);
        Ok(self.raw.raft.raft_log.last_index())
    }

    /// Whether this member currently accepts proposals.
    pub fn can_propose(&self) -> bool {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader && raft.lead_transferee.is_none();
        leads && self.members.votes(raft.id)
    }

    /// Sends the leader's messages, persists the vote and entries, sends the remaining messages,
    /// and returns newly committed items.
    ///
    /// # Errors
    /// All errors are fatal, because storage may be behind the in-memory state. No message that
    /// depends on the failed write has been sent.
    pub fn drain(
        &mut self,
        now: Now,
        send: &mut dyn FnMut(NodeId, Bytes),
    ) -> Result<QuorumUpdate, QuorumError> {
        let has_new_voters = std::mem::take(&mut self.has_new_voters);
        let mut update = QuorumUpdate { has_new_voters, ..Default::default() };
        self.notify_non_voters(send);
        while !update.has_new_voters && self.raw.has_ready() {
            let before = update.committed.len();
            let mut ready = self.raw.ready();
            self.send(ready.take_messages(), now, send);
            self.persist(&ready, &mut update)?;
            extend(&mut update, ready.take_committed_entries());
            self.send(ready.take_persisted_messages(), now, send);
            let mut light = self.raw.advance(ready);
            self.send(light.take_messages(), now, send);
            extend(&mut update, light.take_committed_entries());
            self.raw.advance_apply();
            update.has_new_voters |= self.apply_voter_changes(&update.committed[before..])?;
        }
        if !self.raw.has_ready() {
            self.advance_recovery(now, send)?;
        }
        self.after_input(now);
        Ok(update)
    }

    fn persist(
        &mut self,
        ready: &raft::Ready,
        update: &mut QuorumUpdate,
    ) -> Result<(), QuorumError> {
        let state = self.raw.raft.hard_state();
        let vote = self.stored_vote(state.vote);
        let storage = &mut self.raw.raft.mut_store().inner;
        let stored = storage.hard_state();
        if (state.term, vote) != (stored.term, stored.vote) {
            // Persist the hard state first: an entry must not reach the disk before its epoch. The
            // commit index must exclude unwritten entries, or a crash in between would mark another
            // leader's stale entries as committed.
            let written = ready.entries().first().map_or(state.commit, |entry| entry.index - 1);
            let is_replaced = !ready.snapshot().is_empty();
            let commit = if is_replaced { stored.commit } else { state.commit.min(written) };
            storage.set_hard_state(HardState { term: state.term, vote, commit })?;
        }
        if !ready.snapshot().is_empty() {
            let metadata = ready.snapshot().get_metadata();
            let snapshot = QuorumSnapshot {
                index: metadata.index,
                term: metadata.term,
                data: ready.snapshot().data.clone(),
            };
            storage.install_snapshot(&snapshot)?;
            // `raft` has already adopted the snapshot's membership.
            (self.members.set, self.members.index) = (voters_of(&snapshot)?, snapshot.index);
            update.has_new_voters = true;
            update.committed.push(Committed::Snapshot(snapshot));
        }
        if !ready.entries().is_empty() {
            let entries: Vec<_> = ready.entries().iter().cloned().map(from_raft_entry).collect();
            storage.append(&entries)?;
            storage.sync()?;
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>, now: Now, send: &mut dyn FnMut(NodeId, Bytes)) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshots_sent.insert(message.to, now.monotonic);
            }
            if let Some((to, bytes)) = codec::encode(message, &self.members, self.sender()) {
                send(to, bytes);
            }
        }
    }

    fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Tracks epoch and role changes, and replaces `raft`'s random timeout with a seeded one.
    fn after_input(&mut self, now: Now) {
        let current = (self.raw.raft.term, self.raw.raft.state);
        if current != self.seen {
            if current.0 != self.seen.0 {
                self.round = 0;
            }
            let campaigns = matches!(current.1, StateRole::PreCandidate | StateRole::Candidate);
            if campaigns {
                self.round += 1;
                let timeout = self.config.draw_campaign_timeout(current.0, self.round);
                self.campaign_deadline = Some(now.monotonic + timeout);
            } else {
                self.campaign_deadline = None;
            }
            if current.1 == StateRole::Leader {
                self.leader_since = now.monotonic;
                self.contacts.clear();
                self.snapshots_sent.clear();
            }
            self.last_tick = self.last_tick.min(now.monotonic);
            self.seen = current;
        }
        if self.raw.raft.leader_id != 0 {
            self.startup = None;
        }
        if matches!(self.standing, Standing::Blank) && self.raw.raft.vote != 0 {
            // A voter in the first election has nothing earlier to remember.
            self.standing = Standing::Intact;
        }
        let ticks = self.config.draw_election_ticks(current.0, self.round);
        if self.raw.raft.randomized_election_timeout() != ticks {
            self.raw.raft.set_randomized_election_timeout(ticks);
        }
    }

    fn may_campaign(&self) -> bool {
        self.members.is_local_voter() && !self.is_recovering()
    }

    /// Startup campaigns run only while no leader is known. A candidate, or a member that has just
    /// voted, waits for the outcome instead.
    fn may_campaign_early(&self) -> bool {
        let raft = &self.raw.raft;
        let waits_for_outcome = raft.state == StateRole::Candidate
            || (raft.vote != 0 && raft.vote != raft.id && self.round == 0 && self.voted_recently());
        raft.leader_id == 0 && !waits_for_outcome && self.may_campaign()
    }

    fn voted_recently(&self) -> bool {
        self.raw.raft.election_elapsed < self.config.heartbeat_ticks()
    }

    fn maybe_campaign(&mut self, now: Now) {
        let early = match self.startup {
            Some((at, _)) => now.monotonic >= at && self.may_campaign_early(),
            None => false,
        };
        let again = self.campaign_deadline.is_some_and(|deadline| now.monotonic >= deadline);
        if (!early && !again) || !self.may_campaign() {
            return;
        }
        if let Some((at, tries)) = &mut self.startup {
            *at = now.monotonic + QuorumConfig::startup_retry(*tries);
            *tries += 1;
        }
        if again {
            // Pick a new timeout even if the role is unchanged.
            self.round += 1;
            let timeout = self.config.draw_campaign_timeout(self.term(), self.round);
            self.campaign_deadline = Some(now.monotonic + timeout);
        }
        if let Err(error) = self.raw.campaign() {
            tracing::debug!(%error, "failed to start an election");
        }
        self.after_input(now);
    }

    /// Fails overdue snapshot transfers. A lost snapshot would otherwise stall its peer forever.
    fn expire_snapshot_transfers(&mut self, now: Now) {
        let timeout = self.config.fetch_timeout * 4;
        let overdue: Vec<_> = self
            .snapshots_sent
            .iter()
            .filter(|(_, sent)| now.monotonic.since(**sent) >= timeout)
            .map(|(to, _)| *to)
            .collect();
        for to in overdue {
            self.snapshots_sent.remove(&to);
            self.raw.report_snapshot(to, SnapshotStatus::Failure);
        }
    }

    /// Current role, epoch and log position.
    pub fn status(&self) -> QuorumStatus {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Follower => QuorumRole::Follower,
            StateRole::PreCandidate => QuorumRole::Prospective,
            StateRole::Candidate => QuorumRole::Candidate,
            StateRole::Leader => QuorumRole::Leader,
        };
        QuorumStatus {
            role,
            epoch: i32::try_from(raft.term).unwrap_or(i32::MAX),
            leader: node_id(raft.leader_id),
            committed: raft.raft_log.committed,
            last: raft.raft_log.last_index(),
            is_settled_leader: role == QuorumRole::Leader && raft.commit_to_current_term(),
        }
    }

    /// Reports lost messages to `peer`, so that replication switches from streaming to probing.
    pub fn report_unreachable(&mut self, peer: NodeId) {
        if self.raw.raft.prs().get(raft_id(peer)).is_some() {
            self.raw.report_unreachable(raft_id(peer));
        }
    }

    /// This member's storage.
    pub fn storage(&self) -> &S {
        &self.raw.raft.store().inner
    }

    /// This member's configuration.
    pub fn config(&self) -> &QuorumConfig {
        &self.config
    }

    /// Consumes the member and returns its storage.
    pub fn into_storage(self) -> S {
        self.raw.raft.r.raft_log.store.inner
    }
}

fn voters_of(snapshot: &QuorumSnapshot) -> Result<VoterSet, QuorumError> {
    records::voters_of_snapshot(&snapshot.data).map_err(|error| QuorumError::Corrupt {
        path: "quorum storage".to_owned(),
        reason: format!("invalid snapshot at offset {}: {error}", snapshot.index),
    })
}

fn extend(update: &mut QuorumUpdate, entries: Vec<Entry>) {
    update
        .committed
        .extend(entries.into_iter().map(|entry| Committed::Entry(from_raft_entry(entry))));
}

/// Forwards `raft`'s warnings and errors to `tracing`. Lower levels are redundant with trace
/// events.
struct WarningsToTracing;

impl slog::Drain for WarningsToTracing {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
        if record.level().is_at_least(slog::Level::Warning) {
            tracing::warn!(target: "controller::raft", "{}", record.msg());
        }
        Ok(())
    }
}
