//! Cached access to a log directory's offset checkpoints.
//!
//! Entries are keyed by partition name, without a topic id, and outlive a deleted partition until
//! the next write, up to a minute later. A recreated topic must not inherit them: a stale log start
//! offset, for example, would empty its log after a crash. Truncation likewise invalidates offsets
//! above the new log end.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol::{Offset, TopicPartition};

use crate::checkpoint::{self, PartitionOffsets};
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};

pub(crate) const NAMES: [&str; 4] = [
    checkpoint::HIGH_WATERMARKS,
    checkpoint::RECOVERY_POINTS,
    checkpoint::LOG_START_OFFSETS,
    checkpoint::CLEANER_OFFSETS,
];

/// The checkpoints of the log directory at `path`.
#[derive(Debug)]
pub(crate) struct DirCheckpoints {
    disk: DynDisk,
    path: PathBuf,
    /// The contents of each file that has been read or written.
    cache: Mutex<BTreeMap<&'static str, PartitionOffsets>>,
    /// Whether the files are written with checksums and the logs have manifests, unlike Kafka's.
    pub(crate) is_checked: AtomicBool,
}

impl DirCheckpoints {
    pub(crate) fn new(disk: DynDisk, path: PathBuf) -> Self {
        Self { disk, path, cache: Mutex::default(), is_checked: AtomicBool::new(true) }
    }

    /// Reloads the file, bypassing the cache.
    pub(crate) fn read(&self, name: &'static str) -> Result<PartitionOffsets> {
        self.cache.lock().remove(name);
        self.with_offsets(name, PartitionOffsets::clone)
    }

    fn write_file(&self, name: &str, offsets: &PartitionOffsets) -> Result<()> {
        if self.is_checked.load(Ordering::Relaxed) {
            checkpoint::write_checked_offsets(&self.disk, &self.path, name, offsets)
        } else {
            checkpoint::write_offsets(&self.disk, &self.path, name, offsets)
        }
    }

    /// Replaces the file unless its contents are unchanged.
    pub(crate) fn write(&self, name: &'static str, offsets: &PartitionOffsets) -> Result<()> {
        let mut cache = self.cache.lock();
        if cache.get(name) == Some(offsets) {
            return Ok(());
        }
        // A failed write may leave either version, so invalidate the cache first.
        cache.remove(name);
        self.write_file(name, offsets)?;
        cache.insert(name, offsets.clone());
        Ok(())
    }

    /// Removes stale entries for `partition` before its log is created. Entries of other deleted
    /// partitions are removed in the same write, since a recreated topic usually has many.
    pub(crate) fn remove_stale(&self, partition: &TopicPartition) -> Result<()> {
        let mut dirs = None;
        for name in NAMES {
            if !self.with_offsets(name, |offsets| offsets.contains_key(partition))? {
                continue;
            }
            if dirs.is_none() {
                let entries = self.disk.list(&self.path).at("list", &self.path)?;
                dirs = Some(entries.into_iter().map(|entry| entry.name).collect::<BTreeSet<_>>());
            }
            let mut offsets = self.with_offsets(name, PartitionOffsets::clone)?;
            offsets.retain(|other, _| {
                let exists = |dirs: &BTreeSet<_>| dirs.contains(&other.to_string());
                other != partition && dirs.as_ref().is_some_and(exists)
            });
            self.write(name, &offsets)?;
        }
        Ok(())
    }

    /// Sets or removes one partition's entry.
    pub(crate) fn set(
        &self,
        name: &'static str,
        partition: &TopicPartition,
        offset: Option<Offset>,
    ) -> Result<()> {
        let mut offsets = self.with_offsets(name, PartitionOffsets::clone)?;
        match offset {
            Some(offset) => offsets.insert(partition.clone(), offset),
            None => offsets.remove(partition),
        };
        self.write(name, &offsets)
    }

    /// Caps the partition's entries at `offset`. Must precede truncation.
    pub(crate) fn lower(&self, partition: &TopicPartition, offset: Offset) -> Result<()> {
        for name in NAMES {
            let is_above = |at: &Offset| *at > offset;
            if self.with_offsets(name, |offsets| offsets.get(partition).is_some_and(is_above))? {
                let mut offsets = self.with_offsets(name, PartitionOffsets::clone)?;
                offsets.insert(partition.clone(), offset);
                self.write(name, &offsets)?;
            }
        }
        Ok(())
    }

    fn with_offsets<T>(
        &self,
        name: &'static str,
        at: impl FnOnce(&PartitionOffsets) -> T,
    ) -> Result<T> {
        let mut cache = self.cache.lock();
        if !cache.contains_key(name) {
            cache.insert(name, self.read_file(name)?);
        }
        Ok(at(cache.entry(name).or_default()))
    }

    /// A missing or corrupt checkpoint is treated as empty. The manifests have the log start offsets, and
    /// a lower value of any other offset only costs extra work.
    fn read_file(&self, name: &str) -> Result<PartitionOffsets> {
        match checkpoint::read_offsets(&self.disk, &self.path, name) {
            Err(error @ LogError::CorruptFile { .. }) => {
                tracing::warn!(%error, "ignoring a corrupt checkpoint");
                Ok(PartitionOffsets::new())
            }
            read => read,
        }
    }
}
