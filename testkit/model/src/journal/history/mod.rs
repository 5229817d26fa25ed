//! Folds the journal, entry by entry, into batches, transactions, commits and memberships.
//! Readers query the result, so that they agree on what an unknown outcome means.

mod batches;
mod call;
mod groups;
mod heartbeats;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub use protocol::ApiKey;

pub use self::{batches::*, call::*, groups::*, heartbeats::*, transactions::*};
use super::ProgramChange::{self, Exited, Frozen, Killed, Started, Stopped};
use super::store::MAX_ENTRIES;
use super::{Entry, Event, ShareRecords};

/// Beyond this many groups, arbitrary ones are forgotten.
const MAX_GROUPS: usize = 10_000;

/// An offset that a coordinator has stored. A position is an index into the journal.
#[derive(Clone, Debug)]
pub struct Commit {
    pub position: usize,
    pub group: String,
    pub partition: PartitionId,
    pub offset: i64,
}

impl Commit {
    fn of(call: Call<'_>) -> impl Iterator<Item = Self> {
        call.parts().filter(|it| it.call.is_commit() && it.partition.applied).map(|it| Self {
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

/// What one entry has added to a history.
#[derive(Debug, Default)]
pub struct Change {
    /// The transaction that the request belongs to, and its state afterwards.
    pub transaction: Option<(TransactionId, TransactionState)>,
    /// One for each partition of a Produce.
    pub attempts: Vec<Attempt>,
    /// The commits that have taken effect.
    pub commits: Vec<Commit>,
    pub interruption: Option<Interruption>,
    /// Whether a share group has delivered or finished a new record.
    pub is_share_progress: bool,
    /// The first offset of each acquired range that the share group had delivered before.
    pub reacquired: Vec<(PartitionId, i64)>,
}

/// What some clients have done. Memory is bounded, however many entries are added.
#[derive(Debug, Default)]
pub struct ClientHistory {
    transactions: Transactions,
    /// The transaction of the request at each position.
    transaction_of: BTreeMap<usize, TransactionId>,
    batches: Batches,
    commits: VecDeque<Commit>,
    groups: BTreeMap<String, Group>,
    shares: ShareRecords,
    interruptions: VecDeque<Interruption>,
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

    /// Adds the next entry.
    pub fn add(&mut self, position: usize, entry: &Entry) -> Change {
        let mut change = Call::at(position, entry).map(|it| self.add_call(it)).unwrap_or_default();
        if let Event::Program { ref name, change: program } = entry.event {
            let event = Interruption { position, at: entry.at(), change: program };
            change.interruption = self.interruption(name, event);
            self.interruptions.extend(change.interruption);
        }
        change.is_share_progress = self.shares.add(position, entry);
        self.forget_oldest();
        change
    }

    fn add_call(&mut self, call: Call<'_>) -> Change {
        self.add_membership(call);
        let mut change = Change::default();
        match self.transactions.add(call) {
            Some(transaction) => {
                self.transaction_of.insert(call.position, transaction.id.clone());
                change.transaction = Some((transaction.id.clone(), transaction.state));
                if transaction.state == TransactionState::Committed {
                    change.commits = std::mem::take(&mut transaction.offsets);
                }
            }
            None => change.commits.extend(Commit::of(call)),
        }
        for Commit { group, partition, offset, .. } in &change.commits {
            let group = self.groups.entry(group.clone()).or_default();
            group.offsets.insert(partition.clone(), *offset);
        }
        self.commits.extend(change.commits.iter().cloned());
        if call.api == ApiKey::Produce {
            change.attempts = call.parts().map(|part| self.batches.add(part)).collect();
        }
        for part in call.parts() {
            let ranges = part.partition.acquired.iter();
            let known = ranges.filter(|range| self.shares.has_delivered(part, range));
            change.reacquired.extend(known.map(|range| (part.id(), range.first_offset)));
        }
        change
    }

    /// The interruption that a change of the instance `name` is or completes. SIGTERM is one only once
    /// the instance is replaced.
    fn interruption(&mut self, name: &str, event: Interruption) -> Option<Interruption> {
        if matches!(event.change, Killed | Stopped) {
            self.signaled.insert(name.to_owned(), event);
        }
        match event.change {
            Started => self.signaled.remove(name).filter(|signal| signal.change == Stopped),
            Exited { status } if status != Some(0) && !self.signaled.contains_key(name) => {
                Some(event)
            }
            Killed | Frozen => Some(event),
            _ => None,
        }
    }

    fn forget_oldest(&mut self) {
        self.commits.drain(..self.commits.len().saturating_sub(MAX_ENTRIES));
        self.interruptions.drain(..self.interruptions.len().saturating_sub(MAX_ENTRIES));
        if self.transaction_of.len() > MAX_ENTRIES {
            self.transaction_of.pop_first();
        }
        if self.groups.len() > MAX_GROUPS {
            self.groups.pop_first();
        }
    }

    /// Adds what a request shows of its group, even if it has not ended.
    pub fn add_membership(&mut self, call: Call<'_>) {
        if let Some(id) = &call.group {
            self.groups.entry(id.clone()).or_default().add(call);
        }
    }

    /// Adds that a coordinator has removed a member, or all members of a group. No client sees that.
    pub fn add_expiry(&mut self, group: &str, member: Option<&str>) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.members.retain(|id, _| member.is_some_and(|member| member != id));
    }

    /// The transaction that a request belongs to.
    pub fn transaction(&self, call: Call<'_>) -> Option<&Transaction> {
        self.transactions.get(self.transaction_of.get(&call.position)?)
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// The commits in the order in which they took effect. A transaction's do when it commits.
    pub fn commits(&self) -> impl Iterator<Item = &Commit> {
        self.commits.iter()
    }

    pub fn groups(&self) -> &BTreeMap<String, Group> {
        &self.groups
    }

    pub fn shares(&self) -> &ShareRecords {
        &self.shares
    }

    /// See [`ShareRecords::prune`].
    pub(super) fn prune_shares(&mut self, limit: usize, client: &str) -> usize {
        self.shares.prune(limit, client)
    }

    pub(super) fn into_shares(self) -> ShareRecords {
        self.shares
    }

    pub fn interruptions(&self) -> impl Iterator<Item = Interruption> {
        self.interruptions.iter().copied()
    }
}
