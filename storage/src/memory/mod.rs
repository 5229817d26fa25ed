//! An in-memory [`Disk`](crate::Disk) with fault injection, for the simulator and for tests.
//!
//! The disk tracks the visible and the durable state of every file and directory entry, and has two
//! crash models:
//!
//! - [`SimDisk::new`] and [`SimDisk::crash`] model a journaling file system. Syncing any directory
//!   commits all earlier entry changes, and a power loss keeps a prefix of the rest.
//! - [`SimDisk::unordered`] and [`SimDisk::after_crash`] give fewer guarantees. A sync covers only
//!   its own directory, and each unsynced entry change is kept or lost independently.
//!
//! Other faults are a full disk, a failed directory, failure after n mutations, latency, bit rot,
//! failed writeback, file descriptor exhaustion and one-shot I/O faults ([`OneShotFault`]).

mod crash;
mod file;
mod io_faults;
mod namespace;
mod random;
mod tree;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

pub use crash::{Crash, CrashKind};
pub use file::SimFile;
pub use io_faults::{IoFaultKind, IoOperation, OneShotFault, crc_protected_positions};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::io_fault::IoFault;
pub use random::SimRandom;
use tree::Tree;

/// "Too many open files" on Linux and macOS.
const EMFILE: i32 = 24;

/// An in-memory [`Disk`] with fault injection. Clones share the same files.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Clone, Debug, Default)]
struct DiskState {
    current: Tree,
    durable: Tree,
    /// Directory entry changes not yet applied to `durable`, oldest first.
    journal: Vec<NameChange>,
    /// See [`SimDisk::unordered`].
    is_unordered: bool,
    /// Rises with each power loss, and in a copy.
    page_cache_id: u64,
    faults: Arc<Mutex<Faults>>,
}

/// The active faults.
#[derive(Debug, Default)]
struct Faults {
    full: bool,
    failed: Vec<PathBuf>,
    io_faults: io_faults::IoFaults,
    /// Mutations left before every operation starts to fail.
    changes_left: Option<u64>,
    /// A mutation was attempted after `changes_left` reached zero.
    is_dead: bool,
    /// Latency of each mutation or sync, accumulated in `spent`.
    slow: Duration,
    spent: Duration,
    /// The descriptor allocations that fail, as values of `counters.descriptors`.
    refused_descriptors: Range<u64>,
    refuses_dir_syncs: bool,
    /// A writeback has failed since the last sync of a whole tree.
    has_writeback_error: bool,
    counters: Counters,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    opens: u64,
    descriptors: u64,
    syncs: u64,
}

#[derive(Clone, Debug)]
enum Entry {
    Dir,
    File(Arc<Mutex<FileData>>),
}

#[derive(Clone, Debug, Default)]
struct FileData {
    bytes: Vec<u8>,
    /// The contents at the last sync.
    durable: Vec<u8>,
    /// Position and mask of each injected bit flip.
    bit_flips: Vec<(usize, u8)>,
    locked_by: Option<u64>,
    handles: usize,
    /// The positions whose writeback has failed, until that is reported or forgotten.
    unwritten: Option<Range<usize>>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Put(PathBuf, Entry),
    Remove(PathBuf),
    /// Carries the entry, because a rename can survive a crash that loses the file's creation.
    Rename(PathBuf, PathBuf, Entry),
}

impl NameChange {
    fn path(&self) -> &Path {
        let (Self::Put(path, _) | Self::Remove(path) | Self::Rename(path, ..)) = self;
        path
    }

    fn apply(&self, tree: &mut Tree) {
        match self {
            NameChange::Put(path, entry) => {
                tree.insert(path.clone(), entry.clone());
            }
            NameChange::Remove(path) => {
                tree.remove(path);
            }
            NameChange::Rename(from, to, entry @ Entry::File(file)) => {
                if matches!(tree.get(from), Some(Entry::File(old)) if Arc::ptr_eq(old, file)) {
                    tree.remove(from);
                }
                tree.insert(to.clone(), entry.clone());
            }
            NameChange::Rename(from, to, Entry::Dir) => {
                let moved: Vec<PathBuf> =
                    tree.subtree(from).map(|(path, _)| path.clone()).collect();
                for path in moved {
                    let Ok(below) = path.strip_prefix(from) else {
                        continue;
                    };
                    let target =
                        if below.as_os_str().is_empty() { to.clone() } else { to.join(below) };
                    if let Some(entry) = tree.remove(&path) {
                        tree.insert(target, entry);
                    }
                }
            }
        }
    }
}

impl DiskState {
    fn change(&mut self, change: NameChange) {
        let is_dir = matches!(change, NameChange::Put(_, Entry::Dir))
            || matches!(self.current.get(change.path()), Some(Entry::Dir));
        change.apply(&mut self.current);
        if self.is_unordered && is_dir {
            change.apply(&mut self.durable);
        } else {
            self.journal.push(change);
        }
    }

    fn check(&self, path: &Path) -> io::Result<()> {
        self.faults.lock().check(path)
    }

    fn check_change(&self, path: &Path) -> io::Result<()> {
        self.faults.lock().check_change(path)
    }

    fn before(&self, call: IoOperation, path: &Path) -> io::Result<()> {
        self.faults.lock().io_faults.before(call, path).map(|_| ())
    }
}

impl Faults {
    fn take_descriptor(&mut self) -> io::Result<()> {
        let is_refused = self.refused_descriptors.contains(&self.counters.descriptors);
        self.counters.descriptors += 1;
        if is_refused { Err(io::Error::from_raw_os_error(EMFILE)) } else { Ok(()) }
    }

    /// Applies latency and faults before a mutation or sync.
    fn check_change(&mut self, path: &Path) -> io::Result<()> {
        self.spent += self.slow;
        match &mut self.changes_left {
            Some(0) => self.is_dead = true,
            Some(left) => *left -= 1,
            None => {}
        }
        self.check(path)
    }

    fn check(&self, path: &Path) -> io::Result<()> {
        if self.is_dead {
            return Err(io::Error::other(format!("simulated crash at {}", path.display())));
        }
        if self.failed.iter().any(|failed| path.starts_with(failed)) {
            return Err(io::Error::other(format!("simulated failure of {}", path.display())));
        }
        Ok(())
    }
}

impl SimDisk {
    /// Creates an empty disk that behaves like a journaling file system.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty disk on which a directory sync covers only that directory's files.
    /// Directories themselves are durable as soon as they are created, renamed or removed.
    pub fn unordered() -> Self {
        let disk = Self::default();
        disk.state.lock().is_unordered = true;
        disk
    }

    /// Allows `after` more descriptor allocations, then fails the next `times` with EMFILE.
    pub fn run_out_of_descriptors(&self, after: u64, times: u64) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        let from = faults.counters.descriptors.saturating_add(after);
        faults.refused_descriptors = from..from.saturating_add(times);
    }

    /// Sets whether directory syncs, and only those, fail with EMFILE.
    pub fn refuse_dir_syncs(&self, refuse: bool) {
        self.state.lock().faults.lock().refuses_dir_syncs = refuse;
    }

    /// Number of descriptor allocations: file opens, directory listings and directory syncs.
    pub fn descriptors(&self) -> u64 {
        self.state.lock().faults.lock().counters.descriptors
    }

    /// Number of attempts to open a file.
    pub fn opens(&self) -> u64 {
        self.state.lock().faults.lock().counters.opens
    }

    /// Number of successful file and directory syncs.
    pub fn syncs(&self) -> u64 {
        self.state.lock().faults.lock().counters.syncs
    }

    /// Sets whether writes that grow a file fail with `StorageFull`.
    pub fn set_full(&self, full: bool) {
        self.state.lock().faults.lock().full = full;
    }

    /// Makes every access under `dir` fail.
    pub fn fail_dir(&self, dir: &Path) {
        self.state.lock().faults.lock().failed.push(dir.to_path_buf());
    }

    /// Allows `changes` more mutations and syncs. From the next one on, every operation fails.
    pub fn fail_after(&self, changes: u64) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        faults.changes_left = Some(changes);
        faults.is_dead = false;
    }

    /// Cancels [`SimDisk::fail_after`]. Returns the number of mutations left and whether any
    /// failed.
    pub fn end_failing(&self) -> (u64, bool) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        (faults.changes_left.take().unwrap_or(0), std::mem::take(&mut faults.is_dead))
    }

    /// Arms a one-shot I/O fault, replacing any pending one. A crash disarms it.
    pub fn inject_fault(&self, fault: OneShotFault) {
        self.state.lock().faults.lock().io_faults.set(fault);
    }

    /// Clears the one-shot I/O fault and returns its kind if it was triggered.
    pub fn end_call_fault(&self) -> Option<IoFaultKind> {
        self.state.lock().faults.lock().io_faults.end()
    }

    /// Suspends one-shot faults and hides bit flips until the guard is dropped, so that a checker
    /// can read what was actually written.
    pub fn inspect(&self) -> Inspection {
        let faults = self.state.lock().faults.clone();
        let was = faults.lock().io_faults.set_inspecting(true);
        Inspection { faults, was }
    }

    /// Sets the latency of each mutation and sync. Nothing sleeps: see [`SimDisk::take_spent`].
    pub fn set_slow(&self, each: Duration) {
        self.state.lock().faults.lock().slow = each;
    }

    /// Returns and resets the accumulated latency.
    pub fn take_spent(&self) -> Duration {
        std::mem::take(&mut self.state.lock().faults.lock().spent)
    }

    /// Whether a fault is active that can take a log directory offline.
    pub fn is_broken(&self) -> bool {
        let state = self.state.lock();
        let faults = state.faults.lock();
        faults.full
            || !faults.failed.is_empty()
            || faults.is_dead
            || faults.io_faults.may_end_a_process()
    }

    /// Replaces the disk with an empty one. Existing file handles must not be used afterwards.
    pub fn replace(&self) {
        let mut state = self.state.lock();
        *state = DiskState { is_unordered: state.is_unordered, ..DiskState::default() };
    }

    /// Paths and contents of the files under `dir` whose names end with `suffix`.
    pub fn files(&self, dir: &Path, suffix: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let state = self.state.lock();
        let mut found = Vec::new();
        for (path, entry) in state.current.subtree(dir) {
            if let Entry::File(file) = entry
                && path.to_string_lossy().ends_with(suffix)
            {
                found.push((path.clone(), file.lock().bytes.clone()));
            }
        }
        found
    }

    /// Clears all faults. Bit flips already stored remain.
    pub fn heal(&self) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        *faults = Faults { counters: faults.counters, ..Faults::default() };
    }

    /// See [`crate::internal::fail_writeback`].
    pub(crate) fn fail_writeback(&self, path: &Path) -> io::Result<()> {
        let state = self.state.lock();
        let Some(Entry::File(file)) = state.current.get(path) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        state.faults.lock().has_writeback_error = true;
        let mut file = file.lock();
        file.unwritten = Some(file.durable.len()..file.bytes.len());
        if file.handles == 0 {
            file.drop_unwritten();
        }
        Ok(())
    }

    /// Makes the first `len` bytes of a file durable, as the operating system does in its own time.
    pub(crate) fn write_back(&self, path: &Path, len: usize) {
        if let Some(Entry::File(file)) = self.state.lock().current.get(path) {
            let mut file = file.lock();
            if len > file.durable.len() {
                file.durable = file.bytes.iter().copied().take(len).collect();
            }
        }
    }

    /// Flips one bit in both the cached and the durable contents of a file, simulating bit rot.
    pub fn flip_bit(&self, path: &Path, byte: usize, bit: u8) -> io::Result<()> {
        let state = self.state.lock();
        let Some(Entry::File(file)) = state.current.get(path) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let mut file = file.lock();
        let mask = 1 << (bit & 7);
        for bytes in [0, 1] {
            let bytes = if bytes == 0 { &mut file.bytes } else { &mut file.durable };
            if let Some(byte) = bytes.get_mut(byte) {
                *byte ^= mask;
            }
        }
        if byte < file.bytes.len() {
            file.bit_flips.push((byte, mask));
        }
        Ok(())
    }
}

/// Guard returned by [`SimDisk::inspect`].
#[derive(Debug)]
pub struct Inspection {
    faults: Arc<Mutex<Faults>>,
    was: bool,
}

impl Drop for Inspection {
    fn drop(&mut self) {
        self.faults.lock().io_faults.set_inspecting(self.was);
    }
}

#[cfg(test)]
mod tests;
