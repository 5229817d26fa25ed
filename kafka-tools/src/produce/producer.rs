//! An idempotent producer for one topic, with the Java client's partitioning.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use protocol::records::{BatchBuilder, Compression, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use testkit_client::{
    auto_create_request, init_producer_id_request, produce_partition, produce_request,
};

use super::lines::NewRecord;
use crate::cluster::{Cluster, METADATA_MAX_AGE, Target, only};
use crate::error::{at_leader, check, check_with, code_of, transient};
use crate::settings::Properties;

const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

pub(super) struct Producer {
    cluster: Cluster,
    topic: String,
    acks: i16,
    is_idempotent: bool,
    compression: Compression,
    batch_bytes: usize,
    max_block: Duration,
    delivery_timeout: Duration,
    /// The leader of each partition. Empty until fetched, and after a failed request.
    leaders: Vec<i32>,
    leaders_read_at: Instant,
    id: Option<(ProducerId, ProducerEpoch)>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<usize, i32>,
    /// Records without a key go to one partition until it has received a batch's worth of bytes.
    sticky_partition: usize,
    sticky_bytes: usize,
}

impl Producer {
    pub(super) fn new(cluster: Cluster, topic: &str, properties: &Properties) -> Result<Producer> {
        properties.reject(&["transactional.id", "partitioner.class", "interceptor.classes"])?;
        let acks = properties.choice("acks", &["all", "-1", "0", "1"])?.parse().unwrap_or(-1);
        let codec = properties.choice("compression.type", &CODECS.map(Compression::name))?;
        let default_ms = cluster.timeout.as_millis() as u64;
        Ok(Producer {
            topic: topic.to_owned(),
            acks,
            is_idempotent: properties.flag("enable.idempotence", true)? && acks == -1,
            compression: CODECS.into_iter().find(|one| one.name() == codec).unwrap_or_default(),
            batch_bytes: properties.number("batch.size", 16_384)?,
            max_block: properties.millis("max.block.ms", default_ms)?,
            delivery_timeout: properties.millis("delivery.timeout.ms", 120_000)?,
            leaders: Vec::new(),
            leaders_read_at: Instant::now(),
            id: None,
            sequences: BTreeMap::new(),
            sticky_partition: rand::random::<u16>().into(),
            sticky_bytes: 0,
            cluster,
        })
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.cluster.is_stopping()
    }

    /// Sends the records and returns how many the brokers rejected, which it also reports. Fails if
    /// the topic is unusable or a request times out.
    pub(super) fn send(&mut self, records: Vec<NewRecord>) -> Result<usize> {
        if records.is_empty() {
            return Ok(0);
        }
        if self.leaders.is_empty() || self.leaders_read_at.elapsed() >= METADATA_MAX_AGE {
            // A refresh is part of a delivery, and must outlast an outage just as long.
            let is_first = self.leaders.is_empty();
            self.cluster.timeout = if is_first { self.max_block } else { self.delivery_timeout };
            self.leaders = self.cluster.retry(|cluster| leaders(cluster, &self.topic))?;
            self.leaders_read_at = Instant::now();
        }
        self.cluster.timeout = self.delivery_timeout;
        let mut partitions = BTreeMap::<usize, Vec<NewRecord>>::new();
        for record in records {
            partitions.entry(self.partition_of(&record)).or_default().push(record);
        }
        let mut rejected = 0;
        for (partition, records) in partitions {
            let (mut bytes, limit) = (0, self.batch_bytes);
            for batch in records.split_inclusive(|record| {
                bytes += record.size();
                let is_full = bytes >= limit;
                bytes = if is_full { 0 } else { bytes };
                is_full
            }) {
                rejected += self.deliver(partition, batch)?;
            }
        }
        Ok(rejected)
    }

    fn partition_of(&mut self, record: &NewRecord) -> usize {
        let count = self.leaders.len();
        if let Some(key) = &record.key {
            return testkit_client::internal::partition_of_key(key, count);
        }
        if self.sticky_bytes >= self.batch_bytes {
            (self.sticky_partition, self.sticky_bytes) = (self.sticky_partition + 1, 0);
        }
        self.sticky_bytes += record.size();
        let mut candidates = (0..count).map(|step| (self.sticky_partition + step) % count);
        let available = candidates.find(|partition| self.leaders[*partition] >= 0);
        available.unwrap_or(self.sticky_partition % count)
    }

    /// Sends one batch. If it is rejected because of some record, its halves are sent separately.
    fn deliver(&mut self, partition: usize, records: &[NewRecord]) -> Result<usize> {
        let mut result = self.produce(partition, records);
        if let Some(ErrorCode::UnknownProducerId | ErrorCode::OutOfOrderSequenceNumber) =
            result.as_ref().err().and_then(code_of)
        {
            // The leader has lost this producer's state, and did not append the batch.
            self.id = None;
            self.sequences.clear();
            result = self.produce(partition, records);
        }
        let Err(error) = result else { return Ok(0) };
        match code_of(&error) {
            Some(
                ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::InvalidRecord
                | ErrorCode::CorruptMessage,
            ) => {}
            _ => return Err(error.context(format!("cannot produce to {}-{partition}", self.topic))),
        }
        if records.len() == 1 {
            eprintln!("ERROR Error when sending message to topic {}: {error}", self.topic);
            return Ok(1);
        }
        let (first, second) = records.split_at(records.len() / 2);
        Ok(self.deliver(partition, first)? + self.deliver(partition, second)?)
    }

    fn produce(&mut self, partition: usize, records: &[NewRecord]) -> Result<()> {
        let batch = self.batch(partition, records)?;
        let timeout = self.cluster.request_timeout;
        let request = produce_request(&self.topic, partition as i32, self.acks, batch, timeout);
        self.cluster.retry(|cluster| {
            let known = match std::mem::take(&mut self.leaders) {
                known if known.is_empty() => leaders(cluster, &self.topic)?,
                known => known,
            };
            let leader = known.get(partition).copied().filter(|leader| *leader >= 0);
            let leader = leader.ok_or_else(|| transient(anyhow!("the partition has no leader")))?;
            if self.acks == 0 {
                cluster.send_only(leader, request.clone().into())?;
            } else {
                let result =
                    produce_partition(cluster.send(Target::Broker(leader), request.clone())?)?;
                if result.error_code != ErrorCode::DuplicateSequenceNumber.code() {
                    check_with(result.error_code, &result.error_message).map_err(at_leader)?;
                }
            }
            self.leaders = known;
            Ok(())
        })?;
        let sequence = self.sequences.entry(partition).or_default();
        *sequence = sequence.wrapping_add(records.len() as i32) & i32::MAX;
        Ok(())
    }

    fn batch(&mut self, partition: usize, records: &[NewRecord]) -> Result<Bytes> {
        if self.is_idempotent && self.id.is_none() {
            self.id = Some(self.cluster.retry(|cluster| {
                let response = cluster.send(Target::Any, init_producer_id_request(None))?;
                check(response.error_code)?;
                Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
            })?);
        }
        let mut builder = BatchBuilder::new(Offset::ZERO).compression(self.compression);
        if let Some((id, epoch)) = self.id {
            let base_sequence = self.sequences.get(&partition).copied().unwrap_or(0);
            builder = builder.producer(ProducerStamp { id, epoch, base_sequence });
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64;
        for record in records {
            let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
            builder.append(now, record.key.as_deref(), record.value.as_deref(), headers)?;
        }
        Ok(builder.build()?)
    }
}

/// The leader of each partition. The broker may create the topic.
fn leaders(cluster: &mut Cluster, name: &str) -> Result<Vec<i32>> {
    let topic = only(cluster.metadata_for(&auto_create_request(name))?.topics)?;
    let usable = match check(topic.error_code) {
        // The topic cannot be created until more brokers have started.
        Err(error) if error.code == ErrorCode::InvalidReplicationFactor => Err(transient(error)),
        Err(error) => Err(at_leader(error)),
        Ok(()) if topic.partitions.is_empty() => Err(transient(anyhow!("it has no partitions"))),
        Ok(()) => Ok(()),
    };
    usable.with_context(|| format!("topic {name}"))?;
    Ok(topic.partitions.iter().map(|partition| partition.leader_id).collect())
}
