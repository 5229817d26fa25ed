//! Formats, starts and signals the JVMs of an Apache Kafka cluster. All its state is in the cluster's
//! directory, so `refkafka` can continue in another process.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, getpgid, kill_process};
use storage::{Disk, RealDisk};
use testkit_model::driver::NodeOperation;

use super::{Installation, Layout, unsupported_on_kafka};
use crate::spec::Settings;
use crate::{NodeId, generated_file};

const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Kafka 3 logs through Log4j 1, which without a configuration formats every debug message.
const LOG4J_1: &str = "log4j.rootLogger=WARN,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
";

/// Runs the nodes of one cluster.
#[derive(Debug)]
pub struct Launcher {
    /// The release that the nodes run.
    pub kafka: Installation,
    /// The nodes.
    pub layout: Layout,
    /// The directory with a subdirectory for each node.
    pub directory: PathBuf,
    /// Options of the JVMs, separated by spaces.
    pub jvm_options: String,
    /// The process group that the JVMs join. With 0, each has its own.
    pub process_group: i32,
}

impl Launcher {
    pub(super) fn node_dir(&self, node: NodeId) -> PathBuf {
        self.directory.join(format!("node{node}"))
    }

    /// Writes each node's configuration, as `adjust` leaves it, and formats its storage.
    ///
    /// # Errors
    /// A file cannot be written, or Kafka rejects the configuration.
    pub fn create(&self, adjust: &dyn Fn(NodeId, &mut Settings)) -> Result<()> {
        generated_file::write(&self.directory.join("log4j.properties"), LOG4J_1)?;
        for node in self.layout.nodes() {
            let mut properties = self.layout.properties(node, &self.directory);
            adjust(node, &mut properties);
            let escape = |text: &str| text.replace('\\', "\\\\").replace('\n', "\\n");
            let lines = properties.iter().map(|(key, value)| format!("{key}={}\n", escape(value)));
            RealDisk.create_dir_all(&self.node_dir(node))?;
            let path = self.node_dir(node).join("server.properties");
            generated_file::write(&path, &String::from_iter(lines))?;
        }
        self.format(&Vec::from_iter(self.layout.nodes()))
    }

    fn format(&self, nodes: &[NodeId]) -> Result<()> {
        let Layout { id, features, set, .. } = &self.layout;
        let has_own_dirs = set.contains_key("log.dirs") || set.contains_key("metadata.log.dir");
        let mut tools = Vec::new();
        for &node in nodes {
            let directory = self.node_dir(node);
            if self.layout.is_controller(node) || has_own_dirs {
                let mut tool = self.java(node, "kafka.tools.StorageTool");
                tool.args(["format", "-t", id, "-c"]).arg(directory.join("server.properties"));
                tool.args(features.iter().map(|feature| format!("--feature={feature}")));
                tools.push((node, self.spawn(node, tool)?));
            } else {
                // A broker needs only this file, which saves seconds of a JVM's time.
                let identity = format!("version=1\ncluster.id={id}\nnode.id={node}\n");
                fs::create_dir_all(directory.join("data"))?;
                fs::write(directory.join("data/meta.properties"), identity)?;
            }
        }
        tools.retain_mut(|(_, tool)| !tool.wait().is_ok_and(|status| status.success()));
        match tools.first() {
            Some((node, _)) => {
                bail!("{} cannot format node {node}:\n{}", self.kafka, self.output(*node))
            }
            None => Ok(()),
        }
    }

    /// A JVM that writes no file outside the cluster's directory.
    fn java(&self, node: NodeId, class: &str) -> Command {
        let prefix = self.layout.exec_prefix.replace("{n}", &node.to_string());
        let mut words =
            prefix.split_whitespace().map(PathBuf::from).chain([self.kafka.java.clone()]);
        let mut java = Command::new(words.next().unwrap_or_default());
        let (heap, directory) = (&self.layout.heap, self.directory.display());
        java.args(words).args([format!("-Xmx{heap}"), format!("-Xms{heap}")]);
        java.args(self.jvm_options.split_whitespace());
        let temporary = self.node_dir(node).join("tmp");
        java.args(["-XX:-UsePerfData", &format!("-Djava.io.tmpdir={}", temporary.display())]);
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        java.args(["-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dlog4j2.level=WARN"]);
        if self.kafka.release() < (4, 0) {
            java.arg(format!("-Dlog4j.configuration=file:{directory}/log4j.properties"));
        }
        java.arg("-cp").arg(self.kafka.libs.join("*")).arg(class);
        java
    }

    fn spawn(&self, node: NodeId, mut java: Command) -> Result<Child> {
        fs::create_dir_all(self.node_dir(node).join("tmp"))?;
        let log =
            File::options().create(true).append(true).open(self.node_dir(node).join("log"))?;
        java.current_dir(&self.directory).process_group(self.process_group);
        let child = java.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        child.with_context(|| format!("cannot start {}", java.get_program().display()))
    }

    /// The node's output across all restarts.
    pub fn output(&self, node: NodeId) -> String {
        fs::read_to_string(self.node_dir(node).join("log")).unwrap_or_default()
    }

    /// The node's process, if it has one.
    pub fn pid(&self, node: NodeId) -> Option<Pid> {
        let text = fs::read_to_string(self.node_dir(node).join("pid")).ok()?;
        let pid = Pid::from_raw(text.trim().parse().ok().filter(|pid| *pid > 0)?)?;
        // Another process may have got the id of one that has exited.
        let group = getpgid(Some(pid)).ok()?;
        if group != Pid::from_raw(self.process_group).unwrap_or(pid) {
            return None;
        }
        let status = fs::read_to_string(format!("/proc/{}/stat", text.trim())).unwrap_or_default();
        // Zombies accept signals, and linger in containers without an init. macOS has no /proc, but
        // reaps orphans promptly.
        status.rsplit_once(") ").is_none_or(|(_, state)| !state.starts_with('Z')).then_some(pid)
    }

    /// Starts, stops, kills, freezes, thaws or wipes a node. Starting one that runs does nothing.
    ///
    /// # Errors
    /// The node is not running, or does not stop.
    pub fn operate(&self, node: NodeId, operation: NodeOperation) -> Result<()> {
        let signal = match (operation, self.pid(node)) {
            (NodeOperation::Start, Some(_)) => return Ok(()),
            (NodeOperation::Start, None) => return self.start(node),
            (NodeOperation::Wipe, pid) => {
                pid.map_or(Ok(()), |pid| self.end(node, pid, Signal::KILL))?;
                fs::remove_dir_all(self.node_dir(node).join("data"))?;
                return self.format(&[node]);
            }
            (NodeOperation::Stop, Some(pid)) => return self.end(node, pid, Signal::TERM),
            (NodeOperation::Kill, Some(pid)) => return self.end(node, pid, Signal::KILL),
            (NodeOperation::Freeze, Some(pid)) => kill_process(pid, Signal::STOP),
            (NodeOperation::Thaw, Some(pid)) => kill_process(pid, Signal::CONT),
            (_, Some(_)) => return unsupported_on_kafka(),
            (_, None) => bail!("node {node} is not running"),
        };
        Ok(signal?)
    }

    fn start(&self, node: NodeId) -> Result<()> {
        let mut java = self.java(node, "kafka.Kafka");
        java.arg(self.node_dir(node).join("server.properties"));
        let mut child = self.spawn(node, java)?;
        fs::write(self.node_dir(node).join("pid"), child.id().to_string())?;
        std::thread::spawn(move || child.wait());
        Ok(())
    }

    fn end(&self, node: NodeId, pid: Pid, signal: Signal) -> Result<()> {
        kill_process(pid, signal)?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.pid(node).is_some() {
            ensure!(Instant::now() < deadline, "node {node} did not stop in {STOP_TIMEOUT:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Kills the nodes that run.
    pub fn kill_all(&self) {
        self.layout.nodes().for_each(|node| drop(self.operate(node, NodeOperation::Kill)));
    }

    /// Removes what the launcher and its stopped nodes have written to the cluster's directory. Any
    /// other file stays.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove_files(&self) -> Result<()> {
        let remove = |path: PathBuf, operation: fn(PathBuf) -> io::Result<()>| {
            let harmless = [ErrorKind::NotFound, ErrorKind::DirectoryNotEmpty];
            match operation(path.clone()) {
                Err(error) if harmless.contains(&error.kind()) => Ok(()),
                result => result.with_context(|| format!("cannot remove {}", path.display())),
            }
        };
        let tier = self.directory.join("remote-storage");
        for node in self.layout.nodes() {
            let directory = self.node_dir(node);
            for name in ["data", "tmp"] {
                remove(directory.join(name), fs::remove_dir_all)?;
            }
            for name in ["server.properties", "log", "pid"] {
                remove(directory.join(name), fs::remove_file)?;
            }
            remove(directory, fs::remove_dir)?;
            let properties = self.layout.properties(node, &self.directory);
            if properties.get("rsm.config.dir").is_some_and(|path| tier.as_os_str() == &**path) {
                remove(tier.clone(), fs::remove_dir_all)?;
            }
        }
        remove(self.directory.join("log4j.properties"), fs::remove_file)
    }
}
