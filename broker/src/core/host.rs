//! The traits through which the core reaches its host. The real host implements them with system
//! clocks, gRPC and sockets; the simulator uses virtual time and a message queue.

use std::sync::Arc;
use std::time::Duration;

use controller::image::ConfigMap;
use protocol::{LeaderEpoch, NodeId, Request, RequestBody, ResponseBody, TopicIdPartition};
use replication::time::{Instant, Now};
use replication::trace::TraceSink;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::core::host_names::*;

/// The host's clocks.
pub trait Clock: Send + Sync {
    /// The current monotonic and wall-clock time.
    fn now(&self) -> Now;

    /// How far stall compensation has put the monotonic time behind the system's.
    #[doc(hidden)]
    fn stalled(&self) -> Duration {
        Duration::ZERO
    }
}

/// A failed call to the controller or another broker. The request may still have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No response arrived before the timeout.
    #[error("request timed out")]
    TimedOut,
    /// The request could not be sent, or the response could not be read.
    #[error("request failed: {0}")]
    Failed(String),
}

/// Receives a response from the controller or another broker. Called once, from any thread.
pub type ControllerReply = Box<dyn FnOnce(Result<ResponseBody, CallError>) + Send>;

/// The client on whose behalf a request is forwarded to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientIdentity {
    /// The user principal.
    pub user: Arc<str>,
    /// The client id; empty if absent.
    pub client_id: String,
}

/// A connection to the active controller.
pub trait ControllerLink: Send + Sync {
    /// Sends a request. `reply` receives the response, or an error after `timeout`. The request
    /// counts against the quotas of `client`; `None` marks the broker's own request.
    fn call(
        &self,
        client: Option<ClientIdentity>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    );

    /// Like [`ControllerLink::call`], for a client whose IP address is `address`. A link that does
    /// not pass the address on makes ACLs for specific hosts match nobody.
    fn forward(
        &self,
        client: ClientIdentity,
        _address: &str,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.call(Some(client), version, request, timeout, reply);
    }
}

/// Connections to the other brokers.
pub trait PeerLink: Send + Sync {
    /// Sends a request to `peer`. `reply` receives the response, or an error after `timeout`.
    fn call(
        &self,
        peer: NodeId,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    );
}

/// A [`PeerLink`] for a standalone broker. Every call fails.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

impl PeerLink for NoPeers {
    fn call(
        &self,
        peer: NodeId,
        _version: i16,
        _request: RequestBody,
        _timeout: Duration,
        reply: ControllerReply,
    ) {
        reply(Err(CallError::Failed(format!("unknown broker {peer}"))));
    }
}

/// A partition that this broker has to follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FollowedPartition {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The leader to fetch from.
    pub leader: NodeId,
    /// That leader's epoch.
    pub leader_epoch: LeaderEpoch,
}

/// Controls the replica fetchers.
pub trait FetcherLink: Send + Sync {
    /// Stops fetching `stop`, then starts fetching `start`. Stopping must complete first (T10).
    fn change(&self, stop: Vec<TopicIdPartition>, start: Vec<FollowedPartition>);

    /// Applies `num.replica.fetchers`, which may be unchanged. A host with a fixed number of
    /// fetchers need not implement it.
    fn resize(&self, _fetchers_per_leader: u32) {}
}

/// The keys and certificates of this broker's listeners.
pub trait Certificates: Send + Sync {
    /// Validates `configs` as this broker's dynamic configuration. `changed` lists the keys being
    /// set or removed, even if their values stay the same.
    fn check(&self, configs: &ConfigMap, changed: &[&str]) -> Result<(), String>;
}

/// [`Certificates`] for a broker without TLS. Accepts any configuration.
#[derive(Clone, Copy, Debug)]
pub struct NoCertificates;

impl Certificates for NoCertificates {
    fn check(&self, _configs: &ConfigMap, _changed: &[&str]) -> Result<(), String> {
        Ok(())
    }
}

/// The services that a host provides to the core.
#[derive(Clone)]
pub struct Host {
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// The controller.
    pub controller: Arc<dyn ControllerLink>,
    /// The other brokers.
    pub peers: Arc<dyn PeerLink>,
    /// The fetchers.
    pub fetchers: Arc<dyn FetcherLink>,
    /// Keys and certificates.
    pub certificates: Arc<dyn Certificates>,
    /// The sink for trace events.
    pub trace: Arc<dyn TraceSink>,
    /// Requests a tick by the given instant, which may precede the deadline that the last tick
    /// returned.
    pub wake_by: Arc<dyn Fn(Instant) + Send + Sync>,
}

impl Host {
    /// Sends a request to another broker. `reply` receives `None` if the call fails or times out.
    pub(crate) fn call_peer<R: Request>(
        &self,
        peer: NodeId,
        version: i16,
        request: R,
        timeout: Duration,
        reply: impl FnOnce(Option<R::Response>) + Send + 'static,
    ) {
        let reply = Box::new(move |result: Result<ResponseBody, CallError>| {
            reply(result.ok().and_then(|response| response.try_into().ok()));
        });
        self.peers.call(peer, version, request.into(), timeout, reply);
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Host")
    }
}
