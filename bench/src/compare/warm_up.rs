//! Warms Kafka's JIT compiler with the measured workloads until its throughput is flat. A drifting
//! machine can make a rising throughput look flat, so the compiler must also be nearly idle.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::results::number;
use super::statistics::{geometric_mean, is_flat};
use super::workloads::{Job, Workload};
use crate::machine;
use crate::system::System;

/// A window runs each of these in turn.
const WORKLOADS: [Workload; 4] = [
    Workload::ProduceSmall,
    Workload::ProduceLarge,
    Workload::Fetch,
    Workload::Busy { idle: 0, with_consumer: false },
];
/// The duration of each workload in a window, unless the whole warm-up is short.
const LOAD: Duration = Duration::from_secs(5);
const SHORTEST_LOAD: Duration = Duration::from_millis(500);
const FETCH_MEGABYTES: usize = 32;
/// The largest share of a window's CPU time that the compilers of a warm Kafka use.
const MAX_JIT_SHARE: f64 = 0.05;

fn is_warm(scores: &[f64], jit_share: f64) -> bool {
    is_flat(scores) && jit_share <= MAX_JIT_SHARE
}

/// The CPU seconds of the nodes' compiler threads, and of all their threads.
fn cpu_seconds(system: &System) -> Result<(f64, f64)> {
    let (mut jit, mut all) = (0.0, 0.0);
    for pid in system.pids()? {
        jit += machine::jit_time(pid)?.as_secs_f64();
        all += machine::cpu_time(pid)?.as_secs_f64();
    }
    Ok((jit, all))
}

/// Runs whole windows for at least `minimum`, and starts none after `maximum`. Returns a summary.
pub fn run(system: &System, minimum: Duration, maximum: Duration) -> Result<String> {
    let load = (maximum / 40).clamp(SHORTEST_LOAD, LOAD);
    let started = Instant::now();
    let mut scores = Vec::new();
    let mut jit_share = 1.0;
    while started.elapsed() < maximum
        && (started.elapsed() < minimum || !is_warm(&scores, jit_share))
    {
        let before = cpu_seconds(system)?;
        let mut rates = Vec::new();
        for workload in WORKLOADS {
            let job = Job::prepare(system, workload, FETCH_MEGABYTES)?;
            rates.push(job.measure(system, load)?[0]);
            job.topic().map_or(Ok(()), |topic| system.delete_topic(topic))?;
        }
        scores.push(geometric_mean(&rates));
        let after = cpu_seconds(system)?;
        jit_share = (after.0 - before.0) / (after.1 - before.1);
        eprintln!(
            "warm-up, {:.0} s: 1 KB {} requests/s, 64 KB {} MB/s, fetch {} MB/s, busy {} requests/s, \
             JIT {:.0}% of CPU",
            started.elapsed().as_secs_f64(),
            number(rates[0]),
            number(rates[1]),
            number(rates[2]),
            number(rates[3]),
            jit_share * 100.0,
        );
    }
    let verdict = if is_warm(&scores, jit_share) {
        "became flat"
    } else {
        "WAS NOT YET STEADY, so the ratios may overstate Highwater's lead"
    };
    let last = scores.last().copied().unwrap_or(1.0);
    let windows: Vec<String> =
        scores.iter().map(|it| format!("{:.0}%", it / last * 100.0)).collect();
    Ok(format!(
        "Kafka was warmed for {:.0} s and its throughput {verdict}. The JIT compiler used {:.0}% of \
         its CPU time in the last window. Windows, relative to the last: {}.",
        started.elapsed().as_secs_f64(),
        jit_share * 100.0,
        if windows.is_empty() { "none".to_owned() } else { windows.join(", ") }
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slowing_machine_does_not_hide_a_busy_compiler() {
        let scores = [26., 29., 39., 58., 88., 102., 142., 120., 96., 100.];
        assert!(!is_warm(&scores, 0.16));
        assert!(is_warm(&scores, 0.02));
        assert!(!is_warm(&scores[..6], 0.02));
    }
}
