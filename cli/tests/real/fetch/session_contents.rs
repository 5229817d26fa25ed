//! The contents of fetch sessions: incremental responses (S04), partition rotation (S05), updating
//! and forgetting partitions (S06), and unknown or recreated topics (S07).

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use testkit::client::{Client, delete_topics_request};
use testkit::model::Action;

use super::{BY_ID, BY_NAME, Topic, fetch, one_node, part, rows};
use crate::support::permit;
use crate::support::topics::produce;

const OUT_OF_RANGE: i16 = 1;

/// Partitions to remove from a session.
pub fn forgotten(topic: &Topic, partitions: &[i32]) -> ForgottenTopic {
    ForgottenTopic {
        topic: topic.name.clone(),
        topic_id: topic.id,
        partitions: partitions.to_vec(),
        ..ForgottenTopic::default()
    }
}

/// A session and the epoch it expects.
struct Session<'a> {
    client: &'a mut Client,
    version: i16,
    id: i32,
    epoch: i32,
}

impl<'a> Session<'a> {
    fn open(
        client: &'a mut Client,
        version: i16,
        request: FetchRequest,
    ) -> (Self, Vec<(i32, i16, usize)>) {
        let opening = FetchRequest { session_epoch: 0, ..request };
        let response = client.call(version, opening).expect("a response");
        assert_eq!(response.error_code, 0);
        assert_ne!(response.session_id, 0);
        (Session { client, version, id: response.session_id, epoch: 1 }, rows(&response))
    }

    fn send(&mut self, request: FetchRequest) -> Vec<(i32, i16, usize)> {
        let request = FetchRequest { session_id: self.id, session_epoch: self.epoch, ..request };
        self.epoch += 1;
        let response = self.client.call(self.version, request).expect("a response");
        assert_eq!((response.error_code, response.session_id), (0, self.id));
        rows(&response)
    }

    /// Sends an incremental fetch that changes nothing.
    fn poll(&mut self) -> Vec<(i32, i16, usize)> {
        self.send(fetch(Vec::new()))
    }
}

#[test]
fn s04_an_incremental_response_contains_only_changes() {
    let _permit = permit::shared();
    let (cluster, mut client, topic) = one_node("changes", 2, &[]);
    let mut writer = cluster.client(1).expect("a client");
    for version in [7, BY_NAME, 13, BY_ID] {
        let end = writer.list_offset("changes", 0, -1).expect("a response").1;
        let from = |one: i64| fetch(vec![topic.with(vec![part(0, one), part(1, end)])]);
        let (mut session, first) = Session::open(&mut client, version, from(end));
        assert_eq!(first, [(0, 0, 0), (1, 0, 0)]);
        assert_eq!(session.poll(), []);
        // Both partitions have data but only one fits. The other appears once, for its new high
        // watermark.
        for partition in [0, 1] {
            produce(&mut writer, "changes", partition, &[b"new"]);
        }
        let narrow = || FetchRequest { max_bytes: 1, ..fetch(Vec::new()) };
        let got = session.send(narrow());
        assert_eq!((got.len(), got[0].0, got[1]), (2, 0, (1, 0, 0)));
        let batch = got[0].2;
        assert!(batch > 0);
        // The partitions take turns returning records, and the one without any is omitted.
        assert_eq!(session.send(narrow()), [(1, 0, batch)]);
        assert_eq!(session.send(narrow()), [(0, 0, batch)]);
        // An error appears in every response. Recovery appears once, even though the offsets are
        // unchanged.
        let at = |offset| fetch(vec![topic.with(vec![part(0, offset), part(1, end + 1)])]);
        assert_eq!(session.send(at(end + 99)), [(0, OUT_OF_RANGE, 0)]);
        assert_eq!(session.poll(), [(0, OUT_OF_RANGE, 0)]);
        assert_eq!(session.send(at(end + 1)), [(0, 0, 0)]);
        assert_eq!(session.poll(), []);
    }
}

#[test]
fn s05_partitions_that_returned_records_move_to_the_end_of_the_session() {
    let _permit = permit::shared();
    let (_cluster, mut client, topic) = one_node("turns", 3, &[]);
    for partition in 0..3 {
        for _ in 0..4 {
            produce(&mut client, "turns", partition, &[b"backlog"]);
        }
    }
    let narrow = |topics| FetchRequest { max_bytes: 1, ..fetch(topics) };
    let all = || narrow(vec![topic.with((0..3).map(|partition| part(partition, 0)).collect())]);
    let non_empty = |rows: Vec<(i32, i16, usize)>| -> Vec<i32> {
        rows.into_iter().filter(|row| row.2 > 0).map(|row| row.0).collect()
    };
    for version in [7, BY_NAME, 13, BY_ID] {
        let (mut session, first) = Session::open(&mut client, version, all());
        // The full fetch uses request order. Rotation starts with the first incremental fetch.
        assert_eq!(non_empty(first), [0]);
        let mut turns = Vec::new();
        for _ in 0..6 {
            turns.extend(non_empty(session.send(narrow(Vec::new()))));
        }
        assert_eq!(turns, [0, 1, 2, 0, 1, 2], "version {version}");
        // Without a session the order is the request's, every time.
        for _ in 0..3 {
            let response = client.call(version, all()).expect("a response");
            assert_eq!(non_empty(rows(&response)), [0], "version {version}");
        }
    }
}

#[test]
fn s06_sessions_cache_update_and_forget_partitions() {
    let _permit = permit::shared();
    let (_cluster, mut client, topic) = one_node("kept", 3, &[]);
    for partition in 0..3 {
        produce(&mut client, "kept", partition, &[b"one"]);
        produce(&mut client, "kept", partition, &[b"two"]);
    }
    for version in [7, BY_NAME, 13, BY_ID] {
        let opening = fetch(vec![topic.with(vec![part(0, 0)])]);
        let (mut session, first) = Session::open(&mut client, version, opening);
        let both = first[0].2;
        // The broker never advances the fetch offset by itself.
        assert_eq!(session.poll(), [(0, 0, both)]);
        // A resent partition is updated, and a new one is appended.
        let moved = fetch(vec![topic.with(vec![part(0, 1), part(1, 0)])]);
        assert_eq!(session.send(moved), [(0, 0, both / 2), (1, 0, both)]);
        let narrow = FetchPartition { partition_max_bytes: 1, ..part(1, 0) };
        let limited = session.send(fetch(vec![topic.with(vec![part(0, 2), narrow])]));
        assert_eq!(limited, [(1, 0, both / 2)]);
        // A partition in both lists is forgotten. Forgetting an absent partition has no effect.
        let request = FetchRequest {
            forgotten_topics_data: vec![forgotten(&topic, &[1, 2, 7]), forgotten(&topic, &[1])],
            ..fetch(vec![topic.with(vec![part(2, 0)])])
        };
        assert_eq!(session.send(request), []);
        assert_eq!(session.send(fetch(vec![topic.with(vec![part(0, 1)])])), [(0, 0, both / 2)]);
        // A partition listed twice is fetched once, at the offset listed last.
        let twice = fetch(vec![topic.with(vec![part(0, 0), part(0, 1)])]);
        assert_eq!(session.send(twice), [(0, 0, both / 2)]);
    }
}

#[test]
fn s07_an_unknown_topic_is_reported_until_it_is_forgotten() {
    let _permit = permit::shared();
    let (_cluster, mut client, topic) = one_node("known", 1, &[]);
    let unknown = Topic { name: "unknown".into(), id: protocol::Uuid([77; 16]) };
    for (version, error) in [(7, 3), (BY_NAME, 3), (13, 100), (BY_ID, 100)] {
        let opening = fetch(vec![topic.with(vec![part(0, 0)]), unknown.with(vec![part(0, 0)])]);
        let (mut session, first) = Session::open(&mut client, version, opening);
        assert_eq!(first, [(0, 0, 0), (0, error, 0)]);
        for _ in 0..2 {
            assert_eq!(session.poll(), [(0, error, 0)]);
        }
        let forgetting = FetchRequest {
            forgotten_topics_data: vec![forgotten(&unknown, &[0])],
            ..fetch(Vec::new())
        };
        assert_eq!(session.send(forgetting), []);
        assert_eq!(session.poll(), []);
    }
}

#[test]
fn s07_a_session_with_topic_ids_distinguishes_a_recreated_topic() {
    let _permit = permit::shared();
    let (mut cluster, mut client, old) = one_node("recreated", 1, &[]);
    produce(&mut client, "recreated", 0, &[b"of the first"]);
    let mut reader = cluster.client(1).expect("a client");
    let opening = fetch(vec![old.with(vec![part(0, 0)])]);
    let (mut session, first) = Session::open(&mut reader, BY_ID, opening.clone());
    assert!(first[0].2 > 0);
    let request = delete_topics_request(&["recreated"]);
    assert_eq!(client.call(5, request).expect("a response").responses[0].error_code, 0);
    cluster
        .wait_for("the topic to be gone", |cluster| {
            Ok(cluster
                .client(1)?
                .topic_id("recreated")
                .map_or(Ok(()), |_| Err("still there".into())))
        })
        .expect("gone");
    // UNKNOWN_TOPIC_OR_PARTITION while it is deleted, INCONSISTENT_TOPIC_ID once it is recreated.
    assert_eq!(session.poll(), [(0, 3, 0)]);
    cluster.perform(&Action::create_topic("recreated", &[&[1]], &[])).expect("a topic");
    super::wait_until_led(&mut cluster, "recreated", 1);
    let new = Topic::of(&mut client, "recreated");
    assert_ne!(new.id, old.id);
    for _ in 0..2 {
        assert_eq!(session.poll(), [(0, 103, 0)]);
    }
    // Outside the session the old id is UNKNOWN_TOPIC_ID. The new topic is empty and starts at
    // offset 0.
    let got = rows(&client.call(BY_ID, opening).expect("a response"));
    assert_eq!(got, [(0, 100, 0)]);
    let request = fetch(vec![new.with(vec![part(0, 0)])]);
    assert_eq!(rows(&client.call(BY_ID, request).expect("a response")), [(0, 0, 0)]);
    assert_eq!(session.send(fetch(vec![new.with(vec![part(0, 0)])])), [(0, 103, 0), (0, 0, 0)]);
    // The name refers to the new topic.
    let request = fetch(vec![new.with(vec![part(0, 1)])]);
    assert_eq!(rows(&client.call(BY_NAME, request).expect("a response")), [(0, 1, 0)]);
}
