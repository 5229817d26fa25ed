//! The life of one connection: read a frame, answer it, read the next. One request is in flight at a
//! time, so answers keep the order of requests however long one of them waits (rule P05).
//!
//! While a request waits, the socket is still read a little way ahead: that is how a client that left
//! is noticed, which cancels what waits for it. What the client sent before it left is still worked on,
//! as a producer with acks=0 may count on. With more sent ahead than the buffer takes, the socket is asked
//! every second whether the client ended it; that much the system's own buffer has to take.

use std::io;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use protocol::frame::{FrameError, RequestStart, encode_response};
use protocol::messages::{ApiVersionsResponse, ResponseBody, api_versions_response::ApiVersion};
use protocol::{ApiKey, EncodeError, ErrorCode, Part};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep};

use super::counters::NetworkCounters;
use super::inbound::Inbound;
use super::laps::Laps;
use super::limits::Place;
use super::request_slot::{Outcome, RequestSlot};
use super::seldom::{Seldom, Told};
use super::service::{ConnectionInfo, RequestContext, RequestService};
use super::stream::Stream;
use super::streaming::{Streak, Streams};
use super::writer::{SendError, Sent};
use crate::metrics::{Ended, Observed, Observer};

/// Bytes of a refused client that are taken from the socket before it closes. Unread bytes would make the
/// close a reset, which can overtake the answers before it (rule P02).
const DRAIN_BYTES: usize = 1024 * 1024;
/// How often a client is looked for whose bytes are not read.
const END_CHECK: Duration = Duration::from_secs(1);
/// A request beyond this may take long to work on: see [`on_this_thread`].
const LARGE_REQUEST_BYTES: usize = 256 * 1024;

/// What a connection shares with the server: how to name it, stop it, and tell how busy it is.
#[derive(Debug)]
pub(super) struct ConnectionHandle {
    pub(super) info: Arc<ConnectionInfo>,
    pub(super) slot: Arc<RequestSlot>,
    /// Milliseconds after the server's start at which bytes last moved.
    pub(super) last_active_ms: AtomicU64,
}

/// What all connections of a server use.
pub(super) struct ConnectionShared {
    pub(super) service: Arc<dyn RequestService>,
    pub(super) counters: Arc<NetworkCounters>,
    pub(super) observer: Arc<Observer>,
    pub(super) max_request_bytes: usize,
    pub(super) max_idle: Duration,
    pub(super) started: Instant,
    pub(super) streams: Arc<Streams>,
    /// For what clients can have logged as often as they like.
    pub(super) seldom: Seldom,
}

/// What a size that is no size tells about the client: the four bytes are the beginning of something else.
fn guess(error: &FrameError) -> &'static str {
    match error {
        FrameError::TooLarge { size: 0x1603_0000..=0x1603_04ff, .. } => {
            "; it begins like TLS, which this listener does not have"
        }
        FrameError::TooLarge { size, .. } if matches!(*size, HTTP_GET | HTTP_POST) => {
            "; it begins like HTTP"
        }
        _ => "",
    }
}

/// `GET ` and `POST` read as sizes.
const HTTP_GET: usize = 0x4745_5420;
const HTTP_POST: usize = 0x504f_5354;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ending {
    #[error("the client closed it")]
    ByClient,
    #[error("the client closed it within a request")]
    WithinRequest,
    #[error("nothing moved for too long")]
    Idle,
    #[error("the server stops")]
    Stopping,
    #[error("its keys have encrypted as much as they should")]
    WornOut,
    #[error("request refused: {}{}", .0, guess(.0))]
    Refused(#[from] FrameError),
    #[error("version {version} of {api_key} is not served here")]
    NotServed { api_key: ApiKey, version: i16 },
    #[error("the handler of {api_key} closed it")]
    ByHandler { api_key: ApiKey },
    #[error("the answer to {api_key} cannot be written in version {version}: {error}")]
    Unwritable { api_key: ApiKey, version: i16, error: EncodeError },
    #[error("reading failed: {0}")]
    Read(io::Error),
    #[error(transparent)]
    Send(#[from] SendError),
}

/// One connection, driven by [`Connection::run`].
pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) inbound: Inbound,
    pub(super) handle: Arc<ConnectionHandle>,
    pub(super) shared: Arc<ConnectionShared>,
    pub(super) streak: Streak,
    last_active: Instant,
    idle: Pin<Box<Sleep>>,
    /// Held until the connection is gone.
    _place: Place,
}

/// What is needed to answer a request whose body has been handed on.
pub(super) struct Pending {
    api_key: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl Pending {
    /// The bytes of its answer.
    pub(super) fn encode(&self, body: &ResponseBody) -> Result<Vec<Part>, Ending> {
        let Pending { api_key, version, correlation_id } = *self;
        encode_response(correlation_id, api_key, version, body)
            .map_err(|error| Ending::Unwritable { api_key, version, error })
    }
}

/// A request that the service has, or had.
pub(super) struct Call {
    pub(super) pending: Pending,
    pub(super) laps: Laps,
    observed: Option<Observed>,
}

impl Connection {
    pub(super) fn new(
        stream: Stream,
        handle: Arc<ConnectionHandle>,
        shared: Arc<ConnectionShared>,
        place: Place,
    ) -> Connection {
        let last_active = Instant::now();
        Connection {
            stream,
            inbound: Inbound::new(shared.max_request_bytes),
            idle: Box::pin(tokio::time::sleep(shared.max_idle)),
            handle,
            streak: Streak::new(&shared.streams),
            shared,
            last_active,
            _place: place,
        }
    }

    /// Serves the connection to its end.
    pub(super) async fn run(mut self) {
        let ending = loop {
            if let Err(ending) = self.serve_next().await {
                break ending;
            }
        };
        self.handle.slot.cancel();
        if !matches!(ending, Ending::Read(_) | Ending::Send(_)) {
            self.stream.say_goodbye().await;
        }
        self.finish(&ending);
    }

    fn finish(&self, ending: &Ending) {
        let (info, counters) = (&self.handle.info, &self.shared.counters);
        match ending {
            Ending::Refused(_) | Ending::NotServed { .. } => {
                counters.requests_refused.add(1);
                let (peer, listener) = (info.peer, &info.listener);
                if let Some(Told { untold }) = self.shared.seldom.tell(StdInstant::now()) {
                    tracing::info!(%peer, %listener, untold, "closing a connection: {ending}");
                } else {
                    tracing::debug!(%peer, %listener, "closing a connection: {ending}");
                }
            }
            Ending::Send(SendError::Disk { region, error }) => {
                counters.disk_errors.add(1);
                tracing::error!(peer = %info.peer, "closing a connection: {ending}");
                self.shared.service.on_disk_error(region, error);
            }
            Ending::Unwritable { .. } => {
                if let Some(Told { untold }) = self.shared.seldom.tell(StdInstant::now()) {
                    tracing::error!(peer = %info.peer, untold, "closing a connection: {ending}");
                }
            }
            Ending::Idle => {
                counters.connections_expired.add(1);
                tracing::debug!(peer = %info.peer, "closing a connection: {ending}");
            }
            _ => tracing::debug!(peer = %info.peer, "closing a connection: {ending}"),
        }
        self.drain();
    }

    /// Takes what the client already sent out of the socket, so that closing is no reset.
    fn drain(&self) {
        let mut scratch = [0; 4096];
        let mut left = DRAIN_BYTES;
        while let Ok(read @ 1..) = self.stream.socket().try_read(&mut scratch) {
            left = left.saturating_sub(read);
            if left == 0 {
                return;
            }
        }
    }

    /// The next frame, from the buffer or the socket. An empty one has no header and is refused like any
    /// other that cannot be read (rule P03).
    async fn next_frame(&mut self) -> Result<Bytes, Ending> {
        loop {
            if self.handle.slot.is_stopping() {
                return Err(Ending::Stopping);
            }
            match self.inbound.take_frame()? {
                Some(frame) => return Ok(frame),
                None if self.stream.is_worn_out() => return Err(Ending::WornOut),
                None if !self.inbound.has_ended() => self.read_more().await?,
                None if self.inbound.is_empty() => return Err(Ending::ByClient),
                None => return Err(Ending::WithinRequest),
            }
        }
    }

    /// Reads once, unless nothing comes for too long or the server stops.
    async fn read_more(&mut self) -> Result<(), Ending> {
        loop {
            tokio::select! {
                biased;
                read = self.inbound.read(&mut self.stream) => {
                    let read = read.map_err(Ending::Read)?;
                    self.note_received(read);
                    return Ok(());
                }
                () = self.handle.slot.stop_requested() => return Err(Ending::Stopping),
                () = self.idle.as_mut() => {
                    // The timer is not moved at every read; it looks here how long ago the last one was.
                    let expires = self.last_active + self.shared.max_idle;
                    if expires <= Instant::now() {
                        return Err(Ending::Idle);
                    }
                    self.idle.as_mut().reset(expires);
                }
            }
        }
    }

    pub(super) fn note_received(&mut self, bytes: usize) {
        self.shared.counters.bytes_received.add(bytes as u64);
        self.note_active();
    }

    fn note_active(&mut self) {
        self.last_active = Instant::now();
        let since_start = self.last_active.duration_since(self.shared.started).as_millis() as u64;
        self.handle.last_active_ms.store(since_start, Ordering::Relaxed);
    }

    /// Answers the next request, and those after it that have a thread to themselves.
    async fn serve_next(&mut self) -> Result<(), Ending> {
        let frame = self.next_frame().await?;
        let (call, outcome) = self.call(frame)?;
        self.complete(call, outcome).await?;
        if let Stream::Plain(_) = &self.stream
            && let Some(thread) = self.streak.thread()
        {
            self.shared.counters.threads_lent.add(1);
            let left = tokio::task::block_in_place(|| self.serve_on_this_thread())?;
            drop(thread);
            if let Some((call, outcome)) = left {
                self.complete(call, outcome).await?;
            }
        }
        Ok(())
    }

    /// Hands a request to the service; gives its outcome if that is there already.
    pub(super) fn call(&mut self, frame: Bytes) -> Result<(Call, Option<Outcome>), Ending> {
        let size_bytes = frame.len();
        let mut laps = Laps::start(self.shared.observer.is_on());
        let start = RequestStart::read(frame)?;
        let pending = Pending {
            api_key: start.api_key,
            version: start.response_version(),
            correlation_id: start.header.correlation_id,
        };
        self.shared.counters.requests.add(1);
        if start.is_unknown_api_versions() {
            let outcome = Outcome::Answer(unknown_api_versions());
            return Ok((Call { pending, laps, observed: None }, Some(outcome)));
        }
        let (api_key, api_version) = (start.api_key, start.api_version);
        let info = &self.handle.info;
        if !self.shared.service.serves(&info.listener, api_key, api_version) {
            return Err(Ending::NotServed { api_key, version: api_version });
        }
        let client_id = start.header.client_id.clone();
        let body = on_this_thread(size_bytes, || start.read_body())?;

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
        let observed = laps.are_on().then(|| self.shared.observer.begin(&context, &body));
        laps.times.queue = laps.lap();
        on_this_thread(size_bytes, || self.shared.service.call(context, body, reply));
        laps.times.local = laps.lap();
        Ok((Call { pending, laps, observed }, self.handle.slot.try_take()))
    }

    /// Waits for the outcome if it is not there yet, and answers.
    async fn complete(&mut self, mut call: Call, outcome: Option<Outcome>) -> Result<(), Ending> {
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => {
                self.streak.end();
                let (outcome, given) = self.wait_for_outcome().await?;
                call.laps.times.remote = call.laps.lap_until(given);
                call.laps.times.response_queue = call.laps.lap();
                outcome
            }
        };
        let (response, held_until) = match &outcome {
            Outcome::Answer(body) => (Some(body), None),
            Outcome::HeldBack(held) => (held.0.as_ref(), Some(held.1)),
            Outcome::NoResponse => (None, None),
            Outcome::Close => {
                let api_key = call.pending.api_key;
                self.end(call, None, &Sent::default());
                return Err(Ending::ByHandler { api_key });
            }
        };
        let mut sent = Sent::default();
        let mut result = Ok(());
        if let Some(body) = response {
            result = match call.pending.encode(body) {
                Ok(parts) => {
                    let patience = self.shared.max_idle;
                    self.stream.send(parts, patience, &mut sent).await.map_err(Ending::Send)
                }
                Err(unwritable) => Err(unwritable),
            };
            call.laps.times.send = call.laps.lap();
        }
        self.end(call, response, &sent);
        result?;
        match held_until {
            Some(until) => self.stay_muted(until).await,
            None => Ok(()),
        }
    }

    /// Notes what became of a request.
    pub(super) fn end(&mut self, call: Call, response: Option<&ResponseBody>, sent: &Sent) {
        if response.is_some() {
            self.shared.counters.bytes_sent_by_write.add(sent.bytes - sent.by_sendfile);
            self.shared.counters.bytes_sent_by_sendfile.add(sent.by_sendfile);
            self.streak.note(sent.by_sendfile);
            self.note_active();
        }
        if let Some(observed) = call.observed {
            let ended = Ended { times: call.laps.times, response, response_bytes: sent.bytes };
            self.shared.observer.end(observed, &ended);
        }
    }

    /// Reads nothing until then: the client was told to send nothing, and is not heard if it does (KIP-219).
    /// Its leaving is noticed all the same once there is nothing of it to be read; a connection that is held
    /// for longer than it may be idle ends as an idle one.
    async fn stay_muted(&mut self, until: Instant) -> Result<(), Ending> {
        let expires = self.last_active + self.shared.max_idle;
        loop {
            let now = Instant::now();
            if now >= until {
                return Ok(());
            }
            if now >= expires {
                return Err(Ending::Idle);
            }
            if self.inbound.is_empty() && self.stream.has_left() {
                return Err(Ending::ByClient);
            }
            let next = until.min(expires).min(now + END_CHECK);
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = self.handle.slot.stop_requested() => return Err(Ending::Stopping),
            }
        }
    }

    /// Waits for the outcome, with the time it was given, and watches the client meanwhile.
    async fn wait_for_outcome(&mut self) -> Result<(Outcome, Option<StdInstant>), Ending> {
        let slot = Arc::clone(&self.handle.slot);
        let mut has_ended = self.inbound.has_ended();
        loop {
            let watched = tokio::select! {
                biased;
                outcome = slot.outcome() => return Ok(outcome),
                watched = read_ahead(&mut self.inbound, &mut self.stream), if !has_ended => watched,
            };
            if let ControlFlow::Continue(read) = watched {
                self.note_received(read);
                continue;
            }
            // The client is gone, or sends no more: whoever works for it may stop. Broken connections take
            // no answer at all; after an orderly end the client may still be reading.
            slot.cancel();
            has_ended = true;
            if let ControlFlow::Break(Some(error)) = watched {
                return Err(Ending::Read(error));
            }
        }
    }
}

/// Does the work of a request of that size. A large one may keep its thread for seconds, and as many of
/// them as there are threads would keep all other connections, the heartbeats and the replication
/// waiting; so the runtime is told to put another thread in this one's place meanwhile.
fn on_this_thread<T>(size_bytes: usize, work: impl FnOnce() -> T) -> T {
    // Only runtimes of several threads have others to give the work of this one to.
    let has_others =
        || Handle::current().runtime_flavor() == tokio::runtime::RuntimeFlavor::MultiThread;
    if size_bytes > LARGE_REQUEST_BYTES && has_others() {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Reads while a request is in flight: how much came, or an end with its error if it was not orderly.
/// Where no more may be read, an end is looked for.
async fn read_ahead(
    inbound: &mut Inbound,
    stream: &mut Stream,
) -> ControlFlow<Option<io::Error>, usize> {
    if !inbound.may_read_ahead() {
        return ControlFlow::Break(end_unread(stream.socket()).await.err());
    }
    match inbound.read(stream).await {
        Ok(0) => ControlFlow::Break(None),
        Ok(read) => ControlFlow::Continue(read),
        Err(error) => ControlFlow::Break(Some(error)),
    }
}

/// Waits until the client has closed its side, with bytes before that which nobody reads.
async fn end_unread(socket: &TcpStream) -> io::Result<()> {
    while !socket.ready(Interest::READABLE).await?.is_read_closed() {
        tokio::time::sleep(END_CHECK).await;
    }
    Ok(())
}

/// The answer to an ApiVersions request of a version that does not exist: the versions of ApiVersions
/// itself, so that the client can ask again (rule P01, KIP-511).
fn unknown_api_versions() -> ResponseBody {
    let versions = ApiKey::ApiVersions.served_versions();
    ResponseBody::ApiVersions(ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![ApiVersion {
            api_key: ApiKey::ApiVersions.to_i16(),
            min_version: *versions.start(),
            max_version: *versions.end(),
            ..Default::default()
        }],
        ..Default::default()
    })
}
