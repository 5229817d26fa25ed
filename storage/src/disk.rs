//! The file system abstraction. All log I/O goes through [`Disk`] and [`DiskFile`], so the
//! simulator can keep files in memory and control what survives a crash.
//!
//! Callers must assume that:
//! - data and lengths not covered by [`DiskFile::sync_data`] may be lost or torn at any byte;
//! - creations, renames and removals not covered by [`Disk::sync_dir`] on their directory may each
//!   be lost independently;
//! - a removed or replaced file stays readable through open handles (F08).

#[cfg(feature = "host")]
mod real;
#[cfg(feature = "host")]
mod temporary;

use std::fmt::Debug;
use std::fs;
use std::io;
use std::path::Path;

#[cfg(feature = "host")]
pub use real::{RealDisk, RealFile, watch_syncs};
#[cfg(feature = "host")]
pub use temporary::TemporaryDisk;

/// How [`Disk::open`] treats the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Read an existing file.
    Read,
    /// Read and write an existing file.
    ReadWrite,
    /// Read and write, creating the file if needed and keeping existing contents.
    Create,
    /// Read and write, creating or truncating the file.
    Truncate,
}

/// A directory entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DirEntry {
    /// The file name, without its parent path.
    pub name: String,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

/// A file system. Cheap to clone; clones see the same files.
pub trait Disk: Clone + Debug + Send + Sync + 'static {
    /// The file handle type.
    type File: DiskFile;

    /// Opens `path`; [`io::ErrorKind::NotFound`] when it is absent and the mode does not create it.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File>;
    /// Renames a file or directory, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Unlinks a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Lists a directory in sorted order, skipping names that are not UTF-8.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Creates a directory and its parents, for their owner only. Succeeds if it already exists, and
    /// leaves its permissions as they are.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Like [`Disk::create_dir_all`], but fails with [`io::ErrorKind::NotFound`] without the parent.
    /// The parent and the umask decide who has access, so that several users can share a remote tier.
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        match dir.parent() {
            Some(parent) if !self.exists(parent)? => Err(io::ErrorKind::NotFound.into()),
            _ => self.create_dir_all(dir),
        }
    }
    /// Makes a directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Gives the file at `from` the new name `to` as well. Only a disk whose data need not survive a
    /// crash of the machine supports this, because no sync covers the number of names.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Whether [`Disk::sync_tree`] is available for `dir`.
    fn can_sync_tree(&self, _dir: &Path) -> bool {
        false
    }
    /// Makes every file and directory under `dir` durable with one call. It may also wait for all
    /// other writes to the volume. `witness` is a file in `dir` that was opened before those writes:
    /// the operating system may not report their errors through a newer one.
    fn sync_tree(&self, _dir: &Path, _witness: Option<&fs::File>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// The capacity of the volume that contains `path`, or `None` if it is unbounded.
    fn space(&self, _path: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }
    /// Identifies the page cache that holds the unsynced writes to the volume of the file at `path`, which
    /// must never be modified. The value changes when the machine restarts, and differs for a copy of
    /// that file. `None` if the disk cannot show either.
    fn page_cache_id(&self, _path: &Path) -> Option<String> {
        None
    }
}

/// The size of a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// Total capacity in bytes.
    pub total_bytes: i64,
    /// Bytes that can still be written.
    pub usable_bytes: i64,
}

/// An open file. Clones share the handle, which stays readable after the file is unlinked.
pub trait DiskFile: Clone + Debug + Send + Sync + 'static {
    /// Fills `buffer` from `position`; returns less than its length only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes all of `parts` at `position` as a vectored write.
    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file holds no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates or zero-extends the file to `len` bytes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes bytes and length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Takes an exclusive lock held until the last clone is dropped; `false` when another process
    /// (or another handle) holds it.
    fn try_lock(&self) -> io::Result<bool>;
    /// The operating system's file, for `sendfile`; `None` in the simulator.
    fn as_std(&self) -> Option<&fs::File>;

    /// Reads the whole file.
    fn read_all(&self) -> io::Result<Vec<u8>> {
        let length = usize::try_from(self.len()?).map_err(io::Error::other)?;
        let mut bytes = vec![0; length];
        let read = self.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        Ok(bytes)
    }
}
