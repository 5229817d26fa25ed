//! The `range` assignor. Each subscriber gets one contiguous range per topic. The member order is
//! the same for all topics, so topics of equal size are co-partitioned.
//!
//! Static members sort first, by instance id, so that a restart under a new member id keeps its
//! position. The current assignment is ignored; ranges depend only on the subscribers and their
//! order.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;

use super::{Assignment, GroupSpec, MemberSpec, Partitions};

/// Tracks the unassigned partitions of a topic.
struct RangeCursor {
    next: i32,
    base_quota: i32,
    extra: i32,
}

/// Assigns a contiguous range of each topic to each of its subscribers.
pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let mut subscribers: BTreeMap<Uuid, i32> = BTreeMap::new();
    for member in group.members.values() {
        for topic in member.topics.iter() {
            *subscribers.entry(*topic).or_default() += 1;
        }
    }
    let mut cursors: BTreeMap<Uuid, RangeCursor> = subscribers
        .into_iter()
        .map(|(topic, members)| {
            let count = group.partition_count(&topic);
            (topic, RangeCursor { next: 0, base_quota: count / members, extra: count % members })
        })
        .collect();

    let mut assignment = Assignment::new();
    for (id, member) in in_order(group) {
        let mut partitions = Partitions::new();
        for topic in member.topics.iter() {
            let Some(cursor) = cursors.get_mut(topic) else { continue };
            let run = cursor.take();
            if !run.is_empty() {
                partitions.insert(*topic, run.collect());
            }
        }
        assignment.insert(id.clone(), partitions);
    }
    assignment
}

impl RangeCursor {
    fn take(&mut self) -> std::ops::Range<i32> {
        let start = self.next;
        self.next += self.base_quota + i32::from(self.extra > 0);
        self.extra = (self.extra - 1).max(0);
        start..self.next
    }
}

/// Static members by instance id, then the others by member id.
fn in_order(group: &GroupSpec) -> Vec<(&Arc<str>, &MemberSpec)> {
    let mut members: Vec<_> = group.members.iter().collect();
    members.sort_by(|(_, one), (_, other)| match (&one.instance_id, &other.instance_id) {
        (None, None) => std::cmp::Ordering::Equal,
        (None, Some(_)) => std::cmp::Ordering::Greater,
        (Some(_), None) => std::cmp::Ordering::Less,
        (Some(one), Some(other)) => one.cmp(other),
    });
    members
}
