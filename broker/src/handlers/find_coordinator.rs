//! FindCoordinator: returns the leader of the internal topic partition that a group id,
//! transactional id or share partition hashes to.
//!
//! v0 supports only groups, v1 adds key types and an error message, v3 is flexible, v4 batches
//! keys, v5 adds transaction errors that this broker never returns, and v6 adds share
//! partitions. An unknown key type gets `INVALID_REQUEST`, and so does a share partition key that is
//! not `group:topicId:partition`. Validating an empty group id is left to the coordinator.
//!
//! The internal topic is created on demand. Until the partition has a reachable leader, the result
//! is the retriable `COORDINATOR_NOT_AVAILABLE`.

use std::borrow::Cow;
use std::sync::Arc;

use coordinator::share_state::SharePartitionKey;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::{ApiKey, ErrorCode, NodeId};
use security::acl::{Access, Operation, ResourceType};

use crate::core::internal_topics::{
    GROUP_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC, partition_of,
};
use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::Responder;
use crate::core::topic_creation::create_missing;
use crate::core::{Broker, CallContext};

/// The first version that batches keys.
const FIRST_BATCHED: i16 = 4;
const FIRST_WITH_SHARE_KEYS: i16 = 6;

/// The coordinator's node id, host and port.
type LookupResult = Result<(NodeId, Arc<str>, u16), ErrorCode>;

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: FindCoordinatorRequest,
    reply: Responder,
) {
    let metadata = core.metadata();
    let access = core.access(context, ApiKey::FindCoordinator);
    let mut has_keys = false;
    let mut find = |key: &str| {
        if let Some(access) = &access {
            authorize(access, context.api_version, request.key_type, key)?;
        }
        let key = canonical(context.api_version, request.key_type, key)?;
        has_keys = true;
        find(&metadata, &context.listener, request.key_type, &key)
    };
    let response = if context.api_version >= FIRST_BATCHED {
        let coordinators =
            request.coordinator_keys.iter().map(|key| by_key(key, find(key), request.key_type));
        let coordinators = coordinators.collect();
        FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() }
    } else {
        single(find(&request.key), context.api_version)
    };
    if has_keys
        && let Some(topic) = topic_of(request.key_type)
        && metadata.image.topic_by_name(topic).is_none()
    {
        create_missing(core, None, &[topic.to_owned()]);
    }
    super::respond(reply, response);
}

fn authorize(access: &Access, version: i16, key_type: i8, key: &str) -> Result<(), ErrorCode> {
    let (operation, kind, name) = match key_type {
        0 => (Operation::Describe, ResourceType::Group, key),
        1 => (Operation::Describe, ResourceType::TransactionalId, key),
        2 if version >= FIRST_WITH_SHARE_KEYS => {
            (Operation::ClusterAction, ResourceType::Cluster, security::acl::CLUSTER_NAME)
        }
        _ => return Ok(()),
    };
    if access.authorize(operation, kind, name) { Ok(()) } else { Err(kind.error()) }
}

/// The form of a key that is hashed.
fn canonical(version: i16, key_type: i8, key: &str) -> Result<Cow<'_, str>, ErrorCode> {
    if topic_of(key_type) != Some(SHARE_STATE_TOPIC) {
        return Ok(key.into());
    }
    let parsed = SharePartitionKey::parse(key).filter(|_| version >= FIRST_WITH_SHARE_KEYS);
    parsed.map(|key| key.to_string().into()).ok_or(ErrorCode::InvalidRequest)
}

/// The internal topic for this coordinator type.
fn topic_of(key_type: i8) -> Option<&'static str> {
    match key_type {
        0 => Some(GROUP_TOPIC),
        1 => Some(TRANSACTION_TOPIC),
        2 => Some(SHARE_STATE_TOPIC),
        _ => None,
    }
}

fn find(metadata: &MetadataCache, listener: &str, key_type: i8, key: &str) -> LookupResult {
    let topic = topic_of(key_type).ok_or(ErrorCode::InvalidRequest)?;
    let unavailable = ErrorCode::CoordinatorNotAvailable;
    let topic = metadata.image.topic_by_name(topic).ok_or(unavailable)?;
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let index = partition_of(key, count).ok_or(unavailable)?;
    let partition = topic.partitions.get(&index).ok_or(unavailable)?;
    let (host, port) = metadata.endpoint(partition.leader, listener).ok_or(unavailable)?;
    Ok((partition.leader, host, port))
}

/// Kafka's key types: group, transaction and share.
const KEY_TYPES: std::ops::RangeInclusive<i8> = 0..=2;

fn by_key(key: &str, found: LookupResult, key_type: i8) -> Coordinator {
    match found {
        Ok((node, host, port)) => Coordinator {
            key: key.to_owned(),
            node_id: node.get(),
            host: host.to_string(),
            port: i32::from(port),
            ..Coordinator::default()
        },
        Err(error) => Coordinator {
            key: key.to_owned(),
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message: Some(match error {
                _ if !KEY_TYPES.contains(&key_type) => {
                    format!("unknown coordinator type {key_type}")
                }
                ErrorCode::ClusterAuthorizationFailed => {
                    "finding a share coordinator requires ClusterAction on the cluster".to_owned()
                }
                _ => String::new(),
            }),
            ..Coordinator::default()
        },
    }
}

fn single(found: LookupResult, version: i16) -> FindCoordinatorResponse {
    // From v1 the message is the error name, even on success, as in Kafka.
    let message = |error: ErrorCode| (version >= 1).then(|| error.kafka_name().to_owned());
    match found {
        Ok((node, host, port)) => FindCoordinatorResponse {
            error_message: message(ErrorCode::None),
            node_id: node.get(),
            host: host.to_string(),
            port: i32::from(port),
            ..FindCoordinatorResponse::default()
        },
        Err(error) => FindCoordinatorResponse {
            error_code: error.code(),
            error_message: message(error),
            node_id: -1,
            port: -1,
            ..FindCoordinatorResponse::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use protocol::RequestBody;
    use protocol::messages::{CreateTopicsResponse, FindCoordinatorRequest};

    use super::*;
    use crate::handlers::testing::TestBroker;

    fn batched(key_type: i8, keys: &[&str]) -> FindCoordinatorRequest {
        FindCoordinatorRequest {
            key_type,
            coordinator_keys: keys.iter().map(|key| (*key).to_owned()).collect(),
            ..FindCoordinatorRequest::default()
        }
    }

    #[test]
    fn coordinator_is_unavailable_while_topic_is_created_once() {
        let broker = TestBroker::new();
        for _ in 0..2 {
            let response = broker.call(4, batched(0, &["g", "h"]));
            let errors: Vec<i16> =
                response.coordinators.iter().map(|found| found.error_code).collect();
            assert_eq!(errors, [15, 15]);
            assert_eq!((response.coordinators[0].node_id, response.coordinators[0].port), (-1, -1));
        }
        let call = broker.one_call();
        assert!(matches!(&call.request, RequestBody::CreateTopics(request)
                if request.topics[0].name == "__consumer_offsets"));
        call.respond(CreateTopicsResponse::default());
    }

    #[test]
    fn returns_partition_leader_on_client_listener() {
        let broker = TestBroker::new();
        broker.add_topic("__consumer_offsets", 7, &[(1, &[1]), (2, &[2]), (3, &[3]), (-1, &[3])]);
        let by_partition = |requested: i32| {
            let keys = (0..100).map(|at| format!("g{at}"));
            keys.into_iter().find(|key| partition_of(key, 4) == Some(requested)).unwrap()
        };
        let keys: Vec<String> = (0..4).map(by_partition).collect();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let response = broker.call(4, batched(0, &keys));
        let found: Vec<(&str, i32, &str, i32, i16)> = response
            .coordinators
            .iter()
            .map(|f| (f.key.as_str(), f.node_id, f.host.as_str(), f.port, f.error_code))
            .collect();
        assert_eq!(
            found,
            [
                (keys[0], 1, "host1", 9091, 0),
                (keys[1], 2, "host2", 9092, 0),
                // Fenced, and without a leader.
                (keys[2], -1, "", -1, 15),
                (keys[3], -1, "", -1, 15),
            ]
        );
        assert!(broker.calls().is_empty());
    }

    #[test]
    fn unbatched_response_has_message_from_v1() {
        let broker = TestBroker::new();
        broker.add_topic("__consumer_offsets", 7, &[(2, &[2])]);
        for version in 0..4 {
            let request =
                FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
            let response = broker.call(version, request);
            assert_eq!((response.error_code, response.node_id, response.port), (0, 2, 9092));
            let message = response.error_message.as_deref();
            assert_eq!(message, (version >= 1).then_some("NONE"), "version {version}");
        }
    }

    #[test]
    fn unknown_key_type_or_malformed_key_is_invalid_and_creates_no_topic() {
        let broker = TestBroker::new();
        for key_type in [2, 9] {
            let response = broker.call(6, batched(key_type, &["x"]));
            assert_eq!(response.coordinators[0].error_code, ErrorCode::InvalidRequest.code());
        }
        assert!(broker.call(4, batched(0, &[])).coordinators.is_empty());
        assert!(broker.calls().is_empty());
    }
}
