//! Node and network faults on in-process clusters, through the API that downstream tests use.

use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::{ApiKey, RequestBody};
use testkit::client::{batch_of, fetch_request, produce_request};
use testkit::online::Watcher;
use testkit::real::{
    Cluster, ClusterBuilder, ClusterSpec, Encryption, EpochStart, FetchSessions, FollowerSession,
    LinkFilter, Message, NodeState, Plane, Quorum, RunMode,
};

const TOPIC: &str = "ledger";
const TIMEOUT: Duration = Duration::from_secs(60);

fn fast_failover() -> ClusterBuilder {
    Cluster::builder()
        .in_one_process()
        .timeout(TIMEOUT)
        .set("broker.session.timeout.ms", 2000)
        .set("broker.heartbeat.interval.ms", 200)
        .set("replica.lag.time.max.ms", 2000)
        .set("replica.fetch.wait.max.ms", 200)
}

fn produce(cluster: &Cluster, node: i32, acks: i16) {
    let batch = batch_of(&[b"record"]).expect("a batch");
    let mut client = cluster.client(node).expect("a client");
    let response = client.produce(TOPIC, 0, acks, batch, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 0);
}

#[test]
fn in_process_nodes_are_killed_stopped_and_frozen_independently() {
    let started = std::time::Instant::now();
    let mut cluster = fast_failover().start().expect("a cluster");
    println!("three nodes in one process are ready after {:?}", started.elapsed());
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(&cluster, 1, -1);
    cluster.kill(1).expect("killed");
    assert_eq!(cluster.state(1), NodeState::IsDown);
    assert!(cluster.client(1).is_err(), "the listener is closed");
    let leader = cluster.wait_for_leader_epoch(TOPIC, 0, 1).expect("another leader");
    produce(&cluster, leader, -1);
    cluster.start(1).expect("restart with existing data");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the node rejoins the ISR");
    cluster.wait_for_log_end(1, TOPIC, 0, 2).expect("the node catches up");
    cluster.freeze(1).expect("frozen");
    assert_eq!(cluster.state(1), NodeState::IsFrozen);
    cluster.wait_for_isr(TOPIC, 0, &[2, 3]).expect("the frozen node leaves the ISR");
    cluster.thaw(1).expect("thawed");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the node rejoins the ISR");
    cluster.stop(2).expect("stopped cleanly");
    cluster.wait_for_isr(TOPIC, 0, &[1, 3]).expect("the stopped node leaves the ISR");
    cluster.freeze(3).expect("frozen");
    cluster.kill(3).expect("a frozen node is killed as well");
    for node in [2, 3] {
        cluster.start(node).expect("started");
    }
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the full ISR");
    assert_eq!(cluster.wait_for_equal_replicas(TOPIC, 0).expect("equal").len(), 2);
}

#[test]
fn held_fetch_responses_stall_the_follower_high_watermark_h09() {
    let mut cluster = fast_failover().brokers(2).with_faults(true).start().expect("a cluster");
    let configs = [("min.insync.replicas", "1")];
    cluster.create_topic(TOPIC, &[&[1, 2]], &configs).expect("a topic");
    produce(&cluster, 1, -1);
    cluster.wait_for_high_watermark(2, TOPIC, 0, 1).expect("the record is committed");
    let responses = Message::Answer(ApiKey::Fetch);
    let filter = LinkFilter::between(1, 2).on(Plane::Data);
    let held = cluster.hold(responses, filter).expect("a hold");
    produce(&cluster, 1, 1);
    cluster.wait_for_isr(TOPIC, 0, &[1]).expect("the follower leaves the ISR");
    cluster.wait_for_high_watermark(1, TOPIC, 0, 2).expect("the leader commits alone");
    let follower = cluster.replica(2, TOPIC, 0).expect("a replica");
    assert_eq!((follower.log_end, follower.high_watermark), (Some(1), Some(1)));
    cluster.discard(held).expect("lost");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("the follower fetches again");
    cluster.wait_for_high_watermark(2, TOPIC, 0, 2).expect("the follower catches up");
    cluster.slow(1, 2, Duration::from_millis(50), Some(64 << 10)).expect("slow");
    produce(&cluster, 1, -1);
    cluster.wait_for_high_watermark(2, TOPIC, 0, 3).expect("replication over a slow link");
    cluster.heal().expect("healed");
    assert!(cluster.faults().expect("faults").list().is_empty());
}

#[test]
fn a_broker_with_held_metadata_does_not_see_another_being_fenced() {
    let mut cluster = fast_failover().with_faults(true).start().expect("a cluster");
    let to_three = LinkFilter { from: None, to: Some(3), plane: Some(Plane::Control) };
    let held = cluster.hold(Message::MetadataStream, to_three).expect("a hold");
    cluster.kill(2).expect("killed");
    cluster
        .wait_for("node 1 to see node 2 fenced", |cluster| {
            let seen = cluster.view();
            let is_fenced = seen.live.get(&1).is_some_and(|live| *live == [1, 3]);
            Ok(if is_fenced { Ok(()) } else { Err(format!("{seen:?}")) })
        })
        .expect("node 2 is fenced");
    assert!(cluster.held(held).expect("an active fault") > 0);
    assert_eq!(cluster.view().live.get(&3).map(Vec::as_slice), Some(&[1, 2, 3][..]));
    cluster.release(held).expect("released");
    cluster.wait_until_all_live().expect("node 3 sees node 2 fenced");
}

/// Holds AlterPartition responses and drops BrokerHeartbeat responses.
fn hold_and_drop_controller_responses(cluster: &mut Cluster) {
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(cluster, 1, -1);
    let to = |node| LinkFilter { from: None, to: Some(node), plane: Some(Plane::Control) };
    let altered = Message::Answer(ApiKey::AlterPartition);
    let held = cluster.hold(altered, to(1)).expect("a hold");
    let lost = Message::Answer(ApiKey::BrokerHeartbeat);
    let lost = cluster.drop_messages(lost, to(2)).expect("a drop fault");
    let fetches = LinkFilter::between(3, 1).on(Plane::Data);
    cluster.hold(Message::Request(ApiKey::Fetch), fetches).expect("a hold");
    produce(cluster, 1, 1);
    cluster
        .wait_for("a response to be held", |cluster| match cluster.held(held)? {
            0 => Ok(Err(format!("{:?}", cluster.faults()?.list()))),
            _ => Ok(Ok(())),
        })
        .expect("the leader requests an ISR shrink");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("the controller commits the shrink");
    let met = |cluster: &Cluster| {
        cluster.faults().expect("faults").get(lost).expect("an active fault").met
    };
    let before = met(cluster);
    cluster
        .wait_for("heartbeat responses to be dropped", |cluster| {
            let met = met(cluster);
            Ok(if met >= before + 5 { Ok(()) } else { Err(format!("{met} since {before}")) })
        })
        .expect("heartbeats continue");
    let live = cluster.view().live;
    assert_eq!(live.get(&1).map(Vec::as_slice), Some(&[1, 2, 3][..]), "it is not fenced: {live:?}");
    cluster.release(held).expect("released");
    cluster.heal().expect("healed");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the full ISR");
    produce(cluster, 1, -1);
}

#[test]
fn controller_responses_are_held_and_dropped_by_api() {
    let cluster =
        fast_failover().with_faults(true).set("controller.quorum.request.timeout.ms", 300);
    hold_and_drop_controller_responses(&mut cluster.start().expect("a cluster"));
}

#[test]
fn message_faults_work_on_tls_links() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let encryption = Encryption::make(directory.path()).expect("certificates");
    let tls = encryption.for_clients().expect("TLS");
    let cluster = fast_failover().with_faults(true).encrypted(encryption);
    let cluster = cluster.set("controller.quorum.request.timeout.ms", 300);
    let mut cluster = cluster.start().expect("a cluster");
    hold_and_drop_controller_responses(&mut cluster);

    let fetches = LinkFilter::between(2, 1).on(Plane::Data);
    let held = cluster.hold(Message::Request(ApiKey::Fetch), fetches).expect("a hold");
    produce(&cluster, 1, 1);
    cluster.wait_for_isr(TOPIC, 0, &[1, 3]).expect("its fetches do not arrive");
    assert!(cluster.held(held).expect("an active fault") > 0);
    cluster.release(held).expect("released");
    cluster.wait_for_isr(TOPIC, 0, &[1, 2, 3]).expect("the node rejoins the ISR");
    let connections = cluster.faults().expect("faults").connections();
    assert!(connections.contains_key(&(Some(2), 1, Plane::Data)), "{connections:?}");

    let mut watcher = Watcher::new(&cluster.ssl_bootstrap(), []).with_tls(Some(tls.clone()));
    let seen = watcher.poll().expect("a check over TLS");
    assert_eq!((seen.brokers, seen.partitions, seen.violations.len()), (3, 1, 0), "{seen:?}");
    let first = cluster.ssl_bootstrap().split(',').next().expect("an address").to_owned();
    let plain = testkit::client::Client::connect(&first, TIMEOUT).and_then(|mut it| it.metadata());
    assert!(plain.is_err(), "a TLS listener rejects plaintext");
    let other = tempfile::tempdir().expect("a temporary directory");
    let untrusted =
        Encryption::make(other.path()).expect("certificates").for_clients().expect("TLS");
    let refused = testkit::client::Client::connect_over(&first, TIMEOUT, Some(&untrusted));
    let refused = format!("{:#}", refused.expect_err("a certificate from another CA"));
    assert!(refused.contains("TLS handshake failed"), "{refused}");
}

#[test]
fn waits_for_fetch_sessions_epochs_and_leaders_s01() {
    let cluster = fast_failover().with_faults(true).with_metrics(true);
    let mut cluster = cluster.start().expect("a cluster");
    cluster.create_topic(TOPIC, &[&[1, 2, 3]], &[]).expect("a topic");
    produce(&cluster, 1, -1);
    let two = |seen: FetchSessions| seen.open == 2 && seen.partitions == 2;
    let seen = cluster.wait_for_fetch_sessions(1, "two followers", two).expect("one session each");
    let is_incremental = |seen: FollowerSession| seen.id != 0 && seen.epoch > 2;
    let first = cluster
        .wait_for_follower_session(2, 1, "incremental", is_incremental)
        .expect("an incremental session");
    let is_next = |seen: FollowerSession| seen.id == first.id && seen.epoch > first.epoch;
    cluster.wait_for_follower_session(2, 1, "next epoch", is_next).expect("the epoch advances");
    assert_eq!(cluster.fetch_sessions(1).expect("a scrape").evicted, seen.evicted);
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
        .expect("a new session");
}

/// `kill` fails if part of the node stays in memory, and `start` if its directories stay locked.
#[test]
fn killing_a_busy_node_frees_it_without_a_clean_shutdown() {
    let mut cluster = fast_failover().brokers(2).start().expect("a cluster");
    cluster.create_topic(TOPIC, &[&[1, 2]], &[]).expect("a topic");
    for _ in 0..4 {
        cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("both");
        let leader = cluster.leader(TOPIC, 0).expect("a leader");
        produce(&cluster, leader, -1);
        let end = cluster.replica(leader, TOPIC, 0).expect("a replica").log_end.expect("an end");
        cluster.freeze(3 - leader).expect("frozen");
        let batch = batch_of(&[b"never acknowledged"]).expect("a batch");
        let produce = produce_request(TOPIC, 0, -1, batch, TIMEOUT);
        let fetch = FetchRequest { max_wait_ms: 60_000, ..fetch_request(TOPIC, 0, end) };
        let requests = [(9, RequestBody::Produce(produce)), (12, RequestBody::Fetch(fetch))];
        let waiting = requests.map(|(version, request)| {
            let mut client = cluster.client(leader).expect("a client");
            client.send(version, request).expect("sent");
            client
        });
        cluster.wait_for_log_end(leader, TOPIC, 0, end + 1).expect("it waits for its follower");
        let directory = cluster.data_dir(leader);
        cluster.kill(leader).expect("the node is freed");
        assert!(!directory.join(".kafka_cleanshutdown").exists(), "a crash leaves no marker");
        drop(waiting);
        cluster.thaw(3 - leader).expect("thawed");
        cluster.start(leader).expect("its directories are not locked");
        cluster.wait_until_all_live().expect("both");
    }
    cluster.wait_for_isr(TOPIC, 0, &[1, 2]).expect("both");
}

#[test]
fn a_shared_runtime_with_a_dedicated_controller_stops_nodes_but_cannot_kill() -> anyhow::Result<()>
{
    let mut spec = ClusterSpec::default();
    spec.brokers = 1;
    spec.quorum = Quorum::Dedicated { controllers: 1 };
    spec.mode = RunMode::SharedRuntime;
    let mut cluster = spec.start()?;
    assert_eq!((cluster.nodes(), cluster.bootstrap()), (vec![1, 3000], cluster.address(1)));
    cluster.create_topic(TOPIC, &[&[1]], &[])?;
    assert!(cluster.kill(1).is_err() && cluster.freeze(1).is_err());
    produce(&cluster, 1, -1);
    cluster.stop(1)?;
    assert!(cluster.data_dir(1).join(".kafka_cleanshutdown").exists());
    Ok(())
}
