//! The result of an action.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::NodeId;

/// A record in a replica's log.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Record {
    /// Its offset.
    pub offset: i64,
    /// The epoch of the leader that appended it.
    pub leader_epoch: i32,
    /// Its key, decoded as UTF-8.
    pub key: Option<String>,
    /// Its value, decoded as UTF-8.
    pub value: Option<String>,
}

/// The size and duration of a `poll`.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FetchSummary {
    /// Number of partitions that the request listed.
    pub requested_partitions: usize,
    /// Number of partitions that the response listed.
    pub returned_partitions: usize,
    /// The time from sending the request to reading the response.
    pub waited_ms: u64,
}

/// The result of an action that succeeded. Fields that do not apply are omitted.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Outcome {
    /// One line that describes what happened.
    pub summary: String,
    /// The node that the action applied to, or the new leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The ids of the faults that were injected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault_ids: Vec<u64>,
    /// The offset of the first record that was produced or lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    /// The partition's leader epoch when a condition on it held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<i32>,
    /// The active controller's epoch after `campaign`, or when a condition on it held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_epoch: Option<i32>,
    /// The topic id that a `consume` sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// The expected Kafka error that the broker returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The records that were read or lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<Record>>,
    /// What the result leaves out: a torn write at the end of a log, or records that compaction may
    /// have removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The Fetch request of a `poll`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetch: Option<FetchSummary>,
}
