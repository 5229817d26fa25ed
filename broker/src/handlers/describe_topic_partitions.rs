//! DescribeTopicPartitions (KIP-966, v0 only): paginated topic and partition metadata.
//!
//! Topics are sorted by name and deduplicated; an empty list selects all. The page size in
//! partitions is the smaller of the request's limit and `max.request.partition.size.limit`, and at
//! least one. The response cursor points to the next page.
//!
//! Unknown and denied topics are reported only if requested by name.
//!
//! All topics fail with `INVALID_REQUEST` if the cursor's topic was not requested, and with
//! `UNKNOWN_SERVER_ERROR` if any name is empty. The lists of eligible leader replicas and last known
//! ELR (C06) may be empty but are never null.

use std::collections::BTreeSet;

use controller::{PartitionImage, TopicImage};
use protocol::messages::describe_topic_partitions_request::Cursor as RequestCursor;
use protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use protocol::{ApiKey, ErrorCode, NodeId};
use security::acl::{Operation, ResourceType};

use super::operations;
use crate::core::internal_topics::is_internal_in;
use crate::core::metadata_cache::MetadataCache;
use crate::core::{Broker, CallContext, topic_creation};

pub(super) fn handle(
    core: &Broker,
    context: &CallContext,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    describe_from(core, context, request, &core.metadata())
}

/// Builds the response from `metadata`.
pub(super) fn describe_from(
    core: &Broker,
    context: &CallContext,
    request: &DescribeTopicPartitionsRequest,
    metadata: &MetadataCache,
) -> DescribeTopicPartitionsResponse {
    if request.topics.iter().any(|topic| topic.name.is_empty()) {
        return error_response(request, ErrorCode::UnknownServerError);
    }
    let from = request.cursor.as_ref();
    if from.is_some_and(|cursor| !is_valid_cursor(request, cursor)) {
        return error_response(request, ErrorCode::InvalidRequest);
    }
    let limit = request.response_partition_limit.min(core.config.max_request_partitions).max(1);
    let is_all = request.topics.is_empty();
    let mut names = requested_names(metadata, request, from);
    let (access, mut denied) = (core.access(context, ApiKey::DescribeTopicPartitions), Vec::new());
    names.retain(|name| match &access {
        None => true,
        Some(access) if is_all => access.allows(Operation::Describe, ResourceType::Topic, name),
        Some(access) if access.authorize(Operation::Describe, ResourceType::Topic, name) => true,
        Some(_) => {
            denied.push(failed_topic(name, ErrorCode::TopicAuthorizationFailed));
            false
        }
    });
    let mut page = Page {
        metadata,
        listener: &context.listener,
        remaining: usize::try_from(limit).unwrap_or(1),
        response: DescribeTopicPartitionsResponse::default(),
    };
    for name in names {
        let first = match from {
            Some(cursor) if cursor.topic_name == name => cursor.partition_index,
            _ => 0,
        };
        let is_full = match metadata.image.topic_by_name(&name) {
            _ if page.remaining == 0 => page.end_at(&name, 0),
            Some(topic) => page.add(topic, first),
            None if is_all => false,
            None => page.add_missing(&name),
        };
        if is_full {
            break;
        }
    }
    let mut response = page.response;
    if let Some(access) = &access {
        for topic in &mut response.topics {
            let (name, kind) = (topic.name.as_deref().unwrap_or_default(), ResourceType::Topic);
            operations::restrict(&mut topic.topic_authorized_operations, access, kind, name);
        }
    }
    response.topics.append(&mut denied);
    response
}

fn failed_topic(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.to_owned()),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

/// A valid cursor has a non-negative partition and, if the request lists topics, names one of them.
fn is_valid_cursor(request: &DescribeTopicPartitionsRequest, cursor: &RequestCursor) -> bool {
    let is_requested = request.topics.iter().any(|topic| topic.name == cursor.topic_name);
    cursor.partition_index >= 0 && (request.topics.is_empty() || is_requested)
}

/// The sorted topic names to describe, starting at the cursor.
fn requested_names(
    metadata: &MetadataCache,
    request: &DescribeTopicPartitionsRequest,
    from: Option<&RequestCursor>,
) -> BTreeSet<String> {
    let first = from.map_or("", |cursor| cursor.topic_name.as_str());
    let is_from_cursor = |name: &String| name.as_str() >= first;
    if request.topics.is_empty() {
        let all = metadata.image.topics_by_name().map(|topic| topic.name.to_string());
        all.filter(is_from_cursor).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.clone()).filter(is_from_cursor).collect()
    }
}

/// Fails every requested topic with `error`.
fn error_response(
    request: &DescribeTopicPartitionsRequest,
    error: ErrorCode,
) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| failed_topic(&topic.name, error));
    DescribeTopicPartitionsResponse {
        topics: topics.collect(),
        ..DescribeTopicPartitionsResponse::default()
    }
}

/// A page being filled.
struct Page<'a> {
    metadata: &'a MetadataCache,
    listener: &'a str,
    remaining: usize,
    response: DescribeTopicPartitionsResponse,
}

impl Page<'_> {
    /// Adds the partitions of `topic` starting at `first`. Returns true if they did not all fit.
    fn add(&mut self, topic: &TopicImage, first: i32) -> bool {
        let mut rest = topic.partitions.range(first..);
        let partitions: Vec<_> = rest
            .by_ref()
            .take(self.remaining)
            .map(|(index, image)| describe(self.metadata, self.listener, *index, image))
            .collect();
        self.remaining -= partitions.len();
        self.response.topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(topic.name.to_string()),
            topic_id: topic.id,
            is_internal: is_internal_in(&self.metadata.image, &topic.name),
            partitions,
            topic_authorized_operations: operations::TOPIC,
            ..DescribeTopicPartitionsResponseTopic::default()
        });
        match rest.next() {
            Some((index, _)) => self.end_at(&topic.name, *index),
            None => false,
        }
    }

    fn add_missing(&mut self, name: &str) -> bool {
        let error = if topic_creation::is_valid_name(name) {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::InvalidTopicException
        };
        self.response.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: error.code(),
            name: Some(name.to_owned()),
            is_internal: is_internal_in(&self.metadata.image, name),
            topic_authorized_operations: operations::TOPIC,
            ..DescribeTopicPartitionsResponseTopic::default()
        });
        false
    }

    /// Sets the cursor for the next page and returns true.
    fn end_at(&mut self, topic: &str, partition: i32) -> bool {
        self.response.next_cursor = Some(Cursor {
            topic_name: topic.to_owned(),
            partition_index: partition,
            ..Cursor::default()
        });
        true
    }
}

fn describe(
    metadata: &MetadataCache,
    listener: &str,
    index: i32,
    image: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Vec<i32>>();
    let is_reachable = |node: NodeId| metadata.endpoint(node, listener).is_some();
    let is_offline = |replica: &NodeId| metadata.is_offline(*replica, image, listener);
    let offline = image.replicas.iter().copied().filter(is_offline);
    DescribeTopicPartitionsResponsePartition {
        partition_index: index,
        leader_id: if is_reachable(image.leader) { image.leader.get() } else { -1 },
        leader_epoch: image.leader_epoch.get(),
        replica_nodes: ids(&image.replicas),
        isr_nodes: ids(&image.isr),
        eligible_leader_replicas: Some(ids(&image.eligible_leader_replicas)),
        last_known_elr: Some(ids(&image.last_known_elr)),
        offline_replicas: offline.map(NodeId::get).collect(),
        ..DescribeTopicPartitionsResponsePartition::default()
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_topic_partitions_request::TopicRequest;

    use super::*;
    use crate::handlers::testing::TestBroker;

    fn request(
        names: &[&str],
        limit: i32,
        cursor: Option<(&str, i32)>,
    ) -> DescribeTopicPartitionsRequest {
        DescribeTopicPartitionsRequest {
            topics: names
                .iter()
                .map(|name| TopicRequest { name: (*name).to_owned(), ..TopicRequest::default() })
                .collect(),
            response_partition_limit: limit,
            cursor: cursor.map(|(topic, partition)| RequestCursor {
                topic_name: topic.to_owned(),
                partition_index: partition,
                ..RequestCursor::default()
            }),
            ..DescribeTopicPartitionsRequest::default()
        }
    }

    /// Topics with their error and partitions, and the next page.
    type PageSummary = (Vec<(String, i16, Vec<i32>)>, Option<(String, i32)>);

    fn call(names: &[&str], limit: i32, cursor: Option<(&str, i32)>) -> PageSummary {
        let broker = TestBroker::new();
        broker.add_topic("b", 2, &[(1, &[1]), (1, &[1]), (2, &[2])]);
        broker.add_topic("a", 1, &[(1, &[1]), (2, &[2, 1])]);
        let response = broker.call(0, request(names, limit, cursor));
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|p| p.partition_index).collect();
            (topic.name.unwrap_or_default(), topic.error_code, partitions)
        });
        let next = response.next_cursor.map(|next| (next.topic_name, next.partition_index));
        (topics.collect(), next)
    }

    fn page(topics: &[(&str, i16, &[i32])], next: Option<(&str, i32)>) -> PageSummary {
        let topics =
            topics.iter().map(|(name, error, of)| ((*name).to_owned(), *error, of.to_vec()));
        (topics.collect(), next.map(|(name, at)| (name.to_owned(), at)))
    }

    #[test]
    fn sorts_and_deduplicates_topics_including_unknown_ones() {
        assert_eq!(call(&[], 2000, None), page(&[("a", 0, &[0, 1]), ("b", 0, &[0, 1, 2])], None));
        assert_eq!(
            call(&["zz", "b", "a", "b", "no name"], 2000, None),
            page(
                &[("a", 0, &[0, 1]), ("b", 0, &[0, 1, 2]), ("no name", 17, &[]), ("zz", 3, &[])],
                None
            )
        );
    }

    /// Page boundaries measured on Kafka 4.4.0.
    #[test]
    fn cursor_pages_through_all_partitions() {
        assert_eq!(call(&[], 1, None), page(&[("a", 0, &[0])], Some(("a", 1))));
        assert_eq!(call(&[], 2, None), page(&[("a", 0, &[0, 1])], Some(("b", 0))));
        assert_eq!(
            call(&[], 2, Some(("a", 1))),
            page(&[("a", 0, &[1]), ("b", 0, &[0])], Some(("b", 1)))
        );
        assert_eq!(call(&[], 2, Some(("b", 1))), page(&[("b", 0, &[1, 2])], None));
        assert_eq!(call(&["b", "zz"], 3, None), page(&[("b", 0, &[0, 1, 2])], Some(("zz", 0))));
        // At least one partition, whatever the limit.
        assert_eq!(call(&[], 0, None), page(&[("a", 0, &[0])], Some(("a", 1))));
        // Beyond the topic's end.
        assert_eq!(call(&["b"], 10, Some(("b", 7))), page(&[("b", 0, &[])], None));
    }

    #[test]
    fn rejects_invalid_cursor() {
        let refused = page(&[("a", 42, &[]), ("b", 42, &[])], None);
        for cursor in [("b", -1), ("c", 0), ("", 0)] {
            assert_eq!(call(&["a", "b"], 10, Some(cursor)), refused, "{cursor:?}");
        }
        assert_eq!(call(&[], 1, Some(("aa", 5))), page(&[("b", 0, &[0])], Some(("b", 1))));
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn empty_name_fails_every_topic() {
        assert_eq!(call(&["a", ""], 10, None), page(&[("a", -1, &[]), ("", -1, &[])], None));
    }

    #[test]
    fn unreachable_leader_is_omitted_and_elr_lists_are_empty() {
        let broker = TestBroker::new();
        let id = broker.add_topic("a", 1, &[(2, &[2, 3])]);
        broker.elect(id, 0, 3);
        let response = broker.call(0, request(&["a"], 10, None));
        assert_eq!(response.topics[0].topic_id, id);
        assert_eq!(response.topics[0].topic_authorized_operations, 3576);
        let partition = &response.topics[0].partitions[0];
        assert_eq!((partition.leader_id, partition.leader_epoch), (-1, 6));
        assert_eq!(partition.replica_nodes, [2, 3]);
        assert_eq!(partition.offline_replicas, [3]);
        assert_eq!(partition.eligible_leader_replicas, Some(Vec::new()));
        assert_eq!(partition.last_known_elr, Some(Vec::new()));
    }
}
