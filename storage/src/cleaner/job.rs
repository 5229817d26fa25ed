//! A resumable compaction pass. It reads sealed segments and writes their replacements to the same
//! directory. A step opens one source at a time, and none stays open between steps.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Weak;

use protocol::records::{BatchView, ReadBuffer};
use protocol::{LeaderEpoch, Offset, ProducerId};

use super::filter::{BatchFilter, BatchStatus, Filtered, LastRecord, Retention};
use super::offset_map::OffsetMap;
use super::transactions::Transactions;
use crate::batches::MAX_RECORDS_BYTES;
use crate::disk::Disk;
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError, Result};
use crate::file_cache::CachedFile;
use crate::files;
use crate::log::{FlushTicket, Removal};
use crate::scan::{BatchScan, Step};
use crate::segment::{BatchSummary, IndexLimits, Segment};
use crate::segment_path::SegmentPath;
use crate::txn_index::AbortedTransaction;
use crate::validation::batch_checksum;

/// Write buffer size for cleaned batches.
const WRITE_BYTES: usize = 256 * 1024;
/// Decompression buffer capacity retained between steps.
const KEPT_BUFFER_BYTES: usize = 1 << 20;

/// A sealed segment to clean.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) base_offset: Offset,
    /// The next segment's base offset.
    pub(crate) end_offset: Offset,
    pub(crate) file: CachedFile,
    pub(crate) path: SegmentPath,
    /// See [`Segment::version`].
    pub(crate) version: Weak<()>,
    pub(crate) size_bytes: u64,
    /// See [`Segment::checksum`].
    pub(crate) checksum: Option<u32>,
    /// Sizes of its offset index and its time index.
    pub(crate) index_bytes: [usize; 2],
    pub(crate) modified_ms: i64,
}

impl Source {
    /// The file bypasses the cache if it is closed, because without the log's lock its path may
    /// name another file. The result of such a cleaning is never installed.
    fn open(&self) -> Result<DynFile> {
        let open = self.file.if_open().map(|file| DynFile::clone(&file));
        open.map_or_else(|| self.path.reopen(), Ok).at("open", &self.path.path())
    }
}

/// A snapshot of the log state that a cleaning needs.
#[derive(Debug)]
pub(crate) struct Plan<D: Disk> {
    pub(crate) disk: DynDisk,
    pub(crate) dir: PathBuf,
    pub(crate) segment_bytes: u64,
    pub(crate) limits: IndexLimits,
    pub(crate) delete_retention_ms: i64,
    pub(crate) now_ms: i64,
    pub(crate) truncations: u64,
    pub(crate) sources: Vec<Source>,
    pub(crate) first_dirty: Offset,
    /// The log's removal offset, including the segments finished so far.
    pub(crate) removal: Removal,
    /// The highest removal offset that the cleaning may produce.
    pub(crate) removal_limit: Offset,
    pub(crate) keeps_epoch_starts: bool,
    pub(crate) last_records: BTreeMap<ProducerId, LastRecord>,
    /// The aborted transactions of all sources, first offsets ascending.
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) flush: Option<FlushTicket<D>>,
}

/// Progress counters for one cleaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CleaningStats {
    /// Bytes read to build the map.
    pub map_bytes: u64,
    /// Keys in the map.
    pub map_keys: u64,
    /// Bytes of the segments that were cleaned.
    pub read_bytes: u64,
    /// Bytes of the replacement segments.
    pub written_bytes: u64,
    /// Number of segments replaced.
    pub segments_before: usize,
    /// Number of segments installed.
    pub segments_after: usize,
}

/// The result of [`Cleaning::step`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleaningStep {
    /// This many bytes were read and written; there is more to do.
    Worked(u64),
    /// A segment is complete. Call [`crate::Log::install_cleaned`] under the log's lock.
    Install,
    /// The pass is finished. Call [`crate::Log::complete_cleaning`].
    Done,
}

/// A finished segment, ready to replace its sources.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    pub(crate) sources: Vec<Source>,
    pub(crate) segment: Segment,
    /// The log's new removal offset, if an expired tombstone or marker was removed.
    pub(crate) removal: Option<Removal>,
}

/// Adjacent source segments being merged into one.
#[derive(Debug)]
struct Group {
    sources: Range<usize>,
    at: usize,
    position: u64,
    /// The checksum of the current source so far. The new segment must not conceal damage.
    checksum: u32,
    segment: Segment,
    pending: Vec<u8>,
    batches: Vec<BatchSummary>,
    /// Bytes of the batches retained so far.
    retained_bytes: u64,
    /// The end of the last batch that lost an expired tombstone or marker.
    removed_below: Option<Offset>,
}

#[derive(Debug)]
enum Phase {
    Flush,
    Map { at: usize, position: u64 },
    Begin(usize),
    Copy(Box<Group>),
    Install(Range<usize>),
    Done,
}

/// One compaction pass over one log.
#[derive(Debug)]
pub struct Cleaning<D: Disk = DynDisk> {
    plan: Plan<D>,
    phase: Phase,
    end_offset: Offset,
    transactions: Transactions,
    next_offset: Offset,
    /// The highest leader epoch of the batches copied so far.
    leader_epoch: LeaderEpoch,
    cleaned: Option<CleanedSegment>,
    flushed: bool,
    buffer: ReadBuffer,
    stats: CleaningStats,
}

impl<D: Disk> Cleaning<D> {
    pub(crate) fn new(plan: Plan<D>) -> Self {
        Self {
            phase: Phase::Flush,
            end_offset: plan.first_dirty,
            transactions: Transactions::new(&plan.aborted),
            next_offset: Offset::ZERO,
            // No batch starts an epoch above the highest.
            leader_epoch: LeaderEpoch(if plan.keeps_epoch_starts { 0 } else { i32::MAX }),
            cleaned: None,
            flushed: false,
            buffer: ReadBuffer::new(),
            stats: CleaningStats::default(),
            plan,
        }
    }

    /// The end offset of the clean section after this pass. Valid once the offset map is built.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Keeps the expired tombstones and markers whose removal would make a follower at `offset`
    /// restart its log (T13). Applies to the batches not yet copied.
    pub fn retain_for_follower(&mut self, offset: Offset) {
        self.plan.removal_limit = self.plan.removal_limit.min(offset);
    }

    /// Progress so far.
    pub fn stats(&self) -> CleaningStats {
        self.stats
    }

    /// Advances the pass, reading about `max_bytes`. The first step clears `map`, which must not be
    /// used elsewhere until the pass ends.
    ///
    /// # Errors
    /// [`LogError::CorruptFile`] if a segment is corrupt, which makes the log uncleanable, or a
    /// file error. Call [`Cleaning::abandon`] after either.
    pub fn step(&mut self, map: &mut OffsetMap, max_bytes: u64) -> Result<CleaningStep> {
        let reading = match &self.phase {
            Phase::Map { at, .. } => *at..*at + 1,
            Phase::Copy(group) => group.sources.clone(),
            _ => 0..0,
        };
        let is_changed = |source: &Source| source.version.strong_count() == 0;
        match self.advance(map, max_bytes) {
            // Retention or a truncation has changed a source. There is no segment to install, so
            // the log rejects the swap, which ends the cleaning.
            Err(_)
                if self.plan.sources.get(reading).is_some_and(|it| it.iter().any(is_changed)) =>
            {
                Ok(CleaningStep::Install)
            }
            stepped => stepped,
        }
    }

    fn advance(&mut self, map: &mut OffsetMap, max_bytes: u64) -> Result<CleaningStep> {
        match std::mem::replace(&mut self.phase, Phase::Done) {
            Phase::Flush => {
                if let Some(ticket) = &self.plan.flush {
                    ticket.sync()?;
                    self.flushed = true;
                }
                map.clear();
                let start = self.plan.first_dirty;
                let at = self.plan.sources.partition_point(|source| source.end_offset <= start);
                self.phase = Phase::Map { at, position: 0 };
                Ok(CleaningStep::Worked(0))
            }
            Phase::Map { at, position } => self.build_map(map, at, position, max_bytes),
            Phase::Begin(at) => self.begin_group(at),
            Phase::Copy(group) => self.copy(map, group, max_bytes),
            Phase::Install(range) => {
                self.phase = Phase::Install(range);
                Ok(CleaningStep::Install)
            }
            Phase::Done => Ok(CleaningStep::Done),
        }
    }

    /// Deletes any segment that has not been installed. The log stays consistent.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn abandon(self) -> Result<()> {
        if let Phase::Copy(group) = self.phase {
            group.segment.remove_files()?;
        }
        self.cleaned.map_or(Ok(()), |cleaned| cleaned.segment.remove_files())
    }

    pub(crate) fn truncations(&self) -> u64 {
        self.plan.truncations
    }

    /// Takes the flush ticket once it has been synced.
    pub(crate) fn flushed(&mut self) -> Option<FlushTicket<D>> {
        if self.flushed { self.plan.flush.take() } else { None }
    }

    pub(crate) fn take_cleaned(&mut self) -> Option<CleanedSegment> {
        self.cleaned.take()
    }

    /// Records that the latest segment was installed and moves to the next group.
    pub(crate) fn installed(&mut self) {
        if let Phase::Install(range) = &self.phase {
            self.stats.segments_before += range.len();
            self.stats.segments_after += 1;
            self.phase = Phase::Begin(range.end);
        }
    }

    fn corrupt(&self, at: usize, position: u64, reason: String) -> LogError {
        let name = files::file_name(self.plan.sources[at].base_offset, files::LOG);
        LogError::CorruptFile { path: self.plan.dir.join(name), position, reason }
    }

    fn build_map(
        &mut self,
        map: &mut OffsetMap,
        at: usize,
        position: u64,
        max_bytes: u64,
    ) -> Result<CleaningStep> {
        let Some(source) = self.plan.sources.get(at).cloned() else {
            self.finish_map(map);
            return Ok(CleaningStep::Worked(0));
        };
        let file = source.open()?;
        let mut scan = BatchScan::new(&file, position, source.size_bytes);
        let mut read = 0;
        let worked = loop {
            if read >= max_bytes {
                self.phase = Phase::Map { at, position: position + read };
                break read;
            }
            let step = scan.next().map_err(|error| LogError::Storage {
                path: self.plan.dir.join(files::file_name(source.base_offset, files::LOG)),
                action: "read",
                source: error,
            })?;
            match step {
                Step::Batch(batch_position, batch) => {
                    read += batch.size_in_bytes() as u64;
                    // The CRC does not cover the base offset.
                    let next = batch.next_offset();
                    if batch.base_offset() < source.base_offset || next > source.end_offset {
                        let reason =
                            format!("batch ending at offset {next} is outside its segment");
                        return Err(self.corrupt(at, batch_position, reason));
                    }
                    let mapped = self.map_keys(map, &batch);
                    if !mapped
                        .map_err(|error| self.corrupt(at, batch_position, error.to_string()))?
                    {
                        self.finish_map(map);
                        break read;
                    }
                }
                Step::End => {
                    map.advance(source.end_offset - 1);
                    self.phase = Phase::Map { at: at + 1, position: 0 };
                    break read;
                }
                Step::Invalid(batch_position, reason) => {
                    return Err(self.corrupt(at, batch_position, reason));
                }
            }
        };
        self.stats.map_bytes += worked;
        Ok(CleaningStep::Worked(worked))
    }

    /// Adds a batch's keys to the map. Returns false if the map is full.
    fn map_keys(
        &mut self,
        map: &mut OffsetMap,
        batch: &BatchView<'_>,
    ) -> std::result::Result<bool, protocol::records::BatchError> {
        let start = self.plan.first_dirty;
        if batch.is_control() {
            self.transactions.on_control(batch)?;
        } else if !self.transactions.on_data(batch) {
            for record in batch.records(&mut self.buffer, MAX_RECORDS_BYTES)? {
                let record = record?;
                if let Some(key) = record.key.filter(|_| record.offset >= start)
                    && !map.put(key, record.offset)
                {
                    return Ok(false);
                }
            }
        }
        if batch.last_offset() >= start {
            map.advance(batch.last_offset());
        }
        Ok(true)
    }

    fn finish_map(&mut self, map: &OffsetMap) {
        self.stats.map_keys = map.len() as u64;
        self.end_offset = self.plan.first_dirty.max(map.latest_offset().next());
        self.transactions = Transactions::new(&self.plan.aborted);
        self.phase =
            if self.end_offset > self.plan.first_dirty { Phase::Begin(0) } else { Phase::Done };
    }

    fn begin_group(&mut self, at: usize) -> Result<CleaningStep> {
        let end = self.end_offset;
        let sources = self.plan.sources.partition_point(|source| source.base_offset < end);
        if at >= sources {
            return Ok(CleaningStep::Done);
        }
        let count = self.group_len(&self.plan.sources[at..sources]);
        let first = &self.plan.sources[at];
        let (disk, dir) = (&self.plan.disk, &self.plan.dir);
        let modified_ms = self.plan.sources[at + count - 1].modified_ms;
        let segment = Segment::create_as(disk, dir, first.base_offset, modified_ms, ".cleaned")?;
        self.next_offset = first.base_offset;
        self.phase = Phase::Copy(Box::new(Group {
            sources: at..at + count,
            at,
            position: 0,
            checksum: 0,
            segment,
            pending: Vec::new(),
            batches: Vec::new(),
            retained_bytes: 0,
            removed_below: None,
        }));
        Ok(CleaningStep::Worked(0))
    }

    /// The number of leading sources that fit one segment's limits on size, index size and offset
    /// range.
    fn group_len(&self, sources: &[Source]) -> usize {
        let mut size = 0;
        let mut indexes = [0, 0];
        let fits = sources.iter().take_while(|source| {
            size += source.size_bytes;
            indexes[0] += source.index_bytes[0];
            indexes[1] += source.index_bytes[1];
            let span = source.end_offset.distance_from(sources[0].base_offset);
            size <= self.plan.segment_bytes
                && indexes.iter().all(|bytes| *bytes <= self.plan.limits.max_bytes)
                && span <= i64::from(i32::MAX)
        });
        fits.count().max(1)
    }

    fn copy(
        &mut self,
        map: &OffsetMap,
        mut group: Box<Group>,
        max_bytes: u64,
    ) -> Result<CleaningStep> {
        let mut read = 0;
        let before = group.retained_bytes;
        while read < max_bytes {
            if group.at == group.sources.end {
                let worked = read + group.retained_bytes - before;
                self.finish(*group)?;
                return Ok(CleaningStep::Worked(worked));
            }
            match self.copy_some(map, &mut group, max_bytes - read) {
                Ok(bytes) => read += bytes,
                Err(error) => {
                    // Restore the phase so that `abandon` can delete the partial segment.
                    self.phase = Phase::Copy(group);
                    return Err(error);
                }
            }
        }
        let worked = read + group.retained_bytes - before;
        self.phase = Phase::Copy(group);
        Ok(CleaningStep::Worked(worked))
    }

    /// Copies about `max_bytes` from the current source, stopping at its end.
    fn copy_some(&mut self, map: &OffsetMap, group: &mut Group, max_bytes: u64) -> Result<u64> {
        let at = group.at;
        let source = self.plan.sources[at].clone();
        let file = source.open()?;
        let mut scan = BatchScan::new(&file, group.position, source.size_bytes);
        let mut read = 0;
        while read < max_bytes {
            let step = scan.next().map_err(|error| LogError::Storage {
                path: self.plan.dir.join(files::file_name(source.base_offset, files::LOG)),
                action: "read",
                source: error,
            })?;
            match step {
                Step::Batch(batch_position, batch) => {
                    read += batch.size_in_bytes() as u64;
                    group.position = batch_position + batch.size_in_bytes() as u64;
                    group.checksum = group.checksum.wrapping_add(batch_checksum(batch.header()));
                    if let Err(reason) = self.copy_batch(map, group, &source, &batch)? {
                        return Err(self.corrupt(at, batch_position, reason));
                    }
                }
                Step::End if source.checksum.is_some_and(|written| written != group.checksum) => {
                    return Err(self.corrupt(at, 0, "checksum mismatch".to_owned()));
                }
                Step::End => {
                    (group.at, group.position, group.checksum) = (at + 1, 0, 0);
                    break;
                }
                Step::Invalid(batch_position, reason) => {
                    return Err(self.corrupt(at, batch_position, reason));
                }
            }
        }
        self.stats.read_bytes += read;
        self.buffer.shrink_to(KEPT_BUFFER_BYTES);
        Ok(read)
    }

    /// Copies the retained part of a batch. The inner error describes a corrupt batch.
    fn copy_batch(
        &mut self,
        map: &OffsetMap,
        group: &mut Group,
        source: &Source,
        batch: &BatchView<'_>,
    ) -> Result<std::result::Result<(), String>> {
        if batch.base_offset() < self.next_offset || batch.next_offset() > source.end_offset {
            let (base, next) = (batch.base_offset(), batch.next_offset());
            return Ok(Err(format!(
                "batch [{base}, {next}) is out of order or outside its segment"
            )));
        }
        self.next_offset = batch.next_offset();
        let mut aborted = None;
        let status = if batch.is_control() {
            match self.transactions.on_control(batch) {
                Ok(control) => {
                    aborted = control.aborted;
                    BatchStatus::Marker { is_obsolete: control.is_obsolete }
                }
                Err(error) => return Ok(Err(error.to_string())),
            }
        } else if self.transactions.on_data(batch) {
            BatchStatus::Aborted
        } else {
            BatchStatus::Data
        };
        let filter = BatchFilter {
            map,
            now_ms: self.plan.now_ms,
            delete_retention_ms: self.plan.delete_retention_ms,
            // Any removal raises the removal offset, so there must be room for that.
            may_expire: batch.next_offset().max(self.plan.removal.offset.next())
                <= self.plan.removal_limit,
            last_records: &self.plan.last_records,
            end_offset: self.plan.sources[group.sources.end - 1].end_offset,
            previous_epoch: self.leader_epoch,
        };
        self.leader_epoch = self.leader_epoch.max(batch.partition_leader_epoch());
        let Filtered { retention, has_expired } =
            match filter.apply(batch, status, &mut self.buffer) {
                Ok(filtered) => filtered,
                Err(error) => return Ok(Err(error.to_string())),
            };
        if has_expired {
            group.removed_below = Some(batch.next_offset());
        }
        match retention {
            Retention::Keep => group.take(batch.as_bytes(), batch),
            Retention::Rewrite(bytes) => match BatchView::parse(&bytes) {
                Ok(rewritten) => group.take(&bytes, &rewritten),
                Err(error) => return Ok(Err(error.to_string())),
            },
            Retention::Drop => {}
        }
        if let Some(transaction) = &aborted {
            let file = group.segment.open_txn_index()?;
            group.segment.append_aborted(&file, transaction)?;
        }
        if group.pending.len() >= WRITE_BYTES {
            group.write(self.plan.limits)?;
        }
        Ok(Ok(()))
    }

    /// Seals and syncs the new segment.
    fn finish(&mut self, mut group: Group) -> Result<()> {
        let written = group.write(self.plan.limits).and_then(|()| {
            group.segment.seal()?;
            group.segment.sync()
        });
        if let Err(error) = written {
            self.phase = Phase::Copy(Box::new(group));
            return Err(error);
        }
        group.segment.mark_synced();
        self.stats.written_bytes += group.segment.size_bytes();
        let sources = self.plan.sources[group.sources.clone()].to_vec();
        let removal = group.removed_below.map(|end| {
            self.plan.removal.offset = end.max(self.plan.removal.offset.next());
            self.plan.removal
        });
        self.cleaned = Some(CleanedSegment { sources, segment: group.segment, removal });
        self.phase = Phase::Install(group.sources);
        Ok(())
    }
}

impl Group {
    fn take(&mut self, bytes: &[u8], batch: &BatchView<'_>) {
        self.retained_bytes += bytes.len() as u64;
        self.pending.extend_from_slice(bytes);
        self.batches.push(BatchSummary::from(batch.header()));
    }

    fn write(&mut self, limits: IndexLimits) -> Result<()> {
        if !self.batches.is_empty() {
            self.segment.append(&[&self.pending], &self.batches, limits)?;
        }
        self.pending.clear();
        self.batches.clear();
        Ok(())
    }
}
