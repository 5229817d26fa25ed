//! Turns the client journal of real nodes on and off, and stores their reports.

use std::time::Duration;

use anyhow::{Context, Result};
use broker::core::journal::Report;
use broker::host::agent::JOURNAL;
use testkit_model::journal::Journal;

use super::Agents;

impl Agents {
    /// Returns the journal once every running broker reports to it. So will any that starts later.
    pub(crate) fn start_journal(&self, clock: fn() -> Duration) -> Result<Journal> {
        let journal = self.journal.lock().get_or_insert_with(|| Journal::new(clock)).clone();
        let receiver = journal.clone();
        self.serve(JOURNAL, move |node, (report, lost): (Report, u64)| {
            receiver.on_report(node, report, lost);
            Ok(())
        });
        self.publish_all(JOURNAL, &true).context("cannot turn on the nodes' client journal")?;
        Ok(journal)
    }

    /// Turns the journal off and discards it.
    pub(crate) fn stop_journal(&self) -> Result<()> {
        self.publish_all(JOURNAL, &false).context("cannot turn off the nodes' client journal")?;
        self.handlers.lock().remove(JOURNAL);
        *self.journal.lock() = None;
        Ok(())
    }

    /// The journal, if it is on.
    pub(crate) fn journal(&self) -> Option<Journal> {
        self.journal.lock().clone()
    }
}
