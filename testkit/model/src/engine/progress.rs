//! Publishes what each action in progress is waiting for.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::state::{Observed, timed_out};
use super::{Engine, Run, lock};
use crate::Action;
use crate::error::Result;

/// An action that has started and not yet returned.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Progress {
    /// The action on one line, as in a transcript.
    pub action: String,
    /// What it is waiting for, if that is known.
    pub waiting_for: Option<String>,
    /// The state that it observed instead, most recently.
    pub last_state: Option<String>,
}

impl Progress {
    /// A front end reports what an action is waiting for once it has taken this long.
    pub const REPORT_AFTER: Duration = Duration::from_secs(2);
}

impl Engine {
    /// The actions that this engine and its clones are performing, oldest first.
    pub fn in_progress(&self) -> Vec<Progress> {
        lock(&self.running).iter().filter_map(Weak::upgrade).map(|it| lock(&it).clone()).collect()
    }

    /// Lists `action` until the result is dropped.
    pub(super) fn announce(&self, action: &Action) -> Arc<Mutex<Progress>> {
        let progress = Progress { action: action.to_string(), ..Progress::default() };
        let (progress, mut running) = (Arc::new(Mutex::new(progress)), lock(&self.running));
        running.retain(|other| other.strong_count() > 0);
        running.push(Arc::downgrade(&progress));
        progress
    }
}

impl Run<'_> {
    pub(super) fn waiting_for(&self, what: impl ToString) {
        let mut progress = lock(&self.progress);
        (progress.waiting_for, progress.last_state) = (Some(what.to_string()), None);
    }

    pub(super) fn observed(&self, state: &str) {
        lock(&self.progress).last_state = Some(state.to_owned());
    }

    /// Calls `probe` until it returns a value, and fails with its last state after `timeout`.
    pub(super) fn wait_until<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut probe: impl FnMut(&mut Self) -> Result<Observed<T>>,
    ) -> Result<T> {
        self.waiting_for(what);
        let found = self.poll(timeout, |run| Ok(probe(run)?.inspect_err(|it| run.observed(it))))?;
        lock(&self.progress).waiting_for = None;
        found.map_err(|state| timed_out(timeout, what, &state))
    }
}
