//! `up --remote` with `serve --supervisor`, as in `docker-compose.yml`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::client::Client;
use testkit::model::Preset;
use testkit::real::control::ControlClient;
use testkit::real::free_port_range;

use crate::real::control_api::http;
use crate::support::process::{Process, highwater, text};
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

    fn ready_supervisor(&self, data: &Path) -> Process {
        let mut up = Process::spawn(&mut self.supervisor(data));
        up.wait_for_output("ready bootstrap=");
        up
    }

    /// The output of a subcommand that uses the control API.
    fn run(&self, arguments: &[&str]) -> String {
        text(&highwater(&[arguments, &["--control", &self.address(0)]].concat()).stdout)
    }

    fn node(&self, id: u16, data: &Path) -> Command {
        let [clients, brokers, controller] = [0, 1, 2].map(|offset| self.address(3 * id + offset));
        let voters = [1, 2, 3].map(|id| format!("{id}@{}", self.address(3 * id + 2))).join(",");
        let mut command = Command::new(BINARY);
        command.args(["serve", "--supervisor", &format!("localhost:{}", self.0 + 1)]);
        // A test can override a variable with `--set`.
        command.env("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT");
        let fast = Preset::Fast.settings().iter().filter(|(key, _)| key.starts_with("replica."));
        for setting in fast.map(|(key, value)| format!("{key}={value}")).chain([
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            format!("listeners=A://{clients},B://{brokers},C://{controller}"),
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
fn faults_reach_nodes_in_other_processes() {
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

    // The nodes' proxies count what they hold, and the supervisor adds that up.
    let hold = attempt(json!({"hold": {"message": "Fetch", "to": 1}})).unwrap();
    let hold = format!("/faults/{}", hold["fault_ids"][0]);
    wait_for("both fetches to be held", || control.get(&hold).unwrap()["held"] == 2);
    assert!(control.get(&hold).unwrap()["met"].as_u64() >= Some(2));
    let links = control.get("/cluster").unwrap()["links"].as_array().unwrap().clone();
    assert!(links.iter().any(|it| it["from"] == 3 && it["to"] == 1 && it["plane"] == "data"));
    perform(json!("heal"));

    perform(json!({"client-fault": {"action": "disconnect", "api": "Metadata", "count": 1}}));
    let metadata = || Client::connect(&ports.address(6), TIMEOUT).unwrap().metadata();
    assert!(metadata().is_err() && metadata().is_ok());

    for (action, expected) in
        [("freeze", "frozen"), ("thaw", "running"), ("kill", "down"), ("start", "running")]
    {
        perform(json!({action: 2}));
        assert_eq!(state(1), expected);
    }
    perform(json!({"stop": 2}));
    let meta = data.join("node2/data/meta.properties");
    let intact = std::fs::read_to_string(&meta).unwrap();
    std::fs::write(&meta, intact.replace("node.id=2", "node.id=7")).unwrap();
    assert!(rejection(json!({"start": 2})).contains("did not start"));
    assert_eq!(state(1), "down");
    std::fs::write(&meta, intact).unwrap();
    perform(json!({"start": 2}));
    assert!(rejection(json!({"wipe": 2})).contains("on another host"));
    assert!(data.join("node2/data/t-0").is_dir());

    nodes[0].stop(Signal::KILL);
    wait_for("node 1 to be down", || state(0) == "down");
    assert!(rejection(json!({"start": 1})).contains("the host of node 1 is not running"));
    perform(json!({"wait": {"topic": "t", "not_leader": 1, "values": ["a"]}}));
    let warning = "node 1 is not connected to the supervisor and may be serving; it applies fault";
    for (command, has_warning) in [
        (&["fault", "cut", "1", "3"][..], true),
        (&["fault", "cut", "2", "3", "--plane", "data"], false),
        (&["action", "isolate", "1"], true),
        (&["fault", "client", "disconnect", "--api", "DeleteTopics"], true),
        (&["fault", "list"], true),
    ] {
        let output = ports.run(command);
        assert!(!output.is_empty() && output.contains(warning) == has_warning, "{output}");
    }
    perform(json!("heal"));

    // A new supervisor does not wait for the missing host.
    up.interrupt();
    let up = ports.ready_supervisor(data);
    let address = || control.get("/cluster").unwrap()["nodes"][0]["address"].clone();
    assert_eq!((state(0), address()), (json!("down"), Value::Null));
    nodes[0] = Process::spawn(&mut ports.node(1, data));
    wait_for("the address of node 1", || address() == ports.address(3));
    perform(json!({"wait": {"topic": "t", "isr": [1, 2, 3], "values": ["a"]}}));
    up.interrupt();
    nodes.into_iter().for_each(Process::interrupt);
}

#[test]
fn nodes_replicate_without_a_supervisor_and_report_the_faults_that_ended_with_it() {
    let _permit = permit::heavy();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let data = data.path();
    // An acknowledgement then shows that every replica has the record.
    let all_replicas = ["--set=default.replication.factor=3", "--set=min.insync.replicas=3"];
    let mut nodes = [1, 2, 3].map(|id| Process::spawn(ports.node(id, data).args(all_replicas)));
    let metadata = || Client::connect(&ports.address(3), TIMEOUT)?.metadata();
    wait_for("a cluster", || metadata().is_ok_and(|it| it.brokers.len() == 3));
    let produce = |topic: &str, acks: &str| {
        let mut command = Command::new(BINARY);
        command.args([
            "produce",
            "--topic",
            topic,
            "--request-required-acks",
            acks,
            "--bootstrap",
            &ports.address(3),
        ]);
        Process::spawn(&mut command).finish_with_input("a");
    };
    produce("t", "all");

    let mut up = ports.ready_supervisor(data);
    let control = ControlClient::new(&ports.address(0));
    let perform = |action: Value| drop(control.post("/actions", &action).unwrap());
    let cluster = || control.get("/cluster").unwrap();
    let states = || json!([0, 1, 2].map(|index| cluster()["nodes"][index]["state"].clone()));
    wait_for("all nodes", || states() == json!(["running", "running", "running"]));
    control.post("/journal", &json!({})).unwrap();
    perform(json!({"hold": {"message": "Fetch"}}));
    perform(json!({"client-fault": {"action": "disconnect", "api": "Metadata"}}));
    up.signal(Signal::STOP);
    nodes.iter_mut().for_each(|node| node.wait_for_output("it is not responding"));
    // Requests are served without the client fault, but the followers still cannot fetch.
    produce("paused", "1");
    wait_for("the ISR to shrink", || {
        let describe =
            ["topics", "--describe", "--under-replicated-partitions", "--bootstrap-server"];
        text(&highwater(&[&describe[..], &[&ports.address(3)]].concat()).stdout).contains("paused")
    });

    up.signal(Signal::CONT);
    nodes.iter_mut().for_each(|node| node.wait_for_output("applies its faults again"));
    wait_for("the client fault", || metadata().is_err());
    wait_for("the link fault", || cluster()["faults"][0]["held"].as_u64() > Some(0));
    assert_eq!(cluster()["cleared_faults"], Value::Null);
    let lapse = "fault 2 lapsed while the supervisor was unreachable: client disconnect";
    up.wait_for_output(lapse);
    let list = ports.run(&["fault", "list"]);
    assert!(list.contains(lapse) && !list.contains("fault 1 lapsed"), "{list}");
    assert!(control.get("/journal").unwrap()["dropped"].as_u64() > Some(0));

    up.stop(Signal::KILL);
    produce("t", "all");
    let mut up = ports.ready_supervisor(data);
    let cleared = cluster()["cleared_faults"].clone();
    assert_eq!((cleared.as_array().map(Vec::len), &cluster()["faults"]), (Some(2), &json!([])));
    assert_eq!(cleared[0], "hold Fetch, any to any");
    assert!(cleared[1].as_str().unwrap().starts_with("client disconnect"), "{cleared}");
    let report = "cleared when the supervisor restarted: hold Fetch, any to any";
    up.wait_for_output(report);
    for command in [&["describe"][..], &["fault", "list"]] {
        let output = ports.run(command);
        assert!(output.contains(report), "{output}");
    }
    perform(json!("heal"));
    assert_eq!(cluster()["cleared_faults"], Value::Null);
    for node in &mut nodes {
        node.wait_for_output("cleared a fault of the lost supervisor fault=\"hold Fetch");
        assert_eq!(node.output().matches("node started").count(), 1, "{}", node.output());
    }

    wait_for("all nodes", || states() == json!(["running", "running", "running"]));
    perform(json!({"freeze": 2}));
    perform(json!({"kill": 3}));
    up.interrupt();
    nodes[1].wait_for_output("the node stays frozen");
    nodes[2].wait_for_output("the node stays down");
    let _up = ports.ready_supervisor(data);
    wait_for("the surviving faults", || states() == json!(["running", "frozen", "down"]));
    perform(json!({"thaw": 2}));
    wait_for("node 3's host", || control.post("/actions", &json!({"start": 3})).is_ok());
    perform(json!({"wait": {"topic": "t", "isr": [1, 2, 3], "high_watermark": 2}}));
}

#[test]
fn a_tier_fault_outlasts_a_nodes_host_but_not_its_supervisor() {
    let _permit = permit::heavy();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let data = data.path();
    let settings = [
        "--set=remote.log.storage.system.enable=true".to_owned(),
        "--set=remote.log.manager.task.interval.ms=50".to_owned(),
        format!("--set=rsm.config.dir={}/tier", data.display()),
    ];
    let start = |id| Process::spawn(ports.node(id, data).args(&settings));
    let mut nodes = [1, 2, 3].map(start);
    let up = ports.ready_supervisor(data);
    let control = ControlClient::new(&ports.address(0));
    let perform = |action: Value| drop(control.post("/actions", &action).unwrap());
    let config = json!({"remote.storage.enable": true, "local.retention.ms": 1});
    perform(json!({"create-topic": {"topic": "t", "replicas": [[1]], "config": config}}));
    perform(json!({"produce": {"topic": "t", "values": ["a"]}}));
    perform(json!({"wait": {"topic": "t", "local_log_start": 1}}));

    let mut fail = Command::new(BINARY);
    fail.args(["action", "fail-tier"]).env("HIGHWATER_CONTROL", ports.address(0));
    assert_eq!(text(&fail.output().unwrap().stdout), "all brokers: the tier is unavailable\n");
    assert!(ports.run(&["describe"]).contains("node 1: the tier is unavailable"));
    nodes[0].stop(Signal::TERM);
    nodes[0] = start(1);
    perform(json!({"wait": {"topic": "t", "leader": 1, "high_watermark": 1}}));
    perform(json!({"consume": {"topic": "t", "error": "UNKNOWN_SERVER_ERROR"}}));

    up.interrupt();
    let _up = ports.ready_supervisor(data);
    perform(json!({"wait": {"topic": "t", "values": ["a"]}}));
}

#[test]
fn a_node_with_an_authorizer_makes_a_running_supervisor_require_a_token() {
    let _permit = permit::shared();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let voter = format!("controller.quorum.voters=1@{}", ports.address(5));
    let node = || {
        let mut node = ports.node(1, data.path());
        node.args(["--set", &voter]);
        node
    };
    let mut supervisor = ports.supervisor(data.path());
    let mut up = Process::spawn(supervisor.args(["--brokers", "1", "--lab"]));
    let open = Process::spawn(&mut node());
    up.wait_for_output("ready lab=");
    let anonymous = || http(&ports.address(0), "GET", "/cluster", &[], b"").0;
    assert_eq!(anonymous(), 200);
    open.interrupt();

    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let sets = ["--set", authorizer, "--set", "super.users=User:ANONYMOUS"];
    let _restricted = Process::spawn(node().args(sets));
    up.wait_for_output(&format!("ready lab=http://{}/?token=", ports.address(0)));
    assert_eq!(anonymous(), 401);
    wait_for("the owner to see the node", || ports.run(&["describe"]).contains("running"));
    up.interrupt();
}

#[test]
fn a_node_that_does_not_fit_exits_with_the_cause() {
    let _permit = permit::shared();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let up = Process::spawn(ports.supervisor(data.path()).env(TOKEN, "s3cret"));
    wait_for("the supervisor", || TcpStream::connect(ports.address(1)).is_ok());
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

    // A node of protocol version 0.
    let broker = json!({"inter_broker": "127.0.0.1:1", "clients": "127.0.0.1:2"});
    let registration = json!({"node": 3, "voters": {"1": "", "2": "", "3": ""}, "broker": broker});
    let hello = json!({"authorization": "Bearer s3cret", "registration": registration});
    let (mut stream, mut response) = (TcpStream::connect(ports.address(1)).unwrap(), String::new());
    writeln!(stream, "{hello}").unwrap();
    BufReader::new(stream).read_line(&mut response).unwrap();
    assert!(response.contains("the node has version 0 of the supervisor protocol"), "{response}");
    up.interrupt();
}

#[test]
fn with_an_authorizer_nodes_log_in_to_the_controllers_through_their_proxies() {
    let _permit = permit::heavy();
    let (ports, data) = (Ports::new(), tempfile::tempdir().unwrap());
    let _nodes = [1, 2, 3].map(|id| {
        let mut command = ports.node(id, data.path());
        for setting in [
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:node",
            "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:SASL_PLAINTEXT",
            "sasl.mechanism.controller.protocol=PLAIN",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.c.plain.sasl.jaas.config=PlainLoginModule required username=node \
             password=secret user_node=secret;",
        ] {
            command.args(["--set", setting]);
        }
        Process::spawn(&mut command)
    });
    let _up = ports.ready_supervisor(data.path());
    wait_for("three live brokers", || {
        let client = Client::connect(&ports.address(3), TIMEOUT);
        client.and_then(|mut client| client.metadata()).is_ok_and(|all| all.brokers.len() == 3)
    });
}
