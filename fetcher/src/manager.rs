//! Assigns partitions to fetchers (`num.replica.fetchers`) and returns each change as a [`Plan`].
//!
//! A partition belongs to at most one fetcher (INV-I12). Apply a plan's removals before its
//! additions, so that the new fetcher reads the log end offset after the old one has stopped
//! appending (T10).

use crate::partition::FollowAssignment;
use protocol::{LeaderEpoch, NodeId, TopicIdPartition, TopicPartition};
use std::collections::BTreeMap;

/// Identifies a fetcher on this broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FetcherKey {
    /// The leader it fetches from.
    pub leader: NodeId,
    /// The index among that leader's fetchers; less than `num.replica.fetchers`.
    pub fetcher_id: u32,
}

/// Maps a partition to a fetcher id with Kafka's hash, which keeps the assignment predictable.
pub fn fetcher_id(partition: &TopicPartition, fetchers: u32) -> u32 {
    let hash = partition
        .topic
        .encode_utf16()
        .fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let mixed = hash.wrapping_mul(31).wrapping_add(partition.partition);
    // Kafka's absolute value: the most negative number counts as zero.
    let absolute = if mixed == i32::MIN { 0 } else { mixed.unsigned_abs() };
    absolute % fetchers.max(1)
}

/// A partition to fetch and its leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Follow {
    /// The partition.
    pub partition: TopicIdPartition,
    /// Its leader.
    pub leader: NodeId,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
}

/// Changes to apply to the fetchers, removals first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// The partitions to remove from each fetcher.
    pub removals: BTreeMap<FetcherKey, Vec<TopicIdPartition>>,
    /// The partitions to add to each fetcher. The host starts fetchers that do not exist yet.
    pub additions: BTreeMap<FetcherKey, Vec<FollowAssignment>>,
    /// Fetchers left with no partitions, which the host may shut down.
    pub idle: Vec<FetcherKey>,
}

impl Plan {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.removals.is_empty() && self.additions.is_empty() && self.idle.is_empty()
    }
}

#[derive(Clone, Copy, Debug)]
struct Assigned {
    fetcher: FetcherKey,
    leader_epoch: LeaderEpoch,
}

/// The assignment of partitions to fetchers.
#[derive(Clone, Debug)]
pub struct FetcherManager {
    fetchers_per_leader: u32,
    assignments: BTreeMap<TopicIdPartition, Assigned>,
    sizes: BTreeMap<FetcherKey, usize>,
}

impl FetcherManager {
    /// Creates an empty manager. `fetchers_per_leader` is `num.replica.fetchers`.
    pub fn new(fetchers_per_leader: u32) -> Self {
        let fetchers_per_leader = fetchers_per_leader.max(1);
        Self { fetchers_per_leader, assignments: BTreeMap::new(), sizes: BTreeMap::new() }
    }

    /// Assigns partitions to their leaders' fetchers. An already assigned partition is reassigned
    /// only if its leader epoch has increased.
    pub fn follow(&mut self, follows: impl IntoIterator<Item = Follow>) -> Plan {
        let mut plan = Plan::default();
        for follow in follows {
            let id = fetcher_id(&follow.partition.topic_partition, self.fetchers_per_leader);
            let fetcher = FetcherKey { leader: follow.leader, fetcher_id: id };
            if let Some(assigned) = self.assignments.get(&follow.partition).copied() {
                if follow.leader_epoch <= assigned.leader_epoch {
                    continue;
                }
                self.unassign(&follow.partition, &mut plan);
            }
            let assigned = Assigned { fetcher, leader_epoch: follow.leader_epoch };
            self.assignments.insert(follow.partition.clone(), assigned);
            *self.sizes.entry(fetcher).or_insert(0) += 1;
            plan.additions.entry(fetcher).or_default().push(FollowAssignment {
                partition: follow.partition,
                leader_epoch: follow.leader_epoch,
            });
        }
        self.finish(plan)
    }

    /// Unassigns partitions, because this broker became their leader, is no longer a replica or
    /// does not know their leader.
    pub fn unfollow<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Plan {
        let mut plan = Plan::default();
        for partition in partitions {
            self.unassign(partition, &mut plan);
        }
        self.finish(plan)
    }

    /// Changes `num.replica.fetchers`, and moves the partitions whose fetcher id changes.
    pub fn resize(&mut self, fetchers_per_leader: u32) -> Plan {
        self.fetchers_per_leader = fetchers_per_leader.max(1);
        let moved = self.assignments.iter().filter(|(partition, assigned)| {
            let id = fetcher_id(&partition.topic_partition, self.fetchers_per_leader);
            id != assigned.fetcher.fetcher_id
        });
        let follows: Vec<Follow> = moved
            .map(|(partition, assigned)| Follow {
                partition: partition.clone(),
                leader: assigned.fetcher.leader,
                leader_epoch: assigned.leader_epoch,
            })
            .collect();
        let mut removed = Plan::default();
        for follow in &follows {
            self.unassign(&follow.partition, &mut removed);
        }
        Plan { removals: removed.removals, ..self.follow(follows) }
    }

    fn unassign(&mut self, partition: &TopicIdPartition, plan: &mut Plan) {
        let Some(assigned) = self.assignments.remove(partition) else {
            return;
        };
        if let Some(size) = self.sizes.get_mut(&assigned.fetcher) {
            *size -= 1;
        }
        // Cancel an addition from this same plan, which the fetcher has not seen.
        if let Some(added) = plan.additions.get_mut(&assigned.fetcher) {
            added.retain(|assignment| assignment.partition != *partition);
        }
        plan.removals.entry(assigned.fetcher).or_default().push(partition.clone());
    }

    fn finish(&mut self, mut plan: Plan) -> Plan {
        plan.additions.retain(|_, added| !added.is_empty());
        self.sizes.retain(|fetcher, size| {
            if *size == 0 {
                plan.idle.push(*fetcher);
            }
            *size > 0
        });
        plan
    }

    /// The fetcher that a partition is assigned to.
    pub fn fetcher_of(&self, partition: &TopicIdPartition) -> Option<FetcherKey> {
        self.assignments.get(partition).map(|assigned| assigned.fetcher)
    }

    /// The number of assigned partitions.
    pub fn len(&self) -> usize {
        self.assignments.len()
    }

    /// Whether no partition is assigned.
    pub fn is_empty(&self) -> bool {
        self.assignments.is_empty()
    }
}
