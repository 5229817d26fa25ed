//! Tests which records `read_committed` consumers may and must see.

use super::*;

impl HistoryBuilder {
    fn sent_within(&mut self, transaction: &str, values: &[&str], base: i64) {
        let act = Action::send(-1, values).within(transaction);
        self.begin("producer", act.clone());
        self.end("producer", Phase::Ok, act.sent_at(base));
    }

    fn ended(&mut self, transaction: &str, commit: bool, phase: Phase) {
        let act = Action::End { transaction: transaction.into(), commit };
        self.recorder.begin(self.now, "producer", "", act.clone());
        self.end("producer", phase, act);
    }

    fn polled_committed(&mut self, records: &[(i64, &str)]) {
        self.complete_poll("reader", Action::poll_committed(0), records);
    }
}

const ALL: &[(i64, &str)] = &[(0, "a"), (1, "b"), (3, "plain")];

/// Checks a history of a two-record transaction with the given outcome, a non-transactional record,
/// and a `read_committed` poll that returns `read`.
fn anomalies(commit: bool, phase: Phase, read: &[(i64, &str)]) -> Vec<(Rule, Vec<u64>)> {
    let mut history = HistoryBuilder::default();
    history.sent_within("x", &["a", "b"], 0);
    history.ended("x", commit, phase);
    history.sent("other", -1, &["plain"], 3);
    history.polled_committed(read);
    history.broken()
}

#[test]
fn committed_records_must_be_read() {
    assert_eq!(anomalies(true, Phase::Ok, ALL), []);
    assert_eq!(anomalies(true, Phase::Ok, &ALL[2..]), vec![(Rule::Torn, vec![1, 3, 7]); 2]);
}

#[test]
fn aborted_or_failed_transaction_must_not_be_read() {
    assert_eq!(anomalies(false, Phase::Ok, &ALL[2..]), []);
    assert_eq!(anomalies(false, Phase::Ok, &ALL[1..]), [(Rule::Uncommitted, vec![1, 3, 7])]);
    assert_eq!(anomalies(true, Phase::Fail, ALL), vec![(Rule::Uncommitted, vec![1, 7]); 2]);
}

#[test]
fn indeterminate_commit_is_atomic() {
    assert_eq!(anomalies(true, Phase::Info, ALL), []);
    assert_eq!(anomalies(true, Phase::Info, &ALL[2..]), []);
    assert_eq!(anomalies(true, Phase::Info, &ALL[1..]), [(Rule::Torn, vec![1, 7])]);
}

#[test]
fn open_transaction_is_visible_only_to_read_uncommitted() {
    let mut history = HistoryBuilder::default();
    history.sent_within("x", &["a"], 0);
    history.polled("anybody", 0, &ALL[..1]);
    history.polled_committed(&ALL[..1]);
    history.ended("x", true, Phase::Ok);
    assert_eq!(history.broken(), [(Rule::Uncommitted, vec![1, 5])]);
}

#[test]
fn aborted_value_may_be_committed_by_another_transaction() {
    let mut history = HistoryBuilder::default();
    history.sent_within("x", &["a"], 0);
    history.ended("x", false, Phase::Ok);
    history.sent_within("y", &["a"], 2);
    history.ended("y", true, Phase::Ok);
    history.polled_committed(&[(2, "a")]);
    let report = history.report();
    assert_eq!((report.broken, report.committed, report.aborted), (vec![], 1, 1));
    history.complete_poll("another", Action::poll_committed(0), &[(0, "a")]);
    assert_eq!(history.broken(), [(Rule::Uncommitted, vec![1, 3, 11])]);
}

#[test]
fn transaction_cannot_both_commit_and_abort() {
    let mut history = HistoryBuilder::default();
    history.ended("x", true, Phase::Ok);
    history.ended("x", false, Phase::Ok);
    assert_eq!(history.broken(), [(Rule::Torn, vec![1, 3])]);
}
