//! Brokers whose `zookeeper.connect` names a real ZooKeeper, or nothing that responds.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use protocol::ErrorCode;
use rustix::process::Signal;
use testkit::client::new_topic_request;

use super::{Setup, expect_failure};
use crate::support::{permit, retry};

/// What ZooKeeper 3.8 responds to `srvr`: when serving, without a quorum, and to a disabled command.
const RESPONSES: [&str; 3] = [
    "Zookeeper version: 3.8.0\nLatency min/avg/max: 0/0.0/0\nMode: standalone\n",
    "This ZooKeeper instance is not currently serving requests\n",
    "srvr is not executed because it is not in the whitelist.\n",
];
const ONE_REPLICA: &str = "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1";
const REMEDY: &str = "change the ZooKeeper image too";

/// Sends one response to every command, on the port of server 0, until it is dropped.
struct Mock {
    address: String,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Mock {
    fn start(setup: &Setup, response: &'static str) -> Mock {
        let (address, is_stopped) = (setup.server(0).to_string(), Arc::new(AtomicBool::new(false)));
        // A child that another test is spawning can still hold the previous mock's socket.
        let listener = retry("the port", || Ok(TcpListener::bind(&address)?));
        let stop = is_stopped.clone();
        let thread = std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                if stop.load(Ordering::SeqCst) {
                    return;
                }
                let _ = stream.read_exact(&mut [0; 4]);
                let _ = stream.write_all(response.as_bytes());
            }
        });
        Mock { address, is_stopped, thread: Some(thread) }
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(&self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

#[test]
fn broker_with_replicated_offsets_exits_and_its_first_line_has_the_remedy() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let is_first =
        |output: String| assert!(output.lines().next().unwrap().contains(REMEDY), "{output}");
    for response in RESPONSES {
        let _mock = Mock::start(&setup, response);
        is_first(expect_failure(setup.broker(0, "KAFKA_UNKNOWN_KEY=1"), "cannot serve alone"));
    }
    let mut early = setup.broker(0, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=2");
    early.wait_for_output("waiting for zookeeper.connect");
    let _mock = Mock::start(&setup, RESPONSES[0]);
    is_first(expect_failure(early, "cannot serve alone"));
}

#[test]
fn broker_with_one_offsets_replica_serves_alone_and_keeps_its_data_apart() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mock = Mock::start(&setup, RESPONSES[0]);
    for exists in [false, true] {
        let broker =
            setup.running_broker(0, &format!("{ONE_REPLICA} KAFKA_LOG4J_ROOT_LOGLEVEL=OFF"));
        assert!(broker.stderr().contains("broker 1001 serves alone"), "{}", broker.output());
        let created = setup.client(0).call(5, new_topic_request("t", 1, 1)).unwrap();
        assert_eq!(created.topics[0].error_code != 0, exists);
        broker.interrupt();
    }
    drop(mock);
    let stand_in = setup.stand_in(0, "");
    expect_failure(setup.broker(0, ONE_REPLICA), "while it served alone");
    setup.running_broker(1, ONE_REPLICA).interrupt();
    stand_in.interrupt();
    let _mock = Mock::start(&setup, RESPONSES[0]);
    expect_failure(setup.broker(1, ONE_REPLICA), "belong to the cluster of a stand-in");
}

#[test]
fn broker_that_serves_alone_with_an_authorizer_logs_in_to_its_own_controller() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _mock = Mock::start(&setup, RESPONSES[0]);
    let settings = "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer \
        KAFKA_ZOOKEEPER_SET_ACL=true";
    let _broker = setup.running_broker(0, &format!("{ONE_REPLICA} {settings}"));
    let created = setup.client(0).call(5, new_topic_request("t", 1, 1)).unwrap();
    assert_eq!(created.topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
}

#[test]
fn of_brokers_with_ids_only_the_first_serves_alone() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _mock = Mock::start(&setup, RESPONSES[0]);
    let with_id = |id: u16| format!("{ONE_REPLICA} KAFKA_BROKER_ID={id}");
    for id in [0, 2] {
        expect_failure(setup.broker(id, &with_id(id)), "may be one of several");
    }
    setup.running_broker(1, &with_id(1)).interrupt();

    // A broker that has served alone keeps its data, whatever its id.
    setup.running_broker(0, ONE_REPLICA).interrupt();
    setup.running_broker(0, &with_id(1001)).interrupt();
}

/// Docker's port forwarder accepts and closes connections while its container starts.
#[test]
fn closed_connection_is_not_taken_for_zookeeper_and_the_wait_ends_on_a_signal() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let forwarder = Mock::start(&setup, "");
    let [mut stopped, mut kept] = [0, 1].map(|number| setup.broker(number, ONE_REPLICA));
    stopped.wait_for_output("closed without a response");
    assert!(stopped.stop(Signal::TERM).success());
    kept.wait_for_output("closed without a response");
    drop(forwarder);
    let _stand_in = setup.stand_in(0, "");
    kept.wait_for_output("joined the cluster of the ZooKeeper stand-in");
}
