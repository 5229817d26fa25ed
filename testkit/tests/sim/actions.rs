//! The action engine on simulated clusters. Actions are written as JSON, as in scenario files.

use std::collections::BTreeSet;

use replication::trace::{Event, Why};
use serde_json::{Value, json};
use testkit::client::{epoch_end_request, responses};
use testkit::model::snapshot::State;
use testkit::model::{Action, Error, ErrorKind, Outcome};
use testkit::sim::{SimSetup, Simulation};

pub(crate) struct Sim(pub Simulation);

impl Sim {
    /// Three brokers and the topic `t`, with dedicated controllers or a combined quorum.
    pub(crate) fn start(seed: u64, controllers: i32, replicas: &[i32], min_isr: i32) -> Self {
        let mut simulation =
            crate::support::with_controllers(SimSetup::new(seed), controllers).unwrap();
        simulation.wait_until_all_live().unwrap();
        let mut sim = Self(simulation);
        let config = json!({ "min.insync.replicas": min_isr });
        sim.ok(
            json!({ "create-topic": { "topic": "t", "replicas": [replicas], "config": config } }),
        );
        sim
    }

    pub(crate) fn new() -> Self {
        Self::start(1, 1, &[1, 2, 3], 2)
    }

    fn perform(&mut self, action: &Value) -> Result<Outcome, Error> {
        self.0.perform(&Action::from_json(action.clone())?)
    }

    #[track_caller]
    pub(crate) fn ok(&mut self, action: Value) -> Outcome {
        let result = self.perform(&action);
        assert!(result.is_ok(), "{action}: {}", result.unwrap_err());
        result.unwrap()
    }

    #[track_caller]
    pub(crate) fn fails(&mut self, action: Value, kind: ErrorKind, expected: &str) {
        let error = self.perform(&action).unwrap_err();
        assert!(error.kind == kind && error.message.contains(expected), "{error:?}");
    }

    #[track_caller]
    pub(crate) fn produce(&mut self, values: &[&str]) {
        self.ok(json!({ "produce": { "topic": "t", "values": values } }));
    }

    pub(crate) fn tally(&mut self) -> String {
        self.0.check_everything().unwrap();
        self.0.engine().clone().tally(&mut self.0.driver()).unwrap().to_string()
    }
}

#[test]
fn a_wait_for_the_isr_does_not_accept_the_membership_from_before_a_crash() {
    for (seed, crash) in (1..=6).zip(["kill", "wipe", "power-loss"].into_iter().cycle()) {
        let mut sim = Sim::start(seed, 1, &[1, 2, 3], 2);
        sim.produce(&["a"]);
        sim.ok(json!({ crash: 2 }));
        let wait = json!({ "wait": { "topic": "t", "isr": [1, 2, 3], "timeout_ms": 10 } });
        sim.fails(wait, ErrorKind::Timeout, "node 2 has not confirmed");
        sim.ok(json!({ "start": 2 }));
        sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2, 3] } }));
        sim.ok(json!({ "expect": { "topic": "t", "node": 2, "values": ["a"], "timeout_ms": 0 } }));
        sim.ok(json!({ "move-leader": { "topic": "t", "to": 2 } }));
    }
}

#[test]
fn errors_name_a_pending_election_and_a_lost_quorum() {
    let mut sim = Sim::new();
    let kill = json!({ "kill": "leader:t" });
    sim.ok(kill.clone());
    sim.fails(kill, ErrorKind::WrongState, "until the controller elects another broker");
    sim.ok(json!({ "kill": "controller" }));
    let create = json!({ "create-topic": { "topic": "u" } });
    sim.fails(create, ErrorKind::Timeout, "there is no active controller");
}

#[test]
fn an_isolated_leader_serves_clients_and_loses_what_it_acknowledged_alone() {
    let mut sim = Sim::new();
    sim.produce(&["a", "b"]);
    assert_eq!(sim.ok(json!({ "isolate": "leader:t" })).node, Some(1));
    sim.ok(json!({ "produce": { "topic": "t", "acks": 1, "node": 1, "values": ["doomed"] } }));
    sim.ok(json!({ "wait": { "topic": "t", "leader": 2 } }));
    sim.ok(json!({ "expect": { "topic": "t", "node": 1, "role": "leader", "log_end": 3 } }));
    sim.produce(&["c"]);
    sim.ok(json!("heal"));
    sim.ok(json!({ "wait": { "topic": "t", "isr": [3, 2, 1] } }));
    sim.ok(json!({ "expect": { "topic": "t", "node": 1, "values": ["a", "b", "c"] } }));
    sim.ok(json!({ "expect": { "topic": "t", "lost": ["doomed"], "duplicated": [] } }));
    assert_eq!(sim.tally(), "4 acknowledged, 1 lost, 0 duplicated");
}

#[test]
fn lose_records_removes_exactly_the_last_records_from_every_replica() {
    let values = ["a", "b", "c", "d", "e"];
    let mut seed = 0;
    for (controllers, replicas, min_isr) in [
        (1, &[1, 2, 3][..], 2),
        (0, &[1, 2, 3], 1),
        (0, &[3, 1, 2], 3),
        (1, &[2, 1], 1),
        (0, &[2], 1),
    ] {
        // The cut is inside a batch, between batches, and at the start of the log.
        for count in [1, 3, 5] {
            seed += 1;
            let mut sim = Sim::start(seed, controllers, replicas, min_isr);
            sim.ok(json!({ "create-topic": { "topic": "other" } }));
            sim.ok(json!({ "produce": { "topic": "other", "values": ["kept"] } }));
            sim.produce(&values[..2]);
            sim.produce(&values[2..]);
            let old_epoch = sim.0.snapshot(false).partition("t", 0).unwrap().leader_epoch;
            let lost = sim.ok(json!({ "lose-records": { "topic": "t", "count": count } }));
            let (kept, gone) = values.split_at(values.len() - count);
            let reported: Vec<String> =
                lost.records.unwrap().into_iter().filter_map(|record| record.value).collect();
            assert_eq!(reported, gone);
            assert_eq!(lost.offset, Some(kept.len() as i64));
            for node in replicas {
                let now = json!({ "topic": "t", "node": node, "values": kept, "timeout_ms": 0 });
                sim.ok(json!({ "expect": now }));
            }
            sim.ok(json!({ "expect": { "topic": "t", "isr": replicas, "live": [1, 2, 3] } }));
            // This is how a consumer at offset 5 detects the truncation (KIP-320).
            let leader = protocol::NodeId(lost.node.unwrap());
            let response = sim.0.call(leader, 4, epoch_end_request("t", 0, -1, old_epoch)).unwrap();
            assert_eq!(responses::of_epoch_end(response).unwrap().2, kept.len() as i64);
            let next = json!({ "topic": "t", "values": ["z"], "offset": kept.len() });
            sim.ok(json!({ "produce": next }));
            sim.ok(json!({ "expect": { "topic": "t", "lost": gone } }));
            sim.ok(json!({ "expect": { "topic": "other", "values": ["kept"], "isr": [1, 2, 3] } }));
            assert_eq!(sim.tally(), format!("7 acknowledged, {count} lost, 0 duplicated"));
            let events = sim.0.events_since(0);
            let is_unclean = |why| matches!(why, Why::UncleanElection | Why::LastKnownLeader);
            assert!(events.iter().any(|entry| is_unclean(entry.event.why())), "seed {seed}");
            let truncated = events.iter().filter(|it| matches!(it.event, Event::Truncated { .. }));
            let truncated: BTreeSet<_> = truncated.map(|entry| entry.node).collect();
            assert_eq!(truncated.len(), replicas.len() - 1, "seed {seed}");
        }
    }
}

#[test]
fn lose_records_changes_nothing_unless_it_can_succeed() {
    let mut sim = Sim::new();
    sim.produce(&["a", "b"]);
    let lose = |count: u64| json!({ "lose-records": { "topic": "t", "count": count } });
    sim.fails(lose(3), ErrorKind::WrongState, "cannot lose 3 records: t-0 has only 2");
    sim.ok(json!({ "expect": { "topic": "t", "leader": 1, "isr": [1, 2, 3], "lost": [] } }));
    sim.ok(json!({ "kill": 3 }));
    sim.fails(lose(1), ErrorKind::WrongState, "node 3 is down; start it first");
}

#[test]
fn move_leader_keeps_the_replica_order_and_rolling_restart_keeps_the_records() {
    for controllers in [0, 1] {
        let mut sim = Sim::start(2, controllers, &[1, 2, 3], 2);
        sim.produce(&["a"]);
        for (to, leader) in [(None, 2), (None, 3), (Some(3), 3), (Some(1), 1)] {
            let moved = sim.ok(json!({ "move-leader": { "topic": "t", "to": to } }));
            assert_eq!(moved.node, Some(leader));
            sim.ok(json!({ "produce": { "topic": "t", "node": leader, "values": ["b"] } }));
            let snapshot = sim.0.snapshot(false);
            let replicas = &snapshot.partition("t", 0).unwrap().replicas;
            assert_eq!(replicas.iter().map(|replica| replica.node).collect::<Vec<_>>(), [1, 2, 3]);
        }
        sim.ok(json!("rolling-restart"));
        assert!((1..=3).all(|id| sim.0.node(protocol::NodeId(id)).running().unwrap().life == 2));
        sim.ok(json!({ "expect": { "topic": "t", "isr": [1, 2, 3] } }));
        assert_eq!(sim.tally(), "5 acknowledged, 0 lost, 0 duplicated");
    }
}

#[test]
fn failed_waits_and_expectations_report_the_state() {
    let mut sim = Sim::new();
    sim.produce(&["a"]);
    let state =
        "leader: expected 2, actual 1 (t-0: leader 1, epoch 0, ISR [1, 2, 3]; node 1: leader";
    let wait = json!({ "wait": { "topic": "t", "leader": 2, "timeout_ms": 100 } });
    sim.fails(wait, ErrorKind::Timeout, state);
    let values = json!({ "expect": { "topic": "t", "node": 2, "values": ["b"] } });
    sim.fails(values, ErrorKind::ExpectationFailed, "values of node 2: expected [b], actual [a]");
    let follower = json!({ "produce": { "topic": "t", "node": 2, "values": ["b"] } });
    sim.fails(follower, ErrorKind::ExpectationFailed, "actual NOT_LEADER_OR_FOLLOWER");
    sim.fails(json!({ "wait": { "topic": "t", "leader": 9 } }), ErrorKind::NotFound, "no node 9");
    sim.fails(json!({ "kill": "leader:tt" }), ErrorKind::NotFound, "topic tt does not exist");
    sim.fails(json!({ "thaw": 1 }), ErrorKind::WrongState, "is running, but must be frozen");
    sim.fails(json!({ "create-topic": { "topic": "t" } }), ErrorKind::WrongState, "ALREADY_EXISTS");
    // An expectation does not wait for a failover.
    sim.ok(json!({ "kill": 1 }));
    let early = json!({ "expect": { "topic": "t", "leader": 2 } });
    sim.fails(early, ErrorKind::ExpectationFailed, "node 1: down");
}

#[test]
fn named_faults_are_counted_and_released_independently() {
    let mut sim = Sim::new();
    sim.ok(json!({ "hold": { "name": "fetches", "message": "Fetch", "from": 3 } }));
    sim.ok(json!({ "wait": { "fault": "fetches", "hits": 1 } }));
    sim.fails(json!({ "release": { "name": "fetchs" } }), ErrorKind::NotFound, "mean fetches?");
    sim.ok(json!({ "release": { "name": "fetches" } }));
    sim.ok(json!({ "expect": { "fault": "fetches", "hits": 1 } }));
    sim.ok(json!({ "cut": { "name": "one", "from": 3 } }));
    sim.ok(json!({ "cut": { "name": "two", "from": 3, "to": 3000 } }));
    sim.ok(json!({ "release": { "name": "one" } }));
    sim.ok(json!({ "wait": { "live": [1, 2] } }));
    sim.ok(json!({ "release": { "name": "two" } }));
    sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2, 3] } }));
    sim.ok(json!({ "slow": { "from": 1, "to": 2, "latency_ms": 200 } }));
    let start = sim.0.now();
    sim.produce(&["a"]);
    assert!(sim.0.now().since(start).as_millis() >= 200);
}

#[test]
fn roles_resolve_to_the_nodes_that_have_them() {
    let mut sim = Sim::new();
    let coordinator = sim.ok(json!({ "freeze": "coordinator:billing" })).node;
    assert_eq!(coordinator, sim.0.coordinates("billing").map(|node| node.get()));
    assert_eq!(sim.ok(json!({ "kill": "controller" })).node, Some(3000));
    sim.ok(json!({ "expect": { "controller": "none" } }));
    sim.fails(json!({ "kill": "controller" }), ErrorKind::WrongState, "no active controller");
}

#[test]
fn losing_the_last_copy_is_reported_as_lost_records_and_not_as_a_violation() {
    let mut sim = Sim::new();
    sim.produce(&["a"]);
    for action in ["power-loss", "start"] {
        for node in 1..=3 {
            sim.ok(json!({ action: node }));
        }
    }
    sim.ok(json!({ "wait": { "topic": "t", "isr": [1, 2, 3], "leader": "any", "lost": ["a"] } }));
    assert_eq!(sim.tally(), "1 acknowledged, 1 lost, 0 duplicated");
}

#[test]
fn produce_waits_for_a_restarted_leader_to_be_replaced() {
    let mut sim = Sim::new();
    sim.ok(json!({ "kill": 1 }));
    sim.ok(json!({ "start": 1 }));
    assert_eq!(sim.ok(json!({ "produce": { "topic": "t", "values": ["a"] } })).node, Some(2));
}

#[test]
fn reset_makes_a_broken_cluster_reusable() {
    let mut sim = Sim::new();
    sim.produce(&["old"]);
    sim.ok(json!({ "slow-disk": { "node": "coordinator:g", "latency_ms": 50 } }));
    for action in [json!({ "isolate": 1 }), json!({ "full-disk": 2 }), json!({ "freeze": 3 })] {
        sim.ok(action);
    }
    sim.ok(json!({ "kill": "controller" }));
    sim.ok(json!("reset"));
    let snapshot = sim.0.snapshot(true);
    assert!(snapshot.nodes.iter().all(|node| node.state == State::Running));
    assert_eq!(snapshot.topics, []);
    sim.ok(json!({ "create-topic": { "topic": "t", "config": { "min.insync.replicas": 3 } } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["new"], "offset": 0 } }));
    sim.ok(json!({ "set-config": { "topic": "t", "config": { "max.message.bytes": 10 } } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["x"], "error": "MESSAGE_TOO_LARGE" } }));
    assert_eq!(sim.tally(), "1 acknowledged, 0 lost, 0 duplicated");
}

#[test]
fn client_faults_apply_to_produce_actions_and_a_retry_shows_as_a_duplicate() {
    let mut sim = Sim::new();
    let fault = json!({ "name": "ack", "action": "drop-response", "node": "leader:t", "count": 1 });
    sim.ok(json!({ "client-fault": fault }));
    // The engine's own requests must not use up the fault.
    sim.ok(json!({ "create-topic": { "topic": "other" } }));
    sim.ok(json!({ "produce": { "topic": "t", "values": ["a"], "error": "NETWORK_EXCEPTION" } }));
    sim.produce(&["a"]);
    sim.ok(json!({ "expect": { "topic": "t", "duplicated": ["a"], "fault": "ack", "hits": 1 } }));
    assert_eq!(sim.tally(), "1 acknowledged, 0 lost, 1 duplicated");
}

#[test]
fn a_read_waits_for_the_metadata_instead_of_denying_the_topic() {
    let mut sim = Sim::start(1, 0, &[1, 2, 3], 2);
    sim.produce(&["a"]);
    // A restarted node has no metadata until a controller is elected, which this delays.
    sim.ok(json!({ "slow": { "latency_ms": 60 } }));
    for operation in ["kill", "start"] {
        for node in 1..=3 {
            sim.ok(json!({ operation: node }));
        }
    }
    let snapshot = sim.0.snapshot(false);
    assert!(snapshot.stale && snapshot.topics.is_empty(), "{snapshot:?}");
    sim.ok(json!({ "set-config": { "topic": "t", "config": { "retention.ms": -1 } } }));
    sim.fails(json!({ "read-replica": { "topic": "u" } }), ErrorKind::NotFound, "does not exist");
}

#[test]
fn nothing_is_claimed_about_a_topic_that_no_node_reports() {
    let mut sim = Sim::new();
    sim.produce(&["a"]);
    for node in [1, 2, 3, 3000] {
        sim.ok(json!({ "kill": node }));
    }
    let unknown = "cannot tell whether t-0 exists, because no broker responds";
    sim.fails(json!({ "read-replica": { "topic": "t" } }), ErrorKind::Timeout, unknown);
    let intact = json!({ "expect": { "topic": "t", "lost": [] } });
    sim.fails(intact, ErrorKind::ExpectationFailed, unknown);
    let on = |node: i32| json!({ "read-replica": { "topic": "t", "node": node } });
    assert_eq!(sim.ok(on(1)).records.unwrap().len(), 1);
    sim.fails(on(3000), ErrorKind::NotFound, "node 3000 has no log of t-0");
    let count =
        "1 acknowledged; losses and duplicates not counted, because no node reports 1 partition";
    assert_eq!(sim.tally(), count);
}
