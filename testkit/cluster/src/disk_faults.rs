//! Power loss, and failed, wiped, slow and full disks, on real nodes. [`storage::faults`] has the
//! mechanism of those that act on single operations.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::config::{BrokerConfig, merge};
use broker::host::{FAULT_DIR_KEY, INITIAL_VOTERS_FILE};
use controller::quorum::is_metadata_file;
use storage::faults::FaultDir;
use storage::own_files::{Own, find_stored_data, remove_own_dir, wipe_log_dirs};
use storage::{METADATA_DIR, RealDisk, TemporaryDisk, checkpoint};
use testkit_model::snapshot::Node;

use crate::{MAX_LATENCY, NodeId, NodeLaunch, Supervisor};

/// Extension of a log directory during an injected failure. It persists in data directories.
const FAILED_DIR_EXTENSION: &str = "taken-away";
/// The contents of the file that takes its place.
const PLACEHOLDER: &str = "placeholder for a log directory with an injected failure\n";

impl NodeLaunch {
    /// Enables disk faults. Those of an earlier run end, and existing files count as synced.
    pub(crate) fn enable_disk_faults(&mut self) -> Result<()> {
        let dir = FaultDir::new(self.dir.join("disk-faults"));
        let reset = dir.repair().and_then(|_| dir.mark_all_synced());
        reset.with_context(|| format!("cannot write to {}", dir.path().display()))?;
        self.settings.insert(FAULT_DIR_KEY.to_owned(), dir.path().display().to_string());
        Ok(())
    }

    pub(crate) fn fault_dir(&self) -> Option<FaultDir> {
        self.settings.get(FAULT_DIR_KEY).filter(|path| !path.is_empty()).map(FaultDir::new)
    }

    /// The log directories and, on a controller, the metadata log directory.
    fn data_dirs(&self) -> Result<Vec<PathBuf>> {
        let (config, _) = BrokerConfig::from_settings(&merge([&self.settings]))?;
        let mut dirs = config.log.dirs;
        if config.roles.controller && !dirs.contains(&config.log.metadata_dir) {
            dirs.push(config.log.metadata_dir);
        }
        Ok(dirs)
    }
}

impl Supervisor {
    fn fault_dir(&self, node: NodeId) -> Result<FaultDir> {
        let dir = self.launch_of(node)?.fault_dir();
        dir.context("this disk fault requires a cluster built with `with_faults(true)`")
    }

    fn kill_if_running(&mut self, node: NodeId) -> Result<()> {
        if self.running().contains(&node) { self.kill(node) } else { Ok(()) }
    }

    /// Ends a node's slow and full disk faults, and returns how many of the two were active.
    pub(crate) fn end_io_faults(&mut self, node: NodeId) -> Result<usize> {
        self.slow_disks.remove(&node);
        Ok(self.launch_of(node)?.fault_dir().map_or(Ok(0), |dir| dir.repair())?)
    }

    /// Adds a node's slow and full disk faults to its description.
    pub(crate) fn describe_disk(&self, node: &mut Node) {
        node.disk_full = self.fault_dir(node.id).is_ok_and(|dir| dir.is_full().unwrap_or(false));
        let latency = self.slow_disks.get(&node.id).copied().unwrap_or_default();
        node.disk_latency_ms = latency.as_millis() as u64;
    }

    /// Whether an injected disk fault can explain an exit of the node.
    pub(crate) fn has_fatal_disk_fault(&self, node: NodeId) -> Result<bool> {
        let is_full = self.launch_of(node)?.fault_dir().map_or(Ok(false), |dir| dir.is_full())?;
        Ok(is_full || self.log_dirs(node)?.iter().any(|dir| Self::is_disk_failed(dir)))
    }

    /// Fails a log directory by renaming it and putting a regular file at its path.
    ///
    /// As with an unmounted volume, open files keep working but nothing can be opened, created or
    /// renamed. A running node notices at its next checkpoint, or when it opens a log file.
    ///
    /// # Errors
    /// The directory does not belong to the node or has already failed.
    pub fn fail_disk(&mut self, node: NodeId, dir: &Path) -> Result<()> {
        let dirs = self.log_dirs(node)?;
        ensure!(
            dirs.iter().any(|candidate| candidate == dir),
            "{} is not a log directory of node {node}; expected one of {dirs:?}",
            dir.display()
        );
        ensure!(dir.is_dir(), "{} has already failed", dir.display());
        fs::rename(dir, failed_path(dir))?;
        fs::write(dir, PLACEHOLDER)?;
        Ok(())
    }

    /// Ends a node's disk faults, and returns their number: one for each failed log directory, a slow
    /// disk and a full disk. The node uses offline directories again after its next start.
    ///
    /// # Errors
    /// A directory cannot be moved back.
    pub fn repair_disk(&mut self, node: NodeId) -> Result<usize> {
        let mut repaired = self.end_io_faults(node)?;
        for dir in self.log_dirs(node)? {
            if Self::is_disk_failed(&dir) {
                if fs::read(&dir).is_ok_and(|text| PLACEHOLDER.as_bytes().starts_with(&text)) {
                    fs::remove_file(&dir)?;
                }
                fs::rename(failed_path(&dir), &dir)?;
                repaired += 1;
            }
        }
        Ok(repaired)
    }

    /// Whether a log directory has a failure injected by [`Supervisor::fail_disk`].
    pub fn is_disk_failed(dir: &Path) -> bool {
        failed_path(dir).is_dir()
    }

    /// The current location of a log directory's files, which differs during an injected failure.
    pub fn files_of(dir: &Path) -> PathBuf {
        if Self::is_disk_failed(dir) { failed_path(dir) } else { dir.to_path_buf() }
    }

    /// Cuts a node's power: crashes it, unless it is already down, and reverts each of its files to
    /// the contents at its last sync.
    pub(crate) fn power_loss(&mut self, node: NodeId) -> Result<()> {
        let faults = self.fault_dir(node)?;
        let dirs = self.launch_of(node)?.data_dirs()?;
        self.kill_if_running(node)?;
        let dirs: Vec<PathBuf> = dirs.iter().map(|dir| Self::files_of(dir)).collect();
        let discarded = faults.discard_unsynced(&dirs);
        discarded.with_context(|| format!("cannot discard the unsynced writes of node {node}"))
    }

    /// Replaces a node's disk with an empty, healthy one: crashes the node, unless it is already
    /// down, ends its disk faults, and deletes its logs and its metadata log. Changes nothing if
    /// the node is configured with a directory that holds another node's data.
    pub(crate) fn wipe(&mut self, node: NodeId) -> Result<()> {
        let spec = self.launch_of(node)?;
        let (dirs, faults) = (spec.data_dirs()?, spec.fault_dir());
        for dir in &dirs {
            check_owner(&Self::files_of(dir), node, &spec.dir)?;
        }
        self.kill_if_running(node)?;
        self.repair_disk(node)?;
        delete_own_files(&dirs).with_context(|| format!("cannot wipe node {node}"))?;
        Ok(faults.map_or(Ok(()), |faults| faults.mark_all_synced())?)
    }

    /// Delays each of a node's syncs by `latency`, across restarts. Reads and unsynced writes use
    /// the page cache and are not delayed.
    pub(crate) fn slow_disk(&mut self, node: NodeId, latency: Duration) -> Result<()> {
        ensure!(
            latency <= MAX_LATENCY,
            "a disk latency of {latency:?} is too long; use at most {MAX_LATENCY:?}"
        );
        self.fault_dir(node)?.set_sync_latency(latency)?;
        self.slow_disks.insert(node, latency);
        Ok(())
    }

    /// Makes every write that grows one of a node's files fail with ENOSPC, across restarts.
    pub(crate) fn full_disk(&mut self, node: NodeId) -> Result<()> {
        Ok(self.fault_dir(node)?.set_full(true)?)
    }
}

fn failed_path(dir: &Path) -> PathBuf {
    dir.with_added_extension(FAILED_DIR_EXTENSION)
}

/// `log.dirs` can name any path. Outside the node's own directory, only `meta.properties` shows
/// that the files there are the node's.
fn check_owner(dir: &Path, node: NodeId, node_dir: &Path) -> Result<()> {
    let is_in_node_dir = match (dir.canonicalize(), node_dir.canonicalize()) {
        (Ok(dir), Ok(node_dir)) => dir != node_dir && dir.starts_with(node_dir),
        _ => false,
    };
    if is_in_node_dir || !dir.exists() {
        return Ok(());
    }
    let is_owner = match checkpoint::read_meta_properties(&RealDisk, dir)? {
        Some(meta) => meta.node_id.get() == node,
        None => find_stored_data(&RealDisk, dir)?.is_none(),
    };
    ensure!(
        is_owner,
        "cannot wipe {}: it has no meta.properties of node {node}; correct log.dirs, or delete \
         the files yourself",
        dir.display()
    );
    Ok(())
}

/// Keeps the directories themselves, which may be mount points or links, and the files of users.
fn delete_own_files(dirs: &[PathBuf]) -> Result<()> {
    let dirs = BTreeSet::from_iter(dirs.iter().filter(|dir| dir.exists()).cloned());
    let dirs = Vec::from_iter(dirs);
    // A wipe need not survive a crash of the machine, and a sync for each partition is slow.
    let disk = TemporaryDisk::default();
    wipe_log_dirs(&disk, &dirs)?;
    for dir in dirs {
        remove_own_dir(&disk, &dir.join(METADATA_DIR), |entry| {
            (!entry.is_dir && is_metadata_file(&entry.name)).then_some(Own::File)
        })?;
        let voters = dir.join(INITIAL_VOTERS_FILE);
        if voters.is_file() {
            fs::remove_file(voters)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_elsewhere_is_wiped_only_if_the_node_formatted_it() {
        let (node_dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let check = |node| check_owner(other.path(), node, node_dir.path());
        check(1).unwrap();
        fs::write(other.path().join("notes.txt"), "keep").unwrap();
        check(1).unwrap();
        fs::write(other.path().join(checkpoint::HIGH_WATERMARKS), "").unwrap();
        assert!(check(1).unwrap_err().to_string().contains("no meta.properties of node 1"));
        let meta = "version=1\nnode.id=2\ncluster.id=c\n";
        fs::write(other.path().join("meta.properties"), meta).unwrap();
        check(1).unwrap_err();
        check(2).unwrap();
    }

    #[test]
    fn wiping_does_not_follow_links() {
        let (data, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let segment = "00000000000000000000.log";
        fs::write(other.path().join(segment), "keep").unwrap();
        fs::create_dir(data.path().join("t-0")).unwrap();
        fs::write(data.path().join("t-0").join(segment), "").unwrap();
        fs::write(data.path().join("t-0").join(checkpoint::PARTITION_METADATA), "").unwrap();
        for link in ["link", "link-1", "t-0/copy-partial"] {
            std::os::unix::fs::symlink(other.path(), data.path().join(link)).unwrap();
        }
        delete_own_files(&[data.path().to_owned()]).unwrap();
        assert!(!data.path().join("t-0").exists());
        for link in ["link", "link-1", "t-0.kept/copy-partial"] {
            assert_eq!(fs::read_to_string(data.path().join(link).join(segment)).unwrap(), "keep");
        }
    }
}
