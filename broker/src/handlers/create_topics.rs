//! CreateTopics and automatic topic creation.
//!
//! A client's request is forwarded to the controller, which responds once the topics are committed.
//! This broker's metadata may lag briefly; as in Kafka, a Metadata request in that window gets
//! `UNKNOWN_TOPIC_OR_PARTITION` and the client retries. The controller handles the version
//! differences: v4 accepts -1 for defaults, v5 returns configs, v7 returns topic ids.
//!
//! Automatic creation, triggered by Metadata and FindCoordinator, is asynchronous, with at most one
//! request in flight per topic. Ordinary topics use this broker's `num.partitions` and
//! `default.replication.factor`. Internal topics have their own settings and are created whenever a
//! coordinator needs them, regardless of `auto.create.topics.enable`.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::forward;
use crate::core::host::CallError;
use crate::core::internal_topics::{GROUP_TOPIC, TRANSACTION_TOPIC};
use crate::core::reply::Responder;
use crate::core::{Broker, CallContext};

/// The CreateTopics version used for automatic creation.
const AUTO_CREATE_VERSION: i16 = 7;
/// Keeps partition directory names within the file name limit.
const MAX_NAME_LENGTH: usize = 249;
/// How long after its start a broker waits for others before it lowers a replication factor.
const CAP_DELAY: Duration = Duration::from_secs(3);

pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: CreateTopicsRequest,
    reply: Responder,
) {
    forward::to_controller(core, context, request.into(), reply);
}

/// A topic name has 1 to 249 letters, digits, dots, dashes or underscores, and is not `.` or `..`.
pub(super) fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=MAX_NAME_LENGTH).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(is_allowed)
}

/// Starts creating the topics that have no request in flight. Clients poll Metadata for the result.
/// Without a `client`, the request is the broker's own and needs no permission.
pub(super) fn create_missing(core: &Arc<Broker>, client: Option<&CallContext>, names: &[String]) {
    let ready: Vec<&String> = names.iter().filter(|name| !awaits_brokers(core, name)).collect();
    let mut topics: Vec<String> = Vec::new();
    {
        let mut creating = core.creating_topics.lock();
        for name in ready {
            if is_valid_name(name) && creating.insert(name.clone()) {
                topics.push(name.clone());
            }
        }
    }
    if topics.is_empty() {
        return;
    }
    let timeout = core.config.request_timeout;
    let request = CreateTopicsRequest {
        topics: topics.iter().map(|name| creatable(core, name)).collect(),
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        ..CreateTopicsRequest::default()
    };
    let creating = core.creating_topics.clone();
    let on_response = Box::new(move |result: Result<ResponseBody, CallError>| {
        {
            let mut creating = creating.lock();
            for name in &topics {
                creating.remove(name);
            }
        }
        log_result(&topics, result);
    });
    let body = RequestBody::CreateTopics(request);
    let timeout = timeout.max(Duration::from_millis(1));
    let (controller, version) = (&core.host.controller, AUTO_CREATE_VERSION);
    match client {
        Some(context) => {
            let client = core.quotas.client_identity(context);
            controller.forward(client, &context.peer, version, body, timeout, on_response);
        }
        None => controller.call(None, version, body, timeout, on_response),
    }
}

fn log_result(topics: &[String], result: Result<ResponseBody, CallError>) {
    let response: CreateTopicsResponse = match result {
        Ok(ResponseBody::CreateTopics(response)) => response,
        Ok(_) => return tracing::error!(?topics, "unexpected response type from the controller"),
        Err(error) => {
            return tracing::warn!(?topics, %error, "automatic topic creation request failed");
        }
    };
    for topic in response.topics {
        match ErrorCode::from_code(topic.error_code) {
            ErrorCode::None => tracing::info!(topic = topic.name, "topic created automatically"),
            ErrorCode::TopicAlreadyExists => {}
            error => tracing::warn!(
                topic = topic.name,
                error = error.kafka_name(),
                message = topic.error_message,
                "automatic topic creation failed"
            ),
        }
    }
}

/// The number of registered brokers, if it limits the replicas of this internal topic.
fn replica_cap(core: &Broker, name: &str) -> Option<i16> {
    let topics = super::describe_configs::broker_value(core, "highwater.capped.internal.topics")?;
    let brokers = i16::try_from(core.metadata().image.brokers().count()).ok()?;
    topics.split(',').any(|topic| topic.trim() == name).then_some(brokers.max(1))
}

/// The key and value of an internal topic's replication factor, if the cap lowers it.
fn lowered_factor(core: &Broker, name: &str) -> Option<(&'static str, i16)> {
    let config = &core.config;
    let (key, configured) = match name {
        GROUP_TOPIC => {
            ("offsets.topic.replication.factor", config.offsets_topic_replication_factor)
        }
        TRANSACTION_TOPIC => (
            "transaction.state.log.replication.factor",
            config.transaction_topic_replication_factor,
        ),
        _ => return None,
    };
    (replica_cap(core, name)? < configured).then_some((key, configured))
}

/// Whether brokers that were started together with this one may still register. A client that races
/// them would otherwise fix the topic's replicas at too few.
fn awaits_brokers(core: &Broker, name: &str) -> bool {
    lowered_factor(core, name).is_some()
        && core.host.clock.now().monotonic.since(core.started_at) < CAP_DELAY
}

fn creatable(core: &Broker, name: &str) -> CreatableTopic {
    let config = &core.config;
    let broker_value = |key: &str| super::describe_configs::broker_value(core, key);
    let cap = replica_cap(core, name);
    let capped = |replicas: i16| cap.map_or(replicas, |cap| cap.min(replicas));
    let min_isr = broker_value("transaction.state.log.min.isr")
        .map(|text| text.parse().map_or(text, |replicas| capped(replicas).to_string()));
    let (num_partitions, replication_factor, configs) = match name {
        GROUP_TOPIC => (
            config.offsets_topic_partitions,
            capped(config.offsets_topic_replication_factor),
            vec![
                ("cleanup.policy", Some("compact".to_owned())),
                ("compression.type", Some("producer".to_owned())),
                ("segment.bytes", broker_value("offsets.topic.segment.bytes")),
            ],
        ),
        TRANSACTION_TOPIC => (
            config.transaction_topic_partitions,
            capped(config.transaction_topic_replication_factor),
            vec![
                ("cleanup.policy", Some("compact".to_owned())),
                ("compression.type", Some("uncompressed".to_owned())),
                ("min.insync.replicas", min_isr),
                ("segment.bytes", broker_value("transaction.state.log.segment.bytes")),
                ("unclean.leader.election.enable", Some("false".to_owned())),
            ],
        ),
        _ => (config.num_partitions, config.default_replication_factor, Vec::new()),
    };
    if let Some((key, configured)) = lowered_factor(core, name) {
        tracing::warn!(
            "creating {name} with {replication_factor} replica(s) instead of {configured}, because \
             no more brokers are registered; it will not gain replicas later, so set {key} if the \
             cluster has more brokers"
        );
    }
    let configs = configs.into_iter().filter_map(|(key, value)| {
        Some(CreatableTopicConfig {
            name: key.to_owned(),
            value: Some(value?),
            ..CreatableTopicConfig::default()
        })
    });
    CreatableTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor,
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use protocol::RequestBody;
    use protocol::messages::metadata_request::MetadataRequestTopic;
    use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, MetadataRequest};

    use super::is_valid_name;
    use crate::core::host::CallError;
    use crate::core::{Broker, HandlerConfig};
    use crate::handlers::testing::{Call, TestBroker, response_of};

    fn creation(call: &Call) -> &CreateTopicsRequest {
        match &call.request {
            RequestBody::CreateTopics(request) => request,
            other => panic!("expected CreateTopics, got {other:?}"),
        }
    }

    fn request_metadata(broker: &TestBroker, names: &[&str]) {
        let topics = names.iter().map(|name| MetadataRequestTopic {
            name: Some((*name).to_owned()),
            ..MetadataRequestTopic::default()
        });
        let _response = broker.call(
            12,
            MetadataRequest { topics: Some(topics.collect()), ..MetadataRequest::default() },
        );
    }

    #[test]
    fn validates_topic_names() {
        for good in ["a", "A.b_c-9", "...", &"x".repeat(249)] {
            assert!(is_valid_name(good), "{good}");
        }
        for bad in ["", ".", "..", "a b", "a/b", "ä", &"x".repeat(250)] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }

    #[test]
    fn relays_controller_response() {
        let broker = TestBroker::new();
        let inbox = broker.send(7, CreateTopicsRequest::default());
        broker.one_call().respond(CreateTopicsResponse::default());
        response_of::<CreateTopicsRequest>(&inbox, 7);
    }

    #[test]
    fn one_auto_creation_in_flight_per_topic() {
        let broker = TestBroker::new();
        request_metadata(&broker, &["new", "not a name"]);
        let first = broker.one_call();
        let topic = &creation(&first).topics[..];
        assert_eq!(topic.len(), 1);
        assert_eq!(
            (topic[0].name.as_str(), topic[0].num_partitions, topic[0].replication_factor),
            ("new", 4, 2)
        );
        request_metadata(&broker, &["new", "other"]);
        let second = broker.one_call();
        assert_eq!(creation(&second).topics.len(), 1);
        assert_eq!(creation(&second).topics[0].name, "other");
        first.fail(CallError::TimedOut);
        request_metadata(&broker, &["new", "other"]);
        let third = broker.one_call();
        assert_eq!(creation(&third).topics.len(), 1);
        assert_eq!(creation(&third).topics[0].name, "new");
    }

    #[test]
    fn a_capped_internal_topic_needs_no_more_than_the_registered_brokers() {
        let broker = TestBroker::with_configs(&[
            ("highwater.capped.internal.topics", "__transaction_state"),
            ("transaction.state.log.min.isr", "5"),
        ]);
        assert_eq!(super::replica_cap(&broker.core, "__consumer_offsets"), None);
        let topic = super::creatable(&broker.core, "__transaction_state");
        let min_isr = topic.configs.iter().find(|config| config.name == "min.insync.replicas");
        assert_eq!((topic.replication_factor, min_isr.unwrap().value.as_deref()), (2, Some("3")));
    }

    #[test]
    fn a_factor_is_lowered_only_after_other_brokers_had_time_to_register() {
        let name = "__consumer_offsets";
        let mut broker = TestBroker::with_configs(&[("highwater.capped.internal.topics", name)]);
        assert!(!super::awaits_brokers(&broker.core, name), "three brokers are enough");
        let config =
            HandlerConfig { offsets_topic_replication_factor: 4, ..broker.core.config.clone() };
        let Broker { cluster_id, host, replicas, lifecycle, .. } = &*broker.core;
        broker.core = Broker::new(
            cluster_id.clone(),
            config,
            host.clone(),
            replicas.clone(),
            lifecycle.clone(),
        );
        super::create_missing(&broker.core, None, &[name.to_owned()]);
        assert!(broker.calls().is_empty());
        broker.clock.advance(3000);
        super::create_missing(&broker.core, None, &[name.to_owned()]);
        assert_eq!(creation(&broker.one_call()).topics[0].replication_factor, 3);
    }

    #[test]
    fn internal_topics_use_their_own_settings() {
        let configs =
            [("offsets.topic.segment.bytes", "4096"), ("transaction.state.log.min.isr", "3")];
        let broker = TestBroker::with_configs(&configs);
        request_metadata(&broker, &["__consumer_offsets", "__transaction_state"]);
        let call = broker.one_call();
        let topics = &creation(&call).topics;
        let settings = |at: usize| {
            let topic = &topics[at];
            let configs: BTreeMap<&str, &str> = topic
                .configs
                .iter()
                .map(|config| (config.name.as_str(), config.value.as_deref().unwrap_or("null")))
                .collect();
            (topic.num_partitions, topic.replication_factor, configs)
        };
        let offsets = BTreeMap::from([
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("segment.bytes", "4096"),
        ]);
        assert_eq!(settings(0), (5, 3, offsets));
        let transactions = BTreeMap::from([
            ("cleanup.policy", "compact"),
            ("compression.type", "uncompressed"),
            ("min.insync.replicas", "3"),
            ("segment.bytes", "104857600"),
            ("unclean.leader.election.enable", "false"),
        ]);
        assert_eq!(settings(1), (7, 2, transactions));
    }
}
