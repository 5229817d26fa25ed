//! The supervisor's end: admits node hosts, tracks their nodes' states and sends them commands.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker::config::HostAndPort;
use broker::core::client_faults::RULES_KEY;
use broker::core::client_faults::rule::RuleSet;
use broker::host::agent::link::{
    Connection, Link, LinkDriver, MAX_BODY_BYTES, Request, decode, encode,
};
use broker::host::agent::{JOURNAL, TRACE};
use parking_lot::Mutex;
use testkit_model::ErrorKind;
use testkit_model::driver::NodeOperation;
use testkit_model::snapshot::State;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use super::{
    AGENT_CLOSED, COMMAND, Command, Confirmation, HANDSHAKE_TIMEOUT, HEARTBEAT, HEARTBEAT_INTERVAL,
    Heartbeat, Hello, MAX_HANDSHAKE_BYTES, MAX_SILENT_INTERVALS, PROTOCOL_VERSION, Registration,
    SILENCE, SupervisorId, no_disk_access,
};
use crate::agent::Agents;
use crate::control::Access;
use crate::driver::rejected;
use crate::plan::{NodeLayout, Plan};
use crate::proxy::LinkCounts;
use crate::supervisor::STOP_TIMEOUT;
use crate::thread::{accept_all, listen_on, single_worker_runtime};
use crate::{Cluster, Faults, Hosting, Mesh, NodeId, NodeLaunch, NodeState, Proxy, Supervisor};

/// Longer than a host takes to give up on a clean shutdown.
const COMMAND_TIMEOUT: Duration = STOP_TIMEOUT.saturating_add(Duration::from_secs(5));
/// The time for which a supervisor that adopts a cluster in use waits for all its brokers.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(3);

/// A node whose host has connected at least once.
struct Member {
    registration: Registration,
    /// Counts the host's connections, so that an old one cannot overwrite the state.
    generation: u64,
    /// Set while the host is connected.
    link: Option<Link>,
    reported: State,
    silent_intervals: u32,
    /// Whether the host may have closed the connection only because this process was suspended.
    is_reconnecting: bool,
}

impl Member {
    /// Whether the host is suspended, as after `docker pause`.
    fn is_silent(&self) -> bool {
        self.silent_intervals >= MAX_SILENT_INTERVALS
    }

    fn state(&self) -> NodeState {
        match self.reported {
            State::Down => NodeState::IsDown,
            State::Failed => NodeState::HasFailed,
            State::Running if !self.is_silent() => NodeState::Runs,
            _ => NodeState::IsFrozen,
        }
    }
}

struct Shared {
    id: SupervisorId,
    expected: Vec<NodeLayout>,
    access: Access,
    faults: Faults,
    agents: Agents,
    members: Mutex<BTreeMap<NodeId, Member>>,
    /// When the first node connected that was in use before this supervisor started.
    adopted_at: OnceLock<Instant>,
}

/// The nodes of a remote cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RemoteNodes(Arc<Shared>);

/// Accepts node hosts until it is dropped.
pub(crate) struct RemoteServer {
    pub(crate) nodes: RemoteNodes,
    pub(crate) address: SocketAddr,
    _runtime: Runtime,
}

impl fmt::Debug for RemoteServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteServer").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Plan {
    /// Listens for node hosts at `address`.
    pub(crate) fn launch_remote(self, address: &str) -> Result<Cluster> {
        let listener = std::net::TcpListener::bind(address).with_context(|| {
            format!("--remote {address}: cannot listen there (example: 0.0.0.0:9081)")
        })?;
        let address = listener.local_addr()?;
        let spec = |node| NodeLaunch { settings: self.settings(node), ..NodeLaunch::default() };
        let specs = self.nodes.iter().map(|node| (node.id, spec(node))).collect();
        let mut supervisor = Supervisor::with_nodes(Hosting::OneProcess, None, specs);
        supervisor.enable_agents()?;
        let (agents, proxy) = (supervisor.agents()?.clone(), Arc::new(Proxy::start()?));
        // These replace what an earlier supervisor has published.
        agents.publish_all(JOURNAL, &false)?;
        agents.publish_all(TRACE, &false)?;
        agents.publish_all(RULES_KEY, &RuleSet::default())?;
        proxy.faults().mirror_to(&agents);
        proxy.faults().gaps.lock().disconnected.extend(self.nodes.iter().map(|node| node.id));
        let nodes = RemoteNodes(Arc::new(Shared {
            id: rand::random(),
            expected: self.nodes.clone(),
            access: self.access.clone(),
            faults: proxy.faults().clone(),
            agents,
            members: Mutex::default(),
            adopted_at: OnceLock::new(),
        }));
        let (runtime, acceptor) = (single_worker_runtime("remote-nodes")?, nodes.clone());
        let listener = listen_on(&runtime, listener)?;
        runtime.spawn(accept_all(listener, move |stream| acceptor.clone().drive(stream)));
        supervisor.remote = Some(RemoteServer { nodes, address, _runtime: runtime });
        let (engine, is_closing) = Default::default();
        Ok(Cluster { supervisor, mesh: Some(Mesh { proxy }), engine, is_closing, plan: self })
    }
}

impl RemoteNodes {
    pub(crate) fn state(&self, node: NodeId) -> NodeState {
        self.0.members.lock().get(&node).map_or(NodeState::IsDown, Member::state)
    }

    /// Copies the registered client addresses to `layouts`, and returns the unregistered nodes,
    /// whose client port becomes 0.
    pub(crate) fn locate(&self, layouts: &mut [NodeLayout]) -> Vec<NodeId> {
        let members = self.0.members.lock();
        let mut missing = Vec::new();
        for layout in layouts {
            let Some(member) = members.get(&layout.id) else {
                layout.client_port = 0;
                missing.push(layout.id);
                continue;
            };
            if let Some(clients) = &member.registration.clients
                && let Some((host, port)) = clients.rsplit_once(':')
            {
                (layout.host, layout.client_port) = (host.to_owned(), port.parse().unwrap_or(0));
            }
        }
        missing
    }

    /// Whether to stop waiting for the brokers of a cluster that was already in use. Some may be
    /// down, and only the control API can start those that an earlier supervisor killed.
    pub(crate) fn is_adopted(&self) -> bool {
        let Some(adopted_at) = self.0.adopted_at.get() else { return false };
        let members = self.0.members.lock();
        let is_degraded = members.len() == self.0.expected.len()
            && members.values().any(|member| member.state() != NodeState::Runs);
        let has_broker = members.values().any(|member| member.registration.clients.is_some());
        has_broker && (is_degraded || adopted_at.elapsed() >= ADOPTION_TIMEOUT)
    }

    /// Has a node's host perform an operation, and waits for the result.
    pub(crate) fn operate(&self, node: NodeId, operation: NodeOperation) -> Result<()> {
        let command = match operation {
            // No disk fault can be active.
            NodeOperation::RepairDisk => return Ok(()),
            NodeOperation::Start => Command::Start,
            NodeOperation::Kill => Command::Kill,
            NodeOperation::Stop => Command::Stop,
            NodeOperation::Freeze => Command::Freeze,
            NodeOperation::Thaw => Command::Thaw,
            _ => bail!(no_disk_access("a disk fault")),
        };
        let link = self.responsive_host(node)?;
        let (sender, response) = mpsc::channel();
        let body = encode(&command).map_err(anyhow::Error::msg)?;
        let _call = link.request(COMMAND, &body, Box::new(move |it| drop(sender.send(it))))?;
        let response = response.recv_timeout(COMMAND_TIMEOUT);
        let response = response.with_context(|| format!("the host of node {node} timed out"))?;
        response.map(drop).with_context(|| format!("node {node}"))
    }

    fn responsive_host(&self, node: NodeId) -> Result<Link> {
        let problem = match self.0.members.lock().get(&node) {
            Some(member @ Member { link: Some(_), .. }) if member.is_silent() => {
                "is not responding; resume it, for example with `docker compose unpause`"
            }
            Some(Member { link: Some(link), .. }) => return Ok(link.clone()),
            _ => "is not running; start it, for example with `docker compose start`",
        };
        Err(rejected(ErrorKind::WrongState, format!("the host of node {node} {problem}")))
    }

    /// Admits a host and follows its reports until it disconnects.
    async fn drive(self, stream: TcpStream) -> Option<()> {
        let mut connection = Connection::new(stream).ok()?;
        let handshake = timeout(HANDSHAKE_TIMEOUT, self.handshake(&mut connection));
        let (registration, confirmation) = handshake.await.ok()??;
        let node = registration.node;
        let (generation, driver) = self.adopt(registration, confirmation);
        let nodes = self.clone();
        let on_request = Box::new(move |request| nodes.on_request(node, generation, request));
        let notice_silence = async {
            let count =
                |it: &mut Member| it.silent_intervals = it.silent_intervals.saturating_add(1);
            while self.update(node, generation, count).is_some() {
                sleep(HEARTBEAT_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = driver.run(connection, on_request) => {}
            () = notice_silence => {}
        }
        let is_reconnecting = self.update(node, generation, |member| {
            self.0.faults.gaps.lock().disconnected.insert(node);
            member.is_reconnecting
        })?;
        if is_reconnecting {
            sleep(SILENCE).await;
        }
        self.update(node, generation, |member| {
            (member.link, member.reported) = (None, State::Down);
        })?;
        self.0.faults.add_counts(node, LinkCounts::default());
        self.0.agents.on_link_closed(node);
        Some(())
    }

    async fn handshake(&self, connection: &mut Connection) -> Option<(Registration, Confirmation)> {
        let hello = decode::<Hello>(&connection.read_line(MAX_HANDSHAKE_BYTES).await.ok()?);
        let admitted = hello.and_then(|hello| self.admit(hello).map_err(|it| format!("{it:#}")));
        connection.write_line(&encode(&admitted.as_ref().map(|_| self.0.id)).ok()?).await.ok()?;
        let registration = admitted.ok()?;
        Some((registration, decode(&connection.read_line(MAX_BODY_BYTES).await.ok()?).ok()?))
    }

    fn on_request(&self, node: NodeId, generation: u64, request: Request) {
        let Shared { faults, agents, .. } = &*self.0;
        let response = match request.name.as_str() {
            HEARTBEAT => decode(&request.body).and_then(|heartbeat: Heartbeat| {
                self.update(node, generation, |member| {
                    (member.reported, member.silent_intervals) = (heartbeat.state, 0);
                    member.is_reconnecting = heartbeat.is_overdue;
                    faults.add_counts(node, heartbeat.counts);
                });
                let exhausted =
                    faults.client.table.list().into_iter().filter(|it| it.is_exhausted());
                encode(&Vec::from_iter(exhausted.map(|fault| fault.id)))
            }),
            AGENT_CLOSED => {
                agents.on_link_closed(node);
                encode(&())
            }
            _ => return agents.on_request(node, request),
        };
        request.respond(response);
    }

    /// Accesses a member, unless its host has reconnected since `generation`.
    fn update<T>(
        &self,
        node: NodeId,
        generation: u64,
        change: impl FnOnce(&mut Member) -> T,
    ) -> Option<T> {
        let mut members = self.0.members.lock();
        let member = members.get_mut(&node).filter(|it| it.generation == generation)?;
        let result = change(member);
        self.0.agents.set_frozen(node, member.state() == NodeState::IsFrozen);
        Some(result)
    }

    fn admit(&self, hello: Hello) -> Result<Registration> {
        let Hello { authorization, version, restricts_clients, registration } = hello;
        let authorization = authorization.unwrap_or_default();
        ensure!(
            self.0.access.chosen().is_none_or(|token| token.authorizes(authorization.as_bytes())),
            "the token is missing or wrong; set HIGHWATER_CONTROL_TOKEN as for the supervisor"
        );
        ensure!(
            version == PROTOCOL_VERSION,
            "the node has version {version} of the supervisor protocol, and the supervisor has \
             version {PROTOCOL_VERSION}; run the nodes with the supervisor's version of Highwater"
        );
        self.check(&registration)?;
        let node = registration.node;
        let is_other = |known: &Member| known.link.is_some() && known.registration != registration;
        ensure!(
            !self.0.members.lock().get(&node).is_some_and(is_other),
            "node {node} is registered with other addresses; give each node its own id, or \
             restart the supervisor"
        );
        if restricts_clients {
            self.0.access.restrict();
        }
        Ok(registration)
    }

    /// Makes a host's new connection the current one, and returns its generation.
    fn adopt(&self, registration: Registration, confirmation: Confirmation) -> (u64, LinkDriver) {
        let (node, (link, driver)) = (registration.node, Link::open());
        if confirmation.is_established {
            self.0.adopted_at.get_or_init(Instant::now);
        }
        let mut members = self.0.members.lock();
        let generation = members.get(&node).map_or(0, |known| known.generation + 1);
        self.0.agents.attach(node, link.clone(), confirmation.state == State::Frozen);
        let gaps = &mut *self.0.faults.gaps.lock();
        gaps.disconnected.remove(&node);
        let past =
            if confirmation.is_same_supervisor { &mut gaps.lapsed } else { &mut gaps.cleared };
        past.extend(confirmation.cleared);
        let member = Member {
            registration,
            generation,
            link: Some(link),
            reported: confirmation.state,
            silent_intervals: 0,
            is_reconnecting: false,
        };
        members.insert(node, member);
        (generation, driver)
    }

    /// Compares a registration with the topology that the supervisor was started with.
    fn check(&self, registration: &Registration) -> Result<()> {
        let ids = |has_role: fn(&NodeLayout) -> bool| -> Vec<NodeId> {
            self.0.expected.iter().filter(|node| has_role(node)).map(|node| node.id).collect()
        };
        let (brokers, voters) = (ids(|node| node.is_broker), ids(|node| node.is_controller));
        let Registration { node, clients, .. } = registration;
        let is_expected = match clients {
            Some(_) => brokers.contains(node),
            None => voters.contains(node) && !brokers.contains(node),
        };
        ensure!(
            is_expected && registration.voters.keys().eq(&voters),
            "it expects brokers {brokers:?} and voters {voters:?}, but node {node} is {} and has \
             voters {:?}; correct the node, or the supervisor's --brokers and --controllers",
            if clients.is_some() { "a broker" } else { "not a broker" },
            registration.voters.keys()
        );
        if let Some(address) = clients {
            ensure!(HostAndPort::parse(address).is_some(), "{address:?} is not HOST:PORT");
        }
        Ok(())
    }
}
