//! Tests that each invariant detects a state constructed to violate it.

mod compaction;
mod incremental;
mod share;
mod tier;
mod transactions;

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, ProducerEpoch, ProducerId,
    TopicIdPartition, TopicPartition, Uuid,
};

use super::*;

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

fn partition() -> TopicIdPartition {
    TopicIdPartition { topic_id: Uuid([7; 16]), topic_partition: TopicPartition::new("t", 0) }
}

fn batch(offset: i64, epoch: i32, value: &str) -> BatchEntry {
    BatchEntry {
        base: Offset(offset),
        next: Offset(offset + 1),
        epoch: LeaderEpoch(epoch),
        crc: value.bytes().map(u32::from).sum(),
        producer: (ProducerId::NONE, ProducerEpoch::NONE),
        base_sequence: -1,
        delete_horizon: None,
        part: TxnPart::None,
        records: vec![RecordEntry {
            offset: Offset(offset),
            timestamp_ms: 0,
            key: None,
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
        }],
    }
}

fn both() -> BTreeSet<NodeId> {
    [LEADER, FOLLOWER].into()
}

fn leader(high_watermark: i64, log_end: i64) -> ReplicaFacts {
    ReplicaFacts {
        is_leader: true,
        leader: LEADER,
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        high_watermark: Offset(high_watermark),
        last_stable: Offset(high_watermark),
        log_start: Offset(0),
        log_end: Offset(log_end),
        epoch_start: Some(Offset(0)),
        effective_isr: both(),
        maximal_isr: both(),
        alter_in_flight: false,
        min_isr: 1,
        epochs: vec![(LeaderEpoch(1), Offset(0))],
        sources: Vec::new(),
        compacts: false,
        broker_epoch: BrokerEpoch(1),
    }
}

fn follower(high_watermark: i64, log_end: i64) -> ReplicaFacts {
    ReplicaFacts {
        is_leader: false,
        epoch_start: None,
        effective_isr: BTreeSet::new(),
        maximal_isr: BTreeSet::new(),
        sources: vec![LEADER],
        broker_epoch: BrokerEpoch(2),
        ..leader(high_watermark, log_end)
    }
}

fn appended(batches: &[BatchEntry]) -> LogChange {
    LogChange { appended: batches.to_vec(), ..LogChange::default() }
}

fn cluster(
    leader: NodeId,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: &[NodeId],
) -> ClusterFacts {
    let broker = |epoch| BrokerFacts {
        epoch: BrokerEpoch(epoch),
        fenced: false,
        in_controlled_shutdown: false,
    };
    let facts = PartitionFacts {
        leader,
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        replicas: both(),
        isr: isr.iter().copied().collect(),
        eligible: BTreeSet::new(),
        min_isr: 1,
    };
    ClusterFacts {
        brokers: [(LEADER, broker(1)), (FOLLOWER, broker(2))].into(),
        partitions: [(partition(), facts)].into(),
    }
}

/// Two healthy replicas with `m0` and `m1` committed.
fn healthy() -> Checker {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_cluster(cluster(LEADER, 1, 1, &[LEADER, FOLLOWER]));
    let log = [batch(0, 1, "m0"), batch(1, 1, "m1")];
    checker.on_replica(LEADER, &partition(), leader(0, 2), appended(&log));
    checker.on_replica(FOLLOWER, &partition(), follower(0, 2), appended(&log));
    checker.on_replica(LEADER, &partition(), leader(2, 2), LogChange::default());
    checker.on_replica(FOLLOWER, &partition(), follower(2, 2), LogChange::default());
    checker.on_acked(&partition(), Offset(1), &[Bytes::from_static(b"m1")]);
    checker.check_logs();
    assert_eq!(checker.violations(), []);
    checker
}

#[track_caller]
fn assert_violated(checker: &Checker, invariant: &str) {
    let found: Vec<_> = checker.violations().iter().map(|found| found.invariant).collect();
    assert!(found.contains(&invariant), "expected a violation of INV-{invariant}, found {found:?}");
}

#[test]
fn i18_detects_a_reassignment_away_from_every_copy_but_excuses_a_fault() {
    let mut moved = cluster(NodeId::NONE, 2, 2, &[]);
    let mut wiped = healthy();
    wiped.on_cluster(moved.clone());
    for node in both() {
        let reopened = LogChange { reopened: true, ..LogChange::default() };
        wiped.on_replica(node, &partition(), follower(0, 0), reopened);
    }
    assert_eq!(wiped.violations(), []);
    let mut checker = healthy();
    moved.partitions.get_mut(&partition()).unwrap().replicas = [NodeId(3)].into();
    checker.on_cluster(moved);
    assert_violated(&checker, "I18");
}

#[test]
fn i1_detects_divergence_below_high_watermark() {
    let mut checker = healthy();
    let truncation = LogChange {
        cut_to: Some(Offset(1)),
        appended: vec![batch(1, 1, "other")],
        ..LogChange::default()
    };
    checker.on_replica(FOLLOWER, &partition(), follower(2, 2), truncation);
    assert_violated(&checker, "I1");
    assert_violated(&checker, "I5");
}

#[test]
fn i1_detects_different_prefix_at_same_offset_and_epoch() {
    let mut checker = Checker::new(FaultModel::default());
    let one = [batch(0, 1, "m0"), batch(1, 2, "m1")];
    let other = [batch(0, 1, "x"), batch(1, 2, "m1")];
    checker.on_replica(LEADER, &partition(), leader(0, 2), appended(&one));
    checker.on_replica(FOLLOWER, &partition(), follower(0, 2), appended(&other));
    checker.check_logs();
    assert_violated(&checker, "I1");
}

#[test]
fn i1_detects_follower_watermark_ahead_of_all_leaders() {
    let mut checker = healthy();
    checker.on_replica(LEADER, &partition(), leader(2, 3), appended(&[batch(2, 1, "m2")]));
    checker.on_replica(FOLLOWER, &partition(), follower(3, 3), appended(&[batch(2, 1, "m2")]));
    assert_violated(&checker, "I1");
}

#[test]
fn i2_detects_leader_missing_committed_record() {
    let mut checker = healthy();
    checker.on_replica_down(LEADER, &partition());
    let truncation = LogChange { cut_to: Some(Offset(1)), ..LogChange::default() };
    let new = ReplicaFacts {
        leader: FOLLOWER,
        leader_epoch: LeaderEpoch(2),
        epoch_start: Some(Offset(1)),
        epochs: vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(1))],
        broker_epoch: BrokerEpoch(2),
        ..leader(1, 1)
    };
    checker.on_replica(FOLLOWER, &partition(), new, truncation);
    assert_eq!(checker.violations().iter().find(|found| found.invariant == "I2"), None);
    checker.on_cluster(cluster(FOLLOWER, 2, 2, &[FOLLOWER]));
    assert_violated(&checker, "I2");
}

#[test]
fn i2_detects_ack_of_uncommitted_record() {
    let mut checker = healthy();
    checker.on_acked(&partition(), Offset(2), &[Bytes::from_static(b"m2")]);
    assert_violated(&checker, "I2");
}

#[test]
fn i3_detects_isr_member_missing_committed_record() {
    let mut checker = healthy();
    let log = [batch(2, 1, "m2")];
    checker.on_replica(LEADER, &partition(), leader(3, 3), appended(&log));
    assert_violated(&checker, "I3");
}

#[test]
fn i3_ignores_unregistered_broker() {
    let mut checker = healthy();
    let unregistered = ReplicaFacts { broker_epoch: BrokerEpoch::NONE, ..follower(0, 0) };
    let reopened = LogChange { reopened: true, ..LogChange::default() };
    checker.on_replica(FOLLOWER, &partition(), unregistered, reopened);
    assert_eq!(checker.violations(), []);
}

#[test]
fn i4_detects_isr_member_outside_maximal_isr() {
    for min_isr in [1, 2] {
        let mut checker = healthy();
        let alone = ReplicaFacts {
            effective_isr: [LEADER].into(),
            maximal_isr: [LEADER].into(),
            min_isr,
            ..leader(2, 2)
        };
        checker.on_replica(LEADER, &partition(), alone, LogChange::default());
        assert_violated(&checker, "I4");
    }
}

#[test]
fn i4_detects_pending_change_without_request() {
    let mut checker = healthy();
    let pending = ReplicaFacts { effective_isr: [LEADER].into(), ..leader(2, 2) };
    checker.on_replica(LEADER, &partition(), pending, LogChange::default());
    assert_violated(&checker, "I4");
}

#[test]
fn i6_detects_read_of_different_record() {
    let mut checker = healthy();
    let records = [(Offset(1), Bytes::from_static(b"other"))];
    checker.on_read(
        &partition(),
        &ReadCheck {
            consumer: (1, 0),
            high_watermark: Offset(2),
            committed_within: None,
            batch_bases: &[Offset(1)],
            records: &records,
        },
    );
    assert_violated(&checker, "I6");
}

#[test]
fn i6_detects_consumer_out_of_range() {
    let mut checker = healthy();
    checker.on_out_of_range(&partition(), Offset(2));
    assert_violated(&checker, "I6");
}

#[test]
fn i7_detects_batch_beyond_high_watermark() {
    let mut checker = healthy();
    let records = [(Offset(1), Bytes::from_static(b"m1"))];
    checker.on_read(
        &partition(),
        &ReadCheck {
            consumer: (1, 0),
            high_watermark: Offset(1),
            committed_within: None,
            batch_bases: &[Offset(1)],
            records: &records,
        },
    );
    assert_violated(&checker, "I7");
}

#[test]
fn i7_and_i8_detect_unordered_offsets() {
    for invalid in [
        ReplicaFacts { last_stable: Offset(3), ..leader(2, 2) },
        ReplicaFacts { log_start: Offset(3), ..leader(2, 2) },
        ReplicaFacts { high_watermark: Offset(3), last_stable: Offset(2), ..leader(2, 2) },
    ] {
        let mut checker = healthy();
        checker.on_replica(LEADER, &partition(), invalid, LogChange::default());
        assert_violated(&checker, "I7");
    }
}

#[test]
fn i8_detects_watermark_regression_within_epoch() {
    let mut checker = healthy();
    checker.on_replica(LEADER, &partition(), leader(1, 2), LogChange::default());
    assert_violated(&checker, "I8");
}

#[test]
fn i8_detects_latest_offset_regression_except_from_deposed_leader() {
    let mut checker = healthy();
    let mut respond = |epoch, offset| {
        checker.on_latest_offset(1, &partition(), LeaderEpoch(epoch), Offset(offset));
        checker.violations().len()
    };
    assert_eq!(respond(2, 10), 0);
    assert_eq!(respond(1, 8), 0, "responses from older epochs are ignored");
    assert_eq!(respond(3, 7), 1);
    assert_violated(&checker, "I8");
}

#[test]
fn i9_detects_invalid_epoch_cache() {
    let entry = |epoch, start| (LeaderEpoch(epoch), Offset(start));
    for epochs in [
        vec![entry(1, 0), entry(1, 1)],
        vec![entry(2, 0), entry(1, 1)],
        vec![entry(0, 1), entry(1, 1)],
        vec![entry(1, 3)],
        vec![entry(0, 0)],
        vec![],
    ] {
        let mut checker = healthy();
        let invalid = ReplicaFacts { epochs, ..leader(2, 2) };
        checker.on_replica(LEADER, &partition(), invalid, LogChange::default());
        assert_violated(&checker, "I9");
    }
}

#[test]
fn i10_detects_regressed_or_unbumped_epochs() {
    for (leader_epoch, partition_epoch) in [(0, 2), (1, 0), (1, 1)] {
        let mut checker = healthy();
        checker.on_cluster(cluster(LEADER, leader_epoch, partition_epoch, &[LEADER]));
        assert_violated(&checker, "I10");
    }
}

#[test]
fn i10_detects_two_leaders_in_metadata_and_on_brokers() {
    let mut checker = healthy();
    checker.on_cluster(cluster(FOLLOWER, 1, 2, &[LEADER, FOLLOWER]));
    assert_violated(&checker, "I10");
    let mut checker = healthy();
    let second = ReplicaFacts { leader: FOLLOWER, broker_epoch: BrokerEpoch(2), ..leader(2, 2) };
    checker.on_replica(FOLLOWER, &partition(), second, LogChange::default());
    assert_violated(&checker, "I10");
}

#[test]
fn i11_detects_fenced_member_unless_last_of_leaderless_partition() {
    let fence = |facts: &mut ClusterFacts| {
        let broker = facts.brokers.get_mut(&FOLLOWER).expect("registered broker");
        broker.fenced = true;
    };
    let mut checker = healthy();
    let mut facts = cluster(LEADER, 1, 2, &[LEADER, FOLLOWER]);
    fence(&mut facts);
    checker.on_cluster(facts);
    assert_violated(&checker, "I11");
    let mut checker = healthy();
    let mut facts = cluster(NodeId::NONE, 2, 2, &[FOLLOWER]);
    fence(&mut facts);
    checker.on_cluster(facts);
    assert_eq!(checker.violations(), []);
}

#[test]
fn i12_detects_duplicate_missing_and_misplaced_fetchers() {
    for sources in [vec![], vec![LEADER, LEADER], vec![FOLLOWER]] {
        let mut checker = healthy();
        let invalid = ReplicaFacts { sources, ..follower(2, 2) };
        checker.on_replica(FOLLOWER, &partition(), invalid, LogChange::default());
        assert_violated(&checker, "I12");
    }
    let mut checker = healthy();
    let invalid = ReplicaFacts { sources: vec![FOLLOWER], ..leader(2, 2) };
    checker.on_replica(LEADER, &partition(), invalid, LogChange::default());
    assert_violated(&checker, "I12");
}

#[test]
fn i13_detects_conflicting_metadata() {
    let mut checker = healthy();
    checker.on_committed_metadata(LEADER, Offset(5), 1);
    checker.on_committed_metadata(FOLLOWER, Offset(5), 1);
    assert_eq!(checker.violations(), []);
    checker.on_committed_metadata(NodeId(3), Offset(5), 2);
    assert_violated(&checker, "I13");
}

#[test]
fn i14_detects_sequence_gap_or_duplicate() {
    let numbered = |offset, sequence, value| BatchEntry {
        producer: (ProducerId(9), ProducerEpoch(0)),
        base_sequence: sequence,
        ..batch(offset, 1, value)
    };
    for second in [0, 2] {
        let mut checker = Checker::new(FaultModel::default());
        let log = [numbered(0, 0, "m0"), numbered(1, second, "m1")];
        checker.on_replica(LEADER, &partition(), leader(2, 2), appended(&log));
        assert_violated(&checker, "I14");
    }
    let mut checker = Checker::new(FaultModel::default());
    let log = [numbered(0, 0, "m0"), numbered(1, 1, "m1")];
    checker.on_replica(LEADER, &partition(), leader(2, 2), appended(&log));
    assert_eq!(checker.violations(), []);
}

fn send(value: &'static str, outcome: SendOutcome) -> SendRecord {
    SendRecord {
        producer: 1,
        partition: partition(),
        acks: -1,
        values: vec![Bytes::from_static(value.as_bytes())],
        outcome,
        may_repeat: false,
    }
}

fn read_at(offset: i64, value: &'static str) -> (Offset, Bytes) {
    (Offset(offset), Bytes::from_static(value.as_bytes()))
}

#[test]
fn i15_detects_lost_moved_or_duplicated_record() {
    for records in [
        vec![read_at(0, "m0")],
        vec![read_at(0, "m1"), read_at(1, "m0")],
        vec![read_at(0, "m0"), read_at(1, "m1"), read_at(2, "m1")],
    ] {
        let mut checker = Checker::new(FaultModel::default());
        checker.on_send(send("m1", SendOutcome::Acked(Offset(1))));
        checker.check_final_reading(&partition(), &records);
        assert_violated(&checker, "I15");
    }
}

#[test]
fn i15_detects_rejected_record_in_log() {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_send(send("m0", SendOutcome::Failed));
    checker.on_send(send("m1", SendOutcome::Unknown));
    checker.check_final_reading(&partition(), &[read_at(0, "m1")]);
    assert_eq!(checker.violations(), []);
    checker.check_final_reading(&partition(), &[read_at(0, "m0")]);
    assert_violated(&checker, "I15");
}

#[test]
fn i15_detects_consumer_or_producer_offset_regression() {
    let mut checker = healthy();
    for _ in 0..2 {
        checker.on_read(
            &partition(),
            &ReadCheck {
                consumer: (1, 0),
                high_watermark: Offset(2),
                committed_within: None,
                batch_bases: &[Offset(0)],
                records: &[read_at(0, "m0")],
            },
        );
    }
    assert_violated(&checker, "I15");
    let mut checker = Checker::new(FaultModel::default());
    checker.on_send(send("m1", SendOutcome::Acked(Offset(1))));
    checker.on_send(SendRecord { may_repeat: true, ..send("m2", SendOutcome::Acked(Offset(0))) });
    assert_violated(&checker, "I15");
}

#[test]
fn i2_excuses_only_the_records_that_a_fault_has_destroyed() {
    for has_survived in [false, true] {
        let mut checker = healthy();
        checker.allow_destroyed_records();
        checker.on_replica_down(LEADER, &partition());
        checker.on_replica_down(FOLLOWER, &partition());
        checker.on_cluster(cluster(LEADER, 2, 2, &[LEADER]));
        let log = [batch(0, 1, "m0"), batch(1, 1, "m1")];
        let reopened = |end: usize| LogChange { reopened: true, ..appended(&log[..end]) };
        let shortened = ReplicaFacts {
            leader_epoch: LeaderEpoch(2),
            epoch_start: Some(Offset(1)),
            epochs: vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(1))],
            ..leader(0, 1)
        };
        checker.on_replica(LEADER, &partition(), shortened, reopened(1));
        let end = 1 + usize::from(has_survived);
        checker.on_replica(FOLLOWER, &partition(), follower(0, end as i64), reopened(end));
        let found = Vec::from_iter(checker.violations().iter().map(|found| found.invariant));
        assert_eq!(found, Vec::from_iter(has_survived.then_some("I2")));
    }
}

#[test]
fn unclean_election_relaxes_only_durability() {
    let mut checker = Checker::new(FaultModel { unclean_elections: true, ..FaultModel::default() });
    checker.on_cluster(cluster(LEADER, 1, 1, &[LEADER]));
    let log = [batch(0, 1, "m0"), batch(1, 1, "m1")];
    checker.on_replica(LEADER, &partition(), leader(2, 2), appended(&log));
    checker.on_replica_down(LEADER, &partition());
    let new = ReplicaFacts {
        leader: FOLLOWER,
        leader_epoch: LeaderEpoch(2),
        epoch_start: Some(Offset(0)),
        epochs: vec![(LeaderEpoch(2), Offset(0))],
        broker_epoch: BrokerEpoch(2),
        ..leader(1, 1)
    };
    checker.on_cluster(cluster(FOLLOWER, 2, 2, &[FOLLOWER]));
    checker.on_replica(FOLLOWER, &partition(), new, appended(&[batch(0, 2, "n0")]));
    assert_eq!(checker.violations(), []);
    checker.on_replica(
        FOLLOWER,
        &partition(),
        ReplicaFacts { high_watermark: Offset(5), ..follower(0, 1) },
        LogChange::default(),
    );
    assert_violated(&checker, "I7");
}

#[test]
fn unclean_elections_do_not_excuse_compaction_that_changes_a_record() {
    let mut checker = Checker::new(FaultModel { unclean_elections: true, ..FaultModel::default() });
    let facts = ReplicaFacts { compacts: true, ..leader(0, 1) };
    checker.on_replica(LEADER, &partition(), facts.clone(), appended(&[batch(0, 1, "m0")]));
    let changed = LogChange { cleaned: true, ..appended(&[batch(0, 1, "n0")]) };
    checker.on_replica(LEADER, &partition(), facts, changed);
    assert_violated(&checker, "K2");
    assert_violated(&checker, "K3");
}

#[test]
fn i16_detects_watermark_advance_under_min_isr() {
    let mut checker = Checker::new(FaultModel::default());
    let alone = |high_watermark| ReplicaFacts {
        effective_isr: [LEADER].into(),
        maximal_isr: [LEADER].into(),
        min_isr: 2,
        ..leader(high_watermark, 2)
    };
    checker.on_cluster(cluster(LEADER, 1, 1, &[LEADER]));
    let log = [batch(0, 1, "m0"), batch(1, 1, "m1")];
    checker.on_replica(LEADER, &partition(), alone(1), appended(&log));
    assert_eq!(checker.violations(), []);
    checker.on_replica(LEADER, &partition(), alone(2), LogChange::default());
    assert_eq!(checker.violations().iter().map(|v| v.invariant).collect::<Vec<_>>(), ["I16"]);
}

#[test]
fn i17_detects_watermark_behind_confirmed_isr() {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_isr_confirmed(LEADER, &partition(), Offset(2), Offset(2));
    assert_eq!(checker.violations(), []);
    checker.on_isr_confirmed(LEADER, &partition(), Offset(1), Offset(2));
    assert_violated(&checker, "I17");
}

/// The follower has moved from the ISR to the eligible leader replicas (C06).
fn with_eligible(min_isr: usize) -> Checker {
    let mut checker = healthy();
    let mut facts = cluster(LEADER, 1, 2, &[LEADER]);
    for partition in facts.partitions.values_mut() {
        partition.eligible = [FOLLOWER].into();
        partition.min_isr = min_isr;
    }
    checker.on_cluster(facts);
    checker
}

#[test]
fn i3_detects_elr_member_missing_committed_record() {
    let mut checker = with_eligible(2);
    assert_eq!(checker.violations(), []);
    let truncation = LogChange { cut_to: Some(Offset(1)), ..LogChange::default() };
    checker.on_replica(FOLLOWER, &partition(), follower(1, 1), truncation);
    assert_violated(&checker, "I3");
}

#[test]
fn i11_detects_elr_when_min_isr_is_met() {
    assert_violated(&with_eligible(1), "I11");
}

#[test]
fn display_prefixes_only_numbered_invariants() {
    assert_eq!(violation("I1", "diverged".into()).to_string(), "INV-I1: diverged");
    assert_eq!(violation("panic", "overflow".into()).to_string(), "panic: overflow");
}
