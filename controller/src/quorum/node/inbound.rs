//! Handles messages from peers, and keeps those from `raft` that would break its assumptions.

use bytes::Bytes;
use protocol::types::Uuid;
use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, StateRole};
use replication::time::Now;

use super::QuorumNode;
use super::recovery::Standing;
use crate::control_proto::RaftSender;
use crate::quorum::codec::{self, PeerMessage};
use crate::quorum::{QuorumError, QuorumStorage};

/// Whether only a leader sends this kind of message to replicate its log.
pub(super) fn is_from_leader(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
    matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot)
}

pub(super) fn is_vote_request(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

impl<S: QuorumStorage> QuorumNode<S> {
    /// Handles a peer's message.
    ///
    /// # Errors
    /// [`QuorumError::BadMessage`] if it is invalid. The message is dropped.
    /// [`QuorumError::Diverged`] if the leader lacks entries that are committed here.
    pub fn step(&mut self, bytes: Bytes, now: Now) -> Result<(), QuorumError> {
        let decoded = codec::decode(bytes.clone(), &self.members).inspect_err(|_| {
            self.is_replaced |= codec::is_for_other_directory(bytes.clone(), &self.members);
        })?;
        let (message, directory_id) = match decoded {
            PeerMessage::Message(message, directory_id) => (message, directory_id),
            PeerMessage::NotAVoter { members, index } => {
                return self.on_not_a_voter(members, index, now);
            }
        };
        let sender = codec::decode_sender(bytes)?;
        if let Some(sender) = &sender {
            self.check_log_id(&message, sender)?;
            if sender.poll_id != 0 && is_vote_request(&message) {
                self.rewind_progress(message.from, sender.last_index, sender.last_term);
            }
        }
        self.note_non_voter(&message, directory_id);
        if self.screen_for_recovery(&message, sender.as_ref(), now) {
            self.check_committed_entries(&message)?;
            self.note_leader_log_end(&message, sender.as_ref(), now);
            if self.is_formation_grant(&message) {
                for grant in self.on_formation_grant(message, now) {
                    self.raw.step(grant)?;
                }
            } else {
                self.step_message(message, directory_id, now)?;
            }
        }
        self.after_input(now);
        Ok(())
    }

    /// What this member tells its peers about itself.
    pub(super) fn sender(&self) -> RaftSender {
        let (last_term, last_index) = self.position();
        RaftSender {
            last_index,
            last_term,
            log_id: self.log_id,
            has_committed: self.has_committed(),
            is_recovering: !matches!(self.standing, Standing::Intact),
            poll_id: 0,
        }
    }

    fn step_message(
        &mut self,
        mut message: Message,
        directory_id: Uuid,
        now: Now,
    ) -> Result<(), QuorumError> {
        let (from, term) = (message.from, message.term);
        let last_index = self.raw.raft.raft_log.last_index();
        match message.get_msg_type() {
            // The leader expects more entries than this log has, so the disk was lost or restored.
            // `raft` would panic. Notify the leader instead and leave the commit index unchanged.
            MessageType::MsgHeartbeat if message.commit > last_index => {
                self.report_log_loss(&message, last_index, now);
                message.commit = self.raw.raft.raft_log.committed;
            }
            MessageType::MsgTimeoutNow if !self.members.is_local_voter() => return Ok(()),
            MessageType::MsgAppendResponse if message.reject && term == self.term() => {
                self.rewind_progress(from, message.reject_hint, message.log_term);
            }
            MessageType::MsgAppendResponse
                if message.index > last_index
                    && term == self.term()
                    && self.raw.raft.state == StateRole::Leader =>
            {
                return Err(QuorumError::BadMessage(format!(
                    "{} acknowledges offset {} but the leader's log ends at {last_index}",
                    codec::name(from),
                    message.index
                )));
            }
            _ => {}
        }
        match self.raw.step(message) {
            // A response from a removed member.
            Err(raft::Error::StepPeerNotFound) => return Ok(()),
            stepped => stepped?,
        }
        if term == self.term() {
            self.note_contact(from, directory_id, now);
        }
        Ok(())
    }

    /// Rejects the log position implied by `heartbeat`, so that the leader resends entries.
    fn report_log_loss(&mut self, heartbeat: &Message, last_index: u64, now: Now) {
        if heartbeat.term < self.term() {
            return;
        }
        if !self.is_recovering() {
            tracing::error!(
                node = %self.config.node_id,
                last_index,
                known = heartbeat.commit,
                "the metadata log has lost acknowledged entries; recovering them"
            );
            self.begin_recovery(now);
        }
        let raft = &mut self.raw.raft;
        let mut rejection = Message::default();
        rejection.set_msg_type(MessageType::MsgAppendResponse);
        rejection.from = raft.id;
        rejection.to = heartbeat.from;
        rejection.term = heartbeat.term;
        rejection.index = heartbeat.commit;
        rejection.reject = true;
        rejection.reject_hint = last_index;
        rejection.log_term = raft.raft_log.term(last_index).unwrap_or(0);
        raft.msgs.push(rejection);
    }

    /// A follower whose log ends below its acknowledged offset has lost its disk. Lowering its match
    /// index is always safe; otherwise the leader would never resend the lost entries.
    fn rewind_progress(&mut self, follower: u64, index: u64, term: u64) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader {
            return;
        }
        let matched = if raft.raft_log.match_term(index, term) { index } else { 0 };
        if let Some(progress) = raft.mut_prs().get_mut(follower)
            && index < progress.matched
        {
            progress.matched = matched;
            if progress.state != ProgressState::Snapshot {
                progress.become_probe();
                progress.next_idx = index + 1;
            }
        }
    }
}
