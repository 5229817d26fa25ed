//! A panic in any task of a node stops that node with the cause.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker::config::BrokerConfig;
use broker::host::{Node, NodeOptions};
use protocol::NodeId;
use replication::time::Now;
use replication::trace::{Event, TraceSink};
use testkit::client::{Client, batch_of, new_topic_request};
use testkit::real::free_ports;

const TIMEOUT: Duration = Duration::from_secs(90);
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const CLEAN_SHUTDOWN_MARKER: &str = ".kafka_cleanshutdown";

/// Panics in whichever task emits the named event.
struct PanicOn(&'static str);

impl TraceSink for PanicOn {
    fn emit(&self, _at: Now, _node: NodeId, event: Event) {
        assert!(event.name() != self.0, "injected at {}", self.0);
    }
}

/// Node 1 has both roles, and other nodes are brokers.
async fn start(id: i32, controller_port: u16, dir: &Path, options: NodeOptions) -> Node {
    let (roles, controller) = match id {
        1 => ("broker,controller", format!(",CONTROLLER://127.0.0.1:{controller_port}")),
        _ => ("broker", String::new()),
    };
    let settings = [
        ("node.id", id.to_string()),
        ("process.roles", roles.to_owned()),
        ("listeners", format!("PLAINTEXT://127.0.0.1:0{controller}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", format!("1@127.0.0.1:{controller_port}")),
        ("log.dirs", dir.join(id.to_string()).display().to_string()),
    ];
    let settings: BTreeMap<_, _> = settings.map(|(key, value)| (key.to_owned(), value)).into();
    Node::start(BrokerConfig::from_settings(&settings).unwrap().0, options).await.unwrap()
}

/// Creates a replicated topic and writes to it. Any request may fail once a node has failed.
fn write_once(addresses: &[String]) -> anyhow::Result<()> {
    let mut clients = Vec::new();
    for address in addresses {
        clients.push(Client::connect(address, TIMEOUT)?);
    }
    while clients[0].call(5, new_topic_request("orders", 1, 2))?.topics[0].error_code != 0 {
        std::thread::sleep(Duration::from_millis(10));
    }
    loop {
        for client in &mut clients {
            client.produce("orders", 0, 1, batch_of(&[b"value"])?, TIMEOUT)?;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs two nodes until one of them emits `event`, and returns its failure.
async fn failure_at(event: &'static str) -> String {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(1).unwrap()[0]);
    let options = NodeOptions { trace: Arc::new(PanicOn(event)), ..NodeOptions::new(CLUSTER_ID) };
    let mut first = start(1, port, dir.path(), options.clone()).await;
    let mut second = start(2, port, dir.path(), options).await;
    let addresses = [&first, &second].map(|node| node.address("PLAINTEXT").unwrap().to_string());
    std::thread::spawn(move || write_once(&addresses));
    let (id, failure) = tokio::select! {
        failure = first.wait_for_failure() => (1, failure),
        failure = second.wait_for_failure() => (2, failure),
        () = tokio::time::sleep(TIMEOUT) => panic!("no node failed at {event}"),
    };
    (if id == 1 { first } else { second }).stop().await;
    let marker = dir.path().join(id.to_string()).join(CLEAN_SHUTDOWN_MARKER);
    assert!(!marker.exists(), "the logs of a failed node must be recovered at the next start");
    failure.to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_stops_the_node_and_names_the_task() {
    for (event, task) in [
        ("TopicCreated", "the controller thread"),
        ("BecameLeader", "the metadata task"),
        ("AppendedAsLeader", "a client listener"),
        ("AppendedAsFollower", "a replica fetcher"),
    ] {
        assert_eq!(failure_at(event).await, format!("{task} failed: panic: injected at {event}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_cannot_follow_the_metadata_stops() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(1).unwrap()[0]);
    let mut first = start(1, port, dir.path(), NodeOptions::new(CLUSTER_ID)).await;
    let mut stranger = start(2, port, dir.path(), NodeOptions::new("MkU3OEVBNTcwNTJENDM2Qg")).await;
    let failure = tokio::time::timeout(TIMEOUT, stranger.wait_for_failure()).await.unwrap();
    assert!(failure.to_string().contains("another cluster"), "{failure}");
    stranger.stop().await;
    assert!(tokio::time::timeout(Duration::ZERO, first.wait_for_failure()).await.is_err());
    first.stop().await;
    assert!(dir.path().join("1").join(CLEAN_SHUTDOWN_MARKER).exists());
}
