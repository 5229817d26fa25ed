//! Throttling of producers (KIP-219) and of fetch sessions (S08) that exceed their quotas.

use std::time::{Duration, Instant};

use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, FetchRequest, FetchResponse,
};
use testkit::client::Client;

use super::{BY_ID, BY_NAME, fetch, one_node, part, rows};
use crate::support::topics::produce;
use crate::support::{TIMEOUT, permit};

/// Sets a default user quota and waits until the broker has applied it.
fn set(client: &mut Client, key: &str, value: f64) {
    let user =
        EntityData { entity_type: "user".into(), entity_name: None, ..EntityData::default() };
    let op = OpData { key: key.into(), value, ..OpData::default() };
    let entry = EntryData { entity: vec![user], ops: vec![op], ..EntryData::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    let response: AlterClientQuotasResponse = client.call(1, request).expect("a response");
    assert_eq!(response.entries[0].error_code, 0);
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let all = DescribeClientQuotasRequest::default();
        let result: DescribeClientQuotasResponse = client.call(1, all).expect("a response");
        let mut values = result.entries.iter().flatten().flat_map(|entry| &entry.values);
        if values.any(|result| result.key == key && result.value == value) {
            return;
        }
        assert!(Instant::now() < deadline, "the quota was not applied: {result:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn s08_a_throttled_session_survives_and_returns_the_withheld_data_later() {
    let _permit = permit::shared();
    let (cluster, mut writer, topic) = one_node("throttled", 1, &[("quota.window.num", "3")]);
    let value = vec![b'x'; 4000];
    for _ in 0..3 {
        produce(&mut writer, "throttled", 0, &[&value]);
    }
    // This allows a burst of 5000 bytes: one batch plus overhead.
    set(&mut writer, "consumer_byte_rate", 2500.0);
    for version in [BY_NAME, BY_ID] {
        // Use a new connection each time, since throttling mutes the previous one.
        let send = |id, epoch, request: FetchRequest| -> FetchResponse {
            let mut client = cluster.client(1).expect("a client");
            let request = FetchRequest { session_id: id, session_epoch: epoch, ..request };
            client.call(version, request).expect("a response")
        };
        let mut from_start = part(0, 0);
        from_start.partition_max_bytes = 1;
        let first = loop {
            let first = send(0, 0, fetch(vec![topic.with(vec![from_start.clone()])]));
            if first.throttle_time_ms == 0 {
                break first;
            }
            // The previous iteration used up the quota. A throttled full fetch opens no session.
            assert_eq!((first.session_id, first.responses.len()), (0, 0));
            std::thread::sleep(Duration::from_millis(200));
        };
        let (id, size) = (first.session_id, rows(&first)[0].2);
        assert!(id != 0 && size > 4000);
        // The remaining two batches exceed the quota.
        let held = send(id, 1, fetch(vec![topic.with(vec![part(0, 1)])]));
        let result = (held.error_code, held.session_id, held.responses.len());
        assert_eq!(result, (0, id, 0), "version {version}");
        assert!(held.throttle_time_ms > 0);
        assert_eq!(send(id, 1, fetch(Vec::new())).error_code, 71, "the epoch is consumed");
        set(&mut writer, "consumer_byte_rate", 1e9);
        let next = send(id, 2, fetch(Vec::new()));
        assert_eq!((next.error_code, next.throttle_time_ms), (0, 0));
        assert_eq!(rows(&next), [(0, 0, 2 * size)], "version {version}");
        set(&mut writer, "consumer_byte_rate", 2500.0);
    }
}

#[test]
fn a_producer_over_its_quota_gets_its_response_and_is_muted_for_the_throttle_time() {
    let _permit = permit::shared();
    let (cluster, mut client, _) = one_node("muted", 1, &[]);
    set(&mut client, "producer_byte_rate", 1000.0);
    let value = vec![b'x'; 10_500];
    let batch = testkit::client::batch_of(&[&value]).expect("a batch");
    let mut producer = cluster.client(1).expect("a client");
    let request = testkit::client::produce_request("muted", 0, -1, batch, TIMEOUT);
    let before = Instant::now();
    let response = producer.call(12, request).expect("a response");
    let result = &response.responses[0].partition_responses[0];
    assert_eq!(
        (result.error_code, result.base_offset),
        (0, 0),
        "a throttled batch is still appended"
    );
    let hold = Duration::from_millis(response.throttle_time_ms as u64);
    assert!(hold > Duration::from_millis(500), "{hold:?}");

    producer.metadata().expect("a response");
    // The mute starts after the Produce request was sent, so load cannot break this lower bound.
    assert!(before.elapsed() >= hold, "{:?}", before.elapsed());
    let mut other = cluster.client(1).expect("a client");
    assert_eq!(other.list_offset("muted", 0, -1).expect("a response"), (0, 1));
}
