//! Starts and stops the broker role of a node: builds the core and spawns the tasks that drive it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use controller::client::ControllerClient;
use controller::internal::{RunningClock, compensates_for_stalls};
use controller::rpc::{ControllerHost, MonotonicClock};
use controller::tasks::TaskGroup;
use fetcher::host::{ConnectionConfig, run_blocking};
use protocol::{Offset, UnknownTaggedField};
use rand::Rng;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::agent::Agent;
use super::connection_limits::ConnectionLimitUpdater;
use super::errors::{DirsFailure, StartError};
use super::fetchers::{self, FetcherRegistry, FetcherSettings, RealFetcherLink};
use super::health::Health;
use super::links::{RealClock, RealControllerLink, WakeUp};
use super::log_dirs::{LogDirs, new_uuid};
use super::observability::Observability;
use super::options::NodeOptions;
use super::peers::{RealPeerLink, RealPeers};
use super::quorum::client_config;
use super::readiness::{is_unfenced, poll_until};
use super::security::NodeSecurity;
use super::service::CoreService;
use super::{batching, disk, drive};
use crate::config::{BrokerConfig, ListenerAddress};
use crate::core::Broker;
use crate::core::host::Host;
use crate::core::log_manager::OpenReplicas;
use crate::handlers::client_service::ClientService;
use crate::metrics::Observer;
use crate::network::{BoundListeners, ListenError, NetworkServer};
use crate::{assembly, open_files};

/// How long to wait for the controller to approve a controlled shutdown.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long in-flight requests get to complete during shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// How long a broker that has caught up waits to be unfenced before it serves requests anyway.
const UNFENCE_GRACE: Duration = Duration::from_secs(1);

/// Node-level services that the broker uses.
#[derive(Clone, Copy)]
pub(super) struct NodeServices<'a> {
    pub(super) security: &'a Arc<NodeSecurity>,
    pub(super) observability: &'a Arc<Observability>,
    pub(super) controller: Option<&'a ControllerHost>,
    pub(super) agent: Option<&'a Agent>,
    /// Tagged fields for each BrokerRegistration request.
    pub(super) registration_fields: &'a [UnknownTaggedField],
}

pub(super) struct RunningBroker {
    pub(super) core: Arc<Broker>,
    pub(super) addresses: BTreeMap<String, SocketAddr>,
    server: JoinHandle<Option<NetworkServer>>,
    pub(super) applied: watch::Receiver<Offset>,
    pub(super) dirs_failed: watch::Receiver<Option<DirsFailure>>,
    stop_ticks: watch::Sender<bool>,
    /// Tasks that end when `stop_ticks` is set.
    ticks: Vec<JoinHandle<Option<()>>>,
    /// Tasks that are aborted at shutdown.
    tasks: Vec<JoinHandle<Option<()>>>,
    group: TaskGroup,
    /// `controlled.shutdown.enable`.
    controlled_shutdown: bool,
    discard_marker: Option<PathBuf>,
}

impl RunningBroker {
    pub(super) async fn start(
        config: &BrokerConfig,
        options: &NodeOptions,
        services: NodeServices<'_>,
        clock: MonotonicClock,
        dirs: LogDirs,
    ) -> Result<Self, StartError> {
        let NodeServices { security, observability, controller, .. } = services;
        let mut listeners = bind_listeners(config).await?;
        security.secure(&mut listeners);
        listeners.limit_queued_bytes(config.queued_max_request_bytes());
        let connections = ConnectionLimitUpdater::new(config.node_id, listeners.quota());
        let client = client_config(config, &options.cluster_id, security);
        let client =
            ControllerClient::new(client).map_err(|error| StartError::Voters(error.to_string()))?;
        let wake_up = WakeUp::new();
        let (change_sender, changes) = mpsc::unbounded_channel();
        let wake = wake_up.clone();
        let peers = RealPeers::new(config.node_id, security.inter_broker_dialer());
        let compensates = compensates_for_stalls(&config.properties);
        let host = Host {
            clock: if compensates {
                Arc::new(RunningClock::new(clock))
            } else {
                Arc::new(RealClock(clock))
            },
            peers: Arc::new(RealPeerLink(peers.clone())),
            controller: Arc::new(RealControllerLink::new(client.clone())),
            fetchers: Arc::new(RealFetcherLink(change_sender)),
            certificates: security.clone(),
            trace: options.trace.clone(),
            wake_by: Arc::new(move |at| wake.by(at)),
        };
        let core = run_blocking(|| open_core(config, &options.cluster_id, host, &listeners, dirs))?;
        core.lifecycle.set_registration_fields(services.registration_fields.to_vec());
        let (weak, listener) = (Arc::downgrade(&core), config.listeners.inter_broker_name.clone());
        peers.set_endpoints(Box::new(move |node| {
            let (host, port) = weak.upgrade()?.metadata().endpoint(node, &listener)?;
            Some((host.to_string(), port))
        }));
        let mut addresses = BTreeMap::new();
        for listener in config.listener_addresses() {
            addresses.extend(listeners.address(&listener.name).map(|bound| (listener.name, bound)));
        }
        let registry = Arc::new(FetcherRegistry::default());
        observability.register_broker(&core, &registry);
        let observer = observability.observer();
        let group = TaskGroup::current();
        let controller = controller.map(ControllerHost::handle);
        let health = Arc::new(Health { client: client.clone(), controller });
        if let Some(agent) = services.agent {
            let service: Arc<dyn ClientService> = core.clone();
            super::client_faults::attach(agent, &service, listeners.resetter());
            super::agent::attach_journal(agent, &service);
            super::agent::tier::attach_tier_faults(agent, &core);
        }
        let service = CoreService(core.clone(), health.clone());
        let server =
            group.spawn("the network server", serve_once_caught_up(service, listeners, observer));
        let (applied_sender, applied) = watch::channel(Offset::NONE);
        let (stop_ticks, ticks_stopped) = watch::channel(false);
        let (dirs_sender, dirs_failed) = watch::channel(None);
        let metadata_dir = config.roles.controller.then(|| config.log.metadata_dir.clone());
        let dirs = drive::LogDirMonitor { metadata_dir, failed: dirs_sender };
        let mut ticks = disk::start(&core, &group, &ticks_stopped);
        let heartbeats = drive::send_heartbeats(core.clone(), ticks_stopped.clone());
        let ticking = drive::tick(core.clone(), wake_up, ticks_stopped, dirs);
        ticks.extend([
            group.spawn("the timer task", ticking),
            group.spawn("the heartbeat task", heartbeats),
        ]);
        let mut tasks = vec![
            group.spawn("follower fetch batching", batching::start(&core)),
            group.spawn("the wait log", health.log_waits(core.clone())),
            group.spawn(
                "the fetcher manager",
                fetchers::run(core.clone(), fetcher_settings(config, security), changes, registry),
            ),
            group.spawn(
                drive::METADATA_TASK,
                drive::apply_metadata(
                    core.clone(),
                    client,
                    applied_sender,
                    drive::Observers {
                        connections,
                        security: security.clone(),
                        observability: observability.clone(),
                    },
                ),
            ),
        ];
        if compensates {
            tasks.push(group.spawn("the clock task", drive::read_clock(core.host.clock.clone())));
        }
        Ok(Self {
            core,
            addresses,
            server,
            applied,
            dirs_failed,
            stop_ticks,
            ticks,
            tasks,
            group,
            controlled_shutdown: config.liveness.controlled_shutdown,
            discard_marker: super::disk_faults::discard_marker(config),
        })
    }

    /// Shuts down. After a task failure the core's state cannot be trusted, so the broker stops as
    /// in a crash, and its logs are recovered at the next start. Logs that are about to be deleted are
    /// not closed either.
    pub(super) async fn stop(self) {
        let has_failed = || self.group.failure().is_some();
        if self.controlled_shutdown && !has_failed() {
            self.core.begin_stop();
        }
        let deadline = tokio::time::Instant::now() + CONTROLLED_SHUTDOWN_TIMEOUT;
        while self.controlled_shutdown && !has_failed() && !self.core.may_stop() {
            if tokio::time::Instant::now() > deadline {
                tracing::warn!("controlled shutdown timed out; shutting down anyway");
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let is_discarded = self.discard_marker.is_some_and(|marker| marker.exists());
        self.server.abort();
        if let Ok(Some(server)) = self.server.await {
            // Brokers that stop together would spend the grace period on each other's delayed fetches.
            server.shutdown(if is_discarded { Duration::ZERO } else { SHUTDOWN_GRACE }).await;
        }
        let _ = self.stop_ticks.send(true);
        for task in self.ticks {
            let _ = task.await;
        }
        for task in &self.tasks {
            task.abort();
        }
        for task in self.tasks {
            let _ = task.await;
        }
        if has_failed() || is_discarded {
            self.core.drop_pending_requests();
        } else {
            run_blocking(|| self.core.shut_down());
        }
    }
}

/// Binds the listeners, and the first one also on `highwater.extra.listener.port` if that is free.
async fn bind_listeners(config: &BrokerConfig) -> Result<BoundListeners, ListenError> {
    let addresses = config.listener_addresses();
    let mut listeners = BoundListeners::bind(&addresses, config.network.clone()).await?;
    let port = config.properties.get("highwater.extra.listener.port");
    if let (Some(first), Some(Ok(port))) = (addresses.first(), port.map(|it| it.trim().parse()))
        && let Err(error) = listeners.bind_extra(&ListenerAddress { port, ..first.clone() }).await
    {
        tracing::warn!("skipping the extra port (highwater.extra.listener.port): {error}");
    }
    Ok(listeners)
}

/// Starts serving once the broker has applied the metadata up to its own registration. Older
/// metadata is stale, and may show a previous incarnation as alive. Clients that connect earlier
/// wait in the listen backlog.
async fn serve_once_caught_up(
    service: CoreService,
    listeners: BoundListeners,
    observer: Arc<Observer>,
) -> NetworkServer {
    let core = &service.0;
    poll_until(|| core.lifecycle.has_caught_up()).await;
    // A client that connected early would otherwise get metadata without this broker.
    let _ = tokio::time::timeout(UNFENCE_GRACE, poll_until(|| is_unfenced(core))).await;
    listeners.serve_with(Arc::new(service), Some(observer))
}

fn open_core(
    config: &BrokerConfig,
    cluster_id: &str,
    host: Host,
    listeners: &BoundListeners,
    LogDirs { disk, dirs }: LogDirs,
) -> Result<Arc<Broker>, StartError> {
    let host_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let bound = |listener: &str| listeners.address(listener).map(|address| address.port());
    let advertised = config.listeners.effective_advertised(&host_name, bound);
    let recovery_threads = config.log.recovery_threads_per_dir;
    let logs = OpenReplicas { disk: &disk, dirs, recovery_threads };
    let seed = rand::rng().next_u64();
    let core = assembly::open_broker(config, cluster_id, host, logs, advertised, new_uuid(), seed)?;
    open_files::log_limit(core.replicas.logs().open_log_files());
    Ok(core)
}

fn fetcher_settings(config: &BrokerConfig, security: &NodeSecurity) -> FetcherSettings {
    let replication = &config.replication;
    FetcherSettings {
        fetcher: assembly::fetcher_config(config),
        connection: ConnectionConfig {
            timeout: replication.socket_timeout,
            tls: security.inter_broker_dialer(),
            ..ConnectionConfig::default()
        },
        fetchers_per_leader: u32::try_from(replication.fetchers).unwrap_or(1),
        inter_broker_listener: config.listeners.inter_broker_name.clone(),
    }
}
