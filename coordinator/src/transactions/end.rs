//! EndTxn handling.
//!
//! Through version 4 the epoch is unchanged, and retries are recognized by the transaction state.
//! From version 5 (transaction version 2, KIP-890) ending a transaction bumps the epoch, so that
//! delayed requests cannot leak into the next transaction. The response carries the new epoch, and
//! retries are recognized by the old one. Aborting without an open transaction is then valid and
//! only bumps the epoch.

use protocol::{ErrorCode, ProducerEpoch, ProducerId};
use replication::time::Now;

use super::transaction::{Transaction, TransactionState, next_epoch};
use super::{
    Entry, PendingProducerId, ProducerIdAndEpoch, TransactionShard, TxnRequest, TxnResponse,
    TxnShardOutput,
};
use crate::shard::Token;

/// The result of validating an EndTxn request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EndAction {
    /// Write PrepareCommit or PrepareAbort.
    Prepare,
    /// The request is a retry: repeat the response.
    Repeated,
    Reject(ErrorCode),
}

impl TransactionShard {
    pub(super) fn end(
        &mut self,
        token: Token,
        id: &str,
        request: TxnRequest,
        allocated: Option<ProducerId>,
        now: Now,
        output: &mut TxnShardOutput,
    ) {
        let TxnRequest::End { producer, commit, raises_epoch } = request else { return };
        let action = match self.entries.get(id) {
            _ if id.is_empty() => EndAction::Reject(ErrorCode::InvalidRequest),
            None => EndAction::Reject(ErrorCode::InvalidProducerIdMapping),
            Some(entry) if raises_epoch => validate_end_v2(entry, producer, commit),
            Some(entry) => validate_end(entry, producer, commit),
        };
        let Some(current) = self.entries.get(id).map(|entry| &entry.current) else {
            let error = if let EndAction::Reject(error) = action { error } else { return };
            return output.responses.push((token, TxnResponse::producer(error)));
        };
        match action {
            EndAction::Reject(error) => {
                output.responses.push((token, TxnResponse::producer(error)))
            }
            EndAction::Repeated => output.responses.push((token, response_for(current))),
            EndAction::Prepare
                if raises_epoch && current.is_epoch_exhausted() && allocated.is_none() =>
            {
                output.id_requests.push(PendingProducerId { token, id: id.to_owned(), request });
            }
            EndAction::Prepare => {
                let next_id = match allocated {
                    Some(allocated) if current.is_epoch_exhausted() => allocated,
                    _ => ProducerId::NONE,
                };
                let next = current.prepared(commit, raises_epoch, next_id, now.wall_clock_ms);
                let response = response_for(&next.completed(now.wall_clock_ms));
                self.write(id, next, Some((token, response)), output);
            }
        }
    }
}

/// A success response with the producer id and epoch to use next.
fn response_for(transaction: &Transaction) -> TxnResponse {
    let producer =
        ProducerIdAndEpoch { id: transaction.producer_id, epoch: transaction.producer_epoch };
    TxnResponse::Producer { error: ErrorCode::None, producer }
}

fn validate_end(entry: &Entry, producer: ProducerIdAndEpoch, commit: bool) -> EndAction {
    let current = &entry.current;
    if current.producer_id != producer.id {
        return EndAction::Reject(ErrorCode::InvalidProducerIdMapping);
    }
    if current.producer_epoch != producer.epoch {
        return EndAction::Reject(ErrorCode::ProducerFenced);
    }
    if entry.is_writing {
        return EndAction::Reject(ErrorCode::ConcurrentTransactions);
    }
    match (current.state, commit) {
        (TransactionState::Ongoing, _) => EndAction::Prepare,
        (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) => {
            EndAction::Repeated
        }
        (TransactionState::PrepareCommit, true) | (TransactionState::PrepareAbort, false) => {
            EndAction::Reject(ErrorCode::ConcurrentTransactions)
        }
        _ => EndAction::Reject(ErrorCode::InvalidTxnState),
    }
}

fn validate_end_v2(entry: &Entry, producer: ProducerIdAndEpoch, commit: bool) -> EndAction {
    let current = &entry.current;
    // Checked first, because the producer may use its new id and epoch before they take effect.
    if entry.is_busy() {
        return EndAction::Reject(ErrorCode::ConcurrentTransactions);
    }
    // Detect a retry after a lost response. If the last EndTxn did not bump the epoch, another
    // InitProducerId did, and the previous epoch is fenced.
    let repeated_with_new_id = current.raises_epoch
        && current.previous_producer_id == producer.id
        && Transaction::is_last_epoch(producer.epoch)
        && current.producer_epoch == ProducerEpoch(0);
    let repeated_with_epoch = current.raises_epoch
        && current.producer_epoch != producer.epoch
        && current.producer_epoch == next_epoch(producer.epoch);
    let is_complete =
        matches!(current.state, TransactionState::CompleteCommit | TransactionState::CompleteAbort);
    let is_repeated = is_complete && (repeated_with_new_id || repeated_with_epoch);
    if current.producer_id != producer.id && !repeated_with_new_id {
        return EndAction::Reject(ErrorCode::InvalidProducerIdMapping);
    }
    if current.producer_epoch != producer.epoch && !is_repeated {
        return EndAction::Reject(ErrorCode::ProducerFenced);
    }
    match (current.state, commit) {
        (TransactionState::Ongoing, _) => EndAction::Prepare,
        (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false)
            if is_repeated =>
        {
            EndAction::Repeated
        }
        (_, false) if !is_repeated => EndAction::Prepare,
        _ => EndAction::Reject(ErrorCode::InvalidTxnState),
    }
}
