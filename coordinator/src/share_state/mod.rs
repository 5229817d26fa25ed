//! The share coordinator (KIP-932) for one `__share_group_state` partition: the durable state of
//! the share partitions that hash to it.
//!
//! The log holds snapshots, updates and tombstones. It is pruned rather than compacted, because an
//! update only has meaning together with the records before it. Everything below the oldest
//! snapshot that is still current can be deleted.
//!
//! # Host contract
//!
//! 1. **Loading.** Pass the records from the log start offset on to [`ShareStateShard::replay`],
//!    and wait until they are committed.
//! 2. **Requests.** [`ShareStateShard::handle_request`] changes nothing. Append the record that it
//!    returns, and pass that to [`ShareStateShard::handle_written`] before the next input. The same
//!    goes for the records of [`ShareStateShard::cold_snapshots`] and
//!    [`ShareStateShard::tombstones`].
//! 3. **Responses.** Hold every response, errors included, until the high watermark passes
//!    [`ShareStateShard::last_uncommitted`]. No caller then sees state that a failover could undo.
//! 4. **Commits.** Report them with [`ShareStateShard::handle_committed`]. The log may be pruned up
//!    to [`ShareStateShard::prune_offset`].

mod batches;
mod record;
mod requests;
#[cfg(test)]
mod tests;
mod types;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::{Offset, Uuid};

pub use record::StateRecord;
use record::{Change, Snapshot};
pub use types::{
    SharePartitionKey, StateBatch, StateError, StateRequest, StateResponse, StateResult,
    StateSummary, StateWrite, StoredState,
};

/// A share partition as of the last appended record.
#[derive(Debug)]
struct Entry {
    /// The last snapshot, with the later updates applied.
    state: Snapshot,
    snapshot_offset: Offset,
    /// The number of update records since that snapshot.
    updates: usize,
}

impl Entry {
    fn next_snapshot(&self, now_ms: i64) -> Snapshot {
        let snapshot_epoch = self.state.snapshot_epoch.wrapping_add(1);
        Snapshot { snapshot_epoch, written_ms: now_ms, ..self.state.clone() }
    }
}

/// A share partition's summary and the offset of its snapshot, as of some record.
type Version = (StateSummary, Offset);

/// The share partitions of one partition of the state topic.
#[derive(Debug)]
pub struct ShareStateShard {
    updates_per_snapshot: usize,
    entries: BTreeMap<SharePartitionKey, Entry>,
    /// The offset of the last record other than a cold snapshot.
    last_change: Offset,
    /// The result of each record above the high watermark. `None` is a deletion.
    uncommitted: VecDeque<(Offset, SharePartitionKey, Option<Version>)>,
    committed: BTreeMap<SharePartitionKey, Version>,
    /// The offset after the last committed record.
    committed_end: Offset,
}

impl ShareStateShard {
    /// Creates an empty shard that writes a snapshot after so many updates of a share partition.
    pub fn new(updates_per_snapshot: usize) -> Self {
        Self {
            updates_per_snapshot,
            entries: BTreeMap::new(),
            last_change: Offset::NONE,
            uncommitted: VecDeque::new(),
            committed: BTreeMap::new(),
            committed_end: Offset::ZERO,
        }
    }

    /// Applies a record while loading.
    pub fn replay(&mut self, offset: Offset, record: StateRecord) {
        self.handle_written(offset, record);
        self.handle_committed(offset);
    }

    /// Applies a record that was appended at `offset`.
    pub fn handle_written(&mut self, offset: Offset, record: StateRecord) {
        let StateRecord { key, change } = record;
        if !matches!(&change, Change::Snapshot(state) if state.written_ms != state.created_ms) {
            self.last_change = offset;
        }
        match change {
            Change::Snapshot(state) => {
                let entry = Entry { state, snapshot_offset: offset, updates: 0 };
                self.entries.insert(key.clone(), entry);
            }
            // If the snapshot was pruned, a later snapshot or tombstone supersedes this update.
            Change::Update(update) => {
                if let Some(entry) = self.entries.get_mut(&key) {
                    entry.state.apply(&update);
                    entry.updates += 1;
                }
            }
            Change::Tombstone => drop(self.entries.remove(&key)),
        }
        let version = self.entries.get(&key).map(|it| (it.state.summary, it.snapshot_offset));
        self.uncommitted.push_back((offset, key, version));
    }

    /// Notes that the records up to and including `last` are committed.
    pub fn handle_committed(&mut self, last: Offset) {
        let count = self.uncommitted.partition_point(|(offset, ..)| *offset <= last);
        for (offset, key, version) in self.uncommitted.drain(..count) {
            match version {
                Some(version) => self.committed.insert(key, version),
                None => self.committed.remove(&key),
            };
            self.committed_end = offset.next();
        }
    }

    /// The offset of the last record, unless it is committed.
    pub fn last_uncommitted(&self) -> Option<Offset> {
        self.uncommitted.back().map(|(offset, ..)| *offset)
    }

    /// The committed state of every share partition.
    pub fn committed(&self) -> impl ExactSizeIterator<Item = (&SharePartitionKey, StateSummary)> {
        self.committed.iter().map(|(key, (summary, _))| (key, *summary))
    }

    /// The offset below which committed snapshots and tombstones have replaced every record.
    pub fn prune_offset(&self) -> Offset {
        self.committed.values().map(|(_, offset)| *offset).min().unwrap_or(self.committed_end)
    }

    /// New snapshots of the share partitions whose last one is at least `age` old and holds back
    /// pruning. An idle shard stops writing once each share partition has had one.
    pub fn cold_snapshots(&self, age: Duration, now_ms: i64) -> Vec<StateRecord> {
        let is_cold = |entry: &Entry| {
            // A snapshot from a clock that ran ahead must not block pruning until that time.
            let elapsed = Duration::from_millis(now_ms.abs_diff(entry.state.written_ms));
            entry.snapshot_offset < self.last_change && elapsed >= age
        };
        let cold = self.entries.iter().filter(|(_, entry)| is_cold(entry));
        cold.map(|(key, entry)| StateRecord {
            key: key.clone(),
            change: Change::Snapshot(entry.next_snapshot(now_ms)),
        })
        .collect()
    }

    /// Tombstones for the share partitions of deleted topics.
    pub fn tombstones(&self, topic_exists: impl Fn(Uuid) -> bool) -> Vec<StateRecord> {
        let deleted = self.entries.keys().filter(|key| !topic_exists(key.topic_id));
        deleted.map(|key| StateRecord { key: key.clone(), change: Change::Tombstone }).collect()
    }
}
