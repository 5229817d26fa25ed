//! The node's end: runs one node for a supervisor on another host.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker::config::{BrokerConfig, Endpoint, HostAndPort, SecurityProtocol};
use broker::host::agent::link::{Connection, Link, Request, decode, encode};
use broker::host::agent::{ADDRESS_KEY, TOKEN_KEY};
use broker::host::cluster_id_of;
use parking_lot::Mutex;
use testkit_model::snapshot::State;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use super::{
    Admission, BrokerAddresses, Command, HANDSHAKE_TIMEOUT, HEARTBEAT_INTERVAL, Hello,
    MAX_HANDSHAKE_BYTES, Registration, STATE,
};
use crate::NodeThread;
use crate::control::ControlToken;
use crate::foreground::{WAIT_REPORT_INTERVAL, should_stop};
use crate::mesh::VOTERS;
use crate::spec::Settings;
use crate::supervisor::STOP_TIMEOUT;
use crate::thread::single_worker_runtime;

const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a node under the supervisor at `supervisor` (`host:port`), until `stop` receives a message
/// or is disconnected. Without a `cluster_id`, it is read from the log directory or derived from
/// the voters.
///
/// # Errors
/// The configuration cannot be supervised, the supervisor rejects the node, or the node fails.
pub fn serve(
    config: &BrokerConfig,
    cluster_id: Option<String>,
    supervisor: &str,
    stop: &Receiver<()>,
) -> Result<()> {
    let supervisor = HostAndPort::parse(supervisor)
        .filter(|address| !address.host.is_empty())
        .with_context(|| format!("--supervisor {supervisor:?}: expected HOST:PORT"))?;
    let hello = Hello {
        authorization: ControlToken::from_env()?.map(|token| token.authorization()),
        registration: registration(config).context("--supervisor")?,
    };
    let hello = encode(&hello).map_err(anyhow::Error::msg)?;
    // The rewritten voters differ from node to node, so the id must not be derived from them.
    let cluster_id = cluster_id.map_or_else(|| cluster_id_of(config), Ok)?;
    let runtime = single_worker_runtime("supervisor-link")?;
    let mut host = Host { config, cluster_id, supervisor, node: None };
    while let Some((connection, admission)) = connect(&runtime, &host.supervisor, &hello, stop)? {
        host.start(&admission)?;
        let is_stopping = host.follow(&Session::spawn(&runtime, connection), stop)?;
        if is_stopping {
            break;
        }
    }
    Ok(())
}

/// The addresses that the supervisor needs, from a configuration that it can reroute.
fn registration(config: &BrokerConfig) -> Result<Registration> {
    let (listeners, quorum) = (&config.listeners, &config.quorum);
    ensure!(
        !quorum.voters.is_empty() && quorum.bootstrap_servers.is_empty(),
        "a supervised node needs a static quorum; set {VOTERS} and no bootstrap servers"
    );
    let is_plaintext = |endpoint: &&Endpoint| endpoint.protocol == SecurityProtocol::Plaintext;
    let is_inter_broker = |endpoint: &&Endpoint| endpoint.listener == listeners.inter_broker_name;
    let internal = listeners.advertised.iter().filter(is_inter_broker).chain(&listeners.controller);
    if let Some(endpoint) = internal.into_iter().find(|endpoint| !is_plaintext(endpoint)) {
        bail!("links between supervised nodes must be PLAINTEXT, but {endpoint} is not");
    }
    let mut broker = None;
    if config.roles.broker {
        let advertised = || listeners.advertised.iter();
        let address = |endpoint: Option<&Endpoint>| {
            let endpoint = endpoint.filter(|it| !it.host.is_empty() && it.port != 0).context(
                "advertised.listeners needs a host and a port for the inter-broker listener, and \
                 for another PLAINTEXT listener that the supervisor can reach",
            )?;
            anyhow::Ok(HostAndPort { host: endpoint.host.clone(), port: endpoint.port }.to_string())
        };
        broker = Some(BrokerAddresses {
            inter_broker: address(advertised().find(is_inter_broker))?,
            clients: address(advertised().find(|it| is_plaintext(it) && !is_inter_broker(it)))?,
        });
    }
    let voters = quorum.voters.iter().map(|voter| (voter.id.get(), voter.address.to_string()));
    Ok(Registration { node: config.node_id.get(), voters: voters.collect(), broker })
}

/// Retries until the supervisor admits the node. Returns `None` if a stop is requested first.
fn connect(
    runtime: &Runtime,
    supervisor: &HostAndPort,
    hello: &str,
    stop: &Receiver<()>,
) -> Result<Option<(Connection, Admission)>> {
    let mut last_report = Instant::now();
    loop {
        let handshake = async {
            let stream = TcpStream::connect(supervisor.to_string()).await?;
            let mut connection = Connection::new(stream)?;
            connection.write_line(hello).await?;
            let response = connection.read_line(MAX_HANDSHAKE_BYTES).await?;
            std::io::Result::Ok((connection, response))
        };
        let attempt = async { tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await? };
        match runtime.block_on(attempt) {
            Ok((connection, response)) => {
                let response = decode::<Result<Admission, String>>(&response).and_then(|it| it);
                let admission = response.map_err(|cause| {
                    anyhow!("the supervisor at {supervisor} rejected this node: {cause}")
                })?;
                return Ok(Some((connection, admission)));
            }
            Err(error) if last_report.elapsed() >= WAIT_REPORT_INTERVAL => {
                last_report = Instant::now();
                tracing::warn!(
                    "waiting for the supervisor at {supervisor} ({error}); start it with \
                     `highwater up --remote`"
                );
            }
            Err(_) => {}
        }
        if should_stop(stop, RECONNECT_INTERVAL) {
            return Ok(None);
        }
    }
}

/// One connection to the supervisor.
struct Session {
    reporter: Reporter,
    /// Disconnected when the connection is lost.
    commands: Receiver<Request>,
}

#[derive(Clone)]
struct Reporter {
    link: Link,
    state: Arc<Mutex<State>>,
}

impl Reporter {
    /// Sends the state, after changing it to `new`. The lock keeps reports in order.
    fn report(&self, new: Option<State>) {
        let mut state = self.state.lock();
        *state = new.unwrap_or(*state);
        if let Ok(body) = encode(&*state) {
            // The next heartbeat repeats a report that could not be queued.
            drop(self.link.request(STATE, &body, Box::new(drop)));
        }
    }
}

impl Session {
    fn spawn(runtime: &Runtime, connection: Connection) -> Session {
        let (link, driver) = Link::open();
        let reporter = Reporter { link, state: Arc::new(Mutex::new(State::Running)) };
        let (sender, commands) = mpsc::channel();
        let heartbeats = reporter.clone();
        runtime.spawn(async move {
            let heartbeats = async {
                loop {
                    heartbeats.report(None);
                    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                }
            };
            let on_command = Box::new(move |request| drop(sender.send(request)));
            tokio::select! {
                _ = driver.run(connection, on_command) => {}
                () = heartbeats => {}
            }
        });
        Session { reporter, commands }
    }
}

struct Host<'a> {
    config: &'a BrokerConfig,
    cluster_id: String,
    supervisor: HostAndPort,
    /// `None` while the node is down.
    node: Option<NodeThread>,
}

impl Host<'_> {
    /// Performs commands until the connection is lost or, returning `true`, a stop is requested.
    /// The node is stopped in both cases.
    fn follow(&mut self, session: &Session, stop: &Receiver<()>) -> Result<bool> {
        let is_stopping = loop {
            match session.commands.recv_timeout(POLL_INTERVAL) {
                Ok(request) => self.respond(request, &session.reporter),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break false,
            }
            if let Some(node) = &self.node {
                ensure!(node.is_running()?, "the node exited");
            }
            if should_stop(stop, Duration::ZERO) {
                break true;
            }
        };
        if !is_stopping {
            tracing::warn!(
                "lost the supervisor at {}; the node stays down until it returns",
                self.supervisor
            );
        }
        if self.node.is_some() {
            self.perform(&Command::Stop)?;
        }
        Ok(is_stopping)
    }

    fn respond(&mut self, request: Request, reporter: &Reporter) {
        let command = decode(&request.body).map_err(anyhow::Error::msg);
        let result = command.and_then(|command| self.perform(&command));
        reporter.report(Some(match &self.node {
            Some(node) if node.is_frozen() => State::Frozen,
            Some(_) => State::Running,
            None => State::Down,
        }));
        request.respond(result.map_err(|error| format!("{error:#}")).and_then(|()| encode(&())));
    }

    fn perform(&mut self, command: &Command) -> Result<()> {
        let (id, down) = (self.config.node_id, "the node is not running");
        match command {
            Command::Start(admission) => self.start(admission)?,
            Command::Kill => {
                self.node.take().context(down)?.kill()?;
                tracing::info!(%id, "killed by the supervisor");
            }
            Command::Stop => {
                self.node.take().context(down)?.stop(STOP_TIMEOUT)?;
                tracing::info!(%id, "stopped");
            }
            Command::Freeze => self.node.as_mut().context(down)?.freeze()?,
            Command::Thaw => self.node.as_mut().context(down)?.thaw(),
        }
        Ok(())
    }

    fn start(&mut self, admission: &Admission) -> Result<()> {
        ensure!(self.node.is_none(), "the node is already running");
        let (mut config, _) = BrokerConfig::from_settings(&self.rerouted(admission))?;
        // As a setting, the address must be loopback: only `--supervisor` may name another host.
        let agent = HostAndPort { host: self.supervisor.host.clone(), port: admission.agent_port };
        config.properties.insert(ADDRESS_KEY.to_owned(), agent.to_string());
        config.properties.insert(TOKEN_KEY.to_owned(), admission.agent_token.clone());
        self.node = Some(NodeThread::spawn(config, &self.cluster_id)?);
        tracing::info!(id = %self.config.node_id, supervisor = %self.supervisor, "node started");
        Ok(())
    }

    /// The node's settings, with its links to other nodes passing through the supervisor.
    fn rerouted(&self, admission: &Admission) -> Settings {
        let at = |port: u16| HostAndPort { host: self.supervisor.host.clone(), port };
        let mut settings = self.config.properties.clone();
        let mut set = |key: &str, value: String| settings.insert(key.to_owned(), value);
        let voters = admission.routes.voters.iter().map(|(id, port)| format!("{id}@{}", at(*port)));
        set(VOTERS, voters.collect::<Vec<_>>().join(","));
        if let Some(port) = admission.routes.inter_broker {
            let listeners = &self.config.listeners;
            let advertised = listeners.advertised.iter().map(|endpoint| {
                if endpoint.listener == listeners.inter_broker_name {
                    format!("{}://{}", endpoint.listener, at(port))
                } else {
                    endpoint.to_string()
                }
            });
            set("advertised.listeners", advertised.collect::<Vec<_>>().join(","));
        }
        settings
    }
}
