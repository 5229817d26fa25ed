//! The workloads of the comparison. Every topic has three replicas and every producer uses acks=all.
//!
//! - **Produce:** two producers write to six partitions. A producer is one connection to each
//!   leader, with five requests in flight on each connection. A request holds one uncompressed
//!   batch for one partition, and the leader's partitions take turns. A 1 KB batch is one record of
//!   950 bytes, and a 64 KB batch is 63 records of 1,024 bytes. Producers are not idempotent.
//!   The same load runs on the [`Floor`]. With an offered load, the requests follow a schedule.
//! - **Fetch:** two consumers each read one partition of 64 KB batches from the page cache in a
//!   loop, with one 1 MB fetch in flight, and discard the responses in the kernel. The bare loop
//!   serves the same segment file to the same two readers.
//! - **Wide fetch:** the same with six partitions and up to 50 MB in a response, which the consumers
//!   copy to user space. The bare loop serves the six files in turn.
//! - **Busy partition:** one connection with one 1 KB request in flight.
//! - **Catch-up:** see [`catch_up`].
//! - **Tail:** see [`tail`].

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;

use super::clusters::check_health;
use super::consumer::Consumer;
use super::floor::Floor;
use super::lifecycle::milliseconds;
use super::requests::{batch, producer, write_to_each};
use super::{NODES, catch_up};
use crate::fetch::sendfile::Framing;
use crate::fetch::tail;
use crate::fetch::throughput::{self, Log, Shape};
use crate::load::{self, Connection, Outcome};
use crate::system::System;

const PRODUCE_TOPIC: &str = "produce";
const BUSY_TOPIC: &str = "busy";
const PARTITIONS: i32 = 6;
const PRODUCERS: usize = 2;
const IN_FLIGHT: usize = 5;
const CONSUMERS: usize = 2;
const NARROW: Shape = Shape { partitions: 1, fetch_kb: 1 << 10, copies: false };
const WIDE: Shape = Shape { partitions: PARTITIONS, fetch_kb: 50 << 10, copies: true };
/// Below this share of the offered load, latencies measure a growing backlog.
const MIN_SHARE_OF_LOAD: f64 = 0.9;
const TAIL_RECORDS: usize = 1000;
/// Upper bound on the unmeasured start of each load.
const LEAD_IN: Duration = Duration::from_millis(500);
/// To bound disk use, the produce workloads replace their topic after this long.
const TOPIC_LIFETIME: Duration = Duration::from_secs(5);
/// Kafka limits the partitions that one request can create.
const MAX_TOPIC_PARTITIONS: i32 = 5000;

#[derive(Clone, Copy)]
pub enum Workload {
    ProduceSmall,
    ProduceLarge,
    ProducePaced { megabytes_per_second: u16 },
    Fetch,
    FetchWide,
    CatchUp,
    Tail,
    Busy { idle: i32, with_consumer: bool },
}

/// A workload that is ready to be measured on one cluster.
#[derive(Clone)]
pub enum Job {
    ProduceSmall { on_floor: bool },
    ProduceLarge { on_floor: bool },
    ProducePaced { megabytes_per_second: u16 },
    Fetch(Log),
    BareLoop(Vec<PathBuf>, Log),
    CatchUp { megabytes: usize },
    Tail,
    Busy { leader: usize, with_consumer: bool },
}

impl Job {
    pub fn prepare(system: &System, workload: Workload, megabytes: usize) -> Result<Job> {
        Ok(match workload {
            Workload::ProduceSmall => Job::ProduceSmall { on_floor: false },
            Workload::ProduceLarge => Job::ProduceLarge { on_floor: false },
            Workload::ProducePaced { megabytes_per_second } => {
                Job::ProducePaced { megabytes_per_second }
            }
            Workload::Fetch => Job::Fetch(throughput::fill(system, megabytes, NARROW)?),
            Workload::FetchWide => Job::Fetch(throughput::fill(system, megabytes, WIDE)?),
            Workload::CatchUp => Job::CatchUp { megabytes },
            Workload::Tail => Job::Tail,
            Workload::Busy { with_consumer, .. } => {
                Job::Busy { leader: system.create_topic(BUSY_TOPIC, 1)?[0], with_consumer }
            }
        })
    }

    /// The same load on bare processes, if the workload has them.
    pub fn floor(&self, system: &System) -> Option<Job> {
        Some(match self {
            Job::ProduceSmall { .. } => Job::ProduceSmall { on_floor: true },
            Job::ProduceLarge { .. } => Job::ProduceLarge { on_floor: true },
            Job::Fetch(log) => Job::BareLoop(log.segments(system), log.clone()),
            _ => return None,
        })
    }

    /// The topic that [`Job::prepare`] created, to be deleted after the last round.
    pub fn topic(&self) -> Option<&'static str> {
        match self {
            Job::Fetch(_) => Some(throughput::TOPIC),
            Job::Busy { .. } => Some(BUSY_TOPIC),
            _ => None,
        }
    }

    /// Measures once, and returns a value for each of the workload's metrics, throughput first.
    pub fn measure(&self, system: &System, duration: Duration) -> Result<Vec<f64>> {
        let rate = match self {
            Job::ProduceSmall { on_floor } => {
                let mut outcome = produce(system, *on_floor, &small_batch()?, None, duration)?;
                let cpu_us = outcome.cpu.as_secs_f64() * 1e6 / outcome.responses as f64;
                return Ok(vec![outcome.per_second(), cpu_us, p99_ms(&mut outcome)]);
            }
            Job::ProduceLarge { on_floor } => {
                let mut outcome = produce(system, *on_floor, &large_batch()?, None, duration)?;
                return Ok(vec![outcome.megabytes_per_second(), p99_ms(&mut outcome)]);
            }
            Job::ProducePaced { megabytes_per_second } => {
                let batch = large_batch()?;
                let per_second = f64::from(*megabytes_per_second) * 1e6 / batch.len() as f64;
                let mut outcome = produce(system, false, &batch, Some(per_second), duration)?;
                let p50_ms = milliseconds(load::quantile(&mut outcome.latencies, 0.5));
                let reached = outcome.megabytes_per_second();
                ensure!(
                    reached >= MIN_SHARE_OF_LOAD * f64::from(*megabytes_per_second),
                    "only {reached:.0} MB/s were reached; lower --offered-load"
                );
                return Ok(vec![reached, p50_ms, p99_ms(&mut outcome)]);
            }
            Job::Fetch(log) => {
                throughput::node(system, log, CONSUMERS, duration)?.megabytes_per_second()
            }
            Job::BareLoop(files, log) => {
                throughput::bare(files, log, CONSUMERS, Framing::BARE, duration)?
                    .megabytes_per_second()
            }
            Job::CatchUp { megabytes } => {
                let rate = catch_up::measure(system, *megabytes);
                let deleted = system.delete_topic(catch_up::TOPIC);
                rate.and_then(|rate| deleted.map(|()| rate))?
            }
            Job::Tail => {
                let latencies = tail::latencies_ms(system, TAIL_RECORDS);
                let deleted = system.delete_topic(tail::TOPIC);
                return latencies.and_then(|latencies| deleted.map(|()| latencies.to_vec()));
            }
            Job::Busy { leader, with_consumer } => busy(system, *leader, *with_consumer, duration)?,
        };
        Ok(vec![rate])
    }
}

fn p99_ms(outcome: &mut Outcome) -> f64 {
    milliseconds(load::quantile(&mut outcome.latencies, 0.99))
}

fn small_batch() -> Result<Bytes> {
    batch(1, 950)
}

fn large_batch() -> Result<Bytes> {
    batch(63, 1024)
}

/// Sends `per_second` requests, or else as many as the cluster takes.
fn produce(
    system: &System,
    on_floor: bool,
    batch: &Bytes,
    per_second: Option<f64>,
    duration: Duration,
) -> Result<Outcome> {
    let slices = duration.div_duration_f64(TOPIC_LIFETIME).ceil() as u32;
    let mut total = Outcome::default();
    for _ in 0..slices {
        let outcome = if on_floor {
            produce_to_floor(batch, duration / slices)?
        } else {
            let outcome = produce_to_new_topic(system, batch, per_second, duration / slices);
            let deleted = system.delete_topic(PRODUCE_TOPIC);
            outcome.and_then(|outcome| deleted.map(|()| outcome))?
        };
        total.took += outcome.took;
        total.responses += outcome.responses;
        total.bytes += outcome.bytes;
        total.cpu += outcome.cpu;
        total.latencies.extend(outcome.latencies);
    }
    ensure!(total.responses > 0, "no request completed in {duration:?}; raise --seconds");
    Ok(total)
}

fn produce_to_new_topic(
    system: &System,
    batch: &Bytes,
    per_second: Option<f64>,
    duration: Duration,
) -> Result<Outcome> {
    let leaders = system.create_topic(PRODUCE_TOPIC, PARTITIONS)?;
    write_to_each(system, PRODUCE_TOPIC, &leaders, batch)?;
    let pids = system.pids()?;
    let mut connections = producers(&leaders, |node| system.address(node), batch)?;
    if let Some(per_second) = per_second {
        load::pace(&mut connections, per_second);
    }
    let outcome = load::run(&pids, connections, LEAD_IN.min(duration), duration)?;
    // With a smaller ISR, acks=all would have been cheaper.
    check_health(system)?;
    Ok(outcome)
}

fn produce_to_floor(batch: &Bytes, duration: Duration) -> Result<Outcome> {
    let floor = Floor::start(batch.len())?;
    let leaders: Vec<usize> = (1..=NODES).cycle().take(PARTITIONS as usize).collect();
    let connections = producers(&leaders, |node| floor.address(node), batch)?;
    let outcome = load::run(&floor.pids(), connections, LEAD_IN.min(duration), duration)?;
    floor.check_replicated(outcome.bytes)?;
    Ok(outcome)
}

fn producers(
    leaders: &[usize],
    address: impl Fn(usize) -> String,
    batch: &Bytes,
) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for node in 1..=NODES {
        let led: Vec<i32> = (0..PARTITIONS).filter(|at| leaders[*at as usize] == node).collect();
        for _ in 0..PRODUCERS {
            connections.push(producer(&address(node), PRODUCE_TOPIC, &led, batch, IN_FLIGHT)?);
        }
    }
    Ok(connections)
}

/// Returns the produce requests per second.
fn busy(system: &System, leader: usize, with_consumer: bool, duration: Duration) -> Result<f64> {
    let batch = small_batch()?;
    write_to_each(system, BUSY_TOPIC, &[leader], &batch)?;
    let mut connections = vec![producer(&system.address(leader), BUSY_TOPIC, &[0], &batch, 1)?];
    let consumer = with_consumer
        .then(|| Consumer::assign_all(system, BUSY_TOPIC, leader, &mut connections))
        .transpose()?;
    let outcome = load::run(&system.pids()?, connections, LEAD_IN.min(duration), duration)?;
    // Only the producer reports payload bytes.
    let requests = outcome.bytes / batch.len() as u64;
    ensure!(requests > 0, "no request completed in {duration:?}; raise --seconds");
    if let Some(consumer) = consumer {
        let read = consumer.close(system)?;
        ensure!(read >= requests * 9 / 10, "the consumer read {read} of {requests} records");
    }
    check_health(system)?;
    Ok(requests as f64 / outcome.took.as_secs_f64())
}

/// Raises the number of idle partitions from the start of `totals` to its end.
pub fn add_idle(system: &System, totals: Range<i32>) -> Result<()> {
    for first in totals.clone().step_by(MAX_TOPIC_PARTITIONS as usize) {
        let partitions = MAX_TOPIC_PARTITIONS.min(totals.end - first);
        system.create_topic(&format!("idle-{first}"), partitions)?;
    }
    // Followers may still be creating their logs.
    system.settle(Duration::from_secs(10))
}
