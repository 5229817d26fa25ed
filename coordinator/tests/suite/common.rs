//! A test host for one shard, with an in-memory log, a manual clock and fake topic metadata.
//! Records are encoded and decoded, so every test exercises the codec. Appends commit immediately
//! unless the test pins the high watermark.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use coordinator::{
    Caller, Record, Response, Shard, ShardConfig, ShardOutput, Token, Topics, Write, fail_response,
};
use protocol::{ErrorCode, Offset, Request, RequestBody, ResponseBody, Uuid};
use replication::time::{Instant, Now};

/// The origin of the test wall clock.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;

/// Topics with their ids and partition counts.
#[derive(Clone, Default, Debug)]
pub(crate) struct TestTopics {
    pub topics: BTreeMap<String, (Uuid, i32)>,
    pub version: u64,
}

impl TestTopics {
    pub fn create(&mut self, name: &str, id: u8, partitions: i32) -> Uuid {
        let id = Uuid([id; 16]);
        self.topics.insert(name.to_owned(), (id, partitions));
        self.version += 1;
        id
    }

    pub fn delete(&mut self, name: &str) {
        self.topics.remove(name);
        self.version += 1;
    }
}

impl Topics for TestTopics {
    fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.topics.get(name).map(|(id, _)| *id)
    }

    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.topics.iter().find(|(_, (own, _))| *own == id).map(|(name, _)| name.clone())
    }

    fn partition_count(&self, name: &str) -> Option<i32> {
        self.topics.get(name).map(|(_, count)| *count)
    }

    fn racks(&self, _name: &str, _partition: i32) -> Vec<String> {
        Vec::new()
    }

    fn names(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn group_config(&self, _group: &str, _key: &str) -> Option<String> {
        None
    }
}

/// One shard with its host.
pub(crate) struct Harness {
    pub shard: Shard,
    pub config: ShardConfig,
    pub topics: TestTopics,
    pub log: Vec<(Record, i64)>,
    /// Sizes of the batches, in order.
    pub batches: Vec<usize>,
    pub clock: Duration,
    pub responses: BTreeMap<u64, ResponseBody>,
    pub delayed: Vec<Response>,
    /// The pinned high watermark. With `None`, every append commits immediately.
    pub high_watermark: Option<i64>,
    /// Outcomes of the next writes, in order. `None` is a success.
    pub failures: VecDeque<Option<ErrorCode>>,
    /// Groups whose in-memory state may differ from the log after a failed write.
    pub unwritten: BTreeSet<String>,
    pub seed: u64,
    next_token: u64,
}

/// An initial rebalance delay of 300 ms and topic `t1` with two partitions.
pub(crate) fn harness() -> Harness {
    Harness::new(ShardConfig {
        initial_rebalance_delay: Duration::from_millis(300),
        ..ShardConfig::default()
    })
}

impl Harness {
    pub fn new(config: ShardConfig) -> Harness {
        let mut topics = TestTopics::default();
        topics.create("t1", 1, 2);
        let mut harness = Harness {
            shard: Shard::new(config.clone(), 1),
            config,
            topics,
            log: Vec::new(),
            batches: Vec::new(),
            clock: Duration::from_secs(1),
            responses: BTreeMap::new(),
            delayed: Vec::new(),
            high_watermark: None,
            failures: VecDeque::new(),
            unwritten: BTreeSet::new(),
            seed: 1,
            next_token: 0,
        };
        let output = harness.shard.handle_loaded(&harness.topics, harness.now());
        harness.apply_output(output);
        harness
    }

    pub fn now(&self) -> Now {
        Now { monotonic: Instant(self.clock), wall_clock_ms: self.now_ms() }
    }

    pub fn now_ms(&self) -> i64 {
        EPOCH_MS + i64::try_from(self.clock.as_millis()).expect("a time that fits in i64")
    }

    /// Sends a request without waiting for the response.
    pub fn send(&mut self, version: i16, request: impl Into<RequestBody>) -> u64 {
        self.send_as("client", version, request)
    }

    pub fn send_as(
        &mut self,
        client_id: &str,
        version: i16,
        request: impl Into<RequestBody>,
    ) -> u64 {
        // Round-trip the request so that it holds only what a client can send in this version.
        let request: RequestBody = request.into();
        let bytes = request.to_bytes(version).expect("a request of this version");
        let request = RequestBody::from_bytes(request.api_key(), version, bytes).expect("readable");
        self.next_token += 1;
        let token = self.next_token;
        let caller =
            Caller { client_id: client_id.to_owned(), client_host: "/127.0.0.1".to_owned() };
        let now = self.now();
        let output =
            self.shard.handle_request(Token(token), &caller, version, request, &self.topics, now);
        self.apply_output(output);
        token
    }

    /// Sends a request and expects an immediate response.
    pub fn call<R: Request>(&mut self, version: i16, request: R) -> R::Response {
        let token = self.send(version, request);
        self.take::<R>(version, token).expect("an immediate response")
    }

    /// Takes a request's response, if any, and round-trips it through the codec.
    pub fn take<R: Request>(&mut self, version: i16, token: u64) -> Option<R::Response> {
        let response = self.responses.remove(&token)?;
        let bytes = response.to_bytes(version).expect("a response encodable in this version");
        let response = ResponseBody::from_bytes(R::KEY, version, bytes).expect("readable");
        R::Response::try_from(response).ok()
    }

    /// Advances the clock, firing timers at their deadlines.
    pub fn advance_ms(&mut self, ms: u64) {
        let end = self.clock + Duration::from_millis(ms);
        while let Some(Instant(at)) = self.shard.next_deadline() {
            if at > end {
                break;
            }
            self.clock = self.clock.max(at);
            let output = self.shard.handle_tick(&self.topics, self.now());
            self.apply_output(output);
        }
        self.clock = end;
    }

    pub fn topics_changed(&mut self) {
        let output = self.shard.handle_topics_changed(&self.topics, self.now());
        self.apply_output(output);
    }

    /// Applies an output according to the host contract.
    pub fn apply_output(&mut self, output: ShardOutput) {
        let mut writes: VecDeque<Write> = VecDeque::new();
        let mut next = Some(output);
        loop {
            if let Some(output) = next.take() {
                writes.extend(output.writes);
                for outgoing in output.responses {
                    self.deliver(outgoing);
                }
            }
            let Some(write) = writes.pop_front() else { return };
            next = Some(self.append(write));
        }
    }

    fn append(&mut self, write: Write) -> ShardOutput {
        assert!(!write.records.is_empty(), "a write without records");
        let now = self.now();
        let groups: Vec<String> =
            write.records.iter().map(|record| record.group().to_owned()).collect();
        if let Some(error) = self.failures.pop_front().flatten() {
            self.unwritten.extend(groups);
            return self.shard.handle_write_failed(write, error, &self.topics, now);
        }
        let base = Offset(i64::try_from(self.log.len()).expect("a log length that fits in i64"));
        self.batches.push(write.records.len());
        for record in &write.records {
            let (key, value) = record.encode().expect("an encodable record");
            let read = Record::decode(key, value).expect("readable").expect("a known record type");
            assert_eq!(read, *record);
            if matches!(read, Record::GroupMetadata(..)) {
                self.unwritten.remove(record.group());
            }
            self.log.push((read, now.wall_clock_ms));
        }
        self.shard.handle_written(write, base, now.wall_clock_ms, &self.topics, now)
    }

    fn deliver(&mut self, outgoing: Response) {
        let waits = match (self.high_watermark, outgoing.seen) {
            (Some(high_watermark), Some(seen)) => seen.get() >= high_watermark,
            _ => false,
        };
        if waits {
            self.delayed.push(outgoing);
        } else {
            let before = self.responses.insert(outgoing.token.0, outgoing.response);
            assert!(before.is_none(), "duplicate response to {:?}", outgoing.token);
        }
    }

    pub fn set_high_watermark(&mut self, high_watermark: Option<i64>) {
        self.high_watermark = high_watermark;
        for outgoing in std::mem::take(&mut self.delayed) {
            self.deliver(outgoing);
        }
    }

    /// Rebuilds the shard from the log, as a new leader would.
    pub fn reload(&mut self) {
        for outgoing in self.shard.handle_unloaded() {
            self.deliver(outgoing);
        }
        self.seed += 1;
        self.shard = replayed(&self.log, self.config.clone(), self.seed);
        let output = self.shard.handle_loaded(&self.topics, self.now());
        self.apply_output(output);
    }

    /// Simulates a leader failure: uncommitted records are lost and delayed responses fail with
    /// `NOT_COORDINATOR`.
    pub fn fail_over(&mut self) {
        if let Some(high_watermark) = self.high_watermark {
            self.log.truncate(usize::try_from(high_watermark).expect("an offset"));
        }
        for outgoing in std::mem::take(&mut self.delayed) {
            let response = fail_response(9, outgoing.response, ErrorCode::NotCoordinator);
            self.deliver(Response { response, seen: None, ..outgoing });
        }
        self.unwritten.clear();
        self.reload();
    }

    /// The last record written.
    pub fn last_record(&self) -> &Record {
        &self.log.last().expect("a record").0
    }
}

/// Builds a shard by replaying `log`.
pub(crate) fn replayed(log: &[(Record, i64)], config: ShardConfig, seed: u64) -> Shard {
    let mut shard = Shard::new(config, seed);
    for (at, (record, timestamp_ms)) in (0..).zip(log) {
        shard.replay(record, Offset(at), *timestamp_ms);
    }
    shard
}
