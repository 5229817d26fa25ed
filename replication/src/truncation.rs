//! A follower's decisions on a fetch response, including where to truncate.
//!
//! | response | step | rule |
//! |---|---|---|
//! | the fetcher's offset or epochs have changed | discard it | T10 |
//! | `OFFSET_OUT_OF_RANGE` | request the leader's latest, then earliest offset | T11 |
//! | `FENCED_LEADER_EPOCH` | stop until new metadata arrives | T09 |
//! | any other error | back off and retry | T09 |
//! | diverging epoch without an end offset | back off and retry | T05 |
//! | diverging epoch | truncate using the local epoch cache; ignore the watermarks | T03, T04, T08 |
//! | otherwise | append, then update the watermarks | H01 |
//!
//! These are pure functions. The caller modifies the log.

use protocol::{ErrorCode, LeaderEpoch, Offset};

use crate::bugs::{self, HistoricalBug};
use crate::epoch_cache::{EpochEndOffset, LeaderEpochCache};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::truncation::*;

/// A fetcher's position in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchPoint {
    /// The offset to fetch next: the follower's log end.
    pub fetch_offset: Offset,
    /// The leader epoch it fetches under.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the record below `fetch_offset`; [`LeaderEpoch::NONE`] for an empty log.
    pub last_fetched_epoch: LeaderEpoch,
}

/// A truncation decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Truncation {
    /// The log end offset after truncation. The epoch cache must be truncated to it even if no
    /// records are removed (KAFKA-10706).
    pub to: Offset,
    /// False if the diverging epoch is unknown locally. The next fetch then either diverges again
    /// or confirms that the logs match (T03).
    pub complete: bool,
    /// Whether committed records are removed. This is valid only after an unclean election (T02),
    /// so the host logs it.
    pub below_high_watermark: bool,
}

/// The follower's next step after a fetch response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchResponseStep {
    /// Discard the stale response.
    Drop,
    /// Truncate, ignore the response's watermarks and fetch from the new log end.
    Truncate(Truncation),
    /// Append the records, then update the watermarks.
    Append,
    /// Query the leader's offsets, starting with [`OutOfRangeRecovery::QueryLatest`].
    ResolveOutOfRange,
    /// Stop fetching this partition until metadata with a new epoch arrives.
    StopUntilMetadata,
    /// Try again after the fetch backoff.
    BackOff,
}

/// The fields of a partition's fetch response that determine the next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchOutcome {
    /// The partition's error.
    pub error: ErrorCode,
    /// The diverging epoch, if present.
    pub diverging: Option<EpochEndOffset>,
}

/// The follower's log state needed for a truncation decision.
#[derive(Clone, Copy, Debug)]
pub struct FollowerLog<'a> {
    /// The epoch cache.
    pub epochs: &'a LeaderEpochCache,
    /// The log end offset.
    pub log_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
}

/// Whether a response still matches the fetcher's offset, leader epoch and last fetched epoch
/// (T10). `current` is `None` if the partition is not being fetched.
///
/// The last fetched epoch matters if the log was truncated and grew back to the same offset. An
/// equal offset and epoch imply an identical log (INV-I1), whatever happened in between.
pub fn is_response_current(requested: FetchPoint, current: Option<FetchPoint>) -> bool {
    current == Some(requested)
}

/// Chooses the follower's next step for one partition of a fetch response; see the module docs.
///
/// `truncation` applies [`decide_truncation`] to the follower's log. It is called only for a
/// diverging response, so other responses do not need the partition lock.
///
/// # Errors
/// Returns the error of `truncation`.
pub fn on_fetch_response<E>(
    requested: FetchPoint,
    current: Option<FetchPoint>,
    outcome: &FetchOutcome,
    truncation: impl FnOnce(EpochEndOffset) -> Result<Truncation, E>,
) -> Result<FetchResponseStep, E> {
    if !is_response_current(requested, current) {
        return Ok(FetchResponseStep::Drop);
    }
    Ok(match (outcome.error, outcome.diverging) {
        (ErrorCode::None, Some(diverging)) if diverging.end_offset < Offset::ZERO => {
            FetchResponseStep::BackOff
        }
        (ErrorCode::None, Some(diverging)) => FetchResponseStep::Truncate(truncation(diverging)?),
        (ErrorCode::None, None) => FetchResponseStep::Append,
        (ErrorCode::OffsetOutOfRange, _) => FetchResponseStep::ResolveOutOfRange,
        (ErrorCode::FencedLeaderEpoch, _) => FetchResponseStep::StopUntilMetadata,
        _ => FetchResponseStep::BackOff,
    })
}

/// Computes the truncation offset for a diverging epoch or an OffsetForLeaderEpoch result (T03,
/// T04, KIP-279).
///
/// If the follower knows the epoch, it truncates to the lower of the two end offsets and is done.
/// Otherwise it truncates to the end of its closest earlier epoch and fetches again. The result
/// never exceeds the log end, and is below the high watermark only if the logs diverge there.
pub fn decide_truncation(diverging: EpochEndOffset, log: &FollowerLog<'_>) -> Truncation {
    let (to, complete) = if diverging.end_offset == Offset::NONE {
        // The leader does not know the epoch, so only committed records are safe to keep.
        (log.high_watermark, true)
    } else {
        let own = log.epochs.end_offset_for(diverging.epoch, log.log_end);
        if own.is_undefined() || bugs::is_active(HistoricalBug::OneStepEpochLookup) {
            // Bug (KIP-279): if the epoch is known, the logs may diverge below this offset.
            (diverging.end_offset, true)
        } else if own.epoch != diverging.epoch {
            (own.end_offset, false)
        } else {
            (own.end_offset.min(diverging.end_offset), true)
        }
    };
    let to = to.clamp(Offset::ZERO, log.log_end);
    Truncation { to, complete, below_high_watermark: to < log.high_watermark }
}

/// The steps by which a follower recovers from `OFFSET_OUT_OF_RANGE` (T11). It requests the
/// leader's latest offset and then, unless that is below its own log end, the earliest. Both
/// requests carry the follower's leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum OutOfRangeRecovery {
    /// Request the latest offset and pass it to [`on_leader_latest`](Self::on_leader_latest).
    QueryLatest,
    /// Request the earliest offset and pass it to [`on_leader_earliest`](Self::on_leader_earliest).
    QueryEarliest,
    /// Truncate to this offset and fetch from it.
    TruncateTo(Offset),
    /// Truncate fully, clear the epoch cache and restart the log at this offset.
    StartAt(Offset),
    /// Keep the log and fetch from its end.
    FetchFrom(Offset),
}

impl OutOfRangeRecovery {
    /// The first step.
    pub const FIRST: OutOfRangeRecovery = OutOfRangeRecovery::QueryLatest;

    /// The next step given the leader's log end offset. A longer local log is truncated to it.
    pub fn on_leader_latest(leader_log_end: Offset, log_end: Offset) -> OutOfRangeRecovery {
        if leader_log_end < log_end {
            OutOfRangeRecovery::TruncateTo(leader_log_end)
        } else {
            OutOfRangeRecovery::QueryEarliest
        }
    }

    /// The next step given the leader's log start offset. A local log that ends before it is
    /// discarded. Otherwise the leader's log has changed since the error, and fetching resumes.
    pub fn on_leader_earliest(leader_log_start: Offset, log_end: Offset) -> OutOfRangeRecovery {
        if leader_log_start > log_end {
            OutOfRangeRecovery::StartAt(leader_log_start)
        } else {
            OutOfRangeRecovery::FetchFrom(log_end)
        }
    }
}
