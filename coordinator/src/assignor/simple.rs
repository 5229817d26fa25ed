//! The `simple` assignor of share groups (KIP-932), which can give a partition several members.
//!
//! Every partition gets the same number of members: the smallest that leaves no member without a
//! partition. Members' partition counts differ by at most one, and a member keeps its partitions as
//! far as those rules allow. If subscriptions differ, each topic is assigned on its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::{Assignment, GroupSpec, MemberSpec, Partitions, size};

/// The assignor's name in ShareGroupDescribe.
pub(crate) const NAME: &str = "simple";

type Partition = (Uuid, i32);

/// Assigns the `assignable` partitions to their subscribers.
pub(crate) fn assign(group: &GroupSpec, assignable: &Partitions) -> Assignment {
    let mut assignment: Assignment =
        group.members.keys().map(|id| (id.clone(), Partitions::new())).collect();
    let pools: Vec<Vec<_>> = if group.is_homogeneous() {
        vec![assignable.iter().collect()]
    } else {
        assignable.iter().map(|topic| vec![topic]).collect()
    };
    for pool in pools {
        let subscribes =
            |member: &MemberSpec| pool.iter().all(|(id, _)| member.topics.contains(id));
        let mut members: Vec<(&Arc<str>, &MemberSpec)> =
            group.members.iter().filter(|(_, member)| subscribes(member)).collect();
        // Earlier members get the remainder, so put those with the fewest partitions first.
        members.sort_by_cached_key(|(id, _)| size(&assignment[*id]));
        let current: Vec<_> = members.iter().map(|(_, member)| &member.assigned).collect();
        let partitions = pool.iter().flat_map(|(id, all)| all.iter().map(|at| (**id, *at)));
        for ((id, _), held) in members.iter().zip(distribute(partitions.collect(), &current)) {
            let target = assignment.entry(Arc::clone(id)).or_default();
            for (topic, partition) in held {
                target.entry(topic).or_default().insert(partition);
            }
        }
    }
    assignment
}

/// Distributes partitions over members that subscribe to them all and now have `current`.
fn distribute(partitions: Vec<Partition>, current: &[&Partitions]) -> Vec<BTreeSet<Partition>> {
    let mut held = vec![BTreeSet::new(); current.len()];
    if partitions.is_empty() || current.is_empty() {
        return held;
    }
    let sharing = current.len().div_ceil(partitions.len());
    let total = sharing * partitions.len();
    let (quota, mut remainder) = (total / current.len(), total % current.len());
    // The number of members that each partition still lacks. Never zero.
    let mut open: BTreeMap<Partition, usize> =
        partitions.into_iter().map(|partition| (partition, sharing)).collect();

    let kept = |member: usize| {
        current[member].iter().flat_map(|(topic, all)| all.iter().map(|at| (*topic, *at)))
    };
    for (member, held) in held.iter_mut().enumerate() {
        take(&mut open, held, quota, kept(member));
    }
    for (member, held) in held.iter_mut().enumerate() {
        if remainder > 0 && held.len() == quota {
            take(&mut open, held, quota + 1, kept(member));
            remainder -= held.len() - quota;
        }
    }
    // Fewer members hold a partition than are still at the quota, so this fills every opening.
    for limit in [quota, quota + 1] {
        for held in &mut held {
            let candidates: Vec<_> = open.keys().copied().take(limit).collect();
            take(&mut open, held, limit, candidates.into_iter());
        }
    }
    held
}

/// Moves open candidates to a member until it has `limit` partitions.
fn take(
    open: &mut BTreeMap<Partition, usize>,
    held: &mut BTreeSet<Partition>,
    limit: usize,
    candidates: impl Iterator<Item = Partition>,
) {
    for partition in candidates {
        if held.len() >= limit {
            return;
        }
        if let Some(lacking) = open.get_mut(&partition)
            && held.insert(partition)
        {
            *lacking -= 1;
            if *lacking == 0 {
                open.remove(&partition);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TOPICS: [Uuid; 3] = [Uuid([1; 16]), Uuid([2; 16]), Uuid([3; 16])];

    /// A group whose members subscribe to the topics in their bit masks.
    fn group(masks: &[u8], current: &Assignment) -> GroupSpec {
        let members = masks.iter().enumerate().map(|(at, mask)| {
            let id: Arc<str> = format!("m{at:02}").into();
            let topics = (0..3).filter(|bit| mask >> bit & 1 == 1).map(|bit| TOPICS[bit]);
            let assigned = current.get(&id).cloned().unwrap_or_default();
            (id, MemberSpec { instance_id: None, topics: Arc::new(topics.collect()), assigned })
        });
        GroupSpec { members: members.collect(), ..GroupSpec::default() }
    }

    fn assignable(counts: &[i32]) -> Partitions {
        let topics = TOPICS.into_iter().zip(counts).filter(|(_, count)| **count > 0);
        topics.map(|(id, count)| (id, (0..*count).collect())).collect()
    }

    /// Checks the rules for one pool of topics and its subscribers.
    fn assert_balanced(group: &GroupSpec, assignment: &Assignment, pool: &Partitions) {
        let mut holders: BTreeMap<Partition, usize> = BTreeMap::new();
        let mut sizes = Vec::new();
        for (id, member) in &group.members {
            let mut held = assignment[id].clone();
            held.retain(|topic, _| pool.contains_key(topic));
            if !pool.keys().all(|topic| member.topics.contains(topic)) {
                assert_eq!(held, Partitions::new());
                continue;
            }
            sizes.push(size(&held));
            for partition in held.iter().flat_map(|(id, all)| all.iter().map(|at| (*id, *at))) {
                assert!(pool[&partition.0].contains(&partition.1));
                *holders.entry(partition).or_default() += 1;
            }
        }
        let Some((min, max)) = sizes.iter().min().zip(sizes.iter().max()) else { return };
        if size(pool) > 0 {
            assert!(*min >= 1 && max - min <= 1, "{sizes:?}");
            let sharing = sizes.len().div_ceil(size(pool));
            assert_eq!(holders.into_values().collect::<Vec<_>>(), vec![sharing; size(pool)]);
        }
    }

    #[test]
    fn a_new_member_takes_partitions_and_the_others_gain_none() {
        let partitions = assignable(&[7, 5]);
        let before = assign(&group(&[3; 3], &Assignment::new()), &partitions);
        let after = assign(&group(&[3; 4], &before), &partitions);
        assert_eq!(after.values().map(size).collect::<Vec<_>>(), [3; 4]);
        for (id, before) in &before {
            assert!(after[id].iter().all(|(topic, all)| all.is_subset(&before[topic])), "{id}");
        }
    }

    proptest! {
        #[test]
        fn every_assignment_is_complete_balanced_and_stable(
            rounds in prop::collection::vec(
                (prop::collection::vec(1..8_u8, 1..14), [0..6, 0..6, 0..3], any::<bool>()),
                1..5,
            ),
        ) {
            let mut current = Assignment::new();
            for (masks, counts, is_homogeneous) in rounds {
                let masks = if is_homogeneous { vec![7; masks.len()] } else { masks };
                let spec = group(&masks, &current);
                let mut partitions = assignable(&counts);
                partitions.retain(|id, _| spec.members.values().any(|it| it.topics.contains(id)));
                current = assign(&spec, &partitions);
                if spec.is_homogeneous() {
                    assert_balanced(&spec, &current, &partitions);
                } else {
                    for topic in partitions.clone() {
                        assert_balanced(&spec, &current, &Partitions::from([topic]));
                    }
                }
                prop_assert_eq!(&assign(&group(&masks, &current), &partitions), &current);
            }
        }
    }
}
