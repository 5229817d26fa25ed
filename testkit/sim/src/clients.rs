//! Simulated producers, consumers and group members.
//!
//! Each client is a state machine, and all but the share consumer have one request in flight. It
//! refreshes metadata and retries like a real client, and reports what it observes to the invariant
//! checker.

mod consumer;
mod kip848_member;
mod member;
mod producer;
mod recording;
mod requests;
mod share_consumer;
mod transactional_producer;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::MetadataResponse;
use protocol::{LeaderEpoch, NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition};
use replication::time::{Instant, Now};
use testkit_checker::invariants::{
    Checker, GroupEvent, ReadCheck, SendOutcome, SendRecord, TransactionEvent, TxnName,
};
use testkit_client::metadata_request;

pub use consumer::{ConsumerSettings, SimConsumer};
pub(crate) use kip848_member::HeartbeatRetry;
pub use kip848_member::{Kip848MemberSettings, SimKip848Member};
pub use member::{EmbeddedProtocol, MemberSettings, SimMember};
pub use producer::{ProducerConfig, SimProducer};
pub use share_consumer::ShareConsumerConfig;
use share_consumer::SimShareConsumer;
pub use transactional_producer::{SimTransactionalProducer, TransactionalProducerSettings};

use super::network::{Address, RpcOutcome, RpcRequest};
use super::world::{Purpose, Rpc, Simulation, WorldEvent};

/// Client id of the individual requests sent by scenarios and tests.
pub const RAW_CLIENT: u32 = 0;
/// Version of the Metadata requests that clients send.
pub(super) const METADATA_VERSION: i16 = 12;
/// Client request timeout, on top of any time the request allows the broker to wait.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// An output of a client state machine.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// Send a request and wait for its response.
    Send { to: NodeId, version: i16, body: RequestBody, timeout: Duration },
    /// Wake the client after this delay.
    Sleep(Duration),
    /// A send completed, successfully or not.
    Sent(SendRecord),
    /// A Fetch response was consumed.
    Read {
        consumer: (u32, u32),
        /// For `read_committed` consumers, this is the last stable offset.
        high_watermark: Offset,
        /// See [`ReadCheck::committed_within`].
        committed_within: Option<(Offset, Offset)>,
        batch_bases: Vec<Offset>,
        records: Vec<(Offset, Bytes)>,
    },
    /// ListOffsets returned this latest offset.
    Latest(LeaderEpoch, Offset),
    /// A position that the consumer reached by reading is no longer in the log.
    OutOfRange(Offset),
    /// A group membership or offset event.
    Group(GroupEvent),
    /// A transaction event.
    Transaction(TxnName, TransactionEvent),
    /// What a member has read from this node. A deposed coordinator can return stale offsets.
    GroupRead(Option<NodeId>, GroupEvent),
    /// The partitions a member currently owns. A successful response from the group's coordinator
    /// extends ownership until `sent_at + lease`.
    Holds { partitions: Vec<i32>, responder: Option<NodeId>, sent_at: Instant, lease: Duration },
}

/// A member's generation (or epoch) and partitions once it is stable, and the topic's partition
/// count.
pub(super) struct Ownership {
    assignment: Option<(i32, Vec<i32>)>,
    partitions: i32,
}

impl Ownership {
    /// Whether the members are in one generation and own every partition exactly once.
    fn covers_all_partitions(shares: &[Ownership]) -> bool {
        let assigned: Option<Vec<_>> =
            shares.iter().map(|share| share.assignment.as_ref()).collect();
        let Some(assigned) = assigned else {
            return false;
        };
        let own = assigned.iter().flat_map(|(_, partitions)| partitions);
        let mut partitions: Vec<i32> = own.copied().collect();
        partitions.sort_unstable();
        let all = shares.first().map_or(0, |share| share.partitions);
        assigned.windows(2).all(|pair| pair[0].0 == pair[1].0)
            && partitions == (0..all).collect::<Vec<_>>()
    }
}

/// A simulated client of any kind.
#[derive(Debug)]
pub(crate) enum Client {
    /// A non-transactional producer.
    Producer(SimProducer),
    /// A transactional producer.
    TransactionalProducer(SimTransactionalProducer),
    /// A consumer with a manually assigned partition.
    Consumer(SimConsumer),
    /// A group member using the classic protocol.
    Member(SimMember),
    /// A group member using the KIP-848 protocol.
    Kip848Member(SimKip848Member),
    /// A share group member.
    ShareConsumer(Box<SimShareConsumer>),
}

impl Client {
    /// The partition of a single-partition producer or consumer.
    fn partition(&self) -> Option<&TopicIdPartition> {
        match self {
            Client::Producer(producer) => Some(producer.partition()),
            Client::Consumer(consumer) => Some(consumer.partition()),
            _ => None,
        }
    }

    fn on_wake(&mut self, checker: &Checker, now: Now) -> Vec<Effect> {
        match self {
            Client::Producer(producer) => producer.on_wake(now),
            Client::TransactionalProducer(producer) => producer.on_wake(now),
            Client::Consumer(consumer) => consumer.on_wake(),
            Client::Member(member) => {
                let group = member.group().to_owned();
                member.on_wake(&|partition| checker.committed(&group, partition), now.monotonic)
            }
            Client::Kip848Member(member) => {
                let group = member.group().to_owned();
                member.on_wake(&|partition| checker.committed(&group, partition), now.monotonic)
            }
            Client::ShareConsumer(consumer) => consumer.on_wake(now.monotonic),
        }
    }

    /// A consumer group member's group id.
    fn group(&self) -> Option<&str> {
        match self {
            Client::Member(member) => Some(member.group()),
            Client::Kip848Member(member) => Some(member.group()),
            _ => None,
        }
    }

    /// The member's assignment, unless it has left the group.
    fn share(&self) -> Option<Ownership> {
        match self {
            Client::Member(member) if !member.has_left() => Some(member.share()),
            Client::Kip848Member(member) if !member.has_left() => Some(member.share()),
            _ => None,
        }
    }

    fn on_response(&mut self, rpc: Rpc, reply: Option<ResponseBody>, now: Now) -> Vec<Effect> {
        match self {
            Client::Producer(producer) => producer.on_response(reply, now),
            Client::TransactionalProducer(producer) => producer.on_response(reply, now),
            Client::Consumer(consumer) => consumer.on_response(reply),
            Client::Member(member) => member.on_response(reply),
            Client::Kip848Member(member) => member.on_response(reply, now.monotonic),
            Client::ShareConsumer(consumer) => {
                consumer.on_response((rpc.to, rpc.response_kind), reply, now.monotonic)
            }
        }
    }
}

/// A client's cached leader for one partition. Metadata with an older leader epoch comes from a
/// lagging broker and is ignored.
#[derive(Clone, Debug)]
pub(super) struct LeaderView {
    partition: TopicIdPartition,
    nodes: Vec<NodeId>,
    next: usize,
    leader: Option<NodeId>,
    pub(super) epoch: LeaderEpoch,
}

impl LeaderView {
    pub(super) fn new(partition: TopicIdPartition, nodes: &[NodeId], first: usize) -> Self {
        Self {
            partition,
            nodes: nodes.to_vec(),
            next: first,
            leader: None,
            epoch: LeaderEpoch::NONE,
        }
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    pub(super) fn forget(&mut self) {
        self.leader = None;
    }

    /// Requests metadata from the next broker in round-robin order.
    pub(super) fn request_metadata(&mut self) -> Effect {
        let to = self.nodes[self.next % self.nodes.len()];
        self.next += 1;
        let request = metadata_request(Some(&[&self.partition.topic_partition.topic]));
        Effect::Send {
            to,
            version: METADATA_VERSION,
            body: request.into(),
            timeout: REQUEST_TIMEOUT,
        }
    }

    /// Updates the cached leader. Returns false if the response has no leader or a stale epoch.
    pub(super) fn learn(&mut self, response: &MetadataResponse) -> bool {
        let index = self.partition.topic_partition.partition;
        let found = response
            .topics
            .iter()
            .filter(|topic| topic.topic_id == self.partition.topic_id)
            .flat_map(|topic| &topic.partitions)
            .find(|partition| partition.partition_index == index);
        let Some(found) = found else {
            return false;
        };
        if found.leader_id < 0 || found.leader_epoch < self.epoch.get() {
            return false;
        }
        self.leader = Some(NodeId(found.leader_id));
        self.epoch = LeaderEpoch(found.leader_epoch);
        true
    }
}

impl Simulation {
    /// Starts a producer and returns its client id.
    pub fn start_producer(&mut self, partition: TopicIdPartition, settings: ProducerConfig) -> u32 {
        let id = self.clients.len() as u32 + 1;
        let view = LeaderView::new(partition, &self.node_ids, id as usize);
        self.clients.insert(id, Client::Producer(SimProducer::new(id, view, settings)));
        self.schedule(self.now(), WorldEvent::ClientTimer { client: id });
        id
    }

    /// Starts a transactional producer and returns its client id. Existing producers with the same
    /// transactional id keep running until they are fenced.
    ///
    /// # Panics
    /// If `partitions` is empty.
    pub fn add_transactional_producer(
        &mut self,
        partitions: Vec<TopicIdPartition>,
        settings: TransactionalProducerSettings,
    ) -> u32 {
        assert!(!partitions.is_empty(), "a transactional producer needs at least one partition");
        for client in self.clients.values_mut() {
            if let Client::TransactionalProducer(other) = client
                && other.transactional_id() == settings.id
            {
                other.supersede();
            }
        }
        let id = self.clients.len() as u32 + 1;
        let has_keys = partitions.iter().any(|partition| {
            let topic = controller::ConfigResource::topic(&*partition.topic_partition.topic);
            let configs = self.cluster.configs(&topic);
            let policy = configs.and_then(|configs| configs.get("cleanup.policy"));
            policy.is_some_and(|policy| policy.contains("compact"))
        });
        let views = partitions.into_iter();
        let views = views.map(|partition| LeaderView::new(partition, &self.node_ids, id as usize));
        let mut producer = SimTransactionalProducer::new(id, views.collect(), settings);
        producer.has_keys = has_keys;
        self.clients.insert(id, Client::TransactionalProducer(producer));
        self.schedule(self.now(), WorldEvent::ClientTimer { client: id });
        id
    }

    /// A simulated transactional producer.
    pub fn transactional_producer(&self, id: u32) -> Option<&SimTransactionalProducer> {
        match self.clients.get(&id) {
            Some(Client::TransactionalProducer(producer)) => Some(producer),
            _ => None,
        }
    }

    /// Starts a consumer at offset 0 and returns its client id.
    pub fn add_consumer(&mut self, partition: TopicIdPartition, settings: ConsumerSettings) -> u32 {
        let id = self.clients.len() as u32 + 1;
        let view = LeaderView::new(partition, &self.node_ids, id as usize);
        let mut consumer = SimConsumer::new(id, view, settings);
        consumer.resets_to_earliest = self.tier.is_some();
        self.clients.insert(id, Client::Consumer(consumer));
        self.schedule(self.now(), WorldEvent::ClientTimer { client: id });
        id
    }

    /// Starts a classic group member and returns its client id.
    pub fn add_member(&mut self, settings: MemberSettings) -> u32 {
        let id = self.clients.len() as u32 + 1;
        let member = SimMember::new(&self.node_ids, id as usize, settings);
        self.clients.insert(id, Client::Member(member));
        self.schedule(self.now(), WorldEvent::ClientTimer { client: id });
        id
    }

    /// Starts a KIP-848 group member and returns its client id.
    ///
    /// # Panics
    /// If the topic does not exist.
    pub fn add_kip848_member(&mut self, settings: Kip848MemberSettings) -> u32 {
        let id = self.clients.len() as u32 + 1;
        let topic_id = self
            .cluster
            .topic_id(&settings.topic)
            .unwrap_or_else(|| panic!("unknown topic {}", settings.topic));
        let member = SimKip848Member::new(id, &self.node_ids, topic_id, settings);
        self.clients.insert(id, Client::Kip848Member(member));
        self.schedule(self.now(), WorldEvent::ClientTimer { client: id });
        id
    }

    /// Sets how a KIP-848 member retries its heartbeats.
    pub(crate) fn set_heartbeat_retry(&mut self, id: u32, retry: HeartbeatRetry) {
        if let Some(Client::Kip848Member(member)) = self.clients.get_mut(&id) {
            member.retry = Some(retry);
        }
    }

    /// Makes a member leave its group. Only a static KIP-848 member can leave `temporarily`.
    pub fn leave_group(&mut self, id: u32, temporarily: bool) {
        match self.clients.get_mut(&id) {
            Some(Client::Member(member)) => member.leave(),
            Some(Client::Kip848Member(member)) => member.leave(temporarily),
            Some(Client::ShareConsumer(consumer)) => consumer.leave(),
            _ => {}
        }
    }

    /// Makes a group member or transactional producer stop sending requests, like a hung process.
    pub fn hang(&mut self, id: u32) {
        match self.clients.get_mut(&id) {
            Some(Client::Member(member)) => member.hang(),
            Some(Client::Kip848Member(member)) => member.hang(),
            Some(Client::ShareConsumer(consumer)) => consumer.hang(),
            Some(Client::TransactionalProducer(producer)) => producer.hang(),
            _ => {}
        }
    }

    /// Whether a member has left its group or is hung.
    pub fn has_left_group(&self, id: u32) -> bool {
        match self.clients.get(&id) {
            Some(Client::Member(member)) => member.has_left(),
            Some(Client::Kip848Member(member)) => member.has_left(),
            Some(Client::ShareConsumer(consumer)) => consumer.has_left(),
            _ => false,
        }
    }

    /// A simulated KIP-848 group member.
    pub fn kip848_member(&self, id: u32) -> Option<&SimKip848Member> {
        match self.clients.get(&id) {
            Some(Client::Kip848Member(member)) => Some(member),
            _ => None,
        }
    }

    /// The classic group member with this client id.
    pub fn member(&self, id: u32) -> Option<&SimMember> {
        match self.clients.get(&id) {
            Some(Client::Member(member)) => Some(member),
            _ => None,
        }
    }

    /// A simulated non-transactional producer.
    pub fn producer(&self, id: u32) -> Option<&SimProducer> {
        match self.clients.get(&id) {
            Some(Client::Producer(producer)) => Some(producer),
            _ => None,
        }
    }

    /// A simulated single-partition consumer.
    pub fn consumer(&self, id: u32) -> Option<&SimConsumer> {
        match self.clients.get(&id) {
            Some(Client::Consumer(consumer)) => Some(consumer),
            _ => None,
        }
    }

    /// Stops producers and consumer group members from starting new work. Share consumers accept
    /// every record from now on.
    pub fn quiesce_clients(&mut self) {
        for client in self.clients.values_mut() {
            match client {
                Client::Producer(producer) => producer.quiesce(),
                Client::TransactionalProducer(producer) => producer.quiesce(),
                Client::Member(member) => member.quiesce(),
                Client::Kip848Member(member) => member.quiesce(),
                Client::ShareConsumer(consumer) => consumer.quiesce(),
                Client::Consumer(_) => {}
            }
        }
    }

    /// Whether, in every group, all members are in the same generation and each partition has
    /// exactly one owner.
    pub fn groups_are_settled(&self) -> bool {
        let mut groups: BTreeMap<&str, Vec<Ownership>> = BTreeMap::new();
        for client in self.clients.values() {
            if let (Some(group), Some(share)) = (client.group(), client.share()) {
                groups.entry(group).or_default().push(share);
            }
        }
        groups.values().all(|shares| Ownership::covers_all_partitions(shares))
    }

    /// Whether every producer has completed all its sends and transactions.
    pub fn producers_are_done(&self) -> bool {
        self.clients.values().all(|client| match client {
            Client::Producer(producer) => producer.is_done(),
            Client::TransactionalProducer(producer) => producer.is_done(),
            _ => true,
        })
    }

    pub(super) fn wake_client(&mut self, id: u32) {
        let now = self.time.read();
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let effects = client.on_wake(&self.checker, now);
        self.record_client(id, recording::ResponseKind::None, &effects);
        self.apply_client_effects(id, effects);
    }

    pub(super) fn deliver_to_client(&mut self, id: u32, rpc: Rpc, reply: RpcOutcome) {
        let now = self.time.read();
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let body = match reply {
            RpcOutcome::Kafka(body) => Some(body),
            _ => None,
        };
        let kind = recording::ResponseKind::of(body.as_ref());
        let effects = client.on_response(rpc, body, now);
        self.record_client(id, kind, &effects);
        self.apply_client_effects(id, effects);
    }

    fn apply_client_effects(&mut self, id: u32, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send { to, version, body, timeout } => {
                    let request = RpcRequest::Kafka { version, body };
                    self.send_rpc(Address::Client(id), to, request, Purpose::Client, timeout);
                }
                Effect::Sleep(duration) => {
                    self.schedule(self.now() + duration, WorldEvent::ClientTimer { client: id });
                }
                Effect::Group(event) => {
                    if let Some(group) = self.clients.get(&id).and_then(Client::group) {
                        self.checker.on_group(group, event);
                    }
                }
                Effect::GroupRead(responder, event) => {
                    let group = self.clients.get(&id).and_then(Client::group);
                    if let Some(group) = group.filter(|group| responder == self.coordinates(group))
                    {
                        self.checker.on_group(group, event);
                    }
                }
                Effect::Holds { partitions, responder, sent_at, lease } => {
                    let Some(group) = self.clients.get(&id).and_then(Client::group) else {
                        continue;
                    };
                    // A response from a stale coordinator does not renew the session.
                    let is_current = responder.is_some() && responder == self.coordinates(group);
                    let until = is_current.then(|| sent_at + lease);
                    let (owner, now) = (id, self.now());
                    let event = GroupEvent::Holds { owner, partitions, now, until };
                    self.checker.on_group(group, event);
                }
                Effect::Transaction(name, event) => self.checker.on_transaction(name, event),
                Effect::Sent(send) => {
                    if let (-1, SendOutcome::Acked(base)) = (send.acks, send.outcome) {
                        self.checker.on_acked(&send.partition, base, &send.values);
                    }
                    self.checker.on_send(send);
                }
                seen => self.report_read(id, seen),
            }
        }
    }

    /// Reports a consumer's observation to the checker.
    fn report_read(&mut self, id: u32, seen: Effect) {
        let partition = self.clients.get(&id).and_then(|client| client.partition().cloned());
        let Some(partition) = partition else {
            return;
        };
        match seen {
            Effect::Read { consumer, high_watermark, committed_within, batch_bases, records } => {
                let read = ReadCheck {
                    consumer,
                    high_watermark,
                    committed_within,
                    batch_bases: &batch_bases,
                    records: &records,
                };
                self.checker.on_read(&partition, &read);
            }
            Effect::Latest(epoch, offset) => {
                self.checker.on_latest_offset(id, &partition, epoch, offset);
            }
            Effect::OutOfRange(offset) => self.checker.on_out_of_range(&partition, offset),
            _ => {}
        }
    }
}
