//! ShareGroupHeartbeat handling: joining, liveness, subscription changes and leaving.
//!
//! A heartbeat updates the member, brings the group epoch and the target assignment up to date,
//! gives the member its target, and starts initializing the subscribed partitions that have no
//! state. A later heartbeat assigns those.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use replication::bugs::HistoricalBug;

use super::group::{Member, ShareGroup};
use super::record::{Records, listed};
use super::{ShareRecord, Step, existing, operations, target};
use crate::consumer::{AFTER_WRITE, ApiError, Draft, to_ms};
use crate::group::{Group, GroupKind, Groups};
use crate::shard::{Call, Context, TimerKey, Topics};

/// The member epoch of a heartbeat that leaves the group.
const LEAVE_EPOCH: i32 = -1;

/// The length of a UUID with dashes.
const MAX_MEMBER_ID_CHARS: usize = 36;

/// Handles ShareGroupHeartbeat for a group of any type.
pub(crate) fn heartbeat(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &ShareGroupHeartbeatRequest,
) {
    let done = match request.member_epoch {
        LEAVE_EPOCH => leave(groups, context, call, request),
        _ => join_or_update(groups, context, call, request),
    };
    if let Err(error) = done {
        context.output.respond(call.token, error_response(error));
    }
}

/// The response to a heartbeat that is invalid in every group state.
pub(crate) fn validate_heartbeat(
    request: &ShareGroupHeartbeatRequest,
) -> Option<ShareGroupHeartbeatResponse> {
    if !(1..=MAX_MEMBER_ID_CHARS).contains(&request.member_id.encode_utf16().count()) {
        return Some(error_response(ErrorCode::InvalidRequest.into()));
    }
    let is_blank = |text: &str| text.trim().is_empty();
    let has_no_topics = request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty);
    let message = if is_blank(&request.member_id) {
        "MemberId can't be empty."
    } else if is_blank(&request.group_id) {
        "GroupId can't be empty."
    } else if request.rack_id.as_deref().is_some_and(is_blank) {
        "RackId can't be empty."
    } else if request.member_epoch == 0 && has_no_topics {
        "SubscribedTopicNames must be set in first request."
    } else if request.member_epoch < LEAVE_EPOCH {
        "MemberEpoch is invalid."
    } else {
        return None;
    };
    Some(error_response(ApiError::invalid(message)))
}

fn error_response(error: ApiError) -> ShareGroupHeartbeatResponse {
    let (error_code, error_message) = (error.code.code(), error.message);
    ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}

fn join_or_update(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let (fresh, member_id) = (ShareGroup::default(), request.member_id.as_str());
    let (id, group) = match groups.get(&*request.group_id) {
        Some(_) => existing(groups, &request.group_id).map(|(id, group)| (id.clone(), group))?,
        None if request.member_epoch == 0 => (request.group_id.as_str().into(), &fresh),
        None => {
            let message = format!("Share group {} not found.", request.group_id);
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, message));
        }
    };
    let before = check_member(group, context.share.config.max_size, request)?;
    let mut member = updated(before.cloned().unwrap_or_default(), call, request);
    let topics_changed = before.is_none_or(|before| before.topics != member.topics);

    let mut draft = Draft::of(group);
    if before != Some(&member) {
        draft.push(Records(&id).member(member_id, Some(&member)));
    }
    let version = context.topics.version();
    let mut changes = Vec::new();
    if draft.group().checked != Some(version) {
        target::maybe_bump_epoch(&mut draft, context.topics, &id, topics_changed);
        changes = operations::uninitialized(draft.group(), context.topics);
    }
    let is_settled = changes.is_empty();
    target::maybe_update(&mut draft, context, &id);
    if reconcile(&mut member, member_id, draft.group(), context.topics, topics_changed) {
        draft.push_last(Records(&id).current(member_id, Some(&member)));
    }
    start_session(context, &id, member_id);

    // Clients send their subscription again after an error, when they may have missed a change.
    // A member with the previous epoch has missed a response, possibly to a timed-out heartbeat.
    let sends_assignment = request.subscribed_topic_names.is_some()
        || before.is_none_or(|before| {
            let has_missed = before.epoch != request.member_epoch
                && !context.rules.has(HistoricalBug::AssignmentSentOnce);
            before.assigned != member.assigned || has_missed
        });
    let response = ShareGroupHeartbeatResponse {
        member_id: Some(member_id.to_owned()),
        member_epoch: member.epoch,
        heartbeat_interval_ms: to_ms(context.share.config.heartbeat_interval_of(context, &id)),
        assignment: sends_assignment.then(|| assignment(&member)),
        ..Default::default()
    };
    let mut records = draft.into_records();
    let step = operations::initialize(groups, context, &id, changes, &mut records);
    if !records.is_empty() {
        operations::write(context, &id, records, Some((call.token, response.into())), step);
    } else if let Some(Group { written, kind: GroupKind::Share(group) }) = groups.get_mut(&id) {
        group.checked = is_settled.then_some(version);
        context.output.respond_after_commit(call.token, response, *written);
    }
    Ok(())
}

/// The member that sent the heartbeat, or `None` if it is new and may join.
fn check_member<'g>(
    group: &'g ShareGroup,
    max_size: usize,
    request: &ShareGroupHeartbeatRequest,
) -> Result<Option<&'g Member>, ApiError> {
    let epoch = request.member_epoch;
    let Some(member) = group.members.get(&*request.member_id) else {
        return if group.members.len() >= max_size {
            let message =
                format!("The share group has reached its maximum capacity of {max_size} members.");
            Err(ApiError::new(ErrorCode::GroupMaxSizeReached, message))
        } else if epoch != 0 {
            Err(ApiError::unknown_member(&request.member_id, &request.group_id))
        } else {
            Ok(None)
        };
    };
    let (known, previous) = (member.epoch, member.previous_epoch);
    let (relation, detail) = if epoch > known {
        ("greater", String::new())
    } else if [0, known, previous].contains(&epoch) {
        return Ok(Some(member));
    } else {
        ("smaller", format!(", and it does not match the previous member epoch ({previous})"))
    };
    let message = format!(
        "The share group member has a {relation} member epoch ({epoch}) than the one known by the \
         group coordinator ({known}){detail}. The member must abandon all its partitions and rejoin."
    );
    Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
}

/// Applies the request's fields. A null field is unchanged.
fn updated(mut member: Member, call: Call<'_>, request: &ShareGroupHeartbeatRequest) -> Member {
    if request.rack_id.is_some() {
        member.rack_id.clone_from(&request.rack_id);
    }
    if let Some(names) = &request.subscribed_topic_names {
        member.topics = names.iter().cloned().collect();
    }
    member.client_id.clone_from(&call.caller.client_id);
    member.client_host.clone_from(&call.caller.client_host);
    member
}

/// Gives the member its target, without topics that it has left. Returns whether it changed.
fn reconcile(
    member: &mut Member,
    id: &str,
    group: &ShareGroup,
    topics: &dyn Topics,
    topics_changed: bool,
) -> bool {
    let is_behind = member.epoch != group.assignment_epoch;
    if !is_behind && !topics_changed {
        return false;
    }
    let mut target = group.target.get(id).cloned().unwrap_or_default();
    target.retain(|id, _| topics.topic_name(*id).is_some_and(|it| member.topics.contains(&it)));
    if is_behind {
        member.previous_epoch = std::mem::replace(&mut member.epoch, group.assignment_epoch);
    }
    std::mem::replace(&mut member.assigned, target) != member.assigned || is_behind
}

fn assignment(member: &Member) -> Assignment {
    let topic =
        |topic_id, partitions| TopicPartitions { topic_id, partitions, ..Default::default() };
    Assignment { topic_partitions: listed(&member.assigned, topic), ..Default::default() }
}

fn leave(
    groups: &Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let (id, group) = existing(groups, &request.group_id)?;
    if !group.members.contains_key(&*request.member_id) {
        return Err(ApiError::unknown_member(&request.member_id, id));
    }
    let response = ShareGroupHeartbeatResponse {
        member_id: Some(request.member_id.clone()),
        member_epoch: LEAVE_EPOCH,
        ..Default::default()
    };
    let records = remove_member(group, context, id, &request.member_id);
    operations::write(context, id, records, Some((call.token, response.into())), Step::Nothing);
    Ok(())
}

/// Removes a member whose session has timed out.
pub(crate) fn expire_session(
    groups: &Groups,
    context: &mut Context<'_>,
    id: &Arc<str>,
    member: &str,
) {
    let Ok((_, group)) = existing(groups, id) else { return };
    let mut pending = context.output.writes.iter().flat_map(|write| &write.share_records);
    if pending.any(|record| record.group() == &**id) {
        // The removal must see the pending records, so defer it until they are applied.
        context.timers.set(session(id, member), context.now.monotonic + AFTER_WRITE);
    } else if group.members.contains_key(member) {
        let records = remove_member(group, context, id, member);
        operations::write(context, id, records, None, Step::Nothing);
    }
}

fn remove_member(
    group: &ShareGroup,
    context: &mut Context<'_>,
    id: &Arc<str>,
    member: &str,
) -> Vec<ShareRecord> {
    context.timers.cancel(&session(id, member));
    let mut draft = Draft::of(group);
    draft.extend(Records(id).remove_member(member));
    target::maybe_bump_epoch(&mut draft, context.topics, id, true);
    if draft.group().members.is_empty() {
        // The empty target is current, and the next member need not wait for the interval.
        draft.push_last(Records(id).target_epoch(Some((draft.group().epoch, 0))));
    }
    draft.into_records()
}

fn session(group: &Arc<str>, member: &str) -> TimerKey {
    TimerKey::ShareSession { group: group.clone(), member: member.into() }
}

fn start_session(context: &mut Context<'_>, id: &Arc<str>, member: &str) {
    let timeout = context.share.config.session_timeout_of(context, id);
    context.timers.set(session(id, member), context.now.monotonic + timeout);
}

/// Starts the session timers that the group's members lack.
pub(super) fn start_sessions(groups: &Groups, context: &mut Context<'_>, id: &Arc<str>) {
    let Some(group) = groups.get(id).and_then(Group::as_share) else { return };
    for member in group.members.keys() {
        if context.timers.get(&session(id, member)).is_none() {
            start_session(context, id, member);
        }
    }
}
