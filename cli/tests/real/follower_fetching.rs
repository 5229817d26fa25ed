//! Consumers with `client.rack` fetch from the replica in their rack (K01, KIP-392), over plaintext
//! and TLS. The brokers' metrics show which one served the records.

use std::collections::BTreeMap;

use testkit::metrics::MetricsPage;
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, NodeId, free_ports};

use crate::support::certificates::Certificates;
use crate::support::clients::kcat;
use crate::support::process::stdout_of;
use crate::support::topics::produce;
use crate::support::{cluster, kafka, permit};

const SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const RACKS: [&str; 3] = ["a", "b", "c"];
const RECORDS: usize = 200;

/// Starts three nodes in three racks, with plaintext and TLS listeners. Also returns their metrics
/// addresses.
fn start(files: &Certificates) -> (Cluster, BTreeMap<NodeId, String>) {
    let ports = free_ports(3).expect("ports");
    let metrics: BTreeMap<NodeId, String> =
        (1..).zip(ports).map(|(node, port)| (node, format!("127.0.0.1:{port}"))).collect();
    let encryption = files.encryption("none");
    let mut builder = cluster().encrypted(encryption).set("replica.selector.class", SELECTOR);
    for ((node, address), rack) in metrics.iter().zip(RACKS) {
        builder = builder.set_on(*node, "broker.rack", rack).set_on(
            *node,
            "highwater.metrics.listener",
            address,
        );
    }
    (builder.start().expect("a cluster"), metrics)
}

/// The nodes that served records of `topic` to consumers.
fn serving_nodes(metrics: &BTreeMap<NodeId, String>, topic: &str) -> Vec<NodeId> {
    let has_served = |address: &str| {
        let page = MetricsPage::scrape(address).expect("metrics");
        let labels = [("topic", topic)];
        page.get("kafka_server_brokertopicmetrics_bytesout_total", &labels).unwrap_or(0.0) > 0.0
    };
    metrics.iter().filter(|(_, address)| has_served(address)).map(|(node, _)| *node).collect()
}

/// Creates a fully replicated topic led by node 1, and returns its records as lines.
fn topic_with_records(cluster: &mut Cluster, topic: &str) -> String {
    cluster.perform(&Action::create_topic(topic, &[&[1, 2, 3]], &[])).expect("a topic");
    let mut client = cluster.client(1).expect("a client");
    let values: Vec<String> = (0..RECORDS).map(|number| format!("record {number}")).collect();
    for batch in values.chunks(20) {
        produce(&mut client, topic, 0, &batch.iter().map(String::as_bytes).collect::<Vec<_>>());
    }
    cluster.wait(Condition::on(topic, 0).isr(&[1, 2, 3])).expect("all in sync");
    values.join("\n") + "\n"
}

#[test]
#[ignore = "needs kcat"]
fn k01_kcat_fetches_from_the_replica_in_its_rack() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let (mut cluster, metrics) = start(&files);
    for (listener, bootstrap, settings) in [
        ("plain", cluster.bootstrap(), Vec::new()),
        ("tls", cluster.ssl_bootstrap(), files.settings(None)),
    ] {
        // The leader serves its own rack, and any rack without a replica.
        for (rack, node) in [("a", 1), ("b", 2), ("c", 3), ("nowhere", 1)] {
            let topic = format!("kcat-{listener}-{rack}");
            let expected = topic_with_records(&mut cluster, &topic);
            let mut command = kcat(&bootstrap, &settings);
            command.args(["-C", "-q", "-t", &topic, "-p", "0", "-o", "beginning"]);
            command.args(["-c", &RECORDS.to_string(), "-X", &format!("client.rack={rack}")]);
            assert_eq!(stdout_of(&mut command), expected, "{topic}");
            assert_eq!(serving_nodes(&metrics, &topic), [node], "{topic}");
        }
    }
}

#[test]
#[ignore = "needs Java and Kafka"]
fn k01_live_kafka_consumer_fetches_from_the_replica_in_its_rack() {
    let _permit = permit::heavy();
    let files = Certificates::generate();
    let (mut cluster, metrics) = start(&files);
    let trust_store = format!("ssl.truststore.location={}", files.text("ours.pem"));
    let tls = ["security.protocol=SSL", "ssl.truststore.type=PEM", &trust_store];
    for (topic, bootstrap, settings) in
        [("plain", cluster.bootstrap(), &[][..]), ("tls", cluster.ssl_bootstrap(), &tls)]
    {
        let expected = topic_with_records(&mut cluster, topic);
        let mut command = kafka::tool(kafka::CONSOLE_CONSUMER, &bootstrap);
        command.args(["--topic", topic, "--partition", "0", "--offset", "earliest"]);
        command.args(["--timeout-ms", "60000", "--max-messages", &RECORDS.to_string()]);
        for setting in settings.iter().chain(&["client.rack=b"]) {
            command.args(["--consumer-property", setting]);
        }
        let stdout = stdout_of(&mut command);
        let records = stdout.lines().filter(|line| line.starts_with("record "));
        assert!(records.eq(expected.lines()), "{topic}: {stdout}");
        assert_eq!(serving_nodes(&metrics, topic), [2], "{topic}");
    }
}
