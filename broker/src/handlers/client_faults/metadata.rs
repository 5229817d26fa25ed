//! Errors and stale entries in Metadata and DescribeTopicPartitions responses.
//!
//! These requests name topics, or ask for all of them, and their responses list partitions. A
//! filter therefore also matches the topics and partitions that the broker knows.

use std::sync::Arc;

use protocol::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, MetadataRequest,
    MetadataResponse,
};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::merge::upsert;
use super::selection::{Entry, Selection, append, names_entries};
use crate::core::client_faults::Filter;
use crate::core::metadata_cache::MetadataCache;
use crate::core::{Broker, CallContext};
use crate::handlers::{describe_topic_partitions, metadata};

/// The first Metadata version with a top-level error.
const FIRST_WITH_ERROR: i16 = 13;

/// Fails a topic, or the partition of it that the filter names. Evaluates to the result, if any.
macro_rules! fail_topic {
    ($selection:ident, $name:expr => $results:expr) => {{
        let name: &str = $name;
        let known = $selection.metadata.image.topic_by_name(name);
        let index = $selection.filter.partition;
        let index =
            index.filter(|index| known.is_some_and(|one| one.partitions.contains_key(index)));
        let topic_id = known.map(|topic| topic.id).unwrap_or_default();
        if $selection.take(Entry { partition: index, ..Entry::topic(name) }) {
            let result = append(&mut $results);
            (result.name, result.topic_id) = (Some(name.to_owned()), topic_id);
            match index {
                None => result.error_code = $selection.error.code(),
                Some(index) => {
                    let partition = append(&mut result.partitions);
                    (partition.partition_index, partition.error_code) =
                        (index, $selection.error.code());
                }
            }
            Some(result)
        } else {
            None
        }
    }};
}

/// Applies one result of `fail_topic!` to the handler's. A failed partition has no leader.
macro_rules! merge_topic {
    ($into:ident, $from:ident) => {
        match $from.partitions.first() {
            None => *$into = $from,
            Some(failed) => {
                let (index, code) = (failed.partition_index, failed.error_code);
                for one in $into.partitions.iter_mut().filter(|one| one.partition_index == index) {
                    (one.error_code, one.leader_id) = (code, -1);
                }
            }
        }
    };
}

fn all_topics(s: &Selection<'_>) -> Vec<Arc<str>> {
    s.metadata.image.topics_by_name().map(|topic| topic.name.clone()).collect()
}

/// Only `REBOOTSTRAP_REQUIRED` is a top-level error (KIP-1102).
pub(super) fn fail(request: &mut MetadataRequest, s: &mut Selection<'_>) -> MetadataResponse {
    let mut response = MetadataResponse::default();
    // The handler still has to list the brokers.
    s.kept += 1;
    let is_top_level = s.error == ErrorCode::RebootstrapRequired;
    if is_top_level && s.version < FIRST_WITH_ERROR {
        return response;
    }
    match request.topics.as_mut().filter(|topics| s.version > 0 || !topics.is_empty()) {
        None => {
            for name in all_topics(s) {
                let _ = fail_topic!(s, &name => response.topics);
            }
        }
        Some(topics) => {
            let mut others = Vec::new();
            for topic in topics.iter() {
                let name = topic.name.as_deref().unwrap_or_default();
                let name = s.topic_name(name, Some(topic.topic_id));
                match fail_topic!(s, &name => response.topics) {
                    Some(result) if name.is_empty() && !topic.topic_id.is_zero() => {
                        result.topic_id = topic.topic_id;
                    }
                    Some(result) if result.error_code != 0 => {}
                    _ => others.push(topic.clone()),
                }
            }
            // A failed topic must not be created. In v0, an empty list would ask for all topics.
            if s.removes && others.is_empty() {
                request.allow_auto_topic_creation = false;
            } else if s.removes {
                *topics = others;
            }
        }
    }
    if is_top_level {
        s.take_whole(Entry::default());
        response.error_code = s.error.code();
    }
    response
}

pub(super) fn merge(into: &mut MetadataResponse, from: MetadataResponse) {
    upsert(
        &mut into.topics,
        from.topics,
        &|topic| match &topic.name {
            Some(name) if !name.is_empty() => name.clone(),
            _ => format!("id {}", topic.topic_id),
        },
        &|into, from| merge_topic!(into, from),
    );
}

pub(super) fn fail_page(
    request: &DescribeTopicPartitionsRequest,
    s: &mut Selection<'_>,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    // The handler still has to paginate.
    s.kept += 1;
    let names = match request.topics.is_empty() {
        true => all_topics(s),
        false => request.topics.iter().map(|topic| topic.name.as_str().into()).collect(),
    };
    for name in names {
        let _ = fail_topic!(s, &name => response.topics);
    }
    response
}

pub(super) fn merge_page(
    into: &mut DescribeTopicPartitionsResponse,
    from: DescribeTopicPartitionsResponse,
) {
    let on_page = into.topics.len();
    upsert(
        &mut into.topics,
        from.topics,
        &|topic| topic.name.clone().unwrap_or_default(),
        &|into, from| merge_topic!(into, from),
    );
    into.topics.truncate(on_page);
}

/// The response that a broker with `old` metadata would send.
pub(super) fn stale(
    core: &Broker,
    context: &CallContext,
    request: &RequestBody,
    old: &MetadataCache,
) -> Option<ResponseBody> {
    match request {
        RequestBody::Metadata(request) => {
            Some(metadata::describe_from(core, context, request, old, &mut Vec::new()).into())
        }
        RequestBody::DescribeTopicPartitions(request) => {
            Some(describe_topic_partitions::describe_from(core, context, request, old).into())
        }
        _ => None,
    }
}

/// Replaces the topics or partitions of `response` that `filter` selects with their old state.
pub(super) fn merge_stale(response: &mut ResponseBody, stale: ResponseBody, filter: &Filter) {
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
