//! A disk that stops with its in-process node, on whichever thread it is used.

use std::path::Path;
use std::{fs, io};

use controller::gate::Gate;
use storage::{DirEntry, Disk, DiskFile, DiskSpace, DynDisk, DynFile, OpenMode};

/// A disk or file whose operations pass the node's [`Gate`].
#[derive(Clone, Debug)]
pub(super) struct Gated<T> {
    pub(super) inner: T,
    pub(super) gate: Gate,
}

impl<T> Gated<T> {
    fn run<R>(&self, operation: impl FnOnce(&T) -> io::Result<R>) -> io::Result<R> {
        self.gate.run(|| operation(&self.inner))?
    }

    /// A freeze does not wait for a sync, which a slow disk can delay indefinitely. As under
    /// SIGSTOP, the sync may finish, but its caller does not continue.
    pub(super) fn sync(&self, sync: impl FnOnce(&T) -> io::Result<()>) -> io::Result<()> {
        self.gate.pass()?;
        let result = sync(&self.inner);
        self.gate.pass()?;
        result
    }
}

impl Disk for Gated<DynDisk> {
    type File = Gated<DynFile>;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File> {
        Ok(Gated { inner: self.run(|disk| disk.open(path, mode))?, gate: self.gate.clone() })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(|disk| disk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.run(|disk| disk.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.run(|disk| disk.remove_dir(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.run(|disk| disk.list(dir))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.create_dir_all(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(|disk| disk.create_dir(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.sync(|disk| disk.sync_dir(dir))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(|disk| disk.link(from, to))
    }

    fn can_sync_tree(&self, dir: &Path) -> bool {
        self.inner.can_sync_tree(dir)
    }

    fn sync_tree(&self, dir: &Path, witness: Option<&fs::File>) -> io::Result<()> {
        self.sync(|disk| disk.sync_tree(dir, witness))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.run(|disk| disk.exists(path))
    }

    fn page_cache_id(&self, path: &Path) -> Option<String> {
        self.inner.page_cache_id(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        self.run(|disk| disk.space(path))
    }
}

impl DiskFile for Gated<DynFile> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.run(|file| file.read_at(buffer, position))
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.run(|file| file.write_at(parts, position))
    }

    fn len(&self) -> io::Result<u64> {
        self.run(DiskFile::len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.run(|file| file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(DiskFile::sync_data)
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.run(DiskFile::try_lock)
    }

    fn as_std(&self) -> Option<&fs::File> {
        self.inner.as_std()
    }
}
