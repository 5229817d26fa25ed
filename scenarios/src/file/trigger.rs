//! The `trigger` step: pauses a client's request, runs steps, and then resumes the request.

use serde_json::{Value, json};
use testkit::model::{self, Action, ClientFault};

use super::Step;

/// The arguments that a trigger shares with `client-fault`.
const SHARED_ARGUMENTS: &str = "name api topic partition group transaction client_id service node skip \
    with_records with_acknowledgements when";

/// Steps that run while a client's request is paused.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Trigger {
    /// The client fault that pauses the request.
    pub pause: ClientFault,
    /// Whether the connection is closed after the steps. Otherwise the request resumes.
    pub discard: bool,
    /// The steps.
    pub steps: Vec<Step>,
}

impl Trigger {
    pub(super) const NAME: &str = "trigger";
    pub(super) const DESCRIPTION: &str = "Pauses the next matching client request, runs `steps` \
        and resumes the request. The file's later steps do not wait for it.";

    /// Derives the schema of the arguments from that of `client-fault`.
    pub(super) fn schema(client_fault: &Value) -> Value {
        let shared = SHARED_ARGUMENTS.split(' ');
        let mut properties: Value =
            shared.map(|key| (key, client_fault["properties"][key].clone())).collect();
        properties["when"]["description"] =
            "Whether the request is paused `before` (the default) or `after` it is applied.".into();
        properties["steps"] = json!({
            "type": "array",
            "description": "The steps to run while the request is paused.",
            "items": { "$ref": "#/$defs/Step" },
        });
        properties["discard"] = json!({
            "type": "boolean",
            "description": "Whether to close the connection instead of resuming the request.",
        });
        json!({ "type": "object", "properties": properties, "additionalProperties": false })
    }

    /// Builds and validates the fault for a trigger's arguments.
    pub(super) fn pause(arguments: &Value) -> Result<ClientFault, model::Error> {
        let mut fault = json!({ "action": "pause", "count": 1 });
        for key in SHARED_ARGUMENTS.split(' ').filter(|key| !arguments[*key].is_null()) {
            fault[key] = arguments[key].clone();
        }
        let invalid = |error: serde_json::Error| {
            model::Error::new(model::ErrorKind::Invalid, error.to_string())
        };
        let fault: ClientFault = serde_json::from_value(fault).map_err(invalid)?;
        Action::ClientFault(fault.clone()).validate().map(|()| fault)
    }
}
