//! Stale and missing entries in Metadata and DescribeTopicPartitions responses.

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::selection::names_entries;
use crate::core::client_faults::Snapshot;
use crate::core::client_faults::rule::Filter;
use crate::core::{Broker, CallContext};
use crate::handlers::entries::upsert;
use crate::handlers::{describe_topic_partitions, metadata};

/// The response that a broker with `old` metadata would send.
pub(super) fn response(
    core: Option<&Broker>,
    context: &CallContext,
    request: &RequestBody,
    old: &Snapshot,
) -> Option<ResponseBody> {
    Some(match (request, old) {
        (RequestBody::Metadata(request), Snapshot::Image(old)) => {
            metadata::describe_from(core?, context, request, old, &mut Vec::new()).into()
        }
        (RequestBody::DescribeTopicPartitions(request), Snapshot::Image(old)) => {
            describe_topic_partitions::describe_from(core?, context, request, old).into()
        }
        (RequestBody::Metadata(request), Snapshot::Response(all)) => {
            select_topics(all, request, context.api_version).into()
        }
        _ => return None,
    })
}

/// The part of a response for all topics that `request` asks for.
fn select_topics(
    all: &MetadataResponse,
    request: &MetadataRequest,
    version: i16,
) -> MetadataResponse {
    let look_up = |MetadataRequestTopic { name, topic_id, .. }: &MetadataRequestTopic| {
        let (found, error) = if topic_id.is_zero() {
            (all.topics.iter().find(|it| it.name == *name), ErrorCode::UnknownTopicOrPartition)
        } else {
            (all.topics.iter().find(|it| it.topic_id == *topic_id), ErrorCode::UnknownTopicId)
        };
        found.cloned().unwrap_or_else(|| MetadataResponseTopic {
            error_code: error.code(),
            name: name.clone(),
            topic_id: *topic_id,
            ..MetadataResponseTopic::default()
        })
    };
    let mut response = all.clone();
    if !metadata::is_for_all_topics(request, version) {
        response.topics = request.topics.iter().flatten().map(look_up).collect();
    }
    response
}

/// Replaces the topics or partitions of `response` that `filter` selects with their old state.
pub(super) fn merge(response: &mut ResponseBody, stale: ResponseBody, filter: &Filter) {
    macro_rules! merge_topics {
        ($into:ident, $from:ident) => {{
            let is_selected =
                |name: &Option<String>| filter.topic.is_none() || filter.topic == *name;
            $from.topics.retain(|topic| is_selected(&topic.name));
            let Some(index) = filter.partition else {
                $into.topics.retain(|topic| !is_selected(&topic.name));
                return $into.topics.extend($from.topics);
            };
            let on_page = $into.topics.len();
            upsert(
                &mut $into.topics,
                $from.topics,
                &|topic| topic.name.clone().unwrap_or_default(),
                &|into, from| {
                    let old = from.partitions.into_iter().find(|one| one.partition_index == index);
                    let new = into.partitions.iter_mut().find(|one| one.partition_index == index);
                    if let (Some(old), Some(new)) = (old, new) {
                        *new = old;
                    }
                },
            );
            $into.topics.truncate(on_page);
        }};
    }
    match (response, stale) {
        (response, stale) if !names_entries(filter) => *response = stale,
        (ResponseBody::Metadata(into), ResponseBody::Metadata(mut from)) => {
            // An old leader is of no use to a client without its address.
            from.brokers.retain(|old| into.brokers.iter().all(|new| new.node_id != old.node_id));
            into.brokers.append(&mut from.brokers);
            merge_topics!(into, from);
        }
        (
            ResponseBody::DescribeTopicPartitions(into),
            ResponseBody::DescribeTopicPartitions(mut from),
        ) => merge_topics!(into, from),
        _ => {}
    }
}

/// Changes a Metadata response to that of a broker which has yet to learn that `broker` is unfenced.
pub(super) fn hide_broker(response: &mut ResponseBody, broker: i32) {
    let ResponseBody::Metadata(response) = response else { return };
    response.brokers.retain(|listed| listed.node_id != broker);
    if response.controller_id == broker {
        response.controller_id = response.brokers.first().map_or(-1, |listed| listed.node_id);
    }
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if partition.leader_id == broker {
            (partition.leader_id, partition.error_code) =
                (-1, ErrorCode::LeaderNotAvailable.code());
        }
        if partition.replica_nodes.contains(&broker)
            && !partition.offline_replicas.contains(&broker)
        {
            partition.offline_replicas.push(broker);
        }
    }
}
