//! Idempotent and transactional producers, for `produce`, `commit` and `abort`. A transaction adds
//! its partitions explicitly, as before KIP-890.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::records::ProducerStamp;
use protocol::{ProducerEpoch, ProducerId, RequestBody, ResponseBody};
use testkit_client::transactions::{
    CoordinatorError, call_transaction_coordinator, transaction_error,
};
use testkit_client::{add_partitions_to_txn_request, end_txn_request, init_producer_id_request};

use super::state::{Observed, RETRY_BACKOFF, timed_out};
use super::{Run, outcome};
use crate::Outcome;
use crate::action::Produce;
use crate::error::{Error, Result};
use crate::text::quote;

/// The last Produce version in which the producer adds a partition to its transaction explicitly.
pub(super) const TRANSACTIONAL_PRODUCE_VERSION: i16 = 11;
/// Kafka's default `transaction.max.timeout.ms`, so that a transaction stays open until a step ends
/// it.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;

/// The state of one producer.
#[derive(Clone, Debug, Default)]
pub(super) struct Producer {
    /// The producer id and epoch.
    identity: (i64, i16),
    /// The next sequence number in each partition.
    sequences: BTreeMap<(String, i32), i32>,
    /// The partitions of the open transaction.
    added: BTreeSet<(String, i32)>,
}

impl Producer {
    /// Reserves a batch's sequence numbers.
    fn stamp(&mut self, batch: &Produce) -> ProducerStamp {
        let next = self.sequences.entry((batch.topic.clone(), batch.partition)).or_default();
        let base_sequence = batch.sequence.unwrap_or(*next);
        *next = base_sequence.wrapping_add(batch.record_count() as i32) & i32::MAX;
        let epoch = ProducerEpoch(batch.producer_epoch.unwrap_or(self.identity.1));
        ProducerStamp { id: ProducerId(self.identity.0), epoch, base_sequence }
    }
}

impl Run<'_> {
    /// Adds the partition to the transaction `id`, starting one if necessary, and reserves the
    /// batch's sequence numbers.
    pub(super) fn join_transaction(&mut self, id: &str, batch: &Produce) -> Result<ProducerStamp> {
        let known = self.engine.injected().producers.get(id).cloned();
        let mut producer = match known {
            Some(producer) => producer,
            None => self.init_producer(id)?,
        };
        let partition = (batch.topic.clone(), batch.partition);
        if producer.added.insert(partition) {
            let request = add_partitions_to_txn_request(
                id,
                producer.identity,
                &batch.topic,
                &[batch.partition],
            );
            self.call_coordinator(id, 3, &request.into())?;
        }
        let stamp = producer.stamp(batch);
        self.engine.injected().producers.insert(id.to_owned(), producer);
        Ok(stamp)
    }

    /// Reserves the sequence numbers of the idempotent producer `name`.
    pub(super) fn stamp_idempotent(
        &mut self,
        name: &str,
        batch: &Produce,
    ) -> Result<ProducerStamp> {
        let known = self.engine.injected().idempotent.get(name).cloned();
        let mut producer = match known {
            Some(producer) => producer,
            // A newly started broker may not have a block of ids yet.
            None => self.wait_until("a producer id", self.driver.timeout(), |run| {
                let response = run.call_any(None, 4, init_producer_id_request(None).into())?;
                Ok(response.and_then(|body| match body {
                    ResponseBody::InitProducerId(it) if it.error_code == 0 => {
                        let identity = (it.producer_id, it.producer_epoch);
                        Ok(Producer { identity, ..Producer::default() })
                    }
                    other => Err(transaction_error(&other).to_string()),
                }))
            })?,
        };
        let stamp = producer.stamp(batch);
        self.engine.injected().idempotent.insert(name.to_owned(), producer);
        Ok(stamp)
    }

    fn init_producer(&mut self, id: &str) -> Result<Producer> {
        let request = InitProducerIdRequest {
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..init_producer_id_request(Some(id))
        };
        let response = self.call_coordinator(id, 4, &request.into())?;
        let response = InitProducerIdResponse::try_from(response).map_err(anyhow::Error::from)?;
        let identity = (response.producer_id, response.producer_epoch);
        Ok(Producer { identity, ..Producer::default() })
    }

    /// Returns once the coordinator has decided. It writes the markers afterwards.
    pub(super) fn end_transaction(&mut self, id: &str, commits: bool) -> Result<Outcome> {
        // After an abort or a failure, the next transaction starts with a new epoch, because a
        // rejected batch leaves a gap in the sequence numbers.
        let open = self.engine.injected().producers.remove(id).filter(|it| !it.added.is_empty());
        let Some(mut producer) = open else {
            let id = quote(id);
            let message = format!("{id} has no open transaction; produce with `transaction: {id}`");
            return Err(Error::wrong_state(message).at("transaction"));
        };
        let request = end_txn_request(id, producer.identity, commits).into();
        self.observer.on_request(self.driver.now(), &request);
        let response = self.call_coordinator(id, 4, &request);
        let observed = response.clone().map_err(anyhow::Error::from);
        self.observer.on_response(self.driver.now(), &observed);
        self.engine.injected().uncommitted.retain_mut(|written| {
            let has_ended = written.transaction.take_if(|open| open.as_str() == id).is_some();
            !(has_ended && commits && response.is_ok())
        });
        response?;
        if commits {
            producer.added.clear();
            self.engine.injected().producers.insert(id.to_owned(), producer);
        }
        Ok(outcome(format!("{} {}", if commits { "committed" } else { "aborted" }, quote(id))))
    }

    /// Retries a request to the transaction coordinator until it succeeds or is rejected for good.
    fn call_coordinator(
        &mut self,
        id: &str,
        version: i16,
        request: &RequestBody,
    ) -> Result<ResponseBody> {
        let (start, timeout) = (self.driver.running_time(), self.driver.timeout());
        loop {
            let state = match self.try_coordinator(id, version, request)? {
                Ok(response) => return Ok(response),
                Err(state) => state,
            };
            if self.driver.running_time().saturating_sub(start) >= timeout {
                return Err(timed_out(timeout, "the transaction coordinator", &state));
            }
            self.driver.sleep(RETRY_BACKOFF)?;
        }
    }

    fn try_coordinator(
        &mut self,
        id: &str,
        version: i16,
        request: &RequestBody,
    ) -> Result<Observed<ResponseBody>> {
        let Some(&broker) = self.reachable_brokers()?.first() else {
            return Ok(Err("no broker is running and live".to_owned()));
        };
        let call = |node, version, body| self.call(node, version, body);
        match call_transaction_coordinator(broker, id, (version, request), call) {
            Ok(response) => Ok(Ok(response)),
            Err(CoordinatorError::Unavailable(state)) => Ok(Err(state)),
            Err(CoordinatorError::Rejected(error)) => {
                let (api, id) = (request.api_key(), quote(id));
                Err(Error::wrong_state(format!("{api:?} for transaction {id} failed: {error}")))
            }
        }
    }
}
