//! Checks that each metric changes with the activity it measures.

use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{Offset, ProducerEpoch, ProducerId};
use testkit::client::{Client, batch_of, fetch_request, produce_request};
use testkit::group::GroupClient;
use testkit::metrics::MetricsPage;

use super::fixture::{Fixture, TIMEOUT};
use crate::permit;

/// A record size large enough for `sendfile`.
const LARGE: usize = 100_000;

/// The difference between two scrapes.
struct Change<'a>(&'a MetricsPage, &'a MetricsPage);

impl Change<'_> {
    #[track_caller]
    fn is(&self, name: &str, labels: &[(&str, &str)], expected: f64) {
        let delta = self.of(name, labels);
        assert_eq!(delta, expected, "{name} {labels:?}");
    }

    #[track_caller]
    fn is_at_least(&self, name: &str, labels: &[(&str, &str)], expected: f64) {
        let delta = self.of(name, labels);
        assert!(
            delta >= expected,
            "{name} {labels:?} changed by {delta}, expected at least {expected}"
        );
    }

    fn of(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        assert!(self.1.families.contains_key(name), "no metric {name}");
        self.1.sum(name, labels) - self.0.sum(name, labels)
    }
}

fn produce(client: &mut Client, topic: &str, value: &[u8]) {
    let batch = batch_of(&[value]).expect("a batch");
    let response = client.produce(topic, 0, -1, batch, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
}

fn waiting_fetch(topic: &str, offset: i64, wait: Duration) -> FetchRequest {
    FetchRequest { max_wait_ms: wait.as_millis() as i32, ..fetch_request(topic, 0, offset) }
}

#[test]
fn traffic_updates_topic_log_and_replication_metrics() {
    let _permit = permit::shared();
    let fixture = Fixture::start(3, &[]);
    fixture.create_topic("t", &[1, 2, 3], &[("max.message.bytes", "200000")]);
    let before: Vec<MetricsPage> = fixture.ids().map(|id| fixture.page(id)).collect();
    let mut client = fixture.client(1);
    produce(&mut client, "t", b"small");
    produce(&mut client, "t", &vec![7; LARGE]);
    let refused = batch_of(&[&vec![7; 300_000]]).expect("a batch");
    let response = client.produce("t", 0, -1, refused, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 10, "MESSAGE_TOO_LARGE");
    assert_eq!(client.fetch("t", 0, 0).expect("a response").error_code, 0);
    assert_eq!(client.fetch("none", 0, 0).expect("a response").error_code, 3);
    let topic = [("topic", "t")];
    fixture.eventually("both records are fully replicated", || {
        let page = fixture.page(1);
        page.sum("highwater_follower_fetch_offset", &topic) == 4.0
            && page.get("highwater_replica_high_watermark", &topic) == Some(2.0)
    });
    let after: Vec<MetricsPage> = fixture.ids().map(|id| fixture.page(id)).collect();
    let leader = Change(&before[0], &after[0]);
    for ending in ["_total", "persec"] {
        let name = |name: &str| format!("kafka_server_brokertopicmetrics_{name}{ending}");
        leader.is(&name("messagesin"), &topic, 2.0);
        leader.is(&name("totalproducerequests"), &topic, 3.0);
        leader.is_at_least(&name("bytesin"), &topic, LARGE as f64);
        leader.is_at_least(&name("bytesrejected"), &topic, 300_000.0);
        leader.is_at_least(&name("bytesout"), &topic, LARGE as f64);
        leader.is_at_least(&name("totalfetchrequests"), &topic, 3.0);
        leader.is_at_least(&name("replicationbytesout"), &[], 2.0 * LARGE as f64);
        Change(&before[1], &after[1]).is_at_least(&name("replicationbytesin"), &[], LARGE as f64);
        for quiet in ["failedproducerequests", "failedfetchrequests"] {
            assert_eq!(after[0].plain(&name(quiet)).expect("a number"), 0.0);
        }
    }
    let rate = "kafka_server_BrokerTopicMetrics_FifteenMinuteRate";
    let rate = after[0].get(rate, &[("name", "BytesInPerSec"), ("topic", "t")]);
    assert!(rate.is_some_and(|rate| rate > 0.0), "{rate:?}");
    leader.is("kafka_log_log_logendoffset", &topic, 2.0);
    leader.is_at_least("kafka_log_log_size", &topic, LARGE as f64);
    for (name, value) in [
        ("kafka_log_log_logstartoffset", 0.0),
        ("kafka_log_log_numlogsegments", 1.0),
        ("kafka_cluster_partition_insyncreplicascount", 3.0),
        ("kafka_cluster_partition_replicascount", 3.0),
        ("kafka_cluster_partition_underreplicated", 0.0),
        ("kafka_cluster_partition_laststableoffsetlag", 0.0),
        ("highwater_replica_last_stable_offset", 2.0),
        ("highwater_partition_isr_pending", 0.0),
    ] {
        assert_eq!(after[0].get(name, &topic), Some(value), "{name}");
    }
    let follower = Change(&before[1], &after[1]);
    let of_leader = [("clientId", "ReplicaFetcherThread-0-1")];
    follower.is_at_least("kafka_server_fetcherstats_requests_total", &of_leader, 2.0);
    follower.is_at_least("kafka_server_fetcherstats_bytes_total", &of_leader, LARGE as f64);
    let large_send = if super::uses_linux_io() { "sendfile" } else { "write" };
    let network = Change(&before[0], &after[0]);
    network.is_at_least("highwater_network_sent_bytes_total", &[("way", large_send)], LARGE as f64);
    network.is_at_least("highwater_network_sent_bytes_total", &[("way", "write")], 100.0);
    network.is_at_least("highwater_network_received_bytes_total", &[], 400_000.0);
    let plaintext = [("listener", "PLAINTEXT")];
    network.is_at_least(
        "kafka_server_socketservermetrics_connection_creation_total",
        &plaintext,
        1.0,
    );
    assert!(after[0].sum("kafka_server_socketservermetrics_connection_count", &plaintext) >= 3.0);
    // A new leader epoch is made durable before its first record.
    assert!(after[0].sum("kafka_log_logflushstats_logflushrateandtimems_count", &[]) >= 1.0);
    let rate = after[1].sum("kafka_server_replicafetchermanager_minfetchrate", &[]);
    assert!(rate > 0.0, "{rate}");
}

#[test]
fn delayed_fetches_are_counted_with_their_completion_reason() {
    let _permit = permit::shared();
    let fixture = Fixture::start(1, &[]);
    fixture.create_topic("t", &[1], &[]);
    let of_fetches = [("delayedOperation", "Fetch")];
    let delayed = "kafka_server_delayedoperationpurgatory_numdelayedoperations";
    let completed = "highwater_purgatory_completed_total";
    let by = |by| [("delayedOperation", "Fetch"), ("by", by)];
    let before = fixture.page(1);
    let mut reader = fixture.client(1);
    let wait = |reader: &mut Client, wait| {
        reader.send(12, waiting_fetch("t", 0, wait).into()).expect("sent");
        fixture.eventually("the fetch is delayed", || {
            fixture.page(1).sum(delayed, &of_fetches) == 1.0
        });
    };
    wait(&mut reader, TIMEOUT);
    let during = fixture.page(1);
    let size = "kafka_server_delayedoperationpurgatory_purgatorysize";
    assert!(during.sum(size, &of_fetches) >= 1.0);
    produce(&mut fixture.client(1), "t", b"awaited");
    reader.read_frame().expect("the response");
    reader.send(12, waiting_fetch("t", 1, Duration::from_millis(200)).into()).expect("sent");
    reader.read_frame().expect("the response");
    reader.send(12, waiting_fetch("t", 1, TIMEOUT).into()).expect("sent");
    fixture.eventually("the fetch is delayed", || fixture.page(1).sum(delayed, &of_fetches) == 1.0);
    drop(reader);
    fixture
        .eventually("the fetch is cancelled", || fixture.page(1).sum(delayed, &of_fetches) == 0.0);
    let after = fixture.page(1);
    let change = Change(&before, &after);
    for how in ["event", "timeout", "disconnect"] {
        change.is(completed, &by(how), 1.0);
    }
    fixture.eventually("closed connections are counted", || {
        let closed = "kafka_server_socketservermetrics_connection_close_total";
        fixture.page(1).sum(closed, &[]) > before.sum(closed, &[])
    });
}

#[test]
fn fetch_session_metrics_show_smaller_incremental_fetches() {
    let _permit = permit::shared();
    let fixture = Fixture::start(1, &[]);
    fixture.create_topic("t", &[1], &[]);
    let before = fixture.page(1);
    let mut client = fixture.client(1);
    let full = FetchRequest { session_epoch: 0, ..fetch_request("t", 0, 0) };
    let session_id = client.call(12, full).expect("a response").session_id;
    assert!(session_id > 0);
    for session_epoch in 1..=3 {
        let incremental = FetchRequest {
            session_id,
            session_epoch,
            topics: Vec::new(),
            ..fetch_request("t", 0, 0)
        };
        assert_eq!(client.call(12, incremental).expect("a response").error_code, 0);
    }
    let after = fixture.page(1);
    let change = Change(&before, &after);
    change.is("kafka_server_fetchsessioncache_numincrementalfetchsessions", &[], 1.0);
    change.is("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", &[], 1.0);
    change.is("kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total", &[], 0.0);
    change.is("highwater_fetch_session_requests_total", &[("kind", "full")], 1.0);
    change.is("highwater_fetch_session_requests_total", &[("kind", "incremental")], 3.0);
    for direction in ["request", "response"] {
        let bytes = |kind| {
            change
                .of(&format!("highwater_fetch_session_{direction}_bytes_total"), &[("kind", kind)])
        };
        assert!(bytes("incremental") > 0.0);
        assert!(bytes("incremental") < 3.0 * bytes("full"), "{direction}");
    }
}

#[test]
fn a_stopped_node_shows_in_controller_and_isr_metrics() {
    let _permit = permit::shared();
    let mut fixture = Fixture::start(3, &[]);
    fixture.create_topic("t", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    let page = fixture.page(1);
    for (name, value) in [
        ("kafka_server_replicamanager_partitioncount", 1.0),
        ("kafka_server_replicamanager_leadercount", 1.0),
        ("kafka_server_replicamanager_underreplicatedpartitions", 0.0),
        ("kafka_server_replicamanager_atminisrpartitioncount", 1.0),
        ("kafka_server_replicamanager_offlinereplicacount", 0.0),
        ("kafka_server_replicamanager_reassigningpartitions", 0.0),
        ("kafka_controller_kafkacontroller_activebrokercount", 3.0),
        ("kafka_controller_kafkacontroller_fencedbrokercount", 0.0),
        ("kafka_controller_kafkacontroller_globaltopiccount", 1.0),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 1.0),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", 0.0),
        ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", 0.0),
    ] {
        assert_eq!(page.plain(name).expect("a number"), value, "{name}");
    }
    let active = |fixture: &Fixture| -> f64 {
        let name = "kafka_controller_kafkacontroller_activecontrollercount";
        fixture.ids().map(|id| fixture.page(id).plain(name).expect("a number")).sum()
    };
    assert_eq!(active(&fixture), 1.0);
    fixture.stop(3);
    fixture.eventually("the controllers see two brokers", || {
        let name = "kafka_controller_kafkacontroller_fencedbrokercount";
        fixture.page(1).plain(name).is_ok_and(|fenced| fenced == 1.0)
    });
    fixture.eventually("the ISR has shrunk", || {
        let page = fixture.page(1);
        page.plain("kafka_server_replicamanager_underreplicatedpartitions").is_ok_and(|n| n == 1.0)
    });
    fixture.eventually("a controller is active", || active(&fixture) == 1.0);
    let page = fixture.page(1);
    let topic = [("topic", "t")];
    for (name, value) in [
        ("kafka_cluster_partition_underreplicated", 1.0),
        ("kafka_cluster_partition_underminisr", 1.0),
        ("kafka_cluster_partition_atminisr", 0.0),
        ("kafka_cluster_partition_insyncreplicascount", 2.0),
    ] {
        assert_eq!(page.get(name, &topic), Some(value), "{name}");
    }
    let name = "kafka_server_replicamanager_underminisrpartitioncount";
    assert_eq!(page.plain(name).expect("a number"), 1.0);
    assert!(page.get("kafka_server_raft_metrics_current_leader", &[]).is_some_and(|id| id >= 1.0));
    let states = &page.families["kafka_server_raft_metrics_current_state_info"].samples;
    assert!(["leader", "follower"].contains(&states[0].0["state"].as_str()), "{states:?}");
    let mut client = fixture.client(1);
    let batch = batch_of(&[b"x"]).expect("a batch");
    let response = client.produce("t", 0, -1, batch, TIMEOUT).expect("a response");
    assert_eq!(response.error_code, 19, "NOT_ENOUGH_REPLICAS");
    let failed = "kafka_server_brokertopicmetrics_failedproducerequests_total";
    assert_eq!(fixture.page(1).get(failed, &topic), Some(1.0));
}

#[test]
fn group_metrics_count_protocols_states_and_commits() {
    let _permit = permit::shared();
    let fixture = Fixture::start(1, &[("group.initial.rebalance.delay.ms", "0")]);
    fixture.create_topic("t", &[1], &[]);
    let mut group = GroupClient::new(&fixture.address(1), "readers");
    for offset in 1..=3 {
        let error = group.commit("t", 0, offset, None, TIMEOUT).expect("a response");
        assert_eq!(error, protocol::ErrorCode::None);
    }
    let page = fixture.page(1);
    let metrics = "kafka_server_group_coordinator_metrics";
    assert!(page.plain(&format!("{metrics}_offset_commit_count")).expect("a number") >= 3.0);
    assert_eq!(page.get(&format!("{metrics}_num_partitions"), &[("state", "active")]), Some(1.0));
    assert_eq!(page.get(&format!("{metrics}_group_count"), &[("protocol", "classic")]), Some(1.0));
    let manager = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    assert_eq!(page.plain(manager).expect("a number"), 1.0);
    assert_eq!(page.plain(&format!("{manager}empty")).expect("a number"), 1.0);
    let mut member =
        testkit::group::RawMember::new(&fixture.address(1), "readers", 1, Duration::from_secs(10));
    member.enter(TIMEOUT).expect("a member");
    let page = fixture.page(1);
    assert_eq!(page.plain(&format!("{manager}stable")).expect("a number"), 1.0);
    assert_eq!(page.plain(&format!("{manager}empty")).expect("a number"), 0.0);
    // The offsets topic has ordinary topic metrics.
    let offsets = [("topic", "__consumer_offsets")];
    assert!(page.sum("kafka_server_brokertopicmetrics_messagesin_total", &offsets) >= 3.0);
}

/// Lateness is measured from the timestamp of a transaction's last record.
#[test]
fn a_hanging_transaction_is_counted_as_late() {
    let _permit = permit::shared();
    let fixture = Fixture::start(1, &[("transaction.partition.verification.enable", "false")]);
    fixture.create_topic("t", &[1], &[]);
    let late = "kafka_server_replicamanager_partitionswithlatetransactionscount";
    assert_eq!(fixture.page(1).plain(late).expect("a number"), 0.0);
    let stamp = ProducerStamp { id: ProducerId(5), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut batch = BatchBuilder::new(Offset::ZERO).producer(stamp).transactional();
    batch.append(1_700_000_000_000, None, Some(b"v"), []).expect("a record");
    let batch = batch.build().expect("a batch");
    let mut request = produce_request("t", 0, -1, batch, TIMEOUT);
    request.transactional_id = Some("hanging".into());
    let response = fixture.client(1).call(9, request).expect("a response");
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(fixture.page(1).plain(late).expect("a number"), 1.0);
}

#[test]
fn compaction_updates_log_cleaner_metrics() {
    let _permit = permit::shared();
    let settings = [("log.cleaner.backoff.ms", "50")];
    let fixture = Fixture::start(1, &settings);
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("max.message.bytes", "2000000"),
    ];
    fixture.create_topic("t", &[1], &configs);
    let mut client = fixture.client(1);
    for _ in 0..4 {
        let mut builder = protocol::records::BatchBuilder::new(protocol::Offset::ZERO);
        let value = vec![0; 700_000];
        builder.append(1, Some(b"key"), Some(&value), []).expect("fits");
        let batch = builder.build().expect("a batch");
        let response = client.call(12, produce_request("t", 0, -1, batch, TIMEOUT));
        let response = response.expect("a response");
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    // A cleaner pass between the first two records removes nothing, but the next pass does.
    fixture.eventually("compaction has shrunk the log", || {
        let page = fixture.page(1);
        page.plain("highwater_logs_cleaned_total").is_ok_and(|cleaned| cleaned >= 1.0)
            && page
                .plain("kafka_log_logcleaner_cleaner_recopy_percent")
                .is_ok_and(|recopied| recopied < 100.0)
    });
    let page = fixture.page(1);
    for name in [
        "kafka_log_logcleanermanager_uncleanable_partitions_count",
        "kafka_log_logcleaner_deadthreadcount",
        "kafka_log_logcleaner_max_compaction_delay_secs",
    ] {
        assert_eq!(page.sum(name, &[]), 0.0, "{name}");
    }
    let ago = page.plain("kafka_log_logcleanermanager_time_since_last_run_ms").expect("a number");
    assert!(ago < 60_000.0, "{ago}");
    assert_eq!(page.sum("kafka_log_logmanager_logdirectoryoffline", &[]), 0.0);
    assert!(page.sum("highwater_log_directory_usable_bytes", &[]) > 0.0);
}
