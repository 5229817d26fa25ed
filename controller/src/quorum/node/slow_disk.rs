//! Keeps elections from timing out because votes are slow to persist.
//!
//! A candidate persists its vote before it requests others, and each voter does the same before it
//! responds. If that takes longer than the election timeout, every campaign would be abandoned.

use std::time::Duration;

use raft::StateRole;
use replication::time::Now;

use super::QuorumNode;
use crate::quorum::QuorumStorage;

impl<S: QuorumStorage> QuorumNode<S> {
    /// Reports that the drain which ended at `now` took `elapsed`. A candidate extends its campaign
    /// by that time, and by as much again for the voters, whose disks are assumed to be alike.
    pub fn on_drained(&mut self, elapsed: Duration, now: Now) {
        if self.raw.raft.state != StateRole::Candidate || elapsed < self.config.tick_interval() {
            return;
        }
        self.campaign_deadline = self.campaign_deadline.map(|deadline| deadline + elapsed * 2);
        // Pauses the ticks of `raft`'s own election timer, until the role changes at the latest.
        self.last_tick = now.monotonic + elapsed;
    }
}
