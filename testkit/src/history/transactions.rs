//! What a history tells of its transactions, and so what readers of committed records may and must get (KIP-98).
//!
//! A transaction may be committed from the moment that its commit is asked for, unless that certainly failed. It is
//! committed once its producer is told so, or such a reader has got any record of it: then all of it must be there.

use std::collections::BTreeMap;

use super::{Act, Operation, Phase, RecordName};

/// What a reader of committed records who goes past a record must do with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Due<'a> {
    /// Get it: it is of no transaction.
    Plainly,
    /// Get it: this line shows that its transaction is committed.
    Committed { transaction: &'a str, line: u64 },
    /// Its transaction may be aborted.
    Not,
}

/// Lines about the end of one transaction.
#[derive(Default)]
struct Fate {
    /// Where its commit was asked for, by process, less the tries that failed.
    asked: Vec<(u64, u64)>,
    committed: Option<u64>,
    aborted: Option<u64>,
}

/// A send: its transaction, if any, and where it began.
type Send<'a> = (Option<&'a str>, u64);

/// The transactions of a history.
#[derive(Default)]
pub(super) struct Transactions<'a> {
    fates: BTreeMap<&'a str, Fate>,
    /// By partition and record: what was aborted is often sent again.
    sends: BTreeMap<(&'a str, &'a RecordName), Vec<Send<'a>>>,
}

impl<'a> Transactions<'a> {
    pub(super) fn of(operations: &'a [Operation]) -> Self {
        let mut all = Self::default();
        for operation in operations {
            all.take(operation);
        }
        all
    }

    fn take(&mut self, operation: &'a Operation) {
        let (partition, line) = (operation.partition.as_str(), operation.index);
        match (&operation.act, operation.phase) {
            (Act::Send { records, transaction, .. }, Phase::Invoke) => {
                for (_, name) in records {
                    self.sends
                        .entry((partition, name))
                        .or_default()
                        .push((transaction.as_deref(), line));
                }
            }
            (Act::End { transaction, commit }, phase) => {
                let fate = self.fates.entry(transaction).or_default();
                match (phase, commit) {
                    (Phase::Invoke, true) => fate.asked.push((operation.process, line)),
                    (Phase::Fail, true) => {
                        let own = fate.asked.iter().rposition(|(by, _)| *by == operation.process);
                        own.map(|at| fate.asked.remove(at));
                    }
                    (Phase::Ok, true) => fate.committed = Some(line),
                    (Phase::Ok, false) => fate.aborted = Some(line),
                    _ => {}
                }
            }
            (Act::Poll { records, read_committed: true, .. }, Phase::Ok) => {
                for (_, name) in records {
                    if let Some(transaction) = self.only_transaction(partition, name) {
                        self.fates.entry(transaction).or_default().committed.get_or_insert(line);
                    }
                }
            }
            _ => {}
        }
    }

    fn sends(&self, partition: &'a str, name: &'a RecordName) -> &[Send<'a>] {
        self.sends.get(&(partition, name)).map_or(&[], Vec::as_slice)
    }

    fn only_transaction(&self, partition: &'a str, name: &'a RecordName) -> Option<&'a str> {
        let ((first, _), others) = self.sends(partition, name).split_first()?;
        first.filter(|_| others.iter().all(|(other, _)| other == first))
    }

    /// How many are known to be committed, and to be aborted.
    pub(super) fn ended(&self) -> (usize, usize) {
        let count = |end: fn(&Fate) -> Option<u64>| self.fates.values().filter_map(end).count();
        (count(|fate| fate.committed), count(|fate| fate.aborted))
    }

    pub(super) fn due(&self, partition: &'a str, name: &'a RecordName) -> Due<'a> {
        if self.sends(partition, name).iter().all(|(transaction, _)| transaction.is_none()) {
            return Due::Plainly;
        }
        let committed = self.only_transaction(partition, name).and_then(|transaction| {
            let fate = self.fates.get(transaction).filter(|fate| fate.aborted.is_none())?;
            Some(Due::Committed { transaction, line: fate.committed? })
        });
        committed.unwrap_or(Due::Not)
    }

    /// Why a poll of committed records that ended at `line` must not have this record, and the lines that show it.
    pub(super) fn forbids(
        &self,
        partition: &'a str,
        name: &'a RecordName,
        line: u64,
    ) -> Option<(String, Vec<u64>)> {
        let mut reason = None;
        for (transaction, sent) in self.sends(partition, name) {
            let transaction = (*transaction)?;
            reason = Some(match self.fates.get(transaction) {
                Some(Fate { aborted: Some(aborted), .. }) => {
                    (format!("transaction {transaction} was aborted"), vec![*sent, *aborted])
                }
                Some(fate) if fate.asked.iter().any(|(_, asked)| *asked < line) => return None,
                _ => (format!("nobody had committed transaction {transaction}"), vec![*sent]),
            });
        }
        reason
    }
}
