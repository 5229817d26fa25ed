//! Recovery from `OFFSET_OUT_OF_RANGE` (T11). The follower requests the leader's log end offset and
//! then, if necessary, its log start offset.
//!
//! - If the local log ends after the leader's, an unclean election discarded records. Truncate to
//!   the leader's log end.
//! - If it ends before the leader's log start, truncate fully and restart there.
//! - Otherwise the leader's log has changed since the error. Resume from the local log end.

use crate::access::{ReplicaAccess, ReplicaError, ReplicaLog};
use crate::core::FetcherCore;
use crate::partition::Phase;
use crate::request::OffsetQuery;
use protocol::messages::ListOffsetsResponse;
use protocol::{ErrorCode, Offset};
use replication::time::Instant;
use replication::trace::Why;
use replication::truncation::OutOfRangeRecovery;
use std::collections::BTreeMap;

/// The next step after a ListOffsets result.
enum Step {
    /// Resume from the end of this log, with this lag behind the leader's log end.
    Resume(ReplicaLog, i64),
    /// Request the leader's log start offset; carries its log end offset.
    QueryEarliest(Offset),
}

impl FetcherCore {
    pub(crate) fn on_list_offsets_response(
        &mut self,
        access: &dyn ReplicaAccess,
        queries: Vec<OffsetQuery>,
        response: ListOffsetsResponse,
        now: Instant,
    ) {
        let mut results = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let result = (partition.error_code, Offset(partition.offset));
                results.insert((topic.name.as_str(), partition.partition_index), result);
            }
        }
        for query in queries {
            if !self.is_query_current(&query) {
                continue;
            }
            self.dequeue_offset_query(&query.key);
            match results.get(&(&*query.name.topic, query.name.partition)) {
                Some((error_code, offset)) => {
                    self.on_offset(access, &query, *error_code, *offset, now);
                }
                None => self.delay(access, &query.key, ErrorCode::None, now),
            }
        }
    }

    /// Whether the partition still has the epoch and phase it had when the query was sent (T10).
    fn is_query_current(&self, query: &OffsetQuery) -> bool {
        self.partitions.get(&query.key).is_some_and(|state| {
            state.leader_epoch == query.leader_epoch && state.phase == query.phase
        })
    }

    fn on_offset(
        &mut self,
        access: &dyn ReplicaAccess,
        query: &OffsetQuery,
        error_code: i16,
        offset: Offset,
        now: Instant,
    ) {
        let key = &query.key;
        match ErrorCode::from_code(error_code) {
            ErrorCode::None if offset >= Offset::ZERO => {}
            ErrorCode::FencedLeaderEpoch => return self.on_fenced(access, key),
            error => return self.delay(access, key, error, now),
        }
        let step = match query.phase {
            Phase::AskingEarliest { leader_end } => {
                self.on_leader_start(access, query, offset, leader_end)
            }
            _ => self.on_leader_end(access, query, offset),
        };
        match step {
            Ok(Step::Resume(log, lag)) => {
                if let Some(state) = self.partitions.get_mut(key) {
                    state.lag = Some(lag.max(0));
                }
                self.await_flush(access, key, now);
                self.resume_at(key, &log);
            }
            Ok(Step::QueryEarliest(leader_end)) => {
                self.queue_offset_query(key, Phase::AskingEarliest { leader_end });
            }
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }

    fn on_leader_end(
        &self,
        access: &dyn ReplicaAccess,
        query: &OffsetQuery,
        leader_end: Offset,
    ) -> Result<Step, ReplicaError> {
        let Some(state) = self.partitions.get(&query.key) else {
            return Err(ReplicaError::NotFollower);
        };
        let log = access.log(&state.partition)?;
        let OutOfRangeRecovery::TruncateTo(offset) =
            OutOfRangeRecovery::on_leader_latest(leader_end, log.log_end_offset)
        else {
            return Ok(Step::QueryEarliest(leader_end));
        };
        tracing::warn!(
            partition = %query.name, from = %log.log_end_offset, to = %offset,
            "truncating to the leader's log end offset"
        );
        let why = Why::BeyondLeaderLogEnd;
        access.truncate_with_reason(&state.partition, state.leader_epoch, offset, why)?;
        Ok(Step::Resume(access.log(&state.partition)?, 0))
    }

    fn on_leader_start(
        &self,
        access: &dyn ReplicaAccess,
        query: &OffsetQuery,
        leader_start: Offset,
        leader_end: Offset,
    ) -> Result<Step, ReplicaError> {
        let Some(state) = self.partitions.get(&query.key) else {
            return Err(ReplicaError::NotFollower);
        };
        let mut log = access.log(&state.partition)?;
        let step = OutOfRangeRecovery::on_leader_earliest(leader_start, log.log_end_offset);
        if let OutOfRangeRecovery::StartAt(offset) = step {
            tracing::debug!(
                partition = %query.name, end = %log.log_end_offset, start = %offset,
                "fully truncating the log because it ends before the leader's log start offset"
            );
            let partition = &state.partition;
            access.truncate_fully_and_start_at(partition, state.leader_epoch, offset)?;
            log = access.log(partition)?;
        }
        Ok(Step::Resume(log, leader_end.distance_from(log.log_end_offset)))
    }
}
