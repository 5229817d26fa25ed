//! The client journal of a harness's cluster.

use std::time::Duration;

use anyhow::Result;

use super::{Harness, Host};
use crate::model::journal::Journal;

impl<H: Host + ?Sized> Harness<H> {
    /// Turns the client journal on, unless it is on already, and returns it.
    ///
    /// # Errors
    /// The cluster is Apache Kafka, or a real cluster without fault injection.
    pub fn start_journal(&mut self) -> Result<Journal> {
        self.drive(|driver| driver.start_journal())
    }

    /// The client journal, if it is on.
    pub fn journal(&mut self) -> Option<Journal> {
        self.drive(|driver| driver.journal())
    }

    /// When the journal was started, on the clock of [`Harness::events`].
    pub fn journal_origin(&mut self) -> Duration {
        let Some(journal) = self.journal() else { return Duration::ZERO };
        #[cfg(feature = "host")]
        if let Some(trace) = &self.trace {
            return trace.elapsed().saturating_sub(journal.now());
        }
        journal.started()
    }
}
