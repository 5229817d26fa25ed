//! A fetcher's per-partition state.

use crate::access::PartitionFailure;
use protocol::{LeaderEpoch, Offset, TopicIdPartition};
use replication::fetch_session::{PartitionFetch, PartitionKey};
use replication::time::Instant;

/// The assignment of a partition to a fetcher.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FollowAssignment {
    /// The partition; its topic id must be known.
    pub partition: TopicIdPartition,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The phase of a partition in the fetcher's state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The log's offsets have not been read yet. A failed read is retried after the backoff.
    Starting,
    /// The partition is included in fetch requests.
    Fetching,
    /// The offset is out of range; requesting the leader's log end offset (T11).
    AskingLatest,
    /// The offset is out of range but not above the leader's log end; requesting its log start
    /// offset (T11).
    AskingEarliest {
        /// The leader's log end offset, from the previous response.
        leader_end: Offset,
    },
    /// Fetching has stopped until the partition is assigned again.
    Failed(PartitionFailure),
}

/// The fetch state of one partition.
#[derive(Clone, Debug)]
pub struct FetchState {
    /// The partition and its topic id.
    pub partition: TopicIdPartition,
    /// The leader epoch that is followed.
    pub leader_epoch: LeaderEpoch,
    /// The next offset to fetch: the log's end.
    pub fetch_offset: Offset,
    /// Epoch of the record before it, -1 for none.
    pub last_fetched_epoch: LeaderEpoch,
    /// The local log start offset reported to the leader.
    pub log_start_offset: Offset,
    /// The number of offsets behind the leader's high watermark; `None` until a response arrives.
    pub lag: Option<i64>,
    /// The current phase.
    pub phase: Phase,
    /// Set while backing off.
    pub delayed_until: Option<Instant>,
    /// Consecutive errors that suggest stale metadata on the leader. Each doubles the backoff.
    pub early_tries: u32,
}

impl FetchState {
    /// Whether the next fetch request covers this partition.
    pub fn is_ready_for_fetch(&self) -> bool {
        self.phase == Phase::Fetching && self.delayed_until.is_none()
    }

    pub(crate) fn is_ready_for_offset_query(&self) -> bool {
        matches!(self.phase, Phase::AskingLatest | Phase::AskingEarliest { .. })
            && self.delayed_until.is_none()
    }

    pub(crate) fn fetch_params(&self, max_bytes: i32) -> PartitionFetch {
        PartitionFetch {
            fetch_offset: self.fetch_offset,
            log_start_offset: self.log_start_offset,
            max_bytes,
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch: self.last_fetched_epoch,
        }
    }
}

/// The partition's session key, which uses the topic id.
pub(crate) fn key_of(partition: &TopicIdPartition) -> PartitionKey {
    PartitionKey::by_id(partition.topic_id, partition.topic_partition.partition)
}
