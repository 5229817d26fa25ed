//! High watermark and last stable offset calculation.
//!
//! The high watermark does not advance below the effective `min.insync.replicas` (H06). Otherwise
//! the candidate is the lowest log end offset among the leader, the *maximal* ISR (H03) and every
//! other replica that is caught up and eligible to join. Without the last group, a replica might
//! never reach a moving high watermark. Only a higher candidate is applied, so the value is
//! monotonic within a leader epoch (INV-I8).
//!
//! The epoch start offset is not an input. A new leader does not know its followers' log end
//! offsets, so the high watermark rises only as they fetch (H02, H12). The epoch start matters for
//! ISR admission instead (H05).

use protocol::Offset;

use crate::bugs::{self, HistoricalBug};
use crate::log_offset::LogOffsetMetadata;

/// One follower's inputs to the high watermark calculation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerProgress {
    /// The log end offset as of the last fetch; -1 before the first.
    pub log_end: LogOffsetMetadata,
    /// Whether it is in the maximal ISR.
    pub in_maximal_isr: bool,
    /// Whether it is caught up within the lag limit (H09).
    pub is_caught_up: bool,
    /// Whether the controller would admit it to the ISR (H10, H11).
    pub is_isr_eligible: bool,
}

/// `min.insync.replicas`, capped at the number of replicas (H06).
pub fn effective_min_isr(min_insync_replicas: usize, replicas: usize) -> usize {
    min_insync_replicas.min(replicas)
}

/// The offset up to which the partition is committed, or `None` if the confirmed ISR is smaller
/// than the effective `min.insync.replicas`.
pub fn candidate_high_watermark(
    leader_log_end: LogOffsetMetadata,
    confirmed_isr: usize,
    effective_min_isr: usize,
    followers: impl IntoIterator<Item = FollowerProgress>,
) -> Option<LogOffsetMetadata> {
    // Bug (KIP-966): records are committed on fewer replicas than the topic guarantees.
    if confirmed_isr < effective_min_isr && !bugs::is_active(HistoricalBug::WatermarkUnderMinIsr) {
        return None;
    }
    let mut candidate = leader_log_end;
    for follower in followers {
        let waited_for =
            follower.in_maximal_isr || (follower.is_caught_up && follower.is_isr_eligible);
        if waited_for && follower.log_end.offset < candidate.offset {
            candidate = follower.log_end;
        }
    }
    Some(candidate)
}

/// Returns `candidate` if it should replace `current`: its offset is higher, or equal but on a
/// newer segment because the log rolled at the high watermark (F04).
///
/// # Panics
/// If the candidate is beyond the leader's log end offset.
pub fn advance(
    current: LogOffsetMetadata,
    candidate: LogOffsetMetadata,
    leader_log_end: Offset,
) -> Option<LogOffsetMetadata> {
    assert!(
        candidate.offset <= leader_log_end,
        "high watermark {candidate} beyond the log end {leader_log_end}"
    );
    let moves = current.offset < candidate.offset
        || (current.offset == candidate.offset && current.is_on_older_segment(&candidate));
    moves.then_some(candidate)
}

/// The initial high watermark: the checkpoint (0 if missing), clamped to the log's range (H12).
pub fn from_checkpoint(checkpoint: Option<Offset>, log_start: Offset, log_end: Offset) -> Offset {
    assert!(log_start <= log_end, "log start {log_start} beyond its end {log_end}");
    checkpoint.unwrap_or(Offset::ZERO).clamp(log_start, log_end)
}

/// The last stable offset (X03): the first unstable offset, capped at the high watermark. If
/// DeleteRecords moved the log start offset into an open transaction, it is the log start offset.
pub fn last_stable_offset(
    first_unstable: Option<LogOffsetMetadata>,
    high_watermark: LogOffsetMetadata,
    log_start: Offset,
) -> LogOffsetMetadata {
    match first_unstable.filter(|unstable| unstable.offset < high_watermark.offset) {
        Some(unstable) if unstable.offset < log_start => LogOffsetMetadata::message_only(log_start),
        Some(unstable) => unstable,
        None => high_watermark,
    }
}
