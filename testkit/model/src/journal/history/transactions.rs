//! Which transaction a request belongs to, and how each transaction ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::ErrorCode::{
    ClusterAuthorizationFailed, InvalidTxnState, TransactionalIdAuthorizationFailed,
};

use super::{ApiKey, Call, Commit};
use crate::journal::Applied;

/// Beyond this many, only the newest open ones are kept. A full journal has no more.
const MAX_TRANSACTIONS: usize = 50_000;

/// A transactional id, a producer id and epoch, and a number that no other transaction has.
pub type TransactionId = (String, (Option<i64>, Option<i16>), usize);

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
    /// The position of the EndTxn that ended it or left it in doubt, and when that arrived.
    pub ending: Option<(usize, Duration)>,
    /// The connection on which it was last used.
    pub connection: Option<u64>,
    /// Whether its last request got an error after which its producer cannot even abort.
    pub is_abandoned: bool,
}

#[derive(Debug, Default)]
pub struct Transactions {
    pub all: BTreeMap<TransactionId, Transaction>,
    count: usize,
}

impl Transactions {
    /// The last transaction of the newest producer with this transactional id.
    pub fn latest(&self, id: &str) -> Option<&Transaction> {
        let end = (id.to_owned(), (Some(i64::MAX), Some(i16::MAX)), usize::MAX);
        self.all.range(..end).next_back().map(|it| it.1).filter(|it| it.id.0 == id)
    }

    /// Adds a request, and returns the transaction that it belongs to.
    pub fn add(&mut self, call: Call<'_>) -> Option<&mut Transaction> {
        use TransactionState::{Aborted, Committed, InDoubt, Open};
        let producer = (call.producer_id, call.producer_epoch);
        let mut id = (call.transactional_id.clone()?, producer, self.count);
        self.count += 1;
        if self.all.len() >= MAX_TRANSACTIONS {
            self.all.retain(|it, kept| kept.state == Open && it.2 + MAX_TRANSACTIONS / 2 > id.2);
        }
        if let Some((_, last)) = self.all.range_mut(..&id).next_back().filter(|it| it.0.0 == id.0) {
            // A retried EndTxn and a late response belong to the transaction that has ended.
            let continues =
                call.api == ApiKey::EndTxn || last.ending.is_none_or(|(_, at)| call.started() < at);
            if last.id.1 == producer && continues {
                id.2 = last.id.2;
            } else if last.state == Open {
                // A newer producer has fenced it.
                last.state = Aborted;
            }
        }
        let it = self.all.entry(id.clone()).or_insert(Transaction { id, ..Default::default() });
        let fatal =
            [TransactionalIdAuthorizationFailed, ClusterAuthorizationFailed, InvalidTxnState];
        it.is_abandoned = fatal.into_iter().any(|error| call.has_error(error));
        it.connection =
            if call.applied == Applied::No { it.connection } else { call.entry.connection };
        let written = call.parts().filter(|it| it.partition.applied && call.api == ApiKey::Produce);
        it.topics.extend(written.map(|it| it.partition.topic.clone()));
        it.offsets.extend(Commit::of(call));
        let state = match (call.commit, call.applied) {
            (Some(true), Applied::Yes) => Committed,
            (Some(false), Applied::Yes) => Aborted,
            (Some(true), Applied::Unknown) if it.state == Open => InDoubt,
            _ => it.state,
        };
        if std::mem::replace(&mut it.state, state) != state {
            it.ending = Some((call.position, call.started()));
        }
        Some(it)
    }
}
