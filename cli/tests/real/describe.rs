//! `describe` and snapshots on real nodes, while the nodes disagree with each other.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::client::{Client, batch_of, create_topic_request};
use testkit::model::{Action, Role, Snapshot};
use testkit::real::control::ControlClient;
use testkit::real::{Encryption, KafkaCluster};

use crate::support::model::EitherCluster;
use crate::support::process::{Process, stdout_of};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, kafka, load, permit, retry};

fn write(client: &mut Client, acks: i16) -> Result<()> {
    let response = client.produce("t", 0, acks, batch_of(&[b"record"])?, TIMEOUT)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

#[test]
fn describe_shows_an_isolated_leader_and_a_lost_quorum() -> Result<()> {
    let _permit = permit::shared();
    let mut up = Command::new(BINARY);
    up.args("up --processes --port 0 --control 0 --json".split(' ')).args(load::fast_options());
    let mut up = Process::spawn(&mut up);
    up.wait_for_output("\"bootstrap\"");
    let ready: Value = serde_json::from_str(&up.stdout())?;
    let address = ready["control"].as_str().context("no control address")?;
    let control = ControlClient::new(address);
    let describe = || {
        let mut command = Command::new(BINARY);
        command.args(["describe", "--control", address]);
        command
    };
    let first = ready["bootstrap"].as_str().and_then(|all| all.split(',').next());
    let mut client = Client::connect(first.context("no bootstrap address")?, TIMEOUT)?;
    client.call(7, create_topic_request("t", &[&[1, 2, 3]], &[]))?;
    retry("a committed record", || write(&mut client, -1));
    let mut watch = Process::spawn(describe().arg("--watch"));
    watch.wait_for_output("active controller: node 3000");

    control.post("/faults/cut", &json!({ "from": 1 }))?;
    watch.wait_for_output("t-0: node 1 still acts as leader in epoch 0");
    write(&mut client, 1)?;
    let text = retry("the old leader's wait", || {
        let text = stdout_of(&mut describe());
        ensure!(
            text.contains("the high watermark on node 1 is 1 of 2, waiting for node"),
            "{text}"
        );
        Ok(text)
    });
    let rows = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.into_iter().find(|row| row.starts_with(&["t", "0", "1"])).context("no row")?;
    assert_eq!(row[3..10], ["leader", "0", "0", "2", "1", "out", "1"], "{text}");
    assert_eq!(row.last(), Some(&"!"), "{text}");

    control.post("/faults/freeze", &json!({ "node": 3000 }))?;
    watch.wait_for_output("active controller: no quorum (0 of 1 controllers responding)");
    assert!(!watch.stdout().contains('\x1b'));

    // Without a quorum nothing changes, so only the closed pipe can end this process.
    let mut piped = describe().args(["--watch", "--json"]).stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    BufReader::new(piped.stdout.take().context("no pipe")?).read_line(&mut line)?;
    assert!(retry("describe to exit", || piped.try_wait()?.context("running")).success());
    let snapshot: Snapshot = serde_json::from_str(&line)?;
    assert_eq!((snapshot.active_controller, snapshot.stale), (None, true));

    control.post("/faults/thaw", &json!({ "node": 3000 }))?;
    control.post("/faults/heal", &json!({}))?;
    up.interrupt();
    watch.wait_for_output("retrying");
    Ok(())
}

/// Checks a healthy cluster, a frozen follower and a lost quorum. Sessions must outlast the test.
fn check_snapshots(cluster: &mut dyn EitherCluster) -> Result<()> {
    cluster.perform(&Action::create_topic("t", &[&[1, 2, 3]], &[]))?;
    let mut client = cluster.client(1)?;
    retry("a committed record", || write(&mut client, -1));
    let active = retry("agreement", || {
        let snapshot = cluster.snapshot(false);
        let replicas = &snapshot.partition("t", 0).context("no partition")?.replicas;
        let own = replicas.iter().map(|own| (own.role, own.leader, own.last_stable_offset));
        let roles = [Role::Leader, Role::Follower, Role::Follower];
        ensure!(own.eq(roles.map(|role| (Some(role), Some(1), Some(1)))), "{snapshot:?}");
        ensure!(snapshot.nodes.iter().all(|node| node.live), "{snapshot:?}");
        snapshot.active_controller.context("no active controller")
    });
    let (frozen, other) = if active == 3 { (2, 3) } else { (3, 2) };
    cluster.perform(&Action::freeze(frozen))?;
    write(&mut client, 1)?;
    retry("a wait for the frozen follower", || {
        let snapshot = cluster.snapshot(false);
        let partition = snapshot.partition("t", 0).context("no partition")?;
        let wait = partition.replicas[0].waiting_for.as_ref().context("no wait")?;
        ensure!(wait.replicas == [frozen] && snapshot.unresponsive.is_empty(), "{snapshot:?}");
        ensure!(partition.replica(frozen).is_some_and(|own| own.role.is_none()), "{snapshot:?}");
        Ok(())
    });
    cluster.perform(&Action::kill(other))?;
    let snapshot = cluster.snapshot(false);
    assert_eq!((snapshot.active_controller, snapshot.stale), (None, true));
    cluster.perform(&Action::kill(frozen))?;
    Ok(())
}

const LONG_SESSIONS: [(&str, &str); 2] =
    [("broker.session.timeout.ms", "300000"), ("replica.lag.time.max.ms", "300000")];

#[test]
fn snapshots_agree_with_and_without_agent_links() -> Result<()> {
    let _permit = permit::shared();
    let certificates = tempfile::tempdir()?;
    let linked = cluster().with_faults(true).encrypted(Encryption::make(certificates.path())?);
    for mut builder in [linked, cluster()] {
        for (key, value) in LONG_SESSIONS {
            builder = builder.set(key, value);
        }
        check_snapshots(&mut builder.in_one_process().start()?)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_snapshots_come_from_the_kafka_protocol() -> Result<()> {
    let _permit = permit::heavy();
    let mut cluster = KafkaCluster::start(&kafka::launcher(), 3, false, &LONG_SESSIONS)?;
    check_snapshots(&mut cluster)
}

#[test]
fn a_wiped_controller_is_not_credited_with_its_brokers_metadata() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).fast().in_one_process().with_faults(true);
    let mut cluster = builder.start()?;
    cluster.perform(&Action::create_topic("t", &[&[1]], &[]))?;
    cluster.perform(&Action::wipe(3000))?;
    let snapshot = cluster.snapshot(false);
    assert!(snapshot.stale && snapshot.partition("t", 0).is_some(), "{snapshot:?}");
    cluster.perform(&Action::start(3000))?;
    let snapshot = retry("a quorum", || {
        let snapshot = cluster.snapshot(false);
        ensure!(snapshot.active_controller == Some(3000), "{snapshot:?}");
        Ok(snapshot)
    });
    assert_eq!(snapshot.topics, []);
    Ok(())
}
