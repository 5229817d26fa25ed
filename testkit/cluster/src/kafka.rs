//! An Apache Kafka cluster for comparison, managed by `tools/reference-kafka/refkafka`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::MetadataResponse;
use protocol::messages::metadata_response::MetadataResponsePartition;
use rustix::process::{Pid, test_kill_process};
use tempfile::TempDir;

use super::exit_guard::ExitGuard;
use super::plan::FIRST_CONTROLLER_ID;
use super::ports::PortLease;
use super::topics::{create_topic_request, partitions_of, read_log_files};
use super::view::live_nodes;
use super::{NodeId, NodeState, RealCluster};
use testkit_client::{Client, ReadRecord};

/// The environment variable that overrides the script's path.
const SCRIPT: &str = "REFKAFKA";
/// Startup is retried, because an unrelated process may take a port while the JVM starts.
const ATTEMPTS: usize = 3;
/// Generous, because JVMs start slowly on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// JVM options for fast startup on few cores.
const JVM: &str = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xshare:auto -Djava.awt.headless=true";
const HEAP: &str = "256m";

/// A running Apache Kafka cluster. Dropping it stops it.
#[derive(Debug)]
pub struct KafkaCluster {
    script: PathBuf,
    directory: TempDir,
    ports: BTreeMap<NodeId, u16>,
    running: BTreeSet<NodeId>,
    frozen: BTreeSet<NodeId>,
    /// Runs `refkafka down` if this process dies, because the JVMs would outlive it.
    _guard: ExitGuard,
    _lease: PortLease,
}

impl KafkaCluster {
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
        let (mut ports, mut running) = (BTreeMap::new(), BTreeSet::new());
        let nodes = (1..=brokers).chain(FIRST_CONTROLLER_ID..FIRST_CONTROLLER_ID + controllers);
        for (node, port) in nodes.zip((first..).step_by(2)) {
            ports.insert(node, port);
            running.insert(node);
        }
        let arguments = [script.as_os_str(), directory.path().as_os_str()];
        let guard = ExitGuard::new(r#""$1" down --dir "$2" --wipe"#, &arguments);
        let cluster = Self {
            script: script.to_owned(),
            directory,
            ports,
            running,
            frozen: BTreeSet::new(),
            _guard: guard,
            _lease: lease,
        };
        let (count, port) = (brokers.to_string(), first.to_string());
        let mut arguments = vec!["--brokers", &count, "--port", &port, "--heap", HEAP];
        let dedicated = controllers.to_string();
        if controllers > 0 {
            arguments.extend(["--controllers", &dedicated]);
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

    fn node_command(&self, node: NodeId, node_command: &str) -> Result<()> {
        self.run("node", &[&node.to_string(), node_command])
    }

    fn node_dir(&self, node: NodeId) -> PathBuf {
        self.directory.path().join(format!("node{node}"))
    }

    pub(crate) fn log_dir(&self, node: NodeId) -> PathBuf {
        self.node_dir(node).join("data")
    }

    /// The node's output across all restarts.
    pub fn output(&self, node: NodeId) -> String {
        fs::read_to_string(self.node_dir(node).join("log")).unwrap_or_default()
    }

    /// The brokers that run and are not frozen.
    pub fn responsive(&self) -> Vec<NodeId> {
        let nodes = self.running.difference(&self.frozen).copied();
        nodes.filter(|node| *node < FIRST_CONTROLLER_ID).collect()
    }

    /// Fetches metadata from the first broker that responds.
    ///
    /// # Errors
    /// No broker responds.
    pub fn metadata(&self) -> Result<MetadataResponse> {
        let mut last = None;
        for node in self.responsive() {
            match self.client(node).and_then(|mut client| client.metadata()) {
                Ok(metadata) => return Ok(metadata),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no broker is running")))
    }

    /// Waits until `condition` accepts the metadata of every responsive node.
    ///
    /// # Errors
    /// A node exits or the wait times out.
    pub fn wait_for_all(
        &self,
        what: &str,
        condition: impl Fn(&MetadataResponse) -> std::result::Result<(), String>,
    ) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        for node in self.responsive() {
            loop {
                let seen = self.client(node).and_then(|mut client| client.metadata());
                let seen = match seen.map(|metadata| condition(&metadata)) {
                    Ok(Ok(())) => break,
                    Ok(Err(seen)) => seen,
                    Err(error) => format!("{error:#}"),
                };
                ensure!(self.has_process(node), "node {node} exited:\n{}", self.output(node));
                ensure!(
                    Instant::now() < deadline,
                    "timed out waiting for {what} on node {node}: {seen}"
                );
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Waits until every responsive node reports exactly the responsive nodes as live.
    ///
    /// # Errors
    /// A node exits or the wait times out.
    pub fn wait_until_all_live(&self) -> Result<()> {
        let nodes = self.responsive();
        self.wait_for_all("all brokers to be live", |metadata| {
            let live = live_nodes(metadata);
            if live == nodes { Ok(()) } else { Err(format!("live brokers: {live:?}")) }
        })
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

impl RealCluster for KafkaCluster {
    fn kind(&self) -> &'static str {
        "kafka"
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.ports.keys().copied().collect()
    }

    fn state(&self, node: NodeId) -> NodeState {
        match self.running.contains(&node) {
            false => NodeState::IsDown,
            true if self.frozen.contains(&node) => NodeState::IsFrozen,
            true => NodeState::Runs,
        }
    }

    fn start(&mut self, node: NodeId) -> Result<()> {
        ensure!(!self.running.contains(&node), "node {node} is already running");
        self.node_command(node, "start")?;
        self.running.insert(node);
        Ok(())
    }

    fn kill(&mut self, node: NodeId) -> Result<()> {
        self.frozen.remove(&node);
        self.running.remove(&node);
        self.node_command(node, "kill")
    }

    fn stop(&mut self, node: NodeId) -> Result<()> {
        self.running.remove(&node);
        self.node_command(node, "stop")
    }

    fn freeze(&mut self, node: NodeId) -> Result<()> {
        self.frozen.insert(node);
        self.node_command(node, "pause")
    }

    fn thaw(&mut self, node: NodeId) -> Result<()> {
        self.frozen.remove(&node);
        self.node_command(node, "resume")
    }

    fn address(&self, node: NodeId) -> String {
        format!("127.0.0.1:{}", self.ports[&node])
    }

    fn client(&self, node: NodeId) -> Result<Client> {
        Client::connect(&self.address(node), TIMEOUT)
    }

    fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let node = *self.responsive().first().context("no broker is running")?;
        let request = create_topic_request(topic, partitions, configs);
        let response = self.client(node)?.call(5, request)?;
        let result = response.topics.first().context("CreateTopics response has no topic")?;
        let (code, message) = (result.error_code, &result.error_message);
        ensure!(code == 0, "topic {topic}: error {code}: {message:?}");
        self.wait_for_all("the topic", |metadata| {
            let known = partitions_of(metadata, topic);
            let led = known.iter().filter(|partition| partition.leader_id >= 0).count();
            if led == partitions.len() { Ok(()) } else { Err(format!("{known:?}")) }
        })
    }

    fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition> {
        let known = partitions_of(&self.metadata()?, topic);
        let found = known.into_iter().find(|candidate| candidate.partition_index == partition);
        found.with_context(|| format!("no partition {topic}-{partition}"))
    }

    fn read_replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<ReadRecord>> {
        read_log_files(&self.log_dir(node).join(format!("{topic}-{partition}")))
    }

    fn driver(&mut self) -> Option<Box<dyn testkit_model::Driver + '_>> {
        Some(Box::new(crate::driver::KafkaDriver(self)))
    }
}
