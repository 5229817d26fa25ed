//! The polling loop behind every wait.

use std::time::Duration;

use crate::error::Result;
use crate::{Driver, Error, ErrorKind};

/// Something that lets a cluster's time pass: a driver, or an action in progress on one.
pub(crate) trait Clock {
    fn elapsed(&self) -> Duration;
    fn tick(&mut self, waited: Duration) -> anyhow::Result<()>;
}

impl<D: Driver + ?Sized> Clock for D {
    fn elapsed(&self) -> Duration {
        self.running_time()
    }

    fn tick(&mut self, waited: Duration) -> anyhow::Result<()> {
        self.advance(waited)
    }
}

/// Calls `probe` until it returns a value or `timeout` has passed, and returns its last result: the
/// value, or a description of the state that it observed instead.
pub(crate) fn poll<C: Clock + ?Sized, T>(
    clock: &mut C,
    timeout: Duration,
    mut probe: impl FnMut(&mut C) -> Result<Result<T, String>>,
) -> Result<Result<T, String>> {
    let start = clock.elapsed();
    loop {
        // Read the time first, so that the last probe starts after the deadline.
        let waited = clock.elapsed().saturating_sub(start);
        let observed = probe(clock)?;
        if observed.is_ok() || waited >= timeout {
            return Ok(observed);
        }
        clock.tick(waited)?;
    }
}

/// Waits for what a [`Condition`](crate::Condition) cannot express: until `probe` returns
/// `Ok(Ok(value))`. It returns `Ok(Err(state))` to describe what it observed instead.
///
/// # Errors
/// `probe` or the driver fails, or the driver's timeout expires.
pub fn until<D: Driver + ?Sized, T>(
    driver: &mut D,
    what: &str,
    probe: impl FnMut(&mut D) -> Result<Result<T, String>>,
) -> Result<T> {
    let timeout = driver.timeout();
    poll(driver, timeout, probe)?.map_err(|state| timed_out(timeout, what, &state))
}

pub(crate) fn timed_out(timeout: Duration, what: &str, state: &str) -> Error {
    let message = format!("timed out after {timeout:?} waiting for {what}; last state: {state}");
    Error::new(ErrorKind::Timeout, message)
}
