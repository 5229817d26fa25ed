//! Checks the released command line, HTTP routes, JSON keys, metric names and scenario names.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::ensure;
use serde_json::Value;

use crate::{BINARY, Upgraded, fixture, highwater, retry};

fn released(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(fixture(name)).unwrap();
    assert!(!text.trim().is_empty(), "{name} is empty");
    text.lines().map(str::to_owned).collect()
}

/// Whether the argument parser knows every word. Nothing runs: parsing stops at `--help`, or at a
/// flag whose value is missing.
fn is_known(line: &str) -> bool {
    let words = line.trim_end_matches(" VALUE").split(' ');
    let output = Command::new(BINARY).args(words).arg("--help").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    let lacks_value = error.contains("a value is required") || error.contains("invalid value");
    output.status.success() || (line.ends_with(" VALUE") && lacks_value)
}

#[test]
fn released_commands_and_flags_exist() {
    assert!(!is_known("up --no-such-flag VALUE") && !is_known("fault no-such-command"));
    let mut missing = released("flags.txt");
    missing.retain(|line| !is_known(line));
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn released_scenarios_exist() {
    let list = highwater(&["scenario", "list"]);
    let names: Vec<_> = list.lines().filter_map(|line| line.split_whitespace().next()).collect();
    let mut missing = released("scenarios.txt");
    missing.retain(|name| !names.contains(&name.as_str()));
    assert!(missing.is_empty(), "{missing:?}");
}

/// Sends `route`, such as `GET /cluster`, and returns the status and the body.
fn request(address: &str, route: &str, body: &str) -> (u16, String) {
    let text = format!(
        "{route} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    let response = testkit::metrics::http(address, &text).unwrap();
    (response.status, response.body)
}

#[test]
fn released_routes_exist() {
    let cluster = Upgraded::start("clean-stop.tar.gz", true);
    let send = |route: &str, body: &str| request(&cluster.control, route, body);
    assert_eq!(send("POST /faults/no-such-route", "{").0, 404);
    for mut route in released("routes.txt") {
        if route.contains("{id}") {
            let (_, created) = send("POST /faults/hold", r#"{"message": "AlterPartition"}"#);
            let created: Value = serde_json::from_str(&created).unwrap();
            route = route.replace("{id}", &created["faults"][0]["id"].to_string());
        }
        // A malformed body shows that the route is served without injecting its fault.
        let (body, expected) = if route.starts_with("POST") { ("{", 400) } else { ("", 200) };
        let (status, response) = send(&route, body);
        assert_eq!(status, expected, "{route}: {response}");
    }
}

fn key_paths(value: &Value, path: &str) -> BTreeSet<String> {
    match value {
        Value::Array(items) => items.iter().flat_map(|item| key_paths(item, path)).collect(),
        Value::Object(map) => {
            map.iter().flat_map(|(key, item)| key_paths(item, &format!("{path}.{key}"))).collect()
        }
        _ => BTreeSet::from([path.to_owned()]),
    }
}

#[test]
fn released_json_keys_and_metrics_exist() {
    let cluster = Upgraded::start("clean-stop.tar.gz", true);
    let keys = |text: &str| key_paths(&serde_json::from_str(text).unwrap(), "");
    retry(|| {
        let current = keys(&request(&cluster.control, "GET /cluster", "").1);
        let missing = &keys(&released("cluster.json").concat()) - &current;
        ensure!(missing.is_empty(), "missing JSON keys: {missing:?}");

        let (_, page) = request(&cluster.metrics, "GET /metrics", "");
        let mut missing = released("metrics.txt");
        missing.retain(|family| !page.contains(&format!("# TYPE {family}\n")));
        // Process metrics come from /proc.
        missing.retain(|family| cfg!(target_os = "linux") || !family.starts_with("process_"));
        ensure!(missing.is_empty(), "missing metrics: {missing:?}");
        Ok(())
    });
}
