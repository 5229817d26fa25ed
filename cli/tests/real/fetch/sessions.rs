//! The fetch session state table (S01), with topic names and topic ids, and a full session cache
//! (S02).

use protocol::messages::{FetchRequest, FetchResponse};
use testkit::client::Client;

use super::{BY_ID, BY_NAME, FOREVER_MS, Topic, fetch, one_node, part, rows};
use crate::support::permit;
use crate::support::topics::produce;

const NOT_FOUND: i16 = 70;
const WRONG_EPOCH: i16 = 71;
const TOPIC_ID_ERROR: i16 = 106;

/// A connection that fetches with one API version.
struct Consumer {
    client: Client,
    version: i16,
}

impl Consumer {
    fn send(&mut self, session_id: i32, session_epoch: i32, rest: FetchRequest) -> FetchResponse {
        let request = FetchRequest { session_id, session_epoch, ..rest };
        self.client.call(self.version, request).expect("a response")
    }

    /// An incremental request that changes nothing.
    fn poll(&mut self, id: i32, epoch: i32) -> FetchResponse {
        self.send(id, epoch, fetch(Vec::new()))
    }

    /// Opens a session on both partitions of the topic, which must be empty.
    fn open(&mut self, topic: &Topic) -> i32 {
        let response = self.send(0, 0, all(topic));
        assert_eq!(rows(&response), [(0, 0, 0), (1, 0, 0)], "a full fetch returns every partition");
        assert_ne!(response.session_id, 0);
        response.session_id
    }
}

fn all(topic: &Topic) -> FetchRequest {
    fetch(vec![topic.with(vec![part(0, 0), part(1, 0)])])
}

/// Asserts a top-level error, with no session and no partitions.
fn assert_rejected(response: &FetchResponse, error: i16) {
    let result = (response.error_code, response.session_id, response.responses.len());
    assert_eq!(result, (error, 0, 0));
}

/// Asserts success with this session id and number of partitions.
fn assert_accepted(response: &FetchResponse, session_id: i32, partitions: usize) {
    let result = (response.error_code, response.session_id, rows(response).len());
    assert_eq!(result, (0, session_id, partitions));
}

#[test]
fn s01_the_whole_state_table() {
    let _permit = permit::shared();
    let (cluster, client, topic) = one_node("sessions", 2, &[]);
    let mut consumer = Consumer { client, version: BY_NAME };
    for version in [7, BY_NAME, 13, BY_ID] {
        consumer.version = version;
        // (0, -1) is sessionless, as is every version that predates sessions.
        assert_accepted(&consumer.send(0, -1, all(&topic)), 0, 2);
        let old = Consumer { client: cluster.client(1).expect("a client"), version: 4 }.send(
            0,
            -1,
            all(&topic),
        );
        assert_accepted(&old, 0, 2);
        // An unknown id fails with any epoch except 0 and -1, for which the id is irrelevant. The
        // extreme ids are left out: Kafka has no cache shard for them and returns
        // UNKNOWN_SERVER_ERROR.
        for id in [0, 1, -1, 200_000_000, -200_000_000] {
            for epoch in [1, 2, -2, i32::MAX, i32::MIN] {
                assert_rejected(&consumer.send(id, epoch, all(&topic)), NOT_FOUND);
            }
            assert_accepted(&consumer.send(id, -1, all(&topic)), 0, 2);
        }
        let id = consumer.open(&topic);
        // The expected epoch advances the session. Any other is rejected and changes nothing.
        assert_accepted(&consumer.poll(id, 1), id, 0);
        for epoch in [1, 3, -2, i32::MAX, i32::MIN] {
            assert_rejected(&consumer.send(id, epoch, all(&topic)), WRONG_EPOCH);
        }
        assert_accepted(&consumer.poll(id, 2), id, 0);
        // Topic names in a session that uses ids, and the reverse.
        consumer.version = if version < 13 { BY_ID } else { BY_NAME };
        assert_rejected(&consumer.send(id, 3, all(&topic)), TOPIC_ID_ERROR);
        consumer.version = version;
        assert_accepted(&consumer.poll(id, 3), id, 0);
        // A full request replaces the session that it names.
        let replaced = consumer.send(id, 0, all(&topic));
        let id = replaced.session_id;
        assert_accepted(&replaced, id, 2);
        assert_ne!(id, 0);
        assert_accepted(&consumer.poll(id, 1), id, 0);
        // (id, -1) closes the session.
        assert_accepted(&consumer.send(id, -1, all(&topic)), 0, 2);
        assert_rejected(&consumer.poll(id, 2), NOT_FOUND);
    }
}

#[test]
fn s01_a_replaced_or_emptied_session_is_gone() {
    let _permit = permit::shared();
    let (_cluster, client, topic) = one_node("gone", 2, &[]);
    let mut consumer = Consumer { client, version: BY_NAME };
    for version in [7, BY_NAME, 13, BY_ID] {
        consumer.version = version;
        let id = consumer.open(&topic);
        let next = consumer.send(id, 0, all(&topic)).session_id;
        if next != id {
            assert_rejected(&consumer.poll(id, 1), NOT_FOUND);
        }
        let forgetting = FetchRequest {
            forgotten_topics_data: vec![super::session_contents::forgotten(&topic, &[0, 1])],
            ..fetch(Vec::new())
        };
        assert_accepted(&consumer.send(next, 1, forgetting), 0, 0);
        assert_rejected(&consumer.poll(next, 2), NOT_FOUND);
        // A fetch without partitions still creates a session.
        let empty = consumer.send(0, 0, fetch(Vec::new()));
        assert_ne!(empty.session_id, 0);
        assert_accepted(&empty, empty.session_id, 0);
    }
}

/// If a session advances while one of its fetches is delayed, that fetch's response could
/// contradict what the consumer has received since.
#[test]
fn s01_a_delayed_fetch_is_rejected_if_its_session_has_advanced() {
    let _permit = permit::shared();
    let (cluster, client, topic) = one_node("overtaken", 2, &[]);
    let mut consumer = Consumer { client, version: BY_NAME };
    for version in [BY_NAME, BY_ID] {
        consumer.version = version;
        let end = consumer.client.list_offset("overtaken", 0, -1).expect("a response").1;
        let from = fetch(vec![topic.with(vec![part(0, end), part(1, 0)])]);
        let id = consumer.send(0, 0, from).session_id;
        let mut parked = cluster.client(1).expect("a client");
        let waiting = FetchRequest {
            session_id: id,
            session_epoch: 1,
            max_wait_ms: FOREVER_MS,
            ..fetch(Vec::new())
        };
        let correlation_id = parked.send(version, waiting.into()).expect("sent");
        // Epoch 2 is invalid until the broker has read the request on the other connection.
        let overtaking = loop {
            let response = consumer.poll(id, 2);
            if response.error_code != WRONG_EPOCH {
                break response;
            }
        };
        assert_accepted(&overtaking, id, 0);
        produce(&mut consumer.client, "overtaken", 0, &[b"the end of the wait"]);
        let late = parked.receive::<FetchRequest>(version, correlation_id).expect("a response");
        let result = (late.error_code, late.session_id, late.responses.len());
        assert_eq!(result, (WRONG_EPOCH, id, 0), "version {version}");
        let next = consumer.poll(id, 3);
        assert_eq!((next.error_code, next.session_id, rows(&next).len()), (0, id, 1));
    }
}

/// Sessions go to a random shard; 300 attempts reach all eight.
#[test]
fn s02_a_full_cache_evicts_nothing_for_a_session_of_equal_size() {
    let _permit = permit::shared();
    let slots = [("max.incremental.fetch.session.cache.slots", "8")];
    let (_cluster, client, topic) = one_node("full", 2, &slots);
    let mut consumer = Consumer { client, version: BY_ID };
    let mut ids = Vec::new();
    for _ in 0..300 {
        let response = consumer.send(0, 0, all(&topic));
        assert_accepted(&response, response.session_id, 2);
        if response.session_id != 0 {
            ids.push(response.session_id);
        }
    }
    assert_eq!(ids.len(), 8, "one of each shard: {ids:?}");
    for id in &ids {
        assert_accepted(&consumer.poll(*id, 1), *id, 0);
    }
    // Closing a session frees its slot.
    assert_accepted(&consumer.send(ids[0], -1, all(&topic)), 0, 2);
    let opened = (0..300).filter(|_| consumer.send(0, 0, all(&topic)).session_id != 0).count();
    assert_eq!(opened, 1);
}
