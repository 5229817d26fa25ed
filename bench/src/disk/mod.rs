//! `bench disk`: how much disk work delays unrelated requests, and whether it causes elections, on
//! three combined nodes with default settings.

mod probes;

use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker::host::TEMPORARY_DIR_KEY;
use rustix::process::{Pid, Signal, kill_process};
use testkit::client::delete_topics_request;
use testkit::model::Action;
use testkit::real::Cluster;

use crate::create::produce_to_all;
use crate::machine;
use crate::table::{self, Column};

const NODES: i32 = 3;
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Workload {
    /// Every sync is delayed; needs strace and the privilege to trace
    SlowSyncs,
    /// One record to each of many new partitions
    NewPartitions,
}

#[derive(clap::Args)]
pub struct Options {
    /// Run only this workload
    #[arg(long)]
    only: Option<Workload>,
    /// Delay of each sync in the slow-syncs workload
    #[arg(long = "sync-seconds", default_value = "1", value_parser = crate::parse_seconds)]
    sync_delay: Duration,
    /// Minimum duration of the slow-syncs workload
    #[arg(long = "seconds", default_value = "30", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Number of partitions in the new-partitions workload
    #[arg(long, default_value_t = 10_000)]
    partitions: usize,
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]
    #[arg(long)]
    highwater: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let mut columns = Vec::new();
    if options.only != Some(Workload::NewPartitions) {
        let name = format!("syncs delayed by {:?}", options.sync_delay);
        columns.push(measure(options, &name, slow_syncs)?);
    }
    if options.only != Some(Workload::SlowSyncs) {
        let name = format!("{} new partitions", options.partitions);
        columns.push(measure(options, &name, new_partitions)?);
    }
    table::print(&columns);
    Ok(())
}

fn measure(
    options: &Options,
    name: &str,
    workload: fn(&Options, &mut Cluster) -> Result<()>,
) -> Result<Column> {
    let mut column = Column::new(name);
    column.add("load average before", machine::load_average());
    let binary = options.highwater.clone().map_or_else(testkit::real::find_binary, Ok)?;
    let durable = Cluster::builder().set(TEMPORARY_DIR_KEY, "");
    let mut cluster = durable.binary(binary).brokers(NODES).timeout(TIMEOUT).start()?;
    let probes = probes::Probes::start(&mut cluster)?;
    let started = Instant::now();
    workload(options, &mut cluster)?;
    column.add("duration", format!("{:.1} s", started.elapsed().as_secs_f64()));
    column.extend(probes.finish(&mut cluster)?);
    Ok(column)
}

/// Creates a topic that every node replicates. Partition `n` is led by node `n % 3 + 1`.
fn create_topic(
    cluster: &mut Cluster,
    topic: &str,
    partitions: usize,
    configs: &[(&str, &str)],
) -> Result<()> {
    let rotations: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    let assignments: Vec<&[i32]> = rotations.into_iter().cycle().take(partitions).collect();
    cluster.perform(&Action::create_topic(topic, &assignments, configs))?;
    Ok(())
}

fn new_partitions(options: &Options, cluster: &mut Cluster) -> Result<()> {
    create_topic(cluster, "many", options.partitions, &[])?;
    produce_to_all(&cluster.address(1), "many", options.partitions.try_into()?, b"first")?;
    // Include the next high watermark checkpoint.
    std::thread::sleep(Duration::from_secs(6));
    Ok(())
}

/// Causes every kind of sync: metadata records, log creation, first appends, `flush.messages`,
/// segment rolls, checkpoints and deletion.
fn slow_syncs(options: &Options, cluster: &mut Cluster) -> Result<()> {
    let pids = cluster.nodes().into_iter().filter_map(|node| cluster.pid(node));
    let _delays: Vec<SyncDelay> =
        pids.map(|pid| SyncDelay::attach(pid, options.sync_delay)).collect::<Result<_>>()?;
    let started = Instant::now();
    create_topic(cluster, "flushed", 3, &[("flush.messages", "1")])?;
    create_topic(cluster, "rolled", 3, &[("segment.bytes", "1048576")])?;
    produce_to_all(&cluster.address(1), "flushed", 3, b"durable")?;
    cluster.client(1)?.call(5, delete_topics_request(&["flushed"]))?;
    loop {
        produce_to_all(&cluster.address(1), "rolled", 3, &vec![0; 300_000])?;
        std::thread::sleep(Duration::from_millis(500));
        if started.elapsed() >= options.duration {
            return Ok(());
        }
    }
}

/// strace, delaying the syncs of one process. It detaches when dropped.
struct SyncDelay(Child);

impl SyncDelay {
    fn attach(pid: u32, delay: Duration) -> Result<SyncDelay> {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync,syncfs", "-e"]);
        strace.arg(format!("inject=fsync,fdatasync,syncfs:delay_enter={}", delay.as_micros()));
        strace.args(["-p", &pid.to_string()]);
        let mut attached = SyncDelay(strace.spawn().context("cannot run strace")?);
        let deadline = Instant::now() + TIMEOUT;
        while std::fs::read_to_string(format!("/proc/{pid}/status"))?.contains("TracerPid:\t0\n") {
            if let Some(status) = attached.0.try_wait()? {
                bail!("strace cannot attach to process {pid} ({status}); run as root");
            }
            ensure!(Instant::now() < deadline, "strace did not attach to process {pid}");
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(attached)
    }
}

impl Drop for SyncDelay {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
            let _ = self.0.wait();
        }
    }
}
