//! Binds listeners, accepts connections and shuts them down.
//!
//! Binding is separate from serving, so that a port conflict fails startup early and an ephemeral
//! port is known before the node advertises it.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use controller::handshake::{Acceptor as TlsAcceptor, Authentication};
use controller::tasks::{TaskGroup, propagate_panic};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::authentication::Identity;
use super::bind::bind_with;
use super::connection::{Connection, ConnectionHandle, ConnectionShared};
use super::counters::{ListenerCounters, NetworkCounters};
use super::extra_port::{self, PortRequests};
use super::kernel_tls::KernelTls;
use super::limits::{ConnectionQuota, QuotaListener};
use super::log_limiter::{LogLimiter, LogPermit};
use super::memory::RequestMemory;
use super::observer::ServerObserver;
use super::request_slot::RequestSlot;
use super::service::{ConnectionInfo, RequestService};
use super::socket_buffers::SEND_BUFFER;
use super::stream::{ListenerTls, Stream};
use crate::config::{ListenerAddress, NetworkSettings};
use crate::{open_files, platform};

/// Backoff after `accept` fails, typically for lack of file descriptors or memory.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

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
    quota: Arc<ConnectionQuota>,
    queued_bytes: Option<usize>,
    resetter: ConnectionResetter,
}

/// Resets a server's open connections. It does not keep the server alive.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectionResetter(Arc<OnceLock<Weak<ServerShared>>>);

impl ConnectionResetter {
    /// Resets the connections whose first request had a `client.id` that `selects` accepts.
    pub(crate) fn reset(&self, selects: &dyn Fn(&str) -> bool) {
        let Some(server) = self.0.get().and_then(Weak::upgrade) else { return };
        for handle in server.connections.lock().values() {
            if handle.client_id.get().is_some_and(|client_id| selects(client_id)) {
                handle.slot.request_reset();
            }
        }
    }
}

#[derive(Debug)]
struct BoundListener {
    name: Arc<str>,
    address: SocketAddr,
    socket: TcpListener,
    port_requests: PortRequests,
    limited: QuotaListener,
    tls: Option<ListenerTls>,
    authentication: Arc<Authentication>,
}

impl BoundListener {
    async fn bind(
        address: &ListenerAddress,
        settings: &NetworkSettings,
    ) -> Result<Self, ListenError> {
        let bound = bind_one(address, settings).await;
        let (socket, bound_to) = bound.map_err(|source| listen_error(address, source))?;
        Ok(BoundListener {
            name: address.name.as_str().into(),
            address: bound_to,
            socket,
            port_requests: PortRequests::default(),
            limited: QuotaListener::new(&address.name, address.is_protected),
            tls: None,
            authentication: Arc::default(),
        })
    }
}

fn listen_error(address: &ListenerAddress, source: io::Error) -> ListenError {
    ListenError {
        listener: address.name.clone(),
        host: address.host.clone(),
        port: address.port,
        source,
    }
}

impl BoundListeners {
    /// Binds all of `addresses`, or none.
    pub async fn bind(
        addresses: &[ListenerAddress],
        settings: NetworkSettings,
    ) -> Result<BoundListeners, ListenError> {
        let mut listeners = Vec::with_capacity(addresses.len());
        for address in addresses {
            let _reservation = extra_port::reserve(address.port).await;
            listeners.push(BoundListener::bind(address, &settings).await?);
        }
        let quota = ConnectionQuota::new(settings.limits.clone());
        Ok(BoundListeners {
            listeners,
            settings,
            quota,
            queued_bytes: None,
            resetter: ConnectionResetter::default(),
        })
    }

    /// Also listens on `address`, until another node needs its port.
    pub(crate) async fn bind_extra(
        &mut self,
        address: &ListenerAddress,
    ) -> Result<(), ListenError> {
        let port_requests =
            PortRequests::listen(address.port).map_err(|source| listen_error(address, source))?;
        let bound = BoundListener::bind(address, &self.settings).await?;
        self.listeners.push(BoundListener { port_requests, ..bound });
        Ok(())
    }

    /// Sets `queued.max.request.bytes`, the total size of the large requests that may be in memory
    /// until their handlers return. The default, `None`, is no limit.
    pub fn limit_queued_bytes(&mut self, bytes: Option<usize>) {
        self.queued_bytes = bytes;
    }

    /// The connection limits, which may be updated before or after serving starts.
    pub(crate) fn quota(&self) -> Arc<ConnectionQuota> {
        Arc::clone(&self.quota)
    }

    /// A handle for the connections that these listeners will accept.
    pub(crate) fn resetter(&self) -> ConnectionResetter {
        self.resetter.clone()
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

    /// Sets how a listener identifies its clients. The default is by certificate subject, if any.
    pub(crate) fn authenticate(&mut self, listener: &str, authentication: &Arc<Authentication>) {
        for bound in self.listeners.iter_mut().filter(|bound| &*bound.name == listener) {
            bound.authentication = Arc::clone(authentication);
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
            quota: self.quota,
            shared: Arc::new(ConnectionShared {
                service,
                counters: Arc::clone(&counters),
                observer: observer.clone(),
                max_request_bytes: self.settings.max_request_bytes,
                memory: RequestMemory::new(self.settings.max_request_bytes, self.queued_bytes),
                max_idle: self.settings.max_idle,
                started: Instant::now(),
                streams: Arc::default(),
                log_limiter: LogLimiter::default(),
            }),
            next_id: AtomicU64::new(0),
            send_buffer_bytes: self.settings.send_buffer_bytes,
        });
        self.resetter.0.get_or_init(|| Arc::downgrade(&server));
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

/// Binds one listener and returns its address.
async fn bind_one(
    address: &ListenerAddress,
    settings: &NetworkSettings,
) -> io::Result<(TcpListener, SocketAddr)> {
    let (backlog, buffer_bytes) = (settings.backlog, settings.receive_buffer_bytes);
    let socket = bind_with(&address.host, address.port, backlog, buffer_bytes).await?;
    // Connections inherit the option. It is always set, because the request log can be enabled at
    // any time.
    if let Err(error) = platform::current().enable_receive_timestamps(socket.as_fd()) {
        tracing::debug!(listener = %address.name, "cannot enable receive timestamps: {error}");
    }
    let mut bound_to = socket.local_addr()?;
    if address.host == "0.0.0.0" {
        // Report the configured address, although the socket also accepts IPv6 clients.
        bound_to.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    Ok((socket, bound_to))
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
        self.server.shared.streams.await_threads().await;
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
    /// Closes the longest-idle unprotected connections until `spare` more fit in `max.connections`.
    fn close_excess(&self, spare: usize) {
        let limit = self.quota.max_connections();
        let connections = self.connections.lock();
        if connections.len() + spare <= limit {
            return;
        }
        let mut open: Vec<&Entry> =
            connections.values().filter(|entry| !entry.slot.is_stopping()).collect();
        let excess = (open.len() + spare).saturating_sub(limit);
        open.retain(|entry| !entry.is_protected);
        open.sort_by_cached_key(|entry| entry.last_active_ms.load(Ordering::Relaxed));
        open.iter().take(excess).for_each(|entry| entry.slot.request_stop());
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
        let mut limits = self.server.quota.subscribe();
        loop {
            tokio::select! {
                _ = stopped.changed() => break,
                Ok(()) = limits.changed() => self.server.close_excess(0),
                _request = self.bound.port_requests.next() => {
                    let port = self.bound.address.port();
                    tracing::warn!("releasing highwater.extra.listener.port {port} to another node");
                    drop(self.bound.socket);
                    drop(self.bound.port_requests);
                    // These clients may take this broker for the one that advertises the port.
                    return tasks.shutdown().await;
                }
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
        drop(self.bound.port_requests);
        while let Some(joined) = tasks.join_next().await {
            propagate_panic(joined);
        }
    }

    /// Counts a rejected connection.
    fn count_refused(&self) {
        self.server.shared.counters.connections_refused.add(1);
        self.counters.refused.add(1);
    }

    fn log_permit(&self) -> Option<LogPermit> {
        self.server.shared.log_limiter.try_acquire(Instant::now().into_std())
    }

    /// Counts a rejected connection and pauses accepting, so that others have time to close.
    async fn back_off(&self, message: &str) {
        self.count_refused();
        if let Some(LogPermit { suppressed }) = self.log_permit() {
            tracing::warn!(listener = %self.bound.name, suppressed, "{message}");
        }
        let mut stopped = self.stopped.clone();
        tokio::select! {
            () = tokio::time::sleep(ACCEPT_BACKOFF) => {}
            // The caller observes the shutdown through its own receiver.
            _ = stopped.changed() => {}
        }
    }

    /// Waits until the limits allow another connection. At `max.connections`, a protected listener
    /// evicts a connection instead.
    async fn make_room(&self) {
        let mut limits = self.server.quota.subscribe();
        limits.mark_changed();
        let mut room = std::pin::pin!(self.server.quota.wait_for_room(&self.bound.limited));
        loop {
            tokio::select! {
                biased;
                () = &mut room => break,
                Ok(()) = limits.changed() => self.server.close_excess(0),
            }
        }
        if self.bound.limited.is_protected {
            self.server.close_excess(1);
        }
    }

    fn start(&self, stream: TcpStream, peer: SocketAddr, tasks: &mut JoinSet<()>) {
        let (server, counters) = (&self.server, &self.server.shared.counters);
        let peer = canonical(peer);
        let Some(permit) = server.quota.admit(&self.bound.limited, peer.ip()) else {
            self.count_refused();
            if let Some(LogPermit { suppressed }) = self.log_permit() {
                tracing::info!(%peer, listener = %self.bound.name, suppressed, "rejecting connection: max.connections.per.ip reached");
            }
            return;
        };
        let hold = server.shared.service.hold_connection(peer.ip());
        if !hold.is_zero() {
            self.count_refused();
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
                peer,
                local: canonical(stream.local_addr().unwrap_or(self.bound.address)),
            }),
            slot: Arc::new(RequestSlot::default()),
            last_active_ms: AtomicU64::new(server.shared.started.elapsed().as_millis() as u64),
            client_id: OnceLock::new(),
        });
        counters.connections_accepted.add(1);
        counters.connections_open.add(1);
        self.counters.accepted.add(1);
        self.counters.open.add(1);
        let entry =
            Entry { handle: Arc::clone(&handle), is_protected: self.bound.limited.is_protected };
        server.connections.lock().insert(id, entry);
        let counters = Arc::clone(&self.counters);
        let registration = Registration { server: Arc::clone(server), counters, id };
        // A shutdown that began while this connection was being accepted missed it in the table.
        if *self.stopped.borrow() {
            handle.slot.request_stop();
        }
        let (shared, tls) = (Arc::clone(&server.shared), self.bound.tls.clone());
        let authentication = Arc::clone(&self.bound.authentication);
        tasks.spawn(async move {
            let _registration = registration;
            let accepted = tokio::select! {
                accepted = Stream::accept(stream, tls) => accepted,
                () = handle.slot.stop_requested() => return,
            };
            let identified = accepted.and_then(|(stream, certificate)| {
                Ok((stream, Identity::new(&authentication, certificate.as_deref())?))
            });
            match identified {
                Ok((stream, identity)) => {
                    Connection::new(stream, identity, handle, shared, permit).run().await;
                }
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
            SEND_BUFFER.resize(bytes, |bytes| {
                Ok(rustix::net::sockopt::set_socket_send_buffer_size(stream, bytes)?)
            });
        }
        Ok(())
    }
}

/// Converts the IPv4-mapped addresses of a dual-stack listener to plain IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
