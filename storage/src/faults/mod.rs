//! Fault injection on the real file system: slow syncs, a full disk and power loss.
//!
//! A node accesses its files through a [`FaultyDisk`], and its supervisor controls that disk through
//! a [`FaultDir`]. They share nothing but the files of that directory. A fault therefore applies
//! from the node's next disk operation, whether the node is running, frozen or down, and in
//! whichever process it runs.
//!
//! | file | written by | contents |
//! |---|---|---|
//! | `control` | the supervisor | the active faults |
//! | `unsynced/*` | the node | how to undo the writes to one file since its last sync |

mod disk;
#[cfg(test)]
mod tests;
mod unsynced;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use disk::{FaultyDisk, FaultyFile};

use crate::{Disk, RealDisk};

/// The directory through which a supervisor injects faults into one node's [`FaultyDisk`].
#[derive(Clone, Debug)]
pub struct FaultDir(PathBuf);

/// The contents of the `control` file. An empty file has no faults.
#[derive(Clone, Copy, Debug)]
struct Control {
    sync_latency: Duration,
    is_full: bool,
    /// Incremented to fail the delayed syncs of every disk that was opened earlier.
    generation: u64,
}

impl Control {
    fn read(file: &File) -> io::Result<Self> {
        let mut words = [[0; 8]; 3];
        rustix::io::retry_on_intr(|| rustix::io::pread(file, words.as_flattened_mut(), 0))?;
        let [latency_us, is_full, generation] = words.map(u64::from_le_bytes);
        let sync_latency = Duration::from_micros(latency_us);
        Ok(Self { sync_latency, is_full: is_full != 0, generation })
    }

    /// Writes in place, because the node keeps the file open.
    fn write(self, file: &File) -> io::Result<()> {
        let latency_us = u64::try_from(self.sync_latency.as_micros()).unwrap_or(u64::MAX);
        let words = [latency_us, self.is_full.into(), self.generation].map(u64::to_le_bytes);
        file.write_all_at(words.as_flattened(), 0)
    }
}

impl FaultDir {
    /// Uses the directory at `path`, which is created on first use. It must not be inside a log
    /// directory.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Delays each sync of a file or directory. Zero ends the fault, also for waiting syncs.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn set_sync_latency(&self, latency: Duration) -> io::Result<()> {
        self.update(|control| control.sync_latency = latency)
    }

    /// Sets whether writes that grow a file fail with ENOSPC.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn set_full(&self, is_full: bool) -> io::Result<()> {
        self.update(|control| control.is_full = is_full)
    }

    /// Whether the disk is full.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn is_full(&self) -> io::Result<bool> {
        Ok(Control::read(&self.open_control()?)?.is_full)
    }

    /// Ends the slow and full disk faults, and returns how many of the two were active.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn repair(&self) -> io::Result<usize> {
        self.update(|control| {
            let was_slow = !std::mem::take(&mut control.sync_latency).is_zero();
            usize::from(was_slow) + usize::from(std::mem::take(&mut control.is_full))
        })
    }

    /// Makes the delayed syncs of an already open disk fail without syncing anything. Killing an
    /// in-process node needs this, because its threads cannot be killed.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn abort_delayed_syncs(&self) -> io::Result<()> {
        self.update(|control| control.generation = control.generation.wrapping_add(1))
    }

    /// Reverts every file under `dirs` to its contents at its last sync. Creations, renames and
    /// deletions stay in effect, and symbolic links are not followed. The node must be down.
    ///
    /// # Errors
    /// A file cannot be reverted. The call can be repeated.
    pub fn discard_unsynced(&self, dirs: &[PathBuf]) -> io::Result<()> {
        unsynced::Journal::load(self.journal_dir())?.revert(dirs)?;
        self.mark_all_synced()
    }

    /// Treats the current contents of all files as synced. The node must be down.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn mark_all_synced(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.journal_dir()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn journal_dir(&self) -> PathBuf {
        self.0.join("unsynced")
    }

    fn open_control(&self) -> io::Result<File> {
        RealDisk.create_dir_all(&self.0)?;
        let path = self.0.join("control");
        File::options().read(true).write(true).create(true).truncate(false).open(path)
    }

    fn update<T>(&self, change: impl FnOnce(&mut Control) -> T) -> io::Result<T> {
        let file = self.open_control()?;
        let mut control = Control::read(&file)?;
        let result = change(&mut control);
        control.write(&file)?;
        Ok(result)
    }
}
