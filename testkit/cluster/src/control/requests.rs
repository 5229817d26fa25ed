//! Request bodies and parameters of the control API.

use std::collections::BTreeMap;

use axum::http::Uri;
use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Value, from_str};
use testkit_model::action::{ActionSpec, Shape};
use testkit_model::{Action, did_you_mean};

use super::error::ApiError;
use crate::FaultId;

/// A fully received request.
pub(super) struct ApiRequest {
    pub uri: Uri,
    pub body: Bytes,
}

impl ApiRequest {
    /// Parses the body. An empty body counts as `{}`.
    pub fn value(&self) -> Result<Value, ApiError> {
        let body = if self.body.is_empty() { b"{}" } else { &self.body[..] };
        // Unlike a raw value, this limits the depth.
        serde_json::from_slice::<Value>(body).map_err(invalid_body)?;
        serde_json::from_slice(body).and_then(keep_text).map_err(invalid_body)
    }

    /// Parses the body as the arguments of the action `name`.
    pub fn action(&self, name: &str) -> Result<Action, ApiError> {
        match self.value()? {
            arguments @ Value::Object(_) => Ok(Action::from_parts(name, arguments)?),
            _ => Err(invalid_body("expected a JSON object")),
        }
    }

    /// Like [`ApiRequest::action`], for the action that the last segment of the path names.
    pub fn named_action(&self) -> Result<Action, ApiError> {
        self.action(last_segment(self.uri.path()))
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

/// Parses JSON. A number that only a float can hold becomes a string, because the float would turn
/// the record value `1.10` into `1.1`. Arguments that take a fraction are the exception.
fn keep_text(json: &RawValue) -> serde_json::Result<Value> {
    let text = json.get();
    if text.starts_with('[') {
        return from_str::<Vec<&RawValue>>(text)?.into_iter().map(keep_text).collect();
    }
    if !text.starts_with('{') {
        return from_str(text).map(|value: Value| if value.is_f64() { text.into() } else { value });
    }
    let fields = from_str::<BTreeMap<String, &RawValue>>(text)?.into_iter().map(|(key, value)| {
        let mut arguments = ActionSpec::all().iter().filter_map(|spec| spec.argument(&key));
        let is_fraction = arguments.any(|argument| argument.shape == Shape::Number);
        Ok((key, if is_fraction { from_str(value.get())? } else { keep_text(value)? }))
    });
    fields.collect()
}

fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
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
    let (path, operations) = (uri.path(), super::operations::all());
    let paths = operations.iter().map(|operation| operation.path.as_str());
    let name = did_you_mean(last_segment(path), paths.clone().map(last_segment));
    // An action can be under both `/actions` and `/faults`.
    let near = paths.filter(|near| name == Some(last_segment(near)));
    let near = near.min_by_key(|near| near.split('/').nth(1) != path.split('/').nth(1));
    let hint = near.map_or(String::new(), |near| format!(" (did you mean {near}?)"));
    ApiError::not_found(format!("unknown path {path}{hint}; see GET /openapi.json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_record_and_configuration_values_keep_their_text() {
        let action = |name, body: &str| {
            ApiRequest { uri: Uri::default(), body: body.to_owned().into() }.action(name)
        };
        let body = r#"{"topic": "t", "values": [1.10, 1e3, 12345678901234567890123, -0, 7, true]}"#;
        let values = ["1.10", "1e3", "12345678901234567890123", "-0", "7", "true"];
        assert_eq!(action("produce", body), Ok(Action::produce("t", &values)));
        let body = r#" {"topic": "t", "config": {"min.cleanable.dirty.ratio": 0.50 }}"#;
        let expected = Action::set_config("t", "min.cleanable.dirty.ratio", "0.50");
        assert_eq!(action("set-config", body), Ok(expected));
        let fault = action("client-fault", r#"{"action": "disconnect", "probability": 0.50}"#);
        assert_eq!(fault.unwrap().arguments()["probability"], 0.5);
        let nested = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(action("produce", &nested).unwrap_err().status, 400);
    }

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
