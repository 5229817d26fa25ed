//! The offset checkpoints of a log directory: each line is about one partition, by name alone.
//!
//! A partition that is deleted leaves its lines behind until the next write of the files, up to a minute. They say
//! nothing of a topic that gets the name in the meantime: with the old log start, say, it would be emptied after a
//! crash. And where a log is cut, what they say of the offsets above the cut is true no more.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use parking_lot::Mutex;
use protocol::{Offset, TopicPartition};

use crate::checkpoint::{self, PartitionOffsets};
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};

const NAMES: [&str; 4] = [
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
    /// What the files say, of those that were read or written.
    known: Mutex<BTreeMap<&'static str, PartitionOffsets>>,
}

impl DirCheckpoints {
    pub(crate) fn new(disk: DynDisk, path: PathBuf) -> Self {
        Self { disk, path, known: Mutex::default() }
    }

    /// What the file says now, whoever wrote it.
    pub(crate) fn read(&self, name: &'static str) -> Result<PartitionOffsets> {
        self.known.lock().remove(name);
        self.look(name, PartitionOffsets::clone)
    }

    /// Replaces the file, unless it says the same already.
    pub(crate) fn write(&self, name: &'static str, offsets: &PartitionOffsets) -> Result<()> {
        let mut known = self.known.lock();
        if known.get(name) == Some(offsets) {
            return Ok(());
        }
        // After a failure nobody knows which of the two the file holds: it is read again.
        known.remove(name);
        checkpoint::write_offsets(&self.disk, &self.path, name, offsets)?;
        known.insert(name, offsets.clone());
        Ok(())
    }

    /// Before the log of `partition` is made: strikes out what the files say of an earlier one of that name, and
    /// with it of all others that are gone, since a topic goes and comes back with many partitions.
    pub(crate) fn forget(&self, partition: &TopicPartition) -> Result<()> {
        let mut folders = None;
        for name in NAMES {
            if !self.look(name, |offsets| offsets.contains_key(partition))? {
                continue;
            }
            if folders.is_none() {
                let entries = self.disk.list(&self.path).at("list", &self.path)?;
                folders =
                    Some(entries.into_iter().map(|entry| entry.name).collect::<BTreeSet<_>>());
            }
            let mut offsets = self.look(name, PartitionOffsets::clone)?;
            offsets.retain(|other, _| {
                let is_there = |folders: &BTreeSet<_>| folders.contains(&other.to_string());
                other != partition && folders.as_ref().is_some_and(is_there)
            });
            self.write(name, &offsets)?;
        }
        Ok(())
    }

    /// Before the log of `partition` is cut: no file says more of it than `offset` from then on.
    pub(crate) fn lower(&self, partition: &TopicPartition, offset: Offset) -> Result<()> {
        for name in NAMES {
            let is_above = |at: &Offset| *at > offset;
            if self.look(name, |offsets| offsets.get(partition).is_some_and(is_above))? {
                let mut offsets = self.look(name, PartitionOffsets::clone)?;
                offsets.insert(partition.clone(), offset);
                self.write(name, &offsets)?;
            }
        }
        Ok(())
    }

    fn look<T>(&self, name: &'static str, at: impl FnOnce(&PartitionOffsets) -> T) -> Result<T> {
        let mut known = self.known.lock();
        if !known.contains_key(name) {
            known.insert(name, self.read_file(name)?);
        }
        Ok(at(known.entry(name).or_default()))
    }

    /// Without the cleaner's file, or when it does not hold together, the cleaner begins again at the logs'
    /// starts: it does more than it must and nothing wrong.
    fn read_file(&self, name: &str) -> Result<PartitionOffsets> {
        match checkpoint::read_offsets(&self.disk, &self.path, name) {
            Err(error @ LogError::CorruptFile { .. }) if name == checkpoint::CLEANER_OFFSETS => {
                tracing::warn!(%error, "the cleaner begins again");
                Ok(PartitionOffsets::new())
            }
            read => read,
        }
    }
}
