//! ListOffsets: looks up an offset by timestamp, or by a sentinel such as earliest or latest.
//!
//! v2 adds the isolation level and v4 leader epochs. From v5, a new leader whose high watermark
//! lags returns `OFFSET_NOT_AVAILABLE` (H02, KIP-207); older clients get `LEADER_NOT_AVAILABLE`.
//! Later sentinels are max timestamp (v7), earliest local (v8), latest tiered (v9) and earliest
//! pending upload (v11).
//!
//! Duplicate topics are merged, and topics without partitions are omitted. Topics keep the request
//! order, whereas Kafka returns them in hash order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::messages::list_offsets_request::ListOffsetsPartition;
use protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, LeaderEpoch, TopicPartition};
use replication::partition::FetchIsolation;

use super::{Responder, respond};
use crate::core::gather::gather;
use crate::core::replica_manager::{OffsetQuery, OffsetResult, special};
use crate::core::{Broker, CallContext};

/// The replica id of a debugging consumer, which may query any replica (F07).
const DEBUGGING_REPLICA: i32 = -2;

/// Responds once the lookups that need the remote tier have ended.
pub(super) fn handle(
    core: &Broker,
    context: &CallContext,
    request: &ListOffsetsRequest,
    reply: Responder,
) {
    let (version, mut remote) = (context.api_version, Vec::new());
    let mut response = respond_locally(core, version, request, &mut remote);
    let names: Vec<_> = remote.iter().map(|query| query.partition.clone()).collect();
    let replies = gather(remote.len(), move |results: Vec<OffsetResult>| {
        let results: BTreeMap<_, _> = names.into_iter().zip(results).collect();
        for topic in response.topics.iter_mut().filter(|_| !results.is_empty()) {
            for partition in &mut topic.partitions {
                let index = partition.partition_index;
                if let Some(result) = results.get(&TopicPartition::new(&*topic.name, index)) {
                    *partition = partition_response(version, index, *result);
                }
            }
        }
        respond(reply, response);
    });
    let timeout = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    for (query, reply) in remote.into_iter().zip(replies) {
        core.replicas.list_any_offset(query, timeout.map(Duration::from_millis), reply);
    }
}

/// The response to a request that looks up no timestamp.
pub(super) fn respond_to(
    core: &Broker,
    version: i16,
    request: &ListOffsetsRequest,
) -> ListOffsetsResponse {
    respond_locally(core, version, request, &mut Vec::new())
}

/// Adds the queries that need the remote tier to `remote`. Their results are timeouts.
fn respond_locally(
    core: &Broker,
    version: i16,
    request: &ListOffsetsRequest,
    remote: &mut Vec<OffsetQuery>,
) -> ListOffsetsResponse {
    let repeated = repeated_partitions(request);
    let mut refused = BTreeSet::new();
    let mut topics: Vec<ListOffsetsTopicResponse> = Vec::new();
    let mut slots: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let partitions = topic.partitions.iter().filter_map(|query| {
            let key = (topic.name.as_str(), query.partition_index);
            let result = if !repeated.contains(&key) {
                look_up(core, version, request, (&topic.name, query), remote)
            } else if refused.insert(key) {
                OffsetResult::refused(ErrorCode::InvalidRequest)
            } else {
                return None;
            };
            Some(partition_response(version, query.partition_index, result))
        });
        let slot = *slots.entry(topic.name.as_str()).or_insert_with(|| {
            let name = topic.name.clone();
            topics.push(ListOffsetsTopicResponse { name, ..ListOffsetsTopicResponse::default() });
            topics.len() - 1
        });
        topics[slot].partitions.extend(partitions);
    }
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

/// Finds duplicate partitions. Each gets a single `INVALID_REQUEST` result (F07).
fn repeated_partitions(request: &ListOffsetsRequest) -> BTreeSet<(&str, i32)> {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.as_str(), partition.partition_index);
            if !seen.insert(key) {
                repeated.insert(key);
            }
        }
    }
    repeated
}

fn look_up(
    core: &Broker,
    version: i16,
    request: &ListOffsetsRequest,
    (topic, query): (&str, &ListOffsetsPartition),
    remote: &mut Vec<OffsetQuery>,
) -> OffsetResult {
    if !is_supported_timestamp(version, query.timestamp) {
        return OffsetResult::refused(ErrorCode::UnsupportedVersion);
    }
    let isolation = match (request.replica_id, request.isolation_level) {
        (-1, 0) => FetchIsolation::HighWatermark,
        (-1, 1) => FetchIsolation::TransactionCommitted,
        (-1, _) => return OffsetResult::refused(ErrorCode::UnknownServerError),
        _ => FetchIsolation::LogEnd,
    };
    let query = OffsetQuery {
        partition: TopicPartition::new(topic, query.partition_index),
        current_leader_epoch: LeaderEpoch(query.current_leader_epoch),
        timestamp: query.timestamp,
        isolation,
        from_any_replica: request.replica_id == DEBUGGING_REPLICA,
    };
    let Some(result) = core.replicas.list_local_offset(&query) else {
        remote.push(query);
        return OffsetResult::refused(ErrorCode::RequestTimedOut);
    };
    core.replicas.trace_refused_query(&query.partition, request.replica_id, result.error);
    result
}

/// Whether `time` is an ordinary timestamp or a sentinel that this version supports.
fn is_supported_timestamp(version: i16, time: i64) -> bool {
    match time {
        special::LATEST | special::EARLIEST => true,
        special::MAX_TIMESTAMP => version >= 7,
        special::EARLIEST_LOCAL => version >= 8,
        special::LATEST_TIERED => version >= 9,
        special::EARLIEST_PENDING_UPLOAD => version >= 11,
        time => time >= 0,
    }
}

fn partition_response(
    version: i16,
    index: i32,
    result: OffsetResult,
) -> ListOffsetsPartitionResponse {
    let error = match result.error {
        ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
        error => error,
    };
    ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: error.code(),
        timestamp: result.timestamp,
        offset: result.offset.get(),
        leader_epoch: if version >= 4 { result.leader_epoch.get() } else { -1 },
        ..ListOffsetsPartitionResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::DeleteRecordsRequest;
    use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use protocol::messages::list_offsets_request::ListOffsetsTopic;
    use protocol::records::ProducerStamp;

    use super::*;
    use crate::handlers::testing::{TestBroker, batch, produce};

    fn query(partition: i32, timestamp: i64) -> ListOffsetsPartition {
        ListOffsetsPartition {
            partition_index: partition,
            timestamp,
            ..ListOffsetsPartition::default()
        }
    }

    fn request(
        replica_id: i32,
        isolation: i8,
        partitions: Vec<ListOffsetsPartition>,
    ) -> ListOffsetsRequest {
        ListOffsetsRequest {
            replica_id,
            isolation_level: isolation,
            topics: vec![ListOffsetsTopic {
                name: "t".into(),
                partitions,
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        }
    }

    /// Partition 0 holds records with times 10, 30, 20; partition 1 nothing; 2 is led by broker 2.
    fn broker() -> TestBroker {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (1, &[1]), (2, &[2, 1])]);
        broker.call(9, produce(1, "t", &[(0, batch(&[10, 30, 20], ProducerStamp::NONE))]));
        broker
    }

    fn call(broker: &TestBroker, version: i16, partition: i32, time: i64) -> (i16, i64, i64) {
        let response = broker.call(version, request(-1, 0, vec![query(partition, time)]));
        let result = &response.topics[0].partitions[0];
        (result.error_code, result.timestamp, result.offset)
    }

    /// Sentinels depend on the version (F07). Measured on Kafka 4.4.0.
    #[test]
    fn sentinel_is_unsupported_before_its_first_version() {
        let broker = broker();
        for (time, first_version, result) in [
            (special::LATEST, 1, (0, -1, 3)),
            (special::EARLIEST, 1, (0, -1, 0)),
            (special::MAX_TIMESTAMP, 7, (0, 30, 1)),
            (special::EARLIEST_LOCAL, 8, (0, -1, 0)),
            (special::LATEST_TIERED, 9, (0, -1, -1)),
            (special::EARLIEST_PENDING_UPLOAD, 11, (0, -1, -1)),
            (-7, 12, (0, -1, -1)),
        ] {
            for version in 1..=11 {
                let expected = if version < first_version { (35, -1, -1) } else { result };
                assert_eq!(call(&broker, version, 0, time), expected, "{time} in {version}");
            }
        }
    }

    #[test]
    fn finds_first_record_at_or_after_timestamp() {
        let broker = broker();
        for (time, result) in
            [(0, (0, 10, 0)), (11, (0, 30, 1)), (30, (0, 30, 1)), (31, (0, -1, -1))]
        {
            assert_eq!(call(&broker, 7, 0, time), result, "{time}");
        }
        assert_eq!(call(&broker, 7, 1, 0), (0, -1, -1));
        assert_eq!(call(&broker, 7, 1, special::MAX_TIMESTAMP), (0, -1, -1));
    }

    /// Kafka 4.4.0 returns the record, with its batch's epoch, even below the log start offset.
    #[test]
    fn max_timestamp_keeps_its_epoch_after_delete_records() {
        let broker = broker();
        let deletion = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: "t".into(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: 0,
                    offset: -1,
                    ..DeleteRecordsPartition::default()
                }],
                ..DeleteRecordsTopic::default()
            }],
            timeout_ms: 1000,
            ..DeleteRecordsRequest::default()
        };
        broker.call(2, deletion);
        let requested = request(-1, 0, vec![query(0, special::MAX_TIMESTAMP)]);
        let result = &broker.call(7, requested).topics[0].partitions[0];
        assert_eq!((result.timestamp, result.offset, result.leader_epoch), (30, 1, 5));
        assert_eq!(call(&broker, 7, 0, 30), (0, -1, -1));
    }

    #[test]
    fn f07_duplicate_partition_fails_once_without_affecting_others() {
        let requested = vec![query(0, -1), query(1, -1), query(0, -2)];
        let response = broker().call(7, request(-1, 0, requested));
        let result: Vec<(i32, i16)> = response.topics[0]
            .partitions
            .iter()
            .map(|result| (result.partition_index, result.error_code))
            .collect();
        assert_eq!(result, [(0, 42), (1, 0)]);
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn merges_duplicate_topics_and_omits_empty_ones() {
        let mut requested = request(-1, 0, vec![query(1, -1)]);
        let empty = ListOffsetsTopic { name: "other".into(), ..ListOffsetsTopic::default() };
        let again = ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![query(1, -1), query(0, -1)],
            ..ListOffsetsTopic::default()
        };
        requested.topics.extend([empty, again]);
        let response = broker().call(7, requested);
        let result = response.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let result = partitions.map(|result| (result.partition_index, result.error_code));
            (topic.name.as_str(), result.collect::<Vec<_>>())
        });
        assert_eq!(result.collect::<Vec<_>>(), [("t", vec![(1, 42), (0, 0)])]);
    }

    #[test]
    fn follower_serves_only_debugging_consumer() {
        let broker = broker();
        assert_eq!(call(&broker, 7, 2, -1), (ErrorCode::NotLeaderOrFollower.code(), -1, -1));
        assert_eq!(call(&broker, 7, 9, -1), (ErrorCode::UnknownTopicOrPartition.code(), -1, -1));
        let response = broker.call(7, request(DEBUGGING_REPLICA, 0, vec![query(2, -1)]));
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    #[test]
    fn leader_epoch_is_returned_and_validated_from_v4() {
        let broker = broker();
        let epoch = |version: i16| {
            let response = broker.call(version, request(-1, 0, vec![query(0, -1)]));
            response.topics[0].partitions[0].leader_epoch
        };
        assert_eq!((epoch(3), epoch(4)), (-1, 5));
        for (current, error) in [(4, 74), (5, 0), (6, 75)] {
            let requested = ListOffsetsPartition { current_leader_epoch: current, ..query(0, -1) };
            let response = broker.call(4, request(-1, 0, vec![requested]));
            assert_eq!(response.topics[0].partitions[0].error_code, error, "epoch {current}");
        }
    }

    #[test]
    fn invalid_isolation_level_is_partition_error() {
        let response = broker().call(7, request(-1, 7, vec![query(0, -1)]));
        assert_eq!(response.topics[0].partitions[0].error_code, -1);
    }
}
