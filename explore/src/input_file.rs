//! Reads the records of `--input TOPIC=FILE`: JSON Lines, CSV or plain lines.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use scenarios::file::printable;
use scenarios::internal::decode_text;
use scenarios::output::{MAX_READ_RECORDS, listed};
use serde_json::Value;
use testkit::client::internal::partition_of_key;
use testkit::model::action::{NewRecord, Payload, Produce};

use crate::Error;

/// The journal has to hold the input and the output.
const MAX_FILE_BYTES: usize = 16 << 20;
const MAX_BATCH_BYTES: usize = 256 << 10;

/// Returns the file's records as batches for a topic with this many partitions. Keys are
/// partitioned as by the Java client, and records without one go to each partition in turn.
pub(crate) fn batches(
    path: &Path,
    key: Option<&str>,
    (topic, partitions): (&str, usize),
) -> Result<Vec<Produce>, Error> {
    let invalid =
        |cause| Error::Input(printable(&format!("--input {topic}={}: {cause}", path.display())));
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| invalid(format!("cannot read it: {error}")))?;
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let records = parse(&bytes, &extension, key).map_err(invalid)?;

    let mut batches: Vec<Produce> = Vec::new();
    // The index and the size of each partition's last batch.
    let mut open = vec![(0, usize::MAX); partitions];
    for (position, record) in records.into_iter().enumerate() {
        let index = record
            .key
            .as_ref()
            .map_or(position % partitions, |it| partition_of_key(&it.0, partitions));
        let size_bytes =
            [&record.key, &record.value].into_iter().flatten().map(|it| it.0.len() + 8).sum();
        if open[index].1.saturating_add(size_bytes) > MAX_BATCH_BYTES {
            open[index] = (batches.len(), 0);
            batches.push(Produce::records(topic, []).partition(index as i32));
        }
        open[index].1 += size_bytes;
        batches[open[index].0].records.push(record);
    }
    Ok(batches)
}

fn parse(bytes: &[u8], extension: &str, key: Option<&str>) -> Result<Vec<NewRecord>, String> {
    if bytes.len() > MAX_FILE_BYTES {
        return Err(format!(
            "it is larger than {MAX_FILE_BYTES} bytes; a few dozen records are enough"
        ));
    }
    let (text, is_valid) = decode_text(bytes);
    if !is_valid {
        let line = text.lines().position(|it| it.contains(char::REPLACEMENT_CHARACTER));
        return Err(format!(
            "line {} is not valid text; save the file as UTF-8",
            line.unwrap_or(0) + 1
        ));
    }
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let values: Box<dyn Iterator<Item = Result<(u64, String), String>>> = match extension {
        "csv" | "tsv" => Box::new(rows(&text, extension == "tsv")?),
        _ => Box::new(lines.map(|(number, line)| Ok((number, line.to_owned())))),
    };
    let must_be_json = key.is_some() || ["json", "jsonl", "ndjson"].contains(&extension);
    let mut records = Vec::new();
    for value in values {
        let (line, value) = value?;
        let json = must_be_json.then(|| serde_json::from_str::<Value>(&value)).transpose().map_err(|_| {
            format!("line {line} is not JSON; write one value on each line, or name a CSV file *.csv")
        })?;
        let key = key.zip(json).map(|(key, json)| key_of(&json, key)).transpose();
        let mut record = NewRecord::new(Some(Payload(value.into())));
        record.key = key.map_err(|cause| format!("line {line} {cause}"))?.flatten();
        records.push(record);
        if records.len() > MAX_READ_RECORDS {
            return Err(format!(
                "it has more than {MAX_READ_RECORDS} records; a few dozen are enough"
            ));
        }
    }
    if records.is_empty() { Err("it has no records".to_owned()) } else { Ok(records) }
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

/// Each row of a table as a JSON object of strings, with its line. Spreadsheets separate the
/// columns as their locale does, so the header decides.
fn rows(
    text: &str,
    has_tabs: bool,
) -> Result<impl Iterator<Item = Result<(u64, String), String>>, String> {
    let reader = |delimiter| {
        csv::ReaderBuilder::new().delimiter(delimiter).flexible(true).from_reader(text.as_bytes())
    };
    let columns = |delimiter: &u8| reader(*delimiter).headers().map_or(0, csv::StringRecord::len);
    let delimiter = b"|\t;,".iter().copied().max_by_key(columns).filter(|_| !has_tabs);
    let mut reader = reader(delimiter.unwrap_or(b'\t'));
    let header = reader.headers().map_err(|error| error.to_string())?;
    let names = Vec::from_iter(header.iter().map(|name| name.trim().to_owned()));
    // Spaces around the names show that the file has them around its separators.
    let is_padded = header.iter().any(|name| name.trim() != name);
    if names.iter().collect::<std::collections::BTreeSet<_>>().len() < names.len() {
        return Err("the first line must name each column once".to_owned());
    }
    let is_blank = |row: &csv::StringRecord| row.iter().all(|cell| cell.trim().is_empty());
    Ok(reader.into_records().filter(move |row| !row.as_ref().is_ok_and(is_blank)).map(move |row| {
        let row = row.map_err(|error| error.to_string())?;
        let line = row.position().map_or(0, csv::Position::line);
        // The parser lets such a cell run to the end of the file.
        let last = row.iter().next_back().filter(|cell| cell.trim().contains('\n'));
        if last.is_some_and(|cell| text.ends_with(&cell.replace('"', "\"\""))) {
            return Err(format!("line {line} opens a quote that is never closed"));
        }
        if row.len() != names.len() {
            return Err(format!(
                "line {line} has {} columns, but the first has {}",
                row.len(),
                names.len()
            ));
        }
        let cells = row.iter().map(|cell| if is_padded { cell.trim() } else { cell });
        // A separator at the end of each line is not a column.
        let fields = names.iter().map(String::as_str).zip(cells).filter(|it| *it != ("", ""));
        Ok((line, Value::from_iter(fields).to_string()))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &[u8], extension: &str, key: Option<&str>) -> String {
        let show = |it: &NewRecord| {
            format!("{}={}", it.key.clone().unwrap_or_default(), it.value.clone().unwrap())
        };
        parse(text, extension, key)
            .map_or_else(|error| error, |all| Vec::from_iter(all.iter().map(show)).join(" "))
    }

    #[test]
    fn each_format_gives_its_records_or_names_the_line() {
        for (text, extension, key, expected) in [
            (&b"a b\r\n\r\nc"[..], "txt", None, "=a b =c"),
            (
                b"\xef\xbb\xbf{\"k\": 1}\n{\"k\":null}\n",
                "jsonl",
                Some("k"),
                r#"1={"k": 1} ={"k":null}"#,
            ),
            (br#"{"o":{"id":"x"}}"#, "log", Some("/o/id"), r#"x={"o":{"id":"x"}}"#),
            (b"k,v\na,\"1,\n2\"\n,\n", "csv", Some("k"), r#"a={"k":"a","v":"1,\n2"}"#),
            (b"k; v\na;1,5\n", "csv", Some("v"), r#"1,5={"k":"a","v":"1,5"}"#),
            (b"k, v,\na, b,\n", "csv", Some("v"), r#"b={"k":"a","v":"b"}"#),
            (b"k,v\na, b\n", "csv", None, r#"={"k":"a","v":" b"}"#),
            (b"\xff\xfek\0\n\0a\0", "tsv", None, r#"={"k":"a"}"#),
            (b"k,v\na,1\nb\n", "csv", None, "line 3 has 1 columns"),
            (
                b"k,v\na,\"1\nb,\"\"\nc,3\n",
                "csv",
                None,
                "line 2 opens a quote that is never closed",
            ),
            (b"k,k\na,1\n", "csv", None, "the first line must name each column once"),
            (
                b"k,v\na,1\n",
                "csv",
                Some("id"),
                "line 2 has no field `id` for --input-key, only k and v",
            ),
            (b"[\n{}\n]", "json", None, "line 1 is not JSON"),
            (b"a\n\xe9\n", "", None, "line 2 is not valid text"),
            (b"k,v\n", "csv", None, "it has no records"),
        ] {
            let actual = parsed(text, extension, key);
            assert!(actual.starts_with(expected), "{actual}");
        }
        assert!(
            parsed(&b"a\n".repeat(MAX_READ_RECORDS + 1), "", None).starts_with("it has more than")
        );
    }

    #[test]
    fn a_key_stays_in_one_partition_and_batches_stay_small() {
        let path = tempfile::NamedTempFile::with_suffix(".csv").unwrap();
        let rows = (0..600).map(|index| format!("{},{index:01000}\n", ["21", "abc"][index % 2]));
        std::fs::write(&path, format!("k,v\n{}", String::from_iter(rows))).unwrap();
        let batches = batches(path.path(), Some("k"), ("t", 2)).unwrap();
        let shape = Vec::from_iter(batches.iter().map(|it| (it.partition, it.records.len() / 100)));
        assert_eq!(shape, [(0, 2), (1, 2), (1, 0), (0, 0)]);
    }
}
