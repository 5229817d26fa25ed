//! Looks up log offsets, and reads and writes a group's committed offsets.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    ListOffsetsRequest, MetadataResponse, OffsetCommitRequest, OffsetFetchRequest,
};

use crate::cluster::{Cluster, Target, only};
use crate::error::{at_leader, check, transient};

/// The timestamps that stand for the end and the start of a log.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;

/// A topic name and a partition index.
pub(crate) type Partition = (String, i32);

/// An offset and the leader epoch of the record before it, or -1 if that is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
}

impl Position {
    pub(crate) fn at(offset: i64) -> Position {
        Position { offset, leader_epoch: -1 }
    }
}

/// The leader of every partition in `metadata`, or -1 if it has none.
pub(crate) fn leaders(metadata: &MetadataResponse) -> BTreeMap<Partition, i32> {
    let mut leaders = BTreeMap::new();
    for topic in &metadata.topics {
        for partition in &topic.partitions {
            let name = topic.name.clone().unwrap_or_default();
            leaders.insert((name, partition.partition_index), partition.leader_id);
        }
    }
    leaders
}

/// Groups partitions by topic.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> BTreeMap<String, Vec<i32>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, index) in partitions {
        topics.entry(topic.clone()).or_default().push(*index);
    }
    topics
}

/// Returns each partition's first offset at or after `timestamp`, or -1 if there is none.
/// Partitions that do not exist or have no leader are left out.
pub(crate) fn list(
    cluster: &mut Cluster,
    partitions: &[Partition],
    timestamp: i64,
    isolation_level: i8,
) -> Result<BTreeMap<Partition, i64>> {
    let topics = by_topic(partitions);
    let names: Vec<&str> = topics.keys().map(String::as_str).collect();
    cluster.retry(|cluster| {
        let leaders = leaders(&cluster.metadata(Some(&names))?);
        let mut by_leader = BTreeMap::<i32, Vec<&Partition>>::new();
        for partition in partitions {
            if let Some(leader) = leaders.get(partition).filter(|leader| **leader >= 0) {
                by_leader.entry(*leader).or_default().push(partition);
            }
        }
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader {
            let partition = |partition_index| ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            };
            let topics = by_topic(partitions).into_iter().map(|(name, indexes)| ListOffsetsTopic {
                name,
                partitions: indexes.into_iter().map(partition).collect(),
                ..Default::default()
            });
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics: topics.collect(),
                timeout_ms: cluster.timeout_ms(),
                ..Default::default()
            };
            for topic in cluster.send(Target::Broker(leader), request)?.topics {
                for found in topic.partitions {
                    check(found.error_code).map_err(at_leader)?;
                    offsets.insert((topic.name.clone(), found.partition_index), found.offset);
                }
            }
        }
        Ok(offsets)
    })
}

/// Like [`list`], but waits until every partition has a leader.
pub(crate) fn list_all(
    cluster: &mut Cluster,
    partitions: &[Partition],
    timestamp: i64,
) -> Result<BTreeMap<Partition, i64>> {
    cluster.retry(|cluster| {
        let offsets = list(cluster, partitions, timestamp, 0)?;
        match partitions.iter().find(|partition| !offsets.contains_key(*partition)) {
            Some((topic, index)) => Err(transient(anyhow!("{topic}-{index} has no leader"))),
            None => Ok(offsets),
        }
    })
}

/// All committed offsets of a group. With `require_stable`, it waits for open transactions.
pub(crate) fn committed(
    cluster: &mut Cluster,
    group: &str,
    require_stable: bool,
) -> Result<BTreeMap<Partition, Position>> {
    let wanted = OffsetFetchRequestGroup {
        group_id: group.to_owned(),
        member_id: None,
        member_epoch: -1,
        topics: None,
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![wanted], require_stable, ..Default::default() };
    cluster.retry(|cluster| {
        let found = only(cluster.send(Target::Coordinator(group), request.clone())?.groups)?;
        check(found.error_code)?;
        let mut offsets = BTreeMap::new();
        for topic in found.topics {
            for partition in topic.partitions {
                check(partition.error_code)?;
                let position = Position {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                };
                if position.offset >= 0 {
                    offsets.insert((topic.name.clone(), partition.partition_index), position);
                }
            }
        }
        Ok(offsets)
    })
}

/// Commits offsets as `member`, a member id and its generation or epoch. An administrator is
/// `("", -1)`.
pub(crate) fn commit(
    cluster: &mut Cluster,
    group: &str,
    member: (&str, i32),
    offsets: &BTreeMap<Partition, Position>,
) -> Result<()> {
    let mut topics = BTreeMap::<&str, Vec<_>>::new();
    for ((topic, index), position) in offsets {
        topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
            partition_index: *index,
            committed_offset: position.offset,
            committed_leader_epoch: position.leader_epoch,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions,
        ..Default::default()
    });
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        member_id: member.0.to_owned(),
        generation_id_or_member_epoch: member.1,
        topics: topics.collect(),
        ..Default::default()
    };
    cluster.retry(|cluster| {
        let topics = cluster.send(Target::Coordinator(group), request.clone())?.topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.try_for_each(|partition| check(partition.error_code))?)
    })
}
