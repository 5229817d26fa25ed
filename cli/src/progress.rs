//! Reports on standard error what a slow action is waiting for.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use testkit::model::Progress;

const INTERVAL: Duration = Duration::from_millis(250);

/// Watches the action that `current` returns, until the result is dropped.
#[must_use]
pub fn report(current: impl Fn() -> Option<Progress> + Send + 'static) -> Sender<()> {
    let (running, finished) = mpsc::channel();
    std::thread::spawn(move || {
        let (mut action, mut since, mut reported) = (String::new(), Instant::now(), None);
        while finished.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let Some(progress) = current() else { continue };
            if progress.action != action {
                (action, since, reported) = (progress.action, Instant::now(), None);
            }
            // A wait is reported with a state, and anything else only once.
            let (what, state) = match (progress.waiting_for, progress.last_state) {
                (Some(what), Some(state)) => (what, format!("; last state: {state}")),
                _ if reported.is_some() => continue,
                (what, _) => (what.unwrap_or(format!("{action} to complete")), String::new()),
            };
            let key = Some((what.clone(), state.is_empty()));
            if since.elapsed() + INTERVAL >= Progress::REPORT_AFTER && key != reported {
                eprintln!("highwater: waiting for {what}{state}");
                reported = key;
            }
        }
    });
    running
}
