//! Kafka's admin tools against Highwater: topics, configs, loggers, the quorum, features,
//! elections, reassignments, offsets, record deletion and the two performance tools.

use std::fs;
use std::process::Output;

use tempfile::TempDir;
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::{cluster, kafka, permit};

const CONFIGS: &str = "ConfigCommand";
const TOPICS: &str = "TopicCommand";
const REASSIGN: &str = "reassign.ReassignPartitionsCommand";
const OFFSETS: &str = "GetOffsetShell";

/// A cluster, and a directory for the tools' input files.
struct Admin {
    cluster: Cluster,
    dir: TempDir,
}

impl Admin {
    fn start() -> Admin {
        // A killed broker must stay registered as live, because the tool refuses to reassign
        // partitions to any other.
        let cluster = cluster()
            .set("offsets.topic.num.partitions", 4)
            .set("group.initial.rebalance.delay.ms", 0)
            .set("broker.session.timeout.ms", 600_000)
            .start()
            .expect("a cluster");
        Admin { cluster, dir: tempfile::tempdir().expect("a directory") }
    }

    fn output(&self, class: &str, arguments: &str) -> Output {
        let mut command = kafka::tool(class, &self.cluster.bootstrap());
        command.args(arguments.split_whitespace()).output().expect("runs")
    }

    /// Runs a tool that must succeed. Arguments are separated by whitespace.
    fn run(&self, class: &str, arguments: &str) -> String {
        let output = self.output(class, arguments);
        let out = String::from_utf8_lossy(&output.stdout).into_owned();
        let err = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{class} {arguments}:\n{out}\n{err}");
        assert!(
            !out.contains("Exception") && !out.contains("Error"),
            "{class} {arguments}:\n{out}"
        );
        out
    }

    /// Runs a tool whose output must contain all of `pieces`.
    fn expect_output(&self, class: &str, arguments: &str, pieces: &[&str]) -> String {
        let out = self.run(class, arguments);
        for piece in pieces {
            assert!(out.contains(piece), "{class} {arguments}: no {piece} in\n{out}");
        }
        out
    }

    /// Writes an input file and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    }
}

#[test]
#[ignore = "needs Java and Kafka"]
fn config_tool_sets_describes_and_deletes_client_quotas() {
    let _permit = permit::heavy();
    let admin = Admin::start();
    let rates = "producer_byte_rate=1000000,request_percentage=150.5";
    for (entity, shown) in [
        ("--entity-type users --entity-name u", "user-principal 'u'"),
        ("--entity-type clients --entity-name c", "client-id 'c'"),
        ("--entity-type clients --entity-default", "default client-id"),
    ] {
        let alter = format!("--alter {entity} --add-config {rates}");
        admin.expect_output(CONFIGS, &alter, &["Completed updating"]);
        let describe = format!("--describe {entity}");
        let pieces = [shown, "producer_byte_rate=1000000", "request_percentage=150.5"];
        admin.expect_output(CONFIGS, &describe, &pieces);
        let remove = format!("--alter {entity} --delete-config producer_byte_rate");
        admin.expect_output(CONFIGS, &remove, &["Completed updating"]);
        assert!(!admin.run(CONFIGS, &describe).contains("producer_byte_rate"));
    }
    let address = "--entity-type ips --entity-name 10.1.2.3";
    let alter = format!("--alter {address} --add-config connection_creation_rate=20");
    admin.expect_output(CONFIGS, &alter, &["Completed updating"]);
    let describe = format!("--describe {address}");
    admin.expect_output(CONFIGS, &describe, &["ip '10.1.2.3'", "connection_creation_rate=20"]);
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tools_describe_and_alter_topics_configs_and_loggers() {
    let _permit = permit::heavy();
    let admin = Admin::start();
    admin.run(TOPICS, "--create --topic seen --partitions 2 --replication-factor 3");
    admin.run(TOPICS, "--alter --topic seen --partitions 3");
    admin.expect_output(
        TOPICS,
        "--describe --topic seen",
        &["PartitionCount: 3", "ReplicationFactor: 3"],
    );

    for (what, set) in [
        ("topics --entity-name seen", "cleanup.policy=[compact,delete]"),
        ("brokers --entity-name 1", "log.cleaner.threads=2"),
        ("brokers --entity-default", "log.retention.ms=123456"),
        ("groups --entity-name g", "consumer.session.timeout.ms=50000"),
        ("client-metrics --entity-name m", "interval.ms=1000"),
        ("broker-loggers --entity-name 1", "storage=DEBUG"),
    ] {
        admin.run(CONFIGS, &format!("--alter --entity-type {what} --add-config {set}"));
        let shown = set.replace(['[', ']'], "");
        admin.expect_output(CONFIGS, &format!("--describe --entity-type {what}"), &[&shown]);
    }
    for (what, key) in [
        ("topics --entity-name seen", "cleanup.policy"),
        ("broker-loggers --entity-name 1", "storage"),
    ] {
        admin.run(CONFIGS, &format!("--alter --entity-type {what} --delete-config {key}"));
        let after = admin.run(CONFIGS, &format!("--describe --entity-type {what}"));
        assert!(
            !after.contains("cleanup.policy=compact") && !after.contains("storage=DEBUG"),
            "{after}"
        );
    }
    let wrong = "--alter --entity-type broker-loggers --entity-name 1 --add-config storage=LOUD";
    assert!(!admin.output(CONFIGS, wrong).status.success());

    admin.expect_output(
        "MetadataQuorumCommand",
        "describe --status",
        &["LeaderId:", "MaxFollowerLag:"],
    );
    admin.expect_output("MetadataQuorumCommand", "describe --replication", &["Leader", "Follower"]);
    admin.expect_output(
        "FeatureCommand",
        "describe",
        &["metadata.version", "group.version", "transaction.version"],
    );
    admin.expect_output(
        "LogDirsCommand",
        "--describe --topic-list seen",
        &["\"partition\":\"seen-2\""],
    );
    admin.run("LeaderElectionCommand", "--election-type preferred --all-topic-partitions");
    admin.run(TOPICS, "--delete --topic seen");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tools_reassign_partitions_and_measure_throughput() {
    let _permit = permit::heavy();
    let mut admin = Admin::start();
    let replicas: [&[i32]; 2] = [&[1, 2], &[2, 1]];
    admin.cluster.perform(&Action::create_topic("moved", &replicas, &[])).expect("a topic");
    let out = admin.run(
        "ProducerPerformance",
        "--topic moved --num-records 5000 --record-size 500 --throughput -1 --command-property acks=all",
    );
    assert!(out.contains("5000 records sent"), "{out}");
    let out = admin.run("ConsumerPerformance", "--topic moved --num-records 5000 --timeout 120000");
    assert!(out.contains(" 5000, "), "{out}");
    let offsets = admin.run(OFFSETS, "--topic moved --time latest");
    let ends = offsets.lines().filter_map(|line| line.rsplit(':').next()?.parse::<u64>().ok());
    assert_eq!(ends.sum::<u64>(), 5000, "{offsets}");

    let deletion = admin.file(
        "delete.json",
        r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"offset":-1}]}"#,
    );
    admin.expect_output(
        "DeleteRecordsCommand",
        &format!("--offset-json-file {deletion}"),
        &["low_watermark"],
    );

    let topics = admin.file("topics.json", r#"{"version":1,"topics":[{"topic":"moved"}]}"#);
    let generate = format!("--generate --topics-to-move-json-file {topics} --broker-list 2,3");
    let out = admin.expect_output(REASSIGN, &generate, &["Proposed partition reassignment"]);
    let plan = admin.file("plan.json", out.lines().last().expect("a plan"));
    let execute = format!("--execute --reassignment-json-file {plan} --throttle 50000000");
    admin.expect_output(REASSIGN, &execute, &["throttle limit was set", "Successfully started"]);
    let verify = format!("--verify --reassignment-json-file {plan}");
    let moved = |admin: &Admin| admin.run(REASSIGN, &verify).matches("is completed").count() == 2;
    assert!((0..30).any(|_| moved(&admin)), "the reassignment did not complete");
    admin.expect_output(TOPICS, "--describe --topic moved", &["Replicas: 2,3", "Replicas: 3,2"]);

    // A dead broker cannot catch up, so this reassignment stays pending and can be cancelled.
    admin.cluster.perform(&Action::kill(1)).expect("killed");
    let plan = admin.file(
        "back.json",
        r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[1,2]}]}"#,
    );
    admin.run(REASSIGN, &format!("--execute --reassignment-json-file {plan}"));
    admin.expect_output(REASSIGN, "--list", &["moved-0: replicas: "]);
    let cancel = format!("--cancel --reassignment-json-file {plan} --preserve-throttles");
    admin.expect_output(REASSIGN, &cancel, &["Successfully cancelled", "moved-0"]);
    admin.expect_output(REASSIGN, "--list", &["No partition reassignments found."]);
}
