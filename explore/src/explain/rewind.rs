//! Distinguishes a consumer that stalled during a rewind from one that never attempted it.

use protocol::ApiKey;

use super::has_failed;
use super::history::{Call, History, Part};
use super::sources::Source;
use super::stall::shutdown_time;

/// Whether the last request that shows the consumer's position is part of a rewind to `source`.
pub(super) fn is_pending(history: &History<'_>, source: Option<&Source>) -> bool {
    let until = shutdown_time(&history.recording.journal);
    let calls = history.calls.iter().copied().filter(|call| call.started() <= until);
    let steps = calls.filter_map(|call| {
        // A long poll can outlast later requests, so what counts is when it was last sent.
        let repeating = call.times().next_back()?.saturating_sub(call.ended());
        Some((call.started() + repeating, is_rewinding(call, source)?))
    });
    steps.max().is_some_and(|(_, is_rewinding)| is_rewinding)
}

/// Returns `None` if the request shows nothing about the position in the partition of `source`.
fn is_rewinding(call: Call<'_>, source: Option<&Source>) -> Option<bool> {
    let is_own = |part: &Part<'_>| source.is_none_or(|source| source.is_in(*part));
    let own = call.parts().find(is_own);
    match call.api {
        ApiKey::JoinGroup => Some(true),
        ApiKey::ConsumerGroupHeartbeat if has_failed(&call) => Some(true),
        // A response with an error for the whole group names no partition.
        ApiKey::OffsetFetch if own.is_some() || has_failed(&call) => Some(true),
        ApiKey::OffsetForLeaderEpoch if own.is_some() => Some(true),
        ApiKey::Fetch => {
            let fetch = own.filter(|fetch| fetch.offset() >= 0)?;
            Some(source.is_some_and(|source| {
                let is_delivered = fetch.is_acknowledged() && fetch.has_offset(source.offset);
                fetch.offset() <= source.offset && !is_delivered
            }))
        }
        _ => None,
    }
}
