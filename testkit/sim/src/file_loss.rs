//! Lost and shortened files on either tier, and the records that they make unreadable.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use controller::ClusterImage;
use protocol::{Offset, TopicIdPartition};
use storage::{Disk, DiskFile, OpenMode};
use testkit_checker::invariants::BatchEntry;

use super::disk::SimDisk;
use super::node::SimNode;
use super::observe::parse_batches;
use super::random::SimRandom;
use super::tier::{SimTier, TIER_DIR};
use super::volumes::delete_tree;

/// A file's path and contents.
pub(super) type File = (PathBuf, Vec<u8>);

/// A damaged directory of the tier as it was before.
#[derive(Debug, Default)]
pub(super) struct Original {
    files: Vec<File>,
    pub(super) batches: Vec<BatchEntry>,
}

pub(super) fn has_records((path, _): &File) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// The batches in `files`, up to the first invalid one of each.
fn batches_in(files: &[File]) -> Vec<BatchEntry> {
    let mut batches = Vec::new();
    for (_, bytes) in files.iter().filter(|file| has_records(file)) {
        let _ = parse_batches(bytes.clone().into(), &mut batches, &mut Vec::new());
    }
    batches
}

/// Durably deletes, empties or shortens a file, and describes the damage.
pub(super) fn damage(
    disk: &SimDisk,
    (path, bytes): &File,
    random: &mut SimRandom,
) -> Result<String> {
    let _inspection = disk.inspect();
    if bytes.is_empty() || random.one_in(2) {
        disk.remove_file(path)?;
        disk.sync_dir(path.parent().unwrap_or(path))?;
        return Ok(format!("{} is lost", path.display()));
    }
    let kept = if random.one_in(3) { 0 } else { random.below(bytes.len() as u64) as usize };
    write(disk, path, &bytes[..kept])?;
    Ok(format!("{} is shortened from {} to {kept} bytes", path.display(), bytes.len()))
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let file = disk.open(path, OpenMode::Truncate)?;
    file.write_at(&[bytes], 0)?;
    file.sync_data()
}

impl SimNode {
    /// Acts as the operator of a node that does not start: removes the damaged file that the error
    /// names. Returns false if there is none.
    pub(super) fn remove_refused_file(&self, error: &anyhow::Error) -> Result<bool> {
        let message = format!("{error:#}");
        let mut paths = self.refusable_files.iter().map(|(path, _)| path);
        let named = paths.find(|path| message.contains(&*path.to_string_lossy()));
        Ok(named.map(|path| self.disk.remove_file(path)).transpose()?.is_some())
    }

    /// Likewise for a node that has started on its other log directory. It has only logged the error, so
    /// this removes the files that are still as they were damaged.
    pub(super) fn remove_unrepaired_files(&self) -> Result<()> {
        let _inspection = self.disk.inspect();
        for file @ (path, _) in &self.refusable_files {
            if self.disk.files(path.parent().unwrap_or(path), "").contains(file) {
                self.disk.remove_file(path)?;
            }
        }
        Ok(())
    }
}

impl SimTier {
    /// The committed segments that are undamaged, by directory.
    fn intact_segments(&self) -> BTreeMap<PathBuf, Original> {
        let logs = self.disk.files(Path::new(TIER_DIR), ".log");
        let dirs = logs.iter().filter_map(|(path, _)| path.parent());
        dirs.filter(|dir| dir.extension().is_none() && !self.damaged.contains_key(*dir))
            .map(|dir| {
                let files = self.disk.files(dir, "");
                (dir.to_owned(), Original { batches: batches_in(&files), files })
            })
            .collect()
    }

    /// Excuses failed reads of the batches in damaged local `files`, unless the tier has them intact.
    pub(super) fn lose_local_batches(&mut self, files: &[File]) {
        let _inspection = self.disk.inspect();
        let (segments, mut lost) = (self.intact_segments(), batches_in(files));
        lost.retain(|batch| !segments.values().any(|segment| segment.batches.contains(batch)));
        self.unreadable.extend(lost);
    }

    /// Damages one file of a segment or deletes its directory, and describes the damage.
    pub(super) fn damage_segment(&mut self, random: &mut SimRandom) -> Result<Option<String>> {
        let _inspection = self.disk.inspect();
        let segments = self.intact_segments();
        // The last segment is the most likely to have local copies.
        let from_end = if random.one_in(3) { 0 } else { random.below(segments.len() as u64) };
        let Some((dir, original)) = segments.into_iter().nth_back(from_end as usize) else {
            return Ok(None);
        };
        let description = if random.one_in(4) {
            delete_tree(&self.disk, &dir)?;
            self.disk.sync_dir(Path::new(TIER_DIR))?;
            format!("{} is lost with all its files", dir.display())
        } else {
            damage(&self.disk, random.choose(&original.files).context("no file")?, random)?
        };
        self.damaged.insert(dir, original);
        self.coverage.damaged_segments += 1;
        Ok(Some(description))
    }

    /// Puts the files of the damaged segments back, unless their topic has left the tier and the
    /// `cluster`. A restore can bring back a topic that the lost run has deleted.
    pub(super) fn repair_segments(&mut self, cluster: &ClusterImage) -> Result<()> {
        let _inspection = self.disk.inspect();
        for (dir, original) in std::mem::take(&mut self.damaged) {
            let path = dir.to_string_lossy();
            let has_topic = cluster.topics().any(|topic| path.contains(&topic.id.to_base64()));
            if has_topic || self.disk.exists(dir.parent().unwrap_or(&dir))? {
                self.disk.create_dir_all(&dir)?;
                original
                    .files
                    .iter()
                    .try_for_each(|(path, bytes)| write(&self.disk, path, bytes))?;
            } else {
                self.damaged.insert(dir, original);
            }
        }
        Ok(())
    }

    /// The highest offset in a partition's claims (R05).
    pub(super) fn claimed_below(&self, id: &TopicIdPartition) -> Offset {
        let name = &id.topic_partition;
        let dir =
            format!("{TIER_DIR}/{}-{}/{}", name.topic, id.topic_id.to_base64(), name.partition);
        let offset = |(path, _): File| path.file_stem()?.to_str()?.split('-').nth(1)?.parse().ok();
        let claims = self.disk.files(Path::new(&dir), ".leader");
        claims.into_iter().filter_map(offset).map(Offset).max().unwrap_or_default()
    }

    /// Takes over the store of a run that has continued from here. The segments and claims that it
    /// has deleted count as damaged.
    pub(super) fn adopt(&mut self, mut later: SimTier, cluster: &ClusterImage) -> Result<()> {
        self.repair_segments(cluster)?;
        later.repair_segments(&ClusterImage::default())?;
        later.disk.heal();
        let (own, kept) = (self.intact_segments(), later.intact_segments());
        self.damaged.extend(own.into_iter().filter(|(dir, _)| !kept.contains_key(dir)));
        for claim in self.disk.files(Path::new(TIER_DIR), ".leader") {
            let dir = claim.0.parent().context("a claim has a directory")?;
            self.damaged.entry(dir.to_owned()).or_default().files.push(claim);
        }
        self.disk = later.disk;
        self.coverage.restores += 1;
        Ok(())
    }
}
