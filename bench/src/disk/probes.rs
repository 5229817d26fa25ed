//! Clients that keep sending requests unrelated to the workload, and record their worst delay.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use protocol::messages::{ApiVersionsRequest, FetchRequest};
use testkit::client::{Client, batch_of, describe_quorum_request, fetch_request, metadata_request};
use testkit::real::Cluster;

use super::{NODES, TIMEOUT, create_topic, produce_to_all};

const BUSY_TOPIC: &str = "unrelated";
const IDLE_TOPIC: &str = "idle";
const LONG_POLL: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(20);

/// Sends one request concerning a partition. Returns its error code and intended duration.
type Probe = fn(&mut Client, i32) -> Result<(i16, Duration)>;

const PROBES: [(&str, Probe); 5] = [
    ("ApiVersions", |client, _| {
        Ok((client.call(0, ApiVersionsRequest::default())?.error_code, Duration::ZERO))
    }),
    ("Metadata", |client, _| {
        let response = client.call(12, metadata_request(Some(&[BUSY_TOPIC])))?;
        Ok((response.topics.first().context("no topic")?.error_code, Duration::ZERO))
    }),
    ("a 100 ms long poll", |client, partition| {
        let max_wait_ms = LONG_POLL.as_millis() as i32;
        let request = FetchRequest { max_wait_ms, ..fetch_request(IDLE_TOPIC, partition, 0) };
        Ok((client.fetch_with(12, request, IDLE_TOPIC)?.error_code, LONG_POLL))
    }),
    ("Produce, acks=1", |client, partition| produce(client, partition, 1)),
    ("Produce, acks=all", |client, partition| produce(client, partition, -1)),
];

fn produce(client: &mut Client, partition: i32, acks: i16) -> Result<(i16, Duration)> {
    let response = client.produce(BUSY_TOPIC, partition, acks, batch_of(&[b"probe"])?, TIMEOUT)?;
    Ok((response.error_code, Duration::ZERO))
}

/// Returns its probe's worst delay and number of errors.
type ProbeThread = JoinHandle<Result<(Duration, u64)>>;

/// One thread per probe and node.
pub(super) struct Probes {
    threads: Vec<Vec<ProbeThread>>,
    is_stopped: Arc<AtomicBool>,
    controller_epoch: i32,
}

impl Probes {
    pub(super) fn start(cluster: &mut Cluster) -> Result<Probes> {
        for topic in [BUSY_TOPIC, IDLE_TOPIC] {
            create_topic(cluster, topic, NODES as usize, &[])?;
        }
        produce_to_all(&cluster.address(1), BUSY_TOPIC, NODES, b"warm-up")?;
        let controller_epoch = controller_epoch(cluster)?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let spawn = |probe: Probe, node: i32| -> Result<_> {
            let (client, is_stopped) = (cluster.client(node)?, is_stopped.clone());
            Ok(std::thread::spawn(move || repeat(probe, client, node - 1, &is_stopped)))
        };
        let on_every_node = |probe: Probe| -> Result<Vec<_>> {
            (1..=NODES).map(|node| spawn(probe, node)).collect()
        };
        let threads =
            PROBES.iter().map(|(_, probe)| on_every_node(*probe)).collect::<Result<_>>()?;
        Ok(Probes { threads, is_stopped, controller_epoch })
    }

    /// Stops the probes and returns the result rows.
    pub(super) fn finish(self, cluster: &mut Cluster) -> Result<Vec<(String, String)>> {
        self.is_stopped.store(true, Ordering::Relaxed);
        let (mut rows, mut errors) = (Vec::new(), 0);
        for ((name, _), threads) in PROBES.iter().zip(self.threads) {
            let mut worst = Duration::ZERO;
            for thread in threads {
                let (delay, failed) = thread.join().map_err(|_| anyhow!("a probe panicked"))??;
                worst = worst.max(delay);
                errors += failed;
            }
            rows.push((format!("worst delay of {name}"), format!("{} ms", worst.as_millis())));
        }
        // Fencing a broker moves its partitions to a new leader epoch.
        let partitions = testkit::real::partitions_of(&cluster.metadata()?, BUSY_TOPIC);
        let leader_changes: i32 = partitions.iter().map(|known| known.leader_epoch).sum();
        let elections = controller_epoch(cluster)? - self.controller_epoch;
        rows.push(("error responses".into(), errors.to_string()));
        rows.push(("partition leader changes".into(), leader_changes.to_string()));
        rows.push(("controller elections".into(), elections.to_string()));
        Ok(rows)
    }
}

fn repeat(
    probe: Probe,
    mut client: Client,
    partition: i32,
    is_stopped: &AtomicBool,
) -> Result<(Duration, u64)> {
    let (mut worst, mut errors) = (Duration::ZERO, 0);
    while !is_stopped.load(Ordering::Relaxed) {
        let sent = Instant::now();
        let (error_code, intended) = probe(&mut client, partition)?;
        worst = worst.max(sent.elapsed().saturating_sub(intended));
        errors += u64::from(error_code != 0);
        std::thread::sleep(PAUSE);
    }
    Ok((worst, errors))
}

fn controller_epoch(cluster: &mut Cluster) -> Result<i32> {
    cluster.wait_for("an active controller", |cluster| {
        let response = cluster.client(1)?.call(1, describe_quorum_request())?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let quorum = partitions.find(|quorum| quorum.error_code == 0);
        Ok(quorum.map(|quorum| quorum.leader_epoch).ok_or_else(|| format!("{response:?}")))
    })
}
