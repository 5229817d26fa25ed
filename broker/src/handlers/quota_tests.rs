//! Tests for client quota throttling (KIP-13, KIP-219), including throttled fetch sessions (S08).

use std::time::Duration;

use controller::records::{ClientQuota, QuotaName};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeClusterRequest, FetchRequest, FetchResponse,
    ProduceRequest, ProduceResponse, WriteTxnMarkersRequest,
};
use protocol::records::ProducerStamp;
use protocol::{Request, RequestBody};

use super::testing::{NOW_MS, TestBroker, batch, log_end, produce, topic_id};
use crate::core::reply::Outcome;

/// A broker with a partition of records and this quota for every user.
fn broker(key: &str, value: f64) -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1])]);
    let records = batch(&[NOW_MS; 100], ProducerStamp::NONE);
    for _ in 0..3 {
        let request = produce(1, "t", &[(0, records.clone())]);
        let response: ProduceResponse = broker.call(12, request);
        assert_eq!(response.throttle_time_ms, 0);
    }
    broker.apply(&[ClientQuota {
        user: Some(QuotaName { name: None }),
        key: key.to_owned(),
        value: Some(value),
        ..ClientQuota::default()
    }
    .into()]);
    broker
}

/// Sends a request and returns its response and throttle time.
fn send_metered<R: Request>(
    broker: &TestBroker,
    version: i16,
    request: R,
) -> (R::Response, Duration)
where
    RequestBody: From<R>,
{
    match broker.send(version, request).take() {
        Some(Outcome::Response(response)) => (response.try_into().unwrap(), Duration::ZERO),
        Some(Outcome::Throttled(Some(response), throttle)) => {
            assert_eq!(
                u128::from(response.throttle_time_ms().unsigned_abs()),
                throttle.as_millis()
            );
            (response.try_into().unwrap(), throttle)
        }
        other => panic!("expected a response, got {other:?}"),
    }
}

fn fetch(session_id: i32, session_epoch: i32, offset: i64) -> FetchRequest {
    let partition = FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    FetchRequest {
        session_id,
        session_epoch,
        max_bytes: i32::MAX,
        topics: vec![FetchTopic {
            topic: "t".into(),
            topic_id: topic_id(1),
            partitions: vec![partition],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

fn records_of(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|result| result.records.as_ref().map_or(0, protocol::Records::len)).sum()
}

#[test]
fn produce_over_quota_succeeds_and_is_throttled() {
    // Every test request counts as 1000 bytes, which is also the burst allowance.
    let broker = broker("producer_byte_rate", 100.0);
    let request = |acks| -> ProduceRequest {
        produce(acks, "t", &[(0, batch(&[NOW_MS], ProducerStamp::NONE))])
    };
    let before = log_end(&broker, "t", 0);
    assert_eq!(send_metered(&broker, 12, request(1)).1, Duration::ZERO);
    let (response, throttle) = send_metered(&broker, 12, request(1));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(throttle, Duration::from_secs(10));
    match broker.send(12, request(0)).take() {
        Some(Outcome::Throttled(None, throttle)) => assert_eq!(throttle, Duration::from_secs(20)),
        other => panic!("expected throttling without a response, got {other:?}"),
    }
    assert_eq!(log_end(&broker, "t", 0), before + 3, "all of it was written");
    let (_, throttle) = send_metered(&broker, 1, DescribeClusterRequest::default());
    assert_eq!(throttle, Duration::ZERO, "byte quotas do not apply to other APIs");
}

/// The fetch size limit (F01) is capped at what the quota could ever allow.
#[test]
fn quota_caps_fetch_size() {
    let broker = broker("consumer_byte_rate", 100.0);
    let batch_bytes = batch(&[NOW_MS; 100], ProducerStamp::NONE).len();
    let (response, throttle) = send_metered(&broker, 12, fetch(0, -1, 0));
    assert!(
        batch_bytes > 1000,
        "the first batch is read whole (F01) and exceeds the burst allowance"
    );
    assert_eq!((response.responses.len(), response.session_id), (0, 0));
    assert!(!throttle.is_zero());
}

#[test]
fn s08_throttled_fetch_is_empty_and_keeps_session() {
    let batch_bytes = batch(&[NOW_MS; 100], ProducerStamp::NONE).len();
    // The burst allowance fits a response with one batch, but not two.
    let broker = broker("consumer_byte_rate", (batch_bytes + 300) as f64 / 10.0);
    let mut first = fetch(0, 0, 0);
    first.topics[0].partitions[0].partition_max_bytes = batch_bytes as i32;
    let (response, throttle) = send_metered(&broker, 12, first);
    assert_eq!((records_of(&response), throttle), (batch_bytes, Duration::ZERO));
    let id = response.session_id;
    assert!(id > 0);
    for epoch in 1..=3 {
        let (response, throttle) = send_metered(&broker, 12, fetch(id, epoch, 100));
        assert!(!throttle.is_zero() && response.throttle_time_ms > 0);
        assert_eq!((response.error_code, response.session_id), (0, id), "epoch {epoch}");
        assert!(response.responses.is_empty());
    }
    let (again, _) = send_metered(&broker, 12, fetch(id, 3, 100));
    assert_eq!(again.error_code, 71, "the epoch of a throttled fetch is consumed");
    let (full, throttle) = send_metered(&broker, 12, fetch(0, 0, 0));
    assert_eq!(
        (full.session_id, full.responses.len()),
        (0, 0),
        "a throttled full fetch creates no session"
    );
    assert!(!throttle.is_zero());
    // Unsent records are not charged, and the session returns them later.
    broker.apply(&[ClientQuota {
        user: Some(QuotaName { name: None }),
        key: "consumer_byte_rate".into(),
        value: Some(1e9),
        ..ClientQuota::default()
    }
    .into()]);
    let (response, throttle) = send_metered(&broker, 12, fetch(id, 4, 100));
    assert_eq!((records_of(&response), throttle), (2 * batch_bytes, Duration::ZERO));
}

#[test]
fn consumer_quota_does_not_throttle_followers() {
    let broker = broker("consumer_byte_rate", 1.0);
    let mut request = fetch(0, 0, 0);
    request.replica_id = 1;
    for _ in 0..3 {
        let (response, throttle) = send_metered(&broker, 12, FetchRequest { ..request.clone() });
        assert_eq!((response.throttle_time_ms, throttle), (0, Duration::ZERO));
    }
}

#[test]
fn throttled_records_do_not_count_as_sent() {
    let broker = broker("consumer_byte_rate", 100.0);
    let sent = || broker.core.replicas.counts().topic(&"t".into()).bytes_out.get();
    let (_, throttle) = send_metered(&broker, 12, fetch(0, -1, 0));
    assert_eq!((throttle.is_zero(), sent()), (false, 0));
    broker.apply(&[ClientQuota {
        user: Some(QuotaName { name: None }),
        key: "consumer_byte_rate".into(),
        value: Some(1e9),
        ..ClientQuota::default()
    }
    .into()]);
    let (response, _) = send_metered(&broker, 12, fetch(0, -1, 0));
    assert_eq!(sent(), records_of(&response) as u64);
}

/// KIP-599.
#[test]
fn controller_throttle_time_mutes_client() {
    let broker = TestBroker::new();
    let inbox = broker.send(6, DeleteTopicsRequest { timeout_ms: 1000, ..Default::default() });
    let call = broker.one_call();
    let client = call.client.clone().expect("on behalf of the client");
    assert_eq!((&*client.user, &*client.client_id), ("ANONYMOUS", "tests"));
    call.respond(DeleteTopicsResponse { throttle_time_ms: 700, ..Default::default() });
    match inbox.take() {
        Some(Outcome::Throttled(Some(response), throttle)) => {
            assert_eq!((response.throttle_time_ms(), throttle), (700, Duration::from_millis(700)));
        }
        other => panic!("expected throttling, got {other:?}"),
    }
}

#[test]
fn transaction_markers_are_never_throttled() {
    let broker = broker("request_percentage", 0.01);
    broker.clock.run(10);
    let markers = || send_metered(&broker, 1, WriteTxnMarkersRequest::default()).1;
    let others = || send_metered(&broker, 1, DescribeClusterRequest::default()).1;
    assert_eq!([markers(), markers()], [Duration::ZERO; 2]);
    assert!(others() > Duration::ZERO);
    assert_eq!(markers(), Duration::ZERO);
}
