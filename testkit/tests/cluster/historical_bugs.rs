//! A real node has no historical bug, even on the thread of a simulation that does.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use broker::config::BrokerConfig;
use broker::host::{Node, NodeOptions};
use protocol::messages::FetchRequest;
use protocol::{ErrorCode, NodeId};
use replication::bugs::{self, HistoricalBug};
use testkit::client::{Client, fetch_partition, fetch_request, new_topic_request};
use testkit::model::ClusterSetup;
use testkit::real::free_ports;
use testkit::sim::{SimSetup, Simulation};

const TOPIC: &str = "orders";

/// A fetch from a future leader epoch, which only a broker without epoch fencing serves.
fn fetch_from_the_future() -> FetchRequest {
    let mut request = fetch_request(TOPIC, 0, 0);
    request.topics[0].partitions[0].current_leader_epoch = 99;
    request
}

fn simulated_response(simulation: &mut Simulation) -> Result<ErrorCode> {
    let response = simulation.call(NodeId(1), 12, fetch_from_the_future())?.try_into()?;
    Ok(ErrorCode::from_code(fetch_partition(response)?.error_code))
}

fn real_response(address: &str) -> Result<ErrorCode> {
    let mut client = Client::connect(address, Duration::from_secs(90))?;
    client.call(5, new_topic_request(TOPIC, 1, 1))?;
    for _ in 0..9000 {
        if client.fetch(TOPIC, 0, 0)?.error_code == 0 {
            let data = client.fetch_with(12, fetch_from_the_future(), TOPIC)?;
            return Ok(ErrorCode::from_code(data.error_code));
        }
        std::thread::sleep(Duration::from_millis(10));
        client.call(5, new_topic_request(TOPIC, 1, 1))?;
    }
    anyhow::bail!("the node never became the leader")
}

/// Starts a node whose tasks all run on the calling thread.
async fn start_node(dir: &std::path::Path) -> Result<Node> {
    let port = free_ports(1)?[0];
    let settings = [
        ("node.id", "1".to_owned()),
        ("process.roles", "broker,controller".to_owned()),
        ("listeners", format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", format!("1@127.0.0.1:{port}")),
        ("log.dirs", dir.display().to_string()),
    ];
    let settings: BTreeMap<_, _> = settings.map(|(key, value)| (key.to_owned(), value)).into();
    let config = BrokerConfig::from_settings(&settings)?.0;
    Ok(Node::start(config, NodeOptions::new("5L6g3nShT-eMCtK--X86sw")).await?)
}

#[tokio::test(flavor = "current_thread")]
async fn a_real_node_has_no_bug_on_the_thread_of_a_simulation_that_has_one() -> Result<()> {
    let dir = tempfile::tempdir()?;
    bugs::activate(HistoricalBug::ALL);
    let node = start_node(dir.path()).await?;
    assert!(!HistoricalBug::ALL.iter().copied().any(bugs::is_active));

    let setup = SimSetup::of(ClusterSetup::with_brokers(1), 1);
    let mut simulation = setup.with_bugs(&[HistoricalBug::NoEpochFencing]).start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic(TOPIC, &[&[1]], &[])?;
    simulation.wait_for_leader(TOPIC, 0, None)?;
    assert_eq!(simulated_response(&mut simulation)?, ErrorCode::None);

    let address = node.address("PLAINTEXT").expect("a listener").to_string();
    let real = tokio::task::spawn_blocking(move || real_response(&address)).await??;
    assert_eq!(real, ErrorCode::UnknownLeaderEpoch);
    assert_eq!(simulated_response(&mut simulation)?, ErrorCode::None);
    node.stop().await;
    Ok(())
}
