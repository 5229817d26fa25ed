//! The JSON Lines format of trace files, shared by all hosts.

use protocol::NodeId;
use serde::Serialize;

use super::{Event, RequestInfo};
use crate::time::Now;

/// One line of a trace file.
#[derive(Debug, Serialize)]
pub struct JsonLine<'a> {
    /// The time on a clock shared by all nodes in the trace.
    at_us: u64,
    /// The node's wall clock, since the Unix epoch.
    wall_clock_ms: i64,
    /// The node that emitted the event.
    node: i32,
    /// The event's name and fields, ending with `why`.
    #[serde(flatten)]
    event: &'a Event,
    /// The id of the rule behind `why`.
    rule: &'static str,
    /// The KIP that introduced the rule.
    kip: Option<u16>,
    /// The request that the event reports on.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<&'a RequestInfo>,
}

impl<'a> JsonLine<'a> {
    /// Creates the line for an event that occurred on `node` at `at`.
    pub fn new(at: Now, node: NodeId, event: &'a Event) -> Self {
        Self {
            at_us: u64::try_from(at.monotonic.0.as_micros()).unwrap_or(u64::MAX),
            wall_clock_ms: at.wall_clock_ms,
            node: node.get(),
            event,
            rule: event.why().rule(),
            kip: event.why().kip(),
            request: None,
        }
    }

    /// Adds the request that the event reports on.
    #[must_use]
    pub fn with_request(self, request: Option<&'a RequestInfo>) -> Self {
        Self { request, ..self }
    }
}
