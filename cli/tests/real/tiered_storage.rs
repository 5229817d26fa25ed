//! The configuration of tiered storage on real nodes, from Kafka's quick start on.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use serde_json::json;
use testkit::client::{
    Client, create_topic_request, fetch_request, list_offsets_request, set_config_request,
};
use testkit::model::Action;
use testkit::real::{Cluster, free_port_range};

use crate::support::clients::kcat;
use crate::support::process::{Process, stdout_of};
use crate::support::topics::connect_to_leader;
use crate::support::{BINARY, TIMEOUT, cluster, permit, retry, wait_for};

const ENABLE: &str = "remote.log.storage.system.enable=true";
const TOPIC: &str = "tieredTopic";
const TOPIC_CONFIGS: [(&str, &str); 5] = [
    ("remote.storage.enable", "true"),
    ("local.retention.ms", "100"),
    ("retention.ms", "3600000"),
    ("segment.bytes", "1048576"),
    ("file.delete.delay.ms", "0"),
];
const RECORDS: i64 = 1200;
const BROKER: i8 = 4;
const EARLIEST_LOCAL: i64 = -4;

fn wait_for_local_log_start(leader: &mut Client, offset: i64) {
    wait_for("the local log start offset", || {
        let response = leader.call(8, list_offsets_request(TOPIC, 0, -1, EARLIEST_LOCAL)).unwrap();
        response.topics[0].partitions[0].offset == offset
    });
}

/// Produces over a segment of records, waits until only the tier has them, and returns them.
fn produce_to_the_tier(address: &str, log_dir: &Path) -> String {
    let mut admin = Client::connect(address, TIMEOUT).unwrap();
    let created = admin.call(7, create_topic_request(TOPIC, &[&[1]], &TOPIC_CONFIGS)).unwrap();
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    let (_, mut leader) = connect_to_leader(address, TOPIC);
    let lines: String = (0..RECORDS).map(|number| format!("{number:01024}\n")).collect();
    Process::spawn(kcat(address, &[]).args(["-P", "-t", TOPIC])).finish_with_input(&lines);
    wait_for_local_log_start(&mut leader, RECORDS);
    let first_segment = log_dir.join(format!("{TOPIC}-0/{:020}.log", 0));
    wait_for("the first segment's deletion", || !first_segment.exists());
    lines
}

#[track_caller]
fn assert_consumed(address: &str, lines: &str) {
    let mut kcat = kcat(address, &["auto.offset.reset=error".to_owned()]);
    let consumed = stdout_of(kcat.args(["-C", "-t", TOPIC, "-o", "0", "-e"]));
    assert!(consumed == lines, "consumed {} records", consumed.lines().count());
}

fn count_directories(dir: &Path) -> usize {
    dir.read_dir().unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
}

#[test]
fn up_provides_a_store_that_survives_a_restart() {
    let _permit = permit::shared();
    let (data, port) = (tempfile::tempdir().unwrap(), free_port_range(2).unwrap().to_string());
    let address = format!("127.0.0.1:{port}");
    let mut arguments = vec!["--brokers", "1", "--port", &port, "--data"];
    arguments.extend([data.path().to_str().unwrap(), "--set", ENABLE]);
    arguments.extend(["--set", "remote.log.manager.task.interval.ms=50"]);

    let up = Process::up(&arguments);
    let lines = produce_to_the_tier(&address, &data.path().join("node1/data"));
    assert_consumed(&address, &lines);
    assert!(!up.stderr().contains("WARN"), "{}", up.stderr());
    up.interrupt();
    assert_eq!(count_directories(&data.path().join("remote-storage")), 1);

    let up = Process::up(&arguments);
    assert_consumed(&address, &lines);
    up.interrupt();

    for entry in data.path().join(format!("node1/data/{TOPIC}-0")).read_dir().unwrap().flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    let mut up = Process::up(&arguments);
    up.wait_for_output("the local segment at offset");
    up.interrupt();
}

/// Two brokers with a stopped follower, whose topic has its only record in the tier.
fn leader_with_one_tiered_record() -> Result<(Cluster, Client)> {
    let builder = cluster().brokers(2).controllers(1).in_one_process().with_faults(true);
    let builder = builder.set("remote.log.storage.system.enable", true);
    let mut cluster = builder.set("remote.log.manager.task.interval.ms", 50).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &TOPIC_CONFIGS))?;
    cluster.perform(&Action::produce(TOPIC, &["a"]))?;
    cluster.perform(&Action::stop(2))?;
    let mut leader = cluster.client(1)?;
    wait_for_local_log_start(&mut leader, 1);
    Ok((cluster, leader))
}

#[test]
fn a_follower_is_sent_to_the_store_which_outlives_its_node() -> Result<()> {
    let _permit = permit::shared();
    let (mut cluster, mut leader) = leader_with_one_tiered_record()?;
    let request = FetchRequest { replica_id: 2, ..fetch_request(TOPIC, 0, 0) };
    let moved = leader.call(12, request)?.responses.remove(0).partitions.remove(0);
    assert_eq!(moved.error_code, ErrorCode::OffsetMovedToTieredStorage.code());
    // The offsets that Kafka 4.4.0 returns.
    assert_eq!(
        (moved.log_start_offset, moved.high_watermark, moved.last_stable_offset),
        (0, 1, -1)
    );

    cluster.perform(&Action::from_json(json!({ "wipe": { "node": 2 } }))?)?;
    cluster.perform(&Action::from_json(json!({ "wait": { "topic": TOPIC, "values": ["a"] } }))?)?;
    Ok(())
}

#[test]
fn remote_timeouts_change_at_run_time() -> Result<()> {
    let _permit = permit::shared();
    let (mut cluster, mut leader) = leader_with_one_tiered_record()?;
    cluster.perform(&Action::from_json(json!({ "slow-tier": { "latency_ms": 100 } }))?)?;
    for (timeout_ms, is_read) in [("1", false), ("60000", true)] {
        for key in ["remote.fetch.max.wait.ms", "remote.list.offsets.request.timeout.ms"] {
            let altered = leader.call(1, set_config_request(BROKER, "", key, timeout_ms))?;
            assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");
        }
        retry("the timeouts to apply", || {
            let fetched = leader.call(12, fetch_request(TOPIC, 0, 0))?;
            let records = &fetched.responses[0].partitions[0].records;
            ensure!(records.as_ref().is_some_and(|it| !it.is_empty()) == is_read, "{fetched:?}");
            let error = if is_read { ErrorCode::None } else { ErrorCode::RequestTimedOut };
            let listed = leader.call(8, list_offsets_request(TOPIC, 0, -1, 0))?;
            ensure!(listed.topics[0].partitions[0].error_code == error.code(), "{listed:?}");
            Ok(())
        });
    }
    Ok(())
}

/// A single node that runs in `dir`, configured by variables.
fn serve(dir: &Path, port: u16) -> Command {
    let controller = format!("127.0.0.1:{}", port + 1);
    let mut command = Command::new(BINARY);
    command.arg("serve").current_dir(dir).envs([
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_LISTENERS", &format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://{controller}")),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{controller}")),
        ("KAFKA_LOG_DIRS", "data"),
        ("KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE", "true"),
        (
            "KAFKA_REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME",
            "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        ),
        ("KAFKA_REMOTE_LOG_STORAGE_MANAGER_CLASS_PATH", "/absent/kafka-storage.jar"),
        ("KAFKA_REMOTE_LOG_METADATA_MANAGER_LISTENER_NAME", "PLAINTEXT"),
        ("KAFKA_RLMM_CONFIG_REMOTE_LOG_METADATA_TOPIC_REPLICATION_FACTOR", "1"),
        ("KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS", "50"),
        ("KAFKA_RSM_CONFIG_DIR", "tier"),
    ]);
    command
}

#[test]
fn variables_configure_the_store() {
    let _permit = permit::shared();
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port_range(2).unwrap());
    let address = format!("127.0.0.1:{port}");
    let mut node = Process::spawn(&mut serve(dir.path(), port));
    node.wait_for_output("node started");
    let lines = produce_to_the_tier(&address, &dir.path().join("data"));
    assert_consumed(&address, &lines);
    assert_eq!(count_directories(&dir.path().join("tier")), 1);
    node.interrupt();
}

#[track_caller]
fn assert_refused(command: &mut Command, expected: &str) {
    let mut node = Process::spawn(command);
    node.wait_for_output(expected);
    assert!(!node.wait().success(), "{}", node.output());
}

#[test]
fn another_plug_in_or_a_missing_directory_prevents_startup() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port_range(2).unwrap());
    let mut without_dir = serve(dir.path(), port);
    assert_refused(without_dir.env_remove("KAFKA_RSM_CONFIG_DIR"), "rsm.config.dir is not set");

    let class = "remote.log.storage.manager.class.name=com.example.S3StorageManager";
    let mut up = Command::new(BINARY);
    up.args(["up", "--port", "0", "--set", ENABLE, "--set", class]);
    assert_refused(&mut up, "Invalid value com.example.S3StorageManager");
}
