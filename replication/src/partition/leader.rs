//! The leader role: starting an epoch (INV-I9, H05, H09), tracking follower fetches (H09, H11) and
//! advancing the high watermark (H01, H03, H04, H06).

use std::collections::BTreeMap;

use protocol::{NodeId, Offset};

use super::{
    BrokerMetadata, Effects, HighWatermarkMove, LeaderState, LogFacts, PartitionRegistration,
    PartitionState, Role, RoleChange, Wake,
};
use crate::bugs::{self, HistoricalBug};
use crate::epoch_cache::EpochEntry;
use crate::error::PartitionError;
use crate::high_watermark::{FollowerProgress, advance, candidate_high_watermark};
use crate::isr::IsrState;
use crate::replica_state::{FollowerFetch, ReplicaState};
use crate::time::Instant;
use crate::trace::{Event, Why};

impl PartitionState {
    /// Transitions to leader. A new epoch starts at the log end offset, resets follower state and
    /// must be in the epoch cache before any request is served (INV-I9). Within an epoch, only a
    /// newer partition epoch replaces the ISR; a repeated update must not discard a change in
    /// flight (H03).
    ///
    /// Follower log end offsets are kept only if the new epoch directly follows this leader's
    /// previous one. In a skipped epoch the followers may have truncated to another leader's log,
    /// and their old offsets would commit records they no longer have. This is the leader's side of
    /// T07, and differs from Apache Kafka, which keeps the offsets.
    pub fn become_leader(
        &mut self,
        registration: &PartitionRegistration,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> (RoleChange, Effects) {
        let led_before = self.leader_state().map(|leader| leader.leading_since);
        let newly = led_before.is_none();
        let new_epoch = registration.leader_epoch > self.leader_epoch;
        if !newly && !new_epoch && registration.partition_epoch == self.partition_epoch {
            return (RoleChange::Leader { newly: false, new_epoch: false }, Effects::default());
        }
        let epoch_start = match self.leader_state() {
            Some(leader) if !new_epoch => leader.epoch_start,
            _ => log.log_end.offset,
        };
        let skipped_epochs = registration.leader_epoch.get() - 1 > self.leader_epoch.get();
        let forget =
            newly || skipped_epochs && !self.rules.has(HistoricalBug::SkippedEpochsKeepOffsets);
        let isr = IsrState::committed(registration.isr.iter().copied());
        let followers = self.follower_states(registration, epoch_start, new_epoch, forget, now);
        let mut effects = Effects::default();
        if new_epoch || newly {
            effects.assign_epoch =
                Some(EpochEntry { epoch: registration.leader_epoch, start_offset: epoch_start });
            effects.events.push(Event::BecameLeader {
                partition: self.topic_partition.clone(),
                leader_epoch: registration.leader_epoch,
                epoch_start,
                isr: isr.effective().iter().collect(),
                why: Why::LeaderChosenByController,
            });
            effects.wake = Wake::ALL;
        } else {
            effects.events.extend(self.isr_event(&isr, registration.partition_epoch));
        }
        let pending_deletion = self.leader_state().and_then(|leader| leader.pending_deletion);
        self.apply_registration(registration);
        self.role = Role::Leader(LeaderState {
            epoch_start,
            leading_since: led_before.unwrap_or(registration.leader_epoch),
            isr,
            followers,
            pending_deletion,
        });
        self.clamp_high_watermark(log);
        let moved = self.maybe_increment_high_watermark(log, brokers, now, Why::MaximalIsrHasIt);
        (RoleChange::Leader { newly, new_epoch }, effects.then(moved))
    }

    fn follower_states(
        &self,
        registration: &PartitionRegistration,
        epoch_start: Offset,
        new_epoch: bool,
        forget: bool,
        now: Instant,
    ) -> BTreeMap<NodeId, ReplicaState> {
        let known = self.leader_state().map(|leader| &leader.followers);
        // Track ISR members even if they are missing from the replica set, or the high watermark
        // would not wait for them.
        let tracked = registration.replicas.iter().chain(&registration.isr);
        let mut followers = BTreeMap::new();
        for id in tracked.filter(|id| **id != self.node) {
            let before = known.and_then(|known| known.get(id)).copied();
            let mut state = before.unwrap_or(ReplicaState::UNKNOWN);
            if new_epoch || forget {
                state = state.reset(now, epoch_start, forget, registration.isr.contains(id));
            }
            followers.insert(*id, state);
        }
        followers
    }

    fn isr_event(&self, isr: &IsrState, epoch: protocol::PartitionEpoch) -> Option<Event> {
        let before = self.isr()?.effective();
        (before != isr.effective()).then(|| Event::IsrChanged {
            partition: self.topic_partition.clone(),
            partition_epoch: epoch,
            from: before.iter().collect(),
            to: isr.effective().iter().collect(),
            why: Why::IsrConfirmed,
        })
    }

    /// Handles a local append. Wakes delayed fetches, and advances the high watermark if it depends
    /// on no other replica.
    pub fn on_leader_append(
        &mut self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> Effects {
        let mut effects =
            self.maybe_increment_high_watermark(log, brokers, now, Why::MaximalIsrHasIt);
        effects.wake.fetch = true;
        effects
    }

    /// Records a successful follower fetch: updates the follower's state, then tries to expand the
    /// ISR, then to advance the high watermark. Must not be called for a diverging fetch (T08) or
    /// when a delayed fetch is re-read (F02).
    ///
    /// # Errors
    /// Fails if this node is not the leader, the replica is unknown, its broker epoch is stale
    /// (H11a) or the offset is beyond the leader's log end.
    pub fn on_follower_fetch(
        &mut self,
        replica: NodeId,
        fetch: &FollowerFetch,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Result<Effects, PartitionError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(PartitionError::NotLeaderOrFollower);
        };
        let Some(state) = leader.followers.get_mut(&replica) else {
            return Err(PartitionError::UnknownReplica { replica });
        };
        let is_stale = fetch.broker_epoch != protocol::BrokerEpoch::NONE
            && brokers.broker(replica).is_some_and(|status| status.epoch > fetch.broker_epoch);
        // Bug (KIP-903): the broker may have lost data since it sent this fetch.
        if is_stale && !bugs::is_active(HistoricalBug::StaleBrokerEpochJoins) {
            return Err(PartitionError::StaleBrokerEpoch { replica });
        }
        let offset = fetch.fetch_offset.offset;
        if offset > log.log_end.offset {
            return Err(PartitionError::OffsetOutOfRange {
                offset,
                log_start: log.log_start,
                log_end: log.log_end.offset,
            });
        }
        let before = *state;
        *state = before.on_fetch(fetch);
        let mut effects = Effects::default();
        effects.wake.delete_records = before.log_start_offset != fetch.log_start_offset;
        if before.log_end.offset != offset {
            effects.events.push(Event::FollowerProgressed {
                partition: self.topic_partition.clone(),
                replica,
                from: before.log_end.offset,
                to: offset,
                why: Why::FetchedFromLeader,
            });
        }
        let proposed = self.maybe_expand_isr(replica, log, brokers);
        if before.log_end.offset == offset
            && self.rules.has(HistoricalBug::HighWatermarkWaitsForAppend)
        {
            return Ok(effects.then(proposed));
        }
        let moved =
            self.maybe_increment_high_watermark(log, brokers, fetch.at, Why::MaximalIsrHasIt);
        Ok(effects.then(proposed).then(moved))
    }

    /// Whether repeating the last fetch of `replica` would only update its fetch times, for as long
    /// as the log, the ISR and the brokers do not change. That needs an ISR member at the end of a
    /// fully committed log; otherwise time alone could let a fetch move the high watermark.
    pub fn is_follower_idle(&self, replica: NodeId, log_end: Offset) -> bool {
        self.high_watermark.offset == log_end
            && self.follower(replica).is_some_and(|state| state.log_end.offset == log_end)
            && self.isr().is_some_and(|isr| isr.effective().contains(&replica))
    }

    /// Records that `replica` repeated its last fetch at `at`, while [`Self::is_follower_idle`].
    pub fn on_idle_follower_fetch(&mut self, replica: NodeId, at: Instant) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(state) = leader.followers.get_mut(&replica)
        {
            state.last_fetch_time = state.last_fetch_time.max(Some(at));
            state.last_caught_up_time = state.last_caught_up_time.max(Some(at));
        }
    }

    /// Advances the high watermark as far as [`crate::high_watermark`] allows; does nothing on a
    /// follower. State transitions call this themselves. The host calls it after a configuration
    /// change.
    pub fn maybe_increment_high_watermark(
        &mut self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
        why: Why,
    ) -> Effects {
        let Some(leader) = self.leader_state() else {
            return Effects::default();
        };
        let log_end = log.log_end;
        let lag_time_max = self.settings.replica_lag_time_max;
        let followers = leader.followers.iter().map(|(id, state)| FollowerProgress {
            log_end: state.log_end,
            in_maximal_isr: leader.isr.is_maximal_member(*id),
            is_caught_up: state.is_caught_up(log_end.offset, now, lag_time_max),
            is_isr_eligible: is_isr_eligible(*id, state, brokers),
        });
        let confirmed = leader.isr.effective().len();
        let candidate =
            candidate_high_watermark(log_end, confirmed, self.effective_min_isr(), followers);
        let from = self.high_watermark;
        let Some(to) = candidate.and_then(|to| advance(from, to, log_end.offset)) else {
            return Effects::default();
        };
        assert!(
            log.log_start <= to.offset,
            "{}: high watermark {to} below the log start {}",
            self.topic_partition,
            log.log_start
        );
        self.high_watermark = to;
        if to.offset == from.offset {
            return Effects::default();
        }
        Effects {
            high_watermark: Some(HighWatermarkMove { from, to }),
            wake: Wake::ALL,
            events: vec![Event::HighWatermarkMoved {
                partition: self.topic_partition.clone(),
                from: from.offset,
                to: to.offset,
                why,
            }],
            ..Effects::default()
        }
    }

    /// The lowest log start offset of the leader and its live followers, which measures the
    /// progress of DeleteRecords (I02). A live follower that has not fetched yet counts as -1.
    pub fn low_watermark(
        &self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Result<Offset, PartitionError> {
        let leader = self.require_leader()?;
        let live = leader
            .followers
            .iter()
            .filter(|(id, _)| brokers.broker(**id).is_some_and(|status| !status.fenced));
        Ok(live.map(|(_, state)| state.log_start_offset).fold(log.log_start, Offset::min))
    }
}

/// Whether the controller would admit `replica` to the ISR. It must be registered, unfenced and not
/// shutting down (H10), and its last fetch must carry its current broker epoch (H11). Old Fetch
/// versions carry no broker epoch and skip that check.
pub(super) fn is_isr_eligible(
    replica: NodeId,
    state: &ReplicaState,
    brokers: &dyn BrokerMetadata,
) -> bool {
    let (Some(status), Some(fetched)) = (brokers.broker(replica), state.broker_epoch) else {
        return false;
    };
    let broker_epoch_matches = fetched == protocol::BrokerEpoch::NONE
        || fetched == status.epoch
        || bugs::is_active(HistoricalBug::StaleBrokerEpochJoins); // Bug (KIP-903).
    if bugs::is_active(HistoricalBug::FencedReplicaJoins) {
        return broker_epoch_matches; // Bug (KIP-841): the broker may be down or stopping.
    }
    broker_epoch_matches && !status.fenced && !status.in_controlled_shutdown
}
