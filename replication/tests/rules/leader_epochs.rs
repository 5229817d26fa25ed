//! A leader's state across metadata updates and responses, within an epoch and into the next.

use protocol::{LeaderEpoch, NodeId, Offset, PartitionEpoch};
use replication::isr::ConfirmedPartition;
use replication::{AlterPartitionResponse, EpochEndOffset, RoleChange};

use crate::support::{Cluster, seconds};

#[test]
fn h05_a_re_elected_leader_starts_its_epoch_at_the_log_end() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1, 2]);
    cluster.now = seconds(110);
    cluster.controller.elect(1);
    assert_eq!(cluster.publish(1), RoleChange::Leader { newly: false, new_epoch: true });
    let node = cluster.node(1);
    assert_eq!(node.state.leader_epoch_start(), Some(Offset(2)));
    let latest = node.log.epochs.latest().expect("an epoch");
    assert_eq!((latest.epoch, latest.start_offset), (LeaderEpoch(2), Offset(2)));
    let follower = node.state.follower(NodeId(2)).expect("a follower");
    assert_eq!(follower.last_caught_up_time, Some(seconds(110)));
}

#[test]
fn h05_an_isr_update_keeps_the_epoch_start() {
    let mut cluster = Cluster::new(3, 2);
    cluster.produce(1, &[1, 2]);
    assert!(!cluster.node(1).state.is_at_min_isr());
    cluster.controller.fence(3);
    assert_eq!(cluster.publish(1), RoleChange::Leader { newly: false, new_epoch: false });
    let state = &cluster.node(1).state;
    assert_eq!(state.leader_epoch_start(), Some(Offset(0)));
    assert_eq!(state.replicas(), [1, 2, 3].map(NodeId));
    assert!(state.is_at_min_isr());
}

#[test]
fn h13_a_confirmation_from_another_leader_epoch_or_an_older_partition_epoch_is_ignored() {
    let mut cluster = Cluster::new(2, 1);
    cluster.produce(1, &[1]);
    cluster.now = seconds(200);
    cluster.check_lag(1);
    let sent = cluster.node_mut(1).outbox.pop().expect("a shrink");
    let alone = ConfirmedPartition { isr: vec![NodeId(1)], ..cluster.controller.confirmed() };
    let older = PartitionEpoch(sent.partition_epoch.get() - 1);
    for stale in [
        ConfirmedPartition { leader_epoch: LeaderEpoch(2), ..alone.clone() },
        ConfirmedPartition { partition_epoch: older, ..alone },
    ] {
        cluster.respond(1, &sent, &AlterPartitionResponse::Success(stale));
        assert_eq!(cluster.node(1).state.isr().and_then(|isr| isr.in_flight()), Some(&sent));
        assert_eq!(cluster.high_watermark(1), 0);
    }
}

#[test]
fn e02_an_epoch_end_needs_both_an_epoch_and_an_offset() {
    for (epoch, end, is_undefined) in [(0, 0, false), (-1, 0, true), (0, -1, true)] {
        let end = EpochEndOffset { epoch: LeaderEpoch(epoch), end_offset: Offset(end) };
        assert_eq!(end.is_undefined(), is_undefined, "{end:?}");
    }
}

#[test]
fn i02_deleting_records_before_offset_zero_is_in_range() {
    let cluster = Cluster::new(1, 1);
    let node = cluster.node(1);
    assert_eq!(node.state.delete_records_target(Offset(0), &node.log.facts()), Ok(Offset(0)));
}
