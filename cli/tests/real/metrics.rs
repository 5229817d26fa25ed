//! Scrapes a cluster under load while a node is killed and restarted. Every page is well formed, no
//! counter of a running node decreases, and the gauges show the failure and the recovery.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use protocol::messages::FetchRequest;
use testkit::client::{Client, fetch_request};
use testkit::metrics::{Labels, MetricsPage};
use testkit::model::Action;
use testkit::producer::RetryingProducer;
use testkit::real::{Cluster, NodeId, free_port_range, free_ports};

use crate::support::model::leader_of;
use crate::support::process::Process;
use crate::support::{BINARY, Presets, TIMEOUT, cluster, permit, wait_for};

const TOPIC: &str = "watched";
const CONTROLLER: &str = "kafka_controller_kafkacontroller_";

/// The metrics address of each node.
type Addresses = BTreeMap<NodeId, String>;

fn start() -> (Cluster, Addresses) {
    let ports = free_ports(3).expect("ports");
    let addresses: Addresses =
        (1..).zip(ports).map(|(node, port)| (node, format!("127.0.0.1:{port}"))).collect();
    let mut builder = cluster().fast_failover();
    for (node, address) in &addresses {
        builder = builder.set_on(*node, "highwater.metrics.listener", address);
    }
    let mut cluster = builder.start().expect("a cluster");
    cluster
        .perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[("min.insync.replicas", "2")]))
        .expect("a topic");
    (cluster, addresses)
}

/// Producer, consumer and scraper threads.
struct Background {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Background {
    fn start(cluster: &Cluster, addresses: &Addresses, scrapes: &Arc<AtomicUsize>) -> Background {
        let stop = Arc::new(AtomicBool::new(false));
        let bootstrap = cluster.bootstrap();
        let mut threads = Vec::new();
        let stopping = stop.clone();
        threads.push(std::thread::spawn(move || {
            let mut producer = RetryingProducer::new(&bootstrap, TOPIC, 0).expect("a producer");
            while !stopping.load(Ordering::SeqCst) {
                producer.send(&[7; 1000], TIMEOUT).expect("acknowledged in time");
                std::thread::sleep(Duration::from_millis(5));
            }
        }));
        for node in cluster.nodes() {
            let (stopping, address) = (stop.clone(), format!("127.0.0.1:{}", cluster.port(node)));
            threads.push(std::thread::spawn(move || read(&stopping, &address)));
            let (stopping, address) = (stop.clone(), addresses[&node].clone());
            let scrapes = scrapes.clone();
            threads.push(std::thread::spawn(move || scrape(&stopping, &address, &scrapes)));
        }
        Background { stop, threads }
    }

    fn finish(self) {
        self.stop.store(true, Ordering::SeqCst);
        for thread in self.threads {
            thread.join().expect("no thread panicked");
        }
    }
}

/// Consumes from one node, reconnecting as needed.
fn read(stopping: &AtomicBool, address: &str) {
    let mut offset = 0;
    while !stopping.load(Ordering::SeqCst) {
        let Ok(mut client) = Client::connect(address, Duration::from_secs(5)) else {
            std::thread::sleep(Duration::from_millis(50));
            continue;
        };
        while !stopping.load(Ordering::SeqCst) {
            let waiting = FetchRequest { max_wait_ms: 200, ..fetch_request(TOPIC, 0, offset) };
            match client.fetch_with(12, waiting, TOPIC) {
                Ok(data) if data.error_code == 0 => offset = data.high_watermark.max(offset),
                Ok(_) => std::thread::sleep(Duration::from_millis(50)),
                Err(_) => break,
            }
        }
    }
}

/// Scrapes one node repeatedly, across restarts.
fn scrape(stopping: &AtomicBool, address: &str, scrapes: &AtomicUsize) {
    let mut before: Option<MetricsPage> = None;
    while !stopping.load(Ordering::SeqCst) {
        match MetricsPage::scrape(address) {
            Ok(page) => {
                if let Some(before) = &before {
                    check_counters(before, &page);
                }
                scrapes.fetch_add(1, Ordering::SeqCst);
                before = Some(page);
            }
            Err(error) => {
                // A dead node is unreachable, but a page that does arrive must parse.
                let text = format!("{error:#}");
                assert!(!text.contains("line "), "{text}");
                before = None;
            }
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn check_counters(before: &MetricsPage, after: &MetricsPage) {
    for (name, family) in after.families.iter().filter(|(_, family)| family.kind == "counter") {
        // Fetcher counters restart with their fetcher.
        let earlier = before.families.get(name).filter(|_| !name.contains("_fetcherstats_"));
        let earlier: BTreeMap<&Labels, f64> = earlier
            .map(|family| family.samples.iter().map(|(labels, value)| (labels, *value)).collect())
            .unwrap_or_default();
        for (labels, value) in &family.samples {
            let then = earlier.get(labels).copied().unwrap_or(0.0);
            assert!(*value >= then, "{name} {labels:?} fell from {then} to {value}");
        }
    }
}

fn sum(addresses: &Addresses, name: &str) -> f64 {
    let pages = addresses.values().filter_map(|address| MetricsPage::scrape(address).ok());
    pages.map(|page| page.sum(name, &[])).sum()
}

#[test]
fn metrics_show_a_leader_failure_and_recovery_under_load() {
    let _permit = permit::heavy();
    let (mut cluster, addresses) = start();
    let scrapes = Arc::new(AtomicUsize::new(0));
    let background = Background::start(&cluster, &addresses, &scrapes);
    wait_for("produce and fetch traffic", || {
        let total = |name: &str| {
            sum(&addresses, &format!("kafka_server_brokertopicmetrics_{name}_total")) > 50_000.0
        };
        total("bytesin") && total("bytesout") && total("replicationbytesin")
    });
    let active = format!("{CONTROLLER}activecontrollercount");
    assert_eq!(sum(&addresses, &active), 1.0);
    let leader = leader_of(&cluster, TOPIC, 0).expect("a leader");
    cluster.perform(&Action::kill(leader)).expect("killed");
    let alive: Addresses = addresses
        .iter()
        .filter(|(node, _)| **node != leader)
        .map(|(k, v)| (*k, v.clone()))
        .collect();
    wait_for("the broker to be fenced and replaced", || {
        sum(&alive, &format!("{CONTROLLER}fencedbrokercount")) == 2.0
            && sum(&alive, &format!("{CONTROLLER}offlinepartitionscount")) == 0.0
            && sum(&alive, "kafka_server_replicamanager_underreplicatedpartitions") == 1.0
            && sum(&alive, &active) == 1.0
    });
    assert!(sum(&alive, "kafka_server_replicamanager_leadercount") >= 1.0);
    let expands = sum(&alive, "kafka_server_replicamanager_isrexpands_total");
    cluster.perform(&Action::start(leader)).expect("started again");
    wait_for("the broker to rejoin the ISR", || {
        sum(&addresses, "kafka_server_replicamanager_underreplicatedpartitions") == 0.0
            && sum(&addresses, &format!("{CONTROLLER}activebrokercount")) == 9.0
    });
    assert!(sum(&addresses, "kafka_server_replicamanager_isrexpands_total") > expands);
    wait_for("enough scrapes", || scrapes.load(Ordering::SeqCst) > 30);
    background.finish();
}

#[test]
fn up_prints_the_metrics_url_unless_metrics_are_disabled() {
    let _permit = permit::shared();
    let (port, metrics) = (free_port_range(2).expect("ports"), free_ports(1).expect("a port")[0]);
    let up = |arguments: &[&str]| {
        let mut command = Command::new(BINARY);
        command.args(["up", "--brokers", "1", "--port", &port.to_string()]).args(arguments);
        let mut child = Process::spawn(&mut command);
        child.wait_for_output("Ctrl-C");
        let text = child.stdout();
        (child, text)
    };
    let (child, text) = up(&["--metrics-port", &metrics.to_string()]);
    assert!(text.contains(&format!("metrics: http://127.0.0.1:{metrics}/metrics\n")), "{text}");
    let page = MetricsPage::scrape(&format!("127.0.0.1:{metrics}")).expect("a page");
    assert_eq!(page.plain("kafka_server_kafkaserver_brokerstate").expect("a number"), 3.0);
    child.interrupt();
    let (child, text) = up(&["--metrics-port", "0"]);
    assert!(!text.contains("metrics"), "{text}");
    child.interrupt();
}
