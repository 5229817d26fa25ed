//! Detects a leader whose log lacks entries that this member knows to be committed (INV-I13).
//!
//! That takes lost or restored disks on other voters. Following such a leader would destroy the
//! only copy of those entries, so the member stops and leaves the choice to the operator.
//!
//! Within one log, an offset and an epoch identify an entry. Two logs that were started
//! independently reuse both, and are distinguished by their log id (see `formation.rs`).

use raft::eraftpb::{Message, MessageType};

use super::QuorumNode;
use super::inbound::is_from_leader;
use crate::control_proto::RaftSender;
use crate::quorum::{QuorumError, QuorumStorage, codec};

/// Enough to reach the first proposal, which only leaders' empty entries can precede.
const SCAN_BYTES: u64 = 64 * 1024;

impl<S: QuorumStorage> QuorumNode<S> {
    /// Declares that the application proposes only after an entry has committed. A proposal in the
    /// log then proves a commit that the lazily stored commit index may not show.
    pub(crate) fn infer_commit_from_proposals(&mut self) -> Result<(), QuorumError> {
        let storage = self.storage();
        let (first, last) = (storage.first_index(), storage.last_index());
        if first <= last {
            let entries = storage.entries(first, last + 1, SCAN_BYTES)?;
            self.has_proven_commit = entries.iter().any(|entry| !entry.data.is_empty());
        }
        Ok(())
    }

    /// Whether part of this member's log is known to be committed.
    pub(super) fn has_committed(&self) -> bool {
        self.has_proven_commit || self.raw.raft.raft_log.committed > 0
    }

    /// Rejects a message from a member with another log. Until it knows of a commit, a member takes
    /// the log id of its leader.
    pub(super) fn check_log_id(
        &mut self,
        message: &Message,
        sender: &RaftSender,
    ) -> Result<(), QuorumError> {
        let leads = is_from_leader(message);
        if sender.log_id == self.log_id || !(leads || sender.has_committed) {
            return Ok(());
        }
        if !self.has_committed() {
            if leads && message.term >= self.term() {
                self.log_id = sender.log_id;
            }
            return Ok(());
        }
        let peer = codec::name(message.from);
        // A deposed leader also has a stale id: that of a log which never committed anything.
        let is_current = sender.has_committed || message.term >= self.term();
        if leads && is_current && !self.has_live_leader() {
            return Err(diverged(&format!(
                "{peer} leads a quorum that was formed from empty logs"
            )));
        }
        Err(QuorumError::BadMessage(format!("{peer} has the log of a separately formed quorum")))
    }

    /// Fails if a current leader's message contradicts a committed entry.
    pub(super) fn check_committed_entries(&self, message: &Message) -> Result<(), QuorumError> {
        let first = match message.get_msg_type() {
            _ if message.term < self.term() => return Ok(()),
            MessageType::MsgAppend => (message.index, message.log_term),
            MessageType::MsgSnapshot => {
                let metadata = message.get_snapshot().get_metadata();
                (metadata.index, metadata.term)
            }
            _ => return Ok(()),
        };
        let log = &self.raw.raft.raft_log;
        let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
        let claimed = std::iter::once(first).chain(entries);
        for (index, term) in claimed.take_while(|(index, _)| *index <= log.committed) {
            let conflicts = match log.term(index).unwrap_or(0) {
                // The entry is compacted, but epochs never decrease along a log.
                0 => term > log.term(log.committed).unwrap_or(u64::MAX),
                local => local != term,
            };
            if conflicts {
                let leader = codec::name(message.from);
                return Err(diverged(&format!(
                    "the leader, {leader}, has a different entry at offset {index}"
                )));
            }
        }
        Ok(())
    }
}

fn diverged(cause: &str) -> QuorumError {
    QuorumError::Diverged(format!(
        "{cause}, so other controllers must have lost data. The local log is unchanged. To discard \
         it and follow the quorum, move this node's __cluster_metadata-0 directory away and restart \
         the node. To keep it instead, stop all nodes, move __cluster_metadata-0 away on the other \
         controllers, and start this one first"
    ))
}
