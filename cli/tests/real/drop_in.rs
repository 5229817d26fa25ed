//! Files, variables and directories from Kafka setups, given to `highwater serve` unchanged.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol::ErrorCode;
use protocol::messages::InitProducerIdRequest;
use tempfile::TempDir;
use testkit::client::{Client, CoordinatorType, find_coordinator_request, new_topic_request};
use testkit::real::free_port_range;

use crate::support::process::{Process, highwater, text};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, TIMEOUT, permit, retry, workspace_root};

const READY: &str = "Kafka Server started";

/// Up to three nodes with both roles, which run in one temporary directory.
struct Setup {
    dir: TempDir,
    first_port: u16,
}

impl Setup {
    fn new() -> Setup {
        Setup { dir: tempfile::tempdir().unwrap(), first_port: free_port_range(6).unwrap() }
    }

    fn broker_port(&self, id: u16) -> u16 {
        self.first_port + 2 * id - 2
    }

    fn controller_port(&self, id: u16) -> u16 {
        self.broker_port(id) + 1
    }

    /// A node's properties, without a quorum.
    fn properties(&self, id: u16) -> String {
        let (broker, controller) = (self.broker_port(id), self.controller_port(id));
        format!(
            "node.id={id}\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}\n\
             log.dirs=data{id}\n"
        )
    }

    fn voters(&self, count: u16, host: impl Fn(u16) -> &'static str) -> String {
        let voters =
            (1..=count).map(|id| format!("{id}@{}:{}", host(id), self.controller_port(id)));
        format!("controller.quorum.voters={}\n", voters.collect::<Vec<_>>().join(","))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(BINARY);
        command.arg("serve").current_dir(&self.dir).env_remove("CLUSTER_ID");
        command
    }

    /// Runs a node as the image does, with `extra` appended to its properties.
    fn serve(&self, id: u16, extra: &str) -> Command {
        let file = format!("{id}.properties");
        fs::write(self.dir.path().join(&file), self.properties(id) + extra).unwrap();
        let mut command = self.command();
        command.args(["--container", &file]);
        command
    }

    fn client(&self, id: u16) -> anyhow::Result<Client> {
        Client::connect(&format!("127.0.0.1:{}", self.broker_port(id)), TIMEOUT)
    }

    fn cluster_id(&self, id: u16) -> String {
        retry("metadata", || self.client(id)?.metadata()).cluster_id.unwrap()
    }
}

#[test]
fn standalone_quick_start_file_bootstraps_a_quorum_and_serves_when_ready() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let quorum =
        format!("controller.quorum.bootstrap.servers=localhost:{}", setup.controller_port(1));
    for expected in [ErrorCode::None, ErrorCode::TopicAlreadyExists] {
        let mut node = Process::spawn(&mut setup.serve(1, &quorum));
        node.wait_for_output(READY);
        assert!(node.stdout().contains("Transitioning from RECOVERY to RUNNING"));
        let created = setup.client(1).unwrap().call(5, new_topic_request("t", 1, 1)).unwrap();
        assert_eq!(created.topics[0].error_code, expected.code());
        node.interrupt();
    }
}

#[test]
fn controller_that_needs_another_quorum_reports_it_and_is_not_ready() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let other = format!("127.0.0.1:{}", setup.controller_port(2));
    let mut command = setup.serve(1, &format!("controller.quorum.bootstrap.servers={other}"));
    let mut node = Process::spawn(command.env("CLUSTER_ID", "given"));
    node.wait_for_output(&format!("this controller needs a running quorum at {other}"));
    node.wait_for_output("is waiting to");
    assert_eq!(node.stdout(), "");
}

#[test]
fn voters_that_spell_the_quorum_differently_form_one_cluster() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _nodes = [3, 2, 1].map(|id| {
        let voters = setup.voters(3, |voter| if voter == id { "localhost" } else { "127.0.0.1" });
        Process::spawn(&mut setup.serve(id, &voters))
    });
    let ids = [1, 2, 3].map(|id| setup.cluster_id(id));
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}

#[test]
fn bitnami_variables_serve_under_their_cluster_id() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mut command = setup.command();
    for (key, value) in setup.properties(1).lines().filter_map(|line| line.split_once('=')) {
        command.env(format!("KAFKA_CFG_{}", key.replace('.', "_").to_uppercase()), value);
    }
    command.env("KAFKA_CFG_NODE_ID", "0");
    let node = Process::spawn(command.env("KAFKA_KRAFT_CLUSTER_ID", "abcdefghijklmnopqrstuv"));
    assert_eq!(setup.cluster_id(1), "abcdefghijklmnopqrstuv");
    assert!(!node.output().contains("configuration "), "{}", node.output());
}

#[test]
fn listed_topics_are_created_once_there_are_enough_brokers() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let voters = setup.voters(1, |_| "127.0.0.1");
    let topics = "wide:2:2,bad:x:1,odd:1:1:never,narrow:3:1:compact";
    let start = || Process::spawn(setup.serve(1, &voters).env("KAFKA_CREATE_TOPICS", topics));
    let mut first = start();
    first.wait_for_output(r#"cannot create "bad:x:1": "x" is not a number of partitions"#);
    first.wait_for_output(r#"waiting to create "wide": its 2 replicas need as many brokers"#);
    first.wait_for_output(r#"cannot create "odd""#);
    first.wait_for_output(r#"created "narrow""#);
    first.interrupt();

    let mut first = start();
    first.wait_for_output(r#""narrow" exists"#);
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", setup.broker_port(2));
    let broker_only = format!("{voters}process.roles=broker\n{listeners}");
    let _second = Process::spawn(&mut setup.serve(2, &broker_only));
    retry("both topics", || {
        let topics = setup.client(1)?.metadata()?.topics.into_iter().map(|topic| {
            let replicas = topic.partitions[0].replica_nodes.len();
            format!("{}:{}:{replicas}", topic.name.unwrap(), topic.partitions.len())
        });
        let topics = Vec::from_iter(topics);
        anyhow::ensure!(topics == ["narrow:3:1", "wide:2:2"], "{topics:?}");
        Ok(())
    });
}

#[test]
fn a_lone_broker_coordinates_groups_without_a_replication_factor() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _node = Process::spawn(&mut setup.serve(1, "offsets.topic.num.partitions=1"));
    retry("a coordinator", || {
        let request = find_coordinator_request(CoordinatorType::Group, "group");
        let code =
            ErrorCode::from_code(setup.client(1)?.call(4, request)?.coordinators[0].error_code);
        anyhow::ensure!(code == ErrorCode::None, "{code:?}");
        Ok(())
    });
}

#[test]
fn internal_topics_of_a_lone_broker_gain_replicas_as_others_join() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let common = setup.voters(1, |_| "127.0.0.1")
        + "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n";
    let _first = Process::spawn(&mut setup.serve(1, &common));
    retry("a transactional producer", || {
        let mut client = setup.client(1)?;
        client.call(4, find_coordinator_request(CoordinatorType::Group, "group"))?;
        client.call(4, find_coordinator_request(CoordinatorType::Transaction, "writer"))?;
        let request = InitProducerIdRequest {
            transactional_id: Some("writer".to_owned()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let code = ErrorCode::from_code(client.call(1, request)?.error_code);
        anyhow::ensure!(code == ErrorCode::None, "{code:?}");
        Ok(())
    });
    let mut others = Vec::new();
    for id in [2, 3] {
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", setup.broker_port(id));
        let broker_only = format!("{common}process.roles=broker\n{listeners}");
        others.push(Process::spawn(&mut setup.serve(id, &broker_only)));
        retry("another replica of both topics", || {
            let topics = setup.client(1)?.metadata()?.topics;
            let in_sync = topics.iter().map(|topic| topic.partitions[0].isr_nodes.len());
            anyhow::ensure!(in_sync.eq([usize::from(id); 2]), "{topics:?}");
            Ok(())
        });
    }
}

/// The certificate is a self-signed CA without alternative names.
#[test]
fn default_openssl_certificate_works_between_nodes() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let fixtures = workspace_root().join("testdata/tls");
    let parts = ["self-signed.key", "self-signed.crt"].map(|name| fs::read(fixtures.join(name)));
    fs::write(setup.dir.path().join("node.pem"), parts.map(Result::unwrap).concat()).unwrap();
    let mut nodes = [1, 2].map(|id| {
        let (client, controller) = (setup.broker_port(id), setup.controller_port(id));
        let internal = setup.broker_port(3) + id - 1;
        let tls = format!(
            "listeners=PLAINTEXT://127.0.0.1:{client},SSL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}
             advertised.listeners=PLAINTEXT://127.0.0.1:{client},SSL://localhost:{internal}
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL
             inter.broker.listener.name=SSL
             min.insync.replicas=2
             ssl.client.auth=required
             ssl.keystore.type=PEM
             ssl.keystore.location=node.pem
             ssl.truststore.type=PEM
             ssl.truststore.location=node.pem"
        );
        Process::spawn(&mut setup.serve(id, &(setup.voters(2, |_| "localhost") + &tls)))
    });
    nodes.iter_mut().for_each(|node| node.wait_for_output(READY));
    setup.client(1).unwrap().call(5, new_topic_request("t", 1, 2)).unwrap();
    let (_, mut client) = connect_to_leader(&format!("127.0.0.1:{}", setup.broker_port(1)), "t");
    // Acknowledged only once the follower has fetched the record.
    produce(&mut client, "t", 0, &[b"record"]);
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

#[test]
fn log_directory_written_by_kafka_is_rejected_and_untouched() {
    let setup = Setup::new();
    let (golden, data) =
        (workspace_root().join("testdata/golden/logdir"), setup.dir.path().join("data1"));
    for (path, bytes) in files(&golden) {
        let copy = data.join(path.strip_prefix(&golden).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
    let before = files(&data);
    let properties = setup.properties(1) + &setup.voters(1, |_| "127.0.0.1");
    fs::write(setup.dir.path().join("file"), properties + "log.dirs=empty,data1").unwrap();
    for cluster_id in ["", "6thVZBuMis8HzxDZlhdOnw"] {
        let mut node = Process::spawn(setup.command().arg("file").env("CLUSTER_ID", cluster_id));
        assert!(!node.wait().success());
        assert!(node.stderr().contains("data1 was written by Apache Kafka"), "{}", node.output());
        assert!(files(&data) == before && !setup.dir.path().join("empty").exists());
    }
}

#[test]
fn trace_with_a_cut_last_line_is_converted_with_a_warning() {
    let trace = fs::read_to_string(workspace_root().join("testdata/released/trace.jsonl")).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, &trace[..trace.len() - 10]).unwrap();
    let output = highwater(&["trace", file.path().to_str().unwrap(), "--to", "mermaid"]);
    let warning = format!("line {} is incomplete", trace.lines().count());
    assert!(text(&output.stderr).contains(&warning), "{}", text(&output.stderr));
    assert!(output.status.success() && text(&output.stdout).contains("sequenceDiagram"));
}
