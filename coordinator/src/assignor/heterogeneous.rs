//! The `uniform` assignor for groups with differing subscriptions.
//!
//! Each unassigned partition goes to its least loaded subscriber, starting with the topics that
//! have the most partitions per subscriber. Then, topic by topic, partitions move from the most to
//! the least loaded subscriber while their loads differ by at least two. Each move reduces the sum
//! of squared loads, so the process terminates, and no single move can then improve the balance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::{Assignment, GroupSpec, Partitions, size};

/// An assignment being balanced. Members are indexed in member id order.
struct Balance<'a> {
    ids: Vec<&'a Arc<str>>,
    owned: Vec<Partitions>,
    sizes: Vec<usize>,
    subscribers: BTreeMap<Uuid, Vec<usize>>,
}

/// Computes an assignment that no single partition move can improve.
pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let (kept, taken) = group.kept();
    let mut balance = Balance::new(group, kept);
    let topics = balance.topics_by_partitions_per_subscriber(group);
    for topic in &topics {
        let free: Vec<i32> = (0..group.partition_count(topic))
            .filter(|at| !taken.contains(&(*topic, *at)))
            .collect();
        balance.assign_unowned(topic, free);
    }
    let mut unchanged = 0;
    for topic in topics.iter().cycle() {
        unchanged = if balance.balance_topic(topic) { 0 } else { unchanged + 1 };
        if unchanged >= topics.len() {
            break;
        }
    }
    balance.into_assignment()
}

impl<'a> Balance<'a> {
    fn new(group: &'a GroupSpec, mut kept: Assignment) -> Balance<'a> {
        let ids: Vec<&Arc<str>> = group.members.keys().collect();
        let owned: Vec<Partitions> =
            ids.iter().map(|id| kept.remove(*id).unwrap_or_default()).collect();
        let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
        for (number, member) in group.members.values().enumerate() {
            for topic in member.topics.iter().filter(|topic| group.partition_count(topic) > 0) {
                subscribers.entry(*topic).or_default().push(number);
            }
        }
        let sizes = owned.iter().map(size).collect();
        Balance { ids, owned, sizes, subscribers }
    }

    /// Orders topics by most partitions per subscriber, then fewest subscribers. These are the
    /// hardest to balance.
    fn topics_by_partitions_per_subscriber(&self, group: &GroupSpec) -> Vec<Uuid> {
        let mut topics: Vec<(Uuid, i64, i64)> = self
            .subscribers
            .iter()
            .map(|(topic, members)| {
                (*topic, i64::from(group.partition_count(topic)), members.len() as i64)
            })
            .collect();
        topics.sort_by(|(_, count, members), (_, other_count, other_members)| {
            (other_count * members).cmp(&(count * other_members)).then(members.cmp(other_members))
        });
        topics.into_iter().map(|(topic, _, _)| topic).collect()
    }

    /// The topic's subscribers, ordered by load.
    fn by_size(&self, topic: &Uuid) -> BTreeSet<(usize, usize)> {
        self.subscribers[topic].iter().map(|member| (self.sizes[*member], *member)).collect()
    }

    fn assign_unowned(&mut self, topic: &Uuid, free: Vec<i32>) {
        if free.is_empty() {
            return;
        }
        let mut by_size = self.by_size(topic);
        for partition in free {
            let Some((owned, member)) = by_size.pop_first() else { return };
            by_size.insert((owned + 1, member));
            self.owned[member].entry(*topic).or_default().insert(partition);
            self.sizes[member] += 1;
        }
    }

    /// Moves the topic's partitions from the most to the least loaded subscribers. Returns whether
    /// any moved.
    fn balance_topic(&mut self, topic: &Uuid) -> bool {
        let mut by_size = self.by_size(topic);
        let mut donors: BTreeSet<(usize, usize)> =
            by_size.iter().filter(|(_, m)| self.owned[*m].contains_key(topic)).copied().collect();
        let mut moved = false;
        while let (Some(max), Some(min)) = (donors.last().copied(), by_size.first().copied()) {
            if max.0 < min.0 + 2 {
                break;
            }
            let (donor, recipient) = (max.1, min.1);
            let Some(partition) = self.take_last(donor, topic) else {
                donors.remove(&max);
                continue;
            };
            self.owned[recipient].entry(*topic).or_default().insert(partition);
            by_size.remove(&max);
            by_size.remove(&min);
            donors.remove(&max);
            donors.remove(&min);
            self.sizes[donor] -= 1;
            self.sizes[recipient] += 1;
            by_size.insert((self.sizes[donor], donor));
            by_size.insert((self.sizes[recipient], recipient));
            donors.insert((self.sizes[recipient], recipient));
            if self.owned[donor].contains_key(topic) {
                donors.insert((self.sizes[donor], donor));
            }
            moved = true;
        }
        moved
    }

    fn take_last(&mut self, member: usize, topic: &Uuid) -> Option<i32> {
        let of_topic = self.owned[member].get_mut(topic)?;
        let partition = of_topic.pop_last();
        if of_topic.is_empty() {
            self.owned[member].remove(topic);
        }
        partition
    }

    fn into_assignment(self) -> Assignment {
        self.ids.into_iter().cloned().zip(self.owned).collect()
    }
}
