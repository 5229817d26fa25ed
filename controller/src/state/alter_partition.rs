//! AlterPartition: a leader requests an ISR change (KIP-497). Validation follows Kafka's order
//! (H13). A replica is ineligible if its broker is fenced, shutting down or unregistered (H10), or
//! its broker epoch is stale (H11).
//!
//! An entry can instead commit a deletion of records, with the same fencing (I02).

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::alter_partition_request::PartitionData as Requested;
use protocol::messages::alter_partition_response::{PartitionData, TopicData};
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use protocol::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicId};

use replication::Deletions;
use replication::bugs::{self, HistoricalBug};
use replication::internal::proposed_deletion;

use super::ControllerState;
use super::partition_change::Election;
use crate::image::{LeaderRecoveryState, PartitionImage};
use crate::records::PartitionChange;

/// A proposed ISR member and the broker epoch that the leader saw, or -1.
type Member = (NodeId, BrokerEpoch);

impl ControllerState {
    pub(super) fn on_alter_partition(
        &mut self,
        api_version: i16,
        request: &AlterPartitionRequest,
    ) -> AlterPartitionResponse {
        let leader = match self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            Ok(leader) => leader,
            Err(error) => {
                return AlterPartitionResponse { error_code: error.code(), ..Default::default() };
            }
        };
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for requested in &topic.partitions {
                let result = self.alter_partition(api_version, leader, topic.topic_id, requested);
                partitions.push(result.unwrap_or_else(|error| PartitionData {
                    partition_index: requested.partition_index,
                    error_code: error.code(),
                    ..Default::default()
                }));
            }
            topics.push(TopicData { topic_id: topic.topic_id, partitions, ..Default::default() });
        }
        AlterPartitionResponse { topics, ..Default::default() }
    }

    fn alter_partition(
        &mut self,
        api_version: i16,
        sender: NodeId,
        topic_id: TopicId,
        requested: &Requested,
    ) -> Result<PartitionData, ErrorCode> {
        let index = requested.partition_index;
        let topic = self.image.topic(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let partition = Arc::clone(partition);
        check_fencing(sender, &partition, requested)?;
        match proposed_deletion(requested) {
            Some(below) => self.delete_records(topic_id, index, &partition, below),
            None => self.change_isr(api_version, topic_id, &partition, requested, sender)?,
        }
        let after = self.image.partition(topic_id, index).map(Arc::clone);
        let after = after.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if after.leader != sender {
            // The change completed a reassignment that removes the sender (C07). It still applies;
            // the sender learns the new state from the metadata.
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(PartitionData {
            partition_index: index,
            leader_id: after.leader.get(),
            leader_epoch: after.leader_epoch.get(),
            isr: after.isr.iter().map(|member| member.get()).collect(),
            leader_recovery_state: after.leader_recovery_state.code(),
            partition_epoch: after.partition_epoch.get(),
            ..Default::default()
        })
    }

    fn change_isr(
        &mut self,
        api_version: i16,
        topic_id: TopicId,
        partition: &PartitionImage,
        requested: &Requested,
        sender: NodeId,
    ) -> Result<(), ErrorCode> {
        let index = requested.partition_index;
        let members: Vec<Member> = if api_version >= 3 {
            let members = requested.new_isr_with_epochs.iter();
            members.map(|member| (member.broker_id.into(), member.broker_epoch.into())).collect()
        } else {
            requested.new_isr.iter().map(|id| (NodeId(*id), BrokerEpoch::NONE)).collect()
        };
        let recovery = self.validate(sender, partition, requested, &members);
        if recovery == Err(ErrorCode::IneligibleReplica)
            && !self.rules.has(HistoricalBug::RejectedIsrChangeNotFenced)
        {
            // The leader will stop waiting for the replica. A copy of the request that timed out may
            // arrive when the replica is eligible again, and the new partition epoch fences it.
            self.bump_partition_epoch(topic_id, index);
        }
        let recovery = recovery?;
        self.elect(topic_id, index, Some(Election::Online), |builder| {
            builder.target_isr = members.iter().map(|(id, _)| *id).collect();
            builder.target_recovery = recovery;
        });
        Ok(())
    }

    /// Raises the deleted offset, which never falls.
    fn delete_records(
        &mut self,
        topic: TopicId,
        index: i32,
        partition: &PartitionImage,
        below: Offset,
    ) {
        let known = partition.next_deletions();
        if below > known.below {
            let (topic_id, deletions) =
                (Some(topic.into()), Some(Deletions { below, ..known }.into()));
            self.emit(PartitionChange {
                topic_id,
                partition: index,
                deletions,
                ..Default::default()
            });
        }
    }

    /// Fences every ISR change that the leader proposes before it has applied this batch.
    pub(super) fn bump_partition_epoch(&mut self, topic: TopicId, index: i32) {
        let topic_id = Some(topic.into());
        self.emit(PartitionChange { topic_id, partition: index, ..Default::default() });
    }

    /// Validates an ISR change that has passed [`check_fencing`], in Kafka's order (H13).
    fn validate(
        &self,
        sender: NodeId,
        partition: &PartitionImage,
        requested: &Requested,
        members: &[Member],
    ) -> Result<LeaderRecoveryState, ErrorCode> {
        let is_subset = members.iter().enumerate().all(|(at, (id, _))| {
            let is_duplicate = members[..at].iter().any(|(earlier, _)| earlier == id);
            partition.replicas.contains(id) && !is_duplicate
        });
        if !is_subset || !members.iter().any(|(id, _)| *id == sender) {
            return Err(ErrorCode::InvalidRequest);
        }
        let recovery = LeaderRecoveryState::from_code(requested.leader_recovery_state)
            .ok_or(ErrorCode::InvalidRequest)?;
        if recovery == LeaderRecoveryState::Recovering
            && (members.len() > 1
                || partition.leader_recovery_state == LeaderRecoveryState::Recovered)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        if members.iter().any(|member| !self.is_eligible(partition, *member)) {
            return Err(ErrorCode::IneligibleReplica);
        }
        Ok(recovery)
    }

    fn is_eligible(&self, partition: &PartitionImage, (id, epoch): Member) -> bool {
        // A replica whose log directory has failed since the proposal is ineligible too (C08).
        let mut may_lead = self.image.may_lead(id, partition);
        if bugs::is_active(HistoricalBug::FencedReplicaJoins) {
            may_lead = self.image.has_online_replica(id, partition); // Injected bug (KIP-841).
        }
        let skip_epoch_check =
            epoch == BrokerEpoch::NONE || bugs::is_active(HistoricalBug::StaleBrokerEpochJoins); // Injected bug (KIP-903).
        self.image
            .broker(id)
            .is_some_and(|broker| may_lead && (skip_epoch_check || epoch == broker.epoch))
    }
}

/// Checks that `sender` leads the partition and knows its current state, in Kafka's order (H13).
fn check_fencing(
    sender: NodeId,
    partition: &PartitionImage,
    requested: &Requested,
) -> Result<(), ErrorCode> {
    let leader_epoch = LeaderEpoch(requested.leader_epoch);
    let partition_epoch = PartitionEpoch(requested.partition_epoch);
    if leader_epoch > partition.leader_epoch || partition_epoch > partition.partition_epoch {
        // The sender has newer metadata, so this controller cannot be the active one.
        return Err(ErrorCode::NotController);
    }
    // Injected bug (KIP-320): without fencing, a deposed leader could overwrite the current
    // ISR.
    let is_fencing = !bugs::is_active(HistoricalBug::NoEpochFencing);
    if is_fencing && leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if is_fencing && sender != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if is_fencing && partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    Ok(())
}
