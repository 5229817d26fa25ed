//! Memory and CPU cost of thousands of connections that each hold one delayed fetch.

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::client::fetch_request;

use super::Options;
use super::reader::{Reader, framed};
use crate::machine;
use crate::system::System;
use crate::table::Column;

const TOPIC: &str = "parked";
const VERSION: i16 = 12;
/// Longer than the whole measurement.
const WAIT_MS: i32 = 600_000;
/// Time for the node to process the last requests.
const SETTLING: Duration = Duration::from_secs(3);

/// Adds the rows.
pub fn measure(node: &System, options: &Options, column: &mut Column) -> Result<()> {
    node.create_topic(TOPIC, 1)?;
    let pid = node.pids()?[0];
    let share = || -> Result<String> {
        let before = machine::cpu_time(pid)?;
        std::thread::sleep(options.duration);
        let used = machine::cpu_time(pid)?.saturating_sub(before);
        Ok(format!("{:.2}", used.as_secs_f64() / options.duration.as_secs_f64() * 100.0))
    };
    std::thread::sleep(SETTLING);
    let (idle, memory) = (share()?, machine::resident_bytes(pid)?);
    let mut request = fetch_request(TOPIC, 0, 0);
    (request.max_wait_ms, request.min_bytes) = (WAIT_MS, 1);
    let frame = framed(VERSION, request)?;
    let mut readers = Vec::with_capacity(options.parked);
    for _ in 0..options.parked {
        let mut reader = Reader::connect(&node.address(1))?;
        reader.send(&frame)?;
        readers.push(reader);
    }
    std::thread::sleep(SETTLING);
    let parked = share()?;
    let grown = machine::resident_bytes(pid)?.saturating_sub(memory);
    ensure!(readers.iter().all(Reader::is_waiting), "a fetch completed or its connection closed");
    let what = format!("{} parked fetches, CPU (without them)", options.parked);
    column.add(what, format!("{parked} ({idle}) % of a core"));
    let each = grown as f64 / 1024.0 / options.parked.max(1) as f64;
    column.add("  memory for each, with its connection", format!("{each:.1} KB"));
    Ok(())
}
