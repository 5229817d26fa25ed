//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic members of a consumer group (KIP-848
//! online migration). The coordinator assigns partitions, so there is no leader. A member's
//! generation is its epoch.
//!
//! Each rebalance of a classic member is one reconciliation step: Heartbeat triggers a rejoin,
//! JoinGroup reports the owned partitions, and SyncGroup returns the new assignment.

use std::sync::Arc;

use protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    SyncGroupRequest, SyncGroupResponse,
};
use protocol::{ErrorCode, Offset};

use super::base;
use super::draft::Draft;
use super::error::ApiError;
use super::group::ConsumerGroup;
use super::member::{Member, MemberState};
use super::membership::{self, Joiner, static_member};
use super::migration;
use super::records::Records;
use super::{Continuation, settings, step, target, timers};
use crate::classic::{self, CONSUMER};
use crate::group::Groups;
use crate::shard::{Call, Context, MigrationPolicy};

/// The first version in which a new dynamic member must retry with its assigned id (KIP-394).
const NEEDS_MEMBER_ID: i16 = 4;

/// Handles JoinGroup for a non-empty consumer group. An empty one is replaced by a classic group
/// instead.
pub(crate) fn join(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: JoinGroupRequest,
) {
    if let Err(error) = join_members(groups, context, call, &request) {
        let response = classic::join_error(call.version, &request.member_id, error.code);
        context.output.respond(call.token, response);
    }
}

fn join_members(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &JoinGroupRequest,
) -> Result<(), ApiError> {
    let (group_id, group, seen) = base::existing(groups, &request.group_id)?;
    let instance_id = request.group_instance_id.as_deref();
    check_join(group, context, request)?;
    let Some(member_id) = member_id(context, call, request) else { return Ok(()) };

    let mut draft = Draft::of(group);
    let downgrades = instance_id
        .and_then(|instance_id| group.static_member(instance_id))
        .is_some_and(|(_, replaced)| migration::downgrades_when_replaced(group, context, replaced));
    let joiner = Joiner {
        group_id: &group_id,
        member_id: &member_id,
        instance_id,
        create: instance_id.is_none() || request.member_id.is_empty(),
        classic: true,
        epoch: -1,
        owned: None,
    };
    let before = joiner.get_or_create(&mut draft)?;
    let metadata = &request.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?.metadata;
    let subscription =
        migration::read_subscription(metadata).ok_or(ErrorCode::UnknownServerError)?;
    let owned = migration::owned_of(&subscription, context.topics);
    let changed = changed(&before, request, subscription, call);
    let subscription_changed =
        step::update_member(&mut draft, context, &group_id, &member_id, &before, &changed)?;
    if !downgrades {
        target::maybe_update(&mut draft, context, &group_id);
    }
    let after = if downgrades && subscription_changed {
        changed
    } else {
        let owned = Some(&owned);
        step::reconcile(
            &mut draft,
            context,
            &group_id,
            &member_id,
            changed,
            subscription_changed,
            owned,
        )?
    };

    let response = joined(&after, &member_id, request);
    let checked = step::checked(&draft, context);
    if downgrades {
        let records = replaced_by_classic(draft, context, &group_id, &member_id, &after);
        let then = Continuation::Downgraded { group: group_id, rebalance: subscription_changed };
        base::write_then(context, records, vec![(call.token, response.into())], then);
        return Ok(());
    }
    let session = settings::from_ms(request.session_timeout_ms);
    timers::start_session(context, &group_id, &member_id, session);
    timers::expect_sync(context, &group_id, &member_id, after.rebalance_timeout_ms);
    let records = draft.into_records();
    base::respond(context, &group_id, call.token, records, response, seen);
    base::note_checked(groups, &group_id, checked);
    Ok(())
}

/// Returns the request's member id or generates one. Returns `None` after responding with
/// `MEMBER_ID_REQUIRED` to a new dynamic member.
fn member_id(
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &JoinGroupRequest,
) -> Option<String> {
    if !request.member_id.is_empty() {
        return Some(request.member_id.clone());
    }
    let generated = membership::new_member_id(context);
    if request.group_instance_id.is_none() && call.version >= NEEDS_MEMBER_ID {
        let response = classic::join_error(call.version, &generated, ErrorCode::MemberIdRequired);
        context.output.respond(call.token, response);
        return None;
    }
    Some(generated)
}

/// Validates the request before any state changes.
fn check_join(
    group: &ConsumerGroup,
    context: &Context<'_>,
    request: &JoinGroupRequest,
) -> Result<(), ApiError> {
    if context.config.migration_policy == MigrationPolicy::Disabled {
        return Err(ErrorCode::InconsistentGroupProtocol.into());
    }
    let instance_id = request.group_instance_id.as_deref();
    membership::check_capacity(group, context.config, &request.member_id, instance_id)?;
    let names = request.protocols.iter().map(|protocol| protocol.name.as_str());
    if request.protocol_type != CONSUMER || !group.supports_one_of(names) {
        return Err(ErrorCode::InconsistentGroupProtocol.into());
    }
    Ok(())
}

/// Returns the member updated from its JoinGroup request.
fn changed(
    before: &Member,
    request: &JoinGroupRequest,
    subscription: protocol::messages::ConsumerProtocolSubscription,
    call: Call<'_>,
) -> Member {
    let mut member = before.clone();
    if request.group_instance_id.is_some() {
        member.instance_id.clone_from(&request.group_instance_id);
    }
    if subscription.rack_id.is_some() {
        member.rack_id = subscription.rack_id;
    }
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    member.topics = subscription.topics.into_iter().collect();
    // Classic clients match regular expressions themselves.
    member.regex = String::new();
    member.client_id.clone_from(&call.caller.client_id);
    member.client_host.clone_from(&call.caller.client_host);
    let protocols = request.protocols.iter();
    member.classic = Some(migration::classic_metadata(
        request.session_timeout_ms,
        protocols.map(|protocol| (protocol.name.clone(), protocol.metadata.clone())),
    ));
    member
}

fn joined(member: &Member, member_id: &str, request: &JoinGroupRequest) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id: member.epoch,
        protocol_type: Some(CONSUMER.to_owned()),
        protocol_name: request.protocols.first().map(|protocol| protocol.name.clone()),
        member_id: member_id.to_owned(),
        ..JoinGroupResponse::default()
    }
}

/// The records that replace a static member and then downgrade the group.
fn replaced_by_classic(
    mut draft: Draft<'_>,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    member_id: &str,
    after: &Member,
) -> Vec<crate::record::Record> {
    draft.push(Records::of(group_id).member(member_id, after));
    draft.push(Records::of(group_id).current(member_id, after));
    let group = draft.group();
    let classic = migration::classic_record(group.members().iter(), group.epoch, context, group_id);
    let mut removed = group.tombstones(group_id);
    removed.push(classic);
    for id in draft.base().members().keys().chain(group.members().keys()) {
        timers::cancel(context, group_id, id);
    }
    let mut records = draft.into_records();
    records.extend(removed);
    records
}

/// A classic member with its group.
struct Found<'g> {
    group_id: Arc<str>,
    group: &'g ConsumerGroup,
    member: &'g Member,
    /// The last offset written for the group.
    seen: Option<Offset>,
}

/// Looks up the requesting classic member and validates its generation.
fn classic_member<'g>(
    groups: &'g Groups,
    group_id: &str,
    member_id: &str,
    instance_id: Option<&str>,
    generation: i32,
) -> Result<Found<'g>, ErrorCode> {
    let (group_id, group, seen) =
        base::existing(groups, group_id).map_err(|_| ErrorCode::UnknownMemberId)?;
    let member = match instance_id {
        None => group.member(member_id).ok_or(ErrorCode::UnknownMemberId)?,
        Some(instance_id) => {
            static_member(group, member_id, instance_id).map_err(|error| error.code)?
        }
    };
    if !member.is_classic() {
        return Err(ErrorCode::UnknownMemberId);
    }
    if member.epoch != generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    Ok(Found { group_id, group, member, seen })
}

/// Handles SyncGroup for a consumer group.
pub(crate) fn sync(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: SyncGroupRequest,
) {
    match sync_member(groups, context, &request) {
        Ok((response, seen)) => context.output.respond_after_commit(call.token, response, seen),
        Err(error) => context.output.respond(call.token, classic::sync_error(error)),
    }
}

fn sync_member(
    groups: &Groups,
    context: &mut Context<'_>,
    request: &SyncGroupRequest,
) -> Result<(SyncGroupResponse, Option<Offset>), ErrorCode> {
    let Found { group_id, group, member, seen } = classic_member(
        groups,
        &request.group_id,
        &request.member_id,
        request.group_instance_id.as_deref(),
        request.generation_id,
    )?;
    let known = member.classic.as_ref().and_then(|classic| classic.supported_protocols.first());
    let name = known.map(|protocol| protocol.name.as_str());
    let is_other_type = request.protocol_type.as_deref().is_some_and(|given| given != CONSUMER);
    let is_other_name = request.protocol_name.is_some() && request.protocol_name.as_deref() != name;
    if is_other_type || is_other_name {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    // A member that must revoke has already rejoined for that, and gets its reduced assignment.
    if group.epoch > member.epoch && member.state != MemberState::UnrevokedPartitions {
        let timeout_ms = member.rebalance_timeout_ms;
        timers::expect_join(context, &group_id, &request.member_id, timeout_ms);
        return Err(ErrorCode::RebalanceInProgress);
    }
    timers::synced(context, &group_id, &request.member_id);
    renew_session(context, &group_id, &request.member_id, member);
    let response = SyncGroupResponse {
        protocol_type: request.protocol_type.clone(),
        protocol_name: request.protocol_name.clone(),
        assignment: migration::write_assignment(member, context.topics),
        ..SyncGroupResponse::default()
    };
    Ok((response, seen))
}

fn renew_session(context: &mut Context<'_>, group_id: &Arc<str>, member_id: &str, member: &Member) {
    if let Some(classic) = &member.classic {
        let timeout = settings::from_ms(classic.session_timeout_ms);
        timers::start_session(context, group_id, member_id, timeout);
    }
}

/// Handles a classic member's Heartbeat. The member must rejoin if the group epoch has advanced, it
/// has partitions to revoke, or all partitions it awaits have been released.
pub(crate) fn classic_heartbeat(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: HeartbeatRequest,
) {
    let found = classic_member(
        groups,
        &request.group_id,
        &request.member_id,
        request.group_instance_id.as_deref(),
        request.generation_id,
    );
    let error = match found {
        Err(error) => error,
        Ok(Found { group_id, group, member, .. }) => {
            renew_session(context, &group_id, &request.member_id, member);
            let to_join = match member.state {
                _ if member.epoch < group.epoch => true,
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => {
                    !migration::waits_for_others(group, &request.member_id, member)
                }
                MemberState::Stable | MemberState::Unknown(_) => false,
            };
            if to_join {
                let timeout_ms = member.rebalance_timeout_ms;
                timers::expect_join(context, &group_id, &request.member_id, timeout_ms);
                ErrorCode::RebalanceInProgress
            } else {
                ErrorCode::None
            }
        }
    };
    let response = HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() };
    context.output.respond(call.token, response);
}

/// Handles LeaveGroup for a consumer group. It can also remove KIP-848 members.
pub(crate) fn leave(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: LeaveGroupRequest,
) {
    let Ok((group_id, group, seen)) = base::existing(groups, &request.group_id) else { return };
    let mut leaving: Vec<&str> = Vec::new();
    let mut results = Vec::new();
    for identity in classic::leaving_members(call.version, request) {
        let found =
            leaving_member(group, &identity.member_id, identity.group_instance_id.as_deref());
        leaving.extend(found.ok());
        results.push((identity, found.map(|_| ())));
    }
    leaving.sort_unstable();
    leaving.dedup();
    let response = classic::leave_response(call.version, results);
    let fenced = membership::fence(group, context, &group_id, &leaving);
    fenced.respond(context, &group_id, call.token, response, seen);
}

/// Resolves a leaving member. An administrator can identify a static member by instance id alone.
fn leaving_member<'g>(
    group: &'g ConsumerGroup,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<&'g str, ErrorCode> {
    match instance_id {
        None => group
            .members()
            .get_key_value(member_id)
            .map(|(id, _)| &**id)
            .ok_or(ErrorCode::UnknownMemberId),
        Some(instance_id) => {
            let (id, _) = group.static_member(instance_id).ok_or(ErrorCode::UnknownMemberId)?;
            if member_id.is_empty() || **id == *member_id {
                Ok(id)
            } else {
                Err(ErrorCode::FencedInstanceId)
            }
        }
    }
}
