//! `highwater what-if`. `kafka_rules::what_if` compares its rows with Apache Kafka.

use serde_json::{Value, json};

use super::scenario_files::{Project, assert_contains};

const SOUND: &str = "
version: 1
title: t
cluster: {brokers: 6, controllers: 3, racks: [a, b, c], config: {min.insync.replicas: 2}}
topics:
  orders: {partitions: 12}
";

/// Broker 2 is behind, and broker 0 has the only copy of some groups.
const CARELESS: &str = "
version: 1
title: t
cluster: {brokers: [0, 1, 2], controllers: [0, 1, 2], racks: [a, a, b]}
topics:
  orders: {replicas: [[0, 1, 2], [1, 2, 0]], config: {min.insync.replicas: 2}}
  logs: {replicas: [[1, 2], [1, 2]], config: {unclean.leader.election.enable: true}}
  eligible: {replicas: [[1, 2]], config: {min.insync.replicas: 2}}
  offline: {replicas: [[1, 2]]}
  __consumer_offsets: {replicas: [[0], [1, 0]]}
  __share_group_state: {replicas: [[1]]}
observed:
  isr: {orders-0: [0, 1], logs-1: [1], eligible-0: [1], offline-0: []}
  elr: {eligible-0: [2]}
  groups: [b, c]
";

fn report(file: &str, options: &str, status: i32) -> Value {
    let project = Project::new(&[("a.yaml", file)]);
    let output =
        project.command(format!("what-if a.yaml --json {options}").trim(), None).output().unwrap();
    let report = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(output.status.code(), Some(status), "{report:#}");
    report
}

fn effects(rows: &Value) -> Vec<String> {
    let line = |row: &Value| format!("{} {}", row["effect"], row["partitions"]).replace('"', "");
    rows.as_array().unwrap().iter().map(line).collect()
}

#[test]
fn a_sound_cluster_survives_each_broker_and_rack_but_not_two() {
    let printed = Project::new(&[("a.yaml", SOUND)]).run("what-if a.yaml", None, 0);
    let verdict = [
        "broker 6: nothing stops",
        "rack c: nothing stops",
        "112 partitions and 9 failures. Failures that stop something: 0",
    ];
    assert_contains(&printed, &verdict);
    assert_contains(
        &printed,
        &["Kafka 4.4.0's rules", "not checked: the ISRs", "placement of __consumer_offsets"],
    );
    let two = &report(SOUND, "--fail rack:a --fail 3001", 1)["failures"][0];
    assert_eq!(
        [&two["failure"], &two["nodes"]],
        [&json!("rack a, controller 3001"), &json!([1, 4, 3000, 3001])]
    );
    let rows = &report(SOUND, "--fail 2,3", 1)["failures"][0]["rows"];
    assert_eq!(effects(rows)[0], "rejects-acks-all [orders-0,orders-1,orders-6,orders-7]");
    assert_contains(rows[0]["cause"].as_str().unwrap(), &["too many of their replicas"]);
    assert_eq!(
        effects(&report(SOUND, "--fail 3000,3001", 1)["failures"][0]["rows"]),
        ["no-quorum []"]
    );
}

#[test]
fn rows_start_from_the_copied_state() {
    let report = report(CARELESS, "", 1);
    let before = [
        "no-leader [offline-0]",
        "rejects-acks-all [eligible-0]",
        "one-copy [__consumer_offsets-0,__share_group_state-0]",
        "one-copy [logs-1]",
    ];
    assert_eq!(effects(&report["before"]), before);
    assert_contains(report["before"][1]["cause"].as_str().unwrap(), &["out of sync"]);
    let [zero, one] = [0, 1].map(|index| &report["failures"][index]["rows"]);
    let expected = [
        "rejects-acks-all [orders-0]",
        "no-group-coordinator [__consumer_offsets-0]",
        "one-copy [__consumer_offsets-1]",
    ];
    assert_eq!(effects(zero), expected);
    assert_contains(zero[0]["cause"].as_str().unwrap(), &["out of sync"]);
    assert_eq!(zero[1]["ids"], json!(["b"]));
    let expected = [
        "unclean-election [logs-1]",
        "rejects-acks-all [orders-0]",
        "no-share-coordinator [__share_group_state-0]",
        "one-copy [logs-0,__consumer_offsets-1]",
    ];
    assert_eq!(effects(one), expected);
    let without_elr = self::report(&CARELESS.replace("eligible-0: [2]", ""), "--fail 1", 1);
    assert_eq!(effects(&without_elr["failures"][0]["rows"])[0], "no-leader [eligible-0]");
}

#[test]
fn what_has_stopped_already_neither_hides_nor_adds_a_row() {
    let file = "{version: 1, title: t, cluster: {brokers: 5, controllers: 3, config: {min.insync.replicas: 2}}, \
        topics: {t: {replicas: [[4, 1, 2]]}, single: {replicas: [[2]]}, __consumer_offsets: {replicas: [[1, 4, 5]]}}, \
        observed: {down: [4, 5]}}";
    let report = report(file, "--fail 1", 1);
    assert_eq!(
        effects(&report["before"]),
        ["no-group-coordinator [__consumer_offsets-0]", "one-copy [single-0]"]
    );
    let expected = ["rejects-acks-all [t-0]", "no-group-coordinator [__consumer_offsets-0]"];
    assert_eq!(effects(&report["failures"][0]["rows"]), expected);
    assert_eq!(self::report(file, "--fail 3000", 0)["before"], report["before"]);
    assert_contains(&report["not_checked"].to_string(), &["before 3.7", "single-0"]);
}

#[test]
fn every_row_is_a_scenario_that_passes() {
    let (project, report) = (Project::new(&[("a.yaml", CARELESS)]), report(CARELESS, "", 1));
    let sections = report["failures"].as_array().unwrap().iter().map(|failure| &failure["rows"]);
    let rows = Vec::from_iter(
        sections.chain([&report["before"]]).flat_map(|rows| rows.as_array().unwrap()),
    );
    assert!(rows.len() > 15);
    for row in rows {
        let scenario = project.run(&format!("what-if a.yaml --row {}", row["row"]), None, 0);
        assert_contains(&scenario, &[row["summary"].as_str().unwrap(), "rules: kafka", "expect:"]);
        Project::new(&[("row.yaml", &scenario)]).run("scenario run row.yaml", None, 0);
    }
}

#[test]
fn a_large_cluster_is_checked_and_a_larger_one_refused() {
    let file = |brokers: usize, topics: usize| {
        let topics = String::from_iter(
            (0..topics).map(|index| format!("  t{index}: {{partitions: 100}}\n")),
        );
        SOUND
            .replace("brokers: 6", &format!("brokers: {brokers}"))
            .replace("  orders: {partitions: 12}\n", &topics)
    };
    let large = report(&file(30, 100), "", 0);
    assert_eq!(
        (&large["partitions"], large["failures"].as_array().unwrap().len()),
        (&json!(10_100), 33)
    );
    for (file, limit) in [(file(65, 1), "1 to 64"), (file(30, 501), "limit of 50000 partitions")] {
        assert_contains(report(&file, "", 2)["error"].as_str().unwrap(), &[limit]);
    }
}

#[test]
fn mistakes_have_no_result() {
    for (old, new, options, cause) in [
        ("", "", "--fail 7", "no node 7; the nodes are [0, 1, 2]"),
        ("", "", "--fail rack:c", "no node is in rack c"),
        ("", "", "--fail controller", "expected node ids"),
        ("", "", "--fail 1 --row 99", "the result has 8 rows"),
        ("orders-0: [0, 1]", "orders-2: [0]", "--json", "no partition orders-2"),
        ("logs-1: [1]", "logs-1: [0]", "--json", "distinct members of its replicas"),
        ("groups: [b, c]", "down: [9]", "--json", "observed.down has node 9"),
        ("groups:", "group:", "--json", "did you mean `groups`"),
        ("brokers: [0, 1, 2]", "brokers: [0, 1, 2, 1]", "--json", "node 1 is listed twice"),
    ] {
        let project = Project::new(&[("a.yaml", &CARELESS.replace(old, new))]);
        assert_contains(&project.run(&format!("what-if a.yaml {options}"), None, 2), &[cause]);
    }
}
