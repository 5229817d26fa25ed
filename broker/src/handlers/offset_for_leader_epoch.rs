//! OffsetForLeaderEpoch (KIP-101, KIP-320): returns the end offset of a leader epoch.
//!
//! Only the leader serves it (E01, E02). A follower's end offset may be below acknowledged records,
//! which a client would report as data loss. v2 has no replica id and defaults to -2, the debugging
//! consumer. Unlike ListOffsets, this API makes no exception for that id, matching Kafka 4.4.0. v3
//! adds the replica id and v4 is flexible.

use protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use protocol::{LeaderEpoch, TopicPartition};

use crate::core::Broker;

pub(super) fn handle(
    core: &Broker,
    request: &OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let name = TopicPartition::new(topic.topic.as_str(), requested.partition);
            let result = core.replicas.end_offset_for_epoch_of(
                &name,
                LeaderEpoch(requested.current_leader_epoch),
                LeaderEpoch(requested.leader_epoch),
            );
            core.replicas.trace_refused_query(&name, request.replica_id, result.error);
            EpochEndOffset {
                error_code: result.error.code(),
                partition: requested.partition,
                leader_epoch: result.leader_epoch.get(),
                end_offset: result.end_offset.get(),
                ..EpochEndOffset::default()
            }
        });
        OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: partitions.collect(),
            ..OffsetForLeaderTopicResult::default()
        }
    });
    OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..OffsetForLeaderEpochResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use protocol::ErrorCode;
    use protocol::messages::offset_for_leader_epoch_request::{
        OffsetForLeaderPartition, OffsetForLeaderTopic,
    };

    use super::*;
    use crate::handlers::testing::TestBroker;

    fn request(replica_id: i32, partition: i32) -> OffsetForLeaderEpochRequest {
        OffsetForLeaderEpochRequest {
            replica_id,
            topics: vec![OffsetForLeaderTopic {
                topic: "t".into(),
                partitions: vec![OffsetForLeaderPartition {
                    partition,
                    ..OffsetForLeaderPartition::default()
                }],
                ..OffsetForLeaderTopic::default()
            }],
            ..OffsetForLeaderEpochRequest::default()
        }
    }

    /// A Kafka 4.4.0 follower returns `NOT_LEADER_OR_FOLLOWER` for every replica id and version.
    #[test]
    fn e01_follower_rejects_even_debugging_consumer() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (2, &[2, 1])]);
        for version in 2..=4 {
            for replica_id in [-2, -1, 3] {
                let error = |partition| {
                    let response = broker.call(version, request(replica_id, partition));
                    response.topics[0].partitions[0].error_code
                };
                assert_eq!(error(0), 0, "version {version} from {replica_id}");
                assert_eq!(
                    error(1),
                    ErrorCode::NotLeaderOrFollower.code(),
                    "version {version} from {replica_id}"
                );
            }
        }
    }
}
