//! The path of a segment file.
//!
//! Indexes hold no descriptor and reopen their file on demand, so the path must track partition
//! directory renames and the cleaner's suffix changes. Both happen under the log's lock, as does
//! every use of an index's path. A segment renamed to `.deleted` is never accessed again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::Offset;

use crate::disk::{Disk, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::MissingFile;
use crate::files;

/// A segment file's disk and path components.
#[derive(Clone, Debug)]
pub(crate) struct SegmentPath {
    pub(crate) disk: DynDisk,
    pub(crate) dir: Arc<Path>,
    pub(crate) base_offset: Offset,
    pub(crate) extension: &'static str,
    /// `.cleaned` or `.swap` during cleaning; empty for a live segment.
    pub(crate) suffix: &'static str,
}

impl SegmentPath {
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(files::file_name(self.base_offset, self.extension) + self.suffix)
    }

    /// Opens the file for reading and writing.
    ///
    /// # Errors
    /// A missing file is an error, since it means the log is damaged.
    pub(crate) fn open(&self) -> io::Result<DynFile> {
        self.disk.open(&self.path(), OpenMode::ReadWrite)
    }

    /// Like [`SegmentPath::open`], for an operation that has changed nothing yet. A file that was
    /// deleted from outside is then a [`MissingFile`] rather than a failed disk.
    pub(crate) fn reopen(&self) -> io::Result<DynFile> {
        match self.open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let has_dir = self.disk.exists(&self.dir)?;
                Err(if has_dir { io::Error::new(error.kind(), MissingFile) } else { error })
            }
            opened => opened,
        }
    }

    /// Opens the file, or returns `None` if it does not exist.
    pub(crate) fn open_if_exists(&self) -> io::Result<Option<DynFile>> {
        match self.open() {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates or truncates the file.
    pub(crate) fn create(&self) -> io::Result<DynFile> {
        self.disk.open(&self.path(), OpenMode::Truncate)
    }
}
