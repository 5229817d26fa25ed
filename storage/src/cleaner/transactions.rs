//! Tracks transactions during a cleaner scan, to identify aborted batches and obsolete markers. The
//! scan must run in offset order from the first relevant batch.
//!
//! A marker whose transaction has no batches left is of no use to readers and can be removed after
//! its delete horizon. An aborted transaction keeps its transaction index entry while it has any
//! batch, even an empty one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::ProducerId;
use protocol::records::{BatchError, BatchHeader, BatchView, ControlType, ReadBuffer};

use crate::batches::MAX_RECORDS_BYTES;
use crate::txn_index::AbortedTransaction;

#[derive(Clone, Debug)]
struct Aborted {
    entry: AbortedTransaction,
    has_batches: bool,
}

/// The classification of a control batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Control {
    /// The marker's transaction has no batches left.
    pub(super) is_obsolete: bool,
    /// The aborted transaction that it ends, if that still has batches.
    pub(super) aborted: Option<AbortedTransaction>,
}

/// The transactions open at the scan position.
#[derive(Clone, Debug)]
pub(super) struct Transactions {
    /// Aborted transactions not yet reached, sorted by first offset.
    upcoming: VecDeque<AbortedTransaction>,
    aborted: BTreeMap<ProducerId, Aborted>,
    committed: BTreeSet<ProducerId>,
}

impl Transactions {
    /// `aborted` lists the aborted transactions that overlap the scan, sorted by first offset.
    pub(super) fn new(aborted: &[AbortedTransaction]) -> Self {
        Self {
            upcoming: aborted.iter().copied().collect(),
            aborted: BTreeMap::new(),
            committed: BTreeSet::new(),
        }
    }

    /// Processes a data batch. Returns true if its transaction was aborted.
    pub(super) fn on_data(&mut self, batch: &BatchHeader) -> bool {
        self.advance_to(batch);
        if !batch.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&batch.producer_id()) {
            Some(transaction) => {
                transaction.has_batches = true;
                true
            }
            None => {
                self.committed.insert(batch.producer_id());
                false
            }
        }
    }

    /// Processes a control batch.
    pub(super) fn on_control(&mut self, batch: &BatchView<'_>) -> Result<Control, BatchError> {
        self.advance_to(batch.header());
        let mut buffer = ReadBuffer::new();
        let first = batch.records(&mut buffer, MAX_RECORDS_BYTES)?.next().transpose()?;
        let Some(first) = first else {
            // Emptied by an earlier cleaning.
            return Ok(Control { is_obsolete: true, aborted: None });
        };
        let producer = batch.producer_id();
        Ok(match ControlType::parse(&first)? {
            ControlType::Abort => match self.aborted.remove(&producer) {
                Some(Aborted { entry, has_batches: true }) => {
                    Control { is_obsolete: false, aborted: Some(entry) }
                }
                _ => Control { is_obsolete: true, aborted: None },
            },
            ControlType::Commit => {
                Control { is_obsolete: !self.committed.remove(&producer), aborted: None }
            }
            _ => Control { is_obsolete: false, aborted: None },
        })
    }

    /// Opens the aborted transactions that start at or before `batch`. Skips those that already
    /// ended, since the scan may have started after their markers.
    fn advance_to(&mut self, batch: &BatchHeader) {
        while self.upcoming.front().is_some_and(|entry| entry.first_offset <= batch.last_offset()) {
            if let Some(entry) = self.upcoming.pop_front()
                && entry.last_offset >= batch.base_offset()
            {
                self.aborted.insert(entry.producer_id, Aborted { entry, has_batches: false });
            }
        }
    }
}
