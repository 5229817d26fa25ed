//! Injects faults into every served version of every API.
//!
//! Requests come from the schemas, with two elements in every list. Responses are encoded, decoded
//! and then read as JSON, so nothing here shares the field names in `errors.rs`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;
use crate::core::host::CallError;
use crate::handlers::SERVED;
use crate::handlers::testing::topic_id;

/// The names and indexes that lead to an error field, such as `["g0", "t1", "p0"]`.
type Path = Vec<String>;

/// APIs that name partitions but have no error field for them.
const WITHOUT_PARTITION_ERRORS: [ApiKey; 2] =
    [ApiKey::DescribeLogDirs, ApiKey::ListPartitionReassignments];

fn every_version() -> impl Iterator<Item = (ApiKey, i16)> {
    SERVED.iter().flat_map(|api| api.served_versions().map(move |version| (*api, version)))
}

/// A broker with topics `t0` and `t1`. It has no replicas, so no request changes it.
fn fixture() -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t0", 1, &[(2, &[2]), (2, &[2])]);
    broker.add_topic("t1", 2, &[(2, &[2]), (2, &[2])]);
    broker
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
        (value, "name" | "topic" | "topicNames" | "resourceName") => {
            *value = json!(format!("t{index}"));
        }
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

fn request(api: ApiKey, version: i16, group_resources: bool) -> RequestBody {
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
fn exchange(broker: &TestBroker, version: i16, request: &RequestBody) -> (Value, Duration) {
    let (api, inbox) = (request.api_key(), broker.send(version, request.clone()));
    broker.calls().into_iter().for_each(|call| call.fail(CallError::TimedOut));
    let (response, muted) = match inbox.take() {
        Some(Outcome::Answer(response)) => (response, Duration::ZERO),
        Some(Outcome::HeldBack(Some(response), muted)) => (response, muted),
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
fn codes(response: &Value) -> Vec<(Path, i16)> {
    let mut codes = Vec::new();
    collect_codes(response, &Vec::new(), &mut codes);
    codes
}

#[test]
fn an_unfiltered_error_fails_the_whole_request_without_reaching_a_handler() {
    let broker = fixture();
    for (api, version) in every_version() {
        let request = request(api, version, false);
        let counter = inject(&broker, 9, &[(any(), Effect::ErrorBefore(ERROR))]);
        broker.send(version, request.clone());
        assert!(broker.calls().is_empty(), "{api} v{version} reached the controller");
        let (response, _) = exchange(&broker, version, &request);
        let codes = codes(&response);
        let failed: Vec<_> = codes.iter().filter(|(_, code)| *code == ERROR).collect();
        // Every other field is a success that leads to a failed one.
        let is_explained = |(path, code): &(Path, i16)| {
            [0, ERROR].contains(code) && failed.iter().any(|(below, _)| below.starts_with(path))
        };
        assert!(
            !failed.is_empty() && codes.iter().all(is_explained),
            "{api} v{version}: {response}"
        );
        assert_eq!(counter.total(), 2, "{api} v{version}");
    }
}

/// Checks that exactly the entries named by `wanted` fail. `others` are their siblings.
fn check_filtered(api: ApiKey, before: &Value, after: &Value, wanted: &[&str], others: &[&str]) {
    let context = format!("{api} {wanted:?}:\n{before}\n{after}");
    let has = |path: &Path, name: &&str| path.iter().any(|step| step == name);
    let actual = codes(after);
    let failed: Vec<&Path> = actual.iter().filter(|one| one.1 == ERROR).map(|one| &one.0).collect();
    assert!(!failed.is_empty(), "{context}");
    assert_eq!(failed.iter().collect::<BTreeSet<_>>().len(), failed.len(), "{context}");
    // A response to a request for one group does not repeat its id.
    let is_implied = wanted == ["g0"] || WITHOUT_PARTITION_ERRORS.contains(&api);
    for path in &failed {
        assert!(!others.iter().any(|name| has(path, name)), "{context}");
        assert!(is_implied || wanted.iter().all(|name| has(path, name)), "{context}");
        assert!(actual.iter().all(|one| one.0 != **path || one.1 == ERROR), "{context}");
    }
    for entry in codes(before) {
        if !failed.iter().any(|path| entry.0.starts_with(path)) && !entry.0.is_empty() {
            let leads_to_failure = failed.iter().any(|path| path.starts_with(&entry.0));
            assert!(leads_to_failure || actual.contains(&entry), "{entry:?} of {context}");
            let is_wanted = wanted.iter().all(|name| has(&entry.0, name));
            assert!(leads_to_failure || !is_wanted, "{entry:?} of {context}");
        }
    }
}

#[test]
fn a_filtered_error_fails_only_the_matching_entries() {
    let broker = fixture();
    let topic = |name: &str| Filter { topic: Some(name.into()), ..any() };
    let group = |name: &str| Filter { group: Some(name.into()), ..any() };
    let partition = |index| Filter { partition: Some(index), ..topic("t0") };
    for (api, version) in every_version() {
        let scope = FilterScope::of(api);
        let cases: [(_, _, _, &[&str], &[&str]); 3] = [
            (scope.has_topics, topic("t0"), topic("t2"), &["t0"], &["t1"]),
            (scope.has_partitions, partition(1), partition(2), &["t0", "p1"], &["t1", "p0"]),
            (scope.has_groups, group("g0"), group("g2"), &["g0"], &["g1"]),
        ];
        for (is_in_scope, filter, missing, wanted, others) in cases {
            let request = request(api, version, filter.group.is_some());
            heal(&broker);
            let (normal, _) = exchange(&broker, version, &request);
            for effect in [Effect::ErrorBefore(ERROR), Effect::ErrorAfter(ERROR)] {
                let faults = [(missing.clone(), Effect::Disconnect), (filter.clone(), effect)];
                let counter = inject(&broker, 9, &faults);
                let (response, _) = exchange(&broker, version, &request);
                assert_eq!(counter.total(), u64::from(is_in_scope), "{api} v{version} {wanted:?}");
                if is_in_scope {
                    check_filtered(api, &normal, &response, wanted, others);
                } else {
                    assert_eq!(codes(&response), codes(&normal), "{api} v{version} {wanted:?}");
                }
            }
        }
    }
}

#[test]
fn a_throttle_mutes_the_client_and_is_reported_where_the_version_can() {
    let broker = fixture();
    inject(&broker, u64::MAX, &[(any(), Effect::Throttle(SECOND))]);
    for (api, version) in every_version() {
        let (response, muted) = exchange(&broker, version, &request(api, version, false));
        assert_eq!(muted, SECOND, "{api} v{version}");
        let reported = response.get("throttleTimeMs");
        assert!(reported.is_none_or(|time| *time == 1000), "{api} v{version}: {response}");
    }
}

#[test]
fn offset_errors_go_to_the_level_at_which_clients_handle_them() {
    let broker = fixture();
    let topic = Filter { topic: Some("t0".into()), ..any() };
    let (unstable, moved) = (ErrorCode::UnstableOffsetCommit, ErrorCode::CoordinatorLoadInProgress);
    for (version, filter, error, depth) in [
        (1, &topic, moved, 2),
        (7, &topic, moved, 0),
        (9, &topic, moved, 1),
        (7, &any(), unstable, 2),
        (9, &any(), unstable, 3),
    ] {
        inject(&broker, 1, &[(filter.clone(), Effect::ErrorBefore(error.code()))]);
        let request = request(ApiKey::OffsetFetch, version, false);
        let codes = codes(&exchange(&broker, version, &request).0);
        let depths = codes.iter().filter(|one| one.1 == error.code()).map(|one| one.0.len());
        assert_eq!(depths.collect::<BTreeSet<_>>(), [depth].into(), "v{version} {error}");
    }
}
