//! The supervisor's end: admits node hosts, tracks their nodes' states and sends them commands.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker::config::HostAndPort;
use broker::host::agent::link::{Connection, Link, LinkDriver, Request, decode, encode};
use broker::host::agent::{ADDRESS_KEY, TOKEN_KEY};
use parking_lot::Mutex;
use testkit_model::ErrorKind;
use testkit_model::driver::NodeOperation;
use testkit_model::snapshot::State;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::{
    Admission, COMMAND, Command, HANDSHAKE_TIMEOUT, HEARTBEAT_INTERVAL, Hello, MAX_HANDSHAKE_BYTES,
    Registration, Routes, no_disk_access,
};
use crate::agent::Agents;
use crate::control::ControlToken;
use crate::driver::rejected;
use crate::plan::{NodeLayout, Plan};
use crate::proxy::ACCEPT_BACKOFF;
use crate::supervisor::STOP_TIMEOUT;
use crate::thread::{listen_on, single_worker_runtime};
use crate::{Cluster, Hosting, Mesh, NodeId, NodeLaunch, NodeState, Proxy, Supervisor};

/// A connected host that is silent for this long counts as frozen, as after `docker pause`.
const SILENCE: Duration = Duration::from_secs(2);
/// Longer than a host takes to give up on a clean shutdown.
const COMMAND_TIMEOUT: Duration = STOP_TIMEOUT.saturating_add(Duration::from_secs(5));

/// A node whose host has connected at least once.
struct Member {
    registration: Registration,
    routes: Routes,
    /// Counts the host's connections, so that an old one cannot overwrite the state.
    generation: u64,
    /// Set while the host is connected.
    link: Option<Link>,
    reported: State,
    reported_at: Instant,
}

impl Member {
    fn state(&self) -> NodeState {
        match self.reported {
            State::Down => NodeState::IsDown,
            State::Failed => NodeState::HasFailed,
            State::Running if self.reported_at.elapsed() < SILENCE => NodeState::Runs,
            _ => NodeState::IsFrozen,
        }
    }
}

struct Shared {
    expected: Vec<NodeLayout>,
    token: Option<ControlToken>,
    proxy: Arc<Proxy>,
    agents: Agents,
    members: Mutex<BTreeMap<NodeId, Member>>,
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
    /// Starts the fault proxy and listens for node hosts at `address`.
    pub(crate) fn launch_remote(self, address: &str) -> Result<Cluster> {
        let listener = std::net::TcpListener::bind(address).with_context(|| {
            format!("--remote {address}: cannot listen there (example: 0.0.0.0:9081)")
        })?;
        let address = listener.local_addr()?;
        let spec = |node| NodeLaunch { settings: self.settings(node), ..NodeLaunch::default() };
        let specs = self.nodes.iter().map(|node| (node.id, spec(node))).collect();
        let mut supervisor = Supervisor::with_nodes(Hosting::OneProcess, None, specs);
        supervisor.enable_agents(address.ip())?;
        let proxy = Arc::new(Proxy::start_on(address.ip())?);
        let nodes = RemoteNodes(Arc::new(Shared {
            expected: self.nodes.clone(),
            token: self.spec.control_token.clone(),
            proxy: proxy.clone(),
            agents: supervisor.agents()?.clone(),
            members: Mutex::default(),
        }));
        let runtime = single_worker_runtime("remote-nodes")?;
        runtime.spawn(nodes.clone().accept(listen_on(&runtime, listener)?));
        supervisor.remote = Some(RemoteServer { nodes, address, _runtime: runtime });
        let (engine, is_closing) = Default::default();
        Ok(Cluster { supervisor, mesh: Some(Mesh { proxy }), engine, is_closing, plan: self })
    }
}

impl RemoteNodes {
    pub(crate) fn state(&self, node: NodeId) -> NodeState {
        self.0.members.lock().get(&node).map_or(NodeState::IsDown, Member::state)
    }

    /// Copies the registered client addresses to `layouts`, and returns the unregistered nodes.
    pub(crate) fn locate(&self, layouts: &mut [NodeLayout]) -> Vec<NodeId> {
        let members = self.0.members.lock();
        let mut missing = Vec::new();
        for layout in layouts {
            let Some(member) = members.get(&layout.id) else {
                missing.push(layout.id);
                continue;
            };
            if let Some(broker) = &member.registration.broker
                && let Some((host, port)) = broker.clients.rsplit_once(':')
            {
                (layout.host, layout.client_port) = (host.to_owned(), port.parse().unwrap_or(0));
            }
        }
        missing
    }

    /// Has a node's host perform an operation, and waits for the result.
    pub(crate) fn operate(&self, node: NodeId, operation: NodeOperation) -> Result<()> {
        if operation == NodeOperation::RepairDisk {
            // No disk fault can be active.
            return Ok(());
        }
        let (link, routes) = self.responsive_host(node)?;
        let command = match operation {
            NodeOperation::Start => Command::Start(self.admission(node, routes)?),
            NodeOperation::Kill => Command::Kill,
            NodeOperation::Stop => Command::Stop,
            NodeOperation::Freeze => Command::Freeze,
            NodeOperation::Thaw => Command::Thaw,
            _ => bail!(no_disk_access("a disk fault")),
        };
        let (sender, response) = mpsc::channel();
        let body = encode(&command).map_err(anyhow::Error::msg)?;
        let _call = link.request(COMMAND, &body, Box::new(move |it| drop(sender.send(it))))?;
        let response = response.recv_timeout(COMMAND_TIMEOUT);
        let response = response.with_context(|| format!("the host of node {node} timed out"))?;
        response.map(drop).with_context(|| format!("node {node}"))
    }

    /// Shuts down the brokers and then the dedicated controllers, while the proxy still runs.
    pub(crate) fn stop_all(&self) {
        for is_broker in [true, false] {
            std::thread::scope(|scope| {
                for node in self.0.expected.iter().filter(|node| node.is_broker == is_broker) {
                    // The node may be down already, and its host logs any other failure.
                    scope.spawn(|| drop(self.operate(node.id, NodeOperation::Stop)));
                }
            });
        }
    }

    fn responsive_host(&self, node: NodeId) -> Result<(Link, Routes)> {
        let problem = match self.0.members.lock().get(&node) {
            Some(Member { link: Some(_), reported_at, .. }) if reported_at.elapsed() >= SILENCE => {
                "is not responding; resume it, for example with `docker compose unpause`"
            }
            Some(Member { link: Some(link), routes, .. }) => {
                return Ok((link.clone(), routes.clone()));
            }
            _ => "is not running; start it, for example with `docker compose start`",
        };
        Err(rejected(ErrorKind::WrongState, format!("the host of node {node} {problem}")))
    }

    fn admission(&self, node: NodeId, routes: Routes) -> Result<Admission> {
        let link = self.0.agents.admit(node);
        let agent_port = link[ADDRESS_KEY].parse::<SocketAddr>()?.port();
        Ok(Admission { routes, agent_port, agent_token: link[TOKEN_KEY].clone() })
    }

    async fn accept(self, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(self.clone().drive(stream))),
                Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
            }
        }
    }

    /// Admits a host and follows its reports until it disconnects.
    async fn drive(self, stream: TcpStream) -> Option<()> {
        let mut connection = Connection::new(stream).ok()?;
        let line = connection.read_line(MAX_HANDSHAKE_BYTES);
        let hello =
            decode::<Hello>(&tokio::time::timeout(HANDSHAKE_TIMEOUT, line).await.ok()?.ok()?);
        let admitted = hello.and_then(|hello| self.admit(hello).map_err(|it| format!("{it:#}")));
        let response = encode(&admitted.as_ref().map(|(admission, ..)| admission)).ok()?;
        // A failed write shows when the link is driven.
        let _ = connection.write_line(&response).await;
        let (_, node, generation, driver) = admitted.ok()?;
        let nodes = self.clone();
        let on_report = move |request: Request| {
            let reported = decode::<State>(&request.body).map(|state| {
                nodes.update(node, generation, |member| {
                    (member.reported, member.reported_at) = (state, Instant::now());
                });
            });
            request.respond(reported.and_then(|()| encode(&())));
        };
        let notice_silence = async {
            while self.update(node, generation, |_| {}) {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = driver.run(connection, Box::new(on_report)) => {}
            () = notice_silence => {}
        }
        self.update(node, generation, |member| {
            (member.link, member.reported) = (None, State::Down)
        });
        Some(())
    }

    /// Changes a member, unless its host has reconnected since `generation`.
    fn update(&self, node: NodeId, generation: u64, change: impl FnOnce(&mut Member)) -> bool {
        let mut members = self.0.members.lock();
        let Some(member) = members.get_mut(&node).filter(|it| it.generation == generation) else {
            return false;
        };
        change(member);
        self.0.agents.set_frozen(node, member.state() == NodeState::IsFrozen);
        true
    }

    fn admit(&self, hello: Hello) -> Result<(Admission, NodeId, u64, LinkDriver)> {
        let Hello { authorization, registration } = hello;
        let authorization = authorization.unwrap_or_default();
        ensure!(
            self.0.token.as_ref().is_none_or(|token| token.authorizes(authorization.as_bytes())),
            "the token is missing or wrong; set HIGHWATER_CONTROL_TOKEN as for the supervisor"
        );
        self.check(&registration)?;
        let node = registration.node;
        let mut members = self.0.members.lock();
        // Reusing the routes bounds the number of proxy listeners.
        let (routes, generation) = match members.get(&node) {
            None => (self.open_routes(&registration)?, 0),
            Some(known) if known.registration == registration => {
                (known.routes.clone(), known.generation + 1)
            }
            Some(_) => bail!(
                "node {node} is registered with other addresses; give each node its own id, or \
                 restart the supervisor"
            ),
        };
        let admission = self.admission(node, routes.clone())?;
        let (link, driver) = Link::open();
        let (link, reported, reported_at) = (Some(link), State::Running, Instant::now());
        members
            .insert(node, Member { registration, routes, generation, link, reported, reported_at });
        Ok((admission, node, generation, driver))
    }

    /// Compares a registration with the topology that the supervisor was started with.
    fn check(&self, registration: &Registration) -> Result<()> {
        let ids = |has_role: fn(&NodeLayout) -> bool| -> Vec<NodeId> {
            self.0.expected.iter().filter(|node| has_role(node)).map(|node| node.id).collect()
        };
        let (brokers, voters) = (ids(|node| node.is_broker), ids(|node| node.is_controller));
        let Registration { node, broker, .. } = registration;
        let is_expected = match broker {
            Some(_) => brokers.contains(node),
            None => voters.contains(node) && !brokers.contains(node),
        };
        ensure!(
            is_expected && registration.voters.keys().eq(&voters),
            "it expects brokers {brokers:?} and voters {voters:?}, but node {node} is {} and has \
             voters {:?}; correct the node, or the supervisor's --brokers and --controllers",
            if broker.is_some() { "a broker" } else { "not a broker" },
            registration.voters.keys()
        );
        let own = broker.iter().flat_map(|broker| [&broker.inter_broker, &broker.clients]);
        for address in registration.voters.values().chain(own) {
            ensure!(HostAndPort::parse(address).is_some(), "{address:?} is not HOST:PORT");
        }
        Ok(())
    }

    fn open_routes(&self, registration: &Registration) -> Result<Routes> {
        let (node, proxy) = (registration.node, &self.0.proxy);
        let mut routes = Routes { voters: BTreeMap::new(), inter_broker: None };
        for (voter, address) in &registration.voters {
            routes.voters.insert(*voter, proxy.to_controller(node, *voter, address, None)?.port());
        }
        if let Some(broker) = &registration.broker {
            routes.inter_broker = Some(proxy.to_broker(node, &broker.inter_broker, None)?.port());
        }
        Ok(routes)
    }
}
