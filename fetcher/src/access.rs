//! The fetcher's interface to local replicas, implemented by the broker's replica manager.
//!
//! Every write carries the leader epoch that the fetcher is following. An implementation must
//! reject it with [`ReplicaError::NotFollower`] if the partition's epoch or role has changed, so
//! that data from a previous leader never reaches the log (T09, T10).

use std::time::Duration;

use protocol::{LeaderEpoch, Offset, Records, TopicIdPartition};
use replication::EpochEndOffset;
use replication::Rules;
use replication::internal::{CopySource, LocalLogStart};
use replication::trace::{Event, Why};
use replication::truncation::Truncation;

/// A snapshot of a follower's log offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaLog {
    /// First offset.
    pub log_start_offset: Offset,
    /// Next offset to append.
    pub log_end_offset: Offset,
    /// The follower's high watermark.
    pub high_watermark: Offset,
    /// Epoch of the last batch, from the epoch cache; `None` when the cache is empty.
    pub latest_epoch: Option<LeaderEpoch>,
}

/// One partition's data from a fetch response.
#[derive(Clone, Debug)]
pub struct LeaderData {
    /// The epoch the fetcher follows.
    pub leader_epoch: LeaderEpoch,
    /// The requested offset, which must equal the log end offset.
    pub fetch_offset: Offset,
    /// Complete batches. If empty, only the offsets below are applied.
    pub records: Records,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start.
    pub log_start_offset: Offset,
}

/// The reason an operation on a local replica failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    /// The batches are invalid. The leader may have truncated during the read, so the fetch is
    /// retried.
    #[error("corrupt records from the leader: {0}")]
    Corrupt(String),
    /// The fetch offset is stale and does not match the log end offset (T10).
    #[error("the fetch offset does not match log end offset {log_end_offset}")]
    UnexpectedOffset {
        /// The actual log end offset.
        log_end_offset: Offset,
    },
    /// The replica was removed, became leader or has a different epoch. A new assignment will
    /// follow.
    #[error("not a follower at this leader epoch")]
    NotFollower,
    /// File descriptors are exhausted. The log is intact and the operation can be retried.
    #[error("temporarily unavailable: {0}")]
    NotNow(String),
    /// The disk failed.
    #[error("storage: {0}")]
    Storage(String),
    /// Any other error. Fetching stops until the partition is assigned again.
    #[error("{0}")]
    Other(String),
}

/// The reason fetching stopped for a partition until its next assignment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionFailure {
    /// The leader has a newer epoch, which a metadata update will deliver (T09).
    #[error("fenced by the leader: it has a newer epoch than {0}")]
    Fenced(LeaderEpoch),
    /// A local replica operation failed.
    #[error(transparent)]
    Replica(ReplicaError),
}

/// The operations that fetchers perform on this broker's replicas.
pub trait ReplicaAccess {
    /// The rules that this broker follows.
    fn rules(&self) -> Rules {
        Rules::HIGHWATER
    }

    /// Returns the log's current offsets.
    fn log(&self, partition: &TopicIdPartition) -> Result<ReplicaLog, ReplicaError>;

    /// Applies [`replication::truncation::decide_truncation`] to this log and its epoch cache (T03,
    /// T04).
    fn decide_truncation(
        &self,
        partition: &TopicIdPartition,
        diverging: EpochEndOffset,
    ) -> Result<Truncation, ReplicaError>;

    /// Truncates the log to `offset` and lowers the high watermark if necessary. The epoch cache is
    /// truncated even if no records are removed (KAFKA-10706).
    fn truncate_to(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError>;

    /// Like [`Self::truncate_to`], with the rule that chose `offset`, for the trace.
    fn truncate_with_reason(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        _why: Why,
    ) -> Result<(), ReplicaError> {
        self.truncate_to(partition, leader_epoch, offset)
    }

    /// Removes all records and epochs and restarts the log at `offset` (T11).
    fn truncate_fully_and_start_at(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError>;

    /// Prepares to copy a leader's log that starts at `log_start_offset` and lacks tombstones or
    /// markers below `removal_offset`: records that offset, and empties the log (T13).
    fn restart_copy(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        log_start_offset: Offset,
        _removal_offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.truncate_fully_and_start_at(partition, leader_epoch, log_start_offset)
    }

    /// Like [`Self::restart_copy`], which it replaces in the fetcher. An implementation may keep its
    /// log until the copy is complete, and then reports the copy's offsets in [`Self::log`]. The
    /// signature carries no compatibility promise.
    #[doc(hidden)]
    fn copy_from(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        let (start, removal) = (source.log_start_offset, source.compaction.removal_offset);
        self.restart_copy(partition, source.leader_epoch, start, removal)
    }

    /// Like [`Self::truncate_with_reason`], or like [`Self::copy_from`] if the truncation would
    /// leave a compacted log incomplete (T13). The signature carries no compatibility promise.
    #[doc(hidden)]
    fn truncate_or_copy(
        &self,
        partition: &TopicIdPartition,
        offset: Offset,
        why: Why,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.truncate_with_reason(partition, source.leader_epoch, offset, why)
    }

    /// Restarts the log at the leader's local log start, with the earlier state from the remote tier
    /// (R04). While the tier is being read, the log is unchanged and [`Self::is_flushing`]. The
    /// signature carries no compatibility promise.
    #[doc(hidden)]
    fn start_from_tier(
        &self,
        _partition: &TopicIdPartition,
        _source: &CopySource,
        _local: LocalLogStart,
    ) -> Result<(), ReplicaError> {
        Err(ReplicaError::Other("this replica cannot read the remote tier".to_owned()))
    }

    /// Appends the records, then adopts the leader's log start offset and high watermark, capped at
    /// the local log end. Returns the resulting offsets.
    fn append_from_leader(
        &self,
        partition: &TopicIdPartition,
        data: LeaderData,
    ) -> Result<ReplicaLog, ReplicaError>;

    /// The throttle time for a lagging partition under the follower replication quota (KIP-73).
    fn hold(&self, _partition: &TopicIdPartition) -> Duration {
        Duration::ZERO
    }

    /// Whether appended records are waiting for a flush, and must not be acknowledged yet, or the
    /// replica is waiting for the remote tier.
    fn is_flushing(&self, _partition: &TopicIdPartition) -> bool {
        false
    }

    /// A counter that increases whenever a local log start offset changes. With `None`, the fetcher
    /// keeps polling the logs for such changes.
    fn log_start_moves(&self) -> Option<u64> {
        None
    }

    /// Emits a fetcher trace event, such as a discarded response or a backoff.
    fn trace(&self, event: Event);

    /// Reports that fetching has stopped until the partition is assigned again.
    fn on_partition_failed(&self, partition: &TopicIdPartition, failure: &PartitionFailure);
}

/// Lets a possibly unsized `&A` coerce to `&dyn ReplicaAccess`, so that the fetcher's logic is
/// compiled once rather than once per implementation.
pub(crate) struct ByRef<'a, A: ?Sized>(pub(crate) &'a A);

impl<A: ReplicaAccess + ?Sized> ReplicaAccess for ByRef<'_, A> {
    fn rules(&self) -> Rules {
        self.0.rules()
    }

    fn log(&self, partition: &TopicIdPartition) -> Result<ReplicaLog, ReplicaError> {
        self.0.log(partition)
    }

    fn decide_truncation(
        &self,
        partition: &TopicIdPartition,
        diverging: EpochEndOffset,
    ) -> Result<Truncation, ReplicaError> {
        self.0.decide_truncation(partition, diverging)
    }

    fn truncate_to(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.0.truncate_to(partition, leader_epoch, offset)
    }

    fn truncate_with_reason(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        why: Why,
    ) -> Result<(), ReplicaError> {
        self.0.truncate_with_reason(partition, leader_epoch, offset, why)
    }

    fn truncate_fully_and_start_at(
        &self,
        partition: &TopicIdPartition,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ReplicaError> {
        self.0.truncate_fully_and_start_at(partition, leader_epoch, offset)
    }

    fn append_from_leader(
        &self,
        partition: &TopicIdPartition,
        data: LeaderData,
    ) -> Result<ReplicaLog, ReplicaError> {
        self.0.append_from_leader(partition, data)
    }

    fn copy_from(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.0.copy_from(partition, source)
    }

    fn truncate_or_copy(
        &self,
        partition: &TopicIdPartition,
        offset: Offset,
        why: Why,
        source: &CopySource,
    ) -> Result<(), ReplicaError> {
        self.0.truncate_or_copy(partition, offset, why, source)
    }

    fn start_from_tier(
        &self,
        partition: &TopicIdPartition,
        source: &CopySource,
        local: LocalLogStart,
    ) -> Result<(), ReplicaError> {
        self.0.start_from_tier(partition, source, local)
    }

    fn hold(&self, partition: &TopicIdPartition) -> Duration {
        self.0.hold(partition)
    }

    fn is_flushing(&self, partition: &TopicIdPartition) -> bool {
        self.0.is_flushing(partition)
    }

    fn log_start_moves(&self) -> Option<u64> {
        self.0.log_start_moves()
    }

    fn trace(&self, event: Event) {
        self.0.trace(event)
    }

    fn on_partition_failed(&self, partition: &TopicIdPartition, failure: &PartitionFailure) {
        self.0.on_partition_failed(partition, failure)
    }
}
