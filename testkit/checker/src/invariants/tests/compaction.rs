//! Tests valid and invalid compaction results (INV-K1 to INV-K4).

use super::*;

const HORIZON: i64 = 1000;

fn record(offset: i64, key: &str, value: &str) -> BatchEntry {
    let mut entry = batch(offset, 1, value);
    entry.records[0].key = Some(Bytes::copy_from_slice(key.as_bytes()));
    entry
}

fn tombstone(offset: i64, key: &str, horizon: Option<i64>) -> BatchEntry {
    let mut entry = record(offset, key, "");
    entry.records[0].value = None;
    entry.delete_horizon = horizon;
    entry
}

fn compacted(facts: ReplicaFacts) -> ReplicaFacts {
    ReplicaFacts { compacts: true, ..facts }
}

/// `a`, `b`, `a` again, `b` deleted, `c`.
fn log() -> Vec<BatchEntry> {
    let (a, b) = (record(0, "a", "a0"), record(1, "b", "b1"));
    vec![a, b, record(2, "a", "a2"), tombstone(3, "b", None), record(4, "c", "c4")]
}

/// Two replicas with all of `log()` committed.
fn replicated() -> Checker {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_cluster(cluster(LEADER, 1, 1, &[LEADER, FOLLOWER]));
    checker.on_replica(LEADER, &partition(), compacted(leader(0, 5)), appended(&log()));
    checker.on_replica(FOLLOWER, &partition(), compacted(follower(0, 5)), appended(&log()));
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 5)), LogChange::default());
    checker.on_replica(FOLLOWER, &partition(), compacted(follower(5, 5)), LogChange::default());
    checker
}

fn cleaned(batches: &[BatchEntry], wall_clock_ms: i64) -> LogChange {
    LogChange { cleaned: true, wall_clock_ms, ..appended(batches) }
}

fn leader_cleans(checker: &mut Checker, retained: &[BatchEntry], wall_clock_ms: i64) {
    let change = cleaned(retained, wall_clock_ms);
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 5)), change);
    checker.check_logs();
}

fn all_but(removed: &[i64]) -> Vec<BatchEntry> {
    log().into_iter().filter(|batch| !removed.contains(&batch.base.get())).collect()
}

#[test]
fn replicas_may_compact_independently() {
    let mut checker = replicated();
    let mut retained = all_but(&[0, 1, 3]);
    retained.insert(1, tombstone(3, "b", Some(HORIZON)));
    leader_cleans(&mut checker, &retained, HORIZON - 100);
    assert_eq!(checker.violations(), []);
    // The tombstone has expired.
    leader_cleans(&mut checker, &all_but(&[0, 1, 3]), HORIZON);
    assert_eq!(checker.violations(), []);
    // A new follower replicates the compacted log.
    checker.on_replica_down(FOLLOWER, &partition());
    let reopened = LogChange { reopened: true, ..appended(&all_but(&[0, 1, 3])) };
    checker.on_replica(FOLLOWER, &partition(), compacted(follower(5, 5)), reopened);
    checker.check_logs();
    assert_eq!(checker.violations(), []);
}

#[test]
fn retained_empty_batch_is_not_data_loss() {
    let mut checker = replicated();
    let mut retained = log();
    retained[0].records.clear();
    leader_cleans(&mut checker, &retained, 0);
    assert_eq!(checker.violations(), []);
}

#[test]
fn k1_and_k4_detect_removal_of_latest_record() {
    for removed in [2, 4] {
        let mut checker = replicated();
        leader_cleans(&mut checker, &all_but(&[removed]), 0);
        for invariant in ["K1", "K4", "I2", "I5"] {
            assert_violated(&checker, invariant);
        }
    }
}

#[test]
fn k1_detects_early_tombstone_removal() {
    let mut checker = replicated();
    leader_cleans(&mut checker, &all_but(&[0, 1, 3]), i64::MAX);
    assert_violated(&checker, "K1");
    let mut checker = replicated();
    let mut retained = log();
    retained[3] = tombstone(3, "b", Some(HORIZON));
    leader_cleans(&mut checker, &retained, 0);
    leader_cleans(&mut checker, &all_but(&[3]), HORIZON - 1);
    assert_violated(&checker, "K1");
}

#[test]
fn k1_detects_removal_with_uncommitted_successor() {
    let mut checker = replicated();
    let more = [record(5, "c", "c5")];
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 6)), appended(&more));
    let mut retained = all_but(&[4]);
    retained.extend(more);
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 6)), cleaned(&retained, 0));
    assert_violated(&checker, "K1");
}

#[test]
fn k1_detects_successor_lost_in_crash() {
    let mut checker = replicated();
    checker.on_replica_down(FOLLOWER, &partition());
    let retained = LogChange { reopened: true, ..appended(&all_but(&[0, 2, 3, 4])) };
    let facts = ReplicaFacts { log_end: Offset(2), ..compacted(follower(0, 2)) };
    checker.on_replica(FOLLOWER, &partition(), facts, retained);
    assert_violated(&checker, "K1");
}

#[test]
fn k2_detects_compaction_above_high_watermark() {
    let mut checker = replicated();
    let more = [record(5, "d", "d5"), record(6, "d", "d6")];
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 7)), appended(&more));
    let mut retained = log();
    retained.push(more[1].clone());
    checker.on_replica(LEADER, &partition(), compacted(leader(5, 7)), cleaned(&retained, 0));
    assert_violated(&checker, "K2");
}

#[test]
fn k3_detects_moved_or_modified_record() {
    let moved = BatchEntry { base: Offset(1), next: Offset(2), ..record(2, "a", "a2") };
    for changed in [record(2, "a", "other"), record(2, "z", "a2"), moved] {
        let mut checker = replicated();
        let mut retained = all_but(&[0, 1, 2]);
        retained.insert(0, changed);
        leader_cleans(&mut checker, &retained, 0);
        assert_violated(&checker, "K3");
    }
}

#[test]
fn i1_detects_divergence_between_compacted_logs() {
    let mut checker = Checker::new(FaultModel::default());
    let one = [record(0, "a", "a0"), record(3, "b", "b3")];
    let other = [record(0, "a", "x0"), record(3, "b", "b3")];
    checker.on_replica(LEADER, &partition(), compacted(leader(0, 4)), appended(&one));
    checker.on_replica(FOLLOWER, &partition(), compacted(follower(0, 4)), appended(&other));
    checker.check_logs();
    assert_violated(&checker, "I1");
}

/// The old leader had removed `a0` in favour of `a2`, which an unclean election then loses.
#[test]
fn i1_excuses_a_removed_record_only_while_the_replica_has_its_lost_successor() {
    let mut checker = Checker::new(FaultModel { unclean_elections: true, lossy_crashes: false });
    let old = [record(0, "a", "a0"), record(1, "b", "b1"), record(2, "a", "a2")];
    checker.on_replica(LEADER, &partition(), compacted(leader(3, 3)), appended(&old));
    checker.on_replica(LEADER, &partition(), compacted(follower(3, 3)), cleaned(&old[1..], 0));
    let in_epoch_2 = |offset| BatchEntry { epoch: LeaderEpoch(2), ..record(offset, "c", "c") };
    let new = [old[0].clone(), old[1].clone(), in_epoch_2(2), in_epoch_2(3)];
    let elected = ReplicaFacts { leader: FOLLOWER, leader_epoch: LeaderEpoch(2), ..leader(4, 4) };
    checker.on_replica(FOLLOWER, &partition(), compacted(elected), appended(&new));
    checker.check_logs();
    assert_eq!(checker.violations().iter().find(|found| found.invariant == "I1"), None);

    let truncation = LogChange { cut_to: Some(Offset(2)), ..LogChange::default() };
    checker.on_replica(LEADER, &partition(), compacted(follower(2, 2)), truncation);
    checker.check_logs();
    assert_violated(&checker, "I1");
}

/// Whether INV-I1 is violated after the old leader has compacted `old` down to its record `kept`,
/// and an unclean leader has replaced everything after that record.
fn diverges_after_unclean_election(old: &[BatchEntry], kept: usize) -> bool {
    let mut checker = Checker::new(FaultModel { unclean_elections: true, lossy_crashes: false });
    checker.on_replica(LEADER, &partition(), compacted(leader(3, 3)), appended(old));
    let change = cleaned(&old[kept..=kept], HORIZON);
    checker.on_replica(LEADER, &partition(), compacted(follower(3, 3)), change);
    let in_epoch_2 = |offset| BatchEntry { epoch: LeaderEpoch(2), ..record(offset, "c", "c") };
    let mut new = old[..=kept].to_vec();
    new.extend((kept as i64 + 1..4).map(in_epoch_2));
    let elected = ReplicaFacts { leader: FOLLOWER, leader_epoch: LeaderEpoch(2), ..leader(4, 4) };
    checker.on_replica(FOLLOWER, &partition(), compacted(elected), appended(&new));
    checker.check_logs();
    checker.violations().iter().any(|found| found.what.contains("but diverge below it"))
}

/// No log has the tombstone any longer: one expired it, and the other never received it.
#[test]
fn i1_excuses_a_record_deleted_by_an_expired_tombstone_that_an_unclean_election_lost() {
    let old = [record(0, "a", "a0"), record(1, "b", "b1"), tombstone(2, "a", Some(HORIZON))];
    assert!(!diverges_after_unclean_election(&old, 1));
}

#[test]
fn i1_detects_a_missing_record_that_the_expired_tombstone_did_not_delete() {
    let (a, b) = (|offset| record(offset, "a", "a"), |offset| record(offset, "b", "b"));
    let of_another_key = [a(0), b(1), tombstone(2, "z", Some(HORIZON))];
    assert!(diverges_after_unclean_election(&of_another_key, 1));
    let not_expired = [a(0), b(1), tombstone(2, "a", Some(HORIZON + 1))];
    assert!(diverges_after_unclean_election(&not_expired, 1));
    let before_the_record = [tombstone(0, "a", Some(HORIZON)), a(1), b(2)];
    assert!(diverges_after_unclean_election(&before_the_record, 2));
}

/// A new leader can lower a follower's high watermark while its cleaner is running.
#[test]
fn compaction_may_finish_after_the_high_watermark_went_back() {
    let mut checker = replicated();
    let facts = || compacted(follower(2, 5));
    checker.on_replica(FOLLOWER, &partition(), facts(), LogChange::default());
    checker.on_replica(FOLLOWER, &partition(), facts(), cleaned(&all_but(&[0, 1]), 0));
    assert_eq!(checker.violations(), []);
}

#[test]
fn k1_detects_a_successor_that_this_replica_has_not_seen_committed() {
    let truncated = LogChange { cut_to: Some(Offset(2)), ..appended(&all_but(&[0, 1])) };
    let reopened = LogChange { reopened: true, ..appended(&log()) };
    for change in [truncated, reopened] {
        let mut checker = replicated();
        let facts = || compacted(follower(2, 5));
        checker.on_replica(FOLLOWER, &partition(), facts(), change);
        checker.on_replica(FOLLOWER, &partition(), facts(), cleaned(&all_but(&[0]), 0));
        let is_reported = |found: &Violation| found.to_string().contains("lost the record at 0");
        assert!(checker.violations().iter().any(is_reported), "{:?}", checker.violations());
    }
}
