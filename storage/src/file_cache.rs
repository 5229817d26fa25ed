//! Bounds the number of open log files.
//!
//! A segment opens its log file on demand. The cache closes the files that were opened longest ago,
//! which costs a busy file one `open` for every `capacity` others. A file is *in use*, and stays
//! open, while anything but its segment holds it: a slice must survive deletion (F08).
//! A file is closed even if it is not synced; `file_sync.rs` detects the writes that this can lose.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::dyn_disk::DynFile;

/// Bounds the work of one call when most files are in use.
const MAX_PASSED_OVER: usize = 128;

type Slot = Mutex<Option<Arc<DynFile>>>;
type Slots = VecDeque<Weak<Slot>>;

/// The open log files of any number of disks; see [`DynDisk::with_cache`](crate::DynDisk::with_cache).
pub struct FileCache {
    capacity: usize,
    /// Oldest first. The entry of a dropped segment stays until it reaches the front.
    open: Mutex<Slots>,
    /// Whether `open` is longer than `capacity`, so that reads need not lock it.
    is_overfull: AtomicBool,
}

impl FileCache {
    /// A cache that keeps up to `capacity` files open, or more if that many are in use.
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, open: Mutex::default(), is_overfull: AtomicBool::new(false) })
    }

    /// Closes every file that is not in use.
    pub fn close_idle(&self) {
        self.evict(|open, idle| open.retain(|slot| !take_if_idle(slot, idle)));
    }

    /// Whether the open files fit the capacity, after closing idle ones if needed.
    pub(crate) fn has_room(&self) -> bool {
        !self.is_overfull.load(Ordering::Relaxed) || self.evict(|open, idle| self.trim(open, idle))
    }

    fn insert(&self, slot: &Arc<Slot>) {
        self.evict(|open, idle| {
            open.push_back(Arc::downgrade(slot));
            self.trim(open, idle);
        });
    }

    /// Closes the files that `select` takes out, and returns whether the rest fit. Closing can wait
    /// for a disk, so it happens after unlocking.
    fn evict(&self, select: impl FnOnce(&mut Slots, &mut Vec<Arc<DynFile>>)) -> bool {
        let mut idle = Vec::new();
        let mut open = self.open.lock();
        select(&mut open, &mut idle);
        let fits = open.len() <= self.capacity;
        self.is_overfull.store(!fits, Ordering::Relaxed);
        drop(open);
        drop(idle);
        fits
    }

    fn trim(&self, open: &mut Slots, idle: &mut Vec<Arc<DynFile>>) {
        let mut skips_left = MAX_PASSED_OVER.min(open.len());
        while open.len() > self.capacity
            && skips_left > 0
            && let Some(oldest) = open.pop_front()
        {
            if !take_if_idle(&oldest, idle) {
                open.push_back(oldest);
                skips_left -= 1;
            }
        }
    }
}

impl std::fmt::Debug for FileCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileCache").field("capacity", &self.capacity).finish_non_exhaustive()
    }
}

/// Moves the slot's file to `idle`. Returns false if it is in use.
fn take_if_idle(slot: &Weak<Slot>, idle: &mut Vec<Arc<DynFile>>) -> bool {
    let Some(slot) = slot.upgrade() else { return true };
    let mut file = slot.lock();
    idle.extend(file.take_if(|file| Arc::strong_count(file) == 1));
    file.is_none()
}

/// A segment's log file, which is closed at first. Without a cache, it stays open once opened. A
/// clone refers to the same file without keeping it open.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedFile(Arc<Slot>);

impl CachedFile {
    /// Wraps a file that is already open.
    pub(crate) fn new(file: DynFile, cache: Option<&FileCache>) -> Self {
        let cached = Self::default();
        cached.fill(file, cache);
        cached
    }

    /// The file, if it is open.
    pub(crate) fn if_open(&self) -> Option<Arc<DynFile>> {
        self.0.lock().clone()
    }

    /// The file, opened with `open` if needed. No lock is held meanwhile, because the cache is
    /// shared with nodes that must not wait for this one's disk.
    pub(crate) fn get(
        &self,
        cache: Option<&FileCache>,
        open: impl FnOnce() -> io::Result<DynFile>,
    ) -> io::Result<Arc<DynFile>> {
        self.if_open().map_or_else(|| Ok(self.fill(open()?, cache)), Ok)
    }

    fn fill(&self, file: DynFile, cache: Option<&FileCache>) -> Arc<DynFile> {
        let file = Arc::clone(self.0.lock().get_or_insert_with(|| Arc::new(file)));
        if let Some(cache) = cache {
            cache.insert(&self.0);
        }
        file
    }

    /// The file, if a slice holds it.
    pub(crate) fn if_in_use(&self) -> Option<DynFile> {
        let file = self.0.lock();
        file.as_ref().filter(|file| Arc::strong_count(file) > 1).map(|file| DynFile::clone(file))
    }
}
