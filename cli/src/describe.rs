//! `highwater describe`: prints the control API's cluster snapshot, once or as it changes.

mod notes;
mod tables;
#[cfg(test)]
mod tests;
mod watch;

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use serde_json::Value;
use testkit::model::{NodeId, Snapshot};

pub use self::notes::disk_faults;
use crate::connection::{CONTROL_HELP, control_client};

/// Options of `describe`.
#[derive(Debug, Args)]
pub struct DescribeArguments {
    #[arg(long, value_name = "HOST:PORT", help = CONTROL_HELP)]
    control: Option<String>,
    /// Include internal topics.
    #[arg(long)]
    internal: bool,
    /// Print the response of GET /cluster as JSON; with --watch, one line per change.
    #[arg(long)]
    json: bool,
    /// Keep running until Ctrl-C: redraw on a terminal, and print each change in a pipe.
    #[arg(long)]
    watch: bool,
    /// Pause between snapshots with --watch.
    #[arg(long, value_name = "N", default_value_t = 250, requires = "watch",
        value_parser = clap::value_parser!(u64).range(10..=3_600_000))]
    interval_ms: u64,
}

/// Fetches and prints the snapshot.
pub fn run(arguments: &DescribeArguments) -> Result<()> {
    let path = if arguments.internal { "/cluster?internal=true" } else { "/cluster" };
    let client = control_client(arguments.control.as_ref());
    let cluster = client.get(path)?;
    if arguments.watch {
        let interval = Duration::from_millis(arguments.interval_ms);
        return watch::run(cluster, &|| client.get(path), interval, arguments.json);
    }
    let text = if arguments.json { format!("{cluster:#}\n") } else { render(&cluster)? };
    print!("{text}");
    Ok(())
}

/// Formats a response of `GET /cluster`.
fn render(cluster: &Value) -> Result<String> {
    let snapshot: Snapshot = serde_json::from_value(cluster.clone())
        .context("unexpected response to GET /cluster; use the same version as the cluster")?;
    let faults = items(&cluster["faults"]).iter().map(fault_line);
    let sections = [
        ("", notes::controller(&snapshot)),
        ("", tables::nodes(&snapshot)),
        ("", tables::replicas(&snapshot)),
        ("", notes::node_failures(&snapshot)),
        ("DISAGREEMENTS\n", notes::disagreements(&snapshot)),
        ("WAITING\n", notes::waits(&snapshot)),
        ("FAULTS\n", faults.collect()),
        ("", fault_warning_lines(cluster)),
    ];
    let mut text = String::new();
    for (heading, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
        text.push_str(if text.is_empty() { "" } else { "\n" });
        text.push_str(heading);
        for line in lines {
            text.push_str(&printable(line));
            text.push('\n');
        }
    }
    Ok(text)
}

/// Reports the faults that the nodes of `up --remote` have cleared, or have not received.
pub fn fault_warning_lines(cluster: &Value) -> Vec<String> {
    let line = |fault| format!("cleared when the supervisor restarted: {}", cell(fault));
    let warnings = items(&cluster["fault_warnings"]).iter().map(cell);
    items(&cluster["cleared_faults"]).iter().map(line).chain(warnings).collect()
}

/// Escapes control characters, so that a path or a client id cannot drive the terminal.
pub fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for char in text.chars() {
        if char.is_control() {
            escaped.extend(char.escape_default());
        } else {
            escaped.push(char);
        }
    }
    escaped
}

/// Formats a set of nodes, such as an ISR.
fn ids(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(",") }
}

/// Formats a leader's id, which is -1 if there is none.
fn leader(node: NodeId) -> String {
    if node < 0 { "none".to_owned() } else { node.to_string() }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats a JSON value, with `-` for an unknown value.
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
    if fault["summary"].is_string() {
        return cell(&fault["summary"]);
    }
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
