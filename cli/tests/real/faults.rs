//! The fault proxy between real processes: injected faults show in the ISR and the high watermark.

use protocol::ApiKey;
use testkit::client::batch_of;
use testkit::real::{Cluster, LinkFilter, Message, Plane};

use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "ledger";

fn proxied_cluster(brokers: i32) -> Cluster {
    cluster()
        .brokers(brokers)
        .with_faults(true)
        .set("replica.lag.time.max.ms", 2000)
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

fn high_watermark(cluster: &Cluster, node: i32) -> Option<i64> {
    cluster.replica(node, TOPIC, 0).expect("a replica").high_watermark
}

#[test]
fn h03_the_high_watermark_waits_while_an_isr_shrink_is_pending() {
    let _permit = permit::shared();
    let mut cluster = proxied_cluster(2);
    cluster.create_topic(TOPIC, &[&[1, 2]], &[("min.insync.replicas", "1")]).expect("a topic");
    assert_eq!(produce(&cluster, -1), 0);
    cluster
        .wait_for_high_watermark(2, TOPIC, 0, 1)
        .expect("the follower learns the high watermark");
    // Node 2 falls behind while node 1 cannot shrink the ISR, so the high watermark is stuck.
    let from_one = LinkFilter { from: Some(1), to: None, plane: Some(Plane::Control) };
    let proposal = Message::Request(ApiKey::AlterPartition);
    let proposals = cluster.hold(proposal, from_one).expect("a hold");
    let fetch = Message::Request(ApiKey::Fetch);
    let fetches = cluster.hold(fetch, LinkFilter::between(2, 1)).expect("a hold");
    cluster
        .wait_for("a fetch to be held", |cluster| {
            let held = cluster.held(fetches)?;
            Ok(if held > 0 { Ok(()) } else { Err("none".to_owned()) })
        })
        .expect("the follower fetches");
    assert_eq!(produce(&cluster, 1), 0);
    cluster
        .wait_for("the proposal of a smaller ISR to be held", |cluster| {
            let held = cluster.held(proposals)?;
            Ok(if held > 0 { Ok(()) } else { Err("none".to_owned()) })
        })
        .expect("the leader proposes");
    let seen = cluster.view();
    let partition = seen.partition(TOPIC, 0).expect("the partition");
    assert_eq!(partition.isr, [1, 2], "{seen:?}");
    let leader = partition.replica(1).expect("the leader's replica");
    assert_eq!((leader.log_end, leader.high_watermark), (Some(2), Some(1)));
    // Once AlterPartition gets through, the leader commits alone.
    cluster.release(proposals).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1]).expect("a smaller ISR");
    cluster.wait_for_high_watermark(1, TOPIC, 0, 2).expect("the high watermark advances");
    assert_eq!(cluster.replica(2, TOPIC, 0).expect("its replica").log_end, Some(1));
    // The follower rejoins once its fetches get through.
    cluster.release(fetches).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("the node rejoins");
    cluster.wait_for_high_watermark(2, TOPIC, 0, 2).expect("the follower catches up");
}

#[test]
fn c01_dropped_heartbeats_and_one_way_partitions_shrink_the_isr_until_healed() {
    let _permit = permit::shared();
    let mut cluster = proxied_cluster(3);
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    let heartbeats: Message = "heartbeat".parse().expect("a message");
    let from_three = LinkFilter { from: Some(3), to: None, plane: Some(Plane::Control) };
    let lost = cluster.drop_messages(heartbeats, from_three).expect("a fault");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("node 3 is fenced");
    assert!(cluster.faults().expect("faults").get(lost).is_some_and(|fault| fault.met > 0));
    cluster.release(lost).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the node rejoins");
    // Only the leader's responses to node 2 are blocked.
    let way = LinkFilter::between(1, 2).on(Plane::Data);
    let cut = cluster
        .faults()
        .expect("faults")
        .add(way, testkit::real::FaultKind::Cut)
        .expect("a network partition");
    // A follower that has every record stays in the ISR even if it stops fetching.
    assert_eq!(produce(&cluster, 1), 0);
    cluster.wait_for_isr(TOPIC, 0, &[1, 3]).expect("node 2 falls behind");
    assert_eq!(produce(&cluster, -1), 0);
    assert_eq!(cluster.replica(2, TOPIC, 0).expect("a replica").log_end, Some(0));
    cluster.release(cut).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("it catches up");
    cluster.wait_for_high_watermark(2, TOPIC, 0, 2).expect("the follower catches up");
    assert_eq!(high_watermark(&cluster, 1), Some(2));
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
    cluster.create_topic(TOPIC, &[replicas, replicas], &[]).expect("a topic");
    assert_eq!(produce(&cluster, -1), 0);
    // Spare the first directory: losing the metadata log would stop the whole node.
    let lost = (0..2).find(|index| cluster.log_dir_of(1, TOPIC, *index).expect("a log") == 1);
    let lost = lost.expect("the two partitions are in two directories");
    cluster.fail_disk(1, 1).expect("the disk fails");
    assert!(cluster.fail_disk(1, 1).is_err(), "once");
    cluster.wait_for_isr(TOPIC, lost, &[2, 3]).expect("its replica is out");
    cluster.wait_for_other_leader(TOPIC, lost, 1).expect("another leads");
    let kept = cluster.partition(TOPIC, 1 - lost).expect("the other partition");
    assert_eq!(kept.leader_id, 1);
    cluster.kill(1).expect("killed");
    cluster.repair_disk(1).expect("repaired");
    cluster.start(1).expect("started");
    cluster.wait_for_isr(TOPIC, lost, &[1, 2, 3]).expect("the node rejoins");
}
