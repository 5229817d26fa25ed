//! `bench fetch`: measures the fetch path of one node, next to a bare `sendfile` loop over the
//! same segment file. CPU figures are the server's alone.

mod idle;
mod parked;
mod reader;
pub mod sendfile;
mod slices;
pub mod tail;
pub mod throughput;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::machine;
use crate::system::{Selection, System};
use crate::table::{self, Column};
use sendfile::Framing;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Workload {
    Throughput,
    Tail,
    Parked,
    Idle,
    Slices,
}

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    systems: Selection,
    /// The workloads to run
    #[arg(long, value_delimiter = ',', default_value = "throughput,tail,parked,idle")]
    only: Vec<Workload>,
    /// Duration of each measurement
    #[arg(long = "seconds", default_value = "10", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Size of the log that is read; it must fit in one segment
    #[arg(long, default_value_t = 800)]
    megabytes: usize,
    /// Maximum size of a fetch
    #[arg(long, default_value_t = 1024)]
    fetch_kb: usize,
    /// Connection counts for the throughput workload
    #[arg(long, value_delimiter = ',', default_value = "1,4,64")]
    connections: Vec<usize>,
    /// Partition counts for the idle workload
    #[arg(long, value_delimiter = ',', default_value = "200,1000")]
    partitions: Vec<i32>,
    /// Concurrent consumers in the idle workload
    #[arg(long, default_value_t = 50)]
    pollers: usize,
    /// Concurrent delayed fetches in the parked workload
    #[arg(long, default_value_t = 10_000)]
    parked: usize,
    /// Latency samples in the tail workload
    #[arg(long, default_value_t = 1000)]
    records: usize,
}

pub fn run(options: &Options) -> Result<()> {
    if options.only.contains(&Workload::Slices) {
        slices::measure(options)?;
    }
    if options.only != [Workload::Slices] {
        let mut columns = Vec::new();
        let systems = options
            .systems
            .measure(1, |node, column| measure(options, node, column, &mut columns))?;
        columns.extend(systems);
        table::print(&columns);
    }
    Ok(())
}

/// Measures one node. The first node's segment file is also used to fill `baselines`.
fn measure(
    options: &Options,
    node: &mut System,
    column: &mut Column,
    baselines: &mut Vec<Column>,
) -> Result<()> {
    node.create_topic("ready", 1)?;
    node.wait_for_pids()?;
    if options.only.contains(&Workload::Throughput) {
        let shape = throughput::Shape { partitions: 1, fetch_kb: options.fetch_kb, copies: false };
        let log = throughput::fill(node, options.megabytes, shape)?;
        if baselines.is_empty() {
            let files = log.segments(node);
            let framed = throughput::fetch_framing(node, &log)?;
            for (name, framing) in [("bare loop", Framing::BARE), ("framed loop", framed)] {
                let mut baseline = Column::new(name);
                for &connections in &options.connections {
                    let rate =
                        throughput::bare(&files, &log, connections, framing, options.duration)?;
                    rate.report(&mut baseline, connections);
                }
                baselines.push(baseline);
            }
        }
        for &connections in &options.connections {
            throughput::node(node, &log, connections, options.duration)?
                .report(column, connections);
        }
    }
    if options.only.contains(&Workload::Tail) {
        let [p50, p99] = tail::latencies_ms(node, options.records)?;
        column.add("produce to fetch response, p50 / p99", format!("{p50:.2} / {p99:.2} ms"));
    }
    if options.only.contains(&Workload::Parked) {
        parked::measure(node, options, column)?;
    }
    if options.only.contains(&Workload::Idle) {
        idle::measure(node, options, column)?;
    }
    let memory = machine::resident_bytes(node.pids()?[0])? as f64 / 1e6;
    column.add("memory at the end", format!("{memory:.0} MB"));
    Ok(())
}
