//! Transaction verification guards (KIP-890).
//!
//! Before appending a transaction's first batch, the leader takes a guard and checks with the
//! coordinator. A marker invalidates the guard, so a verification cannot outlive its transaction.

use std::collections::BTreeMap;

use protocol::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, TopicPartition};
use replication::bugs::{self, HistoricalBug};
use replication::producer_state::sequence::NO_SEQUENCE;

use super::{Partition, Replica};

/// Valid for one producer epoch and one leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Guard {
    producer_epoch: ProducerEpoch,
    leader_epoch: LeaderEpoch,
    number: u64,
    /// Verification requests in flight.
    in_flight: u32,
    /// Whether any of those requests succeeded.
    is_verified: bool,
    /// The lowest sequence submitted for verification. No later batch may be appended before it.
    lowest_sequence: i32,
    /// Whether the producer bumps its epoch after every transaction.
    raises_epoch: bool,
}

/// A sentinel that matches no guard.
const NO_GUARD: u64 = 0;

/// Maximum number of guards that are neither verified nor awaiting a response.
const MAX_IDLE_GUARDS: usize = 1000;

/// The verification guards of one partition, by producer.
///
/// A verified guard is kept, because the coordinator knows the transaction and will send a marker.
/// A rejected guard is removed. After a retriable error the guard is kept for the retry, but only
/// the newest such guards are retained, since clients can invent producer ids.
#[derive(Debug, Default)]
pub struct VerificationGuards {
    next: u64,
    by_producer: BTreeMap<ProducerId, Guard>,
    /// Evictable guards, by guard number.
    evictable: BTreeMap<u64, ProducerId>,
}

impl VerificationGuards {
    /// Returns the producer's guard, which concurrent verifications share. An epoch older than that
    /// of an active guard gets `NO_GUARD`, so that a fenced producer cannot displace its successor.
    fn take(&mut self, request: &VerificationRequest, leader_epoch: LeaderEpoch) -> u64 {
        let (id, producer_epoch) = request.producer;
        let active = self.by_producer.get_mut(&id);
        if let Some(guard) = active.filter(|guard| guard.leader_epoch == leader_epoch) {
            if guard.producer_epoch == producer_epoch {
                guard.in_flight += 1;
                self.evictable.remove(&guard.number);
                guard.lowest_sequence = guard.lowest_sequence.min(request.sequence);
                return guard.number;
            }
            if guard.producer_epoch > producer_epoch && (guard.in_flight > 0 || guard.is_verified) {
                return NO_GUARD;
            }
        }
        self.forget(id);
        self.next += 1;
        let guard = Guard {
            producer_epoch,
            leader_epoch,
            number: self.next,
            in_flight: 1,
            is_verified: false,
            lowest_sequence: request.sequence,
            raises_epoch: request.raises_epoch,
        };
        self.by_producer.insert(id, guard);
        self.next
    }

    /// Records the transaction coordinator's verification result.
    fn complete(&mut self, id: ProducerId, number: u64, result: ErrorCode) {
        let found = self.by_producer.get_mut(&id).filter(|guard| guard.number == number);
        let Some(guard) = found else { return };
        guard.in_flight = guard.in_flight.saturating_sub(1);
        guard.is_verified |= result == ErrorCode::None;
        if guard.in_flight > 0 || guard.is_verified {
            return;
        }
        if !result.is_retriable() {
            return self.forget(id);
        }
        self.evictable.insert(number, id);
        if self.evictable.len() > MAX_IDLE_GUARDS
            && let Some((_, oldest)) = self.evictable.pop_first()
        {
            self.by_producer.remove(&oldest);
        }
    }

    /// Removes the guard of the transaction that a marker ends. If the marker bumped the epoch, a
    /// guard in that epoch belongs to the next transaction and is kept.
    fn end(&mut self, ending: TransactionEnd) {
        let (id, epoch) = ending.producer;
        let is_later = self.by_producer.get(&id).is_some_and(|guard| {
            let is_next = ending.raises_epoch && guard.raises_epoch;
            guard.producer_epoch > epoch || (is_next && guard.producer_epoch == epoch)
        });
        if !is_later {
            self.forget(id);
        }
    }

    /// The number of guards.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_producer.len()
    }

    /// Removes a producer's guard, once its transaction has started here or cannot start.
    pub(crate) fn forget(&mut self, id: ProducerId) {
        if let Some(guard) = self.by_producer.remove(&id) {
            self.evictable.remove(&guard.number);
        }
    }
}

/// A batch that would begin a transaction in its partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationRequest {
    /// The producer id and epoch.
    pub producer: (ProducerId, ProducerEpoch),
    /// The batch's base sequence.
    pub sequence: i32,
    /// Whether the producer bumps its epoch after every transaction (transaction version 2).
    pub raises_epoch: bool,
}

/// A batch that is awaiting verification by the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingVerification {
    /// The target partition.
    pub partition: TopicPartition,
    /// The producer id and epoch.
    pub producer: (ProducerId, ProducerEpoch),
    /// The guard to present when appending.
    pub guard: u64,
}

/// Identifies the transaction that a marker ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionEnd {
    /// The producer id and the marker's epoch.
    pub producer: (ProducerId, ProducerEpoch),
    /// Whether the epoch was bumped for this marker (transaction version 2).
    pub raises_epoch: bool,
}

impl Replica {
    /// Whether the producer has a transaction open here in this epoch.
    fn has_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.log.producers().entry(id).is_some_and(|entry| {
            entry.current_transaction_first_offset.is_some() && entry.producer_epoch == epoch
        })
    }

    /// Checks that a transactional batch may be appended.
    ///
    /// # Errors
    /// `INVALID_TXN_STATE` if it would start an unverified transaction.
    /// `OUT_OF_ORDER_SEQUENCE_NUMBER` if it is not the producer's first batch of the transaction.
    pub(crate) fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        sequence: Option<i32>,
        guard: Option<u64>,
    ) -> Result<(), ErrorCode> {
        let (id, epoch) = producer;
        // The historical bug skips verification, as Kafka did before KIP-890.
        if self.has_transaction(id, epoch) || bugs::is_active(HistoricalBug::UnverifiedTransaction)
        {
            return Ok(());
        }
        let at = (epoch, self.state.leader_epoch());
        let active = self.guards.by_producer.get(&id).filter(|active| {
            Some(active.number) == guard && (active.producer_epoch, active.leader_epoch) == at
        });
        let active = active.ok_or(ErrorCode::InvalidTxnState)?;
        let Some(sequence) = sequence else { return Ok(()) };
        let known = self.log.producers().entry(id);
        let is_known = known.is_some_and(|entry| entry.last_sequence() != NO_SEQUENCE);
        let is_late = sequence > active.lowest_sequence;
        if is_late || (active.raises_epoch && sequence != 0 && !is_known) {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        Ok(())
    }

    /// Invalidates the transaction's verification before its marker is appended.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` if this is a late marker from the transaction before the open one.
    pub(crate) fn begin_marker(&mut self, ending: TransactionEnd) -> Result<(), ErrorCode> {
        let (id, epoch) = ending.producer;
        if ending.raises_epoch {
            let checked = self.log.producers().check_epoch_bump_marker(id, epoch);
            checked.map_err(|error| ErrorCode::from_code(error.code()))?;
        }
        self.guards.end(ending);
        Ok(())
    }
}

impl Partition {
    /// Takes a guard for a transactional batch. Returns `None` if the transaction is already open
    /// here or this broker is not the leader. Pass the coordinator's result to
    /// [`Partition::complete_verification`].
    pub fn begin_verification(&self, request: &VerificationRequest) -> Option<PendingVerification> {
        let (id, epoch) = request.producer;
        let mut locked = self.lock();
        let replica = locked.untracked();
        if !replica.state.is_leader() || replica.has_transaction(id, epoch) {
            return None;
        }
        let leader_epoch = replica.state.leader_epoch();
        let guard = replica.guards.take(request, leader_epoch);
        let partition = self.id().topic_partition.clone();
        Some(PendingVerification { partition, producer: request.producer, guard })
    }

    /// Records the transaction coordinator's verification result.
    pub fn complete_verification(&self, producer: ProducerId, guard: u64, result: ErrorCode) {
        self.lock().untracked().guards.complete(producer, guard, result);
    }

    /// Invalidates the transaction's verification before its marker is appended.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` if this is a late marker from the transaction before the open one.
    pub fn begin_marker(&self, ending: TransactionEnd) -> Result<(), ErrorCode> {
        self.lock().untracked().begin_marker(ending)
    }

    /// Checks that the verification of a transactional offset commit is still valid.
    ///
    /// # Errors
    /// `INVALID_TXN_STATE` if it is not.
    pub fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<u64>,
    ) -> Result<(), ErrorCode> {
        self.lock().untracked().check_verified(producer, None, guard)
    }
}
