//! The conditions that complete a delayed fetch (F02, F04), evaluated on values that the host reads
//! from each partition. The cases have the letters that Kafka gives them.
//!
//! Apart from these, a wait ends only with its request: at `max_wait_ms`, on a disconnect or a
//! shutdown, or when a newer fetch of the same session arrives (S01).

use protocol::types::{LeaderEpoch, Offset};

use crate::error::PartitionError;
use crate::log_offset::LogOffsetMetadata;
use crate::trace::FetchCompletion;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::delayed_fetch::*;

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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PartitionStatus {
    /// The fetch may read it.
    Readable(ReadableEnd),
    /// It rejects the fetch; see [`crate::PartitionState::check_fetch`].
    Rejected(PartitionError),
    /// This broker has no replica of it.
    Missing,
}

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

/// Sums the bytes that count towards `min_bytes`. `K` identifies a partition.
pub(crate) trait ByteTally<K> {
    /// Records the bytes that a partition has now.
    fn record(&mut self, partition: K, bytes: u64);

    fn total(&self) -> u64;
}

/// The tally of a check that visits every partition once.
impl ByteTally<()> for u64 {
    fn record(&mut self, (): (), bytes: u64) {
        *self = self.saturating_add(bytes);
    }

    fn total(&self) -> u64 {
        *self
    }
}

/// Returns the reason why a fetch of `partitions` completes, or `None` if it must keep waiting. A
/// fetch with a `min_bytes` of 0 or less never waits.
pub fn try_complete(
    min_bytes: i32,
    partitions: impl IntoIterator<Item = (ParkedPartition, PartitionStatus)>,
) -> Option<FetchCompletion> {
    let partitions = partitions.into_iter().map(|(parked, status)| ((), parked, status));
    try_complete_with(min_bytes, &mut 0_u64, partitions)
}

/// Like [`try_complete`], where `tally` already has the bytes of the partitions that are not in
/// `changed`.
pub(crate) fn try_complete_with<K>(
    min_bytes: i32,
    tally: &mut impl ByteTally<K>,
    changed: impl IntoIterator<Item = (K, ParkedPartition, PartitionStatus)>,
) -> Option<FetchCompletion> {
    for (partition, parked, status) in changed {
        // An offset that could not be located on arrival contributes nothing.
        let Some(start) = parked.start else { continue };
        let ReadableEnd { end, epoch_end, is_throttled } = match status {
            PartitionStatus::Readable(readable) => readable,
            // Cases B and C: the replica has moved away, or its topic was deleted.
            PartitionStatus::Missing => return Some(FetchCompletion::ReplicaRemoved),
            // Case D: the log directory has failed.
            PartitionStatus::Rejected(PartitionError::StorageOffline) => {
                return Some(FetchCompletion::StorageOffline);
            }
            // Case E: the request's leader epoch no longer matches.
            PartitionStatus::Rejected(
                PartitionError::FencedLeaderEpoch { .. }
                | PartitionError::UnknownLeaderEpoch { .. },
            ) => return Some(FetchCompletion::EpochChanged),
            // Case A: the fetch requires the leader, which this broker no longer is.
            PartitionStatus::Rejected(_) => return Some(FetchCompletion::NotLeader),
        };

        // Case F: the log was truncated below the fetch offset. An offset inside the first batch
        // that may not be read yet is also above the end, but has the same position.
        let available = end.position_diff(&start);
        if start.offset > end.offset && available != Some(0) {
            return Some(FetchCompletion::Truncated);
        }
        // Case F: there are records in a later segment. Just after a roll, equal offsets can be on
        // different segments with nothing to read (KAFKA-3159).
        let has_records = start.offset < end.offset && !is_throttled;
        if has_records && start.is_on_older_segment(&end) {
            return Some(FetchCompletion::SegmentRolled);
        }

        // Case H: the last fetched epoch is unknown or ends below the fetch offset, so the reader
        // must truncate.
        if parked.last_fetched_epoch > LeaderEpoch::NONE
            && let Some((epoch, epoch_end)) = epoch_end
            && (epoch < parked.last_fetched_epoch
                || epoch_end == Offset::NONE
                || epoch_end < start.offset)
        {
            return Some(FetchCompletion::Diverging);
        }

        let bytes = available.filter(|_| has_records).unwrap_or(0);
        tally.record(partition, bytes.clamp(0, i64::from(parked.max_bytes.max(0))) as u64);
    }
    // Case G: `min_bytes` are readable across all partitions.
    (tally.total() >= u64::try_from(min_bytes).unwrap_or(0)).then_some(FetchCompletion::EnoughBytes)
}
