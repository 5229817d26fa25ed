//! Fetch throughput and server CPU time per gigabyte. Every connection reads the whole log in a
//! loop.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use protocol::messages::fetch_request::FetchPartition;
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

/// How a topic is read.
#[derive(Clone, Copy)]
pub struct Shape {
    /// A request names every partition that its node leads.
    pub partitions: i32,
    /// The most records in a response, in KB.
    pub fetch_kb: usize,
    /// Whether readers copy responses to user space, as a real consumer must.
    pub copies: bool,
}

/// A topic whose partitions hold the same number of equal batches.
#[derive(Clone)]
pub struct Log {
    /// The partitions of each leader.
    led: BTreeMap<usize, Vec<i32>>,
    /// The most partitions in one request.
    width: usize,
    copies: bool,
    /// For each partition.
    batches_per_fetch: usize,
    batches: usize,
    batch_bytes: usize,
}

/// An encoded request.
struct Fetch {
    /// The position of its node in [`Log::led`].
    leader: usize,
    frame: Bytes,
    /// The size of the records in its response.
    records: usize,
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

/// Fills a topic with one segment in each partition.
pub fn fill(node: &System, megabytes: usize, shape: Shape) -> Result<Log> {
    let mut led: BTreeMap<usize, Vec<i32>> = BTreeMap::new();
    for (partition, leader) in (0..).zip(node.create_topic(TOPIC, shape.partitions)?) {
        led.entry(leader).or_default().push(partition);
    }
    let batch = batch_of(&[&vec![7; VALUE_BYTES]])?;
    let width = led.values().map(Vec::len).max().context("a topic without partitions")?;
    let batches = (megabytes * 1_000_000 / batch.len() / shape.partitions as usize).max(1);
    for (leader, partitions) in &led {
        let mut client = node.client(*leader)?;
        for partition in partitions.iter().cycle().take(batches * partitions.len()) {
            let response = client.produce(TOPIC, *partition, -1, batch.clone(), PRODUCE_TIMEOUT)?;
            ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
        }
    }
    let batches_per_fetch = ((shape.fetch_kb << 10) / width / batch.len()).clamp(1, batches);
    let (copies, batch_bytes) = (shape.copies, batch.len());
    Ok(Log { led, width, copies, batches_per_fetch, batches, batch_bytes })
}

/// Measures the `sendfile` baseline with the same request size as the fetches.
pub fn bare(
    files: &[PathBuf],
    log: &Log,
    connections: usize,
    framing: Framing,
    duration: Duration,
) -> Result<Rate> {
    let bytes = (log.batches * log.batch_bytes) as u64;
    for file in files {
        let size = std::fs::metadata(file).context("the segment")?.len();
        ensure!(size >= bytes, "{} has {size} bytes, not {bytes}", file.display());
    }
    let requested = log.width * log.batches_per_fetch * log.batch_bytes;
    let server = Server::start(files, bytes, framing)?;
    of_server(&server, framing, requested, log.copies, connections, duration)
}

/// Measures a baseline server with `requested` bytes per request.
pub fn of_server(
    server: &Server,
    framing: Framing,
    requested: usize,
    readers_copy: bool,
    connections: usize,
    duration: Duration,
) -> Result<Rate> {
    let request = framing.request_for(requested)?;
    run(connections, server.pid(), duration, |stop, read| {
        let mut reader = Reader::connect(&server.address)?.copying(readers_copy);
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
    let Fetch { frame, records, .. } = &log.requests()?[0];
    let mut reader = Reader::connect(&node.address(log.first_leader()))?;
    reader.send(frame)?;
    let overhead = reader.discard_response()? - records;
    // The empty tagged field sections of the partition, topic and response.
    let after = 3;
    Ok(Framing { request: frame.len(), before: overhead - after, after, copies: false })
}

/// Measures fetches, validating responses by their size. A consumer asks the leaders in turn. The
/// CPU time is that of the first leader.
pub fn node(node: &System, log: &Log, consumers: usize, duration: Duration) -> Result<Rate> {
    let requests = log.requests()?;
    let addresses: Vec<String> = log.led.keys().map(|leader| node.address(*leader)).collect();
    run(consumers, node.pids()?[log.first_leader() - 1], duration, |stop, read| {
        let connect = |address: &String| Ok(Reader::connect(address)?.copying(log.copies));
        let mut readers = addresses.iter().map(connect).collect::<Result<Vec<_>>>()?;
        for Fetch { leader, frame, records } in requests.iter().cycle() {
            readers[*leader].send(frame)?;
            let size = readers[*leader].discard_response()?;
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
    /// The file of each partition, on its leader.
    pub fn segments(&self, system: &System) -> Vec<PathBuf> {
        let led = self.led.iter().flat_map(|(leader, led)| led.iter().map(move |it| (leader, it)));
        led.map(|(leader, partition)| system.first_segment(*leader, TOPIC, *partition)).collect()
    }

    fn first_leader(&self) -> usize {
        *self.led.keys().next().expect("a topic has a partition")
    }

    /// The requests that cover the log.
    fn requests(&self) -> Result<Vec<Fetch>> {
        let mut requests = Vec::new();
        for first in (0..self.batches).step_by(self.batches_per_fetch) {
            let bytes = self.batches_per_fetch.min(self.batches - first) * self.batch_bytes;
            let partition_max_bytes = i32::try_from(bytes)?;
            for (leader, partitions) in self.led.values().enumerate() {
                let records = bytes * partitions.len();
                let mut request = fetch_request(TOPIC, 0, first as i64);
                request.max_bytes = i32::try_from(records)?;
                let named = &mut request.topics[0].partitions;
                let template = FetchPartition { partition_max_bytes, ..named.remove(0) };
                named.extend(
                    partitions
                        .iter()
                        .map(|it| FetchPartition { partition: *it, ..template.clone() }),
                );
                requests.push(Fetch { leader, frame: framed(VERSION, request)?, records });
            }
        }
        Ok(requests)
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
