//! Ends the runs that are in progress when the user interrupts a search, or its time is up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::Options;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Calls `work` with a flag that is set on an interruption, and once `limit` has passed since `began`.
pub(crate) fn with_deadline<T>(
    options: &Options<'_>,
    (began, limit): (Instant, Option<Duration>),
    work: impl FnOnce(&AtomicBool) -> T,
) -> T {
    let is_due = || options.is_interrupted() || limit.is_some_and(|limit| began.elapsed() >= limit);
    let (flag, (working, finished)) = (&AtomicBool::new(is_due()), mpsc::channel::<()>());
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while finished.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                flag.fetch_or(is_due(), Ordering::SeqCst);
            }
        });
        let _working = working;
        work(flag)
    })
}
