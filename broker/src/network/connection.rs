//! The request loop of one connection. Only one request is in flight at a time, so responses keep
//! request order however long a request is delayed (P05).
//!
//! While a request is delayed, the connection reads a little ahead to detect a disconnect and
//! cancel the request. Requests received before the disconnect are still processed, which `acks=0`
//! producers rely on. Once the read-ahead buffer is full, the socket is polled for a close every
//! second; the close is visible only if the remaining bytes fit in the OS receive buffer.

use std::io;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use controller::gate::Gate;
use fetcher::host::{return_to_worker, run_blocking};
use protocol::budget::BudgetError;
use protocol::frame::RequestStart;
use protocol::messages::ResponseBody;
use protocol::parts_len;
use tokio::io::Interest;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};

use super::arrival::ReadTimer;
use super::authentication::Identity;
use super::close_reason::CloseReason;
use super::counters::NetworkCounters;
use super::inbound::{Inbound, SMALL_FRAME_BYTES};
use super::limits::ConnectionPermit;
use super::log_limiter::LogLimiter;
use super::memory::RequestMemory;
use super::observer::{CompletedRequest, RequestObserver, ServerObserver};
use super::request_slot::{Outcome, RequestSlot};
use super::response::{Pending, unknown_api_versions};
use super::service::{ConnectionInfo, RequestContext, RequestService};
use super::stream::Stream;
use super::streaming::{Streak, Streams};
use super::timing::RequestTimer;
use super::writer::Sent;
use crate::platform;

/// How often to check for a disconnect while the socket is not being read.
const DISCONNECT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Larger requests may take long to process; see [`run_request_work`].
const LARGE_REQUEST_BYTES: usize = 256 * 1024;
/// How long the buffer of a large frame is kept for the next one.
const BUFFER_RETENTION: Duration = Duration::from_secs(1);

/// The server's handle to a connection, used to identify it, stop it and check how long it has been
/// idle.
#[derive(Debug)]
pub(super) struct ConnectionHandle {
    pub(super) info: Arc<ConnectionInfo>,
    pub(super) slot: Arc<RequestSlot>,
    /// Time of the last read or write, in milliseconds since the server started.
    pub(super) last_active_ms: AtomicU64,
    /// The `client.id` of the first request.
    pub(super) client_id: OnceLock<String>,
}

/// State shared by all connections of a server.
pub(super) struct ConnectionShared {
    pub(super) service: Arc<dyn RequestService>,
    pub(super) counters: Arc<NetworkCounters>,
    pub(super) observer: Option<Arc<dyn ServerObserver>>,
    pub(super) max_request_bytes: usize,
    pub(super) memory: RequestMemory,
    pub(super) max_idle: Duration,
    pub(super) started: Instant,
    pub(super) streams: Arc<Streams>,
    /// Rate limit for log messages that clients can trigger at will.
    pub(super) log_limiter: LogLimiter,
}

/// One connection, driven by [`Connection::run`].
pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) inbound: Inbound,
    pub(super) identity: Identity,
    pub(super) handle: Arc<ConnectionHandle>,
    pub(super) shared: Arc<ConnectionShared>,
    pub(super) streak: Streak,
    /// Set on an in-process node that can be frozen and killed.
    pub(super) gate: Option<Gate>,
    observer: Option<Box<dyn RequestObserver>>,
    /// Times the next request until it is dispatched.
    pub(super) timer: RequestTimer,
    reads: ReadTimer,
    last_active: Instant,
    idle: Pin<Box<Sleep>>,
    /// When to release the receive buffer, if a large frame has made it grow.
    release_at: Option<Instant>,
    /// The current frame's share of `queued.max.request.bytes`.
    reservation: Option<OwnedSemaphorePermit>,
    /// Held while an expensive request is decoded, handled and encoded.
    expensive: Option<OwnedSemaphorePermit>,
    /// An expensive request or a SASL handshake that a streaming thread left to the task.
    pub(super) deferred: Option<Bytes>,
    /// Counts against the connection limits until dropped.
    _permit: ConnectionPermit,
}

/// A request that has been dispatched to the service.
pub(super) struct Call {
    pub(super) pending: Pending,
    pub(super) timer: RequestTimer,
    is_observed: bool,
}

impl Connection {
    pub(super) fn new(
        stream: Stream,
        identity: Identity,
        handle: Arc<ConnectionHandle>,
        shared: Arc<ConnectionShared>,
        permit: ConnectionPermit,
    ) -> Connection {
        let last_active = Instant::now();
        Connection {
            stream,
            inbound: Inbound::new(identity.max_frame_bytes(shared.max_request_bytes)),
            identity,
            idle: Box::pin(tokio::time::sleep(shared.max_idle)),
            handle,
            streak: Streak::new(&shared.streams),
            gate: Gate::current(),
            observer: shared.observer.clone().map(ServerObserver::observe_connection),
            timer: RequestTimer::default(),
            reads: ReadTimer::new(),
            shared,
            last_active,
            release_at: None,
            reservation: None,
            expensive: None,
            deferred: None,
            _permit: permit,
        }
    }

    /// Serves requests until the connection closes.
    pub(super) async fn run(mut self) {
        self.restart_timer();
        let reason = loop {
            if let Err(reason) = self.serve_next().await {
                break reason;
            }
        };
        let reason = if self.handle.slot.is_reset() { CloseReason::Reset } else { reason };
        (self.reservation, self.expensive) = (None, None);
        self.handle.slot.cancel();
        if reason.allows_close_notify() {
            self.stream.close_notify().await;
        }
        self.finish(&reason);
    }

    fn is_observed(&self) -> bool {
        self.observer.as_ref().is_some_and(|observer| observer.is_enabled())
    }

    /// Marks the connection as ready for its next request, which has no queue time before this.
    fn restart_timer(&mut self) {
        self.timer = RequestTimer::start(self.is_observed());
    }

    /// Returns the next frame, reading from the socket if necessary. An empty frame has no header
    /// and closes the connection like any other malformed frame (P03).
    async fn next_frame(&mut self) -> Result<Bytes, CloseReason> {
        loop {
            if self.handle.slot.is_stopping() {
                return Err(CloseReason::Stopping);
            }
            match self.inbound.take_frame()? {
                Some(frame) => {
                    if self.reservation.is_some() {
                        // The pool would not account for a retained buffer.
                        self.inbound.release();
                    } else if frame.len() > SMALL_FRAME_BYTES {
                        self.release_at = Some(self.last_active + BUFFER_RETENTION);
                    }
                    return Ok(frame);
                }
                None if self.stream.key_limit_reached() => {
                    return Err(CloseReason::KeyLimitReached);
                }
                None if !self.inbound.has_ended() => self.read_more().await?,
                None if self.inbound.is_empty() => return Err(CloseReason::ByClient),
                None => return Err(CloseReason::WithinRequest),
            }
        }
    }

    /// Runs `wait` unless the server shuts down first.
    pub(super) async fn unless_stopped<T>(
        &self,
        wait: impl Future<Output = T>,
    ) -> Result<T, CloseReason> {
        tokio::select! {
            biased;
            value = wait => Ok(value),
            () = self.handle.slot.stop_requested() => Err(CloseReason::Stopping),
        }
    }

    async fn acquire_expensive_permit(&mut self) -> Result<(), CloseReason> {
        self.expensive = self.unless_stopped(self.shared.memory.expensive_permit()).await?;
        Ok(())
    }

    /// Reads once, after reserving memory for a large frame. Fails on idle timeout or server
    /// shutdown.
    async fn read_more(&mut self) -> Result<(), CloseReason> {
        if self.shared.memory.has_pool()
            && self.reservation.is_none()
            && let Some(frame_bytes) = self.inbound.large_frame_bytes()
        {
            self.reservation = self.unless_stopped(self.shared.memory.reserve(frame_bytes)).await?;
            self.record_activity();
        }
        loop {
            tokio::select! {
                biased;
                read = self.reads.read(&mut self.inbound, &mut self.stream, &mut self.timer) => {
                    let read = read.map_err(CloseReason::Read)?;
                    self.record_received(read);
                    return Ok(());
                }
                () = self.handle.slot.stop_requested() => return Err(CloseReason::Stopping),
                () = sleep_until(self.release_at) => {
                    self.release_at = None;
                    self.inbound.release();
                }
                () = self.idle.as_mut() => {
                    // The timer is not reset on every read, so check whether it has really expired.
                    let expires = self.last_active + self.shared.max_idle;
                    if expires <= Instant::now() {
                        return Err(CloseReason::Idle);
                    }
                    self.idle.as_mut().reset(expires);
                }
            }
        }
    }

    pub(super) fn record_received(&mut self, bytes: usize) {
        self.shared.counters.bytes_received.add(bytes as u64);
        self.record_activity();
    }

    fn record_activity(&mut self) {
        self.last_active = Instant::now();
        let since_start = self.last_active.duration_since(self.shared.started).as_millis() as u64;
        self.handle.last_active_ms.store(since_start, Ordering::Relaxed);
    }

    /// Serves the next request, and any that follow it on a dedicated streaming thread.
    async fn serve_next(&mut self) -> Result<(), CloseReason> {
        let is_deferred = self.deferred.is_some();
        let frame = match self.deferred.take() {
            Some(frame) => frame,
            None => self.next_frame().await?,
        };
        if !self.admits(&frame) && !Box::pin(self.authenticate(&frame)).await? {
            self.reservation = None;
            self.restart_timer();
            return Ok(());
        }
        if is_deferred {
            self.acquire_expensive_permit().await?;
        }
        let (call, outcome) = loop {
            match self.call(&frame)? {
                Some(called) => break called,
                None => self.acquire_expensive_permit().await?,
            }
        };
        drop(frame);
        self.reservation = None;
        self.complete(call, outcome).await?;
        if let Stream::Plain(_) = &self.stream
            && let Some(thread) = self.streak.thread()
        {
            self.shared.counters.threads_lent.add(1);
            let left = run_blocking(|| self.serve_with_blocking_socket())?;
            drop(thread);
            self.obey_gate().await?;
            if let Some((call, outcome)) = left {
                self.complete(call, outcome).await?;
            }
        }
        Ok(())
    }

    /// Keeps a frozen or killed node from responding. A freeze blocks the worker, which this task
    /// may have left to do blocking work.
    async fn obey_gate(&mut self) -> Result<(), CloseReason> {
        let Some(gate) = &self.gate else { return Ok(()) };
        return_to_worker().await;
        if gate.is_killed() { Err(CloseReason::Killed) } else { Ok(()) }
    }

    /// Decodes and dispatches a request. Also returns the outcome if the handler completed inline.
    /// Returns `None` if the request is expensive and the permit is not held.
    pub(super) fn call(
        &mut self,
        frame: &Bytes,
    ) -> Result<Option<(Call, Option<Outcome>)>, CloseReason> {
        let size_bytes = frame.len();
        let is_expensive = self.expensive.is_some();
        let is_large = is_expensive || size_bytes > LARGE_REQUEST_BYTES;
        let is_observed = self.is_observed();
        if is_observed != self.timer.is_enabled() {
            self.restart_timer();
        }
        let mut timer = std::mem::take(&mut self.timer);
        timer.add_to(|times| &mut times.queue);
        let mut start = RequestStart::read(frame.clone())?;
        let pending = Pending {
            api_key: start.api_key,
            version: start.response_version(),
            correlation_id: start.header.correlation_id,
        };
        // An expensive request was counted on its first attempt.
        self.shared.counters.requests.add(u64::from(!is_expensive));
        if start.is_unknown_api_versions() {
            let outcome = Outcome::Response(unknown_api_versions());
            return Ok(Some((Call { pending, timer, is_observed: false }, Some(outcome))));
        }
        let (api_key, api_version) = (start.api_key, start.api_version);
        let info = &self.handle.info;
        if !self.shared.service.serves(&info.listener, api_key, api_version) {
            return Err(CloseReason::Unsupported { api_key, version: api_version });
        }
        let client_id = start.header.client_id.take();
        self.handle.client_id.get_or_init(|| client_id.clone().unwrap_or_default());
        let budget_bytes = self.shared.memory.budget_bytes(api_key, is_expensive);
        let body = match run_request_work(is_large, || start.read_body_within(budget_bytes)) {
            Ok(body) => body,
            Err(BudgetError::Invalid(error)) => return Err(error.into()),
            Err(_) if !is_expensive => {
                timer.times.local = timer.end_phase();
                self.timer = timer;
                return Ok(None);
            }
            Err(_) => return Err(CloseReason::OverBudget { api_key, size_bytes, budget_bytes }),
        };

        let (reply, cancellation) = self.handle.slot.begin();
        let context = RequestContext {
            connection: Arc::clone(info),
            api_key,
            api_version,
            correlation_id: pending.correlation_id,
            client_id,
            size_bytes,
            cancellation,
        };
        if is_observed && let Some(observer) = &mut self.observer {
            observer.begin(&context, &body);
        }
        let (service, principal) = (&self.shared.service, &self.identity.principal);
        run_request_work(is_large, || service.call_as(principal, context, body, reply));
        timer.add_to(|times| &mut times.local);
        Ok(Some((Call { pending, timer, is_observed }, self.handle.slot.try_take())))
    }

    /// Waits for the outcome if necessary, then sends the response.
    async fn complete(
        &mut self,
        mut call: Call,
        outcome: Option<Outcome>,
    ) -> Result<(), CloseReason> {
        let mut permit = self.expensive.take();
        let is_expensive = permit.is_some();
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => {
                drop(permit.take());
                self.streak.end();
                let (outcome, completed_at) = self.wait_for_outcome().await?;
                call.timer.times.remote = call.timer.end_phase_at(completed_at);
                call.timer.times.response_queue = call.timer.end_phase();
                outcome
            }
        };
        let outcome = match outcome {
            Outcome::Response(body) if is_expensive => {
                return self.respond_expensive(call, body, permit).await;
            }
            outcome => outcome,
        };
        drop(permit);
        if self.gate.is_some() {
            self.obey_gate().await?;
            call.timer.add_to(|times| &mut times.response_queue);
        }
        let (response, muted_until) = match &outcome {
            Outcome::Response(body) => (Some(body), None),
            Outcome::Throttled(throttled) => (throttled.0.as_ref(), Some(throttled.1)),
            Outcome::NoResponse => (None, None),
            Outcome::Close => {
                let api_key = call.pending.api_key;
                self.end(call, None, &Sent::default());
                return Err(CloseReason::ByHandler { api_key });
            }
        };
        let mut sent = Sent::default();
        let mut result = Ok(());
        if let Some(body) = response {
            result = match call.pending.encode(body) {
                Ok(parts) => self.send(parts, &mut sent).await,
                Err(error) => Err(error),
            };
            call.timer.times.send = call.timer.end_phase();
        }
        if let Some(until) = muted_until {
            call.timer.times.throttle = until.saturating_duration_since(Instant::now());
        }
        self.end(call, response, &sent);
        result?;
        self.obey_gate().await?;
        match muted_until {
            Some(until) => self.stay_muted(until).await,
            None => Ok(()),
        }
    }

    /// Sends the response to an expensive request. It is reported and dropped before it is sent, so
    /// that a slow reader holds only its encoding.
    async fn respond_expensive(
        &mut self,
        mut call: Call,
        body: ResponseBody,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<(), CloseReason> {
        let parts = run_request_work(true, || {
            let parts = call.pending.encode(&body);
            let size_bytes = parts.as_ref().map_or(0, |parts| parts_len(parts));
            call.timer.times.send = call.timer.end_phase();
            self.report(call, Some(&body), size_bytes as u64);
            drop(body);
            platform::current().release_free_memory();
            drop(permit);
            parts
        })?;
        self.obey_gate().await?;
        let mut sent = Sent::default();
        let result = self.stream.send(parts, self.shared.max_idle, &mut sent).await;
        self.record_sent(&sent);
        self.restart_timer();
        Ok(result?)
    }

    /// Updates the counters and reports the completed request to the observer.
    pub(super) fn end(&mut self, call: Call, response: Option<&ResponseBody>, sent: &Sent) {
        if response.is_some() {
            self.record_sent(sent);
        }
        self.report(call, response, sent.bytes);
        self.restart_timer();
    }

    pub(super) fn record_sent(&mut self, sent: &Sent) {
        self.shared.counters.bytes_sent_by_write.add(sent.bytes - sent.by_sendfile);
        self.shared.counters.bytes_sent_by_sendfile.add(sent.by_sendfile);
        self.streak.record(sent.by_sendfile);
        self.record_activity();
    }

    fn report(&mut self, call: Call, response: Option<&ResponseBody>, response_bytes: u64) {
        if call.is_observed
            && let Some(observer) = &mut self.observer
        {
            observer.end(&CompletedRequest { times: call.timer.times, response, response_bytes });
        }
    }

    /// Stops reading from a throttled client until `until` (KIP-219). A disconnect is still
    /// detected if no unread input precedes it, and the idle timeout still applies.
    async fn stay_muted(&mut self, until: Instant) -> Result<(), CloseReason> {
        self.timer.skip_to(until.into_std());
        let expires = self.last_active + self.shared.max_idle;
        loop {
            let now = Instant::now();
            if now >= until {
                return Ok(());
            }
            if now >= expires {
                return Err(CloseReason::Idle);
            }
            if self.inbound.is_empty() && self.stream.is_disconnected() {
                return Err(CloseReason::ByClient);
            }
            let next = until.min(expires).min(now + DISCONNECT_POLL_INTERVAL);
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = self.handle.slot.stop_requested() => return Err(CloseReason::Stopping),
            }
        }
    }

    /// Waits for the outcome and its completion time, while watching for a disconnect.
    async fn wait_for_outcome(&mut self) -> Result<(Outcome, Option<StdInstant>), CloseReason> {
        let slot = Arc::clone(&self.handle.slot);
        let mut has_ended = self.inbound.has_ended();
        loop {
            let watched = tokio::select! {
                biased;
                outcome = slot.outcome() => return Ok(outcome),
                watched = read_ahead(&mut self.inbound, &mut self.stream), if !has_ended => watched,
            };
            if let ControlFlow::Continue(read) = watched {
                self.record_received(read);
                continue;
            }
            // The client disconnected or half-closed, so cancel its request. A broken connection
            // cannot take a response, but after an orderly close the client may still be reading.
            slot.cancel();
            has_ended = true;
            if let ControlFlow::Break(Some(error)) = watched {
                return Err(CloseReason::Read(error));
            }
        }
    }
}

/// Runs `work` for a request. A large request can occupy a worker for seconds,
/// and one per worker would stall all other connections, heartbeats and replication. Large requests
/// therefore run under `block_in_place`, which replaces the worker in the meantime.
fn run_request_work<T>(is_large: bool, work: impl FnOnce() -> T) -> T {
    if is_large { run_blocking(work) } else { work() }
}

/// Sleeps until `deadline`, or forever if there is none.
async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Reads while a request is in flight. Continues with the number of bytes read, or breaks on
/// disconnect, with the error if there was one. If the buffer is full, only waits for a disconnect.
async fn read_ahead(
    inbound: &mut Inbound,
    stream: &mut Stream,
) -> ControlFlow<Option<io::Error>, usize> {
    if !inbound.may_read_ahead() {
        return ControlFlow::Break(wait_for_read_close(stream).await.err());
    }
    match inbound.read(stream).await {
        Ok(0) => ControlFlow::Break(None),
        Ok(read) => ControlFlow::Continue(read),
        Err(error) => ControlFlow::Break(Some(error)),
    }
}

/// Waits for the client to close its side, without consuming the input that precedes the close.
async fn wait_for_read_close(stream: &mut Stream) -> io::Result<()> {
    let socket = stream.socket()?;
    while !socket.ready(Interest::READABLE).await?.is_read_closed() {
        tokio::time::sleep(DISCONNECT_POLL_INTERVAL).await;
    }
    Ok(())
}
