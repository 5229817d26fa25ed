//! Node and network faults on in-process clusters, through the API that downstream tests use.

use std::time::Duration;

use protocol::RequestBody;
use protocol::messages::FetchRequest;
use serde_json::json;
use testkit::client::{batch_of, fetch_request, produce_request};
use testkit::model::snapshot::Partition;
use testkit::model::{Action, Condition, Who};
use testkit::online::Watcher;
use testkit::real::{
    Cluster, ClusterBuilder, ClusterSpec, Encryption, FaultId, NodeState, Plane, Quorum, RunMode,
};

use crate::load::Presets;
use crate::permit;

pub const TOPIC: &str = "ledger";
const TIMEOUT: Duration = Duration::from_secs(60);
/// Keeps a broker whose responses are dropped live, and leaves time for a TLS handshake.
const ATTEMPT_TIMEOUT_MS: u32 = 700;

pub fn fast_failover() -> ClusterBuilder {
    Cluster::builder()
        .in_one_process()
        .timeout(TIMEOUT)
        .fast_failover()
        .set("replica.lag.time.max.ms", 3000)
        .set("replica.fetch.wait.max.ms", 200)
}

pub fn produce(cluster: &Cluster, node: i32, acks: i16) {
    let batch = batch_of(&[b"record"]).expect("a batch");
    let mut client = cluster.client(node).expect("a client");
    let response = client.produce(TOPIC, 0, acks, batch, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 0);
}

fn inject(cluster: &mut Cluster, fault: &Action) -> u64 {
    cluster.perform(fault).expect("a fault").fault_ids[0]
}

fn partition(cluster: &Cluster) -> Partition {
    cluster.snapshot(false).partition(TOPIC, 0).expect("the partition").clone()
}

/// The brokers that `node` lists in its own metadata.
fn live_at(cluster: &Cluster, node: i32) -> anyhow::Result<Vec<i32>> {
    let brokers = cluster.client(node)?.metadata()?.brokers;
    let mut live: Vec<i32> = brokers.iter().map(|broker| broker.node_id).collect();
    live.sort_unstable();
    Ok(live)
}

#[test]
fn in_process_nodes_are_killed_stopped_and_frozen_independently() {
    let _permit = permit::shared();
    let started = std::time::Instant::now();
    let mut cluster = fast_failover().start().expect("a cluster");
    println!("three nodes in one process are ready after {:?}", started.elapsed());
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[])).expect("a topic");
    produce(&cluster, 1, -1);
    cluster.perform(&Action::kill(1)).expect("killed");
    assert_eq!(cluster.state(1), NodeState::IsDown);
    assert!(cluster.client(1).is_err(), "the listener is closed");
    let leader = cluster
        .wait(Condition::on(TOPIC, 0).not_leader(1))
        .expect("an election")
        .node
        .expect("another leader");
    produce(&cluster, leader, -1);
    cluster.perform(&Action::start(1)).expect("restart with existing data");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the node rejoins the ISR");
    cluster.wait(Condition::on(TOPIC, 0).node(1).log_end(2)).expect("the node catches up");
    cluster.perform(&Action::freeze(1)).expect("frozen");
    assert_eq!(cluster.state(1), NodeState::IsFrozen);
    cluster.wait(Condition::on(TOPIC, 0).isr(&[2, 3])).expect("the frozen node leaves the ISR");
    cluster.perform(&Action::thaw(1)).expect("thawed");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the node rejoins the ISR");
    cluster.perform(&Action::stop(2)).expect("stopped cleanly");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 3])).expect("the stopped node leaves the ISR");
    cluster.perform(&Action::freeze(3)).expect("frozen");
    cluster.perform(&Action::kill(3)).expect("a frozen node is killed as well");
    for node in [2, 3] {
        cluster.perform(&Action::start(node)).expect("started");
    }
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the full ISR");
    for node in 1..=3 {
        cluster
            .wait(Condition::on(TOPIC, 0).node(node).values(&["record"; 2]))
            .expect("equal logs");
    }
}

#[test]
fn held_fetch_responses_stall_the_follower_high_watermark_h09() {
    let _permit = permit::shared();
    let mut cluster = fast_failover().brokers(2).with_faults(true).start().expect("a cluster");
    let configs = [("min.insync.replicas", "1")];
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &configs)).expect("a topic");
    produce(&cluster, 1, -1);
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(1))
        .expect("the record is committed");
    let held = inject(&mut cluster, &Action::hold("response:Fetch", Some(1), Some(2)));
    produce(&cluster, 1, 1);
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1])).expect("the follower leaves the ISR");
    cluster
        .wait(Condition::on(TOPIC, 0).node(1).high_watermark(2))
        .expect("the leader commits alone");
    let follower = partition(&cluster).replicas.remove(1);
    assert_eq!((follower.log_end, follower.high_watermark), (Some(1), Some(1)));
    let discard = Action::from_json(json!({ "release": { "id": held, "lost": true } }));
    cluster.perform(&discard.expect("an action")).expect("lost");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("the follower fetches again");
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(2))
        .expect("the follower catches up");
    let slow = json!({ "from": 1, "to": 2, "latency_ms": 50, "bytes_per_second": 64 << 10 });
    inject(&mut cluster, &Action::from_parts("slow", slow).expect("an action"));
    produce(&cluster, 1, -1);
    cluster
        .wait(Condition::on(TOPIC, 0).node(2).high_watermark(3))
        .expect("replication over a slow link");
    cluster.perform(&Action::Heal).expect("healed");
    assert!(cluster.faults().expect("faults").active().is_empty());
}

#[test]
fn a_broker_with_held_metadata_does_not_see_another_being_fenced() {
    let _permit = permit::shared();
    let mut cluster = fast_failover().with_faults(true).start().expect("a cluster");
    let held = inject(&mut cluster, &Action::hold("metadata-stream", None, Some(3)));
    cluster.perform(&Action::kill(2)).expect("killed");
    cluster
        .wait_for("node 1 to see node 2 fenced", |cluster| {
            let live = live_at(cluster, 1)?;
            Ok(if live == [1, 3] { Ok(()) } else { Err(format!("{live:?}")) })
        })
        .expect("node 2 is fenced");
    cluster.wait(Condition::fault_hits(held, 1)).expect("a held message");
    assert_eq!(live_at(&cluster, 3).expect("metadata"), [1, 2, 3]);
    cluster.perform(&Action::release(held)).expect("released");
    cluster.wait_until_all_live().expect("node 3 sees node 2 fenced");
}

/// Holds AlterPartition responses and drops BrokerHeartbeat responses.
fn hold_and_drop_controller_responses(cluster: &mut Cluster) {
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[])).expect("a topic");
    produce(cluster, 1, -1);
    let held = inject(cluster, &Action::hold("response:AlterPartition", None, Some(1)));
    let lost = inject(cluster, &Action::drop_messages("response:BrokerHeartbeat", None, Some(2)));
    inject(cluster, &Action::hold("Fetch", Some(3), Some(1)));
    produce(cluster, 1, 1);
    cluster.wait(Condition::fault_hits(held, 1)).expect("the leader requests an ISR shrink");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("the controller commits the shrink");
    let before =
        cluster.faults().expect("faults").find(FaultId(lost)).expect("an active fault").hits;
    cluster.wait(Condition::fault_hits(lost, before + 5)).expect("heartbeats continue");
    assert_eq!(live_at(cluster, 1).expect("metadata"), [1, 2, 3], "node 2 is not fenced");
    cluster.perform(&Action::release(held)).expect("released");
    cluster.perform(&Action::Heal).expect("healed");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the full ISR");
    produce(cluster, 1, -1);
}

#[test]
fn controller_responses_are_held_and_dropped_by_api() {
    let _permit = permit::shared();
    let cluster = fast_failover()
        .with_faults(true)
        .set("controller.quorum.request.timeout.ms", ATTEMPT_TIMEOUT_MS);
    hold_and_drop_controller_responses(&mut cluster.start().expect("a cluster"));
}

#[test]
fn message_faults_work_on_tls_links() {
    let _permit = permit::shared();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let encryption = Encryption::make(directory.path()).expect("certificates");
    let tls = encryption.for_clients().expect("TLS");
    let cluster = fast_failover().with_faults(true).encrypted(encryption);
    let cluster = cluster.set("controller.quorum.request.timeout.ms", ATTEMPT_TIMEOUT_MS);
    let mut cluster = cluster.start().expect("a cluster");
    hold_and_drop_controller_responses(&mut cluster);

    let held = inject(&mut cluster, &Action::hold("Fetch", Some(2), Some(1)));
    produce(&cluster, 1, 1);
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 3])).expect("its fetches do not arrive");
    cluster.wait(Condition::fault_hits(held, 1)).expect("a held message");
    cluster.perform(&Action::release(held)).expect("released");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("the node rejoins the ISR");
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
fn a_wait_reports_a_node_that_an_earlier_action_found_dead() -> anyhow::Result<()> {
    let _permit = permit::shared();
    let mut cluster = fast_failover().brokers(1).start()?;
    cluster.perform(&Action::kill(1))?;
    std::fs::write(cluster.data_dir(1).join("meta.properties"), "version=1\nnode.id=7\n")?;
    assert!(cluster.perform(&Action::start(1)).is_err());
    assert_eq!(cluster.state(1), NodeState::HasFailed);
    let error = cluster.wait(Condition::on(TOPIC, 0).leader(1)).unwrap_err();
    assert!(error.message.contains("node 1 exited unexpectedly"), "{error}");
    Ok(())
}

/// `kill` fails if part of the node stays in memory, and `start` if its directories stay locked.
#[test]
fn killing_a_busy_node_frees_it_without_a_clean_shutdown() {
    let _permit = permit::shared();
    let mut cluster = fast_failover().brokers(2).start().expect("a cluster");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &[])).expect("a topic");
    for _ in 0..4 {
        cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("both");
        let leader = cluster.wait(Condition::on(TOPIC, 0).leader(Who::Any)).expect("an election");
        let leader = leader.node.expect("a leader");
        produce(&cluster, leader, -1);
        let end = partition(&cluster).replica(leader).and_then(|it| it.log_end).expect("an end");
        cluster.perform(&Action::freeze(3 - leader)).expect("frozen");
        let batch = batch_of(&[b"never acknowledged"]).expect("a batch");
        let produce = produce_request(TOPIC, 0, -1, batch, TIMEOUT);
        let fetch = FetchRequest { max_wait_ms: 60_000, ..fetch_request(TOPIC, 0, end) };
        let requests = [(9, RequestBody::Produce(produce)), (12, RequestBody::Fetch(fetch))];
        let waiting = requests.map(|(version, request)| {
            let mut client = cluster.client(leader).expect("a client");
            client.send(version, request).expect("sent");
            client
        });
        cluster
            .wait(Condition::on(TOPIC, 0).node(leader).log_end(end + 1))
            .expect("it waits for its follower");
        let directory = cluster.data_dir(leader);
        cluster.perform(&Action::kill(leader)).expect("the node is freed");
        assert!(!directory.join(".kafka_cleanshutdown").exists(), "a crash leaves no marker");
        drop(waiting);
        cluster.perform(&Action::thaw(3 - leader)).expect("thawed");
        cluster.perform(&Action::start(leader)).expect("its directories are not locked");
        cluster.wait_until_all_live().expect("both");
    }
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("both");
}

#[test]
fn a_shared_runtime_with_a_dedicated_controller_stops_nodes_but_cannot_kill() -> anyhow::Result<()>
{
    let _permit = permit::shared();
    let mut spec = ClusterSpec::default();
    spec.brokers = 1;
    spec.quorum = Quorum::Dedicated { controllers: 1 };
    spec.mode = RunMode::SharedRuntime;
    let mut cluster = spec.start()?;
    assert_eq!((cluster.nodes(), cluster.bootstrap()), (vec![1, 3000], cluster.address(1)));
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    assert!(
        cluster.perform(&Action::kill(1)).is_err() && cluster.perform(&Action::freeze(1)).is_err()
    );
    produce(&cluster, 1, -1);
    cluster.perform(&Action::stop(1))?;
    assert!(cluster.data_dir(1).join(".kafka_cleanshutdown").exists());
    Ok(())
}
