//! Request bodies and parameters of the control API.
//!
//! Unknown fields are rejected, because a typo would otherwise inject a different fault. Doc comments
//! and schema names appear in the OpenAPI document, and generated clients depend on the names.

use axum::http::Uri;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use testkit_model::action::{FailDisk, Intercept};
use testkit_model::{Action, Target, did_you_mean};
use utoipa::ToSchema;

use super::error::ApiError;
use crate::FaultId;

/// Selects a node.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = OneNode)]
pub(super) struct NodeRequest {
    /// A node id or role.
    pub node: Target,
}

/// Selects one log directory of a node.
#[derive(ToSchema)]
#[schema(as = OneDirectory)]
#[allow(dead_code, reason = "keeps the released schema name")]
pub(super) struct LogDirRequest(FailDisk);

/// Selects the messages to hold or drop.
#[derive(ToSchema)]
#[schema(as = Named)]
#[allow(dead_code, reason = "keeps the released schema name")]
pub(super) struct MessageRequest(Intercept);

/// An empty object.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Nothing)]
pub(super) struct EmptyRequest {}

/// A fully received request.
pub(super) struct ApiRequest {
    pub uri: Uri,
    pub body: Bytes,
}

impl ApiRequest {
    /// Parses the body. An empty body counts as `{}`.
    pub fn value(&self) -> Result<Value, ApiError> {
        let body = if self.body.is_empty() { b"{}" } else { &self.body[..] };
        serde_json::from_slice(body).map_err(invalid_body)
    }

    /// Parses the body, which must be a JSON object.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        match self.value()? {
            object @ Value::Object(_) => serde_json::from_value(object).map_err(invalid_body),
            _ => Err(invalid_body("expected a JSON object")),
        }
    }

    /// Parses the body as the arguments of the action `name`.
    pub fn action(&self, name: &str) -> Result<Action, ApiError> {
        Ok(Action::from_parts(name, self.json()?)?)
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

fn invalid_body(error: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(format!("invalid request body: {error}"))
}

pub(super) fn unknown_path(uri: &Uri) -> ApiError {
    fn name(path: &str) -> &str {
        path.rsplit('/').next().unwrap_or_default()
    }
    let (path, operations) = (uri.path(), super::operations::all());
    let near = did_you_mean(name(path), operations.iter().map(|operation| name(&operation.path)));
    let near = operations.iter().find(|operation| near == Some(name(&operation.path)));
    let hint = near.map_or(String::new(), |near| format!(" (did you mean {}?)", near.path));
    ApiError::not_found(format!("unknown path {path}{hint}; see GET /openapi.json"))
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
