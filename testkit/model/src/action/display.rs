//! Formats an action on one line, for transcripts.

use std::fmt;

use serde_json::Value;

use super::{Action, Text};
use crate::Condition;
use crate::text::{MAX_ITEMS, list, quote};

/// Writes the name and the arguments that differ from their defaults, in the scenario file's terms.
///
/// ```
/// use testkit_model::Action;
///
/// assert_eq!(Action::kill(1).to_string(), "kill 1");
/// assert_eq!(Action::lose_records("orders", 0, 2).to_string(), "lose-records orders: count 2");
/// ```
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", format!("{} {}", self.name(), describe(self)).trim_end())
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe(&Action::Wait(self.clone())))
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn describe(action: &Action) -> String {
    let mut arguments = action.arguments();
    arguments.shift_remove("timeout_ms");
    let topic = arguments.shift_remove("topic").as_ref().map(format_value);
    let part = |(key, value): (&String, &Value)| match action.spec().is_scalar {
        true if key.ends_with("_ms") => format!("{value} ms"),
        true => format_value(value),
        false => format!("{key} {}", format_value(value)),
    };
    let parts: Vec<String> = arguments.iter().map(part).collect();
    match topic {
        Some(topic) if parts.is_empty() => topic,
        Some(topic) => format!("{topic}: {}", parts.join(", ")),
        None => parts.join(", "),
    }
}

fn format_value(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) if items.iter().all(Value::is_string) => {
            list(&items.iter().filter_map(Value::as_str).collect::<Vec<_>>())
        }
        Value::Array(items) if items.len() > MAX_ITEMS && items[0].is_object() => {
            let shown: Vec<String> = items[..MAX_ITEMS].iter().map(format_value).collect();
            format!("[{}, and {} more]", shown.join(", "), items.len() - MAX_ITEMS)
        }
        Value::Array(items) => {
            format!("[{}]", items.iter().map(format_value).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) => {
            let pairs = fields.iter().map(|(key, value)| {
                let payload = value.as_str().filter(|_| key == "key" || key == "value");
                let hex = payload.and_then(|text| crate::internal::short_hex(text.as_bytes()));
                format!("{}={}", quote(key), hex.unwrap_or_else(|| format_value(value)))
            });
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::{CreateTopic, Produce};

    #[test]
    fn an_action_is_one_line_with_escaped_values() {
        let produce = Action::from(Produce::new("t", &["a", "b\n\u{1b}[2J"]).node(1));
        assert_eq!(
            produce.to_string(),
            r#"produce t: values [a, "b\n\u{1b}[2J"], acks all, node 1"#
        );
        let create = CreateTopic::new("t").replicas(&[&[1, 2]]).config("retention.ms", 5);
        let expected = "create-topic t: replicas [[1, 2]], config {retention.ms=5}";
        assert_eq!(Action::from(create).to_string(), expected);
        assert_eq!(Action::Heal.to_string(), "heal");
    }
}
