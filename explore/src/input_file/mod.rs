//! Reads the records of `--input TOPIC=FILE`: JSON, CSV, plain lines or whole records.

mod json;
mod table;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use scenarios::file::printable;
use scenarios::internal::decode_text;
use scenarios::output::{MAX_READ_RECORDS, count, listed};
use serde_json::Value;
use testkit::client::internal::partition_of_key;
use testkit::model::action::{NewRecord, Payload, Produce};
use testkit::model::internal::short_hex;

use self::json::Likeness;
use crate::Error;
use crate::paths::relative;

/// The journal has to hold the input and the output.
const MAX_FILE_BYTES: usize = 16 << 20;
const MAX_BATCH_BYTES: usize = 256 << 10;
const BINARY_EXTENSIONS: [&str; 5] = ["avro", "bin", "binpb", "pb", "protobuf"];
const BINARY_HELP: &str = r#"write each record as a line such as {"value": {"hex": "0a026f31"}}, or capture some with `highwater consume --sample`"#;

/// The text of each record, with its line.
type Values<'a> = Box<dyn Iterator<Item = Result<(u64, String), String>> + 'a>;

/// Returns the file's records as batches for a topic with this many partitions. Keys are
/// partitioned as by the Java client, and records without one go to each partition in turn.
/// `notices` gets a sentence on how the file was read, and one for each guess about it.
pub(crate) fn batches(
    path: &Path,
    key: Option<&str>,
    (topic, partitions): (&str, usize),
    notices: &mut Vec<String>,
) -> Result<Vec<Produce>, Error> {
    let about =
        |path: &Path, text| printable(&format!("--input {topic}={}: {text}", path.display()));
    let invalid = |cause| Error::Input(about(path, cause));
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| invalid(format!("cannot read it: {error}")))?;
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let mut phrases = Vec::new();
    let records = parse(&bytes, &extension, key, &mut phrases).map_err(invalid)?;
    // The report has these sentences, and may be sent to others.
    notices.extend(phrases.into_iter().map(|phrase| about(relative(path), phrase) + "."));

    let mut batches: Vec<Produce> = Vec::new();
    // The index and the size of each partition's last batch.
    let mut open = vec![(0, usize::MAX); partitions];
    for (position, record) in records.into_iter().enumerate() {
        let index = record
            .key
            .as_ref()
            .map_or(position % partitions, |it| partition_of_key(&it.0, partitions));
        let size = |part: &Option<Payload>| part.as_ref().map_or(0, |part| part.0.len()) + 8;
        let headers = record.headers.iter().map(|header| header.key.len() + size(&header.value));
        let size_bytes = size(&record.key) + size(&record.value) + headers.sum::<usize>();
        if open[index].1.saturating_add(size_bytes) > MAX_BATCH_BYTES {
            open[index] = (batches.len(), 0);
            batches.push(Produce::records(topic, []).partition(index as i32));
        }
        open[index].1 += size_bytes;
        batches[open[index].0].records.push(record);
    }
    Ok(batches)
}

/// Fails for binary data, in which a line break is a byte like any other.
fn text_of(bytes: &[u8], extension: &str) -> Result<String, String> {
    if bytes.len() > MAX_FILE_BYTES {
        return Err(format!(
            "it is larger than {MAX_FILE_BYTES} bytes; a few dozen records are enough"
        ));
    } else if ["ods", "xls", "xlsx"].contains(&extension) {
        return Err("it is a spreadsheet; save the sheet as CSV".to_owned());
    } else if BINARY_EXTENSIONS.contains(&extension) {
        return Err(format!("a binary file does not show where a record ends; {BINARY_HELP}"));
    }
    let (text, is_valid) = decode_text(bytes);
    for (number, line) in (1..).zip(text.lines()) {
        // Protobuf often starts with a line break and a length.
        if short_hex(line.as_bytes()).is_some() || line.starts_with('\x01') {
            return Err(format!("line {number} has binary data; {BINARY_HELP}"));
        } else if !is_valid && line.contains(char::REPLACEMENT_CHARACTER) {
            return Err(format!(
                "line {number} is not valid text; save the file as UTF-8. If it is binary, {BINARY_HELP}"
            ));
        }
    }
    is_valid.then_some(text).ok_or("it ends within a character; save the file as UTF-8".to_owned())
}

fn parse(
    bytes: &[u8],
    extension: &str,
    key: Option<&str>,
    notices: &mut Vec<String>,
) -> Result<Vec<NewRecord>, String> {
    let text = text_of(bytes, extension)?;
    let is_table = ["csv", "tsv"].contains(&extension);
    let is_json = ["json", "jsonl", "ndjson"].contains(&extension);
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let lines: Values<'_> = Box::new(lines.map(|(number, line)| Ok((number, line.to_owned()))));
    let (values, unit) = if is_table {
        table::values(&text, extension == "tsv", notices)?
    } else if let Some(elements) = json::elements(&text, is_json)? {
        (elements, "element of its JSON array".to_owned())
    } else {
        (lines, format!("line of {}", if is_json { "JSON" } else { "text" }))
    };
    let values: Vec<(u64, String)> = values.take(MAX_READ_RECORDS + 1).collect::<Result<_, _>>()?;
    if values.len() > MAX_READ_RECORDS {
        return Err(format!("it has more than {MAX_READ_RECORDS} records; a few dozen are enough"));
    } else if values.is_empty() {
        return Err("it has no records".to_owned());
    }
    let likeness =
        values.iter().filter(|_| !is_table).map(|(_, value)| json::likeness(value)).max();
    notices.insert(0, format!("read {}, one from each {unit}", count(values.len(), "record")));
    if likeness == Some(Likeness::Certain) {
        notices[0] += ", and unwrapped each into its key, value and headers";
        notices.extend(key.map(|_| "--input-key does not apply to whole records".to_owned()));
        let record = |(line, value): &(u64, String)| {
            json::record(value).map_err(|cause| {
                format!("the file has records with a key, a value and headers, but line {line} is not one: {cause}")
            })
        };
        return values.iter().map(record).collect();
    } else if likeness == Some(Likeness::Doubtful) {
        let fields = "`key`, `value` and a list of `headers`";
        notices.push(format!(
            "each whole object is sent as a value. For records, write only {fields}"
        ));
    }
    values
        .into_iter()
        .map(|(line, value)| {
            with_key(value, key, is_json).map_err(|cause| format!("line {line} {cause}"))
        })
        .collect()
}

/// A record whose key is the field `key` of its value.
fn with_key(value: String, key: Option<&str>, is_json: bool) -> Result<NewRecord, String> {
    let json =
        (is_json || key.is_some()).then(|| serde_json::from_str::<Value>(&value)).transpose();
    let json = json.map_err(|_| {
        "is not JSON; write one value on each line, as `jq -c` does, or one array of all. A table's name must end in .csv"
    })?;
    let mut record = NewRecord::new(Some(Payload(value.into())));
    record.key = key.zip(json).map(|(key, json)| key_of(&json, key)).transpose()?.flatten();
    Ok(record)
}

/// The field with this name or JSON pointer. A null one is no key.
fn key_of(json: &Value, field: &str) -> Result<Option<Payload>, String> {
    match json.get(field).or_else(|| json.pointer(field).filter(|_| !field.is_empty())) {
        Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.as_str().into())),
        Some(other) => Ok(Some(Payload(other.to_string().into()))),
        None => Err(match json.as_object() {
            Some(fields) => {
                format!("has no field `{field}` for --input-key, only {}", listed(fields.keys()))
            }
            None => "is not a JSON object, so it has no field for --input-key".to_owned(),
        }),
    }
}
