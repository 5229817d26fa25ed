//! Long polling (F02) and fetch sessions (S01, S04) as seen in the request log
//! (`highwater.request.log.enable`).
//!
//! The assertions on times hold on any machine: a fetch that expires spent at least its wait time
//! in the broker, and one that completes immediately has a remote time of zero.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use protocol::messages::FetchRequest;
use serde_json::Value;
use tempfile::TempDir;
use testkit::client::Client;
use testkit::metrics::MetricsPage;
use testkit::real::{Cluster, free_ports};

use super::{BY_ID, FOREVER_MS, Topic, fetch, one_node, part, rows};
use crate::support::topics::produce;
use crate::support::{TIMEOUT, permit};

const TOPIC: &str = "polled";
const WAIT_MS: i32 = 400;
/// Long enough for all readers of a test to wait at once.
const LONG_WAIT_MS: i32 = 5000;
const READERS: usize = 40;
const TOO_MUCH: i32 = 1 << 20;

/// The test's own fetches that are logged so far, without those of snapshots, oldest first.
fn fetches(log: &Path) -> Vec<Value> {
    let text = fs::read_to_string(log).unwrap_or_default();
    // The last line may be half written.
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let is_own =
        |header: &Value| header["requestApiKeyName"] == "FETCH" && header["clientId"] == "testkit";
    lines.filter(|line| is_own(&line["requestHeader"])).collect()
}

/// Waits until exactly `number` fetches are logged, and returns the last.
fn line(cluster: &mut Cluster, log: &Path, number: usize) -> Value {
    let found = cluster.wait_for("the line of a fetch", |_| {
        let mut fetches = fetches(log);
        Ok(if fetches.len() == number {
            Ok(fetches.remove(number - 1))
        } else {
            Err(format!("{} lines", fetches.len()))
        })
    });
    found.expect("a line")
}

fn number(line: &Value, field: &str) -> f64 {
    line[field].as_f64().unwrap_or_else(|| panic!("no {field} in {line}"))
}

/// Checks the fields, sizes and times that every log entry must have.
fn check(line: &Value, request: (i32, i32), response_session: i32, recorded: &[usize]) {
    assert_eq!(line["requestHeader"]["requestApiVersion"], BY_ID);
    assert_eq!(line["request"]["sessionId"], request.0, "{line}");
    assert_eq!(line["request"]["sessionEpoch"], request.1, "{line}");
    assert_eq!(line["request"]["replicaId"], -1, "{line}");
    assert_eq!(line["response"]["errorCode"], 0, "{line}");
    assert_eq!(line["response"]["sessionId"], response_session, "{line}");
    let topics = line["response"]["responses"].as_array().expect("topics");
    let partitions =
        topics.iter().flat_map(|topic| topic["partitions"].as_array().expect("partitions"));
    let sizes: Vec<_> =
        partitions.map(|partition| partition["recordsSizeInBytes"].as_u64()).collect();
    let expected: Vec<_> = recorded.iter().map(|size| Some(*size as u64)).collect();
    assert_eq!(sizes, expected, "{line}");
    assert!(number(line, "responseBytes") >= recorded.iter().sum::<usize>() as f64, "{line}");
    assert!(number(line, "requestBytes") > 0.0);
    assert_eq!(number(line, "throttleTimeMs"), 0.0);
    let parts =
        ["requestQueueTimeMs", "localTimeMs", "remoteTimeMs", "responseQueueTimeMs", "sendTimeMs"];
    let sum: f64 = parts.iter().map(|part| number(line, part)).sum();
    let total = number(line, "totalTimeMs");
    assert!((sum - total).abs() < 0.1, "the parts of {total} ms are {sum} ms: {line}");
}

/// Checks that a fetch expired in the purgatory. Its wait time includes the local time.
fn check_waited(line: &Value, wait_ms: i32) {
    let remote = number(line, "remoteTimeMs");
    let both = number(line, "localTimeMs") + remote;
    assert!(remote > 0.0 && both >= f64::from(wait_ms), "{line}");
}

/// One connection with its session.
struct Consumer {
    client: Client,
    session_id: i32,
    session_epoch: i32,
}

impl Consumer {
    fn poll(
        &mut self,
        max_wait_ms: i32,
        min_bytes: i32,
        topics: Option<(&Topic, i64)>,
    ) -> Vec<usize> {
        let named = topics.map(|(topic, offset)| topic.with(vec![part(0, offset)]));
        let request = FetchRequest {
            max_wait_ms,
            min_bytes,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            ..fetch(named.into_iter().collect())
        };
        let response = self.client.call(BY_ID, request).expect("a response");
        assert_eq!(response.error_code, 0);
        self.session_id = response.session_id;
        self.session_epoch += 1;
        rows(&response).into_iter().map(|row| row.2).collect()
    }
}

/// A node with the request log and metrics enabled, and a topic of ten records.
struct LoggedNode {
    cluster: Cluster,
    writer: Client,
    topic: Topic,
    log: PathBuf,
    metrics: String,
    _dir: TempDir,
}

impl LoggedNode {
    fn start() -> LoggedNode {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("requests");
        let metrics = format!("127.0.0.1:{}", free_ports(1).expect("a port")[0]);
        let settings = [
            ("highwater.request.log.enable", "true"),
            ("highwater.request.log.file", log.to_str().expect("a plain path")),
            ("highwater.metrics.listener", &metrics),
        ];
        let (cluster, mut writer, topic) = one_node(TOPIC, 1, &settings);
        for number in 0..10 {
            produce(&mut writer, TOPIC, 0, &[format!("record {number}").as_bytes()]);
        }
        LoggedNode { cluster, writer, topic, log, metrics, _dir: dir }
    }

    /// A consumer that has no session yet.
    fn consumer(&self) -> Consumer {
        let client = self.cluster.client(1).expect("a client");
        Consumer { client, session_id: 0, session_epoch: 0 }
    }

    fn line(&mut self, number: usize) -> Value {
        line(&mut self.cluster, &self.log, number)
    }

    fn gauge(&self, name: &str) -> f64 {
        let page = MetricsPage::scrape(&self.metrics).expect("a page");
        let name = format!("kafka_server_delayedoperationpurgatory_{name}");
        page.sum(&name, &[("delayedOperation", "Fetch")])
    }

    /// Waits until the purgatory holds exactly `count` fetches.
    fn wait_until_waiting(&mut self, count: usize) {
        let deadline = Instant::now() + TIMEOUT;
        while self.gauge("numdelayedoperations") != count as f64 {
            assert!(
                Instant::now() < deadline,
                "{} fetches are delayed",
                self.gauge("numdelayedoperations")
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn f02_a_fetch_waits_in_the_purgatory_only_if_min_bytes_is_not_met() {
    let _permit = permit::shared();
    let mut node = LoggedNode::start();
    let topic = node.topic.clone();
    // With enough data, the fetch opens a session and returns all records immediately.
    let mut consumer = node.consumer();
    let all = consumer.poll(FOREVER_MS, 1, Some((&topic, 0)));
    assert!(all[0] > 0);
    let a = node.line(1);
    check(&a, (0, 0), consumer.session_id, &all);
    assert_eq!(number(&a, "remoteTimeMs"), 0.0, "{a}");
    assert_eq!(a["response"]["responses"][0]["partitions"][0]["highWatermark"], 10);

    // With less than `min_bytes`, it expires and returns what is available.
    let mut consumer = node.consumer();
    assert_eq!(consumer.poll(WAIT_MS, TOO_MUCH, Some((&topic, 0))), all);
    let id = consumer.session_id;
    let b = node.line(2);
    check(&b, (0, 0), id, &all);
    check_waited(&b, WAIT_MS);
    assert_eq!(b["request"]["minBytes"], TOO_MUCH);
    // At the log end it expires too, and the incremental response has no partitions.
    assert!(consumer.poll(WAIT_MS, TOO_MUCH, Some((&topic, 10))).is_empty());
    let at_the_end = node.line(3);
    check(&at_the_end, (id, 1), id, &[]);
    check_waited(&at_the_end, WAIT_MS);
    assert_eq!(at_the_end["request"]["topics"][0]["partitions"][0]["fetchOffset"], 10);
    // A request that closes the session has no partitions, so it never waits.
    consumer.session_epoch = -1;
    assert!(consumer.poll(FOREVER_MS, TOO_MUCH, None).is_empty());
    assert_eq!(consumer.session_id, 0);
    let closed = node.line(4);
    check(&closed, (id, -1), 0, &[]);
    assert_eq!(number(&closed, "remoteTimeMs"), 0.0, "{closed}");
}

#[test]
fn f02_an_append_completes_a_fetch_at_the_log_end() {
    let _permit = permit::shared();
    let mut node = LoggedNode::start();
    let topic = node.topic.clone();
    let mut consumer = node.consumer();
    let waited = std::thread::spawn(move || {
        let got = consumer.poll(FOREVER_MS, 1, Some((&topic, 10)));
        (consumer, got, topic)
    });
    node.wait_until_waiting(1);
    produce(&mut node.writer, TOPIC, 0, &[b"the eleventh"]);
    let (mut consumer, got, topic) = waited.join().expect("no panic");
    let id = consumer.session_id;
    let c = node.line(1);
    check(&c, (0, 0), id, &got);
    let remote = number(&c, "remoteTimeMs");
    assert!(got[0] > 0 && remote > 0.0 && remote < f64::from(FOREVER_MS), "{c}");
    assert_eq!(c["response"]["responses"][0]["partitions"][0]["highWatermark"], 11);
    assert!(consumer.poll(WAIT_MS, 1, Some((&topic, 11))).is_empty());
    let idle = node.line(2);
    check(&idle, (id, 1), id, &[]);
    check_waited(&idle, WAIT_MS);
    // An empty incremental response takes a few dozen bytes, however large the session is.
    assert!(number(&idle, "responseBytes") < number(&c, "responseBytes"), "{idle}");
}

/// Delays many more fetches than the broker has threads.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn f02_delayed_fetches_are_counted_in_the_purgatory_and_hold_no_thread() {
    let _permit = permit::shared();
    let mut node = LoggedNode::start();
    let threads = threads_of(&node.cluster);
    let waiting = FetchRequest {
        max_wait_ms: LONG_WAIT_MS,
        min_bytes: TOO_MUCH,
        session_epoch: 0,
        ..fetch(vec![node.topic.with(vec![part(0, 10)])])
    };
    let mut readers: Vec<Client> = (0..READERS)
        .map(|_| {
            let mut client = node.cluster.client(1).expect("a client");
            client.send(BY_ID, waiting.clone().into()).expect("sent");
            client
        })
        .collect();
    node.wait_until_waiting(READERS);
    assert!(node.gauge("purgatorysize") >= READERS as f64, "watched under their partition");
    let now = threads_of(&node.cluster);
    assert!(now < threads + READERS / 2, "{now} threads, up from {threads}");
    // Other requests are served meanwhile. This record is too small to complete any fetch.
    assert_eq!(produce(&mut node.writer, TOPIC, 0, &[b"the eleventh"]), 10);
    node.wait_until_waiting(READERS);
    for reader in &mut readers {
        reader.read_frame().expect("a response after the wait");
    }
    node.wait_until_waiting(0);
    node.line(READERS);
    for line in fetches(&node.log) {
        let partition = &line["response"]["responses"][0]["partitions"][0];
        let id = line["response"]["sessionId"].as_i64().expect("a session") as i32;
        let size = partition["recordsSizeInBytes"].as_u64().expect("a size") as usize;
        check(&line, (0, 0), id, &[size]);
        assert!(
            size > 0 && size < TOO_MUCH as usize,
            "expected the data available at expiry: {line}"
        );
        assert_eq!(partition["highWatermark"], 11);
        check_waited(&line, LONG_WAIT_MS);
    }
}

fn threads_of(cluster: &Cluster) -> usize {
    let pid = cluster.pid(1).expect("a process");
    fs::read_dir(format!("/proc/{pid}/task")).expect("its threads").count()
}
