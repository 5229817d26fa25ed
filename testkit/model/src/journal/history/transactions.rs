//! Which transaction a request belongs to, and how each transaction ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::ErrorCode::{
    ClusterAuthorizationFailed, InvalidTxnState, TransactionalIdAuthorizationFailed,
};

use self::TransactionState::{Aborted, Committed, InDoubt, Open};
use super::{ApiKey, Call, Commit};
use crate::journal::Applied;

/// Beyond this many, only the newest open ones are kept. A full journal has no more.
const MAX_TRANSACTIONS: usize = 50_000;

/// Identifies a transaction. Those of one transactional id are ordered by their producer, and then by age.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct TransactionId {
    pub transactional_id: String,
    /// The producer's id and epoch.
    producer: (Option<i64>, Option<i16>),
    /// A number that no other transaction has.
    pub number: usize,
}

/// The EndTxn that ended a transaction or left it in doubt.
#[derive(Clone, Copy, Debug)]
pub struct Ending {
    pub position: usize,
    arrived: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TransactionState {
    #[default]
    Open,
    /// Its commit may have taken effect. Only a later EndTxn can show whether it did.
    InDoubt,
    Committed,
    Aborted,
}

#[derive(Debug, Default)]
pub struct Transaction {
    pub id: TransactionId,
    pub state: TransactionState,
    /// The topics that it has written.
    pub topics: BTreeSet<String>,
    /// The offsets that it commits, until it has committed them.
    pub offsets: Vec<Commit>,
    pub ending: Option<Ending>,
    /// The connection on which it was last used.
    pub connection: Option<u64>,
    /// Whether its last request got an error after which its producer cannot even abort.
    pub is_abandoned: bool,
}

#[derive(Debug, Default)]
pub struct Transactions {
    all: BTreeMap<TransactionId, Transaction>,
    count: usize,
}

impl Transactions {
    pub fn get(&self, id: &TransactionId) -> Option<&Transaction> {
        self.all.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Transaction> {
        self.all.values()
    }

    /// The last transaction of the newest producer with this transactional id.
    pub fn latest(&self, transactional_id: &str) -> Option<&Transaction> {
        let end = TransactionId {
            transactional_id: transactional_id.to_owned(),
            producer: (Some(i64::MAX), Some(i16::MAX)),
            number: usize::MAX,
        };
        let (id, last) = self.all.range(..end).next_back()?;
        (id.transactional_id == transactional_id).then_some(last)
    }

    /// The id of the transaction that a request continues or begins.
    fn id_of(&mut self, call: Call<'_>) -> Option<TransactionId> {
        let id = TransactionId {
            transactional_id: call.transactional_id.clone()?,
            producer: (call.producer_id, call.producer_epoch),
            number: self.count,
        };
        self.count += 1;
        let last = self.all.range_mut(..&id).next_back().map(|(_, last)| last);
        if let Some(last) = last.filter(|last| last.id.transactional_id == id.transactional_id) {
            // A retried EndTxn and a late response belong to the transaction that has ended.
            let continues = call.api == ApiKey::EndTxn
                || last.ending.is_none_or(|ending| call.started() < ending.arrived);
            if last.id.producer == id.producer && continues {
                return Some(last.id.clone());
            } else if last.state == Open {
                // A newer producer has fenced it.
                last.state = Aborted;
            }
        }
        Some(id)
    }

    /// Adds a request, and returns the transaction that it belongs to.
    pub(super) fn add(&mut self, call: Call<'_>) -> Option<&mut Transaction> {
        if self.all.len() >= MAX_TRANSACTIONS {
            let oldest = self.count - MAX_TRANSACTIONS / 2;
            self.all.retain(|id, kept| kept.state == Open && id.number > oldest);
        }
        let id = self.id_of(call)?;
        let new = Transaction { id: id.clone(), ..Transaction::default() };
        let transaction = self.all.entry(id).or_insert(new);
        transaction.add(call);
        Some(transaction)
    }
}

impl Transaction {
    fn add(&mut self, call: Call<'_>) {
        let fatal =
            [TransactionalIdAuthorizationFailed, ClusterAuthorizationFailed, InvalidTxnState];
        self.is_abandoned = fatal.into_iter().any(|error| call.has_error(error));
        if call.applied != Applied::No {
            self.connection = call.entry.connection;
        }
        let written = call.partitions.iter().filter(|it| it.applied && call.api == ApiKey::Produce);
        self.topics.extend(written.map(|batch| batch.topic.clone()));
        self.offsets.extend(Commit::of(call));
        let state = match (call.commit, call.applied) {
            (Some(true), Applied::Yes) => Committed,
            (Some(false), Applied::Yes) => Aborted,
            (Some(true), Applied::Unknown) if self.state == Open => InDoubt,
            _ => self.state,
        };
        if std::mem::replace(&mut self.state, state) != state {
            self.ending = Some(Ending { position: call.position, arrived: call.started() });
        }
    }
}
