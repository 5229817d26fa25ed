//! Request bodies and parameters of the control API.
//!
//! Unknown fields are rejected, because a typo would otherwise inject a different fault. Doc comments
//! and schema names appear in the OpenAPI document, and generated clients depend on the names.

use axum::http::Uri;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use utoipa::ToSchema;

use super::error::ApiError;
use crate::{FaultId, Plane};

/// Selects a node.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = OneNode)]
pub(super) struct NodeRequest {
    /// Node id.
    pub node: i32,
}

/// Selects one log directory of a node.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = OneDirectory)]
pub(super) struct LogDirRequest {
    /// Node id.
    pub node: i32,
    /// Index in `log.dirs`.
    #[serde(default)]
    #[schema(default = 0)]
    pub dir: usize,
}

/// An empty object.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Nothing)]
pub(super) struct EmptyRequest {}

/// Selects a fault to remove.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Release)]
pub(super) struct ReleaseRequest {
    /// Fault id.
    pub id: u64,
    /// Discard held messages instead of delivering them.
    #[serde(default)]
    #[schema(default = false)]
    pub lost: bool,
}

/// Selects the links to partition.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Cut)]
pub(super) struct CutRequest {
    /// Id of the sending node. Omit to match any node.
    pub from: Option<i32>,
    /// Id of the receiving node. Omit to match any node.
    pub to: Option<i32>,
    /// Omit to match both planes.
    #[schema(value_type = Option<Plane>)]
    pub plane: Option<String>,
    /// Also affect the reverse direction.
    #[serde(default = "default_true")]
    #[schema(default = true)]
    pub both_ways: bool,
}

/// Selects the links to slow down. Needs `latency_ms`, `bytes_per_second` or both.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Slow)]
pub(super) struct SlowRequest {
    /// Id of the sending node. Omit to match any node.
    pub from: Option<i32>,
    /// Id of the receiving node. Omit to match any node.
    pub to: Option<i32>,
    /// Omit to match both planes.
    #[schema(value_type = Option<Plane>)]
    pub plane: Option<String>,
    /// Also affect the reverse direction.
    #[serde(default)]
    #[schema(default = false)]
    pub both_ways: bool,
    /// Added latency.
    #[serde(default)]
    #[schema(default = 0, maximum = 60000)]
    pub latency_ms: u64,
    /// Bandwidth limit per connection.
    #[schema(minimum = 1)]
    pub bytes_per_second: Option<u64>,
}

/// Selects the messages to hold or drop.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Named)]
pub(super) struct MessageRequest {
    /// A Kafka API name for requests, `response:` and an API name for responses, `metadata-stream`
    /// for committed metadata sent to a node, or `raft` for traffic between controllers. The last
    /// two can be held but not dropped.
    #[schema(examples("Fetch", "AlterPartition", "response:Fetch", "heartbeat"))]
    pub message: String,
    /// Id of the sending node. Omit to match any node.
    pub from: Option<i32>,
    /// Id of the receiving node. Omit to match any node.
    pub to: Option<i32>,
    /// Omit to match both planes.
    #[schema(value_type = Option<Plane>)]
    pub plane: Option<String>,
}

fn default_true() -> bool {
    true
}

/// A fully received request.
pub(super) struct ApiRequest {
    pub uri: Uri,
    pub body: Bytes,
}

impl ApiRequest {
    /// Parses the body, which must be a JSON object. An empty body counts as `{}`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let body = if self.body.is_empty() { b"{}" } else { &self.body[..] };
        let invalid = |error| ApiError::bad_request(format!("invalid request body: {error}"));
        match serde_json::from_slice(body).map_err(invalid)? {
            object @ Value::Object(_) => serde_json::from_value(object).map_err(invalid),
            _ => Err(ApiError::bad_request("invalid request body: expected a JSON object")),
        }
    }

    /// Parses a query that may contain only the boolean `name`. A bare name means true.
    pub fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let mut is_set = false;
        for part in self.uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty())
        {
            let (key, value) = part.split_once('=').unwrap_or((part, "true"));
            is_set = value.parse().ok().filter(|_| key == name).ok_or_else(|| {
                ApiError::bad_request(format!(
                    "invalid query parameter {part:?}; expected {name}=true or {name}=false"
                ))
            })?;
        }
        Ok(is_set)
    }
}

/// Parses the id in `/faults/{id}`. Anything but a number is an unknown path.
pub(super) fn fault_id(uri: &Uri) -> Result<FaultId, ApiError> {
    let id = uri.path().strip_prefix("/faults/").and_then(|id| id.parse().ok());
    id.map(FaultId).ok_or_else(|| unknown_path(uri))
}

pub(super) fn unknown_path(uri: &Uri) -> ApiError {
    ApiError::not_found(format!("unknown path {}; see GET /openapi.json", uri.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_flags_are_strict_booleans() {
        let flag = |uri| ApiRequest { uri: Uri::from_static(uri), body: Bytes::new() }.flag("lost");
        assert_eq!((flag("/"), flag("/?lost")), (Ok(false), Ok(true)));
        assert_eq!(flag("/?lost=false"), Ok(false));
        for invalid in ["/?lost=1", "/?other=true"] {
            assert_eq!(flag(invalid).unwrap_err().status, 400);
        }
    }
}
