//! A confirmed DeleteRecords holds on every replica that ever leads (I02). The checker also fails
//! these tests if a later leader starts below the deleted offset (INV-I19).

use anyhow::Result;
use protocol::NodeId;
use serde_json::{Value, json};
use testkit::HistoricalBug;
use testkit::sim::{SimSetup, bugs};

use crate::actions::Sim;

const CONTROLLER: i32 = 3000;

/// Three brokers and a controller.
fn empty_cluster(allows_loss: bool) -> Sim {
    let mut setup = SimSetup::new(1)
        .set("remote.log.storage.system.enable", true)
        .set("remote.log.manager.task.interval.ms", 100);
    (setup.cluster.brokers, setup.cluster.controllers) = (3, Some(1));
    setup.model.unclean_elections = allows_loss;
    let mut sim = Sim(with!(setup, full_check = true).start().unwrap());
    sim.0.wait_until_all_live().unwrap();
    sim
}

fn cluster(replicas: &[i32], config: Value) -> Sim {
    let mut sim = empty_cluster(false);
    on_topic(&mut sim, "create-topic", json!({ "replicas": [replicas], "config": config }));
    sim
}

fn with_min_isr(min_isr: i32) -> Sim {
    cluster(&[1, 2, 3], json!({ "min.insync.replicas": min_isr }))
}

/// Performs `action` on `t`.
#[track_caller]
fn on_topic(sim: &mut Sim, action: &str, mut arguments: Value) {
    arguments["topic"] = json!("t");
    sim.ok(json!({ action: arguments }));
}

/// Writes each value in a batch of its own, as its own key.
#[track_caller]
fn write(sim: &mut Sim, values: &[&str]) {
    for value in values {
        on_topic(sim, "produce", json!({ "acks": "all", "key": value, "values": [value] }));
    }
}

fn stop(sim: &mut Sim, nodes: &[i32]) {
    nodes.iter().for_each(|node| _ = sim.ok(json!({ "stop": node })));
}

fn start(sim: &mut Sim, nodes: &[i32]) {
    nodes.iter().for_each(|node| _ = sim.ok(json!({ "start": node })));
}

fn elect_uncleanly(sim: &mut Sim, node: i32) {
    start(sim, &[node]);
    sim.ok(json!({ "wait": { "live": [node] } }));
    on_topic(sim, "elect", json!({ "unclean": true }));
    on_topic(sim, "wait", json!({ "leader": node }));
}

/// Waits until all three brokers are in sync, and serve exactly `values` from offset `start` on.
#[track_caller]
fn assert_all_serve(sim: &mut Sim, start: usize, values: &[&str]) {
    on_topic(sim, "wait", json!({ "isr": [1, 2, 3] }));
    for node in 1..=3 {
        let end = start + values.len();
        on_topic(sim, "wait", json!({ "node": node, "log_start": start, "high_watermark": end }));
        on_topic(sim, "consume", json!({ "node": node, "offset": start, "values": values }));
        let deleted = json!({ "node": node, "offset": start - 1, "error": "OFFSET_OUT_OF_RANGE" });
        on_topic(sim, "consume", deleted);
    }
}

/// Deletes a and b while only broker 1 runs, and stops it. Broker 3 is eligible.
fn delete_behind_followers(sim: &mut Sim) {
    write(sim, &["a", "b", "c"]);
    stop(sim, &[2, 3]);
    on_topic(sim, "delete-records", json!({ "before": 2, "log_start": 2 }));
    stop(sim, &[1]);
}

#[test]
fn i02_a_replica_that_missed_a_deletion_applies_it_before_it_leads() {
    for config in [
        json!({ "min.insync.replicas": 2 }),
        json!({ "min.insync.replicas": 2, "cleanup.policy": "compact,delete" }),
        json!({ "min.insync.replicas": 2, "remote.storage.enable": true, "local.retention.ms": 1 }),
    ] {
        let mut sim = cluster(&[1, 2, 3], config);
        delete_behind_followers(&mut sim);
        stop(&mut sim, &[CONTROLLER]);
        start(&mut sim, &[CONTROLLER, 3]);
        on_topic(&mut sim, "wait", json!({ "leader": 3 }));
        on_topic(&mut sim, "list-offsets", json!({ "at": "earliest", "offset": 2 }));
        start(&mut sim, &[1, 2]);
        assert_all_serve(&mut sim, 2, &["c"]);
    }
}

#[test]
fn i02_a_follower_serves_no_deleted_record_before_it_has_reached_a_leader() {
    let mut sim = with_min_isr(2);
    delete_behind_followers(&mut sim);
    start(&mut sim, &[2]);
    sim.ok(json!({ "wait": { "live": [2] } }));
    on_topic(&mut sim, "expect", json!({ "leader": "none" }));
    on_topic(
        &mut sim,
        "consume",
        json!({ "node": 2, "offset": 1, "error": "OFFSET_OUT_OF_RANGE" }),
    );
}

#[test]
fn i02_a_restored_backup_of_the_only_replica_has_no_deleted_record() -> Result<()> {
    for backed_up in [1, 3] {
        let (mut sim, values) = (empty_cluster(true), ["a", "b", "c"]);
        on_topic(&mut sim, "create-topic", json!({ "replicas": [[1]] }));
        write(&mut sim, &values[..backed_up]);
        let backup = sim.0.back_up(NodeId(1));
        write(&mut sim, &values[backed_up..]);
        on_topic(&mut sim, "delete-records", json!({ "log_start": 3 }));
        stop(&mut sim, &[1]);
        sim.0.restore(NodeId(1), &backup)?;
        start(&mut sim, &[1]);
        on_topic(&mut sim, "wait", json!({ "leader": 1, "log_start": 3 }));
        on_topic(&mut sim, "produce", json!({ "values": ["d"], "offset": 3 }));
        on_topic(&mut sim, "consume", json!({ "values": ["d"] }));
    }
    Ok(())
}

#[test]
fn i02_an_unclean_leader_with_a_short_log_reuses_no_deleted_offset() {
    for config in [
        json!({ "min.insync.replicas": 1 }),
        json!({ "min.insync.replicas": 1, "cleanup.policy": "compact,delete" }),
        json!({ "min.insync.replicas": 1, "remote.storage.enable": true, "local.retention.ms": 1 }),
    ] {
        let mut sim = cluster(&[1, 2, 3], config);
        write(&mut sim, &["a"]);
        stop(&mut sim, &[3]);
        write(&mut sim, &["b", "c", "lost"]);
        on_topic(&mut sim, "delete-records", json!({ "before": 3 }));
        stop(&mut sim, &[2, 1]);
        elect_uncleanly(&mut sim, 3);
        write(&mut sim, &["new"]);
        sim.ok(json!({ "kill": 3 }));
        on_topic(&mut sim, "wait", json!({ "leader": "none" }));
        elect_uncleanly(&mut sim, 3);
        start(&mut sim, &[1, 2]);
        assert_all_serve(&mut sim, 3, &["new"]);
    }
}

#[test]
fn i02_nothing_is_deleted_or_confirmed_without_the_controller() {
    let mut sim = with_min_isr(2);
    write(&mut sim, &["a", "b", "c"]);
    sim.ok(json!({ "kill": CONTROLLER }));
    let deletion = json!({ "node": 1, "before": 2, "error": "REQUEST_TIMED_OUT" });
    on_topic(&mut sim, "delete-records", deletion);
    on_topic(&mut sim, "consume", json!({ "node": 1, "offset": 0, "values": ["a", "b", "c"] }));
    // The outcome was unknown, and the leader keeps trying.
    start(&mut sim, &[CONTROLLER]);
    assert_all_serve(&mut sim, 2, &["c"]);
}

#[test]
fn i02_a_deletion_outlives_a_reassignment_but_not_its_topic() {
    let mut sim = cluster(&[1], json!({}));
    write(&mut sim, &["a", "b", "c"]);
    on_topic(&mut sim, "delete-records", json!({ "before": 2 }));
    on_topic(&mut sim, "reassign", json!({ "replicas": [2] }));
    on_topic(&mut sim, "wait", json!({ "leader": 2, "isr": [2] }));
    let deletions = sim.0.partition_image("t", 0).unwrap().deletions;
    assert_eq!(deletions.map(|deletions| deletions.below.get()), Some(2));
    on_topic(&mut sim, "delete-topic", json!({}));
    on_topic(&mut sim, "create-topic", json!({ "replicas": [[2]] }));
    on_topic(&mut sim, "produce", json!({ "values": ["new"], "offset": 0 }));
    on_topic(&mut sim, "consume", json!({ "values": ["new"] }));
}

/// A cluster that behaves like release 0.6.0 during `before_upgrade`.
fn upgraded(min_isr: i32, before_upgrade: impl FnOnce(&mut Sim)) -> Sim {
    let mut sim = empty_cluster(false);
    bugs::enable(&[HistoricalBug::DeletionNotCommitted]);
    let config = json!({ "min.insync.replicas": min_isr });
    on_topic(&mut sim, "create-topic", json!({ "replicas": [[1, 2, 3]], "config": config }));
    before_upgrade(&mut sim);
    bugs::enable(&[]);
    sim.0.continue_after_violations();
    sim
}

#[test]
fn i02_replicas_from_an_earlier_release_adopt_the_highest_log_start_offset() {
    let mut sim = upgraded(2, delete_behind_followers);
    start(&mut sim, &[3, 2]);
    on_topic(&mut sim, "wait", json!({ "leader": 3, "isr": [2, 3], "log_start": 0 }));
    write(&mut sim, &["d"]);
    start(&mut sim, &[1]);
    assert_all_serve(&mut sim, 2, &["c", "d"]);
    // Until broker 1 returned, nothing knew of the deletion.
    assert!(!sim.0.violations().is_empty());
    assert!(sim.0.violations().iter().all(|violation| violation.invariant == "I19"));
}

#[test]
fn i02_a_leader_commits_the_log_start_offset_that_it_has_from_an_earlier_release() {
    let mut sim = upgraded(2, delete_behind_followers);
    start(&mut sim, &[1]);
    on_topic(&mut sim, "wait", json!({ "leader": 1 }));
    sim.ok(json!({ "sleep": 1000 }));
    stop(&mut sim, &[1]);
    start(&mut sim, &[3]);
    on_topic(&mut sim, "wait", json!({ "leader": 3, "log_start": 2 }));
    assert_eq!(sim.0.violations(), []);
}

#[test]
fn i02_an_offset_from_an_earlier_release_deletes_no_record_that_was_written_since() {
    let mut sim = upgraded(1, |sim| {
        write(sim, &["a"]);
        stop(sim, &[2, 3]);
        write(sim, &["b", "c"]);
        on_topic(sim, "delete-records", json!({ "log_start": 3 }));
        stop(sim, &[1]);
    });
    elect_uncleanly(&mut sim, 3);
    write(&mut sim, &["x", "y", "z"]);
    start(&mut sim, &[1]);
    on_topic(&mut sim, "wait", json!({ "isr": [1, 3] }));
    sim.ok(json!({ "sleep": 1000 }));
    on_topic(&mut sim, "consume", json!({ "node": 3, "offset": 1, "values": ["x", "y", "z"] }));
}
