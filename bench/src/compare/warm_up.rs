//! Warms Kafka's JIT compiler with the measured workloads until its throughput is flat.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::results::number;
use super::statistics::{geometric_mean, is_flat};
use super::workloads::{Job, Workload};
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

/// Runs whole windows for at least `minimum`, and starts none after `maximum`. Returns a summary.
pub fn run(system: &System, minimum: Duration, maximum: Duration) -> Result<String> {
    let load = (maximum / 40).clamp(SHORTEST_LOAD, LOAD);
    let started = Instant::now();
    let mut scores = Vec::new();
    while started.elapsed() < maximum && (started.elapsed() < minimum || !is_flat(&scores)) {
        let mut rates = Vec::new();
        for workload in WORKLOADS {
            let job = Job::prepare(system, workload, FETCH_MEGABYTES)?;
            rates.push(job.measure(system, load)?[0]);
            job.topic().map_or(Ok(()), |topic| system.delete_topic(topic))?;
        }
        scores.push(geometric_mean(&rates));
        eprintln!(
            "warm-up, {:.0} s: 1 KB {} requests/s, 64 KB {} MB/s, fetch {} MB/s, busy {} requests/s",
            started.elapsed().as_secs_f64(),
            number(rates[0]),
            number(rates[1]),
            number(rates[2]),
            number(rates[3]),
        );
    }
    let verdict = if is_flat(&scores) {
        "became flat"
    } else {
        "NEVER BECAME FLAT, so the ratios may overstate Highwater's lead"
    };
    let last = scores.last().copied().unwrap_or(1.0);
    let windows: Vec<String> =
        scores.iter().map(|it| format!("{:.0}%", it / last * 100.0)).collect();
    Ok(format!(
        "Kafka was warmed for {:.0} s and its throughput {verdict}. Windows, relative to the last: {}.",
        started.elapsed().as_secs_f64(),
        if windows.is_empty() { "none".to_owned() } else { windows.join(", ") }
    ))
}
