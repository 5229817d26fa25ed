//! The actions of group members: `join-group`, `poll` and `commit-offsets`.

use serde_json::{Value, json};
use testkit::model::ErrorKind;

use crate::actions::Sim;

fn join(topic: &str, consumer: &str) -> Value {
    json!({ "join-group": { "topic": topic, "group": "g", "consumer": consumer } })
}

fn commit(consumer: &str) -> Value {
    json!({ "commit-offsets": { "topic": "t", "consumer": consumer } })
}

#[test]
fn every_join_is_a_rebalance_that_skips_expired_members() {
    let mut sim = Sim::new();
    assert_eq!(sim.ok(join("t", "B")).summary, "generation 1: B has [0]");
    assert_eq!(sim.ok(join("t", "A")).summary, "generation 2: A has [0], B has []");
    assert_eq!(sim.ok(join("t", "A")).summary, "generation 3: A has [0], B has []");
    sim.ok(json!({ "expire-member": { "group": "g", "client_id": "A" } }));
    assert_eq!(sim.ok(join("t", "B")).summary, "generation 4: B has [0]");
    assert_eq!(sim.ok(join("t", "A")).summary, "generation 5: A has [0], B has []");
}

#[test]
fn a_commit_needs_a_member_with_a_position_and_a_group_has_one_topic() {
    let mut sim = Sim::new();
    sim.fails(commit("A"), ErrorKind::WrongState, "use join-group first");
    sim.ok(join("t", "A"));
    sim.fails(commit("A"), ErrorKind::WrongState, "no position to commit");
    sim.ok(json!({ "create-topic": { "topic": "u" } }));
    sim.fails(join("u", "B"), ErrorKind::WrongState, "use one group for each topic");
}
