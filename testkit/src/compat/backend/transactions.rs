//! Transactional produce and `read_committed` fetch requests (KIP-98). Producers add partitions
//! explicitly, as before KIP-890.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProduceRequest};
use protocol::records::{BatchBuilder, BatchViews, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId, RequestBody, ResponseBody, Uuid};

use super::requests::TIMESTAMP_MS;
use super::{Backend, CONSUMER, FetchParams, Node, PendingRequest, Process, one_fetch};
use crate::client::transactions::{CoordinatorError, call_transaction_coordinator};
use crate::client::{
    add_partitions_to_txn_request, end_txn_request, fetch_partition, init_producer_id_request,
    produce_request, read_records,
};
use crate::harness::as_text;

/// Maximum attempts while the coordinator is not ready.
const ATTEMPTS: usize = 200;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// `transaction.timeout.ms` of every producer: longer than any scenario.
const TRANSACTION_TIMEOUT_MS: i32 = 300_000;

/// The identity of a transactional producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionalProducer {
    /// Its `transactional.id`.
    pub id: String,
    /// The producer id assigned by the coordinator.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
}

/// The result of a `read_committed` fetch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommittedRead {
    /// The last stable offset.
    pub last_stable: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// Producer id and first offset of each aborted transaction in the response.
    pub aborted: Vec<(i64, i64)>,
    /// Offsets and values, excluding aborted records.
    pub records: Vec<(i64, String)>,
}

impl dyn Backend + '_ {
    /// Sends a request to the transaction coordinator, retrying on retriable errors.
    fn call_coordinator(
        &mut self,
        id: &str,
        version: i16,
        request: &RequestBody,
    ) -> Result<ResponseBody> {
        let mut last = String::new();
        for _ in 0..ATTEMPTS {
            let running = self.nodes().into_iter().find(|it| self.process(*it) == Process::Runs);
            let broker = running.context("no node is running")?;
            let call = |node, version, body: RequestBody| self.call(node, version, body);
            match call_transaction_coordinator(broker, id, (version, request), call) {
                Ok(response) => return Ok(response),
                Err(CoordinatorError::Unavailable(state)) => last = state,
                Err(CoordinatorError::Rejected(error)) => bail!("{:?}: {error}", request.api_key()),
            }
            self.pass(RETRY_BACKOFF)?;
        }
        bail!("{:?} for transactional id {id} failed after retries: {last}", request.api_key())
    }

    /// Initializes a producer, fencing any earlier one with this transactional id. Fails if no
    /// coordinator becomes available.
    pub fn init_transactions(&mut self, id: &str) -> Result<TransactionalProducer> {
        let request = InitProducerIdRequest {
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..init_producer_id_request(Some(id))
        };
        let response: InitProducerIdResponse =
            self.call_coordinator(id, 4, &request.into())?.try_into()?;
        let (producer_id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(TransactionalProducer { id: id.to_owned(), producer_id, epoch })
    }

    /// Adds the partition to the producer's transaction, starting one if necessary. Fails if the
    /// coordinator rejects it.
    pub fn join_transaction(
        &mut self,
        producer: &TransactionalProducer,
        topic: &str,
    ) -> Result<()> {
        let identity = (producer.producer_id, producer.epoch);
        let request = add_partitions_to_txn_request(&producer.id, identity, topic, &[0]);
        self.call_coordinator(&producer.id, 3, &request.into()).map(drop)
    }

    /// Commits or aborts the transaction; the markers may be written later. Fails if the
    /// coordinator rejects it.
    pub fn end_transaction(
        &mut self,
        producer: &TransactionalProducer,
        commit: bool,
    ) -> Result<()> {
        let request = end_txn_request(&producer.id, (producer.producer_id, producer.epoch), commit);
        self.call_coordinator(&producer.id, 4, &request.into()).map(drop)
    }

    /// Sends one transactional record without waiting for the response.
    pub fn send_in_transaction(
        &mut self,
        node: Node,
        topic: &str,
        producer: &TransactionalProducer,
        sequence: i32,
        value: &str,
    ) -> Result<PendingRequest> {
        self.send_record(node, topic, (None, Some(value)), Some((producer, sequence)))
    }

    /// Sends one key and value with `acks=all`, without waiting for the response. `within` is the
    /// producer and sequence number, if the record is transactional.
    pub fn send_record(
        &mut self,
        node: Node,
        topic: &str,
        (key, value): (Option<&str>, Option<&str>),
        within: Option<(&TransactionalProducer, i32)>,
    ) -> Result<PendingRequest> {
        let mut builder = BatchBuilder::new(Offset::ZERO);
        if let Some((producer, base_sequence)) = within {
            let (id, epoch) = (ProducerId(producer.producer_id), ProducerEpoch(producer.epoch));
            builder = builder.producer(ProducerStamp { id, epoch, base_sequence }).transactional();
        }
        builder.append(TIMESTAMP_MS, key.map(str::as_bytes), value.map(str::as_bytes), [])?;
        let request = ProduceRequest {
            transactional_id: within.map(|(producer, _)| producer.id.clone()),
            ..produce_request(topic, 0, -1, builder.build()?, Duration::from_secs(5))
        };
        // Version 11 is the last in which the producer adds the partition explicitly.
        self.send(node, 11, request.into())
    }

    /// Whether a broker's log still has the record or transaction marker at `offset`, which must have
    /// had a batch to itself.
    pub fn has_record(&mut self, node: Node, topic: &str, offset: i64) -> Result<bool> {
        let params = FetchParams { offset, ..CONSUMER };
        let request = one_fetch(topic, Uuid::ZERO, params, Duration::ZERO);
        let data = fetch_partition(self.request(node, params.version, request)?)?;
        ensure!(data.error_code == 0, "fetch failed: {}", ErrorCode::from_code(data.error_code));
        let bytes = data.records.unwrap_or_default().read()?;
        let first = BatchViews::new(&bytes).next().transpose()?;
        Ok(first.is_some_and(|batch| batch.base_offset().get() == offset && batch.count() > 0))
    }

    /// Fetches with `read_committed` isolation. Fails on an error response.
    pub fn read_committed(
        &mut self,
        node: Node,
        topic: &str,
        offset: i64,
    ) -> Result<CommittedRead> {
        let params = FetchParams { offset, ..CONSUMER };
        let mut request = one_fetch(topic, Uuid::ZERO, params, Duration::ZERO);
        request.isolation_level = 1;
        let response = self.request(node, params.version, request)?;
        let data = fetch_partition(response)?;
        let (records, _) = read_records(&data, offset)?;
        let reported = data.aborted_transactions.iter().flatten();
        let aborted = reported.map(|one| (one.producer_id, one.first_offset)).collect();
        Ok(CommittedRead {
            last_stable: data.last_stable_offset,
            high_watermark: data.high_watermark,
            aborted,
            records: as_text(records),
        })
    }
}
