//! The trace of a real node as JSON Lines (`highwater.trace.file`), in the form that the simulator writes.
//!
//! `at_us` counts from 1970 here, so that the lines of several nodes, which may share the file, and of several
//! lives of one node can be put in one order.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use protocol::NodeId;
use replication::time::{Instant, Now};
use replication::trace::{Event, JsonLine, TraceSink};

use super::line_log::LineLog;

/// A trace that writes down what passes.
pub struct TraceFile {
    /// Where to.
    pub lines: Arc<LineLog>,
    /// Who hears of it afterwards.
    pub next: Arc<dyn TraceSink>,
}

impl TraceSink for TraceFile {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        let shared = Now { monotonic: Instant(UNIX_EPOCH.elapsed().unwrap_or_default()), ..at };
        let line = JsonLine::new(shared, node, &event);
        self.lines.write(|| serde_json::to_string(&line).expect("events are numbers and names"));
        self.next.emit(at, node, event);
    }
}
