//! What readers of committed records may and must get.

use super::*;

impl Told {
    fn sent_within(&mut self, transaction: &str, values: &[&str], base: i64) {
        let act = Act::send(-1, values).within(transaction);
        self.begin("producer", act.clone());
        self.end("producer", Phase::Ok, act.sent_at(base));
    }

    fn ended(&mut self, transaction: &str, commit: bool, phase: Phase) {
        let act = Act::End { transaction: transaction.into(), commit };
        self.recorder.begin(self.now, "producer", "", act.clone());
        self.end("producer", phase, act);
    }

    fn polled_committed(&mut self, records: &[(i64, &str)]) {
        self.answered("reader", Act::poll_committed(0), records);
    }
}

const ALL: &[(i64, &str)] = &[(0, "a"), (1, "b"), (3, "plain")];

/// A transaction of two records with this end, a plain record, and a reader of committed ones who gets these.
fn judged(commit: bool, phase: Phase, read: &[(i64, &str)]) -> Vec<(Rule, Vec<u64>)> {
    let mut told = Told::default();
    told.sent_within("x", &["a", "b"], 0);
    told.ended("x", commit, phase);
    told.sent("other", -1, &["plain"], 3);
    told.polled_committed(read);
    told.broken()
}

#[test]
fn what_is_committed_must_be_read() {
    assert_eq!(judged(true, Phase::Ok, ALL), []);
    assert_eq!(judged(true, Phase::Ok, &ALL[2..]), vec![(Rule::Torn, vec![1, 3, 7]); 2]);
}

#[test]
fn what_is_aborted_or_failed_to_commit_must_not_be_read() {
    assert_eq!(judged(false, Phase::Ok, &ALL[2..]), []);
    assert_eq!(judged(false, Phase::Ok, &ALL[1..]), [(Rule::Uncommitted, vec![1, 3, 7])]);
    assert_eq!(judged(true, Phase::Fail, ALL), vec![(Rule::Uncommitted, vec![1, 7]); 2]);
}

#[test]
fn a_commit_without_an_answer_is_read_whole_or_not_at_all() {
    assert_eq!(judged(true, Phase::Info, ALL), []);
    assert_eq!(judged(true, Phase::Info, &ALL[2..]), []);
    assert_eq!(judged(true, Phase::Info, &ALL[1..]), [(Rule::Torn, vec![1, 7])]);
}

#[test]
fn what_is_still_open_is_for_other_readers_only() {
    let mut told = Told::default();
    told.sent_within("x", &["a"], 0);
    told.polled("anybody", 0, &ALL[..1]);
    told.polled_committed(&ALL[..1]);
    told.ended("x", true, Phase::Ok);
    assert_eq!(told.broken(), [(Rule::Uncommitted, vec![1, 5])]);
}

#[test]
fn what_was_aborted_may_be_committed_by_another_transaction() {
    let mut told = Told::default();
    told.sent_within("x", &["a"], 0);
    told.ended("x", false, Phase::Ok);
    told.sent_within("y", &["a"], 2);
    told.ended("y", true, Phase::Ok);
    told.polled_committed(&[(2, "a")]);
    let report = told.report();
    assert_eq!((report.broken, report.committed, report.aborted), (vec![], 1, 1));
    told.answered("another", Act::poll_committed(0), &[(0, "a")]);
    assert_eq!(told.broken(), [(Rule::Uncommitted, vec![1, 3, 11])]);
}

#[test]
fn a_transaction_has_one_end() {
    let mut told = Told::default();
    told.ended("x", true, Phase::Ok);
    told.ended("x", false, Phase::Ok);
    assert_eq!(told.broken(), [(Rule::Torn, vec![1, 3])]);
}
