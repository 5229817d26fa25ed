//! Replaces a log with a new copy, which a follower builds in a subdirectory (T13, R04).
//!
//! The subdirectory's name shows how far the replacement has come. Each step is durable before the
//! next, and opening the log runs those that remain.
//!
//! | subdirectory | the log is | next step |
//! |---|---|---|
//! | `copy-partial` | the old one | remove the copy, which may be incomplete |
//! | `copy-complete` | the copy | replace the checkpoints, remove the old files, and rename it |
//! | `copy-installing` | the copy | move its files up |

use std::path::Path;

use protocol::{Offset, TopicPartition};
use replication::time::Now;

use super::{Log, OpenLog, Prefix};
use crate::checkpoint::{
    HIGH_WATERMARKS, LEADER_EPOCHS, REMOTE_COPY, REMOTE_LOG, REMOVAL_OFFSET, read_offsets,
    write_offsets,
};
use crate::config::LogConfig;
use crate::disk::{DirEntry, Disk};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::files;
use crate::log_dir::LogDir;
use crate::manifest::LOG_MANIFEST;
use crate::own_files::{copy_layout, is_numbered_file, list_own, remove_own_dir};
use crate::segment::remove_if_exists;

const PARTIAL: &str = "copy-partial";
const COMPLETE: &str = "copy-complete";
const INSTALLING: &str = "copy-installing";
pub(crate) const COPY_DIRS: [&str; 3] = [PARTIAL, COMPLETE, INSTALLING];

/// Creates an empty copy for the log in `log_dir`, in place of any earlier one.
///
/// # Errors
/// Returns an error on storage failure.
pub fn create_copy(
    disk: &DynDisk,
    log_dir: &Path,
    of: (TopicPartition, LogConfig),
    start: Offset,
    now: Now,
) -> Result<Log> {
    let dir = log_dir.join(PARTIAL);
    remove_own_dir(disk, &dir, copy_layout)?;
    let mut copy = Log::open(OpenLog::at(disk, dir, of, start), now)?;
    copy.defer_flushes();
    disk.sync_dir(log_dir).at("sync", log_dir)?;
    Ok(copy)
}

/// Like [`create_copy`], for a copy that has the records from `start` to the end of `prefix` in the
/// remote tier (R04).
///
/// # Errors
/// Returns an error on storage failure.
pub fn restore_copy(
    disk: &DynDisk,
    log_dir: &Path,
    of: (TopicPartition, LogConfig),
    (start, prefix): (Offset, &Prefix),
    now: Now,
) -> Result<Log> {
    let copy = prefix.create_log(OpenLog::at(disk, log_dir.join(PARTIAL), of, start), None, now)?;
    disk.sync_dir(log_dir).at("sync", log_dir)?;
    Ok(copy)
}

/// Whether `copy` can still be used. It does not survive a move or repair of its log.
pub fn is_copy_intact(copy: &Log) -> bool {
    !copy.interrupted && copy.disk.exists(&copy.dir).unwrap_or(false)
}

/// Makes a complete `copy` durable, with its high watermark. After a crash, only that shows whether
/// a truncation would lose committed records.
///
/// # Errors
/// Returns an error on storage failure.
pub fn flush_copy(copy: &mut Log, high_watermark: Offset) -> Result<()> {
    copy.flush()?;
    let entry = (copy.topic_partition().clone(), high_watermark.min(copy.log_end_offset()));
    write_offsets(&copy.disk, &copy.dir, HIGH_WATERMARKS, &[entry].into())
}

/// Makes `copy` the log, which then needs [`Log::repair`] to put the files in place. First call
/// [`flush_copy`] and run the log's pending sync. Call [`commit_copy`] before the repair.
///
/// # Errors
/// A storage failure, after which the log is unchanged.
pub fn replace_with_copy(log: &mut Log, mut copy: Log) -> Result<()> {
    log.check_not_interrupted()?;
    assert_eq!(copy.recovery_point, copy.log_end_offset(), "the copy has not been flushed");
    log.disk.rename(&copy.dir, &log.dir.join(COMPLETE)).at("rename", &copy.dir)?;
    log.cancel_writes();
    copy.deleted.clear();
    copy.continue_in(&log.dir);
    copy.set_config(log.config.clone());
    *log = Log {
        topic_id: log.topic_id,
        rules: log.rules,
        // A crash can undo the rename until the repair has synced it.
        recovery_point: Offset::ZERO,
        truncations: log.truncations + 1,
        swaps: log.swaps,
        defers_flushes: log.defers_flushes,
        interrupted: true,
        ..copy
    };
    Ok(())
}

/// If a copy has replaced the partition's log, makes that durable and replaces the old log's
/// checkpoints. Returns the copy's high watermark if one has. An old log that survives must keep its checkpoints, which
/// show whether it can be truncated.
///
/// # Errors
/// After a storage failure, the log must not be opened or repaired.
pub fn commit_copy<D: Disk>(
    log_dir: &LogDir<D>,
    partition: &TopicPartition,
) -> Result<Option<Offset>> {
    let dir = log_dir.path().join(partition.to_string());
    if !log_dir.disk.exists(&dir.join(COMPLETE)).at("stat", &dir)? {
        return Ok(None);
    }
    log_dir.disk.sync_dir(&dir).at("sync", &dir)?;
    log_dir.lower_checkpoints(partition, Offset::ZERO)?;
    let stored = read_offsets(&log_dir.disk, &dir.join(COMPLETE), HIGH_WATERMARKS)?;
    let high_watermark = stored.get(partition).copied().unwrap_or(Offset::ZERO);
    log_dir.checkpoints.set(HIGH_WATERMARKS, partition, Some(high_watermark))?;
    Ok(Some(high_watermark))
}

/// Finishes or discards the replacement in `dir`, whose own files are `entries`. Returns whether a
/// copy has become the log.
pub(super) fn resolve_copy(disk: &DynDisk, dir: &Path, entries: &[DirEntry]) -> Result<bool> {
    let has = |name: &str| entries.iter().any(|entry| entry.is_dir && entry.name == name);
    let sync = |path: &Path| disk.sync_dir(path).at("sync", path);
    let installing = dir.join(INSTALLING);
    if has(PARTIAL) {
        remove_own_dir(disk, &dir.join(PARTIAL), copy_layout)?;
    }
    if has(COMPLETE) {
        sync(dir)?;
        for entry in entries.iter().filter(|entry| !entry.is_dir && is_log_file(&entry.name)) {
            remove_if_exists(disk, &dir.join(&entry.name))?;
        }
        sync(dir)?;
        disk.rename(&dir.join(COMPLETE), &installing).at("rename", &dir.join(COMPLETE))?;
    } else if !has(INSTALLING) {
        return Ok(false);
    }
    sync(dir)?;
    remove_if_exists(disk, &installing.join(HIGH_WATERMARKS))?;
    for entry in list_own(disk, &installing, copy_layout)? {
        let path = installing.join(&entry.name);
        disk.rename(&path, &dir.join(&entry.name)).at("rename", &path)?;
    }
    sync(dir)?;
    sync(&installing)?;
    remove_own_dir(disk, &installing, copy_layout).map(|()| true)
}

/// Whether a file describes the log's records. The names of segments and snapshots are offsets.
fn is_log_file(name: &str) -> bool {
    (is_numbered_file(name) && !name.ends_with(files::STRAY))
        || name.starts_with(LOG_MANIFEST)
        || [LEADER_EPOCHS, REMOTE_COPY, REMOTE_LOG, REMOVAL_OFFSET].contains(&name)
}
