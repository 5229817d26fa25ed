//! ACLs on real nodes: durability, authorization between nodes, third-party clients and Kafka's
//! tools. `compare/acls.rs` checks the response of each API.

use std::process::Command;

use anyhow::ensure;
use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, CreateTopicsRequest,
    DescribeQuorumRequest, describe_quorum_request,
};
use testkit::client::{Client, Mechanism, create_topic_request};

use crate::support::clients::{run_client, script};
use crate::support::process::{Process, stdout_of};
use crate::support::secured::{AUTHORIZER, Secured, Setup, login, node_jaas};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, cluster, kafka, permit, retry, workspace_root};

const VOTERS: &str = "controller.quorum.voters";
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const ALL: i8 = 2;
const DESCRIBE: i8 = 8;
const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();

/// Allows Alice operations on name prefixes, from the loopback address only.
fn allow_alice(admin: &mut Client, grants: &[(i8, i8, &str)]) {
    let creations = grants.iter().map(|(operation, resource_type, prefix)| AclCreation {
        resource_type: *resource_type,
        resource_name: (*prefix).to_owned(),
        resource_pattern_type: 4,
        principal: "User:alice".into(),
        host: "127.0.0.1".into(),
        operation: *operation,
        permission_type: 3,
        ..Default::default()
    });
    let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
    let results = admin.call(3, request).expect("a response").results;
    assert!(results.iter().all(|result| result.error_code == 0), "{results:?}");
}

fn create_topic(client: &mut Client, name: &str, validate_only: bool) -> anyhow::Result<i16> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = vec![topic];
    let request =
        CreateTopicsRequest { topics, validate_only, timeout_ms: 5000, ..Default::default() };
    Ok(client.call(7, request)?.topics[0].error_code)
}

/// Waits until `node` and the controller apply Alice's ACL, and Bob's SCRAM credential is gone.
fn expect_security_metadata(nodes: &Secured, node: i32) {
    retry("the ACLs and credentials to apply", || {
        let mut alice = nodes.connect(node, &login(Mechanism::ScramSha256, "alice"))?;
        let codes = [create_topic(&mut alice, "ok-2", true)?, create_topic(&mut alice, "x", true)?];
        ensure!(codes == [0, DENIED], "{codes:?}");
        let visible: Vec<_> = alice.metadata()?.topics.into_iter().map(|one| one.name).collect();
        ensure!(visible == [Some("ok".to_owned())], "{visible:?}");
        ensure!(nodes.connect(node, &login(Mechanism::ScramSha256, "bob")).is_err());
        nodes.connect(node, &login(Mechanism::ScramSha512, "bob")).map(drop)
    });
}

fn active_controller(admin: &mut Client) -> i32 {
    let topic = describe_quorum_request::TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    admin.call(2, request).expect("a response").topics[0].partitions[0].leader_id
}

#[test]
fn acls_and_credentials_survive_a_failover_and_a_restart_from_snapshots() {
    let _permit = permit::shared();
    let fast = [
        ("metadata.log.max.record.bytes.between.snapshots", "1"),
        ("controller.quorum.fetch.timeout.ms", "1000"),
        ("broker.session.timeout.ms", "3000"),
        ("broker.heartbeat.interval.ms", "300"),
    ];
    let settings = &[&AUTHORIZER[..], &fast[..]].concat();
    let mut nodes = Secured::with(Setup { nodes: 3, settings, ..Setup::default() });
    let mut admin = nodes.client("admin");
    allow_alice(&mut admin, &[(ALL, TOPIC, "ok")]);
    let deletion =
        ScramCredentialDeletion { name: "bob".into(), mechanism: 1, ..Default::default() };
    let request =
        AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() };
    admin.call(0, request).expect("a response");
    for topic in ["ok", "secret"] {
        create_topic(&mut admin, topic, false).expect("a response");
    }
    expect_security_metadata(&nodes, 1);

    let leader = active_controller(&mut admin);
    nodes.process(leader).wait_for_output(r#"denied Create on Topic "x" to "User:alice""#);
    nodes.process(leader).wait_for_output("writing metadata snapshot");
    nodes.kill(leader);
    expect_security_metadata(&nodes, leader % 3 + 1);

    (1..=3).for_each(|node| nodes.kill(node));
    (1..=3).for_each(|node| nodes.start_node(node));
    expect_security_metadata(&nodes, leader);
}

#[test]
fn a_broker_joins_only_if_its_principal_has_cluster_action() {
    let _permit = permit::shared();
    let node = Secured::start(&AUTHORIZER);
    // The second broker logs in to the controller as Alice, and otherwise as the administrator.
    let jaas = node_jaas(Mechanism::Plain)
        .replace(r#"username="admin" password="admin-"#, r#"username="alice" password="alice-"#);
    let (port, voters) = (testkit::real::free_port_range(1).unwrap(), node.controller_address(1));
    let (listener, voters) = (format!("CLIENT://127.0.0.1:{port}"), format!("1@{voters}"));
    let settings = &[
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("listeners", &listener),
        ("advertised.listeners", &listener),
        ("controller.quorum.voters", &voters),
        ("listener.name.controller.plain.sasl.jaas.config", &jaas),
    ];
    let mut joining = Secured::prepare(Setup { settings, ..Setup::default() });
    joining.start_node(1);
    joining.process(1).wait_for_output("CLUSTER_AUTHORIZATION_FAILED");
    let mut admin = node.client("admin");
    assert_eq!(admin.metadata().expect("a response").brokers.len(), 1);

    allow_alice(&mut admin, &[(9, 4, "kafka-cluster")]);
    retry("the broker to join", || {
        ensure!(admin.metadata()?.brokers.len() == 2, "{}", joining.process(1).output());
        Ok(())
    });
}

#[test]
fn a_plaintext_controller_listener_denies_a_broker_until_both_use_sasl() {
    let _permit = permit::shared();
    let mut node = Secured::prepare(Setup { settings: &AUTHORIZER, ..Setup::default() });
    let file = node.properties_file(1);
    let secured = std::fs::read_to_string(&file).expect("the properties");
    let plaintext = secured.replace("CONTROLLER:SASL_PLAINTEXT", "CONTROLLER:PLAINTEXT");
    std::fs::write(&file, plaintext).expect("written");
    node.start_node(1);
    node.process(1).wait_for_output("give the controller listener SASL");
    assert!(!node.process(1).output().contains("broker 1 registered"));

    std::fs::write(&file, secured).expect("written");
    node.start_node(1);
    node.wait_until_all_live();
}

#[test]
fn supervised_nodes_log_in_to_each_other_and_a_broker_without_credentials_cannot_join() {
    let _permit = permit::shared();
    for (has_proxy, is_in_process) in [(false, false), (true, false), (true, true)] {
        let builder = cluster().brokers(2).with_faults(has_proxy);
        let builder = if is_in_process { builder.in_one_process() } else { builder };
        let builder = builder.set(AUTHORIZER[0].0, AUTHORIZER[0].1);
        let cluster = builder.set("allow.everyone.if.no.acl.found", true).start().unwrap();
        let mut client = cluster.client(1).unwrap();
        // Any ACL on the cluster takes ClusterAction away from the anonymous user.
        allow_alice(&mut client, &[(DESCRIBE, 4, "kafka-cluster")]);
        let request = create_topic_request("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
        assert_eq!(client.call(5, request).unwrap().topics[0].error_code, 0);
        produce(&mut connect_to_leader(&cluster.address(1), "t").1, "t", 0, &[b"record"]);

        let data = tempfile::tempdir().unwrap();
        let mut command = Command::new(BINARY);
        command.arg("serve");
        for setting in [
            "node.id=9".to_owned(),
            "process.roles=broker".to_owned(),
            "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            // With the fault proxy, these are its addresses.
            format!("{VOTERS}={}", cluster.settings(1).unwrap()[VOTERS]),
            format!("log.dirs={}", data.path().display()),
        ] {
            command.args(["--set", &setting]);
        }
        let mut outsider = Process::spawn(&mut command);
        outsider.wait_for_output("waiting for a controller to provide the cluster id");
        if !is_in_process {
            retry("the refusal", || {
                ensure!(cluster.output(1).contains("the peer did not authenticate"));
                Ok(())
            });
        }
        assert_eq!(client.metadata().unwrap().brokers.len(), 2);
    }
}

/// A node where Alice owns the topics and groups named `ok*`, and may only describe `listed`.
fn node_for_clients(is_kafka: bool) -> Secured {
    let node = Secured::with(Setup { is_kafka, settings: &AUTHORIZER, ..Setup::default() });
    let mut admin = node.client("admin");
    allow_alice(&mut admin, &[(ALL, TOPIC, "ok"), (ALL, GROUP, "ok"), (DESCRIBE, TOPIC, "listed")]);
    for topic in ["secret", "listed", "ok"] {
        assert_eq!(create_topic(&mut admin, topic, false).expect("a response"), 0);
    }
    retry("the topics", || {
        ensure!(node.client("alice").metadata()?.topics.len() == 2);
        Ok(())
    });
    node
}

#[test]
#[ignore = "needs confluent-kafka and kafka-python"]
fn python_clients_are_denied() {
    let _permit = permit::shared();
    let node = node_for_clients(false);
    run_client(script("acl_denials.py", &node.address(1), &[]));
}

#[test]
#[ignore = "needs Java, Kafka, confluent-kafka and kafka-python"]
fn live_kafka_denies_the_same_clients() {
    let _permit = permit::heavy();
    for is_kafka in [false, true] {
        let node = node_for_clients(is_kafka);
        let mut java = kafka::java();
        java.arg(workspace_root().join("cli/tests/programs/AclDenials.java")).arg(node.address(1));
        run_client(java);
        if is_kafka {
            run_client(script("acl_denials.py", &node.address(1), &[]));
        }
    }
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_tools_manage_acls_and_users() {
    let _permit = permit::heavy();
    let node = Secured::start(&AUTHORIZER);
    let file = tempfile::NamedTempFile::new().expect("a file");
    let jaas = node_jaas(Mechanism::Plain);
    let text =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}");
    std::fs::write(&file, text).expect("written");
    let run = |class: &str, arguments: &str| {
        let mut tool: Command = kafka::tool(class, &node.address(1));
        stdout_of(tool.arg("--command-config").arg(file.path()).args(arguments.split(' ')))
    };
    let consumer = "--allow-principal User:alice --consumer --topic orders --group app";
    run("AclCommand", &format!("--add {consumer}"));
    let listed = run("AclCommand", "--list --principal User:alice");
    assert_eq!(listed.matches("permissionType=ALLOW").count(), 3, "{listed}");
    run("AclCommand", &format!("--remove --force {consumer}"));
    assert_eq!(run("AclCommand", "--list").trim(), "");

    let carol = "--alter --entity-type users --entity-name carol";
    run("ConfigCommand", &format!("{carol} --add-config SCRAM-SHA-512=[password=carol-secret]"));
    let described = run("ConfigCommand", "--describe --entity-type users");
    assert!(described.contains("'carol' are SCRAM-SHA-512=iterations=4096"), "{described}");
    node.connect(1, &login(Mechanism::ScramSha512, "carol")).expect("Carol logs in");
}
