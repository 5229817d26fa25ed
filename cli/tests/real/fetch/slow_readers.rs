//! A slow consumer reads a response while its segment is deleted, rolled, compacted or truncated
//! (F08). It gets either the exact bytes that existed when the response was built, or a closed
//! connection.
//!
//! Responses exceed the kernel's socket buffers, and the consumer resumes only after the file is
//! gone or replaced, so the remainder is sent after the change.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use protocol::frame::decode_response;
use protocol::messages::FetchResponse;
use protocol::records::BatchBuilder;
use protocol::{ApiKey, Offset};
use testkit::client::{
    Client, ReadRecord, delete_records_request, delete_topics_request, fetch_request,
    produce_request, read_batches,
};
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, NodeId};

use super::{bytes_of, only};
use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "slowly";
const RECORD_BYTES: usize = 500_000;
/// Twelve megabytes in one segment. Socket buffers hold about six.
const RECORDS: usize = 24;
const SEGMENT_BYTES: usize = 12_200_000;
/// The size of each read.
const CHUNK_BYTES: usize = 4096;
const INITIAL_CHUNKS: usize = 8;

/// A consumer that is partway through reading a response.
pub struct SlowReader {
    stream: TcpStream,
    received: Vec<u8>,
    size: usize,
}

/// How a response ended.
pub enum Outcome {
    /// It arrived completely.
    Complete(Vec<ReadRecord>),
    /// The connection closed after these bytes.
    Closed(Bytes),
}

impl SlowReader {
    /// Fetches from offset 0 and reads the first few kilobytes of the response.
    pub fn begin(address: &str, topic: &str, partition: i32) -> SlowReader {
        let stream = TcpStream::connect(address).expect("connected");
        rustix::net::sockopt::set_socket_recv_buffer_size(&stream, 16 * 1024)
            .expect("a small buffer");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let mut request = fetch_request(topic, partition, 0);
        request.max_bytes = i32::MAX;
        request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
        // The client only sends; the response is read from the socket in small chunks.
        let mut client = Client::from_stream(stream.try_clone().expect("a second handle"));
        client.send(super::BY_NAME, request.into()).expect("sent");
        let mut size = [0; 4];
        (&stream).read_exact(&mut size).expect("a response");
        let size = i32::from_be_bytes(size) as usize;
        let mut reader = SlowReader { stream, received: Vec::with_capacity(size), size };
        for _ in 0..INITIAL_CHUNKS {
            assert!(reader.read_chunk(), "the response ended early");
        }
        assert!(size > RECORDS / 2 * RECORD_BYTES, "{size} bytes could fit in the socket buffers");
        reader
    }

    /// Reads one chunk. Returns false once the connection is closed.
    fn read_chunk(&mut self) -> bool {
        let mut bytes = [0; CHUNK_BYTES];
        let most = CHUNK_BYTES.min(self.size - self.received.len());
        match self.stream.read(&mut bytes[..most]) {
            Ok(count) => {
                self.received.extend_from_slice(&bytes[..count]);
                count > 0
            }
            Err(error) if error.kind() == ErrorKind::ConnectionReset => false,
            Err(error) => panic!("the response stalled: {error}"),
        }
    }

    /// Reads the rest of the response.
    pub fn finish(mut self) -> Outcome {
        while self.received.len() < self.size && self.read_chunk() {}
        let is_complete = self.received.len() == self.size;
        if is_complete {
            let mut records = Vec::new();
            let body = decode_response(self.received.into(), 1, ApiKey::Fetch, super::BY_NAME);
            let response =
                FetchResponse::try_from(body.expect("readable")).expect("a Fetch response");
            let data = only(response);
            assert!(bytes_of(&data) > 0, "{}", data.error_code);
            let bytes = data.records.map(|records| records.read().expect("bytes"));
            read_batches(bytes.unwrap_or_default(), 0, &mut records).expect("whole batches");
            return Outcome::Complete(records);
        }
        Outcome::Closed(self.received.into())
    }

    fn expect_complete(self, expected: &[ReadRecord]) {
        let Outcome::Complete(records) = self.finish() else { panic!("the connection was closed") };
        assert!(records == expected, "the records differ from those at the time of the fetch");
    }
}

/// A value in which every byte depends on `number`.
fn value(number: usize) -> Vec<u8> {
    let period: Vec<u8> = (0..7 * 251).map(|at| ((at / 7 + number * 31) % 251) as u8).collect();
    let mut value = period.repeat(RECORD_BYTES.div_ceil(period.len()));
    value.truncate(RECORD_BYTES);
    value
}

/// Produces records with only three distinct keys, so that compaction removes most of them.
pub fn fill(
    client: &mut Client,
    topic: &str,
    partition: i32,
    numbers: std::ops::Range<usize>,
) -> Vec<ReadRecord> {
    let mut records = Vec::new();
    for number in numbers {
        let (key, value) = (vec![(number % 3) as u8], value(number));
        let mut builder = BatchBuilder::new(Offset::ZERO);
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now = now.expect("after 1970").as_millis() as i64;
        builder.append(now, Some(&key), Some(&value), []).expect("room");
        let batch = builder.build().expect("a batch");
        let request = produce_request(topic, partition, -1, batch, TIMEOUT);
        let response = client.call(12, request).expect("a response");
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, 0, "record {number}");
        records.push(ReadRecord { offset: result.base_offset, key: Some(key), value: Some(value) });
    }
    records
}

fn node_with(configs: &[(&str, &str)]) -> (Cluster, Client, PathBuf) {
    let mut cluster = cluster()
        .brokers(1)
        .set("log.retention.check.interval.ms", 200)
        .set("log.cleaner.backoff.ms", 100)
        .start()
        .expect("a node");
    let segment = SEGMENT_BYTES.to_string();
    let mut all = vec![("segment.bytes", &segment[..]), ("file.delete.delay.ms", "100")];
    all.extend(configs);
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &all)).expect("a topic");
    super::wait_until_led(&mut cluster, TOPIC, 1);
    let client = cluster.client(1).expect("a client");
    let dir = cluster.data_dir(1).join(format!("{TOPIC}-0"));
    (cluster, client, dir)
}

fn segment(dir: &Path, base: usize) -> PathBuf {
    dir.join(format!("{base:020}.log"))
}

/// Waits until no file in the log directory has this inode, under any name.
fn wait_until_gone(cluster: &mut Cluster, dir: &Path, inode: u64) {
    let parent = dir.parent().expect("a log directory").to_path_buf();
    cluster
        .wait_for("the file to be gone", |_| {
            let mut files = BTreeMap::new();
            for dir in
                fs::read_dir(&parent)?.filter_map(Result::ok).filter(|entry| entry.path().is_dir())
            {
                let entries = fs::read_dir(dir.path()).into_iter().flatten().filter_map(Result::ok);
                let known =
                    entries.filter_map(|entry| Some((entry.metadata().ok()?.ino(), entry.path())));
                files.extend(known);
            }
            Ok(files.get(&inode).map_or(Ok(()), |path| Err(format!("{} is there", path.display()))))
        })
        .expect("gone");
}

fn inode(path: &Path) -> u64 {
    fs::metadata(path).expect("a file").ino()
}

#[test]
fn f08_a_response_survives_topic_deletion() {
    let _permit = permit::shared();
    let (mut cluster, mut client, dir) = node_with(&[]);
    let records = fill(&mut client, TOPIC, 0, 0..RECORDS);
    let file = inode(&segment(&dir, 0));
    let reader = SlowReader::begin(&cluster.bootstrap(), TOPIC, 0);
    // A second consumer disconnects mid-response, which must not fail the log directory.
    drop(SlowReader::begin(&cluster.bootstrap(), TOPIC, 0));
    fill(&mut client, TOPIC, 0, RECORDS..RECORDS + 1);
    let request = delete_topics_request(&[TOPIC]);
    assert_eq!(client.call(5, request).expect("a response").responses[0].error_code, 0);
    wait_until_gone(&mut cluster, &dir, file);
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[])).expect("the recreated topic");
    super::wait_until_led(&mut cluster, TOPIC, 1);
    fill(&mut client, TOPIC, 0, 100..102);
    reader.expect_complete(&records);
    assert!(!cluster.output(1).contains("log directory failed"), "{}", cluster.output(1));
}

#[test]
fn f08_a_response_survives_segment_roll_and_deletion() {
    let _permit = permit::shared();
    let (mut cluster, mut client, dir) = node_with(&[]);
    let records = fill(&mut client, TOPIC, 0, 0..RECORDS);
    let file = inode(&segment(&dir, 0));
    let reader = SlowReader::begin(&cluster.bootstrap(), TOPIC, 0);
    let more = fill(&mut client, TOPIC, 0, RECORDS..RECORDS + 2);
    assert!(segment(&dir, RECORDS).exists(), "the segment rolled");
    let request = delete_records_request(TOPIC, 0, RECORDS as i64 + 1);
    let response = client.call(2, request).expect("a response");
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    wait_until_gone(&mut cluster, &dir, file);
    reader.expect_complete(&records);
    assert_eq!(client.fetch(TOPIC, 0, 0).expect("a response").error_code, 1);
    let left = client.read_all(TOPIC, 0, RECORDS as i64 + 1).expect("what is left");
    assert!(left == more[1..]);
}

#[test]
fn f08_a_response_survives_compaction() {
    let _permit = permit::shared();
    let (mut cluster, mut client, dir) =
        node_with(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]);
    let records = fill(&mut client, TOPIC, 0, 0..RECORDS);
    let file = inode(&segment(&dir, 0));
    let reader = SlowReader::begin(&cluster.bootstrap(), TOPIC, 0);
    // Roll the segment, which makes it eligible for compaction.
    let more = fill(&mut client, TOPIC, 0, RECORDS..RECORDS + 2);
    wait_until_gone(&mut cluster, &dir, file);
    reader.expect_complete(&records);
    // A new fetch gets the last record of each key, and skips the offset gaps (F05).
    let left = client.read_all(TOPIC, 0, 0).expect("what is left");
    let offsets: Vec<i64> = left.iter().map(|record| record.offset).collect();
    assert!(offsets.len() < RECORDS / 2, "{offsets:?}");
    assert!(left.ends_with(&more) && offsets.is_sorted(), "{offsets:?}");
    for offset in 0..offsets[0] {
        let bytes = client.fetch(TOPIC, 0, offset).expect("a response").records.expect("records");
        let mut found = Vec::new();
        read_batches(bytes.read().expect("bytes"), offset, &mut found).expect("batches");
        assert_eq!(
            found.first().map(|record| record.offset),
            offsets.first().copied(),
            "at {offset}"
        );
    }
}

/// An empty replica wins an unclean election. The broker that is still sending becomes its
/// follower, truncates its whole log and refills it with different bytes.
#[test]
fn f08_truncation_never_corrupts_a_response_in_flight() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().expect("a cluster");
    let segment = SEGMENT_BYTES.to_string();
    let settings = [
        ("unclean.leader.election.enable", "true"),
        ("min.insync.replicas", "1"),
        ("segment.bytes", &segment[..]),
    ];
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &settings)).expect("a topic");
    cluster.perform(&Action::kill(2)).expect("killed");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1])).expect("an ISR without it");
    let records = fill(&mut cluster.client(1).expect("a client"), TOPIC, 0, 0..RECORDS);
    let reader = SlowReader::begin(&format!("127.0.0.1:{}", cluster.port(1)), TOPIC, 0);
    cluster.perform(&Action::freeze(1)).expect("frozen");
    cluster.perform(&Action::start(2)).expect("started");
    wait_for_leader(&mut cluster, 2);
    let mut second = cluster.client(2).expect("a client");
    let rewritten = fill(&mut second, TOPIC, 0, 200..200 + RECORDS / 2);
    cluster.perform(&Action::thaw(1)).expect("thawed");
    cluster
        .wait_for("node 1 to hold what node 2 holds", |cluster| {
            // The values are binary, and `read-replica` returns text.
            let records = cluster.client(1)?.read_all(TOPIC, 0, 0)?;
            Ok(if records == rewritten {
                Ok(())
            } else {
                Err(format!("{} records", records.len()))
            })
        })
        .expect("a follower");
    match reader.finish() {
        Outcome::Complete(got) => {
            assert!(got == records, "the records differ from those at the time of the fetch")
        }
        Outcome::Closed(received) => check_partial(received, &records),
    }
}

/// Checks the complete batches that arrived before the connection closed.
fn check_partial(received: Bytes, expected: &[ReadRecord]) {
    // They follow the response header, start at offset 0 and all have the same size.
    let head = received.windows(17).position(|bytes| bytes[..8] == [0; 8] && bytes[16] == 2);
    let rest = received.slice(head.expect("a batch")..);
    let batch = i32::from_be_bytes(rest[8..12].try_into().expect("four bytes")) as usize + 12;
    let mut records = Vec::new();
    read_batches(rest.slice(..rest.len() / batch * batch), 0, &mut records).expect("whole batches");
    assert!(
        expected.starts_with(&records),
        "the records differ from those at the time of the fetch"
    );
    println!("the connection was closed after {} of {} records", records.len(), expected.len());
}

/// Waits until a node serves the partition as leader. Only that node is queried, since another is
/// frozen.
fn wait_for_leader(cluster: &mut Cluster, expected: NodeId) {
    cluster
        .wait_for("an unclean leader", |cluster| {
            let metadata = cluster.client(expected)?.metadata()?;
            let topic = metadata.topics.iter().find(|topic| topic.name.as_deref() == Some(TOPIC));
            let leader = topic.map_or(-1, |topic| topic.partitions[0].leader_id);
            let (error, _) = cluster.client(expected)?.list_offset(TOPIC, 0, -1)?;
            let is_ready = leader == expected && error == 0;
            Ok(if is_ready { Ok(()) } else { Err(format!("leader {leader}, error {error}")) })
        })
        .expect("a leader");
}
