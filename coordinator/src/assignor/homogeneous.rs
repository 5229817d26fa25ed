//! The `uniform` assignor for groups with identical subscriptions.
//!
//! All members get the same base quota. The remainder goes to those that already own the most,
//! which minimizes partition movement.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;

use super::{Assignment, GroupSpec, Partitions, size};

/// Computes an assignment in which partition counts differ by at most one.
pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let (mut assignment, taken) = group.kept();
    let Some(first) = group.members.values().next() else { return assignment };

    let mut free: Vec<(Uuid, i32)> = Vec::new();
    let mut total = 0;
    for topic in first.topics.iter() {
        let count = group.partition_count(topic);
        total += usize::try_from(count).unwrap_or(0);
        free.extend((0..count).map(|at| (*topic, at)).filter(|at| !taken.contains(at)));
    }

    let quotas = quotas(&assignment, total);
    for (id, partitions) in &mut assignment {
        free.extend(trim_to_quota(partitions, quotas[id]));
    }
    let mut free = free.into_iter();
    for (id, partitions) in &mut assignment {
        let missing = quotas[id] - size(partitions);
        for (topic, partition) in free.by_ref().take(missing) {
            partitions.entry(topic).or_default().insert(partition);
        }
    }
    assert!(free.next().is_none(), "member quotas must cover all partitions");
    assignment
}

/// Each member's partition quota. The remainder goes to the members that own the most.
fn quotas(kept: &Assignment, total: usize) -> BTreeMap<Arc<str>, usize> {
    let base_quota = total / kept.len();
    let extra = total % kept.len();
    let mut members: Vec<(usize, &Arc<str>)> =
        kept.iter().map(|(id, partitions)| (size(partitions), id)).collect();
    // The sort is stable, so ties stay in member id order.
    members.sort_by_key(|(owned, _)| std::cmp::Reverse(*owned));
    members
        .into_iter()
        .enumerate()
        .map(|(rank, (_, id))| (id.clone(), base_quota + usize::from(rank < extra)))
        .collect()
}

/// Removes and returns the partitions in excess of `quota`, highest topic id and index first.
fn trim_to_quota(partitions: &mut Partitions, quota: usize) -> Vec<(Uuid, i32)> {
    let mut excess = size(partitions).saturating_sub(quota);
    let mut revoked = Vec::with_capacity(excess);
    while excess > 0 {
        let Some(mut last) = partitions.last_entry() else { break };
        let topic = *last.key();
        match last.get_mut().pop_last() {
            Some(partition) => {
                revoked.push((topic, partition));
                excess -= 1;
            }
            None => {
                last.remove();
            }
        }
    }
    partitions.retain(|_, of_topic| !of_topic.is_empty());
    revoked.sort_unstable();
    revoked
}
