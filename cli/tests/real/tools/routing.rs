//! How the tools and the test client find brokers: by default, through `--zookeeper`, past a
//! broker with stale metadata, and when an advertised address is unreachable.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use anyhow::ensure;
use testkit::client::group::GroupClient;
use testkit::model::Action;
use testkit::producer::RetryingProducer;
use testkit::real::free_ports;

use super::{expect, run, tool, with_input};
use crate::support::process::{Process, highwater, text};
use crate::support::{Presets, TIMEOUT, cluster, permit, retry, wait_for};

#[test]
fn clients_leave_their_only_bootstrap_server_when_it_is_isolated() {
    let _permit = permit::shared();
    let builder = cluster().fast_failover().fast_groups().set("offsets.topic.num.partitions", 1);
    let mut cluster = builder.with_faults(true).start().unwrap();
    // The node to isolate leads the topic and coordinates the group.
    let mut group = GroupClient::new(&cluster.bootstrap(), "g");
    let (node, address) = retry("a coordinator", || group.coordinator());
    group = GroupClient::new(&address, "g");
    let replicas = [node, node % 3 + 1, (node + 1) % 3 + 1];
    cluster.perform(&Action::create_topic("t", &[&replicas], &[])).unwrap();
    let server = format!("--bootstrap-server {address}");
    let consume = format!("highwater consume {server} --topic t --from-beginning --max-messages 3");
    let mut consumer = Process::spawn(&mut tool(&consume));
    let mut producer = RetryingProducer::new(&address, "t", 0).unwrap();
    producer.send(b"before", TIMEOUT).unwrap();
    consumer.wait_for_output("before");

    cluster.perform(&Action::isolate(node)).unwrap();
    producer.send(b"test client", TIMEOUT).unwrap();
    wait_for("the node to miss the quorum", || {
        !highwater(&["health", "--bootstrap", &address]).status.success()
    });
    expect(0, &format!("highwater produce {server} --topic t"), "tool\n");
    assert!(consumer.wait().success(), "{}", consumer.output());
    assert_eq!(consumer.stdout(), "before\ntest client\ntool\n");
    run(&format!("kafka-topics {server} --create --topic new --replication-factor 2"));
    assert_eq!(run(&format!("kafka-topics {server} --list --exclude-internal")), "new\nt\n");
    assert_eq!(run(&format!("kafka-get-offsets {server} --topic t")), "t:0:3\n");
    retry("a commit", || {
        let error = group.commit("t", 0, 2, None, Duration::ZERO)?;
        ensure!(error == protocol::ErrorCode::None, "{error:?}");
        Ok(())
    });
    let described = run(&format!("kafka-consumer-groups {server} --describe --group g"));
    let row: Vec<&str> = described.lines().last().unwrap().split_whitespace().collect();
    assert_eq!(row[..6], ["g", "t", "0", "2", "3", "1"]);
}

#[test]
fn client_commands_take_their_addresses_from_the_environment() {
    let _permit = permit::shared();
    let (dir, ports) = (tempfile::tempdir().unwrap(), free_ports(1).unwrap());
    let control = format!("127.0.0.1:{}", ports[0]);
    let data = dir.path().to_str().unwrap();
    let up = Process::up(&["--brokers", "1", "--data", data, "--port", "0", "--control", &control]);
    let output = up.stdout();
    let bootstrap = output.split_once("bootstrap=").unwrap().1.split_whitespace().next().unwrap();
    for (line, expected) in [
        ("highwater produce --topic t", ""),
        ("highwater consume --topic t --from-beginning --max-messages 1", "hello\n"),
        ("highwater kafka-get-offsets --topic t", "t:0:1\n"),
        ("highwater health", bootstrap),
        ("highwater check --seconds 0", "no violations"),
        ("highwater describe", bootstrap),
        ("highwater action list", ""),
        ("highwater fault heal", "faults removed: 0"),
    ] {
        let mut command = tool(line);
        command.env("HIGHWATER_BOOTSTRAP", bootstrap).env("HIGHWATER_CONTROL", &control);
        let output = with_input(command, "hello\n");
        let is_expected = output.status.success() && text(&output.stdout).contains(expected);
        assert!(is_expected, "{line}: {output:?}");
    }
}

#[test]
fn a_real_zookeeper_cannot_name_the_brokers() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(2).map(Result::unwrap) {
            stream.read_exact(&mut [0; 4]).unwrap();
            stream.write_all(b"Zookeeper version: 3.8.4\nMode: standalone\n").unwrap();
        }
    });
    let (_, error) = expect(1, &format!("kafka-topics --zookeeper {address}/kafka --list"), "");
    assert!(error.contains("use '--bootstrap-server") && !error.contains("timed out"), "{error}");
}

#[test]
fn an_unreachable_advertised_address_is_named() {
    let _permit = permit::shared();
    let (dir, ports) = (tempfile::tempdir().unwrap(), free_ports(3).unwrap());
    let [bound, advertised, controller] = [0, 1, 2].map(|at| format!("127.0.0.1:{}", ports[at]));
    let file = dir.path().join("node.properties");
    let settings = format!(
        "node.id=1\nprocess.roles=broker,controller\nlog.dirs={}/logs\n\
         listeners=PLAINTEXT://{bound},CONTROLLER://{controller}\n\
         advertised.listeners=PLAINTEXT://{advertised}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=1@{controller}\n",
        dir.path().display()
    );
    std::fs::write(&file, settings).unwrap();
    let mut node = Process::spawn(&mut tool(&format!("highwater serve {}", file.display())));
    node.wait_for_output("node started");
    for program in ["produce", "consume"] {
        let line = format!(
            "highwater {program} --bootstrap-server {bound} --topic t \
             --command-property socket.connection.setup.timeout.max.ms=100"
        );
        let (_, error) = expect(1, &line, "hello\n");
        let cause = format!("broker 1 advertises {advertised}, which is unreachable");
        assert!(error.contains(&cause) && !error.contains("timed out"), "{error}");
    }
}
