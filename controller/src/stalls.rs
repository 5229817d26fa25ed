//! Stall compensation: a clock that leaves out the time for which its reader was not running.
//!
//! A process that was suspended, starved of CPU or blocked on its disk could not receive heartbeats
//! or fetches, so their absence is no evidence against a peer. A lease must never use this clock,
//! because the other nodes' time has passed regardless.

use std::time::Duration;

use replication::time::Instant;

/// The longest expected interval between two readings. The rest of a longer one is a stall.
pub(crate) const MAX_READ_INTERVAL: Duration = Duration::from_millis(100);

/// Converts monotonic time to running time. Every interval counts in part, so timers always expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningTime {
    last_read: Instant,
    stalled: Duration,
}

impl RunningTime {
    pub(crate) fn new(now: Instant) -> Self {
        Self { last_read: now, stalled: Duration::ZERO }
    }

    /// Returns `now` minus all stalls so far. The result never decreases.
    pub(crate) fn read(&mut self, now: Instant) -> Instant {
        self.stalled += now.since(self.last_read).saturating_sub(MAX_READ_INTERVAL);
        self.last_read = self.last_read.max(now);
        self.last_read - self.stalled
    }
}
