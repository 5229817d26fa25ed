//! A producer of transactions: it finds its coordinator, begins a producer's life, writes some batches to its partitions
//! and ends the transaction, one request at a time, each again until it is answered. A batch that does not get through
//! is given up with its transaction, as by `delivery.timeout.ms`: then it may still arrive, long after (KIP-890).
//!
//! Who is fenced ends if a newer producer of the same id is there, and else begins anew, as a process that is started
//! again.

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

use super::recording::transaction_name;
use super::requests::{Coordinated, found};
use super::transactions::{Asker, add, end, init, write};
use super::{Effect, LeaderView, PATIENCE};
use crate::random::SimRandom;
use testkit_checker::history::Act;
use testkit_checker::invariants::{SendOutcome, SendRecord, TxnEvent};

const PAUSE: Duration = Duration::from_millis(50);

/// How a producer of transactions works.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactorSettings {
    /// `transactional.id`.
    pub id: String,
    /// Whether its epoch is raised with every transaction (transaction version 2, KIP-890).
    pub raises_epoch: bool,
    /// `transaction.timeout.ms`.
    pub timeout: Duration,
    /// Batches in a transaction, to its partitions in turn.
    pub batches: u64,
    /// Records in a batch.
    pub records: usize,
    /// One transaction of so many is aborted, by chance; 0 for none.
    pub aborts_one_in: u64,
    /// How often it tries a batch before it gives the transaction up.
    pub tries: u32,
    /// The pause between two batches.
    pub interval: Duration,
    /// How many transactions it makes; 0 for as many as there is time for.
    pub transactions: u64,
}

impl Default for TransactorSettings {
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

/// A transaction under way.
#[derive(Clone, Debug)]
struct Open {
    number: u64,
    /// Its partitions, as far as the coordinator has agreed to them.
    added: BTreeSet<usize>,
    begun: u64,
    batch: Option<Batch>,
    /// How it is to end, once that is known; whether the coordinator was asked for it.
    end: Option<(bool, bool)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Waiting {
    Nothing,
    Coordinator,
    Init,
    Metadata,
    Add,
    Produce,
    End,
}

/// A producer of transactions.
#[derive(Debug)]
pub struct SimTransactor {
    client: u32,
    views: Vec<LeaderView>,
    settings: TransactorSettings,
    coordinator: Option<NodeId>,
    any_node: usize,
    producer: Option<(ProducerId, ProducerEpoch)>,
    /// Its sequences are of no use any more: it asks for the next epoch before it goes on.
    is_unsure: bool,
    /// By partition.
    sequences: Vec<i32>,
    begun: u64,
    open: Option<Open>,
    waiting: Waiting,
    /// A newer one of its id is there.
    is_superseded: bool,
    is_over: bool,
    quiesced: bool,
    committed: u64,
    aborted: u64,
    times_fenced: u64,
}

impl SimTransactor {
    pub(super) fn new(client: u32, views: Vec<LeaderView>, settings: TransactorSettings) -> Self {
        Self {
            client,
            sequences: vec![0; views.len()],
            views,
            settings,
            coordinator: None,
            any_node: client as usize,
            producer: None,
            is_unsure: false,
            begun: 0,
            open: None,
            waiting: Waiting::Nothing,
            is_superseded: false,
            is_over: false,
            quiesced: false,
            committed: 0,
            aborted: 0,
            times_fenced: 0,
        }
    }

    /// Its `transactional.id`.
    pub fn transactional_id(&self) -> &str {
        &self.settings.id
    }

    /// How many transactions it was told to be committed, and to be aborted.
    pub fn ended(&self) -> (u64, u64) {
        (self.committed, self.aborted)
    }

    /// How often another producer or the coordinator fenced it.
    pub fn times_fenced(&self) -> u64 {
        self.times_fenced
    }

    /// The producer it is just now.
    pub fn producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.producer
    }

    pub(super) fn quiesce(&mut self) {
        self.quiesced = true;
    }

    pub(super) fn supersede(&mut self) {
        self.is_superseded = true;
    }

    pub(super) fn hang(&mut self) {
        self.is_over = true;
    }

    /// Whether it has nothing to end and nothing to learn.
    pub fn is_done(&self) -> bool {
        self.is_over || (self.open.is_none() && (self.quiesced || self.is_finished()))
    }

    fn is_finished(&self) -> bool {
        self.settings.transactions > 0 && self.begun >= self.settings.transactions
    }

    /// The batch that it writes just now, and where to.
    pub(super) fn sending(&self) -> Option<(&TopicIdPartition, Act)> {
        let open = self.open.as_ref()?;
        let batch = open.batch.as_ref()?;
        let act = Act::send(-1, &batch.values).within(transaction_name((self.client, open.number)));
        Some((&self.views[batch.partition].partition, act))
    }

    /// Whether this request of an earlier transaction would be taken for an end of the open one that it has not
    /// asked for.
    pub(crate) fn would_be_torn_by(&self, end: &EndTxnRequest) -> bool {
        let named = (ProducerId(end.producer_id), ProducerEpoch(end.producer_epoch));
        !self.settings.raises_epoch
            && self.producer == Some(named)
            && self.open.as_ref().is_some_and(|open| open.end != Some((end.committed, true)))
    }

    pub(super) fn on_wake(&mut self, now: Now) -> Vec<Effect> {
        if self.waiting != Waiting::Nothing || self.is_done() {
            return Vec::new();
        }
        self.advance(now)
    }

    fn event(&self, event: TxnEvent) -> Vec<Effect> {
        let name = self.open.as_ref().map(|open| (self.client, open.number));
        name.map(|name| Effect::Transaction(name, event)).into_iter().collect()
    }

    /// Takes the next step, whatever it is.
    fn advance(&mut self, now: Now) -> Vec<Effect> {
        if self.producer.is_none() || (self.is_unsure && self.open.is_none()) {
            return self.ask_coordinator(Waiting::Init);
        }
        let Some(open) = &mut self.open else {
            self.begun += 1;
            let (number, added) = (self.begun, BTreeSet::new());
            self.open = Some(Open { number, added, begun: 0, batch: None, end: None });
            return self.next_batch(now);
        };
        if open.end.is_some() {
            return self.ask_coordinator(Waiting::End);
        }
        let Some(batch) = &open.batch else {
            return self.next_batch(now);
        };
        let (at, is_added) = (batch.partition, open.added.contains(&batch.partition));
        if !is_added && !self.settings.raises_epoch {
            return self.ask_coordinator(Waiting::Add);
        }
        match self.views[at].leader() {
            Some(leader) => vec![self.produce(leader, now)],
            None => {
                self.waiting = Waiting::Metadata;
                vec![self.views[at].ask()]
            }
        }
    }

    /// Draws the next batch of the transaction, or its end.
    fn next_batch(&mut self, now: Now) -> Vec<Effect> {
        let (client, partitions) = (self.client, self.views.len() as u64);
        let Some(open) = &mut self.open else {
            return Vec::new();
        };
        if open.begun >= self.settings.batches {
            let place = u64::from(client) << 32 | open.number;
            let every = self.settings.aborts_one_in;
            let aborts = every > 0 && SimRandom::new(place).one_in(every);
            open.end = Some((!aborts, false));
            return self.advance(now);
        }
        let (number, at) = (open.number, open.begun);
        open.begun += 1;
        let value = |record| Bytes::from(format!("x{client}-{number}-{at}-{record}"));
        let values: Vec<Bytes> = (0..self.settings.records).map(value).collect();
        let partition = ((number + at) % partitions) as usize;
        open.batch = Some(Batch { partition, values: values.clone(), attempts: 0 });
        let mut effects = self.event(TxnEvent::Writes(values));
        effects.extend(self.advance(now));
        effects
    }

    fn asker(&self) -> Asker<'_> {
        let settings = &self.settings;
        Asker { id: &settings.id, producer: self.producer, raises_epoch: settings.raises_epoch }
    }

    fn ask_coordinator(&mut self, what: Waiting) -> Vec<Effect> {
        let Some(to) = self.coordinator else {
            self.waiting = Waiting::Coordinator;
            self.any_node += 1;
            let nodes = &self.views[0].nodes;
            let to = nodes[self.any_node % nodes.len()];
            return vec![super::requests::find(to, Coordinated::Transactions, &self.settings.id)];
        };
        self.waiting = what;
        let mut effects = Vec::new();
        let body = match (what, &mut self.open) {
            (Waiting::Add, Some(Open { batch: Some(batch), .. })) => {
                let at = batch.partition;
                add(self.asker(), &self.views[at].partition.topic_partition)
            }
            (Waiting::End, Some(Open { end: Some((commit, is_asked)), .. })) => {
                let (commit, first) = (*commit, !std::mem::replace(is_asked, true));
                if first {
                    effects = self.event(TxnEvent::Asks { commit });
                }
                end(self.asker(), commit)
            }
            _ => init(self.asker(), self.settings.timeout),
        };
        let (version, body) = body;
        effects.push(Effect::Send { to, version, body, timeout: PATIENCE * 2 });
        effects
    }

    fn produce(&mut self, leader: NodeId, now: Now) -> Effect {
        self.waiting = Waiting::Produce;
        let batch = self.open.as_mut().and_then(|open| open.batch.as_mut());
        let (Some(batch), Some((id, epoch))) = (batch, self.producer) else {
            return Effect::Sleep(PAUSE);
        };
        batch.attempts += 1;
        let base_sequence = self.sequences[batch.partition];
        let stamp = ProducerStamp { id, epoch, base_sequence };
        let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
        for value in &batch.values {
            builder
                .append(now.wall_clock_ms, None, Some(value), [])
                .unwrap_or_else(|error| panic!("a small record fits a batch: {error}"));
        }
        let records =
            builder.build().unwrap_or_else(|error| panic!("a small batch is built: {error}"));
        let partition = self.views[batch.partition].partition.topic_partition.clone();
        let (version, body) = write(self.asker(), &partition, records);
        Effect::Send { to: leader, version, body, timeout: PATIENCE }
    }

    pub(super) fn on_answer(&mut self, answer: Option<ResponseBody>, now: Now) -> Vec<Effect> {
        let waited = std::mem::replace(&mut self.waiting, Waiting::Nothing);
        if self.is_over {
            return Vec::new();
        }
        match (waited, answer) {
            (Waiting::Nothing, _) => Vec::new(),
            (Waiting::Coordinator, Some(ResponseBody::FindCoordinator(response))) => {
                self.coordinator = found(&response);
                match self.coordinator {
                    Some(_) => self.advance(now),
                    None => vec![Effect::Sleep(PAUSE)],
                }
            }
            (Waiting::Metadata, Some(ResponseBody::Metadata(response))) => {
                let batch = self.open.as_ref().and_then(|open| open.batch.as_ref());
                let at = batch.map_or(0, |batch| batch.partition);
                match self.views[at].learn(&response) {
                    true => self.advance(now),
                    false => vec![Effect::Sleep(PAUSE)],
                }
            }
            (Waiting::Init, Some(ResponseBody::InitProducerId(response))) => {
                self.on_init(&response, now)
            }
            (Waiting::Add, Some(ResponseBody::AddPartitionsToTxn(response))) => {
                self.on_added(&response, now)
            }
            (Waiting::End, Some(ResponseBody::EndTxn(response))) => self.on_ended(&response),
            (Waiting::Produce, Some(ResponseBody::Produce(response))) => {
                let mut topics = response.responses.iter();
                let answered = topics.next().and_then(|topic| topic.partition_responses.first());
                match answered.map(|told| (ErrorCode::from_code(told.error_code), told)) {
                    Some((ErrorCode::None, told)) => self.on_written(Offset(told.base_offset)),
                    Some((error, _)) => self.on_refused(error),
                    None => self.on_refused(ErrorCode::UnknownServerError),
                }
            }
            (Waiting::Produce, _) => self.on_refused(ErrorCode::NetworkException),
            (_, _) => {
                self.coordinator = None;
                vec![Effect::Sleep(PAUSE)]
            }
        }
    }

    fn on_init(&mut self, response: &InitProducerIdResponse, now: Now) -> Vec<Effect> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.take_up(response.producer_id, response.producer_epoch);
                self.advance(now)
            }
            error => self.on_coordinators_error(error),
        }
    }

    /// It is this producer from now on.
    fn take_up(&mut self, id: i64, epoch: i16) {
        let producer = Some((ProducerId(id), ProducerEpoch(epoch)));
        if self.producer != producer {
            self.sequences.fill(0);
        }
        self.producer = producer;
        self.is_unsure = false;
    }

    fn on_added(&mut self, response: &AddPartitionsToTxnResponse, now: Now) -> Vec<Effect> {
        let mut topics = response.results_by_topic_v3_and_below.iter();
        let answered = topics.next().and_then(|topic| topic.results_by_partition.first());
        let code = answered.map(|told| told.partition_error_code);
        match code.map_or(ErrorCode::UnknownServerError, ErrorCode::from_code) {
            ErrorCode::None => {
                if let Some(open) = &mut self.open
                    && let Some(batch) = &open.batch
                {
                    open.added.insert(batch.partition);
                }
                self.advance(now)
            }
            error => self.on_coordinators_error(error),
        }
    }

    fn on_ended(&mut self, response: &EndTxnResponse) -> Vec<Effect> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                let commit = self.open.as_ref().and_then(|open| open.end).is_some_and(|end| end.0);
                let mut effects = self.event(TxnEvent::Told { commit });
                self.open = None;
                self.committed += u64::from(commit);
                self.aborted += u64::from(!commit);
                if self.settings.raises_epoch {
                    self.take_up(response.producer_id, response.producer_epoch);
                }
                effects.push(Effect::Sleep(self.settings.interval));
                effects
            }
            error => self.on_coordinators_error(error),
        }
    }

    fn on_coordinators_error(&mut self, error: ErrorCode) -> Vec<Effect> {
        match error {
            // The last one is the answer to a commit of what was aborted because it took too long (KIP-890).
            ErrorCode::ProducerFenced
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidTxnState => return self.on_fenced(),
            ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress => {}
            _ => self.coordinator = None,
        }
        vec![Effect::Sleep(PAUSE)]
    }

    /// Another producer has its id now, or its transaction took too long.
    fn on_fenced(&mut self) -> Vec<Effect> {
        self.times_fenced += 1;
        let mut effects = self.end_batch(SendOutcome::Unknown);
        self.open = None;
        self.producer = None;
        self.is_over = self.is_superseded;
        effects.push(Effect::Sleep(PAUSE));
        effects
    }

    fn on_written(&mut self, base: Offset) -> Vec<Effect> {
        let mut effects = self.end_batch(SendOutcome::Acked(base));
        effects.push(Effect::Sleep(self.settings.interval));
        effects
    }

    fn on_refused(&mut self, error: ErrorCode) -> Vec<Effect> {
        let Some(batch) = self.open.as_ref().and_then(|open| open.batch.as_ref()) else {
            return Vec::new();
        };
        self.views[batch.partition].forget();
        let is_hopeless = matches!(
            error,
            ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
        );
        if !is_hopeless && batch.attempts < self.settings.tries {
            return vec![Effect::Sleep(PAUSE)];
        }
        // Whether it is there nobody knows, nor which sequence is next.
        let mut effects = self.end_batch(SendOutcome::Unknown);
        self.is_unsure = true;
        if let Some(open) = &mut self.open {
            open.end = Some((false, false));
        }
        effects.push(Effect::Sleep(PAUSE));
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
