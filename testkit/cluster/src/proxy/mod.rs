//! A proxy between nodes that partitions and slows links, and holds or drops messages by type.
//!
//! It identifies the sender of a connection as follows:
//!
//! - **Control plane.** There is one listener per ordered pair of nodes, and each node gets its own
//!   `controller.quorum.voters`. A broker reaches even its co-located controller this way.
//! - **Data plane.** All brokers see the same metadata, so there is one listener per broker, which
//!   it advertises as its inter-broker address. The client id of the first request
//!   (`broker-3-fetcher-0`) identifies the sender, and only then is the target dialed.
//!
//! Apache Kafka's nodes use its protocol on both planes, so their client ids identify them on both.
//!
//! Clients connect to brokers directly. TLS links are terminated and re-encrypted (`tls.rs`).

mod connection;
mod faults;
mod http2;
mod kafka;
mod message;
mod mirror;
mod queue;
mod registry;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use broker::config::Endpoint;
use parking_lot::Mutex;
use testkit_model::MessageType;
use testkit_model::action::Plane;
use testkit_model::driver::LinkEffect;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;

use self::connection::{Endpoints, relay};
use self::registry::FaultRegistry;
use self::tls::Stream;
use super::NodeId;
use super::client_faults::ClientFaults;
use super::remote::Gaps;
use super::runtime::{runtime_builder, shut_down_runtime};
use super::sessions::FollowerSession;
use super::thread::listen_on;

pub use faults::{ActiveLinkFault, FaultId, LinkFilter};
pub(crate) use message::message_name;
pub(crate) use mirror::{LINK_RULES_KEY, LinkCounts, LinkRules};
pub use tls::LinkTls;

/// Limit per listener. Further connections are closed immediately.
const MAX_CONNECTIONS: usize = 256;
/// Backoff after a failed accept, usually caused by file descriptor exhaustion.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum latency of a `Slow` fault.
pub const MAX_LATENCY: Duration = Duration::from_secs(60);

/// A fault-injecting proxy for traffic between nodes. It has its own runtime, and dropping it
/// closes all its connections.
#[derive(Debug)]
pub struct Proxy {
    /// `None` once it is being dropped.
    runtime: Option<Runtime>,
    faults: Faults,
}

/// A cheaply cloneable handle that injects and removes a proxy's faults.
#[derive(Clone, Debug)]
pub struct Faults {
    registry: Arc<FaultRegistry>,
    /// Brokers apply these themselves. They are kept here because they share ids with the others.
    pub(crate) client: Arc<ClientFaults>,
    /// The faults that remote nodes have not applied.
    pub(crate) gaps: Arc<Mutex<Gaps>>,
}

impl Proxy {
    /// Starts a proxy with no listeners.
    ///
    /// # Errors
    /// Its runtime cannot be created.
    pub fn start() -> Result<Proxy> {
        let runtime = runtime_builder().worker_threads(1).thread_name("fault-proxy").build()?;
        let registry = Arc::new(FaultRegistry::new());
        let faults = Faults { registry, client: Arc::default(), gaps: Arc::default() };
        Ok(Proxy { runtime: Some(runtime), faults })
    }

    /// The handle for injecting network faults.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Opens the listener through which all brokers reach broker `target` at `address`.
    ///
    /// # Errors
    /// No port is available.
    pub fn to_broker(
        &self,
        target: NodeId,
        address: &str,
        tls: Option<LinkTls>,
    ) -> Result<SocketAddr> {
        let address = address.to_owned();
        self.open(Endpoints {
            plane: Plane::Data,
            dialer: None,
            target,
            address,
            tls,
            is_kafka: false,
        })
    }

    /// Opens the listener through which node `from` reaches controller `to` at `address`.
    ///
    /// # Errors
    /// No port is available.
    pub fn to_controller(
        &self,
        from: NodeId,
        to: NodeId,
        address: &str,
        tls: Option<LinkTls>,
    ) -> Result<SocketAddr> {
        let address = address.to_owned();
        self.open(Endpoints {
            plane: Plane::Control,
            dialer: Some(from),
            target: to,
            address,
            tls,
            is_kafka: false,
        })
    }

    /// Like [`Proxy::to_broker`] without TLS, in the place of the broker's own listener `public`.
    pub(crate) fn to_broker_at(
        &self,
        public: &Endpoint,
        target: NodeId,
        address: &str,
    ) -> Result<SocketAddr> {
        let listener = self.runtime()?.block_on(broker::network::bind(&public.host, public.port));
        let listener = listener.with_context(|| format!("cannot listen on {public}"))?;
        let (plane, address) = (Plane::Data, address.to_owned());
        self.serve(
            listener,
            Endpoints { plane, dialer: None, target, address, tls: None, is_kafka: false },
        )
    }

    /// Opens the listener through which all nodes of an Apache Kafka cluster reach one of `target`.
    pub(crate) fn to_kafka(
        &self,
        plane: Plane,
        target: NodeId,
        address: String,
    ) -> Result<SocketAddr> {
        self.open(Endpoints { plane, dialer: None, target, address, tls: None, is_kafka: true })
    }

    pub(crate) fn runtime(&self) -> Result<&Runtime> {
        self.runtime.as_ref().context("the proxy has shut down")
    }

    fn open(&self, endpoints: Endpoints) -> Result<SocketAddr> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        self.serve(listen_on(self.runtime()?, listener)?, endpoints)
    }

    fn serve(&self, listener: TcpListener, endpoints: Endpoints) -> Result<SocketAddr> {
        let address = listener.local_addr()?;
        self.runtime()?.spawn(accept(listener, self.faults.registry.clone(), endpoints));
        Ok(address)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            shut_down_runtime(runtime);
        }
    }
}

async fn accept(listener: TcpListener, registry: Arc<FaultRegistry>, endpoints: Endpoints) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut is_failing = false;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                is_failing = false;
                let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
                let (registry, endpoints) = (registry.clone(), endpoints.clone());
                tokio::spawn(async move {
                    let _permit = permit;
                    serve_connection(stream, registry, endpoints).await;
                });
            }
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    tracing::error!(%error, "the fault proxy cannot accept connections; retrying");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Identifies the dialer and relays the connection.
async fn serve_connection(
    stream: TcpStream,
    registry: Arc<FaultRegistry>,
    mut endpoints: Endpoints,
) {
    // Fails only if the dialer has already disconnected.
    let _ = stream.set_nodelay(true);
    let stream: Stream = match &endpoints.tls {
        None => Box::new(stream),
        Some(tls) => match tls.accept(stream).await {
            Ok(stream) => stream,
            Err(error) => {
                let target = endpoints.target;
                return tracing::debug!(target, %error, "proxy TLS handshake failed");
            }
        },
    };
    let (reads, writes) = tokio::io::split(stream);
    let mut reads = BufReader::new(reads);
    let mut first = None;
    if endpoints.has_kafka_protocol() {
        match kafka::read_frame(&mut reads).await {
            Ok(Some(frame)) => {
                endpoints.dialer = kafka::dialer(&frame, endpoints.is_kafka);
                first = Some(frame);
            }
            Ok(None) => return,
            Err(error) => {
                let target = endpoints.target;
                return tracing::debug!(target, %error, "proxy cannot read the first request");
            }
        }
    }
    relay(registry, endpoints, first, reads, writes).await;
}

impl Faults {
    /// Injects a fault.
    ///
    /// # Errors
    /// The fault drops part of a stream, exceeds [`MAX_LATENCY`], or can never match a message.
    pub fn inject(&self, filter: LinkFilter, effect: LinkEffect) -> Result<FaultId> {
        match effect {
            LinkEffect::Drop(message @ (MessageType::Raft | MessageType::MetadataStream)) => {
                let name = message_name(message);
                bail!("{name} is a stream and cannot be dropped; hold it or cut the link")
            }
            LinkEffect::Cut | LinkEffect::Slow { .. }
                if filter.from.is_some() && filter.from == filter.to =>
            {
                bail!("{filter} is not a link; specify two different nodes")
            }
            LinkEffect::Slow { latency, bytes_per_second } => {
                ensure!(latency <= MAX_LATENCY, "latency {latency:?} exceeds {MAX_LATENCY:?}");
                ensure!(bytes_per_second != Some(0), "bandwidth cannot be 0; cut the link instead");
            }
            LinkEffect::Hold(message) | LinkEffect::Drop(message) => {
                let name = message_name(message);
                let Some(plane) = message.plane() else {
                    bail!(
                        "nodes never send {name} to each other, and clients bypass the proxy; \
                         use a client fault to affect a client's requests"
                    );
                };
                ensure!(
                    filter.plane.is_none_or(|requested| requested == plane),
                    "{name} is sent on the {plane} plane only"
                );
            }
            LinkEffect::Cut => {}
        }
        Ok(self.change(|table| table.add(filter, effect)))
    }

    /// Allocates an id for a client fault.
    pub(crate) fn next_id(&self) -> FaultId {
        self.registry.with(|table| table.next_id())
    }

    /// Partitions two nodes from each other.
    ///
    /// # Errors
    /// See [`Faults::inject`].
    pub fn cut_both_ways(
        &self,
        one: NodeId,
        other: NodeId,
        plane: Option<Plane>,
    ) -> Result<[FaultId; 2]> {
        let filter = |from, to| LinkFilter { from: Some(from), to: Some(to), plane };
        Ok([
            self.inject(filter(one, other), LinkEffect::Cut)?,
            self.inject(filter(other, one), LinkEffect::Cut)?,
        ])
    }

    /// Removes and returns a fault. Held messages are delivered in order, unless `discard` is set.
    pub fn remove(&self, id: FaultId, discard: bool) -> Option<ActiveLinkFault> {
        self.change(|table| table.end(id, discard))
    }

    /// Removes the faults that match `predicate` and returns their number. Held messages are
    /// delivered.
    pub fn remove_if(&self, predicate: impl Fn(&ActiveLinkFault) -> bool) -> usize {
        self.change(|table| {
            let ended: Vec<ActiveLinkFault> = table.list().into_iter().filter(predicate).collect();
            for fault in &ended {
                table.end(fault.id, false);
            }
            ended.len()
        })
    }

    /// The active faults, oldest first.
    pub fn active(&self) -> Vec<ActiveLinkFault> {
        self.registry.with(|table| table.list())
    }

    /// The fault with this id, if it is active.
    pub fn find(&self, id: FaultId) -> Option<ActiveLinkFault> {
        self.registry.with(|table| table.get(id))
    }

    /// Whether a partition blocks traffic from one node to another.
    pub fn is_cut(&self, from: NodeId, to: NodeId, plane: Plane) -> bool {
        self.registry.with(|table| table.is_cut(Some(from), Some(to), plane))
    }

    /// The fetch session in a follower's most recent request to a leader.
    pub fn follower_session(&self, follower: NodeId, leader: NodeId) -> Option<FollowerSession> {
        self.registry.session(follower, leader)
    }

    /// Open connection counts by dialer (`None` if not a node), target and plane.
    pub fn connections(&self) -> BTreeMap<(Option<NodeId>, NodeId, Plane), usize> {
        self.registry.connections()
    }
}
