//! The requests of producers of transactions, in the versions of both kinds of them: those who add their partitions
//! themselves, and those who leave that to the leaders and raise their epoch with every transaction (KIP-890).

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
};
use protocol::{ProducerEpoch, ProducerId, RequestBody, TopicPartition};

use testkit_client::produce_request;

const ADD_VERSION: i16 = 3;
const INIT_VERSION: i16 = 5;
/// How long a leader may wait for its followers.
const PRODUCE_TIMEOUT: Duration = Duration::from_millis(800);

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker<'a> {
    pub(super) id: &'a str,
    pub(super) producer: Option<(ProducerId, ProducerEpoch)>,
    pub(super) raises_epoch: bool,
}

impl Asker<'_> {
    fn named(self) -> (i64, i16) {
        self.producer.map_or((-1, -1), |(id, epoch)| (id.get(), epoch.get()))
    }
}

/// A version and a request of it.
type Versioned = (i16, RequestBody);

pub(super) fn init(asker: Asker<'_>, timeout: Duration) -> Versioned {
    let (producer_id, producer_epoch) = asker.named();
    let request = InitProducerIdRequest {
        transactional_id: Some(asker.id.to_owned()),
        transaction_timeout_ms: timeout.as_millis() as i32,
        producer_id,
        producer_epoch,
        ..InitProducerIdRequest::default()
    };
    (INIT_VERSION, request.into())
}

pub(super) fn add(asker: Asker<'_>, partition: &TopicPartition) -> Versioned {
    let (producer_id, producer_epoch) = asker.named();
    let topic = AddPartitionsToTxnTopic {
        name: partition.topic.to_string(),
        partitions: vec![partition.partition],
        ..AddPartitionsToTxnTopic::default()
    };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: asker.id.to_owned(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![topic],
        ..AddPartitionsToTxnRequest::default()
    };
    (ADD_VERSION, request.into())
}

pub(super) fn write(asker: Asker<'_>, partition: &TopicPartition, records: Bytes) -> Versioned {
    let (topic, index) = (&partition.topic, partition.partition);
    let request = ProduceRequest {
        transactional_id: Some(asker.id.to_owned()),
        ..produce_request(topic, index, -1, records, PRODUCE_TIMEOUT)
    };
    (if asker.raises_epoch { 12 } else { 11 }, request.into())
}

pub(super) fn end(asker: Asker<'_>, committed: bool) -> Versioned {
    let (producer_id, producer_epoch) = asker.named();
    let request = EndTxnRequest {
        transactional_id: asker.id.to_owned(),
        producer_id,
        producer_epoch,
        committed,
        ..EndTxnRequest::default()
    };
    (if asker.raises_epoch { 5 } else { 4 }, request.into())
}
