//! Tells a broker's replicas from users' directories that are named like them, without changing either.
//!
//! The first row that matches applies.
//!
//! | directory | owner |
//! |---|---|
//! | is listed in a checkpoint | the broker, even if it has lost every file |
//! | has no file of a log | a user |
//! | has a topic id, and no log directory lists it although the shutdown was clean | unproven |
//! | has the topic id of a directory of another topic | unproven, or ambiguous if neither is listed |
//! | has `partition.metadata` or a manifest | the broker, which crashed before its next checkpoint |
//! | has only empty segments and nothing of a user | the broker, which crashed while it created the log |
//! | any other | unproven |
//!
//! An unproven or ambiguous directory is opened only if the metadata assigns its name and topic id to the broker.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use protocol::{TopicId, TopicPartition, Uuid};

use crate::checkpoint::{
    HIGH_WATERMARKS, PARTITION_METADATA, RECOVERY_POINTS, read_offsets, read_topic_id,
};
use crate::disk::{DirEntry, Disk, DiskFile, OpenMode};
use crate::error::{IoContext, LogError, Result};
use crate::files::{DirKind, METADATA_DIR, dir_kind};
use crate::manifest::{LOG_MANIFEST, Manifest, marker_version};
use crate::own_files::{is_numbered_file, partition_layout};

/// Who owns a directory that is named like a partition's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Owner {
    Broker,
    User,
    /// It has files of a log, but nothing shows that the broker put them there.
    Unproven,
    /// Its topic id is also that of another topic's directory, and no checkpoint lists either.
    Ambiguous,
}

/// What is known about a log directory before its subdirectories are read.
pub(crate) struct Evidence<'a> {
    pub(crate) log_dir: &'a Path,
    /// The partitions in its checkpoints.
    pub(crate) listed: BTreeSet<TopicPartition>,
    /// Whether it has a clean shutdown marker.
    pub(crate) is_clean: bool,
    /// All of the broker's log directories.
    pub(crate) log_dirs: &'a [PathBuf],
}

/// A directory that may hold a replica.
struct Candidate {
    partition: TopicPartition,
    path: PathBuf,
    is_listed: bool,
}

impl Evidence<'_> {
    /// The owners of the directories among `entries` that are named like partitions. Reads nothing if
    /// all of them are listed.
    pub(crate) fn owners(
        &self,
        disk: &impl Disk,
        entries: &[DirEntry],
    ) -> Result<BTreeMap<TopicPartition, Owner>> {
        let (mut owners, mut logs) = (BTreeMap::new(), Vec::new());
        for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != METADATA_DIR) {
            let DirKind::Partition(partition) = dir_kind(&entry.name) else { continue };
            let (path, is_listed) =
                (self.log_dir.join(&entry.name), self.listed.contains(&partition));
            let owner = if is_listed { Owner::Broker } else { owner_by_files(disk, &path)? };
            owners.insert(partition.clone(), owner);
            if owner == Owner::Broker {
                logs.push(Candidate { partition, path, is_listed });
            }
        }
        if logs.iter().any(|log| !log.is_listed) {
            owners.extend(self.find_copies(disk, logs)?);
        }
        Ok(owners)
    }

    /// The unlisted directories among `logs` that may be copies of a partition under another name.
    fn find_copies(
        &self,
        disk: &impl Disk,
        mut logs: Vec<Candidate>,
    ) -> Result<Vec<(TopicPartition, Owner)>> {
        let mut is_complete = self.is_clean && self.has_intact_checkpoint(disk);
        for other in self.log_dirs.iter().filter(|other| *other != self.log_dir) {
            // Another directory's failure must not fail this one.
            let listed = listed_partitions(disk, other);
            is_complete &= listed.is_ok();
            logs.extend(listed.into_iter().flatten().map(|partition| Candidate {
                path: other.join(partition.to_string()),
                partition,
                is_listed: true,
            }));
        }
        if !is_complete && logs.iter().all(|log| log.partition.topic == logs[0].partition.topic) {
            return Ok(Vec::new());
        }
        let mut by_id: BTreeMap<TopicId, Vec<&Candidate>> = BTreeMap::new();
        for log in &logs {
            match stored_topic_id(disk, &log.path) {
                Ok(Some(topic_id)) => by_id.entry(topic_id).or_default().push(log),
                Err(error) if !log.is_listed => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        // An operator may move a replica to another log directory.
        let listed =
            BTreeSet::from_iter(logs.iter().filter(|log| log.is_listed).map(|log| &log.partition));
        let mut copies = Vec::new();
        for sharing in by_id.values() {
            let topics = BTreeSet::from_iter(sharing.iter().map(|log| &log.partition.topic));
            let original = sharing.iter().find(|log| log.is_listed).map(|log| &log.partition.topic);
            for log in sharing.iter().filter(|log| !listed.contains(&log.partition)) {
                if is_complete || original.is_some_and(|topic| *topic != log.partition.topic) {
                    copies.push((log.partition.clone(), Owner::Unproven));
                } else if original.is_none() && topics.len() > 1 {
                    copies.push((log.partition.clone(), Owner::Ambiguous));
                }
            }
        }
        Ok(copies)
    }

    /// Whether the recovery points are as they were written. A clean shutdown lists every log there.
    fn has_intact_checkpoint(&self, disk: &impl Disk) -> bool {
        let file = disk.open(&self.log_dir.join(RECOVERY_POINTS), OpenMode::Read);
        file.and_then(|file| file.len()).is_ok_and(|size_bytes| size_bytes > 0)
            && read_offsets(disk, self.log_dir, RECOVERY_POINTS).is_ok()
    }
}

/// The partitions in the checkpoints of a log directory. A corrupt checkpoint lists none.
pub(crate) fn listed_partitions(
    disk: &impl Disk,
    log_dir: &Path,
) -> Result<BTreeSet<TopicPartition>> {
    let mut listed = BTreeSet::new();
    for name in [RECOVERY_POINTS, HIGH_WATERMARKS] {
        match read_offsets(disk, log_dir, name) {
            Err(LogError::CorruptFile { .. }) => {}
            read => listed.extend(read?.into_keys()),
        }
    }
    Ok(listed)
}

/// The owner of a directory that no checkpoint lists, as far as its own files show.
pub(crate) fn owner_by_files(disk: &impl Disk, dir: &Path) -> Result<Owner> {
    let entries = match disk.list(dir) {
        // Highwater can read the directories that it creates.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(Owner::User),
        listed => listed.at("list", dir)?,
    };
    let own = Vec::from_iter(entries.iter().filter(|entry| partition_layout(entry).is_some()));
    let identifies_log = |name: &str| {
        [PARTITION_METADATA, LOG_MANIFEST].contains(&name) || marker_version(name).is_some()
    };
    if own.is_empty() {
        return Ok(Owner::User);
    }
    if own.iter().any(|entry| identifies_log(&entry.name)) {
        return Ok(Owner::Broker);
    }
    if own.len() < entries.len() {
        return Ok(Owner::Unproven);
    }
    for entry in own.iter().filter(|entry| is_numbered_file(&entry.name)) {
        let path = dir.join(&entry.name);
        match disk.open(&path, OpenMode::Read).and_then(|file| file.len()) {
            Ok(0) => {}
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => {
                return Err(error).at("read", &path);
            }
            _ => return Ok(Owner::Unproven),
        }
    }
    Ok(Owner::Broker)
}

/// The topic id that recovery would find in `dir`.
pub(super) fn stored_topic_id(disk: &impl Disk, dir: &Path) -> Result<Option<TopicId>> {
    match read_topic_id(disk, dir) {
        Ok(None) | Err(LogError::CorruptFile { .. }) => {
            let manifest = Manifest::read(disk, dir, 0)?;
            Ok(manifest.and_then(|(manifest, _)| Uuid::from_base64(&manifest.topic_id?)))
        }
        read => read,
    }
}
