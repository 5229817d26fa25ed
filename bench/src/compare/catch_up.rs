//! Follower catch-up: one follower is paused while its leader accepts writes, and then resumed. It
//! stays in the ISR, so the high watermark waits for it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::NODES;
use super::requests::{batch, write, write_to_each};
use crate::system::{System, partitions_seen_by, retry};

pub const TOPIC: &str = "lagging";
/// The default size of the backlog.
pub const MEGABYTES: usize = 300;
const RECORDS_PER_BATCH: usize = 63;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the backlog in MB divided by the time from resuming the follower until it is in the ISR
/// and the high watermark is at the end of the log.
pub fn measure(system: &System, megabytes: usize) -> Result<f64> {
    let leaders = system.create_topic(TOPIC, 1)?;
    let batch = batch(RECORDS_PER_BATCH, 1024)?;
    write_to_each(system, TOPIC, &leaders, &batch)?;
    let deadline = Instant::now() + TIMEOUT;
    let controller = retry(deadline, "the active controller", || system.controller())?;
    let follower = (1..=NODES)
        .find(|node| ![leaders[0], controller].contains(node))
        .context("every follower is the active controller")?;
    let mut client = system.client(leaders[0])?;
    let batches = (megabytes * 1_000_000).div_ceil(batch.len());

    system.signal(follower, Signal::STOP)?;
    let mut write_backlog = || -> Result<i64> {
        let mut end = 0;
        for _ in 0..batches {
            end = write(&mut client, TOPIC, 0, 1, &batch)? + RECORDS_PER_BATCH as i64;
        }
        // The other follower finishes first.
        system.settle(Duration::from_secs(3))?;
        Ok(end)
    };
    let end = write_backlog();
    let resumed = Instant::now();
    system.signal(follower, Signal::CONT)?;
    let end = end?;

    retry(resumed + TIMEOUT, "the follower to catch up", || {
        let (error, high_watermark) = client.list_offset(TOPIC, 0, -1)?;
        ensure!(error == 0, "error {error}");
        ensure!(high_watermark >= end, "the high watermark is {high_watermark} of {end}");
        let isr = partitions_seen_by(&mut client, TOPIC)?.pop().context("no partition")?.isr_nodes;
        ensure!(isr.len() == NODES, "the ISR is {isr:?}");
        Ok(())
    })?;
    Ok((batches * batch.len()) as f64 / 1e6 / resumed.elapsed().as_secs_f64())
}
