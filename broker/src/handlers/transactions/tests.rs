//! Tests for transactions with the coordinator and partition leaders on the same or different
//! brokers.

mod offsets;
mod retries;
mod verification;

use bytes::Bytes;
use protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AllocateProducerIdsResponse,
    DescribeTransactionsRequest, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    ListTransactionsRequest, ProduceRequest, WriteTxnMarkersRequest,
};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId, RequestBody, TopicPartition, Uuid};

use crate::core::internal_topics::TRANSACTION_TOPIC;
use crate::handlers::testing::{NOW_MS, TestBroker, log_end, produce, response_of, topic_id};

const TX: &str = "tx";

/// Broker 1 leads `t`; the coordinator's topic, of one partition, is led by `coordinator`.
fn broker(coordinator: i32) -> TestBroker {
    with_topics(TestBroker::new(), coordinator)
}

fn with_topics(broker: TestBroker, coordinator: i32) -> TestBroker {
    broker.add_topic(TRANSACTION_TOPIC, 1, &[(coordinator, &[coordinator])]);
    broker.add_topic("t", 2, &[(1, &[1]), (1, &[1]), (2, &[2])]);
    for _ in 0..3 {
        broker.core.on_tick();
    }
    // Discard the controller requests caused by the ticks.
    drop(broker.calls());
    broker
}

fn init() -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(TX.into()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    }
}

fn id_block() -> AllocateProducerIdsResponse {
    AllocateProducerIdsResponse {
        producer_id_start: 5000,
        producer_id_len: 1000,
        ..AllocateProducerIdsResponse::default()
    }
}

/// Initializes a producer with id 5000 and epoch 0.
fn start(broker: &TestBroker) {
    let inbox = broker.send(4, init());
    broker.one_call().respond(id_block());
    let response = response_of::<InitProducerIdRequest>(&inbox, 4);
    let result = (response.error_code, response.producer_id, response.producer_epoch);
    assert_eq!(result, (0, 5000, 0));
}

fn batch(epoch: i16, sequence: i32) -> Bytes {
    let stamp = ProducerStamp {
        id: ProducerId(5000),
        epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
    };
    let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
    builder.append(NOW_MS, None, Some(b"v"), []).unwrap();
    builder.build().unwrap()
}

fn write(version: i16, partition: i32, bytes: Bytes) -> ProduceRequest {
    let name = if version >= 13 { "" } else { "t" };
    let mut request = produce(-1, name, &[(partition, bytes)]);
    request.transactional_id = Some(TX.into());
    if version >= 13 {
        request.topic_data[0].topic_id = topic_id(2);
    }
    request
}

fn written(broker: &TestBroker, version: i16, partition: i32, bytes: Bytes) -> ErrorCode {
    let response = broker.call(version, write(version, partition, bytes));
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
}

fn add(broker: &TestBroker, partitions: &[i32]) -> Vec<i16> {
    let response = broker.call(
        3,
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: TX.into(),
            v3_and_below_producer_id: 5000,
            v3_and_below_producer_epoch: 0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: "t".into(),
                partitions: partitions.to_vec(),
                ..AddPartitionsToTxnTopic::default()
            }],
            ..AddPartitionsToTxnRequest::default()
        },
    );
    let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
    results.iter().map(|result| result.partition_error_code).collect()
}

fn end(broker: &TestBroker, version: i16, epoch: i16, committed: bool) -> EndTxnResponse {
    broker.call(
        version,
        EndTxnRequest {
            transactional_id: TX.into(),
            producer_id: 5000,
            producer_epoch: epoch,
            committed,
            ..EndTxnRequest::default()
        },
    )
}

fn state(broker: &TestBroker) -> String {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![TX.into()],
        ..DescribeTransactionsRequest::default()
    };
    broker.call(0, request).transaction_states.remove(0).transaction_state
}

fn open_transactions(broker: &TestBroker, partition: i32) -> usize {
    let name = TopicPartition::new("t", partition);
    let partition = broker.core.replicas.partition(&name, Uuid::ZERO).unwrap();
    let replica = partition.lock();
    replica.log.producers().ongoing_transactions().count()
}

#[test]
fn a_transaction_is_open_until_its_marker_is_written() {
    let broker = broker(1);
    start(&broker);
    assert_eq!(add(&broker, &[0, 1]), [0, 0]);
    assert_eq!(written(&broker, 9, 0, batch(0, 0)), ErrorCode::None);
    assert_eq!(written(&broker, 9, 0, batch(0, 1)), ErrorCode::None);
    assert_eq!((log_end(&broker, "t", 0), open_transactions(&broker, 0)), (2, 1));
    assert_eq!(end(&broker, 3, 0, true).error_code, 0);
    assert_eq!(state(&broker), "CompleteCommit");
    assert_eq!((log_end(&broker, "t", 0), open_transactions(&broker, 0)), (3, 0));
    assert_eq!(log_end(&broker, "t", 1), 1);
    let listed = broker.call(
        2,
        ListTransactionsRequest {
            state_filters: vec!["CompleteCommit".into(), "Nonsense".into(), "Dead".into()],
            duration_filter: -1,
            ..ListTransactionsRequest::default()
        },
    );
    assert_eq!(listed.unknown_state_filters, ["Nonsense"]);
    assert_eq!(listed.transaction_states[0].transactional_id, TX);
}

#[test]
fn unknown_partition_prevents_adding_any() {
    let broker = broker(1);
    start(&broker);
    assert_eq!(add(&broker, &[0, 7]), [55, 3]);
    assert_eq!(state(&broker), "Empty");
}

/// KIP-890.
#[test]
fn a_batch_of_a_partition_outside_the_transaction_is_not_written() {
    let broker = broker(1);
    start(&broker);
    for (version, error) in [(9, ErrorCode::InvalidTxnState), (11, ErrorCode::TransactionAbortable)]
    {
        assert_eq!(written(&broker, version, 0, batch(0, 0)), error);
    }
    assert_eq!(add(&broker, &[0]), [0]);
    assert_eq!(written(&broker, 9, 0, batch(0, 0)), ErrorCode::None);
    assert_eq!(end(&broker, 3, 0, false).error_code, 0);
    // A batch still in flight when the transaction ended must not start a new one.
    assert_eq!(written(&broker, 9, 0, batch(0, 1)), ErrorCode::InvalidTxnState);
    assert_eq!((log_end(&broker, "t", 0), open_transactions(&broker, 0)), (2, 0));
}

/// KIP-890.
#[test]
fn produce_v12_adds_partition_and_end_txn_bumps_epoch() {
    let broker = broker(1);
    start(&broker);
    assert_eq!(written(&broker, 12, 0, batch(0, 0)), ErrorCode::None);
    assert_eq!(written(&broker, 13, 1, batch(0, 0)), ErrorCode::None);
    assert_eq!(state(&broker), "Ongoing");
    let ended = end(&broker, 5, 0, true);
    assert_eq!((ended.error_code, ended.producer_id, ended.producer_epoch), (0, 5000, 1));
    assert_eq!(state(&broker), "CompleteCommit");
    assert_eq!(written(&broker, 12, 0, batch(0, 1)), ErrorCode::InvalidProducerEpoch);
    assert_eq!(written(&broker, 12, 0, batch(1, 0)), ErrorCode::None);
    assert_eq!(end(&broker, 5, 0, true).error_code, ErrorCode::ProducerFenced.code());
}

/// Approves the pending verification as the coordinator, broker 2.
fn approve(broker: &TestBroker, verify_only: bool) {
    respond_as_coordinator(broker, verify_only, ErrorCode::None);
}

fn respond_as_coordinator(broker: &TestBroker, verify_only: bool, error: ErrorCode) {
    let (peer, call) = broker.peer_calls().remove(0);
    assert_eq!((peer.get(), call.version), (2, 5));
    let RequestBody::AddPartitionsToTxn(request) = &call.request else {
        panic!("{:?}", call.request)
    };
    let AddPartitionsToTxnTransaction { producer_id, verify_only: only, .. } =
        &request.transactions[0];
    assert_eq!((*producer_id, *only), (5000, verify_only));
    call.respond(AddPartitionsToTxnResponse {
        results_by_transaction: vec![AddPartitionsToTxnResult {
            transactional_id: TX.into(),
            topic_results: vec![AddPartitionsToTxnTopicResult {
                name: "t".into(),
                results_by_partition: vec![AddPartitionsToTxnPartitionResult {
                    partition_error_code: error.code(),
                    ..AddPartitionsToTxnPartitionResult::default()
                }],
                ..AddPartitionsToTxnTopicResult::default()
            }],
            ..AddPartitionsToTxnResult::default()
        }],
        ..AddPartitionsToTxnResponse::default()
    });
}

/// KIP-890.
#[test]
fn leader_verifies_with_remote_coordinator_once_per_transaction() {
    let broker = broker(2);
    let inbox = broker.send(9, write(9, 0, batch(0, 0)));
    assert!(inbox.is_empty());
    assert_eq!(log_end(&broker, "t", 0), 0);
    approve(&broker, true);
    let response = response_of::<ProduceRequest>(&inbox, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(written(&broker, 9, 0, batch(0, 1)), ErrorCode::None);
    assert!(broker.peer_calls().is_empty());
    // A coordinator timeout yields a retriable error.
    let inbox = broker.send(12, write(12, 1, batch(0, 0)));
    broker.peer_calls().remove(0).1.fail(crate::core::host::CallError::TimedOut);
    let response = response_of::<ProduceRequest>(&inbox, 12);
    let error = response.responses[0].partition_responses[0].error_code;
    assert_eq!(error, ErrorCode::NotEnoughReplicas.code());
}

fn markers(committed: bool, coordinator_epoch: i32) -> WriteTxnMarkersRequest {
    WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: 5000,
            producer_epoch: 0,
            transaction_result: committed,
            topics: vec![WritableTxnMarkerTopic {
                name: "t".into(),
                partition_indexes: vec![0, 2],
                ..WritableTxnMarkerTopic::default()
            }],
            coordinator_epoch,
            ..WritableTxnMarker::default()
        }],
        ..WriteTxnMarkersRequest::default()
    }
}

/// KIP-890.
#[test]
fn marker_invalidates_pending_verification() {
    let broker = broker(2);
    let inbox = broker.send(9, write(9, 0, batch(0, 0)));
    let result = broker.call(1, markers(false, 7)).markers.remove(0);
    let errors: Vec<i16> =
        result.topics[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(errors, [0, ErrorCode::NotLeaderOrFollower.code()]);
    approve(&broker, true);
    let response = response_of::<ProduceRequest>(&inbox, 9);
    let error = response.responses[0].partition_responses[0].error_code;
    assert_eq!(error, ErrorCode::InvalidTxnState.code());
    assert_eq!((log_end(&broker, "t", 0), open_transactions(&broker, 0)), (1, 0));
    // An older coordinator epoch is fenced.
    let result = broker.call(1, markers(true, 6)).markers.remove(0);
    let error = result.topics[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::TransactionCoordinatorFenced.code());
}

#[test]
fn commit_stays_prepared_until_leaders_write_markers() {
    let broker = broker(1);
    start(&broker);
    assert_eq!(add(&broker, &[0, 2]), [0, 0]);
    assert_eq!(end(&broker, 3, 0, true).error_code, 0);
    assert_eq!(state(&broker), "PrepareCommit");
    let (peer, call) = broker.peer_calls().remove(0);
    assert_eq!(peer.get(), 2);
    let RequestBody::WriteTxnMarkers(request) = &call.request else { panic!("{:?}", call.request) };
    let marker = &request.markers[0];
    assert_eq!(
        (marker.producer_id, marker.transaction_result, marker.coordinator_epoch),
        (5000, true, 5)
    );
    assert_eq!(marker.topics[0].partition_indexes, [2]);
    call.fail(crate::core::host::CallError::TimedOut);
    assert_eq!(state(&broker), "PrepareCommit");
    // A partition that is deleted needs no marker.
    assert_eq!(log_end(&broker, "t", 0), 1);
}

#[test]
fn coordinator_change_fails_pending_init_producer_id() {
    let broker = broker(1);
    let inbox = broker.send(4, init());
    broker.elect(topic_id(1), 0, 2);
    broker.one_call().respond(id_block());
    let response = response_of::<InitProducerIdRequest>(&inbox, 4);
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
}

#[test]
fn long_topic_name_is_not_copied_per_partition() {
    let broker = broker(1);
    start(&broker);
    let topics = |name: &str| {
        vec![AddPartitionsToTxnTopic {
            name: name.into(),
            partitions: (0..1_000_000).collect(),
            ..AddPartitionsToTxnTopic::default()
        }]
    };
    // A name for each partition would be 30 gigabytes.
    let name = "x".repeat(30_000);
    let by_producer = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: TX.into(),
        v3_and_below_producer_id: 5000,
        v3_and_below_topics: topics(&name),
        ..AddPartitionsToTxnRequest::default()
    };
    let response = broker.call(3, by_producer);
    assert_eq!(response.results_by_topic_v3_and_below[0].results_by_partition.len(), 1_000_000);
    let by_leader = AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: TX.into(),
            producer_id: 5000,
            verify_only: true,
            topics: topics(&name),
            ..AddPartitionsToTxnTransaction::default()
        }],
        ..AddPartitionsToTxnRequest::default()
    };
    let result = broker.call(5, by_leader).results_by_transaction.remove(0).topic_results.remove(0);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(result.results_by_partition[0].partition_error_code, unknown);
}
