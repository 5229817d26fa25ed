//! Applies a fetch response by executing, for each partition, the step that
//! [`replication::truncation::on_fetch_response`] chooses.
//!
//! `UNKNOWN_LEADER_EPOCH`, `NOT_LEADER_OR_FOLLOWER`, `UNKNOWN_TOPIC_OR_PARTITION` and
//! `UNKNOWN_TOPIC_ID` usually mean that the leader has not applied the latest metadata yet (T09).
//! For these errors the backoff starts short and doubles. Kafka waits the full
//! `replica.fetch.backoff.ms`, which delays acks=all on a new topic by that long.
//!
//! `FETCH_SESSION_ID_NOT_FOUND` and `INVALID_FETCH_SESSION_EPOCH` start a new session immediately
//! (S01). Other top-level errors, and consecutive resets, back off first.

use std::time::Duration;

use crate::access::{ByRef, LeaderData, PartitionFailure, ReplicaAccess, ReplicaError};
use crate::core::{FetcherCore, FetcherResponse, InFlight};
use crate::partition::{FetchState, Phase};
use protocol::messages::FetchResponse;
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, LeaderEpoch, Offset, SessionId};
use replication::EpochEndOffset;
use replication::bugs::{self, HistoricalBug};
use replication::fetch_session::{PartitionKey, ResponseVerdict};
use replication::internal::{CopySource, LocalLogStart};
use replication::removal;
use replication::time::Instant;
use replication::trace::{Event, Why};
use replication::truncation::{self, FetchOutcome, FetchPoint, FetchResponseStep, Truncation};

/// Discards a log that ends at the leader's log start offset with uncommitted records of an earlier
/// epoch (T11). The leader has deleted the epochs that would show whether they diverge, and a crash
/// could undo the log start offset that hides them.
fn discard_unverified(
    access: &dyn ReplicaAccess,
    state: &FetchState,
    leader_start: Offset,
) -> Result<(), ReplicaError> {
    let FetchState { partition, leader_epoch, fetch_offset, last_fetched_epoch, .. } = state;
    if *fetch_offset == leader_start
        && last_fetched_epoch < leader_epoch
        && !access.rules().has(HistoricalBug::DeletedRecordsUnverified)
        && access.log(partition)?.high_watermark < leader_start
    {
        access.truncate_fully_and_start_at(partition, *leader_epoch, leader_start)?;
    }
    Ok(())
}

impl FetcherCore {
    /// Handles the response to the request returned by [`FetcherCore::poll`].
    ///
    /// A response for a different API is treated as a failed request.
    pub fn on_response<A: ReplicaAccess + ?Sized>(
        &mut self,
        access: &A,
        response: FetcherResponse,
        now: Instant,
    ) {
        let access = &ByRef(access);
        match (self.in_flight.take(), response) {
            (Some(InFlight::Fetch), FetcherResponse::Fetch(response)) => {
                self.on_fetch_response(access, response, now);
            }
            (Some(InFlight::ListOffsets(queries)), FetcherResponse::ListOffsets(response)) => {
                self.on_list_offsets_response(access, queries, response, now);
            }
            (in_flight, _) => {
                self.in_flight = in_flight;
                self.on_request_failed(access, now);
            }
        }
    }

    fn on_fetch_response(
        &mut self,
        access: &dyn ReplicaAccess,
        response: FetchResponse,
        now: Instant,
    ) {
        let count = response.responses.iter().map(|topic| topic.partitions.len()).sum();
        let mut partitions = Vec::with_capacity(count);
        for topic in response.responses {
            for data in topic.partitions {
                partitions.push((PartitionKey::by_id(topic.topic_id, data.partition_index), data));
            }
        }
        let verdict = self.session.on_response(
            response.error_code,
            SessionId(response.session_id),
            response.throttle_time_ms > 0,
            partitions.iter().map(|(key, _)| key),
        );
        if verdict == ResponseVerdict::Reset {
            self.on_session_reset(access, ErrorCode::from_code(response.error_code), now);
            return;
        }
        self.consecutive_resets = 0;
        for (key, data) in partitions {
            self.on_partition_data(access, &key, data, now);
        }
    }

    fn on_session_reset(&mut self, access: &dyn ReplicaAccess, error: ErrorCode, now: Instant) {
        tracing::info!(leader = %self.leader(), %error, "resetting the fetch session");
        self.consecutive_resets = self.consecutive_resets.saturating_add(1);
        let retry_immediately = matches!(
            error,
            ErrorCode::None
                | ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
        );
        if !retry_immediately || self.consecutive_resets > 1 {
            self.back_off(access, now);
        }
    }

    fn on_partition_data(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        data: PartitionData,
        now: Instant,
    ) {
        let (Some(state), Some(sent)) = (self.partitions.get(key), self.session.sent(key)) else {
            return;
        };
        assert!(state.is_ready_for_fetch(), "the fetch session contains {state:?}");
        let requested = FetchPoint {
            fetch_offset: sent.fetch_offset,
            leader_epoch: sent.current_leader_epoch,
            last_fetched_epoch: sent.last_fetched_epoch,
        };
        let current = Some(FetchPoint {
            fetch_offset: state.fetch_offset,
            leader_epoch: state.leader_epoch,
            last_fetched_epoch: state.last_fetched_epoch,
        });
        let diverging = EpochEndOffset {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end_offset: Offset(data.diverging_epoch.end_offset),
        };
        let outcome = FetchOutcome {
            error: ErrorCode::from_code(data.error_code),
            diverging: (diverging.epoch > LeaderEpoch::NONE).then_some(diverging),
        };
        let decide = |diverging| access.decide_truncation(&state.partition, diverging);
        match truncation::on_fetch_response(requested, current, &outcome, decide) {
            Ok(FetchResponseStep::Drop) => access.trace(Event::FetchAnswerDropped {
                partition: state.partition.topic_partition.clone(),
                request_offset: requested.fetch_offset,
                fetch_offset: state.fetch_offset,
                why: Why::StaleFetchAnswer,
            }),
            Ok(FetchResponseStep::Truncate(truncation)) => {
                if bugs::is_active(HistoricalBug::WatermarkFromDivergingResponse)
                    && self.adopt_watermark_before_truncating(access, key, &data, now)
                {
                    return; // Bug (KAFKA-14704): that high watermark describes a different log.
                }
                let source = CopySource::of(requested.leader_epoch, &data);
                self.on_diverging(access, key, (diverging, truncation), &source, now);
            }
            Ok(FetchResponseStep::Append) => match removal::reported(&data) {
                Some(removal) if self.copied_at.get(key) != Some(&removal) => {
                    let source = CopySource::of(requested.leader_epoch, &data);
                    self.copy_from(access, key, &source, now);
                }
                _ => self.on_data(access, key, data, now),
            },
            Ok(FetchResponseStep::ResolveOutOfRange) => {
                self.queue_offset_query(key, Phase::AskingLatest)
            }
            Ok(FetchResponseStep::StopUntilMetadata) => self.on_fenced(access, key),
            Ok(FetchResponseStep::BackOff) => match LocalLogStart::read(&data) {
                Some(local) if outcome.error == ErrorCode::OffsetMovedToTieredStorage => {
                    let source = CopySource::of(requested.leader_epoch, &data);
                    let started = access.start_from_tier(&state.partition, &source, local);
                    self.resume_after(access, key, started, now);
                }
                _ => self.on_retriable(access, key, outcome.error, now),
            },
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }

    fn on_retriable(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        error: ErrorCode,
        now: Instant,
    ) {
        match error {
            ErrorCode::UnknownLeaderEpoch
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId => {
                tracing::debug!(?key, %error, "leader metadata may be stale; retrying the fetch");
                self.delay_exponentially(access, key, error, now);
            }
            _ => {
                tracing::debug!(?key, %error, "fetch failed for the partition; backing off");
                self.delay(access, key, error, now);
            }
        }
    }

    pub(crate) fn on_fenced(&mut self, access: &dyn ReplicaAccess, key: &PartitionKey) {
        if let Some(state) = self.partitions.get(key) {
            let failure = PartitionFailure::Fenced(state.leader_epoch);
            self.fail(access, key, failure);
        }
    }

    fn on_data(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        data: PartitionData,
        now: Instant,
    ) {
        let Some(state) = self.partitions.get_mut(key) else {
            return;
        };
        let records = data.records.unwrap_or_default();
        let has_records = !records.is_empty();
        let from_leader = LeaderData {
            leader_epoch: state.leader_epoch,
            fetch_offset: state.fetch_offset,
            records,
            high_watermark: Offset(data.high_watermark),
            log_start_offset: Offset(data.log_start_offset),
        };
        let appended = discard_unverified(access, state, from_leader.log_start_offset)
            .and_then(|()| access.append_from_leader(&state.partition, from_leader));
        match appended {
            Ok(log) => {
                state.early_tries = 0;
                let has_new_start = log.log_start_offset != state.log_start_offset;
                state.lag =
                    Some(data.high_watermark.saturating_sub(log.log_end_offset.get()).max(0));
                if has_records {
                    self.session.move_to_end(key);
                }
                let lags = state.lag.is_some_and(|lag| lag > 0);
                let throttle = if lags { access.hold(&state.partition) } else { Duration::ZERO };
                if has_records || has_new_start {
                    self.await_flush(access, key, now);
                }
                self.resume_at(key, &log);
                if !throttle.is_zero() {
                    self.delay_for(access, key, (ErrorCode::None, throttle), now);
                }
            }
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }

    /// Turns to a new copy of the log, because the leader may have removed a tombstone or marker that
    /// belongs to the records fetched so far (T13).
    fn copy_from(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        source: &CopySource,
        now: Instant,
    ) {
        let Some(FetchState { partition, .. }) = self.partitions.get(key) else {
            return;
        };
        match access.copy_from(partition, source).and_then(|()| access.log(partition)) {
            Ok(log) => {
                self.copied_at.insert(key.clone(), source.compaction.removal_offset);
                self.resume_at(key, &log);
            }
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }

    /// Reproduces KAFKA-14704 by adopting the high watermark and deferring truncation to the next
    /// response. Returns whether the high watermark advanced.
    fn adopt_watermark_before_truncating(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        data: &PartitionData,
        now: Instant,
    ) -> bool {
        let Some(state) = self.partitions.get(key) else {
            return false;
        };
        let Ok(before) = access.log(&state.partition) else {
            return false;
        };
        let offsets_only = LeaderData {
            leader_epoch: state.leader_epoch,
            fetch_offset: state.fetch_offset,
            records: Default::default(),
            high_watermark: Offset(data.high_watermark),
            log_start_offset: before.log_start_offset,
        };
        let after = access.append_from_leader(&state.partition, offsets_only);
        let moved = after.is_ok_and(|after| after.high_watermark > before.high_watermark);
        if moved {
            self.delay(access, key, ErrorCode::None, now);
        }
        moved
    }

    /// Truncates a diverging log. The response's high watermark and log start offset are ignored,
    /// because they describe records that this replica does not have yet (T08).
    fn on_diverging(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        (diverging, truncation): (EpochEndOffset, Truncation),
        source: &CopySource,
        now: Instant,
    ) {
        self.copied_at.remove(key);
        let Some(state) = self.partitions.get(key) else {
            return;
        };
        let partition = &state.partition;
        tracing::debug!(
            partition = %partition.topic_partition, from = %state.fetch_offset, to = %truncation.to,
            leader_epoch = %diverging.epoch, leader_end = %diverging.end_offset,
            below_high_watermark = truncation.below_high_watermark,
            "truncating the log because it diverges from the leader's"
        );
        let why = if bugs::is_active(HistoricalBug::OneStepEpochLookup) {
            // Bug (KIP-279): the leader's end offset is used without finding a common epoch.
            Why::LogsDiverge
        } else if truncation.complete {
            Why::CommonEpochEnd
        } else {
            Why::FloorOfUnknownEpoch
        };
        let truncated = access.truncate_or_copy(partition, truncation.to, why, source);
        self.resume_after(access, key, truncated, now);
    }

    /// Resumes fetching after a change to the log, once the replica has stopped waiting for the tier.
    fn resume_after(
        &mut self,
        access: &dyn ReplicaAccess,
        key: &PartitionKey,
        changed: Result<(), ReplicaError>,
        now: Instant,
    ) {
        let Some(state) = self.partitions.get(key) else {
            return;
        };
        match changed.and_then(|()| access.log(&state.partition)) {
            Ok(log) => {
                self.await_flush(access, key, now);
                self.resume_at(key, &log);
            }
            Err(error) => self.on_replica_error(access, key, error, now),
        }
    }
}
