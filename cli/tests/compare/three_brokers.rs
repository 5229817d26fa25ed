//! Behaviour that a single recorded broker cannot show. The same assertions run against Highwater
//! and against a live Kafka cluster.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::{FetchRequest, JoinGroupRequest, ProduceRequest, UnregisterBrokerRequest};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use testkit::client::{
    CoordinatorType, batch_of, create_topic_request, end_txn_request, fetch_partition,
    fetch_request, find_coordinator_request, init_producer_id_request, metadata_request,
    produce_partition, produce_request,
};
use testkit::model::{Action, BackendKind};
use testkit::real::KafkaCluster;

use crate::support::model::EitherCluster;
use crate::support::{TIMEOUT, cluster, kafka, permit, retry};

const SETTINGS: [(&str, &str); 3] = [
    ("transaction.state.log.num.partitions", "1"),
    // Long enough for a busy machine to complete the previous transaction.
    ("add.partitions.to.txn.retry.backoff.max.ms", "20000"),
    // A frozen follower must stay in the ISR.
    ("broker.session.timeout.ms", "60000"),
];
const ROUNDS: usize = 20;

type Check = fn(&mut dyn EitherCluster) -> Result<()>;

/// In order: the last ones take broker 2 away.
const CHECKS: [(&str, Check); 6] = [
    ("back-to-back transactions", transactions_follow_each_other_without_errors),
    ("produce after Metadata", named_leader_accepts_writes),
    ("empty group id", group_id_is_validated_by_every_broker),
    ("follower fetches", h01_high_watermark_is_one_round_trip_late),
    ("Metadata v0", metadata_v0_omits_fenced_replicas),
    ("UnregisterBroker", stopped_broker_can_be_unregistered),
];

fn check_all(cluster: &mut dyn EitherCluster) {
    let failures = CHECKS
        .iter()
        .filter_map(|(name, check)| check(cluster).err().map(|error| format!("{name}: {error:#}")));
    let failures: Vec<String> = failures.collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn highwater_passes() {
    let _permit = permit::shared();
    let builder =
        SETTINGS.into_iter().fold(cluster(), |builder, (key, value)| builder.set(key, value));
    check_all(&mut builder.start().expect("a cluster"));
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_passes() {
    let _permit = permit::heavy();
    check_all(&mut KafkaCluster::start(&kafka::launcher(), 3, false, &SETTINGS).expect("Kafka"));
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code)
}

fn produce(cluster: &dyn EitherCluster, topic: &str) -> Result<ErrorCode> {
    let request = produce_request(topic, 0, 1, batch_of(&[b"value"])?, TIMEOUT);
    Ok(error(produce_partition(cluster.client(1)?.call(9, request)?)?.error_code))
}

fn transactions_follow_each_other_without_errors(cluster: &mut dyn EitherCluster) -> Result<()> {
    cluster.perform(&Action::create_topic("transactions", &[&[1, 2, 3]], &[]))?;
    let (mut coordinator, mut producer) = retry("a producer id", || {
        let request = find_coordinator_request(CoordinatorType::Transaction, "id");
        let found = cluster.client(1)?.call(4, request)?.coordinators.remove(0);
        ensure!(found.error_code == 0, "{found:?}");
        let mut coordinator = cluster.client(found.node_id)?;
        let response = coordinator.call(5, init_producer_id_request(Some("id")))?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok((coordinator, (response.producer_id, response.producer_epoch)))
    });
    let mut leader = cluster.client(1)?;
    for round in 0..ROUNDS {
        let (id, epoch) = (ProducerId(producer.0), ProducerEpoch(producer.1));
        let stamp = ProducerStamp { id, epoch, base_sequence: 0 };
        let mut batch = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
        batch.append(1, None, Some(b"value"), [])?;
        let request = ProduceRequest {
            transactional_id: Some("id".into()),
            ..produce_request("transactions", 0, -1, batch.build()?, TIMEOUT)
        };
        let written = error(produce_partition(leader.call(12, request)?)?.error_code);
        ensure!(written == ErrorCode::None, "{written:?} in round {round}");
        let ended = coordinator.call(5, end_txn_request("id", producer, true))?;
        ensure!(ended.error_code == 0, "{ended:?}");
        producer = (ended.producer_id, ended.producer_epoch);
    }
    Ok(())
}

fn named_leader_accepts_writes(cluster: &mut dyn EitherCluster) -> Result<()> {
    let (mut admin, mut client) = (cluster.client(1)?, cluster.client(1)?);
    for round in 0..ROUNDS {
        let topic = format!("new-{round}");
        let request = produce_request(&topic, 0, 1, batch_of(&[b"value"])?, TIMEOUT);
        admin.send(7, create_topic_request(&topic, &[&[1]], &[]).into())?;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let found =
                client.call(12, metadata_request(Some(&[topic.as_str()])))?.topics.remove(0);
            if found.partitions.first().is_some_and(|partition| partition.leader_id == 1) {
                break;
            }
            ensure!(Instant::now() < deadline, "{topic} has no leader");
        }
        let written = error(produce_partition(client.call(9, request)?)?.error_code);
        // Kafka updates its metadata cache first and does not wait, so it can lose this race.
        let is_excused =
            cluster.kind() == BackendKind::Kafka && written == ErrorCode::NotLeaderOrFollower;
        ensure!(written == ErrorCode::None || is_excused, "{written:?} in round {round}");
        admin.read_frame()?;
    }
    Ok(())
}

fn group_id_is_validated_by_every_broker(cluster: &mut dyn EitherCluster) -> Result<()> {
    for node in 1..=3 {
        let request = JoinGroupRequest { session_timeout_ms: 10_000, ..Default::default() };
        let joined = error(cluster.client(node)?.call(5, request)?.error_code);
        ensure!(joined == ErrorCode::InvalidGroupId, "{joined:?} from broker {node}");
    }
    Ok(())
}

/// The test fetches in place of broker 2, which is frozen.
fn h01_high_watermark_is_one_round_trip_late(cluster: &mut dyn EitherCluster) -> Result<()> {
    cluster.perform(&Action::create_topic("followed", &[&[1, 2]], &[]))?;
    cluster.perform(&Action::freeze(2))?;
    let fetch_all = |cluster: &dyn EitherCluster| {
        let mut leader = cluster.client(1)?;
        let mut fetch = |offset, max_wait_ms| {
            let request =
                FetchRequest { replica_id: 2, max_wait_ms, ..fetch_request("followed", 0, offset) };
            anyhow::Ok(fetch_partition(leader.call(12, request)?)?.high_watermark)
        };
        ensure!(produce(cluster, "followed")? == ErrorCode::None);
        let reported = [fetch(0, 0)?, fetch(1, 0)?, fetch(1, 0)?];
        ensure!(reported == [0, 0, 1], "high watermarks {reported:?}");
        // A fetch that advances the high watermark still waits, and then reports the new value.
        ensure!(produce(cluster, "followed")? == ErrorCode::None);
        let start = Instant::now();
        ensure!(fetch(2, 300)? == 2 && start.elapsed() >= Duration::from_millis(290));
        Ok(())
    };
    let result = fetch_all(cluster);
    cluster.perform(&Action::thaw(2))?;
    result
}

fn metadata_v0_omits_fenced_replicas(cluster: &mut dyn EitherCluster) -> Result<()> {
    cluster.perform(&Action::create_topic("fenced", &[&[3, 2]], &[]))?;
    cluster.perform(&Action::stop(2))?;
    let mut client = cluster.client(1)?;
    retry("broker 2 to be fenced", || {
        ensure!(client.metadata()?.brokers.len() == 2);
        Ok(())
    });
    let mut request = metadata_request(Some(&["fenced"]));
    request.allow_auto_topic_creation = true;
    let mut response = client.call(0, request)?;
    let partition = response.topics.remove(0).partitions.pop().context("no partition")?;
    let found = (error(partition.error_code), partition.replica_nodes, partition.isr_nodes);
    ensure!(found == (ErrorCode::ReplicaNotAvailable, vec![3], vec![3]), "{found:?}");
    Ok(())
}

fn stopped_broker_can_be_unregistered(cluster: &mut dyn EitherCluster) -> Result<()> {
    let mut client = cluster.client(1)?;
    for expected in [ErrorCode::None, ErrorCode::BrokerIdNotRegistered] {
        let request = UnregisterBrokerRequest { broker_id: 2, ..Default::default() };
        let found = error(client.call(0, request)?.error_code);
        ensure!(found == expected, "{found:?} instead of {expected:?}");
    }
    Ok(())
}
