//! The simulator's disk: files in memory behind the same seam as the real one, and what a crash
//! leaves of them.
//!
//! - A crash that keeps the page cache (the process was killed) leaves every byte and name.
//! - A crash that loses unsynced writes (the power went) leaves of each file what was last synced
//!   plus a random, perhaps torn part of what was written since, and of the changes of names a
//!   random prefix, as a journaling file system does.
//!
//! Faults: a full disk, a folder in which every access fails, a disk that takes so many changes more and
//! then no access at all, a slow one (the node that wrote does nothing else meanwhile), flipped bits, and
//! single calls that fail, store a part or lie (`disk/calls.rs`).

mod calls;
mod file;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use storage::disk::{DirEntry, Disk, OpenMode};

use crate::random::SimRandom;

pub(crate) use calls::checked_bytes;
pub use calls::{CallFault, DiskCall, Flaw};
pub use file::SimFile;

/// What a crash does to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashKind {
    /// The process died; the operating system goes on and keeps all it was given.
    KeepPageCache,
    /// The machine died; what was not synced may be gone or torn.
    LoseUnsynced,
}

/// A disk in memory. Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Debug, Default)]
struct DiskState {
    current: Tree,
    durable: Tree,
    /// Changes of names that `durable` lacks, oldest first.
    journal: Vec<NameChange>,
    faults: Arc<Mutex<Faults>>,
}

/// What is wrong with the disk just now.
#[derive(Debug, Default)]
struct Faults {
    full: bool,
    failed: Vec<PathBuf>,
    calls: calls::CallFaults,
    /// Everything fails once so many changes were made.
    changes_left: Option<u64>,
    /// It has come to that.
    is_dead: bool,
    /// What a change or a sync takes, and what those since the last look took.
    slow: Duration,
    spent: Duration,
}

type Tree = BTreeMap<PathBuf, Entry>;

#[derive(Clone, Debug)]
enum Entry {
    Dir,
    File(Arc<Mutex<FileData>>),
}

#[derive(Debug, Default)]
struct FileData {
    bytes: Vec<u8>,
    /// The bytes at the last sync.
    durable: Vec<u8>,
    /// Bits that a write or time flipped: where, and the mask.
    lies: Vec<(usize, u8)>,
    locked_by: Option<u64>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Put(PathBuf, Entry),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl NameChange {
    fn apply(&self, tree: &mut Tree) {
        match self {
            NameChange::Put(path, entry) => {
                tree.insert(path.clone(), entry.clone());
            }
            NameChange::Remove(path) => {
                tree.remove(path);
            }
            NameChange::Rename(from, to) => {
                let moved: Vec<PathBuf> =
                    tree.keys().filter(|path| path.starts_with(from)).cloned().collect();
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
        change.apply(&mut self.current);
        self.journal.push(change);
    }

    fn check(&self, path: &Path) -> io::Result<()> {
        self.faults.lock().check(path)
    }

    fn check_change(&self, path: &Path) -> io::Result<()> {
        self.faults.lock().check_change(path)
    }

    fn before(&self, call: DiskCall, path: &Path) -> io::Result<()> {
        self.faults.lock().calls.before(call, path).map(|_| ())
    }
}

impl Faults {
    /// Before a change of a file's bytes or name, or a sync.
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
            return Err(io::Error::other(format!("no change of {} any more", path.display())));
        }
        if self.failed.iter().any(|failed| path.starts_with(failed)) {
            return Err(io::Error::other(format!("simulated failure of {}", path.display())));
        }
        Ok(())
    }
}

impl SimDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies a crash. Handles opened before must not be used after it.
    pub fn crash(&self, kind: CrashKind, random: &mut SimRandom) {
        let mut state = self.state.lock();
        state.faults.lock().calls.wait_no_more();
        if kind == CrashKind::LoseUnsynced {
            let kept = random.below(state.journal.len() as u64 + 1) as usize;
            let journal = std::mem::take(&mut state.journal);
            for change in &journal[..kept] {
                change.apply(&mut state.durable);
            }
            state.current = state.durable.clone();
        }
        for entry in state.current.values() {
            let Entry::File(file) = entry else { continue };
            let mut file = file.lock();
            file.locked_by = None;
            if kind == CrashKind::LoseUnsynced {
                file.lose_unsynced(random);
            }
        }
    }

    /// Makes every write that needs room fail with `StorageFull`, or ends that.
    pub fn set_full(&self, full: bool) {
        self.state.lock().faults.lock().full = full;
    }

    /// Makes every access below `folder` fail, as a dead disk does.
    pub fn fail_folder(&self, folder: &Path) {
        self.state.lock().faults.lock().failed.push(folder.to_path_buf());
    }

    /// Lets this many changes of names and bytes, and syncs, succeed, and everything after them fail.
    pub fn fail_after(&self, changes: u64) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        faults.changes_left = Some(changes);
        faults.is_dead = false;
    }

    /// Ends that; gives how many changes were left, and whether anything failed.
    pub fn end_failing(&self) -> (u64, bool) {
        let state = self.state.lock();
        let mut faults = state.faults.lock();
        (faults.changes_left.take().unwrap_or(0), std::mem::take(&mut faults.is_dead))
    }

    /// Has one call go wrong; in the place of one that waits.
    pub fn fail_call(&self, fault: CallFault) {
        self.state.lock().faults.lock().calls.set(fault);
    }

    /// Ends that; gives what has happened, if anything has. After a crash nothing more happens.
    pub fn end_call_fault(&self) -> Option<Flaw> {
        self.state.lock().faults.lock().calls.end()
    }

    /// Until what is given is dropped, whoever uses the disk looks at it from outside; see `disk/calls.rs`.
    pub(crate) fn aside(&self) -> Aside {
        let faults = self.state.lock().faults.clone();
        let was = faults.lock().calls.set_aside(true);
        Aside { faults, was }
    }

    /// Lets every change and every sync take so long from now on.
    pub fn set_slow(&self, each: Duration) {
        self.state.lock().faults.lock().slow = each;
    }

    /// How long the changes since the last call took.
    pub fn take_spent(&self) -> Duration {
        std::mem::take(&mut self.state.lock().faults.lock().spent)
    }

    /// Whether accesses may fail just now.
    pub fn is_broken(&self) -> bool {
        let state = self.state.lock();
        let faults = state.faults.lock();
        faults.full
            || !faults.failed.is_empty()
            || faults.is_dead
            || faults.calls.may_end_a_process()
    }

    /// Everything on it is gone, as when another disk is put in its place. Handles opened before must not be
    /// used after it.
    pub fn replace(&self) {
        *self.state.lock() = DiskState::default();
    }

    /// The files below `folder` whose names end so, with their bytes.
    pub fn files(&self, folder: &Path, ending: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let state = self.state.lock();
        let mut found = Vec::new();
        for (path, entry) in &state.current {
            if let Entry::File(file) = entry
                && path.starts_with(folder)
                && path.to_string_lossy().ends_with(ending)
            {
                found.push((path.clone(), file.lock().bytes.clone()));
            }
        }
        found
    }

    /// Ends all faults.
    pub fn heal(&self) {
        *self.state.lock().faults.lock() = Faults::default();
    }

    /// Flips one bit of a file, in memory and on the medium, as a decaying disk does. Who looks from outside goes on
    /// to see what was written.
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
            file.lies.push((byte, mask));
        }
        Ok(())
    }
}

/// See [`SimDisk::aside`].
#[derive(Debug)]
pub(crate) struct Aside {
    faults: Arc<Mutex<Faults>>,
    was: bool,
}

impl Drop for Aside {
    fn drop(&mut self) {
        self.faults.lock().calls.set_aside(self.was);
    }
}

impl FileData {
    /// Falls back to the synced bytes, keeping a random part of what was added since. The part's
    /// last bytes may be zeros: the length reached the disk and the bytes did not.
    fn lose_unsynced(&mut self, random: &mut SimRandom) {
        let mut bytes = self.durable.clone();
        if self.bytes.len() > bytes.len() && self.bytes.starts_with(&bytes) {
            let added = &self.bytes[bytes.len()..];
            let kept = random.below(added.len() as u64 + 1) as usize;
            let torn = if random.one_in(4) { random.below(kept as u64 + 1) as usize } else { 0 };
            bytes.extend_from_slice(&added[..kept - torn]);
            bytes.resize(bytes.len() + torn, 0);
        } else if random.one_in(2) {
            bytes.clone_from(&self.bytes);
        }
        let len = bytes.len();
        self.lies.retain(|(at, _)| *at < len);
        self.bytes.clone_from(&bytes);
        self.durable = bytes;
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SimFile> {
        let mut state = self.state.lock();
        if mode == OpenMode::Truncate || !state.current.contains_key(path) {
            state.check_change(path)?;
        } else {
            state.check(path)?;
        }
        state.before(DiskCall::Open, path)?;
        let existing = match state.current.get(path) {
            Some(Entry::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Entry::File(file)) => Some(file.clone()),
            None => None,
        };
        let data = match (existing, mode) {
            (Some(file), OpenMode::Truncate) => {
                let mut data = file.lock();
                data.bytes.clear();
                data.lies.clear();
                drop(data);
                file
            }
            (Some(file), _) => file,
            (None, OpenMode::Create | OpenMode::Truncate) => {
                let parent = path.parent().unwrap_or(Path::new(""));
                if !matches!(state.current.get(parent), Some(Entry::Dir)) {
                    return Err(io::ErrorKind::NotFound.into());
                }
                let file = Arc::new(Mutex::new(FileData::default()));
                state.change(NameChange::Put(path.to_path_buf(), Entry::File(file.clone())));
                file
            }
            (None, _) => return Err(io::ErrorKind::NotFound.into()),
        };
        let faults = state.faults.clone();
        Ok(SimFile::new(data, path.to_path_buf(), faults))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(from)?;
        state.check(to)?;
        state.before(DiskCall::Rename, from)?;
        if !state.current.contains_key(from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if state.current.keys().any(|path| path.parent() == Some(to)) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(NameChange::Rename(from.to_path_buf(), to.to_path_buf()));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(path)?;
        match state.current.get(path) {
            Some(Entry::File(_)) => {
                state.change(NameChange::Remove(path.to_path_buf()));
                Ok(())
            }
            Some(Entry::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(path)?;
        if !matches!(state.current.get(path), Some(Entry::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if state.current.keys().any(|other| other != path && other.starts_with(path)) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(NameChange::Remove(path.to_path_buf()));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.state.lock();
        state.check(dir)?;
        if !matches!(state.current.get(dir), Some(Entry::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut entries = Vec::new();
        for (path, entry) in &state.current {
            if path.parent() != Some(dir) {
                continue;
            }
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            entries.push(DirEntry { name: name.to_string(), is_dir: matches!(entry, Entry::Dir) });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(dir)?;
        let mut missing = Vec::new();
        for ancestor in dir.ancestors() {
            match state.current.get(ancestor) {
                Some(Entry::Dir) => break,
                Some(Entry::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => missing.push(ancestor.to_path_buf()),
            }
        }
        for ancestor in missing.into_iter().rev() {
            state.change(NameChange::Put(ancestor, Entry::Dir));
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_change(dir)?;
        state.before(DiskCall::Sync, dir)?;
        let journal = std::mem::take(&mut state.journal);
        for change in &journal {
            change.apply(&mut state.durable);
        }
        Ok(())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.state.lock();
        state.check(path)?;
        Ok(state.current.contains_key(path))
    }
}

#[cfg(test)]
mod tests;
