//! A live cluster under load, whose polled state is older or newer than its streamed events.

use std::collections::BTreeSet;

use broker::core::details::{RecordKind, RecordView};
use protocol::TopicPartition;
use replication::trace::Event;
use serde_json::{Value, json};
use testkit::model::Snapshot;

use super::sources::{Calls, show, simulate};
use super::{Page, column, find};
use crate::Recording;

const MS: u64 = 1000;

/// Feeds a recording of partition `t-0`, which broker 1 leads and broker 2 follows.
struct Feed {
    recording: Recording,
    snapshot: Snapshot,
    now_us: u64,
    end: i64,
    /// The time of each snapshot and event.
    times_us: Vec<u64>,
}

impl Feed {
    fn new() -> Self {
        let text = "{version: 1, title: t, topics: {t: {replicas: [[1, 2]]}}, steps: [heal]}";
        let snapshot = simulate(text).snapshot(false);
        let (recording, times_us) = Default::default();
        let mut feed = Self { recording, snapshot, now_us: 0, end: 0, times_us };
        feed.poll(0, [0, 0]);
        feed
    }

    /// Records a snapshot with this last stable offset, and each replica's log end.
    fn poll(&mut self, stable: i64, log_ends: [i64; 2]) {
        let replicas = &mut self.snapshot.topics[0].partitions[0].replicas;
        for (replica, log_end) in replicas.iter_mut().zip(log_ends) {
            (replica.log_end, replica.high_watermark) = (Some(log_end), Some(self.end));
            replica.last_stable_offset = Some(stable);
        }
        self.now_us += MS;
        self.times_us.push(self.now_us);
        self.recording.snapshot(self.now_us, &self.snapshot);
    }

    fn event(&mut self, node: i32, mut event: Value, request: Value) {
        (event["partition"], event["why"]) = (json!("t-0"), json!("AppendedByLeader"));
        let event: Event = serde_json::from_value(event).unwrap();
        let request: Option<_> = serde_json::from_value(request).unwrap();
        self.now_us += 10 * MS;
        self.times_us.push(self.now_us);
        self.recording.event(self.now_us, node, &event, request.as_ref());
    }

    fn append(&mut self, node: i32, kind: &str) {
        let (from, end) = (self.end, self.end + 1);
        let event =
            json!({ "event": kind, "leader_epoch": 0, "base_offset": from, "log_end": end });
        self.event(node, event, Value::Null);
    }

    /// Replicates and commits a record. Without a `kind`, the lab has not read it.
    fn write(&mut self, kind: Option<RecordKind>) {
        self.append(1, "AppendedAsLeader");
        self.append(2, "AppendedAsFollower");
        let offset = self.end;
        self.end += 1;
        for node in [1, 2] {
            let moved = json!({ "event": "HighWatermarkMoved", "from": offset, "to": self.end });
            self.event(node, moved, Value::Null);
        }
        let record = kind.map(|kind| RecordView {
            offset,
            epoch: 0,
            key: None,
            value: Some(offset.to_string()),
            producer_id: 7,
            producer_epoch: 0,
            sequence: 0,
            kind,
        });
        self.recording.records(&TopicPartition::new("t", 0), record.as_slice());
    }

    fn consume(&mut self, read_committed: bool) {
        let served = json!({ "event": "FetchServed", "reader": -1, "fetch_offset": 0,
            "end_offset": self.end, "high_watermark": self.end });
        let fetch = json!({ "read_committed": read_committed, "returned_partitions": 1 });
        self.event(1, served, json!({ "client_id": "app", "fetch": fetch }));
    }

    fn show(mut self) -> Page {
        self.recording.advance(self.now_us);
        show(self.recording, &Calls::default())
    }
}

/// A transaction at offset 0, which the last poll found open.
fn open_transaction() -> Feed {
    let mut feed = Feed::new();
    feed.write(Some(RecordKind::Transactional));
    feed.poll(0, [1, 1]);
    feed
}

fn last_stable(page: &Page) -> Value {
    column(&page.frame()["partition"]["replicas"], "last_stable")
}

#[test]
fn a_read_committed_fetch_moves_the_last_stable_offset_before_the_next_poll() {
    for (read_committed, stable) in [(true, 2), (false, 0)] {
        let mut feed = open_transaction();
        feed.write(None);
        feed.consume(read_committed);
        let page = feed.show();
        assert_eq!(find(&page.frame()["clients"], "kind", "consumer")["position"], 2);
        assert_eq!(last_stable(&page), json!([stable, stable]));
    }
}

#[test]
fn a_later_poll_exposes_a_fetch_beyond_the_last_stable_offset() {
    let mut feed = open_transaction();
    feed.consume(true);
    feed.poll(0, [1, 1]);
    assert_eq!(last_stable(&feed.show()), json!([0, 0]));
}

#[test]
fn the_last_stable_offset_agrees_with_the_records_between_polls() {
    let mut feed = open_transaction();
    feed.write(Some(RecordKind::Commit));
    let committed_us = feed.now_us;
    feed.write(Some(RecordKind::Transactional));
    assert_eq!(last_stable(feed.show().seek(committed_us)), json!([2, 2]));

    let mut feed = Feed::new();
    feed.write(Some(RecordKind::Transactional));
    let page = feed.show();
    assert_eq!(last_stable(&page), json!([0, 0]));
    assert_eq!(page.replica(1)["cells"][0]["transaction"], "open");

    let mut feed = Feed::new();
    feed.write(None);
    assert_eq!(last_stable(&feed.show()), json!([1, 1]));
}

#[test]
fn steady_transactions_have_one_calm_explanation() {
    let mut feed = Feed::new();
    for _ in 0..12 {
        let start = feed.end;
        for _ in 0..2 {
            feed.write(Some(RecordKind::Transactional));
            feed.now_us += 300 * MS;
        }
        // Each node responds to a poll at its own time, which can be after its next append.
        feed.poll(start, [feed.end, feed.end + 1]);
        feed.poll(start, [feed.end + 1, feed.end + 1]);
        feed.write(Some(RecordKind::Commit));
    }
    let (times_us, mut page) = (feed.times_us.clone(), feed.show());
    let steady = times_us.into_iter().filter(|at_us| *at_us > 1000 * MS);
    let explanations: BTreeSet<String> =
        steady.map(|at_us| page.seek(at_us).frame()["explanation"].to_string()).collect();
    assert_eq!(explanations.len(), 1, "{:#?}", explanations.iter().take(5).collect::<Vec<_>>());
    assert_eq!(page.explains("keeping up").frame()["explanation"]["tone"], "ok");
}

#[test]
fn steady_traffic_hides_neither_a_long_transaction_nor_a_stuck_follower() {
    let mut feed = open_transaction();
    let opened_us = feed.now_us;
    for _ in 0..12 {
        feed.now_us += 500 * MS;
        feed.write(Some(RecordKind::Plain));
    }
    let long_us = feed.now_us;
    feed.append(1, "AppendedAsLeader");
    feed.now_us += 1500 * MS;
    let mut page = feed.show();
    page.explains("waiting for broker 2");
    for (at_us, tone) in [(opened_us, "info"), (long_us, "waiting")] {
        page.seek(at_us).explains("Last stable offset is 0");
        assert_eq!(page.frame()["explanation"]["tone"], tone);
    }
}
