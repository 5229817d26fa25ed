//! Delayed operations and their completion conditions: produce (H07) and DeleteRecords (I02).

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicPartition};
use replication::PartitionError;
use replication::delayed_produce::{Settlement, settle_delete_records};
use replication::purgatory::{DelayedOperation, Trigger};
use replication::time::Instant;

use super::RequestTrace;
use super::append::{Appended, ProduceOutcome, ProduceReply, ack_status};
use super::delete_records::{DeleteRecordsOutcome, DeleteRecordsReply};
use crate::core::details::DelayedProduceView;
use crate::core::partition::Partition;

/// A handle for cancelling a delayed request when its client disconnects.
pub struct DelayedRequest(Box<dyn FnOnce() + Send>);

impl DelayedRequest {
    pub(super) fn new(cancel: impl FnOnce() + Send + 'static) -> Self {
        Self(Box::new(cancel))
    }

    /// Ends the wait and releases the request (P05). A fetch responds with the available data,
    /// because a half-closed client may still read. Other requests get no response.
    pub fn cancel(self) {
        (self.0)();
    }
}

impl fmt::Debug for DelayedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DelayedRequest")
    }
}

/// An appended batch that is awaiting replication or a flush.
#[derive(Debug)]
pub(super) struct WaitingProduce {
    /// Index into the request's outcomes.
    at: usize,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    required: Offset,
    acks: i16,
    /// Final once set: losing leadership later does not revoke an acknowledgement.
    settled: Mutex<Settlement>,
}

impl WaitingProduce {
    pub(super) fn new(
        at: usize,
        partition: Arc<Partition>,
        appended: &Appended,
        acks: i16,
    ) -> Self {
        let Appended { epoch, required, .. } = *appended;
        Self { at, partition, epoch, required, acks, settled: Mutex::new(Settlement::Pending) }
    }

    fn key(&self) -> &TopicPartition {
        &self.partition.id().topic_partition
    }

    fn is_complete(&self) -> bool {
        let status = || ack_status(&self.partition, self.epoch, self.required, self.acks).into();
        self.settled.lock().advance(status)
    }
}

/// A produce whose records are appended. It is checked once per partition, so each check must be
/// cheap even if there are thousands.
pub(super) struct DelayedProduce {
    /// Sorted by partition name.
    waiting: Vec<WaitingProduce>,
    /// The number of leading entries known to be complete.
    completed: AtomicUsize,
    outcomes: Vec<ProduceOutcome>,
    reply: ProduceReply,
    pub(super) trace: Option<Box<RequestTrace>>,
}

impl DelayedProduce {
    pub(super) fn new(
        mut waiting: Vec<WaitingProduce>,
        outcomes: Vec<ProduceOutcome>,
        reply: ProduceReply,
    ) -> Self {
        waiting.sort_by(|a, b| a.key().cmp(b.key()));
        Self { waiting, completed: AtomicUsize::new(0), outcomes, reply, trace: None }
    }

    /// The request's batch for `name`.
    pub(super) fn view(
        &self,
        name: &TopicPartition,
        now: Instant,
        deadline: Instant,
    ) -> Option<DelayedProduceView> {
        let waiting = self.waiting.iter().find(|waiting| waiting.key() == name)?;
        let trace = self.trace.as_ref();
        Some(DelayedProduceView {
            client_id: trace.and_then(|trace| trace.info.client_id.clone()),
            acks: waiting.acks,
            base_offset: self.outcomes[waiting.at].base_offset,
            required_offset: waiting.required.get(),
            waited_ms: trace.map_or(0, |trace| trace.waited_us(now) / 1000),
            remaining_ms: deadline.since(now).as_millis() as u64,
        })
    }

    pub(super) fn is_complete(&self) -> bool {
        let known = self.completed.load(Ordering::Relaxed);
        let more = self.waiting[known..].iter().take_while(|waiting| waiting.is_complete()).count();
        self.completed.fetch_max(known + more, Ordering::Relaxed);
        known + more == self.waiting.len()
    }

    pub(super) fn keys(&self) -> Vec<TopicPartition> {
        let ids = self.waiting.iter().map(|waiting| waiting.partition.id());
        ids.map(|id| id.topic_partition.clone()).collect()
    }

    /// Builds the results; pending partitions time out. `leader` supplies the hint for
    /// `NOT_LEADER_OR_FOLLOWER`.
    pub(super) fn finish(
        self,
        leader: impl Fn(&Partition) -> Option<(NodeId, LeaderEpoch)>,
    ) -> (Vec<ProduceOutcome>, ProduceReply) {
        let mut outcomes = self.outcomes;
        for waiting in self.waiting {
            waiting.is_complete();
            let error = waiting.settled.lock().error();
            if error != ErrorCode::None {
                let refused = ProduceOutcome::refused(error, None);
                outcomes[waiting.at] = ProduceOutcome {
                    current_leader: (error == ErrorCode::NotLeaderOrFollower)
                        .then(|| leader(&waiting.partition))
                        .flatten(),
                    ..refused
                };
            }
        }
        (outcomes, self.reply)
    }
}

impl fmt::Debug for DelayedProduce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedProduce").field("waiting", &self.waiting.len()).finish()
    }
}

impl DelayedOperation for DelayedProduce {
    type Key = TopicPartition;

    fn is_satisfied(&self, trigger: Trigger<'_, TopicPartition>) -> bool {
        if let Trigger::Key(key) = trigger {
            // Only this partition changed, so check the others only once it is complete.
            let first = self.waiting.partition_point(|waiting| waiting.key() < key);
            let mut of_key =
                self.waiting[first..].iter().take_while(|waiting| waiting.key() == key);
            if !of_key.all(WaitingProduce::is_complete) {
                return false;
            }
        }
        self.is_complete()
    }
}

/// A partition whose new log start offset has not yet reached every live replica.
#[derive(Debug)]
pub(super) struct WaitingDeletion {
    pub(super) at: usize,
    pub(super) partition: Arc<Partition>,
    pub(super) required: Offset,
}

/// Computes a partition's low watermark for a required offset, from the current metadata.
pub(super) type LowWatermark =
    Arc<dyn Fn(&Partition, Offset) -> Result<Offset, PartitionError> + Send + Sync>;

/// A DeleteRecords that waits for the low watermark.
pub(super) struct DelayedDeleteRecords {
    pub(super) waiting: Vec<WaitingDeletion>,
    pub(super) outcomes: Vec<DeleteRecordsOutcome>,
    pub(super) low_watermark: LowWatermark,
    pub(super) reply: DeleteRecordsReply,
}

impl fmt::Debug for DelayedDeleteRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedDeleteRecords").field("waiting", &self.waiting.len()).finish()
    }
}

impl DelayedDeleteRecords {
    pub(super) fn is_complete(&self) -> bool {
        self.waiting.iter().all(|waiting| self.check(waiting).0.is_settled())
    }

    /// The partition's completion state and its low watermark, which is -1 on error.
    fn check(&self, waiting: &WaitingDeletion) -> (Settlement, Offset) {
        let low = (self.low_watermark)(&waiting.partition, waiting.required);
        let low = low.map_err(|error| error.code().code());
        (settle_delete_records(waiting.required, low), low.unwrap_or(Offset::NONE))
    }

    pub(super) fn keys(&self) -> Vec<TopicPartition> {
        let ids = self.waiting.iter().map(|waiting| waiting.partition.id());
        ids.map(|id| id.topic_partition.clone()).collect()
    }

    /// Builds the results. A partition that timed out still reports its current low watermark.
    pub(super) fn finish(mut self) -> (Vec<DeleteRecordsOutcome>, DeleteRecordsReply) {
        for waiting in &self.waiting {
            let (settlement, low_watermark) = self.check(waiting);
            self.outcomes[waiting.at] =
                DeleteRecordsOutcome { error: settlement.error(), low_watermark };
        }
        (self.outcomes, self.reply)
    }
}

impl DelayedOperation for DelayedDeleteRecords {
    type Key = TopicPartition;

    fn is_satisfied(&self, _trigger: Trigger<'_, TopicPartition>) -> bool {
        self.is_complete()
    }
}
