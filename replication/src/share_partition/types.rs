//! The inputs and outputs of a share partition. Last offsets are inclusive, as on the wire.

use std::ops::AddAssign;
use std::sync::Arc;

use protocol::{ErrorCode, Offset};

/// A partition's error in a ShareFetch or ShareAcknowledge response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareError {
    /// The error code.
    pub code: ErrorCode,
    /// The message; `None` for the code's default text.
    pub message: Option<String>,
}

impl ShareError {
    /// An error with its own message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

/// How `max_records` limits an acquisition (KIP-1206).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcquireMode {
    /// Acquires up to the end of the batch in which the limit is reached.
    BatchOptimized,
    /// Acquires no more than the limit.
    RecordLimit,
}

/// Who acquires records, and how many.
#[derive(Clone, Debug)]
pub struct AcquireRequest {
    /// The member id.
    pub member: Arc<str>,
    /// How `max_records` applies.
    pub mode: AcquireMode,
    /// What is left of the request's `MaxRecords`.
    pub max_records: i32,
    /// The preferred number of records in an acquired range, in batch-optimized mode.
    pub batch_size: i32,
}

/// The offsets of a record batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBatch {
    /// The base offset.
    pub first_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// False for a batch that is archived without being delivered.
    pub is_deliverable: bool,
}

/// The result of reading the log at the higher of `fetch_offset` and `log_start`.
#[derive(Clone, Copy, Debug)]
pub struct LogRead<'a> {
    /// An earlier result of [`super::SharePartition::next_fetch_offset`].
    pub fetch_offset: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark, or the last stable offset for `read_committed`.
    pub readable_end: Offset,
    /// Consecutive batches. Empty only if there is none below `readable_end`.
    pub batches: &'a [LogBatch],
}

/// Records that a member has acquired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcquiredRange {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// The number of deliveries, including this one.
    pub delivery_count: i16,
}

/// A range of acknowledgements, as on the wire.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// One type for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub types: Vec<i8>,
}

/// When valid acknowledgements may be confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completion {
    /// At once, because they changed nothing that is stored.
    Immediate,
    /// When the next write to begin is committed (W02).
    AfterWrite,
}

/// The state of an in-flight record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordState {
    /// Any member may acquire it.
    Available,
    /// One member holds its lock.
    Acquired,
    /// Accepted.
    Acknowledged,
    /// Finished without being accepted.
    Archived,
}

/// In-flight records with the same state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InFlightRange {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// The state, including a pending change.
    pub state: RecordState,
    /// The member that holds the lock. Set only in [`RecordState::Acquired`].
    pub holder: Option<Arc<str>>,
    /// The number of deliveries.
    pub delivery_count: i16,
    /// Whether `state` is not committed yet.
    pub is_pending: bool,
}

/// Records as the share coordinator stores them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredRange {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// Never [`RecordState::Acquired`].
    pub state: RecordState,
    /// The number of deliveries.
    pub delivery_count: i16,
}

/// The contents of one WriteShareGroupState.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StateChange {
    /// The start offset to store.
    pub start_offset: Offset,
    /// The number of finished offsets from `start_offset` on, including `ranges`.
    pub delivery_complete_count: i32,
    /// The changed records, in order.
    pub ranges: Vec<StoredRange>,
}

/// Numbers of records, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ShareCounts {
    /// Acknowledged with accept.
    pub accepted: u64,
    /// Acknowledged with release.
    pub released: u64,
    /// Acknowledged with reject.
    pub rejected: u64,
    /// Acknowledged with renew.
    pub renewed: u64,
    /// Taken back because their lock expired.
    pub expired: u64,
    /// Archived at the delivery count limit.
    pub archived_at_limit: u64,
}

impl AddAssign for ShareCounts {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.renewed += other.renewed;
        self.expired += other.expired;
        self.archived_at_limit += other.archived_at_limit;
    }
}
