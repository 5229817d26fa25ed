//! Elections that compare logs after the ISR and ELR have become empty (C09).

use protocol::UnknownTaggedField;
use replication::epoch_cache::EpochEntry;

use super::directories::dir;
use super::elections::{UNCLEAN, error_of};
use super::*;
use crate::log_reports::{LogReport, LogReports, PartitionKey, intact_incarnations_field};
use crate::state::recovery::RECOVERY_TIMEOUT;

/// A log: its epochs with their start offsets, its high watermark and its end.
#[derive(Clone, Copy)]
struct Log(&'static [(i32, i64)], i64, i64);

const EMPTY: Log = Log(&[], 0, 0);
const SHORT: Log = Log(&[(0, 0)], 0, 5);
const LONG: Log = Log(&[(0, 0)], 0, 9);
const SESSION_MS: u64 = 9000;

/// A partition on `replicas` whose brokers were all killed. Broker 3 was its last leader.
fn after_outage(replicas: &[i32], elr_level: i16) -> Cluster {
    let mut cluster = Cluster::empty();
    assert_eq!(cluster.set_elr(elr_level), 0);
    for id in 1..=3 {
        cluster.join_with_dirs(id, &[dir(id, 1)]);
    }
    cluster.create(&[replicas], &[]);
    for id in 1..=3 {
        cluster.fence(id);
    }
    cluster.advance_ms(SESSION_MS);
    cluster
}

impl Cluster {
    fn leader(&self) -> i32 {
        self.partition(0).leader.get()
    }

    fn report(&mut self, id: i32, log: Log, is_missing: bool) {
        self.report_in(self.caught_up_heartbeat(id), log, is_missing);
    }

    fn report_in(&mut self, mut request: BrokerHeartbeatRequest, log: Log, is_missing: bool) {
        let key = PartitionKey::new(self.topic_id(), 0);
        let epochs = log.0.iter().map(|(epoch, start)| EpochEntry {
            epoch: LeaderEpoch(*epoch),
            start_offset: Offset(*start),
        });
        let epochs: Vec<EpochEntry> = epochs.collect();
        let epoch = self.partition(0).leader_epoch;
        let deleted = epochs.first().filter(|first| first.start_offset == Offset(log.2));
        let report = LogReport::new(key, epoch, &epochs, Offset(log.1), Offset(log.2));
        let reports = LogReports {
            missing: is_missing.then_some(key).into_iter().collect(),
            logs: vec![report.with_last_deleted_epoch(deleted.map(|first| first.epoch))],
            ..LogReports::default()
        };
        reports.attach_to(&mut request);
        assert_eq!(self.send(1, request).error_code, 0);
    }

    fn caught_up_heartbeat(&self, id: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.broker_epoch(id),
            current_metadata_offset: self.follower.offset().get(),
            ..Default::default()
        }
    }

    fn register_in(&mut self, id: i32, dir: Uuid, is_clean: bool) {
        let incarnation = 1 + self.follower.offset().get() as u8;
        assert_eq!(self.register_with_dirs(id, incarnation, &[dir], is_clean), 0);
    }

    /// Registers a broker that was killed while its operating system kept running.
    fn register_intact(&mut self, id: i32) {
        let former = self.follower.broker(NodeId(id)).unwrap().incarnation_id;
        let mut request = Cluster::registration(id, 1 + self.follower.offset().get() as u8);
        request.log_dirs = vec![dir(id, 1)];
        request.previous_broker_epoch = -1;
        request.unknown_tagged_fields.extend(intact_incarnations_field(&[former]));
        assert_eq!(self.send(4, request).error_code, 0);
    }

    fn start_with(&mut self, id: i32, log: Log) {
        self.register_in(id, dir(id, 1), false);
        self.report(id, log, false);
    }

    fn start_wiped(&mut self, id: i32) {
        self.register_in(id, dir(id, 2), false);
        self.report(id, EMPTY, true);
        assert_eq!(self.assign(id, dir(id, 2), &[0]), (0, vec![0]));
        self.tick();
    }

    /// Lets time pass while these brokers keep sending their reports.
    fn wait(&mut self, millis: u64, running: &[(i32, Log)]) {
        self.advance_ms(millis);
        for (id, log) in running {
            self.report(*id, *log, false);
        }
        self.tick();
    }
}

#[test]
fn logs_are_compared_after_a_change_of_min_isr_during_an_outage_c09() {
    let mut cluster = after_outage(&[3, 1, 2], 1);
    assert_eq!(configs::alter(&mut cluster, 2, TOPIC, "min.insync.replicas", 0, Some("2")).0, 0);
    for (id, log) in [(1, SHORT), (3, SHORT), (2, LONG)] {
        assert_eq!(cluster.leader(), -1);
        cluster.start_with(id, log);
    }
    assert_eq!(cluster.leader(), 2);
}

/// Release 0.4.0 wrote this record when `min.insync.replicas` changed.
#[test]
fn logs_are_compared_in_a_partition_that_an_earlier_release_left_without_candidates_c09() {
    let mut cluster = after_outage(&[3, 1, 2], 1);
    let cleared = crate::records::PartitionChange {
        topic_id: Some(cluster.topic_id().into()),
        eligible_leader_replicas: Some(Default::default()),
        last_known_elr: Some(Default::default()),
        ..Default::default()
    };
    cluster.follower.apply(&cleared.into(), &mut Default::default()).unwrap();
    cluster.fail_over();
    for (id, log) in [(1, SHORT), (3, SHORT), (2, LONG)] {
        assert_eq!(cluster.leader(), -1);
        cluster.start_with(id, log);
    }
    assert_eq!(cluster.leader(), 2);
}

#[test]
fn wiped_last_leader_yields_to_the_longest_log_in_any_order_c09() {
    for elr_level in [0, 1] {
        for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
            let mut cluster = after_outage(&[3, 1, 2], elr_level);
            for id in order {
                assert_eq!(cluster.leader(), -1, "{order:?}");
                match id {
                    1 => cluster.start_with(1, SHORT),
                    2 => cluster.start_with(2, LONG),
                    _ => cluster.start_wiped(3),
                }
            }
            assert_eq!(cluster.elr_state(), (2, vec![2], vec![], vec![]), "{order:?}");
        }
    }
}

#[test]
fn higher_epoch_beats_longer_log_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    cluster.start_wiped(3);
    cluster.start_with(1, LONG);
    cluster.start_with(2, Log(&[(0, 0), (1, 4)], 0, 5));
    assert_eq!(cluster.leader(), 2);
}

/// Retention has deleted all of the other broker's records. The last was offset 5, in epoch 1.
#[test]
fn a_longer_log_wins_only_if_it_can_have_the_last_deleted_record_c09() {
    let diverged = Log(&[(0, 0)], 4, 9);
    let ahead = Log(&[(0, 0), (1, 4)], 4, 9);
    let behind = Log(&[(0, 0), (2, 4)], 4, 5);
    for (log, wins) in [(diverged, false), (ahead, true), (behind, false)] {
        for other in [2, 3] {
            let mut cluster = after_outage(&[1, 2, 3], 1);
            cluster.start_wiped(5 - other);
            cluster.start_with(1, log);
            cluster.start_with(other, Log(&[(1, 6)], 6, 6));
            assert_eq!(cluster.leader(), if wins { 1 } else { other }, "{:?}", log.0);
        }
    }
}

/// The leader after brokers 1, 2 and 3 have returned with these logs.
fn leader_with(logs: [Log; 3]) -> i32 {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    for (id, log) in (1..).zip(logs) {
        cluster.start_with(id, log);
    }
    cluster.leader()
}

/// A log whose last record, offset 5 in epoch 1, has been deleted.
const ALL_DELETED: Log = Log(&[(1, 6)], 6, 6);

#[test]
fn a_record_deleted_before_an_unclean_election_rules_out_no_committed_log_c09() {
    assert_eq!(leader_with([ALL_DELETED, SHORT, Log(&[(0, 0)], 9, 9)]), 3);
}

#[test]
fn a_last_leader_without_records_wins_against_an_abandoned_branch_c09() {
    assert_eq!(leader_with([Log(&[(0, 0), (2, 4)], 4, 9), SHORT, ALL_DELETED]), 3);
    assert_eq!(leader_with([Log(&[(0, 0), (1, 4), (2, 6)], 4, 9), SHORT, ALL_DELETED]), 1);
    assert_eq!(leader_with([Log(&[(2, 7)], 7, 9), SHORT, ALL_DELETED]), 1);
}

#[test]
fn a_last_leader_that_is_ruled_out_wins_against_no_log_c09() {
    assert_eq!(leader_with([ALL_DELETED, Log(&[(0, 0), (1, 4)], 4, 8), LONG]), 2);
}

#[test]
fn empty_replicas_wait_indefinitely_and_across_failover_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    cluster.start_wiped(3);
    assert_eq!(cluster.elr_state(), (-1, vec![], vec![], vec![1, 2]));
    cluster.start_wiped(1);
    for _ in 0..3 {
        cluster.wait(3_600_000, &[(1, EMPTY), (3, EMPTY)]);
        cluster.wait(3_600_000, &[(1, EMPTY), (3, EMPTY)]);
        assert_eq!(cluster.leader(), -1);
        cluster.fail_over();
    }
    cluster.start_with(2, SHORT);
    cluster.wait(0, &[(1, EMPTY), (3, EMPTY)]);
    assert_eq!(cluster.leader(), 2);
}

#[test]
fn no_timer_elects_a_replica_that_may_lack_records_c09() {
    for is_last_leader_wiped in [false, true] {
        let mut cluster = after_outage(&[3, 1, 2], 1);
        let last_leader = if is_last_leader_wiped { (3, EMPTY) } else { (3, SHORT) };
        if is_last_leader_wiped {
            cluster.start_wiped(3);
        } else {
            cluster.start_with(3, SHORT);
        }
        cluster.start_with(1, SHORT);
        cluster.wait(3_600_000, &[(1, SHORT), last_leader]);
        assert_eq!(cluster.leader(), -1);
        assert_eq!(cluster.follower.awaited_for_comparison(cluster.partition(0)), [NodeId(2)]);
        cluster.start_with(2, LONG);
        assert_eq!(cluster.leader(), 2);
    }
}

#[test]
fn a_kill_does_not_hide_an_earlier_power_loss_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    cluster.register_in(3, dir(3, 1), false);
    cluster.fail_over();
    cluster.register_intact(3);
    cluster.report(3, SHORT, false);
    cluster.wait(3_600_000, &[(3, SHORT)]);
    assert_eq!(cluster.leader(), -1);
}

#[test]
fn an_intact_last_leader_does_not_wait_for_the_elr_c09() {
    let mut cluster = Cluster::empty();
    (1..=3).for_each(|id| cluster.join_with_dirs(id, &[dir(id, 1)]));
    cluster.create(&[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    [3, 2, 1].into_iter().for_each(|id| cluster.fence(id));
    cluster.advance_ms(SESSION_MS);
    cluster.register_intact(1);
    assert_eq!(
        ClusterImage::from_snapshot(&cluster.follower.to_snapshot()).unwrap(),
        cluster.follower
    );
    cluster.fail_over();
    cluster.report(1, LONG, false);
    assert_eq!(cluster.elr_state(), (-1, vec![], vec![2], vec![1]));
    cluster.wait(SESSION_MS, &[(1, LONG)]);
    assert_eq!(cluster.elr_state(), (1, vec![1], vec![2], vec![]));
}

#[test]
fn an_intact_last_leader_waits_for_a_running_broker_until_the_recovery_timeout_c09() {
    let mut cluster = after_outage(&[1, 3], 1);
    cluster.register_intact(3);
    cluster.report(3, SHORT, false);
    cluster.advance_ms(RECOVERY_TIMEOUT.as_millis() as u64 - 1);
    cluster.register_in(1, dir(1, 1), false);
    cluster.wait(0, &[(3, SHORT)]);
    assert_eq!(cluster.leader(), -1);
    cluster.wait(1, &[(3, SHORT)]);
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn partition_starts_empty_once_every_replica_is_known_to_be_wiped_c09() {
    for (replicas, elr_level) in [(&[3][..], 0), (&[3], 1), (&[2, 3], 1), (&[1, 2, 3], 0)] {
        let mut cluster = after_outage(replicas, elr_level);
        for id in replicas.iter().rev() {
            assert_eq!(cluster.leader(), -1);
            cluster.start_wiped(*id);
        }
        assert!(replicas.contains(&cluster.leader()), "{replicas:?}");
    }
}

#[test]
fn intact_last_leader_waits_one_session_for_brokers_that_are_down_c09() {
    for log in [SHORT, EMPTY] {
        let mut cluster = after_outage(&[1, 2, 3], 1);
        cluster.register_intact(3);
        cluster.report(3, log, false);
        cluster.wait(SESSION_MS - 1, &[(3, log)]);
        assert_eq!(cluster.leader(), -1);
        cluster.wait(1, &[(3, log)]);
        assert_eq!(cluster.leader(), 3);
    }
}

#[test]
fn last_leader_that_lost_its_tail_waits_for_a_starting_broker_and_yields_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    cluster.register_intact(3);
    cluster.report(3, SHORT, false);
    cluster.wait(SESSION_MS - 1, &[(3, SHORT)]);
    cluster.register_in(1, dir(1, 1), false);
    cluster.wait(1000, &[(3, SHORT)]);
    assert_eq!(cluster.leader(), -1);
    cluster.report(1, LONG, false);
    assert_eq!(cluster.leader(), 1);
}

#[test]
fn last_leader_that_is_still_fenced_wins_a_tie_for_one_session_c09() {
    for (is_unfenced_in_time, leader) in [(true, 3), (false, 1)] {
        let mut cluster = after_outage(&[1, 3], 1);
        cluster.start_with(1, SHORT);
        cluster.register_in(3, dir(3, 1), false);
        let starting =
            BrokerHeartbeatRequest { want_fence: true, ..cluster.caught_up_heartbeat(3) };
        cluster.report_in(starting, SHORT, false);
        cluster.wait(SESSION_MS - 1, &[(1, SHORT)]);
        assert_eq!(cluster.leader(), -1);
        if is_unfenced_in_time {
            cluster.report(3, SHORT, false);
        } else {
            cluster.wait(1, &[(1, SHORT)]);
        }
        assert_eq!(cluster.leader(), leader);
    }
}

/// Broker 1 wrote offset 4 in epoch 1. Broker 3 then led again and may have committed its own.
#[test]
fn last_leader_yields_to_a_diverging_log_only_if_that_is_committed_c09() {
    for (high_watermark, leader) in [(4, 3), (5, 1)] {
        let mut cluster = after_outage(&[1, 3], 1);
        cluster.start_with(1, Log(&[(0, 0), (1, 4)], high_watermark, 6));
        cluster.start_with(3, SHORT);
        assert_eq!(cluster.leader(), leader);
    }
}

#[test]
fn missing_log_forfeits_eligibility_despite_a_clean_shutdown_c09() {
    for elr_level in [0, 1] {
        let mut cluster = after_outage(&[1, 3], elr_level);
        cluster.register_in(3, dir(3, 1), true);
        cluster.report(3, EMPTY, true);
        cluster.wait(3_600_000, &[(3, EMPTY)]);
        assert_eq!(cluster.elr_state(), (-1, vec![], vec![], vec![1]));
        cluster.start_with(1, SHORT);
        assert_eq!(cluster.leader(), 1);
    }
}

#[test]
fn outdated_shutdown_marker_forfeits_eligibility_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    let mut request = Cluster::registration(3, 200);
    request.log_dirs = vec![dir(3, 1)];
    request.previous_broker_epoch = cluster.broker_epoch(3) - 1;
    assert_eq!(cluster.send(4, request).error_code, 0);
    cluster.report(3, SHORT, false);
    cluster.wait(3_600_000, &[(3, SHORT)]);
    assert_eq!(cluster.elr_state(), (-1, vec![], vec![], vec![1, 2]));
}

#[test]
fn unclean_election_ends_the_wait_and_avoids_an_empty_log_c09() {
    let mut cluster = after_outage(&[3, 1, 2], 1);
    cluster.start_wiped(3);
    cluster.start_with(1, SHORT);
    assert_eq!(error_of(&mut cluster, UNCLEAN, TOPIC, 0), 0);
    assert_eq!(cluster.leader(), 1);

    let mut cluster = after_outage(&[3, 1, 2], 1);
    cluster.start_wiped(3);
    assert_eq!(error_of(&mut cluster, UNCLEAN, TOPIC, 0), 0);
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn disabling_elr_does_not_put_unverified_replicas_in_the_isr_c09() {
    let mut cluster = after_outage(&[1, 2, 3], 1);
    cluster.start_wiped(3);
    assert_eq!(cluster.set_elr(0), 0);
    cluster.start_with(1, SHORT);
    cluster.start_with(2, LONG);
    assert_eq!(cluster.leader(), 2);
}

#[test]
fn malformed_reports_are_rejected_without_unfencing_c09() {
    let mut cluster = after_outage(&[3], 1);
    let mut request = cluster.caught_up_heartbeat(3);
    request.unknown_tagged_fields =
        vec![UnknownTaggedField { tag: 10_000, data: vec![0xff].into() }];
    assert_eq!(cluster.send(1, request).error_code, ErrorCode::InvalidRequest.code());
    assert!(!cluster.follower.is_active(NodeId(3)));
}

/// A log whose six records have been deleted, and which does not know the epoch of the last.
const UNKNOWN_EPOCH: Log = Log(&[], 6, 6);

#[test]
fn a_last_leader_that_forgot_its_epoch_yields_only_to_a_committed_log_c09() {
    assert_eq!(leader_with([Log(&[(0, 0)], 4, 9), SHORT, UNKNOWN_EPOCH]), 3);
    assert_eq!(leader_with([Log(&[(0, 0)], 6, 9), SHORT, UNKNOWN_EPOCH]), 1);
}

/// Brokers 1 and 2 are the former ELR, so their logs can conflict in a committed record only if one is
/// a restored snapshot. Broker 2 led last.
#[test]
fn the_later_epoch_wins_within_the_former_elr_unless_it_conflicts_with_a_committed_record_c09() {
    let (later, committed) = (Log(&[(0, 0), (1, 4)], 0, 6), Log(&[(0, 0)], 5, 5));
    for (logs, leader) in [
        ([later, SHORT, EMPTY], 1),
        ([later, committed, EMPTY], 2),
        ([later, SHORT, committed], 2),
        ([Log(&[(0, 0), (2, 8)], 0, 10), Log(&[(0, 0), (1, 4)], 6, 6), EMPTY], 2),
    ] {
        let mut cluster = Cluster::empty();
        (1..=3).for_each(|id| cluster.join_with_dirs(id, &[dir(id, 1)]));
        cluster.create(&[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
        [3, 1, 2].into_iter().for_each(|id| cluster.fence(id));
        cluster.advance_ms(SESSION_MS);
        (1..=3).for_each(|id| cluster.register_in(id, dir(id, 1), false));
        (1..).zip(logs).for_each(|(id, log)| cluster.report(id, log, false));
        assert_eq!(cluster.leader(), leader);
    }
}

/// Broker 1 is a snapshot that ends in records which it later truncated.
#[test]
fn an_intact_last_leader_beats_a_restored_member_of_the_former_elr_c09() {
    let mut cluster = Cluster::empty();
    (1..=3).for_each(|id| cluster.join_with_dirs(id, &[dir(id, 1)]));
    cluster.create(&[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    [3, 1, 2].into_iter().for_each(|id| cluster.fence(id));
    cluster.advance_ms(SESSION_MS);
    cluster.register_intact(2);
    [1, 3].into_iter().for_each(|id| cluster.register_in(id, dir(id, 1), false));
    for (id, log) in (1..).zip([Log(&[(0, 0), (1, 4)], 0, 6), SHORT, EMPTY]) {
        cluster.report(id, log, false);
    }
    assert_eq!(cluster.leader(), 2);
}

/// With a min ISR of 2, broker 3 left the ISR first, and the last leader has lost its records.
#[test]
fn a_former_elr_member_beats_an_abandoned_branch_also_after_a_failover_c09() {
    for complete in [SHORT, UNKNOWN_EPOCH] {
        let mut cluster = Cluster::empty();
        (1..=3).for_each(|id| cluster.join_with_dirs(id, &[dir(id, 1)]));
        cluster.create(&[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
        [3, 1, 2].into_iter().for_each(|id| cluster.fence(id));
        cluster.advance_ms(SESSION_MS);
        (1..=3).for_each(|id| cluster.register_in(id, dir(id, 1), false));
        let restored = ClusterImage::from_snapshot(&cluster.follower.to_snapshot()).unwrap();
        assert_eq!(restored.former_elr(cluster.topic_id(), 0), [NodeId(1), NodeId(2)]);
        assert_eq!(restored, cluster.follower);
        cluster.fail_over();
        for (id, log) in (1..).zip([complete, EMPTY, Log(&[(1, 0)], 0, 9)]) {
            cluster.report(id, log, false);
        }
        assert_eq!(cluster.leader(), 1);
        let mut recovered = cluster.proposal(&[1, 2]);
        recovered.topics[0].partitions[0].leader_recovery_state = 0;
        assert_eq!(cluster.alter(recovered).1.error_code, 0);
        assert_eq!(cluster.follower.former_elr(cluster.topic_id(), 0), []);
    }
}

/// Broker 1 comes back with a copy of its disk from before it truncated its records of epoch 0.
#[test]
fn an_isr_whose_sessions_expire_together_keeps_every_members_claim_c09() {
    let (restored, committed) = (Log(&[(0, 0)], 0, 4), Log(&[(1, 0)], 0, 18));
    for is_tick_first in [true, false] {
        let mut cluster = Cluster::empty();
        (1..=2).for_each(|id| cluster.join_with_dirs(id, &[dir(id, 1)]));
        cluster.create(&[&[1, 2]], &[]);
        cluster.fence(1);
        cluster.unfence(1);
        assert_eq!(cluster.alter(cluster.proposal(&[1, 2])).1.error_code, 0);
        cluster.fail_over();
        cluster.advance_ms(SESSION_MS);
        if is_tick_first {
            cluster.tick();
            assert_eq!(cluster.elr_state(), (-1, vec![], vec![1, 2], vec![2]));
        }
        cluster.start_with(2, committed);
        assert_eq!(cluster.elr_state(), (-1, vec![], vec![1], vec![2]));
        cluster.start_with(1, restored);
        assert_eq!(cluster.leader(), 2);
    }
}
