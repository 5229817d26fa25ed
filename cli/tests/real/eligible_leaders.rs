//! Eligible leader replicas (C06, KIP-966). Brokers are killed, stopped and started in turn, and
//! after each step DescribeTopicPartitions must match what a five-node Apache Kafka 4.4.0 cluster
//! returned, including leader epochs. The `live_kafka` test verifies the table against Kafka. The
//! two differ only once `min.insync.replicas` changes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::messages::describe_topic_partitions_request::TopicRequest;
use testkit::client::{elect_leaders_request, set_config_request};
use testkit::model::Action;
use testkit::real::KafkaCluster;

use crate::support::model::EitherCluster;
use crate::support::{TIMEOUT, cluster, kafka, permit};

const TOPIC_RESOURCE: i8 = 2;
const UNCLEAN_ELECTION: i8 = 1;
const NODES: i32 = 5;
const MIN_ISR: &str = "min.insync.replicas";
/// Single-partition topics: name, replicas and `min.insync.replicas`.
const TOPICS: [(&str, &[i32], &str); 3] =
    [("three", &[3, 4, 5], "2"), ("two", &[4, 5], "2"), ("one", &[5], "2")];
/// Sessions expire quickly, and only the test's own actions move leaders.
const SETTINGS: [(&str, &str); 4] = [
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "60000"),
    ("auto.leader.rebalance.enable", "false"),
];

#[derive(Clone, Copy, Debug)]
enum Step {
    Kill(i32),
    Stop(i32),
    Start(i32),
    /// Sets min.insync.replicas of "two" to 1.
    LowerMinIsr,
    /// Requests an unclean election for "two".
    Elect,
}

/// Leader, leader epoch, ISR, eligible leader replicas, last known leader.
type Row = (i32, i32, &'static [i32], &'static [i32], &'static [i32]);

/// Each step, and the expected state of "three", "two" and "one" after it.
const STEPS: &[(Step, [Row; 3])] = &[
    (Step::Kill(4), [(3, 0, &[3, 5], &[], &[]), (5, 1, &[5], &[4], &[]), (5, 0, &[5], &[], &[])]),
    (
        Step::Kill(5),
        [(3, 0, &[3], &[5], &[]), (-1, 2, &[], &[4, 5], &[5]), (-1, 1, &[], &[5], &[5])],
    ),
    // A replica is no longer eligible after an unclean shutdown.
    (
        Step::Start(4),
        [(3, 0, &[3, 4], &[], &[]), (-1, 2, &[], &[5], &[5]), (-1, 1, &[], &[5], &[5])],
    ),
    // The last known leader is elected.
    (
        Step::Start(5),
        [(3, 0, &[3, 4, 5], &[], &[]), (5, 3, &[4, 5], &[], &[]), (5, 2, &[5], &[], &[])],
    ),
    (Step::Stop(5), [(3, 0, &[3, 4], &[], &[]), (4, 4, &[4], &[5], &[]), (-1, 3, &[], &[5], &[5])]),
    (
        Step::Stop(4),
        [(3, 0, &[3], &[4], &[]), (-1, 5, &[], &[4, 5], &[4]), (-1, 3, &[], &[5], &[5])],
    ),
    // A replica stays eligible after a clean shutdown.
    (Step::Start(5), [(3, 0, &[3, 5], &[], &[]), (5, 6, &[5], &[4], &[]), (5, 4, &[5], &[], &[])]),
    (
        Step::Start(4),
        [(3, 0, &[3, 4, 5], &[], &[]), (5, 6, &[4, 5], &[], &[]), (5, 4, &[5], &[], &[])],
    ),
    (Step::Stop(4), [(3, 0, &[3, 5], &[], &[]), (5, 6, &[5], &[4], &[]), (5, 4, &[5], &[], &[])]),
    (
        Step::Stop(5),
        [(3, 0, &[3], &[5], &[]), (-1, 7, &[], &[4, 5], &[5]), (-1, 5, &[], &[5], &[5])],
    ),
];

/// Changing `min.insync.replicas` keeps the eligible replicas of a leaderless partition.
const LAST_STEPS_OF_HIGHWATER: &[(Step, [Row; 3])] = &[
    (
        Step::LowerMinIsr,
        [(3, 0, &[3], &[5], &[]), (-1, 7, &[], &[4, 5], &[5]), (-1, 5, &[], &[5], &[5])],
    ),
    (Step::Start(5), [(3, 0, &[3, 5], &[], &[]), (5, 8, &[5], &[], &[]), (5, 6, &[5], &[], &[])]),
];

/// Kafka clears them, and then needs an unclean election.
const LAST_STEPS_OF_KAFKA: &[(Step, [Row; 3])] = &[
    (
        Step::LowerMinIsr,
        [(3, 0, &[3], &[5], &[]), (-1, 7, &[], &[], &[]), (-1, 5, &[], &[5], &[5])],
    ),
    (Step::Start(5), [(3, 0, &[3, 5], &[], &[]), (-1, 7, &[], &[], &[]), (5, 6, &[5], &[], &[])]),
    (Step::Elect, [(3, 0, &[3, 5], &[], &[]), (5, 8, &[5], &[], &[]), (5, 6, &[5], &[], &[])]),
];

fn create_topics(cluster: &mut dyn EitherCluster) -> Result<()> {
    for (name, replicas, min_isr) in TOPICS {
        cluster.perform(&Action::create_topic(name, &[replicas], &[(MIN_ISR, min_isr)]))?;
    }
    Ok(())
}

fn lower_min_isr(cluster: &dyn EitherCluster) -> Result<()> {
    let request = set_config_request(TOPIC_RESOURCE, "two", MIN_ISR, "1");
    let response = cluster.client(1)?.call(1, request)?;
    ensure!(response.responses[0].error_code == 0, "{:?}", response.responses);
    Ok(())
}

fn elect(cluster: &dyn EitherCluster) -> Result<()> {
    let request = elect_leaders_request("two", 0, UNCLEAN_ELECTION);
    let response = cluster.client(1)?.call(2, request)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

type Described = (i32, i32, Vec<i32>, Vec<i32>, Vec<i32>);

fn describe(cluster: &dyn EitherCluster) -> Result<Vec<Described>> {
    let topics = TOPICS.map(|(name, ..)| TopicRequest { name: name.into(), ..Default::default() });
    let request = DescribeTopicPartitionsRequest {
        topics: topics.to_vec(),
        response_partition_limit: 2000,
        ..DescribeTopicPartitionsRequest::default()
    };
    let response = cluster.client(1)?.call(0, request)?;
    let mut described = Vec::new();
    for (name, ..) in TOPICS {
        let topic = response.topics.iter().find(|topic| topic.name.as_deref() == Some(name));
        let partition = topic.and_then(|topic| topic.partitions.first());
        let partition = partition.with_context(|| format!("{name} is not described"))?;
        let sorted = |nodes: &[i32]| {
            let mut nodes = nodes.to_vec();
            nodes.sort_unstable();
            nodes
        };
        described.push((
            partition.leader_id,
            partition.leader_epoch,
            sorted(&partition.isr_nodes),
            partition.eligible_leader_replicas.clone().context("null")?,
            partition.last_known_elr.clone().context("null")?,
        ));
    }
    Ok(described)
}

/// Waits until node 1, which never stops, describes the partitions as in `rows`.
fn await_rows(cluster: &dyn EitherCluster, what: &str, rows: &[Row; 3]) -> Result<()> {
    let expected: Vec<Described> = rows
        .iter()
        .map(|(leader, epoch, isr, eligible, last)| {
            (*leader, *epoch, isr.to_vec(), eligible.to_vec(), last.to_vec())
        })
        .collect();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let described = describe(cluster);
        if described.as_ref().is_ok_and(|described| *described == expected) {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "after {what}: got {described:?}, expected {expected:?}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn run_steps(cluster: &mut dyn EitherCluster, last: &[(Step, [Row; 3])]) -> Result<()> {
    create_topics(cluster)?;
    let begin: [Row; 3] =
        [(3, 0, &[3, 4, 5], &[], &[]), (4, 0, &[4, 5], &[], &[]), (5, 0, &[5], &[], &[])];
    await_rows(cluster, "topic creation", &begin)?;
    for (at, (step, rows)) in STEPS.iter().chain(last).enumerate() {
        let what = format!("step {at}, {step:?}");
        let mut perform = |action| Ok(cluster.perform(&action).map(drop)?);
        match step {
            Step::Kill(node) => perform(Action::kill(*node)),
            Step::Stop(node) => perform(Action::stop(*node)),
            Step::Start(node) => perform(Action::start(*node)),
            Step::LowerMinIsr => lower_min_isr(cluster),
            Step::Elect => elect(cluster),
        }
        .with_context(|| what.clone())?;
        await_rows(cluster, &what, rows)?;
    }
    Ok(())
}

#[test]
fn c06_eligible_leader_replicas_match_kafka_until_the_min_isr_changes() {
    let _permit = permit::shared();
    let mut builder = cluster().brokers(NODES);
    for (key, value) in SETTINGS {
        builder = builder.set(key, value);
    }
    let mut cluster = builder.start().expect("a cluster");
    run_steps(&mut cluster, LAST_STEPS_OF_HIGHWATER).expect("Highwater matches the table");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_matches_the_table() {
    let _permit = permit::heavy();
    let mut kafka =
        KafkaCluster::start(&kafka::launcher(), NODES, false, &SETTINGS).expect("a Kafka");
    run_steps(&mut kafka, LAST_STEPS_OF_KAFKA).expect("Kafka matches the table");
}
