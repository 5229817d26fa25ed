//! InitProducerId for transactional producers (KIP-98, KIP-360).
//!
//! Each initialization bumps the epoch, which fences older producers. An open transaction is
//! aborted first, and the client retries after `CONCURRENT_TRANSACTIONS`. A producer that supplies
//! its current id and epoch gets one bump: a retry gets the same response, and an older producer
//! gets `PRODUCER_FENCED`. Epoch exhaustion allocates a new producer id.

use protocol::{ErrorCode, ProducerEpoch, ProducerId};
use replication::time::Now;

use super::transaction::{Transaction, TransactionState, next_epoch};
use super::{
    Entry, PendingProducerId, ProducerIdAndEpoch, TransactionShard, TxnRequest, TxnResponse,
    TxnShardOutput,
};
use crate::shard::Token;

/// The result of validating an InitProducerId request.
enum Step {
    Reject(ErrorCode),
    NeedsId,
    Fence,
    Write(Transaction),
}

impl TransactionShard {
    /// Handles InitProducerId. `allocated` is an unused producer id, once the host has supplied
    /// one.
    pub(super) fn init(
        &mut self,
        token: Token,
        id: &str,
        request: TxnRequest,
        allocated: Option<ProducerId>,
        now: Now,
        output: &mut TxnShardOutput,
    ) {
        let TxnRequest::Init { expected, timeout_ms } = request else { return };
        if id.is_empty() {
            let response = TxnResponse::producer(ErrorCode::InvalidRequest);
            return output.responses.push((token, response));
        }
        if timeout_ms <= 0 || timeout_ms > self.config.max_timeout_ms {
            let response = TxnResponse::producer(ErrorCode::InvalidTransactionTimeout);
            return output.responses.push((token, response));
        }
        let now_ms = now.wall_clock_ms;
        if let (None, Some(allocated)) = (self.entries.get(id), allocated) {
            let fresh = Transaction::new(allocated, timeout_ms, now_ms);
            self.entries.insert(id.to_owned(), Entry::new(fresh));
        }
        let step = match self.entries.get(id) {
            None => Step::NeedsId,
            Some(entry) => step(entry, expected, timeout_ms, allocated, now_ms),
        };
        match step {
            Step::Reject(error) => output.responses.push((token, TxnResponse::producer(error))),
            Step::NeedsId => {
                let request = TxnRequest::Init { expected, timeout_ms };
                output.id_requests.push(PendingProducerId { token, id: id.to_owned(), request });
            }
            Step::Fence => {
                let Some(entry) = self.entries.get(id) else { return };
                let next = entry.current.fenced(self.bumps_epochs, now_ms);
                let response = TxnResponse::producer(ErrorCode::ConcurrentTransactions);
                self.write(id, next, Some((token, response)), output);
            }
            Step::Write(next) => {
                let producer =
                    ProducerIdAndEpoch { id: next.producer_id, epoch: next.producer_epoch };
                let response = TxnResponse::Producer { error: ErrorCode::None, producer };
                self.write(id, next, Some((token, response)), output);
            }
        }
    }
}

fn step(
    entry: &Entry,
    expected: Option<ProducerIdAndEpoch>,
    timeout_ms: i32,
    allocated: Option<ProducerId>,
    now_ms: i64,
) -> Step {
    let current = &entry.current;
    if entry.is_writing || expected.is_some_and(|expected| current.is_next_producer_id(expected.id))
    {
        return Step::Reject(ErrorCode::ConcurrentTransactions);
    }
    if expected.is_some_and(|expected| !may_continue(current, expected)) {
        return Step::Reject(ErrorCode::ProducerFenced);
    }
    match current.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            Step::Reject(ErrorCode::ConcurrentTransactions)
        }
        TransactionState::Ongoing => Step::Fence,
        TransactionState::Empty
        | TransactionState::CompleteCommit
        | TransactionState::CompleteAbort => {
            reinitialize(current, expected, timeout_ms, allocated, now_ms)
        }
    }
}

/// Whether `expected` is the current or previous producer of this transactional id.
fn may_continue(current: &Transaction, expected: ProducerIdAndEpoch) -> bool {
    current.producer_epoch == ProducerEpoch::NONE
        || expected.id == current.producer_id
        || (expected.id == current.previous_producer_id
            && Transaction::is_last_epoch(expected.epoch))
}

fn reinitialize(
    current: &Transaction,
    expected: Option<ProducerIdAndEpoch>,
    timeout_ms: i32,
    allocated: Option<ProducerId>,
    now_ms: i64,
) -> Step {
    let epoch = current.producer_epoch;
    if current.is_epoch_exhausted() && expected.is_none_or(|expected| expected.epoch == epoch) {
        return allocated.map_or(Step::NeedsId, |id| {
            Step::Write(current.with_producer_id(id, expected.is_some(), timeout_ms, now_ms))
        });
    }
    let bumped = next_epoch(epoch);
    let (epoch, last) = match expected {
        None => (bumped, ProducerEpoch::NONE),
        Some(_) if epoch == ProducerEpoch::NONE => (bumped, epoch),
        Some(expected) if expected.epoch == epoch => (bumped, epoch),
        // A retry after a lost response. The epoch reserved for fencing is never granted.
        Some(expected)
            if expected.epoch == current.last_producer_epoch && epoch.get() < i16::MAX =>
        {
            (epoch, current.last_producer_epoch)
        }
        Some(_) => return Step::Reject(ErrorCode::ProducerFenced),
    };
    Step::Write(current.with_epoch(epoch, last, timeout_ms, now_ms))
}
