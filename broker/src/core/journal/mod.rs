//! A broker's end of the client journal: whether it is on, and the reports that it sends.
//!
//! The journal itself belongs to a test supervisor or the simulator. A broker reports each client
//! request when it arrives and when it ends, and responds only once the second report is stored.
//! A crash therefore cannot lose anything that a client has received.

pub(crate) mod data;
mod observation;
mod request;
mod share;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use replication::time::Instant;
use serde::{Deserialize, Serialize};

pub use self::data::Data;
pub use self::observation::Observation;
pub(crate) use self::observation::{Codes, Summary, Withheld};
pub use self::request::{
    Applied, Assigned, Coordinator, CoordinatorKind, Delivery, FaultHit, Partition, Record, Request,
};
pub use self::share::{AcknowledgeType, Acknowledgement, Acquired, ShareConfig};

/// The logger name of the event log, for `RUST_LOG`.
pub(crate) const EVENT_LOGGER: &str = "broker::events";
/// The most partitions, topics, coordinators or offset ranges that the journal lists for one request.
pub(crate) const MAX_ITEMS: usize = 1000;
/// Longer names and ids are truncated.
const MAX_NAME_CHARS: usize = 512;
/// The event log reports at most one hit of the same fault in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// What a broker reports to the journal. An `id` is unique while the broker runs.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    /// A request has arrived.
    Received {
        /// Identifies the request.
        id: u64,
        /// Identifies its connection, if the host has connections.
        connection: Option<u64>,
        /// The client id in its header.
        client_id: Option<String>,
        /// Its summary.
        request: Request,
    },
    /// A request has progressed, or has ended if its delivery is not pending.
    Updated {
        /// Identifies the request.
        id: u64,
        /// Its summary, without the records. Its partitions keep their positions.
        request: Request,
    },
    /// A connection has closed, whether or not it was a client's.
    Closed {
        /// Identifies the connection.
        connection: u64,
        /// Why it closed.
        reason: String,
    },
}

/// Carries reports to the journal, in order.
pub trait JournalSink: Send + Sync {
    /// Sends a report without blocking. Calls `then`, inline or from any thread, once the report is
    /// stored or known to be lost.
    fn report(&self, report: Report, then: Option<Box<dyn FnOnce() + Send>>);
}

/// Connects one broker to the client journal.
#[derive(Default)]
pub struct JournalLink {
    /// Whether there is a sink. Only written under its lock.
    is_on: AtomicBool,
    sink: Mutex<Option<Arc<dyn JournalSink>>>,
    last_id: AtomicU64,
    /// The fault whose hit the event log reported last, and when.
    last_logged: Mutex<Option<(u64, Instant)>>,
}

impl fmt::Debug for JournalLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournalLink").field("is_on", &self.is_on).finish_non_exhaustive()
    }
}

impl JournalLink {
    /// Reports subsequent requests to `sink`, or to nobody.
    pub fn set_sink(&self, sink: Option<Arc<dyn JournalSink>>) {
        let mut current = self.sink.lock();
        self.is_on.store(sink.is_some(), Ordering::Release);
        *current = sink;
    }

    /// Whether requests must be reported.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }

    fn sink(&self) -> Option<Arc<dyn JournalSink>> {
        if self.is_on() { self.sink.lock().clone() } else { None }
    }

    /// Reports that a connection has closed.
    pub fn on_close(&self, connection: u64, reason: &dyn fmt::Display) {
        if let Some(sink) = self.sink() {
            sink.report(Report::Closed { connection, reason: clipped(&reason.to_string()) }, None);
        }
    }

    /// Whether the event log should report a hit of this fault.
    pub(crate) fn may_log(&self, fault: u64, now: Instant) -> bool {
        let mut last = self.last_logged.lock();
        let is_repeat = last.is_some_and(|(id, at)| id == fault && now.since(at) < LOG_INTERVAL);
        if !is_repeat {
            *last = Some((fault, now));
        }
        !is_repeat
    }
}

/// Copies as much of a name as the journal keeps.
pub(crate) fn clipped(name: &str) -> String {
    name.chars().take(MAX_NAME_CHARS).collect()
}
