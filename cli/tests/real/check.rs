//! `highwater check` against real clusters: it reports nothing during leader failovers, and detects
//! a replica whose segment was modified on disk.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::client::{Client, delete_records_request, new_topic_request};
use testkit::harness::Harness;
use testkit::model::{Action, Condition};
use testkit::online::Watcher;
use testkit::producer::RetryingProducer;
use testkit::real::{Cluster, NodeId, free_port_range};

use crate::support::model::leader_of;
use crate::support::process::{Process, highwater, text};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, permit, wait_for};

const TOPIC: &str = "checked";

/// Byte positions in a record batch: the length field, the CRC, and the start of the data it
/// covers.
const LENGTH_AT: usize = 8;
const LENGTH_END: usize = 12;
const CRC_AT: usize = 17;
const COVERED_AT: usize = 21;

fn check(cluster: &Cluster, seconds: &str) -> Process {
    let arguments = ["check", "--bootstrap", &cluster.bootstrap(), "--topic", TOPIC];
    let timing = ["--seconds", seconds, "--interval-ms", "100"];
    Process::spawn(Command::new(BINARY).args(arguments).args(timing))
}

fn start() -> Cluster {
    start_with_rules("highwater")
}

fn start_with_rules(rules: &str) -> Cluster {
    let mut cluster =
        cluster().fast_failover().set("highwater.rules", rules).start().expect("a cluster");
    let settings = [("min.insync.replicas", "2")];
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &settings)).expect("a topic");
    cluster
}

fn produce(producer: &mut RetryingProducer, count: usize) {
    for number in 0..count {
        producer.send(format!("record {number}").as_bytes(), TIMEOUT).expect("acknowledged");
    }
}

#[test]
fn leader_failovers_cause_no_violation() {
    let _permit = permit::shared();
    let mut cluster = start();
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    produce(&mut producer, 50);
    let mut checker = check(&cluster, "15");
    checker.wait_for_output("\n");
    for _ in 0..2 {
        let leader = leader_of(&cluster, TOPIC, 0).expect("a leader");
        cluster.perform(&Action::kill(leader)).expect("killed");
        cluster.wait(Condition::on(TOPIC, 0).not_leader(leader)).expect("another leader");
        produce(&mut producer, 50);
        cluster.perform(&Action::start(leader)).expect("started");
        cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("all in sync");
        produce(&mut producer, 50);
    }
    let (status, printed) = (checker.wait(), checker.output());
    assert!(status.success(), "{printed}");
    assert!(printed.contains("no violations found"), "{printed}");
}

#[test]
fn an_unresponsive_broker_is_reported_without_failing_the_check() {
    let _permit = permit::shared();
    // The long session keeps the dead broker in the metadata for the whole check.
    let mut cluster =
        cluster().set("broker.session.timeout.ms", 600_000).start().expect("a cluster");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[])).expect("a topic");
    cluster.perform(&Action::kill(3)).expect("killed");
    let mut checker = check(&cluster, "1");
    let (status, printed) = (checker.wait(), checker.output());
    assert!(status.success(), "{printed}");
    assert!(printed.contains("broker 3 is not responding"), "{printed}");
}

#[test]
fn a_modified_replica_is_reported() {
    let _permit = permit::shared();
    let mut cluster = start_with_rules("damage-not-repaired");
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    produce(&mut producer, 5);
    let follower = (1..=3).find(|node| *node != leader_of(&cluster, TOPIC, 0).expect("a leader"));
    let follower: NodeId = follower.expect("a follower");
    cluster.perform(&Action::stop(follower)).expect("stopped cleanly");
    corrupt_first_batch(&cluster.data_dir(follower));
    cluster.perform(&Action::start(follower)).expect("started");
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3])).expect("all in sync");
    let mut checker = check(&cluster, "3");
    let (status, printed) = (checker.wait(), checker.output());
    assert!(!status.success(), "{printed}");
    assert!(printed.contains("VIOLATION INV-I1: checked-0:"), "{printed}");
    assert!(printed.contains(&format!("broker {follower} ")), "{printed}");
    let broken = Harness::new(cluster).check().expect_err("the harness detects it too");
    assert!(broken.to_string().starts_with("INV-I1: checked-0:"), "{broken}");
}

#[test]
fn check_and_read_replica_name_the_offset_of_a_damaged_batch() -> anyhow::Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    produce(&mut RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0)?, 5);
    let path = cluster.data_dir(1).join(format!("{TOPIC}-0/00000000000000000000.log"));
    let (intact, read) = (fs::read(&path)?, Action::read_replica(1, TOPIC, 0));
    let batch_bytes = intact.len() / 5;
    let mut damaged = intact.clone();
    damaged[4 * batch_bytes - 2] ^= 1;
    fs::write(&path, damaged)?;

    let violations = Watcher::new(&cluster.bootstrap(), []).poll()?.violations;
    let [violation] = &violations[..] else { panic!("{violations:?}") };
    assert!(violation.what.contains("corrupt batches at offset 3:"), "{}", violation.what);
    let error = cluster.perform(&read).expect_err("the log is damaged").to_string();
    assert!(error.contains("the batch at offset 3 is damaged"), "{error}");

    cluster.perform(&Action::kill(1))?;
    fs::write(&path, &intact[..intact.len() - 3])?;
    let torn = cluster.perform(&read)?;
    assert_eq!(torn.records.map(|records| records.len()), Some(4));
    assert!(torn.warning.is_some_and(|warning| warning.contains("at offset 4")));
    Ok(())
}

#[test]
fn checking_survives_record_deletion_and_the_loss_of_the_bootstrap_broker() {
    let _permit = permit::shared();
    let mut cluster = start();
    let mut watcher = Watcher::new(&cluster.address(3), []);
    watcher.poll().expect("a first look");
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), TOPIC, 0).expect("a producer");
    produce(&mut producer, 5);
    let request = delete_records_request(TOPIC, 0, 2);
    let leader = leader_of(&cluster, TOPIC, 0).expect("a leader");
    let deleted = cluster.client(leader).expect("a client").call(2, request).expect("a response");
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 2);
    cluster.perform(&Action::kill(3)).expect("killed");
    let compared = cluster.wait_for("the three batches to be compared", |_| {
        let report = watcher.poll()?;
        Ok(if report.batches_compared >= 3 { Ok(()) } else { Err(format!("{report:?}")) })
    });
    compared.expect("the two remaining replicas are compared");
}

#[test]
fn check_fails_if_no_broker_is_reachable_at_the_end() {
    let _permit = permit::shared();
    let cluster = start();
    let mut checker = check(&cluster, "4");
    wait_for("the first check", || !checker.stdout().is_empty());
    drop(cluster);
    let (status, printed) = (checker.wait(), checker.output());
    assert!(!status.success() && printed.contains("no broker has responded"), "{printed}");
}

#[test]
fn an_unreachable_cluster_or_unknown_topic_is_reported() {
    let _permit = permit::shared();
    let cluster = start();
    let unused = format!("127.0.0.1:{}", free_port_range(1).expect("a port"));
    for (bootstrap, topic, reason) in [
        (&*unused, TOPIC, "no bootstrap broker is reachable"),
        (&*cluster.bootstrap(), "nosuch", "topic nosuch does not exist"),
    ] {
        let arguments = ["check", "--bootstrap", bootstrap, "--topic", topic, "--seconds", "1"];
        let output = highwater(&arguments);
        assert!(!output.status.success());
        assert!(text(&output.stderr).contains(reason), "{output:?}");
    }
}

#[test]
fn up_with_check_reports_violations_on_stderr() {
    let _permit = permit::shared();
    let data = tempfile::tempdir().expect("a directory");
    let port = free_port_range(6).expect("ports").to_string();
    let up = |more: &[&str]| {
        let dir = data.path().display().to_string();
        Process::up(&[&["--port", &port, "--data", &dir, "--quiet"], more].concat())
    };
    let child = up(&[]);
    let bootstrap = format!("127.0.0.1:{port}");
    let mut client = Client::connect(&bootstrap, TIMEOUT).expect("connected");
    let created = client.call(5, new_topic_request(TOPIC, 1, 3)).expect("a response");
    assert_eq!(created.topics[0].error_code, 0);
    let mut producer = RetryingProducer::new(&bootstrap, TOPIC, 0).expect("a producer");
    produce(&mut producer, 5);
    child.interrupt();
    corrupt_first_batch(&data.path().join("node2/data"));
    // A repair could be quicker than the check.
    let mut child = up(&["--check", "--rules", "damage-not-repaired"]);
    child.wait_for_output("checked-0:");
    let stderr = child.stderr();
    let printed = stderr.lines().find(|line| line.contains("VIOLATION")).expect(&stderr);
    assert!(
        printed.contains("VIOLATION INV-I1: checked-0:") && printed.contains("broker 2 "),
        "{printed}"
    );
    child.interrupt();
}

/// Flips a bit in the first batch of a stopped node's log, and updates the CRC to match.
fn corrupt_first_batch(log_dir: &Path) {
    let path = log_dir.join(format!("{TOPIC}-0")).join("00000000000000000000.log");
    let mut bytes = fs::read(&path).expect("a segment");
    let length: [u8; 4] = bytes[LENGTH_AT..LENGTH_END].try_into().expect("four bytes");
    let end = LENGTH_END + u32::from_be_bytes(length) as usize;
    // The last byte of the value. Only the header count follows it.
    bytes[end - 2] ^= 1;
    let crc = crc32c::crc32c(&bytes[COVERED_AT..end]);
    bytes[CRC_AT..COVERED_AT].copy_from_slice(&crc.to_be_bytes());
    fs::write(&path, bytes).expect("written");
}
