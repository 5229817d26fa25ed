//! When a fetch completes immediately and when it waits for `min_bytes` (F02). No test depends on
//! speed: a fetch that must not wait has a wait time beyond the client's timeout, and one that must
//! wait is checked against a lower bound.

use std::time::{Duration, Instant};

use protocol::messages::fetch_request::FetchPartition;
use protocol::messages::{FetchRequest, FetchResponse};
use testkit::client::Client;

use super::{BY_ID, BY_NAME, FOREVER_MS, batches_of, fetch, one_node, only, part, rows};
use crate::support::permit;
use crate::support::topics::produce;

const WAIT_MS: i32 = 300;
const VALUE: [u8; 100] = [5; 100];

fn fetch_immediate(client: &mut Client, version: i16, request: FetchRequest) -> FetchResponse {
    let request = FetchRequest { max_wait_ms: FOREVER_MS, ..request };
    client.call(version, request).expect("an immediate response")
}

fn fetch_until_expiry(client: &mut Client, version: i16, request: FetchRequest) -> FetchResponse {
    let request = FetchRequest { max_wait_ms: WAIT_MS, ..request };
    let start = Instant::now();
    let response = client.call(version, request).expect("a response");
    assert!(start.elapsed() >= Duration::from_millis(WAIT_MS as u64), "{:?}", start.elapsed());
    response
}

#[test]
fn f02_the_immediate_cases_are_immediate_and_nothing_else_is() {
    let _permit = permit::shared();
    let (_cluster, mut client, topic) = one_node("immediate", 2, &[]);
    produce(&mut client, "immediate", 0, &[&VALUE]);
    for version in [4, BY_NAME, 13, BY_ID] {
        let at_the_end = || fetch(vec![topic.with(vec![part(0, 1), part(1, 0)])]);
        // The wait time is not positive.
        for max_wait_ms in [0, -1, i32::MIN] {
            let request = FetchRequest { max_wait_ms, ..at_the_end() };
            assert_eq!(rows(&client.call(version, request).expect("a response")).len(), 2);
        }
        // There are no partitions.
        assert!(rows(&fetch_immediate(&mut client, version, fetch(Vec::new()))).is_empty());
        // `min_bytes` is not positive.
        for min_bytes in [0, -1, i32::MIN] {
            let request = FetchRequest { min_bytes, ..at_the_end() };
            assert_eq!(rows(&fetch_immediate(&mut client, version, request)).len(), 2);
        }
        // There is enough data, or one partition fails while the other is empty.
        let enough = fetch(vec![topic.with(vec![part(1, 0), part(0, 0)])]);
        assert!(rows(&fetch_immediate(&mut client, version, enough))[1].2 > 0);
        let failing = fetch(vec![topic.with(vec![part(1, 0), part(0, 5)])]);
        let got = rows(&fetch_immediate(&mut client, version, failing));
        assert_eq!(got, [(1, 0, 0), (0, 1, 0)]);
        // All partitions are unknown.
        let unknown = fetch(vec![topic.with(vec![part(9, 0), part(8, 0)])]);
        let got = rows(&fetch_immediate(&mut client, version, unknown));
        assert_eq!(got, [(9, 3, 0), (8, 3, 0)]);
        // Otherwise the fetch waits for its full wait time.
        let got = rows(&fetch_until_expiry(&mut client, version, at_the_end()));
        assert_eq!(got, [(0, 0, 0), (1, 0, 0)]);
        // An unknown partition does not complete a fetch that also has a known one.
        let partly = fetch(vec![topic.with(vec![part(9, 0), part(1, 0)])]);
        let got = rows(&fetch_until_expiry(&mut client, version, partly));
        assert_eq!(got, [(1, 0, 0), (9, 3, 0)]);
    }
    // A diverging epoch is returned immediately.
    for version in [BY_NAME, BY_ID] {
        let partition = FetchPartition { last_fetched_epoch: 0, ..part(0, 5) };
        let request = fetch(vec![topic.with(vec![part(1, 0), partition])]);
        let response = fetch_immediate(&mut client, version, request);
        let data = &response.responses[0].partitions[1];
        assert_eq!((data.error_code, data.records.as_ref().map(|it| it.len())), (0, Some(0)));
        assert_eq!((data.diverging_epoch.epoch, data.diverging_epoch.end_offset), (0, 1));
    }
}

#[test]
fn f02_min_bytes_is_exact() {
    let _permit = permit::shared();
    let (cluster, mut client, topic) = one_node("exact", 2, &[]);
    for partition in [0, 1] {
        produce(&mut client, "exact", partition, &[&VALUE]);
    }
    let both = || fetch(vec![topic.with(vec![part(0, 0), part(1, 0)])]);
    let got = rows(&client.call(BY_ID, both()).expect("a response"));
    let batch = got[0].2 as i32;
    assert_eq!(got[1].2 as i32, batch);
    // All partitions count together.
    let request = FetchRequest { min_bytes: 2 * batch, ..both() };
    assert_eq!(rows(&fetch_immediate(&mut client, BY_ID, request)), got);
    let request = FetchRequest { min_bytes: 2 * batch + 1, ..both() };
    assert_eq!(rows(&fetch_until_expiry(&mut client, BY_ID, request)), got);
    // `min_bytes` is capped at `max_bytes`.
    let request = FetchRequest { min_bytes: i32::MAX, max_bytes: batch, ..both() };
    assert_eq!(rows(&fetch_immediate(&mut client, BY_ID, request))[0].2 as i32, batch);

    // A fetch that is one byte short keeps waiting, as the number of batches returned shows.
    let mut writer = cluster.client(1).expect("a client");
    let mut expect = |min_bytes: i32, appended: i64| {
        let end = client.list_offset("exact", 0, -1).expect("a response").1;
        let waiting = FetchRequest {
            min_bytes,
            max_wait_ms: FOREVER_MS,
            ..fetch(vec![topic.with(vec![part(0, end)])])
        };
        let correlation_id = client.send(BY_ID, waiting.into()).expect("sent");
        for _ in 0..appended {
            produce(&mut writer, "exact", 0, &[&VALUE]);
        }
        let response = client.receive::<FetchRequest>(BY_ID, correlation_id).expect("a response");
        let batches: Vec<_> = (end..end + appended).map(|offset| (offset, offset)).collect();
        assert_eq!(batches_of(&only(response)), batches, "min_bytes {min_bytes}");
    };
    expect(1, 1);
    expect(batch, 1);
    expect(batch + 1, 2);
    expect(2 * batch, 2);
    expect(2 * batch + 1, 3);
}

/// Responses on one connection stay in request order, and other connections are unaffected.
#[test]
fn f02_a_delayed_fetch_blocks_only_its_own_connection() {
    let _permit = permit::shared();
    let (cluster, mut client, topic) = one_node("order", 1, &[]);
    let waiting =
        FetchRequest { max_wait_ms: FOREVER_MS, ..fetch(vec![topic.with(vec![part(0, 0)])]) };
    let first = client.send(BY_ID, waiting.into()).expect("sent");
    let second = client.send(BY_ID, fetch(Vec::new()).into()).expect("sent");
    let mut other = cluster.client(1).expect("a client");
    let now = other.call(BY_ID, fetch(vec![topic.with(vec![part(0, 0)])])).expect("a response");
    assert_eq!(rows(&now), [(0, 0, 0)]);
    produce(&mut other, "order", 0, &[&VALUE]);
    for expected in [first, second] {
        let frame = client.read_frame().expect("a response");
        assert_eq!(i32::from_be_bytes(frame[..4].try_into().expect("four bytes")), expected);
    }
}
