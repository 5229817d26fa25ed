//! Real clusters in this process, as a project that tests a client of its own would use them: started, killed,
//! frozen, cut, and asked what every replica has.

use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::{ApiKey, RequestBody};
use testkit::client::{batch_of, fetch_request, produce_request};
use testkit::online::Watcher;
use testkit::real::{
    Cluster, ClusterBuilder, Encryption, EpochStart, FetchSessions, FollowerSession, Message,
    NodeState, Plane, Way,
};

const TOPIC: &str = "ledger";
const PATIENCE: Duration = Duration::from_secs(60);

fn quick() -> ClusterBuilder {
    Cluster::builder()
        .in_one_process()
        .patience(PATIENCE)
        .set("broker.session.timeout.ms", 2000)
        .set("broker.heartbeat.interval.ms", 200)
        .set("replica.lag.time.max.ms", 2000)
        .set("replica.fetch.wait.max.ms", 200)
}

fn produce(cluster: &Cluster, node: i32, acks: i16) {
    let batch = batch_of(&[b"record"]).expect("a batch");
    let mut client = cluster.client(node).expect("a client");
    let answer = client.produce(TOPIC, 0, acks, batch, PATIENCE).expect("an answer");
    assert_eq!(answer.error_code, 0);
}

#[test]
fn nodes_in_one_process_are_killed_stopped_and_frozen_each_by_itself() {
    let begun = std::time::Instant::now();
    let mut cluster = quick().start().expect("a cluster");
    println!("three nodes in one process are ready after {:?}", begun.elapsed());
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(&cluster, 1, -1);
    cluster.kill(1).expect("killed");
    assert_eq!(cluster.state(1), NodeState::IsDown);
    assert!(cluster.client(1).is_err(), "its sockets are gone");
    let leader = cluster.wait_for_leader_epoch(TOPIC, 0, 1).expect("another leader");
    produce(&cluster, leader, -1);
    cluster.start(1).expect("started on what it had written");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("it is back");
    cluster.wait_for_log_end(1, TOPIC, 0, 2).expect("with everything");
    cluster.freeze(1).expect("frozen");
    assert_eq!(cluster.state(1), NodeState::IsFrozen);
    cluster.wait_for_isr(TOPIC, 0, &[2, 3]).expect("it falls out");
    cluster.thaw(1).expect("thawed");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("it is back");
    cluster.stop(2).expect("stopped cleanly");
    cluster.wait_for_isr(TOPIC, 0, &[1, 3]).expect("it left");
    cluster.freeze(3).expect("frozen");
    cluster.kill(3).expect("a frozen node is killed as well");
    for node in [2, 3] {
        cluster.start(node).expect("started");
    }
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("all are back");
    assert_eq!(cluster.wait_for_equal_replicas(TOPIC, 0).expect("equal").len(), 2);
}

#[test]
fn what_followers_do_not_hear_of_does_not_move_their_high_watermark_h09() {
    let mut cluster = quick().brokers(2).with_faults(true).start().expect("a cluster");
    let configs = [("min.insync.replicas", "1")];
    cluster.create_topic(TOPIC, &[&[1, 2]], &configs).expect("a topic");
    produce(&cluster, 1, -1);
    cluster.wait_for_high_watermark(2, TOPIC, 0, 1).expect("both know");
    let answers = Message::Answer(ApiKey::Fetch);
    let way = Way::between(1, 2).on(Plane::Data);
    let held = cluster.hold(answers, way).expect("a hold");
    produce(&cluster, 1, 1);
    cluster.wait_for_isr(TOPIC, 0, &[1]).expect("the follower gets no answer");
    cluster.wait_for_high_watermark(1, TOPIC, 0, 2).expect("the leader goes on");
    let follower = cluster.replica(2, TOPIC, 0).expect("a replica");
    assert_eq!((follower.log_end, follower.high_watermark), (Some(1), Some(1)));
    cluster.lose(held).expect("lost");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("it asks again");
    cluster.wait_for_high_watermark(2, TOPIC, 0, 2).expect("and hears of all");
    cluster.slow(1, 2, Duration::from_millis(50), Some(64 << 10)).expect("slow");
    produce(&cluster, 1, -1);
    cluster.wait_for_high_watermark(2, TOPIC, 0, 3).expect("late, and whole");
    cluster.heal().expect("healed");
    assert!(cluster.faults().expect("faults").list().is_empty());
}

#[test]
fn a_broker_whose_metadata_is_held_back_does_not_hear_that_another_is_gone() {
    let mut cluster = quick().with_faults(true).start().expect("a cluster");
    let to_three = Way { from: None, to: Some(3), plane: Some(Plane::Control) };
    let held = cluster.hold(Message::MetadataStream, to_three).expect("a hold");
    cluster.kill(2).expect("killed");
    cluster
        .wait_for("node 1 to hear that node 2 is gone", |cluster| {
            let seen = cluster.look();
            let is_heard = seen.live.get(&1).is_some_and(|live| *live == [1, 3]);
            Ok(if is_heard { Ok(()) } else { Err(format!("{seen:?}")) })
        })
        .expect("node 2 is fenced");
    assert!(cluster.held(held).expect("in force") > 0);
    assert_eq!(cluster.look().live.get(&3).map(Vec::as_slice), Some(&[1, 2, 3][..]));
    cluster.release(held).expect("released");
    cluster.wait_until_all_live().expect("node 3 knows that node 2 is gone");
}

/// Holds what controllers answer to changes of the ISR, loses what they answer to heartbeats.
fn answers_of_controllers_are_held_and_lost(cluster: &mut Cluster) {
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(cluster, 1, -1);
    let to = |node| Way { from: None, to: Some(node), plane: Some(Plane::Control) };
    let altered = Message::Answer(ApiKey::AlterPartition);
    let held = cluster.hold(altered, to(1)).expect("a hold");
    let lost = Message::Answer(ApiKey::BrokerHeartbeat);
    let lost = cluster.drop_messages(lost, to(2)).expect("a loss");
    let fetches = Way::between(3, 1).on(Plane::Data);
    cluster.hold(Message::Request(ApiKey::Fetch), fetches).expect("a hold");
    produce(cluster, 1, 1);
    cluster
        .wait_for("an answer to be held", |cluster| match cluster.held(held)? {
            0 => Ok(Err(format!("{:?}", cluster.faults()?.list()))),
            _ => Ok(Ok(())),
        })
        .expect("the leader asked for a smaller ISR");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("and it was decided");
    let met =
        |cluster: &Cluster| cluster.faults().expect("faults").get(lost).expect("in force").met;
    let before = met(cluster);
    cluster
        .wait_for("heartbeats that are heard and not answered", |cluster| {
            let met = met(cluster);
            Ok(if met >= before + 5 { Ok(()) } else { Err(format!("{met} since {before}")) })
        })
        .expect("it goes on asking");
    let live = cluster.look().live;
    assert_eq!(live.get(&1).map(Vec::as_slice), Some(&[1, 2, 3][..]), "it is not fenced: {live:?}");
    cluster.release(held).expect("released");
    cluster.heal().expect("healed");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("all are back");
    produce(cluster, 1, -1);
}

#[test]
fn answers_of_controllers_are_held_and_lost_by_their_names() {
    let cluster = quick().with_faults(true).set("controller.quorum.request.timeout.ms", 300);
    answers_of_controllers_are_held_and_lost(&mut cluster.start().expect("a cluster"));
}

#[test]
fn links_under_tls_are_broken_by_names_as_plain_ones_are() {
    let folder = tempfile::tempdir().expect("a folder");
    let encryption = Encryption::make(folder.path()).expect("certificates");
    let tls = encryption.for_clients().expect("TLS");
    let cluster = quick().with_faults(true).encrypted(encryption);
    let cluster = cluster.set("controller.quorum.request.timeout.ms", 300);
    let mut cluster = cluster.start().expect("a cluster");
    answers_of_controllers_are_held_and_lost(&mut cluster);

    let fetches = Way::between(2, 1).on(Plane::Data);
    let held = cluster.hold(Message::Request(ApiKey::Fetch), fetches).expect("a hold");
    produce(&cluster, 1, 1);
    cluster.wait_for_isr(TOPIC, 0, &[1, 3]).expect("its fetches do not arrive");
    assert!(cluster.held(held).expect("in force") > 0);
    cluster.release(held).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("it is back");
    let connections = cluster.faults().expect("faults").connections();
    assert!(connections.contains_key(&(Some(2), 1, Plane::Data)), "{connections:?}");

    let mut watcher = Watcher::new(&cluster.ssl_bootstrap(), []).over(Some(tls.clone()));
    let seen = watcher.look().expect("it answers under TLS");
    assert_eq!((seen.brokers, seen.partitions, seen.violations.len()), (3, 1, 0), "{seen:?}");
    let first = cluster.ssl_bootstrap().split(',').next().expect("an address").to_owned();
    let plain = testkit::client::Client::connect(&first, PATIENCE).and_then(|mut it| it.metadata());
    assert!(plain.is_err(), "a listener with TLS has no plain answer");
    let other = tempfile::tempdir().expect("a folder");
    let stranger =
        Encryption::make(other.path()).expect("certificates").for_clients().expect("TLS");
    let refused = testkit::client::Client::connect_over(&first, PATIENCE, Some(&stranger));
    let refused = format!("{:#}", refused.expect_err("a certificate of somebody else"));
    assert!(refused.contains("no TLS"), "{refused}");
}

#[test]
fn sessions_epochs_and_leaders_are_waited_for_s01() {
    let cluster = quick().with_faults(true).with_metrics(true);
    let mut cluster = cluster.start().expect("a cluster");
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(&cluster, 1, -1);
    let two = |seen: FetchSessions| seen.open == 2 && seen.partitions == 2;
    let seen = cluster.wait_for_fetch_sessions(1, "two followers", two).expect("each has one");
    let is_under_way = |seen: FollowerSession| seen.id != 0 && seen.epoch > 2;
    let first = cluster
        .wait_for_follower_session(2, 1, "under way", is_under_way)
        .expect("a session that goes on");
    let is_next = |seen: FollowerSession| seen.id == first.id && seen.epoch > first.epoch;
    cluster.wait_for_follower_session(2, 1, "goes on", is_next).expect("each fetch counts");
    assert_eq!(cluster.fetch_sessions(1).expect("a page").evicted, seen.evicted);
    cluster.kill(1).expect("killed");
    let leader = cluster.wait_for_other_leader(TOPIC, 0, 1).expect("another leader");
    let epoch = cluster.wait_for_leader(TOPIC, 0, leader).expect("it leads");
    produce(&cluster, leader, -1);
    let other = 5 - leader;
    let epochs = [EpochStart { epoch: 0, start: 0 }, EpochStart { epoch, start: 1 }];
    for node in [leader, other] {
        cluster.wait_for_epochs(node, TOPIC, 0, &epochs).expect("the epochs of both leaders");
        cluster.wait_for_log_start(node, TOPIC, 0, 0).expect("nothing is deleted");
    }
    let at_another = |seen: FollowerSession| seen.id != 0;
    cluster
        .wait_for_follower_session(other, leader, "at the new leader", at_another)
        .expect("a session of its own");
}

/// A kill fails when a part of the node stays in memory, and a start when its directories stay locked.
#[test]
fn a_node_that_is_killed_at_work_again_and_again_leaves_nothing_in_memory_and_writes_nothing() {
    let mut cluster = quick().brokers(2).start().expect("a cluster");
    cluster.create_topic(TOPIC, &[&[1, 2]], &[]).expect("a topic");
    for _ in 0..4 {
        cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("both");
        let leader = cluster.leader(TOPIC, 0).expect("a leader");
        produce(&cluster, leader, -1);
        let end = cluster.replica(leader, TOPIC, 0).expect("a replica").log_end.expect("an end");
        cluster.freeze(3 - leader).expect("frozen");
        let batch = batch_of(&[b"never acknowledged"]).expect("a batch");
        let produce = produce_request(TOPIC, 0, -1, batch, PATIENCE);
        let fetch = FetchRequest { max_wait_ms: 60_000, ..fetch_request(TOPIC, 0, end) };
        let requests = [(9, RequestBody::Produce(produce)), (12, RequestBody::Fetch(fetch))];
        let waiting = requests.map(|(version, request)| {
            let mut client = cluster.client(leader).expect("a client");
            client.send(version, request).expect("sent");
            client
        });
        cluster.wait_for_log_end(leader, TOPIC, 0, end + 1).expect("it waits for its follower");
        let folder = cluster.data_folder(leader);
        cluster.kill(leader).expect("gone, from memory too");
        assert!(!folder.join(".kafka_cleanshutdown").exists(), "as no clean stop leaves it");
        drop(waiting);
        cluster.thaw(3 - leader).expect("thawed");
        cluster.start(leader).expect("its directories are not locked");
        cluster.wait_until_all_live().expect("both");
    }
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("both");
}
