//! A partition's state for one producer: epoch, last five batches (X01) and open transaction (X03).
//!
//! Invariant: the retained batches all belong to the entry's epoch, oldest first. A new epoch
//! clears them, because sequence numbers restart.

use super::sequence::{self, NO_SEQUENCE};
use protocol::types::{Offset, ProducerEpoch, ProducerId};
use std::collections::VecDeque;

/// The number of batches retained per producer for duplicate detection. Clients have at most this
/// many requests in flight, so an older duplicate is a client error.
pub const REMEMBERED_BATCHES: usize = 5;

/// The metadata of an appended batch, retained for duplicate detection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchMetadata {
    /// Sequence number of the batch's last record.
    pub last_sequence: i32,
    /// Offset of the batch's last record.
    pub last_offset: Offset,
    /// Offset of the last record relative to the first.
    pub offset_delta: i32,
    /// The batch's largest timestamp as stored, in milliseconds since 1970.
    pub timestamp_ms: i64,
}

impl BatchMetadata {
    /// Sequence number of the batch's first record.
    pub fn first_sequence(&self) -> i32 {
        sequence::decrement(self.last_sequence, self.offset_delta)
    }

    /// Offset of the batch's first record, which is returned for a duplicate.
    pub fn first_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// A partition's state for one producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerStateEntry {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The epoch of the producer's last write.
    pub producer_epoch: ProducerEpoch,
    /// Epoch of the transaction coordinator that wrote the last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// Timestamp of the last batch or marker, in milliseconds since 1970; -1 when nothing was written.
    pub last_timestamp_ms: i64,
    /// First offset of the open transaction, if any.
    pub current_transaction_first_offset: Option<Offset>,
    pub(super) batches: VecDeque<BatchMetadata>,
}

impl ProducerStateEntry {
    /// The state of a producer that has not written yet.
    pub fn empty(producer_id: ProducerId) -> Self {
        Self {
            producer_id,
            producer_epoch: ProducerEpoch::NONE,
            coordinator_epoch: -1,
            last_timestamp_ms: -1,
            current_transaction_first_offset: None,
            batches: VecDeque::new(),
        }
    }

    /// The retained batches, oldest first; at most [`REMEMBERED_BATCHES`].
    pub fn batches(&self) -> impl Iterator<Item = &BatchMetadata> {
        self.batches.iter()
    }

    /// The batch appended last in this epoch.
    pub fn last_batch(&self) -> Option<&BatchMetadata> {
        self.batches.back()
    }

    /// Sequence number of the last record; [`NO_SEQUENCE`] when no batch of this epoch is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// Offset of the last data record; -1 when no batch of this epoch is known.
    pub fn last_data_offset(&self) -> Offset {
        self.batches.back().map_or(Offset::NONE, |batch| batch.last_offset)
    }

    /// Finds the retained batch with exactly this epoch and sequence range (X01).
    pub fn find_duplicate(
        &self,
        producer_epoch: ProducerEpoch,
        first_sequence: i32,
        last_sequence: i32,
    ) -> Option<&BatchMetadata> {
        if producer_epoch != self.producer_epoch {
            return None;
        }
        self.batches.iter().find(|batch| {
            batch.first_sequence() == first_sequence && batch.last_sequence == last_sequence
        })
    }

    pub(super) fn adopt_epoch(&mut self, producer_epoch: ProducerEpoch) {
        if producer_epoch != self.producer_epoch {
            self.batches.clear();
            self.producer_epoch = producer_epoch;
        }
    }

    pub(super) fn remember(&mut self, batch: BatchMetadata) {
        if self.batches.len() == REMEMBERED_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }
}
