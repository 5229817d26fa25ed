//! Binds listeners, accepts connections and shuts them down.
//!
//! Binding is separate from serving, so that a port conflict fails startup early and an ephemeral
//! port is known before the node advertises it.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use controller::handshake::Acceptor as TlsAcceptor;
use controller::tasks::{TaskGroup, propagate_panic};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::connection::{Connection, ConnectionHandle, ConnectionShared};
use super::counters::{ListenerCounters, NetworkCounters};
use super::kernel_tls::KernelTls;
use super::limits::ConnectionQuota;
use super::log_limiter::{LogLimiter, LogPermit};
use super::observer::ServerObserver;
use super::request_slot::RequestSlot;
use super::service::{ConnectionInfo, RequestService};
use super::stream::{ListenerTls, Stream};
use crate::config::{ListenerAddress, NetworkSettings};
use crate::open_files;

/// Backoff after `accept` fails, typically for lack of file descriptors or memory.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener} cannot listen on {host}:{port}: {source}")]
pub struct ListenError {
    /// The listener's name.
    pub listener: String,
    /// The configured host.
    pub host: String,
    /// The configured port.
    pub port: u16,
    /// The underlying I/O error.
    pub source: io::Error,
}

/// Listeners that are bound but not yet accepting connections.
#[derive(Debug)]
pub struct BoundListeners {
    listeners: Vec<BoundListener>,
    settings: NetworkSettings,
}

#[derive(Debug)]
struct BoundListener {
    name: Arc<str>,
    address: SocketAddr,
    socket: TcpListener,
    is_protected: bool,
    tls: Option<ListenerTls>,
}

impl BoundListeners {
    /// Binds all of `addresses`, or none.
    pub async fn bind(
        addresses: &[ListenerAddress],
        settings: NetworkSettings,
    ) -> Result<BoundListeners, ListenError> {
        let mut listeners = Vec::with_capacity(addresses.len());
        for address in addresses {
            let bound = bind_one(address, &settings).await;
            let (socket, bound_to) = bound.map_err(|source| ListenError {
                listener: address.name.clone(),
                host: address.host.clone(),
                port: address.port,
                source,
            })?;
            listeners.push(BoundListener {
                name: address.name.as_str().into(),
                address: bound_to,
                socket,
                is_protected: address.is_protected,
                tls: None,
            });
        }
        Ok(BoundListeners { listeners, settings })
    }

    /// Enables TLS on a listener. If `kernel` is given, the cipher suites it supports are
    /// offloaded.
    pub fn encrypt(
        &mut self,
        listener: &str,
        acceptor: &TlsAcceptor,
        kernel: Option<&Arc<KernelTls>>,
    ) {
        let tls = ListenerTls { acceptor: acceptor.clone(), kernel: kernel.cloned() };
        for bound in self.listeners.iter_mut().filter(|bound| &*bound.name == listener) {
            bound.tls = Some(tls.clone());
        }
    }

    /// The address a listener is bound to.
    pub fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.listeners.iter().find(|bound| &*bound.name == listener).map(|bound| bound.address)
    }

    /// Starts accepting connections and dispatching their requests to `service`.
    pub fn serve(self, service: Arc<dyn RequestService>) -> NetworkServer {
        self.serve_with(service, None)
    }

    /// Like [`BoundListeners::serve`], and reports every request to `observer`.
    pub(crate) fn serve_with(
        self,
        service: Arc<dyn RequestService>,
        observer: Option<Arc<dyn ServerObserver>>,
    ) -> NetworkServer {
        let counters =
            observer.as_ref().map_or_else(Arc::default, |observer| observer.network_counters());
        let (stop, stopped) = watch::channel(false);
        let server = Arc::new(ServerShared {
            connections: Mutex::default(),
            quota: ConnectionQuota::new(self.settings.limits.clone()),
            shared: Arc::new(ConnectionShared {
                service,
                counters: Arc::clone(&counters),
                observer: observer.clone(),
                max_request_bytes: self.settings.max_request_bytes,
                max_idle: self.settings.max_idle,
                started: Instant::now(),
                streams: Arc::default(),
                log_limiter: LogLimiter::default(),
            }),
            next_id: AtomicU64::new(0),
            send_buffer_bytes: self.settings.send_buffer_bytes,
        });
        let addresses =
            self.listeners.iter().map(|bound| (bound.name.to_string(), bound.address)).collect();
        let acceptors = self
            .listeners
            .into_iter()
            .map(|bound| {
                let counters = observer
                    .as_ref()
                    .map_or_else(Arc::default, |observer| observer.listener_counters(&bound.name));
                let server = Arc::clone(&server);
                let acceptor = Acceptor { bound, server, counters, stopped: stopped.clone() };
                TaskGroup::current().spawn("a client listener", acceptor.run())
            })
            .collect();
        NetworkServer { server, counters, addresses, acceptors, stop }
    }
}

/// Binds to the first usable address that the host resolves to.
async fn bind_one(
    address: &ListenerAddress,
    settings: &NetworkSettings,
) -> io::Result<(TcpListener, SocketAddr)> {
    let candidates: Vec<SocketAddr> = if address.host.is_empty() {
        // Like Java, prefer a dual-stack socket and fall back to IPv4.
        let any: [IpAddr; 2] = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
        any.map(|ip| SocketAddr::new(ip, address.port)).to_vec()
    } else {
        let host = address.host.trim_start_matches('[').trim_end_matches(']');
        tokio::net::lookup_host((host, address.port)).await?.collect()
    };
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for candidate in candidates {
        match listen(candidate, settings) {
            Ok(socket) => {
                let bound_to = socket.local_addr()?;
                return Ok((socket, bound_to));
            }
            // A port conflict is final. Other errors may only mean that the address family is
            // unavailable.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn listen(address: SocketAddr, settings: &NetworkSettings) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    // Set before listening: connections inherit it, and the TCP handshake fixes the window scale.
    if let Some(bytes) = settings.receive_buffer_bytes {
        socket.set_recv_buffer_size(u32::try_from(bytes).unwrap_or(u32::MAX))?;
    }
    socket.bind(address)?;
    socket.listen(settings.backlog)
}

/// A running server. Dropping it aborts all connections; [`NetworkServer::shutdown`] is graceful.
#[derive(Debug)]
pub struct NetworkServer {
    server: Arc<ServerShared>,
    counters: Arc<NetworkCounters>,
    addresses: Vec<(String, SocketAddr)>,
    acceptors: Vec<JoinHandle<Option<()>>>,
    stop: watch::Sender<bool>,
}

impl NetworkServer {
    /// The address a listener is bound to.
    pub fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.addresses.iter().rfind(|(name, _)| name == listener).map(|(_, address)| *address)
    }

    /// The server's traffic and connection counters.
    pub fn counters(&self) -> &Arc<NetworkCounters> {
        &self.counters
    }

    /// The open connections, oldest first.
    pub fn connections(&self) -> Vec<Arc<ConnectionInfo>> {
        self.server.connections.lock().values().map(|handle| Arc::clone(&handle.info)).collect()
    }

    /// Stops accepting, closes idle connections, gives in-flight requests up to `grace` to
    /// complete, then closes the rest.
    pub async fn shutdown(mut self, grace: Duration) {
        let _ = self.stop.send(true);
        for handle in self.server.connections.lock().values() {
            handle.slot.request_stop();
        }
        let deadline = Instant::now() + grace;
        for acceptor in &mut self.acceptors {
            if tokio::time::timeout_at(deadline, &mut *acceptor).await.is_err() {
                acceptor.abort();
                let _ = acceptor.await;
            }
        }
    }
}

impl Drop for NetworkServer {
    fn drop(&mut self) {
        for acceptor in &self.acceptors {
            acceptor.abort();
        }
    }
}

/// State shared by all listeners of a server.
struct ServerShared {
    connections: Mutex<BTreeMap<u64, Entry>>,
    quota: Arc<ConnectionQuota>,
    shared: Arc<ConnectionShared>,
    next_id: AtomicU64,
    send_buffer_bytes: Option<usize>,
}

#[derive(Debug)]
struct Entry {
    handle: Arc<ConnectionHandle>,
    is_protected: bool,
}

impl std::ops::Deref for Entry {
    type Target = ConnectionHandle;
    fn deref(&self) -> &ConnectionHandle {
        &self.handle
    }
}

impl std::fmt::Debug for ServerShared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerShared")
            .field("connections", &self.connections.lock().len())
            .finish_non_exhaustive()
    }
}

impl ServerShared {
    /// Evicts the longest-idle unprotected connection to make room for a protected one.
    fn close_longest_idle(&self) {
        let connections = self.connections.lock();
        let longest_idle = connections
            .values()
            .filter(|entry| !entry.is_protected && !entry.slot.is_stopping())
            .min_by_key(|entry| entry.last_active_ms.load(Ordering::Relaxed));
        if let Some(entry) = longest_idle {
            entry.slot.request_stop();
        }
    }
}

/// Removes a connection from the server's table on drop, even if its task is aborted.
struct Registration {
    server: Arc<ServerShared>,
    counters: Arc<ListenerCounters>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.server.connections.lock().remove(&self.id);
        self.server.shared.counters.connections_open.subtract(1);
        self.counters.open.subtract(1);
        self.counters.closed.add(1);
    }
}

/// The accept loop of one listener. Aborting it aborts its connections.
struct Acceptor {
    bound: BoundListener,
    server: Arc<ServerShared>,
    counters: Arc<ListenerCounters>,
    stopped: watch::Receiver<bool>,
}

impl Acceptor {
    async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut stopped = self.stopped.clone();
        loop {
            tokio::select! {
                _ = stopped.changed() => break,
                Some(joined) = tasks.join_next(), if !tasks.is_empty() => {
                    propagate_panic(joined);
                }
                accepted = self.bound.socket.accept() => match accepted {
                    Ok((stream, peer)) if open_files::is_reserved_for_files(&stream) => {
                        drop(stream);
                        self.back_off(&format!("rejecting connection from {peer}: no file descriptor left; raise ulimit -n")).await;
                    }
                    Ok((stream, peer)) => {
                        tokio::select! {
                            _ = stopped.changed() => break,
                            () = self.make_room() => self.start(stream, peer, &mut tasks),
                        }
                    }
                    Err(error) => {
                        self.back_off(&format!("accept failed: {error}")).await;
                    }
                },
            }
        }
        drop(self.bound.socket);
        while let Some(joined) = tasks.join_next().await {
            propagate_panic(joined);
        }
    }

    /// Counts a rejected connection and pauses accepting, so that others have time to close.
    async fn back_off(&self, message: &str) {
        self.server.shared.counters.connections_refused.add(1);
        self.counters.refused.add(1);
        if let Some(LogPermit { suppressed }) =
            self.server.shared.log_limiter.try_acquire(Instant::now().into_std())
        {
            tracing::warn!(listener = %self.bound.name, suppressed, "{message}");
        }
        let mut stopped = self.stopped.clone();
        tokio::select! {
            () = tokio::time::sleep(ACCEPT_BACKOFF) => {}
            // The caller observes the shutdown through its own receiver.
            _ = stopped.changed() => {}
        }
    }

    /// Waits while `max.connections` is reached. A protected listener evicts a connection instead.
    async fn make_room(&self) {
        if !self.bound.is_protected {
            self.server.quota.wait_for_room().await;
        } else if self.server.quota.is_full() {
            self.server.close_longest_idle();
        }
    }

    fn start(&self, stream: TcpStream, peer: SocketAddr, tasks: &mut JoinSet<()>) {
        let (server, counters) = (&self.server, &self.server.shared.counters);
        let Some(permit) = server.quota.admit(peer.ip().to_canonical()) else {
            counters.connections_refused.add(1);
            self.counters.refused.add(1);
            tracing::info!(%peer, listener = %self.bound.name, "rejecting connection: max.connections.per.ip reached");
            return;
        };
        let hold = server.shared.service.hold_connection(peer.ip().to_canonical());
        if !hold.is_zero() {
            counters.connections_refused.add(1);
            self.counters.refused.add(1);
            tracing::debug!(%peer, listener = %self.bound.name, "rejecting connection: connection_creation_rate exceeded");
            let mut stopped = self.stopped.clone();
            tasks.spawn(async move {
                // Keep the permit until the close, so that throttled connections count against the
                // limits.
                let _held = (stream, permit);
                tokio::select! {
                    () = tokio::time::sleep(hold) => {}
                    _ = stopped.changed() => {}
                }
            });
            return;
        }
        if let Err(error) = self.set_options(&stream) {
            tracing::debug!(%peer, "connection closed during setup: {error}");
            return;
        }
        let id = server.next_id.fetch_add(1, Ordering::Relaxed);
        let handle = Arc::new(ConnectionHandle {
            info: Arc::new(ConnectionInfo {
                id,
                listener: Arc::clone(&self.bound.name),
                peer: canonical(peer),
                local: canonical(stream.local_addr().unwrap_or(self.bound.address)),
            }),
            slot: Arc::new(RequestSlot::default()),
            last_active_ms: AtomicU64::new(server.shared.started.elapsed().as_millis() as u64),
        });
        counters.connections_accepted.add(1);
        counters.connections_open.add(1);
        self.counters.accepted.add(1);
        self.counters.open.add(1);
        let entry = Entry { handle: Arc::clone(&handle), is_protected: self.bound.is_protected };
        server.connections.lock().insert(id, entry);
        let counters = Arc::clone(&self.counters);
        let registration = Registration { server: Arc::clone(server), counters, id };
        // A shutdown that began while this connection was being accepted missed it in the table.
        if *self.stopped.borrow() {
            handle.slot.request_stop();
        }
        let (shared, tls) = (Arc::clone(&server.shared), self.bound.tls.clone());
        tasks.spawn(async move {
            let _registration = registration;
            let accepted = tokio::select! {
                accepted = Stream::accept(stream, tls) => accepted,
                () = handle.slot.stop_requested() => return,
            };
            match accepted {
                Ok(stream) => Connection::new(stream, handle, shared, permit).run().await,
                Err(error) => {
                    shared.counters.handshakes_failed.add(1);
                    let listener = &handle.info.listener;
                    if let Some(LogPermit { suppressed }) = shared.log_limiter.try_acquire(Instant::now().into_std()) {
                        tracing::info!(%peer, %listener, suppressed, "TLS handshake with client failed: {error}");
                    } else {
                        tracing::debug!(%peer, %listener, "TLS handshake with client failed: {error}");
                    }
                }
            }
        });
    }

    fn set_options(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        if let Some(bytes) = self.server.send_buffer_bytes {
            rustix::net::sockopt::set_socket_send_buffer_size(stream, bytes)?;
        }
        Ok(())
    }
}

/// Converts the IPv4-mapped addresses of a dual-stack listener to plain IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
