//! Tests for delayed fetches whose topic is deleted or whose client disconnects, and for zero topic
//! ids and negative sizes. Expected responses match Kafka 4.4.0.

use controller::records::RemoveTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::records::ProducerStamp;
use protocol::{Records, Uuid};

use crate::handlers::testing::{TestBroker, batch, produce, response_of, topic_id};

fn topic(name: &str, id: Uuid, partitions: &[i32]) -> FetchTopic {
    let requested = |partition: &i32| FetchPartition {
        partition: *partition,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    FetchTopic {
        topic: name.into(),
        topic_id: id,
        partitions: partitions.iter().map(requested).collect(),
        ..FetchTopic::default()
    }
}

fn fetch(topics: Vec<FetchTopic>, session: (i32, i32), max_wait_ms: i32) -> FetchRequest {
    FetchRequest {
        max_bytes: 1 << 20,
        min_bytes: 1,
        max_wait_ms,
        session_id: session.0,
        session_epoch: session.1,
        topics,
        ..FetchRequest::default()
    }
}

/// Topic name or id, partition, error, and whether there is a list of aborted transactions.
fn summary(response: &FetchResponse) -> Vec<(&str, Uuid, i32, i16, bool)> {
    let topics = response.responses.iter();
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|summary| {
            let aborted = summary.aborted_transactions.is_some();
            let (index, error) = (summary.partition_index, summary.error_code);
            (topic.topic.as_str(), topic.topic_id, index, error, aborted)
        })
    });
    each.collect()
}

#[test]
fn f04_topic_deleted_during_delay_keeps_its_position_and_unknown_topics_come_last() {
    for version in [12, 13, 17] {
        let broker = TestBroker::new();
        let deleted = broker.add_topic("going", 1, &[(1, &[1])]);
        let kept = broker.add_topic("staying", 2, &[(1, &[1])]);
        let unknown_id = Uuid([9; 16]);
        let topics = vec![
            topic("nobody", unknown_id, &[0]),
            topic("going", deleted, &[0]),
            topic("staying", kept, &[0]),
        ];
        let inbox = broker.send(version, fetch(topics.clone(), (0, -1), 10_000));
        assert!(inbox.is_empty(), "the fetch is delayed");
        broker.apply(&[RemoveTopic { topic_id: Some(deleted.into()) }.into()]);
        let response: FetchResponse = response_of::<FetchRequest>(&inbox, version);
        let by_id = version >= 13;
        let name = |name: &'static str| if by_id { "" } else { name };
        let id = |id: Uuid| if by_id { id } else { Uuid::ZERO };
        let unknown = if by_id { 100 } else { 3 };
        let in_place = [
            (name("going"), id(deleted), 0, 3, false),
            (name("staying"), id(kept), 0, 0, false),
            (name("nobody"), id(unknown_id), 0, unknown, true),
        ];
        assert_eq!(summary(&response), in_place, "version {version}");
        // A new request treats the deleted topic as unknown.
        let response = broker.call(version, fetch(topics, (0, -1), 0));
        let after_deletion = [
            (name("staying"), id(kept), 0, 0, false),
            (name("nobody"), id(unknown_id), 0, unknown, true),
            (name("going"), id(deleted), 0, unknown, true),
        ];
        assert_eq!(summary(&response), after_deletion, "version {version}");
    }
}

#[test]
fn p05_half_close_completes_delayed_fetch() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(1, &[1])]);
    let inbox = broker.send(17, fetch(vec![topic("t", id, &[0])], (0, -1), 60_000));
    assert!(inbox.is_empty());
    assert_eq!(broker.core.replicas.purgatories()[1].1.delayed, 1);
    inbox.disconnect();
    let response: FetchResponse = response_of::<FetchRequest>(&inbox, 17);
    assert_eq!(summary(&response), [("", id, 0, 0, false)]);
    assert_eq!(broker.core.replicas.purgatories()[1].1.delayed, 0);
}

#[test]
fn entry_after_zero_topic_id_fails_whole_request() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(1, &[1])]);
    let (zero, unknown_id) = (Uuid::ZERO, Uuid([9; 16]));
    for version in [13, 17, 18] {
        let call = |topics: Vec<FetchTopic>, session| {
            let response: FetchResponse = broker.call(version, fetch(topics, session, 0));
            let summary = summary(&response)
                .iter()
                .map(|summary| (summary.1, summary.2, summary.3))
                .collect();
            (response.error_code, response.session_id, summary)
        };
        type Summary = (i16, i32, Vec<(Uuid, i32, i16)>);
        let refused = |session_id| -> Summary { (-1, session_id, Vec::new()) };
        let none = (0, -1);
        assert_eq!(call(vec![topic("", zero, &[5])], none), (0, 0, vec![(zero, 5, 100)]));
        assert_eq!(call(vec![topic("", zero, &[0, 1])], none), refused(0));
        let both = || vec![topic("", zero, &[0]), topic("t", id, &[0])];
        let summary = vec![(id, 0, 0), (zero, 0, 100)];
        assert_eq!(call(both(), none), (0, 0, summary.clone()));
        let unknown_first = vec![topic("", unknown_id, &[0]), topic("", zero, &[0])];
        assert_eq!(call(unknown_first, none), (0, 0, vec![(unknown_id, 0, 100), (zero, 0, 100)]));
        let zero_first = vec![topic("", zero, &[0]), topic("", unknown_id, &[0])];
        assert_eq!(call(zero_first, none), refused(0));
        // Unknown partitions are listed after unknown topic ids.
        let unknown_partition = vec![topic("t", id, &[9]), topic("", zero, &[0])];
        assert_eq!(call(unknown_partition, none), refused(0));
        // The session survives the error.
        assert_eq!(call(vec![topic("", zero, &[0, 1])], (0, 0)), refused(0));
        let (error, session, first) = call(both(), (0, 0));
        assert_eq!((error, first), (0, summary));
        assert_eq!(call(vec![topic("", unknown_id, &[0])], (session, 1)), refused(session));
        assert_eq!(call(Vec::new(), (session, 2)), refused(session));
        assert_eq!(call(Vec::new(), (session, 2)), (71, 0, Vec::new()));
    }
}

#[test]
fn f01_negative_partition_max_bytes_fails_only_with_data() {
    let broker = TestBroker::new();
    let id = broker.add_topic("t", 1, &[(1, &[1]), (1, &[1])]);
    broker.call(9, produce(1, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
    for version in [4, 12, 17] {
        for size in [-1, i32::MIN] {
            let mut requested = topic("t", id, &[0, 1]);
            for partition in &mut requested.partitions {
                partition.partition_max_bytes = size;
            }
            let response = broker.call(version, fetch(vec![requested], (0, -1), 0));
            let partitions = &response.responses[0].partitions;
            let offsets: Vec<_> = partitions
                .iter()
                .map(|summary| (summary.error_code, summary.high_watermark))
                .collect();
            assert_eq!(offsets, [(-1, -1), (0, 0)], "version {version}, {size}");
            assert_eq!(partitions[0].records.as_ref().map(Records::len), Some(0));
        }
    }
    assert_eq!(topic_id(1), id);
}

/// Broker 1 leads `t` and has one record that its follower, broker 2, lacks.
fn with_unreplicated_record() -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1, 2])]);
    broker.call(9, produce(1, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
    broker
}

fn follower_fetch(offset: i64, session: (i32, i32), max_wait_ms: i32) -> FetchRequest {
    let mut topic = topic("t", Uuid::ZERO, &[0]);
    topic.partitions[0].fetch_offset = offset;
    FetchRequest { replica_id: 2, ..fetch(vec![topic], session, max_wait_ms) }
}

#[test]
fn h01_follower_learns_the_high_watermark_one_fetch_after_advancing_it() {
    let broker = with_unreplicated_record();
    let reported = [0, 1, 1].map(|offset| {
        let response = broker.call(12, follower_fetch(offset, (0, -1), 0));
        let partition = &response.responses[0].partitions[0];
        (partition.high_watermark, partition.last_stable_offset)
    });
    assert_eq!(reported, [(0, 0), (0, 0), (1, 1)]);
}

#[test]
fn h01_delayed_fetch_returns_the_high_watermark_that_it_advanced() {
    let broker = with_unreplicated_record();
    let session = broker.call(12, follower_fetch(0, (0, 0), 500)).session_id;
    let inbox = broker.send(12, follower_fetch(1, (session, 1), 500));
    assert!(inbox.is_empty(), "a new high watermark does not end the wait");
    broker.clock.advance(500);
    broker.core.on_tick();
    let response = response_of::<FetchRequest>(&inbox, 12);
    assert_eq!(response.responses[0].partitions[0].high_watermark, 1);
}
