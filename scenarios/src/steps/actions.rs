//! Performs an [`Action`] and prints it with its outcome.

use anyhow::Result;
use testkit::model::{Action, Outcome};

use crate::Runner;
use crate::file::printable;

impl Runner<'_> {
    /// Performs an action. `note` replaces its description in the transcript.
    pub fn perform(&mut self, action: &Action, note: Option<&str>) -> Result<Outcome> {
        let what = match (note, action) {
            (Some(note), _) => printable(note),
            (None, Action::Wait(condition) | Action::Expect(condition)) => condition.to_string(),
            (None, _) => action.to_string(),
        };
        if !matches!(action, Action::Wait(_) | Action::Expect(_)) {
            self.step(&what)?;
        }
        let outcome = match self.backend.perform(action) {
            Ok(outcome) => outcome,
            Err(error) => {
                if let Action::Expect(_) = action {
                    // The expectation's own error is the more useful one.
                    let _ = self.report(&format!("FAILED: {what}"), ());
                }
                return Err(error.into());
            }
        };
        match action {
            Action::Wait(_) => self.report(&format!("now {what}"), outcome),
            Action::Expect(_) => self.report(&format!("ok: {what}"), outcome),
            Action::Sleep(_) => Ok(outcome),
            _ => self.report(&printable(&outcome.summary), outcome),
        }
    }
}
