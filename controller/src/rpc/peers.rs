//! Outbound Raft streams: one task per peer, connected on demand.
//!
//! Messages are dropped when a queue is full or a peer is unreachable. Raft retransmits, and a
//! fresh message is more useful than a stale one.
//!
//! A peer's address comes from the configuration, the voters record or the peer itself. Any of
//! these may be stale, so a failed connection moves on to the next address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::handshake::Connector;
use crate::voters::VoterSet;
use bytes::Bytes;
use parking_lot::Mutex;
use protocol::types::NodeId;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::FRAME_PAYLOAD_BYTES;
use super::host::Input;
use super::proto::RaftFrame;
use super::proto::control_client::ControlClient;
use super::tls;

/// Limit on tracked peers, above any realistic quorum size. Further unknown senders get no replies.
const MAX_PEERS: usize = 100;
/// Send queue capacity per peer, in messages.
const QUEUE: usize = 256;
/// Addresses kept per peer. The oldest is evicted first.
const MAX_ADDRESSES: usize = 8;
/// Frames buffered per stream before the peer's flow control applies backpressure.
const FRAMES_IN_FLIGHT: usize = 8;
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The backoff does not grow for this long after startup, because a new cluster forms only once its
/// last voter has been reached.
const STARTUP: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// HTTP/2 keep-alive interval and timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Settings shared by all peer streams.
pub(super) struct PeerContext {
    pub(super) tasks: crate::tasks::TaskGroup,
    pub(super) cluster_id: String,
    pub(super) rules: replication::Rules,
    pub(super) me: NodeId,
    /// The address advertised to peers. Empty in a static quorum.
    pub(super) address: String,
    pub(super) tls: Option<Connector>,
    pub(super) feedback: SyncSender<Input>,
}

/// Candidate addresses of one peer.
#[derive(Debug, Default)]
struct Addresses {
    known: Vec<String>,
    /// Index of the address to try next.
    current: usize,
}

impl Addresses {
    /// Makes an address from the configuration or the log the current one.
    fn prefer(&mut self, address: &str) {
        self.add(address);
        self.current = self.known.iter().position(|known| known == address).unwrap_or(0);
    }

    /// Adds a fallback address. Never evicts the current one.
    fn add(&mut self, address: &str) {
        if self.known.iter().any(|known| known == address) {
            return;
        }
        if self.known.len() == MAX_ADDRESSES {
            let oldest = usize::from(self.current == 0);
            self.known.remove(oldest);
            self.current -= usize::from(oldest < self.current);
        }
        self.known.push(address.to_owned());
    }

    fn current(&self) -> String {
        self.known[self.current].clone()
    }

    fn try_next(&mut self) {
        self.current = (self.current + 1) % self.known.len();
    }
}

/// A handle to one peer's send task.
struct PeerHandle {
    /// The latest address from the configuration or the log.
    preferred_address: String,
    addresses: Arc<Mutex<Addresses>>,
    queue: mpsc::Sender<Bytes>,
    is_up: Arc<Notify>,
}

/// Send queues to all peers. Dropping this ends their tasks.
pub(super) struct Peers {
    peer_context: PeerContext,
    handles: BTreeMap<NodeId, PeerHandle>,
}

impl Peers {
    pub(super) fn connect(peer_context: PeerContext, addresses: &BTreeMap<NodeId, String>) -> Self {
        let mut peers = Self { peer_context, handles: BTreeMap::new() };
        for (id, address) in addresses {
            peers.set_address(*id, address);
        }
        peers
    }

    /// Updates addresses from the voter set. Removed members are kept so that they can be notified
    /// of their removal.
    pub(super) fn update_voters(&mut self, voters: &VoterSet) {
        for member in voters.members() {
            if let Some(endpoint) = member.endpoints.first() {
                self.set_address(member.node_id, &endpoint.address());
            }
        }
    }

    /// Records a peer's advertised address. It is the only one for an unknown peer, and a fallback
    /// in case a known peer has moved.
    pub(super) fn add_advertised_address(&mut self, id: NodeId, address: &str) {
        if address.is_empty() {
            return;
        }
        match self.handles.get(&id) {
            Some(peer_handle) => peer_handle.addresses.lock().add(address),
            None if self.handles.len() < MAX_PEERS => self.set_address(id, address),
            None => {}
        }
    }

    /// Reconnects to a peer without delay, because it has just connected to this node.
    pub(super) fn end_backoff(&self, id: NodeId) {
        if let Some(peer_handle) = self.handles.get(&id) {
            peer_handle.is_up.notify_waiters();
        }
    }

    fn set_address(&mut self, id: NodeId, address: &str) {
        let known = self.handles.get(&id);
        if known.is_some_and(|peer_handle| peer_handle.preferred_address == address)
            || id == self.peer_context.me
        {
            return;
        }
        let addresses = known.map(|peer_handle| peer_handle.addresses.clone()).unwrap_or_default();
        addresses.lock().prefer(address);
        let (queue, messages) = mpsc::channel(QUEUE);
        let is_up = Arc::new(Notify::new());
        let peer = Peer {
            is_up: is_up.clone(),
            id,
            me: self.peer_context.me,
            cluster_id: self.peer_context.cluster_id.clone(),
            rules: self.peer_context.rules,
            own_address: self.peer_context.address.clone(),
            addresses: addresses.clone(),
            tls: self.peer_context.tls.clone(),
            messages,
            feedback: self.peer_context.feedback.clone(),
        };
        self.peer_context.tasks.spawn("a Raft connection", peer.run());
        self.handles.insert(
            id,
            PeerHandle { preferred_address: address.to_owned(), addresses, queue, is_up },
        );
    }

    pub(super) fn send(&self, to: NodeId, message: Bytes) {
        if let Some(peer_handle) = self.handles.get(&to)
            && peer_handle.queue.try_send(message).is_err()
        {
            tracing::debug!(%to, "dropped a Raft message: the send queue is full");
        }
    }
}

struct Peer {
    id: NodeId,
    me: NodeId,
    cluster_id: String,
    rules: replication::Rules,
    own_address: String,
    addresses: Arc<Mutex<Addresses>>,
    tls: Option<Connector>,
    messages: mpsc::Receiver<Bytes>,
    is_up: Arc<Notify>,
    feedback: SyncSender<Input>,
}

impl Peer {
    async fn run(mut self) {
        let (mut backoff, started) = (INITIAL_BACKOFF, std::time::Instant::now());
        while let Some(first) = self.messages.recv().await {
            let address = self.addresses.lock().current();
            match connect(&address, self.tls.as_ref()).await {
                Ok(client) => {
                    backoff = INITIAL_BACKOFF;
                    let ended = self.stream(client, first).await;
                    tracing::debug!(peer = %self.id, reason = ended.message(), "quorum stream ended");
                    if ended.code() == Code::PermissionDenied
                        && !super::authorization::is_denial(&ended)
                    {
                        let _ =
                            self.feedback.try_send(Input::NotAVoter(ended.message().to_owned()));
                    }
                    if matches!(ended.code(), Code::FailedPrecondition | Code::PermissionDenied) {
                        tracing::error!(peer = %self.id, %address, reason = ended.message(), "peer controller rejected the Raft stream");
                        self.addresses.lock().try_next();
                        backoff = MAX_BACKOFF;
                    }
                }
                Err(error) => {
                    tracing::debug!(peer = %self.id, %address, %error, "peer unreachable");
                    self.addresses.lock().try_next();
                    if started.elapsed() > STARTUP {
                        backoff = (backoff * 2).min(MAX_BACKOFF);
                    }
                }
            }
            // Report once per attempt, without blocking on the controller thread.
            let _ = self.feedback.try_send(Input::Unreachable(self.id));
            if tokio::time::timeout(backoff, self.is_up.notified()).await.is_err() {
                while self.messages.try_recv().is_ok() {}
            }
        }
    }

    /// Splits `message` into frames.
    fn split(&self, mut message: Bytes) -> Vec<RaftFrame> {
        let mut frames = Vec::new();
        loop {
            let payload = message.split_to(message.len().min(FRAME_PAYLOAD_BYTES));
            let more = !message.is_empty();
            let (cluster_id, address) = (self.cluster_id.clone(), self.own_address.clone());
            frames.push(RaftFrame { cluster_id, from: self.me.get(), payload, more, address });
            if !more {
                return frames;
            }
        }
    }

    /// Sends `first` and subsequent messages until the stream fails, and returns the reason.
    async fn stream(&mut self, mut client: ControlClient<Channel>, first: Bytes) -> Status {
        let (frames, receiver) = mpsc::channel(FRAMES_IN_FLIGHT);
        let mut request = tonic::Request::new(ReceiverStream::new(receiver));
        if let Ok(rules) = self.rules.to_string().parse() {
            request.metadata_mut().insert(super::RULES_HEADER, rules);
        }
        let mut call = std::pin::pin!(client.raft(request));
        let mut next = Some(first);
        loop {
            let message = match next.take() {
                Some(message) => message,
                None => tokio::select! {
                    message = self.messages.recv() => match message {
                        Some(message) => message,
                        None => return Status::cancelled("controller is shutting down"),
                    },
                    ended = &mut call => return reason(ended),
                },
            };
            for frame in self.split(message) {
                tokio::select! {
                    sent = frames.send(frame) => if sent.is_err() {
                        return Status::unavailable("closed");
                    },
                    ended = &mut call => return reason(ended),
                }
            }
        }
    }
}

fn reason<T>(ended: Result<T, Status>) -> Status {
    ended.err().unwrap_or_else(|| Status::unavailable("closed by peer"))
}

/// Builds an endpoint for `host:port`, tuned for small, latency-sensitive messages.
pub(crate) fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE))
}

pub(super) async fn connect(
    address: &str,
    tls: Option<&Connector>,
) -> Result<ControlClient<Channel>, tonic::transport::Error> {
    Ok(ControlClient::new(tls::connect(endpoint(address)?, tls).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_address_is_kept_after_many_address_changes() {
        let mut addresses = Addresses::default();
        addresses.prefer("configured");
        addresses.prefer("logged");
        for at in 0..100 {
            addresses.add(&at.to_string());
            assert_eq!(addresses.current(), "logged", "the working address is retained");
        }
        assert_eq!(addresses.known.len(), MAX_ADDRESSES);
        let tried = (0..MAX_ADDRESSES).map(|_| {
            addresses.try_next();
            addresses.current()
        });
        assert!(tried.collect::<Vec<_>>().contains(&"99".to_owned()));
    }
}
