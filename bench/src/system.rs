//! The cluster under test: Highwater, or Apache Kafka through `refkafka`.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::{CreateTopicsRequest, DescribeQuorumRequest};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::client::{Client, delete_topics_request, metadata_request};
use testkit::real::{ExitGuard, find_binary, free_port_range};

use crate::machine;
use crate::table::Column;

/// Timeout for startup and topic creation.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between retries.
const PAUSE: Duration = Duration::from_millis(2);

pub const KAFKA_NAME: &str = "Apache Kafka 4.4.0";

/// Which systems to measure.
#[derive(clap::Args)]
pub struct Selection {
    /// Also measure Apache Kafka; needs Java and Maven
    #[arg(long)]
    pub kafka: bool,
    /// Measure only Kafka
    #[arg(long, requires = "kafka")]
    pub no_highwater: bool,
    #[command(flatten)]
    pub programs: Programs,
}

/// The programs that start each system.
#[derive(clap::Args)]
pub struct Programs {
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]. Extra
    /// arguments for its `up` command are read from HIGHWATER_UP
    #[arg(long, value_name = "BINARY")]
    highwater: Option<PathBuf>,
    /// The Kafka launcher [default: REFKAFKA, or tools/reference-kafka/refkafka]
    #[arg(long, value_name = "SCRIPT")]
    refkafka: Option<PathBuf>,
}

impl Programs {
    pub fn highwater(&self) -> Result<PathBuf> {
        self.highwater.clone().map_or_else(find_binary, Ok)
    }

    pub fn refkafka(&self) -> PathBuf {
        let bundled = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/reference-kafka/refkafka");
        let default = || std::env::var_os("REFKAFKA").unwrap_or(bundled.into()).into();
        self.refkafka.clone().unwrap_or_else(default)
    }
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
            let binary = self.programs.highwater()?;
            columns.push(run("Highwater", System::highwater(&binary, nodes, &[])?)?);
        }
        if self.kafka {
            columns.push(run(KAFKA_NAME, System::kafka(&self.programs.refkafka(), nodes, &[])?)?);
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
    /// When the launcher printed its `ready` line.
    ready: Arc<OnceLock<Instant>>,
    /// Kills the nodes, which may be paused, if the benchmark is interrupted.
    guard: Option<ExitGuard>,
    data: TempDir,
}

enum Pids {
    /// Printed once by `highwater up`.
    Printed(mpsc::Receiver<Vec<u32>>, Vec<u32>),
    /// Read from the files of `refkafka`.
    Files,
}

impl System {
    /// Launches `nodes` combined nodes without waiting for them. `flags` are passed to `up`.
    pub fn highwater(binary: &Path, nodes: usize, flags: &[&str]) -> Result<System> {
        let data = tempfile::tempdir()?;
        let directory = data.path();
        let first = free_port_range(2 * nodes as u16)?;
        let mut command = Command::new(binary);
        command.args(["up", "--processes", "--quiet", "--port", &first.to_string()]);
        command.arg("--data").arg(directory).args(flags);
        command.args(std::env::var("HIGHWATER_UP").unwrap_or_default().split_whitespace());
        command.arg(format!("--brokers={nodes}")).stdin(Stdio::null()).stdout(Stdio::piped());
        let started = Instant::now();
        let mut launcher =
            command.spawn().with_context(|| format!("cannot run {}", binary.display()))?;
        let ready = Arc::default();
        let pids = Pids::Printed(follow_output(&mut launcher, nodes, &ready)?, Vec::new());
        Ok(System { started, ports: ports(first, nodes), launcher, pids, ready, guard: None, data })
    }

    /// Formats and launches `nodes` Kafka nodes. Formatting does not count as startup time.
    pub fn kafka(script: &Path, nodes: usize, flags: &[&str]) -> Result<System> {
        let data = tempfile::tempdir()?;
        let directory = data.path();
        let first = free_port_range(2 * nodes as u16)?;
        // Without a binary the script calls Cargo, whose time would count as Kafka's.
        let launcher = std::env::current_exe()?.with_file_name("highwater");
        let up = || {
            let mut command = Command::new(script);
            command.env("HIGHWATER_BIN", if launcher.exists() { &launcher } else { Path::new("") });
            command.args(["up", "--port", &first.to_string(), "--dir"]).arg(directory).args(flags);
            command.arg(format!("--brokers={nodes}")).stdin(Stdio::null()).stdout(Stdio::null());
            command
        };
        let formatted = up().arg("--no-start").status().context("refkafka cannot be run")?;
        ensure!(formatted.success(), "refkafka could not format: {formatted}");
        let started = Instant::now();
        let mut launcher = up().stdout(Stdio::piped()).spawn()?;
        let (ready, pids) = (Arc::default(), Pids::Files);
        follow_output(&mut launcher, nodes, &ready)?;
        Ok(System { started, ports: ports(first, nodes), launcher, pids, ready, guard: None, data })
    }

    /// When the processes were started.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// Waits for the launcher's `ready` line and returns the time from the start to that line.
    pub fn time_to_ready(&self) -> Result<Duration> {
        retry(self.started + TIMEOUT, "the `ready` line", || {
            Ok(*self.ready.get().context("the launcher has not printed it")? - self.started)
        })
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
        let pids: Vec<String> = self.pids()?.iter().map(u32::to_string).collect();
        let script = format!("kill -KILL {}; sleep 1; rm -rf -- \"$1\"", pids.join(" "));
        self.guard = Some(ExitGuard::new(&script, &[self.data.path().as_os_str()]));
        Ok(())
    }

    /// The CPU time of all nodes.
    pub fn cpu_time(&self) -> Result<Duration> {
        self.pids()?.into_iter().map(machine::cpu_time).sum()
    }

    /// The memory of all nodes by one of the measures in [`machine`].
    pub fn megabytes(&self, measure: fn(u32) -> Result<u64>) -> Result<f64> {
        let bytes: u64 = self.pids()?.into_iter().map(measure).sum::<Result<_>>()?;
        Ok(bytes as f64 / 1e6)
    }

    /// Waits until the nodes together use less than a quarter of a core, for at most `limit`.
    pub fn settle(&self, limit: Duration) -> Result<()> {
        let (window, deadline) = (limit / 10, Instant::now() + limit);
        while Instant::now() < deadline {
            let before = self.cpu_time()?;
            std::thread::sleep(window);
            if self.cpu_time()?.saturating_sub(before) < window / 4 {
                break;
            }
        }
        Ok(())
    }

    /// Sends a signal to a node.
    pub fn signal(&self, node: usize, signal: Signal) -> Result<()> {
        kill(self.pids()?[node - 1], signal)
    }

    /// Sends a signal to every node.
    pub fn signal_all(&self, signal: Signal) -> Result<()> {
        self.pids()?.into_iter().try_for_each(|pid| kill(pid, signal))
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&self, node: usize) -> Result<()> {
        self.signal(node, Signal::KILL)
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

    /// Deletes a topic and waits until every node has removed its files.
    pub fn delete_topic(&self, topic: &str) -> Result<()> {
        let response = self.client(1)?.call(5, delete_topics_request(&[topic]))?;
        let error = response.responses.first().context("no topic in the response")?.error_code;
        ensure!(error == 0, "deleting {topic} failed with error {error}");
        let prefix = format!("{topic}-");
        retry(Instant::now() + TIMEOUT, "the deleted topic's files to be removed", || {
            std::thread::sleep(Duration::from_millis(50));
            for node in 1..=self.ports.len() {
                for entry in std::fs::read_dir(self.data.path().join(format!("node{node}/data")))? {
                    let name = entry?.file_name();
                    ensure!(!name.to_string_lossy().starts_with(&prefix), "{name:?} remains");
                }
            }
            Ok(())
        })
    }

    /// Writes out the file system's dirty pages, so that no writeback runs during a measurement.
    #[cfg(target_os = "linux")]
    pub fn flush(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(std::fs::File::open(self.data.path())?)?)
    }

    /// The first segment of a replica.
    #[cfg(target_os = "linux")]
    pub fn first_segment(&self, node: usize, topic: &str, partition: i32) -> PathBuf {
        self.data.path().join(format!("node{node}/data/{topic}-{partition}/{:020}.log", 0))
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
    let mut leaders = vec![0; usize::try_from(partitions)?];
    for partition in partitions_seen_by(client, topic)? {
        if partition.leader_id > 0 {
            leaders[partition.partition_index as usize] = partition.leader_id as usize;
        }
    }
    ensure!(!leaders.contains(&0), "a partition of {topic} has no leader");
    Ok(leaders)
}

/// The metadata of a topic's partitions, in no particular order.
pub fn partitions_seen_by(
    client: &mut Client,
    topic: &str,
) -> Result<Vec<MetadataResponsePartition>> {
    let known = client.call(12, metadata_request(Some(&[topic])))?.topics.pop();
    Ok(known.with_context(|| format!("no topic {topic}"))?.partitions)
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

/// Reads the launcher's output in a thread. The channel receives the process ids.
fn follow_output(
    launcher: &mut Child,
    nodes: usize,
    ready: &Arc<OnceLock<Instant>>,
) -> Result<mpsc::Receiver<Vec<u32>>> {
    let output = BufReader::new(launcher.stdout.take().context("the output is piped")?);
    let (channel, pids) = mpsc::channel();
    let ready = Arc::clone(ready);
    std::thread::spawn(move || read_output(output, nodes, &channel, &ready));
    Ok(pids)
}

/// Parses lines of the form `node 1 pid 123 port 9092`, and notes the time of the `ready` line.
fn read_output(
    output: impl BufRead,
    nodes: usize,
    channel: &mpsc::Sender<Vec<u32>>,
    ready: &OnceLock<Instant>,
) {
    let mut pids = Vec::new();
    for line in output.lines() {
        let Ok(line) = line else { return };
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["node", _, "pid", pid, ..] = words[..] {
            pids.extend(pid.parse::<u32>());
        }
        if words.first() == Some(&"ready") {
            ready.get_or_init(Instant::now);
        }
        if pids.len() == nodes {
            // The receiver is gone if the ids come from files or the run has already failed.
            let _ = channel.send(std::mem::take(&mut pids));
        }
    }
}

fn kill(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no process id")?;
    Ok(kill_process(pid, signal)?)
}
