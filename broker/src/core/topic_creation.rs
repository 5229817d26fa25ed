//! Automatic topic creation, triggered by Metadata, FindCoordinator and the persister.
//!
//! Creation is asynchronous, with at most one request in flight per topic. Ordinary topics use this
//! broker's `num.partitions` and `default.replication.factor`. Internal topics have their own
//! settings and are created whenever a coordinator needs them, regardless of
//! `auto.create.topics.enable`.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::host::CallError;
use super::internal_topics::{
    GROUP_TOPIC, SHARE_STATE_CONFIGS, SHARE_STATE_TOPIC, TRANSACTION_TOPIC,
};
use super::{Broker, CallContext};

#[cfg(test)]
mod tests;

/// The CreateTopics version used for automatic creation.
const AUTO_CREATE_VERSION: i16 = 7;
/// Keeps partition directory names within the file name limit.
const MAX_NAME_LENGTH: usize = 249;
/// How long after its start a broker waits for others before it lowers a replication factor.
const CAP_DELAY: Duration = Duration::from_secs(3);
pub(super) const CAPPED_TOPICS: &str = "highwater.capped.internal.topics";
const SHARE_STATE_REPLICAS: &str = "share.coordinator.state.topic.replication.factor";

/// A topic name has 1 to 249 letters, digits, dots, dashes or underscores, and is not `.` or `..`.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=MAX_NAME_LENGTH).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(is_allowed)
}

/// Starts creating the topics that have no request in flight. Clients poll Metadata for the result.
/// Without a `client`, the request is the broker's own and needs no permission.
pub(crate) fn create_missing(core: &Arc<Broker>, client: Option<&CallContext>, names: &[String]) {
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
pub(super) fn replica_cap(core: &Broker, name: &str) -> Option<i16> {
    let topics = core.config_value(CAPPED_TOPICS)?;
    let brokers = i16::try_from(core.metadata().image.brokers().count()).ok()?;
    // Unless it is set, the share coordinator's factor follows the group coordinator's.
    let follows_groups = name == SHARE_STATE_TOPIC && !is_set(core, SHARE_STATE_REPLICAS);
    let is_capped = |topic: &str| topic == name || follows_groups && topic == GROUP_TOPIC;
    topics.split(',').map(str::trim).any(is_capped).then_some(brokers.max(1))
}

fn is_set(core: &Broker, key: &str) -> bool {
    core.replicas.static_configs().contains_key(key)
}

/// The replication factor that the settings give an internal topic.
pub(super) fn configured_factor(core: &Broker, name: &str) -> Option<i16> {
    match name {
        GROUP_TOPIC => Some(core.config.offsets_topic_replication_factor),
        TRANSACTION_TOPIC => Some(core.config.transaction_topic_replication_factor),
        SHARE_STATE_TOPIC => Some(core.share_settings.coordinator.topic_replication_factor),
        _ => None,
    }
}

/// Whether brokers that were started together with this one may still register. Replicas can be added
/// later, but a client that races those brokers would make this one the leader of every partition.
fn awaits_brokers(core: &Broker, name: &str) -> bool {
    let factors = replica_cap(core, name).zip(configured_factor(core, name));
    factors.is_some_and(|(cap, configured)| cap < configured)
        && core.host.clock.now().monotonic.since(core.started_at) < CAP_DELAY
}

fn creatable(core: &Broker, name: &str) -> CreatableTopic {
    let config = &core.config;
    let broker_value = |key: &str| core.config_value(key);
    let cap = replica_cap(core, name);
    let capped = |replicas: i16| cap.map_or(replicas, |cap| cap.min(replicas));
    // A minimum ISR is capped at the partition's replicas (H06), so it rises as they are added.
    let min_isr = broker_value("transaction.state.log.min.isr");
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
        SHARE_STATE_TOPIC => {
            let settings = &core.share_settings.coordinator;
            let replicas = settings.topic_replication_factor;
            let mut configs = vec![
                ("compression.type", Some("producer".to_owned())),
                ("min.insync.replicas", Some(settings.topic_min_isr.min(replicas).to_string())),
                // Otherwise the broker's `log.retention.bytes` could delete current snapshots.
                ("retention.bytes", Some("-1".to_owned())),
                ("segment.bytes", Some(settings.topic_segment_bytes.to_string())),
            ];
            configs.extend(SHARE_STATE_CONFIGS.map(|(key, value)| (key, Some(value.to_owned()))));
            (settings.topic_partitions, capped(replicas), configs)
        }
        _ => (config.num_partitions, config.default_replication_factor, Vec::new()),
    };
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
