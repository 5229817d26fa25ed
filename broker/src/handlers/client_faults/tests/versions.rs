//! Tests of `max-version`.

use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::*;

fn limit(api: ApiKey, version: i16, node: Option<i32>) -> (Filter, Effect) {
    (Filter { api: Some(api.to_i16()), node, ..any() }, Effect::MaxVersion(version))
}

fn request() -> ApiVersionsRequest {
    let (client_software_name, client_software_version) = ("tests".into(), "1".into());
    ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() }
}

fn max_version(response: &ApiVersionsResponse, api: ApiKey) -> Option<i16> {
    response.api_keys.iter().find(|one| one.api_key == api.to_i16()).map(|one| one.max_version)
}

#[test]
fn a_newer_request_closes_the_connection_before_any_other_fault() {
    let (broker, _) = leader();
    let pause = (partition(0), Effect::PauseBefore);
    inject(&broker, 9, &[pause, limit(ApiKey::Produce, 7, None)]);
    assert!(matches!(broker.send(8, write(1)).take(), Some(Outcome::Close)));
    inject(&broker, 9, &[limit(ApiKey::Produce, 7, None), limit(ApiKey::JoinGroup, -1, Some(1))]);
    broker.call(7, write(1));
    assert_eq!(log_ends(&broker), [1, 1]);
    let response = broker.call(3, request());
    let apis = [ApiKey::Produce, ApiKey::JoinGroup, ApiKey::Fetch];
    let fetch = *ApiKey::Fetch.served_versions().end();
    assert_eq!(apis.map(|api| max_version(&response, api)), [Some(7), None, Some(fetch)]);
}

#[test]
fn a_newer_api_versions_request_gets_the_versions_to_retry_with() {
    let (broker, _) = leader();
    inject(&broker, 9, &[limit(ApiKey::ApiVersions, 2, None)]);
    for (version, error) in [(3, ErrorCode::UnsupportedVersion), (2, ErrorCode::None)] {
        let response = broker.call(version, request());
        assert_eq!(response.error_code, error.code());
        assert_eq!(max_version(&response, ApiKey::ApiVersions), Some(2));
    }
}

#[test]
fn every_broker_lowers_the_features_that_an_older_one_lacks() {
    use controller::records::FeatureLevel;
    let (broker, _) = leader();
    let level = |name: &str, level| FeatureLevel { name: name.into(), level }.into();
    broker.apply(&[level("group.version", 1), level("transaction.version", 2)]);
    let normal = broker.call(4, request());
    for (api, version, levels) in [
        (ApiKey::Produce, 12, &[1, 1, 2][..]),
        (ApiKey::Produce, 11, &[1, 1, 1]),
        (ApiKey::EndTxn, 4, &[1, 1, 1]),
        (ApiKey::ConsumerGroupHeartbeat, -1, &[1, 2]),
        (ApiKey::ShareGroupHeartbeat, -1, &[1, 2]),
    ] {
        inject(&broker, 9, &[limit(api, version, Some(2))]);
        let response = broker.call(4, request());
        let finalized = response.finalized_features.iter().map(|one| one.max_version_level);
        assert_eq!(finalized.collect::<Vec<_>>(), levels, "{api} v{version}");
        assert_eq!(max_version(&response, api), max_version(&normal, api));
        let is_newer = response.finalized_features_epoch > normal.finalized_features_epoch;
        assert_eq!(is_newer, levels != [1, 1, 2]);
    }
    assert_eq!(write_errors(&broker), [0, 0]);
}
