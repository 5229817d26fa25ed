//! The start of a cluster and the failover of a leader. Each measurement needs a new cluster.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::NODES;
use super::requests::{batch, write, write_to_each};
use crate::machine;
use crate::system::{System, leaders_seen_by, retry};

/// The topic that [`start`] creates.
pub const FIRST_TOPIC: &str = "first";
const FAILOVER_TOPIC: &str = "failover";
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the milliseconds from the launch to the `ready` line and to the first acks=all record,
/// and the resident and proportional set sizes in MB after `idle` more.
pub fn start(system: &mut System, idle: Duration) -> Result<Vec<f64>> {
    let leaders = system.create_topic(FIRST_TOPIC, 1)?;
    write_to_each(system, FIRST_TOPIC, &leaders, &batch(1, 5)?)?;
    let first_record = system.started().elapsed();
    system.wait_for_pids()?;
    let ready = system.time_to_ready()?;
    sleep(idle);
    let resident = system.megabytes(machine::resident_bytes)?;
    let proportional = system.megabytes(machine::proportional_bytes)?;
    Ok(vec![milliseconds(ready), milliseconds(first_record), resident, proportional])
}

/// Returns the percentage of a core that idle nodes use.
pub fn idle(system: &mut System) -> Result<Vec<f64>> {
    const MEASURED: Duration = Duration::from_secs(12);
    sleep(Duration::from_secs(5));
    let before = system.cpu_time()?;
    sleep(MEASURED);
    Ok(vec![system.cpu_time()?.saturating_sub(before).div_duration_f64(MEASURED) * 100.0])
}

/// Returns the milliseconds from SIGKILL of a leader to the next acks=all write of a retrying
/// producer. The killed node is not the active controller.
pub fn failover(system: &mut System) -> Result<Vec<f64>> {
    let leaders = system.create_topic(FAILOVER_TOPIC, 3)?;
    let batch = batch(1, 8)?;
    write_to_each(system, FAILOVER_TOPIC, &leaders, &batch)?;
    let controller = system.controller()?;
    let partition = leaders
        .iter()
        .position(|leader| *leader != controller)
        .context("the controller's node leads everything")?;
    let victim = leaders[partition];
    system.kill(victim)?;
    let killed = Instant::now();
    retry(killed + FAILOVER_TIMEOUT, "a new leader", || {
        let leader =
            leaders_seen_by(&mut system.client(victim % NODES + 1)?, FAILOVER_TOPIC, 3)?[partition];
        ensure!(leader != victim, "still led by the dead node");
        write(&mut system.client(leader)?, FAILOVER_TOPIC, partition as i32, -1, &batch)
    })?;
    Ok(vec![milliseconds(killed.elapsed())])
}

pub fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
