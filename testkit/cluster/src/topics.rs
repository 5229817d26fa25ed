//! Creates topics on a [`Cluster`] and inspects their partitions and replicas.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::{CreateTopicsRequest, MetadataResponse};
use protocol::records::BatchViews;
use testkit_client::{ReadRecord, fetch_request};

use crate::view::{self, ClusterView, EARLIEST, EpochStart, ReplicaView};
use crate::{Cluster, NodeId, Supervisor};

const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// Timeout for each request of a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

impl Cluster {
    /// Creates a topic with one partition per replica list, whose first entry is the preferred
    /// leader. Waits until all running brokers know the leaders and the leaders are serving.
    pub fn create_topic(
        &mut self,
        topic: &str,
        partitions: &[&[NodeId]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let request = create_topic_request(topic, partitions, configs);
        self.wait_for("the topic to be created", |cluster| {
            let node = *cluster.running_brokers().first().context("no broker is running")?;
            let response = cluster.internal_client(node)?.call(5, request.clone())?;
            let result = response.topics.first().context("CreateTopics response has no topic")?;
            match ErrorCode::from_code(result.error_code) {
                // An earlier attempt may have succeeded although its response was lost.
                ErrorCode::None | ErrorCode::TopicAlreadyExists => Ok(Ok(())),
                code => Ok(Err(format!("{code:?}: {:?}", result.error_message))),
            }
        })?;
        let nodes = self.running_brokers();
        let wanted = partitions.len();
        self.wait_for("the topic to reach all brokers", |cluster| {
            for node in &nodes {
                let mut client = cluster.internal_client(*node)?;
                let metadata = client.metadata()?;
                let known = partitions_of(&metadata, topic);
                if known.iter().filter(|partition| partition.leader_id >= 0).count() != wanted {
                    return Ok(Err(format!("node {node} sees {known:?}")));
                }
                // Metadata lists a topic while its logs are still being created. Roles are applied
                // in partition order, so checking the last one is enough.
                if let Some(led) = known.iter().rfind(|partition| partition.leader_id == *node)
                    && client.list_offset(topic, led.partition_index, EARLIEST)?.0
                        == ErrorCode::NotLeaderOrFollower.code()
                {
                    return Ok(Err(format!("node {node} is not the leader yet")));
                }
            }
            Ok(Ok(()))
        })
    }

    /// A partition's metadata, from the first broker that responds.
    pub fn partition(&self, topic: &str, partition: i32) -> Result<MetadataResponsePartition> {
        let metadata = self.metadata()?;
        let found = partitions_of(&metadata, topic)
            .into_iter()
            .find(|candidate| candidate.partition_index == partition);
        found.with_context(|| format!("no partition {topic}-{partition}"))
    }

    /// A partition's leader. Fails if it has none.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<NodeId> {
        let leader = self.partition(topic, partition)?.leader_id;
        ensure!(leader >= 0, "{topic}-{partition} has no leader");
        Ok(leader)
    }

    /// Reads all records from a replica's segment files, including uncommitted ones.
    pub fn read_replica(
        &self,
        node: NodeId,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<ReadRecord>> {
        let dirs = self.supervisor.log_dirs(node)?;
        let dir = &dirs[self.log_dir_of(node, topic, partition)?];
        read_log_files(&Supervisor::files_of(dir).join(format!("{topic}-{partition}")))
    }

    /// Reads a replica's leader epochs from its files, oldest first: those in
    /// `leader-epoch-checkpoint`, then newer ones from the batches, since that file can lag.
    ///
    /// # Errors
    /// The node has no such replica.
    pub fn epochs(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<EpochStart>> {
        let dirs = self.supervisor.log_dirs(node)?;
        let dir = &dirs[self.log_dir_of(node, topic, partition)?];
        let dir = Supervisor::files_of(dir).join(format!("{topic}-{partition}"));
        let file = dir.join(EPOCH_CHECKPOINT);
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", file.display()))?,
        };
        // A version and a count come first.
        let lines = text.lines().skip(2);
        let entry = |line: &str| {
            let (epoch, start) = line.split_once(' ')?;
            Some(EpochStart { epoch: epoch.parse().ok()?, start: start.trim().parse().ok()? })
        };
        let entries =
            lines.map(|line| entry(line).with_context(|| format!("invalid epoch entry {line:?}")));
        let mut epochs: Vec<EpochStart> = entries.collect::<Result<_>>()?;
        for segment in segment_files(&dir)? {
            for batch in BatchViews::new(&fs::read(segment)?).map_while(Result::ok) {
                let epoch = batch.partition_leader_epoch().get();
                if epochs.last().is_none_or(|last| last.epoch < epoch) {
                    epochs.push(EpochStart { epoch, start: batch.base_offset().get() });
                }
            }
        }
        Ok(epochs)
    }

    /// The high watermark that a broker returns for a fetch at `offset`.
    pub fn high_watermark(
        &self,
        node: NodeId,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<i64> {
        let data = self.internal_client(node)?.fetch_with(
            12,
            fetch_request(topic, partition, offset),
            topic,
        )?;
        let error = ErrorCode::from_code(data.error_code);
        ensure!(error == ErrorCode::None, "fetch from node {node} failed: {error:?}");
        Ok(data.high_watermark)
    }

    /// Queries the brokers about all topics except internal ones; see [`crate::snapshot`].
    pub fn view(&self) -> ClusterView {
        view::snapshot(&self.responsive_brokers(), SNAPSHOT_TIMEOUT, &|topic| !topic.is_internal)
    }

    /// The offsets that a replica reports for itself.
    ///
    /// # Errors
    /// The node has no such replica.
    pub fn replica(&self, node: NodeId, topic: &str, partition: i32) -> Result<ReplicaView> {
        let seen = self.view();
        let partition = seen.partition(topic, partition);
        let replica = partition.and_then(|partition| partition.replica(node)).cloned();
        replica.with_context(|| format!("node {node} has no replica of {topic}"))
    }
}

/// The log files in a partition directory, in offset order.
fn segment_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut segments: Vec<PathBuf> = fs::read_dir(directory)
        .with_context(|| format!("cannot list {}", directory.display()))?
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    segments.sort();
    Ok(segments)
}

/// Reads all segments in a partition directory, in offset order.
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

/// The partitions of `topic` in a Metadata response.
pub fn partitions_of(metadata: &MetadataResponse, topic: &str) -> Vec<MetadataResponsePartition> {
    metadata
        .topics
        .iter()
        .filter(|known| known.name.as_deref() == Some(topic))
        .flat_map(|known| known.partitions.clone())
        .collect()
}

/// Builds a CreateTopics request with enough time for a busy machine.
pub(super) fn create_topic_request(
    topic: &str,
    partitions: &[&[NodeId]],
    configs: &[(&str, &str)],
) -> CreateTopicsRequest {
    let request = testkit_client::create_topic_request(topic, partitions, configs);
    CreateTopicsRequest { timeout_ms: 20_000, ..request }
}
