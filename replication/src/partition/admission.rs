//! Read-only request validation for a partition: leader epoch checks (E01), isolation (F03), offset
//! availability after a failover (H02), acks=all (H07), preferred read replicas (K01) and
//! DeleteRecords (I02).

use protocol::{LeaderEpoch, NodeId, Offset};

use super::{LeaderState, LogFacts, PartitionState, Role};
use crate::bugs::{self, HistoricalBug};
use crate::delayed_produce::ack_status;
use crate::epoch_cache::{
    EpochEndOffset, FetchPosition, LeaderEpochCache, validate_fetch_position,
};
use crate::error::PartitionError;
use crate::high_watermark::last_stable_offset;
use crate::log_offset::LogOffsetMetadata;
use crate::preferred_replica::{ReplicaView, select_preferred_replica};
use crate::time::Instant;

/// The sender of a fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchReader {
    /// A follower: only the leader serves it.
    Replica(NodeId),
    /// A consumer whose request may be served by any replica: Fetch v11 and above (KIP-392).
    Consumer,
    /// A consumer of Fetch v10 and below: only the leader serves it.
    OldConsumer,
}

/// The upper bound of a read (F03).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchIsolation {
    /// The log end offset, for replicas.
    LogEnd,
    /// The high watermark, for `read_uncommitted`.
    HighWatermark,
    /// The last stable offset, for `read_committed`.
    TransactionCommitted,
}

/// The status of an acks=all write (H07).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckStatus {
    /// Not committed yet. The request waits until its timeout.
    Waiting,
    /// Committed, with enough replicas.
    Acknowledged,
    /// Failed with a final error.
    Failed(PartitionError),
}

impl PartitionState {
    /// Validates a request's leader epoch (E01). An older epoch is `FENCED_LEADER_EPOCH`, a newer
    /// one is `UNKNOWN_LEADER_EPOCH`, and -1 always passes. This precedes the leadership check.
    pub fn check_leader_epoch(&self, requested: LeaderEpoch) -> Result<(), PartitionError> {
        let current = self.leader_epoch;
        if bugs::is_active(HistoricalBug::NoEpochFencing) {
            return Ok(()); // Bug (KIP-320): the peer may be in a different leader epoch.
        }
        match requested {
            LeaderEpoch::NONE => Ok(()),
            older if older < current => {
                Err(PartitionError::FencedLeaderEpoch { requested: older, current })
            }
            newer if newer > current => {
                Err(PartitionError::UnknownLeaderEpoch { requested: newer, current })
            }
            _ => Ok(()),
        }
    }

    /// Validates the leader epoch and, if `leader_only`, leadership (E01). ListOffsets,
    /// OffsetForLeaderEpoch, Produce and DeleteRecords are leader-only; debugging requests are not.
    pub fn check_current_leader_epoch(
        &self,
        requested: LeaderEpoch,
        leader_only: bool,
    ) -> Result<(), PartitionError> {
        if self.is_offline() {
            return Err(PartitionError::StorageOffline);
        }
        self.check_leader_epoch(requested)?;
        if leader_only { self.require_leader().map(|_| ()) } else { Ok(()) }
    }

    /// Validates the epoch, role and sender of a Fetch (E01). An unknown replica with the current
    /// epoch gets `UNKNOWN_LEADER_EPOCH` so that it retries, because local metadata may not reflect
    /// a reassignment yet (C07).
    pub fn check_fetch(
        &self,
        reader: FetchReader,
        requested: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        self.check_current_leader_epoch(requested, reader != FetchReader::Consumer)?;
        match reader {
            FetchReader::Replica(replica) if self.follower(replica).is_none() => {
                if requested == LeaderEpoch::NONE {
                    Err(PartitionError::NotLeaderOrFollower)
                } else {
                    Err(PartitionError::UnknownReplica { replica })
                }
            }
            _ => Ok(()),
        }
    }

    /// Serves OffsetForLeaderEpoch (E02) after checking the epoch and leadership (E01). An unknown
    /// `requested` epoch returns an undefined end offset, not an error.
    pub fn end_offset_for_leader_epoch(
        &self,
        current_leader_epoch: LeaderEpoch,
        requested: LeaderEpoch,
        epochs: &LeaderEpochCache,
        log: &LogFacts,
    ) -> Result<EpochEndOffset, PartitionError> {
        self.check_current_leader_epoch(current_leader_epoch, true)?;
        Ok(epochs.end_offset_for(requested, log.log_end.offset))
    }

    /// Checks the fetch offset for divergence (T05), if the reader sent its last fetched epoch, and
    /// then against the log's range. `Some` is the diverging epoch: return no records and do not
    /// count the fetch as progress (T08).
    pub fn check_fetch_offset(
        &self,
        epochs: &LeaderEpochCache,
        log: &LogFacts,
        last_fetched_epoch: Option<LeaderEpoch>,
        fetch_offset: Offset,
    ) -> Result<Option<EpochEndOffset>, PartitionError> {
        let log_end = log.log_end.offset;
        let out_of_range = PartitionError::OffsetOutOfRange {
            offset: fetch_offset,
            log_start: log.log_start,
            log_end,
        };
        if let Some(epoch) = last_fetched_epoch.filter(|epoch| *epoch != LeaderEpoch::NONE) {
            match validate_fetch_position(epochs, log.log_start, log_end, epoch, fetch_offset) {
                FetchPosition::Ok => {}
                FetchPosition::Diverging(end) => return Ok(Some(end)),
                FetchPosition::OutOfRange if fetch_offset < log.log_start => {
                    return Err(out_of_range);
                }
                FetchPosition::OutOfRange => {
                    return Err(PartitionError::UnknownEpochEnd { epoch });
                }
            }
        }
        // A follower has deleted records until it has fetched the leader's log start offset (I02).
        if fetch_offset < log.log_start.max(self.deleted_below()) || fetch_offset > log_end {
            return Err(out_of_range);
        }
        Ok(None)
    }

    /// The exclusive upper bound of a read at this isolation level (F03).
    pub fn last_fetchable_offset(
        &self,
        isolation: FetchIsolation,
        log: &LogFacts,
    ) -> LogOffsetMetadata {
        match isolation {
            FetchIsolation::LogEnd => log.log_end,
            FetchIsolation::HighWatermark => self.high_watermark,
            FetchIsolation::TransactionCommitted => self.last_stable_offset(log),
        }
    }

    /// The upper bound for `read_committed`: the lower of the high watermark and the first unstable
    /// offset, but at least the log start offset (X03).
    pub fn last_stable_offset(&self, log: &LogFacts) -> LogOffsetMetadata {
        last_stable_offset(log.first_unstable, self.high_watermark, log.log_start)
    }

    /// The latest offset for ListOffsets (F07). Clients, unlike replicas, get
    /// `OFFSET_NOT_AVAILABLE` until a new leader's high watermark reaches its epoch start offset
    /// (H02).
    pub fn latest_offset(
        &self,
        isolation: FetchIsolation,
        log: &LogFacts,
    ) -> Result<Offset, PartitionError> {
        if isolation != FetchIsolation::LogEnd {
            self.check_offset_available()?;
        }
        Ok(self.last_fetchable_offset(isolation, log).offset)
    }

    /// Filters the result of a timestamp lookup by the isolation level. If no visible offset was
    /// found, returns `None`, or `OFFSET_NOT_AVAILABLE` while a new leader's high watermark may be
    /// stale (H02).
    pub fn admit_found_offset(
        &self,
        found: Option<Offset>,
        isolation: FetchIsolation,
        log: &LogFacts,
    ) -> Result<Option<Offset>, PartitionError> {
        let limit = self.last_fetchable_offset(isolation, log).offset;
        if let Some(offset) = found.filter(|offset| *offset < limit) {
            return Ok(Some(offset));
        }
        if isolation != FetchIsolation::LogEnd {
            self.check_offset_available()?;
        }
        Ok(None)
    }

    fn check_offset_available(&self) -> Result<(), PartitionError> {
        let high_watermark = self.high_watermark.offset;
        if bugs::is_active(HistoricalBug::LatestOffsetGoesBack) {
            return Ok(()); // Bug (KIP-207): the previous leader may have returned more.
        }
        match self.leader_epoch_start() {
            Some(epoch_start) if high_watermark < epoch_start => {
                Err(PartitionError::OffsetNotAvailable { epoch_start, high_watermark })
            }
            _ => Ok(()),
        }
    }

    /// Validates a produce before the append (H06, H07). This node must be the leader, `acks` must
    /// be -1, 0 or 1, and acks=all needs the effective `min.insync.replicas`.
    pub fn check_produce(&self, acks: i16) -> Result<(), PartitionError> {
        if !matches!(acks, -1..=1) {
            return Err(PartitionError::InvalidRequiredAcks { acks });
        }
        let leader = self.require_leader()?;
        let (in_sync, min) = (leader.isr.effective().len(), self.effective_min_isr());
        if acks == -1 && in_sync < min {
            return Err(PartitionError::NotEnoughReplicas { in_sync, min });
        }
        Ok(())
    }

    /// The status of an acks=all write that was appended in `appended_epoch` and ends at
    /// `required`, exclusive (H07). See [`crate::delayed_produce`] for the outcomes.
    ///
    /// Losing leadership after the append fails the write even if this node is re-elected, because
    /// other records may occupy its offsets.
    pub fn check_enough_replicas(
        &self,
        appended_epoch: LeaderEpoch,
        required: Offset,
    ) -> AckStatus {
        let leader = match self.require_leader() {
            Ok(leader) if leader.leading_since <= appended_epoch => leader,
            Ok(_) => return AckStatus::Failed(PartitionError::NotLeaderOrFollower),
            Err(error) => return AckStatus::Failed(error),
        };
        if bugs::is_active(HistoricalBug::AckedByAppendAlone) {
            return AckStatus::Acknowledged; // Bug (H07): only the leader may have the records.
        }
        ack_status(
            required,
            self.high_watermark.offset,
            leader.isr.maximal_len(),
            self.effective_min_isr(),
        )
    }

    /// The replica to which a consumer in `client_rack` is redirected (K01), or `None` to read
    /// here. `racks` returns a broker's rack, or `None` if it has none or is unavailable on the
    /// client's listener.
    pub fn preferred_read_replica(
        &self,
        client_rack: &str,
        fetch_offset: Offset,
        log: &LogFacts,
        racks: &dyn Fn(NodeId) -> Option<String>,
        now: Instant,
    ) -> Option<NodeId> {
        let leader = self.leader_state()?;
        let view = |id: NodeId, log_start, log_end, since_caught_up| {
            racks(id).map(|rack| ReplicaView { id, rack, log_start, log_end, since_caught_up })
        };
        let own = view(self.node, log.log_start, log.log_end.offset, std::time::Duration::ZERO);
        let followers = leader.followers.iter().filter_map(|(id, state)| {
            if !leader.isr.effective().contains(id) {
                return None;
            }
            let since =
                state.last_caught_up_time.map_or(std::time::Duration::MAX, |at| now.since(at));
            view(*id, state.log_start_offset, state.log_end.offset, since)
        });
        let views: Vec<ReplicaView> = own.into_iter().chain(followers).collect();
        select_preferred_replica(&views, self.node, client_rack, fetch_offset)
    }

    /// The new log start offset for a DeleteRecords request (I02). -1 means the high watermark;
    /// other negative offsets and offsets above the high watermark are out of range. A target below
    /// the current log start offset has no effect.
    pub fn delete_records_target(
        &self,
        requested: Offset,
        log: &LogFacts,
    ) -> Result<Offset, PartitionError> {
        self.require_leader()?;
        let high_watermark = self.high_watermark.offset;
        if requested == Offset::NONE {
            return Ok(high_watermark);
        }
        if requested < Offset::ZERO || requested > high_watermark {
            return Err(PartitionError::OffsetOutOfRange {
                offset: requested,
                log_start: log.log_start,
                log_end: high_watermark,
            });
        }
        Ok(requested)
    }

    pub(super) fn require_leader(&self) -> Result<&LeaderState, PartitionError> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Follower => Err(PartitionError::NotLeaderOrFollower),
            Role::Offline => Err(PartitionError::StorageOffline),
        }
    }
}
