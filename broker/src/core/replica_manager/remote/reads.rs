//! Reads from the remote tier. A caller looks for a result under the partition lock. If there is none
//! yet, it queues the read, and looks again once the partition's delayed fetches are woken.
//!
//! A result outlives the request that caused it. A fetch can therefore return its local records at once,
//! and the next one still gets the remote records. As in Kafka, a read that takes longer than its
//! timeout is lost.

use std::time::Duration;

use bytes::Bytes;
use controller::ClusterImage;
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use replication::partition::FetchIsolation;
use replication::time::Instant;
use storage::TimestampAndOffset;
use storage::internal::{Listing, Prefix, RemoteError, RemoteRecords};

use super::{Lane, Queues, RemoteLogManager};
use crate::core::Broker;
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::{Partition, Replica};
use crate::core::replica_manager::ReplicaManager;

/// How long a result waits for its reader.
const RESULT_LIFETIME: Duration = Duration::from_secs(60);
/// The records that all results may hold. Beyond that, the oldest are dropped.
const MAX_RESULT_BYTES: usize = 128 << 20;
/// Clients retry a failed read at once, so failures are logged at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// How often a read lists the tier again while retention deletes the segments that it tries.
const MAX_LISTINGS: usize = 8;

/// What to read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Query {
    /// The batches from an offset, up to the high watermark or, if `committed`, the last stable offset.
    Records { offset: Offset, committed: bool },
    /// The first record from a timestamp on, or with the largest one, in both tiers.
    Timestamp { request: u64, timestamp_ms: Option<i64> },
    /// The state below an offset, in a log whose record just before it is from this epoch.
    Prefix(Offset, LeaderEpoch),
}

/// Identifies a read. The log's latest epoch keeps a result from serving another history.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ReadKey(pub(crate) TopicIdPartition, Query, Option<LeaderEpoch>);

/// The result of a [`Query`].
#[derive(Clone, Debug)]
pub(crate) enum Found {
    Records(RemoteRecords),
    Timestamp(Option<TimestampAndOffset>),
    Prefix(Prefix),
    /// A leader has deleted records from the tier, and the log start offset is yet to move here.
    DeletedBelow(Offset),
    Failed(ErrorCode),
}

/// A read that is queued, running or finished.
pub(super) struct Read {
    max_bytes: usize,
    /// When the read times out or, once it has finished, when its result is dropped.
    deadline: Instant,
    /// The requests that want it and have not received it.
    readers: usize,
    result: Option<Found>,
}

impl ReadKey {
    pub(crate) fn new(partition: &Partition, replica: &Replica, query: Query) -> Self {
        Self(partition.id().clone(), query, replica.log.latest_epoch())
    }
}

impl Read {
    fn size_bytes(&self) -> usize {
        if let Some(Found::Records(records)) = &self.result { records.bytes.len() } else { 0 }
    }
}

impl Queues {
    pub(super) fn forget_unused_results(&mut self, now: Instant) {
        self.results.retain(|_, read| read.result.is_none() || read.deadline > now);
        while self.results.values().map(Read::size_bytes).sum::<usize>() > MAX_RESULT_BYTES {
            let finished = self.results.iter().filter(|(_, read)| read.result.is_some());
            // The newest stays, however large it is.
            match finished.clone().min_by_key(|(_, read)| read.deadline) {
                Some((key, _)) if finished.count() > 1 => self.results.remove(&key.clone()),
                _ => return,
            };
        }
    }
}

impl RemoteLogManager {
    /// Whether the read has finished, or `None` if there is no such read.
    pub(crate) fn is_read_done(&self, key: &ReadKey) -> Option<bool> {
        self.queues.lock().results.get(key).map(|read| read.result.is_some())
    }

    /// Whether a follower is waiting for the state with which it starts from the tier.
    pub(crate) fn is_restoring(&self, id: &TopicIdPartition) -> bool {
        let first = ReadKey(id.clone(), Query::Prefix(Offset::ZERO, LeaderEpoch::NONE), None);
        let queues = self.queues.lock();
        let mut prefixes = queues.results.range(first..).take_while(|(key, _)| key.0 == *id);
        prefixes.any(|(_, read)| read.result.is_none())
    }

    /// Queues a read, or joins the same one. A consumer's read is skipped if too many are waiting.
    pub(crate) fn begin_read(&self, key: &ReadKey, max_bytes: usize, timeout: Duration) {
        let now = self.now().monotonic;
        let mut queues = self.queues.lock();
        let is_fetch = |key: &ReadKey| matches!(key.1, Query::Records { .. });
        let Queues { reads, results, .. } = &mut *queues;
        reads.retain(|(_, key)| {
            let is_late = results.get(key).is_some_and(|read| read.deadline < now);
            !is_late || results.remove(key).is_none()
        });
        if let Some(read) = results.get_mut(key) {
            read.readers += 1;
        } else if !is_fetch(key)
            || reads.iter().filter(|(_, key)| is_fetch(key)).count() < self.max_pending_reads
        {
            let read = Read { max_bytes, deadline: now + timeout, readers: 1, result: None };
            queues.results.insert(key.clone(), read);
            queues.reads.push_back((now, key.clone()));
            drop(queues);
            self.wake(Lane::Reads);
        }
    }

    /// The result of a read, if it has finished. Records must start with a batch of at most
    /// `max_batch_bytes`, or else they are kept for a later request.
    pub(crate) fn take_read(&self, key: &ReadKey, max_batch_bytes: usize) -> Option<Found> {
        let mut queues = self.queues.lock();
        let read = queues.results.get_mut(key)?;
        let found = read.result.clone()?;
        if let Found::Records(records) = &found
            && records.len_within(0) > max_batch_bytes
        {
            return None;
        }
        read.readers -= 1;
        if read.readers == 0 || !matches!(found, Found::Records(_)) {
            queues.results.remove(key);
        }
        Some(found)
    }

    pub(super) fn run_read(&self, replicas: &ReplicaManager) -> Option<Instant> {
        let now = self.now().monotonic;
        let mut queues = self.queues.lock();
        let (since, key) = queues.reads.front()?;
        let Read { max_bytes, deadline, .. } = *queues.results.get(key)?;
        let due = *since + queues.fault.latency;
        if due > now {
            return Some(due);
        }
        let (_, key) = queues.reads.pop_front()?;
        if !queues.reads.is_empty() {
            // Another thread can take the next read.
            self.wake(Lane::Reads);
        }
        drop(queues);
        let ReadKey(id, query, _) = &key;
        let partition = replicas.partition(&id.topic_partition, id.topic_id).ok();
        let result = partition.as_ref().filter(|_| now <= deadline).map(|partition| {
            let limits = (max_bytes, FetchIsolation::HighWatermark);
            let read = |()| self.read(partition, &replicas.metadata().image, *query, limits);
            self.check_available().and_then(read).unwrap_or_else(|error| {
                self.on_failed_read(partition, *query, &error);
                Found::Failed(ErrorCode::UnknownServerError)
            })
        });
        let now = self.now().monotonic;
        let mut queues = self.queues.lock();
        match (result.filter(|_| now <= deadline), queues.results.get_mut(&key)) {
            (result @ Some(_), Some(read)) => {
                (read.result, read.deadline) = (result, now + RESULT_LIFETIME);
                queues.forget_unused_results(now);
            }
            _ => drop(queues.results.remove(&key)),
        }
        drop(queues);
        partition.inspect(|partition| replicas.wake_fetches(partition));
        Some(now)
    }

    fn on_failed_read(&self, partition: &Partition, query: Query, error: &RemoteError) {
        let now = self.now().monotonic;
        if let Query::Prefix(..) = query {
            partition.remote().failed_start = Some((error.reason(), now + WARNING_INTERVAL));
        }
        let mut queues = self.queues.lock();
        if now >= queues.next_warning {
            queues.next_warning = now + WARNING_INTERVAL;
            drop(queues);
            let (name, node) = (&partition.id().topic_partition, self.node);
            tracing::warn!(target: EVENT_LOGGER, %node, "{name}: tiered storage failed: {error}");
        }
    }

    /// The last task's listing serves most reads. A failure counts only once a new listing repeats it.
    fn read(
        &self,
        partition: &Partition,
        image: &ClusterImage,
        query: Query,
        limits: (usize, FetchIsolation),
    ) -> Result<Found, RemoteError> {
        let known = partition.remote().listing();
        let read = |listing: &Listing| self.read_listed(partition, listing, query, limits);
        let mut result = match known {
            Some(known) => read(&known),
            None => read(&self.list(partition, image)?),
        };
        for _ in 0..MAX_LISTINGS {
            let Err(before) = result else { break };
            result = read(&self.list(partition, image)?);
            if result.as_ref().is_err_and(|error| error.to_string() == before.to_string()) {
                break;
            }
        }
        match result {
            Err(RemoteError::DeletedBelow(start)) => Ok(Found::DeletedBelow(start)),
            Err(error @ RemoteError::Missing(..)) => self.tier().check_present().and(Err(error)),
            other => other,
        }
    }

    fn read_listed(
        &self,
        partition: &Partition,
        listing: &Listing,
        query: Query,
        (max_bytes, uncommitted): (usize, FetchIsolation),
    ) -> Result<Found, RemoteError> {
        let (replica, now) = (partition.lock(), self.now());
        let (log, facts) = (&replica.log, replica.facts());
        let (epochs, local_start) = (log.epochs().clone(), log.local_log_start_offset());
        match query {
            Query::Records { offset, .. } if offset < facts.log_start => {
                Ok(Found::DeletedBelow(facts.log_start))
            }
            Query::Records { offset, committed } => {
                let isolation = match committed {
                    true => FetchIsolation::TransactionCommitted,
                    false => uncommitted,
                };
                let bound = replica.state.last_fetchable_offset(isolation, &facts).offset;
                let aborted = committed.then(|| log.aborted_transactions(offset, local_start));
                drop(replica);
                let tiered = listing.select(&epochs, offset, local_start);
                tiered
                    .read(max_bytes, bound, aborted.transpose()?.as_deref(), now)
                    .map(Found::Records)
            }
            Query::Timestamp { timestamp_ms, .. } => {
                let local = timestamp_ms
                    .map_or_else(|| log.max_timestamp(), |wanted| log.find_by_timestamp(wanted));
                drop(replica);
                let tiered = listing.select(&epochs, facts.log_start, local_start);
                tiered.find_by_timestamp(timestamp_ms, local?, now).map(Found::Timestamp)
            }
            Query::Prefix(offset, epoch) => {
                drop(replica);
                listing.prefix(epoch, offset, now).map(Found::Prefix)
            }
        }
    }
}

/// The result of [`read_remote`].
#[derive(Clone, Debug)]
pub enum RemoteBatches {
    /// Whole batches, of which the first has the offset.
    Found(Bytes),
    /// A leader has deleted these records, and the replica's log start offset is yet to move here.
    DeletedBelow(Offset),
}

/// Reads the rest of a remote segment as a consumer would, but at once and despite injected faults.
/// It ignores the high watermark, and uses the segments of the writers in `image`.
/// The partition must be unlocked.
///
/// # Errors
/// The tier lacks the records, or cannot be read.
pub fn read_remote(
    broker: &Broker,
    partition: &Partition,
    offset: Offset,
    image: &ClusterImage,
) -> Result<RemoteBatches, String> {
    let remote = broker.replicas.remote.as_ref().ok_or("tiered storage is not enabled")?;
    let query = Query::Records { offset, committed: false };
    let limits = (usize::MAX >> 1, FetchIsolation::LogEnd);
    match remote.read(partition, image, query, limits) {
        Ok(Found::Records(records)) => Ok(RemoteBatches::Found(records.bytes)),
        Ok(Found::DeletedBelow(start)) => Ok(RemoteBatches::DeletedBelow(start)),
        Ok(other) => Err(format!("unexpected result {other:?}")),
        Err(error) => Err(error.to_string()),
    }
}
