//! The server-side assignors of KIP-848: `uniform` and `range`. Share groups use [`simple`].
//!
//! The two are pure functions of a [`GroupSpec`] and assign every subscribed partition to exactly one
//! subscriber. `uniform` balances partition counts and avoids unnecessary movement. `range` assigns
//! each member one contiguous range per topic and co-partitions topics of equal size.
//!
//! Where Kafka breaks ties by hash table order, these assignors use member id order.

mod heterogeneous;
mod homogeneous;
mod range;
pub(crate) mod simple;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

/// Partitions by topic id. The sets are never empty.
pub(crate) type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// The assignor's input for one member.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberSpec {
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The subscribed topics that exist.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// The current target assignment.
    pub assigned: Partitions,
}

/// The assignor's input for a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupSpec {
    /// The members by id.
    pub members: BTreeMap<Arc<str>, MemberSpec>,
    /// Partition counts of the subscribed topics. Absent topics are not assigned.
    pub partition_counts: BTreeMap<Uuid, i32>,
}

/// The new target assignment, with a possibly empty entry for every member.
pub(crate) type Assignment = BTreeMap<Arc<str>, Partitions>;

/// A built-in assignor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Assignor {
    /// `uniform`
    Uniform,
    /// `range`
    Range,
}

impl Assignor {
    /// Looks up an assignor by name.
    pub(crate) fn named(name: &str) -> Option<Assignor> {
        match name {
            "uniform" => Some(Assignor::Uniform),
            "range" => Some(Assignor::Range),
            _ => None,
        }
    }

    /// Assigns the subscribed partitions to the members.
    pub(crate) fn assign(self, group: &GroupSpec) -> Assignment {
        match self {
            Assignor::Uniform if group.is_homogeneous() => homogeneous::assign(group),
            Assignor::Uniform => heterogeneous::assign(group),
            Assignor::Range => range::assign(group),
        }
    }
}

impl GroupSpec {
    /// Whether all members subscribe to the same topics.
    fn is_homogeneous(&self) -> bool {
        let mut members = self.members.values();
        let Some(first) = members.next() else { return true };
        members.all(|member| {
            Arc::ptr_eq(&member.topics, &first.topics) || member.topics == first.topics
        })
    }

    /// The topic's partition count, or zero if it does not exist.
    fn partition_count(&self, topic: &Uuid) -> i32 {
        self.partition_counts.get(topic).copied().unwrap_or(0)
    }

    /// Restricts the current assignment to existing, subscribed partitions, resolving duplicates in
    /// favor of the first member. Also returns the set of retained partitions.
    fn kept(&self) -> (Assignment, BTreeSet<(Uuid, i32)>) {
        let mut taken = BTreeSet::new();
        let mut kept = Assignment::new();
        for (id, member) in &self.members {
            let mut partitions = Partitions::new();
            for (topic, assigned) in &member.assigned {
                if !member.topics.contains(topic) {
                    continue;
                }
                let count = self.partition_count(topic);
                let still: BTreeSet<i32> = assigned
                    .iter()
                    .copied()
                    .filter(|partition| (0..count).contains(partition))
                    .filter(|partition| taken.insert((*topic, *partition)))
                    .collect();
                if !still.is_empty() {
                    partitions.insert(*topic, still);
                }
            }
            kept.insert(id.clone(), partitions);
        }
        (kept, taken)
    }
}

/// The total number of partitions.
fn size(partitions: &Partitions) -> usize {
    partitions.values().map(BTreeSet::len).sum()
}
