//! The floor for produce throughput: three bare processes that exchange messages of the same sizes as
//! three brokers, and make the same file calls.
//!
//! Each is one thread that leads two partitions and follows the other four. A connection has one
//! request in progress, and a produce request is answered once both followers have fetched past it.
//! Nothing is decoded, validated or indexed, and offsets are byte positions.

mod node;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::NODES;
pub use node::serve;

/// The hidden subcommand that runs one node.
pub const SERVE: &str = "serve-floor";

/// The running processes. Each exits when its standard input closes.
pub struct Floor {
    processes: Vec<Child>,
    addresses: Vec<String>,
    data: TempDir,
}

impl Floor {
    /// Starts the nodes, for produce requests that each hold a batch of `batch_bytes`.
    pub fn start(batch_bytes: usize) -> Result<Floor> {
        let data = tempfile::tempdir()?;
        let mut floor = Floor { processes: Vec::new(), addresses: Vec::new(), data };
        for node in 1..=NODES {
            let directory = floor.data.path().join(node.to_string());
            std::fs::create_dir(&directory)?;
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(SERVE).arg(directory).arg(batch_bytes.to_string());
            floor.processes.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
            let output = floor.processes[node - 1].stdout.take().context("the output is piped")?;
            let address = BufReader::new(output).lines().next();
            floor.addresses.push(address.context("a node of the floor did not start")??);
        }
        for process in &mut floor.processes {
            let input = process.stdin.as_mut().context("the input is piped")?;
            writeln!(input, "{}", floor.addresses.join(" "))?;
        }
        Ok(floor)
    }

    pub fn address(&self, node: usize) -> String {
        self.addresses[node - 1].clone()
    }

    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Child::id).collect()
    }

    /// Checks that every node has written at least the acknowledged bytes.
    pub fn check_replicated(&self, acknowledged: u64) -> Result<()> {
        for node in 1..=NODES {
            let files = std::fs::read_dir(self.data.path().join(node.to_string()))?;
            let written = files.map(|file| Ok(file?.metadata()?.len())).sum::<Result<u64>>()?;
            ensure!(written >= acknowledged, "node {node} has {written} of {acknowledged} bytes");
        }
        Ok(())
    }
}

impl Drop for Floor {
    fn drop(&mut self) {
        // These calls fail only for a process that has already exited.
        self.processes.iter_mut().for_each(|process| drop(process.kill()));
        self.processes.iter_mut().for_each(|process| drop(process.wait()));
    }
}
