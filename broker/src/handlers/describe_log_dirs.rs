//! DescribeLogDirs (KIP-113): lists this broker's log directories and their partitions.
//!
//! An offline directory reports only `KAFKA_STORAGE_ERROR`. A null topic list selects all
//! partitions; partitions without a local replica are omitted. A replica that is moving is also
//! listed in its destination, as a future replica.
//!
//! - v3 adds a top-level error, used only for authorization failures.
//! - v4 adds the volume's total and usable bytes, or -1 if unknown.
//! - v5 adds the cordoned flag, which is always false.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use storage::MoveProgress;

use crate::core::Broker;
use crate::core::partition::Partition;

pub(super) fn handle(core: &Broker, request: &DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let partitions = core.replicas.online_partitions();
    let futures = core.replicas.logs().future_replicas();
    let dirs = core.replicas.logs().describe_dirs();
    let filter = requested_partitions(request);
    let results = dirs.into_iter().enumerate().map(|(at, dir)| {
        if dir.is_offline {
            return DescribeLogDirsResult {
                error_code: ErrorCode::KafkaStorageError.code(),
                log_dir: dir.path,
                ..DescribeLogDirsResult::default()
            };
        }
        let local = partitions.iter().filter(|partition| partition.dir() == at);
        let incoming = futures.iter().filter(|future| future.dir == at);
        let logs = local
            .map(|partition| (&**partition, None))
            .chain(incoming.map(|future| (&*future.partition, Some(future.progress))));
        let requested = logs.filter(|(partition, _)| {
            let name = &partition.id().topic_partition;
            let key = (name.topic.as_ref(), name.partition);
            filter.as_ref().is_none_or(|filter| filter.contains(&key))
        });
        let space = dir.space.unwrap_or(storage::DiskSpace { total_bytes: -1, usable_bytes: -1 });
        DescribeLogDirsResult {
            log_dir: dir.path,
            topics: by_topic(requested),
            total_bytes: space.total_bytes,
            usable_bytes: space.usable_bytes,
            ..DescribeLogDirsResult::default()
        }
    });
    DescribeLogDirsResponse { results: results.collect(), ..DescribeLogDirsResponse::default() }
}

/// The requested partitions, or `None` for all. A set avoids comparing a million requested
/// partitions with each of thousands of local ones.
fn requested_partitions(request: &DescribeLogDirsRequest) -> Option<BTreeSet<(&str, i32)>> {
    let topics = request.topics.as_ref()?;
    let partitions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic.as_str(), *partition))
    });
    Some(partitions.collect())
}

/// Describes a partition's log, or its copy if `future` is the progress of a move.
fn describe(partition: &Partition, future: Option<MoveProgress>) -> DescribeLogDirsPartition {
    let replica = partition.lock();
    let end = replica.log.log_end_offset();
    let (size_bytes, lag) = match future {
        Some(copy) => (copy.copied_bytes, end.distance_from(copy.copied_offset)),
        None => {
            (replica.log.size_bytes(), replica.state.high_watermark().offset.distance_from(end))
        }
    };
    DescribeLogDirsPartition {
        partition_index: partition.id().topic_partition.partition,
        partition_size: i64::try_from(size_bytes).unwrap_or(i64::MAX),
        offset_lag: lag.max(0),
        is_future_key: future.is_some(),
        ..DescribeLogDirsPartition::default()
    }
}

fn by_topic<'a>(
    logs: impl Iterator<Item = (&'a Partition, Option<MoveProgress>)>,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (partition, future) in logs {
        let topic = partition.id().topic_partition.topic.to_string();
        topics.entry(topic).or_default().push(describe(partition, future));
    }
    let topics = topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic {
        name,
        partitions,
        ..DescribeLogDirsTopic::default()
    });
    topics.collect()
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
    use protocol::records::ProducerStamp;

    use super::*;
    use crate::handlers::testing::{TestBroker, batch, produce};

    fn call(
        broker: &TestBroker,
        version: i16,
        topics: Option<&[(&str, &[i32])]>,
    ) -> DescribeLogDirsResult {
        let topics = topics.map(|topics| {
            let topics = topics.iter().map(|(name, partitions)| DescribableLogDirTopic {
                topic: (*name).to_owned(),
                partitions: partitions.to_vec(),
                ..DescribableLogDirTopic::default()
            });
            topics.collect()
        });
        let mut response = broker
            .call(version, DescribeLogDirsRequest { topics, ..DescribeLogDirsRequest::default() });
        assert_eq!(response.results.len(), 1);
        response.results.remove(0)
    }

    fn partitions(result: &DescribeLogDirsResult) -> Vec<(&str, i32, i64)> {
        let topics = result.topics.iter();
        topics
            .flat_map(|topic| {
                let of = topic.partitions.iter();
                of.map(|p| (topic.name.as_str(), p.partition_index, p.partition_size))
            })
            .collect()
    }

    #[test]
    fn reports_sizes_of_requested_local_partitions() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1]), (1, &[1, 2]), (2, &[2])]);
        broker.add_topic("a", 2, &[(1, &[1])]);
        let bytes = batch(&[1, 2], ProducerStamp::NONE);
        let size = bytes.len() as i64;
        broker.call(9, produce(1, "t", &[(1, bytes)]));
        let all = call(&broker, 5, None);
        assert_eq!(partitions(&all), [("a", 0, 0), ("t", 0, 0), ("t", 1, size)]);
        assert_eq!(all.log_dir, broker.dir.path().display().to_string());
        assert!(all.total_bytes >= all.usable_bytes && all.usable_bytes > 0);
        assert!(!all.is_cordoned);
        let some = call(&broker, 1, Some(&[("t", &[1, 2, 9]), ("nowhere", &[0])]));
        assert_eq!(partitions(&some), [("t", 1, size)]);
        let none = call(&broker, 4, Some(&[]));
        assert_eq!((none.error_code, partitions(&none)), (0, Vec::new()));
    }
}
