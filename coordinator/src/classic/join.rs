//! JoinGroup handling for classic groups.
//!
//! - A dynamic member without an id gets one with `MEMBER_ID_REQUIRED` and must retry (KIP-394).
//!   Before version 4 it joins directly.
//! - A static member without an id replaces its previous incarnation, if any (KIP-345). A stable
//!   group then rebalances only if the selected protocol changes.
//! - A known member with unchanged metadata gets the current generation again, except that the
//!   leader of a stable group always triggers a rebalance.
//! - From version 9, a returning static leader is instructed to skip assignment (KIP-814).
//!
//! A second JoinGroup from a member replaces the pending one, which fails with
//! `REBALANCE_IN_PROGRESS`. Kafka never responds to the replaced request.

use std::sync::Arc;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::rebalance::{GroupContext, join_error, sync_error};
use super::record;
use super::state::{NewMember, State, SupportedProtocol, WaitingJoin};
use super::{Continuation, Replaced};
use crate::shard::{Call, Continuation as ShardContinuation};

/// The first version in which a new dynamic member must retry with its assigned id.
const MEMBER_ID_REQUIRED: i16 = 4;
/// The first version whose leaders can skip the assignment.
const SKIP_ASSIGNMENT: i16 = 9;

impl GroupContext<'_, '_> {
    /// Handles JoinGroup for an existing or newly created group.
    pub(super) fn join(&mut self, call: Call<'_>, request: JoinGroupRequest) {
        let join = WaitingJoin { token: call.token, version: call.version };
        let id = request.member_id.as_str();
        let names = request.protocols.iter().map(|protocol| protocol.name.as_str());
        if !self.has_capacity_for(id) {
            let id: Arc<str> = id.into();
            self.remove_member(&id);
            self.reject_join(join, "", ErrorCode::GroupMaxSizeReached);
        } else if !self.group.supports(&request.protocol_type, names) {
            self.reject_join(join, id, ErrorCode::InconsistentGroupProtocol);
        } else if id.is_empty() {
            self.join_without_id(call, join, request);
        } else if self.group.is_pending(id) {
            if request.group_instance_id.is_some() {
                // Only dynamic members can be pending.
                self.reject_join(join, "", ErrorCode::UnknownServerError);
            } else {
                let id = id.into();
                self.add_member(call, join, request, id);
            }
        } else {
            self.rejoin(join, request);
        }
    }

    /// Enforces `group.max.size`. During the join phase only members that have rejoined count,
    /// because the others may never return.
    fn has_capacity_for(&self, id: &str) -> bool {
        let max = self.context.config.max_size;
        let member = self.group.member(id);
        match self.group.state {
            State::Empty => true,
            State::PreparingRebalance => {
                member.is_some_and(|member| member.is_waiting_to_join())
                    || self.group.waiting_joins() < max
            }
            State::CompletingRebalance | State::Stable => {
                member.is_some() || self.group.size() < max
            }
        }
    }

    fn join_without_id(&mut self, call: Call<'_>, join: WaitingJoin, request: JoinGroupRequest) {
        let prefix = request.group_instance_id.as_deref().unwrap_or(&call.caller.client_id);
        let new_id: Arc<str> = format!("{prefix}-{}", self.context.random.dashed_uuid()).into();
        match &request.group_instance_id {
            Some(instance_id) if self.group.static_member(instance_id).is_some() => {
                self.replace_static_member(join, request, new_id);
            }
            None if call.version >= MEMBER_ID_REQUIRED => {
                self.group.add_pending(new_id.clone());
                self.set_session(&new_id, i64::from(request.session_timeout_ms));
                self.reject_join(join, &new_id, ErrorCode::MemberIdRequired);
            }
            _ => self.add_member(call, join, request, new_id),
        }
    }

    fn add_member(
        &mut self,
        call: Call<'_>,
        join: WaitingJoin,
        request: JoinGroupRequest,
        id: Arc<str>,
    ) {
        if self.group.state == State::PreparingRebalance
            && self.group.previous_state == State::Empty
        {
            self.group.new_member_added = true;
        }
        let new = NewMember {
            id: id.clone(),
            instance_id: request.group_instance_id,
            client_id: call.caller.client_id.clone(),
            client_host: call.caller.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols.into_iter().map(SupportedProtocol::from).collect(),
            assignment: Bytes::new(),
        };
        self.group.add(new, &request.protocol_type, Some(join));
        if let Some(member) = self.group.member_mut(&id) {
            member.is_new = true;
        }
        // A new member sends no heartbeats until it gets a response. This timeout removes it if its
        // client has disappeared; a live client can retry.
        let max = i64::try_from(self.context.config.new_member_timeout.as_millis());
        self.set_session(&id, max.unwrap_or(i64::MAX));
        self.rebalance();
    }

    fn rejoin(&mut self, join: WaitingJoin, request: JoinGroupRequest) {
        let id = request.member_id.as_str();
        if let Err(error) = self.group.check_member(id, request.group_instance_id.as_deref()) {
            return self.reject_join(join, id, error);
        }
        let Some(member) = self.group.member(id) else { return };
        let same = member.protocols.len() == request.protocols.len()
            && member
                .protocols
                .iter()
                .zip(&request.protocols)
                .all(|(own, new)| own.name == new.name && own.metadata == new.metadata);
        let repeats_generation = match self.group.state {
            State::CompletingRebalance => same,
            State::Stable => same && !self.group.is_leader(id),
            State::PreparingRebalance | State::Empty => false,
        };
        if repeats_generation {
            let response = self.joined(id, join.version);
            self.context.output.respond(join.token, response);
        } else if self.group.is_empty() {
            self.reject_join(join, id, ErrorCode::UnknownMemberId);
        } else {
            let id = member.id.clone();
            self.update_and_wait(&id, join, request);
            self.rebalance();
        }
    }

    fn update_and_wait(&mut self, id: &Arc<str>, join: WaitingJoin, request: JoinGroupRequest) {
        let protocols = request.protocols.into_iter().map(SupportedProtocol::from).collect();
        self.group.update_member(
            id,
            protocols,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
        );
        if let Some(earlier) = self.group.wait_to_join(id, join) {
            self.reject_join(earlier, id, ErrorCode::RebalanceInProgress);
        }
    }

    /// Replaces the member id of a restarted static member.
    fn replace_static_member(
        &mut self,
        join: WaitingJoin,
        request: JoinGroupRequest,
        new_id: Arc<str>,
    ) {
        let instance_id = request.group_instance_id.clone().unwrap_or_default();
        let Some(old_id) = self.group.static_member(&instance_id).cloned() else { return };
        let leader_before = self.group.leader.clone();
        let Some(member) = self.group.member(&old_id) else { return };
        let before =
            (member.protocols.clone(), member.rebalance_timeout_ms, member.session_timeout_ms);
        if let Some((waiting_join, waiting_sync)) = self.group.replace_static(&instance_id, &new_id)
        {
            if let Some(waiting) = waiting_join {
                self.reject_join(waiting, &old_id, ErrorCode::FencedInstanceId);
            }
            if let Some(token) = waiting_sync {
                self.context.output.respond(token, sync_error(ErrorCode::FencedInstanceId));
            }
        }
        self.end_session(&old_id);
        self.renew_session(&new_id);
        self.update_and_wait(&new_id, join, request);
        match self.group.state {
            State::Stable if self.group.protocol == self.group.select_protocol() => {
                let record = record::of_group(self.id, self.group);
                let (protocols, rebalance_timeout_ms, session_timeout_ms) = before;
                let then = Continuation::StaticReplaced(Box::new(Replaced {
                    group: self.id.clone(),
                    instance_id,
                    old_id,
                    new_id,
                    leader_before,
                    protocols,
                    rebalance_timeout_ms,
                    session_timeout_ms,
                }));
                self.context.output.write_then(vec![record], ShardContinuation::Classic(then));
            }
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(),
            State::PreparingRebalance => self.complete_join_if_all_joined(),
            State::Empty => {}
        }
    }

    /// Completes the join once the static member's new id is written.
    pub(super) fn on_static_replaced(&mut self, replaced: &Replaced) {
        let id = &replaced.new_id;
        let Some(join) = self.group.take_join(id) else { return };
        let is_leader = self.group.is_leader(id);
        let response = if join.version >= SKIP_ASSIGNMENT {
            JoinGroupResponse { skip_assignment: is_leader, ..self.joined(id, join.version) }
        } else {
            // An older client would recompute the assignment if it saw itself as leader.
            let leader = replaced.leader_before.as_deref().unwrap_or("").to_owned();
            JoinGroupResponse { leader, members: Vec::new(), ..self.joined(id, join.version) }
        };
        self.context.output.respond_after_commit(join.token, response, self.written);
    }

    /// Restores the static member's old id after a failed write.
    pub(super) fn on_static_replacement_failed(&mut self, replaced: Replaced, error: ErrorCode) {
        let join = self.group.take_join(&replaced.new_id);
        self.group.update_member(
            &replaced.new_id,
            replaced.protocols,
            replaced.rebalance_timeout_ms,
            replaced.session_timeout_ms,
        );
        self.group.replace_static(&replaced.instance_id, &replaced.old_id);
        self.end_session(&replaced.new_id);
        self.renew_session(&replaced.old_id);
        if let Some(join) = join {
            let leader = replaced.leader_before.as_deref().unwrap_or("").to_owned();
            let response = JoinGroupResponse {
                generation_id: self.group.generation,
                protocol_type: self.group.protocol_type.clone(),
                leader,
                ..join_error(join.version, "", error)
            };
            let protocol_name = self.group.protocol.clone();
            let response = JoinGroupResponse { protocol_name, ..response };
            self.context.output.respond(join.token, response);
        }
    }
}
