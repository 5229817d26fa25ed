//! Sends a broker's reports to the client journal of its supervisor, while that publishes
//! [`JOURNAL`].
//!
//! Unlike trace events, reports are not batched, because a response waits until its report is
//! stored. That wait also bounds them: a connection has one request in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::Agent;
use super::link::{Link, encode};
use crate::core::journal::{JournalSink, Report};
use crate::handlers::client_service::ClientService;

/// The key under which the supervisor publishes whether the journal is on. Also the name of the
/// node's requests, which carry a [`Report`] and the number of reports lost since the last one.
pub const JOURNAL: &str = "journal";

/// The longest time for which a stalled supervisor delays a response.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

struct RemoteJournal {
    link: Link,
    runtime: Handle,
    lost: AtomicU64,
}

impl JournalSink for RemoteJournal {
    fn report(&self, report: Report, then: Option<Box<dyn FnOnce() + Send>>) {
        let lost = self.lost.swap(0, Ordering::Relaxed);
        let (sender, stored) = oneshot::channel();
        let on_response = Box::new(move |result| drop(sender.send(result)));
        let body = encode(&(report, lost)).ok();
        let call = body.and_then(|body| self.link.request(JOURNAL, &body, on_response).ok());
        if call.is_none() {
            self.lost.fetch_add(lost + 1, Ordering::Relaxed);
        }
        match (call, then) {
            (Some(call), Some(then)) => drop(self.runtime.spawn(async move {
                let _ = tokio::time::timeout(STORE_TIMEOUT, stored).await;
                drop(call);
                then();
            })),
            (None, Some(then)) => then(),
            (_, None) => {}
        }
    }
}

/// Follows the supervisor's setting, now and whenever it changes. Call it before serving requests.
pub(in crate::host) fn attach_journal(agent: &Agent, core: &Arc<dyn ClientService>) {
    let (link, runtime) = (agent.link.clone(), Handle::current());
    let sink: Arc<dyn JournalSink> = Arc::new(RemoteJournal { link, runtime, lost: 0.into() });
    let broker = Arc::downgrade(core);
    agent.subscribe(JOURNAL, move |is_on: bool| {
        if let Some(broker) = broker.upgrade() {
            broker.journal().set_sink(is_on.then(|| sink.clone()));
        }
    });
}
