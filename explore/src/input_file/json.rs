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

/// The fields of a value that has only those of a record.
pub(super) fn record_fields(text: &str) -> Option<Map<String, Value>> {
    let fields: Map<String, Value> = serde_json::from_str(text).ok()?;
    let is_known = fields.keys().all(|name| RECORD_FIELDS.contains(&name.as_str()));
    (is_known && fields.contains_key("value")).then_some(fields)
}

/// Whether they cannot well be an application's own, as a plain `key` and `value` can.
pub(super) fn is_surely_record(fields: &Map<String, Value>) -> bool {
    let is_hex = |value: &Value| value.as_object().is_some_and(|inner| inner.keys().eq(["hex"]));
    fields.get("headers").is_some_and(Value::is_array)
        || (fields.contains_key("partition") && fields.contains_key("offset"))
        || fields.values().any(is_hex)
}

/// Its partition and offset are those of another topic, and are dropped.
pub(super) fn record(text: &str) -> Result<NewRecord, String> {
    let mut fields: Map<String, Value> =
        serde_json::from_str(text).map_err(|_| "it is not a JSON object".to_owned())?;
    fields.retain(|name, _| name != "partition" && name != "offset");
    serde_json::from_value(fields.into()).map_err(|error| error.to_string())
}
