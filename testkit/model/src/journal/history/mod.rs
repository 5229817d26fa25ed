//! Folds the journal, entry by entry, into batches, transactions, commits and memberships.
//! Readers query the result, so that they agree on what an unknown outcome means.

mod batches;
mod call;
mod groups;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

pub use protocol::ApiKey;

pub use self::{batches::*, call::*, groups::*, transactions::*};
use super::ProgramChange::{self, Exited, Frozen, Killed, Started, Stopped};
use super::{Entry, Event, ShareRecords};

/// An offset that a coordinator has stored. A position is an index into the journal.
#[derive(Debug)]
pub struct Commit {
    pub position: usize,
    pub group: String,
    pub partition: PartitionId,
    pub offset: i64,
}

impl Commit {
    fn of(call: Call<'_>) -> impl Iterator<Item = Self> {
        let is_commit = matches!(call.api, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit);
        call.parts().filter(move |it| is_commit && it.partition.applied).map(|it| Self {
            position: it.call.position,
            group: it.group().to_owned(),
            partition: it.id(),
            offset: it.offset(),
        })
    }
}

/// A moment at which an instance was killed, frozen or replaced, or failed by itself.
#[derive(Clone, Copy, Debug)]
pub struct Interruption {
    pub position: usize,
    pub at: Duration,
    pub change: ProgramChange,
}

/// What some clients have done.
#[derive(Debug, Default)]
pub struct ClientHistory {
    pub transactions: Transactions,
    /// The transaction of the request at each position.
    pub transaction_of: BTreeMap<usize, TransactionId>,
    /// The commits in the order in which they took effect. A transaction's do when it commits.
    pub commits: Vec<Commit>,
    pub groups: BTreeMap<String, Group>,
    pub shares: ShareRecords,
    pub interruptions: Vec<Interruption>,
    /// The signal that each instance has been sent to end.
    signaled: BTreeMap<String, Interruption>,
}

impl ClientHistory {
    /// The history of the program under test.
    pub fn of(entries: &[Entry]) -> Self {
        let mut history = Self::default();
        for (position, entry) in entries.iter().enumerate() {
            if entry.is_from_program() || entry.node.is_none() {
                history.add(position, entry);
            }
        }
        history
    }

    /// Adds the next entry. Returns whether a share group has delivered or finished a new record.
    pub fn add(&mut self, position: usize, entry: &Entry) -> bool {
        if let Some(call) = Call::at(position, entry) {
            self.add_membership(call);
            let known = self.commits.len();
            let transaction = self.transactions.add(call);
            self.transaction_of.extend(transaction.as_ref().map(|it| (position, it.id.clone())));
            match transaction {
                Some(it) if it.state == TransactionState::Committed => {
                    self.commits.append(&mut it.offsets)
                }
                Some(_) => {}
                None => self.commits.extend(Commit::of(call)),
            }
            for Commit { group, partition, offset, .. } in &self.commits[known..] {
                let group = self.groups.entry(group.clone()).or_default();
                group.offsets.insert(partition.clone(), *offset);
            }
        } else if let Event::Program { ref name, change } = entry.event {
            let is_involuntary = match change {
                Exited { status } => !self.signaled.contains_key(name) && status != Some(0),
                _ => matches!(change, Killed | Frozen),
            };
            let interruption = Interruption { position, at: entry.at(), change };
            if change == Started {
                self.interruptions
                    .extend(self.signaled.remove(name).filter(|it| it.change == Stopped));
            } else if matches!(change, Killed | Stopped) {
                self.signaled.insert(name.clone(), interruption);
            }
            self.interruptions.extend(is_involuntary.then_some(interruption));
        }
        self.shares.add(position, entry)
    }

    /// Adds what a request shows of its group, even if it has not ended.
    pub fn add_membership(&mut self, call: Call<'_>) {
        if let Some(id) = &call.group {
            self.groups.entry(id.clone()).or_default().add(call);
        }
    }

    /// The transaction that a request belongs to.
    pub fn transaction(&self, call: Call<'_>) -> Option<&Transaction> {
        self.transactions.all.get(self.transaction_of.get(&call.position)?)
    }
}
