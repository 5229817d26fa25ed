//! OffsetFetch handling.
//!
//! | Version | Change |
//! |---|---|
//! | 2 | Null topics select all offsets; top-level error code |
//! | 7 | `require_stable` rejects partitions with a pending transactional commit |
//! | 8 | Multiple groups |
//! | 9 | Member id and epoch for consumer groups |
//! | 10 | Topic ids |
//!
//! A missing offset or group yields offset -1, not an error. The response is delayed until the
//! state it reflects is committed.

use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, Uuid};

use super::{Committed, Offsets, later};
use crate::group::{GroupKind, Groups};
use crate::shard::{Call, Context, Topics};

/// The first version that accepts multiple groups.
const BATCHED_GROUPS: i16 = 8;
/// The first version with topic ids.
const TOPIC_IDS: i16 = 10;

/// Handles OffsetFetch.
pub(crate) fn fetch(
    groups: &Groups,
    offsets: &Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: OffsetFetchRequest,
) {
    let require_stable = request.require_stable;
    let requested = requested_groups(call.version, request);
    let mut seen = None;
    let mut results = Vec::with_capacity(requested.len());
    for group in requested {
        // A missing group may have been deleted by an uncommitted record.
        let written = groups.get(&*group.group_id).map_or(context.written, |found| found.written);
        seen = later(seen, written);
        let mut group = fetch_group(groups, offsets, context.topics, call.version, group);
        if require_stable {
            mark_unstable(offsets, context.topics, call.version, &mut group);
        }
        results.push(group);
    }
    context.output.respond_after_commit(call.token, in_version(call.version, results), seen);
}

/// Replaces offsets that an open transaction may change with `UNSTABLE_OFFSET_COMMIT`.
fn mark_unstable(
    offsets: &Offsets,
    topics: &dyn Topics,
    version: i16,
    group: &mut OffsetFetchResponseGroup,
) {
    for topic in &mut group.topics {
        let name = match version >= TOPIC_IDS {
            true => topics.topic_name(topic.topic_id).unwrap_or_default(),
            false => topic.name.clone(),
        };
        for found in &mut topic.partitions {
            if offsets.pending.has(&group.group_id, &name, found.partition_index) {
                *found = OffsetFetchResponsePartitions {
                    error_code: ErrorCode::UnstableOffsetCommit.code(),
                    ..partition(found.partition_index, None)
                };
            }
        }
    }
}

/// Normalizes the request to the multi-group format.
fn requested_groups(version: i16, request: OffsetFetchRequest) -> Vec<OffsetFetchRequestGroup> {
    if version >= BATCHED_GROUPS {
        return request.groups;
    }
    let topics = request.topics.map(|topics| {
        let newest = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        newest.collect()
    });
    vec![OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    }]
}

fn fetch_group(
    groups: &Groups,
    offsets: &Offsets,
    topics: &dyn Topics,
    version: i16,
    requested: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let mut group = OffsetFetchResponseGroup { group_id: requested.group_id, ..Default::default() };
    if let Some(GroupKind::Consumer(found)) = groups.get(&*group.group_id).map(|found| &found.kind)
    {
        let checked = found.check_fetch(requested.member_id.as_deref(), requested.member_epoch);
        if let Err(error) = checked {
            group.error_code = error.code();
            return group;
        }
    }
    group.topics = match requested.topics {
        None => all_topics(offsets, topics, version, &group.group_id),
        Some(requested) => requested
            .into_iter()
            .map(|topic| fetch_topic(offsets, topics, version, &group.group_id, topic))
            .collect(),
    };
    group
}

fn all_topics(
    offsets: &Offsets,
    topics: &dyn Topics,
    version: i16,
    group: &str,
) -> Vec<OffsetFetchResponseTopics> {
    let mut results = Vec::new();
    for (name, partitions) in offsets.of_group(group).into_iter().flatten() {
        let mut topic = OffsetFetchResponseTopics::default();
        let mut id = Uuid::ZERO;
        if version >= TOPIC_IDS {
            // This version cannot represent a topic whose id is unknown.
            let Some(known) = topics.topic_id(name) else { continue };
            topic.topic_id = known;
            id = known;
        } else {
            topic.name = name.to_string();
        }
        let found = partitions.iter().filter(|(_, committed)| is_of_topic(committed, id));
        topic.partitions = found.map(|(at, committed)| partition(*at, Some(committed))).collect();
        if !topic.partitions.is_empty() {
            results.push(topic);
        }
    }
    results
}

fn fetch_topic(
    offsets: &Offsets,
    topics: &dyn Topics,
    version: i16,
    group: &str,
    requested: OffsetFetchRequestTopics,
) -> OffsetFetchResponseTopics {
    let mut topic = OffsetFetchResponseTopics::default();
    let name = if version >= TOPIC_IDS {
        topic.topic_id = requested.topic_id;
        let id = Some(requested.topic_id).filter(|id| !id.is_zero());
        id.and_then(|id| topics.topic_name(id))
    } else {
        topic.name = requested.name.clone();
        Some(requested.name)
    };
    topic.partitions = requested
        .partition_indexes
        .into_iter()
        .map(|at| match &name {
            None => OffsetFetchResponsePartitions {
                error_code: ErrorCode::UnknownTopicId.code(),
                ..partition(at, None)
            },
            Some(name) => {
                let found = offsets.get(group, name, at);
                partition(at, found.filter(|found| is_of_topic(found, topic.topic_id)))
            }
        })
        .collect();
    topic
}

/// A deleted topic's offset does not apply to a recreated topic, provided both ids are known.
fn is_of_topic(committed: &Committed, id: Uuid) -> bool {
    id.is_zero() || committed.topic_id.is_zero() || committed.topic_id == id
}

fn partition(partition_index: i32, committed: Option<&Committed>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: committed.map_or(-1, |committed| committed.offset),
        committed_leader_epoch: committed.map_or(-1, |committed| committed.leader_epoch),
        metadata: Some(committed.map_or(String::new(), |committed| committed.metadata.clone())),
        ..OffsetFetchResponsePartitions::default()
    }
}

/// Builds the response for `version`. Versions before 8 hold a single group.
pub(crate) fn in_version(
    version: i16,
    mut groups: Vec<OffsetFetchResponseGroup>,
) -> OffsetFetchResponse {
    if version >= BATCHED_GROUPS {
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }
    let Some(group) = groups.pop() else { return OffsetFetchResponse::default() };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: partition.error_code,
                ..OffsetFetchResponsePartition::default()
            })
            .collect(),
        ..OffsetFetchResponseTopic::default()
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..OffsetFetchResponse::default()
    }
}
