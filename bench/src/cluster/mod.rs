//! `bench cluster`: runs the same workloads against three nodes of each selected system.

pub mod catch_up;
mod groups;
pub mod measure;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::system::{Selection, System};
use crate::table::{self, Column};

pub const NODES: usize = 3;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Workload {
    Start,
    Idle,
    Produce,
    Requests,
    Fetch,
    Tail,
    Groups,
    Failover,
    /// A paused follower catches up and rejoins the ISR; runs only if named
    CatchUp,
}

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    systems: Selection,
    /// Duration of each measurement under load
    #[arg(long = "seconds", default_value = "10", value_parser = crate::parse_seconds)]
    duration: Duration,
    /// Run only these workloads; startup is always measured
    #[arg(long, value_delimiter = ',')]
    only: Vec<Workload>,
}

pub fn run(options: &Options) -> Result<()> {
    let columns =
        options.systems.measure(NODES, |system, column| measure(options, system, column))?;
    table::print(&columns);
    Ok(())
}

fn measure(options: &Options, system: &mut System, column: &mut Column) -> Result<()> {
    let selected = |workload| options.only.is_empty() || options.only.contains(&workload);
    column.add(
        "start to the first acks=all record",
        measure::milliseconds(measure::first_record(system)?),
    );
    if selected(Workload::Idle) {
        column.extend(measure::idle(system)?);
    }
    if selected(Workload::Produce) || selected(Workload::Fetch) {
        column.extend(measure::produce(system, options.duration)?);
    }
    if selected(Workload::Fetch) {
        column.add("fetch, 64 KB batches", measure::fetch(system, options.duration)?);
    }
    if selected(Workload::Requests) {
        column.extend(measure::requests(system, options.duration)?);
    }
    if selected(Workload::Tail) {
        column.extend(measure::tail(system)?);
    }
    if selected(Workload::Idle) {
        column.add("memory of a node after the load", measure::memory(system)?);
    }
    if selected(Workload::Groups) {
        column.extend(groups::groups(system)?);
    }
    if options.only.contains(&Workload::CatchUp) {
        let rate = catch_up::measure(system, catch_up::MEGABYTES, catch_up::Outage::LeavesIsr)?;
        column.add("follower catch-up, until it is in the ISR", format!("{rate:.0} MB/s"));
    }
    if selected(Workload::Failover) {
        column.add("gap after SIGKILL of the leader", measure::failover(system)?);
    }
    Ok(())
}
