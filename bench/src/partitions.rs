//! Cost of thousands of idle partitions: creation, steady state and restart. Every broker
//! replicates every partition, and syncs as with `--data`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::machine;

#[derive(clap::Args)]
pub struct Options {
    /// Number of partitions
    #[arg(long, default_value_t = 10_000)]
    partitions: usize,
    /// Number of brokers
    #[arg(long, default_value_t = 3)]
    brokers: i32,
    /// Duration of each idle measurement
    #[arg(long = "seconds", default_value = "10", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]
    #[arg(long)]
    highwater: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let mut cluster = Cluster::builder()
        .binary(options.highwater.clone().map_or_else(testkit::real::find_binary, Ok)?)
        .brokers(options.brokers)
        .set(broker::host::TEMPORARY_DIR_KEY, "")
        .timeout(Duration::from_secs(180))
        .start()?;
    let replicas: Vec<i32> = (1..=options.brokers).collect();
    let partitions: Vec<Vec<i32>> = (0..options.partitions)
        .map(|at| {
            let mut rotated = replicas.clone();
            rotated.rotate_left(at % replicas.len());
            rotated
        })
        .collect();
    let wanted: Vec<&[i32]> = partitions.iter().map(Vec::as_slice).collect();
    let started = Instant::now();
    cluster.perform(&Action::create_topic("many", &wanted, &[]))?;
    println!("{} partitions, {} brokers", options.partitions, options.brokers);
    println!("created and known everywhere: {:.1} s", started.elapsed().as_secs_f64());
    wait_in_sync(&mut cluster, options)?;
    println!("all replicas in sync: {:.1} s", started.elapsed().as_secs_f64());
    std::thread::sleep(Duration::from_secs(3));
    show_idle(&cluster, options, "after creation")?;

    let started = Instant::now();
    cluster.perform(&Action::stop(1))?;
    println!("clean stop of node 1: {:.1} s", started.elapsed().as_secs_f64());
    restart(&mut cluster, options, "a clean stop")?;
    cluster.perform(&Action::kill(1))?;
    restart(&mut cluster, options, "kill -9")?;
    show_idle(&cluster, options, "after the restarts")
}

fn restart(cluster: &mut Cluster, options: &Options, what: &str) -> Result<()> {
    let started = Instant::now();
    cluster.perform(&Action::start(1))?;
    cluster.wait_until_all_live()?;
    let live = started.elapsed().as_secs_f64();
    wait_in_sync(cluster, options)?;
    let in_sync = started.elapsed().as_secs_f64();
    println!("start after {what}: live after {live:.1} s, all in sync after {in_sync:.1} s");
    Ok(())
}

fn wait_in_sync(cluster: &mut Cluster, options: &Options) -> Result<()> {
    cluster.wait_for("all replicas to be in sync", |cluster| {
        let metadata = cluster.client(options.brokers)?.metadata()?;
        let topic = metadata.topics.iter().find(|topic| topic.name.as_deref() == Some("many"));
        let partitions = &topic.context("no topic")?.partitions;
        let whole = partitions.iter().filter(|partition| {
            partition.leader_id >= 0 && partition.isr_nodes.len() == options.brokers as usize
        });
        let whole = whole.count();
        Ok(if whole == options.partitions {
            Ok(())
        } else {
            Err(format!("{whole} partitions are in sync"))
        })
    })
}

/// Prints the CPU usage, memory and open files of each idle node.
fn show_idle(cluster: &Cluster, options: &Options, when: &str) -> Result<()> {
    let mut before = Vec::new();
    for node in 1..=options.brokers {
        let pid = cluster.pid(node).context("the node is not running")?;
        before.push((node, pid, machine::cpu_time(pid)?));
    }
    std::thread::sleep(options.duration);
    for (node, pid, before) in before {
        let used = machine::cpu_time(pid)?.saturating_sub(before).as_secs_f64();
        let percent = used / options.duration.as_secs_f64() * 100.0;
        let resident = machine::resident_bytes(pid)? as f64 / 1e6;
        let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        println!(
            "idle node {node} {when}: {percent:.1} % of a core, {files} files, {resident:.0} MB"
        );
    }
    Ok(())
}
