//! A share partition's calls to the share coordinator: loading its state, choosing its first start
//! offset, and writing its changes.

use std::sync::Arc;

use coordinator::share_state::{StateBatch, StateError, StateWrite, StoredState};
use protocol::{ErrorCode, Offset};
use replication::EpochEntry;
use replication::bugs::HistoricalBug;
use replication::partition::FetchIsolation;
use replication::share_partition::{
    RecordState, ShareError, ShareLimits, SharePartition, StoredRange,
};

use super::handle::Write;
use super::{ShareManager, SharePartitionHandle};
use crate::core::replica_manager::{OffsetQuery, OffsetResult, special};
use crate::core::share_settings::OffsetReset;

/// Each state with its id in the share coordinator's APIs.
const DELIVERY_STATES: [(RecordState, i8); 3] =
    [(RecordState::Available, 0), (RecordState::Acknowledged, 2), (RecordState::Archived, 4)];

/// The most epoch cache entries in a read. Omitting older ones can only hide a truncation.
const MAX_LOG_EPOCHS: usize = 128;

type Handle = Arc<SharePartitionHandle>;

impl ShareManager {
    /// Adapts `then` to a persister's reply, which must not keep the manager alive.
    fn reply_to<T>(
        self: &Arc<Self>,
        handle: &Handle,
        then: impl FnOnce(&Arc<Self>, &Handle, T) + Send + 'static,
    ) -> impl FnOnce(T) + Send + 'static {
        let (manager, handle) = (Arc::downgrade(self), handle.clone());
        move |result| {
            if let Some(manager) = manager.upgrade() {
                then(&manager, &handle, result);
            }
        }
    }

    /// Reads the state. That fences the writes of earlier leaders (W02), and discards what they
    /// stored about records that the log has lost (W05).
    pub(super) fn read_state(self: &Arc<Self>, handle: &Handle) {
        match self.log_epochs(handle) {
            Ok(log_epochs) => {
                let reply = self.reply_to(handle, Self::on_read);
                self.persister.read(handle.key().clone(), handle.leader_epoch(), log_epochs, reply);
            }
            Err(code) => self.activate(handle, Err(code.into())),
        }
    }

    fn log_epochs(&self, handle: &Handle) -> Result<Vec<EpochEntry>, ErrorCode> {
        let found = self.replicas.partition(&handle.id().topic_partition, handle.id().topic_id);
        let partition = found.map_err(|error| error.code())?;
        let replica = partition.lock();
        if replica.state.leader_epoch() != handle.leader_epoch() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if self.replicas.logs().rules().has(HistoricalBug::ShareStateSurvivesTruncation) {
            return Ok(Vec::new());
        }
        let entries = replica.log.epochs().entries();
        Ok(entries[entries.len().saturating_sub(MAX_LOG_EPOCHS)..].to_vec())
    }

    fn on_read(self: &Arc<Self>, handle: &Handle, result: Result<StoredState, StateError>) {
        let stored = self.update(handle, |entry, now| {
            match result {
                _ if entry.is_dropped() => {}
                Ok(stored) if entry.state_epoch() == Some(stored.state_epoch) => entry.end_read(),
                Ok(stored) => {
                    entry.unload();
                    return Some(stored);
                }
                Err(error) if entry.state_epoch().is_some() && !is_final(&error) => {
                    entry.retry_read(now);
                }
                Err(error) => entry.drop_with(client_error(error)),
            }
            None
        });
        match stored {
            Some(stored) if stored.start_offset < Offset::ZERO => self.reset_offset(handle, stored),
            Some(stored) => self.activate(handle, Ok(stored)),
            None => {}
        }
    }

    fn activate(self: &Arc<Self>, handle: &Handle, loaded: Result<StoredState, ShareError>) {
        self.update(handle, |entry, _| match loaded {
            Ok(stored) => {
                let ranges: Vec<_> = stored.batches.iter().map(stored_range).collect();
                let limits = ShareLimits::default();
                let partition = SharePartition::new(stored.start_offset, &ranges, limits);
                entry.activate(stored.state_epoch, partition);
            }
            Err(error) => entry.drop_with(error),
        });
    }

    /// Stores the first start offset before any record is delivered (W03).
    fn store_start(
        self: &Arc<Self>,
        handle: &Handle,
        stored: StoredState,
        start: Result<Offset, ErrorCode>,
    ) {
        let stored = match start {
            Ok(start_offset) => StoredState { start_offset, ..stored },
            Err(code) => return self.activate(handle, Err(code.into())),
        };
        if self.replicas.logs().rules().has(HistoricalBug::ShareStartOffsetNotStored) {
            return self.activate(handle, Ok(stored));
        }
        let write = StateWrite {
            state_epoch: stored.state_epoch,
            leader_epoch: handle.leader_epoch(),
            start_offset: stored.start_offset,
            delivery_complete_count: 0,
            batches: Vec::new(),
        };
        let reply = self.reply_to(handle, |manager, handle, result: Result<(), StateError>| {
            manager.activate(handle, result.map(|()| stored).map_err(client_error));
        });
        self.persister.write(handle.key().clone(), write, reply);
    }

    /// Chooses the first start offset.
    fn reset_offset(self: &Arc<Self>, handle: &Handle, stored: StoredState) {
        let query = |timestamp| OffsetQuery {
            partition: handle.id().topic_partition.clone(),
            current_leader_epoch: handle.leader_epoch(),
            timestamp,
            isolation: FetchIsolation::HighWatermark,
            from_any_replica: false,
        };
        let metadata = self.replicas.metadata();
        let reset = self.settings.group(&metadata.image, &handle.key().group).offset_reset;
        let timestamp = match reset {
            OffsetReset::Earliest => special::EARLIEST,
            OffsetReset::Latest => special::LATEST,
            OffsetReset::ByDuration(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                self.host.clock.now().wall_clock_ms.saturating_sub(age_ms).max(0)
            }
        };
        // The end is listed first, so that a record that arrives in between is not skipped.
        let latest = self.replicas.list_offset(&query(special::LATEST));
        let reply = self.reply_to(handle, move |manager, handle, found: OffsetResult| {
            let is_absent = found.error.is_none() && found.offset == Offset::NONE;
            let found = if is_absent { latest } else { found };
            let start = match found.error {
                ErrorCode::None => Ok(found.offset),
                ErrorCode::FencedLeaderEpoch => Err(ErrorCode::NotLeaderOrFollower),
                error => Err(error),
            };
            manager.store_start(handle, stored, start);
        });
        self.replicas.list_any_offset(query(timestamp), None, Box::new(reply));
    }

    pub(super) fn write_state(self: &Arc<Self>, handle: &Handle, write: Write) {
        let Write { state_epoch, change, replies } = write;
        let write = StateWrite {
            state_epoch,
            leader_epoch: handle.leader_epoch(),
            start_offset: change.start_offset,
            delivery_complete_count: change.delivery_complete_count,
            batches: change.ranges.iter().map(state_batch).collect(),
        };
        let reply =
            self.reply_to(handle, move |manager, handle, result: Result<(), StateError>| {
                manager.update(handle, |entry, now| {
                    // The state may have been replaced while the write was in flight.
                    let is_current = entry.state_epoch() == Some(state_epoch);
                    let Some(partition) = entry.partition().filter(|_| is_current) else { return };
                    partition.end_write(result.is_ok());
                    match &result {
                        Ok(()) => {}
                        Err(error) if is_final(error) => {
                            entry.drop_with(client_error(error.clone()))
                        }
                        Err(_) => entry.back_off(now),
                    }
                });
                let result = result.map_err(client_error);
                replies.into_iter().for_each(|reply| reply(result.clone()));
            });
        self.persister.write(handle.key().clone(), write, reply);
    }
}

/// Whether the error means that the cached state is no longer the share partition's.
fn is_final(error: &StateError) -> bool {
    matches!(
        error.code,
        ErrorCode::FencedLeaderEpoch
            | ErrorCode::FencedStateEpoch
            | ErrorCode::GroupIdNotFound
            | ErrorCode::InvalidRequest
    )
}

/// What Kafka reports to a client for an error of the share coordinator.
fn client_error(error: StateError) -> ShareError {
    let code = match error.code {
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error.code,
        _ => ErrorCode::UnknownServerError,
    };
    ShareError::new(code, error.message)
}

fn stored_range(batch: &StateBatch) -> StoredRange {
    let known = DELIVERY_STATES.iter().find(|(_, id)| *id == batch.delivery_state);
    StoredRange {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        state: known.map_or(RecordState::Available, |(state, _)| *state),
        delivery_count: batch.delivery_count,
    }
}

fn state_batch(range: &StoredRange) -> StateBatch {
    let known = DELIVERY_STATES.iter().find(|(state, _)| *state == range.state);
    StateBatch {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        delivery_state: known.map_or(0, |(_, id)| *id),
        delivery_count: range.delivery_count,
    }
}
