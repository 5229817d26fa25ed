//! Converts between actions and their names with JSON arguments.

use serde_json::{Map, Value, json};

use super::{Action, ActionSpec};
use crate::text::{quote, suggestion};
use crate::{Error, ErrorKind};

impl Action {
    /// Parses an action from its name and arguments, with suggestions for misspelled names. The
    /// argument of a node action may be written as `{"node": 1}`, and no arguments as `{}`.
    ///
    /// ```
    /// use testkit_model::Action;
    ///
    /// assert_eq!(Action::from_parts("kill", serde_json::json!({"node": 1}))?, Action::kill(1));
    /// # Ok::<(), testkit_model::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`]. This does not call [`Action::validate`].
    pub fn from_parts(name: &str, arguments: Value) -> Result<Self, Error> {
        let spec = ActionSpec::find(name).ok_or_else(|| {
            let hint = suggestion(name, Self::NAMES.iter().copied());
            invalid(format!("unknown action {}{hint}", quote(name)))
        })?;
        let arguments = match arguments {
            Value::Object(fields) if spec.is_scalar || spec.arguments.is_empty() => {
                only_argument(spec, fields)?
            }
            other => other,
        };
        let tagged = Value::Object(Map::from_iter([(name.to_owned(), arguments)]));
        serde_path_to_error::deserialize(tagged).map_err(|error| {
            let message = error.inner().to_string();
            // serde quotes the unknown name first, and then the names that it expects.
            let mut names = message.split('`').skip(1).step_by(2);
            let unknown = names.next().filter(|_| message.starts_with("unknown"));
            let hint = unknown.map_or(String::new(), |unknown| suggestion(unknown, names));
            // The path starts with the action's name. An unknown name is in the message already.
            let path = if unknown.is_some() { name.to_owned() } else { error.path().to_string() };
            invalid(format!("invalid {}: {message}{hint}", path.escape_debug()))
        })
    }

    /// Like [`Action::from_parts`], for the serialized form: a name, or a map with one name.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`].
    pub fn from_json(value: Value) -> Result<Self, Error> {
        let parts = match value {
            Value::String(name) => Some((name, Value::Object(Map::new()))),
            Value::Object(fields) if fields.len() == 1 => fields.into_iter().next(),
            _ => None,
        };
        let expected = r#"expected one action, such as {"kill": 1} or "heal""#;
        let (name, arguments) = parts.ok_or_else(|| invalid(expected.to_owned()))?;
        Self::from_parts(&name, arguments)
    }

    /// The arguments by name, as [`Action::from_parts`] takes them. Those that are unset, or 0,
    /// `false` or empty by default, are omitted.
    ///
    /// ```
    /// assert_eq!(testkit_model::Action::kill(1).arguments()["node"], 1);
    /// ```
    pub fn arguments(&self) -> Map<String, Value> {
        let spec = self.spec();
        let mut fields = match json!(self).get_mut(spec.name).map(Value::take) {
            None => Map::new(),
            Some(Value::Object(fields)) => fields,
            Some(only) => spec.arguments.iter().map(|it| (it.name.clone(), only.clone())).collect(),
        };
        fields.retain(|name, value| {
            let is_zero = *value == 0 || *value == false || *value == json!({});
            !(is_zero && spec.argument(name).is_some_and(|argument| argument.defaults_to_zero))
        });
        fields
    }
}

/// Unwraps the map of an action that is serialized without one.
fn only_argument(
    spec: &'static ActionSpec,
    mut fields: Map<String, Value>,
) -> Result<Value, Error> {
    let (name, only) = (spec.name, spec.arguments.first().map(|argument| argument.name.as_str()));
    if let Some(key) = fields.keys().find(|key| Some(key.as_str()) != only) {
        let expected = only.map_or("no arguments".to_owned(), |only| format!("only `{only}`"));
        return Err(invalid(format!("unknown field `{}`; {name} takes {expected}", quote(key))));
    }
    let Some(only) = only else { return Ok(Value::Null) };
    fields.remove(only).ok_or_else(|| Error::invalid(only, format!("{name} requires `{only}`")))
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::Invalid, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_spellings_give_one_action() {
        for (one, other) in [
            (json!({ "kill": { "node": 1 } }), json!({ "kill": 1 })),
            (json!({ "sleep": { "duration_ms": 5 } }), json!({ "sleep": 5 })),
            (json!({ "reset": {} }), json!("reset")),
            (json!({ "cut": { "from": 1, "to": "any" } }), json!({ "cut": { "from": 1 } })),
            (json!({ "slow": { "from": "any", "to": null } }), json!({ "slow": {} })),
            (
                json!({ "hold": { "message": "raft", "from": "any" } }),
                json!({ "hold": { "message": "raft" } }),
            ),
            (
                json!({ "client-fault": { "action": "disconnect", "node": "any" } }),
                json!({ "client-fault": { "action": "disconnect" } }),
            ),
        ] {
            let action = Action::from_json(one).unwrap();
            assert_eq!(Action::from_json(other).as_ref(), Ok(&action));
            assert_eq!(Action::from_parts(action.name(), action.arguments().into()), Ok(action));
        }
    }

    #[test]
    fn mistakes_name_their_field_or_get_a_suggestion() {
        for (value, expected) in [
            (json!({ "isolat": 1 }), "did you mean isolate?"),
            (json!({ "produce": { "topic": "t", "valeus": [] } }), "did you mean values?"),
            (json!({ "cut": { "plane": "contrl" } }), "did you mean control?"),
            (json!({ "kill": { "node": 1, "hard": true } }), "unknown field `hard`"),
            (json!({ "create-topic": { "replicas": [1] } }), "create-topic.replicas[0]: invalid"),
            (json!({ "kill": 1, "start": 1 }), "expected one action"),
        ] {
            let error = Action::from_json(value).unwrap_err();
            assert!(
                error.kind == ErrorKind::Invalid && error.message.contains(expected),
                "{error}"
            );
        }
    }
}
