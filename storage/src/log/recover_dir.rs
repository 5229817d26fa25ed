//! Cleans up a partition directory before its segments are opened.
//!
//! A crash can interrupt a segment swap (`clean.rs`) at any step and lose any rename since the last
//! directory sync. The table applies only to Highwater's own files.
//!
//! | file | meaning | action |
//! |---|---|---|
//! | `.tmp`, `.deleted` | not part of the log | remove, except the manifest's marker |
//! | `.cleaned` | the new segment may be incomplete | remove, with every `.swap` at or above its base offset (KAFKA-6264) |
//! | `.log.swap` | the new segment is complete; old ones may remain | remove the old segments in its range, then rename |
//! | index `.swap` only | the log file is already renamed | rename, unless the target exists |
//!
//! The old segments are durably removed before the new one is renamed. Both are therefore never
//! live together, and an index is never paired with the wrong log file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::Offset;

use crate::checkpoint::{REMOTE_COPY, REMOTE_LOG, UNTIERED};
use crate::disk::{DirEntry, Disk, DiskFile, OpenMode};
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, Result};
use crate::files;
use crate::manifest::{ACCEPT_LOSS, marker_version};
use crate::own_files::{list_own, partition_layout};
use crate::scan::{HeaderScan, Step};
use crate::segment::remove_if_exists;

/// The directory's contents after cleanup.
#[derive(Default)]
pub(super) struct DirContents {
    /// Segment base offsets, ascending.
    pub(super) segments: Vec<Offset>,
    /// Producer snapshot offsets.
    pub(super) snapshots: Vec<Offset>,
    /// The offsets of `.tiered` markers.
    pub(super) markers: Vec<Offset>,
    /// Whether there is a marker or a `remote-log-checkpoint`.
    pub(super) is_tiered: bool,
    /// Whether there is an `untiered` file.
    pub(super) is_marked_untiered: bool,
    /// Whether a new copy, which is durable, has just replaced the log.
    pub(super) is_replaced: bool,
    /// Whether there were `.deleted` files, which show that the log itself has dropped segments.
    pub(super) has_deleted_files: bool,
    /// Files to remove once the log is loaded: the `.deleted` indexes, which are evidence until the leader
    /// epochs are checkpointed, and the indexes that have no log file, with their base offsets.
    pub(super) leftovers: Vec<(Option<Offset>, PathBuf)>,
    /// The version in the manifest's marker.
    pub(super) manifest_marker: Option<u64>,
    /// Whether there is an `accept-loss` file.
    pub(super) accepts_loss: bool,
}

/// Segment file extensions, log file first.
pub(super) const SEGMENT_FILES: [&str; 4] =
    [files::LOG, files::INDEX, files::TIME_INDEX, files::TXN_INDEX];

/// Cleans up the directory and lists its segments and snapshots.
pub(super) fn recover_dir(disk: &DynDisk, dir: &Path) -> Result<DirContents> {
    let list = || list_own(disk, dir, partition_layout);
    let mut entries = list()?;
    let is_replaced = super::replace::resolve_copy(disk, dir, &entries)?;
    if is_replaced {
        entries = list()?;
    }
    let has_deleted_files = entries.iter().any(|entry| entry.name.ends_with(files::DELETED));
    let marker = entries.iter().filter_map(|entry| marker_version(&entry.name)).max();
    let is_marker = |name: &str| marker.is_some() && marker_version(name) == marker;
    entries.retain(|entry| !is_deleted_index(&entry.name) && !is_marker(&entry.name));
    complete_swaps(disk, dir, entries)?;
    let mut contents = DirContents {
        is_replaced,
        has_deleted_files,
        manifest_marker: marker,
        ..DirContents::default()
    };
    let mut indexes = Vec::new();
    for entry in list()? {
        let (name, path) = (&entry.name, dir.join(&entry.name));
        if let Some(base) = files::parse_file_name(name, files::LOG) {
            contents.segments.push(base);
        } else if let Some(offset) = files::parse_file_name(name, files::SNAPSHOT) {
            contents.snapshots.push(offset);
        } else if let Some(offset) = files::parse_file_name(name, files::TIERED) {
            contents.markers.push(offset);
            contents.is_tiered = true;
        } else if [REMOTE_LOG, REMOTE_COPY].contains(&name.as_str()) {
            contents.is_tiered = true;
        } else if name == UNTIERED {
            contents.is_marked_untiered = true;
        } else if is_deleted_index(name) {
            contents.leftovers.push((None, path));
        } else if name == ACCEPT_LOSS {
            contents.accepts_loss = true;
        } else {
            for index in [files::INDEX, files::TIME_INDEX, files::TXN_INDEX] {
                indexes
                    .extend(files::parse_file_name(name, index).map(|base| (base, path.clone())));
            }
        }
    }
    if contents.is_tiered && contents.is_marked_untiered {
        // A copy that starts from the tier has replaced the log.
        remove_if_exists(disk, &dir.join(UNTIERED))?;
    }
    for (base, path) in indexes {
        if contents.segments.binary_search(&base).is_err() {
            contents.leftovers.push((Some(base), path));
        }
    }
    Ok(contents)
}

fn is_deleted_index(name: &str) -> bool {
    name.rsplit('.').take(2).eq([files::DELETED, files::INDEX])
}

/// Removes temporary files and completes interrupted swaps.
fn complete_swaps(disk: &DynDisk, dir: &Path, entries: Vec<DirEntry>) -> Result<()> {
    let mut swaps: BTreeMap<Offset, Vec<&'static str>> = BTreeMap::new();
    let mut lowest_cleaned: Option<Offset> = None;
    for entry in entries {
        let path = dir.join(&entry.name);
        let Some((stem, suffix)) = entry.name.rsplit_once('.') else {
            continue;
        };
        if [files::DELETED, files::CLEANED, files::TEMPORARY].contains(&suffix) {
            if suffix == files::CLEANED
                && let Some((base, _)) = segment_file(stem)
            {
                lowest_cleaned = Some(lowest_cleaned.map_or(base, |lowest| lowest.min(base)));
            }
            remove_if_exists(disk, &path)?;
        } else if suffix == files::SWAP
            && let Some((base, extension)) = segment_file(stem)
        {
            swaps.entry(base).or_default().push(extension);
        }
    }
    if let Some(lowest) = lowest_cleaned {
        for (base, extensions) in swaps.split_off(&lowest) {
            for extension in extensions {
                remove_if_exists(disk, &dir.join(swap_name(base, extension)))?;
            }
        }
    }
    if swaps.is_empty() {
        return Ok(());
    }
    // A killed process may have left the renames to `.swap` unsynced.
    disk.sync_dir(dir).at("sync", dir)?;
    for (base, extensions) in &swaps {
        if extensions.contains(&files::LOG) {
            remove_replaced(disk, dir, *base)?;
        }
    }
    disk.sync_dir(dir).at("sync", dir)?;
    for (base, extensions) in &swaps {
        tracing::info!(dir = %dir.display(), %base, "completing the swap of a cleaned segment");
        for extension in SEGMENT_FILES.iter().filter(|one| extensions.contains(one)) {
            let swap = dir.join(swap_name(*base, extension));
            let target = dir.join(files::file_name(*base, extension));
            if disk.exists(&target).at("stat", &target)? {
                remove_if_exists(disk, &swap)?;
            } else {
                disk.rename(&swap, &target).at("rename", &swap)?;
            }
        }
    }
    disk.sync_dir(dir).at("sync", dir)
}

/// Removes the segments that the cleaned segment at `base` replaces.
fn remove_replaced(disk: &DynDisk, dir: &Path, base: Offset) -> Result<()> {
    let path = dir.join(swap_name(base, files::LOG));
    let end = end_offset(disk, &path)?.max(base.next());
    for entry in disk.list(dir).at("list", dir)? {
        let old = segment_file(&entry.name).filter(|(at, _)| (base..end).contains(at));
        if old.is_some() {
            remove_if_exists(disk, &dir.join(&entry.name))?;
        }
    }
    Ok(())
}

/// The offset after the last batch of a file; 0 when it has none.
fn end_offset(disk: &DynDisk, path: &Path) -> Result<Offset> {
    let file = disk.open(path, OpenMode::Read).at("open", path)?;
    let length = file.len().at("read", path)?;
    let mut scan = HeaderScan::new(&file, 0, length);
    let mut end = Offset::ZERO;
    loop {
        match scan.next().at("read", path)? {
            Step::Batch(_, header) => end = header.next_offset(),
            Step::End => return Ok(end),
            Step::Invalid(position, reason) => {
                tracing::warn!(path = %path.display(), position, reason, "cleaned segment is corrupt");
                return Ok(end);
            }
        }
    }
}

/// Parses a segment file name into its base offset and extension.
fn segment_file(name: &str) -> Option<(Offset, &'static str)> {
    SEGMENT_FILES
        .iter()
        .find_map(|extension| Some((files::parse_file_name(name, extension)?, *extension)))
}

fn swap_name(base: Offset, extension: &str) -> String {
    format!("{}.{}", files::file_name(base, extension), files::SWAP)
}
