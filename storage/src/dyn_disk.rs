//! A type-erased [`Disk`], so that logs and the broker are compiled once for every disk.
//!
//! The cost is one virtual call per file operation. [`DiskFile::as_std`] is forwarded, so
//! `sendfile` still works.

use std::any::Any;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use crate::disk::{DirEntry, Disk, DiskFile, DiskSpace, OpenMode};
use crate::error::is_out_of_descriptors;
use crate::file_cache::FileCache;

/// Any [`Disk`], behind a shared pointer.
#[derive(Clone, Debug)]
pub struct DynDisk(Arc<dyn ErasedDisk>, Option<Arc<FileCache>>, Mode);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Durable,
    Temporary,
    ReadOnly,
}

/// An open file of a [`DynDisk`].
#[derive(Clone, Debug)]
pub struct DynFile(Arc<dyn ErasedFile>);

impl DynDisk {
    /// Erases the type of `disk`. A `DynDisk` is not wrapped a second time.
    pub fn new(disk: impl Disk) -> Self {
        match (&disk as &dyn Any).downcast_ref::<Self>() {
            Some(erased) => erased.clone(),
            None => Self(Arc::new(disk), None, Mode::Durable),
        }
    }

    /// Makes the logs on this disk keep their files open only while `cache` has room.
    #[must_use]
    pub fn with_cache(self, cache: Arc<FileCache>) -> Self {
        Self(self.0, Some(cache), self.2)
    }

    pub(crate) fn into_temporary(self) -> Self {
        Self(self.0, self.1, Mode::Temporary)
    }

    /// Opens files for reading only, and fails where a log would replace a damaged one.
    pub(crate) fn into_read_only(self) -> Self {
        Self(self.0, self.1, Mode::ReadOnly)
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.2 == Mode::Temporary
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.2 == Mode::ReadOnly
    }

    /// Whether a sync is followed by a check of what was closed unsynced; see `file_sync.rs`. Every
    /// real node has a cache.
    pub(crate) fn reads_back(&self) -> bool {
        self.1.is_some() && self.2 == Mode::Durable
    }

    pub(crate) fn cache(&self) -> Option<&FileCache> {
        self.1.as_deref()
    }

    /// Runs an operation that needs a descriptor. Idle files give theirs up if none is left.
    fn with_descriptor<T>(&self, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match (operation(), self.cache()) {
            (Err(error), Some(cache)) if is_out_of_descriptors(&error) => {
                cache.close_idle();
                operation()
            }
            (result, _) => result,
        }
    }
}

/// Expands a list of methods into declarations, or into calls to the same methods of a trait.
macro_rules! methods {
    ([declare] $(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(fn $name(&self, $($arg: $type),*) -> $output;)*
    };
    ([call $source:ident] $(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(fn $name(&self, $($arg: $type),*) -> $output { $source::$name(self, $($arg),*) })*
    };
    ([forward] $(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(#[inline] fn $name(&self, $($arg: $type),*) -> $output { self.0.$name($($arg),*) })*
    };
    ([retry] $(fn $name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(fn $name(&self, $($arg: $type),*) -> $output {
            self.with_descriptor(|| self.0.$name($($arg),*))
        })*
    };
}

/// The methods of [`Disk`] that open a directory.
macro_rules! dir_methods {
    ($($mode:tt)*) => {
        methods! {
            [$($mode)*]
            fn list(dir: &Path) -> io::Result<Vec<DirEntry>>;
            fn sync_dir(dir: &Path) -> io::Result<()>;
        }
    };
}

macro_rules! disk_methods {
    ($($mode:tt)*) => {
        methods! {
            [$($mode)*]
            fn rename(from: &Path, to: &Path) -> io::Result<()>;
            fn remove_file(path: &Path) -> io::Result<()>;
            fn remove_dir(path: &Path) -> io::Result<()>;
            fn create_dir_all(dir: &Path) -> io::Result<()>;
            fn create_dir(dir: &Path) -> io::Result<()>;
            fn link(from: &Path, to: &Path) -> io::Result<()>;
            fn can_sync_tree(dir: &Path) -> bool;
            fn sync_tree(dir: &Path, witness: Option<&fs::File>) -> io::Result<()>;
            fn exists(path: &Path) -> io::Result<bool>;
            fn space(path: &Path) -> io::Result<Option<DiskSpace>>;
            fn page_cache_id(path: &Path) -> Option<String>;
        }
    };
}

macro_rules! file_methods {
    ($($mode:tt)*) => {
        methods! {
            [$($mode)*]
            fn read_at(buffer: &mut [u8], position: u64) -> io::Result<usize>;
            fn write_at(parts: &[&[u8]], position: u64) -> io::Result<()>;
            fn len() -> io::Result<u64>;
            fn is_empty() -> io::Result<bool>;
            fn set_len(len: u64) -> io::Result<()>;
            fn sync_data() -> io::Result<()>;
            fn try_lock() -> io::Result<bool>;
            fn read_all() -> io::Result<Vec<u8>>;
            fn as_std() -> Option<&fs::File>;
        }
    };
}

/// The dyn-compatible form of [`Disk`].
trait ErasedDisk: Debug + Send + Sync {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile>;
    dir_methods!(declare);
    disk_methods!(declare);
}

impl<D: Disk> ErasedDisk for D {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        Ok(DynFile(Arc::new(Disk::open(self, path, mode)?)))
    }

    dir_methods!(call Disk);
    disk_methods!(call Disk);
}

impl Disk for DynDisk {
    type File = DynFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        let mode = match mode {
            _ if !self.is_read_only() => mode,
            OpenMode::Read | OpenMode::ReadWrite => OpenMode::Read,
            _ => return Err(io::Error::other("the file is missing or corrupt")),
        };
        self.with_descriptor(|| self.0.open(path, mode))
    }

    dir_methods!(retry);
    disk_methods!(forward);
}

/// The dyn-compatible form of [`DiskFile`].
trait ErasedFile: Debug + Send + Sync {
    file_methods!(declare);
}

impl<F: DiskFile> ErasedFile for F {
    file_methods!(call DiskFile);
}

impl DiskFile for DynFile {
    file_methods!(forward);
}
