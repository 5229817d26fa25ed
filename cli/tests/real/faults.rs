//! The fault proxy between real processes: injected faults show in the ISR and the high watermark.

use serde_json::json;
use testkit::client::batch_of;
use testkit::model::{Action, Condition};
use testkit::real::Cluster;

use crate::support::model::{inject, partition_of, replica_on};
use crate::support::{Presets, TIMEOUT, cluster, load, permit};

const TOPIC: &str = "ledger";

fn proxied_cluster(brokers: i32) -> Cluster {
    cluster()
        .brokers(brokers)
        .with_faults(true)
        .set("replica.lag.time.max.ms", load::LAG_MS)
        .set("replica.fetch.wait.max.ms", 200)
        .fast_failover()
        .start()
        .expect("a cluster behind the proxy")
}

fn produce(cluster: &Cluster, acks: i16) -> i16 {
    let mut client = cluster.client(1).expect("a client");
    let batch = batch_of(&[b"record"]).expect("a batch");
    client.produce(TOPIC, 0, acks, batch, TIMEOUT).expect("a response").error_code
}

#[test]
fn h03_the_high_watermark_waits_while_an_isr_shrink_is_pending() {
    let _permit = permit::shared();
    let mut cluster = proxied_cluster(2);
    cluster
        .perform(&Action::create_topic(TOPIC, &[&[1, 2]], &[("min.insync.replicas", "1")]))
        .expect("a topic");
    assert_eq!(produce(&cluster, -1), 0);
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(1))
        .expect("the follower learns the high watermark");
    // Node 2 falls behind while node 1 cannot shrink the ISR, so the high watermark is stuck.
    let proposals = inject(&mut cluster, &Action::hold("AlterPartition", Some(1), None));
    let fetches = inject(&mut cluster, &Action::hold("Fetch", Some(2), Some(1)));
    cluster.wait(Condition::fault_hits(fetches, 1)).expect("the follower fetches");
    assert_eq!(produce(&cluster, 1), 0);
    cluster.wait(Condition::fault_hits(proposals, 1)).expect("the leader proposes");
    let partition = partition_of(&cluster, TOPIC, 0);
    assert_eq!(partition.isr, [1, 2], "{partition:?}");
    let leader = partition.replica(1).expect("the leader's replica");
    assert_eq!((leader.log_end, leader.high_watermark), (Some(2), Some(1)));
    // Once AlterPartition gets through, the leader commits alone.
    cluster.perform(&Action::release(proposals)).expect("released");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1])).expect("a smaller ISR");
    cluster
        .wait(Condition::on(TOPIC, 0).node(1).high_watermark(2))
        .expect("the high watermark advances");
    assert_eq!(replica_on(&cluster, 2, TOPIC).log_end, Some(1));
    // The follower rejoins once its fetches get through.
    cluster.perform(&Action::release(fetches)).expect("released");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("the node rejoins");
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(2))
        .expect("the follower catches up");
}

#[test]
fn c01_dropped_heartbeats_and_one_way_partitions_shrink_the_isr_until_healed() {
    let _permit = permit::shared();
    let mut cluster = proxied_cluster(3);
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[])).expect("a topic");
    let lost = inject(&mut cluster, &Action::drop_messages("heartbeat", Some(3), None));
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("node 3 is fenced");
    cluster.wait(Condition::fault_hits(lost, 1)).expect("a dropped heartbeat");
    cluster.perform(&Action::release(lost)).expect("released");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the node rejoins");
    // Only the leader's responses to node 2 are blocked.
    let cut = json!({ "cut": { "from": 1, "to": 2, "plane": "data", "both_ways": false } });
    let cut = inject(&mut cluster, &Action::from_json(cut).expect("an action"));
    // A follower that has every record stays in the ISR even if it stops fetching.
    assert_eq!(produce(&cluster, 1), 0);
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 3])).expect("node 2 falls behind");
    assert_eq!(produce(&cluster, -1), 0);
    assert_eq!(replica_on(&cluster, 2, TOPIC).log_end, Some(0));
    cluster.perform(&Action::release(cut)).expect("released");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("it catches up");
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(2))
        .expect("the follower catches up");
    assert_eq!(replica_on(&cluster, 1, TOPIC).high_watermark, Some(2));
}

#[test]
fn c08_a_failed_log_directory_moves_its_leaders_and_rejoins_after_repair() {
    let _permit = permit::shared();
    let mut cluster = cluster()
        .log_dirs(2)
        .with_faults(true)
        .set("replica.high.watermark.checkpoint.interval.ms", 200)
        .fast_failover()
        .start()
        .expect("a cluster");
    let replicas: &[i32] = &[1, 2, 3];
    cluster.perform(&Action::create_topic(TOPIC, &[replicas, replicas], &[])).expect("a topic");
    assert_eq!(produce(&cluster, -1), 0);
    // Spare the first directory: losing the metadata log would stop the whole node.
    let lost = (0..2).find(|index| cluster.log_dir_of(1, TOPIC, *index).expect("a log") == 1);
    let lost = lost.expect("the two partitions are in two directories");
    cluster.perform(&Action::fail_disk(1, 1)).expect("the disk fails");
    assert!(cluster.perform(&Action::fail_disk(1, 1)).is_err(), "once");
    // Only a checkpoint that has changed is written. If one has failed already, this is rejected.
    let batch = batch_of(&[b"record"]).expect("a batch");
    let mut client = cluster.client(1).expect("a client");
    client.produce(TOPIC, lost, 1, batch, TIMEOUT).expect("a response");
    cluster.wait(Condition::on(TOPIC, lost).isr(&[2, 3])).expect("its replica is out");
    cluster.wait(Condition::on(TOPIC, lost).not_leader(1)).expect("another leads");
    assert_eq!(partition_of(&cluster, TOPIC, 1 - lost).leader, 1);
    cluster.perform(&Action::kill(1)).expect("killed");
    cluster.perform(&Action::repair_disk(1)).expect("repaired");
    cluster.perform(&Action::start(1)).expect("started");
    cluster.wait(Condition::on(TOPIC, lost).isr(&[1, 2, 3])).expect("the node rejoins");
}
