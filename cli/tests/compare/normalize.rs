//! Replaces with placeholders whatever may differ between two equivalent clusters: random ids,
//! ports, directories and message texts. Kafka's messages are often Java exception texts, so only
//! their presence and emptiness are compared.

use protocol::Uuid;
use protocol::reflect::Value;
use serde_json::json;

/// Fields dropped from every response.
const IGNORED: [&str; 1] = ["throttleTimeMs"];
/// Fields that hold human-readable text.
const FREE_TEXT: [&str; 4] =
    ["errorMessage", "acknowledgeErrorMessage", "batchIndexErrorMessage", "documentation"];
/// Fields that hold a random id. It becomes `<id>` unless a sequence has named it.
const RANDOM_IDS: [&str; 5] =
    ["clusterId", "topicId", "directoryId", "replicaDirectoryId", "voterDirectoryId"];
/// The all-zero UUID.
const ZERO: &str = "AAAAAAAAAAAAAAAAAAAAAA";

/// Maps cluster-specific strings to their placeholder names.
#[derive(Clone, Debug, Default)]
pub struct Normalizer {
    names: Vec<(String, String)>,
    /// Whether message texts are left as they are.
    pub keeps_messages: bool,
}

impl Normalizer {
    pub fn add(&mut self, text: &str, name: &str) {
        if !text.is_empty() && !self.names.iter().any(|(known, _)| known == text) {
            self.names.push((text.to_owned(), name.to_owned()));
        }
    }

    /// Returns the comparable form of `value`, without the fields in `except`.
    pub fn normalize(&self, value: &Value, except: &[String]) -> Value {
        self.field("", value, except)
    }

    fn field(&self, name: &str, value: &Value, except: &[String]) -> Value {
        match value {
            Value::Object(object) => object
                .iter()
                .filter(|(key, _)| !IGNORED.contains(&key.as_str()) && !except.contains(key))
                .map(|(key, value)| (key.clone(), self.field(key, value, except)))
                .collect(),
            Value::Array(list) => {
                list.iter().map(|value| self.field(name, value, except)).collect()
            }
            Value::String(text) => json!(self.text(name, text)),
            Value::Number(_) if name == "port" => json!("<port>"),
            other => other.clone(),
        }
    }

    fn text(&self, name: &str, text: &str) -> String {
        if FREE_TEXT.contains(&name) && !text.is_empty() && !self.keeps_messages {
            return "<text>".into();
        }
        let mut shown = text.to_owned();
        for (known, name) in &self.names {
            if shown.contains(known.as_str()) {
                shown = shown.replace(known.as_str(), &format!("<{name}>"));
            }
        }
        let is_random = match name {
            // A generated KIP-848 member id. Ids chosen by the cases consist mostly of `A`.
            "memberId" => Uuid::from_base64(text).is_some() && !text.contains("AAAAAAAA"),
            _ => RANDOM_IDS.contains(&name) && text != ZERO,
        };
        if shown == text && is_random {
            return "<id>".into();
        }
        without_ports(&without_uuids(&shown))
    }
}

/// Replaces the port after each `127.0.0.1:`.
fn without_ports(text: &str) -> String {
    const HOST: &str = "127.0.0.1:";
    let mut pieces = text.split(HOST);
    let mut shown = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        shown.push_str(HOST);
        shown.push_str("<port>");
        shown.push_str(piece.trim_start_matches(|c: char| c.is_ascii_digit()));
    }
    shown
}

/// Replaces UUIDs in `8-4-4-4-12` hex form, which classic member ids contain.
fn without_uuids(text: &str) -> String {
    const GROUPS: [usize; 5] = [8, 4, 4, 4, 12];
    const LENGTH: usize = 36;
    let is_uuid = |piece: &str| {
        let groups: Vec<&str> = piece.split('-').collect();
        groups.len() == GROUPS.len()
            && groups.iter().zip(GROUPS).all(|(group, length)| {
                group.len() == length && group.bytes().all(|byte| byte.is_ascii_hexdigit())
            })
    };
    let mut shown = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        if rest.get(..LENGTH).is_some_and(is_uuid) {
            shown.push_str("<uuid>");
            rest = &rest[LENGTH..];
        } else {
            let first = rest.chars().next().map_or(1, char::len_utf8);
            shown.push_str(&rest[..first]);
            rest = &rest[first..];
        }
    }
    shown
}
