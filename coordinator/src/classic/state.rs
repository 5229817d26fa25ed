//! The state of a classic group: members, pending requests and supported protocols. The methods
//! here keep derived counts consistent; sibling modules implement the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::subscription;
use crate::shard::Token;

/// The protocol type of consumers, whose subscriptions the coordinator can read.
pub(crate) const CONSUMER: &str = "consumer";

/// The rebalance state of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum State {
    /// No members.
    #[default]
    Empty,
    /// Waiting for members to rejoin.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// The assignment is written and available to members.
    Stable,
}

impl State {
    /// The state's name in responses.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::PreparingRebalance => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }
}

/// A JoinGroup request awaiting the end of the join phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WaitingJoin {
    pub token: Token,
    /// The request version, which determines the response format.
    pub version: i16,
}

/// A protocol that a member supports, with the member's metadata for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SupportedProtocol {
    pub name: String,
    pub metadata: Bytes,
}

impl From<JoinGroupRequestProtocol> for SupportedProtocol {
    fn from(protocol: JoinGroupRequestProtocol) -> SupportedProtocol {
        SupportedProtocol { name: protocol.name, metadata: protocol.metadata }
    }
}

/// A member of a classic group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Member {
    pub id: Arc<str>,
    /// `group.instance.id`, which preserves membership across restarts (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// In the member's order of preference.
    pub protocols: Vec<SupportedProtocol>,
    pub assignment: Bytes,
    /// Set until the first JoinGroup response, when the regular session timeout starts.
    pub is_new: bool,
    waiting_join: Option<WaitingJoin>,
    waiting_sync: Option<Token>,
}

impl Member {
    pub(crate) fn is_waiting_to_join(&self) -> bool {
        self.waiting_join.is_some()
    }

    pub(crate) fn is_waiting_to_sync(&self) -> bool {
        self.waiting_sync.is_some()
    }

    /// The metadata for a protocol, or empty if the member does not support it.
    pub(crate) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        self.protocols
            .iter()
            .find(|supported| Some(supported.name.as_str()) == protocol)
            .map(|supported| supported.metadata.clone())
            .unwrap_or_default()
    }
}

/// The initial attributes of a member.
#[derive(Clone, Debug)]
pub(crate) struct NewMember {
    pub id: Arc<str>,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub protocols: Vec<SupportedProtocol>,
    pub assignment: Bytes,
}

/// A classic group. The default is an empty group without a protocol type.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ClassicGroup {
    pub state: State,
    /// The preceding state. `Empty` identifies an initial rebalance.
    pub previous_state: State,
    /// The Unix time of the last transition. An empty group's offset retention starts here.
    pub state_since_ms: Option<i64>,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub generation: i32,
    pub leader: Option<Arc<str>>,
    /// Members that have not sent SyncGroup in this generation.
    pub pending_sync: BTreeSet<Arc<str>>,
    /// The union of all subscriptions, or `None` if they cannot be decoded.
    pub subscribed: Option<BTreeSet<String>>,
    /// Whether a member joined during the initial delay, which extends it.
    pub new_member_added: bool,
    /// The current initial delay and the budget left for extending it.
    pub initial_delay_ms: Option<(i64, i64)>,
    /// Modify this and the following fields only through the methods, which keep them consistent.
    pub members: BTreeMap<Arc<str>, Member>,
    pub static_members: BTreeMap<String, Arc<str>>,
    /// Member ids that were issued but have not joined yet (KIP-394).
    pub pending_join: BTreeSet<Arc<str>>,
    /// The number of members with a pending JoinGroup.
    pub waiting_joins: usize,
    /// The number of members that support each protocol.
    pub protocol_counts: BTreeMap<String, usize>,
}

impl ClassicGroup {
    /// A group that has been empty since `since_ms`.
    pub(crate) fn empty(since_ms: i64) -> ClassicGroup {
        ClassicGroup { state_since_ms: Some(since_ms), ..ClassicGroup::default() }
    }

    pub(crate) fn state_name(&self) -> &'static str {
        self.state.name()
    }

    /// The protocol type; empty for a group that never had a member.
    pub(crate) fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or("")
    }

    /// Whether the state is `Empty`.
    pub(crate) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    pub(crate) fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    pub(crate) fn move_to(&mut self, state: State, now_ms: i64) {
        self.previous_state = self.state;
        self.state = state;
        self.state_since_ms = Some(now_ms);
    }

    // Members.

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    pub(crate) fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.get_mut(id)
    }

    pub(crate) fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<&Arc<str>> {
        self.static_members.get(instance_id)
    }

    /// Adds a member. The first member sets the protocol type and becomes leader.
    pub(crate) fn add(
        &mut self,
        new: NewMember,
        protocol_type: &str,
        waiting_join: Option<WaitingJoin>,
    ) {
        let id = new.id.clone();
        if let Some(instance_id) = &new.instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        if self.leader.is_none() {
            self.leader = Some(id.clone());
        }
        self.pending_join.remove(&id);
        self.waiting_joins += usize::from(waiting_join.is_some());
        let member = Member {
            id: new.id,
            instance_id: new.instance_id,
            client_id: new.client_id,
            client_host: new.client_host,
            rebalance_timeout_ms: new.rebalance_timeout_ms,
            session_timeout_ms: new.session_timeout_ms,
            protocols: new.protocols,
            assignment: new.assignment,
            is_new: false,
            waiting_join,
            waiting_sync: None,
        };
        self.count_protocols(&member.protocols, true);
        self.members.insert(id, member);
    }

    /// Removes a member or pending id, replacing the leader if necessary. The caller must respond
    /// to the returned member's pending requests.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        let removed = self.members.remove(id);
        if let Some(member) = &removed {
            self.count_protocols(&member.protocols, false);
            self.waiting_joins -= usize::from(member.is_waiting_to_join());
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove(id);
        self.pending_sync.remove(id);
        removed
    }

    /// Moves a static member to a new id (KIP-345). Returns the old id's pending requests for the
    /// caller to fence.
    pub(crate) fn replace_static(
        &mut self,
        instance_id: &str,
        new_id: &Arc<str>,
    ) -> Option<(Option<WaitingJoin>, Option<Token>)> {
        let old_id = self.static_members.get(instance_id)?.clone();
        let mut member = self.members.remove(&old_id)?;
        let waiting_join = member.waiting_join.take();
        self.waiting_joins -= usize::from(waiting_join.is_some());
        let waiting_sync = member.waiting_sync.take();
        member.id = new_id.clone();
        member.is_new = false;
        if self.is_leader(&old_id) {
            self.leader = Some(new_id.clone());
        }
        if self.pending_sync.remove(&old_id) {
            self.pending_sync.insert(new_id.clone());
        }
        self.members.insert(new_id.clone(), member);
        self.static_members.insert(instance_id.to_owned(), new_id.clone());
        Some((waiting_join, waiting_sync))
    }

    /// Updates the protocols and timeouts of a rejoining member.
    pub(crate) fn update_member(
        &mut self,
        id: &str,
        protocols: Vec<SupportedProtocol>,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
    ) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before = std::mem::replace(&mut member.protocols, protocols.clone());
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        self.count_protocols(&before, false);
        self.count_protocols(&protocols, true);
    }

    // Pending requests.

    /// Registers a pending JoinGroup and returns the one it replaces.
    pub(crate) fn wait_to_join(&mut self, id: &str, join: WaitingJoin) -> Option<WaitingJoin> {
        let member = self.members.get_mut(id)?;
        let before = member.waiting_join.replace(join);
        self.waiting_joins += usize::from(before.is_none());
        before
    }

    pub(crate) fn take_join(&mut self, id: &str) -> Option<WaitingJoin> {
        let waiting = self.members.get_mut(id)?.waiting_join.take();
        self.waiting_joins -= usize::from(waiting.is_some());
        waiting
    }

    /// Registers a pending SyncGroup and returns the one it replaces.
    pub(crate) fn wait_to_sync(&mut self, id: &str, token: Token) -> Option<Token> {
        self.members.get_mut(id)?.waiting_sync.replace(token)
    }

    pub(crate) fn take_sync(&mut self, id: &str) -> Option<Token> {
        self.members.get_mut(id)?.waiting_sync.take()
    }

    /// Removes and returns all pending requests.
    pub(crate) fn take_waiting(&mut self) -> (Vec<(Arc<str>, WaitingJoin)>, Vec<Token>) {
        let (mut joins, mut syncs) = (Vec::new(), Vec::new());
        for (id, member) in &mut self.members {
            joins.extend(member.waiting_join.take().map(|join| (id.clone(), join)));
            syncs.extend(member.waiting_sync.take());
        }
        self.waiting_joins = 0;
        (joins, syncs)
    }

    pub(crate) fn waiting_joins(&self) -> usize {
        self.waiting_joins
    }

    // Pending ids.

    pub(crate) fn add_pending(&mut self, id: Arc<str>) {
        self.pending_join.insert(id);
    }

    pub(crate) fn is_pending(&self, id: &str) -> bool {
        self.pending_join.contains(id)
    }

    /// Whether all members have joined, including pending ones.
    pub(crate) fn all_have_joined(&self) -> bool {
        self.waiting_joins == self.members.len() && self.pending_join.is_empty()
    }

    /// The maximum rebalance timeout of all members.
    pub(crate) fn rebalance_timeout_ms(&self) -> i64 {
        let longest = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        i64::from(longest.unwrap_or(0).max(0))
    }

    /// Keeps the leader if it has rejoined, or else elects the first member that has. Returns
    /// `false` if none has.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_deref().and_then(|id| self.members.get(id));
        if leader.is_some_and(Member::is_waiting_to_join) {
            return true;
        }
        let joined = self.members.values().find(|member| member.is_waiting_to_join());
        let Some(joined) = joined.map(|member| member.id.clone()) else { return false };
        self.leader = Some(joined);
        true
    }

    // Protocols.

    fn count_protocols(&mut self, protocols: &[SupportedProtocol], add: bool) {
        for supported in protocols {
            let count = self.protocol_counts.entry(supported.name.clone()).or_default();
            *count = if add { *count + 1 } else { count.saturating_sub(1) };
            if *count == 0 {
                self.protocol_counts.remove(&supported.name);
            }
        }
    }

    /// Whether a member is compatible: its protocol type matches, and all members support one of
    /// its protocols.
    pub(crate) fn supports<'a>(
        &self,
        protocol_type: &str,
        mut names: impl Iterator<Item = &'a str>,
    ) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && names.next().is_some();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && names.any(|name| {
                self.protocol_counts.get(name).copied().unwrap_or(0) == self.members.len()
            })
    }

    /// Selects a protocol by vote. Each member votes for its most preferred common protocol, and
    /// ties are broken by name. Returns `None` without members or a common protocol.
    pub(crate) fn select_protocol(&self) -> Option<String> {
        let common = |name: &str| self.protocol_counts.get(name) == Some(&self.members.len());
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let vote = member.protocols.iter().find(|supported| common(&supported.name))?;
            *votes.entry(vote.name.as_str()).or_default() += 1;
        }
        let max = *votes.values().max()?;
        votes.into_iter().find(|(_, count)| *count == max).map(|(name, _)| name.to_owned())
    }

    /// Starts the next generation with the current members.
    pub(crate) fn begin_generation(&mut self, now_ms: i64) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.pending_sync.clear();
        self.protocol = self.select_protocol();
        self.subscribed = self.read_subscriptions();
        let next = if self.members.is_empty() { State::Empty } else { State::CompletingRebalance };
        self.move_to(next, now_ms);
    }

    /// Decodes the union of the members' subscriptions, if they are consumers.
    pub(crate) fn read_subscriptions(&self) -> Option<BTreeSet<String>> {
        if !self.is_consumer() {
            return None;
        }
        let protocol = self.protocol.as_deref();
        if protocol.is_none() && !self.members.is_empty() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscription::topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }

    /// Whether any member subscribes to the topic. Undecodable consumer subscriptions match all
    /// topics.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer(),
        }
    }

    // Validation.

    /// Validates a member's identity. A replaced static member gets `FENCED_INSTANCE_ID`.
    pub(crate) fn check_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if &**current != id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Validates an offset commit. Clients without group management send a negative generation,
    /// which is accepted only while the group is empty.
    pub(crate) fn check_commit(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        if generation >= 0 || !id.is_empty() || instance_id.is_some() {
            self.check_member(id, instance_id)?;
            if generation != self.generation {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else {
            return Err(ErrorCode::UnknownMemberId);
        }
        if self.state == State::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Validates a transactional offset commit (KIP-447). It is allowed during a rebalance, because
    /// the transaction started earlier.
    pub(crate) fn check_txn_commit(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.check_member(id, instance_id)?;
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// Validates OffsetDelete. Consumers are checked per topic later; other groups must be empty.
    pub(crate) fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        if self.is_empty() || self.is_consumer() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }
}
