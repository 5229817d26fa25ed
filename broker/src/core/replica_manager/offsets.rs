//! Offsets by time and by epoch: ListOffsets (F07, H02) and OffsetForLeaderEpoch (E01, E02).

use std::sync::{Arc, Weak};

use protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use replication::partition::FetchIsolation;
use replication::purgatory::Trigger;
use replication::trace::FetchCompletion;

use super::read_error::ReadError;
use super::remote::{Found, Query, ReadKey};
use super::{DelayedRead, FetchKey, ReplicaManager};
use crate::core::partition::{Partition, Replica};

/// The special timestamps of ListOffsets.
pub mod special {
    /// The end of the range visible to the reader.
    pub const LATEST: i64 = -1;
    /// The log start offset.
    pub const EARLIEST: i64 = -2;
    /// The first record with the largest timestamp (v7).
    pub const MAX_TIMESTAMP: i64 = -3;
    /// The local log start offset (v8). Equals the log start offset without tiered storage.
    pub const EARLIEST_LOCAL: i64 = -4;
    /// The highest offset in remote storage (v9). Absent without tiered storage.
    pub const LATEST_TIERED: i64 = -5;
    /// The first offset awaiting upload (v11). Absent without tiered storage.
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// A ListOffsets query for one partition.
#[derive(Clone, Debug)]
pub struct OffsetQuery {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch known to the client, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// A Unix timestamp in milliseconds, or one of the [`special`] values.
    pub timestamp: i64,
    /// The upper bound on visible offsets. Replicas see up to the log end.
    pub isolation: FetchIsolation,
    /// Whether a follower may respond. Set for the debugging replica id, -2.
    pub from_any_replica: bool,
}

/// The ListOffsets result for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetResult {
    /// The error code; `NONE` on success.
    pub error: ErrorCode,
    /// The record's timestamp; -1 if the query does not select a record.
    pub timestamp: i64,
    /// The offset; -1 when there is none.
    pub offset: Offset,
    /// The epoch of the offset; -1 when there is none.
    pub leader_epoch: LeaderEpoch,
}

impl OffsetResult {
    const NOTHING: OffsetResult = OffsetResult {
        error: ErrorCode::None,
        timestamp: -1,
        offset: Offset::NONE,
        leader_epoch: LeaderEpoch::NONE,
    };

    /// An error result.
    pub fn refused(error: ErrorCode) -> Self {
        OffsetResult { error, ..OffsetResult::NOTHING }
    }
}

/// The OffsetForLeaderEpoch result for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEndResult {
    /// The error code; `NONE` on success.
    pub error: ErrorCode,
    /// The largest known epoch at or below the requested one, or -1.
    pub leader_epoch: LeaderEpoch,
    /// That epoch's end offset, or -1.
    pub end_offset: Offset,
}

impl ReplicaManager {
    /// The log end offset of a local partition.
    pub fn log_end_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        let found = self.partition(partition, Uuid::ZERO).ok()?;
        let end = found.lock().log.log_end_offset();
        Some(end)
    }

    /// Resolves one ListOffsets query. A lookup that needs the remote tier times out.
    pub fn list_offset(&self, query: &OffsetQuery) -> OffsetResult {
        self.list_local_offset(query).unwrap_or(OffsetResult::refused(ErrorCode::RequestTimedOut))
    }

    /// Like [`Self::list_offset`], but returns `None` if the lookup needs the remote tier.
    pub(crate) fn list_local_offset(&self, query: &OffsetQuery) -> Option<OffsetResult> {
        let partition = match self.partition(&query.partition, Uuid::ZERO) {
            Ok(partition) => partition,
            Err(missing) => return Some(OffsetResult::refused(missing.code())),
        };
        let found = self.find_offset(&partition, query);
        found.unwrap_or_else(|error| {
            let result = OffsetResult::refused(error.code());
            if let Some(failure) = error.into_storage_failure() {
                self.on_storage_failure(&partition, &failure);
            }
            Some(result)
        })
    }

    /// Resolves one query in either tier. Without a `timeout`, the broker's applies.
    pub(crate) fn list_any_offset(
        self: &Arc<Self>,
        query: OffsetQuery,
        timeout: Option<std::time::Duration>,
        reply: Box<dyn FnOnce(OffsetResult) + Send>,
    ) {
        let partition = self.partition(&query.partition, Uuid::ZERO);
        let partition = match (self.list_local_offset(&query), partition) {
            (Some(result), _) => return reply(result),
            (None, Err(missing)) => return reply(OffsetResult::refused(missing.code())),
            (None, Ok(partition)) => partition,
        };
        let Some(remote) = &self.remote else {
            return reply(OffsetResult::refused(ErrorCode::UnknownServerError));
        };
        let timeout = timeout
            .unwrap_or_else(|| self.dynamic_timeout("remote.list.offsets.request.timeout.ms"));
        let (request, now) = self.begin_delayed_read();
        let timestamp_ms = Some(query.timestamp).filter(|it| *it != special::MAX_TIMESTAMP);
        let key =
            ReadKey::new(&partition, &partition.lock(), Query::Timestamp { request, timestamp_ms });
        remote.begin_read(&key, 0, timeout);
        let keys = [FetchKey::Partition(query.partition.clone())];
        let lookup = RemoteLookup { manager: Arc::downgrade(self), partition, query, key, reply };
        self.delay_read(Box::new(lookup), request, &keys, now + timeout);
    }

    /// Resolves one OffsetForLeaderEpoch query. Only the leader serves it.
    pub fn end_offset_for_epoch_of(
        &self,
        partition: &TopicPartition,
        current_leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> EpochEndResult {
        let refused = |error| EpochEndResult {
            error,
            leader_epoch: LeaderEpoch::NONE,
            end_offset: Offset::NONE,
        };
        let partition = match self.partition(partition, Uuid::ZERO) {
            Ok(partition) => partition,
            Err(missing) => return refused(missing.code()),
        };
        let replica = partition.lock();
        let (epochs, facts) = (replica.log.epochs(), replica.facts());
        let found =
            replica.state.end_offset_for_leader_epoch(current_leader_epoch, epoch, epochs, &facts);
        let end = match found {
            Ok(_) if storage::internal::is_epoch_lost(&replica.log, epoch) => {
                return refused(ErrorCode::UnknownLeaderEpoch);
            }
            Ok(end) => end,
            Err(error) => return refused(error.code()),
        };
        EpochEndResult {
            error: ErrorCode::None,
            leader_epoch: end.epoch,
            end_offset: end.end_offset,
        }
    }
}

impl ReplicaManager {
    fn find_offset(
        &self,
        partition: &Partition,
        query: &OffsetQuery,
    ) -> Result<Option<OffsetResult>, ReadError> {
        let replica = &*partition.lock();
        check_leader(replica, query)?;
        let (log, facts) = (&replica.log, replica.facts());
        let (start, local_start) = (facts.log_start, log.local_log_start_offset());
        let at = |offset: Option<Offset>| {
            Ok(Some(offset.map_or(OffsetResult::NOTHING, |offset| OffsetResult {
                offset,
                leader_epoch: log.epochs().epoch_at(offset).unwrap_or(LeaderEpoch::NONE),
                ..OffsetResult::NOTHING
            })))
        };
        let listing = partition.remote().listing();
        let tiered = |end| listing.as_ref().map(|listing| listing.select(log.epochs(), start, end));
        let is_tiered = || self.tier_settings(partition).is_some_and(|it| it.is_enabled);
        let tiered_end = || tiered(facts.log_end.offset)?.end();
        let visible = |offset| replica.state.admit_found_offset(offset, query.isolation, &facts);
        let (found, oldest_ms) = match query.timestamp {
            special::EARLIEST => return at(Some(start)),
            special::EARLIEST_LOCAL => return at(Some(local_start)),
            special::LATEST => {
                return Ok(Some(OffsetResult {
                    offset: replica.state.latest_offset(query.isolation, &facts)?,
                    leader_epoch: log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
                    ..OffsetResult::NOTHING
                }));
            }
            special::LATEST_TIERED | special::EARLIEST_PENDING_UPLOAD if !is_tiered() => {
                return at(None);
            }
            special::LATEST_TIERED => return at(visible(tiered_end().map(|end| end - 1))?),
            special::EARLIEST_PENDING_UPLOAD => {
                return at(visible(tiered_end().or((start == local_start).then_some(start)))?);
            }
            special::MAX_TIMESTAMP => {
                let found = log.max_timestamp()?;
                (found, found.map_or(0, |found| found.timestamp_ms))
            }
            time => (log.find_by_timestamp(time)?, time),
        };
        if start < local_start && tiered(local_start).is_none_or(|it| it.may_reach(oldest_ms)) {
            return Ok(None);
        }
        admit(replica, query, found).map(Some)
    }
}

fn check_leader(replica: &Replica, query: &OffsetQuery) -> Result<(), ReadError> {
    let is_leader_only = !query.from_any_replica;
    Ok(replica.state.check_current_leader_epoch(query.current_leader_epoch, is_leader_only)?)
}

/// A lookup by timestamp that is waiting for the remote tier.
struct RemoteLookup {
    manager: Weak<ReplicaManager>,
    partition: Arc<Partition>,
    query: OffsetQuery,
    key: ReadKey,
    reply: Box<dyn FnOnce(OffsetResult) + Send>,
}

impl DelayedRead for RemoteLookup {
    fn is_satisfied(&self, _trigger: Trigger<'_, FetchKey>) -> bool {
        let is_done = |manager: &ReplicaManager| manager.remote.as_ref()?.is_read_done(&self.key);
        self.manager.upgrade().is_none_or(|manager| is_done(&manager) == Some(true))
            || self.partition.is_removed()
            || check_leader(&self.partition.lock(), &self.query).is_err()
    }

    fn complete(self: Box<Self>, _forced: Option<FetchCompletion>) {
        let found = self
            .manager
            .upgrade()
            .and_then(|manager| manager.remote.as_ref()?.take_read(&self.key, 0));
        let replica = self.partition.lock();
        let result = check_leader(&replica, &self.query).and_then(|()| match found {
            _ if self.partition.is_removed() => {
                Err(ReadError::Refused(ErrorCode::NotLeaderOrFollower))
            }
            Some(Found::Timestamp(found)) => admit(&replica, &self.query, found),
            Some(Found::Failed(error)) => Err(ReadError::Refused(error)),
            _ => Err(ReadError::Refused(ErrorCode::RequestTimedOut)),
        });
        drop(replica);
        (self.reply)(result.unwrap_or_else(|error| OffsetResult::refused(error.code())));
    }
}

/// Returns the record's offset only if it is visible to the reader (H02).
fn admit(
    replica: &Replica,
    query: &OffsetQuery,
    found: Option<storage::TimestampAndOffset>,
) -> Result<OffsetResult, ReadError> {
    let facts = replica.facts();
    let offset = found.as_ref().map(|found| found.offset);
    let admitted = replica.state.admit_found_offset(offset, query.isolation, &facts)?;
    Ok(match (admitted, found) {
        (Some(offset), Some(found)) => OffsetResult {
            error: ErrorCode::None,
            timestamp: found.timestamp_ms,
            offset,
            // Use the batch's epoch: the record may be below the log start, where the epoch cache
            // is trimmed.
            leader_epoch: found.leader_epoch,
        },
        _ => OffsetResult::NOTHING,
    })
}
