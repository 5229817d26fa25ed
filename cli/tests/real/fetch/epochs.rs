//! Fetch behaviour that needs several nodes: leader epoch validation (E01), epoch end offsets
//! (E02), truncation detection by consumers (E03), leader hints (E04), fetching from followers
//! (K01, K02), DeleteRecords (I02), and a topic recreated while a replica is down (I01).

use std::time::Duration;

use protocol::messages::fetch_request::FetchPartition;
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{DeleteRecordsRequest, FetchRequest, FetchResponse};
use testkit::client::{
    Client, batch_of, delete_records_request, delete_topics_request, epoch_end_request,
    list_offsets_request,
};
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, NodeId};

use super::{BY_ID, BY_NAME, NOT_LEADER, Topic, batches_of, fetch, only, part, rows};
use crate::support::clients::{run_client, script};
use crate::support::model::{equal_logs, leader_of, log_on, partition_of};
use crate::support::topics::produce;
use crate::support::{Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "led";
const FENCED: i16 = 74;
const UNKNOWN_EPOCH: i16 = 75;

/// Fetches from offset 0 with the given current leader epoch and replica id.
fn fetch_at(
    client: &mut Client,
    version: i16,
    topic: &Topic,
    epoch: i32,
    replica: i32,
) -> FetchResponse {
    let partition = FetchPartition { current_leader_epoch: epoch, ..part(0, 0) };
    let mut request = fetch(vec![topic.with(vec![partition])]);
    if version < 15 {
        request.replica_id = replica;
    } else {
        request.replica_state.replica_id = replica;
    }
    client.call(version, request).expect("a response")
}

fn list_at(client: &mut Client, topic: &str, epoch: i32) -> (i16, i64, i32) {
    let request = list_offsets_request(topic, 0, epoch, -1);
    let response = client.call(7, request).expect("a response");
    let result = &response.topics[0].partitions[0];
    (result.error_code, result.offset, result.leader_epoch)
}

/// Sends OffsetForLeaderEpoch and returns the error code, epoch and end offset.
fn end_of(client: &mut Client, topic: &str, current: i32, epoch: i32) -> (i16, i32, i64) {
    let request = epoch_end_request(topic, 0, current, epoch);
    let response = client.call(4, request).expect("a response");
    let result = &response.topics[0].partitions[0];
    (result.error_code, result.leader_epoch, result.end_offset)
}

fn error_of(response: &FetchResponse) -> i16 {
    rows(response)[0].1
}

/// Elects node 2 uncleanly after it missed four records. It has offsets 0 to 5 in epoch 0 and 6 to
/// 8 in the returned epoch. Node 1, which has different records at 6 to 9, is down.
fn unclean() -> (Cluster, i32) {
    let mut cluster = cluster().fast_failover().start().expect("a cluster");
    let settings = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &settings)).expect("a topic");
    let mut first = cluster.client(1).expect("a client");
    super::wait_until_led(&mut cluster, TOPIC, 1);
    for _ in 0..6 {
        produce(&mut first, TOPIC, 0, &[b"kept"]);
    }
    cluster.perform(&Action::kill(2)).expect("killed");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1])).expect("an ISR without it");
    for _ in 0..4 {
        produce(&mut first, TOPIC, 0, &[b"lost"]);
    }
    cluster.perform(&Action::kill(1)).expect("killed");
    cluster.perform(&Action::start(2)).expect("started");
    let leader = cluster
        .wait(Condition::on(TOPIC, 0).not_leader(1))
        .expect("an election")
        .node
        .expect("an unclean leader");
    assert_eq!(leader, 2);
    let epoch = partition_of(&cluster, TOPIC, 0).leader_epoch;
    let mut second = cluster.client(2).expect("a client");
    cluster
        .wait_for("node 2 to lead", |_| {
            let response = second.produce(TOPIC, 0, -1, batch_of(&[b"new"])?, TIMEOUT)?;
            Ok(if response.error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) })
        })
        .expect("a record");
    for _ in 0..2 {
        produce(&mut second, TOPIC, 0, &[b"new"]);
    }
    (cluster, epoch)
}

#[test]
fn e01_e02_e03_e04_epochs_and_leader_hints_after_an_unclean_election() {
    let _permit = permit::shared();
    let (mut cluster, epoch) = unclean();
    assert!(epoch >= 1, "{epoch}");
    let mut leader = cluster.client(2).expect("a client");
    let topic = Topic::of(&mut leader, TOPIC);
    // A consumer that read all ten records of epoch 0 learns the divergence point from either API
    // (E03).
    assert_eq!(end_of(&mut leader, TOPIC, epoch, 0), (0, 0, 6));
    let had_all =
        FetchPartition { current_leader_epoch: epoch, last_fetched_epoch: 0, ..part(0, 10) };
    for version in [BY_NAME, BY_ID] {
        let request = fetch(vec![topic.with(vec![had_all.clone()])]);
        let data = only(leader.call(version, request).expect("a response"));
        assert_eq!((data.error_code, super::bytes_of(&data)), (0, 0));
        assert_eq!((data.diverging_epoch.epoch, data.diverging_epoch.end_offset), (0, 6));
    }

    // Versions without a last fetched epoch get OFFSET_OUT_OF_RANGE.
    let request = fetch(vec![topic.with(vec![part(0, 10)])]);
    assert_eq!(error_of(&leader.call(11, request).expect("a response")), 1);
    // End offsets of existing, skipped and unknown epochs (E02). The latest offset carries the
    // leader's epoch (F07).
    assert_eq!(end_of(&mut leader, TOPIC, -1, epoch), (0, epoch, 9));
    for between in 0..epoch {
        assert_eq!(end_of(&mut leader, TOPIC, -1, between), (0, 0, 6));
    }
    for unknown in [epoch + 1, i32::MAX, -1] {
        assert_eq!(end_of(&mut leader, TOPIC, -1, unknown), (0, -1, -1));
    }
    assert_eq!(list_at(&mut leader, TOPIC, epoch), (0, 9, epoch));
    // The old leader returns and truncates its four records.
    cluster.perform(&Action::start(1)).expect("started");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2])).expect("both replicas");
    let (one, two) = (log_on(&mut cluster, 1, TOPIC), log_on(&mut cluster, 2, TOPIC));
    assert_eq!(one.expect("a log"), two.expect("a log"));
    epochs_at(&mut cluster, &topic, epoch);
    hints(&mut cluster, &topic, epoch);
}

#[test]
#[ignore = "needs confluent-kafka"]
fn e03_librdkafka_rewinds_to_the_divergence_point() {
    let _permit = permit::shared();
    let (cluster, _) = unclean();
    // A consumer at offset 10 of epoch 0 must resume at offset 6.
    run_client(script("truncation_confluent.py", &cluster.bootstrap(), &[TOPIC, "10", "0", "6"]));
}

/// Checks leader epoch validation (E01) at the leader, a follower and a non-replica.
fn epochs_at(cluster: &mut Cluster, topic: &Topic, epoch: i32) {
    let fences = [(-1, 0), (epoch, 0), (epoch - 1, FENCED), (epoch + 1, UNKNOWN_EPOCH)];
    let mut leader = cluster.client(2).expect("a client");
    let mut follower = cluster.client(1).expect("a client");
    let rejected = |error: i16| if error == 0 { NOT_LEADER } else { error };
    for (requested, error) in fences {
        for version in [9, 10, 11, BY_NAME, BY_ID] {
            let result = error_of(&fetch_at(&mut leader, version, topic, requested, -1));
            assert_eq!(result, error, "the leader, version {version}, epoch {requested}");
            let result = error_of(&fetch_at(&mut follower, version, topic, requested, -1));
            let expected = if version < 11 { rejected(error) } else { error };
            assert_eq!(result, expected, "a follower, version {version}, epoch {requested}");
        }
        // Only the leader serves replica fetches.
        let result = error_of(&fetch_at(&mut follower, BY_NAME, topic, requested, 2));
        assert_eq!(result, rejected(error), "a replica's fetch from a follower, epoch {requested}");
        assert_eq!(
            list_at(&mut leader, TOPIC, requested).0,
            error,
            "ListOffsets, epoch {requested}"
        );
        assert_eq!(list_at(&mut follower, TOPIC, requested).0, rejected(error));
        assert_eq!(
            end_of(&mut leader, TOPIC, requested, 0).0,
            error,
            "OffsetForLeaderEpoch, {requested}"
        );
        assert_eq!(end_of(&mut follower, TOPIC, requested, 0).0, rejected(error));
    }
    // A replica fetch from a broker that is not a replica. If it sends the current epoch, the
    // leader's own metadata may be the stale one; without an epoch, the sender is wrong.
    for (requested, error) in [(epoch, UNKNOWN_EPOCH), (-1, NOT_LEADER), (epoch - 1, FENCED)] {
        let result = error_of(&fetch_at(&mut leader, BY_NAME, topic, requested, 3));
        assert_eq!(result, error, "not a replica, epoch {requested}");
    }
    // A node without the partition.
    let mut non_replica = cluster.client(3).expect("a client");
    for requested in [-1, epoch] {
        assert_eq!(
            error_of(&fetch_at(&mut non_replica, BY_NAME, topic, requested, -1)),
            NOT_LEADER
        );
        assert_eq!(list_at(&mut non_replica, TOPIC, requested).0, NOT_LEADER);
        assert_eq!(end_of(&mut non_replica, TOPIC, requested, 0).0, NOT_LEADER);
        assert_eq!(end_of(&mut non_replica, "nosuch", requested, 0).0, 3);
    }
    // A session caches the epoch, validates it on every fetch, and accepts updates.
    let with = |epoch| {
        let partition = FetchPartition { current_leader_epoch: epoch, ..part(0, 9) };
        fetch(vec![topic.with(vec![partition])])
    };
    let opening = FetchRequest { session_epoch: 0, ..with(epoch - 1) };
    let opened = leader.call(BY_ID, opening).expect("a response");
    assert_eq!(error_of(&opened), FENCED);
    let mut poll = |session_epoch, request| {
        let session_id = opened.session_id;
        let request = FetchRequest { session_id, session_epoch, ..request };
        rows(&leader.call(BY_ID, request).expect("a response"))
    };
    assert_eq!(poll(1, fetch(Vec::new())), [(0, FENCED, 0)]);
    assert_eq!(poll(2, with(epoch)), [(0, 0, 0)]);
    assert_eq!(poll(3, fetch(Vec::new())), []);
    assert_eq!(poll(4, with(epoch + 1)), [(0, UNKNOWN_EPOCH, 0)]);
}

/// NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH carry the leader and its endpoint, in versions
/// that support the hint (E04, KIP-951).
fn hints(cluster: &mut Cluster, topic: &Topic, epoch: i32) {
    let port = i32::from(cluster.port(2));
    for (node, requested, error) in [
        (3, -1, NOT_LEADER),
        (1, epoch - 1, FENCED),
        (2, epoch - 1, FENCED),
        (2, epoch + 1, UNKNOWN_EPOCH),
    ] {
        let mut client = cluster.client(node).expect("a client");
        for version in 9..=BY_ID {
            let response = fetch_at(&mut client, version, topic, requested, -1);
            assert_eq!(error_of(&response), error, "node {node}, version {version}");
            let leader = &response.responses[0].partitions[0].current_leader;
            let hint = (leader.leader_id, leader.leader_epoch);
            let ends: Vec<_> =
                response.node_endpoints.iter().map(|end| (end.node_id, end.port)).collect();
            let has_hint = version >= 16 && error != UNKNOWN_EPOCH;
            let expected =
                if has_hint { ((2, epoch), vec![(2, port)]) } else { ((-1, -1), Vec::new()) };
            assert_eq!((hint, ends), expected, "node {node}, version {version}");
        }
    }
    let mut non_replica = cluster.client(3).expect("a client");
    let batch = batch_of(&[b"to the wrong node"]).expect("a batch");
    let request = testkit::client::produce_request(TOPIC, 0, -1, batch, TIMEOUT);
    for version in 9..=12 {
        let response = non_replica.call(version, request.clone()).expect("a response");
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, NOT_LEADER);
        let hint = (result.current_leader.leader_id, result.current_leader.leader_epoch);
        let ends: Vec<_> =
            response.node_endpoints.iter().map(|end| (end.node_id, end.port)).collect();
        let expected =
            if version >= 10 { ((2, epoch), vec![(2, port)]) } else { ((-1, -1), vec![]) };
        assert_eq!((hint, ends), expected, "Produce version {version}");
    }
}

/// Sends DeleteRecords and returns the error code and low watermark.
fn delete_below(client: &mut Client, topic: &str, offset: i64, timeout: Duration) -> (i16, i64) {
    let request = DeleteRecordsRequest {
        timeout_ms: timeout.as_millis() as i32,
        ..delete_records_request(topic, 0, offset)
    };
    let response = client.call(2, request).expect("a response");
    let result = &response.topics[0].partitions[0];
    (result.error_code, result.low_watermark)
}

/// Fetches one partition from `node` as a consumer without a rack.
fn read_at(
    cluster: &Cluster,
    node: NodeId,
    version: i16,
    topic: &Topic,
    from: FetchPartition,
) -> PartitionData {
    let request = FetchRequest { rack_id: String::new(), ..fetch(vec![topic.with(vec![from])]) };
    only(cluster.client(node).expect("a client").call(version, request).expect("a response"))
}

#[test]
fn k01_k02_i02_follower_fetching_and_delete_records() {
    let _permit = permit::shared();
    let mut builder = cluster()
        .set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    for node in 1..=3 {
        builder = builder.set_on(node, "broker.rack", format!("r{node}"));
    }
    let mut cluster = builder.start().expect("a cluster");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[])).expect("a topic");
    cluster
        .perform(&Action::create_topic("compacted", &[&[1]], &[("cleanup.policy", "compact")]))
        .expect("a topic");
    let mut leader = cluster.client(1).expect("a client");
    super::wait_until_led(&mut cluster, TOPIC, 1);
    super::wait_until_led(&mut cluster, "compacted", 1);
    let topic = Topic::of(&mut leader, TOPIC);
    for _ in 0..100 {
        produce(&mut leader, TOPIC, 0, &[b"record"]);
    }
    cluster
        .wait_for("the follower to know what is committed", |cluster| {
            let data = read_at(cluster, 2, BY_ID, &topic, part(0, 0));
            Ok(if data.high_watermark == 100 { Ok(()) } else { Err(format!("{data:?}")) })
        })
        .expect("followers that know the high watermark");
    preferred(&cluster, &topic);
    // A follower serves offsets up to its log end, and returns OFFSET_OUT_OF_RANGE beyond it (K02).
    for version in [11, BY_NAME, BY_ID] {
        for (offset, error) in [(50, 0), (100, 0), (101, 1), (-1, 1)] {
            let data = read_at(&cluster, 2, version, &topic, part(0, offset));
            assert_eq!(data.error_code, error, "at {offset}, version {version}");
            assert_eq!(super::bytes_of(&data) > 0, offset == 50);
        }
        assert_eq!(
            batches_of(&read_at(&cluster, 2, version, &topic, part(0, 98))),
            [(98, 98), (99, 99)]
        );
    }
    assert_eq!(read_at(&cluster, 2, 10, &topic, part(0, 0)).error_code, NOT_LEADER);
    delete_records(&mut cluster, &mut leader, &topic);
}

/// A consumer with a rack is redirected to the replica there, without records (K01).
fn preferred(cluster: &Cluster, topic: &Topic) {
    for (rack, preferred) in [("r2", 2), ("r3", 3), ("r1", -1), ("r9", -1), ("", -1)] {
        for version in [11, BY_NAME, BY_ID] {
            for offset in [0, 50] {
                let request = FetchRequest {
                    rack_id: rack.into(),
                    // A redirect is immediate, whatever the wait time.
                    max_wait_ms: if preferred > 0 { super::FOREVER_MS } else { 0 },
                    min_bytes: i32::MAX,
                    ..fetch(vec![topic.with(vec![part(0, offset)])])
                };
                let mut client = cluster.client(1).expect("a client");
                let data = only(client.call(version, request.clone()).expect("a response"));
                let context = format!("rack {rack}, version {version}: {data:?}");
                assert_eq!(
                    (data.error_code, data.preferred_read_replica),
                    (0, preferred),
                    "{context}"
                );
                assert_eq!((data.high_watermark, data.log_start_offset), (100, 0), "{context}");
                assert_eq!(super::bytes_of(&data) == 0, preferred > 0, "{context}");
                // The preferred replica does not redirect again.
                if preferred > 0 {
                    let request = FetchRequest { max_wait_ms: 0, ..request };
                    let mut there = cluster.client(preferred).expect("a client");
                    let data = only(there.call(version, request).expect("a response"));
                    assert_eq!((data.error_code, data.preferred_read_replica), (0, -1));
                    assert!(super::bytes_of(&data) > 0);
                }
            }
        }
    }
}

/// Checks DeleteRecords (I02) with all replicas live, and with one frozen.
fn delete_records(cluster: &mut Cluster, leader: &mut Client, topic: &Topic) {
    assert_eq!(delete_below(leader, TOPIC, 50, TIMEOUT), (0, 50));
    for node in 1..=3 {
        // The response implies that every live replica has advanced its log start offset.
        let data = read_at(cluster, node, BY_ID, topic, part(0, 50));
        assert_eq!((data.error_code, data.log_start_offset), (0, 50), "node {node}");
        assert_eq!(read_at(cluster, node, BY_ID, topic, part(0, 49)).error_code, 1, "node {node}");
    }
    assert_eq!(leader.list_offset(TOPIC, 0, -2).expect("a response"), (0, 50));
    // The log start offset never moves back. Offsets above the high watermark or below -1 are out
    // of range.
    assert_eq!(delete_below(leader, TOPIC, 20, TIMEOUT), (0, 50));
    for wrong in [101, -2, i64::MAX, i64::MIN] {
        assert_eq!(delete_below(leader, TOPIC, wrong, TIMEOUT), (1, -1), "{wrong}");
    }
    assert_eq!(delete_below(leader, "compacted", 0, TIMEOUT), (44, -1));
    assert_eq!(delete_below(leader, "nosuch", 0, TIMEOUT), (3, -1));
    let mut follower = cluster.client(2).expect("a client");
    assert_eq!(delete_below(&mut follower, TOPIC, 60, TIMEOUT), (NOT_LEADER, -1));
    // A live replica that does not confirm causes REQUEST_TIMED_OUT.
    cluster.perform(&Action::freeze(3)).expect("frozen");
    assert_eq!(delete_below(leader, TOPIC, 70, Duration::from_millis(200)), (7, 50));
    assert_eq!(leader.list_offset(TOPIC, 0, -2).expect("a response"), (0, 70));
    cluster.perform(&Action::thaw(3)).expect("thawed");
    // -1 means the high watermark. The epoch cache then starts at the new log start (E02).
    assert_eq!(delete_below(leader, TOPIC, -1, TIMEOUT), (0, 100));
    assert_eq!(end_of(leader, TOPIC, -1, 0), (0, 0, 100));
    assert_eq!(leader.list_offset(TOPIC, 0, -2).expect("a response"), (0, 100));
}

#[test]
fn i01_a_replica_that_was_down_does_not_confuse_a_recreated_topic_with_the_old_one() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().expect("a cluster");
    let replicas: &[NodeId] = &[1, 2, 3];
    cluster.perform(&Action::create_topic(TOPIC, &[replicas], &[])).expect("a topic");
    let mut client = cluster.client(1).expect("a client");
    super::wait_until_led(&mut cluster, TOPIC, 1);
    let old = Topic::of(&mut client, TOPIC);
    for _ in 0..20 {
        produce(&mut client, TOPIC, 0, &[b"of the first"]);
    }
    cluster.perform(&Action::kill(3)).expect("killed");
    let request = delete_topics_request(&[TOPIC]);
    cluster
        .wait_for("the topic to be deleted", |cluster| {
            let error = cluster.client(1)?.call(5, request.clone())?.responses[0].error_code;
            Ok(if error == 0 || error == 3 { Ok(()) } else { Err(format!("error {error}")) })
        })
        .expect("deleted");
    cluster
        .wait_for("the topic to be gone", |cluster| {
            Ok(cluster.client(1)?.topic_id(TOPIC).map_or(Ok(()), |_| Err("still there".into())))
        })
        .expect("gone");
    cluster.perform(&Action::create_topic(TOPIC, &[replicas], &[])).expect("a topic");
    let mut written = 0;
    cluster
        .wait_for("records of the second topic", |cluster| {
            let mut client = cluster.client(leader_of(cluster, TOPIC, 0)?)?;
            while written < 5 {
                let batch = batch_of(&[b"of the second"])?;
                let response = client.produce(TOPIC, 0, -1, batch, TIMEOUT)?;
                if response.error_code != 0 {
                    return Ok(Err(format!("{response:?}")));
                }
                written += 1;
            }
            Ok(Ok(()))
        })
        .expect("a leader");
    cluster.perform(&Action::start(3)).expect("started");
    cluster.wait(Condition::on(TOPIC, 0).isr(replicas)).expect("the third follows");
    let records = equal_logs(&mut cluster, TOPIC);
    assert_eq!(records.len(), 5);
    assert!(records.iter().all(|record| record.value.as_deref() == Some("of the second")));
    for node in 1..=3 {
        let mut client = cluster.client(node).expect("a client");
        let request = fetch(vec![old.with(vec![part(0, 0)])]);
        assert_eq!(error_of(&client.call(BY_ID, request).expect("a response")), 100, "node {node}");
    }
    let leader = leader_of(&cluster, TOPIC, 0).expect("a leader");
    let by_name = fetch(vec![old.with(vec![part(0, 20)])]);
    let mut client = cluster.client(leader).expect("a client");
    assert_eq!(error_of(&client.call(BY_NAME, by_name).expect("a response")), 1);
}
