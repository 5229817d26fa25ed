//! The default `min.insync.replicas` of the clusters that Highwater sets up.

use anyhow::Result;
use serde_json::json;
use testkit::model::{Action, ClusterSetup, Condition};
use testkit::real::{Cluster, ClusterBuilder};

use super::control_api::{JSON, Up, http, up_with};
use super::scenario_files::{Project, assert_contains};
use crate::support::{Presets, TIMEOUT, load, permit};

/// Runs a tool against `up`, and returns what it prints.
fn tool(up: &Up, name: &str, options: &str) -> String {
    let words = format!("{name} --bootstrap-server {} {options}", up.bootstrap);
    Project::new(&[]).run(&words, None, 0)
}

#[test]
fn up_acknowledges_no_write_that_only_the_leader_has() {
    let _permit = permit::shared();
    let up = up_with(&load::fast_options());
    for action in [
        json!({"create-topic": {"topic": "orders", "replicas": [[1, 2, 3]]}}),
        json!({"create-topic": {"topic": "single", "replicas": [[1]]}}),
        json!({"produce": {"topic": "orders", "values": ["kept"]}}),
        json!({"cut": {"from": 1, "to": "any", "plane": "data"}}),
        // A follower that has every record would stay in the ISR.
        json!({"produce": {"topic": "orders", "values": ["unsafe"], "acks": 1}}),
        json!({"wait": {"topic": "orders", "isr": [1]}}),
        json!({"produce": {"topic": "orders", "values": ["lost"], "error": "NOT_ENOUGH_REPLICAS"}}),
        json!({"produce": {"topic": "single", "values": ["a"]}}),
    ] {
        let (status, body) =
            http(&up.control, "POST", "/actions", JSON, action.to_string().as_bytes());
        assert_eq!(status, 200, "{action}: {body}");
    }
    up.process.interrupt();
}

#[test]
fn a_killed_last_leader_serves_its_records_alone_and_one_that_lost_power_names_the_awaited_broker()
{
    let _permit = permit::shared();
    let mut up = up_with(&load::fast_options());
    for action in [
        json!({"create-topic": {"topic": "orders", "replicas": [[1, 2, 3]]}}),
        json!({"produce": {"topic": "orders", "values": ["a", "b"]}}),
        json!({"stop": 2}),
        json!({"kill": 3}),
        json!({"wait": {"topic": "orders", "isr": [1]}}),
        json!({"kill": 1}),
        json!({"wait": {"topic": "orders", "leader": "none"}}),
        json!({"start": 1}),
        json!({"wait": {"topic": "orders", "node": 1, "high_watermark": 2, "own_isr": [1]}}),
        json!({"consume": {"topic": "orders", "values": ["a", "b"]}}),
        json!({"power-loss": 1}),
        json!({"start": 1}),
    ] {
        let (status, body) =
            http(&up.control, "POST", "/actions", JSON, action.to_string().as_bytes());
        assert_eq!(status, 200, "{action}: {body}");
    }
    up.process.wait_for_output("brokers={3}");
    up.process.interrupt();
}

#[test]
fn stored_data_gets_the_default_when_it_grows_and_keeps_what_the_user_chose() {
    const DEFAULTS: &str = "--entity-type brokers --entity-default";
    let _permit = permit::shared();
    let directory = tempfile::tempdir().expect("a directory");
    let data = format!("--data={}", directory.path().display());
    let start = |options: &[&str], expected: i32| {
        let up = up_with(&[&load::fast_options(), &[data.as_str()][..], options].concat());
        let printed = tool(&up, "configs", &format!("--describe {DEFAULTS}"));
        assert_contains(&printed, &[&format!(" min.insync.replicas={expected} ")]);
        up
    };
    start(&["--brokers=2"], 1).process.interrupt();
    let up = start(&["--brokers=3"], 2);
    tool(&up, "configs", &format!("--alter --add-config min.insync.replicas=1 {DEFAULTS}"));
    up.process.interrupt();
    // That is also what the directories of earlier releases have.
    start(&[], 1).process.interrupt();
    start(&["--set=min.insync.replicas=2"], 2).process.interrupt();
    start(&["--set=min.insync.replicas=1"], 1).process.interrupt();
}

#[test]
fn a_builder_has_the_default_unless_it_gets_a_setting_or_a_scenarios_cluster() -> Result<()> {
    let _permit = permit::shared();
    let min_isr = |builder: ClusterBuilder| -> Result<_> {
        let builder = builder.in_one_process().with_faults(true).timeout(TIMEOUT);
        let mut cluster = builder.fast_failover().start()?;
        cluster.perform(&Action::create_topic("orders", &[&[1, 2, 3]], &[]))?;
        cluster.wait(Condition::on("orders", 0).isr(&[1, 2, 3]))?;
        cluster.wait_for("the leader's view", |cluster| {
            let snapshot = cluster.snapshot(false);
            let min_isr =
                snapshot.partition("orders", 0).and_then(|partition| partition.replica(1)?.min_isr);
            Ok(min_isr.ok_or("no min ISR".to_owned()))
        })
    };
    assert_eq!(min_isr(Cluster::builder())?, 2);
    assert_eq!(min_isr(Cluster::builder().set("min.insync.replicas", 1))?, 1);
    assert_eq!(min_isr(Cluster::builder().setup(&ClusterSetup::default()))?, 1);
    Ok(())
}
