//! Requests of transactional producers. With transaction version 1 the client adds partitions
//! itself. With version 2 (KIP-890) leaders add them, and every transaction bumps the producer
//! epoch.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::{InitProducerIdRequest, ProduceRequest};
use protocol::{ProducerEpoch, ProducerId, RequestBody, TopicPartition};
use testkit_client::{
    add_partitions_to_txn_request, end_txn_request, init_producer_id_request, produce_request,
};

const ADD_VERSION: i16 = 3;
const INIT_VERSION: i16 = 5;
/// How long the leader waits for replication.
const PRODUCE_TIMEOUT: Duration = Duration::from_millis(800);

/// The producer sending a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller<'a> {
    pub(super) id: &'a str,
    pub(super) producer: Option<(ProducerId, ProducerEpoch)>,
    pub(super) raises_epoch: bool,
}

impl Caller<'_> {
    fn id_and_epoch(self) -> (i64, i16) {
        self.producer.map_or((-1, -1), |(id, epoch)| (id.get(), epoch.get()))
    }
}

/// A request and its API version.
type Versioned = (i16, RequestBody);

pub(super) fn init(caller: Caller<'_>, timeout: Duration) -> Versioned {
    let (producer_id, producer_epoch) = caller.id_and_epoch();
    let request = InitProducerIdRequest {
        transaction_timeout_ms: timeout.as_millis() as i32,
        producer_id,
        producer_epoch,
        ..init_producer_id_request(Some(caller.id))
    };
    (INIT_VERSION, request.into())
}

pub(super) fn add(caller: Caller<'_>, partition: &TopicPartition) -> Versioned {
    let request = add_partitions_to_txn_request(
        caller.id,
        caller.id_and_epoch(),
        &partition.topic,
        &[partition.partition],
    );
    (ADD_VERSION, request.into())
}

pub(super) fn write(caller: Caller<'_>, partition: &TopicPartition, records: Bytes) -> Versioned {
    let (topic, index) = (&partition.topic, partition.partition);
    let request = ProduceRequest {
        transactional_id: Some(caller.id.to_owned()),
        ..produce_request(topic, index, -1, records, PRODUCE_TIMEOUT)
    };
    (if caller.raises_epoch { 12 } else { 11 }, request.into())
}

pub(super) fn end(caller: Caller<'_>, committed: bool) -> Versioned {
    let request = end_txn_request(caller.id, caller.id_and_epoch(), committed);
    (if caller.raises_epoch { 5 } else { 4 }, request.into())
}
