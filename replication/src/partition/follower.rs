//! The follower role: leader changes (T07), and watermark updates after a fetch response (H01, T08,
//! I02) or a truncation (INV-I8, T11).

use super::{
    Effects, HighWatermarkMove, LogFacts, PartitionRegistration, PartitionState, Role, RoleChange,
    Wake,
};
use crate::bugs::{self, HistoricalBug};
use crate::error::PartitionError;
use crate::log_offset::LogOffsetMetadata;
use crate::trace::{Event, Why};
use protocol::{LeaderEpoch, Offset};

/// Whether the replica follows the leader of `leader_epoch`, so that its fetcher may change the log
/// (T10).
pub fn follows(state: &PartitionState, leader_epoch: LeaderEpoch) -> bool {
    matches!(state.role, Role::Follower) && state.leader_epoch == leader_epoch
}

impl PartitionState {
    /// Transitions to follower. Any leader epoch increase restarts the fetcher, even with the same
    /// leader, because the logs may have diverged in a skipped epoch (T07). It also wakes all
    /// delayed operations, which depend on the previous leader or epoch (F04, H07c).
    pub fn become_follower(
        &mut self,
        registration: &PartitionRegistration,
    ) -> (RoleChange, Effects) {
        let led_before = self.is_leader();
        let mut restart_fetcher = led_before || registration.leader_epoch > self.leader_epoch;
        if bugs::is_active(HistoricalBug::FollowerIgnoresEpochBump) {
            // Bug (KAFKA-7164): another broker may have led between the two epochs.
            restart_fetcher = led_before || registration.leader != self.leader;
        }
        self.apply_registration(registration);
        self.role = Role::Follower;
        let mut effects = Effects::default();
        if restart_fetcher {
            effects.wake = Wake::ALL;
            effects.events.push(Event::BecameFollower {
                partition: self.topic_partition.clone(),
                leader: registration.leader,
                leader_epoch: registration.leader_epoch,
                why: Why::NewEpochRestartsFetching,
            });
        }
        (RoleChange::Follower { restart_fetcher }, effects)
    }

    /// Applies the watermarks of a fetch response; `log` is the state after appending its records.
    /// The high watermark becomes the leader's, capped at the log end, and may legitimately
    /// decrease under a new leader (INV-I8). The log start offset follows the leader's, capped at
    /// the high watermark (I02).
    ///
    /// Must **not** be called for a diverging response (T08).
    ///
    /// # Errors
    /// Fails if this node is not a follower in `request_epoch`, which means the response is stale
    /// (T10).
    pub fn on_fetch_response(
        &mut self,
        request_epoch: LeaderEpoch,
        leader_high_watermark: Offset,
        leader_log_start: Offset,
        log: &LogFacts,
    ) -> Result<Effects, PartitionError> {
        match self.role {
            Role::Follower => {}
            Role::Leader(_) => return Err(PartitionError::NotLeaderOrFollower),
            Role::Offline => return Err(PartitionError::StorageOffline),
        }
        self.check_leader_epoch(request_epoch)?;
        let mut effects = self.set_follower_high_watermark(leader_high_watermark, log);
        let log_start = leader_log_start.min(self.high_watermark.offset);
        if log_start > log.log_start {
            effects.raise_log_start = Some(log_start);
            effects.events.push(Event::LogStartMoved {
                partition: self.topic_partition.clone(),
                from: log.log_start,
                to: log_start,
                why: Why::RecordsDeleted,
            });
        }
        Ok(effects)
    }

    fn set_follower_high_watermark(
        &mut self,
        leader_high_watermark: Offset,
        log: &LogFacts,
    ) -> Effects {
        let from = self.high_watermark;
        let offset = leader_high_watermark.clamp(log.log_start, log.log_end.offset);
        if offset == from.offset {
            return Effects::default();
        }
        let to = if offset == log.log_end.offset {
            log.log_end
        } else {
            LogOffsetMetadata::message_only(offset)
        };
        self.high_watermark = to;
        Effects {
            high_watermark: Some(HighWatermarkMove { from, to }),
            wake: Wake { fetch: true, ..Wake::NONE },
            events: vec![Event::HighWatermarkMoved {
                partition: self.topic_partition.clone(),
                from: from.offset,
                to: to.offset,
                why: Why::LeaderToldUs,
            }],
            ..Effects::default()
        }
    }

    /// Handles a partial or full truncation; `log` is the state after it. Clamps the high watermark
    /// to the remaining log (T04, T11) and wakes delayed fetches (F04).
    ///
    /// # Panics
    /// On a leader, which never truncates its log.
    pub fn on_truncated(&mut self, log: &LogFacts, why: Why) -> Effects {
        assert!(!self.is_leader(), "{}: the leader's log was truncated", self.topic_partition);
        let moved = self.clamp_high_watermark(log);
        let mut effects = Effects {
            high_watermark: moved,
            wake: Wake { fetch: true, ..Wake::NONE },
            ..Effects::default()
        };
        if let Some(moved) = moved {
            effects.events.push(Event::HighWatermarkMoved {
                partition: self.topic_partition.clone(),
                from: moved.from.offset,
                to: moved.to.offset,
                why,
            });
        }
        effects
    }

    /// Clamps the high watermark to the log's range.
    pub(super) fn clamp_high_watermark(&mut self, log: &LogFacts) -> Option<HighWatermarkMove> {
        let from = self.high_watermark;
        let offset = from.offset.clamp(log.log_start, log.log_end.offset);
        if offset == from.offset {
            return None;
        }
        self.high_watermark = LogOffsetMetadata::message_only(offset);
        Some(HighWatermarkMove { from, to: self.high_watermark })
    }
}
