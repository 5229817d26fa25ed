//! Assignment of partitions to fetchers (INV-I12, T10).

use super::fake::tip;
use fetcher::manager::fetcher_id;
use fetcher::{FetcherKey, FetcherManager, Follow};
use protocol::{LeaderEpoch, NodeId, TopicPartition};

fn follow(partition: i32, leader: i32, epoch: i32) -> Follow {
    Follow { partition: tip(partition), leader: NodeId(leader), leader_epoch: LeaderEpoch(epoch) }
}

fn fetcher_key(leader: i32, fetcher_id: u32) -> FetcherKey {
    FetcherKey { leader: NodeId(leader), fetcher_id }
}

#[test]
fn the_fetcher_id_uses_javas_string_hash() {
    // "t".hashCode() = 116, "topic".hashCode() = 110546223.
    assert_eq!(fetcher_id(&TopicPartition::new("t", 0), 1000), (116 * 31) % 1000);
    let mixed = 110_546_223i32.wrapping_mul(31).wrapping_add(3);
    assert_eq!(fetcher_id(&TopicPartition::new("topic", 3), 7), mixed.unsigned_abs() % 7);
    assert_eq!(fetcher_id(&TopicPartition::new("t", 9), 1), 0);
}

#[test]
fn resizing_moves_only_the_partitions_whose_fetcher_changes() {
    let mut manager = FetcherManager::new(1);
    manager.follow([follow(0, 1, 4), follow(1, 1, 5)]);
    let plan = manager.resize(2);
    assert_eq!(plan.removals, [(fetcher_key(1, 0), vec![tip(1)])].into());
    assert_eq!(plan.additions.keys().collect::<Vec<_>>(), [&fetcher_key(1, 1)]);
    assert_eq!(plan.additions[&fetcher_key(1, 1)][0].leader_epoch, LeaderEpoch(5));
    assert!(plan.idle.is_empty() && manager.resize(2).is_empty());

    let plan = manager.resize(1);
    assert_eq!(plan.idle, [fetcher_key(1, 1)]);
    assert_eq!(manager.fetcher_of(&tip(1)), Some(fetcher_key(1, 0)));
}

#[test]
fn inv_i12_a_partition_leaves_its_old_fetcher_before_it_enters_the_new_one() {
    let mut manager = FetcherManager::new(2);
    let plan = manager.follow([follow(0, 1, 0), follow(1, 1, 0), follow(2, 1, 0)]);
    assert!(plan.removals.is_empty());
    assert_eq!(plan.additions[&fetcher_key(1, 0)].len(), 2);
    assert_eq!(plan.additions[&fetcher_key(1, 1)].len(), 1);
    assert!(manager.follow([follow(0, 1, 0), follow(1, 3, -1)]).is_empty());

    let plan = manager.follow([follow(1, 3, 1)]);
    assert_eq!(plan.removals[&fetcher_key(1, 1)], [tip(1)]);
    assert_eq!(plan.additions[&fetcher_key(3, 1)][0].leader_epoch, LeaderEpoch(1));
    assert_eq!(plan.idle, [fetcher_key(1, 1)]);
    assert_eq!(manager.fetcher_of(&tip(1)), Some(fetcher_key(3, 1)));

    let plan = manager.unfollow([&tip(0), &tip(2), &tip(9)]);
    assert_eq!(plan.removals[&fetcher_key(1, 0)], [tip(0), tip(2)]);
    assert_eq!(plan.idle, [fetcher_key(1, 0)]);
    assert_eq!(manager.len(), 1);
}

#[test]
fn t07_a_new_epoch_at_the_same_leader_restarts_the_partition() {
    let mut manager = FetcherManager::new(1);
    manager.follow([follow(0, 1, 5)]);
    let plan = manager.follow([follow(0, 1, 7)]);
    assert_eq!(plan.removals[&fetcher_key(1, 0)], [tip(0)]);
    assert_eq!(plan.additions[&fetcher_key(1, 0)][0].leader_epoch, LeaderEpoch(7));
    assert!(plan.idle.is_empty());
}

#[test]
fn the_last_assignment_in_a_batch_wins() {
    let mut manager = FetcherManager::new(1);
    let plan = manager.follow([follow(0, 1, 5), follow(0, 2, 6)]);
    assert!(!plan.additions.contains_key(&fetcher_key(1, 0)));
    assert_eq!(plan.additions[&fetcher_key(2, 0)].len(), 1);
}
