//! The control API of `up --control`: inspection and fault injection over HTTP and with `highwater
//! fault`, in both hosting modes, and invalid requests.

use std::process::{Command, Output};

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::client::{Client, batch_of};
use testkit::real::{free_port_range, free_ports};

use crate::support::process::Process;
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, TIMEOUT, load, permit, retry, wait_for};

/// `highwater up` with the control API enabled.
pub(super) struct Up {
    pub process: Process,
    pub control: String,
    pub bootstrap: String,
}

fn up(more: &[&str]) -> Up {
    let mut arguments = load::timeout_options();
    arguments.push("--set=replica.fetch.wait.max.ms=200");
    arguments.extend(more);
    up_with(&arguments)
}

pub(super) fn up_with(more: &[&str]) -> Up {
    let port = free_port_range(11).expect("ports");
    let control = format!("127.0.0.1:{}", free_ports(1).expect("a port")[0]);
    let port_text = port.to_string();
    let mut arguments = vec!["--port", &port_text, "--control", &control];
    arguments.extend(more);
    Up { process: Process::up(&arguments), control, bootstrap: format!("127.0.0.1:{port}") }
}

pub(super) const JSON: &[(&str, &str)] = &[("Content-Type", "application/json")];

/// Sends one HTTP request and returns the status and JSON body of its response.
pub(super) fn http(
    control: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> (u16, Value) {
    let config = ureq::config::Config::builder().http_status_as_error(false).proxy(None);
    let agent = config.timeout_global(Some(TIMEOUT)).build().new_agent();
    let mut request =
        ureq::http::Request::builder().method(method).uri(format!("http://{control}{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut response = agent.run(request.body(body).expect("a request")).expect("a response");
    let body = response.body_mut().read_to_string().expect("a body");
    (response.status().as_u16(), serde_json::from_str(&body).expect(&body))
}

impl Up {
    fn get(&self, path: &str) -> Value {
        let (status, body) = http(&self.control, "GET", path, &[], b"");
        assert_eq!(status, 200, "{body}");
        body
    }

    fn post(&self, what: &str, body: Value) -> (u16, Value) {
        let path = format!("/faults/{what}");
        let body = body.to_string();
        http(&self.control, "POST", &path, JSON, body.as_bytes())
    }

    pub fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(BINARY);
        command.args(arguments).args(["--control", &self.control]);
        command.output().expect("highwater runs")
    }

    /// Runs a subcommand that must succeed, and returns its stdout.
    pub fn stdout(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    fn until(&self, what: &str, reached: impl Fn(&Value) -> bool) -> Value {
        retry(what, || {
            let cluster = self.get("/cluster");
            ensure!(reached(&cluster), "{cluster:#}");
            Ok(cluster)
        })
    }
}

fn partition(cluster: &Value) -> &Value {
    &cluster["topics"][0]["partitions"][0]
}

fn isr(cluster: &Value) -> Vec<i64> {
    let isr = partition(cluster)["isr"].as_array();
    isr.into_iter().flatten().filter_map(Value::as_i64).collect()
}

fn state(cluster: &Value, node: usize) -> &str {
    cluster["nodes"][node - 1]["state"].as_str().unwrap_or_default()
}

/// Auto-creates the topic, produces one record and returns the leader.
fn first_record(up: &Up) -> i64 {
    let (leader, mut client) = connect_to_leader(&up.bootstrap, "t");
    produce(&mut client, "t", 0, &[b"record"]);
    leader.into()
}

/// Produces a record that a blocked follower will lack. A follower that has every record stays in
/// the ISR even if it stops fetching.
fn write_more(cluster: &Value, leader: i64) {
    let address = cluster["nodes"][leader as usize - 1]["address"].as_str().expect("one");
    let mut client = Client::connect(address, TIMEOUT).expect("a client");
    let batch = batch_of(&[b"more"]).expect("a batch");
    assert_eq!(client.produce("t", 0, 1, batch, TIMEOUT).expect("a response").error_code, 0);
}

/// Holds a follower's fetches, then partitions, freezes, kills and stops it. It must rejoin the ISR
/// each time.
fn inject_and_heal(up: &Up) {
    let leader = first_record(up);
    let cluster = up.until("every replica", |cluster| {
        let replicas = partition(cluster)["replicas"].as_array();
        replicas.is_some_and(|all| {
            all.len() == 3 && all.iter().all(|replica| replica["high_watermark"] == 1)
        })
    });
    assert_eq!(partition(&cluster)["replicas"][0]["log_end"], 1);
    let follower = (1..=3).find(|node| *node != leader).expect("a follower") as usize;
    let node = follower.to_string();
    let others: Vec<i64> = (1..=3).filter(|node| *node != follower as i64).collect();

    let made = up.post("hold", json!({ "message": "Fetch", "from": follower, "to": leader }));
    assert_eq!(made.0, 200, "{made:?}");
    let id = made.1["faults"][0]["id"].as_u64().expect("an id");
    // A fetch that was already at the leader could still deliver the next record.
    wait_for("a held fetch", || up.get(&format!("/faults/{id}"))["held"] == 1);
    write_more(&cluster, leader);
    up.until("a smaller ISR", |cluster| isr(cluster) == others);
    assert_eq!(up.get(&format!("/faults/{id}"))["held"], 1);
    let text = up.stdout(&["describe"]);
    assert!(text.contains("hold Fetch") && text.contains("out"), "{text}");
    let text = up.stdout(&["fault", "release", &id.to_string()]);
    assert!(text.contains("removed fault"), "{text}");
    up.until("a full ISR", |cluster| isr(cluster) == [1, 2, 3]);

    up.stdout(&["fault", "cut", &node, "any", "--plane", "data"]);
    assert_eq!(up.get("/faults").as_array().map(Vec::len), Some(2));
    write_more(&cluster, leader);
    let cluster = up.until("a smaller ISR", |cluster| isr(cluster) == others);
    assert!(cluster["links"].as_array().expect("links").iter().any(|link| link["cut"] == true));
    assert_eq!(up.stdout(&["fault", "heal"]), "faults removed: 2\n");
    up.until("a full ISR", |cluster| isr(cluster) == [1, 2, 3]);

    for (fault, is, recovery) in
        [("freeze", "frozen", "thaw"), ("kill", "down", "start"), ("stop", "down", "start")]
    {
        assert_eq!(up.stdout(&["fault", fault, &node]), format!("node {node} is {is}\n"));
        let (status, rejected) = up.post(fault, json!({ "node": follower }));
        assert_eq!(status, 409, "{rejected}");
        assert!(rejected["error"].as_str().is_some_and(|error| error.contains(is)), "{rejected}");
        let cluster = up.until("a smaller ISR", |cluster| isr(cluster) == others);
        assert_eq!(state(&cluster, follower), is);
        assert_eq!(up.stdout(&["fault", recovery, &node]), format!("node {node} is running\n"));
        up.until("a full ISR", |cluster| isr(cluster) == [1, 2, 3]);
    }
}

#[test]
fn faults_are_injected_and_healed_in_a_single_process_cluster() {
    let _permit = permit::shared();
    let up = up(&[]);
    assert_eq!(up.get("/cluster")["mode"], "one process");
    inject_and_heal(&up);
    up.process.interrupt();
}

#[test]
fn faults_are_injected_and_invalid_requests_rejected_in_a_multi_process_cluster() {
    let _permit = permit::shared();
    let up = up(&["--processes", "--quiet"]);
    let cluster = up.get("/cluster");
    assert_eq!(cluster["mode"], "processes");
    assert!(cluster["nodes"][0]["pid"].is_u64(), "{cluster}");
    check_invalid_requests(&up);
    inject_and_heal(&up);
    let json: Value = serde_json::from_str(&up.stdout(&["describe", "--json"])).expect("JSON");
    assert_eq!(json["topics"][0]["name"], "t");
    up.process.interrupt();
}

fn check_invalid_requests(up: &Up) {
    let rejected = |response: (u16, Value), status: u16, word: &str| {
        assert_eq!(response.0, status, "{response:?}");
        let error = response.1["error"].as_str().expect("an error");
        assert!(error.contains(word), "{error}");
    };
    rejected(up.post("kill", json!({ "node": 9 })), 404, "no node 9");
    rejected(up.post("kill", json!({})), 400, "node");
    rejected(up.post("kill", json!({ "node": 1, "hard": true })), 400, "hard");
    rejected(up.post("kill", json!([1])), 400, "body");
    rejected(up.post("thaw", json!({ "node": 1 })), 409, "running");
    rejected(up.post("hold", json!({ "message": "Fetsh" })), 400, "fetsh");
    rejected(up.post("hold", json!({ "message": "Fetch", "plane": "moon" })), 400, "moon");
    rejected(up.post("drop", json!({ "message": "raft" })), 400, "raft");
    rejected(up.post("cut", json!({ "from": 7 })), 404, "no node 7");
    rejected(up.post("slow", json!({ "from": 1 })), 400, "latency_ms");
    rejected(up.post("slow", json!({ "latency_ms": 100_000 })), 400, "latency");
    rejected(up.post("release", json!({ "id": 77 })), 404, "77");
    rejected(up.post("fail-disk", json!({ "node": 1, "dir": 3 })), 404, "log directories");
    rejected(up.post("mend-disk", json!({ "node": 1 })), 409, "no failed log directory");
    rejected(up.post("nonsense", json!({})), 404, "openapi.json");
    let raw = |method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]| {
        http(&up.control, method, path, headers, body)
    };

    rejected(raw("DELETE", "/faults/5", &[("Origin", "http://other.example")], b""), 403, "Origin");
    rejected(raw("PUT", "/cluster", &[], b""), 405, "GET");
    rejected(raw("POST", "/faults/kill", &[], b"{\"node\": 1}"), 415, "application/json");
    rejected(raw("POST", "/faults/kill", JSON, b"{\"node\": "), 400, "body");
    rejected(raw("POST", "/faults/kill", JSON, &[b' '; 20_000]), 413, "16384");
    rejected(raw("GET", "/cluster?internal=perhaps", &[], b""), 400, "internal");
    rejected(raw("GET", "/faults/5", &[], b""), 404, "5");
    rejected(raw("DELETE", "/faults/5?lost", &[], b""), 404, "5");
    let document = up.get("/openapi.json");
    assert_eq!(document["openapi"], "3.1.0");
    assert_eq!(up.get("/faults"), json!([]), "a rejected request created a fault");
    let output = up.run(&["fault", "kill", "9"]);
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && printed.contains("no node 9"), "{printed}");
}

#[test]
fn commands_explain_how_to_enable_the_control_api() {
    let nowhere = format!("127.0.0.1:{}", free_ports(1).expect("a port")[0]);
    for arguments in [&["describe"][..], &["fault", "list"]] {
        let output = Command::new(BINARY)
            .args(arguments)
            .args(["--control", &nowhere])
            .output()
            .expect("runs");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success(), "{printed}");
        assert!(printed.contains(&format!("up --control {nowhere}")), "{printed}");
    }
}

#[test]
fn a_node_with_a_failed_disk_cannot_start_and_up_restores_the_disk_on_exit() {
    let _permit = permit::shared();
    let data = tempfile::tempdir().expect("a directory");
    let up = up(&["--data", data.path().to_str().expect("a path")]);
    for (what, status) in [("kill", 200), ("fail-disk", 200), ("start", 409)] {
        assert_eq!(up.post(what, json!({ "node": 3 })).0, status, "{what}");
    }
    up.process.interrupt();
    assert!(data.path().join("node3/data/meta.properties").exists());
}
