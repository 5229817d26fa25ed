//! Runs a [`FetcherCore`] over a TCP connection to the leader's inter-broker listener. This module
//! makes no replication decisions.
//!
//! The core's lock is held while a response is appended, so after [`Fetcher::remove_partitions`]
//! returns no response can modify the log (T10). Large responses are applied on a blocking thread
//! because they write to disk. Small ones are applied inline, like leader appends, because the
//! thread handoff would cost more than the write. Appended records are slices of the received
//! frame.

use crate::access::ReplicaAccess;
use crate::core::{FetcherCore, FetcherRequest, FetcherResponse};
use crate::outage_log::OutageLog;
use crate::partition::{FetchState, FollowAssignment};
use crate::wire::{Dial, RoundTripError, Session, exchange};
use protocol::messages::FetchResponse;
use protocol::{BrokerEpoch, NodeId, Records, TopicIdPartition};
use replication::time::Instant;
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, watch};

/// The largest record payload that is appended on the async task.
const MAX_INLINE_APPEND_BYTES: usize = 1024 * 1024;
/// The most logs that one request or response may access on an async worker.
pub const MAX_INLINE_PARTITIONS: usize = 256;
/// The number of partitions that are added under one hold of the lock.
const PARTITIONS_PER_STEP: usize = 128;
const STEP_PAUSE: Duration = Duration::from_millis(2);

/// The broker services that the fetch loop depends on.
pub trait FetcherEnvironment: Send + Sync {
    /// Host and port of a node's inter-broker listener; `None` while the metadata lacks it.
    fn endpoint(&self, node: NodeId) -> Option<(String, u16)>;
    /// The epoch of this broker's registration (KIP-903).
    fn broker_epoch(&self) -> BrokerEpoch;
    /// The host's monotonic clock.
    fn now(&self) -> Instant;
}

/// Settings of the connection.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// `replica.socket.timeout.ms`: the connect timeout, and the response timeout on top of the
    /// fetch's maximum wait.
    pub timeout: Duration,
    /// The maximum response size.
    pub max_frame_bytes: usize,
    /// The connector, if the inter-broker listener uses TLS or SASL.
    pub tls: Option<Arc<dyn Dial>>,
}

impl Default for ConnectionConfig {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(30), max_frame_bytes: i32::MAX as usize, tls: None }
    }
}

/// A fetcher's cumulative counters.
#[derive(Debug, Default)]
pub struct FetcherCounts {
    requests: AtomicU64,
    bytes: AtomicU64,
}

impl FetcherCounts {
    /// The number of responses received.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    /// The total size of the records received.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn add(&self, response: &FetcherResponse) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        if let FetcherResponse::Fetch(fetch) = response {
            self.bytes.fetch_add(records_bytes(fetch) as u64, Ordering::Relaxed);
        }
    }
}

/// What all requests of a fetcher have in common.
struct Target {
    leader: NodeId,
    client_id: String,
    max_wait: Duration,
}

impl Target {
    fn of(core: &FetcherCore) -> Self {
        let client_id = format!("broker-{}-fetcher-{}", core.config.replica_id, core.fetcher_id());
        Self { leader: core.leader(), client_id, max_wait: core.config.max_wait }
    }
}

/// One fetcher: its core, and the loop that drives it.
pub struct Fetcher<A, E> {
    core: Mutex<FetcherCore>,
    access: Arc<A>,
    environment: Arc<E>,
    connection: ConnectionConfig,
    changed: Notify,
    counts: FetcherCounts,
}

impl<A, E> Fetcher<A, E>
where
    A: ReplicaAccess + Send + Sync + 'static,
    E: FetcherEnvironment + 'static,
{
    /// Wraps `core`. Call [`Fetcher::run`] to start fetching.
    pub fn new(
        core: FetcherCore,
        access: Arc<A>,
        environment: Arc<E>,
        connection: ConnectionConfig,
    ) -> Arc<Self> {
        Arc::new(Self {
            core: Mutex::new(core),
            access,
            environment,
            connection,
            changed: Notify::new(),
            counts: FetcherCounts::default(),
        })
    }

    /// See [`FetcherCore::add_partitions`]. May write to disk. Thousands of partitions are added in
    /// steps, between which the fetcher serves those that it already has.
    pub fn add_partitions(&self, assignments: impl IntoIterator<Item = FollowAssignment>) {
        let now = self.environment.now();
        let mut assignments = assignments.into_iter().peekable();
        loop {
            let mut core = self.core();
            let count = if core.is_empty() { usize::MAX } else { PARTITIONS_PER_STEP };
            core.add_partitions(&*self.access, assignments.by_ref().take(count), now);
            drop(core);
            if assignments.peek().is_none() {
                break;
            }
            // The lock is not fair, so taking it again at once would starve the fetch loop.
            std::thread::sleep(STEP_PAUSE);
        }
        self.changed.notify_one();
    }

    /// See [`FetcherCore::remove_partitions`]. Waits for an append in progress.
    pub fn remove_partitions<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Vec<FetchState> {
        self.core().remove_partitions(partitions)
    }

    /// The request and byte counters.
    pub fn counts(&self) -> &FetcherCounts {
        &self.counts
    }

    /// Gives read access to the core under its lock, for metrics and tracing.
    pub fn inspect<T>(&self, read: impl FnOnce(&FetcherCore) -> T) -> T {
        read(&self.core())
    }

    /// Ignores lock poisoning, so that a panic in the fetch loop is the only one reported.
    fn core(&self) -> MutexGuard<'_, FetcherCore> {
        match self.core.try_lock() {
            Ok(core) => core,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // The holder may be waiting for the disk.
            Err(TryLockError::WouldBlock) => {
                run_blocking(|| self.core.lock().unwrap_or_else(PoisonError::into_inner))
            }
        }
    }

    /// Runs until `shutdown` becomes true or its sender is dropped.
    pub async fn run(self: Arc<Self>, mut shutdown: watch::Receiver<bool>) {
        let mut stream: Option<Session> = None;
        let mut correlation_id: i32 = 0;
        let target = Target::of(&self.core());
        let mut outages = OutageLog::new(target.leader);
        while !*shutdown.borrow() {
            let now = self.environment.now();
            let epoch = self.environment.broker_epoch();
            let (request, wakeup) = {
                let mut core = self.core();
                let request = core.poll(&*self.access, epoch, now);
                let wakeup = core.next_wakeup(now);
                (request, wakeup)
            };
            let Some(request) = request else {
                if !self.pause(wakeup.map(|at| at.since(now)), &mut shutdown).await {
                    return;
                }
                continue;
            };
            correlation_id = correlation_id.wrapping_add(1);
            return_to_worker().await;
            let was_connected = stream.as_ref().is_some_and(Session::is_usable);
            let result = tokio::select! {
                result = self.round_trip(&target, &mut stream, request, correlation_id) => result,
                _ = shutdown.changed() => return,
            };
            match result {
                Ok(response) => {
                    outages.on_response();
                    self.counts.add(&response);
                    self.apply(response).await;
                }
                Err(error) => {
                    stream = None;
                    let now = self.environment.now();
                    let endpoint = self.environment.endpoint(target.leader);
                    outages.on_failure(endpoint, &error, was_connected, now);
                    self.core().on_request_failed(&*self.access, now);
                }
            }
        }
    }

    /// Waits for new partitions or the next deadline. Returns false if the shutdown sender is
    /// dropped.
    async fn pause(&self, at_most: Option<Duration>, shutdown: &mut watch::Receiver<bool>) -> bool {
        let sleep = async {
            match at_most {
                Some(duration) => tokio::time::sleep(duration).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.changed.notified() => true,
            () = sleep => true,
            changed = shutdown.changed() => changed.is_ok(),
        }
    }

    async fn apply(self: &Arc<Self>, response: FetcherResponse) {
        let is_small = match &response {
            FetcherResponse::Fetch(fetch) => {
                let partitions: usize =
                    fetch.responses.iter().map(|topic| topic.partitions.len()).sum();
                partitions <= MAX_INLINE_PARTITIONS
                    && records_bytes(fetch) <= MAX_INLINE_APPEND_BYTES
            }
            FetcherResponse::ListOffsets(_) => false,
        };
        let fetcher = self.clone();
        let apply = move || {
            let now = fetcher.environment.now();
            fetcher.core().on_response(&*fetcher.access, response, now);
        };
        if is_small {
            apply();
        } else if let Err(error) = tokio::task::spawn_blocking(apply).await {
            // The other error is a cancellation, when the runtime shuts down.
            if let Ok(panic) = error.try_into_panic() {
                std::panic::resume_unwind(panic);
            }
        }
    }

    async fn round_trip(
        &self,
        target: &Target,
        stream: &mut Option<Session>,
        request: FetcherRequest,
        correlation_id: i32,
    ) -> Result<FetcherResponse, RoundTripError> {
        if !stream.as_ref().is_some_and(Session::is_usable) {
            *stream = Some(self.connect(target.leader).await?);
        }
        let Some(connected) = stream.as_mut() else {
            return Err(RoundTripError::NoEndpoint);
        };
        let limit = self.connection.timeout.saturating_add(target.max_wait);
        let exchange = exchange(
            connected.stream(),
            request,
            correlation_id,
            &target.client_id,
            self.connection.max_frame_bytes,
        );
        tokio::time::timeout(limit, exchange).await.map_err(|_| RoundTripError::TimedOut)?
    }

    async fn connect(&self, leader: NodeId) -> Result<Session, RoundTripError> {
        let (host, port) = self.environment.endpoint(leader).ok_or(RoundTripError::NoEndpoint)?;
        let connecting = Session::open(&host, port, self.connection.tls.as_deref());
        let connected = tokio::time::timeout(self.connection.timeout, connecting).await;
        connected.map_err(|_| RoundTripError::TimedOut)?
    }
}

thread_local! {
    /// Whether this thread may have handed its worker's role to another.
    static HAS_LEFT_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// After [`run_blocking`], a task runs outside the runtime's workers until it next waits. This
/// reschedules it, so that it stops when the worker of an in-process node is frozen.
#[doc(hidden)]
pub async fn return_to_worker() {
    if HAS_LEFT_WORKER.take() {
        tokio::task::yield_now().await;
    }
}

/// Runs `work` on the calling thread. If that is a worker of a multi-threaded runtime, another
/// thread takes over its tasks meanwhile.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if tokio::task::try_id().is_some() => {
            HAS_LEFT_WORKER.set(true);
            tokio::task::block_in_place(work)
        }
        _ => work(),
    }
}

/// The total size of the records in a response.
fn records_bytes(fetch: &FetchResponse) -> usize {
    let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.records.as_ref()).map(Records::len).sum()
}
