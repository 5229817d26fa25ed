//! Hooks through which the network layer reports requests without depending on `metrics`.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{RequestBody, ResponseBody};

use super::counters::{ListenerCounters, NetworkCounters};
use super::service::RequestContext;
use super::timing::RequestTimings;

/// Observes all listeners of one server.
pub(crate) trait ServerObserver: Send + Sync {
    /// The server-wide counters to update.
    fn network_counters(&self) -> Arc<NetworkCounters>;

    /// The counters to update for one listener.
    fn listener_counters(&self, listener: &Arc<str>) -> Arc<ListenerCounters>;

    /// Creates the observer for a new connection.
    fn observe_connection(self: Arc<Self>) -> Box<dyn RequestObserver>;
}

/// Observes the requests of one connection. At most one is in flight, so an implementation can keep
/// its state between `begin` and `end` without allocating.
pub(crate) trait RequestObserver: Send + Sync {
    /// Whether to time and report the next request.
    fn is_enabled(&self) -> bool;

    /// Called before the request is handled.
    fn begin(&mut self, context: &RequestContext, body: &RequestBody);

    /// Called when the request passed to `begin` completes. Not called if the connection breaks
    /// while the request is still waiting for its response.
    fn end(&mut self, ended: &CompletedRequest<'_>);
}

/// The result of a completed request.
#[derive(Debug)]
pub struct CompletedRequest<'a> {
    /// Time spent in each phase.
    pub times: RequestTimings,
    /// The response, if there was one.
    pub response: Option<&'a ResponseBody>,
    /// Response bytes actually sent.
    pub response_bytes: u64,
}

impl CompletedRequest<'_> {
    /// The throttle time in the response or, with `acks=0`, how long the connection is muted.
    pub(crate) fn throttle(&self) -> Duration {
        self.response.map_or(self.times.throttle, |response| {
            Duration::from_millis(u64::try_from(response.throttle_time_ms()).unwrap_or(0))
        })
    }
}
