//! A transactional producer.
//!
//! It finds its coordinator, obtains a producer id, writes some batches and ends the transaction,
//! retrying each request. When a batch runs out of attempts, the transaction is aborted, as with
//! `delivery.timeout.ms`. That batch may still reach the broker much later (KIP-890).
//!
//! A fenced producer stops if a newer one has the same transactional id. Otherwise it
//! reinitializes, like a restarted process.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::{
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdResponse,
};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{
    ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, ResponseBody, TopicIdPartition,
};
use replication::time::Now;
use testkit_checker::history::Action;
use testkit_checker::invariants::{SendOutcome, SendRecord, TransactionEvent};
use testkit_client::CoordinatorType;

use super::recording::transaction_name;
use super::requests::found;
use super::transactions::{Caller, add, end, init, write};
use super::{Effect, LeaderView, REQUEST_TIMEOUT};
use crate::random::SimRandom;

const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Number of distinct keys on a compacted topic. Other producers write the same ones.
const KEYS: u32 = 7;

/// Configuration of a [`SimTransactionalProducer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionalProducerSettings {
    /// `transactional.id`.
    pub id: String,
    /// Bump the epoch with every transaction (transaction version 2, KIP-890).
    pub raises_epoch: bool,
    /// `transaction.timeout.ms`.
    pub timeout: Duration,
    /// Batches per transaction, spread round-robin over the partitions.
    pub batches: u64,
    /// Records per batch.
    pub records: usize,
    /// On average one transaction in n is aborted; 0 disables deliberate aborts.
    pub aborts_one_in: u64,
    /// Attempts per batch before the transaction is aborted.
    pub tries: u32,
    /// Delay between batches.
    pub interval: Duration,
    /// Number of transactions to run; 0 means unlimited.
    pub transactions: u64,
}

impl Default for TransactionalProducerSettings {
    fn default() -> Self {
        Self {
            id: "tx".into(),
            raises_epoch: false,
            timeout: Duration::from_secs(4),
            batches: 2,
            records: 2,
            aborts_one_in: 3,
            tries: 3,
            interval: Duration::from_millis(40),
            transactions: 0,
        }
    }
}

#[derive(Clone, Debug)]
struct Batch {
    partition: usize,
    values: Vec<Bytes>,
    attempts: u32,
}

/// An ongoing transaction.
#[derive(Clone, Debug)]
struct Open {
    number: u64,
    /// Partitions that the coordinator has added to the transaction.
    added: BTreeSet<usize>,
    begun: u64,
    batch: Option<Batch>,
    /// Once the outcome is chosen: whether to commit, and whether EndTxn has been sent.
    end: Option<(bool, bool)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InFlight {
    Nothing,
    Coordinator,
    Init,
    Metadata,
    Add,
    Produce,
    End,
}

/// A simulated transactional producer.
#[derive(Debug)]
pub struct SimTransactionalProducer {
    client: u32,
    views: Vec<LeaderView>,
    settings: TransactionalProducerSettings,
    /// Whether records have keys, without which a compacted topic rejects them.
    pub(super) has_keys: bool,
    coordinator: Option<NodeId>,
    any_node: usize,
    producer: Option<(ProducerId, ProducerEpoch)>,
    /// The next sequence numbers are unknown, so the epoch must be bumped before the next
    /// transaction.
    needs_epoch_bump: bool,
    /// Next sequence number of each partition.
    sequences: Vec<i32>,
    begun: u64,
    open: Option<Open>,
    in_flight: InFlight,
    /// A newer producer has the same transactional id.
    is_superseded: bool,
    is_stopped: bool,
    quiesced: bool,
    committed: u64,
    aborted: u64,
    times_fenced: u64,
}

impl SimTransactionalProducer {
    pub(super) fn new(
        client: u32,
        views: Vec<LeaderView>,
        settings: TransactionalProducerSettings,
    ) -> Self {
        Self {
            client,
            sequences: vec![0; views.len()],
            views,
            settings,
            has_keys: false,
            coordinator: None,
            any_node: client as usize,
            producer: None,
            needs_epoch_bump: false,
            begun: 0,
            open: None,
            in_flight: InFlight::Nothing,
            is_superseded: false,
            is_stopped: false,
            quiesced: false,
            committed: 0,
            aborted: 0,
            times_fenced: 0,
        }
    }

    /// The producer's `transactional.id`.
    pub fn transactional_id(&self) -> &str {
        &self.settings.id
    }

    /// Numbers of acknowledged commits and aborts.
    pub fn ended(&self) -> (u64, u64) {
        (self.committed, self.aborted)
    }

    /// Number of times the producer was fenced, by a newer producer or a transaction timeout.
    pub fn times_fenced(&self) -> u64 {
        self.times_fenced
    }

    /// The current producer id and epoch.
    pub fn producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.producer
    }

    pub(super) fn quiesce(&mut self) {
        self.quiesced = true;
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicIdPartition> {
        self.views.iter().map(|view| &view.partition)
    }

    pub(super) fn supersede(&mut self) {
        self.is_superseded = true;
    }

    pub(super) fn hang(&mut self) {
        self.is_stopped = true;
    }

    /// Whether the producer will send no more requests.
    pub fn is_done(&self) -> bool {
        self.is_stopped || (self.open.is_none() && (self.quiesced || self.is_finished()))
    }

    fn is_finished(&self) -> bool {
        self.settings.transactions > 0 && self.begun >= self.settings.transactions
    }

    /// The in-flight batch's partition and history operation.
    pub(super) fn sending(&self) -> Option<(&TopicIdPartition, Action)> {
        let open = self.open.as_ref()?;
        let batch = open.batch.as_ref()?;
        let act =
            Action::send(-1, &batch.values).within(transaction_name((self.client, open.number)));
        Some((&self.views[batch.partition].partition, act))
    }

    /// Whether this delayed EndTxn from an earlier transaction would end the ongoing one in a way
    /// the producer has not requested.
    pub(crate) fn would_be_torn_by(&self, end: &EndTxnRequest) -> bool {
        let named = (ProducerId(end.producer_id), ProducerEpoch(end.producer_epoch));
        !self.settings.raises_epoch
            && self.producer == Some(named)
            && self.open.as_ref().is_some_and(|open| open.end != Some((end.committed, true)))
    }

    pub(super) fn on_wake(&mut self, now: Now) -> Vec<Effect> {
        if self.in_flight != InFlight::Nothing || self.is_done() {
            return Vec::new();
        }
        self.advance(now)
    }

    fn event(&self, event: TransactionEvent) -> Vec<Effect> {
        let name = self.open.as_ref().map(|open| (self.client, open.number));
        name.map(|name| Effect::Transaction(name, event)).into_iter().collect()
    }

    /// Sends the next request that the current state calls for.
    fn advance(&mut self, now: Now) -> Vec<Effect> {
        if self.producer.is_none() || (self.needs_epoch_bump && self.open.is_none()) {
            return self.send_to_coordinator(InFlight::Init);
        }
        let Some(open) = &mut self.open else {
            self.begun += 1;
            let (number, added) = (self.begun, BTreeSet::new());
            self.open = Some(Open { number, added, begun: 0, batch: None, end: None });
            return self.next_batch(now);
        };
        if open.end.is_some() {
            return self.send_to_coordinator(InFlight::End);
        }
        let Some(batch) = &open.batch else {
            return self.next_batch(now);
        };
        let (at, is_added) = (batch.partition, open.added.contains(&batch.partition));
        if !is_added && !self.settings.raises_epoch {
            return self.send_to_coordinator(InFlight::Add);
        }
        match self.views[at].leader() {
            Some(leader) => vec![self.produce(leader, now)],
            None => {
                self.in_flight = InFlight::Metadata;
                vec![self.views[at].request_metadata()]
            }
        }
    }

    /// Starts the transaction's next batch, or ends the transaction.
    fn next_batch(&mut self, now: Now) -> Vec<Effect> {
        let (client, partitions) = (self.client, self.views.len() as u64);
        let Some(open) = &mut self.open else {
            return Vec::new();
        };
        if open.begun >= self.settings.batches {
            let seed = u64::from(client) << 32 | open.number;
            let every = self.settings.aborts_one_in;
            let aborts = every > 0 && SimRandom::new(seed).one_in(every);
            open.end = Some((!aborts, false));
            return self.advance(now);
        }
        let (number, at) = (open.number, open.begun);
        open.begun += 1;
        let value = |record| Bytes::from(format!("x{client}-{number}-{at}-{record}"));
        let values: Vec<Bytes> = (0..self.settings.records).map(value).collect();
        let partition = ((number + at) % partitions) as usize;
        open.batch = Some(Batch { partition, values: values.clone(), attempts: 0 });
        let mut effects = self.event(TransactionEvent::Writes(values));
        effects.extend(self.advance(now));
        effects
    }

    fn caller(&self) -> Caller<'_> {
        let settings = &self.settings;
        Caller { id: &settings.id, producer: self.producer, raises_epoch: settings.raises_epoch }
    }

    fn send_to_coordinator(&mut self, what: InFlight) -> Vec<Effect> {
        let Some(to) = self.coordinator else {
            self.in_flight = InFlight::Coordinator;
            self.any_node += 1;
            let nodes = &self.views[0].nodes;
            let to = nodes[self.any_node % nodes.len()];
            return vec![super::requests::find(
                to,
                CoordinatorType::Transaction,
                &self.settings.id,
            )];
        };
        self.in_flight = what;
        let mut effects = Vec::new();
        let body = match (what, &mut self.open) {
            (InFlight::Add, Some(Open { batch: Some(batch), .. })) => {
                let at = batch.partition;
                add(self.caller(), &self.views[at].partition.topic_partition)
            }
            (InFlight::End, Some(Open { end: Some((commit, is_sent)), .. })) => {
                let (commit, first) = (*commit, !std::mem::replace(is_sent, true));
                if first {
                    effects = self.event(TransactionEvent::EndRequested { commit });
                }
                end(self.caller(), commit)
            }
            _ => init(self.caller(), self.settings.timeout),
        };
        let (version, body) = body;
        effects.push(Effect::Send { to, version, body, timeout: REQUEST_TIMEOUT * 2 });
        effects
    }

    fn produce(&mut self, leader: NodeId, now: Now) -> Effect {
        self.in_flight = InFlight::Produce;
        let batch = self.open.as_mut().and_then(|open| open.batch.as_mut());
        let (Some(batch), Some((id, epoch))) = (batch, self.producer) else {
            return Effect::Sleep(RETRY_BACKOFF);
        };
        batch.attempts += 1;
        let base_sequence = self.sequences[batch.partition];
        let stamp = ProducerStamp { id, epoch, base_sequence };
        let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
        for value in &batch.values {
            let hash = value.iter().fold(0, |hash, byte| (hash * 31 + u32::from(*byte)) % KEYS);
            let key = self.has_keys.then(|| format!("k{hash}"));
            builder
                .append(now.wall_clock_ms, key.as_deref().map(str::as_bytes), Some(value), [])
                .unwrap_or_else(|error| panic!("cannot append a test record: {error}"));
        }
        let records =
            builder.build().unwrap_or_else(|error| panic!("cannot build a test batch: {error}"));
        let partition = self.views[batch.partition].partition.topic_partition.clone();
        let (version, body) = write(self.caller(), &partition, records);
        Effect::Send { to: leader, version, body, timeout: REQUEST_TIMEOUT }
    }

    pub(super) fn on_response(&mut self, reply: Option<ResponseBody>, now: Now) -> Vec<Effect> {
        let waited = std::mem::replace(&mut self.in_flight, InFlight::Nothing);
        if self.is_stopped {
            return Vec::new();
        }
        match (waited, reply) {
            (InFlight::Nothing, _) => Vec::new(),
            (InFlight::Coordinator, Some(ResponseBody::FindCoordinator(response))) => {
                self.coordinator = found(&response);
                match self.coordinator {
                    Some(_) => self.advance(now),
                    None => vec![Effect::Sleep(RETRY_BACKOFF)],
                }
            }
            (InFlight::Metadata, Some(ResponseBody::Metadata(response))) => {
                let batch = self.open.as_ref().and_then(|open| open.batch.as_ref());
                let at = batch.map_or(0, |batch| batch.partition);
                match self.views[at].learn(&response) {
                    true => self.advance(now),
                    false => vec![Effect::Sleep(RETRY_BACKOFF)],
                }
            }
            (InFlight::Init, Some(ResponseBody::InitProducerId(response))) => {
                self.on_init(&response, now)
            }
            (InFlight::Add, Some(ResponseBody::AddPartitionsToTxn(response))) => {
                self.on_added(&response, now)
            }
            (InFlight::End, Some(ResponseBody::EndTxn(response))) => self.on_ended(&response),
            (InFlight::Produce, Some(ResponseBody::Produce(response))) => {
                let mut topics = response.responses.iter();
                let result = topics.next().and_then(|topic| topic.partition_responses.first());
                match result
                    .map(|partition| (ErrorCode::from_code(partition.error_code), partition))
                {
                    Some((ErrorCode::None, partition)) => {
                        self.on_written(Offset(partition.base_offset))
                    }
                    Some((error, _)) => self.on_produce_error(error),
                    None => self.on_produce_error(ErrorCode::UnknownServerError),
                }
            }
            (InFlight::Produce, _) => self.on_produce_error(ErrorCode::NetworkException),
            (_, _) => {
                self.coordinator = None;
                vec![Effect::Sleep(RETRY_BACKOFF)]
            }
        }
    }

    fn on_init(&mut self, response: &InitProducerIdResponse, now: Now) -> Vec<Effect> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.set_producer(response.producer_id, response.producer_epoch);
                self.advance(now)
            }
            error => self.on_coordinator_error(error),
        }
    }

    /// Adopts a producer id and epoch, resetting the sequences if either changed.
    fn set_producer(&mut self, id: i64, epoch: i16) {
        let producer = Some((ProducerId(id), ProducerEpoch(epoch)));
        if self.producer != producer {
            self.sequences.fill(0);
        }
        self.producer = producer;
        self.needs_epoch_bump = false;
    }

    fn on_added(&mut self, response: &AddPartitionsToTxnResponse, now: Now) -> Vec<Effect> {
        let mut topics = response.results_by_topic_v3_and_below.iter();
        let result = topics.next().and_then(|topic| topic.results_by_partition.first());
        let code = result.map(|partition| partition.partition_error_code);
        match code.map_or(ErrorCode::UnknownServerError, ErrorCode::from_code) {
            ErrorCode::None => {
                if let Some(open) = &mut self.open
                    && let Some(batch) = &open.batch
                {
                    open.added.insert(batch.partition);
                }
                self.advance(now)
            }
            error => self.on_coordinator_error(error),
        }
    }

    fn on_ended(&mut self, response: &EndTxnResponse) -> Vec<Effect> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                let commit = self.open.as_ref().and_then(|open| open.end).is_some_and(|end| end.0);
                let mut effects = self.event(TransactionEvent::EndAcknowledged { commit });
                self.open = None;
                self.committed += u64::from(commit);
                self.aborted += u64::from(!commit);
                if self.settings.raises_epoch {
                    self.set_producer(response.producer_id, response.producer_epoch);
                }
                effects.push(Effect::Sleep(self.settings.interval));
                effects
            }
            error => self.on_coordinator_error(error),
        }
    }

    fn on_coordinator_error(&mut self, error: ErrorCode) -> Vec<Effect> {
        match error {
            // `INVALID_TXN_STATE` is the response to committing a transaction that timed out
            // (KIP-890).
            ErrorCode::ProducerFenced
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidTxnState => return self.on_fenced(),
            ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress => {}
            _ => self.coordinator = None,
        }
        vec![Effect::Sleep(RETRY_BACKOFF)]
    }

    /// Handles fencing by a newer producer or a transaction timeout.
    fn on_fenced(&mut self) -> Vec<Effect> {
        self.times_fenced += 1;
        let mut effects = self.end_batch(SendOutcome::Unknown);
        self.open = None;
        self.producer = None;
        self.is_stopped = self.is_superseded;
        effects.push(Effect::Sleep(RETRY_BACKOFF));
        effects
    }

    fn on_written(&mut self, base: Offset) -> Vec<Effect> {
        let mut effects = self.end_batch(SendOutcome::Acked(base));
        effects.push(Effect::Sleep(self.settings.interval));
        effects
    }

    fn on_produce_error(&mut self, error: ErrorCode) -> Vec<Effect> {
        let Some(batch) = self.open.as_ref().and_then(|open| open.batch.as_ref()) else {
            return Vec::new();
        };
        self.views[batch.partition].forget();
        let is_fatal = matches!(
            error,
            ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
        );
        if !is_fatal && batch.attempts < self.settings.tries {
            return vec![Effect::Sleep(RETRY_BACKOFF)];
        }
        // The batch may or may not have been appended, so the next sequence is unknown.
        let mut effects = self.end_batch(SendOutcome::Unknown);
        self.needs_epoch_bump = true;
        if let Some(open) = &mut self.open {
            open.end = Some((false, false));
        }
        effects.push(Effect::Sleep(RETRY_BACKOFF));
        effects
    }

    fn end_batch(&mut self, outcome: SendOutcome) -> Vec<Effect> {
        let Some(batch) = self.open.as_mut().and_then(|open| open.batch.take()) else {
            return Vec::new();
        };
        if outcome != SendOutcome::Unknown {
            self.sequences[batch.partition] += batch.values.len() as i32;
        }
        vec![Effect::Sent(SendRecord {
            producer: self.client,
            partition: self.views[batch.partition].partition.clone(),
            acks: -1,
            values: batch.values,
            outcome,
            may_repeat: false,
        })]
    }
}
