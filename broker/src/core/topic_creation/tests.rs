//! Tests of automatic topic creation.

use std::collections::BTreeMap;

use protocol::RequestBody;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{CreateTopicsRequest, MetadataRequest};

use super::{creatable, is_valid_name};
use crate::core::host::CallError;
use crate::core::{Broker, HandlerConfig};
use crate::handlers::testing::{Call, TestBroker};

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
    let _response = broker
        .call(12, MetadataRequest { topics: Some(topics.collect()), ..MetadataRequest::default() });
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
    let topic = creatable(&broker.core, "__transaction_state");
    let min_isr = topic.configs.iter().find(|config| config.name == "min.insync.replicas");
    assert_eq!((topic.replication_factor, min_isr.unwrap().value.as_deref()), (2, Some("5")));
}

#[test]
fn a_factor_is_lowered_only_after_other_brokers_had_time_to_register() {
    let name = "__consumer_offsets";
    let mut broker = TestBroker::with_configs(&[("highwater.capped.internal.topics", name)]);
    assert!(!super::awaits_brokers(&broker.core, name), "three brokers are enough");
    let config =
        HandlerConfig { offsets_topic_replication_factor: 4, ..broker.core.config.clone() };
    let Broker { cluster_id, host, replicas, lifecycle, .. } = &*broker.core;
    broker.core =
        Broker::new(cluster_id.clone(), config, host.clone(), replicas.clone(), lifecycle.clone());
    super::create_missing(&broker.core, None, &[name.to_owned()]);
    assert!(broker.calls().is_empty());
    broker.clock.advance(3000);
    super::create_missing(&broker.core, None, &[name.to_owned()]);
    assert_eq!(creation(&broker.one_call()).topics[0].replication_factor, 3);
}

#[test]
fn internal_topics_use_their_own_settings() {
    let configs = [("offsets.topic.segment.bytes", "4096"), ("transaction.state.log.min.isr", "3")];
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

#[test]
fn share_state_topic_has_no_retention_and_fits_a_small_cluster() {
    let created = |configs: &[(&str, &str)]| {
        let topic = creatable(&TestBroker::with_configs(configs).core, "__share_group_state");
        let configs = topic.configs.into_iter().map(|it| (it.name, it.value.unwrap()));
        (topic.num_partitions, topic.replication_factor, BTreeMap::from_iter(configs))
    };
    let expected = [
        ("cleanup.policy", "delete"),
        ("compression.type", "producer"),
        ("min.insync.replicas", "2"),
        ("retention.bytes", "-1"),
        ("retention.ms", "-1"),
        ("segment.bytes", "104857600"),
    ];
    let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(created(&[]), (50, 3, expected.into()));

    let (_, replicas, configs) = created(&[("offsets.topic.replication.factor", "1")]);
    assert_eq!((replicas, configs["min.insync.replicas"].as_str()), (1, "1"));

    // Three brokers are registered.
    let capped = ("highwater.capped.internal.topics", "__consumer_offsets");
    let cap = |configs: &[(&str, &str)]| {
        super::replica_cap(&TestBroker::with_configs(configs).core, "__share_group_state")
    };
    assert_eq!(cap(&[capped]), Some(3));
    assert_eq!(cap(&[capped, (super::SHARE_STATE_REPLICAS, "3")]), None);
}
