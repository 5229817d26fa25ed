//! What health checks, init containers and start scripts do around a cluster's start.

use std::net::TcpListener;

use testkit::model::Action;

use super::{expect, run, tool};
use crate::support::process::Process;
use crate::support::{cluster, permit};

#[test]
fn init_steps_wait_for_a_cluster_that_is_down() {
    let _permit = permit::shared();
    let mut cluster = cluster().start().unwrap();
    let servers = cluster.bootstrap();
    for node in cluster.nodes() {
        cluster.perform(&Action::kill(node)).unwrap();
    }
    let lines = [
        format!("cub kafka-ready -b {servers} 3 90"),
        format!(
            "kafka-topics.sh --bootstrap-server {servers} --create --topic t --replication-factor 3"
        ),
    ];
    let mut steps = lines.map(|line| Process::spawn(&mut tool(&line)));
    steps.iter_mut().for_each(|step| step.wait_for_output("WARN retrying"));
    for node in cluster.nodes() {
        cluster.perform(&Action::start(node)).unwrap();
    }
    for step in &mut steps {
        assert!(step.wait().success(), "{}", step.output());
    }
    assert_eq!(steps[1].stdout(), "Created topic t.\n");
    let versions = run(&format!("kafka-broker-api-versions --bootstrap-server {servers}"));
    assert!(versions.contains("\tProduce(0): 0 to 13 [usable: 13],\n"), "{versions}");
    let (_, error) = expect(1, &format!("cub kafka-ready -b {servers} 4 1"), "");
    assert!(error.contains("timed out after 1000 ms"), "{error}");
}

#[test]
fn a_health_check_fails_if_the_broker_does_not_respond() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let (_, error) =
        expect(1, &format!("kafka-broker-api-versions --bootstrap-server {address}"), "");
    assert!(error.contains(&address), "{error}");
}

#[test]
fn a_consumer_suspects_a_stopped_cluster_only_if_no_broker_has_responded() {
    let _permit = permit::shared();
    // The offsets topic cannot be created, so the group has no coordinator.
    let cluster = cluster().brokers(1).set("offsets.topic.replication.factor", 3).start().unwrap();
    let unused = format!("127.0.0.1:{}", testkit::real::free_ports(1).unwrap()[0]);
    let consumers = [(cluster.bootstrap(), false), (unused, true)].map(|(servers, is_down)| {
        let line = format!("highwater consume --bootstrap-server {servers} --topic t --group g");
        (Process::spawn(&mut tool(&line)), is_down)
    });
    for (mut consumer, is_down) in consumers {
        consumer.wait_for_output(if is_down { "is the cluster running?" } else { "WARN retrying" });
        let output = consumer.output();
        assert_eq!(output.contains("is the cluster running?"), is_down, "{output}");
    }
}
