//! Converts ISR proposals and their results to and from the entries of AlterPartition.

use protocol::messages::alter_partition_request::{BrokerState, PartitionData as Requested};
use protocol::messages::alter_partition_response::PartitionData as Responded;
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch, UnknownTaggedField};

use crate::isr::{AlterPartitionResponse, ConfirmedPartition, IsrProposal, LeaderRecoveryState};

/// The tagged field of [`IsrProposal::delete_below`], which Kafka does not have.
const DELETION_TAG: u32 = crate::removal::TAG;

/// The request's entry for the partition with this index, in version 3.
pub fn alter_partition_entry(index: i32, proposal: &IsrProposal) -> Requested {
    let members = proposal.new_isr.iter().map(|member| BrokerState {
        broker_id: member.replica.get(),
        broker_epoch: member.broker_epoch.get(),
        ..BrokerState::default()
    });
    let deletion = proposal.delete_below.map(|below| UnknownTaggedField {
        tag: DELETION_TAG,
        data: below.get().to_be_bytes().to_vec().into(),
    });
    Requested {
        partition_index: index,
        leader_epoch: proposal.leader_epoch.get(),
        new_isr_with_epochs: members.collect(),
        leader_recovery_state: proposal.leader_recovery_state.wire(),
        partition_epoch: proposal.partition_epoch.get(),
        unknown_tagged_fields: deletion.into_iter().collect(),
        ..Requested::default()
    }
}

/// The offset below which a request's entry deletes records, if that is its purpose (I02).
pub fn proposed_deletion(entry: &Requested) -> Option<Offset> {
    let field = entry.unknown_tagged_fields.iter().find(|field| field.tag == DELETION_TAG)?;
    Some(Offset(i64::from_be_bytes(*field.data.first_chunk()?)))
}

/// The result in one entry of a response.
pub fn alter_partition_result(entry: &Responded) -> AlterPartitionResponse {
    match ErrorCode::from_code(entry.error_code) {
        ErrorCode::None => AlterPartitionResponse::Success(ConfirmedPartition {
            leader: NodeId(entry.leader_id),
            leader_epoch: LeaderEpoch(entry.leader_epoch),
            partition_epoch: PartitionEpoch(entry.partition_epoch),
            isr: entry.isr.iter().copied().map(NodeId).collect(),
            leader_recovery_state: LeaderRecoveryState::from_wire(entry.leader_recovery_state)
                .unwrap_or_default(),
        }),
        error => AlterPartitionResponse::Error(error),
    }
}
