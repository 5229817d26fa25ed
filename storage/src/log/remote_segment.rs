//! One segment in the remote tier: its manifest, the checks of its files, and reads of them.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use protocol::records::BatchViews;
use protocol::{LeaderEpoch, Offset, TopicPartition};
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;
use replication::{LeaderEpochCache, LogOffsetMetadata};
use serde::{Deserialize, Serialize};

use super::{Log, OpenLog, Prefix, TimestampAndOffset, epoch_entries};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::scan::{BatchScan, Step};
use crate::segment::Segment;
use crate::txn_index::AbortedTransaction;
use crate::{batches, checkpoint, files};

pub(crate) const MANIFEST: &str = "manifest";

/// What an intact segment contains. If the file is missing, as in version 0.4.0, a scan replaces it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The name and size of each file that a read needs.
    files: Vec<(String, u64)>,
    pub(crate) size_bytes: u64,
    /// The largest timestamp or, if no record has one, the time of the copy.
    pub(crate) timestamp_ms: i64,
    /// The same for all earlier segments of the log, if it was known. It outlives their files.
    pub(crate) earlier_timestamp_ms: Option<i64>,
    /// When the segment was copied. It is recorded only if the earlier timestamps were unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copied_at_ms: Option<i64>,
    /// Every transaction that began below this offset has ended by the end of the segment.
    pub(crate) last_stable_offset: i64,
    has_aborted: bool,
    /// The epochs of its own records, and their start offsets.
    epochs: Vec<(i32, i64)>,
}

/// A remote segment. Nothing here changes its files.
#[derive(Debug)]
pub(crate) struct RemoteSegment {
    disk: DynDisk,
    pub(crate) dir: PathBuf,
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) manifest: Manifest,
    /// Set when an access fails, and cleared by [`RemoteSegment::verify`].
    is_damaged: AtomicBool,
}

impl RemoteSegment {
    pub(crate) fn load(
        disk: &DynDisk,
        dir: PathBuf,
        (base, end): (Offset, Offset),
        now: Now,
    ) -> Result<Self> {
        let stored = checkpoint::read_json(disk, &dir.join(MANIFEST))?;
        let (disk, manifest) = (disk.clone().into_read_only(), Manifest::default());
        let empty = Self { disk, dir, base, end, manifest, is_damaged: false.into() };
        let manifest = stored.map_or_else(|| empty.access(now, |log| empty.scan(log, now)), Ok)?;
        Ok(Self { manifest, ..empty })
    }

    /// The epochs of its records and their end offsets, latest first.
    pub(crate) fn epoch_ends(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.manifest.epochs.iter().rev().scan(self.end, |end, (epoch, start)| {
            Some((LeaderEpoch(*epoch), std::mem::replace(end, Offset(*start))))
        })
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Checks every batch, and the files that describe them.
    pub(crate) fn verify(&self, now: Now) -> Result<()> {
        self.access(now, |log| self.scan(log, now))?;
        self.is_damaged.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Runs `read` on the segment as a log.
    pub(crate) fn access<T>(&self, now: Now, read: impl FnOnce(Log) -> Result<T>) -> Result<T> {
        let result = self.open(now).and_then(read);
        result.inspect_err(|_| self.is_damaged.store(true, Ordering::Relaxed))
    }

    fn open(&self, now: Now) -> Result<Log> {
        let Self { disk, dir, base, end, .. } = self;
        let opened = Segment::open(disk, dir, *base, now.wall_clock_ms);
        let epochs = checkpoint::read_leader_epochs(disk, dir);
        // Afterwards, because a file that is deleted in between would seem never to have existed.
        for (name, expected) in &self.manifest.files {
            let found = self.file_bytes(name)?;
            if found != *expected {
                return Err(self.corrupt(format!("{name} has {found} bytes, not {expected}")));
            }
        }
        let mut segment = opened?.segment;
        segment.set_next_offset(*end);
        let of = (TopicPartition::new("remote", 0), LogConfig::default());
        let mut log = Log::unloaded(OpenLog::at(disk, dir.clone(), of, *base));
        log.segments.push(segment);
        log.epochs = LeaderEpochCache::from_entries(epoch_entries(epochs?));
        (log.high_watermark, log.snapshots) = (*end, [*base].into());
        Ok(log)
    }

    fn file_bytes(&self, name: &str) -> Result<u64> {
        let path = self.dir.join(name);
        self.disk.open(&path, OpenMode::Read).and_then(|file| file.len()).at("read", &path)
    }

    fn corrupt(&self, reason: impl ToString) -> LogError {
        let source = io::Error::new(io::ErrorKind::InvalidData, reason.to_string());
        LogError::Storage { path: self.dir.clone(), action: "check", source }
    }

    /// Derives the manifest from the batches, and fails unless the other files agree with them.
    fn scan(&self, mut log: Log, now: Now) -> Result<Manifest> {
        let mut producers = log.producers_at(self.base, now)?;
        log.epochs.truncate_from_start(self.base);
        let segment = &log.segments[0];
        let (mut end, mut largest_ms, mut markers) = (self.base, -1, Vec::new());
        let file = segment.log_file()?;
        let mut scan = BatchScan::new(&*file, 0, segment.size_bytes());
        while let Step::Batch(_, view) = scan.next().map_err(segment.failed("read", files::LOG))?
            && view.base_offset() >= end
        {
            let epoch = view.partition_leader_epoch();
            if epoch > LeaderEpoch::NONE && log.epochs.epoch_at(view.base_offset()) != Some(epoch) {
                return Err(self.corrupt("the leader epoch checkpoint does not match the batches"));
            }
            let batch = batches::producer_batch(&view, view.base_offset());
            let batch = batch.map_err(|error| self.corrupt(error))?;
            let ended = batch.and_then(|batch| producers.update(&batch));
            markers.extend(ended.filter(|txn| txn.is_aborted).map(|txn| txn.last_offset));
            (end, largest_ms) = (view.next_offset(), largest_ms.max(view.max_timestamp()));
        }
        // Even compaction keeps the last batch of a segment.
        if end != self.end {
            return Err(self.corrupt(format!("the valid batches end at offset {end}")));
        }
        let aborted = segment.txn_index.all().map_err(segment.failed("read", files::TXN_INDEX))?;
        if !aborted.iter().map(|txn| txn.last_offset).eq(markers)
            || segment.largest_timestamp().timestamp_ms != largest_ms
        {
            return Err(self.corrupt("the transaction index or the time index is incomplete"));
        }
        producers.on_high_watermark(self.end);
        let names = segment.extensions().map(|extension| files::file_name(self.base, extension));
        let names = names.chain([checkpoint::LEADER_EPOCHS.to_owned()]);
        let files = names.map(|name| self.file_bytes(&name).map(|bytes| (name, bytes)));
        let epochs = log.epochs.entries().iter();
        Ok(Manifest {
            files: files.collect::<Result<_>>()?,
            size_bytes: segment.size_bytes(),
            timestamp_ms: segment.retention_timestamp_ms(),
            earlier_timestamp_ms: None,
            copied_at_ms: None,
            last_stable_offset: producers.first_unstable_offset().unwrap_or(self.end).get(),
            has_aborted: !aborted.is_empty(),
            epochs: epochs.map(|entry| (entry.epoch.get(), entry.start_offset.get())).collect(),
        })
    }

    /// Reads from `[from, to)` like [`Log::read`]. Returns the batches and a bound on their offsets.
    pub(crate) fn read(
        &self,
        (from, to): (Offset, Offset),
        max_bytes: usize,
        now: Now,
    ) -> Result<(Bytes, Offset)> {
        self.access(now, |log| {
            let data = log.read(from, max_bytes, LogOffsetMetadata::message_only(to), true)?;
            let bytes = data.records.read().at("read", &self.dir)?;
            let checked = BatchViews::new(&bytes).try_for_each(|view| view?.check_crc());
            checked.map_err(|error| self.corrupt(error))?;
            Ok((bytes, data.upper_bound_offset.min(to)))
        })
    }

    /// The transactions whose abort marker is in the segment.
    pub(crate) fn aborted(&self, now: Now) -> Result<Vec<AbortedTransaction>> {
        if !self.manifest.has_aborted {
            return Ok(Vec::new());
        }
        self.access(now, |log| match &log.segments[0].txn_index {
            index if index.is_absent() => Err(self.corrupt("the transaction index is invalid")),
            index => index.all().at("read", &self.dir),
        })
    }

    /// The epochs and producer state below `offset`, or below the batch that it divides.
    pub(crate) fn prefix(&self, offset: Offset, now: Now) -> Result<Prefix> {
        self.access(now, |mut log| {
            let offset = log.truncation_point(offset)?;
            // The epochs begin at the log start offset of the replica that made the copy.
            log.log_start_offset = log.epochs.earliest().map_or(offset, |first| first.start_offset);
            let mut prefix = log.prefix(offset, now)?;
            if bugs::is_active(HistoricalBug::RemoteProducerStateNotRestored) {
                // Bug (R04): sequence numbers and open transactions are forgotten.
                log.producers.clear(offset);
                prefix.producer_snapshot = log.producers.encode_snapshot();
            }
            Ok(prefix)
        })
    }

    /// The first record in `[from, to)` whose timestamp is at least `timestamp_ms`. With `None`, the
    /// first with the largest timestamp.
    pub(crate) fn find(
        &self,
        timestamp_ms: Option<i64>,
        (from, to): (Offset, Offset),
        now: Now,
    ) -> Result<Option<TimestampAndOffset>> {
        self.access(now, |mut log| {
            let mut largest = 0;
            if timestamp_ms.is_none() {
                log.for_each_batch(from, to, |_, _, header| {
                    largest = header.max_timestamp().max(largest);
                    Ok(true)
                })?;
            }
            log.log_start_offset = from;
            let found = log.find_by_timestamp(timestamp_ms.unwrap_or(largest))?;
            Ok(found.filter(|found| found.offset < to))
        })
    }
}
