//! Side effects that the rules return as values and the host applies in field order.

use protocol::Offset;

use crate::epoch_cache::EpochEntry;
use crate::isr::IsrProposal;
use crate::log_offset::LogOffsetMetadata;
use crate::trace::Event;

/// A change of the high watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HighWatermarkMove {
    /// The previous value.
    pub from: LogOffsetMetadata,
    /// The new value.
    pub to: LogOffsetMetadata,
}

/// The kinds of delayed operation on the partition that may be ready to complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Wake {
    /// Produce requests with acks=all.
    pub produce: bool,
    /// Consumer and follower fetches.
    pub fetch: bool,
    /// DeleteRecords waiting for the low watermark.
    pub delete_records: bool,
}

impl Wake {
    /// Wakes every kind.
    pub const ALL: Wake = Wake { produce: true, fetch: true, delete_records: true };
    /// Wakes nothing.
    pub const NONE: Wake = Wake { produce: false, fetch: false, delete_records: false };

    /// The union of both sets.
    #[must_use]
    pub fn or(self, other: Wake) -> Wake {
        Wake {
            produce: self.produce || other.produce,
            fetch: self.fetch || other.fetch,
            delete_records: self.delete_records || other.delete_records,
        }
    }
}

/// The actions that the host must perform after a state transition.
#[must_use]
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Effects {
    /// An epoch cache entry to persist before any append or response in this epoch (INV-I9, T12).
    pub assign_epoch: Option<EpochEntry>,
    /// The new log start offset (I02).
    pub raise_log_start: Option<Offset>,
    /// A high watermark change, already applied to the state. Reported for retention, metrics and
    /// checkpoints.
    pub high_watermark: Option<HighWatermarkMove>,
    /// An AlterPartition request to send immediately.
    pub propose: Option<IsrProposal>,
    /// An AlterPartition request with an unknown outcome, to resend after a backoff.
    pub propose_again: Option<IsrProposal>,
    /// The delayed operations to check after releasing the partition lock.
    pub wake: Wake,
    /// The trace events to emit, in order.
    pub events: Vec<Event>,
}

impl Effects {
    /// Merges in the effects of a later transition.
    pub fn then(mut self, later: Effects) -> Effects {
        self.assign_epoch = later.assign_epoch.or(self.assign_epoch);
        self.raise_log_start = later.raise_log_start.max(self.raise_log_start);
        self.high_watermark = match (self.high_watermark, later.high_watermark) {
            (Some(first), Some(second)) => {
                Some(HighWatermarkMove { from: first.from, to: second.to })
            }
            (first, second) => first.or(second),
        };
        self.propose = later.propose.or(self.propose);
        self.propose_again = later.propose_again.or(self.propose_again);
        self.wake = self.wake.or(later.wake);
        self.events.extend(later.events);
        self
    }
}
