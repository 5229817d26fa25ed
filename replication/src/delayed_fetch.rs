//! Completion conditions for a delayed fetch (F02, F04), evaluated on values that the host reads
//! from each partition.
//!
//! | case | the fetch completes because |
//! |---|---|
//! | A | it requires a leader and this broker is no longer the leader |
//! | B | this broker no longer hosts a replica |
//! | C | a partition no longer exists |
//! | D | a partition's log directory failed |
//! | E | the request's leader epoch no longer matches |
//! | F | the log was truncated below the fetch offset, or the readable end is in a later segment |
//! | G | `min_bytes` are readable across all partitions |
//! | H | the last fetched epoch ends below the fetch offset, so the fetcher must truncate |
//!
//! Case F ignores a fetch offset equal to the readable end: just after a segment roll the two can
//! be on different segments with nothing to read (KAFKA-3159). A partition contributes no bytes if
//! its fetch offset could not be located on arrival or if the follower is throttled.

use crate::log_offset::LogOffsetMetadata;
use protocol::types::{LeaderEpoch, Offset};

/// The reason a delayed fetch completes. Letters refer to the table in the module docs.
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

/// The current read limit of a partition at the fetch's isolation level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadableEnd {
    /// The log end offset, high watermark or last stable offset, with its physical position.
    pub end: LogOffsetMetadata,
    /// The epoch cache lookup for the last fetched epoch, as (epoch, end offset). `None` if the
    /// fetch has no last fetched epoch; the epoch is [`LeaderEpoch::NONE`] if the lookup failed.
    pub epoch_end: Option<(LeaderEpoch, Offset)>,
    /// Whether the replication quota throttles this follower.
    pub is_throttled: bool,
}

/// The state of a partition at the time of the check.
pub type FetchPartitionNow = Result<ReadableEnd, FetchPartitionFault>;

/// The per-partition state of a delayed fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ParkedPartition {
    /// The fetch offset and its position, resolved on arrival; `None` if it could not be located.
    pub start: Option<LogOffsetMetadata>,
    /// The request's byte limit for this partition.
    pub max_bytes: i32,
    /// The epoch of the record before the fetch offset, or -1.
    pub last_fetched_epoch: LeaderEpoch,
}

/// Returns the number of bytes that one partition contributes towards `min_bytes`.
///
/// # Errors
/// Returns the reason if the fetch must complete regardless of the byte count.
pub fn partition_bytes(
    parked: &ParkedPartition,
    now: &FetchPartitionNow,
) -> Result<u64, FetchWake> {
    let Some(start) = parked.start else {
        return Ok(0);
    };
    let readable = match now {
        Ok(readable) => readable,
        Err(FetchPartitionFault::NotLeader) => return Err(FetchWake::NotLeader),
        Err(FetchPartitionFault::NotReplica) => return Err(FetchWake::NotReplica),
        Err(FetchPartitionFault::UnknownPartition) => return Err(FetchWake::UnknownPartition),
        Err(FetchPartitionFault::StorageOffline) => return Err(FetchWake::StorageOffline),
        Err(FetchPartitionFault::EpochMismatch) => return Err(FetchWake::EpochMismatch),
    };
    let bytes = bytes_between(&start, parked.max_bytes, readable)?;
    if parked.last_fetched_epoch > LeaderEpoch::NONE
        && let Some((epoch, end)) = readable.epoch_end
    {
        let unknown = epoch == LeaderEpoch::NONE || end == Offset::NONE;
        if unknown || epoch < parked.last_fetched_epoch || end < start.offset {
            return Err(FetchWake::Diverging);
        }
    }
    Ok(bytes)
}

/// Evaluates cases F and G for one partition.
fn bytes_between(
    start: &LogOffsetMetadata,
    max_bytes: i32,
    readable: &ReadableEnd,
) -> Result<u64, FetchWake> {
    let end = &readable.end;
    if start.offset > end.offset {
        let is_in_next_batch = end.position_diff(start) == Some(0);
        return if is_in_next_batch { Ok(0) } else { Err(FetchWake::Truncated) };
    }
    if start.offset == end.offset || readable.is_throttled {
        return Ok(0);
    }
    if start.is_on_older_segment(end) {
        return Err(FetchWake::OlderSegment);
    }
    let available = end.position_diff(start).unwrap_or(0);
    Ok(available.clamp(0, i64::from(max_bytes.max(0))) as u64)
}

/// Returns the reason the fetch can complete, or `None` if it must keep waiting. A fetch with a
/// `min_bytes` of 0 or less never waits.
pub fn wake_reason<'a>(
    min_bytes: i32,
    partitions: impl IntoIterator<Item = (&'a ParkedPartition, FetchPartitionNow)>,
) -> Option<FetchWake> {
    let mut bytes: u64 = 0;
    for (parked, now) in partitions {
        match partition_bytes(parked, &now) {
            Ok(more) => bytes = bytes.saturating_add(more),
            Err(reason) => return Some(reason),
        }
    }
    (bytes >= min_bytes.max(0) as u64).then_some(FetchWake::EnoughBytes)
}
