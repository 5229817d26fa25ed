//! `highwater action list`: prints the network, client, disk and node faults.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testkit::model::Snapshot;
use testkit::model::snapshot::State;
use testkit::real::control::ControlClient;

use crate::describe::{disk_faults, fault_line, fault_warning_lines, printable};

/// Faults on a node have no id, because `start`, `thaw`, `repair-disk` or `repair-tier` ends them.
pub(super) fn run(client: &ControlClient, is_json: bool) -> Result<()> {
    let cluster = client.get("/cluster")?;
    let mut faults = cluster["faults"].as_array().cloned().unwrap_or_default();
    let warnings = fault_warning_lines(&cluster);
    let snapshot: Snapshot =
        serde_json::from_value(cluster).context("unexpected response from the control API")?;
    for node in &snapshot.nodes {
        let entry = |(kind, summary): (&str, String)| json!({ "kind": kind, "node": node.id, "summary": summary });
        let state = match node.state {
            State::Running => None,
            State::Frozen => Some("frozen"),
            _ => Some("down"),
        };
        let state = state.map(|state| (state, format!("node {} is {state}", node.id)));
        faults.extend(state.into_iter().chain(disk_faults(node)).map(entry));
    }
    if is_json {
        println!("{:#}", Value::from(faults));
    } else if faults.is_empty() {
        println!("no faults");
    } else {
        faults.iter().for_each(|fault| println!("{}", printable(&fault_line(fault))));
    }
    for line in warnings.iter().map(|line| printable(line)) {
        // The JSON list has active faults only.
        if is_json { eprintln!("{line}") } else { println!("{line}") }
    }
    Ok(())
}
