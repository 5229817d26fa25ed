//! Released names of items that have been renamed.
#![allow(missing_docs)]

use std::path::{Path, PathBuf};

use replication::time::Now;

use crate::memory::SimDisk;
use crate::{Disk, Log, LogDir, LogError, Result};

pub use crate::files::METADATA_DIR as METADATA_FOLDER;
pub use crate::remove_partition_dir as remove_folder;

#[doc(hidden)]
impl<D: Disk> Log<D> {
    pub fn mend(&mut self, now: Now) -> Result<()> {
        self.repair(now)
    }

    pub fn set_aside(&mut self) -> Result<PathBuf> {
        self.rename_to_stray()
    }

    pub fn sync_names(&mut self) -> Result<()> {
        self.sync_dir()
    }
}

#[doc(hidden)]
impl<D: Disk> LogDir<D> {
    pub fn sync_names(&self) -> Result<()> {
        self.sync_dir()
    }
}

#[doc(hidden)]
impl LogError {
    pub fn is_about_files(&self) -> bool {
        self.is_file_error()
    }
}

#[doc(hidden)]
impl SimDisk {
    pub fn fail_folder(&self, dir: &Path) {
        self.fail_dir(dir);
    }
}

pub(crate) mod io_fault {
    use std::path::PathBuf;

    use crate::memory::{IoFaultKind, IoOperation, OneShotFault, SimDisk};

    /// A one-shot I/O fault.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct IoFault {
        /// The kind of operation to hit.
        pub call: IoOperation,
        /// How that operation misbehaves.
        pub flaw: IoFaultKind,
        /// Number of matching operations that succeed first.
        pub after: u64,
        /// Selects the length of a torn write, or the bit to flip.
        pub place: u64,
        /// Bits flip only in files whose path starts with this string.
        pub folders: PathBuf,
    }

    #[doc(hidden)]
    impl SimDisk {
        pub fn fail_call(&self, fault: IoFault) {
            let IoFault { call, flaw, after, place, folders } = fault;
            self.inject_fault(OneShotFault::new(call, flaw, after, place, folders));
        }
    }
}
