//! Client faults, the journal and findings on Apache Kafka, with only Java and `KAFKA_HOME`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use protocol::ErrorCode;
use protocol::messages::DescribeClusterRequest;
use rustix::process::Signal;
use serde_json::Value;
use testkit::client::{Client, CoordinatorType, batch_of, find_coordinator_request};
use testkit::harness::Harness;
use testkit::model::{Action, ClientFault, ClusterSetup};

use crate::real::scenario_files::{Project, assert_contains};
use crate::support::process::{Process, stdout_of, text};
use crate::support::{BINARY, TIMEOUT, kafka, permit, wait_for, workspace_root};

fn command(project: &Project, home: &Path, words: &str, script: Option<&str>) -> Command {
    let mut command = project.command(words, script);
    command.env("KAFKA_HOME", home).env_remove("REFKAFKA");
    command
}

/// Returns standard output and standard error.
#[track_caller]
fn run(mut command: Command, status: i32) -> (String, String) {
    let output = command.output().expect("highwater runs");
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(status), "{out}{err}");
    (out, err)
}

fn example(name: &str) -> String {
    format!("exec '{}/examples/explore/run' {name}", workspace_root().display())
}

const CLIENT_FAULTS: &str = "
version: 1
title: Client faults have the same effects on both backends
cluster: {brokers: 1, preset: fast, config: {broker.session.timeout.ms: 30000}}
topics: {t: }
steps:
  - client-fault: {api: Produce, action: error, error: NOT_ENOUGH_REPLICAS, count: 1}
  - produce: {topic: t, values: [rejected], error: NOT_ENOUGH_REPLICAS}
  - client-fault: {name: lost, api: Produce, action: drop-response, count: 1}
  - produce: {topic: t, values: [a], error: NETWORK_EXCEPTION}
  - expect: {fault: lost, hits: 1}
  - expect: {topic: t, values: [a]}
  - poll: {topic: t, values: [a]}
  - produce: {topic: t, values: [b]}
  - poll: {topic: t, values: [b]}
  - poll: {topic: t, values: []}
  # The incremental fetch names no partition, and the error must not end its session.
  - client-fault: {api: Fetch, topic: t, action: error, error: KAFKA_STORAGE_ERROR, count: 1}
  - poll: {topic: t, error: KAFKA_STORAGE_ERROR}
  - set-group-config: {group: g, config: {share.auto.offset.reset: earliest}}
  - share-fetch: {topic: t, group: g, consumer: one, values: [a, b]}
  - share-acknowledge: {topic: t, group: g, consumer: one, offsets: [0, 1]}
  - produce: {topic: t, values: [c]}
  # The error must leave the record available.
  - client-fault: {api: ShareFetch, action: error, error: KAFKA_STORAGE_ERROR, count: 1}
  - share-fetch: {topic: t, group: g, consumer: one, error: KAFKA_STORAGE_ERROR}
  - share-fetch: {topic: t, group: g, consumer: one, values: [c]}
";

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn client_faults_have_the_same_effects_as_on_highwater() {
    let _permit = permit::exclusive();
    let project = Project::new(&[("a.yaml", CLIENT_FAULTS)]);
    project.run("scenario run a.yaml --real", None, 0);
    let (out, _) = run(command(&project, &kafka::home(), "scenario run a.yaml --kafka", None), 0);
    assert_contains(&out, &["Apache Kafka 4.4.0 is running", "result: PASSED"]);
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn every_address_that_a_client_learns_is_that_of_a_proxy() -> Result<()> {
    let _permit = permit::exclusive();
    let mut cluster = Harness::kafka(&ClusterSetup::with_brokers(2))?;
    cluster.perform(&Action::create_topic("t", &[&[2, 1]], &[]))?;
    cluster.perform(&Action::move_group_coordinator("g"))?;
    let kafka = cluster.host();
    let (mut client, mut learned) = (kafka.client(1)?, Vec::new());
    learned.extend(client.metadata()?.brokers.iter().map(|broker| (broker.node_id, broker.port)));
    let described = client.call(0, DescribeClusterRequest::default())?.brokers;
    learned.extend(described.iter().map(|broker| (broker.broker_id, broker.port)));
    let found = client.call(4, find_coordinator_request(CoordinatorType::Group, "g"))?.coordinators;
    learned.extend(found.iter().map(|coordinator| (coordinator.node_id, coordinator.port)));
    let request = testkit::client::produce_request("t", 0, 1, batch_of(&[b"a"])?, TIMEOUT);
    let rejected = client.call(12, request)?;
    let error_code = rejected.responses[0].partition_responses[0].error_code;
    assert_eq!(ErrorCode::from_code(error_code), ErrorCode::NotLeaderOrFollower);
    learned.extend(rejected.node_endpoints.iter().map(|hint| (hint.node_id, hint.port)));
    assert_eq!(learned.len(), 6, "{learned:?}");
    for (node, port) in learned {
        assert_eq!(format!("127.0.0.1:{port}"), kafka.address(node));
    }
    let address = kafka.address(2);
    cluster.perform(&Action::kill(2))?;
    assert!(std::net::TcpStream::connect(address).is_err(), "a dead broker accepts connections");
    Ok(())
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn stale_metadata_has_the_former_leader_and_its_proxy() -> Result<()> {
    let _permit = permit::exclusive();
    let mut cluster = Harness::kafka(&ClusterSetup::with_brokers(2))?;
    cluster.perform(&Action::create_topic("t", &[&[2, 1]], &[]))?;
    let id = cluster.perform(&Action::ClientFault(ClientFault::stale_metadata()))?.fault_ids[0];
    cluster.perform(&Action::move_leader("t", 0, None))?;
    let (mut client, address) =
        (Client::connect(&cluster.host().address(1), TIMEOUT)?, cluster.host().address(2));
    let stale = client.metadata()?;
    assert_eq!(stale.topics[0].partitions[0].leader_id, 2);
    assert!(stale.brokers.iter().any(|broker| format!("127.0.0.1:{}", broker.port) == address));
    cluster.perform(&Action::release(id))?;
    assert_eq!(client.metadata()?.topics[0].partitions[0].leader_id, 1);
    Ok(())
}

const WITHOUT_ACKS: &str = "
version: 1
title: Output that no response acknowledges is still checked
cluster: {brokers: 1, preset: fast, config: {broker.session.timeout.ms: 30000}}
topics: {out: }
steps:
  - start-command
  - wait-for-command
  - expect-output: {records: {out: [{ids: [a, b]}]}}
";

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn output_without_acknowledgements_is_checked() {
    let _permit = permit::exclusive();
    let project = Project::new(&[("a.yaml", WITHOUT_ACKS)]);
    for (lines, status, expected) in [("a b", 0, "result: PASSED"), ("a", 1, "1 record lost")] {
        let script = format!(
            r#"printf '%s\n' {lines} | "$0" produce --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic out --request-required-acks 0"#
        );
        let replay =
            command(&project, &kafka::home(), "scenario run a.yaml --kafka", Some(&script));
        assert_contains(&run(replay, status).0, &[expected]);
    }
}

const EXPIRY: &str = "
version: 1
title: Kafka's own timeouts expire a live member and its transaction
cluster: {brokers: 1, preset: fast, config: {broker.session.timeout.ms: 30000}}
topics: {in: , out: }
steps:
  - produce: {topic: in, values: [a]}
  - trigger:
      api: EndTxn
      steps: [{expire-member: {group: g}}, {expire-transaction: {transaction: x}}]
  - start-command
  - wait-for-command
  - expect: {topic: out, read_committed: true, values: []}
";

const EXPIRED_PROGRAM: &str = r#"
import os
from confluent_kafka import Consumer, KafkaException, Producer
brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**brokers, "group.id": "g", "auto.offset.reset": "earliest",
                     "session.timeout.ms": 3000, "heartbeat.interval.ms": 200})
consumer.subscribe(["in"])
producer = Producer({**brokers, "transactional.id": "x", "transaction.timeout.ms": 15000})
producer.init_transactions()
record = consumer.poll(60)
producer.begin_transaction()
producer.produce("out", record.value())
try:
    producer.commit_transaction()
except KafkaException as error:
    print("not committed:", error.args[0].name())
"#;

#[test]
#[ignore = "needs Java, Apache Kafka and confluent-kafka"]
fn a_live_member_and_an_open_transaction_expire_after_their_timeouts() {
    let _permit = permit::exclusive();
    let project = Project::new(&[("a.yaml", EXPIRY), ("app.py", EXPIRED_PROGRAM)]);
    let script =
        format!("exec '{}/target/python-clients/bin/python' app.py", workspace_root().display());
    let replay = command(&project, &kafka::home(), "scenario run a.yaml --kafka", Some(&script));
    let (out, _) = run(replay, 0);
    assert_contains(&out, &["expired 1 member of group g", "aborted x and fenced"]);
    assert_contains(&out, &["not committed:"]);
}

const SCHEDULE: &str = "
version: 1
title: The wait for an expiry leaves a later fault its time
cluster: {brokers: 1, preset: fast, config: {broker.session.timeout.ms: 30000}}
topics: {in: , out: }
steps:
  - produce: {topic: in, values: [a]}
  - start-command
  - wait: {topic: out, values: [a]}
  - supervise: 1
  - expire-member: {group: g}
  - client-fault: {name: later, api: JoinGroup, action: delay, delay_ms: 1}
  - client-fault: {api: Heartbeat, action: error, error: REBALANCE_IN_PROGRESS}
  - supervise: 5000
  - wait: {fault: later, hits: 2, timeout_ms: 1}
  - heal
  - expect-output: {records: {out: [{ids: [a]}]}}
";

const COPIER: &str = r#"
import os
from confluent_kafka import Consumer, Producer
brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**brokers, "group.id": "g", "auto.offset.reset": "earliest",
                     "session.timeout.ms": 6000, "heartbeat.interval.ms": 200})
consumer.subscribe(["in"])
producer = Producer(brokers)
while True:
    if record := consumer.poll(0.1):
        producer.produce("out", record.value())
        producer.flush()
"#;

#[test]
#[ignore = "needs Java, Apache Kafka and confluent-kafka"]
fn the_wait_for_an_expiry_does_not_use_up_the_time_of_a_supervise_step() {
    let _permit = permit::exclusive();
    let project = Project::new(&[("a.yaml", SCHEDULE), ("app.py", COPIER)]);
    let script =
        format!("exec '{}/target/python-clients/bin/python' app.py", workspace_root().display());
    let replay = command(&project, &kafka::home(), "scenario run a.yaml --kafka", Some(&script));
    assert_contains(&run(replay, 0).0, &["result: PASSED"]);
}

/// Searches a program whose bug needs a group, and returns its project and its finding.
fn confirm(home: &Path, script: &str) -> (Project, Value) {
    let examples = workspace_root().join("examples/explore");
    let input = fs::read_to_string(examples.join("copier.yaml")).expect("the example's input");
    let project = Project::new(&[("copier.yaml", &input)]);
    let root = project.0.path().display();
    let words = format!(
        "explore {root}/copier.yaml --out {root}/findings --runs 8 --max-findings 1 --confirm kafka --json"
    );
    let (out, err) = run(command(&project, home, &words, Some(script)), 1);
    let finding = serde_json::from_str::<Value>(&out).expect("JSON")["findings"][0].take();
    assert_contains(&err, &["on Apache Kafka", "    It was "]);
    assert_eq!(err.contains("  Finding 1: "), finding["kafka"]["runs"] != 0, "{err}");
    (project, finding)
}

fn assert_confirmed(home: &Path, version: &str) {
    let _permit = permit::exclusive();
    let faulty = example("commit_before_flush.py");
    let (project, finding) = confirm(home, &faulty);
    let kafka = &finding["kafka"];
    assert_eq!((&kafka["version"], &kafka["runs"]), (&version.into(), &3.into()), "{kafka}");
    assert!(kafka["reproduced"].as_u64() > Some(0), "{kafka}");
    let versions = format!(
        "Highwater {}, Apache Kafka {version}, confluent-kafka-python ",
        env!("CARGO_PKG_VERSION")
    );
    for name in ["finding-1.yaml", "finding-1.md", "finding-1.json", "report.html"] {
        let text = project.read(&format!("findings/{name}"));
        assert_eq!(
            text.replace("\n# ", " ").contains(&versions),
            name != "finding-1.json",
            "{name}"
        );
        for root in [project.0.path(), workspace_root()] {
            assert!(!text.contains(&*root.to_string_lossy()), "{name} names {}", root.display());
        }
    }
    let markdown = [
        "from a run on Apache Kafka",
        "OffsetCommit group billing",
        "    highwater scenario run finding-1.yaml --kafka -- PROGRAM\n",
    ];
    assert_contains(&project.read("findings/finding-1.md"), &markdown);
    let (replay, repaired) =
        ("scenario run findings/finding-1.yaml --kafka", faulty + " --repaired");
    run(command(&project, home, replay, Some(&repaired)), 0);
}

#[test]
#[ignore = "needs Java, Apache Kafka and confluent-kafka"]
fn a_finding_is_confirmed_and_its_repair_passes() {
    assert_confirmed(&kafka::home(), "4.4.0");
}

#[test]
#[ignore = "needs Java, Maven and confluent-kafka"]
fn the_oldest_supported_release_confirms_it_too() {
    assert_confirmed(&kafka::home_of("3.1.0"), "3.1.0");
}

#[test]
#[ignore = "needs Java, Apache Kafka and confluent-kafka"]
fn a_program_that_fails_on_kafka_without_faults_confirms_nothing() {
    let _permit = permit::exclusive();
    let faulty = example("commit_before_flush.py");
    let (_, finding) = confirm(&kafka::home(), &format!("pgrep -P $PPID java && exit 0; {faulty}"));
    let kafka = &finding["kafka"];
    assert_eq!((&kafka["runs"], &kafka["reproduced"]), (&0.into(), &0.into()), "{kafka}");
    assert_contains(&kafka["reasons"].to_string(), &["without faults"]);
    assert_eq!(finding["versions"]["kafka"], Value::Null);
}

/// The ids of the processes whose command lines name `directory`.
fn users_of(directory: &Path) -> String {
    text(&Command::new("pgrep").arg("-f").arg(directory).output().expect("pgrep runs").stdout)
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn no_jvm_or_directory_outlives_a_signal() {
    let _permit = permit::exclusive();
    let file = "version: 1\ntitle: t\ncluster: {brokers: 1, controllers: 1}\nsteps: [{freeze: 1}, {sleep: 600000}]";
    for signal in [Signal::INT, Signal::KILL] {
        let (project, temporary) =
            (Project::new(&[("a.yaml", file)]), tempfile::tempdir().expect("a directory"));
        let mut replay = command(&project, &kafka::home(), "scenario run a.yaml --kafka", None);
        let mut process = Process::spawn(replay.env("TMPDIR", temporary.path()));
        process.wait_for_output("-- sleep");
        assert!(users_of(temporary.path()).lines().count() >= 2);
        process.stop(signal);
        wait_for("the JVMs to end", || users_of(temporary.path()).is_empty());
        assert_eq!(fs::read_dir(temporary.path()).expect("a listing").count(), 0);
    }
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn refkafka_runs_a_cluster_that_outlives_it() -> Result<()> {
    let _permit = permit::exclusive();
    let (dir, port) = (tempfile::tempdir()?, testkit::real::free_port_range(2)?.to_string());
    let cluster = dir.path().join("cluster");
    let refkafka = |command: &str, arguments: &[&str]| {
        let mut script = Command::new(kafka::launcher());
        stdout_of(
            script
                .env("HIGHWATER_BIN", BINARY)
                .args([command, "--dir"])
                .arg(&cluster)
                .args(arguments),
        )
    };
    let ready = format!("ready bootstrap=127.0.0.1:{port} ");
    assert_contains(&refkafka("up", &["--brokers", "1", "--port", &port]), &[&ready]);
    refkafka("node", &["1", "wipe"]);
    assert_eq!(users_of(&cluster), "");
    assert_contains(&refkafka("up", &[]), &[&ready]);
    refkafka("down", &["--wipe"]);
    assert!(users_of(&cluster).is_empty() && !cluster.exists());
    Ok(())
}
