//! Reads one partition for a share fetch. Batch headers are read after the partition is unlocked, and
//! the records stay in their file until they are sent.
//!
//! No client checks the CRC of what is archived without delivery. A batch is therefore read and
//! checked here if its header makes the share partition skip offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::records::{BatchHeader, BatchView, BatchViews};
use protocol::{ErrorCode, LeaderEpoch, Offset, ProducerId, Records, TopicIdPartition};
use replication::LogOffsetMetadata;
use replication::partition::FetchIsolation;
use replication::share_partition::{AcquiredRange, LogBatch, LogRead};
use storage::{AbortedTransaction, BatchSlice, LogError};

use crate::core::partition::{Partition, Replica};
use crate::core::replica_manager::ReplicaManager;
use crate::core::replica_manager::read_error::ReadError;
use crate::core::replica_manager::remote::{FETCH_TIMEOUT, Found, Query, ReadKey};

/// The most headers that one read scans, so that a long run of aborted batches cannot occupy a thread.
const MAX_BATCHES: usize = 10_000;

/// The size of a read from the remote tier, which starts before a request's limits are known.
const REMOTE_READ_BYTES: usize = 1 << 20;

/// Where a share partition reads its log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharePosition {
    /// The epoch in which the share partition was loaded.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) isolation: FetchIsolation,
    /// The first offset that can be acquired. It may be below the log start offset.
    pub(crate) fetch_offset: Offset,
    /// No offset from here on has been acquired yet.
    pub(crate) in_flight_end: Offset,
}

/// The limits of one read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareReadLimits {
    pub(crate) max_bytes: usize,
    /// Whether the first batch may exceed `max_bytes` (F01).
    pub(crate) min_one_batch: bool,
    /// The scan stops after this many offsets beyond those in flight.
    pub(crate) max_records: i64,
}

/// The batches that a read found.
#[derive(Debug)]
pub(crate) struct ShareRead {
    fetch_offset: Offset,
    log_start: Offset,
    readable_end: Offset,
    batches: Vec<LogBatch>,
    /// The position of each of `batches` in `slice`.
    bytes: Vec<Range<usize>>,
    slice: Option<Slice>,
}

#[derive(Debug)]
enum Slice {
    Local(BatchSlice),
    Remote(Bytes),
}

impl Slice {
    fn scan(
        &self,
        mut visit: impl FnMut(&BatchHeader, Range<usize>) -> bool,
    ) -> Result<(), LogError> {
        let bytes = match self {
            Slice::Local(slice) => return slice.scan(visit),
            Slice::Remote(bytes) => bytes,
        };
        let mut range = 0..0;
        for view in BatchViews::new(bytes) {
            let view = view.map_err(|error| LogError::CorruptBatch(error.to_string()))?;
            range = range.end..range.end + view.header().size_in_bytes();
            if !visit(view.header(), range.clone()) {
                break;
            }
        }
        Ok(())
    }

    fn records(&self, range: Range<usize>) -> Records {
        match self {
            Slice::Local(slice) => slice.records(range),
            Slice::Remote(bytes) => Records::Bytes(bytes.slice(range)),
        }
    }
}

/// The last offset of each aborted transaction, by producer and first offset.
type Aborted = BTreeMap<(ProducerId, Offset), Offset>;

impl ShareRead {
    /// What the share partition acquires from.
    pub(crate) fn offsets(&self) -> LogRead<'_> {
        let ShareRead { fetch_offset, log_start, readable_end, .. } = *self;
        LogRead { fetch_offset, log_start, readable_end, batches: &self.batches }
    }

    /// The file region from the first to the last batch that has one of the `acquired` offsets.
    pub(crate) fn records(&self, acquired: &[AcquiredRange]) -> Records {
        let (Some(slice), Some(first), Some(last)) =
            (&self.slice, acquired.first(), acquired.last())
        else {
            return Records::empty();
        };
        let from = self.batches.partition_point(|batch| batch.last_offset < first.first_offset);
        let to = self.batches.partition_point(|batch| batch.first_offset <= last.last_offset);
        if from >= to {
            return Records::empty();
        }
        slice.records(self.bytes[from].start..self.bytes[to - 1].end)
    }

    fn scan(&mut self, aborted: &Aborted, new_from: Offset, wanted: i64) -> Result<(), LogError> {
        let Some(slice) = &self.slice else { return Ok(()) };
        let (mut new_records, mut checked) = (0, Ok(()));
        slice.scan(|header, bytes| {
            let (first_offset, last_offset) = (header.base_offset(), header.last_offset());
            // The CRC does not cover the base offset, and a wrong one would look like a gap.
            if first_offset.max(last_offset) >= self.readable_end {
                checked = Err(LogError::CorruptBatch(format!(
                    "a batch below offset {} has the offsets {first_offset} to {last_offset}",
                    self.readable_end
                )));
                return false;
            }
            // The cleaner leaves an empty batch to preserve its producer's state.
            let is_deliverable = header.count() > 0 && !is_aborted(header, aborted);
            let has_gaps = i64::from(header.count()) != last_offset.get() - first_offset.get() + 1;
            if !is_deliverable || has_gaps {
                checked = check_crc(&slice.records(bytes.clone()));
                if checked.is_err() {
                    return false;
                }
            }
            if is_deliverable {
                new_records += (last_offset.get() - first_offset.max(new_from).get() + 1).max(0);
            }
            self.batches.push(LogBatch { first_offset, last_offset, is_deliverable });
            self.bytes.push(bytes);
            new_records < wanted && self.batches.len() < MAX_BATCHES
        })?;
        if !self.batches.is_empty() {
            return Ok(());
        }
        // Bytes that are no whole batch do not show a gap.
        self.readable_end = self.readable_end.min(self.fetch_offset.max(self.log_start));
        checked
    }
}

fn check_crc(batch: &Records) -> Result<(), LogError> {
    let bytes = batch.read().map_err(|error| LogError::CorruptBatch(error.to_string()))?;
    let checked = BatchView::parse(&bytes).and_then(|view| view.check_crc());
    checked.map_err(|error| LogError::CorruptBatch(error.to_string()))
}

/// As in Kafka, the marker of an aborted transaction is delivered like any other. The client
/// acknowledges it as a gap.
fn is_aborted(header: &BatchHeader, aborted: &Aborted) -> bool {
    let producer = header.producer_id();
    let latest = aborted.range(..=(producer, header.base_offset())).next_back();
    header.is_transactional()
        && !header.is_control()
        && latest.is_some_and(|((id, _), last)| *id == producer && header.base_offset() <= *last)
}

impl ReplicaManager {
    /// Locates the batches from `position`. Returns `None` if the first exceeds the size limit, or is
    /// still being read from the remote tier.
    ///
    /// # Errors
    /// The partition's error code, if this broker no longer leads it or cannot read it.
    pub(crate) fn read_for_share(
        &self,
        partition: &Partition,
        position: &SharePosition,
        limits: &ShareReadLimits,
    ) -> Result<Option<ShareRead>, ErrorCode> {
        self.check_share_log(partition)?;
        let located = self.locate(partition, position, limits);
        let scanned = located.and_then(|located| {
            let Some((mut read, aborted)) = located else { return Ok(None) };
            let new_from = position.in_flight_end.max(position.fetch_offset);
            read.scan(&aborted, new_from, limits.max_records)?;
            Ok(Some(read))
        });
        scanned.map_err(|error| {
            let code = error.code();
            if let Some(failure) = error.into_storage_failure() {
                self.on_storage_failure(partition, &failure);
            }
            code
        })
    }

    /// The bytes at `position` that count towards `min_bytes`, or `None` if a read would fail. It
    /// at most queues a remote read, so a delayed fetch can use it as its condition.
    pub(crate) fn share_bytes_available(
        &self,
        partition: &Partition,
        position: &SharePosition,
        min_bytes: u64,
    ) -> Option<u64> {
        self.check_share_log(partition).ok()?;
        let mut locked = partition.lock();
        let replica = locked.untracked();
        let (from, end) = readable_range(replica, position).ok()?;
        if from >= end.offset {
            return Some(0);
        }
        if let Some(key) = self.remote_share_read(partition, replica, from, position) {
            let is_done =
                self.remote.as_ref().is_none_or(|remote| remote.is_read_done(&key) == Some(true));
            return Some(if is_done { min_bytes.max(1) } else { 0 });
        }
        if min_bytes <= 1 {
            // Any batch is enough, so there is no need to look up its position.
            return Some(1);
        }
        let start = replica.log.offset_metadata(from).ok()?;
        // As in a Fetch, records in a later segment end the wait (F04).
        Some(end.position_diff(&start).map_or(min_bytes, |bytes| bytes.max(0) as u64))
    }

    /// Fails if the log has been deleted or taken offline.
    pub(crate) fn check_share_log(&self, partition: &Partition) -> Result<(), ErrorCode> {
        if !partition.is_removed() {
            return Ok(());
        }
        let id = partition.id();
        Err(self.share_log(id).err().unwrap_or(ErrorCode::NotLeaderOrFollower))
    }

    /// Looks up the log of a share partition whose topic id has been resolved.
    ///
    /// # Errors
    /// The partition's error code. A deleted topic is an unknown partition, not an unknown id (S07).
    pub(crate) fn share_log(&self, id: &TopicIdPartition) -> Result<Arc<Partition>, ErrorCode> {
        self.partition(&id.topic_partition, id.topic_id).map_err(|missing| match missing.code() {
            ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId => {
                ErrorCode::UnknownTopicOrPartition
            }
            code => code,
        })
    }
}

/// The offset to read from and the end of the readable range.
fn readable_range(
    replica: &mut Replica,
    position: &SharePosition,
) -> Result<(Offset, LogOffsetMetadata), ReadError> {
    // A former leader reports that it is one, not that the epoch has changed.
    replica.state.check_current_leader_epoch(LeaderEpoch::NONE, true)?;
    replica.state.check_current_leader_epoch(position.leader_epoch, true)?;
    let from = position.fetch_offset.max(replica.log.log_start_offset());
    Ok((from, replica.readable_end(position.isolation)?))
}

impl ReplicaManager {
    /// The remote read that serves `from`, unless the local log does. Starts it if necessary.
    fn remote_share_read(
        &self,
        partition: &Partition,
        replica: &Replica,
        from: Offset,
        position: &SharePosition,
    ) -> Option<ReadKey> {
        if from >= replica.log.local_log_start_offset() {
            return None;
        }
        let committed = position.isolation == FetchIsolation::TransactionCommitted;
        let key = ReadKey::new(partition, replica, Query::Records { offset: from, committed });
        if let Some(remote) =
            self.remote.as_ref().filter(|remote| remote.is_read_done(&key).is_none())
        {
            remote.begin_read(&key, REMOTE_READ_BYTES, self.dynamic_timeout(FETCH_TIMEOUT));
        }
        Some(key)
    }

    /// The part of a read that needs the partition lock. The read has no batches yet.
    fn locate(
        &self,
        partition: &Partition,
        position: &SharePosition,
        limits: &ShareReadLimits,
    ) -> Result<Option<(ShareRead, Aborted)>, ReadError> {
        let mut locked = partition.lock();
        let replica = locked.untracked();
        let (from, end) = readable_range(replica, position)?;
        let log = &replica.log;
        let entry = |it: &AbortedTransaction| ((it.producer_id, it.first_offset), it.last_offset);
        let (mut slice, mut aborted, mut readable_end) = (None, Aborted::new(), end.offset);
        let key =
            (from < end.offset).then(|| self.remote_share_read(partition, replica, from, position));
        if let Some(key) = key.flatten() {
            let max_batch_bytes = if limits.min_one_batch { usize::MAX } else { limits.max_bytes };
            let remote =
                self.remote.as_ref().ok_or(ReadError::Refused(ErrorCode::UnknownServerError))?;
            let records = match remote.take_read(&key, max_batch_bytes) {
                Some(Found::Records(records)) => records,
                Some(Found::Failed(error)) => return Err(ReadError::Refused(error)),
                // The leader is about to raise its log start offset.
                Some(_) => return Err(ReadError::Refused(ErrorCode::OffsetNotAvailable)),
                None => return Ok(None),
            };
            slice =
                Some(Slice::Remote(records.bytes.slice(..records.len_within(limits.max_bytes))));
            if position.isolation == FetchIsolation::TransactionCommitted {
                aborted.extend(records.aborted.iter().map(entry));
            }
        } else if from < end.offset {
            let data = log.read(from, limits.max_bytes, end, limits.min_one_batch)?;
            if data.first_batch_incomplete {
                return Ok(None);
            }
            slice = log.batch_slice(&data)?.map(Slice::Local);
            if slice.is_none() {
                // A read omits a batch that `end` divides, but its offsets are not a gap.
                if let Some(next) = log.batch_slice(&log.read(from, 0, log.log_end(), true)?)? {
                    next.scan(|header, _| {
                        readable_end = readable_end.min(header.base_offset());
                        false
                    })?;
                }
            } else if position.isolation == FetchIsolation::TransactionCommitted {
                aborted.extend(
                    log.aborted_transactions(from, data.upper_bound_offset)?.iter().map(entry),
                );
            }
        }
        let read = ShareRead {
            fetch_offset: position.fetch_offset,
            log_start: log.log_start_offset(),
            readable_end,
            batches: Vec::new(),
            bytes: Vec::new(),
            slice,
        };
        Ok(Some((read, aborted)))
    }
}
