//! Infers transaction outcomes from a history, and from them which records `read_committed`
//! consumers may and must see (KIP-98).
//!
//! A transaction may be visible once its commit is invoked, unless the commit definitely failed. It
//! must be fully visible once the commit is acknowledged or a `read_committed` consumer has read
//! any of its records.

use std::collections::BTreeMap;

use super::{Action, Anomaly, Operation, Phase, RecordName, Rule};

/// Whether a `read_committed` consumer that passes a record's offset must receive it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Visibility<'a> {
    /// Required: the record is not in a transaction.
    NonTransactional,
    /// Required: `line` proves that the transaction committed.
    Committed { transaction: &'a str, line: u64 },
    /// Not required: the transaction may have aborted.
    MaybeAborted,
}

/// The history lines that establish one transaction's outcome.
#[derive(Default)]
struct Outcome {
    /// Process and line of each commit invocation, excluding those that definitely failed.
    commit_attempts: Vec<(u64, u64)>,
    committed: Option<u64>,
    aborted: Option<u64>,
    /// The first `read_committed` poll that returned one of its records.
    read: Option<u64>,
}

/// The transaction, if any, and line of a send.
type Send<'a> = (Option<&'a str>, u64);

/// Partition, offset and name of a record as reported to a client.
pub(super) type LocatedRecord<'a> = (&'a str, i64, &'a RecordName);

/// The transactions of a history.
#[derive(Default)]
pub(super) struct Transactions<'a> {
    outcomes: BTreeMap<&'a str, Outcome>,
    /// Sends by partition and record. There can be several, since aborted records are often resent.
    sends: BTreeMap<(&'a str, &'a RecordName), Vec<Send<'a>>>,
    /// The send that was acknowledged at each offset.
    acked: BTreeMap<LocatedRecord<'a>, Send<'a>>,
    /// Whether the history may lack some sends.
    is_partial: bool,
}

impl<'a> Transactions<'a> {
    pub(super) fn of(operations: &'a [Operation], is_partial: bool) -> Self {
        let mut all = Self { is_partial, ..Self::default() };
        for operation in operations {
            all.apply(operation);
        }
        all
    }

    fn apply(&mut self, operation: &'a Operation) {
        let (partition, line) = (operation.partition.as_str(), operation.index);
        match (&operation.act, operation.phase) {
            (Action::Send { records, transaction, .. }, Phase::Invoke) => {
                for (_, name) in records {
                    self.sends
                        .entry((partition, name))
                        .or_default()
                        .push((transaction.as_deref(), line));
                }
            }
            (Action::Send { records, transaction, .. }, Phase::Ok) => {
                let acked =
                    records.iter().filter_map(|(offset, name)| Some((partition, (*offset)?, name)));
                self.acked.extend(acked.map(|record| (record, (transaction.as_deref(), line))));
            }
            (Action::End { transaction, commit }, phase) => {
                let outcome = self.outcomes.entry(transaction).or_default();
                match (phase, commit) {
                    (Phase::Invoke, true) => {
                        outcome.commit_attempts.push((operation.process, line))
                    }
                    (Phase::Fail, true) => {
                        let own = outcome
                            .commit_attempts
                            .iter()
                            .rposition(|(by, _)| *by == operation.process);
                        own.map(|at| outcome.commit_attempts.remove(at));
                    }
                    (Phase::Ok, true) => outcome.committed = Some(line),
                    (Phase::Ok, false) => outcome.aborted = Some(line),
                    _ => {}
                }
            }
            (Action::Poll { records, read_committed: true, .. }, Phase::Ok) => {
                for (offset, name) in records {
                    if let Some(transaction) = self.only_transaction((partition, *offset, name)) {
                        self.outcomes.entry(transaction).or_default().read.get_or_insert(line);
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns the sends that may have written the record.
    fn sends(&self, record @ (partition, _, name): LocatedRecord<'a>) -> &[Send<'a>] {
        match self.acked.get(&record) {
            Some(send) => std::slice::from_ref(send),
            None => self.sends.get(&(partition, name)).map_or(&[], Vec::as_slice),
        }
    }

    fn only_transaction(&self, record: LocatedRecord<'a>) -> Option<&'a str> {
        let ((first, _), others) = self.sends(record).split_first()?;
        first.filter(|_| others.iter().all(|(other, _)| other == first))
    }

    /// Whether the record is in a transaction whose abort was acknowledged.
    pub(super) fn is_aborted(&self, record: LocatedRecord<'a>) -> bool {
        let outcome = self.only_transaction(record).and_then(|name| self.outcomes.get(name));
        outcome.is_some_and(|outcome| outcome.aborted.is_some())
    }

    /// Returns the numbers of acknowledged commits and aborts.
    pub(super) fn ended(&self) -> (usize, usize) {
        let count =
            |end: fn(&Outcome) -> Option<u64>| self.outcomes.values().filter_map(end).count();
        (count(|outcome| outcome.committed), count(|outcome| outcome.aborted))
    }

    /// Reports transactions for which both a commit and an abort were acknowledged.
    pub(super) fn ended_twice(&self) -> impl Iterator<Item = Anomaly> {
        self.outcomes.iter().filter_map(|(name, outcome)| {
            let (one, other) = outcome.committed.zip(outcome.aborted)?;
            let what = format!("transaction {name} was both committed and aborted");
            Some(Anomaly { rule: Rule::Torn, what, lines: vec![one.min(other), one.max(other)] })
        })
    }

    pub(super) fn visibility(&self, record: LocatedRecord<'a>) -> Visibility<'a> {
        if self.is_partial && !self.acked.contains_key(&record) {
            return Visibility::MaybeAborted;
        }
        if self.sends(record).iter().all(|(transaction, _)| transaction.is_none()) {
            return Visibility::NonTransactional;
        }
        let committed = self.only_transaction(record).and_then(|transaction| {
            let outcome =
                self.outcomes.get(transaction).filter(|outcome| outcome.aborted.is_none())?;
            Some(Visibility::Committed { transaction, line: outcome.committed.or(outcome.read)? })
        });
        committed.unwrap_or(Visibility::MaybeAborted)
    }

    /// If a `read_committed` poll completing at `line` must not return `record`, returns the reason
    /// and the lines that prove it.
    pub(super) fn forbids(
        &self,
        record: LocatedRecord<'a>,
        line: u64,
    ) -> Option<(String, Vec<u64>)> {
        let mut reason = None;
        for (transaction, sent) in self.sends(record) {
            let transaction = (*transaction)?;
            reason = Some(match self.outcomes.get(transaction) {
                Some(Outcome { aborted: Some(aborted), .. }) => {
                    (format!("transaction {transaction} was aborted"), vec![*sent, *aborted])
                }
                Some(outcome) if outcome.commit_attempts.iter().any(|(_, at)| *at < line) => {
                    return None;
                }
                _ => (format!("transaction {transaction} was not committed"), vec![*sent]),
            });
        }
        reason
    }
}
