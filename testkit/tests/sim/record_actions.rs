//! Producing and reading back whole records, checks with `read_committed`, and `corrupt-records`.

use serde_json::{Value, json};
use testkit::model::ErrorKind;

use crate::actions::Sim;

#[test]
fn keys_headers_tombstones_and_binary_values_are_read_back_exactly() {
    let mut sim = Sim::new();
    let records = json!([
        { "key": { "hex": "fe" }, "value": { "base64": "/wA=" }, "headers": { "b": { "hex": "ff" } } },
        { "value": null, "headers": [{ "key": "a", "value": null }] },
        { "value": "0xff00" },
        { "value": { "hex": "fe00" } },
    ]);
    sim.ok(json!({ "produce": { "topic": "t", "key": "k", "headers": { "a": 1 }, "records": records } }));
    let read = sim.ok(json!({ "read-replica": { "topic": "t" } })).records.unwrap();
    assert_eq!(sim.ok(json!({ "consume": { "topic": "t" } })).records.as_ref(), Some(&read));
    let values: Vec<_> = read.iter().map(|it| it.value_bytes().map(Vec::from)).collect();
    assert_eq!(values, [Some(vec![0xff, 0]), None, Some(b"0xff00".to_vec()), Some(vec![0xfe, 0])]);
    assert_eq!((read[0].key_bytes().unwrap()[0], read[1].key.as_deref()), (0xfe, Some("k")));
    assert_eq!(read[0].value.as_deref(), Some("\u{fffd}\0"));
    assert_eq!((read[0].value_hex.as_deref(), &read[2].value_hex), (Some("0xff00"), &None));
    let shared = json!({ "key": "a", "value": "1" });
    assert_eq!(json!(read[0].headers), json!([shared, { "key": "b", "value": { "hex": "ff" } }]));
    assert_eq!(json!(read[1].headers), json!([shared, { "key": "a", "value": null }]));
    assert_eq!(sim.tally(), "3 acknowledged, 0 lost, 0 duplicated");

    for (record, expected) in [
        (json!({ "key": "k" }), "missing field `value`"),
        (json!({ "value": { "hex": "f" } }), "invalid hex"),
        (json!({ "value": { "hex": "ff", "base64": "" } }), "expected text, null"),
        (json!({ "value": 1.5 }), "in quotes"),
    ] {
        sim.fails(
            json!({ "produce": { "topic": "t", "records": [record] } }),
            ErrorKind::Invalid,
            expected,
        );
    }
}

fn committed(field: &str, values: &[&str]) -> Value {
    json!({ "expect": { "topic": "t", "read_committed": true, field: values } })
}

fn in_transaction(value: &str) -> Value {
    json!({ "produce": { "topic": "t", "transaction": "tx", "values": [value] } })
}

#[test]
fn read_committed_checks_ignore_aborted_and_open_transactions() {
    let mut sim = Sim::new();
    sim.ok(in_transaction("a"));
    sim.produce(&["b"]);
    sim.ok(committed("values", &[]));
    sim.ok(json!({ "abort": { "transaction": "tx" } }));
    sim.ok(committed("values", &["b"]));
    sim.ok(committed("lost", &[]));

    // The aborted copy of `a` is no duplicate, and does not excuse one.
    let unacknowledged =
        json!({ "produce": { "topic": "t", "values": ["a"], "error": "NETWORK_EXCEPTION" } });
    sim.ok(json!({ "client-fault": { "action": "drop-response", "api": "Produce", "count": 2 } }));
    sim.ok(unacknowledged.clone());
    sim.ok(json!({ "expect": { "topic": "t", "duplicated": ["a"] } }));
    sim.ok(committed("duplicated", &[]));
    sim.ok(unacknowledged);
    sim.ok(committed("duplicated", &["a"]));

    let engine = sim.0.engine().clone();
    let first = engine.read_committed(&mut sim.0.driver(), "t", 0, 0, 1).unwrap();
    let rest = engine.read_committed(&mut sim.0.driver(), "t", 0, first.next_offset, 9).unwrap();
    assert_eq!((first.records.len(), rest.records.len(), rest.next_offset), (1, 2, 5));

    sim.ok(in_transaction("kept"));
    sim.ok(json!({ "commit": { "transaction": "tx" } }));
    sim.ok(in_transaction("open"));
    sim.ok(json!({ "lose-records": { "topic": "t", "count": 2 } }));
    sim.ok(json!({ "expect": { "topic": "t", "lost": ["kept", "open"] } }));
    sim.ok(committed("lost", &["kept"]));
}

fn read_committed(sim: &mut Sim) -> Vec<String> {
    let records = sim.ok(json!({ "read-committed": { "topic": "t" } })).records.unwrap();
    records.into_iter().map(|record| record.value.unwrap()).collect()
}

#[test]
fn a_record_survives_its_leader_only_with_a_second_replica() {
    let read = json!({ "read-committed": { "topic": "t", "timeout_ms": 30_000 } });
    // The crate's documentation asserts survival with this condition.
    let wait = json!({ "wait": { "topic": "t", "not_leader": 1, "values": ["a"] } });
    for replicas in [&[1, 2][..], &[1]] {
        let mut sim = Sim::start(1, 1, replicas, 1);
        sim.produce(&["a"]);
        let files = json!({ "read-replica": { "topic": "t" } });
        assert_eq!(sim.ok(files.clone()).warning, None);
        sim.ok(json!({ "kill": 1 }));
        let files = sim.ok(files);
        assert_eq!(files.records.unwrap().len(), 1);
        assert!(files.warning.unwrap().starts_with("node 1 is down"));
        if replicas.len() > 1 {
            assert_eq!(read_committed(&mut sim), ["a"]);
            sim.ok(wait.clone());
        } else {
            sim.fails(read.clone(), ErrorKind::Timeout, "t-0: leader none");
            sim.fails(wait.clone(), ErrorKind::Timeout, "none");
        }
    }
}

#[test]
fn read_committed_keeps_its_timeout_while_the_whole_cluster_is_down() {
    let mut sim = Sim::start(1, 0, &[1], 1);
    for node in 1..=3 {
        sim.ok(json!({ "kill": node }));
    }
    let read = json!({ "read-committed": { "topic": "t", "timeout_ms": 100 } });
    sim.fails(read, ErrorKind::Timeout, "after 100ms");
}

#[test]
fn read_committed_waits_for_the_high_watermark_of_a_new_leader() {
    let mut sim = Sim::new();
    sim.ok(json!({ "hold": { "message": "Fetch", "from": 3 } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["a"], "acks": 1 } }));
    sim.ok(json!({ "wait": { "topic": "t", "node": 2, "log_end": 1 } }));
    sim.ok(json!({ "stop": 1 }));
    sim.ok(json!({ "wait": { "topic": "t", "leader": 2 } }));
    sim.ok(json!({ "consume": { "topic": "t", "values": [] } }));
    let read = json!({ "read-committed": { "topic": "t", "timeout_ms": 100 } });
    sim.fails(read, ErrorKind::Timeout, "OFFSET_NOT_AVAILABLE");
    sim.ok(json!("heal"));
    assert_eq!(read_committed(&mut sim), ["a"]);
}

#[test]
fn read_committed_waits_for_the_markers_of_a_commit_but_not_for_an_open_transaction() {
    let mut sim = Sim::new();
    sim.ok(in_transaction("aborted"));
    sim.ok(json!({ "abort": { "transaction": "tx" } }));
    sim.produce(&["a"]);
    sim.ok(in_transaction("b"));
    sim.produce(&["c"]);
    assert_eq!(read_committed(&mut sim), ["a"]);

    sim.ok(json!({ "slow": { "plane": "data", "latency_ms": 100 } }));
    sim.ok(json!({ "commit": { "transaction": "tx" } }));
    sim.ok(json!({ "consume": { "topic": "t", "read_committed": true, "values": ["a"] } }));
    assert_eq!(read_committed(&mut sim), ["a", "b", "c"]);
}

#[test]
fn a_corrupt_batch_fails_consumers_of_one_replica_until_crash_recovery_removes_it() {
    let mut sim = Sim::new();
    sim.produce(&["a"]);
    sim.produce(&["b", "c"]);
    sim.produce(&["d"]);
    let corrupt = |offset: i64| json!({ "corrupt-records": { "topic": "t", "offset": offset } });
    sim.fails(corrupt(4), ErrorKind::WrongState, "below the high watermark");
    for _ in 0..2 {
        assert_eq!(sim.ok(corrupt(2)).offset, Some(1));
        sim.fails(json!({ "consume": { "topic": "t" } }), ErrorKind::Failed, "checksum");
    }
    sim.ok(json!({ "consume": { "topic": "t", "offset": 3, "values": ["d"] } }));
    sim.ok(json!({ "expect": { "topic": "t", "lost": ["b", "c", "d"] } }));
    sim.0.check_everything().unwrap();

    // A follower cannot copy the batch, until an intact replica leads.
    sim.ok(json!({ "wipe": 3 }));
    sim.ok(json!({ "start": 3 }));
    sim.ok(json!({ "sleep": 20_000 }));
    sim.ok(json!({ "expect": { "topic": "t", "isr": [1, 2] } }));
    sim.ok(json!({ "move-leader": { "topic": "t" } }));
    sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2, 3], "values": ["a", "b", "c", "d"] } }));

    let read = json!({ "read-replica": { "topic": "t", "node": 1 } });
    let restart = |sim: &mut Sim, how: &str| {
        sim.ok(json!({ how: 1 }));
        sim.ok(json!({ "start": 1 }));
        sim.ok(json!({ "wait": { "topic": "t", "node": 1, "isr": [1, 2, 3], "log_end": 4 } }));
    };
    restart(&mut sim, "stop");
    sim.fails(read.clone(), ErrorKind::WrongState, "offset 1 is damaged");
    restart(&mut sim, "kill");
    assert_eq!(sim.ok(read).records.unwrap().len(), 4);
    assert_eq!(sim.tally(), "4 acknowledged, 0 lost, 0 duplicated");
}

#[test]
fn a_crash_after_corruption_of_the_only_replica_loses_the_rest_of_the_log() {
    let mut sim = Sim::start(1, 1, &[1], 1);
    ["a", "b", "c"].into_iter().for_each(|value| sim.produce(&[value]));
    sim.ok(json!({ "corrupt-records": { "topic": "t", "offset": 1 } }));
    sim.ok(json!({ "kill": 1 }));
    sim.ok(json!({ "start": 1 }));
    sim.ok(json!({ "wait": { "topic": "t", "leader": 1, "log_end": 1 } }));
    assert_eq!(sim.tally(), "3 acknowledged, 2 lost, 0 duplicated");
}
