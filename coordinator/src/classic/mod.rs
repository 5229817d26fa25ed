//! The classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup. This module routes
//! requests to groups. `state` holds the data, `rebalance` the state machine, and `join`, `sync`
//! and `leave` the handlers.
//!
//! Invariants: an assignment is written before any member receives it (`sync`), generations never
//! decrease (`state`), and every request gets exactly one response.
//!
//! The log stores only a group's latest assignment, so a loaded group with members starts as
//! stable. Members learn whether their assignment is still valid from their next Heartbeat or
//! JoinGroup.

mod describe;
mod join;
mod leave;
mod rebalance;
mod record;
mod state;
mod subscription;
mod sync;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::{
    GroupMetadataKey, GroupMetadataValue, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    LeaveGroupRequest, SyncGroupRequest,
};
use protocol::{ErrorCode, ResponseBody};

pub(crate) use describe::describe;
pub(crate) use leave::{leave_response, leaving_members};
use rebalance::GroupContext;
pub(crate) use rebalance::{join_error, sync_error};
pub(crate) use record::{of_group, tombstone};
pub(crate) use state::{CONSUMER, ClassicGroup, Member, NewMember, State, SupportedProtocol};

use crate::consumer::{self, ConsumerGroup};
use crate::group::{Group, GroupKind, Groups};
use crate::shard::{Call, Context, Continuation as ShardContinuation, Response, TimerKey};

/// The action to run after a classic group's write.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// The group was created. A failed write removes it.
    Created {
        group: Arc<str>,
        /// The empty consumer group to restore on failure.
        replaced: Option<Box<ConsumerGroup>>,
    },
    /// The leader submitted the assignment for this generation.
    Assigned { group: Arc<str>, generation: i32 },
    /// A static member has a new id.
    StaticReplaced(Box<Replaced>),
}

/// A static member replacement and the state needed to roll it back.
#[derive(Debug)]
pub(crate) struct Replaced {
    pub group: Arc<str>,
    pub instance_id: String,
    pub old_id: Arc<str>,
    pub new_id: Arc<str>,
    pub leader_before: Option<Arc<str>>,
    pub protocols: Vec<SupportedProtocol>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
}

impl ClassicGroup {
    /// Tombstones for the group's metadata, excluding its offsets.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<crate::record::Record> {
        vec![tombstone(id)]
    }

    /// Fails all pending requests before the group is removed or converted.
    pub(crate) fn reject_all_waiting(&mut self, context: &mut Context<'_>, error: ErrorCode) {
        let (joins, syncs) = self.take_waiting();
        for (id, join) in joins {
            context.output.respond(join.token, join_error(join.version, &id, error));
        }
        for token in syncs {
            context.output.respond(token, sync_error(error));
        }
    }
}

/// Runs `work` on a classic group. Returns `None` if there is no classic group with this id.
fn with_group<T>(
    groups: &mut Groups,
    context: &mut Context<'_>,
    group: &str,
    work: impl FnOnce(&mut GroupContext<'_, '_>) -> T,
) -> Option<T> {
    let id = groups.get_key_value(group)?.0.clone();
    let found = groups.get_mut(group)?;
    let written = found.written;
    let group = found.as_classic_mut()?;
    Some(work(&mut GroupContext { id: &id, group, written, context }))
}

/// Starts a rebalance after a downgrade (KIP-848).
pub(crate) fn rebalance(groups: &mut Groups, context: &mut Context<'_>, group: &str) {
    with_group(groups, context, group, |classic| classic.rebalance());
}

/// Starts all member sessions after a downgrade.
pub(crate) fn start_sessions(groups: &mut Groups, context: &mut Context<'_>, group: &str) {
    with_group(groups, context, group, |classic| {
        for id in classic.group.member_ids() {
            classic.renew_session(&id);
        }
    });
}

/// Routes JoinGroup by group type, creating the group if necessary.
pub(crate) fn join(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    mut request: JoinGroupRequest,
) {
    if call.version == 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    let id = request.group_id.clone();
    let replaced = match groups.get(&*id).map(|group| &group.kind) {
        Some(GroupKind::Consumer(group)) if !group.is_empty() => {
            return consumer::join(groups, context, call, request);
        }
        Some(GroupKind::Classic(_)) => {
            with_group(groups, context, &id, |classic| classic.join(call, request));
            return;
        }
        Some(GroupKind::Share(_)) => {
            let response = join_error(call.version, "", ErrorCode::InconsistentGroupProtocol);
            return context.output.respond(call.token, response);
        }
        Some(GroupKind::Consumer(_)) | None if !request.member_id.is_empty() => {
            let error = ErrorCode::UnknownMemberId;
            let response = join_error(call.version, &request.member_id, error);
            return context.output.respond(call.token, response);
        }
        Some(GroupKind::Consumer(_)) => groups.remove(&*id),
        None => None,
    };
    create_and_join(groups, context, call, request, replaced);
}

/// Creates the group for its first member. The initial record contains no members.
fn create_and_join(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: JoinGroupRequest,
    replaced: Option<Group>,
) {
    let id: Arc<str> = request.group_id.as_str().into();
    let group = ClassicGroup::empty(context.now.wall_clock_ms);
    let mut records = Vec::new();
    let written = replaced.as_ref().and_then(|group| group.written);
    let replaced = match replaced.map(|group| group.kind) {
        Some(GroupKind::Consumer(before)) => {
            records = before.tombstones(&id);
            Some(Box::new(before))
        }
        Some(GroupKind::Classic(_) | GroupKind::Share(_)) | None => None,
    };
    records.push(record::of_new_group(&id, &group));
    groups.insert(id.clone(), Group { written, kind: GroupKind::Classic(group) });
    let then = ShardContinuation::Classic(Continuation::Created { group: id.clone(), replaced });
    context.output.write_then(records, then);
    with_group(groups, context, &id, |classic| classic.join(call, request));
}

/// Routes SyncGroup by group type.
pub(crate) fn sync(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: SyncGroupRequest,
) {
    match groups.get(&*request.group_id).map(|group| (group.is_empty(), &group.kind)) {
        Some((false, GroupKind::Consumer(_))) => consumer::sync(groups, context, call, request),
        Some((false, GroupKind::Classic(_))) => {
            let id = request.group_id.clone();
            with_group(groups, context, &id, |classic| classic.sync(call, request));
        }
        Some((true, _) | (_, GroupKind::Share(_))) | None => {
            context.output.respond(call.token, sync_error(ErrorCode::UnknownMemberId));
        }
    }
}

/// Routes Heartbeat by group type.
pub(crate) fn heartbeat(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: HeartbeatRequest,
) {
    match groups.get(&*request.group_id).map(|group| &group.kind) {
        Some(GroupKind::Consumer(_)) => consumer::classic_heartbeat(groups, context, call, request),
        Some(GroupKind::Classic(_)) => {
            with_group(groups, context, &request.group_id, |classic| {
                classic.heartbeat(call, &request);
            });
        }
        Some(GroupKind::Share(_)) | None => {
            let error_code = ErrorCode::UnknownMemberId.code();
            context
                .output
                .respond(call.token, HeartbeatResponse { error_code, ..Default::default() });
        }
    }
}

/// Routes LeaveGroup by group type.
pub(crate) fn leave(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: LeaveGroupRequest,
) {
    match groups.get(&*request.group_id).map(|group| &group.kind) {
        Some(GroupKind::Consumer(_)) => consumer::leave(groups, context, call, request),
        Some(GroupKind::Classic(_)) => {
            let id = request.group_id.clone();
            with_group(groups, context, &id, |classic| classic.leave(call, request));
        }
        Some(GroupKind::Share(_)) | None => {
            let members = leaving_members(call.version, request);
            let unknown = members.into_iter().map(|m| (m, Err(ErrorCode::UnknownMemberId)));
            context.output.respond(call.token, leave_response(call.version, unknown.collect()));
        }
    }
}

/// Applies a classic group record. After loading, a live classic group is already up to date, so a
/// value matters only if it replaces a consumer group.
pub(crate) fn replay(
    groups: &mut Groups,
    key: &GroupMetadataKey,
    value: Option<&GroupMetadataValue>,
    is_loading: bool,
) {
    match value {
        None => {
            if groups.get(&*key.group).is_some_and(|group| group.as_classic().is_some()) {
                groups.remove(&*key.group);
            }
        }
        Some(value) => {
            let live = groups.get(&*key.group).and_then(Group::as_classic);
            if is_loading || live.is_none() {
                let group = Group::classic(record::to_group(value));
                groups.insert(key.group.as_str().into(), group);
            }
        }
    }
}

/// Restarts all sessions after loading. Rebalances groups that exceed `group.max.size`, to evict
/// the excess, and downgraded groups that have not rebalanced yet.
pub(crate) fn on_loaded(
    groups: &mut Groups,
    context: &mut Context<'_>,
    not_rebalanced: &BTreeSet<String>,
) {
    let ids: Vec<Arc<str>> = groups.keys().cloned().collect();
    for id in ids {
        with_group(groups, context, &id, |classic| {
            for member in classic.group.member_ids() {
                classic.renew_session(&member);
            }
            let is_too_large = classic.group.size() > classic.context.config.max_size;
            let is_unfinished = not_rebalanced.contains(&**classic.id) && classic.group.size() > 0;
            if is_too_large || is_unfinished {
                classic.prepare_rebalance();
            }
        });
    }
}

/// Handles an expired classic group timer.
pub(crate) fn on_timer(groups: &mut Groups, context: &mut Context<'_>, key: &TimerKey) {
    match key {
        TimerKey::ClassicJoin { group } => {
            with_group(groups, context, group, |classic| classic.on_join_timer());
        }
        TimerKey::ClassicSync { group } => {
            with_group(groups, context, group, |classic| classic.on_sync_timer());
        }
        TimerKey::ClassicMember { group, member } => {
            with_group(groups, context, group, |classic| classic.on_member_timer(member));
        }
        _ => {}
    }
}

/// Removes a member as its session timer does.
pub(crate) fn expire_session(
    groups: &mut Groups,
    context: &mut Context<'_>,
    group: &str,
    member: &Arc<str>,
) {
    with_group(groups, context, group, |classic| classic.expire_session(member));
}

/// Runs the continuation of a successful write.
pub(crate) fn on_written(groups: &mut Groups, context: &mut Context<'_>, then: Continuation) {
    match then {
        Continuation::Created { .. } => {}
        Continuation::Assigned { group, generation } => {
            with_group(groups, context, &group, |classic| classic.on_assigned(generation));
        }
        Continuation::StaticReplaced(replaced) => {
            with_group(groups, context, &replaced.group, |classic| {
                classic.on_static_replaced(&replaced)
            });
        }
    }
}

/// Rolls back a failed write. `error` is the code to return to clients.
pub(crate) fn on_write_failed(
    groups: &mut Groups,
    context: &mut Context<'_>,
    then: Continuation,
    error: ErrorCode,
) {
    match then {
        Continuation::Created { group: id, replaced } => {
            with_group(groups, context, &id, |classic| classic.reject_all_waiting(error));
            groups.remove(&*id);
            if let Some(before) = replaced {
                groups.insert(id, Group::consumer(*before));
            }
        }
        Continuation::Assigned { group, generation } => {
            with_group(groups, context, &group, |classic| {
                classic.on_assignment_failed(generation, error)
            });
        }
        Continuation::StaticReplaced(replaced) => {
            let group = replaced.group.clone();
            with_group(groups, context, &group, |classic| {
                classic.on_static_replacement_failed(*replaced, error);
            });
        }
    }
}

/// Fails all pending requests with `NOT_COORDINATOR` on leadership loss.
pub(crate) fn on_unloaded(groups: &mut Groups) -> Vec<Response> {
    let error = ErrorCode::NotCoordinator;
    let mut responses = Vec::new();
    for group in groups.values_mut().filter_map(Group::as_classic_mut) {
        let (joins, syncs) = group.take_waiting();
        responses.extend(joins.into_iter().map(|(id, join)| Response {
            token: join.token,
            response: ResponseBody::from(join_error(join.version, &id, error)),
            seen: None,
        }));
        responses.extend(syncs.into_iter().map(|token| Response {
            token,
            response: ResponseBody::from(sync_error(error)),
            seen: None,
        }));
    }
    responses
}
