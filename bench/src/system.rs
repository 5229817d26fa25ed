//! The cluster under test: Highwater, or Apache Kafka through `refkafka`.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{CreateTopicsRequest, DescribeQuorumRequest};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::client::Client;
use testkit::real::{find_binary, free_port_range};

use crate::machine;
use crate::table::Column;

/// Timeout for startup and topic creation.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between retries.
const PAUSE: Duration = Duration::from_millis(2);

/// Which systems to measure.
#[derive(clap::Args)]
pub struct Selection {
    /// Also measure Apache Kafka; needs Java and Maven
    #[arg(long)]
    kafka: bool,
    /// Measure only Kafka
    #[arg(long, requires = "kafka")]
    no_highwater: bool,
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]. Extra
    /// arguments for its `up` command are read from HIGHWATER_UP
    #[arg(long, value_name = "BINARY")]
    highwater: Option<PathBuf>,
    /// The Kafka launcher [default: REFKAFKA, or tools/reference-kafka/refkafka]
    #[arg(long, value_name = "SCRIPT")]
    refkafka: Option<PathBuf>,
}

impl Selection {
    /// Starts each selected system in turn and runs `workload` on it.
    pub fn measure(
        &self,
        nodes: usize,
        mut workload: impl FnMut(&mut System, &mut Column) -> Result<()>,
    ) -> Result<Vec<Column>> {
        let mut run = |name: &str, mut system: System| {
            let mut column = Column::new(name);
            column.add("load average before", machine::load_average());
            workload(&mut system, &mut column).map(|()| column)
        };
        let mut columns = Vec::new();
        if !self.no_highwater {
            let binary = self.highwater.clone().map_or_else(find_binary, Ok)?;
            columns.push(run("Highwater", System::highwater(&binary, nodes)?)?);
        }
        if self.kafka {
            let bundled = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/reference-kafka/refkafka");
            let default = || std::env::var_os("REFKAFKA").unwrap_or(bundled.into()).into();
            let script = self.refkafka.clone().unwrap_or_else(default);
            columns.push(run("Apache Kafka 4.4.0", System::kafka(&script, nodes)?)?);
        }
        Ok(columns)
    }
}

/// A started cluster. Dropping it kills its nodes.
pub struct System {
    started: Instant,
    /// Client port of each node, in node id order.
    pub ports: Vec<u16>,
    launcher: Child,
    pids: Pids,
    data: TempDir,
}

enum Pids {
    /// Printed once by `highwater up`.
    Printed(mpsc::Receiver<Vec<u32>>, Vec<u32>),
    /// Read from the files of `refkafka`.
    Files,
}

impl System {
    /// Launches `nodes` combined nodes with default settings, without waiting for them.
    pub fn highwater(binary: &Path, nodes: usize) -> Result<System> {
        let data = tempfile::tempdir()?;
        let directory = data.path();
        let first = free_port_range(2 * nodes as u16)?;
        let mut command = Command::new(binary);
        command.args(["up", "--processes", "--quiet", "--port", &first.to_string()]);
        command.arg("--data").arg(directory);
        command.args(std::env::var("HIGHWATER_UP").unwrap_or_default().split_whitespace());
        command.arg(format!("--brokers={nodes}")).stdin(Stdio::null()).stdout(Stdio::piped());
        let started = Instant::now();
        let mut launcher =
            command.spawn().with_context(|| format!("cannot run {}", binary.display()))?;
        let output = launcher.stdout.take().context("the output is piped")?;
        let (channel, pids) = mpsc::channel();
        std::thread::spawn(move || read_pids(BufReader::new(output), nodes, &channel));
        let pids = Pids::Printed(pids, Vec::new());
        Ok(System { started, ports: ports(first, nodes), launcher, pids, data })
    }

    /// Formats and launches `nodes` Kafka nodes. Formatting does not count as startup time.
    pub fn kafka(script: &Path, nodes: usize) -> Result<System> {
        let data = tempfile::tempdir()?;
        let directory = data.path();
        let first = free_port_range(2 * nodes as u16)?;
        let up = || {
            let mut command = Command::new(script);
            command.args(["up", "--port", &first.to_string(), "--dir"]).arg(directory);
            command.arg(format!("--brokers={nodes}")).stdin(Stdio::null()).stdout(Stdio::null());
            command
        };
        let formatted = up().arg("--no-start").status().context("refkafka cannot be run")?;
        ensure!(formatted.success(), "refkafka could not format: {formatted}");
        let started = Instant::now();
        let launcher = up().spawn()?;
        let pids = Pids::Files;
        Ok(System { started, ports: ports(first, nodes), launcher, pids, data })
    }

    /// When the processes were started.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// The client address of a node.
    pub fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1])
    }

    /// Process ids in node id order.
    pub fn pids(&self) -> Result<Vec<u32>> {
        match &self.pids {
            Pids::Printed(_, known) => {
                ensure!(known.len() == self.ports.len(), "the nodes' process ids are not known");
                Ok(known.clone())
            }
            Pids::Files => {
                (1..=self.ports.len()).map(|node| pid_of_file(self.data.path(), node)).collect()
            }
        }
    }

    /// Waits for the launcher to report the process ids.
    pub fn wait_for_pids(&mut self) -> Result<()> {
        if let Pids::Printed(channel, known) = &mut self.pids
            && known.is_empty()
        {
            *known =
                channel.recv_timeout(TIMEOUT).context("the launcher printed no process ids")?;
        }
        self.pids().map(|_| ())
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&self, node: usize) -> Result<()> {
        kill(self.pids()?[node - 1], Signal::KILL)
    }

    /// Connects to a node.
    pub fn client(&self, node: usize) -> Result<Client> {
        Client::connect(&self.address(node), Duration::from_secs(30))
    }

    /// Creates a fully replicated topic, waits until every partition serves requests, and returns
    /// the leaders.
    pub fn create_topic(&self, topic: &str, partitions: i32) -> Result<Vec<usize>> {
        let deadline = Instant::now() + TIMEOUT;
        retry(deadline, "the topic to be created", || {
            let response = self.client(1)?.call(
                5,
                CreateTopicsRequest {
                    timeout_ms: 25_000,
                    topics: vec![CreatableTopic {
                        name: topic.into(),
                        num_partitions: partitions,
                        replication_factor: self.ports.len() as i16,
                        ..Default::default()
                    }],
                    ..Default::default()
                },
            )?;
            let result = response.topics.first().context("no topic in the response")?;
            // TOPIC_ALREADY_EXISTS means that an earlier attempt succeeded.
            ensure!(matches!(result.error_code, 0 | 36), "error {}", result.error_code);
            Ok(())
        })?;
        let mut leaders = Vec::new();
        for node in 1..=self.ports.len() {
            leaders = retry(deadline, "the topic's leaders to be known", || {
                leaders_seen_by(&mut self.client(node)?, topic, partitions)
            })?;
        }
        let mut clients =
            (1..=self.ports.len()).map(|node| self.client(node)).collect::<Result<Vec<_>>>()?;
        for (partition, leader) in (0..).zip(&leaders) {
            retry(deadline, "the leader to serve requests", || {
                let (error, _) = clients[leader - 1].list_offset(topic, partition, -1)?;
                ensure!(error == 0, "error {error}");
                Ok(())
            })?;
        }
        Ok(leaders)
    }

    /// The first segment of partition 0 on node 1.
    #[cfg(target_os = "linux")]
    pub fn first_segment(&self, topic: &str) -> PathBuf {
        self.data.path().join(format!("node1/data/{topic}-0/{:020}.log", 0))
    }

    /// The node that leads the metadata quorum.
    pub fn controller(&self) -> Result<usize> {
        let response = self.client(1)?.call(
            1,
            DescribeQuorumRequest {
                topics: vec![TopicData {
                    topic_name: "__cluster_metadata".into(),
                    partitions: vec![PartitionData::default()],
                    ..Default::default()
                }],
                ..Default::default()
            },
        )?;
        let topic = response.topics.first().context("no topic in the DescribeQuorum response")?;
        let partition =
            topic.partitions.first().context("no partition in the DescribeQuorum response")?;
        ensure!(
            partition.error_code == 0,
            "DescribeQuorum failed with error {}",
            partition.error_code
        );
        Ok(usize::try_from(partition.leader_id)?)
    }
}

impl Drop for System {
    fn drop(&mut self) {
        // These calls fail only for processes that have already exited.
        let _ = self.launcher.kill();
        let _ = self.launcher.wait();
        for pid in self.pids().unwrap_or_default() {
            let _ = kill(pid, Signal::KILL);
        }
        // Let the killed processes close their files before the directory is removed.
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// Retries until success, or returns the last error after the deadline.
pub fn retry<T>(
    deadline: Instant,
    what: &str,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    loop {
        match attempt() {
            Ok(done) => return Ok(done),
            Err(error) if Instant::now() > deadline => {
                return Err(error.context(format!("timed out waiting for {what}")));
            }
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}

/// The leader of each partition; an error while one is missing.
pub fn leaders_seen_by(client: &mut Client, topic: &str, partitions: i32) -> Result<Vec<usize>> {
    let metadata = client.metadata()?;
    let known = metadata.topics.iter().find(|known| known.name.as_deref() == Some(topic));
    let mut leaders = vec![0; usize::try_from(partitions)?];
    for partition in &known.with_context(|| format!("no topic {topic}"))?.partitions {
        if partition.leader_id > 0 {
            leaders[partition.partition_index as usize] = partition.leader_id as usize;
        }
    }
    ensure!(!leaders.contains(&0), "a partition of {topic} has no leader");
    Ok(leaders)
}

fn ports(first: u16, nodes: usize) -> Vec<u16> {
    (0..nodes as u16).map(|node| first + 2 * node).collect()
}

fn pid_of_file(directory: &Path, node: usize) -> Result<u32> {
    let file = directory.join(format!("node{node}/pid"));
    let text = std::fs::read_to_string(&file)
        .with_context(|| format!("no process id in {}", file.display()))?;
    Ok(text.trim().parse()?)
}

/// Parses lines of the form `node 1 pid 123 port 9092`.
fn read_pids(output: impl BufRead, nodes: usize, channel: &mpsc::Sender<Vec<u32>>) {
    let mut pids = Vec::new();
    for line in output.lines() {
        let Ok(line) = line else { return };
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["node", _, "pid", pid, ..] = words[..] {
            pids.extend(pid.parse::<u32>());
        }
        if pids.len() == nodes {
            // The receiver is gone if the run has already failed.
            let _ = channel.send(std::mem::take(&mut pids));
        }
    }
}

fn kill(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no process id")?;
    Ok(kill_process(pid, signal)?)
}
