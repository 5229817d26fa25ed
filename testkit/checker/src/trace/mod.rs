//! Reads JSON Lines traces and converts them to sequence diagrams, HTML pages or client histories.
//!
//! If testkit clients took part, their [`crate::history`] follows the events, with each line
//! wrapped as `{"operation":...}`.

mod html;
mod mermaid;

use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};

use anyhow::{Context, Result};
use replication::trace::{Event, RequestInfo};
use serde::Deserialize;
use serde_json::Value;

use crate::history::{self, History, Operation};
use crate::json_lines::{self, Line};

pub use html::{html, html_table};
pub use mermaid::mermaid;

/// The JSON key that marks a line as a client operation.
const OPERATION: &str = "operation";

/// A timestamped trace event from one node.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub struct TraceLine {
    /// Microseconds since the start of the trace.
    pub at_us: u64,
    /// The node that emitted the event.
    pub node: i32,
    /// The event and its cause.
    #[serde(flatten)]
    pub event: Event,
}

impl TraceLine {
    fn seconds(&self) -> String {
        format!("{}.{:06}", self.at_us / 1_000_000, self.at_us % 1_000_000)
    }

    /// Returns the event text without its partition and cause.
    fn summary(&self) -> String {
        let text = self.event.to_string();
        let summary = text.split_once("; ").map_or(text.as_str(), |(summary, _)| summary);
        let name = self.event.partition().map(|partition| format!("{partition}: "));
        let name = name.unwrap_or_default();
        summary.strip_prefix(name.as_str()).unwrap_or(summary).to_owned()
    }

    /// Returns the event's partition as `topic-index`.
    pub fn partition(&self) -> Option<String> {
        let partition = self.event.partition()?;
        Some(format!("{}-{}", partition.topic, partition.partition))
    }
}

/// Reads a JSON Lines trace and makes timestamps relative to the first event. Events are sorted by
/// time, because nodes that share a file interleave their writes.
///
/// # Errors
/// Reports the number of the first invalid line.
pub fn read_trace(from: impl BufRead) -> Result<Vec<TraceLine>> {
    TraceReader::new(from, |_| {}).sorted_events()
}

/// Reads a trace one event at a time, each with the request that it reports on. The events are in
/// file order, with the file's timestamps. An invalid line yields an error with its number.
pub fn events(
    from: impl BufRead,
) -> impl Iterator<Item = Result<(TraceLine, Option<RequestInfo>)>> {
    TraceReader::new(from, |_| {}).events()
}

/// Appends client operations to a trace.
///
/// # Errors
/// Returns any I/O error from `to`.
pub fn write_operations(operations: &[Operation], to: &mut dyn Write) -> io::Result<()> {
    for operation in operations {
        writeln!(to, r#"{{"{OPERATION}":{}}}"#, history::line(operation))?;
    }
    to.flush()
}

/// Reads the client operations in a trace. The result is empty if it holds only node events.
///
/// # Errors
/// Fails on the first line that is invalid JSON or an invalid operation.
pub fn read_operations(from: impl BufRead) -> Result<Vec<Operation>> {
    TraceReader::new(from, |_| {}).operations()
}

/// A warning if the trace's last line is incomplete. The readers skip such a line.
pub fn truncation_warning(trace: impl BufRead) -> Option<String> {
    let mut warning = None;
    TraceReader::new(trace, |text| warning = Some(text)).lines().for_each(drop);
    warning
}

/// Reads a trace in one pass, as a pipe requires, and reports the lines that it skips.
#[derive(Debug)]
pub struct TraceReader<R, W> {
    from: R,
    warn: W,
}

impl<R: BufRead, W: FnMut(String)> TraceReader<R, W> {
    /// `warn` gets the [`truncation_warning`], if reading reaches such a line, and a count of
    /// unknown client operations.
    pub fn new(from: R, warn: W) -> Self {
        Self { from, warn }
    }

    /// See [`events`].
    pub fn events(self) -> impl Iterator<Item = Result<(TraceLine, Option<RequestInfo>)>> {
        let is_operation = |object: &Value| object.get(OPERATION).is_some();
        let events =
            self.objects().filter(move |line| !line.as_ref().is_ok_and(|it| is_operation(&it.1)));
        events.map(|line| {
            let (number, mut object) = line?;
            let request = object.get_mut("request").map(Value::take).unwrap_or_default();
            let request = serde_json::from_value(request).with_context(|| invalid_event(number))?;
            Ok((serde_json::from_value(object).with_context(|| invalid_event(number))?, request))
        })
    }

    /// See [`read_trace`].
    ///
    /// # Errors
    /// Reports the number of the first invalid line.
    pub fn sorted_events(self) -> Result<Vec<TraceLine>> {
        let mut lines = self.events().map(|event| Ok(event?.0)).collect::<Result<Vec<_>>>()?;
        lines.sort_by_key(|line| line.at_us);
        let first_us = lines.first().map_or(0, |line| line.at_us);
        lines.iter_mut().for_each(|line| line.at_us -= first_us);
        Ok(lines)
    }

    /// See [`read_operations`].
    ///
    /// # Errors
    /// Fails on the first line that is invalid JSON or an invalid operation.
    pub fn operations(self) -> Result<Vec<Operation>> {
        let (Self { from, mut warn }, mut text) = (self, String::new());
        for object in TraceReader::new(from, &mut warn).objects() {
            if let Some(operation) = object?.1.get(OPERATION) {
                text += &format!("{operation}\n");
            }
        }
        let history = History::read(text.as_bytes()).context("invalid client history in trace")?;
        if let Some(skipped) = history.describe_skipped() {
            warn(format!("skipped {skipped}"));
        }
        Ok(history.operations)
    }

    fn lines(self) -> impl Iterator<Item = Result<Line>> {
        let Self { from, mut warn } = self;
        json_lines::lines(from, starts_operation).filter(move |line| match line {
            Ok(Line { number: number @ 2.., is_cut: true, .. }) => {
                warn(format!(
                    "line {number} is incomplete and was skipped; the trace's writer was interrupted"
                ));
                false
            }
            _ => true,
        })
    }

    /// Parses the lines as JSON, paired with their line numbers.
    fn objects(self) -> impl Iterator<Item = Result<(u64, Value)>> {
        self.lines().map(|line| {
            let line = line?;
            let object = serde_json::from_str(line.text()?);
            Ok((line.number, object.with_context(|| invalid_event(line.number))?))
        })
    }
}

fn starts_operation(line: &[u8]) -> bool {
    let key = line.strip_prefix(b"{").map(<[u8]>::trim_ascii_start);
    key.is_some_and(|key| key.starts_with(format!("\"{OPERATION}\"").as_bytes()))
}

fn invalid_event(number: u64) -> String {
    format!("line {number}: invalid trace event")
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

    /// Controller 3 elects broker 1, which replicates a batch to broker 2 and sees it catch up.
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
    fn parses_json_lines_and_reports_invalid_line_number() {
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
        assert_eq!(error.to_string(), "line 11: invalid trace event");
    }
}
