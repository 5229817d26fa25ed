//! Metadata: returns brokers, topics and partition leaders from this broker's metadata cache.
//!
//! - In v0 an empty topic list selects all topics. From v1, null selects all and empty selects
//!   none. v0 also omits unavailable replicas and reports `REPLICA_NOT_AVAILABLE`.
//! - v4 lets the client disable automatic creation; older versions always allow it.
//! - v6 adds `LISTENER_NOT_FOUND`; older versions get `LEADER_NOT_AVAILABLE`.
//! - v8 adds authorized operations (for the cluster, only up to v10).
//! - v10 returns topic ids. In v10 and v11, an id or null name in the request fails every topic
//!   with `INVALID_REQUEST` and leaves the rest of the response empty.
//! - v12 looks up by id, ignoring names if any id is present. Without ids, a null name fails the
//!   request in the same way, with `UNKNOWN_SERVER_ERROR`.
//! - v13 adds a top-level error.
//!
//! Duplicate topics are returned once. A request for all topics omits those that the client may not
//! describe. Requested by name or id, they get `TOPIC_AUTHORIZATION_FAILED`.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::{PartitionImage, TopicImage};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ApiKey, ErrorCode, NodeId};
use security::acl::{Access, Operation, ResourceType};

use super::operations;
use crate::core::internal_topics::is_internal_in;
use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::Responder;
use crate::core::{Broker, CallContext, topic_creation};

/// The first version that supports `LISTENER_NOT_FOUND`.
const FIRST_WITH_LISTENER_ERROR: i16 = 6;
/// The first version that takes topic ids.
const FIRST_BY_ID: i16 = 12;
/// The first version with a top-level error code.
const FIRST_WITH_ERROR: i16 = 13;

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: MetadataRequest,
    reply: Responder,
) {
    let mut missing = Vec::new();
    let response = describe_from(core, context, &request, &core.metadata(), &mut missing);
    if creates_topics(core, &request) && !missing.is_empty() {
        topic_creation::create_missing(core, Some(context), &missing);
    }
    let all = is_for_all_topics(&request, context.api_version);
    super::local_leaders::respond(core, response, all, reply);
}

fn creates_topics(core: &Broker, request: &MetadataRequest) -> bool {
    core.config.auto_create_topics && request.allow_auto_topic_creation
}

pub(super) fn is_for_all_topics(request: &MetadataRequest, version: i16) -> bool {
    request.topics.as_ref().is_none_or(|topics| version == 0 && topics.is_empty())
}

/// Builds the response from `metadata`, and adds the valid names that it lacks to `missing`.
pub(super) fn describe_from(
    core: &Broker,
    context: &CallContext,
    request: &MetadataRequest,
    metadata: &MetadataCache,
    missing: &mut Vec<String>,
) -> MetadataResponse {
    let version = context.api_version;
    if let Some(topics) = &request.topics
        && version < FIRST_BY_ID
        && topics.iter().any(|topic| !topic.topic_id.is_zero() || topic.name.is_none())
    {
        return error_response(topics, version, ErrorCode::InvalidRequest);
    }
    // If any id is present, names are ignored. Otherwise every topic needs a name.
    let by_id = request.topics.iter().flatten().any(|topic| !topic.topic_id.is_zero());
    if let Some(topics) = &request.topics
        && !by_id
        && topics.iter().any(|topic| topic.name.is_none())
    {
        return error_response(topics, version, ErrorCode::UnknownServerError);
    }
    let listener = context.listener.clone();
    let access = core.access(context, ApiKey::Metadata);
    let mut topics: Vec<MetadataResponseTopic> = if is_for_all_topics(request, version) {
        let all = metadata.image.topics_by_name().filter(|topic| {
            let access = access.as_ref();
            access
                .is_none_or(|one| one.allows(Operation::Describe, ResourceType::Topic, &topic.name))
        });
        all.map(|topic| describe(metadata, topic, &listener)).collect()
    } else {
        let mut seen = BTreeSet::new();
        let requested = request.topics.iter().flatten();
        let requested = requested.filter(|topic| !by_id || !topic.topic_id.is_zero());
        let requested = requested.filter(|topic| {
            seen.insert((topic.topic_id, topic.name.as_deref().filter(|_| !by_id)))
        });
        let creates = creates_topics(core, request);
        let described = requested.map(|topic| {
            let denial = access.as_ref().and_then(|one| denial(one, metadata, topic, creates));
            denial.unwrap_or_else(|| look_up(metadata, topic, &listener, missing))
        });
        described.collect()
    };
    if version < FIRST_WITH_LISTENER_ERROR {
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            downgrade(partition, version, |id| metadata.endpoint(NodeId(id), &listener).is_some());
        }
    }
    if request.include_topic_authorized_operations {
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        for topic in topics.iter_mut().filter(|topic| topic.error_code != denied) {
            let Some(name) = &topic.name else { continue };
            topic.topic_authorized_operations = access.as_ref().map_or(operations::TOPIC, |one| {
                one.allowed_operations(operations::TOPIC, ResourceType::Topic, name)
            });
        }
    }
    let mut response = build_response(core, metadata, &listener, topics);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = operations::CLUSTER;
    }
    if let Some(access) = &access {
        operations::restrict_cluster(&mut response.cluster_authorized_operations, access);
    }
    response
}

/// The result for a topic that the client may not describe, or whose creation it may not trigger.
/// It repeats only the name or id that the request had.
fn denial(
    access: &Access,
    metadata: &MetadataCache,
    requested: &MetadataRequestTopic,
    creates_topics: bool,
) -> Option<MetadataResponseTopic> {
    let by_name = requested.name.as_deref().filter(|_| requested.topic_id.is_zero());
    let name = by_name.or_else(|| metadata.image.topic_name(requested.topic_id).map(|id| &**id))?;
    let may_describe = access.authorize(Operation::Describe, ResourceType::Topic, name);
    let needs_creation = creates_topics && metadata.image.topic_id(name).is_none();
    let is_allowed = may_describe
        && (!needs_creation
            || access.allows_cluster(Operation::Create)
            || access.authorize(Operation::Create, ResourceType::Topic, name));
    (!is_allowed).then(|| MetadataResponseTopic {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        name: by_name.map(str::to_owned),
        topic_id: requested.topic_id,
        is_internal: may_describe && is_internal_in(&metadata.image, name),
        ..MetadataResponseTopic::default()
    })
}

/// Adapts a partition to versions before v6.
fn downgrade(
    partition: &mut MetadataResponsePartition,
    version: i16,
    is_available: impl Fn(i32) -> bool,
) {
    if partition.error_code == ErrorCode::ListenerNotFound.code() {
        partition.error_code = ErrorCode::LeaderNotAvailable.code();
    }
    if version == 0 {
        let assigned = partition.replica_nodes.len();
        partition.replica_nodes.retain(|id| is_available(*id));
        partition.isr_nodes.retain(|id| is_available(*id));
        if partition.error_code == 0 && partition.replica_nodes.len() < assigned {
            partition.error_code = ErrorCode::ReplicaNotAvailable.code();
        }
    }
}

/// Fails every requested topic with `error`.
fn error_response(
    topics: &[MetadataRequestTopic],
    version: i16,
    error: ErrorCode,
) -> MetadataResponse {
    let topics = topics.iter().map(|topic| MetadataResponseTopic {
        error_code: error.code(),
        // The name is not nullable before v12.
        name: Some(topic.name.clone().unwrap_or_default()),
        topic_id: topic.topic_id,
        ..MetadataResponseTopic::default()
    });
    let error_code = if version >= FIRST_WITH_ERROR { error.code() } else { 0 };
    MetadataResponse { topics: topics.collect(), error_code, ..MetadataResponse::default() }
}

fn look_up(
    metadata: &MetadataCache,
    requested: &MetadataRequestTopic,
    listener: &str,
    missing: &mut Vec<String>,
) -> MetadataResponseTopic {
    let refused = |error: ErrorCode, name: Option<String>| MetadataResponseTopic {
        error_code: error.code(),
        is_internal: name.as_deref().is_some_and(|name| is_internal_in(&metadata.image, name)),
        name,
        topic_id: requested.topic_id,
        ..MetadataResponseTopic::default()
    };
    if !requested.topic_id.is_zero() {
        // The id takes precedence over the name.
        return match metadata.image.topic(requested.topic_id) {
            Some(topic) => describe(metadata, topic, listener),
            None => refused(ErrorCode::UnknownTopicId, None),
        };
    }
    let Some(name) = &requested.name else {
        return refused(ErrorCode::UnknownServerError, None);
    };
    match metadata.image.topic_by_name(name) {
        Some(topic) => describe(metadata, topic, listener),
        None if !topic_creation::is_valid_name(name) => {
            refused(ErrorCode::InvalidTopicException, Some(name.clone()))
        }
        None => {
            missing.push(name.clone());
            refused(ErrorCode::UnknownTopicOrPartition, Some(name.clone()))
        }
    }
}

fn describe(metadata: &MetadataCache, topic: &TopicImage, listener: &str) -> MetadataResponseTopic {
    let partitions =
        topic.partitions.iter().map(|(index, image)| partition(metadata, *index, image, listener));
    MetadataResponseTopic {
        error_code: 0,
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: is_internal_in(&metadata.image, &topic.name),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}

fn partition(
    metadata: &MetadataCache,
    index: i32,
    image: &PartitionImage,
    listener: &str,
) -> MetadataResponsePartition {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Vec<i32>>();
    let offline: Vec<NodeId> = image
        .replicas
        .iter()
        .copied()
        .filter(|replica| metadata.is_offline(*replica, image, listener))
        .collect();
    let leader_alive = image.has_leader() && metadata.alive(image.leader).is_some();
    let error = if !leader_alive {
        ErrorCode::LeaderNotAvailable
    } else if metadata.endpoint(image.leader, listener).is_none() {
        ErrorCode::ListenerNotFound
    } else {
        ErrorCode::None
    };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index: index,
        leader_id: if error == ErrorCode::None { image.leader.get() } else { -1 },
        leader_epoch: image.leader_epoch.get(),
        replica_nodes: ids(&image.replicas),
        isr_nodes: ids(&image.isr),
        offline_replicas: ids(&offline),
        ..MetadataResponsePartition::default()
    }
}

fn build_response(
    core: &Broker,
    metadata: &MetadataCache,
    listener: &str,
    topics: Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    let brokers: Vec<MetadataResponseBroker> = metadata
        .image
        .brokers()
        .filter(|broker| !broker.fenced)
        .filter_map(|broker| {
            let found = broker.listener(listener)?;
            Some(MetadataResponseBroker {
                node_id: broker.id.get(),
                host: found.host.to_string(),
                port: i32::from(found.port),
                rack: broker.rack.as_deref().map(str::to_owned),
                ..MetadataResponseBroker::default()
            })
        })
        .collect();
    MetadataResponse {
        // A client may send admin requests to any broker; each forwards them. Kafka names a random one.
        controller_id: controller_id(core, &brokers),
        brokers,
        cluster_id: Some(core.cluster_id.clone()),
        topics,
        ..MetadataResponse::default()
    }
}

fn controller_id(core: &Broker, brokers: &[MetadataResponseBroker]) -> i32 {
    let own = core.node.get();
    let found = brokers.iter().find(|broker| broker.node_id == own).or(brokers.first());
    found.map_or(-1, |broker| broker.node_id)
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;
    use crate::handlers::testing::{TestBroker, topic_id};

    fn request(topics: Option<Vec<MetadataRequestTopic>>) -> MetadataRequest {
        MetadataRequest { topics, allow_auto_topic_creation: false, ..MetadataRequest::default() }
    }

    fn named(name: &str) -> MetadataRequestTopic {
        MetadataRequestTopic { name: Some(name.to_owned()), ..MetadataRequestTopic::default() }
    }

    fn by_id(topic_id: Uuid) -> MetadataRequestTopic {
        MetadataRequestTopic { topic_id, name: None, ..MetadataRequestTopic::default() }
    }

    fn cluster() -> TestBroker {
        let broker = TestBroker::new();
        broker.add_topic("b", 2, &[(1, &[1, 3])]);
        broker.add_topic("a", 1, &[(2, &[2]), (-1, &[3])]);
        broker
    }

    fn names(response: &MetadataResponse) -> Vec<(&str, i16)> {
        let topics = response.topics.iter();
        topics.map(|topic| (topic.name.as_deref().unwrap_or("null"), topic.error_code)).collect()
    }

    #[test]
    fn empty_list_selects_all_in_v0_and_null_does_later() {
        let broker = cluster();
        let all = [("a", 0), ("b", 0)];
        assert_eq!(names(&broker.call(0, request(Some(Vec::new())))), all);
        for version in 1..=13 {
            let none = broker.call(version, request(Some(Vec::new())));
            assert!(none.topics.is_empty(), "version {version}");
            assert_eq!(none.brokers.len(), 2);
            assert_eq!(names(&broker.call(version, request(None))), all, "version {version}");
        }
    }

    #[test]
    fn id_or_null_name_before_v12_fails_whole_request() {
        let broker = cluster();
        for version in [10, 11] {
            for wrong in [by_id(topic_id(1)), by_id(Uuid::ZERO)] {
                let response = broker.call(version, request(Some(vec![named("a"), wrong])));
                assert_eq!(names(&response), [("a", 42), ("", 42)]);
                assert!(response.brokers.is_empty());
                assert_eq!(response.cluster_id, None);
            }
        }
    }

    #[test]
    fn looks_up_by_topic_id_from_v12() {
        let broker = cluster();
        let requested = vec![by_id(topic_id(1)), by_id(topic_id(9)), by_id(Uuid::ZERO)];
        let response = broker.call(12, request(Some(requested)));
        assert_eq!(names(&response), [("a", 0), ("null", 100)]);
        assert_eq!(response.topics[1].topic_id, topic_id(9));
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn ids_override_names_and_null_name_without_ids_fails() {
        let broker = cluster();
        let requested = vec![named("b"), by_id(topic_id(1)), by_id(Uuid::ZERO)];
        assert_eq!(names(&broker.call(12, request(Some(requested)))), [("a", 0)]);
        for version in [12, 13] {
            let requested = vec![named("a"), by_id(Uuid::ZERO)];
            let response = broker.call(version, request(Some(requested)));
            assert_eq!(names(&response), [("a", -1), ("", -1)]);
            assert_eq!((response.brokers.len(), response.cluster_id), (0, None));
            assert_eq!(response.error_code, if version == 13 { -1 } else { 0 });
        }
    }

    #[test]
    fn id_wins_over_conflicting_name() {
        let broker = cluster();
        let requested = MetadataRequestTopic { name: Some("b".into()), ..by_id(topic_id(1)) };
        assert_eq!(names(&broker.call(12, request(Some(vec![requested])))), [("a", 0)]);
    }

    #[test]
    fn every_topic_has_its_id_from_version_10_on() {
        let response = cluster().call(10, request(None));
        let ids: Vec<Uuid> = response.topics.iter().map(|topic| topic.topic_id).collect();
        assert_eq!(ids, [topic_id(1), topic_id(2)]);
    }

    #[test]
    fn deduplicates_topic_names() {
        let requested = vec![named("b"), named("zz"), named("b"), named("zz")];
        assert_eq!(names(&cluster().call(12, request(Some(requested)))), [("b", 0), ("zz", 3)]);
    }

    #[test]
    fn reports_leader_isr_and_offline_replicas() {
        let broker = cluster();
        let response = broker.call(9, request(None));
        let partition = |topic: usize, at: usize| {
            let partition = &response.topics[topic].partitions[at];
            (partition.error_code, partition.leader_id, partition.offline_replicas.clone())
        };
        assert_eq!(partition(0, 0), (0, 2, vec![]));
        assert_eq!(partition(0, 1), (ErrorCode::LeaderNotAvailable.code(), -1, vec![3]));
        assert_eq!(partition(1, 0), (0, 1, vec![3]));
        let of_b = &response.topics[1].partitions[0];
        assert_eq!((of_b.leader_epoch, &of_b.isr_nodes[..]), (5, &[1, 3][..]));
        assert_eq!(response.brokers[1].rack.as_deref(), Some("b"));
        assert_eq!(response.controller_id, 1);
    }

    #[test]
    fn v0_omits_fenced_replicas_and_reports_them_as_an_error() {
        let broker = cluster();
        let partitions = |version, topics| -> Vec<_> {
            let topics = broker.call(version, request(topics)).topics.into_iter();
            let partitions = topics.flat_map(|topic| topic.partitions);
            partitions.map(|of| (of.error_code, of.replica_nodes, of.isr_nodes)).collect()
        };
        let (no_leader, no_replica) =
            (ErrorCode::LeaderNotAvailable.code(), ErrorCode::ReplicaNotAvailable.code());
        assert_eq!(
            partitions(0, Some(Vec::new())),
            [(0, vec![2], vec![2]), (no_leader, vec![], vec![]), (no_replica, vec![1], vec![1])]
        );
        assert_eq!(
            partitions(1, None),
            [(0, vec![2], vec![2]), (no_leader, vec![3], vec![3]), (0, vec![1, 3], vec![1, 3])]
        );
    }

    #[test]
    fn listener_not_found_needs_v6() {
        for version in 0..FIRST_WITH_LISTENER_ERROR {
            let error_code = ErrorCode::ListenerNotFound.code();
            let mut partition = MetadataResponsePartition { error_code, ..Default::default() };
            downgrade(&mut partition, version, |_| true);
            assert_eq!(partition.error_code, ErrorCode::LeaderNotAvailable.code());
        }
    }

    #[test]
    fn missing_topics_are_created_only_where_client_and_broker_allow_it() {
        let broker = cluster();
        let _response = broker.call(12, request(Some(vec![named("new")])));
        assert!(broker.calls().is_empty(), "the client disabled automatic creation");
        let allowing = MetadataRequest {
            allow_auto_topic_creation: true,
            ..request(Some(vec![named("new"), named("not a name"), named("a")]))
        };
        let response = broker.call(12, allowing);
        assert_eq!(names(&response), [("new", 3), ("not a name", 17), ("a", 0)]);
        assert_eq!(broker.calls().len(), 1);
    }

    #[test]
    fn reports_authorized_operations_on_request() {
        let broker = cluster();
        let response = broker.call(12, request(Some(vec![named("a"), named("zz")])));
        assert!(response.topics.iter().all(|topic| topic.topic_authorized_operations == i32::MIN));
        let with_operations = MetadataRequest {
            include_topic_authorized_operations: true,
            include_cluster_authorized_operations: true,
            ..request(Some(vec![named("a"), named("zz")]))
        };
        let response = broker.call(10, with_operations);
        // Measured on Kafka 4.4.0.
        assert!(response.topics.iter().all(|topic| topic.topic_authorized_operations == 3576));
        assert_eq!(response.cluster_authorized_operations, 8096);
    }
}
