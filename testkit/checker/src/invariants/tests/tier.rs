//! Tests the invariants of tiered partitions (INV-R1 to INV-R4), and that the others see the tier.

use super::*;
use crate::internal::{Retention, TierChecks, TierFacts};

const KEEP_ALL: Retention = Retention { is_tiered: true, ms: -1, bytes: -1 };

fn log() -> Vec<BatchEntry> {
    vec![batch(0, 1, "m0"), batch(1, 1, "m1"), batch(2, 1, "m2")]
}

/// A replica whose local log starts at offset 2, at Unix time 1000.
fn serving(served: &[BatchEntry]) -> TierFacts {
    TierFacts {
        local_log_start: Offset(2),
        served: served.to_vec(),
        wall_clock_ms: 1000,
        ..TierFacts::default()
    }
}

/// A leader that has committed `log` in batches of 100 bytes.
fn tiered(retention: Retention, log: &[BatchEntry]) -> Checker {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_cluster(cluster(LEADER, 1, 1, &[LEADER]));
    checker.on_retention(LEADER, &partition(), retention);
    let tier = TierFacts { appended_bytes: vec![100; 3], ..TierFacts::default() };
    checker.on_tiered_replica(LEADER, &partition(), (leader(3, 3), appended(log)), tier);
    checker
}

fn on_leader(checker: &mut Checker, log_start: i64, tier: TierFacts) {
    let facts = ReplicaFacts { log_start: Offset(log_start), ..leader(3, 3) };
    checker.on_tiered_replica(LEADER, &partition(), (facts, LogChange::default()), tier);
}

fn violated(checker: &Checker) -> Vec<&'static str> {
    checker.violations().iter().map(|found| found.invariant).collect()
}

#[test]
fn the_tier_serves_every_batch_of_the_replica_even_after_unclean_elections() {
    let unreadable = TierFacts { error: Some("a hole".into()), ..serving(&[]) };
    for (tier, expected) in [
        (serving(&log()[..2]), &[][..]),
        (unreadable, &["R1"]),
        (serving(&log()[..1]), &["R2"]),
        (serving(&[batch(0, 1, "m0"), batch(1, 0, "abandoned")]), &["R2", "R2"]),
    ] {
        let mut checker = tiered(KEEP_ALL, &log());
        checker.allow_unclean_elections();
        on_leader(&mut checker, 0, tier);
        assert_eq!(violated(&checker), expected);
    }
}

#[test]
fn a_batch_without_timestamps_is_as_old_as_its_neighbors() {
    let mut log = log();
    for (batch, timestamp_ms) in log.iter_mut().zip([600, -1, 700]) {
        batch.records[0].timestamp_ms = timestamp_ms;
    }
    for (ms, clock_lag_ms, expected) in [(400, 0, &["R3"][..]), (399, 0, &[]), (400, 1, &[])] {
        let mut checker = tiered(Retention { ms, ..KEEP_ALL }, &log);
        checker.on_delete_records(&partition(), Offset(1));
        on_leader(&mut checker, 2, TierFacts { clock_lag_ms, ..serving(&[]) });
        assert_eq!(violated(&checker), expected, "{ms} {clock_lag_ms}");
    }
}

#[test]
fn the_log_start_passes_only_what_retention_allows() {
    for (ms, bytes, is_allowed) in
        [(-1, -1, false), (1000, -1, false), (999, -1, true), (-1, 201, false), (-1, 200, true)]
    {
        // A replica moves its log start offset, or reads that a leader has.
        for (log_start, deleted_below) in [(1, Offset(0)), (0, Offset(1))] {
            let mut checker = tiered(Retention { ms, bytes, ..KEEP_ALL }, &log());
            on_leader(
                &mut checker,
                log_start,
                TierFacts { deleted_below, ..serving(&log()[1..2]) },
            );
            assert_eq!(violated(&checker), ["R3"][..usize::from(!is_allowed)], "{ms} {bytes}");
        }
    }
}

#[test]
fn an_operator_allows_only_the_deletion_that_was_requested() {
    let mut checker = tiered(KEEP_ALL, &log());
    checker.on_delete_records(&partition(), Offset(1));
    checker.on_delete_records(&partition(), Offset(4));
    on_leader(&mut checker, 1, serving(&log()[1..2]));
    checker.on_out_of_range(&partition(), Offset(0));
    assert_eq!(violated(&checker), [""; 0]);
    checker.on_out_of_range(&partition(), Offset(1));
    on_leader(&mut checker, 2, serving(&[]));
    assert_eq!(violated(&checker), ["I6", "R3"]);

    let mut checker = tiered(KEEP_ALL, &log());
    on_leader(&mut checker, 0, serving(&log()[..2]));
    checker.on_retention(LEADER, &partition(), Retention { is_tiered: false, ..KEEP_ALL });
    on_leader(&mut checker, 2, serving(&[]));
    assert_eq!(violated(&checker), [""; 0]);
    checker.on_retention(LEADER, &partition(), KEEP_ALL);
    let last = TierFacts { local_log_start: Offset(3), ..serving(&log()[2..]) };
    on_leader(&mut checker, 2, last.clone());
    on_leader(&mut checker, 3, last);
    assert_eq!(violated(&checker), ["R3"]);
}

#[test]
fn a_leaders_deletion_covers_abandoned_records_but_not_those_of_later_epochs() {
    for (epoch, expected) in [(0, &[][..]), (2, &["R3"])] {
        let mut checker = tiered(Retention { ms: 999, ..KEEP_ALL }, &log());
        checker.allow_unclean_elections();
        on_leader(&mut checker, 1, serving(&log()[1..2]));
        let mut recent = batch(0, epoch, "other");
        recent.records[0].timestamp_ms = 1000;
        let adopted = ReplicaFacts { log_start: Offset(1), ..follower(1, 1) };
        for snapshot in [(follower(0, 1), appended(&[recent])), (adopted, LogChange::default())] {
            checker.on_tiered_replica(FOLLOWER, &partition(), snapshot, TierFacts::default());
        }
        assert_eq!(violated(&checker), expected);
    }
}

#[test]
fn a_restart_must_not_take_the_local_log_start_for_the_log_start() {
    let mut checker = tiered(KEEP_ALL, &log());
    let facts = ReplicaFacts { log_start: Offset(2), ..follower(3, 3) };
    let change = LogChange { reopened: true, ..appended(&log()[2..]) };
    checker.on_tiered_replica(FOLLOWER, &partition(), (facts, change), serving(&[]));
    assert_eq!(violated(&checker), ["R3"]);
}

#[test]
fn a_follower_that_starts_from_the_tier_has_the_leaders_history_and_state() {
    let start = |log: &[BatchEntry], served: &[BatchEntry], epoch_start| {
        let mut checker = tiered(KEEP_ALL, log);
        let epochs = vec![(LeaderEpoch(1), Offset(epoch_start))];
        let snapshot = (
            ReplicaFacts { epochs, ..follower(2, 2) },
            LogChange { cut_to: Some(Offset(0)), ..appended(&served[..2]) },
        );
        let producers = Some(Vec::new());
        let tier = TierFacts { producers, producers_expire_ms: -1, ..serving(&served[..2]) };
        checker.on_tiered_replica(FOLLOWER, &partition(), snapshot, tier);
        violated(&checker)
    };
    assert_eq!(start(&log(), &log(), 0), [""; 0]);
    assert_eq!(start(&log(), &log(), 2), ["R4"]);
    assert_eq!(start(&log(), &[batch(0, 1, "m0"), batch(1, 1, "other")], 0), ["I1"]);
    let mut idempotent = log();
    (idempotent[1].producer, idempotent[1].base_sequence) = ((ProducerId(7), ProducerEpoch(0)), 0);
    assert_eq!(start(&idempotent, &idempotent, 0), ["R4"]);
}
