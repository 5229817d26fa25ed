//! Tests of defaults, overrides and bounds.

use super::*;
use crate::handlers::testing::TestBroker;

const GROUP: i32 = 32;

fn statics(pairs: &[(&str, &str)]) -> StaticConfigs {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn of(broker: &TestBroker, group: &str) -> ShareGroupSettings {
    broker.core.share_settings.group(&broker.core.metadata().image, group)
}

#[test]
fn a_group_has_its_own_configs_or_else_the_brokers() {
    let broker = TestBroker::with_configs(&[("group.share.delivery.count.limit", "7")]);
    for (key, value) in [
        ("share.auto.offset.reset", "by_duration:P1DT0.5S"),
        ("share.isolation.level", " read_committed "),
        ("share.record.lock.duration.ms", "20000"),
        ("share.delivery.count.limit", "3"),
        ("share.partition.max.record.locks", "100"),
        ("share.renew.acknowledge.enable", "FALSE"),
    ] {
        broker.set_config(GROUP, "own", key, value);
    }
    let own = ShareGroupSettings {
        offset_reset: OffsetReset::ByDuration(Duration::from_millis(86_400_500)),
        read_committed: true,
        record_lock_duration: Duration::from_secs(20),
        delivery_count_limit: 3,
        max_record_locks: 100,
        renew_enabled: false,
    };
    let defaults = ShareGroupSettings {
        offset_reset: OffsetReset::Latest,
        read_committed: false,
        record_lock_duration: Duration::from_secs(30),
        delivery_count_limit: 7,
        max_record_locks: 2000,
        renew_enabled: true,
    };
    assert_eq!([of(&broker, "own"), of(&broker, "other")], [own, defaults]);
    broker.set_config(GROUP, "own", "share.auto.offset.reset", "earliest");
    assert_eq!(of(&broker, "own").offset_reset, OffsetReset::Earliest);
}

#[test]
fn a_stored_config_is_clamped_to_the_brokers_bounds() {
    let broker = TestBroker::new();
    broker.set_config(GROUP, "g", "share.record.lock.duration.ms", "1000");
    broker.set_config(GROUP, "g", "share.delivery.count.limit", "65538");
    broker.set_config(GROUP, "g", "share.partition.max.record.locks", "9999");
    let group = of(&broker, "g");
    assert_eq!(
        (group.record_lock_duration, group.delivery_count_limit, group.max_record_locks),
        (Duration::from_secs(15), 10, 4000)
    );
}

#[test]
fn contradictory_broker_keys_are_clamped_with_a_warning() {
    assert_eq!(ShareSettings::warnings(&StaticConfigs::new()), [""; 0]);
    let given = statics(&[
        ("group.share.record.lock.duration.ms", "2000"),
        ("group.share.max.session.timeout.ms", "10"),
        ("group.share.max.share.sessions", "5"),
        ("share.coordinator.state.topic.compression.codec", "9"),
    ]);
    let settings = ShareSettings::read(&given);
    assert_eq!(settings.record_lock_duration.default, Duration::from_secs(15));
    assert_eq!(settings.session_timeout.max, Duration::from_secs(45));
    assert_eq!(settings.coordinator.compression, Compression::None.into());
    let warnings = ShareSettings::warnings(&given);
    assert_eq!(warnings.len(), given.len(), "{warnings:?}");
    for key in given.keys() {
        assert!(warnings.iter().any(|warning| warning.starts_with(key)), "{key}: {warnings:?}");
    }
}

#[test]
fn the_state_topic_has_no_more_replicas_than_the_offsets_topic_unless_set() {
    let factor = |pairs: &[(&str, &str)]| {
        ShareSettings::read(&statics(pairs)).coordinator.topic_replication_factor
    };
    let offsets = |factor| ("offsets.topic.replication.factor", factor);
    assert_eq!([factor(&[]), factor(&[offsets("1")]), factor(&[offsets("5")])], [3, 1, 3]);
    let own = ("share.coordinator.state.topic.replication.factor", "3");
    assert_eq!(factor(&[offsets("1"), own]), 3);
}
