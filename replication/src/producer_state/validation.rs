//! Epoch, sequence and transaction checks on a producer's batch, and the errors they return (X01).

use protocol::ErrorCode;
use protocol::types::{Offset, ProducerEpoch, ProducerId};

use super::sequence::{self, NO_SEQUENCE};
use super::{AppendCheck, EndTransactionMarker, ProducerBatch, ProducerStateEntry};

/// The reason a producer's batch is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProducerStateError {
    /// `OUT_OF_ORDER_SEQUENCE_NUMBER`: a gap, an old duplicate, or a new epoch that does not start
    /// at 0.
    #[error(
        "producer {producer_id} epoch {producer_epoch}: sequence {sequence} does not follow {last_sequence}"
    )]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        producer_epoch: ProducerEpoch,
        /// The batch's first sequence.
        sequence: i32,
        /// The last sequence known, -1 for none.
        last_sequence: i32,
    },
    /// `INVALID_PRODUCER_EPOCH`: the epoch is lower than the current one.
    #[error("producer {producer_id}: epoch {producer_epoch} is fenced by {current_epoch}")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        producer_epoch: ProducerEpoch,
        /// The current producer epoch.
        current_epoch: ProducerEpoch,
    },
    /// `INVALID_TXN_STATE`: a non-transactional batch from a producer with an open transaction.
    #[error(
        "producer {producer_id}: non-transactional batch in the transaction starting at {first_offset}"
    )]
    InvalidTransactionState {
        /// The producer.
        producer_id: ProducerId,
        /// The first offset of the open transaction.
        first_offset: Offset,
    },
    /// `TRANSACTION_COORDINATOR_FENCED`: a marker from a coordinator that has been replaced.
    #[error(
        "producer {producer_id}: coordinator epoch {coordinator_epoch} is fenced by {current_epoch}"
    )]
    TransactionCoordinatorFenced {
        /// The producer.
        producer_id: ProducerId,
        /// The marker's coordinator epoch.
        coordinator_epoch: i32,
        /// The current coordinator epoch.
        current_epoch: i32,
    },
}

impl ProducerStateError {
    /// The Kafka error code for the response.
    pub fn code(&self) -> i16 {
        match self {
            ProducerStateError::OutOfOrderSequence { .. } => {
                ErrorCode::OutOfOrderSequenceNumber.code()
            }
            ProducerStateError::InvalidProducerEpoch { .. } => {
                ErrorCode::InvalidProducerEpoch.code()
            }
            ProducerStateError::InvalidTransactionState { .. } => ErrorCode::InvalidTxnState.code(),
            ProducerStateError::TransactionCoordinatorFenced { .. } => {
                ErrorCode::TransactionCoordinatorFenced.code()
            }
        }
    }
}

pub(super) fn check_epoch(
    entry: &ProducerStateEntry,
    batch: &ProducerBatch,
) -> Result<(), ProducerStateError> {
    if batch.producer_epoch < entry.producer_epoch {
        return Err(ProducerStateError::InvalidProducerEpoch {
            producer_id: batch.producer_id,
            producer_epoch: batch.producer_epoch,
            current_epoch: entry.producer_epoch,
        });
    }
    Ok(())
}

pub(super) fn check_sequence(
    entry: &ProducerStateEntry,
    batch: &ProducerBatch,
    base_sequence: i32,
) -> Result<(), ProducerStateError> {
    let (last_sequence, in_order) = if batch.producer_epoch == entry.producer_epoch {
        let last = entry.last_sequence();
        (last, sequence::follows(last, base_sequence))
    } else {
        // A new epoch restarts at sequence 0. With no previous epoch, any sequence is accepted.
        let fresh = entry.producer_epoch == ProducerEpoch::NONE;
        (NO_SEQUENCE, fresh || base_sequence == 0)
    };
    if in_order {
        return Ok(());
    }
    Err(ProducerStateError::OutOfOrderSequence {
        producer_id: batch.producer_id,
        producer_epoch: batch.producer_epoch,
        sequence: base_sequence,
        last_sequence,
    })
}

pub(super) fn check_transaction(
    entry: &ProducerStateEntry,
    batch: &ProducerBatch,
    is_transactional: bool,
) -> Result<AppendCheck, ProducerStateError> {
    match entry.current_transaction_first_offset {
        Some(first_offset) if !is_transactional => {
            Err(ProducerStateError::InvalidTransactionState {
                producer_id: batch.producer_id,
                first_offset,
            })
        }
        _ => Ok(AppendCheck::Append),
    }
}

pub(super) fn check_coordinator(
    entry: &ProducerStateEntry,
    batch: &ProducerBatch,
    marker: &EndTransactionMarker,
) -> Result<AppendCheck, ProducerStateError> {
    if entry.coordinator_epoch > marker.coordinator_epoch {
        return Err(ProducerStateError::TransactionCoordinatorFenced {
            producer_id: batch.producer_id,
            coordinator_epoch: marker.coordinator_epoch,
            current_epoch: entry.coordinator_epoch,
        });
    }
    Ok(AppendCheck::Append)
}
