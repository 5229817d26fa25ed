//! `kafka-console-share-consumer`, `kafka-share-groups` and `kafka-features`.

use std::process::Command;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use testkit::model::Action;
use testkit::real::Cluster;

use super::quick_cluster;
use crate::support::model::leader_of;
use crate::support::process::{Process, stdout_of, text};
use crate::support::topics::produce;
use crate::support::{kafka, permit, retry};

const CONSUMER: &str = "consumer.ConsoleShareConsumer";
const GROUPS: &str = "consumer.group.ShareGroupCommand";
const FEATURES: &str = "FeatureCommand";

/// A cluster in which the group `workers` reads the topic `jobs`. Each of its two partitions holds
/// three records.
struct Tools {
    cluster: Cluster,
}

impl Tools {
    fn start() -> Result<Tools> {
        let mut cluster = quick_cluster().start()?;
        cluster.perform(&Action::create_topic("jobs", &[&[1, 2, 3], &[2, 3, 1]], &[]))?;
        for partition in 0..2 {
            let mut leader = cluster.client(leader_of(&cluster, "jobs", partition)?)?;
            produce(&mut leader, "jobs", partition, &[b"a", b"b", b"c"]);
        }
        let tools = Tools { cluster };
        let config = "--alter --group workers --add-config share.auto.offset.reset=earliest";
        tools.run("ConfigCommand", config);
        Ok(tools)
    }

    fn command(&self, class: &str, arguments: &str) -> Command {
        let mut command = kafka::tool(class, &self.cluster.bootstrap());
        command.args(arguments.split(' '));
        command
    }

    /// Runs a tool that must succeed. Returns its lines, with single spaces between the columns.
    fn run(&self, class: &str, arguments: &str) -> Vec<String> {
        let output = stdout_of(&mut self.command(class, arguments));
        assert!(!output.contains("Error"), "{arguments}:\n{output}");
        let lines = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        lines.filter(|words| !words.is_empty()).map(|words| words.join(" ")).collect()
    }

    /// Runs a tool that must fail with `expected` in its output.
    fn expect_failure(&self, class: &str, arguments: &str, expected: &str) -> Result<()> {
        let output = self.command(class, arguments).output()?;
        let output = text(&output.stdout) + &text(&output.stderr);
        ensure!(output.contains(expected), "{arguments}:\n{output}");
        Ok(())
    }

    fn groups(&self, arguments: &str) -> Vec<String> {
        self.run(GROUPS, &format!("{arguments} --timeout 60000"))
    }

    /// Consumes all six records with the console consumer.
    fn consume(&self, options: &str) {
        let limits = "--max-messages 6 --timeout-ms 60000";
        let mut values =
            self.run(CONSUMER, &format!("--topic jobs --group workers {limits}{options}"));
        values.sort();
        assert_eq!(values, ["a", "a", "b", "b", "c", "c"]);
    }

    /// The lag of each partition.
    fn lags(&self) -> Vec<String> {
        let lines = self.groups("--describe --group workers --offsets");
        let rows = lines.iter().filter(|line| line.starts_with("workers jobs "));
        rows.filter_map(|row| Some(row.rsplit(' ').next()?.to_owned())).collect()
    }

    /// Repeats a description until one of its rows ends with `expected`.
    fn wait_for_row(&self, view: &str, expected: &str) {
        retry(expected, || {
            let lines = self.groups(&format!("--describe --group workers {view}"));
            ensure!(lines.iter().any(|line| line.ends_with(expected)), "{lines:#?}");
            Ok(())
        });
    }
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tools_consume_describe_reset_and_delete() -> Result<()> {
    let _permit = permit::heavy();
    let tools = Tools::start()?;
    tools.consume("");
    assert_eq!(tools.groups("--list"), ["workers"]);
    assert_eq!(tools.groups("--list --state"), ["GROUP STATE", "workers Empty"]);
    assert_eq!(tools.lags(), ["0", "0"]);

    let mut member = Process::spawn(&mut tools.command(CONSUMER, "--topic jobs --group workers"));
    tools.wait_for_row("--state", "Stable 1");
    tools.wait_for_row("--members", "console-share-consumer 2 jobs:0,1");
    let reset = "--reset-offsets --group workers --topic jobs --execute";
    tools.expect_failure(GROUPS, &format!("{reset} --to-earliest"), "is not empty")?;
    tools.expect_failure(GROUPS, "--delete --group workers", "not EMPTY")?;
    // Not SIGINT: the JVM ignores it if its parent did.
    member.stop(Signal::TERM);
    assert_eq!(member.stdout(), "", "accepted records were delivered again");
    tools.wait_for_row("--state", "Empty 0");

    tools.groups(&format!("{reset} --to-offset 1"));
    assert_eq!(
        tools.groups("--describe --group workers"),
        ["GROUP TOPIC PARTITION START-OFFSET LAG", "workers jobs 0 1 2", "workers jobs 1 1 2"]
    );
    tools.groups(&format!("{reset} --to-earliest"));
    assert_eq!(tools.lags(), ["3", "3"]);
    tools.consume(" --reject");
    assert_eq!(tools.lags(), ["0", "0"]);

    let deleted = tools.groups("--delete-offsets --group workers --topic jobs");
    assert_eq!(deleted, ["TOPIC STATUS", "jobs Successful"]);
    assert_eq!(tools.lags(), [""; 0]);
    tools.consume("");
    tools.groups("--delete --group workers");
    assert_eq!(tools.groups("--list"), [""; 0]);
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka"]
fn the_feature_tool_disables_and_enables_share_groups() -> Result<()> {
    let _permit = permit::heavy();
    let tools = Tools::start()?;
    let expect_level = |level: u8| {
        let row = format!(
            "Feature: share.version SupportedMinVersion: 0 SupportedMaxVersion: 1 \
             FinalizedVersionLevel: {level} "
        );
        retry("the feature level", || {
            let lines = tools.run(FEATURES, "describe");
            ensure!(lines.iter().any(|line| line.starts_with(&row)), "{lines:#?}");
            Ok(())
        });
    };
    expect_level(1);
    tools.run(FEATURES, "disable --feature share.version");
    expect_level(0);
    let consume = "--topic jobs --group workers --timeout-ms 60000 --max-messages 1";
    tools.expect_failure(CONSUMER, consume, "UnsupportedVersionException")?;
    tools.run(FEATURES, "upgrade --feature share.version=1");
    expect_level(1);
    tools.consume("");
    Ok(())
}
