//! Shows that Apache Kafka's replicas diverge when compaction removes the start of a leader epoch.
//! docs/reference/kafka-data-loss.md describes it, and `testkit/tests/sim/compaction.rs` tests
//! that Highwater's do not.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use protocol::Offset;
use protocol::records::{BatchBuilder, BatchViews};
use testkit::client::{
    elect_leaders_request, epoch_end_request, reassignment_request, set_config_request,
};
use testkit::model::{Action, Condition};
use testkit::real::KafkaCluster;

use crate::support::model::partition_of;
use crate::support::{TIMEOUT, kafka, permit, retry};

const TOPIC: &str = "t";
const TOPIC_RESOURCE: i8 = 2;
const PREFERRED_ELECTION: i8 = 0;
const MIN_ISR: &str = "min.insync.replicas";
const SETTINGS: [(&str, &str); 5] = [
    ("auto.leader.rebalance.enable", "false"),
    ("broker.heartbeat.interval.ms", "500"),
    ("log.cleaner.backoff.ms", "300"),
    ("log.cleaner.dedupe.buffer.size", "4194304"),
    ("replica.fetch.backoff.ms", "100"),
];
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "500"),
    ("min.cleanable.dirty.ratio", "0"),
    (MIN_ISR, "2"),
];

/// Writes one record and returns its offset.
fn write(kafka: &KafkaCluster, leader: i32, acks: i16, key: &str) -> Result<i64> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64;
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(now_ms, Some(key.as_bytes()), Some(b"value"), [])?;
    let response = kafka.client(leader)?.produce(TOPIC, 0, acks, batch.build()?, TIMEOUT)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(response.base_offset)
}

fn wait_for_isr(kafka: &mut KafkaCluster, leader: i32, isr: &[i32]) -> Result<()> {
    kafka.perform(&Action::Wait(Condition::on(TOPIC, 0).leader(leader).isr(isr)))?;
    Ok(())
}

/// Reassigns the partition and elects its first replica.
fn move_leader(kafka: &KafkaCluster, replicas: [i32; 3]) {
    retry("the preferred leader", || {
        let mut client = kafka.client(2)?;
        client.call(0, reassignment_request(TOPIC, 0, &replicas))?;
        client.call(2, elect_leaders_request(TOPIC, 0, PREFERRED_ELECTION))?;
        let partition = partition_of(kafka, TOPIC, 0);
        ensure!(partition.leader == replicas[0], "{partition:?}");
        Ok(())
    });
}

fn end_of_first_epoch(kafka: &KafkaCluster, leader: i32) -> i64 {
    retry("the end of epoch 0", || {
        let response = kafka.client(leader)?.call(4, epoch_end_request(TOPIC, 0, -1, 0))?;
        let result = &response.topics[0].partitions[0];
        ensure!(result.error_code == 0, "{result:?}");
        Ok(result.end_offset)
    })
}

/// The keys that a consumer reads from one replica, once it has the key `last`.
fn keys(kafka: &KafkaCluster, node: i32) -> Vec<String> {
    retry("the last record", || {
        let records = kafka.client(node)?.read_all(TOPIC, 0, 0)?;
        let keys = records.into_iter().filter_map(|record| record.key);
        let mut keys = keys.map(String::from_utf8).collect::<Result<Vec<_>, _>>()?;
        keys.dedup();
        ensure!(keys.last().is_some_and(|key| key == "last"), "{keys:?}");
        Ok(keys)
    })
}

#[test]
#[ignore = "needs Java and Kafka"]
fn kafka_keeps_an_uncommitted_record_where_compaction_removed_an_epoch_start() -> Result<()> {
    let _permit = permit::heavy();
    let mut kafka =
        KafkaCluster::start_with_controllers(&kafka::launcher(), 3, 1, false, &SETTINGS)?;
    kafka.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &CONFIGS))?;
    assert_eq!(retry("the first write", || write(&kafka, 1, -1, "first")), 0);

    // Below the minimum ISR nothing is committed, so broker 2 stays eligible and its election is
    // clean.
    kafka.perform(&Action::stop(2))?;
    wait_for_isr(&mut kafka, 1, &[1])?;
    assert_eq!(write(&kafka, 1, 1, "uncommitted")?, 1);
    kafka.perform(&Action::stop(1))?;
    kafka.perform(&Action::start(2))?;
    wait_for_isr(&mut kafka, 2, &[2])?;

    kafka.client(2)?.call(1, set_config_request(TOPIC_RESOURCE, TOPIC, MIN_ISR, "1"))?;
    assert_eq!(retry("a write in the new epoch", || write(&kafka, 2, -1, "filler")), 1);
    retry("compaction to remove offset 1", || {
        write(&kafka, 2, -1, "filler")?;
        let bytes = kafka.client(2)?.fetch(TOPIC, 0, 1)?.records.unwrap_or_default().read()?;
        let first = BatchViews::new(&bytes).next().transpose()?.map(|batch| batch.base_offset());
        ensure!(first > Some(Offset(1)), "the first batch is at {first:?}");
        Ok(())
    });
    assert_eq!(end_of_first_epoch(&kafka, 2), 1);

    move_leader(&kafka, [3, 2, 1]);
    let late_end = end_of_first_epoch(&kafka, 3);
    println!("epoch 0 ends at 1 on broker 2, and at {late_end} on broker 3");
    assert!(late_end > 1, "broker 3 knows where epoch 0 ends");
    kafka.perform(&Action::start(1))?;
    wait_for_isr(&mut kafka, 3, &[1, 2, 3])?;
    write(&kafka, 3, -1, "last")?;
    assert_eq!(keys(&kafka, 3), ["first", "filler", "last"]);
    assert_eq!(keys(&kafka, 2), ["first", "filler", "last"]);
    move_leader(&kafka, [1, 2, 3]);
    assert_eq!(keys(&kafka, 1), ["first", "uncommitted", "filler", "last"]);
    Ok(())
}
