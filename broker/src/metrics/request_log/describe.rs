//! Summarizes requests and responses for the request log. Fetch, ShareFetch and Produce are logged
//! per partition; other APIs only by their response error codes. Records are logged by size, and
//! possible secrets such as config values are never logged.

use std::collections::BTreeMap;

use protocol::messages::{
    FetchRequest, FetchResponse, ProduceRequest, ProduceResponse, RequestBody, ResponseBody,
    ShareFetchRequest, ShareFetchResponse,
};
use protocol::{ErrorCode, Records, Uuid};
use serde_json::{Value, json};

/// Partitions beyond this limit are only counted.
const MAX_PARTITIONS: usize = 100;

/// Summarizes a request, using the field names of Kafka's schemas.
pub(super) fn request(body: &RequestBody, version: i16) -> Value {
    match body {
        RequestBody::Fetch(request) => fetch_request(request, version),
        RequestBody::ShareFetch(request) => share_fetch_request(request),
        RequestBody::Produce(request) => produce_request(request),
        _ => json!({}),
    }
}

/// Summarizes a response.
pub(super) fn response(body: &ResponseBody) -> Value {
    match body {
        ResponseBody::Fetch(response) => fetch_response(response),
        ResponseBody::ShareFetch(response) => share_fetch_response(response),
        ResponseBody::Produce(response) => produce_response(response),
        other => errors(other),
    }
}

/// Counts error codes by name, for APIs without a dedicated summary.
fn errors(response: &ResponseBody) -> Value {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    response.visit_errors(&mut |code| {
        *counts.entry(ErrorCode::from_code(code).kafka_name()).or_default() += 1;
    });
    json!({ "errorCounts": counts })
}

/// Lists topics and partitions up to the limit. Also returns the number of partitions omitted.
fn topics<'a, T: 'a, P: 'a>(
    topics: impl IntoIterator<Item = &'a T>,
    name: impl Fn(&T) -> (&str, &Uuid),
    partitions: impl Fn(&'a T) -> &'a [P],
    describe: impl Fn(&P) -> Value,
) -> (Vec<Value>, usize) {
    let (mut summaries, mut left, mut omitted) = (Vec::new(), MAX_PARTITIONS, 0);
    for topic in topics {
        let all = partitions(topic);
        let some = &all[..all.len().min(left)];
        left -= some.len();
        omitted += all.len() - some.len();
        if some.is_empty() && !all.is_empty() {
            continue;
        }
        let mut value = match name(topic) {
            (name, id) if id.is_zero() => json!({ "topic": name }),
            (_, id) => json!({ "topicId": id.to_base64() }),
        };
        value["partitions"] = some.iter().map(&describe).collect();
        summaries.push(value);
    }
    (summaries, omitted)
}

fn with_omitted(mut value: Value, omitted: usize) -> Value {
    if omitted > 0 {
        value["partitionsLeftOut"] = omitted.into();
    }
    value
}

fn size_of(records: Option<&Records>) -> usize {
    records.map_or(0, Records::len)
}

fn fetch_request(request: &FetchRequest, version: i16) -> Value {
    let (summaries, omitted) = topics(
        &request.topics,
        |topic| (topic.topic.as_str(), &topic.topic_id),
        |topic| &topic.partitions,
        |partition| {
            json!({
                "partition": partition.partition,
                "currentLeaderEpoch": partition.current_leader_epoch,
                "fetchOffset": partition.fetch_offset,
                "lastFetchedEpoch": partition.last_fetched_epoch,
                "partitionMaxBytes": partition.partition_max_bytes,
            })
        },
    );
    let forgotten = request.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
    let replica = if version >= 15 { request.replica_state.replica_id } else { request.replica_id };
    with_omitted(
        json!({
            "replicaId": replica,
            "maxWaitMs": request.max_wait_ms,
            "minBytes": request.min_bytes,
            "maxBytes": request.max_bytes,
            "isolationLevel": request.isolation_level,
            "sessionId": request.session_id,
            "sessionEpoch": request.session_epoch,
            "topics": summaries,
            "forgottenPartitions": forgotten.sum::<usize>(),
            "rackId": request.rack_id,
        }),
        omitted,
    )
}

fn fetch_response(response: &FetchResponse) -> Value {
    let (summaries, omitted) = topics(
        &response.responses,
        |topic| (topic.topic.as_str(), &topic.topic_id),
        |topic| &topic.partitions,
        |partition| {
            json!({
                "partitionIndex": partition.partition_index,
                "errorCode": partition.error_code,
                "highWatermark": partition.high_watermark,
                "lastStableOffset": partition.last_stable_offset,
                "logStartOffset": partition.log_start_offset,
                "preferredReadReplica": partition.preferred_read_replica,
                "recordsSizeInBytes": size_of(partition.records.as_ref()),
            })
        },
    );
    with_omitted(
        json!({
            "errorCode": response.error_code,
            "sessionId": response.session_id,
            "responses": summaries,
        }),
        omitted,
    )
}

fn share_fetch_request(request: &ShareFetchRequest) -> Value {
    let (summaries, omitted) = topics(
        &request.topics,
        |topic| ("", &topic.topic_id),
        |topic| &topic.partitions,
        |partition| {
            json!({
                "partitionIndex": partition.partition_index,
                "acknowledgementBatches": partition.acknowledgement_batches.len(),
            })
        },
    );
    with_omitted(
        json!({
            "groupId": request.group_id,
            "memberId": request.member_id,
            "shareSessionEpoch": request.share_session_epoch,
            "maxWaitMs": request.max_wait_ms,
            "minBytes": request.min_bytes,
            "maxBytes": request.max_bytes,
            "maxRecords": request.max_records,
            "topics": summaries,
        }),
        omitted,
    )
}

fn share_fetch_response(response: &ShareFetchResponse) -> Value {
    let (summaries, omitted) = topics(
        &response.responses,
        |topic| ("", &topic.topic_id),
        |topic| &topic.partitions,
        |partition| {
            let acquired = &partition.acquired_records;
            json!({
                "partitionIndex": partition.partition_index,
                "errorCode": partition.error_code,
                "acknowledgeErrorCode": partition.acknowledge_error_code,
                "firstAcquiredOffset": acquired.first().map(|range| range.first_offset),
                "lastAcquiredOffset": acquired.last().map(|range| range.last_offset),
                "recordsSizeInBytes": partition.records.len(),
            })
        },
    );
    with_omitted(json!({ "errorCode": response.error_code, "responses": summaries }), omitted)
}

fn produce_request(request: &ProduceRequest) -> Value {
    let (summaries, omitted) = topics(
        &request.topic_data,
        |topic| (topic.name.as_str(), &topic.topic_id),
        |topic| &topic.partition_data,
        |partition| {
            json!({
                "index": partition.index,
                "recordsSizeInBytes": size_of(partition.records.as_ref()),
            })
        },
    );
    with_omitted(
        json!({
            "transactionalId": request.transactional_id,
            "acks": request.acks,
            "timeoutMs": request.timeout_ms,
            "topicData": summaries,
        }),
        omitted,
    )
}

fn produce_response(response: &ProduceResponse) -> Value {
    let (summaries, omitted) = topics(
        &response.responses,
        |topic| (topic.name.as_str(), &topic.topic_id),
        |topic| &topic.partition_responses,
        |partition| {
            json!({
                "index": partition.index,
                "errorCode": partition.error_code,
                "baseOffset": partition.base_offset,
                "logAppendTimeMs": partition.log_append_time_ms,
                "logStartOffset": partition.log_start_offset,
            })
        },
    );
    with_omitted(json!({ "responses": summaries }), omitted)
}
