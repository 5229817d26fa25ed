//! DescribeProducers (KIP-664, v0 only): returns the producer state of a local leader or follower.
//!
//! A partition gets `NOT_LEADER_OR_FOLLOWER` if it has no local replica,
//! `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist, and `INVALID_TOPIC_EXCEPTION` if the topic
//! name is invalid.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::{ErrorCode, TopicPartition, Uuid};

use crate::core::{Broker, topic_creation};

pub(super) fn handle(
    core: &Broker,
    request: &DescribeProducersRequest,
) -> DescribeProducersResponse {
    // Drop duplicates to limit amplification: a result can be a million times larger than the
    // partition index that requests it.
    let mut described = BTreeSet::new();
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.as_str();
        let mut indexes = topic.partition_indexes.clone();
        indexes.retain(|index| described.insert((name, *index)));
        let name: Arc<str> = name.into();
        let partitions = indexes
            .into_iter()
            .map(|index| describe(core, &TopicPartition::new(name.clone(), index)));
        TopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..TopicResponse::default()
        }
    });
    DescribeProducersResponse { topics: topics.collect(), ..DescribeProducersResponse::default() }
}

fn describe(core: &Broker, name: &TopicPartition) -> PartitionResponse {
    if !topic_creation::is_valid_name(&name.topic) {
        let message = "invalid topic name".to_owned();
        return error_response(name, ErrorCode::InvalidTopicException, Some(message));
    }
    let partition = match core.replicas.partition(name, Uuid::ZERO) {
        Ok(partition) => partition,
        Err(missing) => {
            // Kafka sends a message for an unknown topic but not for an unknown partition.
            let is_topic = core.metadata().image.topic_by_name(&name.topic).is_none();
            let message = is_topic.then(|| format!("topic {} does not exist", name.topic));
            return error_response(name, missing.code(), message);
        }
    };
    let replica = partition.lock();
    let producers = replica.log.producers().active_producers().map(|producer| ProducerState {
        producer_id: producer.producer_id.get(),
        producer_epoch: i32::from(producer.producer_epoch.get()),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp_ms,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_transaction_start_offset.get(),
        ..ProducerState::default()
    });
    PartitionResponse {
        partition_index: name.partition,
        active_producers: producers.collect(),
        ..PartitionResponse::default()
    }
}

fn error_response(
    name: &TopicPartition,
    error: ErrorCode,
    error_message: Option<String>,
) -> PartitionResponse {
    PartitionResponse {
        partition_index: name.partition,
        error_code: error.code(),
        error_message,
        ..PartitionResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_producers_request::TopicRequest;
    use protocol::records::ProducerStamp;
    use protocol::{ProducerEpoch, ProducerId};

    use super::*;
    use crate::handlers::testing::{TestBroker, batch, produce};

    fn call(broker: &TestBroker, name: &str, index: i32) -> PartitionResponse {
        let mut response = broker.call(
            0,
            DescribeProducersRequest {
                topics: vec![TopicRequest {
                    name: name.to_owned(),
                    partition_indexes: vec![index],
                    ..TopicRequest::default()
                }],
                ..DescribeProducersRequest::default()
            },
        );
        response.topics.remove(0).partitions.remove(0)
    }

    #[test]
    fn lists_active_producers() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (2, &[2])]);
        let stamp = ProducerStamp { id: ProducerId(77), epoch: ProducerEpoch(4), base_sequence: 0 };
        let appended = broker.call(9, produce(1, "t", &[(0, batch(&[10, 20, 15], stamp))]));
        assert_eq!(appended.responses[0].partition_responses[0].error_code, 0);
        let described = call(&broker, "t", 0);
        assert_eq!(described.error_code, 0);
        assert_eq!(
            described.active_producers,
            [ProducerState {
                producer_id: 77,
                producer_epoch: 4,
                last_sequence: 2,
                last_timestamp: 20,
                coordinator_epoch: -1,
                current_txn_start_offset: -1,
                ..ProducerState::default()
            }]
        );
    }

    #[test]
    fn distinguishes_remote_unknown_and_invalid_partitions() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (2, &[2])]);
        for (name, index, error) in [
            ("t", 1, ErrorCode::NotLeaderOrFollower),
            ("t", 9, ErrorCode::UnknownTopicOrPartition),
            ("u", 0, ErrorCode::UnknownTopicOrPartition),
            ("no name", 0, ErrorCode::InvalidTopicException),
        ] {
            assert_eq!(call(&broker, name, index).error_code, error.code(), "{name}-{index}");
        }
    }

    #[test]
    fn deduplicates_partitions() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (1, &[1])]);
        let topic = |indexes: &[i32]| TopicRequest {
            name: "t".to_owned(),
            partition_indexes: indexes.to_vec(),
            ..TopicRequest::default()
        };
        let topics = vec![topic(&[0, 0, 1, 0]), topic(&[1, 0])];
        let request = DescribeProducersRequest { topics, ..DescribeProducersRequest::default() };
        let response = broker.call(0, request);
        let described = response.topics.iter().map(|topic| {
            topic.partitions.iter().map(|described| described.partition_index).collect::<Vec<i32>>()
        });
        assert_eq!(described.collect::<Vec<_>>(), [vec![0, 1], vec![]]);
    }
}
