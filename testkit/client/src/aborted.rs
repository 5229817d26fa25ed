//! Filters aborted transactions out of a `read_committed` fetch response (KIP-98).

use std::collections::BTreeSet;

use protocol::messages::fetch_response::AbortedTransaction;
use protocol::records::BatchView;

/// Tracks a response's aborted transactions while its batches are read in offset order.
#[derive(Debug)]
#[doc(hidden)]
pub struct Aborted {
    /// First offset and producer id of the transactions not yet reached, in descending order.
    ahead: Vec<(i64, i64)>,
    /// Producers whose aborted transaction has started but whose marker has not been read.
    open: BTreeSet<i64>,
}

impl Aborted {
    pub fn new(listed: Option<Vec<AbortedTransaction>>) -> Self {
        let listed = listed.unwrap_or_default().into_iter();
        let mut ahead: Vec<_> = listed.map(|one| (one.first_offset, one.producer_id)).collect();
        ahead.sort_unstable_by(|one, other| other.cmp(one));
        Self { ahead, open: BTreeSet::new() }
    }

    /// Advances to `batch` and returns whether it belongs to an aborted transaction.
    pub fn covers(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        let last = header.last_offset().get();
        while let Some((_, producer)) = self.ahead.pop_if(|(first, _)| *first <= last) {
            self.open.insert(producer);
        }
        let producer = header.producer_id().get();
        if batch.is_control() {
            self.open.remove(&producer);
        }
        header.attributes().is_transactional() && self.open.contains(&producer)
    }
}
