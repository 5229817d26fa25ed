//! The lifecycle of real nodes, whether in child processes, in this one or on other hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker::config::{BrokerConfig, merge};
use broker::host::cluster_id_of;
use broker::internal::{TIER_FAULTS_KEY, TierFaults};
use storage::{Disk, RealDisk};
use testkit_model::driver::NodeOperation;
use tokio::runtime::Runtime;

use crate::agent::{AgentServer, Agents};
use crate::process::CLUSTER_ID;
use crate::remote::RemoteServer;
use crate::spec::Settings;
use crate::task::{NodeTask, Phase};
use crate::{NodeId, NodeProcess, NodeThread};

/// Time allowed for a clean shutdown of `highwater up`.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The file that collects a child process's standard output and standard error.
pub(crate) const OUTPUT_FILE: &str = "output";

/// The location of a supervisor's nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hosting {
    /// Each node is a child process running this `highwater` binary.
    Processes(PathBuf),
    /// All nodes run in this process.
    OneProcess,
}

/// Everything needed to start one node.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct NodeLaunch {
    /// The node's complete configuration.
    pub settings: BTreeMap<String, String>,
    /// The directory for a child process's `server.properties` and `output` files.
    pub dir: PathBuf,
    /// A wrapper command for a child process, such as `ip netns exec NAME`. Usually empty.
    pub command: Vec<String>,
}

impl std::fmt::Debug for NodeLaunch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeLaunch")
            .field("settings", &broker::config::Redacted(&self.settings))
            .field("dir", &self.dir)
            .field("command", &self.command)
            .finish()
    }
}

/// The lifecycle state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// Running.
    Runs,
    /// Alive but suspended.
    IsFrozen,
    /// Killed, stopped or never started.
    IsDown,
    /// Exited unexpectedly.
    HasFailed,
}

impl NodeState {
    /// The state's name in the control API.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeState::Runs => "running",
            NodeState::IsFrozen => "frozen",
            NodeState::IsDown => "down",
            NodeState::HasFailed => "failed",
        }
    }
}

#[derive(Debug)]
enum Running {
    Process(NodeProcess),
    Thread(NodeThread),
    /// A task on the shared runtime.
    Task(NodeTask),
}

impl Running {
    /// Stops the node unless it has already exited, thawing it first.
    fn stop(self, timeout: Duration) -> Result<()> {
        match self {
            Running::Process(mut process) => {
                if process.is_running()? {
                    process.thaw()?;
                    process.stop(timeout)?;
                }
                Ok(())
            }
            Running::Thread(thread) => thread.stop(timeout),
            Running::Task(task) => task.stop(timeout),
        }
    }

    fn has_started(&self) -> bool {
        match self {
            Running::Process(process) => process.has_started(),
            Running::Thread(NodeThread { task, .. }) | Running::Task(task) => task.has_started(),
        }
    }

    fn is_frozen(&self) -> bool {
        match self {
            Running::Process(process) => process.is_frozen(),
            Running::Thread(thread) => thread.is_frozen(),
            Running::Task(_) => false,
        }
    }
}

/// The part of an operation that waits for the node, at most for the given time. It does not borrow
/// the supervisor, so that others can use the cluster meanwhile.
pub(crate) type Completion = Box<dyn FnOnce(Duration) -> Result<()> + Send>;

/// Starts, stops, kills and freezes a set of nodes. Dropping it kills them all.
#[derive(Debug)]
pub struct Supervisor {
    /// Set if the nodes run on other hosts, which then perform the operations.
    pub(crate) remote: Option<RemoteServer>,
    hosting: Hosting,
    cluster_id: Option<String>,
    pub(crate) specs: BTreeMap<NodeId, NodeLaunch>,
    /// A copy of `specs` for the released `Supervisor::spec`, which returns a reference.
    #[allow(deprecated)]
    pub(crate) released_specs: OnceLock<BTreeMap<NodeId, crate::NodeSpec>>,
    running: BTreeMap<NodeId, Running>,
    /// Nodes that exited unexpectedly, with the error if they ran in this process.
    failed: BTreeMap<NodeId, Option<String>>,
    /// The failed nodes that no injected fault explains, and that no wait has reported yet.
    unreported: BTreeSet<NodeId>,
    /// The failed nodes that exited before they had started, with the cause.
    failed_starts: BTreeMap<NodeId, String>,
    /// Failed nodes on the shared runtime that may still be closing their logs.
    draining: Vec<NodeTask>,
    stopping: BTreeMap<NodeId, Weak<()>>,
    shared_runtime: Option<Runtime>,
    agent_server: Option<AgentServer>,
    /// The sync latency of each node that has a slow disk.
    pub(crate) slow_disks: BTreeMap<NodeId, Duration>,
    pub(crate) tier_faults: TierFaults,
}

impl Supervisor {
    /// Creates a supervisor without starting any node.
    ///
    /// Without a `cluster_id`, each node reads the id from its log directory or derives it from its
    /// configured voters. Only an empty child process asks the controllers first.
    pub fn with_nodes(
        hosting: Hosting,
        cluster_id: Option<String>,
        specs: BTreeMap<NodeId, NodeLaunch>,
    ) -> Self {
        Self {
            remote: None,
            hosting,
            cluster_id,
            specs,
            released_specs: OnceLock::new(),
            running: BTreeMap::new(),
            failed: BTreeMap::new(),
            unreported: BTreeSet::new(),
            failed_starts: BTreeMap::new(),
            draining: Vec::new(),
            stopping: BTreeMap::new(),
            shared_runtime: None,
            agent_server: None,
            slow_disks: BTreeMap::new(),
            tier_faults: TierFaults::new(),
        }
    }

    /// Gives an agent link to every node that starts from now on.
    pub(crate) fn enable_agents(&mut self) -> Result<()> {
        self.agent_server = Some(AgentServer::start()?);
        // A node on another host may still have a fault of an earlier supervisor.
        self.publish_tier_faults()
    }

    pub(crate) fn publish_tier_faults(&self) -> Result<()> {
        self.agents()?.publish_all(TIER_FAULTS_KEY, &self.tier_faults)
    }

    /// The links to the nodes.
    pub(crate) fn agents(&self) -> Result<&Agents> {
        let agents = self.agent_server.as_ref().map(|server| &server.agents);
        agents.context("this cluster was built without `with_faults(true)`")
    }

    fn note_frozen(&self, node: NodeId, is_frozen: bool) {
        if let Ok(agents) = self.agents() {
            agents.set_frozen(node, is_frozen);
        }
    }

    pub(crate) fn on_shared_runtime(
        cluster_id: Option<String>,
        specs: BTreeMap<NodeId, NodeLaunch>,
    ) -> Result<Self> {
        let shared_runtime = Some(Runtime::new()?);
        Ok(Self { shared_runtime, ..Self::with_nodes(Hosting::OneProcess, cluster_id, specs) })
    }

    /// The ids of all nodes, running or not.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.specs.keys().copied().collect()
    }

    /// The location of the nodes.
    pub fn hosting(&self) -> &Hosting {
        &self.hosting
    }

    /// What a node is started with.
    ///
    /// # Errors
    /// The node does not exist.
    pub fn launch_of(&self, node: NodeId) -> Result<&NodeLaunch> {
        let unknown =
            || format!("no node {node} in this cluster; its nodes are {:?}", self.nodes());
        self.specs.get(&node).with_context(unknown)
    }

    /// The running nodes, including frozen ones.
    pub fn running(&self) -> Vec<NodeId> {
        self.running.keys().copied().collect()
    }

    /// The running nodes that are not frozen.
    pub fn responsive(&self) -> Vec<NodeId> {
        let nodes = self.running.iter().filter(|(_, running)| !running.is_frozen());
        nodes.map(|(node, _)| *node).collect()
    }

    /// A node's state. Unexpected exits show after the next [`Supervisor::reap_exited`].
    pub fn state(&self, node: NodeId) -> NodeState {
        if let Some(remote) = &self.remote {
            return remote.nodes.state(node);
        }
        match self.running.get(&node) {
            Some(running) if running.is_frozen() => NodeState::IsFrozen,
            Some(_) => NodeState::Runs,
            None if self.failed.contains_key(&node) => NodeState::HasFailed,
            None => NodeState::IsDown,
        }
    }

    /// Whether the nodes are tasks on one runtime, which cannot be killed or frozen.
    pub(crate) fn shares_runtime(&self) -> bool {
        self.shared_runtime.is_some()
    }

    /// Whether a node on the shared runtime is still starting.
    pub(crate) fn is_starting(&self) -> bool {
        self.tasks().any(|task| !task.has_reached(Phase::Running))
    }

    /// The process id of a node that is running as a child process.
    pub fn pid(&self, node: NodeId) -> Option<u32> {
        match self.running.get(&node)? {
            Running::Process(process) => Some(process.id()),
            Running::Thread(_) | Running::Task(_) => None,
        }
    }

    /// The fatal error of an in-process node.
    pub(crate) fn failure(&self, node: NodeId) -> Option<&str> {
        self.failed.get(&node)?.as_deref()
    }

    /// A child process's output across all restarts, or an in-process node's fatal error.
    pub fn output(&self, node: NodeId) -> String {
        if let Some(error) = self.failure(node) {
            return format!("{error}\n");
        }
        let file = self.specs.get(&node).map(|spec| spec.dir.join(OUTPUT_FILE));
        file.and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default()
    }

    /// Begins an operation on a node, wherever that runs.
    pub(crate) fn begin(&mut self, node: NodeId, operation: NodeOperation) -> Result<Completion> {
        if let Some(remote) = &self.remote {
            let nodes = remote.nodes.clone();
            return Ok(Box::new(move |_| nodes.operate(node, operation)));
        }
        match operation {
            NodeOperation::Stop => return self.begin_stop(node),
            NodeOperation::Kill => self.kill(node)?,
            NodeOperation::Start => self.start(node)?,
            NodeOperation::Freeze => self.freeze(node)?,
            NodeOperation::Thaw => self.thaw(node)?,
            NodeOperation::PowerLoss => self.power_loss(node)?,
            NodeOperation::Wipe => self.wipe(node)?,
            NodeOperation::FailDisk(index) => self.fail_disk(node, &self.log_dir(node, index)?)?,
            NodeOperation::SlowDisk(latency) => self.slow_disk(node, latency)?,
            NodeOperation::FullDisk => self.full_disk(node)?,
            NodeOperation::RepairDisk => drop(self.repair_disk(node)?),
        }
        Ok(Box::new(|_| Ok(())))
    }

    /// Starts a node without waiting for it to become ready.
    ///
    /// # Errors
    /// The node is already running or cannot be started.
    pub fn start(&mut self, node: NodeId) -> Result<()> {
        let spec = self.launch_of(node)?;
        ensure!(!self.running.contains_key(&node), "node {node} is already running");
        let link = self.agents().map(|agents| agents.admit(node)).unwrap_or_default();
        let running = match &self.hosting {
            Hosting::Processes(binary) => Running::Process(NodeProcess::spawn(
                &spec.command,
                binary,
                &write_properties(spec)?,
                &spec.dir.join(OUTPUT_FILE),
                self.specs.len(),
                &environment(self.cluster_id.as_deref(), link),
            )?),
            Hosting::OneProcess => {
                let (config, _) = BrokerConfig::from_settings(&merge([&spec.settings, &link]))?;
                let cluster_id =
                    self.cluster_id.clone().map_or_else(|| cluster_id_of(&config), Ok)?;
                match &self.shared_runtime {
                    Some(runtime) => Running::Task(NodeTask::spawn(runtime, config, &cluster_id)),
                    None => Running::Thread(NodeThread::spawn(config, &cluster_id)?),
                }
            }
        };
        self.failed.remove(&node);
        self.unreported.remove(&node);
        self.failed_starts.remove(&node);
        self.running.insert(node, running);
        Ok(())
    }

    /// Whether a node's start is over: it has opened its logs and ports, or was killed or frozen.
    /// Returns the cause if it was reaped before that.
    pub(crate) fn poll_start(&mut self, node: NodeId) -> Result<bool, String> {
        if let Some(cause) = self.failed_starts.remove(&node) {
            return Err(cause);
        }
        let running = self.running.get(&node);
        Ok(running.is_none_or(|running| running.is_frozen() || running.has_started()))
    }

    /// Crashes a node.
    ///
    /// # Errors
    /// The node is not running, or shares its runtime.
    pub fn kill(&mut self, node: NodeId) -> Result<()> {
        match self.take(node)? {
            Running::Process(process) => process.kill(),
            Running::Thread(mut thread) => {
                // The node must be unable to respond before its delayed syncs fail.
                thread.shut_down_runtime();
                self.launch_of(node)?
                    .fault_dir()
                    .map_or(Ok(()), |dir| dir.abort_delayed_syncs())?;
                thread.kill()
            }
            task @ Running::Task(_) => {
                self.running.insert(node, task);
                bail!("node {node} shares its runtime and cannot be killed; use another RunMode")
            }
        }
    }

    /// Performs a controlled shutdown, which moves leadership off the node first.
    ///
    /// # Errors
    /// The node is not running, fails, or does not stop within `timeout`.
    pub fn stop(&mut self, node: NodeId, timeout: Duration) -> Result<()> {
        self.begin_stop(node)?(timeout)
    }

    fn begin_stop(&mut self, node: NodeId) -> Result<Completion> {
        let output = self.launch_of(node)?.dir.join(OUTPUT_FILE);
        let (running, alive) = (self.take(node)?, Arc::new(()));
        self.stopping.insert(node, Arc::downgrade(&alive));
        Ok(Box::new(move |timeout| {
            let _alive = alive;
            let Running::Process(process) = running else { return running.stop(timeout) };
            let status = process.stop(timeout)?;
            let output = || std::fs::read_to_string(&output).unwrap_or_default();
            ensure!(status.success(), "node {node} exited with {status}:\n{}", output());
            Ok(())
        }))
    }

    /// Whether a node is shown as down, but has not exited yet.
    pub(crate) fn is_stopping(&self, node: NodeId) -> bool {
        self.stopping.get(&node).is_some_and(|alive| alive.strong_count() > 0)
    }

    /// Stops all running brokers concurrently, and then the dedicated controllers.
    ///
    /// # Errors
    /// The error of the first node that did not stop cleanly.
    pub fn stop_all(&mut self, timeout: Duration) -> Result<()> {
        for node in self.nodes() {
            // A slow or full disk would prevent a clean shutdown. Stopping matters more than that.
            let _ = self.end_io_faults(node);
        }
        for task in self.draining.drain(..) {
            task.wait_for(Phase::Stopped, timeout)?;
        }
        // Brokers go first where that is possible, because controlled shutdown needs a controller.
        self.tasks().for_each(|task| task.request(Phase::BrokerStopped));
        self.tasks().try_for_each(|task| task.wait_for(Phase::BrokerStopped, timeout))?;
        let is_dedicated_controller = |node: &NodeId| {
            self.specs[node]
                .settings
                .get("process.roles")
                .is_some_and(|roles| roles == "controller")
        };
        let (controllers, brokers): (Vec<NodeId>, Vec<NodeId>) =
            self.running().into_iter().partition(is_dedicated_controller);
        for node in &controllers {
            // Fails if the controller is not frozen.
            let _ = self.thaw(*node);
        }
        let brokers = self.stop_concurrently(&brokers, timeout);
        brokers.and(self.stop_concurrently(&controllers, timeout))
    }

    fn stop_concurrently(&mut self, nodes: &[NodeId], timeout: Duration) -> Result<()> {
        let mut threads = Vec::new();
        for (node, running) in nodes.iter().filter_map(|node| self.running.remove_entry(node)) {
            threads.push((node, std::thread::spawn(move || running.stop(timeout))));
        }
        let mut result = Ok(());
        for (node, thread) in threads {
            let stopped = thread.join().unwrap_or_else(|_| Err(anyhow!("shutdown panicked")));
            result = result.and(stopped.with_context(|| format!("node {node}")));
        }
        result
    }

    /// Suspends a node. Its sockets stay open but it does not respond.
    ///
    /// # Errors
    /// The node is not running, is already frozen, or shares its runtime.
    pub fn freeze(&mut self, node: NodeId) -> Result<()> {
        match self.find(node)? {
            running if running.is_frozen() => bail!("node {node} is already frozen"),
            Running::Process(process) => process.freeze()?,
            Running::Thread(thread) => thread.freeze()?,
            Running::Task(_) => {
                bail!("node {node} shares its runtime and cannot be frozen; use another RunMode")
            }
        }
        self.note_frozen(node, true);
        Ok(())
    }

    /// Resumes a frozen node.
    ///
    /// # Errors
    /// The node is not frozen.
    pub fn thaw(&mut self, node: NodeId) -> Result<()> {
        match self.find(node)? {
            Running::Process(process) if process.is_frozen() => process.thaw()?,
            Running::Thread(thread) if thread.is_frozen() => thread.thaw(),
            _ => bail!("node {node} is not frozen"),
        }
        self.note_frozen(node, false);
        Ok(())
    }

    /// Returns the nodes that exited unexpectedly since the last call, and marks them as failed.
    ///
    /// # Errors
    /// A process's status cannot be read, or an in-process node cannot be freed.
    pub fn reap_exited(&mut self) -> Result<Vec<NodeId>> {
        let mut exited = Vec::new();
        for (node, running) in &mut self.running {
            let is_running = match running {
                Running::Process(process) => Ok(process.is_running()?),
                Running::Thread(thread) => thread.is_running(),
                Running::Task(task) => task.check().map(|()| true),
            };
            if !matches!(is_running, Ok(true)) {
                self.failed.insert(*node, is_running.err().map(|error| format!("{error:#}")));
                exited.push(*node);
            }
        }
        for node in &exited {
            let running = self.take(*node)?;
            if !running.has_started() {
                let cause = match &running {
                    Running::Process(process) => process.output(),
                    _ => self.output(*node),
                };
                self.failed_starts.insert(*node, cause);
            }
            match running {
                Running::Process(_) => {}
                Running::Thread(thread) => thread.kill()?,
                Running::Task(task) => self.draining.push(task),
            }
            if !self.has_fatal_disk_fault(*node)? {
                self.unreported.insert(*node);
            }
        }
        Ok(exited)
    }

    /// Fails, once for each exit, if a node has been reaped that no injected fault explains.
    pub(crate) fn report_exits(&mut self) -> Result<()> {
        match self.unreported.pop_first() {
            Some(node) => bail!("node {node} exited unexpectedly:\n{}", self.output(node)),
            None => Ok(()),
        }
    }

    fn tasks(&self) -> impl Iterator<Item = &NodeTask> {
        self.running.values().filter_map(|running| match running {
            Running::Task(task) => Some(task),
            _ => None,
        })
    }

    fn find(&mut self, node: NodeId) -> Result<&mut Running> {
        self.launch_of(node)?;
        self.running.get_mut(&node).with_context(|| format!("node {node} is not running"))
    }

    fn take(&mut self, node: NodeId) -> Result<Running> {
        self.launch_of(node)?;
        self.note_frozen(node, false);
        self.running.remove(&node).with_context(|| format!("node {node} is not running"))
    }

    /// A node's log directories.
    ///
    /// # Errors
    /// The node does not exist.
    pub fn log_dirs(&self, node: NodeId) -> Result<Vec<PathBuf>> {
        let settings = &self.launch_of(node)?.settings;
        let dirs = settings.get("log.dirs").or(settings.get("log.dir")).map_or("", String::as_str);
        Ok(dirs.split(',').map(|dir| PathBuf::from(dir.trim())).collect())
    }

    /// The directory at `index` in a node's `log.dirs`.
    pub(crate) fn log_dir(&self, node: NodeId, index: usize) -> Result<PathBuf> {
        let dirs = self.log_dirs(node)?;
        dirs.get(index).cloned().with_context(|| {
            format!(
                "index {index} is out of range: the log directories of node {node} are {dirs:?}"
            )
        })
    }
}

/// A child's variables. The settings of its agent link go here to keep the token off the disk.
fn environment(cluster_id: Option<&str>, link: Settings) -> Vec<(String, String)> {
    let variable = |key: String| format!("KAFKA_{}", key.to_uppercase().replace('.', "_"));
    let link = link.into_iter().map(|(key, value)| (variable(key), value));
    link.chain(cluster_id.map(|id| (CLUSTER_ID.to_owned(), id.to_owned()))).collect()
}

fn write_properties(spec: &NodeLaunch) -> Result<PathBuf> {
    RealDisk
        .create_dir_all(&spec.dir)
        .with_context(|| format!("cannot create {}", spec.dir.display()))?;
    let text = broker::config::properties::format(&spec.settings);
    let properties = spec.dir.join("server.properties");
    crate::generated_file::write(&properties, &text)?;
    Ok(properties)
}
