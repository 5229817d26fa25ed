//! What the remote log manager keeps with each partition.

use std::sync::Arc;

use replication::time::Instant;
use storage::internal::{Listing, Writer};

/// One replica's part of tiered storage. Its lock is taken last.
#[derive(Debug, Default)]
pub(crate) struct RemoteState {
    /// The partition's directory in the tier, as of the last task.
    pub(crate) listing: Option<Arc<Listing>>,
    /// The replica's writer id in a leader epoch, and when it was requested.
    pub(crate) writer: Option<(Writer, Instant)>,
    /// Whether a task is queued or running.
    pub(crate) is_busy: bool,
    /// Rounds queue no task before this time.
    pub(crate) paused_until: Option<Instant>,
    /// Why the last task failed.
    pub(crate) stall: Option<&'static str>,
    /// When a stall with the same reason is logged again.
    pub(crate) next_warning: Option<Instant>,
    /// Why the replica has failed to start from the tier, and until when that is reported.
    pub(crate) failed_start: Option<(&'static str, Instant)>,
}

impl RemoteState {
    pub(crate) fn listing(&self) -> Option<Arc<Listing>> {
        self.listing.clone()
    }

    /// Why the partition cannot make progress (R08).
    pub(crate) fn stall(&self, now: Instant) -> Option<&'static str> {
        let failed_start = self.failed_start.filter(|(_, until)| now < *until);
        self.stall.or(failed_start.map(|(reason, _)| reason))
    }
}
