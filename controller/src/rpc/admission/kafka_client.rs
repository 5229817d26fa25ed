//! Turns away a Kafka client that has connected to the controller listener.
//!
//! Kafka's admin client retries a closed connection until it times out. It fails at once, with our
//! message, if its first DescribeCluster request gets `UNSUPPORTED_ENDPOINT_TYPE`.

use bytes::Bytes;
use protocol::frame::{RequestStart, encode_response};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::{ApiVersionsResponse, DescribeClusterResponse};
use protocol::{ApiKey, ErrorCode, ResponseBody};

pub(super) const KAFKA_CLIENT: &str = "a Kafka client connected to the controller listener, which \
    speaks gRPC; --bootstrap-controller is not supported, so use --bootstrap-server with a broker's \
    address";

/// What a client needs to authenticate and to receive the error.
const APIS: [ApiKey; 4] =
    [ApiKey::SaslHandshake, ApiKey::ApiVersions, ApiKey::SaslAuthenticate, ApiKey::DescribeCluster];

/// The response to an ApiVersions or DescribeCluster request. No request's body is decoded.
pub(super) fn response_to(frame: Bytes) -> Option<Bytes> {
    let start = RequestStart::read(frame).ok()?;
    let body: ResponseBody = match start.api_key {
        ApiKey::ApiVersions => {
            let mut response = ApiVersionsResponse::default();
            response.api_keys.extend(APIS.map(versions_of));
            if start.is_unknown_api_versions() {
                response.error_code = ErrorCode::UnsupportedVersion.code();
            }
            response.into()
        }
        ApiKey::DescribeCluster => DescribeClusterResponse {
            error_code: ErrorCode::UnsupportedEndpointType.code(),
            error_message: Some(KAFKA_CLIENT.to_owned()),
            ..Default::default()
        }
        .into(),
        _ => return None,
    };
    let (id, version) = (start.header.correlation_id, start.response_version());
    protocol::join_parts(encode_response(id, start.api_key, version, &body).ok()?).ok()
}

fn versions_of(api: ApiKey) -> ApiVersion {
    let (min_version, max_version) = api.served_versions().into_inner();
    ApiVersion { api_key: api.to_i16(), min_version, max_version, ..Default::default() }
}
