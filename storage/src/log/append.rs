//! Leader and follower appends, and segment rolling. Neither path copies records: the leader
//! patches a stack copy of each header and uses one vectored write, and a follower writes the
//! fetched bytes unchanged.
//!
//! An append records any new leader epoch, writes the batches, then updates the producer state and
//! transaction index. All required files are opened before the batches are written, so file
//! descriptor exhaustion appends nothing. After [`Log::defer_flushes`], and with no pending sync,
//! neither an append nor a roll syncs anything.

use bytes::Bytes;
use protocol::records::{BATCH_HEADER_BYTES, BatchHeader, BatchView, BatchViews, TimestampType};
use protocol::{LeaderEpoch, Offset};
use replication::LogOffsetMetadata;
use replication::producer_state::{
    AppendCheck, AppendOrigin, BatchKind, BatchMetadata, CompletedTransaction, ProducerBatch,
};
use replication::time::Now;

use super::{FlushScope, Log, segment_jitter_ms};
use crate::batches;
use crate::disk::Disk;
use crate::error::{LogError, Result};
use crate::patch::{self, HeaderBytes};
use crate::segment::{BatchSummary, RollRules, Segment};

/// How the leader treats a batch's timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BatchTimestamp {
    /// Keep the producer's timestamps.
    #[default]
    Keep,
    /// Keep the record timestamps but correct the header's max timestamp (P04).
    CorrectMax(i64),
    /// `message.timestamp.type=LogAppendTime`: the leader's wall clock.
    LogAppendTime,
}

/// Options for [`Log::append_as_leader`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderAppendOptions {
    /// The source of the append, which determines how strictly producer state is validated.
    pub origin: AppendOrigin,
    /// How to treat timestamps.
    pub timestamp: BatchTimestamp,
    /// Skips CRC validation because the caller has already done it for these bytes.
    pub checksum_checked: bool,
}

impl LeaderAppendOptions {
    /// A client's batch with its own timestamps.
    pub const CLIENT: LeaderAppendOptions = LeaderAppendOptions {
        origin: AppendOrigin::Client,
        timestamp: BatchTimestamp::Keep,
        checksum_checked: false,
    };
    /// A batch written by a group or transaction coordinator.
    pub const COORDINATOR: LeaderAppendOptions = LeaderAppendOptions {
        origin: AppendOrigin::Coordinator,
        timestamp: BatchTimestamp::Keep,
        checksum_checked: false,
    };
}

/// The result of a successful append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The position of the first batch.
    pub start: LogOffsetMetadata,
    /// The leader's clock in milliseconds if it set the timestamps, else -1.
    pub log_append_time_ms: i64,
    /// Bytes written.
    pub size_bytes: usize,
    /// The sum of the record counts in the batch headers.
    pub record_count: i64,
    /// Whether the append rolled a new segment.
    pub rolled: bool,
    /// Transactions that a marker in these batches ended.
    pub completed: Vec<CompletedTransaction>,
}

/// The outcome of a leader append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaderAppend {
    /// The batches were written.
    Appended(AppendInfo),
    /// A duplicate of one of the producer's last five batches (X01). Nothing was written; this is
    /// the original batch's metadata.
    Duplicate(BatchMetadata),
}

/// A parsed batch awaiting append.
struct Incoming<'a> {
    /// Byte position in the input buffer.
    position: usize,
    view: BatchView<'a>,
    summary: BatchSummary,
    epoch: LeaderEpoch,
    producer: Option<ProducerBatch>,
}

impl Incoming<'_> {
    /// Whether the batch is an abort marker.
    fn may_abort(&self) -> bool {
        let kind = self.producer.as_ref().map(|batch| batch.kind);
        matches!(kind, Some(BatchKind::Control(Some(marker))) if marker.is_abort)
    }
}

impl<D: Disk> Log<D> {
    /// Appends batches from a client or coordinator as the leader of `epoch`. Validates structure,
    /// CRC (unless already checked), sizes and producer state. The caller validates the records
    /// themselves (P04).
    ///
    /// # Errors
    /// Nothing is written on [`LogError::CorruptBatch`], [`LogError::InvalidRecord`],
    /// [`LogError::BatchTooLarge`], [`LogError::AppendTooLarge`], [`LogError::Producer`] or
    /// [`LogError::StaleLeaderEpoch`]. A storage failure leaves the log unusable.
    pub fn append_as_leader(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
        options: LeaderAppendOptions,
        now: Now,
    ) -> Result<LeaderAppend> {
        if let Some(latest) = self.epochs.latest_epoch()
            && epoch < latest
        {
            return Err(LogError::StaleLeaderEpoch { given: epoch, latest });
        }
        let mut incoming = self.parse_for_leader(records, options.checksum_checked)?;
        let mut headers: Vec<HeaderBytes> = Vec::with_capacity(incoming.len());
        let mut next_offset = self.log_end_offset();
        for batch in &mut incoming {
            headers.push(assign_offsets(batch, next_offset, epoch, options.timestamp, now)?);
            next_offset = batch.summary.last_offset.next();
            if let Some(producer) = &batch.producer {
                match self.producers.check_append(producer, options.origin)? {
                    AppendCheck::Append => {}
                    AppendCheck::Duplicate(known) => return Ok(LeaderAppend::Duplicate(known)),
                }
            }
        }
        let parts: Vec<&[u8]> = headers
            .iter()
            .zip(&incoming)
            .flat_map(|(header, batch)| [&header[..], batch.view.payload()])
            .collect();
        let mut info = self.write(&parts, &incoming, now)?;
        if options.timestamp == BatchTimestamp::LogAppendTime {
            info.log_append_time_ms = now.wall_clock_ms;
        }
        Ok(LeaderAppend::Appended(info))
    }

    fn parse_for_leader<'a>(
        &self,
        records: &'a Bytes,
        checksum_checked: bool,
    ) -> Result<Vec<Incoming<'a>>> {
        let incoming = parse(records, checksum_checked)?;
        let total: usize = incoming.iter().map(|batch| batch.summary.size_bytes).sum();
        if incoming.is_empty() {
            return Err(LogError::InvalidRecord("no batch to append".into()));
        }
        if total != records.len() {
            return Err(LogError::CorruptBatch("trailing bytes after the last batch".into()));
        }
        let limit_bytes = self.config.max_message_bytes;
        for batch in &incoming {
            let size_bytes = batch.summary.size_bytes;
            if size_bytes > limit_bytes {
                return Err(LogError::BatchTooLarge { size_bytes, limit_bytes });
            }
        }
        if total > self.config.segment_bytes as usize {
            let limit_bytes = self.config.segment_bytes as usize;
            return Err(LogError::AppendTooLarge { size_bytes: total, limit_bytes });
        }
        Ok(incoming)
    }

    /// Appends batches fetched from the leader of `leader_epoch`, stopping at a partial batch or
    /// one from a newer epoch. Returns `None` if nothing was appended.
    ///
    /// An empty log accepts a first batch that straddles its start offset (T11).
    ///
    /// # Errors
    /// Nothing is written on [`LogError::CorruptBatch`] or [`LogError::UnexpectedAppendOffset`]. A
    /// storage failure leaves the log unusable.
    pub fn append_as_follower(
        &mut self,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Option<AppendInfo>> {
        let mut incoming = parse(records, false)?;
        if let Some(newer) = incoming.iter().position(|batch| batch.epoch > leader_epoch) {
            incoming.truncate(newer);
        }
        let Some(first) = incoming.first() else {
            return Ok(None);
        };
        // The rest is validated first, because accepting a straddling batch changes the log.
        check_ascending(&incoming[1..], first.summary.last_offset.next())?;
        if first.summary.base_offset < self.log_end_offset() {
            self.accept_straddling(first.summary, now)?;
        }
        check_ascending(&incoming[..1], self.log_end_offset())?;
        self.note_gaps(&incoming)?;
        let mut total: Option<AppendInfo> = None;
        let mut rest = &incoming[..];
        while !rest.is_empty() {
            let (group, others) = rest.split_at(self.group_len(rest));
            let size: usize = group.iter().map(|batch| batch.summary.size_bytes).sum();
            let start = group[0].position;
            let info = self.write(&[&records[start..start + size]], group, now)?;
            total = Some(match total.take() {
                None => info,
                Some(before) => before.followed_by(info),
            });
            rest = others;
        }
        Ok(total)
    }

    /// Records the gaps that the leader's compaction has left, so that recovery accepts them. After
    /// [`Log::defer_flushes`], the caller writes the manifest before it acknowledges the batches.
    fn note_gaps(&mut self, batches: &[Incoming<'_>]) -> Result<()> {
        let (mut next, before) = (self.log_end_offset(), self.sparse_below);
        for BatchSummary { base_offset, last_offset, .. } in
            batches.iter().map(|batch| batch.summary)
        {
            if std::mem::replace(&mut next, last_offset.next()) < base_offset {
                self.sparse_below = self.sparse_below.max(base_offset);
            }
        }
        if self.sparse_below > before && !self.defers_flushes {
            self.flush_now(FlushScope::Manifest).inspect_err(|_| self.sparse_below = before)?;
        }
        Ok(())
    }

    /// If the log start offset is inside a batch, the leader returns the whole batch. An empty log
    /// restarts at that batch's base offset but keeps its log start offset (T11).
    fn accept_straddling(&mut self, first: BatchSummary, now: Now) -> Result<()> {
        let end = self.log_end_offset();
        if self.log_start_offset == end && self.size_bytes() == 0 && first.last_offset >= end {
            self.flush_now(FlushScope::Pending)?;
            self.truncate_fully_unsynced(first.base_offset, Some(end), now)?;
            if self.defers_flushes {
                // The sync can follow the append. The old segment was empty, and if a crash restores
                // it, recovery discards it because it overlaps the new one.
                self.pending_sync = None;
                self.flush_target = first.last_offset.next();
            }
        }
        Ok(())
    }

    /// The number of leading batches that fit in one segment, and at least one.
    fn group_len(&self, batches: &[Incoming<'_>]) -> usize {
        let mut size = 0;
        let fits = batches.iter().take_while(|batch| {
            size += batch.summary.size_bytes;
            size <= self.config.segment_bytes as usize
        });
        fits.count().max(1)
    }

    fn write(&mut self, parts: &[&[u8]], batches: &[Incoming<'_>], now: Now) -> Result<AppendInfo> {
        let (first, last) = match batches {
            [] => return Err(LogError::InvalidRecord("no batch to append".into())),
            [only] => (only.summary, only.summary),
            [first, .., last] => (first.summary, last.summary),
        };
        let size_bytes = batches.iter().map(|batch| batch.summary.size_bytes).sum();
        self.flush_now(FlushScope::Pending)?;
        self.assert_may_append(first.base_offset);
        let is_replaced = self.replace_missing_active(now)?;
        let rolled = self.maybe_roll(&merged(batches, size_bytes), now)? || is_replaced;
        let end = last.last_offset.next();
        let is_flush_due = end.distance_from(self.recovery_point) >= self.config.flush_messages;
        let flushes = is_flush_due && !self.defers_flushes;
        if flushes && !self.is_flush_ready() {
            self.flush()?;
        }
        // Once the epochs change, nothing may fail for lack of a descriptor.
        let _open = self.active().log_file()?;
        let aborted_file = match batches.iter().any(Incoming::may_abort) {
            true => Some(self.active_mut().open_txn_index()?),
            false => None,
        };
        let epochs_before = flushes.then(|| self.epochs.clone());
        self.assign_epochs_of(batches);
        if let Some(before) = epochs_before {
            // The flush after the write must not need a descriptor.
            self.write_epochs_below(end).inspect_err(|_| self.epochs = before)?;
        }
        let log_end = self.log_end();
        let start = LogOffsetMetadata { offset: first.base_offset, ..log_end };
        let summaries: Vec<BatchSummary> = batches.iter().map(|batch| batch.summary).collect();
        let limits = self.index_limits();
        self.active_mut().append(parts, &summaries, limits)?;
        self.active_mut().modified_ms = now.wall_clock_ms;
        let mut completed = Vec::new();
        for batch in batches.iter().filter_map(|batch| batch.producer.as_ref()) {
            if let Some(transaction) = self.producers.update(batch) {
                if let Some(aborted) = batches::aborted(&transaction)
                    && let Some(file) = &aborted_file
                {
                    self.active_mut().append_aborted(file, &aborted)?;
                }
                completed.push(transaction);
            }
        }
        self.producers.set_map_end_offset(end);
        self.assert_appended(end, batches[batches.len() - 1].epoch);
        self.unflushed_since.get_or_insert(now.monotonic);
        if flushes {
            self.flush_active()?;
        } else if is_flush_due {
            self.flush_target = end;
        }
        Ok(AppendInfo {
            base_offset: first.base_offset,
            last_offset: last.last_offset,
            start,
            log_append_time_ms: -1,
            size_bytes,
            record_count: batches.iter().map(|batch| i64::from(batch.view.count())).sum(),
            rolled,
            completed,
        })
    }

    fn assign_epochs_of(&mut self, batches: &[Incoming<'_>]) {
        for batch in batches {
            if batch.epoch > self.epochs.latest_epoch().unwrap_or(LeaderEpoch::NONE) {
                self.epochs.assign(batch.epoch, batch.summary.base_offset);
            }
        }
    }

    fn maybe_roll(&mut self, next: &BatchSummary, now: Now) -> Result<bool> {
        let active = self.active();
        let jitter = segment_jitter_ms(&self.config, &self.topic_partition, active.base_offset());
        let rules = RollRules {
            segment_bytes: self.config.segment_bytes,
            segment_ms: self.config.max_segment_ms() - jitter,
            index: self.index_limits(),
            now_ms: now.wall_clock_ms,
        };
        let should_roll = active.should_roll(next, &rules);
        // Start the segment at the log end offset, even if the next batch starts higher, because
        // recovery treats a gap between segments as data loss. Leave a gap only if the relative
        // offset would overflow, which a compacted leader can cause.
        let base = self.log_end_offset().max(next.last_offset - i64::from(i32::MAX));
        // An oversized batch gets its own segment, so reuse an empty active one.
        let redundant = active.size_bytes() == 0 && base == active.base_offset();
        if !should_roll || redundant {
            return Ok(false);
        }
        self.roll_at(base, now)?;
        Ok(true)
    }

    /// Rolls a new segment at the log end offset. Returns false if the active segment is empty.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn roll(&mut self, now: Now) -> Result<bool> {
        self.flush_now(FlushScope::Pending)?;
        if self.active().size_bytes() == 0 {
            return Ok(false);
        }
        self.roll_at(self.log_end_offset(), now)?;
        Ok(true)
    }

    /// Continues in a new segment if the active one was deleted from outside. Returns true if it
    /// rolled.
    fn replace_missing_active(&mut self, now: Now) -> Result<bool> {
        match self.active().log_file() {
            Err(error) if error.missing_file().is_some() => {
                let is_rolled = self.roll(now)?;
                if !is_rolled {
                    self.active_mut().create_log_file()?;
                    self.dir_version += 1;
                }
                tracing::error!(%error, "the active segment is missing; continuing in a new one");
                Ok(is_rolled)
            }
            opened => opened.map(|_| false),
        }
    }

    fn roll_at(&mut self, base_offset: Offset, now: Now) -> Result<()> {
        self.active_mut().seal()?;
        self.producers.set_map_end_offset(base_offset);
        self.write_snapshot_if_due()?;
        let segment = Segment::create(&self.disk, &self.dir, base_offset, now.wall_clock_ms)?;
        self.segments.push(segment);
        self.dir_version += 1;
        let sealed = self.segments.len() - 2;
        if self.segments[sealed].size_bytes() == 0 {
            // The old segment is empty and was rolled only because its base offset was too low.
            self.delete_segments(sealed..sealed + 1, now)?;
        }
        Ok(())
    }
}

impl AppendInfo {
    fn followed_by(mut self, next: AppendInfo) -> AppendInfo {
        self.last_offset = next.last_offset;
        self.size_bytes += next.size_bytes;
        self.record_count += next.record_count;
        self.rolled |= next.rolled;
        self.completed.extend(next.completed);
        self
    }
}

/// Checks that the batches start at or after `expected`, and do not overlap.
fn check_ascending(batches: &[Incoming<'_>], mut expected: Offset) -> Result<()> {
    for batch in batches {
        let (first, last) = (batch.summary.base_offset, batch.summary.last_offset);
        if first < expected {
            return Err(LogError::UnexpectedAppendOffset { first, last, log_end_offset: expected });
        }
        expected = last.next();
    }
    Ok(())
}

/// Parses and validates the complete batches at the start of `records`.
fn parse(records: &Bytes, checksum_checked: bool) -> Result<Vec<Incoming<'_>>> {
    let corrupt = |error: protocol::records::BatchError| LogError::CorruptBatch(error.to_string());
    let mut incoming = Vec::with_capacity(1);
    let mut views = BatchViews::new(records);
    let mut position = 0;
    while let Some(view) = views.next() {
        let view = view.map_err(corrupt)?;
        if !checksum_checked {
            view.check_crc().map_err(corrupt)?;
        }
        view.check_counts().map_err(corrupt)?;
        incoming.push(Incoming {
            position,
            summary: BatchSummary::from(view.header()),
            epoch: view.partition_leader_epoch(),
            producer: batches::producer_batch(&view, view.base_offset()).map_err(corrupt)?,
            view,
        });
        position = views.valid_bytes();
    }
    Ok(incoming)
}

/// Assigns a batch's offsets, leader epoch and timestamp. Returns the patched header.
fn assign_offsets(
    batch: &mut Incoming<'_>,
    base_offset: Offset,
    epoch: LeaderEpoch,
    timestamp: BatchTimestamp,
    now: Now,
) -> Result<HeaderBytes> {
    let delta = i64::from(batch.view.last_offset_delta());
    let last_offset = base_offset.0.checked_add(delta).filter(|last| *last < i64::MAX);
    if last_offset.is_none() {
        return Err(LogError::InvalidRecord("log offset overflow".into()));
    }
    let mut header = [0; BATCH_HEADER_BYTES];
    header.copy_from_slice(&batch.view.as_bytes()[..BATCH_HEADER_BYTES]);
    patch::set_offset_and_epoch(&mut header, base_offset, epoch);
    let stamp = match timestamp {
        BatchTimestamp::Keep => None,
        BatchTimestamp::CorrectMax(max) => Some((TimestampType::CreateTime, max)),
        BatchTimestamp::LogAppendTime => Some((TimestampType::LogAppendTime, now.wall_clock_ms)),
    };
    if let Some((timestamp_type, max)) = stamp {
        patch::set_timestamp(&mut header, timestamp_type, max, batch.view.payload());
        if let Some(producer) = &mut batch.producer {
            producer.max_timestamp_ms = max;
        }
    }
    let patched = BatchHeader::parse(&header);
    batch.summary = (&patched.map_err(|error| LogError::CorruptBatch(error.to_string()))?).into();
    batch.epoch = epoch;
    if let Some(producer) = &mut batch.producer {
        producer.base_offset = base_offset;
    }
    Ok(header)
}

/// Summarizes all batches of a write, since the roll decision covers them together.
fn merged(batches: &[Incoming<'_>], size_bytes: usize) -> BatchSummary {
    let first = batches.first().map_or(Offset::ZERO, |batch| batch.summary.base_offset);
    let last = batches.last().map_or(Offset::ZERO, |batch| batch.summary.last_offset);
    let newest = batches.iter().map(|batch| batch.summary.max_timestamp_ms).max();
    BatchSummary {
        base_offset: first,
        last_offset: last,
        max_timestamp_ms: newest.unwrap_or(-1),
        size_bytes,
        checksum: 0,
    }
}
