//! A fetch that is waiting for `min_bytes`, and its completion condition (F04).
//!
//! An incremental fetch waits under its session's key, and each check evaluates only the partitions
//! that have changed. Any other fetch waits under the key of every partition and evaluates them all.

use std::cell::Cell;
use std::fmt;
use std::sync::{Arc, Weak};

use protocol::{LeaderEpoch, SessionId, TopicPartition};
use replication::delayed_fetch::{
    FetchPartitionFault, FetchPartitionNow, ReadableEnd, wake_reason,
};
use replication::fetch_session::{FetchContext, PartitionSlot, SessionWait, WatchedRead};
use replication::purgatory::{DelayedOperation, Trigger};
use replication::trace::FetchCompletion;
use replication::{LogOffsetMetadata, PartitionError};
use security::acl::Access;

use super::fetch::{FetchParams, OnFetched};
use super::{ReplicaManager, RequestTrace};
use crate::core::partition::{Partition, Replica};

/// The purgatory key of a delayed fetch.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum FetchKey {
    Partition(TopicPartition),
    Session(SessionId),
}

/// One partition of a fetch that has no subscriptions.
pub(super) struct WatchedPartition {
    pub(super) slot: PartitionSlot,
    pub(super) partition: Arc<Partition>,
    pub(super) read: WatchedRead,
}

/// What a fetch waits for.
pub(super) enum FetchWait {
    Partitions(Vec<WatchedPartition>),
    Session(SessionWait),
}

impl FetchWait {
    pub(super) fn keys(&self) -> Vec<FetchKey> {
        match self {
            FetchWait::Partitions(watched) => {
                let names = watched.iter().map(|watched| &watched.read.partition.topic_partition);
                names.cloned().map(FetchKey::Partition).collect()
            }
            FetchWait::Session(wait) => vec![FetchKey::Session(wait.session_id())],
        }
    }
}

pub(super) struct DelayedFetch {
    pub(super) manager: Weak<ReplicaManager>,
    /// Orders the fetches that one change completes.
    pub(super) sequence: u64,
    pub(super) params: FetchParams,
    /// The reader's permissions when the request arrived.
    pub(super) access: Option<Access>,
    pub(super) wait: FetchWait,
    pub(super) context: FetchContext,
    pub(super) reply: OnFetched,
    /// The reason found by the last evaluation of the condition.
    pub(super) completion: Cell<Option<FetchCompletion>>,
    pub(super) trace: Option<Box<RequestTrace>>,
}

impl fmt::Debug for DelayedFetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedFetch").field("params", &self.params).finish_non_exhaustive()
    }
}

impl DelayedFetch {
    fn status(&self, partition: &Partition, read: &WatchedRead) -> FetchPartitionNow {
        if partition.is_removed() {
            return Err(FetchPartitionFault::NotReplica);
        }
        let mut locked = partition.lock();
        let replica = locked.untracked();
        replica.state.check_fetch(self.params.reader, read.current_leader_epoch).map_err(
            |error| match error {
                PartitionError::StorageOffline => FetchPartitionFault::StorageOffline,
                PartitionError::FencedLeaderEpoch { .. }
                | PartitionError::UnknownLeaderEpoch { .. } => FetchPartitionFault::EpochMismatch,
                _ => FetchPartitionFault::NotLeader,
            },
        )?;
        let end = replica
            .readable_end(self.params.isolation)
            .map_err(|_| FetchPartitionFault::StorageOffline)?;
        Ok(readable_end(replica, read, end))
    }

    /// A session holds no partitions, so an abandoned one cannot keep a deleted log's files open.
    fn look_up(&self, read: &WatchedRead) -> Option<Arc<Partition>> {
        let id = &read.partition;
        self.manager.upgrade()?.partition(&id.topic_partition, id.topic_id).ok()
    }
}

impl DelayedOperation for DelayedFetch {
    type Key = FetchKey;

    fn is_satisfied(&self, _trigger: Trigger<'_, FetchKey>) -> bool {
        let min_bytes = self.params.min_bytes;
        let completion = match &self.wait {
            FetchWait::Partitions(watched) => {
                let partitions =
                    watched.iter().map(|WatchedPartition { partition, read, .. }| {
                        (&read.parked, self.status(partition, read))
                    });
                wake_reason(min_bytes, partitions).map(FetchCompletion::from)
            }
            FetchWait::Session(wait) => wait.completion(min_bytes, |read| {
                let partition = self.look_up(read).ok_or(FetchPartitionFault::NotReplica)?;
                self.status(&partition, read)
            }),
        };
        self.completion.set(completion);
        completion.is_some()
    }
}

/// The limits of `read`, given that the replica is readable up to `end`.
pub(super) fn readable_end(
    replica: &Replica,
    read: &WatchedRead,
    end: LogOffsetMetadata,
) -> ReadableEnd {
    let last_epoch = read.parked.last_fetched_epoch;
    let epoch_end = (last_epoch > LeaderEpoch::NONE).then(|| {
        let found = replica.log.epochs().end_offset_for(last_epoch, replica.log.log_end_offset());
        (found.epoch, found.end_offset)
    });
    ReadableEnd { end, epoch_end, is_throttled: read.is_throttled }
}
