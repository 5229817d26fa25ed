//! Both ends of the agent link, without a node behind it.

use std::io::{Read, Write};

use broker::config::{BrokerConfig, merge, properties};
use broker::host::agent::AgentTask;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

fn config(link: &Settings) -> BrokerConfig {
    let base = "node.id=1
        process.roles=broker,controller
        listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:9093
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@127.0.0.1:9093";
    BrokerConfig::from_settings(&merge([&properties::parse(base).unwrap(), link])).unwrap().0
}

fn connect(runtime: &Runtime, link: &Settings) -> Option<AgentTask> {
    runtime.block_on(AgentTask::connect(&config(link)))
}

fn subscribe(node: &AgentTask) -> mpsc::Receiver<u32> {
    let (sender, values) = mpsc::channel();
    node.agent().subscribe("faults", move |value: u32| sender.send(value).unwrap());
    values
}

#[test]
fn state_is_applied_at_startup_on_publish_and_after_a_restart() {
    let (server, runtime) = (AgentServer::start().unwrap(), Runtime::new().unwrap());
    let agents = &server.agents;
    agents.publish_all("faults", &1).unwrap();
    let node = connect(&runtime, &agents.admit(1)).unwrap();
    let values = subscribe(&node);
    assert_eq!(values.try_recv(), Ok(1));
    agents.publish_all("other", &2).unwrap();
    agents.publish_all("faults", &3).unwrap();
    assert_eq!(values.try_iter().collect::<Vec<_>>(), [3]);

    drop(node);
    agents.publish_all("faults", &4).unwrap();
    let node = connect(&runtime, &agents.admit(1)).unwrap();
    assert_eq!(subscribe(&node).try_recv(), Ok(4));
}

#[test]
fn requests_work_in_both_directions_and_fail_once_the_peer_is_gone() {
    let (server, runtime) = (AgentServer::start().unwrap(), Runtime::new().unwrap());
    let agents = server.agents.clone();
    let node = connect(&runtime, &agents.admit(7)).unwrap();
    agents.serve("add", |node, number: i32| Ok(node + number));
    node.agent().serve("upper", |text: String| match text.as_str() {
        "" => Err("empty".to_owned()),
        text => Ok(text.to_uppercase()),
    });
    let upper =
        |text: &str| agents.call_all::<String>(&[7], "upper", &text, TIMEOUT).remove(&7).unwrap();
    let add = || runtime.block_on(node.agent().call::<i32>("add", &1));
    assert_eq!(upper("a\nb").unwrap(), "A\nB");
    assert_eq!(format!("{:#}", upper("").unwrap_err()), "empty");
    assert_eq!(add(), Ok(8));

    agents.set_frozen(7, true);
    assert_eq!(format!("{:#}", upper("a").unwrap_err()), "the node is frozen");
    drop(server);
    // The server's thread may still respond while it shuts down.
    while add().is_err_and(|error| error.contains("cannot handle")) {}
    assert_eq!(add(), Err("the agent link is closed".to_owned()));
}

#[test]
fn publishing_stops_waiting_for_a_node_that_becomes_frozen() {
    let server = AgentServer::start().unwrap();
    let (agents, (link, _never_run)) = (&server.agents, Link::open());
    agents.attach(1, link, false);
    std::thread::scope(|scope| {
        let publisher = scope.spawn(|| agents.publish_all("faults", &1));
        while agents.state.lock().is_empty() {
            std::thread::yield_now();
        }
        agents.set_frozen(1, true);
        publisher.join().unwrap().unwrap();
    });
}

#[test]
fn only_the_token_of_the_latest_start_is_accepted() {
    let (server, runtime) = (AgentServer::start().unwrap(), Runtime::new().unwrap());
    let old = server.agents.admit(1);
    let new = server.agents.admit(1);
    assert!(connect(&runtime, &old).is_none());
    for line in ["\n".to_owned(), "x".repeat(MAX_TOKEN_BYTES + 1)] {
        let mut stream = std::net::TcpStream::connect(server.agents.address).unwrap();
        stream.write_all(line.as_bytes()).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
    }
    assert!(connect(&runtime, &new).is_some());
    let printed = format!("{server:?} {:?}", config(&new));
    assert!(!printed.contains(&new[TOKEN_KEY]), "the token was printed");
}
