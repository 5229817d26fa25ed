//! Where a file of a segment is. Indexes keep no descriptor: they open their file by this when they
//! need it, so a place must follow every change of the file's name. There are two: the folder of the
//! partition gets another one, and the cleaner takes a suffix off. Both are done under the log's lock,
//! as every use of a place is. A segment whose files became `.deleted` is not asked any more.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::Offset;

use crate::disk::{Disk, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::files;

/// The disk, the folder and the name.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) disk: DynDisk,
    pub(crate) dir: Arc<Path>,
    pub(crate) base_offset: Offset,
    pub(crate) extension: &'static str,
    /// Behind the name; empty for a file of the log.
    pub(crate) suffix: &'static str,
}

impl Place {
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(files::file_name(self.base_offset, self.extension) + self.suffix)
    }

    /// The file, for as long as the caller keeps it.
    ///
    /// # Errors
    /// Also when it is absent: whoever took it away has damaged the log.
    pub(crate) fn open(&self) -> io::Result<DynFile> {
        self.disk.open(&self.path(), OpenMode::ReadWrite)
    }

    /// The same; `None` when it is absent.
    pub(crate) fn open_if_there(&self) -> io::Result<Option<DynFile>> {
        match self.open() {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// An empty file, made or emptied.
    pub(crate) fn make(&self) -> io::Result<DynFile> {
        self.disk.open(&self.path(), OpenMode::Truncate)
    }
}
