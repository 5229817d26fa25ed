//! Tests for the broker's retries while the producer's previous transaction is completing.

use protocol::ErrorCode;

use super::verification::error_of;
use super::{approve, batch, broker, respond_as_coordinator, with_topics, write};
use crate::handlers::testing::{TestBroker, log_end};

fn tick_after(broker: &TestBroker, millis: u64) {
    broker.clock.advance(millis);
    broker.core.on_tick();
}

#[test]
fn produce_v12_is_retried_after_the_backoff() {
    let broker = broker(2);
    let inbox = broker.send(12, write(12, 0, batch(1, 0)));
    respond_as_coordinator(&broker, false, ErrorCode::ConcurrentTransactions);
    tick_after(&broker, 19);
    assert!(inbox.is_empty() && broker.peer_calls().is_empty());
    tick_after(&broker, 1);
    approve(&broker, false);
    assert_eq!((error_of(&inbox, 12), log_end(&broker, "t", 0)), (ErrorCode::None, 1));
}

#[test]
fn retries_end_after_the_configured_time() {
    for (backoff_ms, max_ms, attempts) in [(20, 100, 6), (7, 10, 3), (20, 0, 1)] {
        let broker = TestBroker::with_configs(&[
            ("add.partitions.to.txn.retry.backoff.ms", &backoff_ms.to_string()),
            ("add.partitions.to.txn.retry.backoff.max.ms", &max_ms.to_string()),
        ]);
        let broker = with_topics(broker, 2);
        let inbox = broker.send(12, write(12, 0, batch(1, 0)));
        for _ in 0..attempts {
            assert!(inbox.is_empty(), "gave up before {max_ms} ms");
            respond_as_coordinator(&broker, false, ErrorCode::ConcurrentTransactions);
            tick_after(&broker, backoff_ms);
        }
        assert_eq!(error_of(&inbox, 12), ErrorCode::ConcurrentTransactions);
        assert!(broker.peer_calls().is_empty());
    }
}

#[test]
fn older_versions_and_other_errors_are_not_retried() {
    for (version, from_coordinator, to_client) in [
        (11, ErrorCode::ConcurrentTransactions, ErrorCode::NotEnoughReplicas),
        (12, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
    ] {
        let broker = broker(2);
        let inbox = broker.send(version, write(version, 0, batch(1, 0)));
        respond_as_coordinator(&broker, version < 12, from_coordinator);
        assert_eq!(error_of(&inbox, version), to_client);
    }
}
