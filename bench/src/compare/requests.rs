//! The requests that several workloads send, and the checks of their responses.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchBuilder, BatchViews};
use protocol::{Offset, RequestBody, ResponseBody};
use testkit::client::{Client, produce_request};

use crate::load::{Connection, OnResponse};
use crate::system::{System, retry};

/// A version that both systems serve.
pub const PRODUCE_VERSION: i16 = 9;
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Writes one batch and returns its base offset.
pub fn write(
    client: &mut Client,
    topic: &str,
    partition: i32,
    acks: i16,
    batch: &Bytes,
) -> Result<i64> {
    let response = client.produce(topic, partition, acks, batch.clone(), PRODUCE_TIMEOUT)?;
    ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
    Ok(response.base_offset)
}

/// Writes one batch to each partition with acks=all, which shows that its followers are fetching.
pub fn write_to_each(system: &System, topic: &str, leaders: &[usize], batch: &Bytes) -> Result<()> {
    // A leader may apply the metadata later than the broker that reported it.
    for (partition, leader) in (0..).zip(leaders) {
        let mut client = system.client(*leader)?;
        retry(Instant::now() + Duration::from_secs(30), "the leader to accept writes", || {
            write(&mut client, topic, partition, -1, batch)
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

/// Returns the size of the fetched records and the offset after the last complete batch.
pub fn records_in(data: PartitionData) -> Result<(usize, Option<i64>)> {
    ensure!(data.error_code == 0, "fetch failed with {}", data.error_code);
    let records = data.records.map_or(Ok(Bytes::new()), |records| records.read())?;
    let mut next = None;
    for view in BatchViews::new(&records) {
        next = Some(view?.header().last_offset().get() + 1);
    }
    Ok((records.len(), next))
}
