//! Keeps a share group's epoch and target assignment up to date with its members, its topics and
//! its initialized partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group::ShareGroup;
use super::record::Records;
use crate::assignor::{GroupSpec, MemberSpec, Partitions, simple};
use crate::consumer::{Draft, may_compute, metadata_hash};
use crate::shard::{Context, Topics};

/// Bumps the group epoch if `members_changed`, or if the target assignment is stale for another
/// reason.
pub(super) fn maybe_bump_epoch(
    draft: &mut Draft<'_, ShareGroup>,
    topics: &dyn Topics,
    group_id: &str,
    members_changed: bool,
) {
    let group = draft.group();
    let hash = metadata_hash(group.subscribed_topics(), topics);
    if members_changed || hash != group.metadata_hash || misses_initialized(group, topics) {
        draft.push(Records(group_id).epoch(Some((group.epoch.saturating_add(1), hash))));
    }
}

/// Whether partitions were initialized after the target of the current epoch was computed.
fn misses_initialized(group: &ShareGroup, topics: &dyn Topics) -> bool {
    let has_member = |topic, partition| {
        let mut targets = group.target.values().filter_map(|target| target.get(topic));
        targets.any(|partitions| partitions.contains(partition))
    };
    group.epoch <= group.assignment_epoch
        && assignable(group, topics)
            .iter()
            .any(|(topic, all)| !all.iter().all(|partition| has_member(topic, partition)))
}

/// The initialized partitions of the subscribed topics.
fn assignable(group: &ShareGroup, topics: &dyn Topics) -> Partitions {
    let ids = group.subscribed_topics().into_iter().filter_map(|name| topics.topic_id(name));
    ids.filter_map(|id| Some((id, group.state.initialized.get(&id)?.clone()))).collect()
}

/// Recomputes a stale target assignment if `share.assignment.interval.ms` has elapsed. Otherwise a
/// later heartbeat from any member does so.
pub(super) fn maybe_update(draft: &mut Draft<'_, ShareGroup>, context: &Context<'_>, id: &str) {
    let (group, now_ms) = (draft.group(), context.now.wall_clock_ms);
    if group.epoch <= group.assignment_epoch {
        return;
    }
    let interval = context.share.config.assignment_interval_of(context, id);
    if !may_compute(group.assignment_timestamp_ms, interval, now_ms) {
        return;
    }
    let assignment =
        simple::assign(&spec(group, context.topics), &assignable(group, context.topics));
    let changed =
        assignment.iter().filter(|(member, target)| group.target.get(*member) != Some(*target));
    let mut records: Vec<_> =
        changed.map(|(member, target)| Records(id).target(member, Some(target))).collect();
    records.push(Records(id).target_epoch(Some((group.epoch, now_ms))));
    draft.extend(records);
}

fn spec(group: &ShareGroup, topics: &dyn Topics) -> GroupSpec {
    let members = group.members.iter().map(|(id, member)| {
        let ids: BTreeSet<_> = member.topics.iter().filter_map(|it| topics.topic_id(it)).collect();
        let assigned = group.target.get(id).cloned().unwrap_or_default();
        (id.clone(), MemberSpec { instance_id: None, topics: Arc::new(ids), assigned })
    });
    GroupSpec { members: members.collect(), partition_counts: BTreeMap::new() }
}
