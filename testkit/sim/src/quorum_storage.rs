//! In-memory storage for the metadata quorum. Votes, snapshots and synced entries survive a power
//! loss, along with a random prefix of the unsynced appends.

use std::sync::Arc;
use std::time::Duration;

use controller::quorum::{
    HardState, LogEntry, MemoryQuorumStorage, QuorumError, QuorumSnapshot, QuorumStorage,
};
use parking_lot::Mutex;

use super::disk::CrashKind;
use super::random::SimRandom;

#[derive(Clone, Debug, Default)]
struct State {
    seen: MemoryQuorumStorage,
    durable: MemoryQuorumStorage,
    /// Appends not yet applied to `durable`, oldest first.
    unsynced: Vec<Vec<LogEntry>>,
    is_full: bool,
    /// See [`QuorumStorage::may_have_lost_entries`].
    is_in_doubt: bool,
    /// The latency of each write, accumulated in `spent`.
    latency: Duration,
    spent: Duration,
}

impl State {
    /// Applies the disk faults to a write of entries, a vote or a snapshot.
    fn before_write(&mut self) -> Result<(), QuorumError> {
        self.spent += self.latency;
        if self.is_full {
            let source = std::io::ErrorKind::StorageFull.into();
            return Err(QuorumError::Io { path: "the metadata log".to_owned(), source });
        }
        Ok(())
    }
}

/// In-memory [`QuorumStorage`]. Clones share state, so it survives controller restarts.
#[derive(Clone, Debug, Default)]
pub struct SimQuorumStorage {
    state: Arc<Mutex<State>>,
}

impl SimQuorumStorage {
    /// Creates empty storage.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies a crash.
    ///
    /// # Errors
    /// If the surviving entries cannot be appended to the durable log.
    pub fn crash(&self, kind: CrashKind, random: &mut SimRandom) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        if kind == CrashKind::KeepPageCache {
            return Ok(());
        }
        let unsynced = std::mem::take(&mut state.unsynced);
        let kept = random.below(unsynced.len() as u64 + 1) as usize;
        for entries in unsynced.into_iter().take(kept) {
            state.durable.append(&entries)?;
        }
        state.seen = state.durable.clone();
        Ok(())
    }

    /// Drops the last entry of a stopped node, as the recovery of a damaged one does.
    pub(super) fn lose_last_entry(&self) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        let (old, mut new) = (&state.seen, MemoryQuorumStorage::default());
        let (first, last) = (old.snapshot_position().0 + 1, old.last_index());
        if first <= last {
            old.snapshot()?.map_or(Ok(()), |snapshot| new.install_snapshot(&snapshot))?;
            new.append(&old.entries(first, last, u64::MAX)?)?;
            let commit = old.hard_state().commit.min(last - 1);
            new.set_hard_state(HardState { commit, ..old.hard_state() })?;
            *state =
                State { seen: new.clone(), durable: new, is_in_doubt: true, ..State::default() };
        }
        Ok(())
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.state.lock().is_full = is_full;
    }

    pub(super) fn is_full(&self) -> bool {
        self.state.lock().is_full
    }

    pub(super) fn set_latency(&self, latency: Duration) {
        self.state.lock().latency = latency;
    }

    /// Returns and resets the time that writes have taken.
    pub(super) fn take_spent(&self) -> Duration {
        std::mem::take(&mut self.state.lock().spent)
    }

    /// Applies a power loss that keeps none of the unsynced appends.
    pub(super) fn discard_unsynced_writes(&self) {
        let mut state = self.state.lock();
        state.unsynced.clear();
        state.seen = state.durable.clone();
    }
}

impl QuorumStorage for SimQuorumStorage {
    fn hard_state(&self) -> HardState {
        self.state.lock().seen.hard_state()
    }

    fn first_index(&self) -> u64 {
        self.state.lock().seen.first_index()
    }

    fn last_index(&self) -> u64 {
        self.state.lock().seen.last_index()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.state.lock().seen.term(index)
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, QuorumError> {
        self.state.lock().seen.entries(low, high, max_bytes)
    }

    fn snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError> {
        self.state.lock().seen.snapshot()
    }

    fn snapshot_position(&self) -> (u64, u64) {
        self.state.lock().seen.snapshot_position()
    }

    fn append(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        state.before_write()?;
        state.seen.append(entries)?;
        state.unsynced.push(entries.to_vec());
        Ok(())
    }

    fn set_hard_state(&mut self, hard_state: HardState) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        state.before_write()?;
        state.seen.set_hard_state(hard_state)?;
        state.is_in_doubt = false;
        // After a crash, the commit index must not exceed the end of the durable log.
        let commit = hard_state.commit.min(state.durable.last_index());
        state.durable.set_hard_state(HardState { commit, ..hard_state })
    }

    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        state.before_write()?;
        state.unsynced.clear();
        state.durable.install_snapshot(snapshot)?;
        state.seen.install_snapshot(snapshot)
    }

    fn create_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        state.before_write()?;
        state.durable.create_snapshot(snapshot)?;
        state.seen.create_snapshot(snapshot)
    }

    fn may_have_lost_entries(&self) -> bool {
        self.state.lock().is_in_doubt
    }

    fn compact(&mut self, index: u64) -> Result<(), QuorumError> {
        self.sync()?;
        let mut state = self.state.lock();
        state.durable.compact(index)?;
        state.seen.compact(index)
    }

    fn sync(&mut self) -> Result<(), QuorumError> {
        let mut state = self.state.lock();
        for entries in std::mem::take(&mut state.unsynced) {
            state.durable.append(&entries)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn entry(index: u64) -> LogEntry {
        LogEntry { index, term: 1, data: Bytes::from_static(b"x") }
    }

    #[test]
    fn power_loss_keeps_synced_entries_and_the_vote() {
        let mut storage = SimQuorumStorage::new();
        storage.append(&[entry(1)]).expect("append");
        storage.sync().expect("sync");
        storage.set_hard_state(HardState { term: 3, vote: 2, commit: 1 }).expect("vote");
        storage.append(&[entry(2)]).expect("append");
        storage.append(&[entry(3)]).expect("append");
        let mut kept = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let crashed =
                SimQuorumStorage { state: Arc::new(Mutex::new(storage.state.lock().clone())) };
            crashed.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(seed)).expect("crash");
            kept.insert(crashed.last_index());
            assert_eq!(crashed.hard_state().vote, 2);
        }
        assert_eq!(kept.into_iter().collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn process_kill_keeps_unsynced_entries() {
        let mut storage = SimQuorumStorage::new();
        storage.append(&[entry(1)]).expect("append");
        storage.crash(CrashKind::KeepPageCache, &mut SimRandom::new(1)).expect("crash");
        assert_eq!(storage.last_index(), 1);
    }
}
