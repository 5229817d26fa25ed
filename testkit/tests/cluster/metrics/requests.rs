//! Request counts and timings, and the request log.

use std::time::Duration;

use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    ApiVersionsRequest, FetchRequest, IncrementalAlterConfigsRequest, MetadataRequest,
};
use serde_json::Value;
use testkit::client::{batch_of, fetch_request};
use testkit::real::RunMode;

use super::fixture::{Fixture, TIMEOUT};
use crate::permit;

const COUNTS: &str = "kafka_network_requestmetrics_requests_total";
const ERRORS: &str = "kafka_network_requestmetrics_errors_total";
const TOTAL: &str = "kafka_network_requestmetrics_totaltimems";

#[test]
fn requests_are_counted_by_api_version_error_and_fetcher_type() {
    let _permit = permit::shared();
    let fixture = Fixture::start(3, &[]);
    fixture.create_topic("t", &[1, 2, 3], &[]);
    let before = fixture.page(1);
    let mut client = fixture.client(1);
    for version in [9, 12, 12] {
        let batch = batch_of(&[b"v"]).expect("a batch");
        let request = testkit::client::produce_request("t", 0, -1, batch, TIMEOUT);
        client.call(version, request).expect("a response");
    }
    client.fetch("t", 0, 1000).expect("a response");
    client.call(3, ApiVersionsRequest::default()).expect("a response");
    client.call(12, MetadataRequest::default()).expect("a response");
    // A request is counted after its response is sent, so the client can get ahead of the metric.
    fixture.eventually("the last request is counted", || {
        let metadata = [("request", "Metadata"), ("version", "12")];
        fixture.page(1).sum(COUNTS, &metadata) > before.sum(COUNTS, &metadata)
    });
    let after = fixture.page(1);
    let delta =
        |name: &str, labels: &[(&str, &str)]| after.sum(name, labels) - before.sum(name, labels);
    assert_eq!(delta(COUNTS, &[("request", "Produce"), ("version", "9")]), 1.0);
    assert_eq!(delta(COUNTS, &[("request", "Produce"), ("version", "12")]), 2.0);
    assert_eq!(delta(ERRORS, &[("request", "Produce"), ("error", "NONE")]), 3.0);
    assert_eq!(delta(COUNTS, &[("request", "FetchConsumer")]), 1.0);
    let out_of_range = [("request", "FetchConsumer"), ("error", "OFFSET_OUT_OF_RANGE")];
    assert_eq!(delta(ERRORS, &out_of_range), 1.0);
    let followers = delta(COUNTS, &[("request", "FetchFollower")]);
    assert!(followers >= 2.0, "{followers}");
    let all = delta(COUNTS, &[("request", "Fetch")]);
    assert_eq!(all, followers + 1.0, "consumers and followers together");
    assert_eq!(delta(COUNTS, &[("request", "ApiVersions"), ("version", "3")]), 1.0);
    assert_eq!(delta(&format!("{TOTAL}_count"), &[("request", "Produce")]), 3.0);
    let bytes = delta("kafka_network_requestmetrics_requestbytes_sum", &[("request", "Produce")]);
    assert!(bytes > 3.0 * 70.0, "{bytes}");
    assert!(delta("highwater_request_response_bytes_sum", &[("request", "Metadata")]) > 50.0);
    // The phases add up to the total. With acks=all, waiting for followers counts as remote time.
    let sum = |part: &str| {
        let name = format!("kafka_network_requestmetrics_{part}timems_sum");
        delta(&name, &[("request", "Produce")])
    };
    let parts = ["requestqueue", "local", "remote", "responsequeue", "responsesend"].map(sum);
    assert!((parts.iter().sum::<f64>() - sum("total")).abs() < 0.05, "{parts:?} {}", sum("total"));
    assert!(parts[2] > 0.0, "{parts:?}");
}

#[test]
fn a_delayed_fetch_shows_in_remote_time_and_quantiles() {
    let _permit = permit::shared();
    let fixture = Fixture::start(1, &[]);
    fixture.create_topic("t", &[1], &[]);
    let mut client = fixture.client(1);
    let waiting = FetchRequest { max_wait_ms: 300, ..fetch_request("t", 0, 0) };
    client.call(12, waiting).expect("a response");
    let labels = [("request", "FetchConsumer")];
    fixture.eventually("the fetch is counted", || {
        fixture.page(1).sum(&format!("{TOTAL}_count"), &labels) == 1.0
    });
    let page = fixture.page(1);
    let remote = page.sum("kafka_network_requestmetrics_remotetimems_sum", &labels);
    assert!(remote >= 290.0, "{remote}");
    for quantile in ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"] {
        let labels = [("request", "FetchConsumer"), ("quantile", quantile)];
        let reported = page.get(TOTAL, &labels).expect("a quantile");
        assert!(reported >= 255.0, "{quantile}: {reported}");
    }
}

#[test]
fn a_blocked_worker_shows_in_queue_time() {
    let _permit = permit::shared();
    let mut fixture = Fixture::start_in(RunMode::RuntimePerNode, 1, &[]);
    fixture.create_topic("t", &[1], &[]);
    let mut client = fixture.client(1);
    client.fetch("t", 0, 0).expect("the connection is accepted");
    // A request has no queue time until the connection has finished with the previous one.
    fixture.eventually("the fetch is counted", || {
        fixture.page(1).sum(COUNTS, &[("request", "FetchConsumer")]) == 1.0
    });
    let request = testkit::client::produce_request("t", 0, 1, batch_of(&[b"v"]).unwrap(), TIMEOUT);
    fixture.while_frozen(1, || {
        client.send(12, request.into()).expect("sent");
        std::thread::sleep(Duration::from_millis(320));
    });
    let labels = [("request", "Produce")];
    fixture.eventually("the request is counted", || {
        fixture.page(1).sum(&format!("{TOTAL}_count"), &labels) == 1.0
    });
    let page = fixture.page(1);
    let queue = page.sum("kafka_network_requestmetrics_requestqueuetimems_sum", &labels);
    assert!(page.sum(&format!("{TOTAL}_sum"), &labels) >= queue);
    // Portable I/O cannot measure a wait in the socket.
    assert!(queue >= 300.0 || !super::uses_linux_io(), "{queue}");
}

fn set_log(fixture: &Fixture, broker: &str, on: &str) {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: broker.into(),
            configs: vec![AlterableConfig {
                name: "highwater.request.log.enable".into(),
                config_operation: 0,
                value: Some(on.into()),
                ..AlterableConfig::default()
            }],
            ..AlterConfigsResource::default()
        }],
        ..IncrementalAlterConfigsRequest::default()
    };
    let response = fixture.client(1).call(1, request).expect("a response");
    assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0].error_message);
    let expected = f64::from(u8::from(on == "true"));
    fixture.eventually("the broker applies the config", || {
        fixture.page(1).plain("highwater_request_log_enabled").is_ok_and(|now| now == expected)
    });
}

/// One fetch falls short of `min_bytes` and expires with the available data. A second waits at the
/// log end and is completed by a produce. A third closes the session.
#[test]
fn the_request_log_shows_expired_woken_and_closing_fetches() {
    let _permit = permit::shared();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("requests.log");
    let fixture = Fixture::start(1, &[("highwater.request.log.file", path.to_str().unwrap())]);
    let mut client = fixture.client(1);
    fixture.create_topic("u08", &[1], &[]);
    let batch = batch_of(&[b"0", b"1", b"2"]).expect("a batch");
    client.produce("u08", 0, 1, batch, TIMEOUT).expect("a response");
    assert_eq!(std::fs::read_to_string(&path).expect("the file"), "", "disabled by default");
    set_log(&fixture, "", "true");
    let fetch = |min_bytes, offset, session_id, session_epoch| FetchRequest {
        max_wait_ms: 400,
        min_bytes,
        session_id,
        session_epoch,
        ..fetch_request("u08", 0, offset)
    };
    let opened = client.call(12, fetch(1 << 20, 0, 0, 0)).expect("a response");
    assert!(opened.session_id > 0);
    let mut reader = fixture.client(1);
    let waiting = FetchRequest { max_wait_ms: 60_000, ..fetch_request("u08", 0, 3) };
    reader.send(12, waiting.into()).expect("sent");
    fixture.eventually("the fetch is delayed", || {
        let delayed = "kafka_server_delayedoperationpurgatory_numdelayedoperations";
        fixture.page(1).sum(delayed, &[("delayedOperation", "Fetch")]) == 1.0
    });
    std::thread::sleep(Duration::from_millis(150));
    let batch = batch_of(&[b"3"]).expect("a batch");
    client.produce("u08", 0, 1, batch, TIMEOUT).expect("a response");
    reader.read_frame().expect("the response");
    let closing =
        client.call(12, FetchRequest { topics: Vec::new(), ..fetch(1, 0, opened.session_id, -1) });
    assert_eq!(closing.expect("a response").session_id, 0);
    set_log(&fixture, "1", "false");
    let mut fetches = Vec::new();
    fixture.eventually("three fetches are logged", || {
        let text = std::fs::read_to_string(&path).expect("the file");
        let lines = text.lines().filter(|_| text.ends_with('\n'));
        let all: Vec<Value> = lines.map(|line| serde_json::from_str(line).expect("JSON")).collect();
        fetches = all.into_iter().filter(|l| l["requestHeader"]["requestApiKey"] == 1).collect();
        fetches.len() >= 3
    });
    let number = |line: &Value, name: &str| line[name].as_f64().expect("a number");
    let b = &fetches[0];
    assert_eq!(
        (&b["request"]["minBytes"], &b["request"]["sessionEpoch"]),
        (&(1 << 20).into(), &0.into())
    );
    assert_eq!(b["response"]["sessionId"], opened.session_id);
    let given = &b["response"]["responses"][0]["partitions"][0];
    assert_eq!(given["highWatermark"], 3);
    assert!(given["recordsSizeInBytes"].as_u64().is_some_and(|bytes| bytes > 70), "{given}");
    assert!(number(b, "remoteTimeMs") >= 390.0, "{b}");
    assert!(number(b, "localTimeMs") < number(b, "remoteTimeMs"), "{b}");
    let c = fetches.iter().find(|line| line["request"]["maxWaitMs"] == 60_000).expect("c");
    let waited = number(c, "remoteTimeMs");
    assert!((100.0..60_000.0).contains(&waited), "woken, not timed out: {c}");
    assert_eq!(c["response"]["responses"][0]["partitions"][0]["highWatermark"], 4);
    let last = fetches.iter().find(|line| {
        let request = &line["request"];
        request["sessionId"] == opened.session_id && request["sessionEpoch"] == -1
    });
    let last = last.expect("the end of the session");
    assert_eq!(last["response"]["sessionId"], 0);
    assert_eq!(number(last, "remoteTimeMs"), 0.0);
    assert_eq!(last["requestHeader"]["clientId"], "testkit");
    let page = fixture.page(1);
    assert!(page.plain("highwater_request_log_lines_total").expect("a number") >= 4.0);
    assert_eq!(page.plain("highwater_request_log_dropped_total").expect("a number"), 0.0);
}
