//! The consumer group protocol (KIP-848): the coordinator assigns partitions and members reconcile
//! independently.
//!
//! The *group epoch* increases when an input of the target assignment changes. The *assignment
//! epoch* is the group epoch for which the target was computed. A *member epoch* is the assignment
//! epoch that the member has reached.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `heartbeat` | ConsumerGroupHeartbeat |
//! | `base` | Group lookup, creation and conversion |
//! | `draft` | Staging and replaying records |
//! | `membership` | Joining, static members, leaving and fencing |
//! | `step` | Member updates and group epoch bumps |
//! | `target` | Assignor selection and target assignment |
//! | `reconcile` | The member state machine |
//! | `regexes`, `subscription` | Resolving subscriptions to topics |
//! | `classic`, `migration` | Classic members, upgrade and downgrade |
//! | `describe` | ConsumerGroupDescribe; epoch validation for offset requests |
//! | `group`, `member` | Persisted state |
//!
//! Invariants: a partition has at most one owner (`reconcile` and the index in `group`), epochs
//! never decrease, and replaying the log reproduces the live group (`draft`).
//!
//! # Calls from the shard
//!
//! - [`heartbeat()`] and [`describe()`], for groups of any type.
//! - [`join`], [`sync`], [`classic_heartbeat`] and [`leave`], for classic requests to a consumer
//!   group.
//! - [`replay`], for every `ConsumerGroup*` record, during loading and after each write.
//! - [`on_timer`], for `TimerKey::Consumer*` timers.
//! - [`on_written`] (after replay) and [`on_write_failed`], for writes with a [`Continuation`].
//! - [`on_loaded`], once.
//!
//! Topic changes need no call. Any member's next heartbeat rechecks the metadata hash and regular
//! expressions.

mod base;
mod classic;
mod describe;
mod draft;
mod error;
mod group;
mod heartbeat;
mod member;
mod membership;
mod migration;
mod reconcile;
mod records;
mod regexes;
mod settings;
mod step;
mod subscription;
mod target;
#[cfg(test)]
pub(crate) mod tests;
mod timers;

use std::sync::Arc;
use std::time::Duration;

use protocol::{ErrorCode, Offset};

pub(crate) use classic::{classic_heartbeat, join, leave, sync};
pub(crate) use describe::describe;
pub(crate) use draft::{Draft, Replay};
pub(crate) use error::ApiError;
pub(crate) use group::{ConsumerGroup, FIRST_EPOCH};
pub(crate) use heartbeat::{heartbeat, validate_heartbeat};
pub(crate) use migration::decode_assignment;
pub(crate) use settings::{of_group as group_setting, to_ms};
pub(crate) use subscription::metadata_hash;
pub(crate) use target::may_compute;

use crate::group::{Group, GroupKind, Groups};
use crate::record::Record;
use crate::shard::{Context, TimerKey};
use member::{LEAVE_STATIC_EPOCH, Member, MemberState};
use records::Records;

/// The action to run after a consumer group's write.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// No action on success. A failure restores the group's timers.
    Nothing { group: Arc<str> },
    /// The write converts the group to a classic group.
    Downgraded {
        group: Arc<str>,
        /// Whether the members must rejoin.
        rebalance: bool,
    },
}

impl ConsumerGroup {
    /// Tombstones for the group's metadata, excluding its offsets.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<Record> {
        let records = Records::of(&Arc::from(id));
        let mut tombstones = Vec::with_capacity(3 * self.members().len() + self.regexes.len() + 3);
        tombstones.extend(self.members().keys().map(|member| records.current_tombstone(member)));
        tombstones.extend(self.members().keys().map(|member| records.target_tombstone(member)));
        tombstones.push(records.target_epoch_tombstone());
        tombstones.extend(self.members().keys().map(|member| records.member_tombstone(member)));
        tombstones.extend(self.regexes.keys().map(|regex| records.regex_tombstone(regex)));
        tombstones.push(records.partition_metadata_tombstone());
        tombstones.push(records.epoch_tombstone());
        tombstones
    }
}

/// Applies a consumer group record. Any value creates the group, replacing a classic one if
/// necessary. The epoch tombstone deletes it.
pub(crate) fn replay(groups: &mut Groups, record: &Record, _offset: Offset, _timestamp_ms: i64) {
    let Some((id, is_value)) = of_group(record) else { return };
    if let Record::ConsumerGroupMetadata(_, None) = record {
        if groups.get(id).is_some_and(|group| group.as_consumer().is_some()) {
            groups.remove(id);
        }
        return;
    }
    if is_value {
        let group = groups
            .entry(Arc::from(id))
            .or_insert_with(|| Group::consumer(ConsumerGroup::default()));
        if group.as_consumer().is_none() {
            group.kind = GroupKind::Consumer(ConsumerGroup::default());
        }
    }
    if let Some(group) = groups.get_mut(id).and_then(Group::as_consumer_mut) {
        draft::apply(group, record);
    }
}

/// A consumer group record's group id, and whether it has a value.
fn of_group(record: &Record) -> Option<(&str, bool)> {
    Some(match record {
        Record::ConsumerGroupMetadata(key, value) => (&key.group_id, value.is_some()),
        Record::ConsumerGroupPartitionMetadata(key, value) => (&key.group_id, value.is_some()),
        Record::ConsumerGroupMemberMetadata(key, value) => (&key.group_id, value.is_some()),
        Record::ConsumerGroupTargetAssignmentMetadata(key, value) => {
            (&key.group_id, value.is_some())
        }
        Record::ConsumerGroupTargetAssignmentMember(key, value) => (&key.group_id, value.is_some()),
        Record::ConsumerGroupCurrentMemberAssignment(key, value) => {
            (&key.group_id, value.is_some())
        }
        Record::ConsumerGroupRegularExpression(key, value) => (&key.group_id, value.is_some()),
        _ => return None,
    })
}

/// Handles an expired consumer group timer.
pub(crate) fn on_timer(groups: &mut Groups, context: &mut Context<'_>, key: TimerKey) {
    if has_pending_write(context, &key) {
        // The handler must see the pending records, so defer it until they are applied.
        return context.timers.set(key, context.now.monotonic + AFTER_WRITE);
    }
    match key {
        TimerKey::ConsumerSession { group, member }
        | TimerKey::ConsumerJoin { group, member }
        | TimerKey::ConsumerSync { group, member } => {
            fence_expired(groups, context, &group, &member, |_| true);
        }
        TimerKey::ConsumerRebalance { group, member } => {
            fence_expired(groups, context, &group, &member, |member| {
                member.state == MemberState::UnrevokedPartitions
                    && member.epoch != LEAVE_STATIC_EPOCH
            });
        }
        TimerKey::ConsumerRegex { group } => regexes::resolve(groups, context, &group),
        _ => {}
    }
}

/// The delay for a timer that fires while its group has a pending write.
pub(crate) const AFTER_WRITE: Duration = Duration::from_millis(1);

/// Whether the current input has already produced records for the timer's group.
fn has_pending_write(context: &Context<'_>, key: &TimerKey) -> bool {
    let (TimerKey::ConsumerSession { group, .. }
    | TimerKey::ConsumerRebalance { group, .. }
    | TimerKey::ConsumerJoin { group, .. }
    | TimerKey::ConsumerSync { group, .. }
    | TimerKey::ConsumerRegex { group }) = key
    else {
        return false;
    };
    context.output.writes.iter().flat_map(|write| &write.records).any(|r| r.group() == &**group)
}

/// Fences a timed-out member if it still exists and `is_due` holds.
fn fence_expired(
    groups: &Groups,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    member_id: &str,
    is_due: impl FnOnce(&Member) -> bool,
) {
    let Some(group) = groups.get(group_id).and_then(Group::as_consumer) else { return };
    if group.member(member_id).is_some_and(is_due) {
        membership::fence(group, context, group_id, &[member_id]).write(context, group_id);
    }
}

/// Runs the continuation of a write that was appended and replayed.
pub(crate) fn on_written(groups: &mut Groups, context: &mut Context<'_>, then: Continuation) {
    match then {
        Continuation::Nothing { .. } => {}
        Continuation::Downgraded { group, rebalance } => {
            crate::classic::start_sessions(groups, context, &group);
            if rebalance {
                crate::classic::rebalance(groups, context, &group);
            }
        }
    }
}

/// Restores the timers cancelled for a failed write. Timers set in anticipation of success remain
/// and fire harmlessly. The shard fails the responses.
pub(crate) fn on_write_failed(
    groups: &mut Groups,
    context: &mut Context<'_>,
    then: Continuation,
    _error: ErrorCode,
) {
    let (Continuation::Nothing { group } | Continuation::Downgraded { group, .. }) = then;
    start_timers(groups, context, &group);
}

/// Restarts all member sessions after loading. Any member may have missed the previous
/// coordinator's last response.
pub(crate) fn on_loaded(groups: &mut Groups, context: &mut Context<'_>) {
    for group in groups.values_mut().filter_map(Group::as_consumer_mut) {
        group.forget_acknowledgements();
    }
    let ids: Vec<Arc<str>> = groups.keys().cloned().collect();
    for id in ids {
        start_timers(groups, context, &id);
    }
}

/// Starts missing session timers and, for KIP-848 members, their revocation timers.
fn start_timers(groups: &Groups, context: &mut Context<'_>, group_id: &Arc<str>) {
    let Some(group) = groups.get(group_id).and_then(Group::as_consumer) else { return };
    for (id, member) in group.members() {
        if timers::has_session(context, group_id, id) {
            continue;
        }
        let timeout = match &member.classic {
            Some(classic) => settings::from_ms(classic.session_timeout_ms),
            None => settings::session_timeout(context, group_id),
        };
        timers::start_session(context, group_id, id, timeout);
        if !member.is_classic() && member.state == MemberState::UnrevokedPartitions {
            timers::set_rebalance(context, group_id, id, true, member.rebalance_timeout_ms);
        }
    }
}
