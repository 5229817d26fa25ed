//! Feeds completed requests to the request metrics and the request log. With both disabled, the
//! cost per request is a flag check.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::ApiKey;
use protocol::messages::RequestBody;

use super::line_log::LineLog;
use super::request_log::PendingEntry;
use super::requests::{Finished, RequestKind, RequestMetrics};
use crate::counting::Counter;
use crate::network::{
    CompletedRequest, ListenerCounters, NetworkCounters, RequestContext, RequestObserver,
    RequestTimings, ServerObserver,
};

/// Collects the request and connection statistics of a server.
#[derive(Debug, Default)]
pub struct Observer {
    /// Whether request metrics are enabled.
    counts: bool,
    /// Traffic and connection counters.
    pub network: Arc<NetworkCounters>,
    /// Requests by API.
    pub requests: RequestMetrics,
    /// Offsets that consumers committed.
    pub offsets_committed: Counter,
    /// The request log.
    pub log: LineLog,
    listeners: Mutex<BTreeMap<Arc<str>, Arc<ListenerCounters>>>,
}

/// The state kept for a request between [`Observer::begin`] and [`Observer::end`].
#[derive(Debug)]
pub struct InFlightRequest {
    kind: RequestKind,
    version: i16,
    request_bytes: usize,
    connection: u64,
    pending: Option<Box<PendingEntry>>,
}

impl Observer {
    /// Creates an observer. `counts` enables request metrics.
    pub fn new(counts: bool, log: LineLog) -> Self {
        Self { counts, log, ..Self::default() }
    }

    /// The counters of a listener.
    pub fn listener(&self, name: &Arc<str>) -> Arc<ListenerCounters> {
        self.listeners.lock().entry(name.clone()).or_default().clone()
    }

    /// The counters of every listener.
    pub fn listeners(&self) -> Vec<(Arc<str>, Arc<ListenerCounters>)> {
        let listeners = self.listeners.lock();
        listeners.iter().map(|(name, counters)| (name.clone(), counters.clone())).collect()
    }

    /// Whether request metrics or the request log are enabled.
    pub fn is_on(&self) -> bool {
        self.counts || self.log.is_on()
    }

    /// Records the start of a request, before its handler runs.
    pub fn begin(&self, context: &RequestContext, body: &RequestBody) -> InFlightRequest {
        let (from_follower, is_incremental) = match body {
            RequestBody::Fetch(fetch) => {
                let replica = fetch.replica_id.max(fetch.replica_state.replica_id);
                // Epoch 0 creates a session; -1 closes it or means a sessionless fetch.
                (replica >= 0, fetch.session_epoch > 0)
            }
            _ => (false, false),
        };
        InFlightRequest {
            kind: RequestKind { api_key: context.api_key, from_follower, is_incremental },
            version: context.api_version,
            request_bytes: context.size_bytes,
            connection: context.connection.id,
            pending: self.log.is_on().then(|| Box::new(PendingEntry::new(context, body))),
        }
    }

    /// Records the completion of a request.
    pub fn end(&self, observed: InFlightRequest, ended: &CompletedRequest<'_>) {
        if self.counts {
            self.count(&observed, ended);
        }
        if let Some(pending) = observed.pending {
            self.log.write(|| pending.line(ended));
        }
    }

    fn count(&self, observed: &InFlightRequest, ended: &CompletedRequest<'_>) {
        let InFlightRequest { kind, version, request_bytes, .. } = *observed;
        let finished = Finished {
            kind,
            version,
            times: RequestTimings { throttle: ended.throttle(), ..ended.times },
            request_bytes,
            response_bytes: ended.response_bytes,
        };
        let mut successes = 0;
        if let Some(response) = ended.response {
            response.visit_errors(&mut |code| match code {
                0 => successes += 1,
                code => self.requests.record_error(kind, code),
            });
        }
        self.requests.record(observed.connection, &finished, successes);
        if kind.api_key == ApiKey::OffsetCommit {
            self.offsets_committed.add(successes);
        }
    }
}

impl ServerObserver for Observer {
    fn network_counters(&self) -> Arc<NetworkCounters> {
        Arc::clone(&self.network)
    }

    fn listener_counters(&self, listener: &Arc<str>) -> Arc<ListenerCounters> {
        self.listener(listener)
    }

    fn observe_connection(self: Arc<Self>) -> Box<dyn RequestObserver> {
        Box::new(ConnectionObserver { observer: self, in_flight: None })
    }
}

struct ConnectionObserver {
    observer: Arc<Observer>,
    in_flight: Option<InFlightRequest>,
}

impl RequestObserver for ConnectionObserver {
    fn is_enabled(&self) -> bool {
        self.observer.is_on()
    }

    fn begin(&mut self, context: &RequestContext, body: &RequestBody) {
        self.in_flight = Some(self.observer.begin(context, body));
    }

    fn end(&mut self, ended: &CompletedRequest<'_>) {
        if let Some(request) = self.in_flight.take() {
            self.observer.end(request, ended);
        }
    }
}
