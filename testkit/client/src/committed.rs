//! What readers of committed transactions leave out, by what the answer to a fetch says (KIP-98).

use std::collections::BTreeSet;

use protocol::messages::fetch_response::AbortedTransaction;
use protocol::records::BatchView;

/// The aborted transactions that an answer tells of, as it is read.
#[derive(Debug)]
#[doc(hidden)]
pub struct Aborted {
    /// Those that begin further on: first offsets and producers, the next one last.
    ahead: Vec<(i64, i64)>,
    /// The producers of those that have begun.
    open: BTreeSet<i64>,
}

impl Aborted {
    pub fn new(told: Option<Vec<AbortedTransaction>>) -> Self {
        let told = told.unwrap_or_default().into_iter();
        let mut ahead: Vec<_> = told.map(|one| (one.first_offset, one.producer_id)).collect();
        ahead.sort_unstable_by(|one, other| other.cmp(one));
        Self { ahead, open: BTreeSet::new() }
    }

    /// Whether the next batch belongs to one.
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
