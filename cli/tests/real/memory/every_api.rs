//! Checks every served API for amplification. Each array of each request in `cases.txt` is grown in
//! turn: with copies of its element, with distinct elements, and next to each very long string.
//!
//! `HIGHWATER_ELEMENTS=N` sets the array length, to measure requests near the decoding budget.

use anyhow::{Result, ensure};
use broker::handlers::SERVED;
use protocol::{ApiKey, RequestBody, Uuid};
use serde_json::{Value, json};
use testkit::client::{Client, CoordinatorType, find_coordinator_request};
use testkit::model::Action;
use testkit::real::Cluster;

use super::{capped_node, peak_growth_megabytes};
use crate::support::{env_var, permit, retry, workspace_root};

/// The length of a long string, and the minimum size of a large object.
const LONG_BYTES: usize = 32_000;
/// One copy of a long string or large object per element would take 64 MB.
const ELEMENTS: usize = 2000;
const ALLOWED_MEGABYTES: usize = 32;

/// The versions and fields of the requests for an API.
fn cases(api_key: ApiKey, topic_id: Uuid) -> Vec<(i16, Value)> {
    let path = workspace_root().join("cli/tests/real/memory/cases.txt");
    let table = std::fs::read_to_string(path).expect("the cases");
    let table = table.replace("TOPIC_ID", &topic_id.to_base64());
    let cases = table.lines().filter_map(|line| {
        let (version, fields) =
            line.strip_prefix(&format!("{} ", api_key.name()))?.split_once(' ')?;
        Some((version.parse().expect(line), serde_json::from_str(fields).expect(line)))
    });
    cases.collect()
}

/// A fixed allowance, and the kilobyte per element that the decoding budget assumes.
fn allowed_megabytes(api_key: ApiKey, elements: usize) -> u64 {
    // These return dozens of configs per element, and have their own limits on the total.
    let has_configs = matches!(api_key, ApiKey::CreateTopics | ApiKey::DescribeConfigs);
    let kilobytes_each = if has_configs { 20 } else { 1 };
    (ALLOWED_MEGABYTES + elements * kilobytes_each / 1000) as u64
}

fn call(client: &mut Client, api_key: ApiKey, version: i16, fields: &Value) -> Result<Value> {
    let id = client.send(version, RequestBody::from_json(api_key, fields, version)?)?;
    Ok(client.receive_body(api_key, version, id)?.to_json(version))
}

/// Retries a request until the error code at `pointer` is 0.
fn succeed(
    client: &mut Client,
    api_key: ApiKey,
    version: i16,
    fields: Value,
    pointer: &str,
) -> Value {
    retry(api_key.name(), || {
        let response = call(client, api_key, version, &fields)?;
        ensure!(response.pointer(pointer) == Some(&json!(0)), "{response}");
        Ok(response)
    })
}

/// Starts a node with a large topic `t`, classic group `g`, consumer group `c`, share group `s`,
/// committed offset in the group `offsets`, and transaction `x`.
fn node_with_large_objects() -> Cluster {
    let mut cluster = capped_node()
        .set("group.initial.rebalance.delay.ms", 0)
        .set("group.consumer.session.timeout.ms", 600_000)
        .set("group.consumer.max.session.timeout.ms", 600_000)
        .set("group.share.session.timeout.ms", 600_000)
        .set("group.share.max.session.timeout.ms", 600_000)
        .set("share.coordinator.state.topic.num.partitions", 1)
        .set("offset.metadata.max.bytes", LONG_BYTES)
        .set("transaction.state.log.replication.factor", 1)
        .set("transaction.state.log.min.isr", 1)
        .set("transaction.state.log.num.partitions", 1)
        .start()
        .expect("a node");
    cluster.perform(&Action::create_topic("t", &[&[1][..]; 200], &[])).expect("a topic");
    let client = &mut cluster.client(1).expect("a client");
    for kind in [CoordinatorType::Group, CoordinatorType::Transaction] {
        client.call(4, find_coordinator_request(kind, "x")).expect("a response");
    }
    let (long, error) = ("A".repeat(LONG_BYTES), "/errorCode");

    let protocols = json!([{"name": "p", "metadata": long}]);
    let join = json!({
        "groupId": "g", "sessionTimeoutMs": 600_000, "rebalanceTimeoutMs": 600_000,
        "protocolType": "p", "protocols": protocols,
    });
    let member = succeed(client, ApiKey::JoinGroup, 3, join, error)["memberId"].clone();
    let assignments = json!([{"memberId": member, "assignment": long}]);
    let sync =
        json!({"groupId": "g", "generationId": 1, "memberId": member, "assignments": assignments});
    succeed(client, ApiKey::SyncGroup, 3, sync, error);

    let heartbeat = json!({
        "groupId": "c", "memberId": "m", "rackId": long, "rebalanceTimeoutMs": 1000,
        "subscribedTopicNames": ["t"], "topicPartitions": [],
    });
    succeed(client, ApiKey::ConsumerGroupHeartbeat, 1, heartbeat, error);

    let heartbeat =
        json!({"groupId": "s", "memberId": "m", "rackId": long, "subscribedTopicNames": ["t"]});
    succeed(client, ApiKey::ShareGroupHeartbeat, 1, heartbeat, error);
    let all = json!({"groups": [{"groupId": "s", "topics": null}]});
    let last = "/groups/0/topics/0/partitions/199/errorCode";
    succeed(client, ApiKey::DescribeShareGroupOffsets, 1, all, last);

    let topics = json!([{"name": "t", "partitions": [{"committedMetadata": long}]}]);
    let commit = json!({"groupId": "offsets", "topics": topics});
    succeed(client, ApiKey::OffsetCommit, 8, commit, "/topics/0/partitions/0/errorCode");

    let init = json!({"transactionalId": "x", "transactionTimeoutMs": 600_000});
    let producer = succeed(client, ApiKey::InitProducerId, 4, init, error);
    let topics = json!([{"name": "t", "partitions": (0..200).collect::<Vec<_>>()}]);
    let add = json!({
        "v3AndBelowTransactionalId": "x", "v3AndBelowProducerId": producer["producerId"],
        "v3AndBelowTopics": topics,
    });
    let error = "/resultsByTopicV3AndBelow/0/resultsByPartition/0/partitionErrorCode";
    succeed(client, ApiKey::AddPartitionsToTxn, 3, add, error);
    cluster
}

/// The JSON pointers of everything in `value` that `is_wanted`.
fn pointers(value: &Value, is_wanted: fn(&Value) -> bool) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(fields) => fields.iter().map(|(key, child)| (key.clone(), child)).collect(),
        Value::Array(elements) => {
            elements.iter().take(1).map(|child| ("0".into(), child)).collect()
        }
        _ => Vec::new(),
    };
    let mut found = Vec::from_iter(is_wanted(value).then(String::new));
    for (key, child) in children {
        found.extend(pointers(child, is_wanted).iter().map(|rest| format!("/{key}{rest}")));
    }
    found
}

/// A copy of an element with its own names and partition index.
fn distinct(element: &Value, number: usize) -> Value {
    match element {
        Value::String(name) => json!(format!("{name}{number}")),
        Value::Number(_) => json!(number),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| match (key.as_str(), value) {
                ("topicId", _) => (key.clone(), value.clone()),
                ("partition" | "partitionIndex" | "index", _) | (_, Value::String(_)) => {
                    (key.clone(), distinct(value, number))
                }
                _ => (key.clone(), value.clone()),
            });
            Value::Object(fields.collect())
        }
        other => other.clone(),
    }
}

/// The ways to grow `array`: whether its elements are distinct, and which string is long.
fn shapes(fields: &Value, array: &str) -> Vec<(bool, Option<String>)> {
    let mut shapes = vec![(false, None)];
    // These arrays hold 8-bit codes, which cannot all be distinct.
    let has_codes = array == "/resourceTypes" || array.ends_with("/acknowledgeTypes");
    shapes.extend((!has_codes).then_some((true, None)));
    for string in pointers(fields, Value::is_string) {
        let parent = string.rsplit_once('/').expect("a field").0;
        if array.starts_with(parent) && !string.starts_with(array) && !string.ends_with("topicId") {
            shapes.push((false, Some(string.clone())));
            shapes.extend((!has_codes).then_some((true, Some(string))));
        }
    }
    shapes
}

fn grow(
    fields: &Value,
    array: &str,
    elements: usize,
    (is_distinct, long): &(bool, Option<String>),
) -> Value {
    let mut fields = fields.clone();
    let grown = fields.pointer_mut(array).expect("an array");
    let element = grown[0].take();
    let copy = |number| if *is_distinct { distinct(&element, number) } else { element.clone() };
    *grown = (0..elements).map(copy).collect();
    if let Some(string) = long {
        *fields.pointer_mut(string).expect("a string") = json!("n".repeat(LONG_BYTES));
    }
    fields
}

/// Opens the share session that a request continues, which would otherwise fail at once. A ShareFetch
/// that opens the session itself cannot have acknowledgements.
fn open_share_session(client: &mut Client, fields: &Value) {
    if fields["shareSessionEpoch"] == 1 {
        let open = json!({"groupId": fields["groupId"], "memberId": fields["memberId"]});
        call(client, ApiKey::ShareFetch, 2, &open).expect("a response");
    }
}

#[test]
fn every_served_api_has_a_case_that_fills_its_arrays() {
    for &api_key in SERVED {
        let cases = cases(api_key, Uuid::ZERO);
        assert!(!cases.is_empty(), "add {api_key} to cases.txt");
        for (version, fields) in cases {
            let request = RequestBody::from_json(api_key, &fields, version)
                .unwrap_or_else(|error| panic!("{}: {error}", api_key.name()));
            let is_empty = |value: &Value| value.as_array().is_some_and(Vec::is_empty);
            assert_eq!(pointers(&request.to_json(version), is_empty), [""; 0], "{api_key}");
        }
    }
}

#[test]
fn no_api_amplifies_a_request() {
    let _permit = permit::shared();
    let elements = env_var("HIGHWATER_ELEMENTS").map_or(ELEMENTS, |n| n.parse().expect("a number"));
    let cluster = node_with_large_objects();
    let mut client = cluster.client(1).expect("a client");
    let topic_id = client.topic_id("t").expect("an id");
    let mut failures = Vec::new();
    for &api_key in SERVED {
        for (version, fields) in cases(api_key, topic_id) {
            for array in pointers(&fields, Value::is_array) {
                for shape in shapes(&fields, &array) {
                    let name = format!("{api_key} v{version} {array} {shape:?}");
                    let grown = grow(&fields, &array, elements, &shape);
                    let request = RequestBody::from_json(api_key, &grown, version).expect(&name);
                    open_share_session(&mut client, &grown);
                    let growth = peak_growth_megabytes(&cluster, || {
                        if client.send(version, request).and_then(|_| client.read_frame()).is_err()
                        {
                            // Only a long string may put so few elements over the decoding budget.
                            let may_be_rejected = shape.1.is_some() || elements > ELEMENTS;
                            assert!(may_be_rejected, "{name}: {}", cluster.output(1));
                            client = cluster.client(1).expect(&name);
                        }
                    });
                    let allowed = allowed_megabytes(api_key, elements);
                    if growth > allowed {
                        failures.push(format!("{name}: {growth} MB, over {allowed}"));
                    }
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn requests_for_tens_of_thousands_of_partitions_are_served() {
    let _permit = permit::shared();
    let cluster = capped_node().start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    for (api_key, array, results) in [
        (ApiKey::Produce, "/topicData/0/partitionData", "/responses/0/partitionResponses"),
        (ApiKey::Fetch, "/topics/0/partitions", "/responses/0/partitions"),
        (ApiKey::OffsetCommit, "/topics/0/partitions", "/topics/0/partitions"),
        (ApiKey::Metadata, "/topics", "/topics"),
    ] {
        let (version, fields) = &cases(api_key, Uuid::ZERO)[0];
        let request = grow(fields, array, 20_000, &(true, None));
        let response = call(&mut client, api_key, *version, &request)
            .unwrap_or_else(|error| panic!("{}: {error}", api_key.name()));
        let results = response.pointer(results).and_then(Value::as_array);
        assert_eq!(results.map(Vec::len), Some(20_000), "{api_key}");
    }
}
