//! Dynamic quorum membership (Q06, KIP-853): controllers are added and removed under load, and a
//! restarted node reads the voter set from its log.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use protocol::{ApiKey, ErrorCode, Uuid};
use testkit::client::describe_quorum_request;
use testkit::model::Action;
use testkit::producer::RetryingProducer;
use testkit::real::{Cluster, NodeId};

use crate::support::model::leader_of;
use crate::support::process::{stdout_of, text};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, kafka, permit};

/// Four nodes, three of which are voters.
fn three_of_four() -> Cluster {
    let cluster = cluster().brokers(4).first_voters(3).fast_failover();
    cluster.start().expect("a cluster")
}

/// A value from a node's `meta.properties`.
fn meta(cluster: &Cluster, node: NodeId, key: &str) -> String {
    let path = cluster.data_dir(node).join("meta.properties");
    let text = fs::read_to_string(path).expect("a formatted directory");
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    value.expect("the key").replace("\\=", "=")
}

fn directory_id(cluster: &Cluster, node: NodeId) -> Uuid {
    Uuid::from_base64(&meta(cluster, node, "directory.id")).expect("an id")
}

fn add(cluster: &Cluster, through: NodeId, voter: NodeId) -> ErrorCode {
    let request = AddRaftVoterRequest {
        cluster_id: Some(meta(cluster, voter, "cluster.id")),
        timeout_ms: 30_000,
        voter_id: voter,
        voter_directory_id: directory_id(cluster, voter),
        listeners: vec![Listener {
            name: "CONTROLLER".into(),
            host: "127.0.0.1".into(),
            port: cluster.controller_port(voter),
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut client = cluster.client(through).expect("a client");
    let response = client.call(1, request).expect("a response");
    ErrorCode::from_code(response.error_code)
}

fn remove(cluster: &Cluster, through: NodeId, voter: NodeId) -> ErrorCode {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: voter,
        voter_directory_id: directory_id(cluster, voter),
        ..Default::default()
    };
    let mut client = cluster.client(through).expect("a client");
    ErrorCode::from_code(client.call(0, request).expect("a response").error_code)
}

/// Waits until a node reports exactly these voters, with their directory ids.
fn wait_for_voters(cluster: &mut Cluster, through: NodeId, expected: &[NodeId]) {
    let ids = expected.iter().map(|node| (*node, directory_id(cluster, *node)));
    let ids: BTreeMap<NodeId, Uuid> = ids.collect();
    let seen = cluster.wait_for(&format!("{expected:?} to vote"), |cluster| {
        let request = describe_quorum_request();
        let response = cluster.client(through)?.call(2, request)?;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let voters =
            partition.map(|partition| partition.current_voters.clone()).unwrap_or_default();
        let voters = voters.iter().map(|voter| (voter.replica_id, voter.replica_directory_id));
        let voters: BTreeMap<NodeId, Uuid> = voters.collect();
        Ok(if voters == ids { Ok(()) } else { Err(format!("{voters:?}")) })
    });
    seen.expect("the voters");
}

#[test]
fn a_fourth_controller_joins_and_the_first_leaves_while_a_client_writes() {
    let _permit = permit::shared();
    let mut cluster = three_of_four();
    cluster.perform(&Action::create_topic("t", &[&[2, 3, 4]], &[])).expect("a topic");
    wait_for_voters(&mut cluster, 4, &[1, 2, 3]);
    let mut producer = RetryingProducer::new(&cluster.bootstrap(), "t", 0).expect("a producer");
    let is_done = &AtomicBool::new(false);
    let producer = thread::scope(|scope| {
        let writing = scope.spawn(move || {
            let mut count = 0;
            // The deadline ends the scope if the other thread panics.
            let deadline = std::time::Instant::now() + TIMEOUT;
            while count <= 10 || !is_done.load(Ordering::Relaxed) {
                assert!(std::time::Instant::now() < deadline, "the quorum changes timed out");
                count += 1;
                producer.send(format!("value {count}").as_bytes(), TIMEOUT).expect("written");
            }
            producer
        });
        assert_eq!(add(&cluster, 2, 4), ErrorCode::None);
        assert_eq!(add(&cluster, 2, 4), ErrorCode::DuplicateVoter);
        wait_for_voters(&mut cluster, 2, &[1, 2, 3, 4]);
        assert_eq!(remove(&cluster, 2, 1), ErrorCode::None);
        wait_for_voters(&mut cluster, 2, &[2, 3, 4]);
        cluster.perform(&Action::kill(1)).expect("killed");
        // Without the new voter there would be no majority from here on.
        cluster.perform(&Action::kill(2)).expect("killed");
        cluster
            .perform(&Action::create_topic("decided", &[&[3, 4]], &[]))
            .expect("two of three voters are a majority");
        is_done.store(true, Ordering::Relaxed);
        writing.join().expect("the producer ends")
    });
    let leader = leader_of(&cluster, "t", 0).expect("a leader");
    let written = cluster.client(leader).expect("a client").read_all("t", 0, 0).expect("records");
    assert!(producer.history.len() > 10, "{} values", producer.history.len());
    for acknowledged in &producer.history {
        let kept = written.iter().find(|record| record.offset == acknowledged.offset);
        let value = kept.and_then(|record| record.value.as_deref());
        assert_eq!(value, Some(&acknowledged.value[..]), "at {}", acknowledged.offset);
    }
    for node in [1, 2] {
        cluster.perform(&Action::start(node)).expect("started");
    }
    cluster.wait_until_all_live().expect("all are back");
    // Their configuration still names node 1 and not node 4.
    wait_for_voters(&mut cluster, 1, &[2, 3, 4]);
}

/// Returns the address of a relay to `broker` that loses the response to the first voter change.
fn lossy_relay(broker: &str) -> String {
    fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut frame = size.to_vec();
        stream.take(u32::from_be_bytes(size).into()).read_to_end(&mut frame)?;
        Ok(frame)
    }
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let changes =
        [ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter].map(|it| it.to_i16().to_be_bytes());
    let (broker, mut has_lost) = (broker.to_owned(), false);
    let mut relay = move |mut client: TcpStream| -> io::Result<()> {
        let mut server = TcpStream::connect(&broker)?;
        loop {
            let request = read_frame(&mut client)?;
            server.write_all(&request)?;
            let response = read_frame(&mut server)?;
            if !has_lost && changes.contains(&[request[4], request[5]]) {
                has_lost = true;
                return Ok(());
            }
            client.write_all(&response)?;
        }
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(relay(client))));
    address
}

#[test]
fn the_quorum_tool_adds_and_removes_controllers() {
    let _permit = permit::shared();
    change_voters_with(|bootstrap| {
        let mut command = Command::new(BINARY);
        let relay = lossy_relay(bootstrap.split(',').next().expect("a broker"));
        command.args(["kafka-metadata-quorum.sh", "--bootstrap-server", &relay]);
        command
    });
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_quorum_tool_adds_and_removes_controllers() {
    let _permit = permit::heavy();
    change_voters_with(|bootstrap| kafka::tool("MetadataQuorumCommand", bootstrap));
}

fn change_voters_with(tool: fn(&str) -> Command) {
    let mut cluster = three_of_four();
    wait_for_voters(&mut cluster, 1, &[1, 2, 3]);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("controller.properties");
    let data = cluster.data_dir(4);
    let port = cluster.controller_port(4);
    let properties = format!(
        "node.id=4\nprocess.roles=controller\ncontroller.listener.names=CONTROLLER\n\
         listeners=CONTROLLER://127.0.0.1:{port}\nadvertised.listeners=CONTROLLER://127.0.0.1:{port}\n\
         controller.quorum.bootstrap.servers=127.0.0.1:{port}\nlog.dirs={}\n",
        data.display()
    );
    fs::write(&file, properties).expect("a file");
    let run = |arguments: &[&str]| stdout_of(tool(&cluster.bootstrap()).args(arguments));
    let file = file.display().to_string();
    let table = run(&["describe", "--replication", "--human-readable"]);
    let roles: Vec<_> = table.lines().filter_map(|row| row.split_whitespace().last()).collect();
    assert_eq!(roles[..4], ["Status", "Leader", "Follower", "Follower"], "{table}");
    assert!(
        roles[4..].iter().all(|role| *role == "Observer") && table.contains(" ms ago"),
        "{table}"
    );
    let id = meta(&cluster, 4, "directory.id");
    let endpoint = format!("CONTROLLER://127.0.0.1:{port}");
    assert_eq!(
        run(&["--command-config", &file, "add-controller"]),
        format!("Added controller 4 with directory id {id} and endpoints: {endpoint}\n")
    );
    let status = run(&["describe", "--status"]);
    let voter = format!(r#", {{"id": 4, "directoryId": "{id}", "endpoints": ["{endpoint}"]}}]"#);
    assert!(status.contains(&voter), "{status}");
    let id = meta(&cluster, 1, "directory.id");
    let directory = format!("--controller-directory-id={id}");
    assert_eq!(
        run(&["remove-controller", "--controller-id", "1", &directory]),
        format!("Removed KRaft controller 1 with directory id {id}\n")
    );
    wait_for_voters(&mut cluster, 1, &[2, 3, 4]);
    let mut again = tool(&cluster.bootstrap());
    let again = again.args(["remove-controller", "--controller-id", "1", &directory]).output();
    let error = text(&again.expect("the tool").stderr);
    assert!(error.contains("VoterNotFoundException"), "{error}");
}
