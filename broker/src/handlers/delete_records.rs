//! DeleteRecords (KIP-107): advances the log start offset.
//!
//! The response waits until every live replica has advanced its own (I02). On timeout it carries
//! the low watermark reached so far. Each partition appears once, sorted by topic and index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::{Offset, TopicPartition};

use crate::core::replica_manager::DeleteRecordsOutcome;
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext};

pub(super) fn handle(
    core: &Broker,
    context: &CallContext,
    request: &DeleteRecordsRequest,
    reply: Responder,
) {
    // For a duplicate partition, the last offset wins.
    let mut requested: BTreeMap<TopicPartition, Offset> = BTreeMap::new();
    for topic in &request.topics {
        let name: Arc<str> = topic.name.as_str().into();
        for partition in &topic.partitions {
            let key = TopicPartition::new(name.clone(), partition.partition_index);
            requested.insert(key, Offset(partition.offset));
        }
    }
    let partitions: Vec<(TopicPartition, Offset)> = requested.into_iter().collect();
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let names: Vec<TopicPartition> =
        partitions.iter().map(|(partition, _)| partition.clone()).collect();
    let on_done = Box::new(move |outcomes: Vec<DeleteRecordsOutcome>| {
        reply(Outcome::Response(respond(&names, &outcomes).into()));
    });
    let delayed = core.replicas.delete_records(timeout, partitions, on_done);
    context.cancel_with_client(delayed);
}

fn respond(names: &[TopicPartition], outcomes: &[DeleteRecordsOutcome]) -> DeleteRecordsResponse {
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    for (name, outcome) in names.iter().zip(outcomes) {
        if topics.last().is_none_or(|topic| topic.name.as_str() != name.topic.as_ref()) {
            topics.push(DeleteRecordsTopicResult {
                name: name.topic.to_string(),
                ..DeleteRecordsTopicResult::default()
            });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(DeleteRecordsPartitionResult {
                partition_index: name.partition,
                low_watermark: outcome.low_watermark.get(),
                error_code: outcome.error.code(),
                ..DeleteRecordsPartitionResult::default()
            });
        }
    }
    DeleteRecordsResponse { topics, ..DeleteRecordsResponse::default() }
}

#[cfg(test)]
mod tests {
    use protocol::messages::FetchRequest;
    use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use protocol::records::ProducerStamp;

    use super::*;
    use crate::handlers::testing::{TestBroker, batch, produce, response_of};

    /// Returns the topic, index, error code and low watermark of each partition.
    fn call(
        broker: &TestBroker,
        timeout_ms: i32,
        requested: &[(&str, i32, i64)],
    ) -> Vec<(String, i32, i16, i64)> {
        let topics = requested.iter().map(|(topic, partition_index, offset)| DeleteRecordsTopic {
            name: (*topic).to_owned(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: *partition_index,
                offset: *offset,
                ..DeleteRecordsPartition::default()
            }],
            ..DeleteRecordsTopic::default()
        });
        let request = DeleteRecordsRequest {
            topics: topics.collect(),
            timeout_ms,
            ..DeleteRecordsRequest::default()
        };
        let inbox = broker.send(2, request);
        broker.commit_deletions(&broker.core.replicas);
        let now = broker.core.host.clock.now();
        broker.core.replicas.on_flush_tick();
        broker.core.replicas.expire(now);
        let topics = response_of::<DeleteRecordsRequest>(&inbox, 2).topics.into_iter();
        topics
            .flat_map(|topic| {
                let of = topic.partitions.into_iter();
                of.map(move |result| {
                    (
                        topic.name.clone(),
                        result.partition_index,
                        result.error_code,
                        result.low_watermark,
                    )
                })
            })
            .collect()
    }

    fn broker(replicas: &[i32]) -> TestBroker {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, replicas)]);
        broker.call(9, produce(1, "t", &[(0, batch(&[1, 2, 3, 4], ProducerStamp::NONE))]));
        broker
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn duplicate_partition_uses_last_offset() {
        let broker = broker(&[1]);
        let result = call(&broker, 1000, &[("t", 0, 9), ("u", 0, 0), ("t", 0, 2), ("u", 0, 1)]);
        assert_eq!(result, [("t".into(), 0, 0, 2), ("u".into(), 0, 3, -1)]);
        let result = call(&broker, 1000, &[("t", 0, 3), ("t", 0, 9)]);
        assert_eq!(result, [("t".into(), 0, 1, -1)]);
        assert_eq!(call(&broker, 1000, &[("t", 0, 0)]), [("t".into(), 0, 0, 2)]);
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn i02_timeout_reports_current_low_watermark() {
        let broker = broker(&[1, 2]);
        let fetch = |log_start_offset: i64| {
            let partition = FetchPartition {
                fetch_offset: 4,
                log_start_offset,
                current_leader_epoch: 5,
                ..FetchPartition::default()
            };
            let topics = vec![FetchTopic {
                topic: "t".into(),
                partitions: vec![partition],
                ..FetchTopic::default()
            }];
            broker.call(12, FetchRequest { replica_id: 2, topics, ..FetchRequest::default() });
        };
        fetch(0);
        assert_eq!(call(&broker, 0, &[("t", 0, 2)]), [("t".into(), 0, 7, 0)]);
        fetch(1);
        assert_eq!(call(&broker, -5, &[("t", 0, 3)]), [("t".into(), 0, 7, 1)]);
        fetch(3);
        assert_eq!(call(&broker, 0, &[("t", 0, 3)]), [("t".into(), 0, 0, 3)]);
    }
}
