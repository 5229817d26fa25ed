//! Performs an [`Action`] and prints it with its outcome.

use anyhow::Result;
use testkit::model::{Action, ErrorKind, Outcome, Target};

use crate::Runner;
use crate::file::{checks_response, printable};

/// Whether an action's outcome would only repeat the step.
fn has_obvious_outcome(action: &Action) -> bool {
    match action {
        Action::Kill(node)
        | Action::Stop(node)
        | Action::Start(node)
        | Action::Freeze(node)
        | Action::Thaw(node) => matches!(node, Target::Node(_)),
        _ => matches!(action, Action::Sleep(_)),
    }
}

impl Runner<'_> {
    /// Performs an action. If it checks a condition or a response, `note` says what that shows.
    /// Otherwise `note` replaces its description in the transcript.
    pub fn perform(&mut self, action: &Action, note: Option<&str>) -> Result<Outcome> {
        let note = note.map(printable);
        let assertion = match action {
            Action::Wait(condition) => {
                let outcome = self.cluster.perform(action)?;
                self.omissions.extend(outcome.warning.clone());
                let what = note.unwrap_or_else(|| condition.to_string());
                return self.report(&format!("now {what}"), outcome);
            }
            Action::Expect(condition) => Some(note.unwrap_or_else(|| condition.to_string())),
            _ if checks_response(action) => self.step(&action.to_string()).map(|()| note)?,
            _ => self.step(&note.unwrap_or_else(|| action.to_string())).map(|()| None)?,
        };
        let outcome = self.cluster.perform(action).inspect_err(|error| {
            if let (Some(what), ErrorKind::ExpectationFailed) = (&assertion, error.kind) {
                // The expectation's own error is the more useful one.
                let _ = self.report(&format!("FAILED: {what}"), ());
            }
        })?;
        if matches!(action, Action::Expect(_)) {
            self.omissions.extend(outcome.warning.clone());
        }
        if matches!(action, Action::Compact(_)) {
            // The replication of the filler would bury the rest of the transcript.
            self.events.extend(self.cluster.events());
        }
        if !has_obvious_outcome(action) && !matches!(action, Action::Expect(_)) {
            self.report(&printable(&outcome.summary), ())?;
        }
        match assertion {
            Some(what) => self.report(&format!("ok: {what}"), outcome),
            None => Ok(outcome),
        }
    }
}
