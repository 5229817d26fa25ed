//! Partition reassignment (C07).

use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

use super::*;

pub(super) fn reassign(cluster: &mut Cluster, replicas: Option<&[i32]>) -> i16 {
    let partition = ReassignablePartition {
        partition_index: 0,
        replicas: replicas.map(<[i32]>::to_vec),
        ..Default::default()
    };
    let topic =
        ReassignableTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    cluster.send(1, request).responses[0].partitions[0].error_code
}

fn replicas(cluster: &Cluster) -> (Vec<i32>, Vec<i32>, Vec<i32>) {
    let raw = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    let p = cluster.partition(0);
    (raw(&p.replicas), raw(&p.adding_replicas), raw(&p.removing_replicas))
}

fn six() -> Cluster {
    let mut cluster = Cluster::of(&[1, 2, 3, 4, 5, 6]);
    cluster.create(&[&[1, 2, 3]], &[]);
    cluster
}

#[test]
fn a_reassignment_that_kafkas_rules_left_stuck_completes_under_highwaters() {
    let mut cluster = six();
    cluster.state.rules = replication::Rules::KAFKA;
    assert_eq!(reassign(&mut cluster, Some(&[1, 2, 3, 4])), 0);
    assert_eq!(reassign(&mut cluster, Some(&[1, 2, 3])), 0);
    assert_eq!(replicas(&cluster), (vec![1, 2, 3, 4], vec![4], vec![4]));
    cluster.state.rules = replication::Rules::HIGHWATER;
    cluster.set_isr(&[1, 2, 3, 4]);
    assert_eq!(replicas(&cluster), (vec![1, 2, 3], vec![], vec![]));
}

#[test]
fn completing_reassignment_returns_new_leader_elected_c07() {
    let mut cluster = six();
    assert_eq!(reassign(&mut cluster, Some(&[4, 5, 6])), 0);
    let expected = (vec![4, 5, 6, 1, 2, 3], vec![4, 5, 6], vec![1, 2, 3]);
    assert_eq!(replicas(&cluster), expected);
    // No new leader epoch when replicas are added.
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2, 3]));
    cluster.set_isr(&[1, 2, 3, 4, 5]);
    assert_eq!(cluster.state_of(0), (1, 0, 2, vec![1, 2, 3, 4, 5]));
    let (_, result) = cluster.alter(cluster.proposal(&[1, 2, 3, 4, 5, 6]));
    assert_eq!(result.error_code, 108);
    assert_eq!(replicas(&cluster), (vec![4, 5, 6], vec![], vec![]));
    assert_eq!(cluster.state_of(0), (4, 1, 3, vec![4, 5, 6]));
}

#[test]
fn retained_leader_gets_success_and_new_epoch_c07() {
    let mut cluster = six();
    reassign(&mut cluster, Some(&[1, 2, 4]));
    let (_, result) = cluster.alter(cluster.proposal(&[1, 2, 3, 4]));
    assert_eq!((result.error_code, result.leader_epoch, result.partition_epoch), (0, 1, 2));
    assert_eq!(result.isr, [1, 2, 4]);
    assert_eq!(replicas(&cluster), (vec![1, 2, 4], vec![], vec![]));
}

#[test]
fn a_shrunken_isr_does_not_complete_a_reassignment_c07() {
    let mut cluster = six();
    reassign(&mut cluster, Some(&[1, 2, 4]));
    // Replica 2 is out of sync, so removing 3 would leave too few in-sync replicas.
    cluster.set_isr(&[1, 3, 4]);
    assert_eq!(replicas(&cluster), (vec![1, 2, 4, 3], vec![4], vec![3]));
    cluster.set_isr(&[1, 2, 3, 4]);
    assert_eq!(replicas(&cluster), (vec![1, 2, 4], vec![], vec![]));
}

#[test]
fn cancelling_restores_the_replicas_and_drops_the_added_from_the_isr_c07() {
    let mut cluster = six();
    assert_eq!(reassign(&mut cluster, None), 85);
    reassign(&mut cluster, Some(&[4, 5, 6]));
    cluster.set_isr(&[1, 2, 3, 4]);
    assert_eq!(reassign(&mut cluster, None), 0);
    let (mut restored, adding, removing) = replicas(&cluster);
    restored.sort_unstable();
    assert_eq!((restored, adding, removing), (vec![1, 2, 3], vec![], vec![]));
    assert_eq!(cluster.state_of(0), (1, 1, 3, vec![1, 2, 3]));
}

#[test]
fn cancellation_is_rejected_when_only_added_replicas_are_in_sync_c07() {
    let mut cluster = six();
    reassign(&mut cluster, Some(&[4, 5, 6]));
    cluster.set_isr(&[1, 4]);
    cluster.fence(1);
    assert_eq!(cluster.state_of(0).0, 4);
    assert_eq!(reassign(&mut cluster, None), 39);
}

#[test]
fn a_smaller_replica_set_that_is_in_sync_applies_at_once_with_a_new_leader_epoch_c07() {
    let mut cluster = six();
    assert_eq!(reassign(&mut cluster, Some(&[1, 2])), 0);
    assert_eq!(replicas(&cluster), (vec![1, 2], vec![], vec![]));
    assert_eq!(cluster.state_of(0), (1, 1, 1, vec![1, 2]));
}

#[test]
fn reordering_replicas_only_changes_the_preferred_leader_c07() {
    let mut cluster = six();
    assert_eq!(reassign(&mut cluster, Some(&[3, 2, 1])), 0);
    assert_eq!(replicas(&cluster), (vec![3, 2, 1], vec![], vec![]));
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2, 3]));
}

#[test]
fn a_second_target_replaces_the_first_and_can_still_be_cancelled_c07() {
    let mut cluster = six();
    reassign(&mut cluster, Some(&[1, 2, 4]));
    reassign(&mut cluster, Some(&[1, 2, 5]));
    assert_eq!(replicas(&cluster), (vec![1, 2, 5, 3], vec![5], vec![3]));
    assert_eq!(reassign(&mut cluster, None), 0);
    assert_eq!(replicas(&cluster), (vec![1, 2, 3], vec![], vec![]));
}

/// Moving from [1, 2] to [3, 4] with these topic configs. Broker 3 is in sync, and 4 is not.
fn half_moved(configs: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::of(&[1, 2, 3, 4]);
    cluster.create(&[&[1, 2]], configs);
    reassign(&mut cluster, Some(&[3, 4]));
    cluster.set_isr(&[1, 2, 3]);
    cluster
}

const MOVING_BACK: (&[i32], &[i32], &[i32]) = (&[1, 2, 3], &[], &[3]);

fn assert_replicas(cluster: &Cluster, expected: (&[i32], &[i32], &[i32])) {
    let (all, adding, removing) = replicas(cluster);
    assert_eq!((&all[..], &adding[..], &removing[..]), expected);
}

#[test]
fn a_leaderless_partition_keeps_every_replica_when_its_target_changes_c07() {
    let mut cluster = half_moved(&[]);
    [1, 2, 3].into_iter().for_each(|id| cluster.fence(id));
    assert_eq!(reassign(&mut cluster, Some(&[1, 2])), 0);
    assert_replicas(&cluster, (&[1, 2, 3, 4], &[], &[3, 4]));
    assert_eq!(cluster.elr_state(), (-1, vec![], vec![3], vec![3]));
}

#[test]
fn an_added_replica_stays_while_fewer_than_min_isr_others_are_complete_c07() {
    // Broker 3 is in the ISR, in the ELR, or in the former ELR.
    let departures: [fn(&mut Cluster); 3] =
        [|_| {}, |cluster| cluster.fence(3), |cluster| cluster.restart(3, false)];
    for target in [None, Some(&[1, 2][..])] {
        for depart in departures {
            let mut cluster = half_moved(&[("min.insync.replicas", "2")]);
            cluster.set_isr(&[1, 3]);
            depart(&mut cluster);
            assert_eq!(reassign(&mut cluster, target), 0);
            assert_replicas(&cluster, MOVING_BACK);
            cluster.set_isr(&[1, 2]);
            assert_replicas(&cluster, (&[1, 2], &[], &[]));
        }
    }
}

#[test]
fn cancelling_holds_no_unclean_election_even_if_that_is_enabled_c07() {
    let mut cluster = half_moved(&[("unclean.leader.election.enable", "true")]);
    cluster.set_isr(&[1, 3]);
    cluster.fence(1);
    assert_eq!(reassign(&mut cluster, None), 0);
    assert_replicas(&cluster, MOVING_BACK);
    assert_eq!(cluster.state_of(0).0, 3);
}

#[test]
fn cancelling_under_min_isr_removes_a_replica_that_was_never_in_sync_c07() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.create(&[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.fence(2);
    reassign(&mut cluster, Some(&[1, 3]));
    assert_eq!(reassign(&mut cluster, None), 0);
    assert_replicas(&cluster, (&[1, 2], &[], &[]));
}

#[test]
fn a_reassignment_completes_when_its_only_target_is_elected_from_the_elr_c07() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.create(&[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    [1, 2, 3].into_iter().for_each(|id| cluster.fence(id));
    assert_eq!(reassign(&mut cluster, Some(&[3])), 0);
    cluster.unfence(3);
    assert_replicas(&cluster, (&[3], &[], &[]));
}

#[test]
fn invalid_targets_are_rejected_c07() {
    let mut cluster = six();
    assert_eq!(reassign(&mut cluster, Some(&[])), 39);
    assert_eq!(reassign(&mut cluster, Some(&[1, 1])), 39);
    assert_eq!(reassign(&mut cluster, Some(&[1, 99])), 39);
    assert_eq!(reassign(&mut cluster, Some(&[-1])), 39);
    let before = cluster.follower.offset();
    let mut request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: false,
        ..Default::default()
    };
    request.topics = vec![ReassignableTopic {
        name: TOPIC.into(),
        partitions: vec![ReassignablePartition {
            replicas: Some(vec![1, 2]),
            ..Default::default()
        }],
        ..Default::default()
    }];
    assert_eq!(cluster.send(1, request).responses[0].partitions[0].error_code, 38);
    assert_eq!(cluster.follower.offset(), before);
}

#[test]
fn only_ongoing_reassignments_are_listed_c07() {
    let mut cluster = six();
    let list = |cluster: &mut Cluster| {
        cluster.send(0, ListPartitionReassignmentsRequest::default()).topics
    };
    assert!(list(&mut cluster).is_empty());
    reassign(&mut cluster, Some(&[4, 2, 3]));
    let ongoing = list(&mut cluster);
    let partition = &ongoing[0].partitions[0];
    assert_eq!(partition.replicas, [4, 2, 3, 1]);
    assert_eq!(
        (&partition.adding_replicas[..], &partition.removing_replicas[..]),
        (&[4][..], &[1][..])
    );
}
