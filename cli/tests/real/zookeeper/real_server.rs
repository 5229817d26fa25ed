//! Brokers whose `zookeeper.connect` names a real ZooKeeper, or nothing that responds.

use anyhow::Context;
use protocol::ErrorCode;
use rustix::process::Signal;
use testkit::client::new_topic_request;

use super::mock::Mock;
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

const ZNODE: &str = "/highwater-broker";
const HELD: &str = "another running broker holds";
const STARTED: &str = "] started (kafka.server.KafkaServer)";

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
fn second_broker_exits_unless_it_has_its_own_chroot() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mock = Mock::start(&setup, RESPONSES[0]);
    mock.state().session_timeout_ms = 300;
    let _first = setup.running_broker(0, ONE_REPLICA);
    for id in ["", "KAFKA_BROKER_ID=1"] {
        let output = expect_failure(setup.broker(1, &format!("{ONE_REPLICA} {id}")), HELD);
        assert!(output.lines().next().unwrap().contains(REMEDY), "{output}");
    }
    let chroot = format!("KAFKA_ZOOKEEPER_CONNECT={}/a/b", setup.server(0));
    let _second = setup.running_broker(1, &format!("{ONE_REPLICA} KAFKA_BROKER_ID=2 {chroot}"));
    assert!(mock.owner(&format!("/a/b{ZNODE}")).is_some());
}

#[test]
fn stopped_broker_releases_its_znode_and_a_killed_one_delays_only_other_brokers() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mock = Mock::start(&setup, RESPONSES[0]);
    setup.running_broker(0, ONE_REPLICA).interrupt();
    assert_eq!(mock.owner(ZNODE), None);

    let settings = format!("{ONE_REPLICA} KAFKA_BROKER_SESSION_TIMEOUT_MS=2000");
    setup.running_broker(0, &settings).stop(Signal::KILL);
    let first = mock.owner(ZNODE).unwrap();
    let mut restarted = setup.running_broker(0, &settings);
    mock.state().end_session(first);
    let second = retry("a new znode", || mock.owner(ZNODE).context("there is none"));

    restarted.stop(Signal::KILL);
    let mut replacement = setup.broker(1, ONE_REPLICA);
    replacement.wait_for_output("waiting for the session that holds");
    mock.state().end_session(second);
    replacement.wait_for_output(STARTED);
}

#[test]
fn broker_outlasts_an_outage_and_an_expired_session_but_exits_if_another_took_its_znode() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mock = Mock::start(&setup, RESPONSES[1]);
    mock.state().session_timeout_ms = 300;
    mock.state().is_serving = false;
    let mut broker = setup.broker(0, ONE_REPLICA);
    broker.wait_for_output("waiting for the real ZooKeeper");
    mock.state().is_serving = true;
    broker.wait_for_output(STARTED);
    let first = mock.owner(ZNODE).unwrap();

    mock.state().is_serving = false;
    broker.wait_for_output("reconnecting to ZooKeeper");
    let created = setup.client(0).call(5, new_topic_request("t", 1, 1)).unwrap();
    assert_eq!(created.topics[0].error_code, 0);
    mock.state().is_serving = true;
    retry("the session to resume", || {
        anyhow::ensure!(mock.state().resumed.contains(&first));
        Ok(())
    });

    mock.state().end_session(first);
    let second = retry("a new znode", || mock.owner(ZNODE).context("there is none"));
    mock.state().znodes.insert(ZNODE.to_owned(), second + 1000);
    expect_failure(broker, HELD);
}

#[test]
fn beside_a_zookeeper_that_requires_credentials_only_broker_1_begins_a_cluster() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mock = Mock::start(&setup, RESPONSES[0]);
    setup.running_broker(0, ONE_REPLICA).interrupt();
    mock.state().requires_credentials = true;
    for id in ["", "KAFKA_BROKER_ID=2"] {
        expect_failure(setup.broker(1, &format!("{ONE_REPLICA} {id}")), "may be one of several");
    }
    setup.running_broker(1, &format!("{ONE_REPLICA} KAFKA_BROKER_ID=1")).interrupt();

    // A broker that has served alone keeps its data, whatever its id.
    setup.running_broker(0, ONE_REPLICA).interrupt();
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
