//! The simulation's event loop and RPC tracking.
//!
//! A step pops the earliest event, advances virtual time, delivers the event, runs the receiver
//! until it is idle and checks the invariants.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use broker::config::BrokerConfig;
use controller::ClusterImage;
use controller::internal::remote_dir_key;
use protocol::NodeId;
use replication::time::Instant;
use replication::trace::{self, Event, TraceSink, Why};
use testkit_checker::history::Recorder;
use testkit_checker::invariants::{Checker, Violation};

use super::clients::{Client, RAW_CLIENT};
use super::clock::{SimClock, VirtualTime};
use super::event_queue::EventQueue;
use super::links::{SimTrace, TraceEntry};
use super::network::{
    Address, Delivery, MessageBody, MessageKind, Network, RpcOutcome, RpcRequest, SimMessage,
};
use super::node::SimNode;
use super::observe::Observer;
use super::random::SimRandom;
use super::setup::SimSetup;

/// Iterations within one step after which a node is considered to be in a busy loop.
pub(super) const SPIN_LIMIT: usize = 10_000;
/// Steps within one virtual second after which the run fails as a message storm.
const STORM_LIMIT: usize = 50_000;
/// A large cluster may take this many for each pair of nodes instead.
const STORM_LIMIT_PER_LINK: usize = 100;
/// Steps between full log comparisons.
const LOGS_EVERY: u64 = 500;

/// An input to a node. Inputs are queued while the node is frozen.
#[derive(Clone, Debug)]
pub enum NodeEvent {
    /// A message arrives.
    Message(Box<SimMessage>),
    /// The node's timer fires.
    Timer,
}

/// Messages are large, so they are boxed when they are sent, and only the box moves.
#[derive(Clone, Debug)]
pub(super) enum WorldEvent {
    /// A message arrives at one incarnation of a node.
    Node { node: NodeId, life: u32, envelope: Box<SimMessage> },
    /// The timer of one incarnation of a node fires.
    NodeTimer { node: NodeId, life: u32 },
    /// A message arrives at a client.
    Client { client: u32, envelope: Box<SimMessage> },
    /// A client wakes up.
    ClientTimer { client: u32 },
    /// An RPC's timeout expires.
    RpcTimeout(u64),
}

/// The component that sent an RPC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Fetcher(fetcher::FetcherKey),
    Call(u64),
    Peer,
    Read,
    Client,
}

/// An in-flight RPC.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rpc {
    pub(super) from: Address,
    pub(super) from_incarnation: u32,
    pub(super) to: NodeId,
    pub(super) response_kind: MessageKind,
    pub(super) purpose: Purpose,
}

/// A simulated cluster.
pub struct Simulation {
    pub(super) setup: SimSetup,
    /// What the released `settings` method returns, once it has been called.
    #[allow(deprecated)]
    pub(super) released: crate::compat::SettingsCache,
    pub(super) time: VirtualTime,
    queue: EventQueue<WorldEvent>,
    pub(super) nodes: BTreeMap<NodeId, SimNode>,
    pub(super) node_ids: Vec<NodeId>,
    /// The network, for fault injection.
    pub network: Network,
    pub(super) rpcs: BTreeMap<u64, Rpc>,
    pub(super) next_rpc: u64,
    /// The request ids of undelivered controller calls, which can outlive their entry in `rpcs`.
    pub(super) request_ids: BTreeMap<u64, controller::internal::RequestId>,
    pub(super) clients: BTreeMap<u32, Client>,
    /// The client history, if one is being recorded.
    pub(super) history: Option<Recorder>,
    /// A topic whose producers are left out of the history.
    pub(super) unrecorded_topic: Option<&'static str>,
    /// Responses to individual requests that have not been taken yet.
    pub(super) raw_responses: BTreeMap<u64, RpcOutcome>,
    pub(super) trace: SimTrace,
    /// The latest metadata applied by any controller.
    pub(super) cluster: ClusterImage,
    pub(super) active_controller: Option<(NodeId, i32)>,
    pub(super) checker: Checker,
    pub(super) tolerates_violations: bool,
    pub(super) observer: Observer,
    pub(super) share_observer: super::share_groups::ShareObserver,
    pub(super) share_connections: super::share_connections::ShareConnections,
    pub(super) tier: Option<super::tier::SimTier>,
    pub(super) faults: SimRandom,
    pub(super) client_faults: super::client_faults::SimClientFaults,
    pub(super) journal: Option<testkit_model::journal::Journal>,
    pub(super) actions: super::driver::ActionState,
    pub(super) probe: Option<Box<dyn super::probe::SimProbe>>,
    steps: u64,
    /// Steps taken in the current virtual second.
    this_second: usize,
    fingerprint: u64,
}

impl std::fmt::Debug for Simulation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Simulation(seed {}, {:?}, {} steps)",
            self.setup.seed,
            self.time.now(),
            self.steps
        )
    }
}

impl Simulation {
    /// Starts all nodes. `trace` is empty, and can outlive the simulation.
    pub(super) fn build(setup: SimSetup, trace: SimTrace) -> Result<Self> {
        // This also disables any bugs left on by an earlier simulation on this thread.
        replication::bugs::enable(&setup.bugs);
        let mut random = SimRandom::new(setup.seed);
        let network = Network::new(setup.network, random.fork());
        let time = VirtualTime::default();
        let mut nodes = BTreeMap::new();
        for config in setup.resolve()? {
            nodes.insert(config.node_id, SimNode::new(config, SimClock::new(time.clone())));
        }
        let node_ids: Vec<NodeId> = nodes.keys().copied().collect();
        let has_tier = nodes.values().any(|node| remote_dir_key(&node.config.properties).is_some());
        let mut simulation = Self {
            time,
            queue: EventQueue::new(),
            nodes,
            node_ids: node_ids.clone(),
            network,
            rpcs: BTreeMap::new(),
            request_ids: BTreeMap::new(),
            next_rpc: 1,
            clients: BTreeMap::new(),
            history: None,
            unrecorded_topic: None,
            raw_responses: BTreeMap::new(),
            trace,
            cluster: ClusterImage::default(),
            active_controller: None,
            checker: Checker::new(setup.model),
            tolerates_violations: false,
            observer: Observer::default(),
            share_observer: Default::default(),
            share_connections: Default::default(),
            tier: has_tier.then(Default::default),
            faults: random.fork(),
            client_faults: Default::default(),
            journal: None,
            actions: Default::default(),
            probe: None,
            steps: 0,
            this_second: 0,
            fingerprint: 0xcbf2_9ce4_8422_2325,
            released: Default::default(),
            setup,
        };
        for id in node_ids {
            simulation.start(id)?;
        }
        Ok(simulation)
    }

    /// The virtual time.
    pub fn now(&self) -> Instant {
        self.time.now()
    }

    /// The ids of all nodes.
    pub fn node_ids(&self) -> &[NodeId] {
        &self.node_ids
    }

    /// The description that the simulation started from.
    pub fn setup(&self) -> &SimSetup {
        &self.setup
    }

    /// The first node's configuration. The others differ only in their identity and roles.
    pub fn config(&self) -> &BrokerConfig {
        &self.nodes[&self.node_ids[0]].config
    }

    /// The node with this id. Panics if there is none.
    pub fn node(&self, id: NodeId) -> &SimNode {
        &self.nodes[&id]
    }

    /// The committed metadata.
    pub fn cluster(&self) -> &ClusterImage {
        &self.cluster
    }

    /// The invariant checker.
    pub fn checker(&self) -> &Checker {
        &self.checker
    }

    /// The trace events starting at index `from`.
    pub fn events_since(&self, from: usize) -> Vec<TraceEntry> {
        self.trace.since(from)
    }

    /// The request that the trace event at `index` reports on.
    pub fn request_of_event(&self, index: usize) -> Option<trace::RequestInfo> {
        self.trace.request(index)
    }

    /// The trace of all nodes.
    pub fn trace(&self) -> &SimTrace {
        &self.trace
    }

    /// Number of trace events so far.
    pub fn event_count(&self) -> usize {
        self.trace.len()
    }

    /// The full trace as text, followed by the step count and fingerprint.
    pub fn trace_text(&self) -> String {
        let mut text = String::new();
        for entry in self.trace.since(0) {
            text.push_str(&trace::line(entry.at, entry.node, &entry.event));
            text.push('\n');
        }
        text.push_str(&format!("{} steps, {:016x}\n", self.steps, self.fingerprint));
        text
    }

    /// A hash of the timing and endpoints of all delivered events, for determinism checks.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Number of steps taken.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    pub(super) fn schedule(&mut self, at: Instant, event: WorldEvent) {
        self.queue.push(at.max(self.now()), event);
    }

    /// Emits a trace event on behalf of a node's host.
    pub(super) fn emit(&self, node: NodeId, event: Event) {
        let now = self.nodes[&node].clock.read();
        self.trace.emit(now, node, event);
    }

    pub(super) fn emit_fault(&self, node: NodeId, event: impl FnOnce(Why) -> Event) {
        self.emit(node, event(Why::FaultInjected));
    }

    /// Processes the next event. Returns false if the queue is empty.
    ///
    /// # Errors
    /// If an invariant is violated or a node fails.
    pub fn step(&mut self) -> Result<bool> {
        let _bugs = replication::bugs::SimulationScope::enter();
        let Some((at, event)) = self.queue.pop() else {
            return Ok(false);
        };
        let same_second = at.0.as_secs() == self.now().0.as_secs();
        self.this_second = if same_second { self.this_second + 1 } else { 0 };
        self.time.advance_to(at);
        self.steps += 1;
        if self.this_second > STORM_LIMIT.max(self.nodes.len().pow(2) * STORM_LIMIT_PER_LINK) {
            bail!("message storm at {:?} with {event:?}; {}", at.0, self.describe());
        }
        self.mix_in(&event);
        match event {
            WorldEvent::Node { node, life, envelope } => {
                self.on_node_event(node, life, NodeEvent::Message(envelope))?;
            }
            WorldEvent::NodeTimer { node, life } => {
                self.on_node_event(node, life, NodeEvent::Timer)?;
            }
            WorldEvent::Client { client, envelope } => {
                self.on_client_message(client, envelope.payload)
            }
            WorldEvent::ClientTimer { client } => self.wake_client(client),
            WorldEvent::RpcTimeout(rpc) => self.on_rpc_timeout(rpc)?,
        }
        if self.steps.is_multiple_of(LOGS_EVERY) {
            self.compare_logs()?;
        }
        self.probe_step()?;
        self.fail_on_violation()?;
        Ok(true)
    }

    /// Returns the first invariant violation as an error.
    pub(super) fn fail_on_violation(&self) -> Result<()> {
        let first = self.checker.violations().first();
        let Some(violation) = first.filter(|_| !self.tolerates_violations) else {
            return Ok(());
        };
        Err(self.failure(violation.clone()))
    }

    /// Wraps a violation with the preceding trace events. Callers can downcast to [`Violation`].
    pub(super) fn failure(&self, violation: Violation) -> anyhow::Error {
        let report = self.report(&violation);
        anyhow::Error::new(violation).context(report)
    }

    fn report(&self, violation: &Violation) -> String {
        let lines: Vec<String> = self
            .trace
            .last_changes(40)
            .iter()
            .map(|entry| trace::line(entry.at, entry.node, &entry.event))
            .collect();
        format!(
            "seed {}, step {}, {:?}: {violation}\n{}",
            self.setup.seed,
            self.steps,
            self.now().0,
            lines.join("\n")
        )
    }

    fn mix_in(&mut self, event: &WorldEvent) {
        let mut mix = |word: u64| {
            self.fingerprint = (self.fingerprint ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        };
        mix(self.time.now().0.as_micros() as u64);
        match event {
            WorldEvent::Node { node, life, .. } | WorldEvent::NodeTimer { node, life } => {
                mix(u64::from(node.get().unsigned_abs()) << 8 | u64::from(*life));
                if let WorldEvent::Node { envelope, .. } = event {
                    mix(kind_word(envelope));
                }
            }
            WorldEvent::Client { client, .. } | WorldEvent::ClientTimer { client } => {
                mix(u64::from(*client) << 40);
            }
            WorldEvent::RpcTimeout(rpc) => mix(*rpc << 20),
        }
    }

    /// Runs for `duration` of virtual time.
    ///
    /// # Errors
    /// See [`Simulation::step`].
    pub fn run_for(&mut self, duration: Duration) -> Result<()> {
        let end = self.now() + duration;
        while self.queue.next_at().is_some_and(|at| at <= end) {
            self.step()?;
        }
        self.time.advance_to(end);
        Ok(())
    }

    /// Runs until `end`, or until `enough` holds after a step. Returns whether it stopped early.
    ///
    /// # Errors
    /// See [`Simulation::step`].
    pub fn run_to(
        &mut self,
        end: Instant,
        mut enough: impl FnMut(&Simulation) -> bool,
    ) -> Result<bool> {
        while self.queue.next_at().is_some_and(|at| at <= end) {
            self.step()?;
            if enough(self) {
                return Ok(true);
            }
        }
        self.time.advance_to(end);
        Ok(false)
    }

    /// Runs until `reached` holds. `what` names the condition in the timeout message. If a slow disk
    /// is blocking a node, `limit` counts from when that ends.
    ///
    /// # Errors
    /// If a step fails, or with a liveness violation (INV-L1) if `limit` elapses first.
    pub fn run_until(
        &mut self,
        what: &str,
        limit: Duration,
        mut reached: impl FnMut(&Simulation) -> bool,
    ) -> Result<()> {
        self.run_until_dyn(what, limit, &mut reached)
    }

    /// Not generic, so that the loop is compiled once rather than for every condition.
    fn run_until_dyn(
        &mut self,
        what: &str,
        limit: Duration,
        reached: &mut dyn FnMut(&Simulation) -> bool,
    ) -> Result<()> {
        let blocked_until = self.nodes.values().map(|node| node.busy_until);
        let end = blocked_until.fold(self.now(), Instant::max) + limit;
        loop {
            if reached(self) {
                return Ok(());
            }
            if self.queue.next_at().is_none_or(|at| at > end) {
                return Err(self.failure(Violation {
                    invariant: "L1",
                    what: format!(
                        "timed out after {limit:?} waiting for {what}; {}",
                        self.describe()
                    ),
                }));
            }
            self.step()?;
        }
    }

    /// Sends a message at the current time.
    pub(super) fn transmit(&mut self, envelope: SimMessage) {
        self.probe_send(&envelope);
        let delivery = self.network.route(self.now(), Box::new(envelope));
        self.schedule_delivery(delivery);
    }

    pub(super) fn schedule_delivery(&mut self, delivery: Delivery) {
        self.probe_delivery(&delivery);
        let Delivery::Arrives(at, envelope) = delivery else {
            return;
        };
        let event = match envelope.to {
            Address::Node(node) => {
                let life = self.nodes.get(&node).map_or(0, |node| node.incarnation);
                WorldEvent::Node { node, life, envelope }
            }
            Address::Client(client) => WorldEvent::Client { client, envelope },
        };
        self.schedule(at, event);
    }

    /// Sends a request. Its response, or a failure after `timeout`, arrives as an event.
    pub(super) fn send_rpc(
        &mut self,
        from: Address,
        to: NodeId,
        request: RpcRequest,
        purpose: Purpose,
        timeout: Duration,
    ) -> u64 {
        let id = self.next_rpc;
        self.next_rpc += 1;
        let incarnation_of = |address: Address| match address {
            Address::Node(node) => self.nodes.get(&node).map_or(0, |node| node.incarnation),
            Address::Client(_) => 0,
        };
        let rpc = Rpc {
            from,
            from_incarnation: incarnation_of(from),
            to,
            response_kind: request.response_kind(),
            purpose,
        };
        self.rpcs.insert(id, rpc);
        self.schedule(self.now() + timeout, WorldEvent::RpcTimeout(id));
        if let (Address::Client(client), RpcRequest::Kafka { body, .. }) = (from, &request) {
            self.share_connections.on_send(id, client, to, body);
        }
        let kind = request.request_kind();
        let payload = MessageBody::Request(id, request);
        self.transmit(SimMessage { from, to: Address::Node(to), kind, payload });
        id
    }

    /// Sends a response, unless the caller has abandoned the RPC.
    pub(super) fn respond(&mut self, id: u64, response: RpcOutcome) {
        let Some(rpc) = self.rpcs.get(&id).copied() else {
            return;
        };
        let kind = if matches!(response, RpcOutcome::Broken) {
            MessageKind::Close
        } else {
            rpc.response_kind
        };
        self.transmit(SimMessage {
            from: Address::Node(rpc.to),
            to: rpc.from,
            kind,
            payload: MessageBody::Response(id, response),
        });
    }

    /// Abandons an RPC and notifies the server.
    pub(super) fn abandon(&mut self, id: u64) {
        if let Some(rpc) = self.rpcs.remove(&id) {
            let (from, to) = (rpc.from, Address::Node(rpc.to));
            self.transmit(SimMessage {
                from,
                to,
                kind: MessageKind::Close,
                payload: MessageBody::Close(id),
            });
            self.close_share_connection(id);
        }
    }

    pub(super) fn on_rpc_timeout(&mut self, id: u64) -> Result<()> {
        let Some(rpc) = self.rpcs.get(&id).copied() else {
            return Ok(());
        };
        let (from, to) = (rpc.from, Address::Node(rpc.to));
        self.transmit(SimMessage {
            from,
            to,
            kind: MessageKind::Close,
            payload: MessageBody::Close(id),
        });
        let payload = MessageBody::Response(id, RpcOutcome::Broken);
        match from {
            Address::Node(node) => {
                let envelope = SimMessage { from: to, to: from, kind: MessageKind::Close, payload };
                self.on_node_event(node, rpc.from_incarnation, NodeEvent::Message(envelope.into()))
            }
            Address::Client(client) => {
                self.on_client_message(client, payload);
                Ok(())
            }
        }
    }

    fn on_client_message(&mut self, client: u32, payload: MessageBody) {
        let MessageBody::Response(id, response) = payload else {
            return;
        };
        let Some(rpc) = self.rpcs.remove(&id) else {
            return;
        };
        if matches!(response, RpcOutcome::Broken) {
            self.close_share_connection(id);
        }
        if client == RAW_CLIENT {
            self.check_acknowledgements(id, &response);
            self.observe_deletion_response(id, &response);
            self.raw_responses.insert(id, response);
        } else {
            self.deliver_to_client(client, rpc, response);
        }
    }
}

fn kind_word(envelope: &SimMessage) -> u64 {
    let address = |address: Address| match address {
        Address::Node(id) => u64::from(id.get().unsigned_abs()),
        Address::Client(id) => 1000 + u64::from(id),
    };
    let size = match &envelope.payload {
        MessageBody::Raft(bytes) => bytes.len() as u64,
        MessageBody::Request(id, _) | MessageBody::Response(id, _) | MessageBody::Close(id) => *id,
    };
    address(envelope.from) << 40 | address(envelope.to) << 20 | size
}
