//! The leader's ISR state, including a pending AlterPartition (KIP-497).
//!
//! [`IsrState`] cannot represent more than one change in flight. Each state defines two sets:
//!
//! - The **maximal** ISR holds every replica that may be in the controller's ISR. Any of them could
//!   be elected, so the high watermark waits for all of them (H03).
//! - The **effective** ISR is the last one the controller confirmed. Only this set counts towards
//!   `min.insync.replicas` before an append (H03, H06).
//!
//! The maximal ISR gains a replica when its addition is proposed, and loses one only when its
//! removal is confirmed.

use std::collections::BTreeSet;

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch};

use crate::bugs::{self, HistoricalBug};

/// Whether a leader that was elected uncleanly has recovered (KIP-704).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LeaderRecoveryState {
    /// The ordinary state; wire value 0.
    #[default]
    Recovered,
    /// Elected from outside the ISR and not confirmed yet; wire value 1.
    Recovering,
}

impl LeaderRecoveryState {
    /// The value in AlterPartition.
    pub fn wire(self) -> i8 {
        match self {
            LeaderRecoveryState::Recovered => 0,
            LeaderRecoveryState::Recovering => 1,
        }
    }

    /// Reads the value in AlterPartition; `None` for any but 0 and 1.
    pub fn from_wire(value: i8) -> Option<Self> {
        match value {
            0 => Some(LeaderRecoveryState::Recovered),
            1 => Some(LeaderRecoveryState::Recovering),
            _ => None,
        }
    }
}

/// A member of a proposed ISR, with the state that passed the eligibility check (H11d).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProposedMember {
    /// The replica.
    pub replica: NodeId,
    /// The broker epoch that was checked; [`BrokerEpoch::NONE`] for an ISR member that has not
    /// fetched from this leader yet.
    pub broker_epoch: BrokerEpoch,
    /// The log end offset that was checked. Kept for the trace and not sent.
    pub log_end_offset: Offset,
}

/// One partition entry of an AlterPartition request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrProposal {
    /// The proposing leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the controller must still have.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR, by node id.
    pub new_isr: Vec<ProposedMember>,
    /// Always recovered: a leader that can change its ISR has finished its recovery.
    pub leader_recovery_state: LeaderRecoveryState,
    /// If set, the proposal only deletes the records below this offset, and keeps the ISR (I02).
    pub delete_below: Option<Offset>,
}

impl IsrProposal {
    /// The proposed members' ids.
    pub fn member_ids(&self) -> BTreeSet<NodeId> {
        node_set(self.new_isr.iter().map(|member| member.replica))
    }
}

/// The controller's response to an [`IsrProposal`] (H03, H13).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AlterPartitionResponse {
    /// The change was accepted; contains the controller's resulting state.
    Success(ConfirmedPartition),
    /// A partition-level or top-level error, or `REQUEST_TIMED_OUT` if no response arrived.
    Error(ErrorCode),
}

/// The partition state in a successful AlterPartition response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfirmedPartition {
    /// The leader.
    pub leader: NodeId,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch after the change.
    pub partition_epoch: PartitionEpoch,
    /// The ISR after the change.
    pub isr: Vec<NodeId>,
    /// The recovery state after the change.
    pub leader_recovery_state: LeaderRecoveryState,
}

/// The leader's reaction to an AlterPartition error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlterPartitionErrorKind {
    /// The change was definitely not applied, as with `INELIGIBLE_REPLICA`. Restore the confirmed
    /// ISR.
    Revert,
    /// The leader's state is stale, as with `FENCED_LEADER_EPOCH` or `INVALID_UPDATE_VERSION`. Keep
    /// the maximal ISR until a metadata update arrives.
    AwaitMetadata,
    /// The outcome is unknown, as with `REQUEST_TIMED_OUT`, `NOT_CONTROLLER` or
    /// `STALE_BROKER_EPOCH`. Resend the same proposal.
    Retry,
}

impl AlterPartitionErrorKind {
    /// Classifies an error code.
    pub fn of(error: ErrorCode) -> Self {
        use AlterPartitionErrorKind::{AwaitMetadata, Retry, Revert};
        match error {
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => Revert,
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InvalidRequest
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::NewLeaderElected => AwaitMetadata,
            _ => Retry,
        }
    }
}

/// The ISR at the leader: confirmed, or with one change in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IsrState {
    /// No change is in flight.
    Committed {
        /// The ISR that the controller confirmed.
        isr: BTreeSet<NodeId>,
    },
    /// An expansion is in flight.
    PendingExpand {
        /// The ISR that the controller confirmed.
        committed: BTreeSet<NodeId>,
        /// The replica being added.
        joining: NodeId,
        /// The proposal sent to the controller.
        proposal: IsrProposal,
    },
    /// A shrink is in flight.
    PendingShrink {
        /// The ISR that the controller confirmed.
        committed: BTreeSet<NodeId>,
        /// The replicas being removed.
        leaving: BTreeSet<NodeId>,
        /// The proposal sent to the controller.
        proposal: IsrProposal,
    },
    /// A deletion of records is in flight. It changes the partition epoch, so no ISR change can be.
    PendingDeletion {
        /// The ISR that the controller confirmed.
        committed: BTreeSet<NodeId>,
        /// The proposal sent to the controller.
        proposal: IsrProposal,
    },
}

impl IsrState {
    /// A confirmed ISR.
    pub fn committed(isr: impl IntoIterator<Item = NodeId>) -> Self {
        IsrState::Committed { isr: node_set(isr) }
    }

    /// The last confirmed ISR, which is the one compared with `min.insync.replicas`.
    pub fn effective(&self) -> &BTreeSet<NodeId> {
        match self {
            IsrState::Committed { isr } => isr,
            IsrState::PendingExpand { committed, .. }
            | IsrState::PendingShrink { committed, .. }
            | IsrState::PendingDeletion { committed, .. } => committed,
        }
    }

    /// Whether `replica` is in the maximal ISR.
    pub fn is_maximal_member(&self, replica: NodeId) -> bool {
        if bugs::is_active(HistoricalBug::WatermarkFromProposedIsr)
            && let IsrState::PendingShrink { leaving, .. } = self
        {
            // Bug (KIP-497): the controller may reject the shrink and elect a leaving replica.
            return self.effective().contains(&replica) && !leaving.contains(&replica);
        }
        if bugs::is_active(HistoricalBug::WatermarkFromCommittedIsr) {
            // Bug (KIP-497): the controller may already have added the replica and can elect it.
            return self.effective().contains(&replica);
        }
        self.effective().contains(&replica)
            || matches!(self, IsrState::PendingExpand { joining, .. } if *joining == replica)
    }

    /// Every replica that may be in the controller's ISR.
    pub fn maximal(&self) -> BTreeSet<NodeId> {
        let mut maximal = self.effective().clone();
        if let IsrState::PendingExpand { joining, .. } = self {
            maximal.insert(*joining);
        }
        maximal
    }

    /// Size of the maximal ISR.
    pub fn maximal_len(&self) -> usize {
        self.effective().len() + usize::from(matches!(self, IsrState::PendingExpand { .. }))
    }

    /// The proposal in flight.
    pub fn in_flight(&self) -> Option<&IsrProposal> {
        match self {
            IsrState::Committed { .. } => None,
            IsrState::PendingExpand { proposal, .. }
            | IsrState::PendingShrink { proposal, .. }
            | IsrState::PendingDeletion { proposal, .. } => Some(proposal),
        }
    }

    /// Returns the state with the addition of `joining` pending.
    ///
    /// # Panics
    /// If a change is in flight or the replica is already a member.
    #[must_use]
    pub fn propose_expand(&self, joining: NodeId, proposal: IsrProposal) -> IsrState {
        let IsrState::Committed { isr } = self else {
            panic!("a second AlterPartition in flight: {self:?}, then {proposal:?}");
        };
        assert!(!isr.contains(&joining), "{joining} is in the ISR {isr:?} already");
        IsrState::PendingExpand { committed: isr.clone(), joining, proposal }
    }

    /// Returns the state with the removal of `leaving` pending.
    ///
    /// # Panics
    /// If a change is in flight, or `leaving` is empty or contains a non-member.
    #[must_use]
    pub fn propose_shrink(&self, leaving: BTreeSet<NodeId>, proposal: IsrProposal) -> IsrState {
        let IsrState::Committed { isr } = self else {
            panic!("a second AlterPartition in flight: {self:?}, then {proposal:?}");
        };
        assert!(
            !leaving.is_empty() && leaving.is_subset(isr),
            "{leaving:?} cannot leave the ISR {isr:?}"
        );
        IsrState::PendingShrink { committed: isr.clone(), leaving, proposal }
    }

    /// The confirmed ISR without the pending change.
    #[must_use]
    pub fn revert(&self) -> IsrState {
        IsrState::Committed { isr: self.effective().clone() }
    }
}

/// Builds a set by insertion, because `collect` would instantiate a sort and a bulk build.
pub(crate) fn node_set(ids: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let mut set = BTreeSet::new();
    set.extend(ids);
    set
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[i32]) -> BTreeSet<NodeId> {
        ids.iter().map(|id| NodeId(*id)).collect()
    }

    fn proposal(members: &[i32]) -> IsrProposal {
        IsrProposal {
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(4),
            new_isr: members
                .iter()
                .map(|id| ProposedMember {
                    replica: NodeId(*id),
                    broker_epoch: BrokerEpoch(1),
                    log_end_offset: Offset(10),
                })
                .collect(),
            leader_recovery_state: LeaderRecoveryState::Recovered,
            delete_below: None,
        }
    }

    #[test]
    fn h03_a_pending_expansion_counts_for_the_watermark_but_not_for_min_isr() {
        let pending =
            IsrState::committed(ids(&[1, 2])).propose_expand(NodeId(3), proposal(&[1, 2, 3]));
        assert_eq!(pending.maximal(), ids(&[1, 2, 3]));
        assert_eq!(pending.maximal_len(), 3);
        assert_eq!(*pending.effective(), ids(&[1, 2]));
        assert_eq!(pending.revert(), IsrState::committed(ids(&[1, 2])));
    }

    #[test]
    fn h03_a_pending_shrink_keeps_the_leaving_replicas() {
        let pending =
            IsrState::committed(ids(&[1, 2, 3])).propose_shrink(ids(&[2]), proposal(&[1, 3]));
        assert_eq!(pending.maximal(), ids(&[1, 2, 3]));
        assert_eq!(pending.effective().len(), 3);
        assert!(pending.is_maximal_member(NodeId(2)));
    }

    #[test]
    #[should_panic(expected = "second AlterPartition")]
    fn h03_a_second_proposal_in_flight_cannot_be_made() {
        let pending =
            IsrState::committed(ids(&[1, 2])).propose_expand(NodeId(3), proposal(&[1, 2, 3]));
        let _ = pending.propose_shrink(ids(&[2]), proposal(&[1]));
    }

    #[test]
    fn h13_error_codes_are_classified() {
        use AlterPartitionErrorKind::*;
        for (code, kind) in [
            (107, Revert),
            (55, Revert),
            (74, AwaitMetadata),
            (95, AwaitMetadata),
            (42, AwaitMetadata),
            (3, AwaitMetadata),
            (100, AwaitMetadata),
            (108, AwaitMetadata),
            (41, Retry),
            (7, Retry),
            (77, Retry),
            (-1, Retry),
        ] {
            assert_eq!(
                AlterPartitionErrorKind::of(ErrorCode::from_code(code)),
                kind,
                "code {code}"
            );
        }
    }
}
