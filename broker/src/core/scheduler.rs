//! Runs callbacks after a delay, for requests that retry or poll inside the broker.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use replication::time::Instant;
use replication::timer::Timer;

use super::host::Host;

type Callback = Box<dyn FnOnce() + Send>;

/// Callbacks that run on the broker's tick, with no lock held. They must not block.
pub(crate) struct Scheduler {
    host: Host,
    timer: Mutex<Timer<Callback>>,
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduler").field("pending", &self.timer.lock().len()).finish()
    }
}

impl Scheduler {
    pub(super) fn new(host: Host) -> Self {
        Self { host, timer: Mutex::new(Timer::new()) }
    }

    /// Runs `callback` once `delay` has passed.
    pub(crate) fn after(&self, delay: Duration, callback: impl FnOnce() + Send + 'static) {
        let due = self.host.clock.now().monotonic + delay;
        self.timer.lock().schedule(due, Box::new(callback));
        (self.host.wake_by)(due);
    }

    /// Runs the callbacks that are due. Returns the deadline for the next call.
    pub(crate) fn on_tick(&self) -> Option<Instant> {
        self.timer.lock().next_deadline()?;
        let now = self.host.clock.now().monotonic;
        while let Some(callback) = self.pop_due(now) {
            callback();
        }
        self.timer.lock().next_deadline()
    }

    fn pop_due(&self, now: Instant) -> Option<Callback> {
        self.timer.lock().pop_due(now)
    }

    /// Drops all callbacks without running them.
    pub(super) fn clear(&self) {
        let pending = std::mem::replace(&mut *self.timer.lock(), Timer::new());
        drop(pending);
    }
}
