//! Takes a snapshot of a running cluster through the Kafka protocol.
//!
//! Leaders and ISRs come from the newest metadata. Each replica reports its own offsets:
//! ListOffsets with the debugging replica id (-2) gives the log's bounds, and Fetch gives the high
//! watermark.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{FetchRequest, ListOffsetsRequest, MetadataResponse};
use serde::Serialize;
use utoipa::ToSchema;

use super::NodeId;
use testkit_client::Client;

const DEBUGGING_REPLICA: i32 = -2;
const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
const LIST_OFFSETS_VERSION: i16 = 7;
const FETCH_VERSION: i16 = 12;

/// A snapshot of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ClusterView {
    /// The error for each broker that did not respond.
    pub silent: BTreeMap<NodeId, String>,
    /// The live brokers reported by each broker that responded.
    pub live: BTreeMap<NodeId, Vec<NodeId>>,
    /// All partitions, sorted by topic and index.
    pub partitions: Vec<PartitionView>,
}

/// A partition according to the newest metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct PartitionView {
    /// Topic name.
    pub topic: String,
    /// Partition index.
    pub partition: i32,
    /// The leader's id, or -1 if there is none.
    pub leader: NodeId,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The ISR, sorted.
    pub isr: Vec<NodeId>,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<ReplicaView>,
}

/// The offsets that a replica reports for itself. They have no value if it did not report them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[schema(as = Replica)]
pub struct ReplicaView {
    /// The broker that hosts the replica.
    #[schema(value_type = i32)]
    pub node: NodeId,
    /// Log start offset.
    #[schema(required)]
    pub log_start: Option<i64>,
    /// Log end offset: the offset after the last record.
    #[schema(required)]
    pub log_end: Option<i64>,
    /// High watermark.
    #[schema(required)]
    pub high_watermark: Option<i64>,
}

/// An entry of a leader epoch checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: i32,
    /// The first offset of the epoch.
    pub start: i64,
}

impl ClusterView {
    /// Finds a partition.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionView> {
        self.partitions.iter().find(|seen| seen.topic == topic && seen.partition == partition)
    }
}

impl PartitionView {
    /// The replica on a node, if it has one.
    pub fn replica(&self, node: NodeId) -> Option<&ReplicaView> {
        self.replicas.iter().find(|replica| replica.node == node)
    }
}

/// Queries the brokers at `addresses` about the topics that `include` accepts. `timeout` applies to
/// each request, so leave out brokers that are known to be frozen.
pub fn snapshot(
    addresses: &BTreeMap<NodeId, String>,
    timeout: Duration,
    include: &(dyn Fn(&MetadataResponseTopic) -> bool + Sync),
) -> ClusterView {
    query_brokers(addresses, timeout, include).0
}

/// A broker that responded, with the parts of its responses that a [`ClusterView`] omits.
pub(crate) struct BrokerReport {
    pub(crate) node: NodeId,
    pub(crate) client: Client,
    pub(crate) metadata: MetadataResponse,
    pub(crate) last_stable: BTreeMap<PartitionKey, i64>,
}

/// Like [`snapshot`], and also returns each broker's own responses.
pub(crate) fn query_brokers(
    addresses: &BTreeMap<NodeId, String>,
    timeout: Duration,
    include: &(dyn Fn(&MetadataResponseTopic) -> bool + Sync),
) -> (ClusterView, Vec<BrokerReport>) {
    let mut view = ClusterView::default();
    let mut responsive = Vec::new();
    for (node, result) in query_all(addresses, |address| fetch_metadata(address, timeout)) {
        match result {
            Ok((client, metadata)) => {
                view.live.insert(node, live_nodes(&metadata));
                let last_stable = BTreeMap::new();
                responsive.push(BrokerReport { node, client, metadata, last_stable });
            }
            Err(error) => {
                view.silent.insert(node, format!("{error:#}"));
            }
        }
    }
    for BrokerReport { node, metadata, .. } in &responsive {
        for topic in metadata.topics.iter().filter(|topic| include(topic)) {
            for partition in &topic.partitions {
                merge(&mut view, *node, topic.name.as_deref().unwrap_or_default(), partition);
            }
        }
    }
    for broker in &mut responsive {
        // If the broker stops responding, its replicas' offsets stay unknown.
        let _ = query_replicas(broker, &mut view.partitions);
    }
    (view, responsive)
}

/// The sorted ids of the live brokers in a Metadata response.
pub(super) fn live_nodes(metadata: &MetadataResponse) -> Vec<NodeId> {
    let mut live: Vec<NodeId> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    live.sort_unstable();
    live
}

/// Queries all nodes concurrently, with one thread each.
fn query_all<T: Send>(
    addresses: &BTreeMap<NodeId, String>,
    query: impl Fn(&str) -> Result<T> + Sync,
) -> Vec<(NodeId, Result<T>)> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = addresses
            .iter()
            .map(|(node, address)| (*node, scope.spawn(|| query(address))))
            .collect();
        let results = threads.into_iter().map(|(node, result)| {
            let response =
                result.join().unwrap_or_else(|_| Err(anyhow::anyhow!("the query panicked")));
            (node, response)
        });
        results.collect()
    })
}

fn fetch_metadata(address: &str, timeout: Duration) -> Result<(Client, MetadataResponse)> {
    let mut client = Client::connect(address, timeout)?.internal();
    let metadata = client.metadata()?;
    Ok((client, metadata))
}

/// Merges one broker's metadata. The higher leader epoch wins, and on a tie the leader's version.
fn merge(
    view: &mut ClusterView,
    source: NodeId,
    topic: &str,
    reported: &MetadataResponsePartition,
) {
    let mut isr = reported.isr_nodes.clone();
    isr.sort_unstable();
    let replicas =
        reported.replica_nodes.iter().map(|node| ReplicaView { node: *node, ..Default::default() });
    let new = PartitionView {
        topic: topic.into(),
        partition: reported.partition_index,
        leader: reported.leader_id,
        leader_epoch: reported.leader_epoch,
        isr,
        replicas: replicas.collect(),
    };
    let key = (topic, new.partition);
    match view.partitions.binary_search_by(|known| (&*known.topic, known.partition).cmp(&key)) {
        Ok(index) => {
            let known = &mut view.partitions[index];
            let is_newer = new.leader_epoch > known.leader_epoch;
            if is_newer || new.leader_epoch == known.leader_epoch && new.leader == source {
                *known = new;
            }
        }
        Err(index) => view.partitions.insert(index, new),
    }
}

type PartitionKey = (String, i32);

/// Fills in the offsets of the replicas on a broker.
fn query_replicas(broker: &mut BrokerReport, partitions: &mut [PartitionView]) -> Result<()> {
    let (node, client) = (broker.node, &mut broker.client);
    let hosted = partitions.iter().filter(|partition| partition.replica(node).is_some());
    let hosted: Vec<PartitionKey> =
        hosted.map(|partition| (partition.topic.clone(), partition.partition)).collect();
    if hosted.is_empty() {
        return Ok(());
    }
    let starts = offsets(client, &hosted, EARLIEST)?;
    let ends = offsets(client, &hosted, LATEST)?;
    // A fetch at the log end returns no data. If the log was truncated meanwhile, retry at its
    // start.
    let mut watermarks = high_watermarks(client, &ends)?;
    let mut missed = starts.clone();
    missed.retain(|key, _| !watermarks.contains_key(key));
    if !missed.is_empty() {
        watermarks.extend(high_watermarks(client, &missed)?);
    }
    for partition in partitions {
        let key = (partition.topic.clone(), partition.partition);
        let mut replicas = partition.replicas.iter_mut();
        if let Some(replica) = replicas.find(|replica| replica.node == node) {
            replica.log_start = starts.get(&key).copied();
            replica.log_end = ends.get(&key).copied();
            if let Some((high_watermark, last_stable)) = watermarks.get(&key) {
                replica.high_watermark = Some(*high_watermark);
                broker.last_stable.insert(key, *last_stable);
            }
        }
    }
    Ok(())
}

/// Groups per-partition values by topic.
fn by_topic<T>(
    keys: impl IntoIterator<Item = (PartitionKey, T)>,
) -> BTreeMap<String, Vec<(i32, T)>> {
    let mut topics: BTreeMap<String, Vec<(i32, T)>> = BTreeMap::new();
    for ((topic, partition), value) in keys {
        topics.entry(topic).or_default().push((partition, value));
    }
    topics
}

fn offsets(
    client: &mut Client,
    keys: &[PartitionKey],
    at: i64,
) -> Result<BTreeMap<PartitionKey, i64>> {
    let topics = by_topic(keys.iter().map(|key| (key.clone(), ())));
    let request = ListOffsetsRequest {
        replica_id: DEBUGGING_REPLICA,
        topics: topics
            .into_iter()
            .map(|(name, partitions)| ListOffsetsTopic {
                name,
                partitions: partitions
                    .into_iter()
                    .map(|(partition_index, ())| ListOffsetsPartition {
                        partition_index,
                        current_leader_epoch: -1,
                        timestamp: at,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    let response = client.call(LIST_OFFSETS_VERSION, request).context("ListOffsets")?;
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions.into_iter().filter(|entry| entry.error_code == 0) {
            offsets.insert((topic.name.clone(), partition.partition_index), partition.offset);
        }
    }
    Ok(offsets)
}

/// The high watermark and last stable offset of each partition.
fn high_watermarks(
    client: &mut Client,
    keys: &BTreeMap<PartitionKey, i64>,
) -> Result<BTreeMap<PartitionKey, (i64, i64)>> {
    let topics = by_topic(keys.iter().map(|(key, offset)| (key.clone(), *offset)));
    let request = FetchRequest {
        max_wait_ms: 0,
        max_bytes: 1,
        topics: topics
            .into_iter()
            .map(|(topic, partitions)| FetchTopic {
                topic,
                partitions: partitions
                    .into_iter()
                    .map(|(partition, fetch_offset)| FetchPartition {
                        partition,
                        fetch_offset,
                        partition_max_bytes: 1,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    let response = client.call(FETCH_VERSION, request).context("Fetch")?;
    let mut watermarks = BTreeMap::new();
    for topic in response.responses {
        for partition in topic.partitions.into_iter().filter(|entry| entry.error_code == 0) {
            let key = (topic.topic.clone(), partition.partition_index);
            watermarks.insert(key, (partition.high_watermark, partition.last_stable_offset));
        }
    }
    Ok(watermarks)
}
