//! `bench failover`: how quickly the fast preset reacts to failures, and whether it reacts to load.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use testkit::client::{Client, batch_of};
use testkit::model::{Action, Condition, Preset};
use testkit::real::{Cluster, ClusterSpec, NodeId, Quorum, RunMode, partitions_of};

use crate::machine;
use crate::system::retry;
use crate::table::{self, Column};

const TOPIC: &str = "failover";
const BROKERS: [NodeId; 3] = [1, 2, 3];
const TIMEOUT: Duration = Duration::from_secs(90);
/// Longer than the session timeout.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct Options {
    /// Run the nodes as child processes instead of in this process
    #[arg(long)]
    processes: bool,
    /// Number of leader kills, and of follower stalls, in each column
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How long to watch a healthy cluster for spurious failovers, in each column
    #[arg(long = "seconds", default_value = "60", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Busy loops per core; each number gives a column
    #[arg(long, value_delimiter = ',', default_value = "0,4")]
    busy: Vec<usize>,
    /// Number of dedicated controllers [default: the preset's]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=9))]
    controllers: Option<i32>,
    /// Override a key of the preset (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let mut columns = Vec::new();
    for &per_core in &options.busy {
        let mut column = Column::new(&format!("{per_core} busy loops per core"));
        column.add("load average before", machine::load_average());
        with_busy_loops(per_core, || measure(options, &mut column))?;
        columns.push(column);
    }
    table::print(&columns);
    Ok(())
}

fn with_busy_loops(per_core: usize, work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    let is_done = AtomicBool::new(false);
    let cores = thread::available_parallelism()?.get();
    thread::scope(|scope| {
        for _ in 0..per_core * cores {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::black_box(());
                }
            });
        }
        let result = scope.spawn(work).join();
        is_done.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn measure(options: &Options, column: &mut Column) -> Result<()> {
    let mut cluster = start(options)?;
    let (writes, shrinks) = write_steadily(&cluster, options.duration)?;
    let failovers = leader_epochs(&cluster)?;
    column.add("healthy: acks=all writes", writes.to_string());
    column.add("healthy: spurious leader changes (limit 0)", failovers.to_string());
    column.add("healthy: checks that found a short ISR", shrinks.to_string());
    if options.processes {
        pause_all_nodes(&mut cluster)?;
        let changes = leader_epochs(&cluster)? - failovers;
        column.add("leader changes after all nodes pause for 2 s", changes.to_string());
    }
    let gaps = rounds(&mut cluster, options.rounds, kill_leader)?;
    column.add("leader kill to next write, median / worst (limit 1000 ms)", gaps);
    let gaps = rounds(&mut cluster, options.rounds, stall_follower)?;
    column.add("follower stall to ISR shrink, median / worst (limit 3000 ms)", gaps);
    Ok(())
}

/// Starts the cluster of `highwater up --preset fast --control`. Each broker leads one partition.
fn start(options: &Options) -> Result<Cluster> {
    let mut spec = ClusterSpec::default();
    for set in &options.sets {
        let (key, value) = set.split_once('=').context("--set: expected KEY=VALUE")?;
        spec.settings.insert(key.to_owned(), value.to_owned());
    }
    spec.apply_preset(Preset::Fast);
    if let Some(controllers) = options.controllers {
        spec.quorum = Quorum::Dedicated { controllers };
    }
    if !options.processes {
        spec.mode = RunMode::RuntimePerNode;
    }
    spec.fault_proxy = true;
    spec.timeout = TIMEOUT;
    let mut cluster = spec.start()?;
    let replicas: [&[NodeId]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    cluster.perform(&Action::create_topic(TOPIC, &replicas, &[("min.insync.replicas", "2")]))?;
    Ok(cluster)
}

/// The sum of the leader epochs, which grows whenever a leader is fenced.
fn leader_epochs(cluster: &Cluster) -> Result<i32> {
    Ok(partitions_of(&cluster.metadata()?, TOPIC).iter().map(|known| known.leader_epoch).sum())
}

fn write(client: &mut Client, partition: i32, acks: i16) -> Result<()> {
    let response = client.produce(TOPIC, partition, acks, batch_of(&[&[0; 1024]])?, TIMEOUT)?;
    ensure!(response.error_code == 0, "produce failed with error {}", response.error_code);
    Ok(())
}

/// Writes to each partition in turn. Returns the number of acknowledged writes, and how often a
/// partition's ISR was incomplete.
fn write_steadily(cluster: &Cluster, duration: Duration) -> Result<(u64, u64)> {
    let mut clients = Vec::new();
    for node in BROKERS {
        clients.push(cluster.client(node)?);
    }
    let (started, mut writes, mut shrinks) = (Instant::now(), 0, 0);
    while started.elapsed() < duration {
        for known in partitions_of(&clients[0].metadata()?, TOPIC) {
            shrinks += u64::from(known.isr_nodes.len() < BROKERS.len());
            if let Some(leader) = BROKERS.iter().position(|node| *node == known.leader_id) {
                writes += u64::from(write(&mut clients[leader], known.partition_index, -1).is_ok());
            }
        }
    }
    Ok((writes, shrinks))
}

/// As when a virtual machine is suspended. The controllers resume first, which is the worst order.
fn pause_all_nodes(cluster: &mut Cluster) -> Result<()> {
    let nodes = cluster.nodes();
    nodes.iter().try_for_each(|node| cluster.perform(&Action::freeze(*node)).map(drop))?;
    thread::sleep(PAUSE);
    nodes.iter().rev().try_for_each(|node| cluster.perform(&Action::thaw(*node)).map(drop))?;
    thread::sleep(PAUSE);
    Ok(())
}

/// Runs `round` with the leader of partition 0 and one of its followers, from a complete ISR.
fn rounds(
    cluster: &mut Cluster,
    count: u32,
    round: fn(&mut Cluster, NodeId, NodeId) -> Result<Duration>,
) -> Result<String> {
    let mut times = Vec::new();
    for _ in 0..count {
        cluster.wait_until_all_live()?;
        for partition in 0..3 {
            cluster.wait(Condition::on(TOPIC, partition).isr(&BROKERS))?;
        }
        // Varies the phase of the heartbeats and of the ISR check.
        thread::sleep(Duration::from_millis(rand::random_range(0..750)));
        let leader = cluster.snapshot(false).partition(TOPIC, 0).context("no partition")?.leader;
        write(&mut cluster.client(leader)?, 0, -1)?;
        times.push(round(cluster, leader, leader % 3 + 1)?.as_millis());
    }
    times.sort_unstable();
    Ok(format!("{} / {} ms", times[times.len() / 2], times[times.len() - 1]))
}

/// The time from the start of the kill to the next acknowledgement of an acks=all write.
fn kill_leader(cluster: &mut Cluster, leader: NodeId, follower: NodeId) -> Result<Duration> {
    let mut observer = cluster.client(follower)?;
    let killed = Instant::now();
    cluster.perform(&Action::kill(leader))?;
    retry(killed + TIMEOUT, "a write to the new leader", || {
        let known = partitions_of(&observer.metadata()?, TOPIC);
        let successor = known.iter().find(|known| known.partition_index == 0);
        let successor = successor.map_or(-1, |known| known.leader_id);
        ensure!(successor > 0 && successor != leader, "the leader is {successor}");
        write(&mut cluster.client(successor)?, 0, -1)
    })?;
    let gap = killed.elapsed();
    cluster.perform(&Action::start(leader))?;
    Ok(gap)
}

/// The time until a follower that stops fetching is out of the ISR. It keeps sending heartbeats,
/// so this is slower than for a follower that is frozen or dead.
fn stall_follower(cluster: &mut Cluster, leader: NodeId, follower: NodeId) -> Result<Duration> {
    let mut client = cluster.client(leader)?;
    let stalled = Instant::now();
    let fault = cluster.perform(&Action::hold("Fetch", Some(follower), Some(leader)))?.fault_ids[0];
    write(&mut client, 0, 1)?;
    retry(stalled + TIMEOUT, "the ISR to shrink", || {
        let known = partitions_of(&client.metadata()?, TOPIC);
        let known = known.iter().find(|known| known.partition_index == 0);
        ensure!(known.is_some_and(|known| !known.isr_nodes.contains(&follower)), "still in sync");
        Ok(())
    })?;
    let gap = stalled.elapsed();
    cluster.perform(&Action::release(fault))?;
    Ok(gap)
}
