//! The cluster workloads. Highwater and Kafka are measured by the same code.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchBuilder, BatchViews};
use protocol::{Offset, RequestBody, ResponseBody};
use testkit::client::{Client, batch_of, fetch_request, produce_request};

use crate::load::{self, Connection, OnResponse, Outcome, quantile};
use crate::machine;
use crate::system::{System, leaders_seen_by, retry};

/// Versions that both systems serve.
const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 12;
/// The `timeout_ms` of Produce requests.
pub const PRODUCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Upper bound on the unmeasured start of each workload.
const WARM_UP: Duration = Duration::from_secs(5);
/// Pause before idle CPU is measured.
const SETTLE: Duration = Duration::from_secs(5);
const IDLE: Duration = Duration::from_secs(12);
/// Partitions and connections of the load with large batches.
const LARGE_PARTITIONS: i32 = 6;
/// Partitions and connections of the load with small batches.
const SMALL_PARTITIONS: i32 = 12;
const SMALL_CONNECTIONS: usize = 24;
/// Number of end-to-end latency samples.
const TAIL_SAMPLES: usize = 1000;
const TAIL_PAUSE: Duration = Duration::from_millis(3);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// The topic that [`first_record`] creates.
pub const FIRST_TOPIC: &str = "first";

pub type Rows = Vec<(String, String)>;

/// Time from process start to the first record acknowledged by three replicas.
pub fn first_record(system: &mut System) -> Result<Duration> {
    let leaders = system.create_topic(FIRST_TOPIC, 1)?;
    let deadline = system.started() + Duration::from_secs(120);
    let batch = batch_of(&[b"first"])?;
    retry(deadline, "the first record", || {
        let mut client = system.client(leaders[0])?;
        let response = client.produce(FIRST_TOPIC, 0, -1, batch.clone(), PRODUCE_TIMEOUT)?;
        ensure!(response.error_code == 0, "error {}", response.error_code);
        Ok(())
    })?;
    let took = system.started().elapsed();
    system.wait_for_pids()?;
    Ok(took)
}

/// Memory and CPU usage of idle nodes.
pub fn idle(system: &System) -> Result<Rows> {
    thread::sleep(SETTLE);
    let memory = memory(system)?;
    let pids = system.pids()?;
    let cpu =
        || -> Result<Vec<Duration>> { pids.iter().map(|pid| machine::cpu_time(*pid)).collect() };
    let (before, started) = (cpu()?, Instant::now());
    thread::sleep(IDLE);
    let (after, took) = (cpu()?, started.elapsed());
    let shares: Vec<String> = before
        .iter()
        .zip(&after)
        .map(|(before, after)| {
            let used = after.saturating_sub(*before).as_secs_f64();
            format!("{:.2}", used / took.as_secs_f64() * 100.0)
        })
        .collect();
    Ok(vec![
        ("memory of a node, idle".into(), memory),
        ("CPU of a node, idle".into(), format!("{} % of a core", shares.join(" / "))),
    ])
}

/// Resident memory of each node.
pub fn memory(system: &System) -> Result<String> {
    let mut all = Vec::new();
    for pid in system.pids()? {
        all.push(format!("{:.1}", machine::resident_bytes(pid)? as f64 / 1024.0 / 1024.0));
    }
    Ok(format!("{} MB", all.join(" / ")))
}

/// acks=all with batches of 64 KB: one connection for each partition, five requests in flight on each.
pub fn produce(system: &System, duration: Duration) -> Result<Rows> {
    let mut outcome = produce_load(
        system,
        &Load {
            topic: "large",
            partitions: LARGE_PARTITIONS,
            connections: 6,
            depth: 5,
            values: 63,
            value_bytes: 1024,
        },
        duration,
    )?;
    let (p50, p99) = (outcome.quantile(0.5), outcome.quantile(0.99));
    Ok(vec![
        (
            "produce acks=all, 64 KB batches".into(),
            format!("{:.1} MB/s", outcome.megabytes_per_second()),
        ),
        ("  p50 / p99".into(), format_latencies(p50, p99)),
    ])
}

/// acks=all with batches of 1 KB, with one request in flight on each connection and with five.
pub fn requests(system: &System, duration: Duration) -> Result<Rows> {
    let mut rows = Rows::new();
    for depth in [1, 5] {
        let topic = format!("small-{depth}");
        let load = Load {
            topic: &topic,
            partitions: SMALL_PARTITIONS,
            connections: SMALL_CONNECTIONS,
            depth,
            values: 1,
            value_bytes: 950,
        };
        let mut outcome = produce_load(system, &load, duration)?;
        let (p50, p99) = (outcome.quantile(0.5), outcome.quantile(0.99));
        let what =
            format!("produce acks=all, 1 KB batches, {SMALL_CONNECTIONS} x {depth} in flight");
        rows.push((what, format!("{:.0} requests/s", outcome.per_second())));
        rows.push((format!("  p50 / p99, x {depth}"), format_latencies(p50, p99)));
    }
    Ok(rows)
}

struct Load<'a> {
    topic: &'a str,
    partitions: i32,
    connections: usize,
    depth: usize,
    values: usize,
    value_bytes: usize,
}

fn produce_load(system: &System, load: &Load<'_>, duration: Duration) -> Result<Outcome> {
    let leaders = system.create_topic(load.topic, load.partitions)?;
    let batch = batch(load.values, load.value_bytes)?;
    write_to_each(system, load.topic, &leaders, &batch)?;
    let mut connections = Vec::new();
    for connection in 0..load.connections {
        let partition = connection % leaders.len();
        let address = system.address(leaders[partition]);
        connections.push(producer(&address, load.topic, &[partition as i32], &batch, load.depth)?);
    }
    load::run(system, connections, WARM_UP.min(duration), duration)
        .with_context(|| format!("producing to {}", load.topic))
}

/// Writes one batch to each partition with acks=all, which shows that its followers are fetching.
pub fn write_to_each(system: &System, topic: &str, leaders: &[usize], batch: &Bytes) -> Result<()> {
    // A leader may apply the metadata later than the broker that reported it.
    for (partition, leader) in (0..).zip(leaders) {
        let mut client = system.client(*leader)?;
        retry(Instant::now() + Duration::from_secs(30), "the leader to accept writes", || {
            let response = client.produce(topic, partition, -1, batch.clone(), PRODUCE_TIMEOUT)?;
            ensure!(response.error_code == 0, "error {}", response.error_code);
            Ok(())
        })?;
    }
    Ok(())
}

/// A connection with `depth` acks=all requests in flight. Each holds `batch` for one of
/// `partitions`, which take turns.
pub fn producer(
    address: &str,
    topic: &str,
    partitions: &[i32],
    batch: &Bytes,
    depth: usize,
) -> Result<Connection> {
    let mut requests = partitions.iter().map(|partition| {
        RequestBody::from(produce_request(topic, *partition, -1, batch.clone(), PRODUCE_TIMEOUT))
    });
    let bytes = batch.len();
    let on_response: OnResponse = Box::new(move |response, _| {
        check_produced(&response)?;
        Ok(bytes)
    });
    let first = requests.next().context("a producer needs a partition")?;
    let mut connection = Connection::connect(address, PRODUCE_VERSION, &first, depth, on_response)?;
    requests.try_for_each(|request| connection.rotate_with(&request))?;
    Ok(connection)
}

/// Builds a batch of incompressible values.
pub fn batch(values: usize, value_bytes: usize) -> Result<Bytes> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let mut builder = BatchBuilder::new(Offset::ZERO);
    let mut value = vec![0; value_bytes];
    for _ in 0..values {
        rand::fill(&mut value[..]);
        builder.append(now.as_millis() as i64, None, Some(&value), [])?;
    }
    Ok(builder.build()?)
}

fn check_produced(response: &ResponseBody) -> Result<()> {
    let ResponseBody::Produce(response) = response else { bail!("expected a Produce response") };
    for topic in &response.responses {
        for partition in &topic.partition_responses {
            ensure!(partition.error_code == 0, "produce failed with {}", partition.error_code);
        }
    }
    Ok(())
}

/// Reads the topic written by [`produce`] in a loop, 1 MB per fetch and one connection per
/// partition.
pub fn fetch(system: &System, duration: Duration) -> Result<String> {
    let leaders = leaders_seen_by(&mut system.client(1)?, "large", LARGE_PARTITIONS)?;
    let mut connections = Vec::new();
    for (partition, leader) in leaders.iter().enumerate() {
        let request_at = move |offset| -> Result<(Vec<u8>, RequestBody)> {
            let body = RequestBody::from(FetchRequest {
                max_bytes: 50 << 20,
                ..with_partition_limit(fetch_request("large", partition as i32, offset), 1 << 20)
            });
            Ok((load::frame(FETCH_VERSION, &body)?, body))
        };
        let on_response: OnResponse = Box::new(move |response, request| {
            let (bytes, next) = fetched(response)?;
            *request = request_at(next.unwrap_or(0))?.0;
            Ok(bytes)
        });
        let address = system.address(*leader);
        connections.push(Connection::connect(
            &address,
            FETCH_VERSION,
            &request_at(0)?.1,
            1,
            on_response,
        )?);
    }
    let outcome = load::run(system, connections, Duration::from_secs(2).min(duration), duration)
        .context("fetching")?;
    Ok(format!("{:.0} MB/s", outcome.megabytes_per_second()))
}

fn with_partition_limit(mut request: FetchRequest, bytes: i32) -> FetchRequest {
    for topic in &mut request.topics {
        for partition in &mut topic.partitions {
            partition.partition_max_bytes = bytes;
        }
    }
    request
}

/// Returns the size of the fetched records and the offset after the last complete batch.
fn fetched(response: ResponseBody) -> Result<(usize, Option<i64>)> {
    let ResponseBody::Fetch(response) = response else { bail!("expected a Fetch response") };
    ensure!(response.error_code == 0, "fetch failed with {}", response.error_code);
    let topic = response.responses.into_iter().next().context("no topic in the response")?;
    let data = topic.partitions.into_iter().next().context("no partition in the response")?;
    records_in(data)
}

/// Like [`fetched`], for one partition of a response.
pub fn records_in(data: PartitionData) -> Result<(usize, Option<i64>)> {
    ensure!(data.error_code == 0, "fetch failed with {}", data.error_code);
    let records = data.records.map_or(Ok(Bytes::new()), |records| records.read())?;
    let mut next = None;
    for view in BatchViews::new(&records) {
        next = Some(view?.header().last_offset().get() + 1);
    }
    Ok((records.len(), next))
}

/// Latency from sending a record with acks=all to its arrival at a long-polling consumer.
pub fn tail(system: &System) -> Result<Rows> {
    let leaders = system.create_topic("tail", 1)?;
    thread::sleep(Duration::from_secs(1));
    let arrivals = {
        let mut client = system.client(leaders[0])?;
        thread::spawn(move || consume_tail(&mut client))
    };
    let mut producer = system.client(leaders[0])?;
    let mut sent = Vec::with_capacity(TAIL_SAMPLES);
    for _ in 0..TAIL_SAMPLES {
        let batch = batch_of(&[&[7; 100]])?;
        sent.push(Instant::now());
        let response = producer.produce("tail", 0, -1, batch, PRODUCE_TIMEOUT)?;
        ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
        thread::sleep(TAIL_PAUSE);
    }
    let Ok(arrived) = arrivals.join() else { bail!("the consumer panicked") };
    let mut latencies: Vec<Duration> = arrived?
        .iter()
        .zip(&sent)
        .map(|(arrived, sent)| arrived.saturating_duration_since(*sent))
        .skip(TAIL_SAMPLES / 10)
        .collect();
    let (p50, p99) = (quantile(&mut latencies, 0.5), quantile(&mut latencies, 0.99));
    Ok(vec![("tail latency, p50 / p99".into(), format_latencies(p50, p99))])
}

/// Returns the arrival time of each record, indexed by offset.
fn consume_tail(client: &mut Client) -> Result<Vec<Instant>> {
    let mut arrived = Vec::with_capacity(TAIL_SAMPLES);
    let deadline = Instant::now() + Duration::from_secs(60);
    while arrived.len() < TAIL_SAMPLES {
        ensure!(Instant::now() < deadline, "only {} records arrived", arrived.len());
        let request =
            FetchRequest { max_wait_ms: 500, ..fetch_request("tail", 0, arrived.len() as i64) };
        let response = client.call(FETCH_VERSION, request)?;
        let now = Instant::now();
        if let (_, Some(next)) = fetched(response.into())? {
            arrived.resize(usize::try_from(next)?, now);
        }
    }
    Ok(arrived)
}

/// Time from SIGKILL of a leader to the next acks=all write of a retrying producer. The killed node
/// is not the active controller.
pub fn failover(system: &mut System) -> Result<String> {
    let leaders = system.create_topic("failover", 3)?;
    thread::sleep(Duration::from_secs(1));
    let controller = system.controller()?;
    let partition = leaders
        .iter()
        .position(|leader| *leader != controller)
        .context("the controller's node leads everything")?;
    let victim = leaders[partition];
    let other = (1..=super::NODES).find(|node| *node != victim).unwrap_or(1);
    let batch = batch_of(&[b"failover"])?;
    let mut client = system.client(victim)?;
    for _ in 0..100 {
        let response =
            client.produce("failover", partition as i32, -1, batch.clone(), PRODUCE_TIMEOUT)?;
        ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
    }
    system.kill(victim)?;
    let killed = Instant::now();
    let gap = retry(killed + FAILOVER_TIMEOUT, "a new leader", || {
        let leaders = leaders_seen_by(&mut system.client(other)?, "failover", 3)?;
        ensure!(leaders[partition] != victim, "still led by the dead node");
        let mut client = system.client(leaders[partition])?;
        let response =
            client.produce("failover", partition as i32, -1, batch.clone(), PRODUCE_TIMEOUT)?;
        ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
        Ok(killed.elapsed())
    })?;
    Ok(milliseconds(gap))
}

pub fn milliseconds(value: Duration) -> String {
    format!("{:.0} ms", value.as_secs_f64() * 1e3)
}

pub fn format_latencies(p50: Duration, p99: Duration) -> String {
    format!("{:.2} / {:.2} ms", p50.as_secs_f64() * 1e3, p99.as_secs_f64() * 1e3)
}
