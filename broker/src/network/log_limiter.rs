//! Rate-limits log messages that anyone with access to a port can trigger, such as failed
//! handshakes and invalid requests. Ten per minute are logged normally. The rest go to DEBUG at
//! most, and the next message reports how many were suppressed. Kafka logs all of them at INFO.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Messages allowed per window.
const LINES: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);

/// A fixed-window rate limiter.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    window_began: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

/// Permission to log a message, with the number suppressed since the previous one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogPermit {
    pub(crate) suppressed: Option<u64>,
}

impl LogLimiter {
    /// Returns a permit if a message may be logged at `now`.
    pub(crate) fn try_acquire(&self, now: Instant) -> Option<LogPermit> {
        let mut state = self.state.lock();
        let is_over = |began: Instant| now.saturating_duration_since(began) >= WINDOW;
        if state.window_began.is_none_or(is_over) {
            state.window_began = Some(now);
            state.logged = 0;
        }
        if state.logged == LINES {
            state.suppressed += 1;
            return None;
        }
        state.logged += 1;
        let suppressed = std::mem::take(&mut state.suppressed);
        Some(LogPermit { suppressed: (suppressed > 0).then_some(suppressed) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_messages_are_suppressed_and_counted() {
        let (log_limiter, start) = (LogLimiter::default(), Instant::now());
        let try_acquire = |seconds| log_limiter.try_acquire(start + Duration::from_secs(seconds));
        for at in 0..10 {
            assert_eq!(try_acquire(at), Some(LogPermit { suppressed: None }));
        }
        for _ in 0..5_000 {
            assert_eq!(try_acquire(59), None);
        }
        assert_eq!(try_acquire(60), Some(LogPermit { suppressed: Some(5_000) }));
        assert_eq!(try_acquire(60), Some(LogPermit { suppressed: None }));
    }
}
