//! Partition reassignment (C07, KIP-455).
//!
//! During a reassignment, the replica list is the target replicas followed by those being removed.
//! New replicas catch up and join the ISR. The ISR change that includes the whole target set
//! removes the rest (see [`super::partition_change`]). Cancelling removes the added replicas.
//!
//! An added replica can become one of the few with every committed record. A cancellation or a new
//! target then removes it only as it would an original replica, once the whole target is in sync.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use protocol::types::{NodeId, TopicId};
use replication::bugs::{self, HistoricalBug};

use super::partition_change::Election;
use super::topics::MAX_NAME_LENGTH;
use super::{ApiError, ControllerState, code_and_message};
use crate::image::{PartitionImage, TopicImage};
use crate::records::raw_nodes;

impl ControllerState {
    pub(super) fn on_alter_reassignments(
        &mut self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let may_resize = request.allow_replication_factor_change;
        let mut responses = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for requested in &topic.partitions {
                let outcome = self.reassign(&topic.name, requested, may_resize);
                let (error_code, error_message) = code_and_message(outcome);
                partitions.push(ReassignablePartitionResponse {
                    partition_index: requested.partition_index,
                    error_code,
                    error_message,
                    ..Default::default()
                });
            }
            responses.push(ReassignableTopicResponse {
                name: topic.name.clone(),
                partitions,
                ..Default::default()
            });
        }
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: may_resize,
            // Kafka returns an empty message for an empty request.
            error_message: request.topics.is_empty().then(String::new),
            responses,
            ..Default::default()
        }
    }

    fn reassign(
        &mut self,
        name: &str,
        requested: &ReassignablePartition,
        may_resize: bool,
    ) -> Result<(), ApiError> {
        let unknown = |text| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let index = requested.partition_index;
        let topic = self.image.topic_id(name).ok_or_else(|| {
            unknown(format!("Unable to find a topic named {name:.MAX_NAME_LENGTH$}."))
        })?;
        let partition = self
            .image
            .partition(topic, index)
            .map(Arc::clone)
            .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
        match &requested.replicas {
            None => self.cancel_reassignment(name, topic, index, &partition),
            Some(replicas) => {
                let target: Vec<NodeId> = replicas.iter().copied().map(NodeId).collect();
                self.check_manual_replicas(&target, None)?;
                let original = without(&partition.replicas, &partition.adding_replicas);
                if !may_resize && target.len() != original.len() {
                    return Err(ApiError::new(
                        ErrorCode::InvalidReplicationFactor,
                        format!(
                            "The replication factor is changed from {} to {}",
                            original.len(),
                            target.len()
                        ),
                    ));
                }
                // Kafka tries to elect such a broker, and throws because it has no directory for it.
                let is_former = |node: &NodeId| {
                    partition.eligible_leader_replicas.contains(node)
                        && !partition.replicas.contains(node)
                        && self.image.is_active(*node)
                };
                if self.rules.has(HistoricalBug::RemovedReplicaStaysEligible)
                    && partition.isr.is_empty()
                    && target.iter().any(is_former)
                {
                    return Err(ErrorCode::UnknownServerError.into());
                }
                self.begin_reassignment(topic, index, &partition, &target, &original);
                Ok(())
            }
        }
    }

    fn begin_reassignment(
        &mut self,
        topic: TopicId,
        index: i32,
        partition: &PartitionImage,
        target: &[NodeId],
        original: &[NodeId],
    ) {
        let keeps_added = self.rules.has(HistoricalBug::NewTargetKeepsAddedReplicas);
        let original = if keeps_added { &partition.replicas } else { original };
        let mut removing: Vec<NodeId> = without(&partition.replicas, target);
        // Immediately drop replicas that an earlier reassignment added but that no election needs.
        removing.retain(|node| {
            original.contains(node) || self.may_be_needed(topic, index, partition, *node)
        });
        removing.sort_unstable();
        let mut adding = without(target, original);
        adding.sort_unstable();
        self.elect(topic, index, Some(Election::Online), |builder| {
            builder.target_replicas = target.iter().chain(&removing).copied().collect();
            // Kafka replaces neither list of an earlier reassignment with an empty one.
            if !(keeps_added && adding.is_empty()) {
                builder.target_adding = adding;
            }
            if !(keeps_added && removing.is_empty()) {
                builder.target_removing = removing;
            }
        });
    }

    /// Whether an election may depend on the log of `replica` (C06, C09).
    fn may_be_needed(
        &self,
        topic: TopicId,
        index: i32,
        partition: &PartitionImage,
        replica: NodeId,
    ) -> bool {
        if bugs::is_active(HistoricalBug::ReassignmentDropsEligible) {
            return partition.isr.contains(&replica); // Injected bug: the ISR can be empty.
        }
        !partition.has_leader()
            || partition.relies_on(replica)
            || self.image.former_elr(topic, index).contains(&replica)
    }

    fn cancel_reassignment(
        &mut self,
        name: &str,
        topic: TopicId,
        index: i32,
        partition: &PartitionImage,
    ) -> Result<(), ApiError> {
        if !partition.is_reassigning() {
            return Err(ErrorCode::NoReassignmentInProgress.into());
        }
        let replicas = without(&partition.replicas, &partition.adding_replicas);
        let mut isr = without(&partition.isr, &partition.adding_replicas);
        let would_lose = isr.is_empty();
        let drops_added = self.rules.has(HistoricalBug::CancellationDropsAddedReplicas);
        let could_elect = self.is_unclean_election_enabled(topic)
            && (drops_added
                || replicas.iter().any(|replica| self.image.may_lead(*replica, partition)));
        if replicas.is_empty() || would_lose && !could_elect {
            return Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Unable to revert partition assignment for {name}:{index} because it would \
                     require an unclean leader election."
                ),
            ));
        }
        let is_under_min_isr = isr.len() < self.min_isr(topic).min(replicas.len());
        if is_under_min_isr
            && !drops_added
            && !bugs::is_active(HistoricalBug::ReassignmentDropsEligible)
        {
            self.begin_reassignment(topic, index, partition, &replicas, &replicas);
            return Ok(());
        }
        if would_lose && drops_added {
            isr.push(replicas[0]);
        }
        let election = if would_lose { Election::Unclean } else { Election::Online };
        self.elect(topic, index, Some(election), |builder| {
            builder.target_isr = isr;
            builder.target_replicas = replicas;
            builder.target_adding = Vec::new();
            builder.target_removing = Vec::new();
        });
        Ok(())
    }

    pub(super) fn on_list_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let topics: Vec<OngoingTopicReassignment> = match &request.topics {
            None => {
                let all = self.image.topics_by_name();
                all.filter_map(|topic| ongoing(topic, |_| true)).collect()
            }
            Some(requested) => requested
                .iter()
                .filter_map(|requested| {
                    let topic = self.image.topic_by_name(&requested.name)?;
                    ongoing(topic, |index| requested.partition_indexes.contains(&index))
                })
                .collect(),
        };
        ListPartitionReassignmentsResponse { topics, error_message: None, ..Default::default() }
    }
}

/// The reassignments of a topic's partitions; `None` without any.
fn ongoing(
    topic: &TopicImage,
    is_wanted: impl Fn(i32) -> bool,
) -> Option<OngoingTopicReassignment> {
    let reassigning = topic
        .partitions
        .iter()
        .filter(|(index, partition)| is_wanted(**index) && partition.is_reassigning());
    let partitions: Vec<OngoingPartitionReassignment> = reassigning
        .map(|(index, partition)| OngoingPartitionReassignment {
            partition_index: *index,
            replicas: raw_nodes(&partition.replicas),
            adding_replicas: raw_nodes(&partition.adding_replicas),
            removing_replicas: raw_nodes(&partition.removing_replicas),
            ..Default::default()
        })
        .collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment {
        name: topic.name.to_string(),
        partitions,
        ..Default::default()
    })
}

fn without(nodes: &[NodeId], dropped: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !dropped.contains(node)).collect()
}
