//! Builders for common requests. Override other fields with struct update syntax.

use std::time::Duration;

use bytes::Bytes;
use protocol::Records;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    AddPartitionsToTxnRequest, AlterPartitionReassignmentsRequest, CreateTopicsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, DescribeQuorumRequest,
    DescribeTopicPartitionsRequest, ElectLeadersRequest, EndTxnRequest, FetchRequest,
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};

/// Timeout sent with admin requests.
const ADMIN_TIMEOUT_MS: i32 = 5000;

/// Builds a Produce request with one batch, addressing the topic by name.
pub fn produce_request(
    topic: &str,
    partition: i32,
    acks: i16,
    batch: Bytes,
    timeout: Duration,
) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: timeout.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(Records::Bytes(batch)),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds a consumer's Fetch request by topic name, with no session, no wait and an 8 MiB limit.
pub fn fetch_request(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 8 << 20,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: offset,
                partition_max_bytes: 8 << 20,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds a consumer's ListOffsets request. Timestamp -1 means latest and -2 earliest.
pub fn list_offsets_request(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    timestamp: i64,
) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition,
                current_leader_epoch,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds a consumer's OffsetForLeaderEpoch request.
pub fn epoch_end_request(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    leader_epoch: i32,
) -> OffsetForLeaderEpochRequest {
    OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic {
            topic: topic.into(),
            partitions: vec![OffsetForLeaderPartition {
                partition,
                current_leader_epoch,
                leader_epoch,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds an ElectLeaders request. Election type 0 is preferred and 1 is unclean.
pub fn elect_leaders_request(
    topic: &str,
    partition: i32,
    election_type: i8,
) -> ElectLeadersRequest {
    ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions {
            topic: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        }]),
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds an AlterPartitionReassignments request for one partition.
pub fn reassignment_request(
    topic: &str,
    partition: i32,
    replicas: &[i32],
) -> AlterPartitionReassignmentsRequest {
    AlterPartitionReassignmentsRequest {
        timeout_ms: ADMIN_TIMEOUT_MS,
        topics: vec![ReassignableTopic {
            name: topic.into(),
            partitions: vec![ReassignablePartition {
                partition_index: partition,
                replicas: Some(replicas.to_vec()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds a Metadata request for `topics` (`None` for all), with auto-creation disabled.
pub fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest {
    let topic =
        |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

/// Builds a Metadata request that allows the broker to create `topic`.
pub fn auto_create_request(topic: &str) -> MetadataRequest {
    MetadataRequest { allow_auto_topic_creation: true, ..metadata_request(Some(&[topic])) }
}

/// Builds a CreateTopics request with an explicit replica list for each partition.
pub fn create_topic_request(
    topic: &str,
    assignments: &[&[i32]],
    configs: &[(&str, &str)],
) -> CreateTopicsRequest {
    let assignments = (0..).zip(assignments).map(|(index, replicas)| CreatableReplicaAssignment {
        partition_index: index,
        broker_ids: replicas.to_vec(),
        ..Default::default()
    });
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some((*value).into()),
        ..Default::default()
    });
    let mut request = new_topic_request(topic, -1, -1);
    request.topics[0].assignments = assignments.collect();
    request.topics[0].configs = configs.collect();
    request
}

/// Builds a CreateTopics request that leaves replica placement to the controller.
pub fn new_topic_request(
    topic: &str,
    num_partitions: i32,
    replication_factor: i16,
) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.into(),
            num_partitions,
            replication_factor,
            ..Default::default()
        }],
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds a DeleteTopics request for version 5 or earlier.
pub fn delete_topics_request(topics: &[&str]) -> DeleteTopicsRequest {
    DeleteTopicsRequest {
        topic_names: topics.iter().map(|name| (*name).into()).collect(),
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds a DeleteRecords request. Offset -1 means the high watermark.
pub fn delete_records_request(topic: &str, partition: i32, offset: i64) -> DeleteRecordsRequest {
    let partitions =
        vec![DeleteRecordsPartition { partition_index: partition, offset, ..Default::default() }];
    DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }],
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds a request that sets one config. Resource type 2 is a topic and 4 is a broker.
pub fn set_config_request(
    resource_type: i8,
    name: &str,
    key: &str,
    value: &str,
) -> IncrementalAlterConfigsRequest {
    let configs =
        vec![AlterableConfig { name: key.into(), value: Some(value.into()), ..Default::default() }];
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs,
        ..Default::default()
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}

/// Describes one partition, including its eligible leader replicas (KIP-966).
pub fn describe_partition_request(topic: &str, partition: i32) -> DescribeTopicPartitionsRequest {
    let cursor =
        Cursor { topic_name: topic.into(), partition_index: partition, ..Cursor::default() };
    DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest { name: topic.into(), ..TopicRequest::default() }],
        response_partition_limit: 1,
        cursor: Some(cursor),
        ..DescribeTopicPartitionsRequest::default()
    }
}

/// Builds a DescribeQuorum request for the metadata log.
pub fn describe_quorum_request() -> DescribeQuorumRequest {
    let topic = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData::default()],
        ..Default::default()
    };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}

/// The key type of a FindCoordinator request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CoordinatorType {
    /// The key is a group id.
    Group = 0,
    /// The key is a transactional id.
    Transaction = 1,
    /// The key is a share partition, as `GROUP:TOPIC_ID:PARTITION`. Needs version 6.
    Share = 2,
}

/// Builds a FindCoordinator request for version 4 or later.
pub fn find_coordinator_request(key_type: CoordinatorType, key: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        key_type: key_type as i8,
        coordinator_keys: vec![key.into()],
        ..Default::default()
    }
}

/// Builds a new producer's InitProducerId request, with a transaction timeout of 60 seconds.
pub fn init_producer_id_request(transactional_id: Option<&str>) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: transactional_id.map(str::to_owned),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    }
}

/// Builds an AddPartitionsToTxn request for version 3 or earlier, the versions that clients use.
pub fn add_partitions_to_txn_request(
    transactional_id: &str,
    (producer_id, producer_epoch): (i64, i16),
    topic: &str,
    partitions: &[i32],
) -> AddPartitionsToTxnRequest {
    let topic = AddPartitionsToTxnTopic {
        name: topic.into(),
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: transactional_id.into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    }
}

/// Builds an EndTxn request that commits or aborts.
pub fn end_txn_request(
    transactional_id: &str,
    (producer_id, producer_epoch): (i64, i16),
    committed: bool,
) -> EndTxnRequest {
    EndTxnRequest {
        transactional_id: transactional_id.into(),
        producer_id,
        producer_epoch,
        committed,
        ..Default::default()
    }
}

/// Returns the rack id that test clusters give to `node` when racks are enabled.
pub fn rack_of(node: i32) -> String {
    format!("r{node}")
}
