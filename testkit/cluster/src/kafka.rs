//! An Apache Kafka cluster for comparison, managed by `tools/reference-kafka/refkafka`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use controller::internal::INITIAL_ELR_KEY;
use parking_lot::Mutex;
use protocol::messages::MetadataResponse;
use rustix::process::{Pid, test_kill_process};
use storage::{DynDisk, RealDisk};
use tempfile::TempDir;
use testkit_client::Client;
use testkit_model::Engine;
use testkit_model::driver::{NodeFiles, NodeOperation, Process};
use testkit_model::internal::discard_unsynced_records;

use crate::driver::unsupported_on_kafka;
use crate::exit_guard::ExitGuard;
use crate::observe::first_metadata;
use crate::plan::FIRST_CONTROLLER_ID;
use crate::ports::PortLease;
use crate::{NodeId, NodeState};

/// The environment variable that overrides the script's path.
const SCRIPT: &str = "REFKAFKA";
/// Startup is retried, because an unrelated process may take a port while the JVM starts.
const ATTEMPTS: usize = 3;
/// JVM options for fast startup on few cores.
const JVM: &str = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xshare:auto -Djava.awt.headless=true";
const HEAP: &str = "256m";

/// A running Apache Kafka cluster. Dropping it stops it.
#[derive(Debug)]
pub struct KafkaCluster {
    script: PathBuf,
    directory: TempDir,
    ports: BTreeMap<NodeId, u16>,
    states: Mutex<BTreeMap<NodeId, NodeState>>,
    pub(crate) engine: Engine,
    #[doc(hidden)]
    pub starts_with_elr: bool,
    /// Runs `refkafka down` if this process dies, because the JVMs would outlive it.
    _guard: ExitGuard,
    _lease: PortLease,
}

impl KafkaCluster {
    /// Generous, because JVMs start slowly on a busy machine.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

    /// Locates `refkafka`: the `REFKAFKA` environment variable, or else the source checkout.
    ///
    /// # Errors
    /// The script or Java is missing.
    pub fn script() -> Result<PathBuf> {
        let relative = "../../tools/reference-kafka/refkafka";
        let script = std::env::var_os(SCRIPT)
            .map_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join(relative), PathBuf::from);
        ensure!(
            script.exists(),
            "{} not found; set {SCRIPT} to the path of refkafka",
            script.display()
        );
        let java = Command::new("java").arg("-version").output();
        ensure!(
            java.is_ok_and(|output| output.status.success()),
            "Apache Kafka needs `java` on the PATH"
        );
        Ok(script)
    }

    /// Starts the nodes and waits until each sees all as live. With `racks`, they are in r1, r2,
    /// ...
    ///
    /// # Errors
    /// The cluster does not start.
    pub fn start(
        script: &Path,
        nodes: NodeId,
        racks: bool,
        settings: &[(&str, &str)],
    ) -> Result<Self> {
        Self::start_with_controllers(script, nodes, 0, racks, settings)
    }

    /// Like [`KafkaCluster::start`], with the quorum on dedicated controllers whose ids start at
    /// 3000. With 0, every broker is also a controller.
    ///
    /// # Errors
    /// The cluster does not start.
    pub fn start_with_controllers(
        script: &Path,
        brokers: NodeId,
        controllers: NodeId,
        racks: bool,
        settings: &[(&str, &str)],
    ) -> Result<Self> {
        let start = || Self::try_start(script, brokers, controllers, racks, settings);
        (1..ATTEMPTS).find_map(|_| start().ok()).map_or_else(start, Ok)
    }

    fn try_start(
        script: &Path,
        brokers: NodeId,
        controllers: NodeId,
        racks: bool,
        settings: &[(&str, &str)],
    ) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("kafka-").tempdir()?;
        let lease = PortLease::acquire(2 * usize::try_from(brokers + controllers)?)?;
        let first = lease.first;
        // Each node has a client port followed by a controller port.
        let nodes = (1..=brokers).chain(FIRST_CONTROLLER_ID..FIRST_CONTROLLER_ID + controllers);
        let ports: BTreeMap<NodeId, u16> = nodes.zip((first..).step_by(2)).collect();
        let arguments = [script.as_os_str(), directory.path().as_os_str()];
        let guard = ExitGuard::new(r#""$1" down --dir "$2" --wipe"#, &arguments);
        let cluster = Self {
            script: script.to_owned(),
            directory,
            states: Mutex::new(ports.keys().map(|node| (*node, NodeState::Runs)).collect()),
            ports,
            engine: Engine::default(),
            starts_with_elr: !settings.contains(&(INITIAL_ELR_KEY, "false")),
            _guard: guard,
            _lease: lease,
        };
        let (count, port) = (brokers.to_string(), first.to_string());
        let mut arguments = vec!["--brokers", &count, "--port", &port, "--heap", HEAP];
        let dedicated = controllers.to_string();
        if controllers > 0 {
            arguments.extend(["--controllers", &dedicated]);
        }
        if !cluster.starts_with_elr {
            arguments.extend(["--feature", "eligible.leader.replicas.version=0"]);
        }
        let settings: Vec<String> =
            settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
        arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        arguments.extend(racks.then_some("--racks"));
        cluster.run("up", &arguments)?;
        cluster.wait_until_all_live()?;
        Ok(cluster)
    }

    /// Runs the script for this cluster.
    fn run(&self, command: &str, arguments: &[&str]) -> Result<()> {
        let mut line = Command::new(&self.script);
        line.arg(command).arg("--dir").arg(self.directory.path()).args(arguments);
        let output = line.env("REFKAFKA_JVM", JVM).output()?;
        let problem = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "refkafka {command} {arguments:?}: {problem}");
        Ok(())
    }

    pub(crate) fn operate(&self, node: NodeId, operation: NodeOperation) -> Result<()> {
        let (command, state) = match operation {
            NodeOperation::Start => ("start", NodeState::Runs),
            NodeOperation::Kill => ("kill", NodeState::IsDown),
            NodeOperation::Stop => ("stop", NodeState::IsDown),
            NodeOperation::Freeze => ("pause", NodeState::IsFrozen),
            NodeOperation::Thaw => ("resume", NodeState::Runs),
            NodeOperation::Wipe => ("wipe", NodeState::IsDown),
            NodeOperation::PowerLoss => return self.cut_power(node),
            _ => return unsupported_on_kafka(),
        };
        let is_start = command == "start";
        let is_down = matches!(self.state(node), NodeState::IsDown | NodeState::HasFailed);
        ensure!(is_down || !is_start, "node {node} is already running");
        let result = self.run("node", &[&node.to_string(), command]);
        // A node that is down stays down until it is started.
        if state == NodeState::IsDown || result.is_ok() && is_start == is_down {
            self.states.lock().entry(node).and_modify(|current| *current = state);
        }
        result
    }

    fn cut_power(&self, node: NodeId) -> Result<()> {
        if self.has_process(node) {
            if self.state(node) == NodeState::Runs && node < FIRST_CONTROLLER_ID {
                // The first one may have begun before the latest sync.
                (0..2).try_for_each(|_| self.wait_for_checkpoint(node))?;
            }
            self.operate(node, NodeOperation::Kill)?;
        }
        if self.log_dir(node).join(".kafka_cleanshutdown").exists() {
            return Ok(());
        }
        discard_unsynced_records(&self.files(node))
    }

    fn wait_for_checkpoint(&self, node: NodeId) -> Result<()> {
        let path = self.log_dir(node).join("recovery-point-offset-checkpoint");
        let written = || path.metadata().and_then(|file| file.modified()).ok();
        let (before, start) = (written(), std::time::Instant::now());
        while written() == before {
            ensure!(
                start.elapsed() < Self::TIMEOUT,
                "broker {node} writes no recovery points, so its unsynced records are unknown; \
                 lower log.flush.offset.checkpoint.interval.ms and log.initial.task.delay.ms"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// The ids of all nodes, running or not.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.ports.keys().copied().collect()
    }

    /// The node's lifecycle state.
    pub fn state(&self, node: NodeId) -> NodeState {
        match self.states.lock().get(&node).copied().unwrap_or(NodeState::IsDown) {
            NodeState::Runs if !self.has_process(node) => NodeState::HasFailed,
            state => state,
        }
    }

    pub(crate) fn processes(&self) -> Vec<Process> {
        let is_combined = self.ports.keys().all(|id| *id < FIRST_CONTROLLER_ID);
        let processes = self.nodes().into_iter().map(|id| {
            let broker = id < FIRST_CONTROLLER_ID;
            Process { id, state: self.state(id).into(), broker, controller: is_combined || !broker }
        });
        processes.collect()
    }

    /// The node's client address, as `host:port`.
    pub fn address(&self, node: NodeId) -> String {
        format!("127.0.0.1:{}", self.ports[&node])
    }

    /// Connects a test client to a broker.
    ///
    /// # Errors
    /// The connection fails.
    pub fn client(&self, node: NodeId) -> Result<Client> {
        Client::connect(&self.address(node), Self::TIMEOUT)
    }

    fn node_dir(&self, node: NodeId) -> PathBuf {
        self.directory.path().join(format!("node{node}"))
    }

    pub(crate) fn log_dir(&self, node: NodeId) -> PathBuf {
        self.node_dir(node).join("data")
    }

    pub(crate) fn files(&self, node: NodeId) -> NodeFiles {
        NodeFiles { disk: DynDisk::new(RealDisk), log_dirs: vec![self.log_dir(node)] }
    }

    /// The node's output across all restarts.
    pub fn output(&self, node: NodeId) -> String {
        fs::read_to_string(self.node_dir(node).join("log")).unwrap_or_default()
    }

    /// The brokers that run and are not frozen.
    pub fn responsive(&self) -> Vec<NodeId> {
        let mut nodes = self.nodes();
        // One that has exited is included, so that a wait for the brokers fails with its output.
        let states = self.states.lock();
        nodes.retain(|node| *node < FIRST_CONTROLLER_ID && states[node] == NodeState::Runs);
        nodes
    }

    pub(crate) fn responsive_brokers(&self) -> BTreeMap<NodeId, String> {
        self.responsive().into_iter().map(|node| (node, self.address(node))).collect()
    }

    /// Fetches metadata from the first broker that responds.
    ///
    /// # Errors
    /// No broker responds.
    pub fn metadata(&self) -> Result<MetadataResponse> {
        first_metadata(&self.responsive_brokers(), Self::TIMEOUT)
    }

    pub(crate) fn check_alive(&self, node: NodeId) -> Result<()> {
        ensure!(self.has_process(node), "node {node} exited:\n{}", self.output(node));
        Ok(())
    }

    fn has_process(&self, node: NodeId) -> bool {
        let Ok(pid) = fs::read_to_string(self.node_dir(node).join("pid")) else { return false };
        let parsed = pid.trim().parse().ok().and_then(Pid::from_raw);
        if parsed.is_none_or(|pid| test_kill_process(pid).is_err()) {
            return false;
        }
        let status = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
        // Zombies accept signals, and linger in containers without an init. macOS has no /proc, but
        // reaps orphans promptly.
        status.rsplit_once(") ").is_none_or(|(_, state)| !state.starts_with('Z'))
    }
}

impl Drop for KafkaCluster {
    fn drop(&mut self) {
        // Fails only if nothing is running.
        let _ = self.run("down", &[]);
    }
}
