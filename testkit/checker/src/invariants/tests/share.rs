//! Tests the share group invariants (INV-S1 to INV-S6).

use std::ops::Range;
use std::time::Duration;

use replication::time::Instant;

use super::*;
use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};

const LOCK_MS: u64 = 1000;

/// A step, and the invariants that are violated in the end.
type Case = (fn(&mut Group), &'static [&'static str]);

/// A share partition whose leader is `LEADER` in epoch 1, until `elect`.
struct Group {
    checker: Checker,
    now_ms: u64,
    requests: u64,
}

impl Group {
    /// Offsets 0 and 1 are committed, and a record may be delivered twice.
    fn new() -> Self {
        Self::of(healthy(), ShareGroupFacts::default())
    }

    fn of(mut checker: Checker, facts: ShareGroupFacts) -> Self {
        let lock_duration = Duration::from_millis(LOCK_MS);
        let facts = ShareGroupFacts { lock_duration, delivery_count_limit: 2, ..facts };
        checker.watch_share_partition("g", &partition(), facts);
        Self { checker, now_ms: 0, requests: 0 }
    }

    fn event(&mut self, event: ShareEvent) {
        self.now_ms += 1;
        let now = Instant(Duration::from_millis(self.now_ms));
        self.checker.on_share_event("g", &partition(), now, event);
    }

    fn request(&mut self, node: NodeId, member: &str, sent: &[(i64, AcknowledgeType)]) -> u64 {
        self.requests += 1;
        self.event(ShareEvent::Request {
            id: self.requests,
            node,
            member: member.into(),
            is_piggybacked: false,
            acknowledgements: sent.iter().map(|(offset, kind)| (Offset(*offset), *kind)).collect(),
        });
        self.requests
    }

    fn confirm(&mut self, id: u64) {
        self.event(ShareEvent::Response { id, is_confirmed: true, acquired: Vec::new() });
    }

    fn deliver(&mut self, node: NodeId, member: &str, offsets: Range<i64>) {
        let id = self.request(node, member, &[]);
        self.event(ShareEvent::Response { id, is_confirmed: false, acquired: vec![offsets] });
    }

    fn acknowledge(&mut self, node: NodeId, member: &str, offset: i64, kind: AcknowledgeType) {
        let id = self.request(node, member, &[(offset, kind)]);
        self.confirm(id);
    }

    fn starts_at(&mut self, epoch: i32, offset: i64) {
        let (leader_epoch, start_offset) = (LeaderEpoch(epoch), Offset(offset));
        self.event(ShareEvent::Leader { leader_epoch, start_offset, finished: Vec::new() });
    }

    fn stores(&mut self, coordinator_epoch: i32, offset: i64) {
        self.event(ShareEvent::Stored {
            coordinator_epoch: LeaderEpoch(coordinator_epoch),
            leader_epoch: LeaderEpoch(1),
            start_offset: Offset(offset),
        });
    }

    /// Makes `FOLLOWER` the leader of epoch 2, with a log that ends at `end`. `LEADER` is unaware.
    fn elect(&mut self, end: i64) {
        let facts = ReplicaFacts {
            leader: FOLLOWER,
            leader_epoch: LeaderEpoch(2),
            epoch_start: Some(Offset(end)),
            epochs: vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(end))],
            ..leader(end, end)
        };
        let change = LogChange { cut_to: Some(Offset(end)), ..LogChange::default() };
        self.checker.on_replica(FOLLOWER, &partition(), facts, change);
    }

    #[track_caller]
    fn assert_violations(&self, expected: &[&str]) {
        let found: Vec<_> = self.checker.violations().iter().map(|it| it.invariant).collect();
        assert_eq!(found, expected, "{:?}", self.checker.violations());
    }
}

/// A group in which `a` was just sent offset 0.
fn held() -> Group {
    let mut group = Group::new();
    group.deliver(LEADER, "a", 0..1);
    group
}

fn accepted() -> Group {
    let mut group = held();
    group.acknowledge(LEADER, "a", 0, Accept);
    group
}

#[test]
fn s1_a_record_is_held_until_its_lock_ends() {
    let cases: [Case; 8] = [
        (|group| group.now_ms += LOCK_MS - 10, &["S1"]),
        (|group| group.now_ms += LOCK_MS, &[]),
        (|group| _ = group.request(LEADER, "a", &[(0, Release)]), &[]),
        (|group| _ = group.request(LEADER, "c", &[(0, Release)]), &["S1"]),
        (|group| group.event(ShareEvent::SessionEnded { node: LEADER, member: "a".into() }), &[]),
        (
            |group| group.event(ShareEvent::SessionEnded { node: FOLLOWER, member: "a".into() }),
            &["S1"],
        ),
        (|group| group.event(ShareEvent::NodeDown(LEADER)), &[]),
        (
            |group| {
                group.now_ms += LOCK_MS / 2;
                group.acknowledge(LEADER, "a", 0, Renew);
                group.now_ms += LOCK_MS - 10;
            },
            &["S1"],
        ),
    ];
    for (between, expected) in cases {
        let mut group = held();
        between(&mut group);
        group.deliver(LEADER, "b", 0..2);
        group.assert_violations(expected);
    }
}

#[test]
fn s1_only_the_holder_can_acknowledge() {
    let mut group = held();
    group.now_ms += LOCK_MS;
    group.deliver(LEADER, "b", 0..1);
    group.acknowledge(LEADER, "a", 0, Accept);
    group.assert_violations(&["S1"]);
}

#[test]
fn s1_and_s2_allow_a_deposed_leader_to_deliver() {
    let mut group = held();
    group.elect(2);
    group.deliver(FOLLOWER, "b", 0..2);
    group.acknowledge(FOLLOWER, "b", 1, Accept);
    group.deliver(LEADER, "a", 1..2);
    group.assert_violations(&[]);
}

#[test]
fn s2_a_confirmed_acceptance_is_final_in_epoch_order() {
    for node in [LEADER, FOLLOWER] {
        let mut group = accepted();
        group.elect(2);
        group.deliver(node, "b", 0..1);
        group.assert_violations(&["S2"]);
    }
    let mut group = held();
    let id = group.request(LEADER, "a", &[(0, Accept)]);
    group.elect(2);
    group.deliver(FOLLOWER, "b", 0..1);
    group.assert_violations(&[]);
    group.confirm(id);
    group.assert_violations(&["S2"]);
}

#[test]
fn s3_a_record_is_finished_only_for_a_reason() {
    let cases: [Case; 6] = [
        (|_| {}, &["S3"]),
        (|group| group.acknowledge(LEADER, "a", 0, Gap), &["S3"]),
        (|group| group.acknowledge(LEADER, "a", 0, Accept), &[]),
        (|group| group.acknowledge(LEADER, "a", 0, Reject), &[]),
        (
            |group| {
                group.acknowledge(LEADER, "a", 0, Release);
                group.deliver(LEADER, "b", 0..1);
            },
            &[],
        ),
        (
            |group| {
                let facts = ReplicaFacts { log_start: Offset(1), ..leader(2, 2) };
                group.checker.on_replica(LEADER, &partition(), facts, LogChange::default());
            },
            &[],
        ),
    ];
    let finishes: [fn(&mut Group); 3] = [
        |group| group.starts_at(1, 1),
        |group| group.stores(0, 1),
        |group| {
            let (leader_epoch, finished) = (LeaderEpoch(1), Vec::from_iter(Some(0..1)));
            group.event(ShareEvent::Leader { leader_epoch, start_offset: Offset(0), finished });
        },
    ];
    for (reason, expected) in cases {
        for finish in finishes {
            let mut group = held();
            reason(&mut group);
            finish(&mut group);
            group.assert_violations(expected);
        }
    }
}

#[test]
fn s3_the_latest_offset_is_chosen_once() {
    let mut group = Group::of(healthy(), ShareGroupFacts { from_latest: true, ..<_>::default() });
    group.starts_at(1, 1);
    group.assert_violations(&[]);
    group.starts_at(2, 2);
    group.assert_violations(&["S3"]);
}

#[test]
fn s3_every_committed_record_must_be_finished() {
    let mut group = accepted();
    let unfinished = |group: &Group| group.checker.unfinished_share_partition().map(|it| it.what);
    assert!(unfinished(&group).is_some_and(|what| what.contains("has not loaded")));
    group.starts_at(1, 1);
    assert!(unfinished(&group).is_some_and(|what| what.contains("offset 1 is neither")));
    group.acknowledge(LEADER, "a", 1, Reject);
    group.starts_at(1, 2);
    assert_eq!(unfinished(&group), None);
    let ShareCoverage { runs, accepted, archived, .. } = group.checker.share_coverage();
    assert_eq!((runs, accepted, archived), (1, 1, 1));
}

#[test]
fn s4_the_start_offset_does_not_move_back() {
    let cases: [Case; 4] = [
        (|group| group.starts_at(1, 0), &["S4"]),
        (|group| group.starts_at(2, 0), &["S4"]),
        (|group| group.stores(4, 0), &["S4"]),
        (|group| group.stores(2, 0), &[]),
    ];
    for (next, expected) in cases {
        let mut group = accepted();
        group.starts_at(1, 1);
        group.stores(3, 1);
        next(&mut group);
        group.assert_violations(expected);
    }
}

#[test]
fn s5_nothing_above_the_high_watermark_is_delivered() {
    let mut group = Group::new();
    group.deliver(LEADER, "a", 1..3);
    group.assert_violations(&["S5"]);
}

#[test]
fn s3_and_s5_follow_the_isolation_level() {
    use super::transactions::{ended, open};
    for (log, read_committed, if_delivered, if_skipped) in [
        (open as fn() -> Checker, true, &["S5"][..], &["S3"][..]),
        (|| ended(false), true, &["S5"], &[]),
        (|| ended(true), true, &[], &["S3"]),
        (|| ended(false), false, &[], &["S3"]),
    ] {
        let facts = ShareGroupFacts { read_committed, ..ShareGroupFacts::default() };
        let (mut one, mut other) = (Group::of(log(), facts), Group::of(log(), facts));
        one.deliver(LEADER, "a", 0..1);
        one.assert_violations(if_delivered);
        other.starts_at(1, 1);
        other.assert_violations(if_skipped);
    }
}

#[test]
fn s6_a_deposed_leader_confirms_only_what_arrived_before_its_successor_read() {
    let mut group = Group::new();
    group.deliver(LEADER, "a", 0..2);
    let early = group.request(LEADER, "a", &[(0, Accept)]);
    group.elect(2);
    group.starts_at(2, 0);
    group.confirm(early);
    group.acknowledge(LEADER, "a", 1, Renew);
    group.assert_violations(&[]);
    group.acknowledge(LEADER, "a", 1, Release);
    group.assert_violations(&["S6"]);
}

#[test]
fn an_unclean_election_excuses_only_the_offsets_that_it_lost() {
    let mut group = accepted();
    group.acknowledge(LEADER, "a", 1, Accept);
    group.stores(0, 2);
    group.checker.allow_unclean_elections();
    group.event(ShareEvent::UncleanElection(LeaderEpoch(2)));
    group.elect(1);
    group.starts_at(2, 1);
    group.assert_violations(&[]);
    group.deliver(FOLLOWER, "b", 0..1);
    group.starts_at(2, 2);
    group.assert_violations(&["S2", "S3"]);
}

#[test]
fn lost_state_excuses_a_redelivery_but_not_two_holders() {
    let mut group = accepted();
    group.event(ShareEvent::StateLost(LeaderEpoch(1)));
    assert_eq!(group.checker.unfinished_share_partition(), None);
    group.stores(1, 0);
    assert!(group.checker.unfinished_share_partition().is_some());
    group.deliver(LEADER, "a", 0..1);
    group.assert_violations(&[]);
    group.deliver(LEADER, "b", 0..1);
    group.assert_violations(&["S1"]);
}
