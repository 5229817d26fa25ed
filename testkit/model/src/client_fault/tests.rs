//! Tests of validation and counting.

use serde_json::json;

use super::*;

fn insert(table: &ClientFaultTable, fault: &ClientFault) -> anyhow::Result<u64> {
    let id = table.list().len() as u64 + 1;
    table.insert(fault, &[1, 2], &|| Ok(Vec::new()), &mut || id)
}

/// Which of the first `matches` requests are hit, numbered from 1.
fn hits(fault: &ClientFault, matches: u64) -> Vec<u64> {
    let table = ClientFaultTable::default();
    let id = insert(&table, fault).unwrap();
    let hits: Vec<u64> = (1..=matches).filter(|_| table.decide(id).is_hit).collect();
    assert_eq!(table.get(id).unwrap().hits, hits.len() as u64);
    hits
}

#[test]
fn skip_applies_first_then_probability_then_count() {
    let fault = ClientFault::disconnect;
    assert_eq!(hits(&fault(), 3), [1, 2, 3]);
    assert_eq!(hits(&fault().skip(2).count(3), 9), [3, 4, 5]);
    let random = hits(&fault().probability(0.25, 7), 1000);
    assert!((200..300).contains(&random.len()), "{}", random.len());
    assert_eq!(random, hits(&fault().probability(0.25, 7), 1000));
    assert_ne!(random, hits(&fault().probability(0.25, 8), 1000));
    let shifted: Vec<u64> = random[..4].iter().map(|hit| hit + 10).collect();
    assert_eq!(hits(&fault().probability(0.25, 7).skip(10).count(4), 1000), shifted);
}

#[test]
fn invalid_faults_name_the_field_and_a_remedy() {
    let cases = [
        (json!({"action": "disconnect", "api": "Prodcue"}), "api", "did you mean Produce?"),
        (json!({"action": "disconnect", "api": "BrokerHeartbeat"}), "api", "use hold or drop"),
        (
            json!({"action": "error", "error": "NOT_ENOUGH_REPLICA"}),
            "error",
            "NOT_ENOUGH_REPLICAS?",
        ),
        (json!({"action": "error", "error": "19"}), "error", "NOT_ENOUGH_REPLICAS"),
        (json!({"action": "error", "error": "NONE"}), "error", "success"),
        (json!({"action": "error"}), "action", "requires an error"),
        (json!({"action": "disconnect", "error": "NOT_CONTROLLER"}), "error", "no error"),
        (json!({"action": "hide-broker"}), "action", "requires broker"),
        (json!({"action": "disconnect", "broker": 1}), "broker", "use the hide-broker"),
        (json!({"action": "limit-fetch", "max_bytes": 0}), "max_bytes", "at least 1"),
        (
            json!({"action": "limit-fetch", "max_bytes": 1, "api": "Produce"}),
            "api",
            "only to Fetch",
        ),
        (json!({"action": "delay"}), "action", "requires delay_ms"),
        (json!({"action": "delay", "delay_ms": 0}), "delay_ms", "1 to 60000"),
        (json!({"action": "throttle", "delay_ms": 60_001}), "delay_ms", "1 to 60000"),
        (json!({"action": "black-hole", "delay_ms": 5}), "delay_ms", "takes no"),
        (json!({"action": "drop-response", "when": "before"}), "when", "use disconnect"),
        (json!({"action": "disconnect", "when": "after"}), "when", "use drop-response"),
        (json!({"action": "stale-metadata", "when": "after"}), "when", "remove it"),
        (json!({"action": "stale-metadata", "api": "Fetch"}), "api", "not to Fetch"),
        (json!({"action": "stale-metadata", "group": "g"}), "group", "never match"),
        (json!({"action": "disconnect", "api": "Fetch", "group": "g"}), "group", "never match"),
        (json!({"action": "disconnect", "api": "Heartbeat", "topic": "t"}), "topic", "never match"),
        (json!({"action": "disconnect", "api": "CreateTopics", "partition": 0}), "partition", "no"),
        (json!({"action": "disconnect", "topic": "orders*"}), "topic", "exactly"),
        (json!({"action": "disconnect", "topic": ""}), "topic", "1 to 249"),
        (json!({"action": "disconnect", "partition": -1}), "partition", "negative"),
        (json!({"action": "disconnect", "client_id": "broker-2-fetcher-0"}), "client_id", "own"),
        (json!({"action": "disconnect", "count": 0}), "count", "never hits"),
        (json!({"action": "disconnect", "probability": 0}), "probability", "above 0"),
        (json!({"action": "disconnect", "probability": 50}), "probability", "at most 1"),
        (json!({"action": "disconnect", "seed": 3}), "seed", "without probability"),
        (json!({"action": "pause", "with_records": true}), "with_records", "when: after"),
        (
            json!({"action": "drop-response", "api": "Produce", "with_records": true}),
            "with_records",
            "not to Produce",
        ),
        (
            json!({"action": "pause", "api": "Fetch", "with_acknowledgements": true}),
            "with_acknowledgements",
            "not to Fetch",
        ),
        (json!({"action": "pause", "api": "WriteShareGroupState"}), "api", "between nodes"),
        (json!({"action": "pause", "api": "Fetch", "transaction": "x"}), "transaction", "never"),
        (json!({"action": "pause", "version": 3}), "version", "use the max-version"),
        (json!({"action": "unreachable", "api": "Fetch"}), "api", "use disconnect"),
        (json!({"action": "unreachable", "skip": 1}), "skip", "whole connections"),
        (json!({"action": "max-version", "api": "Fetch"}), "action", "requires api and version"),
        (json!({"action": "max-version", "api": "Fetch", "count": 1}), "count", "takes no"),
        (json!({"action": "max-version", "api": "Produce", "version": 2}), "version", "be 3 to"),
        (json!({"action": "max-version", "api": "ApiVersions", "version": -1}), "version", "0 to"),
    ];
    for (body, field, text) in cases {
        let fault: ClientFault = serde_json::from_value(body.clone()).unwrap();
        let error = fault.check().expect_err(&body.to_string());
        assert!(error.field == field && error.message.contains(text), "{body}: {error:?}");
    }
    assert!(ClientFault::disconnect().probability(f64::NAN, 0).check().is_err());
    let error = serde_json::from_value::<ClientFault>(json!({"action": "blackhole"})).unwrap_err();
    assert!(error.to_string().contains("did you mean black-hole?"), "{error}");
}

#[test]
fn names_are_normalized_and_user_text_is_escaped() {
    let table = ClientFaultTable::default();
    let fault = ClientFault::error("NotCoordinator").api("OFFSET_COMMIT").group("a\nb").count(1);
    let id = insert(&table, &fault).unwrap();
    table.decide(id);
    assert_eq!(
        table.get(id).unwrap().to_string(),
        "1: client error NOT_COORDINATOR on OffsetCommit, group a\\nb, once, 1 hit (exhausted)"
    );
    for action in ClientFaultAction::ALL {
        assert_eq!(json!(action), action.name());
        assert_eq!(action.name().parse(), Ok(action));
    }
}

#[test]
fn the_table_rejects_other_nodes_and_too_many_faults() {
    let table = ClientFaultTable::default();
    let error = insert(&table, &ClientFault::disconnect().node(3000)).unwrap_err();
    assert!(error.to_string().contains("not a broker"), "{error}");
    for _ in 0..ClientFaultTable::MAX_FAULTS {
        insert(&table, &ClientFault::disconnect()).unwrap();
    }
    let error = insert(&table, &ClientFault::disconnect()).unwrap_err();
    assert!(error.to_string().contains("at most 100"), "{error}");
    assert_eq!(table.clear(), 100);
    assert!(!table.decide(1).is_hit);
}
