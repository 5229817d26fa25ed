//! Tests that a session of idle partitions still reports every change (S04) and wakes its delayed
//! fetch (F04).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::records::RemoveTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{DeleteRecordsRequest, FetchRequest, FetchResponse};
use protocol::records::ProducerStamp;
use protocol::{TopicPartition, Uuid};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use replication::time::{Instant, Now};

use crate::handlers::testing::{Inbox, TestBroker, batch, log_end, produce, response_of};

const VERSION: i16 = 17;
const PARTITIONS: i32 = 4;

/// A partition's error code, high watermark and log start offset.
type Offsets = (i16, i64, i64);

/// A consumer with a fetch session.
struct Consumer<'a> {
    broker: &'a TestBroker,
    topic_id: Uuid,
    session: (i32, i32),
    /// The next offset of each partition.
    positions: BTreeMap<i32, i64>,
    /// Partitions whose new position has not been sent to the session.
    moved: Vec<i32>,
    reported: BTreeMap<i32, Offsets>,
    polls: u64,
}

impl<'a> Consumer<'a> {
    fn new(broker: &'a TestBroker, topic_id: Uuid) -> Self {
        let positions = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
        let moved = (0..PARTITIONS).collect();
        Consumer {
            broker,
            topic_id,
            session: (0, 0),
            positions,
            moved,
            reported: BTreeMap::new(),
            polls: 0,
        }
    }

    fn request(&self, partitions: &[i32], session: (i32, i32), max_wait_ms: i32) -> FetchRequest {
        let partitions = partitions.iter().map(|partition| FetchPartition {
            partition: *partition,
            fetch_offset: self.positions[partition],
            partition_max_bytes: 10_000,
            ..FetchPartition::default()
        });
        let topic = FetchTopic {
            topic_id: self.topic_id,
            partitions: partitions.collect(),
            ..FetchTopic::default()
        };
        let is_named = !topic.partitions.is_empty();
        FetchRequest {
            session_id: session.0,
            session_epoch: session.1,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 100_000,
            topics: is_named.then_some(topic).into_iter().collect(),
            ..FetchRequest::default()
        }
    }

    fn send(&mut self) -> Inbox {
        let moved = std::mem::take(&mut self.moved);
        self.broker.send(VERSION, self.request(&moved, self.session, 500))
    }

    /// Expires the fetch if it is still delayed, applies the response and returns its partition
    /// count.
    fn receive(&mut self, inbox: &Inbox) -> usize {
        self.polls += 1;
        let monotonic = Instant(Duration::from_secs(10));
        self.broker.core.replicas.expire(Now { monotonic, wall_clock_ms: 0 });
        let response: FetchResponse = response_of::<FetchRequest>(inbox, VERSION);
        assert_eq!(response.error_code, 0);
        self.session = (response.session_id, self.session.1 + 1);
        let reported: Vec<_> =
            response.responses.iter().flat_map(|topic| &topic.partitions).collect();
        for reported in &reported {
            self.reported.insert(reported.partition_index, offsets(reported));
            let end = log_end_of(reported);
            if end > self.positions[&reported.partition_index] {
                self.positions.insert(reported.partition_index, end);
                self.moved.push(reported.partition_index);
            }
        }
        reported.len()
    }

    fn poll(&mut self) -> usize {
        let inbox = self.send();
        self.receive(&inbox)
    }

    /// The current state according to a sessionless fetch.
    fn sessionless_view(&self) -> BTreeMap<i32, Offsets> {
        let all: Vec<i32> = (0..PARTITIONS).collect();
        let request = self.request(&all, (0, -1), 0);
        let response: FetchResponse = self.broker.call(VERSION, request);
        let reported = response.responses.iter().flat_map(|topic| &topic.partitions);
        reported.map(|reported| (reported.partition_index, offsets(reported))).collect()
    }
}

fn offsets(reported: &PartitionData) -> Offsets {
    (reported.error_code, reported.high_watermark, reported.log_start_offset)
}

fn log_end_of(reported: &PartitionData) -> i64 {
    let bytes = reported.records.as_ref().map(|records| records.read().expect("in memory"));
    let bytes = bytes.unwrap_or_default();
    let batches = protocol::records::Batches::new(bytes);
    batches
        .map(|batch| batch.expect("whole").view().header().next_offset().get())
        .max()
        .unwrap_or(0)
}

/// Partitions 0 and 1 have one replica. Broker 2 follows partitions 2 and 3, and its fetches
/// advance their high watermarks.
fn broker() -> (TestBroker, Uuid) {
    let broker = TestBroker::new();
    let topic_id = broker.add_topic("t", 1, &[(1, &[1]), (1, &[1]), (1, &[1, 2]), (1, &[1, 2])]);
    (broker, topic_id)
}

fn write(broker: &TestBroker, partition: i32) {
    let records = batch(&[1, 2], ProducerStamp::NONE);
    let _response = broker.send(9, produce(1, "t", &[(partition, records)]));
}

fn delete(broker: &TestBroker, partition: i32, offset: i64) {
    let partitions =
        vec![DeleteRecordsPartition { partition_index: partition, offset, ..Default::default() }];
    let topic = DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1, ..Default::default() };
    let _response = broker.send(2, request);
    broker.commit_deletions(&broker.core.replicas);
}

/// Sends a follower fetch from broker 2 at the log end offset.
fn follow(broker: &TestBroker, topic_id: Uuid, partition: i32) {
    let mut request = FetchRequest {
        max_bytes: 1000,
        topics: vec![FetchTopic {
            topic_id,
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: log_end(broker, "t", partition),
                log_start_offset: 0,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    request.replica_state.replica_id = 2;
    request.replica_state.replica_epoch = 0;
    let _response = broker.send(VERSION, request);
}

#[test]
fn empty_polls_watch_only_their_session_and_report_changes() {
    let (broker, topic_id) = broker();
    let mut consumer = Consumer::new(&broker, topic_id);
    assert_eq!(consumer.poll(), 4, "full response");
    for _ in 0..50 {
        assert_eq!(consumer.poll(), 0);
    }
    let fetches = broker.core.replicas.purgatories()[1].1;
    assert_eq!(fetches.delayed, 0);
    // Four entries are from the full fetch. The session's list is purged at every 16th entry.
    assert_eq!(fetches.watched, 4 + 50 % 16);
    write(&broker, 0);
    assert_eq!(consumer.poll(), 1, "records");
    assert_eq!((consumer.poll(), consumer.poll()), (0, 0));
    delete(&broker, 0, 1);
    assert_eq!(consumer.poll(), 1, "log start offset changed");
    write(&broker, 2);
    assert_eq!(consumer.poll(), 0, "not committed");
    follow(&broker, topic_id, 2);
    assert_eq!(consumer.poll(), 1, "committed");
    assert_eq!((consumer.poll(), consumer.poll()), (0, 0));
    broker.elect(topic_id, 2, 2);
    broker.elect(topic_id, 1, -1);
    while consumer.poll() > 0 {}
    assert_eq!(consumer.reported, consumer.sessionless_view(), "followers serve consumer fetches");
    broker.apply(&[RemoveTopic { topic_id: Some(topic_id.into()) }.into()]);
    assert_eq!(consumer.poll(), 4, "all partitions are unknown");
    assert_eq!(consumer.reported[&0].0, 3);
}

#[test]
fn change_to_any_partition_wakes_idle_fetch() {
    let (broker, topic_id) = broker();
    let mut consumer = Consumer::new(&broker, topic_id);
    for partition in [3, 1, 0, 2, 0] {
        for _ in 0..3 {
            consumer.poll();
        }
        let inbox = consumer.send();
        follow(&broker, topic_id, partition);
        assert!(inbox.is_empty());
        write(&broker, partition);
        if partition >= 2 {
            assert!(inbox.is_empty(), "not committed");
            follow(&broker, topic_id, partition);
        }
        assert!(!inbox.is_empty(), "woken by partition {partition}");
        assert_eq!(consumer.receive(&inbox), 1);
    }
}

#[test]
fn s04_idle_session_matches_sessionless_fetch_after_random_changes() {
    for seed in 0..12 {
        let (broker, topic_id) = broker();
        let mut consumer = Consumer::new(&broker, topic_id);
        let mut random = SmallRng::seed_from_u64(seed);
        let mut empty_polls = 0;
        for step in 0..60 {
            for _ in 0..random.random_range(1..4) {
                empty_polls += usize::from(consumer.poll() == 0);
            }
            let inbox = random.random_bool(0.5).then(|| consumer.send());
            let partition = random.random_range(0..PARTITIONS);
            match random.random_range(0..7) {
                0 | 1 => write(&broker, partition),
                2 | 3 => follow(&broker, topic_id, partition),
                4 => {
                    let committed = consumer.sessionless_view()[&partition].1;
                    delete(&broker, partition, random.random_range(0..=committed.max(0)));
                }
                5 => broker.elect(
                    topic_id,
                    partition,
                    *[1, 1, 2, -1].choose(&mut random).expect("one"),
                ),
                _ => broker.set_config(2, "t", "retention.ms", &format!("{}", 100_000 + step)),
            }
            if let Some(inbox) = inbox {
                consumer.receive(&inbox);
            }
            // Returned records advance the position; the next poll reports the offsets.
            consumer.poll();
            if consumer.moved.is_empty() {
                assert_eq!(
                    consumer.reported,
                    consumer.sessionless_view(),
                    "seed {seed}, step {step}"
                );
            }
        }
        assert!(empty_polls > 20, "seed {seed}: only {empty_polls} polls were empty");
    }
}

#[test]
fn s06_session_update_forces_a_read() {
    let (broker, topic_id) = broker();
    write(&broker, 0);
    write(&broker, 3);
    let mut consumer = Consumer::new(&broker, topic_id);
    consumer.moved.retain(|partition| *partition != 3);
    while consumer.poll() > 0 {}
    consumer.poll();
    consumer.moved.push(3);
    assert_eq!(consumer.poll(), 1, "added partition");
    follow(&broker, topic_id, 3);
    assert_eq!(consumer.poll(), 1, "its records");
    while consumer.poll() > 0 {}
    consumer.poll();
    consumer.positions.insert(0, 0);
    consumer.moved.push(0);
    assert_eq!(consumer.poll(), 1, "records after seeking back");
}

#[test]
fn abandoned_session_does_not_retain_deleted_partition() {
    let (broker, topic_id) = broker();
    let mut consumer = Consumer::new(&broker, topic_id);
    while consumer.poll() > 0 {}
    consumer.poll();
    consumer.poll();
    let partition = broker.core.replicas.partition(&TopicPartition::new("t", 1), topic_id);
    let partition = Arc::downgrade(&partition.expect("here"));
    assert!(partition.upgrade().is_some());
    broker.apply(&[RemoveTopic { topic_id: Some(topic_id.into()) }.into()]);
    assert!(partition.upgrade().is_none(), "the partition's files are released");
}

#[test]
fn h01_a_follower_without_a_session_reports_its_progress() {
    let (broker, topic_id) = broker();
    write(&broker, 2);
    for _ in 0..3 {
        follow(&broker, topic_id, 2);
    }
    let consumer = Consumer::new(&broker, topic_id);
    assert_eq!(consumer.sessionless_view()[&2], (0, 2, 0));
}
