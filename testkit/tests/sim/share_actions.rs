//! The actions of share groups: `set-group-config`, `share-fetch` and `share-acknowledge`.

use serde_json::{Value, json};
use testkit::model::ErrorKind;

use crate::actions::Sim;

/// The action `name` of a member of group `g` on topic `t`, with `more` arguments.
fn of(name: &str, consumer: &str, mut more: Value) -> Value {
    let member = json!({ "topic": "t", "group": "g", "consumer": consumer });
    more.as_object_mut().unwrap().extend(member.as_object().unwrap().clone());
    json!({ name: more })
}

fn with_records() -> Sim {
    let mut sim = Sim::new();
    let config = json!({ "share.auto.offset.reset": "earliest" });
    sim.ok(json!({ "set-group-config": { "group": "g", "config": config } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["a", "b", "c", "d"] } }));
    sim
}

#[test]
fn only_released_records_are_delivered_again() {
    let mut sim = with_records();
    let first = of("share-fetch", "A", json!({ "max_records": 3, "max_wait_ms": 10_000 }));
    assert_eq!(sim.ok(first).summary, "acquired 3 records from offset 0, delivery count 1");
    for (offset, kind) in [(0, "reject"), (1, "release"), (2, "renew")] {
        sim.ok(of(
            "share-acknowledge",
            "A",
            json!({ "offsets": [offset], "acknowledge_type": kind }),
        ));
    }
    sim.ok(of("share-fetch", "B", json!({ "values": ["b", "d"], "delivery_counts": [2, 1] })));
    let foreign = of("share-acknowledge", "B", json!({ "offsets": [2] }));
    sim.fails(foreign, ErrorKind::ExpectationFailed, "INVALID_RECORD_STATE");
}

#[test]
fn acknowledging_at_another_broker_keeps_the_session() {
    let mut sim = with_records();
    let leader = sim.ok(of("share-fetch", "A", json!({ "max_wait_ms": 10_000 }))).node.unwrap();
    let other =
        json!({ "offsets": [0], "node": leader % 3 + 1, "error": "SHARE_SESSION_NOT_FOUND" });
    sim.ok(of("share-acknowledge", "A", other));
    sim.ok(of("share-acknowledge", "A", json!({ "offsets": [0] })));
}

#[test]
fn lag_counts_the_records_that_a_share_group_has_not_finished() {
    let mut sim = with_records();
    sim.ok(of("share-fetch", "A", json!({ "max_wait_ms": 10_000 })));
    sim.ok(of("share-acknowledge", "A", json!({ "offsets": [0, 1, 3] })));
    sim.ok(json!({ "wait": { "topic": "t", "group": "g", "lag": 1 } }));
    sim.ok(json!({ "expect": { "topic": "t", "group": "unused", "lag": 4 } }));
    sim.ok(of("share-acknowledge", "A", json!({ "offsets": [2] })));
    sim.ok(json!({ "wait": { "group": "g", "lag": 0 } }));
}

#[test]
fn expire_offsets_leaves_a_share_group_alone() {
    let mut sim = with_records();
    sim.ok(of("share-fetch", "A", json!({ "max_wait_ms": 10_000 })));
    sim.ok(of("share-acknowledge", "A", json!({ "offsets": [0] })));
    sim.ok(json!({ "expire-member": { "group": "g" } }));
    sim.ok(json!({ "expire-offsets": { "group": "g" } }));
    sim.ok(json!({ "expect": { "topic": "t", "group": "g", "lag": 3 } }));
}

#[test]
fn reset_removes_group_configs() {
    let mut sim = with_records();
    sim.ok(json!("reset"));
    sim.ok(json!({ "create-topic": { "topic": "t" } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["a"] } }));
    sim.ok(of("share-fetch", "A", json!({ "max_wait_ms": 10_000, "values": [] })));
}

#[test]
fn wrong_delivery_count_fails_the_action() {
    let wrong = json!({ "max_records": 1, "max_wait_ms": 10_000, "delivery_counts": [2] });
    let message = "delivery_counts: expected [2], actual [1]";
    with_records().fails(of("share-fetch", "A", wrong), ErrorKind::ExpectationFailed, message);
}

#[test]
fn role_follows_the_share_coordinator() {
    let mut sim = with_records();
    let moved = sim.ok(json!({ "move-coordinator": { "group": "a:b", "topic": "t" } })).node;
    assert!(moved.is_some());
    assert_eq!(sim.ok(json!({ "kill": "share-coordinator:t:0:a:b" })).node, moved);
}

#[test]
fn mistakes_name_their_cause() {
    let mut sim = with_records();
    let acknowledge = |offsets: Value| of("share-acknowledge", "A", json!({ "offsets": offsets }));
    sim.fails(acknowledge(json!([0])), ErrorKind::WrongState, "use share-fetch first");
    for offsets in [json!([]), json!([1, 1]), json!([-1])] {
        sim.fails(acknowledge(offsets), ErrorKind::Invalid, "in ascending order");
    }
    let typo = json!({ "group": "g", "config": { "share.auto.ofset.reset": "latest" } });
    sim.fails(json!({ "set-group-config": typo }), ErrorKind::Invalid, "share.auto.offset.reset?");
    let no_group = json!({ "move-coordinator": { "transaction": "x", "topic": "t" } });
    sim.fails(no_group, ErrorKind::Invalid, "requires the `group`");
    sim.ok(json!({ "join-group": { "topic": "t", "group": "g", "consumer": "classic" } }));
    sim.fails(of("share-fetch", "A", json!({})), ErrorKind::WrongState, "not a share group");
}
