//! Partition-level errors and their Kafka error codes.

use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset};

/// The reason a partition rejects a request. These are normal protocol responses, not internal
/// errors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PartitionError {
    /// The request requires the leader and this node is not the leader.
    #[error("not the leader of the partition")]
    NotLeaderOrFollower,
    /// The request's leader epoch is older than the local one (E01).
    #[error("leader epoch {requested} is older than {current}")]
    FencedLeaderEpoch {
        /// The epoch in the request.
        requested: LeaderEpoch,
        /// The local leader epoch.
        current: LeaderEpoch,
    },
    /// The request's leader epoch is newer than the local one, so local metadata is stale (E01).
    #[error("leader epoch {requested} is newer than {current}")]
    UnknownLeaderEpoch {
        /// The epoch in the request.
        requested: LeaderEpoch,
        /// The local leader epoch.
        current: LeaderEpoch,
    },
    /// The leader epoch matches, but the fetching broker is not in the local replica set. This can
    /// happen during a reassignment (C07).
    #[error("broker {replica} is not among the replicas yet")]
    UnknownReplica {
        /// The fetching broker.
        replica: NodeId,
    },
    /// A replica fetch from an earlier registration of its broker (H11, KIP-903).
    #[error("broker {replica} has registered again since it sent this fetch")]
    StaleBrokerEpoch {
        /// The fetching broker.
        replica: NodeId,
    },
    /// The offset lies outside the log.
    #[error("offset {offset} is outside [{log_start}, {log_end}]")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The highest valid offset for the request.
        log_end: Offset,
    },
    /// The last fetched epoch is above all known epochs (T05).
    #[error("the end of leader epoch {epoch} is not known")]
    UnknownEpochEnd {
        /// The last fetched epoch of the request.
        epoch: LeaderEpoch,
    },
    /// A new leader does not know the latest committed offset yet (H02, KIP-207).
    #[error("the high watermark {high_watermark} is below the epoch's start {epoch_start}")]
    OffsetNotAvailable {
        /// The start offset of the current leader epoch.
        epoch_start: Offset,
        /// The current high watermark.
        high_watermark: Offset,
    },
    /// Too few in-sync replicas to accept an acks=all write; nothing was written (H07).
    #[error("{in_sync} in-sync replicas, {min} needed")]
    NotEnoughReplicas {
        /// Size of the ISR.
        in_sync: usize,
        /// The effective min.insync.replicas.
        min: usize,
    },
    /// The write is committed, but the ISR has since become too small (H07).
    #[error("{in_sync} in-sync replicas after the append, {min} needed")]
    NotEnoughReplicasAfterAppend {
        /// Size of the maximal ISR.
        in_sync: usize,
        /// The effective min.insync.replicas.
        min: usize,
    },
    /// `acks` is not -1, 0 or 1 (H07).
    #[error("acks must be -1, 0 or 1, but is {acks}")]
    InvalidRequiredAcks {
        /// The value in the request.
        acks: i16,
    },
    /// The partition's log directory failed (C08).
    #[error("the partition's log directory is offline")]
    StorageOffline,
}

impl PartitionError {
    /// Kafka's error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            PartitionError::OffsetOutOfRange { .. } | PartitionError::UnknownEpochEnd { .. } => {
                ErrorCode::OffsetOutOfRange
            }
            PartitionError::NotLeaderOrFollower | PartitionError::StaleBrokerEpoch { .. } => {
                ErrorCode::NotLeaderOrFollower
            }
            PartitionError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            PartitionError::NotEnoughReplicasAfterAppend { .. } => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            PartitionError::InvalidRequiredAcks { .. } => ErrorCode::InvalidRequiredAcks,
            PartitionError::StorageOffline => ErrorCode::KafkaStorageError,
            PartitionError::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            PartitionError::UnknownLeaderEpoch { .. } | PartitionError::UnknownReplica { .. } => {
                ErrorCode::UnknownLeaderEpoch
            }
            PartitionError::OffsetNotAvailable { .. } => ErrorCode::OffsetNotAvailable,
        }
    }
}
