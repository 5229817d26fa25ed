//! Faults of the remote tier, and the checks of a log that is partly in it.

use protocol::{NodeId, Offset, TopicPartition, Uuid};
use serde_json::{Value, json};
use testkit::model::ErrorKind;
use testkit::sim::SimSetup;

use crate::actions::Sim;

fn cluster() -> Sim {
    let mut setup = SimSetup::new(1)
        .set("remote.log.storage.system.enable", true)
        .set("remote.log.manager.task.interval.ms", 100)
        .set("log.cleaner.backoff.ms", 300);
    setup.cluster.controllers = Some(1);
    let mut sim = Sim(setup.start().unwrap());
    sim.0.wait_until_all_live().unwrap();
    sim
}

/// The topic `t` on brokers 1 and 2, with a and b only in the tier, and c in the local log.
fn tiered() -> Sim {
    let mut sim = cluster();
    let config = json!({ "remote.storage.enable": true, "local.retention.ms": 1 });
    sim.ok(json!({ "create-topic": { "topic": "t", "replicas": [[1, 2]], "config": config } }));
    sim.produce(&["a", "b"]);
    for node in [1, 2] {
        sim.ok(json!({ "wait": { "topic": "t", "node": node, "min_local_log_start": 1 } }));
    }
    sim.ok(json!({ "set-config": { "topic": "t", "config": { "local.retention.ms": -2 } } }));
    sim.produce(&["c"]);
    sim.ok(json!({ "expect": { "topic": "t", "log_start": 0, "local_log_start": 2 } }));
    sim
}

fn tier_faults(sim: &Sim) -> Vec<(bool, Option<u64>)> {
    let nodes = sim.0.snapshot(false).nodes;
    nodes.iter().map(|node| (node.tier_unavailable, node.tier_latency_ms)).collect()
}

fn consume(expected: &str, value: Value) -> Value {
    json!({ "consume": { "topic": "t", "offset": 0, expected: value } })
}

#[test]
fn tier_faults_add_up_and_outlast_heal_and_restarts() {
    let mut sim = tiered();
    sim.ok(json!({ "slow-tier": { "latency_ms": 200 } }));
    let before = sim.0.now();
    sim.ok(consume("values", json!(["a", "b", "c"])));
    assert!(sim.0.now().since(before).as_millis() >= 200, "virtual time");

    sim.ok(json!({ "fail-tier": { "node": "leader:t" } }));
    sim.ok(json!("heal"));
    sim.ok(json!("rolling-restart"));
    sim.ok(json!({ "move-leader": { "topic": "t", "to": 1 } }));
    let (slow, none) = ((false, Some(200)), (false, None));
    assert_eq!(tier_faults(&sim), [(true, Some(200)), slow, slow, none]);
    sim.ok(consume("error", json!("UNKNOWN_SERVER_ERROR")));
    sim.ok(json!({ "consume": { "topic": "t", "offset": 2, "values": ["c"] } }));

    sim.ok(json!({ "repair-tier": { "node": 1 } }));
    assert_eq!(tier_faults(&sim), [none, slow, slow, none]);
    sim.ok(consume("values", json!(["a", "b", "c"])));
    sim.ok(json!("reset"));
    assert_eq!(tier_faults(&sim), [none; 4]);
}

#[test]
fn tier_faults_need_a_broker_with_tiered_storage() {
    let mut sim = Sim::new();
    let remedy = "start it with remote.log.storage.system.enable=true";
    for action in [json!("fail-tier"), json!({ "slow-tier": { "latency_ms": 1 } })] {
        sim.fails(action, ErrorKind::WrongState, remedy);
    }
    sim.fails(json!({ "fail-tier": { "node": 3000 } }), ErrorKind::Invalid, "not a broker");
    sim.fails(json!({ "slow-tier": { "latency_ms": 0 } }), ErrorKind::Invalid, "latency_ms");
    let snapshot = json!(sim.0.snapshot(false)).to_string();
    assert!(!snapshot.contains("tier") && !snapshot.contains("local_log_start"), "{snapshot}");
}

#[test]
fn checks_read_the_tier_or_report_that_they_could_not() {
    let mut sim = tiered();
    let intact = json!({ "expect": { "topic": "t", "values": ["a", "b", "c"], "lost": [] } });
    sim.ok(intact.clone());
    assert_eq!(sim.tally(), "3 acknowledged, 0 lost, 0 duplicated");
    let read = sim.ok(json!({ "read-replica": { "topic": "t" } }));
    assert_eq!(read.records.unwrap().len(), 1);
    assert!(read.warning.unwrap().contains("below offset 2"));

    // Only a read of the tier can show that offset 0 has another value.
    sim.0.engine().ledger().acknowledged("t", 0, 0, &["x".to_owned()]);
    sim.ok(json!({ "expect": { "topic": "t", "lost": ["x"] } }));
    assert_eq!(sim.tally(), "4 acknowledged, 1 lost, 0 duplicated");

    sim.ok(json!({ "slow-tier": { "latency_ms": 2000 } }));
    let short = sim.ok(consume("values", json!([])));
    assert!(short.warning.unwrap().contains("at offset 0 returned no records"));

    let unread =
        "4 acknowledged, 0 lost, 0 duplicated; not counted: 3 that could not be read from the tier";
    sim.ok(json!("fail-tier"));
    let cause = "lost: expected [], actual unknown: node 1 cannot read offset 0 from the tier";
    sim.fails(intact, ErrorKind::ExpectationFailed, cause);
    assert_eq!(sim.tally(), unread);
    sim.ok(json!("repair-tier"));
    sim.ok(json!({ "kill": 1 }));
    sim.ok(json!({ "kill": 2 }));
    assert_eq!(sim.tally(), unread);
}

#[test]
fn the_files_reveal_tiering_that_a_client_has_turned_on() {
    let mut sim = cluster();
    sim.ok(json!({ "create-topic": { "topic": "t", "replicas": [[1]] } }));
    sim.produce(&["a", "b"]);
    for (key, value) in [("remote.storage.enable", "true"), ("local.retention.ms", "1")] {
        let request = testkit_client::set_config_request(2, "t", key, value);
        sim.0.call(protocol::NodeId(1), 1, request).unwrap();
    }
    sim.ok(json!({ "sleep": 5000 }));
    sim.ok(json!({ "kill": 1 }));
    let unread =
        "2 acknowledged, 0 lost, 0 duplicated; not counted: 2 that could not be read from the tier";
    assert_eq!(sim.tally(), unread);
}

/// KAFKA-16105, where a broker that got a partition back could not rebuild its state from the tier.
#[test]
fn r04_a_reassignment_can_return_a_partition_to_its_former_broker() {
    let mut sim = tiered();
    sim.ok(json!({ "set-config": { "topic": "t", "config": { "local.retention.ms": 1 } } }));
    let mut values = vec!["a", "b", "c"];
    for (replicas, value) in [([2, 3], "d"), ([1, 3], "e"), ([2, 1], "f")] {
        let end = values.len();
        sim.ok(json!({ "wait": { "topic": "t", "min_local_log_start": end } }));
        sim.ok(json!({ "reassign": { "topic": "t", "replicas": replicas } }));
        sim.ok(json!({ "wait": { "topic": "t", "isr": replicas } }));
        sim.ok(json!({ "move-leader": { "topic": "t", "to": replicas[0] } }));
        sim.ok(json!({ "expect": { "topic": "t", "log_start": 0, "local_log_start": end } }));
        sim.produce(&[value]);
        values.push(value);
        sim.ok(consume("values", json!(values)));
    }
}

#[test]
fn actions_on_files_refuse_records_that_are_only_in_the_tier() {
    let mut sim = tiered();
    let corrupt = json!({ "corrupt-records": { "topic": "t", "offset": 1 } });
    sim.fails(corrupt, ErrorKind::WrongState, "from the local log start 2");
    let lose = |count| json!({ "lose-records": { "topic": "t", "count": count } });
    sim.fails(lose(2), ErrorKind::WrongState, "has only 1 in local segments");
    sim.ok(lose(1));
    sim.ok(json!({ "expect": { "topic": "t", "values": ["a", "b"], "lost": ["c"] } }));
}

/// The topic `t` on brokers 1 to 3, all in the tier. The brokers in `stopped` have a value of the key
/// k, and missed its tombstone, which has since been removed. Also returns the log end offset.
fn tiered_after_compaction(stopped: &[i32]) -> (Sim, i64) {
    let mut sim = cluster();
    let config = json!({ "cleanup.policy": "compact", "delete.retention.ms": 1000,
        "segment.ms": 200, "min.cleanable.dirty.ratio": 0, "min.insync.replicas": 1 });
    sim.ok(json!({ "create-topic": { "topic": "t", "replicas": [[1, 2, 3]], "config": config } }));
    sim.ok(json!({ "produce": { "topic": "t", "key": "k", "values": ["deleted"] } }));
    for node in stopped {
        sim.ok(json!({ "stop": node }));
    }
    sim.ok(json!({ "produce": { "topic": "t", "key": "k", "tombstone": true } }));
    sim.ok(json!({ "produce": { "topic": "t", "key": "j", "values": ["kept"] } }));
    let end = sim.ok(json!({ "compact": { "topic": "t", "offset": 1 } })).offset.unwrap() + 1;
    let tiered = json!({ "remote.storage.enable": true, "local.retention.ms": 1 });
    for config in [json!({ "cleanup.policy": "delete" }), tiered] {
        sim.ok(json!({ "set-config": { "topic": "t", "config": config } }));
    }
    sim.ok(json!({ "wait": { "topic": "t", "min_local_log_start": end } }));
    (sim, end)
}

/// Broker 3 starts from the leader that removed the tombstone, and broker 2 from broker 3.
#[test]
fn r04_a_replica_that_missed_a_tombstone_starts_from_the_tier_without_the_deleted_key() {
    let (mut sim, end) = tiered_after_compaction(&[2, 3]);
    for (node, isr) in [(3, json!([1, 3])), (2, json!([1, 2, 3]))] {
        sim.ok(json!({ "start": node }));
        sim.ok(json!({ "wait": { "topic": "t", "isr": isr } }));
        sim.ok(json!({ "move-leader": { "topic": "t", "to": node } }));
        sim.ok(json!({ "expect": { "topic": "t", "log_start": 0, "local_log_start": end } }));
        for (key, values) in [("k", json!([])), ("j", json!(["kept"]))] {
            sim.ok(json!({ "consume": { "topic": "t", "key": key, "values": values } }));
        }
    }
}

#[test]
fn r04_a_replica_that_starts_from_the_tier_keeps_its_removal_offset() {
    let (mut sim, _) = tiered_after_compaction(&[]);
    let removal_offset = |sim: &Sim| {
        let replicas = &sim.0.node(NodeId(2)).running().unwrap().broker.replicas;
        let partition = replicas.partition(&TopicPartition::new("t", 0), Uuid::ZERO).unwrap();
        partition.lock().log.removal_offset()
    };
    assert_eq!(removal_offset(&sim), Offset(2));
    sim.ok(json!({ "stop": 2 }));
    let last = sim.ok(json!({ "produce": { "topic": "t", "values": ["new"] } })).offset.unwrap();
    sim.ok(json!({ "wait": { "topic": "t", "min_local_log_start": last + 1 } }));
    sim.ok(json!({ "start": 2 }));
    sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2, 3] } }));
    assert_eq!(removal_offset(&sim), Offset(2));
}

#[test]
fn a_read_that_includes_the_tier_returns_every_record_or_fails() {
    let mut sim = tiered();
    let read = |node: i32| json!({ "read-replica": { "topic": "t", "node": node, "tier": true } });
    sim.ok(json!({ "slow-tier": { "latency_ms": 300 } }));
    for node in [1, 2] {
        let outcome = sim.ok(read(node));
        let values = outcome.records.unwrap().into_iter().map(|record| record.value.unwrap());
        assert_eq!(Vec::from_iter(values), ["a", "b", "c"]);
        assert_eq!(outcome.warning, None);
    }
    sim.ok(json!({ "slow-tier": { "latency_ms": 5000 } }));
    sim.fails(read(1), ErrorKind::Timeout, "node 1 cannot read offset 0 from the tier");
    sim.ok(json!("fail-tier"));
    sim.fails(read(1), ErrorKind::WrongState, "node 1 cannot read offset 0 from the tier");
    sim.ok(json!("repair-tier"));
    sim.ok(json!({ "kill": 2 }));
    sim.fails(read(2), ErrorKind::WrongState, "from the tier (the node is not running)");
}

#[test]
fn t11_an_empty_follower_accepts_a_batch_that_overlaps_its_deleted_records() {
    let mut sim = cluster();
    let config = json!({ "min.insync.replicas": 1, "unclean.leader.election.enable": true });
    sim.ok(json!({ "create-topic": { "topic": "t", "replicas": [[1, 2]], "config": config } }));
    let replace_leader = |sim: &mut Sim, old, new| {
        sim.ok(json!({ "stop": old }));
        sim.ok(json!({ "start": new }));
        sim.ok(json!({ "wait": { "topic": "t", "leader": new } }));
    };
    sim.ok(json!({ "stop": 2 }));
    sim.produce(&["a", "b", "c"]);
    replace_leader(&mut sim, 1, 2);
    sim.produce(&["x", "y"]);
    sim.produce(&["z"]);
    sim.ok(json!({ "delete-records": { "topic": "t", "before": 2 } }));
    replace_leader(&mut sim, 2, 1);
    sim.ok(json!({ "start": 2 }));
    sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2] } }));
}
