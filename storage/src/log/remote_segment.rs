//! One segment in the remote tier: its summary, how much of it belongs to a replica's log (R03), and
//! reads of its files.

use std::io;
use std::path::PathBuf;

use protocol::{Offset, TopicPartition};
use replication::LeaderEpochCache;
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;

use super::{Log, OpenLog, Prefix, TimestampAndOffset, epoch_entries};
use crate::checkpoint;
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::files;
use crate::segment::Segment;
use crate::txn_index::AbortedTransaction;

/// The summary of a remote segment, which never changes.
#[derive(Debug)]
pub(crate) struct RemoteSegment {
    disk: DynDisk,
    dir: PathBuf,
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) size_bytes: u64,
    pub(crate) timestamp_ms: i64,
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The epochs of its own records.
    epochs: LeaderEpochCache,
}

impl RemoteSegment {
    pub(crate) fn load(
        disk: &DynDisk,
        dir: PathBuf,
        (base, end): (Offset, Offset),
        now: Now,
    ) -> Result<Self> {
        let (disk, aborted, epochs) = (disk.clone(), Vec::new(), LeaderEpochCache::new());
        let empty = Self { disk, dir, base, end, size_bytes: 0, timestamp_ms: -1, aborted, epochs };
        let Log { segments, mut epochs, .. } = empty.open(now)?;
        epochs.truncate_from_start(base);
        let segment = &segments[0];
        let aborted = segment.txn_index.all().map_err(segment.failed("read", files::TXN_INDEX))?;
        let (size_bytes, timestamp_ms) = (segment.size_bytes(), segment.retention_timestamp_ms());
        Ok(Self { size_bytes, timestamp_ms, aborted, epochs, ..empty })
    }

    /// Opens the files without recovering them, because other brokers use them too.
    pub(crate) fn open(&self, now: Now) -> Result<Log> {
        let Self { disk, dir, base, end, .. } = self;
        let mut opened = Segment::open(disk, dir, *base, now.wall_clock_ms)?;
        let epochs = checkpoint::read_leader_epochs(disk, dir)?;
        // During a deletion, files that are optional would seem never to have existed.
        if !disk.exists(dir).at("stat", dir)? {
            return Err(io::Error::from(io::ErrorKind::NotFound)).at("open", dir);
        }
        if opened.needs_recovery || epochs.is_empty() {
            return Err(self.corrupt("an index or the leader epoch checkpoint"));
        }
        opened.segment.set_next_offset(*end);
        let of = (TopicPartition::new("remote", 0), LogConfig::default());
        let mut log = Log::unloaded(OpenLog::at(disk, dir.clone(), of, *base));
        log.segments.push(opened.segment);
        log.epochs = LeaderEpochCache::from_entries(epoch_entries(epochs));
        (log.high_watermark, log.snapshots) = (*end, [*base, *end].into());
        Ok(log)
    }

    fn corrupt(&self, what: &str) -> LogError {
        let reason = format!("{what} is missing or corrupt");
        LogError::CorruptFile { path: self.dir.clone(), position: 0, reason }
    }

    /// The offset at which the segment ends, or leaves the history of a log with these epochs. Two
    /// logs that have a record of the same epoch at one offset are equal up to there (INV-I1).
    pub(crate) fn common_end(&self, epochs: &LeaderEpochCache, log_end: Offset) -> Offset {
        if bugs::is_active(HistoricalBug::RemoteEpochsIgnored) {
            return self.end; // Bug (R03): an unclean election may have abandoned these records.
        }
        let common = self.epochs.entries().iter().rev().find_map(|own| {
            epochs.entries().binary_search_by_key(&own.epoch, |entry| entry.epoch).ok()?;
            let own_end = self.epochs.end_offset_for(own.epoch, self.end).end_offset;
            Some(own_end.min(epochs.end_offset_for(own.epoch, log_end).end_offset))
        });
        common.unwrap_or(self.base)
    }

    /// The epochs and producer state below `offset`, or below the batch that it divides.
    pub(crate) fn prefix(&self, offset: Offset, now: Now) -> Result<Prefix> {
        let mut log = self.open(now)?;
        let offset = log.truncation_point(offset)?;
        let mut prefix = log.prefix(offset, now)?;
        if !log.snapshots.contains(&self.base) {
            return Err(self.corrupt("the producer snapshot"));
        }
        if bugs::is_active(HistoricalBug::RemoteProducerStateNotRestored) {
            // Bug (R04): sequence numbers and open transactions are forgotten.
            log.producers.clear(offset);
            prefix.producer_snapshot = log.producers.encode_snapshot();
        }
        Ok(prefix)
    }

    /// The first record in `[from, to)` whose timestamp is at least `timestamp_ms`. With `None`, the
    /// first with the largest timestamp.
    pub(crate) fn find(
        &self,
        timestamp_ms: Option<i64>,
        (from, to): (Offset, Offset),
        now: Now,
    ) -> Result<Option<TimestampAndOffset>> {
        let mut log = self.open(now)?;
        let mut largest = 0;
        if timestamp_ms.is_none() {
            log.for_each_batch(from, to, |_, _, header| {
                largest = header.max_timestamp().max(largest);
                Ok(true)
            })?;
        }
        log.log_start_offset = from;
        Ok(log.find_by_timestamp(timestamp_ms.unwrap_or(largest))?.filter(|it| it.offset < to))
    }
}
