//! DescribeShareGroupOffsets: the start offsets of share partitions and, from v1, their lag
//! (KIP-1226).
//!
//! Only a null topic list needs the group coordinator, for the group's initialized partitions. The
//! offsets come from the share coordinators, and the high watermarks from the partition leaders.
//! As in Kafka, an unknown group, topic or partition is no error and has the start offset -1.
//! Kafka reports the same while a share coordinator is unavailable; here the partition gets that
//! error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{SharePartitionKey, StateError, StateSummary};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as GroupRequest;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest,
    ListOffsetsResponse,
};
use protocol::{ErrorCode, NodeId, Offset, Uuid};

use crate::core::Broker;
use crate::core::gather::gather;
use crate::core::internal_topics::SHARE_STATE_TOPIC;
use crate::core::replica_manager::special;
use crate::core::reply::Responder;
use crate::handlers::{list_offsets, repeats, respond};

const FIRST_WITH_LAG: i16 = 1;
const LIST_OFFSETS_VERSION: i16 = 7;
const LIST_OFFSETS_TIMEOUT: Duration = Duration::from_secs(5);

type Summary = Result<StateSummary, StateError>;
/// High watermarks by topic name and partition.
type EndOffsets = BTreeMap<String, BTreeMap<i32, Result<i64, ErrorCode>>>;

pub(in crate::handlers) fn describe_offsets(
    core: &Arc<Broker>,
    version: i16,
    mut request: DescribeShareGroupOffsetsRequest,
    reply: Responder,
) {
    repeats::drop_repeated_share_offsets(&mut request);
    let groups: Vec<Group> = request.groups.into_iter().map(|it| outline(core, it)).collect();
    let mut keys = Vec::new();
    for group in &groups {
        let id = Arc::<str>::from(group.group_id.as_str());
        for topic in &group.topics {
            keys.extend(topic.partitions.iter().map(|partition| SharePartitionKey {
                group: id.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition_index,
            }));
        }
    }
    let broker = core.clone();
    let replies = gather(keys.len(), move |summaries| {
        add_lag(&broker, version, groups, summaries, move |groups| {
            respond(reply, DescribeShareGroupOffsetsResponse { groups, ..Default::default() });
        });
    });
    // Describing offsets is no reason to create the state topic.
    let has_state = core.metadata().image.topic_by_name(SHARE_STATE_TOPIC).is_some();
    for (key, reply) in keys.into_iter().zip(replies) {
        if has_state {
            core.persister.read_summary(key, reply);
        } else {
            reply(Ok(StateSummary::UNINITIALIZED));
        }
    }
}

/// The response for one group, as if none of its partitions had state.
fn outline(core: &Broker, request: GroupRequest) -> Group {
    let topics = match request.topics {
        None => core
            .groups
            .initialized_share_partitions(&request.group_id)
            .map_err(|code| (code, "The group's coordinator is loading, or is another broker.")),
        Some(topics) => {
            let metadata = core.metadata();
            let resolve = |name: &str| metadata.image.topic_id(name).unwrap_or(Uuid::ZERO);
            let topics = topics.into_iter().map(|it| (resolve(&it.topic_name), it));
            let mut topics: Vec<_> =
                topics.map(|(id, it)| (it.topic_name, id, it.partitions)).collect();
            // Kafka lists unknown topics last, and validates only the lookups for the others.
            topics.sort_by_key(|(_, id, _)| id.is_zero());
            let mut known = topics.iter().filter(|(_, id, _)| !id.is_zero());
            if known.any(|(.., partitions)| partitions.is_empty() || request.group_id.is_empty()) {
                let message = "The group id and the partition lists must not be empty.";
                Err((ErrorCode::UnknownServerError, message))
            } else {
                Ok(topics)
            }
        }
    };
    let mut group = Group { group_id: request.group_id, ..Group::default() };
    match topics {
        Ok(topics) => group.topics.extend(topics.into_iter().map(|(name, topic_id, indexes)| {
            let partitions = indexes.into_iter().map(|partition_index| Partition {
                partition_index,
                start_offset: Offset::NONE.get(),
                ..Partition::default()
            });
            let partitions = partitions.collect();
            Topic { topic_name: name, topic_id, partitions, ..Topic::default() }
        })),
        Err((code, message)) => {
            (group.error_code, group.error_message) = (code.code(), Some(message.to_owned()));
        }
    }
    group
}

/// Every partition of the response, in order, with the name of its topic.
fn partitions_of(groups: &mut [Group]) -> impl Iterator<Item = (&str, &mut Partition)> {
    let topics = groups.iter_mut().flat_map(|group| &mut group.topics);
    topics.flat_map(|Topic { topic_name, partitions, .. }| {
        let name = topic_name.as_str();
        partitions.iter_mut().map(move |partition| (name, partition))
    })
}

/// Fetches the high watermarks that the lag needs, and completes the response.
fn add_lag(
    core: &Broker,
    version: i16,
    mut groups: Vec<Group>,
    summaries: Vec<Summary>,
    on_complete: impl FnOnce(Vec<Group>) + Send + 'static,
) {
    let has_lag = move |summary: &StateSummary| {
        version >= FIRST_WITH_LAG
            && summary.start_offset != Offset::NONE
            && summary.delivery_complete_count != -1
    };
    let mut wanted = EndOffsets::new();
    for ((name, partition), summary) in partitions_of(&mut groups).zip(&summaries) {
        if summary.as_ref().is_ok_and(has_lag) {
            let topic = wanted.entry(name.to_owned()).or_default();
            topic.insert(partition.partition_index, Err(ErrorCode::LeaderNotAvailable));
        }
    }
    fetch_end_offsets(core, wanted, move |ends| {
        for ((name, partition), summary) in partitions_of(&mut groups).zip(summaries) {
            let end = ends.get(name).and_then(|topic| topic.get(&partition.partition_index));
            let end = end.copied().filter(|_| summary.as_ref().is_ok_and(has_lag));
            fill(partition, summary, end);
        }
        on_complete(groups);
    });
}

fn fill(partition: &mut Partition, summary: Summary, end: Option<Result<i64, ErrorCode>>) {
    let end = end.transpose().map_err(|code| {
        let message = "The partition's leader did not return its end offset.".to_owned();
        StateError { code, message }
    });
    match summary.and_then(|summary| Ok((summary, end?))) {
        Ok((summary, end)) => {
            partition.start_offset = summary.start_offset.get();
            partition.leader_epoch = summary.leader_epoch.get();
            partition.lag = end.map_or(-1, |end| {
                let in_range = end.saturating_sub(summary.start_offset.get());
                in_range.saturating_sub(summary.delivery_complete_count.into())
            });
        }
        Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => {}
        Err(error) => {
            partition.error_code = error.code.code();
            partition.error_message = Some(error.message);
        }
    }
}

/// Sends one ListOffsets request to each leader. An entry that gets no result keeps its error.
fn fetch_end_offsets(
    core: &Broker,
    mut ends: EndOffsets,
    on_complete: impl FnOnce(EndOffsets) + Send + 'static,
) {
    let metadata = core.metadata();
    let mut by_leader: BTreeMap<NodeId, BTreeMap<String, Vec<_>>> = BTreeMap::new();
    for (name, partitions) in &ends {
        let Some(topic) = metadata.image.topic_by_name(name) else { continue };
        for index in partitions.keys() {
            if let Some(image) = topic.partitions.get(index).filter(|image| image.has_leader()) {
                let topics = by_leader.entry(image.leader).or_default();
                topics.entry(name.clone()).or_default().push(ListOffsetsPartition {
                    partition_index: *index,
                    timestamp: special::LATEST,
                    ..ListOffsetsPartition::default()
                });
            }
        }
    }
    let replies = gather(by_leader.len(), move |responses: Vec<Option<ListOffsetsResponse>>| {
        for topic in responses.into_iter().flatten().flat_map(|response| response.topics) {
            let Some(partitions) = ends.get_mut(&topic.name) else { continue };
            for result in topic.partitions {
                let error = ErrorCode::from_code(result.error_code);
                let end = if error.is_none() { Ok(result.offset) } else { Err(error) };
                partitions.insert(result.partition_index, end);
            }
        }
        on_complete(ends);
    });
    for ((leader, topics), reply) in by_leader.into_iter().zip(replies) {
        let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic {
            name,
            partitions,
            ..ListOffsetsTopic::default()
        });
        let request =
            ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        if leader == core.node {
            reply(Some(list_offsets::respond_to(core, LIST_OFFSETS_VERSION, &request)));
        } else {
            core.host.call_peer(leader, LIST_OFFSETS_VERSION, request, LIST_OFFSETS_TIMEOUT, reply);
        }
    }
}
