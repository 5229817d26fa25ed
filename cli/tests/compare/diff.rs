//! Computes the differences between two responses. List elements are matched by their identifying
//! fields. Order matters only where Kafka guarantees one, since most of its lists come from hash
//! tables.

use std::collections::BTreeMap;
use std::fmt;

use protocol::ErrorCode;
use protocol::reflect::Value;
use serde_json::json;

/// One field that differs between two responses.
#[derive(Clone, Debug)]
pub struct Difference {
    /// Field names joined by dots, with list elements in brackets.
    pub path: String,
    pub ours: Value,
    pub kafka: Value,
}

/// Fields that identify a list element. All that are present form its key, in this order.
const IDENTITIES: [&str; 18] = [
    "name",
    "topic",
    "topicName",
    "topicId",
    "groupId",
    "resourceName",
    "configName",
    "memberId",
    "producerId",
    "apiKey",
    "partitionIndex",
    "partition",
    "partitionId",
    "index",
    "nodeId",
    "brokerId",
    "key",
    "user",
];

/// Lists whose order clients rely on: coordinators, which are in request order, and quotas.
const ORDERED: [&str; 2] = ["coordinators", "values"];

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_error_code = self.path.ends_with("rrorCode");
        writeln!(f, "    {}", self.path)?;
        writeln!(f, "        ours   {}", shown(&self.ours, is_error_code))?;
        write!(f, "        kafka  {}", shown(&self.kafka, is_error_code))
    }
}

/// Formats a value on one line, adding the name of an error code.
pub fn shown(value: &Value, is_error_code: bool) -> String {
    let name = value.as_i64().and_then(|code| ErrorCode::known(code.try_into().ok()?));
    match name {
        Some(name) if is_error_code => format!("{value} {}", name.kafka_name()),
        _ => value.to_string().chars().take(400).collect(),
    }
}

/// Returns all differences between two responses.
pub fn differences(ours: &Value, kafka: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    walk("", ours, kafka, &mut found);
    found
}

fn walk(path: &str, ours: &Value, kafka: &Value, found: &mut Vec<Difference>) {
    if ours == kafka {
        return;
    }
    match (ours, kafka) {
        (Value::Object(mine), Value::Object(theirs)) => {
            let keys = mine.keys().chain(theirs.keys().filter(|key| !mine.contains_key(*key)));
            for key in keys {
                let inside = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                let absent = json!("(absent)");
                let (one, other) = (mine.get(key), theirs.get(key));
                walk(&inside, one.unwrap_or(&absent), other.unwrap_or(&absent), found);
            }
        }
        (Value::Array(mine), Value::Array(theirs)) => lists(path, mine, theirs, found),
        _ => found.push(Difference {
            path: path.to_owned(),
            ours: ours.clone(),
            kafka: kafka.clone(),
        }),
    }
}

fn lists(path: &str, mine: &[Value], theirs: &[Value], found: &mut Vec<Difference>) {
    let whole = |mine: &[Value], theirs: &[Value], what: &str| Difference {
        path: format!("{path}{what}"),
        ours: json!(mine),
        kafka: json!(theirs),
    };
    if let (Some(one), Some(other)) = (by_identity(mine), by_identity(theirs)) {
        let absent = json!("(absent)");
        let keys = one.keys().chain(other.keys().filter(|key| !one.contains_key(*key)));
        for key in keys {
            let inside = format!("{path}[{key}]");
            let (one, other) = (one.get(key), other.get(key));
            walk(
                &inside,
                one.copied().unwrap_or(&absent),
                other.copied().unwrap_or(&absent),
                found,
            );
        }
        let ordered = ORDERED.iter().any(|name| path.ends_with(name));
        if ordered && one.len() == other.len() {
            let order = |list: &[Value]| list.iter().filter_map(identity).collect::<Vec<_>>();
            if order(mine) != order(theirs) {
                found.push(whole(mine, theirs, " (order)"));
            }
        }
        return;
    }
    let sorted = |list: &[Value]| {
        let mut texts: Vec<String> = list.iter().map(Value::to_string).collect();
        texts.sort();
        texts
    };
    if mine.len() != theirs.len() {
        found.push(whole(mine, theirs, ""));
    } else if mine.iter().any(Value::is_object) && sorted(mine) == sorted(theirs) {
        // The same unidentified elements in a different order.
    } else {
        for (index, (one, other)) in mine.iter().zip(theirs).enumerate() {
            walk(&format!("{path}[{index}]"), one, other, found);
        }
    }
}

fn identity(value: &Value) -> Option<String> {
    let object = value.as_object()?;
    let parts = IDENTITIES.iter().filter_map(|name| object.get(*name));
    let parts: Vec<String> =
        parts.map(|part| part.as_str().map_or(part.to_string(), str::to_owned)).collect();
    (!parts.is_empty()).then(|| parts.join(" "))
}

/// Indexes the elements by key, or returns `None` unless each has a unique key.
fn by_identity(list: &[Value]) -> Option<BTreeMap<String, &Value>> {
    let named: Option<BTreeMap<String, &Value>> =
        list.iter().map(|value| Some((identity(value)?, value))).collect();
    named.filter(|named| named.len() == list.len())
}
