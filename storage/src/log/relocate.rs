//! Moves a log to another log directory while it stays in use (KIP-113).
//!
//! Between truncations and segment swaps, a log's files only grow. They are therefore copied
//! without the partition lock, into a `-future` directory, and the copy starts again after either
//! event. Nothing is synced under the lock.
//!
//! | step | lock | the replica after a crash |
//! |---|---|---|
//! | [`Log::plan_move`] and [`LogMove::copy`], until the backlog is small | planning only | the source |
//! | [`LogMove::sync`] | no | the source |
//! | [`Log::switch_to`]: copies the rest and renames the source to `-moved` | yes | either, with every flushed record |
//! | [`LogMove::sync_switch`] | no | the copy |
//! | [`Log::finish_move`]: drops the `-future` suffix | yes | the copy |
//!
//! The caller must not flush the log between the switch and its sync. [`crate::moves`] completes
//! an interrupted move at startup.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::records::BatchViews;
use protocol::{LeaderEpoch, Offset, TopicPartition};

use super::Log;
use crate::checkpoint::REMOTE_LOG;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::file_cache::CachedFile;
use crate::file_sync::Checksum;
use crate::log_dir::LogDir;
use crate::moves::{FUTURE, MOVED, MovedLog, dir_name};
use crate::own_files::remove_partition_dir;
use crate::segment::remove_if_exists;
use crate::{checkpoint, files};

/// The most that [`Log::switch_to`] copies under the partition lock.
const MAX_SWITCH_BYTES: u64 = 4 << 20;
const BUFFER_BYTES: u64 = 256 << 10;

/// A segment file or producer snapshot: its offset and extension.
type FileKey = (Offset, &'static str);

#[derive(Debug, Default)]
struct CopiedFile {
    /// The copy's length, or `None` before it is created.
    bytes: Option<u64>,
    /// Whether the source had stopped growing when the move was last planned.
    is_sealed: bool,
    is_complete: bool,
    is_synced: bool,
    /// The copy is closed between steps, so its sync may not report a write error.
    unsynced: Checksum,
    /// The copied bytes of a segment that are not known to be valid batches.
    unchecked: Vec<u8>,
}

/// The state of a log at one moment, apart from its files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Position {
    end: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    removal: Option<super::Removal>,
    tiered_below: Option<Offset>,
    /// The log's entry in each checkpoint file of its log directory.
    checkpoints: [(&'static str, Option<Offset>); 4],
}

/// How far a copy is behind its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MoveProgress {
    /// Bytes of batches that have been copied.
    pub copied_bytes: u64,
    /// The offset below which every record has been copied.
    pub copied_offset: Offset,
    /// Whether the copy is close enough to the log end for [`Log::switch_to`].
    pub is_caught_up: bool,
}

/// A copy of a log that is being made in another log directory.
#[derive(Debug)]
pub struct LogMove {
    disk: DynDisk,
    source: PathBuf,
    future: PathBuf,
    moved: MovedLog,
    /// The log's truncation and swap counts. `None` until the first plan.
    version: Option<(u64, u64)>,
    /// Whether the `-future` directory must be created, or emptied, before copying.
    needs_reset: bool,
    files: BTreeMap<FileKey, CopiedFile>,
    /// Copies of files that the log has deleted.
    obsolete: Vec<FileKey>,
    planned: Option<Position>,
    /// The latest plan that was copied completely.
    copied: Option<Position>,
    synced: Option<Position>,
}

impl LogMove {
    /// Copies up to `max_bytes` of the planned files. Returns the number of bytes copied. The log may
    /// be appended to meanwhile, but must not have lost a file since [`Log::plan_move`].
    ///
    /// # Errors
    /// A storage failure in either directory. The call can be repeated.
    pub fn copy(&mut self, max_bytes: u64) -> Result<u64> {
        if self.needs_reset {
            remove_partition_dir(&self.disk, &self.future)?;
            self.disk.create_dir_all(&self.future).at("create", &self.future)?;
            self.needs_reset = false;
        }
        while let Some(key) = self.obsolete.last() {
            remove_if_exists(&self.disk, &path_in(&self.future, *key))?;
            self.obsolete.pop();
        }
        let mut left = max_bytes;
        for (key, file) in self.files.iter_mut().filter(|(_, file)| !file.is_complete) {
            let (from, to) = (path_in(&self.source, *key), path_in(&self.future, *key));
            file.extend(&self.disk, &from, &to, &mut left)?;
            if left == 0 {
                return Ok(max_bytes);
            }
        }
        self.copied.clone_from(&self.planned);
        Ok(max_bytes - left)
    }

    /// Makes the copy durable, if it has reached the end of a plan.
    ///
    /// # Errors
    /// A storage failure. The call can be repeated.
    pub fn sync(&mut self) -> Result<()> {
        let Some(copied) = &self.copied else { return Ok(()) };
        for (key, file) in &mut self.files {
            if file.bytes.is_some() && !file.is_synced {
                let path = path_in(&self.future, *key);
                let opened = self.disk.open(&path, OpenMode::ReadWrite);
                let opened = opened.at("sync", &path)?;
                opened.sync_data().at("sync", &path)?;
                if self.disk.reads_back() {
                    file.unsynced.verify(&opened).at("sync", &path)?;
                }
                file.unsynced = Checksum::starting_at(file.bytes.unwrap_or(0));
                file.is_synced = true;
            }
        }
        if self.synced.is_none() {
            if !self.moved.topic_id.is_zero() {
                checkpoint::write_topic_id(&self.disk, &self.future, self.moved.topic_id)?;
            }
            // A change to it restarts the copy.
            if let Some(removal) = copied.removal {
                removal.write(&self.disk, &self.future)?;
            }
            sync_parent(&self.disk, &self.future)?;
        }
        if self.synced.as_ref().is_some_and(|synced| synced.epochs == copied.epochs) {
            self.disk.sync_dir(&self.future).at("sync", &self.future)?;
        } else {
            checkpoint::write_leader_epochs(&self.disk, &self.future, &copied.epochs)?;
        }
        self.synced = Some(copied.clone());
        Ok(())
    }

    /// Makes [`Log::switch_to`] durable.
    ///
    /// # Errors
    /// A storage failure in the source directory.
    pub fn sync_switch(&self) -> Result<()> {
        sync_parent(&self.disk, &self.moved.path)
    }

    /// The directory of the copy, to be removed if the move is cancelled before the switch.
    pub fn future_dir(&self) -> &Path {
        &self.future
    }

    /// Where the switch leaves the old files. See [`crate::moves::remove_source`].
    pub fn moved(&self) -> &MovedLog {
        &self.moved
    }

    /// The log's checkpoint entries as of the last sync.
    pub(crate) fn checkpoints(
        &self,
    ) -> impl Iterator<Item = (&'static str, &TopicPartition, Option<Offset>)> {
        let entries = self.synced.iter().flat_map(|synced| synced.checkpoints);
        entries.map(|(name, offset)| (name, &self.moved.partition, offset))
    }

    fn log_bytes(&self, base_offset: Offset) -> Option<u64> {
        self.files.get(&(base_offset, files::LOG))?.bytes
    }
}

impl CopiedFile {
    /// Appends to the copy what `from` has gained, within the budget `left`.
    fn extend(&mut self, disk: &DynDisk, from: &Path, to: &Path, left: &mut u64) -> Result<()> {
        let source = disk.open(from, OpenMode::Read).at("open", from)?;
        let length = source.len().at("read", from)?;
        if self.bytes != Some(length) {
            let target = disk.open(to, OpenMode::Create).at("create", to)?;
            let position = self.bytes.get_or_insert(0);
            self.is_synced = false;
            let mut buffer = Vec::new();
            while *position < length && *left > 0 {
                buffer.resize((length - *position).min(*left).min(BUFFER_BYTES) as usize, 0);
                let read = source.read_at(&mut buffer, *position).at("read", from)?;
                if read == 0 {
                    break;
                }
                target.write_at(&[&buffer[..read]], *position).at("write", to)?;
                self.unsynced.append(&buffer[..read]);
                *position += read as u64;
                *left -= read as u64;
                if from.extension().is_some_and(|extension| extension == files::LOG) {
                    self.unchecked.extend_from_slice(&buffer[..read]);
                    drain_valid_batches(&mut self.unchecked, from, *position)?;
                }
            }
        }
        self.is_complete = self.is_sealed && self.bytes == Some(length);
        self.unchecked.shrink_to_fit();
        Ok(())
    }
}

/// Checks the complete batches in `bytes`, which end at `end` in the file. The source is deleted after
/// the move, so a corrupt read must not become the only copy.
fn drain_valid_batches(bytes: &mut Vec<u8>, path: &Path, end: u64) -> Result<()> {
    let mut batches = BatchViews::new(bytes);
    batches.try_for_each(|batch| batch?.check_crc()).map_err(|error| LogError::CorruptFile {
        path: path.to_owned(),
        position: end - bytes.len() as u64,
        reason: error.to_string(),
    })?;
    let valid = batches.valid_bytes();
    bytes.drain(..valid);
    Ok(())
}

impl<D: Disk> Log<D> {
    /// Prepares to move this log to `destination`. Performs no I/O. Before the switch, call
    /// [`LogDir::adopt_checkpoints`].
    pub fn begin_move(&self, destination: &LogDir<D>) -> LogMove {
        let name = |suffix| dir_name(&self.topic_partition, destination.directory_id(), suffix);
        LogMove {
            disk: self.disk.clone(),
            source: self.dir.clone(),
            future: destination.path().join(name(FUTURE)),
            moved: MovedLog {
                partition: self.topic_partition.clone(),
                topic_id: self.topic_id.unwrap_or_default(),
                destination: destination.directory_id(),
                path: self.parent_dir().join(name(MOVED)),
            },
            version: None,
            needs_reset: true,
            files: BTreeMap::new(),
            obsolete: Vec::new(),
            planned: None,
            copied: None,
            synced: None,
        }
    }

    /// Records the log's current files for [`LogMove::copy`]. Performs no I/O.
    pub fn plan_move(&self, copy: &mut LogMove) -> MoveProgress {
        let version = Some((self.truncations, self.swaps));
        if std::mem::replace(&mut copy.version, version) != version {
            copy.files.clear();
            copy.obsolete.clear();
            (copy.needs_reset, copy.copied, copy.synced) = (true, None, None);
        }
        let mut before = std::mem::take(&mut copy.files);
        let active = self.active().base_offset();
        let of_segments = self.segments.iter().flat_map(|segment| {
            let base = segment.base_offset();
            segment.extensions().map(move |extension| ((base, extension), base != active))
        });
        let snapshots = self.snapshots.iter().map(|offset| ((*offset, files::SNAPSHOT), true));
        let marker = self.tiered_below.map(|offset| ((offset, files::TIERED), true));
        for (key, is_sealed) in of_segments.chain(snapshots).chain(marker) {
            copy.files
                .insert(key, CopiedFile { is_sealed, ..before.remove(&key).unwrap_or_default() });
        }
        copy.obsolete.extend(before.into_keys());
        let end = self.log_end_offset();
        let epochs = self.epoch_checkpoint.entries_below(&self.epochs, end).collect();
        let checkpoints = [
            (checkpoint::HIGH_WATERMARKS, Some(self.high_watermark.min(end))),
            (checkpoint::RECOVERY_POINTS, Some(self.recovery_point)),
            (checkpoint::LOG_START_OFFSETS, self.checkpointed_log_start()),
            (checkpoint::CLEANER_OFFSETS, self.cleaner_offset),
        ];
        let (removal, tiered_below) = (self.removal, self.tiered_below);
        copy.planned = Some(Position { end, epochs, removal, tiered_below, checkpoints });
        self.move_progress(copy)
    }

    fn move_progress(&self, copy: &LogMove) -> MoveProgress {
        let (mut copied_bytes, mut first_behind) = (0, None);
        for segment in &self.segments {
            let bytes = copy.log_bytes(segment.base_offset()).unwrap_or(0);
            copied_bytes += bytes.min(segment.size_bytes());
            if bytes < segment.size_bytes() {
                first_behind.get_or_insert(segment.base_offset());
            }
        }
        let reached = copy.copied.as_ref().map(|copied| copied.end);
        MoveProgress {
            copied_bytes,
            copied_offset: first_behind
                .unwrap_or(self.log_end_offset())
                .max(reached.unwrap_or_default()),
            is_caught_up: reached.is_some() && self.size_bytes() - copied_bytes <= MAX_SWITCH_BYTES,
        }
    }

    /// Completes the copy and continues the log in it. Returns false, with the log unchanged, if
    /// the copy must first catch up or be synced again.
    ///
    /// # Errors
    /// A storage failure, after which the log is unchanged.
    pub fn switch_to(&mut self, copy: &mut LogMove) -> Result<bool> {
        self.check_not_interrupted()?;
        let is_caught_up = self.plan_move(copy).is_caught_up;
        // A power loss must not keep a local deletion and lose its marker.
        let is_durable = |synced: &Position| {
            is_caught_up
                && synced.end >= self.recovery_point
                && synced.tiered_below == self.tiered_below
                // The copy has no manifest yet, so only its checkpoint keeps records deleted (I02).
                && synced.checkpoints.contains(&(checkpoint::LOG_START_OFFSETS, self.checkpointed_log_start()))
        };
        let Some(synced) = copy.synced.clone().filter(is_durable) else { return Ok(false) };
        copy.copy(u64::MAX)?;
        let is_torn = copy.files.values().any(|file| !file.unchecked.is_empty());
        if is_torn || self.move_progress(copy).copied_bytes != self.size_bytes() {
            let reason = "a segment file is shorter than its batches".into();
            return Err(LogError::CorruptFile { path: self.dir.clone(), position: 0, reason });
        }
        if self.is_tiered {
            let stored = checkpoint::read_text(&self.disk, &self.dir.join(REMOTE_LOG))?;
            let text = stored.unwrap_or_default();
            checkpoint::write_atomically(&self.disk, &copy.future, REMOTE_LOG, text.as_bytes())?;
        }
        self.disk.rename(&self.dir, &copy.moved.path).at("rename", &self.dir)?;
        for segment in &mut self.segments {
            let is_synced =
                |extension: &'static str| copy.files[&(segment.base_offset(), extension)].is_synced;
            let is_synced = segment.extensions().all(is_synced);
            segment.synced &= is_synced;
            segment.listed.take_if(|entry| !is_synced && !entry.is_damaged);
            segment.log = CachedFile::default();
        }
        self.cancel_writes();
        self.manifest.forget_file();
        self.epoch_checkpoint = self.epoch_checkpoint.of_copy(synced.epochs);
        // These files are removed with the old directory.
        self.deleted.clear();
        self.copied_below = Offset::ZERO;
        self.dir_version += 1;
        // Invalidate any cleaning in progress, which refers to the old files.
        self.truncations += 1;
        self.continue_in(&copy.future);
        Ok(true)
    }

    /// Gives the copy the partition's name. Sync its log directory afterwards.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn finish_move(&mut self) -> Result<()> {
        let live = self.parent_dir().join(self.topic_partition.to_string());
        if self.dir != live {
            self.disk.rename(&self.dir, &live).at("rename", &self.dir)?;
            self.continue_in(&live);
        }
        Ok(())
    }
}

fn path_in(dir: &Path, (offset, extension): FileKey) -> PathBuf {
    dir.join(files::file_name(offset, extension))
}

pub(crate) fn sync_parent(disk: &DynDisk, path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(Path::new("."));
    disk.sync_dir(parent).at("sync", parent)
}
