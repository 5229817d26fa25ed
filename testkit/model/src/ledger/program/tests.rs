//! The ledger's counts for recorded requests of a program.

use std::time::Duration;

use broker::core::journal::Report;
use serde_json::{Value, json};

use super::*;
use crate::journal::{Event, Request};

fn record(journal: &Journal, request: Value) {
    let request: Request = serde_json::from_value(request).unwrap();
    let (connection, client_id) = (None, Some("app".to_owned()));
    journal.on_report(
        1,
        Report::Received { id: 0, connection, client_id, request: request.clone() },
        0,
    );
    journal.on_report(1, Report::Updated { id: 0, request }, 0);
}

/// An acknowledged write of one record to `t`, with the fields in `more` replaced.
fn produce((partition, offset): (i32, i64), value: impl Into<Value>, more: Value) -> Value {
    let batch = json!({"topic": "t", "partition": partition, "offset": offset, "applied": true,
                       "record_count": 1, "records": [{"value": value.into()}]});
    with(json!({"api": "Produce", "acks": -1, "applied": "yes", "partitions": [batch]}), more)
}

fn with(mut request: Value, more: Value) -> Value {
    request.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
    request
}

fn ledger_of(requests: impl IntoIterator<Item = Value>) -> Ledger {
    let (journal, mut ledger) = (Journal::new(|| Duration::ZERO), Ledger::default());
    requests.into_iter().for_each(|request| record(&journal, request));
    ledger.follow(&journal);
    ledger
}

fn tally(ledger: &Ledger, logs: &[&[&str]]) -> String {
    let (mut tally, mut seen) = (Tally::default(), BTreeMap::new());
    for (partition, values) in (0..).zip(logs) {
        let log = super::super::tests::log(values);
        ledger.count(&mut tally, ("t", partition), 0, &log);
        tally.duplicated += ledger.count_program_copies(("t", partition), &log, &mut seen);
    }
    ledger.count_program(&mut tally);
    tally.to_string()
}

#[test]
fn a_retry_and_a_second_write_are_both_duplicates() {
    let closed = || json!({"delivery": "closed"});
    let ledger = ledger_of([
        produce((0, 0), "retried", closed()),
        produce((0, 1), "retried", Value::Null),
        produce((0, 2), "twice", Value::Null),
        produce((1, 0), "twice", Value::Null),
        produce((0, 3), "lost", Value::Null),
        produce((0, 4), "given up", closed()),
    ]);
    assert_eq!(
        tally(&ledger, &[&["retried", "retried", "twice"], &["twice"]]),
        "4 acknowledged, 1 lost, 2 duplicated; not counted: 1 never acknowledged"
    );
}

#[test]
fn only_the_records_of_committed_transactions_count() {
    let of =
        |epoch: i16| json!({"transactional_id": "x", "producer_id": 7, "producer_epoch": epoch});
    let end = |epoch, commit: bool, applied: &str| {
        with(json!({"api": "EndTxn", "commit": commit, "applied": applied}), of(epoch))
    };
    let ledger = ledger_of([
        produce((0, 0), "a", of(0)),
        end(0, false, "yes"),
        produce((0, 1), "a", of(0)),
        end(0, true, "no"),
        produce((0, 2), "a", of(1)),
        produce((0, 3), "b", of(1)),
        end(1, true, "yes"),
        produce((0, 4), "c", of(1)),
        end(1, true, "unknown"),
    ]);
    let values = ["a", "a", "a"];
    assert!(ledger.duplicated("t", 0, &super::super::tests::log(&values)).is_empty());
    assert_eq!(
        tally(&ledger, &[&values]),
        "2 acknowledged, 1 lost, 0 duplicated; not counted: 2 in transactions that did not commit, \
         1 that cannot be checked"
    );
}

#[test]
fn the_count_names_what_the_journal_lacks() {
    let (journal, mut ledger) = (Journal::new(|| Duration::ZERO), Ledger::default());
    record(&journal, produce((0, 0), "seen", Value::Null));
    ledger.follow(&journal);
    record(&journal, produce((0, 1), "evicted", Value::Null));
    (0..99_999).for_each(|_| journal.add(Event::Connected));
    record(&journal, produce((0, 2), json!({"base64": "YQ==", "size": 20_000}), Value::Null));
    ledger.follow(&journal);
    assert_eq!(
        tally(&ledger, &[&["seen"]]),
        "1 acknowledged, 0 lost, 0 duplicated; not counted: 1 that cannot be checked, \
         those in 1 dropped journal entry"
    );
    ledger.clear();
    ledger.follow(&journal);
    assert!(ledger.partitions().is_empty());
}

#[test]
fn a_journal_that_was_started_again_is_read_from_its_start() {
    let mut ledger =
        ledger_of([produce((0, 0), "a", Value::Null), produce((0, 1), "b", Value::Null)]);
    let journal = Journal::new(|| Duration::from_secs(1));
    record(&journal, produce((0, 2), "c", Value::Null));
    ledger.follow(&journal);
    assert_eq!(tally(&ledger, &[&["a", "b"]]), "3 acknowledged, 1 lost, 0 duplicated");
}
