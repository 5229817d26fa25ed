//! The permissions that each API requires, in the order in which Kafka checks them.

use protocol::messages::ProduceRequest;
use protocol::{Records, RequestBody};
use security::acl::Operation::{self, *};
use security::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};

use self::Rule::*;

/// One step of authorizing a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Any authenticated client may send the request.
    Open,
    /// The operation is required on the cluster, or on the request's only group or transactional
    /// id. Otherwise the whole request fails.
    Whole(Operation, ResourceType),
    /// The operation is required on each resource of this type. The other entries are served.
    Each(Operation, ResourceType),
    /// Topics are identified by id. Unknown ids fail here, since a handler could resolve one that
    /// was not authorized.
    KnownTopicIds,
    /// This operation on the cluster replaces the remaining rules.
    Unless(Operation),
    /// Write is required on at least one topic (KIP-679).
    WriteToAnyTopic,
    /// Describe is required on every topic that a member subscribes to by name.
    DescribeSubscription,
    /// `responses.rs` removes what the client may not describe from the response.
    Filtered,
    /// The handler authorizes, because the outcome depends on its state.
    Handler,
    /// The controller authorizes the forwarded request (`controller/src/state/authorization.rs`).
    Controller,
}

/// The rules for a request. `None` if its API has none, in which case it is not served.
pub(super) fn of(request: &RequestBody, version: i16) -> Option<&'static [Rule]> {
    use RequestBody as Api;
    Some(match request {
        Api::ApiVersions(_) | Api::SaslHandshake(_) | Api::SaslAuthenticate(_) => &[Open],

        Api::Produce(request) => match (is_transactional(request), version) {
            (true, 13..) => &[Whole(Write, TransactionalId), KnownTopicIds, Each(Write, Topic)],
            (true, _) => &[Whole(Write, TransactionalId), Each(Write, Topic)],
            (false, 13..) => &[KnownTopicIds, Each(Write, Topic)],
            (false, _) => &[Each(Write, Topic)],
        },
        // Read on each topic of the session, or ClusterAction for a follower.
        Api::Fetch(_) => &[Handler],
        Api::ListOffsets(_) => &[Each(Describe, Topic)],
        Api::OffsetForLeaderEpoch(_) => &[Unless(ClusterAction), Each(Describe, Topic)],
        Api::DeleteRecords(_) => &[Each(Delete, Topic)],
        Api::DescribeProducers(_) => &[Each(Read, Topic)],

        // Describe on each topic, and Create on one that Metadata would create.
        Api::Metadata(_) | Api::DescribeTopicPartitions(_) => &[Handler],
        // Describe on each group or transactional id.
        Api::FindCoordinator(_) => &[Handler],

        Api::JoinGroup(_) | Api::SyncGroup(_) | Api::Heartbeat(_) | Api::LeaveGroup(_) => {
            &[Whole(Read, Group)]
        }
        Api::ConsumerGroupHeartbeat(_) => &[Whole(Read, Group), DescribeSubscription],
        Api::DescribeGroups(_) | Api::ConsumerGroupDescribe(_) => {
            &[Each(Describe, Group), Filtered]
        }
        Api::ListGroups(_) => &[Unless(Describe), Filtered],
        Api::DeleteGroups(_) => &[Each(Delete, Group)],
        Api::OffsetCommit(_) => match version {
            10.. => &[Whole(Read, Group), KnownTopicIds, Each(Read, Topic)],
            _ => &[Whole(Read, Group), Each(Read, Topic)],
        },
        Api::OffsetFetch(_) => match version {
            10.. => &[Each(Describe, Group), KnownTopicIds, Each(Describe, Topic), Filtered],
            8.. => &[Each(Describe, Group), Each(Describe, Topic), Filtered],
            _ => &[Whole(Describe, Group), Each(Describe, Topic), Filtered],
        },
        Api::OffsetDelete(_) => &[Whole(Delete, Group), Each(Read, Topic)],

        Api::ShareGroupHeartbeat(_) => &[Whole(Read, Group), DescribeSubscription],
        Api::ShareGroupDescribe(_) => &[Each(Describe, Group), Filtered],
        // Read on each topic of the session, and on each topic with acknowledgements.
        Api::ShareFetch(_) | Api::ShareAcknowledge(_) => match resource_name(request, Group) {
            Some(_) => &[Whole(Read, Group), Handler],
            // The handler rejects a request without a group.
            None => &[Handler],
        },
        Api::DescribeShareGroupOffsets(_) => {
            &[Each(Describe, Group), Each(Describe, Topic), Filtered]
        }
        Api::AlterShareGroupOffsets(_) => &[Whole(Read, Group), Each(Read, Topic)],
        Api::DeleteShareGroupOffsets(_) => &[Whole(Delete, Group), Each(Read, Topic)],
        Api::InitializeShareGroupState(_)
        | Api::ReadShareGroupState(_)
        | Api::WriteShareGroupState(_)
        | Api::DeleteShareGroupState(_)
        | Api::ReadShareGroupStateSummary(_) => &[Whole(ClusterAction, Cluster)],

        Api::InitProducerId(request) => match request.transactional_id {
            Some(_) => &[Whole(Write, TransactionalId)],
            None => &[Unless(IdempotentWrite), WriteToAnyTopic],
        },
        Api::AddPartitionsToTxn(_) => match version {
            4.. => &[Whole(ClusterAction, Cluster)],
            // Write on every topic, or no partition is added.
            _ => &[Whole(Write, TransactionalId), Handler],
        },
        Api::AddOffsetsToTxn(_) => &[Whole(Write, TransactionalId), Whole(Read, Group)],
        Api::TxnOffsetCommit(_) => match version {
            6.. => &[
                Whole(Write, TransactionalId),
                Whole(Read, Group),
                KnownTopicIds,
                Each(Read, Topic),
            ],
            _ => &[Whole(Write, TransactionalId), Whole(Read, Group), Each(Read, Topic)],
        },
        Api::EndTxn(_) => &[Whole(Write, TransactionalId)],
        Api::WriteTxnMarkers(_) => &[Unless(Alter), Whole(ClusterAction, Cluster)],
        Api::DescribeTransactions(_) => &[Each(Describe, TransactionalId), Filtered],
        Api::ListTransactions(_) | Api::DescribeCluster(_) => &[Filtered],

        Api::DescribeConfigs(_) => &[
            Each(DescribeConfigs, Topic),
            Each(DescribeConfigs, Group),
            Each(DescribeConfigs, Cluster),
        ],
        // Loggers change on this broker, and broker configs are validated against its files.
        Api::AlterConfigs(_) | Api::IncrementalAlterConfigs(_) => {
            &[Each(AlterConfigs, Cluster), Controller]
        }
        Api::ListConfigResources(_) | Api::DescribeClientQuotas(_) => {
            &[Whole(DescribeConfigs, Cluster)]
        }
        Api::DescribeLogDirs(_) | Api::DescribeAcls(_) | Api::DescribeUserScramCredentials(_) => {
            &[Whole(Describe, Cluster)]
        }
        Api::AlterReplicaLogDirs(_) => &[Whole(Alter, Cluster)],

        Api::AddRaftVoter(_)
        | Api::AlterClientQuotas(_)
        | Api::AlterPartitionReassignments(_)
        | Api::AlterUserScramCredentials(_)
        | Api::CreateAcls(_)
        | Api::CreatePartitions(_)
        | Api::CreateTopics(_)
        | Api::DeleteAcls(_)
        | Api::DeleteTopics(_)
        | Api::DescribeQuorum(_)
        | Api::ElectLeaders(_)
        | Api::ListPartitionReassignments(_)
        | Api::RemoveRaftVoter(_)
        | Api::UnregisterBroker(_)
        | Api::UnregisterController(_)
        | Api::UpdateFeatures(_) => &[Controller],
        _ => return None,
    })
}

/// The resource that a [`Rule::Whole`] is about.
pub(in crate::handlers) fn resource_name(
    request: &RequestBody,
    kind: ResourceType,
) -> Option<&str> {
    use RequestBody as Api;
    Some(match (kind, request) {
        (Cluster, _) => security::acl::CLUSTER_NAME,
        (Group, Api::AddOffsetsToTxn(request)) => &request.group_id,
        (Group, Api::TxnOffsetCommit(request)) => &request.group_id,
        (Group, Api::ShareFetch(request)) => request.group_id.as_ref()?,
        (Group, Api::ShareAcknowledge(request)) => request.group_id.as_ref()?,
        (Group, request) => crate::handlers::groups::group_of(request)?,
        (TransactionalId, Api::Produce(request)) => request.transactional_id.as_ref()?,
        (TransactionalId, Api::InitProducerId(request)) => request.transactional_id.as_ref()?,
        (TransactionalId, Api::AddPartitionsToTxn(one)) => &one.v3_and_below_transactional_id,
        (TransactionalId, Api::AddOffsetsToTxn(request)) => &request.transactional_id,
        (TransactionalId, Api::TxnOffsetCommit(request)) => &request.transactional_id,
        (TransactionalId, Api::EndTxn(request)) => &request.transactional_id,
        _ => return None,
    })
}

/// Whether any batch is transactional. The handler accepts only one batch per partition.
fn is_transactional(request: &ProduceRequest) -> bool {
    let mut partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    partitions.any(|partition| match &partition.records {
        Some(Records::Bytes(bytes)) => matches!(protocol::records::first_batch(bytes),
            Ok(Some(batch)) if batch.header().attributes().is_transactional()),
        _ => false,
    })
}
