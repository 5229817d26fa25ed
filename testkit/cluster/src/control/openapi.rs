//! Generates the OpenAPI document from the list of operations.

use serde_json::{Map, Value, json};
use testkit_model::Action;
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

use super::error::ApiError;
use super::operations::{self, Operation};

const DESCRIPTION: &str = "Inspect a cluster started with `highwater up --control` and perform \
    actions on it. Errors are JSON objects with an `error` message. Any request can fail with 400 \
    (malformed, or unknown fields), 401 (missing or wrong token), 403 (it has an Origin header), \
    405 (wrong method), 408 (body not received within 5 seconds), 413 (body over 16 KiB, or 1 MiB \
    under /actions) or 415 (a POST without Content-Type: application/json). A wait lasts at most \
    100 seconds.";

/// Status, component name and description of the error responses. Only actions have the last three.
const ERRORS: [(u16, &str, &str); 5] = [
    (400, "Bad", "The request is invalid."),
    (404, "Missing", "The node, partition, fault or log directory does not exist."),
    (408, "Timeout", "A wait timed out. The message has the last observed state."),
    (409, "Conflict", "The operation is not possible in the current state."),
    (417, "Unexpected", "An expectation failed. The message has the expected and actual value."),
];

/// Schemas by name.
pub(super) type Schemas = Vec<(String, RefOr<Schema>)>;

/// Adds the schemas of `T` and of its parts, and returns a reference to it.
pub(super) fn define<T: ToSchema>(schemas: &mut Schemas) -> Value {
    T::schemas(schemas);
    schemas.push((T::name().into_owned(), T::schema()));
    reference(&T::name())
}

pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

pub(super) fn document() -> Value {
    let (mut paths, mut named) = (Value::Null, Schemas::new());
    for operation in operations::all() {
        paths[&operation.path][operation.method.to_lowercase()] = entry(&operation, &mut named);
    }
    define::<Action>(&mut named);
    let error = define::<ApiError>(&mut named);
    let errors = ERRORS.map(|(_, name, text)| (name, response(text, &error)));
    let mut schemas: Map<_, _> = named.into_iter().map(|(name, it)| (name, json!(it))).collect();
    super::compat::name_requests(&mut paths, &mut schemas);
    schemas.sort_keys();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Highwater control API", "version": "1", "description": DESCRIPTION },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": Value::from_iter(errors),
            "securitySchemes": { "token": {
                "type": "http",
                "scheme": "bearer",
                "description": "Required if the cluster has authentication or an authorizer, or was \
                    started with HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE.",
            } },
        },
        // The empty alternative makes the token optional.
        "security": [{}, { "token": [] }],
    })
}

fn response(description: &str, schema: &Value) -> Value {
    json!({ "description": description, "content": { "application/json": { "schema": schema } } })
}

fn entry(operation: &Operation, schemas: &mut Schemas) -> Value {
    let text = operation.description;
    let (summary, details) = text.split_once("\n\n").unwrap_or((text, ""));
    let id = operation.path.ends_with("{id}").then(|| {
        let schema = json!({ "type": "integer", "format": "int64", "minimum": 0 });
        json!({ "name": "id", "in": "path", "required": true, "schema": schema })
    });
    let query = operation.query.map(|(name, kind, text)| {
        json!({ "name": name, "in": "query", "description": text, "schema": { "type": kind } })
    });
    let mut entry = json!({
        "summary": summary.replace('\n', " "),
        "description": details,
        "parameters": Value::from_iter(id.into_iter().chain(query)),
        "responses": { "200": response("Success.", &(operation.response)(schemas)) },
    });
    if let Some(schema) = &operation.body {
        let content = json!({ "application/json": { "schema": schema } });
        entry["requestBody"] = json!({ "content": content, "required": true });
    }
    for (status, name, _) in &ERRORS[..if operation.body.is_some() { ERRORS.len() } else { 2 }] {
        entry["responses"][status.to_string()]["$ref"] =
            format!("#/components/responses/{name}").into();
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_describes_exactly_the_served_operations() {
        let document = document();
        assert_eq!(document["openapi"], "3.1.0");
        for operations::Operation { method, path, .. } in operations::all() {
            let entry = &document["paths"][&path][method.to_lowercase()];
            assert!(entry["summary"].is_string(), "{method} {path} has no summary");
            assert!(entry["responses"]["200"].is_object(), "{method} {path} has no response");
            let body = &entry["requestBody"]["content"]["application/json"]["schema"];
            assert_eq!(body.is_object(), method == "POST", "{method} {path}");
        }
        let paths = document["paths"].as_object().unwrap().values();
        let described: usize = paths.map(|methods| methods.as_object().unwrap().len()).sum();
        assert_eq!(described, operations::all().len());
        for name in Action::NAMES {
            assert!(document["paths"][format!("/actions/{name}")].is_object(), "{name}");
        }
    }

    #[test]
    fn released_routes_keep_their_schema_names() {
        let document = document();
        for (path, name) in
            [("/faults/wipe", "OneNode"), ("/faults/drop", "Named"), ("/actions/reset", "Nothing")]
        {
            let body = &document["paths"][path]["post"]["requestBody"]["content"];
            assert_eq!(body["application/json"]["schema"], reference(name), "{path}");
        }
    }

    #[test]
    fn every_reference_resolves() {
        let document = document();
        for rest in document.to_string().split("\"$ref\":\"").skip(1) {
            let pointer = rest.split('"').next().unwrap().strip_prefix('#').unwrap();
            assert!(document.pointer(pointer).is_some(), "dangling reference {pointer}");
        }
    }
}
