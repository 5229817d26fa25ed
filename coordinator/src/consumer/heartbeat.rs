//! ConsumerGroupHeartbeat handling (KIP-848): joins, liveness and subscription changes.
//!
//! A heartbeat has three steps. It updates the member and bumps the group epoch if necessary,
//! brings the target assignment up to that epoch, and reconciles the member with its target.
//! `membership` handles leaving.
//!
//! Responses repeat the assignment until the member reports it as its owned partitions. Kafka sends
//! a change once, but the response may go to a heartbeat that has timed out, and the member epoch
//! need not change with it. Clients ignore an assignment that they already have.
//!
//! Version 1 adds regular expressions and requires client-generated member ids.

use protocol::ErrorCode;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedTopic;
use protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use replication::bugs::HistoricalBug;

use super::base::{self, Base};
use super::error::ApiError;
use super::member::{LEAVE_EPOCH, LEAVE_STATIC_EPOCH, Member, partitions_of};
use super::membership::{self, Joiner};
use super::{settings, step, timers};
use crate::assignor::Partitions;
use crate::group::{Group, Groups};
use crate::shard::{Call, Context, ShardConfig};

/// The first version in which clients generate their member ids.
const CLIENT_GENERATED_MEMBER_IDS: i16 = 1;

/// Handles ConsumerGroupHeartbeat for a group of any type.
pub(crate) fn heartbeat(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) {
    let done = match request.member_epoch {
        LEAVE_EPOCH | LEAVE_STATIC_EPOCH => membership::leave(groups, context, call, &request),
        _ => join_or_update(groups, context, call, &request),
    };
    if let Err(error) = done {
        context.output.respond(call.token, error_response(error));
    }
}

/// The response to a heartbeat that is invalid in every group state.
pub(crate) fn validate_heartbeat(
    config: &ShardConfig,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> Option<ConsumerGroupHeartbeatResponse> {
    check(config, version, request).err().map(error_response)
}

fn error_response(error: ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}

fn check(
    config: &ShardConfig,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    if !config.consumer_protocol_enabled {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    let not_empty = |text: Option<&str>, name: &str| match text {
        Some(text) if text.trim().is_empty() => {
            Err(ApiError::invalid(format!("{name} can't be empty.")))
        }
        _ => Ok(()),
    };
    not_empty(Some(&request.group_id), "GroupId")?;
    not_empty(request.instance_id.as_deref(), "InstanceId")?;
    not_empty(request.rack_id.as_deref(), "RackId")?;
    if version >= CLIENT_GENERATED_MEMBER_IDS || request.member_epoch != 0 {
        not_empty(Some(&request.member_id), "MemberId")?;
    }
    match request.member_epoch {
        0 => check_first(request)?,
        LEAVE_STATIC_EPOCH if request.instance_id.is_none() => {
            return Err(ApiError::invalid("InstanceId can't be null."));
        }
        epoch if epoch < LEAVE_STATIC_EPOCH => {
            return Err(ApiError::invalid("MemberEpoch is invalid."));
        }
        _ => {}
    }
    let assignors = &config.consumer_assignors;
    match &request.server_assignor {
        Some(name) if !assignors.contains(name) => Err(ApiError::new(
            ErrorCode::UnsupportedAssignor,
            format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                assignors.join(", ")
            ),
        )),
        _ => Ok(()),
    }
}

/// A joining member must send a full request and own no partitions.
fn check_first(request: &ConsumerGroupHeartbeatRequest) -> Result<(), ApiError> {
    if request.rebalance_timeout_ms == -1 {
        return Err(ApiError::invalid("RebalanceTimeoutMs must be provided in first request."));
    }
    if request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) {
        return Err(ApiError::invalid("TopicPartitions must be empty when (re-)joining."));
    }
    if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return Err(ApiError::invalid(
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        ));
    }
    Ok(())
}

/// Handles a heartbeat from a member that is not leaving.
fn join_or_update(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let joins = request.member_epoch == 0;
    let base = Base::find(groups, &request.group_id, joins)?;
    let group_id = base.group_id.clone();
    let mut draft = base.draft(context)?;

    let instance_id = request.instance_id.as_deref();
    membership::check_capacity(draft.group(), context.config, &request.member_id, instance_id)?;
    let owned = request.topic_partitions.as_deref().map(owned_partitions);
    let member_id = match request.member_id.as_str() {
        "" => membership::new_member_id(context),
        given => given.to_owned(),
    };
    let joiner = Joiner {
        group_id: &group_id,
        member_id: &member_id,
        instance_id,
        create: joins,
        classic: false,
        epoch: request.member_epoch,
        owned: owned.as_ref(),
    };
    let mut before = joiner.get_or_create(&mut draft)?;
    if let Some(owned) = &owned {
        before.unacknowledged = *owned != partitions_of(&before.assigned);
        before.reported = Some(owned.clone());
    }

    let changed = changed(&before, request, call);
    let subscription_changed =
        step::update_member(&mut draft, context, &group_id, &member_id, &before, &changed)?;
    super::target::maybe_update(&mut draft, context, &group_id);
    let after = step::reconcile(
        &mut draft,
        context,
        &group_id,
        &member_id,
        changed,
        subscription_changed,
        owned.as_ref(),
    )?;

    let response = response(context, &group_id, &member_id, request, &before, &after);
    timers::start_session(
        context,
        &group_id,
        &member_id,
        settings::session_timeout(context, &group_id),
    );
    let checked = step::checked(&draft, context);
    let upgraded = base.is_upgrade();
    let seen = base.written;
    let records = draft.into_records();
    base::respond(context, &group_id, call.token, records, response, seen);
    base::note_checked(groups, &group_id, checked);
    // If the records change the assignment, replaying them overrides this.
    if let Some(group) = groups.get_mut(&group_id).and_then(Group::as_consumer_mut) {
        group.set_acknowledgement(&member_id, before);
    }
    if upgraded {
        base::release_classic(groups, context, &group_id);
    }
    Ok(())
}

/// Returns the member updated from the request.
fn changed(before: &Member, request: &ConsumerGroupHeartbeatRequest, call: Call<'_>) -> Member {
    let mut member = before.clone();
    if request.instance_id.is_some() {
        member.instance_id.clone_from(&request.instance_id);
    }
    if request.rack_id.is_some() {
        member.rack_id.clone_from(&request.rack_id);
    }
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if request.server_assignor.is_some() {
        member.server_assignor.clone_from(&request.server_assignor);
    }
    if let Some(names) = &request.subscribed_topic_names {
        member.topics = names.iter().cloned().collect();
    }
    if let Some(regex) = &request.subscribed_topic_regex {
        member.regex.clone_from(regex);
    }
    member.client_id.clone_from(&call.caller.client_id);
    member.client_host.clone_from(&call.caller.client_host);
    member.classic = None;
    member
}

/// Includes the assignment if it changed, the request is full, or the member may have missed it.
fn response(
    context: &Context<'_>,
    group_id: &str,
    member_id: &str,
    request: &ConsumerGroupHeartbeatRequest,
    before: &Member,
    after: &Member,
) -> ConsumerGroupHeartbeatResponse {
    let is_full_request = request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some();
    let mut assigned = partitions_of(&after.assigned);
    let is_changed = assigned != partitions_of(&before.assigned);
    // A request with the previous epoch was sent without knowledge of the last response, so its
    // owned partitions acknowledge nothing that the response changed.
    let may_have_missed = (before.unacknowledged || request.member_epoch != before.epoch)
        && !context.rules.has(HistoricalBug::AssignmentSentOnce);
    // A client that has missed a grant sees no change in its revocation, and never reports it. It may
    // just be slow to report the grant, so the partitions cannot be released either.
    if may_have_missed && !is_changed && after.reported.as_ref() == Some(&assigned) {
        for (topic, partitions) in partitions_of(&after.revoking) {
            assigned.entry(topic).or_default().extend(partitions);
        }
    }
    let sends_assignment =
        request.member_epoch == 0 || is_full_request || is_changed || may_have_missed;
    ConsumerGroupHeartbeatResponse {
        member_id: Some(member_id.to_owned()),
        member_epoch: after.epoch,
        heartbeat_interval_ms: settings::to_ms(settings::heartbeat_interval(context, group_id)),
        assignment: sends_assignment.then(|| assignment(&assigned)),
        ..Default::default()
    }
}

fn assignment(partitions: &Partitions) -> Assignment {
    let topic_partitions = partitions
        .iter()
        .map(|(topic, of_topic)| TopicPartitions {
            topic_id: *topic,
            partitions: of_topic.iter().copied().collect(),
            ..Default::default()
        })
        .collect();
    Assignment { topic_partitions, ..Default::default() }
}

fn owned_partitions(topics: &[OwnedTopic]) -> Partitions {
    let mut owned = Partitions::new();
    for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        owned.entry(topic.topic_id).or_default().extend(&topic.partitions);
    }
    owned
}
