//! The real host's source of time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use replication::time::{Instant, Now};

use crate::stalls::{MAX_READ_INTERVAL, RunningTime};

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

/// A [`MonotonicClock`] with stall compensation, for use by several threads.
#[derive(Debug)]
pub struct RunningClock {
    system: MonotonicClock,
    time: Mutex<RunningTime>,
}

impl RunningClock {
    /// How often the owner must read the clock, so that idle time does not look like a stall.
    pub const READ_INTERVAL: Duration = MAX_READ_INTERVAL.checked_div(2).unwrap();

    /// Creates a clock that agrees with `system` until the first stall.
    pub fn new(system: MonotonicClock) -> Self {
        Self { system, time: Mutex::new(RunningTime::new(system.now().monotonic)) }
    }

    /// Reads the running time and the wall clock.
    pub fn now(&self) -> Now {
        let now = self.system.now();
        Now { monotonic: self.time.lock().read(now.monotonic), ..now }
    }

    /// The total length of the stalls so far.
    pub fn stalled(&self) -> Duration {
        let now = self.system.now().monotonic;
        now.since(self.time.lock().read(now))
    }
}
