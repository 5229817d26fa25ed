//! Injects faults into every served version of every API.

use std::collections::BTreeSet;

use serde_json::Value;

use super::*;
use crate::core::client_faults::is_client_api;
use crate::handlers::test_requests::{self, Path, codes, exchange, request};

/// APIs that name partitions but have no error field for them.
const WITHOUT_PARTITION_ERRORS: [ApiKey; 2] =
    [ApiKey::DescribeLogDirs, ApiKey::ListPartitionReassignments];

fn every_version() -> impl Iterator<Item = (ApiKey, i16)> {
    test_requests::every_version().filter(|(api, _)| is_client_api(*api))
}

/// Leaves out the APIs whose partition errors need an open session. `share_fetch` tests them.
fn without_sessions() -> impl Iterator<Item = (ApiKey, i16)> {
    every_version().filter(|(api, _)| !matches!(api, ApiKey::ShareFetch | ApiKey::ShareAcknowledge))
}

/// A broker with topics `t0` and `t1`. It has no replicas, so no request changes it.
fn fixture() -> TestBroker {
    let broker = TestBroker::new();
    broker.add_topic("t0", 1, &[(2, &[2]), (2, &[2])]);
    broker.add_topic("t1", 2, &[(2, &[2]), (2, &[2])]);
    broker
}

#[test]
fn an_unfiltered_error_fails_the_whole_request_without_reaching_a_handler() {
    let broker = fixture();
    for (api, version) in without_sessions() {
        let request = request(api, version, false);
        let counter = inject(&broker, 9, &[(any(), Effect::ErrorBefore(ERROR))]);
        broker.send(version, request.clone());
        assert!(broker.calls().is_empty(), "{api} v{version} reached the controller");
        let (response, _) = exchange(&broker, version, &request);
        let codes = codes(&response);
        let failed: Vec<_> = codes.iter().filter(|(_, code)| *code == ERROR).collect();
        // Every other field is a success that leads to a failed one.
        let is_explained = |(path, code): &(Path, i16)| {
            [0, ERROR].contains(code) && failed.iter().any(|(below, _)| below.starts_with(path))
        };
        assert!(
            !failed.is_empty() && codes.iter().all(is_explained),
            "{api} v{version}: {response}"
        );
        assert_eq!(counter.total(), 2, "{api} v{version}");
    }
}

/// Checks that exactly the entries named by `wanted` fail. `others` are their siblings.
fn check_filtered(api: ApiKey, before: &Value, after: &Value, wanted: &[&str], others: &[&str]) {
    let context = format!("{api} {wanted:?}:\n{before}\n{after}");
    let has = |path: &Path, name: &&str| path.iter().any(|step| step == name);
    let actual = codes(after);
    let failed: Vec<&Path> = actual.iter().filter(|one| one.1 == ERROR).map(|one| &one.0).collect();
    assert!(!failed.is_empty(), "{context}");
    assert_eq!(failed.iter().collect::<BTreeSet<_>>().len(), failed.len(), "{context}");
    // A response to a request for one group does not repeat its id.
    let is_implied = wanted == ["g0"] || WITHOUT_PARTITION_ERRORS.contains(&api);
    for path in &failed {
        assert!(!others.iter().any(|name| has(path, name)), "{context}");
        assert!(is_implied || wanted.iter().all(|name| has(path, name)), "{context}");
        assert!(actual.iter().all(|one| one.0 != **path || one.1 == ERROR), "{context}");
    }
    for entry in codes(before) {
        if !failed.iter().any(|path| entry.0.starts_with(path)) && !entry.0.is_empty() {
            let leads_to_failure = failed.iter().any(|path| path.starts_with(&entry.0));
            assert!(leads_to_failure || actual.contains(&entry), "{entry:?} of {context}");
            let is_wanted = wanted.iter().all(|name| has(&entry.0, name));
            assert!(leads_to_failure || !is_wanted, "{entry:?} of {context}");
        }
    }
}

/// The APIs in whose responses an error of the group, such as `NOT_COORDINATOR`, hides the others.
const SHARE_OFFSET_APIS: [ApiKey; 3] = [
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::DeleteShareGroupOffsets,
];

/// Like [`fixture`], but it coordinates groups and their share state.
fn coordinator() -> TestBroker {
    let broker = fixture();
    broker.add_topic("__consumer_offsets", 7, &[(1, &[1])]);
    broker.add_share_state_topic(9, &[(1, &[1])]);
    for _ in 0..3 {
        broker.core.on_tick();
    }
    broker
}

#[test]
fn a_filtered_error_fails_only_the_matching_entries() {
    let (plain, coordinator) = (fixture(), coordinator());
    let topic = |name: &str| Filter { topic: Some(name.into()), ..any() };
    let group = |name: &str| Filter { group: Some(name.into()), ..any() };
    let partition = |index| Filter { partition: Some(index), ..topic("t0") };
    for (api, version) in without_sessions() {
        let scope = FilterScope::of(api);
        let broker = if SHARE_OFFSET_APIS.contains(&api) { &coordinator } else { &plain };
        let cases: [(_, _, _, &[&str], &[&str]); 3] = [
            (scope.has_topics, topic("t0"), topic("t2"), &["t0"], &["t1"]),
            (scope.has_partitions, partition(1), partition(2), &["t0", "p1"], &["t1", "p0"]),
            (scope.has_groups, group("g0"), group("g2"), &["g0"], &["g1"]),
        ];
        for (is_in_scope, filter, missing, wanted, others) in cases {
            let request = request(api, version, filter.group.is_some());
            heal(broker);
            // Only the first of equal requests changes the coordinator.
            exchange(broker, version, &request);
            let (normal, _) = exchange(broker, version, &request);
            for effect in [Effect::ErrorBefore(ERROR), Effect::ErrorAfter(ERROR)] {
                let faults = [(missing.clone(), Effect::Disconnect), (filter.clone(), effect)];
                let counter = inject(broker, 9, &faults);
                let (response, _) = exchange(broker, version, &request);
                assert_eq!(counter.total(), u64::from(is_in_scope), "{api} v{version} {wanted:?}");
                if is_in_scope {
                    check_filtered(api, &normal, &response, wanted, others);
                } else {
                    assert_eq!(codes(&response), codes(&normal), "{api} v{version} {wanted:?}");
                }
            }
        }
    }
}

#[test]
fn a_throttle_mutes_the_client_and_is_reported_where_the_version_can() {
    let broker = fixture();
    inject(&broker, u64::MAX, &[(any(), Effect::Throttle(SECOND))]);
    for (api, version) in every_version() {
        let (response, muted) = exchange(&broker, version, &request(api, version, false));
        assert_eq!(muted, SECOND, "{api} v{version}");
        let reported = response.get("throttleTimeMs");
        assert!(reported.is_none_or(|time| *time == 1000), "{api} v{version}: {response}");
    }
}

#[test]
fn offset_errors_go_to_the_level_at_which_clients_handle_them() {
    let broker = fixture();
    let topic = Filter { topic: Some("t0".into()), ..any() };
    let (unstable, moved) = (ErrorCode::UnstableOffsetCommit, ErrorCode::CoordinatorLoadInProgress);
    for (version, filter, error, depth) in [
        (1, &topic, moved, 2),
        (7, &topic, moved, 0),
        (9, &topic, moved, 1),
        (7, &any(), unstable, 2),
        (9, &any(), unstable, 3),
    ] {
        inject(&broker, 1, &[(filter.clone(), Effect::ErrorBefore(error.code()))]);
        let request = request(ApiKey::OffsetFetch, version, false);
        let codes = codes(&exchange(&broker, version, &request).0);
        let depths = codes.iter().filter(|one| one.1 == error.code()).map(|one| one.0.len());
        assert_eq!(depths.collect::<BTreeSet<_>>(), [depth].into(), "v{version} {error}");
    }
}
