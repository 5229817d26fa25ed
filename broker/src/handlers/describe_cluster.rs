//! DescribeCluster (KIP-700): returns the cluster id and brokers from this broker's metadata.
//!
//! - v1 adds the endpoint type, which must be 1 (brokers). Type 2 (controllers) gets
//!   `MISMATCHED_ENDPOINT_TYPE` and any other `UNSUPPORTED_ENDPOINT_TYPE`.
//! - v2 can include fenced brokers, marked as such.
//!
//! The reported controller id is a broker's, since every broker forwards admin requests.

use protocol::ErrorCode;
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::operations;
use crate::core::{Broker, CallContext};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) fn handle(
    core: &Broker,
    context: &CallContext,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    match request.endpoint_type {
        BROKERS => {}
        CONTROLLERS => {
            return error_response(
                ErrorCode::MismatchedEndpointType,
                "the request is for a controller endpoint, but this is a broker endpoint"
                    .to_owned(),
            );
        }
        other => {
            return error_response(
                ErrorCode::UnsupportedEndpointType,
                format!("unsupported endpoint type {other}"),
            );
        }
    }
    let with_fenced = context.api_version >= 2 && request.include_fenced_brokers;
    let metadata = core.metadata();
    let brokers: Vec<DescribeClusterBroker> = metadata
        .image
        .brokers()
        .filter(|broker| with_fenced || !broker.fenced)
        .filter_map(|broker| {
            let found = broker.listener(&context.listener)?;
            Some(DescribeClusterBroker {
                broker_id: broker.id.get(),
                host: found.host.to_string(),
                port: i32::from(found.port),
                rack: broker.rack.as_deref().map(str::to_owned),
                is_fenced: broker.fenced,
                ..DescribeClusterBroker::default()
            })
        })
        .collect();
    let alive = brokers.iter().filter(|broker| !broker.is_fenced);
    let controller =
        alive.min_by_key(|broker| (broker.broker_id != core.node.get(), broker.broker_id));
    DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: core.cluster_id.clone(),
        controller_id: controller.map_or(-1, |broker| broker.broker_id),
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            operations::CLUSTER
        } else {
            operations::NOT_REQUESTED
        },
        brokers,
        ..DescribeClusterResponse::default()
    }
}

fn error_response(error: ErrorCode, message: String) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: error.code(),
        error_message: Some(message),
        ..DescribeClusterResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing::TestBroker;

    #[test]
    fn lists_fenced_brokers_only_on_request() {
        let broker = TestBroker::new();
        let response = broker.call(1, DescribeClusterRequest::default());
        let summary = |response: &DescribeClusterResponse| -> Vec<(i32, String, i32, bool)> {
            let brokers = response.brokers.iter();
            brokers.map(|b| (b.broker_id, b.host.clone(), b.port, b.is_fenced)).collect()
        };
        let alive = [(1, "host1".to_owned(), 9091, false), (2, "host2".to_owned(), 9092, false)];
        assert_eq!(summary(&response), alive);
        assert_eq!(response.brokers[1].rack.as_deref(), Some("b"));
        assert_eq!((response.cluster_id.as_str(), response.controller_id), ("test-cluster", 1));
        assert_eq!(response.cluster_authorized_operations, i32::MIN);
        let response = broker.call(
            2,
            DescribeClusterRequest {
                include_fenced_brokers: true,
                include_cluster_authorized_operations: true,
                ..DescribeClusterRequest::default()
            },
        );
        assert_eq!(summary(&response)[2], (3, "host3".to_owned(), 9093, true));
        // Measured on Kafka 4.4.0.
        assert_eq!(response.cluster_authorized_operations, 8096);
    }

    #[test]
    fn rejects_non_broker_endpoint_types() {
        let broker = TestBroker::new();
        for (endpoint_type, error) in [(2, 114), (7, 115)] {
            let response = broker.call(
                1,
                DescribeClusterRequest { endpoint_type, ..DescribeClusterRequest::default() },
            );
            assert_eq!((response.error_code, response.endpoint_type), (error, 1));
            assert!(response.brokers.is_empty());
        }
    }
}
