//! Runs a scenario file on Apache Kafka.

use std::process::Command;

use anyhow::Result;

use crate::support::process::stdout_of;
use crate::support::{BINARY, kafka, permit};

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
