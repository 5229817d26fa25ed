//! Generates a request for every served version of every API.
//!
//! Requests come from the schemas, with two elements in every list. Responses are encoded, decoded
//! and then read as JSON, so nothing here shares the field names in `entries/errors.rs`.

use std::time::Duration;

use protocol::{ApiKey, RequestBody, ResponseBody, Uuid};
use serde_json::{Value, json};

use super::SERVED;
use super::testing::{TestBroker, topic_id};
use crate::core::host::CallError;
use crate::core::reply::Outcome;

/// The names and indexes that lead to an error field, such as `["g0", "t1", "p0"]`.
pub(super) type Path = Vec<String>;

pub(super) fn every_version() -> impl Iterator<Item = (ApiKey, i16)> {
    SERVED.iter().flat_map(|api| api.served_versions().map(move |version| (*api, version)))
}

/// Gives the `index`th element of each list the name `t`, `g` or partition of that index.
fn rename(value: &mut Value, key: &str, index: u8, group_resources: bool) {
    match (value, key) {
        (Value::Object(fields), _) => {
            for (key, value) in fields {
                rename(value, key, index, group_resources);
            }
        }
        (Value::Array(elements), _) => {
            for (index, element) in (0..).zip(elements) {
                rename(element, key, index, group_resources);
            }
        }
        (value, "resourceName") if group_resources => *value = json!(format!("g{index}")),
        (value, "resourceType") => *value = json!(if group_resources { 32 } else { 2 }),
        (value, "name" | "topic" | "topicName" | "topicNames" | "resourceName")
        | (value, "subscribedTopicNames") => *value = json!(format!("t{index}")),
        (value, "groupId" | "groups" | "groupIds" | "groupsNames" | "key" | "coordinatorKeys") => {
            *value = json!(format!("g{index}"));
        }
        (value, "transactionalId" | "transactionalIds") => *value = json!(format!("x{index}")),
        (value, "topicId") => *value = json!(topic_id(index + 1).to_base64()),
        (value, "partition" | "partitions" | "partitionIndex" | "partitionIndexes" | "index")
        | (value, "producerId") => *value = json!(index),
        (value, "replicaId" | "sessionEpoch") => *value = json!(-1),
        (value, "keyType" | "isolationLevel" | "sessionId" | "maxWaitMs") => *value = json!(0),
        (value, "acks") => *value = json!(1),
        (value, "responsePartitionLimit") => *value = json!(100),
        _ => {}
    }
}

pub(super) fn request(api: ApiKey, version: i16, group_resources: bool) -> RequestBody {
    let mut json = RequestBody::arbitrary(api, &mut || 2, version).to_json(version);
    rename(&mut json, "", 0, group_resources);
    let mut request = RequestBody::from_json(api, &json, version).unwrap();
    match &mut request {
        RequestBody::Metadata(request) if version < 12 => {
            request.topics.iter_mut().flatten().for_each(|topic| topic.topic_id = Uuid::ZERO);
        }
        RequestBody::DescribeTopicPartitions(request) => request.cursor = None,
        RequestBody::Fetch(request) => request.forgotten_topics_data.clear(),
        RequestBody::AlterReplicaLogDirs(request) => request.dirs.truncate(1),
        _ => {}
    }
    request
}

/// Returns the response as the client decodes it, and the time for which the client is muted.
pub(super) fn exchange(
    broker: &TestBroker,
    version: i16,
    request: &RequestBody,
) -> (Value, Duration) {
    let (api, inbox) = (request.api_key(), broker.send(version, request.clone()));
    broker.calls().into_iter().for_each(|call| call.fail(CallError::TimedOut));
    let (response, muted) = match inbox.take() {
        Some(Outcome::Response(response)) => (response, Duration::ZERO),
        Some(Outcome::Throttled(Some(response), muted)) => (response, muted),
        other => panic!("{api} v{version}: {other:?}"),
    };
    let bytes =
        response.to_bytes(version).unwrap_or_else(|error| panic!("{api} v{version}: {error}"));
    (ResponseBody::from_bytes(api, version, bytes).unwrap().to_json(version), muted)
}

fn identity(object: &Value) -> Option<String> {
    let names = ["name", "topic", "topicName", "resourceName", "groupId", "key", "transactionalId"];
    let name = names.iter().find_map(|key| object[key].as_str()).map(str::to_owned);
    let has_id = |index: &u8| object["topicId"] == json!(topic_id(index + 1).to_base64());
    let indexes = ["partitionIndex", "partition", "partitionId", "index"];
    name.or_else(|| (0..2).find(has_id).map(|index| format!("t{index}")))
        .or_else(|| indexes.iter().find_map(|key| object[key].as_i64()).map(|i| format!("p{i}")))
        .or_else(|| object["producerId"].as_i64().map(|id| format!("x{id}")))
}

fn collect_codes(object: &Value, path: &Path, codes: &mut Vec<(Path, i16)>) {
    for (key, value) in object.as_object().into_iter().flatten() {
        if key == "errorCode" || key == "partitionErrorCode" {
            codes.push((path.clone(), value.as_i64().unwrap() as i16));
        }
        for element in value.as_array().into_iter().flatten() {
            let step = identity(element).unwrap_or_else(|| key.clone());
            collect_codes(element, &[path.clone(), vec![step]].concat(), codes);
        }
    }
}

/// Every error field of a response.
pub(super) fn codes(response: &Value) -> Vec<(Path, i16)> {
    let mut codes = Vec::new();
    collect_codes(response, &Vec::new(), &mut codes);
    codes
}
