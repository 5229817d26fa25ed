//! Records consumer groups from the reports of their coordinators. No trace event describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::core::details::{CoordinatorView, GroupView, MemberView, ShardView};

use super::Recording;
use super::history::{History, Trim};

/// The most groups, and the most committed offsets of all groups together, in one poll.
const MAX_GROUPS: usize = 1000;
const MAX_OFFSETS: usize = 50_000;

#[derive(Debug, Default)]
pub(crate) struct Groups {
    by_id: BTreeMap<String, GroupHistory>,
    /// Empty if the source does not report groups.
    pub(crate) coverage: History<Coverage>,
}

/// What a poll of the coordinators missed.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Coverage {
    /// Whether a partition of `__consumer_offsets` had no coordinator that reported.
    pub(crate) lacks_coordinator: bool,
    /// Whether groups were left out because of the limits.
    pub(crate) is_truncated: bool,
}

#[derive(Debug, Default)]
pub(crate) struct GroupHistory {
    /// Its partition of `__consumer_offsets`.
    shard: i32,
    /// `None` once the group is deleted.
    membership: History<Option<Membership>>,
    /// By topic and partition. Each has its own history, so that a commit copies no other offset.
    offsets: BTreeMap<String, BTreeMap<i32, History<Option<i64>>>>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Membership {
    /// `None` while no broker reports the group. The other fields are then the last known.
    pub(crate) coordinator: Option<i32>,
    pub(crate) is_share: bool,
    pub(crate) state: String,
    pub(crate) generation: i32,
    pub(crate) members: Arc<[MemberView]>,
}

impl Recording {
    /// Records the groups of every broker that responded.
    pub(crate) fn coordinators(&mut self, at_us: u64, reports: &BTreeMap<i32, CoordinatorView>) {
        let at_us = self.input(at_us);
        // A replaced coordinator that is cut off from the controller still reports its shards.
        let mut shards: BTreeMap<i32, (i32, &ShardView)> = BTreeMap::new();
        for (node, report) in reports {
            for shard in &report.shards {
                let newest = shards.entry(shard.partition).or_insert((*node, shard));
                if shard.leader_epoch > newest.1.leader_epoch {
                    *newest = (*node, shard);
                }
            }
        }
        let is_truncated = self.groups.update(at_us, &shards);
        let expected = reports.values().map(|report| report.partition_count).max();
        let lacks_coordinator = expected.is_none_or(|expected| shards.len() < expected);
        let coverage = Coverage { lacks_coordinator, is_truncated };
        self.groups.coverage.update(at_us, |known| *known = coverage);
    }
}

impl Groups {
    /// The groups that exist at `at_us`, sorted by id.
    pub(crate) fn at(
        &self,
        at_us: u64,
    ) -> impl Iterator<Item = (&str, &Membership, &GroupHistory)> {
        self.by_id.iter().filter_map(move |(id, history)| {
            Some((id.as_str(), history.membership.at(at_us)?.as_ref()?, history))
        })
    }

    pub(crate) fn has_members(&self, id: &str, at_us: u64) -> bool {
        let membership = self.by_id.get(id).and_then(|it| it.membership.at(at_us)?.as_ref());
        membership.is_some_and(|membership| !membership.members.is_empty())
    }

    /// Whether a group has had a member with this `client.id`, and has none at `at_us`.
    pub(crate) fn has_removed(&self, client_id: &str, at_us: u64) -> bool {
        self.by_id.values().any(|GroupHistory { membership, .. }| {
            let is_member = |at_us| {
                let known = membership.at(at_us).and_then(Option::as_ref);
                known.is_some_and(|it| it.members.iter().any(|it| it.client_id == client_id))
            };
            let mut earlier = membership.change_times_us().take_while(|it| *it < at_us);
            !is_member(at_us) && earlier.any(is_member)
        })
    }

    /// Returns whether groups were left out. Those without members are the first to be.
    fn update(&mut self, at_us: u64, shards: &BTreeMap<i32, (i32, &ShardView)>) -> bool {
        let groups = shards.values().flat_map(|(node, shard)| {
            shard.groups.iter().map(move |group| (*node, shard.partition, group))
        });
        let mut groups: Vec<(i32, i32, &GroupView)> = groups.collect();
        groups.sort_by_key(|(.., group)| group.members.is_empty());
        let (mut kept, mut budget) = (BTreeSet::new(), MAX_OFFSETS);
        for (node, shard, group) in groups.iter().take(MAX_GROUPS) {
            let size: usize = group.offsets.values().map(BTreeMap::len).sum();
            let Some(left) = budget.checked_sub(size) else { continue };
            budget = left;
            kept.insert(group.id.as_str());
            let history = self.by_id.entry(group.id.clone()).or_default();
            history.shard = *shard;
            history.apply(at_us, *node, group);
        }
        for (_, history) in self.by_id.iter_mut().filter(|(id, _)| !kept.contains(id.as_str())) {
            if shards.contains_key(&history.shard) {
                history.membership.update(at_us, |membership| *membership = None);
            } else {
                history.membership.update(at_us, |membership| {
                    membership.iter_mut().for_each(|it| it.coordinator = None);
                });
            }
        }
        self.forget_deleted();
        kept.len() < groups.len()
    }

    /// Deleted groups and offsets stay in the history until they take as much room as the limits.
    fn forget_deleted(&mut self) {
        let topics = self.by_id.values().flat_map(|history| history.offsets.values());
        let offsets: usize = topics.map(BTreeMap::len).sum();
        if self.by_id.len() <= 2 * MAX_GROUPS && offsets <= 2 * MAX_OFFSETS {
            return;
        }
        self.by_id.retain(|_, history| {
            history.offsets.retain(|_, partitions| {
                partitions.retain(|_, offset| offset.last().is_some_and(Option::is_some));
                !partitions.is_empty()
            });
            history.membership.last().is_some_and(Option::is_some)
        });
    }

    pub(super) fn for_each_history(&mut self, visit: &mut dyn FnMut(&mut dyn Trim)) {
        visit(&mut self.coverage);
        for history in self.by_id.values_mut() {
            visit(&mut history.membership);
            history.offsets.values_mut().flat_map(BTreeMap::values_mut).for_each(|it| visit(it));
        }
    }
}

impl GroupHistory {
    /// The topic, the partition and the committed offset.
    pub(crate) fn offsets_at(&self, at_us: u64) -> impl Iterator<Item = (&str, i32, i64)> {
        self.offsets.iter().flat_map(move |(topic, partitions)| {
            partitions.iter().filter_map(move |(index, offset)| {
                Some((topic.as_str(), *index, (*offset.at(at_us)?)?))
            })
        })
    }

    fn apply(&mut self, at_us: u64, node: i32, group: &GroupView) {
        self.membership.update(at_us, |known| {
            let same = known.take().map(|it| it.members).filter(|it| **it == *group.members);
            *known = Some(Membership {
                coordinator: Some(node),
                is_share: group.is_share,
                state: group.state.clone(),
                generation: group.generation,
                members: same.unwrap_or_else(|| group.members.as_slice().into()),
            });
        });
        for (topic, partitions) in &group.offsets {
            let known = self.offsets.entry(topic.clone()).or_default();
            for index in partitions.keys() {
                known.entry(*index).or_default();
            }
        }
        for (topic, partitions) in &mut self.offsets {
            let reported = group.offsets.get(topic);
            for (index, history) in partitions {
                history.update(at_us, |it| *it = reported.and_then(|it| it.get(index).copied()));
            }
        }
    }
}
