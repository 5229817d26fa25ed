//! Recognizes directories that Apache Kafka wrote, before anything in them is changed.
//!
//! Highwater cannot read Kafka's metadata log. It would therefore know none of the partitions, and
//! rename their logs as strays.
//!
//! Partition logs have the same format in both. In a directory that Kafka's `kafka-storage`
//! formatted they may still be Highwater's, because its first release kept Kafka's
//! `meta.properties`. A controller has its own metadata log as proof. A broker-only node has none,
//! so it looks the logs up in the cluster's metadata.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller::client::{ControllerClient, MetadataUpdate};
use controller::rpc::WaitLog;
use controller::{ClusterImage, ImageDelta};
use protocol::{NodeId, Offset, TopicId, Uuid};
use storage::{LogError, METADATA_DIR, RealDisk, checkpoint};

use super::errors::StartError;
use super::quorum::client_config;
use super::security::NodeSecurity;
use crate::config::BrokerConfig;

/// Files that only Kafka keeps in its metadata log directory.
const KAFKA_METADATA_FILES: [&str; 3] =
    ["quorum-state", "leader-epoch-checkpoint", "partition.metadata"];
/// The snapshot that `kafka-storage format` writes. Highwater writes none at offset 0, but its first
/// release ignored Kafka's and kept its own metadata log beside it.
const KAFKA_FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";
const META_PROPERTIES: &str = "meta.properties";
const MAX_META_BYTES: u64 = 4096;
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Fails if one of a node's directories holds Apache Kafka's metadata or partitions. Only reads.
///
/// Without Highwater's metadata log, any partition in a directory that Kafka formatted counts as
/// Kafka's. [`Node::start`](super::Node::start) can tell them apart on a broker-only node too.
///
/// # Errors
/// The message names the directory and the evidence.
pub fn reject_kafka_data(dirs: &[PathBuf]) -> Result<(), StartError> {
    reject_kafka_metadata(dirs)?;
    let Some(logs) = unverified_logs(dirs).pop() else { return Ok(()) };
    Err(logs.rejection("this controller has no metadata log"))
}

/// Rejects what is known to be Kafka's without contacting the cluster.
pub(super) fn reject_in(config: &BrokerConfig) -> Result<(), StartError> {
    let dirs = dirs_of(config);
    if config.roles.controller { reject_kafka_data(&dirs) } else { reject_kafka_metadata(&dirs) }
}

/// Rejects all of Kafka's data, and waits for the controllers if that needs their metadata.
pub(super) async fn verify(
    config: &BrokerConfig,
    cluster_id: &str,
    security: &NodeSecurity,
) -> Result<(), StartError> {
    reject_in(config)?;
    let mut unverified = unverified_logs(&dirs_of(config));
    if unverified.is_empty() {
        return Ok(());
    }
    let client = ControllerClient::new(client_config(config, cluster_id, security))
        .map_err(|error| StartError::Voters(error.to_string()))?;
    let mut stream = client.metadata_stream(Offset::ZERO);
    let mut history = MetadataHistory::default();
    let mut log = WaitLog::new(config.node_id, "broker");
    while let Some(logs) = unverified.first() {
        if history.is_complete() {
            unverified.retain(|logs| !history.explains_unknown_topics(config.node_id, logs));
            let reason = "the cluster knows none of the directory's topic ids. If Kafka only \
                formatted the directory and Highwater wrote the logs, delete the date comment in \
                meta.properties; the logs are then set aside as those of deleted topics";
            return unverified.first().map_or(Ok(()), |logs| Err(logs.rejection(reason)));
        }
        match tokio::time::timeout(LOG_POLL_INTERVAL, stream.next()).await {
            Ok(Some(update)) => {
                history.apply(update)?;
                // One topic id is proof, because ids are random.
                unverified.retain(|logs| history.new_topics.is_disjoint(&logs.topic_ids));
            }
            Ok(None) => return Err(logs.rejection("the controllers belong to another cluster")),
            Err(_) => log.observe(Some(format!(
                "waiting for metadata, to check whether Apache Kafka wrote {} ({})",
                logs.dir.display(),
                client.stream_error().as_deref().unwrap_or("catching up")
            ))),
        }
    }
    Ok(())
}

/// The logs in a directory that Kafka formatted.
struct UnverifiedLogs {
    dir: PathBuf,
    /// Zero if `meta.properties` has none.
    directory_id: Uuid,
    /// The name of one log.
    example: String,
    topic_ids: BTreeSet<TopicId>,
}

impl UnverifiedLogs {
    fn read(dir: &Path) -> Option<Self> {
        if !has_java_timestamp(&meta_text(dir)) {
            return None;
        }
        let entries = fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path());
        let logs: Vec<_> = entries.filter(|log| log.join("partition.metadata").exists()).collect();
        let meta = checkpoint::read_meta_properties(&RealDisk, dir).ok().flatten();
        let topic_id = |log: &PathBuf| checkpoint::read_topic_id(&RealDisk, log).ok().flatten();
        Some(Self {
            dir: dir.to_owned(),
            directory_id: meta.map_or(Uuid::ZERO, |meta| meta.directory_id),
            example: logs.iter().min()?.file_name()?.to_string_lossy().escape_debug().to_string(),
            topic_ids: logs.iter().filter_map(topic_id).collect(),
        })
    }

    fn rejection(&self, reason: &str) -> StartError {
        let evidence = format!("the log {} beside Kafka's {META_PROPERTIES}", self.example);
        rejection(&self.dir, &format!("{evidence}, and {reason}"))
    }
}

/// The cluster's metadata, replayed from the oldest state that the controllers still have.
#[derive(Default)]
struct MetadataHistory {
    image: ClusterImage,
    /// The topics that the latest update introduced.
    new_topics: BTreeSet<TopicId>,
    /// Whether a snapshot hides which topics were deleted before it.
    has_snapshot: bool,
    /// The epoch and high watermark of the quorum's leader.
    end: Option<(i32, Offset)>,
}

impl MetadataHistory {
    fn apply(&mut self, update: MetadataUpdate) -> Result<(), StartError> {
        let mut delta = ImageDelta::default();
        match update {
            MetadataUpdate::Snapshot(image) => {
                delta = ImageDelta::between(&self.image, &image);
                (self.image, self.has_snapshot) = (*image, true);
            }
            MetadataUpdate::Batch { offset, epoch, records } => {
                self.image.apply_batch(offset, epoch, &records, &mut delta).map_err(|error| {
                    let cause = format!("cannot apply the metadata at offset {offset}: {error}");
                    StartError::Properties(cause)
                })?;
            }
            MetadataUpdate::Status { leader, epoch, high_watermark } => {
                self.end = leader.map(|_| (epoch, high_watermark));
            }
        }
        self.new_topics = delta.created_topics;
        Ok(())
    }

    /// A new leader's high watermark can be too low until it commits a batch of its own epoch.
    fn is_complete(&self) -> bool {
        let image = &self.image;
        self.end.is_some_and(|(epoch, end)| image.epoch().get() >= epoch && image.offset() >= end)
    }

    /// Whether the logs' topics may all have been deleted before the snapshot: the broker has
    /// registered their directory, and the cluster expects no replica in it.
    fn explains_unknown_topics(&self, node: NodeId, logs: &UnverifiedLogs) -> bool {
        let Some(broker) = self.image.broker(node) else { return false };
        let is_elsewhere = |id: &Uuid| *id != logs.directory_id && broker.log_dirs.contains(id);
        let mut partitions = self.image.topics().flat_map(|topic| topic.partitions.values());
        self.has_snapshot
            && broker.log_dirs.contains(&logs.directory_id)
            && partitions.all(|partition| {
                let position = partition.replicas.iter().position(|replica| *replica == node);
                position.is_none_or(|at| partition.directories.get(at).is_some_and(is_elsewhere))
            })
    }
}

fn dirs_of(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut dirs = vec![config.log.metadata_dir.clone()];
    dirs.extend(config.log.dirs.iter().filter(|dir| **dir != config.log.metadata_dir).cloned());
    dirs
}

fn unverified_logs(dirs: &[PathBuf]) -> Vec<UnverifiedLogs> {
    if dirs.iter().any(|dir| has_own_metadata_log(dir)) {
        return Vec::new();
    }
    dirs.iter().filter_map(|dir| UnverifiedLogs::read(dir)).collect()
}

fn has_own_metadata_log(dir: &Path) -> bool {
    dir.join(METADATA_DIR).join("hard-state").exists()
}

fn reject_kafka_metadata(dirs: &[PathBuf]) -> Result<(), StartError> {
    let found = dirs.iter().find_map(|dir| Some(rejection(dir, &kafka_metadata(dir)?)));
    found.map_or(Ok(()), Err)
}

fn rejection(dir: &Path, evidence: &str) -> StartError {
    StartError::Properties(format!(
        "{} was written by Apache Kafka, whose metadata Highwater cannot read, and is left \
         untouched. Use an empty directory or a new volume. Found {evidence}",
        dir.display()
    ))
}

/// Rewrites a `meta.properties` from Kafka's `kafka-storage format`, so that the logs that follow are
/// not taken for Kafka's. The directory must be locked.
pub(super) fn adopt(dir: &Path) -> Result<(), LogError> {
    if has_java_timestamp(&meta_text(dir))
        && let Some(meta) = checkpoint::read_meta_properties(&RealDisk, dir)?
    {
        checkpoint::write_meta_properties(&RealDisk, dir, &meta)?;
    }
    Ok(())
}

fn kafka_metadata(dir: &Path) -> Option<String> {
    let formatted = (!has_own_metadata_log(dir)).then_some(KAFKA_FIRST_SNAPSHOT);
    let mut names = KAFKA_METADATA_FILES.into_iter().chain(formatted);
    if let Some(name) = names.find(|name| dir.join(METADATA_DIR).join(name).exists()) {
        return Some(format!("{METADATA_DIR}/{name}"));
    }
    let is_zookeeper = meta_text(dir).lines().any(|line| line.trim() == "version=0");
    is_zookeeper.then(|| format!("a {META_PROPERTIES} from ZooKeeper mode"))
}

/// Java starts a properties file with a comment such as `#Mon Nov 30 04:07:00 UTC 2026`.
fn has_java_timestamp(text: &str) -> bool {
    text.lines().filter(|line| line.starts_with('#')).any(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        words.len() == 6 && words[3].matches(':').count() == 2
    })
}

/// Empty if the file is unreadable, which opening the directory reports.
fn meta_text(dir: &Path) -> String {
    let mut bytes = Vec::new();
    let file = File::open(dir.join(META_PROPERTIES));
    let _ = file.and_then(|file| file.take(MAX_META_BYTES).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA_META: &str = include_str!("../../../testdata/golden/logdir/meta.properties");

    fn check(dir: &Path) -> Result<(), String> {
        reject_kafka_data(&[dir.to_owned()]).map_err(|error| error.to_string())
    }

    fn write(dir: &Path, name: &str, text: &str) {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        fs::write(dir.join(name), text).unwrap();
    }

    #[test]
    fn metadata_of_kraft_and_zookeeper_mode_is_named() {
        for (name, text, evidence) in [
            ("__cluster_metadata-0/quorum-state", "{}", "quorum-state"),
            ("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", "", "checkpoint"),
            ("meta.properties", "version=0\nbroker.id=1\n", "ZooKeeper"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            write(dir.path(), name, text);
            let error = check(dir.path()).unwrap_err();
            assert!(error.contains("Apache Kafka") && error.contains(evidence), "{error}");
        }
    }

    #[test]
    fn a_directory_that_kafka_only_formatted_is_adopted() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), META_PROPERTIES, KAFKA_META);
        assert_eq!(check(dir.path()), Ok(()));
        let identity = || checkpoint::read_meta_properties(&RealDisk, dir.path()).unwrap();
        let before = identity();
        adopt(dir.path()).unwrap();
        write(dir.path(), "t-0/partition.metadata", "");
        assert_eq!((check(dir.path()), identity()), (Ok(()), before));
    }

    #[test]
    fn logs_are_kafkas_unless_highwater_has_its_metadata_log_there() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), META_PROPERTIES, KAFKA_META);
        write(dir.path(), "t-0/partition.metadata", "");
        assert!(check(dir.path()).unwrap_err().contains("the log t-0"));
        write(dir.path(), "__cluster_metadata-0/hard-state", "");
        assert_eq!(check(dir.path()), Ok(()));
    }
}
