//! What became of each batch, and which retry repeats which.

use std::collections::{BTreeMap, VecDeque};

use protocol::ErrorCode;

use super::{ClientHistory, Part, PartitionId, TransactionState};
use crate::NodeId;
use crate::journal::{Applied, Delivery, Record};

/// Beyond this many batches that may be sent again, those of one partition are forgotten.
const MAX_BATCHES: usize = 2000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BatchState {
    Rejected,
    InDoubt,
    Appended,
    /// The whole ISR had it, so a new leader has it too.
    Replicated,
}

/// One attempt to write a batch.
#[derive(Clone, Debug)]
pub struct Batch {
    pub state: BatchState,
    /// Its base offset, if it is known to have been appended.
    pub offset: Option<i64>,
    pub record_count: usize,
    /// When it succeeded, if it is a retry that overtook the request that it repeats.
    pub overtook_us: Option<u64>,
    first_record: Option<Record>,
    node: Option<NodeId>,
}

impl Batch {
    pub fn of(part @ Part { call, partition }: Part<'_>) -> Self {
        let is_appended = partition.applied || part.is_acknowledged();
        let state = match call.applied {
            Applied::Yes if is_appended && call.acks == Some(-1) => BatchState::Replicated,
            _ if part.is_acknowledged() && call.acks == Some(-1) => BatchState::Replicated,
            _ if is_appended => BatchState::Appended,
            applied if applied == Applied::Unknown || part.is_done() => BatchState::InDoubt,
            _ => BatchState::Rejected,
        };
        let (offset, first_record) =
            (partition.offset.filter(|_| is_appended), partition.records.first().cloned());
        let (record_count, node) = (partition.record_count, call.entry.node);
        Self { state, offset, record_count, overtook_us: None, first_record, node }
    }

    /// Whether a log that has `later` still has this batch.
    pub fn survives_until(&self, later: &Self, is_idempotent: bool) -> bool {
        // A broker that still had it would have recognized the sequence.
        self.state == BatchState::Replicated || (self.node == later.node && !is_idempotent)
    }
}

/// A batch, and the one with the same records that ended before it.
#[derive(Debug)]
pub struct Attempt {
    pub batch: Batch,
    pub earlier: Option<Batch>,
}

/// A client and a partition that it writes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Writer {
    instance: Option<String>,
    client_id: Option<String>,
    transactional_id: Option<String>,
    partition: PartitionId,
}

/// A batch that failed, and that its producer has not retried.
#[derive(Debug)]
pub struct FailedBatch {
    /// The position of its request.
    pub position: usize,
    pub partition: PartitionId,
    pub error: Option<ErrorCode>,
    /// Whether another producer, or another batch, has carried its first record to the topic since.
    pub is_resent: bool,
    pub batch: Batch,
    /// The producer's id and epoch, and the sequence. A retry has the same.
    identity: (Option<i64>, Option<i16>, Option<i32>),
}

#[derive(Debug, Default)]
pub(super) struct Batches {
    /// The batches of which another copy may follow.
    open: BTreeMap<Writer, Vec<Batch>>,
    pub(super) failed: VecDeque<FailedBatch>,
}

impl Batches {
    fn follow_failures(&mut self, part @ Part { call, partition: sent }: Part<'_>) {
        let identity = (call.producer_id, call.producer_epoch, sent.sequence);
        self.failed.retain_mut(|failed| {
            let ((topic, index), record) = (&failed.partition, failed.batch.first_record.as_ref());
            // The journal may lack the records of a large request.
            let is_carried = record.is_none_or(|record| sent.records.contains(record));
            let is_resent = *topic == sent.topic && is_carried;
            failed.is_resent |= is_resent;
            !(is_resent && *index == sent.partition && failed.identity == identity)
        });
        if !part.is_done() && call.delivery != Delivery::Pending {
            let (position, partition, error) = (call.position, part.id(), part.error());
            let (batch, is_resent) = (Batch::of(part), false);
            let failed = FailedBatch { position, partition, error, is_resent, batch, identity };
            self.failed.push_back(failed);
            self.failed.drain(..self.failed.len().saturating_sub(MAX_BATCHES));
        }
    }

    pub(super) fn add(&mut self, part @ Part { call, partition: sent }: Part<'_>) -> Attempt {
        self.follow_failures(part);
        let writer = Writer {
            instance: call.entry.sender.named_instance().cloned(),
            client_id: call.entry.client_id.clone(),
            transactional_id: call.transactional_id.clone(),
            partition: part.id(),
        };
        let (mut batch, since_us) = (Batch::of(part), call.started().as_micros());
        let mut open = self.open.remove(&writer).unwrap_or_default();
        let earlier = open.iter().position(|other| {
            other.first_record == batch.first_record
                && other.overtook_us.map_or(sent.retry, |at_us| since_us < at_us.into())
        });
        let earlier = earlier.map(|index| open.remove(index));
        let overtakes = part.is_done() && sent.retry && earlier.is_none();
        batch.overtook_us = overtakes.then_some(call.entry.at_us);
        // An attempt without an offset adds nothing to what an earlier one may have left.
        let kept =
            earlier.as_ref().filter(|it| it.state > BatchState::Rejected && batch.offset.is_none());
        open.extend((overtakes || !part.is_done()).then(|| kept.unwrap_or(&batch).clone()));
        if !open.is_empty() {
            self.open.insert(writer, open);
            if self.open.values().map(Vec::len).sum::<usize>() > MAX_BATCHES {
                self.open.pop_first();
            }
        }
        Attempt { batch, earlier }
    }
}

impl ClientHistory {
    /// In the order in which they failed.
    pub fn failed_batches(&self) -> impl Iterator<Item = &FailedBatch> {
        self.batches.failed.iter()
    }

    /// Whether a `read_committed` consumer can get a batch. `uses` are all writes and reads of its topic.
    pub fn is_readable(&self, batch: Part<'_>, uses: &[Part<'_>]) -> bool {
        let later = uses.iter().filter(|it| {
            it.has_partition_of(batch)
                && it.call.ended() >= batch.call.started()
                && it.is_acknowledged()
        });
        let was_read =
            || later.clone().any(|it| it.call.is_fetch() && it.has_offset(batch.offset()));
        // Only a new leader can lack what was appended.
        let has_moved = || later.clone().any(|it| it.call.entry.node != batch.call.entry.node);
        match (Batch::of(batch).state, self.transaction(batch.call).map(|it| it.state)) {
            (BatchState::Rejected | BatchState::InDoubt, _) => false,
            (_, Some(TransactionState::InDoubt)) => was_read(),
            (_, Some(TransactionState::Open | TransactionState::Aborted)) => false,
            (state, _) => state == BatchState::Replicated || was_read() || !has_moved(),
        }
    }
}
