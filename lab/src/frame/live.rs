//! Reconciles a live cluster's polled state with its events, and recognizes routine traffic.
//!
//! The simulator knows its whole state at every moment, and slows down for each message. A live
//! cluster's last stable offset is only polled, and its records are replicated faster than anyone
//! can read about them.

use std::collections::BTreeMap;

use broker::core::details::RecordKind;

use super::scene::Scene;
use crate::recording::replica::ReplicaState;

/// Traffic counts as steady over this time, and a transaction that lasts as long is not routine.
const STEADY_US: u64 = 5_000_000;
/// Healthy replication completes within this time, even on a busy machine.
const PROMPT_US: u64 = 1_000_000;
/// The most records that are searched for transactions since the last poll.
const MAX_SEARCH: usize = 1000;

impl<'a> Scene<'a> {
    pub(super) fn is_live(&self) -> bool {
        self.moment.recording.has_snapshots && !self.moment.recording.sees_messages
    }

    /// The current leader's replica, as it was `ago_us` earlier.
    fn earlier_leader(&self, ago_us: u64) -> Option<&'a ReplicaState> {
        let history = self.history.replicas.get(&self.decided.leader?)?;
        history.at(self.moment.at_us.checked_sub(ago_us)?)
    }

    /// Whether a live leader has recently appended more than one record.
    pub(super) fn is_busy(&self, leader: &ReplicaState) -> bool {
        let earlier = self.earlier_leader(STEADY_US).map_or(0, |it| it.log_end);
        self.is_live() && leader.log_end - earlier > 1
    }

    /// Whether a live leader has had an uncommitted record for longer than replication takes.
    pub(super) fn has_old_uncommitted(&self, leader: &ReplicaState) -> bool {
        self.earlier_leader(PROMPT_US).is_some_and(|it| it.log_end > leader.high_watermark)
    }

    /// Whether the transaction that starts at `offset` of a live log began only recently.
    pub(super) fn is_recent_transaction(&self, offset: i64) -> bool {
        let earlier = self.earlier_leader(STEADY_US);
        self.is_live() && earlier.is_none_or(|it| it.high_watermark <= offset)
    }

    /// A replica's last stable offset. In a live cluster, the last known one is brought up to date
    /// with the records that have been committed since.
    pub(super) fn last_stable(&self, log: &'a ReplicaState) -> i64 {
        if !self.is_live() {
            return log.last_stable();
        }
        let end = log.high_watermark;
        // What is stable on a replica is stable on any other that has committed as much.
        let peers = self.replicas.iter().map(|(_, it)| *it);
        let peers = peers.filter(|it| it.leader_epoch == log.leader_epoch);
        let known = peers.filter(|it| it.high_watermark <= end).filter_map(|it| it.stable_until);
        let Some(from) = known.max().map(|from| from.min(end)) else { return end };
        let (mut open, mut next) = (BTreeMap::new(), from);
        for (offset, _, record) in self.records(log, from, end).take(MAX_SEARCH) {
            if offset != next {
                break;
            }
            next += 1;
            match record.kind {
                RecordKind::Plain => {}
                RecordKind::Transactional | RecordKind::Aborted => {
                    open.entry(record.producer_id).or_insert(offset);
                }
                RecordKind::Commit | RecordKind::Abort => {
                    open.remove(&record.producer_id);
                }
            }
        }
        // An unread record may start a transaction, in a partition that has them.
        let has_transactions = log.unstable_from.is_some()
            || self.records(log, next - 1, next).any(|(.., it)| it.kind != RecordKind::Plain);
        open.into_values().min().unwrap_or(if has_transactions { next } else { end })
    }
}
