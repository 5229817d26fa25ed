//! Consumer groups with third-party clients: eager, cooperative, static and KIP-848 members join,
//! leave and are killed. The steps and their checks are in `cli/tests/programs/group_story.py`.

use crate::support::clients::{run_client, script};
use crate::support::{Presets, cluster, permit};

/// Runs the script's scenarios concurrently; all of them if `scenarios` is empty.
fn run(name: &str, scenarios: &[&str]) {
    let _permit = permit::shared();
    let cluster = cluster().fast_groups().start().expect("a cluster");
    run_client(script(name, &cluster.bootstrap(), scenarios));
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_classic_members_join_leave_and_crash() {
    run(
        "group_confluent.py",
        &["range", "cooperative-sticky", "static-range", "static-cooperative"],
    );
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_kip_848_members_join_leave_and_crash() {
    run("group_confluent.py", &["consumer", "static-consumer"]);
}

#[test]
#[ignore = "needs kafka-python and confluent-kafka"]
fn kafka_python_members_join_leave_and_crash() {
    run("group_kafka_python.py", &[]);
}

#[test]
#[ignore = "needs aiokafka and confluent-kafka"]
fn aiokafka_range_and_round_robin_members_join_leave_and_crash() {
    run("group_aiokafka.py", &["range", "roundrobin"]);
}

#[test]
#[ignore = "needs aiokafka and confluent-kafka"]
fn aiokafka_sticky_and_static_members_join_leave_and_crash() {
    run("group_aiokafka.py", &["sticky", "static"]);
}

#[test]
#[ignore = "needs Node.js, kafkajs and confluent-kafka"]
fn kafkajs_members_join_leave_and_crash() {
    run("group_kafkajs.py", &[]);
}
