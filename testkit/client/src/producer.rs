//! An idempotent acks=all producer that retries across leader changes and records every
//! acknowledgement.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use crate::{
    Bootstrap, Client, address_of, init_producer_id_request, produce_partition, produce_request,
};

/// Socket and request timeout for one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A record that was acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledged {
    /// The offset returned by the broker.
    pub offset: i64,
    /// The record's value.
    pub value: Vec<u8>,
    /// How long the acknowledgement took, retries included.
    pub took: Duration,
}

/// A producer for one partition.
#[derive(Debug)]
pub struct RetryingProducer {
    bootstrap: Bootstrap,
    topic: String,
    partition: i32,
    connection: Option<Client>,
    producer_id: i64,
    next_sequence: i32,
    /// The acknowledged records, in send order.
    pub history: Vec<Acknowledged>,
}

impl RetryingProducer {
    /// Obtains a producer id from one of the comma-separated `bootstrap` servers.
    pub fn new(bootstrap: &str, topic: &str, partition: i32) -> Result<Self> {
        let mut producer = Self {
            bootstrap: Bootstrap::new(bootstrap.split(',').map(str::to_owned).collect()),
            topic: topic.into(),
            partition,
            connection: None,
            producer_id: -1,
            next_sequence: 0,
            history: Vec::new(),
        };
        let deadline = Instant::now() + Duration::from_secs(30);
        while producer.producer_id < 0 {
            if Instant::now() > deadline {
                bail!("no producer id within 30 s");
            }
            producer.producer_id = producer.request_id().unwrap_or(-1);
        }
        Ok(producer)
    }

    fn request_id(&mut self) -> Result<i64> {
        self.bootstrap.query(ATTEMPT_TIMEOUT, |client| {
            let response = client.call(4, init_producer_id_request(None))?;
            ensure!(response.error_code == 0, "the broker returned no producer id");
            Ok(response.producer_id)
        })
    }

    /// Sends one record and retries until it is acknowledged. Fails after `timeout` or on a
    /// non-retriable error.
    pub fn send(&mut self, value: &[u8], timeout: Duration) -> Result<()> {
        let started = Instant::now();
        let batch = self.batch(value)?;
        loop {
            match self.attempt(batch.clone()) {
                Ok(offset) => {
                    self.next_sequence += 1;
                    let value = value.to_vec();
                    self.history.push(Acknowledged { offset, value, took: started.elapsed() });
                    return Ok(());
                }
                Err(AttemptError::Fatal(error)) => return Err(error),
                Err(AttemptError::Retry(last)) => {
                    self.connection = None;
                    self.bootstrap.rotate();
                    if started.elapsed() > timeout {
                        bail!("not acknowledged within {timeout:?}: {last}");
                    }
                    std::thread::sleep(RETRY_BACKOFF);
                }
            }
        }
    }

    fn batch(&self, value: &[u8]) -> Result<bytes::Bytes> {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
        let mut builder = BatchBuilder::new(Offset::ZERO).producer(ProducerStamp {
            id: ProducerId(self.producer_id),
            epoch: ProducerEpoch(0),
            base_sequence: self.next_sequence,
        });
        builder.append(now.as_millis() as i64, None, Some(value), [])?;
        Ok(builder.build()?)
    }

    fn attempt(&mut self, batch: bytes::Bytes) -> std::result::Result<i64, AttemptError> {
        if self.connection.is_none() {
            self.connection = Some(self.connect_to_leader().map_err(AttemptError::retry)?);
        }
        let request = produce_request(&self.topic, self.partition, -1, batch, ATTEMPT_TIMEOUT);
        let Some(connection) = self.connection.as_mut() else {
            return Err(AttemptError::Retry("not connected".into()));
        };
        let response = connection
            .call(12, request)
            .and_then(produce_partition)
            .map_err(AttemptError::retry)?;
        let error = ErrorCode::from_code(response.error_code);
        match error {
            ErrorCode::None => Ok(response.base_offset),
            error if error.is_retriable() => Err(AttemptError::Retry(error.kafka_name().into())),
            error => Err(AttemptError::Fatal(anyhow::anyhow!(
                "cannot produce sequence {}: {}",
                self.next_sequence,
                error.kafka_name()
            ))),
        }
    }

    fn connect_to_leader(&mut self) -> Result<Client> {
        let find = |client: &mut Client| find_leader(client, &self.topic, self.partition);
        let leader = self.bootstrap.query(METADATA_TIMEOUT, find)?;
        Client::connect(&leader, ATTEMPT_TIMEOUT + RETRY_BACKOFF)
    }
}

fn find_leader(client: &mut Client, name: &str, index: i32) -> Result<String> {
    let metadata = client.metadata()?;
    let partition = metadata
        .topics
        .iter()
        .filter(|topic| topic.name.as_deref() == Some(name))
        .flat_map(|topic| &topic.partitions)
        .find(|partition| partition.partition_index == index)
        .context("the partition is not in the metadata")?;
    let leader = metadata
        .brokers
        .iter()
        .find(|broker| broker.node_id == partition.leader_id)
        .context("the partition has no leader")?;
    Ok(address_of(&leader.host, leader.port))
}

enum AttemptError {
    Retry(String),
    Fatal(anyhow::Error),
}

impl AttemptError {
    fn retry(error: anyhow::Error) -> Self {
        AttemptError::Retry(format!("{error:#}"))
    }
}
