//! Tests for a leader's pending verification state (KIP-890) and marker epoch validation
//! (KIP-1228).

use protocol::messages::{ProduceRequest, WriteTxnMarkersRequest};
use protocol::{ErrorCode, TopicPartition, Uuid};

use super::{
    approve, batch, broker, end, markers, open_transactions, start, state, with_topics, write,
    written,
};
use crate::core::host::CallError;
use crate::handlers::testing::{Inbox, TestBroker, log_end, response_of};

pub(super) fn error_of(inbox: &Inbox, version: i16) -> ErrorCode {
    let response = response_of::<ProduceRequest>(inbox, version);
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
}

/// Times out the pending request to the coordinator, broker 2.
fn time_out(broker: &TestBroker) {
    broker.peer_calls().remove(0).1.fail(CallError::TimedOut);
}

#[test]
fn later_batch_cannot_overtake_one_whose_verification_timed_out() {
    let broker = broker(2);
    let first = broker.send(9, write(9, 0, batch(0, 0)));
    time_out(&broker);
    assert_eq!(error_of(&first, 9), ErrorCode::NotEnoughReplicas);
    let second = broker.send(9, write(9, 0, batch(0, 1)));
    approve(&broker, true);
    assert_eq!(error_of(&second, 9), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(written_again(&broker, batch(0, 0)), ErrorCode::None);
    assert_eq!(written(&broker, 9, 0, batch(0, 1)), ErrorCode::None);
}

fn written_again(broker: &TestBroker, bytes: bytes::Bytes) -> ErrorCode {
    let inbox = broker.send(9, write(9, 0, bytes));
    approve(broker, true);
    error_of(&inbox, 9)
}

/// In transaction version 2, each transaction has its own epoch and starts at sequence 0.
#[test]
fn tv2_requires_sequence_0_from_unknown_producer() {
    let broker = broker(2);
    for (sequence, error) in [(1, ErrorCode::OutOfOrderSequenceNumber), (0, ErrorCode::None)] {
        let inbox = broker.send(12, write(12, 0, batch(0, sequence)));
        approve(&broker, false);
        assert_eq!(error_of(&inbox, 12), error);
    }
}

#[test]
fn unknown_producer_leaves_no_verification_guard() {
    let broker = broker(1);
    assert_eq!(written(&broker, 9, 0, batch(0, 0)), ErrorCode::InvalidProducerIdMapping);
    let name = TopicPartition::new("t", 0);
    let partition = broker.core.replicas.partition(&name, Uuid::ZERO).unwrap();
    assert_eq!(partition.lock().guards.len(), 0);
}

/// Writes a transaction version 2 commit marker and returns the error code.
fn write_marker(broker: &TestBroker, epoch: i16) -> ErrorCode {
    let mut request: WriteTxnMarkersRequest = markers(true, 7);
    request.markers[0].transaction_version = 2;
    request.markers[0].producer_epoch = epoch;
    let result = broker.call(2, request).markers.remove(0);
    ErrorCode::from_code(result.topics[0].partitions[0].error_code)
}

/// KIP-1228.
#[test]
fn a_late_marker_of_version_2_does_not_end_the_next_transaction() {
    let broker = broker(2);
    let begin = |epoch| {
        let inbox = broker.send(12, write(12, 0, batch(epoch, 0)));
        approve(&broker, false);
        assert_eq!(error_of(&inbox, 12), ErrorCode::None);
    };
    begin(0);
    assert_eq!(write_marker(&broker, 1), ErrorCode::None);
    // A retry after a lost response succeeds because no transaction is open.
    assert_eq!(write_marker(&broker, 1), ErrorCode::None);
    begin(1);
    assert_eq!(write_marker(&broker, 1), ErrorCode::InvalidProducerEpoch);
    assert_eq!(open_transactions(&broker, 0), 1);
    assert_eq!(write_marker(&broker, 2), ErrorCode::None);
    assert_eq!(open_transactions(&broker, 0), 0);
}

/// The coordinator learns of a partition only through its first batch (KIP-890).
#[test]
fn partitions_are_added_with_verification_disabled() {
    let broker = with_topics(TestBroker::unverified(), 1);
    start(&broker);
    // Up to v11, the producer is trusted to have added the partition.
    assert_eq!(written(&broker, 11, 0, batch(0, 0)), ErrorCode::None);
    assert_eq!(state(&broker), "Empty");
    assert_eq!(written(&broker, 12, 1, batch(0, 0)), ErrorCode::None);
    assert_eq!(state(&broker), "Ongoing");
    assert_eq!(end(&broker, 5, 0, true).error_code, 0);
    assert_eq!(open_transactions(&broker, 1), 0);
}

#[test]
fn verification_can_be_switched_at_run_time() {
    const KEY: &str = "transaction.partition.verification.enable";
    let broker = broker(1);
    start(&broker);
    // The partition is not part of the transaction.
    assert_eq!(written(&broker, 11, 0, batch(0, 0)), ErrorCode::TransactionAbortable);
    broker.set_config(4, "", KEY, "false");
    assert_eq!(written(&broker, 11, 0, batch(0, 0)), ErrorCode::None);
    broker.set_config(4, "1", KEY, "true");
    assert_eq!(written(&broker, 11, 1, batch(0, 0)), ErrorCode::TransactionAbortable);
}

/// In transaction version 2, a marker carries the next transaction's epoch.
#[test]
fn late_tv2_marker_keeps_next_transactions_verification() {
    let broker = broker(2);
    let first = broker.send(12, write(12, 0, batch(2, 0)));
    for late in [1, 2] {
        assert_eq!(write_marker(&broker, late), ErrorCode::None);
    }
    approve(&broker, false);
    assert_eq!(error_of(&first, 12), ErrorCode::None);
    assert_eq!(write_marker(&broker, 3), ErrorCode::None);
    // The transaction's own marker does invalidate its in-flight batch.
    let first = broker.send(12, write(12, 0, batch(3, 0)));
    assert_eq!(write_marker(&broker, 4), ErrorCode::None);
    approve(&broker, false);
    assert_eq!(error_of(&first, 12), ErrorCode::InvalidTxnState);
}

#[test]
fn fenced_producer_does_not_block_its_successor() {
    let broker = broker(2);
    let live = broker.send(9, write(9, 0, batch(1, 0)));
    let _fenced = broker.send(9, write(9, 0, batch(0, 0)));
    approve(&broker, true);
    assert_eq!(error_of(&live, 9), ErrorCode::None);
}

#[test]
fn duplicate_partition_gets_one_marker() {
    let broker = broker(2);
    let mut request = markers(true, 7);
    request.markers[0].topics[0].partition_indexes = vec![0, 0, 1, 0];
    let again = request.markers[0].topics[0].clone();
    request.markers[0].topics.push(again);
    let result = broker.call(1, request).markers.remove(0);
    let result = result.topics.iter().flat_map(|topic| &topic.partitions);
    let result: Vec<_> = result.map(|of| (of.partition_index, of.error_code)).collect();
    assert_eq!(result, [(0, 0), (1, 0)]);
    assert_eq!((log_end(&broker, "t", 0), log_end(&broker, "t", 1)), (1, 1));
}

#[test]
fn a_broker_without_cluster_action_reports_an_invalid_transaction_state() {
    let broker = broker(2);
    let inbox = broker.send(12, write(12, 0, batch(0, 0)));
    let error_code = ErrorCode::ClusterAuthorizationFailed.code();
    let denial =
        protocol::messages::AddPartitionsToTxnResponse { error_code, ..Default::default() };
    broker.peer_calls().remove(0).1.respond(denial);
    assert_eq!(error_of(&inbox, 12), ErrorCode::InvalidTxnState);
}
