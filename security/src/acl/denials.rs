//! Logs denied operations. A client that retries would flood the log and hide other denials, so
//! each distinct denial is logged once per window, up to a limit.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(60);
const MESSAGES_PER_WINDOW: usize = 100;

#[derive(Debug, Default)]
pub(super) struct DenialLog(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    start: Duration,
    logged: BTreeSet<String>,
    /// Denials since the last logged one.
    suppressed: u64,
}

impl DenialLog {
    pub(super) fn log(&self, message: String, now: Duration) {
        match self.admit(&message, now) {
            Some(0) => tracing::info!(target: "highwater::authorizer", "{message}"),
            Some(suppressed) => {
                tracing::info!(target: "highwater::authorizer", suppressed, "{message}");
            }
            None => tracing::debug!(target: "highwater::authorizer", "{message}"),
        }
    }

    /// If the message is to be logged, returns how many were suppressed before it.
    fn admit(&self, message: &str, now: Duration) -> Option<u64> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if window.logged.is_empty() || now.saturating_sub(window.start) >= WINDOW {
            window.start = now;
            window.logged.clear();
        }
        if window.logged.len() == MESSAGES_PER_WINDOW || window.logged.contains(message) {
            window.suppressed += 1;
            return None;
        }
        window.logged.insert(message.to_owned());
        Some(std::mem::take(&mut window.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_are_counted_instead_of_logged() {
        let (log, start) = (DenialLog::default(), Duration::from_secs(50));
        let admitted = ["a", "a", "a", "b"].map(|message| log.admit(message, start));
        assert_eq!(admitted, [Some(0), None, None, Some(2)]);
        let flood = (0..1000).filter_map(|n| log.admit(&n.to_string(), start + WINDOW / 2));
        assert_eq!(flood.count(), MESSAGES_PER_WINDOW - 2);
        assert_eq!(log.admit("a", start + WINDOW), Some(902));
    }
}
