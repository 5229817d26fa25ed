//! Fetch throughput and server CPU time per gigabyte. Every connection reads the whole log in a
//! loop.

use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use testkit::client::{batch_of, fetch_request};

use super::reader::{Reader, framed};
use super::sendfile::{Framing, Server};
use crate::machine;
use crate::system::System;
use crate::table::Column;

pub const TOPIC: &str = "throughput";
const VALUE_BYTES: usize = 64 * 1024;
const VERSION: i16 = 12;
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A log of equal batches.
#[derive(Clone, Copy)]
pub struct Log {
    leader: usize,
    batches_per_fetch: usize,
    batches: usize,
    batch_bytes: usize,
}

/// The result of one measurement.
pub struct Rate {
    bytes: u64,
    time: Duration,
    cpu: Duration,
}

impl Rate {
    /// The server's CPU time per `bytes` bytes.
    pub fn cpu_for(&self, bytes: usize) -> Duration {
        self.cpu.mul_f64(bytes as f64 / self.bytes as f64)
    }

    /// Throughput in units of 10^6 bytes per second.
    pub fn megabytes_per_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.time.as_secs_f64()
    }

    /// Adds its rows.
    pub fn report(&self, column: &mut Column, connections: usize) {
        let gigabytes = self.bytes as f64 / 1e9;
        let rate = self.megabytes_per_second();
        column.add(format!("{connections} connections, MB/s"), format!("{rate:.0}"));
        let cpu = self.cpu.as_secs_f64() / gigabytes;
        column.add(format!("{connections} connections, CPU s per GB"), format!("{cpu:.3}"));
    }
}

/// Fills a topic with one segment, to be read in fetches of at most `fetch_kb`.
pub fn fill(node: &System, megabytes: usize, fetch_kb: usize) -> Result<Log> {
    let leader = node.create_topic(TOPIC, 1)?[0];
    let mut client = node.client(leader)?;
    let batch = batch_of(&[&vec![7; VALUE_BYTES]])?;
    let log = Log {
        leader,
        batches_per_fetch: ((fetch_kb << 10) / batch.len()).max(1),
        batches: (megabytes * 1_000_000 / batch.len()).max(1),
        batch_bytes: batch.len(),
    };
    for _ in 0..log.batches {
        let response = client.produce(TOPIC, 0, -1, batch.clone(), PRODUCE_TIMEOUT)?;
        ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
    }
    Ok(log)
}

/// Measures the `sendfile` baseline with the same request size as the fetches.
pub fn bare(
    file: &Path,
    log: &Log,
    connections: usize,
    framing: Framing,
    duration: Duration,
) -> Result<Rate> {
    let bytes = (log.batches * log.batch_bytes) as u64;
    let size = std::fs::metadata(file).context("the segment")?.len();
    ensure!(size >= bytes, "{} has {size} bytes, not {bytes}", file.display());
    let requested = log.batches_per_fetch * log.batch_bytes;
    of_server(&Server::start(file, bytes, framing)?, framing, requested, connections, duration)
}

/// Measures a baseline server with `requested` bytes per request.
pub fn of_server(
    server: &Server,
    framing: Framing,
    requested: usize,
    connections: usize,
    duration: Duration,
) -> Result<Rate> {
    let request = framing.request_for(requested)?;
    run(connections, server.pid(), duration, |stop, read| {
        let mut reader = Reader::connect(&server.address)?;
        while !stop.load(Ordering::Relaxed) {
            reader.send(&request)?;
            if framing.before > 0 {
                reader.discard_response()?;
            } else {
                reader.discard(requested)?;
            }
            read.fetch_add(requested as u64, Ordering::Relaxed);
        }
        Ok(())
    })
}

/// Measures the framing that a real Fetch request and response add to the records.
pub fn fetch_framing(node: &System, log: &Log) -> Result<Framing> {
    let (frame, records) = &log.requests()?[0];
    let mut reader = Reader::connect(&node.address(log.leader))?;
    reader.send(frame)?;
    let overhead = reader.discard_response()? - records;
    // The empty tagged field sections of the partition, topic and response.
    let after = 3;
    Ok(Framing { request: frame.len(), before: overhead - after, after, copies: false })
}

/// Measures fetches from a node, validating responses by their size.
pub fn node(node: &System, log: &Log, connections: usize, duration: Duration) -> Result<Rate> {
    let requests = log.requests()?;
    let address = node.address(log.leader);
    run(connections, node.pids()?[log.leader - 1], duration, |stop, read| {
        let mut reader = Reader::connect(&address)?;
        for (frame, records) in requests.iter().cycle() {
            reader.send(frame)?;
            let size = reader.discard_response()?;
            ensure!(
                size > *records,
                "a response of {size} bytes cannot hold {records} bytes of records"
            );
            read.fetch_add(*records as u64, Ordering::Relaxed);
            if stop.load(Ordering::Relaxed) {
                break;
            }
        }
        Ok(())
    })
}

impl Log {
    /// The requests that cover the log, each with the expected size of its records.
    fn requests(&self) -> Result<Vec<(Bytes, usize)>> {
        let batches_per_fetch = self.batches_per_fetch;
        (0..self.batches)
            .step_by(batches_per_fetch)
            .map(|first| {
                let mut request = fetch_request(TOPIC, 0, first as i64);
                let batches = batches_per_fetch.min(self.batches - first);
                request.max_bytes = i32::try_from(batches * self.batch_bytes)?;
                request.topics[0].partitions[0].partition_max_bytes = request.max_bytes;
                Ok((framed(VERSION, request)?, batches * self.batch_bytes))
            })
            .collect()
    }
}

/// Runs one reader thread per connection, after a warm-up of a fifth of `duration`.
fn run(
    connections: usize,
    pid: u32,
    duration: Duration,
    reader: impl Fn(&AtomicBool, &AtomicU64) -> Result<()> + Sync,
) -> Result<Rate> {
    let (stop, read) = (AtomicBool::new(false), AtomicU64::new(0));
    let ready = Barrier::new(connections + 1);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..connections)
            .map(|_| {
                scope.spawn(|| {
                    ready.wait();
                    reader(&stop, &read)
                })
            })
            .collect();
        ready.wait();
        std::thread::sleep(duration / 5);
        let (cpu, bytes, start) =
            (machine::cpu_time(pid)?, read.load(Ordering::Relaxed), Instant::now());
        std::thread::sleep(duration);
        let rate = Rate {
            bytes: read.load(Ordering::Relaxed) - bytes,
            time: start.elapsed(),
            cpu: machine::cpu_time(pid)?.saturating_sub(cpu),
        };
        stop.store(true, Ordering::Relaxed);
        for thread in threads {
            let Ok(ended) = thread.join() else { bail!("a reader panicked") };
            ended?;
        }
        ensure!(rate.bytes > 0, "nothing was read in {duration:?}");
        Ok(rate)
    })
}
