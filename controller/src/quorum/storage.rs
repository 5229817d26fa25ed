//! A member's durable state: vote, log and one snapshot. [`QuorumStorage`] abstracts over real and
//! simulated disks; [`RaftStorage`] adapts it to the `raft` crate.

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, EntryType, Snapshot as RaftSnapshot};
use raft::{GetEntriesContext, RaftState, StorageError};

use super::QuorumError;
use super::stored_vote::StoredVote;
use crate::records::changes_voters;

/// One entry of the quorum's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's offset, starting at 1.
    pub index: u64,
    /// The epoch of the leader that appended it.
    pub term: u64,
    /// Opaque payload. Empty for a leader's first entry in its epoch.
    pub data: Bytes,
}

/// Election state that must survive a restart (Q01).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest epoch ever seen.
    pub term: u64,
    /// Raft id of the candidate voted for in that epoch, or 0. The upper 32 bits hold the member's
    /// recovery state, so a storage must preserve all 64.
    pub vote: u64,
    /// A lower bound on the commit index. It is only a hint and may be written lazily.
    pub commit: u64,
}

/// The application's state after the entry at `index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumSnapshot {
    /// The last entry contained.
    pub index: u64,
    /// That entry's epoch.
    pub term: u64,
    /// Opaque payload.
    pub data: Bytes,
}

/// The durable state of one quorum member.
///
/// Writes are visible to reads immediately. Snapshot writes and `set_hard_state` are durable on
/// return; other writes are durable after [`sync`]. A crash preserves a possibly empty prefix of
/// the unsynced appends.
///
/// [`sync`]: QuorumStorage::sync
pub trait QuorumStorage {
    /// The stored hard state, or the default if the storage is new.
    fn hard_state(&self) -> HardState;

    /// The first index available from [`QuorumStorage::entries`]. Starts at 1 and never exceeds the
    /// snapshot index plus one.
    fn first_index(&self) -> u64;

    /// Index of the last entry, or of the snapshot if no entry follows it; 0 if the storage is new.
    fn last_index(&self) -> u64;

    /// The epoch of the entry at `index`, for `first_index - 1` to `last_index`; `None` outside.
    fn term(&self, index: u64) -> Option<u64>;

    /// Reads entries in `low..high`: up to `max_bytes` of data, but at least one entry. The range
    /// must be within `first_index..=last_index`.
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, QuorumError>;

    /// The latest snapshot, if any.
    fn snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError>;

    /// Index and epoch of the latest snapshot, or (0, 0).
    fn snapshot_position(&self) -> (u64, u64);

    /// Appends contiguous `entries`, replacing the log from the first one's index onward. That
    /// index must not exceed `last_index + 1`.
    fn append(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError>;

    /// Durably stores the hard state.
    fn set_hard_state(&mut self, state: HardState) -> Result<(), QuorumError>;

    /// Durably replaces the log with a snapshot from the leader.
    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError>;

    /// Durably stores a snapshot of locally applied state, leaving the log intact.
    fn create_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError>;

    /// Allows entries below `index` to be discarded; the storage may retain some. `index` must not
    /// exceed the snapshot index plus one.
    fn compact(&mut self, index: u64) -> Result<(), QuorumError>;

    /// Makes every append so far durable.
    fn sync(&mut self) -> Result<(), QuorumError>;

    /// Whether the log may lack an entry that was once durable (Q08). That holds until the next
    /// [`QuorumStorage::set_hard_state`], across restarts.
    fn may_have_lost_entries(&self) -> bool {
        false
    }

    /// The last entry of a damaged log that was set aside and may yet be restored, or 0 (Q08).
    fn set_aside_index(&self) -> u64 {
        0
    }
}

/// An in-memory [`QuorumStorage`], for tests and as a reference implementation.
#[derive(Clone, Debug, Default)]
pub struct MemoryQuorumStorage {
    hard_state: HardState,
    snapshot: Option<QuorumSnapshot>,
    /// Index and epoch of the entry preceding the first retained one.
    before: (u64, u64),
    entries: Vec<LogEntry>,
}

impl QuorumStorage for MemoryQuorumStorage {
    fn hard_state(&self) -> HardState {
        self.hard_state
    }

    fn first_index(&self) -> u64 {
        self.before.0 + 1
    }

    fn last_index(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.before.0)? {
            0 => Some(self.before.1),
            distance => self.entries.get(distance as usize - 1).map(|entry| entry.term),
        }
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, QuorumError> {
        let from = (low - self.first_index()) as usize;
        let to = (high - self.first_index()) as usize;
        let mut bytes = 0;
        let fitting = self.entries[from..to].iter().take_while(|entry| {
            let first = bytes == 0;
            bytes += entry.data.len() as u64 + 1;
            first || bytes <= max_bytes
        });
        Ok(fitting.cloned().collect())
    }

    fn snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError> {
        Ok(self.snapshot.clone())
    }

    fn snapshot_position(&self) -> (u64, u64) {
        self.snapshot.as_ref().map_or((0, 0), |snapshot| (snapshot.index, snapshot.term))
    }

    fn append(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError> {
        if let Some(first) = entries.first() {
            assert!(
                first.index >= self.first_index() && first.index <= self.last_index() + 1,
                "append at {} to a log of {}..={}",
                first.index,
                self.first_index(),
                self.last_index()
            );
            self.entries.truncate((first.index - self.first_index()) as usize);
            self.entries.extend_from_slice(entries);
        }
        Ok(())
    }

    fn set_hard_state(&mut self, state: HardState) -> Result<(), QuorumError> {
        self.hard_state = state;
        Ok(())
    }

    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.before = (snapshot.index, snapshot.term);
        self.entries.clear();
        self.snapshot = Some(snapshot.clone());
        Ok(())
    }

    fn create_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.snapshot = Some(snapshot.clone());
        Ok(())
    }

    fn compact(&mut self, index: u64) -> Result<(), QuorumError> {
        if index > self.first_index()
            && let Some(term) = self.term(index - 1)
        {
            self.entries.drain(..(index - self.first_index()) as usize);
            self.before = (index - 1, term);
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), QuorumError> {
        Ok(())
    }
}

/// Adapts a [`QuorumStorage`] to `raft::Storage`.
pub(super) struct RaftStorage<S> {
    pub(super) inner: S,
    /// Membership as of the snapshot, where `raft` starts.
    pub(super) conf_state: ConfState,
    /// A lower bound on the commit index, inferred from the log.
    pub(super) committed: u64,
}

fn other(error: QuorumError) -> raft::Error {
    raft::Error::Store(StorageError::Other(Box::new(error)))
}

impl<S: QuorumStorage> raft::Storage for RaftStorage<S> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let stored = self.inner.hard_state();
        let hard_state = raft::eraftpb::HardState {
            term: stored.term,
            vote: StoredVote::decode(stored.vote).candidate,
            // The snapshot is committed even if the lazily written hint is behind it.
            commit: stored.commit.max(self.inner.snapshot_position().0).max(self.committed),
            ..Default::default()
        };
        Ok(RaftState::new(hard_state, self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.inner.first_index() {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.inner.last_index() + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        if low >= high {
            return Ok(Vec::new());
        }
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        let entries = self.inner.entries(low, high, max_bytes).map_err(other)?;
        Ok(entries.into_iter().map(to_raft_entry).collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index + 1 < self.inner.first_index() {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        self.inner.term(index).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.inner.first_index())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.inner.last_index())
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<RaftSnapshot> {
        // If the snapshot is unreadable the peer waits; the error surfaces on the next write or
        // open.
        match self.inner.snapshot() {
            Ok(Some(snapshot)) if snapshot.index >= request_index => {
                // The receiver reads the membership from the payload.
                let mut message = RaftSnapshot { data: snapshot.data, ..Default::default() };
                let metadata = message.mut_metadata();
                metadata.index = snapshot.index;
                metadata.term = snapshot.term;
                Ok(message)
            }
            _ => Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable)),
        }
    }
}

pub(super) fn to_raft_entry(entry: LogEntry) -> Entry {
    // `raft` must recognize membership changes, so that it does not campaign while one is committed
    // but not applied.
    let entry_type = match changes_voters(&entry.data) {
        true => EntryType::EntryConfChangeV2,
        false => EntryType::EntryNormal,
    };
    Entry {
        entry_type,
        index: entry.index,
        term: entry.term,
        data: entry.data,
        ..Default::default()
    }
}

pub(super) fn from_raft_entry(entry: Entry) -> LogEntry {
    LogEntry { index: entry.index, term: entry.term, data: entry.data }
}
