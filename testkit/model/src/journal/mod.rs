//! The client journal: what each client of a cluster experienced, in order.
//!
//! [`Driver::start_journal`](crate::Driver::start_journal) turns it on. A broker responds only after
//! the journal has stored the request, so a read includes everything that a client has received,
//! also from a broker that has been killed since.
//!
//! ```
//! use std::time::Duration;
//! use testkit_model::journal::{Event, Journal};
//!
//! let journal = Journal::new(|| Duration::ZERO);
//! journal.add(Event::Step { text: "kill 1".into() });
//! let page = journal.read(0);
//! assert_eq!(page.entries[0].to_string(), "step: kill 1");
//! assert!(journal.read(page.next).entries.is_empty());
//! ```

mod cursor;
mod display;
mod entry;
#[allow(missing_docs, reason = "it is public only through `internal`")]
pub(crate) mod history;
mod retries;
pub(crate) mod senders;
mod share;
mod store;
#[cfg(test)]
mod tests;
pub mod timeline;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker::core::journal::Report;
pub use broker::core::journal::{
    AcknowledgeType, Acknowledgement, Acquired, Applied, Assigned, Coordinator, CoordinatorKind,
    Data, Delivery, FaultHit, Partition, Record, Request, ShareConfig,
};
use parking_lot::Mutex;

pub use self::cursor::Cursor;
pub use self::entry::{Entry, Event, Page, ProgramChange};
pub use self::senders::Sender;
pub use self::share::{SharePartition, ShareRecord, ShareRecords, ShareState};
use self::store::Store;
use crate::NodeId;

/// The requests of the program under test. See [`Entry::is_from_program`].
pub fn program_requests(entries: &[Entry]) -> impl Iterator<Item = &Request> {
    entries.iter().filter(|entry| entry.is_from_program()).filter_map(Entry::request)
}

/// Whether a request failed in a way that it does not on a healthy, new cluster.
pub fn has_failed(request: &Request) -> bool {
    use protocol::{ApiKey::*, ErrorCode::*};
    let is_routine = |error: &String| {
        matches!(
            request.api_key().zip(history::error_named(error)),
            Some(
                (ApiVersions, UnsupportedVersion)
                    | (JoinGroup, MemberIdRequired)
                    | (FindCoordinator, CoordinatorNotAvailable)
                    | (Metadata, LeaderNotAvailable | UnknownTopicOrPartition)
                    | (_, CoordinatorLoadInProgress | ConcurrentTransactions)
            )
        )
    };
    match request.delivery {
        _ if !request.faults.is_empty() => !request.succeeded(),
        Delivery::Closed | Delivery::BrokerStopped => true,
        _ => !request.errors.iter().all(is_routine),
    }
}

/// A handle to a cluster's client journal. Clones share it, and it can outlive the cluster.
///
/// It keeps the latest 100,000 entries, within about 64 MiB.
#[derive(Clone)]
pub struct Journal {
    store: Arc<Mutex<Store>>,
    clock: Arc<dyn Fn() -> Duration + Send + Sync>,
    started: Duration,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("started", &self.started).finish_non_exhaustive()
    }
}

impl Journal {
    /// Creates an empty journal. `clock` is monotonic.
    pub fn new(clock: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { store: Arc::default(), started: clock(), clock: Arc::new(clock) }
    }

    /// The time since the journal was started, which is the clock of its entries.
    pub fn now(&self) -> Duration {
        (self.clock)().saturating_sub(self.started)
    }

    /// When the journal was started, on the clock of [`Driver::now`](crate::Driver::now).
    pub fn started(&self) -> Duration {
        self.started
    }

    /// Returns the entries from the index `from` on, and the requests that have not ended.
    pub fn read(&self, from: u64) -> Page {
        self.read_at_most(from, usize::MAX)
    }

    /// Like [`Journal::read`], with at most `max_entries` entries.
    pub fn read_at_most(&self, from: u64, max_entries: usize) -> Page {
        self.store.lock().read(from, max_entries)
    }

    /// Appends an event that no broker sees.
    pub fn add(&self, event: Event) {
        self.change(|store| store.append(Entry::new(event)));
    }

    /// Stores a broker's report. `lost` counts its earlier reports that could not be sent.
    #[doc(hidden)]
    pub fn on_report(&self, node: NodeId, report: Report, lost: u64) {
        self.change(|store| store.on_report(node, report, lost));
    }

    /// Ends the requests and connections of a node whose process is gone.
    #[doc(hidden)]
    pub fn on_node_stopped(&self, node: NodeId) {
        self.change(|store| store.on_node_stopped(node));
    }

    /// The clock is read under the lock, so that the times of entries never decrease.
    fn change(&self, change: impl FnOnce(&mut Store)) {
        let mut store = self.store.lock();
        store.now_us = self.now().as_micros() as u64;
        change(&mut store);
    }
}
