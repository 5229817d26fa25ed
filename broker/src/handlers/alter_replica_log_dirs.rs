//! AlterReplicaLogDirs (KIP-113): moves this broker's replicas between its log directories.
//!
//! The response is sent at once, and DescribeLogDirs shows the progress. If a partition is listed
//! twice, the last directory wins. A partition without a local replica gets an error, but is created
//! in the requested directory if it is assigned here later.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use protocol::{ErrorCode, TopicPartition, Uuid};

use crate::core::Broker;
use crate::core::replica_manager::LookupError;

/// The longest valid topic name.
const MAX_TOPIC_BYTES: usize = 249;

pub(super) fn handle(
    core: &Broker,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut topics: BTreeMap<&str, BTreeMap<i32, Result<usize, ErrorCode>>> = BTreeMap::new();
    for dir in &request.dirs {
        let found = core.replicas.logs().find_dir(&dir.path);
        for topic in dir.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let partitions = topic.partitions.iter().map(|index| (*index, found));
            topics.entry(&topic.name).or_default().extend(partitions);
        }
    }
    let results = topics.into_iter().map(|(topic, partitions)| {
        let partitions =
            partitions.into_iter().map(|(index, dir)| AlterReplicaLogDirPartitionResult {
                partition_index: index,
                error_code: move_replica(core, topic, index, dir)
                    .err()
                    .unwrap_or(ErrorCode::None)
                    .code(),
                ..Default::default()
            });
        AlterReplicaLogDirTopicResult {
            topic_name: topic.to_owned(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}

fn move_replica(
    core: &Broker,
    topic: &str,
    index: i32,
    dir: Result<usize, ErrorCode>,
) -> Result<(), ErrorCode> {
    // The length is checked first, so that a huge name is not copied for each partition.
    let name = (topic.len() <= MAX_TOPIC_BYTES).then(|| TopicPartition::new(topic, index));
    let name = name.filter(storage::moves::is_movable).ok_or(ErrorCode::InvalidTopicException)?;
    let (dir, logs) = (dir?, core.replicas.logs());
    let error = match core.replicas.partition(&name, Uuid::ZERO) {
        Ok(partition) => {
            logs.request_move(partition, dir);
            return Ok(());
        }
        Err(LookupError::Offline) => return Err(ErrorCode::KafkaStorageError),
        Err(LookupError::NotReplica) => ErrorCode::ReplicaNotAvailable,
        Err(unknown) => unknown.code(),
    };
    logs.prefer_dir(name, dir);
    Err(error)
}
