//! Writes a node's trace to `highwater.trace.file`, in the simulator's JSON Lines format.
//!
//! Here `at_us` is relative to the Unix epoch, so that events can be ordered across restarts and
//! across nodes that share the file.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use protocol::NodeId;
use replication::time::{Instant, Now};
use replication::trace::{Event, JsonLine, RequestInfo, TraceSink};

use super::line_log::LineLog;

/// A trace sink that writes events to a file and forwards them.
pub struct TraceFile {
    /// The output.
    pub lines: Arc<LineLog>,
    /// The sink that receives each event afterwards.
    pub next: Arc<dyn TraceSink>,
}

impl TraceFile {
    fn write(&self, at: Now, node: NodeId, event: &Event, request: Option<&RequestInfo>) {
        let shared = Now { monotonic: Instant(UNIX_EPOCH.elapsed().unwrap_or_default()), ..at };
        let line = JsonLine::new(shared, node, event).with_request(request);
        self.lines.write(|| serde_json::to_string(&line).expect("trace events are serializable"));
    }
}

impl TraceSink for TraceFile {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        self.write(at, node, &event, None);
        self.next.emit(at, node, event);
    }

    fn emit_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        self.write(at, node, &event, Some(request));
        self.next.forward_request(at, node, event, request);
    }
}
