//! Wiped voters (Q08), edited voter lists, cluster ids, and what a waiting node reports.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use protocol::Uuid;
use protocol::messages::AddRaftVoterRequest;
use protocol::messages::add_raft_voter_request::Listener;
use tempfile::TempDir;
use testkit::client::Client;
use testkit::model::Action;
use testkit::real::{Cluster, free_port_range};

use crate::support::process::{Process, highwater, text};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, permit, retry, wait_for, workspace_root};

/// The cluster id in `testdata/released`, which was derived from other ports than tests get.
const RELEASED_ID: &str = "jAJBXY5Awe63HdLMD0QInA";

/// Runs `health`, and returns its error message if it fails.
fn health(address: &str) -> Result<(), String> {
    let output = highwater(&["health", "--bootstrap", address]);
    if output.status.success() { Ok(()) } else { Err(text(&output.stderr)) }
}

#[track_caller]
fn wait_until_healthy(address: &str) {
    retry("a healthy node", || health(address).map_err(anyhow::Error::msg));
}

#[track_caller]
fn assert_has_topic(address: &str, topic: &str) {
    wait_until_healthy(address);
    let topics = Client::connect(address, TIMEOUT).unwrap().metadata().unwrap().topics;
    assert!(topics.iter().any(|each| each.name.as_deref() == Some(topic)), "{topics:?}");
}

#[track_caller]
fn wait_for_log(cluster: &Cluster, node: i32, expected: &str) {
    retry(expected, || {
        let output = cluster.output(node);
        ensure!(output.contains(expected), "{output}");
        Ok(())
    });
}

fn unpack_released_data(dir: &Path) {
    let archive = fs::File::open(workspace_root().join("testdata/released/clean-stop.tar.gz"));
    tar::Archive::new(flate2::read::GzDecoder::new(archive.unwrap())).unpack(dir).unwrap();
}

/// Up to three nodes that are configured by hand, without a cluster id.
struct Nodes {
    dir: TempDir,
    first_port: u16,
}

impl Nodes {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), first_port: free_port_range(6).unwrap() }
    }

    fn broker(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + 2 * id - 2)
    }

    fn controller_port(&self, id: u16) -> u16 {
        self.first_port + 2 * id - 1
    }

    fn meta(&self, id: u16, key: &str) -> String {
        let file = self.dir.path().join(format!("node{id}/data/meta.properties"));
        broker::config::properties::read_file(&file).unwrap().remove(key).expect("the key")
    }

    fn start(&self, id: u16, voters: &[u16], extra: &[&str]) -> Process {
        let voter = |id: &u16| format!("{id}@127.0.0.1:{}", self.controller_port(*id));
        let voters = voters.iter().map(voter).collect::<Vec<_>>().join(",");
        let (broker, port) = (self.broker(id), self.controller_port(id));
        let settings = [
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=PLAINTEXT://{broker},CONTROLLER://127.0.0.1:{port}"),
            format!("controller.quorum.voters={voters}"),
            format!("log.dirs={}/node{id}/data", self.dir.path().display()),
        ];
        let mut command = Command::new(BINARY);
        command.arg("serve").env_remove("CLUSTER_ID");
        for setting in settings.iter().map(String::as_str).chain(extra.iter().copied()) {
            command.args(["--set", setting]);
        }
        Process::spawn(&mut command)
    }
}

#[test]
fn wiped_voter_waits_for_the_latest_log_and_health_follows_the_quorum() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().unwrap();
    cluster.perform(&Action::stop(1)).unwrap();
    cluster.perform(&Action::create_topic("latest", &[&[2]], &[])).unwrap();
    cluster.perform(&Action::stop(2)).unwrap();
    cluster.perform(&Action::stop(3)).unwrap();
    fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.perform(&Action::start(1)).unwrap();
    cluster.perform(&Action::start(3)).unwrap();
    wait_for_log(&cluster, 3, "the controller is waiting for voters [2]: the local metadata log");
    wait_for_log(&cluster, 1, "the controller is waiting for a quorum leader");
    wait_for_log(&cluster, 1, "the broker is waiting to register with the controller (127.0.0.1:");
    cluster.perform(&Action::start(2)).unwrap();
    for node in cluster.nodes() {
        assert_has_topic(&cluster.address(node), "latest");
    }

    cluster.perform(&Action::kill(1)).unwrap();
    cluster.perform(&Action::kill(2)).unwrap();
    wait_for("health to fail without a quorum", || {
        health(&cluster.address(3)).is_err_and(|error| {
            error.contains("the controller is waiting for a quorum leader")
                && error.contains("the broker is waiting for metadata updates")
        })
    });
}

#[test]
fn two_wiped_voters_wait_for_the_third_and_recover_its_log() {
    let _permit = permit::shared();
    let mut cluster = cluster().fast_failover().start().unwrap();
    cluster.perform(&Action::create_topic("kept", &[&[3]], &[])).unwrap();
    wait_until_healthy(&cluster.address(3));
    for node in [3, 1, 2] {
        cluster.perform(&Action::kill(node)).unwrap();
    }
    for node in [1, 2] {
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        cluster.perform(&Action::start(node)).unwrap();
    }
    wait_for_log(&cluster, 1, "waiting for voters [3] to form a new cluster");
    cluster.perform(&Action::start(3)).unwrap();
    assert_has_topic(&cluster.address(1), "kept");
}

#[test]
fn two_empty_voters_without_a_cluster_id_wait_for_that_of_the_third() {
    let _permit = permit::shared();
    let nodes = Nodes::new();
    unpack_released_data(nodes.dir.path());
    let mut empty = [1, 2].map(|id| {
        fs::remove_dir_all(nodes.dir.path().join(format!("node{id}"))).unwrap();
        // No timeout may end the wait, however short it is.
        let timeouts =
            ["controller.quorum.fetch.timeout.ms=600", "controller.quorum.election.timeout.ms=300"];
        nodes.start(id, &[1, 2, 3], &timeouts)
    });
    for node in &mut empty {
        node.wait_for_output("A new cluster forms only once all its voters are running");
    }
    let _late = nodes.start(3, &[1, 2, 3], &[]);
    assert_has_topic(&nodes.broker(1), "orders");
    assert_eq!(nodes.meta(1, "cluster.id"), RELEASED_ID);
}

#[test]
fn edited_voter_list_is_rejected_and_the_suggested_way_adds_a_controller() {
    let _permit = permit::shared();
    let nodes = Nodes::new();
    let first = nodes.start(1, &[1], &[]);
    connect_to_leader(&nodes.broker(1), "kept");
    let assert_rejected = |mut node: Process| {
        assert!(!node.wait().success());
        let error = node.output();
        assert!(
            error.contains("belongs to voters [1]") && error.contains("add-controller"),
            "{error}"
        );
    };
    assert_rejected(nodes.start(2, &[1, 2, 3], &[]));
    first.interrupt();
    assert_rejected(nodes.start(1, &[1, 2, 3], &[]));

    let port = nodes.controller_port(1);
    let dynamic = format!("controller.quorum.bootstrap.servers=127.0.0.1:{port}");
    let _nodes = [nodes.start(1, &[1], &[&dynamic]), nodes.start(3, &[], &[&dynamic])];
    assert_has_topic(&nodes.broker(3), "kept");
    let (name, host, port) = ("CONTROLLER".into(), "127.0.0.1".into(), nodes.controller_port(3));
    let request = AddRaftVoterRequest {
        cluster_id: Some(nodes.meta(3, "cluster.id")),
        timeout_ms: 30_000,
        voter_id: 3,
        voter_directory_id: Uuid::from_base64(&nodes.meta(3, "directory.id")).unwrap(),
        listeners: vec![Listener { name, host, port, ..Default::default() }],
        ..Default::default()
    };
    let response = Client::connect(&nodes.broker(1), TIMEOUT).unwrap().call(1, request).unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
}

#[test]
fn voters_listed_in_different_orders_form_one_cluster() {
    let _permit = permit::shared();
    let nodes = Nodes::new();
    let _nodes = [(1, [1, 2, 3]), (2, [2, 3, 1]), (3, [3, 2, 1])]
        .map(|(id, voters)| nodes.start(id, &voters, &[]));
    for id in 1..=3 {
        wait_until_healthy(&nodes.broker(id));
        assert_eq!(nodes.meta(id, "cluster.id"), nodes.meta(1, "cluster.id"));
    }
}

#[test]
fn empty_node_that_starts_first_joins_a_cluster_with_a_released_id() {
    let _permit = permit::shared();
    let nodes = Nodes::new();
    unpack_released_data(nodes.dir.path());
    fs::remove_dir_all(nodes.dir.path().join("node3")).unwrap();
    let mut empty = nodes.start(3, &[3, 1, 2], &[]);
    empty.wait_for_output("waiting for a controller to provide the cluster id");
    let _others = [1, 2].map(|id| nodes.start(id, &[1, 2, 3], &[]));
    assert_has_topic(&nodes.broker(3), "orders");
    assert_eq!(nodes.meta(3, "cluster.id"), RELEASED_ID);
}

/// Runs `up` on new ports, and returns it with the first broker's address.
fn up(dir: &Path, arguments: &[&str]) -> (Process, String) {
    let port = free_port_range(8).unwrap().to_string();
    let common = ["--data", dir.to_str().unwrap(), "--port", &port];
    (Process::up(&[&common, arguments].concat()), format!("127.0.0.1:{port}"))
}

#[test]
fn up_starts_with_a_missing_node_and_with_other_ports_and_more_brokers() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().unwrap();
    let (cluster, address) = up(dir.path(), &[]);
    produce(&mut connect_to_leader(&address, "kept").1, "kept", 0, &[b"before"]);
    cluster.interrupt();
    for (missing, arguments) in
        [("node3", &["--brokers=3"][..]), ("node1", &["--brokers=4", "--processes"])]
    {
        fs::remove_dir_all(dir.path().join(missing)).unwrap();
        let (cluster, address) = up(dir.path(), arguments);
        assert_has_topic(&address, "kept");
        retry("the replicas to be in sync", || {
            let topics = Client::connect(&address, TIMEOUT)?.metadata()?.topics;
            let partition = topics.first().and_then(|topic| topic.partitions.first());
            ensure!(partition.context("no partition")?.isr_nodes.len() == 3, "{topics:?}");
            Ok(())
        });
        let mut leader = connect_to_leader(&address, "kept").1;
        let record = retry("the record", || leader.read_all("kept", 0, 0)?.pop().context("empty"));
        assert_eq!(record.value.as_deref(), Some(&b"before"[..]));
        cluster.interrupt();
    }
}

#[test]
fn up_keeps_the_voters_of_released_data_with_a_missing_node() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().unwrap();
    unpack_released_data(dir.path());
    fs::remove_dir_all(dir.path().join("node3")).unwrap();
    let (_cluster, address) = up(dir.path(), &[]);
    assert_has_topic(&address, "orders");
    let voters = dir.path().join("node3/data/__cluster_metadata-0/voters");
    wait_for("node 3 to vote", || fs::read_to_string(&voters).is_ok_and(|ids| ids == "1,2,3\n"));
}

#[test]
fn up_reports_what_it_and_its_nodes_are_waiting_for() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().unwrap();
    let port = free_port_range(2).unwrap().to_string();
    let mut command = Command::new(BINARY);
    command.args(["up", "--brokers=1", "--metrics-port=0", "--port", &port]);
    command.args(["--set=broker.session.timeout.ms=600000", "--data"]).arg(dir.path());
    Process::spawn(&mut command).wait_for_output("ready bootstrap=");
    // The killed broker's session outlives it, so its successor cannot register.
    let mut up = Process::spawn(&mut command);
    up.wait_for_output("rejected with DUPLICATE_BROKER_REGISTRATION");
    up.wait_for_output(&format!("waiting for node 1 at 127.0.0.1:{port}"));
}

#[test]
fn controller_on_the_ipv4_wildcard_serves_every_address_family_of_the_machine() {
    let _permit = permit::shared();
    let host = if std::net::TcpListener::bind("[::1]:0").is_ok() { "[::1]" } else { "127.0.0.1" };
    let nodes = Nodes::new();
    let (broker, port) = (nodes.broker(1), nodes.controller_port(1));
    let listeners = format!("listeners=PLAINTEXT://{broker},CONTROLLER://0.0.0.0:{port}");
    let voters = format!("controller.quorum.voters=1@{host}:{port}");
    let _node = nodes.start(1, &[], &[&listeners, &voters]);
    wait_until_healthy(&broker);
}

#[test]
fn controllers_with_different_rules_form_no_quorum() {
    let _permit = permit::shared();
    let nodes = Nodes::new();
    let mut ours = nodes.start(1, &[1, 2], &[]);
    let mut other = nodes.start(2, &[1, 2], &["highwater.rules=kafka"]);
    ours.wait_for_output("this controller has highwater.rules=kafka; set the same value");
    other.wait_for_output("this controller has highwater.rules=highwater; set the same value");
    assert!(health(&nodes.broker(1)).is_err() && health(&nodes.broker(2)).is_err());
    drop(ours);
    let _same = nodes.start(1, &[1, 2], &["highwater.rules=kafka"]);
    wait_until_healthy(&nodes.broker(1));
    wait_until_healthy(&nodes.broker(2));
}

#[test]
fn a_broker_joins_and_stays_only_under_the_rules_of_its_controllers() {
    const KAFKA: &str = "highwater.rules=kafka";
    const REJECTED: &str = "the controllers have another highwater.rules";
    let _permit = permit::shared();
    let nodes = Nodes::new();
    let listeners = format!("listeners=PLAINTEXT://{}", nodes.broker(2));
    let controller = nodes.start(1, &[1], &[]);
    let mut broker = nodes.start(2, &[1], &["process.roles=broker", &listeners, KAFKA]);
    broker.wait_for_output(REJECTED);
    drop(controller);
    let controller = nodes.start(1, &[1], &[KAFKA]);
    wait_until_healthy(&nodes.broker(2));
    drop(controller);
    let _controller = nodes.start(1, &[1], &[]);
    wait_for("the broker to be rejected again", || {
        health(&nodes.broker(2)).is_err_and(|error| error.contains(REJECTED))
    });
}
