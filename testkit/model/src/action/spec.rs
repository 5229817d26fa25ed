//! Describes the rows of the table, so that a front end needs no code for a particular action.

use std::sync::LazyLock;

use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use super::{Action, table};
use crate::BackendKind;

static SPECS: LazyLock<Vec<ActionSpec>> = LazyLock::new(|| {
    let mut named = Vec::new();
    Action::schemas(&mut named);
    let definitions = named.into_iter().map(|(name, schema)| (name, json!(schema))).collect();
    let variants = json!(Action::schema());
    table::rows(|group, name| ActionSpec::new(group, name, &variants, &definitions))
});

/// One row of the table of actions.
///
/// ```
/// use testkit_model::action::ActionSpec;
///
/// let produce = ActionSpec::find("produce").unwrap();
/// assert_eq!(produce.summary(), "Produces one batch");
/// assert!(produce.argument("topic").unwrap().is_required);
/// ```
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ActionSpec {
    /// The action's name on every front end.
    pub name: &'static str,
    /// Other names on the command line.
    pub aliases: Vec<&'static str>,
    /// The heading under which the reference lists it.
    pub group: &'static str,
    /// Its definition, in Markdown.
    pub description: String,
    /// The positional arguments in their order, and then the others by name.
    pub arguments: Vec<Argument>,
    /// Command-line flags that stand for one value of a boolean argument.
    pub switches: Vec<Switch>,
    /// The OpenAPI schema of its arguments as a map.
    pub schema: Value,
    /// Whether the action is serialized with its only argument in place of a map.
    pub is_scalar: bool,
    /// Whether it changes a node's files, which must then be on this host.
    pub changes_files: bool,
    /// The backends that lack the action, or only the named argument.
    pub(crate) unsupported: Vec<(BackendKind, Option<&'static str>)>,
}

/// One argument of an action.
#[derive(Debug)]
#[non_exhaustive]
pub struct Argument {
    /// Its key in JSON and YAML.
    pub name: String,
    /// Its definition, in Markdown on one line.
    pub description: String,
    /// The type of its value.
    pub shape: Shape,
    /// Whether the action is invalid without it.
    pub is_required: bool,
    /// Whether the command line also takes it without its name.
    pub is_positional: bool,
    /// Whether omitting it is the same as 0, `false` or an empty map.
    pub(super) defaults_to_zero: bool,
}

/// A command-line flag that sets a boolean argument.
#[derive(Debug)]
#[non_exhaustive]
pub struct Switch {
    /// The flag, without its dashes.
    pub name: &'static str,
    /// The argument's name.
    pub argument: &'static str,
    /// The value that the argument gets.
    pub value: bool,
}

/// The type of an argument.
#[derive(PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Shape {
    /// `true` or `false`.
    Boolean,
    /// A whole number.
    Integer,
    /// A number that may have a fraction.
    Number,
    /// A string, which the action may parse further.
    Text,
    /// A node id or role.
    Node,
    /// A list.
    List(Box<Shape>),
    /// A map from any keys to text.
    Map,
    /// A structure, such as an epoch with its end offset, or another action.
    Json,
}

impl Action {
    /// This action's row of the table.
    pub fn spec(&self) -> &'static ActionSpec {
        ActionSpec::find(self.name()).expect("one table generates the variants and the rows")
    }
}

impl ActionSpec {
    /// All rows, in the table's order.
    pub fn all() -> &'static [Self] {
        &SPECS
    }

    /// The row of the action with this name.
    pub fn find(name: &str) -> Option<&'static Self> {
        SPECS.iter().find(|spec| spec.name == name)
    }

    /// The first paragraph of the description, on one line and without its full stop.
    pub fn summary(&self) -> String {
        let first = self.description.split("\n\n").next().unwrap_or_default();
        first.trim_end_matches('.').replace('\n', " ")
    }

    /// The argument with this name.
    pub fn argument(&self, name: &str) -> Option<&Argument> {
        self.arguments.iter().find(|argument| argument.name == name)
    }

    /// The command line after `highwater action`, with the positional and required arguments.
    pub fn usage(&self) -> String {
        let words = self.arguments.iter().filter_map(|argument| {
            let value = argument.name.to_uppercase();
            let value = match argument.shape {
                Shape::Map => "KEY=VALUE...".to_owned(),
                Shape::List(ref item) if argument.is_positional && **item == Shape::Integer => {
                    "N,N,...".to_owned()
                }
                Shape::List(_) if argument.is_positional => value + "...",
                _ => value,
            };
            match (argument.is_positional, argument.is_required) {
                (true, true) => Some(format!(" {value}")),
                (true, false) => Some(format!(" [{value}]")),
                (false, true) => Some(format!(" --{} {value}", argument.name.replace('_', "-"))),
                (false, false) => None,
            }
        });
        self.name.to_owned() + &words.collect::<String>()
    }

    /// Reads the description and the arguments from the schema that the doc comments generate.
    fn new(group: &'static str, name: &'static str, variants: &Value, definitions: &Value) -> Self {
        let mut variants = items(&variants["oneOf"]).iter();
        let variant = variants.find(|it| it["required"][0] == name || it["enum"][0] == name);
        let variant = variant.unwrap_or(&Value::Null);
        let value = &variant["properties"][name];
        let only = match Shape::of(value, definitions) {
            Shape::Node => Some(("node", "A node id or role.")),
            Shape::Integer => Some(("duration_ms", "The time in milliseconds.")),
            _ => None,
        };
        let mut schema = json!({ "type": "object", "additionalProperties": false });
        if let Some((key, description)) = only {
            schema["required"] = json!([key]);
            schema["properties"][key] = value.clone();
            schema["properties"][key]["description"] = description.into();
        } else if !value.is_null() {
            schema = json!({ "$ref": value["$ref"] });
        }
        let map = resolve(&schema, definitions);
        let fields = map["properties"].as_object().into_iter().flatten();
        let arguments = fields.map(|(name, field)| {
            let is_nullable = field["oneOf"].is_array() || field["type"][1] == "null";
            let field =
                items(&field["oneOf"]).iter().find(|it| it["type"] != "null").unwrap_or(field);
            let is_required = items(&map["required"]).iter().any(|key| key == name);
            Argument {
                name: name.clone(),
                description: field["description"].as_str().unwrap_or_default().replace('\n', " "),
                shape: Shape::of(field, definitions),
                is_required,
                is_positional: only.is_some(),
                defaults_to_zero: !is_required && !is_nullable,
            }
        });
        let arguments = arguments.collect();
        let description = variant["description"].as_str().unwrap_or_default().to_owned();
        let is_scalar = only.is_some();
        Self { name, group, description, arguments, schema, is_scalar, ..Self::default() }
    }

    /// Lets the command line take these arguments without their names, in this order.
    pub(super) fn positional(mut self, names: &[&str]) -> Self {
        let position = |argument: &Argument| names.iter().position(|name| *name == argument.name);
        self.arguments.sort_by_key(|argument| position(argument).unwrap_or(usize::MAX));
        self.arguments.iter_mut().for_each(|it| it.is_positional = position(it).is_some());
        self
    }

    pub(super) fn alias(mut self, name: &'static str) -> Self {
        self.aliases.push(name);
        self
    }

    pub(super) fn switch(
        mut self,
        name: &'static str,
        argument: &'static str,
        value: bool,
    ) -> Self {
        self.switches.push(Switch { name, argument, value });
        self
    }

    pub(super) fn not_on(mut self, backend: BackendKind) -> Self {
        self.unsupported.push((backend, None));
        self
    }

    pub(super) fn argument_not_on(mut self, argument: &'static str, backend: BackendKind) -> Self {
        self.unsupported.push((backend, Some(argument)));
        self
    }

    pub(super) fn changes_files(self) -> Self {
        self.edits_logs().not_on(BackendKind::Kafka)
    }

    /// Changes only segment files, whose format Apache Kafka shares.
    pub(super) fn edits_logs(self) -> Self {
        Self { changes_files: true, ..self }
    }
}

impl Shape {
    fn of(schema: &Value, definitions: &Value) -> Self {
        if matches!(definition(schema), Some("Target" | "Endpoint")) {
            return Self::Node;
        }
        let schema = resolve(schema, definitions);
        match items(&schema["type"]).first().unwrap_or(&schema["type"]).as_str() {
            Some("boolean") => Self::Boolean,
            Some("integer") => Self::Integer,
            Some("number") => Self::Number,
            Some("string") => Self::Text,
            Some("array") => Self::List(Box::new(Self::of(&schema["items"], definitions))),
            Some("object") if schema["additionalProperties"].is_object() => Self::Map,
            // A number or a word, such as `acks`.
            None if schema["oneOf"][0]["type"] == "integer" => Self::Text,
            _ => Self::Json,
        }
    }
}

fn definition(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.rsplit('/').next()
}

fn resolve<'a>(schema: &'a Value, definitions: &'a Value) -> &'a Value {
    definition(schema).map_or(schema, |name| &definitions[name])
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_documented_and_names_only_its_own_arguments() {
        for spec in ActionSpec::all() {
            assert!(!spec.summary().is_empty(), "{}", spec.name);
            for argument in &spec.arguments {
                assert!(!argument.description.is_empty(), "{} {}", spec.name, argument.name);
            }
            let switched = spec.switches.iter().map(|switch| switch.argument);
            for name in switched.chain(spec.unsupported.iter().filter_map(|(_, name)| *name)) {
                assert!(spec.argument(name).is_some(), "{} has no {name}", spec.name);
            }
        }
    }

    #[test]
    fn shapes_follow_the_field_types() {
        let list = |shape| Shape::List(Box::new(shape));
        for (action, argument, shape) in [
            ("kill", "node", Shape::Node),
            ("cut", "to", Shape::Node),
            ("cut", "plane", Shape::Text),
            ("cut", "both_ways", Shape::Boolean),
            ("sleep", "duration_ms", Shape::Integer),
            ("produce", "acks", Shape::Text),
            ("produce", "values", list(Shape::Text)),
            ("create-topic", "replicas", list(list(Shape::Integer))),
            ("create-topic", "config", Shape::Map),
            ("client-fault", "probability", Shape::Number),
            ("consume", "diverging", Shape::Json),
        ] {
            let found = ActionSpec::find(action).and_then(|spec| spec.argument(argument));
            assert_eq!(found.map(|it| &it.shape), Some(&shape), "{action} {argument}");
        }
    }
}
