//! Explains a leader's high watermark, for cluster inspection.

use protocol::NodeId;

use super::leader::is_isr_eligible;
use super::{BrokerMetadata, LogFacts, PartitionState};
use crate::high_watermark::{FollowerProgress, candidate_high_watermark};
use crate::time::Instant;

impl PartitionState {
    /// The followers that each keep the high watermark from advancing, ordered by id. Empty on a
    /// follower, and if every record is committed.
    pub fn awaited_followers(
        &self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> Vec<NodeId> {
        let (log_end, high_watermark) = (log.log_end, self.high_watermark.offset);
        let Some(leader) = self.leader_state().filter(|_| high_watermark < log_end.offset) else {
            return Vec::new();
        };
        let lag_time_max = self.settings.replica_lag_time_max;
        let mut awaited = Vec::new();
        for (id, state) in &leader.followers {
            let progress = FollowerProgress {
                log_end: state.log_end,
                in_maximal_isr: leader.isr.is_maximal_member(*id),
                is_caught_up: state.is_caught_up(log_end.offset, now, lag_time_max),
                is_isr_eligible: is_isr_eligible(*id, state, brokers),
            };
            // The high watermark that this follower alone would allow, ignoring the minimum ISR.
            let allowed = candidate_high_watermark(log_end, 1, 1, [progress]);
            if allowed.is_some_and(|allowed| allowed.offset <= high_watermark) {
                awaited.push(*id);
            }
        }
        awaited
    }
}
