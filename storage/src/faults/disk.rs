//! The node's side of fault injection: a [`RealDisk`] that applies the active faults and journals
//! its unsynced writes. Reads and `sendfile` are passed through.
//!
//! It has no [`Disk::sync_tree`], which would save unrelated records from a power loss.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::unsynced::{FileId, Journal};
use super::{Control, FaultDir};
use crate::disk::{
    DirEntry, Disk, DiskFile, DiskSpace, OpenMode, RealDisk, RealFile, TemporaryDisk,
};

/// How often a delayed sync checks whether the fault has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The operating system's file system, subject to the faults of a [`FaultDir`].
#[derive(Clone, Debug)]
pub struct FaultyDisk(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    control: File,
    /// The control file's generation when this disk was opened.
    generation: u64,
    journal: Journal,
    is_temporary: bool,
}

/// An open file of a [`FaultyDisk`].
#[derive(Clone, Debug)]
pub struct FaultyFile {
    file: RealFile,
    id: FileId,
    disk: FaultyDisk,
}

impl FaultyDisk {
    /// Attaches to `dir`. Writes that an earlier process left unsynced stay unsynced.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn new(dir: &FaultDir) -> io::Result<Self> {
        Self::attach(dir, false)
    }

    /// Like [`FaultyDisk::new`], on a [`TemporaryDisk`]. The faults are the same, because they
    /// depend on the journal and not on the operating system's syncs.
    ///
    /// # Errors
    /// The fault directory is not accessible.
    pub fn temporary(dir: &FaultDir) -> io::Result<Self> {
        Self::attach(dir, true)
    }

    fn attach(dir: &FaultDir, is_temporary: bool) -> io::Result<Self> {
        let control = dir.open_control()?;
        let generation = Control::read(&control)?.generation;
        let journal = Journal::load(dir.journal_dir())?;
        Ok(Self(Arc::new(Shared { control, generation, journal, is_temporary })))
    }

    /// Applies the active faults to a synced write that bypasses this disk, such as an append to
    /// the metadata log. Call it before the write.
    ///
    /// # Errors
    /// The disk is full, or the node was killed during the delay.
    pub fn before_durable_write(&self) -> io::Result<()> {
        if self.control()?.is_full {
            return Err(rustix::io::Errno::NOSPC.into());
        }
        self.delay_sync()
    }

    fn control(&self) -> io::Result<Control> {
        Control::read(&self.0.control)
    }

    fn delay_sync(&self) -> io::Result<()> {
        let began = Instant::now();
        loop {
            let control = self.control()?;
            if control.sync_latency.is_zero() {
                return Ok(());
            }
            if control.generation != self.0.generation {
                return Err(io::Error::other("the node was killed during a delayed sync"));
            }
            let Some(left) = control.sync_latency.checked_sub(began.elapsed()) else {
                return Ok(());
            };
            std::thread::sleep(left.min(POLL_INTERVAL));
        }
    }
}

impl Disk for FaultyDisk {
    type File = FaultyFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FaultyFile> {
        let truncates = mode == OpenMode::Truncate;
        let is_new = (truncates || mode == OpenMode::Create) && !path.try_exists()?;
        // Truncating is a separate step, so that it is journaled.
        let file = RealDisk.open(path, if truncates { OpenMode::Create } else { mode })?;
        let file = if self.0.is_temporary { file.without_syncs() } else { file };
        let id = FileId::of(&file.std().metadata()?);
        let file = FaultyFile { file, id, disk: self.clone() };
        if is_new {
            self.0.journal.forget(id)?;
        } else if truncates {
            file.set_len(0)?;
        }
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.journal.unlink(to, || RealDisk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.journal.unlink(path, || RealDisk.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.delay_sync()?;
        if self.0.is_temporary { TemporaryDisk.sync_dir(dir) } else { RealDisk.sync_dir(dir) }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    /// An injected power loss leaves this as it is. It reverts the unsynced list that the id belongs to.
    fn page_cache_id(&self, path: &Path) -> Option<String> {
        RealDisk.page_cache_id(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        let mut space = RealDisk.space(path)?;
        if let Some(space) = &mut space
            && self.control()?.is_full
        {
            space.usable_bytes = 0;
        }
        Ok(space)
    }
}

impl DiskFile for FaultyFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let end = position + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        if self.disk.control()?.is_full && end > self.len()? {
            return Err(rustix::io::Errno::NOSPC.into());
        }
        self.disk.0.journal.before_change(self.id, self.file.std(), position..end)?;
        self.file.write_at(parts, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.0.journal.before_change(self.id, self.file.std(), len..u64::MAX)?;
        self.file.set_len(len)
    }

    /// Like a real sync, this may also cover writes made while it is in progress.
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_after(|| self.disk.delay_sync())?;
        self.disk.0.journal.forget(self.id)
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.file.try_lock()
    }

    fn as_std(&self) -> Option<&fs::File> {
        self.file.as_std()
    }
}
