//! The released form of [`crate::delayed_fetch`], with its own enums for the input and the result.

use protocol::LeaderEpoch;

use crate::PartitionError;
use crate::delayed_fetch::{ParkedPartition, PartitionStatus, ReadableEnd, try_complete_with};
use crate::fetch_session::{SessionWait, WatchedRead};
use crate::trace::FetchCompletion;

/// The reason a delayed fetch completes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchWake {
    /// This broker is no longer the leader (case A).
    NotLeader,
    /// The replica was removed (case B).
    NotReplica,
    /// The partition no longer exists (case C).
    UnknownPartition,
    /// The log directory failed (case D).
    StorageOffline,
    /// The leader epoch changed (case E).
    EpochMismatch,
    /// The log was truncated below the fetch offset (case F).
    Truncated,
    /// The fetch offset is on an older segment than the readable end (case F).
    OlderSegment,
    /// At least `min_bytes` are readable (case G).
    EnoughBytes,
    /// The fetcher's log diverges (case H).
    Diverging,
}

/// The reason the host cannot read a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchPartitionFault {
    /// `NOT_LEADER_OR_FOLLOWER`: the fetch requires a leader (case A).
    NotLeader,
    /// `NOT_LEADER_OR_FOLLOWER`: there is no local replica (case B).
    NotReplica,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `UNKNOWN_TOPIC_ID` or `INCONSISTENT_TOPIC_ID` (case C).
    UnknownPartition,
    /// `KAFKA_STORAGE_ERROR` (case D).
    StorageOffline,
    /// `FENCED_LEADER_EPOCH` or `UNKNOWN_LEADER_EPOCH` (case E).
    EpochMismatch,
}

/// The state of a partition at the time of the check.
pub type FetchPartitionNow = Result<ReadableEnd, FetchPartitionFault>;

impl From<FetchWake> for FetchCompletion {
    fn from(wake: FetchWake) -> Self {
        match wake {
            FetchWake::NotLeader => Self::NotLeader,
            FetchWake::NotReplica | FetchWake::UnknownPartition => Self::ReplicaRemoved,
            FetchWake::StorageOffline => Self::StorageOffline,
            FetchWake::EpochMismatch => Self::EpochChanged,
            FetchWake::Truncated => Self::Truncated,
            FetchWake::OlderSegment => Self::SegmentRolled,
            FetchWake::EnoughBytes => Self::EnoughBytes,
            FetchWake::Diverging => Self::Diverging,
        }
    }
}

fn status_of(now: FetchPartitionNow) -> PartitionStatus {
    PartitionStatus::Rejected(match now {
        Ok(readable) => return PartitionStatus::Readable(readable),
        Err(FetchPartitionFault::NotReplica | FetchPartitionFault::UnknownPartition) => {
            return PartitionStatus::Missing;
        }
        Err(FetchPartitionFault::NotLeader) => PartitionError::NotLeaderOrFollower,
        Err(FetchPartitionFault::StorageOffline) => PartitionError::StorageOffline,
        Err(FetchPartitionFault::EpochMismatch) => PartitionError::FencedLeaderEpoch {
            requested: LeaderEpoch::NONE,
            current: LeaderEpoch::NONE,
        },
    })
}

/// Returns the number of bytes that one partition contributes towards `min_bytes`.
///
/// # Errors
/// Returns the reason if the fetch must complete regardless of the byte count.
pub fn partition_bytes(
    parked: &ParkedPartition,
    now: &FetchPartitionNow,
) -> Result<u64, FetchWake> {
    let mut bytes = 0_u64;
    Err(match try_complete_with(0, &mut bytes, [((), *parked, status_of(*now))]) {
        Some(FetchCompletion::ReplicaRemoved) if *now == Err(FetchPartitionFault::NotReplica) => {
            FetchWake::NotReplica
        }
        Some(FetchCompletion::ReplicaRemoved) => FetchWake::UnknownPartition,
        Some(FetchCompletion::NotLeader) => FetchWake::NotLeader,
        Some(FetchCompletion::StorageOffline) => FetchWake::StorageOffline,
        Some(FetchCompletion::EpochChanged) => FetchWake::EpochMismatch,
        Some(FetchCompletion::Truncated) => FetchWake::Truncated,
        Some(FetchCompletion::SegmentRolled) => FetchWake::OlderSegment,
        Some(FetchCompletion::Diverging) => FetchWake::Diverging,
        _ => return Ok(bytes),
    })
}

/// Returns the reason the fetch can complete, or `None` if it must keep waiting.
pub fn wake_reason<'a>(
    min_bytes: i32,
    partitions: impl IntoIterator<Item = (&'a ParkedPartition, FetchPartitionNow)>,
) -> Option<FetchWake> {
    let bytes = partitions.into_iter().map(|(parked, now)| partition_bytes(parked, &now));
    match bytes.sum::<Result<u64, _>>() {
        Ok(bytes) => (bytes >= min_bytes.max(0) as u64).then_some(FetchWake::EnoughBytes),
        Err(wake) => Some(wake),
    }
}

#[doc(hidden)]
impl SessionWait {
    pub fn completion(
        &self,
        min_bytes: i32,
        status: impl Fn(&WatchedRead) -> FetchPartitionNow,
    ) -> Option<FetchCompletion> {
        self.try_complete(min_bytes, |read| status_of(status(read)))
    }
}
