//! The benchmark program. `docs/reference/performance.md` has its commands and current results.

// Some shared code is used only by the subcommands that need Linux to compile.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

#[cfg(target_os = "linux")]
mod compare;
mod create;
mod disk;
mod failover;
#[cfg(target_os = "linux")]
mod fetch;
mod lab;
mod load;
mod machine;
mod partitions;
mod purgatory;
mod system;
mod table;
mod tier;

use anyhow::{Result, ensure};
use clap::Parser;

/// Benchmarks Highwater, optionally next to Apache Kafka. Build `highwater` with --release first.
#[derive(Parser)]
enum Command {
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    Cluster(compare::compat::ClusterOptions),
    /// Highwater against a warm Kafka, in interleaved rounds; takes 15 to 25 minutes
    #[cfg(target_os = "linux")]
    Compare(compare::Options),
    /// Creating and writing a large topic with `highwater up`, and then stopping
    Create(create::Options),
    /// Delays of unrelated requests during slow syncs and mass log creation
    Disk(disk::Options),
    /// Failover and ISR shrink times with `--preset fast`, and its stability under CPU load
    Failover(failover::Options),
    /// The fetch path of one node, compared with a bare sendfile loop
    #[cfg(target_os = "linux")]
    Fetch(fetch::Options),
    /// Response times of the lab's engine, with 100,000 events and with 1,000 partitions
    Lab,
    /// Creation, idle cost and restart with thousands of partitions
    Partitions(partitions::Options),
    /// The purgatory and its timing wheel
    Purgatory,
    #[cfg(target_os = "linux")]
    #[command(name = fetch::sendfile::SERVE, hide = true)]
    ServeFile { arguments: Vec<String> },
    #[cfg(target_os = "linux")]
    #[command(name = compare::floor::SERVE, hide = true)]
    ServeFloor { directory: std::path::PathBuf, batch_bytes: usize },
    /// CPU time of copying segments to the remote tier and reading them, at two sizes
    Tier(tier::Options),
}

fn main() -> Result<()> {
    let command = Command::parse();
    ensure!(cfg!(target_os = "linux"), "the benchmarks read /proc and need Linux");
    match command {
        #[cfg(target_os = "linux")]
        Command::Cluster(options) => compare::compat::run(options)?,
        #[cfg(target_os = "linux")]
        Command::Fetch(options) => fetch::run(&options)?,
        #[cfg(target_os = "linux")]
        Command::Compare(options) => compare::run(&options)?,
        Command::Create(options) => create::run(&options)?,
        Command::Disk(options) => disk::run(&options)?,
        Command::Failover(options) => failover::run(&options)?,
        Command::Partitions(options) => partitions::run(&options)?,
        Command::Lab => lab::run()?,
        Command::Purgatory => purgatory::run(),
        Command::Tier(options) => tier::run(&options)?,
        #[cfg(target_os = "linux")]
        Command::ServeFile { arguments } => fetch::sendfile::serve(&arguments)?,
        #[cfg(target_os = "linux")]
        Command::ServeFloor { directory, batch_bytes } => {
            return compare::floor::serve(&directory, batch_bytes);
        }
    }
    machine::print();
    Ok(())
}

fn parse_seconds(text: &str) -> Result<std::time::Duration> {
    Ok(std::time::Duration::try_from_secs_f64(text.parse()?)?)
}
