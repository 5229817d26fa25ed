//! Kafka's console consumer and consumer group tool against Highwater, with both group protocols.

use std::process::Command;
use std::time::Instant;

use rustix::process::Signal;
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::model::leader_of;
use crate::support::process::{Process, stdout_of};
use crate::support::topics::produce;
use crate::support::{Presets, TIMEOUT, cluster, kafka, permit};

const GROUPS: &str = "consumer.group.ConsumerGroupCommand";
const TOPIC: &str = "tooled";
const RECORDS: usize = 30;

/// A cluster with a populated topic.
struct Tools {
    cluster: Cluster,
}

impl Tools {
    fn start() -> Tools {
        let mut cluster = cluster().fast_groups().start().expect("a cluster");
        cluster
            .perform(&Action::create_topic(TOPIC, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], &[]))
            .expect("a topic");
        let tools = Tools { cluster };
        tools.write();
        tools
    }

    /// Produces ten records to each partition.
    fn write(&self) {
        let values: Vec<String> =
            (0..RECORDS / 3).map(|number| format!("record {number}")).collect();
        let values: Vec<&[u8]> = values.iter().map(String::as_bytes).collect();
        for partition in 0..3 {
            let leader = leader_of(&self.cluster, TOPIC, partition).expect("a leader");
            let mut client = self.cluster.client(leader).expect("a client");
            produce(&mut client, TOPIC, partition, &values);
        }
    }

    fn command(&self, class: &str, arguments: &[&str]) -> Command {
        let mut command = kafka::tool(class, &self.cluster.bootstrap());
        command.args(arguments);
        command
    }

    /// Runs a tool that must succeed, and returns its stdout.
    fn run(&self, class: &str, arguments: &[&str]) -> String {
        let out = stdout_of(&mut self.command(class, arguments));
        assert!(!out.contains("Error:"), "{arguments:?}:\n{out}");
        out
    }

    fn groups(&self, arguments: &[&str]) -> String {
        self.run(GROUPS, &[arguments, &["--timeout", "60000"]].concat())
    }

    /// Reads this many records as a member of the group.
    fn consume(&self, group: &str, count: usize, protocol: &str) {
        let (count, protocol) = (count.to_string(), format!("group.protocol={protocol}"));
        let arguments = [
            "--topic",
            TOPIC,
            "--group",
            group,
            "--from-beginning",
            "--max-messages",
            &count,
            "--timeout-ms",
            "60000",
            "--consumer-property",
            &protocol,
        ];
        let out = self.run(kafka::CONSOLE_CONSUMER, &arguments);
        let read = out.lines().filter(|line| line.starts_with("record ")).count();
        assert_eq!(read.to_string(), count, "{out}");
    }

    /// Starts a member that runs until it is signalled.
    fn start_member(&self, group: &str, protocol: &str) -> Process {
        let protocol = format!("group.protocol={protocol}");
        let arguments = ["--topic", TOPIC, "--group", group, "--consumer-property", &protocol];
        let mut command = self.command(kafka::CONSOLE_CONSUMER, &arguments);
        Process::spawn(&mut command)
    }

    /// Repeats the group command until its output contains all of `words`.
    fn wait_for(&self, arguments: &[&str], words: &[&str]) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let out = self.groups(arguments);
            if words.iter().all(|word| out.contains(word)) {
                return out;
            }
            assert!(Instant::now() < deadline, "no {words:?} in {out}");
        }
    }
}

/// Parses `--describe` output into rows of partition, committed offset, log end offset and lag.
fn rows(described: &str) -> Vec<[String; 4]> {
    let rows = described.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let at = words.iter().position(|word| *word == TOPIC)?;
        let row: Vec<String> = words.get(at + 1..at + 5)?.iter().map(|w| (*w).to_owned()).collect();
        row.try_into().ok()
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort();
    rows
}

fn expected(committed: &str, lag: &str) -> Vec<[String; 4]> {
    let end = (RECORDS / 3).to_string();
    let row = |partition: usize| {
        [partition.to_string(), committed.to_owned(), end.clone(), lag.to_owned()]
    };
    (0..3).map(row).collect()
}

/// Lists, describes, resets and deletes one group.
fn tools_work(protocol: &str) {
    let _permit = permit::heavy();
    let tools = Tools::start();
    let group = format!("by-{protocol}");
    tools.consume(&group, RECORDS, protocol);
    assert!(tools.groups(&["--list"]).lines().any(|line| line.trim() == group));
    let described = tools.groups(&["--describe", "--group", &group]);
    assert_eq!(rows(&described), expected("10", "0"), "{described}");
    tools.wait_for(&["--describe", "--group", &group, "--state"], &["Empty"]);

    let mut member = tools.start_member(&group, protocol);
    let state = ["--describe", "--group", &group, "--state"];
    tools.wait_for(&state, &["Stable", if protocol == "classic" { "range" } else { "uniform" }]);
    let members = ["--describe", "--group", &group, "--members", "--verbose"];
    let members = tools.wait_for(&members, &["console-consumer", "tooled:0,1,2"]);
    println!("{members}");
    let output = tools.command(GROUPS, &["--delete", "--group", &group]).output().expect("runs");
    let out = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(out.contains("GroupNotEmptyException"), "{out}");
    // Not SIGINT: the JVM ignores it if its parent did.
    member.stop(Signal::TERM);
    tools.wait_for(&state, &["Empty"]);

    let reset = ["--reset-offsets", "--group", &group, "--topic", TOPIC, "--to-offset", "4"];
    tools.groups(&[&reset[..], &["--execute"]].concat());
    let described = tools.groups(&["--describe", "--group", &group]);
    assert_eq!(rows(&described), expected("4", "6"), "{described}");
    tools.consume(&group, 18, protocol);
    let one = format!("{TOPIC}:1");
    tools.groups(&["--delete-offsets", "--group", &group, "--topic", &one]);
    let described = tools.groups(&["--describe", "--group", &group]);
    let left: Vec<_> = rows(&described).into_iter().filter(|row| row[1] == "10").collect();
    assert_eq!(left.len(), 2, "{described}");
    tools.groups(&["--delete", "--group", &group]);
    assert!(!tools.groups(&["--list"]).contains(&group));
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tools_manage_a_classic_group() {
    tools_work("classic");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tools_manage_a_kip_848_group() {
    tools_work("consumer");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn the_java_consumer_gets_partitions_that_a_late_heartbeat_was_granted() -> anyhow::Result<()> {
    use crate::real::group_heartbeats::{Grant, NAME, member_consumes_after};

    let _permit = permit::heavy();
    member_consumes_after(Grant::ArrivesLate, |bootstrap| {
        let mut command = kafka::tool(kafka::CONSOLE_CONSUMER, bootstrap);
        command.args(["--topic", NAME, "--group", NAME, "--from-beginning"]);
        let client_id = format!("client.id={NAME}");
        for property in ["group.protocol=consumer", "request.timeout.ms=2000", &client_id] {
            command.args(["--command-property", property]);
        }
        command
    })
}
