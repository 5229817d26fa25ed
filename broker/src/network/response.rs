//! Encodes response frames, including the one for an ApiVersions request of an unknown version.

use protocol::frame::encode_response;
use protocol::messages::{ApiVersionsResponse, ResponseBody, api_versions_response::ApiVersion};
use protocol::{ApiKey, ErrorCode, Part};

use super::close_reason::CloseReason;

/// The request header fields needed to encode the response.
pub(super) struct Pending {
    pub(super) api_key: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
}

impl Pending {
    /// Encodes the response frame.
    pub(super) fn encode(&self, body: &ResponseBody) -> Result<Vec<Part>, CloseReason> {
        let Pending { api_key, version, correlation_id } = *self;
        // Clients read this error in version 0, whichever version they sent (P01).
        let is_rejection = matches!(body, ResponseBody::ApiVersions(body)
            if body.error_code == ErrorCode::UnsupportedVersion.code());
        let version = if is_rejection { 0 } else { version };
        encode_response(correlation_id, api_key, version, body)
            .map_err(|error| CloseReason::Encode { api_key, version, error })
    }
}

/// The response to an unsupported ApiVersions version. It lists the supported versions of
/// ApiVersions itself so that the client can retry (P01, KIP-511).
pub(super) fn unknown_api_versions() -> ResponseBody {
    let versions = ApiKey::ApiVersions.served_versions();
    ResponseBody::ApiVersions(ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![ApiVersion {
            api_key: ApiKey::ApiVersions.to_i16(),
            min_version: *versions.start(),
            max_version: *versions.end(),
            ..Default::default()
        }],
        ..Default::default()
    })
}
