//! Validates a request against the stored state, and decides its record and response.

use std::cmp::Ordering;

use protocol::{ErrorCode, LeaderEpoch, Offset};
use replication::EpochEntry;

use super::batches::{complete_count, merge};
use super::record::{Change, Snapshot, Update};
use super::{
    Entry, SharePartitionKey, ShareStateShard, StateError, StateRecord, StateRequest,
    StateResponse, StateSummary, StateWrite, StoredState,
};

impl ShareStateShard {
    /// Decides a request, without changing the state. `partition_exists` is whether the cluster
    /// metadata has the key's topic partition. Returns the record to append, if any.
    ///
    /// # Errors
    /// As in Kafka, and in this order: an invalid field, missing state, a fenced leader epoch, a
    /// fenced state epoch, an unknown partition.
    pub fn handle_request(
        &self,
        key: &SharePartitionKey,
        request: &StateRequest,
        partition_exists: bool,
        now_ms: i64,
    ) -> Result<(Option<StateRecord>, StateResponse), StateError> {
        let entry = self.entries.get(key);
        validate(key, request, entry.map(|entry| &entry.state.summary))?;
        if !partition_exists {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        let (change, response) = match (request, entry) {
            (StateRequest::Initialize { state_epoch, start_offset }, _) => {
                (initialize(entry, *state_epoch, *start_offset, now_ms), StateResponse::Done)
            }
            (StateRequest::Read { leader_epoch, log_epochs }, Some(entry)) => {
                self.read(entry, *leader_epoch, log_epochs, now_ms)
            }
            (StateRequest::Write(write), Some(entry)) => {
                (Some(self.write(entry, write, now_ms)), StateResponse::Done)
            }
            (StateRequest::Delete { state_epoch }, Some(entry)) => {
                let is_late = state_epoch.is_some_and(|it| it < entry.state.summary.state_epoch);
                ((!is_late).then_some(Change::Tombstone), StateResponse::Done)
            }
            (StateRequest::ReadSummary, _) => {
                let mut summary = entry.map_or(StateSummary::UNINITIALIZED, |it| it.state.summary);
                // Kafka reports 0 for state that no leader has read.
                summary.leader_epoch = summary.leader_epoch.max(LeaderEpoch(0));
                (None, StateResponse::Summary(summary))
            }
            // Only a deletion passes validation without state.
            (_, None) => (None, StateResponse::Done),
        };
        Ok((change.map(|change| StateRecord { key: key.clone(), change }), response))
    }

    /// A read in a new leader epoch stores that epoch, which fences the writes of earlier leaders.
    fn read(
        &self,
        entry: &Entry,
        leader_epoch: LeaderEpoch,
        log_epochs: &[EpochEntry],
        now_ms: i64,
    ) -> (Option<Change>, StateResponse) {
        if let Some(snapshot) = truncated(entry, leader_epoch, log_epochs, now_ms) {
            let StateSummary { state_epoch, start_offset, .. } = snapshot.summary;
            let state =
                StoredState { state_epoch, start_offset, batches: snapshot.batches.clone() };
            return (Some(Change::Snapshot(snapshot)), StateResponse::State(state));
        }
        let Snapshot { snapshot_epoch, summary, ref batches, .. } = entry.state;
        let StateSummary { state_epoch, start_offset, delivery_complete_count, .. } = summary;
        let change = (leader_epoch > summary.leader_epoch).then(|| {
            let update = Update {
                snapshot_epoch,
                leader_epoch,
                start_offset,
                delivery_complete_count,
                batches: Vec::new(),
            };
            self.update_or_snapshot(entry, update, now_ms)
        });
        let state = StoredState { state_epoch, start_offset, batches: batches.clone() };
        (change, StateResponse::State(state))
    }

    /// Writes can arrive out of order, so the start offset and its count only move forward.
    fn write(&self, entry: &Entry, write: &StateWrite, now_ms: i64) -> Change {
        let stored = entry.state.summary;
        let start_offset = stored.start_offset.max(write.start_offset);
        let delivery_complete_count = match write.start_offset.cmp(&stored.start_offset) {
            Ordering::Less => stored.delivery_complete_count,
            Ordering::Equal => stored.delivery_complete_count.max(write.delivery_complete_count),
            Ordering::Greater => write.delivery_complete_count,
        };
        let update = Update {
            snapshot_epoch: entry.state.snapshot_epoch,
            leader_epoch: stored.leader_epoch,
            start_offset,
            delivery_complete_count,
            batches: merge(&write.batches, start_offset),
        };
        self.update_or_snapshot(entry, update, now_ms)
    }

    fn update_or_snapshot(&self, entry: &Entry, update: Update, now_ms: i64) -> Change {
        if entry.updates < self.updates_per_snapshot {
            return Change::Update(update);
        }
        let mut snapshot = Snapshot { created_ms: now_ms, ..entry.next_snapshot(now_ms) };
        snapshot.apply(&update);
        Change::Snapshot(snapshot)
    }
}

/// The state without the offsets that the new leader's log has lost, if it has any (W05). Earlier
/// leaders stored only committed offsets, which a clean election keeps below the next epoch's start.
fn truncated(
    entry: &Entry,
    leader_epoch: LeaderEpoch,
    log_epochs: &[EpochEntry],
    now_ms: i64,
) -> Option<Snapshot> {
    let Snapshot { summary, ref batches, .. } = entry.state;
    if summary.leader_epoch == LeaderEpoch::NONE || leader_epoch <= summary.leader_epoch {
        return None;
    }
    let next_epoch = log_epochs.iter().find(|it| it.epoch > summary.leader_epoch)?;
    let end = next_epoch.start_offset.max(Offset::ZERO);
    if summary.start_offset <= end && batches.last().is_none_or(|last| last.last_offset < end) {
        return None;
    }
    let mut snapshot = Snapshot { created_ms: now_ms, ..entry.next_snapshot(now_ms) };
    snapshot.batches.retain_mut(|batch| {
        batch.last_offset = batch.last_offset.min(end - 1);
        batch.first_offset < end
    });
    snapshot.summary = StateSummary {
        leader_epoch,
        start_offset: summary.start_offset.min(end),
        delivery_complete_count: complete_count(&snapshot.batches),
        ..summary
    };
    Some(snapshot)
}

/// Unlike in Kafka, a repeated state epoch changes nothing: a retry that arrives late would undo
/// acknowledgements. The new state has no leader epoch until a leader reads it.
fn initialize(
    entry: Option<&Entry>,
    state_epoch: i32,
    start_offset: Offset,
    now_ms: i64,
) -> Option<Change> {
    let stored = entry.map(|entry| &entry.state);
    if stored.is_some_and(|stored| stored.summary.state_epoch == state_epoch) {
        return None;
    }
    let summary = StateSummary {
        state_epoch,
        leader_epoch: LeaderEpoch::NONE,
        start_offset,
        delivery_complete_count: if start_offset == Offset::NONE { -1 } else { 0 },
    };
    Some(Change::Snapshot(Snapshot {
        snapshot_epoch: stored.map_or(0, |stored| stored.snapshot_epoch.wrapping_add(1)),
        summary,
        created_ms: now_ms,
        written_ms: now_ms,
        batches: Vec::new(),
    }))
}

fn validate(
    key: &SharePartitionKey,
    request: &StateRequest,
    stored: Option<&StateSummary>,
) -> Result<(), StateError> {
    let (leader_epoch, state_epoch) = match request {
        StateRequest::Initialize { state_epoch, .. } => (None, Some(*state_epoch)),
        StateRequest::Read { leader_epoch, .. } => (Some(leader_epoch.get()), None),
        StateRequest::Write(write) => (Some(write.leader_epoch.get()), Some(write.state_epoch)),
        StateRequest::Delete { .. } | StateRequest::ReadSummary => (None, None),
    };
    let invalid = |message| Err(StateError { code: ErrorCode::InvalidRequest, message });
    let fields = [
        ("partition", Some(key.partition)),
        ("leader epoch", leader_epoch),
        ("state epoch", state_epoch),
    ];
    for (name, value) in fields {
        if let Some(value @ ..0) = value {
            return invalid(format!("The {name} must not be negative, but is {value}."));
        }
    }
    let Some(stored) = stored else {
        return match leader_epoch {
            Some(_) => invalid("The share partition is not initialized.".to_owned()),
            None => Ok(()),
        };
    };
    let fences = [
        (ErrorCode::FencedLeaderEpoch, "Leader", leader_epoch, stored.leader_epoch.get()),
        (ErrorCode::FencedStateEpoch, "State", state_epoch, stored.state_epoch),
    ];
    for (code, name, requested, current) in fences {
        if let Some(requested) = requested.filter(|requested| *requested < current) {
            let message = format!("{name} epoch {requested} is older than the stored {current}.");
            return Err(StateError { code, message });
        }
    }
    Ok(())
}
