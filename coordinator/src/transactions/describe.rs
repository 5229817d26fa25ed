//! DescribeTransactions and ListTransactions (KIP-664), served from committed state.

use std::collections::BTreeSet;

use protocol::ProducerId;

use super::transaction::{Transaction, TransactionState};
use super::{Entry, TransactionShard};
use crate::pattern::Pattern;

/// The filters of a ListTransactions request.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// States to include. `None` matches all.
    pub states: Option<BTreeSet<TransactionState>>,
    /// Producer ids to include. Empty matches all.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Include only transactions that started more than this long ago. Negative matches all.
    pub longer_than_ms: i64,
    /// Pattern for the transactional id. Set with [`ListFilter::with_pattern`].
    pub pattern: Option<Pattern>,
}

/// The pattern is not a valid regular expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid regular expression")]
pub struct BadPattern;

impl ListFilter {
    /// Restricts the listing to transactional ids that fully match `pattern`.
    ///
    /// # Errors
    /// If the pattern does not compile.
    pub fn with_pattern(mut self, pattern: &str) -> Result<ListFilter, BadPattern> {
        self.pattern = Some(Pattern::compile(pattern).map_err(|_| BadPattern)?);
        Ok(self)
    }
}

/// One ListTransactions result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The current producer id.
    pub producer_id: ProducerId,
    /// The transaction state.
    pub state: TransactionState,
}

impl TransactionShard {
    /// The state of a transactional id, or `None` until its first record is committed.
    pub fn describe(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id).map(|entry| &entry.current).filter(|found| is_initialized(found))
    }

    /// The transactions that match the filter, sorted by id.
    pub fn list(&self, filter: &ListFilter, now_ms: i64) -> Vec<TransactionListing> {
        let listed =
            self.entries.iter().filter(|(id, entry)| matches_filter(filter, id, entry, now_ms));
        let lines = listed.map(|(id, entry)| TransactionListing {
            id: id.clone(),
            producer_id: entry.current.producer_id,
            state: entry.current.state,
        });
        lines.collect()
    }
}

fn is_initialized(transaction: &Transaction) -> bool {
    transaction.producer_epoch != protocol::ProducerEpoch::NONE
}

fn matches_filter(filter: &ListFilter, id: &str, entry: &Entry, now_ms: i64) -> bool {
    let current = &entry.current;
    is_initialized(current)
        && filter.states.as_ref().is_none_or(|states| states.contains(&current.state))
        && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&current.producer_id))
        && (filter.longer_than_ms < 0
            || now_ms.saturating_sub(current.start_ms) > filter.longer_than_ms)
        && filter.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
}
