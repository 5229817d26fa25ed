//! The views that predate [`testkit_model::Snapshot`], and the methods that inspect one partition.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::MetadataResponse;
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use serde::Serialize;
use testkit_client::{ReadRecord, fetch_request};
use testkit_model::snapshot::{Partition, Replica};
use utoipa::ToSchema;

use crate::observe::BrokerReports;
use crate::replica_files::segment_files;
use crate::{Cluster, NodeId, partitions_of};

/// Timeout for each request of a view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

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

impl ClusterView {
    /// Finds a partition.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionView> {
        self.partitions.iter().find(|it| it.topic == topic && it.partition == partition)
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
    let reports = BrokerReports::query(addresses, timeout, include);
    let partitions = reports.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| partition_view(&topic.name, partition))
    });
    ClusterView {
        partitions: partitions.collect(),
        silent: reports.unresponsive,
        live: reports.live,
    }
}

fn partition_view(topic: &str, partition: &Partition) -> PartitionView {
    let replica = |&Replica { node, log_start, log_end, high_watermark, .. }: &Replica| {
        ReplicaView { node, log_start, log_end, high_watermark }
    };
    PartitionView {
        topic: topic.into(),
        partition: partition.partition,
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        replicas: partition.replicas.iter().map(replica).collect(),
    }
}

#[doc(hidden)]
impl Cluster {
    pub fn view(&self) -> ClusterView {
        snapshot(&self.responsive_brokers(), VIEW_TIMEOUT, &|topic| !topic.is_internal)
    }

    pub fn replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<ReplicaView> {
        let view = self.view();
        let replica = view.partition(topic, partition).and_then(|it| it.replica(node)).cloned();
        replica.with_context(|| format!("node {node} has no replica of {topic}"))
    }

    pub fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition> {
        find_partition(&self.metadata()?, topic, partition)
    }

    pub fn leader(&self, topic: &str, partition: i32) -> Result<NodeId> {
        let leader = self.partition(topic, partition)?.leader_id;
        ensure!(leader >= 0, "{topic}-{partition} has no leader");
        Ok(leader)
    }

    pub fn high_watermark(
        &self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<i64> {
        let request = fetch_request(topic, partition, offset);
        let data = self.client(node)?.internal().fetch_with(12, request, topic)?;
        let error = ErrorCode::from_code(data.error_code);
        ensure!(error == ErrorCode::None, "fetch from node {node} failed: {error:?}");
        Ok(data.high_watermark)
    }

    pub fn read_replica(
        &self,
        node: NodeId,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<ReadRecord>> {
        read_log_files(&self.find_replica(node, topic, partition)?.1)
    }
}

pub(super) fn find_partition(
    metadata: &MetadataResponse,
    topic: &str,
    index: i32,
) -> Result<MetadataResponsePartition> {
    let found = partitions_of(metadata, topic).into_iter().find(|it| it.partition_index == index);
    found.with_context(|| format!("no partition {topic}-{index}"))
}

/// Unlike the `read-replica` action, this returns bytes, and records below the log start offset.
pub(super) fn read_log_files(directory: &Path) -> Result<Vec<ReadRecord>> {
    let mut records = Vec::new();
    let segments = segment_files(directory)?;
    for segment in &segments {
        let mut bytes = fs::read(segment)?;
        let context = || format!("in {}", segment.display());
        let base = segment.file_stem().and_then(|name| name.to_str()?.parse().ok()).unwrap_or(0);
        if let Some(damage) = testkit_client::intact_batches(&bytes, base).1 {
            if segments.last() != Some(segment) || !damage.is_torn_write(&bytes) {
                return Err(damage).with_context(context);
            }
            bytes.truncate(damage.position);
        }
        testkit_client::read_batches(bytes.into(), 0, &mut records).with_context(context)?;
    }
    Ok(records)
}
