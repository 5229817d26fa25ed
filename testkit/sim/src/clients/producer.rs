//! A producer with one batch in flight. It retries a configured number of times, or indefinitely if
//! it is idempotent.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::ProduceResponse;
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{
    ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, ResponseBody, TopicIdPartition,
};
use replication::time::Now;
use testkit_checker::history::Action;
use testkit_checker::invariants::{SendOutcome, SendRecord};
use testkit_client::{init_producer_id_request, produce_request};

use super::{Effect, LeaderView, REQUEST_TIMEOUT};
use crate::random::SimRandom;

const PRODUCE_VERSION: i16 = 12;
const INIT_VERSION: i16 = 4;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Configuration of a [`SimProducer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ProducerConfig {
    /// 0, 1 or -1 (all).
    pub acks: i16,
    /// `enable.idempotence`. An idempotent producer retries indefinitely.
    pub idempotent: bool,
    /// Obtain a new producer id when the sequence no longer matches the log, as after an unclean
    /// election. The abandoned batch has an unknown outcome.
    pub resets_producer_id: bool,
    /// Retries per batch without idempotence.
    pub retries: u32,
    /// Records per batch.
    pub records: usize,
    /// Number of distinct keys, for compacted topics; 0 produces records without keys.
    pub keys: u64,
    /// On average one keyed record in n is a tombstone; 0 disables tombstones.
    pub tombstone_one_in: u64,
    /// Delay between batches.
    pub interval: Duration,
    /// Number of batches to produce; 0 means unlimited.
    pub batches: u64,
    /// Produce request timeout: how long the leader waits for replication.
    pub timeout: Duration,
    /// If false, every record has the timestamp -1.
    pub(crate) has_timestamps: bool,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: -1,
            idempotent: true,
            resets_producer_id: false,
            retries: 0,
            records: 1,
            keys: 0,
            tombstone_one_in: 0,
            interval: Duration::from_millis(40),
            batches: 0,
            timeout: Duration::from_millis(800),
            has_timestamps: true,
        }
    }
}

#[derive(Clone, Debug)]
struct Batch {
    keys: Vec<Option<Bytes>>,
    /// An empty value represents a tombstone.
    values: Vec<Bytes>,
    attempts: u32,
    /// At least one attempt may have been appended.
    perhaps_written: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InFlight {
    Nothing,
    Metadata,
    ProducerId,
    Produce,
}

/// A simulated non-transactional producer.
#[derive(Debug)]
pub struct SimProducer {
    id: u32,
    view: LeaderView,
    settings: ProducerConfig,
    producer_id: Option<(ProducerId, ProducerEpoch)>,
    sequence: i32,
    sent: u64,
    batch: Option<Batch>,
    in_flight: InFlight,
    quiesced: bool,
    any_node: usize,
    acked: Vec<(Offset, Vec<Bytes>)>,
}

impl SimProducer {
    pub(super) fn new(id: u32, view: LeaderView, settings: ProducerConfig) -> Self {
        Self {
            id,
            any_node: id as usize,
            view,
            settings,
            producer_id: None,
            sequence: 0,
            sent: 0,
            batch: None,
            in_flight: InFlight::Nothing,
            quiesced: false,
            acked: Vec::new(),
        }
    }

    pub(super) fn partition(&self) -> &TopicIdPartition {
        &self.view.partition
    }

    pub(super) fn quiesce(&mut self) {
        self.quiesced = true;
    }

    /// Whether the producer has stopped and has no batch in flight.
    pub fn is_done(&self) -> bool {
        self.batch.is_none() && (self.quiesced || self.is_finished())
    }

    fn is_finished(&self) -> bool {
        self.settings.batches > 0 && self.sent >= self.settings.batches
    }

    /// The in-flight batch as a history operation.
    pub(super) fn sending(&self) -> Option<Action> {
        self.batch.as_ref().map(|batch| Action::send(self.settings.acks, &batch.values))
    }

    /// Base offset and values of each acknowledged batch.
    pub fn acked(&self) -> &[(Offset, Vec<Bytes>)] {
        &self.acked
    }

    pub(super) fn on_wake(&mut self, now: Now) -> Vec<Effect> {
        if self.in_flight != InFlight::Nothing {
            return Vec::new();
        }
        if self.batch.is_none() {
            if self.quiesced || self.is_finished() {
                return Vec::new();
            }
            let number = self.sent;
            self.sent += 1;
            let (keys, values) =
                (0..self.settings.records).map(|at| self.record(number, at)).unzip();
            self.batch = Some(Batch { keys, values, attempts: 0, perhaps_written: false });
        }
        self.advance(now)
    }

    /// Generates a record with a unique value and a pseudorandom key.
    fn record(&self, batch: u64, at: usize) -> (Option<Bytes>, Bytes) {
        let value = Bytes::from(format!("p{}-{batch}-{at}", self.id));
        if self.settings.keys == 0 {
            return (None, value);
        }
        let seed = u64::from(self.id) << 48 | batch << 8 | at as u64;
        let draw = SimRandom::new(seed).below(1 << 32);
        let key = Bytes::from(format!("k{}", draw % self.settings.keys));
        let every = self.settings.tombstone_one_in;
        let is_tombstone = every > 0 && (draw / self.settings.keys).is_multiple_of(every);
        (Some(key), if is_tombstone { Bytes::new() } else { value })
    }

    fn advance(&mut self, now: Now) -> Vec<Effect> {
        if self.settings.idempotent && self.producer_id.is_none() {
            self.in_flight = InFlight::ProducerId;
            self.any_node += 1;
            let to = self.view.nodes[self.any_node % self.view.nodes.len()];
            let body = init_producer_id_request(None).into();
            return vec![Effect::Send {
                to,
                version: INIT_VERSION,
                body,
                timeout: REQUEST_TIMEOUT * 2,
            }];
        }
        let Some(leader) = self.view.leader() else {
            self.in_flight = InFlight::Metadata;
            return vec![self.view.request_metadata()];
        };
        self.produce(leader, now)
    }

    fn produce(&mut self, leader: NodeId, now: Now) -> Vec<Effect> {
        let Some(batch) = &mut self.batch else {
            return Vec::new();
        };
        batch.attempts += 1;
        let mut builder = BatchBuilder::new(Offset::ZERO);
        if let Some((id, epoch)) = self.producer_id {
            builder = builder.producer(ProducerStamp { id, epoch, base_sequence: self.sequence });
        }
        let timestamp_ms = if self.settings.has_timestamps { now.wall_clock_ms } else { -1 };
        for (key, value) in batch.keys.iter().zip(&batch.values) {
            let value = Some(&**value).filter(|value| !value.is_empty());
            builder
                .append(timestamp_ms, key.as_deref(), value, [])
                .unwrap_or_else(|error| panic!("cannot append a test record: {error}"));
        }
        let records =
            builder.build().unwrap_or_else(|error| panic!("cannot build a test batch: {error}"));
        let partition = &self.view.partition.topic_partition;
        let ProducerConfig { acks, timeout, .. } = self.settings;
        let request =
            produce_request(&partition.topic, partition.partition, acks, records, timeout);
        self.in_flight = InFlight::Produce;
        vec![Effect::Send {
            to: leader,
            version: PRODUCE_VERSION,
            body: request.into(),
            timeout: REQUEST_TIMEOUT + self.settings.timeout,
        }]
    }

    pub(super) fn on_response(&mut self, reply: Option<ResponseBody>, now: Now) -> Vec<Effect> {
        match std::mem::replace(&mut self.in_flight, InFlight::Nothing) {
            InFlight::Metadata => match reply {
                Some(ResponseBody::Metadata(response)) if self.view.learn(&response) => {
                    self.advance(now)
                }
                _ => vec![Effect::Sleep(RETRY_BACKOFF)],
            },
            InFlight::ProducerId => match reply {
                Some(ResponseBody::InitProducerId(response)) if response.error_code == 0 => {
                    let id = ProducerId(response.producer_id);
                    self.producer_id = Some((id, ProducerEpoch(response.producer_epoch)));
                    self.advance(now)
                }
                _ => vec![Effect::Sleep(RETRY_BACKOFF)],
            },
            InFlight::Produce => match reply {
                Some(ResponseBody::Produce(response)) => self.on_produced(&response),
                _ if self.settings.acks == 0 => self.end(SendOutcome::Unknown),
                _ => self.on_failure(ErrorCode::NetworkException),
            },
            InFlight::Nothing => Vec::new(),
        }
    }

    fn on_produced(&mut self, response: &ProduceResponse) -> Vec<Effect> {
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let Some(result) = result else {
            return self.on_failure(ErrorCode::UnknownServerError);
        };
        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => {
                let base = Offset(result.base_offset);
                if let Some(batch) = &self.batch {
                    self.acked.push((base, batch.values.clone()));
                }
                self.end(SendOutcome::Acked(base))
            }
            error => self.on_failure(error),
        }
    }

    fn on_failure(&mut self, error: ErrorCode) -> Vec<Effect> {
        self.view.forget();
        let Some(batch) = &mut self.batch else {
            return Vec::new();
        };
        // `NOT_ENOUGH_REPLICAS` is returned before the append.
        if error != ErrorCode::NotEnoughReplicas {
            batch.perhaps_written = true;
        }
        let is_sequence_invalid = matches!(
            error,
            ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch
        );
        if self.settings.resets_producer_id && is_sequence_invalid {
            self.producer_id = None;
            self.sequence = 0;
            return self.end(SendOutcome::Unknown);
        }
        if self.settings.idempotent || batch.attempts <= self.settings.retries {
            return vec![Effect::Sleep(RETRY_BACKOFF)];
        }
        let outcome =
            if batch.perhaps_written { SendOutcome::Unknown } else { SendOutcome::Failed };
        self.end(outcome)
    }

    fn end(&mut self, outcome: SendOutcome) -> Vec<Effect> {
        let Some(batch) = self.batch.take() else {
            return Vec::new();
        };
        if self.producer_id.is_some() {
            self.sequence += batch.values.len() as i32;
        }
        let send = SendRecord {
            producer: self.id,
            partition: self.view.partition.clone(),
            acks: self.settings.acks,
            values: batch.values,
            outcome,
            may_repeat: !self.settings.idempotent && batch.attempts > 1,
        };
        vec![Effect::Sent(send), Effect::Sleep(self.settings.interval)]
    }
}
