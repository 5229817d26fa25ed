//! The requests and responses of the share coordinator, each for one share partition.

use std::fmt;
use std::sync::Arc;

use protocol::{ErrorCode, LeaderEpoch, Offset, Uuid};
use replication::EpochEntry;

/// Identifies a share partition: one topic partition as one share group consumes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    /// The group id.
    pub group: Arc<str>,
    /// The topic id.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition: i32,
}

impl SharePartitionKey {
    /// Parses a FindCoordinator key, `group:topicId:partition`. The group id may contain colons.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.trim_end_matches(':').rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':')?;
        if group.trim().is_empty() {
            return None;
        }
        let topic_id = Uuid::from_base64(topic_id.strip_suffix("==").unwrap_or(topic_id))?;
        Some(Self { group: group.into(), topic_id, partition: partition.parse().ok()? })
    }
}

/// The form that is hashed to a partition of the state topic.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// A range of offsets that have the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// 0 for available, 2 for acknowledged and 4 for archived.
    pub delivery_state: i8,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}

/// A change to the state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The state epoch that the writer read.
    pub state_epoch: i32,
    /// The writer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The share partition's start offset. A value below the stored one, such as -1, is ignored.
    pub start_offset: Offset,
    /// The acknowledged and archived offsets at or above `start_offset`.
    pub delivery_complete_count: i32,
    /// The ranges that changed.
    pub batches: Vec<StateBatch>,
}

/// The state from which a partition leader loads a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    /// The epoch of the last initialization.
    pub state_epoch: i32,
    /// The start offset, or -1 if the leader has yet to choose it.
    pub start_offset: Offset,
    /// Sorted and disjoint ranges at or above the start offset. There may be gaps between them.
    pub batches: Vec<StateBatch>,
}

/// The state of a share partition without its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// The epoch of the last initialization.
    pub state_epoch: i32,
    /// The highest leader epoch that has read the state in this state epoch.
    pub leader_epoch: LeaderEpoch,
    /// The start offset, or -1 if there is none.
    pub start_offset: Offset,
    /// The acknowledged and archived offsets at or above the start offset, or -1 if unknown.
    pub delivery_complete_count: i32,
}

impl StateSummary {
    /// The summary of a share partition that has no state.
    pub const UNINITIALIZED: Self = Self {
        state_epoch: 0,
        leader_epoch: LeaderEpoch(0),
        start_offset: Offset::NONE,
        delivery_complete_count: -1,
    };
}

/// One share partition's part of a request to the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateRequest {
    /// InitializeShareGroupState: creates the state, or replaces that of a lower state epoch.
    Initialize {
        /// The new state epoch.
        state_epoch: i32,
        /// The start offset, or -1 to let the partition leader choose it.
        start_offset: Offset,
    },
    /// ReadShareGroupState: returns the state, and fences lower leader epochs.
    Read {
        /// The reader's leader epoch.
        leader_epoch: LeaderEpoch,
        /// The latest entries of the reader's leader epoch cache, which reveal truncation (W05).
        log_epochs: Vec<EpochEntry>,
    },
    /// WriteShareGroupState.
    Write(StateWrite),
    /// DeleteShareGroupState.
    Delete {
        /// If set, state of a higher epoch is kept, because it is newer than this request.
        state_epoch: Option<i32>,
    },
    /// ReadShareGroupStateSummary.
    ReadSummary,
}

/// The response to a successful [`StateRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateResponse {
    /// The state was initialized, written or deleted.
    Done,
    /// The response to a read.
    State(StoredState),
    /// The response to a summary read.
    Summary(StateSummary),
}

/// Why a [`StateRequest`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct StateError {
    /// The error code.
    pub code: ErrorCode,
    /// The response's error message.
    pub message: String,
}

impl From<ErrorCode> for StateError {
    fn from(code: ErrorCode) -> Self {
        let message = match code {
            ErrorCode::NotCoordinator => "This broker does not coordinate the share partition.",
            ErrorCode::CoordinatorLoadInProgress => "The share coordinator is loading its state.",
            ErrorCode::CoordinatorNotAvailable => "The share coordinator is not available.",
            ErrorCode::UnknownTopicOrPartition => "The topic or partition does not exist.",
            _ => "The share coordinator could not complete the request.",
        };
        Self { code, message: message.to_owned() }
    }
}

/// The outcome of a [`StateRequest`].
pub type StateResult = Result<StateResponse, StateError>;
