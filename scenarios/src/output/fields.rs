//! Compares JSON values without some of their fields, and finds the fields that differ between runs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::{Expectation, Identity, OutputError, Record};
use crate::file::printable;

/// In a pointer, this stands for every element of an array.
const ANY_INDEX: &str = "*";

/// Fails unless `pointer` can name a field to ignore.
pub fn check_pointer(pointer: &str) -> Result<(), OutputError> {
    pointer.starts_with('/').then_some(()).ok_or_else(|| {
        let pointer = printable(pointer);
        OutputError(format!(
            "`{pointer}` is not a JSON pointer; write one such as /at or /items/*/at"
        ))
    })
}

/// A JSON value without the fields at `pointers`, in a form that depends on neither the white space
/// nor the order of the others. It is `None` if the value is not JSON.
pub(super) fn without(value: &[u8], pointers: &[String]) -> Option<String> {
    let mut json: Value = serde_json::from_slice(value).ok()?;
    for pointer in pointers {
        let names =
            pointer.split('/').skip(1).map(|name| name.replace("~1", "/").replace("~0", "~"));
        remove(&mut json, &Vec::from_iter(names));
    }
    json.sort_all_objects();
    Some(json.to_string())
}

/// Whether ignoring `pointer` changes how `record` is compared. A shortened one may have any field.
pub fn may_ignore(expectation: &Expectation, pointer: &str, record: &Record) -> bool {
    let value = record.value.as_deref().unwrap_or_default();
    *expectation.identity(&record.topic) == Identity::Value
        && (record.shortened.is_some() || without(value, &[pointer.into()]) != without(value, &[]))
}

/// An element of an array becomes null, so that the others keep their index.
fn remove(json: &mut Value, path: &[String]) {
    match (json, path) {
        (json, []) => *json = Value::Null,
        (Value::Object(fields), [name]) => _ = fields.remove(name),
        (Value::Object(fields), [name, rest @ ..]) => {
            fields.get_mut(name).into_iter().for_each(|field| remove(field, rest));
        }
        (Value::Array(elements), [name, rest @ ..]) => {
            for (index, element) in elements.iter_mut().enumerate() {
                if name == ANY_INDEX || name.parse() == Ok(index) {
                    remove(element, rest);
                }
            }
        }
        _ => {}
    }
}

/// The pointer and the value of each field that is not an object, outermost first.
pub(super) fn leaves(json: &Value, enters_arrays: bool) -> Vec<(String, &Value)> {
    let (mut leaves, mut queue) = (Vec::new(), VecDeque::from([(String::new(), json)]));
    while let Some((pointer, value)) = queue.pop_front() {
        match value {
            Value::Object(fields) => queue.extend(fields.iter().map(|(name, field)| {
                (format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1")), field)
            })),
            Value::Array(elements) if enters_arrays => {
                queue.extend(
                    elements.iter().map(|element| (format!("{pointer}/{ANY_INDEX}"), element)),
                );
            }
            _ => leaves.extend((!pointer.is_empty()).then_some((pointer, value))),
        }
    }
    leaves
}

/// The pointers of the fields whose values differ between runs. It is empty unless a field remains.
pub(super) fn unstable(runs: &[Vec<&Record>]) -> Vec<String> {
    let values_of = |records: &Vec<&Record>| {
        let mut values = BTreeMap::<String, Vec<String>>::new();
        for json in records.iter().filter_map(|record| record.json()) {
            for (pointer, value) in leaves(&json, true) {
                values.entry(pointer).or_default().push(value.to_string());
            }
        }
        values.values_mut().for_each(|values| values.sort());
        values
    };
    let runs = Vec::from_iter(runs.iter().map(values_of));
    let pointers = BTreeSet::from_iter(runs.iter().flat_map(BTreeMap::keys).cloned());
    let differs =
        |pointer: &String| runs.iter().any(|run| run.get(pointer) != runs[0].get(pointer));
    let (unstable, stable): (Vec<_>, Vec<_>) = pointers.into_iter().partition(differs);
    if stable.is_empty() { Vec::new() } else { unstable }
}
