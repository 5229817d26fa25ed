//! The invariants that both the simulator and the model checker assert. Each returns whether it holds.
//!
//! The two represent logs differently. They pass how far a log has `matched` the `committed` one.

use std::borrow::Borrow;

use protocol::{NodeId, Offset};

use super::{PartitionFacts, ReplicaFacts};

/// Whether the replica leads in the controller's epoch.
pub fn leads(replica: &ReplicaFacts, partition: &PartitionFacts) -> bool {
    replica.is_leader && replica.leader_epoch == partition.leader_epoch
}

/// INV-I1: a replica has only committed records below its high watermark.
pub fn log_matching(replica: &ReplicaFacts, matched: Offset) -> bool {
    replica.high_watermark <= matched
}

/// INV-I2: the current leader has every committed record.
pub fn leader_completeness(
    replica: &ReplicaFacts,
    partition: &PartitionFacts,
    matched: Offset,
    committed: Offset,
) -> bool {
    matched >= committed || !leads(replica, partition)
}

/// INV-I3 and INV-I5: a running member of the ISR or the ELR has every committed record.
pub fn candidate_completeness(
    id: NodeId,
    partition: &PartitionFacts,
    matched: Offset,
    committed: Offset,
) -> bool {
    matched >= committed || !(partition.isr.contains(&id) || partition.eligible.contains(&id))
}

/// INV-I4: the current leader waits for every replica that the controller may elect.
pub fn maximal_isr(replica: &ReplicaFacts, partition: &PartitionFacts) -> bool {
    // A leader that cannot commit leaves the ELR complete without waiting for it.
    let may_commit = replica.effective_isr.len() >= replica.min_isr;
    let mut candidates =
        partition.isr.iter().chain(partition.eligible.iter().filter(|_| may_commit));
    !leads(replica, partition) || candidates.all(|id| replica.maximal_isr.contains(id))
}

/// INV-I8: the `latest` offset that a leader returns is at least one that a consumer has `seen`.
pub fn monotonic_offsets(latest: Offset, seen: Offset) -> bool {
    latest >= seen
}

/// INV-I18: some assigned replica, running or not, has every committed record that has `survived` the faults.
pub fn retention(
    partition: &PartitionFacts,
    matched: impl Fn(NodeId) -> Offset,
    survived: Offset,
) -> bool {
    partition.replicas.iter().any(|id| matched(*id) >= survived)
}

/// The goal of INV-L1: a leader, a full and settled ISR, no reassignment, and only committed records.
pub fn is_recovered<R: Borrow<ReplicaFacts>>(
    partition: &PartitionFacts,
    is_reassigning: bool,
    running: impl Fn(NodeId) -> Option<R>,
) -> bool {
    if is_reassigning || partition.isr != partition.replicas || partition.leader == NodeId::NONE {
        return false;
    }
    let Some(leader) = running(partition.leader) else { return false };
    let leader = leader.borrow();
    let is_in_sync = |replica: R| {
        let ReplicaFacts { log_end, high_watermark, leader_epoch, .. } = *replica.borrow();
        log_end == leader.log_end
            && high_watermark == log_end
            && leader_epoch == leader.leader_epoch
    };
    leads(leader, partition)
        && !leader.alter_in_flight
        && partition.replicas.iter().all(|id| running(*id).is_some_and(is_in_sync))
}
