//! A fetch that is waiting for `min_bytes`. It reads the status of its partitions, and
//! [`try_complete`] decides whether the wait ends (F04).
//!
//! An incremental fetch waits under its session's key, and each check evaluates only the partitions
//! that have changed. Any other fetch waits under the key of every partition and evaluates them all.

use std::cell::Cell;
use std::fmt;
use std::sync::{Arc, Weak};

use protocol::{SessionId, TopicPartition};
use replication::PartitionError;
use replication::delayed_fetch::{PartitionStatus, try_complete};
use replication::fetch_session::{FetchContext, SharePartitionId, WatchedRead};
use replication::partition::FetchIsolation;
use replication::time::Instant;
use replication::trace::FetchCompletion;
use security::acl::Access;

use super::partition_read::readable_end;
use super::read_pass::{FetchWait, WatchedPartition};
use super::types::{FetchParams, InitialOffsets, OnFetched};
use crate::core::details::{DelayedFetchView, SessionView};
use crate::core::partition::Partition;
use crate::core::replica_manager::remote::ReadKey;
use crate::core::replica_manager::{ReplicaManager, RequestTrace};

/// The purgatory key of a delayed fetch.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum FetchKey {
    Partition(TopicPartition),
    Session(SessionId),
    /// A group's share partition, which has loaded or has records or locks to spare again.
    SharePartition(Arc<str>, SharePartitionId),
    /// One share fetch, by its sequence number.
    ShareRequest(u64),
}

impl FetchKey {
    pub(super) fn all_of(fetch: &DelayedFetch) -> Vec<FetchKey> {
        let mut keys = match &fetch.wait {
            FetchWait::Partitions(watched) => {
                let names = watched.iter().map(|watched| &watched.read.partition.topic_partition);
                names.cloned().map(FetchKey::Partition).collect()
            }
            FetchWait::Session(wait) => vec![FetchKey::Session(wait.session_id())],
        };
        let remote = fetch.awaited.iter().map(|read| read.0.topic_partition.clone());
        keys.extend(remote.map(FetchKey::Partition));
        keys
    }
}

pub(crate) struct DelayedFetch {
    pub(super) manager: Weak<ReplicaManager>,
    /// Orders the fetches that one change completes.
    pub(super) sequence: u64,
    pub(super) params: FetchParams,
    /// The reader's permissions when the request arrived.
    pub(super) access: Option<Access>,
    pub(super) wait: FetchWait,
    /// The reads from the remote tier. They end the wait once none is left running.
    pub(super) awaited: Vec<ReadKey>,
    pub(super) context: FetchContext,
    pub(super) reply: OnFetched,
    /// The reason found by the last evaluation of the condition.
    pub(super) completion: Cell<Option<FetchCompletion>>,
    /// Empty unless only batching delays the fetch.
    pub(super) initial: InitialOffsets,
    pub(super) trace: Option<Box<RequestTrace>>,
}

impl fmt::Debug for DelayedFetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedFetch").field("params", &self.params).finish_non_exhaustive()
    }
}

impl DelayedFetch {
    pub(super) fn is_satisfied(&self) -> bool {
        let min_bytes = self.params.min_bytes;
        let completion = match &self.wait {
            FetchWait::Partitions(watched) => {
                let partitions =
                    watched.iter().map(|WatchedPartition { partition, read, .. }| {
                        (read.parked, self.status(partition, read))
                    });
                try_complete(min_bytes, partitions)
            }
            FetchWait::Session(wait) => wait.try_complete(min_bytes, |read| {
                self.find(read).map_or(PartitionStatus::Missing, |it| self.status(&it, read))
            }),
        };
        let completion = completion.or_else(|| self.remote_completion());
        self.completion.set(completion);
        completion.is_some()
    }

    fn remote_completion(&self) -> Option<FetchCompletion> {
        let manager = self.awaited.first().and_then(|_| self.manager.upgrade())?;
        let mut known =
            self.awaited.iter().filter_map(|read| manager.remote.as_ref()?.is_read_done(read));
        (known.next()? && known.all(|is_done| is_done)).then_some(FetchCompletion::EnoughBytes)
    }

    fn status(&self, partition: &Partition, read: &WatchedRead) -> PartitionStatus {
        if partition.is_removed() {
            return PartitionStatus::Missing;
        }
        let mut locked = partition.lock();
        let replica = locked.untracked();
        let checked = replica.state.check_fetch(self.params.reader, read.current_leader_epoch);
        let end = checked.and_then(|()| {
            replica.readable_end(self.params.isolation).map_err(|_| PartitionError::StorageOffline)
        });
        match end {
            Ok(end) => PartitionStatus::Readable(readable_end(replica, read, end)),
            Err(error) => PartitionStatus::Rejected(error),
        }
    }

    /// A session holds no partitions, so an abandoned one cannot keep a deleted log's files open.
    fn find(&self, read: &WatchedRead) -> Option<Arc<Partition>> {
        let id = &read.partition;
        self.manager.upgrade()?.partition(&id.topic_partition, id.topic_id).ok()
    }

    /// The fetch's wait for `name`. `session` is the one that it waits under, if any.
    pub(crate) fn view(
        &self,
        name: &TopicPartition,
        session: Option<&SessionView>,
        now: Instant,
        deadline: Instant,
    ) -> DelayedFetchView {
        let fetch_offset = match &self.wait {
            FetchWait::Session(_) => session.map(|session| session.fetch_offset),
            FetchWait::Partitions(watched) => {
                let own = watched.iter().find(|it| it.read.partition.topic_partition == *name);
                own.and_then(|it| it.read.parked.start).map(|start| start.offset.get())
            }
        };
        let (params, remaining) = (&self.params, deadline.since(now));
        DelayedFetchView {
            reader: params.reader_id().get(),
            client_id: self.trace.as_ref().and_then(|trace| trace.info.client_id.clone()),
            session_id: session.map_or(0, |session| session.id),
            fetch_offset: fetch_offset.unwrap_or(-1),
            min_bytes: params.min_bytes,
            read_committed: params.isolation == FetchIsolation::TransactionCommitted,
            waited_ms: params.max_wait.saturating_sub(remaining).as_millis() as u64,
            remaining_ms: remaining.as_millis() as u64,
        }
    }
}
