//! Snapshots, compaction and reads of the committed log.

use bytes::Bytes;

use super::QuorumNode;
use crate::quorum::{LogEntry, QuorumError, QuorumSnapshot, QuorumStorage};

impl<S: QuorumStorage> QuorumNode<S> {
    /// Stores `data` as a snapshot at the committed `index` and compacts the log, retaining `keep`
    /// entries up to that index.
    ///
    /// # Errors
    /// Storage errors, which are fatal as in [`QuorumNode::drain`].
    pub fn create_snapshot(
        &mut self,
        index: u64,
        data: Bytes,
        keep: u64,
    ) -> Result<(), QuorumError> {
        let committed = self.raw.raft.raft_log.committed;
        assert!(index <= committed, "snapshot at {index} but only {committed} is committed");
        let storage = &mut self.raw.raft.mut_store().inner;
        let Some(term) = storage.term(index) else {
            return Ok(()); // A newer snapshot from the leader has just been installed.
        };
        if index <= storage.snapshot_position().0 {
            return Ok(());
        }
        storage.create_snapshot(&QuorumSnapshot { index, term, data })?;
        storage.compact((index + 1).saturating_sub(keep).max(1))
    }

    /// Reads about `max_bytes` of committed entries starting at `from`. Returns an empty list if
    /// there are none yet, or `None` if `from` has been compacted.
    ///
    /// # Errors
    /// If the storage cannot be read.
    pub fn read_committed(
        &self,
        from: u64,
        max_bytes: u64,
    ) -> Result<Option<Vec<LogEntry>>, QuorumError> {
        let storage = self.storage();
        if from < storage.first_index() {
            return Ok(None);
        }
        let end = self.raw.raft.raft_log.committed.min(storage.last_index()) + 1;
        if from >= end {
            Ok(Some(Vec::new()))
        } else {
            storage.entries(from, end, max_bytes).map(Some)
        }
    }
}
