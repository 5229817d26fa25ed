//! Moving replicas between log directories (KIP-113) on a real broker.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use testkit::model::Action;
use testkit::producer::RetryingProducer;
use testkit::real::{Cluster, NodeId};

use crate::support::process::stdout_of;
use crate::support::{Presets, TIMEOUT, cluster, kafka, permit, retry, wait_for};

const TOPIC: &str = "ledger";

fn log_dirs(cluster: &Cluster, node: NodeId) -> Vec<String> {
    let mut client = cluster.client(node).expect("a client");
    let described = client.call(4, DescribeLogDirsRequest::default()).expect("a response");
    described.results.into_iter().map(|dir| dir.log_dir).collect()
}

fn has_files_of_topic(dir: &str) -> bool {
    let mut entries = fs::read_dir(dir).expect("a directory").filter_map(Result::ok);
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(TOPIC))
}

/// Returns once the old files are gone, which shows that the controller has the new directory.
fn move_to(cluster: &Cluster, to: usize) {
    let dirs = log_dirs(cluster, 1);
    let topic =
        AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0], ..Default::default() };
    let dir =
        AlterReplicaLogDir { path: dirs[to].clone(), topics: vec![topic], ..Default::default() };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
    let response = cluster.client(1).expect("a client").call(2, request).expect("a response");
    assert_eq!(response.results[0].partitions[0].error_code, 0);
    wait_for("the move", || !has_files_of_topic(&dirs[1 - to]));
}

#[test]
fn a_leader_moves_under_load_and_survives_the_loss_of_its_old_directory() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().brokers(1).log_dirs(2).start().expect("a node");
    cluster
        .perform(&Action::create_topic(TOPIC, &[&[1]], &[("segment.bytes", "1048576")]))
        .expect("a topic");
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    let mut send = |count: usize| {
        producer.send(format!("{count:20000}").as_bytes(), TIMEOUT).expect("acknowledged");
    };
    (0..120).for_each(&mut send);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (120..1500).take_while(|_| !is_done.load(Ordering::Relaxed)).for_each(&mut send)
        });
        for dir in [1, 0, 1, 0] {
            move_to(&cluster, dir);
        }
        is_done.store(true, Ordering::Relaxed);
    });
    let old = log_dirs(&cluster, 1).remove(1);
    cluster.perform(&Action::kill(1)).expect("killed");
    for entry in fs::read_dir(&old).expect("a directory") {
        fs::remove_file(entry.expect("an entry").path()).expect("removed");
    }
    cluster.perform(&Action::start(1)).expect("started");
    let records = retry("the records", || cluster.client(1)?.read_all(TOPIC, 0, 0));
    let found = records.iter().map(|record| (record.offset, record.value.as_deref()));
    let acknowledged = producer.history.iter().map(|sent| (sent.offset, Some(&sent.value[..])));
    assert!(found.eq(acknowledged), "{} of {} records", records.len(), producer.history.len());
    // The controller logs an error if it has to elect a replica that is not intact.
    let output = cluster.output(1);
    assert!(!output.contains("ERROR"), "{output}");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_reassignment_tool_moves_replicas_between_log_directories() {
    let _permit = permit::heavy();
    let mut cluster = cluster().log_dirs(2).start().expect("a cluster");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &[])).expect("a topic");
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    producer.send(b"kept", TIMEOUT).expect("acknowledged");
    // Broker 1 moves its replica, and broker 3 gets a new one.
    let to = 1 - cluster.log_dir_of(1, TOPIC, 0).expect("a log");
    let dirs = [1, 3].map(|node| log_dirs(&cluster, node).remove(to));
    let plan = serde_json::json!({"version": 1, "partitions": [
        {"topic": TOPIC, "partition": 0, "replicas": [1, 3], "log_dirs": dirs}]});
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, plan.to_string()).expect("written");
    let run = |arguments: &[&str]| {
        let mut tool = kafka::tool("reassign.ReassignPartitionsCommand", &cluster.bootstrap());
        stdout_of(tool.arg("--reassignment-json-file").arg(file.path()).args(arguments))
    };
    let started = run(&["--execute", "--replica-alter-log-dirs-throttle", "1000000"]);
    assert_eq!(
        started.matches("Successfully started moving log directory").count(),
        2,
        "{started}"
    );
    wait_for("both moves", || run(&["--verify"]).matches("completed successfully").count() == 2);
    for node in [1, 3] {
        assert_eq!(cluster.log_dir_of(node, TOPIC, 0).expect("a log"), to);
    }
    assert_eq!(cluster.client(1).expect("a client").read_all(TOPIC, 0, 0).expect("read").len(), 1);
}
