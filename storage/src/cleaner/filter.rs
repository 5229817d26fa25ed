//! Decides which records of a batch survive compaction.
//!
//! A record is retained if it is beyond the offset map's range, or if it is the latest for its key
//! and not an expired tombstone. Keyless and aborted records are removed.
//!
//! A batch that loses all its records keeps its header in three cases:
//!
//! - An active producer's last batch preserves the sequence and epoch.
//! - The new segment's last batch preserves the end offset, so followers reach the same offset and
//!   recovery sees no gap.
//! - A leader epoch's first batch preserves the epoch's start offset, which followers and recovery
//!   derive from the batches. With a later start, a replica that becomes leader would not detect
//!   uncommitted records of the previous epoch in that gap (T05).
//!
//! Record offsets and batch boundaries never change. The first cleaning to retain a tombstone, or a
//! marker whose transaction has no data left, sets the batch's delete horizon to the current time
//! plus `delete.retention.ms` (KIP-534).

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::records::{
    BATCH_HEADER_BYTES, BatchBuilder, BatchError, BatchView, BuildError, ProducerStamp, ReadBuffer,
    Record, RecordIter, TimestampType,
};
use protocol::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::offset_map::OffsetMap;
use crate::batches::MAX_RECORDS_BYTES;
use crate::patch::{self, HeaderBytes};

/// The result of filtering a batch.
#[derive(Debug)]
pub(super) struct Filtered {
    pub(super) retention: Retention,
    /// Whether a tombstone or marker is removed because of its delete horizon (T13).
    pub(super) has_expired: bool,
}

/// What becomes of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Retention {
    /// Copy the batch unchanged.
    Keep,
    /// Replace the batch with these bytes.
    Rewrite(Bytes),
    /// Remove the batch.
    Drop,
}

/// An active producer's last record within the cleanable range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LastRecord {
    /// `None` if the producer's epoch contains only a marker.
    pub(crate) last_data_offset: Option<Offset>,
    pub(crate) producer_epoch: ProducerEpoch,
}

/// The inputs to the retention decision.
#[derive(Debug)]
pub(super) struct BatchFilter<'a> {
    pub(super) map: &'a OffsetMap,
    pub(super) now_ms: i64,
    pub(super) delete_retention_ms: i64,
    /// Whether the batch may lose tombstones or a marker once its delete horizon has passed.
    pub(super) may_expire: bool,
    pub(super) last_records: &'a BTreeMap<ProducerId, LastRecord>,
    /// The new segment's end offset, exclusive.
    pub(super) end_offset: Offset,
    /// The highest leader epoch before the batch, or 0: no records can precede epoch 0.
    pub(super) previous_epoch: LeaderEpoch,
}

/// A batch's transactional status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BatchStatus {
    /// Committed or non-transactional data.
    Data,
    /// Data of an aborted transaction.
    Aborted,
    /// A control batch.
    Marker {
        /// The marker's transaction has no batches left.
        is_obsolete: bool,
    },
}

/// A batch could not be decoded or rebuilt.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilterError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("cannot rebuild the batch: {0}")]
    Build(#[from] BuildError),
}

impl BatchFilter<'_> {
    /// Filters one batch.
    pub(super) fn apply(
        &self,
        batch: &BatchView<'_>,
        status: BatchStatus,
        buffer: &mut ReadBuffer,
    ) -> Result<Filtered, FilterError> {
        let horizon_passed =
            self.may_expire && batch.delete_horizon().is_some_and(|horizon| horizon <= self.now_ms);
        let (discard_all, obsolete_marker) = match status {
            BatchStatus::Data => (false, false),
            BatchStatus::Aborted => (true, false),
            BatchStatus::Marker { is_obsolete } => (is_obsolete && horizon_passed, is_obsolete),
        };
        if discard_all || batch.count() == 0 {
            let has_expired = obsolete_marker && batch.count() > 0;
            return Ok(Filtered { retention: self.emptied(batch), has_expired });
        }
        let records = batch.records(buffer, MAX_RECORDS_BYTES)?;
        let mut kept = 0;
        let (mut has_tombstone, mut has_expired) = (false, false);
        for record in records.clone() {
            let record = record?;
            if batch.is_control() || self.retains(&record, horizon_passed) {
                kept += 1;
                has_tombstone |= record.value.is_none() && !batch.is_control();
            } else if horizon_passed {
                has_expired |= self.retains(&record, false);
            }
        }
        let new_horizon = (has_tombstone || obsolete_marker) && batch.delete_horizon().is_none();
        let horizon = if new_horizon {
            Some(self.now_ms.saturating_add(self.delete_retention_ms.max(0)))
        } else {
            batch.delete_horizon()
        };
        let retention = if kept == 0 {
            self.emptied(batch)
        } else if kept == batch.count() && !new_horizon {
            Retention::Keep
        } else {
            Retention::Rewrite(self.rewrite(batch, records, horizon, horizon_passed)?)
        };
        Ok(Filtered { retention, has_expired })
    }

    fn retains(&self, record: &Record<'_>, horizon_passed: bool) -> bool {
        if record.offset > self.map.latest_offset() {
            return true;
        }
        let Some(key) = record.key else {
            return false;
        };
        let is_last = self.map.get(key).is_none_or(|last| record.offset >= last);
        is_last && (record.value.is_some() || !horizon_passed)
    }

    /// Drops a batch with no retained records, or reduces it to its header.
    fn emptied(&self, batch: &BatchView<'_>) -> Retention {
        let is_needed = self.is_last_of_producer(batch)
            || batch.next_offset() == self.end_offset
            || batch.partition_leader_epoch() > self.previous_epoch;
        if !is_needed {
            return Retention::Drop;
        }
        if batch.count() == 0 {
            return Retention::Keep;
        }
        let mut header: HeaderBytes = [0; BATCH_HEADER_BYTES];
        header.copy_from_slice(&batch.as_bytes()[..BATCH_HEADER_BYTES]);
        patch::set_empty(&mut header);
        Retention::Rewrite(Bytes::copy_from_slice(&header))
    }

    fn is_last_of_producer(&self, batch: &BatchView<'_>) -> bool {
        if !batch.has_producer_id() {
            return false;
        }
        match self.last_records.get(&batch.producer_id()) {
            None => false,
            Some(LastRecord { last_data_offset: Some(last), .. }) => batch.last_offset() == *last,
            Some(LastRecord { last_data_offset: None, producer_epoch }) => {
                batch.is_control() && batch.producer_epoch() == *producer_epoch
            }
        }
    }

    fn rewrite(
        &self,
        batch: &BatchView<'_>,
        records: RecordIter<'_>,
        horizon: Option<i64>,
        horizon_passed: bool,
    ) -> Result<Bytes, FilterError> {
        let mut builder = BatchBuilder::with_capacity(batch.base_offset(), batch.payload().len())
            .leader_epoch(batch.partition_leader_epoch())
            .compression(batch.compression()?)
            .producer(ProducerStamp {
                id: batch.producer_id(),
                epoch: batch.producer_epoch(),
                base_sequence: batch.base_sequence(),
            });
        if batch.timestamp_type() == TimestampType::LogAppendTime {
            builder = builder.log_append_time(batch.max_timestamp());
        }
        if batch.is_transactional() {
            builder = builder.transactional();
        }
        if batch.is_control() {
            builder = builder.control();
        }
        if let Some(horizon) = horizon {
            builder = builder.delete_horizon(horizon);
        }
        for record in records {
            let record = record?;
            if batch.is_control() || self.retains(&record, horizon_passed) {
                let headers = record.headers.map(|header| (header.key, header.value));
                let Record { offset, timestamp, key, value, .. } = record;
                builder.append_at(offset, timestamp, key, value, headers)?;
            }
        }
        builder.extend_last_offset(batch.last_offset());
        Ok(builder.build()?)
    }
}
