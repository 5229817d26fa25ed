//! Request timings. The clock is read only when metrics or the request log are enabled.

use std::time::{Duration, Instant};

/// The time a request spent in each consecutive phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTimings {
    /// Waiting for a worker or for request memory. Excludes time behind the connection's previous
    /// request, and time in which the client was still sending.
    pub queue: Duration,
    /// Decoding the request, and inside the handler.
    pub local: Duration,
    /// From the handler's return until the response is ready; zero if it completed inline.
    pub remote: Duration,
    /// Until the connection task picks up the response.
    pub response_queue: Duration,
    /// Until the last byte of the response is written.
    pub send: Duration,
    /// How long a quota mutes the connection afterwards.
    pub throttle: Duration,
}

impl RequestTimings {
    /// The sum of all phases except `throttle`.
    pub fn total(&self) -> Duration {
        self.queue + self.local + self.remote + self.response_queue + self.send
    }
}

/// A stopwatch for one request. It starts when the connection is ready for the request.
#[derive(Default)]
pub(super) struct RequestTimer {
    /// End of the previous phase, or `None` if timing is disabled.
    last: Option<Instant>,
    /// The phases measured so far.
    pub(super) times: RequestTimings,
}

impl RequestTimer {
    /// Starts the first phase, if timing is enabled.
    pub(super) fn start(on: bool) -> RequestTimer {
        RequestTimer { last: on.then(Instant::now), times: RequestTimings::default() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.last.is_some()
    }

    /// Leaves the time before `start` out of the current phase.
    pub(super) fn skip_to(&mut self, start: Instant) {
        self.last = self.last.map(|last| last.max(start));
    }

    /// Ends the current phase and adds it to the one that `phase` selects.
    pub(super) fn add_to(&mut self, phase: impl FnOnce(&mut RequestTimings) -> &mut Duration) {
        let duration = self.end_phase();
        *phase(&mut self.times) += duration;
    }

    /// Ends the current phase, returns its duration and starts the next.
    pub(super) fn end_phase(&mut self) -> Duration {
        self.end_phase_at(None)
    }

    /// Like [`Self::end_phase`], but ends the phase at `until` if given.
    pub(super) fn end_phase_at(&mut self, until: Option<Instant>) -> Duration {
        let Some(last) = self.last else {
            return Duration::ZERO;
        };
        let end = until.unwrap_or_else(Instant::now).max(last);
        self.last = Some(end);
        end - last
    }
}
