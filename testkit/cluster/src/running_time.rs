//! The clock by which the supervisor's waits time out. It stops while this process is paused, because
//! the nodes usually are too.

use std::sync::LazyLock;
use std::time::Duration;

use controller::internal::RunningClock;
use controller::rpc::MonotonicClock;

static CLOCK: LazyLock<RunningClock> = LazyLock::new(|| {
    // Without this thread, a wait for one slow response would look like a pause.
    std::thread::spawn(|| {
        loop {
            std::thread::sleep(RunningClock::READ_INTERVAL);
            CLOCK.now();
        }
    });
    RunningClock::new(MonotonicClock::start())
});

/// The time for which this process has been running, since the first call.
pub(crate) fn now() -> Duration {
    CLOCK.now().monotonic.0
}
