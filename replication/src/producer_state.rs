//! Per-partition state of idempotent and transactional producers: sequence validation, duplicate
//! detection and open transactions (X01, X02, X03, X05; KIP-98, KIP-360).
//!
//! A leader calls the read-only [`ProducerStateManager::check_append`], writes the log and then
//! calls [`ProducerStateManager::update`]. Followers and recovery only update, so every replica
//! derives the same state from the same log (X05).
//!
//! Invariants:
//! - The state is a function of the log below [`ProducerStateManager::map_end_offset`].
//! - `ongoing` contains exactly the open transactions of the entries.
//! - A completed transaction stays in `unreplicated` until the high watermark passes its marker, so
//!   an uncommitted marker never advances the last stable offset (X03).

mod entry;
pub mod sequence;
pub mod snapshot;
mod validation;

pub use entry::{BatchMetadata, ProducerStateEntry, REMEMBERED_BATCHES};
pub use snapshot::SnapshotError;
pub use validation::ProducerStateError;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::producer_state::*;

use crate::bugs::{self, HistoricalBug};
use protocol::types::{Offset, ProducerEpoch, ProducerId};
use sequence::NO_SEQUENCE;
use std::collections::BTreeMap;
use std::time::Duration;
use validation::{check_coordinator, check_epoch, check_sequence, check_transaction};

/// The source of an append, which determines how it is validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendOrigin {
    /// A Produce request: the epoch and sequence are checked, and duplicates are detected.
    Client,
    /// A group or transaction coordinator of this cluster: only the epoch is checked.
    Coordinator,
    /// Replication or recovery: no batch is rejected (X05).
    Replication,
}

/// The end-of-transaction marker inside a control batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndTransactionMarker {
    /// Epoch of the coordinator that wrote it.
    pub coordinator_epoch: i32,
    /// Whether the transaction was aborted rather than committed.
    pub is_abort: bool,
}

/// The contents of a batch that affect producer state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchKind {
    /// Records of a producer.
    Data {
        /// Sequence number of the first record.
        base_sequence: i32,
        /// Whether the batch belongs to a transaction.
        is_transactional: bool,
    },
    /// A control batch. `None` if compaction removed its marker, in which case it has no effect.
    Control(Option<EndTransactionMarker>),
}

/// The header fields of a batch that has a producer id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerBatch {
    /// The producer; must not be [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// Offset of the first record. Validation ignores it, because offsets are assigned afterwards.
    pub base_offset: Offset,
    /// Offset of the last record minus that of the first.
    pub last_offset_delta: i32,
    /// The largest timestamp, in milliseconds since 1970; for a marker the record's own.
    pub max_timestamp_ms: i64,
    /// Data or control.
    pub kind: BatchKind,
}

impl ProducerBatch {
    /// Offset of the batch's last record.
    pub fn last_offset(&self) -> Offset {
        self.base_offset + i64::from(self.last_offset_delta)
    }
}

/// The result of successful validation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendCheck {
    /// The batch is new and should be appended.
    Append,
    /// The batch duplicates one of the last five. Return the original result without appending
    /// (X01).
    Duplicate(BatchMetadata),
}

/// A transaction that a marker has just ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompletedTransaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// Offset of the transaction's first record.
    pub first_offset: Offset,
    /// Offset of the marker.
    pub last_offset: Offset,
    /// Whether it was aborted. Only aborted transactions enter the transaction index.
    pub is_aborted: bool,
    /// The last stable offset once this marker is replicated; the index entry carries it.
    pub last_stable_offset: Offset,
}

/// A producer as DescribeProducers shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActiveProducer {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// Last sequence number, -1 for none.
    pub last_sequence: i32,
    /// Timestamp of its last batch or marker, in milliseconds since 1970.
    pub last_timestamp_ms: i64,
    /// Epoch of the coordinator of its last marker, -1 for none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, -1 for none.
    pub current_transaction_start_offset: Offset,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct OngoingTransaction {
    producer_id: ProducerId,
}

/// The producers of one partition.
#[derive(Clone, Debug)]
pub struct ProducerStateManager {
    producers: BTreeMap<ProducerId, ProducerStateEntry>,
    /// Open transactions by their first offset.
    ongoing: BTreeMap<Offset, OngoingTransaction>,
    /// Completed transactions whose marker is not committed, as first offset to marker offset.
    unreplicated: BTreeMap<Offset, Offset>,
    map_end_offset: Offset,
    pub(crate) last_snapshot_offset: Offset,
    expiration: Duration,
}

impl ProducerStateManager {
    /// An empty state. `expiration` is `producer.id.expiration.ms`.
    pub fn new(expiration: Duration) -> Self {
        Self {
            producers: BTreeMap::new(),
            ongoing: BTreeMap::new(),
            unreplicated: BTreeMap::new(),
            map_end_offset: Offset::ZERO,
            last_snapshot_offset: Offset::ZERO,
            expiration,
        }
    }

    /// Validates a batch before it is appended.
    ///
    /// # Errors
    /// See [`ProducerStateError`]. [`AppendOrigin::Replication`] never fails.
    pub fn check_append(
        &self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
    ) -> Result<AppendCheck, ProducerStateError> {
        if origin == AppendOrigin::Replication {
            return Ok(AppendCheck::Append);
        }
        let Some(entry) = self.producers.get(&batch.producer_id) else {
            return Ok(AppendCheck::Append);
        };
        match batch.kind {
            BatchKind::Control(None) => Ok(AppendCheck::Append),
            BatchKind::Control(Some(marker)) => {
                check_epoch(entry, batch)?;
                check_coordinator(entry, batch, &marker)
            }
            BatchKind::Data { base_sequence, is_transactional } => {
                if origin == AppendOrigin::Client {
                    let last_sequence =
                        sequence::advance(base_sequence.max(0), batch.last_offset_delta);
                    if let Some(known) =
                        entry.find_duplicate(batch.producer_epoch, base_sequence, last_sequence)
                    {
                        return Ok(AppendCheck::Duplicate(*known));
                    }
                }
                check_epoch(entry, batch)?;
                if origin == AppendOrigin::Client {
                    check_sequence(entry, batch, base_sequence)?;
                }
                check_transaction(entry, batch, is_transactional)
            }
        }
    }

    /// Validates a transaction version 2 marker, which must bump the producer epoch. One that does
    /// not exceed the open transaction's epoch is a late marker of an earlier transaction
    /// (KIP-1228).
    ///
    /// # Errors
    /// Returns [`ProducerStateError::InvalidProducerEpoch`] for a late marker.
    pub fn check_epoch_bump_marker(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
    ) -> Result<(), ProducerStateError> {
        let Some(entry) = self.producers.get(&producer_id) else { return Ok(()) };
        let is_open = entry.current_transaction_first_offset.is_some();
        if is_open && producer_epoch <= entry.producer_epoch {
            let current_epoch = entry.producer_epoch;
            return Err(ProducerStateError::InvalidProducerEpoch {
                producer_id,
                producer_epoch,
                current_epoch,
            });
        }
        Ok(())
    }

    /// Applies an appended, recovered or replicated batch without validation, and advances
    /// [`Self::map_end_offset`] past it.
    ///
    /// Returns the transaction that the batch completed, if any. The caller adds an aborted one to
    /// the transaction index.
    pub fn update(&mut self, batch: &ProducerBatch) -> Option<CompletedTransaction> {
        self.map_end_offset = batch.last_offset().next();
        match batch.kind {
            BatchKind::Data { base_sequence, is_transactional } => {
                self.update_data(batch, base_sequence, is_transactional);
                None
            }
            BatchKind::Control(Some(marker)) => self.update_marker(batch, &marker),
            BatchKind::Control(None) => None,
        }
    }

    fn update_data(&mut self, batch: &ProducerBatch, base_sequence: i32, is_transactional: bool) {
        let id = batch.producer_id;
        let entry = self.producers.entry(id).or_insert_with(|| ProducerStateEntry::empty(id));
        entry.adopt_epoch(batch.producer_epoch);
        entry.last_timestamp_ms = batch.max_timestamp_ms;
        if base_sequence != NO_SEQUENCE {
            entry.remember(BatchMetadata {
                last_sequence: sequence::advance(base_sequence.max(0), batch.last_offset_delta),
                last_offset: batch.last_offset(),
                offset_delta: batch.last_offset_delta,
                timestamp_ms: batch.max_timestamp_ms,
            });
        }
        if is_transactional && entry.current_transaction_first_offset.is_none() {
            entry.current_transaction_first_offset = Some(batch.base_offset);
            self.ongoing.insert(batch.base_offset, OngoingTransaction { producer_id: id });
        }
    }

    fn update_marker(
        &mut self,
        batch: &ProducerBatch,
        marker: &EndTransactionMarker,
    ) -> Option<CompletedTransaction> {
        let id = batch.producer_id;
        let entry = self.producers.entry(id).or_insert_with(|| ProducerStateEntry::empty(id));
        entry.adopt_epoch(batch.producer_epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp_ms = batch.max_timestamp_ms;
        // An empty transaction does not affect the last stable offset and needs no index entry.
        let first_offset = entry.current_transaction_first_offset.take()?;
        self.ongoing.remove(&first_offset);
        if !bugs::is_active(HistoricalBug::StableBeforeMarkerIsCommitted) {
            self.unreplicated.insert(first_offset, batch.base_offset);
        }
        let last_stable_offset =
            self.ongoing.keys().next().copied().unwrap_or(batch.base_offset.next());
        Some(CompletedTransaction {
            producer_id: id,
            first_offset,
            last_offset: batch.base_offset,
            is_aborted: marker.is_abort,
            last_stable_offset,
        })
    }

    /// The first offset of the oldest transaction that is open or whose marker could still be lost.
    /// It can exceed the high watermark; see [`crate::high_watermark::last_stable_offset`].
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.ongoing.keys().next().copied();
        let unreplicated = self.unreplicated.keys().next().copied();
        match (open, unreplicated) {
            (Some(open), Some(unreplicated)) => Some(open.min(unreplicated)),
            (open, unreplicated) => open.or(unreplicated),
        }
    }

    /// Marks transactions as stable once their markers are below the high watermark (X03).
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= high_watermark);
    }

    /// Drops completed transactions below a new log start offset. Producers are kept until they
    /// expire, because their last sequence numbers remain valid.
    pub fn on_log_start(&mut self, log_start_offset: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= log_start_offset);
        self.map_end_offset = self.map_end_offset.max(log_start_offset);
        self.last_snapshot_offset = self.last_snapshot_offset.max(log_start_offset);
    }

    /// Returns whether the state is still valid after a truncation or restart, which is the case if
    /// it ends at `log_end_offset`. If so, the log start offset is applied; otherwise the caller
    /// must [`reload`](Self::reload) it.
    pub fn retain_if_current(&mut self, log_start_offset: Offset, log_end_offset: Offset) -> bool {
        let is_current = self.map_end_offset == log_end_offset;
        if is_current {
            self.on_log_start(log_start_offset);
        }
        is_current
    }

    /// Resets the state to `snapshot`, or to an empty state at `start_offset`, so that truncated
    /// batches are forgotten (X02). The snapshot must not be above the log end offset.
    ///
    /// Returns the offset from which the caller must replay the log through [`Self::update`].
    pub fn reload(
        &mut self,
        start_offset: Offset,
        snapshot: Option<(Offset, Vec<ProducerStateEntry>)>,
        wall_clock_ms: i64,
    ) -> Offset {
        self.clear(start_offset);
        if let Some((offset, entries)) = snapshot {
            self.load(offset, entries, wall_clock_ms);
        }
        self.map_end_offset
    }

    /// Resets to an empty state that ends at `start_offset`, as after a full truncation.
    pub fn clear(&mut self, start_offset: Offset) {
        self.producers.clear();
        self.ongoing.clear();
        self.unreplicated.clear();
        self.map_end_offset = start_offset;
        self.last_snapshot_offset = start_offset;
    }

    /// Loads the unexpired entries of a snapshot taken at `offset`.
    pub fn load(&mut self, offset: Offset, entries: Vec<ProducerStateEntry>, wall_clock_ms: i64) {
        for entry in entries {
            if self.is_expired(&entry, wall_clock_ms) {
                continue;
            }
            if let Some(first) = entry.current_transaction_first_offset {
                self.ongoing.insert(first, OngoingTransaction { producer_id: entry.producer_id });
            }
            self.producers.insert(entry.producer_id, entry);
        }
        self.map_end_offset = offset;
        self.last_snapshot_offset = offset;
    }

    /// The exclusive offset up to which the log has been applied.
    pub fn map_end_offset(&self) -> Offset {
        self.map_end_offset
    }

    /// Advances the state to `offset`, past batches that have no producer id.
    pub fn set_map_end_offset(&mut self, offset: Offset) {
        self.map_end_offset = offset;
    }

    /// Encodes the current state as a snapshot file, ordered by producer id.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        snapshot::encode(self.producers.values())
    }

    /// Records that a snapshot was written at `offset`.
    pub fn on_snapshot_written(&mut self, offset: Offset) {
        self.last_snapshot_offset = offset;
    }

    /// Removes producers that have no open transaction and have been idle for
    /// `producer.id.expiration.ms`. Returns the number removed.
    pub fn remove_expired(&mut self, wall_clock_ms: i64) -> usize {
        let before = self.producers.len();
        let expiration = self.expiration;
        self.producers.retain(|_, entry| !has_expired(expiration, entry, wall_clock_ms));
        before - self.producers.len()
    }

    fn is_expired(&self, entry: &ProducerStateEntry, wall_clock_ms: i64) -> bool {
        has_expired(self.expiration, entry, wall_clock_ms)
    }

    /// Changes `producer.id.expiration.ms`.
    pub fn set_expiration(&mut self, expiration: Duration) {
        self.expiration = expiration;
    }

    /// The state of one producer.
    pub fn entry(&self, producer_id: ProducerId) -> Option<&ProducerStateEntry> {
        self.producers.get(&producer_id)
    }

    /// The number of known producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The open transactions, first offsets ascending.
    pub fn ongoing_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.ongoing.iter().map(|(first_offset, open)| (*first_offset, open.producer_id))
    }

    /// Whether any transaction appears to hang: it is open and has had no write for longer than
    /// `limit` of wall-clock time.
    pub fn has_late_transaction(&self, limit: Duration, wall_clock_ms: i64) -> bool {
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        self.ongoing.values().any(|open| {
            self.producers.get(&open.producer_id).is_some_and(|entry| {
                entry.last_timestamp_ms > 0
                    && wall_clock_ms.saturating_sub(entry.last_timestamp_ms) > limit_ms
            })
        })
    }

    /// The producers as DescribeProducers lists them, by id.
    pub fn active_producers(&self) -> impl Iterator<Item = ActiveProducer> {
        self.producers.values().map(|entry| ActiveProducer {
            producer_id: entry.producer_id,
            producer_epoch: entry.producer_epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp_ms: entry.last_timestamp_ms,
            coordinator_epoch: entry.coordinator_epoch,
            current_transaction_start_offset: entry
                .current_transaction_first_offset
                .unwrap_or(Offset::NONE),
        })
    }
}

fn has_expired(expiration: Duration, entry: &ProducerStateEntry, wall_clock_ms: i64) -> bool {
    let expiration_ms = i64::try_from(expiration.as_millis()).unwrap_or(i64::MAX);
    entry.current_transaction_first_offset.is_none()
        && wall_clock_ms.saturating_sub(entry.last_timestamp_ms) >= expiration_ms
}
