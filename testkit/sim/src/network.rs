//! The simulated network: random latency, message loss, partitions, added delay and holds. Raft
//! messages are ordered per link; other RPCs can overtake each other.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use broker::core::host::ClientIdentity;
use bytes::Bytes;
use controller::node::{CallOutcome, MetadataRead};
use controller::quorum::is_granted_vote;
use protocol::{ApiKey, NodeId, Offset, RequestBody, ResponseBody};
use replication::time::Instant;
use testkit_model::action::Plane;

use super::random::SimRandom;

/// A network endpoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Address {
    /// A cluster node.
    Node(NodeId),
    /// A simulated client, or the sender of individual requests.
    Client(u32),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Node(id) => write!(f, "n{id}"),
            Address::Client(id) => write!(f, "c{id}"),
        }
    }
}

/// A message type, as matched by network faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MessageKind {
    /// A Raft message between controllers.
    Raft,
    /// Matches the Raft messages that grant a vote (Q01). The messages themselves have
    /// [`MessageKind::Raft`].
    Vote,
    /// A request to a controller.
    Call(ApiKey),
    /// A controller's response.
    CallResponse(ApiKey),
    /// A broker's request for committed metadata.
    MetadataRead,
    /// The response to a metadata read.
    MetadataResponse,
    /// A request to a broker.
    Request(ApiKey),
    /// A broker's response.
    Response(ApiKey),
    /// A connection close.
    Close,
}

impl MessageKind {
    fn is_control(self) -> bool {
        matches!(
            self,
            MessageKind::Raft
                | MessageKind::Vote
                | MessageKind::Call(_)
                | MessageKind::CallResponse(_)
                | MessageKind::MetadataRead
                | MessageKind::MetadataResponse
        )
    }

    /// `None` stands for both planes.
    fn is_on(self, plane: Option<Plane>) -> bool {
        plane.is_none_or(|plane| self.is_control() == (plane == Plane::Control))
    }
}

impl fmt::Display for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MessageKind::Raft => f.write_str("raft messages"),
            MessageKind::Vote => f.write_str("votes"),
            MessageKind::Call(api) => write!(f, "{api:?} requests to the controller"),
            MessageKind::CallResponse(api) => write!(f, "{api:?} responses from the controller"),
            MessageKind::MetadataRead => f.write_str("metadata reads"),
            MessageKind::MetadataResponse => f.write_str("metadata responses"),
            MessageKind::Request(api) => write!(f, "{api:?} requests"),
            MessageKind::Response(api) => write!(f, "{api:?} responses"),
            MessageKind::Close => f.write_str("connection closes"),
        }
    }
}

/// A request that expects one response.
#[derive(Clone, Debug)]
pub enum RpcRequest {
    /// A Kafka request to a broker.
    Kafka {
        /// The API version.
        version: i16,
        /// The request body.
        body: RequestBody,
    },
    /// A request to a controller.
    Call {
        /// The originating client, if the request is forwarded.
        client: Option<ClientIdentity>,
        /// The API version.
        version: i16,
        /// The request body.
        body: RequestBody,
    },
    /// A read of committed metadata.
    Read {
        /// The first offset to return.
        from: Offset,
    },
}

impl RpcRequest {
    /// The message type that faults match on.
    pub(crate) fn request_kind(&self) -> MessageKind {
        match self {
            RpcRequest::Kafka { body, .. } => MessageKind::Request(body.api_key()),
            RpcRequest::Call { body, .. } => MessageKind::Call(body.api_key()),
            RpcRequest::Read { .. } => MessageKind::MetadataRead,
        }
    }

    /// The message type of this request's response.
    pub(crate) fn response_kind(&self) -> MessageKind {
        match self {
            RpcRequest::Kafka { body, .. } => MessageKind::Response(body.api_key()),
            RpcRequest::Call { body, .. } => MessageKind::CallResponse(body.api_key()),
            RpcRequest::Read { .. } => MessageKind::MetadataResponse,
        }
    }
}

/// The result of an RPC.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum RpcOutcome {
    /// A broker's response.
    Kafka(ResponseBody),
    /// The broker sends no response (acks=0).
    Silent,
    /// The connection was closed or refused, or the request timed out.
    Broken,
    /// A controller's response.
    Call(CallOutcome),
    /// Committed metadata and the controller's high watermark.
    Read {
        /// The batches or snapshot to apply.
        read: MetadataRead,
        /// The controller's last committed offset.
        high_watermark: Offset,
    },
}

/// The content of a message.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum MessageBody {
    /// A Raft message between controllers.
    Raft(Bytes),
    /// A request and its RPC id.
    Request(u64, RpcRequest),
    /// The response to the RPC with this id.
    Response(u64, RpcOutcome),
    /// The caller abandoned the RPC with this id.
    Close(u64),
}

/// A message in transit.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SimMessage {
    /// The sender.
    pub from: Address,
    /// The receiver.
    pub to: Address,
    /// The message type that faults match on.
    pub kind: MessageKind,
    /// The content.
    pub payload: MessageBody,
}

/// Selects messages by class, sender and receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pattern {
    pub(crate) class: MessageClass,
    /// The sender; `None` matches any.
    pub(crate) from: Option<NodeId>,
    /// The receiver; `None` matches any.
    pub(crate) to: Option<NodeId>,
}

/// A class of messages, regardless of endpoints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MessageClass {
    /// Messages of one type.
    Of(MessageKind),
    /// All messages on a plane, or on both.
    On(Option<Plane>),
}

impl MessageClass {
    fn is_control(self) -> bool {
        match self {
            MessageClass::Of(kind) => kind.is_control(),
            MessageClass::On(plane) => plane != Some(Plane::Data),
        }
    }
}

impl Pattern {
    fn matches(&self, envelope: &SimMessage) -> bool {
        let is = |wanted: Option<NodeId>, address: Address| {
            wanted.is_none_or(|id| address == Address::Node(id))
        };
        let is_class = match self.class {
            MessageClass::Of(MessageKind::Vote) => {
                matches!(&envelope.payload, MessageBody::Raft(bytes) if is_granted_vote(bytes))
            }
            MessageClass::Of(kind) => kind == envelope.kind,
            MessageClass::On(plane) => envelope.kind.is_on(plane),
        };
        is_class && is(self.from, envelope.from) && is(self.to, envelope.to)
    }
}

/// A one-way network partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BlockedLink {
    from: NodeId,
    to: NodeId,
    plane: Option<Plane>,
}

/// Identifies a hold, delay or watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HoldId(u32);

#[derive(Debug)]
struct Hold {
    pattern: Pattern,
    /// Maximum number of messages to hold. Later ones pass through.
    limit: usize,
    messages: VecDeque<SimMessage>,
}

/// Adds a latency of `by`, or a random one up to it, to matching messages.
#[derive(Debug)]
struct Delay {
    pattern: Pattern,
    by: Duration,
    is_random: bool,
}

/// Records whether a matching message has been sent.
#[derive(Debug)]
struct Watch {
    pattern: Pattern,
    seen: bool,
}

/// Network latency and loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NetworkConfig {
    /// Minimum one-way latency.
    pub latency_min: Duration,
    /// Maximum one-way latency.
    pub latency_max: Duration,
    /// Loss rate between nodes, per thousand messages.
    pub loss_per_mille: u64,
}

/// The outcome of sending a message.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// The message arrives at this time.
    Arrives(Instant, Box<SimMessage>),
    /// The message is dropped.
    Lost,
    /// The message is held until released.
    Held,
}

/// The simulated network and its active faults.
#[derive(Debug)]
pub struct Network {
    config: NetworkConfig,
    random: SimRandom,
    blocked: Vec<BlockedLink>,
    holds: BTreeMap<HoldId, Hold>,
    slow: BTreeMap<HoldId, Delay>,
    watches: BTreeMap<HoldId, Watch>,
    next_hold: u32,
    /// Arrival time of the last Raft message on each link, which later ones must not overtake.
    last: BTreeMap<(Address, Address), Instant>,
}

impl Network {
    /// Creates a network with no injected faults.
    pub fn new(config: NetworkConfig, random: SimRandom) -> Self {
        Self {
            config,
            random,
            blocked: Vec::new(),
            holds: BTreeMap::new(),
            slow: BTreeMap::new(),
            watches: BTreeMap::new(),
            next_hold: 0,
            last: BTreeMap::new(),
        }
    }

    /// Decides whether and when a message sent at `now` arrives.
    pub(crate) fn route(&mut self, now: Instant, envelope: Box<SimMessage>) -> Delivery {
        for watch in self.watches.values_mut() {
            watch.seen |= watch.pattern.matches(&envelope);
        }
        let held = self.holds.values_mut().find(|hold| hold.takes(&envelope));
        if let Some(hold) = held {
            hold.messages.push_back(*envelope);
            return Delivery::Held;
        }
        self.pass(now, envelope)
    }

    /// Like [`Network::route`], but no hold applies.
    pub(super) fn pass(&mut self, now: Instant, envelope: Box<SimMessage>) -> Delivery {
        let is_local = envelope.from == envelope.to;
        if !is_local && self.blocks(&envelope) {
            return Delivery::Lost;
        }
        let between_nodes =
            matches!((envelope.from, envelope.to), (Address::Node(_), Address::Node(_)));
        if between_nodes
            && !is_local
            && self.config.loss_per_mille > 0
            && self.random.below(1000) < self.config.loss_per_mille
        {
            return Delivery::Lost;
        }
        let (min, max) = if is_local {
            (1, 20)
        } else {
            (self.config.latency_min.as_micros() as u64, self.config.latency_max.as_micros() as u64)
        };
        let mut latency = Duration::from_micros(self.random.between(min, max.max(min + 1)));
        if between_nodes && !is_local {
            for slow in self.slow.values().filter(|slow| slow.pattern.matches(&envelope)) {
                latency += match slow.is_random {
                    true => Duration::from_micros(self.random.below(slow.by.as_micros() as u64)),
                    false => slow.by,
                };
            }
        }
        let mut at = now + latency;
        // Each RPC has its own connection. Only Raft messages share an ordered stream.
        if envelope.kind == MessageKind::Raft {
            let last = self.last.entry((envelope.from, envelope.to)).or_insert(Instant::ZERO);
            at = at.max(*last + Duration::from_micros(1));
            *last = at;
        }
        Delivery::Arrives(at, envelope)
    }

    /// Whether a network partition currently blocks this message.
    pub(crate) fn blocks(&self, envelope: &SimMessage) -> bool {
        let (Address::Node(from), Address::Node(to)) = (envelope.from, envelope.to) else {
            return false;
        };
        let blocks = |link: &BlockedLink| {
            (link.from, link.to) == (from, to) && envelope.kind.is_on(link.plane)
        };
        self.blocked.iter().any(blocks)
    }

    /// Drops the messages of one plane, or of both, from `from` to `to`.
    pub fn block_one_way(&mut self, from: NodeId, to: NodeId, plane: impl Into<Option<Plane>>) {
        let link = BlockedLink { from, to, plane: plane.into() };
        if !self.blocked.contains(&link) {
            self.blocked.push(link);
        }
    }

    /// Unblocks all planes from `from` to `to`.
    pub fn heal_one_way(&mut self, from: NodeId, to: NodeId) {
        self.blocked.retain(|link| (link.from, link.to) != (from, to));
    }

    /// Unblocks one plane from `from` to `to`.
    pub fn unblock(&mut self, from: NodeId, to: NodeId, plane: impl Into<Option<Plane>>) {
        let unblocked = BlockedLink { from, to, plane: plane.into() };
        self.blocked.retain(|link| *link != unblocked);
    }

    /// Clears all partitions, message loss and delays. Holds remain.
    pub fn heal(&mut self) {
        self.blocked.clear();
        self.slow.clear();
        self.config.loss_per_mille = 0;
    }

    /// Whether no partition, hold, delay or message loss is active.
    pub fn is_fault_free(&self) -> bool {
        self.blocked.is_empty()
            && self.holds.is_empty()
            && self.slow.is_empty()
            && self.config.loss_per_mille == 0
    }

    /// Whether no network fault affects the control plane.
    pub fn is_control_plane_fault_free(&self) -> bool {
        let patterns = self.holds.values().map(|hold| &hold.pattern);
        let patterns = patterns.chain(self.slow.values().map(|slow| &slow.pattern));
        self.blocked.iter().all(|link| link.plane == Some(Plane::Data))
            && self.config.loss_per_mille == 0
            && patterns.into_iter().all(|pattern| !pattern.class.is_control())
    }

    /// Sets the loss rate between nodes, per thousand messages.
    pub fn set_loss(&mut self, per_mille: u64) {
        self.config.loss_per_mille = per_mille;
    }

    /// Holds all messages of one type. `None` matches any endpoint.
    pub fn hold(
        &mut self,
        kind: impl Into<MessageKind>,
        from: Option<NodeId>,
        to: Option<NodeId>,
    ) -> HoldId {
        self.hold_matching(Pattern { class: MessageClass::Of(kind.into()), from, to }, usize::MAX)
    }

    /// Holds the next `limit` matching messages.
    pub(crate) fn hold_matching(&mut self, pattern: Pattern, limit: usize) -> HoldId {
        let id = self.next_id();
        self.holds.insert(id, Hold { pattern, limit, messages: VecDeque::new() });
        id
    }

    /// Delays each matching message between nodes by a random time up to `by`. This can reorder
    /// different RPCs on the same link.
    pub(crate) fn add_jitter(&mut self, pattern: Pattern, by: Duration) -> HoldId {
        let id = self.next_id();
        self.slow.insert(id, Delay { pattern, by, is_random: true });
        id
    }

    /// Delays each matching message between nodes by exactly `by`.
    pub(super) fn add_latency(&mut self, pattern: Pattern, by: Duration) -> HoldId {
        let id = self.next_id();
        self.slow.insert(id, Delay { pattern, by, is_random: false });
        id
    }

    /// Removes a delay.
    pub fn speed_up(&mut self, id: HoldId) {
        self.slow.remove(&id);
    }

    /// Starts watching for a matching message to be sent, whether or not it arrives.
    pub(crate) fn watch_for(&mut self, pattern: Pattern) -> HoldId {
        let id = self.next_id();
        self.watches.insert(id, Watch { pattern, seen: false });
        id
    }

    /// Whether a watch has matched a message.
    pub fn has_seen(&self, id: HoldId) -> bool {
        self.watches.get(&id).is_some_and(|watch| watch.seen)
    }

    /// Removes a watch.
    pub fn unwatch(&mut self, id: HoldId) {
        self.watches.remove(&id);
    }

    fn next_id(&mut self) -> HoldId {
        self.next_hold += 1;
        HoldId(self.next_hold - 1)
    }

    /// Number of messages in a hold.
    pub fn held(&self, id: HoldId) -> usize {
        self.holds.get(&id).map_or(0, |hold| hold.messages.len())
    }

    /// Removes a hold and sends its messages in order, returning the outcome of each.
    pub(crate) fn release_held(&mut self, now: Instant, id: HoldId) -> Vec<Delivery> {
        let Some(hold) = self.holds.remove(&id) else {
            return Vec::new();
        };
        hold.messages.into_iter().map(|envelope| self.pass(now, envelope.into())).collect()
    }

    /// Removes the last held message that matches, and keeps its hold.
    pub(super) fn take_newest(
        &mut self,
        pattern: Pattern,
        is_suitable: impl Fn(&SimMessage) -> bool,
    ) -> Option<SimMessage> {
        self.holds.values_mut().find_map(|Hold { messages, .. }| {
            messages.remove(messages.iter().rposition(|it| pattern.matches(it) && is_suitable(it))?)
        })
    }

    /// Removes a hold and drops its messages.
    pub fn discard(&mut self, id: HoldId) {
        self.holds.remove(&id);
    }

    /// The active holds.
    pub fn holds(&self) -> Vec<HoldId> {
        self.holds.keys().copied().collect()
    }
}

impl Hold {
    fn takes(&self, envelope: &SimMessage) -> bool {
        self.messages.len() < self.limit && self.pattern.matches(envelope)
    }
}
