//! Traces as people and other tools read them: JSON Lines as they are written, a sequence diagram, a page, a history.
//!
//! Where the clients were ours, the events are followed by what those did: `{"operation":...}` around each line of
//! their history ([`crate::history`]).

mod html;
mod mermaid;

use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};

use anyhow::{Context, Result};
use replication::trace::Event;
use serde::Deserialize;
use serde_json::Value;

use crate::history::{self, Operation};

pub use html::html;
pub use mermaid::mermaid;

/// The key of a line that tells what a client did.
const OPERATION: &str = "operation";

/// One line of a trace: what a node decided, and when.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub struct TraceLine {
    /// Since the start, in microseconds.
    pub at_us: u64,
    /// The node.
    pub node: i32,
    /// What it decided, and why.
    #[serde(flatten)]
    pub event: Event,
}

impl TraceLine {
    fn seconds(&self) -> String {
        format!("{}.{:06}", self.at_us / 1_000_000, self.at_us % 1_000_000)
    }

    /// What was decided, without the partition and the reason.
    fn what(&self) -> String {
        let text = self.event.to_string();
        let what = text.split_once("; ").map_or(text.as_str(), |(what, _)| what);
        let name = self.event.partition().map(|partition| format!("{partition}: "));
        let name = name.unwrap_or_default();
        what.strip_prefix(name.as_str()).unwrap_or(what).to_owned()
    }

    /// The partition it is about, as `topic-index`.
    pub fn partition(&self) -> Option<String> {
        let partition = self.event.partition()?;
        Some(format!("{}-{}", partition.topic, partition.partition))
    }
}

/// Reads a trace of JSON Lines, in the order of time and counted from its first event: real nodes that share a
/// file write to it in turns.
///
/// # Errors
/// The first line that is none, by its number.
pub fn read_trace(from: impl BufRead) -> Result<Vec<TraceLine>> {
    let mut lines: Vec<TraceLine> = Vec::new();
    for object in objects(from) {
        let (number, object) = object?;
        if object.get(OPERATION).is_none() {
            lines.push(serde_json::from_value(object).with_context(|| no_event(number))?);
        }
    }
    lines.sort_by_key(|line| line.at_us);
    let first_us = lines.first().map_or(0, |line| line.at_us);
    lines.iter_mut().for_each(|line| line.at_us -= first_us);
    Ok(lines)
}

/// Adds to a trace what its clients did.
///
/// # Errors
/// When `to` takes no more.
pub fn write_operations(operations: &[Operation], to: &mut dyn Write) -> io::Result<()> {
    for operation in operations {
        writeln!(to, r#"{{"{OPERATION}":{}}}"#, history::line(operation))?;
    }
    to.flush()
}

/// Reads what a trace's clients did; nothing, of a trace that nodes alone have written.
///
/// # Errors
/// The first line that is no JSON, or not of a history.
pub fn read_operations(from: impl BufRead) -> Result<Vec<Operation>> {
    let mut text = String::new();
    for object in objects(from) {
        if let Some(operation) = object?.1.get(OPERATION) {
            text += &format!("{operation}\n");
        }
    }
    history::read_history(text.as_bytes()).context("among the operations")
}

/// The lines that are not empty, with their numbers.
fn objects(from: impl BufRead) -> impl Iterator<Item = Result<(u64, Value)>> {
    let lines = (1..).zip(from.lines());
    lines.filter(|(_, line)| !line.as_ref().is_ok_and(|line| line.trim().is_empty())).map(
        |(number, line)| {
            Ok((number, serde_json::from_str(&line?).with_context(|| no_event(number))?))
        },
    )
}

fn no_event(number: u64) -> String {
    format!("line {number} is no event")
}

fn nodes(lines: &[TraceLine]) -> BTreeSet<i32> {
    lines.iter().map(|line| line.node).collect()
}

#[cfg(test)]
mod testing {
    use protocol::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition};
    use replication::trace::{Nodes, Why};

    use super::*;

    fn line(at_us: u64, node: i32, event: Event) -> TraceLine {
        TraceLine { at_us, node, event }
    }

    /// Broker 1 is made the leader by controller 3, gives broker 2 a batch, and hears that it has it.
    pub fn trace() -> Vec<TraceLine> {
        let partition = TopicPartition::new("a<b;c", 0);
        let why = Why::LeaderChosenByController;
        let follows = Event::BecameFollower {
            partition: partition.clone(),
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(0),
            why,
        };
        let progressed = Event::FollowerProgressed {
            partition: partition.clone(),
            replica: NodeId(2),
            from: Offset(0),
            to: Offset(1),
            why,
        };
        let elected = Event::LeaderElected {
            partition: partition.clone(),
            from: NodeId(-1),
            to: NodeId(1),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: Nodes(vec![NodeId(1), NodeId(2)]),
            clean: true,
            why,
        };
        let started = Event::NodeStarted { started: NodeId(1), why };
        let appended = Event::AppendedAsFollower {
            partition: partition.clone(),
            base_offset: Offset(0),
            log_end: Offset(1),
            leader_epoch: LeaderEpoch(0),
            why,
        };
        vec![
            line(1, 1, started),
            line(52_000, 3, elected),
            line(60_000, 2, follows),
            line(61_500, 2, appended),
            line(1_100_000, 1, progressed),
        ]
    }

    #[test]
    fn a_line_of_json_is_read_and_one_that_is_none_is_told_by_its_number() {
        let mut lines = trace();
        lines[0].at_us = 0;
        let mut text = String::new();
        for line in lines.iter().rev() {
            let mut object = serde_json::to_value(&line.event).expect("an object");
            object["at_us"] = (line.at_us + 700).into();
            object["node"] = line.node.into();
            text.push_str(&format!("{object}\n\n"));
        }
        assert_eq!(read_trace(text.as_bytes()).expect("a trace"), lines);
        let error = read_trace(format!("{text}{{}}").as_bytes()).expect_err("not an event");
        assert_eq!(error.to_string(), "line 11 is no event");
    }
}
