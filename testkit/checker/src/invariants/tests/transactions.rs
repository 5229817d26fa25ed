//! Tests the transaction invariants (INV-X1 to INV-X4).

use super::*;

const PRODUCER: (ProducerId, ProducerEpoch) = (ProducerId(9), ProducerEpoch(0));
const TRANSACTION: TxnName = (5, 1);

/// A transactional batch from `PRODUCER`.
fn written(offset: i64, value: &str) -> BatchEntry {
    BatchEntry {
        producer: PRODUCER,
        base_sequence: offset as i32,
        part: TxnPart::Records,
        ..batch(offset, 1, value)
    }
}

fn marker(offset: i64, commits: bool) -> BatchEntry {
    let part = TxnPart::Marker { commits };
    BatchEntry { producer: PRODUCER, part, ..batch(offset, 1, "marker") }
}

fn value(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn stable(last_stable: i64, end: i64) -> ReplicaFacts {
    ReplicaFacts { last_stable: Offset(last_stable), ..leader(end, end) }
}

/// A single leader with `a` at offset 0, in a transaction whose commit is requested, and
/// non-transactional `b` at offset 1.
pub(super) fn open() -> Checker {
    let mut checker = Checker::new(FaultModel::default());
    checker.on_transaction(TRANSACTION, TransactionEvent::Writes(vec![value("a")]));
    checker.on_transaction(TRANSACTION, TransactionEvent::EndRequested { commit: true });
    let log = [written(0, "a"), batch(1, 1, "b")];
    checker.on_replica(LEADER, &partition(), stable(0, 2), appended(&log));
    assert_eq!(checker.violations(), []);
    checker
}

pub(super) fn ended(commits: bool) -> Checker {
    let mut checker = open();
    let change = appended(&[marker(2, commits)]);
    checker.on_replica(LEADER, &partition(), stable(3, 3), change);
    checker
}

fn read(checker: &mut Checker, records: &[(Offset, Bytes)], to: i64) {
    read_within(checker, records, (0, to));
}

fn read_within(checker: &mut Checker, records: &[(Offset, Bytes)], (from, to): (i64, i64)) {
    let read = ReadCheck {
        consumer: (1, 0),
        high_watermark: Offset(3),
        committed_within: Some((Offset(from), Offset(to))),
        batch_bases: &[],
        records,
    };
    checker.on_read(&partition(), &read);
}

#[test]
fn x1_read_committed_returns_exactly_the_committed_records() {
    let [a, b] = [(Offset(0), value("a")), (Offset(1), value("b"))];
    for (commits, right, wrong) in [
        (true, vec![a.clone(), b.clone()], vec![b.clone()]),
        (false, vec![b.clone()], vec![a.clone(), b.clone()]),
    ] {
        let mut checker = ended(commits);
        read(&mut checker, &right, 3);
        assert_eq!(checker.violations(), []);
        read(&mut checker, &wrong, 3);
        assert_violated(&checker, "X1");
    }
    // A read that precedes the marker must agree with the eventual outcome.
    let mut checker = open();
    read(&mut checker, &[b], 2);
    assert_eq!(checker.violations(), []);
    checker.on_replica(LEADER, &partition(), stable(3, 3), appended(&[marker(2, true)]));
    assert_violated(&checker, "X1");
}

/// DeleteRecords can move a consumer into the middle of a batch.
#[test]
fn x1_an_empty_read_reports_nothing_about_the_batch_that_it_is_in() {
    let mut checker = Checker::new(FaultModel::default());
    let log = [BatchEntry { next: Offset(2), ..written(0, "a") }];
    checker.on_transaction(TRANSACTION, TransactionEvent::Writes(vec![value("a")]));
    checker.on_transaction(TRANSACTION, TransactionEvent::EndRequested { commit: true });
    checker.on_replica(LEADER, &partition(), stable(0, 2), appended(&log));
    read_within(&mut checker, &[], (1, 1));
    checker.on_replica(LEADER, &partition(), stable(3, 3), appended(&[marker(2, true)]));
    assert_eq!(checker.violations(), []);
}

#[test]
fn x2_outcome_matches_ack_before_or_after_marker() {
    let acked = |commit| TransactionEvent::EndAcknowledged { commit };
    let mut checker = ended(false);
    assert_eq!(checker.violations(), [], "the transaction may have timed out");
    checker.on_transaction(TRANSACTION, acked(true));
    assert_violated(&checker, "X2");
    let mut checker = open();
    checker.on_transaction(TRANSACTION, acked(true));
    checker.on_replica(LEADER, &partition(), stable(3, 3), appended(&[marker(2, false)]));
    assert_violated(&checker, "X2");
}

#[test]
fn x2_commit_requires_a_request() {
    let mut checker = open();
    checker.on_transaction((5, 2), TransactionEvent::Writes(vec![value("late")]));
    checker.on_transaction((5, 2), TransactionEvent::EndRequested { commit: false });
    let change = appended(&[written(2, "late"), marker(3, true)]);
    checker.on_replica(LEADER, &partition(), stable(4, 4), change);
    assert_violated(&checker, "X2");
}

#[test]
fn x2_outcome_is_the_same_in_all_partitions() {
    let mut checker = ended(true);
    checker.on_transaction(TRANSACTION, TransactionEvent::Writes(vec![value("c")]));
    let other = TopicIdPartition { topic_id: Uuid([8; 16]), ..partition() };
    let log = [written(0, "c"), marker(1, false)];
    checker.on_replica(LEADER, &other, stable(2, 2), appended(&log));
    assert_violated(&checker, "X2");
}

#[test]
fn x3_last_stable_offset_is_start_of_first_open_transaction() {
    for wrong in [1, 2] {
        let mut checker = open();
        checker.on_replica(LEADER, &partition(), stable(wrong, 2), LogChange::default());
        assert_violated(&checker, "X3");
    }
    // The marker is appended but not committed.
    let mut checker = open();
    let facts = ReplicaFacts { last_stable: Offset(2), ..leader(2, 3) };
    checker.on_replica(LEADER, &partition(), facts, appended(&[marker(2, true)]));
    assert_violated(&checker, "X3");
}

#[test]
fn x3_a_reopened_log_may_remember_an_open_transaction_that_was_deleted() {
    for (mut checker, is_open) in [(open(), true), (ended(true), false)] {
        let mut log = vec![batch(1, 1, "b")];
        log.extend((!is_open).then(|| marker(2, true)));
        let facts = ReplicaFacts { log_start: Offset(1), ..stable(1, 1 + log.len() as i64) };
        checker.on_replica(
            LEADER,
            &partition(),
            facts,
            LogChange { reopened: true, ..appended(&log) },
        );
        assert_eq!(checker.violations().iter().any(|it| it.invariant == "X3"), !is_open);
    }
}

#[test]
fn x4_leader_last_stable_offset_is_monotonic() {
    let mut checker = ended(true);
    checker.on_replica(LEADER, &partition(), stable(2, 3), LogChange::default());
    assert_violated(&checker, "X4");
}
