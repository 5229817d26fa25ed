//! Record deletion (I02): the leader commits the offset to the metadata, and applies it from there.
//!
//! A deletion therefore either holds on every later leader, or has happened nowhere. Followers adopt
//! the leader's log start offset as they fetch, and until then refuse to serve the deleted records.

use protocol::{LeaderEpoch, NodeId, Offset};

use super::{
    BrokerMetadata, Effects, HighWatermarkMove, LogFacts, PartitionRegistration, PartitionState,
    Role, Wake,
};
use crate::bugs::HistoricalBug::DeletionNotCommitted;
use crate::epoch_cache::LeaderEpochCache;
use crate::error::PartitionError;
use crate::isr::{IsrProposal, IsrState};
use crate::log_offset::LogOffsetMetadata;
use crate::trace::{Event, Why};

/// What the metadata records about a partition's deleted records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deletions {
    /// No replica serves an offset below this one, and no leader assigns one again.
    pub below: Offset,
    /// The first leader epoch whose deletions are all recorded. It is above 0 for a partition that
    /// has run under an earlier release or Kafka's rules, whose deletions only its replicas know of.
    pub since: LeaderEpoch,
}

impl Deletions {
    /// Those of a new partition.
    pub const NEW: Self = Self { below: Offset::ZERO, since: LeaderEpoch(0) };
}

impl PartitionState {
    /// The offset below which the metadata says that all records are deleted.
    pub fn deleted_below(&self) -> Offset {
        self.deletions.map_or(Offset::ZERO, |deletions| deletions.below)
    }

    /// Begins to delete the records below `target`, a result of [`Self::delete_records_target`].
    pub fn delete_records(
        &mut self,
        target: Offset,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Effects {
        if self.rules.has(DeletionNotCommitted) {
            let wake = Wake { fetch: true, delete_records: true, ..Wake::NONE };
            return Effects { raise_log_start: Some(target), wake, ..Effects::default() };
        }
        self.request_deletion(target);
        self.propose_deletion(log, brokers)
    }

    /// The low watermark to report for a deletion below `target`. It reaches `target` only once the
    /// metadata has that offset, even if retention has already removed the records from live replicas.
    pub fn deletion_progress(
        &self,
        target: Offset,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Result<Offset, PartitionError> {
        let low_watermark = self.low_watermark(log, brokers)?;
        let is_committed = target <= self.deleted_below() || self.rules.has(DeletionNotCommitted);
        Ok(if is_committed { low_watermark } else { low_watermark.min(self.deleted_below()) })
    }

    /// Commits the log start offset of an in-sync follower that knows of an unrecorded deletion. Call
    /// this after [`Self::on_follower_fetch`].
    ///
    /// Records from [`Deletions::since`] on are exempt. A follower lacks those only because of its own
    /// retention, or because an unclean election has reused offsets that it had deleted.
    pub fn adopt_deletion(
        &mut self,
        follower: NodeId,
        epochs: &LeaderEpochCache,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Effects {
        if let Some(since) = self.unrecorded_before()
            && let Some(start) = self.follower(follower).map(|state| state.log_start_offset)
            && start > log.log_start
            && self.isr().is_some_and(|isr| isr.is_maximal_member(follower))
        {
            let first_exempt = epochs.entries().iter().find(|entry| entry.epoch >= since);
            let exempt_from = first_exempt.map_or(log.log_end.offset, |entry| entry.start_offset);
            let target = start.min(exempt_from).min(self.high_watermark.offset);
            if target > log.log_start {
                return self.delete_records(target, log, brokers);
            }
        }
        Effects::default()
    }

    /// If `registration` elects this replica although its log ends below the deleted offset, gives up
    /// its role and returns that offset. The host must empty the log and restart it there before it
    /// applies `registration`, or new records would get offsets that count as deleted.
    pub fn prepare_log_restart(
        &mut self,
        registration: &PartitionRegistration,
        log: &LogFacts,
    ) -> Option<Offset> {
        let below = self.deletions_in(registration)?.below;
        let is_elected = registration.leader == self.node && !self.is_stale(registration);
        if !is_elected || self.is_offline() || log.log_end.offset >= below {
            return None;
        }
        // The election that follows has the same effects: it stops the fetcher and wakes all requests.
        let leaderless = PartitionRegistration { leader: NodeId::NONE, ..registration.clone() };
        let _ = self.become_follower(&leaderless);
        Some(below)
    }

    pub(super) fn deletions_in(&self, registration: &PartitionRegistration) -> Option<Deletions> {
        registration.deletions.filter(|_| !self.rules.has(DeletionNotCommitted))
    }

    /// Applies the deletions in a registration that makes or keeps this replica the leader.
    pub(super) fn apply_deletions(
        &mut self,
        registration: &PartitionRegistration,
        log: &LogFacts,
    ) -> Effects {
        let before = self.deleted_below();
        self.deletions = self.deletions_in(registration);
        let (below, mut effects) = (self.deleted_below(), Effects::default());
        effects.wake.delete_records = below > before;
        if below <= log.log_start {
            return effects;
        }
        let (partition, why) = (self.topic_partition.clone(), Why::RecordsDeleted);
        assert!(below <= log.log_end.offset, "{partition}: the leader's log ends below {below}");
        // Only committed records are deleted, but a new leader's high watermark can be stale.
        let from = self.high_watermark;
        if from.offset < below {
            self.high_watermark = LogOffsetMetadata::message_only(below);
            effects.high_watermark = Some(HighWatermarkMove { from, to: self.high_watermark });
            let (partition, from) = (partition.clone(), from.offset);
            effects.events.push(Event::HighWatermarkMoved { partition, from, to: below, why });
        }
        effects.raise_log_start = Some(below);
        effects.wake = Wake::ALL;
        effects.events.push(Event::LogStartMoved {
            partition,
            from: log.log_start,
            to: below,
            why,
        });
        effects
    }

    /// Sets whether the log may start where it does only because it has lost records (D03). Call this before
    /// [`Self::on_metadata_change`].
    pub fn set_log_start_doubted(&mut self, is_doubted: bool) {
        self.is_log_start_doubted = is_doubted;
    }

    /// Commits a new leader's own log start offset, if an unrecorded deletion may have set it.
    pub(super) fn adopt_own_deletion(&mut self, log: &LogFacts) {
        if self.unrecorded_before().is_some() && !self.is_log_start_doubted {
            self.request_deletion(log.log_start);
        }
    }

    /// Sends the pending deletion, unless the metadata has it or another proposal is in flight.
    pub(super) fn propose_deletion(
        &mut self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Effects {
        self.on_deletion_committed(self.deleted_below());
        let Some(leader) = self.leader_state() else { return Effects::default() };
        let (IsrState::Committed { isr }, Some(_)) = (&leader.isr, leader.pending_deletion) else {
            return Effects::default();
        };
        let unchanged = self.proposal(leader, isr, log, brokers);
        let proposal = IsrProposal { delete_below: leader.pending_deletion, ..unchanged };
        self.set_isr(IsrState::PendingDeletion {
            committed: isr.clone(),
            proposal: proposal.clone(),
        });
        Effects { propose: Some(proposal), ..Effects::default() }
    }

    pub(super) fn on_deletion_committed(&mut self, below: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.pending_deletion.take_if(|pending| *pending <= below);
        }
    }

    fn request_deletion(&mut self, target: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.pending_deletion = leader.pending_deletion.max(Some(target));
        }
    }

    /// The epoch before which deletions were not recorded, if there is one.
    fn unrecorded_before(&self) -> Option<LeaderEpoch> {
        self.deletions
            .map(|deletions| deletions.since)
            .filter(|since| *since > Deletions::NEW.since)
    }
}
