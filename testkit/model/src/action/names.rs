//! Action names, and parsing from a name and JSON arguments.

use serde_json::{Map, Value};

use super::Action;
use crate::text::{quote, suggestion};
use crate::{Error, ErrorKind};

/// The actions whose only argument is a node.
const NODE_ACTIONS: [&str; 10] = [
    "kill",
    "stop",
    "start",
    "freeze",
    "thaw",
    "power-loss",
    "wipe",
    "full-disk",
    "repair-disk",
    "isolate",
];

macro_rules! names {
    ($($variant:ident $name:literal,)*) => {
        impl Action {
            /// The names of all actions.
            pub const NAMES: &[&str] = &[$($name),*];

            /// The name under which this action is serialized.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $name,)*
                }
            }
        }
    };
}

names! {
    Kill "kill",
    Stop "stop",
    Start "start",
    Freeze "freeze",
    Thaw "thaw",
    PowerLoss "power-loss",
    Wipe "wipe",
    FailDisk "fail-disk",
    SlowDisk "slow-disk",
    FullDisk "full-disk",
    RepairDisk "repair-disk",
    Isolate "isolate",
    Cut "cut",
    Slow "slow",
    Hold "hold",
    Drop "drop",
    ClientFault "client-fault",
    Release "release",
    Heal "heal",
    MoveLeader "move-leader",
    RollingRestart "rolling-restart",
    LoseRecords "lose-records",
    CreateTopic "create-topic",
    SetConfig "set-config",
    Produce "produce",
    AwaitProduce "await-produce",
    Commit "commit",
    Abort "abort",
    Poll "poll",
    AwaitPoll "await-poll",
    Consume "consume",
    ListOffsets "list-offsets",
    EpochEnd "epoch-end",
    Elect "elect",
    Reassign "reassign",
    DeleteRecords "delete-records",
    DeleteTopic "delete-topic",
    ReadReplica "read-replica",
    Reset "reset",
    Wait "wait",
    Expect "expect",
    Sleep "sleep",
}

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
        if !Self::NAMES.contains(&name) {
            let hint = suggestion(name, Self::NAMES.iter().copied());
            return Err(invalid(format!("unknown action {}{hint}", quote(name))));
        }
        let takes_none =
            matches!(name, "await-produce" | "await-poll" | "heal" | "reset" | "rolling-restart");
        let arguments = match arguments {
            Value::Object(mut fields) if takes_none || NODE_ACTIONS.contains(&name) => {
                let node = if takes_none { Some(Value::Null) } else { fields.remove("node") };
                if let Some(key) = fields.keys().next() {
                    let expected = if takes_none { "no arguments" } else { "only `node`" };
                    let key = quote(key);
                    return Err(invalid(format!("unknown field `{key}`; {name} takes {expected}")));
                }
                node.ok_or_else(|| Error::invalid("node", format!("{name} requires `node`")))?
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
            let place = if unknown.is_some() { name.to_owned() } else { error.path().to_string() };
            invalid(format!("invalid {}: {message}{hint}", place.escape_debug()))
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
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::Invalid, message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_names_are_those_that_serde_accepts() {
        let error = serde_json::from_value::<Action>(json!("?")).unwrap_err().to_string();
        let mut accepted: Vec<&str> = error.split('`').skip(3).step_by(2).collect();
        let mut names = Action::NAMES.to_vec();
        accepted.sort_unstable();
        names.sort_unstable();
        assert_eq!(accepted, names);
        for name in NODE_ACTIONS {
            assert_eq!(Action::from_parts(name, json!({ "node": 1 })).unwrap().name(), name);
        }
        assert_eq!(Action::from_json(json!("heal")), Ok(Action::Heal));
        assert_eq!(Action::from_json(json!({ "reset": {} })), Ok(Action::Reset));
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
