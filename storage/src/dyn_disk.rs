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

/// Any [`Disk`], behind a shared pointer.
#[derive(Clone, Debug)]
pub struct DynDisk(Arc<dyn ErasedDisk>);

/// An open file of a [`DynDisk`].
#[derive(Clone, Debug)]
pub struct DynFile(Arc<dyn ErasedFile>);

impl DynDisk {
    /// Erases the type of `disk`. A `DynDisk` is not wrapped a second time.
    pub fn new(disk: impl Disk) -> Self {
        match (&disk as &dyn Any).downcast_ref::<Self>() {
            Some(erased) => erased.clone(),
            None => Self(Arc::new(disk)),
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
}

macro_rules! disk_methods {
    ($($mode:tt)*) => {
        methods! {
            [$($mode)*]
            fn rename(from: &Path, to: &Path) -> io::Result<()>;
            fn remove_file(path: &Path) -> io::Result<()>;
            fn remove_dir(path: &Path) -> io::Result<()>;
            fn list(dir: &Path) -> io::Result<Vec<DirEntry>>;
            fn create_dir_all(dir: &Path) -> io::Result<()>;
            fn sync_dir(dir: &Path) -> io::Result<()>;
            fn exists(path: &Path) -> io::Result<bool>;
            fn space(path: &Path) -> io::Result<Option<DiskSpace>>;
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
    disk_methods!(declare);
}

impl<D: Disk> ErasedDisk for D {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        Ok(DynFile(Arc::new(Disk::open(self, path, mode)?)))
    }

    disk_methods!(call Disk);
}

impl Disk for DynDisk {
    type File = DynFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        self.0.open(path, mode)
    }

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
