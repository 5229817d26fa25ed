//! Offsets by time and by epoch: ListOffsets (F07, H02) and OffsetForLeaderEpoch (E01, E02).

use protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use replication::partition::FetchIsolation;

use super::ReplicaManager;
use super::read_error::ReadError;
use crate::core::partition::Replica;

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

    /// Resolves one ListOffsets query.
    pub fn list_offset(&self, query: &OffsetQuery) -> OffsetResult {
        let partition = match self.partition(&query.partition, Uuid::ZERO) {
            Ok(partition) => partition,
            Err(missing) => return OffsetResult::refused(missing.code()),
        };
        let found = find_offset(&partition.lock(), query);
        found.unwrap_or_else(|error| {
            let result = OffsetResult::refused(error.code());
            if let Some(failure) = error.into_storage_failure() {
                self.on_storage_failure(&partition, &failure);
            }
            result
        })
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

fn find_offset(replica: &Replica, query: &OffsetQuery) -> Result<OffsetResult, ReadError> {
    replica
        .state
        .check_current_leader_epoch(query.current_leader_epoch, !query.from_any_replica)?;
    let facts = replica.facts();
    match query.timestamp {
        special::EARLIEST | special::EARLIEST_LOCAL => {
            let offset = facts.log_start;
            Ok(OffsetResult {
                offset,
                leader_epoch: epoch_at(replica, offset),
                ..OffsetResult::NOTHING
            })
        }
        special::LATEST => Ok(OffsetResult {
            offset: replica.state.latest_offset(query.isolation, &facts)?,
            leader_epoch: replica.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            ..OffsetResult::NOTHING
        }),
        special::LATEST_TIERED | special::EARLIEST_PENDING_UPLOAD => Ok(OffsetResult::NOTHING),
        special::MAX_TIMESTAMP => admit(replica, query, replica.log.max_timestamp()?),
        time => admit(replica, query, replica.log.find_by_timestamp(time)?),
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

/// The epoch of the record at `offset`, according to the leader epoch cache.
fn epoch_at(replica: &Replica, offset: Offset) -> LeaderEpoch {
    let entries = replica.log.epochs().entries();
    let at = entries.partition_point(|entry| entry.start_offset <= offset);
    at.checked_sub(1).map_or(LeaderEpoch::NONE, |at| entries[at].epoch)
}
