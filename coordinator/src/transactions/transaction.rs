//! The state of one transactional id and its transitions.
//!
//! A transition returns the next state, which takes effect when its record is committed. Memory is
//! therefore never ahead of what a later leader would load.
//!
//! | From | To | Trigger |
//! |---|---|---|
//! | Empty, CompleteCommit, CompleteAbort | Empty | InitProducerId |
//! | Empty, CompleteCommit, CompleteAbort, Ongoing | Ongoing | AddPartitionsToTxn |
//! | Ongoing | PrepareCommit, PrepareAbort | EndTxn, timeout, another producer's InitProducerId |
//! | Empty, CompleteCommit, CompleteAbort | PrepareAbort | Abort that only bumps the epoch (KIP-890) |
//! | PrepareCommit | CompleteCommit | Last marker written |
//! | PrepareAbort | CompleteAbort | Last marker written |
//!
//! Kafka never persists its Dead and PrepareEpochFence states. They correspond to an in-flight
//! tombstone and an in-flight PrepareAbort here.

use std::collections::BTreeSet;

use protocol::{ProducerEpoch, ProducerId};

/// A topic's name and a partition's index.
pub type TxnPartition = (String, i32);

/// The highest epoch granted to a producer. `i16::MAX` is reserved for fencing.
const LAST_EPOCH_FOR_USE: i16 = i16::MAX - 1;

/// The lifecycle state of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransactionState {
    /// The producer is initialized and has not started a transaction.
    Empty,
    /// Partitions were added.
    Ongoing,
    /// The commit is final and its markers are being written.
    PrepareCommit,
    /// The abort is final and its markers are being written.
    PrepareAbort,
    /// All commit markers are written.
    CompleteCommit,
    /// All abort markers are written.
    CompleteAbort,
}

impl TransactionState {
    /// Every state.
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// The state's name in Kafka's APIs.
    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// The state id stored in records.
    pub(crate) fn to_i8(self) -> i8 {
        match self {
            TransactionState::Empty => 0,
            TransactionState::Ongoing => 1,
            TransactionState::PrepareCommit => 2,
            TransactionState::PrepareAbort => 3,
            TransactionState::CompleteCommit => 4,
            TransactionState::CompleteAbort => 5,
        }
    }

    /// Parses a stored state id.
    pub(crate) fn from_i8(number: i8) -> Option<TransactionState> {
        TransactionState::ALL.into_iter().find(|state| state.to_i8() == number)
    }

    /// Whether the outcome is decided but the transaction is not yet complete.
    pub fn is_prepared(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }
}

/// The metadata of one transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer id before the last epoch exhaustion.
    pub previous_producer_id: ProducerId,
    /// The producer id to rotate to when the prepared transaction completes.
    pub next_producer_id: ProducerId,
    /// The producer epoch, or -1 until the first InitProducerId completes.
    pub producer_epoch: ProducerEpoch,
    /// The previous epoch, for recognizing retries. Not persisted.
    pub last_producer_epoch: ProducerEpoch,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The transaction state.
    pub state: TransactionState,
    /// The partitions that markers must be written to.
    pub partitions: BTreeSet<TxnPartition>,
    /// The transaction's start as Unix time, or -1 if there is none.
    pub start_ms: i64,
    /// The Unix time of the last state change.
    pub last_update_ms: i64,
    /// Whether the epoch is bumped after every transaction (transaction version 2, KIP-890).
    pub raises_epoch: bool,
}

impl Transaction {
    /// The initial state, before the first record.
    pub(crate) fn new(producer_id: ProducerId, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer_id,
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            last_producer_epoch: ProducerEpoch::NONE,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            start_ms: -1,
            last_update_ms: now_ms,
            raises_epoch: false,
        }
    }

    /// Whether another bump would reach the epoch reserved for fencing.
    pub(crate) fn is_epoch_exhausted(&self) -> bool {
        self.producer_epoch.get() >= LAST_EPOCH_FOR_USE
    }

    /// Whether EndTxn has returned `id` as the next producer id. It becomes usable when the
    /// transaction completes.
    pub(crate) fn is_next_producer_id(&self, id: ProducerId) -> bool {
        id != ProducerId::NONE && self.next_producer_id == id
    }

    /// Whether `epoch` is exhausted.
    pub(crate) fn is_last_epoch(epoch: ProducerEpoch) -> bool {
        epoch.get() >= LAST_EPOCH_FOR_USE
    }

    /// The state after InitProducerId, or a retry of it, grants `epoch`.
    pub(crate) fn with_epoch(
        &self,
        epoch: ProducerEpoch,
        last: ProducerEpoch,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Transaction {
        Transaction {
            producer_epoch: epoch,
            last_producer_epoch: last,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            start_ms: -1,
            last_update_ms: now_ms,
            ..self.clone()
        }
    }

    /// The state after rotating the producer id on epoch exhaustion.
    pub(crate) fn with_producer_id(
        &self,
        id: ProducerId,
        remember_epoch: bool,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Transaction {
        let last = if remember_epoch { self.producer_epoch } else { ProducerEpoch::NONE };
        Transaction {
            producer_id: id,
            previous_producer_id: self.producer_id,
            ..self.with_epoch(ProducerEpoch(0), last, timeout_ms, now_ms)
        }
    }

    /// The state after adding partitions, which starts a transaction if none is open.
    pub(crate) fn with_partitions(
        &self,
        partitions: &[TxnPartition],
        raises_epoch: bool,
        now_ms: i64,
    ) -> Transaction {
        let begins = self.state != TransactionState::Ongoing;
        let mut next = Transaction {
            state: TransactionState::Ongoing,
            start_ms: if begins { now_ms } else { self.start_ms },
            last_update_ms: now_ms,
            raises_epoch,
            ..self.clone()
        };
        next.partitions.extend(partitions.iter().cloned());
        next
    }

    /// The PrepareCommit or PrepareAbort state. Transaction version 2 bumps the epoch and, on
    /// exhaustion, schedules a rotation to `next_id`.
    pub(crate) fn prepared(
        &self,
        commit: bool,
        raises_epoch: bool,
        next_id: ProducerId,
        now_ms: i64,
    ) -> Transaction {
        let (epoch, last) = if raises_epoch {
            (next_epoch(self.producer_epoch), self.producer_epoch)
        } else {
            (self.producer_epoch, self.last_producer_epoch)
        };
        Transaction {
            state: match commit {
                true => TransactionState::PrepareCommit,
                false => TransactionState::PrepareAbort,
            },
            producer_epoch: epoch,
            last_producer_epoch: last,
            next_producer_id: next_id,
            start_ms: if self.partitions.is_empty() { now_ms } else { self.start_ms },
            last_update_ms: now_ms,
            raises_epoch,
            ..self.clone()
        }
    }

    /// The PrepareAbort state that fences the current producer. In transaction version 2 that
    /// producer can reinitialize unless another has done so first.
    pub(crate) fn fenced(&self, raises_epoch: bool, now_ms: i64) -> Transaction {
        let last = if raises_epoch { self.producer_epoch } else { ProducerEpoch::NONE };
        Transaction {
            producer_epoch: next_epoch(self.producer_epoch),
            last_producer_epoch: last,
            raises_epoch,
            ..self.prepared(false, false, ProducerId::NONE, now_ms)
        }
    }

    /// The state after all markers are written.
    pub(crate) fn completed(&self, now_ms: i64) -> Transaction {
        let rotates = self.next_producer_id != ProducerId::NONE;
        Transaction {
            state: match self.state {
                TransactionState::PrepareCommit => TransactionState::CompleteCommit,
                _ => TransactionState::CompleteAbort,
            },
            producer_id: if rotates { self.next_producer_id } else { self.producer_id },
            previous_producer_id: match rotates {
                true => self.producer_id,
                false => self.previous_producer_id,
            },
            producer_epoch: if rotates { ProducerEpoch(0) } else { self.producer_epoch },
            next_producer_id: ProducerId::NONE,
            partitions: BTreeSet::new(),
            last_update_ms: now_ms,
            ..self.clone()
        }
    }
}

/// Bumps an epoch, saturating at `i16::MAX`.
pub(crate) fn next_epoch(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch(epoch.get().saturating_add(1))
}
