//! A lazily read region of a log file, sent with `sendfile` or copied on demand. Its bytes survive
//! deletion, because it holds the file open, and truncation, which switches to a new file (F08).

use std::fs;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use protocol::{FileRegion, Records};

use crate::disk::DiskFile;
use crate::dyn_disk::DynDisk;

/// Bytes `[position, position + len)` of a log file.
#[derive(Clone, Debug)]
pub struct LogSlice<F> {
    file: Arc<F>,
    position: u64,
    len: usize,
    dir: Arc<Path>,
}

impl<F: DiskFile> LogSlice<F> {
    pub(crate) fn new(file: Arc<F>, position: u64, len: usize, dir: Arc<Path>) -> Self {
        Self { file, position, len, dir }
    }

    /// The slice as a `records` field. One response can span more files than the process may open,
    /// so the bytes are copied once the files in use fill the cache of `disk`. If that fails, the
    /// slice's reader gets the error.
    pub(crate) fn into_records(self, disk: &DynDisk) -> Records {
        if disk.cache().is_some_and(|cache| !cache.has_room())
            && let Ok(bytes) = self.read()
        {
            return Records::Bytes(bytes);
        }
        Records::File(Arc::new(self))
    }

    /// The file, and the slice's position in it.
    pub(crate) fn location(&self) -> (&F, u64) {
        (&self.file, self.position)
    }

    /// The part of this slice at `bytes`.
    pub(crate) fn narrow(&self, bytes: Range<usize>) -> Self {
        assert!(bytes.end <= self.len, "{bytes:?} is outside a slice of {} bytes", self.len);
        let position = self.position + bytes.start as u64;
        Self::new(self.file.clone(), position, bytes.len(), self.dir.clone())
    }
}

impl<F: DiskFile> FileRegion for LogSlice<F> {
    fn len(&self) -> usize {
        self.len
    }

    fn read(&self) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.len];
        if self.file.read_at(&mut bytes, self.position)? != self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(bytes.into())
    }

    fn file(&self) -> Option<(&fs::File, u64)> {
        self.file.as_std().map(|file| (file, self.position))
    }

    fn dir(&self) -> Option<&Path> {
        Some(&self.dir)
    }

    fn folder(&self) -> Option<&Path> {
        self.dir()
    }
}
