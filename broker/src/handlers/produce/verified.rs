//! The first batch of a transaction in a partition waits for the transaction's coordinator (KIP-890): up to
//! version 11 it says whether the producer has added the partition, from 12 on it adds it.
//!
//! Errors are told as producers of the version know them: while the coordinator cannot be asked it is
//! NOT_ENOUGH_REPLICAS, which all of them try again.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::transactions::{ProducerIdAndEpoch, TxnPartition};
use protocol::ErrorCode;
use replication::bugs::{self, Bug};

use super::{Place, Write};
use crate::core::partition::PendingVerification;
use crate::core::replica_manager::{ProduceEntry, ProduceOutcome};
use crate::core::{Broker, Responder};

/// The first version that adds partitions to the transaction by itself.
pub(super) const FIRST_ADDING_VERSION: i16 = 12;
/// The first version that knows TRANSACTION_ABORTABLE.
const FIRST_ABORTABLE_VERSION: i16 = 11;

pub(super) fn append(
    core: &Arc<Broker>,
    id: &str,
    write: Write,
    (places, mut entries): (Vec<Place>, Vec<ProduceEntry>),
    unverified: Vec<Option<PendingVerification>>,
    reply: Responder,
) {
    let mut asked = Vec::new();
    let mut producer = None;
    for (entry, needed) in entries.iter_mut().zip(&unverified) {
        let Some(needed) = needed else { continue };
        // A request is one producer's; a batch of another stays without a guard and is refused.
        if *producer.get_or_insert(needed.producer) == needed.producer {
            entry.guard = Some(needed.guard);
            asked.push((needed.partition.topic.to_string(), needed.partition.partition));
        } else {
            core.replicas.complete_verification(entry, needed, ErrorCode::InvalidTxnState);
        }
    }
    let Some((producer_id, epoch)) = producer else {
        return super::append(core, write, places, entries, reply);
    };
    let add = write.version >= FIRST_ADDING_VERSION;
    if !add && bugs::is_on(Bug::TransactionBegunUnasked) {
        return super::append(core, write, places, entries, reply);
    }
    let then = core.clone();
    let on_verdicts = Box::new(move |verdicts: BTreeMap<TxnPartition, ErrorCode>| {
        for (entry, needed) in entries.iter().zip(&unverified) {
            if let (Some(needed), Some(_)) = (needed, entry.guard) {
                let key = (entry.partition.topic.to_string(), entry.partition.partition);
                let verdict = verdict_on(&verdicts, &key);
                then.replicas.complete_verification(entry, needed, verdict);
            }
        }
        let (places, entries) = judge(write.version, &verdicts, places, entries);
        super::append(&then, write, places, entries, reply);
    });
    let producer = ProducerIdAndEpoch { id: producer_id, epoch };
    core.transactions.verify_partitions(id, producer, asked, add, on_verdicts);
}

/// What was not answered was not agreed to.
fn verdict_on(verdicts: &BTreeMap<TxnPartition, ErrorCode>, at: &TxnPartition) -> ErrorCode {
    verdicts.get(at).copied().unwrap_or(ErrorCode::UnknownServerError)
}

/// Takes out what the coordinator refused.
fn judge(
    version: i16,
    verdicts: &BTreeMap<TxnPartition, ErrorCode>,
    mut places: Vec<Place>,
    entries: Vec<ProduceEntry>,
) -> (Vec<Place>, Vec<ProduceEntry>) {
    let mut admitted = Vec::with_capacity(entries.len());
    let open = places.iter_mut().filter(|place| place.refused.is_none());
    for (place, entry) in open.zip(entries) {
        let verdict = match entry.guard {
            None => ErrorCode::None,
            Some(_) => verdict_on(verdicts, &(place.topic.to_string(), place.partition)),
        };
        match verdict {
            ErrorCode::None => admitted.push(entry),
            error => {
                let message = format!("the transaction's coordinator says {}", error.kafka_name());
                let error = as_told(version, error);
                place.refused = Some(ProduceOutcome::refused(error, Some(message)));
            }
        }
    }
    (places, admitted)
}

fn as_told(version: i16, error: ErrorCode) -> ErrorCode {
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
