//! Transactions with librdkafka and Kafka's Java client (KIP-98, KIP-447, KIP-890). The client
//! programs verify what consumers see. Only the Java client runs during broker failures;
//! `cli/tests/programs/transactions_confluent.py` explains why.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use testkit::model::{Action, Condition};
use testkit::real::{Cluster, ClusterBuilder};

use crate::support::clients::{run_client, script};
use crate::support::model::leader_of;
use crate::support::{Presets, cluster, kafka, permit, workspace_root};

const TRANSACTIONS: &str = "__transaction_state";
/// Enough for a few hundred transactions.
const RECORDS: usize = 1500;

/// The topic prefix of the Java client.
const JAVA: &str = "transactions-java";

fn java(bootstrap: &str, arguments: &[&str]) -> Command {
    let mut command = kafka::java();
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error");
    command.arg(workspace_root().join("cli/tests/programs/Transactions.java"));
    command.args([bootstrap, JAVA]).args(arguments);
    command
}

fn with_quick_transactions(builder: ClusterBuilder) -> ClusterBuilder {
    builder
        .set("default.replication.factor", 3)
        .set("transaction.state.log.num.partitions", 1)
        .set("offsets.topic.num.partitions", 1)
}

fn create_topics(cluster: &mut Cluster, prefix: &str) {
    for end in ["in", "out", "rules"] {
        let name = format!("{prefix}-{end}");
        let replicas: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
        cluster
            .perform(&Action::create_topic(&name, replicas, &[("min.insync.replicas", "2")]))
            .expect("a topic with three replicas");
    }
}

/// Consumers see committed records exactly once, and a fenced producer commits nothing.
fn check_transactions(prefix: &str, client: fn(&str, &[&str]) -> Command) {
    let _permit = permit::heavy();
    let mut cluster = with_quick_transactions(cluster()).start().expect("a cluster");
    create_topics(&mut cluster, prefix);
    run_client(client(&cluster.bootstrap(), &["rules"]));
    run_client(client(&cluster.bootstrap(), &["stream", "300"]));
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_commits_aborts_and_is_fenced() {
    check_transactions("transactions-confluent", |bootstrap, arguments| {
        script("transactions_confluent.py", bootstrap, arguments)
    });
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_client_commits_aborts_and_is_fenced() {
    check_transactions(JAVA, java);
}

/// Kills and restarts the transaction coordinator, then a leader of the output topic.
#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_client_copies_exactly_once_during_broker_failures() {
    let _permit = permit::heavy();
    let mut cluster = with_quick_transactions(cluster().fast_groups())
        .fast_failover()
        .set("replica.lag.time.max.ms", 3000)
        .start()
        .expect("a cluster");
    create_topics(&mut cluster, JAVA);
    let count = RECORDS.to_string();
    let mut command = java(&cluster.bootstrap(), &["stream", &count]);
    let mut copier = command.stdout(Stdio::piped()).spawn().expect("the client starts");
    let lines = BufReader::new(copier.stdout.take().expect("a pipe")).lines();
    let mut victims = vec![format!("{JAVA}-out"), TRANSACTIONS.to_owned()];
    let mut last = String::new();
    for line in lines {
        last = line.expect("the client's output");
        let copied = last.strip_prefix("copied ").and_then(|number| number.parse().ok());
        let Some(copied): Option<usize> = copied else {
            println!("{last}");
            continue;
        };
        if copied > RECORDS * (3 - victims.len()) / 4
            && let Some(topic) = victims.pop()
        {
            let leader = leader_of(&cluster, &topic, 0).expect("a leader");
            println!("at {copied} records node {leader}, which leads {topic}-0, is killed");
            cluster.perform(&Action::kill(leader)).expect("killed");
            cluster.perform(&Action::start(leader)).expect("started again");
            cluster.wait(Condition::on(&topic, 0).isr(&[1, 2, 3])).expect("in the ISR again");
        }
    }
    let status = copier.wait().expect("the client ends");
    assert!(status.success() && last == "ok", "{JAVA}: {last}");
    assert!(
        victims.is_empty(),
        "the client finished before the leaders of {victims:?} were killed"
    );
}
