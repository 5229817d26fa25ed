//! SyncGroup handling for classic groups. The leader's assignment is written before any member
//! receives it, so a generation has one assignment even across coordinator failover.

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::Continuation;
use super::rebalance::{GroupContext, sync_error};
use super::record;
use super::state::State;
use crate::shard::{Call, Continuation as ShardContinuation};

impl GroupContext<'_, '_> {
    /// Handles SyncGroup for a non-empty group.
    pub(super) fn sync(&mut self, call: Call<'_>, request: SyncGroupRequest) {
        if let Err(error) = self.check_sync(&request) {
            return self.context.output.respond(call.token, sync_error(error));
        }
        match self.group.state {
            State::Empty => {
                self.context.output.respond(call.token, sync_error(ErrorCode::UnknownMemberId));
            }
            State::PreparingRebalance => {
                self.context.output.respond(call.token, sync_error(ErrorCode::RebalanceInProgress));
            }
            State::CompletingRebalance => {
                self.has_synced(&request.member_id);
                if let Some(earlier) = self.group.wait_to_sync(&request.member_id, call.token) {
                    let error = sync_error(ErrorCode::RebalanceInProgress);
                    self.context.output.respond(earlier, error);
                }
                if self.group.is_leader(&request.member_id) {
                    self.assign(request);
                }
            }
            State::Stable => {
                self.has_synced(&request.member_id);
                let response = self.assigned(&request.member_id);
                self.context.output.respond_after_commit(call.token, response, self.written);
            }
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.group.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs = |requested: &Option<String>, own: &Option<String>| {
            requested.is_some() && own.is_some() && requested != own
        };
        if differs(&request.protocol_type, &self.group.protocol_type)
            || differs(&request.protocol_name, &self.group.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn has_synced(&mut self, member: &str) {
        self.group.pending_sync.remove(member);
        if self.group.pending_sync.is_empty() {
            let key = crate::shard::TimerKey::ClassicSync { group: self.id.clone() };
            self.context.timers.cancel(&key);
        }
    }

    fn assigned(&self, member: &str) -> SyncGroupResponse {
        let assignment = self.group.member(member).map(|member| member.assignment.clone());
        SyncGroupResponse {
            protocol_type: self.group.protocol_type.clone(),
            protocol_name: self.group.protocol.clone(),
            assignment: assignment.unwrap_or_default(),
            ..SyncGroupResponse::default()
        }
    }

    /// Stores the leader's assignment. Omitted members get an empty one, and the last duplicate
    /// wins.
    fn assign(&mut self, request: SyncGroupRequest) {
        for id in self.group.member_ids() {
            let given = request.assignments.iter().rfind(|given| given.member_id == *id);
            let assignment = given.map_or(Bytes::new(), |given| given.assignment.clone());
            if let Some(member) = self.group.member_mut(&id) {
                member.assignment = assignment;
            }
        }
        let then =
            Continuation::Assigned { group: self.id.clone(), generation: self.group.generation };
        let record = record::of_group(self.id, self.group);
        self.context.output.write_then(vec![record], ShardContinuation::Classic(then));
    }

    /// Completes pending SyncGroup requests once the assignment is written.
    pub(super) fn on_assigned(&mut self, generation: i32) {
        if self.group.state != State::CompletingRebalance || self.group.generation != generation {
            return;
        }
        self.group.move_to(State::Stable, self.context.now.wall_clock_ms);
        for id in self.group.member_ids() {
            if let Some(token) = self.group.take_sync(&id) {
                let response = self.assigned(&id);
                self.context.output.respond_after_commit(token, response, self.written);
                self.renew_session(&id);
            }
        }
    }

    /// Discards an assignment that could not be written and restarts the rebalance.
    pub(super) fn on_assignment_failed(&mut self, generation: i32, error: ErrorCode) {
        if self.group.state != State::CompletingRebalance || self.group.generation != generation {
            return;
        }
        self.drop_assignments(error);
        self.prepare_rebalance();
    }
}
