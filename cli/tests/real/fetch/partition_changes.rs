//! A delayed fetch completes when its partition is deleted, is reassigned or gets a new leader
//! epoch (F04).

use std::time::{Duration, Instant};

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::FetchPartition;
use testkit::client::{Client, delete_topics_request, reassignment_request};
use testkit::metrics::MetricsPage;
use testkit::model::Action;
use testkit::real::{Cluster, NodeId, free_ports};

use super::{BY_ID, BY_NAME, FOREVER_MS, Topic, fetch, part, rows};
use crate::support::{TIMEOUT, cluster, permit};

const NOT_LEADER: i16 = 6;
const FENCED: i16 = 74;

/// A cluster and the metrics address of node 1.
struct Waiting {
    cluster: Cluster,
    metrics: String,
}

/// A delayed fetch whose response has not been read.
struct Parked {
    client: Client,
    version: i16,
    correlation_id: i32,
}

impl Waiting {
    fn topic(&mut self, name: &str, replicas: &[NodeId]) -> Topic {
        self.cluster.perform(&Action::create_topic(name, &[replicas], &[])).expect("a topic");
        super::wait_until_led(&mut self.cluster, name, 1);
        Topic::of(&mut self.cluster.client(1).expect("a client"), name)
    }

    /// Fetches at the log end in two versions, and waits until both fetches and those of
    /// `followers` are in the purgatory.
    fn park(&self, topic: &Topic, leader_epoch: i32, followers: usize) -> Vec<Parked> {
        let partition = FetchPartition { current_leader_epoch: leader_epoch, ..part(0, 0) };
        let request =
            FetchRequest { max_wait_ms: FOREVER_MS, ..fetch(vec![topic.with(vec![partition])]) };
        let parked: Vec<Parked> = [BY_NAME, BY_ID]
            .into_iter()
            .map(|version| {
                let mut client = self.cluster.client(1).expect("a client");
                let sent = client.send(version, request.clone().into());
                Parked { client, version, correlation_id: sent.expect("sent") }
            })
            .collect();
        let deadline = Instant::now() + TIMEOUT;
        while self.waiting() < parked.len() + followers {
            assert!(Instant::now() < deadline, "{} fetches are delayed", self.waiting());
            std::thread::sleep(Duration::from_millis(10));
        }
        parked
    }

    fn waiting(&self) -> usize {
        let page = MetricsPage::scrape(&self.metrics).expect("a page");
        let name = "kafka_server_delayedoperationpurgatory_numdelayedoperations";
        page.sum(name, &[("delayedOperation", "Fetch")]) as usize
    }

    fn reassign(&self, topic: &Topic, replicas: &[NodeId]) {
        let request = reassignment_request(&topic.name, 0, replicas);
        let response = self.cluster.client(1).expect("a client").call(0, request);
        let response = response.expect("a response");
        assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0));
    }
}

/// Reads the responses and returns their partition error codes.
fn errors(parked: Vec<Parked>) -> Vec<i16> {
    let errors = parked.into_iter().map(|mut parked| {
        let response = parked.client.receive::<FetchRequest>(parked.version, parked.correlation_id);
        let response = response.expect("a response before the fetch expires");
        assert_eq!(response.error_code, 0);
        let rows = rows(&response);
        assert_eq!((rows.len(), rows[0].2), (1, 0), "{rows:?}");
        rows[0].1
    });
    errors.collect()
}

#[test]
fn f04_partition_changes_complete_delayed_fetches() {
    let _permit = permit::shared();
    let metrics = format!("127.0.0.1:{}", free_ports(1).expect("a port")[0]);
    let cluster =
        cluster().set_on(1, "highwater.metrics.listener", &metrics).start().expect("a cluster");
    let mut waiting = Waiting { cluster, metrics };

    // The topic is deleted.
    let gone = waiting.topic("gone", &[1]);
    let parked = waiting.park(&gone, -1, 0);
    let request = delete_topics_request(&[&gone.name]);
    let response = waiting.cluster.client(1).expect("a client").call(5, request);
    assert_eq!(response.expect("a response").responses[0].error_code, 0);
    assert_eq!(errors(parked), [3, 3]);

    // The partition is reassigned to another broker.
    let moved = waiting.topic("moved", &[1]);
    let parked = waiting.park(&moved, -1, 0);
    waiting.reassign(&moved, &[2]);
    assert_eq!(errors(parked), [NOT_LEADER, NOT_LEADER]);

    // The leader stays but its epoch is bumped. Kafka 4.4.0 leaves such fetches waiting until the
    // next event on the partition.
    let bumped = waiting.topic("bumped", &[1, 2]);
    let parked = waiting.park(&bumped, 0, 1);
    waiting.reassign(&bumped, &[1]);
    assert_eq!(errors(parked), [FENCED, FENCED]);
}
