//! What a line of a trace file says of an event, whichever host writes it.

use protocol::NodeId;
use serde::Serialize;

use super::Event;
use crate::time::Now;

/// When, where, what and why.
#[derive(Debug, Serialize)]
pub struct JsonLine<'a> {
    /// By a clock that all nodes of the trace share.
    at_us: u64,
    /// What the node's wall clock showed, since 1970.
    wall_clock_ms: i64,
    /// The node that decided.
    node: i32,
    /// The event's name and fields, `why` the last.
    #[serde(flatten)]
    event: &'a Event,
    /// The id of the rule behind `why`.
    rule: &'static str,
    /// The KIP that introduced the rule.
    kip: Option<u16>,
}

impl<'a> JsonLine<'a> {
    /// The line of an event that `node` decided at `at`.
    pub fn new(at: Now, node: NodeId, event: &'a Event) -> Self {
        Self {
            at_us: u64::try_from(at.monotonic.0.as_micros()).unwrap_or(u64::MAX),
            wall_clock_ms: at.wall_clock_ms,
            node: node.get(),
            event,
            rule: event.why().rule(),
            kip: event.why().kip(),
        }
    }
}
