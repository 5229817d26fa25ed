//! Completes the OpenAPI document that utoipa generates with the parts all operations share.

use serde_json::{Value, json};
use utoipa::OpenApi;

use super::operations::{self, ApiDoc};

const DESCRIPTION: &str = "Inspect a cluster started with `highwater up --control` and inject \
    faults. Errors are JSON objects with an `error` message. Any request can fail with 400 \
    (malformed, or unknown fields), 401 (missing or wrong token), \
    403 (it has an Origin header), 405 (wrong method), 408 (body \
    not received within 5 seconds), 413 (body over 16 KiB) or 415 (a POST without Content-Type: \
    application/json).";

/// Status, component name and description of the shared error responses.
const ERRORS: [(u16, &str, &str); 5] = [
    (400, "Bad", "The request is invalid."),
    (404, "Missing", "The node, partition, fault or log directory does not exist."),
    (408, "Timeout", "A wait timed out. The message has the last observed state."),
    (409, "Conflict", "The operation is not possible in the current state."),
    (417, "Unexpected", "An expectation failed. The message has the expected and actual value."),
];

pub(super) fn document() -> serde_json::Result<Value> {
    let mut document: Value = serde_json::from_slice(ApiDoc::openapi().to_json()?.as_bytes())?;
    document["info"]["title"] = "Highwater control API".into();
    document["info"]["version"] = "1".into();
    document["info"]["description"] = DESCRIPTION.into();
    document["components"]["securitySchemes"]["token"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "Required if the cluster was started with HIGHWATER_CONTROL_TOKEN or \
            HIGHWATER_CONTROL_TOKEN_FILE.",
    });
    // The empty alternative makes the token optional.
    document["security"] = json!([{}, { "token": [] }]);
    for (_, name, description) in ERRORS {
        document["components"]["responses"][name] = json!({
            "description": description,
            "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
        });
    }
    for operation in operations::all() {
        let entry = &mut document["paths"][&operation.path][operation.method.to_lowercase()];
        for (status, name, _) in ERRORS.iter().filter(|error| operation.errors.contains(&error.0)) {
            entry["responses"][status.to_string()]["$ref"] =
                format!("#/components/responses/{name}").into();
        }
        // utoipa derives these from Rust names, which must not rename methods in generated clients.
        if let Some(fields) = entry.as_object_mut() {
            fields.retain(|key, _| key != "operationId" && key != "tags");
        }
    }
    Ok(document)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_describes_exactly_the_served_operations() {
        let document = document().unwrap();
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
    }

    #[test]
    fn every_reference_resolves() {
        let document = document().unwrap();
        for rest in document.to_string().split("\"$ref\":\"").skip(1) {
            let pointer = rest.split('"').next().unwrap().strip_prefix('#').unwrap();
            assert!(document.pointer(pointer).is_some(), "dangling reference {pointer}");
        }
    }
}
