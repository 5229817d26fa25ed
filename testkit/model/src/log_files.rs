//! Reads, shortens and corrupts a replica's log through its files, on a real or simulated disk.

mod appended;

use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use protocol::records::{
    BatchBuilder, BatchView, BatchViews, ProducerStamp, ReadBuffer, ReadLimits, TimestampType,
};
use protocol::{Offset, TopicPartition};
use storage::log_dir::partition_in_other_case;
use storage::own_files::is_numbered_file;
use storage::{Disk, DiskFile, DynDisk, OpenMode, checkpoint};
use testkit_client::intact_batches;
use testkit_client::inverted_checksum::{CHECKSUM_POSITION, REPAIRABLE_MASK, original_checksum};

use crate::Record;
use crate::driver::NodeFiles;

pub(crate) use appended::{Appended, LogCursor};

/// The files of one replica.
#[derive(Debug)]
pub struct ReplicaFiles {
    disk: DynDisk,
    log_dir: PathBuf,
    partition: TopicPartition,
}

/// The records of a replica, with the first damage among them.
#[derive(Debug, Default)]
pub(crate) struct ReplicaRead {
    pub(crate) records: Vec<Record>,
    /// The base offset of the first segment that was read.
    pub(crate) base_offset: i64,
    /// Whether the files record that earlier segments are only in the remote tier.
    pub(crate) is_tiered: bool,
    pub(crate) damage: Option<LogDamage>,
}

/// Damage to a log, with a description that names its offset and file.
#[derive(Debug)]
pub(crate) enum LogDamage {
    /// The last write was interrupted or is in progress.
    TornTail(String),
    Corrupt(String),
}

impl ReplicaFiles {
    /// Finds a partition among a node's log directories.
    ///
    /// # Errors
    /// It is in none of the readable directories, and another cannot be read.
    pub fn find(files: &NodeFiles, topic: &str, partition: i32) -> Result<Option<Self>> {
        let partition = TopicPartition::new(topic, partition);
        let mut result = Ok(None);
        for log_dir in &files.log_dirs {
            match has_dir(&files.disk, log_dir, &partition) {
                Ok(true) => {
                    let (disk, log_dir) = (files.disk.clone(), log_dir.clone());
                    return Ok(Some(Self { disk, log_dir, partition }));
                }
                Ok(false) => {}
                Err(error) => {
                    result = Err(error).context(format!("cannot read {}", log_dir.display()));
                }
            }
        }
        result
    }

    fn dir(&self) -> PathBuf {
        self.log_dir.join(self.partition.to_string())
    }

    /// The segments, indexes and producer snapshots, with the offsets in their names, in order.
    fn numbered_files(&self) -> Result<Vec<(i64, PathBuf)>> {
        let dir = self.dir();
        let entries = self.disk.list(&dir).context(format!("cannot list {}", dir.display()))?;
        let numbered =
            entries.iter().filter(|entry| is_numbered_file(&entry.name)).filter_map(|entry| {
                Some((entry.name.split_once('.')?.0.parse().ok()?, dir.join(&entry.name)))
            });
        Ok(numbered.collect())
    }

    /// Reads the last `limit` data records at or after offset `from`. It skips the rest of a
    /// segment from a torn or damaged batch on, and does not read the remote tier.
    ///
    /// # Errors
    /// A file cannot be read, which can happen while the broker deletes segments.
    pub fn read_last(&self, from: i64, limit: usize) -> Result<Vec<Record>> {
        Ok(self.read_checked(from, limit)?.records)
    }

    /// Like [`ReplicaFiles::read_last`], and also reports what it skipped.
    pub(crate) fn read_checked(&self, from: i64, limit: usize) -> Result<ReplicaRead> {
        let files = self.numbered_files()?;
        let is_tiered = files.iter().any(|(_, it)| it.extension().is_some_and(|it| it == "tiered"));
        let mut read = ReplicaRead { is_tiered, ..ReplicaRead::default() };
        let segments = files.iter().rev().filter(|(_, path)| is_segment(path));
        for (later_segments, (base, path)) in segments.enumerate() {
            let bytes = self.disk.open(path, OpenMode::Read).and_then(|file| file.read_all());
            let bytes = bytes.context(format!("cannot read {}", path.display()))?;
            let (batches, damage) = intact_batches(&bytes, *base);
            if let Some(damage) = damage {
                let text = format!("{damage} (byte {} of {})", damage.position, path.display());
                let is_tail = later_segments == 0 && damage.is_torn_write(&bytes);
                read.damage = Some(if is_tail {
                    LogDamage::TornTail(text)
                } else {
                    LogDamage::Corrupt(text)
                });
            }
            let records = Self::last_records(&batches, from, limit - read.records.len())?;
            read.records.splice(..0, records);
            read.base_offset = *base;
            if read.records.len() == limit || *base <= from {
                break;
            }
        }
        Ok(read)
    }

    /// The offset after the last intact batch of the last segment, or 0 without a segment.
    pub(crate) fn log_end(&self) -> Result<i64> {
        let files = self.numbered_files()?;
        let Some((base, path)) = files.iter().rfind(|(_, path)| is_segment(path)) else {
            return Ok(0);
        };
        let bytes = self.disk.open(path, OpenMode::Read).and_then(|file| file.read_all())?;
        Ok(intact_batches(&bytes, *base).0.last().map_or(*base, |batch| batch.next_offset().get()))
    }

    /// The last `limit` data records of `batches` at or after offset `from`.
    fn last_records(
        batches: &[BatchView<'_>],
        from: i64,
        limit: usize,
    ) -> Result<VecDeque<Record>> {
        let mut records = VecDeque::new();
        Record::decode_all(batches, from, |record| {
            records.push_back(record);
            if records.len() > limit {
                records.pop_front();
            }
        })?;
        Ok(records)
    }

    /// Removes the records at and after `end` from a stopped broker's replica, and marks its
    /// shutdown as unclean so that it rebuilds its indexes, epochs and producer state.
    ///
    /// If `end` is inside a batch, the batch is rewritten and its base offset is returned.
    pub(crate) fn shorten(&self, end: i64) -> Result<Option<i64>> {
        let disk = &self.disk;
        checkpoint::remove_clean_shutdown(disk, &self.log_dir)?;
        storage::log_dir::forget_incarnations(disk, &self.log_dir)?;
        let (kept, later): (Vec<_>, Vec<_>) =
            self.numbered_files()?.into_iter().partition(|(offset, _)| *offset <= end);
        let last = kept.iter().rfind(|(_, path)| is_segment(path));
        let (base, path) = last.context(format!("no segment contains offset {end}"))?;
        self.lower_checkpoint(checkpoint::RECOVERY_POINTS, *base)?;
        self.lower_checkpoint(checkpoint::HIGH_WATERMARKS, end)?;
        self.lower_checkpoint(checkpoint::CLEANER_OFFSETS, end)?;
        storage::internal::disown_manifest(disk, &self.dir())?;
        let copied = self.dir().join(storage::internal::REMOTE_COPY_CHECKPOINT);
        if disk.exists(&copied)? {
            disk.remove_file(&copied)?;
        }
        for (_, path) in later.iter().rev() {
            disk.remove_file(path)?;
        }
        let segment = disk.open(path, OpenMode::ReadWrite)?;
        let bytes = segment.read_all()?;
        let (mut position, mut prefix) = (0, None);
        for batch in BatchViews::new(&bytes).map_while(Result::ok) {
            if batch.next_offset().get() > end {
                if batch.base_offset().get() < end {
                    prefix = Some((batch.base_offset().get(), prefix_of(&batch, end)?));
                }
                break;
            }
            position += batch.as_bytes().len() as u64;
        }
        segment.set_len(position)?;
        if let Some((_, bytes)) = &prefix {
            segment.write_at(&[bytes], position)?;
        }
        segment.sync_data()?;
        disk.sync_dir(&self.dir())?;
        Ok(prefix.map(|(base_offset, _)| base_offset))
    }

    /// Inverts the checksum of the batch that holds `offset`, unless that has been done. Returns the
    /// batch's offsets, or `None` if there is no such batch.
    pub(crate) fn corrupt(&self, offset: i64, is_repairable: bool) -> Result<Option<Range<i64>>> {
        let files = self.numbered_files()?;
        let found = files.iter().rfind(|(base, path)| *base <= offset && is_segment(path));
        let Some((_, path)) = found else { return Ok(None) };
        let segment = self.disk.open(path, OpenMode::ReadWrite)?;
        let (bytes, mut start) = (segment.read_all()?, 0);
        for batch in BatchViews::new(&bytes).map_while(Result::ok) {
            let offsets = batch.base_offset().get()..batch.next_offset().get();
            if offsets.contains(&offset) {
                let mask = if is_repairable { REPAIRABLE_MASK } else { u32::MAX };
                let inverted = original_checksum(&batch)? ^ mask;
                segment.write_at(&[&inverted.to_be_bytes()], (start + CHECKSUM_POSITION) as u64)?;
                segment.sync_data()?;
                return Ok(Some(offsets));
            }
            start += batch.as_bytes().len();
        }
        Ok(None)
    }

    fn lower_checkpoint(&self, name: &str, limit: i64) -> Result<()> {
        let mut offsets = checkpoint::read_offsets(&self.disk, &self.log_dir, name)?;
        if let Some(offset) = offsets.get_mut(&self.partition).filter(|it| it.get() > limit) {
            *offset = Offset(limit);
            checkpoint::write_offsets(&self.disk, &self.log_dir, name, &offsets)?;
        }
        Ok(())
    }
}

/// Leaves a crashed Apache Kafka broker's logs as a power loss would at worst: each ends at its
/// checkpointed recovery point. The metadata log is synced on every append, and stays.
///
/// # Errors
/// A file cannot be read or written.
pub fn discard_unsynced_records(files: &NodeFiles) -> Result<()> {
    for log_dir in &files.log_dirs {
        let synced = checkpoint::read_offsets(&files.disk, log_dir, checkpoint::RECOVERY_POINTS)?;
        for entry in files.disk.list(log_dir)? {
            let Some((topic, index)) = entry.name.rsplit_once('-') else { continue };
            let Some(index) = index.parse().ok().filter(|_| topic != "__cluster_metadata") else {
                continue;
            };
            let (disk, partition) = (files.disk.clone(), TopicPartition::new(topic, index));
            let end = synced.get(&partition).map_or(0, |offset| offset.get());
            let replica = ReplicaFiles { disk, log_dir: log_dir.clone(), partition };
            let first = replica.numbered_files()?.into_iter().find(|(_, path)| is_segment(path));
            if let Some((base, _)) = first {
                replica.shorten(end.max(base))?;
            }
        }
        // What was synced stays so. With a lower recovery point, the next power loss would take it.
        if !synced.is_empty() {
            checkpoint::write_offsets(&files.disk, log_dir, checkpoint::RECOVERY_POINTS, &synced)?;
        }
    }
    Ok(())
}

/// On a case-insensitive volume, a directory of that name may be another topic's.
fn has_dir(disk: &DynDisk, log_dir: &Path, partition: &TopicPartition) -> std::io::Result<bool> {
    Ok(disk.exists(&log_dir.join(partition.to_string()))?
        && partition_in_other_case(disk, log_dir, partition)?.is_none())
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// Encodes a batch again with only its records below `end`.
fn prefix_of(batch: &BatchView<'_>, end: i64) -> Result<Vec<u8>> {
    let mut builder = BatchBuilder::new(batch.base_offset())
        .leader_epoch(batch.partition_leader_epoch())
        .compression(batch.compression()?)
        .producer(ProducerStamp {
            id: batch.producer_id(),
            epoch: batch.producer_epoch(),
            base_sequence: batch.base_sequence(),
        });
    if batch.is_transactional() {
        builder = builder.transactional();
    }
    if batch.timestamp_type() == TimestampType::LogAppendTime {
        builder = builder.log_append_time(batch.max_timestamp());
    }
    if let Some(horizon) = batch.delete_horizon() {
        builder = builder.delete_horizon(horizon);
    }
    let mut buffer = ReadBuffer::default();
    for record in batch.records(&mut buffer, ReadLimits::default().batch_bytes)? {
        let record = record?;
        if record.offset.get() < end {
            let headers = record.headers.map(|header| (header.key, header.value));
            builder.append_at(
                record.offset,
                record.timestamp,
                record.key,
                record.value,
                headers,
            )?;
        }
    }
    builder.extend_last_offset(Offset(end - 1));
    Ok(builder.build()?.into())
}
