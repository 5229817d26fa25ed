//! Turns the client journal of real nodes on and off, and stores their reports.
//!
//! The lab has a journal of its own, so that neither it nor the user can start or discard the
//! other's. The nodes report while either is on.

use std::time::Duration;

use anyhow::{Context, Result};
use broker::core::journal::Report;
use broker::host::agent::JOURNAL;
use parking_lot::Mutex;
use testkit_model::journal::Journal;

use super::Agents;

#[derive(Default)]
pub(super) struct Journals {
    user: Mutex<Option<Journal>>,
    observer: Mutex<Option<Journal>>,
    /// Held while the nodes are updated, so that they end up with the last change.
    publishing: Mutex<()>,
}

impl Journals {
    pub(super) fn all(&self) -> impl Iterator<Item = Journal> + use<> {
        let user = self.user.lock().clone();
        user.into_iter().chain(self.observer.lock().clone())
    }
}

impl Agents {
    /// Returns the journal once every running broker reports to it. So will any that starts later.
    pub(crate) fn start_journal(&self, clock: fn() -> Duration) -> Result<Journal> {
        let journal = self.journals.user.lock().get_or_insert_with(|| Journal::new(clock)).clone();
        self.publish_journals().context("cannot turn on the nodes' client journal")?;
        Ok(journal)
    }

    /// Turns the journal off and discards it.
    pub(crate) fn stop_journal(&self) -> Result<()> {
        *self.journals.user.lock() = None;
        self.publish_journals().context("cannot turn off the nodes' client journal")
    }

    /// The journal, if it is on.
    pub(crate) fn journal(&self) -> Option<Journal> {
        self.journals.user.lock().clone()
    }

    /// Replaces the second journal, which the control API and the conditions do not see.
    pub(crate) fn observe_clients(&self, journal: Option<Journal>) -> Result<()> {
        *self.journals.observer.lock() = journal;
        self.publish_journals().context("cannot switch the nodes' client journal")
    }

    fn publish_journals(&self) -> Result<()> {
        let _publishing = self.journals.publishing.lock();
        let journals = self.journals.clone();
        self.serve(JOURNAL, move |node, (report, lost): (Report, u64)| {
            let mut all = journals.all();
            if let Some(first) = all.next() {
                all.for_each(|second| second.on_report(node, copy(&report), lost));
                first.on_report(node, report, lost);
            }
            Ok(())
        });
        self.publish_all(JOURNAL, &self.journals.all().next().is_some())
    }
}

fn copy(report: &Report) -> Report {
    match report {
        Report::Received { id, connection, client_id, request } => {
            let (client_id, request) = (client_id.clone(), request.clone());
            Report::Received { id: *id, connection: *connection, client_id, request }
        }
        Report::Updated { id, request } => Report::Updated { id: *id, request: request.clone() },
        Report::Closed { connection, reason } => {
            Report::Closed { connection: *connection, reason: reason.clone() }
        }
    }
}
