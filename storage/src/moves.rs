//! The directories that a move between log directories leaves on disk, and their recovery.
//!
//! The copy is `<topic>-<partition>.<destination id>-future`. Renaming the source to
//! `<topic>-<partition>.<destination id>-moved` commits the move, so each directory alone shows
//! whether its log is current, even while the other is offline.
//!
//! | found at startup | action |
//! |---|---|
//! | `-future` and the live log | delete the copy and start the move again |
//! | `-future` and `-moved` | give the copy the partition's name |
//! | `-future` alone | leave it: it may be incomplete |
//! | `-moved` and the live log | delete it once the controller knows the new directory |
//! | `-moved` alone, a directory offline | the replica is offline |
//! | `-moved` alone, no directory offline | restore it: the destination was replaced |

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use protocol::{TopicId, TopicPartition, Uuid};

use crate::checkpoint;
use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::files::{DELETE_SUFFIX, MAX_NAME_BYTES, parse_retired, topic_id_hex};
use crate::log::sync_parent;
use crate::log_dir::LogDir;
use crate::own_files::remove_partition_dir;

pub(crate) const FUTURE: &str = crate::files::FUTURE_SUFFIX;
pub(crate) const MOVED: &str = crate::files::MOVED_SUFFIX;

pub(crate) fn dir_name(partition: &TopicPartition, destination: Uuid, suffix: &str) -> String {
    format!("{partition}.{}{suffix}", topic_id_hex(destination))
}

/// Whether the name of the partition's `-future` directory fits the file system's limit.
pub fn is_movable(partition: &TopicPartition) -> bool {
    dir_name(partition, Uuid::ZERO, FUTURE).len() <= MAX_NAME_BYTES
}

/// The old files of a log that has moved.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MovedLog {
    /// The partition.
    pub partition: TopicPartition,
    /// Its topic id, or zero.
    pub topic_id: TopicId,
    /// The id of the log directory that it moved to.
    pub destination: Uuid,
    /// The `-moved` directory.
    pub path: PathBuf,
}

/// The work that [`recover_moves`] leaves to the broker. Directories are given by index.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RecoveredMoves {
    /// Moves to start again, with their destinations.
    pub restart: Vec<(TopicPartition, usize)>,
    /// Committed moves whose old files remain.
    pub moved: Vec<MovedLog>,
    /// Directories that failed and must not be loaded.
    pub failed: Vec<(usize, LogError)>,
}

/// A log directory and its subdirectories.
struct Listing<'a> {
    at: usize,
    dir: &'a LogDir,
    names: BTreeSet<String>,
}

impl Listing<'_> {
    fn with_suffix(&self, suffix: &str) -> Vec<(String, TopicPartition, Uuid)> {
        let parsed =
            |name: &String| parse_retired(name, suffix).map(|(of, id)| (name.clone(), of, id));
        self.names.iter().filter_map(parsed).collect()
    }

    fn rename(&mut self, disk: &DynDisk, from: &str, to: String) -> Result<()> {
        let path = self.dir.path().join(from);
        disk.rename(&path, &self.dir.path().join(&to)).at("rename", &path)?;
        self.names.remove(from);
        self.names.insert(to);
        self.dir.sync_dir()
    }
}

fn is_live(listings: &[Listing<'_>], partition: &TopicPartition) -> bool {
    let name = partition.to_string();
    listings.iter().any(|listing| listing.names.contains(&name))
}

/// Resolves interrupted moves. Call this before loading any log. `dirs` has an entry for each of
/// `log.dirs`, which is `None` if that directory is offline.
pub fn recover_moves(disk: &DynDisk, dirs: &[Option<&LogDir>]) -> RecoveredMoves {
    let mut found = RecoveredMoves::default();
    let mut listings = Vec::new();
    for (at, dir) in dirs.iter().enumerate().filter_map(|(at, dir)| Some((at, (*dir)?))) {
        match disk.list(dir.path()).at("list", dir.path()) {
            Ok(entries) => {
                let names = entries.into_iter().filter(|entry| entry.is_dir);
                listings.push(Listing { at, dir, names: names.map(|entry| entry.name).collect() });
            }
            Err(error) => found.failed.push((at, error)),
        }
    }
    let are_all_online = listings.len() == dirs.len();
    for source in 0..listings.len() {
        for (name, partition, destination) in listings[source].with_suffix(MOVED) {
            let path = listings[source].dir.path().join(&name);
            let mut moved = MovedLog { partition, topic_id: Uuid::ZERO, destination, path };
            let resolved = checkpoint::read_topic_id(disk, &moved.path)
                .map_err(|error| (listings[source].at, error))
                .and_then(|topic_id| {
                    moved.topic_id = topic_id.unwrap_or(Uuid::ZERO);
                    resolve(disk, &mut listings, (source, &name), &moved, are_all_online)
                });
            let remains = match &resolved {
                Ok(resolution) => matches!(resolution, Resolution::Moved),
                Err((failed, _)) => *failed != listings[source].at,
            };
            if remains {
                found.moved.push(moved);
            }
            found.failed.extend(resolved.err());
        }
    }
    for index in 0..listings.len() {
        for (name, partition, _) in listings[index].with_suffix(FUTURE) {
            if is_live(&listings, &partition) {
                let Listing { at, dir, .. } = listings[index];
                let removed = remove_partition_dir(disk, &dir.path().join(name));
                found.failed.extend(removed.err().map(|error| (at, error)));
                found.restart.push((partition, at));
            }
        }
    }
    found
}

enum Resolution {
    Moved,
    Restored,
}

/// Ensures that the partition of a `-moved` directory has a live log, if that is safe.
fn resolve(
    disk: &DynDisk,
    listings: &mut [Listing<'_>],
    (source, name): (usize, &str),
    moved: &MovedLog,
    are_all_online: bool,
) -> std::result::Result<Resolution, (usize, LogError)> {
    let MovedLog { partition, destination, .. } = moved;
    let source_at = listings[source].at;
    // A killed process may have left the switch unsynced.
    listings[source].dir.sync_dir().map_err(|error| (source_at, error))?;
    let future = dir_name(partition, *destination, FUTURE);
    if let Some(target) = listings.iter_mut().find(|listing| listing.names.contains(&future)) {
        target.rename(disk, &future, partition.to_string()).map_err(|error| (target.at, error))?;
        tracing::info!(%partition, dir = %target.dir.path().display(), "completed an interrupted move");
    } else if are_all_online && !is_live(listings, partition) {
        listings[source]
            .rename(disk, name, partition.to_string())
            .map_err(|error| (source_at, error))?;
        tracing::warn!(%partition, "the destination of a move has no log; restored the source");
        return Ok(Resolution::Restored);
    }
    Ok(Resolution::Moved)
}

/// Removes a `-moved` directory. It is durably renamed first, so that startup never restores a
/// partly removed log.
///
/// # Errors
/// Returns an error on storage failure. The call can be repeated.
pub fn remove_source(disk: &DynDisk, moved: &Path) -> Result<()> {
    let name = moved.file_name().unwrap_or_default().to_string_lossy();
    let deleted = moved.with_file_name(name.trim_end_matches(MOVED).to_owned() + DELETE_SUFFIX);
    if disk.exists(moved).at("stat", moved)? {
        remove_partition_dir(disk, &deleted)?;
        disk.rename(moved, &deleted).at("rename", moved)?;
    }
    sync_parent(disk, moved)?;
    remove_partition_dir(disk, &deleted)
}
