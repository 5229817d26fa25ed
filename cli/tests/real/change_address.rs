//! `change-address` on real nodes: what clients, the other brokers and later actions see.

use std::net::TcpStream;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};
use testkit::client::Client;
use testkit::model::{Action, Condition};
use testkit::real::control::ControlClient;

use crate::support::clients::kcat;
use crate::support::process::Process;
use crate::support::{BINARY, Presets, TIMEOUT, cluster, permit};

const TOPIC: &str = "orders";

fn advertised(client: &mut Client, node: i32) -> Result<Option<String>> {
    let broker = client.metadata()?.brokers.into_iter().find(|it| it.node_id == node);
    Ok(broker.map(|it| format!("{}:{}", it.host, it.port)))
}

#[test]
fn replication_and_actions_follow_a_broker_until_a_reset_moves_it_back() -> Result<()> {
    let _permit = permit::shared();
    // Without the fault proxy, followers connect to the address that changes.
    for has_proxy in [true, false] {
        let builder = cluster().fast_failover().in_one_process().with_faults(has_proxy);
        let mut cluster = builder.start()?;
        cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[]))?;
        cluster.perform(&Action::produce(TOPIC, &["a"]))?;
        let (old, bootstrap) = (cluster.address(1), cluster.bootstrap());
        let summary = cluster.perform(&Action::change_address(1))?.summary;
        let new = cluster.address(1);
        assert!(new != old && summary.ends_with(&new) && TcpStream::connect(&old).is_err());
        assert_eq!(advertised(&mut cluster.client(1)?, 1)?.as_ref(), Some(&new));
        assert_eq!(cluster.snapshot(false).nodes[0].address.as_ref(), Some(&new));
        cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3]))?;
        cluster.perform(&Action::move_leader(TOPIC, 0, Some(1)))?;
        cluster.perform(&Action::produce(TOPIC, &["b"]))?;
        cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3]).values(&["a", "b"]))?;
        cluster.perform(&Action::Reset)?;
        assert_eq!(cluster.bootstrap(), bootstrap);
        assert_eq!(advertised(&mut cluster.client(1)?, 1)?, Some(old));
    }
    Ok(())
}

#[test]
fn up_moves_an_external_listener_and_starts_again_at_the_original_address() -> Result<()> {
    let _permit = permit::shared();
    let (data, port) = (tempfile::tempdir()?, testkit::real::free_port_range(6)?);
    let start = |advertise: &str| -> Result<(Process, ControlClient)> {
        let mut command = Command::new(BINARY);
        command.args([
            "up",
            "--brokers",
            "1",
            "--control",
            "0",
            "--json",
            "--advertise",
            advertise,
        ]);
        let mut up =
            Process::spawn(command.args(["--port", &port.to_string(), "--data"]).arg(data.path()));
        up.wait_for_output("\"bootstrap\"");
        let ready: Value = serde_json::from_str(up.stdout().trim())?;
        Ok((up, ControlClient::new(ready["control"].as_str().expect("an address"))))
    };
    let (original, change) = (format!("127.0.0.1:{port}"), json!({"change-address": 1}));
    let (up, control) = start("127.0.0.1")?;
    control.post("/actions", &json!({"create-topic": {"topic": TOPIC}}))?;
    let outcome = control.post("/actions", &change)?;
    let new = outcome["summary"].as_str().and_then(|it| it.rsplit(' ').next()).expect("an address");
    assert!(TcpStream::connect(&original).is_err());
    assert_eq!(advertised(&mut Client::connect(new, TIMEOUT)?, 1)?.as_deref(), Some(new));
    control.post("/actions", &json!({"produce": {"topic": TOPIC, "values": ["a"]}}))?;
    up.interrupt();

    let (up, control) = start(&original)?;
    let error = control.post("/actions", &change).unwrap_err();
    assert!(format!("{error:#}").contains("--advertise fixes their ports"), "{error:#}");
    control.post("/actions", &json!({"wait": {"topic": TOPIC, "leader": 1, "values": ["a"]}}))?;
    assert_eq!(advertised(&mut Client::connect(&original, TIMEOUT)?, 1)?, Some(original));
    up.interrupt();
    Ok(())
}

#[test]
#[ignore = "needs kcat"]
fn librdkafka_follows_a_broker_to_its_new_address() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    cluster.perform(&Action::produce(TOPIC, &["before"]))?;
    let mut command = kcat(&cluster.bootstrap(), &[]);
    let mut consumer = Process::spawn(command.args(["-CEuq", "-t", TOPIC, "-o", "beginning"]));
    consumer.wait_for_output("before");
    cluster.perform(&Action::change_address(1))?;
    cluster.perform(&Action::produce(TOPIC, &["moved"]))?;
    consumer.wait_for_output("moved");
    assert_eq!(consumer.stdout(), "before\nmoved\n");
    Ok(())
}
