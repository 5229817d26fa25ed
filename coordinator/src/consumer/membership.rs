//! Consumer group membership: joining, static member replacement, leaving and fencing.
//!
//! The batch that removes a fenced member also releases its partitions, so they cannot be
//! reassigned earlier.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::base;
use super::draft::Draft;
use super::error::ApiError;
use super::group::ConsumerGroup;
use super::member::{LEAVE_STATIC_EPOCH, Member, Owned};
use super::migration;
use super::records::Records;
use super::{subscription, timers};
use crate::assignor::Partitions;
use crate::group::Groups;
use crate::shard::{Call, Context, ShardConfig};

/// A random member id. One that starts with a dash would look like an option to Kafka's tools.
pub(super) fn new_member_id(context: &mut Context<'_>) -> String {
    loop {
        let id = context.random.uuid().to_base64();
        if !id.starts_with('-') {
            return id;
        }
    }
}

/// Enforces `group.consumer.max.size` for new members.
pub(super) fn check_capacity(
    group: &ConsumerGroup,
    config: &ShardConfig,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<(), ApiError> {
    let replaces = instance_id.is_some_and(|id| group.static_member(id).is_some());
    let full = group.members().len() >= config.consumer_max_size;
    if full && !replaces && group.member(member_id).is_none() {
        return Err(ApiError::new(
            ErrorCode::GroupMaxSizeReached,
            format!(
                "The consumer group has reached its maximum capacity of {} members.",
                config.consumer_max_size
            ),
        ));
    }
    Ok(())
}

/// The member identity and state carried by a request.
#[derive(Clone, Copy)]
pub(super) struct Joiner<'a> {
    pub group_id: &'a Arc<str>,
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    /// Whether an unknown member may be created.
    pub create: bool,
    /// Whether the request uses the classic protocol, whose generation is validated elsewhere.
    pub classic: bool,
    /// The member epoch in the request.
    pub epoch: i32,
    /// The partitions reported as owned.
    pub owned: Option<&'a Partitions>,
}

impl Joiner<'_> {
    /// Returns the member's state before the request. A new member is not staged yet, but a static
    /// member replacement is.
    pub(super) fn get_or_create(&self, draft: &mut Draft<'_>) -> Result<Member, ApiError> {
        match self.instance_id {
            None => self.dynamic(draft.group()),
            Some(instance_id) if self.create => self.static_joining(draft, instance_id),
            Some(instance_id) => {
                let member = self.static_known(draft.group(), instance_id)?;
                self.check_epoch(member)?;
                Ok(member.clone())
            }
        }
    }

    fn dynamic(&self, group: &ConsumerGroup) -> Result<Member, ApiError> {
        match group.member(self.member_id) {
            Some(member) => {
                self.check_epoch(member)?;
                Ok(member.clone())
            }
            None if self.create => Ok(Member::default()),
            None => Err(ApiError::unknown_member(self.member_id, self.group_id)),
        }
    }

    fn static_joining(&self, draft: &mut Draft<'_>, instance_id: &str) -> Result<Member, ApiError> {
        let Some((old_id, old)) = draft.group().static_member(instance_id) else {
            return Ok(draft.group().member(self.member_id).cloned().unwrap_or_default());
        };
        // If both use the consumer protocol, the existing member must have left first.
        if !self.classic && !old.is_classic() && old.epoch != LEAVE_STATIC_EPOCH {
            return Err(ApiError::new(
                ErrorCode::UnreleasedInstanceId,
                format!(
                    "Static member {} with instance id {instance_id} cannot join the group because \
                     the instance id is owned by {old_id} member.",
                    self.member_id
                ),
            ));
        }
        let old_id = old_id.clone();
        let mut new = old.clone();
        new.epoch = 0;
        new.previous_epoch = 0;
        new.reset_assignment_epochs();
        let target = draft.group().target_of(&old_id, None);
        let records = Records::of(self.group_id);
        draft.extend(records.remove_member(&old_id));
        draft.push(records.member(self.member_id, &new));
        draft.push(records.target(self.member_id, &target));
        draft.push(records.current(self.member_id, &new));
        Ok(new)
    }

    fn static_known<'g>(
        &self,
        group: &'g ConsumerGroup,
        instance_id: &str,
    ) -> Result<&'g Member, ApiError> {
        static_member(group, self.member_id, instance_id)
    }

    /// Fences a mismatched epoch. To tolerate a lost response, the previous epoch is accepted if
    /// the client owns a subset of its assignment.
    fn check_epoch(&self, member: &Member) -> Result<(), ApiError> {
        if self.classic || self.epoch == 0 || self.epoch == member.epoch {
            return Ok(());
        }
        let response_was_lost = self.epoch < member.epoch
            && self.epoch == member.previous_epoch
            && self.owned.is_some_and(|owned| is_subset(owned, &member.assigned));
        if response_was_lost {
            return Ok(());
        }
        let order = if self.epoch > member.epoch { "greater" } else { "smaller" };
        Err(ApiError::new(
            ErrorCode::FencedMemberEpoch,
            format!(
                "The consumer group member has a {order} member epoch ({}) than the one known by the \
                 group coordinator ({}). The member must abandon all its partitions and rejoin.",
                self.epoch, member.epoch
            ),
        ))
    }
}

fn is_subset(owned: &Partitions, assigned: &Owned) -> bool {
    owned.iter().all(|(topic, partitions)| {
        assigned.get(topic).is_some_and(|has| partitions.iter().all(|at| has.contains_key(at)))
    })
}

/// Looks up a static member and verifies its member id.
pub(super) fn static_member<'g>(
    group: &'g ConsumerGroup,
    member_id: &str,
    instance_id: &str,
) -> Result<&'g Member, ApiError> {
    let Some((id, member)) = group.static_member(instance_id) else {
        return Err(ApiError::new(
            ErrorCode::UnknownMemberId,
            format!("Instance id {instance_id} is unknown."),
        ));
    };
    if **id != *member_id {
        return Err(ApiError::new(
            ErrorCode::FencedInstanceId,
            format!(
                "Static member {member_id} with instance id {instance_id} was fenced by member {id}."
            ),
        ));
    }
    Ok(member)
}

/// Handles a leave heartbeat. With epoch -2, a static member keeps its partitions until its session
/// expires.
pub(super) fn leave(
    groups: &mut Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let (group_id, group, seen) = base::existing(groups, &request.group_id)?;
    let member = match &request.instance_id {
        Some(instance_id) => static_member(group, &request.member_id, instance_id)?,
        None => group
            .member(&request.member_id)
            .ok_or_else(|| ApiError::unknown_member(&request.member_id, &group_id))?,
    };
    let response = ConsumerGroupHeartbeatResponse {
        member_id: Some(request.member_id.clone()),
        member_epoch: request.member_epoch,
        ..Default::default()
    };
    if request.member_epoch == LEAVE_STATIC_EPOCH {
        let mut away = member.clone();
        away.epoch = LEAVE_STATIC_EPOCH;
        away.revoking.clear();
        away.reset_assignment_epochs();
        let record = Records::of(&group_id).current(&request.member_id, &away);
        base::respond(context, &group_id, call.token, vec![record], response, seen);
        return Ok(());
    }
    let fenced = fence(group, context, &group_id, &[&request.member_id]);
    fenced.respond(context, &group_id, call.token, response, seen);
    Ok(())
}

/// The records that fence members, and whether they downgrade the group.
pub(super) struct Fenced {
    pub records: Vec<crate::record::Record>,
    pub downgraded: bool,
}

impl Fenced {
    /// Writes the records, then responds.
    pub(super) fn respond(
        self,
        context: &mut Context<'_>,
        group_id: &Arc<str>,
        token: crate::shard::Token,
        response: impl Into<protocol::messages::ResponseBody>,
        seen: Option<protocol::Offset>,
    ) {
        if self.downgraded {
            migration::write_downgrade(
                context,
                group_id,
                self.records,
                vec![(token, response.into())],
            );
        } else {
            base::respond(context, group_id, token, self.records, response, seen);
        }
    }

    /// Writes the records without a response.
    pub(super) fn write(self, context: &mut Context<'_>, group_id: &Arc<str>) {
        if self.downgraded {
            migration::write_downgrade(context, group_id, self.records, Vec::new());
        } else {
            base::write(context, group_id, self.records, Vec::new());
        }
    }
}

/// Removes members and regular expressions that only they used, and bumps the group epoch.
/// Downgrades the group if only classic members remain and the policy allows it.
pub(super) fn fence(
    group: &ConsumerGroup,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    members: &[&str],
) -> Fenced {
    if members.is_empty() {
        return Fenced { records: Vec::new(), downgraded: false };
    }
    if let Some(records) = migration::downgrade_without(group, context, group_id, members) {
        return Fenced { records, downgraded: true };
    }
    let records = Records::of(group_id);
    let mut draft = Draft::of(group);
    let mut regexes: Vec<&str> = Vec::new();
    for id in members {
        if let Some(member) = group.member(id).filter(|member| !member.regex.is_empty()) {
            regexes.push(&member.regex);
        }
        draft.extend(records.remove_member(id));
        timers::cancel(context, group_id, id);
    }
    regexes.sort_unstable();
    regexes.dedup();
    for regex in regexes {
        if draft.group().regex_subscribers(regex) == 0 {
            draft.push(records.regex_tombstone(regex));
        }
    }
    let names = draft.group().subscribed_topics();
    let hash = subscription::metadata_hash(names.iter().map(String::as_str), context.topics);
    let epoch = group.epoch + 1;
    draft.push(records.epoch(epoch, hash));
    if draft.group().is_empty() {
        // There is nothing to assign. A zero timestamp lets the next member skip the assignment
        // interval.
        draft.push(records.target_epoch(epoch, 0));
    }
    Fenced { records: draft.into_records(), downgraded: false }
}
