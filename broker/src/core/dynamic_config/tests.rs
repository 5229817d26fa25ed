//! Tests of what dynamic configs do to a running broker.

use controller::records::{Config, MetadataRecord};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::{ConsumerGroupHeartbeatRequest, DescribeProducersRequest};
use protocol::records::{BatchBuilder, Compression, ProducerStamp};
use protocol::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::*;
use crate::handlers::testing::{NOW_MS, TestBroker, batch, produce};

const TOPIC: i32 = 2;
const BROKER: i32 = 4;
const GROUP: i32 = 32;

fn produce_error(broker: &TestBroker, batch: bytes::Bytes) -> ErrorCode {
    let response = broker.call(9, produce(1, "t", &[(0, batch)]));
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
}

/// Ticks the broker after `millis`, and counts the producers that partition `t-0` still knows.
fn producers_after(broker: &TestBroker, millis: u64) -> usize {
    broker.clock.run(millis);
    broker.core.host.clock.now();
    broker.clock.run(0);
    broker.core.on_tick();
    let topic = TopicRequest { name: "t".into(), partition_indexes: vec![0], ..Default::default() };
    let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
    broker.call(0, request).topics[0].partitions[0].active_producers.len()
}

#[test]
fn idle_producers_expire_at_the_configured_age() {
    let broker = TestBroker::with_configs(&[
        ("producer.id.expiration.ms", "10000"),
        ("producer.id.expiration.check.interval.ms", "1000"),
    ]);
    broker.add_topic("t", 1, &[(1, &[1])]);
    for (id, age_ms) in [(1, 10_000), (2, 9_999), (3, 0)] {
        let stamp = ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: 0 };
        assert_eq!(produce_error(&broker, batch(&[NOW_MS - age_ms], stamp)), ErrorCode::None);
    }
    assert_eq!(producers_after(&broker, 999), 3, "the check is not due");
    assert_eq!(producers_after(&broker, 1), 2);
    broker.set_config(BROKER, "", "producer.id.expiration.ms", "5000");
    assert_eq!(producers_after(&broker, 1000), 1);
}

#[test]
fn max_decompressed_message_bytes_limits_each_compressed_record() {
    let broker = TestBroker::with_configs(&[("max.decompressed.message.bytes", "500")]);
    broker.add_topic("t", 1, &[(1, &[1])]);
    let compressed = || {
        let mut builder = BatchBuilder::new(Offset::ZERO).compression(Compression::Gzip);
        builder.append(NOW_MS, None, Some(&[0; 1000]), []).unwrap();
        builder.build().unwrap()
    };
    assert_eq!(produce_error(&broker, compressed()), ErrorCode::InvalidRecord);
    broker.set_config(TOPIC, "t", "max.decompressed.message.bytes", "2000");
    assert_eq!(produce_error(&broker, compressed()), ErrorCode::None);
}

#[test]
fn dynamic_assignment_interval_applies_to_groups_without_their_own() {
    let broker = TestBroker::new();
    broker.add_topic("t", 1, &[(1, &[1])]);
    broker.add_topic("__consumer_offsets", 2, &[(1, &[1])]);
    broker.core.on_tick();
    // The clock is frozen, so a second member gets a new epoch only if the interval is 0.
    let reassigns = |group: &str| {
        let [first, second] = ["a", "b"].map(|member| {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: group.to_owned(),
                member_id: member.to_owned(),
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec!["t".to_owned()]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            broker.call(1, request).member_epoch
        });
        second > first
    };
    assert!(!reassigns("before"));
    broker.set_config(BROKER, "", "group.consumer.assignment.interval.ms", "0");
    broker.set_config(GROUP, "own", "consumer.assignment.interval.ms", "1000");
    assert!(reassigns("after") && !reassigns("own"));
}

#[test]
fn dynamic_assignment_interval_applies_to_share_groups() {
    let broker = TestBroker::new();
    broker.add_topic("__consumer_offsets", 2, &[(1, &[1])]);
    broker.core.on_tick();
    let reassigns = |group: &str| {
        let [first, second] = ["a", "b"].map(|member| {
            let request = protocol::messages::ShareGroupHeartbeatRequest {
                group_id: group.to_owned(),
                member_id: member.to_owned(),
                subscribed_topic_names: Some(vec!["t".to_owned()]),
                ..Default::default()
            };
            broker.call(1, request).member_epoch
        });
        second > first
    };
    assert!(!reassigns("before"));
    broker.set_config(BROKER, "", "group.share.assignment.interval.ms", "0");
    assert!(reassigns("after"));
}

#[test]
fn debug_output_of_a_broker_hides_secrets() {
    let broker = TestBroker::with_configs(&[("ssl.key.password", "hush")]);
    broker.set_config(BROKER, "1", "listener.name.ssl.ssl.keystore.key", "hush");
    assert!(!format!("{:?}", broker.core).contains("hush"));
}

#[test]
fn each_new_value_without_effect_warns_once_without_being_quoted() {
    let mut image = ClusterImage::default();
    let mut commit = |configs: &[(i32, &str, &str)]| {
        let record = |(resource_type, name, key): &(i32, &str, &str)| {
            MetadataRecord::from(Config {
                resource_type: *resource_type,
                resource_name: (*name).to_owned(),
                key: (*key).to_owned(),
                value: Some("7".to_owned()),
            })
        };
        let records: Vec<MetadataRecord> = configs.iter().map(record).collect();
        let (before, mut delta) = (image.clone(), ImageDelta::default());
        image.apply_batch(before.offset().next(), LeaderEpoch(1), &records, &mut delta).unwrap();
        warnings(NodeId(1), &StaticConfigs::new(), &before, &image, &delta)
    };
    let warned = commit(&[
        (BROKER, "", "num.io.threads"),
        (BROKER, "", "leader.replication.throttled.rate"),
        (BROKER, "1", "no.such.key"),
        (BROKER, "1", "num.recovery.threads.per.data.dir"),
        (BROKER, "1", "num.replica.fetchers"),
        (BROKER, "2", "background.threads"),
        (GROUP, "g\n", "streams.session.timeout.ms"),
        (TOPIC, "a", "remote.copy.lag.ms"),
        (TOPIC, "a", "retention.ms"),
        (TOPIC, "b", "remote.copy.lag.ms"),
    ]);
    let expected = [
        r#"no.such.key of broker "1" is not known and is ignored"#,
        "num.io.threads of all brokers is accepted but has no effect",
        "num.recovery.threads.per.data.dir of broker \"1\" has no effect; set it in the properties \
         file and restart",
        r#"remote.copy.lag.ms of topic "a" and 1 more is accepted but has no effect"#,
        r#"streams.session.timeout.ms of group "g\n" is accepted but has no effect"#,
    ];
    assert_eq!(warned, expected.map(|text| format!("dynamic configuration {text}")));
    assert_eq!(commit(&[(TOPIC, "a", "segment.ms")]), Vec::<String>::new());
    for (broker, key, count) in [
        ("", "listener.name.plaintext.max.connections", 0),
        ("", "listener.name.typo.max.connections", 1),
        ("", "unclean.leader.election.enable", 0),
        ("1", "unclean.leader.election.enable", 1),
    ] {
        assert_eq!(commit(&[(BROKER, broker, key)]).len(), count, "{key} of {broker:?}");
    }
}

#[test]
fn a_tiered_topic_warns_on_a_broker_without_tiered_storage() {
    let warns = |value, system: &str| {
        let statics = [("remote.log.storage.system.enable".to_owned(), system.to_owned())].into();
        problem(&ConfigResource::topic("t"), "remote.storage.enable", value, &statics).is_some()
    };
    assert!(warns("true", "false"));
    assert!(!warns("true", "true") && !warns("false", "false"));
}
