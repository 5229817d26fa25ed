//! Virtual clocks. Monotonic time is shared by all nodes and never jumps. Each node's wall clock
//! can jump and drift.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use broker::core::host::Clock;
use replication::time::{Instant, Now};

/// Wall-clock time at the start of a simulation, in milliseconds since the Unix epoch.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// Monotonic virtual time. Clones share the same value.
#[derive(Clone, Debug, Default)]
pub struct VirtualTime {
    nanos: Arc<AtomicU64>,
}

impl VirtualTime {
    /// The current time.
    pub fn now(&self) -> Instant {
        Instant(Duration::from_nanos(self.nanos.load(Ordering::Relaxed)))
    }

    /// Reads both clocks of a machine without offset or drift.
    pub(super) fn read(&self) -> Now {
        let monotonic = self.now();
        let passed = i64::try_from(monotonic.0.as_millis()).unwrap_or(i64::MAX);
        Now { monotonic, wall_clock_ms: WALL_START_MS + passed }
    }

    /// Advances to `instant`, unless it is in the past.
    pub fn advance_to(&self, instant: Instant) {
        let nanos = u64::try_from(instant.0.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_max(nanos, Ordering::Relaxed);
    }
}

/// A node's monotonic clock and wall clock.
#[derive(Clone, Debug)]
pub struct SimClock {
    time: VirtualTime,
    wall_offset_ms: Arc<AtomicI64>,
    /// Drift in parts per million, and the virtual microsecond at which it began.
    drift: Arc<(AtomicI64, AtomicI64)>,
}

impl SimClock {
    /// Creates a clock with no offset or drift.
    pub fn new(time: VirtualTime) -> Self {
        Self { time, wall_offset_ms: Arc::default(), drift: Arc::default() }
    }

    /// Moves the wall clock forward, or backward if `by_ms` is negative.
    pub fn jump(&self, by_ms: i64) {
        self.wall_offset_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Sets the wall clock's drift in parts per million. A negative drift slows it down.
    pub fn drift(&self, millionths: i64) {
        self.jump(self.drifted_ms());
        let micros = i64::try_from(self.time.now().0.as_micros()).unwrap_or(i64::MAX);
        self.drift.0.store(millionths, Ordering::Relaxed);
        self.drift.1.store(micros, Ordering::Relaxed);
    }

    fn drifted_ms(&self) -> i64 {
        let millionths = self.drift.0.load(Ordering::Relaxed);
        if millionths == 0 {
            return 0;
        }
        let micros = i64::try_from(self.time.now().0.as_micros()).unwrap_or(i64::MAX);
        (micros - self.drift.1.load(Ordering::Relaxed)) / 1000 * millionths / 1_000_000
    }

    /// Reads both clocks.
    pub fn read(&self) -> Now {
        let Now { monotonic, wall_clock_ms } = self.time.read();
        let wrong = self.wall_offset_ms.load(Ordering::Relaxed) + self.drifted_ms();
        Now { monotonic, wall_clock_ms: wall_clock_ms + wrong }
    }
}

impl Clock for SimClock {
    fn now(&self) -> Now {
        self.read()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accumulated_drift_remains_after_drift_ends() {
        let time = VirtualTime::default();
        let clock = SimClock::new(time.clone());
        clock.drift(100_000);
        time.advance_to(Instant(Duration::from_secs(10)));
        assert_eq!(clock.read().wall_clock_ms, WALL_START_MS + 11_000);
        clock.drift(0);
        time.advance_to(Instant(Duration::from_secs(20)));
        assert_eq!(clock.read().wall_clock_ms, WALL_START_MS + 21_000);
    }
}
