//! Reads a JSON array, and records in the format of `$HIGHWATER_OUTPUT`.

use serde_json::value::RawValue;
use serde_json::{Map, Value};
use testkit::model::action::NewRecord;

use super::Values;

const RECORD_FIELDS: [&str; 5] = ["partition", "offset", "key", "value", "headers"];

/// The elements of a file that is one array, each on one line. Their text is kept, because parsing
/// would change a number such as 1.10. Unless the file `is_json` by its name, they must be objects.
pub(super) fn elements(text: &str, is_json: bool) -> Result<Option<Values<'_>>, String> {
    let Some(first) = text.trim_start().lines().next().filter(|line| line.starts_with('[')) else {
        return Ok(None);
    };
    let elements: Vec<&RawValue> = match serde_json::from_str(text) {
        Ok(elements) => elements,
        Err(_) if !is_json || serde_json::from_str::<&RawValue>(first).is_ok() => return Ok(None),
        Err(error) => return Err(format!("it is not a valid JSON array: {error}")),
    };
    if !is_json && !elements.iter().all(|element| element.get().starts_with('{')) {
        return Ok(None);
    }
    let (mut line, mut counted) = (1, 0);
    Ok(Some(Box::new(elements.into_iter().map(move |element| {
        let start = element.get().as_ptr().addr() - text.as_ptr().addr();
        line += text[std::mem::replace(&mut counted, start)..start].matches('\n').count() as u64;
        Ok((line, element.get().lines().map(str::trim).collect()))
    }))))
}

/// How much an object with a `value` looks like a whole record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Likeness {
    None,
    /// It could be an application's own, because it has only a key and a value, or has other fields.
    Doubtful,
    Certain,
}

pub(super) fn likeness(text: &str) -> Likeness {
    let fields: Map<String, Value> = serde_json::from_str(text).unwrap_or_default();
    let has = |name| fields.contains_key(name);
    let is_encoded = |part: &Value| {
        part.as_object()
            .is_some_and(|inner| inner.keys().eq(["hex"]) || inner.keys().eq(["base64"]))
    };
    let is_marked = fields.get("headers").is_some_and(Value::is_array)
        || (has("partition") && has("offset"))
        || fields.values().any(is_encoded);
    let is_known = fields.keys().all(|name| RECORD_FIELDS.contains(&name.as_str()));
    match (is_marked, is_known) {
        _ if !has("value") => Likeness::None,
        (true, true) => Likeness::Certain,
        _ if is_marked || (is_known && has("key")) => Likeness::Doubtful,
        _ => Likeness::None,
    }
}

/// Its partition and offset are those of another topic, and are dropped.
pub(super) fn record(text: &str) -> Result<NewRecord, String> {
    let mut fields: Map<String, Value> =
        serde_json::from_str(text).map_err(|_| "it is not a JSON object".to_owned())?;
    fields.retain(|name, _| name != "partition" && name != "offset");
    let is_nested = fields.get("value").is_some_and(|value| value.is_object() || value.is_array());
    let hint = if is_nested { "; write a value that is JSON as a string" } else { "" };
    serde_json::from_value(fields.into()).map_err(|error| format!("{error}{hint}"))
}
