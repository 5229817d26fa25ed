//! Reports on standard error what a slow action is waiting for, and how far a long command has come.

use std::io::{self, IsTerminal, Write};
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

/// A line that is rewritten in place. Nothing is written unless standard error is a terminal.
#[derive(Debug, Default)]
pub struct StatusLine {
    shown: String,
}

impl StatusLine {
    /// Replaces the line's text.
    pub fn show(&mut self, text: &str) {
        let is_dumb = || std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        if text != self.shown && io::stderr().is_terminal() && !is_dumb() {
            // Wrapping is turned off meanwhile, because only the cursor's row can be erased.
            let line = format!("\r\x1b[K\x1b[?7l{text}\x1b[?7h");
            let _ = io::stderr().write_all(line.as_bytes());
            text.clone_into(&mut self.shown);
        }
    }

    /// Erases the line, so that other output can take its place.
    pub fn clear(&mut self) {
        self.show("");
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.clear();
    }
}
