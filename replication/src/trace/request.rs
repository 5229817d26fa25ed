//! The request behind a trace event: who sent it, how long it was delayed and what ended the wait.
//!
//! [`Event`] and [`Why`] are released and exhaustive, so these details travel beside the event.

use protocol::ErrorCode;
use serde::{Deserialize, Serialize};

use super::{Event, Why};

/// Longer client ids are truncated, because each event of a request repeats the id.
const MAX_CLIENT_ID_CHARS: usize = 100;

/// The Produce or Fetch request that an event reports on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RequestInfo {
    /// The client id in the request header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The time that the request spent in the purgatory.
    pub waited_us: u64,
    /// For a produce, the exclusive end of its batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_offset: Option<i64>,
    /// Set for a fetch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetch: Option<FetchInfo>,
}

impl RequestInfo {
    /// A request from this client that has not waited.
    pub fn from_client(client_id: Option<&str>) -> Self {
        let client_id = client_id.map(|id| id.chars().take(MAX_CLIENT_ID_CHARS).collect());
        Self { client_id, ..Self::default() }
    }
}

/// The parameters and outcome of a whole Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FetchInfo {
    /// The request's session id; 0 for none.
    pub session_id: i32,
    /// The request's session epoch: 0 creates a session, and -1 fetches without one.
    pub session_epoch: i32,
    /// The amount of data that ends the wait.
    pub min_bytes: i32,
    /// The longest wait.
    pub max_wait_ms: i32,
    /// Whether the reader sees records only up to the last stable offset.
    pub read_committed: bool,
    /// The partitions that the request lists. An incremental one lists only those that changed.
    pub listed_partitions: usize,
    /// The partitions in the response. If there are none, the only event of the request names the
    /// first partition of its session, and stands for all of them.
    pub returned_partitions: usize,
    /// The size of all returned records.
    pub bytes: usize,
    /// Why the wait ended. `None` if the fetch was not delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completion: Option<FetchCompletion>,
}

/// Why a delayed fetch completed (F04). Serialized by variant name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FetchCompletion {
    /// At least `min_bytes` became readable.
    EnoughBytes,
    /// `max_wait_ms` elapsed.
    MaxWaitElapsed,
    /// The broker is no longer the leader.
    NotLeader,
    /// The replica was removed, or its topic deleted.
    ReplicaRemoved,
    /// The log directory failed.
    StorageOffline,
    /// The leader epoch changed.
    EpochChanged,
    /// The log was truncated below the fetch offset.
    Truncated,
    /// The readable end moved to a later segment.
    SegmentRolled,
    /// The reader's log diverges.
    Diverging,
    /// Another request of the same session arrived.
    Superseded,
    /// The client closed its connection.
    ClientDisconnected,
    /// The broker is shutting down.
    Shutdown,
}

impl FetchCompletion {
    /// The reason in a few words.
    pub fn text(self) -> &'static str {
        match self {
            Self::EnoughBytes => "enough bytes arrived",
            Self::MaxWaitElapsed => "the maximum wait elapsed",
            Self::NotLeader => "the broker is no longer the leader",
            Self::ReplicaRemoved => "the replica was removed",
            Self::StorageOffline => "the log directory failed",
            Self::EpochChanged => "the leader epoch changed",
            Self::Truncated => "the log was truncated below the fetch offset",
            Self::SegmentRolled => "the log rolled to a new segment",
            Self::Diverging => "the reader's log diverges",
            Self::Superseded => "a newer fetch of the session arrived",
            Self::ClientDisconnected => "the client disconnected",
            Self::Shutdown => "the broker is shutting down",
        }
    }
}

impl Event {
    /// Whether the event reports a broker's response and changes no state. Even an idle cluster
    /// emits these, so summaries of a trace omit them.
    pub fn is_request(&self) -> bool {
        matches!(
            self,
            Event::ProduceRefused { .. }
                | Event::ProduceAnswered { .. }
                | Event::FetchServed { .. }
                | Event::RequestRefused { .. }
        )
    }

    /// Whether a follower discarded its log to copy it again after compaction (T13). Any other full
    /// truncation skips ahead to the leader's log start offset (T11).
    pub fn is_compaction_discard(&self) -> bool {
        matches!(self, Event::TruncatedFully { from, to, .. } if to < from)
    }

    /// Whether the number of such events grows with the produce and fetch traffic.
    pub fn is_traffic(&self) -> bool {
        self.is_request()
            || matches!(
                self,
                Event::AppendedAsLeader { .. }
                    | Event::AppendedAsFollower { .. }
                    | Event::FollowerProgressed { .. }
                    | Event::HighWatermarkMoved { .. }
            )
    }
}

impl Why {
    /// The rule that makes a broker or controller return `error`, if it is a replication rule.
    pub fn of_error(error: ErrorCode) -> Option<Why> {
        Some(match error {
            ErrorCode::NotLeaderOrFollower => Why::NotLeading,
            ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => Why::OlderEpochFenced,
            ErrorCode::OffsetOutOfRange => Why::OutsideTheLog,
            ErrorCode::OffsetNotAvailable => Why::OffsetNotAvailableYet,
            ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
                Why::NotEnoughReplicas
            }
            ErrorCode::KafkaStorageError => Why::LogDirectoryFailed,
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId => Why::TopicLifecycle,
            ErrorCode::IneligibleReplica => Why::IneligibleReplica,
            ErrorCode::InvalidUpdateVersion => Why::AwaitingMetadata,
            ErrorCode::NewLeaderElected => Why::Reassignment,
            _ => return None,
        })
    }
}
