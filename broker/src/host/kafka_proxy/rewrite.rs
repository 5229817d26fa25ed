//! Changes Kafka's responses so that a client stays on the proxies, and sends only what they decode.

use std::collections::BTreeMap;

use protocol::messages::ApiVersionsResponse;
use protocol::{ApiKey, ResponseBody};

/// `ports` has the port of each broker's proxy, which is on the broker's host.
pub(super) fn rewrite(response: &mut ResponseBody, ports: &BTreeMap<i32, u16>) {
    let redirect = |node: i32, port: &mut i32| {
        // A response with an error names no address.
        if let Some(proxy) = ports.get(&node).filter(|_| *port > 0) {
            *port = i32::from(*proxy);
        }
    };
    macro_rules! redirect_all {
        ($endpoints:expr, $node:ident) => {
            $endpoints.iter_mut().for_each(|endpoint| redirect(endpoint.$node, &mut endpoint.port))
        };
    }
    match response {
        ResponseBody::ApiVersions(response) => limit_versions(response),
        ResponseBody::Metadata(response) => redirect_all!(response.brokers, node_id),
        ResponseBody::DescribeCluster(response) => redirect_all!(response.brokers, broker_id),
        ResponseBody::FindCoordinator(response) => {
            redirect(response.node_id, &mut response.port);
            redirect_all!(response.coordinators, node_id);
        }
        ResponseBody::Produce(response) => redirect_all!(response.node_endpoints, node_id),
        ResponseBody::Fetch(response) => redirect_all!(response.node_endpoints, node_id),
        ResponseBody::ShareFetch(response) => redirect_all!(response.node_endpoints, node_id),
        ResponseBody::ShareAcknowledge(response) => redirect_all!(response.node_endpoints, node_id),
        _ => {}
    }
}

fn limit_versions(response: &mut ApiVersionsResponse) {
    response.api_keys.retain_mut(|api| {
        let known = ApiKey::from_i16(api.api_key).and_then(ApiKey::advertised_versions);
        known.is_some_and(|known| {
            api.min_version = api.min_version.max(*known.start());
            api.max_version = api.max_version.min(*known.end());
            api.min_version <= api.max_version
        })
    });
}

#[cfg(test)]
mod tests {
    use protocol::messages::api_versions_response::ApiVersion;
    use protocol::messages::{
        FetchResponse, FindCoordinatorResponse, ShareAcknowledgeResponse, ShareFetchResponse,
    };

    use super::*;

    fn rewritten<R: Into<ResponseBody> + TryFrom<ResponseBody>>(response: R) -> R {
        let mut body = response.into();
        rewrite(&mut body, &[(2, 9094)].into());
        R::try_from(body).ok().expect("the same API")
    }

    #[test]
    fn leader_hints_and_a_single_coordinator_name_the_proxy() {
        macro_rules! hinted_port {
            ($response:ident) => {{
                let mut response = $response::default();
                response.node_endpoints.push(Default::default());
                (response.node_endpoints[0].node_id, response.node_endpoints[0].port) = (2, 1);
                rewritten(response).node_endpoints[0].port
            }};
        }
        let ports = [
            hinted_port!(FetchResponse),
            hinted_port!(ShareFetchResponse),
            hinted_port!(ShareAcknowledgeResponse),
        ];
        assert_eq!(ports, [9094; 3]);
        let found = |port| {
            rewritten(FindCoordinatorResponse { node_id: 2, port, ..Default::default() }).port
        };
        assert_eq!([found(1), found(-1)], [9094, -1]);
    }

    #[test]
    fn only_versions_that_both_sides_have_are_advertised() {
        let api = |api_key, min_version, max_version| ApiVersion {
            api_key,
            min_version,
            max_version,
            ..Default::default()
        };
        let fetch = ApiKey::Fetch.served_versions();
        let api_keys = vec![api(1, 0, 99), api(3, 2, 9), api(8, 98, 99), api(9999, 0, 1)];
        let response = rewritten(ApiVersionsResponse { api_keys, ..Default::default() });
        assert_eq!(response.api_keys, [api(1, *fetch.start(), *fetch.end()), api(3, 2, 9)]);
    }
}
