//! AlterPartition: replica eligibility (H10), broker epochs (H11) and validation order (H13).

use super::*;
use crate::image::LeaderRecoveryState;
use replication::internal::alter_partition_entry;
use replication::{Deletions, IsrProposal};

/// Proposes ISR `[1, 2]` after applying `mutate`, checks that the partition keeps its leader and
/// ISR, and returns the error.
fn rejection(cluster: &mut Cluster, mutate: impl FnOnce(&mut AlterPartitionRequest)) -> i16 {
    let mut request = cluster.proposal(&[1, 2]);
    mutate(&mut request);
    let mut expected = cluster.state_of(0);
    let (response, partition) = cluster.alter(request);
    expected.2 += i32::from(partition.error_code == ErrorCode::IneligibleReplica.code());
    assert_eq!(cluster.state_of(0), expected);
    if response.error_code != 0 { response.error_code } else { partition.error_code }
}

fn partition(request: &mut AlterPartitionRequest) -> &mut alter_partition_request::PartitionData {
    &mut request.topics[0].partitions[0]
}

#[test]
fn a_plain_isr_change_bumps_the_partition_epoch_only_h13() {
    let mut cluster = Cluster::with_topic();
    let (_, result) = cluster.alter(cluster.proposal(&[1, 2]));
    assert_eq!((result.error_code, result.leader_id, result.leader_epoch), (0, 1, 0));
    assert_eq!((result.isr, result.partition_epoch), (vec![1, 2], 1));
    assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2]));
}

#[test]
fn proposing_current_isr_is_a_no_op_h13() {
    let mut cluster = Cluster::with_topic();
    let before = cluster.follower.offset();
    let (_, result) = cluster.alter(cluster.proposal(&[3, 1, 2]));
    assert_eq!((result.error_code, result.partition_epoch), (0, 0));
    assert_eq!(cluster.follower.offset(), before);
}

#[test]
fn invalid_proposals_return_specific_errors_h13() {
    let mut cluster = Cluster::with_topic();
    // Leader epoch 1 and partition epoch 2, so that lower ones exist.
    cluster.fence(1);
    cluster.unfence(1);
    cluster.set_isr(&[1, 2, 3]);
    let epoch_3 = cluster.broker_epoch(3);
    assert_eq!(cluster.state_of(0), (2, 1, 2, vec![1, 2, 3]));
    let cluster = &mut cluster;
    assert_eq!(rejection(cluster, |r| r.topics[0].topic_id = Uuid([1; 16])), 100);
    assert_eq!(rejection(cluster, |r| partition(r).partition_index = 7), 3);
    assert_eq!(rejection(cluster, |r| partition(r).leader_epoch = 2), 41);
    assert_eq!(rejection(cluster, |r| partition(r).partition_epoch = 3), 41);
    assert_eq!(rejection(cluster, |r| partition(r).leader_epoch = 0), 74);
    let from_3 = |r: &mut AlterPartitionRequest| (r.broker_id, r.broker_epoch) = (3, epoch_3);
    assert_eq!(rejection(cluster, from_3), 42);
    assert_eq!(rejection(cluster, |r| partition(r).partition_epoch = 1), 95);
    assert_eq!(rejection(cluster, |r| partition(r).new_isr_with_epochs[0].broker_id = 9), 42);
    assert_eq!(rejection(cluster, |r| partition(r).new_isr_with_epochs[0].broker_id = 2), 42);
    assert_eq!(rejection(cluster, |r| drop(partition(r).new_isr_with_epochs.remove(1))), 42);
    assert_eq!(rejection(cluster, |r| partition(r).new_isr_with_epochs.clear()), 42);
    assert_eq!(rejection(cluster, |r| partition(r).leader_recovery_state = 1), 42);
    assert_eq!(rejection(cluster, |r| partition(r).leader_recovery_state = 5), 42);
    assert_eq!(rejection(cluster, |r| r.broker_epoch += 1), 77);
}

#[test]
fn checks_run_in_kafka_order_h13() {
    let mut cluster = Cluster::with_topic();
    cluster.fence(1);
    cluster.unfence(1);
    cluster.set_isr(&[1, 2, 3]);
    let epoch_3 = cluster.broker_epoch(3);
    let cluster = &mut cluster;
    // Each added fault takes precedence over the previous ones.
    let mutate = |faults: usize| {
        move |r: &mut AlterPartitionRequest| {
            let p = partition(r);
            p.new_isr_with_epochs[0].broker_epoch += 1;
            if faults > 1 {
                p.leader_recovery_state = 1;
            }
            if faults > 2 {
                p.new_isr_with_epochs[0].broker_id = 9;
            }
            if faults > 3 {
                p.partition_epoch = 1;
            }
            if faults > 4 {
                (r.broker_id, r.broker_epoch) = (3, epoch_3);
            }
            let p = partition(r);
            if faults > 5 {
                p.leader_epoch = 0;
            }
            if faults > 6 {
                p.partition_epoch = 9;
            }
        }
    };
    let expected = [107, 42, 42, 95, 42, 74, 41];
    for (at, error) in expected.into_iter().enumerate() {
        assert_eq!(rejection(cluster, mutate(at + 1)), error, "with {} faults", at + 1);
    }
}

#[test]
fn replicas_that_are_fenced_shutting_down_or_unregistered_may_not_join_h10() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.create(&[&[1, 2, 3], &[3, 1, 2]], &[]);
    cluster.fence(2);
    assert_eq!(rejection(&mut cluster, |_| {}), 107);
    cluster.unfence(2);
    // Broker 3 leads partition 1, so it goes through a controlled shutdown.
    cluster.heartbeat(3, HeartbeatOptions { shut_down: true, ..Default::default() });
    assert!(cluster.follower.broker(NodeId(3)).unwrap().in_controlled_shutdown);
    let mut request = cluster.proposal(&[1, 3]);
    assert_eq!(cluster.alter(request.clone()).1.error_code, 107);
    // Without epochs (version 2) too.
    request.topics[0].partitions[0].new_isr = vec![1, 3];
    request.topics[0].partitions[0].partition_epoch += 1;
    let response = cluster.send(2, request);
    assert_eq!(response.topics[0].partitions[0].error_code, 107);
    let gone = protocol::messages::UnregisterBrokerRequest { broker_id: 2, ..Default::default() };
    cluster.send(0, gone);
    assert_eq!(rejection(&mut cluster, |_| {}), 107);
    assert_eq!(cluster.partition(0).isr, [NodeId(1)]);
}

/// After the rejection, the leader commits records without waiting for broker 2.
#[test]
fn a_delayed_copy_of_a_rejected_proposal_is_rejected_after_unfencing_h13() {
    let mut cluster = Cluster::with_topic();
    cluster.fence(2);
    let delayed = cluster.proposal(&[1, 2, 3]);
    assert_eq!(cluster.alter(delayed.clone()).1.error_code, ErrorCode::IneligibleReplica.code());
    cluster.unfence(2);
    assert_eq!(cluster.alter(delayed).1.error_code, ErrorCode::InvalidUpdateVersion.code());
    assert_eq!(cluster.state_of(0).3, [1, 3]);
    assert_eq!(cluster.alter(cluster.proposal(&[1, 2, 3])).1.error_code, 0);
}

#[test]
fn replica_with_stale_broker_epoch_cannot_join_h11() {
    let mut cluster = Cluster::with_topic();
    let old = cluster.broker_epoch(2);
    cluster.heartbeat(2, HeartbeatOptions { shut_down: true, ..Default::default() });
    cluster.join(2);
    let mutate = |epoch: i64| {
        move |r: &mut AlterPartitionRequest| {
            partition(r).new_isr_with_epochs[1].broker_epoch = epoch
        }
    };
    assert_eq!(rejection(&mut cluster, mutate(old)), 107);
    // Older versions have no broker epoch, so -1 is not checked.
    let mut request = cluster.proposal(&[1, 2]);
    mutate(-1)(&mut request);
    assert_eq!(cluster.alter(request).1.error_code, 0);
}

#[test]
fn isr_cannot_expand_while_leader_is_recovering_h13() {
    let mut cluster = Cluster::of(&[1, 2]);
    cluster.create(&[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    cluster.set_isr(&[1]);
    cluster.fence(1);
    assert_eq!(cluster.partition(0).leader_recovery_state, LeaderRecoveryState::Recovering);
    cluster.unfence(1);
    let mut request = cluster.proposal(&[2, 1]);
    assert_eq!(cluster.alter(request.clone()).1.error_code, 42);
    request.topics[0].partitions[0].new_isr_with_epochs.truncate(1);
    assert_eq!(cluster.alter(request.clone()).1.error_code, 0);
    request.topics[0].partitions[0].leader_recovery_state = 0;
    let (_, result) = cluster.alter(request);
    assert_eq!(
        (result.error_code, result.leader_recovery_state, result.partition_epoch),
        (0, 0, 3)
    );
    cluster.set_isr(&[2, 1]);
}

/// Proposes to delete the records below `offset`, with an ISR that must be ignored.
fn deletion(cluster: &Cluster, offset: i64) -> AlterPartitionRequest {
    let (mut request, current) = (cluster.proposal(&[]), cluster.partition(0));
    let proposal = IsrProposal {
        leader_epoch: current.leader_epoch,
        partition_epoch: current.partition_epoch,
        new_isr: Vec::new(),
        leader_recovery_state: Default::default(),
        delete_below: Some(protocol::Offset(offset)),
    };
    *partition(&mut request) = alter_partition_entry(0, &proposal);
    request
}

#[test]
fn the_deleted_offset_only_rises_and_only_by_the_current_leader_i02() {
    let mut cluster = Cluster::with_topic();
    let deleted = Some(Deletions { below: protocol::Offset(5), ..Deletions::NEW });
    for offset in [5, 3, -1] {
        assert_eq!(cluster.alter(deletion(&cluster, offset)).1.error_code, 0);
        assert_eq!(cluster.partition(0).deletions, deleted);
        assert_eq!(cluster.state_of(0), (1, 0, 1, vec![1, 2, 3]));
    }
    let deposed = deletion(&cluster, 9);
    cluster.fence(1);
    assert_eq!(cluster.alter(deposed).1.error_code, ErrorCode::FencedLeaderEpoch.code());
    assert_eq!(cluster.partition(0).deletions, deleted);
    let record = cluster.partition(0).to_record(cluster.topic_id(), 0);
    assert_eq!(PartitionImage::from_record(&record).deletions, deleted, "in a snapshot");
}
