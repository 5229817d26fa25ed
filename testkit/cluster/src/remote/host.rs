//! The node's end: runs one node, and performs the commands of a supervisor on another host.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use broker::config::{BrokerConfig, HostAndPort};
use broker::host::agent::link::{Request, decode, encode};
use broker::host::cluster_id_of;
use testkit_model::snapshot::State;

use super::relay::Relay;
use super::routes::{registration, reroute};
use super::session::{Event, Reporter, Sessions};
use super::{Command, Hello, PROTOCOL_VERSION, SILENCE};
use crate::control::{ControlToken, restricts_clients};
use crate::foreground::should_stop;
use crate::runtime::shut_down_runtime;
use crate::supervisor::STOP_TIMEOUT;
use crate::task::Phase;
use crate::thread::{accept_all, listen_on, single_worker_runtime};
use crate::{NodeThread, Proxy};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a node until `stop` receives a message or is disconnected. The supervisor at `supervisor`
/// (`host:port`) can inject faults whenever it runs. Without a `cluster_id`, it is read from the log
/// directory or derived from the voters.
///
/// # Errors
/// The configuration cannot be supervised, the supervisor rejects the node as it starts, or the
/// node fails.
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
        version: PROTOCOL_VERSION,
        restricts_clients: restricts_clients(config),
        registration: registration(config).context("--supervisor")?,
    };
    let hello = encode(&hello).map_err(anyhow::Error::msg)?;
    // The rewritten voters differ from node to node, so the id must not be derived from them.
    let cluster_id = cluster_id.map_or_else(|| cluster_id_of(config), Ok)?;
    let proxy = Proxy::start()?;
    let relay = Arc::new(Relay::new(proxy.faults().clone()));
    let agent_listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut settings = reroute(config, &proxy)?;
    settings.extend(relay.settings(agent_listener.local_addr()?));
    let (config, _) = BrokerConfig::from_settings(&settings)?;

    let runtime = single_worker_runtime("supervisor-link")?;
    let (reporter, (sender, events)) = (Reporter::new(relay.clone()), mpsc::channel());
    let agent_listener = listen_on(&runtime, agent_listener)?;
    runtime.spawn(accept_all(agent_listener, move |stream| relay.clone().drive_node(stream)));
    runtime.spawn(Sessions::new(supervisor.to_string(), hello, reporter.clone(), sender).run());
    let result = Host { config, cluster_id, reporter, node: None }.run(&events, stop);
    // A lookup of the supervisor's name may be stalled.
    shut_down_runtime(runtime);
    result
}

struct Host {
    config: BrokerConfig,
    cluster_id: String,
    reporter: Reporter,
    /// `None` while the node is down.
    node: Option<NodeThread>,
}

impl Host {
    fn run(&mut self, events: &Receiver<Event>, stop: &Receiver<()>) -> Result<()> {
        // If there is a supervisor, the node starts with its faults active.
        let mut event = events.recv_timeout(SILENCE).ok();
        if !matches!(event, Some(Event::Rejected(_))) {
            self.perform(Command::Start)?;
        }
        loop {
            match event {
                Some(Event::Command(request)) => self.respond(request),
                Some(Event::Rejected(error)) => {
                    self.stop()?;
                    bail!(error);
                }
                Some(Event::MayStart) | None => {}
            }
            if let Some(node) = &self.node {
                ensure!(node.is_running()?, "the node exited");
            }
            if should_stop(stop, Duration::ZERO) {
                return self.stop();
            }
            event = events.recv_timeout(POLL_INTERVAL).ok();
        }
    }

    fn stop(&mut self) -> Result<()> {
        if self.node.is_some() { self.perform(Command::Stop) } else { Ok(()) }
    }

    fn respond(&mut self, request: Request) {
        let command = decode(&request.body).map_err(anyhow::Error::msg);
        let result = command.and_then(|command| match command {
            Command::Start => self.perform(command).and_then(|()| self.await_start()),
            _ => self.perform(command),
        });
        self.reporter.set_state(match &self.node {
            Some(node) if node.is_frozen() => State::Frozen,
            Some(_) => State::Running,
            None => State::Down,
        });
        request.respond(result.map_err(|error| format!("{error:#}")).and_then(|()| encode(&())));
    }

    /// A node that exits before it has started is left down, so that `start` can be repeated.
    fn await_start(&mut self) -> Result<()> {
        let Some(node) = &self.node else { return Ok(()) };
        if node.task.wait_for(Phase::Running, STOP_TIMEOUT).is_err() {
            bail!("it is running, but has not opened its logs and ports after {STOP_TIMEOUT:?}");
        }
        if let Err(cause) = node.task.check() {
            self.node.take().map(NodeThread::kill).transpose()?;
            bail!("it did not start: {cause}");
        }
        Ok(())
    }

    fn perform(&mut self, command: Command) -> Result<()> {
        let (id, down) = (self.config.node_id, "the node is not running");
        match command {
            Command::Start => {
                ensure!(self.node.is_none(), "the node is already running");
                self.node = Some(NodeThread::spawn(self.config.clone(), &self.cluster_id)?);
                tracing::info!(%id, "node started");
            }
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
}
