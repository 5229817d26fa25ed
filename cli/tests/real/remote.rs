//! `up --remote` with `serve --supervisor`, as in `docker-compose.yml`.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::client::Client;
use testkit::model::Preset;
use testkit::real::control::ControlClient;
use testkit::real::free_port_range;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, permit, wait_for};

const TOKEN: &str = "HIGHWATER_CONTROL_TOKEN";

/// The supervisor has the first two ports, and each node three more.
struct Ports(u16);

impl Ports {
    fn new() -> Ports {
        Ports(free_port_range(12).unwrap())
    }

    fn address(&self, offset: u16) -> String {
        format!("127.0.0.1:{}", self.0 + offset)
    }

    fn supervisor(&self, data: &Path) -> Command {
        let mut command = Command::new(BINARY);
        command.args(["up", "--control", &self.address(0), "--remote", &self.address(1), "--data"]);
        command.arg(data);
        command
    }

    fn node(&self, id: u16, data: &Path) -> Command {
        let [clients, brokers, controller] = [0, 1, 2].map(|offset| self.address(3 * id + offset));
        let voters = [1, 2, 3].map(|id| format!("{id}@{}", self.address(3 * id + 2))).join(",");
        let mut command = Command::new(BINARY);
        command.args(["serve", "--supervisor", &format!("localhost:{}", self.0 + 1)]);
        let fast = Preset::Fast.settings().iter().filter(|(key, _)| key.starts_with("replica."));
        for setting in fast.map(|(key, value)| format!("{key}={value}")).chain([
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            format!("listeners=A://{clients},B://{brokers},C://{controller}"),
            "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT".to_owned(),
            "inter.broker.listener.name=B".to_owned(),
            "controller.listener.names=C".to_owned(),
            "broker.heartbeat.interval.ms=200".to_owned(),
            "broker.session.timeout.ms=3000".to_owned(),
            format!("controller.quorum.voters={voters}"),
            format!("log.dirs={}/node{id}/data", data.display()),
        ]) {
            command.args(["--set", &setting]);
        }
        command
    }
}

#[test]
fn faults_reach_nodes_in_other_processes_which_outlive_the_supervisor() {
    let _permit = permit::heavy();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let data = data.path();
    let mut nodes = [1, 2, 3].map(|id| Process::spawn(&mut ports.node(id, data)));
    let mut up = Process::spawn(&mut ports.supervisor(data));
    up.wait_for_output(&format!("ready bootstrap={}", ports.address(3)));
    let control = ControlClient::new(&ports.address(0));
    let attempt = |action: Value| control.post("/actions", &action);
    let perform = |action: Value| drop(attempt(action).unwrap());
    let rejection = |action: Value| format!("{:#}", attempt(action).unwrap_err());
    let state = |index: usize| control.get("/cluster").unwrap()["nodes"][index]["state"].clone();
    perform(json!({"create-topic": {"topic": "t", "replicas": [[1, 2, 3]]}}));

    perform(json!({"cut": {"from": 1, "to": 3, "plane": "data"}}));
    perform(json!({"produce": {"topic": "t", "values": ["a"]}}));
    perform(json!({"wait": {"topic": "t", "isr": [1, 2], "values": ["a"]}}));
    perform(json!("heal"));
    perform(json!({"wait": {"topic": "t", "isr": [1, 2, 3]}}));

    perform(json!({"client-fault": {"action": "disconnect", "api": "Metadata", "count": 1}}));
    let metadata = || Client::connect(&ports.address(6), TIMEOUT).unwrap().metadata();
    assert!(metadata().is_err() && metadata().is_ok());

    for (action, expected) in
        [("freeze", "frozen"), ("thaw", "running"), ("kill", "down"), ("start", "running")]
    {
        perform(json!({action: 2}));
        assert_eq!(state(1), expected);
    }
    assert!(rejection(json!({"wipe": 2})).contains("on another host"));
    assert!(data.join("node2/data/t-0").is_dir());

    nodes[0].stop(Signal::KILL);
    wait_for("node 1 to be down", || state(0) == "down");
    assert!(rejection(json!({"start": 1})).contains("the host of node 1 is not running"));
    perform(json!({"wait": {"topic": "t", "not_leader": 1, "values": ["a"]}}));
    nodes[0] = Process::spawn(&mut ports.node(1, data));
    perform(json!({"wait": {"topic": "t", "isr": [1, 2, 3]}}));

    up.interrupt();
    let mut up = Process::spawn(&mut ports.supervisor(data));
    up.wait_for_output("ready bootstrap=");
    perform(json!({"wait": {"topic": "t", "isr": [1, 2, 3], "values": ["a"]}}));
    up.interrupt();
    nodes.into_iter().for_each(Process::interrupt);
}

#[test]
fn a_node_that_does_not_fit_exits_with_the_cause() {
    let _permit = permit::shared();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let up = Process::spawn(ports.supervisor(data.path()).env(TOKEN, "s3cret"));
    for (token, setting, expected) in [
        ("wr0ng", "num.partitions=1", "the token is missing or wrong"),
        ("s3cret", "controller.quorum.voters=1@127.0.0.1:1", "voters [1, 2, 3], but node 1"),
        ("s3cret", "advertised.listeners=B://127.0.0.1:1", "another PLAINTEXT listener"),
    ] {
        let mut node = ports.node(1, data.path());
        let mut node = Process::spawn(node.args(["--set", setting]).env(TOKEN, token));
        assert!(!node.wait().success());
        assert!(
            node.output().contains(expected) && !node.output().contains(token),
            "{}",
            node.output()
        );
    }
    up.interrupt();
}
