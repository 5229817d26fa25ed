//! The rebalance state machine of a classic group.
//!
//! | From | To | Trigger |
//! |---|---|---|
//! | Empty | PreparingRebalance | The first member joins; `group.initial.rebalance.delay.ms` starts |
//! | Stable, CompletingRebalance | PreparingRebalance | A member joins, leaves, times out or changes its protocols |
//! | PreparingRebalance | CompletingRebalance | All members rejoin, or the rebalance timeout removes the rest |
//! | PreparingRebalance | Empty | No members remain; the generation is still bumped and written |
//! | CompletingRebalance | Stable | The leader's assignment is written |
//!
//! A static member (KIP-345) that does not rejoin stays in the group until its session expires.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::join_group_response::JoinGroupResponseMember;
use protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use protocol::{ErrorCode, Offset};
use replication::time::Instant;

use super::record;
use super::state::{ClassicGroup, State, WaitingJoin};
use crate::shard::{Context, Continuation, TimerKey};

/// Minimum delay before rechecking a rebalance that no member joined. Without it, a rebalance
/// timeout of zero would cause a busy loop.
const MIN_JOIN_RETRY_MS: i64 = 1000;

/// A classic group together with the context of the current input.
pub(crate) struct GroupContext<'r, 's> {
    pub id: &'r Arc<str>,
    pub group: &'r mut ClassicGroup,
    /// The last offset written for the group.
    pub written: Option<Offset>,
    pub context: &'r mut Context<'s>,
}

impl GroupContext<'_, '_> {
    fn after_ms(&self, ms: i64) -> Instant {
        self.context.now.monotonic + Duration::from_millis(ms.max(0).unsigned_abs())
    }

    fn join_timer(&self) -> TimerKey {
        TimerKey::ClassicJoin { group: self.id.clone() }
    }

    fn sync_timer(&self) -> TimerKey {
        TimerKey::ClassicSync { group: self.id.clone() }
    }

    pub(super) fn member_timer(&self, member: &Arc<str>) -> TimerKey {
        TimerKey::ClassicMember { group: self.id.clone(), member: member.clone() }
    }

    /// Sets the member's session to expire after `timeout_ms`.
    pub(super) fn set_session(&mut self, member: &Arc<str>, timeout_ms: i64) {
        let (key, at) = (self.member_timer(member), self.after_ms(timeout_ms));
        self.context.timers.set(key, at);
    }

    /// Restarts the member's session timeout.
    pub(super) fn renew_session(&mut self, member: &str) {
        if let Some(member) = self.group.member(member) {
            let (id, timeout_ms) = (member.id.clone(), member.session_timeout_ms);
            self.set_session(&id, i64::from(timeout_ms));
        }
    }

    pub(super) fn end_session(&mut self, member: &Arc<str>) {
        let key = self.member_timer(member);
        self.context.timers.cancel(&key);
    }

    /// Starts a rebalance, or tries to complete the join phase of the current one.
    pub(super) fn rebalance(&mut self) {
        if self.group.state == State::PreparingRebalance {
            self.complete_join_if_all_joined();
        } else {
            self.prepare_rebalance();
        }
    }

    /// Starts the join phase, in which all members must rejoin.
    pub(super) fn prepare_rebalance(&mut self) {
        if self.group.state == State::CompletingRebalance {
            self.drop_assignments(ErrorCode::RebalanceInProgress);
        }
        self.group.pending_sync.clear();
        let sync_timer = self.sync_timer();
        self.context.timers.cancel(&sync_timer);
        let is_first = self.group.is_empty();
        self.group.move_to(State::PreparingRebalance, self.context.now.wall_clock_ms);
        if is_first {
            let delay = self.initial_delay_ms();
            let left = (self.group.rebalance_timeout_ms() - delay).max(0);
            self.wait_for_first_members(delay, left);
        } else if self.group.all_have_joined() {
            self.complete_join();
        } else {
            self.wait_for_members();
        }
    }

    fn initial_delay_ms(&self) -> i64 {
        i64::try_from(self.context.config.initial_rebalance_delay.as_millis()).unwrap_or(i64::MAX)
    }

    fn wait_for_first_members(&mut self, delay_ms: i64, left_ms: i64) {
        self.group.initial_delay_ms = Some((delay_ms, left_ms));
        let (key, at) = (self.join_timer(), self.after_ms(delay_ms));
        self.context.timers.set(key, at);
    }

    fn wait_for_members(&mut self) {
        self.group.initial_delay_ms = None;
        let (key, at) = (self.join_timer(), self.after_ms(self.group.rebalance_timeout_ms()));
        self.context.timers.set(key, at);
    }

    /// Completes the join phase early. The initial rebalance always waits out its delay, because
    /// more members may arrive.
    pub(super) fn complete_join_if_all_joined(&mut self) {
        if self.group.state == State::PreparingRebalance
            && self.group.previous_state != State::Empty
            && self.group.all_have_joined()
        {
            self.complete_join();
        }
    }

    /// Extends the initial delay if new members arrived; otherwise completes the join phase.
    pub(super) fn on_join_timer(&mut self) {
        if self.group.state != State::PreparingRebalance {
            return;
        }
        match self.group.initial_delay_ms {
            Some((delay, left)) if self.group.new_member_added && left != 0 => {
                self.group.new_member_added = false;
                let next = self.initial_delay_ms().min(left);
                self.wait_for_first_members(next, (left - delay).max(0));
            }
            _ => self.complete_join(),
        }
    }

    /// Removes dynamic members that did not rejoin and starts the next generation.
    pub(super) fn complete_join(&mut self) {
        let join_timer = self.join_timer();
        self.context.timers.cancel(&join_timer);
        self.group.initial_delay_ms = None;
        self.group.new_member_added = false;
        let missing: Vec<Arc<str>> = self
            .group
            .members()
            .filter(|member| !member.is_waiting_to_join() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for id in &missing {
            self.group.remove(id);
            self.end_session(id);
        }
        if !self.group.elect_joined_leader() && self.group.size() > 0 {
            // Only absent static members remain. They can rejoin until their sessions expire.
            self.wait_for_members();
            let (key, soonest) = (self.join_timer(), self.after_ms(MIN_JOIN_RETRY_MS));
            if self.context.timers.get(&key).is_some_and(|at| at < soonest) {
                self.context.timers.set(key, soonest);
            }
            return;
        }
        self.group.begin_generation(self.context.now.wall_clock_ms);
        if self.group.is_empty() {
            let record = record::of_group(self.id, self.group);
            // If this write fails, a new coordinator loads the previous generation and removes its
            // members when their sessions expire.
            self.context.output.write_then(vec![record], Continuation::Nothing);
        } else {
            self.announce_generation();
        }
    }

    fn announce_generation(&mut self) {
        for id in self.group.member_ids() {
            if let Some(join) = self.group.take_join(&id) {
                let response = self.joined(&id, join.version);
                self.context.output.respond(join.token, response);
            }
            self.renew_session(&id);
            if let Some(member) = self.group.member_mut(&id) {
                member.is_new = false;
            }
            self.group.pending_sync.insert(id);
        }
        let (key, at) = (self.sync_timer(), self.after_ms(self.group.rebalance_timeout_ms()));
        self.context.timers.set(key, at);
    }

    /// The JoinGroup response for the current generation. Only the leader gets the member list.
    pub(super) fn joined(&self, member: &str, version: i16) -> JoinGroupResponse {
        let members = if self.group.is_leader(member) { self.listed_members() } else { Vec::new() };
        JoinGroupResponse {
            generation_id: self.group.generation,
            protocol_type: self.group.protocol_type.clone(),
            protocol_name: name_for(version, self.group.protocol.clone()),
            leader: self.group.leader.as_deref().unwrap_or("").to_owned(),
            member_id: member.to_owned(),
            members,
            ..JoinGroupResponse::default()
        }
    }

    pub(super) fn listed_members(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.group.protocol.as_deref();
        let listed = self.group.members().map(|member| JoinGroupResponseMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
            ..JoinGroupResponseMember::default()
        });
        listed.collect()
    }

    /// Clears all assignments and fails pending SyncGroup requests with `error`.
    pub(super) fn drop_assignments(&mut self, error: ErrorCode) {
        for id in self.group.member_ids() {
            if let Some(member) = self.group.member_mut(&id) {
                member.assignment.clear();
            }
            if let Some(token) = self.group.take_sync(&id) {
                self.context.output.respond(token, sync_error(error));
                self.renew_session(&id);
            }
        }
    }

    /// Removes members that did not send SyncGroup in time.
    pub(super) fn on_sync_timer(&mut self) {
        let is_due = matches!(self.group.state, State::CompletingRebalance | State::Stable);
        if !is_due || self.group.pending_sync.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.group.pending_sync) {
            self.group.remove(&id);
            self.end_session(&id);
        }
        self.prepare_rebalance();
    }

    /// Handles a session timeout. A member awaiting a response cannot heartbeat and is exempt,
    /// unless it is new: its client may have disconnected.
    pub(super) fn on_member_timer(&mut self, id: &Arc<str>) {
        let is_exempt = self.group.member(id).is_some_and(|member| {
            (member.is_waiting_to_join() || member.is_waiting_to_sync()) && !member.is_new
        });
        if !is_exempt {
            self.expire_session(id);
        }
    }

    /// Removes a member or pending member whose session has ended.
    pub(super) fn expire_session(&mut self, id: &Arc<str>) {
        if self.group.is_pending(id) {
            self.group.remove(id);
            self.end_session(id);
            if self.group.state == State::PreparingRebalance && self.group.all_have_joined() {
                self.complete_join();
            }
            return;
        }
        if self.group.member(id).is_none() {
            return;
        }
        self.remove_member(id);
        match self.group.state {
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(),
            State::PreparingRebalance if self.group.all_have_joined() => self.complete_join(),
            State::PreparingRebalance | State::Empty => {}
        }
    }

    /// Removes a member and fails its pending requests with `UNKNOWN_MEMBER_ID`.
    pub(super) fn remove_member(&mut self, id: &Arc<str>) {
        if let Some(join) = self.group.take_join(id) {
            self.reject_join(join, "", ErrorCode::UnknownMemberId);
        }
        if let Some(token) = self.group.take_sync(id) {
            self.context.output.respond(token, sync_error(ErrorCode::UnknownMemberId));
        }
        self.group.remove(id);
        self.end_session(id);
    }

    /// Fails a JoinGroup request.
    pub(super) fn reject_join(&mut self, join: WaitingJoin, member_id: &str, error: ErrorCode) {
        self.context.output.respond(join.token, join_error(join.version, member_id, error));
    }

    /// Fails all pending requests.
    pub(super) fn reject_all_waiting(&mut self, error: ErrorCode) {
        let (joins, syncs) = self.group.take_waiting();
        for (id, join) in joins {
            self.reject_join(join, &id, error);
        }
        for token in syncs {
            self.context.output.respond(token, sync_error(error));
        }
    }
}

/// Before version 7 a protocol's name cannot be null.
fn name_for(version: i16, name: Option<String>) -> Option<String> {
    if version < 7 { Some(name.unwrap_or_default()) } else { name }
}

/// A JoinGroup error response.
pub(crate) fn join_error(version: i16, member_id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        member_id: member_id.to_owned(),
        protocol_name: name_for(version, None),
        ..JoinGroupResponse::default()
    }
}

/// A SyncGroup error response.
pub(crate) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..SyncGroupResponse::default() }
}
