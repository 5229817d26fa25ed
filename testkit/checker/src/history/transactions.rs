//! What a history tells of its transactions, and so what readers of committed records may and must get (KIP-98).
//!
//! A transaction may be committed from the moment that its commit is asked for, unless that certainly failed. It is
//! committed once its producer is told so, or such a reader has got any record of it: then all of it must be there.

use std::collections::BTreeMap;

use super::{Act, Broken, Operation, Phase, RecordName, Rule};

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
    /// Where a reader of committed records first got one of it.
    read: Option<u64>,
}

/// A send: its transaction, if any, and a line of it.
type Send<'a> = (Option<&'a str>, u64);

/// A record where a client was told that it is: partition, offset, name.
pub(super) type Placed<'a> = (&'a str, i64, &'a RecordName);

/// The transactions of a history.
#[derive(Default)]
pub(super) struct Transactions<'a> {
    fates: BTreeMap<&'a str, Fate>,
    /// By partition and record: what was aborted is often sent again.
    sends: BTreeMap<(&'a str, &'a RecordName), Vec<Send<'a>>>,
    /// Which of them it was, where that was acknowledged.
    placed: BTreeMap<Placed<'a>, Send<'a>>,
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
            (Act::Send { records, transaction, .. }, Phase::Ok) => {
                let placed =
                    records.iter().filter_map(|(offset, name)| Some((partition, (*offset)?, name)));
                self.placed.extend(placed.map(|record| (record, (transaction.as_deref(), line))));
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
                for (offset, name) in records {
                    if let Some(transaction) = self.only_transaction((partition, *offset, name)) {
                        self.fates.entry(transaction).or_default().read.get_or_insert(line);
                    }
                }
            }
            _ => {}
        }
    }

    /// The sends that it may come from.
    fn sends(&self, record @ (partition, _, name): Placed<'a>) -> &[Send<'a>] {
        match self.placed.get(&record) {
            Some(send) => std::slice::from_ref(send),
            None => self.sends.get(&(partition, name)).map_or(&[], Vec::as_slice),
        }
    }

    fn only_transaction(&self, record: Placed<'a>) -> Option<&'a str> {
        let ((first, _), others) = self.sends(record).split_first()?;
        first.filter(|_| others.iter().all(|(other, _)| other == first))
    }

    /// How many producers were told that theirs is committed, and that it is aborted.
    pub(super) fn ended(&self) -> (usize, usize) {
        let count = |end: fn(&Fate) -> Option<u64>| self.fates.values().filter_map(end).count();
        (count(|fate| fate.committed), count(|fate| fate.aborted))
    }

    /// Those whose producers were told both.
    pub(super) fn ended_twice(&self) -> impl Iterator<Item = Broken> {
        self.fates.iter().filter_map(|(name, fate)| {
            let (one, other) = fate.committed.zip(fate.aborted)?;
            let what = format!("transaction {name} is committed and aborted");
            Some(Broken { rule: Rule::Torn, what, lines: vec![one.min(other), one.max(other)] })
        })
    }

    pub(super) fn due(&self, record: Placed<'a>) -> Due<'a> {
        if self.sends(record).iter().all(|(transaction, _)| transaction.is_none()) {
            return Due::Plainly;
        }
        let committed = self.only_transaction(record).and_then(|transaction| {
            let fate = self.fates.get(transaction).filter(|fate| fate.aborted.is_none())?;
            Some(Due::Committed { transaction, line: fate.committed.or(fate.read)? })
        });
        committed.unwrap_or(Due::Not)
    }

    /// Why a poll of committed records that ended at `line` must not have this record, and the lines that show it.
    pub(super) fn forbids(&self, record: Placed<'a>, line: u64) -> Option<(String, Vec<u64>)> {
        let mut reason = None;
        for (transaction, sent) in self.sends(record) {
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
