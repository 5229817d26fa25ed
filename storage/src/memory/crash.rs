//! Crash models of the in-memory disk: which unsynced writes survive.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Entry, Faults, FileData, NameChange, SimDisk, SimRandom};

/// The effect of [`SimDisk::crash`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashKind {
    /// The process is killed. The page cache survives, so nothing written is lost.
    KeepPageCache,
    /// Power loss. Unsynced writes may be lost or torn.
    LoseUnsynced,
}

/// The unsynced writes that [`SimDisk::after_crash`] keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Crash {
    /// All of them, as when the process is killed.
    KeepAll,
    /// None of them.
    LoseUnsynced,
    /// A selection made from this seed. Each file is kept, reverted or truncated within its unsynced
    /// part, and each directory entry change is kept or lost atomically.
    Torn(u64),
}

impl SimDisk {
    /// Applies a crash in place. Existing file handles must not be used afterwards.
    pub fn crash(&self, kind: CrashKind, random: &mut SimRandom) {
        let mut state = self.state.lock();
        state.faults.lock().io_faults.disarm();
        if kind == CrashKind::LoseUnsynced {
            let kept = random.below(state.journal.len() as u64 + 1) as usize;
            let journal = std::mem::take(&mut state.journal);
            for change in &journal[..kept] {
                change.apply(&mut state.durable);
            }
            state.current = state.durable.clone();
            state.page_cache_id += 1;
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

    /// Applies a power loss in place that reverts every file to its contents at its last sync, and
    /// keeps all creations, renames and deletions. Existing file handles must not be used afterwards.
    pub fn discard_unsynced_writes(&self) {
        let mut state = self.state.lock();
        state.faults.lock().io_faults.disarm();
        state.journal.clear();
        state.page_cache_id += 1;
        state.durable = state.current.clone();
        for entry in state.current.values() {
            let Entry::File(file) = entry else { continue };
            let mut file = file.lock();
            file.locked_by = None;
            file.revert_or_tear(None);
        }
    }

    /// Returns an independent copy of the disk as a restarted process would find it, with no locks
    /// or faults. This disk is unchanged, so a test can try many crashes from one state.
    #[must_use]
    pub fn after_crash(&self, crash: Crash) -> SimDisk {
        let mut state = self.state.lock().clone();
        state.page_cache_id += 1;
        let counters = state.faults.lock().counters;
        state.faults = Arc::new(Mutex::new(Faults { counters, ..Faults::default() }));
        let mut random = match crash {
            Crash::Torn(seed) => Some(SimRandom::new(seed)),
            Crash::KeepAll | Crash::LoseUnsynced => None,
        };
        if crash != Crash::KeepAll {
            for change in state.journal.drain(..) {
                if random.as_mut().is_some_and(|random| random.one_in(2)) {
                    change.apply(&mut state.durable);
                }
            }
            state.current = state.durable.clone();
        }
        let pending = state.journal.iter_mut().filter_map(|change| match change {
            NameChange::Put(_, entry) | NameChange::Rename(_, _, entry) => Some(entry),
            NameChange::Remove(_) => None,
        });
        // Entries that share a file must also share its copy.
        let mut copies = BTreeMap::new();
        for entry in state.current.values_mut().chain(state.durable.values_mut()).chain(pending) {
            let Entry::File(file) = entry else { continue };
            let copy = copies.entry(Arc::as_ptr(file)).or_insert_with(|| {
                let mut data = FileData { locked_by: None, handles: 0, ..file.lock().clone() };
                if crash != Crash::KeepAll {
                    data.revert_or_tear(random.as_mut());
                }
                Arc::new(Mutex::new(data))
            });
            *file = Arc::clone(copy);
        }
        SimDisk { state: Arc::new(Mutex::new(state)) }
    }
}

impl FileData {
    /// Reverts to the synced contents plus a random prefix of what was appended since. The prefix
    /// may end in zeros, as when the length is persisted before the data.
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
        self.bit_flips.retain(|(at, _)| *at < len);
        self.bytes.clone_from(&bytes);
        self.durable = bytes;
    }

    /// Reverts to the synced contents. With a generator, may instead keep the current contents or
    /// truncate them anywhere after the first unsynced change.
    fn revert_or_tear(&mut self, random: Option<&mut SimRandom>) {
        match random.map(|random| (random.below(3), random)) {
            None | Some((0, _)) => self.bytes.clone_from(&self.durable),
            Some((1, _)) => {}
            Some((_, random)) => {
                let synced =
                    self.bytes.iter().zip(&self.durable).take_while(|(a, b)| a == b).count();
                let len = random.between(synced as u64, self.bytes.len() as u64 + 1);
                self.bytes.truncate(len as usize);
            }
        }
        self.bit_flips.retain(|(at, _)| *at < self.bytes.len());
        self.durable.clone_from(&self.bytes);
    }
}
