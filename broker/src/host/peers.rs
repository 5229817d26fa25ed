//! Sends requests to other brokers' inter-broker listeners, one task per call.
//!
//! A connection carries one request at a time, and idle connections are pooled. If a pooled
//! connection fails, the request is retried once on a new one, so it may be delivered twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;

use controller::tasks::TaskGroup;
use fetcher::{Caller, Dial, RoundTripError, Session, send_request};
use parking_lot::Mutex;
use protocol::{NodeId, RequestBody, ResponseBody};

use crate::core::host::{CallError, ControllerReply, PeerLink};

/// Maximum pooled connections per broker.
const MAX_IDLE_CONNECTIONS: usize = 8;
/// Maximum response size.
const MAX_FRAME_BYTES: usize = 64 << 20;

/// Finds a broker's inter-broker address.
pub(super) type Endpoints = Box<dyn Fn(NodeId) -> Option<(String, u16)> + Send + Sync>;

/// Connections to other brokers.
pub(super) struct RealPeers {
    tasks: TaskGroup,
    client_id: String,
    dialer: Option<Arc<dyn Dial>>,
    endpoints: OnceLock<Endpoints>,
    idle: Mutex<BTreeMap<NodeId, Vec<Session>>>,
}

impl RealPeers {
    pub(super) fn new(node: NodeId, dialer: Option<Arc<dyn Dial>>) -> Arc<Self> {
        Arc::new(Self {
            tasks: TaskGroup::current(),
            client_id: format!("broker-{node}-transactions"),
            dialer,
            endpoints: OnceLock::new(),
            idle: Mutex::default(),
        })
    }

    /// Installs the address lookup. Calls fail until it is set.
    pub(super) fn set_endpoints(&self, endpoints: Endpoints) {
        let _ = self.endpoints.set(endpoints);
    }

    async fn round_trip(
        &self,
        peer: NodeId,
        version: i16,
        request: &RequestBody,
    ) -> Result<ResponseBody, RoundTripError> {
        let pooled = self.idle.lock().get_mut(&peer).and_then(Vec::pop);
        if let Some(stream) = pooled.filter(Session::is_usable)
            && let Ok(response) = self.send(peer, stream, version, request).await
        {
            return Ok(response);
        }
        let endpoint = self.endpoints.get().and_then(|find| find(peer));
        let (host, port) = endpoint.ok_or(RoundTripError::NoEndpoint)?;
        let stream = Session::open(&host, port, self.dialer.as_deref()).await?;
        self.send(peer, stream, version, request).await
    }

    async fn send(
        &self,
        peer: NodeId,
        mut stream: Session,
        version: i16,
        request: &RequestBody,
    ) -> Result<ResponseBody, RoundTripError> {
        let caller = Caller {
            client_id: &self.client_id,
            correlation_id: 1,
            max_frame_bytes: MAX_FRAME_BYTES,
        };
        let response = send_request(stream.stream(), version, request, caller).await?;
        let mut idle = self.idle.lock();
        let pooled = idle.entry(peer).or_default();
        if pooled.len() < MAX_IDLE_CONNECTIONS {
            pooled.push(stream);
        }
        Ok(response)
    }
}

/// The core's handle to the connection pool.
pub(super) struct RealPeerLink(pub(super) Arc<RealPeers>);

impl PeerLink for RealPeerLink {
    fn call(
        &self,
        peer: NodeId,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        let peers = self.0.clone();
        self.0.tasks.spawn("an inter-broker request", async move {
            let response = tokio::time::timeout(timeout, peers.round_trip(peer, version, &request));
            reply(match response.await {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(error)) => Err(CallError::Failed(error.to_string())),
                Err(_) => Err(CallError::TimedOut),
            });
        });
    }
}
