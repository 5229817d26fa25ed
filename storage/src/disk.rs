//! The seam between a log and the disk. Everything a log does to files goes through [`Disk`] and
//! [`DiskFile`], so that the simulator can hold files in memory and decide what a crash keeps.
//!
//! What a crash may lose, and therefore what callers must do:
//! - bytes and lengths not covered by a [`DiskFile::sync_data`] may be lost, or torn anywhere;
//! - names (create, rename, remove) not covered by a [`Disk::sync_dir`] of their folder may be
//!   lost or kept, each on its own;
//! - a file that was removed or replaced stays whole for everyone who holds a handle (rule F08).

#[cfg(feature = "host")]
mod real;

use std::fmt::Debug;
use std::fs;
use std::io;
use std::path::Path;

#[cfg(feature = "host")]
pub use real::{RealDisk, RealFile, watch_syncs};

/// How [`Disk::open`] treats the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Read an existing file.
    Read,
    /// Read and write an existing file.
    ReadWrite,
    /// Read and write; an absent file is created empty, a present one keeps its bytes.
    Create,
    /// Read and write; the file is created or emptied.
    Truncate,
}

/// One name in a folder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DirEntry {
    /// The name, without the folder.
    pub name: String,
    /// Whether it is a folder itself.
    pub is_dir: bool,
}

/// A file system. Cheap to clone; clones see the same files.
pub trait Disk: Clone + Debug + Send + Sync + 'static {
    /// Handles of this disk.
    type File: DiskFile;

    /// Opens `path`; [`io::ErrorKind::NotFound`] when it is absent and the mode does not create it.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File>;
    /// Renames a file or a folder, replacing a file of the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file's name.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty folder.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// The names in a folder, sorted; names that are not UTF-8 are left out.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Creates a folder and those above it; succeeds when it is there.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in a folder durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether a file or folder of that name exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// The room on the volume that holds `path`; `None` for a disk without bounds.
    fn space(&self, _path: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }
}

/// The size of a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// Bytes that it holds, full and empty.
    pub total_bytes: i64,
    /// Bytes that can still be written.
    pub usable_bytes: i64,
}

/// An open file. Clones share the file; it stays readable when its name is removed.
pub trait DiskFile: Clone + Debug + Send + Sync + 'static {
    /// Fills `buffer` from `position`; returns less than its length only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes all `parts` one after the other from `position`, without joining them first.
    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file holds no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Cuts or extends (with zeros) to `len` bytes.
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
