//! An in-process cluster with metrics enabled.

use std::time::{Duration, Instant};

use broker::config::BrokerConfig;
use testkit::client::{Client, create_topic_request};
use testkit::metrics::MetricsPage;
use testkit::model::Action;
use testkit::real::{Cluster, ClusterSpec, NodeState, RunMode};

/// Upper limit for every wait in these tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

pub struct Fixture {
    cluster: Cluster,
}

impl Fixture {
    /// Starts `nodes` combined nodes with additional `settings`.
    pub fn start(nodes: i32, settings: &[(&str, &str)]) -> Fixture {
        Fixture::start_in(RunMode::SharedRuntime, nodes, settings)
    }

    /// Like [`Fixture::start`], in another mode.
    pub fn start_in(mode: RunMode, nodes: i32, settings: &[(&str, &str)]) -> Fixture {
        let mut spec = ClusterSpec::default();
        spec.brokers = nodes;
        spec.mode = mode;
        spec.metrics = true;
        spec.replication_factor = Some(nodes.min(3));
        let common =
            [("broker.heartbeat.interval.ms", "300"), ("offsets.topic.num.partitions", "1")];
        for &(key, value) in common.iter().chain(settings) {
            spec.settings.insert(key.into(), value.into());
        }
        let cluster = spec.start().expect("a cluster");
        let (_, warnings) = BrokerConfig::from_settings(cluster.settings(1).unwrap()).unwrap();
        assert!(warnings.is_empty(), "{warnings:?}");
        let fixture = Fixture { cluster };
        fixture.eventually("all brokers run", || {
            fixture.ids().all(|id| {
                fixture
                    .page(id)
                    .plain("kafka_server_kafkaserver_brokerstate")
                    .is_ok_and(|n| n == 3.0)
            })
        });
        fixture
    }

    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.cluster.nodes().into_iter().filter(|id| self.cluster.state(*id) == NodeState::Runs)
    }

    /// The node's client address.
    pub fn address(&self, id: i32) -> String {
        self.cluster.address(id)
    }

    /// The node's metrics address.
    pub fn metrics(&self, id: i32) -> String {
        self.cluster.settings(id).unwrap()["highwater.metrics.listener"].clone()
    }

    pub fn client(&self, id: i32) -> Client {
        Client::connect(&self.address(id), TIMEOUT).expect("a client")
    }

    /// Scrapes and validates the node's metrics.
    pub fn page(&self, id: i32) -> MetricsPage {
        MetricsPage::scrape(&self.metrics(id)).expect("a scrape")
    }

    /// Polls until `condition` holds.
    pub fn eventually(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition() {
            assert!(Instant::now() < deadline, "timed out waiting until {what}");
            std::thread::sleep(POLL);
        }
    }

    /// Creates a single-partition topic led by the first replica, and waits until it is
    /// replicating.
    pub fn create_topic(&self, topic: &str, replicas: &[i32], configs: &[(&str, &str)]) {
        let mut request = create_topic_request(topic, &[replicas], configs);
        request.timeout_ms = 30_000;
        let mut client = self.client(replicas[0]);
        let response = client.call(5, request).expect("a response");
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
        let labels = [("topic", topic)];
        self.eventually("the leader is active", || {
            let page = self.page(replicas[0]);
            page.get("highwater_partition_is_leader", &labels) == Some(1.0)
        });
        // A new partition's followers are in its ISR before they fetch.
        self.eventually("the followers fetch", || {
            replicas[1..].iter().all(|id| {
                let page = self.page(*id);
                page.get("kafka_server_fetcherlagmetrics_consumerlag", &labels) == Some(0.0)
            })
        });
    }

    /// Blocks the node's threads while `during` runs.
    pub fn while_frozen(&mut self, id: i32, during: impl FnOnce()) {
        self.cluster.perform(&Action::freeze(id)).expect("frozen");
        during();
        self.cluster.perform(&Action::thaw(id)).expect("thawed");
    }

    /// Shuts a node down cleanly.
    pub fn stop(&mut self, id: i32) {
        self.cluster.perform(&Action::stop(id)).expect("a clean shutdown");
    }
}
