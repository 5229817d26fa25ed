//! Recognizes the files that Highwater writes, and removes only those.
//!
//! Users keep files of their own in log directories, in partition directories and in the remote tier.
//! A file is Highwater's only if its whole name is one that Highwater uses in that place. A name such
//! as `backup-1` proves nothing about a directory, and neither does a copied segment in it: see
//! `log_dir/ownership.rs`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use protocol::{BrokerEpoch, TopicPartition, Uuid};

use crate::checkpoint::{
    self, CLEAN_SHUTDOWN, HIGH_WATERMARKS, LEADER_EPOCHS, META_PROPERTIES, PARTITION_METADATA,
    RECOVERY_POINTS, REMOTE_COPY, REMOTE_LOG, REMOVAL_OFFSET, UNTIERED,
};
use crate::disk::{DirEntry, Disk};
use crate::error::{IoContext, Result};
use crate::files::{self, DirKind, METADATA_DIR, dir_kind};
use crate::log::MANIFEST;
use crate::log::replace::COPY_DIRS;
use crate::log_dir::LEADER_HIGH_WATERMARKS;
use crate::log_dir::ownership::{Evidence, Owner, listed_partitions, owner_by_files};
use crate::manifest::{ACCEPT_LOSS, LOG_MANIFEST, marker_version};
use crate::segment::remove_if_exists;
use crate::{dir_checkpoints, log_dir, reserve};

/// The files of a partition whose names have no number.
const PARTITION_FILES: [&str; 8] = [
    ACCEPT_LOSS,
    LEADER_EPOCHS,
    LOG_MANIFEST,
    PARTITION_METADATA,
    REMOTE_COPY,
    REMOTE_LOG,
    REMOVAL_OFFSET,
    UNTIERED,
];
/// Leaves room for `.kept` and a number within the limit on the length of a name.
const MAX_KEPT_CHARS: usize = 240;

/// An entry of a directory that Highwater wrote.
#[derive(Clone, Copy, Debug)]
pub enum Own {
    /// A file.
    File,
    /// A directory, which may hold users' files too.
    Dir(Layout),
}

/// Classifies the entries of one kind of directory. Returns `None` for those of a user.
pub type Layout = fn(&DirEntry) -> Option<Own>;

/// The name that a file gets once it is complete.
fn final_name(name: &str) -> &str {
    name.strip_suffix(files::TEMPORARY).and_then(|stem| stem.strip_suffix('.')).unwrap_or(name)
}

/// Whether a file in a partition's directory is a segment, an index, a snapshot or a `.tiered` marker,
/// at any stage of its life.
pub fn is_numbered_file(name: &str) -> bool {
    use files::*;
    match Vec::from_iter(name.split('.'))[..] {
        [offset, LOG, time_ms, STRAY] => is_offset(offset) && time_ms.parse::<i64>().is_ok(),
        [offset, LOG | INDEX | TIME_INDEX | TXN_INDEX | SNAPSHOT | TIERED, ref stages @ ..] => {
            is_offset(offset)
                && stages.iter().all(|stage| [CLEANED, DELETED, SWAP, TEMPORARY].contains(stage))
        }
        _ => false,
    }
}

/// The layout of a partition's directory.
pub(crate) fn partition_layout(entry: &DirEntry) -> Option<Own> {
    let name = entry.name.as_str();
    if entry.is_dir {
        return COPY_DIRS.contains(&name).then_some(Own::Dir(copy_layout));
    }
    let is_own = is_numbered_file(name)
        || PARTITION_FILES.contains(&final_name(name))
        || marker_version(name).is_some();
    is_own.then_some(Own::File)
}

/// The layout of a follower's new copy of a log, and of a segment in the remote tier.
pub(crate) fn copy_layout(entry: &DirEntry) -> Option<Own> {
    if !entry.is_dir && [HIGH_WATERMARKS, MANIFEST].contains(&final_name(&entry.name)) {
        return Some(Own::File);
    }
    partition_layout(entry)
}

/// Lists the entries of `dir` that Highwater wrote.
pub(crate) fn list_own(disk: &impl Disk, dir: &Path, layout: Layout) -> Result<Vec<DirEntry>> {
    let mut entries = disk.list(dir).at("list", dir)?;
    entries.retain(|entry| layout(entry).is_some());
    Ok(entries)
}

/// Whether a subdirectory of `log_dir` is that of a partition, whether live or not.
fn is_partition_dir(disk: &impl Disk, log_dir: &Path, name: &str) -> Result<bool> {
    match dir_kind(name) {
        DirKind::Partition(_) if name == METADATA_DIR => Ok(false),
        DirKind::Partition(_) => Ok(owner_by_files(disk, &log_dir.join(name))? == Owner::Broker),
        DirKind::Deleted | DirKind::SetAside => Ok(true),
        DirKind::Other => Ok(false),
    }
}

/// The name of an entry that shows that a node has stored data in `log_dir`, or one level below it.
///
/// # Errors
/// Returns an error on storage failure.
pub fn find_stored_data(disk: &impl Disk, log_dir: &Path) -> Result<Option<String>> {
    for DirEntry { name, is_dir } in disk.list(log_dir).at("list", log_dir)? {
        let is_data = if is_dir {
            let is_log_dir = || disk.exists(&log_dir.join(&name).join(META_PROPERTIES));
            name == METADATA_DIR
                || is_partition_dir(disk, log_dir, &name)?
                || is_log_dir().unwrap_or(false)
        } else {
            name == CLEAN_SHUTDOWN || dir_checkpoints::NAMES.contains(&name.as_str())
        };
        if is_data {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Removes a stopped broker's logs, checkpoints and identity from its log directories.
///
/// # Errors
/// Returns an error on storage failure. Removes nothing if it cannot tell a replica from its copy.
pub fn wipe_log_dirs(disk: &impl Disk, log_dirs: &[PathBuf]) -> Result<()> {
    // The evidence that a directory is a copy may be in another log directory.
    let mut found = Vec::new();
    for log_dir in log_dirs {
        let entries = disk.list(log_dir).at("list", log_dir)?;
        let is_clean = entries.iter().any(|entry| entry.name == CLEAN_SHUTDOWN);
        let listed = listed_partitions(disk, log_dir)?;
        let owners = Evidence { log_dir, listed, is_clean, log_dirs }.owners(disk, &entries)?;
        if let Some((name, _)) = owners.iter().find(|(_, owner)| **owner == Owner::Ambiguous) {
            let reason = "a directory of another topic has the same topic id, and no checkpoint shows \
                          which is the copy; add .bak to the name of the copy";
            return Err(io::Error::other(reason)).at("wipe", &log_dir.join(name.to_string()));
        }
        found.push((log_dir, entries, owners));
    }
    found
        .into_iter()
        .try_for_each(|(dir, entries, owners)| wipe_log_dir(disk, dir, entries, &owners))
}

/// A user's copy of a partition would look like a node's data once its original is gone. If there is one,
/// the directory therefore stays formatted, as if after a clean shutdown with no logs. It has no directory
/// id, so that it gets a new one, and no broker epoch, so that the broker counts as having lost its data.
fn wipe_log_dir(
    disk: &impl Disk,
    log_dir: &Path,
    entries: Vec<DirEntry>,
    owners: &BTreeMap<TopicPartition, Owner>,
) -> Result<()> {
    let mut has_copy = false;
    for (name, _) in owners.iter().filter(|(_, owner)| **owner == Owner::Unproven) {
        has_copy |= is_partition_dir(disk, log_dir, &name.to_string())?;
    }
    let meta = if has_copy { checkpoint::read_meta_properties(disk, log_dir)? } else { None };
    for entry in entries {
        let (name, path) = (final_name(&entry.name), log_dir.join(&entry.name));
        if entry.is_dir {
            let is_own = match dir_kind(&entry.name) {
                DirKind::Partition(partition) => owners.get(&partition) == Some(&Owner::Broker),
                kind => kind != DirKind::Other,
            };
            if is_own {
                remove_partition_dir(disk, &path)?;
            }
        } else if dir_checkpoints::NAMES.contains(&name)
            || [CLEAN_SHUTDOWN, LEADER_HIGH_WATERMARKS, META_PROPERTIES].contains(&name)
            || [log_dir::LOCK, reserve::RESERVE].contains(&entry.name.as_str())
        {
            remove_if_exists(disk, &path)?;
        }
    }
    if let Some(mut meta) = meta {
        meta.directory_id = Uuid::ZERO;
        checkpoint::write_offsets(disk, log_dir, RECOVERY_POINTS, &BTreeMap::new())?;
        checkpoint::write_clean_shutdown(disk, log_dir, BrokerEpoch::NONE)?;
        checkpoint::write_meta_properties(disk, log_dir, &meta)?;
    }
    Ok(())
}

/// Removes a partition's directory, as [`remove_own_dir`] does.
///
/// # Errors
/// Returns an error on storage failure.
pub fn remove_partition_dir(disk: &impl Disk, dir: &Path) -> Result<()> {
    remove_own_dir(disk, dir, partition_layout)
}

/// Removes a directory with the files that Highwater wrote there. If it has others, they stay, and the
/// directory becomes `<name>.kept`. The path is free afterwards in either case. Succeeds if it does not
/// exist.
///
/// # Errors
/// Returns an error on storage failure.
pub fn remove_own_dir(disk: &impl Disk, dir: &Path, layout: Layout) -> Result<()> {
    if remove_own(disk, dir, layout)? {
        return Ok(());
    }
    let kept = rename_to_kept(disk, dir)?;
    tracing::warn!(
        dir = %dir.display(), kept = %kept.display(),
        "a deleted directory held files that Highwater did not write; they were kept"
    );
    Ok(())
}

/// Durably renames a directory to a free name that ends in `.kept`, and returns its new path.
pub(crate) fn rename_to_kept(disk: &impl Disk, dir: &Path) -> Result<PathBuf> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (mut kept, mut attempt) = (dir.with_file_name(format!("{name:.MAX_KEPT_CHARS$}.kept")), 1);
    while disk.exists(&kept).at("stat", &kept)? {
        attempt += 1;
        kept.set_file_name(format!("{name:.MAX_KEPT_CHARS$}.{attempt}.kept"));
    }
    disk.rename(dir, &kept).at("rename", dir)?;
    sync_parent(disk, dir)?;
    Ok(kept)
}

/// Returns whether the directory is gone.
fn remove_own(disk: &impl Disk, dir: &Path, layout: Layout) -> Result<bool> {
    let entries = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        listed => listed.at("list", dir)?,
    };
    let mut is_empty = true;
    for entry in entries {
        let path = dir.join(&entry.name);
        match layout(&entry) {
            Some(Own::File) => drop(remove_if_exists(disk, &path)?),
            Some(Own::Dir(inner)) => is_empty &= remove_own(disk, &path, inner)?,
            None => is_empty = false,
        }
    }
    if !is_empty {
        return Ok(false);
    }
    match disk.remove_dir(dir) {
        // A user has put a symbolic link in the directory's place.
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
        // A listing omits the names that are not UTF-8.
        Err(error)
            if error.kind() == io::ErrorKind::DirectoryNotEmpty
                && list_own(disk, dir, layout)?.is_empty() =>
        {
            Ok(false)
        }
        removed => removed.at("remove", dir).and_then(|()| sync_parent(disk, dir)).map(|()| true),
    }
}

fn sync_parent(disk: &impl Disk, dir: &Path) -> Result<()> {
    let parent = dir.parent().unwrap_or(Path::new("."));
    disk.sync_dir(parent).at("sync", parent)
}
