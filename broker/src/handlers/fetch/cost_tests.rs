//! Tests that fetches and ticks do no work for idle partitions, by counting how often each partition
//! is locked, and that the partitions they skip are not neglected.

use std::sync::atomic::Ordering;

use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::records::ProducerStamp;
use protocol::{RequestBody, Uuid};
use replication::fetch_session::{PACED_PARTITIONS, request_pacing};

use crate::handlers::testing::{Inbox, TestBroker, batch, produce, response_of, topic_id};

const VERSION: i16 = 17;
const PARTITIONS: i32 = 24;
const CONSUMER: i32 = -1;
const FOLLOWER: i32 = 2;

/// A fetch session that starts with the first `PARTITIONS` partitions.
struct Session<'a> {
    broker: &'a TestBroker,
    replica_id: i32,
    id: i32,
    epoch: i32,
    min_bytes: i32,
    is_paced: bool,
}

impl<'a> Session<'a> {
    /// Opens the session, and fetches once more to make all of its partitions idle.
    fn open(broker: &'a TestBroker, replica_id: i32) -> Self {
        let mut session =
            Session { broker, replica_id, id: 0, epoch: 0, min_bytes: 1, is_paced: false };
        let all: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
        session.id = response(&session.send(&all, 0)).session_id;
        assert!(response(&session.send(&[], 0)).responses.is_empty());
        session
    }

    /// Sends a fetch that moves these partitions to these offsets.
    fn send(&mut self, moved: &[(i32, i64)], max_wait_ms: i32) -> Inbox {
        let topics = moved.iter().map(|&(partition, fetch_offset)| FetchTopic {
            topic_id: topic_id(1),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset,
                partition_max_bytes: 10_000,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        });
        let mut request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: self.min_bytes,
            max_bytes: 100_000,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        request.replica_state.replica_id = self.replica_id;
        request.replica_state.replica_epoch = 0;
        if self.is_paced {
            request_pacing(&mut request);
        }
        self.epoch += 1;
        self.broker.send(VERSION, request)
    }
}

fn response(inbox: &Inbox) -> FetchResponse {
    response_of::<FetchRequest>(inbox, VERSION)
}

fn broker(replicas: &[i32]) -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, replicas); PARTITIONS as usize]);
    broker
}

fn write(broker: &TestBroker, partition: i32) {
    broker.call(9, produce(1, "t", &[(partition, batch(&[1], ProducerStamp::NONE))]));
}

fn tick(broker: &TestBroker, after_ms: u64) {
    broker.clock.advance(after_ms);
    broker.core.replicas.on_tick();
}

/// How often each partition has been locked since the last call.
fn take_visits(broker: &TestBroker) -> Vec<u64> {
    let partitions = broker.core.replicas.online_partitions();
    partitions.iter().map(|partition| partition.visits.swap(0, Ordering::Relaxed)).collect()
}

#[test]
fn replicating_and_consuming_one_partition_leaves_the_idle_ones_to_the_scrub() {
    let broker = broker(&[1, 2]);
    let mut follower = Session::open(&broker, FOLLOWER);
    let mut consumer = Session::open(&broker, CONSUMER);
    tick(&broker, 15_000);
    take_visits(&broker);
    let mut replicated = follower.send(&[], 60_000);
    for offset in 0..10 {
        let consumed = consumer.send(&[(0, offset)], 60_000);
        write(&broker, 0);
        assert_eq!(response(&replicated).responses.len(), 1);
        replicated = follower.send(&[(0, offset + 1)], 60_000);
        assert_eq!(response(&consumed).responses[0].partitions[0].high_watermark, offset + 1);
        // This runs both the ISR check and the scan for file maintenance.
        tick(&broker, 15_000);
    }
    // The scrub visits each partition once in a pass, and a pass starts at every second tick.
    assert_eq!(take_visits(&broker)[1..], [5; PARTITIONS as usize - 1]);
}

#[test]
fn a_delayed_fetch_checks_only_the_partition_that_changed() {
    let broker = broker(&[1]);
    let mut consumer = Session::open(&broker, CONSUMER);
    let batch_bytes = batch(&[1], ProducerStamp::NONE).len() as i32;
    consumer.min_bytes = PARTITIONS * batch_bytes;
    write(&broker, 0);
    let delayed = consumer.send(&[], 60_000);
    take_visits(&broker);
    (1..PARTITIONS - 1).for_each(|partition| write(&broker, partition));
    let visits = take_visits(&broker);
    assert_eq!((visits[0], visits[1]), (0, visits[PARTITIONS as usize - 2]));
    assert!(delayed.is_empty(), "one batch is missing");
    write(&broker, PARTITIONS - 1);
    assert_eq!(response(&delayed).responses[0].partitions.len(), PARTITIONS as usize);
}

/// The partitions for which the broker has proposed a new ISR.
fn proposed(broker: &TestBroker) -> Vec<(Uuid, i32)> {
    let mut proposed = Vec::new();
    for call in broker.calls() {
        let RequestBody::AlterPartition(request) = call.request else { continue };
        for topic in request.topics {
            proposed.extend(topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)));
        }
    }
    proposed
}

#[test]
fn h09_lag_counts_from_the_last_fetch_that_skipped_the_partition() {
    let broker = broker(&[1, 2]);
    let mut follower = Session::open(&broker, FOLLOWER);
    for _ in 0..8 {
        tick(&broker, 15_000);
        assert!(response(&follower.send(&[], 0)).responses.is_empty());
    }
    write(&broker, 3);
    tick(&broker, 30_000);
    assert_eq!(proposed(&broker), [], "caught up exactly replica.lag.time.max.ms ago");
    tick(&broker, 15_000);
    assert_eq!(proposed(&broker), [(topic_id(1), 3)]);
}

#[test]
fn h09_a_follower_that_falls_behind_an_unchanged_partition_leaves_the_isr() {
    let broker = broker(&[1, 2]);
    let mut follower = Session::open(&broker, FOLLOWER);
    write(&broker, 3);
    response(&follower.send(&[(3, 1)], 0));
    tick(&broker, 15_000);
    response(&follower.send(&[(3, 0)], 0));
    tick(&broker, 15_000);
    assert_eq!(proposed(&broker), []);
    tick(&broker, 15_000);
    assert_eq!(proposed(&broker), [(topic_id(1), 3)]);
}

#[test]
fn s01_a_superseded_fetch_does_not_consume_the_wake_up_of_its_successor() {
    let broker = broker(&[1]);
    let mut consumer = Session::open(&broker, CONSUMER);
    let (first, second) = (consumer.send(&[], 60_000), consumer.send(&[], 60_000));
    write(&broker, 5);
    assert_eq!(response(&first).error_code, 71);
    assert_eq!(response(&second).responses[0].partitions[0].partition_index, 5);
}

#[test]
fn a_skipped_partition_counts_as_fetched() {
    let broker = broker(&[1]);
    let mut consumer = Session::open(&broker, CONSUMER);
    for _ in 0..3 {
        response(&consumer.send(&[], 0));
    }
    let (_, all) = broker.core.replicas.counts().totals();
    assert_eq!(all.fetch_requests, 5 * PARTITIONS as u64);
}

/// The partitions in a response, and those of them that have records.
fn listed(inbox: &Inbox) -> (Vec<i32>, Vec<i32>) {
    let partitions: Vec<_> =
        response(inbox).responses.into_iter().flat_map(|topic| topic.partitions).collect();
    let with_records = partitions.iter().filter(|it| !it.records.as_ref().unwrap().is_empty());
    let with_records = with_records.map(|it| it.partition_index).collect();
    (partitions.iter().map(|it| it.partition_index).collect(), with_records)
}

#[test]
fn only_a_paced_fetch_spreads_a_burst_and_the_busy_partition_is_not_kept_waiting() {
    const MANY: i32 = PARTITIONS + 2 * PACED_PARTITIONS as i32 + 10;
    const BUSY: i32 = MANY / 2;
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1][..]); MANY as usize]);
    let [mut plain, mut paced] = [CONSUMER; 2].map(|id| Session::open(&broker, id));
    paced.is_paced = true;

    let added: Vec<_> = (PARTITIONS..MANY).map(|partition| (partition, 0)).collect();
    assert_eq!(listed(&plain.send(&added, 0)).0.len(), added.len());
    // These fetches have no records, and respond at once only because partitions are left.
    let sizes = [(&added[..], 60_000), (&[], 60_000), (&[], 0)]
        .map(|(moved, max_wait_ms)| listed(&paced.send(moved, max_wait_ms)).0.len());
    assert_eq!(sizes, [PACED_PARTITIONS, PACED_PARTITIONS, 10]);

    write(&broker, BUSY);
    for session in [&mut plain, &mut paced] {
        assert_eq!(listed(&session.send(&[], 0)).1, [BUSY]);
        assert!(listed(&session.send(&[(BUSY, 1)], 0)).0.is_empty());
    }
    (0..MANY).for_each(|partition| write(&broker, partition));
    assert_eq!(listed(&plain.send(&[], 0)).1.len(), MANY as usize);
    let mut received = listed(&paced.send(&[], 60_000)).1;
    assert_eq!((received.len(), received.last()), (PACED_PARTITIONS, Some(&BUSY)));
    for _ in 0..2 {
        let end = |partition: &i32| (*partition, 1 + i64::from(*partition == BUSY));
        let moved: Vec<_> = received.iter().map(end).collect();
        received.extend(listed(&paced.send(&moved, 60_000)).1);
    }
    received.sort_unstable();
    assert_eq!(received, Vec::from_iter(0..MANY));
}
