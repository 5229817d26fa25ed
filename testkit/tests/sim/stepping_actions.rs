//! The actions that choose the order of events. The model checker's replays cover each task.

use serde_json::json;
use testkit::model::ErrorKind;

use crate::actions::Sim;

#[test]
fn deliver_lets_one_followers_fetch_pass_and_keeps_the_hold() {
    let mut sim = Sim::new();
    sim.ok(json!({ "hold": { "message": "Fetch" } }));
    sim.ok(json!({ "sleep": 400 }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["a"], "acks": 1 } }));
    sim.ok(json!({ "deliver": { "message": "Fetch", "from": 3 } }));
    sim.ok(json!({ "expect": { "topic": "t", "node": 3, "log_end": 1, "high_watermark": 0 } }));
    sim.ok(json!({ "expect": { "topic": "t", "node": 2, "log_end": 0 } }));
}

#[test]
fn lost_counts_a_pending_produce_once_it_is_acknowledged() {
    let mut sim = Sim::new();
    sim.ok(json!({ "isolate": 1 }));
    sim.ok(json!({ "produce": { "topic": "t", "node": 1, "values": ["a"], "acks": 1, "pending": true } }));
    sim.ok(json!({ "wait": { "topic": "t", "not_leader": 1 } }));
    sim.ok(json!({ "expect": { "topic": "t", "lost": ["a"] } }));
}

#[test]
fn a_step_that_cannot_be_taken_names_the_cause() {
    use ErrorKind::*;
    let mut sim = Sim::new();
    sim.ok(json!({ "kill": 3 }));
    for (action, kind, cause) in [
        (json!({ "deliver": { "message": "Fetch" } }), WrongState, "needs a `hold` of Fetch"),
        (json!({ "deliver": { "message": "Fetch", "count": 0 } }), Invalid, "from 1 to 1000"),
        (json!({ "deliver": { "message": "raft", "next": true } }), Invalid, "applies to requests"),
        (json!({ "deliver": { "message": "Fetch", "from": 9 } }), NotFound, "node 9"),
        (json!({ "run-task": { "task": "retention", "node": 1 } }), Invalid, "needs `topic`"),
        (json!({ "run-task": { "task": "rebalance", "node": 1 } }), Invalid, "takes no `node`"),
        (
            json!({ "run-task": { "task": "retention", "node": 3, "topic": "t" } }),
            WrongState,
            "is down",
        ),
        (
            json!({ "run-task": { "task": "delete-records", "node": 2, "topic": "t" } }),
            WrongState,
            "does not lead",
        ),
        (json!({ "run-task": { "task": "reassign", "topic": "t" } }), Invalid, "needs `replicas`"),
        (
            json!({ "run-task": { "task": "cancel-reassignment", "topic": "t" } }),
            WrongState,
            "NO_REASSIGNMENT_IN_PROGRESS",
        ),
        (
            json!({ "run-task": { "task": "repeat-alter-partition", "node": 2 } }),
            WrongState,
            "no AlterPartition request",
        ),
    ] {
        sim.fails(action, kind, cause);
    }
}
