//! Tests of the request log: contents, JSON escaping, and behaviour with a stalled or failing disk.

use std::io::{self, Write};
use std::sync::Condvar;
use std::sync::Mutex as StdMutex;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::{
    FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ResponseBody,
};
use protocol::{ApiKey, Records};

use super::*;
use crate::metrics::line_log::{LineLog, MAX_QUEUED_LINES};
use crate::network::{ConnectionInfo, RequestTimings, testing};

fn context(api_key: ApiKey, client_id: &str) -> RequestContext {
    RequestContext {
        connection: Arc::new(ConnectionInfo {
            id: 7,
            listener: "EXTERNAL".into(),
            peer: "10.0.0.2:5000".parse().expect("an address"),
            local: "10.0.0.1:9092".parse().expect("an address"),
        }),
        api_key,
        api_version: 12,
        correlation_id: 42,
        client_id: Some(client_id.into()),
        size_bytes: 100,
        cancellation: testing::no_cancellation(),
    }
}

fn ended(response: &ResponseBody) -> CompletedRequest<'_> {
    let millis = Duration::from_millis;
    let times = RequestTimings {
        queue: Duration::from_micros(1500),
        local: millis(2),
        remote: millis(3000),
        response_queue: millis(4),
        send: millis(5),
        ..RequestTimings::default()
    };
    CompletedRequest { times, response: Some(response), response_bytes: 200 }
}

/// A fetch that creates a session and returns some records.
fn fetch(partitions: i32) -> (RequestBody, ResponseBody) {
    let wanted =
        |partition| FetchPartition { partition, fetch_offset: 10, ..FetchPartition::default() };
    let request = FetchRequest {
        max_wait_ms: 3000,
        min_bytes: 1_048_576,
        session_epoch: 0,
        topics: vec![FetchTopic {
            topic: "u08".into(),
            partitions: (0..partitions).map(wanted).collect(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let response = FetchResponse {
        session_id: 371_989_317,
        throttle_time_ms: 9,
        responses: vec![FetchableTopicResponse {
            topic: "u08".into(),
            partitions: vec![PartitionData {
                high_watermark: 10,
                records: Some(Records::Bytes(Bytes::from(vec![0; 212]))),
                ..PartitionData::default()
            }],
            ..FetchableTopicResponse::default()
        }],
        ..FetchResponse::default()
    };
    (request.into(), response.into())
}

fn line(body: &RequestBody, response: &ResponseBody, client_id: &str) -> Value {
    let pending = PendingEntry::new(&context(body.api_key(), client_id), body);
    let text = pending.line(&ended(response));
    assert_eq!(text.lines().count(), 1, "one line: {text}");
    serde_json::from_str(&text).expect("JSON")
}

#[test]
fn the_arrival_time_precedes_the_queue_time() {
    let (request, response) = fetch(1);
    let pending = PendingEntry::new(&context(ApiKey::Fetch, "c"), &request);
    let mut ended = ended(&response);
    ended.times.queue = Duration::from_secs(7);
    let entry: Value = serde_json::from_str(&pending.line(&ended)).expect("JSON");
    assert_eq!(entry["timeMs"], pending.time_ms - 7000);
}

#[test]
fn fetch_entry_has_timings_sizes_session_and_offsets() {
    let (request, response) = fetch(1);
    let entry = line(&request, &response, "u08-b");
    let header = json!({
        "requestApiKey": 1, "requestApiVersion": 12, "correlationId": 42, "clientId": "u08-b",
        "requestApiKeyName": "FETCH",
    });
    assert_eq!(entry["requestHeader"], header);
    assert_eq!(entry["connection"], "10.0.0.1:9092-10.0.0.2:5000-7");
    assert_eq!(entry["listener"], "EXTERNAL");
    for (field, value) in [
        ("totalTimeMs", 3012.5),
        ("requestQueueTimeMs", 1.5),
        ("localTimeMs", 2.0),
        ("remoteTimeMs", 3000.0),
        ("responseQueueTimeMs", 4.0),
        ("sendTimeMs", 5.0),
    ] {
        assert_eq!(entry[field], value, "{field}");
    }
    assert_eq!((&entry["throttleTimeMs"], &entry["requestBytes"]), (&json!(9), &json!(100)));
    assert_eq!(entry["responseBytes"], 200);
    let request = &entry["request"];
    assert_eq!((&request["maxWaitMs"], &request["minBytes"]), (&json!(3000), &json!(1_048_576)));
    assert_eq!((&request["sessionId"], &request["sessionEpoch"]), (&json!(0), &json!(0)));
    assert_eq!(request["topics"][0]["topic"], "u08");
    assert_eq!(request["topics"][0]["partitions"][0]["fetchOffset"], 10);
    let response = &entry["response"];
    assert_eq!(response["sessionId"], 371_989_317);
    let partition = &response["responses"][0]["partitions"][0];
    assert_eq!(
        (&partition["highWatermark"], &partition["recordsSizeInBytes"]),
        (&json!(10), &json!(212))
    );
}

#[test]
fn share_fetch_entry_has_the_member_and_the_acquired_offsets() {
    use protocol::messages::share_fetch_response as share;
    use protocol::messages::{ShareFetchRequest, ShareFetchResponse};

    let request = ShareFetchRequest { member_id: Some("m".into()), ..Default::default() };
    let acquired = share::AcquiredRecords { first_offset: 3, last_offset: 5, ..Default::default() };
    let partition = share::PartitionData { acquired_records: vec![acquired], ..Default::default() };
    let partitions = vec![partition];
    let responses = vec![share::ShareFetchableTopicResponse { partitions, ..Default::default() }];
    let response = ShareFetchResponse { responses, ..Default::default() };
    let entry = line(&request.into(), &response.into(), "c");
    assert_eq!(entry["request"]["memberId"], "m");
    let partition = &entry["response"]["responses"][0]["partitions"][0];
    assert_eq!(partition["firstAcquiredOffset"], 3);
    assert_eq!(partition["lastAcquiredOffset"], 5);
}

#[test]
fn entry_escapes_the_client_id_and_limits_partitions() {
    let (request, response) = fetch(5000);
    let entry = line(&request, &response, "a\"b\\c\nd\u{0}\u{1f980}");
    assert_eq!(entry["requestHeader"]["clientId"], "a\"b\\c\nd\u{0}\u{1f980}");
    let partitions = entry["request"]["topics"][0]["partitions"].as_array().expect("a list");
    assert_eq!((partitions.len(), &entry["request"]["partitionsLeftOut"]), (100, &json!(4900)));
}

#[test]
fn config_values_are_omitted_and_errors_are_counted_by_name() {
    use protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };
    use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            configs: vec![AlterableConfig {
                value: Some("secret".into()),
                ..AlterableConfig::default()
            }],
            ..AlterConfigsResource::default()
        }],
        ..IncrementalAlterConfigsRequest::default()
    };
    let refused =
        AlterConfigsResourceResponse { error_code: 42, ..AlterConfigsResourceResponse::default() };
    let response = IncrementalAlterConfigsResponse {
        responses: vec![refused.clone(), refused, AlterConfigsResourceResponse::default()],
        ..IncrementalAlterConfigsResponse::default()
    };
    let entry = line(&request.into(), &response.into(), "c");
    assert!(!entry.to_string().contains("secret"), "{entry}");
    assert_eq!(entry["response"]["errorCounts"], json!({ "INVALID_REQUEST": 2, "NONE": 1 }));
}

/// A writer that blocks until it is opened.
#[derive(Clone, Default)]
struct Gate(Arc<GateState>);

#[derive(Default)]
struct GateState {
    /// Whether the gate is open, and the bytes written.
    state: StdMutex<(bool, Vec<u8>)>,
    opened: Condvar,
}

impl Gate {
    fn open(&self) {
        self.0.state.lock().expect("not poisoned").0 = true;
        self.0.opened.notify_all();
    }

    fn written(&self) -> usize {
        let bytes = &self.0.state.lock().expect("not poisoned").1;
        bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).count()
    }
}

impl Write for Gate {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let state = self.0.state.lock().expect("not poisoned");
        let mut state = self.0.opened.wait_while(state, |state| !state.0).expect("not poisoned");
        state.1.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn stalled_disk_drops_and_counts_lines_without_blocking() {
    let gate = Gate::default();
    let log = LineLog::to(Box::new(gate.clone()));
    log.set_on(true);
    let (request, response) = fetch(1);
    let pending = PendingEntry::new(&context(ApiKey::Fetch, "c"), &request);
    let sent = 3 * MAX_QUEUED_LINES;
    for _ in 0..sent {
        log.write(|| pending.line(&ended(&response)));
    }
    let (_, dropped) = log.counts();
    assert!(dropped >= MAX_QUEUED_LINES as u64, "{dropped} dropped");
    gate.open();
    while log.counts().0 + dropped < sent as u64 {
        std::thread::yield_now();
    }
    log.flush();
    assert_eq!(gate.written() as u64 + dropped, sent as u64);
}

#[test]
fn log_starts_disabled_and_can_be_toggled() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("requests.log");
    let log = LineLog::open(Some(&path)).expect("a file");
    assert!(!log.is_on());
    log.set_on(true);
    assert!(log.is_on());
    let (request, response) = fetch(1);
    log.write(|| PendingEntry::new(&context(ApiKey::Fetch, "c"), &request).line(&ended(&response)));
    log.flush();
    log.set_on(false);
    assert!(!log.is_on());
    assert_eq!(std::fs::read_to_string(&path).expect("text").lines().count(), 1);
    assert!(LineLog::open(Some(&dir.path().join("no/such"))).is_err());
    let nowhere = LineLog::default();
    nowhere.set_on(true);
    assert!(!nowhere.is_on());
}

#[test]
fn nodes_sharing_a_file_write_whole_lines() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("requests.log");
    let logs = [(); 3].map(|()| LineLog::open(Some(&path)).expect("a file"));
    std::thread::scope(|scope| {
        for log in &logs {
            scope.spawn(|| {
                log.set_on(true);
                let (request, response) = fetch(50);
                let pending = PendingEntry::new(&context(ApiKey::Fetch, "c"), &request);
                for _ in 0..200 {
                    log.write(|| pending.line(&ended(&response)));
                }
                log.flush();
            });
        }
    });
    let text = std::fs::read_to_string(&path).expect("text");
    for line in text.lines() {
        serde_json::from_str::<Value>(line).expect("a whole line");
    }
    assert_eq!(text.lines().count(), 600);
}

#[test]
fn queue_is_limited_in_bytes() {
    let gate = Gate::default();
    let log = LineLog::to(Box::new(gate.clone()));
    log.set_on(true);
    for _ in 0..20 {
        log.write(|| "x".repeat(1024 * 1024));
    }
    assert_eq!(log.counts(), (0, 4));
    gate.open();
}

#[test]
fn failed_writes_count_as_dropped() {
    let full_disk = io::Cursor::new([0; 0]);
    let log = LineLog::to(Box::new(full_disk));
    log.set_on(true);
    log.write(|| "lost".to_owned());
    while log.counts() == (0, 0) {
        log.flush();
    }
    assert_eq!(log.counts(), (0, 1));
}
