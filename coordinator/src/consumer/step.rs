//! Member update and reconciliation steps shared by ConsumerGroupHeartbeat and JoinGroup.

use std::sync::Arc;

use protocol::ErrorCode;

use super::draft::Draft;
use super::error::ApiError;
use super::member::{Member, MemberState};
use super::reconcile::{Reconciliation, UnknownState};
use super::records::Records;
use super::regexes::{self, RegexChange};
use super::{subscription, target, timers};
use crate::assignor::Partitions;
use crate::shard::Context;

/// Stages a new or changed member and bumps the group epoch if the target assignment is stale.
/// Returns whether the subscription changed.
pub(super) fn update_member(
    draft: &mut Draft<'_>,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    member_id: &str,
    before: &Member,
    changed: &Member,
) -> Result<bool, ApiError> {
    let records = Records::of(group_id);
    let assignor = target::preferred_assignor(context.config, draft.group());
    let regex = RegexChange::of(draft.group(), before, changed)?;
    if changed != before || draft.group().member(member_id).is_none() {
        draft.push(records.member(member_id, changed));
    }
    if let Some(removed) = regex.unsubscribed {
        draft.push(records.regex_tombstone(removed));
    }
    regexes::maybe_refresh(draft, context, group_id, regex.must_resolve);

    let names_changed = changed.topics != before.topics;
    let assignor_changed = target::preferred_assignor(context.config, draft.group()) != assignor;
    let mut bump = names_changed || regex.changes_target || assignor_changed;
    if bump || metadata_is_unchecked(draft, context) {
        let names = draft.group().subscribed_topics();
        let hash = subscription::metadata_hash(names.iter().map(String::as_str), context.topics);
        bump |= hash != draft.group().metadata_hash;
        if bump {
            let epoch = draft.group().epoch + 1;
            draft.push(records.epoch(epoch, hash));
        }
        if draft.group().has_partition_metadata {
            draft.push(records.partition_metadata_tombstone());
        }
    }
    Ok(names_changed || regex.changed)
}

/// Whether topics changed since the last hash check, or that check's write failed.
fn metadata_is_unchecked(draft: &Draft<'_>, context: &Context<'_>) -> bool {
    let group = draft.group();
    group
        .checked
        .is_none_or(|(version, epoch)| version != context.topics.version() || group.epoch < epoch)
}

/// The metadata version and group epoch to cache as checked after the request.
pub(super) fn checked(draft: &Draft<'_>, context: &Context<'_>) -> (u64, i32) {
    (context.topics.version(), draft.group().epoch)
}

/// Runs one reconciliation step and returns the updated member.
pub(super) fn reconcile(
    draft: &mut Draft<'_>,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    member_id: &str,
    member: Member,
    subscription_changed: bool,
    owned: Option<&Partitions>,
) -> Result<Member, ApiError> {
    let group = draft.group();
    let target_epoch = group.assignment_epoch;
    if !subscription_changed && member.is_reconciled_to(target_epoch) {
        return Ok(member);
    }
    let target = group.target_of(member_id, member.instance_id.as_deref());
    let subscribed = subscription::ids(group, &member, context.topics);
    let after = Reconciliation {
        target_epoch,
        target: &target,
        subscribed: &subscribed,
        subscription_changed,
        owned,
        is_free: &|topic, partition| group.owner(topic, partition).is_none(),
    }
    .apply(&member)
    .map_err(|UnknownState| {
        ApiError::new(
            ErrorCode::FencedMemberEpoch,
            "The consumer group member is in a unknown state. The member must abandon all its \
             partitions and rejoin.",
        )
    })?;
    if after != member {
        draft.push_last(Records::of(group_id).current(member_id, &after));
        if !after.is_classic() {
            let revokes = after.state == MemberState::UnrevokedPartitions;
            timers::set_rebalance(
                context,
                group_id,
                member_id,
                revokes,
                after.rebalance_timeout_ms,
            );
        }
    }
    Ok(after)
}
