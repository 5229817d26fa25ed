//! `highwater describe`: prints the control API's cluster snapshot as tables.

use std::fmt::Write as _;

use anyhow::Result;
use clap::Args;
use serde_json::Value;
use testkit::real::control::{ControlClient, DEFAULT_ADDRESS};

/// Options of `describe`.
#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Address of the control API, or its port on loopback.
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_ADDRESS)]
    control: String,
    /// Include internal topics.
    #[arg(long)]
    internal: bool,
    /// Print the response of GET /cluster as JSON.
    #[arg(long)]
    json: bool,
}

/// Fetches and prints the snapshot.
pub fn run(arguments: &DescribeArguments) -> Result<()> {
    let path = if arguments.internal { "/cluster?internal=true" } else { "/cluster" };
    let cluster = ControlClient::new(&arguments.control).get(path)?;
    if arguments.json {
        println!("{cluster:#}");
    } else {
        print!("{}", tables(&cluster));
    }
    Ok(())
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats a table cell, with `-` for an unknown value.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Formats a fault on one line.
pub fn fault_line(fault: &Value) -> String {
    let endpoint = |value: &Value| if value.is_null() { "any".to_owned() } else { cell(value) };
    let mut line = format!("{}: {}", cell(&fault["id"]), cell(&fault["kind"]));
    if fault["message"].is_string() {
        let _ = write!(line, " {}", cell(&fault["message"]).replace("answer:", "response:"));
    }
    let _ = write!(line, ", {} to {}", endpoint(&fault["from"]), endpoint(&fault["to"]));
    if fault["plane"].is_string() {
        let _ = write!(line, " ({})", cell(&fault["plane"]));
    }
    let numbers = [
        ("latency_ms", "ms latency"),
        ("bytes_per_second", "bytes/s"),
        ("held", "held"),
        ("met", "matched"),
    ];
    for (field, words) in numbers {
        if fault[field].is_u64() {
            let _ = write!(line, ", {} {words}", fault[field]);
        }
    }
    line
}

fn tables(cluster: &Value) -> String {
    let mut text = table(&["NODE", "STATE", "ROLES", "ADDRESS", "PID"], &node_rows(cluster));
    let rows = partition_rows(cluster);
    if rows.is_empty() {
        text.push_str("\nno topics reported by the running brokers\n");
    } else {
        let header = ["TOPIC", "PARTITION", "NODE", "ROLE", "EPOCH", "START", "END", "HW", "ISR"];
        let _ = write!(text, "\n{}", table(&header, &rows));
    }
    for node in items(&cluster["nodes"]) {
        for dir in items(&node["log_dirs"]).iter().filter(|dir| dir["taken_away"] == true) {
            let _ = write!(
                text,
                "\nnode {}: log directory {} has failed\n",
                cell(&node["id"]),
                cell(&dir["path"])
            );
        }
    }
    for (node, error) in cluster["silent"].as_object().into_iter().flatten() {
        let _ = write!(text, "\nnode {node} is not responding: {}\n", cell(error));
    }
    let faults = items(&cluster["faults"]);
    if !faults.is_empty() {
        text.push_str("\nFAULTS\n");
        for fault in faults {
            text.push_str(&fault_line(fault));
            text.push('\n');
        }
    }
    text
}

fn node_rows(cluster: &Value) -> Vec<Vec<String>> {
    let rows = items(&cluster["nodes"]).iter().map(|node| {
        let mut roles = vec!["broker", "controller"];
        roles.retain(|role| node[*role] == true);
        vec![
            cell(&node["id"]),
            cell(&node["state"]),
            roles.join(","),
            cell(&node["address"]),
            cell(&node["pid"]),
        ]
    });
    rows.collect()
}

fn partition_rows(cluster: &Value) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for topic in items(&cluster["topics"]) {
        for partition in items(&topic["partitions"]) {
            for replica in items(&partition["replicas"]) {
                let node = &replica["node"];
                let role = if *node == partition["leader"] { "leader" } else { "follower" };
                let is_in_sync = items(&partition["isr"]).contains(node);
                rows.push(vec![
                    cell(&topic["name"]),
                    cell(&partition["partition"]),
                    cell(node),
                    role.into(),
                    cell(&partition["leader_epoch"]),
                    cell(&replica["log_start"]),
                    cell(&replica["log_end"]),
                    cell(&replica["high_watermark"]),
                    if is_in_sync { "in" } else { "out" }.into(),
                ]);
            }
        }
    }
    rows
}

/// Formats a table, padding each column to its widest cell.
fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let header: Vec<String> = header.iter().map(|name| (*name).to_owned()).collect();
    let lines: Vec<&Vec<String>> = std::iter::once(&header).chain(rows).collect();
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..header.len()).map(width).collect();
    let mut text = String::new();
    for line in lines {
        let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tables_show_every_replica_and_fault() {
        let cluster = json!({
            "nodes": [
                { "id": 1, "state": "running", "broker": true, "controller": true,
                  "address": "127.0.0.1:9092", "pid": null, "log_dirs": [] },
                { "id": 2, "state": "frozen", "broker": true, "controller": false,
                  "address": "127.0.0.1:9094", "pid": 7,
                  "log_dirs": [{ "path": "/d", "taken_away": true }] },
            ],
            "faults": [{ "id": 1, "kind": "cut", "from": 1, "to": 2, "plane": "data" }],
            "silent": { "3": "timed out" },
            "topics": [{ "name": "t", "partitions": [{
                "partition": 0, "leader": 1, "leader_epoch": 4, "isr": [1],
                "replicas": [
                    { "node": 1, "log_start": 0, "log_end": 12, "high_watermark": 12 },
                    { "node": 2, "log_start": null, "log_end": null, "high_watermark": null },
                ],
            }] }],
        });
        let expected = "\
NODE  STATE    ROLES              ADDRESS         PID
1     running  broker,controller  127.0.0.1:9092  -
2     frozen   broker             127.0.0.1:9094  7

TOPIC  PARTITION  NODE  ROLE      EPOCH  START  END  HW  ISR
t      0          1     leader    4      0      12   12  in
t      0          2     follower  4      -      -    -   out

node 2: log directory /d has failed

node 3 is not responding: timed out

FAULTS
1: cut, 1 to 2 (data)
";
        assert_eq!(tables(&cluster), expected);
    }
}
