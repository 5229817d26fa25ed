//! The remote tier (KIP-405): a directory that all brokers share. Its listing is the metadata.
//!
//! | path in a partition's directory | meaning |
//! |---|---|
//! | `<base>-<end>-<leader epoch>` | a segment, as copied by the leader of that epoch |
//! | the same with `-2` | that leader's second copy, because the first is unreadable |
//! | the same with `.tmp` | a copy that is in progress, or that a crash has interrupted |
//! | the same with `.deleted` | a deletion that is in progress |
//! | `<leader epoch>-<offset>.leader` | this leader may have deleted the segments below the offset (R05) |
//!
//! Every change takes effect through one rename or creation. Segments of different leaders can
//! overlap or contradict each other; [`RemoteLog`] selects those of one replica.

mod log;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use replication::time::Now;

use crate::disk::{Disk, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::files;
use crate::log::{RemoteSegment, Upload, remove_partition_dir};
use crate::segment::remove_if_exists;
pub use log::{Coverage, RemoteLog, RemoteRecords};

/// Leaves room for the topic id in a directory name.
const MAX_TOPIC_CHARS: usize = 200;

/// The directory of a topic in the tier at `root`.
pub fn topic_dir(root: &Path, topic: &str, id: TopicId) -> PathBuf {
    root.join(format!("{topic:.MAX_TOPIC_CHARS$}-{}", id.to_base64()))
}

/// A name in a partition's directory.
#[derive(Clone, Copy, Debug)]
enum Entry {
    Segment(Offset, Offset),
    Copying(LeaderEpoch),
    Deleting,
    Leader(LeaderEpoch, Offset),
}

impl Entry {
    fn parse(name: &str) -> Option<Entry> {
        let (stem, suffix) = name.split_once('.').unwrap_or((name, ""));
        let numbers: Vec<i64> = stem.split('-').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let epoch = |number: i64| i32::try_from(number).ok().map(LeaderEpoch);
        Some(match (suffix, &numbers[..]) {
            ("", &[base, end, _, ..]) if base < end => Entry::Segment(Offset(base), Offset(end)),
            (files::TEMPORARY, &[_, _, of, ..]) => Entry::Copying(epoch(of)?),
            (files::DELETED, &[_, _, _, ..]) => Entry::Deleting,
            ("leader", &[of, offset]) => Entry::Leader(epoch(of)?, Offset(offset)),
            _ => return None,
        })
    }
}

/// One partition's directory, as it was when it was listed.
#[derive(Debug)]
pub struct Listing {
    disk: DynDisk,
    dir: PathBuf,
    entries: Vec<(Entry, String)>,
    /// By name, which sorts them by base offset.
    segments: BTreeMap<String, Arc<RemoteSegment>>,
    /// Whether `segments` lacks one of the entries, and has no other copy of it.
    is_partial: bool,
}

/// A segment that has been written, but that nobody sees before [`Copied::commit`].
#[derive(Debug)]
pub struct Copied {
    disk: DynDisk,
    path: PathBuf,
}

impl Copied {
    /// Adds the segment to the tier and returns its path. Even a deposed leader may do this.
    ///
    /// # Errors
    /// A storage failure, or a later leader has removed the copy.
    pub fn commit(self) -> Result<PathBuf> {
        let temporary = self.path.with_extension(files::TEMPORARY);
        self.disk.rename(&temporary, &self.path).at("rename", &temporary)?;
        Ok(self.path)
    }
}

impl Listing {
    /// Lists a partition, and reads the segments that `known` lacks. An unreadable one is left out.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn read(
        (disk, root): (&DynDisk, &Path),
        id: &TopicIdPartition,
        known: Option<&Listing>,
        now: Now,
    ) -> Result<Listing> {
        let name = &id.topic_partition;
        let dir = topic_dir(root, &name.topic, id.topic_id).join(name.partition.to_string());
        let names = match disk.list(&dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.at("list", &dir)?,
        };
        let parsed = names.into_iter().filter_map(|it| Some((Entry::parse(&it.name)?, it.name)));
        let entries: Vec<_> = parsed.collect();
        let (mut segments, mut unreadable) = (BTreeMap::new(), Vec::new());
        for (entry, name) in &entries {
            let Entry::Segment(base, end) = *entry else { continue };
            let load = || RemoteSegment::load(disk, dir.join(name), (base, end), now).map(Arc::new);
            match known.and_then(|it| it.segments.get(name)).cloned().map_or_else(load, Ok) {
                Ok(segment) => drop(segments.insert(name.clone(), segment)),
                Err(error) => {
                    tracing::warn!(%error, "cannot read a remote segment");
                    unreadable.push((base, end));
                }
            }
        }
        let is_loaded = |range: &_| segments.values().any(|it| (it.base, it.end) == *range);
        let is_partial = !unreadable.iter().all(is_loaded);
        Ok(Listing { disk: disk.clone(), dir, entries, segments, is_partial })
    }

    fn leaders(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.entries.iter().filter_map(|(entry, _)| match *entry {
            Entry::Leader(epoch, offset) => Some((epoch, offset)),
            _ => None,
        })
    }

    /// Whether a later leader has claimed the directory, so that this one must not change it.
    pub fn fences(&self, leader_epoch: LeaderEpoch) -> bool {
        self.leaders().any(|(epoch, _)| epoch > leader_epoch)
    }

    /// The end of the last segment of any history.
    pub fn end(&self) -> Offset {
        let ends = self.entries.iter().filter_map(|(entry, _)| match entry {
            Entry::Segment(_, end) => Some(*end),
            _ => None,
        });
        ends.max().unwrap_or_default()
    }

    /// Claims the directory for a leader, and deletes the segments that end at or below `start` and the
    /// remains of interrupted work. An abandoned segment above `start` stays, because another unclean
    /// election can bring its history back.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn claim_and_delete(&self, leader_epoch: LeaderEpoch, start: Offset) -> Result<()> {
        let Self { disk, dir, .. } = self;
        let offset = self.leaders().map(|(_, offset)| offset).fold(start, Offset::max);
        if !self.leaders().any(|claim| claim == (leader_epoch, offset)) {
            disk.create_dir_all(dir).at("create", dir)?;
            let marker = dir.join(format!("{leader_epoch}-{offset}.leader"));
            disk.open(&marker, OpenMode::Create).at("create", &marker)?;
            for dir in dir.ancestors().take(if self.entries.is_empty() { 3 } else { 1 }) {
                disk.sync_dir(dir).at("sync", dir)?;
            }
        }
        for (entry, name) in &self.entries {
            let path = dir.join(name);
            match *entry {
                Entry::Leader(epoch, below) if (epoch, below) != (leader_epoch, offset) => {
                    remove_if_exists(disk, &path)?;
                }
                Entry::Deleting => remove_partition_dir(disk, &path)?,
                Entry::Copying(epoch) if epoch <= leader_epoch => self.delete(&path)?,
                Entry::Segment(_, end) if end <= start => self.delete(&path)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Renames the directory first, so that nobody reads or commits a part of it.
    fn delete(&self, path: &Path) -> Result<()> {
        let deleted = path.with_extension(files::DELETED);
        remove_partition_dir(&self.disk, &deleted)?;
        self.disk.rename(path, &deleted).at("rename", path)?;
        self.sync()?;
        remove_partition_dir(&self.disk, &deleted)
    }

    /// Whether there is no trace of any segment.
    pub fn is_empty(&self) -> bool {
        self.entries.len() == self.leaders().count()
    }

    /// Makes the listed segments durable. A replica does this before it deletes its own.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync(&self) -> Result<()> {
        self.disk.sync_dir(&self.dir).at("sync", &self.dir)
    }

    /// Copies a segment.
    ///
    /// # Errors
    /// A storage failure, or the local segment is corrupt or gone.
    pub fn copy(&self, upload: &Upload, leader_epoch: LeaderEpoch, now: Now) -> Result<Copied> {
        let (base, end) = (upload.prefix.offset.get(), upload.end.get());
        let name = format!("{base:020}-{end:020}-{leader_epoch}");
        let is_taken = self.entries.iter().any(|(_, other)| *other == name);
        let path = self.dir.join(if is_taken { name + "-2" } else { name });
        upload.write(&self.disk, path.with_extension(files::TEMPORARY), now)?;
        Ok(Copied { disk: self.disk.clone(), path })
    }
}
