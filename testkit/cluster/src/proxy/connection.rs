//! Relays one connection through the proxy, with a reader, a queue and a writer per direction.
//!
//! A network partition models packet loss. Connections stay open, nothing is written, new
//! connections do not reach the target, and queued data is delivered after healing, as TCP
//! retransmission would do.
//!
//! TCP cannot lose data mid-stream, so dropping a Kafka frame closes the connection at both ends.
//! On HTTP/2, a dropped request gets no response, and a long-lived stream (Raft or metadata) that
//! loses a frame is reset at both ends. Dropped bytes are credited back to the sender's
//! flow-control window, which would otherwise run out.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::rpc::retry_while_stalled;
use testkit_model::MessageType;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::faults::{HeldVerdict, Verdict};
use super::http2::{self, Streams};
use super::kafka::{self, InFlight};
use super::queue::{FrameQueue, Item, Next};
use super::registry::FaultRegistry;
use super::tls::{LinkTls, Reader, Stream, Writer};
use crate::sessions::FollowerSession;
use crate::{NodeId, Plane};

/// Maximum size of one write on a bandwidth-limited link.
const MAX_CHUNK_BYTES: u64 = 16 << 10;

/// The direction of traffic on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Direction {
    /// From the dialer.
    Up,
    /// To the dialer.
    Down,
}

impl Direction {
    fn other(self) -> Direction {
        match self {
            Direction::Up => Direction::Down,
            Direction::Down => Direction::Up,
        }
    }
}

/// A frame's role on its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FrameRole {
    /// A complete Kafka message.
    Message,
    /// A part of an HTTP/2 message.
    Data,
    /// HTTP/2 headers or trailers that cannot be held, because HPACK state depends on their order.
    Headers,
    /// An HTTP/2 stream reset.
    Reset,
    /// A connection-level frame.
    Other,
}

/// A received and classified frame.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) role: FrameRole,
    pub(super) stream: u32,
    /// The message type, or `None` if hold and drop faults cannot match it.
    pub(super) name: Option<MessageType>,
    /// Whether this is the first frame of a message.
    pub(super) begins: bool,
    /// Bytes charged to the sender's flow-control window.
    pub(super) window: u32,
    pub(super) bytes: Bytes,
}

/// The two ends of a proxied connection, and the target's address.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    pub(super) plane: Plane,
    /// The node that connected, or `None` if the peer is not a node.
    pub(super) dialer: Option<NodeId>,
    pub(super) target: NodeId,
    pub(super) address: String,
    /// `None` for a link that is not encrypted.
    pub(super) tls: Option<LinkTls>,
    /// Whether the nodes are Apache Kafka's.
    pub(super) is_kafka: bool,
}

impl Endpoints {
    pub(super) fn has_kafka_protocol(&self) -> bool {
        self.plane == Plane::Data || self.is_kafka
    }
}

/// The state shared by a connection's readers and writers.
pub(super) struct Connection {
    registry: Arc<FaultRegistry>,
    endpoints: Endpoints,
    up: FrameQueue,
    down: FrameQueue,
    pub(super) in_flight: parking_lot::Mutex<InFlight>,
    pub(super) streams: parking_lot::Mutex<Streams>,
    broken: Notify,
}

/// Relays a connection until both directions have closed.
pub(super) async fn relay(
    registry: Arc<FaultRegistry>,
    endpoints: Endpoints,
    first: Option<Bytes>,
    client_reads: BufReader<Reader>,
    client_writes: Writer,
) {
    let connection = Connection {
        registry,
        endpoints,
        up: FrameQueue::default(),
        down: FrameQueue::default(),
        in_flight: parking_lot::Mutex::default(),
        streams: parking_lot::Mutex::default(),
        broken: Notify::new(),
    };
    let _counted = connection.registry.count(&connection.endpoints);
    let forward = async {
        let server = match connection.dial().await {
            Ok(server) => server,
            Err(error) => {
                let Endpoints { target, address, .. } = &connection.endpoints;
                tracing::debug!(target, address, %error, "proxy cannot connect to the target");
                return connection.broken.notify_one();
            }
        };
        let (server_reads, server_writes) = tokio::io::split(server);
        tokio::join!(
            connection.write_loop(Direction::Up, server_writes),
            connection.read_loop(Direction::Down, None, BufReader::new(server_reads)),
            connection.write_loop(Direction::Down, client_writes),
        );
    };
    let both_directions =
        async { tokio::join!(connection.read_loop(Direction::Up, first, client_reads), forward) };
    tokio::select! {
        _ = both_directions => {}
        () = connection.broken.notified() => {}
    }
    for direction in [Direction::Up, Direction::Down] {
        connection.uncount_held(&connection.queue(direction).empty());
    }
}

impl Connection {
    fn queue(&self, direction: Direction) -> &FrameQueue {
        match direction {
            Direction::Up => &self.up,
            Direction::Down => &self.down,
        }
    }

    /// The sender, receiver and plane of one direction.
    fn flow(&self, direction: Direction) -> (Option<NodeId>, Option<NodeId>, Plane) {
        let Endpoints { plane, dialer, target, .. } = self.endpoints;
        match direction {
            Direction::Up => (dialer, Some(target), plane),
            Direction::Down => (Some(target), dialer, plane),
        }
    }

    fn is_cut(&self, direction: Direction) -> bool {
        let (from, to, plane) = self.flow(direction);
        self.registry.with(|table| table.is_cut(from, to, plane))
    }

    fn held_verdict(&self, id: super::faults::FaultId) -> HeldVerdict {
        self.registry.with(|table| table.held_verdict(id))
    }

    /// Connects to the target once neither direction is partitioned.
    async fn dial(&self) -> io::Result<Stream> {
        let mut changes = self.registry.changes();
        loop {
            changes.borrow_and_update();
            if self.up.has_ended() {
                return Err(io::Error::other("the dialer disconnected"));
            }
            if !self.is_cut(Direction::Up) && !self.is_cut(Direction::Down) {
                break;
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = self.up.changed() => {}
            }
        }
        if let Some(tls) = &self.endpoints.tls {
            return tls.connect(self.endpoints.dialer, &self.endpoints.address).await;
        }
        let stream = retry_while_stalled(|| TcpStream::connect(&self.endpoints.address)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    async fn read_loop(
        &self,
        direction: Direction,
        first: Option<Bytes>,
        mut source: BufReader<Reader>,
    ) {
        let read = match self.endpoints.has_kafka_protocol() {
            true => kafka::read(self, direction, first, &mut source).await,
            false => match kafka::read_sasl_exchange(self, direction, &mut source).await {
                Ok(()) => http2::read(self, direction, &mut source).await,
                Err(error) => Err(error),
            },
        };
        if let Err(error) = read {
            tracing::debug!(?direction, endpoints = ?self.endpoints, %error, "proxy read failed");
            if error.kind() == io::ErrorKind::InvalidData {
                self.broken.notify_one();
            }
        }
        self.queue(direction).end();
    }

    /// Records the fetch session of a follower's request.
    pub(super) fn record_session(&self, session: FollowerSession) {
        self.registry.record_session(&self.endpoints, session);
    }

    /// Applies faults to a frame and queues it. Returns `false` if the writer has failed.
    pub(super) async fn offer(&self, direction: Direction, frame: Frame) -> bool {
        let queue = self.queue(direction);
        if !queue.wait_for_capacity().await {
            return false;
        }
        match frame.role {
            // The stream's held frames have no receiver any more.
            FrameRole::Reset => {
                for flow in [Direction::Up, Direction::Down] {
                    self.abandon(flow, &self.queue(flow).purge(frame.stream, false));
                }
            }
            FrameRole::Headers => self.abandon(direction, &queue.purge(frame.stream, false)),
            FrameRole::Message | FrameRole::Data | FrameRole::Other => {}
        }
        let (from, to, plane) = self.flow(direction);
        let verdict = frame.name.map_or(Verdict::Forward, |name| {
            self.registry.with(|table| table.on_message(from, to, plane, name, frame.begins))
        });
        let (latency, _) = self.registry.with(|table| table.slowdown(from, to, plane));
        let (held, counts) = match verdict {
            Verdict::Hold(id) => (Some(id), frame.begins),
            _ if matches!(frame.role, FrameRole::Message | FrameRole::Data) => {
                (queue.holds(frame.stream), false)
            }
            _ => (None, false),
        };
        let item = Item {
            stream: frame.stream,
            bytes: frame.bytes,
            due: Instant::now() + latency,
            held,
            counts,
            is_streaming: matches!(
                frame.name,
                Some(MessageType::Raft | MessageType::MetadataStream)
            ),
            window: frame.window,
        };
        match verdict {
            Verdict::Discard => self.discard(direction, &item),
            _ => queue.push(item),
        }
        true
    }

    /// Drops a frame, closing the connection or resetting the stream where the protocol requires
    /// it.
    fn discard(&self, direction: Direction, item: &Item) {
        self.uncount_held(std::slice::from_ref(item));
        if self.endpoints.has_kafka_protocol() {
            return self.broken.notify_one();
        }
        self.refund_window(direction, item.window);
        if item.is_streaming {
            for flow in [Direction::Up, Direction::Down] {
                self.abandon(flow, &self.queue(flow).purge(item.stream, true));
                self.insert(flow, http2::reset(item.stream));
            }
        }
    }

    /// Accounts for frames that were purged from a queue.
    fn abandon(&self, direction: Direction, items: &[Item]) {
        self.uncount_held(items);
        self.refund_window(direction, items.iter().map(|item| item.window).sum());
    }

    fn uncount_held(&self, items: &[Item]) {
        for id in items.iter().filter(|item| item.counts).filter_map(|item| item.held) {
            self.registry.with(|table| table.on_held_removed(id));
        }
    }

    fn refund_window(&self, direction: Direction, window: u32) {
        if window > 0 {
            self.insert(direction.other(), http2::window_update(window));
        }
    }

    fn insert(&self, direction: Direction, bytes: Bytes) {
        self.queue(direction).push(Item {
            stream: 0,
            bytes,
            due: Instant::now(),
            held: None,
            counts: false,
            is_streaming: false,
            window: 0,
        });
    }

    async fn write_loop(&self, direction: Direction, mut sink: Writer) {
        let queue = self.queue(direction);
        let mut changes = self.registry.changes();
        loop {
            changes.borrow_and_update();
            let next = match self.is_cut(direction) {
                true => Next::Wait,
                false => queue.next(Instant::now(), |id| self.held_verdict(id)),
            };
            match next {
                Next::Write(bytes) => {
                    if self.write(direction, &bytes, &mut sink).await.is_err() {
                        return queue.close_writer();
                    }
                }
                Next::Discard(item) => self.discard(direction, &item),
                Next::WaitUntil(due) => tokio::select! {
                    () = tokio::time::sleep_until(due) => {}
                    () = queue.changed() => {}
                    _ = changes.changed() => {}
                },
                Next::Wait => tokio::select! {
                    () = queue.changed() => {}
                    _ = changes.changed() => {}
                },
                Next::End => {
                    // Fails only if the peer has already disconnected.
                    let _ = sink.shutdown().await;
                    return;
                }
            }
        }
    }

    /// Writes a frame within the link's bandwidth limit.
    async fn write(
        &self,
        direction: Direction,
        mut bytes: &[u8],
        sink: &mut Writer,
    ) -> io::Result<()> {
        let (from, to, plane) = self.flow(direction);
        loop {
            let (_, rate) = self.registry.with(|table| table.slowdown(from, to, plane));
            let Some(rate) = rate.map(|rate| rate.max(1)) else {
                sink.write_all(bytes).await?;
                return sink.flush().await;
            };
            // About ten chunks per second, so that removing the fault takes effect quickly.
            let length = (rate / 10).clamp(1, MAX_CHUNK_BYTES).min(bytes.len() as u64) as usize;
            let (chunk, rest) = bytes.split_at(length);
            sink.write_all(chunk).await?;
            sink.flush().await?;
            tokio::time::sleep(Duration::from_secs_f64(length as f64 / rate as f64)).await;
            if rest.is_empty() {
                return Ok(());
            }
            bytes = rest;
        }
    }
}
