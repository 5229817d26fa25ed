//! Server and client sides of incremental fetch sessions (KIP-227, KIP-516; rules S01 to S08).
//!
//! - [`FetchSessionCache`] creates, updates, closes and evicts sessions. It turns each request into
//!   a [`FetchContext`], which lists the partitions to read and filters the results.
//! - [`FetchSessionHandler`] builds a follower's next request and validates the response.
//! - [`ShareSessions`] is the shard of the cache for share consumers (KIP-932).
//!
//! An incremental fetch costs time proportional to the changes, not to the session's size:
//! [`FetchContext::read_active`] skips idle partitions, and a [`Subscription`] reports when one
//! changes.
//!
//! Lock order: cache shard, session, then any lock taken by the visitor of
//! [`FetchContext::for_each`]. No lock is held while a request waits in the purgatory.

mod active;
mod cache;
mod context;
mod handler;
mod pacing;
mod partitions;
mod share;
mod subscription;

pub use active::{ReadView, Subscriber};
pub use cache::{
    FetchSessionCache, SeededSessionIds, SessionCacheConfig, SessionIdSource, SessionSummary,
};
pub use context::{
    CachedState, FetchContext, PartitionResult, ResultFacts, SessionReply, SessionRequest,
    TopicNames,
};
pub use handler::{FetchSessionHandler, ResponseVerdict, SessionFetch, SessionMetadata};
pub use pacing::{PACED_PARTITIONS, is_paced, request_pacing};
pub use partitions::{PartitionSet, PartitionSlot, SessionPartition};
pub use share::{
    ClosedShareSession, ShareContext, SharePartitionId, ShareSessionPartition, ShareSessionState,
    ShareSessionStats, ShareSessions,
};
pub use subscription::{SessionWait, Subscription, WatchedRead};

use protocol::messages::fetch_request::FetchPartition;
use protocol::types::{LeaderEpoch, Offset, Uuid};
use std::sync::Arc;

/// The first Fetch version that identifies topics by id.
pub const FIRST_TOPIC_ID_VERSION: i16 = 13;

/// A topic as identified in a Fetch request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum TopicKey {
    /// The topic id, from version 13.
    Id(Uuid),
    /// The topic name, before version 13.
    Name(Arc<str>),
}

/// A partition as identified in a Fetch request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionKey {
    /// The topic.
    pub topic: TopicKey,
    /// The partition index.
    pub partition: i32,
}

impl PartitionKey {
    /// A partition of the topic with this id.
    pub fn by_id(topic_id: Uuid, partition: i32) -> Self {
        Self { topic: TopicKey::Id(topic_id), partition }
    }

    /// A partition of the topic with this name.
    pub fn by_name(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: TopicKey::Name(topic.into()), partition }
    }
}

/// The fetch parameters for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionFetch {
    /// The offset to read from.
    pub fetch_offset: Offset,
    /// The follower's own log start; -1 from a consumer.
    pub log_start_offset: Offset,
    /// The byte limit for this partition.
    pub max_bytes: i32,
    /// The leader epoch known to the fetcher; -1 skips validation (KIP-320).
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the record before `fetch_offset`; -1 when unknown (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
}

impl PartitionFetch {
    /// Extracts the parameters from a request, normalizing negative epochs to -1.
    pub fn from_message(partition: &FetchPartition) -> Self {
        Self {
            fetch_offset: Offset(partition.fetch_offset),
            log_start_offset: Offset(partition.log_start_offset),
            max_bytes: partition.partition_max_bytes,
            current_leader_epoch: LeaderEpoch(partition.current_leader_epoch)
                .max(LeaderEpoch::NONE),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch).max(LeaderEpoch::NONE),
        }
    }
}
