//! Transaction verification for Produce (KIP-890).
//!
//! A transaction's first batch in a partition waits for the coordinator. Up to v11 the coordinator
//! confirms that the producer added the partition; from v12 it adds the partition itself.
//!
//! From v12 a producer begins its next transaction as soon as EndTxn returns, usually before the
//! previous one's markers are written. The coordinator then returns `CONCURRENT_TRANSACTIONS`, and
//! the broker retries because its backoff is much shorter than a client's.
//!
//! Errors are mapped to codes that the request version supports. An unavailable coordinator becomes
//! `NOT_ENOUGH_REPLICAS`, which every producer retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::transactions::{ProducerIdAndEpoch, TxnPartition};
use protocol::ErrorCode;
use replication::bugs::{self, HistoricalBug};
use replication::time::Instant;

use super::{ProduceParams, Slot};
use crate::core::Broker;
use crate::core::coordinators::transactions::VerificationReply;
use crate::core::partition::PendingVerification;
use crate::core::replica_manager::{ProduceEntry, ProduceOutcome};
use crate::core::reply::Responder;
use crate::core::settings::broker_layers;

/// The first version that adds partitions to the transaction implicitly.
pub(super) const FIRST_ADDING_VERSION: i16 = 12;
/// The first version that supports `TRANSACTION_ABORTABLE`.
const FIRST_ABORTABLE_VERSION: i16 = 11;

pub(super) fn append(
    core: &Arc<Broker>,
    id: &str,
    params: ProduceParams,
    (slots, mut entries): (Vec<Slot>, Vec<ProduceEntry>),
    unverified: Vec<Option<PendingVerification>>,
    reply: Responder,
) {
    let mut partitions = Vec::new();
    let mut producer = None;
    for (entry, pending) in entries.iter_mut().zip(&unverified) {
        let Some(pending) = pending else { continue };
        // A request belongs to one producer. Other producers' batches get no guard and are
        // rejected.
        if *producer.get_or_insert(pending.producer) == pending.producer {
            entry.guard = Some(pending.guard);
            partitions.push((pending.partition.topic.to_string(), pending.partition.partition));
        } else {
            core.replicas.complete_verification(entry, pending, ErrorCode::InvalidTxnState);
        }
    }
    let Some((producer_id, epoch)) = producer else {
        return super::append(core, params, slots, entries, reply);
    };
    let add = params.version >= FIRST_ADDING_VERSION;
    if !add && bugs::is_active(HistoricalBug::UnverifiedTransaction) {
        return super::append(core, params, slots, entries, reply);
    }
    let broker = core.clone();
    let on_verified = Box::new(move |results: BTreeMap<TxnPartition, ErrorCode>| {
        for (entry, pending) in entries.iter().zip(&unverified) {
            if let (Some(pending), Some(_)) = (pending, entry.guard) {
                let key = (entry.partition.topic.to_string(), entry.partition.partition);
                let result = result_for(&results, &key);
                broker.replicas.complete_verification(entry, pending, result);
            }
        }
        let (slots, entries) = remove_rejected(params.version, &results, slots, entries);
        super::append(&broker, params, slots, entries, reply);
    });
    let producer = ProducerIdAndEpoch { id: producer_id, epoch };
    if add {
        let started = core.host.clock.now().monotonic;
        Addition { id: id.to_owned(), producer, partitions, started }.send(core, on_verified);
    } else {
        core.transactions.verify_partitions(id, producer, partitions, false, on_verified);
    }
}

/// A request to add partitions to a transaction, retried while the previous transaction completes.
struct Addition {
    id: String,
    producer: ProducerIdAndEpoch,
    partitions: Vec<TxnPartition>,
    started: Instant,
}

impl Addition {
    fn send(self, core: &Arc<Broker>, reply: VerificationReply) {
        let (id, producer, partitions) = (self.id.clone(), self.producer, self.partitions.clone());
        let broker = core.clone();
        let on_response = Box::new(move |results: BTreeMap<TxnPartition, ErrorCode>| {
            let is_busy = results.values().any(|error| *error == ErrorCode::ConcurrentTransactions);
            let Some(backoff) = is_busy.then(|| self.backoff(&broker)).flatten() else {
                return reply(results);
            };
            let core = broker.clone();
            broker.scheduler.after(backoff, move || self.send(&core, reply));
        });
        core.transactions.verify_partitions(&id, producer, partitions, true, on_response);
    }

    /// The delay before the next attempt, or `None` once the time for retries has run out.
    fn backoff(&self, core: &Broker) -> Option<Duration> {
        let metadata = core.metadata();
        let layers = broker_layers(&metadata.image, core.node, core.replicas.static_configs());
        let millis = |key| {
            let millis = layers.broker_value(key)?.as_i64()?;
            u64::try_from(millis).ok().map(Duration::from_millis)
        };
        let limit =
            millis("add.partitions.to.txn.retry.backoff.max.ms")?.min(core.config.request_timeout);
        let elapsed = core.host.clock.now().monotonic.since(self.started);
        millis("add.partitions.to.txn.retry.backoff.ms").filter(|_| elapsed < limit)
    }
}

/// A partition missing from the coordinator's response counts as failed.
fn result_for(results: &BTreeMap<TxnPartition, ErrorCode>, at: &TxnPartition) -> ErrorCode {
    results.get(at).copied().unwrap_or(ErrorCode::UnknownServerError)
}

/// Removes the entries that failed verification and records their errors.
fn remove_rejected(
    version: i16,
    results: &BTreeMap<TxnPartition, ErrorCode>,
    mut slots: Vec<Slot>,
    entries: Vec<ProduceEntry>,
) -> (Vec<Slot>, Vec<ProduceEntry>) {
    let mut admitted = Vec::with_capacity(entries.len());
    let open = slots.iter_mut().filter(|slot| slot.refused.is_none());
    for (slot, entry) in open.zip(entries) {
        let result = match entry.guard {
            None => ErrorCode::None,
            Some(_) => result_for(results, &(slot.topic.to_string(), slot.partition)),
        };
        match result {
            ErrorCode::None => admitted.push(entry),
            error => {
                let message =
                    format!("the transaction coordinator returned {}", error.kafka_name());
                let error = error_for_version(version, error);
                slot.refused = Some(ProduceOutcome::refused(error, Some(message)));
            }
        }
    }
    (slots, admitted)
}

fn error_for_version(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < FIRST_ABORTABLE_VERSION => {
            ErrorCode::InvalidTxnState
        }
        ErrorCode::ConcurrentTransactions if version < FIRST_ADDING_VERSION => {
            ErrorCode::NotEnoughReplicas
        }
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        other => other,
    }
}
