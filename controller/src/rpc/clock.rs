//! The real host's source of time.

use std::time::{SystemTime, UNIX_EPOCH};

use replication::time::{Instant, Now};

/// Reads the system's monotonic and wall clocks.
#[derive(Clone, Copy, Debug)]
pub struct MonotonicClock {
    start: std::time::Instant,
}

impl MonotonicClock {
    /// Creates a clock whose monotonic time starts at zero.
    pub fn start() -> Self {
        Self { start: std::time::Instant::now() }
    }

    /// Reads both clocks.
    pub fn now(&self) -> Now {
        let wall_clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now {
            monotonic: Instant(self.start.elapsed()),
            wall_clock_ms: i64::try_from(wall_clock.as_millis()).unwrap_or(i64::MAX),
        }
    }
}
