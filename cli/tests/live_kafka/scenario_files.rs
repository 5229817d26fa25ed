//! Runs a scenario file on Apache Kafka.

use std::process::Command;

use anyhow::Result;
use testkit::model::Action;
use testkit::real::{KafkaCluster, NodeState};

use crate::support::process::stdout_of;
use crate::support::{BINARY, kafka, permit, retry, wait_for};

const FILE: &str = "
version: 1
title: The only broker restarts under a dedicated controller
cluster: {brokers: 1, preset: fast}
topics: {t: }
steps:
  - produce: {topic: t, values: [a]}
  - kill: 1
  - start: 1
  - wait: {topic: t, leader: 1, values: [a]}
";

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn file_with_the_fast_preset_and_a_command_runs_on_kafka() -> Result<()> {
    let _permit = permit::exclusive();
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("a.yaml"), FILE)?;
    let mut command = Command::new(BINARY);
    command.env("REFKAFKA", kafka::launcher());
    command.current_dir(&dir).args(["scenario", "run", "a.yaml", "--kafka", "--"]);
    let printed = stdout_of(command.args(["printenv", "HIGHWATER_BOOTSTRAP"]));
    assert!(printed.contains("\n127.0.0.1:") && printed.ends_with("result: PASSED\n"), "{printed}");
    Ok(())
}

const ALL_STOPPED: &str = "
version: 1
title: Every broker is stopped
cluster: {brokers: 1, preset: fast}
topics: {t: }
steps:
  - produce: {topic: t, values: [a]}
  - stop: 1
  - expect: {topic: t, lost: []}
";

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn nothing_is_claimed_about_a_topic_while_every_broker_is_stopped() -> Result<()> {
    let _permit = permit::exclusive();
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("a.yaml"), ALL_STOPPED)?;
    let mut command = Command::new(BINARY);
    command.env("REFKAFKA", kafka::launcher()).current_dir(&dir);
    let output = command.args(["scenario", "run", "a.yaml", "--kafka"]).output()?;
    let printed = String::from_utf8(output.stdout)?;
    assert!(printed.contains("cannot tell whether t-0 exists, because no broker"), "{printed}");
    assert!(!printed.contains("0 lost") && printed.contains("not counted"), "{printed}");
    Ok(())
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn a_kafka_broker_that_cannot_start_is_not_shown_as_running() -> Result<()> {
    let _permit = permit::exclusive();
    let mut kafka = KafkaCluster::start(&KafkaCluster::script()?, 1, false, &[])?;
    kafka.perform(&Action::kill(1))?;
    let _taken = retry("the port", || Ok(std::net::TcpListener::bind(kafka.address(1))?));
    assert_eq!(kafka.perform(&Action::start(1))?.summary, "node 1 is starting");
    wait_for("the broker to exit", || kafka.state(1) == NodeState::HasFailed);
    Ok(())
}
