//! The [`Disk`] for data that is deleted when its cluster stops.

use std::io;
use std::path::Path;

use super::{DirEntry, Disk, DiskSpace, OpenMode, RealDisk, RealFile};

/// The operating system's file system, without the system calls that sync. Its data survives a
/// killed process, but not a crash of the machine.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct TemporaryDisk;

impl Disk for TemporaryDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        RealDisk.open(path, mode).map(RealFile::without_syncs)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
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

    /// Like a real sync, this fails if the directory is gone, which reveals a failed disk.
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        std::fs::File::open(dir).map(drop)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::hard_link(from, to)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn page_cache_id(&self, path: &Path) -> Option<String> {
        RealDisk.page_cache_id(path)
    }

    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        RealDisk.space(path)
    }
}
