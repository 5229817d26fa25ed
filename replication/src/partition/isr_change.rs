//! ISR expansion (H05, H10, H11), shrinking (H09) and AlterPartition responses (H03, H04, H13).
//! [`IsrState`] limits a partition to one change in flight.

use std::collections::BTreeSet;

use protocol::{BrokerEpoch, NodeId, Offset};

use super::leader::is_isr_eligible;
use super::{BrokerMetadata, Effects, LeaderState, LogFacts, PartitionState, Role};
use crate::bugs::{self, HistoricalBug};
use crate::isr::{
    AlterPartitionErrorKind, AlterPartitionResponse, ConfirmedPartition, IsrProposal, IsrState,
    LeaderRecoveryState, ProposedMember, node_set,
};
use crate::replica_state::ReplicaState;
use crate::time::Instant;
use crate::trace::{Event, Nodes, Why};

impl PartitionState {
    /// Proposes adding `replica` to the ISR if no change is in flight, the replica is eligible
    /// (H10, H11), and its log has reached both the high watermark and the epoch start offset and
    /// is known to match (H05). The proposal carries the replica states that were checked (H11d).
    pub fn maybe_expand_isr(
        &mut self,
        replica: NodeId,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> Effects {
        let Some(leader) = self.leader_state() else {
            return Effects::default();
        };
        let IsrState::Committed { isr } = &leader.isr else {
            return Effects::default();
        };
        let Some(state) = leader.followers.get(&replica) else {
            return Effects::default();
        };
        let log_end = state.log_end.offset;
        // The leader cannot detect divergence in records that it has deleted, so it waits for the
        // follower to adopt its log start offset (I02, T11). Old Fetch versions report -1, and are
        // exempt.
        let has_only_deleted_records = log_end <= log.log_start
            && (Offset::ZERO..log_end).contains(&state.log_start_offset)
            && !self.rules.has(HistoricalBug::DeletedRecordsUnverified);
        let may_join = !isr.contains(&replica)
            && !has_only_deleted_records
            && is_isr_eligible(replica, state, brokers)
            && log_end >= self.high_watermark.offset
            // A new leader's high watermark may be below the committed offset (KIP-320).
            && (log_end >= leader.epoch_start || bugs::is_active(HistoricalBug::JoinsBelowEpochStart));
        if !may_join {
            return Effects::default();
        }
        let mut members = isr.clone();
        members.insert(replica);
        let proposal = self.proposal(leader, &members, log, brokers);
        let pending = leader.isr.propose_expand(replica, proposal.clone());
        self.propose(pending, proposal, Why::CaughtUpToEpochStart)
    }

    /// Proposes removing ISR members that are behind the leader and have not caught up within the
    /// lag limit (H09). The host calls this at intervals of half that limit.
    pub fn maybe_shrink_isr(
        &mut self,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> Effects {
        let Some(leader) = self.leader_state() else {
            return Effects::default();
        };
        let IsrState::Committed { isr } = &leader.isr else {
            return Effects::default();
        };
        let lag_time_max = self.settings.replica_lag_time_max;
        let is_lagging = |id: &NodeId| {
            let state = leader.followers.get(id);
            state.is_none_or(|state| !state.is_caught_up(log.log_end.offset, now, lag_time_max))
        };
        let leaving = node_set(isr.iter().copied().filter(|id| *id != self.node && is_lagging(id)));
        if leaving.is_empty() {
            return Effects::default();
        }
        let members = node_set(isr.difference(&leaving).copied());
        let proposal = self.proposal(leader, &members, log, brokers);
        let pending = leader.isr.propose_shrink(leaving, proposal.clone());
        self.propose(pending, proposal, Why::LaggingTooLong)
    }

    pub(super) fn proposal(
        &self,
        leader: &LeaderState,
        members: &BTreeSet<NodeId>,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
    ) -> IsrProposal {
        let new_isr = members
            .iter()
            .map(|id| match leader.followers.get(id) {
                _ if *id == self.node => ProposedMember {
                    replica: *id,
                    broker_epoch: brokers.local_epoch(),
                    log_end_offset: log.log_end.offset,
                },
                Some(state) => ProposedMember {
                    replica: *id,
                    broker_epoch: state.broker_epoch.unwrap_or(BrokerEpoch::NONE),
                    log_end_offset: state.log_end.offset,
                },
                None => panic!("ISR member {id} is not among the replicas {:?}", self.replicas),
            })
            .collect();
        IsrProposal {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            new_isr,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            delete_below: None,
        }
    }

    fn propose(&mut self, pending: IsrState, proposal: IsrProposal, why: Why) -> Effects {
        let event = Event::IsrProposed {
            partition: self.topic_partition.clone(),
            partition_epoch: self.partition_epoch,
            from: pending.effective().iter().collect(),
            to: members(&proposal),
            why,
        };
        self.set_isr(pending);
        Effects { propose: Some(proposal), events: vec![event], ..Effects::default() }
    }

    pub(super) fn set_isr(&mut self, isr: IsrState) {
        if let Role::Leader(leader) = &mut self.role {
            leader.isr = isr;
        }
    }

    /// Handles the response to the proposal `sent` (H03, H13). It is ignored if a metadata update
    /// has superseded the proposal. Success or a definite rejection re-evaluates the high watermark
    /// immediately (H04).
    pub fn on_alter_partition_response(
        &mut self,
        sent: &IsrProposal,
        response: &AlterPartitionResponse,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> Effects {
        let Some(isr) = self.isr().filter(|isr| isr.in_flight() == Some(sent)) else {
            return Effects::default();
        };
        let error = match response {
            AlterPartitionResponse::Success(confirmed) => {
                let effects = self.on_isr_confirmed(sent, confirmed, log, brokers, now);
                return effects.then(self.propose_deletion(log, brokers));
            }
            AlterPartitionResponse::Error(error) => *error,
        };
        let (next, why) = match AlterPartitionErrorKind::of(error) {
            AlterPartitionErrorKind::Revert => (isr.revert(), Why::ProposalRejected),
            AlterPartitionErrorKind::AwaitMetadata => (isr.clone(), Why::AwaitingMetadata),
            AlterPartitionErrorKind::Retry => (isr.clone(), Why::ProposalUncertain),
        };
        let mut effects = Effects {
            propose_again: (why == Why::ProposalUncertain).then(|| sent.clone()),
            events: vec![Event::IsrRejected {
                partition: self.topic_partition.clone(),
                error_code: error.code(),
                proposed: members(sent),
                maximal: Nodes(next.maximal().into_iter().collect()),
                why,
            }],
            ..Effects::default()
        };
        if sent.delete_below.is_some() {
            effects.events.clear();
        }
        self.set_isr(next);
        if why == Why::ProposalRejected {
            effects = effects.then(self.maybe_increment_high_watermark(
                log,
                brokers,
                now,
                Why::ProposalRejected,
            ));
        }
        effects.then(self.propose_deletion(log, brokers))
    }

    fn on_isr_confirmed(
        &mut self,
        sent: &IsrProposal,
        confirmed: &ConfirmedPartition,
        log: &LogFacts,
        brokers: &dyn BrokerMetadata,
        now: Instant,
    ) -> Effects {
        if confirmed.leader_epoch != self.leader_epoch
            || confirmed.partition_epoch < self.partition_epoch
        {
            return Effects::default();
        }
        let isr = IsrState::committed(confirmed.isr.iter().copied());
        let event = Event::IsrChanged {
            partition: self.topic_partition.clone(),
            partition_epoch: confirmed.partition_epoch,
            from: self.isr().map(|isr| isr.effective().iter().collect()).unwrap_or_default(),
            to: isr.effective().iter().collect(),
            why: Why::IsrConfirmed,
        };
        self.partition_epoch = confirmed.partition_epoch;
        if let Role::Leader(leader) = &mut self.role {
            for id in confirmed.isr.iter().filter(|id| **id != self.node) {
                leader.followers.entry(*id).or_insert(ReplicaState::UNKNOWN);
            }
        }
        self.set_isr(isr);
        if let Some(below) = sent.delete_below {
            self.on_deletion_committed(below);
        }
        // A smaller ISR may complete a produce with NOT_ENOUGH_REPLICAS_AFTER_APPEND, or commit it.
        let effects = Effects {
            wake: super::Wake { produce: true, ..super::Wake::NONE },
            events: if sent.delete_below.is_some() { Vec::new() } else { vec![event] },
            ..Effects::default()
        };
        if bugs::is_active(HistoricalBug::WatermarkWaitsForNextFetch) {
            return effects; // Bug (KAFKA-13091): another fetch may never arrive.
        }
        effects.then(self.maybe_increment_high_watermark(log, brokers, now, Why::IsrConfirmed))
    }
}

fn members(proposal: &IsrProposal) -> Nodes {
    proposal.new_isr.iter().map(|member| &member.replica).collect()
}
