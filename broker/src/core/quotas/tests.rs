//! Unit tests of the quota manager, with explicit timestamps.

use std::collections::BTreeMap;

use controller::image::quota::{QuotaEntity, QuotaName};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn quotas(entity: QuotaEntity, values: &[(&str, f64)]) -> ClientQuotas {
    let values = values.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect();
    BTreeMap::from([(entity, values)])
}

fn all_users() -> QuotaEntity {
    QuotaEntity { user: Some(QuotaName::Default), ..QuotaEntity::default() }
}

fn manager(quotas: &ClientQuotas) -> QuotaManager {
    let manager = QuotaManager::new(QuotaWindow::default());
    manager.on_metadata(quotas, &ImageDelta { quotas_changed: true, ..ImageDelta::default() });
    manager
}

fn meter(client_id: &str, request_bytes: usize, started: Instant, took: Duration) -> Meter {
    let meter = Meter {
        user: "ANONYMOUS".into(),
        client_id: client_id.into(),
        request_bytes,
        started,
        handled: AtomicU64::new(STILL_RUNNING),
    };
    meter.stop(started + took);
    meter
}

fn at(seconds: u64) -> Instant {
    Instant(Duration::from_secs(1000 + seconds))
}

#[test]
fn metering_is_on_only_with_a_broker_enforced_quota() {
    let manager = manager(&quotas(all_users(), &[("controller_mutation_rate", 1.0)]));
    assert!(!manager.is_on());
    let changed = ImageDelta { quotas_changed: true, ..ImageDelta::default() };
    let one = quotas(all_users(), &[("producer_byte_rate", 1.0)]);
    manager.on_metadata(&one, &ImageDelta::default());
    assert!(!manager.is_on(), "the delta has no quota changes");
    manager.on_metadata(&one, &changed);
    assert!(manager.is_on());
    manager.on_metadata(&ClientQuotas::new(), &changed);
    assert!(!manager.is_on());
}

#[test]
fn producer_is_throttled_in_proportion_to_its_excess() {
    let manager = manager(&quotas(all_users(), &[("producer_byte_rate", 100.0)]));
    let produce = |bytes, now| manager.on_produced(&meter("c", bytes, now, Duration::ZERO), 1, now);
    assert_eq!(produce(1000, at(0)), Duration::ZERO);
    assert_eq!(produce(500, at(0)), 5 * SECOND);
    assert_eq!(produce(0, at(5)), 5 * SECOND, "usage counts for the whole window");
    // A changed quota applies to usage already recorded.
    let smaller = quotas(all_users(), &[("producer_byte_rate", 50.0)]);
    manager.on_metadata(&smaller, &ImageDelta { quotas_changed: true, ..ImageDelta::default() });
    assert_eq!(produce(0, at(5)), 20 * SECOND);
    assert_eq!(produce(0, at(16)), Duration::ZERO);
}

#[test]
fn user_quota_is_shared_and_client_id_quotas_are_separate() {
    let by_user = manager(&quotas(all_users(), &[("producer_byte_rate", 100.0)]));
    let of_clients = QuotaEntity { client_id: Some(QuotaName::Default), ..QuotaEntity::default() };
    let by_client = manager(&quotas(of_clients, &[("producer_byte_rate", 100.0)]));
    let produce = |manager: &QuotaManager, client| {
        manager.on_produced(&meter(client, 1000, at(0), Duration::ZERO), 1, at(0))
    };
    assert_eq!([produce(&by_user, "a"), produce(&by_user, "b")], [Duration::ZERO, 10 * SECOND]);
    assert_eq!([produce(&by_client, "a"), produce(&by_client, "b")], [Duration::ZERO; 2]);
    assert_eq!(produce(&by_client, "a"), 10 * SECOND);
    let nameless = [produce(&by_client, ""), produce(&by_client, "")];
    assert_eq!(nameless, [Duration::ZERO; 2], "client id quotas ignore an empty client id");
}

#[test]
fn throttled_fetch_is_not_charged() {
    let manager = manager(&quotas(all_users(), &[("consumer_byte_rate", 100.0)]));
    let fetch = |bytes| manager.on_fetched(&meter("c", 0, at(0), Duration::ZERO), bytes, at(0));
    assert_eq!(manager.max_fetch_bytes(&meter("c", 0, at(0), Duration::ZERO)), 1000);
    assert_eq!(fetch(900), Duration::ZERO);
    assert_eq!(fetch(200), SECOND);
    assert_eq!(fetch(100), Duration::ZERO, "the 200 bytes were refunded");
    assert_eq!(fetch(1), Duration::from_millis(10));
}

/// KIP-612.
#[test]
fn connection_rate_is_limited_per_address() {
    let address = |name| QuotaEntity { ip: Some(QuotaName::of(name)), ..QuotaEntity::default() };
    let mut both = quotas(address(None), &[("connection_creation_rate", 1.0)]);
    both.extend(quotas(address(Some("10.0.0.1")), &[("connection_creation_rate", 2.0)]));
    let manager = manager(&both);
    assert!(!manager.is_on(), "a connection quota needs no request metering");
    let served = |last: u8, now| {
        let connects = |_: &u32| manager.on_connection([10, 0, 0, last].into(), || now).is_zero();
        (0..50).filter(connects).count()
    };
    // A burst of ten seconds' quota is allowed, and again once it leaves the window.
    assert_eq!([served(1, at(0)), served(2, at(0)), served(3, at(0))], [20, 10, 10]);
    assert_eq!(served(1, at(0)), 0, "the quota is exhausted");
    assert_eq!(served(1, at(11)), 20);
    let throttle = manager.on_connection([10, 0, 0, 1].into(), || at(11));
    assert!(!throttle.is_zero() && throttle <= SECOND);
}

#[test]
fn request_quota_throttles_for_at_most_one_window() {
    let manager = manager(&quotas(all_users(), &[("request_percentage", 10.0)]));
    let charge = |took, now| manager.charge_handler(&meter("c", 0, now, took), now);
    assert_eq!(charge(SECOND, at(0)), Duration::ZERO, "one second in ten is 10%");
    assert_eq!(charge(Duration::from_millis(50), at(0)), Duration::from_millis(500));
    assert_eq!(charge(9 * SECOND, at(0)), SECOND);
    let producer = meter("c", 0, at(0), SECOND);
    assert_eq!(manager.on_produced(&producer, 0, at(0)), Duration::ZERO, "acks=0");
    assert_eq!(manager.on_produced(&producer, 1, at(0)), SECOND);
    assert_eq!(manager.on_fetched(&meter("c", 0, at(0), SECOND), 0, at(0)), SECOND);
}
