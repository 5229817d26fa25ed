//! DescribeTransactions and ListTransactions (KIP-664): what is committed, to look at.

use std::collections::BTreeSet;

use protocol::ProducerId;

use super::transaction::{Transaction, TransactionState};
use super::{Entry, TransactionShard};
use crate::pattern::Pattern;

/// Which transactions are listed.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// In one of these states; `None` for any.
    pub states: Option<BTreeSet<TransactionState>>,
    /// Of one of these producers; empty for any.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Open for longer than so many milliseconds; negative for any.
    pub longer_than_ms: i64,
    /// Whose id matches; made by [`ListFilter::with_pattern`].
    pub pattern: Option<Pattern>,
}

/// A pattern that is no regular expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a regular expression")]
pub struct BadPattern;

impl ListFilter {
    /// Only ids that match as a whole.
    ///
    /// # Errors
    /// When the pattern cannot be read.
    pub fn with_pattern(mut self, pattern: &str) -> Result<ListFilter, BadPattern> {
        self.pattern = Some(Pattern::compile(pattern).map_err(|_| BadPattern)?);
        Ok(self)
    }
}

/// One line of the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// Its producer.
    pub producer_id: ProducerId,
    /// Where it stands.
    pub state: TransactionState,
}

impl TransactionShard {
    /// What is known of an id; nothing before its first record is committed.
    pub fn describe(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id).map(|entry| &entry.current).filter(|found| is_begun(found))
    }

    /// The transactions that pass the filter, by id.
    pub fn list(&self, filter: &ListFilter, now_ms: i64) -> Vec<TransactionListing> {
        let listed = self.entries.iter().filter(|(id, entry)| passes(filter, id, entry, now_ms));
        let lines = listed.map(|(id, entry)| TransactionListing {
            id: id.clone(),
            producer_id: entry.current.producer_id,
            state: entry.current.state,
        });
        lines.collect()
    }
}

fn is_begun(transaction: &Transaction) -> bool {
    transaction.producer_epoch != protocol::ProducerEpoch::NONE
}

fn passes(filter: &ListFilter, id: &str, entry: &Entry, now_ms: i64) -> bool {
    let current = &entry.current;
    is_begun(current)
        && filter.states.as_ref().is_none_or(|states| states.contains(&current.state))
        && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&current.producer_id))
        && (filter.longer_than_ms < 0
            || now_ms.saturating_sub(current.start_ms) > filter.longer_than_ms)
        && filter.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
}
