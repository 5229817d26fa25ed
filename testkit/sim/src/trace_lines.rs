//! Writes the trace as JSON Lines for external tools and checkers.

use std::io::{self, Write};

use replication::trace::{JsonLine, RequestInfo};

use super::links::{SimTrace, TraceEntry};

impl SimTrace {
    /// Like [`write_trace_lines`] for the whole trace, with the request behind each event.
    ///
    /// # Errors
    /// If writing to `to` fails.
    pub fn write_lines(&self, to: &mut dyn Write) -> io::Result<()> {
        write(&self.since(0), &|index| self.request(index), to)
    }
}

/// Writes one line per event, in order.
///
/// # Errors
/// If writing to `to` fails.
pub fn write_trace_lines(entries: &[TraceEntry], to: &mut dyn Write) -> io::Result<()> {
    write(entries, &|_| None, to)
}

fn write(
    entries: &[TraceEntry],
    request_at: &dyn Fn(usize) -> Option<RequestInfo>,
    to: &mut dyn Write,
) -> io::Result<()> {
    for (index, TraceEntry { at, node, event }) in entries.iter().enumerate() {
        let request = request_at(index);
        let line = JsonLine::new(*at, *node, event).with_request(request.as_ref());
        serde_json::to_writer(&mut *to, &line)?;
        to.write_all(b"\n")?;
    }
    to.flush()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::{LeaderEpoch, NodeId, TopicPartition};
    use replication::time::{Instant, Now};
    use replication::trace::{Event, Why};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn line_has_time_node_event_and_reason_and_round_trips() {
        let event = Event::BecameFollower {
            partition: TopicPartition::new("t", 0),
            leader: NodeId(2),
            leader_epoch: LeaderEpoch(7),
            why: Why::LeaderChosenByController,
        };
        let at = Now { monotonic: Instant(Duration::from_micros(1_500_001)), wall_clock_ms: 17 };
        let entry = TraceEntry { at, node: NodeId(3), event: event.clone() };
        let mut text = Vec::new();
        write_trace_lines(&[entry.clone(), entry], &mut text).expect("write to memory");
        let lines: Vec<Value> = String::from_utf8(text)
            .expect("text")
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect();
        assert_eq!(lines.len(), 2);
        for (key, value) in [
            ("at_us", json!(1_500_001)),
            ("wall_clock_ms", json!(17)),
            ("node", json!(3)),
            ("event", json!("BecameFollower")),
            ("leader", json!(2)),
            ("leader_epoch", json!(7)),
            ("why", json!("LeaderChosenByController")),
            ("rule", json!("C04")),
            ("kip", json!(631)),
        ] {
            assert_eq!(lines[0][key], value, "{key}");
        }
        assert_eq!(serde_json::from_value::<Event>(lines[1].clone()).expect("an event"), event);
    }
}
