//! Runs a cluster until a stop is requested. This is the implementation of `highwater up`.
//!
//! Nodes on a shared runtime cannot be restarted, so a fatal error there (a full disk, corrupt
//! metadata) makes the run fail. The other nodes continue while a broker and a majority of the
//! controllers remain. In the other modes an exit may be part of an experiment, and is only reported.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker::config::{BrokerConfig, merge};
use broker::http_server::AllowedHosts;
use parking_lot::Mutex;
use testkit_client::{Client, ClientSecurity};
use testkit_model::driver::NodeOperation;

use crate::control::{ControlServer, ControlToken, Site, TokenFiles, restricts_clients};
use crate::follow::SharedCluster;
use crate::plan::{NodeLayout, Plan};
use crate::sessions::METRICS_LISTENER;
use crate::supervisor::{OUTPUT_FILE, STOP_TIMEOUT};
use crate::{Cluster, ClusterSpec, NodeId, RunMode};

const OTHER_PORTS: &str = "choose other ports with --port (two per node, and a third per broker with \
                           --control) or --metrics-port (one per node)";
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
pub(crate) const WAIT_REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Receives the progress of [`run`].
pub trait Observer {
    /// Called once for each distinct configuration warning, before any node starts, and for each
    /// fault that remote nodes cleared when they lost an earlier supervisor.
    fn warning(&mut self, warning: &str);
    /// A node was started as a child process. Dedicated controllers have no client port.
    fn spawned(&mut self, node: NodeId, pid: u32, client_port: Option<u16>) -> Result<()>;
    /// Called every few seconds while the cluster is not ready, with what it is waiting for.
    fn waiting(&mut self, _wait: &str) {}
    /// Returns a site to serve beside the control API. Called once, just before [`Self::ready`].
    #[doc(hidden)]
    fn site(&mut self, _cluster: SharedCluster) -> Result<Option<Site>> {
        Ok(None)
    }
    /// The control API requires a token that the cluster has generated. `file` holds it, unless it
    /// could not be stored. Called before [`Self::ready`], or later if a remote node is the cause.
    fn token_generated(&mut self, _token: &ControlToken, _file: Option<&Path>) {}
    /// Every broker sees all brokers as live, so fully replicated topics can be created and written.
    fn ready(&mut self, ready: &Ready<'_>) -> Result<()>;
    /// A node exited unexpectedly. `error` is known only for in-process nodes.
    fn exited(&mut self, node: NodeId, error: Option<&str>);
    /// The cluster, which was ready, is about to shut down.
    fn stopping(&mut self) {}
}

/// The endpoints of a cluster that has become ready.
#[derive(Debug)]
#[non_exhaustive]
pub struct Ready<'a> {
    /// The advertised `host:port` of every broker.
    pub brokers: Vec<String>,
    /// The addresses at which this process reaches the brokers.
    pub local_brokers: Vec<String>,
    /// The credentials for `local_brokers`.
    pub local_security: ClientSecurity,
    /// Whether the clients of `brokers` need TLS or SASL.
    pub is_secured: bool,
    /// The metrics URL of every node, if metrics are enabled.
    pub metrics_urls: Vec<String>,
    /// The directory that contains all nodes' data.
    pub data_dir: &'a Path,
    /// The address of the control API, if it is enabled.
    pub control: Option<SocketAddr>,
}

/// Starts a cluster, and shuts it down cleanly when `stop` receives a message or is disconnected.
///
/// `control` is the address for the [control API](crate::control), which needs the fault proxy.
///
/// # Errors
/// The cluster does not start, a node on a shared runtime fails, or the shutdown fails.
pub fn run(
    spec: &ClusterSpec,
    control: Option<&str>,
    stop: &Receiver<()>,
    observer: &mut dyn Observer,
) -> Result<()> {
    let mut plan = Plan::new(spec)?;
    if spec.remote.is_none() {
        plan.add_supervisor_listener()?;
        check_settings(&plan, observer)?;
        for node in &plan.nodes {
            let (config, _) = BrokerConfig::from_settings(&merge([&plan.settings(node)]))?;
            if restricts_clients(&config) {
                plan.access.restrict();
                plan.spec.metrics &= !spec.metrics_by_default;
            }
        }
    }
    let reserved = reserve_ports(&plan)?;
    let names = spec.advertised.iter().chain(&spec.remote).cloned();
    let hosts = AllowedHosts::new(names.chain(control.map(str::to_owned)));
    let bind = |address| {
        crate::control::bind(address)
            .or_else(|error| check_overlap(&reserved, address, "--control").and(Err(error)))
    };
    let listener = control.map(bind).transpose()?;
    drop(reserved);
    let mut cluster = match &spec.remote {
        Some(address) => plan.launch_remote(address)?,
        None => plan.launch()?,
    };
    for node in &cluster.plan.nodes {
        if let Some(pid) = cluster.pid(node.id) {
            observer.spawned(node.id, pid, node.is_broker.then_some(node.client_port))?;
        }
    }
    if !wait_until_ready(&mut cluster, stop, observer)? {
        return shut_down(&mut cluster);
    }
    cluster.update_stored_min_isr()?;
    let control_address = listener.as_ref().map(TcpListener::local_addr).transpose()?;
    let cluster = Arc::new(Mutex::new(cluster));
    let start_server = |listener| {
        let site = observer.site(SharedCluster::new(&cluster)?)?;
        ControlServer::start(listener, &cluster, site, hosts)
    };
    let _server = listener.map(start_server).transpose()?;
    // It is dropped before the server, so it cannot remove the files of the port's next server.
    let mut publisher = TokenPublisher { pending: control.zip(control_address), _files: None };
    publisher.poll(&cluster.lock().plan, observer);
    observer.ready(&endpoints(&cluster.lock().plan, control_address))?;
    let supervised = supervise(&cluster, stop, &mut publisher, observer);
    observer.stopping();
    let stopped = shut_down(&mut cluster.lock());
    supervised.and(stopped)
}

/// Passes the control API's token to the cluster's owner, once one has been generated.
struct TokenPublisher<'a> {
    /// The API's requested and bound address, until its token is published.
    pending: Option<(&'a str, SocketAddr)>,
    _files: Option<TokenFiles>,
}

impl TokenPublisher<'_> {
    fn poll(&mut self, plan: &Plan, observer: &mut dyn Observer) {
        let Some(token) = plan.access.generated() else { return };
        let Some((requested, bound)) = self.pending.take() else { return };
        let files = TokenFiles::write(token, requested, bound);
        if let Err(error) = &files {
            observer.warning(&format!(
                "other commands will not find the control API's token ({error:#}); set \
                 XDG_STATE_HOME to a writable directory, or choose a HIGHWATER_CONTROL_TOKEN"
            ));
        }
        let files = files.ok();
        observer.token_generated(token, files.as_ref().map(|files| files.path.as_path()));
        self._files = files;
    }
}

/// Validates every node's configuration, and reports the warnings that hold for the whole cluster.
fn check_settings(plan: &Plan, observer: &mut dyn Observer) -> Result<()> {
    let mut nodes = Vec::new();
    for node in &plan.nodes {
        let settings = plan.settings(node);
        let (_, warnings) = BrokerConfig::from_settings(&merge([&settings]))?;
        nodes.push((settings, Vec::from_iter(warnings.iter().map(ToString::to_string))));
    }
    // A dedicated controller has no use for a broker's keys, and a broker none for a controller's.
    let is_used = |key: &str| {
        nodes.iter().any(|(settings, warnings)| {
            settings.contains_key(key) && warnings.iter().all(|it| unused_key(it) != Some(key))
        })
    };
    let mut reported = BTreeSet::new();
    for warning in nodes.iter().flat_map(|(_, warnings)| warnings) {
        let key = unused_key(warning);
        if !key.is_some_and(is_used) && reported.insert(key.unwrap_or(warning)) {
            observer.warning(warning);
        }
    }
    Ok(())
}

/// The key that has no effect on a node, if `warning` is about one.
fn unused_key(warning: &str) -> Option<&str> {
    Some(warning.strip_prefix("configuration ")?.split_once(" has no effect")?.0)
}

/// Binds the cluster's ports, each with its purpose, to report conflicts before any node starts.
/// Other bind errors are left to the node.
fn reserve_ports(plan: &Plan) -> Result<Vec<(TcpListener, String)>> {
    if let Some(address) = &plan.spec.remote {
        return Ok(Vec::from_iter(TcpListener::bind(address).map(|it| (it, "--remote".into()))));
    }
    let mut reserved = Vec::new();
    for node in &plan.nodes {
        let settings = plan.settings(node);
        let replication = node.address(node.replication_port);
        let listeners = settings["listeners"].split(',').filter_map(|url| url.split("://").nth(1));
        let mut addresses: Vec<_> = listeners.map(|address| (address, "a listener")).collect();
        addresses.extend(settings.get(METRICS_LISTENER).map(|it| (it.as_str(), "the metrics")));
        if plan.spec.fault_proxy && node.is_broker {
            addresses.push((&replication, "the fault proxy"));
        }
        for (address, purpose) in addresses {
            let purpose = format!("{purpose} of node {}", node.id);
            match TcpListener::bind(address) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {
                    check_overlap(&reserved, address, &purpose)?;
                    bail!("{address} is already in use; stop the other process, or {OTHER_PORTS}")
                }
                result => reserved.extend(result.map(|listener| (listener, purpose))),
            }
        }
    }
    Ok(reserved)
}

/// Fails if the port of `address` is reserved for another purpose.
fn check_overlap(reserved: &[(TcpListener, String)], address: &str, purpose: &str) -> Result<()> {
    let Some(Ok(port)) = address.rsplit(':').next().map(str::parse::<u16>) else { return Ok(()) };
    match reserved.iter().find(|(it, _)| it.local_addr().is_ok_and(|it| it.port() == port)) {
        Some((_, other)) => {
            bail!(
                "{purpose} cannot use port {port}: the cluster needs it for {other}; {OTHER_PORTS}"
            )
        }
        None => Ok(()),
    }
}

/// Waits up to `interval` for a request to stop.
#[doc(hidden)]
pub fn should_stop(stop: &Receiver<()>, interval: Duration) -> bool {
    stop.recv_timeout(interval) != Err(RecvTimeoutError::Timeout)
}

/// Returns `false` if a stop is requested before the cluster is ready.
fn wait_until_ready(
    cluster: &mut Cluster,
    stop: &Receiver<()>,
    observer: &mut dyn Observer,
) -> Result<bool> {
    let mut last_report = Instant::now();
    let mut is_report_due = || {
        let is_due = last_report.elapsed() >= WAIT_REPORT_INTERVAL;
        if is_due {
            last_report = Instant::now();
        }
        is_due
    };
    // Log recovery on a shared runtime does not count towards the timeout.
    while cluster.supervisor.is_starting() {
        check_started(cluster)?;
        if is_report_due() {
            observer.waiting("waiting for the nodes to open and recover their logs");
        }
        std::thread::sleep(PROBE_INTERVAL);
    }
    while let Some(remote) = &cluster.supervisor.remote {
        let is_adopted = remote.nodes.is_adopted();
        let missing = remote.nodes.locate(&mut cluster.plan.nodes);
        if missing.is_empty() || is_adopted {
            break;
        }
        if is_report_due() {
            observer.waiting(&format!(
                "waiting for nodes {missing:?} to connect to {} with `serve --supervisor`",
                remote.address
            ));
        }
        if should_stop(stop, PROBE_INTERVAL) {
            return Ok(false);
        }
    }
    let Ready { local_brokers: brokers, local_security: security, .. } =
        endpoints(&cluster.plan, None);
    let (started, timeout) = (Instant::now(), cluster.plan.spec.timeout);
    let nodes: Vec<_> = cluster.plan.brokers().map(|node| node.id).collect();
    for (node, address) in nodes.into_iter().zip(&brokers) {
        let mut connection = None;
        loop {
            // If one of our nodes has exited, another cluster may be responding on its port.
            check_started(cluster)?;
            if cluster.supervisor.remote.as_ref().is_some_and(|it| it.nodes.is_adopted()) {
                return Ok(true);
            }
            let Err(error) = probe(&mut connection, address, &security, brokers.len()) else {
                break;
            };
            let error = explain_silence(error);
            if started.elapsed() > timeout {
                return Err(error).context(format!("{address} is not ready after {timeout:?}"));
            }
            if is_report_due() {
                let log = cluster.pid(node).map(|_| cluster.plan.node_dir(node).join(OUTPUT_FILE));
                let log = log.map_or(String::new(), |log| format!("; see {}", log.display()));
                observer.waiting(&format!("waiting for node {node} at {address}: {error}{log}"));
            }
            if should_stop(stop, PROBE_INTERVAL) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn check_started(cluster: &mut Cluster) -> Result<()> {
    match cluster.supervisor.reap_exited()?.first() {
        Some(node) => bail!("node {node} did not start:\n{}", cluster.output(*node).trim_end()),
        None => Ok(()),
    }
}

/// Checks that a broker sees `expected` live brokers, keeping the connection for the next attempt.
fn probe(
    connection: &mut Option<Client>,
    address: &str,
    security: &ClientSecurity,
    expected: usize,
) -> Result<()> {
    let mut client = connection.take().map_or_else(
        || Client::connect_with(address, PROBE_TIMEOUT, security).map(Client::internal),
        Ok,
    )?;
    let live = client.metadata()?.brokers.len();
    *connection = Some(client);
    ensure!(live >= expected, "{live} of {expected} brokers are live");
    Ok(())
}

/// A starting broker accepts connections, but by design does not respond to them yet.
fn explain_silence(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref().map(std::io::Error::kind) {
        Some(ErrorKind::TimedOut | ErrorKind::WouldBlock) => error.context(
            "no response yet; a broker serves clients once it has registered, which needs a \
             majority of the controllers (all of them in a new cluster) and, if it crashed, the \
             expiry of its previous session (broker.session.timeout.ms)",
        ),
        _ => error,
    }
}

fn endpoints(plan: &Plan, control: Option<SocketAddr>) -> Ready<'_> {
    let with_metrics = plan.nodes.iter().filter(|_| plan.spec.metrics);
    let urls = with_metrics.map(|node| format!("http://{}/metrics", metrics_address(plan, node)));
    let brokers = || plan.brokers().filter(|node| node.has_client_address());
    Ready {
        brokers: brokers().map(|node| node.advertised_address()).collect(),
        local_brokers: brokers().map(|node| plan.supervisor_address(node)).collect(),
        local_security: plan.supervisor_security(),
        is_secured: plan.brokers().any(|node| plan.needs_credentials(node)),
        metrics_urls: urls.collect(),
        data_dir: &plan.directory,
        control,
    }
}

/// The address at which this host reaches a node's metrics.
fn metrics_address(plan: &Plan, node: &NodeLayout) -> String {
    match plan.spec.bind {
        bind if bind.is_unspecified() => node.address(node.metrics_port),
        _ => plan.metrics_listener(node),
    }
}

/// Reports nodes that exit, until a stop is requested or the cluster cannot recover.
fn supervise(
    cluster: &Mutex<Cluster>,
    stop: &Receiver<()>,
    publisher: &mut TokenPublisher<'_>,
    observer: &mut dyn Observer,
) -> Result<()> {
    let exits_are_failures = cluster.lock().plan.spec.mode == RunMode::SharedRuntime;
    let (mut failed, mut cleared) = (Vec::new(), BTreeSet::new());
    let mut is_stopping = false;
    while !is_stopping {
        is_stopping = should_stop(stop, EXIT_POLL_INTERVAL);
        // Ctrl-C also reaches child processes, so their exits are expected from here on.
        if is_stopping && !exits_are_failures {
            break;
        }
        let cluster = &mut *cluster.lock();
        publisher.poll(&cluster.plan, observer);
        if let Some(remote) = &cluster.supervisor.remote {
            remote.nodes.locate(&mut cluster.plan.nodes);
            let faults = cluster.faults()?;
            let ended = faults.cleared().into_iter();
            let ended = ended.map(|it| format!("cleared when the supervisor restarted: {it}"));
            for warning in ended.chain(faults.lapses()) {
                if cleared.insert(warning.clone()) {
                    observer.warning(&warning.escape_debug().to_string());
                }
            }
        }
        for node in cluster.supervisor.reap_exited()? {
            observer.exited(node, cluster.supervisor.failure(node));
            failed.extend(exits_are_failures.then_some(node));
        }
        ensure!(is_viable(&cluster.plan, &failed), "too many nodes failed: {failed:?}");
    }
    ensure!(failed.is_empty(), "nodes failed while the cluster was running: {failed:?}");
    Ok(())
}

/// Whether a broker and a majority of the controllers remain.
fn is_viable(plan: &Plan, failed: &[NodeId]) -> bool {
    let controllers = plan.nodes.iter().filter(|node| node.is_controller);
    let remaining = controllers.clone().filter(|node| !failed.contains(&node.id)).count();
    remaining > controllers.count() / 2 && plan.brokers().any(|node| !failed.contains(&node.id))
}

/// Stops all nodes and undoes injected faults, leaving the data directory ready for another run.
fn shut_down(cluster: &mut Cluster) -> Result<()> {
    cluster.is_closing = true;
    if cluster.supervisor.remote.is_some() {
        // Remote nodes keep running. They clear the faults themselves, and report that.
        return Ok(());
    }
    cluster.remove_all_faults()?;
    if let Some(temporary) = &cluster.plan.temporary {
        temporary.discard();
    }
    // Nodes on a shared runtime cannot be killed, so they get as long as flushing their logs takes.
    let is_shared = cluster.supervisor.shares_runtime();
    let stopped = cluster.supervisor.stop_all(if is_shared { Duration::MAX } else { STOP_TIMEOUT });
    if cluster.mesh.is_some() {
        for node in cluster.nodes() {
            cluster.supervisor.begin(node, NodeOperation::RepairDisk)?(STOP_TIMEOUT)?;
        }
    }
    stopped
}
