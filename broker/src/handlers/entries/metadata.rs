//! Errors in Metadata and DescribeTopicPartitions responses.
//!
//! These requests name topics, or ask for all of them, and their responses list partitions. A
//! selection therefore also matches the topics and partitions that the broker knows.

use std::sync::Arc;

use protocol::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, MetadataRequest,
    MetadataResponse,
};
use protocol::{ApiKey, ErrorCode};
use security::acl::{Operation, ResourceType};

use super::{Entry, Selection, append, upsert};

/// The first Metadata version with a top-level error.
const FIRST_WITH_ERROR: i16 = 13;

/// Fails a topic, or the partition of it that the selection names. Evaluates to the result, if any.
macro_rules! fail_topic {
    ($selection:ident, $name:expr => $results:expr) => {{
        let name: &str = $name;
        let known = $selection.metadata.image.topic_by_name(name);
        let index = $selection.partition;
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

/// The topics that the client would get by requesting all of them.
fn all_topics(s: &Selection<'_>) -> Vec<Arc<str>> {
    let mut names: Vec<_> = s.metadata.image.topics_by_name().map(|one| one.name.clone()).collect();
    if let Some(access) = s.core.broker().and_then(|core| core.access(s.context, ApiKey::Metadata))
    {
        names.retain(|name| access.allows(Operation::Describe, ResourceType::Topic, name));
    }
    names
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
