//! Produce: appends one batch per partition and acknowledges it according to `acks`.
//!
//! With `acks=0` there is no response, and an error closes the connection (P04). v7 allows zstd, v8
//! adds record errors and messages, v10 adds leader hints (KIP-951), v12 adds partitions to
//! transactions implicitly (KIP-890, see [`verification`]), and v13 identifies topics by id.

mod verification;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::{ErrorCode, NodeId, Records, TopicPartition, Uuid};
use replication::trace::RequestInfo;

use crate::core::internal_topics::is_internal_in;
use crate::core::metadata_cache::MetadataCache;
use crate::core::quotas::Meter;
use crate::core::replica_manager::{ProduceEntry, ProduceOutcome, RequestTrace};
use crate::core::reply::{Outcome, Responder, throttled};
use crate::core::{Broker, CallContext};

/// The first version that names topics by id.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The first version whose response can identify the current leader.
const FIRST_LEADER_HINT_VERSION: i16 = 10;

/// One partition's entry in the response, identified as in the request.
struct Slot {
    /// Shared by the partitions of a topic: a name may be thousands of times the size of an index.
    topic: Arc<str>,
    topic_id: Uuid,
    partition: i32,
    /// Set if the partition failed before the append.
    refused: Option<ProduceOutcome>,
}

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: ProduceRequest,
    reply: Responder,
) {
    let metadata = core.metadata();
    let (version, acks) = (context.api_version, request.acks);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let transactional_id = request.transactional_id.clone();
    let (slots, mut entries) =
        split_request(&metadata, version, transactional_id.is_some(), request);
    let listener = context.listener.clone();
    // From v12, the leader's verification request also adds the partition to the transaction.
    let raises_epoch = version >= verification::FIRST_ADDING_VERSION;
    let must_be_verified = raises_epoch || core.verifies_transactions();
    for entry in &mut entries {
        entry.must_be_verified = must_be_verified;
    }
    let meter = context.meter.clone();
    let info = || RequestInfo::from_client(context.client_id.as_deref());
    let trace = core.replicas.trace_observed(context.observation(), info);
    let params = ProduceParams { acks, timeout, version, listener, meter, trace };
    let unverified = match &transactional_id {
        Some(_) if must_be_verified => core.replicas.begin_verification(&entries, raises_epoch),
        _ => Vec::new(),
    };
    match transactional_id {
        Some(id) if unverified.iter().any(Option::is_some) => {
            verification::append(core, &id, params, (slots, entries), unverified, reply);
        }
        _ => append(core, params, slots, entries, reply),
    }
}

/// Parameters shared by all partitions of a request.
struct ProduceParams {
    acks: i16,
    timeout: Duration,
    version: i16,
    listener: Arc<str>,
    meter: Option<Arc<Meter>>,
    trace: Option<Box<RequestTrace>>,
}

fn append(
    core: &Arc<Broker>,
    params: ProduceParams,
    slots: Vec<Slot>,
    entries: Vec<ProduceEntry>,
    reply: Responder,
) {
    let ProduceParams { acks, timeout, version, listener, meter, trace } = params;
    let core_for_reply = core.clone();
    let on_done = Box::new(move |outcomes: Vec<ProduceOutcome>| {
        let outcomes = merge(&slots, outcomes);
        let throttle = meter.map_or(Duration::ZERO, |meter| {
            let now = core_for_reply.host.clock.now().monotonic;
            core_for_reply.quotas.on_produced(&meter, acks, now)
        });
        if acks == 0 {
            let failed = outcomes.iter().any(|outcome| outcome.error != ErrorCode::None);
            return reply(match (failed, throttle.is_zero()) {
                (true, _) => Outcome::Close,
                (false, true) => Outcome::NoResponse,
                (false, false) => Outcome::Throttled(None, throttle),
            });
        }
        let metadata = core_for_reply.metadata();
        let response = build_response(&metadata, &listener, version, slots, outcomes);
        reply(throttled(response.into(), throttle));
    });
    let delayed = core.replicas.append_traced(acks, timeout, version, entries, trace, on_done);
    // A client disconnect does not cancel the write; only the response is discarded. The delayed
    // operation is released by its deadline at the latest.
    drop(delayed);
}

/// Splits the request into response slots and batches to append. For a duplicate partition, only
/// the last batch is used (P04).
fn split_request(
    metadata: &MetadataCache,
    version: i16,
    transactional: bool,
    request: ProduceRequest,
) -> (Vec<Slot>, Vec<ProduceEntry>) {
    let mut slot_indexes: BTreeMap<(Arc<str>, Uuid, i32), usize> = BTreeMap::new();
    let mut slots: Vec<Slot> = Vec::new();
    let mut batches: Vec<Option<Records>> = Vec::new();
    for topic in request.topic_data {
        let (name, id) = if version >= FIRST_TOPIC_ID_VERSION {
            let name = metadata.image.topic_name(topic.topic_id).map(|name| name.to_string());
            (name.unwrap_or_default(), topic.topic_id)
        } else {
            (topic.name, Uuid::ZERO)
        };
        let name: Arc<str> = name.into();
        for data in topic.partition_data {
            let key = (name.clone(), id, data.index);
            if let Some(at) = slot_indexes.get(&key) {
                batches[*at] = data.records;
                continue;
            }
            slot_indexes.insert(key, slots.len());
            slots.push(Slot {
                topic: name.clone(),
                topic_id: id,
                partition: data.index,
                refused: None,
            });
            batches.push(data.records);
        }
    }
    let mut entries = Vec::new();
    for (slot, records) in slots.iter_mut().zip(batches) {
        match admit(metadata, slot, version >= FIRST_TOPIC_ID_VERSION, transactional, records) {
            Ok(entry) => entries.push(entry),
            Err(refused) => slot.refused = Some(refused),
        }
    }
    (slots, entries)
}

fn admit(
    metadata: &MetadataCache,
    slot: &Slot,
    by_id: bool,
    transactional: bool,
    records: Option<Records>,
) -> Result<ProduceEntry, ProduceOutcome> {
    if slot.topic.is_empty() && by_id {
        return Err(ProduceOutcome::refused(ErrorCode::UnknownTopicId, None));
    }
    let exists = || {
        let topic = metadata.image.topic_by_name(&slot.topic);
        topic.is_some_and(|topic| topic.partitions.contains_key(&slot.partition))
    };
    // A missing internal partition gets `UNKNOWN_TOPIC_OR_PARTITION` like any other.
    if is_internal_in(&metadata.image, &slot.topic) && exists() {
        let message = format!("cannot produce to internal topic {}", slot.topic);
        return Err(ProduceOutcome::refused(ErrorCode::InvalidTopicException, Some(message)));
    }
    let bytes = match records {
        Some(Records::Bytes(bytes)) => bytes,
        _ => bytes::Bytes::new(),
    };
    let is_transactional = protocol::records::first_batch(&bytes)
        .ok()
        .flatten()
        .is_some_and(|batch| batch.header().attributes().is_transactional());
    if is_transactional && !transactional {
        return Err(ProduceOutcome::refused(
            ErrorCode::TransactionalIdAuthorizationFailed,
            Some("a transactional batch needs a transactional id".into()),
        ));
    }
    Ok(ProduceEntry {
        partition: TopicPartition::new(slot.topic.clone(), slot.partition),
        topic_id: slot.topic_id,
        records: bytes,
        guard: None,
        must_be_verified: false,
    })
}

/// Returns one outcome per slot, in request order.
fn merge(slots: &[Slot], appended: Vec<ProduceOutcome>) -> Vec<ProduceOutcome> {
    let mut appended = appended.into_iter();
    slots
        .iter()
        .map(|slot| match &slot.refused {
            Some(refused) => refused.clone(),
            None => appended
                .next()
                .unwrap_or_else(|| ProduceOutcome::refused(ErrorCode::UnknownServerError, None)),
        })
        .collect()
}

fn build_response(
    metadata: &MetadataCache,
    listener: &str,
    version: i16,
    slots: Vec<Slot>,
    outcomes: Vec<ProduceOutcome>,
) -> ProduceResponse {
    let mut responses: Vec<TopicProduceResponse> = Vec::new();
    let mut leaders: Vec<NodeId> = Vec::new();
    for (slot, mut outcome) in slots.into_iter().zip(outcomes) {
        if version < FIRST_LEADER_HINT_VERSION {
            outcome.current_leader = None;
        }
        if let Some((leader, _)) = outcome.current_leader
            && !leaders.contains(&leader)
        {
            leaders.push(leader);
        }
        let same = |topic: &TopicProduceResponse| {
            topic.name == *slot.topic && topic.topic_id == slot.topic_id
        };
        if !responses.last().is_some_and(same) {
            responses.push(TopicProduceResponse {
                name: slot.topic.to_string(),
                topic_id: slot.topic_id,
                ..TopicProduceResponse::default()
            });
        }
        if let Some(topic) = responses.last_mut() {
            topic.partition_responses.push(partition_response(slot.partition, outcome));
        }
    }
    ProduceResponse {
        responses,
        node_endpoints: endpoints(metadata, listener, &leaders),
        ..ProduceResponse::default()
    }
}

fn partition_response(index: i32, outcome: ProduceOutcome) -> PartitionProduceResponse {
    let current_leader =
        outcome.current_leader.map_or_else(LeaderIdAndEpoch::default, |leader| LeaderIdAndEpoch {
            leader_id: leader.0.get(),
            leader_epoch: leader.1.get(),
            ..LeaderIdAndEpoch::default()
        });
    PartitionProduceResponse {
        index,
        error_code: outcome.error.code(),
        base_offset: outcome.base_offset,
        log_append_time_ms: outcome.log_append_time_ms,
        log_start_offset: outcome.log_start_offset,
        record_errors: outcome
            .record_errors
            .into_iter()
            .map(|error| BatchIndexAndErrorMessage {
                batch_index: error.batch_index,
                batch_index_error_message: Some(error.message),
                ..BatchIndexAndErrorMessage::default()
            })
            .collect(),
        error_message: outcome.error_message,
        current_leader,
        ..PartitionProduceResponse::default()
    }
}

fn endpoints(metadata: &MetadataCache, listener: &str, leaders: &[NodeId]) -> Vec<NodeEndpoint> {
    leaders
        .iter()
        .filter_map(|leader| {
            let (host, port) = metadata.endpoint(*leader, listener)?;
            let rack = metadata.alive(*leader)?.rack.as_deref().map(str::to_owned);
            Some(NodeEndpoint {
                node_id: leader.get(),
                host: host.to_string(),
                port: i32::from(port),
                rack,
                ..NodeEndpoint::default()
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::records::ProducerStamp;
    use protocol::{ProducerEpoch, ProducerId};

    use super::*;
    use crate::handlers::testing::{TestBroker, batch, log_end, produce, topic_id};

    fn broker() -> TestBroker {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (2, &[2, 1])]);
        broker
    }

    #[test]
    fn append_returns_base_offset() {
        let broker = broker();
        for base in [0, 2] {
            let response =
                broker.call(9, produce(-1, "t", &[(0, batch(&[1, 2], ProducerStamp::NONE))]));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(
                (result.error_code, result.base_offset, result.log_start_offset),
                (0, base, 0)
            );
            assert_eq!(result.log_append_time_ms, -1);
        }
        assert_eq!(log_end(&broker, "t", 0), 4);
    }

    /// Produce acknowledgement rules (P04).
    #[test]
    fn duplicate_partition_appends_only_last_batch() {
        let broker = broker();
        let twice =
            [(0, batch(&[1, 2, 3], ProducerStamp::NONE)), (0, batch(&[4], ProducerStamp::NONE))];
        let response = broker.call(9, produce(1, "t", &twice));
        let result = &response.responses[0].partition_responses;
        assert_eq!(result.len(), 1);
        assert_eq!((result[0].error_code, result[0].base_offset), (0, 0));
        assert_eq!(log_end(&broker, "t", 0), 1);
    }

    /// Produce acknowledgement rules (P04).
    #[test]
    fn acks_0_has_no_response_and_closes_connection_on_error() {
        let broker = broker();
        let inbox = broker.send(9, produce(0, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
        assert!(matches!(inbox.take(), Some(Outcome::NoResponse)));
        assert_eq!(log_end(&broker, "t", 0), 1);
        let inbox = broker.send(9, produce(0, "t", &[(1, batch(&[1], ProducerStamp::NONE))]));
        assert!(matches!(inbox.take(), Some(Outcome::Close)));
    }

    #[test]
    fn invalid_acks_appends_nothing() {
        let broker = broker();
        let response = broker.call(9, produce(2, "t", &[(0, batch(&[1], ProducerStamp::NONE))]));
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, ErrorCode::InvalidRequiredAcks.code());
        assert_eq!(log_end(&broker, "t", 0), 0);
    }

    /// KIP-951.
    #[test]
    fn follower_returns_leader_hint_from_v10() {
        let broker = broker();
        let response = broker.call(10, produce(1, "t", &[(1, batch(&[1], ProducerStamp::NONE))]));
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, ErrorCode::NotLeaderOrFollower.code());
        assert_eq!((result.current_leader.leader_id, result.current_leader.leader_epoch), (2, 5));
        let endpoint = &response.node_endpoints[0];
        assert_eq!((endpoint.node_id, endpoint.host.as_str(), endpoint.port), (2, "host2", 9092));
        // Older versions cannot encode the hint, so it must be omitted.
        let response = broker.call(9, produce(1, "t", &[(1, batch(&[1], ProducerStamp::NONE))]));
        assert_eq!(
            response.responses[0].partition_responses[0].error_code,
            ErrorCode::NotLeaderOrFollower.code()
        );
    }

    #[test]
    fn topics_are_named_by_id_from_version_13_on() {
        let broker = broker();
        let mut request = produce(1, "", &[(0, batch(&[1], ProducerStamp::NONE))]);
        request.topic_data[0].topic_id = topic_id(1);
        let response = broker.call(13, request.clone());
        assert_eq!(response.responses[0].topic_id, topic_id(1));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        for unknown in [topic_id(9), Uuid::ZERO] {
            request.topic_data[0].topic_id = unknown;
            let response = broker.call(13, request.clone());
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(result.error_code, ErrorCode::UnknownTopicId.code());
        }
        assert_eq!(log_end(&broker, "t", 0), 1);
    }

    #[test]
    fn rejects_produce_to_internal_topic() {
        let broker = TestBroker::new();
        broker.add_topic("__consumer_offsets", 1, &[(1, &[1])]);
        let batch = batch(&[1], ProducerStamp::NONE);
        let response = broker.call(9, produce(1, "__consumer_offsets", &[(0, batch)]));
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, ErrorCode::InvalidTopicException.code());
    }

    #[test]
    fn missing_internal_partition_is_unknown() {
        let broker = TestBroker::new();
        broker.add_topic("__consumer_offsets", 1, &[(1, &[1])]);
        for (topic, partition) in [("__transaction_state", 0), ("__consumer_offsets", 1)] {
            let batch = batch(&[1], ProducerStamp::NONE);
            let response = broker.call(9, produce(1, topic, &[(partition, batch)]));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(result.error_code, ErrorCode::UnknownTopicOrPartition.code());
        }
    }

    fn stamp(base_sequence: i32) -> ProducerStamp {
        ProducerStamp { id: ProducerId(77), epoch: ProducerEpoch(0), base_sequence }
    }

    /// Kafka 4.4.0 does this regardless of the timestamp type.
    #[test]
    fn x02_duplicate_returns_batch_max_timestamp() {
        let broker = broker();
        for expected in [-1, 20, 20] {
            let response = broker.call(9, produce(1, "t", &[(0, batch(&[10, 20, 15], stamp(0)))]));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!((result.error_code, result.base_offset), (0, 0));
            assert_eq!((result.log_append_time_ms, result.log_start_offset), (expected, 0));
        }
        assert_eq!(log_end(&broker, "t", 0), 3);
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn only_errors_from_the_log_include_log_start_offset() {
        let broker = broker();
        let mut damaged = batch(&[1], ProducerStamp::NONE).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let two = batch(&[1], ProducerStamp::NONE).repeat(2);
        for (partition, bytes, error, log_start) in [
            (0, batch(&[1], stamp(0)), ErrorCode::None, 0),
            (0, batch(&[1], stamp(9)), ErrorCode::OutOfOrderSequenceNumber, 0),
            (0, batch(&[i64::MAX], ProducerStamp::NONE), ErrorCode::InvalidTimestamp, 0),
            (0, damaged.into(), ErrorCode::CorruptMessage, -1),
            (0, two.into(), ErrorCode::InvalidRecord, -1),
            (0, Bytes::new(), ErrorCode::InvalidRecord, -1),
            (1, batch(&[1], ProducerStamp::NONE), ErrorCode::NotLeaderOrFollower, -1),
        ] {
            let response = broker.call(9, produce(1, "t", &[(partition, bytes)]));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!((result.error_code, result.log_start_offset), (error.code(), log_start));
        }
    }
}
